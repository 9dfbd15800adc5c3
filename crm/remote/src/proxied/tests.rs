use cib_store::{ErrorKind, Operation, Target};
use cib_xml::Style;
use crm_api::{Info, Request, Response};
use crm_attributes::{Change, Dampening, Update};

use super::*;

fn doc(text: &str) -> Doc {
    Doc::parse(text).unwrap()
}

fn text(doc: &Doc) -> String {
    doc.root().to_xml(Style::Compact)
}

#[test]
fn parses_attrd_updater_requests() {
    let sent =
        doc("<create_attrd_op t='attrd' src='attrd_updater' attr_name='ping' task='update' \
         attr_value='100' attr_dampening='5s' attr_is_remote='1' attr_is_private='0'/>");
    let read = attributes::Request::read(sent.root()).unwrap();
    let update = Update { dampening: Dampening::Initial(5000), ..Update::set("", "ping", "100") };
    assert_eq!(read, attributes::Request::Update { update, pattern: None, is_remote: true });
    let sent = doc("<create_attrd_op t='attrd' task='update' attr_regex='^x' attr_host='r1'/>");
    let attributes::Request::Update { update, pattern, .. } =
        attributes::Request::read(sent.root()).unwrap()
    else {
        panic!("it is an update")
    };
    assert_eq!((update.change, pattern.as_deref()), (Change::Delete, Some("^x")));
}

#[test]
fn only_a_rejection_is_treated_as_an_error() {
    for (text, status) in [
        ("<ack function='attrd_client_update' line='1' status='112'/>", Some(0)),
        ("<ack function='crmd_remote_proxy_cb' line='1'/>", Some(0)),
        ("<ack status='65'/>", Some(65)),
        ("<nack function='x' rc='-11'/>", Some(1)),
        ("<cib-reply/>", None),
    ] {
        assert_eq!(acknowledged(doc(text).root()), status, "{text}");
    }
}

#[test]
fn attribute_requests_round_trip() {
    let update = |change, dampening| attributes::Request::Update {
        update: Update {
            dampening,
            private: true,
            set: Some("s".into()),
            ..Update::new("r1", "a", change)
        },
        pattern: None,
        is_remote: true,
    };
    let text = |text: &str| text.to_owned();
    for request in [
        update(Change::Set(text("1")), Dampening::Keep),
        update(Change::Add(1), Dampening::Initial(300)),
        update(Change::Add(-5), Dampening::Set(2000)),
        update(Change::Delete, Dampening::Keep),
        update(Change::Keep, Dampening::Set(0)),
        attributes::Request::ClearFailures {
            node: text("r1"),
            resource: text("web"),
            operation: text("monitor"),
            interval: text("10s"),
        },
        attributes::Request::Forget { node: text("r1") },
        attributes::Request::Query { name: text("a"), node: None },
        attributes::Request::Refresh,
    ] {
        let sent = request.to_doc();
        assert_eq!(attributes::Request::read(sent.root()), Ok(request));
    }
    let values = attributes::Values {
        name: Some("a".into()),
        values: vec![("r1".into(), Some("1".into())), ("r2".into(), None)],
    };
    assert_eq!(attributes::Values::read(values.to_doc().root()), Ok(values));
    assert!(attributes::Values::read(acknowledgement(0).root()).is_err());
}

#[test]
fn parses_cibadmin_requests() {
    let sent =
        doc("<cib_command __name__='cib_command' t='cib' cib_async_id='x' cib_op='cib_modify' \
         cib_section='nodes' cib_callid='2' cib_callopt='4104'><cib_calldata><node id='1'/>\
         </cib_calldata></cib_command>");
    let cib::Request::Call(call) = cib::Request::read(sent.root()).unwrap() else {
        panic!("it is a change")
    };
    assert_eq!((call.id, call.force, call.is_synchronous), (2, false, true));
    let target = Target::Section("nodes".into());
    let xml = "<node id=\"1\"/>".into();
    assert_eq!(call.operation, Operation::Modify { target, xml, allow_create: true, score: true });
    // A dry run must not be executed as a real change.
    let trial = doc("<cib_command t='cib' cib_op='cib_erase' cib_callopt='4608'/>");
    assert!(cib::Request::read(trial.root()).is_err());
}

#[test]
fn cib_operations_round_trip() {
    let xpath = || Target::XPath("//node[@id=\"1\"]".into());
    let xml = || "<node id=\"1\"/>".to_owned();
    let section = || Target::Section("nodes".into());
    for operation in [
        Operation::query_all(),
        Operation::Query { target: xpath(), no_children: true, paths: true },
        Operation::Create { target: section(), xml: xml() },
        Operation::Modify { target: section(), xml: xml(), allow_create: false, score: true },
        Operation::Delete { target: section(), xml: Some(xml()) },
        Operation::Delete { target: xpath(), xml: None },
        Operation::DeleteAll { xpath: "//x".into() },
        Operation::Replace { target: Target::Whole, xml: xml() },
        Operation::Erase,
        Operation::BumpEpoch,
        Operation::Upgrade { max: None },
    ] {
        let call = cib::Call {
            id: 7,
            operation,
            force: true,
            is_synchronous: true,
            discards_answer: false,
        };
        let request = cib::Request::Call(call);
        assert_eq!(cib::Request::read(request.to_doc().unwrap().root()), Ok(request));
    }
    let call = cib::Call {
        id: 1,
        operation: Operation::Transaction(vec![]),
        force: false,
        is_synchronous: true,
        discards_answer: false,
    };
    assert!(cib::Request::Call(call).to_doc().unwrap_err().contains("on a cluster node"));
}

#[test]
fn errors_round_trip_with_pacemakers_codes() {
    for (kind, number) in [
        (ErrorKind::NoSuchItem, -6),
        (ErrorKind::Denied, -13),
        (ErrorKind::SchemaInvalid, -203),
        (ErrorKind::NoQuorum, -202),
    ] {
        let answer = cib::Answer::Done { call: 1, result: Err(kind) }.to_doc();
        assert_eq!(answer.root().attr("cib_rc"), Some(number.to_string().as_str()));
        let Ok(cib::Answer::Done { result, .. }) = cib::Answer::read(answer.root()) else {
            panic!("it is an answer")
        };
        assert_eq!(result.err(), Some(kind));
    }
    let found = cib::Answer::Done { call: 3, result: Ok(Some(doc("<nodes/>"))) }.to_doc();
    let Ok(cib::Answer::Done { call: 3, result: Ok(Some(found)) }) =
        cib::Answer::read(found.root())
    else {
        panic!("it has what was found")
    };
    assert_eq!(text(&found), "<nodes/>");
}

#[test]
fn parses_controller_node_info() {
    let reply = doc("<create_reply_adv origin='x' t='crmd' version='3.16.2' subt='response' \
         reference='1' crm_task='node-info' crm_sys_to='s' crm_sys_from='crmd' src='n1'><crm_xml>\
         <node crm_subsystem='crmd' have-quorum='true' id='r1' uname='r1' crmd='member' \
         remote_node='true'/></crm_xml></create_reply_adv>");
    let reply = controller::Reply::read(reply.root()).unwrap();
    let controller::Answer::Node { node, is_remote, has_quorum } = reply.answer else {
        panic!("it is about a node")
    };
    assert_eq!((node.id, node.name.as_str(), is_remote, has_quorum), (0, "r1", true, true));
}

#[test]
fn controller_messages_round_trip() {
    use controller::{Answer, Command, Member, Reply, Request};
    let text = |text: &str| text.to_owned();
    for command in [
        Command::Hello,
        Command::Node { id: 0, name: None },
        Command::Node { id: 2, name: Some(text("n2")) },
        Command::Nodes,
        Command::Ping { node: None },
        Command::Ping { node: Some(text("n2")) },
    ] {
        let request = Request { reference: text("7"), sender: text("crm_node"), command };
        assert_eq!(Request::read(request.to_doc().root()), Ok(request));
    }
    let node = Member { id: 1, name: text("n1"), state: text("member") };
    for answer in [
        Answer::Node { node: node.clone(), is_remote: false, has_quorum: true },
        Answer::Node { node: Member::default(), is_remote: false, has_quorum: false },
        Answer::Nodes(vec![node]),
        Answer::State { state: text("S_IDLE") },
    ] {
        let reply = Reply { reference: text("7"), to: text("x"), from: text("n1"), answer };
        assert_eq!(Reply::read(reply.to_doc().root()), Ok(reply));
    }
}

#[test]
fn fencing_history_round_trips() {
    let text = |text: &str| text.to_owned();
    for request in [
        fencer::Request::Register { client: text("crm_mon") },
        fencer::Request::Notify { kind: text("st_notify_fence"), is_on: true },
        fencer::Request::Notify { kind: text("st_notify_fence"), is_on: false },
        fencer::Request::History { call: 3, target: Some(text("n1")) },
        fencer::Request::Forget { call: 3, target: None },
    ] {
        assert_eq!(fencer::Request::read(request.to_doc().root()), Ok(request));
    }
    let failed = fencer::Entry {
        target: text("n1"),
        action: text("reboot"),
        origin: text("n2"),
        client: text("pacemaker-controld"),
        executor: text("n3"),
        state: fencer::State::Failed,
        at_s: 7,
        reason: text("no device"),
    };
    for answer in [
        fencer::Answer::Registered { token: text("t") },
        fencer::Answer::History { call: 3, entries: vec![failed] },
        fencer::Answer::History { call: 4, entries: vec![] },
    ] {
        assert_eq!(fencer::Answer::read(answer.to_doc().root()), Ok(answer));
    }
}

#[test]
fn tunnelled_frames_round_trip_and_garbage_is_rejected() {
    let frame: Vec<u8> = (0..=255).collect();
    assert_eq!(own::unwrap(own::wrap(&frame).root()), Some(frame));
    assert_eq!(own::unwrap(own::wrap(&[]).root()), Some(vec![]));
    for nonsense in
        ["<systole_frame>abc</systole_frame>", "<systole_frame>gg</systole_frame>", "<a/>"]
    {
        assert_eq!(own::unwrap(doc(nonsense).root()), None, "{nonsense}");
    }
}

#[test]
fn proxied_requests_refer_to_the_remote_node() {
    let updates = vec![Update::set("", "a", "1"), Update::set("n1", "a", "1")];
    let Ok(Request::UpdateAttributes(updates)) =
        own::from_node(Request::UpdateAttributes(updates), "r1")
    else {
        panic!("it can be carried out")
    };
    assert_eq!((updates[0].node.as_str(), updates[1].node.as_str()), ("r1", "n1"));
    let info = Info { name: "n1".into(), ..Info::default() };
    let Response::Info(info) = own::to_node(Response::Info(Box::new(info)), "r1") else {
        panic!("it is the same response")
    };
    assert_eq!(info.name, "r1");
    assert!(own::from_node(Request::Shutdown, "r1").is_err(), "that would end the cluster node");
    let forgets = Request::ClearFencingHistory { target: None };
    assert_eq!(own::from_node(forgets.clone(), "r1"), Ok(forgets), "it is the cluster's");
}
