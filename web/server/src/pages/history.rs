//! The history page: incidents first, then the other configuration changes, transitions and fencing.

use admin_ops::records::fence_history;
use admin_ops::records::history::{self, Context};
use admin_ops::records::incident::{Incident, State};
use admin_ops::syntax::diff;
use admin_ops::time;
use askama::Template;
use axum::extract::{Query, State as Shared};
use axum::http::StatusCode;
use crm_history::{Action, Change, Entry, Transition};
use serde::Deserialize;

use super::confirmation::After;
use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use super::time::Timestamp;
use crate::app::App;
use crate::problem::Problem;
use crate::record;

/// How many entries are shown.
const SHOWN: u32 = 200;
/// How many resolved incidents are shown unless all are requested.
const INCIDENTS: usize = 5;
/// A change with more lines is collapsed.
const UNFOLDED_MAX: usize = 6;

#[derive(Template)]
#[template(path = "history.html")]
struct Page {
    frame: Frame,
    done: Option<String>,
    /// Newest first, each with its entries.
    incidents: Vec<(Incident, Severity, Vec<Event>)>,
    /// The number of incidents that are not shown.
    older: usize,
    events: Vec<Event>,
    at: String,
}

struct Event {
    at_ms: u64,
    at: String,
    tone: Severity,
    title: String,
    note: String,
    lines: Vec<String>,
    is_folded: bool,
    /// The id of a change that can be undone.
    undo: Option<String>,
    /// The id of an entry that has a detail page.
    page: Option<String>,
}

impl Event {
    fn new(at_ms: u64, tone: Severity, title: String, note: String) -> Event {
        Event {
            at_ms,
            at: time(at_ms),
            tone,
            title,
            note,
            lines: Vec::new(),
            is_folded: false,
            undo: None,
            page: None,
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Extent {
    #[serde(default)]
    all: bool,
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Query(after): Query<After>,
    Query(extent): Query<Extent>,
) -> PageResult {
    let read = app.daemon.run(&user.name, |cluster| {
        let Some(entries) = record::newest(cluster, SHOWN)? else { return Ok(None) };
        Ok(Some((entries, fence_history::history(cluster)?, Context::of(cluster)?)))
    });
    let Some((mut entries, mut fences, context)) = read.await? else {
        let text = "the history cannot be filtered by ACLs, so only unrestricted users can view it";
        return Err(Problem::new(StatusCode::FORBIDDEN, text));
    };
    entries.retain(|entry| context.is_of_interest(entry));
    context.complete_outages(&mut entries);
    let all = context.incidents.iter().rev().enumerate();
    let shown = all.filter(|(ix, it)| extent.all || *ix < INCIDENTS || it.state != State::Resolved);
    let mut incidents: Vec<_> =
        shown.map(|(_, it)| (it.clone(), tone_of(it), Vec::new())).collect();
    let mut events = Vec::new();
    for group in context.grouped(entries) {
        let own = group.entries.into_iter().filter_map(|entry| from_record(entry, &context));
        match group.incident.map(|it| incidents.iter_mut().find(|(shown, ..)| shown.id == it.id)) {
            Some(Some((.., entries))) => entries.extend(own),
            Some(None) => {}
            None => events.extend(own),
        }
    }
    fences.retain(|it| context.incident_of_node(&it.target, it.at.saturating_mul(1000)).is_none());
    events.extend(fences.into_iter().map(fence));
    events.sort_by_key(|event| event.at_ms);
    events.reverse();
    let (frame, older) =
        (Frame::new(&app, &user, "history"), context.incidents.len() - incidents.len());
    render(&Page { frame, done: after.done, incidents, older, events, at: Timestamp::now() })
}

pub(super) fn tone_of(incident: &Incident) -> Severity {
    match incident.state {
        State::Ongoing => Severity::Bad,
        State::Degraded => Severity::Warning,
        State::Resolved => Severity::Good,
    }
}

fn from_record(entry: Entry, context: &Context) -> Option<Event> {
    Some(match entry {
        Entry::Change(past) => change_event(past, context),
        Entry::Transition(transition) if history::effects(&transition, None).is_empty() => {
            return None;
        }
        Entry::Transition(transition) => transition_event(&transition, context),
        Entry::Absence(absence) => {
            let is_planned = absence.announced && context.fault_before(&absence).is_none();
            let tone = if is_planned { Severity::Off } else { Severity::Warning };
            Event::new(absence.since_ms, tone, context.describe_outage(&absence), String::new())
        }
        Entry::Request(request) => {
            let title = format!("{} asked to {}", request.user, request.action);
            let note = format!("{} {} from {}", request.client, request.command, request.node);
            Event::new(request.at_ms, Severity::Off, title, note)
        }
        Entry::Gap { at_ms, lost } => {
            let title =
                format!("{lost} entries were dropped here: too many events occurred at once");
            Event::new(at_ms, Severity::Warning, title, String::new())
        }
    })
}

fn change_event(past: Change, context: &Context) -> Event {
    let lines = diff::of_record(&past, context.cib.as_ref());
    let is_state = context.is_agent_state(&past);
    let title = match &*past.user {
        _ if is_state => "Resource agent state changed".to_owned(),
        "" => "This node caught up with the cluster's configuration".to_owned(),
        user => format!("{user} changed the configuration"),
    };
    let note = format!("{} {} from {}", past.client, past.command, past.node);
    let undo = (lines.is_some() && !is_state && !diff::is_only_records(&past)).then_some(past.id);
    let lines =
        lines.unwrap_or_else(|| vec!["The change was too large to be recorded.".to_owned()]);
    let is_folded = is_state || lines.len() > UNFOLDED_MAX;
    Event { undo, lines, is_folded, ..Event::new(past.at_ms, Severity::Off, title, note) }
}

fn transition_event(transition: &Transition, context: &Context) -> Event {
    let failed = transition.actions.iter().any(Action::has_failed);
    let tone = if failed { Severity::Bad } else { Severity::Good };
    let note = match context.incident_of_transition(&transition.id) {
        Some(_) => String::new(),
        None => format!("trigger: {}", transition.reason),
    };
    let page = Some(transition.id.clone());
    Event {
        page,
        ..Event::new(
            transition.at_ms,
            tone,
            history::headline(transition, None, context.cib.as_ref()),
            note,
        )
    }
}

fn fence(entry: fence_history::Entry) -> Event {
    let (tone, end) = match entry.state.as_str() {
        "done" => (Severity::Warning, "was fenced"),
        "failed" => (Severity::Bad, "could not be fenced"),
        _ => (Severity::Busy, "is being fenced"),
    };
    let by = entry.device.map(|device| format!("Fence device: {device}")).into_iter();
    let title = format!("Node {} {end} ({})", entry.target, entry.action);
    Event::new(
        entry.at.saturating_mul(1000),
        tone,
        title,
        by.chain(entry.reason).collect::<Vec<_>>().join(": "),
    )
}
