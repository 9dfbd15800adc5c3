//! `corosync-qdevice-tool` and `corosync-qnetd-tool`: query the state of a node's quorum device or of a
//! witness over its local socket.

use admin_base::error::ToolError;
use admin_base::qdevice::{self, Socket};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::usage;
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

pub(crate) fn of_node(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    ask(given, out, qdevice::NODE)
}

pub(crate) fn of_witness(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    ask(given, out, qdevice::WITNESS)
}

fn ask(given: &ParsedArgs, out: &mut Out, socket: Socket<'_>) -> Result<(), ToolError> {
    let commands = ["status", "list", "shutdown"];
    let command = commands.into_iter().rfind(|command| given.has(command));
    let command = command.ok_or_else(|| usage("nothing to do; use -s to show the state"))?;
    let mut line = command.to_owned();
    if given.has("verbose") {
        line.push_str(" verbose");
    }
    if let Some(name) = given.get("cluster") {
        let name = name.replace('\\', "\\\\").replace('"', "\\\"");
        line.push_str(&format!(" cluster \"{name}\""));
    }
    let socket = Socket { path: given.get("socket").unwrap_or(socket.path), ..socket };
    socket.request(&line).map(|text| text.lines().for_each(|line| out.line(line)))
}
