//! The history page: configuration changes, transitions and fencing.

use admin_ops::{changes, fencing, time};
use askama::Template;
use axum::extract::{Query, State as Shared};
use axum::http::StatusCode;
use crm_history::{Action, Entry, Outcome, Transition};

use super::action::After;
use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::severity::Severity;
use super::time::{Timestamp, duration};
use crate::app::App;
use crate::problem::Problem;
use crate::record;

/// How many entries are shown.
const SHOWN: u32 = 200;

#[derive(Template)]
#[template(path = "history.html")]
struct Page {
    frame: Frame,
    done: Option<String>,
    events: Vec<Event>,
    at: String,
}

struct Event {
    at_ms: u64,
    at: String,
    tone: Severity,
    title: String,
    lines: Vec<String>,
    /// The id of a change that can be undone.
    undo: Option<String>,
    /// The id of an entry that has a detail page.
    page: Option<String>,
}

impl Event {
    fn new(at_ms: u64, tone: Severity, title: String, lines: Vec<String>) -> Event {
        Event { at_ms, at: time(at_ms), tone, title, lines, undo: None, page: None }
    }
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Query(after): Query<After>,
) -> PageResult {
    let read = app.daemon.run(&user.name, |cluster| {
        Ok((record::newest(cluster, SHOWN)?, fencing::history(cluster)?))
    });
    let (Some(entries), fences) = read.await? else {
        let text = "the history cannot be filtered by ACLs, so only unrestricted users can view it";
        return Err(Problem::new(StatusCode::FORBIDDEN, text).into());
    };
    let mut events: Vec<Event> = entries.into_iter().filter_map(from_record).collect();
    events.extend(fences.into_iter().map(fence));
    events.sort_by_key(|event| std::cmp::Reverse(event.at_ms));
    let frame = Frame::new(&app, &user, "history");
    render(&Page { frame, done: after.done, events, at: Timestamp::now() })
}

fn from_record(entry: Entry) -> Option<Event> {
    Some(match entry {
        Entry::Change(past) => {
            let lines = changes::of_record(&past);
            let who = if past.user.is_empty() { "The cluster" } else { &past.user };
            let title = format!("{who} changed the configuration ({}, {})", past.client, past.id);
            let too_large = || vec!["The change was too large to be recorded.".to_owned()];
            let undo = lines.is_some().then_some(past.id);
            let lines = lines.unwrap_or_else(too_large);
            Event { undo, ..Event::new(past.at_ms, Severity::Off, title, lines) }
        }
        Entry::Transition(transition) if transition.actions.is_empty() => return None,
        Entry::Transition(transition) => transition_event(&transition),
        Entry::Absence(absence) => {
            Event::new(absence.since_ms, Severity::Warning, absence.to_string(), Vec::new())
        }
        Entry::Gap { at_ms, lost } => {
            let title =
                format!("{lost} entries were dropped here: too many events occurred at once");
            Event::new(at_ms, Severity::Warning, title, Vec::new())
        }
    })
}

fn transition_event(transition: &Transition) -> Event {
    let lines = transition.actions.iter().map(|action| {
        let took = action.ran_ms.map_or(String::new(), |ms| format!(" in {}", duration(ms)));
        let what = format!("{} {} on {}", action.action, action.resource, action.node);
        let text = match action.text.as_str() {
            "" => String::new(),
            text => format!(": {text}"),
        };
        let sign = if action.has_failed() { "FAILED: " } else { "" };
        format!("{sign}{what}{took}{text}")
    });
    let failed = transition.actions.iter().any(Action::has_failed);
    let end = match transition.outcome {
        Outcome::Complete => String::new(),
        outcome => format!(" ({})", outcome.to_string().to_lowercase()),
    };
    let title = format!("Transition: {}{end}", transition.reason);
    let tone = if failed { Severity::Bad } else { Severity::Good };
    let page = Some(transition.id.clone());
    Event { page, ..Event::new(transition.at_ms, tone, title, lines.collect()) }
}

fn fence(entry: fencing::Entry) -> Event {
    let (tone, end) = match entry.state.as_str() {
        "done" => (Severity::Warning, "was fenced"),
        "failed" => (Severity::Bad, "could not be fenced"),
        _ => (Severity::Busy, "is being fenced"),
    };
    let by = entry.device.map(|device| format!("Fence device: {device}")).into_iter();
    let title = format!("Node {} {end} ({})", entry.target, entry.action);
    Event::new(entry.at.saturating_mul(1000), tone, title, by.chain(entry.reason).collect())
}
