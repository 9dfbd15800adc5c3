//! The transition summary: one line per change.

use cib_model::{Role, Str};

use crate::base::{ActionFlags, ActionIx, NodeIx, RscFlags, RscIx, Sym, task};
use crate::ordering::Ordered;

/// A change that the plan makes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The change as one line of text.
    pub text: String,
    /// The kind of change: `Start`, `Fence (reboot)` …
    pub what: String,
    /// The resource, `None` for changes to nodes.
    pub resource: Option<Str>,
    /// Role before and after.
    pub roles: (Role, Role),
    /// Whether to display the roles, because one of them is promoted.
    pub roles_matter: bool,
    /// The node where the resource was, or the node that is changed.
    pub from: Option<String>,
    /// The node where the resource will be.
    pub to: Option<String>,
    /// The reason for the change.
    pub reason: Option<Str>,
    /// The clone whose instances must all start or stop first, if that is the reason.
    pub awaits: Option<Str>,
    /// Whether the change is blocked.
    pub blocked: bool,
}

impl Change {
    /// Whether the change stops or demotes an active resource, even briefly. A live migration does not.
    pub fn interrupts(&self) -> bool {
        let interrupting = ["Stop", "Move", "Restart", "Recover", "Demote", "Re-promote"];
        self.resource.is_some() && !self.blocked && interrupting.contains(&self.what.as_str())
    }
}

/// The changes so far, and the widths of their columns.
pub(super) struct Summary<'a> {
    ordered: &'a mut Ordered,
    out: Vec<Change>,
    rsc_width: usize,
    detail_width: usize,
}

impl<'a> Summary<'a> {
    pub(super) fn new(ordered: &'a mut Ordered) -> Summary<'a> {
        Summary { ordered, out: Vec::new(), rsc_width: 5, detail_width: 5 }
    }

    pub(super) fn changes(mut self) -> Vec<Change> {
        for at in (0..self.ordered.actions.len()).rev() {
            self.node_line(ActionIx(at as u32));
        }
        for rsc in self.ordered.top.clone() {
            self.resource_lines(rsc);
        }
        self.out
    }

    fn node_line(&mut self, action: ActionIx) {
        let ordered = &*self.ordered;
        let a = &ordered[action];
        if a.rsc.is_some() || a.is(ActionFlags::OPTIONAL) {
            return;
        }
        let what = match a.task {
            task::DO_SHUTDOWN => "Shutdown".to_owned(),
            task::STONITH => format!("Fence ({})", a.fencing_op()),
            _ => return,
        };
        let node = a.node.map_or(String::new(), |n| match ordered.node_launcher(n) {
            Some(launcher) => format!("{} (resource: {})", ordered[n].name, ordered[launcher].id),
            None => ordered[n].name.to_string(),
        });
        // A node that leaves on its own has no reason, and is not listed.
        let Some(reason) = &a.reason else { return };
        let change = Change {
            text: format!("{what} {node} '{reason}'"),
            what,
            resource: None,
            roles: (Role::Unknown, Role::Unknown),
            roles_matter: false,
            from: Some(node),
            to: None,
            reason: Some(reason.clone()),
            awaits: None,
            blocked: false,
        };
        self.out.push(change);
    }

    fn resource_lines(&mut self, rsc: RscIx) {
        if self.ordered.is_bundle(rsc) {
            for replica in self.ordered[rsc].bundle.replicas.clone() {
                let parts = [replica.ip, Some(replica.container), replica.remote, replica.child];
                parts.into_iter().flatten().for_each(|part| self.resource_lines(part));
            }
            return;
        }
        if !self.ordered[rsc].children.is_empty() {
            for child in self.ordered[rsc].children.clone() {
                self.resource_lines(child);
            }
            return;
        }
        let next = self.ordered[rsc].assigned_node();
        let mut current = None;
        if !self.ordered[rsc].active.is_empty() {
            current = self.ordered.current_node(rsc);
            if self.ordered[rsc].orig_role == Role::Stopped {
                self.ordered[rsc].orig_role = Role::Started;
            }
        }
        if current.is_none() && self.ordered[rsc].is(RscFlags::REMOVED) {
            return;
        }
        self.change(rsc, current, next);
    }

    fn find(&mut self, rsc: RscIx, node: Option<NodeIx>, name: Sym) -> Option<ActionIx> {
        self.ordered.actions_of(rsc, node, name).first().copied()
    }

    fn needed(&self, action: Option<ActionIx>) -> bool {
        action.is_some_and(|a| !self.ordered[a].is(ActionFlags::OPTIONAL))
    }

    fn change(&mut self, rsc: RscIx, current: Option<NodeIx>, next: Option<NodeIx>) {
        let r = &self.ordered[rsc];
        if !r.is(RscFlags::MANAGED) || (current.is_none() && next.is_none()) {
            return;
        }
        let moving = current.is_some() && next.is_some() && current != next;
        let start = self.find(rsc, next, task::START);
        let runnable = |s: &Self, a: Option<ActionIx>| {
            a.is_some_and(|a| s.ordered[a].is(ActionFlags::RUNNABLE))
        };
        let start_node = if runnable(self, start) { current } else { None };
        let mut stop = self.find(rsc, start_node, task::STOP);
        if stop.is_none() && self.ordered[rsc].is(RscFlags::STOP_UNEXPECTED) {
            stop = self.find(rsc, None, task::STOP);
        }
        let promote = self.find(rsc, next, task::PROMOTE);
        let demote = self.find(rsc, next, task::DEMOTE);
        let blocked_start = start.is_some() && !runnable(self, start);
        let r = &self.ordered[rsc];
        let (role, next_role, failed) = (r.orig_role, r.next_role, r.is(RscFlags::FAILED));
        let reload = r.is(RscFlags::RELOAD);
        if role == next_role {
            let Some(target) = next else { return };
            let migrate = self.find(rsc, Some(target), task::MIGRATE_FROM);
            if current.is_some() && runnable(self, migrate) {
                self.item("Migrate", rsc, current, next, start, None);
            } else if reload {
                self.item("Reload", rsc, current, next, start, None);
            } else if !self.needed(start) {
                if self.needed(demote) && self.needed(promote) {
                    self.item("Re-promote", rsc, current, next, promote, demote);
                }
            } else if blocked_start {
                let told = stop.is_some_and(|s| self.ordered[s].reason.is_some());
                self.item("Stop", rsc, current, None, stop, if told { stop } else { start });
            } else if moving {
                let what = if failed { "Recover" } else { "Move" };
                self.item(what, rsc, current, next, stop, None);
            } else if failed {
                self.item("Recover", rsc, current, None, stop, None);
            } else {
                self.item("Restart", rsc, current, next, start, None);
            }
            return;
        }
        if stop.is_some() && (next_role == Role::Stopped || blocked_start) {
            for node in self.ordered[rsc].active.clone() {
                let own = self.find(rsc, Some(node), task::STOP);
                let told = own.is_some_and(|s| self.ordered[s].reason.is_some());
                self.item("Stop", rsc, Some(node), None, own, if told { own } else { start });
            }
        } else if stop.is_some()
            && self.ordered[rsc].is(RscFlags::FAILED | RscFlags::STOP_IF_FAILED)
        {
            self.item("Recover", rsc, current, next, stop, start);
        } else if moving {
            self.item("Move", rsc, current, next, stop, None);
        } else if reload {
            self.item("Reload", rsc, current, next, start, None);
        } else if self.needed(stop) {
            self.item("Restart", rsc, current, next, start, None);
        } else if role == Role::Promoted {
            self.item("Demote", rsc, current, next, demote, None);
        } else if next_role == Role::Promoted {
            self.item("Promote", rsc, current, next, promote, None);
        } else if role == Role::Stopped && next_role > Role::Stopped {
            self.item("Start", rsc, current, next, start, None);
        }
    }

    fn details(&self, rsc: RscIx, origin: Option<NodeIx>, destination: Option<NodeIx>) -> String {
        let r = &self.ordered[rsc];
        let need_role = role_matters((r.orig_role, r.next_role));
        let same_role = r.orig_role == r.next_role;
        let (role, next) = (r.orig_role.text(), r.next_role.text());
        let name = |n: NodeIx| self.ordered[n].name.to_string();
        match (origin, destination) {
            (None, None) => String::new(),
            (None, Some(to)) if need_role => format!("{role} -> {next} {}", name(to)),
            (None, Some(to)) => name(to),
            (Some(from), None) if need_role => format!("{role} {}", name(from)),
            (Some(from), None) => name(from),
            (Some(from), Some(to)) if from == to => match (same_role, need_role) {
                (true, true) => format!("{role} {}", name(from)),
                (true, false) => name(from),
                (false, _) => format!("{role} -> {next} {}", name(from)),
            },
            (Some(from), Some(to)) if same_role && need_role => {
                format!("{} -> {} {role}", name(from), name(to))
            }
            (Some(from), Some(to)) if same_role => format!("{} -> {}", name(from), name(to)),
            (Some(from), Some(to)) => {
                format!("{role} {} -> {next} {}", name(from), name(to))
            }
        }
    }

    fn item(
        &mut self,
        change: &str,
        rsc: RscIx,
        origin: Option<NodeIx>,
        destination: Option<NodeIx>,
        action: Option<ActionIx>,
        source: Option<ActionIx>,
    ) {
        let Some(action) = action else { return };
        let source = source.unwrap_or(action);
        let id = self.ordered[rsc].id.clone();
        if id.len() > self.rsc_width {
            self.rsc_width = id.len() + 2;
        }
        let details = self.details(rsc, origin, destination);
        self.detail_width = self.detail_width.max(details.len());
        let blocked = !self.ordered[action].is(ActionFlags::RUNNABLE);
        let reason = self.ordered[source].reason.clone();
        let awaits = self.awaited(source);
        let why = match &reason {
            Some(reason) if blocked => format!("  due to {reason} (blocked)"),
            Some(reason) => format!("  due to {reason}"),
            None if blocked => "  blocked".to_owned(),
            None => String::new(),
        };
        let (w, d) = (self.rsc_width, self.detail_width);
        let r = &self.ordered[rsc];
        let roles = (r.orig_role, r.next_role);
        let name = |n: NodeIx| self.ordered[n].name.to_string();
        self.out.push(Change {
            text: format!("{change:<8}   {id:<w$}   ( {details:>d$} ){why}"),
            what: change.to_owned(),
            resource: Some(id),
            roles,
            roles_matter: role_matters(roles),
            from: origin.map(name),
            to: destination.map(name),
            reason,
            awaits,
            blocked,
        });
    }

    fn awaited(&self, action: ActionIx) -> Option<Str> {
        let cause = &self.ordered[self.ordered[action].cause?];
        let starts_or_stops =
            matches!(cause.task, task::START | task::RUNNING | task::STOP | task::STOPPED);
        let clone = cause.rsc.filter(|rsc| starts_or_stops && self.ordered.is_clone(*rsc))?;
        Some(self.ordered[clone].def.id.clone())
    }
}

/// Whether to display the roles before and after.
fn role_matters((before, after): (Role, Role)) -> bool {
    before > Role::Started || after > Role::Unpromoted
}
