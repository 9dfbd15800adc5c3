use super::*;

fn execution() -> Execution {
    Execution {
        resource: "web".into(),
        action: "start".into(),
        tag: "17".into(),
        timeout_ms: 20_000,
        params: vec![("port".into(), "80".into()), ("0x".into(), "a<b".into())],
        notify_origin_only: true,
        ..Execution::default()
    }
}

fn resource() -> Resource {
    let provider = Some("heartbeat".into());
    Resource { id: "web".into(), class: "ocf".into(), provider, agent: "apache".into() }
}

#[test]
fn execute_request_matches_pacemakers_format() {
    let command = Command::Execute(execution());
    let request = Request { id: 3, token: "abc".into(), command };
    let expected = "<lrmd_command t=\"lrmd\" lrmd_async_id=\"abc\" lrmd_op=\"lrmd_rsc_exec\" \
        lrmd_timeout=\"20000\" lrmd_callopt=\"2\" lrmd_remote_msg_id=\"3\" \
        lrmd_remote_msg_type=\"request\"><lrmd_calldata><lrmd_rsc lrmd_rsc_id=\"web\" \
        lrmd_rsc_action=\"start\" lrmd_rsc_userdata_str=\"17\" lrmd_rsc_interval=\"0\" \
        lrmd_timeout=\"20000\" lrmd_rsc_start_delay=\"0\"><attributes port=\"80\"><param \
        name=\"0x\" value=\"a&lt;b\"/></attributes></lrmd_rsc></lrmd_calldata></lrmd_command>";
    assert_eq!(request.to_xml(), expected);
}

#[test]
fn parses_a_pacemaker_result() {
    let text = "<lrmd_notify lrmd_origin=\"send_cmd_complete_notify\" lrmd_timeout=\"20000\" \
        lrmd_rsc_interval=\"0\" lrmd_rsc_start_delay=\"0\" lrmd_exec_rc=\"5\" \
        lrmd_exec_op_status=\"7\" lrmd_callid=\"9\" lrmd_rsc_deleted=\"0\" lrmd_run_time=\"12\" \
        lrmd_rcchange_time=\"12\" lrmd_exec_time=\"40\" lrmd_queue_time=\"1\" \
        lrmd_op=\"lrmd_rsc_exec\" lrmd_rsc_id=\"web\" lrmd_rsc_action=\"start\" \
        lrmd_rsc_userdata_str=\"17\" lrmd_rsc_exit_reason=\"no binary\" lrmd_remote_msg_id=\"0\" \
        lrmd_remote_msg_type=\"notify\"><attributes port=\"80\"/></lrmd_notify>";
    let Ok(Answer::Notice(Notice::Finished(finished))) = Answer::parse(text) else {
        panic!("it is not read as a result")
    };
    assert_eq!((finished.code, finished.status, finished.call), (5, 7, 9));
    assert_eq!((finished.reason.as_str(), finished.output.as_str()), ("no binary", ""));
    assert_eq!(finished.operation.tag, "17");
    assert_eq!(finished.operation.params, [("port".to_owned(), "80".to_owned())]);
}

#[test]
fn missing_protocol_version_defaults_to_the_oldest() {
    let text = "<lrmd_reply lrmd_op=\"register\" lrmd_clientid=\"t\" lrmd_rc=\"0\" \
                lrmd_remote_msg_id=\"1\" lrmd_remote_msg_type=\"reply\"/>";
    let Ok(Answer::Reply(Reply { body: Body::Registered { protocol, .. }, .. })) =
        Answer::parse(text)
    else {
        panic!("it is the answer to a registration")
    };
    assert_eq!(protocol, "1.0");
}

#[test]
fn requests_round_trip() {
    let message = Doc::parse("<attrd_update task=\"update\"/>").unwrap();
    let text = |text: &str| text.to_owned();
    let commands = [
        Command::Register { client: text("a"), protocol: text("1.1"), serves_tools: true },
        Command::RegisterResource(resource()),
        Command::ResourceInfo { resource: text("web") },
        Command::UnregisterResource { resource: text("web") },
        Command::Execute(execution()),
        Command::Cancel { resource: text("web"), action: text("monitor"), interval_ms: 5000 },
        Command::Poke,
        Command::CheckWatchdog { timeout: Some(text("10s")) },
        Command::Alert(Alert {
            id: text("mail"),
            path: text("/bin/mail"),
            timeout_ms: 30_000,
            params: vec![(text("CRM_alert_kind"), text("node"))],
        }),
        Command::Proxied(Proxied::Response { session: text("s"), id: 4, message: message.clone() }),
        Command::Proxied(Proxied::Event { session: text("s"), message }),
        Command::Proxied(Proxied::Destroy { session: text("s") }),
        Command::Proxied(Proxied::ShutdownAck),
        Command::Proxied(Proxied::ShutdownNack),
        Command::Unknown { operation: text("lrmd_new") },
    ];
    for command in commands {
        let sent = Request { id: 1, token: text("t"), command };
        let read = Request::parse(&sent.to_xml()).unwrap();
        assert_eq!(read.to_xml(), sent.to_xml());
        let same_kind = std::mem::discriminant(&read.command);
        assert_eq!(same_kind, std::mem::discriminant(&sent.command), "{sent:?}");
    }
}

#[test]
fn answers_round_trip() {
    let reply = |body| Answer::Reply(Reply { to: 2, call: 9, result: -71, body });
    let message = Doc::new("cib_command");
    let (session, client, user) = ("s".to_owned(), "cibadmin".to_owned(), "root".to_owned());
    let answers = [
        reply(Body::Empty),
        reply(Body::Text(r#"{"Failed":"<a>\n"}"#.to_owned())),
        reply(Body::Resource(resource())),
        reply(Body::Registered {
            token: "t".into(),
            protocol: "1.2".into(),
            uptime_s: Some(5),
            start_state: Some("standby".into()),
        }),
        Answer::Notice(Notice::Finished(Box::new(Finished {
            // This flag is only part of the request.
            operation: Execution { notify_origin_only: false, ..execution() },
            code: 1,
            output: "a\nb".into(),
            ..Finished::default()
        }))),
        Answer::Notice(Notice::Poked),
        Answer::Notice(Notice::NewClient),
        Answer::Notice(Notice::Resource { id: "web".into(), is_registered: true, result: 0 }),
        Answer::Notice(Notice::Resource { id: "web".into(), is_registered: false, result: 0 }),
        Answer::Notice(Notice::Proxied(Box::new(Proxied::New {
            session: session.clone(),
            service: "cib_rw".into(),
        }))),
        Answer::Notice(Notice::Proxied(Box::new(Proxied::Request {
            session,
            id: 3,
            flags: 0x300,
            client,
            user,
            message,
        }))),
        Answer::Notice(Notice::Proxied(Box::new(Proxied::ShutdownRequest))),
        Answer::Notice(Notice::Unknown { operation: "lrmd_new".into() }),
    ];
    for sent in answers {
        let read = Answer::parse(&sent.to_xml()).unwrap();
        assert_eq!(read.to_xml(), sent.to_xml());
        let kind = |answer: &Answer| match answer {
            Answer::Reply(reply) => (None, Some(std::mem::discriminant(&reply.body))),
            Answer::Notice(notice) => (Some(std::mem::discriminant(notice)), None),
        };
        assert_eq!(kind(&read), kind(&sent), "{sent:?}");
    }
}

#[test]
fn error_names_the_missing_attribute() {
    for (text, expected) in [
        ("<a>", "the peer sent a message that is not XML (line 1, column 4: "),
        ("<a/>", "the peer sent a message <a> without a valid lrmd_remote_msg_type"),
        (
            "<a lrmd_remote_msg_type='reply' lrmd_remote_msg_id='1' lrmd_rc='x'/>",
            "the peer sent a message <a> without a valid lrmd_rc",
        ),
        (
            "<lrmd_ipc_proxy lrmd_remote_msg_type='notify' lrmd_ipc_op='event' \
              lrmd_ipc_session='1'><lrmd_ipc_msg/></lrmd_ipc_proxy>",
            "the peer sent a message <lrmd_ipc_proxy> without a valid lrmd_ipc_msg",
        ),
    ] {
        let error = Answer::parse(text).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

/// As Pacemaker 2.1.5 sends it.
#[test]
fn parses_a_result_with_unescaped_agent_output() {
    let text = "<lrmd_notify lrmd_timeout=\"20000\" lrmd_rsc_interval=\"0\" lrmd_exec_rc=\"1\" \
                lrmd_exec_op_status=\"0\" lrmd_callid=\"9\" lrmd_op=\"lrmd_rsc_exec\" \
                lrmd_rsc_id=\"web\" lrmd_rsc_action=\"start\" lrmd_rsc_userdata_str=\"17\" \
                lrmd_rsc_exit_reason=\"für \"web\" & mehr\" lrmd_remote_msg_id=\"0\" \
                lrmd_remote_msg_type=\"notify\"/>";
    let Ok(Answer::Notice(Notice::Finished(finished))) = Answer::parse(text) else {
        panic!("it is a result");
    };
    assert_eq!((finished.code, finished.operation.tag.as_str()), (1, "17"));
    assert_eq!(finished.reason, "");
}
