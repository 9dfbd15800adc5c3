//! Commands that make the cluster or an agent act.

use std::time::Duration;

use cib_xml::{Doc, Style};
use crm_api::Request;
use crm_ipc::idle::{self, Waited};

use super::{Work, check, refused};
use crate::error::ToolError;
use crate::exit;
use crate::live;
use crate::output::Out;
use crate::show::Cluster;

const STYLE: Style = Style::Compact;

/// Commands for the cluster.
pub(super) fn run(command: &str, work: &mut Work<'_>, out: &mut Out) -> Result<(), ToolError> {
    match command {
        "cleanup" => forget(work, true, out),
        "refresh" => forget(work, false, out),
        "wait" => wait(work, &|_| true),
        "fail" => fail(work),
        _ => restart(work, out),
    }
}

/// Primitives below a resource.
fn primitives(work: &Work<'_>, ix: usize, list: &mut Vec<usize>) {
    let rsc = work.cluster.rsc(ix);
    if rsc.children.is_empty() {
        list.push(ix);
    }
    rsc.children.iter().for_each(|c| primitives(work, *c, list));
}

/// Deletes the history of failed resources, or of all, on these nodes.
fn forget(work: &mut Work<'_>, failed_only: bool, out: &mut Out) -> Result<(), ToolError> {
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
        Some(rsc) => primitives(work, rsc, &mut list),
        None => work.cluster.view.top.iter().for_each(|r| primitives(work, *r, &mut list)),
    }
    let operation = work.given.get("operation");
    let interval = work.given.get("interval").map(|i| cib_model::parse_interval_ms(Some(i)));
    let mut done: Vec<(String, String)> = Vec::new();
    for ix in list {
        let rsc = work.cluster.rsc(ix);
        let id = rsc.history_id.as_deref().unwrap_or(&rsc.def.id).to_string();
        // A node that was shut down has no history to show. To name it releases the resource from it.
        if !failed_only && rsc.locked_to.is_some() && rsc.locked_to == work.node {
            done.extend(host.clone().map(|name| (id.clone(), name)));
        }
        for history in &work.cluster.view.history {
            let name = work.cluster.node(history.node).name.to_string();
            let known = history.resources.iter().any(|r| *r.id == *id);
            if host.as_ref().is_some_and(|h| *h != name) || !known {
                continue;
            }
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
            if (failed || !failed_only) && !done.contains(&pair) {
                done.push(pair);
            }
        }
    }
    for (id, node) in &done {
        for prefix in [format!("fail-count-{id}"), format!("last-failure-{id}")] {
            let node = node.clone();
            live::ask(&Request::ClearAttributes { node, prefix })?;
        }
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
fn fail(work: &Work<'_>) -> Result<(), ToolError> {
    let (Some(node), Some(name)) = (work.node, work.node_name()) else {
        return Err(ToolError::new(exit::USAGE, "Must supply a node name with -N/--node"));
    };
    if !work.cib.is_live() {
        return Err(ToolError::new(exit::ERROR, "--fail needs a running cluster"));
    }
    let mut list = Vec::new();
    primitives(work, work.rsc()?, &mut list);
    list.retain(|at| work.cluster.rsc(*at).nodes.contains(&node));
    let wrong = |text| Err(ToolError::new(exit::INVALID_PARAM, text));
    match list[..] {
        [one] => {
            let rsc = work.cluster.rsc(one);
            let resource = rsc.history_id.as_deref().unwrap_or(&rsc.def.id).to_owned();
            live::ask(&Request::FailResource { node: name, resource }).map(drop)
        }
        [] => wrong(format!("{} is not active on {name}", work.name)),
        _ => wrong(format!("{} has several active members on {name}: name one", work.name)),
    }
}

/// How long to wait for the cluster.
fn patience(work: &Work<'_>) -> Duration {
    let ms = work.given.get("timeout").map(|t| cib_model::parse_interval_ms(Some(t)));
    Duration::from_millis(ms.map_or(3_600_000, u64::from))
}

/// Waits until the cluster has nothing to do and `done` holds.
fn wait(work: &mut Work<'_>, done: &dyn Fn(&Cluster) -> bool) -> Result<(), ToolError> {
    let is_done = |cluster: &Cluster| !cluster.is_busy() && done(cluster);
    if !work.cib.is_live() {
        return if is_done(&work.cluster) { Ok(()) } else { Err(no_cluster()) };
    }
    let waited = idle::wait(patience(work), |timeout| {
        let idle = live::await_idle(timeout)?;
        work.cluster = Cluster::load(work.cib.as_mut()).map_err(refused)?;
        Ok::<_, ToolError>((idle, is_done(&work.cluster)))
    })?;
    let Waited::TimedOut(why) = waited else { return Ok(()) };
    let why = why.map(|why| format!(": {why}")).unwrap_or_default();
    Err(ToolError::new(exit::TIMEOUT, format!("The cluster did not finish in time{why}")))
}

/// Resources with the nodes where they are active.
fn active(cluster: &Cluster) -> Vec<(String, Vec<String>)> {
    let name = |n: &usize| cluster.node(*n).name.to_string();
    let primitives = cluster.view.resources.iter().filter(|r| r.children.is_empty());
    let running = primitives.filter(|r| !r.nodes.is_empty());
    running.map(|r| (r.id.to_string(), r.nodes.iter().map(name).collect())).collect()
}

fn no_cluster() -> ToolError {
    ToolError::new(exit::ERROR, "No cluster to wait for")
}

/// Stops a resource, and starts it again.
fn restart(work: &mut Work<'_>, out: &mut Out) -> Result<(), ToolError> {
    let at = work.rsc()?;
    let top = if work.force { at } else { work.cluster.top(at, true) };
    let rsc = work.cluster.rsc(top);
    let (id, managed, runs) = (rsc.def.id.to_string(), rsc.managed, rsc.partly_active);
    if !runs {
        return Err(ToolError::new(
            exit::ERROR,
            format!("{id} is not running anywhere and so cannot be restarted"),
        ));
    }
    if !managed {
        return Err(ToolError::new(exit::ERROR, "Unmanaged resources cannot be restarted."));
    }
    if work.node.is_some() {
        let text = "--restart of one instance is not supported; use --ban and --clear";
        return Err(ToolError::new(exit::UNIMPLEMENTED, text));
    }
    if !work.cib.is_live() {
        return Err(no_cluster());
    }
    let before = active(&work.cluster);
    let former = crate::show::meta(rsc, "target-role").map(str::to_string);
    let kind = work.element(&id).map_or("primitive", |element| element.name()).to_owned();
    let own = |work: &Work<'_>| {
        let found = work.cluster.doc.root().descendants().find(|n| n.attr("id") == Some(&id))?;
        let sets = found.children_named("meta_attributes");
        let mut pairs = sets.flat_map(|s| s.children_named("nvpair"));
        pairs.find(|p| p.attr("name") == Some("target-role")).map(|p| p.id())
    };
    // Id of the nvpair, and whether it was there before.
    let known = own(work).and_then(|n| work.cluster.doc.node(n).attr("id").map(str::to_string));
    let pair = known.clone().unwrap_or(format!("{id}-meta_attributes-target-role"));
    let change = |value: &str| match &known {
        Some(pair) => element("nvpair", &[("id", pair), ("value", value)]).root().to_xml(STYLE),
        None => {
            let mut doc = element(&kind, &[("id", &id)]);
            let root = doc.root_id();
            let set = doc.append_element(root, "meta_attributes");
            doc.set_attr(set, "id", &format!("{id}-meta_attributes"));
            let new = doc.append_element(set, "nvpair");
            for (name, text) in [("id", pair.as_str()), ("name", "target-role"), ("value", value)] {
                doc.set_attr(new, name, text);
            }
            doc.root().to_xml(STYLE)
        }
    };
    work.cib.merge("resources", change("Stopped")).map_err(refused)?;
    out.line(&format!("Waiting for {id} to stop"));
    let stopped = |c: &Cluster| c.find(&id).is_none_or(|ix| !c.rsc(ix).partly_active);
    out.flush();
    let result = wait(work, &stopped);
    // In any case the resource must not stay stopped.
    match (&known, former) {
        (Some(_), Some(former)) => work.cib.merge("resources", change(&former)),
        _ => {
            let xml = element("nvpair", &[("id", &pair)]).root().to_xml(STYLE);
            work.cib.delete("resources", xml)
        }
    }
    .map_err(refused)?;
    result?;
    out.line(&format!("Waiting for {} resources to start again", before.len()));
    let started = |c: &Cluster| {
        let now = active(c);
        before.iter().all(|(id, _)| now.iter().any(|(other, _)| other == id))
    };
    out.flush();
    wait(work, &started)
}

fn element(name: &str, attrs: &[(&str, &str)]) -> Doc {
    let mut doc = Doc::new(name);
    let root = doc.root_id();
    attrs.iter().for_each(|(name, value)| doc.set_attr(root, name, value));
    doc
}
