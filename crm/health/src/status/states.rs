//! The states of nodes and resources. In JSON they are the strings that earlier releases print. The
//! conversions from strings only decode the status of another cluster, and keep what they do not know.

use std::fmt;

use crm_scheduler::overview::NodeView;
use serde::{Deserialize, Serialize};

/// Defines an enum with a fixed string for each variant, and the variant `Other` for all other strings.
macro_rules! string_enum {
    ($(#[$meta:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(from = "String", into = "String")]
        pub enum $name {
            $($(#[$doc])* $variant,)*
            /// Text that is only displayed.
            Other(String),
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self {
                    $($name::$variant => $text,)*
                    $name::Other(text) => text,
                })
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> $name {
                match text.as_str() {
                    $($text => $name::$variant,)*
                    _ => $name::Other(text),
                }
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> String {
                value.to_string()
            }
        }
    };
}

string_enum! {
    /// The role of a resource, or its operation in flight.
    ResourceState {
        /// Only its members have a state.
        Collective = "",
        Stopped = "Stopped",
        /// A probe is due or in flight.
        Checking = "Checking",
        Starting = "Starting",
        Started = "Started",
        Unpromoted = "Unpromoted",
        Promoting = "Promoting",
        Promoted = "Promoted",
        Demoting = "Demoting",
        Migrating = "Migrating",
        Stopping = "Stopping",
        /// It may run on a node whose state ACLs hide, or in another partition.
        Unknown = "Unknown",
    }
}

impl ResourceState {
    pub fn is_transitional(&self) -> bool {
        use ResourceState::{Checking, Demoting, Migrating, Promoting, Starting, Stopping};
        matches!(self, Checking | Starting | Promoting | Demoting | Migrating | Stopping)
    }
}

string_enum! {
    /// A notable condition of a resource.
    Note {
        Removed = "no longer in the configuration",
        Disabled = "disabled",
        Blocked = "blocked: a failure has on-fail=block, or a stop failed on a node that cannot be fenced",
        Failed = "failed",
        Maintenance = "in maintenance",
        Unmanaged = "not managed",
        /// Its node is not known to be down, so it may still be running.
        Lost = "its node is lost",
    }
}

string_enum! {
    /// The progress of a fencing operation.
    FenceState {
        Pending = "pending",
        Done = "done",
        Failed = "failed",
    }
}

string_enum! {
    /// One part of a [`NodeState`].
    NodeFlag {
        Online = "online",
        Offline = "offline",
        Joining = "joining",
        /// Silent, but within its grace period.
        Missing = "missing",
        Unclean = "UNCLEAN: online, but must be fenced",
        Lost = "UNCLEAN: lost, and not confirmed to be down",
        Standby = "standby",
        StandbyAfterFailure = "standby after a failure",
        Maintenance = "maintenance",
        Leaving = "leaving",
        VotesOnly = "votes only",
        Hidden = "unknown: ACLs hide its state",
    }
}

const SEPARATOR: &str = ", ";

/// Whether a node is present, followed by its modes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct NodeState(pub Vec<NodeFlag>);

impl NodeState {
    pub(super) fn of(node: &NodeView) -> NodeState {
        let mut flags = vec![match (node.online, node.unclean, node.pending) {
            (true, true, _) => NodeFlag::Unclean,
            (_, true, _) => NodeFlag::Lost,
            (_, _, true) => NodeFlag::Joining,
            (true, ..) => NodeFlag::Online,
            (false, ..) => NodeFlag::Offline,
        }];
        if node.standby {
            flags.push(if node.fail_standby {
                NodeFlag::StandbyAfterFailure
            } else {
                NodeFlag::Standby
            });
        }
        if node.maintenance {
            flags.push(NodeFlag::Maintenance);
        }
        if node.shutdown {
            flags.push(NodeFlag::Leaving);
        }
        NodeState(flags)
    }

    pub fn has(&self, flag: NodeFlag) -> bool {
        self.0.contains(&flag)
    }
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        f.pad(&flags.join(SEPARATOR))
    }
}

impl From<String> for NodeState {
    fn from(text: String) -> NodeState {
        let mut flags = Vec::new();
        let mut rest = text.as_str();

        // These contain the separator.
        for flag in [NodeFlag::Unclean, NodeFlag::Lost] {
            if let Some(after) = rest.strip_prefix(&flag.to_string()) {
                flags.push(flag);
                rest = after;
            }
        }

        let parts = rest.split(SEPARATOR).filter(|part| !part.is_empty());
        flags.extend(parts.map(|part| NodeFlag::from(part.to_owned())));
        NodeState(flags)
    }
}

impl From<NodeState> for String {
    fn from(state: NodeState) -> String {
        state.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_state_of_another_release_round_trips() {
        let json = r#""UNCLEAN: lost, and not confirmed to be down, standby, asleep""#;
        let state: NodeState = serde_json::from_str(json).unwrap();
        assert_eq!(state.0, [NodeFlag::Lost, NodeFlag::Standby, NodeFlag::Other("asleep".into())]);
        assert_eq!(serde_json::to_string(&state).unwrap(), json);
    }
}
