//! The page of an incident.

use admin_ops::records::history::{effects, headline};
use admin_ops::records::incident::{self, Incident};
use askama::Template;
use axum::extract::{Path, State as Shared};
use common_text::format::duration;
use crm_history::Entry;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::history::tone_of;
use super::severity::Severity;
use crate::app::App;
use crate::record;

#[derive(Template)]
#[template(path = "incident.html")]
struct Page {
    frame: Frame,
    incident: Incident,
    tone: Severity,
    bars: Vec<Bar>,
    /// The ids and effects of the transitions that did something.
    transitions: Vec<(String, String)>,
}

/// A phase, with its position in per mille of the downtime.
struct Bar {
    name: String,
    took: String,
    begin: u64,
    width: u64,
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
) -> PageResult {
    let read = app.daemon.run(&user.name, move |cluster| {
        Ok((
            incident::find(cluster, &id)?,
            record::entries(cluster, None, u32::MAX)?,
            cluster.cib()?,
        ))
    });
    let (incident, entries, cib) = read.await?;
    let own = |entry: Entry| match entry {
        Entry::Transition(t)
            if incident.transitions.contains(&t.id) && !effects(&t, None).is_empty() =>
        {
            Some((t.id.clone(), headline(&t, None, Some(&cib))))
        }
        _ => None,
    };
    let transitions = entries.into_iter().filter_map(own).collect();
    let whole = incident.phases.iter().map(|phase| phase.duration_ms).sum::<u64>().max(1);
    let mut at = 0;
    let bar = |phase: &incident::Phase| {
        let (begin, width) = (at * 1000 / whole, phase.duration_ms * 1000 / whole);
        at += phase.duration_ms;
        // A minimum width keeps short phases visible.
        Bar {
            name: phase.name.clone(),
            took: duration(phase.duration_ms),
            begin: begin.min(990),
            width: width.max(10),
        }
    };
    let bars = incident.phases.iter().map(bar).collect();
    render(&Page {
        frame: Frame::new(&app, &user, "history"),
        tone: tone_of(&incident),
        incident,
        bars,
        transitions,
    })
}
