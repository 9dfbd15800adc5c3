//! Hosts with a disk and a server each, and a ring. Jobs and messages take a random time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cib_model::server_check::{Check, Protocol, Reaction, Reply};
use cib_model::server_settings::Settings;
use crm_api::inquiry::Listener;
use crm_api::reload::{Failure, FailureKind, Order, Report};
use crm_executor::{Agent, Operation, Outcome, RunId, code};
use membership_base::{Instant, Rng};

use crate::job::{Done, FileJob, FileResult};
use crate::report::{self, ANSWER_PREFIX, AnswerReport, Answering, FILES_PREFIX, FilesReport};
use crate::tree::{Content, Digests, Entry, Named, Owner, Revision, Tree, differing};
use crate::{Comparisons, Effect, Input, Job, Members, Message, Server, Servers};

pub(super) const NODES: [&str; 3] = ["a", "b", "c"];
pub(super) const FILE: &str = "/etc/web/site";
pub(super) const OTHER_FILE: &str = "/etc/web/key";
/// A file with this beginning fails the server's test.
pub(super) const INVALID: &str = "invalid";
/// One with this beginning passes that, but the server then answers with errors.
pub(super) const HARMFUL: &str = "harmful";

const ID: &str = "web";
const TICK: Duration = Duration::from_millis(20);

pub(super) fn has_file(tree: &Tree, beginning: &str) -> bool {
    tree.entries.values().any(|entry| {
        matches!(&entry.content, Content::File(bytes) if bytes.starts_with(beginning.as_bytes()))
    })
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mood {
    #[default]
    Well,
    Frozen,
    Starved,
}

#[derive(Default)]
pub(super) struct Host {
    daemon: Option<Servers>,
    pub(super) live: Tree,
    pub(super) revision: Option<(Revision, Tree)>,
    journal: Option<Tree>,
    comparisons: Comparisons,
    /// The files that its server has read, while that runs.
    pub(super) loaded: Option<Tree>,
    pub(super) mood: Mood,
    pending: Vec<(Instant, Effect)>,
    attributes: BTreeMap<&'static str, String>,
    /// The result of the latest start, once it is released.
    pub(super) start: Option<Outcome>,
    pub(super) requests: usize,
}

pub(super) struct World {
    pub(super) now: Instant,
    random: Rng,
    pub(super) server: Server,
    pub(super) hosts: [Host; 3],
    ring: VecDeque<(usize, Message)>,
    /// The orders whose daemons have yet to answer, with their hosts.
    pub(super) orders: BTreeMap<u64, usize>,
    pub(super) reports: Vec<Report>,
    last_number: u64,
}

impl World {
    /// The server runs on the first host.
    pub(super) fn new(seed: u64, check: Option<&str>, names_files: bool) -> World {
        let files = if names_files { vec!["/etc/web".to_owned()] } else { Vec::new() };
        let server = Server {
            id: ID.to_owned(),
            agent: Agent { class: "systemd".to_owned(), provider: None, name: ID.to_owned() },
            settings: Settings { check: check.map(|text| Check::parse(text).unwrap()), files },
            is_ordinary: true,
            addresses: Vec::new(),
            names: vec![ID.to_owned()],
            words: Vec::new(),
            test: None,
            mounts: Vec::new(),
            nodes: NODES.map(str::to_owned).into(),
            is_managed: true,
            start_timeout: None,
            monitor_timeout: None,
        };
        let mut world = World {
            now: Instant(1),
            random: Rng::new(seed),
            server,
            hosts: Default::default(),
            ring: VecDeque::new(),
            orders: BTreeMap::new(),
            reports: Vec::new(),
            last_number: 0,
        };

        for at in 0..NODES.len() {
            world.hosts[at].live.roots.clone_from(&world.server.settings.files);
            world.edit(at, "/etc/web", "");
            world.edit(at, FILE, "first");
            world.boot(at);
        }
        world.run(1);
        world.start(0);
        world.run(5);
        world
    }

    pub(super) fn choose<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.random.below(among.len() as u64) as usize]
    }

    pub(super) fn is_up(&self, at: usize) -> bool {
        self.hosts[at].daemon.is_some()
    }

    pub(super) fn edit(&mut self, at: usize, path: &str, text: &str) {
        let owner = Owner { user: "root".to_owned(), group: "root".to_owned(), mode: 0o644 };
        let entry = Entry { content: Content::File(text.into()), owner, modified_s: 0 };
        self.hosts[at].live.entries.insert(path.to_owned(), entry);
    }

    pub(super) fn text(&self, at: usize, path: &str) -> String {
        match self.hosts[at].live.entries.get(path).map(|entry| &entry.content) {
            Some(Content::File(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
            _ => String::new(),
        }
    }

    pub(super) fn boot(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.daemon = Some(Servers::new(NODES[at], true, host.comparisons.clone()));
        self.change_members(Some(at));
        self.configure(at);
    }

    pub(super) fn configure(&mut self, at: usize) {
        let has_settings = self.server.settings != Settings::default();
        self.input(at, Input::Configured { has_settings });
    }

    pub(super) fn cut_power(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        (host.daemon, host.loaded) = (None, None);
        host.pending.clear();
        host.attributes.clear();
        self.orders.retain(|_, host| *host != at);
        self.change_members(None);
    }

    /// A message of a member that is left may be delivered in the next membership.
    fn change_members(&mut self, joined: Option<usize>) {
        let up = Vec::from_iter((0..NODES.len()).filter(|at| self.is_up(*at)));
        self.ring.retain(|(sender, _)| up.contains(sender));

        for at in up.iter().copied() {
            let is_new =
                |other: &&usize| **other != at && [Some(at), Some(**other)].contains(&joined);
            let members = Members {
                names: up.iter().map(|at| NODES[*at].to_owned()).collect(),
                newcomers: up.iter().filter(is_new).map(|at| NODES[*at].to_owned()).collect(),
                is_quorate: up.len() > 1,
                is_supported: true,
            };
            self.input(at, Input::Members(NODES[at].to_owned(), members));
        }
    }

    fn operation(&self, action: &str, interval_ms: u64) -> Operation {
        Operation {
            resource: ID.to_owned(),
            action: action.to_owned(),
            interval_ms,
            timeout_ms: 100_000,
            start_delay_ms: 0,
            agent: self.server.agent.clone(),
            params: Vec::new(),
            tag: String::new(),
        }
    }

    /// Runs an operation whose agent succeeds at once.
    fn operate(&mut self, at: usize, operation: &Operation) -> Option<Outcome> {
        self.last_number += 1;
        let (now, run) = (self.now, RunId(self.last_number));
        let daemon = self.hosts[at].daemon.as_mut()?;
        daemon.operation_began(now, run, operation);
        daemon.operation_ended(now, run, Outcome::done(code::OK))
    }

    pub(super) fn holds_start(&self, at: usize) -> bool {
        self.hosts[at].daemon.as_ref().is_none_or(|own| own.holds(&self.operation("start", 0)))
    }

    pub(super) fn start(&mut self, at: usize) {
        assert!(!self.holds_start(at));
        assert!(self.hosts[at].journal.is_none(), "a start with files on trial");
        self.hosts[at].loaded = Some(self.hosts[at].live.clone());
        self.hosts[at].start = self.operate(at, &self.operation("start", 0));
    }

    pub(super) fn monitor(&mut self, at: usize) -> Outcome {
        self.operate(at, &self.operation("monitor", 10_000)).unwrap()
    }

    /// A plain `systemctl reload`.
    pub(super) fn reload_by_hand(&mut self, at: usize) {
        self.hosts[at].read_files();
        self.input(at, Input::UnitApplied(format!("{ID}.service")));
    }

    pub(super) fn order(&mut self, at: usize, from: Option<usize>) {
        self.last_number += 1;
        self.orders.insert(self.last_number, at);
        let from = from.map(|at| NODES[at].to_owned());
        let order = Order { resource: ID.to_owned(), from, may_restart: true };
        self.input(at, Input::Order(self.last_number, order));
    }

    pub(super) fn input(&mut self, at: usize, input: Input) {
        if let Some(daemon) = &mut self.hosts[at].daemon {
            daemon.handle(self.now, input);
        }
    }

    pub(super) fn answering(&self, at: usize) -> Answering {
        self.published::<AnswerReport>(at, ANSWER_PREFIX).state
    }

    pub(super) fn files_report(&self, at: usize) -> FilesReport {
        self.published(at, FILES_PREFIX)
    }

    fn published<T: serde::de::DeserializeOwned + Default>(&self, at: usize, prefix: &str) -> T {
        let text = self.hosts[at].attributes.get(prefix);
        text.map_or_else(T::default, |text| report::decode(prefix, prefix, text).unwrap().1)
    }

    pub(super) fn run(&mut self, seconds: u32) {
        self.ticks(seconds * 50);
    }

    pub(super) fn ticks(&mut self, count: u32) {
        for _ in 0..count {
            self.now = self.now + TICK;
            for at in 0..NODES.len() {
                self.advance(at);
            }

            if self.random.chance(500)
                && let Some((sender, message)) = self.ring.pop_front()
            {
                for at in 0..NODES.len() {
                    self.input(at, Input::Delivered(NODES[sender].to_owned(), message.clone()));
                }
            }
        }
    }

    fn advance(&mut self, at: usize) {
        let (now, host) = (self.now, &mut self.hosts[at]);
        let Some(daemon) = &mut host.daemon else { return };
        if daemon.poll_timeout().is_some_and(|due| due <= now) {
            daemon.handle_timeout(now);
        }

        while let Some(effect) = daemon.poll_effect() {
            let delay = match &effect {
                Effect::Job(Job::Ask(ask)) if host.mood != Mood::Well => ask.timeout,
                Effect::Job(_) | Effect::List | Effect::Reload(_) => {
                    self.random.between(Duration::ZERO, TICK * 5)
                }
                _ => Duration::ZERO,
            };
            host.pending.push((now + delay, effect));
        }

        let due = Vec::from_iter(host.pending.extract_if(.., |(at, _)| *at <= now));
        for (_, effect) in due {
            if let Some(input) = self.execute(at, effect) {
                self.input(at, input);
            }
        }
    }

    fn execute(&mut self, at: usize, effect: Effect) -> Option<Input> {
        let host = &mut self.hosts[at];
        match effect {
            Effect::List => return Some(Input::Listed(vec![self.server.clone()])),
            Effect::Job(job) => return Some(Input::Done(host.do_job(job))),
            Effect::Reload(_) => {
                host.read_files();
                return Some(Input::Reloaded(Some(Outcome::done(code::OK))));
            }
            Effect::Broadcast(message) => self.ring.push_back((at, message)),
            Effect::Keep(comparisons) => host.comparisons = comparisons,
            Effect::Publish(prefix, mut values) => {
                host.attributes.remove(prefix);
                host.attributes.extend(values.remove(ID).map(|text| (prefix, text)));
            }
            Effect::Release(_, outcome) => host.start = Some(outcome),
            Effect::Ended { client: Some(client), report, .. } => {
                assert_eq!(self.orders.remove(&client), Some(at), "an order has one report");
                self.reports.push(report);
            }
            Effect::Ended { .. } | Effect::Monitor(_) | Effect::FilesChanged(_) => {}
        }
        None
    }
}

impl Host {
    /// Like a real server, it keeps its former files if the new ones are invalid.
    fn read_files(&mut self) {
        if self.loaded.is_some() && !has_file(&self.live, INVALID) {
            self.loaded = Some(self.live.clone());
        }
    }

    fn do_job(&mut self, job: Job) -> Done {
        match job {
            Job::FindListeners => {
                let unit = Some(format!("{ID}.service"));
                let own = Listener { unit, pid: Some(1), ..Listener::on(([0; 4], 80).into()) };
                Done::Listeners(self.loaded.iter().map(|_| own.clone()).collect())
            }
            Job::Ask(ask) => {
                self.requests += 1;
                let reaction = match (&self.loaded, self.mood) {
                    (None, _) | (_, Mood::Frozen) => Reaction::Silence("no answer".to_owned()),
                    (_, Mood::Starved) => Reaction::HeldUp("no answer".to_owned()),
                    (Some(files), _) if has_file(files, HARMFUL) => {
                        Reaction::Answer(Reply::bad(Protocol::Http, "HTTP status 503"))
                    }
                    _ => Reaction::Answer(Reply::good(Protocol::Http)),
                };
                Done::Asked { server: ask.server, number: ask.number, reactions: vec![reaction] }
            }
            Job::Files(server, _) if !server.has_named_files() => {
                Done::Files(Ok(FileResult::Scanned {
                    evident: Some(self.live.digests()),
                    named: None,
                }))
            }
            Job::Files(_, job) => Done::Files(self.do_file_job(job)),
        }
    }

    fn named(&mut self) -> Named {
        let live = self.live.digests();
        let (revision, files) =
            self.revision.get_or_insert_with(|| (Revision::first(&live), self.live.clone()));
        let edited = BTreeSet::from_iter(differing(&live, &files.digests()).into_iter().cloned());
        Named { roots: self.live.roots.clone(), revision: revision.clone(), live, edited }
    }

    fn undo(&mut self) {
        if let Some(former) = self.journal.take() {
            self.live = former;
        }
    }

    fn do_file_job(&mut self, job: FileJob) -> Result<FileResult, Failure> {
        let agreed = self.revision.clone().map(|(_, files)| files).unwrap_or_default();
        match job {
            FileJob::Scan { .. } => {
                self.undo();
                let named = Some(Ok(self.named()));
                return Ok(FileResult::Scanned { evident: Some(Digests::new()), named });
            }
            FileJob::Read { is_of_revision: true } => return Ok(FileResult::Read(agreed)),
            FileJob::Read { .. } => return Ok(FileResult::Read(self.live.clone())),
            FileJob::Try { files, overwrites_edits, .. } => {
                if let Some(files) = files {
                    if !overwrites_edits
                        && !self.named().conflicts_with(&files.digests()).is_empty()
                    {
                        return Err(FailureKind::Conflict.because("it has been edited there"));
                    }
                    self.journal =
                        Some(std::mem::replace(&mut self.live, Arc::unwrap_or_clone(files)));
                }
                if has_file(&self.live, INVALID) {
                    return Err(FailureKind::Rejected.because("it fails its test"));
                }
            }
            FileJob::Commit { revision, files } => {
                self.revision = Some((revision, Arc::unwrap_or_clone(files)));
                self.journal = None;
            }
            FileJob::Undo { reverts_edits } => {
                self.undo();
                if reverts_edits {
                    self.live = agreed;
                }
            }
        }
        Ok(FileResult::Changed { test: None, saved: None })
    }
}
