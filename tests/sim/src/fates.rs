//! Explores every placement of a bounded number of faults in the fencing of two and three nodes.
//!
//! The nodes, their vote counters and the scheduler are the real ones. The ring is ideal, so that a run has few
//! *moments*: a view, the start of a fence agent, its command, the loss of power, its answer, and the calm afterwards.
//! Each further fault is tried at each moment. A node cannot be cloned, so a state is its history, which is replayed.
//!
//! `MODEL=large` tries all pairs of faults. `manual/src/developers/internals-fencing.md` states what this covers.

#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    reason = "reads MODEL, and prints the results"
)]

mod cluster;
mod devices;

use membership_base::mutant::{self, Mutant};
use stateright::{Checker, HasDiscoveries, Model, Property};

use self::cluster::{Cluster, Fault, Outcome, Violation};
use self::devices::Behaviour;

#[derive(Clone, Copy)]
struct Bounds {
    nodes: u32,
    faults: usize,
    behaviours: &'static [Behaviour],
    /// Selects the faults by their position in a run.
    allows: fn(usize, Fault) -> bool,
    mutant: Option<Mutant>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Run {
    behaviour: Behaviour,
    /// The node that the resource prefers. Node 1 is the DC.
    holder: u32,
    /// Each fault, with the number of moments since the one before it.
    history: Vec<(usize, Fault)>,
    outcome: Outcome,
}

impl Bounds {
    fn run(&self, behaviour: Behaviour, holder: u32, history: Vec<(usize, Fault)>) -> Run {
        mutant::set(self.mutant);
        let outcome = Cluster::new(self.nodes, behaviour, holder).replay(&history);
        Run { behaviour, holder, history, outcome }
    }
}

impl Model for Bounds {
    type State = Run;
    type Action = (usize, Fault);

    fn init_states(&self) -> Vec<Run> {
        let runs =
            |behaviour: &Behaviour| [1, 2].map(|holder| self.run(*behaviour, holder, Vec::new()));
        self.behaviours.iter().flat_map(runs).collect()
    }

    fn actions(&self, run: &Run, actions: &mut Vec<(usize, Fault)>) {
        let position = run.history.len();
        if position < self.faults && run.outcome.violation.is_none() {
            actions.extend(
                run.outcome.next.iter().filter(|(_, fault)| (self.allows)(position, *fault)),
            );
        }
    }

    fn next_state(&self, run: &Run, action: (usize, Fault)) -> Option<Run> {
        let history = [&run.history[..], &[action]].concat();
        Some(self.run(run.behaviour, run.holder, history))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(INVARIANTS, |_, run: &Run| run.outcome.violation.is_none()),
            Property::sometimes("the resource fails over", |_, run: &Run| run.outcome.starts > 1),
        ]
    }
}

const INVARIANTS: &str = "there is no violation";

/// Prints a history that leads to it.
fn find_violation(bounds: Bounds) -> Option<Violation> {
    let checker = bounds.checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
    println!("{} runs", checker.unique_state_count());

    let Some(path) = checker.discovery(INVARIANTS) else {
        checker.assert_properties();
        return None;
    };
    let Run { behaviour, holder, history, outcome } = path.last_state();
    println!("{behaviour:?} devices, the resource on n{holder}, {history:?}:\n{}", outcome.trace);
    outcome.violation
}

fn all_faults(nodes: u32) -> Bounds {
    let is_large = std::env::var_os("MODEL").is_some_and(|size| size == "large");
    let faults = if is_large { 2 } else { 1 };
    Bounds { nodes, faults, behaviours: Behaviour::ALL, allows: |_, _| true, mutant: None }
}

/// Any fault during a slow fence.
const AFTER_SPLIT: Bounds = Bounds {
    nodes: 3,
    faults: 2,
    behaviours: &[Behaviour::LateCommand],
    allows: |position, fault| position > 0 || fault == Fault::Isolate(2),
    mutant: None,
};

/// The network and the devices are lost together. The devices may return first.
const SWITCH_OUTAGE: Bounds = Bounds {
    nodes: 2,
    allows: |_, fault| matches!(fault, Fault::SwitchFails | Fault::Heal | Fault::DevicesReturn),
    ..AFTER_SPLIT
};

/// The holder is lost, returns, and is lost again, while a device takes its time.
const SECOND_LOSS: Bounds = Bounds {
    nodes: 3,
    faults: 3,
    behaviours: &[Behaviour::LateAnswer],
    allows: |position, fault| {
        fault == [Fault::Isolate(2), Fault::Heal, Fault::Isolate(2)][position]
    },
    mutant: None,
};

#[test]
fn two_nodes_keep_the_invariants() {
    assert_eq!(find_violation(all_faults(2)), None);
    assert_eq!(find_violation(Bounds { nodes: 2, ..AFTER_SPLIT }), None);
    assert_eq!(find_violation(SWITCH_OUTAGE), None);
}

#[test]
fn three_nodes_keep_the_invariants() {
    assert_eq!(find_violation(all_faults(3)), None);
    assert_eq!(find_violation(AFTER_SPLIT), None);
    assert_eq!(find_violation(SECOND_LOSS), None);
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "a release build has no mutants")]
fn mutants_of_the_rule_are_found() {
    let isolated = |behaviours| Bounds {
        behaviours,
        allows: |_, fault| matches!(fault, Fault::Isolate(2) | Fault::FalseReading(2)),
        ..AFTER_SPLIT
    };
    let unsafe_start = [Violation::RunsTwice, Violation::StartBeforeFence];

    for (mutant, bounds, expected) in [
        (Mutant::ReadingProves, isolated(&[Behaviour::LateCommand]), &unsafe_start[..]),
        (Mutant::FailedFence, isolated(&[Behaviour::FailsFirst]), &unsafe_start),
        (Mutant::StaleProof, SECOND_LOSS, &unsafe_start),
        (Mutant::EndlessGrace, isolated(&[Behaviour::Prompt]), &[Violation::NotRecovered]),
        (Mutant::MarginWithoutContact, SWITCH_OUTAGE, &[Violation::AllFenced]),
    ] {
        let found = find_violation(Bounds { mutant: Some(mutant), ..bounds });
        assert!(found.is_some_and(|found| expected.contains(&found)), "{mutant:?}: {found:?}");
    }
}
