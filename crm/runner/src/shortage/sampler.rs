//! Reads what this host is short of, for [`crm_readiness::shortage`].
//!
//! It has a thread of its own from the start, because a host may have none to spare when it matters.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use crm_node::{Input, Observed};
use crm_readiness::shortage::{
    INTERVAL, PAUSE_MIN, PREFIX, Reading, Shortage, Spell, Usage, Watch,
};
use procfs_core::process::Schedstat;
use procfs_core::{DiskStats, FromRead, VmStat};
use tracing::warn;

use crate::Inputs;

/// DRBD holds requests back on purpose while it waits for a fence.
const DRBD_MAJOR: i32 = 147;

/// A handle of the thread. Its clones refer to the same one.
#[derive(Clone)]
pub struct Sampler {
    state: Arc<Mutex<State>>,
    pauses: SyncSender<Duration>,
}

struct State {
    began: Instant,
    watch: Watch,
    /// The shortages that the thread has yet to report.
    begun: Vec<Shortage>,
}

impl Sampler {
    /// The thread publishes the shortages as node attributes, and calls `on_begin` with those that have just begun.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start(
        inputs: Inputs,
        on_begin: impl Fn(&[Shortage]) + Send + 'static,
    ) -> io::Result<Sampler> {
        let state = State { began: Instant::now(), watch: Watch::default(), begun: Vec::new() };
        let state = Arc::new(Mutex::new(state));
        let (pauses, paused) = mpsc::sync_channel(1);
        let sampler = Sampler { state: Arc::clone(&state), pauses };

        let thread = std::thread::Builder::new().name("systole-host".to_owned());
        thread.spawn(move || run(&state, &paused, &inputs, &on_begin))?;
        Ok(sampler)
    }

    /// Call with the time by which the main loop has overslept.
    pub fn note_delay(&self, delay: Duration) {
        if delay >= PAUSE_MIN {
            // A pause that is still waiting is reason enough.
            let _ = self.pauses.try_send(delay);
        }
    }

    /// Looks at the host, and returns the shortages that may have caused a failure just now.
    pub fn causes(&self) -> Vec<Shortage> {
        let mut state = locked(&self.state);
        let now_s = state.sample(Duration::ZERO, common_fs::shortage::present());
        let recent = state.watch.spells().filter(|spell| spell.explains(now_s));
        recent.map(|spell| spell.shortage.clone()).collect()
    }
}

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn run(
    state: &Mutex<State>,
    paused: &mpsc::Receiver<Duration>,
    inputs: &Inputs,
    on_begin: &dyn Fn(&[Shortage]),
) {
    let mut published = BTreeMap::new();
    let mut pause = Duration::ZERO;
    loop {
        let mut own = locked(state);
        own.sample(pause, common_fs::shortage::acute());
        let begun = std::mem::take(&mut own.begun);
        let attribute = |spell: &Spell| (spell.shortage.name().to_owned(), spell.encode());
        let values = BTreeMap::from_iter(own.watch.spells().map(attribute));
        drop(own);

        for shortage in &begun {
            warn!("this host {}", shortage.predicate(false));
        }
        if !begun.is_empty() {
            on_begin(&begun);
        }
        if values != published {
            published.clone_from(&values);
            let observed = Observed { prefix: PREFIX, private: false, values };
            inputs.send_from_thread(Input::Observed(vec![observed]));
        }

        pause = match paused.recv_timeout(INTERVAL) {
            Ok(pause) => pause,
            Err(RecvTimeoutError::Timeout) => Duration::ZERO,
            Err(RecvTimeoutError::Disconnected) => return,
        };
    }
}

impl State {
    /// `refusal` is the host's answer to a request for threads and descriptors. Returns the time of the reading.
    fn sample(&mut self, pause: Duration, refusal: Option<io::Error>) -> i64 {
        let wall_s = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed();
        let refusal = refusal.and_then(|error| error.raw_os_error());
        let schedstat = Schedstat::from_file("/proc/self/schedstat").ok();

        let reading = Reading {
            at: self.began.elapsed(),
            wall_s,
            kills_for_memory: kills_for_memory(),
            pause,
            run_delay: schedstat.map(|own| Duration::from_nanos(own.run_delay)),
            busy_disks: busy_disks(),
            lacks_process: refusal == Some(libc::EAGAIN),
            lacks_descriptor: matches!(refusal, Some(libc::EMFILE | libc::ENFILE)),
            open_files: open_files().unwrap_or_default(),
            tracked_connections: tracked_connections().unwrap_or_default(),
            is_run_full: crate::space::is_full(),
        };
        self.begun.extend(self.watch.note(reading));
        wall_s
    }
}

fn kills_for_memory() -> Option<u64> {
    u64::try_from(*VmStat::from_file("/proc/vmstat").ok()?.0.get("oom_kill")?).ok()
}

fn sysctl(name: &str) -> Option<Vec<u64>> {
    let text = common_fs::bounded::read_to_string(format!("/proc/sys/{name}"), 256).ok()?;
    text.split_whitespace().map(|word| word.parse().ok()).collect()
}

/// The limit does not apply to root, so the daemon would not notice it.
fn open_files() -> Option<Usage> {
    let [used, _, limit] = sysctl("fs/file-nr")?[..] else { return None };
    Some(Usage { used, limit })
}

fn tracked_connections() -> Option<Usage> {
    let used = *sysctl("net/netfilter/nf_conntrack_count")?.first()?;
    let limit = *sysctl("net/netfilter/nf_conntrack_max")?.first()?;
    Some(Usage { used, limit })
}

fn busy_disks() -> BTreeMap<String, u64> {
    let mut disks = DiskStats::from_file("/proc/diskstats").map(|all| all.0).unwrap_or_default();
    disks.retain(|disk| disk.in_progress > 0 && disk.major != DRBD_MAJOR);
    if disks.is_empty() {
        return BTreeMap::new();
    }

    // The kernel also lists the disks of other tenants, and each failed path of a multipath device.
    let mounts = common_fs::mounts::own().unwrap_or_default();
    let mut busy = BTreeMap::new();
    for disk in disks {
        let device = (disk.major.cast_unsigned(), disk.minor.cast_unsigned());
        if mounts.iter().any(|mount| mount.device == device) {
            let others = disk.discards.unwrap_or(0) + disk.flushes.unwrap_or(0);
            busy.insert(disk.name, disk.reads + disk.writes + others);
        }
    }
    busy
}
