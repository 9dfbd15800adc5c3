//! The kernel's IPMI device (`linux/ipmi.h`).

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::time::{Duration, Instant};

use ipmi_rs_core::connection::Message;
use libc::{c_int, c_long, c_short, c_uint};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// IPMI gives a BMC five seconds to respond on its system interface.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

const SYSTEM_INTERFACE_ADDR_TYPE: c_int = 0x0c;
const BMC_CHANNEL: c_short = 0x0f;
const RESPONSE_RECV_TYPE: c_int = 1;
/// The size of `struct ipmi_addr`, which has room for every type of address.
const ADDRESS_SIZE_MAX: u16 = 40;
/// `IPMI_MAX_MSG_LENGTH`.
const MESSAGE_SIZE_MAX: u16 = 272;

#[repr(C)]
struct SystemInterfaceAddr {
    addr_type: c_int,
    channel: c_short,
    lun: u8,
}

#[repr(C)]
struct IpmiMsg {
    netfn: u8,
    cmd: u8,
    data_len: u16,
    data: *mut u8,
}

#[repr(C)]
struct IpmiReq {
    addr: *mut u8,
    addr_len: c_uint,
    msgid: c_long,
    msg: IpmiMsg,
}

#[repr(C)]
struct IpmiRecv {
    recv_type: c_int,
    addr: *mut u8,
    addr_len: c_uint,
    msgid: c_long,
    msg: IpmiMsg,
}

mod ioctl {
    // The kernel declares this as a read, although it only takes data.
    nix::ioctl_read!(send_command, b'i', 13, super::IpmiReq);
    nix::ioctl_readwrite!(receive_message, b'i', 12, super::IpmiRecv);
}

pub(crate) struct Device {
    file: File,
    /// The id of the latest request, which the kernel repeats in the response.
    request_id: c_long,
}

impl Device {
    pub(crate) fn open(path: &str) -> io::Result<Device> {
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Device { file, request_id: 0 })
    }

    /// Sends a request, and returns the response, which begins with the completion code.
    pub(crate) fn exchange(&mut self, request: Message) -> io::Result<Vec<u8>> {
        self.request_id += 1;
        self.send(request)?;

        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                let reason = format!("no response within {} s", RESPONSE_TIMEOUT.as_secs());
                return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
            }

            let mut readable = [PollFd::new(self.file.as_fd(), PollFlags::POLLIN)];
            let timeout = PollTimeout::try_from(left).unwrap_or(PollTimeout::ZERO);
            match poll(&mut readable, timeout) {
                Ok(0) | Err(Errno::EINTR) => continue,
                Ok(_) => {}
                Err(error) => return Err(error.into()),
            }

            if let Some(response) = self.receive()? {
                return Ok(response);
            }
        }
    }

    fn send(&self, mut message: Message) -> io::Result<()> {
        let mut address = SystemInterfaceAddr {
            addr_type: SYSTEM_INTERFACE_ADDR_TYPE,
            channel: BMC_CHANNEL,
            lun: 0,
        };
        let mut request = IpmiReq {
            addr: (&raw mut address).cast(),
            addr_len: size_of::<SystemInterfaceAddr>() as c_uint,
            msgid: self.request_id,
            msg: IpmiMsg {
                netfn: message.netfn_raw(),
                cmd: message.cmd(),
                data_len: u16::try_from(message.data().len()).map_err(io::Error::other)?,
                data: message.data_mut().as_mut_ptr(),
            },
        };

        // SAFETY: both pointers are valid for their stated lengths, and the kernel copies the data during the call.
        unsafe { ioctl::send_command(self.file.as_raw_fd(), &raw mut request) }?;
        Ok(())
    }

    /// Takes the next message; `None` unless it is the response to the latest request.
    fn receive(&self) -> io::Result<Option<Vec<u8>>> {
        let mut address = [0; ADDRESS_SIZE_MAX as usize];
        let mut data = vec![0; MESSAGE_SIZE_MAX.into()];
        let mut received = IpmiRecv {
            recv_type: 0,
            addr: address.as_mut_ptr(),
            addr_len: ADDRESS_SIZE_MAX.into(),
            msgid: 0,
            msg: IpmiMsg { netfn: 0, cmd: 0, data_len: MESSAGE_SIZE_MAX, data: data.as_mut_ptr() },
        };

        // SAFETY: both buffers have their stated lengths, and the kernel writes to them only during the call.
        match unsafe { ioctl::receive_message(self.file.as_raw_fd(), &raw mut received) } {
            Ok(_) => {}
            Err(Errno::EAGAIN | Errno::EINTR) => return Ok(None),
            Err(error) => return Err(error.into()),
        }

        if received.recv_type != RESPONSE_RECV_TYPE || received.msgid != self.request_id {
            return Ok(None);
        }
        data.truncate(received.msg.data_len.into());
        Ok(Some(data))
    }
}
