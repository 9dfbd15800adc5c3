//! The two ways in which a change reaches the cluster, a transaction and a procedure, with the preview and the checks
//! before it and the summary after it.
//!
//! What to change is decided by the groups above. It may use `shared`, `syntax` and `state`.

pub(crate) mod accounts;
pub mod deletion;
pub mod disruption;
pub mod effects;
pub mod needs;
pub mod preview;
pub mod procedure;
pub mod safe_values;
pub mod summary;
pub mod transaction;
pub mod trial;
