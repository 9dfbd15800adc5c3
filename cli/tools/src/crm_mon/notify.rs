//! The program that `crm_mon` runs for events (`--external-agent`).
//!
//! For its environment variables, see Pacemaker Administration, "Configuring Notifications via
//! External-Agent".

use std::process::{Command, Stdio};
use std::time::Duration;

use crm_api::{Event, EventKind, Request, Response};

/// Reconnect interval.
const PAUSE: Duration = Duration::from_secs(2);

/// The program, and the events that it is run for.
pub(super) struct Notify {
    pub(super) agent: String,
    pub(super) recipient: String,
    /// Whether to run the program for fencing events too.
    pub(super) fencing: bool,
}

impl Notify {
    /// Runs the program for every event from now on, until this process ends.
    pub(super) fn listen(self) {
        std::thread::spawn(move || {
            loop {
                // Reconnect after a disconnect to keep receiving events.
                let _ = self.until_disconnected();
                std::thread::sleep(PAUSE);
            }
        });
    }

    fn until_disconnected(&self) -> Result<(), crm_ipc::Error> {
        let mut client = admin_base::client::connect()?;
        client.ask(&Request::Subscribe)?;
        loop {
            if let Response::Event(event) = client.receive()?
                && let Some(event_environment) = event_environment(&event, self.fencing)
            {
                self.call(&event_environment);
            }
        }
    }

    fn call(&self, event_environment: &[(&str, String)]) {
        let mut command = Command::new(&self.agent);
        command.env("CRM_notify_recipient", &self.recipient);
        command.envs(
            event_environment.iter().map(|(name, value)| (format!("CRM_notify_{name}"), value)),
        );
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // Run sequentially, so that the program need not handle concurrency. A spawn failure cannot be
        // reported anywhere.
        let _ = command.status();
    }
}

/// The program's environment for an event; `None` if the event is filtered out.
fn event_environment(event: &Event, fencing: bool) -> Option<Vec<(&'static str, String)>> {
    let text = |s: &str| s.to_string();
    match &event.kind {
        EventKind::Operation { node, resource, action, code, reason, .. } => {
            let wanted = match (action.as_str(), code) {
                // Skip probes that find the resource stopped.
                ("monitor", 7) => return None,
                ("monitor", 8) => 8,
                _ => 0,
            };
            let words = admin_base::exit::exit_text(*code);
            let desc = if reason.is_empty() { text(words) } else { text(reason) };
            Some(vec![
                ("node", text(node)),
                ("rsc", text(resource)),
                ("task", text(action)),
                ("rc", code.to_string()),
                ("target_rc", wanted.to_string()),
                ("status", text("0")),
                ("desc", desc),
            ])
        }
        EventKind::FencingEnded { target, action, error, .. } if fencing => {
            let result = error.as_deref().unwrap_or("OK");
            let desc = format!("Operation {action} of {target}: {result}");
            Some(vec![
                ("node", text(target)),
                ("rsc", String::new()),
                ("task", text("st_notify_fence")),
                ("rc", i32::from(error.is_some()).to_string()),
                ("target_rc", text("0")),
                ("status", text("0")),
                ("desc", desc),
            ])
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(kind: EventKind, fencing: bool, expect: Option<&str>) {
        let event = Event { at_ms: 0, kind };
        let words = event_environment(&event, fencing).map(|event_environment| {
            event_environment
                .into_iter()
                .map(|(n, v)| format!("{n}={v}"))
                .collect::<Vec<_>>()
                .join(" ")
        });
        assert_eq!(words.as_deref(), expect);
    }

    fn operation(action: &str, code: i32) -> EventKind {
        let (node, resource) = ("n1".to_string(), "r".to_string());
        let reason = String::new();
        EventKind::Operation { node, resource, action: action.into(), interval_ms: 0, code, reason }
    }

    #[test]
    fn notifies_of_results_and_optionally_of_fencing() {
        let start = "node=n1 rsc=r task=start rc=0 target_rc=0 status=0 desc=OK";
        check(operation("start", 0), false, Some(start));
        check(operation("monitor", 7), false, None);
        let fencing = || EventKind::FencingEnded {
            target: "n2".into(),
            action: "off".into(),
            device: None,
            error: Some("no answer".into()),
        };
        check(fencing(), false, None);
        let event_environment = "node=n2 rsc= task=st_notify_fence rc=1 target_rc=0 status=0 \
                    desc=Operation off of n2: no answer";
        check(fencing(), true, Some(event_environment));
    }
}
