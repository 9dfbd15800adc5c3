//! Runs fence agents: options go to standard input, and the exit code is the result.
//!
//! An agent has succeeded only if it exits with 0 on its own, before it is told to terminate.
//! Secrets are masked in every failure reason, because all users can read the fencing history.
//!
//! Source: the fence-agents API (`FenceAgentAPI.md` of the fence-agents project).

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;

use cib_model::EXIT_REASON_MAX;
use cib_model::fence_obstacle::Obstacle;
use common_text::shortened;
use crm_executor::Operation;
use crm_executor::packages::{not_installed, package_of};
use crm_fencer::{
    AGENT_DIRS, BUILT_IN, Cause, Device, complaint, is_agent_name, is_bmc_agent, lacks_sbd_disks,
};
use crm_node::AgentFailure;
use crm_settings::environment::{Environment, VARIABLES};
use fence_agents_sbd::disks_named;
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::info;

use crate::process::{self, kill_on};
use crate::{environment, stderr};

/// Signals to stock fence agents that the cluster enforces a timeout, so they disable their own. Pacemaker 2
/// sets both names.
const SERVICE_VARIABLES: [(&str, &str); 2] =
    [("PCMK_service", "pacemaker-fenced"), ("HA_service", "pacemaker-fenced")];
/// The sysfs file with the SMBIOS system UUID.
const SYSTEM_UUID: &str = "/sys/class/dmi/id/product_uuid";
/// Part of the failure reason of a killed agent; precedes the agent's last output.
const KILLED: &str = "was killed before it finished";

/// The time between SIGTERM and SIGKILL for a BMC's agent, enough for one slow reply to its logout.
/// A BMC allows few sessions, and keeps an abandoned one for a minute. The fencer waits at least
/// 3 s beyond an agent's timeout, which covers this time.
const BMC_LOGOUT_GRACE: Duration = Duration::from_secs(2);

/// The pause before an agent is called again during a shortage. A recovery may be waiting for it.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(250);

/// The settings of this node. A stand-alone fencer loads them on first use.
static ENVIRONMENT: OnceLock<Environment> = OnceLock::new();

/// Sets the environment settings that agents get. The caller must omit `SBD_DEVICE` unless the
/// daemon watches those disks: otherwise a poison pill that nobody reads would count as a fence.
pub fn use_environment(environment: &Environment) {
    ENVIRONMENT.get_or_init(|| environment.clone());
}

/// The system UUID of this host; empty if it has none.
pub fn system_uuid() -> String {
    std::fs::read_to_string(SYSTEM_UUID).unwrap_or_default()
}

/// Runs a fence agent, and kills it on timeout or on a message on `stop`. The values in `secrets` are masked.
pub async fn run_within(
    timeout_ms: u64,
    agent: &str,
    options: Vec<(String, String)>,
    secrets: &[String],
    stop: oneshot::Receiver<()>,
) -> Result<String, AgentFailure> {
    let mut is_timeout = pin!(async {
        tokio::select! {
            Ok(()) = stop => false,
            () = sleep(Duration::from_millis(timeout_ms)) => true,
        }
    });

    loop {
        let attempt = |kill| run(agent, options.clone(), secrets, kill);
        let failure = match kill_on(&mut is_timeout, attempt).await {
            (Err(failure), Some(true)) => return Err(timed_out(agent, timeout_ms, &failure)),
            (Err(failure), None) => failure,
            (result, _) => return result,
        };

        // A failure during a shortage on this host says nothing about the device. But repeating a rejected
        // login could lock its account.
        let is_rejected = failure.code == Some(crm_fencer::LOGIN_REJECTED);
        if is_rejected || common_fs::shortage::present().is_none() {
            return Err(failure);
        }
        if tokio::time::timeout(SHORTAGE_PAUSE, &mut is_timeout).await.is_ok() {
            return Err(failure);
        }
    }
}

/// The failure of an agent that was killed on timeout, including its last output.
fn timed_out(agent: &str, timeout_ms: u64, killed: &AgentFailure) -> AgentFailure {
    let output = killed.reason.split_once(KILLED).map_or("", |(_, output)| output);
    let reason = format!("{agent} did not respond within {timeout_ms} ms{output}");
    AgentFailure { code: None, cause: Cause::TimedOut, reason }
}

/// Runs a fence agent. Returns its standard output if it exits with 0, otherwise the reason of the
/// failure.
async fn run(
    agent: &str,
    mut options: Vec<(String, String)>,
    secrets: &[String],
    mut kill: oneshot::Receiver<()>,
) -> Result<String, AgentFailure> {
    let mut command = find_agent(agent, &mut kill).await?;

    if ENVIRONMENT.get().is_none() {
        use_environment(&environment::read().map_err(|error| error.to_string())?);
    }
    prepare(agent, &mut command, &mut options, ENVIRONMENT.get_or_init(Environment::default));
    call(agent, command, options, secrets, kill).await
}

/// Sets the environment that an agent would inherit from Pacemaker, whose unit also loads the SBD settings.
fn prepare(
    agent: &str,
    command: &mut Command,
    options: &mut Vec<(String, String)>,
    settings: &Environment,
) {
    command.envs(crm_executor::environment::INHERITED).envs(SERVICE_VARIABLES);
    for variable in VARIABLES.iter().filter(|variable| variable.name.starts_with("SBD_")) {
        if let Some(value) = settings.get(variable.name) {
            command.env(variable.name, value);
        }
    }

    // The stock `fence_sbd` reads `SBD_DEVICE` only while the `sbd` daemon runs, which Systole
    // replaces. So the agent gets the disks as an option.
    if let Some(list) = settings.get("SBD_DEVICE")
        && lacks_sbd_disks(agent, options)
    {
        let disks: Vec<String> =
            disks_named(list).iter().map(|disk| disk.display().to_string()).collect();
        options.push(("devices".to_owned(), disks.join(",")));
    }
}

/// Runs a prepared command, and interprets how it ended.
async fn call(
    agent: &str,
    command: Command,
    options: Vec<(String, String)>,
    secrets: &[String],
    kill: oneshot::Receiver<()>,
) -> Result<String, AgentFailure> {
    let option =
        |wanted: &str| options.iter().find(|(name, _)| name == wanted).map(|(_, value)| value);
    let action = option("action").cloned().unwrap_or_default();
    let target = option("nodename").map(|node| format!(" of {node}")).unwrap_or_default();
    let input = standard_input(options, secrets)?;

    let grace = if is_bmc_agent(agent) { BMC_LOGOUT_GRACE } else { Duration::ZERO };
    let ended = process::run_terminable(command, input, kill, grace)
        .await
        .map_err(|error| format!("the fence agent {agent} cannot be run: {error}"))?;

    // An agent that exits with 0 on SIGTERM has not fenced anything.
    let code = if ended.was_terminated { None } else { ended.status.code() };
    match code {
        Some(0) => Ok(ended.stdout),
        Some(code) => {
            let errors = stderr::masked(secrets, &ended.stderr);
            let output = stderr::masked(secrets, &ended.stdout);
            let reason = match complaint(&errors).or_else(|| complaint(&output)) {
                Some(line) => shortened(line, EXIT_REASON_MAX).into_owned(),
                None => format!("{agent} exited with code {code}"),
            };
            let call = format!("{agent} {action}{target}");
            stderr::log_device(&call, &action, &errors, &reason);

            let is_rejected = Obstacle::in_output(&ended.stdout) == Some(Obstacle::RejectedLogin);
            let code = if is_rejected { crm_fencer::LOGIN_REJECTED } else { code };
            Err(AgentFailure { code: Some(code), cause: Cause::Refused, reason })
        }
        None => {
            let errors = stderr::masked(secrets, &ended.stderr);
            let reason = match complaint(&errors) {
                Some(line) => format!("{agent} {KILLED}: {}", shortened(line, EXIT_REASON_MAX)),
                None => format!("{agent} {KILLED}"),
            };
            Err(reason.into())
        }
    }
}

/// Encodes the options for the agent's standard input, as one `name=value` per line.
fn standard_input(
    options: Vec<(String, String)>,
    secrets: &[String],
) -> Result<Vec<u8>, AgentFailure> {
    let mut input = Vec::new();
    for (name, value) in options {
        if value.trim_end().contains('\n') && secrets.contains(&value) {
            let reason = format!(
                "the secret {name} has several lines, which a fence agent cannot receive: set it again"
            );
            return Err(reason.into());
        }

        // A line break would inject another option.
        let value = value.replace(['\n', '\r'], " ");
        input.extend_from_slice(format!("{name}={value}\n").as_bytes());
    }
    Ok(input)
}

/// The installed agent of this name, or else the built-in one.
async fn find_agent(
    agent: &str,
    kill: &mut oneshot::Receiver<()>,
) -> Result<Command, AgentFailure> {
    let missing = |reason| AgentFailure { code: None, cause: Cause::Missing, reason };
    if !is_agent_name(agent) {
        return Err(missing(format!("'{agent}' is not a valid fence agent name")));
    }

    let sbin_override = std::env::var_os("HA_SBIN_DIR").map(PathBuf::from);
    for directory in sbin_override.into_iter().chain(AGENT_DIRS.map(PathBuf::from)) {
        let path = directory.join(agent);
        let exists = crate::lookup::exists(&path, kill).await;
        if exists.map_err(|error| format!("{agent} {KILLED}: {error}"))? {
            return Ok(Command::new(path));
        }
    }

    if BUILT_IN.contains(&agent) {
        let mut command = Command::new("/proc/self/exe");
        command.arg(agent);
        return Ok(command);
    }

    let package = package_of("stonith", None, agent);
    Err(missing(not_installed(&format!("the fence agent {agent}"), package)))
}

/// Builds the device from an operation on a fence device resource.
pub(crate) fn device(operation: &Operation) -> Device {
    let is_device_param = |name: &str| !name.starts_with("CRM_meta_") && name != "crm_feature_set";
    Device {
        id: operation.resource.clone(),
        agent: operation.agent.name.clone(),
        params: operation
            .params
            .iter()
            .filter(|(name, _)| is_device_param(name))
            .cloned()
            .collect(),
        unfences: false,
        banned: BTreeSet::new(),
    }
}

/// Runs a device action that has no target, such as `monitor`, with the device's own timeout and
/// retries. The timeout covers all attempts together.
pub async fn query(
    device: &Device,
    action: &str,
    timeout_ms: u64,
    secrets: &[String],
    mut kill: oneshot::Receiver<()>,
) -> Result<String, AgentFailure> {
    let options = device.options(action, None, None);
    let timeout_ms = device.timeout_ms(action).unwrap_or(timeout_ms);
    let until = Instant::now() + Duration::from_millis(timeout_ms);
    let agent = &device.agent;
    let tries = device.tries(action);

    let mut attempt = 1;
    loop {
        let is_timeout = async {
            tokio::select! {
                _ = &mut kill => false,
                () = sleep_until(until) => true,
            }
        };
        // `was_timeout` is set if the agent had to be killed.
        let (result, was_timeout) =
            kill_on(is_timeout, |kill| run(agent, options.clone(), secrets, kill)).await;

        let Err(failure) = &result else { return result };
        match was_timeout {
            Some(true) => return Err(timed_out(agent, timeout_ms, failure)),
            // The caller has killed the agent.
            Some(false) => return result,
            None => {}
        }

        // Repeating a rejected login could lock the device's account.
        if failure.code == Some(crm_fencer::LOGIN_REJECTED) {
            return result;
        }
        if attempt == tries {
            info!(
                "Attempted to execute agent {agent} ({action}) the maximum number of times \
                 ({tries}) for {}",
                device.id
            );
            return result;
        }

        attempt += 1;
        info!("Attempt {attempt} to execute {agent} ({action}) for {}", device.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rejects_invalid_names_and_missing_agents() {
        for (agent, expected) in [
            ("../bin/sh", "not a valid"),
            ("sh", "not a valid"),
            ("fence_/x", "not a valid"),
            ("fence_nothing_of_the_kind", "not installed"),
        ] {
            let (_kill, killed) = oneshot::channel();
            let error = run(agent, vec![], &[], killed).await.unwrap_err();
            assert!(error.reason.contains(expected), "{agent}: {error:?}");
        }
    }

    /// The reason is part of the fencing history, which all users can read.
    #[tokio::test]
    async fn the_reason_of_a_failure_has_no_secrets() {
        let directory = tempfile::tempdir().unwrap();
        let agent = directory.path().join("agent");
        let script = "#!/bin/sh\necho trying >&2\necho login with sesame failed >&2\nexit 1\n";
        std::fs::write(&agent, script).unwrap();
        let (_kill, killed) = oneshot::channel();
        let mut command = Command::new("/bin/sh");
        command.arg(&agent);
        let options = vec![("action".to_owned(), "off".to_owned())];
        let error = call("fence_x", command, options, &["sesame".to_owned()], killed).await;
        assert_eq!(error.unwrap_err().reason, "login with *** failed");
    }

    /// Runs a shell script as an agent.
    async fn run_script(
        agent: &str,
        script: &str,
        devices: Option<&str>,
    ) -> Result<String, AgentFailure> {
        let mut settings = Environment::default();
        settings.read("SBD_DEVICE=\"/dev/a;/dev/b;\"");
        let mut command = Command::new("/bin/sh");
        command.args(["-c", script]);
        let mut options =
            Vec::from_iter(devices.map(|disks| ("devices".to_owned(), disks.to_owned())));
        prepare(agent, &mut command, &mut options, &settings);
        let (_kill, killed) = oneshot::channel();
        call(agent, command, options, &["sesame".to_owned()], killed).await
    }

    #[tokio::test]
    async fn agents_get_the_environment_of_pacemakers_fencer() {
        let output =
            run_script("fence_x", "echo $PCMK_service $LC_ALL $SBD_DEVICE; cat", None).await;
        assert_eq!(output.unwrap().trim(), "pacemaker-fenced C /dev/a;/dev/b;");
    }

    #[tokio::test]
    async fn fence_sbd_gets_the_disks_of_the_node_unless_it_has_its_own() {
        for (own, expected) in [(None, "devices=/dev/a,/dev/b"), (Some("/dev/c"), "devices=/dev/c")]
        {
            assert_eq!(run_script("fence_sbd", "cat", own).await.unwrap().trim(), expected);
        }
    }

    #[tokio::test]
    async fn timeout_error_includes_the_agents_last_output() {
        let killed =
            run_script("fence_x", "echo busy for sesame >&2; kill -9 $$", None).await.unwrap_err();
        let reason = timed_out("fence_x", 5, &killed).reason;
        assert_eq!(reason, "fence_x did not respond within 5 ms: busy for ***");
    }

    #[tokio::test]
    async fn an_ended_bmc_agent_may_log_out_but_does_not_succeed() {
        let directory = tempfile::tempdir().unwrap();
        let session = directory.path().join("session");
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "trap 'rm session; exit 0' TERM; : >session; sleep 600 & wait"]);
        command.current_dir(directory.path());

        let (kill, killed) = oneshot::channel();
        let end = async {
            while !session.exists() {
                sleep(Duration::from_millis(5)).await;
            }
            kill.send(()).unwrap();
        };
        let (result, ()) = tokio::join!(call("fence_ipmilan", command, vec![], &[], killed), end);

        assert!(result.unwrap_err().reason.contains(KILLED));
        assert!(!session.exists());
    }

    #[test]
    fn a_monitor_gets_no_cluster_parameters_and_the_configured_action() {
        let params = [
            ("ip", "x"),
            ("pcmk_host_list", "n1"),
            ("pcmk_monitor_action", "metadata"),
            ("CRM_meta_timeout", "1"),
        ];
        let operation = Operation {
            resource: "d".to_owned(),
            action: "monitor".to_owned(),
            interval_ms: 10_000,
            timeout_ms: 1000,
            start_delay_ms: 0,
            agent: crm_executor::Agent {
                class: "stonith".to_owned(),
                provider: None,
                name: "fence_x".to_owned(),
            },
            params: params.map(|(n, v)| (n.to_owned(), v.to_owned())).to_vec(),
            tag: String::new(),
        };
        let options = device(&operation).options("monitor", None, None);
        let pair = |n: &str, v: &str| (n.to_owned(), v.to_owned());
        assert_eq!(options, [pair("action", "metadata"), pair("ip", "x")]);
    }
}
