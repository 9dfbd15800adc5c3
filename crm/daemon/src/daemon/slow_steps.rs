//! Logs the steps of the main loop that take long, each with its input.

use std::fmt;
use std::time::{Duration, Instant};

use crm_node::Input;
use membership_base::NodeId;
use tracing::warn;

/// A change of a large CIB stays below this. After ten times as long, the other nodes declare this one lost.
const SLOW: Duration = Duration::from_secs(1);

/// The input of a step. It has no contents, because those may be secret.
#[derive(Clone, Copy)]
pub(super) enum Step {
    Message { sender: NodeId, bytes: usize },
    Request(&'static str),
    Input(&'static str),
    Timers,
    HostChecks,
}

impl Step {
    pub(super) fn of(input: &Input) -> Step {
        match input {
            Input::Delivered(message) => {
                Step::Message { sender: message.sender, bytes: message.bytes.len() }
            }
            Input::Client { request, .. } => Step::Request(request.into()),
            _ => Step::Input(input.into()),
        }
    }

    pub(super) fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = work();
        if let Some(text) = self.complaint(began.elapsed()) {
            warn!("{text}");
        }
        result
    }

    fn complaint(self, took: Duration) -> Option<String> {
        if took < SLOW {
            return None;
        }
        Some(format!(
            "the main loop needed {:.1} s for {self}; unless this host was paused or overloaded, please report this",
            took.as_secs_f64()
        ))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Message { sender, bytes } => {
                write!(f, "a message of {bytes} bytes from node {sender}")
            }
            Step::Request(name) => write!(f, "the request {name} of a client"),
            Step::Input(name) => write!(f, "the input {name}"),
            Step::Timers => write!(f, "its timers"),
            Step::HostChecks => write!(f, "the watchdog and the checks of this host"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_step_is_named_without_its_contents() {
        let login = crm_api::Login { user: "ann".to_owned(), password: "sesame".to_owned() };
        let request = crm_api::Request::CheckLogin { login, from: String::new() };
        let step =
            Step::of(&Input::Client { id: 1, who: cib_store::Requester::default(), request });

        assert_eq!(step.complaint(SLOW / 2), None);
        let text = step.complaint(SLOW * 2).unwrap();
        assert!(
            text.starts_with("the main loop needed 2.0 s for the request CheckLogin of a client;"),
            "{text}"
        );
    }
}
