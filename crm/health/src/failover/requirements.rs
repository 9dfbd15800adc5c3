//! A primitive's requirements on a node, according to its agent and parameters.

use std::net::IpAddr;

use cib_model::container::{RunOptions, option_values};
use cib_model::known_agents::{self, AgentKind, KnownAgent};
use cib_model::known_servers::Test;
use cib_model::{Attrs, is_true};
use crm_executor::environment::NATIVE_PROVIDER;
use crm_readiness::Requirement;
use crm_scheduler::overview::{Overview, RscView};

use crate::servers::{agent_of, test_of};
use crate::services::{lineage, parameters};

/// The values of the meta-attribute `readiness-check`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Auto,
    Validate,
    Basic,
    None,
}

impl Mode {
    pub(crate) fn of(view: &Overview, ix: usize) -> Mode {
        let mut meta = lineage(view, ix).flat_map(|ix| &view.resources[ix].meta);
        let value = meta.find(|(name, _)| &**name == "readiness-check");
        match value.map(|(_, value)| value.to_ascii_lowercase()).as_deref() {
            Some("validate") => Mode::Validate,
            Some("basic") => Mode::Basic,
            Some("none") => Mode::None,
            _ => Mode::Auto,
        }
    }
}

/// The parameters of a resource on a node.
pub(crate) fn params(view: &Overview, ix: usize, node: usize) -> Attrs {
    parameters(view, ix, Some(node))
}

/// The provider and name of a resource's agent.
fn agent_name(rsc: &RscView) -> (&str, &str) {
    (rsc.def.provider.as_deref().unwrap_or_default(), rsc.def.agent.as_deref().unwrap_or_default())
}

pub(crate) fn is_container(rsc: &RscView) -> bool {
    matches!(known_agents::of(&rsc.def).kind, AgentKind::Container(_))
}

/// The requirements of a primitive on a node, most basic first, and whether they cover its needs.
pub(crate) fn of(view: &Overview, ix: usize, node: usize) -> (Vec<Requirement>, bool) {
    let rsc = &view.resources[ix];
    if rsc.def.is_remote_connection() {
        return (Vec::new(), false);
    }
    let params = params(view, ix, node);
    let (provider, _) = agent_name(rsc);
    let agent = agent_of(rsc);
    let known = known_agents::of(&rsc.def);
    let named = named_in(known, provider, &params);
    let is_covered = match known.kind {
        AgentKind::Mount | AgentKind::Container(Some(_)) => !named.is_empty(),
        // These need nothing from their host.
        AgentKind::Inert => true,
        _ => false,
    };

    let mut all = vec![Requirement::Agent(agent.clone())];
    for requirement in named {
        if let Requirement::Image { runtime, .. } = &requirement {
            all.push(Requirement::Engine(runtime.clone()));
        }
        all.push(requirement);
    }

    let mode = Mode::of(view, ix);
    match agent.class.as_str() {
        "ocf" => {}
        // Only an init script knows what it needs.
        "lsb" => return (all, mode == Mode::Basic),
        _ => {
            all.push(Requirement::Unit { name: agent.name, provided: Vec::new() });
            return (all, true);
        }
    }

    let validates = match mode {
        Mode::Auto => !matches!(provider, "heartbeat" | "pacemaker") || known.validates_read_only,
        Mode::Validate => true,
        Mode::Basic | Mode::None => return (all, true),
    };
    if validates {
        let test = test_of(&rsc.def, &params).filter(|test| !test.needs_start).map(of_test);
        let own = params.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        let params = own.chain(meta_params(view, ix, node)).collect();
        all.push(Requirement::Valid { agent, resource: rsc.shown_id.to_string(), params });
        all.extend(test);
    }
    (all, validates || is_covered)
}

pub(super) fn of_test(Test { programs, arguments, .. }: Test) -> Requirement {
    Requirement::SyntaxTest { programs, arguments }
}

/// The devices that a container is given, and the addresses on which it publishes ports.
fn of_container_options(params: &Attrs) -> Vec<Requirement> {
    let words: Vec<&str> = params.get("run_opts").unwrap_or_default().split_whitespace().collect();
    let mut found = Vec::new();

    // A device may also be a name of the Container Device Interface, such as `nvidia.com/gpu=0`.
    for device in option_values(&words, "--device") {
        let path = device.trim_matches(['"', '\'']).split(':').next().unwrap_or_default();
        if path.starts_with('/') {
            found.push(Requirement::Path(path.to_owned()));
        }
    }

    let mut ports = RunOptions::parse(&words).ports;
    ports.extend(params.get("port").unwrap_or_default().split([',', ' ']).map(str::to_owned));
    let floating: Option<IpAddr> = params.get("floating_address").and_then(|ip| ip.parse().ok());
    for ip in ports.iter().filter_map(|port| published_address(port)) {
        let requirement = Requirement::Address(ip);
        if Some(ip) != floating && !found.contains(&requirement) {
            found.push(requirement);
        }
    }
    found
}

/// The address in `ADDRESS:HOST:CONTAINER`, unless every host has it.
fn published_address(port: &str) -> Option<IpAddr> {
    let address = port.trim_matches(['"', '\'']).rsplitn(3, ':').nth(2)?;
    let ip: IpAddr = address.trim_matches(['[', ']']).parse().ok()?;
    (!ip.is_unspecified() && !ip.is_loopback()).then_some(ip)
}

/// The programs, files, interfaces and images that the parameters of well-known agents name.
fn named_in(known: &KnownAgent, provider: &str, params: &Attrs) -> Vec<Requirement> {
    // The value of a secret is not in the CIB.
    let get = |name| params.get(name).filter(|value| !matches!(*value, "" | "lrm://"));
    let absolute = |path: &str| path.starts_with('/').then(|| path.to_owned());
    let image = |runtime: &str| {
        let name = get("image")?;
        // A service that is pinned to a build runs that, whatever the name stands for on a node.
        let build = get("local_image").and_then(|pin| pin.strip_prefix(name)?.strip_prefix('='));
        let image = build.unwrap_or(name).to_owned();
        let may_pull = build.is_none() && is_true(get("allow_pull"));
        Some(Requirement::Image { runtime: runtime.to_owned(), image, may_pull })
    };
    let found = match known.kind {
        AgentKind::Process(parameter) => {
            let words: Vec<&str> = get(parameter).unwrap_or_default().split_whitespace().collect();
            let program = words.first().and_then(|word| absolute(word)).map(Requirement::Program);
            let script = known_agents::script_of(&words).and_then(absolute).map(Requirement::Path);
            return program.into_iter().chain(script).collect();
        }
        AgentKind::Container(None) => {
            let image = image(get("runtime").unwrap_or("auto"));
            return image.into_iter().chain(of_container_options(params)).collect();
        }
        AgentKind::Container(Some(engine)) => {
            let options: Vec<&str> =
                get("run_opts").unwrap_or_default().split_whitespace().collect();
            let created: Vec<&str> = get("mount_points").unwrap_or_default().split(',').collect();
            let mut paths = cib_model::container::host_paths(&options);
            paths.retain(|path| !created.contains(path));

            let paths = paths.into_iter().map(|path| Requirement::Path(path.to_owned()));
            return image(engine)
                .into_iter()
                .chain(paths)
                .chain(of_container_options(params))
                .collect();
        }
        AgentKind::Mount => get("device").and_then(device_path).map(Requirement::Path),
        // The built-in agent looks for its interface when it validates.
        AgentKind::Address(_)
            if provider != NATIVE_PROVIDER && get("network_namespace").is_none() =>
        {
            let nic = get("nic").and_then(|nic| nic.split(':').next());
            nic.map(|nic| Requirement::Interface(nic.to_owned()))
        }
        _ => {
            let program = known.program.and_then(get).and_then(absolute).map(Requirement::Program);
            let file = known.file.and_then(get).and_then(absolute).map(Requirement::Path);
            return program.into_iter().chain(file).collect();
        }
    };
    found.into_iter().collect()
}

/// The local path of a mount source; `None` for a network or virtual file system.
fn device_path(device: &str) -> Option<String> {
    let link = |prefixes: [&str; 2], directory: &str| {
        let name = prefixes.iter().find_map(|prefix| device.strip_prefix(prefix))?.trim();
        // udev escapes other characters.
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        is_plain.then(|| format!("/dev/disk/{directory}/{name}"))
    };
    let path = (device.starts_with('/') && !device.starts_with("//")).then(|| device.to_owned());
    path.or_else(|| link(["UUID=", "-U"], "by-uuid")).or_else(|| link(["LABEL=", "-L"], "by-label"))
}

/// The `CRM_meta_` parameters of a start that agents validate.
fn meta_params(view: &Overview, ix: usize, node: usize) -> Vec<(String, String)> {
    let rsc = &view.resources[ix];
    let mut meta = Attrs::new();
    let mut above = lineage(view, ix).map(|ix| &view.resources[ix]);
    if let Some(clone) = above.find(|rsc| rsc.def.kind == cib_model::ResourceKind::Clone) {
        let set = |names: &[&str], default| {
            let found = clone.meta.iter().find(|(name, _)| names.contains(&&**name));
            found.map_or(default, |(_, value)| &**value)
        };
        meta.set("clone", "0");
        meta.set("clone_max", &clone.clone_max.to_string());
        meta.set("clone_node_max", set(&["clone-node-max"], "1"));
        meta.set("globally_unique", &rsc.unique.to_string());
        meta.set("interleave", set(&["interleave"], "false"));
        meta.set("notify", set(&["notify"], "false"));
        if clone.promotable {
            meta.set("promotable", "true");
            for names in [["promoted-max", "master-max"], ["promoted-node-max", "master-node-max"]]
            {
                names.iter().for_each(|name| meta.set(&name.replace('-', "_"), set(&names, "1")));
            }
        }
    }
    meta.set("on_node", &view.nodes[node].name);
    meta.set("on_node_uuid", &view.nodes[node].id);
    meta.iter().map(|(name, value)| (format!("CRM_meta_{name}"), value.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::{device_path, published_address};

    #[test]
    fn only_a_particular_published_address_is_a_requirement() {
        let address = |port| published_address(port).map(|ip| ip.to_string());
        assert_eq!(address("192.0.2.1:8080:80/tcp").unwrap(), "192.0.2.1");
        assert_eq!(address("'[2001:db8::1]::80'").unwrap(), "2001:db8::1");
        for port in ["80", "8080:80", "0.0.0.0:80:80", "127.0.0.1:80:80", "[::]:80:80"] {
            assert_eq!(address(port), None, "{port}");
        }
    }

    #[test]
    fn only_local_mount_sources_have_a_path() {
        assert_eq!(device_path("/dev/sdb1").unwrap(), "/dev/sdb1");
        assert_eq!(device_path("UUID=0a-1b").unwrap(), "/dev/disk/by-uuid/0a-1b");
        assert_eq!(device_path("-L data").unwrap(), "/dev/disk/by-label/data");
        for source in ["nas:/export", "//nas/share", "tmpfs", "LABEL=my data"] {
            assert_eq!(device_path(source), None, "{source}");
        }
    }
}
