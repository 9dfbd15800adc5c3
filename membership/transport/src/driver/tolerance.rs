//! How long the ring keeps a silent member while it tolerates pauses.
//!
//! This is the token timeout unless safety requires less, because a partitioned node considers itself quorate
//! until it has declared the others lost.

use std::sync::atomic::Ordering;
use std::time::Duration;

use membership_conf::Config;
use membership_totem::Input;

use super::Driver;
use crate::realtime;
use crate::shared::SilenceLimit;

/// Time allowed for forming the next ring.
const FORMING: Duration = Duration::from_secs(1);

/// Returns the tolerated silence, and the remedy if a limit shortened it. `limit` is the daemon's limit.
pub(super) fn tolerated(
    config: &Config,
    limit: Option<SilenceLimit>,
) -> (Duration, Option<&'static str>) {
    // An explicit `heartbeat_confirm` also applies with process groups.
    let wanted = match config.totem.heartbeat_confirm {
        Some(_) => Duration::ZERO,
        None => config.totem.grace_period,
    };
    // The witness may reassign its vote half a heartbeat after it expires locally. The ring must have
    // notified all members by then.
    let device = config.quorum.device.as_ref().filter(|device| !device.is_external);
    let of_device = device.map(|device| SilenceLimit {
        time: (device.heartbeat() / 2).saturating_sub(FORMING),
        remedy: "increase quorum.device.timeout in corosync.conf",
    });
    match limit.into_iter().chain(of_device).min_by_key(|limit| limit.time) {
        Some(limit) if limit.time < wanted => (limit.time, Some(limit.remedy)),
        _ => (wanted, None),
    }
}

impl Driver {
    /// Passes the [`Transport::tolerate_pauses`](crate::Transport::tolerate_pauses) setting to the state
    /// machine.
    pub(super) fn follow_tolerance(&mut self) {
        let tolerates = self.shared.tolerates_pauses.load(Ordering::Acquire);
        if std::mem::replace(&mut self.tolerates_pauses, tolerates) != tolerates {
            self.log_tolerance();
            self.machine.handle(realtime::now(), Input::ToleratePauses(tolerates));
            self.drain();
        }
    }

    pub(super) fn log_tolerance(&self) {
        const WHY: &str = "a process group spans several nodes";
        let (time, remedy) = tolerated(&self.config, self.silence_limit);
        match (self.tolerates_pauses, time.as_millis(), remedy) {
            (_, 0, None) => {}
            (true, ms, None) => tracing::info!(
                "{WHY}: an unresponsive node remains a member for {ms} ms, so that a pause does not evict \
                 it from the group"
            ),
            (true, ms, Some(remedy)) => tracing::warn!(
                "{WHY}: an unresponsive node remains a member for {ms} ms; to tolerate pauses of the full \
                 token timeout, {remedy}"
            ),
            (false, ..) => tracing::info!(
                "no process group spans several nodes any more: an unresponsive node is evicted as soon as \
                 it is detected"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITNESS: &str = "device {\nmodel: net\nvotes: 1\nnet {\nhost: 10.0.0.9\n}\n";

    fn of(totem: &str, quorum: &str, limit_ms: Option<u64>) -> (u128, Option<&'static str>) {
        let node = |id| format!("node {{\nnodeid: {id}\nring0_addr: 10.0.0.{id}\n}}\n");
        let text = format!(
            "totem {{\ncluster_name: c\n{totem}\n}}\nnodelist {{\n{}{}}}\n\
             quorum {{\nprovider: corosync_votequorum\n{quorum}\n}}\n",
            node(1),
            node(2)
        );
        let limit =
            limit_ms.map(|ms| SilenceLimit { time: Duration::from_millis(ms), remedy: "x" });
        let (time, remedy) = tolerated(&membership_conf::parse(&text).unwrap(), limit);
        (time.as_millis(), remedy)
    }

    #[test]
    fn tolerance_is_token_timeout_unless_fast_detection() {
        for (totem, ms) in [
            ("", 3000),
            ("token: 10000", 10_000),
            ("heartbeat_confirm: 100", 0),
            ("detection: fast", 0),
            ("detection: fast\ntoken: 1000", 1000),
        ] {
            assert_eq!(of(totem, "", None), (ms, None), "{totem}");
        }
    }

    #[test]
    fn the_shortest_limit_applies_and_has_a_remedy() {
        let (long, usual) = ("token: 10000", format!("{WITNESS}}}"));
        assert_eq!(of("", &usual, Some(3000)), (3000, None));
        assert_eq!(of(long, "", Some(4000)), (4000, Some("x")));
        let (ms, remedy) = of(long, &usual, Some(4000));
        assert!(ms == 3000 && remedy.unwrap().contains("quorum.device.timeout"), "{ms}");
        assert_eq!(of(long, &format!("{WITNESS}timeout: 30000\n}}"), None), (10_000, None));
    }
}
