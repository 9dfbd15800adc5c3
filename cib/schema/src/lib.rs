//! The CIB grammar as data: validation with positions, version ladder, upgrade steps.
//!
//! There is one grammar, `cib.grammar`. Rules that have changed name the versions in which they
//! apply. The latest series is checked strictly. Older schemas also accept what was added later,
//! except where the difference decides whether an upgrade is needed.

#![forbid(unsafe_code)]

mod grammar;
mod ladder;
mod relax_ng;
mod similar;
mod upgrade;
mod validate;

pub use ladder::{Schema, compare_names};
pub use relax_ng::{relax_ng, relax_ng_of};
pub use similar::similar;
pub use upgrade::{
    Dropped, Step, UpgradeError, is_former_default, latest, latest_told, upgrade, upgrade_told,
};
pub use validate::{Problem, validate, validate_changed, validate_with};

/// Name of the newest schema.
pub const LATEST: &str = "pacemaker-4.0";
