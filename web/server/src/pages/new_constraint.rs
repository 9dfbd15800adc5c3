//! The forms for a new constraint. [`super::action`] previews and creates it.

use admin_ops::configure::constraint::NewConstraint;
use admin_ops::shared::edit::KINDS;
use askama::Template;
use axum::extract::State as Shared;
use cib_xml::{Doc, Node};
use serde::Deserialize;

use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::rights::Rights;
use super::state::State;
use crate::app::App;

#[derive(Template)]
#[template(path = "new_constraint.html")]
struct Page {
    frame: Frame,
    resources: Vec<String>,
    nodes: Vec<String>,
}

/// What one of the forms submits. An empty role stands for any.
#[derive(Clone, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(super) enum Submitted {
    Location {
        resource: String,
        node: String,
        score: String,
    },
    Colocation {
        resource: String,
        with: String,
        score: String,
        with_role: String,
    },
    Order {
        first: String,
        first_action: String,
        then: String,
        then_action: String,
        strength: String,
    },
}

impl From<Submitted> for NewConstraint {
    fn from(submitted: Submitted) -> NewConstraint {
        match submitted {
            Submitted::Location { resource, node, score } => {
                NewConstraint::Location { resource, node, score }
            }
            Submitted::Colocation { resource, with, score, with_role } => {
                let with_role = Some(with_role).filter(|role| !role.is_empty());
                NewConstraint::Colocation { resource, with, score, role: None, with_role }
            }
            Submitted::Order { first, first_action, then, then_action, strength } => {
                let then_action = Some(then_action);
                NewConstraint::Order {
                    first,
                    then,
                    first_action,
                    then_action,
                    strength,
                    symmetrical: true,
                }
            }
        }
    }
}

pub(super) async fn show(Shared(app): Shared<App>, ConsoleUser(user): ConsoleUser) -> PageResult {
    Rights::of(&app, &user).await?.require_change("constraints", None)?;
    let state = app.daemon.run(&user.name, State::read).await?;
    render(&Page {
        frame: Frame::new(&app, &user, "graph"),
        resources: candidates(&state.cib),
        nodes: state.view.nodes.iter().map(|node| node.name.to_string()).collect(),
    })
}

/// The top-level resources and the members of groups, with the fence devices last. What a clone or bundle
/// contains is constrained through it.
fn candidates(cib: &Doc) -> Vec<String> {
    let is_resource = |node: &Node<'_>| KINDS.contains(&node.name());
    let section = cib_model::section(cib.root(), "resources");

    let mut found = Vec::new();
    for top in section.into_iter().flat_map(Node::children).filter(is_resource) {
        found.push(top);
        if top.name() == "group" {
            found.extend(top.children().filter(is_resource));
        }
    }
    found.sort_by_key(|resource| resource.attr("class") == Some("stonith"));
    found.iter().filter_map(|resource| resource.attr("id")).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clone_stands_for_its_content_and_fence_devices_come_last() {
        let text = "<cib><configuration><resources><primitive id='fence' class='stonith'/>\
            <group id='site'><primitive id='web'/></group><clone id='db-clone'><primitive id='db'/></clone>\
            </resources></configuration></cib>";
        assert_eq!(candidates(&Doc::parse(text).unwrap()), ["site", "web", "db-clone", "fence"]);
    }
}
