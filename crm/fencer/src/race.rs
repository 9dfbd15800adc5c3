//! Keeps two nodes that both have quorum from powering each other off.
//!
//! Both compute the same two schedules from the configuration: when each would send its first and its last
//! power-off. The node with the earlier first one goes ahead. The other waits until the last one has had the
//! margin to take effect. The wait ends if an outlet reads the first node as off.
//!
//! The margin separates the commands, and so passes only while the devices answer: see [`contact`]. A node that may
//! run nothing takes a [`Turn`] behind both schedules.
//!
//! This assumes that both have the same configuration and resource priorities, notice the split at about the same
//! time, regain their devices at about the same time, and that a power-off which works at all takes less than the
//! margin.

mod contact;

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::WATCHDOG_AGENT;
use crm_graph::Turn;
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, Rng};
use serde::{Deserialize, Serialize};

pub(crate) use self::contact::Gate;
use self::contact::{Contact, Lead};
use crate::Fencer;
use crate::agent::RESERVATIONS;
use crate::device::{Agents, Configuration, Device};

/// How long `fence_kdump` listens, unless its `timeout` is set.
const LISTENS_FOR: Duration = Duration::from_secs(60);

/// The margin for reservations: it only has to let the expected node win.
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
    /// `None` if the two have not agreed on one. The rival may then draw random delays.
    pub turn: Option<Turn>,
}

/// A race, from the first request to fence the rival until that has succeeded or the rival is back.
pub(crate) struct Rivalry {
    /// The end of the requested delay. A repeated request does not begin it again.
    delay_ends: Instant,
    /// See [`Race::ignores_random_delays`].
    pub(crate) ignores_random_delays: bool,
    /// Set if the rival goes first.
    lead: Option<Lead>,
    /// By device, for those that the margin applies to.
    contacts: BTreeMap<String, Contact>,
}

/// The times after a fence's request at which its commands are sent, if the levels before them fail at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Schedule {
    /// The earliest and the latest time for the first level.
    pub(crate) first: (Duration, Duration),
    /// The latest time for the last level.
    pub(crate) last: Duration,
    /// The earliest time for the last level.
    last_if_fixed: Duration,
    only_reserves: bool,
}

impl Schedule {
    /// Random delays are compared by their means.
    fn rank(&self) -> Duration {
        self.first.0 + self.first.1
    }

    fn delayed_by(self, delay: Duration) -> Schedule {
        Schedule {
            first: (self.first.0 + delay, self.first.1 + delay),
            last: self.last + delay,
            last_if_fixed: self.last_if_fixed + delay,
            ..self
        }
    }

    fn without_random_delays(self) -> Schedule {
        Schedule { first: (self.first.0, self.first.0), last: self.last_if_fixed, ..self }
    }

    /// What has to be added to this schedule, so that it begins a margin after the last command of `ahead`.
    fn delay_behind(&self, ahead: &Schedule, margin: Duration) -> Duration {
        (ahead.last + ahead.margin(margin)).saturating_sub(self.first.0)
    }

    /// The time that its commands need to take effect.
    fn margin(&self, configured: Duration) -> Duration {
        if self.only_reserves { configured.min(RESERVATION_MARGIN) } else { configured }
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
            let known = schedule.get_or_insert(Schedule {
                first,
                last: latest,
                last_if_fixed: earliest,
                only_reserves: true,
            });
            known.last = latest;
            known.last_if_fixed = earliest;
            known.only_reserves &= level.iter().all(|d| RESERVATIONS.contains(&d.agent.as_str()));
        }
        schedule
    }

    /// Like `ways`, but with the crash dump listeners. A device that must be queried is assumed to cover the node.
    pub(crate) fn levels_in_order(&self, target: &str, agents: &Agents) -> Vec<Vec<&Device>> {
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
pub(crate) fn wait_in_agent(device: &Device) -> Duration {
    if !device.listens_for_dumps() {
        return device.agent_seconds("delay").unwrap_or_default();
    }

    let listens = device.agent_seconds("timeout").unwrap_or(LISTENS_FOR);
    match device.timeout_ms("off").or(device.timeout_ms("reboot")) {
        Some(timeout_ms) => listens.min(Duration::from_millis(timeout_ms)),
        None => listens,
    }
}

impl Race {
    /// The margin keeps the nodes apart, so `pcmk_delay_max` would only slow both down.
    pub(crate) fn ignores_random_delays(&self) -> bool {
        self.turn.is_some() && !self.margin.is_zero()
    }

    /// The delay before this node's fence, by the undelayed schedules of that fence and of the rival's.
    pub(crate) fn delay(&self, own: Option<Schedule>, theirs: Option<Schedule>) -> Duration {
        self.place(own, theirs).0
    }

    fn place(&self, own: Option<Schedule>, theirs: Option<Schedule>) -> (Duration, Option<Lead>) {
        let (Some(own), Some(theirs)) = (own, theirs) else {
            return (self.own_delay, None);
        };
        let mut own = own.delayed_by(self.own_delay);
        let mut theirs = theirs.delayed_by(self.rival_delay);

        let is_usually_second = match theirs.rank().cmp(&own.rank()) {
            Ordering::Less => true,
            Ordering::Equal => self.rival_wins_ties,
            Ordering::Greater => false,
        };
        let waits = match self.turn {
            Some(Turn::First) => false,
            Some(Turn::Last) => true,
            Some(Turn::Usual) | None => is_usually_second,
        };
        if !waits {
            return (self.own_delay, None);
        }

        let configured = self.grace_left + self.own_delay;
        if self.margin.is_zero() || mutant(Mutant::NoRaceMargin) {
            return (configured, None);
        }
        if self.ignores_random_delays() {
            own = own.without_random_delays();
            theirs = theirs.without_random_delays();
        }

        let mut lead = Lead::new(self.margin, theirs.last, self.grace_left);
        if !is_usually_second && !mutant(Mutant::UnheardYielding) {
            // The rival may not have learned that this node yields, and would then wait as usual.
            theirs.last += theirs.delay_behind(&own, self.margin);
            lead = lead.doubled();
        }

        // A disk decides between two nodes that reach it at the same moment.
        let needs_contact = !theirs.only_reserves && !mutant(Mutant::MarginWithoutContact);
        (configured + own.delay_behind(&theirs, self.margin), needs_contact.then_some(lead))
    }
}

impl Fencer {
    /// Returns the delay to request for fencing `rival`. It includes [`Race::own_delay`].
    pub fn enter_race(&mut self, now: Instant, rival: &str, race: Race) -> Duration {
        if let Some(rivalry) = self.rivalries.get(rival) {
            return rivalry.delay_ends.since(now);
        }

        let own = self.config.schedule(rival, &self.agents, Duration::ZERO);
        let theirs = self.config.schedule(&self.local, &self.agents, Duration::ZERO);
        let (delay, lead) = race.place(own, theirs);
        let rivalry = Rivalry {
            delay_ends: now + delay,
            ignores_random_delays: race.ignores_random_delays(),
            lead,
            contacts: BTreeMap::new(),
        };
        self.rivalries.insert(rival.to_owned(), rivalry);
        delay
    }

    /// Whether the readings show that `target` fences nobody. Only an outlet knows that. The reading of a BMC or a
    /// hypervisor can be wrong, so a rival gets its whole time.
    pub(crate) fn is_out_of_race(&self, target: &str) -> bool {
        let may_misread =
            |id: &String| self.config.devices.get(id).is_some_and(|d| d.kind().may_misread());
        let is_doubted =
            self.off.iter().any(|(node, device)| node == target && may_misread(device))
                && self.rivalries.contains_key(target)
                && !mutant(Mutant::ReadingEndsRace);

        self.is_off(target) && !is_doubted
    }
}
