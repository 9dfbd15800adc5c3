//! Replicates secret resource parameters, such as passwords, which are kept in files on each node
//! instead of in the CIB. A [`Place`] identifies a secret. The driver accesses the files ([`SecretJob`]).
//!
//! # Changing a secret
//!
//! The node that gets the request broadcasts `Keep`. Every member stores the value and answers `Kept`.
//! The tool gets its reply once all members have answered.
//!
//! The ring's order, not the members' clocks, determines the newest value: on delivery, a change gets a
//! timestamp later than that of every earlier change known to the members.
//!
//! # Synchronizing after a node joins
//!
//! 1. Once its CIB is in sync, each member lists its secrets with their timestamps, and broadcasts `Have`.
//! 2. When all lists have arrived, each member compares them. For every secret that some member lacks,
//!    one member with the newest value broadcasts `Fill`.
//! 3. A member emits [`Effect::Synced`] once it has stored the values that it lacked.
//!
//! Only then does its controller send the join message, and no resource is started before all members
//! have sent theirs. Waits for the disk and for values time out, so that they cannot block the cluster.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cib_model::{Model, ResourceDef, Time};
use cib_store::Store;
use cib_xml::Doc;
use crm_api::secret::{Change, DOUBTFUL_VALUES, MARK, Place};
use crm_api::{Response, exit};
use crm_controller::{Level, Seen};
use membership_base::{Instant, NodeId, Rng, View};
use serde::{Deserialize, Serialize};

use crate::{Observed, SecretJob, Setup};

/// Timeout for listing the secrets on the local disk, and for receiving missing values from other members.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for all members to store a change.
const STORE_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a new secret is sent to joining nodes although the CIB does not name it. Tools store the value
/// first, and a node may join before they have changed the CIB.
const RECENT_PERIOD: Duration = Duration::from_secs(60);

/// The messages between members about secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum SecretMessage {
    /// Every member stores this value.
    Keep {
        /// The sender's number for the change.
        number: u64,
        /// Request time by the sender's clock, in milliseconds since the epoch.
        at_ms: u64,
        change: Change,
    },
    /// A member's reply to a change.
    Kept {
        /// The node that sent the change.
        asker: NodeId,
        number: u64,
        /// The error, if the value could not be stored.
        error: Option<String>,
    },
    /// Which of the secrets named in the CIB the sender has, and their timestamps.
    Have { view: u64, secrets: Vec<(Place, u64)> },
    /// Members with an older value, or none, store this one.
    Fill { at_ms: u64, change: Change },
}

/// The parts of the node's state that [`Secrets`] reads.
pub(crate) struct Context<'a> {
    pub(crate) now: Instant,
    /// The wall clock in milliseconds since the epoch.
    pub(crate) wall_ms: u64,
    /// The time by which rules are evaluated.
    pub(crate) time: Time,
    pub(crate) setup: &'a Setup,
    pub(crate) view: &'a View,
    pub(crate) store: &'a Store,
}

impl Context<'_> {
    /// The name of a node; empty if it is no longer configured.
    fn name_of(&self, node: NodeId) -> &str {
        self.setup.nodes.get(&node).map_or("", String::as_str)
    }
}

/// The output of [`Secrets`], which the node routes.
pub(crate) enum Effect {
    Broadcast(SecretMessage),
    Run(SecretJob),
    /// All members are about to store a new value.
    Changed(Place),
    /// This node has stored a value that the other members had already.
    CaughtUp(Place),
    /// Reply to the tool with this client id.
    Reply(u64, Response),
    Log(Level, String),
    /// Both the CIB and the secrets are in sync; contains the nodes that the CIB records as former
    /// or current members, for the controller.
    Synced(Vec<Seen>),
}

/// A member's secrets, each with its timestamp in milliseconds since the epoch.
type Inventory = BTreeMap<Place, u64>;

/// The state machine. Drain [`Secrets::poll_effect`] after each call.
#[derive(Default)]
pub(crate) struct Secrets {
    /// The changes that local tools are waiting for, by their numbers.
    pending: BTreeMap<u64, PendingChange>,
    /// How many changes this daemon has broadcast.
    change_count: u64,
    /// The contents of [`Effect::Synced`], held from the time the CIB is in sync until the secrets are too.
    held_sync_report: Option<Vec<Seen>>,
    /// The timestamp of the newest known value of each secret.
    newest: BTreeMap<Place, u64>,
    /// Whether all members have reported their secrets since a node last joined.
    is_compared: bool,
    /// The secrets that each member of this view has reported.
    inventories: BTreeMap<NodeId, Inventory>,
    /// Secrets of which this node has no value, or an older one than another member.
    lacking: BTreeSet<Place>,
    /// Secrets that some member lacks and that have not been delivered yet. This is the same on all members.
    undelivered: BTreeSet<Place>,
    /// Secrets whose value may be outdated, each with the absent nodes that may have a newer one.
    doubtful: BTreeMap<Place, BTreeSet<NodeId>>,
    /// Secrets that were set recently, each with the end of its [`RECENT_PERIOD`].
    recent: BTreeMap<Place, Instant>,
    /// Whether the local disk has missed its deadline in this view. The join does not wait for it twice.
    is_disk_stalled: bool,
    /// Deadline for the missing values or, before that, for the local disk.
    sync_deadline: Option<Instant>,
    effects: VecDeque<Effect>,
}

/// A change that this node has broadcast for a tool.
struct PendingChange {
    client: u64,
    /// Members that have not replied; empty until the ring has delivered the change.
    waiting: BTreeSet<NodeId>,
    errors: Vec<String>,
    /// Set once the ring has delivered the change.
    deadline: Option<Instant>,
}

impl Secrets {
    /// Remembers that a value with this timestamp exists.
    fn note_timestamp(&mut self, place: &Place, at_ms: u64) {
        let newest = self.newest.entry(place.clone()).or_default();
        *newest = at_ms.max(*newest);
    }

    /// Starts the [`RECENT_PERIOD`] of a secret that was set, or ends that of one that was removed.
    fn note_recent(&mut self, cx: &Context<'_>, change: &Change) {
        self.recent.retain(|place, until| *until > cx.now && *place != change.place);
        if change.value.is_some() {
            self.recent.insert(change.place.clone(), cx.now + RECENT_PERIOD);
        }
    }

    /// Handles an authorized request to change a secret.
    pub(crate) fn request_change(&mut self, cx: &Context<'_>, client: u64, change: Change) {
        if !cx.setup.encrypted {
            let reason = "cannot send secrets over an unencrypted ring: set crypto_cipher and crypto_hash \
                in corosync.conf";
            return self.fail(client, exit::ERROR, reason);
        }
        if let Err(reason) = change.check() {
            return self.fail(client, exit::DATAERR, &reason);
        }
        if let Err(reason) = self.may_change(cx) {
            return self.fail(client, exit::QUORUM, &reason);
        }

        self.change_count += 1;
        // A random base keeps replies to an earlier incarnation from matching these numbers.
        let base = Rng::new(cx.setup.incarnation.0).next_u64();
        let number = base.wrapping_add(self.change_count);

        let pending =
            PendingChange { client, waiting: BTreeSet::new(), errors: Vec::new(), deadline: None };
        self.pending.insert(number, pending);
        let at_ms = cx.wall_ms;
        self.effects.push_back(Effect::Broadcast(SecretMessage::Keep { number, at_ms, change }));
    }

    /// Checks that secrets may be changed now.
    ///
    /// A change must get a later timestamp than all earlier ones, so the members must know those. They do
    /// if they are the only quorate partition and have compared their secrets. All members reach the same
    /// result at the same point in the total order.
    fn may_change(&self, cx: &Context<'_>) -> Result<(), String> {
        if !cx.view.quorate {
            return Err("cannot change secrets without quorum".to_owned());
        }
        if cx.view.outnumbered {
            return Err(cib_store::OUTNUMBERED.to_owned());
        }
        if cx.store.is_contested(cx.time.seconds) {
            let reason =
                "lost nodes may also have quorum: cannot change secrets until they are fenced";
            return Err(reason.to_owned());
        }
        if !self.is_compared {
            let reason =
                "the members are synchronizing their secrets after a membership change: try again";
            return Err(reason.to_owned());
        }
        Ok(())
    }

    /// Handles a message from the ring, including this node's own.
    pub(crate) fn delivered(&mut self, cx: &Context<'_>, sender: NodeId, message: SecretMessage) {
        match message {
            SecretMessage::Keep { number, at_ms, change } => {
                self.change_delivered(cx, sender, number, at_ms, change)
            }
            SecretMessage::Kept { asker, number, error } => {
                if asker == cx.setup.local {
                    self.member_answered(cx, sender, number, error);
                }
            }
            SecretMessage::Have { view, secrets } => {
                if view == cx.view.id {
                    self.inventory_delivered(cx, sender, secrets);
                }
            }
            SecretMessage::Fill { at_ms, change } => {
                self.value_delivered(cx, sender, at_ms, change)
            }
        }
    }

    /// Stores a change that any member has broadcast, or answers with the reason for refusing it.
    fn change_delivered(
        &mut self,
        cx: &Context<'_>,
        sender: NodeId,
        number: u64,
        at_ms: u64,
        change: Change,
    ) {
        if sender == cx.setup.local
            && let Some(pending) = self.pending.get_mut(&number)
        {
            pending.deadline = Some(cx.now + STORE_TIMEOUT);
            pending.waiting = cx.view.members.iter().copied().collect();
        }

        // The sender has checked this too, but the membership may have changed since.
        if let Err(error) = change.check().and_then(|()| self.may_change(cx)) {
            return self.stored(sender, number, Some(error));
        }

        // A clock that is behind must not make the latest change look old.
        let newest = self.newest.entry(change.place.clone()).or_default();
        let at_ms = at_ms.max(newest.saturating_add(1));
        *newest = at_ms;

        self.note_recent(cx, &change);
        self.doubtful.remove(&change.place);
        self.effects.push_back(Effect::Changed(change.place.clone()));
        let job = SecretJob::Keep { asker: sender, number, at_ms, change };
        self.effects.push_back(Effect::Run(job));
    }

    /// Handles a member's answer to a change that this node has broadcast.
    fn member_answered(
        &mut self,
        cx: &Context<'_>,
        member: NodeId,
        number: u64,
        error: Option<String>,
    ) {
        if let Some(pending) = self.pending.get_mut(&number) {
            pending.waiting.remove(&member);
            if let Some(error) = error {
                pending.errors.push(format!("node {}: {error}", cx.name_of(member)));
            }
        }
        self.reply_if_complete(number);
    }

    fn inventory_delivered(
        &mut self,
        cx: &Context<'_>,
        sender: NodeId,
        secrets: Vec<(Place, u64)>,
    ) {
        for (place, at_ms) in &secrets {
            self.note_timestamp(place, *at_ms);
        }
        self.inventories.insert(sender, secrets.into_iter().collect());
        self.compare(cx);
    }

    /// Stores a value that another member has broadcast because some member lacks it.
    fn value_delivered(&mut self, cx: &Context<'_>, sender: NodeId, at_ms: u64, change: Change) {
        self.undelivered.remove(&change.place);
        let is_valid = change.check().is_ok() && change.value.is_some();
        if sender == cx.setup.local || !is_valid {
            return;
        }

        self.note_timestamp(&change.place, at_ms);
        // The join normally waits until the value is stored, but not for a disk that has already timed out.
        if self.is_disk_stalled {
            self.lacking.remove(&change.place);
        }
        self.effects.push_back(Effect::Run(SecretJob::Fill { at_ms, change }));
        self.report_synced();
    }

    /// Called once the CIB is in sync. Begins the synchronization, unless the members have compared their
    /// secrets already or an unencrypted ring cannot carry them.
    pub(crate) fn cib_synced(&mut self, cx: &Context<'_>, seen: Vec<Seen>) {
        if self.is_compared || !cx.setup.encrypted {
            return self.effects.push_back(Effect::Synced(seen));
        }
        self.held_sync_report = Some(seen);

        self.recent.retain(|_, until| *until > cx.now);
        let places = self.places_to_compare(cx);
        if places.is_empty() {
            self.found(cx, cx.view.id, Vec::new());
        } else {
            let job = SecretJob::Look { view: cx.view.id, places };
            self.effects.push_back(Effect::Run(job));
            self.sync_deadline = Some(cx.now + SYNC_TIMEOUT);
        }
    }

    /// The secrets that every member should have, sorted.
    fn places_to_compare(&self, cx: &Context<'_>) -> Vec<Place> {
        let cib = cx.store.doc();
        let mut places = secret_parameters(cib, cx.time);
        places.extend(crm_procedures::demands::secrets(cx.setup.workloads, cib));
        places.extend(self.recent.keys().cloned());

        // Only a joining node can lack the keys for the witness and for remote nodes. They are left out
        // otherwise, so that a failover does not wait for the disk.
        let has_newcomers = cx.view.transitional_members != cx.view.members;
        if has_newcomers {
            let may_have_witness = cx.setup.expected_votes > cx.setup.votes.values().sum();
            if may_have_witness {
                places.push(Place::of_witness());
            }
            if cib_model::remote_nodes(cib.root()).next().is_some() {
                places.push(Place::of_remote_key());
            }
        }

        places.sort();
        places.dedup();
        places
    }

    /// Broadcasts the result of [`SecretJob::Look`], unless the view has changed meanwhile.
    pub(crate) fn found(&mut self, cx: &Context<'_>, view: u64, secrets: Vec<(Place, u64)>) {
        if view != cx.view.id {
            return;
        }

        // After the comparison, the deadline is that for the missing values, which must keep running.
        if !self.is_compared {
            self.sync_deadline = None;
        }
        self.effects.push_back(Effect::Broadcast(SecretMessage::Have { view, secrets }));
    }

    /// Reports that this node's secrets are in sync, unless some are still missing.
    fn report_synced(&mut self) {
        if self.is_compared && self.lacking.is_empty() {
            self.sync_deadline = None;
            if let Some(seen) = self.held_sync_report.take() {
                self.effects.push_back(Effect::Synced(seen));
            }
        }
    }

    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.pending.values().filter_map(|pending| pending.deadline).chain(self.sync_deadline).min()
    }

    /// Fails the changes that a member has not stored in time.
    fn expire_changes(&mut self, cx: &Context<'_>) {
        let mut expired = Vec::new();
        for (number, pending) in &mut self.pending {
            if pending.deadline.is_none_or(|at| at > cx.now) {
                continue;
            }
            for member in std::mem::take(&mut pending.waiting) {
                let name = cx.name_of(member);
                pending.errors.push(format!(
                    "node {name} has not stored the change within {} s: check its state disk",
                    STORE_TIMEOUT.as_secs()
                ));
            }
            expired.push(*number);
        }

        for number in expired {
            self.reply_if_complete(number);
        }
    }

    pub(crate) fn handle_timeout(&mut self, cx: &Context<'_>) {
        self.expire_changes(cx);
        if self.sync_deadline.is_none_or(|at| at > cx.now) {
            return;
        }

        if self.is_compared {
            self.give_up_on_missing_values();
        } else {
            self.give_up_on_disk(cx);
        }
    }

    /// Reports an empty inventory, because all members wait for this node's and its disk does not respond.
    fn give_up_on_disk(&mut self, cx: &Context<'_>) {
        let text = format!(
            "reading this node's secrets from disk timed out after {} s, so the node joins as if it \
             had none: check the disk",
            SYNC_TIMEOUT.as_secs()
        );
        self.effects.push_back(Effect::Log(Level::Warning, text));
        self.is_disk_stalled = true;
        self.found(cx, cx.view.id, Vec::new());
    }

    /// Joins without the values that were not received. Agents that need them are not started on this node.
    fn give_up_on_missing_values(&mut self) {
        let missing = std::mem::take(&mut self.lacking);
        let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
        let text = format!(
            "the newest value of {} was not received and stored in time: run 'cibsecret sync' on a node that has it",
            missing.join(", ")
        );
        self.effects.push_back(Effect::Log(Level::Warning, text));
        self.report_synced();
    }

    /// Once all members have reported, determines which secrets this node lacks and which it must broadcast.
    /// A value that any member lacks is broadcast by the lowest-id member that has the newest version.
    fn compare(&mut self, cx: &Context<'_>) {
        if !cx.view.members.iter().all(|id| self.inventories.contains_key(id)) {
            return;
        }
        let Some(own) = self.inventories.get(&cx.setup.local) else { return };

        let mut lacking = BTreeSet::new();
        let mut undelivered = BTreeSet::new();
        let mut to_send = Vec::new();
        for (place, newest_ms) in self.newest_reported() {
            let is_up_to_date = |inventory: &Inventory| inventory.get(place) == Some(&newest_ms);
            if self.inventories.values().all(is_up_to_date) {
                continue;
            }

            undelivered.insert(place.clone());
            let sender = self.inventories.iter().find(|(_, inventory)| is_up_to_date(inventory));
            if !is_up_to_date(own) {
                lacking.insert(place.clone());
            } else if sender.is_some_and(|(id, _)| *id == cx.setup.local) {
                to_send.push((place.clone(), newest_ms));
            }
        }

        self.warn_of_outdated_values(cx);
        self.is_compared = true;
        self.sync_deadline = if lacking.is_empty() { None } else { Some(cx.now + SYNC_TIMEOUT) };
        self.lacking = lacking;
        self.undelivered = undelivered;

        if !to_send.is_empty() {
            self.effects.push_back(Effect::Run(SecretJob::Read { places: to_send }));
        }
        self.report_synced();
    }

    /// Every secret that a member of this view has reported, with its newest timestamp.
    fn newest_reported(&self) -> BTreeMap<&Place, u64> {
        let mut newest = BTreeMap::new();
        for (place, at_ms) in self.inventories.values().flatten() {
            let newest_ms = newest.entry(place).or_insert(*at_ms);
            *newest_ms = (*newest_ms).max(*at_ms);
        }
        newest
    }

    /// Warns of secrets whose newest value may exist only on absent nodes.
    ///
    /// Every change was stored by nodes with a majority of the votes. So a secret is in doubt if some
    /// member has no copy, and the members that have one do not form a majority.
    fn warn_of_outdated_values(&mut self, cx: &Context<'_>) {
        let absent: BTreeSet<NodeId> =
            cx.setup.nodes.keys().copied().filter(|id| !cx.view.members.contains(id)).collect();
        for suspects in self.doubtful.values_mut() {
            suspects.retain(|id| absent.contains(id));
        }
        if absent.is_empty() {
            return;
        }

        let absent_names: Vec<&str> = absent.iter().map(|id| cx.name_of(*id)).collect();
        let places: BTreeSet<&Place> = self.inventories.values().flat_map(BTreeMap::keys).collect();
        for place in places {
            let holders =
                self.inventories.iter().filter(|(_, inventory)| inventory.contains_key(place));
            let votes: u32 = holders.clone().filter_map(|(id, _)| cx.setup.votes.get(id)).sum();
            let is_held_by_majority = 2 * votes > cx.setup.expected_votes;
            let is_held_by_all = holders.count() == self.inventories.len();
            if is_held_by_all || is_held_by_majority {
                continue;
            }

            let text = format!(
                "the secret value of {place} may be outdated, because a member has no intact copy: start {}, \
                 or set the secret again",
                absent_names.join(", ")
            );
            self.effects.push_back(Effect::Log(Level::Warning, text));
            self.doubtful.insert(place.clone(), absent.clone());
        }
    }

    /// The node attribute that lists the secrets that may be outdated, for the health report.
    pub(crate) fn doubts(&self, setup: &Setup) -> Observed {
        let mut places = Vec::new();
        for (place, suspects) in &self.doubtful {
            if suspects.iter().any(|id| setup.nodes.contains_key(id)) {
                places.push(place.to_string());
            }
        }

        let mut values = BTreeMap::new();
        if !places.is_empty() {
            values.insert(setup.nodes[&setup.local].clone(), places.join(", "));
        }
        Observed { prefix: DOUBTFUL_VALUES, private: false, values }
    }

    /// Broadcasts a value that [`SecretJob::Read`] has read for the other members.
    pub(crate) fn read(&mut self, at_ms: u64, change: Change) {
        self.effects.push_back(Effect::Broadcast(SecretMessage::Fill { at_ms, change }));
    }

    /// Handles the result of [`SecretJob::Fill`].
    pub(crate) fn filled(&mut self, place: &Place, error: Option<String>) {
        // The join stops waiting for this value even if storing it has failed, because nothing retries it.
        let was_lacking = self.lacking.remove(place);
        self.report_synced();
        if was_lacking && error.is_none() {
            self.effects.push_back(Effect::CaughtUp(place.clone()));
        }

        let (level, text) = match error {
            None if !was_lacking => return,
            None => (
                Level::Info,
                format!("the secret value of {place} was set while this node was not a member"),
            ),
            Some(error) => (
                Level::Warning,
                format!(
                    "cannot update the secret value of {place}: {error}; run 'cibsecret sync' on another \
                     node once that is fixed"
                ),
            ),
        };
        self.effects.push_back(Effect::Log(level, text));
    }

    /// Tells the node that has broadcast a change whether this node has stored it.
    pub(crate) fn stored(&mut self, asker: NodeId, number: u64, error: Option<String>) {
        self.effects.push_back(Effect::Broadcast(SecretMessage::Kept { asker, number, error }));
    }

    /// Abandons any synchronization in progress, and decides whether the new view needs one.
    pub(crate) fn view_changed(&mut self, cx: &Context<'_>) {
        self.held_sync_report = None;
        self.inventories.clear();
        self.lacking.clear();
        self.sync_deadline = None;
        self.is_disk_stalled = false;

        // The members compare their secrets again if one has joined, or if a value is still undelivered:
        // the member that was to send it may have left.
        let stayed: BTreeSet<NodeId> = cx
            .view
            .members
            .iter()
            .copied()
            .filter(|id| cx.view.transitional_members.contains(id))
            .collect();
        let has_newcomers = cx.view.members.iter().any(|id| !stayed.contains(id));
        if has_newcomers || !self.undelivered.is_empty() {
            self.is_compared = false;
        }

        self.stop_waiting_for_lost_members(cx, &stayed);
    }

    /// Fails the pending changes for each awaited member that has not `stayed`. That includes a member that
    /// was in another view meanwhile, because it may have sent its answer there.
    fn stop_waiting_for_lost_members(&mut self, cx: &Context<'_>, stayed: &BTreeSet<NodeId>) {
        let mut affected = Vec::new();
        for (number, pending) in &mut self.pending {
            if pending.waiting.is_subset(stayed) {
                continue;
            }

            for lost in pending.waiting.difference(stayed) {
                let name = cx.name_of(*lost);
                pending.errors.push(format!("node {name} was lost before it responded"));
            }
            pending.waiting.retain(|id| stayed.contains(id));
            affected.push(*number);
        }

        for number in affected {
            self.reply_if_complete(number);
        }
    }

    fn fail(&mut self, client: u64, code: i32, reason: &str) {
        let response = Response::Failed { code, reason: reason.to_owned() };
        self.effects.push_back(Effect::Reply(client, response));
    }

    /// Replies to the tool once no member's answer to its change is outstanding.
    fn reply_if_complete(&mut self, number: u64) {
        if !self.pending.get(&number).is_some_and(|pending| pending.waiting.is_empty()) {
            return;
        }
        let Some(PendingChange { client, errors, .. }) = self.pending.remove(&number) else {
            return;
        };

        if errors.is_empty() {
            self.effects.push_back(Effect::Reply(client, Response::Done));
        } else {
            self.fail(client, exit::ERROR, &errors.join("; "));
        }
    }
}

/// The parameters of resources that the CIB marks as secret.
fn secret_parameters(cib: &Doc, now: Time) -> Vec<Place> {
    // Fast path: most configurations have no secrets, and building the model is slower.
    if !cib_model::has_resource_value(cib.root(), MARK) {
        return Vec::new();
    }

    let model = Model::from_doc(&Arc::new(cib.clone()), now);
    let mut found = Vec::new();
    let mut unvisited: Vec<&Arc<ResourceDef>> = model.resources.iter().collect();
    while let Some(resource) = unvisited.pop() {
        unvisited.extend(&resource.children);

        for pair in resource.params.0.iter().flat_map(|block| &block.pairs) {
            if &*pair.value == MARK
                && let Ok(place) = Place::new(&resource.id, &pair.name)
            {
                found.push(place);
            }
        }
    }
    found
}
