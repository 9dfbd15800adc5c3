//! Long-running jobs on the data directory: create, copy, rewind and verify.
//!
//! The marker is set to "unusable" while the data is incomplete, so an interruption at any point leads to a
//! new copy. Data that the agent did not create is moved aside, never deleted.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use anyhow::{Context, bail};
use common_fs::durable::{self, Access, Staged};
use database_replication::{Job, JobError, Position, Repair, Report};

use super::config::Config;
use super::diagnosis;
use super::directory::{
    CONTROL_FILE, Control, Marker, STANDBY_SIGNAL, is_empty, system, write_file,
};
use super::installation::{Installation, output, reason};
use super::journal::Journal;
use super::processes::of_server;
use super::settings::{ROLE, conninfo, password_file, slot};
use super::sql::Connection;
use super::wal::Wal;

const CHECKPOINT_TIME: Duration = Duration::from_secs(3600);
/// Number of trailing output lines kept to explain a failure.
const LINES_MAX: usize = 16;

/// Everything that a job needs on its thread.
pub(super) struct Work {
    pub(super) config: Config,
    pub(super) installation: Installation,
    pub(super) journal: Journal,
    pub(super) node: String,
    /// The primary, for a repair.
    pub(super) source: Report,
    /// The end of the local WAL when the server last ran.
    pub(super) end: Option<Position>,
    /// In percent.
    pub(super) progress: Arc<AtomicU8>,
}

impl Work {
    pub(super) fn run(&self, job: &Job) -> anyhow::Result<()> {
        match job {
            Job::Initialize => self.initialize(),
            Job::Repair(Repair::Copy, _) => self.copy(),
            Job::Repair(Repair::Rewind, _) => self.rewind(),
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
        if !of_server(data).is_empty() {
            bail!("another server runs in {}: stop it", data.display());
        }
        let mut marker = Marker::read(place)?;
        // Only a copy has a source that makes the present files redundant.
        if next.is_some() && marker.may_delete() {
            marker.is_unusable = true;
            marker.write(place)?;
            delete_contents(data).with_context(|| format!("cannot empty {}", data.display()))?;
        } else if !is_empty(data) {
            let aside = format!("{}.replaced-{}", data.display(), time_stamp());
            durable::rename(data, Path::new(&aside)).with_context(|| {
                format!(
                    "{} was not created by Systole, and cannot be moved aside: empty it",
                    data.display()
                )
            })?;
            self.journal.note(&format!("the former data is now in {aside}"));
        }
        durable::create_directories(data, 0o700).with_context(|| {
            format!("cannot create {}: create it for the user {}", data.display(), place.user.name)
        })?;
        marker = marker.about(next);
        marker.record = None;
        (marker.is_own, marker.is_unusable) = (marker.system.is_some(), true);
        marker.write(place)?;
        Ok(marker)
    }

    /// Asks the source itself before data is given up for a copy. Its report may be stale, and it may refuse
    /// the connection.
    fn check_source(&self) -> anyhow::Result<()> {
        let source = conninfo(&self.config, &self.source.details, "systole_copy");
        let mut psql = self.installation.command("psql");
        psql.args(["--no-psqlrc", "--no-password", "--no-align", "--tuples-only"]);
        psql.arg(format!("--dbname={source} replication=true")).arg("--command=IDENTIFY_SYSTEM");
        let row = output(&mut psql).context("the primary cannot be asked")?;

        let system = self.source.system.as_deref().unwrap_or_default();
        let timeline = self.source.position.unwrap_or_default().timeline;
        if !row.starts_with(&format!("{system}|{timeline}|")) {
            bail!("the server at {} is no longer the primary", self.source.details.host);
        }
        Ok(())
    }

    fn copy(&self) -> anyhow::Result<()> {
        let Work { config, source, .. } = self;
        crate::archive::save_pending(&config.place)?;
        let marker = Marker::read(&config.place)?;
        if system(self.data()) == source.system && !marker.is_unusable {
            self.check_source()?;
            self.save_diverged().unwrap_or_else(|error| self.journal.note(&format!("{error:#}")));
        }
        let mut marker = self.clear(source.system.clone())?;
        let mut command = match &config.copy_command {
            Some(script) => self.installation.shell(script),
            None => {
                let mut backup = self.installation.command("pg_basebackup");
                // Under its slot's name, the copy's WAL stream would count as a synchronous standby.
                backup.arg("--dbname").arg(conninfo(config, &source.details, "systole_copy"));
                backup.args(["--checkpoint=fast", "--progress", "--no-password", "--no-manifest"]);
                backup.arg("--slot").arg(slot(&self.node)).arg("--pgdata").arg(self.data());
                backup
            }
        };
        command
            .env("PGDATA", self.data())
            .env("PGPASSFILE", password_file(config))
            .env("PGUSER", ROLE);
        command.env("PGHOST", &source.details.host).env("PGPORT", source.details.port.to_string());
        let copied = self.run_with_progress(&mut command);

        // What a failed attempt leaves behind is the agent's own too.
        marker.identify_files();
        marker.write(&config.place)?;
        copied?;
        if system(self.data()) != source.system {
            bail!("the copy is not of this database: check copy_command");
        }
        if config.copy_command.is_some() {
            // The marker must not reach the disk before the files. pg_basebackup syncs them itself.
            output(self.installation.command("initdb").arg("--sync-only").arg(self.data()))?;
        }
        // An existing directory keeps its mode, and the server requires this one.
        fs::set_permissions(self.data(), std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
        write_file(&self.data().join(STANDBY_SIGNAL), "")?;
        (marker.is_unusable, marker.is_copied) = (false, true);
        marker.write(&config.place)
    }

    fn run_with_progress(&self, command: &mut Command) -> anyhow::Result<()> {
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let mut lines = Vec::new();
        let messages = BufReader::new(child.stderr.take().context("its messages are piped")?);
        for line in messages.split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line).into_owned();
            match line
                .split_once("%)")
                .and_then(|(start, _)| start.rsplit('(').next()?.parse().ok())
            {
                Some(percent) => self.progress.store(percent, Ordering::Relaxed),
                None => lines.push(line),
            }
            lines.drain(..lines.len().saturating_sub(LINES_MAX));
        }
        match child.wait()? {
            status if status.success() => Ok(()),
            status => bail!("{}", reason(&lines.join("\n")).unwrap_or(status.to_string())),
        }
    }

    fn rewind(&self) -> anyhow::Result<()> {
        let (config, place) = (&self.config, &self.config.place);
        let rewind = || {
            let mut rewind = self.installation.command("pg_rewind");
            rewind.arg("--source-server").arg(conninfo(
                config,
                &self.source.details,
                "systole_rewind",
            ));
            rewind.arg("--no-ensure-shutdown").arg("--target-pgdata").arg(self.data());
            rewind
        };
        // Most failures happen before anything is changed, and must not cost a full copy.
        output(rewind().arg("--dry-run"))?;
        crate::archive::save_pending(place)?;
        self.save_diverged()?;
        let mut marker = Marker::read(place)?;
        marker.is_unusable = true;
        marker.write(place)?;

        if let Err(failure) = run_rewind(&mut rewind()) {
            marker.is_unusable = failure.has_changed_data;
            marker.write(place)?;
            bail!("{}", failure.reason);
        }
        crate::archive::forget_copied_marks(place)?;
        if let Some(Position { timeline, .. }) = self.source.position {
            let control = Control::read(&self.installation, self.data())?;
            Wal::list(self.data(), control.segment_bytes())?.remove_segments_after(timeline)?;
        }
        write_file(&self.data().join(STANDBY_SIGNAL), "")?;
        (marker.is_unusable, marker.is_tainted, marker.is_primary) = (false, false, false);
        marker.is_rewound = true;
        marker.write(place)
    }

    /// Keeps the WAL that the primary does not have.
    fn save_diverged(&self) -> anyhow::Result<()> {
        let control = Control::read(&self.installation, self.data())?;
        let end = self.end.unwrap_or_default().max(control.reached());
        if self.config.keep_diverged.is_zero() || self.source.continues(end) {
            return Ok(());
        }
        let wal = Wal::list(self.data(), control.segment_bytes())?;
        let theirs = self.source.position.unwrap_or_default();
        let from =
            wal.history(end.timeline).then(end).common_offset(&self.source.history.then(theirs));
        let saved = self.config.place.home.join("diverged").join(time_stamp());
        let save = || -> std::io::Result<()> {
            durable::create_directories(&saved, 0o700)?;
            for file in wal.files(from, end.offset) {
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
    let ended = command.arg("--progress").output().map_err(|error| RewindFailure {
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

fn time_stamp() -> String {
    jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ").to_string()
}

/// Also deletes this database's tablespace directories, which must be empty for a copy.
fn delete_contents(data: &Path) -> std::io::Result<()> {
    // The rest must not look like a database, even if the marker is lost.
    durable::remove(&data.join(CONTROL_FILE))?;

    let version = fs::read_to_string(data.join("PG_VERSION")).unwrap_or_default();
    let prefix = format!("PG_{}_", version.trim());
    for tablespace in fs::read_dir(data.join("pg_tblspc")).into_iter().flatten().flatten() {
        for entry in fs::read_dir(tablespace.path()).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(&prefix) {
                fs::remove_dir_all(entry.path())?;
            }
        }
    }
    for entry in fs::read_dir(data).into_iter().flatten() {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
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
