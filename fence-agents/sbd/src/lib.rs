//! Fencing through messages on shared disks, compatible with `sbd`.
//!
//! Each node has a slot on one to three disks. A node to be fenced finds a message in its slot and resets its
//! host. If it can no longer read its disks, its watchdog resets it. Once the message is on a majority of the
//! disks, the sender therefore only has to wait.
//!
//! [`Header`], [`Mail`] and the [`Watcher`] are pure. [`Disk`] does the I/O, which may hang, so callers use
//! one thread per disk. [`send`] delivers a message, and [`run`] is the fence agent.
//!
//! Invariants:
//! - a message on a majority of the disks is read, or the host is reset in time;
//! - no disk contents can cause a panic.
//!
//! Reference: sbd(8); the layout is header version 2.

#![forbid(unsafe_code)]

mod agent;
mod contents;
mod disk;
mod each;
mod layout;
mod send;
mod watcher;

pub use agent::{NAMES, OLD_NAME, run, run_in_worker};
pub use contents::Contents;
pub use disk::{Disk, Error};
pub use each::{DISKS_MAX, configured_disks, disks_named, on_each, on_enough};
pub use layout::{Header, Invalid, Mail, Message, Timeouts, name_in_slot, same_node};
pub use send::{Delivery, Failure, send};
pub use watcher::{Effect, Fence, Level, Seen, Settings, Watcher};
