//! Undoes an adoption that has failed: the data returns to the server that ran before.
//!
//! That server accepts writes, so no member may ever be promoted afterwards. Before the first election, that needs
//! the position of the adopted node, which this member no longer reports once it has agreed.

use super::{Action, Member, Next, View};
use crate::{Job, Outcome, Record, Server};

#[derive(Clone, Default)]
pub(super) enum HandBack {
    #[default]
    Unasked,
    Asked,
    Agreed,
    Refused,
    /// With the reason if the former server does not run.
    Ended(Result<(), String>),
}

impl HandBack {
    /// Whether the member has left the database for good.
    pub(super) fn is_final(&self) -> bool {
        matches!(self, HandBack::Agreed | HandBack::Ended(_))
    }

    pub(super) fn outcome(&self) -> Option<Outcome> {
        Some(match self {
            HandBack::Unasked => return None,
            HandBack::Asked | HandBack::Agreed => Outcome::Running,
            HandBack::Refused => Outcome::Failed("an election has begun".to_owned()),
            HandBack::Ended(Ok(())) => Outcome::Succeeded,
            HandBack::Ended(Err(reason)) => Outcome::Failed(reason.clone()),
        })
    }
}

impl Member {
    pub(super) fn hand_back(&mut self, View { local, shared, .. }: View<'_>) -> Option<Next> {
        if let (HandBack::Asked, Some(shared)) = (&self.hand_back, shared) {
            if self.writes.is_running() {
                return Some(Next::Wait("the replication record is being written".to_owned()));
            }

            let record = shared.record.as_ref();
            let mut records = record.into_iter().chain(self.stored(local));
            if records.any(has_had_primary) || record.is_some_and(|known| self.has_rival(known)) {
                self.hand_back = HandBack::Refused;
            } else if let Some(record) = record
                && record.candidate.as_ref() == Some(&self.name)
            {
                // The record of an abandoned promotion may still be in flight, and let a voter be elected.
                let serial = record.serial + 1;
                let withdrawn = Record { serial, candidate: None, ..record.clone() };
                return Some(Next::Do(Action::Write(withdrawn)));
            } else {
                self.hand_back = HandBack::Agreed;
            }
        }

        Some(match (&self.hand_back, &local.server) {
            (HandBack::Unasked | HandBack::Asked | HandBack::Refused, _) => return None,
            (HandBack::Ended(_), _) => Next::Stuck("its adoption has been undone".to_owned()),
            (HandBack::Agreed, Server::Down) if local.job.is_none() => {
                Next::Do(Action::Begin(Job::HandBack))
            }
            (HandBack::Agreed, Server::Down | Server::Stopping(_)) => {
                Next::Wait("its adoption is being undone".to_owned())
            }
            (HandBack::Agreed, _) => Next::Do(Action::Stop),
        })
    }

    /// Whether another member's election may already have the position of this adopted node.
    fn has_rival(&self, record: &Record) -> bool {
        let is_other = |node: &String| *node != self.name;
        record.primary == self.name && record.candidate.as_ref().is_some_and(is_other)
    }
}

fn has_had_primary(record: &Record) -> bool {
    record.has_been_elected() || !record.replaces.is_empty()
}
