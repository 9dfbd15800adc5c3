//! IPMI 2.0 over RMCP+: session, client, embedded BMC, and the fence agent.
//!
//! Layers, innermost first: framing, cryptography and RAKP messages (all pure); the client's
//! session [`Client`] and the embedded BMC [`Bmc`], both without sockets or clocks; their drivers
//! [`Connection`] and [`BmcServer`]; the fence agent, [`run`].
//!
//! Times are monotonic, as a [`std::time::Duration`] since a moment that the driver chooses.
//! Randomness is passed in as [`Entropy`].
//!
//! Invariants:
//! - a response is accepted only if it is signed with the session's key, belongs to this session
//!   and the pending request, and was not seen before: no replayed or forged packet can confirm
//!   that a host is off;
//! - passwords and keys are wiped after use and cannot be printed;
//! - no input from the network causes a panic or unbounded memory use.
//!
//! Reference: Intelligent Platform Management Interface Specification Second
//! Generation v2.0 revision 1.1, chapters 13 (sessions), 22 (authentication commands) and 28
//! (chassis commands), cited below as "IPMI 2.0 §...".

#![forbid(unsafe_code)]

mod agent;
mod bmc;
mod chassis;
mod client;
mod connection;
mod crypto;
mod error;
mod rakp;
mod secret;
mod server;
mod wire;

pub use agent::{NAMES, run};
pub use bmc::{Bmc, BmcConfig, PowerControl, PowerError, SessionLimits, User};
pub use chassis::{ChassisControl, ChassisStatus};
pub use client::{Client, ClientConfig, Event, Timing};
pub use connection::Connection;
pub use crypto::{CipherSuite, Entropy, OsEntropy};
pub use error::Error;
pub use rakp::Privilege;
pub use secret::Secret;
pub use server::{BmcFault, BmcHandle, BmcServer};
