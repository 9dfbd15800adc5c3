//! Marks the results that a shortage on this host may have caused. The executor decides what follows.
//!
//! No agent can say that one of its commands could not be run: a script takes that for "not running", or exits with
//! any code. So the host itself is examined right after each answer that is not a success.

mod sampler;

use std::io;

use crm_executor::{Attempt, Operation, Outcome, Status, code};
use tracing::debug;

pub use sampler::Sampler;

/// The outcome of an agent whose process could not be created.
pub(crate) fn not_begun(operation: &Operation, error: &io::Error) -> Outcome {
    let reason = format!(
        "the agent {} cannot be run, because the host is short of processes, memory or open files: {error}",
        operation.agent
    );
    Outcome::broken(Status::CouldNotAsk(Attempt::NotBegun), code::ERROR, reason)
}

/// Adds what the host says about an agent's outcome.
pub(crate) fn examined(operation: &Operation, mut outcome: Outcome) -> Outcome {
    let is_success = matches!(
        outcome.code,
        code::OK | code::PROMOTED | code::DEGRADED | code::DEGRADED_PROMOTED
    );
    if is_success || !matches!(outcome.status, Status::Done | Status::Error) {
        return outcome;
    }

    if let Some(error) = common_fs::shortage::present() {
        let Operation { action, resource, .. } = operation;
        debug!("{action} of {resource} has ended during a shortage on this host: {error}");
        outcome.status = Status::CouldNotAsk(Attempt::Disturbed);
    }
    outcome
}
