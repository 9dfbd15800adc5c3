//! Undoes an adoption that has failed: the data returns to the server that ran before.
//!
//! That server accepts writes, so no member may ever be promoted afterwards. Before the first election, that needs
//! the position of the adopted node, which this member no longer reports once it has agreed.

use super::{Action, Member, Next, View};
use crate::{Job, Outcome, Position, Record, Server};

#[derive(Default)]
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
            let is_unelected = |record: &Record| {
                let has_rival = record.candidate.as_ref().is_some_and(|node| *node != self.name);
                record.floor == Position::default() && !(has_rival && record.primary == self.name)
            };
            let is_safe = shared.record.as_ref().is_none_or(is_unelected) && self.writing.is_none();
            self.hand_back = if is_safe { HandBack::Agreed } else { HandBack::Refused };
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
}
