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

#[test]
fn an_emergency_stop_has_the_configured_timeout_but_at_least_a_minute() {
    for (configured, expected) in [("10min", 600_000), ("5s", 60_000)] {
        let mut cluster = started();
        let resource = format!(
            "<primitive id='r' class='lsb' type='x'><operations><op id='o' name='stop' interval='0' \
             timeout='{configured}'/></operations></primitive>"
        );
        cluster.load(1, &resource);
        cluster.run(1000);
        let now = cluster.now();
        let node = cluster.nodes.get_mut(&NodeId(1)).expect("it runs r");
        node.handle(now, Input::Fail { reason: "the ring is stuck".into() });
        let stop = std::iter::from_fn(|| node.poll_effect()).find_map(|effect| match effect {
            Effect::RunAgent { operation, .. } => Some((operation.action, operation.timeout_ms)),
            _ => None,
        });
        assert_eq!(stop, Some(("stop".to_owned(), expected)));
    }
}

#[test]
fn a_node_stays_while_a_program_objects() {
    let mut cluster = started();
    cluster.planner = stop_who_leaves;
    let node = cluster.nodes.remove(&NodeId(3)).expect("it runs");
    cluster.nodes.insert(NodeId(3), node.with_library_clients(true));

    cluster.input(NodeId(3), Input::Shutdown);
    cluster.run(2000);
    cluster.input(NodeId(3), Input::Objections(vec!["DLM has the lockspace gfs".into()]));
    cluster.run(5000);
    let who = cib_store::Requester { user: "root".into(), ..Default::default() };
    cluster.input(NodeId(3), Input::Client { id: 7, who, request: Request::Info });
    let Some((_, Response::Info(info))) = cluster.replies.pop() else { panic!("no answer") };
    assert_eq!(info.detained, [("n3".to_owned(), "DLM has the lockspace gfs".to_owned())]);

    let now = cluster.now();
    let node = cluster.nodes.get_mut(&NodeId(3)).expect("it has stayed");
    node.handle(now, Input::Objections(Vec::new()));
    let mut effects = std::iter::from_fn(|| node.poll_effect());
    assert!(effects.any(|effect| matches!(effect, Effect::End(crm_node::Exit::Left))));
}
