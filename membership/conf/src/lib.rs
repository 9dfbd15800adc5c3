//! `corosync.conf`: reader with positions, typed settings, cmap view; changing it in a running
//! cluster.
//!
//! The file is read as it is found in the field: sections in braces, `key: value` lines, `#`
//! comments. A key that nobody knows is a [`Warning`]; a value that cannot be meant is a
//! [`ConfError`] with file, line, key and remedy, and all of them are reported at once. Names,
//! value ranges and defaults follow corosync.conf(5) and votequorum(5) where Systole has the same
//! thing; keys of things that it does not have are accepted, with a warning that
//! says why they have no effect.
//!
//! Keys of our own, all in `totem {}` and in milliseconds:
//!
//! | key | default | meaning |
//! |---|---|---|
//! | `heartbeat_interval` | 50 | spacing of the heartbeats; by default up to 100 with more than 32 nodes |
//! | `heartbeat_suspect` | 250 | shortest silence after which a node is suspected; adapts upwards |
//! | `detection` | default | `fast`: a node that is missing is fenced at once, unless `token` is given |
//! | `heartbeat_suspect_max` | 1000 | longest silence that adaptation may allow |
//! | `heartbeat_confirm` | 100 | further silence, under probing, after which it is left out; if given, also with process groups |
//!
//! `votes_only: yes` in a `node {}` stands for a node without a resource manager, where others run Corosync
//! without Pacemaker.
//!
//! Encryption is on unless the file switches it off in words: `crypto_cipher: none` (with
//! `crypto_hash` absent or `none`), or `secauth: off` without `crypto_*` keys.

#![forbid(unsafe_code)]

pub mod agreement;
mod changes;
mod cmap;
mod config;
mod device;
mod keys;
mod logging;
mod nodes;
mod tree;
mod value;
mod values;

pub use changes::{Change, Fixed, Settings, changes, differences};
pub use cmap::CmapEntry;
pub use config::{Config, Quorum, TotemConfig, Transport, Watchdog, parse, parse_named};
pub use device::{Device, Heuristics};
pub use keys::{KEYS, Key};
pub use logging::{LogLevel, LogLevels, Logging, Subsystem, Timestamp};
pub use membership_quorum::TieBreaker;
pub use nodes::Node;
pub use tree::{ConfError, ConfErrors, Warning};
pub use value::CmapValue;
