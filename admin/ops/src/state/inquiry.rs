//! Puts questions to the nodes, and sorts their answers: see [`crm_api::inquiry`].

use std::collections::BTreeMap;

use anyhow::bail;
use crm_api::inquiry::{self, Answer, Call, Encoded, HostAnswer, HostQuestion, Question, Silence};
use crm_api::{Request, Response};
use crm_executor::environment::NATIVE_PROVIDER;
use crm_executor::{Agent, Operation, Outcome, Status, code};

use crate::Cluster;
use crate::shared::cluster::is_unavailable;

/// What the nodes know about their hosts.
#[derive(Debug, Default)]
pub struct Hosts {
    pub answers: Vec<(String, HostAnswer)>,
    pub silent: Vec<(String, Silence)>,
}

impl Hosts {
    /// The answers of the other nodes, without what `own_node` has answered too. The rules look at this host
    /// themselves, and a finding that holds for several nodes is reported once.
    pub fn others(&self, own_node: &str) -> Vec<(String, HostAnswer)> {
        let own = self.answers.iter().find(|(node, _)| node == own_node).map(|(_, answer)| answer);

        let mut others = self.answers.clone();
        others.retain(|(node, _)| node != own_node);
        if let Some(own) = own {
            for (_, answer) in &mut others {
                answer.starters.retain(|starter| !own.starters.contains(starter));
                answer.taken.retain(|(ip, _)| own.taken.iter().all(|(own, _)| own != ip));
            }
        }
        others
    }
}

/// A node's name, and what it has answered.
pub(super) type NodeAnswer = (String, Result<Answer, Silence>);

/// Each node's answer. `None` if no question can be put: to a file, on a remote node, or by a
/// user who lacks the right.
pub(super) fn ask(
    cluster: &mut Cluster,
    question: &Question,
) -> anyhow::Result<Option<Vec<NodeAnswer>>> {
    if !cluster.is_live() {
        return Ok(None);
    }
    match answers_to(cluster, question) {
        Err(error) if is_unavailable(&error) => Ok(None),
        answers => answers.map(Some),
    }
}

fn answers_to(cluster: &mut Cluster, question: &Question) -> anyhow::Result<Vec<NodeAnswer>> {
    let answers = match cluster.ask(Request::inquiry(question))? {
        Response::Answers(answers) => answers,
        other => bail!("unexpected response from the daemon: {other:?}"),
    };

    let decode = |answer: Encoded| answer.decode().ok_or(Silence::EarlierRelease);
    Ok(answers.into_iter().map(|(node, answer)| (node, answer.and_then(decode))).collect())
}

/// Asks all cluster nodes about their hosts.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn hosts(cluster: &mut Cluster, question: HostQuestion) -> anyhow::Result<Hosts> {
    let mut hosts = Hosts::default();
    if question.is_empty() {
        return Ok(hosts);
    }

    for (node, answer) in ask(cluster, &Question::Host(question))?.unwrap_or_default() {
        match answer {
            Ok(Answer::Host(answer)) => hosts.answers.push((node, answer)),
            Ok(_) => hosts.silent.push((node, Silence::EarlierRelease)),
            Err(silence) => hosts.silent.push((node, silence)),
        }
    }
    Ok(hosts)
}

/// The services that a node could not start, each with the reason.
pub type Obstacles = BTreeMap<String, String>;

/// Has all cluster nodes test the configurations of their services. `None` if no question can be put.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn obstacles(
    cluster: &mut Cluster,
) -> anyhow::Result<Option<BTreeMap<String, Result<Obstacles, Silence>>>> {
    let Some(answers) = ask(cluster, &Question::Obstacles)? else { return Ok(None) };

    let mut by_node = BTreeMap::new();
    for (node, answer) in answers {
        let found = match answer {
            Ok(Answer::Obstacles(found)) => Ok(found),
            Ok(_) => Err(Silence::EarlierRelease),
            Err(silence) => Err(silence),
        };
        by_node.insert(node, found);
    }
    Ok(Some(by_node))
}

/// The result of each call, in their order. `None` if no question can be put.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn calls(
    cluster: &mut Cluster,
    calls: &[Call],
) -> anyhow::Result<Option<Vec<Result<Outcome, Silence>>>> {
    let answers = ask(cluster, &Question::Calls(calls.to_vec()))?;
    Ok(answers.map(|answers| in_order_of(calls, answers)))
}

/// As [`calls`], for a command that cannot do without the results. It fails with the daemon's reason for a refusal.
pub(crate) fn required_calls(
    cluster: &mut Cluster,
    calls: &[Call],
) -> anyhow::Result<Vec<Result<Outcome, Silence>>> {
    let answers = answers_to(cluster, &Question::Calls(calls.to_vec()))?;
    Ok(in_order_of(calls, answers))
}

fn in_order_of(calls: &[Call], answers: Vec<NodeAnswer>) -> Vec<Result<Outcome, Silence>> {
    let mut outcomes = BTreeMap::new();
    let mut silences = BTreeMap::new();
    for (node, answer) in answers {
        match answer {
            Ok(Answer::Calls(own)) => outcomes.extend(own),
            Ok(_) => {}
            Err(silence) => _ = silences.insert(node, silence),
        }
    }

    let mut results = Vec::new();
    for (position, call) in calls.iter().enumerate() {
        let silence = silences.get(&call.node).copied().unwrap_or(Silence::Late);
        results.push(outcomes.remove(&position).ok_or(silence));
    }
    results
}

/// The call with which a built-in agent examines a node for a service that is yet to be created.
pub(crate) fn survey(node: &str, agent: &str, id: &str, mut params: Vec<(String, String)>) -> Call {
    /// The default timeout of an operation, which ends before the node gives up all of its calls.
    const TIMEOUT_MS: u64 = 20_000;

    params.push(("CRM_meta_timeout".to_owned(), TIMEOUT_MS.to_string()));
    let provider = Some(NATIVE_PROVIDER.to_owned());
    let operation = Operation {
        resource: id.to_owned(),
        action: inquiry::SURVEY.to_owned(),
        interval_ms: 0,
        timeout_ms: TIMEOUT_MS,
        start_delay_ms: 0,
        agent: Agent { class: "ocf".to_owned(), provider, name: agent.to_owned() },
        params,
        tag: String::new(),
    };
    Call { node: node.to_owned(), operation }
}

/// The output of a [`survey`], or the reason for its failure.
pub(crate) fn output_of(outcome: Outcome) -> Result<String, String> {
    match (outcome.status, outcome.code) {
        (Status::Done, code::OK) => Ok(outcome.output.trim().to_owned()),
        _ => Err(outcome.reason),
    }
}
