//! One node's copy of the incident log, and the exchange of what members have missed.
//!
//! The first sound member of a view is the author of the events that all members see, and broadcasts them. After a
//! membership change, every member broadcasts an inventory of its events and recent history entries. The first
//! holder of an item that any member lacks then sends it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::Hasher;
use std::mem;

use fnv::FnvHasher;
use serde::{Deserialize, Serialize};

use super::filter::Filter;
use super::retention;
use super::serving::{Finding, Watch};
use super::{Event, HOST, Kind};

/// Maximum number of events. The oldest of the most frequent kinds are dropped first.
pub const EVENTS_MAX: usize = 5000;
/// Maximum size of all events, and of the history entries that a member sends in one exchange.
pub const BYTES_MAX: usize = 4 << 20;
/// Maximum number of events in a message.
const BATCH_MAX: usize = 64;
/// Delay of the exchange that follows every membership change, so that it does not compete with a failover. A
/// join also causes an immediate exchange, which lacks the transition that is still running.
const EXCHANGE_DELAY_MS: u64 = 5000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Hashes of the sender's events and recent history entries.
    Inventory {
        view: u64,
        delayed: bool,
        items: Vec<u64>,
    },
    Events(Vec<Event>),
    /// A history entry: its id and its JSON.
    Entry(String, String),
}

#[derive(Clone, Debug, Default)]
pub struct View {
    pub id: u64,
    /// In the same order on all members.
    pub members: Vec<String>,
    /// The members that shared the previous view with this node, in the same order.
    pub transitional: Vec<String>,
}

#[derive(Clone, Debug)]
pub enum Input {
    View(View),
    /// Something that all members see.
    Shared(Kind),
    /// All members have learned whether a service is available on a node.
    Found {
        resource: String,
        node: String,
        finding: Finding,
    },
    /// Something that only this node knows.
    Local(Kind),
    /// The clock that dates the inputs has taken a step.
    ClockStep {
        by_ms: i64,
    },
    Delivered {
        sender: String,
        message: Message,
    },
    /// The result of [`Effect::ReadHistory`]: ids and JSON, oldest first.
    History {
        delayed: bool,
        entries: Vec<(String, String)>,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub enum Effect {
    Broadcast(Message),
    Store(Event),
    /// Stored events have changed: replace them all with [`Replica::events`].
    StoreAll,
    /// Store a history entry that this node has missed.
    StoreEntry(String),
    /// Send [`Input::History`] before any other input.
    ReadHistory {
        delayed: bool,
    },
    /// Send the output of a resource since this time as [`Input::Local`].
    ReadOutput {
        resource: String,
        since_ms: u64,
    },
}

/// The time, the author and the sequence number of an event.
type Key = (u64, String, u64);

pub struct Replica {
    local: String,
    view: View,
    events: BTreeMap<Key, Event>,
    bytes: usize,
    sequence: u64,
    /// `None` if it must be rebuilt from the events.
    filter: Option<Filter>,
    /// Events added since the filter was built.
    filter_age: usize,
    watch: Watch,
    /// The members that have to leave for a partial fault. Their own logs may hang with their disks.
    unsound: BTreeSet<String>,
    unsent: Vec<Event>,
    /// The keys of the events since the daemon's start, as long as no other node can have seen them. Their dates can
    /// still be corrected: a clock is often wrong just after a boot.
    unshared: Option<Vec<Key>>,
    /// The inventories of the immediate and the delayed exchange, by sender.
    inventories: [BTreeMap<String, BTreeSet<u64>>; 2],
    /// The history entries of the current exchange, and the ids of those that this node has.
    entries: Vec<(String, String)>,
    entry_ids: BTreeSet<String>,
    /// The time of the last view, until the delayed exchange begins.
    view_ms: Option<u64>,
    effects: VecDeque<Effect>,
}

impl Replica {
    pub fn new(local: &str, stored: impl IntoIterator<Item = Event>) -> Replica {
        let mut replica = Replica {
            local: local.to_owned(),
            view: View::default(),
            events: BTreeMap::new(),
            bytes: 0,
            sequence: 0,
            filter: None,
            filter_age: 0,
            watch: Watch::default(),
            unsound: BTreeSet::new(),
            unsent: Vec::new(),
            unshared: Some(Vec::new()),
            inventories: Default::default(),
            entries: Vec::new(),
            entry_ids: BTreeSet::new(),
            view_ms: None,
            effects: VecDeque::new(),
        };
        for event in stored {
            replica.insert(event);
        }
        replica.make_room();
        replica.effects.clear();
        replica
    }

    /// All events, oldest first.
    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.events.values()
    }

    /// Handles an input at a wall-clock time in milliseconds.
    pub fn handle(&mut self, at_ms: u64, input: Input) {
        match input {
            Input::View(view) => {
                for node in self.view.members.iter().filter(|node| !view.members.contains(node)) {
                    self.watch.forget(node);
                }
                if (view.id, &view.members) != (self.view.id, &self.view.members) {
                    self.inventories = Default::default();
                    self.view_ms = (view.members.len() > 1).then_some(at_ms);
                    if view.members.len() > view.transitional.len() {
                        self.effects.push_back(Effect::ReadHistory { delayed: false });
                    }
                }
                self.unsound.retain(|node| view.transitional.contains(node));
                if view.members.len() > 1 {
                    self.unshared = None;
                }
                self.view = view;
            }
            Input::Shared(kind) => self.observe(at_ms, kind),
            Input::Found { resource, node, finding } => {
                if let Some(operation) = self.watch.note(at_ms, (resource, node), finding) {
                    self.observe(at_ms, Kind::Operation(operation));
                }
            }
            Input::Local(kind) => self.record(at_ms, kind),
            Input::ClockStep { by_ms } => self.redate_unshared(by_ms),
            Input::History { delayed, entries } => {
                let events = self.events().map(hash_of_event);
                let items = events.chain(entries.iter().map(|(id, _)| hash(id))).collect();
                self.entry_ids = entries.iter().map(|(id, _)| id.clone()).collect();
                self.entries = entries;
                let inventory = Message::Inventory { view: self.view.id, delayed, items };
                self.effects.push_back(Effect::Broadcast(inventory));
            }
            Input::Delivered { sender, message } => self.delivered(sender, message),
        }
    }

    /// Broadcasts the new events in batches, drops what exceeds the limits, and begins the delayed exchange if it is due. Call this whenever
    /// no input is waiting, and periodically while [`Replica::has_timer`].
    pub fn flush(&mut self, at_ms: u64) {
        for outage in self.watch.overdue(at_ms) {
            self.observe(at_ms, Kind::Operation(outage));
        }
        self.make_room();
        for batch in mem::take(&mut self.unsent).chunks(BATCH_MAX) {
            self.effects.push_back(Effect::Broadcast(Message::Events(batch.to_vec())));
        }
        if self.view_ms.take_if(|ms| at_ms.abs_diff(*ms) >= EXCHANGE_DELAY_MS).is_some() {
            self.effects.push_back(Effect::ReadHistory { delayed: true });
        }
    }

    pub fn has_timer(&self) -> bool {
        self.view_ms.is_some() || self.watch.has_timer()
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    fn observe(&mut self, at_ms: u64, kind: Kind) {
        if let Kind::Operation(op) = &kind
            && op.failure.is_some()
            && op.node == self.local
            && op.action != HOST
        {
            let (resource, since_ms) = (op.resource.clone(), at_ms.saturating_sub(op.ran_ms));
            self.effects.push_back(Effect::ReadOutput { resource, since_ms });
        }
        if let Kind::Operation(op) = &kind
            && op.action == HOST
            && self.view.members.contains(&op.node)
        {
            self.unsound.insert(op.node.clone());
        }

        // A node that has just joined does not know which nodes the others have lost.
        let candidates = match kind {
            Kind::Members { .. } => &self.view.transitional,
            _ => &self.view.members,
        };
        let author =
            candidates.iter().find(|node| !self.unsound.contains(*node)).or(candidates.first());
        if author.is_none_or(|author| *author == self.local) {
            self.record(at_ms, kind);
        }
    }

    fn record(&mut self, at_ms: u64, kind: Kind) {
        self.sequence += 1;
        let event = Event { at_ms, author: self.local.clone(), sequence: self.sequence, kind };
        let filter = self.filter.get_or_insert_with(|| {
            let mut filter = Filter::default();
            self.events.values().for_each(|event| filter.note(event));
            filter
        });
        if filter.accepts(&event) {
            if self.view.members.len() > 1 {
                self.unsent.push(event.clone());
            }
            // A node that stays alone for long has had time to set its clock.
            self.unshared.take_if(|keys| keys.len() >= BATCH_MAX);
            if let Some(keys) = &mut self.unshared {
                keys.push(key_of(&event));
            }
            self.insert(event);
        }
    }

    fn redate_unshared(&mut self, by_ms: i64) {
        let Some(keys) = self.unshared.as_mut().filter(|keys| !keys.is_empty()) else { return };

        let events: Vec<Event> =
            keys.drain(..).filter_map(|key| self.events.remove(&key)).collect();
        for mut event in events {
            event.at_ms = event.at_ms.saturating_add_signed(by_ms);
            keys.push(key_of(&event));
            self.events.insert(key_of(&event), event);
        }
        self.filter = None;
        self.effects.push_back(Effect::StoreAll);
    }

    fn insert(&mut self, event: Event) {
        let key = key_of(&event);
        if self.events.contains_key(&key) {
            return;
        }
        // Rebuilding also bounds the filter's size.
        self.filter_age += 1;
        let is_newest = self.events.last_key_value().is_none_or(|(last, _)| *last < key);
        match &mut self.filter {
            Some(filter) if is_newest && self.filter_age < EVENTS_MAX => filter.note(&event),
            _ => (self.filter, self.filter_age) = (None, 0),
        }
        self.bytes += event.size();
        self.effects.push_back(Effect::Store(event.clone()));
        self.events.insert(key, event);
    }

    /// Drops events until the limits hold again.
    fn make_room(&mut self) {
        let excess_events = self.events.len().saturating_sub(EVENTS_MAX);
        let excess_bytes = self.bytes.saturating_sub(BYTES_MAX);
        if excess_events == 0 && excess_bytes == 0 {
            return;
        }

        let events: Vec<&Event> = self.events.values().collect();
        let dropped = retention::least_valuable(&events, excess_events, excess_bytes);
        let keys: Vec<_> = dropped.into_iter().map(key_of).collect();
        for key in keys {
            if let Some(event) = self.events.remove(&key) {
                self.bytes -= event.size();
            }
        }
    }

    fn delivered(&mut self, sender: String, message: Message) {
        match message {
            Message::Events(events) => {
                for event in events {
                    self.insert(event);
                }
            }
            Message::Entry(id, json) => {
                if self.entry_ids.len() < EVENTS_MAX && self.entry_ids.insert(id) {
                    self.effects.push_back(Effect::StoreEntry(json));
                }
            }
            Message::Inventory { view, delayed, items } if view == self.view.id => {
                let all = &mut self.inventories[usize::from(delayed)];
                all.insert(sender, items.into_iter().collect());
                if self.view.members.iter().all(|member| all.contains_key(member)) {
                    let all = mem::take(all);
                    self.send_missing(&all);
                }
                if self.view_ms.is_none() && self.inventories[1].is_empty() && delayed {
                    self.entries = Vec::new();
                }
            }
            Message::Inventory { .. } => {}
        }
    }

    fn send_missing(&mut self, inventories: &BTreeMap<String, BTreeSet<u64>>) {
        let is_due = |item: u64| {
            let holder = inventories.iter().find(|(_, items)| items.contains(&item));
            holder.is_some_and(|(name, _)| *name == self.local)
                && inventories.values().any(|items| !items.contains(&item))
        };
        self.unsent
            .extend(self.events.values().filter(|event| is_due(hash_of_event(event))).cloned());
        let mut bytes = 0;
        let due = self.entries.iter().rev().filter(|(id, _)| is_due(hash(id)));
        let due = due.take_while(|(_, json)| {
            bytes += json.len();
            bytes <= BYTES_MAX
        });
        let due: Vec<_> = due.map(|(id, json)| Message::Entry(id.clone(), json.clone())).collect();
        self.effects.extend(due.into_iter().rev().map(Effect::Broadcast));
    }
}

fn key_of(event: &Event) -> Key {
    (event.at_ms, event.author.clone(), event.sequence)
}

fn hash_of_event(event: &Event) -> u64 {
    hash(&format!("{} {} {}", event.at_ms, event.author, event.sequence))
}

/// FNV-1a, which is the same in every release.
fn hash(text: &str) -> u64 {
    let mut hasher = FnvHasher::default();
    hasher.write(text.as_bytes());
    hasher.finish()
}
