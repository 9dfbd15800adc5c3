//! What would prove that a node is down if it were lost now, and how long that would take.
//!
//! The fencer describes each node's methods with the functions by which it verifies and uses them. The forecast then
//! applies a [`Prospect`] to a [`Loss`], which may include the members that could have used a device.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use membership_base::Rng;
use membership_base::mutant::{Mutant, mutant};
use serde::{Deserialize, Serialize};

use crate::Fencer;
use crate::agent::{IPMI, SBD, built_in_for_bmc};
use crate::device::{Agents, Configuration, Device};
use crate::kinds::DeviceKind;
use crate::power::Wait;
use crate::race::{Race, Schedule, wait_in_agent};
use crate::readiness::{Evidence, Ready};

/// The default of `power_wait` in the agents for BMCs.
const POWER_WAIT: Duration = Duration::from_secs(2);

/// How long one attempt of the built-in agents waits for a BMC that does not answer, without `login_timeout`.
const IPMI_SILENCE: Duration = Duration::from_secs(5);
const REDFISH_SILENCE: Duration = Duration::from_secs(15);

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
    /// The encoding of this struct is released, so these are sent beside it: see [`Prospect::details`].
    #[serde(skip)]
    details: DeviceDetails,
}

/// The fields of a `DeviceProspect` that its own encoding lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceDetails {
    kind: DeviceKind,
    /// `None` if the daemon has not sent any details.
    agent: Option<String>,
    /// Its attempts to fence, if the device does not answer.
    failure: Attempts,
    /// For the first device of a method: the listeners for crash dumps that are tried before the method.
    listeners: Vec<Attempts>,
}

/// One member's attempts with a device, if they fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Attempts {
    /// When the agent gives up by itself, if that is known.
    ends_after: Option<Duration>,
    /// The device's own timeout, which replaces `fencing-timeout`.
    timeout: Option<Duration>,
}

impl Attempts {
    fn of(device: &Device, ends_after: Option<Duration>) -> Attempts {
        let timeout_ms = device.timeout_ms("off").max(device.timeout_ms("reboot"));
        Attempts { ends_after, timeout: timeout_ms.map(Duration::from_millis) }
    }

    fn take(&self, request: &Request<'_>) -> Duration {
        let timeout = self.timeout.unwrap_or(request.timeout);
        self.ends_after.map_or(timeout, |time| time.min(timeout))
    }
}

/// What the [`DeviceKind`] means for a loss of power.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    /// It fails together with its host, as a BMC does.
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
    /// Its BMC has no power either. For a virtual machine, its hypervisor has none.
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
    /// `fencing-timeout`.
    pub timeout: Duration,
}

/// A fence that would succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    pub commanded_at: Duration,
    pub at: Duration,
    /// Another member, or a method that is not verified, may fail first, which takes an unknown time.
    pub may_be_later: bool,
    /// The time includes the timeout of a method that fails, and that may fail at once.
    pub may_be_sooner: bool,
    pub doubt: Option<Doubt>,
}

/// Why a fence that should succeed may still fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    Unverified,
    /// The device may fail together with the node's host: see [`Prospect::unknown_agent`].
    UnknownAgent,
}

impl Confirmation {
    /// Of a fence whose method is not known.
    pub fn guessed(at: Duration, is_verified: bool) -> Confirmation {
        let doubt = if is_verified { None } else { Some(Doubt::Unverified) };
        Confirmation { commanded_at: at, at, may_be_later: true, may_be_sooner: false, doubt }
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
    /// A device would work if the machine's hypervisor did.
    HypervisorLost,
}

/// What a device or a method would do in a fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Works,
    MayWork(Doubt),
    Fails,
}

impl DeviceProspect {
    fn of(device: &Device, node: &str) -> DeviceProspect {
        let kind = match device.kind() {
            DeviceKind::Watchdog => Kind::Watchdog,
            kind if kind.fails_with_host() == Some(true) => Kind::Bmc,
            _ => Kind::Other,
        };
        let usual_wait = if device.kind() == DeviceKind::Bmc { POWER_WAIT } else { Duration::ZERO };
        let delay = device.delay(node, &mut Rng::new(0));

        DeviceProspect {
            kind,
            users: BTreeSet::new(),
            unverified_users: BTreeSet::new(),
            is_believed: false,
            delay: delay.base + wait_in_agent(device),
            random_delay: delay.max - delay.base,
            wait: device.agent_seconds("power_wait").unwrap_or(usual_wait),
            details: DeviceDetails {
                kind: device.kind(),
                agent: Some(device.agent.clone()),
                failure: Attempts::of(device, None),
                listeners: Vec::new(),
            },
        }
    }

    /// Whether a survivor that cannot use the device may try it before one that can.
    fn fails_for_some(&self, loss: &Loss<'_>) -> bool {
        let may_use =
            |name: &&str| self.users.contains(*name) || self.unverified_users.contains(*name);
        loss.survivors.iter().any(may_use) && !loss.survivors.iter().all(may_use)
    }

    fn effect(&self, loss: &Loss<'_>) -> Effect {
        let is_useless = match self.kind {
            Kind::Bmc => loss.power == Power::Lost && !mutant(Mutant::ForecastPoweredBmc),
            Kind::Watchdog => loss.alone_since.is_none(),
            Kind::Other => false,
        };
        let any_survives = |members: &BTreeSet<String>| {
            members.iter().any(|name| loss.survivors.contains(&**name))
        };

        if is_useless || !(any_survives(&self.users) || any_survives(&self.unverified_users)) {
            Effect::Fails
        } else if loss.power == Power::Lost && self.has_unknown_agent() {
            Effect::MayWork(Doubt::UnknownAgent)
        } else if any_survives(&self.users) {
            Effect::Works
        } else {
            Effect::MayWork(Doubt::Unverified)
        }
    }

    fn has_unknown_agent(&self) -> bool {
        self.kind == Kind::Other && self.details.kind.fails_with_host().is_none()
    }
}

/// A method needs all of its devices.
fn effect_of(method: &[DeviceProspect], loss: &Loss<'_>) -> Effect {
    method.iter().map(|device| device.effect(loss)).max().unwrap_or(Effect::Works)
}

/// The time until a method has failed, and the next one is tried.
fn time_to_fail(method: &[DeviceProspect], loss: &Loss<'_>, request: &Request<'_>) -> Duration {
    let mut time = Duration::ZERO;
    for device in method {
        time += device.delay + device.random_delay;
        if device.effect(loss) == Effect::Fails {
            return time + device.details.failure.take(request);
        }
        time += device.wait;
    }
    time
}

/// Describes each method, with the listeners for crash dumps that precede it.
fn describe_methods(
    (config, agents): (&Configuration, &Agents),
    node: &str,
    ways: Vec<Vec<&Device>>,
    describe: impl Fn(&Device) -> DeviceProspect,
) -> Vec<Vec<DeviceProspect>> {
    let mut levels = Vec::new();
    if config.devices.values().any(Device::listens_for_dumps) {
        levels = config.levels_in_order(node, agents);
    }
    let mut levels = levels.into_iter();

    let mut methods = Vec::new();
    for way in ways {
        let mut method = Vec::from_iter(way.iter().map(|device| describe(device)));
        let earlier = levels.by_ref().take_while(|level| *level != way).flatten();
        for listener in earlier.filter(|device| device.listens_for_dumps()) {
            if let Some(first) = method.first_mut() {
                first.details.listeners.push(Attempts::of(listener, Some(wait_in_agent(listener))));
            }
        }
        methods.push(method);
    }
    methods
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

        let ways = config.ways(node, &agents, |_| true);
        Prospect {
            methods: describe_methods((config, &agents), node, ways, describe),
            state: Some(state),
            schedule: config.schedule(node, &agents, Duration::ZERO),
        }
    }

    /// Those of all devices, in the order of the methods.
    pub fn details(&self) -> Vec<DeviceDetails> {
        self.methods.iter().flatten().map(|device| device.details.clone()).collect()
    }

    /// Restores the [details](Prospect::details) after decoding.
    pub fn set_details(&mut self, details: Vec<DeviceDetails>) {
        for (device, details) in self.methods.iter_mut().flatten().zip(details) {
            device.details = details;
        }
    }

    /// Takes the delays from a configuration that is not in effect yet. A device is recognized by its agent.
    pub fn suppose_delays(&mut self, config: &Configuration, node: &str) {
        for known in self.methods.iter_mut().flatten() {
            let is_same = |device: &&Device| {
                Some(&device.agent) == known.details.agent.as_ref()
                    && device.covers(node, None) != Some(false)
            };
            if let [device] = Vec::from_iter(config.devices.values().filter(is_same))[..] {
                let supposed = DeviceProspect::of(device, node);
                (known.delay, known.random_delay) = (supposed.delay, supposed.random_delay);
            }
        }
    }

    /// An agent of which it is not known whether its device fails together with the node's host.
    pub fn unknown_agent(&self) -> Option<&str> {
        let mut devices = self.methods.iter().flatten();
        devices.find(|device| device.has_unknown_agent())?.details.agent.as_deref()
    }

    /// Whether a device would end the grace period.
    pub fn is_read_as_off(&self, loss: &Loss<'_>) -> bool {
        self.reading(loss).is_some()
    }

    /// The method whose devices would read the node as off.
    fn reading(&self, loss: &Loss<'_>) -> Option<&Vec<DeviceProspect>> {
        let reads =
            |device: &DeviceProspect| device.is_believed && device.effect(loss) != Effect::Fails;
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

        let found = self.confirmations(loss, request);
        let Some(first) = found.iter().copied().min_by_key(|one| one.at) else {
            return Err(self.failure_cause(loss));
        };

        // The first success counts. If that method is in doubt, a slower one that is not ensures the result.
        let mut effects = self.methods.iter().map(|method| effect_of(method, loss));
        let doubt = if effects.any(|effect| effect == Effect::Works) { None } else { first.doubt };
        let fails_for_some = self.methods[0].iter().any(|device| device.fails_for_some(loss));
        Ok(Confirmation { may_be_later: first.doubt.is_some() || fails_for_some, doubt, ..first })
    }

    /// The success of the first method that does not fail, and that of the watchdog, which is awaited beside it.
    fn confirmations(&self, loss: &Loss<'_>, request: &Request<'_>) -> Vec<Confirmation> {
        let writes_no_dump = self.is_read_as_off(loss);
        let mut begins_at = request.at + self.requested_delay(loss, request);
        let mut may_be_sooner = false;

        let mut by_devices = None;
        let mut by_watchdog = None;
        for method in &self.methods {
            let effect = effect_of(method, loss);
            let doubt = if let Effect::MayWork(doubt) = effect { Some(doubt) } else { None };

            if let [watchdog] = &method[..]
                && watchdog.kind == Kind::Watchdog
            {
                if effect != Effect::Fails
                    && let Some(since) = loss.alone_since
                {
                    let at = request.at.max(since + watchdog.wait);
                    by_watchdog = Some(Confirmation { doubt, ..Confirmation::guessed(at, true) });
                }
                continue;
            }

            if !writes_no_dump {
                let listeners = method.iter().flat_map(|device| &device.details.listeners);
                begins_at += listeners.map(|listener| listener.take(request)).sum::<Duration>();
            }
            if effect == Effect::Fails {
                begins_at += time_to_fail(method, loss, request);
                may_be_sooner = true;
            } else if by_devices.is_none() {
                let (commanded_at, at) = command_times(method, begins_at, request);
                by_devices = Some(Confirmation {
                    commanded_at,
                    at,
                    may_be_later: false,
                    may_be_sooner,
                    doubt,
                });
            }
        }

        // A method behind one that fails may still come before the watchdog.
        if let Some(watchdog) = &mut by_watchdog {
            watchdog.may_be_sooner = by_devices.is_some_and(|devices| devices.may_be_sooner);
        }
        by_devices.into_iter().chain(by_watchdog).collect()
    }

    fn failure_cause(&self, loss: &Loss<'_>) -> FailureCause {
        let with_power = Loss { power: Power::Off, ..*loss };
        let mut methods = self.methods.iter();
        let Some(method) = methods.find(|method| effect_of(method, &with_power) != Effect::Fails)
        else {
            return FailureCause::Broken;
        };

        if method.iter().any(|device| device.details.kind == DeviceKind::Hypervisor) {
            FailureCause::HypervisorLost
        } else {
            FailureCause::Unpowered
        }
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
            let prospect = Prospect {
                methods: describe_methods(
                    (&self.config, &self.agents),
                    node,
                    evidence.ways(node),
                    describe,
                ),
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

        if evidence.refusal(device, node).is_some()
            || evidence.config.miswiring(&device.id, node).is_some()
        {
            prospect.details.failure.ends_after = Some(Duration::ZERO);
        } else if device.has_built_in_bmc_agent(self.agents.get(&device.agent)) {
            let is_ipmi = built_in_for_bmc(&device.agent) == Some(IPMI);
            let usual = if is_ipmi { IPMI_SILENCE } else { REDFISH_SILENCE };
            let silence = device.agent_seconds("login_timeout").unwrap_or_default().max(usual);
            let tries = device.tries("off").max(device.tries("reboot"));
            prospect.details.failure.ends_after = Some(silence * tries);
        }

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
