//! The first phase of planning: reads the current state of the cluster from a CIB.
//!
//! [`Status`] has the nodes, the resources, and where these are active. As in Pacemaker, to *unpack* a part of the CIB
//! means to read it into these tables.

mod actions;
mod bundle;
mod config;
mod deleting;
mod digest;
mod expiry;
mod failcount;
mod history;
mod kinds;
mod locations;
mod lookup;
mod migration;
mod native_container;
mod node_state;
mod nodes;
mod outcome;
mod params;
mod resources;
mod scores;
mod staged;

use std::ops::{Index, IndexMut};
use std::sync::{Arc, OnceLock};

use cib_model::{HistoryOp, Model, NoQuorumPolicy, Str, Time};
use rustc_hash::{FxHashMap, FxHashSet};

use self::config::{Config, read_config};
use self::lookup::HistoryIndex;
use crate::base::{Action, ActionIx, Names, Node, NodeIx, Rsc, RscIx, Sym};

pub(crate) use config::Placement;
pub use config::PlanFlags;
pub use deleting::DELETING;
pub(crate) use failcount::Count;
pub(crate) use history::{Agent, active_range, agent_of, sorted_ops};
pub(crate) use locations::{Places, Where};
pub(crate) use native_container::is_service;

/// Data that only this phase can modify; later phases can only read it. They change it through methods of [`Status`]:
/// to request fencing, to record where a remote connection was assigned, and to create or change actions.
pub(crate) struct ReadOnly<T>(T);

impl<T> ReadOnly<T> {
    /// Private, so only the modules of this phase can use it.
    fn edit(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T> std::ops::Deref for ReadOnly<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// Refers to a recorded operation by indices: node state, resource, operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct OpRef {
    pub(crate) state: u32,
    pub(crate) rsc: u32,
    pub(crate) op: u32,
}

impl OpRef {
    /// The operation, in the model that it refers to.
    pub(crate) fn of(self, model: &Model) -> &HistoryOp {
        let history = model.node_states[self.state as usize].history.as_ref();
        let resources = history.expect("an operation reference names an existing history");
        &resources[self.rsc as usize].ops[self.op as usize]
    }
}

/// A failed operation.
#[derive(Clone, Debug)]
pub(crate) struct FailedOp {
    pub(crate) op: OpRef,
    pub(crate) node: NodeIx,
    pub(crate) rsc: RscIx,
}

/// A recorded operation whose parameters can be checked only after assignment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ParamCheck {
    pub(crate) op: OpRef,
    pub(crate) rsc: RscIx,
    pub(crate) node: NodeIx,
    /// Whether a difference clears the last failure, instead of restarting the resource.
    pub(crate) last_failure: bool,
}

/// A problem that was found while interpreting a CIB, or planning for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// True for an error, which caused something to be ignored; false for a warning.
    pub error: bool,
    pub topic: Topic,
    pub text: String,
}

/// What a [`Problem`] concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// A fault of the CIB itself, which lasts until the CIB is edited.
    Configuration,
    /// An order constraint names an action that has no inverse. This is a fault of the CIB too.
    UnknownAction,
    /// Fencing is enabled without a device, as in every new cluster.
    NoFenceDevice,
    /// A node would have to be fenced, and cannot be. In a file without a status, that is every node.
    UnfencedNode,
    /// An event in the cluster, such as a failed operation or a lost node.
    State,
}

/// Numbers of resource instances.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) instances: u32,
    /// Instances that the configuration stops.
    pub(crate) disabled: u32,
    /// Instances blocked by a failure.
    pub(crate) blocked: u32,
}

/// The current state of the cluster: one table each of nodes, resources and actions. The actions are
/// those that this state requires, whatever the constraints are.
pub(crate) struct Status {
    pub(crate) model: Arc<Model>,
    pub(crate) config: ReadOnly<Config>,
    pub(crate) names: Names,
    pub(crate) nodes: ReadOnly<Vec<Node>>,
    /// Nodes, sorted by name.
    pub(crate) node_order: ReadOnly<Vec<NodeIx>>,
    /// The first node in that order with each name, in lower case.
    by_node_name: FxHashMap<String, NodeIx>,
    pub(crate) rscs: Vec<Rsc>,
    /// Resources that are not part of another one, highest priority first.
    pub(crate) top: Vec<RscIx>,
    by_id: FxHashMap<Str, RscIx>,
    /// Anonymous instances by their ids in nodes' histories.
    by_history_id: FxHashMap<Str, Vec<RscIx>>,
    pub(crate) actions: ReadOnly<Vec<Action>>,
    /// A compact copy of each action's name and interval. Unlike the actions, it fits into the CPU cache, and
    /// lets searches reject most actions quickly.
    action_keys: Vec<(Sym, u32)>,
    /// Incremented whenever an action is added, and whenever an action or a resource may have changed.
    pub(crate) changes: u64,
    /// The value of `changes` after the latest change of an action that has no resource.
    pub(crate) unowned_changed_at: u64,
    singletons: FxHashMap<Sym, ActionIx>,
    /// An index of the recorded operations. It is created on first use, because few plans need it.
    by_history: OnceLock<HistoryIndex>,
    /// Expired operations, whose parameters count as changed.
    expired_ops: FxHashSet<OpRef>,
    /// By the index of a node state, and then by the entry in its history: the resource, if its id and agent are still
    /// those of the entry. The search for changed configurations skips such an entry unless the resource is active there.
    pub(crate) settled: FxHashMap<u32, Vec<Option<RscIx>>>,
    pub(crate) failed: ReadOnly<Vec<FailedOp>>,
    pub(crate) param_checks: Vec<ParamCheck>,
    /// Containers of bundles that must stop because the resource inside has failed.
    stop_needed: Vec<RscIx>,
    /// The ids of top-level resources that are about to be deleted.
    deleting: Vec<Str>,
    pub(crate) dc: ReadOnly<Option<NodeIx>>,
    /// When the plan becomes outdated even without an event, in seconds since the epoch.
    pub(crate) recheck_by: Option<i64>,
    pub(crate) notes: Vec<crate::Note>,
    pub(crate) problems: Vec<Problem>,
    pub(crate) counts: ReadOnly<Counts>,
}

impl Status {
    /// Interprets a CIB: the result describes the current state, without any plan.
    pub(crate) fn new(model: Arc<Model>, now: Time, flags: PlanFlags) -> Status {
        let config = read_config(&model, now, flags);
        let mut status = Status {
            config: ReadOnly(config),
            names: Names::default(),
            nodes: ReadOnly(Vec::new()),
            node_order: ReadOnly(Vec::new()),
            by_node_name: FxHashMap::default(),
            rscs: Vec::new(),
            top: Vec::new(),
            by_id: FxHashMap::default(),
            by_history_id: FxHashMap::default(),
            actions: ReadOnly(Vec::new()),
            action_keys: Vec::new(),
            changes: 0,
            unowned_changed_at: 0,
            singletons: FxHashMap::default(),
            by_history: OnceLock::new(),
            expired_ops: FxHashSet::default(),
            settled: FxHashMap::default(),
            failed: ReadOnly(Vec::new()),
            param_checks: Vec::new(),
            stop_needed: Vec::new(),
            deleting: Vec::new(),
            dc: ReadOnly(None),
            recheck_by: None,
            notes: Vec::new(),
            problems: Vec::new(),
            counts: ReadOnly(Counts::default()),
            model,
        };

        let model = status.model.clone();
        for note in &model.notes {
            let text = note.text.clone();
            status.problems.push(Problem { error: note.error, topic: Topic::Configuration, text });
        }

        let policy = model.options.no_quorum_policy();
        if policy == NoQuorumPolicy::Fence && !status.config.fencing_enabled {
            status.error("Resetting no-quorum-policy to 'stop' because fencing is disabled".into());
        }
        if let Some(at) = model.next_change {
            status.recheck_at(at);
        }

        status.unpack_nodes();
        status.unpack_deletions();
        status.unpack_resources();
        status.unpack_status();
        for rsc in status.top.clone() {
            status.count_instances(rsc);
        }
        status
    }

    /// Warns about the configuration.
    pub(crate) fn warn(&mut self, text: String) {
        self.problems.push(Problem { error: false, topic: Topic::Configuration, text });
    }

    /// Reports an error in the configuration.
    pub(crate) fn error(&mut self, text: String) {
        self.problems.push(Problem { error: true, topic: Topic::Configuration, text });
    }

    /// Warns about an event in the cluster, such as a failed operation.
    pub(crate) fn warn_of_state(&mut self, text: String) {
        self.problems.push(Problem { error: false, topic: Topic::State, text });
    }

    /// Like `warn_of_state`, for an event that prevents a recovery.
    pub(crate) fn error_of_state(&mut self, text: String) {
        self.problems.push(Problem { error: true, topic: Topic::State, text });
    }

    /// The time of the plan, in seconds since the epoch.
    pub(crate) fn now(&self) -> i64 {
        self.config.now.seconds
    }

    /// Requests a new plan at a certain time, if that is in the future.
    pub(crate) fn recheck_at(&mut self, at: i64) {
        if at > self.now() && self.recheck_by.is_none_or(|by| by > at) {
            self.recheck_by = Some(at);
        }
    }

    pub(crate) fn op(&self, op: OpRef) -> &HistoryOp {
        op.of(&self.model)
    }
}

impl Index<NodeIx> for Status {
    type Output = Node;
    fn index(&self, ix: NodeIx) -> &Node {
        &self.nodes[ix.0 as usize]
    }
}

impl Index<RscIx> for Status {
    type Output = Rsc;
    fn index(&self, ix: RscIx) -> &Rsc {
        &self.rscs[ix.0 as usize]
    }
}

impl IndexMut<RscIx> for Status {
    fn index_mut(&mut self, ix: RscIx) -> &mut Rsc {
        self.note_change(Some(ix));
        &mut self.rscs[ix.0 as usize]
    }
}

impl Index<ActionIx> for Status {
    type Output = Action;
    fn index(&self, ix: ActionIx) -> &Action {
        &self.actions[ix.0 as usize]
    }
}

impl IndexMut<ActionIx> for Status {
    fn index_mut(&mut self, ix: ActionIx) -> &mut Action {
        self.note_change(self[ix].rsc);
        &mut self.actions.edit()[ix.0 as usize]
    }
}

impl Status {
    /// Dates a change of this resource, or of one of its actions.
    fn note_change(&mut self, rsc: Option<RscIx>) {
        self.changes += 1;
        let Some(rsc) = rsc else {
            self.unowned_changed_at = self.changes;
            return;
        };
        let top = self.top_of(rsc, true);
        self.rscs[top.0 as usize].changed_at = self.changes;
    }
}
