//! Checks the invariants as events happen, with one function per invariant.

mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use cib_store::Version;
use crm_executor::Operation;
use membership_base::{Instant, NodeId, View};
use membership_cpg::{Name, Process};
use membership_quorum::Rules;
use membership_totem::RingId;
use votes::Farewells;

/// The maximum number of fences of a host for one fault. A fence may hit the host after it has rebooted and
/// so cause the next one, but with increasing backoff.
const CUTS_MAX: u32 = 4;

/// Timeout for the reply to a request once the faults are over.
pub const ANSWER_TIME: Duration = Duration::from_secs(20);

/// How long a change of a secret may still take effect after its client was lost.
const IN_FLIGHT: Duration = Duration::from_secs(20);

/// The values that the operators' secret may have.
#[derive(Default)]
struct SecretSeen {
    /// The last acknowledged value, and the view of its acknowledgement.
    kept: Option<(String, u64)>,
    /// Later unacknowledged values with their request times. They may or may not take effect.
    open: Vec<(String, Instant)>,
}

impl SecretSeen {
    fn may_be(&self, value: &str) -> bool {
        self.open.iter().any(|(open, _)| open == value)
            || self.kept.as_ref().is_none_or(|(kept, _)| kept == value)
    }
}

/// A pending client request.
struct Waiting {
    host: NodeId,
    asked: Instant,
    /// The request's mark in the CIB.
    mark: Option<Mark>,
}

/// Identifies a client's change in the CIB: each host has an option, and each change requested on that host
/// sets it to a higher number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The client's host.
    pub host: NodeId,
    /// The option's new value.
    pub number: u64,
}

impl Mark {
    /// The id of a host's option.
    pub fn id(host: NodeId) -> String {
        format!("mark-{host}")
    }
}

/// A position in the order in which the ring delivers process group messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Point {
    pub ring: RingId,
    /// After a transitional view, the next ring: only members that move there together get the same
    /// deliveries.
    pub next: RingId,
    /// The number of process group messages so far.
    pub message: u64,
}

/// The deliveries to a group's programs since its last membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Told {
    members: Vec<Process>,
    digest: u64,
}

/// Observes the events of a run and keeps the first violation.
#[derive(Default)]
pub struct Checker {
    /// The hosts on which each resource actually runs.
    active: BTreeMap<String, BTreeSet<NodeId>>,
    /// The node that last ran a resource, unless it has since stopped it, probed it as inactive, or been
    /// fenced.
    holder: BTreeMap<String, NodeId>,
    /// The current or last host of each virtual machine.
    guests: BTreeMap<NodeId, NodeId>,
    /// The transition key of the last start of each clone on each host.
    starts: BTreeMap<(String, NodeId), String>,
    /// The messages delivered to each node in each view.
    orders: BTreeMap<(u64, NodeId), Vec<(NodeId, u64)>>,
    views: BTreeMap<(u64, NodeId), Vec<NodeId>>,
    /// The quorum rules.
    rules: Option<Rules>,
    farewells: Farewells,
    versions: BTreeMap<NodeId, Version>,
    /// The highest number acknowledged to each host's clients, by view.
    acknowledged: BTreeMap<NodeId, BTreeMap<u64, u64>>,
    waiting: BTreeMap<u64, Waiting>,
    secret: SecretSeen,
    /// The number of power cuts of each host since the last fault.
    power_cuts: BTreeMap<NodeId, u32>,
    /// The digest of the CIB for each view and version, and the node that had it first.
    replicas: BTreeMap<(u64, Vec<NodeId>, Version), (NodeId, u64)>,
    /// Hosts that are on although their fence device reported them off. Their resources do not count, because
    /// no other node can know about them. These hosts must stop them as soon as they learn of the fence.
    believed_off: BTreeSet<NodeId>,
    /// Like `replicas`, for the node attributes, by view and number of delivered messages.
    attributes: BTreeMap<(u64, Vec<NodeId>, usize), (NodeId, u64)>,
    /// The deliveries to each host's programs in a group.
    told: BTreeMap<(Name, NodeId), Told>,
    /// The digest of those deliveries at each message, and the node that had it first.
    told_at: BTreeMap<(Point, Name, Vec<Process>), (NodeId, u64)>,
    /// Whether the faults have exceeded the assumptions of invariant 4. A loss must then be reported instead;
    /// `world/forgetting.rs` checks that.
    pub(crate) loss_is_possible: bool,
    /// How often each resource has been started on each host.
    pub(crate) start_counts: BTreeMap<(String, NodeId), u32>,
    /// The first violation.
    pub violation: Option<String>,
}

/// The invariants.
impl Checker {
    fn invariant_at_most_one_active(&mut self, resource: &str) {
        let counts = |host: &NodeId| !self.believed_off.contains(host);
        let hosts: Vec<NodeId> = self.active(resource).into_iter().filter(counts).collect();
        self.require(hosts.len() < 2, || format!("invariant 1: {resource} is active on {hosts:?}"));
    }

    /// Agents do not distinguish the instances of a clone, and a later plan may renumber them. But a plan
    /// with two instances on a host has two starts there.
    fn invariant_one_instance_on_a_host(
        &mut self,
        clone: &str,
        host: NodeId,
        last: &str,
        start: &str,
    ) {
        self.require(last == start || plan_of(last) != plan_of(start), || {
            format!(
                "clone-node-max: a plan starts {clone} twice on node {host}: {last} and {start}"
            )
        });
    }

    fn invariant_nothing_starts_elsewhere_before_a_fence(
        &mut self,
        resource: &str,
        host: NodeId,
        members: &[NodeId],
    ) {
        let holder = self.holder.get(resource).filter(|h| **h != host && !members.contains(h));
        if let Some(holder) = holder {
            let text = format!(
                "invariant 2: {resource} is started on node {host} though node {holder}, which \
                 had it, is neither fenced nor a member"
            );
            self.fail(text);
        }
    }

    /// Only the quorum device's votes can move from one partition to another.
    fn invariant_one_partition_is_quorate(&mut self, views: &[(NodeId, &View)]) {
        for (host, view) in views {
            let other = views.iter().find(|(other, _)| !view.members.contains(other));
            if let Some((other, theirs)) = other {
                let text = format!(
                    "invariant 3: node {host} is quorate in {:?}, and node {other} in {:?}",
                    view.members, theirs.members
                );
                return self.fail(text);
            }
        }
    }

    fn invariant_one_operation_on_a_resource_is_asked_for_at_a_time(
        &mut self,
        host: NodeId,
        first: &Operation,
        second: &Operation,
    ) {
        let text = format!(
            "lanes: node {host} is asked for {} of {} while {} of it is not done",
            second.action, second.resource, first.action
        );
        self.fail(text);
    }

    fn invariant_members_agree_who_is_in_a_view(&mut self, host: NodeId, view: &View) {
        let differs = view.members.iter().find(|other| {
            self.views.get(&(view.id, **other)).is_some_and(|members| *members != view.members)
        });
        if let Some(other) = differs {
            let text = format!(
                "invariant 3: nodes {host} and {other} have different members in view {}",
                view.id
            );
            self.fail(text);
        }
    }

    fn invariant_transitional_members_saw_the_same_order(
        &mut self,
        host: NodeId,
        before: &View,
        view: &View,
    ) {
        for other in view.transitional_members.iter().filter(|o| **o != host) {
            let (mine, theirs) =
                (self.orders.get(&(before.id, host)), self.orders.get(&(before.id, *other)));
            // The other node may not have installed the view yet: compare the common prefix.
            let (Some(mine), Some(theirs)) = (mine, theirs) else { continue };
            let common = mine.len().min(theirs.len());
            if mine[..common] != theirs[..common] {
                let text = format!(
                    "invariant 3: nodes {host} and {other} saw different orders in view {}",
                    before.id
                );
                self.fail(text);
            }
        }
    }

    fn invariant_one_order_in_a_view(&mut self, host: NodeId, view: &View, at: usize) {
        let nth = |node: &NodeId| self.orders.get(&(view.id, *node)).and_then(|o| o.get(at));
        let mine = nth(&host);
        let mut others = view.members.iter().filter(|m| **m != host);
        let differs = others.find(|other| nth(other).is_some_and(|theirs| Some(theirs) != mine));
        if let Some(other) = differs {
            let text = format!(
                "invariant 3: message {at} of view {} differs on nodes {host} and {other}",
                view.id
            );
            self.fail(text);
        }
    }

    fn invariant_replicas_are_equal_at_equal_version(
        &mut self,
        host: NodeId,
        view: &View,
        version: Version,
        digest: u64,
    ) {
        let key = (view.id, view.members.clone(), version);
        let (first, known) = *self.replicas.entry(key).or_insert((host, digest));
        if known != digest {
            let text = format!(
                "invariant 3: the CIBs of nodes {first} and {host} differ at version {version} in \
                 view {}",
                view.id
            );
            self.fail(text);
        }
    }

    fn invariant_node_attributes_are_equal(&mut self, host: NodeId, view: &View, digest: u64) {
        let at = self.orders.get(&(view.id, host)).map_or(0, Vec::len);
        let (first, known) =
            *self.attributes.entry((view.id, view.members.clone(), at)).or_insert((host, digest));
        if known != digest {
            let text = format!(
                "invariant 3: the node attributes of nodes {first} and {host} differ after message \
                 {at} of view {}",
                view.id
            );
            self.fail(text);
        }
    }

    fn invariant_a_leaving_node_has_stopped_its_resources(
        &mut self,
        host: NodeId,
        left: &[String],
    ) {
        let runs = |(resource, hosts): &(&String, &BTreeSet<NodeId>)| {
            hosts.contains(&host) && !left.contains(resource)
        };
        if let Some((resource, _)) = self.active.iter().find(runs) {
            let text = format!("node {host} has left, but {resource} still runs there");
            self.fail(text);
        }
    }

    fn invariant_processes_that_know_each_other_see_the_same(
        &mut self,
        host: NodeId,
        at: Point,
        group: &Name,
    ) {
        let Some(Told { members, digest }) = self.told.get(&(group.clone(), host)).cloned() else {
            return;
        };
        let key = (at, group.clone(), members);
        let (first, known) = *self.told_at.entry(key).or_insert((host, digest));
        if known != digest {
            let text = format!(
                "invariant 3: processes of one group on nodes {first} and {host} were told different \
                 things up to message {} of ring {}",
                at.message, at.ring.seq
            );
            self.fail(text);
        }
    }

    fn invariant_versions_do_not_go_back(&mut self, host: NodeId, old: Version, new: Version) {
        self.require(new >= old, || {
            format!("invariant 4: node {host} goes from version {old} back to {new}")
        });
    }

    fn invariant_acknowledged_changes_are_present(
        &mut self,
        host: NodeId,
        cib: cib_xml::Node<'_>,
        before: u64,
    ) {
        if self.loss_is_possible {
            return;
        }
        let last = |views: &BTreeMap<u64, u64>| views.range(..before).map(|(_, n)| *n).max();
        let lost = self.acknowledged.iter().find_map(|(client, views)| {
            let (number, there) = (last(views)?, number_in(cib, *client));
            (there < number).then_some((Mark { host: *client, number }, there))
        });
        if let Some((Mark { host: client, number }, there)) = lost {
            self.fail(format!(
                "invariant 4: change {number} of node {client} was acknowledged, but node {host} \
                 only has change {there}"
            ));
        }
    }

    fn invariant_a_fault_causes_few_fences(&mut self, host: NodeId) {
        let count = self.power_cuts.get(&host).copied().unwrap_or_default();
        self.require(count <= CUTS_MAX, || {
            format!("invariant 5: host {host} is fenced {count} times for one fault")
        });
    }

    fn invariant_a_request_is_answered_once(&mut self, host: NodeId, id: u64, waits: bool) {
        self.require(waits, || {
            format!("answers: node {host} answers request {id}, which is not pending")
        });
    }

    fn invariant_no_start_with_an_outdated_secret(
        &mut self,
        host: NodeId,
        view: &View,
        value: &str,
    ) {
        // A node that has not yet noticed its exclusion may have the old value.
        let knows = |kept: &(String, u64)| view.quorate && view.id >= kept.1;
        let may = !self.secret.kept.as_ref().is_some_and(knows) || self.secret.may_be(value);
        self.require(may, || {
            format!("secrets: web is started on node {host} with {value}, which is outdated")
        });
    }

    fn invariant_all_have_the_last_acknowledged_secret(&mut self, host: NodeId, value: &str) {
        let may = !self.secret_is_settled() || self.secret.may_be(value);
        let kept = self.secret.kept.clone();
        self.require(may, || format!("secrets: node {host} has {value} instead of {kept:?}"));
    }

    fn invariant_every_request_is_answered(&mut self, by: Instant) {
        let late = self.waiting.iter().find(|(_, w)| by.since(w.asked) > ANSWER_TIME);
        if let Some((id, Waiting { host, asked, .. })) = late {
            let text = format!(
                "answers: node {host} has not answered request {id} of {} s for {} s",
                asked.as_millis() / 1000,
                by.since(*asked).as_secs()
            );
            self.fail(text);
        }
    }

    fn invariant_plans_are_not_outdated(&mut self, host: NodeId, missed: Option<&str>) {
        self.require(missed.is_none(), || {
            let what = missed.unwrap_or_default();
            format!("plans: node {host} carries out a plan from before it learned that {what}")
        });
    }
}

/// The events.
impl Checker {
    pub fn new(rules: Rules) -> Checker {
        Checker { rules: Some(rules), ..Checker::default() }
    }

    /// The node list has changed.
    pub fn set_rules(&mut self, rules: Rules) {
        self.rules = Some(rules);
    }

    fn fail(&mut self, text: String) {
        self.violation.get_or_insert(text);
    }

    /// Records a violation unless `holds`.
    pub fn require(&mut self, holds: bool, text: impl FnOnce() -> String) {
        if !holds {
            self.fail(text());
        }
    }

    /// Records that a resource became active on a host. `members` is the host's view when the start began.
    pub fn started(&mut self, resource: &str, host: NodeId, members: &[NodeId]) {
        self.invariant_nothing_starts_elsewhere_before_a_fence(resource, host, members);
        *self.start_counts.entry((resource.to_owned(), host)).or_default() += 1;
        self.holder.insert(resource.to_owned(), host);
        self.active.entry(resource.to_owned()).or_default().insert(host);
        self.invariant_at_most_one_active(resource);
    }

    /// Records that a clone instance became active through the start with this transition key. Each host may
    /// have one instance.
    pub fn instance_started(&mut self, clone: &str, start: &str, host: NodeId) {
        *self.start_counts.entry((clone.to_owned(), host)).or_default() += 1;
        self.active.entry(clone.to_owned()).or_default().insert(host);
        let last = self.starts.insert((clone.to_owned(), host), start.to_owned());
        if let Some(last) = last {
            self.invariant_one_instance_on_a_host(clone, host, &last, start);
        }
    }

    /// A resource has been migrated.
    pub fn moved(&mut self, resource: &str, from: NodeId, to: NodeId) {
        self.stopped(resource, from);
        self.started(resource, to, &[]);
    }

    /// A resource was stopped, has died, or was not found by a probe.
    pub fn stopped(&mut self, resource: &str, host: NodeId) {
        if let Some(active) = self.active.get_mut(resource) {
            active.remove(&host);
        }
        if self.holder.get(resource) == Some(&host) {
            self.holder.remove(resource);
        }
    }

    /// Checks a host's pending operations, which are grouped by resource. Exempt are probes, which a starting
    /// daemon also runs on its own; the untagged stops of an exiting daemon, which ignore operations in
    /// flight; and notifications, because the executor, not the plan, orders those about a fenced instance
    /// before other operations.
    pub fn queued<'a>(&mut self, host: NodeId, operations: impl Iterator<Item = &'a Operation>) {
        let mut first: Option<&Operation> = None;
        let counts = |op: &&Operation| {
            !matches!(op.action.as_str(), "monitor" | "notify") && !op.tag.is_empty()
        };
        for second in operations.filter(counts) {
            if let Some(first) = first.filter(|first| first.resource == second.resource) {
                self.invariant_one_operation_on_a_resource_is_asked_for_at_a_time(
                    host, first, second,
                );
            }
            first = Some(second);
        }
    }

    /// A host lost power. Nothing runs there, but the other nodes must not assume that.
    pub fn power_lost(&mut self, host: NodeId) {
        self.believed_off.remove(&host);
        self.active.values_mut().for_each(|hosts| _ = hosts.remove(&host));
        self.daemon_lost(host);
    }

    /// A host's daemon died and will not reply to pending requests.
    pub fn daemon_lost(&mut self, host: NodeId) {
        self.waiting.retain(|_, waiting| waiting.host != host);
    }

    /// A new fault has begun, which may cause fences.
    pub fn fault(&mut self) {
        self.power_cuts.clear();
    }

    /// A fence device has cut a host's power.
    pub fn power_cut(&mut self, host: NodeId) {
        *self.power_cuts.entry(host).or_default() += 1;
        self.invariant_a_fault_causes_few_fences(host);
    }

    /// A host's fence was confirmed by its device.
    pub fn fenced(&mut self, host: NodeId) {
        self.holder.retain(|_, holder| *holder != host);
        self.guests_ended(host);
    }

    /// A virtual machine started running on a host.
    pub fn guest_started(&mut self, guest: NodeId, host: NodeId) {
        self.guests.insert(guest, host);
    }

    /// All virtual machines on a host have stopped, which is equivalent to fencing them.
    pub fn guests_ended(&mut self, host: NodeId) {
        let guests = &self.guests;
        self.holder.retain(|_, holder| guests.get(holder) != Some(&host));
    }

    /// A host's fence device has reported success without cutting the power.
    pub fn fence_claimed(&mut self, host: NodeId) {
        self.believed_off.insert(host);
    }

    /// A host's daemon exited after failing to stop these resources.
    pub fn ended(&mut self, host: NodeId, left: &[String]) {
        self.believed_off.remove(&host);
        self.invariant_a_leaving_node_has_stopped_its_resources(host, left);
    }

    /// A host's daemon shut down cleanly, so its resources may be started elsewhere.
    pub fn left(&mut self, host: NodeId) {
        self.invariant_a_leaving_node_has_stopped_its_resources(host, &[]);
        self.fenced(host);
    }

    /// The hosts on which a resource runs.
    pub fn active(&self, resource: &str) -> Vec<NodeId> {
        self.active.get(resource).map(|a| a.iter().copied().collect()).unwrap_or_default()
    }

    /// Whether a resource runs on a host.
    pub fn is_active(&self, resource: &str, host: NodeId) -> bool {
        self.active.get(resource).is_some_and(|hosts| hosts.contains(&host))
    }

    /// Checks the quorum decision of a view.
    pub fn votes(&mut self, view: &View) {
        self.invariant_quorate_views_hold_a_majority(view);
    }

    /// A host installs a view, having left `before`.
    pub fn view(&mut self, host: NodeId, before: &View, view: &View) {
        self.views.insert((view.id, host), view.members.clone());
        self.invariant_members_agree_who_is_in_a_view(host, view);
        self.invariant_transitional_members_saw_the_same_order(host, before, view);
    }

    /// Checks the quorate views of the hosts whose membership is up to date.
    pub fn quorate(&mut self, views: &[(NodeId, &View)]) {
        self.invariant_one_partition_is_quorate(views);
    }

    /// A message, identified by sender and digest, was delivered to a host in a view.
    pub fn delivered(&mut self, host: NodeId, view: &View, sender: NodeId, digest: u64) {
        let order = self.orders.entry((view.id, host)).or_default();
        order.push((sender, digest));
        let at = order.len() - 1;
        self.invariant_one_order_in_a_view(host, view, at);
    }

    /// A group membership change was delivered to a host's programs.
    pub fn group_changed(&mut self, host: NodeId, at: Point, group: &Name, members: Vec<Process>) {
        let told = Told { members, digest: digest(&at) };
        self.told.insert((group.clone(), host), told);
        self.invariant_processes_that_know_each_other_see_the_same(host, at, group);
    }

    /// A group message was delivered to a host's programs.
    pub fn group_message(
        &mut self,
        host: NodeId,
        at: Point,
        group: &Name,
        from: Process,
        text: &[u8],
    ) {
        if let Some(told) = self.told.get_mut(&(group.clone(), host)) {
            told.digest = digest(&(told.digest, from, text));
        }
        self.invariant_processes_that_know_each_other_see_the_same(host, at, group);
    }

    /// Records the current version of a host's CIB.
    pub fn version(&mut self, host: NodeId, version: Version) {
        if let Some(old) = self.versions.insert(host, version) {
            self.invariant_versions_do_not_go_back(host, old, version);
        }
    }

    /// Checks that a synchronized host's CIB has the same digest at this version as on all members of the
    /// view.
    pub fn replica(&mut self, host: NodeId, view: &View, version: Version, digest: u64) {
        self.invariant_replicas_are_equal_at_equal_version(host, view, version, digest);
    }

    /// Checks that a host's node attributes have the same digest as on all members after the same messages.
    pub fn attributes(&mut self, host: NodeId, view: &View, digest: u64) {
        self.invariant_node_attributes_are_equal(host, view, digest);
    }

    /// A host has booted. The status section is not persisted, so the CIB's version may be lower.
    pub fn booted(&mut self, host: NodeId) {
        self.versions.remove(&host);
        self.farewells.forget(host);
    }

    /// A client sends a request to a host; a change has a mark.
    pub fn asked(&mut self, id: u64, host: NodeId, now: Instant, mark: Option<Mark>) {
        self.waiting.insert(id, Waiting { host, asked: now, mark });
    }

    /// A host replies to a client. Returns the mark of the change, if it succeeded.
    pub fn answered(&mut self, host: NodeId, id: u64, done: bool) -> Option<Mark> {
        let waiting = self.waiting.remove(&id);
        self.invariant_a_request_is_answered_once(host, id, waiting.is_some());
        waiting.and_then(|waiting| waiting.mark).filter(|_| done)
    }

    /// A host acknowledges a change in a view, holding this CIB.
    pub fn acknowledged(&mut self, mark: Mark, view: &View, cib: cib_xml::Node<'_>) {
        let views = self.acknowledged.entry(mark.host).or_default();
        let last = views.entry(view.id).or_default();
        *last = mark.number.max(*last);
        // The host may not have seen changes yet that other hosts acknowledged in this view.
        let there = number_in(cib, mark.host);
        self.require(there >= mark.number, || {
            format!("invariant 4: node {} acknowledges a change that it does not have", mark.host)
        });
    }

    /// A host has synchronized its CIB with the view. The CIB must contain all changes acknowledged in
    /// earlier views, if no other partition can acknowledge changes.
    pub fn synced(&mut self, host: NodeId, view: &View, cib: cib_xml::Node<'_>) {
        if view.quorate && view.exclusive {
            self.invariant_acknowledged_changes_are_present(host, cib, view.id);
        }
    }

    /// Whether a request is pending.
    pub fn is_waiting(&self, id: u64) -> bool {
        self.waiting.contains_key(&id)
    }

    /// An operator requests this value for the secret.
    pub fn secret_asked(&mut self, value: &str, now: Instant) {
        self.secret.open.push((value.to_owned(), now));
    }

    /// The value was acknowledged in a view.
    pub fn secret_kept(&mut self, value: &str, view: u64, now: Instant) {
        self.secret.open.retain(|(v, asked)| v != value && now.since(*asked) < IN_FLIGHT);
        self.secret.kept = Some((value.to_owned(), view));
    }

    /// Whether all nodes must have the same secret: no change is pending.
    pub fn secret_is_settled(&self) -> bool {
        self.secret.open.is_empty()
    }

    /// `web` is started with this value on a host.
    pub fn starts_with_secret(&mut self, host: NodeId, view: &View, value: &str) {
        self.invariant_no_start_with_an_outdated_secret(host, view, value);
    }

    /// Final check of the secret's value on a host's disk.
    pub fn secret_in_the_end(&mut self, host: NodeId, value: Option<&str>) {
        self.invariant_all_have_the_last_acknowledged_secret(host, value.unwrap_or("nothing"));
    }

    /// A DC executes a plan. `missed` is the first event that it received after requesting the plan.
    pub fn carries_out(&mut self, host: NodeId, missed: Option<&str>) {
        self.invariant_plans_are_not_outdated(host, missed);
    }

    /// Final check that each host's CIB contains all acknowledged changes.
    pub fn complete(&mut self, host: NodeId, cib: cib_xml::Node<'_>) {
        self.invariant_acknowledged_changes_are_present(host, cib, u64::MAX);
    }

    /// The faults are over, so the request timeout starts.
    pub fn healed(&mut self, now: Instant) {
        self.waiting.values_mut().for_each(|waiting| waiting.asked = now);
    }

    /// Checks the timeouts after the faults are over.
    pub fn due(&mut self, now: Instant) {
        self.invariant_every_request_is_answered(now);
    }
}

fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The part that all transition keys of a plan share. A key is `ACTION:PLAN:CODE:DC`.
fn plan_of(key: &str) -> Option<&str> {
    key.split_once(':').map(|(_, plan)| plan)
}

/// The number of the host's last change in a CIB.
fn number_in(cib: cib_xml::Node<'_>, client: NodeId) -> u64 {
    let options = cib_model::section(cib, "crm_config");
    let mark = options.and_then(|options| options.find_id(&Mark::id(client)));
    mark.and_then(|mark| mark.attr("value")?.parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_two_instances_of_a_clone_on_one_host() {
        let violates = |host: u32, start: &str| {
            let mut checker = Checker::default();
            checker.instance_started("net", "4:7:0:dc", NodeId(1));
            checker.instance_started("net", start, NodeId(host));
            checker.violation.is_some()
        };
        assert!(violates(1, "5:7:0:dc"));
        assert!(!violates(2, "5:7:0:dc"), "it is another host");
        assert!(!violates(1, "5:8:0:dc"), "a later plan starts it again");
    }
}
