//! What a container needs from its host: an engine that answers, its image, and the sources of its bind mounts.

use std::path::Path;
use std::time::{Duration, Instant};

use cib_model::not_ready::Lack;

use super::{Config, Runtime, State};
use crate::ocf::{Context, ExitCode, Failure};

/// The monitor and the stop each wait this long, which delays the failover from a dead engine.
const ENGINE_WAIT_MAX: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_millis(250);

/// Succeeds if the host is ready for a start. Pulls a missing image if the start would.
pub(super) fn check(context: &Context, config: &Config) -> Result<(), Failure> {
    ask_engine(config, Duration::ZERO)?;
    config.command()?.ensure_image(config, context.timeout())?;

    // Otherwise a missing source is no obstacle: Docker or an earlier resource may provide it.
    let needs_sources = context.earlier_lack() == Some(Lack::Path);
    if needs_sources && let Some(source) = missing_sources(config).next() {
        return Err(Failure::generic(format!("{source} does not exist")));
    }
    Ok(())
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
    bind_sources(&config.run_opts).into_iter().filter(|source| !Path::new(source).exists())
}

/// The paths on the host that these options of `run` mount.
fn bind_sources(options: &[String]) -> Vec<&str> {
    let mut sources = Vec::new();
    for (at, word) in options.iter().enumerate() {
        let next = options.get(at + 1).map_or("", String::as_str);
        let (option, value) = word.split_once('=').unwrap_or((word, next));
        let source = match option {
            "-v" | "--volume" => value.split_once(':').map(|(source, _)| source),
            "--mount" => value
                .split(',')
                .find_map(|field| field.strip_prefix("source=").or(field.strip_prefix("src="))),
            _ => None,
        };
        sources.extend(source.filter(|source| source.starts_with('/')));
    }
    sources
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bind_mounts_have_sources() {
        let options = "-v /a:/x --volume=/b:/x:ro -v named:/x -v /anonymous -e A=/e:/f \
                       --mount type=bind,src=/c,dst=/x --mount=source=/d,target=/x -v";
        let options: Vec<String> = options.split(' ').map(str::to_owned).collect();
        assert_eq!(bind_sources(&options), ["/a", "/b", "/c", "/d"]);
    }
}
