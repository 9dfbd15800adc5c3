//! Interrupted drills whose seeds have found a defect.

use tests_sim::{Scenario, drills};

/// In these, a device with an unknown agent confirms a fence, but has switched off another node.
const SWAPPED_DEVICES: [u64; 5] = [64, 84, 96, 132, 136];

#[test]
fn a_fence_that_hits_a_bystander_fails_the_drill() {
    let violation = |seed: u64| {
        let violation =
            drills(&Scenario { nodes: 3, seed, chaos_ms: 40_000, trace: false }).violation?;
        Some(format!("seed {seed}: {violation}"))
    };
    let all = move || SWAPPED_DEVICES.into_iter().filter_map(violation).collect::<Vec<_>>();

    // The immediate consequences of a step are handled recursively.
    let run = std::thread::Builder::new().stack_size(256 << 20).spawn(all);
    let wrong = run.expect("a thread can be started").join().expect("the seeds can be run");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
