//! Request extractors that report invalid input as regular problem responses.

use admin_base::complexity;
use anyhow::ensure;
use axum::Json;
use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Query, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use cib_model::{HIDDEN, redaction};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use utoipa::IntoParams;

use crate::app::App;
use crate::caller::{Caller, Condition, Writer};
use crate::previews;
use crate::problem::Problem;

/// A JSON body.
pub(crate) struct Body<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for Body<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Body<T>, Problem> {
        let (parts, body) = request.into_parts();
        let bytes = Bytes::from_request(Request::from_parts(parts.clone(), body), state).await;
        let bytes = bytes.map_err(|refused| Problem::new(refused.status(), refused.body_text()))?;
        complexity::check_json(&bytes).map_err(too_large)?;

        match Json::from_request(Request::from_parts(parts, bytes.into()), state).await {
            Ok(Json(sent)) => Ok(Body(sent)),
            Err(refused) => Err(Problem::new(refused.status(), refused.body_text())),
        }
    }
}

pub(super) fn too_large(reason: String) -> Problem {
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
}

/// The query string.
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

/// Rejects options set to the secret placeholder, which would overwrite the secret.
pub(super) fn reject_masked_secrets<'a>(
    mut options: impl Iterator<Item = (&'a str, &'a str)>,
) -> anyhow::Result<()> {
    ensure!(
        !options.any(|(name, value)| redaction::has_placeholder(name, value)),
        "{HIDDEN} is a placeholder for a hidden secret: omit the option to keep its value"
    );
    Ok(())
}

/// Write options.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
// Reject unknown parameters, so that a misspelt `dry_run` does not apply the change.
#[serde(deny_unknown_fields)]
pub(crate) struct WriteOptions {
    /// Report the effects without applying the change.
    #[serde(default)]
    pub(crate) dry_run: bool,
}

impl FromRequestParts<App> for Writer {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Writer, Problem> {
        let caller = Caller::from_request_parts(parts, app).await?;
        let Params(WriteOptions { dry_run }) = Params::from_request_parts(parts, app).await?;
        Ok(writer(caller, dry_run, parts))
    }
}

fn writer(caller: Caller, dry_run: bool, parts: &Parts) -> Writer {
    let condition = match if_match(&parts.headers) {
        None => Condition::None,
        Some(text) if text.starts_with(previews::PREFIX) => Condition::Confirmed(text.to_owned()),
        Some(text) => Condition::Version(text.to_owned()),
    };
    Writer { caller, dry_run, condition, path: parts.uri.path().to_owned() }
}

/// The version or the confirmation on which a request depends.
pub(crate) fn if_match(headers: &HeaderMap) -> Option<&str> {
    let text = headers.get(header::IF_MATCH)?.to_str().ok()?;
    Some(text.trim().trim_start_matches("W/").trim_matches('"')).filter(|text| *text != "*")
}

/// The caller of an operation with several steps, and the configuration version with which it may begin.
pub(crate) struct Starter {
    pub(crate) caller: Caller,
    pub(crate) version: Option<String>,
}

impl FromRequestParts<App> for Starter {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Starter, Problem> {
        let caller = Caller::from_request_parts(parts, app).await?;
        Ok(Starter { caller, version: if_match(&parts.headers).map(str::to_owned) })
    }
}

/// A writer that applies a configuration or reverts a change, and whether it resets the agents' state.
pub(crate) struct Restorer(pub(crate) Writer, pub(crate) bool);

/// The query parameters of such a change.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct RestoringQuery {
    /// Report the effects without applying the change.
    #[serde(default)]
    dry_run: bool,
    /// Also change state written by resource agents, such as which replica has the latest data. Old values
    /// can cause a stale replica to be promoted.
    #[serde(default)]
    reset_agent_state: bool,
}

impl FromRequestParts<App> for Restorer {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Restorer, Problem> {
        let caller = Caller::from_request_parts(parts, app).await?;
        let Params(query) = Params::<RestoringQuery>::from_request_parts(parts, app).await?;
        Ok(Restorer(writer(caller, query.dry_run, parts), query.reset_agent_state))
    }
}

/// The `If-Match` header, for the API description.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "it only describes what `Writer` reads")]
pub(crate) struct IfMatch {
    /// The expected configuration version (`ETag`), or the `confirmation` of a dry run. If the configuration is newer,
    /// or the effects are not those of the dry run, nothing is changed (412).
    #[param(rename = "If-Match", required = false)]
    if_match: Option<String>,
}
