//! Gets the primary's logical slots onto its standbys. PostgreSQL copies only those that are marked for failover.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use common_fs::shortage;
use nix::sys::signal::Signal;

use super::commands::{MARK_TIME, mark_for_failover};
use crate::config::Config;
use crate::journal::Journal;
use crate::processes;

/// Each attempt takes one of the server's WAL senders, which the standbys need too.
const ATTEMPTS_MAX: usize = 4;
/// Covers two of the primary's records of running transactions, and a consumer's confirmation of them. A copy that is
/// still incomplete then lacks a consumer, and each further try would only add a line to the server's log.
const HASTE_TIME: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Copies {
    /// The latest attempt to mark each slot that still lacks the mark.
    attempts: BTreeMap<String, (Instant, JoinHandle<()>)>,
    /// Since when this standby has lacked each copy.
    awaited_since: BTreeMap<String, Instant>,
}

impl Copies {
    /// Call with all slots that lack the mark.
    pub(super) fn mark(&mut self, slots: &[String], config: &Config, journal: &Journal) {
        // An attempt may disconnect the consumer, so a failed one is repeated rarely.
        self.attempts.retain(|name, (began, thread)| {
            !thread.is_finished() || (slots.contains(name) && began.elapsed() < MARK_TIME)
        });

        for name in slots {
            let running = self.attempts.values().filter(|(_, thread)| !thread.is_finished());
            if self.attempts.contains_key(name) || running.count() >= ATTEMPTS_MAX {
                continue;
            }

            let slot = name.clone();
            let config = config.clone();
            let journal = journal.clone();
            let thread = shortage::thread(move || {
                let outcome = match mark_for_failover(&config, &slot) {
                    Ok(false) => "done".to_owned(),
                    Ok(true) => "done, and its consumer has to reconnect".to_owned(),
                    Err(error) => format!("{error:#}"),
                };
                journal.note(&format!("marking the slot {slot} for failover: {outcome}"));
            });
            self.attempts.insert(name.clone(), (Instant::now(), thread));
        }
    }

    /// Wakes the standby's process that copies slots. It sleeps for up to 30 s, in which a failover would lose a new slot.
    pub(super) fn hasten(&mut self, awaited: BTreeSet<String>, postmaster: i32) {
        self.awaited_since.retain(|name, _| awaited.contains(name));
        for name in awaited {
            self.awaited_since.entry(name).or_insert_with(Instant::now);
        }

        if self.awaited_since.values().any(|since| since.elapsed() < HASTE_TIME) {
            for pid in processes::children(postmaster) {
                if processes::is_titled(pid, "slotsync") {
                    processes::signal(pid, Signal::SIGHUP);
                }
            }
        }
    }
}
