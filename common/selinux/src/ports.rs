//! Finds out whether a program may listen on a port, without running it.
//!
//! The kernel judges a bind by the label of the socket, not of the process. So a socket with the program's label gets
//! the answer that the program would get, with all of the host's booleans, port rules and permissive domains.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

use crate::{CONTEXT_MAX, PROCESS_CLASS, is_enforcing, labels, read_value, text_of, type_of};

const OWN_CONTEXT: &str = "/proc/thread-self/attr/current";
const NEW_SOCKETS_CONTEXT: &str = "/proc/thread-self/attr/sockcreate";
/// Answers which context a new object or process would get.
const TRANSITION: &str = "/sys/fs/selinux/create";

/// The domain in which `program` would run, if that may not listen on this TCP port. The refusal is logged as a denial.
///
/// The caller must itself be permitted to listen there. What cannot be found out counts as allowed.
pub fn forbidden_domain(program: &Path, port: u16) -> Option<String> {
    if !is_enforcing() {
        return None;
    }

    let context = context_after_exec(program).ok()?;
    let is_refused = || {
        label_new_sockets(&context).is_ok()
            && TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))
                .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    };

    // The label of new sockets belongs to a thread, and ends with it.
    let is_refused = std::thread::scope(|scope| {
        std::thread::Builder::new().spawn_scoped(scope, is_refused).ok()?.join().ok()
    })?;
    is_refused.then(|| type_of(&context).to_owned())
}

fn context_after_exec(program: &Path) -> io::Result<String> {
    let own = read_value(OWN_CONTEXT)?;
    let question = format!("{own} {} {}", labels::of(program)?, read_value(PROCESS_CLASS)?);

    // The file takes one write, and then has the answer.
    let mut kernel = File::options().read(true).write(true).open(TRANSITION)?;
    kernel.write_all(question.as_bytes())?;
    let mut answer = [0; CONTEXT_MAX];
    let length = kernel.read(&mut answer)?;
    Ok(text_of(&answer[..length]))
}

fn label_new_sockets(context: &str) -> io::Result<()> {
    File::options().write(true).open(NEW_SOCKETS_CONTEXT)?.write_all(context.as_bytes())
}
