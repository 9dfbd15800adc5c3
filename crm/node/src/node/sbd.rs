//! Decides when this node watches the SBD disks of `fencing-sbd-disks`, and what it announces about any SBD disks.
//!
//! Invariant: the node stops watching only after a partition that alone can fence has learned of that.

use std::time::Duration;

use cib_model::Options;
use common_disks::Sbd;
use crm_api::watchdog::Device;
use crm_controller::Level;
use crm_fencer::UNWATCHED_ATTRIBUTE;
use crm_procedures::edit;
use membership_base::Instant;

use super::{DiskTimeouts, Node};

/// A disk may appear only after the daemon's start.
const RETRY: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SbdTerms {
    /// Separated by commas.
    pub disks: String,
    /// `auto` or a path.
    pub watchdog: Option<String>,
}

/// The driver's next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SbdOrder {
    /// Watch the disks and arm the watchdog, then call [`Node::sbd_started`].
    Start(SbdTerms),
    Stop,
}

#[derive(Default)]
pub(super) struct SbdWatch {
    pub(super) wanted: Option<SbdTerms>,
    phase: Phase,
    /// Also for disks in the host's own configuration.
    observed: Sbd,
    pub(super) watchdog: Option<Device>,
    /// When the node's attribute is next compared with its announcement.
    record_at: Instant,
}

#[derive(Default)]
enum Phase {
    #[default]
    Off,
    Starting(SbdTerms),
    Watching(SbdTerms),
    Failed {
        at: Instant,
    },
}

impl SbdTerms {
    pub(super) fn of(options: &Options) -> Option<SbdTerms> {
        let (disks, watchdog) = options.sbd()?;
        Some(SbdTerms { disks: disks.to_owned(), watchdog: watchdog.map(str::to_owned) })
    }
}

impl SbdWatch {
    pub(super) fn new(options: &Options) -> SbdWatch {
        SbdWatch { wanted: SbdTerms::of(options), ..SbdWatch::default() }
    }

    fn is_withdrawn(&self) -> bool {
        matches!(&self.phase, Phase::Watching(terms) if self.wanted.as_ref() != Some(terms))
    }

    /// Whether the disks have the watchdog, or are about to.
    pub(super) fn claims_watchdog(&self) -> bool {
        self.wanted.is_some() || matches!(self.phase, Phase::Starting(_) | Phase::Watching(_))
    }
}

impl Node {
    /// Execute the order, then drain [`Node::poll_effect`].
    pub fn sbd_order(&mut self, now: Instant) -> Option<SbdOrder> {
        self.record_if_unwatched(now);
        match self.self_fence.sbd.phase {
            _ if self.is_in_emergency() || self.only_votes() => None,
            Phase::Starting(_) => None,
            Phase::Failed { at } if now < at + RETRY => None,
            Phase::Watching(_) => self.stop_watching_if_withdrawn(now),
            Phase::Off | Phase::Failed { .. } if self.self_fence.disks.is_some() => None,
            Phase::Off | Phase::Failed { .. } => self.start_watching_if_wanted(now),
        }
    }

    fn record_if_unwatched(&mut self, now: Instant) {
        if now < self.self_fence.sbd.record_at
            || self.is_in_emergency()
            || !self.view.quorate
            || self.dc().is_none()
        {
            return;
        }
        let is_unwatched = match self.sbd_announcement() {
            Sbd::Unusable(_) => true,
            // The disks are being opened.
            Sbd::Off if self.self_fence.sbd.wanted.is_some() => return,
            Sbd::Off | Sbd::Watching { .. } => false,
        };

        self.self_fence.sbd.record_at = now + RETRY;
        if is_unwatched
            != edit::node_attribute(self.cib(), self.name(), UNWATCHED_ATTRIBUTE).is_some()
        {
            let value = if is_unwatched { "true" } else { "" };
            self.record_in_own_node(now, &[(UNWATCHED_ATTRIBUTE, value.to_owned())]);
            self.settle(now);
        }
    }

    fn start_watching_if_wanted(&mut self, now: Instant) -> Option<SbdOrder> {
        let Some(terms) = self.self_fence.sbd.wanted.clone() else {
            self.observe_sbd(now, Sbd::Off, None);
            return None;
        };
        if self.setup.watchdog.is_some() {
            let reason = "the host has a watchdog in its own configuration: remove SBD_WATCHDOG_DEV or watchdog_device, and restart its daemon";
            self.sbd_started(now, Err(reason.to_owned()));
            return None;
        }
        if self.self_fence.lease.is_wanted() {
            return None;
        }

        self.self_fence.sbd.phase = Phase::Starting(terms.clone());
        Some(SbdOrder::Start(terms))
    }

    fn stop_watching_if_withdrawn(&mut self, now: Instant) -> Option<SbdOrder> {
        let is_known = self.own_messages.are_all_delivered()
            && self.controller.disks(self.setup.local).is_none_or(|own| own.sbd == Sbd::Off);
        if !self.self_fence.sbd.is_withdrawn()
            || !is_known
            || !self.is_unrivalled()
            || self.is_being_fenced()
        {
            return None;
        }

        self.self_fence.sbd.phase = Phase::Off;
        self.self_fence.disks = None;
        self.observe_sbd(now, Sbd::Off, None);
        Some(SbdOrder::Stop)
    }

    /// The result of [`SbdOrder::Start`]. Drain [`Node::poll_effect`] afterwards.
    pub fn sbd_started(&mut self, now: Instant, result: Result<DiskTimeouts, String>) {
        let phase = std::mem::replace(&mut self.self_fence.sbd.phase, Phase::Failed { at: now });
        match (result, phase) {
            (Ok(timeouts), Phase::Starting(terms)) => {
                self.self_fence.sbd.phase = Phase::Watching(terms);
                self.self_fence.disks = Some(timeouts);
            }
            (Err(reason), _) if self.self_fence.sbd.observed != Sbd::Unusable(reason.clone()) => {
                self.log(Level::Error, format!("this node cannot be fenced by SBD: {reason}"));
                self.observe_sbd(now, Sbd::Unusable(reason), None);
            }
            _ => {}
        }
    }

    /// The state of the watched disks, and their armed watchdog. Drain [`Node::poll_effect`] afterwards.
    pub fn observe_sbd(&mut self, now: Instant, observed: Sbd, watchdog: Option<Device>) {
        let sbd = &mut self.self_fence.sbd;
        let has_changed = sbd.observed != observed || sbd.watchdog != watchdog;
        sbd.observed = observed;
        sbd.watchdog = watchdog;

        if has_changed && !self.view.members.is_empty() {
            self.settle(now);
        }
    }

    pub(super) fn sbd_announcement(&self) -> Sbd {
        let sbd = &self.self_fence.sbd;
        if sbd.is_withdrawn() {
            return Sbd::Off;
        }
        match sbd.watchdog.as_ref().and_then(|device| self.self_fence.lease.distrust_of(device)) {
            Some(reason) => Sbd::Unusable(reason),
            None => sbd.observed.clone(),
        }
    }
}
