//! Connects the readiness checker to the ring, the executor, the driver and the tools.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::container::bundle_of;
use crm_api::{Response, exit};
use crm_executor::Report;
use crm_procedures::kinds::drill::report;
use crm_readiness::{Checker, DrillFinding, Effect as E, Input, Records, Results};
use crm_servers::Servers;
use membership_base::{Instant, NodeId};

use super::Node;
use crate::{Effect, Message, ReadinessJob};

impl Node {
    /// Enables failover readiness checks. Call this before the first input.
    #[must_use]
    pub fn with_readiness_checks(mut self) -> Node {
        self.readiness = Some(Checker::default());
        self
    }

    /// Enables the checks, with the records of the last [`Effect::KeepEvidence`] on this host.
    #[must_use]
    pub fn with_evidence(mut self, records: Records) -> Node {
        self.readiness = Some(Checker::new(records));
        self
    }

    /// The records of evidence, by the member that keeps them.
    pub(super) fn evidence(&self) -> BTreeMap<String, Records> {
        let all = self.readiness.iter().flat_map(Checker::results);
        let named =
            all.filter_map(|(node, own)| Some((self.name_of(*node)?, own.records.clone()?)));
        named.collect()
    }

    /// Call with the result of each operation on this node, or on a remote node that it is connected to.
    pub(super) fn record_evidence(&mut self, now: Instant, node: &str, report: &Report) {
        let Report { operation, outcome, .. } = report;
        let is_good_monitor = operation.interval_ms > 0 && outcome.code == crm_executor::code::OK;
        let is_in_doubt = |servers: &Servers| servers.is_in_doubt(&operation.resource);
        if is_good_monitor && node == self.name() && self.servers.as_ref().is_some_and(is_in_doubt)
        {
            return;
        }

        let wall_ms = self.wall_ms(now);
        if let Some(checker) = &mut self.readiness {
            checker.operation_ended(now, wall_ms, node, report);
        }
    }

    /// Call when a server has other files on this node than before.
    pub(super) fn withdraw_evidence(&mut self, now: Instant, id: &str) {
        let node = self.name().to_owned();
        if let Some(checker) = &mut self.readiness {
            checker.files_changed(now, &node, id);
        }
    }

    /// An operator's orders for the checks are also for the fence devices and the servers.
    pub(super) fn readiness_delivered(
        &mut self,
        now: Instant,
        sender: NodeId,
        message: crm_readiness::Message,
    ) {
        match &message {
            crm_readiness::Message::Recheck => {
                self.fencer.handle(now, crm_fencer::Input::Recheck);
                self.servers_input(now, crm_servers::Input::Recheck);
            }
            crm_readiness::Message::Records(sent) if sender != self.setup.local => {
                if let (Some(checker), Some(member)) =
                    (&mut self.readiness, self.setup.nodes.get(&sender))
                {
                    checker.copy_failures(now, member, sent);
                }
            }
            // The repair of one node, as after a failed start, says nothing about the files of the others.
            crm_readiness::Message::Repaired { node: None, resource: Some(id) } => {
                self.servers_input(now, crm_servers::Input::Accept(id.clone()));
            }
            _ => {}
        }
        self.readiness_input(now, Input::Delivered(sender, message));
    }

    pub(super) fn record_drill_findings(&mut self, now: Instant, findings: &[DrillFinding]) {
        let wall_ms = self.wall_ms(now);
        if let Some(checker) = &mut self.readiness {
            checker.drilled(now, wall_ms, findings);
        }
    }

    /// Call when the configuration has changed.
    pub(super) fn update_evidence(&mut self, now: Instant) {
        let Some(checker) = &mut self.readiness else { return };
        let root = self.store.doc().root();
        if cib_model::section(root, "resources").is_none() {
            return;
        }

        let mut ids = BTreeSet::new();
        for (id, element) in cib_model::identified_in_resources(root) {
            if matches!(element.name(), "primitive" | "bundle") {
                ids.insert(id);
            }
        }
        checker.keep_configured(now, |id| {
            ids.contains(id) || bundle_of(id).is_some_and(|bundle| ids.contains(bundle))
        });

        for (resource, node) in report::Report::read(self.store.doc()).unwrap_or_default().unserved
        {
            checker.adopt_unserved(now, &node, &resource);
        }
    }

    /// Has all members forget failed starts. One that is offline keeps its records.
    pub(super) fn forget_failed_starts(
        &mut self,
        client: u64,
        node: Option<String>,
        resource: Option<String>,
    ) {
        if let Some(node) = &node
            && !self.is_known_node(node)
        {
            return self.fail(client, exit::NOSUCH, &format!("node {node} is not known"));
        }

        self.send(Message::Readiness(crm_readiness::Message::Repaired { node, resource }));
        self.reply_when_delivered(client, Response::Done);
    }

    /// The results of all members' readiness checks.
    pub fn readiness_results(&self) -> Results {
        let all = self.readiness.iter().flat_map(Checker::results);
        all.filter_map(|(node, results)| Some((self.name_of(*node)?, results.clone()))).collect()
    }

    pub(super) fn readiness_input(&mut self, now: Instant, input: Input) {
        if let Some(checker) = &mut self.readiness {
            checker.handle(now, input);
        }
        self.readiness_effects(now);
    }

    pub(super) fn readiness_timeout(&mut self, now: Instant) {
        if let Some(checker) = &mut self.readiness {
            checker.handle_timeout(now, |id| {
                self.executor.pending().any(|op| op.resource == id) || self.remotes.is_busy_with(id)
            });
        }
        self.readiness_effects(now);
    }

    /// Makes all members repeat their checks. When the tool gets its reply, the old results are marked stale.
    pub(super) fn recheck_readiness(&mut self, id: u64) {
        if self.readiness.as_ref().is_some_and(Checker::is_active) {
            self.send(Message::Readiness(crm_readiness::Message::Recheck));
        }
        self.reply_when_delivered(id, Response::Done);
    }

    fn readiness_effects(&mut self, now: Instant) {
        while let Some(effect) = self.readiness.as_mut().and_then(Checker::poll_effect) {
            let job = match effect {
                E::Broadcast(message) => {
                    self.send(Message::Readiness(message));
                    continue;
                }
                E::Keep(records) => {
                    self.effects.push_back(Effect::KeepEvidence(records));
                    continue;
                }
                E::List => ReadinessJob::List {
                    cib: self.snapshot(),
                    now: self.local_time(now),
                    node: self.name().to_owned(),
                },
                E::Run(id, requirement) => ReadinessJob::Run(id, requirement),
                E::Cancel(id) => ReadinessJob::Cancel(id),
            };
            self.effects.push_back(Effect::Readiness(job));
        }
    }
}
