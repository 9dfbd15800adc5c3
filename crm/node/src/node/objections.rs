//! Keeps this node in the cluster while a program depends on its membership, as DLM does with a lockspace.
//!
//! The programs are asked only once the cluster has stopped what it stops here, which usually includes them.

use std::time::Duration;

use crm_api::faults::OBJECTED;
use crm_api::{Response, exit};
use crm_controller::Level;
use membership_base::Instant;

use super::Node;
use crate::{Effect, Exit};

const ASK_EVERY: Duration = Duration::from_secs(1);
const ASKERS_MAX: usize = 64;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Departure {
    #[default]
    Staying,
    Asking,
    Objected {
        ask_at: Instant,
    },
}

#[derive(Default)]
pub(super) struct Objections {
    has_clients: bool,
    departure: Departure,
    /// What keeps this node from leaving.
    cause: Option<String>,
    /// The tools that wait for the answer.
    askers: Vec<u64>,
}

impl Objections {
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.departure {
            Departure::Objected { ask_at } => Some(ask_at),
            Departure::Staying | Departure::Asking => None,
        }
    }
}

impl Node {
    /// Whether the driver serves Corosync's libraries, and so executes [`Effect::AskForObjections`].
    #[must_use]
    pub fn with_library_clients(mut self, has_clients: bool) -> Node {
        self.objections.has_clients = has_clients;
        self
    }

    pub(super) fn leave_unless_objected(&mut self) {
        if !self.objections.has_clients {
            self.end_daemon();
        } else if self.objections.departure == Departure::Staying {
            self.objections.departure = Departure::Asking;
            self.effects.push_back(Effect::AskForObjections);
        }
    }

    pub(super) fn end_daemon(&mut self) {
        let exit = if self.fatal_errors.has_disk_failed() { Exit::CannotWrite } else { Exit::Left };
        self.effects.push_back(Effect::End(exit));
    }

    pub(super) fn ask_for_objections(&mut self, client: u64) {
        if !self.objections.has_clients {
            return self.reply(client, Response::Objections(Vec::new()));
        }
        if self.objections.askers.len() >= ASKERS_MAX {
            return self.fail(
                client,
                exit::BUSY,
                "too many such requests are pending; try again later",
            );
        }

        self.objections.askers.push(client);
        self.effects.push_back(Effect::AskForObjections);
    }

    pub(super) fn heard_objections(&mut self, now: Instant, objections: Vec<String>) {
        for client in std::mem::take(&mut self.objections.askers) {
            self.reply(client, Response::Objections(objections.clone()));
        }
        if self.objections.departure != Departure::Asking {
            return;
        }
        if objections.is_empty() {
            return self.end_daemon();
        }

        self.objections.departure = Departure::Objected { ask_at: now + ASK_EVERY };
        let cause = objections.join("; ");
        if self.objections.cause.as_ref() != Some(&cause) {
            self.log(Level::Warning, format!("this node cannot leave the cluster yet: {cause}"));
            self.report_own_fault(OBJECTED, Some(cause.clone()));
            self.objections.cause = Some(cause);
        }
    }

    pub(super) fn objections_timeout(&mut self, now: Instant) {
        if self.objections.deadline().is_some_and(|at| at <= now) {
            self.objections.departure = Departure::Asking;
            self.effects.push_back(Effect::AskForObjections);
        }
    }

    /// The members whose shutdown is blocked, each with the reason. Only this one's objections are among them.
    pub(super) fn detained_nodes(&self) -> Vec<(String, String)> {
        let mut all = self.controller.blocked_shutdown_nodes();
        all.extend(self.objections.cause.clone().map(|cause| (self.name().to_owned(), cause)));
        all
    }
}
