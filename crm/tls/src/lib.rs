//! Client and server connections between a cluster and its remote nodes: [`crm_remote`] frames over TLS.
//!
//! Both sides authenticate with a pre-shared key, `/etc/pacemaker/authkey`, or with certificates. Like
//! Pacemaker, this crate uses GnuTLS: rustls does not support pre-shared keys, and OpenSSL limits them to 512
//! bytes, while Pacemaker's documentation generates 4096-byte keys. The library is loaded on the first
//! connection, so nothing else depends on it.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]

mod access;
mod connection;
mod gnutls;
mod session;

pub use access::Access;
pub use connection::{Connection, DEFAULT_SILENCE, Failure, SILENCE_MAX};
