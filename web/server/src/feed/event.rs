//! The events that clients receive, and their derivation from the daemon's events.

use std::collections::{BTreeMap, BTreeSet};

use admin_ops::state::status::view_of;
use cib_model::ResourceKind;
use cib_xml::Doc;
use crm_api::{CibChanges, ElementChange, EventKind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A cluster event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Event {
    /// The event time, in milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// The event details.
    #[serde(flatten)]
    pub(crate) what: What,
}

/// The type and details of an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub(crate) enum What {
    /// Nodes joined or left.
    Membership {
        /// The members.
        members: Vec<String>,
        /// The nodes that left or were lost.
        lost: Vec<String>,
        /// Whether this partition has quorum.
        quorate: bool,
    },
    /// A new membership is being formed; the cluster pauses meanwhile.
    Gathering {
        /// The reason.
        reason: String,
    },
    /// The configuration was changed.
    Configuration {
        /// The new version.
        version: String,
        /// The author.
        user: String,
        /// The client program.
        client: String,
        /// The originating node.
        node: String,
        /// The changed elements. Truncated if there are many, and empty for users subject to ACLs.
        elements: Vec<Element>,
    },
    /// A resource changed state.
    Resource {
        /// The resource.
        resource: String,
        /// The node.
        node: String,
        /// `started`, `stopped`, `promoted`, `demoted` or `failed`.
        change: String,
        /// The previous node, if the resource moved.
        #[serde(skip_serializing_if = "Option::is_none")]
        from: Option<String>,
        /// The failure reason.
        #[serde(skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// Fencing has begun.
    FencingBegun {
        /// The node.
        target: String,
        /// `reboot`, `off` or `on`.
        action: String,
    },
    /// Fencing has ended.
    FencingEnded {
        /// The node.
        target: String,
        /// `reboot`, `off` or `on`.
        action: String,
        /// The device that confirmed the operation.
        device: Option<String>,
        /// The failure reason.
        error: Option<String>,
    },
    /// A node's fence readiness changed.
    FenceReadiness {
        /// The node.
        node: String,
        /// `Yes`, `Reduced`, `No` or `Unknown`.
        state: String,
    },
    /// The local daemon became unreachable or reachable.
    Daemon {
        /// Whether the daemon is reachable.
        reachable: bool,
        /// Why the daemon is unreachable.
        #[serde(skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// Events since the client's last one are no longer available; it must fetch the status.
    Missed,
    /// The client did not read fast enough and is disconnected.
    TooSlow,
}

/// A changed element of the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ChangedElement)]
pub(crate) struct Element {
    /// `create`, `modify`, `move` or `delete`.
    pub(crate) change: String,
    /// The element's path, such as `/cib/configuration/resources/primitive[@id='vip']`.
    pub(crate) path: String,
}

/// The changed configuration elements, excluding the status.
pub(super) fn configured(changes: &CibChanges) -> Vec<Element> {
    let all = changes.elements.iter().cloned();
    let all = all.map(|ElementChange { change, path }| Element { change, path });
    all.filter(|element| element.path.starts_with("/cib/configuration")).collect()
}

pub(super) fn changed(cib: &Doc, elements: Vec<Element>) -> What {
    let text = |name: &str| cib.root().attr(name).unwrap_or_default().to_owned();
    What::Configuration {
        version: format!("{}.{}", text("admin_epoch"), text("epoch")),
        user: text("update-user"),
        client: text("update-client"),
        node: text("update-origin"),
        elements,
    }
}

/// Tracks resource locations to detect moves.
#[derive(Default)]
pub(super) struct ResourceLocations {
    /// Resources with their nodes.
    active: BTreeSet<(String, String)>,
    /// The last node of each resource that has stopped and not started elsewhere yet.
    left: BTreeMap<String, String>,
}

impl ResourceLocations {
    pub(super) fn of(cib: Doc) -> ResourceLocations {
        let view = view_of(cib);
        let single = view.resources.iter().filter(|rsc| rsc.def.kind == ResourceKind::Primitive);
        let on = single.flat_map(|rsc| rsc.nodes.iter().map(move |node| (rsc, *node)));
        let active = on.map(|(rsc, node)| {
            let id = rsc.history_id.as_deref().unwrap_or(&rsc.def.id);
            (id.to_owned(), view.nodes[node].name.to_string())
        });
        ResourceLocations { active: active.collect(), left: BTreeMap::new() }
    }

    /// Converts a daemon event to a client event.
    pub(super) fn convert_event(&mut self, kind: EventKind) -> Option<What> {
        Some(match kind {
            EventKind::Membership { members, lost, quorate } => {
                let gone = self.active.extract_if(.., |(_, node)| lost.contains(node));
                self.left.extend(gone);
                What::Membership { members, lost, quorate }
            }
            EventKind::Gathering { reason } => What::Gathering { reason },
            EventKind::Operation { node, resource, action, interval_ms, code, reason } => {
                return self.operation((node, resource), (&action, interval_ms), code, reason);
            }
            EventKind::FencingBegun { target, action } => What::FencingBegun { target, action },
            EventKind::FencingEnded { target, action, device, error } => {
                What::FencingEnded { target, action, device, error }
            }
            EventKind::Readiness(readiness) => {
                let state = format!("{:?}", readiness.state);
                What::FenceReadiness { node: readiness.node, state }
            }
            EventKind::CibChanged(_)
            | EventKind::Log { .. }
            | EventKind::Alert(_)
            | EventKind::TransitionEnded { .. } => return None,
        })
    }

    fn operation(
        &mut self,
        (node, resource): (String, String),
        (action, interval_ms): (&str, u64),
        code: i32,
        reason: String,
    ) -> Option<What> {
        let place = (resource.clone(), node.clone());
        let mut from = None;
        let change = match (action, code) {
            ("start" | "migrate_from", 0) => {
                self.active.insert(place);
                from = self.left.remove(&resource).filter(|left| *left != node);
                "started"
            }
            ("stop", 0) => {
                self.active.remove(&place);
                self.left.insert(resource.clone(), node.clone());
                "stopped"
            }
            ("promote", 0) => "promoted",
            ("demote", 0) => "demoted",
            // A probe, which may find the resource stopped or promoted.
            ("monitor", _) if interval_ms == 0 => return None,
            ("monitor", 0 | 8) | (_, 0) => return None,
            _ => "failed",
        };
        let failed = change == "failed";
        let why = if reason.is_empty() { format!("{action}: exit code {code}") } else { reason };
        let (change, reason) = (change.to_owned(), failed.then_some(why));
        Some(What::Resource { resource, node, change, from, reason })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_only_configuration_changes() {
        let element = |path: &str| ElementChange { change: "modify".into(), path: path.into() };
        let own = "/cib/configuration/resources/primitive[@id='vip']";
        let elements = vec![element("/cib/status/node_state[@id='1']"), element(own)];
        let found = configured(&CibChanges { version: "0.5.0".into(), elements, more: 0 });
        assert_eq!(found, [Element { change: "modify".into(), path: own.into() }]);
    }

    #[test]
    fn a_resource_that_starts_elsewhere_has_moved() {
        let mut places = ResourceLocations::default();
        let mut run = |node: &str, action: &str, code| {
            let place = (node.to_owned(), "vip".to_owned());
            match places.operation(place, (action, 0), code, String::new()) {
                Some(What::Resource { change, from, .. }) => Some((change, from)),
                _ => None,
            }
        };
        assert_eq!(run("n1", "start", 0), Some(("started".into(), None)));
        assert_eq!(run("n1", "monitor", 7), None);
        assert_eq!(run("n1", "stop", 0), Some(("stopped".into(), None)));
        assert_eq!(run("n2", "start", 1), Some(("failed".into(), None)));
        assert_eq!(run("n3", "start", 0), Some(("started".into(), Some("n1".into()))));
        let lost = vec!["n3".to_owned()];
        places.convert_event(EventKind::Membership { members: vec![], lost, quorate: true });
        let place = ("n1".to_owned(), "vip".to_owned());
        let moved = places.operation(place, ("start", 0), 0, String::new());
        assert!(matches!(moved, Some(What::Resource { from: Some(from), .. }) if from == "n3"));
    }
}
