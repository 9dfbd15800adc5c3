//! Executes a node's effects on this host; [`crm_node::execute`] defines their semantics.
//!
//! These methods run on the main loop. An effect that takes time is handed to a task or thread,
//! which sends its result back through the event queue as a new input of the node.

use std::sync::Arc;
use std::time::Duration;

use cib_model::Time;
use cib_store::Version;
use cib_store::disk::Save;
use cib_xml::Doc;
use crm_api::{Event, EventKind, NodeLog, Response, exit};
use crm_controller::{Level, Subject};
use crm_executor::{Operation, RunId, StartedWith};
use crm_history::Fact;
use crm_node::{AlertCall, AlertCallId, Driver, Exit, Input, Query, SecretJob};
use crm_runner::{alerts, fence, stderr, tasks};
use membership_base::{Guarantee, NodeId};
use tokio::runtime::Handle;
use tracing::{error, info, warn};

use super::{Daemon, full_disk};
use crate::clock::wall_ms;
use crate::event_queue::Incoming;
use crate::ipc::{failed, reply};
use crate::planner;
use crate::self_fence::{host, watchdog};

/// The exit status of a daemon that must not be restarted automatically.
pub(super) const EXIT_FATAL: i32 = 100;
/// The exit status of a daemon that left because it cannot write the CIB. It may be restarted, and joins once
/// it can write.
pub(super) const EXIT_DISK: i32 = 74;
/// The exit status of a daemon that must be restarted, to join as a new incarnation (`EX_TEMPFAIL`).
const EXIT_REJOIN: i32 = 75;

impl Daemon {
    /// Asks the ring for its membership and votes, which the node's state machine does not track.
    fn membership(&self) -> impl Future<Output = Option<crm_api::Membership>> + use<> {
        let (answer, mut answers) = tokio::sync::mpsc::channel(1);
        self.ring.membership(self.node.names().clone(), answer);
        async move {
            match answers.recv().await {
                Some(Response::Membership(membership)) => Some(*membership),
                _ => None,
            }
        }
    }

    /// Looks up the witness's address in the ring's configuration.
    fn witness_address(&self) -> impl Future<Output = Option<String>> + use<> {
        let (answer, mut answers) = tokio::sync::mpsc::channel(1);
        self.ring.cmap(crm_api::witness::KEYS.to_owned(), Vec::new(), answer);
        async move { crm_api::witness::address_in(&answers.recv().await?) }
    }

    /// Answers a query about whether a change of the CIB would disrupt services. That check runs
    /// the scheduler, so it gets a thread of its own.
    pub(super) fn check_change(&mut self, id: u64, query: Query) {
        let facts = self.node.facts(self.clock.now());
        let workloads = self.node.workloads();
        let sender = self.sender.clone();
        let work = move || {
            let cib = Arc::clone(&facts.cib);
            query.judge(&cib, |after| {
                crm_health::guard::check_without_reasons(workloads, facts, after)
            })
        };

        tasks::spawn(async move {
            let answer = planner::on_thread("systole-guard", work).await.unwrap_or_else(|| {
                let reason = "the change could not be checked; try again, or use --force";
                failed(exit::BUSY, reason).into()
            });
            sender.send(Incoming::Answered(id, answer)).await;
        });
    }

    /// Begins a check of the cluster's health, if one is due. Its findings go to the alert agents.
    pub(super) fn check_health(&mut self) {
        let Some(mut facts) = self.node.begin_health_check(self.clock.now()) else { return };
        let workloads = self.node.workloads();
        let membership = self.membership();
        let witness_address = self.witness_address();
        facts.reaches_witness = self.ring.reaches_witness();
        let sender = self.sender.clone();

        tasks::spawn(async move {
            facts.membership = membership.await;
            facts.witness_address = witness_address.await;
            let findings = planner::on_thread("systole-health", move || {
                crm_health::alerts::findings(workloads, facts)
            })
            .await;
            sender.send(Input::HealthChecked(findings).into()).await;
        });
    }
}

impl Driver for Daemon {
    fn send(&mut self, bytes: Vec<u8>, guarantee: Guarantee) -> Result<(), String> {
        self.ring.queue.send(bytes, guarantee)
    }

    fn persist(&mut self, save: Save, version: Version) {
        if let Save::Whole(cib) = &save {
            self.archive.fact(wall_ms(), Fact::Configuration(Arc::clone(cib)));
        }
        self.vips.configuration_changed();
        self.unit_guard.configuration_changed();
        let port = cib_model::remote_port(self.node.cib().root());
        self.remote.listen_on(port, &self.environment);

        let files = Arc::clone(&self.files);
        let sender = self.sender.clone();
        let ignored = self.ignored.clone();
        tokio::task::spawn_blocking(move || {
            let input = match files.save(&save) {
                Ok(()) => Input::Persisted { version },
                Err(error) => {
                    let reason = format!("{}: {error}", files.directory().display());
                    // Either passes, so the node stays and writes again.
                    if full_disk::lacks_space(&error) || common_fs::shortage::is_cause_of(&error) {
                        Input::DiskFull { reason }
                    } else {
                        Input::NotPersisted { reason }
                    }
                }
            };
            sender.send_from_thread(Incoming::Node(input));

            if let Save::Whole(cib) = &save {
                ignored.log(cib);
            }
        });
    }

    fn set_aside(&mut self, doc: Doc, reason: String, loss: Option<cib_store::Loss>) {
        self.files.set_aside(doc, reason, loss);
    }

    fn save_start_params(
        &mut self,
        resource: &str,
        with: Option<StartedWith>,
    ) -> Result<(), String> {
        let directory = self.start_params.directory().display();
        self.start_params.keep(resource, with).map_err(|error| format!("{directory}: {error}"))
    }

    fn force_start_params(
        &mut self,
        resource: &str,
        with: Option<StartedWith>,
    ) -> Result<(), String> {
        let directory = self.start_params.directory().display();
        self.start_params.force(resource, with).map_err(|error| format!("{directory}: {error}"))
    }

    fn has_shortage(&self) -> bool {
        common_fs::shortage::present().is_some()
    }

    fn save_attributes(&mut self, attributes: Vec<crm_attributes::Update>) {
        self.attribute_file.keep(attributes);
    }

    fn save_last_standing(&mut self, record: Option<crm_node::LastStanding>) {
        self.last_standing.keep(record);
    }

    fn yield_vote(&mut self, ring: u64, yields: bool) {
        self.ring.yield_vote(ring, yields);
    }

    fn run_agent(&mut self, run: RunId, operation: Operation) {
        let kill = self.agent_kills.register(run);
        if operation.agent.is_remote_connection() {
            self.remote_nodes.start(run, operation, kill);
        } else {
            self.agents.start(run, operation, kill);
        }
    }

    fn kill_agent(&mut self, run: RunId) {
        self.agent_kills.kill(&run);
    }

    fn run_remotely(&mut self, node: &str, run: RunId, operation: Operation) {
        self.remote_nodes.run(node, run, operation);
    }

    /// The protocol has no kill message. The remote node enforces agent timeouts itself.
    fn kill_remotely(&mut self, _node: &str, _run: RunId) {}

    fn abandon_remote(&mut self, node: &str, reason: String) {
        self.remote_nodes.abandon(node, reason);
    }

    fn run_fence_agent(
        &mut self,
        run: crm_fencer::RunId,
        device: String,
        agent: String,
        options: Vec<(String, String)>,
        timeout_ms: u64,
    ) {
        let inputs = self.sender.inputs();
        let secrets = self.agents.secrets.clone();
        let worker = self.agents.worker.clone();
        let kill = self.fence_kills.register(run);
        tasks::spawn(async move {
            let result = match secrets.filled_in_for_device(device, options.clone(), &worker).await
            {
                Ok(filled) => {
                    let hidden = stderr::secrets(&options, &filled);
                    fence::run_within(timeout_ms, &agent, filled, &hidden, kill).await
                }
                Err(reason) => Err(reason.into()),
            };
            inputs.send(Input::FenceAgentFinished { run, result }).await;
        });
    }

    fn kill_fence_agent(&mut self, run: crm_fencer::RunId) {
        self.fence_kills.kill(&run);
    }

    fn call_alert_agent(&mut self, id: AlertCallId, call: AlertCall) {
        let inputs = self.sender.inputs();
        let runtime = Handle::current();
        // Use a blocking thread: formatting the time reads the time zone's file.
        tokio::task::spawn_blocking(move || {
            let result = runtime.block_on(alerts::call(call));
            inputs.send_from_thread(Input::AlertAgentEnded { id, result });
        });
    }

    fn secrets(&mut self, job: SecretJob) -> Result<(), String> {
        let mut secrets = self.agents.secrets.clone();
        let inputs = self.sender.inputs();
        let remote_nodes = self.remote_nodes.clone();
        self.agents.worker.send(move || {
            remote_nodes.install_key(&job);
            for input in job.execute(&mut secrets) {
                inputs.send_from_thread(input);
            }
        })
    }

    fn schedule(&mut self, plan: u32, cib: Arc<Doc>, now: Time) {
        let planner = self.planner.clone();
        let sender = self.sender.clone();
        tasks::spawn(async move {
            let cache = Arc::clone(&planner.cache);
            let compute = move |cib, now| planner::compute(&cache, cib, now, plan);
            let computed = planner.plan(cib, now, compute).await;
            sender.send(Incoming::Planned(plan, computed)).await;
        });
    }

    fn decide_procedures(&mut self, mut job: crm_procedures::job::Job) {
        let membership = self.membership();
        let sender = self.sender.clone();
        tasks::spawn(async move {
            job.facts.membership = membership.await;
            let round = planner::decide_procedures(job).await;
            sender.send(Input::ProceduresDecided(round).into()).await;
        });
    }

    fn check_readiness(&mut self, job: crm_node::ReadinessJob) {
        self.readiness.execute(job, &self.remote_nodes);
    }

    fn care_for_servers(&mut self, job: crm_node::ServersJob) {
        self.servers.execute(job, self.ring.join_port());
    }

    fn try_paths(&mut self, job: crm_readiness::paths::Job) {
        self.paths.start(job, self.ring.own_address(self.node.local_id()));
    }

    fn save_input(&mut self) {
        self.archive.keep();
    }

    fn record(&mut self, at_ms: u64, fact: Fact) {
        match fact {
            Fact::Incident(input) => self.incidents.handle(at_ms, input),
            fact => self.archive.fact(at_ms, fact),
        }
    }

    fn ask(&mut self, id: u64, query: Query) -> Result<(), String> {
        let user = query.user().to_owned();
        self.queries.add(&user, id, query)
    }

    fn reply(&mut self, id: u64, response: Response) {
        self.queries.replied(id);
        if let Some(client) = self.clients.remove(&id) {
            reply(&client, response);
        }
    }

    fn publish(&mut self, kind: EventKind) {
        if let EventKind::Membership { members, quorate, .. } = &kind {
            let quorum = if *quorate { "with quorum" } else { "without quorum" };
            info!("members: {} ({quorum})", members.join(", "));
        }
        if self.subscribers.is_empty() {
            return;
        }

        // Subscribers that do not keep up are disconnected; they can reconnect.
        let at_ms = wall_ms();
        let node = &self.node;
        let is_alert = matches!(kind, EventKind::Alert(_));
        self.subscribers.retain(|subscriber| {
            if subscriber.wants_alerts == is_alert
                && let Some(kind) = node.visible_event(&subscriber.who, &kind)
            {
                return subscriber.events.try_send(Response::Event(Event { at_ms, kind })).is_ok();
            }
            !subscriber.events.is_closed()
        });
    }

    fn log(&mut self, level: Level, text: String) {
        self.log_about(level, text, Subject::default());
    }

    fn log_about(&mut self, level: Level, text: String, subject: Subject) {
        // `tracing` requires a constant level.
        macro_rules! log_with {
            ($log:ident) => {
                $log!(
                    about.node = subject.node.as_deref(),
                    about.resource = subject.resource.as_deref(),
                    about.operation = subject.operation.as_deref(),
                    "{text}"
                )
            };
        }
        match level {
            Level::Error => log_with!(error),
            Level::Warning => log_with!(warn),
            Level::Notice | Level::Info => log_with!(info),
        }

        let name = match level {
            Level::Error => "error",
            Level::Warning => "warning",
            Level::Notice => "notice",
            Level::Info => "info",
        };
        self.publish(EventKind::Log { level: name.to_owned(), text: crm_logging::as_line(&text) });
    }

    fn read_log(&mut self, span: (u64, u64)) -> NodeLog {
        // The reply goes over the ring and must not add to its backlog: an overflow would terminate this
        // daemon.
        if self.ring.queue.is_busy() {
            let lacks = "too many messages to other members are queued".to_owned();
            return NodeLog { lacks: Some(lacks), ..NodeLog::default() };
        }
        self.log.between(span)
    }

    fn examine(&mut self, inquiry: crm_node::Inquiry) {
        self.examine_host(Box::new(inquiry));
    }

    fn save_evidence(&mut self, records: crm_readiness::Records) {
        self.evidence.keep(records);
    }

    fn ask_for_objections(&mut self) {
        let Some(clients) = &self.ring.library_clients else { return };
        let inputs = self.sender.inputs();
        let runtime = Handle::current();
        clients.ask_for_objections(Box::new(move |objections| {
            runtime.spawn(async move { inputs.send(Input::Objections(objections)).await });
        }));
    }

    fn cause_fault(&mut self, fault: crm_api::drill::Fault) {
        match fault {
            crm_api::drill::Fault::Kill { resource } => self.agents.crash(resource),
            crm_api::drill::Fault::Cut { seconds } => {
                self.ring.cut(std::time::Duration::from_secs(seconds))
            }
        }
    }

    fn leave_ring(&mut self) {
        // `leave` waits for the ring's thread, which would deadlock if that thread were blocked on
        // the event queue.
        self.receiver.ignore_ring();
        // The ring's thread also pauses while the main loop appears stalled.
        self.heartbeat.beat();
        self.ring.leave();
    }

    fn synced(&mut self, view: u64) {
        self.ring.synced(view);
    }

    fn report_powered_off(&mut self, ring: u64, nodes: Vec<NodeId>) {
        self.ring.report_powered_off(ring, nodes);
    }

    fn test_watchdog(
        &mut self,
        device: &str,
        timeout: Duration,
    ) -> Result<crm_api::watchdog::Device, String> {
        self.watchdog_search.test(device, timeout)
    }

    fn restart_host(&mut self) {
        let before_crash = || watchdog::let_dump_finish(&mut self.watchdog);
        // This returns only if it fails.
        let error = host::panic(&self.environment, &self.log, before_crash);
        error!("cannot reboot this host ({error}): stopping local resources instead");
    }

    fn end(&mut self, exit: Exit) {
        self.last_standing.shut_down();
        if let Some(thread) = watchdog::leave(self.watchdog.take(), &exit) {
            self.pending_reset = Some(thread);
        }

        let status = match exit {
            Exit::Left | Exit::Forced => 0,
            Exit::CannotWrite => EXIT_DISK,
            Exit::Rejoin => {
                self.exit = Some(EXIT_REJOIN);
                return;
            }
            Exit::Failed { .. } => {
                self.exit = Some(EXIT_FATAL);
                return;
            }
        };

        // As in `leave_ring`, the ring's thread must neither block on the event queue nor pause.
        self.receiver.close();
        self.heartbeat.beat();
        self.ring.leave();
        info!("left the cluster");
        self.exit = Some(status);
    }
}
