//! CIB agreement at the start of a view: each member reports its state, all choose the winner by the same
//! rule, and all adopt it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use cib_xml::patch::{self, Positions};
use cib_xml::{Doc, Style, digest};
use membership_base::NodeId;

use super::{Effect, Message, Phase, Store, lineage};
use crate::disk;
use crate::message::{Done, Evidence, Lineage, State};
use crate::provenance::Loss;
use crate::version::{Term, Version};

/// Maximum bytes buffered for a CIB received in parts. [`Doc::parse`] rejects a longer one, which is reported
/// after the last part.
const RECEIVED_BYTES_MAX: usize = 1 << 30;

impl Store {
    pub(super) fn broadcast_state(&mut self) {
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
        let message = if self.exchanges_evidence() {
            Message::StateWithEvidence(state, Box::new(self.own_evidence()))
        } else {
            Message::State(state)
        };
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

    pub(super) fn on_state(&mut self, sender: NodeId, state: State, evidence: Option<Evidence>) {
        if state.view != self.view.id || !self.view.members.contains(&sender) {
            return;
        }
        let Phase::Comparing { states } = &mut self.phase else { return };
        states.insert(sender, state);
        self.evidence.extend(evidence.map(|evidence| (sender, evidence)));
        if states.len() < self.view.members.len() {
            return;
        }
        let states = std::mem::take(states);
        self.states_due = None;
        self.check_quorum(&states);

        let mut ranking: Vec<NodeId> = states.keys().copied().collect();
        ranking.sort_by_key(|node| {
            let state = &states[node];
            (Reverse((state.term, state.committed.config(), state.version, state.lived)), *node)
        });
        let Some(&first) = ranking.first() else { return };
        let winner = self.late_winner(&ranking, &states).unwrap_or(first);
        let best = &states[&winner];
        self.view_term = states[&first].term;
        self.view_committed = best.committed;

        let met = states.values().flat_map(|state| &state.met);
        self.met = met.filter(|node| self.votes.contains_key(node)).copied().collect();
        if states.values().all(|s| s.digest == best.digest) {
            self.adopt_provenance(winner, &[]);
            self.synced();
            return;
        }
        let mine = &states[&self.local];
        let lost = mine.digest != best.digest && mine.config_digest != best.config_digest;
        let full = || (self.doc.root().to_xml(Style::Compact), merged_version(best, &states));
        self.phase = Phase::Adopting {
            winner,
            lost,
            losses: self.find_losses(winner, &states),
            unreadable: BTreeMap::new(),
            heard: String::new(),
            unsent: (winner == self.local).then(full),
        };
        self.send_part();
    }

    /// Sends the next part of the winner's CIB once the previous one is delivered, so that a large CIB does
    /// not fill the ring's queues.
    fn send_part(&mut self) {
        let Phase::Adopting { unsent, .. } = &mut self.phase else { return };
        let Some((mut xml, version)) = unsent.take() else { return };
        let view = self.view.id;
        if xml.len() > self.part_max {
            let rest = xml.split_off(xml.floor_char_boundary(self.part_max));
            *unsent = Some((rest, version));
            return self.emit(Effect::Broadcast(Message::Part { view, xml }));
        }
        let (done, history) = (self.done.clone(), self.history.iter().cloned().collect());
        self.emit(Effect::Broadcast(Message::Full { view, xml, version, done, history }));
    }

    pub(super) fn on_part(&mut self, sender: NodeId, view: u64, xml: &str) {
        let Phase::Adopting { winner, heard, .. } = &mut self.phase else { return };
        if sender != *winner || view != self.view.id {
            return;
        }
        if heard.len() < RECEIVED_BYTES_MAX {
            heard.push_str(xml);
        }
        if sender == self.local {
            self.send_part();
        }
    }

    pub(super) fn on_full(
        &mut self,
        sender: NodeId,
        view: u64,
        xml: &str,
        version: Version,
        done: Done,
        history: Vec<Lineage>,
    ) {
        let Phase::Adopting { winner, lost, losses, heard, .. } = &mut self.phase else { return };
        let (winner, lost) = (*winner, *lost);
        if sender != winner || view != self.view.id {
            return;
        }
        let losses = std::mem::take(losses);
        // The winner serialized this from memory, so only a faulty peer or another release can send
        // unreadable data.
        let mut doc = match Doc::parse(&(std::mem::take(heard) + xml)) {
            Ok(doc) => doc,
            Err(error) => {
                let (view, reason) = (self.view.id, error.to_string());
                return self.emit(Effect::Broadcast(Message::Unreadable { view, reason }));
            }
        };
        // The CIB with the highest term has every acknowledged change; crashing is better than losing one.
        assert!(self.term <= self.view_term, "a CIB of an earlier term would replace this one");
        version.write(&mut doc);
        if lost {
            let loss = losses.iter().find(|loss| loss.node == self.local);
            self.set_aside(winner, &history, loss.copied());
        }
        let config_before = self.config_digest();
        let old = self.version;
        let patch = patch::make(&self.doc, &doc, Positions::Count);
        (self.doc, self.version, self.valid) = (doc, version, false);
        self.unsaved.changes = None;
        (self.done, self.history) = (done, history.into());
        if let Some(patch) = patch {
            let config_changed = config_before != self.config_digest() || !old.same_config(version);
            self.emit(Effect::Changed {
                old,
                new: version,
                patch: Arc::new(patch),
                config_changed,
                origin: winner,
                asked: None,
            });
        }
        self.remember_lineage();
        self.adopt_provenance(winner, &losses);
        self.synced();
    }

    /// Handles a member that cannot read the winner's CIB. There is no fallback, because only the winner's
    /// has all acknowledged writes. If no member can read it, resources are left as they are and the reason
    /// is logged.
    pub(super) fn on_unreadable(&mut self, sender: NodeId, reason: String) {
        let members = self.view.members.len();
        let Phase::Adopting { winner, unreadable, .. } = &mut self.phase else { return };
        unreadable.insert(sender, reason.clone());
        let text = format!("node {sender} cannot read the CIB sent by node {winner}: {reason}");
        let all = unreadable.len() == members;
        self.emit(Effect::Warning(text));
        if all {
            let text = "no member can read the CIB that all members must adopt, so scheduling and changes \
                are blocked: restart the cluster's daemons with a release that can read it, or with \
                another cib.xml";
            self.emit(Effect::Warning(text.to_owned()));
        }
        // Other members may have adopted it already.
        let others: Vec<NodeId> = self.durable.keys().copied().collect();
        others.into_iter().for_each(|node| self.on_read_by(node));
    }

    /// Handles another member adopting the CIB. If this node cannot read it, it cannot stay in the cluster
    /// with members that can.
    pub(super) fn on_read_by(&mut self, node: NodeId) {
        let Phase::Adopting { winner, unreadable, .. } = &self.phase else { return };
        let Some(reason) = unreadable.get(&self.local).filter(|_| node != self.local) else {
            return;
        };
        // Reports from an earlier view have an earlier term.
        let taken = self.durable.get(&node).is_some_and(|(term, _)| *term > self.view_term);
        if taken {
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
        let Some((_, waited)) = self.states_due.filter(|(at, _)| *at <= self.now) else { return };
        let Phase::Comparing { states } = &self.phase else { return };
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
    fn set_aside(&mut self, winner: NodeId, history: &[Lineage], loss: Option<Loss>) {
        let is_included = self.version == Version::default()
            || history.contains(&lineage(&self.doc))
            || self.is_ancestor_of(winner);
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
        (self.term, self.committed) = match self.view.quorate {
            true => {
                let Term { generation, view } = self.view_term;
                let view = self.view.id.max(view.saturating_add(1));
                (Term { generation, view }, self.version)
            }
            false => (self.view_term, self.view_committed),
        };

        if self.view.quorate {
            self.caught_up();
        }
        if !self.exchanges_evidence() {
            self.forget_ancestry();
        }
    }
}

/// The winning state's new version. No member's version may decrease, and no version may refer to two
/// configurations.
fn merged_version(best: &State, states: &BTreeMap<NodeId, State>) -> Version {
    let highest = states.values().map(|s| s.version).max().unwrap_or(best.version);
    let same_number_other_config = states
        .values()
        .any(|s| s.version.same_config(best.version) && s.config_digest != best.config_digest);
    if highest.config() > best.version.config() || same_number_other_config {
        Version { epoch: highest.epoch + 1, num_updates: 0, ..highest }
    } else {
        Version { num_updates: highest.num_updates + 1, ..best.version }
    }
}
