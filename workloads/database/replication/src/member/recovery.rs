//! The check before a crashed primary resumes on its timeline.
//!
//! Crash recovery takes the first damaged record for the end of the log. A server that went on from there would
//! write different records at positions that its standbys already have. So the member first asks the standbys
//! how much they have received, and verifies that its own log is readable that far.

use std::collections::BTreeSet;
use std::time::Duration;

use super::term::{Recovery, Term};
use super::{Action, Member, Next, Shared, View};
use crate::{Answer, Job, JobError, Local, Position, Record, Role, Server, State};

/// How long the member waits for a daemon that is being restarted.
const DAEMON_TIME: Duration = Duration::from_secs(2);
/// How long the standbys may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(5);

impl Member {
    /// The next step of a primary whose server is down.
    pub(super) fn resume(&mut self, view: View<'_>, record: &Record) -> Next {
        let Some(term) = self.office.term() else {
            return Next::Fail("its term has ended".to_owned());
        };
        let since = match term.recovery() {
            Recovery::Verified => return Next::Do(Action::Start(Role::Primary)),
            Recovery::Asking { since } if view.local.job.is_none() => since,
            _ => return Next::Wait("the primary's WAL is being verified".to_owned()),
        };
        let waited = view.now.saturating_sub(since);

        let received = match view.shared {
            Some(shared) => self.received_by_standbys(shared, term.linked()),
            // Without the daemon there is no failover either, so the member's own knowledge has to do.
            None if waited >= DAEMON_TIME => Ok(0),
            None => Err("the cluster daemon".to_owned()),
        };
        match received {
            Ok(offset) => {
                if let Some(term) = self.office.term_mut() {
                    term.begin_verification();
                }
                let end =
                    self.progress().reached.max(Position { timeline: record.timeline, offset });
                Next::Do(Action::Begin(Job::Verify(end)))
            }
            // An election begins a new timeline, which is safe whatever that node has.
            Err(node) if waited >= ANSWER_TIME => Next::Fail(format!(
                "the server crashed, and {node} does not report how much WAL it has received"
            )),
            Err(node) => Next::Wait(format!("crash recovery waits for {node}")),
        }
    }

    /// The highest offset that a standby has received, or a node whose answer is missing.
    fn received_by_standbys(
        &self,
        Shared { reports, .. }: &Shared,
        linked: &BTreeSet<String>,
    ) -> Result<u64, String> {
        // A standby that has vanished since the crash may have received the most.
        if let Some(node) = linked.iter().find(|node| !reports.contains_key(*node)) {
            return Err(node.clone());
        }

        let mut received = 0;
        for (node, report) in reports.iter().filter(|(node, _)| **node != self.name) {
            let answer = report.answer.filter(|answer| Some(answer.inquiry) == self.inquiry());
            let is_restarting = report.state == State::Starting && linked.contains(node);

            if let Some(answer) = answer {
                received = received.max(answer.offset);
            } else if report.position.is_some() || is_restarting {
                return Err(node.clone());
            }
        }
        Ok(received)
    }

    /// A failure does not mark the data as damaged. The server's own recovery as a standby decides that.
    pub(super) fn verification_ended(&mut self, result: Result<(), JobError>) {
        // The server may have been started and have crashed again meanwhile, or the term may have ended.
        let Some(term) = self.office.term_mut() else { return };
        if term.recovery() != Recovery::Verifying {
            return;
        }
        match result {
            Ok(()) => term.verified(),
            Err(error) => {
                let reason = error.reason();
                self.office.fail(format!("the server crashed, and may have lost WAL: {reason}"));
            }
        }
    }

    pub(super) fn inquiry(&self) -> Option<u32> {
        match self.office.term().map(Term::recovery) {
            Some(Recovery::Asking { since }) => Some(self.stamp(since)),
            _ => None,
        }
    }
}

/// A standby's answer to the inquiry of its primary, once it can receive no more.
pub(super) fn answer(local: &Local, shared: &Shared) -> Option<Answer> {
    let record = shared.record.as_ref()?;
    let inquiry = shared.reports.get(&record.primary)?.inquiry?;
    let Server::Standby { log, is_streaming: false, is_settled } = &local.server else {
        return None;
    };
    let follows = local.upstream.as_ref() == Some(&record.primary);
    if !follows && !is_settled {
        return None;
    }

    let mut offset = if log.position.timeline == record.timeline { log.position.offset } else { 0 };
    let received = Position { timeline: record.timeline, offset: log.received };
    if follows && received.is_record_end() {
        offset = offset.max(received.offset);
    }
    Some(Answer { inquiry, offset })
}
