//! The node's files during a switch: the backup, and the files that differ between the stacks.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use admin_base::dates::Date;
use admin_ops::shared::corosync_conf::CONF;
use anyhow::Context;
use common_fs::durable::{self, Access};
use membership_conf::Config;

use super::program::{command, output};

const DIRECTORY: &str = "/var/lib/systole-takeover";
/// A copy of this program, which outlasts the removal of its package.
pub(super) const PROGRAM: &str = "/var/lib/systole-takeover/systole";
pub(super) const LOG: &str = "/var/lib/systole-takeover/packages.log";
/// Says whether the old stack started at boot. It exists until the new stack has started.
const AT_BOOT: &str = "/var/lib/systole-takeover/at-boot";
pub(super) const CIB: &str = "/var/lib/pacemaker/cib/cib.xml";
pub(super) const INPUTS: &str = "/var/lib/pacemaker/pengine";

const SAVED: [&str; 10] = [
    "/etc/corosync",
    "/etc/pacemaker",
    "/etc/default/corosync",
    "/etc/default/pacemaker",
    "/etc/default/sbd",
    "/etc/sysconfig/corosync",
    "/etc/sysconfig/pacemaker",
    "/etc/sysconfig/sbd",
    "/var/lib/pacemaker/lrm/secrets",
    CIB,
];

pub(super) fn config() -> anyhow::Result<Config> {
    Ok(admin_bootstrap::files::read(Path::new(CONF))?.1)
}

pub(super) fn has_witness() -> bool {
    config().is_ok_and(|config| config.quorum.device.is_some())
}

/// Excludes other switches on this node while the result exists.
pub(super) fn lock() -> anyhow::Result<File> {
    const LOCK: &str = "/run/systole-takeover.lock";
    let file =
        common_fs::volatile::create(LOCK).with_context(|| format!("cannot create {LOCK}"))?;
    file.try_lock()
        .ok()
        .context("another 'systole takeover' is running on this node; wait for it")?;
    Ok(file)
}

pub(super) fn keep_program() -> anyhow::Result<()> {
    create_directory(DIRECTORY)?;
    write(PROGRAM, &fs::read("/proc/self/exe").context("cannot read this program")?, 0o700)
}

/// Returns the new directory.
pub(super) fn back_up(live_cib: &str) -> anyhow::Result<String> {
    let directory = format!("{DIRECTORY}/backup-{}", Date::now().epoch());
    create_directory(&directory)?;
    write(&format!("{directory}/live-cib.xml"), live_cib.as_bytes(), 0o600)?;
    let mut copy = command("cp", &["--archive", "--parents", "--target-directory", &directory]);
    // In any other directory, the `cp` of coreutils 9.1 does not find the parents of an absolute path.
    output(copy.current_dir("/").args(existing(&SAVED)), "")?;
    output(&mut command("sync", &["--file-system", &directory]), "")?;
    Ok(directory)
}

pub(super) fn at_boot() -> anyhow::Result<Option<bool>> {
    Ok(common_fs::read_optional(AT_BOOT)?.map(|text| text.trim() == "true"))
}

pub(super) fn set_at_boot(at_boot: Option<bool>) -> anyhow::Result<()> {
    match at_boot {
        Some(at_boot) => write(AT_BOOT, at_boot.to_string().as_bytes(), 0o600),
        None => removed(AT_BOOT, durable::remove(Path::new(AT_BOOT))),
    }
}

/// Leaves the files of a stopped Systole as Pacemaker expects them.
pub(super) fn hand_to_pacemaker() -> anyhow::Result<()> {
    // In a cluster that Systole has created, these belong to root.
    let mut chown = command("chown", &["--recursive", "hacluster:haclient"]);
    output(chown.args(existing(&["/var/lib/pacemaker/cib", INPUTS])), "")?;
    // Pacemaker only writes its drop-in when it starts a unit. Without one, systemd would stop the unit
    // before Pacemaker when the host shuts down.
    for directory in fs::read_dir("/run/systemd/system")?.flatten().map(|entry| entry.path()) {
        let [ours, theirs] =
            ["systole", "pacemaker"].map(|name| format!("{}/50-{name}.conf", directory.display()));
        if let Ok(text) = fs::read_to_string(&ours) {
            let text = text.replace("systole-remote.service", "pacemaker_remote.service");
            write(&theirs, text.replace("systole.service", "pacemaker.service").as_bytes(), 0o644)?;
            removed(&ours, fs::remove_file(&ours))?;
        }
    }
    // Pacemaker would create no permits.
    crm_host::guard::files::remove_all()?;
    // The recorded start parameters would be outdated at the next takeover.
    removed("/run/systole", fs::remove_dir_all("/run/systole"))
}

fn existing<'a>(paths: &'a [&'a str]) -> impl Iterator<Item = &'a Path> {
    paths.iter().map(Path::new).filter(|path| path.exists())
}

fn create_directory(path: &str) -> anyhow::Result<()> {
    let created = durable::create_directories(Path::new(path), 0o700);
    created.with_context(|| format!("cannot create {path}"))
}

fn write(path: &str, content: &[u8], mode: u32) -> anyhow::Result<()> {
    durable::replace(Path::new(path), content, Access::Mode(mode))
        .with_context(|| format!("cannot write {path}"))
}

fn removed(path: &str, result: std::io::Result<()>) -> anyhow::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.with_context(|| format!("cannot remove {path}")),
    }
}
