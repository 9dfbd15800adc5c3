//! The fence agent as a process on the loopback interface.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::io::Write;
use std::net::UdpSocket;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

/// The message that `fence_kdump_send` sends on a little-endian host.
const MESSAGE: [u8; 8] = [0x40, 0x2a, 0x30, 0x1b, 1, 0, 0, 0];
/// Where the tests unpack the package fence-agents.
const SENDER: &str =
    "/var/cache/systole-tests/fence-agents/usr/libexec/fence-agents/fence_kdump_send";

/// A currently unused port.
fn free_port() -> u16 {
    UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

fn start(options: &str) -> Child {
    let mut child = Command::new(env!("CARGO_BIN_EXE_fence_systole_kdump"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(options.as_bytes()).unwrap();
    child
}

/// Waits for the agent and returns its exit code and output.
fn end(child: Child) -> (i32, String) {
    let output = child.wait_with_output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(text).unwrap())
}

/// Sends repeatedly until the agent exits, since it may not be listening yet.
fn send_until_end(child: &mut Child, from: &str, to: u16, message: &[u8]) {
    let socket = UdpSocket::bind((from, 0)).unwrap();
    while child.try_wait().unwrap().is_none() {
        socket.send_to(message, ("127.0.0.1", to)).unwrap();
        sleep(Duration::from_millis(10));
    }
}

/// Waits until the agent has a socket on `port` that is connected to its node.
fn wait_until_listening(child: &mut Child, node: [u8; 4], port: u16) {
    let socket = format!(":{port:04X} {:08X}:0000", u32::from_ne_bytes(node));
    while !std::fs::read_to_string("/proc/net/udp").unwrap().contains(&socket) {
        assert!(child.try_wait().unwrap().is_none(), "the agent has ended without listening");
        sleep(Duration::from_millis(10));
    }
}

#[test]
fn accepts_messages_only_from_the_target() {
    let longer = [&MESSAGE[..], &[0]].concat();
    let big_endian = [0x1b, 0x30, 0x2a, 0x40, 0, 0, 0, 1];
    for (from, message, expected) in [
        ("127.0.0.3", &MESSAGE[..], (0, "Success: 127.0.0.3 is writing a crash dump")),
        ("127.0.0.3", &big_endian, (0, "Success: 127.0.0.3 is writing a crash dump")),
        ("127.0.0.4", &MESSAGE, (1, "arrived from 127.0.0.4, which is not a known address")),
        ("127.0.0.3", &MESSAGE[..7], (1, "no crash dump notification from 127.0.0.3 within 0.5 s")),
        ("127.0.0.3", &longer, (1, "no crash dump notification from 127.0.0.3 within 0.5 s")),
        ("127.0.0.3", &[0; 8], (1, "no crash dump notification from 127.0.0.3 within 0.5 s")),
    ] {
        let port = free_port();
        let timeout = if expected.0 == 0 { 60.0 } else { 0.5 };
        let options = format!("action=off\nnodename=127.0.0.3\nipport={port}\ntimeout={timeout}\n");
        let mut agent = start(&options);
        send_until_end(&mut agent, from, port, message);
        let (code, said) = end(agent);
        assert!(code == expected.0 && said.contains(expected.1), "{from}: {said}");
    }
}

#[test]
fn detects_dump_while_waiting_for_another_node() {
    let port = free_port();
    let options = |node: u8| format!("nodename=127.0.0.{node}\nipport={port}\ntimeout=60\n");
    let [mut silent, mut writes] = [3, 4].map(|node| start(&options(node)));
    wait_until_listening(&mut silent, [127, 0, 0, 3], port);
    wait_until_listening(&mut writes, [127, 0, 0, 4], port);
    let mut later = start(&options(5));
    send_until_end(&mut writes, "127.0.0.4", port, &MESSAGE);
    send_until_end(&mut later, "127.0.0.5", port, &MESSAGE);
    assert!(silent.try_wait().unwrap().is_none(), "it goes on waiting");
    send_until_end(&mut silent, "127.0.0.3", port, &MESSAGE);
    assert_eq!([silent, writes, later].map(|agent| end(agent).0), [0, 0, 0]);
}

#[test]
fn reports_unknown_node_with_remedy() {
    let (code, said) = end(start("nodename=no-such-node.invalid\ntimeout=1\n"));
    assert!(code == 1 && said.contains("/etc/hosts"), "{said}");
}

/// `fence_kdump_send` is the program that a crashed node runs.
#[test]
#[ignore = "needs the package fence-agents"]
fn accepts_fence_kdump_send_message() {
    for node in ["127.0.0.1", "::1"] {
        let port = free_port().to_string();
        let agent = start(&format!("nodename={node}\nipport={port}\ntimeout=60\n"));
        let sender = Command::new(SENDER).args(["-i", "1", "-p", &port, node]).spawn();
        let (code, said) = end(agent);
        let mut sender = sender.expect("the package fence-agents is unpacked");
        sender.kill().unwrap();
        sender.wait().unwrap();
        assert_eq!(code, 0, "{said}");
    }
}
