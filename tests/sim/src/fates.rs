//! Explores every placement of a bounded number of faults in the fencing of two to four nodes.
//!
//! The nodes, their vote counters, the witness and the scheduler are the real ones. The ring is ideal, so that a run has few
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
mod copies;
mod devices;
mod surroundings;
mod watchdogs;
mod witness;

use membership_base::mutant::{self, Mutant};
use stateright::{Checker, HasDiscoveries, Model, Property};

use self::cluster::{Cluster, Fault, Layout, Outcome, Violation};
use self::devices::Behaviour;

#[derive(Clone, Copy)]
struct Bounds {
    layout: Layout,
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
        let outcome = Cluster::new(self.layout, behaviour, holder).replay(&history);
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

fn all_faults(layout: Layout) -> Bounds {
    let is_large = std::env::var_os("MODEL").is_some_and(|size| size == "large");
    let faults = if is_large { 2 } else { 1 };
    Bounds { layout, faults, behaviours: Behaviour::ALL, allows: |_, _| true, mutant: None }
}

/// Any fault during a slow fence.
const AFTER_SPLIT: Bounds = Bounds {
    layout: Layout::plain(3),
    faults: 2,
    behaviours: &[Behaviour::LateCommand],
    allows: |position, fault| position > 0 || fault == Fault::Isolate(2),
    mutant: None,
};

/// The network and the devices are lost together. The devices may return first.
const SWITCH_OUTAGE: Bounds = Bounds {
    layout: Layout::plain(2),
    allows: |_, fault| matches!(fault, Fault::SwitchFails | Fault::Heal | Fault::DevicesReturn),
    ..AFTER_SPLIT
};

/// The holder is lost, returns, and is lost again, while a device takes its time.
const SECOND_LOSS: Bounds = Bounds {
    layout: Layout::plain(3),
    faults: 3,
    behaviours: &[Behaviour::LateAnswer],
    allows: |position, fault| {
        fault == [Fault::Isolate(2), Fault::Heal, Fault::Isolate(2)][position]
    },
    mutant: None,
};

const WITH_WITNESS: Layout = Layout { has_witness: true, ..Layout::plain(2) };

/// No device fences, so that time alone proves a node to be down.
fn by_watchdogs(layout: Layout) -> Bounds {
    let layout = Layout { has_watchdogs: true, ..layout };
    Bounds { behaviours: &[Behaviour::Refuses], ..all_faults(layout) }
}

/// Two nodes are split while they agree that one of them yields.
const MESSAGE_IN_FLIGHT: Bounds = Bounds {
    layout: Layout { loses_messages: true, ..Layout::plain(2) },
    faults: 1,
    allows: |_, fault| matches!(fault, Fault::LoseMessage { .. }),
    ..AFTER_SPLIT
};

/// Any fault, once the secondary's copy is known to lag.
fn after_lag(layout: Layout) -> Bounds {
    Bounds {
        layout: Layout { has_copies: true, ..layout },
        faults: 2,
        behaviours: &[Behaviour::Prompt],
        allows: |position, fault| (position == 0) == (fault == Fault::Lag),
        mutant: None,
    }
}

const TWO_SITES: Layout = Layout { has_witness: true, has_sites: true, ..Layout::plain(4) };

#[test]
fn a_lagging_copy_keeps_the_invariants() {
    for layout in [Layout::plain(2), WITH_WITNESS] {
        assert_eq!(find_violation(after_lag(layout)), None);
    }
}

#[test]
fn two_sites_keep_the_invariants() {
    let allows =
        |_, fault| matches!(fault, Fault::Lag | Fault::CutLink | Fault::LoseSite(_) | Fault::Heal);
    assert_eq!(find_violation(Bounds { allows, ..after_lag(TWO_SITES) }), None);
}

#[test]
fn a_pair_with_a_witness_keeps_the_invariants() {
    assert_eq!(find_violation(all_faults(WITH_WITNESS)), None);
}

#[test]
fn watchdogs_keep_the_invariants() {
    assert_eq!(find_violation(by_watchdogs(WITH_WITNESS)), None);
    assert_eq!(find_violation(by_watchdogs(Layout::plain(3))), None);
}

#[test]
fn a_restarted_survivor_relies_on_the_watchdog_of_its_peer() {
    let allows =
        |position: usize, fault| fault == [Fault::SwitchOff(1), Fault::RestartDaemon(2)][position];
    assert_eq!(find_violation(Bounds { faults: 2, allows, ..by_watchdogs(WITH_WITNESS) }), None);
}

#[test]
fn a_lost_message_keeps_the_invariants() {
    assert_eq!(find_violation(MESSAGE_IN_FLIGHT), None);
}

#[test]
fn two_nodes_keep_the_invariants() {
    assert_eq!(find_violation(all_faults(Layout::plain(2))), None);
    assert_eq!(find_violation(Bounds { layout: Layout::plain(2), ..AFTER_SPLIT }), None);
    assert_eq!(find_violation(SWITCH_OUTAGE), None);
}

#[test]
fn three_nodes_keep_the_invariants() {
    assert_eq!(find_violation(all_faults(Layout::plain(3))), None);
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
        (Mutant::ShortPromise, by_watchdogs(Layout::plain(3)), &unsafe_start),
        (Mutant::WitnessVotesTwice, by_watchdogs(WITH_WITNESS), &unsafe_start),
        (Mutant::NoYielding, all_faults(WITH_WITNESS), &[Violation::ServingSideFenced]),
        (Mutant::TrustedCopy, after_lag(Layout::plain(2)), &[Violation::ServingSideFenced]),
        (Mutant::UnheardYielding, MESSAGE_IN_FLIGHT, &[Violation::AllFenced]),
    ] {
        let found = find_violation(Bounds { mutant: Some(mutant), ..bounds });
        assert!(found.is_some_and(|found| expected.contains(&found)), "{mutant:?}: {found:?}");
    }
}
