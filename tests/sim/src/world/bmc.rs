//! BMCs that are as slow and unreliable as real ones, and the agents that use them.
//!
//! The checks judge a host's real power, never what its BMC reads.

use std::fmt;
use std::time::Duration;

use crm_fencer::RunId;
use crm_node::{AgentFailure, Input};
use membership_base::{Instant, NodeId};

use super::fault::{Seconds, duration};
use super::{What, World, ms};

/// The fencer recognizes a BMC by the name of its agent, and the built-in agent by its actions.
pub(super) const AGENT: &str = "fence_ipmilan";

/// How long both agents wait after a command before they believe a reading.
pub(super) const POWER_WAIT: Duration = Duration::from_secs(2);
/// The round trips of a login and the first request.
const LOGIN_REPLIES: u32 = 4;
/// How long a BMC keeps the session of an agent that has not logged out.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time after which an agent gives up on a BMC that does not answer a reading.
const READING_GIVES_UP: Duration = Duration::from_secs(8);
/// An agent that has lost a packet repeats it after this time.
const RESEND_AFTER: Duration = Duration::from_secs(1);
/// How long it does so for a fence.
const FENCE_GIVES_UP: Duration = Duration::from_secs(20);

const TIMED_OUT: &str = "it took too long";

/// The agent of all BMCs in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BmcAgent {
    /// Always sends the power-off, and logs out if it is ended.
    BuiltIn,
    /// Sends no power-off if the BMC reads "off", and leaves its session open if it is ended.
    Stock,
}

impl BmcAgent {
    fn metadata(self) -> String {
        let more = if self == BmcAgent::BuiltIn { "<action name='system-uuid'/>" } else { "" };
        format!(
            "<resource-agent name='{AGENT}'><actions><action name='on'/><action name='off'/>\
             <action name='reboot'/><action name='status'/>{more}</actions></resource-agent>"
        )
    }
}

/// A behaviour of a BMC, written after `NODE bmc`. It lasts until `NODE fence device works`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quirk {
    /// `replies after TIME`
    RepliesAfter(Duration),
    /// `powers off after TIME`
    PowersOffAfter(Duration),
    /// `reads off TIME early`: from the command on, although the power drops only that much later.
    ReadsOffEarly(Duration),
    /// `reads off TIME late`
    ReadsOffLate(Duration),
    /// `reads off until a command`, as after a restart of the BMC.
    ReadsOffUntilCommand,
    /// `always reads off`
    AlwaysReadsOff,
    /// `has one session`
    OneSession,
    /// `restarts for TIME`
    Restarts(Duration),
    /// `is unreachable for TIME`: the agents repeat their packets, and continue once it answers.
    Unreachable(Duration),
}

impl Quirk {
    pub(super) fn parse(words: &[&str]) -> Option<Quirk> {
        Some(match *words {
            ["replies", "after", time] => Quirk::RepliesAfter(duration(time)?),
            ["powers", "off", "after", time] => Quirk::PowersOffAfter(duration(time)?),
            ["reads", "off", time, "early"] => Quirk::ReadsOffEarly(duration(time)?),
            ["reads", "off", time, "late"] => Quirk::ReadsOffLate(duration(time)?),
            ["reads", "off", "until", "a", "command"] => Quirk::ReadsOffUntilCommand,
            ["always", "reads", "off"] => Quirk::AlwaysReadsOff,
            ["has", "one", "session"] => Quirk::OneSession,
            ["restarts", "for", time] => Quirk::Restarts(duration(time)?),
            ["is", "unreachable", "for", time] => Quirk::Unreachable(duration(time)?),
            _ => return None,
        })
    }

    /// Whether verification may rightly report a BMC with this quirk.
    fn fails_checks(self) -> bool {
        !matches!(self, Quirk::RepliesAfter(_) | Quirk::PowersOffAfter(_) | Quirk::ReadsOffLate(_))
    }
}

impl fmt::Display for Quirk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Quirk::RepliesAfter(time) => write!(f, "replies after {}", Seconds(time)),
            Quirk::PowersOffAfter(time) => write!(f, "powers off after {}", Seconds(time)),
            Quirk::ReadsOffEarly(time) => write!(f, "reads off {} early", Seconds(time)),
            Quirk::ReadsOffLate(time) => write!(f, "reads off {} late", Seconds(time)),
            Quirk::ReadsOffUntilCommand => f.write_str("reads off until a command"),
            Quirk::AlwaysReadsOff => f.write_str("always reads off"),
            Quirk::OneSession => f.write_str("has one session"),
            Quirk::Unreachable(time) => write!(f, "is unreachable for {}", Seconds(time)),
            Quirk::Restarts(time) => write!(f, "restarts for {}", Seconds(time)),
        }
    }
}

/// How a BMC's reading relates to the power.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reading {
    True,
    Early,
    Late(Duration),
    OffUntilCommand,
    AlwaysOff,
}

/// The quirks of a BMC.
#[derive(Clone, Copy, Debug)]
struct Behaviour {
    reply: Duration,
    power_off: Duration,
    reading: Reading,
    has_one_session: bool,
    silent_until: Instant,
    unreachable_until: Instant,
}

impl Default for Behaviour {
    fn default() -> Behaviour {
        Behaviour {
            reply: ms(40),
            power_off: ms(1500),
            reading: Reading::True,
            has_one_session: false,
            silent_until: Instant(0),
            unreachable_until: Instant(0),
        }
    }
}

/// An agent's run.
#[derive(Clone, Debug)]
pub(super) struct Call {
    host: NodeId,
    incarnation: u64,
    run: RunId,
    action: String,
    target: NodeId,
    first_packet_at: Instant,
    /// The agent is killed then.
    deadline: Instant,
    /// The target's power losses when the run began.
    outages: u32,
}

impl Call {
    fn is_fence(&self) -> bool {
        matches!(self.action.as_str(), "off" | "reboot")
    }

    fn is(&self, host: NodeId, incarnation: u64, run: RunId) -> bool {
        (self.host, self.incarnation, self.run) == (host, incarnation, run)
    }
}

/// The BMC of a host.
#[derive(Default)]
pub(crate) struct Bmc {
    behaviour: Behaviour,
    /// The runs in progress, each with whether it has a session.
    calls: Vec<(Call, bool)>,
    /// When the last abandoned session expires, and whether the cluster abandoned it by ending a reading.
    abandoned: (Instant, bool),
    /// When the power drops after a command.
    drops_at: Option<Instant>,
    /// The BMC has lost power with its host.
    pub(super) is_unplugged: bool,
    /// When it last read "off" to a run while the host was on.
    pub(super) lied_at: Option<Instant>,
}

impl Bmc {
    /// Whether an agent is reading the power state.
    pub(super) fn is_being_read(&self) -> bool {
        self.calls.iter().any(|(call, has_session)| *has_session && call.action == "status")
    }
}

/// An event of a BMC or its agent.
pub(super) enum Step {
    Login(Call),
    /// The agent has its first reading, and sends its command.
    Request(Call),
    Exit(Call, Result<String, AgentFailure>),
    PowerDrops(NodeId),
}

impl Step {
    /// The host of the agent, whose pause delays the step.
    pub(super) fn host(&self) -> Option<NodeId> {
        match self {
            Step::Login(call) | Step::Request(call) | Step::Exit(call, _) => Some(call.host),
            Step::PowerDrops(_) => None,
        }
    }
}

fn failure(reason: &str) -> Result<String, AgentFailure> {
    Err(reason.to_owned().into())
}

impl World {
    fn bmc(&mut self, id: NodeId) -> &mut Bmc {
        &mut self.host(id).bmc
    }

    pub(super) fn give_quirk(&mut self, id: NodeId, quirk: Quirk) {
        if quirk.fails_checks() {
            self.once_dead_bmcs.insert(id);
        }

        let now = self.now;
        let bmc = self.bmc(id);
        let behaviour = &mut bmc.behaviour;
        // An early reading belongs to its own power-off time.
        if behaviour.reading == Reading::Early && matches!(quirk, Quirk::PowersOffAfter(_)) {
            behaviour.reading = Reading::True;
        }
        match quirk {
            Quirk::RepliesAfter(time) => behaviour.reply = time,
            Quirk::PowersOffAfter(time) => behaviour.power_off = time,
            Quirk::ReadsOffEarly(time) => {
                behaviour.reading = Reading::Early;
                behaviour.power_off = time;
            }
            Quirk::ReadsOffLate(time) => behaviour.reading = Reading::Late(time),
            Quirk::ReadsOffUntilCommand => behaviour.reading = Reading::OffUntilCommand,
            Quirk::AlwaysReadsOff => behaviour.reading = Reading::AlwaysOff,
            Quirk::OneSession => behaviour.has_one_session = true,
            Quirk::Unreachable(time) => behaviour.unreachable_until = now + time,
            Quirk::Restarts(time) => {
                behaviour.silent_until = now + time;
                bmc.abandoned = Default::default();
            }
        }
    }

    pub(super) fn repair_bmc(&mut self, id: NodeId) {
        self.bmc(id).behaviour = Behaviour::default();
    }

    /// The host and its BMC lose power, until the host is switched on.
    pub(super) fn pull_cord(&mut self, id: NodeId) {
        self.once_dead_bmcs.insert(id);
        self.cut_power(id);
        let bmc = self.bmc(id);
        bmc.is_unplugged = true;
        bmc.drops_at = None;
    }

    /// Completes a power-off in progress, so that the operator who boots all hosts does not miss it.
    pub(super) fn complete_power_off(&mut self, id: NodeId) {
        if self.bmc(id).drops_at.take().is_some() {
            self.cut_power(id);
        }
    }

    pub(super) fn bmc_metadata(&self) -> Option<String> {
        self.workload.bmc_agent().map(BmcAgent::metadata)
    }

    /// Starts an agent. `delay` is its parameter of that name.
    pub(super) fn call_bmc(
        &mut self,
        (host, incarnation, run): (NodeId, u64, RunId),
        action: String,
        target: NodeId,
        delay: Duration,
        timeout: Duration,
    ) {
        let outages = self.hosts[&target].outages;
        let deadline = self.now + timeout;
        let mut call = Call {
            host,
            incarnation,
            run,
            action,
            target,
            first_packet_at: self.now,
            deadline,
            outages,
        };
        self.bmc(target).calls.push((call.clone(), false));

        let delay = if call.is_fence() { delay } else { Duration::ZERO };
        let start = self.rng.between(ms(5), ms(300));
        call.first_packet_at = self.now + start + delay;
        self.schedule(call.first_packet_at, What::Bmc(Step::Login(call)));
    }

    /// The cluster ends an agent. The run's later steps are ignored.
    pub(super) fn end_bmc_call(&mut self, host: NodeId, incarnation: u64, run: RunId) {
        let mut calls = self.hosts.values().flat_map(|host| &host.bmc.calls);
        let Some((call, _)) = calls.find(|(call, _)| call.is(host, incarnation, run)) else {
            return;
        };
        let call = call.clone();
        let logs_out = self.workload.bmc_agent() == Some(BmcAgent::BuiltIn);
        self.close_session(&call, logs_out);
    }

    fn close_session(&mut self, call: &Call, logs_out: bool) {
        let by_cluster = call.action == "status" && self.alive(call.host, call.incarnation);
        let expires = self.now + IDLE_TIMEOUT;

        let bmc = self.bmc(call.target);
        let is_it = |(known, _): &mut (Call, bool)| known.is(call.host, call.incarnation, call.run);
        let had_session = bmc.calls.extract_if(.., is_it).any(|(_, has_session)| has_session);
        if had_session && !logs_out {
            bmc.abandoned = (expires, by_cluster);
        }
    }

    pub(super) fn bmc_step(&mut self, step: Step) {
        match step {
            Step::PowerDrops(id) => {
                let now = self.now;
                if self.bmc(id).drops_at.is_some_and(|at| at <= now) {
                    self.complete_power_off(id);
                }
            }
            Step::Login(call) | Step::Request(call) | Step::Exit(call, _)
                if !self.is_running(&call) =>
            {
                self.close_session(&call, false);
            }
            Step::Login(call) => self.log_in(call),
            Step::Request(call) => self.send_command(call),
            Step::Exit(call, result) => self.agent_exits(&call, result),
        }
    }

    fn is_running(&self, call: &Call) -> bool {
        let mut calls = self.hosts[&call.target].bmc.calls.iter();
        self.alive(call.host, call.incarnation)
            && calls.any(|(known, _)| known.is(call.host, call.incarnation, call.run))
    }

    /// Schedules the agent's exit, or its end at the timeout.
    fn exit_at(&mut self, at: Instant, call: Call, result: Result<String, AgentFailure>) {
        if at <= call.deadline {
            return self.schedule(at, What::Bmc(Step::Exit(call, result)));
        }
        let at = call.deadline.max(self.now);
        self.schedule(at, What::Bmc(Step::Exit(call, failure(TIMED_OUT))));
    }

    fn is_silent(&self, id: NodeId) -> bool {
        let bmc = &self.hosts[&id].bmc;
        bmc.is_unplugged
            || self.now < bmc.behaviour.silent_until.max(bmc.behaviour.unreachable_until)
    }

    fn log_in(&mut self, call: Call) {
        let now = self.now;
        if now < self.bmc(call.target).behaviour.unreachable_until {
            let patience = if call.is_fence() { FENCE_GIVES_UP } else { READING_GIVES_UP };
            if now >= call.deadline.min(call.first_packet_at + patience) {
                return self.exit_at(now, call, failure("the BMC does not answer"));
            }
            return self.schedule(now + RESEND_AFTER, What::Bmc(Step::Login(call)));
        }
        if self.is_silent(call.target) {
            // A cluster's agent waits for the reply to a fence as long as it is allowed to.
            let is_patient = call.is_fence() && self.hosts[&call.target].bmc.is_unplugged;
            let at = if is_patient { call.deadline } else { now + READING_GIVES_UP };
            return self.exit_at(at, call, failure("the BMC does not answer"));
        }
        if self.faults.dead_bmcs.contains(&call.target) {
            return self.exit_at(now, call, failure("the BMC does not answer"));
        }

        let bmc = self.bmc(call.target);
        let Behaviour { reply, has_one_session, .. } = bmc.behaviour;
        let (abandoned_until, by_cluster) = bmc.abandoned;
        let is_abandoned = now < abandoned_until;
        let is_taken = is_abandoned || bmc.calls.iter().any(|(_, has_session)| *has_session);
        if has_one_session && is_taken {
            let is_own_fault = call.is_fence() && is_abandoned && by_cluster;
            self.checker.require(!is_own_fault, || {
                format!("sessions: an ended reading keeps node {} from being fenced", call.target)
            });
            return self.exit_at(now + reply, call, failure("no free session"));
        }

        for (known, has_session) in &mut bmc.calls {
            *has_session |= known.is(call.host, call.incarnation, call.run);
        }
        self.schedule(now + reply * LOGIN_REPLIES, What::Bmc(Step::Request(call)));
    }

    fn reads_off(&mut self, id: NodeId) -> bool {
        let now = self.now;
        let host = self.host(id);
        let reads_off = match host.bmc.behaviour.reading {
            Reading::True => !host.power,
            Reading::Early => !host.power || host.bmc.drops_at.is_some(),
            Reading::Late(time) => !host.power && host.cut_at.is_none_or(|at| now >= at + time),
            Reading::OffUntilCommand | Reading::AlwaysOff => true,
        };
        if reads_off && host.power {
            host.bmc.lied_at = Some(now);
        }
        reads_off
    }

    fn send_command(&mut self, mut call: Call) {
        let now = self.now;
        if self.is_silent(call.target) {
            return self.exit_at(
                now + READING_GIVES_UP,
                call,
                failure("the BMC has stopped answering"),
            );
        }

        let reads_off = self.reads_off(call.target);
        if call.action == "status" {
            let off =
                AgentFailure { code: Some(2), ..AgentFailure::from("Status: OFF".to_owned()) };
            return self.exit_at(now, call, if reads_off { Err(off) } else { Ok(String::new()) });
        }
        if !call.is_fence() {
            return self.exit_at(now, call, Ok(String::new()));
        }

        self.counts[2] += 1;
        if !self.hosts[&call.target].power {
            // The host may be switched on before the agent exits, but what it ran is gone.
            call.outages = self.hosts[&call.target].outages.saturating_sub(1);
        }
        let is_stock = self.workload.bmc_agent() == Some(BmcAgent::Stock);
        let confirmed_at = if is_stock && reads_off {
            // Its power-on takes as long as a command's wait.
            now + POWER_WAIT
        } else {
            self.power_off(call.target).max(now + POWER_WAIT)
        };
        self.exit_at(confirmed_at, call, Ok(String::new()));
    }

    /// Sends the command. Returns when the BMC will read "off".
    fn power_off(&mut self, id: NodeId) -> Instant {
        let now = self.now;
        let host = self.host(id);
        let behaviour = &mut host.bmc.behaviour;
        if behaviour.reading == Reading::OffUntilCommand {
            behaviour.reading = Reading::True;
        }
        let Behaviour { reading, power_off, .. } = *behaviour;
        if !host.power {
            return now;
        }

        // A power-off in progress keeps its time, unless this command is faster.
        let drops_at = host.bmc.drops_at.map_or(now + power_off, |at| at.min(now + power_off));
        host.bmc.drops_at = Some(drops_at);
        self.schedule(drops_at, What::Bmc(Step::PowerDrops(id)));
        if self.faults.agents_fail_per_mille == 0 {
            self.checker.power_cut(id);
        }

        match reading {
            Reading::True | Reading::OffUntilCommand => drops_at,
            Reading::Late(time) => drops_at + time,
            Reading::Early | Reading::AlwaysOff => now,
        }
    }

    fn agent_exits(&mut self, call: &Call, result: Result<String, AgentFailure>) {
        let Call { host, run, target, .. } = *call;
        let is_killed = result.as_ref().is_err_and(|failure| failure.reason == TIMED_OUT);
        let logs_out = !is_killed || self.workload.bmc_agent() == Some(BmcAgent::BuiltIn);
        self.close_session(call, logs_out);

        if call.is_fence() {
            self.tell_fenced(target, result.is_ok().then_some(&call.action));
        }
        if call.is_fence() && result.is_ok() {
            let has_lost_power = self.hosts[&target].outages > call.outages;
            self.checker.require(has_lost_power, || {
                format!(
                    "invariant 2: the fence of node {target} is confirmed, but it still has power"
                )
            });
            self.checker.fenced(target);
        }

        let powers_on = matches!(call.action.as_str(), "on" | "reboot");
        if powers_on && result.is_ok() && !self.hosts[&target].bmc.is_unplugged {
            self.boot_soon(target);
        }
        self.input(host, Input::FenceAgentFinished { run, result });
    }
}
