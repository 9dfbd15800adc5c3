//! Disks of this host: their paths, and the ioctl that sends them commands.

use std::fs::{File, Metadata, OpenOptions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::kernel;
use crate::request::{Reply, Request};
use crate::reserve::Disk;
use crate::scsi::{RESPONSE_BYTES_MAX, Response, encode};

/// Retry delay for a busy disk.
const PAUSE: Duration = Duration::from_millis(100);
const SENSE_BYTES: u8 = 32;

/// The states of a SCSI disk and of an NVMe controller that accept commands.
const USABLE: [&str; 2] = ["running", "live"];

/// Maximum nesting of stacked devices.
const DEPTH_MAX: u32 = 4;

/// The disks behind a device file: the paths of a multipath device, the disk of a partition, or the
/// device itself.
pub(crate) fn paths(device: &Path) -> Result<Vec<PathBuf>, String> {
    let found = std::fs::metadata(device).map_err(|error| error.to_string())?;
    if !found.file_type().is_block_device() {
        return Err("not a block device".to_owned());
    }
    match known(&found).canonicalize() {
        Ok(known) if known.join("dm").exists() || known.join("partition").exists() => {
            disks(&known, DEPTH_MAX)
        }
        _ => Ok(vec![device.to_owned()]),
    }
}

/// A device's sysfs directory.
pub(crate) fn known(device: &Metadata) -> PathBuf {
    let (major, minor) = (libc::major(device.rdev()), libc::minor(device.rdev()));
    PathBuf::from(format!("/sys/dev/block/{major}:{minor}"))
}

/// Like `paths`, for a sysfs directory.
fn disks(known: &Path, depth: u32) -> Result<Vec<PathBuf>, String> {
    if known.join("partition").exists() {
        return disks(known.parent().unwrap_or(known), depth);
    }
    let Ok(mapped) = std::fs::read_to_string(known.join("dm/uuid")) else {
        let name = known.file_name().unwrap_or_default();
        return Ok(vec![Path::new("/dev").join(name)]);
    };
    // Anything else may be spread over several disks.
    if !mapped.starts_with("mpath-") && !mapped.contains("-mpath-") || depth == 0 {
        return Err("not a disk or multipath device: specify the underlying disks".into());
    }
    let below = std::fs::read_dir(known.join("slaves")).map_err(|error| error.to_string())?;
    let mut all = Vec::new();
    for entry in below.flatten() {
        let below = entry.path().canonicalize().map_err(|error| error.to_string())?;
        all.extend(disks(&below, depth - 1)?);
    }
    all.sort();
    if all.is_empty() { Err("the device has no remaining paths".to_owned()) } else { Ok(all) }
}

/// An open path to a disk.
pub(crate) struct OpenPath {
    file: File,
    /// The namespace id, for NVMe.
    namespace: Option<u32>,
    timeout: Duration,
}

impl OpenPath {
    /// Opens a path with a per-command `timeout`. It is opened read-only, which suffices for root, because
    /// udev re-probes a disk that was opened for writing.
    ///
    /// # Errors
    /// If the path does not work.
    pub(crate) fn new(path: &Path, timeout: Duration) -> Result<OpenPath, String> {
        let open = || {
            let file = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
            let found = file.metadata()?;
            Ok((file, found))
        };
        let (file, found) = open().map_err(|error: std::io::Error| error.to_string())?;
        // Commands to a blocked path ignore their timeout and wait until the transport fails.
        match std::fs::read_to_string(known(&found).join("device/state")) {
            Ok(state) if !USABLE.contains(&state.trim()) => {
                Err(format!("the device is {}", state.trim()))
            }
            _ => Ok(OpenPath { namespace: kernel::namespace(&file), file, timeout }),
        }
    }
}

impl Disk for OpenPath {
    fn send(&mut self, request: &Request) -> Result<Reply, String> {
        match self.namespace {
            Some(namespace) => kernel::send(&self.file, namespace, request, self.timeout),
            None => self.send_by_scsi(request),
        }
    }

    fn registers_each_path(&self) -> bool {
        self.namespace.is_none()
    }

    fn pause(&mut self) {
        std::thread::sleep(PAUSE);
    }
}

impl OpenPath {
    fn send_by_scsi(&self, request: &Request) -> Result<Reply, String> {
        let (command, mut data) = encode(request);
        let outward = !data.is_empty();
        if !outward {
            data = vec![0; usize::from(RESPONSE_BYTES_MAX)];
        }
        let timeout_ms = u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX);
        let mut sense = vec![0; usize::from(SENSE_BYTES)];
        let done = sg_io(&self.file, &command, &mut data, outward, &mut sense, timeout_ms)?;
        data.truncate(data.len().saturating_sub(done.left));
        sense.truncate(done.sense);
        if outward {
            data.clear();
        }
        Ok(Response { status: done.status, sense, data }.reply(request))
    }
}

/// The kernel's result for a command.
struct Done {
    status: u8,
    /// Bytes of sense data.
    sense: usize,
    /// Bytes of the response that are missing.
    left: usize,
}

/// `struct sg_io_hdr` of `scsi/sg.h`.
#[repr(C)]
struct Header {
    interface: libc::c_int,
    direction: libc::c_int,
    command_length: u8,
    sense_length_max: u8,
    segments: u16,
    data_length: u32,
    data: *mut libc::c_void,
    command: *const u8,
    sense: *mut u8,
    timeout_ms: u32,
    flags: u32,
    id: libc::c_int,
    user: *mut libc::c_void,
    status: u8,
    masked_status: u8,
    message_status: u8,
    sense_length: u8,
    host_status: u16,
    driver_status: u16,
    data_left: libc::c_int,
    duration_ms: u32,
    info: u32,
}

const SG_IO: libc::c_ulong = 0x2285;
const TO_DEVICE: libc::c_int = -2;
const FROM_DEVICE: libc::c_int = -3;
/// The command timed out.
const HOST_TIMED_OUT: u16 = 3;
/// The sense data is valid, which is not an error of the driver.
const DRIVER_SENSE: u16 = 8;

/// Sends one command, and waits for the response. An error means that the disk was not reached.
fn sg_io(
    file: &File,
    command: &[u8; 10],
    data: &mut [u8],
    outward: bool,
    sense: &mut [u8],
    timeout_ms: u32,
) -> Result<Done, String> {
    let mut header = Header {
        interface: libc::c_int::from(b'S'),
        direction: if outward { TO_DEVICE } else { FROM_DEVICE },
        command_length: 10,
        sense_length_max: u8::try_from(sense.len()).unwrap_or(u8::MAX),
        segments: 0,
        data_length: u32::try_from(data.len()).unwrap_or(0),
        data: data.as_mut_ptr().cast(),
        command: command.as_ptr(),
        sense: sense.as_mut_ptr(),
        timeout_ms,
        flags: 0,
        id: 0,
        user: std::ptr::null_mut(),
        status: 0,
        masked_status: 0,
        message_status: 0,
        sense_length: 0,
        host_status: 0,
        driver_status: 0,
        data_left: 0,
        duration_ms: 0,
        info: 0,
    };
    // SAFETY: the header has the layout that SG_IO expects, and its pointers and lengths are those of
    // buffers that live through the call. The kernel writes to `data` (if it comes from the device) and
    // `sense` only.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), SG_IO, &raw mut header) };
    if result != 0 {
        let error = std::io::Error::last_os_error();
        return Err(match error.raw_os_error() {
            Some(libc::ENOTTY | libc::EINVAL) => {
                "the device accepts neither SCSI nor NVMe commands".to_owned()
            }
            _ => format!("cannot send commands to the device: {error}"),
        });
    }
    answered(header.host_status, header.driver_status)?;
    Ok(Done {
        status: header.status,
        sense: usize::from(header.sense_length),
        left: usize::try_from(header.data_left).unwrap_or(0),
    })
}

/// Checks the host and driver status to see whether the disk answered.
fn answered(host_status: u16, driver_status: u16) -> Result<(), String> {
    match (host_status, driver_status & !DRIVER_SENSE) {
        (0, 0) => Ok(()),
        (HOST_TIMED_OUT, _) => Err("the command timed out (power_timeout)".to_owned()),
        _ => Err(format!(
            "cannot send commands to the device (host status {host_status:#x}, driver status \
             {driver_status:#x})"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_hung_path_from_failed_path() {
        assert_eq!(answered(0, DRIVER_SENSE), Ok(()));
        let reason = |host, driver| answered(host, driver).unwrap_err();
        assert!(reason(HOST_TIMED_OUT, 6).contains("the command timed out"));
        assert!(reason(1, 0).contains("host status 0x1"));
        assert!(reason(0, 6).contains("driver status 0x6"));
    }
}
