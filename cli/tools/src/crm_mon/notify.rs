//! The program that `crm_mon` runs for events (`--external-agent`).
//!
//! For its environment variables, see Pacemaker Administration, "Configuring Notifications via
//! External-Agent".

use std::process::{Command, Stdio};
use std::time::Duration;

use crm_api::{EventKind, Request, Response};

/// Reconnect interval.
const PAUSE: Duration = Duration::from_secs(2);

/// The variables of an alert that the program gets.
const VARIABLES: [&str; 7] = ["node", "rsc", "task", "rc", "target_rc", "status", "desc"];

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
        client.ask(&Request::SubscribeToAlerts)?;
        loop {
            if let Response::Event(event) = client.receive()?
                && let EventKind::Alert(variables) = event.kind
                && is_wanted(&variables, self.fencing)
            {
                self.call(&variables);
            }
        }
    }

    fn call(&self, variables: &[(String, String)]) {
        let mut command = Command::new(&self.agent);
        command.env("CRM_notify_recipient", &self.recipient);
        for name in VARIABLES {
            let default = if matches!(name, "target_rc" | "status") { "0" } else { "" };
            command.env(format!("CRM_notify_{name}"), value(variables, name).unwrap_or(default));
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // Run sequentially, so that the program need not handle concurrency. A spawn failure cannot be
        // reported anywhere.
        let _ = command.status();
    }
}

fn value<'a>(variables: &'a [(String, String)], name: &str) -> Option<&'a str> {
    variables.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

/// Whether the program is run for an alert. A probe that finds its resource stopped, as expected, is no news.
fn is_wanted(variables: &[(String, String)], wants_fencing: bool) -> bool {
    if value(variables, "kind") == Some("fencing") {
        return wants_fencing;
    }
    ["rc", "target_rc"].iter().any(|name| value(variables, name) != Some("7"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(text: &str) -> Vec<(String, String)> {
        let pairs = text.split(' ').filter_map(|word| word.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn only_expected_stopped_results_and_unwanted_fences_are_left_out() {
        assert!(is_wanted(&variables("kind=resource task=start rc=0 target_rc=0"), false));
        assert!(is_wanted(&variables("kind=resource task=monitor rc=7 target_rc=0"), false));
        assert!(!is_wanted(&variables("kind=resource task=monitor rc=7 target_rc=7"), true));
        assert!(!is_wanted(&variables("kind=fencing rc=0"), false));
        assert!(is_wanted(&variables("kind=fencing rc=0"), true));
    }
}
