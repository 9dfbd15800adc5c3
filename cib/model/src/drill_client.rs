//! The clients with which a failover drill measures a service: what the drill tells them, and what they report.
//!
//! A *round* is one use of some clients. On each node that runs some, the drill makes these calls of built-in agents:
//!
//! 1. [`WATCH`] for each client. It makes requests until the round ends, and prints a [`Measurement`].
//! 2. [`BEGIN`] of [`AGENT`], at the same time. It returns once each client has been served.
//! 3. [`FINISH`] of [`AGENT`], when the cluster has done its work. Each client then ends as soon as it is served steadily.
//!    While the service still has to show that it keeps running, this call holds the clients, and another one follows.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::server_check::Protocol;

/// The built-in agent with the clients for TCP, HTTP and commands. No resource uses it.
pub const AGENT: &str = "client";
pub const WATCH: &str = "watch";
pub const BEGIN: &str = "begin";
pub const FINISH: &str = "finish";

/// The parameters of those calls. They have a prefix, because a workload's agent also gets its resource's parameters.
pub mod parameter {
    /// Identifies the round.
    pub const ROUND: &str = "drill_round";
    /// The number of the client within the drill. For `begin`, a list of them.
    pub const SLOT: &str = "drill_slot";
    /// The seconds after which a client gives up. With 0, it ends as soon as it has been served once.
    pub const LIMIT: &str = "drill_limit";
    /// For `finish`: the seconds that the clients may still need to be served.
    pub const GRACE: &str = "drill_grace";
    /// For `finish`: set if a client that is served must go on.
    pub const HOLD: &str = "drill_hold";
    /// A comma-separated list of addresses, of which one has to answer.
    pub const HOSTS: &str = "drill_hosts";
    pub const PORT: &str = "drill_port";
    /// `address`, `tcp` or `http`.
    pub const PROTOCOL: &str = "drill_protocol";
    /// The whole [`Request`](crate::server_check::Request) as JSON. Without it, the two above stand for one.
    pub const REQUEST: &str = "drill_request";
    /// The [`Baseline::impression`](super::Baseline) with which each answer is compared.
    pub const BASELINE: &str = "drill_baseline";
    /// Set if the service is to end on the node of that baseline. Another page there has changed by itself.
    pub const AT_HOME: &str = "drill_at_home";
    /// The names of the nodes, separated by spaces. An answer may differ in those.
    pub const NODES: &str = "drill_nodes";
    /// The seconds that a client may wait for its first success, if that is more than [`FIRST_SUCCESS`](super::FIRST_SUCCESS).
    pub const PATIENCE: &str = "drill_patience";
    pub const COMMAND: &str = "drill_command";
}

/// The time that a client has for its first success. It covers a few attempts on a slow host.
pub const FIRST_SUCCESS: Duration = Duration::from_secs(10);
/// A service counts as back once it has answered for this long. A server whose port is taken, or whose first request
/// crashes it, often lives for a moment.
pub const STEADY: Duration = Duration::from_secs(2);
/// How long clients are kept out by something that no slow start explains, such as a firewall.
pub const LASTING: Duration = Duration::from_secs(20);
/// Answers come ten times a second, so a longer silence is an interruption even if no request has failed.
const STALL: Duration = Duration::from_millis(500);
/// A shorter time of service between two interruptions is of no use to clients, and so does not separate them.
const RESPITE: Duration = Duration::from_secs(1);
/// Further interruptions are not listed, unless they are the longest.
const OUTAGES_MAX: usize = 8;

/// What one client has seen in a round. Times are on its own clock, from its first success.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Measurement {
    pub successes: u64,
    pub outages: Vec<Outage>,
    /// How long it was still not served after the cluster had done its work.
    pub lag_ms: u64,
    /// Its last error, if it was not served in the end. The last outage has then not ended.
    pub unserved: Option<String>,
    /// What kind of error that was, if the client can tell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trouble: Option<Trouble>,
    /// The time until its first success.
    pub waited_ms: u64,
    /// Only from the first round of a drill.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Baseline>,
    /// Whether its last reply was a success in the server's protocol, and not only an open port or an error.
    pub is_answered: bool,
    /// For a client that writes.
    pub commits: Option<Commits>,
    /// Why those could not be read back.
    pub unreviewed: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Trouble {
    /// Its packets get no reaction, or are prohibited.
    Blocked,
    /// The host says that nothing listens on the port.
    Refused,
    /// The port is open, but the server is silent or answers with errors.
    Failing,
    /// The server has another certificate, key or data than before.
    Different,
}

impl Trouble {
    /// Whether a server that is still starting could cause it.
    pub fn may_pass(self) -> bool {
        matches!(self, Trouble::Refused | Trouble::Failing)
    }
}

/// How the active node has answered before the drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    pub protocol: Protocol,
    /// If it was an error: which one.
    pub error: Option<String>,
    /// The error is that of a gateway which cannot reach its server.
    pub lacks_backend: bool,
    /// What the answers could not show, as a noun phrase.
    pub unseen: Option<String>,
    /// Only the clients read this.
    pub impression: String,
}

/// The time between two successes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub since_ms: u64,
    pub lasted_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commits {
    pub acknowledged: u64,
    /// Those that the service did not have afterwards; `None` if it could not be asked.
    pub lost: Option<u64>,
}

impl Measurement {
    /// The longest interruption.
    pub fn downtime_ms(&self) -> u64 {
        self.outages.iter().map(|outage| outage.lasted_ms).max().unwrap_or(0)
    }
}

/// Turns the results of a client's requests into a [`Measurement`]. Times count from any fixed moment.
#[derive(Debug, Default)]
pub struct Tally {
    /// Whether a pause without any failure counts. A command's own run time must not.
    counts_stalls: bool,
    first_success: Option<Duration>,
    last_success: Duration,
    /// The end of the latest interruption.
    served_since: Duration,
    /// The latest error since the last success.
    error: Option<String>,
    /// When the cluster had done its work.
    finished_at: Option<Duration>,
    /// When the time of service began that was the first steady one.
    steady_since: Option<Duration>,
    measurement: Measurement,
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Tally {
    pub fn new(counts_stalls: bool) -> Tally {
        Tally { counts_stalls, ..Tally::default() }
    }

    pub fn succeeded(&mut self, now: Duration) {
        let has_failed = self.error.take().is_some();
        let has_stalled = self.counts_stalls && now.saturating_sub(self.last_success) > STALL;
        if self.first_success.is_none() {
            self.first_success = Some(now);
        } else if has_failed || has_stalled {
            self.add_outage(now);
        }

        self.last_success = now;
        self.measurement.successes += 1;
        if self.is_steady() {
            self.steady_since.get_or_insert(self.served_since);
        }
    }

    /// Requests overlap. The failure of one that `began` before the last success says nothing new.
    pub fn failed(&mut self, began: Duration, error: String) {
        if began >= self.last_success {
            self.error = Some(error);
        }
    }

    /// Call when the cluster has done its work.
    pub fn finish(&mut self, now: Duration) {
        self.finished_at.get_or_insert(now);
    }

    pub fn finished_at(&self) -> Option<Duration> {
        self.finished_at
    }

    pub fn has_been_served(&self) -> bool {
        self.first_success.is_some()
    }

    /// Whether it has been served without an interruption for long enough since the cluster has done its work.
    pub fn is_steady(&self) -> bool {
        let since = self.finished_at.map(|at| at.max(self.served_since));
        !self.is_failing() && since.is_some_and(|since| self.last_success >= since + STEADY)
    }

    /// Whether its latest request has failed.
    pub fn is_failing(&self) -> bool {
        self.error.is_some()
    }

    pub fn last_error(&self) -> String {
        self.error.clone().unwrap_or_else(|| "no answer".to_owned())
    }

    pub fn into_measurement(mut self, now: Duration) -> Measurement {
        let is_silent = self.counts_stalls && now.saturating_sub(self.last_success) > STEADY;
        if self.error.is_some() || is_silent {
            self.measurement.unserved = Some(self.last_error());
            self.add_outage(now);
        }

        let lag = self
            .finished_at
            .map(|at| self.steady_since.unwrap_or(self.served_since).saturating_sub(at));
        self.measurement.waited_ms = millis(self.first_success.unwrap_or(now));
        self.measurement.lag_ms = millis(lag.unwrap_or_default());
        self.measurement
    }

    fn add_outage(&mut self, end: Duration) {
        let origin = self.first_success.unwrap_or_default();
        let outages = &mut self.measurement.outages;

        let mut since_ms = millis(self.last_success.saturating_sub(origin));
        if self.last_success < self.served_since + RESPITE
            && let Some(previous) = outages.pop()
        {
            since_ms = previous.since_ms;
        }
        if outages.len() >= OUTAGES_MAX
            && let Some(shortest) = (0..outages.len()).min_by_key(|at| outages[*at].lasted_ms)
        {
            outages.remove(shortest);
        }

        let lasted_ms = millis(end.saturating_sub(origin)).saturating_sub(since_ms);
        outages.push(Outage { since_ms, lasted_ms });
        self.served_since = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One character for each tenth of a second: `+` a success, `x` a failure, `.` nothing, `F` the finish.
    fn tally_of(counts_stalls: bool, script: &str) -> (Tally, Duration) {
        let mut tally = Tally::new(counts_stalls);
        let mut now = Duration::ZERO;
        for event in script.chars() {
            now += Duration::from_millis(100);
            match event {
                '+' => tally.succeeded(now),
                'x' => tally.failed(now, "refused".to_owned()),
                'F' => tally.finish(now),
                _ => {}
            }
        }
        (tally, now)
    }

    fn measured(script: &str) -> Measurement {
        let (tally, now) = tally_of(true, script);
        tally.into_measurement(now)
    }

    #[test]
    fn an_outage_lasts_from_one_success_to_the_next() {
        assert_eq!(measured("xx+++xxxx++").outages, [Outage { since_ms: 200, lasted_ms: 500 }]);
        assert_eq!(measured("+++...+++").downtime_ms(), 0);
        assert_eq!(measured("+++.........+").downtime_ms(), 1000);
    }

    #[test]
    fn a_slow_command_is_not_an_outage() {
        let (tally, now) = tally_of(false, "+.........+.........+");
        assert_eq!(tally.into_measurement(now).outages, []);
    }

    #[test]
    fn a_short_respite_does_not_end_an_outage() {
        assert_eq!(measured("+xxxx++xxxx+").outages, [Outage { since_ms: 0, lasted_ms: 1100 }]);
        assert_eq!(measured("+xxxx++++++++++++xx+").outages.len(), 2);
    }

    #[test]
    fn a_client_that_is_not_served_in_the_end_says_why() {
        let measurement = measured("++xxFxxxxx");
        assert_eq!(measurement.unserved.as_deref(), Some("refused"));
        assert_eq!(measurement.downtime_ms(), 800);
    }

    #[test]
    fn the_lag_counts_from_the_end_of_the_work_of_the_cluster() {
        assert_eq!(measured("+xxFxxxx++").lag_ms, 500);
        assert_eq!(measured("+xx++F++").lag_ms, 0);
        assert_eq!(measured(&format!("+xxFxxxx{}xx+", "+".repeat(30))).lag_ms, 500);
    }

    #[test]
    fn service_is_steady_two_seconds_after_the_finish_and_the_last_outage() {
        let is_steady = |script: String| tally_of(true, &script).0.is_steady();
        assert!(!is_steady("+".repeat(50)));
        assert!(is_steady(format!("+F{}", "+".repeat(20))));
        assert!(!is_steady(format!("+F{}x", "+".repeat(20))));
        assert!(!is_steady(format!("+F+++x{}", "+".repeat(20))));
    }
}
