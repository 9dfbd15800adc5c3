//! Exports each transition as a trace to an OpenTelemetry collector.
//!
//! All nodes record all transitions, but only the server on the DC exports them, so each is sent once. Traces
//! are queued while the collector is unavailable.

mod collector;
mod otlp;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use admin_ops::records::outage;
use admin_ops::{Cluster, now_ms};
use anyhow::Context;
use collector::ExportError;
use crm_api::EventKind;
use crm_history::{Absence, Outcome, Transition};
use crm_ipc::Client;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tracing::{debug, info, warn};

use crate::record;
use crate::subscription::connect;

pub(crate) use collector::Collector;

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Number of recent history entries read first, which usually covers all new ones.
const FEW: u32 = 20;
/// Number of entries read if that is not enough.
const ENTRIES: u32 = 300;
/// Maximum bytes of queued traces.
const WAITING_MAX: usize = 16 << 20;
/// Maximum time spent sending before the next poll.
const SENDING: Duration = Duration::from_secs(10);
/// Maximum backoff after a failed export. The backoff starts at [`POLL_INTERVAL`] and doubles.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Delay before resubscribing to the daemon's events.
const LISTEN_AGAIN: Duration = Duration::from_secs(2);

/// The trace exporter.
#[derive(Clone, Debug, Default)]
pub(crate) struct Traces {
    dropped: Counter,
}

impl Traces {
    /// Adds the exporter's metrics.
    pub(crate) fn register(&self, to: &mut Registry) {
        let help = "Traces dropped because the collector rejected them or the queue overflowed";
        to.register("systole_traces_dropped", help, self.dropped.clone());
    }

    /// Exports all further transitions to this collector for the lifetime of the process.
    pub(crate) fn send_to(&self, collector: Collector) -> anyhow::Result<()> {
        info!("traces are sent to {} while this node is the DC", collector.address());
        let ended = Arc::new(AtomicU64::default());
        tokio::spawn(count_ended(Arc::clone(&ended)));
        let sender = Sender {
            ended,
            collector,
            dropped: self.dropped.clone(),
            last: LastExported { ended_ms: now_ms(), id: String::new() },
            waiting: VecDeque::new(),
            pause: POLL_INTERVAL,
            next: Instant::now(),
            fate: ExportState::Taken,
        };
        let thread = thread::Builder::new().name("traces".to_owned());
        thread.spawn(move || sender.run()).context("cannot start the thread that sends traces")?;
        Ok(())
    }
}

/// Increments the counter whenever a transition may have ended.
async fn count_ended(ended: Arc<AtomicU64>) {
    loop {
        if let Ok((mut events, _reader)) = connect(None).await {
            // Events before this subscription were missed.
            ended.fetch_add(1, Ordering::Relaxed);
            while let Some(event) = events.recv().await {
                if matches!(event.kind, EventKind::TransitionEnded { .. }) {
                    ended.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
        tokio::time::sleep(LISTEN_AGAIN).await;
    }
}

/// The thread that sends the traces.
struct Sender {
    /// See [`count_ended`].
    ended: Arc<AtomicU64>,
    collector: Collector,
    dropped: Counter,
    last: LastExported,
    /// Queued requests, oldest first.
    waiting: VecDeque<String>,
    /// The backoff after the next failure.
    pause: Duration,
    /// Earliest time for the next send.
    next: Instant,
    /// The export state last logged.
    fate: ExportState,
}

/// The state of the export.
#[derive(PartialEq, Eq)]
enum ExportState {
    Taken,
    Waiting,
    Refused,
}

impl Sender {
    fn run(mut self) {
        let mut looked = 0;
        loop {
            let ended = self.ended.load(Ordering::Relaxed);
            if self.next <= Instant::now() {
                self.send();
            }
            // The daemon reports the end of a transition shortly before it is in the history.
            thread::sleep(POLL_INTERVAL);
            if ended != looked {
                match self.poll_history() {
                    Ok(()) => looked = ended,
                    Err(error) => debug!("cannot read the transition history: {error:#}"),
                }
            }
        }
    }

    /// Builds traces for the transitions recorded since the last poll.
    fn poll_history(&mut self) -> anyhow::Result<()> {
        let mut cluster = Cluster::over(Client::connect()?);
        let (mut all, mut known, mut more) = self.newest(&mut cluster, FEW)?;
        if known == 0 && more {
            (all, known, more) = self.newest(&mut cluster, ENTRIES)?;
        }
        if known == all.len() {
            return Ok(());
        }
        let info = cluster.info()?;
        let absences = outage::latest(&mut cluster, &info)?.into_iter().map(|away| away.timeline);
        let absences: Vec<Absence> = absences.collect();
        let (own, settled) = own(&all, known, &info.name);
        if known == 0 && more && !own.is_empty() {
            self.dropped.inc();
            warn!(
                "traces may be missing: more than {ENTRIES} changes and transitions were recorded since \
                 the last poll"
            );
        }
        for at in own.into_iter().filter(|at| otlp::should_export(&all[*at])) {
            let before = at.checked_sub(1).map(|at| &all[at]);
            let request = otlp::request(&info, &all[at], before, &absences);
            self.waiting.push_back(request.to_string());
            self.dropped.inc_by(drop_oldest(&mut self.waiting, WAITING_MAX));
        }
        if let Some(Transition { ended_ms, id, .. }) = all[known..settled].last() {
            self.last = LastExported { ended_ms: *ended_ms, id: id.clone() };
        }
        Ok(())
    }

    /// The transitions among this many recent entries, how many of them are already processed, and whether
    /// older entries exist.
    fn newest(
        &self,
        cluster: &mut Cluster,
        limit: u32,
    ) -> anyhow::Result<(Vec<Transition>, usize, bool)> {
        let entries = record::entries(cluster, None, limit)?;
        let more = entries.len() >= limit as usize;
        let all = record::transitions(entries);
        let known = self.last.position(&all);
        Ok((all, known, more))
    }

    fn send(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        let agent = match self.collector.agent() {
            Ok(agent) => agent,
            Err(error) => return self.postpone(&format!("{error:#}")),
        };
        let begun = Instant::now();
        while begun.elapsed() < SENDING
            && let Some(request) = self.waiting.front()
        {
            let result = self.collector.send(&agent, request);
            let address = self.collector.address();
            match result {
                Err(ExportError::Later(reason)) => return self.postpone(&reason),
                Err(ExportError::Refused(reason)) => {
                    self.dropped.inc();
                    if self.fate != ExportState::Refused {
                        warn!(
                            "{address} rejected a trace, which was dropped: {reason}; further drops are \
                             counted in the metric systole_traces_dropped_total"
                        );
                    }
                    self.fate = ExportState::Refused;
                }
                Ok(()) if self.fate != ExportState::Taken => {
                    info!("resumed sending traces to {address}");
                    self.fate = ExportState::Taken;
                }
                Ok(()) => {}
            }
            self.pause = POLL_INTERVAL;
            self.waiting.pop_front();
        }
    }

    fn postpone(&mut self, reason: &str) {
        if self.fate != ExportState::Waiting {
            warn!(
                "cannot send traces to {}: {reason}; up to {} MiB are queued for retry, after which the \
                 oldest are dropped and counted in the metric systole_traces_dropped_total",
                self.collector.address(),
                WAITING_MAX >> 20
            );
        }
        self.fate = ExportState::Waiting;
        self.next = Instant::now() + self.pause;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
    }
}

/// The last processed transition.
struct LastExported {
    ended_ms: u64,
    id: String,
}

impl LastExported {
    /// How many of these transitions are already processed. The last processed one may no longer be in the
    /// list.
    fn position(&self, all: &[Transition]) -> usize {
        let same = |known: &Transition| known.ended_ms == self.ended_ms && known.id == self.id;
        all.iter().rposition(same).map_or_else(
            || all.iter().take_while(|known| known.ended_ms <= self.ended_ms).count(),
            |at| at + 1,
        )
    }
}

/// The transitions from position `known` on that a node must export, and the position up to which that is
/// decided.
///
/// A node exports the transitions that it directed as the DC. If a DC was lost, its successor exports the
/// unfinished one.
fn own(all: &[Transition], known: usize, node: &str) -> (Vec<usize>, usize) {
    let (mut own, mut settled) = (Vec::new(), known);
    for part in all[known..].split_inclusive(|known| known.outcome != Outcome::Lost) {
        let Some(last) = part.last().filter(|last| last.outcome != Outcome::Lost) else { break };
        let end = settled + part.len();
        if last.dc == node {
            own.extend(settled..end);
        }
        settled = end;
    }
    (own, settled)
}

/// Drops the oldest requests until at most `max` bytes remain. Returns the number dropped.
fn drop_oldest(waiting: &mut VecDeque<String>, max: usize) -> u64 {
    let mut bytes: usize = waiting.iter().map(String::len).sum();
    let mut dropped = 0;
    while bytes > max
        && let Some(oldest) = waiting.pop_front()
    {
        bytes -= oldest.len();
        dropped += 1;
    }
    dropped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transition(number: u64, dc: &str, outcome: Outcome) -> Transition {
        Transition {
            id: format!("{number}-abcd"),
            at_ms: number * 100,
            ended_ms: number * 100 + 50,
            dc: dc.to_owned(),
            reason: String::new(),
            configuration: String::new(),
            input: None,
            outcome,
            why: None,
            planned: 1,
            left: 0,
            actions: Vec::new(),
            further: 0,
        }
    }

    #[test]
    fn each_transition_is_exported_once_even_after_dc_loss() {
        let all = [
            transition(1, "n1", Outcome::Complete),
            transition(2, "n2", Outcome::Lost),
            transition(3, "n3", Outcome::Lost),
            transition(4, "n1", Outcome::Stopped),
            transition(5, "n2", Outcome::Complete),
            transition(6, "n2", Outcome::Lost),
        ];
        assert_eq!(own(&all, 0, "n1"), (vec![0, 1, 2, 3], 5));
        assert_eq!(own(&all, 1, "n2"), (vec![4], 5));
        assert_eq!(own(&all, 0, "n3"), (vec![], 5));
        assert_eq!(own(&all, 5, "n2"), (vec![], 5), "the next DC is not known yet");
    }

    #[test]
    fn nothing_is_processed_twice_after_history_rotates() {
        let all = [1, 2, 3].map(|number| transition(number, "n1", Outcome::Complete));
        let position =
            |ended_ms, id: &str| LastExported { ended_ms, id: id.to_owned() }.position(&all);
        assert_eq!(position(250, "2-abcd"), 2);
        assert_eq!(position(260, ""), 2, "the server has started after it");
        assert_eq!(position(50, "0-abcd"), 0);
        assert_eq!(position(350, "3-abcd"), 3);
    }

    #[test]
    fn full_queue_drops_oldest_traces() {
        let mut waiting: VecDeque<String> = ["aaaa", "bbb", "cc"].map(str::to_owned).into();
        assert_eq!((drop_oldest(&mut waiting, 9), waiting.len()), (0, 3));
        assert_eq!((drop_oldest(&mut waiting, 8), waiting.len()), (1, 2));
        assert_eq!((drop_oldest(&mut waiting, 1), waiting.len()), (2, 0));
    }
}
