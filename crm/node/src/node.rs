//! [`Node`], which owns the state machines of one cluster node and routes between them.
//!
//! Every input takes the same path:
//!
//! 1. [`Node::handle`] passes it to the machines that it concerns. Requests of tools go through
//!    `client.rs`, and messages from the ring through [`Node::delivered`].
//! 2. [`Node::settle`] routes the output of each machine (`effects.rs`), which may be input for
//!    another, until all machines are idle.
//! 3. The driver collects the remaining, external effects with [`Node::poll_effect`].
//!
//! Most submodules add one feature to `Node`. State with an invariant of its own is kept in a type
//! with private fields, such as [`OwnMessages`], whose module states that invariant.

mod alerts;
mod authors;
mod barrier;
mod client;
mod clocks;
mod config_cache;
mod crash_loops;
mod devices;
mod disk_faults;
mod drills;
mod edits;
mod effects;
mod emergency_stop;
mod fatal_errors;
mod fence_waits;
mod full_stop;
mod health;
mod held_starts;
mod incidents;
mod inquiries;
mod jobs;
mod last_standing;
mod lost_state;
mod monitor_retries;
mod names;
mod not_ready;
mod objections;
mod observed;
mod own_messages;
mod paths;
mod pending_requests;
mod ping;
mod plan_request;
mod probes;
mod procedures;
mod prospects;
mod readiness;
mod remote;
mod remote_watch;
mod removal;
mod restarts;
mod saved_attributes;
mod sbd;
mod self_fence;
mod servers;
mod service_timeouts;
mod shared_disks;
mod silences;
mod splits;
mod tasks;
mod timeouts;
mod trials;
mod unconfirmed;
mod update;
mod vote_wait;
mod voting;
mod watchdog_drill;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cib_store::{Operation, Requester, Store};
use crm_alerts::Alerts;
use crm_api::{EventKind, Response};
use crm_attributes::Attributes;
use crm_controller::{Controller, Level, WireReport};
use crm_executor::Executor;
use crm_fencer::Fencer;
use crm_graph::Transition;
use crm_history::{Fact, Note, incident};
use crm_procedures::reprobes::Reprobes;
use membership_base::{Delivered, Instant, NodeId, View};

use self::barrier::Barrier;
use self::config_cache::ConfigCache;
use self::fatal_errors::FatalErrors;
use self::names::Names;
use self::observed::Observations;
use self::own_messages::OwnMessages;
use self::pending_requests::PendingRequests;
use self::ping::Pings;
use self::plan_request::PlanRequest;
use self::remote::Remotes;
use self::voting::Voters;
use crate::clocks::Clocks;
use crate::crash_loops::CrashLoops;
use crate::host_waits::HostWaits;
use crate::preparations::Preparations;
use crate::restarts::Restarts;
use crate::secrets::Secrets;
use crate::watchdog::Watchdogs;
use crate::{Effect, Exit, Input, MESSAGE_MAX, Message, Setup, cib, history};

pub(crate) use self::barrier::BarrierMessage;
pub(crate) use self::inquiries::InquiryMessage;
pub(crate) use self::ping::PingMessage;
pub use self::sbd::{SbdOrder, SbdTerms};
pub use self::self_fence::{DiskTimeouts, SelfFencing};

/// The node attribute with the feature set of a node, which Pacemaker sets since 3.15.1.
const FEATURE_SET_ATTRIBUTE: &str = "#feature-set";

/// Who has submitted a request to the CIB store.
enum Originator {
    /// One of the state machines, which does not wait for the result.
    Machine {
        /// The machine's name, for the log.
        name: &'static str,
        /// Whether the write has to be applied before the next plan is made.
        before_plan: bool,
    },
    /// The rollback of a change that was not confirmed in time.
    Rollback,
    /// A step of a rolling update.
    Update,
    /// A step of another procedure.
    Step(Box<procedures::PendingStep>),
    /// A tool's order for a procedure, by its client id, with the progress to reply with.
    Order(u64, Vec<String>),
    /// A tool, by its client id.
    Client(u64),
}

/// One node; see the crate documentation.
pub struct Node {
    /// The startup parameters. The list of nodes, the votes and the clock are kept up to date.
    setup: Setup,
    /// The external effects that the driver has not collected yet.
    effects: VecDeque<Effect>,
    fatal_errors: FatalErrors,

    // The main state machines.
    store: Store,
    attributes: Attributes,
    fencer: Fencer,
    executor: Executor,
    /// An executor for each remote node that this node is connected to.
    remotes: Remotes,
    controller: Controller,
    alerts: Alerts,
    secrets: Secrets,
    /// Checks whether this host could take over resources; `None` without [`Node::with_readiness_checks`].
    readiness: Option<crm_readiness::Checker>,
    /// The checks and the files of ordinary servers; `None` without [`Node::with_servers`].
    servers: Option<crm_servers::Servers>,
    /// The trials of this node's ports; `None` without [`Node::with_paths`].
    paths: Option<crm_readiness::paths::Paths<Box<crate::Inquiry>>>,

    // Work that waits for the ring, the store or the fencer.
    own_messages: OwnMessages,
    pending_requests: PendingRequests,
    plan_request: PlanRequest,

    // Membership and quorum.
    /// The current membership, without vote-only nodes.
    view: View,
    /// This node is in sync with the view but has not reported it yet; see [`Node::report_synced`].
    sync_unreported: bool,
    /// The host names of the nodes that have no name in `corosync.conf`.
    names: Names,
    /// The vote-only nodes.
    voters: Voters,
    /// The settings of the ring and of quorum, from [`Input::Voting`].
    voting: Option<crm_api::prospects::Voting>,
    /// Set while a new ring waits for the witness's vote.
    vote_wait: Option<vote_wait::VoteWait>,
    /// When each lost member fell silent.
    silences: silences::Silences,
    /// What decides which side of an even split yields.
    splits: splits::Splits,
    /// Whether clients of Corosync's libraries object to this node's shutdown.
    objections: objections::Objections,
    recalls: fence_waits::Recalls,
    /// Whether this node was the last one running, which outlasts a restart of the daemon.
    last_standing: last_standing::Memory,
    /// Nodes that were removed from the configuration or converted to vote-only, but may still run resources.
    removed: BTreeSet<NodeId>,
    /// The nodes that an operator has declared gone for good, from [`Input::Abandoned`].
    abandoned: Vec<NodeId>,
    /// Other nodes that are leaving or have left because of their disks, with the cause.
    failed_disks: BTreeMap<String, String>,
    remote_watch: remote_watch::RemoteWatch,

    // The configuration, and planned changes to it.
    config_cache: ConfigCache,
    declared_timeouts: service_timeouts::DeclaredTimeouts,
    /// The unsupported configuration items that have been logged.
    unsupported: Vec<String>,
    /// The change that is rolled back unless it is confirmed in time.
    unconfirmed: unconfirmed::Waiting,
    /// The rolling update in progress.
    updates: update::Updates,
    procedures: procedures::Procedures,
    /// The work that workloads have asked of this node.
    tasks: tasks::Tasks,

    // Fencing.
    /// Waits for the watchdogs of other nodes.
    watchdogs: Watchdogs,
    /// This node's own watchdog and SBD disks.
    self_fence: self_fence::SelfFence,
    /// When the failures of fence devices were last cleared here.
    cleaned_devices: BTreeMap<String, Instant>,

    // Preparing and retrying the starts of resources.
    held_starts: Vec<crm_executor::Effect>,
    /// Resources whose hosts were not ready for them.
    host_waits: HostWaits,
    /// Whether the attributes may show waits that an earlier daemon or connection host has begun; see
    /// [`Node::end_inherited_waits`].
    may_inherit_waits: bool,
    /// Containers that are retried with a backoff.
    restarts: Restarts,
    crash_loops: CrashLoops,
    clocks: Clocks,
    /// The inputs of the incident log that wait until this node has the time of the other members.
    undated: Vec<(Instant, crm_history::incident::Input)>,
    /// The starts that a deployment is trying out.
    trials: crm_procedures::demands::Requests,
    /// Pulls images and creates networks ahead of a failover.
    preparations: Preparations,
    /// The histories of cleaned-up resources, until their new probes have a result.
    reprobes: Reprobes,

    // Requests of tools that wait for other members.
    inquiries: inquiries::Inquiries,
    barrier: Barrier,
    pings: Pings,
    /// The tools that wait for a reload, and whose users ACLs restrict.
    restricted_reloads: BTreeSet<u64>,

    // Reporting.
    /// The facts about this host that are published as node attributes.
    observations: Observations,
    health_checks: health::HealthChecks,
    /// Makes the ids of the requests in the history unique.
    recorded_requests: u64,
}

impl Node {
    /// A node without a membership yet.
    pub fn new(mut setup: Setup) -> Node {
        let voters = Voters::new(&mut setup);
        let names = Names::new(setup.local, &mut setup.nodes, &setup.unnamed, setup.cib.root());
        let name = setup.nodes[&setup.local].clone();

        let store = Store::new(cib_store::Setup {
            local: setup.local,
            uname: name.clone(),
            incarnation: setup.incarnation,
            votes: setup.votes.clone(),
            expected_votes: setup.expected_votes,
            doc: setup.cib.clone(),
            part_max: MESSAGE_MAX / 2,
        });

        let self_fence = self_fence::SelfFence::new(&setup);
        let started = setup.started.iter().map(|(id, with)| (id.clone(), with.agent.clone()));
        let controller = Controller::new(crm_controller::Setup {
            local: setup.local,
            nodes: setup.nodes.clone(),
            cluster_name: setup.cluster.clone(),
            incarnation: setup.incarnation,
            wall_ms: setup.wall_ms,
            left_running: started.collect(),
            grace_period: setup.grace_period,
            start_standby: setup.start_standby,
            watchdog: self_fence.lease.promise(),
        });

        Node {
            view: View::default(),
            secrets: Secrets::default(),
            names,
            removed: voters.in_doubt(setup.local),
            abandoned: Vec::new(),
            voters,
            vote_wait: None,
            silences: silences::Silences::default(),
            splits: splits::Splits::default(),
            objections: objections::Objections::default(),
            recalls: fence_waits::Recalls::default(),
            last_standing: last_standing::Memory::None,
            store,
            attributes: Attributes::new(&name)
                .with_own(FEATURE_SET_ATTRIBUTE, cib_model::FEATURE_SET),
            alerts: Alerts::new(&setup.version),
            health_checks: health::HealthChecks::default(),
            clocks: Clocks::new(setup.local, setup.wall_ms),
            undated: Vec::new(),
            fencer: Fencer::new(&name, setup.incarnation, setup.wall_ms).with_left(setup.left_by),
            executor: Executor::new(setup.started.clone()),
            remotes: Remotes::default(),
            remote_watch: remote_watch::RemoteWatch::default(),
            controller,
            pending_requests: PendingRequests::default(),
            own_messages: OwnMessages::default(),
            plan_request: PlanRequest::default(),
            config_cache: ConfigCache::default(),
            declared_timeouts: BTreeMap::new(),
            sync_unreported: false,
            unsupported: Vec::new(),
            unconfirmed: unconfirmed::Waiting::default(),
            updates: update::Updates::default(),
            procedures: procedures::Procedures::default(),
            watchdogs: Watchdogs::default(),
            self_fence,
            inquiries: inquiries::Inquiries::default(),
            barrier: Barrier::default(),
            pings: Pings::default(),
            observations: Observations::default(),
            host_waits: HostWaits::default(),
            restarts: Restarts::default(),
            crash_loops: CrashLoops::default(),
            trials: Default::default(),
            preparations: Preparations::default(),
            reprobes: Reprobes::default(),
            cleaned_devices: BTreeMap::new(),
            held_starts: Vec::new(),
            tasks: tasks::Tasks::default(),
            may_inherit_waits: true,
            readiness: None,
            servers: None,
            paths: None,
            restricted_reloads: BTreeSet::new(),
            fatal_errors: FatalErrors::default(),
            recorded_requests: 0,
            failed_disks: BTreeMap::new(),
            voting: None,
            effects: VecDeque::new(),
            setup,
        }
    }

    /// Handles one input. Drain [`Node::poll_effect`] before the next one.
    pub fn handle(&mut self, now: Instant, input: Input) {
        if self.is_in_emergency() {
            return self.handle_in_emergency(now, input);
        }

        // An input is held back while the names of some members are unknown.
        match self.when_named(now, input) {
            Some(input) => self.handle_now(now, input),
            None => self.settle(now),
        }
    }

    /// Handles an input that no longer waits for the names of the members.
    fn handle_now(&mut self, now: Instant, input: Input) {
        // A vote-only node withholds the inputs that could make its machines act.
        if let Some(input) = self.unless_voting(now, input) {
            self.route_input(now, input);
        }
        self.settle(now);
    }

    fn route_input(&mut self, now: Instant, input: Input) {
        match input {
            Input::Fail { reason } => self.emergency_stop(now, &reason),
            Input::Clock { wall_ms, zone_s } => {
                self.setup.zone_s = zone_s;
                self.host_clock_changed(now, wall_ms);
            }
            Input::View(view) => self.view_changed(now, view),
            Input::Silent { view, node, time } => self.silences.note(now, view, node, time),
            Input::WitnessAsked { ring, members } => {
                self.advise_witness(ring, &members);
                self.begin_vote_wait(now, ring, &members);
            }
            Input::TieBreaker { is_explicit } => self.splits.has_tie_breaker = is_explicit,
            Input::Joining(nodes) => {
                self.controller.handle(now, crm_controller::Input::Joining(nodes));
            }
            Input::Voting(voting) => self.voting = Some(*voting),
            Input::GraceExtension(time) => {
                self.self_fence.grace_extension = time;
                self.controller.handle(now, crm_controller::Input::GraceExtension(time));
            }
            Input::LinkOutage { node, link, failed } => self.alert_link(now, node, link, failed),
            Input::Delivered(delivered) => self.delivered(now, delivered),
            Input::Configured {
                mut nodes,
                unnamed,
                mut votes,
                expected_votes,
                votes_only,
                grace_period,
            } => {
                self.voters.configure(&votes_only, &nodes);
                nodes.retain(|node, _| !self.voters.is_idle(*node));
                votes.retain(|node, _| !self.voters.contains(*node));

                self.setup.grace_period = grace_period;
                self.remotes.set_grace_period(grace_period);

                self.setup.votes.clone_from(&votes);
                self.setup.expected_votes = expected_votes;
                self.store.handle(now, cib_store::Input::Votes { votes, expected_votes });

                self.configure_nodes(now, &nodes, unnamed);
                self.review_watchdogs(now);
            }
            Input::Abandoned(nodes) => self.abandon(now, nodes),
            Input::Client { id, who, request } => self.client(now, id, who, request),
            Input::AskedOfRing { who, request } => self.record_author(now, &who, &request),
            Input::Answered { id, answer } => self.answered(now, id, answer),
            Input::AgentFinished { run, outcome } => self.agent_finished(now, run, outcome),
            Input::AgentHeldUp { resource, time } => {
                self.executor.handle(now, crm_executor::Input::HeldUp { resource, time });
            }
            Input::Metadata { agent, text } => {
                let node = self.name().to_owned();
                self.note_metadata(now, &node, agent, text);
            }
            Input::RemoteMetadata { node, agent, text } => {
                self.remotes.note_metadata(&node, &agent, &text);
                self.note_metadata(now, &node, agent, text);
            }
            Input::RemoteFinished { node, run, outcome } => {
                self.remotes.handle(now, &node, crm_executor::Input::Finished { run, outcome });
            }
            Input::RemoteStartState { node, standby } => {
                let state = crm_controller::Input::RemoteStartState { node, standby };
                self.controller.handle(now, state);
            }
            Input::RemoteBootMark { node, mark } => self.note_boot_mark(node, &mark),
            Input::RemoteSilence { node, is_silent } => self.note_silence(now, &node, is_silent),
            Input::RemoteLost { node, reason, claimed } => {
                self.remote_lost(now, node, reason, claimed)
            }
            Input::FenceAgentFinished { run, result } => {
                self.fencer.handle(now, crm_fencer::Input::Finished { run, result });
            }
            Input::AlertAgentEnded { id, result } => self.alerts.ended(id, result),
            Input::HealthChecked(findings) => self.health_checked(now, findings),
            Input::Planned { plan, result, input } => self.planned(now, plan, result, input),
            Input::ProceduresDecided(round) => self.round_decided(now, round),
            Input::Persisted { version } => {
                self.store.handle(now, cib_store::Input::Persisted { version });
            }
            Input::DiskFull { reason } => {
                self.store.handle(now, cib_store::Input::DiskFull { reason })
            }
            Input::NotPersisted { reason } => self.cannot_write(now, &reason),
            Input::SecretFilled { place, error } => {
                self.with_secrets(now, |secrets, _| secrets.filled(&place, error))
            }
            Input::SecretKept { asker, number, error } => {
                self.with_secrets(now, |secrets, _| secrets.stored(asker, number, error));
            }
            Input::SecretsFound { view, secrets: found } => {
                self.with_secrets(now, |secrets, cx| secrets.found(cx, view, found))
            }
            Input::SecretRead { at_ms, change } => {
                self.with_secrets(now, |secrets, _| secrets.read(at_ms, change))
            }
            Input::Examined(inquiry, answer) => self.examined(now, *inquiry, answer),
            Input::Incident(message) => {
                if !self.view.members.is_empty() {
                    self.send(Message::Incident(message));
                }
            }
            Input::Load(load) => {
                self.controller.handle(now, crm_controller::Input::Load(load));
            }
            Input::CheckNow(suspect) => {
                self.executor.handle(now, crm_executor::Input::CheckNow(suspect));
            }
            Input::Observed(observed) => self.observed(observed),
            Input::ChecksListed(checks) => {
                self.preparations.set_checks(now, &checks);
                self.readiness_input(now, crm_readiness::Input::Listed(checks))
            }
            Input::Checked(id, verdict) => {
                self.readiness_input(now, crm_readiness::Input::Checked(id, verdict))
            }
            Input::Servers(input) => self.servers_input(now, input),
            Input::Paths(input) => self.paths_input(now, input),
            Input::Shutdown => self.shut_down(now),
            Input::Objections(objections) => self.heard_objections(now, objections),
        }
    }

    /// Passes a computed plan to the controller.
    fn planned(
        &mut self,
        now: Instant,
        plan: u32,
        mut result: Result<Transition, String>,
        input_file: Option<String>,
    ) {
        // Settings that depend on the time or on node attributes are re-evaluated with each plan.
        if cib_model::has_rules(self.cib().root()) {
            self.configure(now);
        }

        if let Ok(transition) = &mut result {
            self.share_stakes(now, std::mem::take(&mut transition.stakes));
        }
        self.controller
            .handle(now, crm_controller::Input::Planned { plan, result, input: input_file });
    }

    fn begin_to_leave(&mut self, now: Instant) {
        let limit = self.shutdown_limit(now);
        self.controller.handle(now, crm_controller::Input::Shutdown { limit });
    }

    /// Begins a graceful shutdown. A vote-only node has no resources to stop, so it exits at once.
    fn shut_down(&mut self, now: Instant) {
        if self.only_votes() {
            self.effects.push_back(Effect::End(Exit::Left));
        } else {
            if let Some(checker) = &mut self.readiness {
                checker.flush_records(now);
            }
            self.begin_to_leave(now);
        }
    }

    /// Handles expired timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        // Tools get their reply regardless of this node's state.
        self.barrier_timeout(now);
        self.pings_timeout(now);
        self.finish_inquiries(now);

        if self.is_in_emergency() {
            self.executor.handle_timeout(now);
            return self.settle_emergency(now);
        }
        if self.only_votes() {
            return;
        }

        self.store.handle_timeout(now);
        self.attributes.handle_timeout(now);
        self.fencer.handle_timeout(now);
        self.executor.handle_timeout(now);
        self.remotes.handle_timeout(now);
        self.watch_remotes(now);
        self.host_waits.handle_timeout(now);
        self.restarts.handle_timeout(now);
        self.crash_loops.handle_timeout(now);
        self.clocks.handle_timeout(now);
        self.preparations.handle_timeout(now);
        self.controller.handle_timeout(now);
        self.with_secrets(now, Secrets::handle_timeout);
        self.readiness_timeout(now);
        if let Some(servers) = &mut self.servers {
            servers.handle_timeout(now);
        }
        self.paths_timeout(now);
        self.vote_wait_timeout(now);
        self.roll_back(now);
        self.procedures_timeout(now);
        self.objections_timeout(now);
        if self.config_cache.deadline().is_some_and(|at| at <= now) {
            self.configure(now);
        }
        self.settle(now);
    }

    /// Takes the next effect for the driver to execute.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When [`Node::handle_timeout`] has to be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        // Only the timers that `handle_timeout` handles in the current state may be reported.
        let tool_deadlines =
            [self.barrier.deadline(), self.pings.deadline(), self.inquiries.deadline()];
        let tool_deadline = tool_deadlines.into_iter().flatten().min();
        if self.is_in_emergency() {
            return self.executor.poll_timeout().into_iter().chain(tool_deadline).min();
        }
        if self.only_votes() {
            return tool_deadline;
        }

        [
            self.store.poll_timeout(),
            self.attributes.poll_timeout(),
            self.fencer.poll_timeout(),
            self.executor.poll_timeout(),
            self.remotes.poll_timeout(),
            self.remote_watch.poll_timeout(),
            self.host_waits.poll_timeout(),
            self.restarts.poll_timeout(),
            self.crash_loops.poll_timeout(),
            Some(self.clocks.poll_timeout()),
            self.preparations.poll_timeout(),
            self.controller.poll_timeout(),
            self.secrets.poll_timeout(),
            self.readiness.as_ref().and_then(crm_readiness::Checker::poll_timeout),
            self.servers.as_ref().and_then(crm_servers::Servers::poll_timeout),
            self.paths.as_ref().and_then(crm_readiness::paths::Paths::poll_timeout),
            tool_deadline,
            self.watchdogs.poll_timeout(),
            self.unconfirmed_deadline(),
            self.procedures_deadline(),
            self.vote_wait_deadline(),
            self.objections.deadline(),
            self.recalls.deadline(),
            self.config_cache.deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Returns a copy of this node's CIB that is shared until the next change.
    pub fn snapshot(&mut self) -> Arc<cib_xml::Doc> {
        self.store.snapshot()
    }

    /// The CIB of this node.
    pub fn cib(&self) -> &cib_xml::Doc {
        self.store.doc()
    }

    /// Whether this node's CIB is in sync with all members of the view.
    pub fn is_synced(&self) -> bool {
        self.store.is_synced() && !self.awaits_names()
    }

    /// The ids of all resources that may need their secrets. `None` if the CIB may be outdated, or may have been lost.
    pub fn secret_owners(&self) -> Option<BTreeSet<String>> {
        let resources = cib_model::identified_in_resources(self.cib().root());
        let mut owners = BTreeSet::from_iter(resources.map(|(id, _)| id.to_owned()));
        if owners.is_empty() || !self.view.quorate {
            return None;
        }

        let recorded = crm_procedures::demands::secrets(self.setup.workloads, self.cib());
        owners.extend(recorded.iter().map(|place| place.resource().to_owned()));
        Some(owners)
    }

    /// Whether the node has left the cluster in an emergency. It then ignores delivered messages.
    pub fn is_in_emergency(&self) -> bool {
        self.fatal_errors.is_emergency()
    }

    /// Whether non-members may also have quorum until they are fenced.
    fn is_contested(&self, now: Instant) -> bool {
        self.store.is_contested(i64::try_from(self.wall_ms(now) / 1000).unwrap_or(0))
    }

    /// Notifies the vote counter that this node is in sync, after which it may continue without the other
    /// members.
    ///
    /// This is deferred while lost nodes may also have quorum. They may have fenced this node without
    /// knowing that it is back, and will acknowledge changes once they have fenced the other members too.
    fn report_synced(&mut self, now: Instant) {
        if self.sync_unreported && !self.awaits_cib() && !self.is_contested(now) {
            self.sync_unreported = false;
            self.effects.push_back(Effect::Synced { view: self.view.id });
        }
    }

    /// Non-members that may still run resources: lost, and neither fenced nor confirmed down. Empty if
    /// fencing is disabled, because their state cannot be determined.
    pub fn lost(&self, now: Instant) -> BTreeSet<NodeId> {
        let root = self.store.doc().root();
        if !cib_model::cluster_options(root, self.local_time(now)).flag("fencing-enabled") {
            return BTreeSet::new();
        }

        cib::seen_nodes(root, &self.store.rivals())
            .into_iter()
            .filter(|seen| !seen.down && !self.view.members.contains(&seen.node))
            .map(|seen| seen.node)
            .collect()
    }

    /// Operations that were requested from this node and have not been reported yet.
    pub fn pending_operations(&self) -> impl Iterator<Item = &crm_executor::Operation> {
        self.executor.pending().filter(|operation| !jobs::is_job(operation))
    }

    /// Number of queued and in-flight alert agent calls.
    pub fn alerts_in_flight(&self) -> usize {
        self.alerts.in_flight()
    }

    /// The node attributes known to this node.
    pub fn attributes(&self) -> &Attributes {
        &self.attributes
    }

    /// The names of all configured nodes.
    pub fn names(&self) -> &BTreeMap<NodeId, String> {
        &self.setup.nodes
    }

    /// The DC, once it has been elected in the current view.
    pub fn dc(&self) -> Option<NodeId> {
        self.controller.dc()
    }

    /// The name of the local node.
    pub fn name(&self) -> &str {
        &self.setup.nodes[&self.setup.local]
    }

    /// The agreed wall clock, in milliseconds since the epoch; see [`crate::clocks`].
    fn wall_ms(&self, now: Instant) -> u64 {
        self.setup.wall_ms.saturating_add(now.as_millis())
    }

    /// The time by which rules are evaluated.
    fn local_time(&self, now: Instant) -> cib_model::Time {
        let seconds = i64::try_from(self.wall_ms(now) / 1000).unwrap_or(i64::MAX);
        cib_model::Time { seconds, offset: self.setup.zone_s }
    }

    fn log(&mut self, level: Level, text: String) {
        self.effects.push_back(Effect::Log(level, text));
    }

    /// Adds a fact to the history.
    fn record(&mut self, now: Instant, fact: Fact) {
        if let Fact::Incident(input) = fact {
            return self.record_for_incidents(now, input);
        }
        let at_ms = self.wall_ms(now);
        self.effects.push_back(Effect::History { at_ms, fact });
    }

    fn names_of<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<String> {
        nodes.into_iter().filter_map(|id| self.setup.nodes.get(id).cloned()).collect()
    }

    /// Broadcasts a message to all members, including this node.
    fn send(&mut self, message: Message) {
        match message.encode() {
            // Requests are size-limited and the CIB is sent in parts, so this message holds node attributes
            // or a node's history. If another node is the DC, it plans without them.
            Ok(bytes) if bytes.len() > MESSAGE_MAX => {
                let text = format!(
                    "cannot send a message of {} bytes: the ring's limit is {MESSAGE_MAX}. Scheduling and \
                     other work that depends on it is blocked until the membership changes: shorten node \
                     attributes or clean up failed resources, then restart this daemon",
                    bytes.len()
                );
                self.log(Level::Error, text);
            }
            Ok(bytes) => {
                if message.is_awaited() {
                    self.own_messages.note_sent();
                }
                self.effects.push_back(Effect::Send { bytes, guarantee: message.guarantee() });
            }
            Err(error) => {
                self.log(Level::Error, format!("a message could not be encoded: {error}"));
            }
        }
    }

    /// Replies to a tool once all earlier messages of this node have been delivered.
    fn reply_when_delivered(&mut self, id: u64, response: Response) {
        self.own_messages.hold_reply(id, response);
    }

    /// Sets the first value of [`Input::GraceExtension`].
    #[must_use]
    pub fn with_grace_extension(mut self, time: Duration) -> Node {
        self.controller.handle(Instant(0), crm_controller::Input::GraceExtension(time));
        self.self_fence.grace_extension = time;
        self.self_fence.lease.start_with_extension(time);
        self.announce_watchdog(Instant(0));
        self
    }

    /// Passes a new membership to all machines.
    fn view_changed(&mut self, now: Instant, view: View) {
        // These steps need the ring's view, which includes the vote-only nodes.
        self.end_vote_wait(&view);
        self.alert_members(now, &view);
        self.watchdogs.view_changed(now, &view, &self.setup);
        let has_lost_member = self.view.members.iter().any(|node| !view.members.contains(node));
        if !view.quorate || has_lost_member {
            let has_any = cib_model::has_unprotected_resources(self.cib().root());
            self.controller.handle(now, crm_controller::Input::Unprotected(has_any));
        }

        let view = self.without_voters(now, view);
        let lost = self.names_of(self.view.members.iter().filter(|m| !view.members.contains(m)));
        let members = self.names_of(&view.members);
        let previous = std::mem::replace(&mut self.view, view.clone());

        if previous.id != view.id || previous.members != view.members {
            self.barrier.view_changed();
            self.pings_view_changed();
            self.compare_clocks_in_view(now);
            self.finish_inquiries(now);
        }
        self.forget_last_standing_unless_alone();
        self.sync_unreported = false;

        // A loss is dated by when the member fell silent, not by the arrival of this view.
        let changes = self.silences.changes(now, &previous, &view);
        self.record_incident_view(now, &changes);
        for change in changes {
            let input = crm_controller::Input::Silent { nodes: change.lost, since: change.at };
            self.controller.handle(now, input);
        }

        if !lost.is_empty() {
            self.reprobes = Reprobes::default();
        }
        self.with_secrets(now, Secrets::view_changed);
        self.effects.push_back(Effect::Event(EventKind::Membership {
            members: members.clone(),
            lost,
            quorate: view.quorate,
        }));

        self.readiness_input(now, crm_readiness::Input::View(view.clone()));
        self.store.handle(now, cib_store::Input::View(view.clone()));
        self.controller.handle(now, crm_controller::Input::View(view));
        self.resume_if_alone(now);

        // A newcomer has joined, restarted or come from another partition, so its state may differ.
        let transitional = &self.view.transitional_members;
        let newcomers =
            self.names_of(self.view.members.iter().filter(|id| !transitional.contains(id)));
        self.pass_view_to_attributes(now, &previous, &members, &newcomers);
        self.adapt_timeouts_to_view(&previous);
        self.report_failed_disks(&newcomers);
        self.pass_view_to_servers(now, &newcomers);
        self.pass_view_to_paths(now);
        self.pass_on_bmc_addresses();
        self.observe_closed_ports();
        self.update_standing(now);

        // Order matters: `View` sends the new members the operations that remain valid after `Newcomers`.
        self.fencer.handle(now, crm_fencer::Input::Newcomers(newcomers));
        self.fencer.handle(now, crm_fencer::Input::View(members));
    }

    fn pass_view_to_attributes(
        &mut self,
        now: Instant,
        previous: &View,
        members: &[String],
        newcomers: &[String],
    ) {
        // The transitional member with the lowest id broadcasts the attributes of remote nodes.
        let transitional = &self.view.transitional_members;
        let lowest = transitional.iter().min().and_then(|id| self.setup.nodes.get(id));
        let speaker = lowest.map_or(self.name(), String::as_str).to_owned();

        let input = crm_attributes::Input::View {
            id: self.view.id,
            members: members.to_vec(),
            nodes: self.setup.nodes.values().cloned().collect(),
            speaker: Some(speaker),
            apart: !newcomers.is_empty(),
            // A transitional set without a majority of the previous view may have missed changes.
            was_quorate: previous.quorate && 2 * transitional.len() > previous.members.len(),
        };
        self.attributes.handle(now, input);
    }

    /// Decodes a message and, if this node sent it, counts it as delivered. Also returns the protocol
    /// version that the message requires.
    fn decode_delivered(
        &mut self,
        delivered: &Delivered,
    ) -> (u8, Result<Message, postcard::Error>) {
        let (since, message) = Message::decode(&delivered.bytes);
        let is_awaited = message.as_ref().map_or(true, Message::is_awaited);
        if delivered.sender == self.setup.local && is_awaited {
            self.own_messages.note_delivered();
        }
        (since, message)
    }

    /// Passes a message from the ring to the machine that it is for.
    fn delivered(&mut self, now: Instant, delivered: Delivered) {
        let (required_version, message) = self.decode_delivered(&delivered);
        // Some member of this view cannot decode the message, so all members ignore it.
        if required_version > self.view.version {
            return;
        }

        let sender = delivered.sender;
        let name = self.setup.nodes.get(&sender).cloned().unwrap_or_default();
        if let Ok(message) = &message {
            self.record_incident_message(now, message);
        }

        match message {
            Ok(Message::VotesOnly { view, nodes }) => {
                self.vote_only_announced(now, sender, view, &nodes);
            }
            // The sender does not know yet that it is vote-only.
            _ if self.voters.contains(sender) => {}
            Ok(Message::Cib(message)) => {
                self.store.handle(now, cib_store::Input::Delivered { sender, message });
                // The message may have recorded the last lost node as down.
                self.report_synced(now);
            }
            Ok(Message::Attributes(message)) => self.attributes_delivered(now, name, message),
            Ok(Message::Fencer(message)) => self.fencer_delivered(now, name, message),
            Ok(Message::Controller(message)) => {
                self.controller_delivered(now, sender, name, message)
            }
            Ok(Message::History(note)) => self.history_delivered(now, name, note),
            Ok(Message::Secret(message)) => {
                self.with_secrets(now, |secrets, cx| secrets.delivered(cx, sender, message))
            }
            Ok(Message::Restart { node, incarnation, reason }) => {
                self.restart_requested(now, (node, incarnation), &reason);
            }
            Ok(Message::Readiness(message)) => self.readiness_delivered(now, sender, message),
            Ok(Message::Servers(message)) => {
                self.servers_input(now, crm_servers::Input::Delivered(name, message));
            }
            Ok(Message::Paths(message)) => {
                self.paths_input(now, crm_readiness::paths::Input::Delivered(name, message));
            }
            Ok(Message::Name(name)) => self.named(now, sender, name),
            Ok(Message::Log | Message::Survey) => {}
            Ok(Message::Drill(order)) => self.drill_order_delivered(now, order),
            Ok(Message::Clock(message)) => self.clocks.delivered(now, sender, message),
            Ok(Message::Inquiry(message)) => self.inquiry_delivered(now, sender, message),
            Ok(Message::Incident(message)) => {
                let input = incident::Input::Delivered { sender: name, message };
                self.record(now, Fact::Incident(input));
            }
            Ok(Message::ExpireWatchdog { target }) => self.begin_watchdog_drill(now, &target),
            Ok(Message::Requested(request)) => self.author_delivered(now, sender, request),
            // The sender keeps its own stakes, which a later plan may have updated since.
            Ok(Message::Stakes(_)) if sender == self.setup.local => {}
            Ok(Message::Stakes(stakes)) => self.splits.stakes = Some(*stakes),
            Ok(Message::Ping(message)) => self.ping_delivered(sender, message),
            Ok(Message::Barrier(message)) => self.barrier_delivered(sender, message),
            Err(error) => {
                let text = format!("cannot decode a message from node {name}: {error}");
                self.log(Level::Error, text);
            }
        }
    }

    fn attributes_delivered(
        &mut self,
        now: Instant,
        sender_name: String,
        message: crm_attributes::Message,
    ) {
        self.note_failed_disk(&sender_name, &message);
        let concerns_this_node = self.concerns_own_attributes(&message);
        let has_workload_report = self.has_report(&message);
        self.attributes.handle(now, crm_attributes::Input::Delivered(sender_name, message));

        // A workload reports which nodes have its data, which decides who yields in a split.
        if has_workload_report {
            self.propose_turns(now);
        }
        self.pass_on_bmc_addresses();
        self.observe_closed_ports();

        if concerns_this_node {
            self.save_attributes();
            self.observations.mark_stale();
            self.may_inherit_waits = true;
            self.join_full_stop(now);
        }
    }

    fn fencer_delivered(
        &mut self,
        now: Instant,
        sender_name: String,
        message: crm_fencer::Message,
    ) {
        if let crm_fencer::Message::Begin { target, action, .. } = &message {
            let event =
                EventKind::FencingBegun { target: target.clone(), action: action.to_string() };
            self.effects.push_back(Effect::Event(event));
        }

        let checks = match &message {
            crm_fencer::Message::Verified(checks) => checks.clone(),
            _ => Vec::new(),
        };
        self.fencer.handle(now, crm_fencer::Input::Delivered(sender_name, message));
        self.clean_up_verified_devices(now, &checks);
    }

    fn controller_delivered(
        &mut self,
        now: Instant,
        sender: NodeId,
        sender_name: String,
        message: crm_controller::Message,
    ) {
        self.note_probes(now, &message);
        self.watch_for_crash_loops(now, sender, &message);

        match &message {
            crm_controller::Message::Result { report } => {
                self.doubt_failed_device(now, report);
                self.publish_result(now, report);
            }
            crm_controller::Message::Hello(hello) if hello.view == self.view.id => {
                let joined = crm_fencer::Input::Joined {
                    node: sender_name,
                    incarnation: hello.incarnation,
                    has_rebooted: !hello.inherited,
                };
                self.fencer.handle(now, joined);
            }
            _ => {}
        }

        self.barrier.controller_message(&message);
        self.controller.handle(now, crm_controller::Input::Delivered { sender, message });
    }

    /// Reports the result of a resource operation on any node to the subscribers and the history.
    fn publish_result(&mut self, now: Instant, report: &WireReport) {
        self.effects.push_back(Effect::Event(EventKind::Operation {
            node: report.node.clone(),
            resource: report.operation.resource.clone(),
            action: report.operation.action.clone(),
            interval_ms: report.operation.interval_ms,
            code: report.outcome.code,
            reason: report.outcome.reason.clone(),
        }));

        let WireReport { node, operation, outcome, ran_ms, .. } = report;
        // Like Pacemaker's, this stream has only the results that the CIB records.
        if outcome.status != crm_executor::Status::Cancelled && operation.action != "notify" {
            self.publish_alert(&alerts::result_event(node.clone(), operation, outcome, *ran_ms));
        }

        let action = history::result(self.wall_ms(now), report);
        self.record(now, Fact::Result { key: report.operation.tag.clone(), action });
    }

    /// Records the DC's note that a transition has begun or ended.
    fn history_delivered(&mut self, now: Instant, dc: String, note: Note) {
        let ended_transition = match &note {
            Note::Ended { id, .. } => Some(id.to_string()),
            Note::Begun { .. } => None,
        };
        self.record(now, Fact::Note { dc, note });

        if let Some(id) = ended_transition {
            self.effects.push_back(Effect::Event(EventKind::TransitionEnded { id }));
        }
    }

    /// Submits a request to the CIB store. Its result is routed to `originator`.
    fn submit_to_store(
        &mut self,
        now: Instant,
        originator: Originator,
        who: Requester,
        op: Operation,
        force: bool,
    ) {
        let id = self.pending_requests.begin_cib(originator);
        let now_seconds = i64::try_from(self.wall_ms(now) / 1000).unwrap_or(0);
        self.store.handle(now, cib_store::Input::Request { id, who, op, force, now_seconds });
    }

    /// Routes the machines' output until none is left, then does the work that was waiting for that.
    fn settle(&mut self, now: Instant) {
        loop {
            // Any effect can begin an emergency stop, after which only the executor may run.
            if self.is_in_emergency() {
                return self.settle_emergency(now);
            }
            if !self.route_next_effect(now) {
                break;
            }
        }

        self.note_last_standing();
        self.observe_fence_waits(now);
        self.observe_recalled_fence();
        self.publish_observations();
        self.end_inherited_waits();

        while let Some((id, response)) = self.own_messages.release_reply() {
            self.reply(id, response);
        }

        // Invariant: plan only from a CIB that contains all earlier writes.
        if self.is_flushed()
            && let Some(plan) = self.plan_request.take()
        {
            let cib = self.store.snapshot();
            let now = self.local_time(now);
            self.effects.push_back(Effect::Schedule { plan, cib, now });
        }
        self.advance_barrier();
    }

    /// Routes one effect of the first machine that has any. Returns `false` if there was nothing to do.
    fn route_next_effect(&mut self, now: Instant) -> bool {
        if let Some(effect) = self.clocks.poll_effect() {
            self.clock_effect(now, effect);
        } else if let Some(effect) = self.store.poll_effect() {
            self.store_effect(now, effect);
        } else if let Some(effect) = self.attributes.poll_effect() {
            self.attributes_effect(now, effect);
        } else if let Some(effect) = self.fencer.poll_effect() {
            self.fencer_effect(now, effect);
        } else if let Some(effect) = self.executor.poll_effect() {
            self.executor_effect(now, effect);
        } else if let Some(effect) =
            self.servers.as_mut().and_then(crm_servers::Servers::poll_effect)
        {
            self.servers_effect(now, effect);
        } else if let Some(effect) =
            self.paths.as_mut().and_then(crm_readiness::paths::Paths::poll_effect)
        {
            self.paths_effect(now, effect);
        } else if let Some(start) = self.take_held_start() {
            self.executor_effect(now, start);
        } else if let Some((node, effect)) = self.remotes.poll_effect() {
            self.remote_effect(now, node, effect);
        } else if let Some((host, operation)) = self.preparations.poll_effect() {
            self.run_job(now, host.as_deref(), operation);
        } else if let Some((place, effect)) = self.host_waits.poll_effect() {
            self.host_wait_effect(now, place, effect);
        } else if let Some((place, effect)) = self.restarts.poll_effect() {
            self.restart_effect(now, place, effect);
        } else if let Some(effect) = self.crash_loops.poll_effect() {
            self.crash_loop_effect(now, effect);
        } else if let Some(effect) = self.controller.poll_effect() {
            self.controller_effect(now, effect);
        } else {
            // These steps run only when the machines above are idle. Each returns whether it did
            // anything; if so, those machines are polled again before the next step.
            return self.with_watchdogs(now, Watchdogs::check)
                || self.alerts_effect()
                || self.exchange_disk_facts(now)
                || self.record_ending_quorum(now);
        }
        true
    }

    /// Whether this node's messages have been delivered, and its writes to the CIB's status section applied.
    fn is_flushed(&self) -> bool {
        let blocks_plan = |originator: &Originator| {
            matches!(originator, Originator::Machine { before_plan: true, .. })
        };
        self.own_messages.are_all_delivered() && !self.pending_requests.has_cib_request(blocks_plan)
    }

    /// Passes the configuration to the machines that cache part of it.
    fn configure(&mut self, now: Instant) {
        self.read_remote_hosts(now);

        let time = self.local_time(now);
        let root = self.store.doc().root();
        let fencing = cib_model::fencing_on(root, time, Some(self.name()));
        self.config_cache.reset(fencing.has_rules);

        let mut devices = crm_fencer::Configuration::from(fencing);
        devices.without_watchdog = self.without_watchdog(&devices);
        if *self.fencer.configuration() != devices {
            for flaw in devices.flaws() {
                self.log(Level::Warning, flaw);
            }
            self.fencer.handle(now, crm_fencer::Input::Configure(devices));
        }

        let root = self.store.doc().root();
        self.self_fence.lease.failed_drill =
            watchdog_drill::failed_device(self.store.doc(), self.name());
        self.alerts.configure(cib_model::alerts(root, time));

        let options = cib_model::cluster_options(root, time);
        // The result, whether the fence devices must be read again, is not needed: they were just read.
        self.watchdogs.options_changed(&options);
        self.set_options(now, &options);
        self.note_used_disks();
    }

    /// Tells the fencer if watchdog fencing has become possible or impossible for a node.
    fn review_watchdogs(&mut self, now: Instant) {
        let known = self.fencer.configuration();
        let without_watchdog = self.without_watchdog(known);
        if without_watchdog != known.without_watchdog {
            let devices = crm_fencer::Configuration { without_watchdog, ..known.clone() };
            self.fencer.handle(now, crm_fencer::Input::Configure(devices));
        }
    }

    /// Applies a single change of the configuration. It avoids the full [`Node::configure`] if the
    /// patch cannot have affected the fence devices or the alerts.
    fn reconfigure(&mut self, now: Instant, patch: &cib_xml::Doc) {
        self.note_added_remotes(now, patch);
        self.config_cache.invalidate();
        self.note_used_disks();
        self.self_fence.lease.failed_drill =
            watchdog_drill::failed_device(self.store.doc(), self.name());

        let root = self.store.doc().root();
        if !cib_model::preserves_devices_and_alerts(patch.root(), root) {
            return self.configure(now);
        }
        if cib_model::preserves_options(patch.root(), root) {
            self.note_procedures(now);
            self.note_unconfirmed();
            return;
        }

        // The options for watchdog fencing also determine the fence devices.
        let options = cib_model::cluster_options(root, self.local_time(now));
        let affects_devices = self.watchdogs.options_changed(&options);
        if affects_devices {
            self.configure(now);
        } else {
            self.set_options(now, &options);
        }
    }

    /// The part of [`Node::configure`] that depends on the cluster options.
    fn set_options(&mut self, now: Instant, options: &cib_model::Options) {
        self.note_unconfirmed();
        self.note_procedures(now);

        let depends_on_time = cib_model::depends_on_time(self.store.doc().root());
        self.config_cache.set_depends_on_time(now, depends_on_time);

        self.self_fence.device = options.watchdog_device().map(str::to_owned);
        self.self_fence.sbd.wanted = SbdTerms::of(options);
        self.self_fence.fence_timeout_ms = options.duration_ms("fencing-timeout").into();

        let controller_options = cib::controller_options(options);
        self.controller.handle(now, crm_controller::Input::Options(controller_options));
        let interval = cib::verification_interval(options);
        self.fencer.handle(now, crm_fencer::Input::VerifyEvery(interval));
        let interval = cib::readiness_interval(options);
        self.readiness_input(now, crm_readiness::Input::Interval(interval));
        self.paths_input(now, crm_readiness::paths::Input::Enabled(interval.is_some()));
    }

    /// Logs each unsupported item of the configuration, unless the previous call has found it too.
    fn warn_of_unsupported(&mut self) {
        let found = cib_model::unsupported(self.store.doc().root());
        for text in &found {
            if !self.unsupported.contains(text) {
                self.log(Level::Warning, text.clone());
            }
        }
        self.unsupported = found;
    }
}
