//! Queries a running server's state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::bail;
use database_replication::shutdown::Consumer;
use database_replication::{History, Link, Log, Position, Quorum, Replay, Server};

use super::activity::Sample;
use super::installation::Installation;
use super::settings::{ROLE, slot, standby_names};
use super::sql::Connection;
use super::wal::Wal;

pub(super) const QUERY_TIME: Duration = Duration::from_secs(5);
/// A WAL receiver counts as streaming after this long. One whose request is rejected exits sooner.
const STREAMING_AFTER: Duration = Duration::from_millis(100);

const PROCESSES: &str = "
    select (select pid from pg_stat_wal_receiver),
           (select status from pg_stat_wal_receiver),
           max(pid) filter (where backend_type = 'startup'),
           max(case wait_event_type when 'Lock' then 'Lock' else wait_event end)
               filter (where backend_type = 'startup'),
           bool_or(backend_type = 'client backend' and wait_event ~* '^wal(write|insert|sync)$'),
           pg_backend_pid(),
           (select string_agg(pid::text, ' ') from pg_stat_replication
            where state = 'streaming' and application_name !~ '^(systole|pg_basebackup$|pg_receivewal$)'
              and pid not in (select active_pid from pg_replication_slots where slot_type = 'logical' and active)),
           (select latest_end_lsn from pg_stat_wal_receiver),
           (select string_agg(pid || ':' || coalesce(slot_type, 'physical'), ' ')
            from pg_stat_replication left join pg_replication_slots on active_pid = pid
            where state in ('catchup', 'streaming') and application_name !~ '^(systole|pg_basebackup$)'),
           current_setting('primary_conninfo') || current_setting('restore_command') <> '',
           (select min(coalesce(write_lsn, confirmed_flush_lsn))
            from pg_stat_replication join pg_replication_slots on active_pid = pid where slot_type = 'logical'),
           (select string_agg(pid || '@' || coalesce(backend_xid::text, ''), ' ')
            from (select pid, backend_xid from pg_stat_activity
                  where wait_event = 'SyncRep' order by query_start limit 16) oldest)
    from pg_stat_activity";
const POSITIONS: &str = "
    select r, case when r then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end,
           pg_last_wal_receive_lsn(), redo_lsn, timeline_id, current_setting('synchronous_standby_names'),
           case when r then pg_is_wal_replay_paused() end, pg_conf_load_time()
    from pg_is_in_recovery() r, pg_control_checkpoint()";
const SENDERS: &str = "
    select application_name, state, flush_lsn, replay_lsn, pid
    from pg_stat_replication where flush_lsn is not null and usename =";

/// The context needed to interpret the results.
pub(super) struct Known<'a> {
    pub(super) installation: &'a Installation,
    pub(super) data: &'a Path,
    pub(super) segment_bytes: u64,
    /// The quorum in the generated settings.
    pub(super) quorum: &'a Quorum,
    pub(super) has_upstream: bool,
    pub(super) nodes: &'a [String],
}

/// State carried between observations.
#[derive(Default)]
pub(super) struct Observer {
    receiver: Option<(String, Instant)>,
    /// The applied and received offsets at which no further record was found.
    drained: Option<(u64, Option<u64>)>,
    /// For a primary: the bytes that each connected standby has yet to replay.
    pub(super) replay_lag: BTreeMap<String, u64>,
    pub(super) is_replay_paused: bool,
    /// See [`Symptoms::has_low_limits`](database_replication::Symptoms::has_low_limits).
    pub(super) has_low_limits: bool,
    /// A standby's offset at the last observation.
    replayed: u64,
    session_pid: Option<i32>,
    pub(super) startup_pid: Option<i32>,
    startup: Sample,
    /// When the server has last read its configuration.
    pub(super) loaded_at: String,
    pub(super) replay: Replay,
    pub(super) receiver_pid: Option<i32>,
    /// A session waits to write WAL.
    pub(super) awaits_wal: bool,
    /// See [`Symptoms::waiting_commits`](database_replication::Symptoms::waiting_commits).
    pub(super) waiting_commits: BTreeSet<String>,
    /// The WAL senders for standbys outside the cluster.
    pub(super) outside_senders: BTreeSet<i32>,
    /// Those for all receivers outside the cluster.
    pub(super) consumers: Vec<(i32, Consumer)>,
    /// See [`Details::subscribers_at`](database_replication::Details::subscribers_at).
    pub(super) subscribers_at: Option<u64>,
    /// For a primary: those for the members.
    pub(super) senders: BTreeMap<String, i32>,
    /// See [`Details::upstream_lag`](database_replication::Details::upstream_lag).
    pub(super) upstream_lag: Option<u64>,
    /// The latest timeline that a standby has heard of, with its history, if it forks before the end of its WAL.
    pub(super) fork: Option<(u32, History)>,
}

fn parse_consumer(text: &str) -> Option<(i32, Consumer)> {
    let (pid, kind) = text.split_once(':')?;
    Some((
        pid.parse().ok()?,
        if kind == "logical" { Consumer::Logical } else { Consumer::Physical },
    ))
}

impl Observer {
    pub(super) fn observe(
        &mut self,
        sql: &Connection,
        known: &Known<'_>,
    ) -> anyhow::Result<Server> {
        // The receiver is queried first: the positions are only final if it had exited before they were read.
        let senders = format!("{SENDERS} '{ROLE}'");
        let rows = sql.query_prepared(&[PROCESSES, POSITIONS, &senders], QUERY_TIME)?;
        let [first, second, senders @ ..] = &rows[..] else {
            bail!("the server's state is incomplete")
        };
        let (
            [
                pid,
                status,
                startup,
                waits_for,
                awaits_wal,
                session,
                outside_senders,
                upstream_end,
                consumers,
                has_source,
                subscribers_at,
                waiting_commits,
            ],
            [recovers, end, received, redo, checkpoint, names, is_paused, loaded_at],
        ) = (&first[..], &second[..])
        else {
            bail!("the server's state has unexpected columns");
        };
        let offset = |text: &str| Position::parse_offset(text);
        let (end, checkpoint) =
            (offset(end).unwrap_or_default(), checkpoint.parse().unwrap_or_default());
        let wal = Wal::list(known.data, known.segment_bytes)?;
        let (position, history) = wal.locate(end, checkpoint);
        let log = Log {
            position,
            received: offset(received).unwrap_or_default(),
            oldest: wal.oldest_offset(&history, end),
            history,
            needs: offset(redo).unwrap_or_default(),
        };

        self.replay_lag.clear();
        self.senders.clear();
        self.is_replay_paused = is_paused == "t";
        self.session_pid = session.parse().ok();
        self.receiver_pid = pid.parse().ok();
        self.awaits_wal = awaits_wal == "t";
        self.waiting_commits = waiting_commits.split_whitespace().map(str::to_owned).collect();
        self.outside_senders = outside_senders.split(' ').flat_map(str::parse).collect();
        self.consumers = consumers.split(' ').filter_map(parse_consumer).collect();
        self.subscribers_at = offset(subscribers_at);
        self.upstream_lag = offset(upstream_end).map(|theirs| theirs.saturating_sub(end));
        self.fork = wal.fork_before(position);
        self.loaded_at.clone_from(loaded_at);
        self.startup_pid = startup.parse().ok();
        self.replay = self.judge_replay(waits_for);
        if recovers != "t" {
            let mut links = BTreeMap::new();
            for row in senders {
                let [name, state, flushed, replayed, sender] = &row[..] else { continue };
                let Some(node) = known.nodes.iter().find(|node| slot(node) == *name) else {
                    continue;
                };
                let Some(flushed) = offset(flushed) else { continue };

                links.insert(node.clone(), Link { has_caught_up: state == "streaming", flushed });
                if let Ok(sender) = sender.parse() {
                    self.senders.insert(node.clone(), sender);
                }
                if let Some(replayed) = offset(replayed) {
                    self.replay_lag.insert(node.clone(), end.saturating_sub(replayed));
                }
            }

            let is_in_effect = *names == standby_names(known.quorum);
            let enforced = if is_in_effect { known.quorum.clone() } else { Quorum::unknown() };
            return Ok(Server::Primary {
                log,
                enforced,
                links,
                has_checkpoint: checkpoint == position.timeline,
            });
        }

        let same = self.receiver.take().filter(|(earlier, _)| earlier == pid);
        self.receiver =
            (status == "streaming").then(|| same.unwrap_or((pid.clone(), Instant::now())));
        let is_streaming =
            self.receiver.as_ref().is_some_and(|(_, at)| at.elapsed() >= STREAMING_AFTER);
        let received = offset(received);
        let has_advanced = std::mem::replace(&mut self.replayed, end) != end;
        let is_free = matches!(self.replay, Replay::Active | Replay::Inactive);
        let is_idle = !known.has_upstream && has_source == "f" && is_free && !has_advanced;
        let is_settled = pid.is_empty()
            && (received.is_some_and(|received| end >= received)
                || (is_idle && self.is_drained(known, &wal, position, received)));
        Ok(Server::Standby { log, is_streaming, is_settled })
    }

    /// Continues the backend of the last observation, in case a signal has stopped it.
    pub(super) fn resume_session(&self) {
        if let Some(pid) = self.session_pid {
            crate::processes::signal(pid, nix::sys::signal::Signal::SIGCONT);
        }
    }

    fn judge_replay(&mut self, waits_for: &str) -> Replay {
        let Some(pid) = self.startup_pid else { return Replay::Active };
        let earlier = std::mem::replace(&mut self.startup, Sample::of(pid));
        let has_conflict =
            matches!(waits_for, "Lock" | "BufferPin") || waits_for.starts_with("RecoveryConflict");

        if self.startup.is_suspended() && earlier == self.startup {
            Replay::Suspended
        } else if self.is_replay_paused || has_conflict {
            Replay::Held
        } else if waits_for == "RecoveryApplyDelay" {
            Replay::Delayed
        } else if self.startup.has_run_since(&earlier) {
            Replay::Active
        } else {
            Replay::Inactive
        }
    }

    /// The received WAL may end within a record, which is never applied. After a restart, the server also
    /// does not know how much it had received.
    fn is_drained(
        &mut self,
        known: &Known<'_>,
        wal: &Wal,
        at: Position,
        received: Option<u64>,
    ) -> bool {
        let may_have_record = |timeline: u32| {
            let start = format!("--start={:X}/{:X}", at.offset >> 32, at.offset & 0xffff_ffff);
            let mut dump = known.installation.command("pg_waldump");
            dump.args(["--limit=1", &start, &format!("--timeline={timeline}"), "--path"]);
            // A program that could not run, or was killed, has not seen the end.
            let ended = common_fs::shortage::output(dump.arg(known.data.join("pg_wal")));
            !ended.is_ok_and(|ended| {
                matches!(ended.status.code(), Some(0 | 1)) && ended.stdout.is_empty()
            })
        };
        // The server does not apply records of a timeline beyond the fork of a later one.
        let latest = wal.timelines_at(at.offset).next();
        if self.drained != Some((at.offset, received)) && !latest.is_some_and(may_have_record) {
            self.drained = Some((at.offset, received));
        }
        self.drained == Some((at.offset, received))
    }
}
