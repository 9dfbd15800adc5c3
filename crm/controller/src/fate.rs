//! The fate of each node, member or remote: when it is due to be fenced, and when it is known to be down.
//!
//! Every member keeps a [`Fate`] for every node. Its two parts change independently, because a fence can be confirmed
//! before the ring has noticed the loss: [`Standing`] says whether the node is awaited, and [`Evidence`] whether it is
//! down. `ARCHITECTURE.md` has their diagrams.
//!
//! The DC makes no plan before [`Fate::fence_due_at`]. The scheduler then fences an absent node for which
//! [`Fate::proof`] finds nothing. [`crm_graph::Ground`] and [`Proof`] list all grounds and proofs.
//!
//! Invariants:
//! - only a [`Proof`] makes a node count as down. A timer or a reading of its power only ends a wait;
//! - a member is not down, whatever was proven about it;
//! - a fence proves nothing about a later incarnation, or once a member may have seen the node again.

use std::time::Duration;

use cib_model::write::{Presence, RemotePresence};
use crm_graph::Proof;
use membership_base::mutant::{Mutant, mutant};
use membership_base::timers::{self, AbsenceMeter};
use membership_base::{Incarnation, Instant, NodeId, View};

use crate::{Fenced, Seen};

/// What the DC records for a cluster node that is down.
pub(crate) fn presence_after(proof: Proof) -> Presence {
    match proof {
        Proof::Recorded => Presence::Lost { known_down: true },
        _ => Presence::Fenced,
    }
}

/// The same for a remote node.
pub(crate) fn remote_presence_after(proof: Proof) -> RemotePresence {
    debug_assert!(!matches!(proof, Proof::Recorded | Proof::NeverStarted), "{proof:?}");
    RemotePresence::Fenced
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Standing {
    /// It is not awaited: this daemon has not seen it yet, or it was fenced or removed.
    #[default]
    Absent,
    Member,
    /// A remote node that has answered. The loss of its connection host does not change this.
    Connected,
    /// It has left, and may return. Recent absences make `since` earlier than that moment.
    Missing {
        since: Instant,
    },
    /// A device's reading has ended the wait early. That reading may be false.
    ReadAsOff {
        grace_ends: Instant,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Evidence {
    /// Only the CIB can show that it is down.
    #[default]
    None,
    /// See [`Proof::NeverStarted`].
    Added,
    Fenced(Proof),
    /// It was fenced, but a member may have seen it again since this time.
    Superseded {
        since: Instant,
    },
}

/// How long a partition with quorum waits for one node.
#[derive(Clone, Copy)]
pub(crate) struct Grace {
    pub(crate) period: Duration,
    /// The ring hears the node, and is about to admit it.
    pub(crate) is_joining: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fate {
    standing: Standing,
    evidence: Evidence,
    /// When this partition gained quorum during the node's absence. The node cannot be blamed for the time before.
    /// It is set once per absence, so that unstable quorum cannot postpone a fence indefinitely.
    reprieved_at: Option<Instant>,
    /// If it is to be fenced for missing the join timeout: when it became a member, in seconds since the epoch.
    pending_since_s: Option<u64>,
    /// Its recent absences from a partition with quorum.
    absences: AbsenceMeter,
    /// From its last join message.
    incarnation: Option<Incarnation>,
    /// It has joined from another view since that message, so its incarnation may have changed.
    awaits_hello: bool,
}

/// The instant `ago` before `now`.
fn before(now: Instant, ago: Duration) -> Instant {
    Instant(now.0.saturating_sub(u64::try_from(ago.as_nanos()).unwrap_or(u64::MAX)))
}

/// Decisions. `seen` is the node's entry in the CIB.
impl Fate {
    /// When a partition with quorum stops waiting for the node; `None` if it does not wait.
    pub(crate) fn fence_due_at(&self, grace: Grace) -> Option<Instant> {
        let missing_since = self.missing_since()?;
        let since = self.reprieved_at.map_or(missing_since, |at| missing_since.max(at));

        if mutant(Mutant::EndlessGrace) {
            return Some(crate::NEVER);
        }
        if grace.is_joining {
            return Some(since + grace.period + timers::joining(grace.period));
        }
        Some(since + grace.period)
    }

    /// Why the node is known to be down, if it is.
    pub(crate) fn proof(&self, seen: InCib) -> Option<Proof> {
        match (self.standing, self.evidence, seen) {
            (Standing::Member | Standing::Connected, ..) => None,
            (_, Evidence::Fenced(proof), _) => Some(proof),
            // The CIB may still describe the time before it joined.
            _ if self.pending_since_s.is_some() => None,
            (_, _, InCib::Down) => Some(Proof::Recorded),
            (_, Evidence::Added, InCib::Unlisted) => Some(Proof::NeverStarted),
            _ => None,
        }
    }

    /// The state for the DC to record; `None` if the node is not known to have been a member.
    pub(crate) fn presence(&self, seen: InCib, leaving: bool) -> Option<Presence> {
        if self.standing == Standing::Member {
            return Some(Presence::Member { leaving });
        }
        if let Some(proof) = self.proof(seen) {
            return Some(presence_after(proof));
        }
        if let Some(since_s) = self.pending_since_s {
            return Some(Presence::Pending { since_s });
        }
        (seen == InCib::Up).then_some(Presence::Lost { known_down: false })
    }

    /// Whether the node may be in a later incarnation than the fenced one: it can reboot, rejoin and even be lost
    /// again before the result is delivered. `heard` is the incarnation that it has announced in this view.
    pub(crate) fn may_have_restarted(&self, fenced: &Fenced, heard: Option<Incarnation>) -> bool {
        if mutant(Mutant::StaleProof) {
            return false;
        }

        // A node that joined and left again before its join message received no requests. It is in doubt only if it
        // joined during the operation that has just ended.
        let has_rejoined = fenced.outdated || self.standing == Standing::Member;

        match (fenced.incarnation, heard) {
            (None, _) => has_rejoined,
            (Some(target), Some(heard)) => target != heard,
            (Some(target), None) => {
                (self.awaits_hello && has_rejoined)
                    || self.incarnation.is_some_and(|known| known != target)
            }
        }
    }

    /// Whether it has not been a member since this daemon started.
    pub(crate) fn is_unseen(&self) -> bool {
        self.standing == Standing::Absent && self.incarnation.is_none()
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.standing == Standing::Connected
    }

    pub(crate) fn missing_since(&self) -> Option<Instant> {
        match self.standing {
            Standing::Missing { since } => Some(since),
            _ => None,
        }
    }

    /// Whether it has left, and may be running in another partition.
    pub(crate) fn may_be_apart(&self) -> bool {
        matches!(self.standing, Standing::Missing { .. } | Standing::ReadAsOff { .. })
    }

    /// The part of its grace period that an "off" reading has cut short.
    pub(crate) fn grace_left(&self, now: Instant) -> Duration {
        match self.standing {
            Standing::ReadAsOff { grace_ends } => grace_ends.since(now),
            _ => Duration::ZERO,
        }
    }

    /// Whether its fence was confirmed, and no member can have seen it since.
    pub(crate) fn is_fenced(&self) -> bool {
        matches!(self.evidence, Evidence::Fenced(_))
    }

    /// The earliest time at which a member can have seen it after its last fence.
    pub(crate) fn superseded_at(&self) -> Option<Instant> {
        match self.evidence {
            Evidence::Superseded { since } => Some(since),
            _ => None,
        }
    }

    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.incarnation
    }
}

/// Transitions.
impl Fate {
    /// A new view begins. Returns for how long the node was missing, if it has returned.
    pub(crate) fn enter(
        &mut self,
        now: Instant,
        node: NodeId,
        view: &View,
        grace_period: Duration,
    ) -> Option<Duration> {
        let is_member = view.members.contains(&node);
        let is_newcomer = |member: &NodeId| !view.transitional_members.contains(member);

        // A member that comes from another view may have seen the node there.
        let may_be_back = is_member || view.members.iter().any(is_newcomer);
        if self.is_fenced() && may_be_back && !mutant(Mutant::StaleProof) {
            self.evidence = Evidence::Superseded { since: now };
        }
        if !view.quorate {
            // The fault may be this partition's own.
            self.absences = AbsenceMeter::default();
        }

        if !is_member {
            if self.standing == Standing::Member {
                let used = if view.quorate {
                    self.absences.left(now, grace_period)
                } else {
                    Duration::ZERO
                };
                self.standing = Standing::Missing { since: before(now, used) };
            }
            return None;
        }

        let missed = self.missing_since().map(|since| now.since(since));
        self.standing = Standing::Member;
        self.reprieved_at = None;
        self.pending_since_s = None;
        self.absences.returned(now, grace_period);
        self.awaits_hello |= is_newcomer(&node);
        if self.evidence == Evidence::Added {
            self.evidence = Evidence::None;
        }
        missed
    }

    pub(crate) fn quorum_gained(&mut self, now: Instant) {
        if self.missing_since().is_some() {
            self.reprieved_at.get_or_insert(now);
        }
    }

    /// Another member saw the node leave its own partition `ago`.
    pub(crate) fn reported_missing(&mut self, now: Instant, ago: Duration) {
        if self.standing != Standing::Member {
            let reported = before(now, ago);
            let since = self.missing_since().map_or(reported, |known| known.max(reported));
            self.standing = Standing::Missing { since };
        }
    }

    /// Returns whether that ends a wait.
    pub(crate) fn read_as_off(&mut self, grace: Grace) -> bool {
        let Some(grace_ends) = self.fence_due_at(grace) else { return false };
        self.standing = Standing::ReadAsOff { grace_ends };
        true
    }

    /// Takes the result of a fence operation. Returns whether it shows that the node is down.
    pub(crate) fn fence_ended(&mut self, fenced: &Fenced, heard: Option<Incarnation>) -> bool {
        if !fenced.has_cut_off() || self.may_have_restarted(fenced, heard) {
            return false;
        }

        self.proven(fenced.proof);
        true
    }

    pub(crate) fn remembered_as_down(&mut self) {
        debug_assert!(self.is_unseen());
        self.proven(Proof::Remembered);
    }

    pub(crate) fn guest_stopped(&mut self) {
        self.proven(Proof::GuestStopped);
    }

    fn proven(&mut self, proof: Proof) {
        self.evidence = Evidence::Fenced(proof);
        self.pending_since_s = None;
        // Only a view ends a membership.
        if self.standing != Standing::Member {
            self.standing = Standing::Absent;
        }
    }

    /// A member has connected to this remote node.
    pub(crate) fn connected(&mut self) {
        debug_assert!(matches!(self.standing, Standing::Absent | Standing::Connected));
        self.standing = Standing::Connected;
        self.evidence = Evidence::None;
    }

    /// That connection was closed, or has broken. Its own timeouts have taken the place of the grace period.
    pub(crate) fn disconnected(&mut self) {
        debug_assert!(matches!(self.standing, Standing::Absent | Standing::Connected));
        self.standing = Standing::Absent;
    }

    /// Takes its join message. Returns whether its daemon has restarted.
    pub(crate) fn greeted(&mut self, incarnation: Incarnation) -> bool {
        self.awaits_hello = false;
        self.incarnation.replace(incarnation).is_some_and(|earlier| earlier != incarnation)
    }

    pub(crate) fn expelled(&mut self, member_since_s: u64) {
        self.pending_since_s = Some(member_since_s);
    }

    pub(crate) fn added(&mut self) {
        self.evidence = Evidence::Added;
    }

    pub(crate) fn stop_waiting(&mut self) {
        if self.may_be_apart() {
            self.standing = Standing::Absent;
        }
    }

    /// After a step of the wall clock, the time of a superseded fence cannot be compared with a client's.
    pub(crate) fn clock_stepped(&mut self) {
        if self.superseded_at().is_some() {
            self.evidence = Evidence::None;
        }
    }
}

/// What the CIB said about a node when this view began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InCib {
    NotSynced,
    Unlisted,
    Up,
    Down,
}

impl InCib {
    pub(crate) fn of(node: NodeId, synced: Option<&[Seen]>) -> InCib {
        let Some(all) = synced else { return InCib::NotSynced };
        match all.iter().find(|seen| seen.node == node) {
            None => InCib::Unlisted,
            Some(seen) if seen.down => InCib::Down,
            Some(_) => InCib::Up,
        }
    }
}
