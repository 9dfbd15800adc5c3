//! Watchdog self-fencing.

use super::*;

fn set_option(cluster: &mut Cluster, name: &str, value: &str) {
    let operation = cib_store::Operation::Modify {
        target: cib_store::Target::Section("crm_config".into()),
        xml: format!(
            "<crm_config><cluster_property_set id='w'><nvpair id='w-{name}' name='{name}' \
             value='{value}'/></cluster_property_set></crm_config>"
        ),
        allow_create: true,
        score: false,
    };
    let who = cib_store::Requester { user: "root".into(), ..Default::default() };
    let request = Request::Cib { operation, force: false };
    cluster.input(NodeId(2), Input::Client { id: 1, who, request });
    cluster.run(300);
    cluster.log.clear();
}

/// Allows watchdogs to fence, with this `fencing-watchdog-timeout`, and makes the fence device useless.
fn rely_on_watchdogs(cluster: &mut Cluster, timeout: &str) {
    cluster.fence_works = false;
    set_option(cluster, "fencing-watchdog-timeout", timeout);
}

/// Loses node 1, which needs 8 s to reset. Returns whether `r` has started elsewhere by then, and later.
fn recovers(mut cluster: Cluster) -> [bool; 2] {
    cluster.crash(1);
    cluster.view(&[2, 3]);
    [8_000, 20_000].map(|until| {
        cluster.run(until);
        cluster.log.iter().any(|line| line == "2: r_start")
    })
}

#[test]
fn a_lost_node_counts_as_fenced_once_its_watchdog_must_have_restarted_it() {
    // The node's own timeout applies if it is longer. A negative value always selects it.
    for timeout in ["5s", "-1"] {
        let mut cluster = started();
        rely_on_watchdogs(&mut cluster, timeout);
        assert_eq!(recovers(cluster), [false, true], "{timeout}");
    }
}

/// `systole stonith create watchdog fence_watchdog`.
#[test]
fn watchdog_device_fences_only_if_watchdog_fencing_is_enabled() {
    for (timeout, recovered) in [("0", false), ("-1", true)] {
        let mut cluster = started();
        let device = "<primitive id='watchdog' class='stonith' type='fence_watchdog'/>";
        cluster.load(2, &format!("{RESOURCES}{device}"));
        cluster.run(250);
        rely_on_watchdogs(&mut cluster, timeout);
        assert_eq!(recovers(cluster), [false, recovered], "{timeout}");
    }
}

#[test]
fn watchdog_fencing_fails_for_a_node_never_seen_with_a_watchdog() {
    let mut cluster = Cluster::new(planner);
    cluster.crash(1);
    cluster.view(&[2, 3]);
    cluster.run(100);
    rely_on_watchdogs(&mut cluster, "5s");
    let request = Request::Fence {
        target: "n1".into(),
        action: "off".into(),
        timeout_ms: 60_000,
        delay_ms: Some(0),
        tag: None,
    };
    let who = cib_store::Requester { user: "root".into(), ..Default::default() };
    cluster.input(NodeId(2), Input::Client { id: 1, who, request });
    cluster.run(60_000);
    let replies = format!("{:?}", cluster.replies);
    assert!(replies.contains("node n1 is not known to have an armed watchdog"), "{replies}");
}

#[test]
fn watchdog_fencing_fails_for_a_node_that_may_have_quorum() {
    let mut cluster = started();
    rely_on_watchdogs(&mut cluster, "5s");
    cluster.is_sole = false;
    cluster.crash(1);
    cluster.view(&[2, 3]);
    cluster.run(60_000);
    assert!(cluster.log.iter().all(|line| line.contains("fence")), "{:?}", cluster.log);
}

#[test]
fn node_without_quorum_feeds_its_watchdog_only_if_it_runs_nothing() {
    let mut cluster = started();
    let lives = |cluster: &Cluster, n: u32| cluster.nodes[&NodeId(n)].may_live(false);
    assert!(lives(&cluster, 1) && lives(&cluster, 2));
    assert!(!cluster.nodes[&NodeId(1)].may_live(true), "the others may be gone");
    for n in 1..=3 {
        cluster.view(&[n]);
    }
    assert!(!lives(&cluster, 1), "it runs r");
    assert!(lives(&cluster, 2));
}

/// The daemon then exits. The watchdog stays armed if [`Exit::needs_restart`].
#[test]
fn watchdog_is_fed_after_a_fatal_error_only_if_resources_can_stop() {
    for (code, stops) in [(crm_executor::code::OK, true), (crm_executor::code::ERROR, false)] {
        let mut cluster = started();
        let now = cluster.now();
        let node = cluster.nodes.get_mut(&NodeId(1)).expect("it runs r");
        node.handle(now, Input::Fail { reason: "the ring is stuck".into() });
        let mut exit = None;
        while exit.is_none() {
            let effects: Vec<Effect> = std::iter::from_fn(|| node.poll_effect()).collect();
            assert!(!effects.is_empty(), "it does not end");
            for effect in effects {
                match effect {
                    Effect::RunAgent { run, .. } => {
                        assert!(!node.may_live(false), "r still runs");
                        let outcome = Outcome::done(code);
                        node.handle(now, Input::AgentFinished { run, outcome });
                    }
                    Effect::End(how) => exit = Some(how),
                    _ => {}
                }
            }
        }
        assert_eq!(node.may_live(false), stops, "{exit:?}");
        assert_eq!(exit.map(|exit| exit.needs_restart()), Some(!stops));
    }
}

/// Otherwise the node would run without a working disk for as long as a resource cannot be stopped. The
/// watchdog stays armed for this exit too.
#[test]
fn node_that_cannot_write_eventually_leaves_with_running_resources() {
    let mut cluster = started();
    set_option(&mut cluster, "shutdown-escalation", "5s");
    cluster.planner = |_, _| plan(vec![]);
    let reason = "/cib: no space left on device".to_owned();
    cluster.input(NodeId(1), Input::NotPersisted { reason });
    for (until, leaves) in [(5000, false), (6000, true)] {
        cluster.run(until);
        let said = cluster.log.iter().any(|line| line == "1: leaves by force");
        assert_eq!(said, leaves, "{until}: {:?}", cluster.log);
    }
}

fn vouched(cluster: &Cluster, n: u32) -> bool {
    cluster.nodes[&NodeId(n)].is_vouched_for(false)
}

/// Node 1 is fenced without success; messages arrive one by one. Returns whether nodes 1 and 3 are
/// vouched for after each.
fn vouched_during_fence(cluster: &mut Cluster) -> Vec<(bool, bool)> {
    cluster.fence_works = false;
    let request = Request::Fence {
        target: "n1".into(),
        action: "off".into(),
        timeout_ms: 1000,
        delay_ms: Some(0),
        tag: None,
    };
    let who = cib_store::Requester { user: "root".into(), ..Default::default() };
    cluster.input(NodeId(2), Input::Client { id: 1, who, request });
    let mut seen = Vec::new();
    while let Some((id, delivered)) =
        cluster.rings.iter_mut().find_map(|(id, ring)| Some((*id, ring.pop_front()?)))
    {
        cluster.input(id, Input::Delivered(delivered));
        seen.push((vouched(cluster, 1), vouched(cluster, 3)));
    }
    seen
}

#[test]
fn the_cluster_vouches_for_a_node_that_would_learn_of_its_fence() {
    let mut cluster = started();
    assert!(vouched(&cluster, 1) && !cluster.nodes[&NodeId(1)].is_vouched_for(true));
    let seen = vouched_during_fence(&mut cluster);
    assert!(seen.contains(&(false, true)), "{seen:?}");

    cluster.is_sole = false;
    cluster.view(&[1, 2]);
    assert!(!vouched(&cluster, 1), "node 3 may have quorum as well");
    cluster.view(&[1]);
    assert!(!vouched(&cluster, 1), "it runs r");
    cluster.view(&[3]);
    assert!(vouched(&cluster, 3), "it runs nothing, and may not start anything");
}

#[test]
fn the_cluster_does_not_vouch_for_a_leaving_node_that_is_fenced_or_cut_off() {
    let mut cluster = started();
    cluster.input(NodeId(1), Input::Shutdown);
    assert!(vouched(&cluster, 1) && !cluster.nodes[&NodeId(1)].is_vouched_for(true));
    let seen = vouched_during_fence(&mut cluster);
    assert!(seen.contains(&(false, true)), "{seen:?}");
}
