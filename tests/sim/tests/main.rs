//! The integration tests of this crate. They are one program, because each program takes time to link.

mod clones;
mod ending;
mod lanes;
mod oracle;
mod outages;
mod previews;
mod readiness;
mod recovery;
mod releases;
mod scenarios;
mod storm;
mod updates;
mod votes;
mod watchdogs;
