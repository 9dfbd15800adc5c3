//! A container as the kernel and its engine show it together.
//!
//! Invariants:
//! - while its recorded process is alive, it runs, and the engine is not asked;
//! - without the engine's word, it counts as stopped only if no [`Doubt`] remains.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use cib_model::container::{RunOptions, option_values};
use cib_model::not_ready::Lack;
use resource_agents_agents::ocf::{Context, ExitCode, Failure};
use resource_agents_agents::overload::Deadline;

use super::config::Config;
use super::kernel;
use super::record::{Doubt, Init, Record, Records};
use super::runtime::{self, Inspection, Runtime, State};

/// An engine that takes longer to report a state counts as hung.
const PATIENCE_MAX: Duration = Duration::from_secs(10);
/// An engine learns of an exit a moment after the kernel, and only it has the exit code.
const EXIT_LAG_MAX: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(100);

pub(super) struct Instance<'a> {
    config: &'a Config,
    records: Records,
    /// How long the engine may take for one answer.
    patience: Cell<Duration>,
    /// The reason if the engine has hung. It is then not asked again.
    silence: RefCell<Option<String>>,
}

impl<'a> Instance<'a> {
    /// For a monitor or a stop, which can do without the engine.
    pub(super) fn existing(context: &Context, config: &'a Config) -> Instance<'a> {
        Instance::new(context, config, PATIENCE_MAX.min(context.timeout() / 4))
    }

    /// For a start, which cannot.
    pub(super) fn to_start(context: &Context, config: &'a Config) -> Instance<'a> {
        Instance::new(context, config, (2 * PATIENCE_MAX).min(context.timeout() / 2))
    }

    fn new(context: &Context, config: &'a Config, patience: Duration) -> Instance<'a> {
        Instance {
            config,
            records: Records::new(&context.state_dir(), &config.name),
            patience: Cell::new(patience),
            silence: RefCell::default(),
        }
    }

    /// Its first process, if that is known and alive.
    pub(super) fn init(&self) -> Option<Init> {
        match self.records.read()? {
            Record::Running(init) if init.is_alive() => Some(init),
            _ => None,
        }
    }

    /// Call once [`Instance::init`] has been seen to end, if its exit code does not matter.
    pub(super) fn note_end(&self) {
        self.records.write(Record::Gone);
    }

    /// Whether the engine would start it again after its processes were killed, or after a boot.
    pub(super) fn has_restart_policy(&self) -> bool {
        let policy = RunOptions::parse(&self.config.run_opts).restart;
        policy.as_deref().is_some_and(runtime::is_restart_policy)
            || self.records.has_restart_policy()
    }

    pub(super) fn state(&self) -> Result<State, Failure> {
        if let Some(init) = self.init()
            && !kernel::is_frozen(init.pid)
        {
            return Ok(State::Running { pid: Some(init.pid) });
        }

        match self.state_in_engine() {
            Err(failure) if failure.code == ExitCode::Generic => self.state_in_kernel(failure),
            result => result,
        }
    }

    /// Like [`Instance::state`]. If only the engine can tell, it gets some time, because it may be starting or slow.
    pub(super) fn awaited_state(&self, context: &Context) -> Result<State, Failure> {
        let share = if context.is_probe() { 3 } else { 2 };
        let deadline = Instant::now() + context.timeout() * share / 4;
        loop {
            let result = self.state();
            let left = deadline.saturating_duration_since(Instant::now());
            let is_in_doubt =
                result.as_ref().is_err_and(|failure| failure.code == ExitCode::Generic);
            // Another caller than the cluster fences nobody for a failure.
            if !is_in_doubt || left < ASK_EVERY || context.node().is_none() {
                return result;
            }

            self.patience.set(left);
            self.silence.take();
            std::thread::sleep(ASK_EVERY);
        }
    }

    /// The engine's answer, corrected by the kernel's.
    pub(super) fn state_in_engine(&self) -> Result<State, Failure> {
        let mut lag = None;
        loop {
            let inspection = self.inspect()?;
            self.records.note_restart_policy(inspection.restarts);
            if let Some(state) = self.confirm(&inspection) {
                return Ok(state);
            }

            let lag =
                lag.get_or_insert_with(|| Deadline::after(EXIT_LAG_MAX.min(self.patience.get())));
            if self.records.read() == Some(Record::Gone) || lag.left().is_zero() {
                self.note_end();
                return Ok(State::gone());
            }
            std::thread::sleep(ASK_EVERY);
        }
    }

    /// Records what the engine has reported. `None` if that is outdated, because the container's process has ended.
    fn confirm(&self, inspection: &Inspection) -> Option<State> {
        let recorded = self.records.read();
        let had_process = matches!(recorded, Some(Record::Running(_) | Record::Gone));

        let record = match (&inspection.state, self.init()) {
            (State::Running { .. } | State::Unsettled { .. }, Some(_)) => {
                return Some(inspection.state.clone());
            }
            (State::Absent | State::Ended { .. }, Some(_)) => return Some(State::paused()),
            (State::Absent, None) => Record::Absent,
            (State::Ended { exit_code, .. }, None) => Record::Exited { exit_code: *exit_code },
            (State::Unsettled { .. }, None) => {
                let is_outdated = had_process
                    && !inspection.restarts
                    && self.own_roots().is_ok_and(|all| all.is_empty());
                return (!is_outdated).then(|| inspection.state.clone());
            }
            // Docker is about to restart it.
            (State::Running { pid: None | Some(..=1) }, None) => Record::Invisible,
            (State::Running { pid: Some(pid) }, None) => {
                let is_reused = matches!(recorded, Some(Record::Running(init)) if init.pid == *pid);
                match kernel::contained_since(*pid).filter(|_| !is_reused) {
                    Some(started) => Record::Running(Init {
                        pid: *pid,
                        started,
                        stop_signal: inspection.stop_signal,
                    }),
                    None if had_process || self.is_run_without_daemon() => return None,
                    None => Record::Invisible,
                }
            }
        };

        self.records.write(record);
        Some(inspection.state.clone())
    }

    /// A daemon may run in another PID namespace or on another host, but this command does not.
    fn is_run_without_daemon(&self) -> bool {
        let engine = || self.config.command().ok()?.engine();
        self.config.socket.is_none() && engine().is_some_and(|engine| !engine.has_daemon())
    }

    fn roots(&self) -> Result<Vec<kernel::Root>, Failure> {
        kernel::roots()
            .map_err(|error| Failure::generic(format!("Cannot list the processes: {error}")))
    }

    fn own_roots(&self) -> Result<Vec<kernel::Root>, Failure> {
        let mut roots = self.roots()?;
        roots.retain(|root| root.container.as_ref() == Some(&self.config.name));
        Ok(roots)
    }

    fn state_in_kernel(&self, of_engine: Failure) -> Result<State, Failure> {
        // An earlier release, an operator or the engine itself may have started it.
        if self.init().is_none()
            && let Some(root) = self.own_roots()?.first()
        {
            let signal = option_values(&self.config.run_opts, "--stop-signal").pop();
            let stop_signal = runtime::signal_number(signal.unwrap_or_default());
            self.records.write(Record::Running(Init {
                pid: root.pid,
                started: root.started,
                stop_signal,
            }));
            return Ok(if kernel::is_frozen(root.pid) {
                State::paused()
            } else {
                State::Running { pid: Some(root.pid) }
            });
        }
        if self.init().is_some() {
            return Ok(State::paused());
        }

        let mut unnamed = self.roots()?;
        unnamed.retain(|root| root.container.is_none() && !self.records.accounts_for(root));
        let record = self.records.read().or_else(|| self.record_of_earlier_release());
        if let Some(doubt) = Doubt::of(record, self.has_restart_policy(), &unnamed) {
            let reason = format!(
                "Container {} may run, because {}: {}",
                self.config.name,
                doubt.reason(),
                of_engine.reason.unwrap_or_default()
            );
            return Err(Failure::generic(reason).for_lack_of(Lack::Engine));
        }

        Ok(match record {
            Some(Record::Exited { exit_code }) => State::not_running("exited", exit_code),
            Some(Record::Running(_) | Record::Gone) => State::gone(),
            _ => State::Absent,
        })
    }

    /// The record to assume for a container that an earlier release has started.
    ///
    /// An earlier release wrote no record for a container, only a marker file at its start. With a known engine, the
    /// container's processes can be searched for instead. With an unknown engine they cannot, so the marker file means
    /// that the container may still run.
    fn record_of_earlier_release(&self) -> Option<Record> {
        let is_known_engine = self.config.command().is_ok_and(|command| command.engine().is_some());
        (!is_known_engine && self.config.started_mark.exists()).then_some(Record::Invisible)
    }

    fn inspect(&self) -> Result<Inspection, Failure> {
        self.request(self.patience.get(), |engine| engine.inspection(&self.config.name))
    }

    /// Why the engine cannot be used, if so.
    pub(super) fn engine_fault(&self) -> Option<String> {
        self.inspect().err().map(|failure| failure.reason.unwrap_or_default())
    }

    /// Sends the engine a request that may take this long.
    pub(super) fn request<T>(
        &self,
        timeout: Duration,
        request: impl FnOnce(&dyn Runtime) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if let Some(reason) = &*self.silence.borrow() {
            return Err(Failure::generic(reason));
        }

        let began = Instant::now();
        let result = request(&*self.config.runtime(timeout)?);
        if let Err(failure) = &result
            && began.elapsed() >= timeout
        {
            self.silence.replace(Some(failure.reason.clone().unwrap_or_default()));
        }
        result
    }

    pub(super) fn patience(&self) -> Duration {
        self.patience.get()
    }
}

/// Runs a start. If the agent is killed meanwhile, the engine may still carry it out later.
pub(super) fn starting(
    context: &Context,
    container: &str,
    start: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let records = Records::new(&context.state_dir(), container);
    records.write(Record::Starting);
    let result = start();
    records.forget();
    result
}
