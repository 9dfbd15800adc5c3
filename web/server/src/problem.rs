//! Error responses (RFC 9457).

use std::fmt;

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
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Problem {
        let title = status.canonical_reason().unwrap_or("Error").to_owned();
        Problem { status: status.as_u16(), title, detail: detail.into(), remedy: None }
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
        response
    }
}

impl From<crm_ipc::Error> for Problem {
    fn from(error: crm_ipc::Error) -> Problem {
        let status = match error.exit_code() {
            exit::INSUFFICIENT_PRIVILEGES => StatusCode::FORBIDDEN,
            exit::NOSUCH => StatusCode::NOT_FOUND,
            // Already exists, changed concurrently, or must not be interrupted now.
            103 | 107 | 108 => StatusCode::CONFLICT,
            exit::DISCONNECT | exit::QUORUM | exit::BUSY => StatusCode::SERVICE_UNAVAILABLE,
            exit::TIMEOUT => StatusCode::GATEWAY_TIMEOUT,
            // The daemon is from another release.
            76 => StatusCode::BAD_GATEWAY,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        Problem::new(status, error.to_string())
    }
}

/// Errors from the verb code are request errors; daemon errors have their own status.
impl From<anyhow::Error> for Problem {
    fn from(error: anyhow::Error) -> Problem {
        // Some errors already include their cause.
        let mut text = error.to_string();
        for cause in error.chain().skip(1).map(ToString::to_string) {
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        match error.downcast::<crm_ipc::Error>() {
            Ok(error) => Problem { detail: text, ..error.into() },
            Err(error) => match error.downcast::<Problem>() {
                Ok(problem) => problem,
                Err(_) => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text),
            },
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
