//! Events: any change of an interface or address.

use std::io::ErrorKind;

use netlink_sys::Socket;

use crate::Error;
use crate::socket::{LINKS_AND_ADDRESSES, connect};

/// `ENOBUFS`: events were dropped, which is an event as well.
fn is_overrun(error: &std::io::Error) -> bool {
    error.raw_os_error() == Some(nix::libc::ENOBUFS)
}

/// Reports that interfaces or addresses of the calling thread's network namespace have changed, but
/// not how.
pub struct Changes(Socket);

impl Changes {
    /// Subscribes to the events.
    pub fn open() -> Result<Self, Error> {
        connect(LINKS_AND_ADDRESSES).map(Self)
    }

    /// Waits for the next change. May return spuriously.
    pub fn wait(&mut self) -> Result<(), Error> {
        match self.0.recv_from_full() {
            Err(error) if !is_overrun(&error) && error.kind() != ErrorKind::Interrupted => {
                Err(Error::Socket(error))
            }
            _ => Ok(()),
        }
    }
}
