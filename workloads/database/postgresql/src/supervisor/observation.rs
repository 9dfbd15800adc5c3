//! Observes this node for the member.

use database_replication::{Data, Local, Role, Server};

use super::Supervisor;
use crate::observe::{Known, QUERY_TIME};
use crate::sql::{self, Connection};
use crate::{processes, room};

const PROMOTED_BY_HAND: &str = "it was promoted by hand, and is being converted back to a standby";

impl Supervisor {
    /// Collects the member's input about this node: its data directory, its server and its job.
    pub(super) fn observe(&mut self) -> Local {
        let job = self.workshop.job().cloned();
        let data = match &job {
            Some(job) if job.replaces_data() => Data::Unusable,
            // Data that cannot be read must not be replaced.
            _ => self.directory.observe(&self.installation).unwrap_or_else(|error| {
                self.note_error(&error);
                Data::Foreign
            }),
        };

        let is_replaced = job.is_none() && self.directory.marker.is_replaced();
        // Tainted data has WAL from a promotion that no member performed. Tell the operator here: the member may stop
        // the server for that reason before `ask_server` has ever seen it as a primary.
        if matches!(&data, Data::Present(files) if files.is_tainted) && !is_replaced {
            self.notice(PROMOTED_BY_HAND);
        }

        let server = match self.server.postmaster() {
            None => Server::Down,
            Some(postmaster) if postmaster.is_stopping() => Server::Stopping(postmaster.role),
            Some(postmaster) => {
                let starting = Server::Starting(postmaster.role);
                self.ask_server().unwrap_or(starting)
            }
        };

        self.wal_end = server.log().map(|log| log.position).or(self.wal_end);
        let upstream = self.server.upstream().map(str::to_owned);
        let stored = self.directory.stored();
        self.watch_stream(&server);
        let symptoms = self.symptoms(&data, &server);
        Local {
            symptoms,
            data,
            is_replaced,
            server,
            upstream,
            job,
            stored,
            noted_serial: self.directory.marker.noted_serial,
            staged: self.directory.staged.clone(),
            has_room: room::has_room_for_primary(&self.config.place),
        }
    }

    /// Queries the running server for its state. Returns `None` if it does not respond yet.
    fn ask_server(&mut self) -> Option<Server> {
        self.server.ensure_session(|| {
            // Each refused connection would cost a process and a line in the server's log.
            let is_ready = processes::is_ready(&self.config.place.data);
            if is_ready { Connection::open(&self.config, QUERY_TIME).ok() } else { None }
        });
        let sql = self.server.session()?;

        let known = Known {
            installation: &self.installation,
            data: &self.config.place.data,
            segment_bytes: self.directory.segment_bytes(),
            quorum: &self.replication.quorum,
            has_upstream: self.server.upstream().is_some(),
            nodes: &self.cluster.nodes,
        };
        let observed = self.latest_run.observer.observe(sql, &known);

        // A signal may have stopped the backend of this session. The member needs the session to notice any other
        // stall.
        if let Err(error) = &observed
            && matches!(error.downcast_ref(), Some(sql::Error::TimedOut))
        {
            self.latest_run.observer.resume_session();
        }

        let server = observed.ok()?;
        let role = server.role()?;
        if let Some(postmaster) = self.server.postmaster_mut() {
            postmaster.role = role;
        }
        self.acceptance.start_succeeded();
        if role == Role::Primary && !self.replication.is_primary {
            self.notice(PROMOTED_BY_HAND);
        }

        // A server that answers queries has reached a consistent state after its copy or rewind.
        let updated = self.directory.update(|marker| {
            marker.is_copied = false;
            marker.is_rewound = false;
        });
        updated.unwrap_or_else(|error| self.note_error(&error));
        Some(server)
    }
}
