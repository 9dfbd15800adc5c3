//! The resource dependency graph, as a diagram and as text.

mod layout;

use std::collections::{BTreeMap, BTreeSet};

use admin_ops::configure::resource;
use admin_ops::model_of;
use askama::Template;
use axum::extract::{Query, State as Shared};
use cib_model::{Colocation, Constraint, ResourceSet, Str};
use cib_xml::{Doc, Node};

use super::action::After;
use super::constraint;
use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::rights::Rights;
use super::severity::Severity;
use super::state::State;
use super::time::Timestamp;
use crate::app::App;
use layout::{Box, Diagram, HEIGHT, Kind, Line, WIDTH, place};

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
    at: Box,
    id: String,
    label: String,
    nodes: String,
    tone: Severity,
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
        let edges = edges(&state.cib);
        let ends: BTreeSet<&String> = edges.iter().flat_map(|(from, to, _)| [from, to]).collect();
        let names = state.status.resources.iter().map(|resource| resource.id.clone());
        let (mut drawn, free): (Vec<String>, Vec<String>) = names.partition(|id| ends.contains(id));
        let is_too_large = drawn.len() > DRAWN_MAX;
        if is_too_large {
            drawn.clear();
        }
        let numbers: BTreeMap<&String, usize> = drawn.iter().zip(0..).collect();
        let known = edges
            .iter()
            .filter_map(|(from, to, kind)| Some((*numbers.get(from)?, *numbers.get(to)?, *kind)));
        let picture = place(drawn.len(), &known.collect::<Vec<_>>());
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
    let shape = |(id, at): (&String, Box)| {
        let resource = state.status.resources.iter().find(|resource| resource.id == *id)?;
        let nodes = match resource.nodes.len() {
            0 => "not running".to_owned(),
            1 | 2 => format!("on {}", resource.nodes.join(", ")),
            count => format!("on {count} nodes"),
        };
        Some(Shape {
            at,
            id: id.clone(),
            label: short(id),
            nodes: short(&nodes),
            tone: state.tone(resource),
        })
    };
    let mut boxes: Vec<Shape> = drawn.iter().zip(picture.boxes).filter_map(shape).collect();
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

/// The order and colocation edges between resources. Members of groups and clones are mapped to their parent.
fn edges(cib: &Doc) -> Vec<(String, String, Kind)> {
    let mut tops = BTreeMap::new();
    for top in resource::resources(cib).into_iter().flat_map(Node::children) {
        let own = top.attr("id").unwrap_or_default();
        tops.extend(top.descendants().filter_map(|part| Some((part.attr("id")?, own))));
    }
    let (mut all, mut known) = (Vec::new(), BTreeSet::new());
    let mut add = |from: &str, to: &str, kind| {
        let Some((from, to)) = tops.get(from).copied().zip(tops.get(to).copied()) else { return };
        if from != to && known.insert((from, to, kind)) {
            all.push((from.to_owned(), to.to_owned(), kind));
        }
    };
    let of_score = |score: &str| if score.starts_with('-') { Kind::Apart } else { Kind::With };
    let (model, _) = model_of(cib.clone());
    for constraint in &model.constraints {
        let (kind, from, to, sets) = match constraint {
            Constraint::Order(order) => (Kind::After, &order.first, &order.then, &order.sets),
            Constraint::Colocation(Colocation { score, primary, dependent, sets, .. }) => {
                (score.as_deref().map_or(Kind::With, of_score), primary, dependent, sets)
            }
            _ => continue,
        };
        from.iter().zip(to).for_each(|(from, to)| add(from, to, kind));
        // Members depend on the previous one unless the set disables that. A set starts after the previous
        // set, but determines that set's placement.
        let mut before: [Vec<Str>; 2] = Default::default();
        for ResourceSet { members, score, sequential, .. } in sets {
            let own_kind = score.as_deref().filter(|_| kind != Kind::After).map_or(kind, of_score);
            let ends: [Vec<Str>; 2] = match *sequential != Some(false) {
                true => {
                    members.windows(2).for_each(|pair| add(&pair[0], &pair[1], own_kind));
                    [members.first(), members.last()].map(|end| end.into_iter().cloned().collect())
                }
                false => [members.clone(), members.clone()],
            };
            let (upper, lower) = match kind {
                Kind::After => (&before[1], &ends[0]),
                _ => (&ends[1], &before[0]),
            };
            for from in upper {
                lower.iter().for_each(|to| add(from, to, kind));
            }
            before = ends;
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edges_connect_top_level_resources() {
        let text = r#"<cib><configuration><resources><group id="g"><primitive id="a"/><primitive id="b"/>
            </group><primitive id="c"/><clone id="d"><primitive id="e"/></clone></resources><constraints>
            <rsc_order id="1" first="a" then="c"/><rsc_order id="2" first="a" then="b"/>
            <rsc_colocation id="3" rsc="c" with-rsc="e" score="-5"/>
            <rsc_order id="4"><resource_set id="5" sequential="false"><resource_ref id="a"/>
            <resource_ref id="c"/></resource_set><resource_set id="6"><resource_ref id="d"/></resource_set>
            </rsc_order></constraints></configuration></cib>"#;
        let found = edges(&Doc::parse(text).unwrap());
        let found: Vec<(&str, &str, Kind)> =
            found.iter().map(|(from, to, kind)| (from.as_str(), to.as_str(), *kind)).collect();
        assert_eq!(
            found,
            [
                ("g", "c", Kind::After),
                ("d", "c", Kind::Apart),
                ("g", "d", Kind::After),
                ("c", "d", Kind::After)
            ]
        );
    }

    #[test]
    fn a_colocated_set_depends_on_the_one_after_it() {
        let text = r#"<cib><configuration><resources><primitive id="a"/><primitive id="b"/>
            <primitive id="c"/><primitive id="d"/></resources><constraints>
            <rsc_colocation id="1" score="INFINITY"><resource_set id="2" score="-5"><resource_ref id="a"/>
            <resource_ref id="b"/></resource_set><resource_set id="3"><resource_ref id="c"/>
            <resource_ref id="d"/></resource_set></rsc_colocation></constraints></configuration></cib>"#;
        let found = edges(&Doc::parse(text).unwrap());
        let found: Vec<(&str, &str, Kind)> =
            found.iter().map(|(from, to, kind)| (from.as_str(), to.as_str(), *kind)).collect();
        let expected = [("a", "b", Kind::Apart), ("c", "d", Kind::With), ("d", "a", Kind::With)];
        assert_eq!(found, expected);
    }
}
