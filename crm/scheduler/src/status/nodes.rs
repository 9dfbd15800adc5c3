//! Creates nodes from the configuration, and answers queries about them.

use cib_model::{
    Attrs, NoQuorumPolicy, NodeType, Role, RuleInput, Str, eq_ci, numeric_cmp, scan_int,
};

use super::Status;
use super::failcount::FAILURES;
use super::locations::Where;
use crate::base::{Node, NodeIx, NodeKind, RscFlags, RscIx, Table};

impl Status {
    /// Mutable access to a node; later phases can only read it.
    pub(super) fn node_mut(&mut self, node: NodeIx) -> &mut Node {
        &mut self.nodes.edit()[node.at()]
    }

    /// Adds a node, sorted by name.
    pub(super) fn create_node(
        &mut self,
        id: &str,
        name: &str,
        kind: NodeKind,
        score: i32,
    ) -> NodeIx {
        if self.find_node(name).is_some() {
            self.warn(format!("More than one node entry has name '{name}'"));
        }
        if kind == NodeKind::Remote {
            self.config.edit().have_remote_nodes = true;
        }
        let ix = NodeIx(self.nodes.len() as u32);
        self.nodes.edit().push(Node::new(id, name, kind, score));
        let at = self
            .node_order
            .iter()
            .position(|n| numeric_cmp(name, &self[*n].name) != std::cmp::Ordering::Greater)
            .unwrap_or(self.node_order.len());
        self.node_order.edit().insert(at, ix);
        let first = self.node_order.iter().copied().find(|n| eq_ci(&self[*n].name, name));
        self.by_node_name.extend(first.map(|first| (name.to_ascii_lowercase(), first)));
        ix
    }

    pub(super) fn unpack_nodes(&mut self) {
        let model = self.model.clone();
        for def in &model.nodes {
            let kind = match def.kind {
                Some(NodeType::Member) => NodeKind::Cluster,
                Some(NodeType::Remote) => NodeKind::Remote,
                None => {
                    self.error(format!("Ignoring node {} with unrecognized type", def.name));
                    break;
                }
            };
            let node = self.create_node(&def.id, &def.name, kind, def.score);
            self.startup_fencing(node);
            let input = RuleInput { now: Some(self.config.now), ..RuleInput::default() };
            let (mut attrs, mut utilization) = (Attrs::new(), Attrs::new());
            let mut next = None;
            def.attrs.unpack(&input, &mut attrs, &mut next);
            def.utilization.unpack(&input, &mut utilization, &mut next);
            next.into_iter().for_each(|at| self.recheck_at(at));
            self.add_node_attrs(node, &attrs, false);
            self.node_mut(node).capacity = capacity(&utilization);
        }
        for name in &model.resource_nodes {
            if self.find_node(name).is_none() {
                self.create_node(name, name, NodeKind::Remote, 0);
            }
        }
    }

    /// Marks a node as unclean that has never been seen, as it may be running anything.
    pub(super) fn startup_fencing(&mut self, node: NodeIx) {
        let startup = self.config.startup_fencing;
        let n = self.node_mut(node);
        if n.kind == NodeKind::Remote && n.remote.is_none() {
            return;
        }
        n.unclean = startup;
    }

    /// Adds the built-in attributes of a node, such as `#uname`, and its configured or recorded
    /// ones.
    pub(super) fn add_node_attrs(&mut self, node: NodeIx, attrs: &Attrs, overwrite: bool) {
        let model = self.model.clone();
        let (id, name) = (self[node].id.clone(), self[node].name.clone());
        let is_dc = model.dc_uuid.as_deref().is_some_and(|dc| dc.eq_ignore_ascii_case(&id));
        if self.dc.is_none() && is_dc {
            *self.dc.edit() = Some(node);
        }
        let own_dc = *self.dc == Some(node);
        let cluster_name = model.options.get("cluster-name");
        let table = &mut self.node_mut(node).attrs;
        table.set("#uname", &name);
        table.set("#id", &id);
        table.set("#is_dc", if own_dc { "true" } else { "false" });
        if let Some(cluster) = cluster_name {
            table.set("#cluster-name", cluster);
        }
        for (name, value) in attrs.iter() {
            if overwrite {
                table.set_str(name, value);
            } else {
                table.set_default(name, value);
            }
        }
        let failure = |name: &str| FAILURES.iter().any(|prefix| name.starts_with(prefix));
        let has_failures = attrs.iter().any(|(name, _)| failure(name));
        if !table.has("#site-name") {
            if let Some(site) = table.get_str("site-name").cloned() {
                table.set("#site-name", &site);
            } else if let Some(cluster) = cluster_name {
                table.set("#site-name", cluster);
            }
        }
        self.node_mut(node).has_failures |= has_failures;
    }

    pub(crate) fn find_node(&self, name: &str) -> Option<NodeIx> {
        // Most names are in lower case already.
        let found = self.by_node_name.get(name);
        found.or_else(|| self.by_node_name.get(&name.to_ascii_lowercase())).copied()
    }

    pub(crate) fn find_node_any(&self, id: Option<&str>, name: Option<&str>) -> Option<NodeIx> {
        let by_id =
            id.and_then(|id| self.node_order.iter().copied().find(|n| eq_ci(&self[*n].id, id)));
        by_id.or_else(|| name.and_then(|name| self.find_node(name)))
    }

    /// Whether the node is a remote or guest node.
    pub(crate) fn is_remote_kind(&self, node: NodeIx) -> bool {
        self[node].kind == NodeKind::Remote
    }

    /// The resource that a guest node runs in.
    pub(crate) fn node_launcher(&self, node: NodeIx) -> Option<RscIx> {
        self[node].remote.filter(|_| self.is_remote_kind(node)).and_then(|r| self[r].launcher)
    }

    /// Whether the node is a guest node: one that runs in a resource of the cluster.
    pub(crate) fn is_guest(&self, node: NodeIx) -> bool {
        self.node_launcher(node).is_some()
    }

    /// Whether the node is a remote node, but not a guest.
    pub(crate) fn is_remote(&self, node: NodeIx) -> bool {
        self.is_remote_kind(node) && !self.is_guest(node)
    }

    /// Whether a remote node was fenced or shut down, and has not answered since. An attempt to connect does not bring
    /// it into plans, unlike in Pacemaker.
    pub(crate) fn is_known_down(&self, node: NodeIx) -> bool {
        self.config.production_mode
            && self.is_remote(node)
            && self[node].remote_fenced
            && !self[node].connected
    }

    pub(crate) fn leads_to_down_node(&self, rsc: crate::base::RscIx) -> bool {
        self[rsc].is(crate::base::RscFlags::REMOTE_CONNECTION)
            && self.find_node(&self[rsc].id).is_some_and(|node| self.is_known_down(node))
    }

    pub(crate) fn is_bundle_node(&self, node: NodeIx) -> bool {
        self.is_guest(node) && self[node].remote.is_some_and(|r| self.is_bundled(r))
    }

    /// Whether a guest node's only problem is that its connection host was lost or has restarted. The next
    /// connection probes the guest. (Pacemaker restarts the resource that the guest runs in.)
    pub(crate) fn lacks_only_connection(&self, node: NodeIx) -> bool {
        let known =
            self[node].remote.filter(|_| self.config.production_mode && self[node].connected);
        let Some(connection) = known else { return false };
        let Some(launcher) = self[connection].launcher else { return false };
        let failed = |rsc: RscIx| self[rsc].is(RscFlags::FAILED);
        let mut hosts = self[launcher].active.iter();
        !failed(connection)
            && !failed(launcher)
            && self[launcher].next_role != Role::Stopped
            && hosts.any(|host| self[*host].online && !self[*host].unclean)
    }

    /// Whether a node can run resources, regardless of scores.
    pub(crate) fn available(&self, node: NodeIx) -> bool {
        let n = &self[node];
        n.online && !n.shutdown && !n.unclean && !n.standby && !n.maintenance
    }

    /// Whether a node can run a resource with this score there.
    pub(crate) fn available_at(&self, node: NodeIx, score: i32) -> bool {
        score >= 0 && self.available(node)
    }

    pub(crate) fn any_available(&self, table: &Table) -> bool {
        table.iter().any(|(n, s)| self.available_at(n, s.score))
    }

    /// A node attribute. With the `target` `host`, the attribute of a guest node's host.
    pub(crate) fn node_attr(
        &self,
        node: NodeIx,
        name: &str,
        target: Option<&str>,
        place: Where,
    ) -> Option<&str> {
        let host = match self.node_launcher(node) {
            Some(container) if target.is_some_and(|t| eq_ci(t, "host")) => match place {
                Where::Assigned => self[container].assigned_node(),
                _ => self[container].active.first().copied(),
            }?,
            _ => node,
        };
        self[host].attrs.get(name)
    }

    pub(crate) fn attr(&self, node: NodeIx, name: &str) -> Option<&str> {
        self[node].attrs.get(name)
    }

    pub(crate) fn shutdown_requested(&self, node: NodeIx) -> bool {
        self.attr(node, "shutdown").is_some_and(|v| v != "0")
    }

    /// Whether a node can be fenced.
    pub(crate) fn can_fence(&self, node: NodeIx) -> bool {
        if let Some(launcher) = self.node_launcher(node) {
            let hosts = self[launcher].active.iter();
            return hosts.copied().all(|host| self[host].online || self.can_fence(host));
        }
        let c = &self.config;
        if !c.fencing_enabled || !c.have_fencing {
            return false;
        }
        if c.quorate || c.no_quorum == NoQuorumPolicy::Ignore {
            return true;
        }
        if !self[node].online {
            return false;
        }
        if self.is_remote_kind(node) && !c.fence_remote_without_quorum {
            let remote = self[node].remote;
            return remote.is_none_or(|r| self[r].allowed.nodes().all(|n| self[n].online));
        }
        true
    }

    /// Whether nodes may be given access to shared storage. Without quorum, this partition may have been
    /// fenced from it, and its resources must not write concurrently with the current users.
    pub(crate) fn may_unfence(&self) -> bool {
        let c = &self.config;
        !c.production_mode || c.quorate || c.no_quorum == NoQuorumPolicy::Ignore
    }
}

/// Parses capacity or utilization values. Invalid values count as 0.
pub(crate) fn capacity(attrs: &Attrs) -> Vec<(Str, i32)> {
    let number = |v: &str| scan_int(v).unwrap_or(0).clamp(i32::MIN.into(), i32::MAX.into()) as i32;
    attrs.iter().map(|(n, v)| (n.clone(), number(v))).collect()
}
