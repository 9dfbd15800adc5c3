//! SBD disks through which other nodes fence this one. Each has its own thread, because any of them may hang.
//! [`fence_agents_sbd::Watcher`] decides how to act on their messages.

use std::path::PathBuf;
use std::sync::mpsc::{
    Receiver, RecvTimeoutError, Sender, SyncSender, TrySendError, channel, sync_channel,
};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use common_disks::{Condition, Sbd};
use crm_node::DiskTimeouts;
use crm_settings::environment::Environment;
use fence_agents_sbd::{
    DISKS_MAX, Disk, Effect, Error, Fence, Level, Mail, Message, Seen, Settings, Timeouts, Watcher,
    disks_named, on_enough,
};
use membership_conf::CmapEntry;
use tracing::{error, info, warn};

use crate::self_fence::host::{self, TimeoutAction};
use crate::self_fence::watchdog::{self, Device, Watchdog};
use crate::statistics;

/// Startup timeout for the disks; shorter than systemd's timeout for the daemon.
const START_MAX: Duration = Duration::from_secs(60);
/// Polling interval for messages.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Backoff after an error.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of queued reports per disk.
const REPORTS_MAX: usize = 16;
/// Timeout for writing an acknowledgement. The host self-fences afterwards regardless.
const RECEIPT_MAX: Duration = Duration::from_millis(300);

/// The result of a thread's poll.
struct Report {
    began: Duration,
    disk: usize,
    seen: Seen,
    id: Option<String>,
}

/// Replaces a message, unless it has changed in the meantime.
struct Change {
    old: Mail,
    new: Mail,
    done: Option<SyncSender<()>>,
}

/// A command from another node.
pub(crate) enum Order {
    /// Leave the cluster gracefully.
    Leave(String),
    /// Self-fence.
    SelfFence(SelfFence),
}

/// A pending self-fence.
pub(crate) struct SelfFence {
    fence: Fence,
    /// The message that requested it, and the index of its disk.
    mail: Option<(usize, Mail)>,
}

/// The disks of this node.
pub(crate) struct Disks {
    watcher: Watcher,
    /// The self-fence action when this host can no longer be fenced through its disks.
    if_starved: Fence,
    timeouts: Timeouts,
    began: Instant,
    reports: Receiver<Report>,
    threads: Vec<Sender<Change>>,
    /// From the header of each disk that has been read.
    ids: Vec<Option<String>>,
}

/// Returns the configured watchdog and disks, with the disks already being watched. `continues` is true if
/// resources of an earlier daemon may still be running. `wake` is called when a message arrives.
///
/// # Errors
/// If they cannot protect this node and its resources.
pub(crate) fn configured(
    environment: &Environment,
    node: &str,
    continues: bool,
    grace_period: Duration,
    wake: impl Fn() + Clone + Send + 'static,
) -> anyhow::Result<(Option<Device>, Option<Disks>)> {
    let paths = disks_named(environment.get("SBD_DEVICE").unwrap_or_default());
    if paths.is_empty() {
        return Ok((Device::configured(environment, None, grace_period)?, None));
    }
    let until = Instant::now() + START_MAX;
    let (timeouts, settings) = settings(environment, &paths, continues, until)?;
    let if_starved = TimeoutAction::configured(environment)?.fence;
    let device = Device::configured(environment, Some(settings.watchdog), grace_period)?;
    if device.is_none() {
        warn!(
            "SBD_DEVICE is used without a watchdog: if this daemon hangs, the other nodes consider \
             this one fenced although its resources keep running"
        );
    }
    let disks = Disks::start(&paths, node, timeouts, settings, if_starved, until, wake)?;
    Ok((device, Some(disks)))
}

/// Like [`configured`], for the disks in `fencing-sbd-disks`. It may block for seconds.
pub(crate) fn of_cluster(
    environment: &Environment,
    list: &str,
    node: &str,
    continues: bool,
    wake: impl Fn() + Clone + Send + 'static,
) -> anyhow::Result<Disks> {
    let paths = disks_named(list);
    let (timeouts, settings) = settings(environment, &paths, continues, Instant::now())?;
    let if_starved = TimeoutAction::configured(environment)?.fence;
    Disks::start(&paths, node, timeouts, settings, if_starved, Instant::now() + START_MAX / 2, wake)
}

fn settings(
    environment: &Environment,
    paths: &[PathBuf],
    continues: bool,
    until: Instant,
) -> anyhow::Result<(Timeouts, Settings)> {
    ensure!(
        paths.len() <= DISKS_MAX,
        "there are {} SBD disks, but at most {DISKS_MAX} are supported",
        paths.len()
    );
    let timeouts = first_timeouts(paths, until)?;
    let names = paths.iter().map(|path| path.display().to_string()).collect();
    let mut settings = Settings::new(names, &timeouts).map_err(anyhow::Error::msg)?;
    settings.continues = continues;
    settings.survives_on_cluster =
        environment.get("SBD_PACEMAKER").is_none_or(|value| cib_model::is_true(Some(value)));
    settings.starts_after_fence = match environment.get("SBD_STARTMODE").unwrap_or("always") {
        "always" => true,
        "clean" => false,
        mode => bail!("SBD_STARTMODE is '{mode}': expected always or clean"),
    };
    Ok((timeouts, settings))
}

/// Reads the timeouts from the first readable disk.
fn first_timeouts(paths: &[PathBuf], until: Instant) -> anyhow::Result<Timeouts> {
    loop {
        // Do not block on a hung disk: a watchdog armed by an earlier daemon is still counting down.
        let headers = on_enough(1, paths, |path| Ok(Disk::open(path)?.header().timeouts));
        if let Some(timeouts) = headers.iter().find_map(|header| header.as_ref().ok()) {
            return Ok(*timeouts);
        }
        if Instant::now() >= until {
            let named = paths.iter().zip(headers);
            let why =
                named.filter_map(|(path, e)| Some(format!("{}: {}", path.display(), e.err()?)));
            let why: Vec<String> = why.collect();
            bail!("no SBD disk is usable: {}", why.join("; "));
        }
        thread::sleep(PAUSE);
    }
}

impl Disks {
    pub(crate) fn timeouts(&self) -> DiskTimeouts {
        let watchdog = Duration::from_secs(self.timeouts.watchdog_s.into());
        DiskTimeouts { watchdog, leeway: self.timeouts.leeway() }
    }

    /// Starts the threads, and waits until enough disks are readable.
    fn start(
        paths: &[PathBuf],
        node: &str,
        timeouts: Timeouts,
        settings: Settings,
        if_starved: Fence,
        until: Instant,
        wake: impl Fn() + Clone + Send + 'static,
    ) -> anyhow::Result<Disks> {
        let began = Instant::now();
        let (to_daemon, reports) = sync_channel(REPORTS_MAX * paths.len());
        let mut threads = Vec::new();
        for (disk, path) in paths.iter().enumerate() {
            let (change, changes) = channel();
            let thread = Thread {
                disk,
                path: path.clone(),
                node: node.to_owned(),
                timeouts,
                began,
                changes,
                reports: to_daemon.clone(),
                wake: wake.clone(),
            };
            let builder = thread::Builder::new().name(format!("systole-sbd-{disk}"));
            builder.spawn(move || thread.run()).context("cannot start a thread for a disk")?;
            threads.push(change);
        }
        let watcher = Watcher::new(settings);
        let mut disks = Disks {
            watcher,
            if_starved,
            timeouts,
            began,
            reports,
            threads,
            ids: vec![None; paths.len()],
        };
        while !disks.watcher.start(began.elapsed()) {
            if Instant::now() >= until {
                let why = disks.watcher.errors(began.elapsed()).join("; ");
                bail!("a majority of the SBD disks is unusable: {why}");
            }
            if let Ok(report) = disks.reports.recv_timeout(POLL_INTERVAL) {
                disks.take(report);
            }
            while let Some(effect) = disks.watcher.poll_effect() {
                if let Effect::Refuse(reason) = effect {
                    bail!(reason);
                }
                if let Some(Order::SelfFence(fence)) = disks.execute(effect) {
                    let error = fence.execute(None, &mut None);
                    bail!(
                        "this node was fenced, but its host cannot be rebooted or powered off: {error}"
                    );
                }
            }
        }
        info!("other nodes can fence this node through {} disks", paths.len());
        Ok(disks)
    }

    fn take(&mut self, Report { began, disk, seen, id }: Report) {
        if id.is_some() {
            self.ids[disk] = id;
        }
        self.watcher.handle(began, disk, seen);
    }

    /// What the node has to announce.
    pub(crate) fn state(&self) -> Sbd {
        let mut disks = Vec::new();
        for ((name, is_read), id) in self.watcher.disks(self.began.elapsed()).zip(&self.ids) {
            let condition = if is_read {
                Condition::Sound
            } else {
                Condition::Unreachable("reading it fails or hangs".to_owned())
            };
            disks.push(common_disks::Disk { name: name.to_owned(), id: id.clone(), condition });
        }
        Sbd::Watching { disks, msgwait_s: self.timeouts.msgwait_s }
    }

    /// Returns the next command from another node.
    pub(crate) fn next(&mut self) -> Option<Order> {
        while let Ok(report) = self.reports.try_recv() {
            self.take(report);
        }
        while let Some(effect) = self.watcher.poll_effect() {
            if let Some(order) = self.execute(effect) {
                return Some(order);
            }
        }
        None
    }

    fn execute(&mut self, effect: Effect) -> Option<Order> {
        match effect {
            Effect::Log(Level::Error, text) | Effect::Refuse(text) => error!("{text}"),
            Effect::Log(Level::Warning, text) => warn!("{text}"),
            Effect::Log(Level::Info, text) => info!("{text}"),
            Effect::Clear(disk, old) => self.change(disk, old, Mail::default(), None),
            Effect::Obeyed(disk, old) => {
                let new = old.clone().removed();
                self.change(disk, old, new, None);
            }
            Effect::Leave(reason) => return Some(Order::Leave(reason)),
            Effect::End(fence, disk, mail) => {
                return Some(Order::SelfFence(SelfFence { fence, mail: Some((disk, mail)) }));
            }
            Effect::Starved => {
                error!(
                    "this node has no quorum, and the other nodes cannot fence it by disk: self-fencing \
                     (SBD_TIMEOUT_ACTION)"
                );
                return Some(Order::SelfFence(SelfFence { fence: self.if_starved, mail: None }));
            }
        }
        None
    }

    fn change(&self, disk: usize, old: Mail, new: Mail, done: Option<SyncSender<()>>) {
        if let Some(thread) = self.threads.get(disk) {
            // A thread ends only with the daemon.
            let _ = thread.send(Change { old, new, done });
        }
    }

    /// Disk statistics for monitoring.
    pub(crate) fn statistics(&self) -> Vec<CmapEntry> {
        statistics::disks(self.watcher.disks(self.began.elapsed()), &self.timeouts)
    }

    /// Whether the watchdog may be fed.
    pub(crate) fn may_live(&mut self, is_vouched_for: bool) -> bool {
        self.watcher.may_live(self.began.elapsed(), is_vouched_for)
    }
}

impl SelfFence {
    /// Self-fences. Returns only on failure.
    pub(crate) fn execute(
        self,
        disks: Option<&Disks>,
        watchdog: &mut Option<Watchdog>,
    ) -> nix::Error {
        let fence = self.fence;
        // Only for a reset: the watchdog would restart a host that must stay off, possibly before it has shut
        // down, or cut a crash dump short.
        if fence == Fence::Reset {
            self.confirm(disks, watchdog.as_mut());
        }
        host::self_fence(fence, || watchdog::let_dump_finish(watchdog))
    }

    /// If a watchdog guarantees the reset, tells the message's sender by when it will have happened.
    fn confirm(self, disks: Option<&Disks>, watchdog: Option<&mut Watchdog>) {
        let within = watchdog.and_then(Watchdog::expire_soon);
        if let (Some(disks), Some(within), Some((disk, mail))) = (disks, within, self.mail)
            && mail.ticket != 0
        {
            let ends_within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
            let (done, is_done) = sync_channel(1);
            disks.change(disk, mail.clone(), Mail { ends_within_ms, ..mail }, Some(done));
            let _ = is_done.recv_timeout(RECEIPT_MAX);
        }
    }
}

/// The thread of one disk.
struct Thread<W> {
    disk: usize,
    path: PathBuf,
    node: String,
    /// The timeouts that the daemon uses.
    timeouts: Timeouts,
    began: Instant,
    changes: Receiver<Change>,
    reports: SyncSender<Report>,
    wake: W,
}

/// The daemon has ended.
struct Ended;

impl<W: Fn()> Thread<W> {
    fn run(self) {
        loop {
            let began = self.began.elapsed();
            let reason = match self.watch() {
                Ok(Ended) => return,
                Err(error) => error.to_string(),
            };
            if self.report(began, Seen::Failed(reason), None).is_err() {
                return;
            }
            thread::sleep(PAUSE);
        }
    }

    /// Polls this node's slot until an error occurs.
    fn watch(&self) -> Result<Ended, Error> {
        let mut disk = Disk::open(&self.path)?;
        if disk.header().timeouts != self.timeouts {
            return Err(Error::OtherTimeouts);
        }
        let slot = disk.claim(&self.node)?;
        let checks_every = Duration::from_secs(self.timeouts.loop_s.into());
        let mut checked = None::<Instant>;
        loop {
            let began = self.began.elapsed();
            let mail = if checked.is_none_or(|at| at.elapsed() >= checks_every) {
                checked = Some(Instant::now());
                disk.check(slot, &self.node)?
            } else {
                disk.mail(slot)?
            };
            let is_message = mail.message != Message::Clear;
            if self.report(began, Seen::Mail(mail), disk.header().id()).is_err() {
                return Ok(Ended);
            }
            if is_message {
                (self.wake)();
            }
            match self.changes.recv_timeout(POLL_INTERVAL) {
                Ok(Change { old, new, done }) => {
                    if disk.mail(slot)? == old {
                        disk.put(slot, &new)?;
                    }
                    // The receiver may have timed out.
                    done.map(|done| done.send(()));
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(Ended),
            }
        }
    }

    /// Drops the report if the queue is full; the next one repeats the information.
    fn report(&self, began: Duration, seen: Seen, id: Option<String>) -> Result<(), Ended> {
        match self.reports.try_send(Report { began, disk: self.disk, seen, id }) {
            Err(TrySendError::Disconnected(_)) => Err(Ended),
            Ok(()) | Err(TrySendError::Full(_)) => Ok(()),
        }
    }
}
