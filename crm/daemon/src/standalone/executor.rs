//! The stand-alone executor. Every subscribed client receives every result.

use std::collections::BTreeMap;

use anyhow::Context;
use crm_api::alone::{Answer, Call, Command, Event, EventKind};
use crm_api::{Request, Response, exit};
use crm_executor::{Agent, Effect, Executor, Input, Operation, Report, RunId, Status, code};
use crm_logging::Log;
use crm_runner::{Agents, Inputs, KillHandles};
use membership_base::Instant;
use tokio::sync::mpsc;

use super::machine::{Machine, refusal};
use crate::Options;
use crate::ipc::{ClientRequest, failed, reply};

/// Resource, action and interval.
type Key = (String, String, u64);

/// The recipients of an operation's results, and its latest result.
struct Subscribers {
    only: Option<u32>,
    changes: bool,
    code: i32,
}

pub(super) struct StandaloneExecutor {
    executor: Executor,
    agents: Agents,
    kills: KillHandles<RunId>,
    resources: BTreeMap<String, Agent>,
    subscribers: BTreeMap<Key, Subscribers>,
    listeners: Vec<(u32, mpsc::Sender<Response>)>,
    /// Cancellations, by tag.
    cancels: BTreeMap<String, mpsc::Sender<Response>>,
    tags: u64,
}

impl StandaloneExecutor {
    pub(super) fn new(inputs: Inputs, log: Log) -> anyhow::Result<StandaloneExecutor> {
        let agents =
            Agents::new(inputs, &Options::new(crm_procedures::Workloads::NONE).state_dir, log);
        Ok(StandaloneExecutor {
            executor: Executor::default(),
            agents: agents.context("cannot start the file reader thread")?,
            kills: KillHandles::default(),
            resources: BTreeMap::new(),
            subscribers: BTreeMap::new(),
            listeners: Vec::new(),
            cancels: BTreeMap::new(),
            tags: 0,
        })
    }

    fn handle(&mut self, now: Instant, input: Input) {
        self.executor.handle(now, input);
        self.execute_effects();
    }

    fn execute_effects(&mut self) {
        while let Some(effect) = self.executor.poll_effect() {
            match effect {
                Effect::Run { run, operation, .. } => {
                    self.agents.start(run, operation, self.kills.register(run))
                }
                Effect::Kill { run } => self.kills.kill(&run),
                Effect::Report(report) => self.report(&report, true),
                Effect::Unchanged(report) => self.report(&report, false),
                Effect::Cancelled { operation, tag } => self.cancelled(operation, &tag),
                Effect::Retired(_) | Effect::Tolerated(_) => {}
                // Stand-alone resources exist only for a test; no later daemon adopts them.
                Effect::Keep { .. } | Effect::AllStopped { .. } => {}
            }
        }
    }

    fn report(&mut self, report: &Report, changed: bool) {
        // The cancelling client is notified when the operation has ended.
        if report.outcome.status == Status::Cancelled {
            return;
        }
        let key = key(&report.operation);
        let (code, status) = (report.outcome.code, report.outcome.status);
        if let Some(recipients) = self.subscribers.get_mut(&key) {
            recipients.code = code;
            if recipients.changes && !changed {
                return;
            }
        }
        self.executed(&key, code, status);
    }

    fn cancelled(&mut self, operation: Option<Operation>, tag: &str) {
        let client = self.cancels.remove(tag);
        let response = match operation {
            Some(operation) => {
                let key = key(&operation);
                let code =
                    self.subscribers.get(&key).map_or(code::OK, |recipients| recipients.code);
                self.executed(&key, code, Status::Cancelled);
                self.subscribers.remove(&key);
                Response::Done
            }
            None => failed(exit::ERROR, "no such operation is running or queued"),
        };
        client.iter().for_each(|client| reply(client, response.clone()));
    }

    fn executed(&mut self, key: &Key, code: i32, status: Status) {
        let (resource, action, interval_ms) = key.clone();
        let only = self.subscribers.get(key).and_then(|recipients| recipients.only);
        let kind = EventKind::Executed { action, interval_ms, code, status };
        self.send_event(only, Event { resource, kind });
    }

    /// Sends an event to all clients, or to only one. Slow clients are disconnected.
    fn send_event(&mut self, only: Option<u32>, event: Event) {
        let response = Response::Alone(Answer::Event(event));
        self.listeners.retain(|(client, listener)| match only {
            Some(only) if only != *client => !listener.is_closed(),
            _ => listener.try_send(response.clone()).is_ok(),
        });
    }

    fn command(&mut self, now: Instant, command: Command, answer: mpsc::Sender<Response>) {
        let unknown = |id: &str| failed(exit::ERROR, format!("resource {id} does not exist"));
        let response = match command {
            Command::Listen { client } => {
                reply(&answer, Response::Done);
                self.listeners.push((client, answer));
                return;
            }
            Command::AddResource { id, agent } => {
                self.resources.insert(id.clone(), agent);
                self.send_event(None, Event { resource: id, kind: EventKind::Added });
                Response::Done
            }
            Command::RemoveResource { id } => {
                self.resources.remove(&id);
                self.subscribers.retain(|key, _| key.0 != id);
                self.handle(now, Input::Forget { resource: id.clone() });
                self.send_event(None, Event { resource: id, kind: EventKind::Removed });
                Response::Done
            }
            Command::GetResource { id } => match self.resources.get(&id) {
                Some(agent) => Response::Alone(Answer::Agent(agent.clone())),
                None => unknown(&id),
            },
            Command::Execute(call) => {
                let Some(agent) = self.resources.get(&call.resource).cloned() else {
                    return reply(&answer, unknown(&call.resource));
                };
                let Call { resource, action, interval_ms, timeout_ms, start_delay_ms, .. } = *call;
                let recipients =
                    Subscribers { only: call.only, changes: call.changes, code: code::OK };
                self.subscribers
                    .insert((resource.clone(), action.clone(), interval_ms), recipients);
                reply(&answer, Response::Done);
                let operation = Operation {
                    resource,
                    action,
                    interval_ms,
                    timeout_ms,
                    start_delay_ms,
                    agent,
                    params: call.params,
                    tag: String::new(),
                };
                return self.handle(now, Input::Execute(operation));
            }
            Command::Cancel { resource, action, interval_ms } => {
                self.tags += 1;
                let tag = self.tags.to_string();
                self.cancels.insert(tag.clone(), answer);
                let cancel = Input::Cancel { resource, action, interval_ms, tag };
                return self.handle(now, cancel);
            }
            _ => refusal(),
        };
        reply(&answer, response);
    }
}

impl Machine for StandaloneExecutor {
    fn asked(&mut self, now: Instant, asked: ClientRequest) {
        match asked.request {
            Request::Alone(command) => self.command(now, command, asked.answer),
            _ => reply(&asked.answer, refusal()),
        }
    }

    fn input(&mut self, now: Instant, input: crm_node::Input) {
        let input = match input {
            crm_node::Input::AgentFinished { run, outcome } => Input::Finished { run, outcome },
            crm_node::Input::CheckNow(suspect) => Input::CheckNow(suspect),
            _ => return,
        };
        self.handle(now, input);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.executor.handle_timeout(now);
        self.execute_effects();
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.executor.poll_timeout()
    }
}

fn key(operation: &Operation) -> Key {
    (operation.resource.clone(), operation.action.clone(), operation.interval_ms)
}
