//! Commands that make the cluster or an agent act.

use std::time::Duration;

use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::live;
use crm_api::Request;
use crm_ipc::idle::{self, Waited};

use super::{CommandContext, agent_name, check, refused};
use crate::output::Out;
use crate::show::Cluster;

/// Commands for the cluster.
pub(super) fn run(
    command: &str,
    work: &mut CommandContext<'_>,
    out: &mut Out,
) -> Result<(), ToolError> {
    match command {
        "cleanup" => forget(work, true, out),
        "refresh" => forget(work, false, out),
        "wait" => wait(work, &|_| true),
        _ => fail(work),
    }
}

/// Primitives below a resource.
pub(super) fn primitives(work: &CommandContext<'_>, ix: usize, list: &mut Vec<usize>) {
    let rsc = work.cluster.rsc(ix);
    if rsc.children.is_empty() {
        list.push(ix);
    }
    rsc.children.iter().for_each(|c| primitives(work, *c, list));
}

/// Deletes the history of failed or all resources on the selected nodes.
fn forget(
    work: &mut CommandContext<'_>,
    failed_only: bool,
    out: &mut Out,
) -> Result<(), ToolError> {
    let host = work.node_name();
    let on = host.clone().unwrap_or("all nodes".into());
    let rsc = work.rsc.map(|at| if work.force { at } else { work.cluster.top(at, true) });
    if !work.cib.is_live() {
        let what = match rsc {
            Some(rsc) => format!("{} on {on}", work.cluster.rsc(rsc).id),
            None => on,
        };
        out.line(&format!("Dry run: skipping clean-up of {what} due to CIB_file"));
        if let Some(rsc) = rsc {
            check::show(&work.cluster, rsc, work.node, out);
        }
        return Ok(());
    }
    let mut list = Vec::new();
    match rsc {
        Some(_) if work.force => {
            work.instances().into_iter().for_each(|ix| primitives(work, ix, &mut list));
        }
        Some(rsc) => primitives(work, rsc, &mut list),
        None => work.cluster.view.top.iter().for_each(|r| primitives(work, *r, &mut list)),
    }
    let operation = work.given.get("operation");
    let interval = work.given.get("interval").map(|i| cib_model::parse_interval_ms(Some(i)));
    let mut done: Vec<(String, String)> = Vec::new();
    for ix in list {
        let rsc = work.cluster.rsc(ix);
        let id = agent_name(rsc).to_owned();
        // A node that was shut down has no history. Specifying it explicitly clears the resource's shutdown
        // lock.
        if !failed_only && rsc.locked_to.is_some() && rsc.locked_to == work.node {
            done.extend(host.clone().map(|name| (id.clone(), name)));
        }
        for history in &work.cluster.view.history {
            let name = work.cluster.node(history.node).name.to_string();
            let Some(known) = history.resources.iter().find(|r| *r.id == *id) else { continue };
            if host.as_ref().is_some_and(|h| *h != name) {
                continue;
            }
            // A fail count can outlive its operation record.
            let is_counted = known.fail_count > 0 && operation.is_none();
            let failed = work.cluster.view.failed.iter().any(|f| {
                let key = f.op.key().and_then(cib_model::parse_op_key);
                key.is_some_and(|(rsc, op, ms)| {
                    rsc == id
                        && f.node == history.node
                        && operation.is_none_or(|o| o == op)
                        && interval.is_none_or(|i| i == ms)
                })
            });
            let pair = (id.clone(), name);
            if (failed || is_counted || !failed_only) && !done.contains(&pair) {
                done.push(pair);
            }
        }
    }
    for (id, node) in &done {
        // This also clears the fail counts.
        let (node_name, resource) = (Some(node.clone()), Some(id.clone()));
        live::ask(&Request::ForgetResource { node: node_name, resource })?;
        out.line(&format!("Cleaned up {id} on {node}"));
    }
    if let Some(rsc) = rsc {
        check::show(&work.cluster, rsc, work.node, out);
    } else if failed_only && done.is_empty() {
        out.line("No failures to clean up");
    }
    Ok(())
}

/// Makes the cluster react as if a resource had failed on a node.
fn fail(work: &CommandContext<'_>) -> Result<(), ToolError> {
    let (Some(node), Some(name)) = (work.node, work.node_name()) else {
        return Err(ToolError::new(exit::USAGE, "Must supply a node name with -N/--node"));
    };
    if !work.cib.is_live() {
        return Err(ToolError::new(exit::ERROR, "--fail requires a running cluster"));
    }
    let mut list = Vec::new();
    work.instances().into_iter().for_each(|ix| primitives(work, ix, &mut list));
    list.retain(|at| work.cluster.rsc(*at).nodes.contains(&node));
    let wrong = |text| Err(ToolError::new(exit::INVALID_PARAM, text));
    match list[..] {
        [one] => {
            let resource = agent_name(work.cluster.rsc(one)).to_owned();
            live::ask(&Request::FailResource { node: name, resource }).map(drop)
        }
        [] => wrong(format!("{} is not active on {name}", work.name)),
        _ => wrong(format!("{} has several active members on {name}: specify one", work.name)),
    }
}

/// Timeout for waiting for the cluster.
pub(super) fn timeout(work: &CommandContext<'_>) -> Duration {
    let ms = work.given.get("timeout").map(|t| cib_model::parse_interval_ms(Some(t)));
    Duration::from_millis(ms.map_or(3_600_000, u64::from))
}

/// Waits until the cluster is idle and `done` holds.
pub(super) fn wait(
    work: &mut CommandContext<'_>,
    done: &dyn Fn(&Cluster) -> bool,
) -> Result<(), ToolError> {
    let is_done = |cluster: &Cluster| !cluster.is_busy() && done(cluster);
    if !work.cib.is_live() {
        return if is_done(&work.cluster) { Ok(()) } else { Err(no_cluster()) };
    }
    let waited = idle::wait(timeout(work), |timeout| {
        let idle = live::await_idle(timeout)?;
        work.cluster = Cluster::load(work.cib.as_mut()).map_err(refused)?;
        Ok::<_, ToolError>((idle, is_done(&work.cluster)))
    })?;
    let Waited::TimedOut(why) = waited else { return Ok(()) };
    let why = why.map(|why| format!(": {why}")).unwrap_or_default();
    Err(ToolError::new(exit::TIMEOUT, format!("The cluster did not finish in time{why}")))
}

pub(super) fn no_cluster() -> ToolError {
    ToolError::new(exit::ERROR, "No cluster to wait for")
}
