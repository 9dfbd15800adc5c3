//! The integration tests of this crate. They are one program, because each program takes time to link.

mod disruption;
mod explain;
mod explain_agrees;
mod explain_causes;
mod placement;
mod production_mode;
mod random;
mod replanning;
mod rules;
mod support;
mod total;
