//! Waits until the cluster has settled after a change.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cib_model::Role;
use cib_xml::Doc;
use crm_health::ClusterState;
use crm_ipc::idle::{self, Waited};
use crm_scheduler::explain::explain_plan;
use crm_scheduler::overview::{lacks_promoted, overview};
use crm_service::{Mode, Service};

use crate::state::facts;
use crate::state::status::view_of;
use crate::{Cluster, ErrorKind, model_of};

/// An election takes a few seconds once all instances run. After this time, something needs the operator.
const ELECTION_TIME: Duration = Duration::from_secs(60);
/// Each look reads the whole state, and an election takes seconds.
const ELECTION_POLL: Duration = Duration::from_millis(200);

/// In-flight and pending actions, one per line.
pub fn outstanding(cib: &Doc) -> Vec<String> {
    let (model, now) = model_of(cib.clone());
    let view = overview(model.clone(), now);
    let pending = view
        .resources
        .iter()
        .filter(|rsc| rsc.children.is_empty() && !view.reconnects_in_background(&rsc.id));
    let pending =
        pending.filter_map(|rsc| Some(format!("{} of {}", rsc.pending.as_ref()?, rsc.id)));
    let is_awaited =
        |key: &str| !key.rsplitn(3, '_').last().is_some_and(|id| view.reconnects_in_background(id));
    let planned = explain_plan(&model, now)
        .into_iter()
        .filter(|action| action.possible && is_awaited(&action.key));
    let planned = planned.map(|action| match action.node {
        Some(node) => format!("{} on {node}", action.action),
        None => action.action,
    });
    pending.chain(planned).collect()
}

/// Waits until the cluster is idle, and returns its CIB. Reports [`outstanding`] actions to `on_progress` meanwhile.
///
/// # Errors
/// On timeout, or if the cluster is unreachable.
pub fn settle(
    cluster: &mut Cluster,
    max_wait: Duration,
    mut on_progress: impl FnMut(&[String]),
) -> anyhow::Result<Doc> {
    let mut last = None;
    let waited = idle::wait(max_wait, |timeout| {
        let idle = cluster.await_idle(timeout)?;
        let cib = cluster.cib()?;
        // An idle DC may have abandoned an action, such as a fence that keeps failing.
        let left = outstanding(&cib);
        let is_done = left.is_empty();
        if !is_done {
            on_progress(&left);
        }
        last = Some((cib, left));
        anyhow::Ok((idle, is_done))
    })?;
    let (cib, left) = last.expect("the cluster is checked at least once");
    let Waited::TimedOut(why) = waited else { return Ok(cib) };
    let left = why.filter(|_| left.is_empty()).unwrap_or_else(|| left.join(", "));
    let reason = format!("the cluster did not finish within {} s: {left}", max_wait.as_secs());
    Err(ErrorKind::Timeout.error(reason))
}

/// The ids of the primitives whose clones were started between two CIB states, and have yet to promote an instance.
pub fn started_without_promotion(before: &Doc, after: &Doc) -> BTreeSet<String> {
    let view_before = view_of(before.clone());
    let view = view_of(after.clone());

    let mut ids = BTreeSet::new();
    for clone in view.resources.iter().filter(|rsc| lacks_promoted(&view, rsc)) {
        if !view_before.resources.iter().any(|rsc| rsc.id == clone.id && rsc.partly_active) {
            ids.extend(clone.children.iter().map(|at| view.resources[*at].def.id.to_string()));
        }
    }
    ids
}

/// Waits until the replicated services among `ids` have a primary. The cluster is idle while their agents elect one.
/// Returns the title of a service that still has none.
///
/// # Errors
/// If the cluster is unreachable.
pub fn await_elections(
    cluster: &mut Cluster,
    ids: &BTreeSet<String>,
    max_wait: Duration,
) -> anyhow::Result<Option<String>> {
    let began = Instant::now();
    loop {
        let state = facts::state(cluster)?;
        let mut services = ids.iter().filter_map(|id| state.service(id));
        let electing = services.find(|service| is_electing(&state, service));

        if electing.is_none() || began.elapsed() >= max_wait.min(ELECTION_TIME) {
            return Ok(electing.map(Service::title));
        }
        std::thread::sleep(ELECTION_POLL);
    }
}

fn is_electing(state: &ClusterState, service: &Service) -> bool {
    let is_promoted = state.instances_of(&service.id).any(|rsc| rsc.role == Role::Promoted);
    let mut hosts = state.instances_of(&service.id).filter_map(|rsc| state.host(rsc));
    service.mode == Mode::Managed && !is_promoted && hosts.any(|node| service.may_lead(&node.name))
}

/// Operations that failed between two CIB states, one per line.
pub fn new_failures(before: &Doc, after: &Doc) -> Vec<String> {
    let failures = |cib: &Doc| -> BTreeSet<(String, i32, String)> {
        let view = view_of(cib.clone());
        let failed = view.failed.iter().map(|failure| {
            let (node, op) = (&view.nodes[failure.node].name, &failure.op);
            let why = op.exit_reason().filter(|why| !why.is_empty()).unwrap_or("no reason given");
            let key = op.key().unwrap_or("an operation");
            (format!("{key} on {node}"), op.call_id, why.to_owned())
        });
        failed.collect()
    };
    let old = failures(before);
    let new = failures(after).into_iter().filter(|failure| !old.contains(failure));
    new.map(|(what, _, why)| format!("{what} failed: {why}")).collect()
}
