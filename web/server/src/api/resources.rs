//! Resources.

use std::collections::BTreeMap;

use admin_ops::configure::resource::{self, KINDS, Place, find};
use admin_ops::operate::command::{Command, ResourceAction};
use admin_ops::shared::edit::{self, shown_pairs_of};
use admin_ops::syntax::entry;
use axum::extract::Path;
use cib_xml::Node;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::{Body, IfMatch, WriteOptions, reject_masked_secrets};
use super::outcome::Outcome;
use super::strict::{ActionBody, NoBody};
use crate::caller::{Caller, ChangeResponse, Reply, Writer};
use crate::problem::Problem;

/// A configured resource.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ConfiguredResource)]
pub(crate) struct Configured {
    /// The resource id.
    pub(crate) id: String,
    /// `primitive`, `group`, `clone` or `bundle`.
    pub(crate) kind: String,
    /// The agent of a primitive, or `@` followed by its template.
    pub(crate) agent: Option<String>,
    /// The enclosing group or clone.
    pub(crate) part_of: Option<String>,
    /// Parameters of the agent. Passwords are shown as `****`.
    pub(crate) parameters: BTreeMap<String, String>,
    /// Meta-attributes, such as `target-role`.
    pub(crate) meta: BTreeMap<String, String>,
    /// Operations.
    pub(crate) operations: Vec<Action>,
}

/// An operation of a resource.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ResourceOperation)]
pub(crate) struct Action {
    /// `monitor`, `start`, `stop` and so on.
    pub(crate) name: String,
    /// Options such as `interval` and `timeout`.
    #[serde(flatten)]
    pub(crate) options: BTreeMap<String, String>,
}

/// A resource to be created.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewResource)]
pub(crate) struct New {
    /// The resource id.
    id: String,
    /// `CLASS:PROVIDER:NAME`, `CLASS:NAME`, or just the name of an OCF agent from the `heartbeat` provider.
    agent: String,
    /// Parameters of the agent.
    #[serde(default)]
    parameters: BTreeMap<String, String>,
    /// Meta-attributes.
    #[serde(default)]
    meta: BTreeMap<String, String>,
    /// Operations; a monitor every 10 s if there are none.
    #[serde(default)]
    operations: Vec<Action>,
    /// Append the resource to this group, which is created if necessary.
    group: Option<String>,
    /// Run the resource on every node.
    #[serde(default)]
    clone: bool,
    /// Run the resource on every node, and promote one instance.
    #[serde(default)]
    promotable: bool,
    /// Create the resource without starting it.
    #[serde(default)]
    disabled: bool,
}

/// Values to set. `null` removes a value, and omitted ones are unchanged.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ResourceUpdate)]
pub(crate) struct Update {
    /// Parameters of the agent.
    #[serde(default)]
    parameters: BTreeMap<String, Option<String>>,
    /// Meta-attributes.
    #[serde(default)]
    meta: BTreeMap<String, Option<String>>,
}

/// Formats a pair as a `NAME=VALUE` argument.
fn word(name: &str, value: &str) -> anyhow::Result<String> {
    anyhow::ensure!(!name.is_empty() && !name.contains('='), "'{name}' is not a valid name");
    Ok(format!("{name}={value}"))
}

fn words(pairs: &BTreeMap<String, String>) -> anyhow::Result<Vec<String>> {
    pairs.iter().map(|(name, value)| word(name, value)).collect()
}

/// Like `words`, with an empty value for each removal.
pub(super) fn changes(pairs: &BTreeMap<String, Option<String>>) -> anyhow::Result<Vec<String>> {
    pairs.iter().map(|(name, value)| word(name, value.as_deref().unwrap_or_default())).collect()
}

fn configured(node: Node<'_>) -> Configured {
    let operations = node.children_named("operations").flat_map(|all| all.children_named("op"));
    let action = |op: Node<'_>| Action {
        name: op.attr("name").unwrap_or_default().to_owned(),
        options: op
            .attrs()
            .filter(|(name, _)| !matches!(*name, "id" | "name"))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
    };
    Configured {
        id: node.attr("id").unwrap_or_default().to_owned(),
        kind: node.name().to_owned(),
        agent: entry::agent(node),
        part_of: node.parent().and_then(|parent| parent.attr("id")).map(str::to_owned),
        parameters: shown_pairs_of(node, "instance_attributes").into_iter().collect(),
        meta: shown_pairs_of(node, "meta_attributes").into_iter().collect(),
        operations: operations.map(action).collect(),
    }
}

/// The configured resources.
#[utoipa::path(get, path = "/api/v1/resources", operation_id = "list_resources", tag = "resources", responses(
    (status = 200, description = "All resources, groups before their members", body = Vec<Configured>),
))]
pub(crate) async fn list(caller: Caller) -> Reply<Vec<Configured>> {
    let all = caller.reply(|cluster| {
        let cib = cluster.cib()?;
        let all = resource::resources(&cib).into_iter().flat_map(|section| section.descendants());
        Ok(all.filter(|node| KINDS.contains(&node.name())).map(configured).collect())
    });
    all.await
}

/// A configured resource.
#[utoipa::path(get, path = "/api/v1/resources/{id}", operation_id = "show_resource", tag = "resources",
    params(("id" = String, Path, description = "The resource id")),
    responses(
        (status = 200, description = "The resource", body = Configured),
        (status = 404, description = "The resource does not exist", body = Problem),
    )
)]
pub(crate) async fn show(caller: Caller, Path(id): Path<String>) -> Reply<Configured> {
    caller.reply(move |cluster| Ok(configured(find(&cluster.cib()?, &id)?))).await
}

/// Create a resource.
#[utoipa::path(post, path = "/api/v1/resources", operation_id = "create_resource", tag = "resources", request_body = New,
    params(WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn create(writer: Writer, Body(new): Body<New>) -> ChangeResponse {
    writer
        .change(move |_, cib| {
            let mut all = words(&new.parameters)?;
            for action in &new.operations {
                all.extend(["op".to_owned(), action.name.clone()]);
                all.extend(words(&action.options)?);
            }
            all.push("meta".to_owned());
            all.extend(words(&new.meta)?);
            let place = match &new.group {
                Some(_) if new.clone || new.promotable => {
                    anyhow::bail!("a member of a group cannot be a clone: clone the group")
                }
                Some(group) => Place::Group(group),
                None if new.promotable => Place::Promotable,
                None if new.clone => Place::Clone,
                None => Place::Alone,
            };
            resource::create(cib, &place.primitive(&new.id, &new.agent, &all, new.disabled)?, place)
        })
        .await
}

/// Change parameters and meta-attributes of a resource.
#[utoipa::path(patch, path = "/api/v1/resources/{id}", operation_id = "update_resource", tag = "resources", request_body = Update,
    params(("id" = String, Path, description = "The resource id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn update(
    writer: Writer,
    Path(id): Path<String>,
    Body(update): Body<Update>,
) -> ChangeResponse {
    writer
        .change(move |_, cib| {
            let parameters = update.parameters.iter();
            reject_masked_secrets(
                parameters.filter_map(|(name, value)| Some((&**name, value.as_deref()?))),
            )?;
            let set = |block, pairs| anyhow::Ok(resource::set(cib, &id, block, &changes(pairs)?)?);
            let steps = [
                set("instance_attributes", &update.parameters)?,
                set("meta_attributes", &update.meta)?,
            ];
            Ok(edit::all(steps.into_iter().flatten()))
        })
        .await
}

/// Delete a resource and all constraints on it.
#[utoipa::path(delete, path = "/api/v1/resources/{id}", operation_id = "delete_resource", tag = "resources",
    params(("id" = String, Path, description = "The resource id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn delete(writer: Writer, Path(id): Path<String>, _: NoBody) -> ChangeResponse {
    writer.change(move |_, cib| resource::delete(cib, &id)).await
}

/// Start, stop, move or restart a resource, or clear its failures.
#[utoipa::path(post, path = "/api/v1/resources/{id}/actions", operation_id = "act_on_resource", tag = "resources", request_body = ResourceAction,
    params(("id" = String, Path, description = "The resource id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn act(
    writer: Writer,
    Path(id): Path<String>,
    ActionBody(action): ActionBody<ResourceAction>,
) -> ChangeResponse {
    writer.command(Command::Resource(id, action)).await
}
