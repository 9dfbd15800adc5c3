//! Asks the fence devices from this machine whether hosts are powered. That needs neither quorum nor started devices.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cib_model::FenceAgent;
use crm_fencer::{
    AgentFailure, Configuration, Device, HostCheck, LOGIN_REJECTED, Reading, STATUS_OFF,
};

use super::{command, failure_reason, input};
use crate::{child, secrets};

/// As in the daemon. An agent in Python starts slowly on a host that has just booted.
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);
/// Before a call is repeated. The daemon's own check may have had a BMC's only session.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The readings by node and device. A device that has no power state for a node is left out there.
pub type Readings = BTreeMap<String, BTreeMap<String, Reading>>;

/// Asks all devices side by side. `timeout` is for one call of a device that sets no timeout of its own.
pub fn read(config: &Configuration, local: &str, nodes: &[String], timeout: Duration) -> Readings {
    let mut readings = Readings::new();
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for device in config.devices.values() {
            let thread = scope.spawn(move || read_device(config, device, local, nodes, timeout));
            threads.push((&device.id, thread));
        }

        for (id, thread) in threads {
            let found = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            for (node, reading) in found {
                readings.entry(node.clone()).or_default().insert(id.clone(), reading);
            }
        }
    });
    readings
}

/// Asks for one node after the other, because many devices allow only one session.
fn read_device<'a>(
    config: &Configuration,
    device: &Device,
    local: &str,
    nodes: &'a [String],
    timeout: Duration,
) -> Vec<(&'a String, Reading)> {
    let agent = metadata(&device.agent);
    let agent = agent.as_ref();
    let ask = |action: &str, node: Option<&str>| call(device, agent, action, node, timeout);

    let mut nodes = Vec::from_iter(nodes);
    nodes.retain(|node| config.should_read(device, agent, local, node));

    // A hypervisor may read a machine that it does not have as off.
    if !nodes.is_empty()
        && device.host_check(agent) == HostCheck::DynamicList
        && let Ok(output) = ask("list", None)
    {
        nodes.retain(|node| device.is_listing(&output, node));
    }

    let mut readings = Vec::new();
    for node in nodes {
        readings.push((node, Reading::of_status(ask("status", Some(node)))));
    }
    readings
}

fn metadata(agent: &str) -> Option<FenceAgent> {
    let mut command = command(agent).ok()?;
    let done = child::run(&mut command, "action=metadata\n", Some(METADATA_TIMEOUT)).ok()?;
    FenceAgent::from_metadata(&done.stdout)
}

/// Runs a read-only action. As in a fence, its attempts share one timeout.
fn call(
    device: &Device,
    agent: Option<&FenceAgent>,
    action: &str,
    node: Option<&str>,
    default_timeout: Duration,
) -> Result<String, AgentFailure> {
    let options = device.options(action, node, agent);
    let options = secrets::fill_in(&device.id, options).map_err(|error| error.text)?;
    let timeout = device.timeout_ms(action).map_or(default_timeout, Duration::from_millis);
    let deadline = Instant::now() + timeout;

    let mut attempts_left = device.tries(action);
    loop {
        let time_left = deadline.saturating_duration_since(Instant::now());
        let mut command = command(&device.agent).map_err(|error| error.text)?;
        let done = child::run(&mut command, &input(&options), Some(time_left))
            .map_err(|error| error.to_string())?;
        if done.succeeded() {
            return Ok(done.stdout);
        }
        if done.status.is_none() {
            return Err(format!("no answer within {} s", timeout.as_secs()).into());
        }

        // Repeating a rejected login could lock the account.
        let failure = AgentFailure { code: done.code(), ..failure_reason(&done).to_owned().into() };
        let is_final = matches!(failure.code, Some(STATUS_OFF | LOGIN_REJECTED));
        attempts_left -= 1;
        if is_final || attempts_left == 0 || Instant::now() + RETRY_PAUSE >= deadline {
            return Err(failure);
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}
