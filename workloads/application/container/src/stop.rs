//! Stops a container: after its drain period, gracefully, and by force if that fails.
//!
//! The agent signals a process that it knows itself, so a stop needs the engine only to remove what is left.

use std::time::{Duration, Instant};

use cib_model::agent_log::WARNING;
use cib_model::container::GRACE_PERIOD_MS;
use resource_agents_agents::ocf::{Context, ExitCode, Failure};
use resource_agents_agents::overload::Deadline;

use super::config::Config;
use super::instance::Instance;
use super::kernel;
use super::record::Init;
use super::runtime::{AnonymousVolumes, Runtime, State};

/// Timeout for a killed container to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// The runtimes' own default. Waiting longer would not help a container that never sees its stop signal.
const SHORT_GRACE_PERIOD: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(20);

pub(super) fn stop(context: &Context, config: &Config) -> Result<(), Failure> {
    let began = Instant::now();
    let instance = Instance::existing(context, config);
    let state = match instance.awaited_state(context) {
        // Without the runtime there can be no container. A missing socket is inconclusive: its server may be
        // down while containers are running.
        Err(failure) if failure.code == ExitCode::NotInstalled && config.socket.is_none() => {
            return Ok(());
        }
        other => other?,
    };
    super::record_exit(config, &state);
    if state == State::Absent {
        return Ok(());
    }

    let stop = Stop { instance, config, kill_timeout: KILL_TIMEOUT.min(context.timeout() / 5) };

    stop.thaw(&state);
    if state.may_have_processes() && context.is_forced_stop() {
        stop.end(Duration::ZERO);
    } else if state.may_have_processes() {
        // A wait for the engine must not make the stop time out.
        let waited = Duration::from_secs(began.elapsed().as_secs());
        stop.end((context.timeout() * 3 / 4).saturating_sub(waited));
    }

    if !config.reuse {
        stop.remove(context.timeout().saturating_sub(began.elapsed()) / 2);
    }
    stop.confirm()
}

struct Stop<'a> {
    instance: Instance<'a>,
    config: &'a Config,
    kill_timeout: Duration,
}

impl Stop<'_> {
    /// Returns whether it succeeded. A request also fails if the container has just exited, so only its state counts.
    fn try_request(
        &self,
        takes: Duration,
        request: impl FnOnce(&dyn Runtime) -> Result<(), Failure>,
    ) -> bool {
        let result = self.instance.request(takes + self.instance.patience(), request);
        if let Err(failure) = &result {
            eprintln!("{}", failure.reason.as_deref().unwrap_or_default());
        }
        result.is_ok()
    }

    /// Frozen processes handle no signal: with cgroup v1, not even SIGKILL.
    fn thaw(&self, state: &State) {
        let name = &self.config.name;
        if *state == State::paused() {
            self.try_request(Duration::ZERO, |engine| engine.unpause(name));
        }

        // The engine may be dead or hung, or something else may have frozen them.
        if let Some(init) = self.instance.init()
            && let Err(error) = kernel::thaw(init.pid)
        {
            eprintln!("Cannot thaw the processes of container {name}: {error}");
        }
    }

    /// Ends the container's processes, gracefully if they do so in the `available` time.
    fn end(&self, available: Duration) {
        let config = self.config;
        let init = self.instance.init();
        let wanted = config.grace_period.unwrap_or_else(|| default_grace_period(init));
        let grace_period = wanted.min(available);

        // A container that has failed or never became healthy gets no requests.
        let is_serving = config.started_mark.exists()
            && !config.health.as_ref().is_some_and(|health| health.has_failed());
        if is_serving {
            std::thread::sleep(config.drain_period.min(available - grace_period));
        }

        // The engine would undo any stop but its own of a container with a restart policy.
        let began = Instant::now();
        let needs_engine = init.is_none_or(|init| init.stop_signal.is_none())
            || self.instance.has_restart_policy();
        if needs_engine
            && !self.try_request(grace_period, |engine| engine.stop(&config.name, grace_period))
            && init.is_none()
        {
            self.try_request(Duration::ZERO, |engine| engine.kill(&config.name));
        }

        if let Some(init) = init {
            send(init, init.stop_signal.unwrap_or(libc::SIGTERM));
            while init.is_alive() && began.elapsed() < grace_period {
                std::thread::sleep(LOOK_EVERY);
            }
        }
        if !grace_period.is_zero() && began.elapsed() >= grace_period {
            warn_of_kill(config, grace_period, wanted);
        }
        if let Some(init) = init {
            self.kill(init);
        }
    }

    fn kill(&self, init: Init) {
        send(init, libc::SIGKILL);
        let mut deadline = None;
        while init.is_alive() {
            if deadline.get_or_insert_with(|| Deadline::after(self.kill_timeout)).left().is_zero() {
                return;
            }
            std::thread::sleep(LOOK_EVERY);
        }
        self.instance.note_end();
    }

    /// A removal may take long, so a hung engine is told from a slow one first.
    fn remove(&self, available: Duration) {
        let Config { name, .. } = self.config;
        let result = match self.instance.engine_fault() {
            Some(fault) => Err(Failure::generic(fault)),
            None => {
                super::inheritance::record_volumes(self.config);
                self.instance
                    .request(available, |engine| engine.remove(name, AnonymousVolumes::Keep))
            }
        };

        if let Err(failure) = result {
            eprintln!(
                "{WARNING}container {name} was not removed, which its next start will do: {}",
                failure.reason.unwrap_or_default()
            );
        }
    }

    /// Succeeds once no process is left, and none can return.
    fn confirm(&self) -> Result<(), Failure> {
        let name = &self.config.name;
        let mut deadline = Deadline::after(self.kill_timeout);
        loop {
            let state = self.instance.state()?;
            let may_return = self.instance.has_restart_policy() && state == State::gone();
            if !state.may_have_processes() && !may_return {
                return Ok(());
            }
            if deadline.left().is_zero() {
                return Err(Failure::generic(format!(
                    "Container {name} still exists after it was stopped"
                )));
            }

            // With the host's PID namespace, other processes outlive the first one.
            match self.instance.init() {
                Some(other) => send(other, libc::SIGKILL),
                None => _ = self.try_request(Duration::ZERO, |engine| engine.kill(name)),
            }
            std::thread::sleep(5 * LOOK_EVERY);
        }
    }
}

fn send(init: Init, signal: i32) {
    if init.is_alive() {
        // SAFETY: it takes only numbers. The wrapper in nix has no real-time signals. The process may have just exited.
        let _ = unsafe { libc::kill(init.pid, signal) };
    }
}

fn warn_of_kill(config: &Config, grace_period: Duration, wanted: Duration) {
    let setting = if grace_period < wanted { "the timeout of its stop" } else { "stop_timeout" };
    eprintln!(
        "{WARNING}container {} was killed, because it had not exited {} s after its stop signal; make it \
         handle that signal, or raise {setting} (stop_grace_period in a Compose file)",
        config.name,
        grace_period.as_secs()
    );
}

fn default_grace_period(init: Option<Init>) -> Duration {
    if let Some(Init { pid, stop_signal: Some(signal), .. }) = init
        && is_deaf_to(pid, signal)
    {
        return SHORT_GRACE_PERIOD;
    }
    Duration::from_millis(GRACE_PERIOD_MS)
}

/// The kernel drops a signal for the first process of a container, unless the process catches it or waits for it.
fn is_deaf_to(pid: i32, signal: i32) -> bool {
    let read = |name: &str| common_fs::processes::read_text(pid, name).unwrap_or_default();
    let status = read("status");
    let lacks_signal = |set: &str| {
        let mask = status.lines().find_map(|line| line.strip_prefix(set));
        let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        (1..=64).contains(&signal) && mask.is_some_and(|mask| mask & (1 << (signal - 1)) == 0)
    };
    lacks_signal("SigCgt:") && lacks_signal("SigBlk:") && !read("wchan").contains("sigtimedwait")
}
