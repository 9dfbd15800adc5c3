//! I/O on one disk. Any call may block for as long as the storage hangs.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use nix::sys::stat::{major, minor};

use crate::layout::{
    Header, Invalid, Mail, SLOTS, Sector, Timeouts, name_in_slot, same_node, slot_of,
};

/// The size and alignment of reads: a multiple of any sector size.
const PAGE: usize = 4096;
/// Attempts to claim a slot when racing with another node.
const CLAIMS_MAX: usize = 10;

/// Why a disk cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An I/O error.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The disk has no valid header.
    #[error("{0}")]
    Invalid(#[from] Invalid),
    /// The path is neither a block device nor a file.
    #[error("not a block device")]
    NotADisk,
    /// The node has no slot.
    #[error("node {0} has no slot: it has never monitored this disk")]
    NoSlot(String),
    /// All slots are taken.
    #[error("no free slot: reinitialize the disk while no node is using it")]
    Full,
    /// The data read back differs from the data written.
    #[error("read-back verification of a write failed")]
    NotWritten,
    /// The disk was reinitialized.
    #[error(
        "the disk header or this node's slot has changed: restart all nodes that monitor the disk"
    )]
    Changed,
    /// The disks have different timeouts.
    #[error("the disk's timeouts differ from those of the first disk")]
    OtherTimeouts,
}

/// An aligned buffer for direct I/O.
#[repr(align(4096))]
struct Page([u8; PAGE]);

/// An open disk.
pub struct Disk {
    file: File,
    header: Header,
    page: Box<Page>,
    /// The disk offset of the data in `page`.
    page_at: Option<u64>,
}

/// Opens the disk with direct I/O, bypassing the page cache, which other hosts cannot see.
fn open(path: &Path) -> Result<File, Error> {
    let kind = fs::metadata(path)?.file_type();
    if !kind.is_block_device() && !kind.is_file() {
        return Err(Error::NotADisk);
    }
    let mut options = File::options();
    options.read(true).write(true).custom_flags(libc::O_SYNC | libc::O_DIRECT);
    Ok(options.open(path)?)
}

/// The disk's sector size. A regular file, which is only suitable for testing, has none.
fn sector_bytes(file: &File) -> Result<u32, Error> {
    let meta = file.metadata()?;
    if meta.is_file() {
        return Ok(512);
    }
    let device = format!("/sys/dev/block/{}:{}", major(meta.rdev()), minor(meta.rdev()));
    // For a partition, the value is in the parent disk's directory.
    let places = ["queue", "../queue"].map(|queue| format!("{device}/{queue}/logical_block_size"));
    let text = fs::read_to_string(&places[0]).or_else(|_| fs::read_to_string(&places[1]))?;
    text.trim().parse().map_err(|_| Error::Io(io::ErrorKind::InvalidData.into()))
}

impl Disk {
    /// Opens an initialized disk.
    ///
    /// # Errors
    /// If the disk cannot be read or has no header.
    pub fn open(path: &Path) -> Result<Disk, Error> {
        let file = open(path)?;
        let mut page = Box::new(Page([0; PAGE]));
        file.read_exact_at(&mut page.0, 0)?;
        let header = Header::decode(&page.0)?;
        Ok(Disk { file, header, page, page_at: None })
    }

    /// Initializes a disk, overwriting its first megabyte (with 512-byte sectors).
    ///
    /// # Errors
    /// If the disk cannot be written.
    pub fn create(path: &Path, timeouts: Timeouts) -> Result<Disk, Error> {
        let file = open(path)?;
        let mut uuid = [0; 16];
        getrandom::fill(&mut uuid).map_err(|error| io::Error::other(error.to_string()))?;
        // A random identifier: RFC 9562, section 5.4.
        uuid[6] = uuid[6] & 0x0f | 0x40;
        uuid[8] = uuid[8] & 0x3f | 0x80;
        let sector_bytes = sector_bytes(&file)?;
        let header = Header { minor: 1, slots: SLOTS, sector_bytes, timeouts, uuid };
        let mut disk = Disk { file, header, page: Box::new(Page([0; PAGE])), page_at: None };
        // Write the header last, so that the disk is not used before its slots exist.
        let end = u64::from(sector_bytes) * (1 + 2 * u64::from(SLOTS));
        for at in (0..end).step_by(PAGE) {
            let length = usize::try_from(end - at).unwrap_or(PAGE).min(PAGE);
            disk.file.write_all_at(&disk.page.0[..length], at)?;
        }
        disk.write(0, &header.encode())?;
        Ok(disk)
    }

    /// Gives these nodes the first slots of a new disk, so that they need not race for them.
    ///
    /// # Errors
    /// If the disk cannot be written.
    pub fn assign(&mut self, nodes: &[String]) -> Result<(), Error> {
        for (slot, node) in (0..self.header.slots).zip(nodes) {
            self.write(1 + 2 * u64::from(slot), &slot_of(node))?;
        }
        Ok(())
    }

    /// The header as it was when the disk was opened.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// All slots in use: number, node and message.
    ///
    /// # Errors
    /// If the disk cannot be read.
    pub fn slots(&mut self) -> Result<Vec<(u8, String, Mail)>, Error> {
        self.page_at = None;
        let mut found = Vec::new();
        for slot in 0..self.header.slots {
            if let Some(name) = name_in_slot(self.read(1 + 2 * u64::from(slot))?) {
                found.push((slot, name, Mail::decode(self.read(2 + 2 * u64::from(slot))?)));
            }
        }
        Ok(found)
    }

    /// Finds a node's slot.
    ///
    /// # Errors
    /// If the node has no slot or the disk cannot be read.
    pub fn find(&mut self, node: &str) -> Result<u8, Error> {
        self.page_at = None;
        for slot in 0..self.header.slots {
            let owner = name_in_slot(self.read(1 + 2 * u64::from(slot))?);
            if owner.is_some_and(|owner| same_node(&owner, node)) {
                return Ok(slot);
            }
        }
        Err(Error::NoSlot(node.to_owned()))
    }

    /// Finds or allocates a node's slot. Allocation takes `allocate_s`, to detect a race with another node
    /// for the same slot.
    ///
    /// # Errors
    /// If no slot is free or disk I/O fails.
    pub fn claim(&mut self, node: &str) -> Result<u8, Error> {
        for _ in 0..CLAIMS_MAX {
            match self.find(node) {
                Err(Error::NoSlot(_)) => {}
                other => return other,
            }
            let taken = self.slots()?;
            let free = (0..self.header.slots).find(|slot| taken.iter().all(|t| t.0 != *slot));
            let slot = free.ok_or(Error::Full)?;
            self.write(1 + 2 * u64::from(slot), &slot_of(node))?;
            sleep(Duration::from_secs(self.header.timeouts.allocate_s.into()));
        }
        Err(Error::Full)
    }

    /// Reads a slot's message after verifying that the disk is unchanged and the slot still belongs to
    /// `node`.
    ///
    /// # Errors
    /// If verification or the read fails.
    pub fn check(&mut self, slot: u8, node: &str) -> Result<Mail, Error> {
        self.page_at = None;
        let header = Header::decode(self.read(0)?)?;
        let owner = name_in_slot(self.read(1 + 2 * u64::from(slot))?);
        if header != self.header || !owner.is_some_and(|owner| same_node(&owner, node)) {
            return Err(Error::Changed);
        }
        Ok(Mail::decode(self.read(2 + 2 * u64::from(slot))?))
    }

    /// Reads a slot's message.
    ///
    /// # Errors
    /// If the disk cannot be read.
    pub fn mail(&mut self, slot: u8) -> Result<Mail, Error> {
        self.page_at = None;
        Ok(Mail::decode(self.read(2 + 2 * u64::from(slot))?))
    }

    /// Replaces a slot's message.
    ///
    /// # Errors
    /// If the disk cannot be written.
    pub fn put(&mut self, slot: u8, mail: &Mail) -> Result<(), Error> {
        self.write(2 + 2 * u64::from(slot), &mail.encode())
    }

    /// Reads one sector, from the cached page if possible.
    fn read(&mut self, sector: u64) -> Result<&[u8], Error> {
        let size = u64::from(self.header.sector_bytes);
        let (at, page) = (sector * size, PAGE as u64);
        let page_at = at - at % page;
        if self.page_at != Some(page_at) {
            self.page_at = None;
            // The last page may be cut off by the end of the disk.
            let end = size * (1 + 2 * u64::from(self.header.slots));
            let length = usize::try_from(end - page_at).unwrap_or(PAGE).min(PAGE);
            self.file.read_exact_at(&mut self.page.0[..length], page_at)?;
            self.page_at = Some(page_at);
        }
        let start = usize::try_from(at - page_at).unwrap_or_default();
        Ok(&self.page.0[start..start + self.header.sector_bytes as usize])
    }

    fn write(&mut self, sector: u64, content: &Sector) -> Result<(), Error> {
        self.page_at = None;
        let size = self.header.sector_bytes as usize;
        self.page.0[..size].fill(0);
        self.page.0[..content.len()].copy_from_slice(content);
        self.file.write_all_at(&self.page.0[..size], sector * size as u64)?;
        Ok(())
    }
}
