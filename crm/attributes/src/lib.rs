//! Transient node attributes: one replica of a table that every node holds.
//!
//! Changes are delivered in the ring's total order, so all members compute the same table. One member, the
//! writer, copies changes to the CIB's `<status>`, delayed by each attribute's dampening (`attrd_updater
//! -d`). A node's values are removed when it leaves the membership. At the start of every view each node
//! broadcasts its own values, which are authoritative, and replicas are compared (`merge`). Remote nodes have
//! no replica: one member of each transitional set (the speaker) broadcasts their values, which persist until
//! they are explicitly removed.

#![forbid(unsafe_code)]

mod log;
mod merge;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use membership_base::Instant;
use serde::{Deserialize, Serialize};

use merge::Merge;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    Set(String),
    /// Increment, treating a non-numeric value as 0; capped at INFINITY.
    Add(i32),
    Delete,
    /// Keep the value; only the attribute's dampening changes.
    Keep,
}

impl Change {
    /// Applies the change to `old`. Returns `None` to keep the value and `Some(None)` to remove it.
    pub fn result(&self, old: Option<&String>) -> Option<Option<String>> {
        match self {
            Change::Keep => None,
            Change::Delete => Some(None),
            Change::Set(value) => Some(Some(value.clone())),
            Change::Add(n) => Some(Some(add(old.map(String::as_str), *n))),
        }
    }

    /// Parses a value as accepted by `attrd_updater --update`: `value++` and `value+=N` are
    /// increments (`attrd_updater(8)`, "--update").
    pub fn parse(value: &str) -> Change {
        if value == "value++" {
            return Change::Add(1);
        }
        match value.strip_prefix("value+=").and_then(|n| n.parse().ok()) {
            Some(n) => Change::Add(n),
            None => Change::Set(value.to_owned()),
        }
    }
}

/// Delay in milliseconds before changes of an attribute are written to the CIB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dampening {
    /// Keep the current delay; a new attribute has none.
    Keep,
    /// Set the delay only if the attribute is new.
    Initial(u64),
    /// Set the delay.
    Set(u64),
}

/// A change in its broadcast form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub name: String,
    /// The name of the node that the attribute belongs to.
    pub node: String,
    pub change: Change,
    pub dampening: Dampening,
    /// Never written to the CIB.
    pub private: bool,
    /// The id of the attribute set, if not the default.
    pub set: Option<String>,
    /// Create a new attribute as a `utilization` attribute.
    pub utilization: bool,
}

impl Update {
    /// Sets `name` of `node` immediately.
    pub fn set(node: &str, name: &str, value: &str) -> Update {
        Update::new(node, name, Change::Set(value.to_owned()))
    }

    /// Changes `name` of `node` immediately.
    pub fn new(node: &str, name: &str, change: Change) -> Update {
        Update {
            name: name.to_owned(),
            node: node.to_owned(),
            change,
            dampening: Dampening::Keep,
            private: false,
            set: None,
            utilization: false,
        }
    }
}

/// Messages between replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Changes, applied in this order.
    Update(Vec<Update>),
    /// All values of the sender's own node at the beginning of a view.
    Own {
        /// The view's number; ignored in any other view.
        view: u64,
        values: Vec<Update>,
        /// Whether the sender's previous view had quorum.
        was_quorate: bool,
    },
    /// Removes all of a node's attributes whose name starts with the prefix (all if empty).
    Clear { node: String, prefix: String },
}

/// Inputs of a replica.
#[derive(Clone, Debug)]
pub enum Input {
    /// A new membership.
    View {
        id: u64,
        members: Vec<String>,
        /// The names of all nodes of the cluster. All others are remote nodes.
        nodes: Vec<String>,
        /// The member of this node's transitional set that broadcasts the values of remote nodes.
        speaker: Option<String>,
        /// Whether any member is outside this node's transitional set, so that its table may differ.
        apart: bool,
        /// Whether the previous view had quorum.
        was_quorate: bool,
    },
    /// A message in the total order, with its sender's name.
    Delivered(String, Message),
    /// Whether this node writes to the CIB from now on.
    Writer(bool),
    /// Rewrite all attributes, on request or because the CIB was replaced.
    Refresh,
    /// The members' attributes in the CIB. Any that are not in the table are stale and are removed from the
    /// CIB.
    Stored(Vec<Written>),
}

/// Effects for the driver to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Broadcast this message.
    Broadcast(Message),
    /// Write these values to the CIB's `<status>`.
    Write(Vec<Written>),
    /// An error to report to the operator.
    Error(String),
    /// Log message about a change that this node writes to the CIB.
    Log(String),
}

/// One value for the CIB.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    pub node: String,
    pub name: String,
    /// `None` removes the attribute.
    pub value: Option<String>,
    /// The id of the attribute set, if not the default.
    pub set: Option<String>,
    /// Write to `utilization` instead of `instance_attributes`.
    pub utilization: bool,
}

#[derive(Clone, Debug, Default, Hash)]
struct Attribute {
    dampen_ms: u64,
    private: bool,
    set: Option<String>,
    utilization: bool,
    values: BTreeMap<String, String>,
}

/// Changes of an attribute that are not in the CIB yet; only the writer tracks them.
#[derive(Clone, Debug)]
struct Unwritten {
    nodes: BTreeSet<String>,
    due: Instant,
    /// See [`Written`]; the attribute itself may no longer exist.
    set: Option<String>,
    utilization: bool,
}

impl Unwritten {
    fn new(attribute: &Attribute, due: Instant) -> Unwritten {
        let Attribute { set, utilization, .. } = attribute;
        Unwritten { nodes: BTreeSet::new(), due, set: set.clone(), utilization: *utilization }
    }
}

/// The replica of one node.
#[derive(Clone, Debug)]
pub struct Attributes {
    local: String,
    members: BTreeSet<String>,
    table: BTreeMap<String, Attribute>,
    writer: bool,
    unwritten: BTreeMap<String, Unwritten>,
    /// State of the merge at the start of a view. Tables may differ until all members have broadcast their
    /// values.
    merge: Option<Merge>,
    /// The view's number.
    view: u64,
    effects: VecDeque<Effect>,
}

impl Attributes {
    /// Creates an empty table for the node `local`.
    pub fn new(local: &str) -> Attributes {
        Attributes {
            local: local.to_owned(),
            members: BTreeSet::new(),
            table: BTreeMap::new(),
            writer: false,
            unwritten: BTreeMap::new(),
            merge: None,
            view: 0,
            effects: VecDeque::new(),
        }
    }

    /// Sets an initial value of the local node; members learn it when a view begins.
    pub fn with_own(mut self, name: &str, value: &str) -> Attributes {
        let attribute = self.table.entry(name.to_owned()).or_default();
        attribute.values.insert(self.local.clone(), value.to_owned());
        self
    }

    /// The values of the local node.
    pub fn own(&self) -> Vec<Update> {
        self.values_of(&self.local)
    }

    /// Restores the values that [`Attributes::own`] returned in a previous daemon, except for those already
    /// set.
    pub fn restore(&mut self, own: Vec<Update>) {
        for update in own {
            if self.get(&self.local, &update.name).is_none() {
                self.apply(Instant(0), Update { node: self.local.clone(), ..update });
            }
        }
    }

    /// Takes one input; drain [`Attributes::poll_effect`] before the next.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::View { id, members, nodes, speaker, apart, was_quorate } => {
                self.view(id, members, &nodes, speaker.as_deref(), apart, was_quorate);
            }
            Input::Delivered(sender, Message::Own { view, values, was_quorate }) => {
                self.told(now, sender, view, values, was_quorate);
            }
            Input::Delivered(sender, change) => {
                self.remember(&change);
                self.log(&sender, &change);
                self.change(now, change);
            }
            Input::Writer(writer) => {
                let begins = writer && !self.writer;
                self.writer = writer;
                if begins {
                    self.mark_all(now);
                } else if !writer {
                    self.unwritten.clear();
                }
            }
            Input::Refresh => self.mark_all(now),
            Input::Stored(stored) => self.remove_stale(stored),
        }
        self.write_due(now);
    }

    /// Call when the deadline from [`Attributes::poll_timeout`] expires.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.write_due(now);
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When [`Attributes::handle_timeout`] should be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.unwritten.values().map(|u| u.due).min()
    }

    /// The value of attribute `name` of `node`.
    pub fn get(&self, node: &str, name: &str) -> Option<&str> {
        self.table.get(name)?.values.get(node).map(String::as_str)
    }

    /// Whether the attribute has been set, even if no node has a value for it any more.
    pub fn exists(&self, name: &str) -> bool {
        self.table.contains_key(name)
    }

    /// All values as (attribute, node, value).
    pub fn all(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.table.iter().flat_map(|(name, attribute)| {
            attribute.values.iter().map(move |(node, v)| (name.as_str(), node.as_str(), v.as_str()))
        })
    }

    fn change(&mut self, now: Instant, change: Message) {
        match change {
            Message::Update(updates) => updates.into_iter().for_each(|u| self.apply(now, u)),
            Message::Clear { node, prefix } => self.clear(now, &node, &prefix),
            Message::Own { .. } => {}
        }
    }

    fn clear(&mut self, now: Instant, node: &str, prefix: &str) {
        let names: Vec<String> =
            self.table.keys().filter(|name| name.starts_with(prefix)).cloned().collect();
        for name in names {
            self.apply(now, Update::new(node, &name, Change::Delete));
        }
    }

    fn apply(&mut self, now: Instant, update: Update) {
        let name = update.name;
        if update.change == Change::Keep && !self.table.contains_key(&name) {
            return;
        }
        if let Dampening::Set(ms) = update.dampening {
            self.flush_if_delay_changes(now, &name, ms);
        }
        let attribute = self.table.entry(name.clone()).or_insert_with(|| Attribute {
            dampen_ms: if let Dampening::Initial(ms) = update.dampening { ms } else { 0 },
            utilization: update.utilization,
            ..Attribute::default()
        });
        if let Dampening::Set(ms) = update.dampening {
            attribute.dampen_ms = ms;
        }
        attribute.private |= update.private;
        if update.set.is_some() {
            attribute.set = update.set;
        }
        let old = attribute.values.get(&update.node);
        let Some(new) = update.change.result(old) else { return };
        if old == new.as_ref() {
            return;
        }
        match new {
            Some(value) => attribute.values.insert(update.node.clone(), value),
            None => attribute.values.remove(&update.node),
        };
        let due = now + Duration::from_millis(attribute.dampen_ms);
        if self.writer && !attribute.private {
            let new = Unwritten::new(attribute, due);
            let nodes = self.unwritten.remove(&name).map(|unwritten| unwritten.nodes);
            let mut nodes = nodes.unwrap_or_default();
            nodes.insert(update.node);
            self.unwritten.insert(name, Unwritten { nodes, ..new });
        }
    }

    /// As in Pacemaker, changing the delay flushes pending changes. Agents rely on this to delete a dampened
    /// attribute immediately.
    fn flush_if_delay_changes(&mut self, now: Instant, name: &str, dampen_ms: u64) {
        if self.table.get(name).is_some_and(|attribute| attribute.dampen_ms != dampen_ms)
            && let Some(unwritten) = self.unwritten.get_mut(name)
        {
            unwritten.due = now;
            self.write_due(now);
        }
    }

    fn remove_stale(&mut self, stored: Vec<Written>) {
        let unknown = |w: &Written| self.get(&w.node, &w.name).is_none();
        let removed = |w| Written { value: None, ..w };
        let stale: Vec<_> = stored.into_iter().filter(unknown).map(removed).collect();
        if self.writer && !stale.is_empty() {
            self.effects.push_back(Effect::Write(stale));
        }
    }

    fn mark_all(&mut self, now: Instant) {
        if !self.writer {
            return;
        }
        for (name, attribute) in self.table.iter().filter(|(_, a)| !a.private) {
            let nodes = self.unwritten.remove(name).map(|unwritten| unwritten.nodes);
            let mut nodes = nodes.unwrap_or_default();
            nodes.extend(attribute.values.keys().cloned());
            self.unwritten
                .insert(name.clone(), Unwritten { nodes, ..Unwritten::new(attribute, now) });
        }
    }

    fn write_due(&mut self, now: Instant) {
        let due: Vec<String> =
            self.unwritten.iter().filter(|(_, u)| u.due <= now).map(|(n, _)| n.clone()).collect();
        let mut written = Vec::new();
        for name in due {
            let Some(unwritten) = self.unwritten.remove(&name) else { continue };
            let Unwritten { nodes, set, utilization, .. } = unwritten;
            for node in nodes {
                let value = self.get(&node, &name).map(str::to_owned);
                let (name, set) = (name.clone(), set.clone());
                written.push(Written { node, name, value, set, utilization });
            }
        }
        if !written.is_empty() {
            self.effects.push_back(Effect::Write(written));
        }
    }
}

/// Scores are limited to a million, which is written `INFINITY`.
const INFINITY: i64 = 1_000_000;

fn add(old: Option<&str>, n: i32) -> String {
    let old = match old {
        Some("INFINITY" | "+INFINITY") => INFINITY,
        Some(text) => text.parse().unwrap_or(0),
        None => 0,
    };
    match old.saturating_add(i64::from(n)) {
        sum if sum >= INFINITY => "INFINITY".to_owned(),
        sum => sum.to_string(),
    }
}

#[cfg(test)]
mod tests;
