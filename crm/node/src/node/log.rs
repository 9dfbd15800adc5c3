//! Collects the log messages of all members for a tool: those in a time range, or those of some resources.
//!
//! Each driver keeps its most recent log lines in memory. A query is broadcast over the ring, and each member
//! replies with a bounded excerpt. Nothing else depends on the replies: a member that does not reply in time,
//! because it is stuck, is listed as missing.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_api::{LogSelection, NodeLog, Response, exit};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};
use serde::{Deserialize, Serialize};

use super::Node;
use crate::{Effect, Message};

/// Timeout for the members' replies. Replies are cached until then for identical requests.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the logs of resources, which other programs have to read.
const RESOURCE_TIMEOUT: Duration = Duration::from_secs(10);
/// Rate limit: maximum number of queries per `RESPONSE_TIMEOUT`. Replies are large and must not delay the
/// cluster's own ring traffic.
const QUERIES_MAX: usize = 8;

/// Time range in milliseconds since the epoch.
type Span = (u64, u64);

/// Log query messages between members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum LogMessage {
    /// Requests the log of every member.
    Ask(Span),
    /// The sender's log.
    Tell(Span, NodeLog),
    /// Requests the logs of resources from every member.
    AskResources(LogSelection),
    TellResources(LogSelection, NodeLog),
    /// The logs of one of the sender's remote nodes, ahead of the sender's own.
    TellRemote(LogSelection, NodeLog),
}

impl LogMessage {
    pub(crate) fn since(&self) -> u8 {
        match self {
            LogMessage::Ask(_) | LogMessage::Tell(..) => 10,
            LogMessage::AskResources(_) | LogMessage::TellResources(..) => 12,
            LogMessage::TellRemote(..) => 13,
        }
    }
}

/// The subject of a query.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Span(Span),
    Resources(LogSelection),
}

/// A query and the replies received so far.
pub(super) struct LogQuery {
    /// The waiting clients.
    clients: Vec<u64>,
    until: Instant,
    told: BTreeMap<NodeId, NodeLog>,
    /// The logs of remote nodes, by name.
    remote: BTreeMap<String, NodeLog>,
}

impl Node {
    pub(super) fn query_logs(&mut self, now: Instant, client: u64, topic: Topic) {
        if let Some(asked) = self.log_queries.get_mut(&topic) {
            asked.clients.push(client);
            return self.show_if_complete(&topic);
        }
        if self.log_queries.len() >= QUERIES_MAX {
            let reason = "rate limit for log queries exceeded; try again in a few seconds";
            return self.fail(client, exit::BUSY, reason);
        }
        let asker = self.setup.local;
        let (timeout, read, ask) = match topic.clone() {
            Topic::Span(span) => {
                (RESPONSE_TIMEOUT, Effect::ReadLog { asker, span }, LogMessage::Ask(span))
            }
            Topic::Resources(selection) => {
                let ask = LogMessage::AskResources(selection.clone());
                (RESOURCE_TIMEOUT, Effect::ReadResourceLog { asker, selection }, ask)
            }
        };
        let query = LogQuery {
            clients: vec![client],
            until: now + timeout,
            told: BTreeMap::new(),
            remote: BTreeMap::new(),
        };
        self.log_queries.insert(topic, query);
        // The local log is available even without a ring.
        self.effects.push_back(read);
        self.send(Message::Log(ask));
    }

    pub(super) fn query_resource_logs(
        &mut self,
        now: Instant,
        client: u64,
        selection: LogSelection,
    ) {
        let max = LogSelection::RESOURCES_MAX;
        if selection.resources.len() > max {
            let reason = format!(
                "cannot read the logs of more than {max} resources at once; name one member"
            );
            return self.fail(client, exit::USAGE, &reason);
        }
        self.query_logs(now, client, Topic::Resources(selection));
    }

    pub(super) fn log_delivered(&mut self, sender: NodeId, message: LogMessage) {
        match message {
            LogMessage::Ask(_) | LogMessage::AskResources(_) if sender == self.setup.local => {}
            LogMessage::Ask(span) => {
                self.effects.push_back(Effect::ReadLog { asker: sender, span });
            }
            LogMessage::AskResources(selection) => {
                self.effects.push_back(Effect::ReadResourceLog { asker: sender, selection });
            }
            LogMessage::TellRemote(selection, log) => self.remote_log_received(selection, log),
            LogMessage::Tell(span, log) => self.log_received(sender, &Topic::Span(span), log),
            LogMessage::TellResources(selection, log) => {
                self.log_received(sender, &Topic::Resources(selection), log);
            }
        }
    }

    /// Handles the result of [`Effect::ReadLog`] or [`Effect::ReadResourceLog`].
    pub(super) fn log_read(&mut self, asker: NodeId, topic: Topic, log: NodeLog) {
        let log = NodeLog { node: self.name().to_owned(), ..log };
        match topic {
            _ if asker == self.setup.local => self.log_received(asker, &topic, log),
            Topic::Span(span) => self.send(Message::Log(LogMessage::Tell(span, log))),
            Topic::Resources(selection) => {
                self.send(Message::Log(LogMessage::TellResources(selection, log)))
            }
        }
    }

    pub(super) fn resource_log_read(
        &mut self,
        asker: NodeId,
        selection: LogSelection,
        log: NodeLog,
    ) {
        if log.node.is_empty() {
            self.log_read(asker, Topic::Resources(selection), log);
        } else if asker == self.setup.local {
            self.remote_log_received(selection, log);
        } else {
            self.send(Message::Log(LogMessage::TellRemote(selection, log)));
        }
    }

    fn remote_log_received(&mut self, selection: LogSelection, log: NodeLog) {
        if let Some(asked) = self.log_queries.get_mut(&Topic::Resources(selection)) {
            asked.remote.insert(log.node.clone(), log);
        }
    }

    fn log_received(&mut self, member: NodeId, topic: &Topic, log: NodeLog) {
        if let Some(asked) = self.log_queries.get_mut(topic) {
            asked.told.insert(member, log);
            self.show_if_complete(topic);
        }
    }

    /// When [`Node::logs_timeout`] has to be called.
    pub(super) fn logs_deadline(&self) -> Option<Instant> {
        self.log_queries.values().map(|asked| asked.until).min()
    }

    pub(super) fn logs_timeout(&mut self, now: Instant) {
        let late = self.log_queries.iter().filter(|(_, asked)| asked.until <= now);
        let late: Vec<Topic> = late.map(|(topic, _)| topic.clone()).collect();
        for topic in &late {
            self.show_logs(topic);
            self.log_queries.remove(topic);
        }
    }

    fn show_if_complete(&mut self, topic: &Topic) {
        let Some(asked) = self.log_queries.get(topic) else { return };
        let is_complete = self.view.members.iter().all(|member| asked.told.contains_key(member));
        if is_complete || mutant(Mutant::EarlyLogs) {
            self.show_logs(topic);
            // Unlike a time range, the end of a log changes, so it is not cached.
            if matches!(topic, Topic::Resources(_)) {
                self.log_queries.remove(topic);
            }
        }
    }

    /// Replies to the waiting clients.
    fn show_logs(&mut self, topic: &Topic) {
        let Some(asked) = self.log_queries.get_mut(topic) else { return };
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
        let logs: Vec<NodeLog> =
            self.setup.nodes.iter().map(log_of).chain(asked.remote.values().cloned()).collect();
        clients.into_iter().for_each(|client| self.reply(client, Response::Log(logs.clone())));
    }
}
