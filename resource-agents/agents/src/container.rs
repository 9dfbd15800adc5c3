//! `container`: a container run by Podman or Docker.

mod api;
mod command;
mod health;
mod host;
pub(crate) mod image;
mod scopes;
mod secrets;

use std::time::{Duration, Instant};

use cib_model::not_ready::{CHECK, Lack};

use self::health::{Health, Verdict};
use crate::metadata::{Action, Kind, Metadata, Parameter};
use crate::ocf::{self, Context, ExitCode, Failure};
use crate::overload::Deadline;

pub(crate) const METADATA: Metadata = Metadata {
    name: "container",
    short: "A container run by Podman or Docker",
    long: "Creates and starts a container from an image, monitors it, and stops and removes it. Uses the \
        runtime's command or, if a socket is set, its REST API. A leftover container of the same name is \
        replaced at start (or restarted, with reuse), so that the container always matches the \
        configuration.",
    parameters: &[
        Parameter::new("image", Kind::Text, None, "Image", "Image to run.").required(),
        Parameter::new(
            "name",
            Kind::Text,
            None,
            "Name of the container",
            "Defaults to the resource name.",
        )
        .unique(),
        Parameter::new(
            "runtime",
            Kind::Text,
            Some("auto"),
            "Runtime",
            "\"podman\", \"docker\", the absolute path of a compatible command, or \"auto\" for \
             the first of podman and docker that is installed.",
        ),
        Parameter::new(
            "socket",
            Kind::Text,
            None,
            "Socket of the REST API",
            "Path of the runtime's Docker-compatible socket. If set, state queries, stop, kill and removal \
             use the socket instead of the command.",
        ),
        Parameter::new(
            "run_opts",
            Kind::Text,
            None,
            "Options for run",
            "Additional options for the runtime's run command, split at spaces; quotes are supported.",
        ),
        Parameter::new(
            "run_cmd",
            Kind::Text,
            None,
            "Command in the container",
            "Command and arguments that override the image's default, split at spaces; quotes are \
             supported.",
        ),
        Parameter::new(
            "network",
            Kind::Text,
            None,
            "Network",
            "Network of the container, such as \"host\" or the name of a network of the runtime.",
        ),
        Parameter::new(
            "port",
            Kind::Text,
            None,
            "Published ports",
            "Ports to publish, as [ADDRESS:]HOSTPORT:PORT[/PROTOCOL], separated by commas or \
             spaces.",
        ),
        Parameter::new(
            "allow_pull",
            Kind::Boolean,
            Some("false"),
            "Pull a missing image",
            "Pull the image at start if it is missing on this host. If false, start fails immediately on a \
             host without the image.",
        ),
        Parameter::new(
            "reuse",
            Kind::Boolean,
            Some("false"),
            "Keep the container",
            "Restart a stopped container of this name instead of replacing it, and do not remove it at \
             stop.",
        ),
        Parameter::new(
            "stop_timeout",
            Kind::Integer,
            Some("10"),
            "Grace period for stop, in seconds",
            "Time that the container has to exit at stop before it is killed; capped at three quarters of \
             the stop action's timeout.",
        )
        .reloadable(),
        Parameter::new(
            "monitor_cmd",
            Kind::Text,
            None,
            "Check inside the container",
            "Command run by the container's shell (sh -c) at each monitor; the container has \
             failed if its exit code is not 0.",
        )
        .reloadable(),
        Parameter::new(
            "drop_in_dependency",
            Kind::Boolean,
            Some("false"),
            "Stop after the cluster at shutdown",
            "Order the container's systemd scopes before the cluster daemon, so that a shutdown \
             of the host does not kill the container before the cluster has stopped it.",
        ),
        Parameter::new(
            "health_port",
            Kind::Integer,
            None,
            "Port for the health check",
            "A TCP port in the container that must accept connections on localhost. It need not be \
             published. A start waits until all health checks pass.",
        ).reloadable(),
        Parameter::new(
            "health_path",
            Kind::Text,
            None,
            "Path for the HTTP health check",
            "A GET request for this path on health_port must return a status from 200 to 399.",
        ).reloadable(),
        Parameter::new(
            "health_cmd",
            Kind::Text,
            None,
            "Command for the health check",
            "A command that must succeed in the container. It runs without a shell, and is split at \
             spaces; quotes are supported.",
        ).reloadable(),
        Parameter::new(
            "health_timeout",
            Kind::Text,
            Some("5s"),
            "Timeout of a health check",
            "A check fails if it takes longer. Keep it below half of the monitor timeout.",
        ).reloadable(),
        Parameter::new(
            "health_retries",
            Kind::Integer,
            Some("1"),
            "Failed checks until recovery",
            "The container has failed once a health check fails in this many consecutive monitors.",
        ).reloadable(),
        Parameter::new(
            "pass_env",
            Kind::Text,
            None,
            "Secrets to pass as environment variables",
            "Names, separated by commas or spaces. The value of NAME is the parameter secret_NAME: set \
             it with 'systole secret set'.",
        ),
        Parameter::new(
            "pass_files",
            Kind::Text,
            None,
            "Secrets to pass as files",
            "Like pass_env, but each value is in the file /run/secrets/NAME.",
        ),
        Parameter::new(
            "mount_points",
            Kind::Text,
            None,
            "Directories to create",
            "Directories on the host that are created before the start, separated by commas.",
        ),
        Parameter::new(
            "bundle",
            Kind::Text,
            None,
            "Bundle of the container",
            "Set by the cluster for the replicas of a bundle, which share its secrets.",
        ),
    ],
    actions: &[
        Action::new("start", 90),
        Action::new("stop", 90),
        Action::monitor(30, 30, None),
        Action::new("reload-agent", 30),
        Action::new("validate-all", 30),
        Action::new("meta-data", 5),
    ],
};

/// The validated parameters.
struct Config {
    image: String,
    name: String,
    run_opts: Vec<String>,
    run_cmd: Vec<String>,
    network: Option<String>,
    ports: Vec<String>,
    allow_pull: bool,
    reuse: bool,
    drop_in_dependency: bool,
    stop_timeout: Duration,
    monitor_cmd: Option<String>,
    health: Option<Health>,
    runtime: String,
    socket: Option<String>,
}

/// The state of a container, as reported by the runtime.
#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    /// There is no container of this name.
    Absent,
    /// `pid` is the container's init process, if the runtime reports it.
    Running { pid: Option<i32> },
    /// The container exists but is not running; `status` is the runtime's state name.
    Ended { status: String, exit_code: i64 },
    /// Podman does not report the container as running, but it may have processes, e.g. while paused or
    /// stopping.
    Unsettled { status: String },
}

impl State {
    /// The state of a container that the runtime does not report as running.
    fn not_running(status: &str, exit_code: i64) -> State {
        match status.to_ascii_lowercase().as_str() {
            "exited" | "stopped" | "dead" | "created" | "configured" | "initialized" => {
                State::Ended { status: status.to_owned(), exit_code }
            }
            _ => State::Unsettled { status: status.to_owned() },
        }
    }

    fn may_have_processes(&self) -> bool {
        matches!(self, State::Running { .. } | State::Unsettled { .. })
    }
}

/// Whether a Docker or Podman error means that this container does not exist. Other errors, such as "no such
/// file or directory" for the engine's socket, are inconclusive.
fn is_not_found(message: &str, name: &str) -> bool {
    const WORDINGS: [&str; 3] =
        ["no such container", "no such object", "no container with name or id"];
    let message = message.to_ascii_lowercase();
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    WORDINGS.iter().any(|wording| message.contains(wording))
        && message.split(|c| !is_in_name(c)).any(|word| word.eq_ignore_ascii_case(name))
}

/// If no container has a name such as `db`, the runtimes answer for any container whose ID begins with it.
fn could_be_id(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether an error means that several IDs begin with `name`. An exact name has precedence, so there is none.
fn is_ambiguous(message: &str, name: &str) -> bool {
    const WORDINGS: [&str; 2] = ["more than one result for", "multiple ids found"];
    let message = message.to_ascii_lowercase();
    could_be_id(name) && WORDINGS.iter().any(|wording| message.contains(wording))
}

/// Whether the runtime, asked for `name`, has answered for another container. Docker's names begin with `/`.
fn is_another(name: &str, found_id: &str, found_name: &str) -> bool {
    found_id.starts_with(name) && found_name.trim_start_matches('/') != name
}

/// How long before its timeout a start stops waiting for the health checks.
const REPORT_TIME: Duration = Duration::from_secs(3);
/// Timeout for a killed container to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// An interface to the container runtime.
trait Runtime {
    fn state(&self, name: &str) -> Result<State, Failure>;
    /// Stops the container, killing it after the grace period.
    fn stop(&self, name: &str, grace_period: Duration) -> Result<(), Failure>;
    fn kill(&self, name: &str) -> Result<(), Failure>;
    fn remove(&self, name: &str) -> Result<(), Failure>;
    fn resume(&self, name: &str) -> Result<(), Failure>;
    fn unpause(&self, name: &str) -> Result<(), Failure>;
}

pub(crate) fn act(context: &Context, action: &str) -> Result<(), Failure> {
    if action == image::PULL {
        return image::pull(context);
    }
    if matches!(action, "monitor" | "stop") {
        return match (Config::for_existing(context), action) {
            (Some(config), "monitor") => monitor(context, &config),
            (Some(config), _) => {
                stop(context, &config).map(|()| secrets::remove(context, &config.name))
            }
            (None, "monitor") => Err(Failure::answer(ExitCode::NotRunning)),
            (None, _) => Ok(()),
        };
    }
    let config = Config::of(context)?;
    match action {
        "start" => start(context, config),
        CHECK => host::check(context, &config),
        "reload-agent" => monitor(context, &config),
        "validate-all" => {
            // An unknown runtime is wrong on every host, a missing one only on this one.
            match config.command() {
                Err(failure)
                    if failure.code == ExitCode::Configured || context.check_level() >= 10 =>
                {
                    Err(failure)
                }
                _ => Ok(()),
            }
        }
        _ => Err(Failure::answer(ExitCode::Unimplemented)),
    }
}

fn configured(reason: String) -> Failure {
    Failure::new(ExitCode::Configured, reason)
}

impl Config {
    fn of(context: &Context) -> Result<Self, Failure> {
        let words = |name: &str| {
            command::split(context.parameter(name).unwrap_or(""))
                .ok_or_else(|| configured(format!("{name} has an unterminated quote")))
        };
        let name = Self::name(context)?;
        let image = context.required("image")?.to_owned();
        if image.starts_with('-') {
            return Err(configured(format!("image={image} is not a valid image name")));
        }
        let seconds = context.parsed::<u64>("stop_timeout", "a number of seconds")?.unwrap_or(10);
        let grace_period_max = context.timeout() * 3 / 4;
        let separators = [',', ' '];
        let ports = context.parameter("port").unwrap_or("").split(separators);
        secrets::names(context)?;
        Ok(Self {
            health: Health::of(context, &name)?,
            image,
            name,
            run_opts: words("run_opts")?,
            run_cmd: words("run_cmd")?,
            network: context.parameter("network").map(str::to_owned),
            ports: ports.filter(|port| !port.is_empty()).map(str::to_owned).collect(),
            allow_pull: context.flag("allow_pull")?,
            reuse: context.flag("reuse")?,
            drop_in_dependency: context.flag("drop_in_dependency")?,
            stop_timeout: Duration::from_secs(seconds).min(grace_period_max),
            monitor_cmd: context.parameter("monitor_cmd").map(str::to_owned),
            runtime: context.parameter("runtime").unwrap_or("auto").to_owned(),
            socket: context.parameter("socket").map(str::to_owned),
        })
    }

    fn name(context: &Context) -> Result<String, Failure> {
        let name = context.parameter("name").unwrap_or(context.instance()).replace(':', "-");
        let valid = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
        if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(valid) {
            return Err(configured(format!("name={name} is not a valid container name")));
        }
        Ok(name)
    }

    /// The configuration for finding and stopping a container. `None` if no container can exist:
    /// its name or runtime is invalid.
    fn for_existing(context: &Context) -> Option<Self> {
        let name = Self::name(context).ok()?;
        let runtime = context.parameter("runtime").unwrap_or("auto").to_owned();
        let socket = context.parameter("socket").map(str::to_owned);
        let unknown = |f: Failure| f.code == ExitCode::Configured;
        if socket.is_none() && command::Command::find(&runtime).is_err_and(unknown) {
            return None;
        }
        let seconds = context.parsed_or_default::<u64>("stop_timeout").unwrap_or(10);
        Some(Self {
            health: Health::of(context, &name).ok().flatten(),
            image: String::new(),
            name,
            run_opts: Vec::new(),
            run_cmd: Vec::new(),
            network: None,
            ports: Vec::new(),
            allow_pull: false,
            // If in doubt, the container is kept.
            reuse: context.flag("reuse").unwrap_or(true),
            drop_in_dependency: false,
            stop_timeout: Duration::from_secs(seconds).min(context.timeout() * 3 / 4),
            monitor_cmd: context.parameter("monitor_cmd").map(str::to_owned),
            runtime,
            socket,
        })
    }

    fn command(&self) -> Result<command::Command, Failure> {
        command::Command::find(&self.runtime)
    }

    fn runtime(&self) -> Result<Box<dyn Runtime>, Failure> {
        match &self.socket {
            Some(path) if !std::path::Path::new(path).exists() => {
                // Containers can outlive their engine, so they can only be ruled out if none is installed.
                let installed = self.command().is_ok();
                let code = if installed { ExitCode::Generic } else { ExitCode::NotInstalled };
                let reason = format!("Socket {path} does not exist; start the container engine");
                Err(Failure::new(code, reason))
            }
            Some(path) => Ok(Box::new(api::Socket::new(path))),
            None => Ok(Box::new(self.command()?)),
        }
    }
}

fn start(context: &Context, mut config: Config) -> Result<(), Failure> {
    // Leave time to report a hanging pull or an unhealthy container, instead of a bare timeout.
    let mut deadline = Deadline::after(context.timeout() - REPORT_TIME.min(context.timeout() / 4));
    let (runtime, state) = host::ask_engine(&config, Duration::ZERO)?;
    if !state.may_have_processes() {
        config.run_opts.extend(secrets::provide(context, &config.name)?);
        for directory in
            context.parameter("mount_points").into_iter().flat_map(|all| all.split(','))
        {
            std::fs::create_dir_all(directory)
                .map_err(|error| Failure::generic(format!("Cannot create {directory}: {error}")))?;
        }
    }
    let config = &config;
    match state {
        State::Running { .. } => return Ok(()),
        State::Ended { .. } if config.reuse => runtime.resume(&config.name)?,
        State::Ended { .. } => {
            runtime.remove(&config.name)?;
            config.command()?.run(config, &mut deadline)?;
        }
        State::Absent => config.command()?.run(config, &mut deadline)?,
        State::Unsettled { status } => return Err(unsettled(config, &status)),
    }
    if config.drop_in_dependency {
        scopes::order_before_daemon(&config.command()?.id(&config.name)?)?;
    }
    wait_until_healthy(config, &*runtime, deadline)
}

/// Fails at once if the container exits.
fn wait_until_healthy(
    config: &Config,
    runtime: &dyn Runtime,
    mut deadline: Deadline,
) -> Result<(), Failure> {
    loop {
        let pid = match runtime.state(&config.name)? {
            State::Running { pid } => pid,
            State::Unsettled { status } => return Err(unsettled(config, &status)),
            State::Ended { status, exit_code } => {
                let reason =
                    format!("Container {} is {status} (exit code {exit_code})", config.name);
                return Err(Failure::generic(reason));
            }
            State::Absent => {
                return Err(Failure::generic(format!(
                    "Container {} disappeared after it was started",
                    config.name
                )));
            }
        };
        let mut verdict = check_inside(config)?;
        if let Some(health) = config.health.as_ref().filter(|_| verdict.is_ok()) {
            let left = deadline.left() + REPORT_TIME / 3;
            verdict = health
                .check(config, pid, health.timeout.min(left))?
                .and_then(|()| health.count(Ok(())));
        }
        if verdict.is_ok() || deadline.left().is_zero() {
            return verdict.map_err(Failure::generic);
        }
        std::thread::sleep(Duration::from_millis(250));
    }
}

fn unsettled(config: &Config, status: &str) -> Failure {
    Failure::generic(format!("Container {} is {status}", config.name))
}

fn stop(context: &Context, config: &Config) -> Result<(), Failure> {
    // The container was stopped before its start, and the start did not reach the engine.
    let was_never_started = context.earlier_lack() == Some(Lack::Engine);
    let wait = if was_never_started { Duration::ZERO } else { host::engine_wait(context) };

    let began = Instant::now();
    let (runtime, mut state) = match host::ask_engine(config, wait) {
        Err(_) if was_never_started => return Ok(()),
        // Without the runtime there can be no container. A missing socket is inconclusive: its server may be
        // down while containers are running.
        Err(failure) if failure.code == ExitCode::NotInstalled && config.socket.is_none() => {
            return Ok(());
        }
        other => other?,
    };
    // A request also fails if the container has just exited, so rely on its state.
    let attempt = |result: Result<(), Failure>| {
        if let Err(failure) = result {
            eprintln!("{}", failure.reason.unwrap_or_default());
        }
        runtime.state(&config.name)
    };
    if matches!(&state, State::Unsettled { status } if status == "paused") {
        state = attempt(runtime.unpause(&config.name))?;
    }
    if state.may_have_processes() {
        // The wait for the engine must not make the stop time out.
        let waited = Duration::from_secs(began.elapsed().as_secs());
        let grace_period =
            config.stop_timeout.min((context.timeout() * 3 / 4).saturating_sub(waited));
        state = attempt(runtime.stop(&config.name, grace_period))?;
    }
    if state.may_have_processes() {
        state = attempt(runtime.kill(&config.name))?;
    }
    if state != State::Absent && !config.reuse {
        state = attempt(runtime.remove(&config.name))?;
    }
    let mut deadline = Deadline::after(KILL_TIMEOUT.min(context.timeout() / 5));
    while state.may_have_processes() && !deadline.left().is_zero() {
        std::thread::sleep(Duration::from_millis(100));
        state = runtime.state(&config.name)?;
    }
    match state {
        State::Absent => Ok(()),
        State::Ended { .. } if config.reuse => Ok(()),
        _ => Err(Failure::generic(format!(
            "Container {} still exists after it was stopped",
            config.name
        ))),
    }
}

fn monitor(context: &Context, config: &Config) -> Result<(), Failure> {
    let (_, state) = match host::ask_engine(config, host::engine_wait(context)) {
        Err(failure) if failure.code == ExitCode::NotInstalled && context.is_probe() => {
            return Err(Failure::answer(ExitCode::NotRunning));
        }
        other => other?,
    };
    match state {
        State::Running { pid } => {
            pid.into_iter().for_each(ocf::name_process);
            check_inside(config)?.map_err(Failure::generic)?;
            let Some(health) = &config.health else { return Ok(()) };
            health.count(health.check(config, pid, health.timeout)?).map_err(Failure::generic)
        }
        State::Absent => Err(Failure::answer(ExitCode::NotRunning)),
        State::Unsettled { status } => Err(unsettled(config, &status)),
        State::Ended { status, exit_code } => {
            let reason = format!("Container {} is {status} (exit code {exit_code})", config.name);
            Err(Failure::new(ExitCode::NotRunning, reason))
        }
    }
}

/// Runs `monitor_cmd`, which only the action's timeout limits.
fn check_inside(config: &Config) -> Result<Verdict, Failure> {
    let Some(check) = &config.monitor_cmd else { return Ok(Ok(())) };
    let words = ["sh", "-c", check].map(str::to_owned);
    let verdict = config.command()?.execute(&config.name, &words, Duration::MAX, None)?;
    Ok(verdict.map_err(|reason| format!("monitor_cmd {reason}")))
}

/// The context of a start with these `NAME=VALUE` parameters.
#[cfg(test)]
fn context(state_dir: &std::path::Path, params: &[&str]) -> Context {
    let params = params.iter().filter_map(|pair| pair.split_once('='));
    let params = params.map(|(name, value)| (format!("OCF_RESKEY_{name}"), value.to_owned()));
    let directory = ("HA_RSCTMP".to_owned(), state_dir.display().to_string());
    Context::new(params.chain([directory]).collect(), "start", &METADATA)
}
