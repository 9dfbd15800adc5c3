//! What the agent asks of a container runtime, and how it reads the answers.

use std::time::Duration;

use nix::sys::signal::Signal;
use resource_agents_agents::ocf::Failure;

/// The status of a container whose processes have ended without a report from its engine.
pub(super) const GONE: &str = "gone";
const PAUSED: &str = "paused";
/// `SIGRTMIN` as the engines count it, whatever the C library.
const FIRST_REAL_TIME_SIGNAL: i32 = 34;

/// The state of a container, as reported by the runtime.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
    /// There is no container of this name.
    Absent,
    /// `pid` is the container's init process, if the runtime reports it.
    Running { pid: Option<i32> },
    /// The container exists but is not running; `status` is the runtime's state name.
    Ended { status: String, exit_code: i64 },
    /// The container does not serve, but it may have processes, e.g. while paused or stopping.
    Unsettled { status: String },
}

impl State {
    /// The state of a container that the runtime reports as running, as Docker does for a paused one.
    pub(super) fn running(status: &str, pid: Option<i32>) -> State {
        if status == PAUSED { State::paused() } else { State::Running { pid } }
    }

    /// The state of a container that the runtime does not report as running.
    pub(super) fn not_running(status: &str, exit_code: i64) -> State {
        match status.to_ascii_lowercase().as_str() {
            "exited" | "stopped" | "dead" | "created" | "configured" | "initialized" => {
                State::Ended { status: status.to_owned(), exit_code }
            }
            _ => State::Unsettled { status: status.to_owned() },
        }
    }

    pub(super) fn gone() -> State {
        State::Ended { status: GONE.to_owned(), exit_code: -1 }
    }

    pub(super) fn paused() -> State {
        State::Unsettled { status: PAUSED.to_owned() }
    }

    pub(super) fn may_have_processes(&self) -> bool {
        matches!(self, State::Running { .. } | State::Unsettled { .. })
    }
}

/// What a runtime reports about a container.
pub(super) struct Inspection {
    pub(super) state: State,
    pub(super) stop_signal: Option<i32>,
    /// Whether it has a restart policy.
    pub(super) restarts: bool,
}

impl From<State> for Inspection {
    fn from(state: State) -> Inspection {
        Inspection { state, stop_signal: None, restarts: false }
    }
}

pub(super) fn is_restart_policy(name: &str) -> bool {
    !matches!(name, "" | "no" | "never")
}

/// Podman 4 reports a stop signal by its number. The others report its name, or nothing for the default.
pub(super) fn signal_number(text: &str) -> Option<i32> {
    let name = text.to_ascii_uppercase();
    let name = name.trim_start_matches("SIG");
    if name.is_empty() {
        return Some(Signal::SIGTERM as i32);
    }
    if let Some(offset) = name.strip_prefix("RTMIN+") {
        return Some(FIRST_REAL_TIME_SIGNAL + i32::from(offset.parse::<u8>().ok()?));
    }

    let number = name.parse().ok().filter(|number| *number > 0);
    number.or_else(|| Some(format!("SIG{name}").parse::<Signal>().ok()? as i32))
}

/// Whether the engine itself, and not the command that it was to run, has failed for lack of disk space.
pub(super) fn lacks_space(message: &str) -> bool {
    let is_of_engine = ["Error:", "Error response from daemon", "OCI runtime"]
        .iter()
        .any(|start| message.contains(start));
    is_of_engine
        && ["no space left on device", "disk is full"].iter().any(|cause| message.contains(cause))
}

/// Whether a Docker or Podman error means that this container does not exist. Other errors, such as "no such
/// file or directory" for the engine's socket, are inconclusive.
pub(super) fn is_not_found(message: &str, name: &str) -> bool {
    const WORDINGS: [&str; 3] =
        ["no such container", "no such object", "no container with name or id"];
    let message = message.to_ascii_lowercase();
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    WORDINGS.iter().any(|wording| message.contains(wording))
        && message.split(|c| !is_in_name(c)).any(|word| word.eq_ignore_ascii_case(name))
}

/// Whether an error means that Podman's database has a container whose storage is missing or damaged, as after a power cut
/// during its removal, or soon after its creation (podman#12337). Podman cannot inspect such a container, but still lists and removes it.
pub(super) fn lacks_storage(message: &str) -> bool {
    let is_missing =
        message.contains("container from store") && message.contains("container not known");
    is_missing || message.contains("getting graph driver info")
}

/// Whether Podman has met an image without a manifest. A pull stores the image first, and the lookup of any other image
/// can fail until the manifest follows (podman#12582).
pub(super) fn lacks_manifest(message: &str) -> bool {
    message.contains("locating item named \"manifest\" for image")
}

/// If no container has a name such as `db`, the runtimes answer for any container whose ID begins with it.
pub(super) fn could_be_id(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether an error means that several IDs begin with `name`. An exact name has precedence, so there is none.
pub(super) fn is_ambiguous(message: &str, name: &str) -> bool {
    const WORDINGS: [&str; 2] = ["more than one result for", "multiple ids found"];
    let message = message.to_ascii_lowercase();
    could_be_id(name) && WORDINGS.iter().any(|wording| message.contains(wording))
}

/// Whether the runtime, asked for `name`, has answered for another container. Docker's names begin with `/`.
pub(super) fn is_another(name: &str, found_id: &str, found_name: &str) -> bool {
    found_id.starts_with(name) && found_name.trim_start_matches('/') != name
}

/// What becomes of a container's anonymous volumes when it is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AnonymousVolumes {
    Keep,
    Delete,
}

/// An interface to the container runtime.
pub(super) trait Runtime {
    fn inspection(&self, name: &str) -> Result<Inspection, Failure>;

    fn state(&self, name: &str) -> Result<State, Failure> {
        Ok(self.inspection(name)?.state)
    }

    /// Stops the container, killing it after the grace period.
    fn stop(&self, name: &str, grace_period: Duration) -> Result<(), Failure>;
    fn kill(&self, name: &str) -> Result<(), Failure>;
    fn remove(&self, name: &str, volumes: AnonymousVolumes) -> Result<(), Failure>;
    fn resume(&self, name: &str) -> Result<(), Failure>;
    fn unpause(&self, name: &str) -> Result<(), Failure>;
}

/// The result of a check that could be run: the error says why the container is unhealthy.
pub(super) type Verdict = Result<(), String>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_signals_are_read_in_each_engines_form() {
        let all = ["", "15", "SIGQUIT", "int", "SIGRTMIN+3", "0", "SIGNONE"].map(signal_number);
        assert_eq!(all, [Some(15), Some(15), Some(3), Some(2), Some(37), None, None]);
    }
}
