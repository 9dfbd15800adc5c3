//! Each kind of fault alone: the cluster must recover within the time in the table of
//! `recovery.rs`.

use std::collections::BTreeSet;
use std::time::Duration;

use tests_sim::{Case, Kind, Scenario};

#[test]
fn the_cluster_recovers_in_time_from_each_kind_of_fault() {
    for (nodes, seed) in [(2, 1), (3, 2)] {
        let all = Case::of(&Scenario { nodes, seed, chaos_ms: 40_000, trace: false });
        let kinds: BTreeSet<Kind> = all.faults.iter().map(|planned| planned.fault.kind()).collect();
        for kind in kinds {
            let mut case = all.clone();
            case.faults.retain(|planned| planned.fault.kind() == kind);
            assert_eq!(case.run().violation, None, "{kind:?} alone:\n{case}");
        }
    }
}

#[test]
fn hosts_that_were_not_ready_need_no_cleanup() {
    let mut tried = 0;
    for seed in (1_798_530_000_000..).take(16) {
        let mut case = Case::of(&Scenario { nodes: 3, seed, chaos_ms: 40_000, trace: false });
        case.faults.retain(|planned| planned.fault.kind() == Kind::Hosts);
        if case.faults.is_empty() {
            continue;
        }

        // Random runs have few starts apart from the first ones.
        case.faults[0].at = Duration::ZERO;
        assert_eq!(case.run().violation, None, "{case}");
        tried += 1;
    }
    assert!(tried >= 4, "{tried}");
}
