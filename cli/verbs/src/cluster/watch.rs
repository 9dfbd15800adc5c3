//! `systole cluster watch`: streams cluster events.

use admin_ops::time;
use common_text::command;
use crm_api::{CibChanges, EventKind, Request, Response};

use crate::session::Session;

pub(super) fn run(session: &mut Session) -> anyhow::Result<()> {
    session.ask(Request::Subscribe)?;
    while !admin_base::print::stdout_is_closed() {
        if let Response::Event(event) = session.receive()? {
            if session.json {
                outln!("{}", serde_json::to_string(&event)?);
            } else {
                outln!("{}  {}", time(event.at_ms), text(&event.kind));
            }
        }
    }
    Ok(())
}

fn text(event: &EventKind) -> String {
    match event {
        EventKind::Membership { members, lost, quorate } => {
            let lost = match lost.as_slice() {
                [] => String::new(),
                lost => format!("; left or lost: {}", lost.join(", ")),
            };
            let quorum = if *quorate { "quorum" } else { "NO quorum" };
            format!("Members: {}{lost}; {quorum}", members.join(", "))
        }
        EventKind::Gathering { reason } => format!("The membership is changing: {reason}"),
        EventKind::CibChanged(None) => "The CIB changed".to_owned(),
        EventKind::CibChanged(Some(CibChanges { version, elements, more })) => {
            let changes = elements.iter().map(|element| {
                let (change, path) = (&element.change, &element.path);
                format!("{change} {path}")
            });
            let more = (*more > 0).then(|| format!("and {more} more"));
            let changes: Vec<String> = changes.chain(more).collect();
            format!("The CIB changed to {version}: {}", changes.join(", "))
        }
        EventKind::Operation { node, resource, action, interval_ms, code, reason } => {
            let result = match crm_history::finding(action, *interval_ms, *code) {
                Some(state) => format!("found {state}"),
                None if *code == 0 => "done".to_owned(),
                None => format!("code {code}"),
            };
            format!("{action} of {resource} on {node}: {result}{}", reason_suffix(reason))
        }
        EventKind::FencingBegun { target, action } => {
            format!("Fencing of {target} ({action}) started")
        }
        EventKind::FencingEnded { target, action, device, error: None } => {
            let by = device.as_ref().map(|device| format!(" by {device}")).unwrap_or_default();
            format!("Fencing of {target} ({action}) was confirmed{by}")
        }
        EventKind::FencingEnded { target, action, error: Some(error), .. } => {
            format!("Fencing of {target} ({action}) FAILED{}", reason_suffix(error))
        }
        EventKind::Log { level, text } => format!("{level}: {text}"),
        EventKind::Readiness(readiness) => readiness.to_string(),
        EventKind::Alert(variables) => format!("Alert: {variables:?}"),
        EventKind::TransitionEnded { id } => {
            format!("Transition {id} finished ({})", command!("systole history show {}", id))
        }
    }
}

fn reason_suffix(reason: &str) -> String {
    if reason.is_empty() { String::new() } else { format!(": {reason}") }
}

#[cfg(test)]
mod tests {
    use crm_api::ElementChange;

    use super::*;

    #[test]
    fn event_describes_cib_change() {
        let element = |change: &str, path: &str| ElementChange {
            change: change.to_owned(),
            path: path.to_owned(),
        };
        let elements = vec![element("create", "/cib/a"), element("delete", "/cib/b")];
        let changes =
            |more| CibChanges { version: "0.5.0".into(), elements: elements.clone(), more };
        let text = |changes| text(&EventKind::CibChanged(changes));
        assert_eq!(text(None), "The CIB changed");
        let two = "The CIB changed to 0.5.0: create /cib/a, delete /cib/b";
        assert_eq!(text(Some(changes(0))), two);
        assert_eq!(text(Some(changes(3))), format!("{two}, and 3 more"));
    }

    #[test]
    fn formats_failover_events() {
        let name = str::to_owned;
        let operation = |action: &str, code, reason: &str| EventKind::Operation {
            node: name("n1"),
            resource: name("vip"),
            action: name(action),
            interval_ms: 0,
            code,
            reason: name(reason),
        };
        let fenced = |device, error| EventKind::FencingEnded {
            target: name("n2"),
            action: name("off"),
            device,
            error,
        };
        let membership = EventKind::Membership {
            members: vec![name("n1")],
            lost: vec![name("n2")],
            quorate: true,
        };
        for (event, expected) in [
            (membership, "Members: n1; left or lost: n2; quorum"),
            (fenced(Some(name("pdu")), None), "Fencing of n2 (off) was confirmed by pdu"),
            (fenced(None, Some(name("no device"))), "Fencing of n2 (off) FAILED: no device"),
            (operation("monitor", 7, ""), "monitor of vip on n1: found stopped"),
            (operation("start", 0, ""), "start of vip on n1: done"),
            (operation("start", 1, "in use"), "start of vip on n1: code 1: in use"),
        ] {
            assert_eq!(text(&event), expected);
        }
    }
}
