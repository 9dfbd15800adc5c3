//! A node that the others consider fenced although it is still running.

use tests_sim::{Scenario, fence_that_does_nothing};

#[test]
fn a_node_notified_of_its_own_fence_stops_its_resources_or_reboots() {
    for reaction in ["stop", "panic"] {
        for nodes in [3, 5] {
            for seed in 1..=2 {
                let scenario = Scenario { nodes, seed, chaos_ms: 0, trace: false };
                let report = fence_that_does_nothing(&scenario, reaction);
                assert_eq!(report.violation, None, "{reaction}, seed {seed} on {nodes} nodes");
            }
        }
    }
}
