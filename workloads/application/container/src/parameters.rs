//! What the modules that read parameters have in common.

use cib_model::container::{COMPLETION, JOB, MAY_COMPLETE, PAYLOAD, WITHOUT_POLICY};
use resource_agents_agents::container_spec::{Payload, STORED_COMMAND};
use resource_agents_agents::ocf::{Context, ExitCode, Failure};

/// The parameter with `NAME=ID` of an image that is in no registry.
pub(super) const LOCAL_IMAGE: &str = "local_image";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Completion {
    #[default]
    Never,
    Allowed,
    Required,
}

/// `None` if the action has not been given all of its secrets.
pub(super) fn stored_payload(context: &Context, name: &str) -> Option<Payload> {
    let value_of = |name: &str| context.variable(&format!("OCF_RESKEY_{name}")).map(str::to_owned);
    Payload::from_secrets(name, value_of)
}

/// A command of the configuration, or the `stored` one that it stands for. An action that gets no secrets runs no
/// command, and keeps the placeholder.
pub(super) fn stored_command(
    context: &Context,
    words: Vec<String>,
    stored: fn(Payload) -> Vec<String>,
) -> Vec<String> {
    if words == [STORED_COMMAND]
        && let Some(name) = context.parameter(PAYLOAD)
        && let Some(payload) = stored_payload(context, name)
    {
        return stored(payload);
    }
    words
}

pub(super) fn configured(reason: String) -> Failure {
    Failure::new(ExitCode::Configured, reason)
}

pub(super) fn completion(context: &Context) -> Result<Completion, Failure> {
    match context.parameter(COMPLETION) {
        None => Ok(Completion::Never),
        Some(MAY_COMPLETE | WITHOUT_POLICY) => Ok(Completion::Allowed),
        Some(JOB) => Ok(Completion::Required),
        Some(other) => {
            Err(configured(format!("completion={other} is not valid: use {MAY_COMPLETE} or {JOB}")))
        }
    }
}
