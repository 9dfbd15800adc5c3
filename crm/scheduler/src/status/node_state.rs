//! Recorded node states: which nodes are members, clean, or shutting down.

use cib_model::{
    Attrs, NoQuorumPolicy, NodeState, Role, RuleInput, is_true, parse_bool, scan_int, seconds_of_ms,
};
use crm_graph::Ground;

use super::Status;
use super::nodes::capacity;
use crate::base::{NodeIx, Reason, RscFlags, RscIx};

impl Status {
    pub(super) fn unpack_status(&mut self) {
        let model = self.model.clone();
        for state in &model.node_states {
            self.unpack_node_state(state);
        }
        // The state of a remote node is only known once that of its connection is.
        while self.unpack_histories(false) {}
        self.unpack_histories(self.config.fencing_enabled);
        for container in std::mem::take(&mut self.stop_needed).into_iter().rev() {
            if let Some(node) = self.current_node(container) {
                self.stop_action(container, Some(node), false);
            }
        }
        for node in self.node_order.clone() {
            if !self.is_remote_kind(node) {
                continue;
            }
            if let Some(connection) = self.connection_needed_for_stops(node) {
                self.set_next_role(connection, Role::Started);
                self.node_mut(node).shutdown = false;
                self.node_mut(node).standby = true;
            }
            if self.was_leaving(node) {
                self.node_mut(node).shutdown = false;
            }
            if let Some(remote) = self[node].remote.filter(|_| self[node].shutdown) {
                self.keep_stopped(remote, &Reason::NodeShutdown);
            }
            if !self[node].unpacked {
                self.remote_online_status(node);
            }
        }
    }

    fn unpack_node_state(&mut self, state: &NodeState) {
        let Some(id) = &state.id else {
            self.error("Ignoring invalid node_state entry without id".into());
            return;
        };
        let Some(node) = self.find_node_any(Some(id), state.name.as_deref()) else { return };
        if self.is_remote_kind(node) {
            self.node_mut(node).remote_fenced = state.fenced;
            self.node_mut(node).connected = is_true(state.in_ccm.as_deref());
            return;
        }
        self.unpack_transient(state, node);
        if is_true(self.attr(node, "standby")) {
            self.node_mut(node).standby = true;
        }
        if is_true(self.attr(node, "maintenance")) {
            self.node_mut(node).maintenance = true;
        }
        self.node_mut(node).unclean = false;
        self.node_mut(node).seen = true;
        self.online_status(state, node);
        let fence_all = self.config.no_quorum == NoQuorumPolicy::Fence && !self.config.quorate;
        if fence_all && self[node].online {
            self.fence_node(node, Ground::NoQuorum);
        }
    }

    fn unpack_transient(&mut self, state: &NodeState, node: NodeIx) {
        let input = RuleInput { now: Some(self.config.now), ..RuleInput::default() };
        let (mut attrs, mut utilization) = (Attrs::new(), Attrs::new());
        let mut next = None;
        if let Some(transient) = &state.transient {
            transient.unpack(&input, &mut attrs, &mut next);
        }
        state.utilization.unpack(&input, &mut utilization, &mut next);
        next.into_iter().for_each(|at| self.recheck_at(at));
        self.add_node_attrs(node, &attrs, true);
        for (name, value) in capacity(&utilization) {
            let own = &mut self.node_mut(node).capacity;
            if !own.iter().any(|(n, _)| *n == name) {
                own.push((name, value));
            }
        }
    }

    fn online_status(&mut self, state: &NodeState, node: NodeIx) {
        self.node_mut(node).shutdown = false;
        if self.shutdown_requested(node) {
            self.node_mut(node).shutdown = true;
        } else if state.expected.as_deref().is_some_and(|e| e.eq_ignore_ascii_case("member")) {
            self.node_mut(node).expected_up = true;
        }
        let online = if self.config.fencing_enabled {
            self.online_with_fencing(state, node)
        } else {
            self.online_without_fencing(state, node)
        };
        if online {
            self.node_mut(node).online = true;
        }
        if !online || self[node].shutdown {
            self.node_mut(node).base.score = -cib_model::INFINITY;
        }
        if self[node].unclean {
            let text = format!("{} is unclean", self[node].name);
            self.warn_of_state(text);
        }
    }

    /// The time at which a node became a member; 0 if it is not one, -1 if unknown.
    fn when_member(&self, state: &NodeState) -> i64 {
        match state.in_ccm.as_deref() {
            None => -1,
            Some(text) => match parse_bool(text) {
                // 1 means `true` here, not a time.
                Some(true) => self.now(),
                Some(false) => 0,
                None => scan_int(text).filter(|t| *t >= 0).unwrap_or(-1),
            },
        }
    }

    fn when_online(state: &NodeState) -> i64 {
        match state.crmd.as_deref() {
            None => 0,
            Some(text) if text.eq_ignore_ascii_case("offline") => 0,
            Some(text) if text.eq_ignore_ascii_case("online") => 1,
            Some(text) => scan_int(text).filter(|t| *t >= 0).unwrap_or(0),
        }
    }

    fn online_without_fencing(&mut self, state: &NodeState, node: NodeIx) -> bool {
        let (member, online) = (self.when_member(state), Self::when_online(state));
        if member <= 0 {
            return false;
        }
        if online > 0 {
            return state.join.as_deref().is_some_and(|j| j.eq_ignore_ascii_case("member"));
        }
        if self[node].expected_up {
            self.fence_node(node, Ground::UnexpectedlyDown);
        }
        false
    }

    fn online_with_fencing(&mut self, state: &NodeState, node: NodeIx) -> bool {
        let terminate = self.terminate_requested(node);
        let (member, online) = (self.when_member(state), Self::when_online(state));
        let join = state.join.as_deref();
        if self[node].shutdown {
            return online > 0;
        }
        if member < 0 {
            self.fence_node(node, Ground::NeverSeen);
            return false;
        }
        if join == Some("banned") {
            self.fence_node(node, Ground::JoinRefused);
        } else if terminate {
            if member <= 0 && online <= 0 && join == Some("down") {
                return false;
            }
            self.fence_node(node, Ground::Requested);
        } else if state.expected.as_deref().is_none_or(|e| e == "down") {
            if self.pending_too_long(member, online) {
                self.fence_node(node, Ground::JoinTimedOut);
            } else if member > 0 || online > 0 {
                self.node_mut(node).standby = true;
                self.node_mut(node).pending = true;
            }
        } else if member <= 0 {
            self.fence_node(node, Ground::Lost);
        } else if online <= 0 {
            self.fence_node(node, Ground::DaemonGone);
        } else if join == Some("member") {
        } else if matches!(join, Some("pending" | "down")) {
            self.node_mut(node).standby = true;
            self.node_mut(node).pending = true;
        } else {
            self.fence_node(node, Ground::UnknownState);
        }
        member > 0
    }

    fn terminate_requested(&self, node: NodeIx) -> bool {
        let Some(value) = self.attr(node, "terminate") else { return false };
        parse_bool(value).unwrap_or_else(|| scan_int(value).is_some_and(|n| n > 0))
    }

    fn pending_too_long(&mut self, member: i64, online: i64) -> bool {
        if self.config.node_pending_ms == 0 || member <= 0 || online > 0 {
            return false;
        }
        let limit = member + seconds_of_ms(self.config.node_pending_ms);
        if self.now() >= limit {
            return true;
        }
        self.recheck_at(limit);
        false
    }

    /// Unpacks the histories of nodes whose state is known by now. Returns whether there were any.
    /// With `all`, includes those that do not affect what can run.
    fn unpack_histories(&mut self, all: bool) -> bool {
        let model = self.model.clone();
        let mut any = false;
        for (at, state) in model.node_states.iter().enumerate() {
            let (Some(id), Some(name)) = (&state.id, &state.name) else { continue };
            let Some(node) = self.find_node_any(Some(id), Some(name)) else { continue };
            if self[node].unpacked || (!all && !self.history_counts(node)) {
                continue;
            }
            if self.is_remote_kind(node) {
                self.remote_online_status(node);
                self.unpack_remote_state(state, node);
            }
            self.node_mut(node).unpacked = true;
            self.unpack_node_history(node, at as u32, state);
            any = true;
        }
        any
    }

    fn history_counts(&self, node: NodeIx) -> bool {
        if let Some(launcher) = self.node_launcher(node) {
            let connection = self[node].remote.map_or(Role::Unknown, |r| self[r].orig_role);
            return connection == Role::Started && self[launcher].orig_role == Role::Started;
        }
        if self.is_remote_kind(node) {
            return self[node]
                .remote
                .is_some_and(|r| self.config.shutdown_lock || self[r].orig_role == Role::Started);
        }
        self.config.fencing_enabled || self.config.shutdown_lock || self[node].online
    }

    /// Whether a remote node was shutting down when its connection ended. Such a node is reconnected, because
    /// resources may still run there. (Pacemaker fences it.)
    fn was_leaving(&self, node: NodeIx) -> bool {
        let asked = self.config.production_mode && self.shutdown_requested(node);
        let Some(connection) = self[node].remote.filter(|_| asked) else { return false };
        !self.is_working(connection) && self[connection].next_role != Role::Stopped
    }

    /// A disabled connection that has ended with its host before the remote node's resources have stopped. It is
    /// started once more, because the node would have to be fenced otherwise.
    fn connection_needed_for_stops(&mut self, node: NodeIx) -> Option<RscIx> {
        if !self.config.production_mode || !self.is_remote(node) {
            return None;
        }
        let connection = self[node].remote?;

        let is_disabled = self.target_role(connection) == Some(Role::Stopped);
        let may_start =
            self[connection].is(RscFlags::MANAGED) && !self[connection].is(RscFlags::FAILED);
        let has_resources = self[node].running.iter().any(|rsc| self[*rsc].is(RscFlags::MANAGED));
        (is_disabled && may_start && has_resources && !self.is_working(connection))
            .then_some(connection)
    }

    fn is_working(&self, connection: RscIx) -> bool {
        let mut hosts = self[connection].active.iter();
        !self[connection].is(RscFlags::FAILED)
            && hosts.any(|host| self[*host].online && !self[*host].unclean)
    }

    fn unpack_remote_state(&mut self, state: &NodeState, node: NodeIx) {
        self.node_mut(node).remote_maint = state.in_maintenance;
        if !self[node].remote_reset {
            self.node_mut(node).unclean = false;
            self.node_mut(node).seen = true;
        }
        if state.transient.is_some() {
            self.unpack_transient(state, node);
        } else {
            self.add_node_attrs(node, &Attrs::new(), true);
        }
        if self.shutdown_requested(node) {
            self.node_mut(node).shutdown = true;
        }
        if is_true(self.attr(node, "standby")) {
            self.node_mut(node).standby = true;
        }
        let unmanaged = self[node].remote.is_some_and(|r| !self[r].is(RscFlags::MANAGED));
        if is_true(self.attr(node, "maintenance")) || unmanaged {
            self.node_mut(node).maintenance = true;
        }
        let discovery = self.attr(node, "resource-discovery-enabled");
        if discovery.is_some() && !is_true(discovery) {
            if self.is_remote(node) && !self.config.fencing_enabled {
                let text = format!(
                    "Ignoring resource-discovery-enabled attribute on Pacemaker Remote node {} \
                     because fencing is disabled",
                    self[node].name
                );
                self.warn(text);
            } else {
                self.node_mut(node).probes_allowed = false;
            }
        }
    }

    /// Derives the state of a remote node from that of its connection.
    fn remote_online_status(&mut self, node: NodeIx) {
        let Some(connection) = self[node].remote else {
            self.node_mut(node).online = false;
            return;
        };
        let launcher = self[connection].launcher;
        let host = launcher.and_then(|_| match self[connection].active[..] {
            [one] => Some(one),
            _ => None,
        });
        let (role, next) = (self[connection].orig_role, self[connection].next_role);
        if role == Role::Started && !self.is_known_down(node) {
            self.node_mut(node).online = true;
            if next == Role::Stopped {
                self.node_mut(node).shutdown = true;
            }
        }
        let failed = |r: RscIx| self[r].is(RscFlags::FAILED);
        if launcher.is_some_and(failed) {
            self.node_mut(node).online = false;
            self.node_mut(node).remote_reset = true;
        } else if failed(connection) {
            self.node_mut(node).online = false;
        } else if role == Role::Stopped
            || launcher.is_some_and(|l| self[l].orig_role == Role::Stopped)
        {
            self.node_mut(node).online = false;
            self.node_mut(node).remote_reset = false;
        } else if host.is_some_and(|h| !self[h].online && self[h].unclean) {
            self.node_mut(node).online = false;
            self.node_mut(node).remote_reset = !self.lacks_only_connection(node);
        }
    }

    /// Updates a remote node once its connection has been assigned, as resources that are assigned
    /// later can use the node.
    pub(crate) fn connection_planned(&mut self, node: NodeIx, up: bool) {
        if up && self.is_known_down(node) {
            return;
        }

        let node = self.node_mut(node);
        if up {
            node.online = true;
            node.unclean &= node.seen;
        } else {
            node.shutdown = true;
        }
    }
}
