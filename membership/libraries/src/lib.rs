//! Drop-in replacements for Corosync's client libraries: `libcpg`, `libquorum`, `libvotequorum`, `libcmap`,
//! `libcfg` and `libcorosync_common`. Programs linked against them work unmodified.
//!
//! Corosync's manual pages and headers define each function's behaviour and types. Any pointer may be null,
//! which is an error unless the manual says otherwise. Panics never cross the FFI boundary
//! (`calls::guard`).
//!
//! A handle's file descriptor is the event socket itself. It must stay readable while events are pending, so
//! dispatching one event reads only that event from the socket.

mod calls;
pub mod cfg;
mod channel;
pub mod cmap;
pub mod common;
pub mod cpg;
mod events;
mod handles;
mod memory;
pub mod quorum;
pub mod votequorum;
