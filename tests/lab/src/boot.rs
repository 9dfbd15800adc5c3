//! The command `await-recovery`, which hosts run before they start their daemon.
//!
//! A real host takes longer to boot than the cluster takes to recover from its loss. A lab host boots
//! instantly, so it could rejoin before its fence is confirmed and get its resources back.
//!
//! After a power cycle, `await-recovery` returns once the quorate partition has detected the loss. If the BMC
//! powered the host on, it also waits until the fence has completed and the DC is idle. It returns
//! immediately on the first boot, and if no other node has quorum.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use cli_hosts::Hosts;
use crm_api::{Idle, Request, Response};
use crm_fencer::State;
use crm_ipc::Client;

/// Creates a file with the host's name, and waits until the gate removes it.
const SCRIPT: &str = r#"#!/bin/sh
request="@REQUESTS@/$(uname -n)"
: >"$request"
while [ -e "$request" ]; do sleep 0.02; done
"#;
const POLL: Duration = Duration::from_millis(20);
/// Timeout for one reply, because a daemon may be frozen.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// Timeout for the DC to become idle, because a test may block an operation until the host is back.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// Overall timeout.
const WAIT_MAX: Duration = Duration::from_secs(45);

/// Installs the command in `tools`, and returns the directory for its requests.
pub(crate) fn install(lab: &Path, tools: &Path) -> std::io::Result<PathBuf> {
    let (requests, script) = (lab.join("booting"), tools.join("await-recovery"));
    std::fs::create_dir(&requests)?;
    std::fs::write(&script, SCRIPT.replace("@REQUESTS@", &requests.to_string_lossy()))?;
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755))?;
    Ok(requests)
}

/// The daemon's socket on a running host.
pub(crate) fn socket(hosts: &Hosts, host: &str) -> Option<PathBuf> {
    Some(hosts.root(host).ok()?.join("run/systole/systole.sock"))
}

/// The thread that serves the requests. Stops on drop.
pub(crate) struct BootGate(Option<(Sender<()>, JoinHandle<()>)>);

impl BootGate {
    pub(crate) fn start(
        hosts: &Arc<Hosts>,
        nodes: &[String],
        requests: PathBuf,
    ) -> std::io::Result<BootGate> {
        let (hosts, nodes) = (Arc::clone(hosts), nodes.to_vec());
        let (stop, stopped) = channel();
        let serve = move || {
            while stopped.recv_timeout(POLL) == Err(RecvTimeoutError::Timeout) {
                for request in std::fs::read_dir(&requests).into_iter().flatten().flatten() {
                    if may_boot(&hosts, &nodes, &request.file_name().to_string_lossy()) {
                        let _ = std::fs::remove_file(request.path());
                    }
                }
            }
        };
        Ok(BootGate(Some((stop, std::thread::Builder::new().name("boot".into()).spawn(serve)?))))
    }
}

impl Drop for BootGate {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

fn may_boot(hosts: &Hosts, nodes: &[String], host: &str) -> bool {
    // This waits for a power change in progress, so the log has it afterwards.
    if !hosts.is_on(host).unwrap_or(false) {
        return true;
    }
    let mut events = hosts.power_log().events();
    events.retain(|event| event.host == host);
    let [_, .., on] = &events[..] else { return true };
    if on.at.elapsed() >= WAIT_MAX {
        return true;
    }
    let is_fenced = on.by.starts_with("ipmi_sim") || on.by.starts_with("BMC");
    let needs_idle = is_fenced && on.at.elapsed() < IDLE_MAX;
    let (answer, answers) = channel();
    for path in nodes.iter().filter(|node| *node != host).filter_map(|node| socket(hosts, node)) {
        let (answer, host) = (answer.clone(), host.to_owned());
        std::thread::spawn(move || {
            has_recovered(&path, &host, is_fenced, needs_idle).map(|yes| answer.send(yes))
        });
    }
    drop(answer);
    answers.recv_timeout(ANSWER_TIME).unwrap_or_else(|why| why == RecvTimeoutError::Disconnected)
}

/// One daemon's view of the recovery; `None` if it is not running or has no quorum.
fn has_recovered(socket: &Path, host: &str, is_fenced: bool, needs_idle: bool) -> Option<bool> {
    let mut client = Client::connect_to(socket).ok()?;
    let Response::Info(info) = client.ask(&Request::Info).ok()? else { return None };
    if !info.quorate {
        return None;
    }
    if info.nodes.iter().any(|(_, name, is_member)| name == host && *is_member) {
        return Some(false);
    }
    if !is_fenced {
        return Some(true);
    }
    let Response::Fencing(history) = client.ask(&Request::FencingHistory).ok()? else {
        return None;
    };
    // Unfencing may need the host's daemon.
    let mut fences =
        history.iter().filter(|(fence, _)| fence.target == host && fence.action.cuts_off());
    if fences.any(|(fence, _)| matches!(fence.state, State::Pending)) {
        return Some(false);
    }
    Some(!needs_idle || !matches!(client.await_idle(ANSWER_TIME / 2).ok()?, Idle::Busy(_)))
}
