//! The primary role: keeps the server running and the record accurate.

use common_text::command;

use super::stalls::has_sound_successor;
use super::term::Term;
use super::{Action, Member, Next, Shared, View};
use crate::voters::{Observed, Step};
use crate::{Durability, Job, Quorum, Record, Server};

impl Member {
    pub(super) fn be_primary(&mut self, view: View<'_>) -> Next {
        let View { now, local, shared } = view;
        let (Some(term), Some(written)) = (self.office.term(), self.office.written().cloned())
        else {
            return Next::Fail("the replication record of this promotion is unknown".to_owned());
        };
        let visible = shared.and_then(|shared| shared.record.as_ref());
        if let Some(successor) = visible.and_then(|record| successor(&written, record)) {
            return Next::Fail(format!("{successor} has been promoted in place of this node"));
        }

        let Server::Primary { log, enforced, links, has_checkpoint } = &local.server else {
            if self.gives_up_recovery(view, term) {
                let reason = self.retries.starts.reason();
                return Next::Fail(format!("the server does not recover: {reason}"));
            }
            return match local.server {
                Server::Down => self.resume(view, &written),
                Server::Starting(_) if term.down_since().is_some() => Next::Wait(
                    "the primary is in crash recovery: its server log shows the progress"
                        .to_owned(),
                ),
                _ => Next::Wait("the primary does not answer queries".to_owned()),
            };
        };
        if let Some(term) = self.office.term_mut() {
            term.answered(links);
        }

        // The server would write different records at positions that its standbys already have.
        if self.progress().has_lost_log {
            let reached = self.progress().reached;
            return Next::Fail(format!(
                "its WAL ends at {}, but had reached {reached}",
                log.position
            ));
        }
        if self.runs.wants_restart() {
            return self.stop_serving(view);
        }

        if let Some(node) = self.flow.take_stuck(now, links) {
            return Next::Do(Action::Disconnect(node));
        }

        // The quorum only changes while the cluster and the local disk have this member's last record.
        let Some(Shared { reports, .. }) = shared else { return Next::Steady };
        if self.writes.is_running() {
            return Next::Wait("the replication record cannot be written".to_owned());
        }
        // An operator may have restored an old configuration, and a failed write may still take effect.
        let serial = written.serial.max(visible.map_or(0, |record| record.serial)) + 1;
        if self.writes.is_in_doubt() || visible != Some(&written) {
            return Next::Do(Action::Write(Record { serial, ..written }));
        }
        if local.stored.as_ref() != Some(&written) {
            return Next::Do(Action::Store(written));
        }

        // The standbys may be missing through this node's fault. Going on without them would rule out a failover.
        if self.is_suspect(local) {
            return Next::Wait("the primary is impaired".to_owned());
        }

        let links = self.flow.links();
        let lagging = self.flow.lagging();
        let has_job = local.job.is_some();
        let distant = &self.distant;
        let abandoned = &self.abandoned;
        let flushed = log.position.offset;
        let server = Observed { flushed, enforced, links, lagging, has_job, distant, abandoned };
        match self.voters.step(now, &self.policy, &written, reports, &server) {
            Step::Write { quorum, is_async } => {
                Next::Do(Action::Write(Record { serial, quorum, is_async, ..written }))
            }
            Step::Enforce(quorum) => Next::Do(Action::Enforce(quorum)),
            Step::Checkpoint => Next::Do(Action::Begin(Job::Checkpoint)),
            // A rewind takes the source's timeline from its last checkpoint.
            _ if !has_checkpoint && !has_job => Next::Do(Action::Begin(Job::Checkpoint)),
            Step::Wait => Next::Wait("the standbys have not caught up with the primary".to_owned()),
            Step::Done => {
                let connected =
                    written.quorum.voters.iter().filter(|voter| links.contains_key(*voter));
                self.redundancy(&written.quorum, connected.count())
            }
        }
    }

    fn gives_up_recovery(&self, view: View<'_>, term: &Term) -> bool {
        let is_late =
            term.down_since().is_some_and(|at| view.now >= at + self.policy.restart_within);
        // Without a successor, giving up would only make the same recovery begin again.
        let can_fail_over = has_sound_successor(view, &self.policy.members, &self.name);
        (is_late && can_fail_over) || term.keeps_crashing()
    }

    fn redundancy(&self, quorum: &Quorum, connected: usize) -> Next {
        if connected < quorum.copies as usize {
            let id = &self.policy.id;
            return Next::Wait(format!(
                "commits are blocked until a standby is streaming; check the standbys and their \
                 connections to this node, or to continue without one, run {}",
                command!("systole database set {} durability=degrade", id)
            ));
        }
        let is_async = self.policy.durability == Durability::Async;
        if self.policy.instances > 1 && connected == 0 {
            let why = if is_async { "within max_lag" } else { "streaming and caught up" };
            return Next::Stuck(format!("no standby is {why}, so no other node can take over"));
        }
        if connected < quorum.voters.len() {
            return Next::Wait("a standby is not connected".to_owned());
        }
        Next::Steady
    }
}

/// The node that has taken over from the writer of `own`, according to the cluster's `record`.
fn successor<'a>(own: &Record, record: &'a Record) -> Option<&'a str> {
    // A candidate in an older record stems from a restored configuration, and not from a new election.
    if record.serial > own.serial
        && let Some(candidate) = &record.candidate
    {
        return Some(candidate);
    }
    let has_later_timeline = record.system == own.system && record.timeline > own.timeline;
    if has_later_timeline || record.replaces.contains(&own.system) {
        return Some(&record.primary);
    }
    None
}
