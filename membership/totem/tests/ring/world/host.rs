//! Models a host with few CPUs that runs all nodes.

use std::collections::VecDeque;
use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_totem::Input;

use super::World;

/// CPU time per received datagram or timer check, and per sent datagram, including encryption and system
/// calls on a slow machine.
const RECEIVE: Duration = Duration::from_micros(70);
const SEND: Duration = Duration::from_micros(40);
/// Time slice of a continuously busy node, as with real-time priority.
const SLICE: Duration = Duration::from_millis(100);
/// Socket buffer capacity in datagrams.
const BUFFER: usize = 3500;

#[derive(Clone, Copy)]
struct Processor {
    free_at: Instant,
    /// The running node and the end of its time slice.
    turn: Option<(NodeId, Instant)>,
}

/// The CPUs and the run queue.
pub struct Host {
    processors: Vec<Processor>,
    queue: VecDeque<NodeId>,
    /// CPU time spent on the current input so far.
    spent: Duration,
}

impl Host {
    pub fn new(processors: usize, now: Instant) -> Host {
        let processor = Processor { free_at: now, turn: None };
        Host {
            processors: vec![processor; processors],
            queue: VecDeque::new(),
            spent: Duration::ZERO,
        }
    }

    /// Accounts for a sent datagram and returns its delay after the input that caused it.
    pub(super) fn send(&mut self) -> Duration {
        self.spent += SEND;
        self.spent
    }

    fn wake(&mut self, node: NodeId) {
        if !self.is_awake(node) {
            self.queue.push_back(node);
        }
    }

    fn is_awake(&self, node: NodeId) -> bool {
        let mut turns = self.processors.iter().filter_map(|p| p.turn);
        turns.any(|(id, _)| id == node) || self.queue.contains(&node)
    }

    /// The next CPU that can run, and when.
    fn next(&self) -> Option<(Instant, usize)> {
        let works = |p: &Processor| p.turn.is_some() || !self.queue.is_empty();
        let working = self.processors.iter().enumerate().filter(|(_, p)| works(p));
        working.map(|(at, p)| (p.free_at, at)).min()
    }
}

impl World {
    /// The next event if all nodes share a host: a datagram or a deadline wakes a node, or a processor
    /// handles one input.
    pub(super) fn step_on_host(&mut self, end: Instant) -> bool {
        let Some(host) = &mut self.host else { return false };
        let packet = self.wire.keys().next().map(|key| key.0);
        let asleep = self.nodes.iter().filter(|(id, _)| !host.is_awake(**id));
        let timer = asleep.filter_map(|(id, node)| Some((node.due()?, *id))).min();
        let next = host.next();
        let times = [packet, timer.map(|t| t.0), next.map(|n| n.0)];
        let Some(at) = times.into_iter().flatten().min().filter(|at| *at <= end) else {
            return false;
        };
        self.now = self.now.max(at);
        if packet == Some(at) {
            let (_, (to, link, bytes)) = self.wire.pop_first().unwrap();
            let node = self.nodes.get_mut(&to).unwrap();
            if node.machine.is_some() && node.inbox.len() < BUFFER {
                node.inbox.push_back((link, bytes));
                host.wake(to);
            }
        } else if let Some((_, id)) = timer.filter(|t| t.0 == at) {
            host.wake(id);
        } else if let Some((_, processor)) = next {
            self.work(processor);
        }
        true
    }

    fn work(&mut self, processor: usize) {
        let now = self.now;
        let Some(host) = &mut self.host else { return };
        let turn = &mut host.processors[processor].turn;
        if let Some((id, _)) = turn.take_if(|(_, until)| *until <= now) {
            host.queue.push_back(id);
        }
        if turn.is_none() {
            *turn = host.queue.pop_front().map(|id| (id, now + SLICE));
        }
        let Some((id, _)) = *turn else { return };
        host.spent = RECEIVE;
        let node = self.nodes.get_mut(&id).unwrap();
        if node.due().is_some_and(|at| at <= now) {
            self.call(id);
        } else if let Some((link, bytes)) = node.inbox.pop_front() {
            self.input(id, Input::Packet { link, bytes: bytes[..].into() });
        } else {
            *turn = None;
        }
        let Some(host) = &mut self.host else { return };
        host.processors[processor].free_at = now + host.spent;
    }
}
