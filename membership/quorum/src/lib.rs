//! Vote counting by the votequorum rules, as a pure function of the view.
//!
//! The rules, from votequorum(5):
//!
//! - A partition is quorate with at least `expected_votes / 2 + 1` votes.
//! - `two_node`: one of two nodes is enough.
//! - `wait_for_all`: after startup a node is not quorate until it has seen all nodes at once, or joins a
//!   member that has. The wait can be cancelled. A restarted daemon waits again, as in votequorum: it does
//!   not know whether the others continued without it, and with `two_node` the fenced node would otherwise
//!   fence the survivor. Only the last node is exempt ([`Votequorum::resume`]).
//!   Where a minority can be quorate, seeing the others is not enough: a node that loses
//!   them before it has caught up with their state waits again ([`Votequorum::up_to_date`]).
//! - `auto_tie_breaker`: in an even split, the partition with the tie-breaker node keeps quorum.
//! - `last_man_standing`: a partition that has been quorate for a while lowers the expected votes to its own,
//!   so it can shrink further, down to two votes, or one with a tie breaker. The excluded nodes may form a
//!   majority of the configured votes. With `wait_for_all`, a node that lost quorum therefore waits again for
//!   all nodes, or for one that kept quorum.
//! - A quorum device (corosync-qdevice(8)) adds its votes to the partition it chooses. They count only while
//!   every member of the partition reports having them. One member losing contact with the device is enough
//!   to lose them, because that member could not detect a new decision. A view whose quorum depends on the
//!   device is [`undecided`] until the device responds, for at most [`Device::timeout`].
//! - `allow_downscale`: the votes of a node that leaves cleanly are not expected until it rejoins, down to
//!   the configured `expected_votes`. Votes of lost nodes remain expected. The members of the last quorate
//!   ring know which nodes are expected, and a newly started node may not be among them. With `wait_for_all`,
//!   such nodes therefore cannot make a partition quorate while another might be; the same applies to
//!   `last_man_standing`.
//! - [Vote-only](Rules::votes_only) nodes count like any other, but they do not know the cluster's history
//!   and may vote for different nodes in succession. A newly started node therefore cannot become quorate
//!   through their votes until it has met enough full nodes, or one node that has.
//! - `expected_votes_tracking` is not supported.
//!
//! Every member must reach the same decision. Member-local state (whether it has seen all nodes, how many
//! votes it expects) is therefore exchanged during view formation as an
//! [`attachment`](Votequorum::attachment). Changes within a view ([`Control`]) are ordered messages that all
//! members apply at the same point.
//!
//! [`undecided`]: Votequorum::is_undecided

#![forbid(unsafe_code)]

mod device;
mod foresight;
mod member_state;
mod rules;
mod views;

use std::collections::BTreeMap;
use std::fmt;

use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};

pub use device::Device;
use device::DeviceReports;
pub use foresight::Standing;
use member_state::MemberState;
pub use rules::{Rules, TieBreaker};
pub use views::{Report, Views};

/// A change within a view, applied by every member at the same point in the total order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Control {
    /// The operator sets the expected votes, but not below the votes present.
    ExpectedVotes(u32),
    /// The operator confirms that nodes which have not been seen are not running.
    CancelWaitForAll,
    /// `last_man_standing`: expect only the votes present.
    Shrink,
    /// Whether the sender has the quorum device's votes in this ring.
    Device { ring: u64, vote: bool },
    /// The wait for the quorum device timed out in this ring.
    DeviceLate { ring: u64 },
    /// The sender is about to leave cleanly.
    Leave,
    /// The sender is alone in this ring, and the witness has seen no other partition with quorum since the sender had it.
    WasLast { ring: u64 },
}

impl Control {
    pub fn encode(self) -> Vec<u8> {
        let (kind, number) = match self {
            Control::ExpectedVotes(votes) => (1, votes.into()),
            Control::CancelWaitForAll => (2, 0),
            Control::Shrink => (3, 0),
            Control::Device { ring, vote: false } => (4, ring),
            Control::Device { ring, vote: true } => (5, ring),
            Control::DeviceLate { ring } => (6, ring),
            Control::Leave => (7, 0),
            Control::WasLast { ring } => (8, ring),
        };
        [&[kind][..], &u64::to_le_bytes(number)].concat()
    }

    /// Returns `None` if the bytes are not a control message.
    pub fn decode(bytes: &[u8]) -> Option<Control> {
        let (kind, number) = bytes.split_first()?;
        let number = u64::from_le_bytes(number.try_into().ok()?);
        match kind {
            1 if number > 0 => Some(Control::ExpectedVotes(number.try_into().ok()?)),
            2 => Some(Control::CancelWaitForAll),
            3 => Some(Control::Shrink),
            4 | 5 => Some(Control::Device { ring: number, vote: *kind == 5 }),
            6 => Some(Control::DeviceLate { ring: number }),
            7 => Some(Control::Leave),
            8 => Some(Control::WasLast { ring: number }),
            _ => None,
        }
    }
}

/// A node in the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeVotes {
    pub node: NodeId,
    pub votes: u32,
    /// Whether the node is in this partition.
    pub member: bool,
}

/// Quorum status as shown by `corosync-quorumtool`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Whether this partition may act.
    pub quorate: bool,
    /// Currently expected votes.
    pub expected_votes: u32,
    /// The higher of the configured and the currently expected votes.
    pub highest_expected: u32,
    /// Votes present.
    pub total_votes: u32,
    /// Votes needed.
    pub quorum: u32,
    /// Whether the partition is still waiting to see all nodes.
    pub waiting_for_all: bool,
    /// Names of the flags as printed by the tool: `Quorate`, `2Node`, `WaitForAll`,
    /// `LastManStanding`, `AutoTieBreaker`, `AllowDownscale`, `Qdevice`.
    pub flags: Vec<&'static str>,
    /// All configured nodes.
    pub nodes: Vec<NodeVotes>,
    /// The votes of the quorum device, if there is one, and the members that have them.
    pub device: Option<(u32, Vec<NodeId>)>,
}

/// Why a running partition cannot adopt other rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnsafeChange {
    /// The partition has no quorum.
    NoQuorum,
    /// Another partition could also be quorate and would miss the change.
    NotExclusive,
    /// This node has just joined and has not caught up with the others yet.
    TooEarly,
    /// The partition would lose quorum.
    TooFewVotes { votes: u32, needed: u32 },
    /// Two disjoint partitions could both be quorate, one under the old rules and one under the new.
    TooLarge,
    /// The members are no majority of the nodes that are not abandoned.
    TooFewSurvivors { votes: u32, needed: u32 },
}

impl fmt::Display for UnsafeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UnsafeChange::NoQuorum => f.write_str(
                "this partition has no quorum; start more nodes, or stop all daemons, change the \
                 file on all nodes, and start them again. For nodes that will never return, use \
                 'systole node abandon'",
            ),
            UnsafeChange::NotExclusive => f.write_str(
                "nodes outside the membership could also have quorum and would miss the change; start more \
                 nodes first, or use 'systole node abandon' if they will never return. If you have edited corosync.conf, restore the file, because a restarted daemon would use it",
            ),
            UnsafeChange::TooEarly => f.write_str(
                "this node has just joined and has not yet synchronized its quorum state; try again in a \
                 moment",
            ),
            UnsafeChange::TooFewVotes { votes, needed } => write!(
                f,
                "the members would lose quorum: they would have {votes} votes and need {needed}; \
                 start more nodes first, or add fewer"
            ),
            UnsafeChange::TooLarge => f.write_str(
                "the change in votes is too large for one step: a network failure during the change could \
                 leave two quorate partitions; add or remove one vote at a time, and enable or disable \
                 auto_tie_breaker separately",
            ),
            UnsafeChange::TooFewSurvivors { votes, needed } => write!(
                f,
                "the members would have {votes} of the remaining votes and need {needed}; start the other \
                 absent nodes first, or abandon them too"
            ),
        }
    }
}

/// One node's vote counter.
#[derive(Clone, Debug)]
pub struct Votequorum {
    rules: Rules,
    members: Vec<NodeId>,
    known: MemberState,
    /// Whether the members of this view wait for all nodes.
    waiting: bool,
    shrink_at: Option<Instant>,
    device_reports: DeviceReports,
    /// Other members have newer rules, which this node has yet to adopt.
    outdated: bool,
    /// See [`Votequorum::set_newer`].
    newer: bool,
    /// Some members of the view have other rules.
    mixed: bool,
    /// The expected votes of the members with other rules.
    others_expect: Option<u32>,
    /// This node has prepared to replace its quorum device, and others may already have replaced it.
    gives_up_device: bool,
}

impl Votequorum {
    /// Creates a counter that has seen no other node yet.
    pub fn new(rules: Rules) -> Votequorum {
        let waiting = rules.waits();
        let known =
            MemberState { waiting, expected: rules.expected_votes, ..MemberState::default() };
        Votequorum {
            members: vec![rules.me],
            rules,
            known,
            waiting,
            shrink_at: None,
            device_reports: DeviceReports::default(),
            outdated: false,
            newer: false,
            mixed: false,
            others_expect: None,
            gives_up_device: false,
        }
    }

    /// Ends the wait for the other nodes, because none can have continued without this one.
    pub fn resume(&mut self) {
        self.waiting = false;
        self.known.waiting = false;
    }

    /// Whether all nodes are present if only these votes are expected.
    pub(crate) fn has_all_of(&self, expected: u32) -> bool {
        self.waiting && self.total_votes() >= expected
    }

    /// This member's state, to be attached to the next view. Any call that can affect quorum may change it.
    pub fn attachment(&self) -> Vec<u8> {
        // A vote-only node cannot bring other nodes up to date.
        let waiting =
            self.known.waiting || self.gives_up_device || self.known.leaves || self.only_votes();
        let quorate = self.known.quorate || self.newer;
        MemberState { waiting, quorate, ..self.known.clone() }.encode(self.rules.votes.keys())
    }

    /// Whether the member with this attachment was in a partition with quorum before.
    pub fn was_quorate(attachment: &[u8]) -> bool {
        MemberState::decode(attachment, std::iter::empty()).is_some_and(|known| known.quorate)
    }

    /// The current quorum decision.
    pub fn is_quorate(&self) -> bool {
        self.known.quorate
    }

    /// Installs the view of this ring, given the attachments of the members that share this node's rules.
    /// Returns whether the view may act; false while it [is undecided](Votequorum::is_undecided).
    pub fn view(
        &mut self,
        now: Instant,
        ring: u64,
        members: &[NodeId],
        attachments: &BTreeMap<NodeId, Vec<u8>>,
    ) -> bool {
        self.outdated |= self.known.leaves;
        let read = |bytes: &[u8]| MemberState::decode(bytes, self.rules.votes.keys());
        let told = attachments.iter().filter_map(|(node, bytes)| Some((*node, read(bytes)?)));
        let told: BTreeMap<NodeId, MemberState> = told.collect();
        self.mixed = members.iter().any(|member| !told.contains_key(member));
        let informed = MemberState::informed(&told, self.rules.allow_downscale);
        let expected = informed.iter().map(|known| known.expected).max();
        let leaves = |node: &NodeId| told.get(node).is_some_and(|known| known.leaves);
        let lost = self.members.iter().any(|m| !members.contains(m));
        self.members = members.iter().filter(|member| !leaves(member)).copied().collect();
        self.device_reports = DeviceReports::new(ring);
        self.others_expect = expected;
        self.known.expected = match expected {
            // Without the others, this node would count by its own rules again.
            _ if self.outdated => self.rules.expected_votes,
            expected => expected.unwrap_or(self.known.expected).max(self.total_votes()),
        };
        // With different rules, this node cannot decode the others' expected nodes.
        self.known.learn(if self.outdated { &[] } else { &informed }, &self.members);
        self.known.waiting |= std::mem::take(&mut self.gives_up_device);
        let waits = self.outdated || self.rules.waits();
        self.waiting = waits && told.values().all(|known| known.waiting);
        if waits && self.rules.shrinks() {
            // Nodes that are still waiting may not know the expected nodes, so they must not be decisive for
            // quorum.
            let full_members =
                told.iter().filter(|(_, known)| !known.waiting).map(|(node, _)| *node);
            let full_members: Vec<NodeId> = full_members.collect();
            let expected = expected.unwrap_or(self.rules.expected_votes);
            match self.is_enough_of(expected, &full_members, self.votes_of(&full_members)) {
                true => {}
                false if self.others_may_act() => self.waiting = true,
                // The remaining nodes cannot be quorate, but may be running and have newer state.
                false => self.known.nodes.extend(self.rules.votes.keys()),
            }
        }
        if self.rules.allow_downscale {
            self.known.expected = self.known.expected.max(self.votes_of(&self.known.nodes));
            told.keys().filter(|node| leaves(node)).for_each(|node| self.leaves(*node));
        }
        self.judge();
        let shrinks = self.may_shrink();
        match self.rules.last_man_standing {
            Some(window) if shrinks && (lost || self.shrink_at.is_none()) => {
                self.shrink_at = Some(now + window);
            }
            _ if !shrinks => self.shrink_at = None,
            _ => {}
        }
        if self.is_undecided() {
            self.device_reports.until = self.rules.device.map(|device| now + device.timeout);
        }
        self.known.quorate
    }

    /// Whether quorum in the current view depends on the quorum device, which has not responded yet.
    pub fn is_undecided(&self) -> bool {
        let Some(device) = self.rules.device else { return false };
        let votes = self.total_votes().saturating_add(device.votes);
        let can_act = !self.waiting && !self.outdated && self.rules.enabled;
        let matters = can_act && !self.known.quorate;
        matters
            && self.device_reports.is_open(&self.members)
            && votes >= self.quorum(self.known.expected)
    }

    /// Whether these members, continuing from the current view, need the quorum device to be quorate. If so,
    /// the next view may be undecided.
    pub fn may_need_device(&self, members: &[NodeId]) -> bool {
        let Some(device) = self.rules.device else { return false };
        let votes = self.votes_of(members);
        let quorum = self.quorum(self.known.expected);
        self.known.quorate && votes < quorum && votes.saturating_add(device.votes) >= quorum
    }

    /// Records that this node has caught up with the other members of the current view and can continue
    /// without them. This does not apply under rules that they have replaced, or with a quorum device that
    /// some of them do not know yet.
    pub fn up_to_date(&mut self) {
        let device_is_new = self.mixed && self.rules.device.is_some();
        self.known.waiting &= self.waiting || self.outdated || device_is_new;
    }

    /// Whether the transitional view of these members is quorate.
    pub fn transitional(&self, members: &[NodeId]) -> bool {
        // The list may include nodes that have announced their leave.
        let counts = members.iter().filter(|member| self.members.contains(member));
        let members: Vec<NodeId> = counts.copied().collect();
        let enough = !self.waiting && self.is_enough(&members, self.votes_of(&members));
        !self.outdated && (!self.rules.enabled || enough)
    }

    /// Whether these members intersect every possible quorum, by the configured votes and tie breaker, so
    /// that no other partition can act without their state. Vote-only members hold no state and do not count.
    pub fn is_exclusive(&self, members: &[NodeId]) -> bool {
        self.is_majority(&self.full_members(members))
    }

    fn only_votes(&self) -> bool {
        self.rules.votes_only.contains(&self.rules.me)
    }

    /// The members that are not vote-only.
    fn full_members(&self, members: &[NodeId]) -> Vec<NodeId> {
        members.iter().filter(|node| !self.rules.votes_only.contains(node)).copied().collect()
    }

    /// Whether these nodes have a majority of the configured votes, or half of them and the tie breaker.
    fn is_majority(&self, members: &[NodeId]) -> bool {
        let r = &self.rules;
        let all = r.votes.values().fold(0u32, |acc, v| acc.saturating_add(*v));
        let votes = self.votes_of(members);
        if r.two_node || !r.enabled {
            return votes == all;
        }
        let expected = all.max(r.expected_votes);
        votes > expected / 2
            || (u64::from(votes) * 2 == u64::from(expected) && self.breaks_tie(members))
    }

    /// Whether no other partition can be quorate while these members are.
    pub fn is_sole(&self, members: &[NodeId]) -> bool {
        self.is_majority(members) || self.is_exclusive_by_device()
    }

    /// Whether this partition holds the quorum device's votes, and no other can be quorate without them.
    fn is_exclusive_by_device(&self) -> bool {
        let others = self.rules.votes.iter().filter(|(node, _)| !self.members.contains(node));
        let others: u64 = others.map(|(_, votes)| u64::from(*votes)).sum();
        let is_reliable = self.rules.device.is_some_and(|device| !device.may_linger);
        is_reliable
            && self.device_reports.all_have_vote(&self.members)
            && others < self.rules.min_quorum()
    }

    /// Applies a delivered control message. Returns the quorum decision if it changed.
    pub fn control(&mut self, sender: NodeId, control: Control) -> Option<bool> {
        let before = self.known.quorate;
        match control {
            Control::ExpectedVotes(votes) if self.outdated => self.others_expect = Some(votes),
            Control::ExpectedVotes(votes) => self.expect_votes(votes),
            Control::CancelWaitForAll => self.resume(),
            Control::WasLast { ring } => {
                if ring == self.device_reports.ring && self.members == [sender] {
                    self.resume();
                }
            }
            Control::Shrink => {
                if self.may_shrink() {
                    self.expect_votes(self.total_votes());
                }
                self.shrink_at = None;
            }
            Control::Device { ring, vote } => self.device_reports.record_vote(ring, sender, vote),
            Control::DeviceLate { ring } => self.device_reports.close(ring, &self.members),
            Control::Leave => self.leaves(sender),
        }
        self.judge();
        let changed = self.known.quorate != before;
        self.device_reports.changes += u32::from(changed);
        changed.then_some(self.known.quorate)
    }

    /// The message to send before leaving cleanly, if any. The attachment also announces the leave from now
    /// on, in case a view forms before the message is delivered.
    pub fn farewell(&mut self) -> Option<Control> {
        self.known.leaves = self.rules.allow_downscale;
        self.known.leaves.then_some(Control::Leave)
    }

    fn leaves(&mut self, node: NodeId) {
        if !self.rules.allow_downscale {
            return;
        }
        self.members.retain(|member| *member != node);
        if self.known.nodes.remove(&node) {
            let rest = self.known.expected.saturating_sub(self.votes_of(&[node]));
            let least = self.rules.expected_votes.max(self.votes_of(&self.known.nodes));
            self.known.expected = rest.max(least);
        }
    }

    /// Sets the expected votes. If the expected nodes have more than that, only the current members are known
    /// to be included.
    fn expect_votes(&mut self, votes: u32) {
        self.known.expected = votes.max(self.total_votes());
        if self.known.expected < self.votes_of(&self.known.nodes) {
            self.known.nodes = self.members.iter().copied().collect();
        }
    }

    /// Checks that the members of this view can adopt `rules` without risk of a second quorate partition.
    /// With `two_node` that risk always exists and fencing resolves it.
    ///
    /// # Errors
    /// The reason why the change is unsafe.
    pub fn may_adopt(&self, rules: &Rules) -> Result<(), UnsafeChange> {
        let two_node = self.rules.two_node || rules.two_node;
        if !self.known.quorate {
            return Err(UnsafeChange::NoQuorum);
        }
        if !self.rules.enabled || !rules.enabled {
            return Ok(());
        }
        // While a device is being replaced, neither device's votes count; see `prepare` and `adopt`.
        let replaces = rules.replace_device_of(&self.rules);
        let by_device = !replaces && self.is_exclusive_by_device();
        // Vote-only members also learn of the change. But if any node's role changes, enough of the other
        // members must know the cluster's history.
        let keeps_roles = rules.votes_only == self.rules.votes_only;
        let is_exclusive = match keeps_roles {
            true => self.is_majority(&self.members),
            false => self.is_exclusive(&self.members),
        };
        if !self.rules.two_node && !is_exclusive && !by_device {
            return Err(UnsafeChange::NotExclusive);
        }
        if !keeps_roles && !self.only_votes() && self.known.waiting {
            return Err(UnsafeChange::TooEarly);
        }
        let (old, rules) = match replaces {
            true => (self.rules.without_device(), rules.without_device()),
            false => (self.rules.clone(), rules.clone()),
        };
        let mut new = Votequorum { rules: rules.clone(), ..self.clone() };
        let votes = new.total_votes();
        new.known.expected = rules.expected_votes.max(votes);
        if !new.is_enough(&self.members, votes) {
            let needed = new.quorum(new.known.expected);
            return Err(UnsafeChange::TooFewVotes { votes, needed });
        }
        // A configured non-member has not prepared and still relies on the old device.
        let all_prepare = self.rules.votes.keys().all(|node| self.members.contains(node));
        if replaces && !all_prepare && self.rules.may_act_beside(&rules) {
            return Err(UnsafeChange::TooLarge);
        }
        // Only one of the two partitions has the votes of the device.
        let may_split = old.may_act_beside(&rules) || rules.may_act_beside(&old);
        match two_node || old == rules || !may_split {
            true => Ok(()),
            false => Err(UnsafeChange::TooLarge),
        }
    }

    /// Like [`Votequorum::may_adopt`], for `rules` without nodes that an operator has declared to be gone for good.
    /// Those form no other partition, so the members need a majority of only the remaining votes.
    ///
    /// # Errors
    /// If the other absent nodes may have continued without the members.
    pub fn may_abandon(&self, rules: &Rules) -> Result<(), UnsafeChange> {
        if self.outdated {
            return Err(UnsafeChange::TooEarly);
        }
        if !rules.enabled {
            return Ok(());
        }

        let mut rules = rules.clone();
        if rules.replace_device_of(&self.rules) {
            rules.device = None;
        }
        // `two_node` lets a node keep its quorum. It must not give quorum to one that the other has left behind.
        rules.two_node &= self.known.quorate;

        let new = Votequorum { rules, ..self.clone() };
        let votes = new.total_votes();
        let expected = new.rules.expected_votes.max(votes);
        if new.is_enough_of(expected, &self.members, votes) {
            Ok(())
        } else {
            Err(UnsafeChange::TooFewSurvivors { votes, needed: new.quorum(expected) })
        }
    }

    /// Must be called before this node reports that it is ready to adopt `rules`. If the membership changes
    /// before it adopts them, others may have done so. This node then ignores the replaced device and waits
    /// as if it had just started.
    pub fn prepare(&mut self, rules: &Rules) {
        let has_device = self.rules.device.is_some() && !self.outdated;
        self.gives_up_device = has_device && rules.replace_device_of(&self.rules);
    }

    /// Aborts the change that this node has [prepared](Votequorum::prepare) for; no member adopts it.
    pub fn keep(&mut self) {
        self.gives_up_device = false;
    }

    /// The number that identifies quorum device votes: the ring number, or a higher one after the device was
    /// replaced.
    pub fn device_ring(&self) -> u64 {
        self.device_reports.ring
    }

    /// Sets, before a view, whether other members have newer rules. An outdated node is not quorate until it
    /// adopts them. It retains the others' attachments so that it then reaches the same decision.
    pub fn set_outdated(&mut self, outdated: bool) {
        self.outdated = outdated;
    }

    /// Sets, before a view, whether this node's quorate partition adopted its rules after sending its
    /// attachments. The view may be inquorate under these rules, but in the next view this node still counts
    /// as previously quorate.
    pub fn set_newer(&mut self, newer: bool) {
        self.newer = newer;
    }

    /// Adopts new rules, at the same point in the total order on all members. State about other nodes is
    /// kept, as are lowered expected votes unless the effective rules change. Returns whether the partition
    /// may act.
    pub fn adopt(&mut self, rules: Rules) -> bool {
        assert_eq!(rules.me, self.rules.me, "a node keeps its id");
        let replaces = !self.outdated && rules.replace_device_of(&self.rules);
        // Inherit the waiting state of the members that supplied the rules.
        self.known.waiting |= self.outdated && self.waiting;
        self.gives_up_device = false;
        if !rules.waits() {
            self.waiting = false;
            self.known.waiting = false;
        } else if replaces || self.only_votes() {
            // Until it has caught up in the next view, this node knows neither that all members adopted the
            // rules nor what the cluster did while it was vote-only.
            self.known.waiting = true;
        }
        if replaces {
            self.device_reports.renew();
        }
        // An outdated node only ever receives the rules that the others already use.
        let expected = match self.outdated {
            true => self.others_expect,
            false => (rules == self.rules).then_some(self.known.expected),
        };
        if self.outdated || rules != self.rules {
            self.shrink_at = None;
        }
        self.rules = rules;
        (self.outdated, self.mixed) = (false, false);
        self.expect_votes(expected.unwrap_or(self.rules.expected_votes));
        self.judge();
        self.known.quorate
    }

    /// When to call [`Votequorum::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        [self.shrink_at, self.device_reports.until].into_iter().flatten().min()
    }

    /// Handles the timeout. Returns a control message to broadcast if this member is responsible for it.
    pub fn handle_timeout(&mut self, now: Instant) -> Option<Control> {
        if self.device_reports.until.is_some_and(|at| at <= now) {
            self.device_reports.until = None;
            return self
                .is_undecided()
                .then_some(Control::DeviceLate { ring: self.device_reports.ring });
        }
        if self.shrink_at.is_none_or(|at| at > now) {
            return None;
        }
        self.shrink_at = None;
        let first = self.members.first() == Some(&self.rules.me);
        (first && self.may_shrink()).then_some(Control::Shrink)
    }

    pub fn status(&self) -> Status {
        let r = &self.rules;
        let flags = [
            (self.known.quorate, "Quorate"),
            (r.two_node, "2Node"),
            (r.wait_for_all, "WaitForAll"),
            (r.last_man_standing.is_some(), "LastManStanding"),
            (r.tie_breaker.is_some(), "AutoTieBreaker"),
            (r.allow_downscale, "AllowDownscale"),
            (r.device.is_some(), "Qdevice"),
        ];
        let node = |(node, votes): (&NodeId, &u32)| NodeVotes {
            node: *node,
            votes: *votes,
            member: self.members.contains(node),
        };
        Status {
            quorate: self.known.quorate,
            expected_votes: self.known.expected,
            highest_expected: r.expected_votes.max(self.known.expected),
            total_votes: self.total_votes(),
            quorum: self.quorum(self.known.expected),
            waiting_for_all: self.waiting,
            flags: flags.iter().filter(|(on, _)| *on).map(|(_, name)| *name).collect(),
            nodes: r.votes.iter().map(node).collect(),
            device: r.device.map(|device| (device.votes, self.device_reports.holders())),
        }
    }

    fn judge(&mut self) {
        if self.outdated {
            self.known.quorate = false;
            return;
        }
        if !self.rules.enabled {
            self.known.quorate = true;
            return;
        }
        let device = self.rules.device.map_or(0, |device| device.votes);
        let seen = self.votes_of(&self.members).saturating_add(device);
        if u64::from(seen) >= self.rules.votes_to_see() {
            self.waiting = false;
        }
        // With an arbiter, a majority that does not depend on it need not wait for the other nodes.
        let full_members = self.full_members(&self.members);
        if !self.rules.wait_for_all && self.is_enough(&full_members, self.votes_of(&full_members)) {
            self.waiting = false;
        }
        // Any two majorities intersect, so one member knows the other majority's history.
        let r = &self.rules;
        if !r.two_node && !r.shrinks() && !r.has_arbiter() {
            self.known.waiting = self.waiting;
        }
        self.known.quorate = !self.waiting && self.is_enough(&self.members, self.total_votes());
        if self.known.quorate {
            self.known.ring = self.device_reports.ring;
        }
        // Crashing this node is safer than a split brain.
        let (votes, expected) = (u64::from(self.total_votes()), u64::from(self.known.expected));
        let justified =
            votes * 2 > expected || self.rules.two_node || self.breaks_tie(&self.members);
        assert!(
            !self.known.quorate || justified,
            "quorate with {votes} of {expected} expected votes and no rule that allows it"
        );
        let left_behind = !self.known.quorate && self.rules.last_man_standing.is_some();
        if left_behind && self.rules.wait_for_all {
            self.waiting = true;
            self.known.waiting = true;
        }
    }

    /// Whether the absent nodes could be quorate, given that the expected votes may have been lowered.
    fn others_may_act(&self) -> bool {
        let r = &self.rules;
        let floor = if r.allow_downscale { r.min_quorum() } else { u64::MAX };
        let lms_min_votes = r.last_man_standing.map_or(u64::MAX, |_| r.lms_min_votes().into());
        r.votes_of_all().saturating_sub(self.votes_of(&self.members).into())
            >= floor.min(lms_min_votes)
    }

    fn is_enough(&self, members: &[NodeId], votes: u32) -> bool {
        self.is_enough_of(self.known.expected, members, votes)
    }

    fn is_enough_of(&self, expected: u32, members: &[NodeId], votes: u32) -> bool {
        if votes == 0 {
            return false;
        }
        votes >= self.quorum(expected)
            || (u64::from(votes) * 2 == u64::from(expected) && self.breaks_tie(members))
    }

    fn quorum(&self, expected: u32) -> u32 {
        let half = expected / 2;
        if self.rules.two_node { 1 } else { half + u32::from(!mutant(Mutant::WeakQuorum)) }
    }

    fn breaks_tie(&self, members: &[NodeId]) -> bool {
        let configured = || self.rules.votes.keys();
        let holder = match &self.rules.tie_breaker {
            None => None,
            Some(TieBreaker::Lowest) => configured().next(),
            Some(TieBreaker::Highest) => configured().next_back(),
            // Use only the first node: a partition cannot tell whether it is down or in the other partition.
            Some(TieBreaker::List(list)) => list.first(),
        };
        holder.is_some_and(|h| members.contains(h))
    }

    fn may_shrink(&self) -> bool {
        let total = self.total_votes();
        let least = self.rules.lms_min_votes();
        self.rules.last_man_standing.is_some()
            && self.known.quorate
            && total < self.known.expected
            && total >= least
    }

    /// The members' votes, plus the device's if all members have them.
    fn total_votes(&self) -> u32 {
        let device = self.rules.device.filter(|_| self.device_reports.all_have_vote(&self.members));
        self.votes_of(&self.members).saturating_add(device.map_or(0, |device| device.votes))
    }

    fn votes_of<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> u32 {
        let votes = nodes.into_iter().filter_map(|node| self.rules.votes.get(node));
        votes.fold(0, |acc, v| acc.saturating_add(*v))
    }
}
