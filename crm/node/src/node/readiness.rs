//! Connects the readiness checker to the ring, the executor, the driver and the tools.

use crm_api::Response;
use crm_readiness::{Checker, Effect as E, Input, Results};
use membership_base::Instant;

use super::Node;
use crate::{Effect, Message, ReadinessJob};

impl Node {
    /// Enables failover readiness checks. Call this before the first input.
    #[must_use]
    pub fn with_readiness_checks(mut self) -> Node {
        self.readiness = Some(Checker::default());
        self
    }

    /// The results of all members' readiness checks.
    pub fn readiness_results(&self) -> Results {
        let all = self.readiness.iter().flat_map(Checker::results);
        all.filter_map(|(node, results)| Some((self.name_of(*node)?, results.clone()))).collect()
    }

    pub(super) fn readiness_input(&mut self, now: Instant, input: Input) {
        if let Some(checker) = &mut self.readiness {
            checker.handle(now, input);
        }
        self.readiness_effects(now);
    }

    pub(super) fn readiness_timeout(&mut self, now: Instant) {
        if let Some(checker) = &mut self.readiness {
            checker.handle_timeout(now, |id| {
                self.executor.pending().any(|op| op.resource == id) || self.remotes.is_busy_with(id)
            });
        }
        self.readiness_effects(now);
    }

    /// Makes all members repeat their checks. When the tool gets its reply, the old results are marked stale.
    pub(super) fn recheck_readiness(&mut self, id: u64) {
        if self.readiness.as_ref().is_some_and(Checker::is_active) {
            self.send(Message::Readiness(crm_readiness::Message::Recheck));
        }
        self.reply_when_delivered(id, Response::Done);
    }

    fn readiness_effects(&mut self, now: Instant) {
        while let Some(effect) = self.readiness.as_mut().and_then(Checker::poll_effect) {
            let job = match effect {
                E::Broadcast(message) => {
                    self.send(Message::Readiness(message));
                    continue;
                }
                E::List => ReadinessJob::List {
                    cib: self.snapshot(),
                    now: self.local_time(now),
                    node: self.name().to_owned(),
                },
                E::Run(id, requirement) => ReadinessJob::Run(id, requirement),
                E::Cancel(id) => ReadinessJob::Cancel(id),
            };
            self.effects.push_back(Effect::Readiness(job));
        }
    }
}
