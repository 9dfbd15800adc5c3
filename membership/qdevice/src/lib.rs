//! The protocol between the nodes of a cluster and a witness: a host outside of the cluster whose
//! vote decides which part continues if the nodes lose contact.
//!
//! It is the protocol of `corosync-qdevice` and `corosync-qnetd` (corosync-qdevice(8),
//! corosync-qnetd(8)), so either side works with the established program on the other one.
//!
//! - [`wire`]: the messages.
//! - [`client`]: a node's side.
//! - [`external`]: what the daemon does instead if another program takes that side.
//! - [`server`]: the witness's side; [`decision`] has its algorithms.
//!
//! Invariant of a node's side: while a node says that it has the witness's vote, the witness still
//! considers it connected and has not given the vote to anybody else. So a node gives the vote up
//! before the witness can have given up the connection, and confirms that it lost the vote only
//! after the whole partition knows.

#![forbid(unsafe_code)]

pub mod client;
pub mod decision;
pub mod external;
mod options;
pub mod server;
mod types;
pub mod wire;
