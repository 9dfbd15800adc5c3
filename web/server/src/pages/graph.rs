//! The resource dependency graph, as a diagram and as text.

mod edges;
mod layout;

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use axum::extract::{Query, State as Shared};

use super::confirmation::After;
use super::constraint;
use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::rights::Rights;
use super::severity::Severity;
use super::state::State;
use super::time::Timestamp;
use crate::app::App;
use layout::{Corner, Diagram, HEIGHT, Kind, Line, WIDTH, place};

/// Maximum resources in the diagram.
const DRAWN_MAX: usize = 200;
/// Maximum characters per box.
const LETTERS_MAX: usize = 20;

#[derive(Template)]
#[template(path = "graph.html")]
struct Page {
    frame: Frame,
    width: i32,
    height: i32,
    boxes: Vec<Shape>,
    lines: Vec<Line>,
    /// The id and the description of each constraint.
    words: Vec<(String, String)>,
    may_change: bool,
    done: Option<String>,
    /// Resources without constraints.
    free: Vec<String>,
    is_too_large: bool,
    at: String,
}

/// A resource in the diagram.
struct Shape {
    at: Corner,
    id: String,
    label: String,
    nodes: String,
    tone: Severity,
}

impl Shape {
    fn of(state: &State, id: &str, at: Corner) -> Option<Shape> {
        let resource = state.status.resources.iter().find(|resource| resource.id == id)?;
        let nodes = match resource.nodes.len() {
            0 => "not running".to_owned(),
            1 | 2 => format!("on {}", resource.nodes.join(", ")),
            count => format!("on {count} nodes"),
        };
        let tone = state.tone(resource);
        Some(Shape { at, id: id.to_owned(), label: short(id), nodes: short(&nodes), tone })
    }
}

/// Which resources are drawn, and where.
struct Plan {
    drawn: Vec<String>,
    /// Resources without constraints.
    free: Vec<String>,
    is_too_large: bool,
    picture: Diagram,
}

impl Plan {
    fn of(state: &State) -> Plan {
        let edges = edges::of(&state.cib);
        let connected = BTreeSet::from_iter(edges.iter().flat_map(|edge| [&edge.from, &edge.to]));
        let ids = state.status.resources.iter().map(|resource| resource.id.clone());
        let (mut drawn, free): (Vec<String>, Vec<String>) =
            ids.partition(|id| connected.contains(id));

        let is_too_large = drawn.len() > DRAWN_MAX;
        if is_too_large {
            drawn.clear();
        }

        // The layout knows the resources by their positions in `drawn`.
        let positions: BTreeMap<&String, usize> = drawn.iter().zip(0..).collect();
        let mut lines = Vec::new();
        for edge in &edges {
            if let (Some(from), Some(to)) = (positions.get(&edge.from), positions.get(&edge.to)) {
                lines.push((*from, *to, edge.kind));
            }
        }

        let picture = place(drawn.len(), &lines);
        Plan { drawn, free, is_too_large, picture }
    }
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Query(after): Query<After>,
) -> PageResult {
    let may_change = Rights::of(&app, &user).await?.may_change("constraints", None);
    // Lay out in the blocking task, because many constraints take a while.
    let read = app.daemon.run(&user.name, |cluster| {
        let state = State::read(cluster)?;
        let plan = Plan::of(&state);
        Ok((state, plan))
    });
    let (state, Plan { drawn, free, is_too_large, picture }) = read.await?;

    let placed = drawn.iter().zip(picture.boxes);
    let mut boxes = Vec::from_iter(placed.filter_map(|(id, at)| Shape::of(&state, id, at)));
    // Make the tab order match the reading order.
    boxes.sort_by_key(|shape| (shape.at.y, shape.at.x));
    render(&Page {
        frame: Frame::new(&app, &user, "graph"),
        width: picture.width,
        height: picture.height,
        boxes,
        lines: picture.lines,
        words: constraint::all(&state.cib),
        may_change,
        done: after.done,
        free,
        is_too_large,
        at: Timestamp::now(),
    })
}

fn short(text: &str) -> String {
    match text.chars().count() > LETTERS_MAX {
        true => text.chars().take(LETTERS_MAX - 1).chain(['…']).collect(),
        false => text.to_owned(),
    }
}
