//! Whether every node can be fenced, according to the configuration and the last verification.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use admin_base::agents::Agent;
use admin_base::dates::Date;
use cib_model::{Block, FenceAgent, Model, NodeType, ResourceDef, WATCHDOG_AGENT};
use cib_xml::Doc;
use crm_fencer::{Configuration, Finding, Host, Readiness, Ready, Severity, Site};
use membership_conf::Config;

use crate::{Cluster, advice, drill};

const PRIORITY_DELAY: &str = "priority-fencing-delay";

/// Returns the findings, most severe first. Without `conf`, node addresses are unknown.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn audit(cluster: &mut Cluster, conf: Option<&Config>) -> anyhow::Result<Vec<Finding>> {
    let (cib, readiness) = (cluster.cib()?, cluster.readiness()?);
    let mut found = of_configuration(cib, conf, &readiness);
    found.extend(readiness.iter().filter_map(failing));
    found.sort_by_key(|finding| finding.severity);
    Ok(found)
}

/// The findings that do not depend on whether the devices answer at the moment.
pub(crate) fn of_configuration(
    cib: Doc,
    conf: Option<&Config>,
    readiness: &[Readiness],
) -> Vec<Finding> {
    let (config, agents, site) = facts(cib, conf, readiness);
    crm_fencer::audit(&config, &agents, &site)
}

/// The waits of two nodes that both have quorum alone.
pub struct Pair {
    /// `fencing-race-margin`.
    pub margin: Duration,
    /// The one that the drills support.
    pub measured_margin: Option<Duration>,
    pub undrilled: Option<String>,
    /// The grace period and the fence.
    other_waits: Duration,
}

impl Pair {
    /// From the loss of the node that fences first, until its resources are started.
    pub fn recovery_time(&self, margin: Duration) -> Duration {
        self.other_waits + margin
    }
}

/// `None` without `two_node`.
pub fn pair(cib: Doc, conf: &Config) -> Option<Pair> {
    /// A login, a prompt power-off, and the wait after it.
    const USUAL_FENCE: Duration = Duration::from_secs(3);
    if !conf.quorum.two_node {
        return None;
    }

    let (config, agents, site) = facts(cib, Some(conf), &[]);
    let fence = site.drilled.values().max().copied().unwrap_or(USUAL_FENCE);
    let mut names = site.nodes.iter().map(|node| &node.name);
    Some(Pair {
        margin: site.race_margin,
        measured_margin: crm_fencer::measured_margin(&config, &agents, &site),
        undrilled: names.find(|name| !site.drilled.contains_key(*name)).cloned(),
        other_waits: conf.totem.grace_period + conf.totem.grace_extension + fence,
    })
}

/// The finding about nodes whose resources would stay down after they lose power, if there are any.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn power_loss(cluster: &mut Cluster, conf: Option<&Config>) -> anyhow::Result<Option<Finding>> {
    let (config, agents, site) = facts(cluster.cib()?, conf, &cluster.readiness()?);
    Ok(crm_fencer::power_loss(&config, &agents, &site))
}

/// Reports fencing that currently fails, regardless of the configuration.
fn failing(readiness: &Readiness) -> Option<Finding> {
    let (severity, what) = match readiness.state {
        Ready::No => (Severity::Error, "cannot be fenced at the moment"),
        Ready::Reduced => (Severity::Warning, "cannot be fenced by every device from every node"),
        Ready::Yes | Ready::Unknown => return None,
    };
    let problems: Vec<String> = readiness.problems.iter().map(ToString::to_string).collect();
    Some(Finding {
        needs_fallback: false,
        severity,
        what: format!("node {} {what}", readiness.node),
        why: problems.join("; "),
        remedy:
            "check the device's power, network and parameters, then verify with 'systole stonith \
            readiness'"
                .to_owned(),
    })
}

/// Reads a `corosync.conf`.
///
/// # Errors
/// If the file is unreadable or invalid.
pub fn read_conf(path: &Path) -> anyhow::Result<Config> {
    let text = common_fs::read(path)?;
    Ok(membership_conf::parse_named(&path.display().to_string(), &text)?)
}

fn facts(
    cib: Doc,
    conf: Option<&Config>,
    readiness: &[Readiness],
) -> (Configuration, BTreeMap<String, FenceAgent>, Site) {
    let now = Date::now().time();
    let mut config = Configuration::from(cib_model::fencing(cib.root(), now));
    for Readiness { node, problems, .. } in readiness {
        for problem in problems {
            let device = problem.device.as_ref().and_then(|id| config.devices.get(id));
            if device.is_some_and(|device| device.agent == WATCHDOG_AGENT) {
                config.without_watchdog.insert(node.clone(), problem.reason.clone());
            }
        }
    }

    let names = config.devices.values().map(|device| device.agent.as_str());
    let agents: BTreeMap<String, FenceAgent> =
        names.filter_map(|name| Some((name.to_owned(), metadata(name)?))).collect();
    let drilled = drill::fence_times(&cib);
    let cib = Arc::new(cib);
    let mut site = Site { drilled, ..site(&Model::from_doc(&cib, now), conf) };

    if crate::watchdog::are_relied_on(&cib) {
        let is_untested = |node: &String| {
            drill::has_watchdog_fired(&cib, node).is_none()
                && !config.without_watchdog.contains_key(node)
        };
        site.untested_watchdogs =
            site.nodes.iter().map(|node| node.name.clone()).filter(is_untested).collect();
    }
    (config, agents, site)
}

/// A fence agent's metadata, if it is installed locally.
fn metadata(name: &str) -> Option<FenceAgent> {
    let agent = Agent { class: "stonith".to_owned(), provider: None, name: name.to_owned() };
    FenceAgent::from_metadata(&agent.metadata().ok()?)
}

fn site(model: &Model, conf: Option<&Config>) -> Site {
    let addresses = |id: &str| {
        let mut nodes = conf.into_iter().flat_map(|conf| &conf.nodes);
        let node = nodes.find(|node| node.id.to_string() == id);
        node.map(|node| node.addresses.values().cloned().collect()).unwrap_or_default()
    };
    let nodes = model.nodes.iter().filter(|node| node.kind == Some(NodeType::Member));
    let address = |name: &str, def: &cib_model::ResourceDef| {
        let address = advice::value(&def.params.0, name)?;
        Some((def.id.to_string(), address.to_owned()))
    };
    let resources = advice::primitives(model).into_iter();
    let resources = resources.filter(|def| def.class.as_deref() != Some("stonith"));
    let duration = |name| Duration::from_millis(u64::from(model.options.duration_ms(name)));
    let connections =
        advice::primitives(model).into_iter().filter(|def| def.is_remote_connection());
    Site {
        remote_hosts: connections.map(|def| def.id.to_string()).collect(),
        remote_nodes: model.resource_nodes.iter().map(|name| name.to_string()).collect(),
        nodes: nodes
            .map(|node| Host { name: node.name.to_string(), addresses: addresses(&node.id) })
            .collect(),
        two_node: conf.is_some_and(|conf| conf.quorum.two_node),
        wait_for_all: conf.is_none_or(|conf| conf.quorum.wait_for_all),
        enabled: model.options.flag("fencing-enabled"),
        timeout: duration("fencing-timeout"),
        priority_delay: model.options.raw(PRIORITY_DELAY).map(|_| duration(PRIORITY_DELAY)),
        has_priorities: is_priority(&model.rsc_defaults.0) || has_priority(&model.resources),
        race_margin: duration("fencing-race-margin"),
        drilled: BTreeMap::new(),
        untested_watchdogs: Vec::new(),
        served: resources.filter_map(|def| address("ip", def)).collect(),
    }
}

fn is_priority(meta: &[Block]) -> bool {
    advice::value(meta, "priority").is_some_and(|value| value != "0")
}

fn has_priority(defs: &[Arc<ResourceDef>]) -> bool {
    defs.iter().any(|def| is_priority(&def.meta.0) || has_priority(&def.children))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_uses_node_and_resource_addresses() {
        let xml = "<cib><configuration><crm_config><cluster_property_set id=\"o\"><nvpair id=\"o-p\" \
            name=\"priority-fencing-delay\" value=\"0\"/></cluster_property_set></crm_config>\
            <nodes><node id=\"1\" uname=\"a\"/><node id=\"2\" uname=\"b\"/></nodes>\
            <resources><primitive id=\"vip\" class=\"ocf\" provider=\"systole\" type=\"vip\">\
            <instance_attributes id=\"v\"><nvpair id=\"v-i\" name=\"ip\" value=\"10.0.0.9\"/>\
            </instance_attributes></primitive></resources>\
            <constraints/></configuration></cib>";
        let model =
            |xml: &str| Model::from_doc(&Arc::new(Doc::parse(xml).unwrap()), Date::now().time());
        let conf = membership_conf::parse(
            "totem {\n crypto_cipher: none\n crypto_hash: none\n}\nquorum {\n provider: \
             corosync_votequorum\n two_node: 1\n}\nnodelist {\n node {\n nodeid: 1\n name: a\n \
             ring0_addr: 10.0.0.1\n }\n node {\n nodeid: 2\n name: b\n ring0_addr: 10.0.0.2\n \
             ring1_addr: 10.1.0.2\n }\n}\n",
        );
        let important = "<meta_attributes id=\"m\"><nvpair id=\"m-p\" name=\"priority\" \
            value=\"10\"/></meta_attributes></primitive>";
        let important = xml.replace("</primitive>", important);
        assert!(super::site(&model(&important), None).has_priorities);
        let site = site(&model(xml), Some(&conf.unwrap()));
        assert_eq!(site.nodes[1].addresses, ["10.0.0.2", "10.1.0.2"]);
        assert!(site.two_node && site.wait_for_all && site.enabled);
        assert_eq!(site.served, [("vip".to_owned(), "10.0.0.9".to_owned())]);
        assert_eq!(site.timeout, Duration::from_secs(60));
        assert_eq!((site.priority_delay, site.has_priorities), (Some(Duration::ZERO), false));
    }
}
