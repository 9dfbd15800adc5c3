//! What the agent asks of a container runtime, and how it reads the answers.

use std::time::Duration;

use crate::ocf::Failure;

/// The state of a container, as reported by the runtime.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
    /// There is no container of this name.
    Absent,
    /// `pid` is the container's init process, if the runtime reports it.
    Running { pid: Option<i32> },
    /// The container exists but is not running; `status` is the runtime's state name.
    Ended { status: String, exit_code: i64 },
    /// Podman does not report the container as running, but it may have processes, e.g. while paused or
    /// stopping.
    Unsettled { status: String },
}

impl State {
    /// The state of a container that the runtime does not report as running.
    pub(super) fn not_running(status: &str, exit_code: i64) -> State {
        match status.to_ascii_lowercase().as_str() {
            "exited" | "stopped" | "dead" | "created" | "configured" | "initialized" => {
                State::Ended { status: status.to_owned(), exit_code }
            }
            _ => State::Unsettled { status: status.to_owned() },
        }
    }

    pub(super) fn may_have_processes(&self) -> bool {
        matches!(self, State::Running { .. } | State::Unsettled { .. })
    }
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

/// Whether an error means that Podman's database has a container that its storage lacks, as after a power cut
/// during a removal. Podman cannot inspect such a container, but still lists and removes it.
pub(super) fn lacks_storage(message: &str) -> bool {
    message.contains("container from store") && message.contains("container not known")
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
    fn state(&self, name: &str) -> Result<State, Failure>;
    /// Stops the container, killing it after the grace period.
    fn stop(&self, name: &str, grace_period: Duration) -> Result<(), Failure>;
    fn kill(&self, name: &str) -> Result<(), Failure>;
    fn remove(&self, name: &str, volumes: AnonymousVolumes) -> Result<(), Failure>;
    fn resume(&self, name: &str) -> Result<(), Failure>;
    fn unpause(&self, name: &str) -> Result<(), Failure>;
}
