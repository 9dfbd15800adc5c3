//! Connects [`crate::host_waits`] to the executors, the node attributes and the history.

use cib_model::container::STAYS_ATTRIBUTE;
use cib_model::not_ready::{ATTRIBUTE, Lack};
use cib_model::{EXIT_REASON_MAX, RecordedNode};
use crm_attributes::{Change, Update};
use crm_controller::Level;
use crm_executor::Report;
use crm_procedures::restarts;
use membership_base::Instant;

use super::Node;
use crate::Message;
use crate::host_waits::{Effect, Place};

/// Appended to the exit reason, which every front end shows.
const REMEDY: &str = "; this failure clears itself once the host is ready";
/// The same for a service's container; see [`crate::restarts`].
const RETRY: &str = "; the cluster tries again by itself";

impl Node {
    /// Call with each result before it is recorded.
    pub(super) fn note_result_for_retries(
        &mut self,
        now: Instant,
        node: &str,
        report: &mut Report,
    ) {
        let Report { operation, outcome, .. } = report;
        let place = Place { node: node.to_owned(), resource: operation.resource.clone() };
        // A deployment may undo the definition instead, and a timeout has no reason to add to.
        let is_worth_saying = !self.is_on_trial(&operation.resource) && !outcome.reason.is_empty();
        let remedy = if self.host_waits.ended(now, node, operation, outcome) {
            self.restarts.end(&place);
            REMEDY
        } else if self.restarts.ended(now, place, operation, outcome) && is_worth_saying {
            RETRY
        } else {
            return;
        };

        let reason = &mut outcome.reason;
        reason.truncate(reason.floor_char_boundary(EXIT_REASON_MAX - remedy.len()));
        reason.push_str(remedy);
    }

    /// Quorum is not needed: `no-quorum-policy` decides whether the resource then starts.
    pub(super) fn can_clean_up(&self) -> bool {
        self.is_synced() && self.dc().is_some() && self.attributes.agreed().is_some()
    }

    pub(super) fn host_wait_effect(&mut self, now: Instant, place: Place, effect: Effect) {
        match effect {
            Effect::Publish(lack) => self.publish_lack(&place, lack),
            // The resource was cleaned up, changed or deleted.
            Effect::Check(_) if self.can_clean_up() && !self.has_failure(&place) => {
                self.host_waits.end(&place)
            }
            Effect::Check(check) => {
                let remote_node = (place.node != self.name()).then_some(place.node.as_str());
                self.run_job(now, remote_node, *check);
            }
            Effect::CleanUp => {
                let Place { node, resource } = place;
                let text = match self.forget(Some(node.clone()), Some(resource.clone())) {
                    Ok(()) => {
                        format!("{node} is ready for {resource} again: clearing its failures there")
                    }
                    Err(reason) => format!("cannot clean up {resource}: {reason}"),
                };
                self.log(Level::Notice, text);
            }
        }
    }

    fn publish_lack(&mut self, place: &Place, lack: Option<Lack>) {
        let change = lack.map_or(Change::Delete, |lack| Change::Set(lack.name().to_owned()));
        let update = Update::new(&place.node, &format!("{ATTRIBUTE}{}", place.resource), change);
        self.send(Message::Attributes(crm_attributes::Message::Update(vec![update])));
    }

    pub(super) fn has_fail_count(&self, Place { node, resource }: &Place) -> bool {
        let fail_count = format!("fail-count-{resource}#");
        self.attributes.all().any(|(name, of, _)| of == node && name.starts_with(&fail_count))
    }

    pub(super) fn has_failure(&self, place @ Place { node, resource }: &Place) -> bool {
        if self.has_fail_count(place) {
            return true;
        }

        // The DC may have been lost before it counted the failure.
        let id = if node == self.name() { self.setup.local.to_string() } else { node.clone() };
        let state = RecordedNode::all(self.cib().root()).find(|state| state.id() == Some(&id));
        let history = state.map(RecordedNode::history).unwrap_or_default();
        let last_failure = format!("{resource}_last_failure_0");
        history.get(resource).is_some_and(|record| record.operations.contains_key(&last_failure))
    }

    /// Fail counts outlast a crash of the daemon and a move of a remote connection, but the parameters for the checks
    /// and the timers of restarts do not. Such a node gets another try, whose failure begins a new wait.
    pub(super) fn end_inherited_waits(&mut self) {
        // An undelivered message may delete the attribute of a wait that has ended otherwise.
        if !self.may_inherit_waits || !self.own_messages.are_all_delivered() || self.dc().is_none()
        {
            return;
        }

        let mut inherited = Vec::new();
        for (name, node, _) in self.attributes.all() {
            let of_wait = name.strip_prefix(ATTRIBUTE);
            let of_restart =
                name.strip_prefix(restarts::ATTRIBUTE).or(name.strip_prefix(STAYS_ATTRIBUTE));
            let Some(resource) = of_wait.or(of_restart) else { continue };
            let place = Place { node: node.to_owned(), resource: resource.to_owned() };
            let is_ours = node == self.name() || self.remotes.is_connected(node);
            let is_known = match of_wait {
                Some(_) => self.host_waits.is_waiting(&place),
                None => self.restarts.knows(&place),
            };
            if is_ours && !is_known {
                inherited.push((place, name.to_owned()));
            }
        }

        if !inherited.is_empty() && !self.can_clean_up() {
            return;
        }

        self.may_inherit_waits = false;
        for (place, attribute) in inherited {
            for kind in ["fail-count", "last-failure"] {
                let node = place.node.clone();
                let prefix = format!("{kind}-{}#", place.resource);
                self.send(Message::Attributes(crm_attributes::Message::Clear { node, prefix }));
            }
            let update = Update::new(&place.node, &attribute, Change::Delete);
            self.send(Message::Attributes(crm_attributes::Message::Update(vec![update])));
        }
    }
}
