//! Protects the data of a container that this agent has not started, without a restart. The agent of an earlier release
//! may have started it, or a user.

use std::path::PathBuf;

use cib_model::agent_log::WARNING;
use cib_model::container::APPLICATION;
use resource_agents_agents::ocf::{Context, Failure};

use super::config::Config;
use super::parameters::Completion;
use super::runtime::State;
use super::{image_volumes, placement, volumes};

/// Exists until the next stop or boot once there is nothing left to do.
fn mark(config: &Config) -> PathBuf {
    config.started_mark.with_extension("protected")
}

/// Call once this agent has created the container.
pub(super) fn note_protected(config: &Config) {
    // Without the file, the next monitor only repeats the work.
    let _ = common_fs::volatile::write(mark(config), "");
}

pub(super) fn forget(config: &Config) {
    // The file is absent after a failed start.
    let _ = std::fs::remove_file(mark(config));
}

/// For every monitor, because an upgrade need not cause a probe. After a failure, the next one tries again.
pub(super) fn protect(context: &Context, config: &Config, state: &State) {
    if !context.is_probe() && mark(config).exists() {
        return;
    }
    if let Err(failure) = try_to_protect(context, config, state) {
        warn(failure);
    }
}

fn try_to_protect(context: &Context, config: &Config, state: &State) -> Result<(), Failure> {
    if let Some(application) = context.parameter(APPLICATION) {
        volumes::restrict(application, &config.volumes)?;
    }
    if *state == State::Absent {
        return Ok(());
    }

    let has_image_data = image_volumes::adopt(config)?;
    let is_running = matches!(state, State::Running { .. });
    if has_image_data && is_running && config.completion != Completion::Required {
        placement::pin(context)?;
    }
    note_protected(config);
    Ok(())
}

/// Call before a container is removed, which would leave its anonymous volumes without a trace. A stop must not wait
/// for the CIB, so this adds no constraint.
pub(super) fn record_volumes(config: &Config) {
    if !mark(config).exists()
        && let Err(failure) = image_volumes::adopt(config)
    {
        warn(failure);
    }
}

fn warn(failure: Failure) {
    eprintln!("{WARNING}{}", failure.reason.unwrap_or_default());
}
