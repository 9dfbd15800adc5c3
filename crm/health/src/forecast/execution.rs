//! Follows a transition: which actions would be executed, and when each would end.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

use cib_model::base_name;
use crm_api::prospects::Throttle;
use crm_graph::{Action, ActionKind, Transition};
use crm_procedures::kinds::drill::report::Report;
use crm_scheduler::overview::Overview;

use super::outcome::Delay;
use crate::services;
use crate::state::ClusterState;

/// The longest measured run of each operation.
#[derive(Clone, Debug, Default)]
pub struct Durations(BTreeMap<String, BTreeMap<String, Duration>>);

/// How an action would end.
#[derive(Clone, Copy, Debug)]
pub(super) enum End<'a> {
    /// `unverified` is a node whose fence it has waited for, if that may fail.
    Done { after: Delay, unverified: Option<&'a str> },
    /// It waits for the fence of this node, which fails.
    Stuck(&'a str),
}

impl<'a> End<'a> {
    pub(super) fn after(delay: Delay) -> End<'a> {
        End::Done { after: delay, unverified: None }
    }

    /// The end of waiting for both.
    pub(super) fn and(self, other: End<'a>) -> End<'a> {
        match (self, other) {
            (End::Stuck(node), _) | (_, End::Stuck(node)) => End::Stuck(node),
            (End::Done { after: one, unverified }, End::Done { after: two, unverified: also }) => {
                let later = if two.total() > one.total() { two } else { one };
                let is_minimum = one.is_minimum || two.is_minimum;
                End::Done { after: Delay { is_minimum, ..later }, unverified: unverified.or(also) }
            }
        }
    }
}

impl Durations {
    /// The times in the CIB, which has those of the latest operations.
    pub fn of(view: &Overview) -> Durations {
        let mut all = Durations::default();
        for entry in view.history.iter().flat_map(|node| &node.resources) {
            for op in view.ops(entry).iter().filter(|op| op.rc == Some(0)) {
                if let Some(operation) = op.operation()
                    && let Some(ms) = op.exec_time().and_then(|ms| ms.parse().ok())
                {
                    all.add(&entry.id, operation, Duration::from_millis(ms));
                }
            }
        }
        all
    }

    /// Adds to each start the time for which clients were still not served after it in its last drill.
    #[must_use]
    pub fn with_last_drill(mut self, cluster: &ClusterState) -> Durations {
        for subject in Report::current_subjects(&cluster.cib) {
            let Some((service, lag_ms)) = &subject.lag else { continue };

            // The operations of a bundle are those of its container.
            let own = services::all(&cluster.view).into_iter().filter(|(name, _)| name == service);
            let ids = BTreeSet::from_iter(own.map(|(_, ix)| &*cluster.view.resources[ix].def.id));
            for id in ids {
                let Some(times) = self.0.get_mut(id) else { continue };
                let last = if times.contains_key("promote") { "promote" } else { "start" };
                if let Some(time) = times.get_mut(last) {
                    *time += Duration::from_millis(*lag_ms);
                }
            }
        }
        self
    }

    /// The longest of the operations that bring a resource up.
    pub(super) fn start_of(&self, resource: &str) -> Option<Duration> {
        let times = self.0.get(resource)?;
        ["start", "promote"].iter().filter_map(|name| times.get(*name).copied()).max()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, resource: &str, operation: &str, time: Duration) {
        let of_resource = self.0.entry(base_name(resource).to_owned()).or_default();
        let known = of_resource.entry(operation.to_owned()).or_default();
        *known = time.max(*known);
    }

    /// The actions in an order in which they could be executed, each with its end. An action begins once its inputs
    /// have ended, and its node and the cluster have room for it. `fence_for` has the end of those that are a fence, or
    /// stand for one.
    pub(super) fn execute<'t>(
        &self,
        transition: &'t Transition,
        throttle: &Throttle,
        begin: Delay,
        fence_for: impl Fn(&'t Action) -> Option<End<'t>>,
        unmeasured: &mut BTreeSet<String>,
    ) -> Vec<(&'t Action, End<'t>)> {
        let mut run = Run::new(transition, throttle, begin);
        loop {
            while let Some(at) = run.ready.pop() {
                let action = &transition.synapses[at].action;
                if let Some(fenced) = fence_for(action) {
                    run.end(at, run.begins[at].and(fenced));
                    continue;
                }

                let End::Done { after, .. } = &mut run.begins[at] else {
                    run.end(at, run.begins[at]);
                    continue;
                };
                match self.time_of(action) {
                    Ok(time) if !time.is_zero() => {
                        run.enqueue(at, time);
                        continue;
                    }
                    Ok(_) => {}
                    Err(id) => {
                        after.is_minimum = true;
                        unmeasured.insert(format!("{} of {id}", action.operation));
                    }
                }
                run.end(at, run.begins[at]);
            }

            run.start_operations();
            if !run.advance() {
                return run.ends;
            }
        }
    }

    /// The measured time of an action, or else the id of its resource.
    fn time_of<'t>(&self, action: &'t Action) -> Result<Duration, &'t str> {
        let operation = &*action.operation;
        let Some(id) = agent_of(action) else { return Ok(Duration::ZERO) };
        let measured = self.0.get(id).and_then(|known| known.get(operation)).copied();

        match operation {
            "cancel" | "notify" => Ok(Duration::ZERO),
            "monitor" if action.key.ends_with("_monitor_0") => Ok(Duration::ZERO),
            // Nothing waits for the first run of a monitor, but it takes the room of other starts.
            "monitor" => Ok(measured.unwrap_or_default()),
            _ => measured.ok_or(id),
        }
    }
}

/// A transition while it is followed. Actions are given by their positions, and times count from the failure.
struct Run<'t, 'l> {
    transition: &'t Transition,
    throttle: &'l Throttle,
    now: Duration,
    followers: Vec<Vec<usize>>,
    open_inputs: Vec<usize>,
    /// The end of waiting for the inputs that have ended so far.
    begins: Vec<End<'t>>,
    /// The actions whose last input has just ended.
    ready: Vec<usize>,
    nodes: BTreeMap<&'t str, NodeQueue>,
    /// The operations in flight, which count towards `batch-limit`.
    running: usize,
    events: BinaryHeap<Reverse<(Duration, Event<'t>)>>,
    ends: Vec<(&'t Action, End<'t>)>,
}

#[derive(Default)]
struct NodeQueue {
    /// The operations that count towards the node's limit.
    busy: u32,
    /// In the order in which the DC starts them: by priority, and then by position. Each has its time.
    waiting: BTreeSet<(Reverse<i32>, usize, Duration)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event<'t> {
    /// An action has ended, and its followers may begin. It has the index of its entry in [`Run::ends`].
    Ended {
        at: usize,
        entry: usize,
    },
    LeavesBatch,
    LeavesNode(&'t str),
}

impl<'t, 'l> Run<'t, 'l> {
    fn new(transition: &'t Transition, throttle: &'l Throttle, begin: Delay) -> Run<'t, 'l> {
        let synapses = &transition.synapses;
        let places: BTreeMap<u32, usize> =
            synapses.iter().enumerate().map(|(at, synapse)| (synapse.action.id, at)).collect();

        let mut followers = vec![Vec::new(); synapses.len()];
        let mut open_inputs = vec![0; synapses.len()];
        for (at, synapse) in synapses.iter().enumerate() {
            for input in synapse.inputs.iter().filter_map(|id| places.get(id)) {
                followers[*input].push(at);
                open_inputs[at] += 1;
            }
        }

        Run {
            transition,
            throttle,
            now: begin.total(),
            ready: (0..synapses.len()).rev().filter(|at| open_inputs[*at] == 0).collect(),
            followers,
            open_inputs,
            begins: vec![End::after(begin); synapses.len()],
            nodes: BTreeMap::new(),
            running: 0,
            events: BinaryHeap::new(),
            ends: Vec::with_capacity(synapses.len()),
        }
    }

    /// Records how an action ends. Its followers learn that when the time has come.
    fn end(&mut self, at: usize, end: End<'t>) {
        let entry = self.ends.len();
        self.ends.push((&self.transition.synapses[at].action, end));

        match end {
            End::Done { after, .. } if after.total() > self.now => {
                self.events.push(Reverse((after.total(), Event::Ended { at, entry })));
            }
            End::Done { .. } | End::Stuck(_) => self.release_followers(at, end),
        }
    }

    fn release_followers(&mut self, at: usize, end: End<'t>) {
        for follower in std::mem::take(&mut self.followers[at]) {
            self.begins[follower] = self.begins[follower].and(end);
            self.open_inputs[follower] -= 1;
            if self.open_inputs[follower] == 0 {
                self.ready.push(follower);
            }
        }
    }

    fn enqueue(&mut self, at: usize, time: Duration) {
        let synapse = &self.transition.synapses[at];
        let node = synapse.action.on_node.as_deref().unwrap_or_default();
        self.nodes.entry(node).or_default().waiting.insert((Reverse(synapse.priority), at, time));
    }

    /// Starts the waiting operations for which there is room.
    fn start_operations(&mut self) {
        while let Some((node, at, time)) = self.take_operation() {
            let mut end = self.begins[at];
            if let End::Done { after, .. } = &mut end {
                after.operations += self.now.saturating_sub(after.total()) + time;
            }
            self.end(at, end);

            self.running += 1;
            self.events.push(Reverse((self.now + time, Event::LeavesBatch)));
            let counts_for = time.min(self.throttle.counts_for);
            self.events.push(Reverse((self.now + counts_for, Event::LeavesNode(node))));
        }
    }

    fn take_operation(&mut self) -> Option<(&'t str, usize, Duration)> {
        let batch_limit = usize::try_from(self.transition.batch_limit).unwrap_or(0);
        if batch_limit > 0 && self.running >= batch_limit {
            return None;
        }

        let limits = &self.throttle.limits;
        let can_start = |node: &str, queue: &NodeQueue| {
            !queue.waiting.is_empty() && limits.get(node).is_none_or(|limit| queue.busy < *limit)
        };
        let queues = self.nodes.iter_mut().filter(|(node, queue)| can_start(node, queue));
        let (node, queue) = queues.min_by_key(|(_, queue)| queue.waiting.first().copied())?;

        let (_, at, time) = queue.waiting.pop_first()?;
        queue.busy += 1;
        Some((*node, at, time))
    }

    /// Moves on to the next moment at which something ends. Returns `false` if there is none.
    fn advance(&mut self) -> bool {
        let Some(Reverse((next, _))) = self.events.peek() else { return false };
        self.now = *next;

        while let Some(Reverse((time, event))) = self.events.peek().copied()
            && time == self.now
        {
            self.events.pop();
            match event {
                Event::Ended { at, entry } => self.release_followers(at, self.ends[entry].1),
                Event::LeavesBatch => self.running -= 1,
                Event::LeavesNode(node) => self.nodes.entry(node).or_default().busy -= 1,
            }
        }
        true
    }
}

/// The resource whose agent an action calls, unless it is a fence device.
fn agent_of(action: &Action) -> Option<&str> {
    let resource = action.resource.as_ref().filter(|_| action.kind == ActionKind::Resource)?;
    (&*resource.class != "stonith").then(|| base_name(&resource.id))
}
