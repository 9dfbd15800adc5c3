//! Rolling updates with random faults. `scenarios/a-rolling-update-*` have fixed ones.

use tests_sim::{Scenario, Script, deployment, rolling_update};

#[test]
fn an_update_completes_or_is_rolled_back_despite_faults() {
    assert_no_violation(rolling_update);
}

#[test]
fn a_deployment_completes_or_is_rolled_back_despite_faults() {
    assert_no_violation(deployment);
}

fn assert_no_violation(script: Script) {
    let all = move || {
        let wrong = (1..=12).filter_map(|seed| {
            let nodes = if seed % 6 == 0 { 5 } else { 3 };
            let violation =
                script(&Scenario { nodes, seed, chaos_ms: 0, trace: false }).violation?;
            Some(format!("seed {seed} on {nodes} nodes: {violation}"))
        });
        wrong.collect::<Vec<_>>()
    };
    // The immediate consequences of a step are handled recursively.
    let run = std::thread::Builder::new().stack_size(256 << 20).spawn(all);
    let wrong = run.expect("a thread can be started").join().expect("the seeds can be run");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
