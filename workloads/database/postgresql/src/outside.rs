//! The evidence on which a follower may be promoted without a loss: its WAL ends with a shutdown checkpoint, and the
//! outside primary has not started again. Silence is no evidence of that.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use common_fs::shortage;
use database_replication::Position;

use crate::config::Config;
use crate::installation::{Installation, output, run_within};
use crate::settings::outside_conninfo;

/// No shutdown checkpoint begins earlier before its end, even with the header of a segment inside it.
const CHECKPOINT_BYTES_MAX: u64 = 256;
const INTERVAL: Duration = Duration::from_secs(1);
/// For each address of the outside primary, so that a silent one does not hide the answers of the others.
const CONNECT_TIME_S: u32 = 2;
const PROBE_TIME: Duration = Duration::from_secs(30);

/// How libpq ends its line about an address at which no primary runs.
const NO_PRIMARY: [&str; 2] = ["Connection refused", "server is in hot standby mode"];
/// A server that is starting or stopping does not tell its role.
const IN_TRANSITION: &str = "the database system is";

#[derive(Default)]
pub(super) struct Evidence {
    examined: Option<Position>,
    pub(super) ends_in_shutdown: bool,
    /// `None` while that is unknown.
    pub(super) is_running: Option<bool>,
    probe: Option<JoinHandle<Option<bool>>>,
    probed_at: Option<Instant>,
}

impl Evidence {
    /// `end` is the position of a standby that has replayed all that it has received.
    pub(super) fn update(
        &mut self,
        config: &Config,
        installation: &Installation,
        end: Position,
        segment_bytes: u64,
    ) {
        let Some(outside) = &config.outside else { return };
        if self.examined != Some(end) {
            let ends_in_shutdown = is_shutdown(config, installation, end, segment_bytes);
            *self = Evidence { examined: Some(end), ends_in_shutdown, ..Evidence::default() };
        }
        if !self.ends_in_shutdown {
            return;
        }

        if let Some(probe) = self.probe.take_if(|probe| probe.is_finished()) {
            self.is_running = probe.join().unwrap_or(None);
            self.probed_at = Some(Instant::now());
        }
        if self.probe.is_none() && self.probed_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
            let conninfo = outside_conninfo(config, outside, "systole_probe");
            let installation = installation.clone();
            self.probe = Some(shortage::thread(move || has_primary(&installation, &conninfo)));
        }
    }
}

/// Whether the record that ends at `end` is a shutdown checkpoint.
fn is_shutdown(
    config: &Config,
    installation: &Installation,
    end: Position,
    segment_bytes: u64,
) -> bool {
    let last_record_after = |start: u64| {
        let mut dump = installation.command("pg_waldump");
        dump.arg(format!("--timeline={}", end.timeline));
        for (option, offset) in [("start", start), ("end", end.offset)] {
            dump.arg(format!("--{option}={:X}/{:X}", offset >> 32, offset & 0xffff_ffff));
        }
        let records = output(dump.arg("--path").arg(config.place.data.join("pg_wal"))).ok()?;
        records.lines().next_back().map(str::to_owned)
    };

    // A primary that archives begins a segment for the checkpoint, and the one before may be gone or unused.
    let segment_start = end.offset - end.offset % segment_bytes.max(1);
    let earliest = end.offset.saturating_sub(CHECKPOINT_BYTES_MAX);
    let last =
        last_record_after(earliest.max(segment_start)).or_else(|| last_record_after(earliest));
    last.is_some_and(|record| {
        record.starts_with("rmgr: XLOG ") && record.contains("desc: CHECKPOINT_SHUTDOWN")
    })
}

/// Whether a primary runs at any address in `conninfo`.
fn has_primary(installation: &Installation, conninfo: &str) -> Option<bool> {
    let mut psql = installation.command("psql");
    psql.args(["--no-psqlrc", "--no-password", "--command=IDENTIFY_SYSTEM"]);
    psql.arg(format!(
        "--dbname={conninfo} replication=true target_session_attrs=primary connect_timeout={CONNECT_TIME_S}"
    ));

    let ended = run_within(&mut psql, PROBE_TIME).ok()?;
    if ended.status.success() {
        return Some(true);
    }
    judge_failure(&String::from_utf8_lossy(&ended.stderr))
}

/// libpq writes one line for each address that it has tried, and indents its hints.
fn judge_failure(messages: &str) -> Option<bool> {
    let attempts: Vec<&str> =
        messages.lines().filter(|line| line.starts_with(|c: char| !c.is_whitespace())).collect();

    // A server that refuses the login may be anything.
    let is_login_refused = |line: &&str| {
        (line.contains("FATAL:") && !line.contains(IN_TRANSITION)) || line.contains("fe_sendauth")
    };
    if attempts.iter().any(is_login_refused) {
        return Some(true);
    }

    let has_no_primary = |line: &&str| NO_PRIMARY.iter().any(|text| line.ends_with(text));
    if !attempts.is_empty() && attempts.iter().all(has_no_primary) { Some(false) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REFUSED: &str = "Connection refused\n\tIs the server running on that host?";
    const STANDBY: &str = "server is in hot standby mode";

    fn judge(failures: &[&str]) -> Option<bool> {
        let line = |text| format!("connection to server at \"a\", port 5432 failed: {text}\n");
        judge_failure(&failures.iter().map(line).collect::<String>())
    }

    #[test]
    fn only_an_answer_from_every_address_shows_that_no_primary_runs() {
        assert_eq!(judge(&[REFUSED]), Some(false));
        assert_eq!(judge(&[STANDBY, REFUSED]), Some(false));
        assert_eq!(judge(&[]), None);

        for unclear in [
            "timeout expired",
            "No route to host",
            "FATAL:  the database system is starting up",
            "FATAL:  the database system is shutting down",
        ] {
            assert_eq!(judge(&[unclear]), None, "{unclear}");
            assert_eq!(judge(&[STANDBY, unclear, REFUSED]), None, "{unclear}");
        }
    }

    #[test]
    fn a_server_that_refuses_the_login_may_be_the_primary() {
        assert_eq!(judge(&[REFUSED, "FATAL:  password authentication failed"]), Some(true));
    }
}
