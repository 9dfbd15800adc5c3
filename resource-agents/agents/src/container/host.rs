//! What a container needs from its host: an engine that answers, its image and networks, and the sources of its
//! bind mounts.

use std::path::Path;
use std::time::{Duration, Instant};

use cib_model::container::host_paths;
use cib_model::not_ready::Lack;

use super::config::Config;
use super::networks;
use super::runtime::{Runtime, State};
use crate::ocf::{Context, ExitCode, Failure};

/// The monitor and the stop each wait this long, which delays the failover from a dead engine.
const ENGINE_WAIT_MAX: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_millis(250);

/// Succeeds if the host is ready for a start. Pulls a missing image if the start would, and creates the networks.
pub(super) fn check(context: &Context, config: &Config) -> Result<(), Failure> {
    ask_engine(config, Duration::ZERO)?;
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

/// How long a monitor or stop waits for an engine that may be starting. Without an answer the container's state
/// is unknown, and the node is fenced.
pub(super) fn engine_wait(context: &Context) -> Duration {
    // The caller is not the cluster.
    if context.node().is_none() {
        return Duration::ZERO;
    }
    if context.is_probe() {
        return context.timeout() * 3 / 4;
    }
    ENGINE_WAIT_MAX.min(context.timeout() / 2)
}

/// Asks for the container's state, and repeats that for up to `wait` until the engine answers.
pub(super) fn ask_engine(
    config: &Config,
    wait: Duration,
) -> Result<(Box<dyn Runtime>, State), Failure> {
    let began = Instant::now();
    loop {
        match ask_once(config) {
            Err(failure) if failure.code == ExitCode::Generic => {
                if began.elapsed() >= wait {
                    return Err(failure.for_lack_of(Lack::Engine));
                }
            }
            result => return result,
        }
        std::thread::sleep(ASK_EVERY);
    }
}

fn ask_once(config: &Config) -> Result<(Box<dyn Runtime>, State), Failure> {
    let runtime = config.runtime()?;
    let state = runtime.state(&config.name)?;
    Ok((runtime, state))
}

pub(super) fn missing_sources(config: &Config) -> impl Iterator<Item = &str> {
    let sources = host_paths(&config.run_opts).into_iter();
    sources.filter(|source| !config.creates(source) && !Path::new(source).exists())
}
