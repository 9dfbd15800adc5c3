//! The proposer's wait until all members have stored the files of an adopted proposal.

use std::collections::BTreeSet;

use membership_base::{Instant, NodeId};

use super::{Adoption, CHECK_MAX, Effect, Problem};

pub(super) struct Storing {
    adoption: Adoption,
    awaited: BTreeSet<NodeId>,
    problems: Vec<Problem>,
    pub(super) until: Instant,
}

impl Storing {
    pub(super) fn new(adoption: Adoption, members: &[NodeId], now: Instant) -> Storing {
        let awaited = members.iter().copied().collect();
        Storing { adoption, awaited, problems: Vec::new(), until: now + CHECK_MAX }
    }

    pub(super) fn confirm(&mut self, adoption: Adoption, member: NodeId, problem: Option<String>) {
        if adoption != self.adoption || !self.awaited.remove(&member) {
            return;
        }
        if let Some(text) = problem {
            self.problems.push(Problem { node: Some(member), text });
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.awaited.is_empty()
    }

    pub(super) fn answer(mut self) -> Effect {
        for member in self.awaited {
            let text = format!("no confirmation within {} s", CHECK_MAX.as_secs());
            self.problems.push(Problem { node: Some(member), text });
        }

        if self.problems.is_empty() {
            Effect::Answer(Ok(()))
        } else {
            Effect::NotStored(self.problems)
        }
    }
}
