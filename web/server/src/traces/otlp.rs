//! Encodes a transition as an OTLP JSON trace: ids are hexadecimal, 64-bit numbers are strings, and enums are
//! numbers.

use std::fmt::Display;

use crm_api::Info;
use crm_history::{Absence, Action, Outcome, Transition};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

/// `SPAN_KIND_INTERNAL`.
const INTERNAL: u8 = 1;
/// `STATUS_CODE_ERROR`.
const ERROR: u8 = 2;
const HOUR_MS: u64 = 3_600_000;
/// The name of a trace's root span.
const ROOT: &str = "transition";

/// Whether a transition is worth exporting. Most plans have no actions.
pub(super) fn should_export(transition: &Transition) -> bool {
    transition.planned > 0 || !transition.actions.is_empty()
}

/// The export request for a transition. `info` describes the sending node, and `before` is the previous
/// transition.
pub(super) fn request(
    info: &Info,
    transition: &Transition,
    before: Option<&Transition>,
    absences: &[Absence],
) -> Value {
    let trace = trace_id(&info.cluster, transition);
    let losses = losses(transition, before, absences);
    let mut whole = Span::of(transition);
    // The trace includes the failure detection time.
    let earliest_ms = losses.iter().map(|span| span.from_ms).min();
    whole.from_ms = whole.from_ms.min(earliest_ms.unwrap_or(u64::MAX));
    let root = span_id(&trace, ROOT);
    let mut spans = vec![whole.json(&trace)];
    // An interrupted transition is continued by the next one.
    let continued = before.filter(|before| {
        should_export(before) && matches!(before.outcome, Outcome::Stopped | Outcome::Lost)
    });
    if let Some(before) = continued {
        let trace = trace_id(&info.cluster, before);
        spans[0]["links"] = json!([{ "traceId": trace, "spanId": span_id(&trace, ROOT) }]);
    }
    let actions = transition.actions.iter().enumerate();
    let actions = actions.map(|(at, action)| Span::of_action(at, action, transition));
    spans.extend(losses.into_iter().chain(actions).map(|span| {
        let mut span = span.json(&trace);
        span["parentSpanId"] = json!(root);
        span
    }));
    let resource = [
        text("service.name", "systole"),
        text("service.namespace", &info.cluster),
        text("service.version", &info.version),
        text("host.name", &info.name),
    ];
    json!({ "resourceSpans": [{
        "resource": { "attributes": resource },
        "scopeSpans": [{ "scope": { "name": "systole-web" }, "spans": spans }],
    }] })
}

/// Spans for the node losses detected since the previous transition began, which this one reacts to. Each
/// runs from the last heartbeat until the node was declared lost.
fn losses(transition: &Transition, before: Option<&Transition>, absences: &[Absence]) -> Vec<Span> {
    let Some(before) = before else { return Vec::new() };
    let own = absences.iter().filter_map(|absence| {
        let Absence { node, since_ms, given_up, .. } = absence;
        let given_up = given_up.as_ref().filter(|given_up| {
            before.at_ms < given_up.at_ms && given_up.at_ms <= transition.at_ms
        })?;
        let reason = given_up.reason.to_string();
        Some(Span {
            part: format!("loss of {node}"),
            name: format!("detect loss of {node}"),
            from_ms: *since_ms,
            to_ms: given_up.at_ms,
            attributes: vec![text("systole.node", node), text("systole.reason", &reason)],
            error: None,
        })
    });
    own.collect()
}

struct Span {
    /// Identifies the span within its trace.
    part: String,
    name: String,
    from_ms: u64,
    to_ms: u64,
    attributes: Vec<Value>,
    /// The failure reason, if any.
    error: Option<String>,
}

impl Span {
    fn of(transition: &Transition) -> Span {
        let Transition { outcome, why, .. } = transition;
        let result = outcome.to_string().to_lowercase();
        let error = match outcome {
            Outcome::Complete | Outcome::Stopped => None,
            Outcome::Terminated | Outcome::Lost => Some(why.as_ref().unwrap_or(&result).clone()),
        };
        let mut attributes = vec![
            text("systole.transition", &transition.id),
            text("systole.dc", &transition.dc),
            text("systole.reason", &transition.reason),
            text("systole.configuration", &transition.configuration),
            text("systole.outcome", &result),
            number("systole.actions.planned", transition.planned),
            number("systole.actions.left", transition.left),
            number("systole.actions.unrecorded", transition.further),
        ];
        attributes.extend(why.iter().map(|why| text("systole.why", why)));
        attributes.extend(transition.input.iter().map(|file| text("systole.input", file)));
        Span {
            part: ROOT.to_owned(),
            name: ROOT.to_owned(),
            from_ms: transition.at_ms,
            to_ms: transition.ended_ms,
            attributes,
            error,
        }
    }

    fn of_action(at: usize, action: &Action, transition: &Transition) -> Span {
        let Action { node, resource, action: operation, text: reason, .. } = action;
        let name = match (resource.as_str(), operation.as_str()) {
            ("", "on") => format!("unfence {node}"),
            ("", _) => format!("fence {node}"),
            (resource, operation) => format!("{operation} {resource}"),
        };
        // A fence's start time is not recorded, but fencing is requested first.
        let begun_ms = action.ran_ms.map(|ran_ms| action.at_ms.saturating_sub(ran_ms));
        let mut attributes = vec![text("systole.node", node), text("systole.operation", operation)];
        if !resource.is_empty() {
            attributes.push(text("systole.resource", resource));
            attributes.push(number("systole.interval_ms", action.interval_ms));
        }
        attributes.extend(action.code.map(|code| number("systole.exit_code", code)));
        if !reason.is_empty() {
            attributes.push(text("systole.reason", reason));
        }
        let error = action.has_failed().then(|| match action.code {
            Some(code) if reason.is_empty() => format!("exit code {code}"),
            _ => reason.clone(),
        });
        Span {
            part: format!("action {at}"),
            name,
            from_ms: begun_ms.unwrap_or(transition.at_ms),
            to_ms: action.at_ms,
            attributes,
            error,
        }
    }

    fn json(self, trace: &str) -> Value {
        let status = match self.error {
            Some(message) => json!({ "code": ERROR, "message": message }),
            None => json!({}),
        };
        let nanoseconds = |ms: u64| ms.saturating_mul(1_000_000).to_string();
        json!({
            "traceId": trace,
            "spanId": span_id(trace, &self.part),
            "name": self.name,
            "kind": INTERNAL,
            // A fence may have ended before the transition began, and the clock may have been set back.
            "startTimeUnixNano": nanoseconds(self.from_ms.min(self.to_ms)),
            "endTimeUnixNano": nanoseconds(self.to_ms),
            "attributes": self.attributes,
            "status": status,
        })
    }
}

/// Derived from data that all nodes share, so the collector merges a trace sent by two nodes. It includes the
/// time because transition ids may eventually repeat, but only the hour, because node clocks differ. A
/// transition at the turn of an hour may thus yield two traces, which is harmless.
fn trace_id(cluster: &str, transition: &Transition) -> String {
    id(&format!("{cluster}\n{}\n{}", transition.id, transition.at_ms / HOUR_MS), 16)
}

fn span_id(trace: &str, part: &str) -> String {
    id(&format!("{trace}\n{part}"), 8)
}

fn id(text: &str, bytes: usize) -> String {
    let hash = digest(&SHA256, text.as_bytes());
    hex::encode(&hash.as_ref()[..bytes])
}

fn text(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

fn number(key: &str, value: impl Display) -> Value {
    json!({ "key": key, "value": { "intValue": value.to_string() } })
}

#[cfg(test)]
mod tests {
    use crm_history::{DeclaredLost, Reason};

    use super::*;

    fn info(node: &str) -> Info {
        Info { cluster: "berlin".to_owned(), name: node.to_owned(), ..Info::default() }
    }

    fn transition(id: &str, at_ms: u64, outcome: Outcome, actions: Vec<Action>) -> Transition {
        Transition {
            id: id.to_owned(),
            at_ms,
            ended_ms: at_ms + 900,
            dc: "n1".to_owned(),
            reason: "n3 was lost".to_owned(),
            configuration: "0.12".to_owned(),
            input: None,
            outcome,
            why: None,
            planned: 2,
            left: 0,
            actions,
            further: 0,
        }
    }

    fn action(action: &str, resource: &str, node: &str, at_ms: u64, ran_ms: Option<u64>) -> Action {
        Action {
            at_ms,
            node: node.to_owned(),
            resource: resource.to_owned(),
            action: action.to_owned(),
            ran_ms,
            code: ran_ms.map(|_| 0),
            good: true,
            ..Action::default()
        }
    }

    /// Finds a span in a request by name.
    fn span<'a>(request: &'a Value, name: &str) -> &'a Value {
        let spans = request["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap();
        spans.iter().find(|span| span["name"] == name).unwrap()
    }

    fn attribute<'a>(span: &'a Value, key: &str) -> &'a Value {
        let all = span["attributes"].as_array().unwrap();
        &all.iter().find(|known| known["key"] == key).unwrap()["value"]
    }

    /// A span's start and end, in milliseconds.
    fn times(span: &Value) -> [u64; 2] {
        let ms = |key: &str| span[key].as_str().unwrap().parse::<u64>().unwrap() / 1_000_000;
        [ms("startTimeUnixNano"), ms("endTimeUnixNano")]
    }

    #[test]
    fn a_failover_has_spans_for_the_loss_the_fence_and_each_operation() {
        let stopped = transition("4-abcd", 1000, Outcome::Stopped, Vec::new());
        let mut start = action("start", "vip", "n2", 9800, Some(300));
        (start.code, start.good, start.text) = (Some(1), false, "no such device".to_owned());
        let earlier = action("off", "", "n4", 8950, None);
        let actions = vec![earlier, action("reboot", "", "n3", 9400, None), start];
        let failover = transition("5-abcd", 9000, Outcome::Complete, actions);
        let absence = |node: &str, since_ms, at_ms| {
            let given_up = DeclaredLost { at_ms, by: "n1".to_owned(), reason: Reason::PowerOff };
            let node = node.to_owned();
            Absence { node, since_ms, given_up: Some(given_up), ..Absence::default() }
        };
        // The first outage was already known to the previous transition.
        let absences = [absence("n4", 100, 900), absence("n3", 8200, 8900)];
        let request = request(&info("n1"), &failover, Some(&stopped), &absences);

        let root = span(&request, "transition");
        assert_eq!((times(root), &root["kind"]), ([8200, 9900], &json!(1)));
        assert_eq!(attribute(root, "systole.reason"), &json!({ "stringValue": "n3 was lost" }));
        assert_eq!(attribute(root, "systole.actions.planned"), &json!({ "intValue": "2" }));
        assert!(root["parentSpanId"].is_null() && root["status"] == json!({}));
        assert_eq!(root["links"][0]["traceId"], trace_id("berlin", &stopped));
        for (name, expected) in [
            ("detect loss of n3", [8200, 8900]),
            ("fence n4", [8950, 8950]),
            ("fence n3", [9000, 9400]),
            ("start vip", [9500, 9800]),
        ] {
            let span = span(&request, name);
            assert_eq!(times(span), expected, "{name}");
            assert_eq!(span["parentSpanId"], root["spanId"]);
            assert_eq!(span["traceId"], root["traceId"]);
        }
        let start = span(&request, "start vip");
        assert_eq!(start["status"], json!({ "code": 2, "message": "no such device" }));
        assert_eq!(attribute(start, "systole.exit_code"), &json!({ "intValue": "1" }));
        assert_eq!(attribute(start, "systole.node"), &json!({ "stringValue": "n2" }));
        assert!(!request.to_string().contains("loss of n4"), "{request}");
    }

    #[test]
    fn two_nodes_give_a_transition_the_same_ids() {
        let ids = |node: &str, id: &str, at_ms: u64| {
            let actions = vec![action("start", "vip", "n2", at_ms + 50, Some(10))];
            let transition = transition(id, at_ms, Outcome::Complete, actions);
            let request = request(&info(node), &transition, None, &[]);
            let start = span(&request, "start vip");
            ["traceId", "spanId", "parentSpanId"].map(|key| start[key].as_str().unwrap().to_owned())
        };
        let first = ids("n1", "4-abcd", HOUR_MS);
        assert_eq!([32, 16, 16], first.each_ref().map(String::len));
        assert_eq!(ids("n2", "4-abcd", HOUR_MS + 3), first, "its clock differs");
        assert_ne!(ids("n1", "5-abcd", HOUR_MS)[0], first[0]);
        assert_ne!(ids("n1", "4-abcd", 9 * HOUR_MS)[0], first[0]);
    }
}
