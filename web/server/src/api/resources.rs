//! Resources.

use std::collections::BTreeMap;
use std::time::Duration;

use admin_ops::disruption::DisruptionPolicy;
use admin_ops::edit::{pairs_of, shown_pairs_of};
use admin_ops::entry;
use admin_ops::resource::{self, KINDS, Place, PlacementKind, find};
use axum::Json;
use axum::extract::{Path, State};
use cib_store::Operation;
use cib_xml::{Doc, Node};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::change::{self, ChangeResponse, Changed, Outcome};
use super::input::{Body, IfMatch, WriteOptions, reject_masked_secrets};
use super::shape;
use crate::access::User;
use crate::app::App;
use crate::problem::Problem;

/// Stop timeout during a restart.
const STOP_TIME: Duration = Duration::from_secs(50);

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

/// An action on a resource.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "kebab-case")]
#[schema(as = ResourceAction)]
pub(crate) enum Order {
    /// Start the resource.
    Enable,
    /// Stop the resource and keep it stopped.
    Disable,
    /// Resume managing the resource.
    Manage,
    /// Stop managing the resource, even if it fails.
    Unmanage,
    /// Move the resource to a node and keep it there until `clear`.
    Move {
        /// The node.
        node: String,
    },
    /// Ban the resource from a node until `clear`.
    Ban {
        /// The node.
        node: String,
    },
    /// Undo `move` and `ban`.
    Clear,
    /// Stop and start the resource.
    Restart,
    /// Clear the resource's failures and probe it again.
    CleanUp {
        /// Only on this node.
        node: Option<String>,
    },
}

/// Formats pairs as `NAME=VALUE` arguments for the verbs.
fn words(pairs: &BTreeMap<String, String>) -> anyhow::Result<Vec<String>> {
    let options = pairs.iter().map(|(name, value)| (name, Some(value)));
    changes(options)
}

/// Like `words`, with an empty value for each removal.
pub(super) fn changes<'a>(
    pairs: impl Iterator<Item = (&'a String, Option<&'a String>)>,
) -> anyhow::Result<Vec<String>> {
    let word = |(name, value): (&String, Option<&String>)| {
        anyhow::ensure!(!name.is_empty() && !name.contains('='), "'{name}' is not a valid name");
        Ok(format!("{name}={}", value.map_or("", String::as_str)))
    };
    pairs.map(word).collect()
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
        meta: pairs_of(node, "meta_attributes").into_iter().collect(),
        operations: operations.map(action).collect(),
    }
}

/// The configured resources.
#[utoipa::path(get, path = "/api/v1/resources", operation_id = "list_resources", tag = "resources", responses(
    (status = 200, description = "All resources, groups before their members", body = Vec<Configured>),
))]
pub(crate) async fn list(
    State(app): State<App>,
    user: User,
) -> Result<Json<Vec<Configured>>, Problem> {
    let all = app.daemon.run(&user.name, |cluster| {
        let cib = cluster.cib()?;
        let all = resource::resources(&cib).into_iter().flat_map(|section| section.descendants());
        Ok(all.filter(|node| KINDS.contains(&node.name())).map(configured).collect())
    });
    all.await.map(Json)
}

/// A configured resource.
#[utoipa::path(get, path = "/api/v1/resources/{id}", operation_id = "show_resource", tag = "resources",
    params(("id" = String, Path, description = "The resource id")),
    responses(
        (status = 200, description = "The resource", body = Configured),
        (status = 404, description = "The resource does not exist", body = Problem),
    )
)]
pub(crate) async fn show(
    State(app): State<App>,
    user: User,
    Path(id): Path<String>,
) -> Result<Json<Configured>, Problem> {
    let found = move |cluster: &mut admin_ops::Cluster| Ok(configured(find(&cluster.cib()?, &id)?));
    app.daemon.run(&user.name, found).await.map(Json)
}

/// Create a resource.
#[utoipa::path(post, path = "/api/v1/resources", operation_id = "create_resource", tag = "resources", request_body = New,
    params(WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn create(
    State(app): State<App>,
    user: User,
    write_options: WriteOptions,
    Body(new): Body<New>,
) -> ChangeResponse {
    change::make(&app, &user, write_options, move |_, cib| {
        let mut all = words(&new.parameters)?;
        for action in &new.operations {
            all.extend(["op".to_owned(), action.name.clone()]);
            all.extend(words(&action.options)?);
        }
        all.push("meta".to_owned());
        all.extend(words(&new.meta)?);
        let doc = resource::primitive(&new.id, &new.agent, &all, new.disabled)?;
        let place = match &new.group {
            Some(_) if new.clone || new.promotable => {
                anyhow::bail!("a member of a group cannot be a clone: clone the group")
            }
            Some(group) => Place::Group(group),
            None if new.promotable => Place::Promotable,
            None if new.clone => Place::Clone,
            None => Place::Alone,
        };
        resource::create(cib, &doc, place)
    })
    .await
}

/// Change parameters and meta-attributes of a resource.
#[utoipa::path(patch, path = "/api/v1/resources/{id}", operation_id = "update_resource", tag = "resources", request_body = Update,
    params(("id" = String, Path, description = "The resource id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn update(
    State(app): State<App>,
    user: User,
    Path(id): Path<String>,
    write_options: WriteOptions,
    Body(update): Body<Update>,
) -> ChangeResponse {
    change::make(&app, &user, write_options, move |_, cib| {
        let parameters = update.parameters.iter();
        reject_masked_secrets(
            parameters.filter_map(|(name, value)| Some((&**name, value.as_deref()?))),
        )?;
        let mut steps = Vec::new();
        for (block, pairs) in
            [("instance_attributes", &update.parameters), ("meta_attributes", &update.meta)]
        {
            let pairs = changes(pairs.iter().map(|(name, value)| (name, value.as_ref())))?;
            if let Some(Operation::Transaction(more)) = resource::set(cib, &id, block, &pairs)? {
                steps.extend(more);
            }
        }
        Ok(Operation::Transaction(steps))
    })
    .await
}

/// Delete a resource and all constraints on it.
#[utoipa::path(delete, path = "/api/v1/resources/{id}", operation_id = "delete_resource", tag = "resources",
    params(("id" = String, Path, description = "The resource id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn delete(
    State(app): State<App>,
    user: User,
    Path(id): Path<String>,
    write_options: WriteOptions,
) -> ChangeResponse {
    change::make(&app, &user, write_options, move |_, cib| resource::delete(cib, &id)).await
}

/// Start, stop, move or restart a resource, or clear its failures.
#[utoipa::path(post, path = "/api/v1/resources/{id}/actions", operation_id = "act_on_resource", tag = "resources", request_body = Order,
    params(("id" = String, Path, description = "The resource id"), WriteOptions, IfMatch), responses(Outcome))]
pub(crate) async fn act(
    State(app): State<App>,
    user: User,
    Path(id): Path<String>,
    write_options: WriteOptions,
    Body(order): Body<Order>,
) -> ChangeResponse {
    let meta = match order {
        Order::Enable => "target-role=",
        Order::Disable => "target-role=Stopped",
        Order::Manage => "is-managed=",
        Order::Unmanage => "is-managed=false",
        Order::Restart if write_options.dry_run => {
            // A restart affects the same resources as disabling would.
            "target-role=Stopped"
        }
        Order::Restart => return restart(&app, &user, id, write_options).await,
        Order::CleanUp { node } => return clean_up(&app, &user, id, node, write_options).await,
        Order::Move { node } => {
            return place(&app, &user, id, node, PlacementKind::Prefer, write_options).await;
        }
        Order::Ban { node } => {
            return place(&app, &user, id, node, PlacementKind::Ban, write_options).await;
        }
        Order::Clear => {
            let plan = move |_: &mut _, cib: &Doc| {
                find(cib, &id)?;
                resource::clear(cib, &id)
            };
            return change::make(&app, &user, write_options, plan).await;
        }
    };
    let plan = move |_: &mut _, cib: &Doc| {
        let operation = resource::set(cib, &id, "meta_attributes", &[meta.to_owned()])?;
        Ok(operation.unwrap_or(Operation::Transaction(Vec::new())))
    };
    change::make(&app, &user, write_options, plan).await
}

async fn place(
    app: &App,
    user: &User,
    id: String,
    node: String,
    placement_kind: PlacementKind,
    write_options: WriteOptions,
) -> ChangeResponse {
    change::make(app, user, write_options, move |cluster, cib| {
        resource::place(cib, &cluster.info()?, &id, &node, placement_kind)
    })
    .await
}

async fn restart(
    app: &App,
    user: &User,
    id: String,
    write_options: WriteOptions,
) -> ChangeResponse {
    let done = app.daemon.run(&user.name, move |cluster| {
        let cib = change::read(cluster)?;
        find(&cib, &id)?;
        change::check_version(&write_options, &cib)?;
        resource::restart(cluster, &id, STOP_TIME, DisruptionPolicy::NOW)?;
        let version = change::version(&change::read(cluster)?);
        Ok(Changed { applied: true, version, ..Changed::default() })
    });
    change::answer(done.await?)
}

async fn clean_up(
    app: &App,
    user: &User,
    id: String,
    node: Option<String>,
    write_options: WriteOptions,
) -> ChangeResponse {
    let done = app.daemon.run(&user.name, move |cluster| {
        let cib = change::read(cluster)?;
        find(&cib, &id)?;
        change::check_version(&write_options, &cib)?;
        let mut warnings = Vec::new();
        match write_options.dry_run {
            true => warnings.push("subsequent actions depend on the probe results".to_owned()),
            false => resource::clean_up(cluster, Some(&id), node)?,
        }
        let version = change::version(&cib);
        Ok(Changed { applied: !write_options.dry_run, warnings, version, ..Changed::default() })
    });
    change::answer(done.await?)
}

/// Explains a resource's placement.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Explanation {
    /// The resource.
    pub(crate) resource: String,
    /// The node, if the query named one.
    pub(crate) node: Option<String>,
    /// A short answer.
    pub(crate) verdict: String,
    /// Conditions that prevent the resource from running or being managed on any node.
    pub(crate) causes: Vec<String>,
    /// Reasons for and against each node.
    pub(crate) nodes: Vec<Reasons>,
    /// The decisive facts: without any one of these the answer would differ.
    pub(crate) decisive: Vec<String>,
    /// Changes that would alter the answer, the smallest first.
    pub(crate) remedies: Vec<Remedy>,
    /// The planned actions on the resource.
    pub(crate) actions: Vec<Planned>,
}

/// Reasons for and against a node.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Reasons {
    /// The node.
    pub(crate) name: String,
    /// The total score; `null` if the resource may not run on this node.
    pub(crate) score: Option<String>,
    /// Whether the resource is active on this node.
    pub(crate) active: bool,
    /// Whether this node was chosen.
    pub(crate) chosen: bool,
    /// The score components, and any other reasons that exclude the node.
    pub(crate) reasons: Vec<Reason>,
}

/// One reason.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Reason {
    /// The contribution to the score.
    pub(crate) score: Option<String>,
    /// A description of the reason.
    pub(crate) text: String,
}

/// A change that would alter the answer.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Remedy {
    /// The steps, all of which are needed.
    pub(crate) steps: Vec<Step>,
    /// The effect on the resource.
    pub(crate) result: String,
    /// Other resources that would move as well.
    pub(crate) follows: Vec<String>,
}

/// A step of a remedy.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Step {
    /// A description of the step.
    pub(crate) text: String,
    /// The corresponding command, if any.
    pub(crate) command: Option<String>,
}

/// A planned action.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Planned {
    /// The action and its resource.
    pub(crate) action: String,
    /// The node.
    pub(crate) node: Option<String>,
    /// Whether the action can be executed.
    pub(crate) possible: bool,
    /// Why the action is planned, or cannot be executed.
    pub(crate) why: String,
}

/// The explanation's query parameters.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ExplainQuery {
    /// Explain the placement with respect to this node.
    node: Option<String>,
}

/// Explain a resource's placement.
#[utoipa::path(get, path = "/api/v1/resources/{id}/explanation", operation_id = "explain_resource", tag = "resources",
    params(("id" = String, Path, description = "The resource id"), ExplainQuery),
    responses(
        (status = 200, description = "The explanation", body = Explanation),
        (status = 404, description = "The resource or node does not exist", body = Problem),
    )
)]
pub(crate) async fn explain(
    State(app): State<App>,
    user: User,
    Path(id): Path<String>,
    super::input::Params(question): super::input::Params<ExplainQuery>,
) -> Result<Json<Explanation>, Problem> {
    let explained = app.daemon.run(&user.name, move |cluster| {
        shape(&admin_ops::explain::of(cluster.cib()?, &id, question.node.as_deref())?)
    });
    explained.await.map(Json)
}
