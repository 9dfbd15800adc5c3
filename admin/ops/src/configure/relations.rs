//! A resource's relations to other resources, and its fail counts.

use cib_xml::{Doc, Node};
use crm_scheduler::overview::Overview;
use serde::Serialize;
use utoipa::ToSchema;

use crate::configure::constraint::resources;
use crate::configure::resource::{executor_names, find};
use crate::shared::edit::KINDS;
use crate::syntax::text;

/// A resource's relations to other resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Relations {
    /// The resource id.
    pub id: String,
    /// The resource's ancestors, innermost first.
    pub within: Vec<String>,
    /// The resource's members.
    pub members: Vec<String>,
    /// The constraints on the resource and its ancestors, in `systole config` syntax.
    pub constraints: Vec<String>,
}

/// Looks up a resource's relations.
///
/// # Errors
/// If the resource does not exist.
pub fn of(cib: &Doc, id: &str) -> anyhow::Result<Relations> {
    let tags = cib_model::section(cib.root(), "tags");
    let own = tags.and_then(|tags| tags.children().find(|tag| tag.attr("id") == Some(id)));
    let own = own.map_or_else(|| find(cib, id), Ok)?;
    let is_resource = |node: &Node<'_>| KINDS.contains(&node.name());
    let name = |node: Node<'_>| node.attr("id").map(str::to_owned);
    let above = std::iter::successors(own.parent(), |node| node.parent()).take_while(is_resource);
    let within: Vec<String> = above.filter_map(name).collect();
    let inside = own.descendants().skip(1).filter(is_resource);
    let is_own = |named: &str| named == id || within.iter().any(|other| other == named);
    let is_about = |constraint: &Node<'_>| {
        let has_own = |tag: &str| {
            crate::configure::resource::tagged(cib, tag)
                .is_some_and(|all| all.into_iter().any(is_own))
        };
        resources(*constraint).into_iter().any(|named| is_own(named) || has_own(named))
    };
    let constraints = cib_model::section(cib.root(), "constraints");
    let constraints = constraints.into_iter().flat_map(|section| section.children());
    let constraints: Vec<String> = constraints.filter(is_about).filter_map(name).collect();
    let texts = text::objects(cib).into_iter().filter(|object| {
        let id = object.id.as_ref();
        id.is_some_and(|id| constraints.contains(id)) && text::is_constraint(&object.kind)
    });
    Ok(Relations {
        id: id.to_owned(),
        members: inside.filter_map(name).collect(),
        constraints: texts.map(|object| object.text).collect(),
        within,
    })
}

/// A resource's fail count on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct FailCount {
    /// The resource.
    pub resource: String,
    /// The node.
    pub node: String,
    /// `INFINITY` if the resource may not run there until it is cleaned up.
    pub count: String,
    /// The time of the last failure, in seconds since the epoch.
    pub last_s: Option<u64>,
}

/// Non-zero fail counts, optionally filtered by resource and node.
pub fn fail_counts(view: &Overview, id: Option<&str>, node: Option<&str>) -> Vec<FailCount> {
    let names = id.map(|id| executor_names(view, id));
    let mut found = Vec::new();
    for history in &view.history {
        let on = &*view.nodes[history.node].name;
        for resource in history.resources.iter().filter(|resource| resource.fail_count > 0) {
            let is_meant = names.as_ref().is_none_or(|names| names.contains(&*resource.id));
            if is_meant && node.is_none_or(|node| node == on) {
                found.push(FailCount {
                    resource: resource.id.to_string(),
                    node: on.to_owned(),
                    count: cib_model::readable_score(resource.fail_count),
                    last_s: u64::try_from(resource.last_failure).ok().filter(|at_s| *at_s > 0),
                });
            }
        }
    }
    found
}
