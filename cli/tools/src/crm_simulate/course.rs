//! Simulations for other programs: what follows from an event, until nothing is left to do.

use std::sync::Arc;

use cib_xml::Doc;
use crm_graph::ActionKind;
use crm_scheduler::overview::Overview;
use crm_scheduler::{Change, PlanFlags, schedule_present};

use super::state::State;
use super::{OPTIONS, Session};
use crate::args;
use crate::error::ToolError;
use crate::exit;
use crate::output::Out;

/// How many plans are carried out: a fence or a failure leads to a second one. What is left to do after
/// the last one stays undone.
const PLANS_MAX: usize = 4;

/// What has followed from some events.
pub struct Course {
    /// The CIB in the end.
    pub cib: Arc<Doc>,
    /// The cluster in the end.
    pub view: Overview,
    /// What the cluster has done, in order.
    pub changes: Vec<Change>,
    /// The nodes that it has fenced.
    pub fenced: Vec<String>,
}

/// Assumes events, which are given as options of `crm_simulate`, and carries out all that the cluster
/// plans then. Every operation and every fence succeeds.
///
/// # Errors
/// If one of the events cannot happen in this cluster.
pub fn simulate(cib: Arc<Doc>, events: &[String]) -> Result<Course, ToolError> {
    let wrong = |text| ToolError::new(exit::USAGE, text);
    let given = &args::parse(OPTIONS, events).map_err(wrong)?;
    let out = &mut Out::new("crm_simulate", &[], given).map_err(wrong)?;
    let flags = PlanFlags { sanitized: true, ..PlanFlags::to_carry_out() };
    let mut session = Session { given, out, quiet: true, flags };
    let mut state = State { doc: cib, add_nodes: false };
    let (cluster, _) = session.take_in(&state)?;
    session.inject(&mut state, &cluster)?;
    let (mut changes, mut fenced) = (Vec::new(), Vec::new());
    let (mut cluster, mut present) = session.take_in(&state)?;
    for _ in 0..PLANS_MAX {
        let plan = schedule_present(present, 1);
        let possible = plan.summary().iter().filter(|change| !change.blocked);
        let before = changes.len();
        changes.extend(possible.cloned());
        if changes.len() == before {
            break;
        }
        let actions = plan.transition.synapses.iter().map(|synapse| &synapse.action);
        let fences = actions.filter(|a| a.kind == ActionKind::Cluster && !a.downed.is_empty());
        fenced.extend(fences.filter_map(|action| action.on_node.as_deref().map(str::to_owned)));
        session.execute(&mut state, plan);
        (cluster, present) = session.take_in(&state)?;
    }
    Ok(Course { cib: state.doc, view: cluster.view, changes, fenced })
}
