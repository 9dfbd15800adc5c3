//! The CIB grammar as data: validation with positions, version ladder, upgrade steps.
//!
//! There is one grammar, `cib.grammar`. Rules that have changed name the versions in which they
//! apply. It is read in two ways. Strictly, each schema accepts what it does in Pacemaker: that is
//! for new changes, `crm_verify` and the RELAX NG files. Tolerantly, older schemas also accept what
//! was added later: that is for stored CIBs, and for replicas, which must agree with older releases.

#![forbid(unsafe_code)]

mod grammar;
mod ladder;
mod newer;
mod relax_ng;
mod similar;
mod upgrade;
mod validate;

pub use ladder::{Schema, compare_names};
pub use newer::{lacks_additions, too_new};
pub use relax_ng::{relax_ng, relax_ng_of};
pub use similar::similar;
pub use upgrade::{
    Dropped, Step, UpgradeError, is_former_default, latest, latest_with_progress, split_from,
    upgrade, upgrade_strictly, upgrade_with_progress,
};
pub use validate::{Problem, validate, validate_changed, validate_strictly, validate_with};

/// Name of the newest schema.
pub const LATEST: &str = "pacemaker-4.0";
