//! The finished plan and its output formats.

mod dot;
mod summary;

use crm_graph::Transition;

use self::summary::Summary;
use crate::graph;
use crate::notes::Note;
use crate::ordering::Ordered;
use crate::status::Problem;

pub use summary::Change;

pub struct Plan {
    /// The actions to execute, and their order.
    pub transition: Transition,
    summary: Vec<Change>,
    ordered: Ordered,
}

impl Plan {
    pub(crate) fn new(mut ordered: Ordered, transition_id: u32) -> Plan {
        // Build the summary first, because it assigns a node to actions that have none yet.
        let summary = Summary::new(&mut ordered).changes();
        let transition = graph::create(&mut ordered, transition_id);
        Plan { transition, summary, ordered }
    }

    pub(crate) fn report_shortfall(&mut self, text: String) {
        self.ordered.report_shortfall(text);
        self.transition.shortfalls.clone_from(&self.ordered.shortfalls);
    }

    pub(crate) fn ordered(&self) -> &Ordered {
        &self.ordered
    }

    pub(crate) fn into_ordered(self) -> Ordered {
        self.ordered
    }

    /// Keeps only the transition, and frees the data that it was made from.
    pub fn into_transition(self) -> Transition {
        self.transition
    }

    /// Notes made while planning: remarks, and those enabled by the flags.
    pub fn notes(&self) -> &[Note] {
        &self.ordered.notes
    }

    /// Also validates configured operations that are not part of the plan.
    pub fn check_operations(&mut self) {
        self.ordered.check_operations();
    }

    /// The problems that were found while planning.
    pub fn problems(&self) -> impl Iterator<Item = Problem> {
        self.ordered.problems.iter().cloned()
    }

    /// Whether a resource with this id is configured or known from history.
    pub fn has_resource(&self, id: &str) -> bool {
        self.ordered.find_rsc(id).is_some()
    }

    /// The index of the node with this name.
    pub fn node(&self, name: &str) -> Option<crate::NodeIx> {
        self.ordered.find_node(name)
    }

    /// The index of the resource with this id.
    pub fn resource(&self, id: &str) -> Option<crate::RscIx> {
        self.ordered.find_rsc(id)
    }

    /// The graph in Graphviz DOT format: the actions to execute, and the required but unrunnable ones.
    ///
    /// `all` includes optional actions; `numbers` adds the action numbers.
    pub fn dot(&self, all: bool, numbers: bool) -> String {
        dot::write(&self.ordered, all, numbers)
    }

    /// The changes, with their reasons.
    pub fn summary(&self) -> &[Change] {
        &self.summary
    }
}
