//! Liveness check of a member.

use std::time::Duration;

use crm_api::{Pong, Request, Response};

use crate::{Client, Error};

impl Client {
    /// Sends [`Request::Ping`].
    ///
    /// # Errors
    /// [`Error::Failed`] with [`crm_api::exit::TIMEOUT`] if the node does not answer; others as [`Client::ask`].
    pub fn ping(&mut self, node: &str, timeout: Duration) -> Result<Pong, Error> {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        match self.ask(&Request::Ping { node: node.to_owned(), timeout_ms })? {
            Response::Pong(pong) => Ok(pong),
            other => Err(Error::Protocol(format!("unexpected response: {other:?}"))),
        }
    }
}
