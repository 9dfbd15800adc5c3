//! Translates requests of our tools on a remote node of a Pacemaker cluster into requests to Pacemaker's
//! services.
//!
//! An inquiry sends its requests sequentially, each in its own session, until it can build the tool's
//! response. Requests that Pacemaker's services cannot answer are rejected.

use std::collections::VecDeque;

use cib_store::{Operation, Target};
use cib_xml::{Doc, Node, Style};
use crm_api::{Info, Pong, Request, Response, exit};
use crm_attributes::{Change, Update};
use crm_fencer::{OperationId, Record, State};
use membership_base::{Incarnation, NodeId};

use crate::proxied::{acknowledged, attributes, cib, controller, fencer};

/// The next step of an inquiry.
#[derive(Debug)]
pub enum Step {
    /// Send this request in a new session.
    Ask { service: &'static str, message: Doc },
    /// Wait for the reply.
    Wait,
    /// The response for the tool.
    Done(Response),
}

/// An in-flight tool request.
#[derive(Debug)]
pub struct Inquiry {
    /// The name of this node, which only the cluster knows.
    node: Option<String>,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// The name of this node is needed first.
    Name(Request),
    /// The updates to send after the one in flight.
    Updates(VecDeque<attributes::Request>),
    Values,
    Fencing,
    Cib,
    /// The partial result.
    Node(Box<Info>),
    Nodes(Box<Info>),
    Dc(Box<Info>),
    /// A ping of the named node is in flight.
    Ping(String),
}

impl Inquiry {
    /// Starts an inquiry for a tool's request. `node` is the name of this node, if already known.
    pub fn begin(request: Request, node: Option<String>) -> (Inquiry, Step) {
        let needs_name = match &request {
            Request::QueryAttributes { node, .. } => node.as_deref() == Some(""),
            Request::UpdateAttributes(updates) => updates.iter().any(|u| u.node.is_empty()),
            Request::ClearAttributes { node, .. } => node.is_empty(),
            _ => false,
        };
        let mut inquiry = Inquiry { node, stage: Stage::Cib };
        if needs_name && inquiry.node.is_none() {
            inquiry.stage = Stage::Name(request);
            return (inquiry, controller_request(controller::Command::Node { id: 0, name: None }));
        }
        let step = inquiry.start(request);
        (inquiry, step)
    }

    /// The name of this node, if it is known by now.
    pub fn node(&self) -> Option<&str> {
        self.node.as_deref()
    }

    fn start(&mut self, request: Request) -> Step {
        let here = self.node.clone().unwrap_or_default();
        let or_here = |name: String| if name.is_empty() { here.clone() } else { name };
        match request {
            Request::UpdateAttributes(updates) => {
                if updates.iter().any(|update| update.utilization) {
                    return refused(
                        "Pacemaker's attribute manager does not support utilization attributes",
                    );
                }
                let requests = updates.into_iter().map(|mut update| {
                    update.node = or_here(update.node);
                    let is_remote = update.node == here;
                    attributes::Request::Update { update, pattern: None, is_remote }
                });
                self.stage = Stage::Updates(requests.collect());
                self.next_update()
            }
            Request::ClearAttributes { node, prefix } => {
                let node = or_here(node);
                let request = match prefix.is_empty() {
                    true => attributes::Request::Forget { node },
                    false => attributes::Request::Update {
                        is_remote: node == here,
                        update: Update::new(&node, "", Change::Delete),
                        pattern: Some(format!("^{}", escaped(&prefix))),
                    },
                };
                self.stage = Stage::Updates(VecDeque::from([request]));
                self.next_update()
            }
            Request::RefreshAttributes => {
                self.stage = Stage::Updates(VecDeque::from([attributes::Request::Refresh]));
                self.next_update()
            }
            Request::QueryAttributes { name: Some(name), node } => {
                self.stage = Stage::Values;
                let request = attributes::Request::Query { name, node: node.map(or_here) };
                Step::Ask { service: attributes::SERVICE, message: request.to_doc() }
            }
            Request::Cib { operation, force } => {
                self.stage = Stage::Cib;
                cib_request(operation, force)
            }
            Request::FencingHistory => {
                self.stage = Stage::Fencing;
                let request = fencer::Request::History { call: 1, target: None };
                Step::Ask { service: fencer::SERVICE, message: request.to_doc() }
            }
            Request::Info => {
                self.stage = Stage::Node(Box::default());
                controller_request(controller::Command::Node { id: 0, name: None })
            }
            Request::Ping { node, .. } => {
                self.stage = Stage::Ping(node.clone());
                controller_request(controller::Command::Ping { node: Some(node) })
            }
            _ => refused("only attributes, the CIB and the cluster status are accessible"),
        }
    }

    /// Handles a message of the current session.
    pub fn receive(&mut self, message: Node<'_>) -> Step {
        if let Some(status) = acknowledged(message) {
            return match &self.stage {
                _ if status != 0 => {
                    let reason = "the cluster did not accept the request".to_owned();
                    Step::Done(Response::Failed { code: status, reason })
                }
                Stage::Updates(_) => self.next_update(),
                _ => Step::Wait,
            };
        }
        match std::mem::replace(&mut self.stage, Stage::Cib) {
            Stage::Updates(updates) => {
                self.stage = Stage::Updates(updates);
                Step::Wait
            }
            Stage::Values => match attributes::Values::read(message) {
                Ok(attributes::Values { name, values }) => {
                    let name = name.unwrap_or_default();
                    let known = values.into_iter().filter_map(|(node, value)| Some((node, value?)));
                    let found = known.map(|(node, value)| (name.clone(), node, value));
                    Step::Done(Response::Attributes(found.collect()))
                }
                Err(_) => misunderstood(),
            },
            Stage::Fencing => match fencer::Answer::read(message) {
                Ok(fencer::Answer::History { entries, .. }) => {
                    let mut records: Vec<Record> =
                        entries.into_iter().zip(0..).map(record).collect();
                    records.sort_by_key(|record| record.at_s);
                    let with_time = |record: Record| (record.clone(), record.at_s);
                    Step::Done(Response::Fencing(records.into_iter().map(with_time).collect()))
                }
                _ => misunderstood(),
            },
            Stage::Cib => match cib::Answer::read(message) {
                Ok(cib::Answer::Done { result, .. }) => Step::Done(match result {
                    Ok(output) => {
                        Response::Cib(output.map(|output| output.root().to_xml(Style::Compact)))
                    }
                    Err(kind) => {
                        Response::Failed { code: kind.exit_code(), reason: kind.text().to_owned() }
                    }
                }),
                _ => misunderstood(),
            },
            Stage::Dc(info) => match cib::Answer::read(message) {
                Ok(cib::Answer::Done { result: Ok(Some(cib)), .. }) => {
                    Step::Done(Response::Info(Box::new(with_dc(*info, cib.root()))))
                }
                _ => misunderstood(),
            },
            stage => match controller::Reply::read(message) {
                Ok(controller::Reply { answer, .. }) => self.controller_replied(stage, answer),
                Err(_) => misunderstood(),
            },
        }
    }

    /// Handles the controller's reply.
    fn controller_replied(&mut self, stage: Stage, answer: controller::Answer) -> Step {
        match (stage, answer) {
            (Stage::Name(request), controller::Answer::Node { node, .. }) => {
                if node.name.is_empty() {
                    return refused("the cluster did not report the name of this node");
                }
                self.node = Some(node.name);
                self.start(request)
            }
            (Stage::Node(mut info), controller::Answer::Node { node, has_quorum, .. }) => {
                info.local = NodeId(node.id);
                info.name = node.name.clone();
                info.quorate = has_quorum;
                info.version = env!("CARGO_PKG_VERSION").to_owned();
                self.node = Some(node.name).filter(|name| !name.is_empty());
                self.stage = Stage::Nodes(info);
                controller_request(controller::Command::Nodes)
            }
            (Stage::Ping(node), controller::Answer::State { state }) => {
                Step::Done(Response::Pong(Pong { node, state: Some(state) }))
            }
            (Stage::Nodes(mut info), controller::Answer::Nodes(nodes)) => {
                let nodes = nodes.into_iter();
                let nodes = nodes.map(|node| (NodeId(node.id), node.name, node.state == "member"));
                info.nodes = nodes.collect();
                info.nodes.sort();
                self.stage = Stage::Dc(info);
                let (target, no_children) = (Target::Whole, true);
                cib_request(Operation::Query { target, no_children, paths: false }, false)
            }
            _ => misunderstood(),
        }
    }

    fn next_update(&mut self) -> Step {
        let Stage::Updates(updates) = &mut self.stage else { return Step::Wait };
        match updates.pop_front() {
            Some(request) => Step::Ask { service: attributes::SERVICE, message: request.to_doc() },
            None => Step::Done(Response::Done),
        }
    }
}

fn cib_request(operation: Operation, force: bool) -> Step {
    let call = cib::Call { id: 1, operation, force, is_synchronous: true, discards_answer: false };
    match cib::Request::Call(call).to_doc() {
        Ok(message) => Step::Ask { service: cib::SERVICE, message },
        Err(reason) => refused(&reason),
    }
}

fn controller_request(command: controller::Command) -> Step {
    let (reference, sender) = ("1".to_owned(), "systole".to_owned());
    let request = controller::Request { reference, sender, command };
    Step::Ask { service: controller::SERVICE, message: request.to_doc() }
}

/// Converts an entry of Pacemaker's fencing history, whose entries are not numbered.
fn record((entry, number): (fencer::Entry, u64)) -> Record {
    let known = |name: String| Some(name).filter(|name| !name.is_empty());
    Record {
        id: OperationId {
            owner: entry.origin.clone(),
            incarnation: Incarnation::default(),
            asked_by: entry.origin,
            number,
        },
        target: entry.target,
        // Pacemaker 2 also knows `poweroff`.
        action: entry.action.parse().unwrap_or(crm_fencer::FenceAction::Off),
        incarnation: None,
        client: entry.client,
        state: match entry.state {
            fencer::State::Pending => State::Pending,
            fencer::State::Done => State::Done,
            fencer::State::Failed => State::Failed(entry.reason),
        },
        cause: None,
        device: None,
        executor: known(entry.executor),
        at_s: entry.at_s,
    }
}

/// Adds the DC, which the CIB identifies by id.
fn with_dc(mut info: Info, cib: Node<'_>) -> Info {
    let id = cib.attr("dc-uuid").unwrap_or_default();
    let dc = info.nodes.iter().find(|(node, ..)| node.0.to_string() == id);
    info.dc = dc.map(|(_, name, _)| name.clone());
    info
}

/// A regular expression that matches this text.
fn escaped(text: &str) -> String {
    let mut expression = String::new();
    for c in text.chars() {
        if !c.is_alphanumeric() && !matches!(c, '_' | '-' | '#' | ':') {
            expression.push('\\');
        }
        expression.push(c);
    }
    expression
}

fn refused(reason: &str) -> Step {
    let reason = format!(
        "not possible on a remote node of a cluster that runs Pacemaker: {reason}; use a cluster node"
    );
    Step::Done(Response::Failed { code: exit::ERROR, reason })
}

fn misunderstood() -> Step {
    let reason = "cannot parse the cluster's response; its release may be too new".to_owned();
    Step::Done(Response::Failed { code: 76, reason })
}

#[cfg(test)]
mod tests;
