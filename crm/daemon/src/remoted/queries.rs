//! Answers the cluster's readiness checks, trial probes and requests for logs, outside the main loop.

use std::sync::Arc;

use crm_api::inquiry::CALLS_TIME;
use crm_logging::Log;
use crm_readiness::{CHECK_TIMEOUT, Requirement};
use crm_remote::message::{Answer, Body, Reply};
use crm_runner::readiness::HostChecks;
use crm_runner::{Agents, KillHandles, ServiceLogs, process, tasks};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::listener::Outbox;
use crate::host_query::{HostQuery, encode, read_logs};

/// Maximum number of queries in progress. A check can hang for good on a dead file system.
const RUNNING_MAX: usize = 16;

pub(super) struct Queries {
    host: HostChecks,
    agents: Agents,
    log: Log,
    services: ServiceLogs,
    slots: Arc<Semaphore>,
    /// The running checks, by the resource whose agent they call.
    kills: KillHandles<Option<String>>,
}

impl Queries {
    pub(super) fn new(agents: &Agents, log: &Log) -> Queries {
        Queries {
            host: HostChecks::new(agents.clone()),
            agents: agents.clone(),
            log: log.clone(),
            services: agents.logs.clone(),
            slots: Arc::new(Semaphore::new(RUNNING_MAX)),
            kills: KillHandles::default(),
        }
    }

    pub(super) fn answer(&mut self, outbox: &Outbox, request: u32, text: &str) {
        // A query must not keep its connection open.
        let outbox = outbox.downgrade();
        let reply = move |body: Body| {
            let reply = Answer::Reply(Reply { to: request, call: 0, result: 0, body });
            if let Some(outbox) = outbox.upgrade() {
                let _ = outbox.try_send(reply.to_xml());
            }
        };

        let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() else {
            return reply(Body::Empty);
        };
        match serde_json::from_str(text) {
            Ok(HostQuery::Check(requirement)) => {
                let check = self.check(requirement);
                let runtime = Handle::current();
                spawn_blocking(move || {
                    reply(Body::Text(runtime.block_on(check)));
                    drop(slot);
                });
            }
            Ok(HostQuery::Logs(selection)) => {
                let log = self.log.clone();
                let services = self.services.clone();
                tasks::spawn(async move {
                    reply(Body::Text(encode(&read_logs(&log, &services, &selection).await)));
                    drop(slot);
                });
            }
            Ok(HostQuery::Probe { operation, time_left }) => {
                let agents = self.agents.clone();
                tasks::spawn(async move {
                    let outcome = agents.try_out(operation, time_left.min(CALLS_TIME)).await;
                    reply(Body::Text(encode(&outcome)));
                    drop(slot);
                });
            }
            Err(_) => reply(Body::Empty),
        }
    }

    fn check(&mut self, requirement: Requirement) -> impl Future<Output = String> + use<> {
        let host = self.host.clone();
        let cancelled = self.kills.register(requirement.resource().map(str::to_owned));
        async move {
            let ended = timeout(CHECK_TIMEOUT, cancelled);
            let (verdict, _) = process::kill_on(ended, |kill| host.check(requirement, kill)).await;
            encode(&verdict)
        }
    }

    /// Agents do not expect concurrent calls for a resource.
    pub(super) fn cancel_check_of(&mut self, resource: &str) {
        self.kills.kill(&Some(resource.to_owned()));
    }
}
