//! Attributes a failed start to a full `/run`, so that the cluster clears the failure once there is room.
//!
//! Most services write a pid file or a lock there, and none can say so in a way that the cluster understands.

use cib_model::not_ready::{CHECK, Lack, PARAMETER};
use crm_executor::{Operation, Outcome, Status, code};
use nix::sys::statvfs::statvfs;

const RUN: &str = "/run";
/// A start that has failed for lack of space may have freed a little again.
const BYTES_MIN: u64 = 256 << 10;
const FILES_MIN: u64 = 16;

pub(crate) fn is_full() -> bool {
    let Ok(space) = statvfs(RUN) else { return false };

    // A file system without a limit reports a total of zero.
    let lacks_bytes =
        space.blocks() > 0 && space.blocks_available() * space.fragment_size() < BYTES_MIN;
    let lacks_files = space.files() > 0 && space.files_available() < FILES_MIN;
    lacks_bytes || lacks_files
}

/// Adds the lack of space to the outcome of a start, if there is one.
pub(crate) fn examined(operation: &Operation, mut outcome: Outcome) -> Outcome {
    let has_failed =
        matches!(outcome.status, Status::Done | Status::Error) && outcome.code != code::OK;
    if operation.action == "start" && has_failed && outcome.lack().is_none() && is_full() {
        let reason = format!("{RUN} is full on this node. {}", outcome.reason);
        outcome.reason =
            common_text::shortened(reason.trim_end(), cib_model::EXIT_REASON_MAX).into_owned();
        outcome.output = Lack::Space.line();
    }
    outcome
}

/// Answers the cluster's check whether there is room again. Returns `None` for any other operation.
pub(crate) fn check(operation: &Operation) -> Option<Outcome> {
    let asks_for_space = |(name, value): &(String, String)| {
        name == PARAMETER && Lack::parse(value) == Some(Lack::Space)
    };
    if operation.action != CHECK || !operation.params.iter().any(asks_for_space) {
        return None;
    }
    Some(Outcome::done(if is_full() { code::ERROR } else { code::OK }))
}
