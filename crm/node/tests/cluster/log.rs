//! Cluster-wide log queries.

use crm_api::{LogLine, NodeLog};

use super::*;

/// A node's mock log, for any time range.
pub(super) fn of(node: NodeId) -> NodeLog {
    let line = LogLine { at_ms: 5, level: "info".into(), text: format!("said by {node}") };
    NodeLog { lines: vec![line], ..NodeLog::default() }
}

/// A user of node 2 asks for everything from this time on.
pub(super) fn ask(cluster: &mut Cluster, user: &str, from_ms: u64) {
    let who = cib_store::Requester { user: user.into(), ..cib_store::Requester::default() };
    let request = Request::Log { from_ms, to_ms: 9 };
    cluster.input(NodeId(2), Input::Client { id: 7, who, request });
}

/// Returns each node's log, or the reason why it is unavailable.
fn answers(cluster: &mut Cluster) -> Vec<String> {
    let told = |log: NodeLog| {
        let text = log.lacks.or_else(|| Some(log.lines.first()?.text.clone()));
        format!("{}: {}", log.node, text.unwrap_or_default())
    };
    let replies = cluster.replies.drain(..).flat_map(|(_, response)| match response {
        Response::Log(logs) => logs,
        other => panic!("{other:?}"),
    });
    replies.map(told).collect()
}

#[test]
fn log_query_returns_the_logs_of_all_members() {
    let mut cluster = started();
    cluster.replies.clear();
    ask(&mut cluster, "root", 1);
    cluster.run(201);
    assert_eq!(answers(&mut cluster), ["n1: said by 1", "n2: said by 2", "n3: said by 3"]);
}

#[test]
fn unresponsive_member_is_listed_after_the_timeout() {
    let mut cluster = started();
    cluster.replies.clear();
    cluster.crash(3);
    ask(&mut cluster, "root", 1);
    cluster.run(2_000);
    assert!(cluster.replies.is_empty(), "{:?}", cluster.replies);
    cluster.run(4_000);
    assert_eq!(
        answers(&mut cluster),
        ["n1: said by 1", "n2: said by 2", "n3: the node did not respond"]
    );
}

#[test]
fn a_node_that_has_left_the_cluster_still_answers_in_time() {
    let mut cluster = started();
    cluster.replies.clear();
    ask(&mut cluster, "root", 1);
    cluster.input(NodeId(2), Input::Fail { reason: "the ring is stuck".into() });
    cluster.run(4_000);
    let told = ["n1: the node did not respond", "n2: said by 2", "n3: the node did not respond"];
    assert_eq!(answers(&mut cluster), told);
}

#[test]
fn log_queries_are_rate_limited() {
    let mut cluster = started();
    cluster.replies.clear();
    // Requests for the same time range share one query.
    (0..20).for_each(|_| ask(&mut cluster, "root", 0));
    (1..8).for_each(|from_ms| ask(&mut cluster, "root", from_ms));
    cluster.run(300);
    assert_eq!(answers(&mut cluster).len(), 27 * 3);
    // All queries have been answered, but the rate limit still applies.
    ask(&mut cluster, "root", 8);
    let refused = cluster.replies.pop();
    let is_busy = matches!(refused, Some((_, Response::Failed { code: exit::BUSY, .. })));
    assert!(is_busy, "{refused:?}");
    ask(&mut cluster, "root", 0);
    assert_eq!(answers(&mut cluster).len(), 3, "the answers are still there");
    assert!(cluster.rings.values().all(VecDeque::is_empty), "the members are asked again");
    cluster.run(4_000);
    ask(&mut cluster, "root", 8);
    cluster.run(4_100);
    assert_eq!(answers(&mut cluster).len(), 3);
}
