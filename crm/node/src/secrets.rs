//! Replication of secrets. A change is broadcast, and acknowledged once every member has stored it.
//!
//! When members merge, each reports its secrets with their timestamps, and a member with the newest value
//! broadcasts it. A member sends its join message only after storing the values that it lacks, and nothing
//! is started before all members have sent theirs.
//!
//! The ring's order, not the members' clocks, determines the newest value: on delivery, a change gets a
//! timestamp later than that of every earlier change known to the members.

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
const FILL_TIME: Duration = Duration::from_secs(10);

/// Timeout for all members to store a change.
const KEEP_TIME: Duration = Duration::from_secs(20);

/// How long a new secret is sent to joining nodes although the CIB does not name it. Tools store the value
/// first, and a node may join before they have changed the CIB.
const MARK_TIME: Duration = Duration::from_secs(60);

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

/// The node's state, as far as this machine reads it.
pub(crate) struct Context<'a> {
    pub(crate) now: Instant,
    /// The wall clock in milliseconds since the epoch, and as the time by which rules are evaluated.
    pub(crate) wall_ms: u64,
    pub(crate) time: Time,
    pub(crate) setup: &'a Setup,
    pub(crate) view: &'a View,
    pub(crate) store: &'a Store,
}

pub(crate) enum Effect {
    Broadcast(SecretMessage),
    Run(SecretJob),
    /// Reply to the tool with this client id.
    Reply(u64, Response),
    Log(Level, String),
    /// Both the CIB and the secrets are in sync; contains the previously seen nodes.
    Synced(Vec<Seen>),
}

/// The state machine. Drain [`Secrets::poll_effect`] after each call.
#[derive(Default)]
pub(crate) struct Secrets {
    /// Changes that local tools are waiting for.
    asked: BTreeMap<u64, PendingChange>,
    count: u64,
    /// Previously seen nodes, held until this node has checked its secrets; only then is the controller
    /// notified that the CIB is in sync.
    synced: Option<Vec<Seen>>,
    /// The timestamp of the newest known value of each secret.
    newest: BTreeMap<Place, u64>,
    /// Whether all members have reported their secrets since the last merge.
    compared: bool,
    /// The secrets that each member of this view has reported.
    had: BTreeMap<NodeId, BTreeMap<Place, u64>>,
    /// Secrets of which this node has no value, or an older one than another member.
    lacking: BTreeSet<Place>,
    /// Secrets that some member lacks and that have not been delivered yet. This is the same on all members.
    undelivered: BTreeSet<Place>,
    /// Secrets whose value may be outdated, each with the absent nodes that may have a newer one.
    doubtful: BTreeMap<Place, BTreeSet<NodeId>>,
    /// Secrets that were set recently, each with the end of its [`MARK_TIME`].
    recent: BTreeMap<Place, Instant>,
    /// Whether the local disk has missed its deadline in this view. The join does not wait for it twice.
    is_disk_stalled: bool,
    /// Deadline for the missing values or, before that, for the local disk.
    sync_deadline: Option<Instant>,
    effects: VecDeque<Effect>,
}

struct PendingChange {
    client: u64,
    /// Members that have not replied; empty until the ring has delivered the change.
    waiting: BTreeSet<NodeId>,
    errors: Vec<String>,
    /// Set once the ring has delivered the change.
    deadline: Option<Instant>,
}

impl Secrets {
    fn know(&mut self, place: &Place, at_ms: u64) {
        let newest = self.newest.entry(place.clone()).or_default();
        *newest = at_ms.max(*newest);
    }

    fn note_recent(&mut self, cx: &Context<'_>, change: &Change) {
        self.recent.retain(|place, until| *until > cx.now && *place != change.place);
        if change.value.is_some() {
            self.recent.insert(change.place.clone(), cx.now + MARK_TIME);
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
        self.count += 1;
        // A random base keeps replies to an earlier incarnation from matching these numbers.
        let first = Rng::new(cx.setup.incarnation.0).next_u64();
        let number = first.wrapping_add(self.count);
        let asked =
            PendingChange { client, waiting: BTreeSet::new(), errors: Vec::new(), deadline: None };
        self.asked.insert(number, asked);
        let at_ms = cx.wall_ms;
        self.effects.push_back(Effect::Broadcast(SecretMessage::Keep { number, at_ms, change }));
    }

    /// Checks that a change made now is newer than every earlier one on all members: a quorate partition
    /// whose members have compared their secrets knows every acknowledged change. All members reach the same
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
        if !self.compared {
            let reason =
                "the members are synchronizing their secrets after a membership change: try again";
            return Err(reason.to_owned());
        }
        Ok(())
    }

    pub(crate) fn delivered(&mut self, cx: &Context<'_>, sender: NodeId, message: SecretMessage) {
        match message {
            SecretMessage::Keep { number, at_ms, change } => {
                if sender == cx.setup.local
                    && let Some(asked) = self.asked.get_mut(&number)
                {
                    asked.deadline = Some(cx.now + KEEP_TIME);
                    asked.waiting = cx.view.members.iter().copied().collect();
                }
                match change.check().and_then(|()| self.may_change(cx)) {
                    Ok(()) => {
                        // A clock that is behind must not make the latest change look old.
                        let newest = self.newest.entry(change.place.clone()).or_default();
                        let at_ms = at_ms.max(newest.saturating_add(1));
                        *newest = at_ms;
                        self.note_recent(cx, &change);
                        self.doubtful.remove(&change.place);
                        let job = SecretJob::Keep { asker: sender, number, at_ms, change };
                        self.effects.push_back(Effect::Run(job));
                    }
                    Err(error) => self.stored(sender, number, Some(error)),
                }
            }
            SecretMessage::Kept { asker, number, error } if asker == cx.setup.local => {
                let name = cx.setup.nodes.get(&sender).cloned().unwrap_or_default();
                if let Some(asked) = self.asked.get_mut(&number) {
                    asked.waiting.remove(&sender);
                    asked.errors.extend(error.map(|e| format!("node {name}: {e}")));
                }
                self.reply_if_complete(number);
            }
            SecretMessage::Kept { .. } => {}
            SecretMessage::Have { view, secrets } => {
                if view == cx.view.id {
                    for (place, at_ms) in &secrets {
                        self.know(place, *at_ms);
                    }
                    self.had.insert(sender, secrets.into_iter().collect());
                    self.compare(cx);
                }
            }
            SecretMessage::Fill { at_ms, change } => {
                self.undelivered.remove(&change.place);
                if sender != cx.setup.local && change.check().is_ok() && change.value.is_some() {
                    self.know(&change.place, at_ms);
                    if self.is_disk_stalled {
                        self.lacking.remove(&change.place);
                    }
                    self.effects.push_back(Effect::Run(SecretJob::Fill { at_ms, change }));
                    self.report_synced();
                }
            }
        }
    }

    /// Called once the CIB is in sync. Members that have just merged first exchange their lists of secrets.
    pub(crate) fn cib_synced(&mut self, cx: &Context<'_>, seen: Vec<Seen>) {
        if self.compared || !cx.setup.encrypted {
            return self.effects.push_back(Effect::Synced(seen));
        }
        self.synced = Some(seen);

        let mut places = marked(cx.store.doc(), cx.time);
        places.extend(crm_procedures::demands::secrets(cx.setup.workloads, cx.store.doc()));
        // Only a node that joins can lack it, so a failover does not wait for the disk.
        let may_have_witness = cx.setup.expected_votes > cx.setup.votes.values().sum();
        if may_have_witness && cx.view.transitional_members != cx.view.members {
            places.push(Place::of_witness());
        }
        if cx.view.transitional_members != cx.view.members
            && cib_model::remote_nodes(cx.store.doc().root()).next().is_some()
        {
            places.push(Place::of_remote_key());
        }
        self.recent.retain(|_, until| *until > cx.now);
        places.extend(self.recent.keys().cloned());
        places.sort();
        places.dedup();

        if places.is_empty() {
            self.found(cx, cx.view.id, Vec::new());
        } else {
            let job = SecretJob::Look { view: cx.view.id, places };
            self.effects.push_back(Effect::Run(job));
            self.sync_deadline = Some(cx.now + FILL_TIME);
        }
    }

    /// Handles the result of [`SecretJob::Look`].
    pub(crate) fn found(&mut self, cx: &Context<'_>, view: u64, secrets: Vec<(Place, u64)>) {
        if view == cx.view.id {
            if !self.compared {
                self.sync_deadline = None;
            }
            self.effects.push_back(Effect::Broadcast(SecretMessage::Have { view, secrets }));
        }
    }

    /// Reports that this node's secrets are in sync, unless some are still missing.
    fn report_synced(&mut self) {
        if self.compared && self.lacking.is_empty() {
            self.sync_deadline = None;
            self.effects.extend(self.synced.take().map(Effect::Synced));
        }
    }

    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.asked.values().filter_map(|asked| asked.deadline).chain(self.sync_deadline).min()
    }

    /// Fails the changes that a member has not stored in time.
    fn expire_changes(&mut self, cx: &Context<'_>) {
        let mut expired = Vec::new();
        for (number, asked) in &mut self.asked {
            if asked.deadline.is_none_or(|at| at > cx.now) {
                continue;
            }
            for member in std::mem::take(&mut asked.waiting) {
                let name = cx.setup.nodes.get(&member).cloned().unwrap_or_default();
                asked.errors.push(format!(
                    "node {name} has not stored the change within {} s: check its state disk",
                    KEEP_TIME.as_secs()
                ));
            }
            expired.push(*number);
        }

        for number in expired {
            self.reply_if_complete(number);
        }
    }

    /// Continues without the secrets that were not received; agents that need them are not started here. All
    /// members wait for every list, so a node with an unresponsive disk reports an empty one.
    pub(crate) fn handle_timeout(&mut self, cx: &Context<'_>) {
        self.expire_changes(cx);
        if self.sync_deadline.is_none_or(|at| at > cx.now) {
            return;
        }
        if !self.compared {
            let text = format!(
                "reading this node's secrets from disk timed out after {} s, so the node joins as if it \
                 had none: check the disk",
                FILL_TIME.as_secs()
            );
            self.effects.push_back(Effect::Log(Level::Warning, text));
            self.is_disk_stalled = true;
            return self.found(cx, cx.view.id, Vec::new());
        }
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
        let had = &self.had;
        if !cx.view.members.iter().all(|id| had.contains_key(id)) {
            return;
        }
        let Some(own) = had.get(&cx.setup.local) else { return };
        let places: BTreeSet<&Place> = had.values().flat_map(BTreeMap::keys).collect();
        let (mut lacking, mut wanted) = (BTreeSet::new(), Vec::new());
        self.undelivered.clear();
        for place in places {
            let newest = had.values().filter_map(|has| has.get(place)).max();
            let has_it = |has: &BTreeMap<Place, u64>| has.get(place) == newest;
            let sender = had.iter().find(|(_, has)| has_it(has)).map(|(id, _)| *id);
            if !had.values().all(has_it) {
                self.undelivered.insert(place.clone());
            }
            if !has_it(own) {
                lacking.insert(place.clone());
            } else if sender == Some(cx.setup.local) && !had.values().all(has_it) {
                wanted.extend(newest.map(|at_ms| (place.clone(), *at_ms)));
            }
        }
        self.warn_of_outdated_values(cx);
        self.compared = true;
        self.sync_deadline = (!lacking.is_empty()).then(|| cx.now + FILL_TIME);
        self.lacking = lacking;
        if !wanted.is_empty() {
            self.effects.push_back(Effect::Run(SecretJob::Read { places: wanted }));
        }
        self.report_synced();
    }

    /// A change was stored by nodes with a majority of the votes. If the members that can read a secret have
    /// fewer, an absent node may be the only one with its newest value.
    fn warn_of_outdated_values(&mut self, cx: &Context<'_>) {
        let is_absent =
            |id: &NodeId| cx.setup.nodes.contains_key(id) && !cx.view.members.contains(id);
        for suspects in self.doubtful.values_mut() {
            suspects.retain(is_absent);
        }

        let absent_ids = BTreeSet::from_iter(cx.setup.nodes.keys().copied().filter(is_absent));
        let absent = Vec::from_iter(absent_ids.iter().map(|id| cx.setup.nodes[id].as_str()));
        if absent.is_empty() {
            return;
        }

        let places: BTreeSet<&Place> = self.had.values().flat_map(BTreeMap::keys).collect();
        for place in places {
            let holders = self.had.iter().filter(|(_, has)| has.contains_key(place));
            let votes: u32 = holders.clone().filter_map(|(id, _)| cx.setup.votes.get(id)).sum();
            if holders.count() == self.had.len() || 2 * votes > cx.setup.expected_votes {
                continue;
            }
            let text = format!(
                "the secret value of {place} may be outdated, because a member has no intact copy: start {}, \
                 or set the secret again",
                absent.join(", ")
            );
            self.effects.push_back(Effect::Log(Level::Warning, text));
            self.doubtful.insert(place.clone(), absent_ids.clone());
        }
    }

    /// The attribute from which the health learns of the values that may be outdated.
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

    /// Handles one result of [`SecretJob::Read`].
    pub(crate) fn read(&mut self, at_ms: u64, change: Change) {
        self.effects.push_back(Effect::Broadcast(SecretMessage::Fill { at_ms, change }));
    }

    /// Handles the result of [`SecretJob::Fill`].
    pub(crate) fn filled(&mut self, place: &Place, error: Option<String>) {
        // After an error, waiting any longer would not help.
        let was_lacking = self.lacking.remove(place);
        self.report_synced();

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

    /// Reports the local result of a change.
    pub(crate) fn stored(&mut self, asker: NodeId, number: u64, error: Option<String>) {
        self.effects.push_back(Effect::Broadcast(SecretMessage::Kept { asker, number, error }));
    }

    /// Stops waiting for members that have left or are outside the transitional set; the latter may have
    /// replied in another view.
    pub(crate) fn view_changed(&mut self, cx: &Context<'_>) {
        self.synced = None;
        self.had.clear();
        self.lacking.clear();
        self.sync_deadline = None;
        self.is_disk_stalled = false;

        // The member that was to send a value may have left.
        if !self.undelivered.is_empty() {
            self.compared = false;
        }

        let ours = &cx.view.transitional_members;
        self.compared &= cx.view.members.iter().all(|id| ours.contains(id));
        let stayed: BTreeSet<NodeId> =
            cx.view.members.iter().copied().filter(|id| ours.contains(id)).collect();
        let mut numbers = Vec::new();
        for (number, asked) in &mut self.asked {
            let before = asked.waiting.len();
            for lost in asked.waiting.difference(&stayed) {
                let name = cx.setup.nodes.get(lost).cloned().unwrap_or_default();
                asked.errors.push(format!("node {name} was lost before it responded"));
            }
            asked.waiting.retain(|id| stayed.contains(id));
            if asked.waiting.len() < before {
                numbers.push(*number);
            }
        }
        numbers.into_iter().for_each(|number| self.reply_if_complete(number));
    }

    fn fail(&mut self, client: u64, code: i32, reason: &str) {
        let response = Response::Failed { code, reason: reason.to_owned() };
        self.effects.push_back(Effect::Reply(client, response));
    }

    fn reply_if_complete(&mut self, number: u64) {
        if !self.asked.get(&number).is_some_and(|asked| asked.waiting.is_empty()) {
            return;
        }
        let Some(PendingChange { client, errors, .. }) = self.asked.remove(&number) else {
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
fn marked(cib: &Doc, now: Time) -> Vec<Place> {
    // Fast path: most configurations have no secrets, and building the model is slower.
    if !cib_model::has_resource_value(cib.root(), MARK) {
        return Vec::new();
    }
    let model = Model::from_doc(&Arc::new(cib.clone()), now);
    let mut found = Vec::new();
    let mut defs: Vec<&Arc<ResourceDef>> = model.resources.iter().collect();
    while let Some(def) = defs.pop() {
        defs.extend(&def.children);
        let pairs = def.params.0.iter().flat_map(|block| &block.pairs);
        let names = pairs.filter(|pair| &*pair.value == MARK).map(|pair| &*pair.name);
        found.extend(names.filter_map(|name| Place::new(&def.id, name).ok()));
    }
    found
}
