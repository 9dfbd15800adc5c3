//! Post-notifications that outlive an aborted transition.
//!
//! Agents rely on a `post` notification after every start, stop, promotion and demotion, even a failed one.
//! Pacemaker sends them before it plans again. Here the next plan does not wait, so the notifications are
//! kept until the operations that they follow have ended. Only actions on the notified resources, and those
//! that the barrier holds, wait for them.
//!
//! They are dropped if a result may never arrive. The next plan then sends those for starts and promotions,
//! based on the `untold-*` marks in the history.

use std::collections::{BTreeMap, BTreeSet};

use crm_graph::Action;

use crate::WireReport;

/// An operation in flight: node, resource and action.
pub(crate) type Awaited = (String, String, String);

/// A notification of an aborted transition.
#[derive(Debug)]
pub(crate) struct PendingNotification {
    pub(crate) action: Action,
    /// The transition key.
    pub(crate) tag: String,
    /// The operations that must end first, each with whether it may fail.
    pub(crate) after: BTreeMap<Awaited, bool>,
}

/// A post-notification's node and resource, and the operation that it is about.
type Key = (String, String, String);

#[derive(Debug, Default)]
pub(crate) struct PostNotifications {
    owed: Vec<PendingNotification>,
    /// Unanswered notifications, by transition key.
    sent: BTreeMap<String, PendingNotification>,
    /// Notifications already sent, which a later plan may contain again.
    already_sent: BTreeSet<Key>,
}

/// Identifies a post-notification; `None` for any other action.
pub(crate) fn key(action: &Action) -> Option<Key> {
    if &*action.operation != "notify" || action.attribute("CRM_meta_notify_type")? != "post" {
        return None;
    }
    let about = action.attribute("CRM_meta_notify_operation")?;
    let (node, resource) = (action.on_node.as_deref()?, &action.resource.as_ref()?.id);
    Some((node.to_owned(), resource.to_string(), about.to_owned()))
}

impl PostNotifications {
    /// Keeps a notification, unless an earlier transition has left the same one.
    pub(crate) fn keep(&mut self, new: PendingNotification) {
        let wanted = key(&new.action);
        let is_known = self.owed.iter().any(|owed| key(&owed.action) == wanted);
        if !is_known && !self.repeats(&new.action) {
            self.owed.push(new);
        }
    }

    /// Tracks a notification that the aborted transition has sent itself.
    pub(crate) fn keep_in_flight(&mut self, sent: PendingNotification) {
        self.sent.insert(sent.tag.clone(), sent);
    }

    /// Handles the result of an operation.
    pub(crate) fn ended(&mut self, report: &WireReport, good: bool) {
        let operation = &report.operation;
        self.sent.remove(&operation.tag);
        if self.owed.is_empty() {
            return;
        }
        let ended = (report.node.clone(), operation.resource.clone(), operation.action.clone());
        self.owed.retain_mut(|owed| owed.after.remove(&ended).is_none_or(|ok| ok || good));
    }

    /// Takes the notifications that can be sent now.
    pub(crate) fn take_ready(&mut self) -> Vec<PendingNotification> {
        self.owed.extract_if(.., |owed| owed.after.is_empty()).collect()
    }

    /// Records that a notification from [`PostNotifications::take_ready`] has been sent.
    pub(crate) fn sent(&mut self, owed: PendingNotification) {
        if let Some(key) = key(&owed.action) {
            self.keep_in_flight(owed);
            self.already_sent.insert(key);
        }
    }

    /// Records an action started by the current transition, which may need notifications of its own.
    pub(crate) fn ordered(&mut self, action: &Action) {
        if action.attribute("CRM_meta_notify") == Some("true") {
            self.already_sent.retain(|(_, _, about)| **about != *action.operation);
        }
    }

    /// Whether an action repeats a notification that has been sent from here.
    pub(crate) fn repeats(&self, action: &Action) -> bool {
        !self.already_sent.is_empty()
            && key(action).is_some_and(|key| self.already_sent.contains(&key))
    }

    /// The notifications that have yet to be sent or answered.
    pub(crate) fn unfinished(&self) -> impl Iterator<Item = &Action> {
        self.owed.iter().chain(self.sent.values()).map(|notification| &notification.action)
    }

    /// Whether an action has to wait for a notification of its own resource.
    pub(crate) fn holds(&self, action: &Action) -> bool {
        let Some(resource) = &action.resource else { return false };
        let mut notified =
            self.unfinished().filter_map(|notification| notification.resource.as_ref());
        notified.any(|notified| notified.id == resource.id)
    }

    /// Called when a transition completes; later ones no longer repeat earlier notifications.
    pub(crate) fn completed(&mut self) {
        self.already_sent.clear();
    }

    /// Drops the notifications that still wait for a result.
    pub(crate) fn drop_waiting(&mut self) {
        self.owed.retain(|owed| owed.after.is_empty());
    }

    /// Forgets all but the notifications that are running, which later actions still have to wait for.
    pub(crate) fn keep_only_sent(&mut self) {
        self.owed.clear();
        self.already_sent.clear();
    }

    /// Drops the sent notifications that will never be answered.
    pub(crate) fn retain_sent(&mut self, is_in_flight: impl Fn(&str) -> bool) {
        self.sent.retain(|tag, _| is_in_flight(tag));
    }
}
