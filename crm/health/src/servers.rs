//! The ordinary servers of a configuration, for [`crm_servers`] and for the clients of a drill.

pub(crate) mod addresses;
pub(crate) mod findings;

use std::collections::BTreeSet;
use std::time::Duration;

use cib_model::known_agents::{self, AgentKind};
use cib_model::known_servers::{self, Test};
use cib_model::server_settings::{self, Settings};
use cib_model::{Attrs, INFINITY, ResourceDef, Role, text};
use cib_xml::Doc;
use crm_executor::Agent;
use crm_scheduler::overview::{NodeSort, Overview, RscView};
pub use crm_servers::Server;

use self::addresses::Addresses;
use crate::services::{self, Service, lineage, parameters};

/// The servers of a CIB, with the parameters that they have on `node`.
pub fn all(cib: &Doc, view: &Overview, node: Option<usize>) -> Vec<Server> {
    let written = server_settings::written(cib.root());
    let addresses = Addresses::new(view);

    let mut found = Vec::new();
    for service in services::distinct(view) {
        let rsc = &view.resources[service.placed[0]];
        let settings = written.get(service.name).map(|own| own.settings()).unwrap_or_default();
        let is_in_bundle = !view.resources[service.top].replicas.is_empty();
        if !is_in_bundle && (is_ordinary(&rsc.def) || settings != Settings::default()) {
            found.push(describe(view, &addresses, &service, settings, node));
        }
    }
    found
}

/// Whether a primitive may be a server about which Systole knows nothing more.
pub(crate) fn is_ordinary(def: &ResourceDef) -> bool {
    if def.class.as_deref() != Some("ocf") {
        return def.class.as_deref() != Some("stonith");
    }
    match known_agents::of(def).kind {
        AgentKind::Process(_) => true,
        AgentKind::Other => def.provider.as_deref() != Some("pacemaker"),
        _ => false,
    }
}

/// Whether it surely is one. Many other agents only set something up, as `Route` does.
pub(crate) fn runs_a_program(def: &ResourceDef) -> bool {
    let known = known_agents::of(def);
    match def.class.as_deref() {
        Some("ocf") => {
            matches!(known.kind, AgentKind::Process(_))
                || (known.kind == AgentKind::Other && !known.services.is_empty())
        }
        Some("stonith") | None => false,
        Some(_) => {
            cib_model::unit_name(def.agent.as_deref().unwrap_or_default()).ends_with(".service")
        }
    }
}

/// Whether the daemon watches a process of this resource; `None` if it may have one that the daemon does not know.
pub(crate) fn has_main_process(rsc: &RscView) -> Option<bool> {
    let agent = rsc.def.agent.as_deref().unwrap_or_default();
    if rsc.def.class.as_deref() == Some("systemd") {
        return Some(cib_model::unit_name(agent).ends_with(".service"));
    }

    match known_agents::of(&rsc.def).kind {
        AgentKind::Container(_) | AgentKind::Process(_) => Some(true),
        AgentKind::Other | AgentKind::Server | AgentKind::VirtualMachine => None,
        _ => Some(false),
    }
}

pub(crate) fn agent_of(rsc: &RscView) -> Agent {
    Agent {
        class: rsc.def.class.as_deref().unwrap_or_default().to_ascii_lowercase(),
        provider: rsc.def.provider.as_deref().map(str::to_owned),
        name: rsc.def.agent.as_deref().unwrap_or_default().to_owned(),
    }
}

fn describe(
    view: &Overview,
    addresses: &Addresses<'_>,
    service: &Service<'_>,
    settings: Settings,
    node: Option<usize>,
) -> Server {
    let ix = service.placed[0];
    let rsc = &view.resources[ix];
    let params = parameters(view, ix, node);

    let words = match known_agents::of(&rsc.def).kind {
        AgentKind::Process(parameter) => command_in(&params, parameter),
        _ => params.iter().map(|(_, value)| value.to_string()).collect(),
    };
    let mut instances = service.placed.iter().map(|ix| &view.resources[*ix]);

    Server {
        id: service.name.to_owned(),
        agent: agent_of(rsc),
        settings,
        is_ordinary: is_ordinary(&rsc.def),
        addresses: addresses.of(service.top, node).into_iter().map(|(_, ip)| ip).collect(),
        names: names_of(&rsc.def, &params),
        words,
        test: test_of(&rsc.def, &params),
        mounts: addresses.mounts_of(service.top, node),
        nodes: allowed_nodes(view, ix),
        is_managed: instances.any(|instance| instance.managed)
            && node.is_none_or(|node| !view.nodes[node].maintenance),
        start_timeout: configured_timeout(&rsc.def, "start"),
        monitor_timeout: configured_timeout(&rsc.def, "monitor"),
    }
}

/// Its own name comes first.
fn names_of(def: &ResourceDef, params: &Attrs) -> Vec<String> {
    let agent = def.agent.as_deref().unwrap_or_default();
    let known = known_agents::of(def);

    let mut names = match (def.class.as_deref(), known.kind) {
        (Some("ocf"), AgentKind::Process(parameter)) => {
            let words = command_in(params, parameter);
            Vec::from_iter(known_servers::started_by(&words).map(|server| server.names[0]))
        }
        (Some("ocf"), _) if known.services.is_empty() => {
            Vec::from_iter(known_servers::of_agent(agent).map(|server| server.names[0]))
        }
        (Some("ocf"), _) => known.services.to_vec(),
        _ => vec![agent.split(['@', '.']).next().unwrap_or(agent)],
    };
    let server = names.iter().find_map(|name| known_servers::named(name));
    names.extend(server.iter().flat_map(|server| server.names));
    names.into_iter().map(str::to_owned).collect()
}

fn command_in(params: &Attrs, parameter: &str) -> Vec<String> {
    params.get(parameter).unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}

/// The test for the server of an OCF agent.
pub(crate) fn test_of(def: &ResourceDef, params: &Attrs) -> Option<Test> {
    let agent = def.agent.as_deref().filter(|_| def.class.as_deref() == Some("ocf"))?;

    if let AgentKind::Process(parameter) = known_agents::of(def).kind {
        let words = command_in(params, parameter);
        // A test as root would leave files that another user's server cannot write.
        let is_root = params.get("user").is_none_or(|user| user == "root");
        return known_servers::started_by(&words).filter(|_| is_root)?.test_of_command(&words);
    }

    // Another program, other options or another environment might judge the files differently.
    let server = known_servers::of_agent(agent)?;
    let is_other = |name| params.get(name).is_some_and(|path| !server.is_tested_by(path));
    if ["httpd", "binpath", "squid_exe", "options", "extraconf", "envfiles"]
        .into_iter()
        .any(is_other)
    {
        return None;
    }
    server.test_of_files(&Vec::from_iter(params.get(server.agent?.1)))
}

/// The bans of `resource move` and of a drill pass, and the service then comes back.
pub(crate) fn allowed_nodes(view: &Overview, ix: usize) -> BTreeSet<String> {
    let is_opt_in = !view.model().options.flag("symmetric-cluster");
    let own = lineage(view, ix).flat_map(|ix| &view.resources[ix].locations);
    let lasting = own.map(|at| &view.locations[*at]).filter(|location| {
        location.role != Role::Promoted
            && !location.id.starts_with("cli-")
            && !location.id.starts_with("systole-")
    });
    let scores = Vec::from_iter(lasting.flat_map(|location| &location.nodes));

    let mut allowed = BTreeSet::new();
    for (node, host) in view.nodes.iter().enumerate() {
        let own = || scores.iter().filter(|(own, _)| *own == node).map(|(_, score)| *score);
        let is_banned =
            own().any(|score| score <= -INFINITY) || (is_opt_in && own().next().is_none());
        let is_active = view.resources[ix].nodes.contains(&node);
        if host.sort == NodeSort::Cluster && (is_active || !is_banned) {
            allowed.insert(host.name.to_string());
        }
    }
    allowed
}

/// For how long the declared check of a primitive may fail before its monitor does.
pub fn check_patience(def: &ResourceDef) -> Duration {
    configured_timeout(def, "monitor").unwrap_or(crm_servers::PATIENCE)
}

pub(crate) fn configured_timeout(def: &ResourceDef, action: &str) -> Option<Duration> {
    let own = def.ops.iter().filter(|op| *op.name == *action && !op.disabled());
    let longest = own.filter_map(|op| text::parse_ms(op.timeout.as_deref()?)).max()?;
    Some(Duration::from_millis(u64::try_from(longest).ok().filter(|ms| *ms > 0)?))
}
