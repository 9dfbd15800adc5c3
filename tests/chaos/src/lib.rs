//! Random faults on real daemons: `cargo xtask chaos`.
//!
//! Each round creates a cluster in the lab with resources whose agent writes a ledger outside the hosts,
//! injects a list of faults, clears them, and waits until all resources run again. These invariants are
//! checked (numbered as in ARCHITECTURE.md; 8 and up are specific to this crate):
//!
//! - 1: a resource is active on at most one host ([`Evidence::at_most_one_active`]);
//! - 2: resources of a lost host start elsewhere only after a device has confirmed its fence
//!   ([`Evidence::nothing_starts_before_the_fence`]);
//! - 4: every acknowledged change is present on all nodes at the end;
//! - 5: all resources run again within a time limit, and no node is fenced unnecessarily (see
//!   [`justified_fences::fences_allowed`]);
//! - 7: no daemon panics;
//! - 8: a stop gets the parameters of its start ([`Evidence::stops_get_what_starts_got`]);
//! - 9: the dependent of a promotable clone runs only where and while it is promoted, promotions are
//!   notified, and hosts are unfenced before they start resources (`order.rs`);
//! - 10: no child process of an agent is still running after the agent's next call
//!   ([`Evidence::no_action_outlives_its_call`]).
//!
//! A seed determines the faults ([`Script::draw`]) but not the timing of the daemons, so the outcome may
//! differ. A failing list is minimized by trying subsets of it ([`shrink`]).
//!
//! A second mode repeatedly partitions two nodes ([`split`]): exactly one must survive. A third injects
//! faults into a database while clients write ([`database_faults`]).
//!
//! Generation, parsing, checking and shrinking are pure; the rest needs root.

#![forbid(unsafe_code)]

mod database;
mod faults;
pub mod justified_fences;
mod ledger;
mod order;
mod random;
mod round;
mod shrink;
mod splits;
mod stage;

pub use database::database_faults;
pub use faults::{Command, Fault, Kind, Script, Trouble};
pub use ledger::{Cut, End, Entry, Evidence, Power, Tenure, What};
pub use random::Random;
pub use round::{Pauses, Report, keep_directory, run};
pub use shrink::shrink;
pub use splits::{Decision, Split, split};
