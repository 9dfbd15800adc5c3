//! `systole stonith`: fence devices and fencing.

pub(crate) mod sbd;

use std::io::IsTerminal;

use admin_base::agents::NoMetadata;
use admin_ops::configure::object;
use admin_ops::configure::resource::{self, find, primitive};
use admin_ops::fence::fence_preview;
use admin_ops::records::fence_history;
use admin_ops::shared::agents::named;
use admin_ops::shared::edit;
use admin_ops::state::node;
use admin_ops::time;
use anyhow::{bail, ensure};
use cib_model::FenceAgent;
use cib_xml::{Doc, Node, quoted};
use clap::Subcommand;
use common_text::command;
use crm_api::Request;

use crate::apply::prompt_yes_no;
use crate::listing;
use crate::outcome::DECLINED;
use crate::preview::paragraphs;
use crate::session::Session;
use crate::{agents, audit, fence_drill, objects, print_done, print_list, watchdog};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a fence device
    Create {
        /// The device's name
        id: String,
        /// The fence agent, such as `fence_ipmilan`
        agent: String,
        /// Parameters NAME=VALUE …, then `op …` and `meta …` as in `resource create`
        words: Vec<String>,
    },
    /// Set parameters of a fence device (an empty value removes one)
    Update {
        /// The device's name
        id: String,
        /// NAME=VALUE …, as for `create`
        #[arg(required = true)]
        words: Vec<String>,
    },
    /// Delete fence devices
    Delete {
        /// Device names
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Describe a fence agent and its parameters
    Describe {
        /// The fence agent, such as `fence_ipmilan`
        agent: String,
    },
    /// Manage fencing levels: the devices that fence a node, and their fallbacks
    #[command(subcommand)]
    Level(Level),
    /// Manage watchdogs, which recover a node that has lost power together with its BMC
    #[command(subcommand)]
    Watchdog(watchdog::Verb),
    /// Manage fencing by messages on shared disks (SBD) for the whole cluster
    #[command(subcommand)]
    Sbd(sbd::Verb),
    /// List fence devices, or those that can fence a given node
    List {
        /// The node
        node: Option<String>,
    },
    /// Fence a node now, or unfence it, and wait until the device confirms it
    Fence {
        /// The node
        node: String,
        /// `reboot`, `off` or `on`
        #[arg(long, default_value = "reboot")]
        action: String,
        /// Timeout of one attempt, in seconds
        #[arg(long, default_value_t = 60)]
        timeout: u64,
        /// Do not ask for confirmation on a terminal
        #[arg(long)]
        yes: bool,
    },
    /// Confirm that a node is down. Its resources will be recovered elsewhere; data may be lost if
    /// it is still running
    Confirm {
        /// The node
        node: String,
        /// I have verified that the node is down
        #[arg(long)]
        i_have_checked: bool,
    },
    /// Show past and pending fencing operations
    History {
        /// Clear the fencing history
        #[arg(long)]
        clear: bool,
    },
    /// Show whether the fence devices of each node work, as verified by the other nodes
    Readiness,
    /// Audit the configuration: check that every node can be fenced by every other node, despite other
    /// failures
    Audit(audit::Args),
    /// Test fencing by moving a node's resources away and fencing it, or show which nodes are due for a test
    Drill(fence_drill::Args),
}

#[derive(Subcommand)]
pub(crate) enum Level {
    /// Add a level; all of its devices must succeed
    Add {
        /// The node
        node: String,
        /// Level number; level 1 is tried first
        index: u32,
        /// Fence devices
        #[arg(required = true)]
        devices: Vec<String>,
    },
    /// Delete one level, or all levels of a node
    Delete {
        /// The node
        node: String,
        /// Level number
        index: Option<u32>,
    },
    /// List all levels
    List,
}

fn level(session: &mut Session, verb: Level) -> anyhow::Result<()> {
    match verb {
        Level::Add { node, index, devices } => {
            let info = session.info()?;
            session.change_as(&|cib| {
                // The node and the devices must exist.
                node::id(cib, &info, &node)?;
                for device in &devices {
                    find(cib, device)?;
                }

                let words = [node.clone(), index.to_string(), devices.join(",")];
                object::create(cib, "level", &words)
            })
        }
        Level::Delete { node, index } => {
            let index = index.map_or_else(String::new, |index| format!("[@index='{index}']"));
            let path = "/cib/configuration/fencing-topology/fencing-level";
            let xpath = format!("{path}[@target={}]{index}", quoted(&node));
            session.change_as(&|cib| edit::delete(cib, &xpath, &format!("such level of {node}")))
        }
        Level::List => objects::list(session, &["level"]),
    }
}

impl Verb {
    /// Runs the verb if it needs no cluster; otherwise returns it as `Err`.
    pub(crate) fn run_offline(self, json: bool) -> Result<anyhow::Result<()>, Verb> {
        match self {
            Verb::Describe { agent } => Ok(agents::describe(&full_agent_name(&agent), json)),
            verb => Err(verb),
        }
    }
}

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Create { id, agent, words } => {
            let mut words = crate::reservations::with_defaults(&session.cib()?, &agent, words);
            if session.is_live()
                && let Some(pin) =
                    crate::pinning::pin_for_new(&device(&id, &agent, words.clone())?, &words)
            {
                words.insert(0, pin);
            }
            session.change(edit::create("resources", &device(&id, &agent, words)?))
        }
        Verb::Update { id, words } => crate::resource::update(session, &id, &words),
        Verb::Delete { ids } => session.change_as(&|cib| {
            edit::each(cib, &ids, |cib, id| {
                let remedy =
                    format!("delete it with {}", command!("systole resource delete {}", id));
                ensure!(is_device(cib, find(cib, id)?), "{id} is not a fence device: {remedy}");
                resource::delete(cib, id)
            })
        }),
        Verb::Describe { agent } => agents::describe(&full_agent_name(&agent), session.json),
        Verb::Level(verb) => level(session, verb),
        Verb::Sbd(verb) => sbd::run(session, &verb),
        Verb::Watchdog(verb) => watchdog::run(session, &verb),
        Verb::List { node } => list(session, node),
        Verb::Fence { node, action, timeout, yes } => {
            if !yes && action != "on" {
                confirm_fence(session, &node, &action)?;
            }
            fence(session, &node, action, timeout)
        }
        Verb::Confirm { node, i_have_checked } => {
            if !i_have_checked {
                bail!(
                    "if {node} is still running, its resources will run twice and data will be \
                     lost; make sure that it is powered off, then repeat with --i-have-checked"
                );
            }
            session.ask(Request::ConfirmFenced { target: node.clone() })?;
            session.report(&format!("{node} is confirmed to be down."));
            Ok(())
        }
        Verb::History { clear: true } => {
            session.ask(Request::ClearFencingHistory { target: None })?;
            session.report("Cleared the fencing history.");
            Ok(())
        }
        Verb::History { clear: false } => history(session),
        Verb::Readiness => show_readiness(session),
        Verb::Drill(args) => fence_drill::run(session, &args).map(|_| ()),
        Verb::Audit(args) => audit::run(session, &args).map(|_| ()),
    }
}

fn list(session: &mut Session, node: Option<String>) -> anyhow::Result<()> {
    let ids = session.fence_devices(node)?;
    let Some(status) = listing::status_for_terminal(session) else {
        print_list(session.json, &ids, Clone::clone);
        return Ok(());
    };

    let row = |id: &String| match listing::find(&status.resources, id) {
        Some(device) => (format!("{id} ({})", device.agent), listing::state(device)),
        None => (id.clone(), String::new()),
    };
    listing::print_columns(&Vec::from_iter(ids.iter().map(row)));
    Ok(())
}

fn fence(session: &mut Session, node: &str, action: String, timeout_s: u64) -> anyhow::Result<()> {
    let outcome = if action == "on" { "unfenced" } else { "fenced" };
    session.ask(Request::Fence {
        target: node.to_owned(),
        action,
        timeout_ms: timeout_s.saturating_mul(1000),
        delay_ms: Some(0),
        tag: None,
    })?;

    let text = format!("{node} was {outcome}; the device confirmed it");
    print_done(session.json, outcome, &[node], &text);
    Ok(())
}

fn show_readiness(session: &mut Session) -> anyhow::Result<()> {
    let nodes = session.readiness()?;
    if nodes.is_empty() && !session.json {
        outln!(
            "Nothing is verified: there is no fence device, only one node is online, or fencing-enabled or \
             fencing-verify-interval disables verification."
        );
    }

    print_list(session.json, &nodes, |readiness| {
        let at = readiness.verified_s.map(|s| time(s.saturating_mul(1000)));
        let at = at.map_or_else(String::new, |at| format!(" (last success: {at})"));
        format!("{readiness}{at}")
    });
    watchdog::warn_of_power_loss(session);
    Ok(())
}

/// Asks a user at a terminal before a node is fenced. Scripts are not asked.
fn confirm_fence(session: &mut Session, node: &str, action: &str) -> anyhow::Result<()> {
    if session.json || !std::io::stdin().is_terminal() || !std::io::stdout().is_terminal() {
        return Ok(());
    }
    session.must_not_preview()?;
    session.ensure_live()?;

    let cib = session.cib()?;
    let node = node::spelling(&cib, &session.info()?, node);
    let effects = fence_preview::effects_of_loss(session, &cib, &node)?;
    let risks = fence_preview::risks(session, &node)?;
    out!("{}", paragraphs(&[], &effects, &risks));

    let question = format!("Fence {node} ({action}) now, without stopping its resources first?");
    if !prompt_yes_no(&question)? {
        return Err(edit::refusal(DECLINED, format!("{node} was not fenced")));
    }
    Ok(())
}

fn is_device(cib: &Doc, resource: Node<'_>) -> bool {
    let template = resource.attr("template").and_then(|id| object::find(cib, "template", id).ok());
    template.unwrap_or(resource).attr("class") == Some("stonith")
}

/// Builds a fence device from `stonith create` arguments.
pub(crate) fn device(id: &str, agent: &str, mut words: Vec<String>) -> anyhow::Result<Doc> {
    let agent = full_agent_name(agent);
    if !words.iter().any(|word| word.starts_with("provides="))
        && unfences(&agent, named(&agent)?.metadata())?
    {
        words.extend(["meta", "provides=unfencing"].map(str::to_owned));
    }
    primitive(id, &agent, &words, false)
}

/// The full name of a fence agent.
fn full_agent_name(agent: &str) -> String {
    format!("stonith:{}", agent.trim_start_matches("stonith:"))
}

/// Whether this agent must unfence nodes before they run resources. The policy engine only learns this from
/// the configuration.
fn unfences(agent: &str, metadata: Result<String, NoMetadata>) -> anyhow::Result<bool> {
    match metadata {
        Ok(text) => Ok(FenceAgent::from_metadata(&text).is_some_and(|agent| agent.unfences)),
        // Agents that use reservations always need it. Otherwise they report a successful fence while the node can
        // still write.
        Err(_) if cib_model::known_agents::uses_reservations(agent) => Ok(true),
        Err(NoMetadata { reason, has_timed_out: true }) => bail!(
            "{reason}, so it is unknown whether the device needs 'meta provides=unfencing'; try again, or \
             use 'systole resource create'"
        ),
        // Simple agents have no metadata.
        Err(_) => Ok(false),
    }
}

fn history(session: &mut Session) -> anyhow::Result<()> {
    let entries = fence_history::history(session)?;
    print_list(session.json, &entries, |entry| {
        let device = entry.device.as_deref().unwrap_or("no device");
        let reason = entry.reason.as_ref().map_or_else(String::new, |r| format!(": {r}"));
        format!(
            "{} {} of {} by {device} for {}: {}{reason}",
            time(entry.at.saturating_mul(1000)),
            entry.action,
            entry.target,
            entry.client,
            entry.state
        )
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_agent_does_not_lose_its_unfencing() {
        let failing = |agent, has_timed_out| {
            unfences(agent, Err(NoMetadata { reason: String::new(), has_timed_out }))
        };
        assert!(failing("stonith:fence_scsi", true).unwrap());
        assert!(failing("stonith:fence_brocade", true).is_err());
        assert!(!failing("stonith:fence_own", false).unwrap());
    }
}
