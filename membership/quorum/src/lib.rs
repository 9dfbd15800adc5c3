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
        // The encoding is one byte for the kind, followed by a little-endian `u64`.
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
///
/// There are two `waiting` flags. `self.waiting` says that the current view has no quorum because it waits for all
/// nodes. `self.state.waiting` is this node's own flag, which it attaches to the next view. A view starts out waiting
/// if the rules ask for that and all of its members have attached the flag.
#[derive(Clone, Debug)]
pub struct Votequorum {
    rules: Rules,
    /// The members of the current view, except those that have announced their leave.
    members: Vec<NodeId>,
    /// This node's quorum state, from which its [attachment](Votequorum::attachment) is built.
    state: MemberState,
    /// Whether the members of this view wait for all nodes.
    waiting: bool,
    /// `last_man_standing`: when to lower the expected votes to the votes present.
    shrink_at: Option<Instant>,
    device_reports: DeviceReports,
    /// Other members have newer rules, which this node has yet to adopt.
    outdated: bool,
    /// See [`Votequorum::set_newer`].
    newer: bool,
    /// Some members of the view have other rules.
    mixed: bool,
    /// The expected votes that the other members reported. An outdated node uses them once it adopts their rules.
    others_expect: Option<u32>,
    /// This node has prepared to replace its quorum device, and others may already have replaced it.
    gives_up_device: bool,
}

impl Votequorum {
    /// Creates a counter that has seen no other node yet.
    pub fn new(rules: Rules) -> Votequorum {
        let waiting = rules.waits();
        let state =
            MemberState { waiting, expected: rules.expected_votes, ..MemberState::default() };
        Votequorum {
            members: vec![rules.me],
            rules,
            state,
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
        self.state.waiting = false;
    }

    /// Whether the view waits for all nodes, and would have them all if only `expected` votes were expected.
    pub(crate) fn has_all_of(&self, expected: u32) -> bool {
        self.waiting && self.total_votes() >= expected
    }

    /// This member's state, to be attached to the next view. Any call that can affect quorum may change it.
    pub fn attachment(&self) -> Vec<u8> {
        // A vote-only node cannot bring other nodes up to date.
        let waiting =
            self.state.waiting || self.gives_up_device || self.state.leaves || self.is_vote_only();
        let quorate = self.state.quorate || self.newer;
        MemberState { waiting, quorate, ..self.state.clone() }.encode(self.rules.votes.keys())
    }

    /// Whether the member with this attachment was in a partition with quorum before.
    pub fn was_quorate(attachment: &[u8]) -> bool {
        MemberState::decode(attachment, std::iter::empty()).is_some_and(|state| state.quorate)
    }

    /// The current quorum decision.
    pub fn is_quorate(&self) -> bool {
        self.state.quorate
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
        self.outdated |= self.state.leaves;
        let states = self.decode_states(attachments);
        self.mixed = members.iter().any(|member| !states.contains_key(member));

        let is_leaving = |node: &NodeId| states.get(node).is_some_and(|state| state.leaves);
        let has_lost_members = self.members.iter().any(|member| !members.contains(member));
        self.members = members.iter().filter(|member| !is_leaving(member)).copied().collect();
        self.device_reports = DeviceReports::new(ring);

        // Take the expected votes and nodes from the members whose knowledge is the most recent.
        let informed = MemberState::informed(&states, self.rules.allow_downscale);
        let reported_expected = informed.iter().map(|state| state.expected).max();
        self.others_expect = reported_expected;
        if self.outdated {
            // If it lost the other members, this node would count by its own rules again.
            self.state.expected = self.rules.expected_votes;
            // With different rules, this node cannot decode the others' expected nodes.
            self.state.learn(&[], &self.members);
        } else {
            let expected = reported_expected.unwrap_or(self.state.expected);
            self.state.expected = expected.max(self.total_votes());
            self.state.learn(&informed, &self.members);
        }

        self.decide_waiting(&states, reported_expected);

        if self.rules.allow_downscale {
            self.state.expected = self.state.expected.max(self.votes_of(&self.state.nodes));
            for (node, state) in &states {
                if state.leaves {
                    self.stop_expecting(*node);
                }
            }
        }

        self.decide_quorum();
        self.schedule_shrink(now, has_lost_members);
        if self.is_undecided() {
            self.device_reports.until = self.rules.device.map(|device| now + device.timeout);
        }
        self.state.quorate
    }

    /// The members' quorum states. Attachments that cannot be decoded are skipped.
    fn decode_states(
        &self,
        attachments: &BTreeMap<NodeId, Vec<u8>>,
    ) -> BTreeMap<NodeId, MemberState> {
        let mut states = BTreeMap::new();
        for (node, bytes) in attachments {
            if let Some(state) = MemberState::decode(bytes, self.rules.votes.keys()) {
                states.insert(*node, state);
            }
        }
        states
    }

    /// Decides whether a new view has to wait for all nodes before it can be quorate.
    fn decide_waiting(
        &mut self,
        states: &BTreeMap<NodeId, MemberState>,
        reported_expected: Option<u32>,
    ) {
        // The view may have interrupted the replacement of the quorum device; see `prepare`.
        self.state.waiting |= std::mem::take(&mut self.gives_up_device);

        let may_wait = self.outdated || self.rules.waits();
        self.waiting = may_wait && states.values().all(|state| state.waiting);
        if !may_wait || !self.rules.shrinks() {
            return;
        }

        // The expected votes may have been lowered. Members that are still waiting may not know the expected
        // nodes, so their votes must not be decisive for quorum.
        let caught_up = states.iter().filter(|(_, state)| !state.waiting);
        let caught_up: Vec<NodeId> = caught_up.map(|(node, _)| *node).collect();
        let expected = reported_expected.unwrap_or(self.rules.expected_votes);
        if self.is_enough_of(expected, &caught_up, self.votes_of(&caught_up)) {
            return;
        }

        if self.absent_may_be_quorate() {
            self.waiting = true;
        } else {
            // The absent nodes cannot be quorate, but may be running and have newer state.
            self.state.nodes.extend(self.rules.votes.keys());
        }
    }

    /// Starts or cancels the `last_man_standing` window for a new view. Each loss of members restarts it.
    fn schedule_shrink(&mut self, now: Instant, has_lost_members: bool) {
        if !self.may_shrink() {
            self.shrink_at = None;
        } else if let Some(window) = self.rules.last_man_standing
            && (has_lost_members || self.shrink_at.is_none())
        {
            self.shrink_at = Some(now + window);
        }
    }

    /// Whether quorum in the current view depends on the quorum device, which has not responded yet.
    pub fn is_undecided(&self) -> bool {
        let Some(device) = self.rules.device else { return false };
        let votes_with_device = self.total_votes().saturating_add(device.votes);
        let may_become_quorate = !self.waiting && !self.outdated && self.rules.enabled;

        may_become_quorate
            && !self.state.quorate
            && self.device_reports.is_open(&self.members)
            && votes_with_device >= self.quorum(self.state.expected)
    }

    /// Whether these members, continuing from the current view, need the quorum device to be quorate. If so,
    /// the next view may be undecided.
    pub fn may_need_device(&self, members: &[NodeId]) -> bool {
        let Some(device) = self.rules.device else { return false };
        let votes = self.votes_of(members);
        let quorum = self.quorum(self.state.expected);
        self.state.quorate && votes < quorum && votes.saturating_add(device.votes) >= quorum
    }

    /// Records that this node has caught up with the other members of the current view and can continue
    /// without them. This does not apply under rules that they have replaced, or with a quorum device that
    /// some of them do not know yet.
    pub fn up_to_date(&mut self) {
        let device_is_new = self.mixed && self.rules.device.is_some();
        let must_keep_waiting = self.waiting || self.outdated || device_is_new;
        if !must_keep_waiting {
            self.state.waiting = false;
        }
    }

    /// Whether the transitional view of these members is quorate.
    pub fn transitional(&self, members: &[NodeId]) -> bool {
        // The list may include nodes that have announced their leave.
        let counted = members.iter().filter(|member| self.members.contains(member));
        let members: Vec<NodeId> = counted.copied().collect();
        let enough = !self.waiting && self.is_enough(&members, self.votes_of(&members));
        !self.outdated && (!self.rules.enabled || enough)
    }

    /// Whether these members intersect every possible quorum, by the configured votes and tie breaker, so
    /// that no other partition can act without their state. Vote-only members hold no state and do not count.
    pub fn is_exclusive(&self, members: &[NodeId]) -> bool {
        self.is_majority(&self.full_members(members))
    }

    fn is_vote_only(&self) -> bool {
        self.rules.votes_only.contains(&self.rules.me)
    }

    /// The members that are not vote-only.
    fn full_members(&self, members: &[NodeId]) -> Vec<NodeId> {
        members.iter().filter(|node| !self.rules.votes_only.contains(node)).copied().collect()
    }

    /// Whether these nodes have a majority of the configured votes, or half of them and the tie breaker.
    fn is_majority(&self, members: &[NodeId]) -> bool {
        let rules = &self.rules;
        let all = rules.votes.values().fold(0u32, |acc, v| acc.saturating_add(*v));
        let votes = self.votes_of(members);
        if rules.two_node || !rules.enabled {
            return votes == all;
        }

        let expected = all.max(rules.expected_votes);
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
        let before = self.state.quorate;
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
            Control::Leave => self.stop_expecting(sender),
        }

        self.decide_quorum();
        let changed = self.state.quorate != before;
        self.device_reports.changes += u32::from(changed);
        changed.then_some(self.state.quorate)
    }

    /// The message to send before leaving cleanly, if any. The attachment also announces the leave from now
    /// on, in case a view forms before the message is delivered.
    pub fn farewell(&mut self) -> Option<Control> {
        self.state.leaves = self.rules.allow_downscale;
        self.state.leaves.then_some(Control::Leave)
    }

    /// `allow_downscale`: stops counting and expecting the votes of a node that leaves cleanly.
    fn stop_expecting(&mut self, node: NodeId) {
        if !self.rules.allow_downscale {
            return;
        }
        self.members.retain(|member| *member != node);
        if self.state.nodes.remove(&node) {
            let remaining = self.state.expected.saturating_sub(self.votes_of(&[node]));
            let minimum = self.rules.expected_votes.max(self.votes_of(&self.state.nodes));
            self.state.expected = remaining.max(minimum);
        }
    }

    /// Sets the expected votes. If the expected nodes have more than that, only the current members are known
    /// to be included.
    fn expect_votes(&mut self, votes: u32) {
        self.state.expected = votes.max(self.total_votes());
        if self.state.expected < self.votes_of(&self.state.nodes) {
            self.state.nodes = self.members.iter().copied().collect();
        }
    }

    /// Checks that the members of this view can adopt `rules` without risk of a second quorate partition.
    /// With `two_node` that risk always exists and fencing resolves it.
    ///
    /// # Errors
    /// The reason why the change is unsafe.
    pub fn may_adopt(&self, rules: &Rules) -> Result<(), UnsafeChange> {
        if !self.state.quorate {
            return Err(UnsafeChange::NoQuorum);
        }
        if !self.rules.enabled || !rules.enabled {
            return Ok(());
        }

        // No other partition may be quorate now, because it would miss the change.
        // While a device is being replaced, neither device's votes count; see `prepare` and `adopt`.
        let replaces_device = rules.replace_device_of(&self.rules);
        let by_device = !replaces_device && self.is_exclusive_by_device();
        // Vote-only members also learn of the change. But if any node's role changes, enough of the other
        // members must know the cluster's history.
        let keeps_roles = rules.votes_only == self.rules.votes_only;
        let is_exclusive = if keeps_roles {
            self.is_majority(&self.members)
        } else {
            self.is_exclusive(&self.members)
        };
        if !self.rules.two_node && !is_exclusive && !by_device {
            return Err(UnsafeChange::NotExclusive);
        }
        if !keeps_roles && !self.is_vote_only() && self.state.waiting {
            return Err(UnsafeChange::TooEarly);
        }

        // The members must be quorate under the new rules.
        let old_rules =
            if replaces_device { self.rules.without_device() } else { self.rules.clone() };
        let new_rules = if replaces_device { rules.without_device() } else { rules.clone() };
        let mut after = Votequorum { rules: new_rules.clone(), ..self.clone() };
        let votes = after.total_votes();
        after.state.expected = new_rules.expected_votes.max(votes);
        if !after.is_enough(&self.members, votes) {
            let needed = after.quorum(after.state.expected);
            return Err(UnsafeChange::TooFewVotes { votes, needed });
        }

        // A configured non-member has not prepared and still relies on the old device.
        let all_prepare = self.rules.votes.keys().all(|node| self.members.contains(node));
        if replaces_device && !all_prepare && self.rules.may_act_beside(&new_rules) {
            return Err(UnsafeChange::TooLarge);
        }

        // A network failure during the change can leave one partition with the old rules and one with the new.
        // Only one of them has the votes of the device, so both orders are checked.
        let may_split =
            old_rules.may_act_beside(&new_rules) || new_rules.may_act_beside(&old_rules);
        let two_node = self.rules.two_node || rules.two_node;
        if may_split && !two_node && old_rules != new_rules {
            return Err(UnsafeChange::TooLarge);
        }
        Ok(())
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
        rules.two_node &= self.state.quorate;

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
        let replaces_device = !self.outdated && rules.replace_device_of(&self.rules);

        // Inherit the waiting state of the members that supplied the rules.
        self.state.waiting |= self.outdated && self.waiting;
        self.gives_up_device = false;
        if !rules.waits() {
            self.waiting = false;
            self.state.waiting = false;
        } else if replaces_device || self.is_vote_only() {
            // Until it has caught up in the next view, this node knows neither that all members adopted the
            // rules nor what the cluster did while it was vote-only.
            self.state.waiting = true;
        }

        if replaces_device {
            self.device_reports.renew();
        }

        // An outdated node only ever receives the rules that the others already use.
        let expected = if self.outdated {
            self.others_expect
        } else if rules == self.rules {
            Some(self.state.expected)
        } else {
            None
        };
        if self.outdated || rules != self.rules {
            self.shrink_at = None;
        }

        self.rules = rules;
        self.outdated = false;
        self.mixed = false;
        self.expect_votes(expected.unwrap_or(self.rules.expected_votes));
        self.decide_quorum();
        self.state.quorate
    }

    /// When to call [`Votequorum::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        [self.shrink_at, self.device_reports.until].into_iter().flatten().min()
    }

    /// Handles the timeout. Returns a control message to broadcast if this member is responsible for it.
    pub fn handle_timeout(&mut self, now: Instant) -> Option<Control> {
        if self.device_reports.until.is_some_and(|at| at <= now) {
            self.device_reports.until = None;
            let late = Control::DeviceLate { ring: self.device_reports.ring };
            return self.is_undecided().then_some(late);
        }

        if self.shrink_at.is_none_or(|at| at > now) {
            return None;
        }

        self.shrink_at = None;
        let is_first_member = self.members.first() == Some(&self.rules.me);
        (is_first_member && self.may_shrink()).then_some(Control::Shrink)
    }

    pub fn status(&self) -> Status {
        let rules = &self.rules;
        let flags = [
            (self.state.quorate, "Quorate"),
            (rules.two_node, "2Node"),
            (rules.wait_for_all, "WaitForAll"),
            (rules.last_man_standing.is_some(), "LastManStanding"),
            (rules.tie_breaker.is_some(), "AutoTieBreaker"),
            (rules.allow_downscale, "AllowDownscale"),
            (rules.device.is_some(), "Qdevice"),
        ];
        let node = |(node, votes): (&NodeId, &u32)| NodeVotes {
            node: *node,
            votes: *votes,
            member: self.members.contains(node),
        };
        Status {
            quorate: self.state.quorate,
            expected_votes: self.state.expected,
            highest_expected: rules.expected_votes.max(self.state.expected),
            total_votes: self.total_votes(),
            quorum: self.quorum(self.state.expected),
            waiting_for_all: self.waiting,
            flags: flags.iter().filter(|(on, _)| *on).map(|(_, name)| *name).collect(),
            nodes: rules.votes.iter().map(node).collect(),
            device: rules.device.map(|device| (device.votes, self.device_reports.holders())),
        }
    }

    /// Recomputes whether the view still waits for all nodes, and whether it is quorate.
    fn decide_quorum(&mut self) {
        if self.outdated {
            self.state.quorate = false;
            return;
        }
        if !self.rules.enabled {
            self.state.quorate = true;
            return;
        }

        // The wait ends when all nodes are present at once. The device counts as present.
        let device_votes = self.rules.device.map_or(0, |device| device.votes);
        let votes_seen = self.votes_of(&self.members).saturating_add(device_votes);
        if u64::from(votes_seen) >= self.rules.votes_to_see() {
            self.waiting = false;
        }

        // With an arbiter, a majority that does not depend on it need not wait for the other nodes.
        let full_members = self.full_members(&self.members);
        if !self.rules.wait_for_all && self.is_enough(&full_members, self.votes_of(&full_members)) {
            self.waiting = false;
        }

        // Where only a majority can be quorate, this node need not catch up before it stops waiting: any two
        // majorities intersect, so one member knows the other majority's history.
        let rules = &self.rules;
        if !rules.two_node && !rules.shrinks() && !rules.has_arbiter() {
            self.state.waiting = self.waiting;
        }

        self.state.quorate = !self.waiting && self.is_enough(&self.members, self.total_votes());
        if self.state.quorate {
            self.state.ring = self.device_reports.ring;
        }

        // Crashing this node is safer than a split brain.
        let votes = u64::from(self.total_votes());
        let expected = u64::from(self.state.expected);
        let justified =
            votes * 2 > expected || self.rules.two_node || self.breaks_tie(&self.members);
        assert!(
            !self.state.quorate || justified,
            "quorate with {votes} of {expected} expected votes and no rule that allows it"
        );

        // With `last_man_standing`, the other nodes may go on with lower expected votes, so a node without quorum
        // waits for them again.
        let left_behind = !self.state.quorate && self.rules.last_man_standing.is_some();
        if left_behind && self.rules.wait_for_all {
            self.waiting = true;
            self.state.waiting = true;
        }
    }

    /// Whether the absent nodes could be quorate, given that the expected votes may have been lowered.
    fn absent_may_be_quorate(&self) -> bool {
        let rules = &self.rules;
        let downscale_minimum = if rules.allow_downscale { rules.min_quorum() } else { u64::MAX };
        let last_man_minimum =
            rules.last_man_standing.map_or(u64::MAX, |_| rules.lms_min_votes().into());

        let absent_votes = rules.votes_of_all().saturating_sub(self.votes_of(&self.members).into());
        absent_votes >= downscale_minimum.min(last_man_minimum)
    }

    /// Whether `members`, which have `votes`, reach the quorum of the currently expected votes.
    fn is_enough(&self, members: &[NodeId], votes: u32) -> bool {
        self.is_enough_of(self.state.expected, members, votes)
    }

    /// Whether `members`, which have `votes`, reach the quorum of `expected` votes, or win an even split.
    fn is_enough_of(&self, expected: u32, members: &[NodeId], votes: u32) -> bool {
        if votes == 0 {
            return false;
        }
        votes >= self.quorum(expected)
            || (u64::from(votes) * 2 == u64::from(expected) && self.breaks_tie(members))
    }

    /// The votes that a partition needs if `expected` votes are expected.
    fn quorum(&self, expected: u32) -> u32 {
        let half = expected / 2;
        if self.rules.two_node { 1 } else { half + u32::from(!mutant(Mutant::WeakQuorum)) }
    }

    /// Whether `members` include the node that decides an even split (`auto_tie_breaker`).
    fn breaks_tie(&self, members: &[NodeId]) -> bool {
        let configured = || self.rules.votes.keys();
        let holder = match &self.rules.tie_breaker {
            None => None,
            Some(TieBreaker::Lowest) => configured().next(),
            Some(TieBreaker::Highest) => configured().next_back(),
            // Use only the first node: a partition cannot tell whether it is down or in the other partition.
            Some(TieBreaker::List(list)) => list.first(),
        };
        holder.is_some_and(|node| members.contains(node))
    }

    /// Whether `last_man_standing` allows lowering the expected votes to the votes present.
    fn may_shrink(&self) -> bool {
        let total = self.total_votes();
        let least = self.rules.lms_min_votes();
        self.rules.last_man_standing.is_some()
            && self.state.quorate
            && total < self.state.expected
            && total >= least
    }

    /// The members' votes, plus the device's if all members have them.
    fn total_votes(&self) -> u32 {
        let device_votes = match self.rules.device {
            Some(device) if self.device_reports.all_have_vote(&self.members) => device.votes,
            _ => 0,
        };
        self.votes_of(&self.members).saturating_add(device_votes)
    }

    fn votes_of<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> u32 {
        let votes = nodes.into_iter().filter_map(|node| self.rules.votes.get(node));
        votes.fold(0, |acc, v| acc.saturating_add(*v))
    }
}
