//! Converts between the CIB and the types of the node's state machines.
//!
//! The controller and the attribute manager do not read XML. The functions here extract their inputs
//! from the CIB or from a patch, and turn changed attributes into updates of the CIB.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::write::{NodeIdentity, Update};
use cib_model::{MaintainedChange, NoQuorumPolicy as Policy, RecordedNode};
use cib_store::{Requester, Version};
use cib_xml::{Doc, Node};
use crm_api::{CibChanges, ElementChange};
use crm_attributes::Written;
use crm_controller::{CibChange, Options, Seen};
use membership_base::{NodeId, View};

use crate::Setup;

/// The client names under which the controller and the attribute manager change the CIB.
pub(crate) const CONTROLLER: &str = "controller";
pub(crate) const ATTRIBUTES: &str = "attributes";

/// The most elements that an event lists for one change of the CIB.
const LISTED_ELEMENTS_MAX: usize = 20;
/// The limit for the total size of their paths, in bytes.
const PATH_BYTES_MAX: usize = 4096;

/// The timeouts that apply if the options for them are zero.
const HELLO_TIMEOUT_FALLBACK_MS: u64 = 120_000;
const PUBLISHING_TIMEOUT_FALLBACK_MS: u64 = 1_800_000;

/// The requester for a change that the cluster itself makes, with full access.
pub(crate) fn internal(client: &str) -> Requester {
    Requester {
        user: "root".to_owned(),
        client: client.to_owned(),
        internal: true,
        ..Requester::default()
    }
}

/// The typed view of the whole CIB, which is slow to build.
pub(crate) fn model(cib: &cib_xml::Doc, now: cib_model::Time) -> cib_model::Model {
    cib_model::Model::from_doc(&std::sync::Arc::new(cib.clone()), now)
}

/// Converts changed attributes to CIB updates.
pub(crate) fn attribute_updates(
    written: Vec<Written>,
    nodes: &BTreeMap<NodeId, String>,
) -> Vec<Update> {
    let mut updates = Vec::new();
    for Written { node, name, value, set, utilization } in written {
        // The CIB identifies a cluster node by its number, and a remote node by its name.
        let id = match nodes.iter().find(|(_, known)| **known == node) {
            Some((id, _)) => id.to_string(),
            None => node.clone(),
        };
        let node = NodeIdentity { id, name: node };
        updates.push(Update::Attribute { node, set, name, value, utilization });
    }
    updates
}

/// Classifies a patchset's impact on the plan and on the machines that own part of the CIB. `cib` is the
/// patched CIB, and `internal` is true if the cluster itself made the change.
pub(crate) fn classify(
    patch: Node<'_>,
    cib: Node<'_>,
    nodes: &BTreeMap<NodeId, String>,
    config_changed: bool,
    internal: bool,
) -> CibChange {
    let changed = MaintainedChange::of(patch);

    // The cluster maintains the node states and some entries of the configuration, such as the list of
    // nodes. It has to restore them if a client has changed or removed any.
    let maintained_changed =
        !internal && (changed.state || (config_changed && lacks_maintained_entries(cib, nodes)));

    CibChange {
        configuration: config_changed,
        attributes: changed.attributes,
        tickets: changed.tickets,
        // A client that deletes only history entries wants the resource to be probed.
        history_removed: !internal && changed.history_deleted,
        maintained_changed,
    }
}

fn lacks_maintained_entries(cib: Node<'_>, nodes: &BTreeMap<NodeId, String>) -> bool {
    let nodes: Vec<NodeIdentity> = nodes
        .iter()
        .map(|(id, name)| NodeIdentity { id: id.to_string(), name: name.clone() })
        .collect();
    !cib_model::has_maintained_configuration(cib, &nodes)
}

/// Summarizes a patchset and the resulting version for subscribers. It lists the first changed elements,
/// and only counts the rest.
pub(crate) fn changes(version: Version, patch: &Doc) -> CibChanges {
    let mut elements = Vec::new();
    let mut unlisted = 0;
    let mut path_bytes = 0;
    for (change, path) in cib_xml::patch::elements(patch) {
        path_bytes += path.len();
        if elements.len() < LISTED_ELEMENTS_MAX && path_bytes <= PATH_BYTES_MAX {
            elements.push(ElementChange { change: change.to_owned(), path });
        } else {
            unlisted += 1;
        }
    }
    CibChanges { version: version.to_string(), elements, more: unlisted }
}

/// The cluster nodes that have been members according to the CIB, each with whether it is down.
///
/// `rivals` are absent nodes that may be running in another partition. They never count as down, because
/// the CIB's record of them may be stale.
pub(crate) fn seen_nodes(cib: Node<'_>, rivals: &[NodeId]) -> Vec<Seen> {
    let mut seen = Vec::new();
    for state in RecordedNode::all(cib) {
        if state.was_member()
            && let Some(node) = cluster_node_id(state)
        {
            let down = state.is_expected_down() && !rivals.contains(&node);
            seen.push(Seen { node, down });
        }
    }
    seen
}

/// The id of a cluster node; `None` for a remote node.
fn cluster_node_id(state: RecordedNode<'_>) -> Option<NodeId> {
    if state.is_remote() {
        return None;
    }
    state.id()?.parse().ok().map(NodeId)
}

/// The transient attributes that the CIB has for members and remote nodes, without their values. The
/// attribute manager uses them to remove stale attributes.
pub(crate) fn stored_attributes(cib: Node<'_>, view: &View, setup: &Setup) -> Vec<Written> {
    let mut stored = Vec::new();
    for state in RecordedNode::all(cib) {
        let name = match cluster_node_id(state) {
            Some(id) if view.members.contains(&id) => setup.nodes.get(&id).map(String::as_str),
            // The id of a remote node is its name.
            None if state.is_remote() => state.id(),
            _ => None,
        };
        let Some(name) = name else { continue };

        for attribute in state.transient_attributes() {
            stored.push(Written {
                node: name.to_owned(),
                name: attribute.name.to_owned(),
                value: None,
                set: attribute.set.map(str::to_owned),
                utilization: attribute.utilization,
            });
        }
    }
    stored
}

/// The options that the controller applies, read in the same way as for plans.
pub(crate) fn controller_options(options: &cib_model::Options) -> Options {
    let ms = |name: &str| u64::from(options.duration_ms(name));
    let number = |name: &str| options.get(name).and_then(|text| text.trim().parse::<u32>().ok());

    let load_percent = options.get("load-threshold").and_then(cib_model::scan_int);
    let load_percent = load_percent.and_then(|percent| u32::try_from(percent).ok());
    let policy = options.effective_no_quorum_policy();
    // INFINITY does not parse as a number, and so becomes 0, which means no limit.
    let fence_limit = options.get("fence-limit").and_then(|limit| limit.trim().parse().ok());

    // Three of Pacemaker's options limit how long a member may take to join. The shortest applies.
    let pending_ms = ms("node-pending-timeout");
    let hello_timeout_ms = [ms("join-integration-timeout"), ms("election-timeout"), pending_ms]
        .into_iter()
        .filter(|limit| *limit > 0)
        .min()
        .unwrap_or(HELLO_TIMEOUT_FALLBACK_MS);
    let publishing_ms = match ms("join-finalization-timeout") {
        0 => PUBLISHING_TIMEOUT_FALLBACK_MS,
        timeout => timeout,
    };

    Options {
        dc_deadtime_ms: ms("dc-deadtime"),
        recheck_ms: ms("cluster-recheck-interval"),
        fencing_timeout_ms: ms("fencing-timeout"),
        cluster_delay_ms: ms("cluster-delay"),
        fence_limit: fence_limit.unwrap_or(0),
        fence_limit_interval_ms: ms("fence-limit-interval"),
        load_threshold: load_percent.unwrap_or(0),
        node_actions: number("node-action-limit").unwrap_or(0),
        // INFINITY does not parse as a number, and so becomes the maximum.
        fencing_attempts: number("fencing-max-attempts").unwrap_or(u32::MAX),
        panics: options
            .get("fencing-reaction")
            .is_some_and(|v| v.trim().eq_ignore_ascii_case("panic")),
        hello_timeout_ms,
        publishing_ms,
        // If a shorter join timeout evicts the node first, `node-pending-timeout` never expires.
        fences_pending: pending_ms > 0 && pending_ms <= hello_timeout_ms,
        transition_delay_ms: ms("transition-delay"),
        stops_without_quorum: matches!(policy, Policy::Stop | Policy::Demote | Policy::Fence),
        ignores_quorum: policy == Policy::Ignore,
        ends_without_quorum: policy == Policy::Fence && options.flag("fencing-enabled"),
        shutdown_lock: options.flag("shutdown-lock"),
        have_watchdog: options.flag("have-watchdog"),
        fences: options.flag("fencing-enabled"),
    }
}

/// The interval at which fence devices are verified; `None` if disabled.
pub(crate) fn verification_interval(options: &cib_model::Options) -> Option<Duration> {
    let ms = u64::from(options.duration_ms("fencing-verify-interval"));
    (ms > 0 && options.flag("fencing-enabled")).then(|| Duration::from_millis(ms))
}

/// The interval of failover readiness checks; `None` if disabled.
pub(crate) fn readiness_interval(options: &cib_model::Options) -> Option<Duration> {
    let ms = u64::from(options.duration_ms("readiness-check-interval"));
    (ms > 0).then(|| Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use cib_model::Time;

    use super::*;

    #[test]
    fn an_event_names_the_first_of_many_changed_elements_and_counts_the_others() {
        let summarize = |paths: &[String]| {
            let change = |path: &String| format!("<change operation='delete' path=\"{path}\"/>");
            let list: String = paths.iter().map(change).collect();
            let patch = Doc::parse(&format!("<diff format='2'>{list}</diff>")).expect("it is XML");
            let version = Version { admin_epoch: 0, epoch: 5, num_updates: 1 };
            changes(version, &patch)
        };
        let paths: Vec<String> = (0..50).map(|n| format!("/cib/a[@id='{n}']")).collect();
        let summary = summarize(&paths);
        assert_eq!(
            (summary.version.as_str(), summary.elements.len(), summary.more),
            ("0.5.1", 20, 30)
        );
        let first = ElementChange { change: "delete".into(), path: paths[0].clone() };
        assert_eq!(summary.elements[0], first);
        let summary = summarize(&[paths[0].clone(), "x".repeat(1 << 20), paths[1].clone()]);
        assert_eq!((summary.elements, summary.more), (vec![first], 2));
    }

    /// Missing or invalid options get the default from the options table, which is also the controller's
    /// initial value.
    #[test]
    fn controller_uses_the_same_options_as_the_scheduler() {
        let read = |sets: &str, at: i64| {
            let xml = format!(
                "<cib><configuration><crm_config>{sets}</crm_config></configuration></cib>"
            );
            let doc = Doc::parse(&xml).expect("it is XML");
            controller_options(&cib_model::cluster_options(doc.root(), Time::from_epoch(at)))
        };
        for name in ["fencing-reaction", "fence-reaction"] {
            let pair = format!("<nvpair id='r' name='{name}' value='panic'/>");
            let set = format!("<cluster_property_set id='s'>{pair}</cluster_property_set>");
            assert!(read(&set, 0).panics, "{name}");
        }
        let set = |id: &str, attributes: &str, rule: &str, value: &str| {
            format!(
                "<cluster_property_set id='{id}' {attributes}>{rule}<nvpair id='{id}-t' \
                 name='stonith-timeout' value='{value}'/></cluster_property_set>"
            )
        };
        let timeout = |sets: &str| read(sets, 1_700_000_000).fencing_timeout_ms;
        assert_eq!(read("", 0), Options::default());
        assert_eq!(timeout(&set("a", "", "", "nonsense")), 60_000);
        let own = set("cib-bootstrap-options", "", "", "10s");
        assert_eq!(timeout(&(own.clone() + &set("b", "", "", "20s"))), 10_000, "it goes first");
        let scored = set("a", "score='9'", "", "30s") + &set("b", "score='1'", "", "40s");
        assert_eq!(timeout(&scored), 30_000, "the higher score goes first");
        let rule =
            "<rule id='r'><date_expression id='e' operation='gt' start='2030-01-01'/></rule>";
        let later = set("a", "score='9'", rule, "50s") + &set("b", "", "", "60s");
        assert_eq!(timeout(&later), 60_000, "not yet");
        assert_eq!(read(&later, 2_000_000_000).fencing_timeout_ms, 50_000);
    }
}
