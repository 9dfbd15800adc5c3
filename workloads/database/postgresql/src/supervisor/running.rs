//! The server's process, and what lasts only as long as it.
//!
//! Invariant: there is neither a session nor an upstream without a postmaster. A standby always starts without an upstream.

use crate::server::Postmaster;
use crate::sql::Connection;

/// Has a run from the server's start until its exit has been handled.
#[derive(Default)]
pub(super) struct Running(Option<Run>);

struct Run {
    postmaster: Postmaster,
    session: Option<Connection>,
    upstream: Option<String>,
    /// The WAL receiver whose exit a thread waits for.
    awaited_receiver: Option<i32>,
}

impl Running {
    pub(super) fn postmaster(&self) -> Option<&Postmaster> {
        Some(&self.0.as_ref()?.postmaster)
    }

    pub(super) fn postmaster_mut(&mut self) -> Option<&mut Postmaster> {
        Some(&mut self.0.as_mut()?.postmaster)
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.postmaster().is_some_and(Postmaster::is_stopping)
    }

    /// Whether the server runs, and has not been told to stop.
    pub(super) fn is_up(&self) -> bool {
        self.0.is_some() && !self.is_stopping()
    }

    /// The supervisor's own session with the server.
    pub(super) fn session(&self) -> Option<&Connection> {
        self.0.as_ref()?.session.as_ref()
    }

    /// The node from which the server is configured to stream.
    pub(super) fn upstream(&self) -> Option<&str> {
        self.0.as_ref()?.upstream.as_deref()
    }

    pub(super) fn started(&mut self, postmaster: Postmaster) {
        debug_assert!(self.0.is_none());
        self.0 = Some(Run { postmaster, session: None, upstream: None, awaited_receiver: None });
    }

    pub(super) fn ended(&mut self) {
        self.0 = None;
    }

    /// Keeps the session, in case clients use up all connection slots. `open` replaces one that is missing or closed.
    pub(super) fn ensure_session(&mut self, open: impl FnOnce() -> Option<Connection>) {
        if let Some(run) = &mut self.0
            && run.session.as_ref().is_none_or(Connection::is_closed)
        {
            run.session = open();
        }
    }

    pub(super) fn set_upstream(&mut self, node: Option<String>) {
        debug_assert!(self.0.is_some());
        if let Some(run) = &mut self.0 {
            run.upstream = node;
        }
    }

    /// Returns whether no thread waits for the exit of this WAL receiver yet.
    pub(super) fn await_receiver(&mut self, pid: i32) -> bool {
        self.0.as_mut().is_some_and(|run| run.awaited_receiver.replace(pid) != Some(pid))
    }
}
