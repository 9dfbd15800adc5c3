//! One generated cluster under failing agents, node losses and changes in mid-transition.

use std::sync::Arc;

use crm_controller::{CibChange, Input, Message, Seen};
use membership_base::{NodeId, Rng, View};

use super::{Cluster, DC, Ending, InFlight, Run};
use crate::replanning::cib::{self, Active};
use crate::replanning::generate;

/// The number of changes and faults in a run.
const EVENTS: u32 = 8;

/// Maximum number of failing agent calls. Few resources could run after more.
const FAILURES_MAX: u32 = 3;

/// A run with more plans does not converge.
const PLANS_MAX: u32 = 200;

/// Runs the cluster of a seed until it is at rest after its last event, or violates the specification.
pub(crate) fn run_with_faults(seed: u64) -> Run {
    let mut description = generate::Cluster::with_placement_rules(seed);
    let mut doc = description.cib();
    cib::delete(&mut doc, "//lrm");

    let mut rng = Rng::new(!seed);
    let node_actions = [0, 0, 1, 2][rng.below(4) as usize];
    let mut cluster = Cluster::joined(&doc, &Active::new(), node_actions);
    cluster.has_faults = true;
    cluster.checker.note(description.text());

    let mut events = 0;
    let mut failures = 0;
    while cluster.plans < PLANS_MAX && cluster.specification.violations.is_empty() {
        cluster.deliver();
        let is_idle = cluster.in_flight.is_empty();
        if is_idle && cluster.continue_when_idle() {
            continue;
        }
        if is_idle {
            cluster.check_at_rest();
            if events == EVENTS || !cluster.specification.violations.is_empty() {
                break;
            }
        }

        if events < EVENTS && (is_idle || (cluster.is_changing() && rng.chance(100))) {
            events += 1;
            cluster.event(&mut description, &mut rng);
            continue;
        }

        let at = cluster.next_to_end(&mut rng);
        if failures < FAILURES_MAX && cluster.in_flight[at].changes_state() && rng.chance(50) {
            failures += 1;
            let ending =
                if rng.chance(500) { Ending::FailsAtOnce } else { Ending::FailsAfterActing };
            cluster.end(at, ending);
        } else {
            cluster.end(at, Ending::Succeeds);
        }
    }

    if cluster.plans >= PLANS_MAX {
        cluster.specification.at_rest(&cluster.active, Some("endless planning"));
    }
    cluster.finish(PLANS_MAX)
}

impl InFlight {
    fn changes_state(&self) -> bool {
        let InFlight::Operation { operation, .. } = self else { return false };
        !matches!(&*operation.action, "monitor" | "notify")
            && !operation.agent.is_remote_connection()
    }

    fn is_on(&self, node: &str, id: Option<NodeId>) -> bool {
        let InFlight::Operation { member, remote, .. } = self else { return false };
        Some(*member) == id || remote.as_deref() == Some(node)
    }
}

impl Cluster {
    fn is_changing(&self) -> bool {
        self.in_flight.iter().any(InFlight::changes_state)
    }

    /// Favours the newest work, so that some operations outlast several transitions.
    fn next_to_end(&self, rng: &mut Rng) -> usize {
        let count = self.in_flight.len();
        let at = if rng.chance(600) { count - 1 } else { rng.below(count as u64) as usize };
        self.head_of_queue(at)
    }

    fn event(&mut self, description: &mut generate::Cluster, rng: &mut Rng) {
        let node = NodeId(2 + rng.below(self.names.len() as u64 - 1) as u32);
        let name = self.names[&node].clone();
        let is_member = self.members.contains_key(&node);
        let running: Vec<&String> =
            self.active.keys().filter(|(_, on)| *on == name).map(|(id, _)| id).collect();
        let resource =
            running.get(rng.below(running.len().max(1) as u64) as usize).copied().cloned();

        match (rng.below(12), resource) {
            _ if self.fenced.remove(&node) => {
                self.checker.note(format!("{name} returns"));
                self.start_daemon(node);
            }
            (0 | 1, _) if is_member && self.members.len() > 2 => {
                self.checker.note(format!("{name} is lost"));
                self.cut_off(&name);
            }
            (2, _) => {
                self.checker.note("the DC is replaced".to_owned());
                self.abandon_requests_of_dc();
                self.start_daemon(DC);
            }
            (3 | 4, Some(resource)) if is_member => {
                self.checker.note(format!("{resource} fails on {name}"));
                let message = Message::FailResource {
                    to: node,
                    remote: None,
                    resource,
                    reason: String::new(),
                };
                self.tell_all(&Input::Delivered { sender: node, message });
            }
            (5, Some(resource)) if is_member && resource != generate::REMOTE => {
                self.checker.note(format!("{resource} is refreshed on {name}"));
                let message =
                    Message::Forget { to: node, remote: None, resource: Some(resource), tag: None };
                self.tell_all(&Input::Delivered { sender: node, message });
            }
            _ => {
                let text = description.change(Arc::make_mut(&mut self.cib));
                self.checker.note(text);
                let change = CibChange { configuration: true, ..CibChange::default() };
                self.inputs.push_back((DC, Input::CibChanged(change)));
            }
        }
    }

    /// Separates a node from the cluster. Its operations take effect, but are never reported.
    pub(super) fn cut_off(&mut self, node: &str) {
        let id = self.id_of(node);
        while let Some(at) = self.in_flight.iter().position(|work| work.is_on(node, id)) {
            self.end(at, Ending::Unreported);
        }
        if let Some(id) = id
            && self.members.remove(&id).is_some()
        {
            self.install_view(None);
        }
    }

    pub(super) fn id_of(&self, node: &str) -> Option<NodeId> {
        self.names.iter().find(|(_, name)| *name == node).map(|(id, _)| *id)
    }

    fn abandon_requests_of_dc(&mut self) {
        self.in_flight.retain(|work| matches!(work, InFlight::Operation { .. }));
    }

    pub(super) fn start_daemon(&mut self, node: NodeId) {
        self.setup.incarnation.0 += 100;
        self.add_member(node);
        self.install_view(Some(node));
    }

    fn install_view(&mut self, newcomer: Option<NodeId>) {
        self.views += 1;
        let members: Vec<NodeId> = self.members.keys().copied().collect();
        for &member in &members {
            let mut transitional_members = members.clone();
            transitional_members
                .retain(|other| (Some(*other) == newcomer) == (Some(member) == newcomer));
            let view = View {
                id: self.views,
                members: members.clone(),
                transitional_members,
                quorate: cib_model::is_true(self.cib.root().attr("have-quorum")),
                ..View::default()
            };
            self.inputs.push_back((member, Input::View(view)));
        }

        let seen =
            self.names.keys().map(|node| Seen { node: *node, down: self.fenced.contains(node) });
        self.tell_all(&Input::Synced { seen: seen.collect() });
    }
}
