//! The networks of an application. Each node has its own network of each name.

use std::path::Path;

use resource_agents_agents::container_spec::Network;
use resource_agents_agents::ocf::{ExitCode, Failure};

use super::command::Command;

/// The label with the options that the agent has created a network with.
const LABEL: &str = "systole.options";

const AARDVARK: [&str; 4] = [
    "/usr/lib/podman/aardvark-dns",
    "/usr/libexec/podman/aardvark-dns",
    "/usr/local/lib/podman/aardvark-dns",
    "/usr/local/libexec/podman/aardvark-dns",
];

/// What the runtime knows of a network; `None` if it does not exist.
pub(super) fn inspect(command: &Command, name: &str) -> Option<serde_json::Value> {
    let output = command.call_successfully(&["network", "inspect", name]).ok()?;
    find_named(&output, name)
}

/// Both runtimes also answer with a network whose id begins with the name, which a name like `db` can do.
fn find_named(output: &str, name: &str) -> Option<serde_json::Value> {
    let all: Vec<serde_json::Value> = serde_json::from_str(output).ok()?;
    all.into_iter().find(|found| found["Name"] == name || found["name"] == name)
}

/// Creates a network unless it exists. One that was created with other options is replaced if nothing uses it.
pub(super) fn ensure(command: &Command, network: &Network) -> Result<(), Failure> {
    let name = &network.name;
    let wanted = cib_xml::digest::md5_hex(network.options.join(" ").as_bytes());

    if let Some(found) = inspect(command, name) {
        // Podman's keys are in lower case.
        let field = |docker: &str| found.get(docker).or_else(|| found.get(docker.to_lowercase()));
        let label = field("Labels").and_then(|labels| labels[LABEL].as_str());
        let is_internal = field("Internal").and_then(serde_json::Value::as_bool) == Some(true);
        let should_be_internal = network.options.iter().any(|option| option == "--internal");

        if network.external
            || label == Some(&wanted)
            || (label.is_none() && is_internal == should_be_internal)
        {
            return Ok(());
        }
        if label.is_none() || command.call_successfully(&["network", "rm", name]).is_err() {
            let reason = format!(
                "Network {name} exists with other settings, and is in use or was not created by the cluster; \
                 give the network another name in the Compose file"
            );
            return Err(Failure::new(ExitCode::NotInstalled, reason));
        }
    } else if network.external {
        return Err(missing(network));
    }

    let label = format!("--label={LABEL}={wanted}");
    let mut arguments = vec!["network", "create", &label];
    arguments.extend(network.options.iter().map(String::as_str));
    arguments.push(name);

    // Docker 20.10 lets concurrent calls create two networks of one name.
    let _lock = lock();
    if inspect(command, name).is_some() {
        return Ok(());
    }
    command.call_successfully(&arguments).map(drop)
}

/// Without the lock, the creation is still tried.
fn lock() -> Option<std::fs::File> {
    let file = common_fs::volatile::create("/run/lock/systole-container-networks").ok()?;
    file.lock().ok()?;
    Some(file)
}

fn missing(network: &Network) -> Failure {
    let reason =
        format!("External network {} does not exist; create it on every node", network.name);
    Failure::new(ExitCode::NotInstalled, reason)
}

/// Fails if the value of `--network` names one that this host lacks. The operator creates those.
pub(super) fn ensure_exists(command: &Command, value: &str) -> Result<(), Failure> {
    const MODES: [&str; 7] =
        ["bridge", "default", "host", "none", "pasta", "private", "slirp4netns"];
    const UNKNOWN: [&str; 2] = ["no such network", "not found"];

    // The other forms have options, or name a namespace.
    let is_name = value.starts_with(|c: char| c.is_ascii_alphanumeric())
        && !value.contains([':', '=', ','])
        && !MODES.contains(&value);
    if !is_name {
        return Ok(());
    }

    let Err(failure) = command.call_successfully(&["network", "inspect", value]) else {
        return Ok(());
    };
    let reason = failure.reason.unwrap_or_default().to_lowercase();
    if UNKNOWN.iter().any(|wording| reason.contains(wording)) {
        let reason = format!("Network {value} does not exist; create it on every node");
        return Err(Failure::new(ExitCode::NotInstalled, reason));
    }
    Ok(())
}

/// Fails if the container could not join a network, or look up names in it.
pub(super) fn check(command: &Command, network: &Network) -> Result<(), Failure> {
    if network.external && inspect(command, &network.name).is_none() {
        return Err(missing(network));
    }
    if !network.lookups || !command.has_quirk(|engine| engine.has_separate_dns_server) {
        return Ok(());
    }

    let backend = command.call_successfully(&["info", "--format", "{{.Host.NetworkBackend}}"])?;
    let (has_server, package) = if backend.trim() == "netavark" {
        (AARDVARK.iter().any(|path| Path::new(path).exists()), "aardvark-dns")
    } else {
        let found = inspect(command, &network.name);
        (found.is_none_or(|found| found["dns_enabled"] == true), "netavark and aardvark-dns")
    };
    if has_server {
        return Ok(());
    }
    let reason = format!(
        "Podman cannot resolve the names of services in the network {}; install {package}",
        network.name
    );
    Err(Failure::new(ExitCode::NotInstalled, reason))
}

/// The options with which a container joins a network. `alias` is the name of that option, which depends on the
/// runtime's verb.
pub(super) fn join_options(network: &Network, alias: &str) -> Vec<String> {
    let aliases = network.aliases.iter().map(|name| format!("{alias}={name}"));
    let addresses = network.addresses.iter().map(|address| {
        let option = if address.contains(':') { "--ip6" } else { "--ip" };
        format!("{option}={address}")
    });
    aliases.chain(addresses).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_is_not_found_by_the_beginning_of_its_id() {
        for output in [r#"[{"Name": "shop", "Id": "db01"}]"#, r#"[{"name": "shop", "id": "db01"}]"#]
        {
            assert!(find_named(output, "shop").is_some());
            assert_eq!(find_named(output, "db"), None);
        }
    }
}
