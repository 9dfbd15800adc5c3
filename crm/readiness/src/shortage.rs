//! What a host is short of.
//!
//! A [`Watch`] turns the [`Reading`]s of `crm/runner/src/shortage/sampler.rs` into [`Spell`]s. Each is a node attribute,
//! which stays for a while after its end, so that it still explains the failures that it has caused.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// With [`Shortage::name`], the transient node attribute with a [`Spell`].
pub const PREFIX: &str = "#short-of-";

/// A reading takes a fraction of a millisecond. A failure causes one at once.
pub const INTERVAL: Duration = Duration::from_secs(5);
/// Shorter pauses happen on any busy host. If they recur, the other members report them.
pub const PAUSE_MIN: Duration = Duration::from_secs(2);

/// A table counts as full from this percentage on, because the kernel frees entries just before its limit.
const FULL_PERCENT: u64 = 95;
/// A failure may be noticed this long after its cause: a monitor's interval and its timeout.
const AFTERMATH_S: i64 = 45;
/// The time for which an operator is told why something has failed. The incident says it for good.
const KEPT_S: i64 = 600;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Shortage {
    /// The kernel has killed a process.
    Memory,
    /// The daemon has not run for so many seconds.
    Pause(u64),
    Processor,
    /// The names of the block devices that complete no request.
    Disk(Vec<String>),
    Processes,
    Descriptors,
    ConnectionTracking,
    RunDirectory,
}

impl Shortage {
    pub fn name(&self) -> &'static str {
        match self {
            Shortage::Memory => "memory",
            Shortage::Pause(_) => "pause",
            Shortage::Processor => "processor",
            Shortage::Disk(_) => "disk",
            Shortage::Processes => "processes",
            Shortage::Descriptors => "descriptors",
            Shortage::ConnectionTracking => "conntrack",
            Shortage::RunDirectory => "run",
        }
    }

    /// Whether it is over as soon as it is noticed.
    fn is_event(&self) -> bool {
        matches!(self, Shortage::Memory | Shortage::Pause(_))
    }

    /// Whether a service could not start or be reached while it lasts, whatever that service uses.
    pub fn prevents_service(&self) -> bool {
        matches!(self, Shortage::Processes | Shortage::Descriptors | Shortage::ConnectionTracking)
    }

    /// What follows a node's name in a sentence.
    pub fn predicate(&self, is_over: bool) -> String {
        let (is, has) = if is_over { ("was", "had") } else { ("is", "has") };
        match self {
            Shortage::Memory => "ran out of memory, and its kernel killed a process".to_owned(),
            Shortage::Pause(seconds) => format!("was paused for {seconds} s"),
            Shortage::Processor => format!("{is} starved of processor time"),
            Shortage::Disk(names) => format!("{has} a stalled disk ({})", names.join(", ")),
            Shortage::Processes => format!("{is} out of processes"),
            Shortage::Descriptors => format!("{is} out of file descriptors"),
            Shortage::ConnectionTracking => format!("{has} a full connection tracking table"),
            Shortage::RunDirectory => format!("{has} no space left in /run"),
        }
    }

    /// A sentence without its full stop.
    pub fn remedy(&self) -> &'static str {
        match self {
            Shortage::Memory => {
                "See which process in 'journalctl -k -g oom' there, and limit it, or add memory"
            }
            Shortage::Pause(_) => {
                "Look for a snapshot or migration of the machine, and for swapping"
            }
            Shortage::Processor => {
                "Reduce its load, raise its processor quota, or allow its daemon real-time priority"
            }
            Shortage::Disk(_) => {
                "Check that disk and its paths; 'journalctl -k' there may say more"
            }
            Shortage::Processes => {
                "End the job that has created them, or raise kernel.pid_max, kernel.threads-max or TasksMax"
            }
            Shortage::Descriptors => {
                "End the program that keeps so many files open, or raise fs.file-max or LimitNOFILE"
            }
            Shortage::ConnectionTracking => {
                "New connections are dropped: raise net.netfilter.nf_conntrack_max there"
            }
            Shortage::RunDirectory => "See what fills it with 'du -xh /run' there, and remove that",
        }
    }
}

/// The time of a shortage, in seconds since the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spell {
    pub shortage: Shortage,
    pub since_s: i64,
    /// `None` while it lasts.
    pub until_s: Option<i64>,
}

impl Spell {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("it has no maps")
    }

    /// Reads a node attribute.
    pub fn decode(name: &str, value: &str) -> Option<Spell> {
        serde_json::from_str(name.strip_prefix(PREFIX).and(Some(value))?).ok()
    }

    /// Whether it may have caused a failure that was noticed at this time.
    pub fn explains(&self, at_s: i64) -> bool {
        let noticed_late_s = 2 * INTERVAL.as_secs().cast_signed();
        at_s >= self.since_s - noticed_late_s
            && self.until_s.is_none_or(|until_s| at_s <= until_s + AFTERMATH_S)
    }
}

/// How much of a limited number is in use.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub used: u64,
    pub limit: u64,
}

impl Usage {
    fn is_full(self) -> bool {
        self.limit > 0 && self.used >= self.limit / 100 * FULL_PERCENT
    }
}

/// The state of a host at one moment. What could not be read has its default.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// The monotonic time since the daemon's start.
    pub at: Duration,
    pub wall_s: i64,
    /// Since the boot.
    pub kills_for_memory: Option<u64>,
    /// The longest pause of the daemon since the previous reading.
    pub pause: Duration,
    /// For how long in all the daemon's main thread has waited for a processor.
    pub run_delay: Option<Duration>,
    /// The mounted devices that have pending requests, each with the number of those that it has completed.
    pub busy_disks: BTreeMap<String, u64>,
    /// The daemon itself was refused one.
    pub lacks_process: bool,
    pub lacks_descriptor: bool,
    pub open_files: Usage,
    pub tracked_connections: Usage,
    pub is_run_full: bool,
}

/// The shortages of this host.
#[derive(Default)]
pub struct Watch {
    kills_for_memory: Option<u64>,
    /// The latest two readings that were an interval apart, oldest first. A rate needs that much time to mean anything.
    earlier: Vec<Reading>,
    spells: BTreeMap<&'static str, Spell>,
}

impl Watch {
    pub fn spells(&self) -> impl Iterator<Item = &Spell> {
        self.spells.values()
    }

    /// Returns the shortages that have begun.
    pub fn note(&mut self, reading: Reading) -> Vec<Shortage> {
        let now_s = reading.wall_s;
        let present = self.judge(&reading);

        for spell in self.spells.values_mut().filter(|spell| spell.until_s.is_none()) {
            if present.iter().all(|shortage| shortage.name() != spell.shortage.name()) {
                spell.until_s = Some(now_s);
            }
        }
        self.spells.retain(|_, spell| spell.until_s.is_none_or(|at| (now_s - at).abs() < KEPT_S));

        let mut begun = Vec::new();
        for shortage in present {
            let until_s = shortage.is_event().then_some(now_s);
            let known = self.spells.get_mut(shortage.name()).filter(|spell| spell.explains(now_s));
            match known {
                // Each change of a spell is one of the CIB, so a series of events is followed only roughly.
                Some(Spell { until_s: Some(at), .. })
                    if shortage.is_event() && now_s - *at < AFTERMATH_S / 3 => {}
                Some(spell) => *spell = Spell { shortage, since_s: spell.since_s, until_s },
                None => {
                    begun.push(shortage.clone());
                    self.spells
                        .insert(shortage.name(), Spell { shortage, since_s: now_s, until_s });
                }
            }
        }

        self.kills_for_memory = reading.kills_for_memory.or(self.kills_for_memory);
        if self.earlier.last().is_none_or(|last| reading.at >= last.at + INTERVAL) {
            self.earlier.push(reading);
            self.earlier.drain(..self.earlier.len().saturating_sub(2));
        }
        begun
    }

    fn judge(&self, reading: &Reading) -> Vec<Shortage> {
        let has_killed =
            self.kills_for_memory.is_some_and(|count| reading.kills_for_memory > Some(count));
        let stalled = self.stalled_disks(reading);
        let has_stalled_disk = !stalled.is_empty();

        let all = [
            (has_killed, Shortage::Memory),
            (
                reading.pause >= PAUSE_MIN,
                Shortage::Pause(reading.pause.as_secs_f64().round() as u64),
            ),
            (self.is_starved(reading), Shortage::Processor),
            (has_stalled_disk, Shortage::Disk(stalled)),
            (reading.lacks_process, Shortage::Processes),
            (reading.lacks_descriptor || reading.open_files.is_full(), Shortage::Descriptors),
            (reading.tracked_connections.is_full(), Shortage::ConnectionTracking),
            (reading.is_run_full, Shortage::RunDirectory),
        ];
        all.into_iter().filter(|(holds, _)| *holds).map(|(_, shortage)| shortage).collect()
    }

    /// Whether the daemon has spent half of the last two intervals waiting for a processor.
    fn is_starved(&self, reading: &Reading) -> bool {
        let [oldest, _] = &self.earlier[..] else { return false };
        let (Some(before), Some(now)) = (oldest.run_delay, reading.run_delay) else { return false };
        now.saturating_sub(before) * 2 >= reading.at.saturating_sub(oldest.at)
    }

    /// The disks that have had requests for two intervals, and have completed none.
    fn stalled_disks(&self, reading: &Reading) -> Vec<String> {
        let [oldest, _] = &self.earlier[..] else { return Vec::new() };
        let mut stalled = Vec::new();
        for (name, completed) in &reading.busy_disks {
            if oldest.busy_disks.get(name) == Some(completed) {
                stalled.push(name.clone());
            }
        }
        stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds a reading for each interval, and returns the spells after each one.
    fn run(count: u64, change: impl Fn(u64, &mut Reading)) -> Vec<String> {
        let mut watch = Watch::default();
        let mut after = Vec::new();
        for step in 0..count {
            let at = INTERVAL * step as u32;
            let mut reading = Reading { at, wall_s: at.as_secs() as i64, ..Reading::default() };
            change(step, &mut reading);
            watch.note(reading);

            let text = |spell: &Spell| spell.shortage.predicate(spell.until_s.is_some());
            after.push(Vec::from_iter(watch.spells().map(text)).join("; "));
        }
        after
    }

    #[test]
    fn only_kills_since_the_start_of_the_daemon_count_and_they_are_forgotten() {
        let after = run(130, |step, reading| reading.kills_for_memory = Some(7 + step.min(3) / 3));
        assert_eq!(after[2], "");
        assert!(after[3].starts_with("ran out of memory"));
        assert_eq!(after[129], "");
    }

    #[test]
    fn a_busy_disk_is_not_stalled() {
        let after = run(8, |step, reading| {
            let completed = if (2..=5).contains(&step) { 2 } else { step };
            reading.busy_disks.insert("sdb".into(), completed);
        });
        assert_eq!(after[3], "");
        assert_eq!(after[4], "has a stalled disk (sdb)");
        assert_eq!(after[6], "had a stalled disk (sdb)");
    }

    #[test]
    fn starvation_is_half_of_the_time_spent_waiting() {
        let waiting = |percent: u32| {
            run(4, |_, reading| reading.run_delay = Some(reading.at * percent / 100)).remove(3)
        };
        assert_eq!(waiting(40), "");
        assert_eq!(waiting(60), "is starved of processor time");
    }

    #[test]
    fn a_spell_explains_the_failures_around_it() {
        let spell = Spell { shortage: Shortage::Memory, since_s: 1000, until_s: Some(1000) };
        assert_eq!([900, 995, 1030, 1100].map(|at| spell.explains(at)), [false, true, true, false]);
        assert_eq!(Spell::decode("#short-of-memory", &spell.encode()), Some(spell));
    }
}
