//! Tries settings on a scratch server, without touching the real one.
//!
//! A postmaster reads its settings, loads its libraries, certificates and login rules, and binds its addresses
//! before it looks at the WAL. So a data directory with little more than a control file takes it through all of
//! that, and it then stops for lack of `pg_wal`.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, anyhow, bail};
use common_fs::volatile;
use database_replication::list;
use database_replication::slots::PREFIX;
use nix::unistd::{AccessFlags, eaccess};
use tempfile::TempDir;

use crate::config::Config;
use crate::confinement::{self, Failure};
use crate::directory::CONTROL_FILE;
use crate::installation::{Installation, reason};
use crate::logins::Logins;
use crate::observe::QUERY_TIME;
use crate::settings::{self, AUTO_FILE, Replication};
use crate::shared_memory::{self, Demand, HugePages, Segment};
use crate::sql::{Connection, Error};
use crate::{aside, processes, untrusted};

const TIME_MAX: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(5);
const CONNECTIONS_MIN: usize = 10;
/// What a postmaster that has accepted everything logs.
const SUCCESS: &str = "required WAL directory";
const DIRECTORIES: [&str; 8] = [
    "base",
    "global",
    "pg_dynshmem",
    "pg_notify",
    "pg_serial",
    "pg_stat",
    "pg_stat_tmp",
    "pg_tblspc",
];
/// Beginnings of the names in a data directory that the scratch server must not share with the real one.
const UNSHARED: [&str; 10] = [
    "backup_label",
    "base",
    "current_logfiles",
    "global",
    "logrotate",
    "pgsql_tmp",
    "postmaster.",
    "promote",
    "tablespace_map",
    AUTO_FILE,
];
const OVERRIDES: [&str; 7] = [
    "--lc_messages=C",
    "--log_destination=stderr",
    "--log_min_messages=warning",
    "--logging_collector=off",
    "--unix_socket_directories=",
    // The real server holds its memory meanwhile.
    "--shared_buffers=16MB",
    "--huge_pages=off",
];

/// The files that the agent would generate, in a scratch directory.
pub(super) struct Trial<'a> {
    real: &'a Config,
    config: Config,
    installation: &'a Installation,
    _directory: TempDir,
}

impl<'a> Trial<'a> {
    /// `logins` has the parameter `hba` to try.
    pub(super) fn prepare(
        real: &'a Config,
        installation: &'a Installation,
        logins: &Logins,
        replication: &Replication,
    ) -> anyhow::Result<Trial<'a>> {
        let directory = confinement::scratch_directory(&real.place, "systole-trial-");
        let directory = directory.context("cannot create a directory to try the settings in")?;
        let mut config = real.clone();
        config.place.home = directory.path().to_owned();

        volatile::write(settings::own_file(&config), settings::own_text(real)?)?;
        let logins = logins.files(&config.place.user.name);
        settings::write(&config, installation.version, logins, replication)?;

        let trial = Trial { real, config, installation, _directory: directory };
        trial.make_data().context("cannot prepare a scratch server")?;
        Ok(trial)
    }

    fn data(&self) -> PathBuf {
        self.config.place.home.join("data")
    }

    fn make_data(&self) -> std::io::Result<()> {
        let (real, data) = (&self.real.place.data, self.data());
        fs::create_dir(&data)?;
        fs::set_permissions(&data, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
        for name in DIRECTORIES {
            fs::create_dir(data.join(name))?;
        }

        let automatic = untrusted::read_text(&real.join(AUTO_FILE)).unwrap_or_default();
        volatile::write(data.join(AUTO_FILE), settings::without(&automatic, &list::MANAGED).0)?;
        if let Ok(control) = untrusted::read(&real.join(CONTROL_FILE)) {
            volatile::write(data.join(CONTROL_FILE), control)?;
        }

        // Settings may name certificates and other files by relative paths.
        for entry in fs::read_dir(real).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_servers = (name.starts_with("pg_") && entry.path().is_dir())
                || name.ends_with(".signal")
                || UNSHARED.iter().any(|prefix| name.starts_with(prefix));
            if !is_servers {
                symlink(entry.path(), data.join(name))?;
            }
        }
        Ok(())
    }

    /// The value that the real server would have.
    pub(super) fn setting(&self, name: &str) -> anyhow::Result<String> {
        let file = settings::main_file(&self.config);
        let value = self.installation.setting(&self.data(), &file, name);
        value.map(|value| self.with_real_paths(&value)).map_err(|error| {
            // A denial concerns the very path that it names.
            if error.downcast_ref::<Failure>().is_some_and(|failure| failure.denial.is_some()) {
                return error;
            }

            let text = self.with_real_paths(&error.to_string());
            let own = format!(" in file \"{}\"", settings::own_file(self.real).display());
            anyhow!("{}", text.split(&own).next().unwrap_or_default())
        })
    }

    fn with_real_paths(&self, text: &str) -> String {
        let scratch = self.config.place.home.to_string_lossy();
        text.replace(&*scratch, &self.real.place.home.to_string_lossy())
    }

    pub(super) fn check_syntax(&self) -> anyhow::Result<()> {
        self.setting("work_mem").map(drop)
    }

    /// Fails if a server could not start with the files. Without data, only the syntax of the settings is checked.
    pub(super) fn run(&self) -> anyhow::Result<()> {
        self.check_memory()?;
        self.check_limits()?;
        self.check_log_directory()?;
        if !self.data().join(CONTROL_FILE).exists() {
            return Ok(());
        }

        let began = SystemTime::now();
        let messages = self.run_postmaster()?;
        if messages.contains(SUCCESS) {
            return self.check_shared_memory();
        }

        // The cause of these failures is in the first line of the log that is no greeting.
        let is_cause = |line: &&str| {
            (line.contains("LOG:") || line.contains("WARNING:"))
                && !["starting PostgreSQL", "listening on"].iter().any(|text| line.contains(text))
        };
        let mut text = reason(&messages).unwrap_or_else(|| "the server exits".to_owned());
        if (text.contains("could not load") && text.contains("hba")) || text.contains("TCP/IP") {
            let cause = messages.lines().find(is_cause).and_then(|line| line.split_once(":  "));
            text += &cause.map(|(_, cause)| format!(": {cause}")).unwrap_or_default();
        }

        let denial = confinement::denial_since(began);
        let reason = if denial.is_some() { text } else { self.with_real_paths(&text) };
        bail!("no server could start with them: {}", Failure { reason, denial })
    }

    /// As [`Trial::run`], and fails too if the server would be of no use to its clients, or to the members that connect
    /// to `host`.
    pub(super) fn run_as_member(&self, host: &str) -> anyhow::Result<()> {
        self.run()?;
        self.check_address(host)?;
        check_sessions(self.real)
    }

    /// Fails if the other members could not reach the server at this address after its next start.
    fn check_address(&self, host: &str) -> anyhow::Result<()> {
        let Ok(own) = host.parse::<IpAddr>() else { return Ok(()) };
        let covers = |item: &str| match item.parse::<IpAddr>() {
            Ok(address) => {
                address == own || (address.is_unspecified() && address.is_ipv4() == own.is_ipv4())
            }
            // A name may resolve to it.
            Err(_) => !item.is_empty() && (item != "localhost" || own.is_loopback()),
        };

        let listed = self.setting("listen_addresses")?;
        if self.real.policy.instances > 1 && !listed.split(',').map(str::trim).any(covers) {
            bail!(
                "listen_addresses lacks {own}, at which the other nodes connect: add it, or use '*'"
            );
        }
        Ok(())
    }

    fn run_postmaster(&self) -> anyhow::Result<String> {
        let port = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0))?.local_addr()?.port();
        let log = self.config.place.home.join("messages");
        let messages = volatile::create(&log)?;

        let mut postmaster = self.installation.command("postgres");
        postmaster.arg("-D").arg(self.data()).args(OVERRIDES).arg(format!("--port={port}"));
        postmaster.arg(format!("--config-file={}", settings::main_file(&self.config).display()));
        postmaster.arg(format!("--data-directory={}", self.data().display()));
        let mut child = postmaster.stdout(messages.try_clone()?).stderr(messages).spawn()?;

        let began = Instant::now();
        while child.try_wait()?.is_none() {
            if began.elapsed() >= TIME_MAX {
                processes::end_server(&self.data(), Duration::ZERO, TIME_MAX)?;
                child.wait()?;
                bail!("a scratch server did not start with them within {} s", TIME_MAX.as_secs());
            }
            std::thread::sleep(POLL);
        }
        Ok(String::from_utf8_lossy(&untrusted::read(&log)?).into_owned())
    }

    fn check_memory(&self) -> anyhow::Result<()> {
        const BLOCK_BYTES: u64 = 8192;
        let blocks: u64 = self.setting("shared_buffers")?.parse().unwrap_or(0);

        let host = nix::sys::sysinfo::sysinfo()?;
        let memory = host.ram_total().saturating_add(host.swap_total());
        if blocks.saturating_mul(BLOCK_BYTES) > memory {
            bail!("shared_buffers exceeds the {} MiB of memory of this node", memory >> 20);
        }
        Ok(())
    }

    /// The scratch server has had only a little shared memory. What cannot be found out is no reason to refuse.
    fn check_shared_memory(&self) -> anyhow::Result<()> {
        let Some(held) = Segment::of_server(&self.real.place.data) else { return Ok(()) };
        let number = |name: &str| self.setting(name).ok()?.parse::<u64>().ok();
        let Some(mebibytes) = number("shared_memory_size") else { return Ok(()) };

        let huge_pages = match self.setting("huge_pages")?.as_str() {
            "on" => HugePages::On,
            "off" => HugePages::Off,
            _ => HugePages::Try,
        };
        // The size is rounded up, so a server that already runs with it could seem to need more.
        let bytes = mebibytes.saturating_sub(1) << 20;
        let huge_page_bytes = number("huge_page_size").unwrap_or(0) << 10;
        shared_memory::check(&Demand { bytes, huge_pages, huge_page_bytes }, held)
    }

    /// A scratch server starts with limits that are too low for the real one, or for its standbys.
    fn check_limits(&self) -> anyhow::Result<()> {
        // A survey does not know the number of instances.
        let standbys = self.real.policy.instances.saturating_sub(1).max(1);

        let mut slots = BTreeSet::from_iter(self.real.slots.iter().map(|slot| slot.name.clone()));
        for directory in aside::entries(&self.real.place.data.join("pg_replslot"), "")? {
            slots.insert(directory.file_name().unwrap_or_default().to_string_lossy().into_owned());
        }
        let of_members = slots.iter().filter(|name| name.starts_with(PREFIX)).count();
        let needed_slots = slots.len() + standbys.saturating_sub(of_members);

        for (name, minimum, purpose) in [
            ("max_connections", CONNECTIONS_MIN, "the agent and a few clients"),
            ("max_wal_senders", standbys + 2, "the standbys and a base backup"),
            (
                "max_replication_slots",
                needed_slots,
                "the existing and the permanent slots, and one for each standby",
            ),
        ] {
            let value: usize = self.setting(name)?.parse().unwrap_or(minimum);
            if value < minimum {
                bail!("{name}={value} is too low for {purpose}: use at least {minimum}");
            }
        }
        self.check_contents()
    }

    /// The real server refuses to start with settings that its logical slots or prepared transactions do not fit.
    fn check_contents(&self) -> anyhow::Result<()> {
        // A server that does not run has no primary role to lose by a failed start.
        let Ok(sql) = Connection::open(self.real, QUERY_TIME) else { return Ok(()) };
        let query = "select (select min(slot_name) from pg_replication_slots where slot_type = 'logical' and not temporary),
                            (select count(*) from pg_prepared_xacts)";
        let answer = sql.query(query, QUERY_TIME);
        sql.close();
        let Ok([logical_slot, prepared]) =
            <[String; 2]>::try_from(answer.unwrap_or_default().concat())
        else {
            return Ok(());
        };

        // From PostgreSQL 19, `replica` is enough. No server with WAL senders starts with a lower level.
        let needs_level = !logical_slot.is_empty() && self.installation.version < 19;
        if needs_level && self.setting("wal_level")? != "logical" {
            bail!(
                "the logical slot {logical_slot} needs wal_level=logical: drop all such slots first"
            );
        }
        let prepared: usize = prepared.parse().unwrap_or(0);
        if prepared > 0
            && self
                .setting("max_prepared_transactions")?
                .parse()
                .is_ok_and(|limit: usize| limit < prepared)
        {
            bail!(
                "max_prepared_transactions is too low for the {prepared} in pg_prepared_xacts: end those first"
            );
        }
        Ok(())
    }

    fn check_log_directory(&self) -> anyhow::Result<()> {
        let directory = PathBuf::from(self.setting("log_directory")?);
        if directory.is_relative() || directory.starts_with(&self.real.place.home) {
            return Ok(());
        }

        // The server creates only the last component.
        let existing = if directory.exists() { Some(&*directory) } else { directory.parent() };
        let is_writable = |path: &Path| eaccess(path, AccessFlags::W_OK).is_ok();
        if !existing.is_some_and(is_writable) && self.setting("logging_collector")? == "on" {
            bail!("the server cannot write to log_directory {}", directory.display());
        }
        Ok(())
    }
}

/// Fails if the running server would reject new sessions with the parameter `settings`.
fn check_sessions(config: &Config) -> anyhow::Result<()> {
    let mut settings = list::settings(&config.settings).map_err(|error| anyhow!(error))?;
    settings.retain(|(name, _)| {
        name == "session_preload_libraries" || name == "local_preload_libraries"
    });
    if settings.is_empty() {
        return Ok(());
    }

    let connect = |settings: &[(String, String)]| {
        Connection::local(config, &config.socket(), "postgres", settings, TIME_MAX)
            .map(Connection::close)
    };
    if let Err(error @ Error::Server { .. }) = connect(&settings)
        && connect(&[]).is_ok()
    {
        bail!("every new connection would fail with them: {error}");
    }
    Ok(())
}
