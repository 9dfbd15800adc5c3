//! The interface between the stand-alone main loop and its state machine.

use crm_api::{Response, exit};
use crm_node::Input;
use membership_base::Instant;

use crate::ipc::ClientRequest;

/// A state machine together with its driver state.
pub(super) trait Machine {
    fn asked(&mut self, now: Instant, asked: ClientRequest);
    /// Handles the result of an agent run.
    fn input(&mut self, now: Instant, input: Input);
    fn handle_timeout(&mut self, now: Instant);
    fn poll_timeout(&self) -> Option<Instant>;
}

/// The response to a request that needs a cluster.
pub(super) fn refusal() -> Response {
    let reason = "this request is not supported in stand-alone mode, without a cluster";
    Response::Failed { code: exit::ERROR, reason: reason.to_owned() }
}
