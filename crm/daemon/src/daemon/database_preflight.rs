//! Preflight checks for `systole database create`, which asks each node whether it could run a database
//! before changing anything.
//!
//! Request and reply are private node attributes, and the built-in agent collects the facts.

use std::time::Duration;

use crm_executor::{Agent, Operation};
use crm_node::{Input, Node, Observed};
use crm_runner::process::kill_on;
use crm_runner::resource::query;
use crm_runner::{Agents, Inputs, tasks};
use database_replication::{Survey, names};
use resource_agents_agents::PROVIDER;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Preflight {
    agents: Agents,
    inputs: Inputs,
    /// The last request that was handled.
    query: Option<String>,
    crash_marker: Option<JoinHandle<()>>,
}

impl Preflight {
    pub(crate) fn new(agents: Agents, inputs: Inputs) -> Preflight {
        Preflight { agents, inputs, query: None, crash_marker: None }
    }

    /// Call in each main loop iteration. One survey runs at a time.
    pub(crate) fn update(&mut self, node: &Node) {
        let query = node.attributes().get(node.name(), names::SURVEY);
        let is_running = self.crash_marker.as_ref().is_some_and(|task| !task.is_finished());
        if query == self.query.as_deref() || is_running {
            return;
        }
        self.query = query.map(str::to_owned);
        let query = query.and_then(Survey::read_question);
        let (agents, inputs) = (self.agents.clone(), self.inputs.clone());
        self.crash_marker = Some(tasks::spawn(async move {
            let mut answer =
                Observed { prefix: names::SURVEYED, private: true, values: Default::default() };
            if let Some((number, resource, params)) = query {
                answer.values.insert(number.to_string(), survey(&agents, resource, params).await);
            }
            inputs.send(Input::Observed(vec![answer])).await;
        }));
    }
}

async fn survey(agents: &Agents, resource: String, params: Vec<(String, String)>) -> String {
    let provider = Some(PROVIDER.to_owned());
    let agent = Agent { class: "ocf".to_owned(), provider, name: "postgresql".to_owned() };
    let operation = Operation { params, ..query(agent, resource, "survey") };
    let (outcome, _) = kill_on(sleep(TIMEOUT), |kill| agents.run(operation, kill)).await;
    if !outcome.output.is_empty() {
        return outcome.output;
    }
    let error = Some(format!("the agent failed: {}", outcome.reason));
    Survey { error, ..Survey::default() }.encode()
}
