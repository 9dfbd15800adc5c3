//! Translates between the typed view of the CIB and the inputs of the machines.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::write::{NodeIdentity, Update};
use cib_model::{MaintainedChange, NoQuorumPolicy as Policy, RecordedNode, TransientAttribute};
use cib_store::{Requester, Version};
use cib_xml::{Doc, Node};
use crm_api::{CibChanges, ElementChange};
use crm_attributes::Written;
use crm_controller::{CibChange, Options, Seen};
use membership_base::{NodeId, View};

use crate::Setup;

/// The client name for changes by the cluster itself.
pub(crate) const CONTROLLER: &str = "controller";
pub(crate) const ATTRIBUTES: &str = "attributes";

/// Limits of a change event: the number of listed elements, and the total size of their paths in bytes.
const NAMED_MAX: usize = 20;
const PATHS_MAX: usize = 4096;

/// Access rights of the cluster itself.
pub(crate) fn internal(client: &str) -> Requester {
    Requester {
        user: "root".to_owned(),
        client: client.to_owned(),
        internal: true,
        ..Requester::default()
    }
}

/// Converts changed attributes to CIB updates.
pub(crate) fn attribute_updates(
    written: Vec<Written>,
    nodes: &BTreeMap<NodeId, String>,
) -> Vec<Update> {
    let update = |Written { node: name, name: attribute, value, set, utilization }| {
        let id = nodes.iter().find(|(_, n)| **n == name).map(|(id, _)| id.to_string());
        let node = NodeIdentity { id: id.unwrap_or_else(|| name.clone()), name };
        Update::Attribute { node, set, name: attribute, value, utilization }
    };
    written.into_iter().map(update).collect()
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
    let MaintainedChange { attributes, tickets, history_deleted, state } =
        MaintainedChange::of(patch);
    let node =
        |(id, name): (&NodeId, &String)| NodeIdentity { id: id.to_string(), name: name.clone() };
    let lacks = || {
        let nodes: Vec<NodeIdentity> = nodes.iter().map(node).collect();
        !cib_model::has_maintained_configuration(cib, &nodes)
    };
    CibChange {
        configuration: config_changed,
        attributes,
        tickets,
        // A client that deletes only history entries wants the resource to be probed.
        history_removed: !internal && history_deleted,
        maintained_changed: !internal && (state || (config_changed && lacks())),
    }
}

/// Summarizes a patchset and the resulting version for subscribers.
pub(crate) fn changes(version: Version, patch: &Doc) -> CibChanges {
    let (mut elements, mut more, mut length) = (Vec::new(), 0, 0);
    for (change, path) in cib_xml::patch::elements(patch) {
        length += path.len();
        if elements.len() < NAMED_MAX && length <= PATHS_MAX {
            elements.push(ElementChange { change: change.to_owned(), path });
        } else {
            more += 1;
        }
    }
    CibChanges { version: version.to_string(), elements, more }
}

/// The nodes that have been members, according to the CIB. A "down" state of one of `rivals` is ignored,
/// because it may be stale.
pub(crate) fn seen_nodes(cib: Node<'_>, rivals: &[NodeId]) -> Vec<Seen> {
    let seen = |state: RecordedNode<'_>| {
        let node = NodeId(state.id()?.parse().ok()?);
        let down = state.is_expected_down() && !rivals.contains(&node);
        Some(Seen { node, down })
    };
    let members = RecordedNode::all(cib).filter(|state| state.was_member() && !state.is_remote());
    members.filter_map(seen).collect()
}

/// The transient attributes of members and remote nodes.
pub(crate) fn stored_attributes(cib: Node<'_>, view: &View, setup: &Setup) -> Vec<Written> {
    let mut stored = Vec::new();
    for state in RecordedNode::all(cib) {
        let id = state.id().filter(|_| !state.is_remote()).and_then(|id| id.parse().ok());
        let member = id.map(NodeId).filter(|id| view.members.contains(id));
        let member = member.and_then(|id| setup.nodes.get(&id).cloned());
        let remote = state.id().filter(|_| state.is_remote()).map(str::to_owned);
        let Some(node) = member.or(remote) else { continue };
        let written = |attribute: TransientAttribute<'_>| Written {
            node: node.clone(),
            name: attribute.name.to_owned(),
            value: None,
            set: attribute.set.map(str::to_owned),
            utilization: attribute.utilization,
        };
        stored.extend(state.transient_attributes().map(written));
    }
    stored
}

/// The options that the controller applies, read in the same way as for plans.
pub(crate) fn controller_options(set: &cib_model::Options) -> Options {
    let ms = |name: &str| u64::from(set.duration_ms(name));
    let number = |name: &str| set.get(name).and_then(|text| text.trim().parse::<u32>().ok());
    let percentage = set.get("load-threshold").and_then(cib_model::scan_int);
    let percentage = percentage.and_then(|percent| u32::try_from(percent).ok());
    let policy = set.effective_no_quorum_policy();
    let pending = ms("node-pending-timeout");
    let joining = [ms("join-integration-timeout"), ms("election-timeout"), pending];
    let joining = joining.into_iter().filter(|limit| *limit > 0);
    let hello_timeout_ms = joining.min().unwrap_or(120_000);
    // INFINITY means no limit.
    let fence_limit = set.get("fence-limit").and_then(|limit| limit.trim().parse().ok());
    Options {
        dc_deadtime_ms: ms("dc-deadtime"),
        recheck_ms: ms("cluster-recheck-interval"),
        fencing_timeout_ms: ms("fencing-timeout"),
        shutdown_escalation_ms: ms("shutdown-escalation"),
        cluster_delay_ms: ms("cluster-delay"),
        fence_limit: fence_limit.unwrap_or(0),
        fence_limit_interval_ms: ms("fence-limit-interval"),
        load_threshold: percentage.unwrap_or(0),
        node_actions: number("node-action-limit").unwrap_or(0),
        // INFINITY does not parse as a number.
        fencing_attempts: number("fencing-max-attempts").unwrap_or(u32::MAX),
        panics: set.get("fencing-reaction").is_some_and(|v| v.trim().eq_ignore_ascii_case("panic")),
        hello_timeout_ms,
        publishing_ms: Some(ms("join-finalization-timeout"))
            .filter(|ms| *ms > 0)
            .unwrap_or(1_800_000),
        // A node that the join timeout has already evicted is no longer pending.
        fences_pending: pending > 0 && pending <= hello_timeout_ms,
        transition_delay_ms: ms("transition-delay"),
        stops_without_quorum: matches!(policy, Policy::Stop | Policy::Demote | Policy::Fence),
        ignores_quorum: policy == Policy::Ignore,
        ends_without_quorum: policy == Policy::Fence && set.flag("fencing-enabled"),
        shutdown_lock: set.flag("shutdown-lock"),
        have_watchdog: set.flag("have-watchdog"),
        fences: set.flag("fencing-enabled"),
    }
}

/// The device verification interval; `None` if disabled.
pub(crate) fn verification_interval(set: &cib_model::Options) -> Option<Duration> {
    let ms = u64::from(set.duration_ms("fencing-verify-interval"));
    (ms > 0 && set.flag("fencing-enabled")).then(|| Duration::from_millis(ms))
}

/// The interval of failover readiness checks; `None` if disabled.
pub(crate) fn readiness_interval(set: &cib_model::Options) -> Option<Duration> {
    let ms = u64::from(set.duration_ms("readiness-check-interval"));
    (ms > 0).then(|| Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use cib_model::Time;

    use super::*;

    #[test]
    fn an_event_names_the_first_of_many_changed_elements_and_counts_the_others() {
        let tell = |paths: &[String]| {
            let change = |path: &String| format!("<change operation='delete' path=\"{path}\"/>");
            let list: String = paths.iter().map(change).collect();
            let patch = Doc::parse(&format!("<diff format='2'>{list}</diff>")).expect("it is XML");
            let version = Version { admin_epoch: 0, epoch: 5, num_updates: 1 };
            changes(version, &patch)
        };
        let paths: Vec<String> = (0..50).map(|n| format!("/cib/a[@id='{n}']")).collect();
        let told = tell(&paths);
        assert_eq!((told.version.as_str(), told.elements.len(), told.more), ("0.5.1", 20, 30));
        let first = ElementChange { change: "delete".into(), path: paths[0].clone() };
        assert_eq!(told.elements[0], first);
        let told = tell(&[paths[0].clone(), "x".repeat(1 << 20), paths[1].clone()]);
        assert_eq!((told.elements, told.more), (vec![first], 2));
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
