//! Asks clients to approve a daemon shutdown.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use membership_cpg::ClientId;

/// Timeout for client replies.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// `COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST`: shut down unless a client objects.
pub(crate) const REQUEST: u32 = 0;
/// `COROSYNC_CFG_SHUTDOWN_FLAG_REGARDLESS`: shut down even if a client objects.
pub(crate) const REGARDLESS: u32 = 1;
/// `COROSYNC_CFG_SHUTDOWN_FLAG_IMMEDIATE`: shut down without asking clients.
pub(crate) const IMMEDIATE: u32 = 2;

/// A pending shutdown request.
pub(crate) struct ShutdownRequest {
    /// The client that requested the shutdown. `None` if the daemon only wants to know who objects.
    pub(crate) requester: Option<ClientId>,
    flags: u32,
    until: Instant,
    /// The clients consulted and their replies.
    answers: BTreeMap<ClientId, Option<bool>>,
}

impl ShutdownRequest {
    pub(crate) fn new(
        now: Instant,
        requester: Option<ClientId>,
        flags: u32,
        asked: impl Iterator<Item = ClientId>,
    ) -> ShutdownRequest {
        let answers = asked
            .filter(|client| Some(*client) != requester)
            .map(|client| (client, None))
            .collect();
        ShutdownRequest { requester, flags, until: now + REPLY_TIMEOUT, answers }
    }

    pub(crate) fn until(&self) -> Instant {
        self.until
    }

    pub(crate) fn asked(&self) -> impl Iterator<Item = &ClientId> {
        self.answers.keys()
    }

    pub(crate) fn answered(&mut self, client: ClientId, may: bool) {
        if let Some(answer) = self.answers.get_mut(&client) {
            *answer = Some(may);
        }
    }

    /// Those that have not agreed.
    pub(crate) fn objectors(&self) -> impl Iterator<Item = ClientId> {
        self.answers.iter().filter(|(_, answer)| **answer != Some(true)).map(|(client, _)| *client)
    }

    pub(crate) fn overrules(&self) -> bool {
        self.flags != REQUEST
    }

    /// Stops waiting for this client.
    pub(crate) fn gone(&mut self, client: ClientId) {
        self.answers.remove(&client);
    }

    /// Whether the daemon may shut down, once decided. A timeout counts as a veto.
    pub(crate) fn verdict(&self, now: Instant) -> Option<bool> {
        let is_open = self.answers.values().any(Option::is_none) && now < self.until;
        let agreed = || self.answers.values().all(|answer| *answer == Some(true));
        (!is_open).then(|| self.flags == REGARDLESS || agreed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shuts_down_without_veto_or_when_forced() {
        let (now, ids) = (Instant::now(), [1, 2, 3].map(ClientId));
        let request_status =
            |flags| ShutdownRequest::new(now, Some(ids[0]), flags, ids.into_iter());
        let mut shutdown_request = request_status(0);
        assert_eq!(shutdown_request.asked().count(), 2);
        assert_eq!(shutdown_request.verdict(now), None);
        shutdown_request.answered(ids[1], true);
        shutdown_request.answered(ids[0], false);
        assert_eq!(shutdown_request.verdict(now), None);
        shutdown_request.gone(ids[2]);
        assert_eq!(shutdown_request.verdict(now), Some(true));
        assert_eq!(request_status(0).verdict(now + REPLY_TIMEOUT), Some(false));
        assert_eq!(request_status(REGARDLESS).verdict(now + REPLY_TIMEOUT), Some(true));
    }
}
