//! Names the cause of a failure, as far as the evidence goes.

use common_text::format::duration;
use common_text::single_line;
use crm_history::Reason;
use crm_history::incident::{CRASH_LOOP, Operation, SECOND_COPY, SERVE, UncleanExit};

use super::Cause;
use super::cases::{Case, NodeFault};

/// What has failed, and what its host was short of.
pub(super) fn of(case: &Case<'_>) -> Cause {
    let mut cause = of_first_fault(case);
    let first = if case.is_of_resource { None } else { case.nodes.first() };
    let is_switched_off = |fault: &NodeFault<'_>| {
        fault.is_deliberate || matches!(fault.declared, Some((_, Reason::PowerOff)))
    };
    if case.shortages.is_empty() || first.is_some_and(is_switched_off) {
        return cause;
    }

    // To a node that hardly runs, the others seem to be gone.
    let is_cut_off =
        |fault: &NodeFault<'_>| fault.loss.as_ref().is_some_and(|loss| loss.is_cut_off);
    if first.is_some_and(|fault| fault.diagnosis.is_none() && is_cut_off(fault)) {
        cause.kind = "unresponsive".to_owned();
        cause.text = format!("{} lost contact with the cluster", cause.node);
    }

    let shortages = single_line(&case.shortages.join(", and ")).into_owned();
    cause.text += &format!(" when {} {shortages}", cause.node);
    cause.evidence += " The node itself reported that shortage.";
    cause
}

/// A case begins with a node fault or a failed operation.
fn of_first_fault(case: &Case<'_>) -> Cause {
    if case.is_of_resource {
        let (failed_ms, op) = case.failures[0];
        let mut cause = of_operation(op);
        if let Some(at_ms) = case.shutdown_ms {
            cause.text += &format!(" just before {} shut down", op.node);
            cause.evidence += &format!(
                " The node left the cluster {} later, so the host's shutdown may have ended the service.",
                duration(at_ms.saturating_sub(failed_ms))
            );
        }
        return cause;
    }

    let mut cause = of_node(&case.nodes[0]);
    if let [others @ .., last] = &failed_together(case)[..]
        && !others.is_empty()
    {
        let what = if case.nodes[0].is_unseen() {
            "were reset or lost power"
        } else {
            "lost their network connections to each other"
        };
        cause.text = format!("{} and {last} {what}", others.join(", "));
    }
    cause
}

/// The first nodes of a case, if no node was left that saw them fail and continued.
pub(super) fn failed_together<'a>(case: &Case<'a>) -> Vec<&'a str> {
    let is_reset = case.nodes.first().is_some_and(NodeFault::is_unseen);
    let is_alike = |fault: &&NodeFault<'_>| match &fault.loss {
        Some(loss) => loss.is_mutual && !is_reset,
        None => fault.is_unseen() && is_reset,
    };

    let together = case.nodes.iter().take_while(is_alike);
    let mut nodes: Vec<&str> = together.map(|fault| fault.node).collect();
    nodes.sort_unstable();
    nodes
}

pub(super) fn of_node(fault: &NodeFault<'_>) -> Cause {
    let node = fault.node;
    let client = fault.fence_begun.and_then(|(_, client)| client);
    // Fencing resets a host too.
    let is_by_fence =
        |at_ms| fault.fenced.is_some() && fault.fence_begun.is_none_or(|(ms, _)| ms <= at_ms);
    let (kind, text, evidence) = match fault.restart {
        _ if fault.is_drill() => (
            "fenced",
            format!("a drill requested fencing of {node}"),
            "This was a planned test, and not a failure of the node.",
        ),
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
        _ if fault.diagnosis.is_some() => (
            "partial-fault",
            format!(
                "{node} had to leave the cluster ({})",
                single_line(fault.diagnosis.unwrap_or_default())
            ),
            "The members reported this while the node was still running.",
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
                    "The host booted without a shutdown. No other node saw it fail, so it failed at some \
                    time between the cluster's last record and that boot."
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
                    its daemon hung or crashed, or the host lost power and its device could not tell."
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
        _ if failure.timed_out && action != CRASH_LOOP => (
            "operation-timeout",
            format!("{action} of {name} timed out on {node} after {}", duration(op.ran_ms)),
        ),
        CRASH_LOOP => ("resource-failed", format!("{name} kept failing on {node} ({reason})")),
        SECOND_COPY => {
            ("ran-twice", format!("{name} ran twice: it was found on {node} ({reason})"))
        }
        SERVE => ("unavailable", format!("{name} became unavailable on {node} ({reason})")),
        "monitor" | "asyncmon" => {
            ("resource-failed", format!("{name} failed on {node} ({reason})"))
        }
        _ => ("operation-failed", format!("{action} of {name} failed on {node} ({reason})")),
    };
    let mut evidence = if failure.timed_out {
        "The agent did not finish within the operation's timeout.".to_owned()
    } else if action == SECOND_COPY {
        "A probe found it. The cluster had not started it there: see whether it is enabled at boot."
            .to_owned()
    } else if action == CRASH_LOOP {
        "It failed several times in a row, each time soon after its start.".to_owned()
    } else if action == SERVE {
        "The node reported this, although no operation had failed.".to_owned()
    } else {
        format!("The result of the {action} operation was {} ({meaning}).", failure.code)
    };
    if op.interval_ms > 0 && action != CRASH_LOOP {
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
