//! Clones with instances on remote and guest nodes, bundles, and instances that have not been probed yet.

use tests_sim::play;

/// The failed expectations and violated invariants of a scenario. Needs a large stack, because immediate
/// consequences of a step are handled recursively.
fn wrong(story: &'static str) -> Vec<String> {
    let run = std::thread::Builder::new().stack_size(256 << 20);
    let run = run.spawn(move || play(story)).expect("a thread can be started");
    let told = run.join().expect("the story can be played");
    told.wrong.into_iter().map(|why| format!("{why}\n{}", told.log)).collect()
}

fn holds(story: &'static str) {
    let wrong = wrong(story);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_remote_instance_stays_promoted_when_its_connection_host_is_lost() {
    holds(
        "with far pg
         at 0s on node1 move far to node2
         at 10s expect pg promoted on far
         at 10s power off node2
         at 20s expect pg promoted on far
         at 20s expect 1 fence
         at 60s expect all well",
    );
}

#[test]
fn a_promoted_remote_node_is_fenced_before_the_next_promotion() {
    holds(
        "with far pg
         at 0s expect pg promoted on far
         at 0s remote host is out of reach
         at 10s expect 1 fence
         at 10s remote host is in reach
         at 60s expect pg promoted on far
         at 60s expect all well",
    );
}

#[test]
fn a_guest_nodes_instances_recover_with_its_vm() {
    holds(
        "with guest net lb
         at 0s vm dies
         at 40s expect all well
         at 40s expect 0 fences",
    );
}

#[test]
fn a_bundled_resource_recovers_with_its_container() {
    holds(
        "with bundle
         at 0s expect app on far
         at 0s vm dies
         at 60s expect all well
         at 60s expect 0 fences",
    );
}

/// The node is in standby when its daemon returns, so that nothing is started there.
#[test]
fn promotion_waits_for_the_probe_of_a_crashed_daemons_instance() {
    holds(
        "with pg
         at 0s on node1 promote pg on node3
         at 5s expect pg promoted on node3
         at 5s pg monitor takes 2s
         at 5s kill daemon on node3
         at 5.5s on node1 node node3 standby=on
         at 5.5s start daemon on node3
         at 40s expect pg on node1 node2
         at 40s expect 0 fences",
    );
}
