//! Decides when a node lists and runs its checks, and when it publishes their results.
//!
//! The cost is independent of the number of resources: one check runs at a time, each job is followed by a
//! pause in proportion to its duration, and only changed results are sent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crm_executor::{Report, code};
use membership_base::{Feature, Instant, NodeId, View};

use crate::evidence::EvidenceLog;
use crate::{
    CHECKS_MAX, Check, CheckId, DrillFinding, Message, NodeResults, Records, Requirement, Starts,
    Verdict,
};

/// A check that takes longer is cancelled, and its result is unknown.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// No check starts while this many cancelled ones have not ended, as on a hung file system.
const CANCELLED_MAX: usize = 4;
/// Delay after a change, which lets a recovery go first and combines a burst of changes.
const SETTLE: Duration = Duration::from_secs(2);
/// Interval of a failed check and of an engine's, and the minimum interval when the configuration keeps changing.
const RETRY: Duration = Duration::from_secs(30);
/// Results are batched for this time.
const BATCH: Duration = Duration::from_millis(250);
/// The records are stored and sent whole, so the starts of a recovery are batched for longer.
const RECORDS_BATCH: Duration = Duration::from_secs(1);
/// The pause after a check and after a listing, as a multiple of its duration.
const CHECK_PAUSE: u32 = 9;
const LIST_PAUSE: u32 = 49;
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The inputs of a [`Checker`].
#[derive(Debug)]
pub enum Input {
    View(View),
    /// The interval of checks; `None` disables them.
    Interval(Option<Duration>),
    CibChanged {
        configuration: bool,
    },
    /// Something was installed on a host that this node checks.
    HostChanged,
    /// The result of [`Effect::List`].
    Listed(Vec<Check>),
    /// The result of [`Effect::Run`], also after [`Effect::Cancel`].
    Checked(CheckId, Verdict),
    /// The executor calls this resource's agent.
    OperationBegan(String),
    Delivered(NodeId, Message),
}

/// The effects of a [`Checker`].
#[derive(Debug, PartialEq, Eq)]
pub enum Effect {
    /// Derive this node's checks from the current CIB.
    List,
    Run(CheckId, Requirement),
    Cancel(CheckId),
    Broadcast(Message),
    /// Store this node's records for its later daemons; see [`Checker::new`].
    Keep(Records),
}

struct Entry {
    check: Check,
    /// The latest verdict and its time.
    last: Option<(Verdict, Instant)>,
    due: Instant,
    /// An operator is waiting for the next verdict.
    is_requested: bool,
    /// It has passed while the resources that might provide for it were elsewhere, so it does not need them.
    has_passed_alone: bool,
}

/// The readiness checks of one node, and its replica of all members' results.
#[derive(Default)]
pub struct Checker {
    interval: Option<Duration>,
    view: View,
    entries: BTreeMap<CheckId, Entry>,
    /// The checks that are neither running nor cancelled, by due time.
    queue: BTreeSet<(Instant, CheckId)>,
    running: Option<(CheckId, Instant)>,
    cancelled: BTreeSet<CheckId>,
    run_after: Instant,
    list_at: Option<Instant>,
    list_after: Instant,
    listing_since: Option<Instant>,
    /// Since the last listing, the configuration has changed, or a recheck was requested.
    is_reconfigured: bool,
    is_requested: bool,
    /// Since the last listing, a resource has started or was promoted here, and may provide what a check needs.
    has_new_provider: bool,
    unsent: BTreeMap<CheckId, Option<Verdict>>,
    sends_all: bool,
    send_at: Option<Instant>,
    evidence: EvidenceLog,
    /// When the records are stored, if they have changed, and when they are sent.
    keep_records_at: Option<Instant>,
    send_records_at: Option<Instant>,
    results: BTreeMap<NodeId, NodeResults>,
    effects: VecDeque<Effect>,
}

fn no_later_than(timer: &mut Option<Instant>, at: Instant) {
    *timer = Some(timer.map_or(at, |set| set.min(at)));
}

impl Checker {
    /// `records` are those of the last [`Effect::Keep`] on this host.
    pub fn new(records: Records) -> Checker {
        Checker { evidence: EvidenceLog::new(records), ..Checker::default() }
    }

    /// Call with the result of each operation that this member has run, on itself or on a remote node.
    pub fn operation_ended(&mut self, now: Instant, wall_ms: u64, node: &str, report: &Report) {
        self.evidence.ended(wall_ms, node, report);
        self.has_new_provider |=
            matches!(report.operation.action.as_str(), "start" | "promote" | "migrate_from");

        // A failure may be followed by a fence. A lost success would only be a proof less.
        let delay = if report.outcome.code == code::OK { RECORDS_BATCH } else { Duration::ZERO };
        self.note_changed_records(now + delay);
    }

    /// Call with the findings of a drill that has ended.
    pub fn drilled(&mut self, now: Instant, wall_ms: u64, findings: &[DrillFinding]) {
        for found in findings {
            self.evidence.drilled(wall_ms, found);
        }
        self.note_changed_records(now);
    }

    /// Call with the records that another member has sent.
    pub fn copy_failures(&mut self, now: Instant, member: &str, sent: &Records) {
        self.evidence.copy_failures(member, sent);
        self.note_changed_records(now);
    }

    /// Call with each entry of `unserved` in a drill report of release 0.6.0.
    pub fn adopt_unserved(&mut self, now: Instant, node: &str, resource: &str) {
        self.evidence.adopt_unserved(node, resource);
        self.note_changed_records(now);
    }

    /// Call when a resource has other files on this node than before.
    pub fn files_changed(&mut self, now: Instant, node: &str, resource: &str) {
        self.evidence.withdraw(&(node.to_owned(), resource.to_owned()));
        self.note_changed_records(now);
        self.handle(now, Input::HostChanged);
    }

    /// Stores the records without waiting for more, as before a shutdown.
    pub fn flush_records(&mut self, now: Instant) {
        self.keep_records_at = self.keep_records_at.map(|_| now);
    }

    /// Forgets the records of deleted resources, so that a new resource of the same name begins without evidence.
    pub fn keep_configured(&mut self, now: Instant, is_configured: impl Fn(&str) -> bool) {
        self.evidence.keep_configured(is_configured);
        self.note_changed_records(now + RECORDS_BATCH);
    }

    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::View(view) => self.view_changed(now, view),
            Input::Interval(interval) if interval == self.interval => {}
            Input::Interval(interval) => {
                self.interval = interval;
                self.is_reconfigured = true;
                no_later_than(&mut self.list_at, now + SETTLE);
                if interval.is_none() {
                    self.replace_checks(now, Vec::new());
                }
            }
            Input::CibChanged { configuration } => {
                self.is_reconfigured |= configuration;
                no_later_than(&mut self.list_at, (now + SETTLE).max(self.list_after));
            }
            Input::HostChanged => self.handle(now, Input::CibChanged { configuration: true }),
            Input::Listed(checks) => {
                let took = now.since(self.listing_since.take().unwrap_or(now));
                self.list_after = now + (took * LIST_PAUSE).min(PAUSE_MAX);
                if let Some(interval) = self.interval {
                    // Rules can change parameters without a change of the CIB.
                    no_later_than(&mut self.list_at, now + interval.max(RETRY));
                    self.replace_checks(now, checks);
                }
            }
            Input::Checked(id, verdict) => self.checked(now, id, verdict),
            Input::OperationBegan(resource) => {
                let entry = self.running.and_then(|(id, _)| self.entries.get(&id));
                // Agents do not expect concurrent calls for a resource, and an operation must not wait.
                if entry.and_then(|entry| entry.check.requirement.resource()) == Some(&resource) {
                    self.cancel();
                }
            }
            Input::Delivered(sender, Message::Update { replaces, verdicts }) => {
                if let Some(results) = self.results.get_mut(&sender) {
                    results.update(replaces, verdicts);
                }
            }
            Input::Delivered(sender, Message::Starts(starts)) => {
                self.handle(now, Input::Delivered(sender, Message::Records(starts.into())));
            }
            Input::Delivered(sender, Message::Records(records)) => {
                if let Some(results) = self.results.get_mut(&sender) {
                    results.records = Some(records);
                }
            }
            Input::Delivered(_, Message::Repaired { node, resource }) => {
                self.evidence.repaired(node.as_deref(), resource.as_deref());
                // The operator's next command is likely to be `check`.
                self.note_changed_records(now);
            }
            Input::Delivered(_, Message::Recheck) => {
                self.send_records_at = self.send_records_at.map(|_| now);
                for results in self.results.values_mut() {
                    results.stale = results.verdicts.keys().copied().collect();
                }
                self.is_requested = true;
                self.list_at = Some(now);
            }
        }
    }

    /// `is_busy` tells whether the executor has an operation for a resource.
    pub fn handle_timeout(&mut self, now: Instant, is_busy: impl Fn(&str) -> bool) {
        let is_due = |timer: Option<Instant>| timer.is_some_and(|at| at <= now);
        if is_due(self.next_listing()) {
            (self.list_at, self.listing_since) = (None, Some(now));
            self.has_new_provider = false;
            self.effects.push_back(Effect::List);
        }
        if let Some((id, _)) = self.running.filter(|_| is_due(self.deadline())) {
            self.cancel();
            let reason = format!("the check did not finish within {} s", CHECK_TIMEOUT.as_secs());
            self.record(now, id, Verdict::Unknown(reason));
        }
        if is_due(self.next_check()) {
            self.start(now, is_busy);
        }
        if is_due(self.send_at) {
            self.send();
        }

        if self.keep_records_at.take_if(|at| *at <= now).is_some() {
            self.effects.push_back(Effect::Keep(self.evidence.records().clone()));
        }
        if self.send_records_at.take_if(|at| *at <= now).is_some() {
            let records = self.evidence.records();
            let message = if self.view.supports(Feature::EVIDENCE) {
                Message::Records(records.clone())
            } else {
                Message::Starts(Starts::from(records))
            };
            self.effects.push_back(Effect::Broadcast(message));
        }
    }

    fn note_changed_records(&mut self, publish_at: Instant) {
        if self.evidence.take_change() {
            no_later_than(&mut self.keep_records_at, publish_at);
            no_later_than(&mut self.send_records_at, publish_at);
        }
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        let timers = [
            self.next_listing(),
            self.deadline(),
            self.next_check(),
            self.send_at,
            self.keep_records_at,
            self.send_records_at,
        ];
        timers.into_iter().flatten().min()
    }

    /// The results of each member; none while checks are disabled.
    pub fn results(&self) -> impl Iterator<Item = (&NodeId, &NodeResults)> {
        self.results.iter().filter(|_| self.is_active())
    }

    /// Whether checks are enabled, and this node is a member.
    pub fn is_active(&self) -> bool {
        self.interval.is_some() && !self.view.members.is_empty()
    }

    fn next_listing(&self) -> Option<Instant> {
        self.list_at.filter(|_| self.is_active() && self.listing_since.is_none())
    }

    fn deadline(&self) -> Option<Instant> {
        self.running.map(|(_, since)| since + CHECK_TIMEOUT)
    }

    fn next_check(&self) -> Option<Instant> {
        let is_free = self.running.is_none() && self.cancelled.len() < CANCELLED_MAX;
        let (due, _) = self.queue.first().filter(|_| is_free && self.is_active())?;
        Some(self.run_after.max(*due))
    }

    fn view_changed(&mut self, now: Instant, view: View) {
        let old = std::mem::replace(&mut self.view, view);
        if self.view.supports(Feature::EVIDENCE) && !old.supports(Feature::EVIDENCE) {
            no_later_than(&mut self.send_records_at, now + SETTLE);
        }

        let View { id, members, transitional_members, .. } = &self.view;
        if (old.id, &old.members) == (*id, members) {
            return;
        }
        let is_current =
            |node: &NodeId| members.contains(node) && transitional_members.contains(node);
        self.results.retain(|node, _| is_current(node));
        if self.results.len() < members.len() {
            self.sends_all = true;
            no_later_than(&mut self.send_at, now + SETTLE);
            no_later_than(&mut self.send_records_at, now + SETTLE);
        }
        for node in members {
            self.results.entry(*node).or_default();
        }
        self.run_after = self.run_after.max(now + SETTLE);
    }

    fn replace_checks(&mut self, now: Instant, checks: Vec<Check>) {
        let mut old = std::mem::take(&mut self.entries);
        let is_reconfigured = std::mem::take(&mut self.is_reconfigured);
        let is_requested = std::mem::take(&mut self.is_requested);
        let soon = self.interval.map_or(RETRY, |interval| interval.min(RETRY));
        for check in checks.into_iter().take(CHECKS_MAX) {
            let id = check.id();
            // New checks go before overdue ones.
            let mut entry = match old.remove(&id) {
                Some(known) => Entry { check, ..known },
                None => Entry {
                    check,
                    last: None,
                    due: Instant::default(),
                    is_requested,
                    has_passed_alone: false,
                },
            };
            entry.is_requested |= is_requested;
            match entry.last {
                _ if is_requested => entry.due = entry.due.min(now),
                Some((_, at)) if is_reconfigured => entry.due = entry.due.min(at + soon),
                // A prerequisite may have started since, as DRBD does after a reboot.
                Some((Verdict::Failed(_), at)) => entry.due = entry.due.min(at + soon),
                _ => {}
            }
            self.entries.entry(id).or_insert(entry);
        }
        if is_requested {
            self.run_after = now;
        }
        for (id, _) in old.into_iter().filter(|(_, entry)| entry.last.is_some()) {
            self.publish(now, id, None);
        }
        if self.running.is_some_and(|(id, _)| !self.entries.contains_key(&id)) {
            self.cancel();
        }
        let running = self.running.map(|(id, _)| id);
        let all = self.entries.iter().map(|(id, entry)| (entry.due, *id));
        self.queue =
            all.filter(|(_, id)| Some(*id) != running && !self.cancelled.contains(id)).collect();
    }

    fn start(&mut self, now: Instant, is_busy: impl Fn(&str) -> bool) {
        let Some((_, id)) = self.queue.pop_first() else { return };
        let Some(entry) = self.entries.get_mut(&id) else { return };
        self.run_after = now + PAUSE_MIN;
        // If the check is postponed or cancelled, the next listing may show that it is obsolete.
        entry.due = now + 2 * SETTLE;
        if entry.check.requirement.resource().is_some_and(is_busy) {
            self.queue.insert((entry.due, id));
        } else {
            self.running = Some((id, now));
            self.effects.push_back(Effect::Run(id, entry.check.requirement.clone()));
        }
    }

    fn cancel(&mut self) {
        if let Some((id, _)) = self.running.take() {
            self.cancelled.insert(id);
            self.effects.push_back(Effect::Cancel(id));
        }
    }

    fn checked(&mut self, now: Instant, id: CheckId, verdict: Verdict) {
        if let Some((_, since)) = self.running.take_if(|(running, _)| *running == id) {
            let is_requested = self.entries.get(&id).is_some_and(|entry| entry.is_requested);
            let pause = (now.since(since) * CHECK_PAUSE).clamp(PAUSE_MIN, PAUSE_MAX);
            self.run_after = if is_requested { now } else { self.run_after.max(now + pause) };
            self.record(now, id, verdict.shortened());
        } else if !self.cancelled.remove(&id) {
            return;
        }
        self.queue.extend(self.entries.get(&id).map(|entry| (entry.due, id)));
    }

    fn record(&mut self, now: Instant, id: CheckId, verdict: Verdict) {
        let (Some(entry), Some(interval)) = (self.entries.get_mut(&id), self.interval) else {
            return;
        };
        let awaits_repair = entry.check.is_conclusive && matches!(verdict, Verdict::Failed(_));
        let is_frequent = awaits_repair || entry.check.requirement.is_of_engine();
        entry.due = now + if is_frequent { interval.min(RETRY) } else { interval };

        let is_listing_current = !self.has_new_provider && self.listing_since.is_none();
        entry.has_passed_alone |= verdict == Verdict::Passed && is_listing_current;
        if entry.has_passed_alone && matches!(verdict, Verdict::Failed(_)) {
            for place in &entry.check.excused_by {
                self.evidence.outdate(place);
            }
        }

        let old = entry.last.replace((verdict.clone(), now));
        if std::mem::take(&mut entry.is_requested) || old.is_none_or(|(old, _)| old != verdict) {
            self.publish(now, id, Some(verdict));
        }
        self.note_changed_records(now);
    }

    fn publish(&mut self, now: Instant, id: CheckId, verdict: Option<Verdict>) {
        self.unsent.insert(id, verdict);
        no_later_than(&mut self.send_at, now + BATCH);
    }

    fn send(&mut self) {
        self.send_at = None;
        let mut verdicts = std::mem::take(&mut self.unsent);
        let replaces = std::mem::take(&mut self.sends_all);
        if replaces {
            let known = self.entries.iter().filter_map(|(id, e)| Some((*id, e.last.as_ref()?)));
            verdicts.extend(known.map(|(id, (verdict, _))| (id, Some(verdict.clone()))));
        }
        if !verdicts.is_empty() && !self.view.members.is_empty() {
            let verdicts = verdicts.into_iter().collect();
            self.effects.push_back(Effect::Broadcast(Message::Update { replaces, verdicts }));
        }
    }
}
