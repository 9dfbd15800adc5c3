//! The part of `vip` that runs in the daemon, on every node.
//!
//! An agent only runs periodically, and only where its resource is. The cluster also needs to know
//! immediately which other nodes could serve an address. This thread does the I/O for that: it reads the
//! interfaces, pings gateways, and sends announcements and tickle ACKs. The policy is in `machine.rs`.

mod debounce;
mod machine;

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use resource_agents_netlink::{Changes, Error, Netlink, Route};

use super::binding::Binding;
use super::config::Config;
use super::connection_cache::ConnectionCache;
use super::gateway::{Ping, Target};
use super::own::{Record, default_context};
use super::tenure::TenureFiles;
use super::{METADATA, announce, tickle};
use crate::ocf::Context;
use machine::{Action, Snapshot, Watched};

pub use debounce::Fault;

/// Minimum interval between rounds, regardless of the event rate.
const ROUND_MIN: Duration = Duration::from_millis(20);
const PING_EVERY: Duration = Duration::from_millis(200);
const CONNECTIONS_EVERY: Duration = Duration::from_secs(1);
/// Polling interval for the interfaces. Route changes are not subscribed to, because there can be millions.
const READ_EVERY: Duration = Duration::from_secs(5);

/// This node's findings, by resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Why clients could not reach the address if it were here.
    pub faults: BTreeMap<String, Fault>,
    /// The addresses that are here although their resources are not active, each with its interface.
    pub strays: BTreeMap<String, String>,
    /// The addresses that fit none of this node's interfaces.
    pub misfits: BTreeMap<String, String>,
    /// The TCP connections of addresses that are here, for [`Watcher::learn_connections`] on the
    /// other nodes.
    pub connections: BTreeMap<String, String>,
}

/// Pending requests from the daemon.
#[derive(Default)]
struct Inbox {
    configs: BTreeMap<String, Config>,
    /// The last list of connections from another node, for each resource with `tickle`.
    connections: BTreeMap<String, String>,
    is_reconfigured: bool,
    network_changed: bool,
    members_changed: bool,
}

/// The handle of the thread.
#[derive(Clone)]
pub struct Watcher {
    inbox: Arc<Mutex<Inbox>>,
    wake: SyncSender<()>,
    warn: fn(&str),
}

fn lock(inbox: &Mutex<Inbox>) -> MutexGuard<'_, Inbox> {
    inbox.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Watcher {
    /// Returns the handle and the thread's main function, which never returns. It calls `report` after the
    /// first configuration and whenever the findings change.
    ///
    /// # Errors
    /// If kernel events cannot be received.
    pub fn new(
        report: impl Fn(Findings) + Send,
        warn: fn(&str),
    ) -> io::Result<(Watcher, impl FnOnce() + Send)> {
        let (wake, woken) = sync_channel(1);
        let watcher = Watcher { inbox: Arc::default(), wake, warn };
        let mut changes = Changes::open().map_err(io::Error::other)?;
        let events = watcher.clone();
        thread::Builder::new().name("systole-links".to_owned()).spawn(move || {
            loop {
                if let Err(error) = changes.wait() {
                    return warn(&format!(
                        "detection of interface changes will be delayed: {error}"
                    ));
                }
                if !events.update_inbox(|inbox| inbox.network_changed = true) {
                    return;
                }
            }
        })?;
        let worker = Worker::new(Arc::clone(&watcher.inbox), warn);
        Ok((watcher, move || worker.run(&woken, report)))
    }

    /// Updates the inbox and returns whether the thread is still running.
    fn update_inbox(&self, change: impl FnOnce(&mut Inbox)) -> bool {
        change(&mut lock(&self.inbox));
        self.wake.try_send(()) != Err(TrySendError::Disconnected(()))
    }

    /// Replaces the resources to watch: ids with their parameters on this node. Invalid ones are left
    /// out, as their start reports them.
    pub fn configure(&self, resources: Vec<(String, Vec<(String, String)>)>) {
        let config = |(id, params): (String, Vec<(String, String)>)| {
            let variables = params.into_iter().map(|(n, value)| (format!("OCF_RESKEY_{n}"), value));
            Some((id, Config::of(&Context::new(variables.collect(), "monitor", &METADATA)).ok()?))
        };
        let configs: BTreeMap<String, Config> = resources.into_iter().filter_map(config).collect();

        let context = default_context();
        for (id, config) in &configs {
            let files = TenureFiles::of(&context, &config.wanted);
            if let Err(error) = files.set_managed(config.is_managed) {
                (self.warn)(&format!("cannot record whether {id} is managed: {error}"));
            }
        }

        self.update_inbox(|inbox| {
            let tickled = configs.iter().filter(|(_, config)| config.tickle);
            let mut before = std::mem::take(&mut inbox.connections);
            let with_list =
                |(id, _): (&String, _)| (id.clone(), before.remove(id).unwrap_or_default());
            inbox.connections = tickled.map(with_list).collect();
            (inbox.configs, inbox.is_reconfigured) = (configs, true);
        });
    }

    /// Announces the local addresses, since neighbours may have learned them from another node.
    pub fn members_changed(&self) {
        self.update_inbox(|inbox| {
            inbox.members_changed = true;
            // A probe may have adopted an address, which the kernel does not report.
            inbox.network_changed = true;
        });
    }

    /// Stores each resource's [`Findings::connections`] from another node, as returned by `of_other_node`.
    /// For `None` the last list is kept, because it is needed after that node is gone.
    pub fn learn_connections<'a>(&self, of_other_node: impl Fn(&str) -> Option<&'a str>) {
        for (id, known) in &mut lock(&self.inbox).connections {
            if let Some(list) = of_other_node(id).filter(|list| list != known) {
                list.clone_into(known);
            }
        }
    }
}

/// The deadline of a periodic task.
#[derive(Default)]
struct Due(Duration);

impl Due {
    fn has_come(&mut self, now: Duration, every: Duration) -> bool {
        let has_come = now >= self.0;
        if has_come {
            self.0 = now + every;
        }
        has_come
    }
}

struct Worker {
    inbox: Arc<Mutex<Inbox>>,
    warn: fn(&str),
    last_warning: String,
    /// The time origin.
    began: Instant,
    /// `None` until the first configuration.
    watched: Option<BTreeMap<String, Watched>>,
    snapshot: Snapshot,
    pings: BTreeMap<Target, Ping>,
    connections: BTreeMap<String, String>,
    read_due: Due,
    ping_due: Due,
    connections_due: Due,
    connection_cache: ConnectionCache,
}

impl Worker {
    fn new(inbox: Arc<Mutex<Inbox>>, warn: fn(&str)) -> Worker {
        Worker {
            inbox,
            warn,
            last_warning: String::new(),
            began: Instant::now(),
            watched: None,
            snapshot: Snapshot::default(),
            pings: BTreeMap::new(),
            connections: BTreeMap::new(),
            read_due: Due::default(),
            ping_due: Due::default(),
            connections_due: Due::default(),
            connection_cache: ConnectionCache::default(),
        }
    }

    fn run(mut self, woken: &Receiver<()>, report: impl Fn(Findings)) {
        let (mut reported, mut wait) = (None, Duration::MAX);
        while woken.recv_timeout(wait) != Err(RecvTimeoutError::Disconnected) {
            let now = self.began.elapsed();
            self.drain_inbox(now);
            let Some(mut watched) = self.watched.take() else { continue };
            let findings = self.round(now, &mut watched);
            if reported.as_ref() != Some(&findings) {
                report(reported.insert(findings).clone());
            }
            thread::sleep(ROUND_MIN);
            wait = self.next_round(&watched).saturating_sub(self.began.elapsed());
            self.watched = Some(watched);
        }
    }

    fn drain_inbox(&mut self, now: Duration) {
        let mut inbox = lock(&self.inbox);
        if std::mem::take(&mut inbox.is_reconfigured) {
            let mut before = self.watched.take().unwrap_or_default();
            let watch = |(id, config): (&String, &Config)| {
                (id.clone(), Watched::new(config.clone(), before.remove(id)))
            };
            self.watched = Some(inbox.configs.iter().map(watch).collect());
            inbox.network_changed = true;
        }
        if std::mem::take(&mut inbox.network_changed) {
            self.read_due = Due::default();
        }
        if std::mem::take(&mut inbox.members_changed) {
            let all = self.watched.iter_mut().flat_map(BTreeMap::values_mut);
            all.for_each(|watched| watched.announce_again(now));
        }
    }

    fn next_round(&self, watched: &BTreeMap<String, Watched>) -> Duration {
        let regular = [
            (!watched.is_empty()).then_some(self.read_due.0),
            (!self.pings.is_empty()).then_some(self.ping_due.0),
            watched.values().any(|w| w.tracked().is_some()).then_some(self.connections_due.0),
        ];
        let own = watched.values().map(Watched::deadline);
        regular.into_iter().chain(own).flatten().min().unwrap_or(Duration::MAX)
    }

    fn round(&mut self, now: Duration, watched: &mut BTreeMap<String, Watched>) -> Findings {
        if !watched.is_empty() && self.read_due.has_come(now, READ_EVERY) {
            match read(watched) {
                Ok(snapshot) => self.snapshot = snapshot,
                Err(error) => {
                    self.warn_once(format!("cannot check the links of addresses: {error}"))
                }
            }
        }
        self.ping(now, watched);
        let mut faults = BTreeMap::new();
        let mut strays = BTreeMap::new();
        let mut misfits = BTreeMap::new();
        for (id, watched) in watched.iter_mut() {
            let missed = |target: &Target| self.pings.get(target).map_or(0, |ping| ping.missed);
            for action in watched.step(now, &self.snapshot, missed) {
                self.execute_action(id, action);
            }
            faults.extend(watched.fault().map(|fault| (id.clone(), fault)));
            strays.extend(watched.stray(now, &self.snapshot).map(|place| (id.clone(), place)));
            if watched.lacks_interface(&self.snapshot) {
                misfits.insert(id.clone(), watched.wanted().ip.to_string());
            }
        }
        let tracked = watched.iter().filter_map(|(id, w)| Some((id.clone(), w.tracked()?)));
        let (ids, ips): (Vec<String>, Vec<IpAddr>) = tracked.unzip();
        self.connections.retain(|id, _| ids.contains(id));
        if !ids.is_empty() && self.connections_due.has_come(now, CONNECTIONS_EVERY) {
            self.read_connections(now, ids, &ips);
        }
        Findings { faults, strays, misfits, connections: self.connections.clone() }
    }

    fn read_connections(&mut self, now: Duration, ids: Vec<String>, ips: &[IpAddr]) {
        let found = match self.connection_cache.connections(now, ips) {
            Ok(found) => found,
            Err(error) => {
                return self.warn_once(format!("connections are not reset after a move: {error}"));
            }
        };

        if let Some(at) = found.iter().position(|all| all.len() >= tickle::CONNECTIONS_MAX) {
            let (id, max) = (&ids[at], tickle::CONNECTIONS_MAX);
            self.warn_once(format!("only {max} connections of {id} are reset after a move"));
        }
        self.connections = ids.into_iter().zip(found.iter().map(tickle::encode)).collect();
    }

    fn ping(&mut self, now: Duration, watched: &BTreeMap<String, Watched>) {
        let mut before = std::mem::take(&mut self.pings);
        for target in watched.values().flat_map(|w| w.gateways(&self.snapshot)) {
            let ping = before.remove(&target).unwrap_or_default();
            self.pings.entry(target).or_insert(ping);
        }
        if !self.ping_due.has_come(now, PING_EVERY) {
            return;
        }
        // Other errors mean that the gateway cannot be reached, which is reported as a fault.
        let mut refused = None;
        for (target, ping) in &mut self.pings {
            if let Err(error) = ping.round(target)
                && error.kind() == io::ErrorKind::PermissionDenied
            {
                refused = Some(format!("cannot ping {} on {}: {error}", target.ip, target.nic));
            }
        }
        refused.into_iter().for_each(|text| self.warn_once(text));
    }

    fn execute_action(&mut self, id: &str, action: Action) {
        let (what, result) = match action {
            Action::Announce(link, ip) => ("announce", announce::once(&link, ip)),
            Action::Tickle { ip, is_last } => {
                let mut inbox = lock(&self.inbox);
                let Some(list) = inbox.connections.get_mut(id) else { return };
                let connections = tickle::decode(list);
                if is_last {
                    list.clear();
                }
                drop(inbox);
                ("reset all old connections of", tickle::send(ip, &connections))
            }
        };
        if let Err(error) = result {
            self.warn_once(format!("cannot {what} {id}: {error}"));
        }
    }

    fn warn_once(&mut self, text: String) {
        if text != self.last_warning {
            (self.warn)(&text);
            self.last_warning = text;
        }
    }
}

fn read(watched: &BTreeMap<String, Watched>) -> Result<Snapshot, Error> {
    let mut netlink = Netlink::open()?;
    let (links, addresses) = (netlink.links()?, netlink.addresses()?);
    let mut snapshot = Snapshot { links, addresses, ..Snapshot::default() };

    // The agent writes its records before it adds an address, so they are read after the addresses.
    let context = default_context();
    for wanted in watched.values().map(Watched::wanted) {
        let is_present = snapshot.addresses.iter().any(|address| address.ip == wanted.ip);
        if !is_present || !Record::of(&context, wanted.ip).exists() {
            continue;
        }
        snapshot.managed.insert(wanted.ip);
        if let Some(index) = Binding::of(&context, wanted).and_then(|binding| binding.index()) {
            snapshot.bindings.insert((wanted.ip, wanted.nic.clone()), index);
        }
    }

    if watched.values().any(|watched| watched.needs_routes(&snapshot)) {
        let is_needed = |route: &Route| route.prefix_len == 0 || route.gateway.is_none();
        snapshot.routes = netlink.routes_where(is_needed)?;
    }
    Ok(snapshot)
}
