//! Nodes that are removed from `corosync.conf`.

use super::*;

/// Nodes 1 and 2 adopt a configuration without node 3.
pub(super) fn remove_third(cluster: &mut Cluster) {
    for n in [1, 2] {
        let mut nodes = names();
        nodes.remove(&NodeId(3));
        let configured = Input::Configured {
            votes: nodes.keys().map(|id| (*id, 1)).collect(),
            nodes,
            unnamed: BTreeMap::new(),
            expected_votes: 2,
            votes_only: BTreeSet::new(),
            grace_period: Duration::ZERO,
        };
        cluster.input(NodeId(n), configured);
    }
    let until = cluster.now + 100;
    cluster.run(until);
}

/// Whether the CIB has anything about node 3.
pub(super) fn has_third(cluster: &Cluster) -> bool {
    let is_node = |n: &cib_xml::Node<'_>| ["node", "node_state"].contains(&n.name());
    cluster.cib(1).descendants().any(|n| is_node(&n) && n.attr("id") == Some("3"))
}

/// Corosync allows this removal; with our ring, it can race with the loss of the node.
#[test]
fn a_node_that_is_removed_while_it_runs_is_fenced_before_it_is_forgotten() {
    let mut cluster = started();
    cluster.log.clear();
    remove_third(&mut cluster);
    assert!(has_third(&cluster), "it is a member");
    cluster.fence_works = false;
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(10_000);
    assert!(has_third(&cluster), "it may still run");
    assert!(cluster.log.iter().all(|line| line.contains("fence")), "{:?}", cluster.log);
    cluster.fence_works = true;
    cluster.run(60_000);
    assert!(cluster.log.iter().any(|line| line == "2: r_start"), "{:?}", cluster.log);
    assert!(!has_third(&cluster));
}

#[test]
fn a_node_that_was_stopped_is_forgotten_when_it_is_removed() {
    let mut cluster = started();
    cluster.planner = stop_who_leaves;
    cluster.log.clear();
    cluster.input(NodeId(3), Input::Shutdown);
    cluster.run(1000);
    assert_eq!(cluster.log, ["3: leaves"]);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(2000);
    assert!(has_third(&cluster), "it may return");
    remove_third(&mut cluster);
    assert!(!has_third(&cluster));
}

/// The node may have kept running while all others restarted.
#[test]
fn unseen_removed_node_is_forgotten_only_by_an_operator() {
    let mut cluster = Cluster::new(planner);
    cluster.view(&[1, 2]);
    cluster.run(100);
    remove_third(&mut cluster);
    assert!(has_third(&cluster));
    let xpath = "/cib/configuration/nodes/node[@id='3']".to_owned();
    cluster.input(NodeId(2), root(cib_store::Operation::DeleteAll { xpath }));
    cluster.run(300);
    assert!(!has_third(&cluster));
}

#[test]
fn an_abandoned_node_is_forgotten_without_a_fence_and_also_in_a_restored_configuration() {
    let mut cluster = started();
    cluster.fence_works = false;
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(10_000);
    assert!(has_third(&cluster));

    for n in [1, 2] {
        cluster.input(NodeId(n), Input::Abandoned(vec![NodeId(3)]));
    }
    remove_third(&mut cluster);
    assert!(!has_third(&cluster));

    let target = cib_store::Target::Section("nodes".to_owned());
    let xml = "<node id='3' uname='n3'/>".to_owned();
    cluster.input(NodeId(2), root(cib_store::Operation::Create { target, xml }));
    let until = cluster.now + 300;
    cluster.run(until);
    assert!(!has_third(&cluster));
}
