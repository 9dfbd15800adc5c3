//! Names of nodes that have only addresses in `corosync.conf`.
//!
//! As in Pacemaker, such a node is named after its host name, which only that host knows. These members
//! therefore announce their names first in each new view. The view and subsequent deliveries are held until
//! all have done so, so that all members use the same name for a node from the start. An absent node keeps
//! its name from the CIB.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cib_xml::Node as Element;
use membership_base::{Delivered, Instant, NodeId, View};

use super::Node;
use crate::{Input, Message};

/// Maximum number of inputs held while waiting for names. Members that take longer are named by address. All
/// members receive the same messages, so all stop waiting at the same point.
const HELD_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Names {
    /// The nodes without a configured name, with their addresses.
    unnamed: BTreeMap<NodeId, String>,
    /// Names announced by this node and the members of the view.
    announced: BTreeMap<NodeId, String>,
    /// Members that have not announced their names yet.
    awaited: BTreeSet<NodeId>,
    /// The view and subsequent deliveries, held until all names are known.
    held: VecDeque<Input>,
    /// The id and the members of the latest view.
    view: (u64, Vec<NodeId>),
}

impl Names {
    /// Determines the initial names of all nodes when `local` starts.
    pub(super) fn new(
        local: NodeId,
        nodes: &mut BTreeMap<NodeId, String>,
        unnamed: &BTreeMap<NodeId, String>,
        cib: Element<'_>,
    ) -> Names {
        let own = nodes.get(&local).filter(|_| unnamed.contains_key(&local));
        let announced = own.map(|name| (local, name.clone())).into_iter().collect();
        let names = Names { unnamed: unnamed.clone(), announced, ..Names::default() };
        *nodes = names.of(nodes, cib);
        names
    }

    /// The names of all `nodes`. A duplicate name goes to the node configured with it, or else to the member
    /// with the lowest id; the others are named by address.
    fn of(&self, nodes: &BTreeMap<NodeId, String>, cib: Element<'_>) -> BTreeMap<NodeId, String> {
        let mut names = nodes.clone();
        names.retain(|id, _| !self.unnamed.contains_key(id));
        if names.len() == nodes.len() {
            return names;
        }
        let recorded = cib_model::node_names(cib);
        let recorded = recorded.filter_map(|(id, name)| Some((NodeId(id.parse().ok()?), name)));
        let announced = self.announced.iter().map(|(id, name)| (*id, name.as_str()));
        let addresses = self.unnamed.iter().map(|(id, address)| (*id, address.as_str()));
        for (id, name) in announced.chain(recorded).chain(addresses) {
            let lacks_name = nodes.contains_key(&id) && !names.contains_key(&id);
            let Some(address) = self.unnamed.get(&id).filter(|_| lacks_name) else { continue };
            let is_free = !name.is_empty() && names.values().all(|known| known != name);
            names.insert(id, if is_free { name } else { address }.to_owned());
        }
        names
    }

    fn is_latest(&self, view: &View) -> bool {
        self.view.0 == view.id && self.view.1 == view.members
    }
}

impl Node {
    /// Whether the latest view waits for the names of its members.
    pub fn awaits_names(&self) -> bool {
        !self.names.held.is_empty()
    }

    /// Returns the input, unless it must be held until all names are known.
    pub(super) fn when_named(&mut self, now: Instant, input: Input) -> Option<Input> {
        let local = self.setup.local;
        match input {
            Input::View(view) if !self.names.is_latest(&view) => {
                // A member that has left will never announce its name.
                self.release(now);
                let names = &mut self.names;
                names.view = (view.id, view.members.clone());
                names.announced.retain(|id, _| *id == local);
                let members = view.members.iter().filter(|id| !self.voters.contains(**id));
                names.awaited =
                    members.filter(|id| names.unnamed.contains_key(id)).copied().collect();
                if names.awaited.is_empty() {
                    return Some(Input::View(view));
                }
                if let Some(name) = names.announced.get(&local).cloned() {
                    self.send(Message::Name(name));
                }
                self.names.held.push_back(Input::View(view));
                None
            }
            Input::View(_) | Input::Delivered(_) | Input::Configured { .. }
                if self.awaits_names() =>
            {
                if let Input::Delivered(Delivered { sender, bytes }) = &input
                    && let (_, Ok(Message::Name(name))) = Message::decode(bytes)
                {
                    self.names.awaited.remove(sender);
                    self.names.announced.insert(*sender, name);
                }
                self.names.held.push_back(input);
                if self.names.awaited.is_empty() || self.names.held.len() > HELD_MAX {
                    self.release(now);
                }
                None
            }
            input => Some(input),
        }
    }

    /// Processes the held inputs.
    fn release(&mut self, now: Instant) {
        let held = std::mem::take(&mut self.names.held);
        if held.is_empty() {
            return;
        }
        self.rename(now);
        for input in held {
            if !self.is_in_emergency() {
                self.handle_now(now, input);
            }
        }
    }

    /// Records a member's announced name.
    pub(super) fn named(&mut self, now: Instant, member: NodeId, name: String) {
        self.names.announced.insert(member, name);
        self.rename(now);
    }

    /// Applies the names known so far.
    pub(super) fn rename(&mut self, now: Instant) {
        let nodes = self.names.of(&self.setup.nodes, self.cib().root());
        if nodes != self.setup.nodes {
            self.set_nodes(now, nodes);
        }
    }

    /// Applies a changed `corosync.conf`, such as added or removed nodes.
    pub(super) fn configure_nodes(
        &mut self,
        now: Instant,
        nodes: &BTreeMap<NodeId, String>,
        unnamed: BTreeMap<NodeId, String>,
    ) {
        self.names.unnamed = unnamed;
        let mut nodes = self.names.of(nodes, self.cib().root());
        self.keep_removed(&mut nodes);
        self.set_nodes(now, nodes);
        self.forget_removed(now);
    }

    pub(super) fn set_nodes(&mut self, now: Instant, nodes: BTreeMap<NodeId, String>) {
        let own = self.name();
        let Some(name) = nodes.get(&self.setup.local) else {
            return self.emergency_stop(now, "this node is no longer listed in corosync.conf");
        };
        if name != own {
            let reason = format!(
                "another node is also named {own}: set a `name` for both in corosync.conf, or rename this \
                 host"
            );
            return self.emergency_stop(now, &reason);
        }
        self.setup.nodes.clone_from(&nodes);
        let grace_period = self.setup.grace_period;
        let configured = crm_controller::Input::Configured { nodes, grace_period };
        self.controller.handle(now, configured);
    }
}
