//! Orders actions on remote nodes relative to the connections to these nodes.

use cib_model::Role;
use crm_graph::Ground;

use super::Scheduled;
use crate::base::{ActionFlags, ActionIx, NodeIx, OrderFlags, RscFlags, RscIx, task};

/// The state of the connection to a remote node, as far as it matters for ordering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connection {
    Unknown,
    Alive,
    Resting,
    Failed,
    Stopped,
}

impl Scheduled {
    fn start_before(&mut self, rsc: RscIx, action: ActionIx, extra: OrderFlags) {
        let flags = OrderFlags::GUEST_ALLOWED | OrderFlags::UNRUNNABLE_FIRST_BLOCKS | extra;
        self.order_key_then(rsc, task::START, action, flags);
    }

    fn before_stop(&mut self, action: ActionIx, rsc: RscIx, extra: OrderFlags) {
        self.order_action_then_key(action, rsc, task::STOP, OrderFlags::GUEST_ALLOWED | extra);
    }

    fn connection_state(&self, node: NodeIx) -> Connection {
        let Some(remote) = self[node].remote else { return Connection::Unknown };
        let host = self.current_node(remote);
        let r = &self[remote];
        if r.next_role == Role::Stopped || r.assigned.is_none() {
            if host.is_some_and(|h| self[h].unclean) {
                return Connection::Failed;
            }
            if !r.is(RscFlags::FAILED) {
                return Connection::Stopped;
            }
            // The connection is retried after `reconnect_interval`.
            let waits = r.next_role == Role::Stopped
                && r.remote_reconnect_ms > 0
                && self[node].remote_fenced
                && !self.shutdown_requested(node);
            return if waits { Connection::Unknown } else { Connection::Failed };
        }
        match host {
            None => Connection::Unknown,
            Some(h) if self[h].unclean || !self[h].online => Connection::Resting,
            Some(_)
                if r.active.len() > 1
                    && r.partial_source.is_some()
                    && r.partial_target.is_some() =>
            {
                Connection::Resting
            }
            Some(_) => Connection::Alive,
        }
    }

    /// Whether the connection to a remote node has failed and cannot be recovered.
    pub(super) fn is_failed_remote(&self, node: NodeIx) -> bool {
        self.is_remote(node)
            && self[node].remote.is_some()
            && self.connection_state(node) == Connection::Failed
    }

    /// Whether a member is connected to a remote node and will stay connected.
    pub(super) fn is_connected(&self, node: NodeIx) -> bool {
        self.connection_state(node) == Connection::Alive
    }

    /// Orders all actions on remote nodes relative to their connections.
    pub(super) fn order_remote_actions(&mut self) {
        if !self.config.have_remote_nodes {
            return;
        }
        for at in (0..self.actions.len()).rev() {
            let action = ActionIx(at as u32);
            let Some(rsc) = self[action].rsc else { continue };
            if self[rsc].is(RscFlags::REMOTE_CONNECTION)
                && self[action].task == task::CLEAR_FAILCOUNT
            {
                self.order_action_then_key(action, rsc, task::START, OrderFlags::ORDERED);
                continue;
            }
            if self[action].task == task::STOP && self.is_shutting_down_in_order(rsc) {
                self[action].meta.set("ends_shutdown", "true");
            }
            if self[action].task == task::START && self.leads_to_down_node(rsc) {
                self[action].meta.set("in_background", "true");
            }
            if self[action].task == task::MIGRATE_TO {
                self.connect_target_first(action, rsc);
            }
            let Some(node) = self[action].node else { continue };
            if !self.is_remote_kind(node) || self[action].is(ActionFlags::PSEUDO) {
                continue;
            }
            let Some(remote) = self[node].remote else { continue };
            if self[action].task == task::START {
                for other in self[rsc].actions.clone().into_iter().rev() {
                    if self[other].node != Some(node) && self[other].task == task::STOP {
                        self.order_key_then(remote, task::START, other, OrderFlags::ORDERED);
                    }
                }
            }
            match self[remote].launcher {
                Some(launcher) => self.order_with_guest(action, node, remote, launcher),
                None => self.order_with_remote(action, node, remote),
            }
        }
    }

    /// Otherwise a resource could arrive on a node whose daemon never answers.
    fn connect_target_first(&mut self, migration: ActionIx, rsc: RscIx) {
        if self.config.production_mode
            && let Some(target) = self[rsc].assigned_node()
            && let Some(connection) = self[target].remote
            && !self.is_connected(target)
        {
            self.start_before(connection, migration, OrderFlags::empty());
        }
    }

    /// Whether this is the connection of a remote node on which nothing is left once it has been stopped. The
    /// controller records that, so that the node is not fenced for staying off.
    fn is_shutting_down_in_order(&self, rsc: RscIx) -> bool {
        if !self.config.production_mode || !self[rsc].is(RscFlags::REMOTE_CONNECTION) {
            return false;
        }
        let Some(node) = self.find_node(&self[rsc].id) else { return false };

        let n = &self[node];
        self.is_remote(node)
            && n.online
            && !n.unclean
            && !n.maintenance
            && n.running.iter().all(|running| self[*running].is(RscFlags::MANAGED))
            && self.is_disconnecting(node, rsc)
    }

    fn order_with_remote(&mut self, action: ActionIx, node: NodeIx, remote: RscIx) {
        let state = self.connection_state(node);
        let name = match self[action].task {
            task::MIGRATE_TO | task::MIGRATE_FROM => task::STOP,
            other => other,
        };
        match name {
            task::START | task::PROMOTE => {
                let failed = state == Connection::Failed;
                self.start_before(
                    remote,
                    action,
                    if failed { OrderFlags::FIRST_IMPLIES_THEN } else { OrderFlags::empty() },
                );
            }
            task::STOP => match state {
                Connection::Alive => {
                    self.before_stop(action, remote, OrderFlags::THEN_IMPLIES_FIRST)
                }
                Connection::Failed => {
                    self.fence_node(node, Ground::UnreachableForStop);
                }
                _ if self[remote].next_role == Role::Stopped => {
                    self.before_stop(action, remote, OrderFlags::THEN_IMPLIES_FIRST);
                }
                _ => self.start_before(remote, action, OrderFlags::empty()),
            },
            task::DEMOTE => {
                if matches!(state, Connection::Resting | Connection::Unknown) {
                    self.start_before(remote, action, OrderFlags::empty());
                }
            }
            _ if self.meta_interval(action) > 0 => {
                self.start_before(remote, action, OrderFlags::FIRST_IMPLIES_THEN);
            }
            _ => {
                if name == task::MONITOR && state == Connection::Failed {
                    self.fence_node(node, Ground::UnreachableForMonitor);
                }
                if self.is_disconnecting(node, remote) {
                    self.before_stop(action, remote, OrderFlags::UNRUNNABLE_FIRST_BLOCKS);
                } else {
                    self.start_before(remote, action, OrderFlags::empty());
                }
            }
        }
    }

    fn order_with_guest(&mut self, action: ActionIx, node: NodeIx, remote: RscIx, launcher: RscIx) {
        let failed = self[launcher].is(RscFlags::FAILED);
        if failed {
            self.fence_node(node, Ground::GuestResourceFailed);
        }
        match self[action].task {
            task::START | task::PROMOTE => {
                self.start_before(launcher, action, OrderFlags::FIRST_IMPLIES_THEN);
                self.start_before(remote, action, OrderFlags::empty());
            }
            task::STOP | task::DEMOTE | task::MIGRATE_TO | task::MIGRATE_FROM => {
                let state = self.connection_state(node);
                let is_apart = matches!(state, Connection::Unknown | Connection::Resting);
                if is_apart && self.lacks_only_connection(node) {
                    self.start_before(remote, action, OrderFlags::empty());
                } else if !failed {
                    self.before_stop(action, remote, OrderFlags::empty());
                }
            }
            name if self.meta_interval(action) > 0 => {
                if name.is_known() {
                    self.start_before(remote, action, OrderFlags::FIRST_IMPLIES_THEN);
                }
            }
            // The machine keeps running after its connection has stopped, and so may a resource in it.
            task::MONITOR if self.config.production_mode && self.is_disconnecting(node, remote) => {
                self.before_stop(action, remote, OrderFlags::UNRUNNABLE_FIRST_BLOCKS);
            }
            _ => self.start_before(remote, action, OrderFlags::empty()),
        }
    }

    /// Whether a working connection is about to be stopped.
    fn is_disconnecting(&self, node: NodeIx, remote: RscIx) -> bool {
        self.current_node(remote).is_some() && self.connection_state(node) == Connection::Stopped
    }
}
