//! Recovers restored data to its target, with a server that accepts no client and archives nothing.
//!
//! A standby could not be used for that: it would replay beyond the target, or wait for ever at the archive's end.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, bail};
use common_fs::{durable, volatile};
use database_replication::archive::histories::Search;
use database_replication::list;
use nix::sys::signal::Signal;

use super::Work;
use super::restore::spawn_logged;
use crate::confinement::scratch_directory;
use crate::directory::{Control, RECOVERY_SIGNAL, STANDBY_SIGNAL, write_file};
use crate::installation::Installation;
use crate::settings::{self, AUTO_FILE, RECOVERY_TARGETS};
use crate::wal::Wal;
use crate::{processes, untrusted};

const SCRATCH_PREFIX: &str = "systole-recovery-";
/// What the restore command may have set, apart from the managed settings.
const RECOVERY_COMMANDS: [&str; 3] =
    ["archive_cleanup_command", "recovery_end_command", "restore_command"];
const OVERRIDES: [&str; 16] = [
    "--archive_command=",
    "--archive_library=",
    "--autovacuum=off",
    "--hot_standby=off",
    "--lc_messages=C",
    "--listen_addresses=",
    "--log_destination=stderr",
    "--logging_collector=off",
    "--max_logical_replication_workers=0",
    "--max_worker_processes=0",
    "--recovery_min_apply_delay=0",
    "--recovery_target_action=promote",
    "--restart_after_crash=off",
    "--ssl=off",
    "--synchronous_standby_names=",
    "--wal_log_hints=on",
];

impl Work {
    /// The command for a server that has its settings in the directory `scratch`. `mode` has its first arguments.
    fn isolated_server(
        &self,
        installation: &Installation,
        scratch: &Path,
        mode: &[&str],
    ) -> anyhow::Result<Command> {
        let file = scratch.join("postgresql.conf");
        volatile::write(&file, self.recovery_settings())?;
        volatile::write(scratch.join("pg_hba.conf"), "local all all reject\n")?;
        volatile::write(scratch.join("pg_ident.conf"), "")?;

        let mut server = installation.command("postgres");
        server.args(mode).arg("-D").arg(self.data()).args(OVERRIDES);
        for (name, path) in [
            ("config_file", &*file),
            ("data_directory", self.data()),
            ("external_pid_file", &scratch.join("server.pid")),
            ("hba_file", &scratch.join("pg_hba.conf")),
            ("ident_file", &scratch.join("pg_ident.conf")),
            ("unix_socket_directories", scratch),
        ] {
            server.arg(format!("--{name}={}", path.display()));
        }
        Ok(server)
    }

    /// Keeps a recovered copy from touching its original, which may still run. The copy would take rows from the
    /// publishers of its subscriptions, and write its own timeline into the archive.
    pub(super) fn detach_from_original(
        &self,
        installation: &Installation,
        log: &File,
    ) -> anyhow::Result<()> {
        let scratch = scratch_directory(&self.config.place, SCRATCH_PREFIX)?;
        let script = scratch.path().join("detach.sql");
        // `ALTER SUBSCRIPTION` would need a session in each database.
        volatile::write(
            &script,
            "update pg_subscription set subenabled = false where subenabled\n",
        )?;

        let mut server = self.isolated_server(installation, scratch.path(), &["--single"])?;
        server.args([
            "--archive_mode=off",
            "--exit_on_error=on",
            "--default_transaction_read_only=off",
        ]);
        server.arg("template1").stdin(File::open(&script)?);
        let status = self.wait_for(&mut spawn_logged(&mut server, log)?, || false)?;
        if !status.is_some_and(|status| status.success()) {
            bail!("the subscriptions of the copy cannot be disabled: {}", self.restore_error());
        }

        self.stop_archiving(installation)?;
        self.journal.note("the copy has its subscriptions disabled, and archives nothing");
        Ok(())
    }

    /// Overrides what the backup's own files say. The parameter `settings` still takes precedence.
    fn stop_archiving(&self, installation: &Installation) -> anyhow::Result<()> {
        let mut overrides = vec![("archive_mode", "off"), ("archive_command", "")];
        if installation.version >= 15 {
            overrides.push(("archive_library", ""));
        }
        let names = Vec::from_iter(overrides.iter().map(|(name, _)| *name));
        settings::remove_from_auto_file(self.data(), &names)?;

        let file = self.data().join("postgresql.conf");
        if !file.exists() {
            return Ok(());
        }
        let mut lines = "\n# A copy must not write to the archive of its original.\n".to_owned();
        for (name, value) in overrides {
            settings::put(&mut lines, name, value);
        }

        let content = [untrusted::read(&file)?, lines.into_bytes()].concat();
        durable::replace(&file, content, durable::Access::KeptOr(0o600))
            .with_context(|| format!("cannot write {}", file.display()))
    }

    pub(super) fn recover(&self, installation: &Installation, log: &File) -> anyhow::Result<()> {
        let data = self.data();
        let scratch = scratch_directory(&self.config.place, SCRATCH_PREFIX)?;
        let file = scratch.path().join("postgresql.conf");
        let mut server = self.isolated_server(installation, scratch.path(), &[])?;

        // A timeline that was chosen without asking the archive may be in it already, so it is kept out of it.
        let is_requested = self.request_recovery()?;
        let restore_command = installation.setting(data, &file, "restore_command")?;
        let uses_archive = is_requested && !restore_command.is_empty();
        if uses_archive {
            self.bridge_missing_histories(installation, &restore_command)?;
        } else {
            server.args(["--archive_mode=off", "--restore_command=false"]);
        }
        if !is_requested {
            settings::remove_from_auto_file(data, &RECOVERY_TARGETS)?;
        }

        durable::remove(&data.join("postmaster.pid"))?;
        let mut child = spawn_logged(&mut server, log)?;
        if self.wait_for(&mut child, || processes::is_ready(data))?.is_some() {
            bail!("the recovery failed: {}", self.restore_error());
        }
        processes::signal(child.id().cast_signed(), Signal::SIGINT);
        self.wait_for(&mut child, || false)?;
        if !Control::read(installation, data)?.is_shut_down() {
            bail!("the recovered server did not shut down: {}", self.restore_error());
        }

        if !uses_archive {
            crate::archive::keep_out_of_archive(&self.config.place)?;
        }
        settings::remove_from_auto_file(data, &[&list::MANAGED[..], &RECOVERY_COMMANDS].concat())?;
        Ok(())
    }

    /// The server looks for no timeline beyond the first one whose history file is missing, and would report success
    /// without their commits. Release 0.2.0 has left such holes in archives, so this looks further.
    fn bridge_missing_histories(
        &self,
        installation: &Installation,
        restore_command: &str,
    ) -> anyhow::Result<()> {
        let control = Control::read(installation, self.data())?;
        let first = control.reached().timeline;

        let mut search = Search::after(first);
        while let Some(timeline) = search.wanted() {
            search.note(self.is_archived(installation, restore_command, timeline)?);
        }

        if let Some(newest) = search.hidden_timeline() {
            self.journal.note(&format!("the archive lacks history files before timeline {newest}"));
            Wal::list(self.data(), control.segment_bytes())?.skip_to(first, newest)?;
        }
        Ok(())
    }

    fn is_archived(
        &self,
        installation: &Installation,
        restore_command: &str,
        timeline: u32,
    ) -> anyhow::Result<bool> {
        // The server uses this name too, and removes what is left under it.
        let target = Path::new("pg_wal/RECOVERYHISTORY");
        let script =
            crate::archive::expand(restore_command, target, &format!("{timeline:08X}.history"));
        let mut fetch = installation.shell(&script.replace("%r", &"0".repeat(24)));
        fetch.current_dir(self.data());

        let fetched = self.data().join(target);
        durable::remove(&fetched)?;
        // Most of these files do not exist, so the command's complaints would only mislead.
        let discarded = File::options().write(true).open("/dev/null")?;
        self.wait_for(&mut spawn_logged(&mut fetch, &discarded)?, || false)?;
        let has_parent = untrusted::read_text(&fetched)
            .is_ok_and(|text| text.lines().any(|line| line.starts_with(char::is_numeric)));
        durable::remove(&fetched)?;
        Ok(has_parent)
    }

    /// The user's settings. Unlike the agent's main file, they leave the recovery target alone.
    fn recovery_settings(&self) -> String {
        let mut text = String::new();
        settings::put(&mut text, "max_replication_slots", "32");
        for file in [self.config.base_file(), settings::own_file(&self.config)] {
            settings::put(&mut text, "include_if_exists", &file.to_string_lossy());
        }
        text
    }

    /// Leaves only the signal file for a targeted recovery, if the command has asked for any. Returns whether it has.
    fn request_recovery(&self) -> anyhow::Result<bool> {
        let data = self.data();
        let exists = |name: &str| data.join(name).try_exists().context("cannot read the data");

        // A plain copy of a standby has that standby's signal file.
        let is_requested =
            exists(RECOVERY_SIGNAL)? || (exists(STANDBY_SIGNAL)? && has_own_source(data));
        durable::remove(&data.join(STANDBY_SIGNAL))?;
        if is_requested {
            write_file(&data.join(RECOVERY_SIGNAL), "")?;
        }
        Ok(is_requested)
    }
}

fn has_own_source(data: &Path) -> bool {
    let text = untrusted::read_text(&data.join(AUTO_FILE)).unwrap_or_default();
    !settings::without(&text, &["restore_command"]).1.is_empty()
}
