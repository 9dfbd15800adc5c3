//! `corosync.conf`: parser with line numbers, typed settings, cmap view, and online reconfiguration.
//!
//! The parser accepts existing files: sections in braces, `key: value` lines, `#` comments. An unknown key is
//! a [`Warning`]. An invalid value is a [`ConfError`] with file, line, key and remedy; all errors are
//! reported at once. Names, ranges and defaults follow corosync.conf(5) and votequorum(5) where Systole has
//! the same feature. Keys for other features are accepted, with a warning that explains why they have no
//! effect.
//!
//! Systole-specific keys, all in `totem {}`, with times in milliseconds:
//!
//! | key | default | meaning |
//! |---|---|---|
//! | `heartbeat_interval` | 50 | heartbeat interval; by default up to 100 in a calm ring, or with more than 32 nodes |
//! | `heartbeat_suspect` | 250 | minimum silence before a node is suspected; adapts upwards |
//! | `detection` | default | `fast`: fence a missing node immediately, unless `token` is set |
//! | `heartbeat_suspect_max` | 1000 | upper limit for the adaptive timeout |
//! | `heartbeat_confirm` | 100 | probing time before a suspect is evicted; if set, also applies with process groups |
//!
//! `votes_only: yes` in a `node {}` marks a node without a resource manager, like one that runs Corosync
//! without Pacemaker. The section `abandoned {}` lists former nodes that are gone for good.
//!
//! Encryption is on unless explicitly disabled: `crypto_cipher: none` (with `crypto_hash` absent or `none`),
//! or `secauth: off` without `crypto_*` keys.

#![forbid(unsafe_code)]

mod abandoned;
mod addresses;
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

pub use abandoned::Abandoned;
pub use addresses::choose_address;
pub use changes::{Change, Fixed, Settings, changes, differences};
pub use cmap::CmapEntry;
pub use config::{Config, Quorum, TotemConfig, Transport, Watchdog, parse, parse_named};
pub use device::{Device, Heuristics};
pub use keys::{KEYS, Key};
pub use logging::{LogLevel, LogLevels, Logging, Subsystem, Timestamp};
pub use membership_qdevice::wire::Tls;
pub use membership_quorum::TieBreaker;
pub use nodes::Node;
pub use tree::{ConfError, ConfErrors, Warning};
pub use value::CmapValue;

/// Name prefix of the node attributes that hold the paths of a node's saved edits of `corosync.conf`.
pub const SAVED_EDIT_ATTRIBUTE: &str = "#corosync-conf-edit-";
