//! Collects the log messages of all members in a time range for a tool.
//!
//! Each driver keeps its most recent log lines in memory. A query is broadcast over the ring, and each member
//! replies with a bounded excerpt. Nothing else depends on the replies: a member that does not reply in time,
//! because it is stuck or runs an older release, is listed as missing.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_api::{NodeLog, Response, exit};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};
use serde::{Deserialize, Serialize};

use super::Node;
use crate::{Effect, Message};

/// Timeout for the members' replies. Replies are cached until then for identical requests.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Rate limit: maximum number of queries per `RESPONSE_TIMEOUT`. Replies are large and must not delay the
/// cluster's own ring traffic.
const QUERIES_MAX: usize = 8;

/// Time range in milliseconds since the epoch.
pub(super) type Span = (u64, u64);

/// Log query messages between members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum LogMessage {
    /// Requests the log of every member.
    Ask(Span),
    /// The sender's log.
    Tell(Span, NodeLog),
}

/// A query and the replies received so far.
pub(super) struct LogQuery {
    /// The waiting clients.
    clients: Vec<u64>,
    until: Instant,
    told: BTreeMap<NodeId, NodeLog>,
}

impl Node {
    pub(super) fn query_logs(&mut self, now: Instant, client: u64, span: Span) {
        if let Some(asked) = self.log_queries.get_mut(&span) {
            asked.clients.push(client);
            return self.show_if_complete(span);
        }
        if self.log_queries.len() >= QUERIES_MAX {
            let reason = "rate limit for log queries exceeded; try again in a few seconds";
            return self.fail(client, exit::BUSY, reason);
        }
        let until = now + RESPONSE_TIMEOUT;
        self.log_queries
            .insert(span, LogQuery { clients: vec![client], until, told: BTreeMap::new() });
        // The local log is available even without a ring.
        self.effects.push_back(Effect::ReadLog { asker: self.setup.local, span });
        self.send(Message::Log(LogMessage::Ask(span)));
    }

    pub(super) fn log_delivered(&mut self, sender: NodeId, message: LogMessage) {
        match message {
            LogMessage::Ask(_) if sender == self.setup.local => {}
            LogMessage::Ask(span) => {
                self.effects.push_back(Effect::ReadLog { asker: sender, span });
            }
            LogMessage::Tell(span, log) => self.log_received(sender, span, log),
        }
    }

    /// Handles the result of [`Effect::ReadLog`].
    pub(super) fn log_read(&mut self, asker: NodeId, span: Span, log: NodeLog) {
        let log = NodeLog { node: self.name().to_owned(), ..log };
        match asker == self.setup.local {
            true => self.log_received(asker, span, log),
            false => self.send(Message::Log(LogMessage::Tell(span, log))),
        }
    }

    fn log_received(&mut self, member: NodeId, span: Span, log: NodeLog) {
        if let Some(asked) = self.log_queries.get_mut(&span) {
            asked.told.insert(member, log);
            self.show_if_complete(span);
        }
    }

    /// When [`Node::logs_timeout`] has to be called.
    pub(super) fn logs_deadline(&self) -> Option<Instant> {
        self.log_queries.values().map(|asked| asked.until).min()
    }

    pub(super) fn logs_timeout(&mut self, now: Instant) {
        let late = self.log_queries.iter().filter(|(_, asked)| asked.until <= now);
        let late: Vec<Span> = late.map(|(span, _)| *span).collect();
        for span in late {
            self.show_logs(span);
            self.log_queries.remove(&span);
        }
    }

    fn show_if_complete(&mut self, span: Span) {
        let Some(asked) = self.log_queries.get(&span) else { return };
        let is_complete = self.view.members.iter().all(|member| asked.told.contains_key(member));
        if is_complete || mutant(Mutant::EarlyLogs) {
            self.show_logs(span);
        }
    }

    /// Replies to the waiting clients.
    fn show_logs(&mut self, span: Span) {
        let Some(asked) = self.log_queries.get_mut(&span) else { return };
        let clients = std::mem::take(&mut asked.clients);
        if clients.is_empty() {
            return;
        }
        let log_of = |(id, name): (&NodeId, &String)| {
            asked.told.get(id).cloned().unwrap_or_else(|| NodeLog {
                node: name.clone(),
                lines: Vec::new(),
                lacks: Some("the node did not respond".to_owned()),
            })
        };
        let logs: Vec<NodeLog> = self.setup.nodes.iter().map(log_of).collect();
        clients.into_iter().for_each(|client| self.reply(client, Response::Log(logs.clone())));
    }
}
