//! Makes the replicas converge on one table and detects divergence.
//!
//! When a view begins, every member broadcasts its own node's values. Their union is the new table, to which
//! the changes since the start of the view are applied. The table thus depends only on the broadcasts in the
//! view and is identical on all members, regardless of their previous state. Membership in the previous view
//! guarantees nothing: the node may have been partitioned or paused while the others continued.
//!
//! If all members are in the same transitional set, their tables must already be equal. A mismatch is a bug,
//! and is logged and corrected.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use membership_base::Instant;

use crate::{Attribute, Attributes, Change, Dampening, Effect, Message, Unwritten, Update};

/// Maximum size of the changes kept until all members have broadcast their values. Beyond that each
/// member keeps its own table; they are compared again in the next view.
const CHANGES_MAX: usize = 64 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Merge {
    /// The values broadcast by each member so far.
    told: BTreeMap<String, Vec<Update>>,
    /// The members in `told` whose previous view had quorum.
    quorate: BTreeSet<String>,
    /// The flag that this member broadcast.
    was_quorate: bool,
    /// The values expected if all members have the same table; `None` if they may differ.
    expected: Option<BTreeMap<String, Vec<Update>>>,
    /// The changes since the view began.
    changes: Vec<Message>,
    /// Approximate size of `changes`.
    bytes: usize,
}

impl Attributes {
    /// A digest of the whole table, if all members of the view have the same one.
    pub fn agreed(&self) -> Option<u64> {
        let mut digest = DefaultHasher::new();
        // Members that joined later do not know about attributes without values.
        for (name, attribute) in self.table.iter().filter(|(_, a)| !a.values.is_empty()) {
            (name, attribute).hash(&mut digest);
        }
        self.merge.is_none().then(|| digest.finish())
    }

    pub(crate) fn view(
        &mut self,
        id: u64,
        members: Vec<String>,
        nodes: &[String],
        speaker: Option<&str>,
        apart: bool,
        was_quorate: bool,
    ) {
        let members: BTreeSet<String> = members.into_iter().collect();
        if id == self.view && members == self.members {
            return; // only the quorum state has changed
        }
        let stays = |node: &String| members.contains(node) || !nodes.contains(node);
        for attribute in self.table.values_mut() {
            attribute.values.retain(|node, _| stays(node));
        }
        self.table.retain(|_, a| !a.values.is_empty());
        for unwritten in self.unwritten.values_mut() {
            unwritten.nodes.retain(stays);
        }
        // An interrupted merge leaves the table unchanged.
        let was_quorate = self.merge.as_ref().map_or(was_quorate, |merge| merge.was_quorate);
        let same = self.merge.is_none() && !apart;
        let all = self.table.values().flat_map(|attribute| attribute.values.keys());
        let remote: BTreeSet<&String> = all.filter(|node| !members.contains(*node)).collect();
        // The speaker may have joined last and not have received the remote nodes' values yet.
        let all_speak = self.merge.is_some();
        let told_by = |member: &str| {
            let others = remote.iter().filter(|_| all_speak || speaker == Some(member));
            let others = others.flat_map(|node| self.values_of(node));
            self.values_of(member).into_iter().chain(others).collect::<Vec<_>>()
        };
        let of = |node: &String| (node.clone(), told_by(node));
        let expected = same.then(|| members.iter().map(of).collect());
        let values = told_by(&self.local);
        (self.view, self.members) = (id, members);
        let (told, quorate, changes, bytes) = Default::default();
        self.merge = Some(Merge { told, quorate, was_quorate, expected, changes, bytes });
        self.effects.push_back(Effect::Broadcast(Message::Own { view: id, values, was_quorate }));
    }

    pub(crate) fn values_of(&self, node: &str) -> Vec<Update> {
        let of = |(name, a): (&String, &Attribute)| {
            Some(Update {
                dampening: Dampening::Set(a.dampen_ms),
                private: a.private,
                set: a.set.clone(),
                utilization: a.utilization,
                ..Update::set(node, name, a.values.get(node)?)
            })
        };
        self.table.iter().filter_map(of).collect()
    }

    /// Keeps a change to be applied to the common table.
    pub(crate) fn remember(&mut self, change: &Message) {
        let Some(merge) = &mut self.merge else { return };
        merge.bytes = merge.bytes.saturating_add(size(change));
        if merge.bytes <= CHANGES_MAX {
            merge.changes.push(change.clone());
            return;
        }
        let told = &merge.told;
        let silent: Vec<&str> =
            self.members.iter().filter(|m| !told.contains_key(*m)).map(String::as_str).collect();
        let text = format!(
            "no node attributes were received from {}, and too many changes are queued to keep waiting: \
             members may have different values until the membership changes; restart the daemon there",
            silent.join(", ")
        );
        self.merge = None;
        self.effects.push_back(Effect::Error(text));
    }

    pub(crate) fn told(
        &mut self,
        now: Instant,
        sender: String,
        view: u64,
        values: Vec<Update>,
        was_quorate: bool,
    ) {
        let Some(merge) = self.merge.as_mut().filter(|_| view == self.view) else { return };
        if !self.members.contains(&sender) {
            return;
        }
        merge.quorate.extend(was_quorate.then(|| sender.clone()));
        merge.told.insert(sender, values);
        if merge.told.len() < self.members.len() {
            return;
        }
        let Some(merge) = self.merge.take() else { return };
        if merge.expected.as_ref() == Some(&merge.told) {
            return;
        }
        if let Some(expected) = &merge.expected {
            self.report(expected, &merge.told);
        }
        self.rebuild(now, merge);
    }

    fn report(
        &mut self,
        expected: &BTreeMap<String, Vec<Update>>,
        told: &BTreeMap<String, Vec<Update>>,
    ) {
        let differs = told.iter().filter(|(node, values)| expected.get(*node) != Some(values));
        let nodes: Vec<&str> = differs.map(|(node, _)| node.as_str()).collect();
        let text = format!(
            "the local copy of the node attributes of {} differs from that node's, although both applied \
             the same changes: using that node's values; this is a bug, please report it with the logs of \
             all members",
            nodes.join(", ")
        );
        self.effects.push_back(Effect::Error(text));
    }

    fn rebuild(&mut self, now: Instant, merge: Merge) {
        let old = std::mem::take(&mut self.table);
        for (node, values) in merge.told {
            // Only values of remote nodes are accepted from other nodes, and a member without quorum has
            // missed changes.
            let speaks = merge.quorate.is_empty() || merge.quorate.contains(&node);
            let own = |u: &Update| u.node == node || (speaks && !self.members.contains(&u.node));
            for update in values.into_iter().filter(own).collect::<Vec<_>>() {
                self.apply(now, update);
            }
        }
        merge.changes.into_iter().for_each(|change| self.change(now, change));
        // The CIB may be from another partition: rewrite this replica's previous attributes too, and remove
        // those that no member has any more.
        self.mark_all(now);
        for (name, attribute) in old {
            let gone = |node: &&String| self.get(node, &name).is_none();
            let gone: BTreeSet<String> = attribute.values.keys().filter(gone).cloned().collect();
            if self.writer && !attribute.private && !gone.is_empty() {
                let new = Unwritten::new(&attribute, now);
                self.unwritten.entry(name).or_insert(new).nodes.extend(gone);
            }
        }
    }
}

fn size(message: &Message) -> usize {
    let of = |u: &Update| {
        let value = if let Change::Set(value) = &u.change { value.len() } else { 0 };
        size_of::<Update>() + u.name.len() + u.node.len() + value
    };
    match message {
        Message::Update(updates) | Message::Own { values: updates, .. } => {
            updates.iter().map(of).sum()
        }
        Message::Clear { node, prefix } => size_of::<Message>() + node.len() + prefix.len(),
    }
}
