//! Device capabilities: agent metadata, and which device can fence which node.

use std::collections::BTreeSet;

use cib_model::FenceAgent;

use crate::agent::built_in_for_bmc;
use crate::device::{Device, HostCheck, listed_hosts};
use crate::operation::QUERY_TIMEOUT_MS;
use crate::{AgentFailure, Effect, Fencer, Message, OperationId, RunFor, STATUS_OFF};

/// Timeout of a metadata call. Operations wait only for the first few seconds, but a host that has just
/// booted may need longer, and the next operation needs the result.
const METADATA_TIMEOUT_MS: u64 = 30_000;

/// A query whether a device can fence the target of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Query {
    id: OperationId,
    device: String,
    target: String,
    check: HostCheck,
}

impl Fencer {
    /// Requests the metadata of all agents for which it is still missing.
    pub(crate) fn read_agents(&mut self) {
        let agents = self.config.devices.values().map(|device| &device.agent);
        let unknown: BTreeSet<String> =
            agents.filter(|agent| !self.agents.contains_key(*agent)).cloned().collect();
        for agent in unknown {
            self.read_agent(agent);
        }
    }

    /// Reads the metadata of a built-in BMC agent again if a stock agent of its name could have been installed.
    pub(crate) fn reread_agent_of(&mut self, device: &Device) {
        let has_stock_name = built_in_for_bmc(&device.agent) != Some(&device.agent);
        if has_stock_name && device.has_built_in_bmc_agent(self.agents.get(&device.agent)) {
            self.read_agent(device.agent.clone());
        }
    }

    fn read_agent(&mut self, agent: String) {
        let purpose = RunFor::Metadata(agent.clone());
        if self.running.values().any(|known| *known == purpose) {
            return;
        }

        let run = self.new_run(purpose);
        self.effects.push_back(Effect::Run {
            run,
            device: String::new(),
            agent,
            options: vec![("action".to_owned(), "metadata".to_owned())],
            timeout_ms: METADATA_TIMEOUT_MS,
        });
    }

    /// Whether a metadata call is in flight.
    pub(crate) fn is_reading_agents(&self) -> bool {
        self.running.values().any(|purpose| matches!(purpose, RunFor::Metadata(_)))
    }

    /// Stores an agent's metadata. Unreadable metadata is requested again after the next failed operation or
    /// device change.
    pub(crate) fn agent_read(&mut self, agent: String, text: &str) {
        if let Some(traits) = FenceAgent::from_metadata(text) {
            self.agents.insert(agent, traits);
        }
    }

    /// Checks whether a device can fence a node, on behalf of an operation's owner.
    pub(crate) fn ask(&mut self, id: OperationId, device: String, target: String) {
        match self.config.devices.get(&device).cloned() {
            Some(found) => {
                let check = found.host_check(self.agents.get(&found.agent));
                self.query_device(Query { id, device, target, check }, &found);
            }
            None => {
                let error = "the device is not configured".to_owned();
                self.answer(id, device, Err(error));
            }
        }
    }

    fn query_device(&mut self, query: Query, device: &Device) {
        let action = match query.check {
            HostCheck::DynamicList => "list",
            HostCheck::Status => "status",
            HostCheck::None => return self.answer(query.id, query.device, Ok(true)),
            HostCheck::StaticList => {
                let covers = device.covers(&query.target, self.agents.get(&device.agent));
                return self.answer(query.id, query.device, Ok(covers == Some(true)));
            }
        };

        let target =
            if query.check == HostCheck::Status { Some(query.target.clone()) } else { None };
        let timeout_ms = device.timeout_ms(action).unwrap_or(QUERY_TIMEOUT_MS);
        self.start_run(RunFor::Query(query), device, action, target.as_deref(), timeout_ms);
    }

    pub(crate) fn queried(&mut self, query: Query, result: Result<String, AgentFailure>) {
        let Some(device) = self.config.devices.get(&query.device).cloned() else {
            return self.answer(query.id, query.device, Ok(false));
        };
        let covers = match (query.check, result) {
            (HostCheck::Status, Err(failure)) if failure.code != Some(STATUS_OFF) => {
                Err(format!("cannot query the power state of {}: {}", query.target, failure.reason))
            }
            (HostCheck::Status, _) => {
                self.listed.entry(device.id.clone()).or_default().push(query.target.clone());
                Ok(true)
            }
            (_, Ok(text)) => {
                let hosts = listed_hosts(&text);
                let covers = device.listed_covers(&hosts, &query.target);
                self.listed.insert(device.id.clone(), hosts);
                Ok(covers)
            }
            (_, Err(failure)) => {
                let other = device.other_check(self.agents.get(&device.agent));
                // An agent that was killed may just have failed to reach its device.
                if failure.code.is_some()
                    && let Some(check) = other
                {
                    return self.query_device(Query { check, ..query }, &device);
                }
                Err(format!("fence agent action 'list' failed: {}", failure.reason))
            }
        };
        self.answer(query.id, query.device, covers);
    }

    fn answer(&mut self, id: OperationId, device: String, covers: Result<bool, String>) {
        if let Some(operation) = self.owned.get_mut(&id) {
            operation.answered(&self.local, &device, covers);
        } else {
            self.effects.push_back(Effect::Broadcast(Message::Answer { id, device, covers }));
        }
    }
}
