//! The evidence on which a follower may be promoted without a loss: its WAL ends with a shutdown checkpoint, and the
//! outside primary has not started again.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use database_replication::Position;

use crate::config::Config;
use crate::installation::{Installation, output, output_within};
use crate::settings::outside_conninfo;

/// No shutdown checkpoint begins earlier before its end, even with the header of a segment inside it.
const CHECKPOINT_BYTES_MAX: u64 = 256;
const INTERVAL: Duration = Duration::from_secs(1);
/// An address that has just been removed answers nothing, and a swap of sites waits this long with no primary.
const PING_TIME: Duration = Duration::from_secs(1);
/// For a server that is known to answer.
const LOGIN_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Evidence {
    examined: Option<Position>,
    pub(super) ends_in_shutdown: bool,
    pub(super) is_running: Option<bool>,
    probe: Option<JoinHandle<bool>>,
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
            self.is_running = probe.join().ok();
            self.probed_at = Some(Instant::now());
        }
        if self.probe.is_none() && self.probed_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
            let conninfo = outside_conninfo(config, outside, "systole_probe");
            let installation = installation.clone();
            self.probe = Some(std::thread::spawn(move || may_be_primary(&installation, &conninfo)));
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

/// Whether a server answers, unless all that do are standbys. One that refuses the login may be anything.
fn may_be_primary(installation: &Installation, conninfo: &str) -> bool {
    let mut ping = installation.command("pg_isready");
    ping.arg(format!("--dbname={conninfo} target_session_attrs=any"));
    if output_within(&mut ping, PING_TIME).is_err() {
        return false;
    }

    let has_server = |kind: &str| {
        let mut psql = installation.command("psql");
        psql.args(["--no-psqlrc", "--no-password", "--command=IDENTIFY_SYSTEM"]);
        psql.arg(format!("--dbname={conninfo} replication=true target_session_attrs={kind}"));
        output_within(&mut psql, LOGIN_TIME).is_ok()
    };
    has_server("primary") || !has_server("standby")
}
