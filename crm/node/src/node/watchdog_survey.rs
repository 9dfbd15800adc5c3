//! Asks all members for the state of their watchdogs: [`crm_api::Request::Watchdogs`].

use std::collections::BTreeMap;
use std::time::Duration;

use crm_api::watchdog::State;
use crm_api::{Response, exit};
use membership_base::{Instant, NodeId, timers};
use serde::{Deserialize, Serialize};

use super::Node;
use crate::{Effect, Message};

/// Members that have not answered by then are reported as unknown.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of surveys that one node has in progress.
const SURVEYS_MAX: usize = 64;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum SurveyMessage {
    Ask { client: u64, test: Option<String> },
    Answer { asker: NodeId, client: u64, state: State },
}

struct Survey {
    until: Instant,
    answers: BTreeMap<NodeId, State>,
}

/// The surveys of this node, by client id.
#[derive(Default)]
pub(super) struct Surveys(BTreeMap<u64, Survey>);

impl Surveys {
    /// When [`Node::finish_surveys`] has to be called.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.values().map(|survey| survey.until).min()
    }
}

impl Node {
    pub(super) fn begin_survey(&mut self, now: Instant, client: u64, test: Option<String>) {
        if self.view.members.is_empty() {
            return self.fail(client, exit::BUSY, "this node is not a member yet; try again");
        }
        if self.surveys.0.len() >= SURVEYS_MAX {
            let reason = "too many tools are waiting for other nodes; try again in a moment";
            return self.fail(client, exit::BUSY, reason);
        }

        self.surveys.0.insert(client, Survey { until: now + TIMEOUT, answers: BTreeMap::new() });
        self.send(Message::Survey(SurveyMessage::Ask { client, test }));
    }

    pub(super) fn survey_delivered(
        &mut self,
        now: Instant,
        sender: NodeId,
        message: SurveyMessage,
    ) {
        match message {
            SurveyMessage::Ask { client, test } => self.surveyed(sender, client, test),
            SurveyMessage::Answer { asker, client, state } => {
                if asker == self.setup.local
                    && let Some(survey) = self.surveys.0.get_mut(&client)
                {
                    survey.answers.insert(sender, state);
                    self.finish_surveys(now);
                }
            }
        }
    }

    fn surveyed(&mut self, asker: NodeId, client: u64, test: Option<String>) {
        if self.self_fence.disks.is_some() {
            let reason = "the node is fenced through SBD disks, which use its watchdog";
            return self.answer_survey(asker, client, State::Unusable(reason.to_owned()));
        }

        // A test ends by disarming the device, so it must not touch one that is or may be armed.
        match (self.self_fence.lease.state(), test) {
            (State::Off | State::Unusable(_), Some(device))
                if self.self_fence.lease.device().is_none() =>
            {
                let timeout = timers::watchdog_timeout(self.setup.grace_period);
                self.effects.push_back(Effect::TestWatchdog { asker, client, device, timeout });
            }
            (state, _) => self.answer_survey(asker, client, state),
        }
    }

    pub(super) fn answer_survey(&mut self, asker: NodeId, client: u64, state: State) {
        self.send(Message::Survey(SurveyMessage::Answer { asker, client, state }));
    }

    /// Replies to the surveys that are complete or have timed out.
    pub(super) fn finish_surveys(&mut self, now: Instant) {
        let members = &self.view.members;
        let is_over = |_: &u64, survey: &mut Survey| {
            survey.until <= now || members.iter().all(|node| survey.answers.contains_key(node))
        };
        let finished: Vec<(u64, Survey)> = self.surveys.0.extract_if(.., is_over).collect();

        for (client, mut survey) in finished {
            let mut states = Vec::new();
            for (node, name) in &self.setup.nodes {
                if !self.voters.contains(*node) {
                    let state = survey.answers.remove(node).unwrap_or(State::Unknown);
                    states.push((name.clone(), state));
                }
            }
            self.reply(client, Response::Watchdogs(states));
        }
    }
}
