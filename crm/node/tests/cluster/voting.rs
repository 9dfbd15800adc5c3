//! Vote-only nodes.

use super::removal::{has_third, remove_third};
use super::*;

/// Starts `r` on node 2.
fn start(cib: &cib_xml::Doc, _plan: u32) -> Transition {
    match op_count(cib, "start") == 0 && cib.root().find_id("r").is_some() {
        true => plan(vec![(action(1, ActionKind::Resource, "start", 2), vec![])]),
        false => plan(vec![]),
    }
}

/// Three nodes and a resource; node `voter` is vote-only.
fn with_voter(voter: u32) -> Cluster {
    let mut cluster = Cluster::new(start);
    cluster.votes_only = [NodeId(voter)].into();
    (1..=3).for_each(|n| cluster.boot(n));
    cluster.view(&[1, 2, 3]);
    cluster.run(100);
    cluster.load(2, RESOURCES);
    cluster.run(200);
    cluster
}

/// Makes `nodes` adopt a configuration with these vote-only nodes.
fn configure(cluster: &mut Cluster, nodes: &[u32], votes_only: &[u32]) {
    cluster.votes_only = votes_only.iter().copied().map(NodeId).collect();
    for n in nodes {
        let configured = Input::Configured {
            nodes: names(),
            unnamed: BTreeMap::new(),
            votes: names().keys().map(|id| (*id, 1)).collect(),
            expected_votes: 3,
            votes_only: cluster.votes_only.clone(),
            grace_period: Duration::ZERO,
        };
        cluster.input(NodeId(*n), configured);
    }
}

#[test]
fn vote_only_node_is_hidden_from_the_other_members() {
    let mut cluster = with_voter(1);
    let is_known = |cluster: &Cluster| {
        let kinds = ["node", "node_state"];
        let mut nodes = cluster.cib(3).descendants().filter(|n| kinds.contains(&n.name()));
        nodes.any(|n| n.attr("id") == Some("1"))
    };
    assert_eq!(cluster.log, ["2: r_start"]);
    assert_eq!(cluster.cib(3).attr("dc-uuid"), Some("2"));
    assert!(!is_known(&cluster));
    cluster.crash(1);
    cluster.view(&[2, 3]);
    cluster.run(400);
    assert!(!is_known(&cluster), "so nobody fences it");
    assert_eq!(cluster.log.len(), 1, "{:?}", cluster.log);
}

const ALERTS: &str =
    "<alerts><alert id='a' path='/told'><select><select_nodes/></select></alert></alerts>";

/// Without its vote, the next loss may cost the quorum.
#[test]
fn vote_only_node_loss_and_return_raise_alerts() {
    let mut cluster = with_voter(3);
    let target = cib_store::Target::Section("configuration".into());
    cluster.input(NodeId(1), root(cib_store::Operation::Create { target, xml: ALERTS.into() }));
    cluster.run(300);
    cluster.log.clear();
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(400);
    assert_eq!(cluster.log, ["1: calls /told", "2: calls /told"]);
    // Gaining or losing quorum does not change the state of any node.
    cluster.view(&[1, 2]);
    cluster.run(500);
    assert_eq!(cluster.log.len(), 2, "{:?}", cluster.log);
    cluster.boot(3);
    cluster.view(&[1, 2, 3]);
    cluster.run(600);
    assert_eq!(cluster.log[2..], ["1: calls /told", "2: calls /told"]);
}

#[test]
fn vote_only_node_is_hidden_when_nodes_have_only_addresses() {
    let mut cluster = Cluster::new(start);
    cluster.hosts = Some(["alpha", "beta", "gamma"]);
    cluster.votes_only = [NodeId(3)].into();
    (1..=3).for_each(|n| cluster.boot(n));
    for until in [100, 200] {
        cluster.view(&[1, 2, 3]);
        cluster.run(until);
        let names: Vec<&String> = cluster.nodes[&NodeId(1)].names().values().collect();
        assert_eq!(names, ["alpha", "beta"]);
        assert!(!has_third(&cluster) && cluster.cib(2).attr("dc-uuid") == Some("1"));
    }
}

#[test]
fn vote_only_node_reports_its_role_and_leaves_immediately() {
    let mut cluster = with_voter(3);
    cluster.replies.clear();
    cluster.input(NodeId(3), root(cib_store::Operation::query_all()));
    let reason = failure(&cluster.replies[0].1);
    assert!(reason.contains("vote-only node"), "{reason}");
    cluster.log.clear();
    cluster.input(NodeId(3), Input::Shutdown);
    assert_eq!(cluster.log, ["3: leaves"]);
}

/// The node has the old `corosync.conf`, and would otherwise become the DC.
#[test]
fn misconfigured_vote_only_node_is_notified_before_it_can_act() {
    let mut cluster = Cluster::new(start);
    cluster.votes_only = [NodeId(1)].into();
    [2, 3].into_iter().for_each(|n| cluster.boot(n));
    cluster.view(&[1, 2, 3]);
    cluster.run(100);
    assert!(cluster.nodes[&NodeId(1)].only_votes());
    assert_eq!(cluster.cib(1).attr("dc-uuid"), None);
    assert_eq!(cluster.cib(2).attr("dc-uuid"), Some("2"));
}

#[test]
fn node_notified_as_vote_only_stops_its_resources_and_leaves() {
    let mut cluster = started();
    cluster.log.clear();
    cluster.votes_only = [NodeId(1)].into();
    for n in [2, 3] {
        cluster.crash(n);
        cluster.boot(n);
    }
    cluster.view(&[1, 2, 3]);
    cluster.run(300);
    assert_eq!(cluster.log, ["1: leaves the ring", "1: r_stop"]);
}

#[test]
fn converted_vote_only_node_is_forgotten_once_it_runs_nothing() {
    let mut cluster = Cluster::new(planner);
    cluster.view(&[1, 2]);
    cluster.run(100);
    configure(&mut cluster, &[1, 2], &[3]);
    cluster.view(&[1, 2]);
    cluster.run(200);
    assert!(has_third(&cluster), "nobody has seen it, so something may run there");
    cluster.boot(3);
    cluster.view(&[1, 2, 3]);
    cluster.run(300);
    assert!(!has_third(&cluster));
}

/// Happens when an older configuration is restored. The node would otherwise be fenced as unseen.
#[test]
fn vote_only_node_is_removed_from_the_cib_again() {
    let mut cluster = with_voter(3);
    // This also applies to a node that is added at runtime.
    remove_third(&mut cluster);
    configure(&mut cluster, &[1, 2], &[3]);
    let operation = cib_store::Operation::Modify {
        target: cib_store::Target::Section("nodes".into()),
        xml: "<nodes><node id='3' uname='n3'/></nodes>".into(),
        allow_create: true,
        score: false,
    };
    cluster.replies.clear();
    cluster.input(NodeId(2), root(operation));
    cluster.run(600);
    assert!(matches!(cluster.replies[..], [(_, Response::Cib(_))]), "{:?}", cluster.replies);
    assert!(!has_third(&cluster));
    let epoch = |cluster: &Cluster| cluster.cib(1).attr("epoch").map(str::to_owned);
    let before = epoch(&cluster);
    cluster.run(1000);
    assert_eq!(epoch(&cluster), before, "and that is all");
}

#[test]
fn vote_only_node_joins_once_configured_as_a_full_member() {
    let mut cluster = with_voter(3);
    assert!(cluster.cib(3).find_id("r").is_none());
    configure(&mut cluster, &[1, 2, 3], &[]);
    cluster.view(&[1, 2, 3]);
    cluster.run(400);
    assert!(cluster.nodes.values().all(Node::is_synced));
    assert!(has_third(&cluster) && cluster.cib(3).find_id("r").is_some());
}
