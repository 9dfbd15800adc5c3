//! Asks the outside primary for its history, while a follower does not stream.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use common_fs::shortage;
use database_replication::{History, Lineage, Log, Position, Report, Server};

use crate::config::Config;
use crate::directory::{Marker, identifier};
use crate::installation::{Installation, run_within};
use crate::settings::outside_conninfo;

const INTERVAL: Duration = Duration::from_secs(5);
const QUERY_TIME: Duration = Duration::from_secs(15);

#[derive(Default)]
struct Answer {
    lineage: Lineage,
    end: Position,
    history: History,
}

/// Lasts until the next start of the server, so that a repair has the answer that called for it.
#[derive(Default)]
pub(super) struct Comparison {
    probe: Option<JoinHandle<Option<Answer>>>,
    last: Option<(Instant, Answer)>,
}

impl Comparison {
    pub(super) fn lineage(&self) -> Lineage {
        self.last.as_ref().map_or(Lineage::Unknown, |(_, answer)| answer.lineage)
    }

    pub(super) fn diverged_source(&self) -> Option<Report> {
        let (_, answer) = self.last.as_ref().filter(|_| self.lineage().diverges_at().is_some())?;
        Some(Report {
            position: Some(answer.end),
            history: answer.history.clone(),
            ..Report::default()
        })
    }

    pub(super) fn update(&mut self, config: &Config, installation: &Installation, server: &Server) {
        if config.outside.is_none() {
            *self = Comparison::default();
            return;
        }
        let Server::Standby { log, is_streaming, .. } = server else { return };
        if let Some(probe) = self.probe.take_if(|probe| probe.is_finished()) {
            self.last = Some((Instant::now(), probe.join().ok().flatten().unwrap_or_default()));
        }

        let is_due =
            self.last.as_ref().is_none_or(|(at, _)| !is_streaming && at.elapsed() >= INTERVAL);
        if is_due && self.probe.is_none() {
            let (config, installation, log) = (config.clone(), installation.clone(), log.clone());
            self.probe = Some(shortage::thread(move || compare(&config, &installation, &log)));
        }
    }
}

/// `None` unless a primary of this database answers.
fn compare(config: &Config, installation: &Installation, log: &Log) -> Option<Answer> {
    let conninfo = outside_conninfo(config, config.outside.as_ref()?, "systole_probe");
    let ask = |command: &str| {
        let mut psql = installation.command("psql");
        psql.args([
            "--no-psqlrc",
            "--no-password",
            "--no-align",
            "--tuples-only",
            "--command",
            command,
        ]);
        psql.arg(format!("--dbname={conninfo} replication=true target_session_attrs=primary"));
        let ended =
            run_within(&mut psql, QUERY_TIME).ok().filter(|ended| ended.status.success())?;
        String::from_utf8(ended.stdout).ok()
    };

    let identity = ask("IDENTIFY_SYSTEM")?;
    let [system, timeline, offset, ..] = Vec::from_iter(identity.split('|'))[..] else {
        return None;
    };
    if identifier(&config.place.data)? != system {
        return None;
    }
    let end =
        Position { timeline: timeline.parse().ok()?, offset: Position::parse_offset(offset)? };
    let history = match end.timeline {
        1 => History::default(),
        timeline => {
            History::parse(ask(&format!("TIMELINE_HISTORY {timeline}"))?.split_once('|')?.1)
        }
    };

    let begun_here = Marker::read(&config.place).ok()?.own_timelines;
    let lineage = Lineage::of((log.position, &log.history), (end, &history), &begun_here);
    Some(Answer { lineage, end, history })
}
