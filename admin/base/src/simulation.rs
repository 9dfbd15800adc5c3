//! Simulation API for other programs: applies events and runs until the cluster is idle.

use std::sync::Arc;

use admin_base::error::ToolError;
use admin_base::exit;
use cib_xml::Doc;
use crm_graph::ActionKind;
use crm_scheduler::overview::Overview;
use crm_scheduler::{Change, PlanFlags, schedule_present};

use super::state::State;
use super::{OPTIONS, Session};
use crate::args;
use crate::output::Out;

/// Maximum number of transitions; a fence or failure causes a second one. Actions remaining after the last
/// are not executed.
const PLANS_MAX: usize = 4;

/// The result of a simulation.
pub struct SimulationResult {
    /// The final CIB.
    pub cib: Arc<Doc>,
    /// The final cluster state.
    pub view: Overview,
    /// The changes that the cluster made, in order.
    pub changes: Vec<Change>,
    /// The nodes that were fenced.
    pub fenced: Vec<String>,
}

/// Injects events, given as `crm_simulate` options, and executes all resulting transitions. Every operation
/// and every fence succeeds.
///
/// # Errors
/// If an event is impossible in this cluster.
pub fn simulate(cib: Arc<Doc>, events: &[String]) -> Result<SimulationResult, ToolError> {
    let wrong = |text| ToolError::new(exit::USAGE, text);
    let given = &args::parse(OPTIONS, events).map_err(wrong)?;
    let out = &mut Out::new("crm_simulate", &[], given).map_err(wrong)?;
    let flags = PlanFlags { sanitized: true, ..PlanFlags::for_live_cluster() };
    let mut session = Session { given, out, quiet: true, flags };
    let mut state = State { doc: cib, add_nodes: false };
    let (cluster, _) = session.load_state(&state)?;
    session.inject(&mut state, &cluster)?;
    let (mut changes, mut fenced) = (Vec::new(), Vec::new());
    let (mut cluster, mut present) = session.load_state(&state)?;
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
        (cluster, present) = session.load_state(&state)?;
    }
    Ok(SimulationResult { cib: state.doc, view: cluster.view, changes, fenced })
}
