//! Planning settings: the caller's flags, and the cluster options that the planner uses.

use cib_model::{HealthScores, Model, NoQuorumPolicy, Time};
use crm_graph::FenceAction;

/// Planning modes and diagnostic options.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanFlags {
    /// Record scores as notes.
    pub show_scores: bool,
    /// Record node capacity and resource utilization as notes.
    pub show_utilization: bool,
    /// Secrets may have been removed from the CIB: ignore changed digests of secret parameters.
    pub sanitized: bool,
    /// The plan is for a running cluster:
    /// - Pending operations continue while it is executed. A stop or demotion that is no longer wanted is
    ///   undone afterwards, and the plan lists the dependencies by which actions wait for them.
    /// - A remote node is reconnected elsewhere only after its former connection host is fenced, which could
    ///   still start something there. Only connections are migrated to or from remote nodes.
    /// - A remote node that has lost its connection does not continue its shutdown, and is fenced only once,
    ///   even if it stays unreachable.
    /// - No node is unfenced without quorum.
    /// - No instance is promoted until all connected nodes have been probed for a promoted instance.
    /// - No instance is promoted while the nodes that are shutting down take quorum with them.
    /// - If all nodes are shutting down, none leaves before the resources of all have stopped.
    pub production_mode: bool,
    /// Record where each score and each blocked action comes from. This does not change the plan.
    pub keep_origins: bool,
}

impl PlanFlags {
    /// Flags for plans that a running cluster executes.
    pub fn for_live_cluster() -> PlanFlags {
        PlanFlags { production_mode: true, ..PlanFlags::default() }
    }

    /// Flags for the same plans, if they are to be explained.
    pub fn for_explanation() -> PlanFlags {
        PlanFlags { keep_origins: true, ..PlanFlags::for_live_cluster() }
    }
}

/// `placement-strategy`: how to choose between nodes with equal scores, and whether capacity is considered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Placement {
    Default,
    Utilization,
    Minimal,
    Balanced,
}

/// Cluster options as the planner needs them.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) now: Time,
    pub(crate) quorate: bool,
    /// The partition is about to lose quorum, and does not ignore that.
    pub(crate) is_quorum_ending: bool,
    pub(crate) fencing_enabled: bool,
    /// Whether there is any fencing device.
    pub(crate) have_fencing: bool,
    /// Whether the other nodes may count a partition without quorum as fenced, once it has been idle.
    pub(crate) watchdog_fencing: bool,
    pub(crate) unfencing: bool,
    pub(crate) concurrent_fencing: bool,
    pub(crate) stop_all: bool,
    pub(crate) symmetric: bool,
    pub(crate) stop_removed: bool,
    pub(crate) cancel_removed: bool,
    pub(crate) in_maintenance: bool,
    pub(crate) start_failure_fatal: bool,
    pub(crate) startup_fencing: bool,
    pub(crate) shutdown_lock: bool,
    pub(crate) fence_remote_without_quorum: bool,
    pub(crate) probe_resources: bool,
    pub(crate) have_remote_nodes: bool,
    /// Whether secrets may have been removed from the CIB.
    pub(crate) sanitized: bool,
    /// See [`crate::PlanFlags::production_mode`].
    pub(crate) production_mode: bool,
    /// See [`crate::PlanFlags::keep_origins`].
    pub(crate) keep_origins: bool,
    /// Whether to record scores as notes.
    pub(crate) show_scores: bool,
    /// Whether to record capacities and utilization as notes.
    pub(crate) show_utilization: bool,
    pub(crate) no_quorum: NoQuorumPolicy,
    pub(crate) fence_action: FenceAction,
    pub(crate) priority_fencing_ms: u32,
    pub(crate) placement: Placement,
    pub(crate) shutdown_lock_ms: u32,
    pub(crate) node_pending_ms: u32,
    pub(crate) health: HealthScores,
}

pub(super) fn read_config(model: &Model, now: Time, flags: PlanFlags) -> Config {
    let o = &model.options;
    let fencing_enabled = o.flag("fencing-enabled");
    let policy =
        if flags.production_mode { o.effective_no_quorum_policy() } else { o.no_quorum_policy() };
    let no_quorum = match policy {
        NoQuorumPolicy::Fence if !fencing_enabled => NoQuorumPolicy::Stop,
        NoQuorumPolicy::Fence if !model.no_quorum_panic && !model.have_quorum => {
            NoQuorumPolicy::Stop
        }
        policy => policy,
    };
    let placement = match o.get("placement-strategy").map(str::to_ascii_lowercase).as_deref() {
        Some("utilization") => Placement::Utilization,
        Some("minimal") => Placement::Minimal,
        Some("balanced") => Placement::Balanced,
        _ => Placement::Default,
    };
    let shutdown_lock = o.flag("shutdown-lock");
    Config {
        now,
        quorate: model.have_quorum,
        is_quorum_ending: flags.production_mode
            && model.is_quorum_ending
            && no_quorum != NoQuorumPolicy::Ignore,
        fencing_enabled,
        have_fencing: o.flag("have-watchdog"),
        watchdog_fencing: flags.production_mode && o.has_watchdog_fencing(),
        unfencing: model.unfencing,
        concurrent_fencing: o.flag("concurrent-fencing"),
        stop_all: o.flag("stop-all-resources"),
        symmetric: o.flag("symmetric-cluster"),
        stop_removed: o.flag("stop-removed-resources"),
        cancel_removed: o.flag("cancel-removed-actions"),
        in_maintenance: o.flag("maintenance-mode"),
        start_failure_fatal: o.flag("start-failure-is-fatal"),
        startup_fencing: fencing_enabled && o.flag("startup-fencing"),
        shutdown_lock,
        fence_remote_without_quorum: o.flag("fence-remote-without-quorum"),
        probe_resources: o.flag("enable-startup-probes"),
        have_remote_nodes: false,
        sanitized: flags.sanitized,
        production_mode: flags.production_mode,
        keep_origins: flags.keep_origins,
        show_scores: flags.show_scores,
        show_utilization: flags.show_utilization,
        no_quorum,
        fence_action: match o.get("fencing-action") {
            Some(name) if name.eq_ignore_ascii_case(FenceAction::Off.name()) => FenceAction::Off,
            _ => FenceAction::Reboot,
        },
        priority_fencing_ms: o.duration_ms("priority-fencing-delay"),
        placement,
        shutdown_lock_ms: if shutdown_lock { o.duration_ms("shutdown-lock-limit") } else { 0 },
        node_pending_ms: o.duration_ms("node-pending-timeout"),
        health: o.health_scores(),
    }
}
