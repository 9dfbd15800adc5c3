//! Questions to the members.

use crm_api::inquiry::{Call, Encoded, HostQuestion, Silence};

use super::*;

fn ask(cluster: &mut Cluster, question: &Question) {
    cluster.replies.clear();
    let who = cib_store::Requester { user: "root".into(), ..cib_store::Requester::default() };
    let request = Request::Inquire(Encoded::of(question));
    cluster.input(NodeId(2), Input::Client { id: 7, who, request });
}

/// For each node, why it is silent.
fn silences(cluster: &mut Cluster) -> Vec<Option<Silence>> {
    match cluster.replies.pop() {
        Some((_, Response::Answers(answers))) => {
            answers.into_iter().map(|(_, answer)| answer.err()).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn call(node: &str, resource: &str, action: &str) -> Question {
    let operation = crm_executor::Operation {
        resource: resource.to_owned(),
        action: action.to_owned(),
        interval_ms: 0,
        timeout_ms: 1000,
        start_delay_ms: 0,
        agent: crm_executor::Agent {
            class: "ocf".into(),
            provider: Some("test".into()),
            name: "Dummy".into(),
        },
        params: Vec::new(),
        tag: String::new(),
    };
    Question::Calls(vec![Call { node: node.to_owned(), operation }])
}

#[test]
fn each_node_answers_or_is_silent_with_a_reason() {
    let question = Question::Host(HostQuestion::default());
    let mut cluster = started();
    ask(&mut cluster, &question);
    cluster.run(cluster.now + 10);
    assert_eq!(silences(&mut cluster), [None, None, None]);

    cluster.crash(3);
    ask(&mut cluster, &question);
    cluster.run(cluster.now + 7000);
    assert_eq!(silences(&mut cluster), [None, None, Some(Silence::Late)]);

    ask(&mut cluster, &question);
    cluster.run(cluster.now + 10);
    cluster.view(&[1, 2]);
    assert_eq!(silences(&mut cluster), [None, None, Some(Silence::Absent)]);
}

#[test]
fn all_members_answer_for_their_logs_and_watchdogs() {
    let mut cluster = started();

    ask(&mut cluster, &Question::Log { span: (0, 9) });
    cluster.run(cluster.now + 10);
    let Some((_, Response::Log(logs))) = cluster.replies.pop() else { panic!("no logs") };
    assert_eq!(Vec::from_iter(logs.iter().map(|log| log.lines.len())), [1, 1, 1]);

    ask(&mut cluster, &Question::Watchdog { test: None });
    cluster.run(cluster.now + 10);
    let Some((_, Response::Watchdogs(states))) = cluster.replies.pop() else { panic!("no states") };
    assert_eq!(states.len(), 3, "all have answered long before the deadline");
}

#[test]
fn only_the_probe_of_a_new_resource_runs_outside_the_scheduler() {
    let mut cluster = started();
    for (resource, action) in
        [("new", "start"), ("new", "survey"), ("r", "monitor"), ("r:0", "monitor")]
    {
        ask(&mut cluster, &call("n1", resource, action));
        let reply = cluster.replies.pop();
        let is_refused = matches!(reply, Some((_, Response::Failed { code: exit::USAGE, .. })));
        assert!(is_refused, "{action} of {resource}: {reply:?}");
    }

    // The test's hosts run no agents for a question, and only the named node is awaited.
    ask(&mut cluster, &call("n1", "new", "monitor"));
    cluster.run(cluster.now + 26_000);
    assert_eq!(silences(&mut cluster), [Some(Silence::Late)]);
}
