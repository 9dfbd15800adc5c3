//! Post-notifications that outlive an aborted transition.
//!
//! Agents rely on a `post` notification after every start, stop, promotion and demotion, even a
//! failed one. Pacemaker sends them before it plans again. Here the next plan does not wait, so the
//! notifications are kept until the operations that they follow have ended. Only actions on the
//! notified resources wait for them.
//!
//! They are dropped if a result may never arrive. The next plan then makes up for those of starts and
//! promotions, from the `untold-*` marks in the history.

use std::collections::{BTreeMap, BTreeSet};

use crm_graph::Action;

use crate::WireReport;

/// An operation in flight: node, resource and action.
pub(crate) type Awaited = (String, String, String);

/// A notification of an aborted transition.
#[derive(Debug)]
pub(crate) struct Owed {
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
    owed: Vec<Owed>,
    /// The resources of unanswered notifications, by transition key.
    sent: BTreeMap<String, String>,
    /// A later plan may contain these again.
    told: BTreeSet<Key>,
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
    pub(crate) fn keep(&mut self, new: Owed) {
        let wanted = key(&new.action);
        let is_kept = self.owed.iter().any(|owed| key(&owed.action) == wanted);
        if !is_kept && !self.repeats(&new.action) {
            self.owed.push(new);
        }
    }

    /// An operation has ended.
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
    pub(crate) fn take_ready(&mut self) -> Vec<Owed> {
        self.owed.extract_if(.., |owed| owed.after.is_empty()).collect()
    }

    /// A notification from [`PostNotifications::take_ready`] has been sent.
    pub(crate) fn sent(&mut self, owed: Owed) {
        if let Some(key) = key(&owed.action) {
            self.sent.insert(owed.tag, key.1.clone());
            self.told.insert(key);
        }
    }

    /// The current transition has ordered an action, which may need notifications of its own.
    pub(crate) fn ordered(&mut self, action: &Action) {
        if action.attribute("CRM_meta_notify") == Some("true") {
            self.told.retain(|(_, _, about)| **about != *action.operation);
        }
    }

    /// Whether an action repeats a notification that has been sent from here.
    pub(crate) fn repeats(&self, action: &Action) -> bool {
        !self.told.is_empty() && key(action).is_some_and(|key| self.told.contains(&key))
    }

    /// Whether an action has to wait because an instance of its resource has yet to be notified.
    pub(crate) fn holds(&self, action: &Action) -> bool {
        let Some(resource) = &action.resource else { return false };
        let owed = self.owed.iter().filter_map(|owed| Some(&*owed.action.resource.as_ref()?.id));
        owed.chain(self.sent.values().map(String::as_str)).any(|id| id == &*resource.id)
    }

    /// A transition has completed, so no later one repeats what was sent before it.
    pub(crate) fn completed(&mut self) {
        self.told.clear();
    }

    /// Drops the notifications that still wait for a result.
    pub(crate) fn drop_waiting(&mut self) {
        self.owed.retain(|owed| owed.after.is_empty());
        self.sent.clear();
    }
}
