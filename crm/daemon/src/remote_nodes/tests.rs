use std::path::Path;

use crm_executor::{Agent, Suspect};
use crm_remote::message::{Answer, Body, Command, Finished, Notice, Reply, Request};
use crm_tls::Connection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::*;
use crate::ipc;

const LIMIT: u32 = 1 << 20;

fn environment(directory: &tempfile::TempDir, key: &str) -> Environment {
    let file = directory.path().join(key);
    std::fs::write(&file, key.repeat(64)).unwrap();
    let mut environment = Environment::default();
    environment.set("PCMK_authkey_location", &file.to_string_lossy());
    environment
}

fn access(directory: &tempfile::TempDir, key: &str) -> Access {
    Access::new(&environment(directory, key))
}

fn cluster(directory: &tempfile::TempDir) -> (RemoteNodes, mpsc::Receiver<Input>) {
    let (inputs, receiver) = crm_runner::input_channel();
    let worker = FileWorker::start().unwrap();
    let (_requests, remote) = ipc::listen(&directory.path().join("socket"), "login").unwrap();
    let secrets = Secrets::new(Path::new("/nowhere"));
    (
        RemoteNodes::new(
            inputs,
            &environment(directory, "ours"),
            secrets,
            worker,
            remote.ipc_context.clone(),
        ),
        receiver,
    )
}

fn operation(resource: &str, action: &str, port: u16) -> Operation {
    Operation {
        resource: resource.to_owned(),
        action: action.to_owned(),
        interval_ms: if action == "monitor" { 10_000 } else { 0 },
        timeout_ms: 1100,
        start_delay_ms: 0,
        agent: Agent {
            class: "ocf".to_owned(),
            provider: Some("pacemaker".to_owned()),
            name: if resource == "far" { "remote" } else { "Dummy" }.to_owned(),
        },
        params: vec![
            ("server".to_owned(), "127.0.0.1".to_owned()),
            ("port".to_owned(), port.to_string()),
        ],
        tag: String::new(),
    }
}

/// A remote node that serves one connection until the first `stop` of a resource, at which it ends.
async fn remote_node(access: Access) -> (u16, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let serves = async move {
        let (stream, _) = listener.accept().await.unwrap();
        let mut connection = Connection::accept(stream, access, LIMIT).await.unwrap();
        while let Ok(message) = connection.next().await {
            let request = Request::parse(&message).unwrap();
            let body = match &request.command {
                Command::Register { .. } => Body::Registered {
                    token: "t".to_owned(),
                    protocol: "1.1".to_owned(),
                    uptime_s: None,
                    start_state: None,
                },
                _ => Body::Empty,
            };
            let reply = Reply { to: request.id, call: 1, result: 0, body };
            connection.send(&Answer::Reply(reply).to_xml()).unwrap();
            // A malformed message is ignored.
            connection.send("<a").unwrap();
            let Command::Execute(operation) = request.command else { continue };
            if operation.action == "stop" {
                return;
            }
            let output = match operation.action.as_str() {
                "meta-data" => "<resource-agent/>".to_owned(),
                _ => format!("{} of {}", operation.action, operation.resource),
            };
            let finished = Finished { operation, output, ..Finished::default() };
            let notice = Answer::Notice(Notice::Finished(Box::new(finished)));
            connection.send(&notice.to_xml()).unwrap();
        }
    };
    (port, tokio::spawn(serves))
}

async fn next(receiver: &mut mpsc::Receiver<Input>) -> Input {
    let received = timeout(Duration::from_secs(20), receiver.recv());
    let Some(input) = received.await.expect("something has to follow") else {
        panic!("only inputs of the node are sent")
    };
    input
}

#[tokio::test]
async fn remote_agent_metadata_precedes_its_first_result() {
    let directory = tempfile::tempdir().unwrap();
    let (nodes, mut receiver) = cluster(&directory);
    let (port, serves) = remote_node(access(&directory, "ours")).await;
    let done = Outcome::done(code::OK);
    assert_eq!(nodes.act(&operation("far", "monitor", port)).await.code, code::NOT_RUNNING);
    assert_eq!(nodes.act(&operation("far", "start", port)).await, done);
    assert_eq!(nodes.act(&operation("far", "monitor", port)).await, done);
    assert!(matches!(next(&mut receiver).await, Input::RemoteBootMark { .. }));
    nodes.run("far", RunId(7), operation("web", "start", 0));
    let described = next(&mut receiver).await;
    assert!(matches!(described, Input::RemoteMetadata { agent, .. } if agent.name == "Dummy"));
    let Input::RemoteFinished { node, run, outcome } = next(&mut receiver).await else {
        panic!("the result has to follow")
    };
    assert_eq!((node.as_str(), run, outcome.output.as_str()), ("far", RunId(7), "start of web"));
    assert_eq!(nodes.act(&operation("far", "stop", port)).await, done);
    serves.await.unwrap();
    assert_eq!(nodes.act(&operation("far", "monitor", port)).await.code, code::NOT_RUNNING);
}

#[tokio::test]
async fn lost_connection_is_reported_once_and_fails_later_calls() {
    let directory = tempfile::tempdir().unwrap();
    let (nodes, mut receiver) = cluster(&directory);
    let (port, _serves) = remote_node(access(&directory, "ours")).await;
    assert_eq!(nodes.act(&operation("far", "start", port)).await.code, code::OK);
    nodes.run("far", RunId(1), operation("web", "stop", 0));
    let lost = loop {
        match next(&mut receiver).await {
            Input::RemoteBootMark { .. } | Input::RemoteMetadata { .. } => {}
            other => break other,
        }
    };
    assert!(matches!(lost, Input::RemoteLost { node, .. } if node == "far"));
    let suspect = next(&mut receiver).await;
    assert!(matches!(suspect, Input::CheckNow(Suspect::Resource(name)) if name == "far"));
    let outcome = nodes.act(&operation("far", "monitor", port)).await;
    assert!(
        outcome.code == code::ERROR && outcome.reason.contains("lost the connection"),
        "{outcome:?}"
    );
    nodes.run("far", RunId(2), operation("web", "monitor", 0));
    let Input::RemoteFinished { run: RunId(2), outcome, .. } = next(&mut receiver).await else {
        panic!("a call without a connection has a result")
    };
    assert!(outcome.reason.contains("lost the connection to far"), "{outcome:?}");
}

/// A remote node that accepts only the registration, with this version and start state.
async fn registers(
    stream: TcpStream,
    access: Access,
    version: &'static str,
    state: Option<&'static str>,
) {
    let mut connection = Connection::accept(stream, access, LIMIT).await.unwrap();
    let request = Request::parse(&connection.next().await.unwrap()).unwrap();
    let (token, protocol) = ("t".to_owned(), version.to_owned());
    let start_state = state.map(str::to_owned);
    let body = Body::Registered { token, protocol, uptime_s: None, start_state };
    let reply = Reply { to: request.id, call: 0, result: 0, body };
    connection.send(&Answer::Reply(reply).to_xml()).unwrap();

    while let Ok(message) = connection.next().await {
        let to = Request::parse(&message).unwrap().id;
        let reply = Reply { to, call: 0, result: -19, body: Body::Empty };
        connection.send(&Answer::Reply(reply).to_xml()).unwrap();
    }
}

/// Versions with the same major number are compatible.
#[tokio::test]
async fn start_state_is_reported_unless_the_connection_migrates() {
    let directory = tempfile::tempdir().unwrap();
    let (nodes, mut receiver) = cluster(&directory);
    let cases = [
        ("start", "1.0", None),
        ("migrate_from", "1.2", Some("online")),
        ("start", "1.2", Some("Standby")),
    ];
    for (action, version, state) in cases {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, access) = (listener.local_addr().unwrap().port(), access(&directory, "ours"));
        tokio::spawn(async move {
            registers(listener.accept().await.unwrap().0, access, version, state).await;
        });
        let connects = Operation { timeout_ms: 60_000, ..operation("far", action, port) };
        assert_eq!(nodes.act(&connects).await, Outcome::done(code::OK), "{version}");
    }
    let publisher = loop {
        match next(&mut receiver).await {
            Input::RemoteBootMark { .. } => {}
            other => break other,
        }
    };
    assert!(matches!(publisher, Input::RemoteStartState { node, standby: true } if node == "far"));
}

/// Returns the failure of a start against a peer that handles the connection this way.
async fn refusal<F: Future<Output = ()> + Send + 'static>(
    nodes: &RemoteNodes,
    peer: impl FnOnce(TcpStream) -> F + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move { peer(listener.accept().await.unwrap().0).await });
    let outcome = nodes.connect(&operation("far", "start", port)).await;
    assert_ne!(outcome.code, code::OK);
    outcome.reason
}

#[tokio::test]
async fn failed_start_reports_the_peer_error() {
    let directory = tempfile::tempdir().unwrap();
    let (nodes, _receiver) = cluster(&directory);
    let (ours, theirs) = (access(&directory, "ours"), access(&directory, "theirs"));
    let also_ours = ours.clone();
    let nobody = refusal(&nodes, |stream| async move { drop(stream) });
    let silent = refusal(&nodes, |mut stream| async move {
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    });
    let noise = refusal(&nodes, |mut stream| async move {
        stream.write_all(b"220 mail.example.org ESMTP\r\n").await.unwrap();
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    });
    let other_key = refusal(&nodes, |stream| async move {
        let _ = Connection::accept(stream, theirs, LIMIT).await;
    });
    let garbage = refusal(&nodes, |stream| async move {
        let mut connection = Connection::accept(stream, ours, LIMIT).await.unwrap();
        connection.send("<a").unwrap();
        let _ = connection.next().await;
        let _ = connection.next().await;
    });
    let newer = refusal(&nodes, |stream| registers(stream, also_ours, "2.0", None));
    let publisher = tokio::join!(nobody, silent, noise, other_key, garbage, newer);
    let publisher = [publisher.0, publisher.1, publisher.2, publisher.3, publisher.4, publisher.5];
    let expected = [
        "closed the connection during the TLS handshake",
        "did not start a TLS handshake",
        "does not use this cluster's protocol",
        "authkey is the same on both",
        "a message that is not XML",
        "protocol version 2.0 is incompatible with",
    ];
    for (publisher, expected) in publisher.iter().zip(expected) {
        assert!(publisher.contains(expected), "{publisher}");
    }
}

#[tokio::test]
async fn earlier_error_is_kept_if_a_retry_times_out() {
    let directory = tempfile::tempdir().unwrap();
    let (nodes, _receiver) = cluster(&directory);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let start = Operation { timeout_ms: 4000, ..operation("far", "start", port) };
    let ours = access(&directory, "ours");
    // The next connection is never accepted.
    let once = async { registers(listener.accept().await.unwrap().0, ours, "0.9", None).await };
    let (outcome, ()) = tokio::join!(nodes.connect(&start), once);
    assert!(outcome.reason.contains("protocol version 0.9"), "{outcome:?}");
}
