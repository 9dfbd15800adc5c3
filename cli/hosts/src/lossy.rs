//! Directories that lose their unsynced writes in a power cut. Needs root, `losetup` and `mkfs.ext4`.
//!
//! Each is a separate ext4 image, because on one file system any fsync also commits earlier renames. The image is
//! mounted only in the host's namespace. A descriptor keeps it from being unmounted, and so flushed, when the
//! host ends. Sectors are never torn or reordered.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use nix::mount::{MsFlags, mount};

use crate::{Context, Error};

/// The size of an image, which is a sparse file.
const SIZE: &str = "4G";
/// Turns off the flushes with which ext4 hides a missing fsync.
const OPTIONS: &str = "commit=600,noauto_da_alloc,noinit_itable";
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`.
const WITHOUT_FLUSH: u32 = 2;
const RELEASE_MAX: Duration = Duration::from_secs(60);

nix::ioctl_read!(shut_down, b'X', 125, u32);
nix::ioctl_readwrite!(freeze, b'X', 119, i32);
nix::ioctl_readwrite!(thaw, b'X', 120, i32);

/// A fault of a lossy disk. It ends when the host is powered off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// Ends a hang.
    None,
    /// Every write blocks, and the writing process cannot be killed.
    Hung,
    /// Every access fails with an I/O error.
    Failing,
}

/// An image on a loop device.
pub(crate) struct LossyDisk {
    directory: PathBuf,
    device: PathBuf,
    /// The root directory, once mounted.
    root: Option<File>,
}

/// The image that replaces a backing directory.
fn image_of(directory: &Path) -> PathBuf {
    directory.with_added_extension("img")
}

impl LossyDisk {
    /// Attaches the image of a backing directory. A missing image is created with the directory's files.
    pub(crate) fn attach(directory: &Path) -> Result<LossyDisk, Error> {
        fs::create_dir_all(directory).context(|| format!("create {}", directory.display()))?;
        let directory = directory.canonicalize().context(|| "resolve a disk's path".into())?;
        let image = image_of(&directory);
        if !image.exists() {
            let options = ["-q", "-E", "lazy_journal_init", "-d"];
            run(Command::new("mkfs.ext4").args(options).arg(&directory).arg(&image).arg(SIZE))?;
        }

        let device = run(Command::new("losetup").args(["--find", "--show"]).arg(&image))?;
        Ok(LossyDisk { directory, device: device.trim().into(), root: None })
    }

    /// Covers the backing directory. Runs in the host's mount namespace.
    pub(crate) fn mount(&mut self) -> Result<(), Error> {
        let what = || format!("mount {}", self.device.display());
        mount(Some(&self.device), &self.directory, Some("ext4"), MsFlags::empty(), Some(OPTIONS))
            .context(what)?;

        // A shutdown must never reach one of the machine's own file systems.
        let root = File::open(&self.directory).context(what)?;
        assert_eq!(
            root.metadata().context(what)?.dev(),
            self.device.metadata().context(what)?.rdev()
        );
        self.root = Some(root);
        Ok(())
    }

    /// Frees the loop device as soon as it is not mounted, even if this process is killed.
    pub(crate) fn detach_when_unused(&self) -> Result<(), Error> {
        run(Command::new("losetup").arg("--detach").arg(&self.device)).map(drop)
    }

    pub(crate) fn set_fault(&self, fault: DiskFault) -> Result<(), Error> {
        let Some(root) = &self.root else { return Ok(()) };
        let mut unused = 0;
        let mut flags = WITHOUT_FLUSH;

        // SAFETY: the descriptor is open, and the kernel accesses at most the integer.
        let result = unsafe {
            match fault {
                DiskFault::None => thaw(root.as_raw_fd(), &raw mut unused),
                DiskFault::Hung => freeze(root.as_raw_fd(), &raw mut unused),
                DiskFault::Failing => shut_down(root.as_raw_fd(), &raw mut flags),
            }
        };
        let was_not_hung = fault == DiskFault::None && result == Err(nix::errno::Errno::EINVAL);
        if was_not_hung {
            return Ok(());
        }
        result.map(drop).context(|| format!("set {} to {fault:?}", self.device.display()))
    }

    /// Discards the unsynced writes of a host that has ended, and waits until the image is free.
    pub(crate) fn cut_power(mut self) -> Result<(), Error> {
        self.set_fault(DiskFault::Failing)?;
        self.root = None;

        let began = Instant::now();
        while self.is_attached() {
            if began.elapsed() > RELEASE_MAX {
                return Err(Error::system(
                    format!("release {}", self.device.display()),
                    nix::errno::Errno::EBUSY,
                ));
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    fn is_attached(&self) -> bool {
        let device = Path::new("/sys/block").join(self.device.file_name().unwrap_or_default());
        let backing = fs::read_to_string(device.join("loop/backing_file")).unwrap_or_default();
        Path::new(backing.trim_end()) == image_of(&self.directory)
    }
}

fn run(command: &mut Command) -> Result<String, Error> {
    let output = command.output().context(|| format!("run {command:?}"))?;
    if !output.status.success() {
        let reason = String::from_utf8_lossy(&output.stderr).into_owned();
        return Err(Error::system(format!("run {command:?}"), std::io::Error::other(reason)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
