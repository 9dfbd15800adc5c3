//! Rolling updates: new parameters for a clone or bundle, one instance at a time, with automatic rollback.
//!
//! A client writes a [`Record`] to the CIB ([`stored::stage`]). The scheduler gives the new parameters to the
//! instances that the record lists, and reports their health. From those reports, the DC's [`Machine`] derives
//! the next record. Only timers are kept in memory, so any DC can continue an update.
//!
//! Invariants:
//! - `<resources>` has the previous parameters until every running instance has been healthy with the new ones;
//! - a healthy instance is only switched, in either direction, while as many are healthy as at the beginning;
//! - no instance gets a new image before every eligible node has it;
//! - every wait ends at the deadline, with a rollback or a pause.

mod definition;
pub mod image;
mod machine;
mod record;
pub mod stored;

pub use definition::{adopt, differ};
pub use machine::{Effect, Machine, Observation, next_switch, obstacle};
pub use record::{AWAITS_APPROVAL, Policy, Record, State, Target, label};
