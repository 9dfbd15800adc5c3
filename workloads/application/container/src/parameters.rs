//! What the modules that read parameters have in common.

use cib_model::container::{COMPLETION, JOB, MAY_COMPLETE, WITHOUT_POLICY};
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
