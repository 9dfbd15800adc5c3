//! Graceful shutdown of nodes.

use super::*;

#[test]
fn node_that_cannot_write_the_cib_leaves_gracefully() {
    let mut cluster = started();
    cluster.planner = stop_who_leaves;
    cluster.log.clear();
    let reason = "/cib: no space left on device".to_owned();
    cluster.input(NodeId(3), Input::NotPersisted { reason });
    cluster.run(2000);
    assert_eq!(cluster.log, ["3: cannot write"]);
}

#[test]
fn every_member_reports_a_blocked_shutdown() {
    let mut cluster = started();
    cluster.planner = |_, _| {
        let detained = vec![("n3".into(), "db is blocked".into())];
        Transition { detained, ..plan(vec![]) }
    };
    cluster.input(NodeId(3), Input::Shutdown);
    cluster.run(1000);
    for n in 1..=3 {
        let who = cib_store::Requester { user: "root".into(), ..Default::default() };
        cluster.input(NodeId(n), Input::Client { id: 7, who, request: Request::Info });
        let Some((_, Response::Info(info))) = cluster.replies.pop() else { panic!("no answer") };
        assert_eq!(info.detained, [("n3".to_owned(), "db is blocked".to_owned())]);
    }
}
