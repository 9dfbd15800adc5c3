//! The rules about fencing. Most are the fencer's own, which knows how it would use the devices.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cib_model::{Blocks, FenceAgent, Model, NodeType, ResourceDef, WATCHDOG_AGENT, known_agents};
use cib_xml::Node;
use common_text::command;
use crm_fencer::{Audit, Configuration, Host, Readiness, SharedTarget, Site};
use crm_service::{Class, Code, Remedy};
use membership_conf::Config;

use super::agents::Description;
use super::resources::{primitives, value};
use super::{Finding, Input};
use crate::agents::Agent;
use crate::dates::Date;

const PRIORITY_DELAY: &str = "priority-fencing-delay";

fn is_enabled(input: &Input<'_>) -> bool {
    cib_model::cluster_options(input.cib.root(), Date::now().time()).flag("fencing-enabled")
}

fn audited(input: &Input<'_>, check: fn(&Audit) -> Vec<Finding>) -> Vec<Finding> {
    if is_enabled(input) { check(input.audit()) } else { Vec::new() }
}

pub(super) fn disabled(input: &Input<'_>) -> Vec<Finding> {
    if is_enabled(input) {
        return Vec::new();
    }

    let why = "a resource can run on two nodes at once after a node or network failure, which can corrupt \
               its data";
    let enable = command!("systole property set fencing-enabled=true");
    let remedy = Remedy::after_repair("configure fence devices, then run", enable.into());
    let finding = Finding::new(Class::Unsafe, "fencing is disabled").with_code(Code::FencingUnsafe);
    vec![finding.because(why).with_remedy(remedy)]
}

/// Two nodes that have the same BMC or plug.
pub(super) fn shared_targets(input: &Input<'_>) -> Vec<Finding> {
    let root = input.cib.root();
    let config = Configuration::from(cib_model::fencing(root, Date::now().time()));
    if config.devices.is_empty() {
        return Vec::new();
    }

    let members = cib_model::section(root, "nodes").into_iter().flat_map(Node::children);
    let members = members.filter_map(|node| node.attr("uname")).map(str::to_owned);
    let remote = cib_model::remote_nodes(root).filter(|node| !node.is_guest && !node.in_bundle);
    let nodes = Vec::from_iter(members.chain(remote.map(|node| node.name)));
    config.shared_targets(&nodes).iter().map(SharedTarget::finding).collect()
}

pub(super) fn without_unfencing(input: &Input<'_>) -> Vec<Finding> {
    let model = input.model();
    if model.unfencing {
        return Vec::new();
    }

    let mut found = Vec::new();
    for def in primitives(&model.resources) {
        if !is_device(def) || !def.agent.as_deref().is_some_and(known_agents::uses_reservations) {
            continue;
        }
        let id = &def.id;
        let what = format!("fence device {id} registers no reservation keys");
        let update = command!("systole stonith update {} meta provides=unfencing", id);
        let finding = Finding::new(Class::Unsafe, what).because("a fenced node can still write");
        found.push(
            finding
                .with_code(Code::FencingUnsafe)
                .with_remedy(Remedy::run("run", update.into()))
                .of(id),
        );
    }
    found
}

pub(super) fn unused(input: &Input<'_>) -> Vec<Finding> {
    audited(input, Audit::unused)
}

pub(super) fn survivors(input: &Input<'_>) -> Vec<Finding> {
    audited(input, Audit::survivors)
}

pub(super) fn circles(input: &Input<'_>) -> Vec<Finding> {
    audited(input, Audit::circles)
}

pub(super) fn lone_hypervisors(input: &Input<'_>) -> Vec<Finding> {
    audited(input, Audit::lone_hypervisors)
}

pub(super) fn delays(input: &Input<'_>) -> Vec<Finding> {
    audited(input, Audit::delays)
}

pub(super) fn two_nodes(input: &Input<'_>) -> Vec<Finding> {
    audited(input, Audit::two_nodes)
}

pub(super) fn untested_watchdogs(input: &Input<'_>) -> Vec<Finding> {
    audited(input, Audit::untested_watchdogs)
}

/// A write does not report these: each first device of a node would seem to add one, although it is an improvement.
pub(super) fn single_failures(input: &Input<'_>) -> Vec<Finding> {
    if input.other.is_some() {
        return Vec::new();
    }
    audited(input, Audit::single_failures)
}

pub(super) fn facts(input: &Input<'_>) -> Audit {
    let surroundings = input.surroundings;
    let mut config = Configuration::from(cib_model::fencing(input.cib.root(), Date::now().time()));
    for Readiness { node, problems, .. } in &surroundings.fence_readiness {
        for problem in problems {
            let device = problem.device.as_ref().and_then(|id| config.devices.get(id));
            if device.is_some_and(|device| device.agent == WATCHDOG_AGENT) {
                config.without_watchdog.insert(node.clone(), problem.reason.clone());
            }
        }
    }

    // The metadata only refines the findings, which does not justify a process for each agent in every write.
    let mut agents = BTreeMap::new();
    let mut missing_agents = BTreeSet::new();
    for device in config.devices.values().filter(|_| input.other.is_none()) {
        let agent =
            Agent { class: "stonith".to_owned(), provider: None, name: device.agent.clone() };
        match &*input.answers.description(&agent) {
            Description::Known { text, .. } => {
                agents.extend(FenceAgent::from_metadata(text).map(|known| (agent.name, known)));
            }
            Description::Missing(_) if agent.name != WATCHDOG_AGENT => {
                _ = missing_agents.insert(agent.name)
            }
            Description::Missing(_) | Description::Mute => {}
        }
    }

    let mut site = site(input.model(), surroundings.conf.as_ref());
    site.missing_agents = missing_agents;
    site.drilled.clone_from(&surroundings.drilled);
    let is_untested = |name: &&String| {
        surroundings.untested_watchdogs.contains(name)
            && !config.without_watchdog.contains_key(*name)
    };
    site.untested_watchdogs =
        site.nodes.iter().map(|node| &node.name).filter(is_untested).cloned().collect();
    Audit { config, agents, site }
}

fn is_device(def: &ResourceDef) -> bool {
    def.class.as_deref() == Some("stonith")
}

fn site(model: &Model, conf: Option<&Config>) -> Site {
    let addresses = |id: &str| {
        let mut nodes = conf.into_iter().flat_map(|conf| &conf.nodes);
        let node = nodes.find(|node| node.id.to_string() == id);
        node.map(|node| node.addresses.values().cloned().collect()).unwrap_or_default()
    };
    let served =
        |def: &&ResourceDef| Some((def.id.to_string(), value(&def.params, "ip")?.to_owned()));
    let duration = |name| Duration::from_millis(u64::from(model.options.duration_ms(name)));

    let nodes = model.nodes.iter().filter(|node| node.kind == Some(NodeType::Member));
    let resources = primitives(&model.resources);
    let connections = resources.iter().filter(|def| def.is_remote_connection());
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
        has_priorities: is_priority(&model.rsc_defaults) || has_priority(&model.resources),
        race_margin: duration("fencing-race-margin"),
        drilled: BTreeMap::new(),
        untested_watchdogs: Vec::new(),
        missing_agents: BTreeSet::new(),
        served: resources.iter().filter(|def| !is_device(def)).filter_map(served).collect(),
    }
}

fn is_priority(meta: &Blocks) -> bool {
    value(meta, "priority").is_some_and(|value| value != "0")
}

fn has_priority(defs: &[Arc<ResourceDef>]) -> bool {
    defs.iter().any(|def| is_priority(&def.meta) || has_priority(&def.children))
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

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
