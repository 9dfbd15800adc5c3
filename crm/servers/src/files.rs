//! Compares the servers' files between the nodes, and keeps the named ones the same.
//!
//! Each node scans its files and publishes an [`Inventory`]. From all of them, `inventories` derives what this node
//! lacks, with `drift` for the files that nobody has named. Named files are copied in a `trial`, which an order, a
//! reload or a newer revision on another node begins.
//!
//! Invariant: a server does not start while its named files are on trial, or while a member has newer ones that this
//! node has not yet tried to get.

mod drift;
mod inventories;
mod orders;
mod scans;
mod tasks;
mod trial;
mod worker;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crm_api::reload::{self, Failure, FailureKind, Reload, Report};
use membership_base::Instant;
use serde::{Deserialize, Serialize};

use self::drift::Evident;
use self::inventories::{Inventories, Inventory};
use self::orders::{Order, Orders};
use self::scans::Scans;
use self::tasks::Task;
use self::trial::{Cause, Progress, Step, Trial, TrialId};
use self::worker::{Doing, Work, Worker};
use crate::answers::Answers;
use crate::job::{FileJob, FileResult, Job};
use crate::report::{self, FilesReport};
use crate::server::Server;
use crate::tree::{Digest, Digests, Named};

/// Inventories, and the reports that follow from them, are batched for this time.
const BATCH: Duration = Duration::from_millis(100);
/// How long a start waits for the inventory of a node that has joined. It sends that once it has the CIB.
const JOIN_WAIT: Duration = Duration::from_secs(10);

/// What a node stores about the evident files, by server.
pub type Comparisons = BTreeMap<String, Evident>;

/// A message to all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The sender's changed inventories, by server.
    Inventories(Vec<(String, Inventory)>),
    /// Begins a trial on these nodes, unless one is in progress.
    Begin { number: u64, server: String, cause: Cause, nodes: BTreeSet<String> },
    /// The sender's result of a step.
    Done { trial: TrialId, round: u32, result: Result<Progress, Failure> },
}

#[derive(Debug)]
pub(crate) enum Output {
    Job(Job),
    Broadcast(Message),
    Keep(Comparisons),
    /// Have the running server read its files, and call [`Files::reloaded`].
    Reload {
        server: Arc<Server>,
        may_restart: bool,
    },
    /// This server has other files than before.
    Changed(String),
    /// A trial that this node has begun is over.
    Ended {
        server: String,
        client: Option<u64>,
        report: Report,
    },
}

/// The membership, as far as it matters here.
#[derive(Clone, Debug, Default)]
pub struct Members {
    pub names: Vec<String>,
    /// Those that have not been in the previous membership together with this node.
    pub newcomers: Vec<String>,
    pub is_quorate: bool,
    /// Whether all of them know [`Message`].
    pub is_supported: bool,
}

/// This node's side of one server.
#[derive(Default)]
struct Own {
    is_scanned: bool,
    named: Option<Result<Named, String>>,
    /// Why the latest trial that this node has begun by itself has failed.
    failure: Option<String>,
    /// It has tried to catch up, or to have its files adopted, and nothing has changed since.
    has_tried: bool,
}

#[derive(Default)]
pub(crate) struct Files {
    local: String,
    is_encrypted: bool,
    members: Members,
    awaits_newcomers_until: Option<Instant>,
    servers: BTreeMap<String, Arc<Server>>,
    /// Whether `servers` follows from the present configuration.
    is_listed: bool,

    own: BTreeMap<String, Own>,
    comparisons: Comparisons,
    scans: Scans,
    /// By server and node.
    inventories: BTreeMap<String, BTreeMap<String, Inventory>>,

    orders: Orders,
    trial: Option<Trial>,
    /// The server of the trial, once this node has begun its part.
    on_trial: Option<Arc<Server>>,
    /// The round of the trial for which this node has queued its tasks.
    queued_round: Option<u32>,
    worker: Worker,

    /// The servers whose inventories have yet to be sent, and those whose reports may be outdated.
    unsent: BTreeSet<String>,
    unreported: BTreeSet<String>,
    is_unsaved: bool,
    flush_at: Option<Instant>,
    reports: BTreeMap<String, FilesReport>,
    has_new_reports: bool,
    outputs: VecDeque<Output>,
}

impl Files {
    pub(crate) fn new(local: &str, is_encrypted: bool, comparisons: Comparisons) -> Files {
        Files { local: local.to_owned(), is_encrypted, comparisons, ..Files::default() }
    }

    pub(crate) fn set_members(&mut self, now: Instant, local: &str, members: Members) {
        local.clone_into(&mut self.local);
        let is_same = members.names == self.members.names
            && members.newcomers.is_empty()
            && members.is_supported == self.members.is_supported;
        self.members = members;
        if is_same {
            return;
        }

        for by_node in self.inventories.values_mut() {
            by_node.retain(|node, _| !self.members.newcomers.contains(node));
        }
        for (id, own) in &mut self.own {
            own.has_tried = false;
            self.unsent.insert(id.clone());
            self.unreported.insert(id.clone());
        }
        if !self.members.newcomers.is_empty() {
            self.awaits_newcomers_until = Some(now + JOIN_WAIT);
        }

        self.interrupt_trial();
        self.flush_at = Some(now);
    }

    /// Call when the configuration has changed, until [`Files::set_servers`].
    pub(crate) fn outdate_servers(&mut self) {
        self.is_listed = false;
    }

    pub(crate) fn set_servers(
        &mut self,
        now: Instant,
        servers: BTreeMap<String, Arc<Server>>,
        is_current: bool,
    ) {
        let earlier = std::mem::replace(&mut self.servers, servers);
        self.is_listed = is_current;

        let is_own =
            |id: &String| self.servers.get(id).is_some_and(|one| one.nodes.contains(&self.local));
        for (id, _) in self.own.extract_if(.., |id, _| !is_own(id)) {
            self.scans.remove(&id);
            self.has_new_reports |= self.reports.remove(&id).is_some();
        }
        // An inventory can arrive before this node has listed its server.
        self.inventories.retain(|id, _| self.servers.contains_key(id) || !earlier.contains_key(id));
        let count = self.comparisons.len();
        self.comparisons.retain(|id, _| self.servers.contains_key(id));
        self.is_unsaved |= self.comparisons.len() != count;

        for (id, server) in &self.servers {
            if !server.nodes.contains(&self.local) || earlier.get(id) == Some(server) {
                continue;
            }
            let own = self.own.entry(id.clone()).or_default();
            if earlier.get(id).is_none_or(|old| old.settings.files != server.settings.files) {
                *own = Own::default();
                self.has_new_reports |= self.reports.remove(id).is_some();
            }
            let at = if server.has_named_files() { Scans::URGENT } else { now };
            self.scans.request(id, at, true);
        }
    }

    /// Whether a trial or an order waits for [`Files::set_servers`].
    pub(crate) fn awaits_servers(&self) -> bool {
        !self.is_listed && (self.trial.is_some() || self.orders.has_waiting())
    }

    pub(crate) fn holds_start(&self, id: &str) -> bool {
        let is_on_trial = |trial: &Trial| trial.server == id && trial.step != Step::Undoing;
        let is_undo_due = |trial: &Trial| trial.server == id && self.is_step_unqueued(trial);
        if self.worker.changes_files_of(id) || self.trial.as_ref().is_some_and(is_undo_due) {
            return true;
        }
        let (Some(view), Some(own)) = (self.view_of(id), self.own.get(id)) else { return false };
        if !view.server.has_named_files() {
            return false;
        }
        if !own.is_scanned || self.trial.as_ref().is_some_and(is_on_trial) {
            return true;
        }
        if !self.members.is_supported || !self.members.is_quorate {
            return false;
        }

        let is_unheard =
            |node: &String| view.server.nodes.contains(node) && !view.by_node.contains_key(node);
        let lacks_inventories =
            self.awaits_newcomers_until.is_some() && self.members.names.iter().any(is_unheard);
        let is_catching_up = view.newer().is_some() && (!own.has_tried || self.orders.has_for(id));
        lacks_inventories || is_catching_up
    }

    /// Whether the named files of a server differed from their revision at the last scan.
    pub(crate) fn has_edits(&self, id: &str) -> bool {
        let named = self.own.get(id).and_then(|own| own.named.as_ref()?.as_ref().ok());
        named.is_some_and(|named| !named.edited.is_empty())
    }

    fn view_of(&self, id: &str) -> Option<Inventories<'_>> {
        static NONE: BTreeMap<String, Inventory> = BTreeMap::new();
        Some(Inventories {
            server: self.servers.get(id)?,
            local: &self.local,
            members: &self.members.names,
            by_node: self.inventories.get(id).unwrap_or(&NONE),
        })
    }

    /// Takes a tool's order. Returns false if too many are waiting.
    pub(crate) fn order(&mut self, client: u64, order: reload::Order) -> bool {
        let reload::Order { resource, from, may_restart } = order;
        let cause = Cause::Order { from, may_restart };
        self.orders.add(Order { server: resource, cause, client: Some(client) })
    }

    /// Call when a server on this node has read its files.
    pub(crate) fn applied(&mut self, now: Instant, id: &str) {
        let Some(server) = self.servers.get(id).filter(|_| self.own.contains_key(id)) else {
            return;
        };
        if server.has_named_files() && self.members.is_supported {
            self.unreported.insert(id.to_owned());
            self.orders.add(Order { server: id.to_owned(), cause: Cause::Applied, client: None });
        } else {
            self.scans.request(id, now, false);
        }
    }

    pub(crate) fn recheck(&mut self) {
        for id in self.own.keys() {
            self.scans.request(id, Scans::URGENT, true);
        }
    }

    /// The operator says that the differences of a server's evident files are intended.
    pub(crate) fn accept(&mut self, now: Instant, id: &str) {
        if let Some(by_node) = self.inventories.get_mut(id) {
            by_node.retain(|node, _| self.members.names.contains(node));
        }
        if let Some(evident) = self.comparisons.get_mut(id) {
            evident.accept();
            self.unsent.insert(id.to_owned());
            self.is_unsaved = true;
            self.flush_at = Some(now);
        }
    }

    pub(crate) fn delivered(&mut self, now: Instant, sender: &str, message: Message) {
        match message {
            Message::Inventories(all) => {
                for (id, inventory) in all {
                    self.note_inventory(now, sender, id, inventory);
                }
            }
            Message::Begin { .. } if self.trial.is_some() => {
                if sender == self.local {
                    self.orders.postpone();
                }
            }
            Message::Begin { number, server, cause, mut nodes } => {
                nodes.retain(|node| self.members.names.contains(node));
                self.trial = Some(Trial::new((sender.to_owned(), number), server, cause, nodes));
            }
            Message::Done { trial: id, round, result } => {
                if let Some(trial) = &mut self.trial
                    && (&trial.id, trial.round) == (&id, round)
                {
                    trial.note(sender, result);
                }
            }
        }

        if let Some(trial) = self.trial.take_if(|trial| trial.step == Step::Ended) {
            self.end_trial(trial);
            self.flush_at = Some(now);
        }
    }

    fn note_inventory(&mut self, now: Instant, sender: &str, id: String, inventory: Inventory) {
        let by_node = self.inventories.entry(id.clone()).or_default();
        let earlier = by_node.insert(sender.to_owned(), inventory.clone());
        let Some(own) = self.own.get_mut(&id) else { return };

        if earlier.as_ref().is_none_or(|earlier| earlier.named != inventory.named) {
            own.has_tried = false;
        }
        // The same edit may have been made here since the last scan.
        if sender != self.local && earlier.is_some_and(|earlier| earlier != inventory) {
            self.scans.request(&id, now, false);
        }
        self.settle_comparison(&id);
        self.unreported.insert(id);
        self.flush_soon(now);
    }

    fn settle_comparison(&mut self, id: &str) {
        let (Some(view), Some(evident)) = (self.view_of(id), self.comparisons.get(id)) else {
            return;
        };
        let published = view.own().and_then(|own| own.evident.as_ref());
        let (Some(published), Some(all)) = (published, view.all_evident()) else { return };

        let mut settled = evident.clone();
        settled.settle(published, &all);
        if settled != *evident {
            self.comparisons.insert(id.to_owned(), settled);
            self.unsent.insert(id.to_owned());
            self.is_unsaved = true;
        }
    }

    /// The nodes that are left undo what they have tried, unless they have decided to commit it.
    fn interrupt_trial(&mut self) {
        let Some(mut trial) = self.trial.take() else {
            // The members have dropped a message that the newcomer does not know.
            if !self.members.is_supported {
                self.orders.postpone();
            }
            return;
        };

        let tasks = match trial.step {
            _ if !trial.targets.contains(&self.local) || trial.offer.is_none() => Vec::new(),
            Step::Testing | Step::Reloading => tasks::of_undo(&trial, &self.local),
            _ if self.is_step_unqueued(&trial) => tasks::of_step(&trial, &self.local),
            _ => Vec::new(),
        };
        self.worker.abandon();
        if let Some(server) = self.on_trial.clone() {
            self.worker.add(Work::new(server, None, tasks));
        }

        // What the source's server has read is offered again.
        let is_source = trial.source.as_ref() == Some(&self.local);
        let has_read = is_source && trial.reloaded.contains(&self.local);
        if trial.step != Step::Undoing && (has_read || trial.has_applied(&self.local)) {
            let server = trial.server.clone();
            self.orders.add(Order { server, cause: Cause::Applied, client: None });
        }

        let reason = "a node has joined or left meanwhile; try again";
        trial.report.failures.push((self.local.clone(), FailureKind::Other.because(reason)));
        self.end_trial(trial);
    }

    fn end_trial(&mut self, trial: Trial) {
        self.on_trial = None;
        self.queued_round = None;
        self.unreported.insert(trial.server.clone());

        let is_origin = trial.id.0 == self.local;
        let failure = trial.report.failures.first();

        // The next judgement waits for a quiet moment, and the fault has ended now.
        let is_committed = failure.is_none() && trial.offer.is_some();
        if is_committed
            && trial.targets.contains(&self.local)
            && let Some(report) = self.reports.get(&trial.server).cloned()
        {
            self.set_report(&trial.server, FilesReport { named: None, ..report });
        }

        if let Some(own) = self.own.get_mut(&trial.server) {
            match failure {
                None if is_committed => own.failure = None,
                Some((node, failure))
                    if is_origin && !matches!(trial.cause, Cause::Order { .. }) =>
                {
                    own.failure = Some(format!("on {node}, {}", failure.reason));
                }
                _ => {}
            }
        }

        if is_origin && let Some(Order { server, client, .. }) = self.orders.end() {
            self.outputs.push_back(Output::Ended { server, client, report: trial.report });
        }
    }

    pub(crate) fn job_done(
        &mut self,
        now: Instant,
        answers: &Answers,
        result: Result<FileResult, Failure>,
    ) {
        let Some((doing, work)) = self.worker.end() else { return };
        let server = Arc::clone(&work.server);
        if let Doing::Scan { since } = doing {
            self.scans.ended(now, since);
        }

        match result {
            Err(failure) => work.fail(failure),
            Ok(FileResult::Read(files)) => work.succeed(Progress::Read(Arc::new(files))),
            Ok(FileResult::Changed { test, saved }) => {
                work.succeed(Progress::Changed { test, saved, reload: None });
            }
            Ok(FileResult::Scanned { evident, mut named }) => {
                if named.is_some() && !self.is_encrypted {
                    let reason = "the cluster's traffic is not encrypted, and files may hold keys";
                    named = Some(Err(reason.to_owned()));
                }
                if self.trial.as_ref().is_some_and(|trial| trial.step == Step::Looking) {
                    let is_running = answers.instance(&server.id).is_some();
                    match named.clone().transpose() {
                        Ok(named) => work.succeed(Progress::Looked { named, is_running }),
                        Err(reason) => work.fail(FailureKind::Other.because(reason)),
                    }
                }
                self.note_scan(now, &server, evident, named);
            }
        }
    }

    fn note_scan(
        &mut self,
        now: Instant,
        server: &Server,
        evident: Option<Digests>,
        named: Option<Result<Named, String>>,
    ) {
        let id = &server.id;
        let roots = &server.settings.files;
        let is_current = self.servers.get(id).is_some_and(|own| own.settings.files == *roots);
        let Some(own) = self.own.get_mut(id).filter(|_| is_current) else { return };

        let earlier = self.comparisons.get(id).cloned();
        if let Some(files) = evident {
            let live = named.as_ref().and_then(|named| named.as_ref().ok());
            let live = live.map(|named| Digest::of_all(&named.live));
            let known = self.comparisons.entry(id.clone());
            if known.or_insert_with(|| Evident::first(files.clone())).update(files, roots, live) {
                self.outputs.push_back(Output::Changed(id.clone()));
            }
        }

        let has_new_comparison = earlier.as_ref() != self.comparisons.get(id);
        if own.named != named {
            own.failure = None;
        }
        if has_new_comparison || own.named != named || !own.is_scanned {
            self.is_unsaved |= has_new_comparison;
            self.unsent.insert(id.clone());
        }
        own.named = named;
        own.is_scanned = true;

        if self.unsent.contains(id) || self.unreported.contains(id) {
            self.flush_soon(now);
        }
    }

    /// The end of an [`Output::Reload`]: whether the server was restarted for it.
    pub(crate) fn reloaded(&mut self, result: Result<bool, Failure>) {
        let Some((Doing::Reload { is_required }, work)) = self.worker.end() else { return };
        match result {
            Ok(is_restart) => {
                if let Some(reload) = work.reload() {
                    *reload =
                        Some(Reload { node: self.local.clone(), is_restart, is_served: false });
                }
            }
            Err(failure) if failure.kind == FailureKind::CannotReload && !is_required => {
                work.skip_the_rest();
            }
            Err(failure) => work.fail(failure),
        }
    }

    /// The end of [`Answers::verify`].
    pub(crate) fn verified(&mut self, verdict: Result<bool, String>) {
        let Some((_, work)) = self.worker.end() else { return };
        match verdict {
            Ok(is_served) => {
                if let Some(Some(reload)) = work.reload() {
                    reload.is_served = is_served;
                }
            }
            Err(reason) => work.fail(FailureKind::Rejected.because(reason)),
        }
    }

    /// Does all that is due. Call after each input.
    pub(crate) fn advance(&mut self, now: Instant, answers: &mut Answers) {
        self.worker.handle_timeout(now);
        self.awaits_newcomers_until.take_if(|until| *until <= now);
        self.queue_step();
        self.queue_scan(now);

        while let Some((server, task)) = self.worker.begin(now) {
            self.begin_task(now, answers, server, task);
        }
        while let Some(((trial, round), result)) = self.worker.poll_result() {
            // So every member has the new inventories when the trial ends.
            self.send_inventories();
            self.outputs.push_back(Output::Broadcast(Message::Done { trial, round, result }));
        }

        if self.flush_at.take_if(|at| *at <= now).is_some() {
            self.flush(now, answers);
        }
        self.propose();
    }

    fn is_step_unqueued(&self, trial: &Trial) -> bool {
        trial.awaited.contains(&self.local) && self.queued_round != Some(trial.round)
    }

    fn queue_step(&mut self) {
        let Some(trial) = self.trial.as_ref().filter(|trial| self.is_step_unqueued(trial)) else {
            return;
        };
        if self.on_trial.is_none() {
            if !self.is_listed {
                return;
            }
            self.on_trial = self.servers.get(&trial.server).cloned();
        }

        self.queued_round = Some(trial.round);
        match self.on_trial.clone() {
            Some(server) => {
                let step = Some((trial.id.clone(), trial.round));
                self.worker.add(Work::new(server, step, tasks::of_step(trial, &self.local)));
            }
            None => {
                let result = Err(FailureKind::Other.because("it has been deleted"));
                let done = Message::Done { trial: trial.id.clone(), round: trial.round, result };
                self.outputs.push_back(Output::Broadcast(done));
            }
        }
    }

    /// A scan during a trial would take the files on trial for edits.
    fn may_scan(&self) -> bool {
        self.worker.is_idle() && self.trial.is_none()
    }

    fn queue_scan(&mut self, now: Instant) {
        self.worker.drop_finished();
        if self.may_scan()
            && let Some((id, is_thorough)) = self.scans.take_due(now)
            && let (Some(server), Some(own)) = (self.servers.get(&id), self.own.get_mut(&id))
        {
            // What has kept this node from catching up may have been repaired.
            if is_thorough && own.failure.is_some() {
                own.has_tried = false;
                self.unreported.insert(id);
            }
            let scan = Task::Files(FileJob::Scan { is_thorough });
            self.worker.add(Work::new(Arc::clone(server), None, vec![scan]));
        }
    }

    fn begin_task(&mut self, now: Instant, answers: &mut Answers, server: Arc<Server>, task: Task) {
        match task {
            Task::Files(job) => self.outputs.push_back(Output::Job(Job::Files(server, job))),
            Task::Reload { .. } if !server.is_managed => {
                let reason = "the cluster does not manage it at present";
                self.reloaded(Err(FailureKind::CannotReload.because(reason)));
            }
            Task::Reload { may_restart, .. } => {
                self.outputs.push_back(Output::Reload { server, may_restart });
            }
            Task::Verify { awaits_start } => {
                let is_restart = self.worker.has_restarted();
                answers.verify(now, &server.id, is_restart, awaits_start);
            }
        }
    }

    fn flush_soon(&mut self, now: Instant) {
        self.flush_at.get_or_insert(now + BATCH);
    }

    fn flush(&mut self, now: Instant, answers: &Answers) {
        if std::mem::take(&mut self.is_unsaved) {
            self.outputs.push_back(Output::Keep(self.comparisons.clone()));
        }
        let unsent = self.unsent.clone();
        self.send_inventories();

        // What is about to change is judged afterwards, so that no problem flickers.
        for id in std::mem::take(&mut self.unreported) {
            let is_changing = self.trial.as_ref().is_some_and(|trial| trial.server == id)
                || self.worker.has_work_for(&id)
                || self.scans.is_due(now, &id)
                || (self.members.is_supported && unsent.contains(&id));
            if is_changing {
                self.unreported.insert(id);
            } else {
                self.judge(&id, answers.instance(&id).is_some());
            }
        }
    }

    fn send_inventories(&mut self) {
        if !self.members.is_supported {
            return;
        }

        let mut all = Vec::new();
        for id in std::mem::take(&mut self.unsent) {
            if let Some(own) = self.own.get(&id).filter(|own| own.is_scanned) {
                let evident = self.comparisons.get(&id).cloned();
                all.push((id, Inventory { evident, named: own.named.clone() }));
            }
        }
        if !all.is_empty() {
            self.outputs.push_back(Output::Broadcast(Message::Inventories(all)));
        }
    }

    /// Renews a server's report, and orders the trial that would end a difference.
    fn judge(&mut self, id: &str, is_running: bool) {
        let (Some(view), Some(own)) = (self.view_of(id), self.own.get(id)) else { return };
        let report = view.report(own.failure.as_deref());
        let cause = match view.newer() {
            _ if own.has_tried => None,
            Some(newer) => Some(Cause::CatchUp { from: newer.clone() }),
            None => (is_running && view.is_adoptable()).then_some(Cause::Adoption),
        };

        self.set_report(id, report);

        if let (Some(cause), Some(own)) = (cause, self.own.get_mut(id)) {
            own.has_tried = true;
            self.orders.add(Order { server: id.to_owned(), cause, client: None });
        }
    }

    fn set_report(&mut self, id: &str, report: FilesReport) {
        let earlier = self.reports.remove(id).unwrap_or_default();
        self.has_new_reports |= earlier != report;
        if report != FilesReport::default() {
            self.reports.insert(id.to_owned(), report);
        }
    }

    fn propose(&mut self) {
        while self.trial.is_none()
            && self.is_listed
            && let Some((number, order)) = self.orders.propose()
        {
            let refusal = match self.servers.get(&order.server) {
                _ if !self.members.is_supported => "not all nodes run this release yet",
                _ if !self.members.is_quorate => "this partition has no quorum",
                None => "it is not a service that can be reloaded",
                Some(server) => {
                    let mut nodes = server.nodes.clone();
                    if let Cause::CatchUp { from } = &order.cause {
                        nodes = [from.clone(), self.local.clone()].into();
                    }
                    let Order { server, cause, .. } = order;
                    let begin = Message::Begin { number, server, cause, nodes };
                    return self.outputs.push_back(Output::Broadcast(begin));
                }
            };

            self.orders.end();
            let failures = vec![(self.local.clone(), FailureKind::Other.because(refusal))];
            let report = Report { failures, ..Report::default() };
            let Order { server, client, .. } = order;
            if client.is_some() {
                self.outputs.push_back(Output::Ended { server, client, report });
            }
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let scan = self.scans.next().filter(|_| self.may_scan());
        let timers = [scan, self.flush_at, self.worker.poll_timeout(), self.awaits_newcomers_until];
        timers.into_iter().flatten().min()
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// All reports by server, if any has changed since the last call.
    pub(crate) fn take_reports(&mut self) -> Option<BTreeMap<String, String>> {
        let encoded = self.reports.iter().map(|(id, own)| (id.clone(), report::encode(own)));
        std::mem::take(&mut self.has_new_reports).then(|| encoded.collect())
    }
}
