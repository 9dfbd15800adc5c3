//! Assigns bundles: containers like instances of a clone, then everything that belongs to them.

use cib_model::{INFINITY, Role, add_scores};

use super::Assigned;
use crate::base::{Assignment, NodeIx, Replica, RscFlags, RscIx, Variant};
use crate::constraints::Coloc;
use crate::status::Where;

impl Assigned {
    pub(super) fn assign_bundle(
        &mut self,
        rsc: RscIx,
        prefer: Option<NodeIx>,
        stop_if_fail: bool,
    ) -> Option<NodeIx> {
        self[rsc].set(RscFlags::ASSIGNING);
        self.show_scores(rsc, "bundle");
        let mut containers = self.containers(rsc);
        self.sort_instances(&mut containers);
        let (max, per_host) = (self[rsc].bundle.max, self[rsc].bundle.per_host);
        self.assign_instances(rsc, &containers, max, per_host);
        for replica in self[rsc].bundle.replicas.clone() {
            self.assign_replica(&replica, prefer, stop_if_fail);
        }
        if let Some(inner) = self.bundled_clone(rsc) {
            let own: Vec<NodeIx> =
                self[rsc].bundle.replicas.iter().filter_map(|r| r.node).collect();
            for (node, slot) in self[inner].allowed.iter_mut() {
                slot.score = if own.contains(&node) { 0 } else { -INFINITY };
            }
            self.assign(inner, prefer, stop_if_fail);
        }
        self[rsc].clear(RscFlags::ASSIGNING | RscFlags::UNASSIGNED);
        None
    }

    fn assign_replica(&mut self, replica: &Replica, prefer: Option<NodeIx>, stop_if_fail: bool) {
        if let Some(ip) = replica.ip {
            self.assign(ip, prefer, stop_if_fail);
        }
        let host = self[replica.container].assigned_node();
        if let Some(remote) = replica.remote {
            let host_remote = host.filter(|h| self.is_remote_kind(*h)).and_then(|h| self[h].remote);
            if let Some(connection) = host_remote {
                // The connection to a container on a remote node has to run where the connection to
                // that node does.
                self.add_colocation(Coloc {
                    id: "#replica-remote-with-host-remote".into(),
                    dependent: remote,
                    primary: connection,
                    score: INFINITY,
                    dependent_role: Role::Unknown,
                    primary_role: Role::Unknown,
                    attr: "#uname".into(),
                    explicit: false,
                    influence: true,
                });
            }
            self.assign(remote, prefer, stop_if_fail);
        }
        let Some(child) = replica.child else { return };
        let nodes: Vec<NodeIx> = self[child].allowed.nodes().collect();
        for node in nodes {
            let score = if replica.node != Some(node) {
                -INFINITY
            } else if self.threshold_reached(child, node).is_none() {
                INFINITY
            } else {
                continue;
            };
            if let Some(slot) = self[child].allowed.get_mut(node) {
                slot.score = score;
            }
        }
        let Some(clone) = self[child].parent else { return };
        self[clone].set(RscFlags::ASSIGNING);
        self.assign(child, replica.node, stop_if_fail);
        self[clone].clear(RscFlags::ASSIGNING);
    }

    /// The node that hosts a bundle node; for other nodes, the node itself.
    fn host_of(&self, node: NodeIx) -> Option<NodeIx> {
        match self.node_launcher(node).filter(|_| self.is_bundle_node(node)) {
            Some(container) => self.location(container, Where::Assigned),
            None => Some(node),
        }
    }

    fn compatible_container(&self, dependent: RscIx, bundle: RscIx) -> Option<RscIx> {
        let on = |node: NodeIx| {
            let containers = self[bundle].bundle.replicas.iter().map(|r| r.container);
            let mut fit =
                containers.filter(|c| self.instance_matches(*c, node, Role::Unknown, false, None));
            fit.next()
        };
        if let Some(node) = self.location(dependent, Where::Assigned).and_then(|n| self.host_of(n))
        {
            return on(node);
        }
        let nodes = self.sorted_nodes(&self[dependent].allowed, None);
        nodes.into_iter().filter_map(|n| self.host_of(n)).find_map(on)
    }

    /// Applies a colocation whose primary is a bundle.
    pub(super) fn depends_on_bundle(
        &mut self,
        dependent: RscIx,
        bundle: RscIx,
        coloc: usize,
    ) -> i32 {
        if self[bundle].is(RscFlags::UNASSIGNED) {
            return 0;
        }
        let c = self.colocs[coloc].clone();
        if self[c.dependent].variant > Variant::Group {
            match self.compatible_container(dependent, bundle) {
                Some(container) => return self.apply_coloc(dependent, container, coloc, true),
                None if c.score >= INFINITY => self.stop_unpaired(dependent, coloc),
                None => {}
            }
            return 0;
        }
        let mut delta = 0;
        let mut hosts = Vec::new();
        for replica in self[bundle].bundle.replicas.clone() {
            let container = replica.container;
            if c.score < INFINITY {
                let own = self.apply_coloc(dependent, container, coloc, false);
                delta = add_scores(delta, own);
                continue;
            }
            let Some(node) = self.location(container, Where::Assigned) else { continue };
            if self.flag_anywhere(container, RscFlags::BLOCKED) {
                continue;
            }
            let promoted =
                replica.child.is_some_and(|child| self[child].next_role >= Role::Promoted);
            if c.primary_role >= Role::Promoted && !promoted {
                continue;
            }
            hosts.push(Assignment { node, score: 0 });
        }
        if c.score >= INFINITY {
            self.intersect(dependent, &hosts, coloc, false);
        }
        delta
    }
}
