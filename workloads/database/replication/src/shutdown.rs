//! Decides how long a server that was asked to shut down waits for its standbys, its consumers and its archiver,
//! and when it is killed.
//!
//! An archive command that is killed can leave part of a file in the archive, and many commands then refuse to
//! replace it. So the archiver is stopped between two files, and is killed only if it hangs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::stopwatch::Stopwatch;
use crate::{Members, Position, Reports, State};

/// How long a shutdown may take, even if it makes progress. The archiver may then finish its file.
pub const TIME_MAX: Duration = Duration::from_secs(60);
const IDLE_TIME: Duration = Duration::from_secs(8);
/// How long the archiver may begin further files once it is alone. What it leaves pending is archived later.
const ARCHIVE_TIME: Duration = Duration::from_secs(15);
/// The same while a promotion or commits wait for this instance.
const URGENT_ARCHIVE_TIME: Duration = Duration::from_secs(3);
/// An archive command hangs if none of its processes has run for this long. That outlasts several retransmissions
/// to a remote archive.
pub const TRANSFER_STALL_TIME: Duration = Duration::from_secs(30);
/// The limit for one file, because a command that retries without end also seems to advance.
pub const TRANSFER_TIME_MAX: Duration = Duration::from_secs(600);
/// How long the other standbys may still receive log, once a successor has all of it. Those that keep up need less.
const SENDING_TIME: Duration = Duration::from_millis(500);
/// A logical consumer cannot get the rest from the next primary, and reads nothing while it applies a transaction.
const LOGICAL_STALL_TIME: Duration = Duration::from_secs(30);
/// A physical one only writes what it gets, and can continue with the next primary.
const PHYSICAL_STALL_TIME: Duration = Duration::from_secs(2);
/// With the checkpoint before it, a longer wait would exceed the default timeouts of a demotion and of a stop.
const CONSUMER_TIME_MAX: Duration = Duration::from_secs(75);

/// Whether a member other than `own` that may be promoted has replayed the shutdown `checkpoint`, and thus every
/// commit. Slower standbys then get the rest from the next primary.
pub fn is_handed_over(
    own: &str,
    checkpoint: Position,
    members: &Members,
    reports: &Reports,
) -> bool {
    let system = reports.get(own).and_then(|report| report.system.as_ref());
    reports.iter().any(|(node, report)| {
        node != own
            && members.may_lead(node)
            && report.system.as_ref() == system
            && report.position > Some(checkpoint)
    })
}

/// Whether the commits of the next primary wait for a standby, as the member `own` is going to be.
pub fn is_awaited(own: &str, reports: &Reports) -> bool {
    let mut others = reports.iter().filter(|(node, _)| *node != own);
    others.any(|(_, report)| report.state == State::Primary && report.is_blocked)
}

/// A process of the server that sends log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    pub pid: i32,
    /// The bytes that its receiver has not taken yet.
    pub backlog: u64,
    /// The bytes that it has read so far.
    pub read: u64,
}

/// A receiver of log outside the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consumer {
    Physical,
    Logical,
}

struct Awaited {
    kind: Consumer,
    last: Option<Sender>,
    /// It has everything so far, and the server has yet to write its checkpoint.
    is_level: bool,
    stalled: Stopwatch,
}

/// What the server has done since the last observation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    Working,
    Idle,
    /// The log is complete and has been sent to the standbys. Only the archiver is left.
    Archiving,
    /// The log is complete, sent and archived. The server waits at most for connections that have sent nothing.
    Finished,
}

/// What the archiver has done with its current file since the last observation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transfer {
    /// It has no file.
    None,
    Advancing,
    Waiting,
}

/// What to do with a server that is shutting down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    /// Tell the archiver to begin no further file.
    EndArchiving,
    Kill,
}

#[derive(Default)]
pub struct Shutdown {
    /// The time of [`Step::EndArchiving`].
    overdue_at: Option<Duration>,
    stalled: Stopwatch,
    idle: Stopwatch,
    archiving: Stopwatch,
    handed_over: Stopwatch,
    /// The senders whose standbys may be promoted next.
    successors: BTreeSet<i32>,
    backlogs: BTreeMap<i32, Stopwatch>,
    /// The senders of the consumers that are waited for, and of those that no longer are.
    consumers: BTreeMap<i32, Awaited>,
    abandoned: BTreeSet<i32>,
    /// When a consumer was last waited for.
    consumed_at: Duration,
}

impl Shutdown {
    /// `successors` are the senders whose standbys may be promoted next.
    pub fn with_successors(successors: BTreeSet<i32>) -> Shutdown {
        Shutdown { successors, ..Shutdown::default() }
    }

    /// Also waits for the consumers with these senders, for as long as they advance.
    #[must_use]
    pub fn awaiting(mut self, consumers: impl IntoIterator<Item = (i32, Consumer)>) -> Shutdown {
        for (pid, kind) in consumers {
            if !self.successors.contains(&pid) {
                self.consumers.insert(
                    pid,
                    Awaited { kind, last: None, is_level: false, stalled: Stopwatch::default() },
                );
            }
        }
        self
    }

    /// Call at each observation. Returns the consumers that are given up now.
    pub fn watch_consumers(
        &mut self,
        elapsed: Duration,
        senders: &[Sender],
        has_checkpoint: bool,
    ) -> Vec<(i32, Consumer)> {
        let mut given_up = Vec::new();
        self.consumers.retain(|pid, awaited| {
            let Some(sender) = senders.iter().find(|sender| sender.pid == *pid) else {
                return false;
            };
            // The checkpoint waits for a logical consumer's confirmation, which no backlog shows.
            awaited.is_level =
                awaited.kind == Consumer::Physical && sender.backlog == 0 && !has_checkpoint;
            let is_unchanged = awaited.last.replace(*sender) == Some(*sender);
            awaited.stalled.observe(elapsed, is_unchanged && !awaited.is_level);

            let stall_time = match awaited.kind {
                Consumer::Physical => PHYSICAL_STALL_TIME,
                Consumer::Logical => LOGICAL_STALL_TIME,
            };
            let is_awaited = awaited.stalled.elapsed < stall_time && elapsed < CONSUMER_TIME_MAX;
            if !is_awaited {
                given_up.push((*pid, awaited.kind));
            }
            is_awaited
        });
        self.abandoned.extend(given_up.iter().map(|(pid, _)| pid));
        given_up
    }

    /// The senders to terminate, given the result of [`is_handed_over`].
    pub fn needless(
        &mut self,
        elapsed: Duration,
        senders: &[Sender],
        is_handed_over: bool,
    ) -> Vec<i32> {
        let ends_all = self.ends_streams(elapsed, is_handed_over);
        let laggards = self.laggards(elapsed, senders);
        let pids =
            senders.iter().map(|sender| sender.pid).filter(|pid| !self.consumers.contains_key(pid));
        pids.filter(|pid| ends_all || laggards.contains(pid) || self.abandoned.contains(pid))
            .collect()
    }

    /// The senders that do not keep up. The server writes its checkpoint only when no sender is blocked, so one hung or
    /// slow receiver would hold up a successor that keeps up.
    fn laggards(&mut self, elapsed: Duration, senders: &[Sender]) -> Vec<i32> {
        let mut laggards = Vec::new();
        for sender in senders {
            let backlog = self.backlogs.entry(sender.pid).or_default();
            backlog.observe(elapsed, sender.backlog > 0);
            if backlog.elapsed >= SENDING_TIME {
                laggards.push(sender.pid);
            }
        }

        let keeps_up =
            |sender: &Sender| self.successors.contains(&sender.pid) && sender.backlog == 0;
        if !senders.iter().any(keeps_up) {
            return Vec::new();
        }
        self.successors.retain(|pid| !laggards.contains(pid));
        laggards
    }

    /// Takes the result of [`is_handed_over`], and returns whether to disconnect the remaining standbys.
    fn ends_streams(&mut self, elapsed: Duration, is_handed_over: bool) -> bool {
        self.handed_over.observe(elapsed, is_handed_over);
        self.handed_over.elapsed >= SENDING_TIME
    }

    /// Takes an observation at `elapsed` after the request.
    pub fn step(
        &mut self,
        elapsed: Duration,
        activity: Activity,
        transfer: Transfer,
        is_urgent: bool,
    ) -> Step {
        self.stalled.observe(elapsed, transfer == Transfer::Waiting);

        if let Some(overdue_at) = self.overdue_at {
            let hangs = self.stalled.elapsed >= TRANSFER_STALL_TIME
                || elapsed >= overdue_at + TRANSFER_TIME_MAX;
            return if transfer == Transfer::None || hangs { Step::Kill } else { Step::Wait };
        }

        if self.is_overdue(elapsed, activity, is_urgent) {
            self.overdue_at = Some(elapsed);
            return Step::EndArchiving;
        }
        Step::Wait
    }

    fn is_overdue(&mut self, elapsed: Duration, activity: Activity, is_urgent: bool) -> bool {
        if self.consumers.values().any(|awaited| !awaited.is_level) {
            self.consumed_at = elapsed;
            return false;
        }

        self.idle.observe(elapsed, matches!(activity, Activity::Idle | Activity::Finished));
        self.archiving.observe(elapsed, activity == Activity::Archiving);

        let archive_time = if is_urgent { URGENT_ARCHIVE_TIME } else { ARCHIVE_TIME };
        elapsed >= TIME_MAX.max(self.consumed_at + IDLE_TIME)
            || self.idle.elapsed >= IDLE_TIME
            || self.archiving.elapsed >= archive_time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overdue_at_s(pattern: &[Activity], is_urgent: bool) -> Option<usize> {
        let mut shutdown = Shutdown::default();
        (0..100).zip(pattern.iter().cycle()).position(|(second, activity)| {
            shutdown.is_overdue(Duration::from_secs(second), *activity, is_urgent)
        })
    }

    /// When an urgent shutdown ends the archiving, and when it kills the server, in seconds.
    fn steps_at_s(activity: Activity, transfer_at: fn(u64) -> Transfer) -> [usize; 2] {
        let mut shutdown = Shutdown::default();
        let step = |at| shutdown.step(Duration::from_secs(at), activity, transfer_at(at), true);
        let steps: Vec<Step> = (0..1000).map(step).collect();
        [Step::EndArchiving, Step::Kill]
            .map(|wanted| steps.iter().position(|step| *step == wanted).unwrap())
    }

    #[test]
    fn an_archiver_that_advances_finishes_its_file() {
        let slow = |second| match second {
            200.. => Transfer::None,
            _ if second % 20 == 0 => Transfer::Advancing,
            _ => Transfer::Waiting,
        };
        assert_eq!(steps_at_s(Activity::Archiving, slow), [3, 200]);
        assert_eq!(steps_at_s(Activity::Idle, slow), [8, 200]);
    }

    #[test]
    fn an_archiver_that_hangs_or_never_ends_is_killed() {
        assert_eq!(steps_at_s(Activity::Archiving, |_| Transfer::Waiting), [3, 30]);
        assert_eq!(steps_at_s(Activity::Archiving, |_| Transfer::Advancing), [3, 603]);
    }

    #[test]
    fn only_a_possible_successor_with_the_whole_log_ends_the_wait_for_standbys() {
        let members = Members::parse(|name| (name == "never_promote").then_some("c")).unwrap();
        let has_it = |node: &str, offset| {
            let position = Some(Position { timeline: 1, offset });
            let reports =
                [(node.to_owned(), crate::Report { position, ..Default::default() })].into();
            is_handed_over("a", Position { timeline: 1, offset: 100 }, &members, &reports)
        };

        assert!(has_it("b", 220));
        assert!(!has_it("b", 100) && !has_it("c", 220) && !has_it("a", 220));
    }

    /// The laggards among these senders after a second. 1 and 2 feed successors.
    fn laggards(backlogs: &[(i32, bool)]) -> Vec<i32> {
        let senders: Vec<Sender> = backlogs
            .iter()
            .map(|&(pid, has_backlog)| Sender { pid, backlog: has_backlog.into(), read: 0 })
            .collect();
        let mut shutdown = Shutdown::with_successors([1, 2].into());

        assert_eq!(shutdown.laggards(Duration::ZERO, &senders), [0; 0]);
        shutdown.laggards(Duration::from_secs(1), &senders)
    }

    #[test]
    fn a_laggard_is_disconnected_only_while_a_successor_keeps_up() {
        assert_eq!(laggards(&[(1, false), (2, true), (3, true), (4, false)]), [2, 3]);
        assert_eq!(laggards(&[(1, true), (2, true), (3, true), (4, false)]), [0; 0]);
    }

    #[test]
    fn a_consumer_is_waited_for_while_it_advances() {
        let cut_off_at_s = |kind, advances_until: u64| {
            let mut shutdown = Shutdown::with_successors([1].into()).awaiting([(2, kind)]);
            (0..100).find(|second| {
                let elapsed = Duration::from_secs(*second);
                let senders = [Sender { pid: 2, backlog: 1, read: advances_until.min(*second) }];
                shutdown.watch_consumers(elapsed, &senders, false);
                assert_eq!(
                    shutdown.step(elapsed, Activity::Idle, Transfer::None, true),
                    Step::Wait
                );
                shutdown.needless(elapsed, &senders, true) == [2]
            })
        };
        assert_eq!(cut_off_at_s(Consumer::Physical, 20), Some(23));
        assert_eq!(cut_off_at_s(Consumer::Logical, 20), Some(51));
        assert_eq!(cut_off_at_s(Consumer::Logical, 100), Some(75));
    }

    #[test]
    fn a_consumer_that_keeps_up_is_not_cut_off_while_a_hung_one_delays_the_checkpoint() {
        let senders =
            [Sender { pid: 1, backlog: 0, read: 0 }, Sender { pid: 2, backlog: 1, read: 0 }];
        let mut shutdown =
            Shutdown::default().awaiting([(1, Consumer::Physical), (2, Consumer::Physical)]);

        let mut cut_off = Vec::new();
        for second in 0..20 {
            let given_up =
                shutdown.watch_consumers(Duration::from_secs(second), &senders, second >= 6);
            cut_off.extend(given_up.into_iter().map(|(pid, _)| (pid, second)));
        }
        assert_eq!(cut_off, [(2, 3), (1, 8)]);
    }

    #[test]
    fn a_consumer_that_keeps_up_gives_a_hung_server_no_more_time() {
        let mut shutdown = Shutdown::default().awaiting([(1, Consumer::Physical)]);
        let overdue_at = (0..100).map(Duration::from_secs).find(|elapsed| {
            shutdown.watch_consumers(*elapsed, &[Sender { pid: 1, backlog: 0, read: 0 }], false);
            shutdown.is_overdue(*elapsed, Activity::Idle, true)
        });
        assert_eq!(overdue_at, Some(IDLE_TIME));
    }

    #[test]
    fn only_a_shutdown_that_makes_progress_gets_the_full_time() {
        assert_eq!(
            overdue_at_s(&[Activity::Idle, Activity::Idle, Activity::Working], true),
            Some(60)
        );
        assert_eq!(overdue_at_s(&[Activity::Idle], false), Some(8));
        assert_eq!(overdue_at_s(&[Activity::Archiving], false), Some(15));
        assert_eq!(overdue_at_s(&[Activity::Archiving], true), Some(3));
    }
}
