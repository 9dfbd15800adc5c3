//! Simulated clients that request the logs of all members.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_api::{LogLine, NodeLog, Request, Response};
use crm_node::Input;
use membership_base::{Instant, NodeId, Rng};
use membership_qdevice::wire::RingId;

use super::{What, World, ms, operator};

/// The timeout for a node's reply.
const ANSWER_TIME: Duration = Duration::from_secs(3);
/// The maximum number of log requests that a node may send to the members within that time.
const ASKED_MAX: usize = 8;
/// The number of simultaneous clients in an overload burst.
const CROWD: u64 = 20;
/// Lower client ids belong to writers.
const FIRST_CLIENT: u64 = 1 << 32;
/// The reply of a host that cannot read its log.
const UNREADABLE: &str = "its log cannot be read";

/// The clients and their requests.
#[derive(Default)]
pub(super) struct Logs {
    /// The number of clients so far.
    count: u64,
    /// Requests that may still be pending, by client.
    open: BTreeMap<u64, Asked>,
}

/// A client's log request.
struct Asked {
    host: NodeId,
    at: Instant,
    /// The ring of the host; see [`World::settled_ring`].
    ring: Option<(RingId, Option<u64>)>,
    /// Whether the faults were over.
    healed: bool,
}

impl World {
    /// Occasionally sends a request to a node, or a burst so large that some requests must be rejected. Uses
    /// a separate random source, like [`World::programs_act`].
    pub(super) fn ask_for_logs(&mut self) {
        if self.calm {
            return;
        }
        // A daemon that exits does not reply to pending requests.
        let checker = &self.checker;
        self.logs.open.retain(|client, _| checker.is_waiting(*client));
        let late = self.logs.open.values().find(|asked| self.is_late(asked)).map(|a| a.host);
        self.checker.require(late.is_none(), || {
            format!("logs: node {} leaves a tool without an answer", late.unwrap_or_default())
        });
        let mut rng = Rng::new(self.scenario.seed ^ self.now.0 ^ 0x6c6f_6773);
        if !rng.chance(100) {
            return;
        }
        let nth = u32::try_from(rng.below(self.names.len() as u64)).unwrap_or(0);
        let (host, first) = (NodeId(1 + nth), self.logs.count);
        let tools = if rng.chance(60) { CROWD } else { 1 };
        for tool in 0..tools {
            let daemon = self.hosts[&host].daemon.as_ref();
            if self.paused(host).is_some() || daemon.is_none_or(|d| d.node.only_votes()) {
                return;
            }
            self.logs.count += 1;
            let client = FIRST_CLIENT + self.logs.count;
            let (at, ring, healed) = (self.now, self.settled_ring(host), self.faults.over);
            self.logs.open.insert(client, Asked { host, at, ring, healed });
            self.checker.asked(client, host, at, None);
            // The time range encodes the requesting host and the request id. Two clients share each id.
            let request = Request::Log { from_ms: host.0.into(), to_ms: first + tool / 2 };
            self.input(host, Input::Client { id: client, who: operator(), request });
        }
    }

    /// A host's simulated log: its name, so that logs cannot be confused.
    pub(super) fn read_log(&mut self, id: NodeId, (asker, question): (u64, u64)) -> NodeLog {
        let now = self.now;
        if asker == u64::from(id.0)
            && let Some(daemon) = &mut self.host(id).daemon
        {
            // The daemon queries the other members concurrently.
            daemon.asked_logs.push(now);
            let count = self.questions_under_way(id);
            self.checker.require(count <= ASKED_MAX, || {
                format!("logs: node {id} asks the members {count} questions at a time")
            });
        }
        if (question + u64::from(id.0)).is_multiple_of(7) {
            return NodeLog { lacks: Some(UNREADABLE.to_owned()), ..NodeLog::default() };
        }
        let text = self.names[&id].clone();
        let line = LogLine { at_ms: now.as_millis(), level: "info".to_owned(), text };
        NodeLog { lines: vec![line; 3], ..NodeLog::default() }
    }

    /// Returns the input unless it is delayed. Until the faults are over, hosts are sometimes slow to read
    /// their log for another host, even beyond that host's timeout.
    pub(super) fn unless_slow(
        &mut self,
        host: NodeId,
        incarnation: u64,
        input: Input,
    ) -> Option<Input> {
        let Input::Examined(inquiry, _) = &input else { return Some(input) };
        let crm_api::inquiry::Question::Log { span: (_, question) } = inquiry.question else {
            return Some(input);
        };
        let is_slow = inquiry.asker != host
            && !self.faults.over
            && (question + u64::from(host.0)).is_multiple_of(5);
        if !is_slow {
            return Some(input);
        }

        let at = self.now + ms(question % 9 * 500);
        self.schedule(at, What::LogRead { host, incarnation, input: Box::new(input) });
        None
    }

    /// Checks the reply to a log request.
    pub(super) fn check_logs(&mut self, client: u64, response: &Response) {
        let Some(asked) = self.logs.open.remove(&client) else { return };
        let flaw = match response {
            _ if self.is_late(&asked) => Some("it comes too late".to_owned()),
            Response::Log(logs) => self.flaw(&asked, logs),
            _ if self.may_refuse(asked.host) => None,
            other => Some(format!("unexpected response {other:?}")),
        };
        self.checker.require(flaw.is_none(), || {
            let flaw = flaw.unwrap_or_default();
            format!("logs: node {} gives a tool a wrong answer: {flaw}", asked.host)
        });
    }

    /// Describes the defect in a reply, if any.
    fn flaw(&self, asked: &Asked, logs: &[NodeLog]) -> Option<String> {
        // Each simulated host has lines, or a reason why it has none.
        let is_right = |log: &NodeLog| {
            log.lines.is_empty() == log.lacks.is_some()
                && log.lines.iter().all(|line| line.text == log.node)
        };
        if let Some(log) = logs.iter().find(|log| !is_right(log)) {
            return Some(format!("this is not the log of {}: {log:?}", log.node));
        }
        // No member is reported as missing before the timeout, and none at all without faults.
        let stays = |id: &NodeId| asked.ring.is_some() && self.settled_ring(*id) == asked.ring;
        let all_tell = match self.now.since(asked.at) < ANSWER_TIME {
            true => stays(&asked.host),
            false => asked.healed && self.hosts.keys().all(stays),
        };
        let members = &self.hosts[&asked.host].daemon.as_ref()?.view.members;
        let has_to_tell = |id: &NodeId| {
            let is_asked = members.contains(id) && !self.rules.votes_only.contains(id);
            *id == asked.host || (all_tell && is_asked)
        };
        let has_told = |id: &NodeId| {
            let is_own = |log: &&NodeLog| log.node == self.names[id];
            let log = logs.iter().find(is_own);
            log.is_some_and(|l| !l.lines.is_empty() || l.lacks.as_deref() == Some(UNREADABLE))
        };
        let silent = self.names.keys().find(|&id| has_to_tell(id) && !has_told(id))?;
        Some(format!("the log of node {silent} is not there"))
    }

    /// The last ring of a host, if its node knows the members and receives their messages.
    fn settled_ring(&self, id: NodeId) -> Option<(RingId, Option<u64>)> {
        let host = &self.hosts[&id];
        let (daemon, ring) = host.daemon.as_ref().zip(host.ring.as_ref())?;
        let waits = ring.gathering || ring.views.is_waiting() || daemon.node.awaits_names();
        // On Corosync the members change while the ring stays the same.
        let view = daemon.member.as_ref().map(|_| daemon.view.id);
        (!waits && !daemon.left).then_some((ring.id, view))
    }

    /// Whether a node missed its reply deadline without being paused. It may wake up slightly after the
    /// deadline.
    fn is_late(&self, asked: &Asked) -> bool {
        let host = &self.hosts[&asked.host];
        let due = host.global(host.local(asked.at) + ANSWER_TIME).max(host.resumes());
        self.now.since(due) > ms(1)
    }

    /// Whether a node has left the cluster or has reached its request limit.
    fn may_refuse(&self, id: NodeId) -> bool {
        let has_left = self.hosts[&id].daemon.as_ref().is_some_and(|daemon| daemon.left);
        has_left || self.questions_under_way(id) == ASKED_MAX
    }

    fn questions_under_way(&self, id: NodeId) -> usize {
        let host = &self.hosts[&id];
        let asked = host.daemon.iter().flat_map(|daemon| &daemon.asked_logs);
        asked.filter(|at| host.local(self.now).since(host.local(**at)) < ANSWER_TIME).count()
    }
}
