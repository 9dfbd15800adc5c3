//! `systole history show`: one entry in detail.

use admin_ops::records::history::Context;
use admin_ops::syntax::diff::of_record;
use admin_ops::time;
use crm_history::{Action, Change, Entry, Transition};
use serde_json::{Value, json};

use crate::history::list::{ending, who};
use crate::print_json;

/// An entry with the id of its incident, if it has one.
pub(super) fn to_json(entry: &Entry, context: &Context) -> Value {
    let mut value = serde_json::to_value(entry).unwrap_or(Value::Null);
    if let (Some(incident), Value::Object(fields)) = (context.incident_of(entry), &mut value) {
        fields.insert("incident".to_owned(), json!(incident.id));
    }
    value
}

pub(super) fn run(entry: &Entry, context: &Context, json: bool) {
    if json {
        let mut value = to_json(entry, context);
        if let (Entry::Change(change), Value::Object(fields)) = (entry, &mut value) {
            fields.insert("changes".to_owned(), json!(of_record(change, context.cib.as_ref())));
        }
        return print_json(&value);
    }
    match entry {
        Entry::Change(change) => print_change(change, context),
        Entry::Transition(transition) => print_transition(transition, context),
        Entry::Request(request) => outln!("At {}, {request}", time(request.at_ms)),
        Entry::Absence(_) | Entry::Gap { .. } => {}
    }
}

fn print_change(change: &Change, context: &Context) {
    outln!("Change {} at {}", change.id, time(change.at_ms));
    outln!("  by: {} ({})", who(change), change.operation);
    outln!("  version: {} to {}", change.from, change.to);
    if let Some((old, new)) = &change.schema {
        outln!("  schema: {old} to {new}");
    }
    match of_record(change, context.cib.as_ref()) {
        Some(lines) => lines.iter().for_each(|line| outln!("  {line}")),
        None => outln!("  (too large to be recorded)"),
    }
}

fn print_transition(transition: &Transition, context: &Context) {
    let t = transition;
    outln!("Transition {} of {} at {}", t.id, t.dc, time(t.at_ms));
    if let Some(incident) = context.incident_of_transition(&t.id) {
        outln!("  cause: {} (incident {})", incident.cause.text, incident.id);
    }
    outln!("  trigger: {} (configuration {})", t.reason, t.configuration);
    outln!("  input: {}", t.input.as_deref().unwrap_or("not saved"));
    outln!("  planned: {} actions", t.planned);
    let why = t.why.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    outln!("  result: {}{why}", ending(t));
    if t.left > 0 {
        outln!("  not started: {} actions", t.left);
    }
    t.actions.iter().for_each(|action| outln!("  {}", action_line(t.at_ms, action)));
    if t.further > 0 {
        outln!("  and {} more results", t.further);
    }
}

fn action_line(begun_ms: u64, action: &Action) -> String {
    // A fence may have ended before the transition began.
    let sign = if action.at_ms < begun_ms { '-' } else { '+' };
    let away = action.at_ms.abs_diff(begun_ms);
    let what = match (action.resource.as_str(), action.interval_ms) {
        ("", _) => format!("fence ({}) of {}", action.action, action.node),
        (resource, 0) => format!("{} of {resource} on {}", action.action, action.node),
        (resource, ms) => {
            format!("{} of {resource} every {} s on {}", action.action, ms / 1000, action.node)
        }
    };
    let finding = action.finding().map(|state| format!(", found {state}"));
    let result = match (action.good, action.code) {
        _ if finding.is_some() => "done".to_owned(),
        (true, Some(0) | None) => "done".to_owned(),
        (true, Some(code)) => format!("done, code {code}"),
        (false, Some(code)) => format!("failed with code {code}"),
        (false, None) => "failed".to_owned(),
    };
    let took = action.ran_ms.map(|ms| format!(" in {ms} ms")).unwrap_or_default();
    let finding = finding.unwrap_or_default();
    let earlier = if action.earlier { ", requested by an earlier transition" } else { "" };
    let text = if action.text.is_empty() { String::new() } else { format!(": {}", action.text) };
    format!(
        "{sign}{}.{:03} s  {what}: {result}{took}{finding}{earlier}{text}",
        away / 1000,
        away % 1000
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_result_is_not_shown_as_failure() {
        let line = |interval_ms, code| {
            let action = Action {
                node: "n2".to_owned(),
                resource: "vip".to_owned(),
                action: "monitor".to_owned(),
                interval_ms,
                ran_ms: Some(5),
                code: Some(code),
                ..Action::default()
            };
            action_line(0, &action)
        };
        assert_eq!(line(0, 0), "+0.000 s  monitor of vip on n2: done in 5 ms, found running");
        assert_eq!(line(0, 1), "+0.000 s  monitor of vip on n2: failed with code 1 in 5 ms");
        let repeated = "+0.000 s  monitor of vip every 10 s on n2: failed with code 7 in 5 ms";
        assert_eq!(line(10_000, 7), repeated);
    }

    #[test]
    fn fence_before_transition_has_negative_offset() {
        let fence = Action {
            at_ms: 9_950,
            node: "n3".to_owned(),
            action: "off".to_owned(),
            good: true,
            text: "confirmed by bmc".to_owned(),
            ..Action::default()
        };
        let expected = "-0.050 s  fence (off) of n3: done: confirmed by bmc";
        assert_eq!(action_line(10_000, &fence), expected);
    }
}
