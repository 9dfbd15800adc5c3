//! Colours and words for what is known about a service, on the page of its resource.

use std::time::Duration;

use admin_ops::drill::Report;
use admin_ops::judge::readiness::{Node, NodeState};
use admin_ops::judge::service::{Server, Target};
use admin_ops::state::status::Check;
use cib_xml::Doc;

use super::severity::Severity;
use super::time::{Timestamp, duration};

pub(super) fn answer(server: &Server) -> (Severity, String) {
    let tone = match server.answer {
        Some(Check::Answers | Check::AcceptsConnections) => Severity::Good,
        Some(Check::OnlyErrors) => Severity::Warning,
        Some(Check::Failing) => Severity::Bad,
        Some(Check::NotChecked) | None => Severity::Off,
    };
    (tone, server.answer.unwrap_or(Check::NotChecked).to_string().to_lowercase())
}

pub(super) fn target(target: &Target) -> (Severity, String) {
    let words = |time: Duration| duration(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let forecast = match target.forecast {
        Some(Duration::MAX) => "there is a failure after which it would stay down".to_owned(),
        Some(time) => format!("the longest forecast is {}", words(time)),
        None => "there is no forecast".to_owned(),
    };
    let measured = match target.measured {
        Some(time) => format!("the last drill measured {}", words(time)),
        None => "no drill has measured it".to_owned(),
    };

    let tone = match target.forecast.max(target.measured) {
        Some(worst) if worst > target.limit => Severity::Warning,
        Some(_) => Severity::Good,
        None => Severity::Off,
    };
    (tone, format!("{} for {}: {forecast}, and {measured}", words(target.limit), target.name))
}

/// A node's state for a service, and the evidence for that.
pub(super) fn evidence(node: &Node) -> (Severity, &'static str, String) {
    let (tone, state) = match node.state {
        NodeState::Active => (Severity::Good, "active"),
        NodeState::Ready => (Severity::Good, "ready"),
        NodeState::Unknown => (Severity::Warning, "unknown"),
        NodeState::NotReady => (Severity::Bad, "not ready"),
        NodeState::Excluded => (Severity::Off, "excluded"),
    };

    let mut text = node.reason.clone().unwrap_or_else(|| node.evidence.describe().to_owned());
    text.extend(node.remedy.iter().map(|remedy| format!("; {remedy}")));
    if let Some(at_ms) = node.started_at_ms {
        text += &format!(", {} ago", Timestamp::of((at_ms / 1000).cast_signed()).ago);
    }
    (tone, state, text)
}

/// The latest drill that has tried one of these resources.
pub(super) fn last_drill(cib: &Doc, is_own: impl Fn(&str) -> bool) -> Option<Report> {
    let has_tried = |report: &Report| {
        report.steps.iter().any(|step| step.service.as_deref().is_some_and(&is_own))
    };
    admin_ops::drill::all(cib).into_iter().rfind(has_tried)
}
