//! Preflight checks for `systole database create`, which asks each node whether it could run a database
//! before changing anything.
//!
//! Request and reply are private node attributes, and the built-in agent collects the facts.

use std::time::Duration;

use crm_executor::{Agent, Operation};
use crm_node::{Input, Node, Observed};
use database_replication::{Survey, names};
use resource_agents_agents::PROVIDER;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::agents::Agents;
use crate::queue::{Incoming, Sender};
use crate::tasks;

const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct Surveys {
    /// The last request that was handled.
    question: Option<String>,
    running: Option<JoinHandle<()>>,
}

impl Surveys {
    /// Call in each main loop iteration. One survey runs at a time.
    pub(crate) fn update(&mut self, node: &Node, agents: &Agents, sender: &Sender) {
        let question = node.attributes().get(node.name(), names::SURVEY);
        let is_running = self.running.as_ref().is_some_and(|task| !task.is_finished());
        if question == self.question.as_deref() || is_running {
            return;
        }
        self.question = question.map(str::to_owned);
        let (question, agents, sender) =
            (question.and_then(Survey::read_question), agents.clone(), sender.clone());
        self.running = Some(tasks::spawn(async move {
            let mut answer =
                Observed { prefix: names::SURVEYED, private: true, values: Default::default() };
            if let Some((number, resource, params)) = question {
                answer.values.insert(number.to_string(), survey(&agents, resource, params).await);
            }
            sender.send(Incoming::Node(Input::Observed(vec![answer]))).await;
        }));
    }
}

async fn survey(agents: &Agents, resource: String, params: Vec<(String, String)>) -> String {
    let operation = Operation {
        resource,
        action: "survey".to_owned(),
        interval_ms: 0,
        timeout_ms: 0,
        start_delay_ms: 0,
        agent: Agent {
            class: "ocf".to_owned(),
            provider: Some(PROVIDER.to_owned()),
            name: "postgresql".to_owned(),
        },
        params,
        tag: String::new(),
    };
    let (kill, killed) = oneshot::channel();
    let timer = tasks::spawn(async move {
        tokio::time::sleep(TIMEOUT).await;
        let _ = kill.send(());
    });
    let outcome = agents.run(operation, killed).await;
    timer.abort();
    match outcome.output.is_empty() {
        true => Survey {
            error: Some(format!("the agent failed: {}", outcome.reason)),
            ..Survey::default()
        }
        .encode(),
        false => outcome.output,
    }
}
