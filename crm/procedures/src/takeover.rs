//! Decides the steps by which one node switches from its old cluster stack to the new one. The same steps
//! lead from Pacemaker to Systole and back.
//!
//! The next step follows from an [`Observation`] alone, so a switch can be resumed or reversed at any point.
//!
//! Invariants:
//! 1. A node's old stack stops only after maintenance mode is on its disk. Two partial clusters may then
//!    coexist, because neither starts, stops or fences anything.
//! 2. Maintenance mode ends only when all nodes are online in one cluster, have been probed and have their
//!    attributes and tickets back, and the plan is empty or the operator has accepted it.

pub mod plan;
pub mod record;

/// The local node and its view of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    pub old_manager_runs: bool,
    /// Corosync is stopped separately from Pacemaker.
    pub old_membership_runs: bool,
    pub new_is_installed: bool,
    /// Whether the new stack runs, and its units are set up as the old ones were.
    pub new_is_started: bool,
    /// Whether the CIB on disk has maintenance mode and the saved attributes.
    pub disk_is_ready: bool,
    /// Whether this run of the command has repeated the failed probes.
    pub has_probed_again: bool,
    /// `None` if no daemon answers.
    pub cluster: Option<Cluster>,
}

#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub in_maintenance: bool,
    pub record: Option<record::Record>,
    /// Whether all nodes have joined, even if one is due to be fenced.
    pub is_complete: bool,
    /// The absent nodes, missing probes or running actions to wait for.
    pub unsettled: Option<String>,
    /// Saved attributes that have not been restored.
    pub missing_attributes: Vec<record::Attribute>,
    pub missing_tickets: record::Tickets,
    /// The failed resources, each with its node.
    pub failed: Vec<(String, String)>,
    /// The disruptive actions that the end of maintenance mode would cause.
    pub plan: Vec<String>,
}

/// In the order in which they occur.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Delete the record of a switch that the operator has abandoned.
    DiscardRecord,
    CreateRecord,
    EnterMaintenance,
    SaveAttributes,
    StopManager,
    StopMembership,
    Install,
    Start,
    RestoreTickets,
    RestoreAttributes,
    /// Some agents fail their probe if an attribute is missing.
    ProbeAgain,
    LeaveMaintenance,
    DeleteRecord,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Act(Action),
    /// This action or a later one is next, but has to wait for the given reason.
    Wait(Action, String),
    /// The old stack was stopped outside of a switch.
    NotRunning,
    /// Maintenance mode stays on because of these actions.
    PlanNotEmpty(Vec<String>),
    Done,
}

const NO_ANSWER: &str = "the local daemon to answer";

pub fn next(seen: &Observation, accepts_plan: bool) -> Step {
    if seen.old_manager_runs {
        return match &seen.cluster {
            Some(cluster) => before_stop(cluster, seen.disk_is_ready),
            None => Step::Wait(Action::CreateRecord, NO_ANSWER.to_owned()),
        };
    }
    if !seen.new_is_installed || !seen.new_is_started {
        return match seen {
            Observation { disk_is_ready: false, cluster: None, .. } => Step::NotRunning,
            Observation { old_membership_runs: true, .. } => Step::Act(Action::StopMembership),
            Observation { new_is_installed: false, .. } => Step::Act(Action::Install),
            _ => Step::Act(Action::Start),
        };
    }
    match &seen.cluster {
        Some(cluster) => after_start(cluster, seen.has_probed_again, accepts_plan),
        None => Step::Wait(Action::RestoreTickets, NO_ANSWER.to_owned()),
    }
}

fn before_stop(cluster: &Cluster, disk_is_ready: bool) -> Step {
    let is_saved = cluster.record.as_ref().map(|record| record.nodes.is_some());
    let action = match (is_saved, cluster.in_maintenance) {
        (Some(true), true) if disk_is_ready => return Step::Act(Action::StopManager),
        (Some(true), true) => {
            return Step::Wait(Action::SaveAttributes, "the CIB to be written to disk".to_owned());
        }
        (Some(true), false) => Action::DiscardRecord,
        (None, _) => Action::CreateRecord,
        (Some(false), false) => Action::EnterMaintenance,
        (Some(false), true) => Action::SaveAttributes,
    };
    match &cluster.unsettled {
        Some(reason) => Step::Wait(action, reason.clone()),
        None => Step::Act(action),
    }
}

fn after_start(cluster: &Cluster, has_probed_again: bool, accepts_plan: bool) -> Step {
    let Some(record) = &cluster.record else { return Step::Done };
    if !cluster.in_maintenance {
        Step::Act(Action::DeleteRecord)
    } else if cluster.is_complete && !cluster.missing_tickets.is_empty() {
        // With `loss-policy=fence`, a node is unclean and gets no more probes until then.
        Step::Act(Action::RestoreTickets)
    } else if let Some(reason) = &cluster.unsettled {
        Step::Wait(Action::RestoreAttributes, reason.clone())
    } else if !cluster.missing_attributes.is_empty() {
        Step::Act(Action::RestoreAttributes)
    } else if !cluster.failed.is_empty() && !has_probed_again {
        Step::Act(Action::ProbeAgain)
    } else if !cluster.plan.is_empty() && !accepts_plan {
        Step::PlanNotEmpty(cluster.plan.clone())
    } else if record.was_in_maintenance {
        Step::Act(Action::DeleteRecord)
    } else {
        Step::Act(Action::LeaveMaintenance)
    }
}
