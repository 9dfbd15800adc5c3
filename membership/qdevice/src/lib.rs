//! The protocol between cluster nodes and a witness: an external host whose vote decides which partition
//! continues after a network split.
//!
//! This is the protocol of `corosync-qdevice` and `corosync-qnetd` (corosync-qdevice(8), corosync-qnetd(8)),
//! so each side interoperates with its Corosync counterpart.
//!
//! - [`wire`]: the messages.
//! - [`client`]: the node side.
//! - [`external`]: the daemon's part when another program acts as the node side.
//! - [`server`]: the witness side; [`decision`] has its algorithms.
//!
//! Invariant: while a node claims the witness's vote, the witness still considers it connected and has not
//! reassigned the vote. A node therefore releases the vote before the witness can time out the connection,
//! and acknowledges a lost vote only after its whole partition has been notified. A node that is powered off
//! claims nothing, so the witness need not wait for it.

#![forbid(unsafe_code)]

pub mod client;
pub mod decision;
pub mod external;
mod last_nodes;
mod options;
pub mod server;
mod types;
pub mod wire;
