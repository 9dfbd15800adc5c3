//! Replaces the data with a base backup of the primary.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;

use anyhow::{Context, bail};
use common_fs::shortage;
use database_replication::Repair;

use super::Work;
use crate::directory::{Marker, STANDBY_SIGNAL, is_empty, write_file};
use crate::directory::{identifier, set_generation, split_system, system};
use crate::installation::{Installation, output, reason};
use crate::layout::Layout;
use crate::settings::{self, ROLE, conninfo, password_file};

/// Number of trailing output lines kept to explain a failure.
const LINES_MAX: usize = 16;
/// Under its slot's name, the copy's WAL stream would count as a synchronous standby.
const APPLICATION: &str = "systole_copy";

/// The server that is copied.
struct Source {
    conninfo: String,
    /// This node's slot there; empty if it has none.
    slot: String,
    system: String,
    /// For its major version.
    installation: Installation,
}

impl Work {
    pub(super) fn copy_member(&self) -> anyhow::Result<()> {
        let Work { config, source: primary, .. } = self;
        // A restore may have upgraded the database.
        let installation = Installation::of_version(config, Some(primary.details.version))?;
        let source = Source {
            conninfo: conninfo(config, &primary.details, APPLICATION),
            slot: settings::slot(&self.node),
            system: primary.system.clone().context("the primary has not named its database")?,
            installation,
        };

        crate::archive::save_pending(&config.place)?;
        if system(self.data()) == primary.system && !Marker::read(&config.place)?.is_unusable {
            self.check_primary(&source)?;
            self.save_diverged(Repair::Copy)?;
        }

        let marker = self.copy(&source)?;
        set_generation(self.data(), split_system(&source.system).1)?;
        self.finish_copy(marker)
    }

    pub(super) fn copy_outside(&self) -> anyhow::Result<()> {
        let outside = self.config.outside.as_ref().context("there is no outside primary")?;
        let conninfo = settings::outside_conninfo(&self.config, outside, APPLICATION);

        let version =
            self.ask(&format!("{conninfo} replication=true"), "SHOW server_version_num")?;
        let major = version.trim().parse::<u32>().context("it does not name its version")? / 10_000;
        let source = Source {
            system: self.identify(&conninfo)?.0,
            slot: settings::outside_slot(outside, &self.node),
            installation: Installation::of_version(&self.config, Some(major))?,
            conninfo,
        };

        if self.source.position.is_some() && !Marker::read(&self.config.place)?.is_unusable {
            crate::archive::save_pending(&self.config.place)?;
            self.save_diverged(Repair::Copy)?;
        }
        let marker = self.copy(&source)?;
        self.finish_copy(marker)
    }

    fn ask(&self, conninfo: &str, query: &str) -> anyhow::Result<String> {
        let mut psql = self.installation.command("psql");
        psql.args(["--no-psqlrc", "--no-password", "--no-align", "--tuples-only"]);
        psql.arg(format!("--dbname={conninfo}")).arg(format!("--command={query}"));
        output(&mut psql).context("the primary cannot be asked")
    }

    /// A server's system identifier and timeline.
    fn identify(&self, conninfo: &str) -> anyhow::Result<(String, String)> {
        let row = self.ask(&format!("{conninfo} replication=true"), "IDENTIFY_SYSTEM")?;
        let mut columns = row.split('|').map(str::to_owned);
        Ok((columns.next().unwrap_or_default(), columns.next().unwrap_or_default()))
    }

    /// Asks the primary itself before data is given up for a copy. Its report may be stale, and it may refuse
    /// the connection.
    fn check_primary(&self, source: &Source) -> anyhow::Result<()> {
        let (found, timeline) = self.identify(&source.conninfo)?;
        let expected = self.source.position.unwrap_or_default().timeline;
        if found != split_system(&source.system).0 || timeline != expected.to_string() {
            bail!("the server at {} is no longer the primary", self.source.details.host);
        }
        Ok(())
    }

    fn copy(&self, source: &Source) -> anyhow::Result<Marker> {
        let place = &self.config.place;
        let mut layout = match Marker::read(place)?.is_unusable {
            true => Layout::read(place),
            false => Layout::save(&self.config, &self.installation)?,
        };
        let mut marker = self.clear(Some(source.system.clone()))?;
        layout.vacate(place, source.installation.version)?;

        let mut command = match &self.config.copy_command {
            Some(script) => self.own_command(script, source),
            None => self.base_backup(source, &mut layout)?,
        };
        let copied = self.run_with_progress(&mut command);

        // What a failed attempt leaves behind is the agent's own too.
        marker.identify_files();
        marker.write(place)?;
        copied?;
        if identifier(self.data()).as_deref() != Some(split_system(&source.system).0) {
            bail!("the copy is not of this database: check copy_command");
        }

        layout.apply(place)?;
        if self.config.copy_command.is_some() {
            // The marker must not reach the disk before the files. pg_basebackup syncs them itself.
            output(source.installation.command("initdb").arg("--sync-only").arg(self.data()))?;
        }
        Ok(marker)
    }

    fn finish_copy(&self, mut marker: Marker) -> anyhow::Result<()> {
        write_file(&self.data().join(STANDBY_SIGNAL), "")?;
        marker.system = system(self.data());
        marker.is_unusable = false;
        marker.is_copied = true;
        marker.write(&self.config.place)
    }

    fn own_command(&self, script: &str, source: &Source) -> Command {
        let mut command = source.installation.shell(script);
        command.env("PGDATA", self.data());
        if self.source.system.is_none() {
            command.env("PGPASSFILE", settings::outside_password_file(&self.config));
            return command;
        }

        let primary = &self.source.details;
        command.env("PGPASSFILE", password_file(&self.config)).env("PGUSER", ROLE);
        command.env("PGHOST", &primary.host).env("PGPORT", primary.port.to_string());
        command
    }

    fn base_backup(&self, source: &Source, layout: &mut Layout) -> anyhow::Result<Command> {
        let mut backup = source.installation.command("pg_basebackup");
        backup.arg("--dbname").arg(&source.conninfo).arg("--pgdata").arg(self.data());
        backup.args(["--checkpoint=fast", "--progress", "--no-password", "--no-manifest"]);
        if !source.slot.is_empty() {
            backup.arg("--slot").arg(&source.slot);
        }
        if let Some(wal) = layout.wal.as_ref().filter(|wal| is_empty(wal)) {
            backup.arg("--waldir").arg(wal);
        }

        // An outside primary may admit only replication. Its tablespaces then go where it has them.
        const TABLESPACES: &str = "select oid, pg_tablespace_location(oid) from pg_tablespace";
        let tablespaces = self.ask(&source.conninfo, TABLESPACES).unwrap_or_default();
        for (oid, location) in tablespaces.lines().filter_map(|row| row.split_once('|')) {
            if location.starts_with('/') {
                let version = source.installation.version;
                let incoming = layout.receive_tablespace(
                    &self.config.place,
                    version,
                    oid,
                    Path::new(location),
                )?;
                let [from, to] =
                    [location, &incoming.to_string_lossy()].map(|path| path.replace('=', "\\="));
                backup.arg(format!("--tablespace-mapping={from}={to}"));
            }
        }
        Ok(backup)
    }

    fn run_with_progress(&self, command: &mut Command) -> anyhow::Result<()> {
        let mut child = shortage::spawn(command.stdout(Stdio::null()).stderr(Stdio::piped()))?;
        let messages = BufReader::new(child.stderr.take().context("its messages are piped")?);

        let mut lines = Vec::new();
        for line in messages.split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line).into_owned();
            let before_sign = line.split_once("%)").map(|(start, _)| start);
            match before_sign.and_then(|start| start.rsplit('(').next()?.parse().ok()) {
                Some(percent) => self.signals.progress.store(percent, Ordering::Relaxed),
                None => lines.push(line),
            }
            lines.drain(..lines.len().saturating_sub(LINES_MAX));
        }

        match child.wait()? {
            status if status.success() => Ok(()),
            status => bail!("{}", reason(&lines.join("\n")).unwrap_or(status.to_string())),
        }
    }
}
