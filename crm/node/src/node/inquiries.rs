//! Puts a tool's question to the members, and answers theirs: see [`crm_api::inquiry`].
//!
//! Invariants:
//! - every accepted request gets exactly one reply, at the latest at its question's deadline;
//! - a node that has not answered is reported as silent;
//! - nothing else in the cluster waits for an answer, so a stuck node delays only the tool.

mod replies;

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{RecordedNode, base_name};
use crm_api::inquiry::{Answer, CALLS_MAX, Call, Encoded, Question, Silence};
use crm_api::watchdog::State;
use crm_api::{LogSelection, exit};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId, timers};
use serde::{Deserialize, Serialize};

use super::Node;
use crate::{Effect, Inquiry, Message};

/// Maximum number of inquiries that one node has in progress.
const OPEN_MAX: usize = 64;
/// The same for logs. Those answers are large, and must not delay the cluster's own messages.
const OPEN_LOGS_MAX: usize = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum InquiryMessage {
    Ask {
        number: u64,
        question: Encoded,
    },
    /// Without an answer, the sender does not know the question.
    Answer {
        asker: NodeId,
        number: u64,
        answer: Option<Encoded>,
    },
}

/// A question of this node, with the answers so far.
struct Open {
    question: Question,
    /// The tools that wait for the reply.
    clients: Vec<u64>,
    until: Instant,
    /// The nodes that the question concerns.
    asked: BTreeSet<NodeId>,
    answers: BTreeMap<NodeId, Result<Answer, Silence>>,
}

/// This node's questions, by number.
#[derive(Default)]
pub(super) struct Inquiries {
    open: BTreeMap<u64, Open>,
    last_number: u64,
}

impl Inquiries {
    /// When [`Node::finish_inquiries`] has to be called.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.open.values().map(|open| open.until).min()
    }
}

fn is_about_logs(question: &Question) -> bool {
    matches!(question, Question::Log { .. } | Question::ResourceLog(_))
}

impl Node {
    /// Asks the members for a tool, whose request has been authorized.
    pub(super) fn inquire(&mut self, now: Instant, client: u64, question: Question) {
        // Tools that want the same logs share one set of answers.
        if is_about_logs(&question)
            && let Some(open) =
                self.inquiries.open.values_mut().find(|open| open.question == question)
        {
            open.clients.push(client);
            return self.finish_inquiries(now);
        }
        if let Err((code, reason)) = self.admit(&question) {
            return self.fail(client, code, &reason);
        }

        // The clock keeps a late answer to the previous daemon from matching a question of this one.
        let number = self.wall_ms(now).max(self.inquiries.last_number + 1);
        self.inquiries.last_number = number;

        let ask = InquiryMessage::Ask { number, question: Encoded::of(&question) };
        self.send(Message::Inquiry(ask));

        let open = Open {
            question: question.clone(),
            clients: vec![client],
            until: now + question.deadline(),
            asked: self.concerned_by(&question),
            answers: BTreeMap::new(),
        };
        self.inquiries.open.insert(number, open);

        // This node answers itself directly, so that its log is available even without a ring.
        self.examine(now, Inquiry { asker: self.setup.local, question, number });
    }

    /// The exit status and the reason, if a question is not put.
    fn admit(&self, question: &Question) -> Result<(), (i32, String)> {
        let open = &self.inquiries.open;
        let open_logs = open.values().filter(|open| is_about_logs(&open.question)).count();
        if is_about_logs(question) && open_logs >= OPEN_LOGS_MAX {
            let reason = "rate limit for log queries exceeded; try again in a few seconds";
            return Err((exit::BUSY, reason.to_owned()));
        }
        if open.len() >= OPEN_MAX {
            let reason = "too many tools are waiting for other nodes; try again in a moment";
            return Err((exit::BUSY, reason.to_owned()));
        }

        match question {
            Question::Watchdog { .. } if self.view.members.is_empty() => {
                Err((exit::BUSY, "this node is not a member yet; try again".to_owned()))
            }
            Question::ResourceLog(LogSelection { resources, .. })
                if resources.len() > LogSelection::RESOURCES_MAX =>
            {
                let max = LogSelection::RESOURCES_MAX;
                let reason = format!(
                    "cannot read the logs of more than {max} resources at once; name one member"
                );
                Err((exit::USAGE, reason))
            }
            Question::Calls(calls) if calls.len() > CALLS_MAX => {
                Err((exit::USAGE, format!("cannot make more than {CALLS_MAX} calls at once")))
            }
            Question::Calls(calls) => match calls.iter().find(|call| !self.is_harmless(call)) {
                Some(Call { operation, .. }) => Err((
                    exit::USAGE,
                    format!(
                        "cannot run {} of {} outside the scheduler: only a resource that is new \
                         to a node can be probed there",
                        operation.action, operation.resource
                    ),
                )),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// Once the executor has a resource on a node, only it calls that agent, which does not expect concurrent calls.
    fn is_harmless(&self, call: &Call) -> bool {
        if !call.is_probe() {
            return call.is_survey();
        }
        let Call { node, operation } = call;
        let id = base_name(&operation.resource);
        if self.cib().root().find_id(id).is_none() {
            return true;
        }

        let mut states = RecordedNode::all(self.cib().root());
        let Some(state) = states.find(|state| state.name() == Some(node)) else { return true };
        let agent = &operation.agent;
        !state.history().iter().any(|(known, record)| {
            base_name(known) == id
                && (&record.class, &record.provider, &record.agent)
                    == (&agent.class, &agent.provider, &agent.name)
        })
    }

    /// Calls concern only the nodes that they name, but any member may be connected to a remote node.
    fn concerned_by(&self, question: &Question) -> BTreeSet<NodeId> {
        let nodes = &self.setup.nodes;
        if let Question::Calls(calls) = question {
            let id_of = |call: &Call| nodes.iter().find(|(_, name)| **name == call.node);
            let named: Option<BTreeSet<NodeId>> =
                calls.iter().map(|call| id_of(call).map(|(id, _)| *id)).collect();
            if let Some(named) = named {
                return named;
            }
        }
        nodes.keys().copied().collect()
    }

    pub(super) fn inquiry_delivered(
        &mut self,
        now: Instant,
        sender: NodeId,
        message: InquiryMessage,
    ) {
        match message {
            InquiryMessage::Ask { .. } if sender == self.setup.local => {}
            InquiryMessage::Ask { number, question } => match question.decode() {
                Some(question) => {
                    self.examine(now, Inquiry { asker: sender, question, number });
                }
                None => {
                    let unknown = InquiryMessage::Answer { asker: sender, number, answer: None };
                    self.send(Message::Inquiry(unknown));
                }
            },
            InquiryMessage::Answer { asker, number, answer } if asker == self.setup.local => {
                let answer = answer.and_then(|answer| answer.decode());
                self.note_answer(now, number, sender, answer.ok_or(Silence::EarlierRelease));
            }
            InquiryMessage::Answer { .. } => {}
        }
    }

    /// Answers from this node's own state if that suffices, and otherwise has the driver look at the host.
    fn examine(&mut self, now: Instant, inquiry: Inquiry) {
        if matches!(inquiry.question, Question::Paths(_)) {
            return self.try_paths(now, inquiry);
        }
        let Question::Watchdog { test } = &inquiry.question else {
            return self.effects.push_back(Effect::Examine(Box::new(inquiry)));
        };
        if self.self_fence.disks.is_some() {
            let reason = "the node is fenced through SBD disks, which use its watchdog";
            let state = State::Unusable(reason.to_owned());
            return self.examined(now, inquiry, Answer::Watchdog(state));
        }

        // A test ends by disarming the device, so it must not touch one that is or may be armed.
        let state = self.self_fence.lease.state();
        let is_unarmed = matches!(state, State::Off | State::Unusable(_))
            && self.self_fence.lease.device().is_none();
        match test.clone() {
            Some(device) if is_unarmed => {
                let timeout = timers::watchdog_timeout(self.setup.grace_period);
                let inquiry = Box::new(inquiry);
                self.effects.push_back(Effect::TestWatchdog { inquiry, device, timeout });
            }
            _ => self.examined(now, inquiry, Answer::Watchdog(state)),
        }
    }

    /// Passes this host's answer to the node that has asked.
    pub(super) fn examined(&mut self, now: Instant, inquiry: Inquiry, answer: Answer) {
        let Inquiry { asker, number, .. } = inquiry;
        if asker == self.setup.local {
            self.note_answer(now, number, asker, Ok(answer));
        } else {
            let answer = Some(Encoded::of(&answer));
            self.send(Message::Inquiry(InquiryMessage::Answer { asker, number, answer }));
        }
    }

    fn note_answer(
        &mut self,
        now: Instant,
        number: u64,
        node: NodeId,
        answer: Result<Answer, Silence>,
    ) {
        if let Some(open) = self.inquiries.open.get_mut(&number) {
            open.answers.insert(node, answer);
            self.finish_inquiries(now);
        }
    }

    /// Replies to the inquiries that are complete or have reached their deadline.
    pub(super) fn finish_inquiries(&mut self, now: Instant) {
        for (number, mut open) in std::mem::take(&mut self.inquiries.open) {
            let is_late = open.until <= now;
            let is_awaited = |node: &NodeId| {
                let is_present = *node == self.setup.local || self.view.members.contains(node);
                is_present && !open.answers.contains_key(node)
            };
            let is_complete = !open.asked.iter().any(is_awaited)
                || (is_about_logs(&open.question) && mutant(Mutant::EarlyLogs));

            if (is_late || is_complete) && !open.clients.is_empty() {
                let response = self.response_to(&open);
                for client in std::mem::take(&mut open.clients) {
                    self.reply(client, response.clone());
                }
            }

            // The log of a time range does not change, so it serves further tools until the deadline.
            let is_reusable = matches!(open.question, Question::Log { .. });
            if !is_late && (is_reusable || !is_complete) {
                self.inquiries.open.insert(number, open);
            }
        }
    }
}
