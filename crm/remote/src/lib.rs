//! The Pacemaker Remote protocol between a cluster and its remote nodes: framed XML over TLS, TCP port 3121.
//! One cluster node connects to a remote node, runs agents on it, and serves its local tools.
//!
//! Pure: bytes in, messages out. All input is bounded in size and cannot cause a panic.

#![forbid(unsafe_code)]

pub mod frame;
pub mod inquiry;
pub mod message;
pub mod proxied;
pub mod service;

/// Default port of a remote node.
pub const PORT: u16 = 3121;
/// The cluster's identity for pre-shared key authentication.
pub const PSK_IDENTITY: &str = "lrmd";
/// The implemented protocol version. Versions with the same major number are compatible.
pub const PROTOCOL: &str = "1.1";

/// A resource that is only registered, never run. The name of its agent identifies the node's boot. Pacemaker's daemon
/// gets it from the first member that connects, and so has a new one after each of its own restarts.
pub const BOOT_MARK: &str = "0-boot-mark";
