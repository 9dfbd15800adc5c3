//! The agents on this node.

use admin_ops::shared::agents;
use axum::extract::Path;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::Params;
use crate::caller::{Caller, Reply};
use crate::problem::Problem;

/// An agent's metadata.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = AgentDetails)]
pub(crate) struct Described {
    /// Its full name.
    pub(crate) agent: String,
    /// The agent's version.
    pub(crate) version: Option<String>,
    /// A short description.
    pub(crate) summary: String,
    /// The full description.
    pub(crate) description: String,
    /// The agent's parameters.
    pub(crate) parameters: Vec<Parameter>,
    /// The supported operations.
    pub(crate) actions: Vec<Action>,
}

/// A parameter of an agent.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = AgentParameter)]
pub(crate) struct Parameter {
    /// The parameter name.
    pub(crate) name: String,
    /// Whether the parameter is required.
    pub(crate) required: bool,
    /// The value type, as declared by the agent.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    /// The default value.
    pub(crate) default: Option<String>,
    /// The accepted values, if the agent restricts them.
    pub(crate) values: Vec<String>,
    /// A short description.
    pub(crate) summary: String,
    /// The full description.
    pub(crate) description: String,
}

/// An operation that an agent supports, with its recommended options.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = AgentAction)]
pub(crate) struct Action {
    /// The operation name.
    pub(crate) name: String,
    /// The recommended timeout.
    pub(crate) timeout: Option<String>,
    /// The recommended interval.
    pub(crate) interval: Option<String>,
    /// The resource role that the operation applies to.
    pub(crate) role: Option<String>,
}

/// Filter for the agent list.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Kind {
    /// `ocf`, `ocf:PROVIDER`, `stonith`, `systemd`, `lsb` or `service`; by default all except systemd and
    /// init services.
    class: Option<String>,
}

/// The names of the agents that are installed on this node.
#[utoipa::path(get, path = "/api/v1/agents", operation_id = "list_agents", tag = "agents", params(Kind), responses(
    (status = 200, description = "The full agent names", body = Vec<String>),
    (status = 422, description = "The class does not exist or has no agents", body = Problem),
))]
pub(crate) async fn list(caller: Caller, Params(kind): Params<Kind>) -> Reply<Vec<String>> {
    caller.reply(move |_| agents::names(kind.class.as_deref())).await
}

/// An agent of this node, with its parameters.
#[utoipa::path(get, path = "/api/v1/agents/{name}", operation_id = "show_agent", tag = "agents",
    params(("name" = String, Path, description = "The full agent name, such as `ocf:systole:vip`")),
    responses(
        (status = 200, description = "The agent's metadata", body = Described),
        (status = 404, description = "The agent is not installed on this node", body = Problem),
    )
)]
pub(crate) async fn show(caller: Caller, Path(name): Path<String>) -> Reply<agents::AgentMetadata> {
    let described = caller.reply(move |_| {
        let missing = |error: anyhow::Error| Problem::new(StatusCode::NOT_FOUND, error.to_string());
        agents::describe(&agents::installed(&name).map_err(missing)?)
    });
    described.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_metadata_matches_schema() {
        let text = "<resource-agent name=\"x\"><shortdesc>An example</shortdesc><parameters><parameter \
                    name=\"ip\" required=\"1\"><content type=\"string\" default=\"::1\"/></parameter>\
                    </parameters><actions><action name=\"monitor\" interval=\"10s\"/></actions>\
                    </resource-agent>";
        let agent = agents::named("ocf:t:x").unwrap();
        let told: Described =
            crate::api::testing::described(&agents::described(&agent, text).unwrap());
        assert_eq!((&*told.agent, &*told.summary), ("ocf:t:x", "An example"));
        let parameter = &told.parameters[0];
        assert!(parameter.required && parameter.kind == "string");
        assert_eq!(parameter.default.as_deref(), Some("::1"));
        assert_eq!(told.actions[0].interval.as_deref(), Some("10s"));
    }
}
