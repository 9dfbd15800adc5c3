//! Location, order and colocation constraints.

use std::collections::BTreeMap;

use admin_ops::{constraint, edit};
use axum::extract::Path;
use cib_store::Operation;
use cib_xml::{Doc, Style};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::{Body, IfMatch, WriteOptions};
use super::outcome::Outcome;
use crate::caller::{Caller, ChangeResponse, Reply, Writer};

/// A configured constraint.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ConfiguredConstraint)]
pub(crate) struct Configured {
    /// The constraint id.
    pub(crate) id: String,
    /// `rsc_location`, `rsc_order`, `rsc_colocation` or `rsc_ticket`.
    pub(crate) kind: String,
    /// The XML attributes.
    pub(crate) attributes: BTreeMap<String, String>,
    /// The complete constraint, as XML.
    pub(crate) xml: String,
}

/// A constraint to be created.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[schema(as = NewConstraint)]
pub(crate) enum New {
    /// A resource prefers or avoids a node.
    Location {
        /// The resource.
        resource: String,
        /// The node.
        node: String,
        /// A number, `INFINITY` or `-INFINITY`.
        score: String,
    },
    /// Orders the actions of two resources.
    Order {
        /// The resource to act on first.
        first: String,
        /// The resource to act on afterwards.
        then: String,
        /// `start`, `stop`, `promote` or `demote`.
        #[serde(default = "start")]
        first_action: String,
        /// The action on the second resource; by default the same as the first.
        then_action: Option<String>,
        /// `Mandatory`, `Optional` or `Serialize`.
        #[serde(default = "mandatory")]
        strength: String,
        /// Whether the reverse order applies when stopping.
        #[serde(default = "yes")]
        symmetrical: bool,
    },
    /// Resources run together, or apart.
    Colocation {
        /// The dependent resource.
        resource: String,
        /// The resource to place it with.
        with: String,
        /// A number, `INFINITY` or `-INFINITY`.
        score: String,
        /// The role of the dependent resource, if it matters.
        role: Option<String>,
        /// The role of the primary resource, if it matters.
        with_role: Option<String>,
    },
}

fn start() -> String {
    "start".to_owned()
}

fn mandatory() -> String {
    "Mandatory".to_owned()
}

fn yes() -> bool {
    true
}

impl New {
    fn element(&self, cib: &Doc) -> anyhow::Result<Doc> {
        match self {
            New::Location { resource, node, score } => {
                constraint::location(cib, resource, node, score)
            }
            New::Order { first, then, first_action, then_action, strength, symmetrical } => {
                let order = constraint::Order {
                    first,
                    first_action,
                    then,
                    then_action: then_action.as_ref().unwrap_or(first_action),
                    kind: strength,
                    symmetrical: *symmetrical,
                };
                constraint::order(cib, &order)
            }
            New::Colocation { resource, with, score, role, with_role } => {
                let colocation = constraint::Colocation {
                    rsc: resource,
                    role: role.as_deref(),
                    with_rsc: with,
                    with_role: with_role.as_deref(),
                    score,
                };
                constraint::colocation(cib, &colocation)
            }
        }
    }
}

/// The configured constraints.
#[utoipa::path(get, path = "/api/v1/constraints", operation_id = "list_constraints", tag = "constraints", responses(
    (status = 200, description = "All constraints", body = Vec<Configured>),
))]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Configured>> {
    let all = caller.reply(|cluster| {
        let cib = cluster.cib()?;
        let section = cib_model::section(cib.root(), "constraints");
        let all = section.into_iter().flat_map(|section| section.children());
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let all = all.map(|node| Configured {
            id: node.attr("id").unwrap_or_default().to_owned(),
            kind: node.name().to_owned(),
            attributes: node.attrs().filter(|(name, _)| *name != "id").map(owned).collect(),
            xml: node.to_xml(Style::Compact),
        });
        Ok(all.collect())
    });
    all.await
}

/// Create a constraint. Its id is derived from the resource names.
#[utoipa::path(post, path = "/api/v1/constraints", operation_id = "create_constraint", tag = "constraints", request_body = New,
    params(WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn create(writer: Writer, Body(new): Body<New>) -> ChangeResponse {
    let plan = move |_: &mut _, cib: &Doc| Ok(edit::create("constraints", &new.element(cib)?));
    writer.change(plan).await
}

/// Create or replace the constraint with this id.
#[utoipa::path(put, path = "/api/v1/constraints/{id}", operation_id = "replace_constraint", tag = "constraints", request_body = New,
    params(("id" = String, Path, description = "The constraint id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn replace(
    writer: Writer,
    Path(id): Path<String>,
    Body(new): Body<New>,
) -> ChangeResponse {
    let plan = move |_: &mut _, cib: &Doc| {
        let mut element = new.element(cib)?;
        let root = element.root_id();
        element.set_attr(root, "id", &id);
        let former = constraint::delete(cib, &id).ok();
        let steps = former.into_iter().chain([edit::create("constraints", &element)]);
        Ok(Operation::Transaction(steps.collect()))
    };
    writer.change(plan).await
}

/// Delete a constraint.
#[utoipa::path(delete, path = "/api/v1/constraints/{id}", operation_id = "delete_constraint", tag = "constraints",
    params(("id" = String, Path, description = "The constraint id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn delete(writer: Writer, Path(id): Path<String>) -> ChangeResponse {
    writer.change(move |_, cib| constraint::delete(cib, &id)).await
}
