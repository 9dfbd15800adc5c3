//! Requests to the web servers of another cluster.

use admin_ops::state::status::Status;
use anyhow::Context;
use ureq::{Agent, Error};

use super::list::Entry;
use crate::problem::Problem;
use crate::requests;

/// Maximum status response size; enough for several thousand resources.
const RESPONSE_BYTES_MAX: u64 = 2 << 20;
/// Maximum characters of a server's message to include in an error.
const MESSAGE_CHARS_MAX: usize = 300;

/// An HTTP client with a cluster's credentials.
pub(super) struct Client {
    agent: Agent,
    login: String,
}

impl Client {
    /// Reads the token and the certificates, which may have been replaced since the last request.
    pub(super) fn new(entry: &Entry) -> anyhow::Result<Client> {
        let path = entry.token_file.display();
        let token = common_fs::read(&entry.token_file).map_err(|error| error.cause);
        let token = token.with_context(|| format!("cannot read the token in {path}"))?;
        let trusted = entry.ca_file.as_deref().map(requests::certificates).transpose()?;
        let agent = requests::agent(&trusted.unwrap_or_default());
        Ok(Client { agent, login: format!("Bearer {}", token.trim()) })
    }

    /// Fetches the cluster status from the server at `url`.
    pub(super) fn status(&self, url: &str) -> Result<Status, String> {
        let request = self.agent.get(format!("{url}/api/v1/status"));
        let answer = request.header("Authorization", &self.login).call();
        let reason = |error: Error| requests::reason(&error, "ca_file");
        let (head, mut body) = answer.map_err(reason)?.into_parts();
        let body = body.with_config().limit(RESPONSE_BYTES_MAX).read_to_vec();
        read(head.status.as_u16(), &body.map_err(reason)?)
    }
}

fn read(status: u16, body: &[u8]) -> Result<Status, String> {
    if status == 200 {
        return serde_json::from_slice(body).map_err(|error| {
            format!(
                "cannot parse the response ({error}): is the server running a different release?"
            )
        });
    }
    let words = match serde_json::from_slice::<Problem>(body) {
        Ok(problem) => problem.to_string(),
        Err(_) => format!("HTTP status {status}"),
    };
    let plain = words.chars().map(|c| if c.is_control() { ' ' } else { c });
    let words: String = plain.take(MESSAGE_CHARS_MAX).collect();
    Err(format!("the server responded with \"{words}\""))
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;

    use super::*;

    #[test]
    fn error_includes_server_message() {
        let problem = Problem::new(StatusCode::UNAUTHORIZED, "the API token is not valid here");
        let body = serde_json::to_vec(&problem.remedy("create\none")).unwrap();
        let said = read(401, &body).unwrap_err();
        assert_eq!(
            said,
            "the server responded with \"the API token is not valid here: create one\""
        );
        assert_eq!(
            read(502, b"<html>").unwrap_err(),
            "the server responded with \"HTTP status 502\""
        );
        assert!(read(200, b"<html>").unwrap_err().contains("cannot parse the response"));
    }
}
