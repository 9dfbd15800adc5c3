//! The history names who has asked for each action.

use cib_store::{Operation, Requester, Target};
use crm_attributes::Update;

use super::*;

fn user(name: &str) -> Requester {
    Requester { user: name.into(), client: "tool".into(), ..Requester::default() }
}

fn set(name: &str, value: &str) -> Request {
    Request::UpdateAttributes(vec![Update::set("n1", name, value)])
}

fn fence() -> Request {
    let (target, action) = ("n3".to_owned(), "reboot".to_owned());
    Request::Fence { target, action, timeout_ms: 1000, delay_ms: None, tag: Some("drill".into()) }
}

impl Cluster {
    /// The entries that a request to node 2 adds to the history of each node.
    fn recorded(&mut self, who: Requester, request: Request) -> Vec<String> {
        self.requests.clear();
        self.input(NodeId(2), Input::Client { id: 7, who, request });
        self.run(self.now + 100);

        self.requests.sort_by_key(|(node, _)| *node);
        self.requests.iter().map(|(node, entry)| format!("{node}: {entry}")).collect()
    }
}

#[test]
fn every_member_records_the_author_of_each_action() {
    let secret = Change {
        place: Place::new("r", "passwd").unwrap(),
        value: Some(Secret::new("Sesame4711").unwrap()),
    };
    let grant = Operation::Modify {
        target: Target::Section("status".into()),
        xml: "<status><tickets><ticket_state id='t' granted='true'/></tickets></status>".into(),
        allow_create: true,
        score: false,
    };
    let cases = [
        (fence(), "fence n3 (reboot)"),
        (Request::ConfirmFenced { target: "N3".into() }, "confirm that n3 is down"),
        (
            Request::ForgetResource { node: None, resource: Some("r".into()) },
            "clean up r on all nodes",
        ),
        (set("api_token", "Sesame4711"), "set api_token=**** on n1"),
        (Request::KeepSecret(secret), "set the secret value of parameter passwd of r"),
        (Request::Cib { operation: grant, force: false }, "set granted=true for ticket t"),
        (Request::StopWaitingForCib, "continue without the nodes that may have a newer CIB"),
        (Request::Shutdown, "stop the daemon of n2"),
    ];

    for (request, action) in cases {
        let expected =
            [1, 2, 3].map(|node| format!("{node}: root by tool on n2: asked to {action}"));
        assert_eq!(started().recorded(user("root"), request), expected);
    }
}

#[test]
fn queries_refusals_repeated_values_and_the_attributes_of_agents_are_not_recorded() {
    let mut cluster = started();
    assert_eq!(cluster.recorded(user("root"), set("a", "1")).len(), 3);

    let agent = Requester { may_be_agent: true, ..user("root") };
    let cases = [
        (user("root"), Request::Info),
        (user("ann"), Request::Shutdown),
        (user("root"), set("a", "1")),
        (agent, set("a", "2")),
    ];
    for (who, request) in cases {
        assert_eq!(cluster.recorded(who, request), [""; 0]);
    }
}

#[test]
fn the_fencing_history_names_the_user() {
    let mut cluster = started();
    cluster.recorded(user("ann"), fence());
    cluster.recorded(user("root"), Request::FencingHistory);

    let Some((_, Response::Fencing(history))) = cluster.replies.last() else {
        panic!("no history")
    };
    assert!(history.iter().any(|(record, _)| record.client == "ann via tool.drill"), "{history:?}");
}

#[test]
fn the_person_behind_root_is_named_and_keeps_the_rights_of_root() {
    let mut who = user("root");
    crm_node::attribute_to(&mut who, "ann");

    let expected =
        [1, 2, 3].map(|node| format!("{node}: ann by tool on n2: asked to stop the daemon of n2"));
    assert_eq!(started().recorded(who, Request::Shutdown), expected);
}
