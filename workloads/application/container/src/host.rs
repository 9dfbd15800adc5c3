//! What a container needs from its host: an engine that answers, its image and networks, and the sources of its
//! bind mounts.

use cib_model::container::RunOptions;
use cib_model::not_ready::Lack;
use resource_agents_agents::ocf::{Context, ExitCode, Failure};

use super::config::Config;
use super::instance::Instance;
use super::networks;
use super::runtime::State;
use super::volumes::missing_sources;

/// Succeeds if the host is ready for a start. Pulls a missing image if the start would, and creates the networks.
pub(super) fn check(context: &Context, config: &mut Config) -> Result<(), Failure> {
    // Only the resource's own operations may change its record.
    if let Some(reason) = Instance::to_start(context, config).engine_fault() {
        return Err(Failure::generic(reason));
    }
    let command = config.command()?;
    command.ensure_image(config, context.timeout())?;
    for network in &config.networks {
        networks::ensure(&command, network)?;
    }

    // Otherwise a missing source is no obstacle: Docker or an earlier resource may provide it.
    if context.earlier_lack() == Some(Lack::Path) {
        super::lost_data::ensure_none(context, config)?;
        ensure_paths(config)?;
    }
    Ok(())
}

/// The part of `validate-all` that depends on the host. It changes nothing.
pub(super) fn validate(config: &Config) -> Result<(), Failure> {
    let command = config.command()?;
    ensure_paths(config)?;
    for network in &config.networks {
        networks::check(&command, network)?;
    }
    for name in config.network.iter().chain(&RunOptions::parse(&config.run_opts).networks) {
        networks::ensure_exists(&command, name)?;
    }
    Ok(())
}

pub(super) fn ensure_paths(config: &Config) -> Result<(), Failure> {
    match missing_sources(config).next() {
        Some(source) => {
            Err(Failure::generic(format!("{source} does not exist")).for_lack_of(Lack::Path))
        }
        None => Ok(()),
    }
}

/// The container's state, for a start. Fails if the engine does not answer.
pub(super) fn ask_engine(instance: &Instance<'_>) -> Result<State, Failure> {
    instance.state_in_engine().map_err(|failure| match failure.code {
        ExitCode::Generic => failure.for_lack_of(Lack::Engine),
        _ => failure,
    })
}
