//! Sends the post-notifications of aborted transitions; see [`crate::post_notify`].

use std::collections::BTreeMap;
use std::time::Duration;

use crm_graph::Action;
use membership_base::Instant;

use super::{Dc, remote_of};
use crate::cluster::Cluster;
use crate::history::History;
use crate::in_flight::operation;
use crate::post_notify::{PendingNotification, key};
use crate::{Effect, InFlightOperation, Message};

impl Dc {
    /// Takes over the notifications of the transition that is about to end.
    pub(super) fn keep_post_notifications(&mut self) {
        let Some(execution) = &self.execution else { return };
        if execution.aborted.is_none() {
            return self.post_notifications.completed();
        }
        let owed = |action: &Action, after| PendingNotification {
            action: action.clone(),
            tag: self.tag(action),
            after,
        };
        let waiting = execution.owed_notifications().into_iter();
        let waiting: Vec<PendingNotification> =
            waiting.map(|(action, after)| owed(action, after)).collect();
        let sent = execution.running().filter(|action| key(action).is_some());
        let sent = sent.map(|action| owed(action, BTreeMap::new()));
        let sent: Vec<PendingNotification> =
            sent.filter(|sent| self.pending.contains(&sent.tag)).collect();
        waiting.into_iter().for_each(|owed| self.post_notifications.keep(owed));
        sent.into_iter().for_each(|sent| self.post_notifications.keep_in_flight(sent));
    }

    /// Whether an earlier transition has already sent this notification.
    pub(super) fn is_redundant_notification(&self, action: &Action) -> bool {
        self.post_notifications.repeats(action)
            || self.execution.as_ref().is_some_and(|execution| execution.announces_adopted(action))
    }

    /// Called when results may have been lost, so that no notification waits for them.
    pub(super) fn stop_awaiting_results(&mut self) {
        self.post_notifications.keep_only_sent();
        self.execution.iter_mut().for_each(|execution| execution.lost_track = true);
    }

    pub(super) fn send_post_notifications(&mut self, now: Instant, cluster: &Cluster) {
        for owed in self.post_notifications.take_ready() {
            if self.notify(now, cluster, &owed.action, &owed.tag).is_some() {
                self.post_notifications.sent(owed);
                // An earlier plan would keep listing the operation in its notifications.
                self.abort_and_replan("the operations of a clone finished");
            }
        }
    }

    /// Drops notifications that wait for operations on a remote node, which are abandoned without a result
    /// when it is fenced or reconnected.
    pub(super) fn drop_stale_notifications(&mut self) {
        self.post_notifications.retain_sent(|tag| self.pending.contains(tag));
        if self.pending.is_empty() {
            self.post_notifications.drop_waiting();
        }
    }

    /// Sends a notification outside of any transition; `None` if its node is unreachable.
    fn notify(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        action: &Action,
        tag: &str,
    ) -> Option<()> {
        let node = action.on_node.as_deref()?;
        let to = cluster.executing_member(node).filter(|to| cluster.is_member(*to))?;
        let operation = operation(action, tag.to_owned())?;
        let instance = action.resource.as_ref()?.long_id.is_some();
        let what = InFlightOperation::of_operation(&operation, node, instance);
        let limit_ms = what.timeout_ms.saturating_add(cluster.options.cluster_delay_ms);
        self.pending.learn(now, to, what, now + Duration::from_millis(limit_ms));
        let mut history = History::default();
        history.begin(node, &operation, cluster.wall_s(now));
        self.effects.push_back(Effect::Cib(vec![history.into_update(cluster.identity_of(node))]));
        let remote = remote_of(cluster, action);
        self.broadcast(Message::Execute { to, operation, remote, instance });
        Some(())
    }
}
