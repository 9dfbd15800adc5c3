//! Prepares the host for an instance.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::{
    DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown, lchown,
};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use common_fs::durable::{self, Access};
use nix::sys::stat::{Mode, umask};

use crate::config::{Config, Place};
use crate::journal::Journal;
use crate::{confinement, control, processes};
use resource_agents_agents::ocf::Context;

/// Prefix of the line that the agent maintains in `~/.postgresqlrc`.
const RC_COMMENT: &str =
    "# Written by Systole, so that psql finds its database. Remove this line to keep changes.\n";

/// The daemon's state directory, which has the node's CIB.
const STATE_DIRECTORY: &str = "/var/lib/pacemaker";

/// Opens the database's directory beside the node's CIB, and gives it to the server's user. That user cannot
/// enter its parent, so the descriptor is its only access. Call this before [`prepare`].
pub(super) fn open_node_directory(place: &Place) -> anyhow::Result<File> {
    let parent = Path::new(STATE_DIRECTORY).join("databases");
    let directory = parent.join(&place.id);

    let open = || -> anyhow::Result<File> {
        // The user could redirect root with a link in any directory of its own.
        let owner = fs::metadata(STATE_DIRECTORY)?.uid();
        ensure!(owner != place.user.uid.as_raw(), "{STATE_DIRECTORY} belongs to the server's user");

        durable::create_directories(&directory, 0o700)?;
        let flags = libc::O_DIRECTORY | libc::O_NOFOLLOW;
        let opened = File::options().read(true).custom_flags(flags).open(&directory)?;
        fchown(&opened, Some(place.user.uid.as_raw()), Some(place.user.gid.as_raw()))?;
        Ok(opened)
    };
    open().with_context(|| format!("cannot use {}", directory.display()))
}

/// Performs the privileged setup and switches to the server's user. Returns the control socket, which only
/// root can use.
pub(super) fn prepare(context: &Context, config: &Config) -> anyhow::Result<UnixListener> {
    let (place, socket) = (&config.place, control::path(context));
    // Child programs inherit the umask.
    umask(Mode::from_bits_truncate(0o077));
    // A process started as /proc/self/exe would otherwise have a meaningless name.
    nix::sys::prctl::set_name(c"systole")?;
    let _ = fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket)
        .with_context(|| format!("cannot create {}", socket.display()))?;
    for (directory, mode) in [(&config.socket_dir, 0o2775), (&place.user.dir, 0o700)] {
        create_for_user(config, directory, mode)?;
    }
    // Root must not follow symlinks in the user's directories.
    let creates_data = !place.data.starts_with(&place.user.dir) && !place.data.exists();
    if creates_data {
        create_for_user(config, &place.data, 0o700)?;
    }
    processes::become_user(&place.user)?;
    if creates_data {
        confinement::label_for_server(place, &place.data);
    }
    let logs = place.home.join("log");
    durable::create_directories(&logs, 0o700)
        .with_context(|| format!("cannot create {}", logs.display()))?;
    Ok(listener)
}

fn create_for_user(config: &Config, directory: &Path, mode: u32) -> anyhow::Result<()> {
    let user = &config.place.user;
    let create = || -> std::io::Result<()> {
        let missing: Vec<&Path> = directory.ancestors().take_while(|path| !path.exists()).collect();
        for path in missing.into_iter().rev() {
            DirBuilder::new().mode(0o700).create(path)?;
            durable::sync_directory(path.parent().unwrap_or(path))?;
            fs::set_permissions(
                path,
                fs::Permissions::from_mode(if path == directory { mode } else { 0o755 }),
            )?;
            if path == directory {
                lchown(path, Some(user.uid.as_raw()), Some(user.gid.as_raw()))?;
            }
        }
        Ok(())
    };

    // The user could redirect root with a link in any directory of its own.
    let is_users =
        |path: &Path| path.metadata().is_ok_and(|found| found.uid() == user.uid.as_raw());
    let created = if directory.ancestors().any(is_users) {
        crate::untrusted::as_user(user, create)?
    } else {
        create()
    };
    created.with_context(|| format!("cannot create {}", directory.display()))
}

/// The path of `.postgresqlrc`, and the header that marks it as this database's.
fn rc_file(config: &Config) -> (PathBuf, String) {
    (config.place.user.dir.join(".postgresqlrc"), format!("{RC_COMMENT}# {}\n", config.place.id))
}

/// Lets `psql` find Debian's own instance again.
pub(super) fn withdraw(config: &Config) {
    let (rc, header) = rc_file(config);
    if fs::read_to_string(&rc).is_ok_and(|text| text.starts_with(&header)) {
        let _ = fs::remove_file(rc);
    }
}

/// Makes Debian's tools cooperate: `psql` finds this server, and an adopted instance is not started at boot.
pub(super) fn integrate(config: &Config, version: u32, journal: &Journal) {
    let (rc, header) = rc_file(config);
    // The wrapper only uses the version to choose the client.
    let installed = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let installed = installed.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let client = installed.max_by_key(|found| (*found == version, *found));
    let is_ours = fs::read_to_string(&rc).map_or(!rc.exists(), |text| text.starts_with(&header));
    let mut results = Vec::new();
    if let Some(client) = client.filter(|_| is_ours) {
        results.push(durable::replace(
            &rc,
            format!("{header}{client} {}:{} *\n", config.socket_dir.display(), config.port),
            Access::KeptOr(0o600),
        ));
    }
    let start = config.base_file().with_file_name("start.conf");
    if fs::read_to_string(&start).is_ok_and(|text| text.lines().any(|line| line.trim() == "auto")) {
        journal.note(&format!("setting {} to 'manual'", start.display()));
        results.push(durable::replace(
            &start,
            "# Systole starts this instance.\nmanual\n",
            Access::KeptOr(0o644),
        ));
    }
    for error in results.into_iter().filter_map(Result::err) {
        journal.note(&format!("cannot configure Debian's tools: {error}"));
    }
}
