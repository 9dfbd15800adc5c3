//! The fallback for [`Feature::INQUIRIES`](membership_base::Feature::INQUIRIES): release 0.5.0 has messages of its
//! own for watchdogs and for logs, and knows no other question.

use std::collections::BTreeMap;

use crm_api::inquiry::{Answer, Question};
use crm_api::watchdog::State;
use crm_api::{LogSelection, NodeLog};
use membership_base::{Instant, NodeId};
use serde::{Deserialize, Serialize};

use super::Inquiry;
use crate::{Message, Node};

/// A time range in milliseconds since the epoch.
type Span = (u64, u64);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum SurveyMessage {
    Ask { client: u64, test: Option<String> },
    Answer { asker: NodeId, client: u64, state: State },
}

/// An answer repeats its question instead of a number.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum LogMessage {
    Ask(Span),
    Tell(Span, NodeLog),
    AskResources(LogSelection),
    TellResources(LogSelection, NodeLog),
    /// The logs of one of the sender's remote nodes, ahead of the sender's own.
    TellRemote(LogSelection, NodeLog),
}

impl LogMessage {
    pub(crate) fn since(&self) -> u8 {
        match self {
            LogMessage::Ask(_) | LogMessage::Tell(..) => 10,
            LogMessage::AskResources(_) | LogMessage::TellResources(..) => 12,
            LogMessage::TellRemote(..) => 13,
        }
    }
}

/// The logs of remote nodes that wait for their member's own log: by inquiry, member and remote node.
#[derive(Default)]
pub(super) struct RemoteLogs(BTreeMap<(u64, NodeId, String), NodeLog>);

impl RemoteLogs {
    pub(super) fn forget(&mut self, number: u64) {
        self.0.retain(|(own, ..), _| *own != number);
    }

    fn take(&mut self, number: u64, member: NodeId) -> Vec<NodeLog> {
        let found = self.0.extract_if(.., |key, _| key.0 == number && key.1 == member);
        found.map(|(_, log)| log).collect()
    }
}

/// The message for a question, if the previous release knows it.
pub(super) fn ask(number: u64, question: &Question) -> Option<Message> {
    match question.clone() {
        Question::Watchdog { test } => {
            Some(Message::Survey(SurveyMessage::Ask { client: number, test }))
        }
        Question::Log { span } => Some(Message::Log(LogMessage::Ask(span))),
        Question::ResourceLog(selection) => Some(Message::Log(LogMessage::AskResources(selection))),
        Question::Host(_) | Question::Calls(_) => None,
    }
}

impl Node {
    pub(crate) fn survey_delivered(
        &mut self,
        now: Instant,
        sender: NodeId,
        message: SurveyMessage,
    ) {
        match message {
            SurveyMessage::Ask { client, test } => {
                self.asked_as_earlier(now, sender, client, Question::Watchdog { test });
            }
            SurveyMessage::Answer { asker, client, state } if asker == self.setup.local => {
                self.note_answer(now, client, sender, Ok(Answer::Watchdog(state)));
            }
            SurveyMessage::Answer { .. } => {}
        }
    }

    pub(crate) fn log_delivered(&mut self, now: Instant, sender: NodeId, message: LogMessage) {
        match message {
            LogMessage::Ask(span) => self.asked_as_earlier(now, sender, 0, Question::Log { span }),
            LogMessage::AskResources(selection) => {
                self.asked_as_earlier(now, sender, 0, Question::ResourceLog(selection));
            }
            LogMessage::Tell(span, log) => self.told(now, sender, &Question::Log { span }, log),
            LogMessage::TellResources(selection, log) => {
                self.told(now, sender, &Question::ResourceLog(selection), log);
            }
            LogMessage::TellRemote(selection, log) => {
                if let Some(number) = self.number_of(&Question::ResourceLog(selection)) {
                    self.inquiries.remote_logs.0.insert((number, sender, log.node.clone()), log);
                }
            }
        }
    }

    fn asked_as_earlier(&mut self, now: Instant, asker: NodeId, number: u64, question: Question) {
        if asker != self.setup.local {
            self.examine(now, Inquiry { asker, question, number, is_earlier: true });
        }
    }

    fn told(&mut self, now: Instant, sender: NodeId, question: &Question, log: NodeLog) {
        let Some(number) = self.number_of(question) else { return };

        let mut logs = self.inquiries.remote_logs.take(number, sender);
        logs.push(NodeLog { node: String::new(), ..log });
        self.note_answer(now, number, sender, Ok(Answer::Logs(logs)));
    }

    fn number_of(&self, question: &Question) -> Option<u64> {
        let mut open = self.inquiries.open.iter();
        open.find(|(_, open)| open.question == *question).map(|(number, _)| *number)
    }

    pub(super) fn answer_as_earlier(&mut self, inquiry: Inquiry, answer: Answer) {
        let Inquiry { asker, question, number, .. } = inquiry;
        let logs = match answer {
            Answer::Watchdog(state) => {
                let answer = SurveyMessage::Answer { asker, client: number, state };
                return self.send(Message::Survey(answer));
            }
            Answer::Logs(logs) => logs,
            Answer::Host(_) | Answer::Calls(_) => return,
        };

        for mut log in logs {
            let is_own = log.node.is_empty();
            if is_own {
                self.name().clone_into(&mut log.node);
            }
            let message = match question.clone() {
                Question::Log { span } => LogMessage::Tell(span, log),
                Question::ResourceLog(selection) if is_own => {
                    LogMessage::TellResources(selection, log)
                }
                Question::ResourceLog(selection) => LogMessage::TellRemote(selection, log),
                _ => return,
            };
            self.send(Message::Log(message));
        }
    }
}
