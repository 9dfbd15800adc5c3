//! The commands behind each [`Act`].

use std::fs::File;
use std::path::Path;

use common_fs::durable;
use common_selinux::labels;
use volume_workload::definition::FileSystem;
use volume_workload::job::Act;

use crate::programs::{run, run_in};
use crate::{module, superblock};

/// Where DRBD notes the size of each minor's disk.
const DRBD_STATE: &str = "/var/lib/drbd";
/// The block and sector size of a file system. With a smaller one, it could not be mounted on a disk with 4 KiB sectors.
const BLOCK: u64 = 4096;

pub(crate) fn perform(act: Act<'_>) -> Result<(), String> {
    match act {
        Act::CreateLogical { group, name, bytes, tag } => {
            let size = format!("{bytes}b");
            lvm(&["lvcreate", "--yes", "--name", name, "--size", &size, "--addtag", tag, group])
        }
        Act::ActivateLogical { device } => lvm(&["lvchange", "--activate=y", device]),
        Act::ExtendLogical { device, bytes } => {
            lvm(&["lvextend", "--size", &format!("{bytes}b"), device])
        }
        Act::RemoveLogical { device } => lvm(&["lvremove", "--yes", device]),

        // Without --force, wipefs leaves the partition table in a partition.
        Act::Wipe { device } => {
            run("wipefs", &["--all", "--force", device])?;
            superblock::wipe(device).map_err(|error| format!("cannot wipe {device}: {error}"))?;
            sync(device)
        }
        Act::CreateMetadata { minor, device } => {
            let peers: &[&str] = if module::is_drbd_9() { &["1"] } else { &[] };
            drbdmeta(minor, device, &[&["create-md"], peers].concat())
        }
        Act::Mark { minor, device, mark } => {
            drbdmeta(minor, device, &["write-dev-uuid", &format!("{mark:X}")])
        }
        Act::ChangeMark { device, mark } => superblock::set_uuid(device, mark)
            .map_err(|error| format!("cannot mark {device}: {error}")),
        Act::DeclareCurrent { name, is_outdated } => declare_current(name, is_outdated),
        Act::TrackMetadata { name, minor } => {
            run("drbdadm", &["check-resize", name])?;
            sync(&format!("{DRBD_STATE}/drbd-minor-{minor}.lkbd"))?;
            sync(DRBD_STATE)
        }
        Act::DeclareInSync { name } => {
            drbdadm(&["new-current-uuid", "--clear-bitmap", &format!("{name}/0")])
        }
        // The new space holds nothing yet, so it needs no sync.
        Act::GrowDrbd { name } => drbdadm(&["--", "--assume-clean", "resize", name]),

        Act::MakeFileSystem { device, kind, bytes } => make_file_system(device, kind, bytes),
        Act::GrowFileSystem { device, directory, kind, bytes } => {
            match kind {
                FileSystem::Ext4 => run("resize2fs", &[device, &format!("{}K", bytes / 1024)]),
                FileSystem::Xfs => {
                    run("xfs_growfs", &["-D", &(bytes / BLOCK).to_string(), directory])
                }
            }?;
            sync_file_system(directory)
        }
        Act::Label { path, like } => label(path, like),
        Act::CopyDirectory { from, to } => copy_directory(from, to),
        Act::Rename { from, to } => durable::rename(Path::new(from), Path::new(to))
            .map_err(|error| format!("cannot rename {from} to {to}: {error}")),
        Act::MakeDirectory { path } => durable::create_directories(Path::new(path), 0o755)
            .map_err(|error| format!("cannot create {path}: {error}")),
        Act::RemoveDirectory { path } => {
            std::fs::remove_dir(path).map_err(|error| format!("cannot remove {path}: {error}"))?;
            sync(&format!("{}/", path.rsplit_once('/').unwrap_or_default().0))
        }
    }
}

/// With `--force`, DRBD 8.4 begins two data generations at once, and forgets the one that it shares with its peer. The
/// peer would return as a split brain, even without newer writes. Only an outdated copy needs that option: for a
/// consistent one, it is enough that the fence handler finds its constraint. With DRBD 9 it would not find it.
fn declare_current(name: &str, is_outdated: bool) -> Result<(), String> {
    if is_outdated || module::is_drbd_9() {
        drbdadm(&["primary", "--force", name])?;
    } else {
        drbdadm(&["primary", name])?;
    }
    drbdadm(&["secondary", name])
}

fn lvm(arguments: &[&str]) -> Result<(), String> {
    run("lvm", arguments).map(drop)
}

fn drbdadm(arguments: &[&str]) -> Result<(), String> {
    run("drbdadm", arguments).map(drop)
}

/// `drbdadm create-md` would need the configuration file, and would report the use to DRBD's makers.
fn drbdmeta(minor: u32, device: &str, command: &[&str]) -> Result<(), String> {
    let format = if module::is_drbd_9() { "v09" } else { "v08" };
    run(
        "drbdmeta",
        &[&["--force", &minor.to_string(), format, device, "internal"], command].concat(),
    )?;
    sync(device)
}

fn sync(path: &str) -> Result<(), String> {
    File::open(path)
        .and_then(|file| file.sync_all())
        .map_err(|error| format!("cannot sync {path}: {error}"))
}

fn sync_file_system(path: &str) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("cannot sync {path}: {error}");
    nix::unistd::syncfs(File::open(path).map_err(failed)?).map_err(|error| failed(error.into()))
}

/// Without a discard, which could take minutes, and would hold up a demotion meanwhile.
fn make_file_system(device: &str, kind: FileSystem, bytes: u64) -> Result<(), String> {
    match kind {
        FileSystem::Ext4 => {
            let size = format!("{}k", bytes / 1024);
            run("mkfs.ext4", &["-q", "-b", &BLOCK.to_string(), "-E", "nodiscard", device, &size])
        }
        FileSystem::Xfs => {
            let block = format!("size={BLOCK}");
            let size = format!("size={bytes}");
            run("mkfs.xfs", &["-q", "-K", "-b", &block, "-s", &block, "-d", &size, device])
        }
    }?;
    sync(device)
}

/// The top directory of a new file system has no label, so no confined service could use it or anything in it.
fn label(path: &str, like: &str) -> Result<(), String> {
    if !common_selinux::is_enabled() {
        return Ok(());
    }

    // The policy's label is the one that `restorecon` would keep. It has none for some paths, as deep in `/mnt`.
    let label = match run("matchpathcon", &["-n", "-m", "dir", like]) {
        Ok(found) if found.contains(':') => Ok(found.trim().to_owned()),
        _ => labels::of(Path::new(like)),
    };
    label
        .and_then(|label| labels::set(Path::new(path), &label))
        .map_err(|error| format!("cannot give the volume the SELinux label of {like}: {error}"))?;
    sync(path)
}

/// The copy works in `to`. So the `Filesystem` agent finds and ends it when it has to unmount, and nothing is ever
/// written to the directory below the mount.
fn copy_directory(from: &str, to: &str) -> Result<(), String> {
    std::env::set_current_dir(to).map_err(|error| format!("cannot enter {to}: {error}"))?;
    run_in(
        Path::new("."),
        "cp",
        &["--archive", "--remove-destination", &format!("{from}/."), "."],
    )?;
    sync_file_system(".")
}
