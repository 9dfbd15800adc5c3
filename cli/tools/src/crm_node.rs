//! `crm_node`: the local node and the membership.

use admin_base::error::ToolError;
use admin_base::exit;

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::{info, usage};
use crate::output::{Element, Out};

pub(crate) const OPTIONS: &[Opt] = &[
    flag("name", 'n', "Print the name of the local node"),
    value("name-for-id", 'N', "Print the name of the node with this id"),
    flag("cluster-id", 'i', "Print the id of the local node"),
    flag("quorum", 'q', "Print 1 if this partition has quorum, 0 if not"),
    flag("list", 'l', "List all nodes and their membership state"),
    flag("partition", 'p', "Print the members of this partition"),
    value("remove", 'R', "Remove a node that is no longer part of the cluster"),
    flag("force", 'f', "Force a dangerous operation"),
    flag("corosync", 'C', "").implied("only one cluster type is supported"),
    opt("quiet", 'Q', Value::No, "Print only essential output"),
];

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    let commands = ["name", "name-for-id", "cluster-id", "quorum", "list", "partition", "remove"];
    match given.last_of(&commands) {
        None => Err(usage("No command specified")),
        Some("remove") => remove(given),
        Some(command) => info().and_then(|info| show(command, given, &info, out)),
    }
}

fn show(
    command: &str,
    given: &ParsedArgs,
    info: &crm_api::Info,
    out: &mut Out,
) -> Result<(), ToolError> {
    let node_info =
        |id: u32, name: &str| Element::new("node-info").attr("nodeid", id).attr("uname", name);
    match command {
        "name" | "cluster-id" => {
            out.line(&if command == "name" { info.name.clone() } else { info.local.to_string() });
            out.xml(node_info(info.local.0, &info.name));
        }
        "name-for-id" => {
            let id = given.get("name-for-id").unwrap_or_default();
            let node = info.nodes.iter().find(|n| n.0.to_string() == id);
            let Some((id, name, _)) = node else {
                return Err(ToolError::new(exit::NOSUCH, format!("Node with ID {id} not found")));
            };
            out.line(name);
            out.xml(node_info(id.0, name));
        }
        "quorum" => {
            out.line(if info.quorate { "1" } else { "0" });
            out.xml(Element::new("cluster-info").attr("quorum", info.quorate));
        }
        _ => {
            let is_list = command == "list";
            let (mut nodes, mut names) = (Element::new("nodes"), Vec::new());
            for (id, name, member) in info.nodes.iter().filter(|node| is_list || node.2) {
                let state = if *member { "member" } else { "lost" };
                match is_list {
                    true => out.line(&format!("{id} {name} {state}")),
                    false => names.push(name.as_str()),
                }
                let node = Element::new("node").attr("id", id).attr("name", name);
                nodes.push(node.attr("state", state));
            }
            if !is_list {
                out.line(&names.join(" "));
            }
            out.xml(nodes);
        }
    }
    Ok(())
}

fn remove(given: &ParsedArgs) -> Result<(), ToolError> {
    if !given.has("force") {
        let text = "The supplied command is considered dangerous. To prevent accidental \
                    destruction of the cluster, the --force flag is required in order to proceed.";
        return Err(usage(text));
    }
    let name = given.get("remove").unwrap_or_default();
    admin_base::nodes::purge(name)
}
