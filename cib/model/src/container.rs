//! The parameters that `ocf:systole:container` and bundles share.

pub mod copy;
mod options;
mod pull;

pub use self::options::{Flag, Mount, Occurrence, RunOptions};
pub use self::pull::Pulled;
use crate::ResourceDef;
pub use crate::engine::Engine;
use crate::text::parse_ms;

/// The value of the secret `NAME` is in the parameter with this prefix and that name.
pub const SECRET_PREFIX: &str = "secret_";
/// The parameter that names a container's bundle. Replicas share the secrets of their bundle.
pub const BUNDLE: &str = "bundle";
/// With a container's id, the attribute of the node on which it has exited and awaits its restart. It does not move
/// meanwhile, because the services that share its node would restart with it.
pub const STAYS_ATTRIBUTE: &str = "#stays-";
/// The monitor interval of a bundle's containers.
pub const INTERVAL: &str = "health_interval";
/// The start timeout of a bundle's containers.
pub const START_TIMEOUT: &str = "health_start_timeout";
/// The timeout of one health check.
pub const TIMEOUT: &str = "health_timeout";

/// The application that a bundle is a service of.
pub const APPLICATION: &str = "application";
/// Whether the container is meant to exit: [`JOB`], [`MAY_COMPLETE`] or [`WITHOUT_POLICY`].
pub const COMPLETION: &str = "completion";
/// The start waits until the container has exited with status 0.
pub const JOB: &str = "required";
/// An exit with status 0 is no failure.
pub const MAY_COMPLETE: &str = "allowed";
/// The same, for a service without a restart policy. Deployed services have this value, and another would restart them.
pub const WITHOUT_POLICY: &str = "early";
/// How long a healthy container keeps serving after its stop has begun.
pub const DRAIN_PERIOD: &str = "drain_period";
/// How long a container has to exit before it is killed.
pub const STOP_TIMEOUT: &str = "stop_timeout";
/// `USER:PASSWORD` for the registry of the image.
pub const REGISTRY_CREDENTIALS: &str = "registry_credentials";
/// Separates the ids that one build of an image has in different stores.
pub const BUILD_SEPARATOR: &str = ",";
/// The name of the secrets that hold a container's environment and files.
pub const PAYLOAD: &str = "payload";
/// The networks that a container joins, as JSON.
pub const NETWORKS: &str = "networks";
/// The volumes that the agent prepares, as JSON.
pub const VOLUMES: &str = "volumes";

/// The exit reason of a start that the restart policy forbids. A cleanup does not lift that limit.
///
/// An agent can only report text, so all releases use the same sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestartLimit<'a> {
    pub container: &'a str,
    /// `None` if the reason was cut off.
    pub application: Option<&'a str>,
}

impl<'a> RestartLimit<'a> {
    const REACHED: &'static str = " has failed, and its restart policy allows no further try";
    const REMEDY: &'static str = "; run 'systole app restart ";

    pub fn from_exit_reason(reason: &'a str) -> Option<RestartLimit<'a>> {
        let (subject, remedy) = reason.split_once(Self::REACHED)?;
        let application = remedy.strip_prefix(Self::REMEDY).and_then(|rest| rest.split_once('\''));
        Some(RestartLimit {
            container: subject.rsplit_once("Container ")?.1,
            application: application.map(|(name, _)| name),
        })
    }

    pub fn exit_reason(self) -> String {
        let remedy = self.application.map(|name| format!("{}{name}'", Self::REMEDY));
        format!("Container {}{}{}", self.container, Self::REACHED, remedy.unwrap_or_default())
    }
}

/// The agent's internal action that runs a command for `systole app exec` or `run`.
pub const COMMAND: &str = "command";
/// The parameter of that action with its id, which consists of letters, digits and `-`.
pub const COMMAND_ID: &str = "command_id";

/// The file in which the agent leaves the output of a [`COMMAND`] for the daemon. `None` if the id is not valid.
pub fn command_output(id: &str) -> Option<String> {
    let is_valid = !id.is_empty() && id.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    is_valid.then(|| format!("/run/systole-commands/{id}"))
}

/// The parameters that make a bundle use the built-in agent, apart from the values of secrets.
pub const OF_BUNDLE: [&str; 17] = [
    APPLICATION,
    COMPLETION,
    DRAIN_PERIOD,
    NETWORKS,
    PAYLOAD,
    REGISTRY_CREDENTIALS,
    VOLUMES,
    "health_cmd",
    "health_from_image",
    "health_path",
    "health_port",
    "health_retries",
    "pass_env",
    "pass_files",
    INTERVAL,
    START_TIMEOUT,
    TIMEOUT,
];

/// Whether only the built-in agent knows a bundle's parameter.
pub fn is_bundle_parameter(name: &str) -> bool {
    OF_BUNDLE.contains(&name) || name.starts_with(SECRET_PREFIX)
}

/// Whether this is a bundle whose containers need `ocf:systole:container`. The parameters of a bundle with a
/// resource inside belong to that resource.
pub fn needs_native_agent(def: &ResourceDef) -> bool {
    let mut pairs = def.params.0.iter().flat_map(|block| &block.pairs);
    def.bundle.is_some()
        && def.children.is_empty()
        && pairs.any(|pair| is_bundle_parameter(&pair.name))
}

/// A parameter of a bundle or primitive, whatever the rules of its block.
pub fn parameter<'a>(bundle: &'a ResourceDef, name: &str) -> Option<&'a str> {
    let mut pairs = bundle.params.0.iter().flat_map(|block| &block.pairs);
    pairs.find(|pair| *pair.name == *name).map(|pair| &*pair.value)
}

/// The resource under whose name the secrets of `resource` are stored.
pub fn secret_owner<'a>(resource: &'a str, params: &'a [(String, String)]) -> &'a str {
    let Some((_, bundle)) = params.iter().find(|(name, _)| name == BUNDLE) else {
        return resource;
    };

    // The daemon's own calls, such as pulls, have names that no configured resource can have.
    let is_internal = resource.starts_with('#');
    if is_internal || bundle_of(resource) == Some(bundle) { bundle } else { resource }
}

/// The timeout of the stop of a bundle's container, with the native agent.
pub fn stop_timeout_ms(bundle: &ResourceDef) -> u64 {
    const LEAST_MS: u64 = 90_000;

    let options = bundle.bundle.as_ref().and_then(|settings| settings.options.as_deref());
    let grace_period_ms = grace_period_ms(bundle, options).unwrap_or(GRACE_PERIOD_MS);
    time_to_stop_ms(bundle, grace_period_ms).max(LEAST_MS)
}

/// The stop timeout that lets a primitive's container or process use its whole grace period; 0 if it has none.
pub(crate) fn graceful_stop_ms(def: &ResourceDef) -> u64 {
    let own = || grace_period_ms(def, parameter(def, "run_opts"));
    let grace_period_ms = match (def.provider.as_deref(), def.agent.as_deref()) {
        (Some("systole"), Some("container")) => own().or(Some(GRACE_PERIOD_MS)),
        (Some("systole"), Some("process")) | (Some("heartbeat"), Some("docker" | "podman")) => {
            own()
        }
        _ => None,
    };
    grace_period_ms.map_or(0, |ms| time_to_stop_ms(def, ms))
}

/// The parameter [`STOP_TIMEOUT`], or else the engine's own option among `run_options`.
fn grace_period_ms(def: &ResourceDef, run_options: Option<&str>) -> Option<u64> {
    let words: Vec<&str> = run_options.unwrap_or_default().split_whitespace().collect();
    let of_runtime = RunOptions::parse(&words).stop_timeout;
    duration_ms(parameter(def, STOP_TIMEOUT).or(of_runtime.as_deref()))
}

fn time_to_stop_ms(def: &ResourceDef, grace_period_ms: u64) -> u64 {
    const ENGINE_MS: u64 = 10_000;

    let drain_ms = duration_ms(parameter(def, DRAIN_PERIOD)).unwrap_or(0);
    // The agent uses at most three quarters of its timeout for both.
    let needed_ms = (grace_period_ms.saturating_add(drain_ms) / 3).saturating_mul(4);
    needed_ms.saturating_add(ENGINE_MS)
}

fn duration_ms(text: Option<&str>) -> Option<u64> {
    u64::try_from(parse_ms(text?)?).ok()
}

/// The executor sets this parameter of a stop if the previous one has timed out. The service is then killed at once.
pub const FORCED_STOP: &str = "CRM_meta_forced_stop";

/// The default of [`STOP_TIMEOUT`] for a container that handles its stop signal.
pub const GRACE_PERIOD_MS: u64 = 60_000;

/// The values of any option, written as `NAME=VALUE` or `NAME VALUE`. For `podman run`, use [`RunOptions`].
pub fn option_values<'a>(words: &'a [impl AsRef<str>], option: &str) -> Vec<&'a str> {
    let mut values = Vec::new();
    for (at, word) in words.iter().enumerate() {
        match word.as_ref().split_once('=') {
            Some((name, value)) if name == option => values.push(value),
            None if word.as_ref() == option => values.extend(words.get(at + 1).map(AsRef::as_ref)),
            _ => {}
        }
    }
    values
}

/// As [`RunOptions::host_paths`], but borrowed from the arguments.
pub fn host_paths(words: &[impl AsRef<str>]) -> Vec<&str> {
    let within = |path: &str| {
        let mut words = words.iter().map(AsRef::as_ref);
        words.find_map(|word| word.matches(path).next())
    };
    RunOptions::parse(words).host_paths().filter_map(within).collect()
}

/// The bundle's id, if `resource` is named like the container of a replica: `web-podman-0`.
pub fn bundle_of(resource: &str) -> Option<&str> {
    let (rest, replica) = resource.rsplit_once('-')?;
    replica.parse::<u32>().ok()?;
    let (bundle, engine) = rest.rsplit_once('-')?;
    Engine::named(engine).map(|_| bundle)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replicas_share_the_secrets_of_a_bundle() {
        let params = [(BUNDLE.to_owned(), "web".to_owned())];
        assert_eq!(secret_owner("web-podman-2", &params), "web");
        assert_eq!(secret_owner("web-podman-2", &[]), "web-podman-2");
        assert_eq!(secret_owner("other", &params), "other");
        assert_eq!(secret_owner("#pull-1", &params), "web");
    }

    #[test]
    fn only_bind_mounts_and_files_are_host_paths() {
        let options = "-v /a:/x --volume=/b:/x:ro -v named:/x -v /anonymous -e A=/e:/f \
                       --mount type=bind,src=/c,dst=/x --mount=source=/d,target=/x --env-file /g -v";
        let options: Vec<&str> = options.split(' ').collect();
        assert_eq!(host_paths(&options), ["/a", "/b", "/c", "/d", "/g"]);
    }
}
