//! Creates actions, or finds those that exist.

use cib_model::{Attrs, NoQuorumPolicy, Role};
use crm_graph::Ground;

use crate::base::{
    Action, ActionFlags, ActionIx, NodeIx, Rels, Requires, RscFlags, RscIx, Sym, task,
};
use crate::status::Status;

impl Status {
    /// The action of a resource with this name and interval, created if there is none. If a node is
    /// given, the action has to be on that node or not have one yet.
    pub(crate) fn rsc_action(
        &mut self,
        rsc: RscIx,
        name: Sym,
        interval: u32,
        task: Sym,
        node: Option<NodeIx>,
        optional: bool,
    ) -> ActionIx {
        let found = self.find_actions(rsc, name, interval, node).first().copied();
        let action = found
            .unwrap_or_else(|| self.new_action(Some(rsc), name, interval, task, node, optional));
        self.update_optional(action, optional);
        let a = &self[action];
        if let (Some(node), Some(op), false) = (a.node, a.op, a.is(ActionFlags::ATTRS_EVALUATED)) {
            let extra = self.op_params(rsc, Some(op), node);
            self[action].extra = extra;
            self[action].set(ActionFlags::ATTRS_EVALUATED);
        }
        self.update_runnable(action);
        action
    }

    /// An action without a resource, created if there is none.
    pub(crate) fn cluster_action(
        &mut self,
        name: &str,
        task: Sym,
        node: Option<NodeIx>,
        optional: bool,
    ) -> ActionIx {
        let name = self.names.intern(name);
        let found = self.singletons.get(&name).copied();
        let action = found.unwrap_or_else(|| self.new_action(None, name, 0, task, node, optional));
        self.update_optional(action, optional);
        action
    }

    /// A pseudo-action without a resource.
    pub(crate) fn pseudo_action(&mut self, name: &str) -> ActionIx {
        let sym = self.names.intern(name);
        if let Some(found) = self.singletons.get(&sym) {
            return *found;
        }
        let action = self.new_action(None, sym, 0, sym, None, true);
        self[action].set(ActionFlags::PSEUDO | ActionFlags::RUNNABLE);
        action
    }

    /// A pseudo-action of a group, clone or bundle.
    pub(crate) fn rsc_pseudo(
        &mut self,
        rsc: RscIx,
        name: Sym,
        optional: bool,
        runnable: bool,
    ) -> ActionIx {
        let action = self.rsc_action(rsc, name, 0, name, None, optional);
        self[action].set(ActionFlags::PSEUDO);
        if runnable {
            self[action].set(ActionFlags::RUNNABLE);
        }
        action
    }

    pub(crate) fn start_action(
        &mut self,
        rsc: RscIx,
        node: Option<NodeIx>,
        optional: bool,
    ) -> ActionIx {
        self.rsc_action(rsc, task::START, 0, task::START, node, optional)
    }

    pub(crate) fn stop_action(
        &mut self,
        rsc: RscIx,
        node: Option<NodeIx>,
        optional: bool,
    ) -> ActionIx {
        self.rsc_action(rsc, task::STOP, 0, task::STOP, node, optional)
    }

    pub(crate) fn promote_action(
        &mut self,
        rsc: RscIx,
        node: Option<NodeIx>,
        optional: bool,
    ) -> ActionIx {
        self.rsc_action(rsc, task::PROMOTE, 0, task::PROMOTE, node, optional)
    }

    pub(crate) fn demote_action(
        &mut self,
        rsc: RscIx,
        node: Option<NodeIx>,
        optional: bool,
    ) -> ActionIx {
        self.rsc_action(rsc, task::DEMOTE, 0, task::DEMOTE, node, optional)
    }

    fn new_action(
        &mut self,
        rsc: Option<RscIx>,
        name: Sym,
        interval: u32,
        task: Sym,
        node: Option<NodeIx>,
        optional: bool,
    ) -> ActionIx {
        let mut flags = ActionFlags::RUNNABLE;
        if optional {
            flags |= ActionFlags::OPTIONAL;
        }
        if task == task::LRM_DELETE {
            flags |= ActionFlags::ON_DC;
        }
        let (mut meta, mut op, mut needs) = (Attrs::new(), None, Requires::Nothing);
        if let Some(rsc) = rsc {
            let text = self.names.text(task).clone();
            op = self.action_config(rsc, &text, interval, true);
            if op.is_none() && self.names.text(name).contains("_notify_") {
                op = self.action_config(rsc, "notify", 0, true);
            }
            meta = self.action_meta(rsc, node, &text, interval, op);
            needs = self.action_requires(rsc, task);
        }
        let ix = ActionIx(self.actions.len() as u32);
        self.note_change(rsc);
        self.action_keys.push((name, interval));
        self.actions.edit().push(Action {
            rsc,
            node,
            name,
            interval,
            task,
            cancel_task: None,
            flags,
            needs,
            reason: None,
            fence: None,
            cause: None,
            priority: 0,
            meta,
            extra: Attrs::new(),
            op,
            before: Rels::new(),
            after: Rels::new(),
            runnable_before: 0,
            required_runnable_before: 0,
        });
        match rsc {
            Some(rsc) => self[rsc].actions.push(ix),
            None => {
                self.singletons.insert(name, ix);
            }
        }
        ix
    }

    fn action_requires(&self, rsc: RscIx, name: Sym) -> Requires {
        let r = &self[rsc];
        if !matches!(name, task::START | task::PROMOTE) {
            Requires::Nothing
        } else if r.is(RscFlags::NEEDS_FENCING) {
            Requires::Fencing
        } else if r.is(RscFlags::NEEDS_QUORUM) {
            Requires::Quorum
        } else {
            Requires::Nothing
        }
    }

    fn update_optional(&mut self, action: ActionIx, optional: bool) {
        let a = &self[action];
        let unmanaged = a.rsc.is_some_and(|r| !self[r].is(RscFlags::MANAGED));
        if unmanaged && a.node.is_some() && !a.is(ActionFlags::PSEUDO) && !a.meta.has("interval") {
            self[action].set(ActionFlags::OPTIONAL);
        } else if !optional {
            self[action].clear(ActionFlags::OPTIONAL);
        }
    }

    fn update_runnable(&mut self, action: ActionIx) {
        let a = &self[action];
        let (Some(rsc), on_dc) = (a.rsc, a.is(ActionFlags::ON_DC)) else { return };
        if a.is(ActionFlags::PSEUDO) {
            return;
        }
        let Some(node) = a.node else {
            self[action].clear(ActionFlags::RUNNABLE);
            return;
        };
        let n = &self[node];
        if !on_dc && !n.online && (!self.is_guest(node) || n.remote_reset) {
            let stop = self[action].task == task::STOP;
            self[action].clear(ActionFlags::RUNNABLE);
            if self[rsc].is(RscFlags::MANAGED) && stop && !self[node].unclean {
                self.fence_node(node, Ground::StopImpossible);
            }
        } else if !on_dc && n.pending {
            self[action].clear(ActionFlags::RUNNABLE);
        } else if self[action].needs == Requires::Nothing {
            self.set_reason(action, None, true);
            if self.is_guest(node) && !self.can_fence(node) {
                self[action].clear(ActionFlags::RUNNABLE);
            } else {
                self[action].set(ActionFlags::RUNNABLE);
            }
        } else {
            match self.quorum_policy(rsc) {
                NoQuorumPolicy::Stop => {
                    self[action].clear(ActionFlags::RUNNABLE);
                    self.set_reason(action, Some("no quorum"), true);
                }
                NoQuorumPolicy::Freeze => {
                    let grows = self[rsc].next_role > self[rsc].orig_role;
                    // Another partition may draw the same conclusion from a failure of its own.
                    let is_unconfirmed = self[rsc].is(RscFlags::UNCONFIRMED);
                    // A node without resources keeps feeding its watchdog, so what it started then would
                    // outlast the time for which the others wait.
                    let outlasts_watchdog = self.config.watchdog_fencing
                        && matches!(self[action].task, task::START | task::PROMOTE)
                        && !self[action].is(ActionFlags::OPTIONAL);
                    if grows || is_unconfirmed || outlasts_watchdog || !self.is_active(rsc, true) {
                        self[action].clear(ActionFlags::RUNNABLE);
                        self.set_reason(action, Some("quorum freeze"), true);
                    }
                }
                _ => self[action].set(ActionFlags::RUNNABLE),
            }
        }
    }

    fn quorum_policy(&mut self, rsc: RscIx) -> NoQuorumPolicy {
        if self.config.quorate {
            return NoQuorumPolicy::Ignore;
        }
        if self.config.no_quorum != NoQuorumPolicy::Demote {
            return self.config.no_quorum;
        }
        if self[rsc].orig_role < Role::Unpromoted {
            return NoQuorumPolicy::Stop;
        }
        if self[rsc].next_role > Role::Unpromoted {
            self.set_next_role(rsc, Role::Unpromoted);
        }
        NoQuorumPolicy::Ignore
    }

    /// Sets the reason of an action, keeping an existing one unless `overwrite`.
    pub(crate) fn set_reason(&mut self, action: ActionIx, reason: Option<&str>, overwrite: bool) {
        if self[action].reason.is_none() || overwrite {
            self[action].reason = reason.map(Into::into);
        }
    }
}
