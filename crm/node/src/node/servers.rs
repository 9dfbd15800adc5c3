//! Connects the checks and the files of ordinary servers to the ring, the executor, the evidence and the tools.

use cib_model::server_settings;
use cib_store::Requester;
use crm_api::reload::{Order, Report};
use crm_api::{Response, exit};
use crm_controller::{Level, Subject};
use crm_executor::{Operation, Outcome, RunId, Suspect};
use crm_servers::{Comparisons, Effect as E, Input, Members, Servers};
use membership_base::{Feature, Instant};

use super::Node;
use crate::authorization::is_restricted;
use crate::{Effect, Message, Observed, ServersJob};

impl Node {
    /// Enables the care for servers, with what the last [`ServersJob::Keep`] on this host has stored. Call this before
    /// the first input.
    #[must_use]
    pub fn with_servers(mut self, comparisons: Comparisons) -> Node {
        self.servers = Some(Servers::new(self.name(), self.setup.encrypted, comparisons));
        self
    }

    pub(super) fn servers_input(&mut self, now: Instant, input: Input) {
        if let Some(servers) = &mut self.servers {
            servers.handle(now, input);
        }
    }

    /// Call when the configuration may have changed.
    pub(super) fn relist_servers(&mut self, now: Instant) {
        if self.servers.is_some() {
            let has_settings = server_settings::are_mentioned(self.cib().root());
            self.servers_input(now, Input::Configured { has_settings });
        }
    }

    pub(super) fn pass_view_to_servers(&mut self, now: Instant, newcomers: &[String]) {
        let members = Members {
            names: self.names_of(&self.view.members),
            newcomers: newcomers.to_vec(),
            is_quorate: self.view.quorate,
            is_supported: self.view.supports(Feature::SERVICE_FILES),
        };
        self.servers_input(now, Input::Members(self.name().to_owned(), members));
    }

    /// Passes an agent's result to the executor, unless it has to wait for the server's check.
    pub(super) fn agent_finished(&mut self, now: Instant, run: RunId, outcome: Outcome) {
        let outcome = match &mut self.servers {
            Some(servers) => servers.operation_ended(now, run, outcome),
            None => Some(outcome),
        };
        if let Some(outcome) = outcome {
            self.executor.handle(now, crm_executor::Input::Finished { run, outcome });
        }
    }

    pub(super) fn order_reload(
        &mut self,
        now: Instant,
        client: u64,
        who: &Requester,
        order: Order,
    ) {
        if self.servers.is_none() {
            return self.fail(client, exit::PROTOCOL, "this daemon does not reload services");
        }
        if is_restricted(self.cib(), who) {
            self.restricted_reloads.insert(client);
        }
        self.servers_input(now, Input::Order(client, order));
    }

    pub(super) fn servers_effect(&mut self, now: Instant, effect: E) {
        match effect {
            E::List => {
                let job = ServersJob::List {
                    workloads: self.setup.workloads,
                    cib: self.snapshot(),
                    now: self.local_time(now),
                    node: self.name().to_owned(),
                };
                self.effects.push_back(Effect::Servers(job));
            }
            E::Job(job) => self.effects.push_back(Effect::Servers(ServersJob::Run(job))),
            E::Keep(comparisons) => {
                self.effects.push_back(Effect::Servers(ServersJob::Keep(comparisons)));
            }
            E::Broadcast(message) => self.send(Message::Servers(message)),
            E::Publish(prefix, values) => {
                self.observed(vec![Observed { prefix, private: false, values }]);
            }
            E::Release(run, outcome) => {
                self.executor.handle(now, crm_executor::Input::Finished { run, outcome });
            }
            E::Monitor(resource) => {
                let suspect = Suspect::Resource(resource);
                self.executor.handle(now, crm_executor::Input::CheckNow(suspect));
            }
            E::Reload(operation) => self.reload_server(now, operation),
            E::FilesChanged(id) => self.withdraw_evidence(now, &id),
            E::Ended { server, client, report } => self.reload_ended(&server, client, report),
        }
    }

    /// Behind a stop, a reload could start the server again.
    fn reload_server(&mut self, now: Instant, reload: Operation) {
        let ends_it = |other: &Operation| {
            other.resource == reload.resource && matches!(&*other.action, "stop" | "migrate_to")
        };
        if self.executor.pending().any(ends_it) {
            self.servers_input(now, Input::Reloaded(None));
        } else {
            self.run_job(now, None, reload);
        }
    }

    fn reload_ended(&mut self, server: &str, client: Option<u64>, mut report: Report) {
        let mut lines = Vec::new();
        for (node, failure) in &report.failures {
            let detail =
                failure.detail.as_ref().map(|text| format!(": {text}")).unwrap_or_default();
            let text = format!(
                "the reload or copy of the files of {server} has failed on {node}: {}{detail}",
                failure.reason
            );
            lines.push((Level::Warning, text));
        }
        if let Some((source, _)) = report.source.as_ref().filter(|_| !report.copied_to.is_empty()) {
            let targets = report.copied_to.join(", ");
            let text = format!("the files of {server} were copied from {source} to {targets}");
            lines.push((Level::Notice, text));
        }
        for (level, text) in lines {
            let subject = Subject { resource: Some(server.to_owned()), ..Subject::default() };
            self.effects.push_back(Effect::LogAbout(level, text, subject));
        }

        let Some(client) = client else { return };
        // A test's words may quote a file.
        if self.restricted_reloads.remove(&client) {
            for (_, failure) in &mut report.failures {
                failure.detail = None;
            }
        }
        self.reply(client, Response::ServiceReloaded(Box::new(report)));
    }
}
