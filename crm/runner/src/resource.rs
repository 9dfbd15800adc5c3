//! Runs resource agents as processes: OCF, LSB, and fence devices as resources. Operations on
//! systemd units are passed on to the module `systemd`.
//!
//! The executor decides when an operation runs and when it has timed out; it ends a run through the
//! `kill` channel. Secret parameters get their values here, just before the call, and are masked in
//! the log and in the exit reason.
//!
//! The environment and exit codes follow OCF Resource Agent API 1.1, with the additions in Pacemaker
//! Administration, "OCF Resource Agents".

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use crm_executor::environment::{self, INHERITED, NATIVE_PROVIDER};
use crm_executor::packages::{not_installed, package_of};
use crm_executor::{Agent, Operation, Outcome, RunId, Status, code};
use crm_logging::Log;
use crm_node::{Input, fill_in_secrets};
use crm_servers::job::RELOAD;
use nix::unistd::Pid;
use resource_agents_agents::overload::{Meter, SAMPLE_EVERY};
use resource_agents_agents::{PROVIDER, container_spec};
use tokio::process::Command;
use tokio::sync::oneshot;
use tracing::{info, warn};

use crate::exit_watcher::ExitWatcher;
use crate::file_worker::FileWorker;
use crate::process::{self, Ended};
use crate::secrets::Secrets;
use crate::service_logs::ServiceLogs;
use crate::sink::Inputs;
use crate::systemd::timeouts::DescribedUnits;
use crate::{bundles, denials, fence, lookup, shortage, space, stderr, systemd, tasks};

/// Directory for agent state that must not survive a reboot (`HA_RSCTMP`). Usually created by systemd.
const AGENT_STATE_DIR: &str = "/run/resource-agents";

/// Timeout of a metadata call, which delays the result of the agent's first operation.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an operation waits for the disk with its secrets; less than the default operation timeout.
const SECRETS_TIMEOUT: Duration = Duration::from_secs(15);

/// Delay before a still running operation is first logged. Later reminders follow each time the elapsed time
/// doubles.
const FIRST_REMINDER: Duration = Duration::from_secs(5);

/// Timeout for removing the `app run` containers that depend on a stopped resource. The container
/// runtime takes up to 10 s to kill one, and there may be a few.
const END_CONTAINERS_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs resource agents.
#[derive(Clone)]
pub struct Agents {
    /// The ids of the fence devices that are started on this node. A device has no process, so a
    /// probe only looks here.
    devices: Arc<Mutex<BTreeSet<String>>>,
    exits: ExitWatcher,
    inputs: Inputs,
    /// Agents whose metadata was requested, so that each is asked only once.
    described: Arc<Mutex<BTreeSet<Agent>>>,
    units: DescribedUnits,
    pub secrets: Secrets,
    pub worker: FileWorker,
    pub logs: ServiceLogs,
    log: Log,
}

impl Agents {
    /// # Errors
    /// If the file worker's thread cannot be started.
    pub fn new(inputs: Inputs, state_dir: &Path, log: Log) -> std::io::Result<Agents> {
        let secrets = Secrets::new(state_dir);
        let worker = FileWorker::start()?;
        if let Err(error) = std::fs::create_dir_all(AGENT_STATE_DIR) {
            warn!("cannot create {AGENT_STATE_DIR}, which some agents need: {error}");
        }

        Ok(Agents {
            devices: Arc::default(),
            exits: ExitWatcher::new(inputs.clone()),
            units: DescribedUnits::new(inputs.clone()),
            inputs,
            described: Arc::default(),
            secrets,
            worker,
            logs: ServiceLogs::default(),
            log,
        })
    }

    /// Runs the agent, and sends its result to the main loop.
    pub fn start(&self, run: RunId, operation: Operation, kill: oneshot::Receiver<()>) {
        let agents = self.clone();
        tasks::spawn(async move {
            let agent = operation.agent.clone();
            let describes_unit = operation.precedes_use_of_unit();
            let metadata = async {
                match describes_unit {
                    true => agents.units.add(&agent).await,
                    false => agents.metadata(&agent).await,
                }
            };
            let (outcome, metadata) = tokio::join!(agents.run(operation, kill), metadata);
            if let Some(text) = metadata {
                agents.inputs.send(Input::Metadata { agent, text }).await;
            }
            agents.inputs.send(Input::AgentFinished { run, outcome }).await;
        });
    }

    /// Kills the main process of a resource, for a drill.
    pub fn crash(&self, resource: String) {
        let exits = self.exits.clone();
        tasks::spawn(async move {
            if let Err(error) = exits.kill(&resource).await {
                warn!("drill: {resource} cannot be killed: {error}");
            }
        });
    }

    /// Runs the agent and waits until it exits, logging reminders if it is slow.
    pub async fn run(&self, operation: Operation, kill: oneshot::Receiver<()>) -> Outcome {
        // Recurring operations and the clients of a drill block nothing, so they need no reminders.
        if operation.interval_ms > 0 || operation.action == cib_model::drill_client::WATCH {
            return self.call(operation, kill).await;
        }

        let resource = operation.resource.clone();
        let action = operation.action.clone();
        let timeout_s = operation.timeout_ms / 1000;
        let remind = |waited: Duration| {
            info!(
                about.resource = resource.as_str(),
                about.operation = action.as_str(),
                "{action} of {resource} is still running after {} s; its timeout is {timeout_s} s",
                waited.as_secs()
            );
        };
        let outcome = with_reminders(self.call(operation, kill), remind).await;

        if action == "stop"
            && is_success(&outcome)
            && let Some(failure) = self.end_dependent_containers(resource).await
        {
            return failure;
        }
        outcome
    }

    /// Removes the one-off containers of `app run` that depend on a resource. Returns the outcome
    /// for the resource's stop if that fails.
    ///
    /// Such a container keeps a file system mounted after the host has unmounted it, so the
    /// resource has not stopped until the container is gone.
    async fn end_dependent_containers(&self, resource: String) -> Option<Outcome> {
        if !container_spec::dependent_commands(&resource).exists() {
            return None;
        }

        let provider = Some(PROVIDER.to_owned());
        let agent = Agent { class: "ocf".to_owned(), provider, name: "container".to_owned() };
        let operation = query(agent, resource, container_spec::END_COMMANDS);
        let call = |kill| run_ocf(&operation, &[], &self.log, kill);
        let (outcome, _) = process::kill_on(tokio::time::sleep(END_CONTAINERS_TIMEOUT), call).await;

        let outcome = shortage::examined(&operation, outcome);
        if is_success(&outcome) {
            return None;
        }
        if matches!(outcome.status, Status::CouldNotAsk(_)) {
            return Some(outcome);
        }
        let reason = format!("a container of 'app run' may still use it: {}", outcome.reason);
        Some(Outcome::broken(Status::Done, code::ERROR, reason))
    }

    /// Completes the operation's parameters, and calls the agent in the way that its class needs.
    async fn call(&self, mut operation: Operation, kill: oneshot::Receiver<()>) -> Outcome {
        if let Some(outcome) = space::check(&operation) {
            return outcome;
        }

        let filled = fill_in(&mut operation, &self.secrets, &self.worker).await;
        let Filled { hidden, missing } = match filled {
            Ok(filled) => filled,
            Err(outcome) => return shortage::examined(&operation, outcome),
        };

        // A bundle's container runs the executor for the resource inside it.
        if bundles::needs_executor(&operation) {
            let params = std::mem::take(&mut operation.params);
            let with_executor = move || bundles::with_executor(params);
            match self.worker.answer(with_executor).await.flatten() {
                Ok(params) => operation.params = params,
                // This error is local; other nodes may still run the resource.
                Err(reason) => return Outcome::broken(Status::Done, code::ARGS, reason),
            }
        }

        // An agent or a script knows only the plain action. systemd also knows whether its unit has one.
        if operation.action == RELOAD {
            let is_unit = operation.agent.may_be_unit()
                && systemd::does_work_of_script(&operation.agent.name).await;
            if is_unit || operation.agent.class == "systemd" {
                return self.exits.during(&operation, systemd::run(&operation, kill)).await;
            }
            "reload".clone_into(&mut operation.action);
        }

        self.logs.before(&operation, &hidden);
        let began = SystemTime::now();
        let call = Box::pin(self.call_by_class(&operation, &hidden, kill));
        let outcome = systemd::guard::during(&operation, call).await;
        let outcome = space::examined(&operation, shortage::examined(&operation, outcome));
        let outcome = denials::examined(&operation, began, outcome).await;
        self.logs.after(&operation, &hidden, &outcome).await;

        let is_short = matches!(outcome.status, Status::CouldNotAsk(_));
        match missing {
            Some(reason) if is_probe(&operation) && !is_short => {
                probed_without_secrets(outcome, reason)
            }
            _ => outcome,
        }
    }

    async fn call_by_class(
        &self,
        operation: &Operation,
        hidden: &[String],
        kill: oneshot::Receiver<()>,
    ) -> Outcome {
        let exits = &self.exits;
        match operation.agent.class.as_str() {
            _ if operation.agent.may_be_unit() && operation.action == "meta-data" => {
                describe_unit(&operation.agent).await
            }
            "ocf" => {
                let run = self.run_ocf_with_overload_reports(operation, hidden, kill);
                exits.during(operation, run).await
            }
            "stonith" => self.run_fence_device(operation, hidden, kill).await,
            "lsb" => run_lsb(operation, hidden, kill).await,
            "service" => self.run_service(operation, hidden, kill).await,
            "systemd" => self.run_unit(operation, kill).await,
            class => Outcome::broken(
                Status::NotInstalled,
                code::NOT_INSTALLED,
                format!("agents of class '{class}' are not supported"),
            ),
        }
    }

    /// The class `service`: calls the init script of this name if there is one, or else uses the
    /// systemd unit.
    async fn run_service(
        &self,
        operation: &Operation,
        secrets: &[String],
        mut kill: oneshot::Receiver<()>,
    ) -> Outcome {
        let script = Path::new("/etc/init.d").join(&operation.agent.name);
        match lookup::exists(&script, &mut kill).await {
            Ok(true) => run_lsb(operation, secrets, kill).await,
            Ok(false) => self.run_unit(operation, kill).await,
            Err(error) => to_outcome(operation, secrets, Err(error)),
        }
    }

    /// Runs a unit's operation, and tells the executor for how long reloads of systemd hold it up.
    async fn run_unit(&self, operation: &Operation, kill: oneshot::Receiver<()>) -> Outcome {
        tokio::select! {
            outcome = self.exits.during(operation, systemd::run(operation, kill)) => outcome,
            never = report_reloads(&operation.resource, &self.inputs) => match never {},
        }
    }

    /// Calls an OCF agent, and tells the executor about overload that may extend its timeout.
    async fn run_ocf_with_overload_reports(
        &self,
        operation: &Operation,
        secrets: &[String],
        mut kill: oneshot::Receiver<()>,
    ) -> Outcome {
        if operation.allowance().is_zero() {
            return run_ocf(operation, secrets, &self.log, kill).await;
        }

        let mut command = match ocf_command(operation, &mut kill).await {
            Ok(command) => command,
            Err(error) => return to_outcome(operation, secrets, Err(error)),
        };
        command.envs(self.log.for_agents());

        let (spawned, pid) = oneshot::channel();
        let reporter =
            tasks::spawn(report_overload(pid, operation.resource.clone(), self.inputs.clone()));

        let ended = process::run_announced(command, kill, spawned).await;
        reporter.abort();
        to_outcome(operation, secrets, ended)
    }

    /// Calls an OCF agent outside the executor. Unlike [`Agents::run`], this does not touch the
    /// [`ExitWatcher`]'s watch of the resource's process.
    pub(crate) async fn run_query(
        &self,
        mut operation: Operation,
        kill: oneshot::Receiver<()>,
    ) -> Outcome {
        match fill_in(&mut operation, &self.secrets, &self.worker).await {
            Ok(filled) => run_ocf(&operation, &filled.hidden, &self.log, kill).await.settled(),
            Err(outcome) => outcome,
        }
    }

    /// Probes or surveys a resource that the cluster does not manage yet. Nothing is recorded or watched.
    ///
    /// Returns `None` if `time_left` ends before the operation and its own timeout.
    pub async fn try_out(&self, mut operation: Operation, time_left: Duration) -> Option<Outcome> {
        if let Some(flaw) = operation.agent.flaw() {
            return Some(Outcome::broken(Status::NotInstalled, code::NOT_INSTALLED, flaw));
        }
        let hidden = match fill_in(&mut operation, &self.secrets, &self.worker).await {
            Ok(filled) => filled.hidden,
            Err(outcome) => return Some(outcome),
        };

        let operation = &operation;
        let call = async |mut kill| {
            let script = Path::new("/etc/init.d").join(&operation.agent.name);
            match operation.agent.class.as_str() {
                "ocf" => run_ocf(operation, &hidden, &self.log, kill).await,
                "lsb" => run_lsb(operation, &hidden, kill).await,
                "service" if lookup::exists(&script, &mut kill).await.unwrap_or(false) => {
                    run_lsb(operation, &hidden, kill).await
                }
                "service" | "systemd" => systemd::try_out(operation, kill).await,
                _ => Outcome::done(code::NOT_RUNNING),
            }
        };

        let timeout = Duration::from_millis(operation.timeout_ms);
        let limit = tokio::time::sleep(timeout.min(time_left));
        let began = SystemTime::now();
        match process::kill_on(limit, call).await {
            (outcome, None) => Some(denials::examined(operation, began, outcome).await.settled()),
            (_, Some(())) if timeout <= time_left => {
                let reason = format!("it did not end within {} s", timeout.as_secs());
                Some(Outcome::broken(Status::TimedOut, code::ERROR, reason))
            }
            (_, Some(())) => None,
        }
    }

    /// Returns the output of the agent's `meta-data` on its first use.
    async fn metadata(&self, agent: &Agent) -> Option<String> {
        let described = || self.described.lock().unwrap_or_else(|e| e.into_inner());
        if agent.class != "ocf" || agent.flaw().is_some() {
            return None;
        }
        let is_first_use = described().insert(agent.clone());
        if !is_first_use {
            return None;
        }

        let operation = query(agent.clone(), agent.name.clone(), "meta-data");
        let call = |kill| run_ocf(&operation, &[], &self.log, kill);
        let (outcome, _) = process::kill_on(tokio::time::sleep(METADATA_TIMEOUT), call).await;
        if outcome.code != code::OK {
            // The agent may be installed or fixed later.
            described().remove(agent);
            return None;
        }
        Some(outcome.output)
    }

    /// The class `stonith`: a fence device as a resource. Only a start or a recurring monitor calls
    /// the fence agent, to check that the device answers.
    async fn run_fence_device(
        &self,
        operation: &Operation,
        secrets: &[String],
        kill: oneshot::Receiver<()>,
    ) -> Outcome {
        let id = operation.resource.clone();
        let started = || self.devices.lock().unwrap_or_else(|e| e.into_inner());
        match operation.action.as_str() {
            "stop" => {
                started().remove(&id);
                return Outcome::done(code::OK);
            }
            "monitor" if operation.interval_ms == 0 => {
                let is_started = started().contains(&id);
                return Outcome::done(if is_started { code::OK } else { code::NOT_RUNNING });
            }
            "start" | "monitor" => {}
            _ => return Outcome::done(code::UNIMPLEMENTED),
        }

        let device = fence::device(operation);
        match fence::query(&device, "monitor", operation.timeout_ms, secrets, kill).await {
            Ok(_) => {
                started().insert(id);
                Outcome::done(code::OK)
            }
            Err(failure) if failure.code == Some(crm_fencer::LOGIN_REJECTED) => Outcome::broken(
                Status::Done,
                cib_model::exit::INSUFFICIENT_PRIVILEGES,
                failure.reason,
            ),
            Err(failure) => Outcome::broken(Status::Done, code::ERROR, failure.reason),
        }
    }
}

/// An operation without parameters that the daemon runs for itself, outside the executor.
pub fn query(agent: Agent, resource: String, action: &str) -> Operation {
    Operation {
        resource,
        action: action.to_owned(),
        interval_ms: 0,
        timeout_ms: 0,
        start_delay_ms: 0,
        agent,
        params: Vec::new(),
        tag: String::new(),
    }
}

/// Awaits `work`, reporting the elapsed time at increasing intervals.
async fn with_reminders<T>(work: impl Future<Output = T>, mut remind: impl FnMut(Duration)) -> T {
    let mut work = pin!(work);
    let began = tokio::time::Instant::now();
    let mut waited = FIRST_REMINDER;
    loop {
        match tokio::time::timeout_at(began + waited, work.as_mut()).await {
            Ok(result) => return result,
            Err(_) => remind(waited),
        }
        waited *= 2;
    }
}

/// Tells the executor how long overload delays an agent's processes, until the task is aborted.
async fn report_overload(pid: oneshot::Receiver<Pid>, resource: String, inputs: Inputs) {
    let Ok(pid) = pid.await else { return };
    let mut meter = Meter::new(vec![pid.as_raw()]);

    loop {
        tokio::time::sleep(SAMPLE_EVERY).await;
        let time = meter.sample();
        if !time.is_zero() {
            inputs.send(Input::AgentHeldUp { resource: resource.clone(), time }).await;
        }
    }
}

async fn report_reloads(resource: &str, inputs: &Inputs) -> Infallible {
    loop {
        tokio::time::sleep(SAMPLE_EVERY).await;
        if systemd::is_reloading() {
            let resource = resource.to_owned();
            inputs.send(Input::AgentHeldUp { resource, time: SAMPLE_EVERY }).await;
        }
    }
}

/// The result of [`fill_in`].
pub struct Filled {
    /// The secret values, to be masked in the agent's output.
    pub hidden: Vec<String>,
    /// Why the operation runs without its secrets, if it does.
    missing: Option<String>,
}

/// Substitutes the values of secret parameters. Returns the outcome if the agent cannot be called.
pub async fn fill_in(
    operation: &mut Operation,
    secrets: &Secrets,
    worker: &FileWorker,
) -> Result<Filled, Outcome> {
    let (mut params, missing) = match params_with_secrets(operation, secrets, worker).await {
        Ok(params) => (params, None),
        // A failed stop causes fencing, and the agent may not need the secret.
        Err(reason) if operation.action == "stop" => {
            warn!("stopping {} without its secrets: {reason}", operation.resource);
            (operation.params.clone(), Some(reason))
        }
        // A probe that is not run counts as "not running", so an active resource would be started a
        // second time.
        Err(reason) if is_probe(operation) => {
            warn!("probing {} without its secrets: {reason}", operation.resource);
            (operation.params.clone(), Some(reason))
        }
        // This code marks the failure as local, because other nodes may have the secret.
        Err(reason) => return Err(Outcome::broken(Status::Done, code::ARGS, reason)),
    };

    let mut hidden = stderr::secrets(&operation.params, &params);
    hidden.extend(stderr::take_named_secrets(&mut params));
    if let Some(used) = &secrets.used {
        hidden = used.record(&operation.resource, &operation.action, &hidden);
    }
    operation.params = params;
    Ok(Filled { hidden, missing })
}

/// The operation's parameters, with the values of its secrets read from disk.
async fn params_with_secrets(
    operation: &Operation,
    secrets: &Secrets,
    worker: &FileWorker,
) -> Result<Vec<(String, String)>, String> {
    let resource = operation.resource.clone();
    let params = operation.params.clone();
    let has_secrets = params.iter().any(|(_, value)| value == crm_api::secret::MARK);

    // A change of a secret that was delivered before this operation may not be on disk yet, so the
    // read queues behind the worker's writes. Stops and recurring monitors must not wait for a slow
    // disk, and read directly.
    let is_recurring = operation.interval_ms > 0;
    let awaits_writes = has_secrets && !is_recurring && operation.action != "stop";
    let read = async {
        if operation.agent.class == "stonith" {
            secrets.filled_in_for_device(resource, params, worker).await
        } else if awaits_writes {
            let secrets = secrets.clone();
            let fill = move || fill_in_secrets(&secrets, &resource, params);
            worker.answer(fill).await.flatten()
        } else {
            secrets.filled_in(resource, params).await
        }
    };

    // Nothing waits for a recurring monitor, so only its own timeout applies.
    if is_recurring {
        return read.await;
    }
    tokio::time::timeout(SECRETS_TIMEOUT, read).await.unwrap_or_else(|_| {
        let seconds = SECRETS_TIMEOUT.as_secs();
        Err(format!("the state disk has not supplied the secrets within {seconds} s"))
    })
}

fn is_success(outcome: &Outcome) -> bool {
    outcome.status == Status::Done && outcome.code == code::OK
}

fn is_probe(operation: &Operation) -> bool {
    operation.action == "monitor" && operation.interval_ms == 0
}

/// Interprets the result of a probe whose agent got a placeholder for each secret.
fn probed_without_secrets(outcome: Outcome, reason: String) -> Outcome {
    match outcome.code {
        // The resource is inactive, and cannot start on this node.
        code::NOT_RUNNING => Outcome::broken(Status::Done, code::ARGS, reason),
        // The agent may have rejected the placeholder. A generic error says neither that the
        // resource is inactive, nor that it cannot run on other nodes.
        code::ERROR | code::ARGS | code::NOT_CONFIGURED => {
            Outcome::broken(outcome.status, code::ERROR, reason)
        }
        _ => outcome,
    }
}

/// The command for an OCF agent. A built-in agent is run by Systole's own program, unless a file
/// of that name is installed.
async fn ocf_command(
    operation: &Operation,
    kill: &mut oneshot::Receiver<()>,
) -> std::io::Result<Command> {
    let provider = operation.agent.provider.as_deref().unwrap_or("heartbeat");
    let name = &operation.agent.name;
    let path = environment::ocf_path(provider, name);
    let mut command = if provider != NATIVE_PROVIDER || lookup::exists(&path, kill).await? {
        let mut command = Command::new(&path);
        command.arg(&operation.action);
        command
    } else {
        let mut command = Command::new(bundles::own_program());
        command.args(["agent", name, &operation.action]);
        command
    };
    command.envs(INHERITED).envs(environment::of_ocf_agent(operation)).current_dir("/");
    Ok(command)
}

async fn run_ocf(
    operation: &Operation,
    secrets: &[String],
    log: &Log,
    mut kill: oneshot::Receiver<()>,
) -> Outcome {
    let mut command = match ocf_command(operation, &mut kill).await {
        Ok(command) => command,
        Err(error) => return to_outcome(operation, secrets, Err(error)),
    };
    command.envs(log.for_agents());
    to_outcome(operation, secrets, process::run(command, Vec::new(), kill).await)
}

/// Logs the agent's stderr and builds the outcome. Secrets are masked in the log and in the exit reason,
/// which all users can read in the history.
fn to_outcome(operation: &Operation, secrets: &[String], ended: std::io::Result<Ended>) -> Outcome {
    let agent = &operation.agent;
    let ended = match ended {
        Ok(ended) => ended,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let package = package_of(&agent.class, agent.provider.as_deref(), &agent.name);
            let reason = not_installed(&format!("the agent {agent}"), package);
            return Outcome::broken(Status::NotInstalled, code::NOT_INSTALLED, reason);
        }
        Err(error) if common_fs::shortage::is_cause_of(&error) => {
            return shortage::not_begun(operation, &error);
        }
        // A file that cannot be executed is not an agent; other errors may be temporary.
        Err(error) if cannot_be_executed(&error) => {
            let reason = format!("the agent {agent} cannot be executed on this node: {error}");
            return Outcome::broken(Status::NotInstalled, code::NOT_INSTALLED, reason);
        }
        Err(error) => {
            let reason = format!("the agent {agent} cannot be run: {error}");
            return Outcome::broken(Status::Error, code::ERROR, reason);
        }
    };

    let stderr = stderr::masked(secrets, &ended.stderr);
    stderr::log(operation, ended.status.code(), &stderr);
    let reason = exit_reason(&stderr);

    match ended.status.code() {
        Some(code) => Outcome { status: Status::Done, code, reason, output: ended.stdout },
        None => {
            let signal = ended.status.signal().unwrap_or(0);
            let reason = format!("the agent {agent} was terminated by signal {signal}");
            Outcome::broken(Status::Error, code::ERROR, reason)
        }
    }
}

fn cannot_be_executed(error: &std::io::Error) -> bool {
    let no_program = error.raw_os_error() == Some(libc::ENOEXEC);
    no_program || matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::NotADirectory)
}

/// The agent's last exit reason (OCF 1.1, "Exit reasons").
fn exit_reason(stderr: &str) -> String {
    let reason = environment::exit_reason(stderr).unwrap_or_default();
    common_text::shortened(reason, cib_model::EXIT_REASON_MAX).into_owned()
}

/// Answers the member that is connected to this remote node.
async fn describe_unit(agent: &Agent) -> Outcome {
    match systemd::timeouts::metadata(agent).await {
        Some(output) => Outcome { output, ..Outcome::done(code::OK) },
        None => Outcome::done(code::UNIMPLEMENTED),
    }
}

async fn run_lsb(
    operation: &Operation,
    secrets: &[String],
    mut kill: oneshot::Receiver<()>,
) -> Outcome {
    // Only a unit tells which processes belong to an init script.
    if operation.is_forced_stop() {
        if systemd::does_work_of_script(&operation.agent.name).await {
            return systemd::run(operation, kill).await;
        }
        let reason = "the processes of its init script are not known";
        return Outcome::broken(Status::Done, code::ERROR, reason);
    }

    let name = &operation.agent.name;
    let action = if operation.action == "monitor" { "status" } else { operation.action.as_str() };
    let mut command = Command::new(Path::new("/etc/init.d").join(name));
    command.arg(action).envs(INHERITED);

    let timed_out = || Outcome::broken(Status::TimedOut, code::ERROR, format!("{name} timed out"));
    let failure = tokio::select! {
        biased;
        failure = systemd::prepare_script(operation) => failure,
        _ = &mut kill => Some(timed_out()),
    };
    if let Some(failure) = failure {
        return failure;
    }

    let run = |kill| process::run(command, Vec::new(), kill);
    let (ended, killed) = process::kill_on(&mut kill, run).await;
    let mut outcome = to_outcome(operation, secrets, ended);
    if outcome.status == Status::Done {
        outcome.code = environment::code_of_init_script(&operation.action, outcome.code);
    }
    if killed.is_some() {
        return outcome;
    }

    tokio::select! {
        outcome = systemd::complete_script(operation, outcome) => outcome,
        _ = kill => timed_out(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_without_secrets_only_counts_as_inactive_if_the_agent_says_so() {
        for (answer, expected) in [
            (code::OK, code::OK),
            (code::PROMOTED, code::PROMOTED),
            (code::NOT_RUNNING, code::ARGS),
            (code::ARGS, code::ERROR),
            (code::NOT_CONFIGURED, code::ERROR),
        ] {
            let outcome = probed_without_secrets(Outcome::done(answer), "damaged".to_owned());
            assert_eq!(outcome.code, expected, "{answer}");
        }
    }

    #[test]
    fn last_exit_reason_wins() {
        assert_eq!(exit_reason("x\nocf-exit-reason:a\nocf-exit-reason:b c\ny\n"), "b c");
        assert_eq!(exit_reason("nothing"), "");
        let long = format!("ocf-exit-reason:{}", "x".repeat(100_000));
        assert_eq!(exit_reason(&long).len(), cib_model::EXIT_REASON_MAX);
    }

    fn operation(provider: &str, name: &str) -> Operation {
        Operation {
            resource: "r".into(),
            action: "start".into(),
            interval_ms: 0,
            timeout_ms: 1000,
            start_delay_ms: 0,
            agent: Agent {
                class: "ocf".into(),
                provider: Some(provider.into()),
                name: name.into(),
            },
            params: vec![],
            tag: String::new(),
        }
    }

    #[tokio::test]
    async fn the_level_of_a_check_is_not_a_parameter_of_the_agent() {
        let mut operation = operation("heartbeat", "Filesystem");
        operation.params =
            vec![("OCF_CHECK_LEVEL".into(), "10".into()), ("device".into(), "/dev/sdb".into())];
        let (_never, mut kill) = oneshot::channel();
        let command = ocf_command(&operation, &mut kill).await.unwrap();
        let value = |wanted: &str| {
            let mut all = command.as_std().get_envs();
            all.find(|(name, _)| *name == wanted).and_then(|(_, value)| value?.to_str())
        };
        assert_eq!(value("OCF_CHECK_LEVEL"), Some("10"));
        assert_eq!(value("OCF_RESKEY_OCF_CHECK_LEVEL"), None);
        assert_eq!(value("OCF_RESKEY_device"), Some("/dev/sdb"));
        assert_eq!(value("LC_ALL"), Some("C"));
    }

    #[test]
    fn the_reason_of_a_failure_has_no_secrets() {
        let ended = Ended {
            was_terminated: false,
            status: std::process::ExitStatus::from_raw(1 << 8),
            stdout: String::new(),
            stderr: "ocf-exit-reason:login with sesame failed\n".to_owned(),
        };
        let outcome = to_outcome(&operation("heartbeat", "x"), &["sesame".to_owned()], Ok(ended));
        assert_eq!((outcome.code, outcome.reason.as_str()), (1, "login with *** failed"));
    }

    #[test]
    fn rejects_agent_names_with_path_traversal() {
        for (provider, name) in [("..", "Dummy"), (".", "x"), ("a/b", "x"), ("p", "../x")] {
            assert!(operation(provider, name).agent.flaw().is_some(), "{provider}:{name}");
        }
        assert_eq!(operation("heartbeat", "Dummy").agent.flaw(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_operation_is_logged_with_backoff() {
        for (takes, expected) in [(4, vec![]), (45, vec![5_u64, 10, 20, 40])] {
            let mut told: Vec<u64> = Vec::new();
            let work = tokio::time::sleep(Duration::from_secs(takes));
            with_reminders(work, |waited| told.push(waited.as_secs())).await;
            assert_eq!(told, expected);
        }
    }

    #[tokio::test]
    async fn a_missing_agent_is_named() {
        let operation = operation("nobody", "Nothing");
        let (_kill, killed) = oneshot::channel();
        let (inputs, _receiver) = crate::input_channel();
        let agents = Agents::new(inputs, Path::new("/nowhere"), Log::start()).unwrap();
        let outcome = agents.run(operation, killed).await;
        assert_eq!(outcome.code, code::NOT_INSTALLED);
        assert!(outcome.reason.contains("ocf:nobody:Nothing"), "{}", outcome.reason);
    }
}
