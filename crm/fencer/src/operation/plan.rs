//! Turns the devices that can fence an operation's target into levels of tasks, and chooses their executors.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crm_graph::FenceAction;

use super::{Operation, Phase, is_harmless};
use crate::device::Device;
use crate::steps::{Split, Steps, Task};

impl Operation {
    /// Returns the executors in order: the owner, with the device's retries, then each other member once. A
    /// node never powers itself off, because the agent would die before powering it back on. Members banned
    /// from the device by their location score are excluded.
    pub(super) fn executors_for(
        &self,
        device: &Device,
        action: &str,
        configured_as: &str,
    ) -> VecDeque<String> {
        let target = &self.order.target;
        let may_use_device =
            |node: &String| self.members.contains(node) && !device.banned.contains(node);
        let tries = device.tries(configured_as) as usize;
        let mut executors = VecDeque::new();

        if device.works_on_target_only(action, self.agents.get(&device.agent)) {
            if may_use_device(target) {
                executors.extend(std::iter::repeat_n(target.clone(), tries));
            }
            return executors;
        }

        if self.local != *target && may_use_device(&self.local) {
            executors.extend(std::iter::repeat_n(self.local.clone(), tries));
        }
        for member in &self.members {
            if *member != self.local && member != target && may_use_device(member) {
                executors.push_back(member.clone());
            }
        }
        if is_harmless(action) && may_use_device(target) {
            executors.push_back(target.clone());
        }

        // The target notifies all members, so one listener is enough.
        if device.listens_for_dumps() {
            executors.truncate(1);
        }
        executors
    }

    /// Explains why an action has no executor.
    pub(super) fn no_executor_reason(&self, device: &Device, action: &str) -> String {
        let id = &device.id;
        let target = &self.order.target;
        if device.works_on_target_only(action, self.agents.get(&device.agent)) {
            return format!(
                "'{action}' of {id} must run on node {target} itself, which is not a member or is not \
                 allowed to use the device"
            );
        }
        if self.members.iter().any(|member| member != target) {
            return format!("location constraints prevent all members from using {id}");
        }
        format!(
            "no other node is available to run {id}, and a node that powers itself off cannot power itself \
             on again"
        )
    }

    /// Whether the device has to unfence nodes.
    pub(super) fn must_unfence(&self, device: &str) -> bool {
        let device = &self.config.devices[device];
        device.must_unfence(self.agents.get(&device.agent))
    }

    /// Turns the capable devices into levels of tasks.
    pub(super) fn plan(&mut self) {
        self.phase = Phase::NextTask;
        let target = self.order.target.clone();

        for devices in self.choose_levels() {
            if let Some(text) = self.reason_to_skip(&devices) {
                self.pending_logs.push(text.clone());
                self.record_error(text);
                continue;
            }
            self.levels.push_back(self.steps(&devices));
        }
        self.plan_watchdog();

        // The requested delay applies once, even if the operation is planned again.
        if let Some(first) = self.levels.front_mut().and_then(|level| level.tasks.front_mut()) {
            let delay_ms = self.order.delay_ms.as_mut().map_or(0, std::mem::take);
            first.requested = Duration::from_millis(delay_ms);
        }

        if !self.levels.is_empty() {
            let total_s = self.total().as_secs();
            self.pending_logs.push(format!(
                "Total timeout set to {total_s}s for peer's fencing targeting {target}"
            ));
        }
    }

    /// Why a level with these devices is not tried.
    fn reason_to_skip(&self, devices: &[String]) -> Option<String> {
        let target = &self.order.target;
        for device in devices {
            if let Some(reason) = self.refused.get(device) {
                return Some(format!("{device} is not used for {target}, because {reason}"));
            }
            if self.listens_for_dumps(device)
                && let Some(why) = self.writes_no_dump()
            {
                return Some(format!(
                    "skipping {device}: {target} is not writing a crash dump, because {why}"
                ));
            }
        }
        None
    }

    /// Takes the capable devices, and returns the devices of each level in the order in which they are tried.
    fn choose_levels(&mut self) -> Vec<Vec<String>> {
        let mut capable = Vec::from_iter(std::mem::take(&mut self.capable));

        // Unfencing uses exactly the devices that require it, and all of them have to succeed.
        if self.order.action == FenceAction::On && capable.iter().any(|id| self.must_unfence(id)) {
            capable.retain(|id| self.must_unfence(id));
            return vec![capable];
        }

        if let Some((levels, flaws)) = self.config.usable_levels(&self.order.target, &self.agents) {
            self.errors.extend(flaws);
            return levels.into_iter().map(|level| level.devices).collect();
        }

        // Without a topology, any one device is enough. Those of equal priority stay sorted by id.
        capable.sort_by_key(|id| Reverse(self.config.devices[id].priority()));
        capable.into_iter().map(|id| vec![id]).collect()
    }

    /// The runs of a level.
    pub(super) fn steps(&self, devices: &[String]) -> Steps {
        let action = self.order.action;
        let powers_on_later = |id: &&String| {
            let device = &self.config.devices[*id];
            action == FenceAction::Reboot && device.powers_on_later(self.agents.get(&device.agent))
        };
        let left_off: Vec<String> = devices.iter().filter(powers_on_later).cloned().collect();

        if action == FenceAction::Reboot && devices.len() > 1 {
            return self.split_reboot(devices, left_off);
        }

        // The `off` stands in for the reboot, and uses its settings.
        if let [id] = &left_off[..] {
            let device = &self.config.devices[id];
            let reboot = self.task(id, FenceAction::Reboot, false);
            let configured_ms = device.timeout_ms("reboot").or(device.timeout_ms("off"));
            let timeout_ms = configured_ms.unwrap_or(reboot.timeout_ms);
            let off = Task { action: FenceAction::Off, timeout_ms, ..reboot };
            return Steps::new(devices, [off].into(), left_off);
        }

        let tasks = devices.iter().map(|id| self.task(id, action, false)).collect();
        Steps::new(devices, tasks, left_off)
    }

    /// A node would keep running if its redundant power supplies were cycled one after another.
    fn split_reboot(&self, devices: &[String], left_off: Vec<String>) -> Steps {
        let mut split = Split::new(devices.len());
        let mut tasks: VecDeque<Task> =
            devices.iter().map(|id| self.task(id, FenceAction::Off, false)).collect();

        for id in devices {
            // An unfencing device runs `on` only after the node has rejoined.
            if self.must_unfence(id) || left_off.contains(id) {
                continue;
            }
            let device = &self.config.devices[id];
            match device.stays_off(self.agents.get(&device.agent)) {
                Some(why) => split.stay_off.push((id.clone(), why)),
                None => tasks.push_back(self.task(id, FenceAction::On, true)),
            }
        }
        Steps { split: Some(split), ..Steps::new(devices, tasks, left_off) }
    }

    /// Total timeout of all agent runs, plus 20% for overhead.
    fn total(&self) -> Duration {
        let mut total = Duration::ZERO;
        for task in self.levels.iter().flat_map(|level| &level.tasks) {
            let device = &self.config.devices[&task.device];
            let executors =
                self.executors_for(device, task.action.name(), task.configured_as.name());

            // The attempts of one member share a timeout, and only the first member waits for the delay.
            for index in 0..BTreeSet::from_iter(executors).len() {
                let longest = if index == 0 { task.longest() } else { task.timeout() };
                total = total.saturating_add(longest);
            }
        }
        total.saturating_add(total / 5)
    }

    fn task(&self, device: &str, action: FenceAction, optional: bool) -> Task {
        let config = &self.config.devices[device];
        let action = config.possible(action, self.agents.get(&config.agent));
        let is_delayed = !optional && action.cuts_off() && self.order.delay_ms.is_some();
        let delay = if is_delayed { self.delays.get(device) } else { None };
        Task {
            device: device.to_owned(),
            action,
            configured_as: action,
            timeout_ms: config.timeout_ms(action.name()).unwrap_or(self.order.timeout_ms),
            delay: delay.copied().unwrap_or_default(),
            requested: Duration::ZERO,
            optional,
        }
    }
}
