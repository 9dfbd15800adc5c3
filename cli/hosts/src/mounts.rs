//! A host's file system view. Runs in the host's new mount namespace.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};

use crate::config::HostConfig;
use crate::lossy::LossyDisk;
use crate::{Context, Error};

const NONE: Option<&str> = None;

fn tmpfs(at: &Path, mode: &str) -> Result<(), Error> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("tmpfs"), at, Some("tmpfs"), flags, Some(mode))
        .context(|| format!("mount a tmpfs on {}", at.display()))
}

fn bind(from: &Path, at: &Path) -> Result<(), Error> {
    mount(Some(from), at, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
        .context(|| format!("mount {} on {}", from.display(), at.display()))
}

/// Backing location of a persistent directory.
pub(crate) fn disk_directory(host_directory: &Path, target: &Path) -> PathBuf {
    host_directory.join("disk").join(target.strip_prefix("/").unwrap_or(target))
}

/// Mounts a private empty `/run` and `/dev/shm`, the persistent directories from the host's disk, and single
/// files over the machine's. All mounts stay within this namespace.
pub(crate) fn set_up(
    config: &HostConfig,
    host_directory: &Path,
    disks: &mut [LossyDisk],
) -> Result<(), Error> {
    // Keep the following mounts from propagating to the machine.
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)
        .context(|| "make the host's mounts private".into())?;
    for disk in disks {
        disk.mount()?;
    }

    let directories =
        config.persistent.iter().map(|target| (target, disk_directory(host_directory, target)));
    let mut directories: Vec<_> = directories.collect();
    // A mount hides any mounts below it, so mount outer directories first.
    directories.sort_by_key(|(target, _)| nearest(target).components().count());
    for (_, disk) in &directories {
        fs::create_dir_all(disk).context(|| format!("create {}", disk.display()))?;
    }
    // The work directory may be inside a directory that is about to be covered.
    let stash = Path::new("/dev/shm");
    tmpfs(stash, "mode=1777")?;
    let scratch = stash.join(".host");
    fs::create_dir(&scratch).context(|| "create a scratch directory".into())?;
    tmpfs(Path::new("/run"), "mode=755")?;
    for directory in ["/run/lock", "/run/resource-agents"] {
        fs::create_dir(directory).context(|| format!("create {directory}"))?;
    }
    let mut cover = Overlays { scratch, overlays: Vec::new(), directories: vec!["/run".into()] };
    for (target, disk) in &directories {
        if !target.is_dir() {
            cover.create_directory(target)?;
        }
        bind(disk, target)?;
        cover.overlays.push((*target).clone());
    }
    for (target, content) in &config.files {
        if target.is_file() {
            bind(content, target)?;
            continue;
        }
        if let Some(directory) = target.parent() {
            cover.create_directory(directory)?;
        }
        #[allow(clippy::disallowed_methods, reason = "the copy ends with the host")]
        fs::copy(content, target)
            .context(|| format!("copy {} to {}", content.display(), target.display()))?;
    }
    Ok(())
}

/// Creates missing directories without modifying the machine, by covering the nearest existing parent with an
/// overlay.
struct Overlays {
    scratch: PathBuf,
    /// Directories that are private to the host, recursively.
    overlays: Vec<PathBuf>,
    /// Directories that are private to the host, excluding their subdirectories.
    directories: Vec<PathBuf>,
}

impl Overlays {
    fn create_directory(&mut self, target: &Path) -> Result<(), Error> {
        let above = nearest(target);
        let is_ours = self.directories.iter().any(|directory| above == directory)
            || self.overlays.iter().any(|directory| above.starts_with(directory));
        if !is_ours {
            if above == Path::new("/") {
                let target = target.display();
                return Err(Error::Config(format!("no parent directory of {target} exists")));
            }
            let number = self.overlays.len() + self.directories.len();
            let scratch = self.scratch.join(number.to_string());
            if overlay(above, &scratch).is_ok() {
                self.overlays.push(above.to_owned());
            } else {
                bind_entries(above, &scratch)?;
                self.directories.push(above.to_owned());
            }
        }
        fs::create_dir_all(target).context(|| format!("create {}", target.display()))
    }
}

/// The directory itself, or its nearest existing parent.
fn nearest(directory: &Path) -> &Path {
    directory.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new("/"))
}

fn overlay(over: &Path, scratch: &Path) -> Result<(), Error> {
    let (upper, work) = (scratch.join("upper"), scratch.join("work"));
    for directory in [&upper, &work] {
        fs::create_dir_all(directory).context(|| format!("create {}", directory.display()))?;
    }
    let mode = fs::metadata(over).context(|| format!("read the metadata of {}", over.display()))?;
    let _ = fs::set_permissions(&upper, fs::Permissions::from_mode(mode.permissions().mode()));
    let layers = format!(
        "lowerdir={},upperdir={},workdir={}",
        over.display(),
        upper.display(),
        work.display()
    );
    let what = || format!("mount an overlay on {}", over.display());
    let with = |options: &str| {
        mount(Some("overlay"), over, Some("overlay"), MsFlags::empty(), Some(options))
    };
    with(&layers).or_else(|_| with(&format!("{layers},userxattr"))).context(what)
}

/// Fallback for kernels that deny unprivileged overlays: an empty directory into which each original entry is
/// mounted.
fn bind_entries(over: &Path, scratch: &Path) -> Result<(), Error> {
    let original = scratch.join("original");
    fs::create_dir_all(&original).context(|| format!("create {}", original.display()))?;
    bind(over, &original)?;
    tmpfs(over, "mode=755")?;
    let entries = fs::read_dir(&original).context(|| format!("list {}", over.display()))?;
    for entry in entries.flatten() {
        let (from, at) = (entry.path(), over.join(entry.file_name()));
        let Ok(kind) = entry.file_type() else { continue };
        let made = if kind.is_dir() {
            fs::create_dir(&at)
        } else if kind.is_symlink() {
            // Symbolic links are copied, not mounted.
            let copied = fs::read_link(&from).and_then(|to| std::os::unix::fs::symlink(to, &at));
            copied.context(|| format!("copy the link {}", at.display()))?;
            continue;
        } else {
            common_fs::volatile::create(&at).map(|_| ())
        };
        made.context(|| format!("create {}", at.display()))?;
        bind(&from, &at)?;
    }
    Ok(())
}
