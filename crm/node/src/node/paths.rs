//! Connects the trials of this node's ports to the ring, the driver, the node attributes and the tools.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::reachability::{CLOSED_PORT_PREFIX, Unreachable};
use crm_api::faults::LINK_DOWN;
use crm_api::inquiry::{Answer, Question};
use crm_readiness::paths::{self, Closed, Effect as E, Findings, Input, Port, Purpose, Tried};
use crm_servers::report::{self, ANSWER_PREFIX, AnswerReport};
use membership_base::{Feature, Instant, NodeId};

use super::Node;
use crate::{Effect, Inquiry, Message, Observed, PathsInput};

impl Node {
    /// Enables the trials. Call this before the first input.
    #[must_use]
    pub fn with_paths(mut self) -> Node {
        self.paths = Some(paths::Paths::default());
        self
    }

    pub fn local_id(&self) -> NodeId {
        self.setup.local
    }

    pub(super) fn paths_input(&mut self, now: Instant, input: PathsInput) {
        if let Some(paths) = &mut self.paths {
            paths.handle(now, input);
        }
    }

    pub(super) fn pass_view_to_paths(&mut self, now: Instant) {
        let mut senders = self.view.members.clone();
        senders.retain(|node| *node != self.setup.local && !self.voters.contains(*node));
        if !self.view.supports(Feature::EVIDENCE) {
            senders.clear();
        }

        let others = self.names_of(&senders);
        self.paths_input(now, Input::Members { local: self.name().to_owned(), others });
    }

    pub(super) fn try_paths(&mut self, now: Instant, inquiry: Inquiry) {
        let Question::Paths(all) = &inquiry.question else { return };
        if self.paths.is_none() {
            return self.examined(now, inquiry, Answer::Paths(Tried::default()));
        }

        let own = all.iter().filter(|(node, _)| node == self.name());
        let needs = own.map(|(_, need)| need.clone()).collect();
        self.paths_input(now, Input::Request(Box::new(inquiry), needs));
    }

    pub(super) fn paths_timeout(&mut self, now: Instant) {
        let Some(paths) = &mut self.paths else { return };
        paths.handle_timeout(now, || {
            let mut listening: BTreeMap<String, BTreeSet<Port>> = BTreeMap::new();
            for (name, _, value) in self.attributes.all() {
                if let Some((id, own)) = report::decode::<AnswerReport>(ANSWER_PREFIX, name, value)
                {
                    listening.entry(id.to_owned()).or_default().extend(own.listens);
                }
            }
            listening
        });
    }

    /// Tells the scheduler which services would not be reached here. That also depends on the other members' findings.
    pub(super) fn observe_closed_ports(&mut self) {
        let mut values = BTreeMap::new();
        let mut all = self.defective_ports();
        all.sort_by_key(|closed| closed.purpose != Purpose::Clients);
        for closed in all {
            let reason = format!("{} is closed", closed.port);
            let report =
                Unreachable { is_confirmed: closed.purpose == Purpose::Clients, reason: &reason };
            values.entry(closed.service).or_insert(report.to_string());
        }
        self.observe_if_changed(Observed { prefix: CLOSED_PORT_PREFIX, private: false, values });
    }

    fn defective_ports(&self) -> Vec<Closed> {
        let findings_of =
            |node: &str| Findings::decode(self.attributes.get(node, paths::ATTRIBUTE)?);
        if self.attributes.get(self.name(), paths::ATTRIBUTE).is_none() {
            return Vec::new();
        }

        let members = self.names_of(&self.view.members);
        let has_lost_link = self.attributes.all().any(|(name, node, _)| {
            name.starts_with(LINK_DOWN) && members.iter().any(|member| member == node)
        });
        let mut all = BTreeMap::new();
        for member in &members {
            let Some(mut findings) = findings_of(member) else { continue };
            if has_lost_link {
                findings.allow_for_lost_link();
            }
            all.insert(member.as_str(), findings);
        }

        let own = all.get(self.name()).into_iter().flat_map(|own| &own.closed);
        own.filter(|closed| closed.is_defect(&all) == Some(true)).cloned().collect()
    }

    pub(super) fn paths_effect(&mut self, now: Instant, effect: E<Box<Inquiry>>) {
        match effect {
            E::Job(job) => self.effects.push_back(Effect::Paths(job)),
            E::Broadcast(message) => self.send(Message::Paths(message)),
            E::Publish(findings) => {
                let mut values = BTreeMap::new();
                if findings != Findings::default() {
                    values.insert(String::new(), findings.encode());
                }
                self.observed(vec![Observed { prefix: paths::ATTRIBUTE, private: false, values }]);
            }
            E::Answer(inquiry, tried) => self.examined(now, *inquiry, Answer::Paths(tried)),
        }
    }
}
