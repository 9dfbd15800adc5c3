//! Nodes of different releases.

use tests_sim::{Report, Scenario, incompatible_release, rolling_upgrade, upgrade_from_previous};

fn holds(script: fn(&Scenario) -> Report) {
    for nodes in [2, 3, 5] {
        for seed in 1..=4 {
            let report = script(&Scenario { nodes, seed, chaos_ms: 0, trace: false });
            assert_eq!(report.violation, None, "seed {seed} on {nodes} nodes");
        }
    }
}

#[test]
fn a_cluster_is_upgraded_node_by_node_under_load() {
    holds(rolling_upgrade);
}

#[test]
fn a_cluster_of_the_previous_release_is_upgraded_under_load() {
    holds(upgrade_from_previous);
}

#[test]
fn a_node_two_releases_ahead_does_not_disturb_the_cluster() {
    holds(incompatible_release);
}
