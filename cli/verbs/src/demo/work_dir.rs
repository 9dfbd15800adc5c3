//! The demo's work directory: host configuration and output.

use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};

use admin_bootstrap::files::{new_key, write_key};
use anyhow::Context;
use cli_hosts::HostConfig;
use nix::fcntl::{Flock, FlockArg};

use super::NODES;

/// Directory name prefix; the process id follows.
const PREFIX: &str = "systole-demo-";

/// Work directory of one run.
pub(super) struct WorkDir {
    pub(super) path: PathBuf,
    /// Locks the directory during the run; it is removed afterwards. None for a user-specified directory.
    lock: Option<Flock<File>>,
}

impl WorkDir {
    /// Uses the user-specified directory, which is kept. Otherwise removes the directories of crashed runs
    /// and creates a temporary one.
    pub(super) fn new(named: Option<&Path>) -> anyhow::Result<WorkDir> {
        if let Some(path) = named {
            fs::create_dir_all(path)
                .with_context(|| format!("cannot create {}", path.display()))?;
            let path = path.canonicalize().context("cannot resolve the directory's path")?;
            return Ok(WorkDir { path, lock: None });
        }
        let parent = std::env::temp_dir();
        sweep(&parent);
        let path = parent.join(format!("{PREFIX}{}", std::process::id()));
        let what =
            || format!("cannot create {} (set TMPDIR to use another location)", path.display());
        DirBuilder::new().mode(0o700).create(&path).with_context(what)?;
        let lock = lock(&path).context("the demo's directory is in use")?;
        Ok(WorkDir { path, lock: Some(lock) })
    }
}

impl Drop for WorkDir {
    fn drop(&mut self) {
        if self.lock.is_some() {
            // The hosts have exited, so their files are no longer needed.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

fn lock(directory: &Path) -> Option<Flock<File>> {
    let file = File::open(directory).ok()?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).ok()
}

/// Removes directories left by killed runs. Their hosts exited with them.
fn sweep(parent: &Path) {
    let user = nix::unistd::geteuid().as_raw();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let is_demo = entry.file_name().to_string_lossy().starts_with(PREFIX);
        // Does not follow symbolic links.
        let is_ours = entry.metadata().is_ok_and(|data| data.is_dir() && data.uid() == user);
        if is_demo && is_ours && lock(&entry.path()).is_some() {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// Removes the files of an earlier run from a user-specified directory.
pub(super) fn clear(work: &Path) -> anyhow::Result<()> {
    for name in NODES {
        match fs::remove_dir_all(work.join(name).join("state")) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(error).context("cannot remove an earlier run's state");
            }
            _ => {}
        }
    }
    Ok(())
}

/// A host that runs the daemon.
pub(super) fn node(name: &str, work: &Path, exe: &Path) -> HostConfig {
    let exe = exe.to_string_lossy();
    let config = work.join("corosync.conf");
    let state = work.join(name).join("state");
    let command = [
        &exe,
        "daemon",
        "--config",
        &config.to_string_lossy(),
        "--state-dir",
        &state.to_string_lossy(),
        "--node",
        name,
    ];
    let mut host = HostConfig::new(name, &command);
    let bin = work.join("bin");
    for (key, value) in &mut host.env {
        if key == "PATH" {
            let mut path = bin.clone().into_os_string();
            path.push(":");
            path.push(&*value);
            *value = path;
        }
    }
    host.env.push(("HA_SBIN_DIR".into(), bin.into_os_string()));
    // Keep the demo out of the machine's logs.
    host.env.push(("PCMK_logfile".into(), "none".into()));
    host.env.push(("PCMK_logfacility".into(), "none".into()));
    host
}

/// Writes `corosync.conf` and the key, shared by all hosts.
pub(super) fn write_configuration(work: &Path) -> anyhow::Result<()> {
    let mut nodes = String::new();
    for (n, name) in (1..).zip(NODES) {
        nodes.push_str(&format!(
            "    node {{\n        nodeid: {n}\n        name: {name}\n        ring0_addr: 10.77.0.{n}\n    }}\n"
        ));
    }
    let key = work.join("authkey");
    let text = format!(
        "totem {{\n    version: 2\n    cluster_name: demo\n    transport: knet\n    keyfile: {}\n}}\n\
         nodelist {{\n{nodes}}}\nquorum {{\n    provider: corosync_votequorum\n}}\nlogging {{\n    \
         to_syslog: no\n}}\n",
        key.display()
    );
    common_fs::volatile::write(work.join("corosync.conf"), text)
        .context("cannot write corosync.conf")?;
    write_key(&key, &new_key()?)
}

/// Links the compatible tools under their usual names, for agents.
pub(super) fn link_tools(work: &Path, exe: &Path, names: &[&str]) -> anyhow::Result<()> {
    fs::create_dir_all(work.join("bin")).context("cannot create the directory for the tools")?;
    for name in names {
        match symlink(exe, work.join("bin").join(name)) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                return Err(error).with_context(|| format!("cannot link {name}"));
            }
            _ => {}
        }
    }
    Ok(())
}
