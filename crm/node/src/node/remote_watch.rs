//! Follows the hosts of remote nodes: which are new, have rebooted, or have fallen silent.
//!
//! A silent node has the time that the monitor of its connection allows. As for a member, a trusted device that reads it
//! as off ends that wait, and the node is fenced all the same.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::RecordedNode;
use cib_xml::Doc;
use crm_attributes::{Change, Update};
use crm_controller::Level;
use crm_fencer::RemoteContact;
use membership_base::Instant;

use super::Node;
use crate::{Effect, Message};

/// The mark that a remote node had when its transient attributes began.
const BOOT_MARK: &str = "#boot-mark";
/// The pause between two readings of one node's power.
const READ_EVERY: Duration = Duration::from_secs(1);
/// The pause between any two readings, which bounds their cost when a whole rack is cut off.
const READ_PAUSE: Duration = Duration::from_millis(200);
const READ_TIMEOUT_MS: u64 = 20_000;
/// Changes within this time reach the fencer together, because it plans all its checks again.
const REVIEW_DELAY: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct RemoteWatch {
    /// The configured remote nodes, without guests.
    hosts: BTreeSet<String>,
    /// Those that do not answer on this member's connection, each with the time of its next reading.
    silent: BTreeMap<String, Instant>,
    paused_until: Instant,
    review_at: Option<Instant>,
}

impl RemoteWatch {
    fn next_reading(&self) -> Option<(Instant, &String)> {
        let (due, node) = self.silent.iter().map(|(node, due)| (*due, node)).min()?;
        Some((due.max(self.paused_until), node))
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.next_reading().map(|(at, _)| at).into_iter().chain(self.review_at).min()
    }

    pub(super) fn changed(&mut self, now: Instant) {
        self.review_at.get_or_insert(now + REVIEW_DELAY);
    }
}

impl Node {
    /// Returns the remote nodes that were not configured before.
    pub(super) fn read_remote_hosts(&mut self, now: Instant) -> Vec<String> {
        let hosts = cib_model::remote_nodes(self.cib().root()).filter(|node| !node.is_guest);
        let hosts: BTreeSet<String> = hosts.map(|node| node.name).collect();
        let new = hosts.difference(&self.remote_watch.hosts).cloned().collect();
        if hosts != self.remote_watch.hosts {
            self.remote_watch.hosts = hosts;
            self.remote_watch.changed(now);
        }
        new
    }

    /// Call after an edit of the configuration. A node in a CIB that is loaded or adopted may have run resources.
    pub(super) fn note_added_remotes(&mut self, now: Instant, patch: &Doc) {
        // Reading all resources would nearly double the cost of a small change to a large CIB.
        if changes_only_values(patch) {
            return;
        }

        for node in self.read_remote_hosts(now) {
            if self.config_cache.was_applied() && self.recorded_remote(&node).is_none() {
                self.controller.handle(now, crm_controller::Input::RemoteAdded { node });
            }
        }
    }

    pub(super) fn recorded_remote(&self, node: &str) -> Option<RecordedNode<'_>> {
        RecordedNode::all(self.cib().root())
            .find(|state| state.is_remote() && state.id() == Some(node))
    }

    pub(super) fn is_unmanaged_remote(&self, node: &str) -> bool {
        self.recorded_remote(node).is_some_and(RecordedNode::is_in_maintenance)
    }

    /// Whether a remote node asks to have its resources stopped, although the cluster may not do that.
    pub(super) fn is_futile_shutdown(&self, update: &Update) -> bool {
        update.name == "shutdown"
            && update.change != Change::Delete
            && self.is_unmanaged_remote(&update.node)
    }

    /// Precedes the result of the connection's start, so no plan uses the attributes of an earlier boot.
    pub(super) fn note_boot_mark(&mut self, node: String, mark: &str) {
        let known = self.attributes.get(&node, BOOT_MARK);
        if known == Some(mark) {
            return;
        }

        if known.is_some() {
            self.log(
                Level::Notice,
                format!("remote node {node} has restarted: clearing its transient attributes"),
            );
            let clear =
                crm_attributes::Message::Clear { node: node.clone(), prefix: String::new() };
            self.send(Message::Attributes(clear));
        }
        let update = Update::set(&node, BOOT_MARK, mark);
        self.send(Message::Attributes(crm_attributes::Message::Update(vec![update])));
    }

    pub(super) fn note_silence(&mut self, now: Instant, node: &str, is_silent: bool) {
        self.remote_watch.changed(now);
        if is_silent && self.remotes.is_connected(node) && self.remote_watch.hosts.contains(node) {
            self.remote_watch.silent.insert(node.to_owned(), now);
        } else if self.remote_watch.silent.remove(node).is_some() {
            self.fencer.handle(now, crm_fencer::Input::Running(vec![node.to_owned()]));
        }
    }

    pub(super) fn remote_read_as_off(&mut self, node: &str) {
        if self.remote_watch.silent.remove(node).is_some() {
            let reason =
                "it does not answer, and its fence device reports that it is off".to_owned();
            self.effects.push_back(Effect::AbandonRemote { node: node.to_owned(), reason });
        }
    }

    pub(super) fn watch_remotes(&mut self, now: Instant) {
        if self.remote_watch.review_at.take_if(|at| *at <= now).is_some() {
            let up =
                self.remote_watch.hosts.iter().filter(|node| self.controller.is_remote_up(node));
            let contacts = up.map(|node| (node.clone(), self.contact_with(node))).collect();
            self.fencer.handle(now, crm_fencer::Input::Remotes(contacts));
        }

        let Some((_, node)) = self.remote_watch.next_reading().filter(|(at, _)| *at <= now) else {
            return;
        };
        let target = node.clone();
        self.remote_watch.silent.insert(target.clone(), now + READ_EVERY);
        self.remote_watch.paused_until = now + READ_PAUSE;
        if self.view.quorate {
            self.fencer
                .handle(now, crm_fencer::Input::CheckPower { target, timeout_ms: READ_TIMEOUT_MS });
        }
    }

    fn contact_with(&self, node: &str) -> RemoteContact {
        if self.remote_watch.silent.contains_key(node) {
            RemoteContact::Silent
        } else if self.remotes.is_connected(node) {
            RemoteContact::Answering
        } else {
            RemoteContact::Elsewhere
        }
    }
}

/// Whether a patchset changes only name-value pairs. No remote host is defined by those.
fn changes_only_values(patch: &Doc) -> bool {
    cib_xml::patch::elements(patch).all(|(_, path)| path.contains("/nvpair["))
}

#[cfg(test)]
mod tests {
    use cib_xml::patch::{Positions, make};

    use super::*;

    #[test]
    fn a_change_of_a_resource_itself_is_more_than_values() {
        let cib = |epoch: u32, resources: &str| {
            let configuration =
                format!("<configuration><resources>{resources}</resources></configuration>");
            Doc::parse(&format!("<cib epoch='{epoch}'>{configuration}</cib>")).unwrap()
        };
        let resource = "<primitive id='r' type='Dummy'><instance_attributes id='i'>\
            <nvpair id='p' name='server' value='old'/></instance_attributes></primitive>";
        let is_skipped = |before: &str, after: &str| {
            changes_only_values(&make(&cib(1, before), &cib(2, after), Positions::Ignore).unwrap())
        };

        assert!(is_skipped(resource, &resource.replace("old", "new")));
        assert!(!is_skipped(resource, &resource.replace("Dummy", "remote")));
        assert!(!is_skipped(resource, ""));
        assert!(!is_skipped("", resource));
    }
}
