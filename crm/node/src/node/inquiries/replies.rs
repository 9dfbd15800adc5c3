//! Turns the answers to an inquiry into the reply to its tool.

use std::collections::BTreeMap;

use crm_api::inquiry::{Answer, Encoded, Question, Silence};
use crm_api::watchdog::State;
use crm_api::{NodeLog, Response};
use membership_base::NodeId;

use super::Open;
use crate::Node;

impl Node {
    /// Watchdogs and logs have responses of their own.
    pub(super) fn response_to(&self, open: &Open) -> Response {
        match open.question {
            Question::Watchdog { .. } => Response::Watchdogs(self.watchdog_states(open)),
            Question::Log { .. } | Question::ResourceLog(_) => Response::Log(self.logs(open)),
            Question::Host(_) | Question::Calls(_) | Question::Obstacles | Question::Paths(_) => {
                let mut answers = Vec::new();
                for (node, name) in self.asked_members(open) {
                    answers.push((name.clone(), self.answer_of(open, node).map(Encoded::of)));
                }
                Response::Answers(answers)
            }
        }
    }

    /// The nodes that were asked, apart from those that only vote.
    fn asked_members(&self, open: &Open) -> impl Iterator<Item = (NodeId, &String)> {
        let nodes = self.setup.nodes.iter().map(|(node, name)| (*node, name));
        nodes.filter(|(node, _)| open.asked.contains(node) && !self.voters.contains(*node))
    }

    fn answer_of<'a>(&self, open: &'a Open, node: NodeId) -> Result<&'a Answer, Silence> {
        match open.answers.get(&node) {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(silence)) => Err(*silence),
            None if node == self.setup.local || self.view.members.contains(&node) => {
                Err(Silence::Late)
            }
            None => Err(Silence::Absent),
        }
    }

    fn watchdog_states(&self, open: &Open) -> Vec<(String, State)> {
        let mut states = Vec::new();
        for (node, name) in self.asked_members(open) {
            let state = match self.answer_of(open, node) {
                Ok(Answer::Watchdog(state)) => state.clone(),
                _ => State::Unknown,
            };
            states.push((name.clone(), state));
        }
        states
    }

    /// The log of each cluster node, followed by those of the remote nodes.
    fn logs(&self, open: &Open) -> Vec<NodeLog> {
        let mut logs = Vec::new();
        let mut remote_logs = BTreeMap::new();
        for (node, name) in &self.setup.nodes {
            let lacks = Some("the node did not respond".to_owned());
            let mut own = NodeLog { lacks, ..NodeLog::default() };

            if let Ok(Answer::Logs(answered)) = self.answer_of(open, *node) {
                for log in answered {
                    if log.node.is_empty() {
                        own = log.clone();
                    } else {
                        remote_logs.insert(&log.node, log.clone());
                    }
                }
            }
            logs.push(NodeLog { node: name.clone(), ..own });
        }

        logs.extend(remote_logs.into_values());
        logs
    }
}
