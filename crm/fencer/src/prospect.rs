//! What would prove that a node is down if it were lost now, and how long that would take.
//!
//! The fencer describes each node's methods with the functions by which it verifies and uses them. The forecast then
//! applies a [`Prospect`] to a [`Loss`], which may include the members that could have used a device.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::WATCHDOG_AGENT;
use membership_base::Rng;
use membership_base::mutant::{Mutant, mutant};
use serde::{Deserialize, Serialize};

use crate::Fencer;
use crate::agent::{SBD, is_bmc_agent};
use crate::device::{Agents, Configuration, Device};
use crate::power::Wait;
use crate::race::{Race, Schedule, wait_in_agent};
use crate::readiness::{Evidence, Ready};

/// The default of `power_wait` in the agents for BMCs.
const POWER_WAIT: Duration = Duration::from_secs(2);

/// How one node would be fenced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prospect {
    /// In the order in which they are tried. A method needs all of its devices.
    methods: Vec<Vec<DeviceProspect>>,
    /// What verification has found, for all members together.
    state: Option<Ready>,
    schedule: Option<Schedule>,
}

/// How one device would fence one node: which members can use it, and how long it takes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct DeviceProspect {
    kind: Kind,
    /// The members that could use the device, and those for which that has not been verified.
    users: BTreeSet<String>,
    unverified_users: BTreeSet<String>,
    /// Its reading of "off" ends the grace period.
    is_believed: bool,
    /// The wait before its command, and the most that `pcmk_delay_max` adds.
    delay: Duration,
    random_delay: Duration,
    /// The wait after its command; for a watchdog, after the loss.
    wait: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    /// It loses power together with its host.
    Bmc,
    Watchdog,
    Other,
}

/// The state of a lost host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    On,
    /// Its devices work, and read it as off.
    Off,
    /// Its BMC has no power either.
    Lost,
}

/// The loss of a node, as the remaining members meet it. Times count from the failure.
#[derive(Clone, Copy, Debug)]
pub struct Loss<'a> {
    pub power: Power,
    pub survivors: &'a BTreeSet<&'a str>,
    /// Since when no other partition can have quorum.
    pub alone_since: Option<Duration>,
}

/// The request to fence a node.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub at: Duration,
    /// `priority-fencing-delay`, if it applies.
    pub delay: Duration,
    /// If the target may have quorum too: the race, and how it would fence a survivor.
    pub race: Option<(Race, &'a Prospect)>,
    /// How long the fence of the node's last drill has taken.
    pub measured: Option<Duration>,
}

/// A fence that would succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    pub commanded_at: Duration,
    pub at: Duration,
    /// An earlier method or another member fails first, which takes an unknown time.
    pub may_be_later: bool,
    pub is_verified: bool,
}

impl Confirmation {
    /// Of a fence whose method is not known.
    pub fn guessed(at: Duration, is_verified: bool) -> Confirmation {
        Confirmation { commanded_at: at, at, may_be_later: true, is_verified }
    }
}

/// Why a fence would fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    NoMethod,
    /// No survivor has a device that works.
    Broken,
    /// A BMC would work if it had power.
    Unpowered,
}

#[doc(hidden)]
pub use FailureCause as Hindrance;

impl DeviceProspect {
    fn of(device: &Device, node: &str) -> DeviceProspect {
        let kind = if device.agent == WATCHDOG_AGENT {
            Kind::Watchdog
        } else if is_bmc_agent(&device.agent) {
            Kind::Bmc
        } else {
            Kind::Other
        };
        let usual_wait = if kind == Kind::Bmc { POWER_WAIT } else { Duration::ZERO };
        let delay = device.delay(node, &mut Rng::new(0));

        DeviceProspect {
            kind,
            users: BTreeSet::new(),
            unverified_users: BTreeSet::new(),
            is_believed: false,
            delay: delay.base + wait_in_agent(device),
            random_delay: delay.max - delay.base,
            wait: device.agent_seconds("power_wait").unwrap_or(usual_wait),
        }
    }

    /// Whether a survivor that cannot use the device may try it before one that can.
    fn fails_for_some(&self, loss: &Loss<'_>) -> bool {
        let may_use =
            |name: &&str| self.users.contains(*name) || self.unverified_users.contains(*name);
        loss.survivors.iter().any(may_use) && !loss.survivors.iter().all(may_use)
    }

    /// `None` if the device would fail; otherwise whether its success is verified.
    fn works(&self, loss: &Loss<'_>) -> Option<bool> {
        let is_useless = match self.kind {
            Kind::Bmc => loss.power == Power::Lost && !mutant(Mutant::ForecastPoweredBmc),
            Kind::Watchdog => loss.alone_since.is_none(),
            Kind::Other => false,
        };
        let any_survives = |members: &BTreeSet<String>| {
            members.iter().any(|name| loss.survivors.contains(&**name))
        };

        if is_useless {
            None
        } else if any_survives(&self.users) {
            Some(true)
        } else {
            any_survives(&self.unverified_users).then_some(false)
        }
    }
}

impl Prospect {
    /// For a configuration that no fencer has described. Its devices are taken to be in this state.
    pub fn assumed(config: &Configuration, members: &[&str], node: &str, state: Ready) -> Prospect {
        let agents = Agents::new();
        let describe = |device: &Device| {
            let users = members.iter().filter(|member| device.serves(member, node, None));
            let users = users.map(|member| (*member).to_owned()).collect();
            match state {
                Ready::Unknown => {
                    DeviceProspect { unverified_users: users, ..DeviceProspect::of(device, node) }
                }
                _ => DeviceProspect { users, ..DeviceProspect::of(device, node) },
            }
        };

        let ways = config.ways(node, &agents, |_| true).into_iter();
        Prospect {
            methods: ways.map(|way| way.into_iter().map(describe).collect()).collect(),
            state: Some(state),
            schedule: config.schedule(node, &agents, Duration::ZERO),
        }
    }

    /// Whether a device would end the grace period.
    pub fn is_read_as_off(&self, loss: &Loss<'_>) -> bool {
        self.reading(loss).is_some()
    }

    /// The method whose devices would read the node as off.
    fn reading(&self, loss: &Loss<'_>) -> Option<&Vec<DeviceProspect>> {
        let reads = |device: &DeviceProspect| device.is_believed && device.works(loss).is_some();
        self.methods.iter().find(|method| loss.power == Power::Off && method.iter().all(reads))
    }

    /// The result of a fence.
    ///
    /// # Errors
    /// If no method would succeed.
    pub fn fence(
        &self,
        loss: &Loss<'_>,
        request: &Request<'_>,
    ) -> Result<Confirmation, FailureCause> {
        if self.methods.is_empty() {
            // A device that has to be asked for its targets may not have answered yet.
            let guess = Confirmation::guessed(request.at, false);
            return if self.state == Some(Ready::Unknown) {
                Ok(guess)
            } else {
                Err(FailureCause::NoMethod)
            };
        }
        // This includes a device that controls the wrong host, and so keeps later methods from being tried.
        if self.state == Some(Ready::No) {
            return if mutant(Mutant::ReadyWithoutFence) {
                Ok(Confirmation::guessed(request.at, true))
            } else {
                Err(FailureCause::Broken)
            };
        }

        let begins_at = request.at + self.requested_delay(loss, request);
        let mut found = Vec::new();
        for (position, method) in self.methods.iter().enumerate() {
            let verdicts: Option<Vec<bool>> =
                method.iter().map(|device| device.works(loss)).collect();
            let Some(verdicts) = verdicts else { continue };
            let is_verified = !verdicts.contains(&false);

            let confirmation = match (&method[..], loss.alone_since) {
                // The wait for a watchdog runs beside the other methods.
                ([watchdog], Some(since)) if watchdog.kind == Kind::Watchdog => {
                    let at = request.at.max(since + watchdog.wait);
                    Confirmation { commanded_at: at, at, may_be_later: false, is_verified }
                }
                _ => {
                    let (commanded_at, at) = command_times(method, begins_at, request);
                    Confirmation { commanded_at, at, may_be_later: position > 0, is_verified }
                }
            };
            found.push(confirmation);
        }

        // The first success counts. If that method is not verified, a slower one that is ensures the result.
        let is_verified = found.iter().any(|one| one.is_verified);
        let Some(first) = found.into_iter().min_by_key(|one| (one.may_be_later, one.at)) else {
            return Err(self.failure_cause(loss));
        };
        let fails_for_some = self.methods[0].iter().any(|device| device.fails_for_some(loss));
        let may_be_later = first.may_be_later || !first.is_verified || fails_for_some;
        Ok(Confirmation { may_be_later, is_verified, ..first })
    }

    fn failure_cause(&self, loss: &Loss<'_>) -> FailureCause {
        let with_power = Loss { power: Power::Off, ..*loss };
        let works = |method: &Vec<DeviceProspect>| {
            method.iter().all(|one| one.works(&with_power).is_some())
        };
        if self.methods.iter().any(works) { FailureCause::Unpowered } else { FailureCause::Broken }
    }

    /// The priority delay and the race's. See [`Fencer::is_out_of_race`] for what ends them.
    fn requested_delay(&self, loss: &Loss<'_>, request: &Request<'_>) -> Duration {
        let is_doubted = |method: &Vec<DeviceProspect>| {
            request.race.is_some() && method.iter().any(|one| one.kind == Kind::Bmc)
        };
        if self.reading(loss).is_some_and(|method| !is_doubted(method)) {
            return Duration::ZERO;
        }

        match request.race {
            Some((race, of_survivor)) if !mutant(Mutant::ForecastWithoutRace) => {
                race.delay(self.schedule, of_survivor.schedule)
            }
            _ => request.delay,
        }
    }
}

/// When the last device of a method gets its command, and when the fence is confirmed.
fn command_times(
    method: &[DeviceProspect],
    begins_at: Duration,
    request: &Request<'_>,
) -> (Duration, Duration) {
    let is_random = !request.race.is_some_and(|(race, _)| race.ignores_random_delays());
    let mut delays = Duration::ZERO;
    let mut waits = Duration::ZERO;
    for device in method {
        delays += device.delay + if is_random { device.random_delay } else { Duration::ZERO };
        waits += device.wait;
    }

    // A drill shows how slow the device itself is.
    let takes = (delays + waits).max(request.measured.unwrap_or_default());
    (begins_at + delays, begins_at + takes)
}

impl Fencer {
    /// The prospects of the nodes that are up. `watchdog_wait` is the time from a node's loss until its watchdog
    /// counts as expired.
    pub fn prospects(
        &self,
        watchdog_wait: impl Fn(&str) -> Duration,
    ) -> BTreeMap<String, Prospect> {
        let all = self.judge_nodes(|evidence, node| {
            let describe =
                |device: &Device| self.device_prospect(evidence, device, node, watchdog_wait(node));
            let ways = evidence.ways(node).into_iter();
            let prospect = Prospect {
                methods: ways.map(|way| way.into_iter().map(describe).collect()).collect(),
                state: Some(evidence.readiness(node).state),
                schedule: self.config.schedule(node, &self.agents, Duration::ZERO),
            };
            (node.to_owned(), prospect)
        });
        all.into_iter().collect()
    }

    fn device_prospect(
        &self,
        evidence: &Evidence<'_>,
        device: &Device,
        node: &str,
        watchdog_wait: Duration,
    ) -> DeviceProspect {
        let mut prospect = DeviceProspect::of(device, node);
        prospect.is_believed = self.trust.reading_takes(&device.id, node).is_some()
            && self.ends_wait(device, Wait::GracePeriod);

        if prospect.kind == Kind::Watchdog {
            prospect.wait = watchdog_wait;
        } else if SBD.contains(&device.agent.as_str()) {
            prospect.wait = self.msgwait(node).unwrap_or_default();
        }

        for member in &self.members {
            match evidence.works_for(member, device, node) {
                Ready::Yes | Ready::Reduced => _ = prospect.users.insert(member.clone()),
                Ready::Unknown => _ = prospect.unverified_users.insert(member.clone()),
                Ready::No => {}
            }
        }
        prospect
    }
}
