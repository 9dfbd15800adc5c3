//! Keeps two nodes that both have quorum from powering each other off.
//!
//! Both compute the same two schedules from the configuration: when each would send its first and its last
//! power-off. The node with the earlier first one goes ahead. The other waits until the last one has had the
//! margin to take effect. The wait ends if an outlet or a hypervisor reads the first node as off.
//!
//! This assumes that both have the same configuration and resource priorities, notice the split at about the same
//! time, and that a power-off which works at all takes less than the margin.

use std::cmp::{Ordering, Reverse};
use std::time::Duration;

use cib_model::WATCHDOG_AGENT;
use membership_base::Rng;
use membership_base::mutant::{Mutant, mutant};

use crate::Fencer;
use crate::agent::is_bmc_agent;
use crate::device::{Agents, Configuration, Device};

/// How long `fence_kdump` listens, unless its `timeout` is set.
const LISTENS_FOR: Duration = Duration::from_secs(60);

/// Agents that preempt a reservation. The disk lets only one of two nodes succeed, and has acted when it replies.
const RESERVATIONS: [&str; 3] = ["fence_mpath", "fence_scsi", "fence_systole_scsi"];
/// The margin for those agents: it only has to let the expected node win.
const RESERVATION_MARGIN: Duration = Duration::from_secs(5);

/// A missing node that may have quorum too, and may be fencing this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Race {
    /// Whether the rival goes first if the delays do not decide.
    pub rival_wins_ties: bool,
    /// The `priority-fencing-delay` that this node applies to the rival.
    pub own_delay: Duration,
    /// The `priority-fencing-delay` that the rival applies to this node.
    pub rival_delay: Duration,
    /// How much later than this node the rival requests its fence, because a reading has ended this node's wait.
    pub grace_left: Duration,
    /// `fencing-race-margin`.
    pub margin: Duration,
}

/// The times after a fence's request at which its commands are sent, if the levels before them fail at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Schedule {
    /// The earliest and the latest time for the first level.
    pub(crate) first: (Duration, Duration),
    /// The latest time for the last level.
    pub(crate) last: Duration,
    only_reserves: bool,
}

impl Schedule {
    /// Random delays are compared by their means.
    fn rank(&self) -> Duration {
        self.first.0 + self.first.1
    }

    /// The time between the last command of the schedule that goes first, and the first command of the other.
    pub(crate) fn distance(&self, other: &Schedule) -> Duration {
        let ahead = other.first.0.saturating_sub(self.last);
        let behind = self.first.0.saturating_sub(other.last);
        ahead.max(behind)
    }
}

impl Configuration {
    /// The schedule for fencing `target` after a requested delay; `None` if no device could fence it.
    pub(crate) fn schedule(
        &self,
        target: &str,
        agents: &Agents,
        requested: Duration,
    ) -> Option<Schedule> {
        let mut earliest = requested;
        let mut latest = requested;
        let mut schedule: Option<Schedule> = None;

        for level in self.levels_in_order(target, agents) {
            // The power drops with the last device of a level, so the delays add up.
            for device in &level {
                let delay = device.delay(target, &mut Rng::new(0));
                let in_agent = wait_in_agent(device);
                earliest += delay.base + in_agent;
                latest += delay.max + in_agent;
            }

            // A crash dump needs a crash, and a watchdog needs a target without quorum.
            if level.iter().any(|d| d.listens_for_dumps() || d.agent == WATCHDOG_AGENT) {
                continue;
            }
            let first = (earliest, latest);
            let known =
                schedule.get_or_insert(Schedule { first, last: latest, only_reserves: true });
            known.last = latest;
            known.only_reserves &= level.iter().all(|d| RESERVATIONS.contains(&d.agent.as_str()));
        }
        schedule
    }

    /// Like `ways`, but with the crash dump listeners. A device that must be queried is assumed to cover the node.
    fn levels_in_order(&self, target: &str, agents: &Agents) -> Vec<Vec<&Device>> {
        if let Some((levels, _)) = self.usable_levels(target, agents) {
            let devices =
                |ids: &[String]| ids.iter().filter_map(|id| self.devices.get(id)).collect();
            return levels.iter().map(|level| devices(&level.devices)).collect();
        }

        let covers = |d: &&Device| d.covers(target, agents.get(&d.agent)) != Some(false);
        let mut devices: Vec<&Device> = self.devices.values().filter(covers).collect();
        devices.sort_by_key(|device| Reverse(device.priority()));
        devices.into_iter().map(|device| vec![device]).collect()
    }
}

/// How long the agent itself waits before it sends a command, or gives way to the next level.
fn wait_in_agent(device: &Device) -> Duration {
    if !device.listens_for_dumps() {
        return device.agent_seconds("delay").unwrap_or_default();
    }

    let listens = device.agent_seconds("timeout").unwrap_or(LISTENS_FOR);
    match device.timeout_ms("off").or(device.timeout_ms("reboot")) {
        Some(timeout_ms) => listens.min(Duration::from_millis(timeout_ms)),
        None => listens,
    }
}

impl Fencer {
    /// Returns the delay to request for fencing `rival`. It includes [`Race::own_delay`].
    pub fn enter_race(&mut self, rival: &str, race: Race) -> Duration {
        let delay = self.race_delay(rival, race);
        let least = if mutant(Mutant::ReadingEndsRace) { Duration::ZERO } else { delay };
        self.least_delays.insert(rival.to_owned(), least);
        delay
    }

    fn race_delay(&self, rival: &str, race: Race) -> Duration {
        let own = self.config.schedule(rival, &self.agents, race.own_delay);
        let theirs = self.config.schedule(&self.local, &self.agents, race.rival_delay);
        let (Some(own), Some(theirs)) = (own, theirs) else { return race.own_delay };

        let rival_goes_first = match theirs.rank().cmp(&own.rank()) {
            Ordering::Less => true,
            Ordering::Equal => race.rival_wins_ties,
            Ordering::Greater => false,
        };
        if !rival_goes_first {
            return race.own_delay;
        }

        let configured = race.grace_left + race.own_delay;
        let mut margin = race.margin;
        if margin.is_zero() || mutant(Mutant::NoRaceMargin) {
            return configured;
        }
        if theirs.only_reserves {
            margin = margin.min(RESERVATION_MARGIN);
        }
        configured + (theirs.last + margin).saturating_sub(own.first.0)
    }

    /// The part of the requested delay that remains while `target` is read as off. A BMC reports a software
    /// state, which can be wrong after its restart, so a rival gets its whole time. An outlet or a hypervisor knows.
    pub(crate) fn delay_if_off(&self, target: &str) -> Duration {
        let is_bmc =
            |id: &String| self.config.devices.get(id).is_some_and(|d| is_bmc_agent(&d.agent));
        let is_read_by_bmc = self.off.iter().any(|(node, device)| node == target && is_bmc(device));

        match self.least_delays.get(target) {
            Some(least) if is_read_by_bmc => *least,
            _ => Duration::ZERO,
        }
    }
}
