//! Sets up the host environment of a case.

use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, bail};
use nix::mount::{MsFlags, mount};
use tests_lab::{Bmc, Lab};

/// The directory for the mock agents, which is on the search path for fence agents.
const AGENTS: &str = "/usr/local/sbin";
/// The mock fence agent, and the aliases that select other capabilities.
const FENCE: (&str, &[&str]) = (
    include_str!("../agents/fence_dummy"),
    &["fence_dummy", "fence_dummy_auto_unfence", "fence_dummy_no_reboot", "fence_dummy_no_on"],
);

/// The init script directory, and the name and text of its only script.
const INIT: (&str, &str, &str) = ("/etc/init.d", "LSBDummy", include_str!("../agents/LSBDummy"));

/// The name of the mock unit, a template, and its text. Cases kill its process by that name.
const UNIT: (&str, &str) = (
    "pacemaker-cts-dummyd@.service",
    "[Service]\nExecStart=@/bin/sleep pacemaker-cts-dummyd infinity\n",
);
/// The unit's directory on a host without systemd, for cases that only list it.
const UNITS: &str = "/run/systemd/system";

/// Runs its arguments once systemd has finished booting.
const AFTER_BOOT: &str = "until systemctl --quiet is-active multi-user.target 2>/dev/null; do sleep 0.1; done; exec \"$@\"";
/// Timeout of a case on a host with systemd, including the boot.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// Symlinks the binary under the names of all tools and daemons, and writes the schemas.
pub(crate) fn link_tools(systole: &Path, directory: &Path) -> anyhow::Result<()> {
    let names = Command::new(systole).arg("--tool-names").output().context("cannot run systole")?;
    for name in String::from_utf8_lossy(&names.stdout).lines() {
        symlink(systole, directory.join(name))?;
    }
    let schemas = directory.join("schemas");
    fs::create_dir(&schemas)?;
    let written = Command::new(systole).args(["cib", "schemas"]).arg(&schemas).status()?;
    if !written.success() {
        bail!("the schemas could not be written ({written})");
    }
    Ok(())
}

/// Runs a command on a new host with systemd as PID 1; returns whether it succeeded, and its output.
pub(crate) fn run_with_systemd(words: &[OsString]) -> anyhow::Result<(bool, String)> {
    let lab = Lab::builder("daemons", 1).bmc(Bmc::None).only_systemd();
    let lab = lab.unit(UNIT.0, UNIT.1).build()?;
    lab.power_on_nodes()?;
    let mut command = ["sh", "-c", AFTER_BOOT, "sh"].map(OsString::from).to_vec();
    command.extend_from_slice(words);
    let done = lab.exec(&lab.nodes()[0], &command, TIME_LIMIT)?;
    Ok((done.success(), done.stdout + &done.stderr))
}

/// Installs the mock agents in this process's private mount namespace, and mounts an empty `/run` unless
/// systemd uses it.
pub(crate) fn prepare(has_systemd: bool) -> anyhow::Result<()> {
    if !has_systemd {
        cover("/run")?;
        fs::create_dir_all(UNITS)?;
        fs::write(Path::new(UNITS).join(UNIT.0), UNIT.1)?;
    }
    cover(AGENTS)?;
    cover(INIT.0)?;
    let (script, names) = FENCE;
    names.iter().try_for_each(|name| write_script(AGENTS, name, script))?;

    // The fencer would prefer the agent of the same name from the package `fence-agents`.
    for name in names {
        let installed = Path::new("/usr/sbin").join(name);
        if installed.exists() {
            let mock = Path::new(AGENTS).join(name);
            mount(Some(&mock), &installed, None::<&str>, MsFlags::MS_BIND, None::<&str>)
                .with_context(|| format!("cannot hide {}", installed.display()))?;
        }
    }

    write_script(INIT.0, INIT.1, INIT.2)
}

/// Mounts an empty directory over `directory`.
fn cover(directory: &str) -> anyhow::Result<()> {
    mount(Some("tmpfs"), directory, Some("tmpfs"), MsFlags::empty(), None::<&str>)
        .with_context(|| format!("cannot mount anything at {directory}"))
}

fn write_script(directory: &str, name: &str, script: &str) -> anyhow::Result<()> {
    let path = Path::new(directory).join(name);
    fs::write(&path, script)?;
    Ok(fs::set_permissions(&path, Permissions::from_mode(0o755))?)
}
