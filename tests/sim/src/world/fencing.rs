//! The simulated fence devices. Those here act within a fraction of a second; [`bmc`](super::bmc) has real BMCs.

use crm_api::EventKind;
use crm_node::{AgentFailure, Input};
use membership_base::NodeId;
use std::time::Duration;

use super::bmc::BmcAgent;
use super::remote_host::FAR;
use super::{What, World, watchdog};

/// The effect of a fence agent that was killed after its timeout: it may or may not have cut the
/// power.
const HUNG: &str = "hung";

/// The effect of a fence agent that was killed while it was reading a state.
const KILLED: &str = "killed";

/// The maximum time that a node takes to announce its name.
const TELLS_NAME: Duration = Duration::from_millis(10);

/// The fence agent's metadata.
const METADATA: &str = "<resource-agent name=\"fence_sim\"><actions><action name=\"on\"/>\
    <action name=\"off\"/><action name=\"reboot\"/><action name=\"status\"/></actions>\
    </resource-agent>";

/// An agent that only unfences: it gives hosts access to shared storage.
pub(super) const FABRIC: &str = "fence_fabric";

const FABRIC_METADATA: &str = "<resource-agent name=\"fence_fabric\"><actions>\
    <action name=\"on\" on_target=\"1\" automatic=\"1\"/></actions></resource-agent>";

impl World {
    /// Runs [`FABRIC`]. Each host unfences itself.
    pub(super) fn run_fabric_agent(
        &mut self,
        id: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        options: &[(String, String)],
    ) {
        let get = |name: &str| options.iter().find(|o| o.0 == name).map(|o| o.1.clone());
        let action = get("action").unwrap_or_default();
        let own = get("nodename").is_some_and(|name| name == self.names[&id]);
        self.trace(|| format!("{id} runs {FABRIC}: {action}"));
        self.checker.require(action == "metadata" || (action == "on" && own), || {
            format!("unfencing: node {id} runs {FABRIC} for {options:?}")
        });
        self.after(
            10,
            500,
            What::Unfenced { host: id, incarnation, run, asked: action == "metadata" },
        );
    }

    pub(super) fn fabric_done(&mut self, id: NodeId, run: crm_fencer::RunId, asked: bool) {
        if asked {
            let result = Ok(FABRIC_METADATA.to_owned());
            return self.input(id, Input::FenceAgentFinished { run, result });
        }
        let fails = self.rng.chance(self.faults.agents_fail_per_mille);
        self.host(id).unfenced |= !fails;
        let result =
            if fails { Err("the fabric is busy".to_owned().into()) } else { Ok(String::new()) };
        self.input(id, Input::FenceAgentFinished { run, result });
    }

    /// Runs a fence agent, which is killed after its timeout.
    pub(super) fn run_fence_agent(
        &mut self,
        id: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        options: &[(String, String)],
        timeout_ms: u64,
    ) {
        let get = |name: &str| {
            options.iter().find(|o| o.0 == name).map(|o| o.1.clone()).unwrap_or_default()
        };
        let (action, name) = (get("action"), get("nodename"));
        // `monitor` checks the device itself, which does not belong to a single node.
        if matches!(action.as_str(), "metadata" | "monitor") {
            let (host, target) = (id, NodeId(0));
            return self.schedule(
                self.now,
                What::PowerSwitched { host, incarnation, run, action, target },
            );
        }
        if name == FAR {
            return self.fence_far((id, incarnation), run, action);
        }
        let target = self.names.iter().find(|(_, n)| **n == name).map(|(id, _)| *id);
        let target = match (target.unwrap_or_default(), self.faults.swapped_bmcs) {
            (named, Some([one, other] | [other, one])) if named == one => other,
            (named, _) => named,
        };
        self.trace(|| format!("{id} runs the fence agent: {action} {name}"));
        if action != "status" {
            self.tell_fence(id, target, &action);
        }
        if self.workload.bmc_agent().is_some() && self.hosts.contains_key(&target) {
            let delay = Duration::from_secs(get("delay").parse().unwrap_or(0));
            let timeout = Duration::from_millis(timeout_ms);
            return self.call_bmc((id, incarnation, run), action, target, delay, timeout);
        }

        let slow = self.faults.slow_bmc_ms;
        let is_bmc = !self.workload.has_disks();
        let moody = is_bmc && self.faults.moody_bmcs.contains(&target) && action != "status";
        if moody && self.rng.chance(300) {
            self.trace(|| format!("the device of {target} hangs"));
            let hung =
                What::PowerSwitched { host: id, incarnation, run, action: HUNG.to_owned(), target };
            return self.after(timeout_ms, timeout_ms, hung);
        }
        let switched = What::PowerSwitched { host: id, incarnation, run, action, target };
        self.after(20 + slow, 400 + slow, switched);
    }

    /// A killed agent takes a moment to exit. Its later result is ignored.
    pub(super) fn kill_fence_agent(
        &mut self,
        id: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
    ) {
        self.end_bmc_call(id, incarnation, run);
        let (action, target) = (KILLED.to_owned(), NodeId(0));
        self.after(0, 1500, What::PowerSwitched { host: id, incarnation, run, action, target });
    }

    /// Checks a fence that a DC has ordered. A node that only went missing gets a grace period, unless it
    /// lost power at about that time. With failing agents, a node may also be fenced because of a failed
    /// stop.
    pub(super) fn check_grace_period(&mut self, by: NodeId, target: NodeId) {
        let Some(host) = self.hosts.get(&target) else { return };
        let bad = self.faults.agents_fail_per_mille + self.faults.agents_hang_per_mille > 0;
        let daemon = self.hosts[&by].daemon.as_ref().filter(|_| host.daemon.is_some() && !bad);
        let since = daemon.and_then(|daemon| daemon.absences.since(target));
        let noticed = Duration::from_secs(2) + self.network.tolerated;
        // A witness can delay the view, so a host may have been off for longer by then.
        let was_off = |since| host.powered_at.is_some_and(|at| at > since);
        let is_cut = |since| host.cut_at.is_some_and(|at| at + noticed > since) || was_off(since);
        let Some(since) = since.filter(|since| !is_cut(*since)) else { return };
        // Until verification has noticed a false "off", the built-in agent makes it true.
        let has_lied = host.bmc.lied_at.is_some_and(|at| at >= since);
        if has_lied && self.workload.bmc_agent() == Some(BmcAgent::BuiltIn) {
            return;
        }

        let waited = self.now.since(since);
        // A node without a configured name counts as absent until it has announced its name, and absences
        // accumulate.
        let nameless = if self.network.unnamed { TELLS_NAME } else { Duration::ZERO };
        self.checker.require(waited + nameless >= self.grace_period(), || {
            format!(
                "invariant 8: node {by} has node {target} fenced {} ms after it went missing, and it \
                 is up",
                waited.as_millis()
            )
        });
    }

    /// Checks a fence-readiness report: a device that has always worked must have no problems.
    pub(super) fn check_readiness(&mut self, by: NodeId, event: &EventKind) {
        let EventKind::Readiness(readiness) = event else { return };
        // The script for reservations compares readiness with the disk, and a swapped device does not work.
        if self.workload.reservations || self.faults.swapped_bmcs.is_some() {
            return;
        }
        // Without a monitor, as in maintenance, the device's reading is the first sign that the host is off.
        let is_true_reading = |problem: &crm_fencer::Problem| {
            self.is_far_off() && problem.reason == format!("it reads {} as off", readiness.node)
        };
        if readiness.node == self.workload.far_name()
            && readiness.problems.iter().all(is_true_reading)
        {
            return;
        }
        // Neither of two nodes has a majority, so their watchdogs prove nothing.
        let is_about_watchdog = |problem: &crm_fencer::Problem| {
            problem.device.as_deref() == Some(cib_model::WATCHDOG_DEVICE)
        };
        if self.rules.two_node && readiness.problems.iter().all(is_about_watchdog) {
            return;
        }
        let has_failed = |node: &String| {
            let mut failed = self.once_dead_bmcs.iter();
            failed.any(|id| self.names[id] == *node) || self.had_namesake(node)
        };
        // A BMC fails for all nodes, a disk only for the node that has lost its path to it.
        let mut users = readiness.problems.iter().flat_map(|problem| &problem.members);
        let is_right = match self.workload.has_disks() {
            true => users.all(has_failed),
            false => has_failed(&readiness.node),
        };
        self.checker.require(is_right, || {
            format!("fence readiness: node {by} reports a device that works: {readiness}")
        });
    }

    /// Cuts the power if the BMC works. The agent still has to verify the state, power the host on again and
    /// report; until then the cluster does not know of the fence, although the target may already be booting.
    pub(super) fn power_switched(
        &mut self,
        id: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        action: String,
        target: NodeId,
    ) {
        if !self.alive(id, incarnation) {
            return;
        }
        if action == "metadata" {
            let metadata = self.bmc_metadata().unwrap_or_else(|| METADATA.to_owned());
            return self.input(id, Input::FenceAgentFinished { run, result: Ok(metadata) });
        }
        if action == "monitor" {
            return self.input(id, Input::FenceAgentFinished { run, result: Ok(String::new()) });
        }
        if action == KILLED {
            let result = Err("it was ended".to_owned().into());
            return self.input(id, Input::FenceAgentFinished { run, result });
        }
        if action == HUNG {
            if self.rng.chance(500) {
                self.cut_power(target);
            }
            let result = Err("it took too long".to_owned().into());
            return self.input(id, Input::FenceAgentFinished { run, result });
        }
        if self.workload.has_disks() {
            return self.send_by_disk(id, incarnation, run, action, target);
        }
        let fails = self.workload.has_watchdogs()
            && !self.calm
            && action != "status"
            && self.rng.chance(watchdog::DEVICES_FAIL_PER_MILLE);
        if fails || self.faults.dead_bmcs.contains(&target) || target == NodeId(0) {
            let result = Err("the BMC does not answer".to_owned().into());
            if action != "status" {
                self.tell_fenced(target, None);
            }
            self.input(id, Input::FenceAgentFinished { run, result });
            return;
        }
        if action == "status" {
            let off =
                AgentFailure { code: Some(2), ..AgentFailure::from("Status: OFF".to_owned()) };
            let result = if self.hosts[&target].power { Ok(String::new()) } else { Err(off) };
            return self.input(id, Input::FenceAgentFinished { run, result });
        }
        if matches!(action.as_str(), "off" | "reboot") {
            self.counts[2] += 1;
            let moody = self.faults.moody_bmcs.contains(&target);
            if self.faults.agents_fail_per_mille == 0 && !moody {
                self.checker.power_cut(target);
            }
            if self.faults.lying_bmcs.contains(&target) {
                self.trace(|| format!("the device of {target} does nothing"));
                self.checker.fence_claimed(target);
            } else {
                self.cut_power(target);
            }
            if moody && self.rng.chance(500) {
                self.trace(|| format!("the device of {target} says that it has failed"));
                let result = Err("the BMC has hung up".to_owned().into());
                return self.input(id, Input::FenceAgentFinished { run, result });
            }
        }
        let slow = self.faults.slow_bmc_ms;
        self.after(
            10 + slow,
            300 + slow,
            What::FenceDone { host: id, incarnation, run, action, target },
        );
    }

    /// A device has powered a host on.
    pub(super) fn boot_soon(&mut self, id: NodeId) {
        let (low, high) = if self.faults.fast_boots { (50, 300) } else { (500, 3000) };
        let delay = self.rng.between(super::ms(low), super::ms(high));

        // A host that has power ignores the command.
        if !self.hosts[&id].power {
            self.schedule(self.now + delay, What::Boot(id));
        }
    }

    pub(super) fn fence_done(
        &mut self,
        id: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        action: &str,
        target: NodeId,
    ) {
        // An agent that was lost with its host does not switch the power on again.
        if !self.alive(id, incarnation) {
            return;
        }
        self.tell_fenced(target, Some(action));
        if matches!(action, "off" | "reboot") {
            self.check_message(target);
            self.checker.fenced(target);
        }
        if matches!(action, "on" | "reboot") && self.hosts.contains_key(&target) {
            self.boot_soon(target);
        }
        self.input(id, Input::FenceAgentFinished { run, result: Ok(String::new()) });
    }
}
