//! Error responses (RFC 9457).

use std::fmt;

use admin_ops::ErrorKind;
use admin_ops::shared::error::full_text;
use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use crm_api::exit;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Why a request failed. Sent as `application/problem+json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Problem {
    /// The HTTP status.
    pub(crate) status: u16,
    /// The kind of problem, in a few words.
    pub(crate) title: String,
    /// What happened and why.
    pub(crate) detail: String,
    /// The remedy, unless the detail includes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) remedy: Option<String>,
    /// What the status alone does not tell the console.
    #[serde(skip)]
    pub(crate) cause: Option<Cause>,
}

/// Why this node cannot serve a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    NoQuorum,
    NoDaemon,
}

impl Cause {
    fn of(error: &anyhow::Error) -> Option<Cause> {
        match error.downcast_ref::<crm_ipc::Error>()? {
            crm_ipc::Error::Failed { code: exit::QUORUM, .. } => Some(Cause::NoQuorum),
            crm_ipc::Error::Failed { .. }
            | crm_ipc::Error::Protocol(_)
            | crm_ipc::Error::Release(_) => None,
            _ => Some(Cause::NoDaemon),
        }
    }
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Problem {
        let title = status.canonical_reason().unwrap_or("Error").to_owned();
        Problem { status: status.as_u16(), title, detail: detail.into(), remedy: None, cause: None }
    }

    pub(crate) fn remedy(self, remedy: impl Into<String>) -> Problem {
        Problem { remedy: Some(remedy.into()), ..self }
    }

    pub(crate) fn code(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)?;
        self.remedy.iter().try_for_each(|remedy| write!(f, ": {remedy}"))
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (self.code(), Json(&self)).into_response();
        let headers = response.headers_mut();
        let json = HeaderValue::from_static("application/problem+json");
        headers.insert(header::CONTENT_TYPE, json);
        if self.code() == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }

        // The console turns it into a page.
        response.extensions_mut().insert(self);
        response
    }
}

impl From<anyhow::Error> for Problem {
    fn from(error: anyhow::Error) -> Problem {
        if let Some(problem) = error.downcast_ref::<Problem>() {
            return problem.clone();
        }
        let problem = |status| Problem {
            cause: Cause::of(&error),
            ..Problem::new(status, full_text(&error))
        };
        match ErrorKind::of(&error) {
            None | Some(ErrorKind::Usage | ErrorKind::Invalid) => {
                problem(StatusCode::UNPROCESSABLE_ENTITY)
            }
            Some(ErrorKind::Denied) => problem(StatusCode::FORBIDDEN),
            Some(ErrorKind::NotFound) => problem(StatusCode::NOT_FOUND),
            Some(ErrorKind::Exists | ErrorKind::Refused | ErrorKind::Conflict) => {
                problem(StatusCode::CONFLICT)
            }
            Some(ErrorKind::Outdated) => problem(StatusCode::PRECONDITION_FAILED)
                .remedy("read the configuration again, and retry with the new version"),
            Some(ErrorKind::Unavailable) => problem(StatusCode::SERVICE_UNAVAILABLE),
            Some(ErrorKind::Contended) => {
                problem(StatusCode::SERVICE_UNAVAILABLE).remedy("try again later")
            }
            Some(ErrorKind::Timeout) => problem(StatusCode::GATEWAY_TIMEOUT),
            Some(ErrorKind::Incompatible) => problem(StatusCode::BAD_GATEWAY),
        }
    }
}

impl std::error::Error for Problem {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_distinguishes_client_and_server_errors() {
        let of = |code| {
            let error = crm_ipc::Error::Failed { code, reason: "why".to_owned() };
            let problem = Problem::from(anyhow::Error::from(error).context("what"));
            assert_eq!(problem.detail, "what: why");
            problem.status
        };
        assert_eq!(of(exit::INSUFFICIENT_PRIVILEGES), 403);
        assert_eq!(of(exit::QUORUM), 503);
        assert_eq!(of(exit::TIMEOUT), 504);
        assert_eq!(of(exit::DATAERR), 422);
        let own = Problem::new(StatusCode::PRECONDITION_FAILED, "old").remedy("read it again");
        assert_eq!(Problem::from(anyhow::Error::from(own.clone())), own);
    }
}
