use super::*;
use crate::proxied::acknowledgement;

/// Mocks the services of a Pacemaker cluster for the remote node `r1`.
fn answers(service: &str, message: &Doc) -> Vec<Doc> {
    let root = message.root();
    match service {
        "crmd" => {
            let member = |id, name: &str| controller::Member {
                id,
                name: name.into(),
                state: "member".into(),
            };
            let request = controller::Request::read(root).unwrap();
            let answer = match request.command {
                controller::Command::Nodes => {
                    controller::Answer::Nodes(vec![member(2, "n2"), member(1, "n1")])
                }
                _ => controller::Answer::Node {
                    node: member(0, "r1"),
                    is_remote: true,
                    has_quorum: true,
                },
            };
            let (reference, to) = (request.reference, request.sender);
            let reply = controller::Reply { reference, to, from: "n1".into(), answer };
            vec![acknowledgement(0), reply.to_doc()]
        }
        "cib_rw" => {
            let cib = Doc::parse("<cib dc-uuid=\"2\"/>").unwrap();
            vec![cib::Answer::Done { call: 1, result: Ok(Some(cib)) }.to_doc()]
        }
        "attrd" => match attributes::Request::read(root).unwrap() {
            attributes::Request::Query { name, node } => {
                let values = vec![(node.unwrap_or("n1".into()), Some("5".to_owned()))];
                vec![attributes::Values { name: Some(name), values }.to_doc()]
            }
            _ => vec![acknowledgement(0)],
        },
        "stonith-ng" => {
            let done = |target: &str, at_s| fencer::Entry {
                target: target.into(),
                state: fencer::State::Done,
                at_s,
                ..fencer::Entry::default()
            };
            let entries = vec![done("n2", 9), done("n1", 5)];
            vec![fencer::Answer::History { call: 1, entries }.to_doc()]
        }
        _ => panic!("there is no service {service}"),
    }
}

/// Returns the response to a request, and the requests that the services received.
fn play(request: Request) -> (Response, Vec<String>) {
    let (mut inquiry, mut step) = Inquiry::begin(request, None);
    let mut asked = Vec::new();
    loop {
        match step {
            Step::Done(response) => return (response, asked),
            Step::Wait => panic!("nothing more comes"),
            Step::Ask { service, message } => {
                let root = message.root();
                let name = ["attr_host", "crm_task", "cib_op"].iter().find_map(|a| root.attr(a));
                asked.push(format!("{service} {}", name.unwrap_or_default()));
                step = Step::Wait;
                for answer in answers(service, &message) {
                    assert!(matches!(step, Step::Wait), "it asks before it has the answer");
                    step = inquiry.receive(answer.root());
                }
            }
        }
    }
}

#[test]
fn an_agent_learns_the_name_of_the_node_and_the_cluster() {
    let (response, asked) = play(Request::Info);
    let Response::Info(info) = response else { panic!("{response:?}") };
    assert_eq!((info.name.as_str(), info.dc.as_deref(), info.quorate), ("r1", Some("n2"), true));
    assert_eq!(info.nodes[0], (NodeId(1), "n1".to_owned(), true));
    assert_eq!(asked, ["crmd node-info", "crmd list-nodes", "cib_rw cib_query"]);
}

#[test]
fn attributes_without_a_node_are_those_of_the_remote_node() {
    let updates = vec![Update::set("", "a", "1"), Update::set("n1", "b", "1")];
    let (response, asked) = play(Request::UpdateAttributes(updates));
    assert_eq!(response, Response::Done);
    assert_eq!(asked, ["crmd node-info", "attrd r1", "attrd n1"]);
    let (name, node) = (Some("a".to_owned()), Some(String::new()));
    let (response, _) = play(Request::QueryAttributes { name, node });
    assert_eq!(response, Response::Attributes(vec![("a".into(), "r1".into(), "5".into())]));
}

#[test]
fn fencing_history_is_chronological() {
    let (response, _) = play(Request::FencingHistory);
    let Response::Fencing(records) = response else { panic!("{response:?}") };
    let known: Vec<_> = records.iter().map(|(record, at_s)| (&*record.target, *at_s)).collect();
    assert_eq!(known, [("n1", 5), ("n2", 9)]);
}

#[test]
fn unsupported_request_is_rejected_with_a_hint() {
    for request in [
        Request::Subscribe,
        Request::Cib { operation: Operation::Transaction(vec![]), force: false },
        Request::UpdateAttributes(vec![Update {
            utilization: true,
            ..Update::set("n1", "memory", "5")
        }]),
    ] {
        let (response, asked) = play(request);
        let Response::Failed { reason, .. } = response else { panic!("{response:?}") };
        assert!(reason.ends_with("use a cluster node") && asked.is_empty(), "{reason}");
    }
}

#[test]
fn a_refusal_reaches_the_tool() {
    let request = Request::Cib { operation: Operation::Erase, force: false };
    let (mut inquiry, _) = Inquiry::begin(request, None);
    let kind = cib_store::ErrorKind::Denied;
    let answer = cib::Answer::Done { call: 1, result: Err(kind) }.to_doc();
    let step = inquiry.receive(answer.root());
    assert!(
        matches!(&step, Step::Done(Response::Failed { code: 4, reason }) if reason == kind.text()),
        "{step:?}"
    );
    let (mut inquiry, _) = Inquiry::begin(Request::RefreshAttributes, None);
    let step = inquiry.receive(acknowledgement(5).root());
    assert!(matches!(step, Step::Done(Response::Failed { code: 5, .. })), "{step:?}");
}
