//! Descriptions of in-flight operations that members exchange.

use cib_model::operation_digest;
use crm_executor::{Agent, OWN_PARAMS, Operation};
use crm_graph::Action;
use serde::{Deserialize, Serialize};

/// Operation parameter with the time of the resource's shutdown lock, in seconds since the epoch.
pub(crate) const SHUTDOWN_LOCK: &str = "CRM_meta_shutdown_lock";

/// An in-flight operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InFlightOperation {
    /// The transition key.
    pub tag: String,
    /// The name of the target node.
    pub node: String,
    /// The resource, as the executor names it.
    pub resource: String,
    /// The resource is an instance of an anonymous clone: the same name on another node is another
    /// instance.
    pub instance: bool,
    /// `start`, `stop`, `monitor`, …, or `cancel`, `delete` or `reprobe`.
    pub action: String,
    /// Milliseconds between runs, 0 for a single run.
    pub interval_ms: u64,
    /// Timeout, counted from the start of the run.
    pub timeout_ms: u64,
    /// Distinguishes the operation from similar ones: agent, parameters, migration target.
    pub digest: String,
    /// Delay before the first run.
    pub start_delay_ms: u64,
}

impl InFlightOperation {
    /// Describes an executor operation on `node`.
    pub fn of_operation(operation: &Operation, node: &str, instance: bool) -> InFlightOperation {
        let Agent { class, provider, name } = &operation.agent;
        let meta = |name: &str| {
            let found = operation.params.iter().find(|(n, _)| n == name);
            found.map_or("", |(_, value)| value.as_str())
        };
        InFlightOperation {
            tag: operation.tag.clone(),
            node: node.to_owned(),
            resource: operation.resource.clone(),
            instance,
            action: operation.action.clone(),
            interval_ms: operation.interval_ms,
            timeout_ms: operation.limit_ms(),
            digest: format!(
                "{} {class}:{}:{name} {}>{}",
                operation_digest(&operation.params, operation.interval_ms),
                provider.as_deref().unwrap_or_default(),
                meta("CRM_meta_migrate_source"),
                meta("CRM_meta_migrate_target"),
            ),
            start_delay_ms: operation.start_delay_ms,
        }
    }

    /// The cancellation of a recurring operation.
    pub(crate) fn cancel(
        tag: String,
        node: &str,
        resource: &str,
        action: &str,
        interval_ms: u64,
    ) -> InFlightOperation {
        InFlightOperation {
            tag,
            node: node.to_owned(),
            resource: resource.to_owned(),
            instance: false,
            action: "cancel".to_owned(),
            interval_ms,
            timeout_ms: 0,
            digest: action.to_owned(),
            start_delay_ms: 0,
        }
    }

    /// Describes a plan's action as an in-flight operation; `None` if it is not for an executor.
    pub(crate) fn of_action(action: &Action, tag: String) -> Option<InFlightOperation> {
        let resource = action.resource.as_ref()?;
        let node = action.on_node.as_deref().unwrap_or_default();
        let meta = |name: &str| action.attribute(name).unwrap_or_default();
        match &*action.operation {
            "cancel" => {
                let interval_ms = meta("CRM_meta_interval").parse().unwrap_or(0);
                let what = meta("CRM_meta_operation");
                Some(InFlightOperation::cancel(tag, node, &resource.id, what, interval_ms))
            }
            "delete" | "lrm_delete" => Some(InFlightOperation {
                action: "delete".to_owned(),
                ..InFlightOperation::cancel(tag, node, &resource.id, "", 0)
            }),
            _ => {
                let operation = operation(action, tag)?;
                Some(InFlightOperation::of_operation(&operation, node, resource.long_id.is_some()))
            }
        }
    }

    /// A request for a node to probe a resource again. Until it completes, the resource is blocked on all
    /// nodes.
    pub(crate) fn reprobe(tag: String, node: &str, resource: &str) -> InFlightOperation {
        InFlightOperation {
            action: "reprobe".to_owned(),
            ..InFlightOperation::cancel(tag, node, resource, "", 0)
        }
    }

    /// Whether this is a recurring operation with a start delay, which nothing waits for.
    pub(crate) fn is_delayed(&self) -> bool {
        self.interval_ms > 0 && self.start_delay_ms > 0
    }

    /// Whether this was created by [`InFlightOperation::reprobe`].
    pub(crate) fn is_reprobe(&self) -> bool {
        self.action == "reprobe"
    }

    /// The target node, if this is a migration.
    pub(crate) fn arrives_on(&self) -> Option<&str> {
        // See `InFlightOperation::of_operation`.
        let (_, target) = self.digest.rsplit_once('>').filter(|_| self.action == "migrate_to")?;
        Some(target)
    }

    /// The source and target, if this is a live migration.
    pub(crate) fn migrates_between(&self) -> Option<[&str; 2]> {
        // See `InFlightOperation::of_operation`.
        let (source, target) = self.digest.rsplit(' ').next()?.split_once('>')?;
        matches!(&*self.action, "migrate_to" | "migrate_from").then_some([source, target])
    }

    /// Whether the resource is the connection to a remote node.
    pub(crate) fn is_connection(&self) -> bool {
        // See `InFlightOperation::of_operation`.
        self.digest.split(' ').nth(1) == Some("ocf:pacemaker:remote")
    }

    /// Whether this connects a member to a remote node, or is the preceding probe of that connection.
    pub(crate) fn connects(&self) -> bool {
        let is_probe = self.action == "monitor" && self.interval_ms == 0;
        (self.action == "start" || is_probe) && self.is_connection()
    }

    /// Whether this concerns the executor's records rather than the resource itself.
    pub(crate) fn is_local(&self) -> bool {
        matches!(self.action.as_str(), "cancel" | "delete" | "notify")
    }
}

/// The node that an operation migrates its resource to, if any.
pub(crate) fn migrates_to(operation: &Operation) -> Option<&str> {
    let target = operation.params.iter().find(|(name, _)| name == "CRM_meta_migrate_target");
    target.filter(|_| operation.action == "migrate_to").map(|(_, name)| name.as_str())
}

/// Converts an action to an executor operation.
pub fn operation(action: &Action, tag: String) -> Option<Operation> {
    let resource = action.resource.as_ref()?;
    let number = |name: &str| action.attribute(name).and_then(|v| v.parse::<u64>().ok());
    let params = action.attributes.iter().chain(&action.params);
    let params = params.map(|(name, value)| (name.to_string(), value.to_string()));
    let lock = action.shutdown_lock.map(|at| (SHUTDOWN_LOCK.to_owned(), at.to_string()));
    let own = action.own_params.join(" ");
    let own = Some((OWN_PARAMS.to_owned(), own)).filter(|(_, names)| !names.is_empty());
    Some(Operation {
        resource: resource.id.to_string(),
        action: action.operation.to_string(),
        interval_ms: number("CRM_meta_interval").unwrap_or(0),
        timeout_ms: number("CRM_meta_timeout").unwrap_or(20_000),
        start_delay_ms: number("CRM_meta_start_delay").unwrap_or(0),
        agent: Agent {
            class: resource.class.to_string(),
            provider: resource.provider.as_deref().map(str::to_owned),
            name: resource.agent.to_string(),
        },
        params: params.chain(lock).chain(own).collect(),
        tag,
    })
}
