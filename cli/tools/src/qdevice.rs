//! `corosync-qdevice-tool` and `corosync-qnetd-tool`: query the state of a node's quorum device or of a
//! witness over its local socket.

use admin_base::exit;
use admin_base::qdevice::{self, Socket};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::output::Out;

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
    ask(given, out, qdevice::NODE)
}

pub(crate) fn of_witness(given: &ParsedArgs, out: &mut Out) -> i32 {
    ask(given, out, qdevice::WITNESS)
}

fn ask(given: &ParsedArgs, out: &mut Out, socket: Socket<'_>) -> i32 {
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
    let socket = Socket { path: given.get("socket").unwrap_or(socket.path), ..socket };
    let done = socket.request(&line).map(|text| text.lines().for_each(|line| out.line(line)));
    out.status(done.map(|()| exit::OK))
}
