//! CIB agreement at the start of a view: each member reports its state, all choose the winner by the same
//! rule, and all adopt it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use cib_xml::patch::{self, Positions};
use cib_xml::{Doc, Node, Style, digest};
use membership_base::NodeId;

use super::{Effect, Message, Phase, Store, lineage};
use crate::disk;
use crate::message::{Done, Evidence, Lineage, State};
use crate::provenance::Loss;
use crate::version::{Term, Version};

/// Maximum bytes buffered for a CIB received in parts. [`Doc::parse`] rejects a longer one, which is reported
/// after the last part.
const RECEIVED_BYTES_MAX: usize = 1 << 30;

/// The rest of a [`Message::Full`] whose leading parts may have been sent.
#[derive(Clone, Debug)]
pub(super) struct Unsent {
    xml: String,
    version: Version,
    done: Done,
    history: Vec<Lineage>,
}

impl Store {
    pub(super) fn broadcast_state(&mut self) {
        // The reservation goes first, so that all members know of it when they have all states.
        if self.has_reservation() {
            self.emit(Effect::Broadcast(Message::Reserved { generation: self.reserved }));
        }

        let state = State {
            view: self.view.id,
            version: self.version,
            digest: self.digest(),
            config_digest: self.config_digest(),
            term: self.term,
            committed: self.committed,
            lived: self.lived,
            met: self.met.iter().copied().collect(),
        };
        let message = Message::StateWithEvidence(state, Box::new(self.own_evidence()));
        self.emit(Effect::Broadcast(message));
    }

    /// The digest of the complete replicated state: the CIB, and the results of past writes.
    pub(super) fn digest(&self) -> String {
        let done = Message::Full {
            view: 0,
            xml: digest::v2_unfiltered(self.doc.root()),
            version: self.version,
            done: self.done.clone(),
            history: Vec::new(),
        };
        digest::md5_hex(&done.encode())
    }

    pub(super) fn config_digest(&self) -> String {
        disk::config_digest(&self.doc)
    }

    pub(super) fn on_state(&mut self, sender: NodeId, state: State, evidence: Evidence) {
        if state.view != self.view.id || !self.view.members.contains(&sender) {
            return;
        }
        let Phase::Comparing { states } = &mut self.phase else { return };

        states.insert(sender, state);
        self.evidence.insert(sender, evidence);

        // Any member may be the only one with an acknowledged change, so a majority of states is not enough.
        if states.len() < self.view.members.len() {
            return;
        }
        let states = std::mem::take(states);
        self.states_due = None;
        self.check_quorum(&states);
        self.choose_winner(&states);
    }

    /// Chooses the state that all members adopt. They all choose the same, because they have the same reports.
    fn choose_winner(&mut self, states: &BTreeMap<NodeId, State>) {
        let ranking = rank(states);
        let Some(&highest) = ranking.first() else { return };
        let (winner, status_owner) = if let Some(late) = self.late_winner(&ranking, states) {
            (late, None)
        } else if let Some(newer) = self.member_with_newer_changes(&ranking, states) {
            (newer, Some(highest))
        } else {
            (highest, None)
        };
        let best = &states[&winner];

        // No member's term may decrease, even if the winner has a lower one.
        self.view_term = states[&highest].term;
        // Without quorum, the newer changes rank like forced ones: absent nodes may have gone on in that term.
        self.view_committed = states[&highest].committed;

        // A node that any member has seen may be running, whatever the winner's CIB says.
        let met = states.values().flat_map(|state| &state.met);
        self.met = met.filter(|node| self.votes.contains_key(node)).copied().collect();

        if states.values().all(|state| state.digest == best.digest) {
            self.adopt_provenance(winner, &[]);
            self.enter_synced();
            return;
        }

        let own = &states[&self.local];
        let unsent = if winner == self.local {
            Some(Unsent {
                xml: self.doc.root().to_xml(Style::Compact),
                version: merged_version(best, states),
                done: self.done.clone(),
                history: self.history.iter().cloned().collect(),
            })
        } else {
            None
        };
        self.phase = Phase::Adopting {
            winner,
            sender: winner,
            status_owner,
            is_superseded: own.digest != best.digest && own.config_digest != best.config_digest,
            losses: self.find_losses(winner, states),
            unreadable: BTreeMap::new(),
            received: String::new(),
            unsent,
        };
        self.send_part();
    }

    /// Sends the next part of the winner's CIB once the previous one is delivered, so that a large CIB does
    /// not fill the ring's queues.
    fn send_part(&mut self) {
        let Phase::Adopting { unsent, .. } = &mut self.phase else { return };
        let Some(Unsent { mut xml, version, done, history }) = unsent.take() else { return };
        let view = self.view.id;
        if xml.len() > self.part_max {
            let rest = xml.split_off(xml.floor_char_boundary(self.part_max));
            *unsent = Some(Unsent { xml: rest, version, done, history });
            return self.emit(Effect::Broadcast(Message::Part { view, xml }));
        }

        self.emit(Effect::Broadcast(Message::Full { view, xml, version, done, history }));
    }

    pub(super) fn on_part(&mut self, sender: NodeId, view: u64, xml: &str) {
        let Phase::Adopting { sender: awaited, received, .. } = &mut self.phase else { return };
        if sender != *awaited || view != self.view.id {
            return;
        }

        if received.len() < RECEIVED_BYTES_MAX {
            received.push_str(xml);
        }
        if sender == self.local {
            self.send_part();
        }
    }

    /// Adopts the winner's state, as the winner itself does.
    pub(super) fn on_full(
        &mut self,
        sender: NodeId,
        view: u64,
        last_part: &str,
        version: Version,
        done: Done,
        history: Vec<Lineage>,
    ) {
        let Phase::Adopting {
            winner,
            sender: awaited,
            status_owner,
            is_superseded,
            ref mut losses,
            ref mut received,
            ..
        } = self.phase
        else {
            return;
        };
        if sender != awaited || view != self.view.id {
            return;
        }

        // The winner serialized this from memory, so only a faulty peer or another release can send
        // unreadable data.
        let doc = match Doc::parse(&(std::mem::take(received) + last_part)) {
            Ok(doc) => doc,
            Err(error) => {
                let reason = error.to_string();
                return self.emit(Effect::Broadcast(Message::Unreadable { view, reason }));
            }
        };

        if let Some(owner) = status_owner {
            return self.await_status(owner, doc, version, done, history);
        }
        let losses = std::mem::take(losses);

        // The CIB with the highest term has every acknowledged change; crashing is better than losing one.
        assert!(self.term <= self.view_term, "a CIB of an earlier term would replace this one");
        if is_superseded {
            let loss = losses.iter().find(|loss| loss.node == self.local);
            // The ancestry lists neither an edit of `cib.xml` nor the steps of procedures, and these were in use.
            let has_yielded = sender == self.local && winner != self.local;
            let is_ancestor = !has_yielded && self.is_ancestor_of(winner);
            self.set_aside(winner, &history, is_ancestor, loss.copied());
        }

        self.replace_cib(doc, version, winner);
        self.done = done;
        self.history = history.into();
        self.remember_lineage();
        self.adopt_provenance(winner, &losses);
        self.enter_synced();
    }

    /// Takes the first of two transfers, which has the winner's configuration. Nobody adopts it yet: `owner`
    /// sends it again with its own status.
    fn await_status(
        &mut self,
        owner: NodeId,
        mut doc: Doc,
        version: Version,
        mut done: Done,
        history: Vec<Lineage>,
    ) {
        let mut own = None;
        if owner == self.local {
            copy_status(&self.doc, &mut doc);
            done.include(&self.done, |node| Some(self.evidence.get(&node)?.incarnation));
            own = Some(Unsent { xml: doc.root().to_xml(Style::Compact), version, done, history });
        }

        if let Phase::Adopting { sender, status_owner, unsent, .. } = &mut self.phase {
            *sender = owner;
            *status_owner = None;
            *unsent = own;
        }
        self.send_part();
    }

    fn replace_cib(&mut self, mut doc: Doc, version: Version, origin: NodeId) {
        version.write(&mut doc);
        let old_version = self.version;
        let old_digest = self.config_digest();
        let patch = patch::make(&self.doc, &doc, Positions::Count);

        self.doc = doc;
        self.version = version;
        self.valid = false;
        // The journal continues the former CIB, so the next write must be a whole one.
        self.unsaved.changes = None;

        if let Some(patch) = patch {
            let config_changed =
                old_digest != self.config_digest() || !old_version.same_config(version);
            self.emit(Effect::Changed {
                old: old_version,
                new: version,
                patch: Arc::new(patch),
                config_changed,
                origin,
                asked: None,
            });
        }
    }

    /// Handles a member that cannot read the winner's CIB. There is no fallback, because only the winner's
    /// has all acknowledged writes. If no member can read it, resources are left as they are and the reason
    /// is logged.
    pub(super) fn on_unreadable(&mut self, sender: NodeId, reason: String) {
        let Phase::Adopting { winner, unreadable, .. } = &mut self.phase else { return };
        unreadable.insert(sender, reason.clone());
        let is_unreadable_for_all = unreadable.len() == self.view.members.len();

        let text = format!("node {sender} cannot read the CIB sent by node {winner}: {reason}");
        self.emit(Effect::Warning(text));
        if is_unreadable_for_all {
            let text = "no member can read the CIB that all members must adopt, so scheduling and changes \
                are blocked: restart the cluster's daemons with a release that can read it, or with \
                another cib.xml";
            self.emit(Effect::Warning(text.to_owned()));
        }

        // Other members may have adopted it already.
        let members: Vec<NodeId> = self.durable.keys().copied().collect();
        for member in members {
            self.fail_if_left_behind_by(member);
        }
    }

    /// Leaves the cluster if another member has adopted a CIB that this node cannot read.
    pub(super) fn fail_if_left_behind_by(&mut self, member: NodeId) {
        if member == self.local {
            return;
        }
        let Phase::Adopting { winner, unreadable, .. } = &self.phase else { return };
        let Some(reason) = unreadable.get(&self.local) else { return };

        // Reports from an earlier view have an earlier term.
        let has_adopted = self.durable.get(&member).is_some_and(|(term, _)| *term > self.view_term);
        if has_adopted {
            let text = format!(
                "this node cannot read the CIB of node {winner}, which the other nodes have adopted: \
                 {reason}"
            );
            self.emit(Effect::Failed(text));
        }
    }

    /// Logs the members that have not reported their state and asks them again. None can be skipped: it may
    /// hold acknowledged writes, and would continue as a member with a different CIB.
    pub(super) fn request_states(&mut self) {
        let Phase::Comparing { states } = &self.phase else { return };
        let Some((due, waited)) = self.states_due else { return };
        if self.now < due {
            return;
        }

        let silent = self.view.members.iter().filter(|member| !states.contains_key(member));
        let silent: Vec<String> = silent.map(NodeId::to_string).collect();
        let text = format!(
            "scheduling and changes are blocked: node {} has not reported its CIB version in {} s, and \
             cannot be skipped because it may have the latest changes; if this persists, restart its \
             daemon or fence it",
            silent.join(", "),
            waited.as_secs()
        );
        self.states_due = Some((self.now + waited, waited * 2));
        self.emit(Effect::Warning(text));
        // A member that has not received this node's state has the same problem.
        self.broadcast_state();
    }

    /// Emits the local state for backup if its configuration is not in the winner's history.
    fn set_aside(
        &mut self,
        winner: NodeId,
        history: &[Lineage],
        is_ancestor: bool,
        loss: Option<Loss>,
    ) {
        let is_included = self.version == Version::default()
            || history.contains(&lineage(&self.doc))
            || is_ancestor;
        if is_included && loss.is_none() {
            return;
        }

        let consequence = match loss {
            Some(_) => "lacks acknowledged changes",
            None => {
                "may lack local changes, none of which is known to have been acknowledged with quorum"
            }
        };
        let reason = format!(
            "the CIB of node {winner} supersedes the local CIB (version {}) and {consequence}",
            self.version
        );
        self.emit(Effect::SetAside { doc: self.doc.clone(), reason, loss });
    }

    /// Derives the view's term from the states of all members.
    pub(super) fn begin_term(&mut self) {
        if self.view.quorate {
            // The new term must exceed every member's, even if view ids have started over.
            let view = self.view.id.max(self.view_term.view.saturating_add(1));
            self.term = Term { view, ..self.view_term };
            self.committed = self.version;
            self.caught_up();
        } else {
            // A view without quorum gains no rank over the partitions that have it.
            self.term = self.view_term;
            self.committed = self.view_committed;
        }
    }
}

/// Replaces what describes the running cluster in one CIB with that of another.
fn copy_status(from: &Doc, to: &mut Doc) {
    let root = to.root_id();
    if let Some(old) = to.root().child("status").map(Node::id) {
        to.detach(old);
    }
    match from.root().child("status") {
        Some(status) => to.append_copy(root, status),
        None => to.append_element(root, "status"),
    };

    for name in ["dc-uuid", "have-quorum"] {
        if let Some(value) = from.root().attr(name) {
            to.set_attr(root, name, value);
        }
    }
}

/// The members, best state first. Within a term, changes with quorum outrank forced ones, which raise only
/// the version.
fn rank(states: &BTreeMap<NodeId, State>) -> Vec<NodeId> {
    let mut ranking: Vec<NodeId> = states.keys().copied().collect();
    ranking.sort_by_key(|node| {
        let state = &states[node];
        (Reverse((state.term, state.committed.config(), state.version, state.lived)), *node)
    });
    ranking
}

/// The winning state's new version. No member's version may decrease, and no version may refer to two
/// configurations.
fn merged_version(best: &State, states: &BTreeMap<NodeId, State>) -> Version {
    let highest = states.values().map(|state| state.version).max().unwrap_or(best.version);
    let would_decrease = highest.config() > best.version.config();
    let is_ambiguous = states.values().any(|state| {
        state.version.same_config(best.version) && state.config_digest != best.config_digest
    });

    if would_decrease || is_ambiguous {
        Version { epoch: highest.epoch + 1, num_updates: 0, ..highest }
    } else {
        Version { num_updates: highest.num_updates + 1, ..best.version }
    }
}
