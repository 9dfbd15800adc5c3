//! `corosync-qdevice-tool` and `corosync-qnetd-tool`: query the state of a node's quorum device or of a
//! witness over its local socket. Both respond with the text to print.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use admin_base::exit;

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::output::Out;

/// Response timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) const NODE_OPTIONS: &[Opt] = &[
    flag("status", 's', "Show the state of the quorum device"),
    flag("verbose", 'v', "Show more details"),
    value("socket", 'p', "The socket of the quorum device"),
    flag("shutdown", 'H', ""),
    opt("help", 'h', Value::No, ""),
];

pub(crate) const WITNESS_OPTIONS: &[Opt] = &[
    flag("status", 's', "Show the state of the witness"),
    flag("list", 'l', "Show the connected nodes"),
    value("cluster", 'c', "With -l: show only the nodes of this cluster"),
    flag("verbose", 'v', "Show more details"),
    value("socket", 'p', "The socket of the witness"),
    flag("shutdown", 'H', "Shut down the witness"),
    opt("help", 'h', Value::No, ""),
];

pub(crate) fn of_node(given: &ParsedArgs, out: &mut Out) -> i32 {
    let missing = "is this node's daemon running, and is there a `device` in corosync.conf?";
    ask(given, out, "/run/corosync-qdevice/corosync-qdevice.sock", missing)
}

pub(crate) fn of_witness(given: &ParsedArgs, out: &mut Out) -> i32 {
    let missing = "is a witness running on this host?";
    ask(given, out, "/run/corosync-qnetd/corosync-qnetd.sock", missing)
}

fn ask(given: &ParsedArgs, out: &mut Out, socket: &str, missing: &str) -> i32 {
    let commands = ["status", "list", "shutdown"];
    let Some(command) = commands.into_iter().rfind(|command| given.has(command)) else {
        out.fail("nothing to do; use -s to show the state");
        return exit::USAGE;
    };
    let mut line = command.to_owned();
    if given.has("verbose") {
        line.push_str(" verbose");
    }
    if let Some(name) = given.get("cluster") {
        let name = name.replace('\\', "\\\\").replace('"', "\\\"");
        line.push_str(&format!(" cluster \"{name}\""));
    }
    line.push('\n');
    let socket = given.get("socket").unwrap_or(socket);
    match exchange(socket, &line) {
        Ok(reply) => match reply.split_once('\n') {
            Some(("OK", text)) => {
                text.lines().for_each(|line| out.line(line));
                exit::OK
            }
            Some((_, reason)) => {
                out.fail(reason.trim());
                exit::ERROR
            }
            None => {
                out.fail("incomplete response");
                exit::ERROR
            }
        },
        Err(error) => {
            out.fail(&format!("cannot use {socket}: {error}; {missing}"));
            exit::ERROR
        }
    }
}

fn exchange(socket: &str, line: &str) -> std::io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(line.as_bytes())?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply)?;
    Ok(reply)
}
