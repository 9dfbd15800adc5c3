//! Vote counting with the rules of votequorum, as a pure function of the view.
//!
//! The rules, from votequorum(5):
//!
//! - A partition is quorate with `expected_votes / 2 + 1` votes or more.
//! - `two_node`: one of two nodes is enough.
//! - `wait_for_all`: after its start a node is not quorate before it has seen all nodes at once, or
//!   joins a member that has. It can be cancelled. A restarted daemon waits again, as with
//!   votequorum: it does not know whether the others have continued without it, and of two nodes
//!   (`two_node`) the fenced one would otherwise fence the other. Where less than a majority can be
//!   quorate, seeing the others is not enough: a node that has not yet learned what they did without
//!   it waits again if it loses them ([`Votequorum::up_to_date`]).
//! - `auto_tie_breaker`: of two halves, the one with the configured node continues.
//! - `last_man_standing`: a partition that was quorate for a while expects only the votes it has,
//!   so that it can shrink further, down to two votes, or to one with a tie breaker. The nodes that
//!   were left behind may be a majority by the configuration; so with `wait_for_all`, a node that
//!   has lost quorum waits again for all nodes, or for one that has kept it.
//! - A quorum device (corosync-qdevice(8)) adds its votes to the partition that it decides for. They
//!   count while every member of the partition says that it has them, so a member that has lost
//!   contact with the device is enough to lose them: it cannot notice that the device has decided
//!   otherwise since. A view whose verdict depends on the device is [`undecided`] until the members
//!   have heard from it, for [`Device::timeout`] at most.
//! - `allow_downscale`: when a node leaves in good order, its votes are not expected until it is back,
//!   down to the configured `expected_votes`. Those of lost nodes still are. Whoever was in the last
//!   ring with quorum knows who is expected. A node that has just started may be one of those that
//!   nobody expects. So with `wait_for_all`, such nodes do not make a partition quorate, here and with
//!   `last_man_standing`, as long as others may be.
//! - Nodes that [only vote](Rules::votes_only) count like any other. But they do not know what the others
//!   have done, and may vote for one node after the other. So a node that has just started is not quorate
//!   by their votes before it has met enough others that do know, or one that has.
//! - `expected_votes_tracking` is not supported.
//!
//! Every member must reach the same verdict. Facts that one member knows and others may not
//! (whether it has seen all nodes, how many votes it expects) therefore travel with the agreement
//! on the view as an [`attachment`](Votequorum::attachment), and changes within a view
//! ([`Control`]) travel as ordered messages that all members apply at the same place.
//!
//! [`undecided`]: Votequorum::is_undecided

#![forbid(unsafe_code)]

mod device;
mod known;
mod rules;
mod views;

use std::collections::BTreeMap;
use std::fmt;

use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};

pub use device::Device;
use device::Said;
use known::Known;
pub use rules::{Rules, TieBreaker};
pub use views::{Report, Views};

/// A change within a view, applied by every member at the same place of the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Control {
    /// The operator sets the expected votes, but not below the votes present.
    ExpectedVotes(u32),
    /// The operator confirms that nodes which have not been seen are not running.
    CancelWaitForAll,
    /// `last_man_standing`: expect only the votes present.
    Shrink,
    /// Whether the sender has the quorum device's votes in the ring of this number.
    Device {
        /// The ring.
        ring: u64,
        /// Whether it has them.
        vote: bool,
    },
    /// The time for members to hear from the quorum device is over in the ring of this number.
    DeviceLate {
        /// The ring.
        ring: u64,
    },
    /// The sender is about to leave in good order.
    Leave,
}

impl Control {
    /// Encodes it for an ordered message.
    pub fn encode(self) -> Vec<u8> {
        let (kind, number) = match self {
            Control::ExpectedVotes(votes) => (1, votes.into()),
            Control::CancelWaitForAll => (2, 0),
            Control::Shrink => (3, 0),
            Control::Device { ring, vote: false } => (4, ring),
            Control::Device { ring, vote: true } => (5, ring),
            Control::DeviceLate { ring } => (6, ring),
            Control::Leave => (7, 0),
        };
        [&[kind][..], &u64::to_le_bytes(number)].concat()
    }

    /// Decodes it; `None` if the bytes are not a control message.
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
            _ => None,
        }
    }
}

/// A node in the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeVotes {
    /// The node.
    pub node: NodeId,
    /// Its votes.
    pub votes: u32,
    /// Whether it is in this partition.
    pub member: bool,
}

/// Quorum status as shown by `corosync-quorumtool`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Whether this partition may act.
    pub quorate: bool,
    /// Votes expected now.
    pub expected_votes: u32,
    /// Votes that the configuration expects.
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
pub enum Unsafe {
    /// The partition has no quorum.
    NoQuorum,
    /// Other nodes could have quorum as well, and would not know of the change.
    NotExclusive,
    /// This node has just joined, and does not know yet what the others did without it.
    TooEarly,
    /// The partition would lose quorum.
    TooFewVotes {
        /// The votes present.
        votes: u32,
        /// The votes that would be needed.
        needed: u32,
    },
    /// While some members have the new rules and others the old ones, two partitions without a
    /// common member could have quorum.
    TooLarge,
}

impl fmt::Display for Unsafe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unsafe::NoQuorum => f.write_str(
                "this partition has no quorum; start more nodes, or stop all daemons, change the \
                 file on all nodes, and start them again",
            ),
            Unsafe::NotExclusive => f.write_str(
                "nodes that are not members could have quorum as well and would not know of the \
                 change; start more nodes first. Until then restore the file, as a restarted daemon \
                 would use it",
            ),
            Unsafe::TooEarly => f.write_str(
                "this node has just joined, and does not know yet what the others did without it; try \
                 again in a moment",
            ),
            Unsafe::TooFewVotes { votes, needed } => write!(
                f,
                "the members would lose quorum: they would have {votes} votes and need {needed}; \
                 start more nodes first, or add fewer"
            ),
            Unsafe::TooLarge => f.write_str(
                "the change of the votes is too large to be made at once: if the network failed \
                 meanwhile, two partitions could have quorum; add or remove one vote at a time, and \
                 switch auto_tie_breaker on or off separately",
            ),
        }
    }
}

/// One node's vote counter.
#[derive(Clone, Debug)]
pub struct Votequorum {
    rules: Rules,
    members: Vec<NodeId>,
    known: Known,
    /// Whether the members of this view wait for all nodes.
    waiting: bool,
    shrink_at: Option<Instant>,
    said: Said,
    /// Other members have newer rules, which this node has yet to adopt.
    outdated: bool,
    /// See [`Votequorum::set_newer`].
    newer: bool,
    /// Some members of the view have other rules.
    mixed: bool,
    /// The votes that these members expect.
    others_expect: Option<u32>,
    /// This node is ready to give up its quorum device, and others may have done so already.
    gives_up_device: bool,
}

impl Votequorum {
    /// Creates a counter that has seen no other node yet.
    pub fn new(rules: Rules) -> Votequorum {
        let waiting = rules.waits();
        let known = Known { waiting, expected: rules.expected_votes, ..Known::default() };
        Votequorum {
            members: vec![rules.me],
            rules,
            known,
            waiting,
            shrink_at: None,
            said: Said::default(),
            outdated: false,
            newer: false,
            mixed: false,
            others_expect: None,
            gives_up_device: false,
        }
    }

    /// What the other members must know about this one, to be attached to the next view. It changes
    /// with every call that can change the verdict.
    pub fn attachment(&self) -> Vec<u8> {
        // Whoever only votes cannot tell others what they have missed.
        let waiting =
            self.known.waiting || self.gives_up_device || self.known.leaves || self.only_votes();
        let quorate = self.known.quorate || self.newer;
        Known { waiting, quorate, ..self.known.clone() }.encode(self.rules.votes.keys())
    }

    /// Whether the member with this attachment was in a partition with quorum before.
    pub fn was_quorate(attachment: &[u8]) -> bool {
        Known::decode(attachment, std::iter::empty()).is_some_and(|known| known.quorate)
    }

    /// The verdict of the last call.
    pub fn is_quorate(&self) -> bool {
        self.known.quorate
    }

    /// A new view of the ring with this number, with the attachments of its members that have the
    /// same rules. Returns whether it may act; if that [is undecided](Votequorum::is_undecided), it
    /// may not yet.
    pub fn view(
        &mut self,
        now: Instant,
        ring: u64,
        members: &[NodeId],
        attachments: &BTreeMap<NodeId, Vec<u8>>,
    ) -> bool {
        self.outdated |= self.known.leaves;
        let read = |bytes: &[u8]| Known::decode(bytes, self.rules.votes.keys());
        let told = attachments.iter().filter_map(|(node, bytes)| Some((*node, read(bytes)?)));
        let told: BTreeMap<NodeId, Known> = told.collect();
        self.mixed = members.iter().any(|member| !told.contains_key(member));
        let informed = Known::informed(&told, self.rules.allow_downscale);
        let expected = informed.iter().map(|known| known.expected).max();
        let leaves = |node: &NodeId| told.get(node).is_some_and(|known| known.leaves);
        let lost = self.members.iter().any(|m| !members.contains(m));
        self.members = members.iter().filter(|member| !leaves(member)).copied().collect();
        self.said = Said::new(ring);
        self.others_expect = expected;
        self.known.expected = match expected {
            // Without the others, this node would count by its own rules again.
            _ if self.outdated => self.rules.expected_votes,
            expected => expected.unwrap_or(self.known.expected).max(self.total_votes()),
        };
        // With other rules, this node cannot read whom the others expect.
        self.known.learn(if self.outdated { &[] } else { &informed }, &self.members);
        self.known.waiting |= std::mem::take(&mut self.gives_up_device);
        let waits = self.outdated || self.rules.waits();
        self.waiting = waits && told.values().all(|known| known.waiting);
        if waits && self.rules.shrinks() {
            // Nodes that come from elsewhere may not know who is expected, so they do not tip the scales.
            let knowing = told.iter().filter(|(_, known)| !known.waiting).map(|(node, _)| *node);
            let knowing: Vec<NodeId> = knowing.collect();
            let expected = expected.unwrap_or(self.rules.expected_votes);
            match self.is_enough_of(expected, &knowing, self.votes_of(&knowing)) {
                true => {}
                false if self.others_may_act() => self.waiting = true,
                // The few others cannot act, but may be there and know more.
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
            self.said.until = self.rules.device.map(|device| now + device.timeout);
        }
        self.known.quorate
    }

    /// Whether the votes of the quorum device decide about the current view, and the members have
    /// not heard from the device yet.
    pub fn is_undecided(&self) -> bool {
        let Some(device) = self.rules.device else { return false };
        let votes = self.total_votes().saturating_add(device.votes);
        let can_act = !self.waiting && !self.outdated && self.rules.enabled;
        let matters = can_act && !self.known.quorate;
        matters && self.said.is_open(&self.members) && votes >= self.quorum(self.known.expected)
    }

    /// Whether these members, which continue from the current view, can be quorate by the votes of
    /// the quorum device only. The next view may then be undecided.
    pub fn may_need_device(&self, members: &[NodeId]) -> bool {
        let Some(device) = self.rules.device else { return false };
        let votes = self.votes_of(members);
        let quorum = self.quorum(self.known.expected);
        self.known.quorate && votes < quorum && votes.saturating_add(device.votes) >= quorum
    }

    /// This node has learned what the other members of the current view did without it, so it can
    /// go on without them; but not by rules that they have replaced, nor with a quorum device of which
    /// some of them do not know yet.
    pub fn up_to_date(&mut self) {
        let device_is_new = self.mixed && self.rules.device.is_some();
        self.known.waiting &= self.waiting || self.outdated || device_is_new;
    }

    /// Whether these members, which continue from the current view, may finish its work.
    pub fn transitional(&self, members: &[NodeId]) -> bool {
        // Whoever has said farewell may still be among them.
        let counts = members.iter().filter(|member| self.members.contains(member));
        let members: Vec<NodeId> = counts.copied().collect();
        let enough = !self.waiting && self.is_enough(&members, self.votes_of(&members));
        !self.outdated && (!self.rules.enabled || enough)
    }

    /// Whether no other set of configured nodes can be quorate without one of these members, by the
    /// configured votes and tie breaker, so that nobody else can decide without knowing what they
    /// know. Members that only vote know nothing.
    pub fn is_exclusive(&self, members: &[NodeId]) -> bool {
        self.is_majority(&self.knowing(members))
    }

    /// Whether this node only votes.
    fn only_votes(&self) -> bool {
        self.rules.votes_only.contains(&self.rules.me)
    }

    /// Those of the members that do not only vote.
    fn knowing(&self, members: &[NodeId]) -> Vec<NodeId> {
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

    /// Whether no other partition is quorate as long as this one, with these members, is.
    pub fn is_sole(&self, members: &[NodeId]) -> bool {
        self.is_majority(members) || self.is_exclusive_by_device()
    }

    /// Whether this partition has the votes of the quorum device, without which no other one can be
    /// quorate.
    fn is_exclusive_by_device(&self) -> bool {
        let others = self.rules.votes.iter().filter(|(node, _)| !self.members.contains(node));
        let others: u64 = others.map(|(_, votes)| u64::from(*votes)).sum();
        let is_reliable = self.rules.device.is_some_and(|device| !device.may_linger);
        is_reliable && self.said.is_yes(&self.members) && others < self.rules.least_quorum()
    }

    /// A member's control message at its place in the order. Returns the verdict if it has changed.
    pub fn control(&mut self, sender: NodeId, control: Control) -> Option<bool> {
        let before = self.known.quorate;
        match control {
            Control::ExpectedVotes(votes) if self.outdated => self.others_expect = Some(votes),
            Control::ExpectedVotes(votes) => self.expect_votes(votes),
            Control::CancelWaitForAll => {
                self.waiting = false;
                self.known.waiting = false;
            }
            Control::Shrink => {
                if self.may_shrink() {
                    self.expect_votes(self.total_votes());
                }
                self.shrink_at = None;
            }
            Control::Device { ring, vote } => self.said.hear(ring, sender, vote),
            Control::DeviceLate { ring } => self.said.close(ring, &self.members),
            Control::Leave => self.leaves(sender),
        }
        self.judge();
        let changed = self.known.quorate != before;
        self.said.changes += u32::from(changed);
        changed.then_some(self.known.quorate)
    }

    /// What this node has to tell the others before it leaves in good order, if anything. From now on its
    /// attachment says so as well, for a view that is agreed before they get the message.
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

    /// Expects so many votes. If the expected nodes have more, only the members are certain to be meant.
    fn expect_votes(&mut self, votes: u32) {
        self.known.expected = votes.max(self.total_votes());
        if self.known.expected < self.votes_of(&self.known.nodes) {
            self.known.nodes = self.members.iter().copied().collect();
        }
    }

    /// Whether the members of this view can adopt these rules without a chance that another
    /// partition is quorate as well. With `two_node` there always is one; fencing then decides.
    ///
    /// # Errors
    /// Why not.
    pub fn may_adopt(&self, rules: &Rules) -> Result<(), Unsafe> {
        let two_node = self.rules.two_node || rules.two_node;
        if !self.known.quorate {
            return Err(Unsafe::NoQuorum);
        }
        if !self.rules.enabled || !rules.enabled {
            return Ok(());
        }
        // While a device is replaced, nobody has the votes of either: see `prepare` and `adopt`.
        let replaces = rules.replace_device_of(&self.rules);
        let by_device = !replaces && self.is_exclusive_by_device();
        // Members that only vote know of the change as well. But if they are to do more from now on, or
        // others less, enough of the rest have to know what the cluster has done.
        let keeps_roles = rules.votes_only == self.rules.votes_only;
        let is_exclusive = match keeps_roles {
            true => self.is_majority(&self.members),
            false => self.is_exclusive(&self.members),
        };
        if !self.rules.two_node && !is_exclusive && !by_device {
            return Err(Unsafe::NotExclusive);
        }
        if !keeps_roles && !self.only_votes() && self.known.waiting {
            return Err(Unsafe::TooEarly);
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
            return Err(Unsafe::TooFewVotes { votes, needed });
        }
        // A configured node that is not a member has not prepared, and still counts on the old device.
        let all_prepare = self.rules.votes.keys().all(|node| self.members.contains(node));
        if replaces && !all_prepare && self.rules.may_act_beside(&rules) {
            return Err(Unsafe::TooLarge);
        }
        // Only one of the two partitions has the votes of the device.
        let may_split = old.may_act_beside(&rules) || rules.may_act_beside(&old);
        match two_node || old == rules || !may_split {
            true => Ok(()),
            false => Err(Unsafe::TooLarge),
        }
    }

    /// To be called before this node tells the others that it is ready to adopt these rules. If the
    /// membership changes before it has adopted them, others may have: then this node does not count
    /// on a device that they have replaced, but waits as if it had just started.
    pub fn prepare(&mut self, rules: &Rules) {
        let has_device = self.rules.device.is_some() && !self.outdated;
        self.gives_up_device = has_device && rules.replace_device_of(&self.rules);
    }

    /// No member adopts the rules that this one has [prepared](Votequorum::prepare) for.
    pub fn keep(&mut self) {
        self.gives_up_device = false;
    }

    /// The number by which members now refer to the votes of the quorum device: that of the ring, or
    /// a larger one since the device was replaced.
    pub fn device_ring(&self) -> u64 {
        self.said.ring
    }

    /// Before a view: whether its members have newer rules than this node. Such a node does not know
    /// how to count, so it is not quorate until it has adopted them. It remembers what the others
    /// say, so that it then comes to their verdict.
    pub fn set_outdated(&mut self, outdated: bool) {
        self.outdated = outdated;
    }

    /// Before a view: whether this node and its partition, which had quorum, adopted their rules after
    /// they had sent their attachments. By these rules the view may have no quorum, but in the next one
    /// this node counts as one that had.
    pub fn set_newer(&mut self, newer: bool) {
        self.newer = newer;
    }

    /// Adopts other rules, at the same place of the order on all members. What was learned about
    /// the other nodes remains. So do lowered expected votes, unless the rules of the members that
    /// count change. Returns whether the partition may act.
    pub fn adopt(&mut self, rules: Rules) -> bool {
        assert_eq!(rules.me, self.rules.me, "a node keeps its id");
        let replaces = !self.outdated && rules.replace_device_of(&self.rules);
        // It knows as little as the members from which it has got the rules.
        self.known.waiting |= self.outdated && self.waiting;
        self.gives_up_device = false;
        if !rules.waits() {
            self.waiting = false;
            self.known.waiting = false;
        } else if replaces || self.only_votes() {
            // Until it is up to date in the next view, it does not know that all have adopted them, or what
            // the cluster did while it only voted.
            self.known.waiting = true;
        }
        if replaces {
            self.said.renew();
        }
        // Nodes with old rules are only given those that the others have already.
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
        [self.shrink_at, self.said.until].into_iter().flatten().min()
    }

    /// To be called at that time. Returns a control to send as an ordered message, if it is this
    /// member's task.
    pub fn handle_timeout(&mut self, now: Instant) -> Option<Control> {
        if self.said.until.is_some_and(|at| at <= now) {
            self.said.until = None;
            return self.is_undecided().then_some(Control::DeviceLate { ring: self.said.ring });
        }
        if self.shrink_at.is_none_or(|at| at > now) {
            return None;
        }
        self.shrink_at = None;
        let first = self.members.first() == Some(&self.rules.me);
        (first && self.may_shrink()).then_some(Control::Shrink)
    }

    /// The status for tools.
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
            device: r.device.map(|device| (device.votes, self.said.holders())),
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
        // With an arbiter, a majority without it does not have to wait for the others.
        let knowing = self.knowing(&self.members);
        if !self.rules.wait_for_all && self.is_enough(&knowing, self.votes_of(&knowing)) {
            self.waiting = false;
        }
        // Any two majorities have a member in common, which knows what the other one did.
        let r = &self.rules;
        if !r.two_node && !r.shrinks() && !r.has_arbiter() {
            self.known.waiting = self.waiting;
        }
        self.known.quorate = !self.waiting && self.is_enough(&self.members, self.total_votes());
        if self.known.quorate {
            self.known.ring = self.said.ring;
        }
        // Two partitions that act at the same time are worse than a node that ends.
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

    /// Whether the nodes that are not members could be quorate, where the expected votes may have fallen.
    fn others_may_act(&self) -> bool {
        let r = &self.rules;
        let floor = if r.allow_downscale { r.least_quorum() } else { u64::MAX };
        let last_men = r.last_man_standing.map_or(u64::MAX, |_| r.last_men().into());
        r.votes_of_all().saturating_sub(self.votes_of(&self.members).into()) >= floor.min(last_men)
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
            // A half cannot tell whether the first one is down, or has joined the other half.
            Some(TieBreaker::List(list)) => list.first(),
        };
        holder.is_some_and(|h| members.contains(h))
    }

    fn may_shrink(&self) -> bool {
        let total = self.total_votes();
        let least = self.rules.last_men();
        self.rules.last_man_standing.is_some()
            && self.known.quorate
            && total < self.known.expected
            && total >= least
    }

    /// The votes of the members, and those of the device if all members have them.
    fn total_votes(&self) -> u32 {
        let device = self.rules.device.filter(|_| self.said.is_yes(&self.members));
        self.votes_of(&self.members).saturating_add(device.map_or(0, |device| device.votes))
    }

    fn votes_of<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> u32 {
        let votes = nodes.into_iter().filter_map(|node| self.rules.votes.get(node));
        votes.fold(0, |acc, v| acc.saturating_add(*v))
    }
}
