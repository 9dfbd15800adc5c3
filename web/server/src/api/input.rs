//! What clients send: errors in it are problems like all others.

use anyhow::ensure;
use axum::Json;
use axum::extract::{FromRequest, FromRequestParts, Query, Request};
use axum::http::header;
use axum::http::request::Parts;
use cib_model::{HIDDEN, is_secret_name};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use utoipa::IntoParams;

use crate::problem::Problem;

/// A body in JSON.
pub(crate) struct Body<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for Body<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Body<T>, Problem> {
        match Json::from_request(request, state).await {
            Ok(Json(sent)) => Ok(Body(sent)),
            Err(refused) => Err(Problem::new(refused.status(), refused.body_text())),
        }
    }
}

/// What follows the question mark of an address.
pub(crate) struct Params<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Params<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Params<T>, Problem> {
        match Query::from_request_parts(parts, state).await {
            Ok(Query(sent)) => Ok(Params(sent)),
            Err(refused) => Err(Problem::new(refused.status(), refused.body_text())),
        }
    }
}

/// Refuses options with the value that stands for a secret: it would replace the secret.
pub(super) fn refuse_hidden<'a>(
    mut options: impl Iterator<Item = (&'a str, &'a str)>,
) -> anyhow::Result<()> {
    ensure!(
        !options.any(|(name, value)| value == HIDDEN && is_secret_name(name)),
        "{HIDDEN} stands for a secret that is not shown: leave that option out to keep it"
    );
    Ok(())
}

/// How to make a change.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
// A misspelt `dry_run` must not make the change.
#[serde(deny_unknown_fields)]
pub(crate) struct Manner {
    /// Only say what the change would do.
    #[serde(default)]
    pub(crate) dry_run: bool,
    /// The version that the change is made for.
    #[serde(skip)]
    #[param(ignore)]
    pub(crate) version: Option<String>,
}

impl<S: Send + Sync> FromRequestParts<S> for Manner {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Manner, Problem> {
        let Params(manner) = Params::<Manner>::from_request_parts(parts, state).await?;
        Ok(Manner { version: expected_version(parts), ..manner })
    }
}

fn expected_version(parts: &Parts) -> Option<String> {
    let version = parts.headers.get(header::IF_MATCH).and_then(|value| value.to_str().ok());
    let version = version.map(|text| text.trim().trim_start_matches("W/").trim_matches('"'));
    version.filter(|text| *text != "*").map(str::to_owned)
}

/// How to apply a configuration, or revert a change.
pub(crate) struct Restoring {
    pub(crate) manner: Manner,
    pub(crate) resets_agent_state: bool,
}

/// The query of such a change.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct RestoringQuery {
    /// Only say what the change would do.
    #[serde(default)]
    dry_run: bool,
    /// Also change what resource agents have written, such as which replica has the latest data. Old
    /// values can get a stale replica promoted.
    #[serde(default)]
    reset_agent_state: bool,
}

impl<S: Send + Sync> FromRequestParts<S> for Restoring {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Restoring, Problem> {
        let Params(query) = Params::<RestoringQuery>::from_request_parts(parts, state).await?;
        let manner = Manner { dry_run: query.dry_run, version: expected_version(parts) };
        Ok(Restoring { manner, resets_agent_state: query.reset_agent_state })
    }
}

/// The header of a change, for its description.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "it only describes what `Manner` reads")]
pub(crate) struct IfMatch {
    /// The version of the configuration (`ETag`) that the change is made for. If there is a newer one by
    /// now, nothing is changed (412).
    #[param(rename = "If-Match", required = false)]
    if_match: Option<String>,
}
