//! The parameters for health checks and secrets, which `ocf:systole:container` and bundles share.

use crate::ResourceDef;

/// The value of the secret `NAME` is in the parameter with this prefix and that name.
pub const SECRET_PREFIX: &str = "secret_";
/// The parameter that names a container's bundle. Replicas share the secrets of their bundle.
pub const BUNDLE: &str = "bundle";
/// The monitor interval of a bundle's containers.
pub const INTERVAL: &str = "health_interval";
/// The start timeout of a bundle's containers.
pub const START_TIMEOUT: &str = "health_start_timeout";
/// The timeout of one health check.
pub const TIMEOUT: &str = "health_timeout";

/// The parameters that a bundle accepts, apart from the values of secrets.
pub const OF_BUNDLE: [&str; 9] = [
    "health_cmd",
    "health_path",
    "health_port",
    "health_retries",
    "pass_env",
    "pass_files",
    INTERVAL,
    START_TIMEOUT,
    TIMEOUT,
];

/// Whether a bundle's parameter configures a health check or a secret.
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

/// The resource under whose name the secrets of `resource` are stored.
pub fn secret_owner<'a>(resource: &'a str, params: &[(String, String)]) -> &'a str {
    let bundle =
        ["-podman-", "-docker-"].into_iter().filter_map(|engine| resource.rsplit_once(engine));
    let is_named =
        |bundle: &&str| params.iter().any(|(name, value)| name == BUNDLE && value == bundle);
    bundle.map(|(bundle, _)| bundle).find(is_named).unwrap_or(resource)
}

/// The timeout of the stop of a bundle's container, with the native agent.
pub const STOP_TIMEOUT_MS: u64 = 90_000;

/// The bundle's id, if `resource` is named like the container of a replica: `web-podman-0`.
pub fn bundle_of(resource: &str) -> Option<&str> {
    let (rest, replica) = resource.rsplit_once('-')?;
    replica.parse::<u32>().ok()?;
    rest.strip_suffix("-podman").or(rest.strip_suffix("-docker"))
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
    }
}
