//! Selects the events worth recording, so that routine work and crash loops do not displace incidents.

use std::collections::{BTreeMap, BTreeSet};

use super::{Active, CRASH_LOOP, CRASH_LOOP_END, Event, Kind, Operation};

/// All role changes are recorded for this long after a fault, and then until a transition completes.
const AFTERMATH_MS: u64 = 60_000;
/// Rate limit for one kind of failure of one resource on one node: count and period.
const REPEATS_MAX: (u32, u64) = (10, 3_600_000);

/// A resource, the node for a clone instance, and whether the promoted role is meant.
type Role = (String, Option<String>, bool);
/// A node, a resource and an action.
type Repeat = (String, String, String);

/// A function of the recorded events, so any member can take over as the author.
#[derive(Default)]
pub(super) struct Filter {
    /// The time of the last fault, while its aftermath lasts.
    fault_ms: Option<u64>,
    /// Roles whose return is recorded, however late.
    down: BTreeSet<Role>,
    missing: BTreeSet<String>,
    /// Whether an operation was recorded in the current transition.
    has_operation: bool,
    /// Count and start of the period.
    repeats: BTreeMap<Repeat, (u32, u64)>,
    /// The resources in a crash loop, by node, with the member that counts their failures.
    loops: BTreeMap<(String, String), String>,
}

impl Filter {
    pub(super) fn accepts(&self, event: &Event) -> bool {
        if let Kind::Operation(op) = &event.kind {
            if is_of_loop(op) || op.marks_drill() {
                return true;
            }
            // A failed stop ends a loop in another way, often with a fence.
            let is_failed_stop = op.action == "stop" && op.failure.is_some();
            if self.loops.contains_key(&(op.node.clone(), op.resource.clone())) && !is_failed_stop {
                return false;
            }
        }
        if let Some(key) = repeat(event) {
            return self.repeats.get(&key).is_none_or(|(count, since_ms)| {
                *count < REPEATS_MAX.0 || event.at_ms.abs_diff(*since_ms) > REPEATS_MAX.1
            });
        }
        let follows_fault = self.fault_ms.is_some();
        match &event.kind {
            Kind::Operation(op) => {
                let returns = !ends_role(op) && roles(op).any(|role| self.down.contains(&role));
                !op.device && (returns || follows_fault && op.action != "monitor")
            }
            Kind::TransitionBegun { .. } => follows_fault,
            Kind::TransitionEnded { .. } => follows_fault || self.has_operation,
            _ => true,
        }
    }

    pub(super) fn note(&mut self, event: &Event) {
        let at_ms = event.at_ms;
        if let Some(key) = repeat(event) {
            let (count, since_ms) = self.repeats.entry(key).or_insert((0, at_ms));
            if at_ms.abs_diff(*since_ms) > REPEATS_MAX.1 {
                (*count, *since_ms) = (0, at_ms);
            }
            *count += 1;
        }
        match &event.kind {
            Kind::Operation(op) if op.marks_drill() => {}
            Kind::Operation(op) if is_of_loop(op) => self.note_loop(&event.author, op),
            Kind::Members { members, left, .. } => {
                self.loops.retain(|_, counter| members.contains(counter));
                for (node, active) in left {
                    self.lose(node, active);
                }
                for member in members {
                    if self.missing.remove(member) {
                        self.fault_ms = Some(at_ms);
                    }
                }
            }
            Kind::Outage { node, announced: false, .. } | Kind::FenceEnded { node, .. } => {
                self.missing.insert(node.clone());
                self.fault_ms = Some(at_ms);
            }
            Kind::FenceBegun { node, active, .. } => self.lose(node, active),
            Kind::Restarted { .. } => {
                self.loops.retain(|_, counter| *counter != event.author);
                self.fault_ms = Some(at_ms);
            }
            Kind::Operation(op) => {
                self.has_operation = true;
                if op.failure.is_some() {
                    self.fault_ms = Some(at_ms);
                }
                match ends_role(op) {
                    true => self.down.extend(roles(op)),
                    false => roles(op).for_each(|role| _ = self.down.remove(&role)),
                }
            }
            Kind::TransitionEnded { complete, .. } => {
                self.has_operation = false;
                self.fault_ms.take_if(|ms| *complete && at_ms.abs_diff(*ms) > AFTERMATH_MS);
            }
            Kind::Outage { .. } | Kind::TransitionBegun { .. } | Kind::Output { .. } => {}
        }
    }

    fn note_loop(&mut self, author: &str, op: &Operation) {
        let place = (op.node.clone(), op.resource.clone());
        if op.action == CRASH_LOOP {
            self.loops.insert(place, author.to_owned());
            self.down.extend(roles(op));
            return;
        }

        self.loops.remove(&place);
        // The next failure must be recorded, although the limit may have been reached before the loop.
        self.repeats.retain(|(node, resource, _), _| (node, resource) != (&op.node, &op.resource));
        if op.ran_ms > 0 {
            for role in roles(op) {
                self.down.remove(&role);
            }
        }
    }

    fn lose(&mut self, node: &str, active: &[Active]) {
        for Active { resource, instance, promoted } in active {
            self.down.insert((resource.clone(), instance.then(|| node.to_owned()), false));
            self.down.extend(promoted.then(|| (resource.clone(), None, true)));
        }
    }
}

fn is_of_loop(op: &Operation) -> bool {
    op.action == CRASH_LOOP || op.action == CRASH_LOOP_END
}

fn ends_role(op: &Operation) -> bool {
    op.failure.is_some() || matches!(&*op.action, "stop" | "demote")
}

/// The roles that an operation begins or ends.
fn roles(op: &Operation) -> impl Iterator<Item = Role> {
    let promotes = matches!(&*op.action, "promote" | "demote");
    let started = (op.resource.clone(), op.instance.then(|| op.node.clone()), false);
    let promoted = (promotes || op.promoted).then(|| (op.resource.clone(), None, true));
    (!promotes).then_some(started).into_iter().chain(promoted)
}

/// The key under which an event is rate-limited, if it is.
fn repeat(event: &Event) -> Option<Repeat> {
    match &event.kind {
        Kind::Operation(op) if op.failure.is_some() && !is_of_loop(op) => {
            Some((op.node.clone(), op.resource.clone(), op.action.clone()))
        }
        Kind::Output { resource, .. } => {
            Some((event.author.clone(), resource.clone(), String::new()))
        }
        _ => None,
    }
}
