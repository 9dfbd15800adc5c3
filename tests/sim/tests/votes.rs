//! Tests of `allow_downscale`, tie breakers, vote-only nodes and lingering witness votes.

use tests_sim::play;

/// Five nodes with a minimum of two expected votes.
const DOWNSCALE: &str = "nodes 5\nallow-downscale 2\noption stonith-action=off\n";

/// The failures of a scenario on this cluster. Needs a large stack, because immediate consequences of a step
/// are handled recursively.
pub(crate) fn wrong(cluster: &str, steps: &str) -> Vec<String> {
    let story = format!("{cluster}{steps}");
    let run = std::thread::Builder::new().stack_size(256 << 20);
    let run = run.spawn(move || play(&story).wrong).expect("a thread can be started");
    run.join().expect("the story can be played")
}

#[test]
fn two_of_five_nodes_keep_quorum_after_clean_shutdowns() {
    let wrong = wrong(
        DOWNSCALE,
        "at 0s shut down node5
         at 20s shut down node4
         at 40s shut down node3
         at 60s expect node3 down
         at 60s expect node1 quorate
         at 60s expect 0 fences
         at 60s power off node2
         at 80s expect node1 without quorum",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn two_of_five_nodes_lose_quorum_if_the_others_are_lost() {
    let wrong = wrong(
        DOWNSCALE,
        "at 0s power off node5
         at 20s power off node4
         at 40s expect node1 quorate
         at 40s power off node3
         at 60s expect node1 without quorum",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn the_first_listed_tie_breaker_decides_an_even_split() {
    let wrong = wrong(
        "nodes 4\ntie-breaker node3 node1\n",
        "at 5s partition node1 node2 | node3 node4
         at 30s expect node3 quorate
         at 30s expect db running
         at 30s heal
         at 80s expect all well
         at 80s expect 2 fences",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn one_of_two_nodes_keeps_quorum_with_a_vote_only_node() {
    let wrong = wrong(
        "votes-only node3\n",
        "at 0s on node3 set maintenance-mode=true
         at 1s expect refused vote-only node
         at 1s on node1 move db to node2
         at 5s expect db on node2
         at 5s power off node2
         at 9s expect node1 quorate
         at 40s expect 1 fence
         at 40s expect all well",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

/// The same grace period applies as for any other lost node.
#[test]
fn a_brief_loss_of_the_deciding_vote_stops_no_resource() {
    let wrong = wrong(
        "votes-only node3\noption stonith-action=off\n",
        "at 0s power off node2
         at 30s expect db on node1
         at 30s pause node3 for 1s
         at 30.9s expect node1 without quorum
         at 30.9s expect db on node1
         at 40s expect node1 quorate
         at 40s expect db on node1",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn a_vote_only_node_is_neither_fenced_nor_waited_for() {
    let wrong = wrong(
        "votes-only node3\n",
        "at 0s power off node3
         at 5s on node1 move db to node2
         at 10s expect db on node2
         at 30s partition node1 | node2
         at 34s expect node1 without quorum
         at 50s expect db stopped
         at 50s expect 0 fences
         at 50s heal
         at 50s power on node3
         at 80s expect all well",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

/// The absent node may have continued without this one, and have a different configuration.
#[test]
fn a_node_starting_with_only_a_vote_only_peer_waits_for_the_others() {
    let wrong = wrong(
        "votes-only node3\n",
        "at 0s power off node1 node2 node3
         at 5s power on node1 node3
         at 30s expect node1 without quorum
         at 30s expect db stopped
         at 30s power on node2
         at 60s expect all well",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

/// node2 restarts while node4 cannot be fenced. In the end it is the only node that has kept running.
#[test]
fn a_node_that_has_restarted_can_use_the_vote_once_the_other_half_is_fenced() {
    let wrong = wrong(
        "nodes 4\nwitness\n",
        "at 0s node3 does not reach the witness
         at 0s node4 does not reach the witness
         at 0s node4 fence device fails
         at 5s partition node1 node2 | node3 node4
         at 15s power off node2
         at 18s power on node2
         at 30s expect node2 quorate
         at 30s node4 fence device works
         at 55s expect db running
         at 55s power off node1
         at 58s power on node1
         at 80s expect node1 quorate
         at 80s expect db running",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

/// Both nodes get the witness's vote, and neither can fence the other.
const BOTH_HAVE_THE_VOTE: &str = "nodes 2
    witness
    lingering-votes
    at 0s node1 fence device fails
    at 0s node2 fence device fails
    at 0s node1 does not reach the witness
    at 10s partition node1 | node2
    at 20s expect node1 quorate
    at 20s expect node2 quorate
";

#[test]
fn with_lingering_votes_only_the_fence_winner_acknowledges_changes() {
    let wrong = wrong(
        BOTH_HAVE_THE_VOTE,
        "at 20s on node1 write change-a
         at 25s expect no answer
         at 25s on node2 write change-b
         at 30s expect no answer
         at 30s node1 fence device works
         at 90s expect done
         at 90s expect db on node2
         at 90s expect node1 without quorum
         at 90s node2 fence device works
         at 90s node1 reaches the witness again
         at 90s heal
         at 140s expect change-b written on node1 node2
         at 140s expect change-a written nowhere
         at 140s expect all well",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

/// Both nodes feed their watchdogs, so no resource moves. Only `web` stops: node2 plans to recover `db`,
/// which `web` depends on. That stop needs no fence, but the starts after it do.
#[test]
fn with_lingering_votes_nodes_do_not_rely_on_the_peers_watchdog() {
    let wrong = wrong(
        BOTH_HAVE_THE_VOTE,
        "with watchdogs
         at 120s expect node1 quorate
         at 120s expect node2 quorate
         at 120s expect said node node1 may also have quorum, so its watchdog is not guaranteed to restart it
         at 120s expect said node node2 may also have quorum, so its watchdog is not guaranteed to restart it
         at 120s expect vip on node1
         at 120s expect db on node1
         at 120s expect temp on node2
         at 120s expect web stopped",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn with_lingering_votes_one_half_fences_the_other() {
    let wrong = wrong(
        "nodes 4\nwitness\nlingering-votes\n",
        "at 0s node1 does not reach the witness
         at 0s node2 does not reach the witness
         at 10s partition node1 node2 | node3 node4
         at 13s expect node1 quorate
         at 13s expect node3 quorate
         at 50s expect node3 without quorum
         at 50s expect db running
         at 50s node1 reaches the witness again
         at 50s node2 reaches the witness again
         at 50s heal
         at 100s expect all well",
    );
    assert!(wrong.is_empty(), "{wrong:?}");
}
