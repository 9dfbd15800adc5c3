//! `ocf:systole:container`: a container run by Podman or Docker. It runs the services of applications, and also
//! single containers and bundles that need its parameters.
//!
//! This file dispatches the agent's actions, and implements `start` and `monitor`. A container is either a server,
//! which must keep running, or a task, which counts as running after it has exited successfully (`Completion`). The
//! marker file `Config::started_mark` tells later actions what is known about the container. It is empty after a
//! start, and may later contain `COMPLETED`.
//!
//! The agent keeps the invariants of all agents in [`resource_agents_agents`]. How the engines differ is stated in
//! [`application_workload::engine`].

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]

mod addresses;
mod api;
mod command;
mod config;
mod creation;
mod data_copy;
mod dependents;
mod exits;
mod firewall;
mod handover;
mod health;
mod host;
mod image;
mod image_volumes;
mod inheritance;
mod instance;
mod kernel;
mod login;
mod lost_data;
mod metadata;
mod networks;
mod one_off;
mod parameters;
mod payload;
mod placement;
mod ports;
mod privacy;
mod propagation;
mod record;
mod runtime;
mod scopes;
mod secrets;
mod startup;
mod stop;
mod survey;
mod tools;
mod trial;
mod volumes;

use std::time::Duration;

use cib_model::agent_log::WARNING;
use cib_model::container::{APPLICATION, BUNDLE, copy};
use cib_model::not_ready::{CHECK, Lack};
use resource_agents_agents::Agent;
use resource_agents_agents::container_spec::END_COMMANDS;
use resource_agents_agents::ocf::{self, Context, ExitCode, Failure};
use resource_agents_agents::overload::Deadline;

use self::addresses::Leases;
use self::config::Config;
use self::exits::Outcome;
use self::instance::Instance;
use self::metadata::METADATA;
use self::parameters::Completion;
use self::runtime::{AnonymousVolumes, Runtime, State, Verdict};

/// How long before its timeout a start stops waiting for the health checks.
const REPORT_TIME: Duration = Duration::from_secs(3);
/// The content of the marker file once the cluster has a record of the container's completion.
const COMPLETED: &str = "completed";

pub const AGENT: Agent = Agent {
    metadata: &METADATA,
    internal: &[
        image::PULL,
        CHECK,
        cib_model::container::COMMAND,
        END_COMMANDS,
        copy::ACTION,
        survey::SURVEY,
    ],
    act,
};

fn act(context: &Context, action: &str) -> Result<(), Failure> {
    match action {
        // These actions need no `Config`, or read their own. A copy of data concerns no single container.
        copy::ACTION => data_copy::act(context),
        survey::SURVEY => survey::act(context),
        image::PULL => image::pull(context),
        cib_model::container::COMMAND => one_off::run(context),
        END_COMMANDS => dependents::end_all(context),

        // These accept invalid parameters: a container that cannot have been started with them is not running.
        "monitor" => match Config::for_existing(context) {
            Some(config) => monitor(context, &config),
            None => Err(Failure::answer(ExitCode::NotRunning)),
        },
        "stop" => {
            if let Some(config) = Config::for_existing(context) {
                stop::stop(context, &config)?;
                clean_up(context, &config);
            }
            Ok(())
        }

        _ => act_with_valid_config(context, action),
    }
}

/// Runs one of the actions that fail if a parameter is invalid.
fn act_with_valid_config(context: &Context, action: &str) -> Result<(), Failure> {
    let mut config = Config::of(context)?;
    match action {
        "start" => start(context, config),
        CHECK => host::check(context, &mut config),
        "reload-agent" => monitor(context, &config),
        "validate-all" if context.check_level() >= 10 => host::validate(&config),
        // An unknown runtime is wrong on every host, a missing one only on this one.
        "validate-all" => match config.command() {
            Err(failure) if failure.code == ExitCode::Configured => Err(failure),
            _ => Ok(()),
        },
        _ => Err(Failure::answer(ExitCode::Unimplemented)),
    }
}

fn start(context: &Context, mut config: Config) -> Result<(), Failure> {
    // Leave time to report a hanging pull or an unhealthy container, instead of a bare timeout.
    let mut deadline = Deadline::after(context.timeout() - REPORT_TIME.min(context.timeout() / 4));

    let state = host::ask_engine(&Instance::to_start(context, &config))?;
    let runtime = config.runtime(context.timeout())?;
    match state {
        State::Running { .. } if config.completion != Completion::Required => {
            return mark_started(context, &config, "");
        }
        // A task that must complete is still running, so wait for it below.
        State::Running { .. } => {}
        State::Unsettled { status } => return Err(unsettled(&config, &status)),
        State::Ended { .. } | State::Absent if has_completed_earlier(&config)? => {
            eprintln!("container {} has completed earlier, and does not run again", config.name);
            return mark_started(context, &config, COMPLETED);
        }
        State::Ended { .. } if config.reuse => {
            provide(context, &mut config)?;
            // The engine would not start a container that it believes to be running.
            if state == State::gone() {
                runtime.stop(&config.name, Duration::ZERO)?;
            }
            instance::starting(context, &config.name, || runtime.resume(&config.name))?;
        }
        State::Ended { .. } | State::Absent => {
            if state != State::Absent {
                inheritance::record_volumes(&config);
                runtime.remove(&config.name, AnonymousVolumes::Keep)?;
            }
            provide(context, &mut config)?;
            create(context, &mut config, &mut deadline)?;
            inheritance::note_protected(&config);
        }
    }

    startup::wait_until_healthy(context, &config, deadline)?;
    mark_started(context, &config, "")
}

/// Whether the cluster knows that this task has completed. Fails if its restart policy forbids another start.
fn has_completed_earlier(config: &Config) -> Result<bool, Failure> {
    let Some(exits) = &config.exits else { return Ok(false) };
    Ok(exits.begin()? == Outcome::Completed)
}

/// Tells the cluster that a task has completed. If that fails, the next monitor or the stop tries again.
fn record_completion(config: &Config, state: &State) {
    let Some(exits) = &config.exits else { return };
    if !has_completed(config, state) || !may_stay_exited(config) || is_completion_recorded(config) {
        return;
    }
    match exits.note_completion() {
        // If the marker file cannot be written, the completion is merely recorded again.
        Ok(()) => _ = common_fs::volatile::write(&config.started_mark, COMPLETED),
        Err(failure) => eprintln!("{WARNING}{}", failure.reason.unwrap_or_default()),
    }
}

/// Tells the cluster how a container has ended by itself. Call once, before its removal.
fn record_exit(config: &Config, state: &State) {
    record_completion(config, state);

    let has_failed = matches!(state, State::Ended { exit_code, .. } if *exit_code != 0);
    if has_failed
        && let Some(exits) = &config.exits
        && !is_completion_recorded(config)
        && let Err(failure) = exits.note_failure()
    {
        eprintln!("{WARNING}{}", failure.reason.unwrap_or_default());
    }
}

fn is_completion_recorded(config: &Config) -> bool {
    std::fs::read_to_string(&config.started_mark).is_ok_and(|text| text == COMPLETED)
}

/// Writes what a container needs on the host before it runs.
fn provide(context: &Context, config: &mut Config) -> Result<(), Failure> {
    lost_data::ensure_none(context, config)?;
    // Docker would create an empty directory in place of a missing source. Pacemaker's bundles rely on that.
    if config.is_service || context.parameter(BUNDLE).is_none() {
        host::ensure_paths(config)?;
    }

    config.run_opts.extend(secrets::provide(context, &config.name)?);
    payload::provide(context, config)?;
    for directory in &config.mount_points {
        std::fs::create_dir_all(directory)
            .map_err(|error| Failure::generic(format!("Cannot create {directory}: {error}")))?;
    }
    if config.drop_in_dependency {
        scopes::order_before_daemon();
    }
    Ok(())
}

/// Creates and starts a new container, after its image, networks and volumes.
fn create(context: &Context, config: &mut Config, deadline: &mut Deadline) -> Result<(), Failure> {
    let command = config.command()?;
    command
        .ensure_image(config, deadline.left())
        .map_err(|failure| failure.for_lack_of(Lack::Image))?;

    for network in &config.networks {
        networks::ensure(&command, network)?;
    }
    volumes::prepare(context.parameter(APPLICATION), &command, config)?;

    let mut has_data = !config.volumes.is_empty();
    if !config.is_one_off {
        let names = image_volumes::mount(&command, config)?;
        lost_data::ensure_none_in_image(context, &command, &names)?;
        placement::follow_data(context, !names.is_empty())?;
        has_data |= !names.is_empty();
    }

    let _permit = config.floating_address.and_then(ports::permit_binding);
    let leases = Leases::inherit(&command, config);
    let run =
        |leases: &Leases| instance::starting(context, &config.name, || command.run(config, leases));
    match run(&leases) {
        // Another container may have one of the addresses, or the network may have another range now.
        Err(failure) if !leases.is_empty() => {
            eprintln!("{}; trying again with new addresses", failure.reason.unwrap_or_default());
            if command.state(&config.name)? != State::Absent {
                command.remove(&config.name, AnonymousVolumes::Keep)?;
            }
            run(&Leases::default())?;
        }
        result => result?,
    }

    addresses::remember(&command, config);
    if has_data {
        lost_data::close_orders(context, config);
    }
    Ok(())
}

/// Writes the marker file. A task needs the file to count as completed, so only for a task is a failed write an error.
fn mark_started(context: &Context, config: &Config, content: &str) -> Result<(), Failure> {
    let written = std::fs::create_dir_all(context.state_dir())
        .and_then(|()| common_fs::volatile::write(&config.started_mark, content));
    match written {
        Err(error) if config.completion != Completion::Never => Err(Failure::generic(format!(
            "Cannot write {}: {error}",
            config.started_mark.display()
        ))),
        // Other containers only lose their drain period.
        _ => Ok(()),
    }
}

/// Removes the files that a start has written on the host.
fn clean_up(context: &Context, config: &Config) {
    secrets::remove(context, &config.name);
    payload::remove(context, &config.name);
    inheritance::forget(config);
    // The file is absent after a failed start.
    let _ = std::fs::remove_file(&config.started_mark);
    firewall::forget(config);
}

/// The exit reason for a container that has ended.
fn exit_reason(config: &Config, status: &str, exit_code: i64) -> String {
    match status {
        runtime::GONE => format!("The processes of container {} have ended", config.name),
        "exited" | "stopped" => {
            format!("Container {} has exited (exit code {exit_code})", config.name)
        }
        _ => format!("Container {} is {status} (exit code {exit_code})", config.name),
    }
}

/// Whether a container that is meant to exit has done so successfully.
fn has_completed(config: &Config, state: &State) -> bool {
    let State::Ended { status, exit_code: 0 } = state else { return false };
    config.completion != Completion::Never && matches!(status.as_str(), "exited" | "stopped")
}

/// Whether a successful exit counts as completion. It does not if the cluster has not started the container.
fn may_stay_exited(config: &Config) -> bool {
    config.started_mark.exists()
}

/// The failure for a container that neither runs nor has ended, such as a paused one.
fn unsettled(config: &Config, status: &str) -> Failure {
    Failure::generic(format!("Container {} is {status}", config.name))
}

fn monitor(context: &Context, config: &Config) -> Result<(), Failure> {
    let instance = Instance::existing(context, config);
    let state = match instance.awaited_state(context) {
        Err(failure) if failure.code == ExitCode::NotInstalled && context.is_probe() => {
            return Err(Failure::answer(ExitCode::NotRunning));
        }
        other => other?,
    };

    inheritance::protect(context, config, &state);
    record_completion(config, &state);
    match state {
        _ if has_completed(config, &state) && may_stay_exited(config) => Ok(()),
        State::Absent | State::Ended { .. } if is_completion_recorded(config) => Ok(()),
        // The start of such a task waits for its exit, so that start was interrupted. If the task counted as started,
        // the resources that depend on it would start before it has completed.
        State::Running { .. } if config.completion == Completion::Required => {
            Err(Failure::generic(format!(
                "The start of container {} was interrupted before it completed",
                config.name
            )))
        }
        State::Running { pid } => {
            if let Some(pid) = pid {
                ocf::name_process(pid);
            }
            if !context.is_probe() {
                firewall::restore_rules(config, pid);
            }
            check_health(&instance, config, pid)
        }
        State::Absent => Err(Failure::answer(ExitCode::NotRunning)),
        State::Unsettled { status } => Err(unsettled(config, &status)),
        State::Ended { status, exit_code } => {
            Err(Failure::new(ExitCode::NotRunning, exit_reason(config, &status, exit_code)))
        }
    }
}

fn check_health(instance: &Instance<'_>, config: &Config, pid: Option<i32>) -> Result<(), Failure> {
    // Check the engine first: `monitor_cmd` has no timeout of its own, so a hung engine would block it.
    if config.monitor_cmd.is_some() {
        if let Some(fault) = instance.engine_fault() {
            log_skipped_check(&fault);
        } else {
            let verdict = pass_if_engine_failed(instance, run_monitor_cmd(config))?;
            verdict.map_err(Failure::generic)?;
        }
    }

    let Some(health) = &config.health else { return Ok(()) };
    let result = health.check_command(&config.runtime, &config.name, pid, health.timeout);
    let mut verdict = pass_if_engine_failed(instance, result)?;
    if verdict.is_ok() {
        verdict = health.check_port(pid, health.timeout)?;
    }
    health.count(verdict).map_err(Failure::generic)
}

/// Counts a health check as passed if it has failed because of the engine, which says nothing about the container.
fn pass_if_engine_failed(
    instance: &Instance<'_>,
    result: Result<Verdict, Failure>,
) -> Result<Verdict, Failure> {
    let fault = match &result {
        Ok(Ok(())) => None,
        Err(failure) if failure.lack == Some(Lack::Engine) => failure.reason.clone(),
        _ => instance.engine_fault(),
    };
    let Some(fault) = fault else { return result };

    log_skipped_check(&fault);
    Ok(Ok(()))
}

fn log_skipped_check(fault: &str) {
    eprintln!("the container runs, but its health command cannot: {fault}");
}

/// Runs `monitor_cmd`, which only the action's timeout limits.
fn run_monitor_cmd(config: &Config) -> Result<Verdict, Failure> {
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

#[cfg(test)]
mod tests;
