//! Collects the data for the checks, without changing anything.

use std::path::Path;

use admin_base::agents::Agent;
use admin_bootstrap::files::{key_of, local_node_name};
use admin_bootstrap::service::has_systemd;
use admin_ops::fence::watchdog::ON_COROSYNC;
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::shared::edit::refusal;
use admin_ops::state::ineffective_settings::without_effect_here;
use anyhow::ensure;
use cib_xml::{Doc, Node};
use crm_api::exit;
use crm_settings::environment::Environment;

use super::cluster::Live;
use super::files;
use super::packages::Transaction;
use super::stack::{self, Stack};
use super::steps::Switch;
use crate::doctor::{Obstacle, Probes, running};
use crate::text_of;

/// The number of Pacemaker's saved plans that are compared.
const PLANS: usize = 20;

pub(super) struct Facts {
    pub(super) target: Stack,
    /// Whether all nodes stop at the same time.
    pub(super) is_concurrent: bool,
    pub(super) live: Live,
    pub(super) absent: Vec<String>,
    /// The disruptive actions that Systole would take now.
    pub(super) plan: Vec<String>,
    pub(super) transaction: Result<Transaction, String>,
    pub(super) node: NodeFacts,
}

#[derive(Default)]
pub(super) struct NodeFacts {
    pub(super) name: String,
    /// The reasons why Systole would not start.
    pub(super) refused: Vec<Obstacle>,
    /// Settings in the node's files that Systole ignores.
    pub(super) ineffective: Vec<String>,
    pub(super) missing_agents: Vec<Agent>,
    /// The operator's own unit files and drop-ins for the old stack.
    pub(super) unit_files: Vec<String>,
    pub(super) dependent_units: Vec<String>,
    pub(super) held_packages: Vec<String>,
    /// `PCMK_node_start_state`, which both stacks apply when the node joins.
    pub(super) start_state: Option<&'static str>,
    pub(super) has_watchdog: bool,
    pub(super) runs_dlm: bool,
    pub(super) differing_plans: Vec<String>,
}

pub(super) fn ensure_supported_host() -> anyhow::Result<()> {
    if !nix::unistd::geteuid().is_root() {
        return Err(refusal(
            exit::INSUFFICIENT_PRIVILEGES,
            "run this command as root, on a cluster node",
        ));
    }
    let remedy = "see 'Switch by hand' in the manual";
    ensure!(has_systemd(), "this host does not run systemd; {remedy}");
    ensure!(!Path::new(ON_COROSYNC).exists(), "this node has systole-on-corosync; {remedy}");
    Ok(())
}

pub(super) fn gather(
    switch: &Switch,
    is_concurrent: bool,
    probes: &Probes,
) -> anyhow::Result<Facts> {
    let (target, old) = (switch.target, switch.target.other());
    let (live, config) = (Live::query()?, files::config()?);
    let is_missing = |agent: &Agent| match (target, &*agent.class) {
        // Pacemaker lacks the built-in agents.
        (Stack::Pacemaker, "stonith") => {
            agent.name != "fence_watchdog" && !Path::new("/usr/sbin").join(&agent.name).exists()
        }
        _ => !agent.is_installed(),
    };
    let mut node = NodeFacts {
        name: local_node_name(),
        missing_agents: agents(&live.cib).map(|(_, agent)| agent).filter(is_missing).collect(),
        unit_files: old.properties("FragmentPath,DropInPaths")?,
        dependent_units: old.dependents()?,
        held_packages: switch.packages.held(),
        start_state: start_state(),
        has_watchdog: stack::is_enabled("sbd.service") || config.watchdog.device.is_some(),
        runs_dlm: !running(&["dlm_controld"]).is_empty(),
        ..NodeFacts::default()
    };
    node.unit_files.retain(|path| path.starts_with("/etc/") && path.contains(".service"));
    if target == Stack::Systole {
        node.refused.extend((probes.local)(&config).err());
        if config.totem.encrypted {
            node.refused.extend((probes.key)(&key_of(Path::new(CONF), &config)).err());
        }
        node.ineffective = without_effect_here();
        node.differing_plans = crate::compare::differing(Path::new(files::INPUTS), PLANS)?;
    }
    Ok(Facts {
        target,
        is_concurrent,
        absent: live.absent(&config),
        plan: live.plan(Stack::Systole)?.disruptive,
        transaction: switch.packages.simulate().map_err(|error| text_of(&error)),
        live,
        node,
    })
}

fn start_state() -> Option<&'static str> {
    // An unreadable file is reported with the ignored settings.
    Environment::from_files(common_fs::read_optional).ok()?.word("PCMK_node_start_state")
}

/// The ids and agents of all resources and templates.
pub(super) fn agents(cib: &Doc) -> impl Iterator<Item = (&str, Agent)> {
    let all = cib_model::section(cib.root(), "resources").into_iter().flat_map(Node::descendants);
    all.filter(|element| matches!(element.name(), "primitive" | "template")).filter_map(|element| {
        let text = |name| element.attr(name).map(str::to_owned);
        let agent =
            Agent { class: text("class")?, provider: text("provider"), name: text("type")? };
        Some((element.attr("id")?, agent))
    })
}
