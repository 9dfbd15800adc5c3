//! Asks this host's own BMC for its addresses, through the kernel's IPMI driver.
//!
//! The system interface needs no login, and can reach no other host's BMC. Only commands that read are sent.
//! `ipmi-rs-core` encodes them, and the module `driver` has the ioctls.

mod driver;
mod lan;

use std::io;
use std::net::Ipv4Addr;

/// The device of the first BMC, as `ipmi_devintf` names it.
pub const DEVICE: &str = "/dev/ipmi0";

/// The IPv4 addresses of all LAN channels, in the order of the channels; empty if the host has no [`DEVICE`].
/// This blocks for as long as the BMC takes, which is at most two minutes.
///
/// # Errors
/// If the BMC cannot be asked or does not answer. The result is never a part of its addresses.
pub fn addresses() -> io::Result<Vec<Ipv4Addr>> {
    let mut device = match driver::Device::open(DEVICE) {
        Ok(device) => device,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    lan::addresses(&mut |request| device.exchange(request))
}
