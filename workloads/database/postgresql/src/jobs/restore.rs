//! Fills the data directory with the operator's command, and undoes that.

use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use common_fs::{durable, volatile};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::{Work, delete_all, delete_contents};
use crate::confinement::{Failure, recent_denial};
use crate::directory::{Marker, identifier, is_empty, set_generation, system, write_file};
use crate::installation::{Installation, output, version_of};
use crate::layout::Layout;
use crate::server_log::last_error_in;
use crate::settings::AUTO_FILE;
use crate::staging::Staging;
use crate::{aside, processes, untrusted};

const POLL: Duration = Duration::from_millis(20);
/// The files with settings, which a restore must not take back in time.
const SETTINGS_FILES: [&str; 4] = ["postgresql.conf", "pg_hba.conf", "pg_ident.conf", AUTO_FILE];

/// What the restored data is to the database from which the backup was made.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relation {
    /// It replaces that database.
    Successor,
    /// It is another database, and the original may still run.
    Copy,
}

impl Work {
    pub(super) fn restore(&self, id: u64, serial: u64) -> anyhow::Result<()> {
        let place = &self.config.place;
        self.ensure_no_server()?;
        let layout = Layout::save(&self.config, &self.installation)?;

        let mut staging = Staging {
            serial,
            aside: (!is_empty(self.data())).then(|| aside::name_for(self.data())),
            marker: untrusted::read_text(&Marker::file(place)).ok(),
            ..Staging::default()
        };
        staging.write(place)?;
        if let Some(aside) = &staging.aside {
            self.move_aside(aside)?;
        }
        staging.vacated = layout.vacate(place, self.installation.version)?;
        staging.began = Some(SystemTime::now());
        staging.is_vacated = true;
        staging.write(place)?;

        self.create_directory()?;
        self.fill(&self.restore_command, &staging, &layout, Relation::Successor)?;
        if let Some(aside) = &staging.aside {
            keep_settings(aside, self.data())?;
        }

        set_generation(self.data(), Some(&id.to_string()))?;
        self.mark_as_new()?;
        staging.system = system(self.data());
        staging.write(place)
    }

    pub(super) fn undo_restore(&self) -> anyhow::Result<()> {
        let place = &self.config.place;
        let Some(mut staging) = Staging::read(place)? else { return Ok(()) };

        if staging.is_vacated {
            staging.system = None;
            staging.write(place)?;
            self.delete_restored(&staging)?;
            staging.is_vacated = false;
            staging.write(place)?;
        }

        if let Some(aside) = &staging.aside {
            if aside.exists() && is_empty(self.data()) {
                aside::put_back(self.data(), aside)?;
            }
            if aside.exists() {
                bail!("{} is not empty: move its contents away", self.data().display());
            }
        }
        match &staging.marker {
            Some(text) => write_file(&Marker::file(place), text)?,
            None => durable::remove(&Marker::file(place))?,
        }
        Staging::remove(place)
    }

    /// After a failure or an interruption, the member undoes this like any other restore, and tries again.
    pub(super) fn create_from_backup(&self, command: &str) -> anyhow::Result<()> {
        let place = &self.config.place;
        self.clear(None)?;
        let began = Some(SystemTime::now());
        let staging = Staging { is_vacated: true, began, ..Staging::default() };
        staging.write(place)?;

        self.fill(command, &staging, &Layout::default(), Relation::Copy)?;
        self.mark_as_new()?;
        Staging::remove(place)
    }

    fn delete_restored(&self, staging: &Staging) -> anyhow::Result<()> {
        processes::end_server(self.data(), Duration::ZERO, self.config.response_timeout)?;
        delete_contents(self.data(), |path| staging.owns(path))
            .with_context(|| format!("cannot empty {}", self.data().display()))?;

        // The data may not link to its tablespaces before the recovery.
        for (directory, prefix) in &staging.vacated {
            delete_all(aside::entries(directory, prefix)?)
                .with_context(|| format!("cannot empty {}", directory.display()))?;
        }
        Ok(())
    }

    fn mark_as_new(&self) -> anyhow::Result<()> {
        let mut marker = Marker::read(&self.config.place)?.about(system(self.data()));
        marker.record = None;
        marker.is_own = true;
        marker.is_primary = true;
        marker.write(&self.config.place)
    }

    /// Leaves a database that is recovered, shut down and on the disk.
    fn fill(
        &self,
        script: &str,
        staging: &Staging,
        layout: &Layout,
        relation: Relation,
    ) -> anyhow::Result<()> {
        let log = volatile::create(self.restore_log()).context("cannot create its log")?;
        let mut command = self.installation.shell(script);
        command.env("PGDATA", self.data());
        if let Some(former) = &staging.aside {
            command.env("OLD_PGDATA", former);
        }

        let mut child = spawn_logged(&mut command, &log)?;
        let status = self.wait_for(&mut child, || false)?.context("it has not exited")?;
        if !status.success() {
            bail!("the command failed ({status}): {}", self.restore_error());
        }
        if identifier(self.data()).is_none() {
            bail!("the command left no database in {}, which is $PGDATA", self.data().display());
        }
        self.ensure_no_server()?;

        // The command may have upgraded the database.
        let installation = Installation::of_version(&self.config, version_of(self.data()))?;
        self.copy_linked_files(staging, layout, &log)?;
        layout.apply(&self.config.place)?;
        self.recover(&installation, &log)?;
        if relation == Relation::Copy {
            self.detach_from_original(&installation, &log)?;
        }
        output(installation.command("initdb").arg("--sync-only").arg(self.data())).map(drop)
    }

    /// Gives the data its own WAL and tablespaces where the command has copied only the links. The server would
    /// write into the backup otherwise.
    fn copy_linked_files(
        &self,
        staging: &Staging,
        layout: &Layout,
        log: &File,
    ) -> anyhow::Result<()> {
        let data = self.data();
        for (link, target) in aside::links(data) {
            let files = aside::entries(&target, &aside::own_prefix(data, &link))?;
            if target.starts_with(data) || files.iter().all(|file| staging.owns(file)) {
                continue;
            }

            let path = data.join(&link);
            if link == Path::new(aside::WAL) {
                durable::remove(&path)?;
                durable::create_directories(&path, 0o700)?;
                self.copy_into(&files, &path, log)?;
                continue;
            }

            let oid = link.file_name().unwrap_or_default().to_string_lossy();
            let is_free = |location: &&PathBuf| {
                aside::entries(location, &aside::own_prefix(data, &link))
                    .is_ok_and(|found| found.is_empty())
            };
            let Some(location) = layout.tablespaces.get(&*oid).filter(is_free) else {
                bail!(
                    "{} links to {}, whose files are older than the restore: have the command copy them to a \
                     new place, and link to that",
                    path.display(),
                    target.display()
                );
            };
            aside::relink(&path, location)?;
            self.copy_into(&files, location, log)?;
        }
        Ok(())
    }

    fn copy_into(&self, files: &[PathBuf], directory: &Path, log: &File) -> anyhow::Result<()> {
        const FILES_PER_COMMAND: usize = 256;
        for some in files.chunks(FILES_PER_COMMAND) {
            let mut copy = Command::new("cp");
            copy.args(["-Rp", "--"]).args(some).arg(directory);

            let status = self.wait_for(&mut spawn_logged(&mut copy, log)?, || false)?;
            if !status.is_some_and(|status| status.success()) {
                bail!("cannot copy files to {}: {}", directory.display(), self.restore_error());
            }
        }
        Ok(())
    }

    fn restore_log(&self) -> PathBuf {
        self.config.place.home.join("log/agent-restore.log")
    }

    pub(super) fn restore_error(&self) -> String {
        let log = self.restore_log();
        let reason = last_error_in(&log).unwrap_or_else(|| "no message".to_owned());
        let failure = Failure { reason, denial: recent_denial() };
        format!("{failure}; see {}", log.display())
    }

    /// Waits until the child exits, or `is_done`. A cancellation kills its process group.
    pub(super) fn wait_for(
        &self,
        child: &mut Child,
        is_done: impl Fn() -> bool,
    ) -> anyhow::Result<Option<ExitStatus>> {
        loop {
            if let Some(status) = child.try_wait()? {
                return Ok(Some(status));
            }
            if is_done() {
                return Ok(None);
            }
            if self.signals.is_cancelled.load(Ordering::Relaxed) {
                killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL)?;
                child.wait()?;
                bail!("it was cancelled");
            }
            std::thread::sleep(POLL);
        }
    }
}

pub(super) fn spawn_logged(command: &mut Command, log: &File) -> anyhow::Result<Child> {
    command.stdout(log.try_clone()?).stderr(log.try_clone()?).process_group(0);
    common_fs::shortage::spawn(command)
        .with_context(|| format!("cannot run {}", command.get_program().display()))
}

fn keep_settings(former: &Path, data: &Path) -> anyhow::Result<()> {
    for name in SETTINGS_FILES.iter().filter(|name| former.join(name).is_file()) {
        aside::copy_file(&former.join(name), &data.join(name))
            .with_context(|| format!("cannot keep {name}"))?;
    }
    Ok(())
}
