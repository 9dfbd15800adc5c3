//! Long-running jobs on the data directory.
//!
//! The marker is set to "unusable" while the data is incomplete, so an interruption at any point leads to a
//! new copy. Data that the agent did not create is moved aside, never deleted.

mod copy;
mod recovery;
mod restore;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8};
use std::time::Duration;

use anyhow::{Context, bail};
use common_fs::durable::{self, Access, Staged};
use common_fs::shortage;
use database_replication::diverged::{self, LogEnd};
use database_replication::{Job, JobError, OUTSIDE, Position, Repair, Report};

use super::aside::{self, time_stamp};
use super::config::Config;
use super::directory::{
    CONTROL_FILE, Control, Marker, STANDBY_SIGNAL, is_empty, system, write_file,
};
use super::installation::{Installation, output, reason};
use super::journal::Journal;
use super::layout::Layout;
use super::processes::of_server;
use super::settings::{conninfo, outside_conninfo};
use super::sql::Connection;
use super::wal::Wal;
use super::{diagnosis, former};

const CHECKPOINT_TIME: Duration = Duration::from_secs(3600);

/// What the supervisor and a running job tell each other.
#[derive(Default)]
pub(super) struct Signals {
    /// In percent.
    pub(super) progress: AtomicU8,
    pub(super) is_cancelled: AtomicBool,
}

/// Everything that a job needs on its thread.
pub(super) struct Work {
    pub(super) config: Config,
    pub(super) installation: Installation,
    pub(super) journal: Journal,
    pub(super) node: String,
    /// The primary, for a repair.
    pub(super) source: Report,
    /// Where the local WAL leaves that of an outside primary, whose timelines may have the same numbers.
    pub(super) diverges_at: Option<u64>,
    /// The end of the local WAL when the server last ran.
    pub(super) end: Option<Position>,
    /// The shell command of the latest order to restore.
    pub(super) restore_command: String,
    pub(super) signals: Arc<Signals>,
}

impl Work {
    pub(super) fn run(&self, job: &Job) -> anyhow::Result<()> {
        match job {
            Job::Initialize => self.initialize(),
            Job::Repair(Repair::Copy, node) if node == OUTSIDE => self.copy_outside(),
            Job::Repair(Repair::Copy, _) => self.copy_member(),
            Job::Restore { id, serial } => self.restore(*id, *serial),
            Job::UndoRestore => self.undo_restore(),
            Job::HandBack => former::hand_back(&self.config, &self.installation),
            Job::Repair(Repair::Rewind, node) => self.rewind(node),
            Job::Verify(end) => self.verify(*end),
            Job::Checkpoint => {
                let sql = Connection::open(&self.config, self.config.response_timeout)?;
                sql.query("checkpoint", CHECKPOINT_TIME)?;
                sql.close();
                Ok(())
            }
        }
    }

    fn data(&self) -> &Path {
        &self.config.place.data
    }

    /// Reads the WAL of the last timeline as crash recovery would, up to `end`.
    fn verify(&self, end: Position) -> anyhow::Result<()> {
        let control = Control::read(&self.installation, self.data())?;
        let history = Wal::list(self.data(), control.segment_bytes())?.history(end.timeline);
        let redo = control.redo().context("the control file names no checkpoint")?;
        let start = redo.max(history.fork().unwrap_or_default().offset);
        if start >= end.offset {
            return Ok(());
        }

        let mut dump = self.installation.command("pg_waldump");
        dump.arg("--stats").arg(format!("--timeline={}", end.timeline));
        for (option, offset) in [("start", start), ("end", end.offset)] {
            dump.arg(format!("--{option}={:X}/{:X}", offset >> 32, offset & 0xffff_ffff));
        }
        let statistics = output(dump.arg("--path").arg(self.data().join("pg_wal")))?;

        // A damaged length that points beyond the end causes no error, so the range has to be compared.
        let range =
            statistics.lines().find_map(|line| line.strip_prefix("WAL statistics between "));
        let last = range.and_then(|range| range.trim_end_matches(':').rsplit(' ').next());
        if last.and_then(Position::parse_offset) < Some(end.offset) {
            bail!("its WAL cannot be read up to {end}");
        }
        Ok(())
    }

    fn initialize(&self) -> anyhow::Result<()> {
        if let Some(command) = &self.config.initial_command {
            return self.create_from_backup(command);
        }
        if self.data().join(CONTROL_FILE).try_exists()? {
            bail!("{} has an incomplete database: restore or empty it", self.data().display());
        }

        let place = &self.config.place;
        let mut marker = self.clear(None)?;
        let mut initdb = self.installation.command("initdb");
        initdb.args(["--data-checksums", "--auth-local=peer", "--auth-host=scram-sha-256"]);
        output(initdb.args(&self.config.initdb_options).arg("--pgdata").arg(self.data()))?;
        marker = marker.about(system(self.data()));
        (marker.is_own, marker.is_primary) = (true, true);
        marker.write(place)
    }

    /// Empties the data directory for the database `next` and returns the new marker.
    fn clear(&self, next: Option<String>) -> anyhow::Result<Marker> {
        let (place, data) = (&self.config.place, self.data());
        self.ensure_no_server()?;
        let mut marker = Marker::read(place)?;

        // Only a copy of the same database has a source that makes the present files redundant.
        let is_redundant = next.is_some() && (next == marker.system || marker.is_unusable);
        if is_redundant && marker.may_delete() {
            marker.is_unusable = true;
            marker.write(place)?;
            delete_contents(data, |_| true)
                .with_context(|| format!("cannot empty {}", data.display()))?;
        } else if !is_empty(data) {
            self.move_aside(&aside::name_for(data))?;
        }
        self.create_directory()?;

        marker = marker.about(next);
        marker.record = None;
        (marker.is_own, marker.is_unusable) = (marker.system.is_some(), true);
        marker.write(place)?;
        Ok(marker)
    }

    fn ensure_no_server(&self) -> anyhow::Result<()> {
        if !of_server(self.data()).is_empty() {
            bail!("another server runs in {}: stop it", self.data().display());
        }
        Ok(())
    }

    fn move_aside(&self, to: &Path) -> anyhow::Result<()> {
        aside::move_aside(self.data(), to)?;
        self.journal.note(&format!("the former data is now in {}", to.display()));
        Ok(())
    }

    fn create_directory(&self) -> anyhow::Result<()> {
        let user = &self.config.place.user.name;
        let is_new = !self.data().exists();
        durable::create_directories(self.data(), 0o700).with_context(|| {
            format!("cannot create {}: create it for the user {user}", self.data().display())
        })?;

        if is_new {
            crate::confinement::label_for_server(&self.config.place, self.data());
        }
        Ok(())
    }

    fn rewind(&self, node: &str) -> anyhow::Result<()> {
        const APPLICATION: &str = "systole_rewind";
        let (config, place) = (&self.config, &self.config.place);
        let source = match &config.outside {
            Some(outside) if node == OUTSIDE => outside_conninfo(config, outside, APPLICATION),
            _ => conninfo(config, &self.source.details, APPLICATION),
        };
        let rewind = || {
            let mut rewind = self.installation.command("pg_rewind");
            rewind.arg("--source-server").arg(&source);
            rewind.arg("--no-ensure-shutdown").arg("--target-pgdata").arg(self.data());
            rewind
        };
        // Most failures happen before anything is changed, and must not cost a full copy.
        output(rewind().arg("--dry-run"))?;
        crate::archive::save_pending(place)?;
        self.save_diverged(Repair::Rewind)?;
        let layout = Layout::save(config, &self.installation)?;
        let mut marker = Marker::read(place)?;
        marker.is_unusable = true;
        marker.write(place)?;

        if let Err(failure) = run_rewind(&mut rewind()) {
            marker.is_unusable = failure.has_changed_data;
            marker.write(place)?;
            bail!("{}", failure.reason);
        }
        crate::archive::forget_copied_marks(place)?;
        layout.apply(place)?;
        if let Some(Position { timeline, .. }) = self.source.position {
            let control = Control::read(&self.installation, self.data())?;
            Wal::list(self.data(), control.segment_bytes())?.remove_segments_after(timeline)?;
        }
        write_file(&self.data().join(STANDBY_SIGNAL), "")?;
        (marker.is_unusable, marker.is_tainted, marker.is_primary) = (false, false, false);
        marker.is_rewound = true;
        marker.own_timelines.clear();
        marker.write(place)
    }

    /// Keeps the WAL that the primary does not have.
    fn save_diverged(&self, repair: Repair) -> anyhow::Result<()> {
        if self.config.keep_diverged.is_zero() {
            return Ok(());
        }
        match self.copy_diverged() {
            Err(error) if !diverged::must_be_saved(repair) => {
                self.journal.note(&format!("{error:#}"));
                Ok(())
            }
            result => result,
        }
    }

    fn copy_diverged(&self) -> anyhow::Result<()> {
        let control = Control::read(&self.installation, self.data())?;
        let end = LogEnd { observed: self.end, reached: control.reached() }.position();
        let wal = Wal::list(self.data(), control.segment_bytes())?;
        let history = wal.history(end.timeline);
        let from = self.diverges_at.or_else(|| diverged::start(end, &history, &self.source));
        let Some(from) = from else { return Ok(()) };

        let saved = self.config.place.home.join("diverged").join(time_stamp());
        let save = || -> std::io::Result<()> {
            durable::create_directories(&saved, 0o700)?;
            for file in wal.files(from, end) {
                let copy = saved.join(file.file_name().unwrap_or_default());
                Staged::write(&copy, fs::File::open(&file)?, Access::PRIVATE)?.commit()?;
            }
            Ok(())
        };
        save()
            .inspect_err(|_| _ = fs::remove_dir_all(&saved))
            .context("cannot save the diverged WAL")?;
        let from = Position { offset: from, ..end };
        self.journal.note(&format!("the WAL from {from} to {end} is saved in {}", saved.display()));
        Ok(())
    }
}

/// The failure of a job, as the member needs it.
pub(super) fn classify(job: &Job, reason: String) -> JobError {
    if matches!(job, Job::Repair(Repair::Rewind, _)) && diagnosis::prevents_rewind(&reason) {
        JobError::Data(reason)
    } else {
        JobError::Other(reason)
    }
}

struct RewindFailure {
    reason: String,
    has_changed_data: bool,
}

/// A busy primary may refuse this connection although it has accepted that of the dry run.
fn run_rewind(command: &mut Command) -> Result<(), RewindFailure> {
    let ended = shortage::output(command.arg("--progress")).map_err(|error| RewindFailure {
        reason: format!("cannot run pg_rewind: {error}"),
        has_changed_data: false,
    })?;
    if ended.status.success() {
        return Ok(());
    }

    let messages = String::from_utf8_lossy(&ended.stderr);
    Err(RewindFailure {
        reason: reason(&messages).unwrap_or(ended.status.to_string()),
        has_changed_data: diagnosis::rewind_has_begun(&messages),
    })
}

/// Also deletes this database's WAL and tablespaces outside the directory, as far as `is_own` agrees.
fn delete_contents(data: &Path, is_own: impl Fn(&Path) -> bool) -> std::io::Result<()> {
    // The rest must not look like a database, even if the marker is lost.
    durable::remove(&data.join(CONTROL_FILE))?;

    let mut doomed = Vec::new();
    for (link, target) in aside::links(data).into_iter().filter(|(_, to)| !to.starts_with(data)) {
        doomed.extend(aside::entries(&target, &aside::own_prefix(data, &link))?);
    }
    doomed.retain(|path| is_own(path));
    doomed.extend(aside::entries(data, "")?);
    delete_all(doomed)
}

fn delete_all(doomed: Vec<PathBuf>) -> std::io::Result<()> {
    for path in doomed {
        if path.symlink_metadata()?.is_dir() {
            fs::remove_dir_all(path)?;
        } else {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Deletes saved WAL after its retention period.
pub(super) fn expire_diverged(config: &Config) {
    for entry in fs::read_dir(config.place.home.join("diverged")).into_iter().flatten().flatten() {
        let age = entry
            .metadata()
            .and_then(|saved| saved.modified())
            .ok()
            .and_then(|at| at.elapsed().ok());
        if age.is_some_and(|age| age > config.keep_diverged) {
            // A failure is retried later.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
