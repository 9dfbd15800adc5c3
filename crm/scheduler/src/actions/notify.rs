//! Notifications of clone instances about actions on their peers.

use cib_model::{INFINITY, Role, Str, numeric_cmp};

use super::Scheduled;
use crate::base::{ActionFlags, ActionIx, NodeIx, OrderFlags, RscFlags, RscIx, Sym, task};

/// Resources, each with its node.
type Entries = Vec<(RscIx, Option<NodeIx>)>;

/// Notifications around one kind of action of a clone.
#[derive(Debug, Default)]
struct Notify {
    action: Option<Sym>,
    /// At least one instance has not begun the action yet.
    is_new: bool,
    pre: Option<ActionIx>,
    pre_done: Option<ActionIx>,
    post: Option<ActionIx>,
    post_done: Option<ActionIx>,
    keys: Vec<(Str, Str)>,
    allowed: Option<RscIx>,
    active: Entries,
    inactive: Entries,
    start: Entries,
    stop: Entries,
    promote: Entries,
    demote: Entries,
    promoted: Entries,
    unpromoted: Entries,
}

/// The notifications of a clone that are yet to be created: they depend on its final actions.
#[derive(Debug, Default)]
pub(super) struct Notifications {
    start: Option<Box<Notify>>,
    stop: Option<Box<Notify>>,
    promote: Option<Box<Notify>>,
    demote: Option<Box<Notify>>,
}

fn words(list: impl Iterator<Item = Str>) -> Str {
    let mut text = String::new();
    for word in list {
        if !text.is_empty() {
            text.push(' ');
        }
        text.push_str(&word);
    }
    // Agents expect a space here, as empty values are not passed on.
    if text.is_empty() { " ".into() } else { text.into() }
}

/// The pseudo-action that marks the end of the post-notifications.
fn done(notify: &Option<Box<Notify>>) -> Option<ActionIx> {
    notify.as_ref()?.post_done
}

/// The pseudo-action that begins the pre-notifications.
fn pre(notify: &Option<Box<Notify>>) -> Option<ActionIx> {
    notify.as_ref()?.pre
}

impl Scheduled {
    fn notify_name(&mut self, kind: &str, name: Sym) -> Sym {
        let text = format!("{kind}_notify_{}", self.names.text(name));
        self.names.intern(&text)
    }

    fn notify_pseudo(
        &mut self,
        rsc: RscIx,
        about: ActionIx,
        task: Sym,
        kind: &str,
        (phase, operation): (&str, Sym),
    ) -> ActionIx {
        let name = self.notify_name(kind, self[about].task);
        let optional = self[about].is(ActionFlags::OPTIONAL);
        let notify = self.rsc_action(rsc, name, 0, task, None, optional);
        let about = self.names.text(self[about].task).clone();
        let operation = self.names.text(operation).clone();
        let a = &mut self[notify];
        a.set(ActionFlags::PSEUDO);
        a.meta.set("notify_key_type", kind);
        a.meta.set("notify_key_operation", &about);
        a.meta.set("notify_type", phase);
        a.meta.set("notify_operation", &operation);
        notify
    }

    /// Creates the pseudo-actions for notifications before and after an action (or only after it).
    fn notification(
        &mut self,
        rsc: RscIx,
        name: Sym,
        action: Option<ActionIx>,
        complete: Option<ActionIx>,
    ) -> Option<Box<Notify>> {
        if !self[rsc].is(RscFlags::NOTIFY) {
            return None;
        }
        let mut n = Box::new(Notify { action: Some(name), ..Notify::default() });
        if let Some(action) = action {
            let pre = self.notify_pseudo(rsc, action, task::NOTIFY, "pre", ("pre", name));
            let kind = "confirmed-pre";
            let done = self.notify_pseudo(rsc, action, task::NOTIFIED, kind, ("pre", name));
            self[pre].set(ActionFlags::RUNNABLE);
            self[done].set(ActionFlags::RUNNABLE);
            self.order_actions(Some(pre), Some(done), OrderFlags::ORDERED);
            self.order_actions(Some(done), Some(action), OrderFlags::ORDERED);
            (n.pre, n.pre_done) = (Some(pre), Some(done));
        }
        if let Some(complete) = complete {
            let runnable = self[complete].is(ActionFlags::RUNNABLE);
            let marker = |this: &mut Self, task, kind| {
                let action = this.notify_pseudo(rsc, complete, task, kind, ("post", name));
                this[action].priority = INFINITY;
                this[action].flags.set(ActionFlags::RUNNABLE, runnable);
                action
            };
            let post = marker(self, task::NOTIFY, "post");
            let done = marker(self, task::NOTIFIED, "confirmed-post");
            self.order_actions(Some(complete), Some(post), OrderFlags::FIRST_IMPLIES_THEN);
            self.order_actions(Some(post), Some(done), OrderFlags::FIRST_IMPLIES_THEN);
            (n.post, n.post_done) = (Some(post), Some(done));
        }
        if action.is_some() && complete.is_some() {
            self.order_actions(n.pre_done, n.post, OrderFlags::ORDERED);
        }
        Some(n)
    }

    pub(super) fn start_stop_notifications(
        &mut self,
        clone: RscIx,
        start: ActionIx,
        started: ActionIx,
        stop: ActionIx,
        stopped: ActionIx,
    ) {
        let mut all = self.notifications.remove(&clone).unwrap_or_default();
        if all.start.is_none() {
            all.start = self.notification(clone, task::START, Some(start), Some(started));
        }
        if all.stop.is_none() {
            all.stop = self.notification(clone, task::STOP, Some(stop), Some(stopped));
            self.order_actions(done(&all.stop), pre(&all.start), OrderFlags::ORDERED);
        }
        self.notifications.insert(clone, all);
    }

    pub(super) fn role_notifications(
        &mut self,
        clone: RscIx,
        promote: ActionIx,
        promoted: ActionIx,
        (demote, optional): (Sym, bool),
    ) {
        let mut all = self.notifications.remove(&clone).unwrap_or_default();
        if all.promote.is_none() {
            all.promote = self.notification(clone, task::PROMOTE, Some(promote), Some(promoted));
        }
        let demote = self.rsc_pseudo(clone, demote, optional, true);
        let demoted = self.rsc_pseudo(clone, task::DEMOTED, optional, true);
        self[demoted].priority = INFINITY;
        if all.demote.is_none() {
            all.demote = self.notification(clone, task::DEMOTE, Some(demote), Some(demoted));
            for (first, then) in [
                (&all.stop, &all.promote),
                (&all.start, &all.promote),
                (&all.demote, &all.promote),
                (&all.demote, &all.start),
                (&all.demote, &all.stop),
            ] {
                self.order_actions(done(first), pre(then), OrderFlags::ORDERED);
            }
        }
        self.notifications.insert(clone, all);
    }

    /// Creates the notifications of a clone, once its actions are final.
    pub(crate) fn create_notifications(&mut self, clone: RscIx) {
        let Some(all) = self.notifications.remove(&clone) else { return };
        for mut n in [all.start, all.stop, all.promote, all.demote].into_iter().flatten() {
            self.collect_entries(clone, true, &mut n);
            self.add_variables(clone, &mut n);
            self.create_notify_actions(clone, &n);
        }
    }

    fn collect_entries(&self, rsc: RscIx, activity: bool, n: &mut Notify) {
        n.allowed.get_or_insert(rsc);
        let r = &self[rsc];
        if !r.children.is_empty() {
            r.children.iter().for_each(|c| self.collect_entries(*c, activity, n));
            return;
        }
        let entry = (rsc, r.active.first().copied());
        match r.orig_role {
            Role::Stopped => n.inactive.push(entry),
            Role::Started => n.active.push(entry),
            Role::Unpromoted => {
                n.unpromoted.push(entry);
                n.active.push(entry);
            }
            Role::Promoted => {
                n.promoted.push(entry);
                n.active.push(entry);
            }
            Role::Unknown => {}
        }
        if !activity {
            return;
        }
        for action in &r.actions {
            let a = &self[*action];
            let begins = !a.is(ActionFlags::OPTIONAL);
            let counts = begins || self.is_notify_pending(*action);
            let Some(node) = a.node.filter(|_| counts) else { continue };
            let lost = a.task == task::STOP && self[node].unclean;
            if !lost && !a.is(ActionFlags::RUNNABLE) {
                continue;
            }
            let is_pending = (r.pending_action, r.pending_node) == (Some(a.task), Some(node));
            let has_begun = !begins || (self.config.production_mode && is_pending);
            n.is_new |= !has_begun && n.action == Some(a.task);
            match a.task {
                task::START => n.start.push((rsc, Some(node))),
                task::STOP => n.stop.push((rsc, Some(node))),
                task::PROMOTE => n.promote.push((rsc, Some(node))),
                task::DEMOTE => n.demote.push((rsc, Some(node))),
                _ => {}
            }
        }
    }

    /// Whether an earlier plan began this action and was aborted before its post-notifications, which this
    /// plan must send.
    fn is_notify_pending(&self, action: ActionIx) -> bool {
        let a = &self[action];
        let (Some(rsc), Some(node)) = (a.rsc, a.node) else { return false };
        let is_owed = self.config.production_mode
            && self[rsc].is(RscFlags::MANAGED)
            && self[rsc].untold.contains(&(node, a.task));
        if !is_owed {
            return false;
        }

        // While an ordering blocks the clone's start, the notifications would be blocked too, and with them the
        // instance's monitor. They remain owed until a later plan can send them.
        let clone = self.outermost(rsc);
        let of_clone = self.first_action(clone, a.task, None);
        of_clone.is_none_or(|pseudo| self[pseudo].is(ActionFlags::RUNNABLE))
    }

    /// The names of the resources and of their nodes, each resource once.
    fn entry_names(&self, entries: &mut Entries, with_node: bool) -> (Str, Str) {
        let node_id = |n: Option<NodeIx>| n.map(|n| self[n].id.clone());
        entries.sort_by(|a, b| {
            let ids = self[a.0].id.cmp(&self[b.0].id);
            ids.then_with(|| match (node_id(a.1), node_id(b.1)) {
                (Some(a), Some(b)) => a.cmp(&b),
                (a, b) => b.is_some().cmp(&a.is_some()),
            })
        });
        let mut kept: Entries = Vec::new();
        for entry in entries.iter() {
            if with_node && entry.1.is_none() {
                continue;
            }
            if kept.last().is_none_or(|l| self[l.0].id != self[entry.0].id) {
                kept.push(*entry);
            }
        }
        let ids = words(kept.iter().map(|e| self[e.0].id.clone()));
        let nodes = words(kept.iter().filter_map(|e| e.1).map(|n| self[n].name.clone()));
        (ids, nodes)
    }

    fn add_variables(&mut self, rsc: RscIx, n: &mut Notify) {
        let own = n.action;
        let mut keys: Vec<(Str, Str)> = Vec::new();
        let required = (!n.stop.is_empty() && own == Some(task::STOP))
            || (!n.start.is_empty() && own == Some(task::START))
            || (!n.demote.is_empty() && own == Some(task::DEMOTE))
            || (!n.promote.is_empty() && own == Some(task::PROMOTE));
        let lists: [(&[&str], &mut Entries); 7] = [
            (&["stop"], &mut n.stop),
            (&["start"], &mut n.start),
            (&["demote"], &mut n.demote),
            (&["promote"], &mut n.promote),
            (&["active"], &mut n.active),
            (&["unpromoted", "slave"], &mut n.unpromoted),
            (&["promoted", "master"], &mut n.promoted),
        ];
        for (names, entries) in lists {
            let (ids, nodes) = self.entry_names(entries, true);
            for name in names {
                keys.push((format!("notify_{name}_resource").into(), ids.clone()));
                keys.push((format!("notify_{name}_uname").into(), nodes.clone()));
            }
        }
        let (ids, _) = self.entry_names(&mut n.inactive, false);
        keys.push(("notify_inactive_resource".into(), ids));
        let allowed = n.allowed.unwrap_or(rsc);
        let mut available: Vec<NodeIx> = self[allowed].allowed.nodes().collect();
        available.sort_by(|a, b| numeric_cmp(&self[*a].name, &self[*b].name));
        let name = |n: &NodeIx| self[*n].name.clone();
        keys.push(("notify_available_uname".into(), words(available.iter().map(name))));
        if self[rsc].meta.get("container-attribute-target") == Some("host") {
            let host = |n: &NodeIx| {
                let launcher = self.node_launcher(*n);
                let host = launcher.and_then(|l| self.current_node(l)).unwrap_or(*n);
                self[host].name.clone()
            };
            keys.push(("notify_all_hosts".into(), words(self.node_order.iter().map(host))));
        }
        keys.push(("notify_all_uname".into(), words(self.node_order.iter().map(name))));
        n.keys = keys;
        if required {
            for action in [n.pre, n.pre_done, n.post, n.post_done].into_iter().flatten() {
                self[action].clear(ActionFlags::OPTIONAL);
            }
        }
    }

    fn add_keys(&mut self, action: ActionIx, n: &Notify) {
        for (name, value) in &n.keys {
            self[action].meta.set_str(name, value);
        }
    }

    fn notify_action(
        &mut self,
        rsc: RscIx,
        node: NodeIx,
        op: Option<ActionIx>,
        done: Option<ActionIx>,
        n: &Notify,
    ) -> Option<ActionIx> {
        let (op, done) = (op?, done?);
        if !self[node].online || !self[op].is(ActionFlags::RUNNABLE) {
            return None;
        }
        let name = {
            let meta = &self[op].meta;
            let (kind, about) = (meta.get("notify_type")?, meta.get("notify_operation")?);
            format!("{kind}_notify_{about}")
        };
        let name = self.names.intern(&name);
        let (task, optional) = (self[op].task, self[op].is(ActionFlags::OPTIONAL));
        let notify = self.rsc_action(rsc, name, 0, task, Some(node), optional);
        let meta = self[op].meta.clone();
        meta.iter().for_each(|(k, v)| self[notify].meta.set_default(k, v));
        self.add_keys(notify, n);
        self.order_actions(Some(op), Some(notify), OrderFlags::ORDERED);
        self.order_actions(Some(notify), Some(done), OrderFlags::ORDERED);
        Some(notify)
    }

    fn post_notify_action(&mut self, rsc: RscIx, node: NodeIx, n: &Notify) {
        if let Some(notify) = self.notify_action(rsc, node, n.post, n.post_done, n) {
            self[notify].priority = INFINITY;
        }
        if n.post_done.is_none() {
            return;
        }
        // Recurring monitors start after the notifications.
        for monitor in self[rsc].actions.clone().into_iter().rev() {
            let a = &self[monitor];
            if a.recurs() && a.task != task::CANCEL {
                self.order_actions(n.post_done, Some(monitor), OrderFlags::ORDERED);
            }
        }
    }

    fn create_notify_actions(&mut self, rsc: RscIx, n: &Notify) {
        if !self[rsc].children.is_empty() {
            for child in self[rsc].children.clone() {
                self.create_notify_actions(child, n);
            }
            return;
        }
        for op in self[rsc].actions.clone() {
            let a = &self[op];
            let about = matches!(a.task, task::START | task::STOP | task::PROMOTE | task::DEMOTE);
            if about && !a.is(ActionFlags::OPTIONAL) && a.node.is_some() {
                self.add_keys(op, n);
            }
        }
        let name = n.action.unwrap_or(task::NONE);
        let nothing = match name {
            task::START => n.start.is_empty(),
            task::PROMOTE => n.promote.is_empty(),
            task::DEMOTE => n.demote.is_empty(),
            _ => false,
        };
        if nothing {
            return;
        }
        if self[rsc].orig_role != Role::Stopped && matches!(name, task::STOP | task::DEMOTE) {
            self.notify_going_down(rsc, name, n);
        }
        if self[rsc].next_role != Role::Stopped && matches!(name, task::START | task::PROMOTE) {
            self.notify_going_up(rsc, name, n);
        }
    }

    fn notify_going_down(&mut self, rsc: RscIx, name: Sym, n: &Notify) {
        let stop = self.first_action(rsc, task::STOP, None);
        for node in self[rsc].active.clone() {
            let lost = self[node].unclean || self[node].remote_reset;
            if lost && stop.is_some_and(|s| self[s].is(ActionFlags::PSEUDO)) {
                continue;
            }
            if n.is_new || !self.config.production_mode {
                self.notify_action(rsc, node, n.pre, n.pre_done, n);
            }
            if name == task::DEMOTE || stop.is_none_or(|s| self[s].is(ActionFlags::OPTIONAL)) {
                self.post_notify_action(rsc, node, n);
            }
        }
    }

    fn notify_going_up(&mut self, rsc: RscIx, name: Sym, n: &Notify) {
        let start = self.first_action(rsc, task::START, None);
        let remote = start.and_then(|s| self[s].node).and_then(|node| self[node].remote);
        let remote_start = remote.and_then(|r| self.first_action(r, task::START, None));
        if remote_start.is_some_and(|s| !self[s].is(ActionFlags::RUNNABLE)) {
            return;
        }
        let Some(node) = self[rsc].assigned_node() else {
            let text = format!("{} is not allocated but has a next role", self[rsc].id);
            self.error_of_state(text);
            return;
        };
        let goes_on =
            name != task::START || start.is_none_or(|s| self[s].is(ActionFlags::OPTIONAL));
        if n.is_new && goes_on {
            self.notify_action(rsc, node, n.pre, n.pre_done, n);
        }
        self.post_notify_action(rsc, node, n);
    }

    /// Notifies the remaining instances of those that were stopped by fencing.
    pub(super) fn notify_after_fencing(&mut self, stop: ActionIx, rsc: RscIx, fencing: ActionIx) {
        let Some(mut n) = self.notification(rsc, task::STOP, None, Some(fencing)) else { return };
        self.collect_entries(rsc, false, &mut n);
        let node = self[stop].node.map(|node| self[node].name.clone());
        n.keys.push(("notify_stop_resource".into(), self[rsc].id.clone()));
        n.keys.push(("notify_stop_uname".into(), node.unwrap_or_else(|| " ".into())));
        let top = self.outermost(rsc);
        self.create_notify_actions(top, &n);
    }
}
