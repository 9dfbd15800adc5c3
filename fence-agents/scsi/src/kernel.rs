//! NVMe command passthrough (`linux/nvme_ioctl.h`).
//!
//! The kernel's generic reservation interface (`linux/pr.h`) is not used, because it always asks an NVMe disk
//! to persist registrations through power loss, which not every disk supports.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::time::Duration;

use nix::errno::Errno;

use crate::nvme::{self, Command};
use crate::request::{Reply, Request};

/// `struct nvme_passthru_cmd`.
#[repr(C)]
#[derive(Default)]
struct NvmePassthruCmd {
    opcode: u8,
    flags: u8,
    reserved: u16,
    namespace: u32,
    words_2_and_3: [u32; 2],
    metadata: u64,
    data: u64,
    metadata_length: u32,
    data_length: u32,
    words_10_to_15: [u32; 6],
    timeout_ms: u32,
    result: u32,
}

mod ioctl {
    nix::ioctl_none!(namespace, b'N', 0x40);
    nix::ioctl_readwrite!(command, b'N', 0x43, super::NvmePassthruCmd);
}

/// The disk's NVMe namespace id, if it is an NVMe namespace.
pub(crate) fn namespace(disk: &File) -> Option<u32> {
    // SAFETY: the descriptor is open, and there is no argument.
    let number = unsafe { ioctl::namespace(disk.as_raw_fd()) };
    number.ok().and_then(|number| u32::try_from(number).ok()).filter(|number| *number > 0)
}

/// Sends a request to an NVMe namespace.
///
/// # Errors
/// If the namespace was not reached.
pub(crate) fn send(
    disk: &File,
    namespace: u32,
    request: &Request,
    timeout: Duration,
) -> Result<Reply, String> {
    let send = |is_extended| {
        let mut command = nvme::encode(request, is_extended);
        let status = status(pass(disk, namespace, &mut command, timeout))?;
        Ok(nvme::reply(status, &command.data, request))
    };
    match (request, send(true)?) {
        // The disk uses 64-bit host identifiers, which it may report with several status codes.
        (
            Request::ReadKeys | Request::ReadReservation,
            Reply::Unsupported | Reply::Conflict | Reply::Failed(_),
        ) => send(false),
        (_, reply) => Ok(reply),
    }
}

/// Submits a command and waits for completion. Returns an NVMe status.
fn pass(disk: &File, namespace: u32, command: &mut Command, timeout: Duration) -> nix::Result<i32> {
    let mut passed = NvmePassthruCmd {
        opcode: command.opcode,
        namespace,
        data: command.data.as_mut_ptr() as u64,
        data_length: command.data.len() as u32,
        timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
        ..NvmePassthruCmd::default()
    };
    passed.words_10_to_15[..2].copy_from_slice(&command.words_10_and_11);
    // SAFETY: the descriptor is open. The kernel writes to the structure, and reads or writes the buffer
    // that it names, no more than its length; both live through the call.
    unsafe { ioctl::command(disk.as_raw_fd(), &raw mut passed) }
}

/// The status of a command that reached the disk, without the retry bits.
fn status(result: nix::Result<i32>) -> Result<u16, String> {
    let unreached = |why: &str| format!("cannot send commands to the device: {why}");
    match result {
        Ok(status) => match (status & 0x7ff) as u16 {
            status @ 0x300..=0x3ff => Err(unreached(&format!("NVMe status {status:#x}"))),
            status => Ok(status),
        },
        Err(Errno::EINTR) => Err(unreached("the controller was reset during the command")),
        Err(error) => Err(unreached(error.desc())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_disk_status_from_transport_errors() {
        const DO_NOT_RETRY: i32 = 0x4000;
        for said in [0, 0x1, 0x83] {
            assert_eq!(status(Ok(said | DO_NOT_RETRY)), Ok(said as u16));
        }
        for lost in [Ok(0x371), Err(Errno::EWOULDBLOCK), Err(Errno::EIO), Err(Errno::EINTR)] {
            assert!(status(lost).is_err(), "{lost:?}");
        }
    }

    #[test]
    fn struct_size_matches_kernel() {
        assert_eq!(size_of::<NvmePassthruCmd>(), 72);
    }

    #[test]
    fn non_disk_has_no_namespace() {
        let file = File::open("/dev/null").unwrap();
        assert_eq!(namespace(&file), None);
        assert!(send(&file, 1, &Request::ReadKeys, Duration::ZERO).is_err());
    }
}
