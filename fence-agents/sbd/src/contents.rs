//! Finds out what initializing a disk would destroy.

use std::fs::{self, File};
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::{FileExt, FileTypeExt, OpenOptionsExt};
use std::path::Path;

use crate::disk::{Disk, Error};

/// The slots take 2 MiB with large sectors. Some RAID and DRBD metadata is within this distance of the end.
const CHECKED_BYTES: usize = 2 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contents {
    Blank,
    /// An SBD disk, with slots for these nodes.
    Slots(Vec<String>),
    OtherData,
    /// It is mounted on this host, or part of another device.
    InUse,
}

impl Contents {
    /// # Errors
    /// If the disk cannot be read.
    pub fn of(path: &Path) -> Result<Contents, Error> {
        let kind = fs::metadata(path)?.file_type();
        if !kind.is_block_device() && !kind.is_file() {
            return Err(Error::NotADisk);
        }
        let mut file = match File::options().read(true).custom_flags(libc::O_EXCL).open(path) {
            Err(error) if error.raw_os_error() == Some(libc::EBUSY) => return Ok(Contents::InUse),
            opened => opened?,
        };
        if let Ok(mut disk) = Disk::open(path) {
            return Ok(Contents::Slots(
                disk.slots()?.into_iter().map(|(_, node, _)| node).collect(),
            ));
        }

        let size = file.seek(SeekFrom::End(0))?;
        let mut bytes = vec![0; usize::try_from(size).unwrap_or(usize::MAX).min(CHECKED_BYTES)];
        for offset in [0, size - bytes.len() as u64] {
            file.read_exact_at(&mut bytes, offset)?;
            if bytes.iter().any(|byte| *byte != 0) {
                return Ok(Contents::OtherData);
            }
        }
        Ok(Contents::Blank)
    }
}
