//! Transient node attributes: one replica of a table that every node holds.
//!
//! Changes travel in the ring's total order, so all members compute the same table. One member, the
//! writer, copies changes to the CIB's `<status>`, delayed by each attribute's dampening
//! (`attrd_updater -d`). A node's values are removed when it leaves the membership. At the
//! beginning of every view each node broadcasts its own values, as the authority on itself, and
//! replicas are compared (`merge`). Remote nodes have no replica: one of the members that came together
//! speaks for them, and their values stay until somebody removes them.

#![forbid(unsafe_code)]

mod log;
mod merge;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use membership_base::Instant;
use serde::{Deserialize, Serialize};

use merge::Merge;

/// The change of a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Set it.
    Set(String),
    /// Add this much, starting at 0 if it was not a number; limited to INFINITY.
    Add(i32),
    /// Remove it.
    Delete,
    /// Keep it; only the attribute's dampening changes.
    Keep,
}

impl Change {
    /// The new value in place of `old`: `None` to keep it, `Some(None)` to remove it.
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

/// How long an attribute waits for further changes before it is written to the CIB, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dampening {
    /// As before; a new attribute does not wait.
    Keep,
    /// So long if the attribute is new.
    Initial(u64),
    /// So long from now on.
    Set(u64),
}

/// A change as it is broadcast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// The attribute.
    pub name: String,
    /// The name of the node that it describes.
    pub node: String,
    /// The change of the value.
    pub change: Change,
    /// The attribute's dampening.
    pub dampening: Dampening,
    /// Never written to the CIB.
    pub private: bool,
    /// The id of its block, if not the default one.
    pub set: Option<String>,
    /// A new attribute is a capacity of the node (`utilization`).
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
        /// The values.
        values: Vec<Update>,
        /// Whether the sender's previous view had quorum.
        was_quorate: bool,
    },
    /// Removes all of a node's attributes whose name starts with the prefix (all if empty).
    Clear {
        /// The node.
        node: String,
        /// The prefix.
        prefix: String,
    },
}

/// Inputs of a replica.
#[derive(Clone, Debug)]
pub enum Input {
    /// A new membership.
    View {
        /// Its number.
        id: u64,
        /// The nodes' names.
        members: Vec<String>,
        /// The names of all nodes of the cluster. All others are remote nodes.
        nodes: Vec<String>,
        /// The member that speaks for remote nodes among those that this node came with.
        speaker: Option<String>,
        /// Whether a member did not continue with this node from the end of the previous view, so
        /// that its table may differ.
        apart: bool,
        /// Whether the previous view had quorum.
        was_quorate: bool,
    },
    /// A message in the total order, with its sender's name.
    Delivered(String, Message),
    /// Whether this node writes to the CIB from now on.
    Writer(bool),
    /// Write everything again, because the CIB was replaced or somebody requested it.
    Refresh,
    /// The members' attributes in the CIB, which may be outdated: those not in the table are to be
    /// removed there.
    Stored(Vec<Written>),
}

/// Effects for the driver to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Broadcast this message.
    Broadcast(Message),
    /// Write these values to the CIB's `<status>`.
    Write(Vec<Written>),
    /// A problem that an operator should know about.
    Error(String),
    /// A line for the log, about a change that this node writes to the CIB.
    Log(String),
}

/// One value for the CIB.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The node.
    pub node: String,
    /// The attribute.
    pub name: String,
    /// Its value, `None` to remove it.
    pub value: Option<String>,
    /// The id of its block, if not the default one.
    pub set: Option<String>,
    /// The block is `utilization` instead of `instance_attributes`.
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
    /// What the members broadcast at the beginning of the view; until all have, tables may differ.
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

    /// Takes over what [`Attributes::own`] returned in an earlier daemon, except for values that are already set.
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

    /// To be called when the time of [`Attributes::poll_timeout`] has come.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.write_due(now);
    }

    /// The next effect.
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

    /// As in Pacemaker, a new delay writes the changes that are waiting. Agents rely on this to delete a
    /// dampened attribute at once.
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
