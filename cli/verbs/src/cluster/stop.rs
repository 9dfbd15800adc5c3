//! `systole cluster stop`: makes this node leave the cluster, and waits until its daemon has exited.

use std::collections::BTreeSet;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use admin_bootstrap::files::local_node_name;
use admin_bootstrap::service::is_unit_stopping;
use admin_ops::shared::edit::refusal;
use admin_ops::writing::disruption;
use cib_store::Requester;
use crm_api::{Request, exit};
use nix::sys::signal::kill;
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::{Pid, Uid, User};

use crate::session::Session;
use crate::{note, print_done};

/// The default wait for ordinary services: longer than the default of `shutdown-escalation`.
const TIMEOUT: Duration = Duration::from_secs(1800);
/// How long `--no-wait` checks whether the shutdown is blocked.
const DECISION_TIME: Duration = Duration::from_secs(1);
/// How often a stop that takes long says which fence it waits for. Long enough that an ordinary
/// stop prints nothing. It only paces that message, and decides nothing.
const LOOK_INTERVAL: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Time to wait for the node to stop: by default 1800, and more if a service needs it. On timeout, the exit
    /// status is 124
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true)]
    wait: Option<Option<u64>>,
    /// Return as soon as the shutdown has begun
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
    /// Stop the whole cluster: all resources stop where they run, and then all members leave
    #[arg(long)]
    all: bool,
}

/// Stops the session's daemon, which listens on `socket`.
pub(super) fn run(session: &mut Session, args: &Args, socket: &Path) -> anyhow::Result<()> {
    let daemon = Daemon::at(socket);
    let mut default_wait = TIMEOUT;
    // A timeout would break the connection, and the node must still be able to leave.
    if let Ok(mut other) = Session::connect(session.json) {
        admin_ops::operate::objections::ensure_none_outlast_the_stop(&mut other)?;
        default_wait = other.wait_for_services(TIMEOUT).unwrap_or(TIMEOUT);
    }
    let wait = args.wait.flatten().unwrap_or(default_wait.as_secs());
    let args = &Args { wait: Some(Some(wait)), ..*args };

    let has_begun = if args.all {
        for name in stop_all(session)? {
            session.warn(&format!("{name} is not a member, so this command does not stop it"));
        }
        true
    } else {
        begin_to_leave(session, None)?
    };
    request_and_wait(session, args, &daemon, has_begun)?;

    if args.all {
        progress!(session.json, "To start again, run 'systole cluster start' on each node.");
    }
    Ok(())
}

/// Stops all members as `--all --force` does, and waits until the session's daemon has exited. Returns false, with a
/// warning, if that daemon cannot pass the request on.
pub(super) fn try_to_stop_all(session: &mut Session, timeout: Duration) -> anyhow::Result<bool> {
    let daemon = Daemon::at(&crm_ipc::socket_path());
    let timeout = session.wait_for_services(timeout).unwrap_or(timeout);
    session.force = true;
    if let Err(error) = stop_all(session) {
        session.warn(&format!("this node cannot stop the other members: {error:#}"));
        return Ok(false);
    }

    // An idle node may have left already.
    let _ = session.ask(Request::Shutdown);
    let args = Args { wait: Some(Some(timeout.as_secs())), no_wait: false, all: true };
    wait_for_exit(session, &args, &daemon)?;
    Ok(true)
}

/// Asks all members to leave, in one message so that nothing moves. Returns the nodes that are not members.
fn stop_all(session: &mut Session) -> anyhow::Result<Vec<String>> {
    let (mut members, mut absent) = (Vec::new(), Vec::new());
    for (_, name, is_member) in session.info()?.nodes {
        if is_member { &mut members } else { &mut absent }.push(name);
    }
    if !session.force {
        disruption::ensure_all_may_leave(session, &members)?;
    }

    let view = admin_ops::state::status::view_of(session.cib()?);
    let unmanaged = view.resources.iter().filter(|rsc| !rsc.managed && rsc.active);
    let unmanaged =
        BTreeSet::from_iter(unmanaged.filter(|rsc| rsc.parent.is_none()).map(|rsc| &*rsc.id));

    let updates = members.iter().map(|name| admin_ops::state::node::shutdown(name)).collect();
    session.ask(Request::UpdateAttributes(updates))?;
    progress!(session.json, "Stopping all resources, and then {}.", members.join(", "));
    if !unmanaged.is_empty() {
        let ids = Vec::from_iter(unmanaged).join(", ");
        session.warn(&format!("what is unmanaged or in maintenance keeps running: {ids}"));
    }
    Ok(absent)
}

/// If the shutdown `has_begun`, an idle node may have left before it gets the request.
fn request_and_wait(
    session: &mut Session,
    args: &Args,
    daemon: &Daemon,
    has_begun: bool,
) -> anyhow::Result<()> {
    // Send this first: a disconnected remote node can answer no other request.
    if let Err(error) = session.ask(Request::Shutdown)
        && !has_begun
    {
        return Err(error);
    }

    let name = local_node_name();
    let text = "Stopping: this node will leave once its resources have moved or stopped.";
    if args.no_wait {
        print_done(session.json, "leaving", &[&name], text);
    } else if !session.json {
        outln!("{text}");
    }

    wait_for_exit(session, args, daemon)?;
    if !args.no_wait {
        print_done(session.json, "stopped", &[&name], "Stopped: this node has left the cluster.");
    }
    Ok(())
}

/// Says meanwhile what the stop waits for. With `--no-wait`, it only looks for an obstacle.
fn wait_for_exit(session: &mut Session, args: &Args, daemon: &Daemon) -> anyhow::Result<()> {
    let name = local_node_name();
    let began = Instant::now();
    let wait_s = args.wait.flatten().unwrap_or(TIMEOUT.as_secs());
    let timeout = if args.no_wait { DECISION_TIME } else { Duration::from_secs(wait_s) };
    let mut obstacle = None;
    let mut look_at = LOOK_INTERVAL;
    while daemon.is_running() {
        // The connection breaks shortly before the daemon exits.
        let info = session.info().ok();
        let found = info.and_then(|i| i.detained.into_iter().find(|(node, _)| *node == i.name));
        let found = found.map(|(_, why)| why);
        if found.is_none() && began.elapsed() >= look_at {
            look_at += LOOK_INTERVAL;
            note_unfenced(session);
        }
        if let Some(why) = found.as_ref().filter(|_| found != obstacle) {
            note(session.json, &format!("The node cannot leave yet: {why}"));
        }
        obstacle = found;
        let is_late = began.elapsed() >= timeout;
        if args.no_wait && (is_late || obstacle.is_some()) {
            break;
        } else if is_late {
            let why = obstacle.unwrap_or_else(|| "see 'systole status'".to_owned());
            let reason =
                format!("{name} did not stop within {wait_s} s and is still trying: {why}");
            return Err(refusal(exit::TIMEOUT, reason));
        }
        std::thread::sleep(POLL);
    }
    if !args.no_wait {
        // systemd notices the exit a moment later.
        while is_unit_stopping() && began.elapsed() < timeout {
            std::thread::sleep(POLL);
        }
    }
    Ok(())
}

/// Resources may have to stop after those of a node that is lost.
fn note_unfenced(session: &mut Session) {
    let Ok(cib) = session.cib() else { return };
    let view = admin_ops::state::status::view_of(cib);
    for node in view.nodes.iter().filter(|node| node.unclean) {
        let text = format!(
            "{} is lost, and the stop waits for its fence; see 'systole health'.",
            node.name
        );
        note(session.json, &text);
    }
}

/// A handle for checking whether the daemon is still running.
enum Daemon {
    Process(Pid),
    /// The daemon's process is in another namespace.
    Socket(PathBuf),
}

impl Daemon {
    fn at(socket: &Path) -> Daemon {
        let stream = UnixStream::connect(socket).ok();
        let peer = stream.and_then(|stream| getsockopt(&stream, PeerCredentials).ok());
        match peer.map(|peer| peer.pid()).filter(|pid| *pid > 0) {
            Some(pid) => Daemon::Process(Pid::from_raw(pid)),
            None => Daemon::Socket(socket.to_owned()),
        }
    }

    fn is_running(&self) -> bool {
        match self {
            Daemon::Process(pid) => kill(*pid, None) != Err(nix::Error::ESRCH) && !is_zombie(*pid),
            Daemon::Socket(path) => UnixStream::connect(path).is_ok(),
        }
    }
}

/// Whether a process has exited but has not been reaped.
fn is_zombie(pid: Pid) -> bool {
    common_fs::processes::Process::read(pid.as_raw()).is_some_and(|process| !process.is_alive)
}

/// Fails if stopping `node` (default: the local node) would end quorum, violate a hold or disruption limit, or block
/// commits. Otherwise, the checks of other commands count the node as stopped from now on, if this returns true.
pub(super) fn begin_to_leave(session: &Session, node: Option<&str>) -> anyhow::Result<bool> {
    if session.force || !session.is_live() {
        return Ok(false);
    }
    // Use a separate connection: a timeout breaks it, and the node must still be able to leave.
    let Ok(mut other) = Session::connect(session.json) else { return Ok(false) };
    admin_ops::operate::quorum::ensure_kept_without(&mut other, node)?;

    // The recorded shutdown would stop the node, even if the request that follows is refused.
    if session.is_dry_run() || !may_stop_nodes() {
        return disruption::ensure_may_leave(&mut other, node).map(|()| false);
    }
    disruption::begin_to_leave(&mut other, node)
}

fn may_stop_nodes() -> bool {
    let Ok(Some(user)) = User::from_uid(Uid::effective()) else { return false };
    !cib_store::acl::required(&Requester { user: user.name, ..Requester::default() })
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixListener;
    use std::process::{Command, Stdio};

    use crm_ipc::{Client, decode, encode};

    use super::*;

    /// Stops a mock daemon that answers one request and never exits, because it is this process.
    fn stop(wait: u64, no_wait: bool) -> anyhow::Result<()> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let listener = UnixListener::bind(&path).unwrap();
        let mut session = Session::over(Client::connect_to(&path).unwrap(), false);
        let (mut tool, _) = listener.accept().unwrap();
        let daemon = std::thread::spawn(move || {
            let mut length = [0; 4];
            tool.read_exact(&mut length).unwrap();
            let mut body = vec![0; u32::from_le_bytes(length) as usize];
            tool.read_exact(&mut body).unwrap();
            tool.write_all(&encode(&crm_api::Response::Done).unwrap()).unwrap();
            decode::<Request>(&body).unwrap()
        });
        let args = Args { wait: Some(Some(wait)), no_wait, all: false };
        let result = request_and_wait(&mut session, &args, &Daemon::at(&path), false);
        assert_eq!(daemon.join().unwrap(), Request::Shutdown);
        result
    }

    #[test]
    fn stops_daemon_that_only_answers_shutdown() {
        stop(0, true).unwrap();
    }

    #[test]
    fn times_out_if_daemon_keeps_running() {
        let error = stop(0, false).unwrap_err();
        let code = error.downcast_ref::<crm_ipc::Error>().map(crm_ipc::Error::exit_code);
        assert_eq!(code, Some(exit::TIMEOUT), "{error}");
    }

    #[test]
    fn zombie_counts_as_stopped() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let pid = Pid::from_raw(child.id().try_into().unwrap());
        assert!(Daemon::Process(pid).is_running());
        child.kill().unwrap();
        use nix::sys::wait::{Id, WaitPidFlag, waitid};
        waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).unwrap();
        assert!(!Daemon::Process(pid).is_running());
        child.wait().unwrap();
    }
}
