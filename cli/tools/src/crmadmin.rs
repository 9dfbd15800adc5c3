//! `crmadmin`: nodes, the DC, and the state of the daemon.

use std::time::{Duration, Instant};

use admin_base::connect::connect;
use admin_base::dates::Date;
use admin_base::error::ToolError;
use admin_base::exit;
use cib_model::RemoteNode;
use crm_api::{Info, Pong};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::{cib_error, info, usage};
use crate::output::{Element, Out};
use crate::show::Cluster;

/// Default timeout for another node's response, as in Pacemaker.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Retry interval for an unresponsive node.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(crate) const OPTIONS: &[Opt] = &[
    opt("status", 'S', Value::Optional, "Print the state of the controller of a node"),
    flag("pacemakerd", 'P', "Print the state of the local daemon"),
    flag("dc_lookup", 'D', "Print the name of the DC"),
    opt(
        "nodes",
        'N',
        Value::Optional,
        "List nodes: all, or a comma-separated list of the types \
        cluster,guest,remote",
    ),
    flag("bash-export", 'B', "Print nodes as shell commands"),
    value("timeout", 't', "Maximum time to wait"),
    value("ipc-name", 'i', "").idle("the daemon identifies clients itself"),
    flag("health", 'H', ""),
    opt("quiet", 'q', Value::No, "Print only names"),
];

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    crate::common::set_time_limit(given)?;
    if given.has("health") {
        let text = "--health is not supported, as in Pacemaker; use 'systole status'";
        return Err(usage(text));
    }
    match given.last_of(&["status", "pacemakerd", "dc_lookup", "nodes"]) {
        Some("nodes") => nodes(given, out),
        Some("dc_lookup") => dc(given, out),
        Some("pacemakerd") => daemon(out),
        Some(_) => status(given, out),
        None => Err(usage("Must specify a command option")),
    }
}

fn nodes(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let kinds = given.get("nodes").unwrap_or("all");
    let kinds: Vec<&str> = kinds.split(',').collect();
    if let Some(bad) = kinds.iter().find(|k| !matches!(**k, "all" | "cluster" | "guest" | "remote"))
    {
        return Err(usage(format!("'{bad}' is not a valid node type")));
    }
    let wanted = |kind: &str| kinds.contains(&"all") || kinds.contains(&kind);
    let doc = connect().and_then(|mut cib| cib.read()).map_err(cib_error("error"))?;
    let configured = cib_model::section(doc.root(), "nodes");
    let mut all = Vec::new();
    for node in configured.iter().flat_map(|n| n.children_named("node")) {
        if matches!(node.attr("type"), None | Some("member")) {
            let name = node.attr("uname").unwrap_or_default().to_string();
            all.push(("cluster", name, node.attr("id").unwrap_or_default().to_string()));
        }
    }
    let (guests, remotes): (Vec<RemoteNode>, Vec<RemoteNode>) =
        // The containers of bundles are not listed.
        cib_model::remote_nodes(doc.root()).filter(|n| !n.in_bundle).partition(|n| n.is_guest);
    all.extend(guests.into_iter().map(|n| ("guest", n.name.clone(), n.name)));
    all.extend(remotes.into_iter().map(|n| ("remote", n.name.clone(), n.name)));
    all.retain(|n| wanted(n.0));
    if all.is_empty() {
        out.line("No nodes configured");
    }
    let mut list = Element::new("nodes");
    for (kind, name, id) in all {
        if given.has("bash-export") {
            out.line(&format!("export {name}={id}"));
        } else if out.quiet {
            out.line(&name);
        } else {
            out.line(&format!("{kind} node: {name} ({id})"));
        }
        list.push(Element::new("node").attr("type", kind).attr("name", name).attr("id", id));
    }
    out.xml(list);
    Ok(())
}

/// Pings the node that `choose` picks until it responds or the timeout expires. Scripts such as DRBD's fence
/// handler treat a response as proof of liveness, so the local membership view is not enough.
fn ping(given: &ParsedArgs, choose: impl Fn(&Info) -> Option<String>) -> Result<Pong, ToolError> {
    let ms = given.get("timeout").map(|text| cib_model::parse_interval_ms(Some(text)));
    let timeout = ms.map_or(TIMEOUT, |ms| Duration::from_millis(ms.into()));
    let deadline = Instant::now() + timeout;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let reason = match choose(&info()?) {
            Some(node) => match admin_base::client::connect().and_then(|mut c| c.ping(&node, left))
            {
                Ok(pong) => return Ok(pong),
                Err(error) if matches!(error.exit_code(), exit::TIMEOUT | crm_api::exit::BUSY) => {
                    error.to_string()
                }
                Err(error) => return Err(ToolError::new(error.exit_code(), error.to_string())),
            },
            None => "no DC has been elected".to_owned(),
        };
        if Instant::now() + RETRY_PAUSE >= deadline {
            let text = format!("error: No reply within {} ms: {reason}", timeout.as_millis());
            return Err(ToolError::new(exit::TIMEOUT, text));
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}

fn dc(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    if info()?.dc.is_none() {
        return Err(ToolError::new(exit::NO_DC, "no DC has been elected yet"));
    }
    let dc = ping(given, |info| info.dc.clone())?.node;
    if out.quiet {
        out.line(&dc);
    } else {
        out.line(&format!("Designated Controller is: {dc}"));
    }
    out.xml(Element::new("dc").attr("node_name", dc));
    Ok(())
}

fn daemon(out: &mut Out) -> Result<(), ToolError> {
    info()?;
    let now = Date::now().text(true);
    if out.quiet {
        out.line("running");
    } else {
        out.line(&format!("Status of pacemakerd: 'Pacemaker is running' (last updated {now})"));
    }
    let daemon = Element::new("pacemakerd").attr("sys_from", "pacemakerd").attr("state", "running");
    out.xml(daemon.attr("last_updated", now));
    Ok(())
}

fn status(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let info = info()?;
    let (node, state) = match given.get("status") {
        Some(node) if !node.eq_ignore_ascii_case(&info.name) => state_of(given, node, &info)?,
        _ => (info.name, info.state),
    };
    if out.quiet {
        out.line(&state);
    } else {
        out.line(&format!("Controller on {node} in state {state}: ok"));
    }
    out.xml(Element::new("crmd").attr("node_name", node).attr("state", state).attr("result", "ok"));
    Ok(())
}

/// The name of another node, and the state of its controller.
fn state_of(given: &ParsedArgs, node: &str, info: &Info) -> Result<(String, String), ToolError> {
    let mut names = info.nodes.iter().map(|(_, name, _)| name);
    let Some(name) = names.find(|name| name.eq_ignore_ascii_case(node)) else {
        let text = format!("{node} is not a cluster node known to {}", info.name);
        return Err(ToolError::new(exit::NOHOST, text));
    };
    let state = match ping(given, |_| Some(name.clone()))?.state {
        Some(state) => state,
        None => derived_state(name, info)?.to_owned(),
    };
    Ok((name.clone(), state))
}

/// The state of a node whose release does not report it. The DC's state is derived from the CIB.
fn derived_state(node: &str, info: &Info) -> Result<&'static str, ToolError> {
    if info.dc.as_deref() != Some(node) {
        return Ok("S_NOT_DC");
    }
    let cluster = admin_base::live::connect().and_then(|mut cib| Cluster::load(cib.as_mut()));
    let cluster = cluster.map_err(|e| ToolError::new(e.exit_code(), e.kind.text().to_string()))?;
    Ok(if cluster.is_busy() { "S_TRANSITION_ENGINE" } else { "S_IDLE" })
}
