//! Location, order and colocation constraints.

use std::collections::BTreeMap;

use admin_ops::configure::constraint::{self, NewConstraint};
use admin_ops::shared::edit;
use axum::extract::Path;
use cib_store::Operation;
use cib_xml::{Doc, Style};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::{Body, IfMatch, WriteOptions};
use super::outcome::Outcome;
use super::strict::NoBody;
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
#[utoipa::path(post, path = "/api/v1/constraints", operation_id = "create_constraint", tag = "constraints", request_body = NewConstraint,
    params(WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn create(writer: Writer, Body(new): Body<NewConstraint>) -> ChangeResponse {
    let plan = move |_: &mut _, cib: &Doc| Ok(edit::create("constraints", &new.element(cib)?));
    writer.change(plan).await
}

/// Create or replace the constraint with this id.
#[utoipa::path(put, path = "/api/v1/constraints/{id}", operation_id = "replace_constraint", tag = "constraints", request_body = NewConstraint,
    params(("id" = String, Path, description = "The constraint id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn replace(
    writer: Writer,
    Path(id): Path<String>,
    Body(new): Body<NewConstraint>,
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
pub(crate) async fn delete(writer: Writer, Path(id): Path<String>, _: NoBody) -> ChangeResponse {
    writer.change(move |_, cib| constraint::delete(cib, &id)).await
}
