//! Operator actions with preview and confirmation.

use std::fmt;
use std::time::Duration;

use admin_base::checks::Installed;
use anyhow::ensure;
use cib_store::{Operation, Version};
use cib_xml::Doc;
use crm_api::Info;

use crate::change::{self, Preview};
use crate::disruption::{self, DisruptionPolicy};
use crate::edit::refused;
use crate::resource::{self, PlacementKind};
use crate::{Cluster, node};

/// Timeout for the stop of a restart; after it, the resource may start again regardless.
const STOP_TIME: Duration = Duration::from_secs(60);

/// An operator action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorAction {
    /// Move a resource to a node, and keep it there.
    Move { resource: String, node: String },
    /// Clear the constraint created by a move.
    Clear { resource: String },
    /// Stop a resource and start it again.
    Restart { resource: String },
    /// Clear failures, and probe again.
    CleanUp {
        /// Limit to this resource.
        resource: Option<String>,
        /// Limit to this node.
        node: Option<String>,
    },
    /// Keep resources off a node.
    Standby {
        node: String,
        /// Whether to enter or leave standby.
        on: bool,
    },
    /// Stop managing the resources on a node.
    Maintenance {
        node: String,
        /// Whether to enter or leave maintenance.
        on: bool,
    },
}

/// The predicted effects of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionPreview {
    pub preview: Preview,
    /// The configuration version that the prediction is based on.
    version: (u64, u64),
}

impl fmt::Display for OperatorAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OperatorAction::Move { resource, node } => write!(f, "Move {resource} to {node}"),
            OperatorAction::Clear { resource } => {
                write!(f, "Clear the move and ban constraints of {resource}")
            }
            OperatorAction::Restart { resource } => write!(f, "Restart {resource}"),
            OperatorAction::CleanUp { resource, node } => {
                f.write_str("Clear the failures")?;
                resource.iter().try_for_each(|resource| write!(f, " of {resource}"))?;
                node.iter().try_for_each(|node| write!(f, " on {node}"))
            }
            OperatorAction::Standby { node, on: true } => {
                write!(f, "Move all resources off {node}")
            }
            OperatorAction::Standby { node, on: false } => write!(f, "Take {node} out of standby"),
            OperatorAction::Maintenance { node, on: true } => {
                write!(f, "Put {node} into maintenance")
            }
            OperatorAction::Maintenance { node, on: false } => {
                write!(f, "Take {node} out of maintenance")
            }
        }
    }
}

impl OperatorAction {
    /// A caveat about what the prediction omits.
    pub fn note(&self) -> &'static str {
        match self {
            OperatorAction::Move { .. } => {
                "The resource stays on that node until you clear the move."
            }
            OperatorAction::Restart { .. } => {
                "The resource starts again once everything has stopped."
            }
            OperatorAction::CleanUp { .. } => {
                "The cluster clears the failures, probes the current state, and retries the failed \
                 operations. Further actions depend on the probe results."
            }
            OperatorAction::Standby { on: true, .. } => {
                "The node remains a member, but runs no resources until you take it out of standby."
            }
            OperatorAction::Maintenance { on: true, .. } => {
                "Resources on the node keep running, but the cluster does not monitor or recover them."
            }
            _ => "",
        }
    }

    /// The action's configuration change, or its first one; `None` if it has none.
    fn operation(&self, cib: &Doc, info: &Info) -> anyhow::Result<Option<Operation>> {
        let attribute =
            |node: &str, name: &str, value: &str| node::set(cib, info, node, name, value).map(Some);
        match self {
            OperatorAction::Move { resource, node } => {
                resource::place(cib, info, resource, node, PlacementKind::Prefer).map(Some)
            }
            OperatorAction::Clear { resource } => resource::clear(cib, resource).map(Some),
            OperatorAction::Restart { resource } => {
                resource::set(cib, resource, "meta_attributes", &["target-role=Stopped".to_owned()])
            }
            OperatorAction::CleanUp { .. } => Ok(None),
            OperatorAction::Standby { node, on: true } => attribute(node, "standby", "on"),
            OperatorAction::Standby { node, on: false } => {
                let done = attribute(node, "standby", "");
                done.map_err(|error| {
                    error.context(format!(
                        "{node} may be in standby because of a failure, or until it restarts: clear the \
                         node's failures"
                    ))
                })
            }
            OperatorAction::Maintenance { node, on } => {
                attribute(node, "maintenance", if *on { "true" } else { "" })
            }
        }
    }

    /// Predicts the action's effects on the current state.
    ///
    /// # Errors
    /// If the action is invalid, too disruptive, or has no effect.
    pub fn predict(&self, cluster: &mut Cluster) -> anyhow::Result<ActionPreview> {
        let (cib, info) = (cluster.cib()?, cluster.info()?);
        let version = Version::of(&cib).config();
        let Some(operation) = self.operation(&cib, &info)? else {
            return Ok(ActionPreview { preview: Preview::default(), version });
        };
        let after = change::after(&cib, &operation).map_err(refused)?;
        let preview = change::preview(&cib, &after, &Installed)?;
        ensure!(!preview.changes.is_empty(), "already in that state: nothing to do");
        disruption::ensure_none(&cib, &after)?;
        Ok(ActionPreview { preview, version })
    }

    /// Executes the action, unless the configuration has changed since the preview.
    ///
    /// # Errors
    /// If the configuration has changed, or the cluster rejects the action.
    pub fn execute(&self, cluster: &mut Cluster, seen: &ActionPreview) -> anyhow::Result<()> {
        let (cib, info) = (cluster.cib()?, cluster.info()?);
        ensure!(
            Version::of(&cib).config() == seen.version,
            "nothing was done: the configuration has changed since the preview; review the effects again"
        );
        match self {
            OperatorAction::Restart { resource } => {
                resource::restart(cluster, resource, STOP_TIME, DisruptionPolicy::NOW)
            }
            OperatorAction::CleanUp { resource, node } => {
                resource::clean_up(cluster, resource.as_deref(), node.clone())
            }
            _ => match self.operation(&cib, &info)? {
                Some(operation) => {
                    disruption::change(cluster, cib, DisruptionPolicy::NOW, &mut |_| {
                        Ok(operation.clone())
                    })
                    .map(drop)
                }
                None => Ok(()),
            },
        }
    }
}
