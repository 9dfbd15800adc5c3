//! The operator commands that several front ends offer: their arguments, texts and implementation.
//!
//! The API and the console deserialize [`ResourceAction`] and [`NodeAction`] from requests, so their names and
//! doc comments are part of the API.

use std::fmt;
use std::time::Duration;

use anyhow::{bail, ensure};
use cib_model::Role;
use cib_store::Operation;
use cib_xml::Doc;
use common_text::command;
use crm_api::{Info, Request};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::Cluster;
use crate::configure::resource::placement::{self, Scope};
use crate::configure::resource::{self, find, set_meta, set_target_role};
use crate::fence::fence_preview;
use crate::shared::edit::NOTHING;
use crate::state::{node, status};
use crate::writing::disruption::{self, DisruptionPolicy};
use crate::writing::effects;
use crate::writing::preview::{Changed, Previewed, after};
use crate::writing::transaction::{Transaction, version};

/// Timeout per fencing attempt, in milliseconds.
const FENCE_MS: u64 = 50_000;
/// Timeout for the stop of a restart in the terminal UI.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// An action and the name of its object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Resource(String, ResourceAction),
    Node(String, NodeAction),
    /// Clear the failures of all resources on a node.
    CleanUpNode(String),
}

/// An action on a resource.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum ResourceAction {
    /// Start the resource.
    Enable,
    /// Stop the resource and keep it stopped.
    Disable,
    /// Resume managing the resource.
    Manage,
    /// Stop managing the resource, even if it fails.
    Unmanage,
    /// Move the resource to a node and keep it there until `clear`.
    Move {
        /// The node.
        node: String,
        #[serde(skip)]
        scope: Scope,
    },
    /// Ban the resource from a node until `clear`.
    Ban {
        /// The node.
        node: String,
        #[serde(skip)]
        scope: Scope,
    },
    /// Undo `move` and `ban`.
    Clear,
    /// Stop and start the resource.
    Restart,
    /// Clear the resource's failures and probe it again.
    CleanUp {
        /// Only on this node.
        node: Option<String>,
    },
}

/// An action on a node.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum NodeAction {
    /// Move all resources off the node, and keep them off.
    Standby,
    /// Allow resources to run on the node again.
    Unstandby,
    /// Stop managing all resources on the node.
    Maintenance,
    /// Resume managing the node's resources.
    Unmaintenance,
    /// Power-cycle the node with its fence devices. Its resources are recovered elsewhere.
    Fence,
    /// Confirm that the node is down, so that its resources are recovered. If it is still running,
    /// they run twice and data is lost.
    ConfirmFenced {
        /// Confirms that an operator has verified that the node is down.
        i_have_checked: bool,
    },
}

/// The title of a preview.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use {NodeAction as N, ResourceAction as R};
        match self {
            Command::Resource(id, action) => match action {
                R::Enable => write!(f, "Start {id}"),
                R::Disable => write!(f, "Stop {id}, and keep it stopped"),
                R::Manage => write!(f, "Resume managing {id}"),
                R::Unmanage => write!(f, "Stop managing {id}"),
                R::Move { node, .. } => write!(f, "Move {id} to {node}"),
                R::Ban { node, .. } => write!(f, "Ban {id} from {node}"),
                R::Clear => write!(f, "Clear the move and ban constraints of {id}"),
                R::Restart => write!(f, "Restart {id}"),
                R::CleanUp { node: None } => write!(f, "Clear the failures of {id}"),
                R::CleanUp { node: Some(node) } => {
                    write!(f, "Clear the failures of {id} on {node}")
                }
            },
            Command::Node(node, action) => match action {
                N::Standby => write!(f, "Move all resources off {node}"),
                N::Unstandby => write!(f, "Take {node} out of standby"),
                N::Maintenance => write!(f, "Put {node} into maintenance"),
                N::Unmaintenance => write!(f, "Take {node} out of maintenance"),
                N::Fence => write!(f, "Fence {node}"),
                N::ConfirmFenced { .. } => write!(f, "Confirm that {node} is down"),
            },
            Command::CleanUpNode(node) => write!(f, "Clear the failures on {node}"),
        }
    }
}

impl Command {
    /// A note on effects that a preview does not show.
    pub fn note(&self) -> &'static str {
        match self {
            Command::Resource(_, ResourceAction::Move { .. }) => {
                "The resource stays on that node until you clear the move."
            }
            Command::Resource(_, ResourceAction::Restart) => {
                "The resource starts again once everything has stopped."
            }
            Command::Resource(_, ResourceAction::Unmanage) => {
                "The resource stays in its current state, and the cluster does not stop or recover it."
            }
            Command::Node(_, NodeAction::Standby) => {
                "The node remains a member, but runs no resources until you take it out of standby."
            }
            Command::Node(_, NodeAction::Maintenance) => {
                "Resources on the node keep running, but the cluster does not monitor or recover them."
            }
            Command::Node(_, NodeAction::Fence) => {
                "Fencing resets the node at once, without stopping its resources first. Data that is not yet \
                 on disk is lost. This cannot be undone."
            }
            _ if self.is_cleanup() => {
                "The cluster clears the failures, probes the current state, and retries the failed \
                 operations. Further actions depend on the probe results."
            }
            _ => "",
        }
    }

    /// The sentence that reports success, if the changed configuration entries would not explain it.
    pub fn done(&self) -> Option<String> {
        use {NodeAction as N, ResourceAction as R};
        let until = |id: &str, scope: &Scope| {
            scope
                .end
                .clone()
                .unwrap_or_else(|| format!("you run {}", command!("systole resource clear {}", id)))
        };
        let subject = |id: &str, scope: &Scope| match scope.promoted {
            true => format!("The promoted role of {id}"),
            false => id.to_owned(),
        };
        Some(match self {
            Command::Resource(id, R::Enable) => format!("Enabled {id}."),
            Command::Resource(id, R::Disable) => format!("Disabled {id}."),
            Command::Resource(id, R::Manage) => format!("The cluster manages {id} again."),
            Command::Resource(id, R::Unmanage) => format!("The cluster no longer manages {id}."),
            Command::Resource(id, R::Move { node, scope }) => {
                format!("{} prefers {node} until {}.", subject(id, scope), until(id, scope))
            }
            Command::Resource(id, R::Ban { node, scope }) => {
                format!("{} is banned from {node} until {}.", subject(id, scope), until(id, scope))
            }
            Command::Resource(id, R::Restart) => format!("{id} has stopped and is starting again."),
            Command::Node(node, N::Standby) => format!("{node} is in standby."),
            Command::Node(node, N::Unstandby) => format!("{node} is out of standby."),
            Command::Node(node, N::Maintenance) => format!("{node} is in maintenance."),
            Command::Node(node, N::Unmaintenance) => format!("{node} is out of maintenance."),
            _ => return None,
        })
    }

    /// Whether a command with this preview would do anything.
    pub fn has_work(&self, preview: &Changed) -> bool {
        match self {
            Command::Resource(_, ResourceAction::Restart) => preview.effects != Some(Vec::new()),
            _ => !self.is_edit() || !preview.changes.is_empty(),
        }
    }

    /// Whether this is a cleanup, which acts without changing the configuration.
    fn is_cleanup(&self) -> bool {
        matches!(
            self,
            Command::Resource(_, ResourceAction::CleanUp { .. }) | Command::CleanUpNode(_)
        )
    }

    /// Whether the command is only a change of the configuration, which [`Command::operation`] describes.
    pub fn is_edit(&self) -> bool {
        use {NodeAction as N, ResourceAction as R};
        match self {
            Command::Resource(_, action) => match action {
                R::Enable | R::Disable | R::Manage | R::Unmanage => true,
                R::Move { .. } | R::Ban { .. } | R::Clear => true,
                R::Restart | R::CleanUp { .. } => false,
            },
            Command::Node(_, action) => match action {
                N::Standby | N::Unstandby | N::Maintenance | N::Unmaintenance => true,
                N::Fence | N::ConfirmFenced { .. } => false,
            },
            Command::CleanUpNode(_) => false,
        }
    }

    /// The command's change of the configuration. For a restart, this is a change with the effects of its stop.
    ///
    /// # Errors
    /// If the object does not exist, or lacks the constraint or attribute that is to be removed.
    pub fn operation(&self, cib: &Doc, info: &Info) -> anyhow::Result<Operation> {
        use {NodeAction as N, ResourceAction as R};
        match self {
            Command::Resource(id, action) => match action {
                R::Enable => resource::enable(cib, id),
                R::Disable | R::Restart => set_target_role(cib, id, Some(Role::Stopped)),
                R::Manage => set_meta(cib, id, "is-managed", ""),
                R::Unmanage => set_meta(cib, id, "is-managed", "false"),
                R::Move { node, scope } => placement::place(cib, info, id, node, false, scope),
                R::Ban { node, scope } => placement::place(cib, info, id, node, true, scope),
                R::Clear => resource::clear(cib, id),
                R::CleanUp { .. } => Ok(NOTHING),
            },
            Command::Node(name, action) => match action {
                N::Standby => node::set(cib, info, name, "standby", "on"),
                N::Unstandby => node::set(cib, info, name, "standby", ""),
                N::Maintenance => node::set(cib, info, name, "maintenance", "true"),
                N::Unmaintenance => node::set(cib, info, name, "maintenance", ""),
                N::Fence | N::ConfirmFenced { .. } => Ok(NOTHING),
            },
            Command::CleanUpNode(_) => Ok(NOTHING),
        }
    }

    /// Executes or previews the command. A restart waits up to `stop_timeout` for the stop of an ordinary service.
    ///
    /// # Errors
    /// If the command is invalid, or as [`Transaction::apply`].
    pub fn execute(
        &self,
        cluster: &mut Cluster,
        transaction: &Transaction,
        stop_timeout: Duration,
    ) -> anyhow::Result<Changed> {
        match self {
            Command::Resource(id, ResourceAction::Restart) if !transaction.dry_run => {
                let timeout =
                    crate::shared::waits::for_services(&transaction.read(cluster)?, stop_timeout);
                resource::restart(cluster, id, timeout, transaction.policy)?;
                let version = version(&transaction.read_any_version(cluster)?);
                Ok(Changed { applied: true, version, ..Changed::default() })
            }
            Command::Resource(id, ResourceAction::Restart) => {
                preview_restart(cluster, transaction, id)
            }
            Command::Resource(id, ResourceAction::CleanUp { node }) => {
                clean_up(cluster, transaction, Some(id), node.as_ref())
            }
            Command::CleanUpNode(node) => clean_up(cluster, transaction, None, Some(node)),
            Command::Node(name, NodeAction::Fence) => fence(cluster, transaction, name, None),
            Command::Node(name, NodeAction::ConfirmFenced { i_have_checked }) => {
                fence(cluster, transaction, name, Some(*i_have_checked))
            }
            _ => {
                let info = cluster.info()?;
                let mut changed = transaction
                    .apply(cluster, &mut |_, cib| self.idempotent_operation(cib, &info))?;
                changed.warnings.extend(self.warning_afterwards(cluster));
                Ok(changed)
            }
        }
    }

    /// Warns of a move that has no effect for now, whether or not it has been made. A failure of this check is not the
    /// command's.
    pub fn warning_afterwards(&self, cluster: &mut Cluster) -> Option<String> {
        let Command::Resource(id, ResourceAction::Move { node, .. }) = self else { return None };
        // Only the whole CIB of a running cluster gives the real plan.
        if !cluster.is_live() || cluster.failover_checks().ok()?.is_none() {
            return None;
        }

        let cib = cluster.cib().ok()?;
        let operation = self.operation(&cib, &cluster.info().ok()?).ok();
        let after =
            operation.and_then(|operation| crm_procedures::edit::after(&cib, &operation).ok());
        let explanation = crate::state::explain::of(after.unwrap_or(cib), id, Some(node)).ok()?;
        if explanation.nodes.iter().any(|asked| asked.chosen) {
            return None;
        }
        Some(format!(
            "{id} cannot run on {node} now, and moves there once it can; see {}, or undo the move with {}",
            command!("systole explain {} --node {}", id, node),
            command!("systole resource clear {}", id)
        ))
    }

    /// Like [`Command::operation`], but ending a standby or maintenance that is not set changes nothing.
    ///
    /// # Errors
    /// If the object does not exist, or a node's standby is not set in the configuration.
    pub fn idempotent_operation(&self, cib: &Doc, info: &Info) -> anyhow::Result<Operation> {
        match (self, self.operation(cib, info)) {
            (Command::Node(name, action), Err(_)) if node::id(cib, info, name).is_ok() => {
                let nodes = status::view_of(cib.clone()).nodes;
                let is_standby = nodes.iter().any(|node| *node.name == **name && node.standby);
                if *action == NodeAction::Unstandby && is_standby {
                    bail!(
                        "{name} is in standby because of a failure, or until it restarts: clear the failures \
                         of its resources, or run {}",
                        command!("crm_standby --node {} --lifetime reboot --delete", name)
                    );
                }
                Ok(NOTHING)
            }
            (Command::Resource(id, _), Err(error)) => find(cib, id).and(Err(error)),
            (_, result) => result,
        }
    }

    /// Predicts the command's effects, for the user to [`confirm`](Command::confirm).
    ///
    /// # Errors
    /// If the command is invalid, too disruptive, or has no effect.
    pub fn preview(&self, cluster: &mut Cluster) -> anyhow::Result<Changed> {
        let transaction = Transaction { dry_run: true, ..Transaction::new(DisruptionPolicy::NOW) };
        let preview = self.execute(cluster, &transaction, STOP_TIMEOUT)?;
        ensure!(self.has_work(&preview), "already in that state: nothing to do");
        Ok(preview)
    }

    /// Executes the command, if it would still do what the user has `seen`.
    ///
    /// # Errors
    /// As [`Transaction::confirm`] and [`Command::execute`].
    pub fn confirm(&self, cluster: &mut Cluster, seen: &Previewed) -> anyhow::Result<()> {
        let work = &mut |cluster: &mut Cluster, transaction: &Transaction| {
            self.execute(cluster, transaction, STOP_TIMEOUT)
        };
        Transaction::new(DisruptionPolicy::NOW).confirm(cluster, seen, work).map(drop)
    }
}

/// The checks and the effects are those of a stop. Its `target-role` does not stay, so the preview does not name it.
fn preview_restart(
    cluster: &mut Cluster,
    transaction: &Transaction,
    id: &str,
) -> anyhow::Result<Changed> {
    let mut stopping = None;
    let mut preview = transaction.apply(cluster, &mut |_, cib| {
        let stop = set_target_role(cib, id, Some(Role::Stopped))?;
        stopping = after(cib, &stop).ok();
        Ok(stop)
    })?;

    if let (Some(lines), Some(stopping)) = (&mut preview.effects, stopping)
        && !lines.is_empty()
    {
        *lines =
            effects::without_reasons(&stopping).into_iter().map(|effect| effect.line).collect();
    }
    Ok(Changed { changes: Vec::new(), ..preview })
}

fn clean_up(
    cluster: &mut Cluster,
    transaction: &Transaction,
    id: Option<&String>,
    node: Option<&String>,
) -> anyhow::Result<Changed> {
    let (cib, applied) = (transaction.read(cluster)?, !transaction.dry_run);
    if applied {
        if id.is_some() {
            disruption::await_probes(
                cluster,
                &Vec::from_iter(resource::tracked_names(&cib, id)?),
                transaction.policy,
            )?;
        }
        resource::clean_up(cluster, id, node.cloned())?;
    } else {
        resource::tracked_names(&cib, id)?;
    }
    Ok(Changed { applied, version: version(&cib), ..Changed::default() })
}

/// Fences a node or, with `i_have_checked`, confirms that it is down.
fn fence(
    cluster: &mut Cluster,
    transaction: &Transaction,
    name: &str,
    i_have_checked: Option<bool>,
) -> anyhow::Result<Changed> {
    let (cib, applied) = (transaction.read(cluster)?, !transaction.dry_run);
    node::id(&cib, &cluster.info()?, name)?;
    let effects = (!transaction.is_restricted)
        .then(|| fence_preview::effects_of_loss(cluster, &cib, name))
        .transpose()?;
    let warnings = if applied { Vec::new() } else { fence_preview::risks(cluster, name)? };
    if applied {
        let (target, action, timeout_ms) = (name.to_owned(), "reboot".to_owned(), FENCE_MS);
        cluster.ask(match i_have_checked {
            None => Request::Fence { target, action, timeout_ms, delay_ms: Some(0), tag: None },
            Some(true) => Request::ConfirmFenced { target },
            Some(false) => bail!(
                "if {target} is still running, its resources will run twice and data will be lost; make sure \
                 that it is powered off, then repeat with i_have_checked"
            ),
        })?;
    }
    Ok(Changed { applied, effects, warnings, version: version(&cib), ..Changed::default() })
}
