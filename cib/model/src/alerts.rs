//! Alert agents, and the events that they are called for.
//!
//! Source: Pacemaker Explained, "Alerts".

use cib_xml::Node;

use crate::attrs::Attrs;
use crate::nvpair::Blocks;
use crate::reader::Reader;
use crate::rule::RuleInput;
use crate::text::parse_bool;
use crate::time::{Time, parse_interval_ms};

/// The default of `timestamp-format`.
const TIMESTAMP_FORMAT: &str = "%H:%M:%S.%06N";
/// The default of `timeout`, in milliseconds.
const TIMEOUT_MS: u32 = 30_000;

/// An alert agent to be called for one recipient.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// The id of the recipient, or of the alert if it has no recipients.
    pub id: String,
    /// The agent's path.
    pub path: String,
    /// The recipient's value; `None` if the alert has no recipients.
    pub recipient: Option<String>,
    /// Timeout per call, in milliseconds.
    pub timeout_ms: u64,
    /// Event timestamp format, as in date(1).
    pub timestamp_format: String,
    pub params: Vec<(String, String)>,
    pub events: AlertEvents,
    /// Whether to call the agent only for problems that the cluster cannot repair itself.
    pub urgent_only: bool,
    /// Whether to call the agent for [`UnresolvedProblem::NoFailover`].
    pub failover_readiness: bool,
    /// Whether to call the agent when a problem of the cluster's health begins or ends.
    pub health: bool,
}

/// A problem that the cluster cannot repair itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UnresolvedProblem {
    /// This node was lost, and is not confirmed to be down.
    NotFenced(String),
    /// This resource is blocked by a failure.
    Blocked(String),
    /// This resource is stopped everywhere because it failed too often.
    GivenUp(String),
    /// This clone runs without a promoted instance.
    NotPromoted(String),
    /// A problem reported by a resource's agent: resource and node.
    Reported(String, String),
    /// A resource has nowhere to fail over: resource and description.
    NoFailover(String, String),
}

/// Prefix of the node attribute in which an agent reports a problem with a resource that keeps running. The
/// resource id is appended.
pub const PROBLEM_PREFIX: &str = "#problem-";

/// The kinds of events that an alert agent is called for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertEvents {
    /// A node joins or is lost.
    pub nodes: bool,
    /// A node was fenced, or could not be.
    pub fencing: bool,
    /// An operation on a resource has ended.
    pub resources: bool,
    /// Node attribute changes: the listed attributes, or all if the list is empty.
    pub attributes: Option<Vec<String>>,
}

impl AlertEvents {
    fn read(alert: Node<'_>) -> AlertEvents {
        let Some(select) = alert.child("select") else {
            return AlertEvents { nodes: true, fencing: true, resources: true, attributes: None };
        };
        let names = |attributes: Node<'_>| {
            let names = attributes.children_named("attribute").filter_map(|a| a.attr("name"));
            names.map(str::to_owned).collect()
        };
        AlertEvents {
            nodes: select.child("select_nodes").is_some(),
            fencing: select.child("select_fencing").is_some(),
            resources: select.child("select_resources").is_some(),
            attributes: select.child("select_attributes").map(names),
        }
    }
}

/// The alert agents of a `<cib>` element that are enabled at `now`. Recipient settings override those of the
/// alert.
pub fn alerts(cib: Node<'_>, now: Time) -> Vec<Alert> {
    let reader = Reader::new(cib, now);
    let section = crate::section(cib, "alerts");
    let mut out = Vec::new();
    for alert in section.into_iter().flat_map(|section| section.children_named("alert")) {
        let whole = read(&reader, alert, &[alert], now);
        if whole.is_none() {
            continue;
        }
        let mut recipients = alert.children_named("recipient").peekable();
        if recipients.peek().is_none() {
            out.extend(whole);
            continue;
        }
        out.extend(recipients.filter_map(|to| read(&reader, alert, &[to, alert], now)));
    }
    out
}

/// Reads one agent with the settings in `from`; earlier elements take precedence.
fn read(reader: &Reader<'_>, alert: Node<'_>, from: &[Node<'_>], now: Time) -> Option<Alert> {
    let settings = |kind: &str| {
        let mut found = Attrs::new();
        let input = RuleInput { now: Some(now), ..RuleInput::default() };
        for element in from {
            Blocks::read(reader, *element, kind, "").unpack(&input, &mut found, &mut None);
        }
        found
    };
    let meta = settings("meta_attributes");
    if meta.get("enabled").and_then(parse_bool) == Some(false) {
        return None;
    }
    let timeout_ms = Some(parse_interval_ms(meta.get("timeout"))).filter(|ms| *ms > 0);
    let params = settings("instance_attributes");
    let recipient = from.first().filter(|_| from.len() > 1).and_then(|to| to.attr("value"));
    Some(Alert {
        id: from.first()?.attr("id")?.to_owned(),
        path: alert.attr("path")?.to_owned(),
        recipient: recipient.map(str::to_owned),
        timeout_ms: timeout_ms.unwrap_or(TIMEOUT_MS).into(),
        timestamp_format: meta.get("timestamp-format").unwrap_or(TIMESTAMP_FORMAT).to_owned(),
        params: params.iter().map(|(n, v)| (n.to_string(), v.to_string())).collect(),
        events: AlertEvents::read(alert),
        failover_readiness: meta.get("failover-readiness").and_then(parse_bool) == Some(true),
        health: meta.get("health-changes").and_then(parse_bool) == Some(true),
        urgent_only: meta.get("urgent-only").and_then(parse_bool) == Some(true),
    })
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;

    fn read(text: &str) -> Vec<Alert> {
        let xml = format!("<cib><configuration><alerts>{text}</alerts></configuration></cib>");
        alerts(Doc::parse(&xml).unwrap().root(), Time::from_epoch(1_700_000_000))
    }

    fn block(kind: &str, id: &str, pairs: &[(&str, &str)]) -> String {
        let pair =
            |(n, v): &(&str, &str)| format!("<nvpair id='{id}-{n}' name='{n}' value='{v}'/>");
        let pairs: String = pairs.iter().map(pair).collect();
        format!("<{kind} id='{id}'>{pairs}</{kind}>")
    }

    #[test]
    fn recipient_settings_take_precedence() {
        let meta = |id, pairs| block("meta_attributes", id, pairs);
        let params = |id, pairs| block("instance_attributes", id, pairs);
        let text = format!(
            "<alert id='a' path='/x'>{}{}<recipient id='one' value='1'/>\
             <recipient id='two' value='2'>{}{}</recipient>\
             <recipient id='three' value='3'>{}</recipient></alert><alert id='b' path='/y'/>\
             <alert id='c' path='/z'>{}<recipient id='four' value='4'/></alert>",
            meta("m", &[("timeout", "15s"), ("timestamp-format", "%s")]),
            params("p", &[("debug", "0"), ("to", "log")]),
            meta("m2", &[("timestamp-format", "%D")]),
            params("p2", &[("debug", "1")]),
            meta("m3", &[("enabled", "false")]),
            meta("m4", &[("enabled", "false")]),
        );
        let found = read(&text);
        let ids: Vec<&str> = found.iter().map(|alert| alert.id.as_str()).collect();
        assert_eq!(ids, ["one", "two", "b"]);
        let formats: Vec<&str> =
            found.iter().map(|alert| alert.timestamp_format.as_str()).collect();
        assert_eq!(formats, ["%s", "%D", TIMESTAMP_FORMAT]);
        assert_eq!([15_000, 15_000, 30_000], [0, 1, 2].map(|ix: usize| found[ix].timeout_ms));
        let pair = |n: &str, v: &str| (n.to_owned(), v.to_owned());
        assert_eq!(found[1].params, [pair("debug", "1"), pair("to", "log")]);
        assert_eq!([&found[1].recipient, &found[2].recipient], [&Some("2".to_owned()), &None]);
    }

    #[test]
    fn a_selection_replaces_the_kinds_of_events() {
        let events = |select: &str| {
            let found = read(&format!("<alert id='a' path='/x'>{select}</alert>"));
            let AlertEvents { nodes, fencing, resources, attributes } = found[0].events.clone();
            ([nodes, fencing, resources], attributes)
        };
        assert_eq!(events(""), ([true; 3], None));
        let some = "<select><select_attributes><attribute id='s' name='standby'/></select_attributes>\
                    <select_nodes/></select>";
        assert_eq!(events(some), ([true, false, false], Some(vec!["standby".to_owned()])));
        let any = "<select><select_attributes/></select>";
        assert_eq!(events(any), ([false; 3], Some(vec![])));
    }

    #[test]
    fn rules_decide_when_an_alert_is_enabled() {
        let rule = |operation: &str| {
            format!(
                "<alert id='a' path='/x'><meta_attributes id='m'><rule id='r'><date_expression \
                 id='d' operation='{operation}' start='2020-01-01' end='2020-01-01'/></rule>\
                 <nvpair id='n' name='enabled' value='false'/></meta_attributes></alert>"
            )
        };
        assert_eq!([read(&rule("gt")).len(), read(&rule("lt")).len()], [0, 1]);
    }
}
