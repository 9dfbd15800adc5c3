//! Preflight checks, with which a command asks each node whether it could run a service before changing
//! anything.
//!
//! Request and reply are private node attributes, and the built-in agent collects the facts.

use std::time::Duration;

use crm_executor::{Agent, Operation};
use crm_node::{Input, Node, Observed};
use crm_procedures::workload;
use crm_runner::process::kill_on;
use crm_runner::resource::query;
use crm_runner::{Agents, Inputs, tasks};
use resource_agents_agents::PROVIDER;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(20);

/// The checks of one workload.
pub(crate) struct Preflight {
    protocol: workload::Preflight,
    agents: Agents,
    inputs: Inputs,
    /// The last request that was handled.
    query: Option<String>,
    task: Option<JoinHandle<()>>,
}

impl Preflight {
    pub(crate) fn new(protocol: workload::Preflight, agents: Agents, inputs: Inputs) -> Preflight {
        Preflight { protocol, agents, inputs, query: None, task: None }
    }

    /// Call in each main loop iteration. One survey runs at a time.
    pub(crate) fn update(&mut self, node: &Node) {
        let protocol = self.protocol;
        let query = node.attributes().get(node.name(), protocol.question);
        let is_running = self.task.as_ref().is_some_and(|task| !task.is_finished());
        if query == self.query.as_deref() || is_running {
            return;
        }
        self.query = query.map(str::to_owned);
        let query = query.and_then(protocol.read_question);
        let (agents, inputs) = (self.agents.clone(), self.inputs.clone());
        self.task = Some(tasks::spawn(async move {
            let mut answer = Observed {
                prefix: protocol.answer_prefix,
                private: true,
                values: Default::default(),
            };
            if let Some((number, resource, params)) = query {
                answer
                    .values
                    .insert(number.to_string(), survey(protocol, &agents, resource, params).await);
            }
            inputs.send(Input::Observed(vec![answer])).await;
        }));
    }
}

async fn survey(
    protocol: workload::Preflight,
    agents: &Agents,
    resource: String,
    params: Vec<(String, String)>,
) -> String {
    let provider = Some(PROVIDER.to_owned());
    let agent = Agent { class: "ocf".to_owned(), provider, name: protocol.agent.to_owned() };
    let operation = Operation { params, ..query(agent, resource, "survey") };
    let (outcome, _) = kill_on(sleep(TIMEOUT), |kill| agents.run(operation, kill)).await;
    if !outcome.output.is_empty() {
        return outcome.output;
    }
    (protocol.failure)(format!("the agent failed: {}", outcome.reason))
}
