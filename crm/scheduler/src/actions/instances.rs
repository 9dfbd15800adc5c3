//! Actions of clones and bundles: the instances' actions, and the pseudo-actions around them.

use cib_model::INFINITY;

use super::Scheduled;
use crate::base::{ActionFlags, RscFlags, RscIx, task};

/// The combined activity of a collective resource's instances.
#[derive(Clone, Copy, Debug, Default)]
struct Activity {
    active: bool,
    starting: bool,
    stopping: bool,
    restarting: bool,
}

impl Scheduled {
    fn note_activity(&self, instance: RscIx, activity: &mut Activity) {
        let r = &self[instance];
        if !self.is_primitive(instance) {
            r.children.iter().for_each(|c| self.note_activity(*c, activity));
            return;
        }
        let (mut starting, mut stopping) = (false, false);
        for action in &r.actions {
            let a = &self[*action];
            if a.is(ActionFlags::OPTIONAL) {
                continue;
            }
            starting |= a.task == task::START && a.is(ActionFlags::RUNNABLE);
            stopping |= a.task == task::STOP && a.any(ActionFlags::PSEUDO | ActionFlags::RUNNABLE);
        }
        activity.active |= !r.active.is_empty();
        activity.starting |= starting;
        activity.stopping |= stopping;
        activity.restarting |= starting && stopping;
    }

    fn create_instance_actions(&mut self, collective: RscIx, instances: &[RscIx]) {
        let mut activity = Activity::default();
        for instance in instances {
            self.create_actions(*instance);
            self.note_activity(*instance, &mut activity);
        }
        let start = self.rsc_pseudo(collective, task::START, !activity.starting, true);
        let started = self.rsc_pseudo(collective, task::RUNNING, !activity.starting, false);
        self[started].priority = INFINITY;
        if activity.active || activity.starting {
            self[started].set(ActionFlags::RUNNABLE);
        }
        let stop = self.rsc_pseudo(collective, task::STOP, !activity.stopping, true);
        let stopped = self.rsc_pseudo(collective, task::STOPPED, !activity.stopping, true);
        self[stopped].priority = INFINITY;
        if !activity.restarting {
            self[stop].set(ActionFlags::MIGRATABLE);
        }
        if self.is_clone(collective) {
            self.start_stop_notifications(collective, start, started, stop, stopped);
        }
    }

    pub(super) fn create_clone_actions(&mut self, clone: RscIx) {
        let instances = self[clone].children.clone();
        self.create_instance_actions(clone, &instances);
        if self[clone].is(RscFlags::PROMOTABLE) {
            self.create_promotable_actions(clone);
        }
    }

    pub(super) fn create_bundle_actions(&mut self, bundle: RscIx) {
        for replica in self[bundle].bundle.replicas.clone() {
            let parts = [replica.ip, Some(replica.container), replica.remote];
            parts.into_iter().flatten().for_each(|part| self.create_actions(part));
        }
        let containers = self.containers(bundle);
        self.create_instance_actions(bundle, &containers);
        let Some(inner) = self.bundled_clone(bundle) else { return };
        self.create_actions(inner);
        if self[inner].is(RscFlags::PROMOTABLE) {
            self.rsc_pseudo(bundle, task::PROMOTE, true, true);
            let promoted = self.rsc_pseudo(bundle, task::PROMOTED, true, true);
            self[promoted].priority = INFINITY;
            self.rsc_pseudo(bundle, task::DEMOTE, true, true);
            let demoted = self.rsc_pseudo(bundle, task::DEMOTED, true, true);
            self[demoted].priority = INFINITY;
        }
    }

    fn role_changes(&self, rsc: RscIx, promoting: &mut bool, demoting: &mut bool) {
        let r = &self[rsc];
        if !r.children.is_empty() {
            r.children.iter().for_each(|c| self.role_changes(*c, promoting, demoting));
            return;
        }
        for action in r.actions.iter().filter(|a| !self[**a].is(ActionFlags::OPTIONAL)) {
            *promoting |= self[*action].task == task::PROMOTE;
            *demoting |= self[*action].task == task::DEMOTE;
        }
    }

    fn create_promotable_actions(&mut self, clone: RscIx) {
        let (mut promoting, mut demoting) = (false, false);
        for instance in self[clone].children.clone() {
            self.create_actions(instance);
            self.role_changes(instance, &mut promoting, &mut demoting);
        }
        let promote = self.rsc_pseudo(clone, task::PROMOTE, !promoting, true);
        let promoted = self.rsc_pseudo(clone, task::PROMOTED, !promoting, true);
        self[promoted].priority = INFINITY;
        let demote = (task::DEMOTE, !demoting);
        self.role_notifications(clone, promote, promoted, demote);
        for instance in self[clone].children.clone() {
            self[instance].priority = self[clone].priority;
        }
    }
}
