//! `systole node`: nodes and their attributes.

use admin_ops::ErrorKind;
use admin_ops::configure::object;
use admin_ops::operate::command::{Command, NodeAction};
use admin_ops::shared::edit::{each, pair, pairs_of};
use admin_ops::state::node;
use admin_ops::state::status::view_of;
use anyhow::{Context, bail};
use cib_model::is_true;
use clap::Subcommand;
use common_text::command;
use crm_api::Request;
use serde::Serialize;

use crate::listing;
use crate::session::Session;
use crate::{print_list, print_pairs};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// List nodes and whether they are members
    List,
    /// Move all resources off a node, and keep them off
    ///
    /// With --wait, the command fails if resources remain on the node, and reports the reason for each.
    Standby {
        /// The node (default: the local one)
        node: Option<String>,
        /// Undo the standby if resources remain on the node; requires --wait
        #[arg(long)]
        or_undo: bool,
    },
    /// Allow resources to run on a node again
    Unstandby {
        /// The node (default: the local one)
        node: Option<String>,
    },
    /// Drain and reboot nodes one at a time, waiting for redundancy after each
    ///
    /// The nodes carry out the reboot themselves, so it continues if this command is interrupted.
    Reboot(crate::reboot::Args),
    /// Give up nodes that will never return, so that the others continue without them
    ///
    /// This works without quorum. It shows what may be lost, and asks for confirmation.
    Abandon(crate::cluster::abandon::Args),
    /// Stop managing all resources on a node
    Maintenance {
        /// The node (default: the local one)
        node: Option<String>,
    },
    /// Resume managing the resources on a node
    Unmaintenance {
        /// The node (default: the local one)
        node: Option<String>,
    },
    /// Show or set a node's permanent attributes (an empty value removes one)
    Attribute {
        /// The node
        node: String,
        /// NAME=VALUE
        pairs: Vec<String>,
    },
    /// Show or set the capacity of a node (an empty value removes one)
    Utilization {
        /// The node
        node: String,
        /// NAME=VALUE
        pairs: Vec<String>,
    },
    /// Show or set a node's transient attributes (an empty value removes one)
    Transient {
        /// The node
        node: String,
        /// NAME=VALUE
        pairs: Vec<String>,
    },
}

#[derive(Serialize)]
struct Listed {
    id: u32,
    name: String,
    member: bool,
    dc: bool,
}

pub(crate) fn run(session: &mut Session, mut verb: Verb) -> anyhow::Result<()> {
    // Node names are matched case-insensitively, so use the configured spelling.
    if let Verb::Attribute { node, .. } | Verb::Utilization { node, .. } = &mut verb {
        *node = named_or_local(session, Some(node.clone()))?;
    }

    match verb {
        Verb::List => list(session),
        Verb::Reboot(_) => bail!("a reboot cannot be combined with other commands"),
        Verb::Abandon(_) => bail!("abandoning nodes cannot be combined with other commands"),
        Verb::Standby { node, or_undo } => standby(session, node, or_undo),
        Verb::Unstandby { node } => act(session, node, NodeAction::Unstandby),
        Verb::Maintenance { node } => act(session, node, NodeAction::Maintenance),
        Verb::Unmaintenance { node } => act(session, node, NodeAction::Unmaintenance),
        Verb::Attribute { node, pairs } if pairs.is_empty() => {
            print_pairs(session.json, permanent_attributes(session, &node)?);
            Ok(())
        }
        Verb::Attribute { node, pairs } => {
            let info = session.info()?;
            session.change_as(&|cib| {
                each(cib, &pairs, |cib, text| {
                    let (name, value) = pair(text)?;
                    node::set(cib, &info, &node, name, value)
                })
            })
        }
        Verb::Utilization { node, pairs } if pairs.is_empty() => {
            let cib = session.cib()?;
            print_pairs(session.json, pairs_of(object::find(&cib, "node", &node)?, "utilization"));
            Ok(())
        }
        Verb::Utilization { node, pairs } => session.change_as(&|cib| {
            let words: Vec<String> =
                std::iter::once("utilization".to_owned()).chain(pairs.iter().cloned()).collect();
            object::update(cib, object::find(cib, "node", &node)?, &words)
        }),
        Verb::Transient { node, pairs } if pairs.is_empty() => {
            print_pairs(session.json, node::transient_attributes(session, &node)?);
            Ok(())
        }
        Verb::Transient { node, pairs } => {
            let updates = node::transient(&node, &pairs)?;
            session.ask(Request::UpdateAttributes(updates))?;
            session.report(&format!("Updated the transient attributes of {node}."));
            Ok(())
        }
    }
}

fn list(session: &mut Session) -> anyhow::Result<()> {
    let info = session.info()?;
    let nodes: Vec<Listed> = info
        .nodes
        .iter()
        .map(|(id, name, member)| Listed {
            id: id.0,
            name: name.clone(),
            member: *member,
            dc: info.dc.as_ref() == Some(name),
        })
        .collect();
    let line = |node: &Listed| {
        let state = if node.member { "member" } else { "lost" };
        let dc = if node.dc { " (DC)" } else { "" };
        format!("{} {} {state}{dc}", node.id, node.name)
    };

    let Some(status) = listing::status_for_terminal(session) else {
        print_list(session.json, &nodes, line);
        return Ok(());
    };
    let state = |node: &Listed| {
        let found = status.nodes.iter().find(|known| known.name == node.name);
        found.map(|known| known.state.to_string()).unwrap_or_default()
    };
    listing::print_columns(&Vec::from_iter(nodes.iter().map(|node| (line(node), state(node)))));
    Ok(())
}

fn act(session: &mut Session, node: Option<String>, action: NodeAction) -> anyhow::Result<()> {
    let node = named_or_local(session, node)?;
    session.command(&Command::Node(node, action))
}

/// The configured spelling of the given node's name, or else the name of the local node.
fn named_or_local(session: &mut Session, node: Option<String>) -> anyhow::Result<String> {
    let info = session.info()?;
    match node {
        Some(node) => Ok(node::spelling(&session.cib()?, &info, &node)),
        None => Ok(info.name),
    }
}

/// Puts a node into standby. With `--wait`, also waits until it is empty, and with `or_undo` restores the former state
/// if it does not become so.
fn standby(session: &mut Session, node: Option<String>, or_undo: bool) -> anyhow::Result<()> {
    if or_undo && !session.waits() {
        let reason = "--or-undo needs --wait, such as --wait=300, and cannot be previewed";
        return Err(ErrorKind::Usage.error(reason));
    }
    let node = named_or_local(session, node)?;

    // An empty value stands for an attribute that is not set.
    let attributes = permanent_attributes(session, &node)?;
    let former = attributes.into_iter().find(|(name, _)| name == "standby");
    let former = former.map(|(_, value)| value).unwrap_or_default();

    session.command(&Command::Node(node.clone(), NodeAction::Standby))?;
    if !session.waits() {
        return Ok(());
    }

    let Err(error) = wait_until_empty(session, &node) else { return Ok(()) };
    let was_in_standby = is_true(Some(&former));
    if !or_undo || was_in_standby {
        return Err(error);
    }

    // Force the undo, so that it neither waits nor is refused.
    session.force = true;
    let undone = session.info().and_then(|info| {
        session.change_as(&|cib| node::set(cib, &info, &node, "standby", &former))
    });
    undone.with_context(|| {
        format!(
            "{error:#}; {node} is still in standby: {}",
            command!("systole node unstandby {}", node)
        )
    })?;
    Err(error.context(format!("{node} is no longer in standby")))
}

/// Waits for the effects of a standby, and fails if resources remain on the node.
fn wait_until_empty(session: &mut Session, node: &str) -> anyhow::Result<()> {
    let waited = session.finish();
    let remaining = node::remaining_on(&view_of(session.cib()?), node);
    if remaining.is_empty() {
        return waited.map(|_| ());
    }

    let reason = format!("{node} is not empty: {}", remaining.join(", "));
    match waited {
        Ok(_) => bail!("{reason}; the cluster has no further actions planned"),
        Err(error) => Err(error.context(reason)),
    }
}

fn permanent_attributes(
    session: &mut Session,
    node: &str,
) -> anyhow::Result<Vec<(String, String)>> {
    let cib = session.cib()?;
    let id = node::id(&cib, &session.info()?, node)?;
    let nodes = cib_model::section(cib.root(), "nodes");
    let element = nodes.and_then(|n| n.children().find(|c| c.attr("id") == Some(&id)));
    Ok(element.map(|e| pairs_of(e, "instance_attributes")).unwrap_or_default())
}
