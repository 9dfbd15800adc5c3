//! Names the cause of a failure, as far as the evidence goes.

use common_text::single_line;
use crm_history::Reason;
use crm_history::incident::{Operation, UncleanExit};

use super::cases::NodeFault;
use super::{Cause, duration};

pub(super) fn of_node(fault: &NodeFault<'_>) -> Cause {
    let node = fault.node;
    let client = fault.fence_begun.and_then(|(_, client)| client);
    // Fencing resets a host too.
    let is_by_fence =
        |at_ms| fault.fenced.is_some() && fault.fence_begun.is_none_or(|(ms, _)| ms <= at_ms);
    let (kind, text, evidence) = match fault.restart {
        _ if fault.is_deliberate => (
            "fenced",
            format!("{} requested fencing of {node}", client.unwrap_or("the cluster")),
            match client {
                Some(_) => {
                    "The request came from a user or a program, before any failure of the node."
                }
                None => {
                    "The node's state was unknown or unsafe, for example because it had not joined."
                }
            },
        ),
        _ if fault.loss.as_ref().is_some_and(|loss| loss.is_cut_off) => (
            "network",
            format!("{node} lost its network connection to the cluster"),
            "The node kept running, and recorded that it could not reach the other nodes.",
        ),
        _ if matches!(fault.declared, Some((_, Reason::PowerOff))) => (
            "power-loss",
            format!("{node} lost power"),
            "The node's fence device reported that it was off before it was fenced.",
        ),
        Some((_, UncleanExit::Crash)) => (
            "daemon-crash",
            format!("the daemon on {node} crashed or was killed"),
            "The daemon started again without a clean exit, and the host had not rebooted.",
        ),
        Some((_, UncleanExit::Error)) => (
            "daemon-error",
            format!("the daemon on {node} exited with an error"),
            "The daemon recorded this before it exited. Its log has the error.",
        ),
        Some((at_ms, UncleanExit::HostReset)) if !is_by_fence(at_ms) => (
            "host-reset",
            format!("{node} was reset or lost power"),
            match fault.loss {
                Some(_) => "The host booted again, although it was neither shut down nor fenced.",
                None => {
                    "The host booted without a shutdown. No other node saw it fail, so the time of the \
                    failure and the downtime are unknown."
                }
            },
        ),
        _ => (
            "unresponsive",
            format!("{node} stopped responding"),
            match (fault.back_ms, fault.restart) {
                (None, None) => {
                    "No fence device reported the node as off. Its own records will narrow down the \
                    cause when it rejoins."
                }
                (_, None) => {
                    "The node resumed without a restart: it was paused or overloaded, or the network \
                    failed briefly."
                }
                _ => {
                    "The node recorded no network failure, and no fence device reported it as off: the host or \
                    its daemon hung or crashed."
                }
            },
        ),
    };
    Cause {
        kind: kind.to_owned(),
        node: node.to_owned(),
        resource: None,
        text,
        evidence: evidence.to_owned(),
    }
}

pub(crate) fn of_operation(op: &Operation) -> Cause {
    let Operation { node, resource, action, .. } = op;
    let failure = op.failure.clone().unwrap_or_default();
    let meaning = cib_model::exit::exit_text(failure.code).to_lowercase();
    let reason = single_line(if failure.reason.is_empty() { &meaning } else { &failure.reason });
    let name = if op.device { format!("fence device {resource}") } else { resource.clone() };
    let action = if action == "monitor" && op.interval_ms == 0 { "probe" } else { action };
    let (kind, text) = match action {
        _ if failure.timed_out => (
            "operation-timeout",
            format!("{action} of {name} timed out on {node} after {}", duration(op.ran_ms)),
        ),
        "monitor" | "asyncmon" => {
            ("resource-failed", format!("{name} failed on {node} ({reason})"))
        }
        _ => ("operation-failed", format!("{action} of {name} failed on {node} ({reason})")),
    };
    let mut evidence = match failure.timed_out {
        true => "The agent did not finish within the operation's timeout.".to_owned(),
        false => format!("The result of the {action} operation was {} ({meaning}).", failure.code),
    };
    if op.interval_ms > 0 {
        evidence += &format!(
            " The monitor interval is {}, so the failure may have begun earlier.",
            duration(op.interval_ms)
        );
    }
    Cause {
        kind: kind.to_owned(),
        node: node.clone(),
        resource: Some(resource.clone()),
        text,
        evidence,
    }
}
