//! The primary role: keeps the server running and the record accurate.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use common_text::command;

use super::stalls::has_sound_successor;
use super::{Action, Member, Next, Shared, View};
use crate::voters::{Observed, Step};
use crate::{Durability, Job, Quorum, Record, Server};

/// The number of crashes within [`CRASH_WINDOW`] that triggers a failover.
const CRASHES_MAX: usize = 3;
const CRASH_WINDOW: Duration = Duration::from_secs(60);

/// State of a primary for the duration of one timeline.
#[derive(Clone, Default)]
pub(super) struct Term {
    crashes: VecDeque<Duration>,
    /// The standbys that were connected when the server last answered.
    linked: BTreeSet<String>,
    /// Start time of the current crash recovery.
    down_since: Option<Duration>,
    /// Start time of the checkpoint before a demotion.
    pub(super) leaving_since: Option<Duration>,
}

impl Term {
    pub(super) fn crashed(&mut self, now: Duration) {
        self.crashes.retain(|at| *at + CRASH_WINDOW > now);
        self.crashes.push_back(now);
        self.down_since.get_or_insert(now);
    }

    pub(super) fn forget_crashes(&mut self) {
        self.crashes.clear();
        self.down_since = None;
    }
}

impl Member {
    pub(super) fn be_primary(&mut self, view: View<'_>) -> Next {
        let View { now, local, shared } = view;
        let (Some(term), Some(written)) = (&mut self.term, self.written.clone()) else {
            return self.fail("the replication record of this promotion is unknown".to_owned());
        };
        let visible = shared.and_then(|shared| shared.record.as_ref());
        if let Some(successor) = visible.and_then(|record| successor(&written, record)) {
            return self.fail(format!("{successor} has been promoted in place of this node"));
        }

        let Server::Primary { log, enforced, links, has_checkpoint } = &local.server else {
            let is_late = term.down_since.is_some_and(|at| now >= at + self.policy.restart_within);
            // Without a successor, giving up would only make the same recovery begin again.
            let can_fail_over = has_sound_successor(view, &self.policy.members, &self.name);
            if (is_late && can_fail_over) || term.crashes.len() >= CRASHES_MAX {
                return self.fail(format!("the server does not recover: {}", self.starts.reason));
            }
            return match local.server {
                Server::Down => {
                    let linked = term.linked.clone();
                    self.resume(view, &written, &linked)
                }
                Server::Starting(_) if term.down_since.is_some() => Next::Wait(
                    "the primary is in crash recovery: its server log shows the progress"
                        .to_owned(),
                ),
                _ => Next::Wait("the primary does not answer queries".to_owned()),
            };
        };
        term.down_since = None;
        term.linked = links.keys().cloned().collect();

        // The server would write different records at positions that its standbys already have.
        if self.progress.has_lost_log {
            let reached = self.progress.reached;
            return self
                .fail(format!("its WAL ends at {}, but had reached {reached}", log.position));
        }
        if self.wants_restart {
            return self.stop_serving(view);
        }

        if let Some(node) = self.flow.take_stuck(now, links) {
            return Next::Do(Action::Disconnect(node));
        }

        // The quorum only changes while the cluster and the local disk have this member's last record.
        let Some(Shared { reports, .. }) = shared else { return Next::Steady };
        if self.writing.is_some() {
            return Next::Wait("the replication record cannot be written".to_owned());
        }
        // An operator may have restored an old configuration, and a failed write may still take effect.
        let serial = written.serial.max(visible.map_or(0, |record| record.serial)) + 1;
        if self.is_in_doubt || visible != Some(&written) {
            return Next::Do(Action::Write(Record { serial, ..written }));
        }
        if local.stored.as_ref() != Some(&written) {
            return Next::Do(Action::Store(written));
        }

        // The standbys may be missing through this node's fault. Going on without them would rule out a failover.
        if self.is_suspect(local) {
            return Next::Wait("the primary is impaired".to_owned());
        }

        let links = &self.flow.links;
        let lagging = &self.flow.lagging;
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
