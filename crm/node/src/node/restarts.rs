//! Connects [`crate::restarts`] to the executors, the node attributes and the history.

use cib_model::RecordedNode;
use cib_model::container::{STAYS_ATTRIBUTE, bundle_of};
use crm_attributes::{Change, Update};
use crm_controller::Level;
use crm_executor::{Operation, code};
use crm_procedures::restarts::{ATTRIBUTE, Tally, is_bound_to_its_node, shares_its_node};
use membership_base::Instant;

use super::Node;
use crate::Message;
use crate::host_waits::Place;
use crate::restarts::{Effect, NextTry, Situation, is_of_service};

impl Node {
    /// Tells the start of a service's container what only the cluster knows.
    pub(super) fn add_start_context(&self, operation: &mut Operation) {
        if operation.action != "start" || !is_of_service(operation) {
            return;
        }

        let attribute = format!("{ATTRIBUTE}{}", operation.resource);
        let own = self.attributes.all().filter(|(name, ..)| *name == attribute);
        let tallies = own.filter_map(|(.., value)| Tally::parse(value));
        let failures = tallies.map(|tally| tally.failures).fold(0, u32::saturating_add);
        if failures > 0 {
            operation.params.push(("CRM_meta_recent_failures".to_owned(), failures.to_string()));
        }

        if self.is_on_trial(&operation.resource) {
            operation.params.push(("CRM_meta_on_trial".to_owned(), "true".to_owned()));
        }
    }

    pub(super) fn is_on_trial(&self, container: &str) -> bool {
        bundle_of(container).is_some_and(|id| self.trials.on_trial.contains(id))
    }

    pub(super) fn restart_effect(&mut self, now: Instant, place: Place, effect: Effect) {
        match effect {
            Effect::Publish(tally) => {
                let change = tally.map_or(Change::Delete, |tally| Change::Set(tally.to_string()));
                self.publish_for(&place, ATTRIBUTE, change);
            }
            Effect::Stay(next_try) => {
                let stays = match next_try {
                    Some(NextTry::Here) => shares_its_node(self.cib(), &place.resource),
                    Some(NextTry::ElsewhereIfPossible) => {
                        is_bound_to_its_node(self.cib(), &place.resource)
                    }
                    None => false,
                };
                let change = if stays { Change::Set("true".to_owned()) } else { Change::Delete };
                self.publish_for(&place, STAYS_ATTRIBUTE, change);
            }
            Effect::Due => {
                let situation = self.situation_of(&place);
                if self.restarts.decide(now, &place, situation) {
                    self.allow_restart(place);
                }
            }
        }
    }

    fn publish_for(&mut self, place: &Place, prefix: &str, change: Change) {
        let update = Update::new(&place.node, &format!("{prefix}{}", place.resource), change);
        self.send(Message::Attributes(crm_attributes::Message::Update(vec![update])));
    }

    fn allow_restart(&mut self, Place { node, resource }: Place) {
        let text = match self.forget(Some(node.clone()), Some(resource.clone())) {
            Ok(()) => format!("{resource} may start on {node} again: clearing its failures there"),
            Err(reason) => format!("cannot clean up {resource}: {reason}"),
        };
        self.log(Level::Notice, text);
    }

    fn situation_of(&self, place: &Place) -> Situation {
        if !self.can_clean_up() {
            return Situation::Unsettled;
        }
        if !self.has_failure(place) {
            return Situation::Cleared;
        }

        // On the node of the failure, the last operation is the stop.
        let last_id = format!("{}_last_0", place.resource);
        let has_started = |state: RecordedNode<'_>| {
            let history = state.history();
            let last =
                history.get(&place.resource).and_then(|record| record.operations.get(&last_id));
            last.is_some_and(|last| {
                last.operation != "stop"
                    && last.result.as_ref().is_some_and(|result| result.code == code::OK)
            })
        };
        let mut nodes =
            RecordedNode::all(self.cib().root()).filter(|state| !state.is_expected_down());
        if nodes.any(has_started) { Situation::RunsElsewhere } else { Situation::Down }
    }
}
