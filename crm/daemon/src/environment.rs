//! The local settings of this node: the environment file.

use anyhow::Context;
use crm_settings::environment::Environment;

pub(crate) use crm_runner::environment::read;

pub(crate) fn host_name() -> anyhow::Result<String> {
    let name = nix::unistd::gethostname().context("cannot read the hostname")?;
    Ok(name.to_string_lossy().into_owned())
}

/// Whether this node joins in standby; `None` keeps its previous state.
pub(crate) fn start_standby(environment: &Environment) -> Option<bool> {
    let state = environment.word("PCMK_node_start_state").filter(|state| *state != "default");
    state.map(|state| state == "standby")
}

/// The default PAM service.
pub(crate) const PAM_SERVICE: &str = "login";

/// The PAM service that checks the passwords of users from other hosts.
pub(crate) fn pam_service(environment: &Environment) -> &str {
    environment.get("CIB_pam_service").unwrap_or(PAM_SERVICE)
}

/// The default port of remote nodes.
pub(crate) fn remote_port(environment: &Environment) -> u16 {
    let port = environment.get("PCMK_remote_port").and_then(|text| text.trim().parse().ok());
    port.filter(|port| *port > 0).unwrap_or(crm_remote::PORT)
}

/// This node's own limit on concurrent operations, if configured.
pub(crate) fn action_limit(environment: &Environment) -> Option<u32> {
    environment.get("PCMK_node_action_limit")?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_startup_settings() {
        let read = |text: &str| {
            let mut environment = Environment::default();
            environment.read(text);
            (start_standby(&environment), action_limit(&environment))
        };
        assert_eq!(read(""), (None, None));
        assert_eq!(
            read("PCMK_node_start_state=Standby\nPCMK_node_action_limit=0"),
            (Some(true), Some(0))
        );
        assert_eq!(
            read("PCMK_node_start_state=online\nPCMK_node_action_limit=x"),
            (Some(false), None)
        );
        assert_eq!(read("PCMK_node_start_state=offline"), (None, None));
    }
}
