//! Many nodes must be fenced at the same time, or only one of them.

use tests_sim::{
    Scenario, all_stops_fail, one_stop_fails_everywhere, refused_everywhere, two_nodes_apart,
};

/// The violation of a run. It needs a large stack, because immediate consequences of a step are
/// handled recursively.
fn with_room(script: fn(&Scenario) -> tests_sim::Report, scenario: &Scenario) -> Option<String> {
    let scenario = scenario.clone();
    let run = std::thread::Builder::new().stack_size(256 << 20);
    let run = run.spawn(move || script(&scenario).violation).expect("a thread can be started");
    run.join().expect("the run does not panic")
}

#[test]
fn nodes_whose_stops_all_fail_are_fenced_and_rejoin() {
    for nodes in [3, 5] {
        for seed in 1..=4 {
            let scenario = Scenario { nodes, seed, chaos_ms: 0, trace: false };
            let violation = with_room(all_stops_fail, &scenario);
            assert_eq!(violation, None, "seed {seed} on {nodes} nodes");
        }
    }
}

fn holds(script: fn(&Scenario) -> tests_sim::Report) {
    for nodes in [3, 5] {
        for seed in 1..=4 {
            let scenario = Scenario { nodes, seed, chaos_ms: 0, trace: false };
            let violation = with_room(script, &scenario);
            assert_eq!(violation, None, "seed {seed} on {nodes} nodes");
        }
    }
}

#[test]
fn a_two_node_fence_race_has_exactly_one_loser() {
    for seed in 1..=30 {
        let scenario = Scenario { nodes: 2, seed, chaos_ms: 0, trace: false };
        assert_eq!(with_room(two_nodes_apart, &scenario), None, "seed {seed}");
    }
}

#[test]
fn a_resource_that_cannot_be_stopped_is_blocked_after_two_fences() {
    holds(one_stop_fails_everywhere);
}

#[test]
fn an_agent_that_rejects_its_parameters_causes_no_fencing() {
    holds(refused_everywhere);
}
