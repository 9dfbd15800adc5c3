//! Watchdog self-fencing.

use crm_api::watchdog::{Device, State};
use crm_node::{DiskTimeouts, WatchdogOrder};

use super::*;

/// One round of a daemon's main loop. A host has a watchdog with the preferred timeout if `has_device`.
fn round(cluster: &mut Cluster, n: u32, has_device: bool) -> WatchdogOrder {
    let now = cluster.now();
    let node = cluster.nodes.get_mut(&NodeId(n)).expect("it is up");
    node.confirm_view(now);
    let order = node.watchdog_order(now);
    if let WatchdogOrder::Arm { timeout, .. } = order {
        let device = Device {
            path: "/dev/watchdog0".to_owned(),
            identity: String::new(),
            timeout_s: timeout.as_secs().try_into().expect("it is short"),
            short_timeout_s: None,
        };
        node.watchdog_armed(now, if has_device { Ok(device) } else { Err("none".to_owned()) });
    }
    cluster.execute(NodeId(n));
    order
}

/// Whether a node touches its watchdog after this many more milliseconds.
fn feeds_after(cluster: &mut Cluster, n: u32, ms: u64) -> bool {
    cluster.now += ms;
    matches!(round(cluster, n, true), WatchdogOrder::Arm { .. } | WatchdogOrder::Feed(_))
}

/// A started cluster whose hosts have no watchdog in their own configuration.
fn without_own_watchdogs() -> Cluster {
    let mut cluster = Cluster::new(planner);
    cluster.watchdog = None;
    (1..=3).for_each(|n| cluster.boot(n));
    cluster.view(&[1, 2, 3]);
    cluster.run(10);
    cluster.load(2, RESOURCES);
    cluster.run(200);
    cluster
}

fn survey(cluster: &mut Cluster, test: Option<&str>) -> Response {
    let who = cib_store::Requester { user: "root".into(), ..Default::default() };
    let request = Request::Watchdogs { test: test.map(str::to_owned) };
    cluster.input(NodeId(2), Input::Client { id: 9, who, request });
    cluster.run(cluster.now + 10);
    cluster.replies.pop().expect("it is answered").1
}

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
    cluster.run(cluster.now + 100);
    cluster.log.clear();
}

/// Allows watchdogs to fence, with this `fencing-watchdog-timeout`, and makes the fence device useless.
fn rely_on_watchdogs(cluster: &mut Cluster, timeout: &str) {
    cluster.fence_works = false;
    set_option(cluster, "fencing-watchdog-timeout", timeout);
}

/// Loses node 1, which needs 12.1 s to reset. Returns whether `r` has started elsewhere before, and later.
fn recovers(mut cluster: Cluster) -> [bool; 2] {
    cluster.crash(1);
    cluster.view(&[2, 3]);
    let lost_at = cluster.now;
    [12_000, 12_200].map(|elapsed| {
        cluster.run(lost_at + elapsed);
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
fn the_time_of_a_watchdog_runs_from_the_loss_of_the_node() {
    let mut cluster = started();
    rely_on_watchdogs(&mut cluster, "-1");
    set_option(&mut cluster, "transition-delay", "8s");
    assert_eq!(recovers(cluster), [false, true]);
}

#[test]
fn the_time_of_a_watchdog_begins_again_if_the_node_may_have_had_quorum() {
    for rival in [[1, 3], [1, 2]] {
        let mut cluster = started();
        rely_on_watchdogs(&mut cluster, "-1");
        cluster.view(&[1]);
        cluster.view(&[2, 3]);
        cluster.run(5_000);
        cluster.view(&[5 - rival[1]]);
        cluster.view(&rival);
        cluster.run(5_100);
        cluster.crash(1);
        cluster.view(&[2, 3]);
        cluster.run(17_000);
        assert!(!cluster.log.iter().any(|line| line.ends_with("r_start")), "{:?}", cluster.log);
    }
}

#[test]
fn the_cluster_arms_watchdogs_and_relies_only_on_those_that_exist() {
    for has_device in [true, false] {
        let mut cluster = without_own_watchdogs();
        assert_eq!(round(&mut cluster, 1, true), WatchdogOrder::Wait, "nobody has asked for it");

        set_option(&mut cluster, "fencing-watchdog-device", "auto");
        for n in 1..=3 {
            round(&mut cluster, n, has_device || n != 1);
        }
        rely_on_watchdogs(&mut cluster, "-1");
        assert_eq!(recovers(cluster), [false, has_device]);
    }
}

/// Start-up fencing: node 1 has not been seen, and is fenced before `r` starts.
fn fence_unseen_node(cib: &cib_xml::Doc, _plan: u32) -> Transition {
    if cib.root().attr("have-quorum") != Some("1") || op_count(cib, "start") > 0 {
        return plan(vec![]);
    }

    let mut fence = action(1, ActionKind::Cluster, "stonith", 1);
    fence.fence = Some(crm_graph::PlannedFence::new(crm_graph::FenceAction::Off, None));
    plan(vec![(fence, vec![]), (action(2, ActionKind::Resource, "start", 2), vec![1])])
}

#[test]
fn a_cluster_that_restarts_without_a_node_remembers_whether_that_had_a_watchdog() {
    for (had_device, starts_apart) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut cluster = without_own_watchdogs();
        set_option(&mut cluster, "fencing-watchdog-device", "auto");
        for n in 1..=3 {
            round(&mut cluster, n, had_device || n != 1);
        }
        rely_on_watchdogs(&mut cluster, "-1");

        let mut stored = cluster.nodes[&NodeId(2)].cib().to_compact_xml();
        stored.replace_range(stored.find("<status").unwrap().., "<status/></cib>");
        for n in 1..=3 {
            cluster.crash(n);
        }

        cluster.planner = fence_unseen_node;
        for n in [2, 3] {
            cluster.boot_with(n, cib_xml::Doc::parse(&stored).unwrap());
            if starts_apart {
                cluster.view(&[n]);
                cluster.run(cluster.now + 100);
            }
        }

        // The daemons join before they have armed their watchdogs.
        cluster.view(&[2, 3]);
        cluster.run(cluster.now + 100);
        for n in [2, 3] {
            round(&mut cluster, n, true);
        }

        cluster.run(cluster.now + 60_000);
        let has_started = cluster.log.iter().any(|line| line.ends_with(": r_start"));
        assert_eq!(has_started, had_device, "apart: {starts_apart}\n{:?}", cluster.log);
    }
}

#[test]
fn a_watchdog_is_disarmed_only_after_the_members_know() {
    let mut cluster = without_own_watchdogs();
    set_option(&mut cluster, "fencing-watchdog-device", "auto");
    round(&mut cluster, 1, true);
    rely_on_watchdogs(&mut cluster, "-1");

    set_option(&mut cluster, "fencing-watchdog-device", "none");
    assert!(feeds_after(&mut cluster, 1, 1) && feeds_after(&mut cluster, 1, 1));
    cluster.run(cluster.now + 100);
    assert_eq!(round(&mut cluster, 1, true), WatchdogOrder::Disarm);
    assert_eq!(recovers(cluster), [false, false]);
}

#[test]
fn a_survey_tests_only_watchdogs_that_are_not_armed() {
    let mut cluster = without_own_watchdogs();
    set_option(&mut cluster, "fencing-watchdog-device", "auto");
    round(&mut cluster, 1, true);
    round(&mut cluster, 2, false);
    cluster.crash(3);
    cluster.view(&[1, 2]);

    let Response::Watchdogs(all) = survey(&mut cluster, Some("auto")) else { panic!("no survey") };
    assert!(matches!(all[0].1, State::Armed { within_ms: 12_100, .. }), "{all:?}");
    assert_eq!(all[1].1, State::Unusable("2 has none".to_owned()));
    assert_eq!(all[2], ("n3".to_owned(), State::Unknown));
}

#[test]
fn node_without_quorum_feeds_its_watchdog_only_briefly_unless_it_runs_nothing() {
    let mut cluster = started();
    assert!(feeds_after(&mut cluster, 2, 0) && feeds_after(&mut cluster, 1, 0));
    for n in 1..=3 {
        cluster.view(&[n]);
    }
    assert!(feeds_after(&mut cluster, 1, 900));
    assert!(!feeds_after(&mut cluster, 1, 200), "it runs r");
    assert!(feeds_after(&mut cluster, 2, 60_000));
}

/// Even without resources: the order to start one may be on its way.
#[test]
fn a_view_with_quorum_counts_only_while_the_ring_confirms_it() {
    let mut cluster = started();
    assert!(feeds_after(&mut cluster, 2, 0));
    let later = cluster.now() + Duration::from_millis(1500);
    let node = cluster.nodes.get_mut(&NodeId(2)).expect("it is up");
    assert_eq!(node.watchdog_order(later), WatchdogOrder::Wait);
}

/// The daemon then exits. The watchdog stays armed if [`Exit::needs_restart`].
#[test]
fn watchdog_is_fed_after_a_fatal_error_only_if_resources_can_stop() {
    for (code, stops) in [(crm_executor::code::OK, true), (crm_executor::code::ERROR, false)] {
        let mut cluster = started();
        round(&mut cluster, 1, true);
        let now = cluster.now() + Duration::from_millis(1500);
        let feeds = |node: &mut Node| matches!(node.watchdog_order(now), WatchdogOrder::Feed(_));
        let node = cluster.nodes.get_mut(&NodeId(1)).expect("it runs r");
        node.handle(now, Input::Fail { reason: "the ring is stuck".into() });
        let mut exit = None;
        while exit.is_none() {
            let effects: Vec<Effect> = std::iter::from_fn(|| node.poll_effect()).collect();
            assert!(!effects.is_empty(), "it does not end");
            for effect in effects {
                match effect {
                    Effect::RunAgent { run, .. } => {
                        assert!(!feeds(node), "r still runs");
                        let outcome = Outcome::done(code);
                        node.handle(now, Input::AgentFinished { run, outcome });
                    }
                    Effect::End(how) => exit = Some(how),
                    _ => {}
                }
            }
        }
        assert_eq!(feeds(node), stops, "{exit:?}");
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

/// Whether a node is vouched for a moment later, if the ring confirms its view then.
fn vouched(cluster: &mut Cluster, n: u32) -> bool {
    cluster.now += 1;
    let now = cluster.now();
    let node = cluster.nodes.get_mut(&NodeId(n)).expect("it is up");
    node.confirm_view(now);
    node.is_vouched_for(now)
}

fn vouched_without_confirmation(cluster: &Cluster, n: u32) -> bool {
    cluster.nodes[&NodeId(n)].is_vouched_for(cluster.now() + Duration::from_secs(2))
}

#[test]
fn a_node_without_disks_and_network_uses_the_leeway_of_its_disks_and_no_more() {
    let seconds = Duration::from_secs;
    for (leeway_s, vouched_s, needs_more) in [(5, 3, true), (60, 27, false)] {
        let mut cluster = started();
        let disks = DiskTimeouts { watchdog: seconds(5), leeway: seconds(leeway_s) };
        let host = crm_node::SelfFencing { disks: Some(disks), ..Default::default() };
        let node = cluster.nodes.remove(&NodeId(1)).expect("it runs r");
        cluster.nodes.insert(NodeId(1), node.with_self_fencing(host));
        let configured = Input::Configured {
            nodes: names(),
            unnamed: BTreeMap::new(),
            votes: names().keys().map(|id| (*id, 1)).collect(),
            expected_votes: 3,
            votes_only: BTreeSet::new(),
            grace_period: seconds(30),
        };
        cluster.input(NodeId(1), configured);
        assert!(vouched(&mut cluster, 1));

        let after = |s| cluster.nodes[&NodeId(1)].is_vouched_for(cluster.now() + seconds(s));
        assert!(after(vouched_s) && !after(vouched_s + 1), "{leeway_s}");
        assert_eq!(disks.needed_msgwait(seconds(30)).is_some(), needs_more);
    }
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
    assert!(vouched(&mut cluster, 1) && !vouched_without_confirmation(&cluster, 1));
    let seen = vouched_during_fence(&mut cluster);
    assert!(seen.contains(&(false, true)), "{seen:?}");

    cluster.is_sole = false;
    cluster.view(&[1, 2]);
    assert!(!vouched(&mut cluster, 1), "node 3 may have quorum as well");
    cluster.view(&[1]);
    assert!(!vouched(&mut cluster, 1), "it runs r");
    cluster.view(&[3]);
    assert!(vouched(&mut cluster, 3), "it runs nothing, and may not start anything");
}

#[test]
fn the_cluster_does_not_vouch_for_a_leaving_node_that_is_fenced_or_cut_off() {
    let mut cluster = started();
    cluster.input(NodeId(1), Input::Shutdown);
    assert!(vouched(&mut cluster, 1) && !vouched_without_confirmation(&cluster, 1));
    let seen = vouched_during_fence(&mut cluster);
    assert!(seen.contains(&(false, true)), "{seen:?}");
}
