//! Persistent reservations of SCSI and NVMe disks, and the fence agent that uses them.
//!
//! A shared disk is reserved so that only registered nodes can write to it. Each node registers its own key
//! when it is unfenced (`on`); to fence a node, another one removes its key (`off`).
//!
//! Layers, innermost first: requests and replies ([`Request`], [`Reply`]), their encoding for each protocol,
//! and the operations built on them ([`admit`], [`cut_off`], [`access`]), all pure; the ioctls; the fence
//! agent, [`run`].
//!
//! Invariants:
//! - success is verified by reading back the keys and the reservation;
//! - a node registers itself on a reserved disk that lacks its key only when it is unfenced. It cannot do so by
//!   fencing others, so a fence race has one winner;
//! - an unreserved disk protects nothing, so no node counts as fenced on it.
//!
//! Reference: SCSI Primary Commands 4, §5.13 (persistent reservations), §6.15 and §6.16 (PERSISTENT RESERVE
//! IN and OUT), cited below as "SPC-4 §...".

mod agent;
mod device;
mod identity;
mod kernel;
mod nvme;
mod request;
mod reserve;
mod scsi;

pub use agent::{NAMES, can_persist, run};
pub use request::{Key, Kind, Reply, Request, Reservation};
pub use reserve::{Access, Disk, Error, access, admit, cut_off};
pub use scsi::Response;
