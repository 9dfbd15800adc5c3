//! A node that boots before its fence is executed, and a DC that is isolated during a migration.

use tests_sim::{
    Report, Scenario, cut_off_migration, failing_forks, short_disturbances, short_outages,
};

fn holds(script: fn(&Scenario) -> Report, sizes: &[u32], seeds: u64) {
    for nodes in sizes.iter().copied() {
        for seed in 1..=seeds {
            let report = script(&Scenario { nodes, seed, chaos_ms: 0, trace: false });
            assert_eq!(report.violation, None, "seed {seed} on {nodes} nodes");
        }
    }
}

#[test]
fn a_node_that_returns_before_its_fence_causes_no_fence_loop() {
    holds(short_outages, &[3, 5], 2);
}

#[test]
fn a_resource_migrated_by_a_lost_dc_is_not_started_twice() {
    holds(cut_off_migration, &[5], 8);
}

#[test]
fn failing_forks_stop_and_fence_nothing() {
    holds(failing_forks, &[2, 3], 3);
}

#[test]
fn a_disturbance_within_the_token_timeout_has_no_consequences() {
    holds(short_disturbances, &[2, 3], 2);
}

#[test]
fn services_do_not_wait_for_a_node_whose_fence_was_recalled() {
    holds(tests_sim::late_return, &[3], 3);
}

#[test]
fn a_cluster_with_a_past_becomes_healthy_by_its_own_remedies() {
    holds(tests_sim::past, &[3], 4);
}

#[test]
fn what_is_forecast_happens() {
    holds(tests_sim::forecasts, &[3], 7);
}
