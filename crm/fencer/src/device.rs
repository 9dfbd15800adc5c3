//! Fence devices and topology levels, as configured in the CIB.
//!
//! Meaning and defaults of the `pcmk_*` parameters: `pacemaker-fenced(7)`, "Special Options
//! Available for Fencing Resources".

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::fence_obstacle;
use cib_model::{
    FenceAgent, FenceDevice, FenceLevel as Level, FenceMonitor, FenceTarget as Target, Fencing,
    WATCHDOG_AGENT,
};
use crm_graph::FenceAction;
use membership_base::Rng;

use crate::agent::{SYSTEM_UUID, built_in_for_bmc, is_bmc_agent};
use crate::kinds::DeviceKind;

/// Maximum number of attempts of one action on one node.
const TRIES_MAX: u32 = 100;

/// The limit for an agent's own delays and timeouts, which keeps their sums far from overflowing.
const AGENT_SECONDS_MAX: f64 = 86_400.0;

/// Passive agents: they succeed once the node reports that it is writing a crash dump.
const LISTENERS: [&str; 2] = ["fence_kdump", "fence_systole_kdump"];

/// Whether this agent only listens for crash dump notifications.
pub fn listens_for_dumps(agent: &str) -> bool {
    LISTENERS.contains(&agent)
}

/// Agent metadata by name. Omits agents that are not installed here or whose metadata is unreadable.
pub(crate) type Agents = BTreeMap<String, FenceAgent>;

/// How to determine whether a device can fence a node (`pcmk_host_check`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostCheck {
    /// Query the device with `list`.
    DynamicList,
    /// Query the device with `status`.
    Status,
    /// Use `pcmk_host_list` and `pcmk_host_map`.
    StaticList,
    /// Assume that the device can fence every node.
    None,
}

/// One fence device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// The resource's id.
    pub id: String,
    pub agent: String,
    /// The resolved parameters.
    pub params: BTreeMap<String, String>,
    /// Whether the device is configured to unfence nodes.
    pub unfences: bool,
    /// Nodes that may not use the device.
    pub banned: BTreeSet<String>,
}

/// A device's delay before fencing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Delay {
    pub(crate) base: Duration,
    pub(crate) max: Duration,
    /// The effective delay, between the two bounds.
    pub(crate) drawn: Duration,
}

/// All devices and levels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// By id.
    pub devices: BTreeMap<String, Device>,
    /// The devices that the operator has disabled.
    pub disabled: Vec<Device>,
    /// See [`Fencing::monitors`].
    pub monitors: BTreeMap<String, FenceMonitor>,
    /// See [`Fencing::unused_watchdogs`].
    pub unused_watchdogs: Vec<String>,
    /// The nodes for which a watchdog device would fail, each with the reason. The CIB does not have this.
    pub without_watchdog: BTreeMap<String, String>,
    /// In the order of the CIB.
    pub levels: Vec<Level>,
    /// Permanent node attributes, for levels by attribute: (node, name) to value.
    pub node_attributes: BTreeMap<(String, String), String>,
}

impl From<Fencing> for Configuration {
    fn from(fencing: Fencing) -> Configuration {
        let device = |FenceDevice { id, agent, params, unfences, banned }| Device {
            id,
            agent,
            params,
            unfences,
            banned,
        };
        let devices = fencing.devices.into_iter().map(device);
        Configuration {
            devices: devices.map(|device| (device.id.clone(), device)).collect(),
            disabled: fencing.disabled.into_iter().map(device).collect(),
            monitors: fencing.monitors,
            unused_watchdogs: fencing.unused_watchdogs,
            without_watchdog: BTreeMap::new(),
            levels: fencing.levels,
            node_attributes: fencing.node_attributes,
        }
    }
}

impl Configuration {
    /// The levels for `target`, lowest first; `None` if the topology does not cover it. Levels that name the
    /// node take precedence over all others, of which only the first matching target applies. Elements with
    /// the same target and index form one level, and all of their devices must succeed.
    pub fn levels_for(&self, target: &str) -> Option<Vec<Level>> {
        let matching = || self.levels.iter().filter(|level| self.matches_target(level, target));
        let is_by_name = |level: &Level| matches!(level.target, Target::Name(_));
        let chosen = matching().find(|level| is_by_name(level)).or_else(|| matching().next())?;

        let mut levels: BTreeMap<u32, Level> = BTreeMap::new();
        for level in matching() {
            // Names may differ in case, and still mean the same node.
            let has_same_target =
                level.target == chosen.target || (is_by_name(level) && is_by_name(chosen));
            if !has_same_target {
                continue;
            }

            let merged = levels
                .entry(level.index)
                .or_insert_with(|| Level { devices: Vec::new(), ..level.clone() });
            for device in &level.devices {
                if !merged.devices.contains(device) {
                    merged.devices.push(device.clone());
                }
            }
        }
        Some(levels.into_values().collect())
    }

    /// The levels that can fence `target`, and the reasons for skipping the others. A device that does not
    /// cover the node would power off a different node and report success.
    pub(crate) fn usable_levels(
        &self,
        target: &str,
        agents: &Agents,
    ) -> Option<(Vec<Level>, Vec<String>)> {
        let mut usable = Vec::new();
        let mut flaws = Vec::new();
        for level in self.levels_for(target)? {
            match self.flaw_of(&level).or_else(|| self.flaw_for(&level, target, agents)) {
                Some(flaw) => flaws.push(flaw),
                None => usable.push(level),
            }
        }
        Some((usable, flaws))
    }

    /// Returns the reason if a level has a device that does not cover `target`.
    fn flaw_for(&self, level: &Level, target: &str, agents: &Agents) -> Option<String> {
        let excludes =
            |device: &&Device| device.covers(target, agents.get(&device.agent)) == Some(false);
        let mut devices = level.devices.iter().filter_map(|id| self.devices.get(id));
        let device = &devices.find(excludes)?.id;
        Some(format!(
            "fencing level {} is not used for node {target}: the device {device} cannot fence that \
             node according to its pcmk_host_list or pcmk_host_map",
            level.index
        ))
    }

    /// Lists configuration errors, so that the operator learns of them before fencing is needed.
    pub fn flaws(&self) -> Vec<String> {
        let levels = self.levels.iter().filter_map(|level| self.flaw_of(level));
        let devices = self.devices.values().filter_map(Device::flaw);
        let watchdogs = self.unused_watchdogs.iter().map(|id| {
            format!(
                "the fence device {id} is not used: watchdogs only count as fencing if the cluster \
                 option fencing-watchdog-timeout is set"
            )
        });
        levels.chain(devices).chain(watchdogs).collect()
    }

    /// Returns the reason if a level is unusable.
    pub(crate) fn flaw_of(&self, level: &Level) -> Option<String> {
        let missing = level.devices.iter().find(|id| !self.devices.contains_key(*id))?;
        let target = match &level.target {
            Target::Name(name) => format!("node {name}"),
            Target::Pattern(pattern) => format!("nodes matching '{pattern}'"),
            Target::Attribute(name, value) => format!("nodes with {name}={value}"),
        };
        Some(format!(
            "fencing level {} of {target} is not used: the fence device {missing} does not exist or is \
             stopped",
            level.index
        ))
    }

    fn matches_target(&self, level: &Level, target: &str) -> bool {
        match &level.target {
            Target::Name(name) => name.eq_ignore_ascii_case(target),
            Target::Pattern(pattern) => pattern.matches(target),
            Target::Attribute(name, value) => {
                self.node_attributes.get(&(target.to_owned(), name.clone())) == Some(value)
            }
        }
    }
}

impl Device {
    pub(crate) fn kind(&self) -> DeviceKind {
        match DeviceKind::of_agent(&self.agent) {
            DeviceKind::Unknown if self.unfences => DeviceKind::Storage,
            kind => kind,
        }
    }

    /// Whether a node that it has fenced cannot be running.
    pub fn ends_node(&self) -> bool {
        matches!(
            self.kind(),
            DeviceKind::Bmc
                | DeviceKind::Controller
                | DeviceKind::Outlet
                | DeviceKind::Hypervisor
                | DeviceKind::Cloud
        )
    }

    /// Whether it may rightly read a running node as off, because another device of its kind has that node.
    pub(crate) fn may_lack_node(&self) -> bool {
        self.kind() == DeviceKind::Hypervisor || self.takes_missing_as_off()
    }

    pub(crate) fn takes_missing_as_off(&self) -> bool {
        cib_model::is_true(self.param("missing_as_off").or(self.param("missing-as-off")))
    }

    pub(crate) fn param(&self, name: &str) -> Option<&str> {
        self.params.get(name).map(String::as_str)
    }

    /// The action passed to the agent in place of `action`. Legacy configurations set the agent parameter
    /// `action=off` to keep nodes off; other values are ignored because they could be mistaken for successful
    /// fencing.
    fn renamed(&self, action: &str) -> Option<&str> {
        if let Some(replacement) = self.param(&format!("pcmk_{action}_action")) {
            return Some(replacement);
        }
        let stays_off = action == "reboot" && self.param("action") == Some("off");
        stays_off.then_some("off")
    }

    /// Whether it switches the power off, and on again, in two separate operations.
    pub fn can_leave_off(&self, agent: &FenceAgent) -> bool {
        let is_plain = |action: &&str| {
            agent.has(action) && self.renamed(action).is_none_or(|own| own == *action)
        };
        self.may_switch_power()
            && !self.must_unfence(Some(agent))
            && self.renamed("reboot").is_none_or(|own| own == "reboot")
            && ["off", "on"].iter().all(is_plain)
    }

    /// The pairs of `pcmk_host_map`: node name and the device's name for that node.
    fn host_map(&self) -> Vec<(String, String)> {
        host_pairs(self.param("pcmk_host_map").unwrap_or_default())
    }

    fn host_list(&self) -> Vec<String> {
        listed_hosts(self.param("pcmk_host_list").unwrap_or_default())
    }

    /// The nodes named in the configuration (`pcmk_host_list`, `pcmk_host_map`), in order.
    pub fn hosts(&self) -> Vec<String> {
        let mut hosts = self.host_list();
        hosts.extend(self.host_map().into_iter().map(|(node, _)| node));
        hosts.sort();
        hosts.dedup();
        hosts
    }

    /// The host check that is configured, or implied by a list or map of hosts.
    fn configured_check(&self) -> Option<HostCheck> {
        match self.param("pcmk_host_check") {
            Some("none") => Some(HostCheck::None),
            Some("static-list") => Some(HostCheck::StaticList),
            Some("dynamic-list") => Some(HostCheck::DynamicList),
            Some("status") => Some(HostCheck::Status),
            _ => ["pcmk_host_list", "pcmk_host_map"]
                .iter()
                .any(|name| self.param(name).is_some())
                .then_some(HostCheck::StaticList),
        }
    }

    /// The effective host check. The default depends on the actions that the agent supports.
    pub fn host_check(&self, agent: Option<&FenceAgent>) -> HostCheck {
        match self.configured_check() {
            Some(check) => check,
            None if agent.is_none_or(|agent| agent.has("list")) => HostCheck::DynamicList,
            None => HostCheck::without_list(agent),
        }
    }

    /// The fallback host check after `list` has failed; `None` if `list` is required.
    pub(crate) fn other_check(&self, agent: Option<&FenceAgent>) -> Option<HostCheck> {
        self.configured_check().is_none().then(|| HostCheck::without_list(agent))
    }

    /// Whether the device can fence `target` according to the configuration alone; `None` if the device must
    /// be queried.
    pub fn covers(&self, target: &str, agent: Option<&FenceAgent>) -> Option<bool> {
        match self.host_check(agent) {
            HostCheck::None => Some(true),
            HostCheck::DynamicList | HostCheck::Status => None,
            HostCheck::StaticList => {
                Some(self.hosts().iter().any(|host| host.eq_ignore_ascii_case(target)))
            }
        }
    }

    /// Whether the device's `list` output contains `target`.
    pub(crate) fn listed_covers(&self, listed: &[String], target: &str) -> bool {
        let port = self.port(target);
        listed.iter().any(|h| *h == port || h.eq_ignore_ascii_case(target))
    }

    /// The node's entry in `pcmk_host_map`.
    pub(crate) fn mapped(&self, target: &str) -> Option<String> {
        let mut pairs = self.host_map().into_iter();
        pairs.find(|(node, _)| node.eq_ignore_ascii_case(target)).map(|(_, port)| port)
    }

    /// The device's name for a node, such as an outlet or a virtual machine.
    fn port(&self, target: &str) -> String {
        self.mapped(target).unwrap_or_else(|| target.to_owned())
    }

    /// Whether this device must unfence nodes before they may run resources.
    pub(crate) fn must_unfence(&self, agent: Option<&FenceAgent>) -> bool {
        self.unfences || agent.is_some_and(|agent| agent.unfences)
    }

    /// Whether only the target itself can run this action. Without agent metadata, this is assumed for
    /// unfencing.
    pub(crate) fn works_on_target_only(&self, action: &str, agent: Option<&FenceAgent>) -> bool {
        let is_unfencing = self.unfences && action == FenceAction::On.name();
        agent.map_or(is_unfencing, |agent| agent.works_on_target_only(action))
    }

    /// See [`listens_for_dumps`].
    pub(crate) fn listens_for_dumps(&self) -> bool {
        listens_for_dumps(&self.agent)
    }

    /// The action to run for `action`: `off` replaces `reboot` if the agent cannot reboot.
    pub(crate) fn possible(&self, action: FenceAction, agent: Option<&FenceAgent>) -> FenceAction {
        let lacks_reboot = agent.is_some_and(|agent| !agent.has("reboot"));
        let is_replaced = self.renamed("reboot").is_some();
        if action == FenceAction::Reboot && lacks_reboot && !is_replaced {
            FenceAction::Off
        } else {
            action
        }
    }

    /// Returns the reason if the device does not power the node back on during a reboot.
    pub(crate) fn stays_off(&self, agent: Option<&FenceAgent>) -> Option<&'static str> {
        if self.renamed("reboot") == Some("off") {
            return Some("the device is configured to stay off");
        }
        let lacks_on = agent.is_some_and(|agent| !agent.has("on"));
        lacks_on.then_some("the agent doesn't support 'on'")
    }

    /// Whether the agent is the built-in one for IPMI or Redfish. A stock agent of the same name replaces it.
    pub(crate) fn has_built_in_bmc_agent(&self, agent: Option<&FenceAgent>) -> bool {
        built_in_for_bmc(&self.agent).is_some() && agent.is_some_and(|agent| agent.has(SYSTEM_UUID))
    }

    /// Whether this is a BMC with any other agent. Such agents send no power-off if the BMC reads "off", and
    /// leave their session open if they are killed.
    pub(crate) fn has_stock_bmc_agent(&self, agent: Option<&FenceAgent>) -> bool {
        is_bmc_agent(&self.agent) && !self.has_built_in_bmc_agent(agent)
    }

    /// Whether a reboot is executed as `off`, with `on` deferred until fencing has completed. This requires
    /// an agent whose reboot is known to be equivalent: a built-in BMC agent with no action override.
    pub(crate) fn powers_on_later(&self, agent: Option<&FenceAgent>) -> bool {
        let is_plain =
            |action: &&str| self.renamed(action).is_none_or(|renamed| renamed == *action);
        self.has_built_in_bmc_agent(agent)
            && ["reboot", "off", "on"].iter().all(is_plain)
            && !self.param("method").is_some_and(|method| method.eq_ignore_ascii_case("cycle"))
            && !self.must_unfence(agent)
    }

    /// The agent's input: the parameters without those meant for the cluster, the action (possibly
    /// renamed by `pcmk_ACTION_action`), and the target.
    pub fn options(
        &self,
        action: &str,
        target: Option<&str>,
        agent: Option<&FenceAgent>,
    ) -> Vec<(String, String)> {
        let renamed = self.renamed(action).unwrap_or(action);
        let mut out = vec![("action".to_owned(), renamed.to_owned())];
        for (name, value) in &self.params {
            if !name.starts_with("pcmk_") && name != "action" {
                out.push((name.clone(), value.clone()));
            }
        }
        if self.agent == "fence_systole_redfish" || self.params.contains_key(fence_obstacle::PIN) {
            out.push((fence_obstacle::DEVICE_ID.to_owned(), self.id.clone()));
        }
        let Some(target) = target else { return out };

        if self.agent == WATCHDOG_AGENT {
            // The cluster itself waits for the node of this name.
            out.retain(|(name, _)| name != "nodename");
            out.push(("nodename".to_owned(), target.to_owned()));
        } else {
            // A configured value has precedence, as in Pacemaker: `fence_pve` takes it as the hypervisor.
            self.default_option(&mut out, "nodename", target);
        }

        let port = self.port(target);
        for name in self.host_arguments(agent) {
            self.default_option(&mut out, name, &port);
        }
        out
    }

    /// The agent's parameters that get the target's port.
    fn host_arguments(&self, agent: Option<&FenceAgent>) -> Vec<&str> {
        match (self.param("pcmk_host_argument"), agent) {
            (Some(argument), _) if argument.eq_ignore_ascii_case("none") => vec![],
            (Some(argument), _) => vec![argument],
            // `plug` and `port` are aliases, and the agent would use the last one.
            (None, _) if self.param("plug").or(self.param("port")).is_some() => vec![],
            (None, Some(agent)) => agent.host_argument.into_iter().collect(),
            (None, None) => vec!["plug", "port"],
        }
    }

    fn default_option(&self, out: &mut Vec<(String, String)>, name: &str, value: &str) {
        if !self.params.contains_key(name) {
            out.push((name.to_owned(), value.to_owned()));
        }
    }

    /// `pcmk_ACTION_timeout` in milliseconds.
    pub fn timeout_ms(&self, action: &str) -> Option<u64> {
        let value = self.param(&format!("pcmk_{action}_timeout"))?;
        interval_ms(value)
    }

    /// Maximum number of attempts (`pcmk_ACTION_retries`, default 2, limited to 100).
    pub fn tries(&self, action: &str) -> u32 {
        self.param(&format!("pcmk_{action}_retries"))
            .and_then(|v| v.parse().ok())
            .unwrap_or(2)
            .clamp(1, TRIES_MAX)
    }

    /// Maximum number of concurrent actions on the device (`pcmk_action_limit`).
    pub(crate) fn action_limit(&self) -> usize {
        match self.param("pcmk_action_limit").and_then(|limit| limit.trim().parse::<i64>().ok()) {
            None | Some(0) => 1,
            Some(limit) => usize::try_from(limit).unwrap_or(usize::MAX),
        }
    }

    fn flaw(&self) -> Option<String> {
        let known = ["none", "static-list", "dynamic-list", "status"];
        let check = self.param("pcmk_host_check").filter(|check| !known.contains(check))?;
        Some(format!(
            "pcmk_host_check={check} of the fence device {} is ignored: use one of {}",
            self.id,
            known.join(", ")
        ))
    }

    /// Devices with a higher priority are tried first.
    pub fn priority(&self) -> i32 {
        self.param("priority").and_then(|v| v.parse().ok()).unwrap_or(0)
    }

    /// The delay before the action: `pcmk_delay_base` (one value, or one per node) plus a random
    /// part. `pcmk_delay_max` limits both together.
    pub(crate) fn delay(&self, target: &str, rng: &mut Rng) -> Delay {
        let base = self.param("pcmk_delay_base").map_or(0, |base| delay_base_ms(base, target));
        let max = self.param("pcmk_delay_max").and_then(interval_ms).filter(|max| *max > 0);
        let max = Duration::from_millis(max.unwrap_or(base));
        let base = Duration::from_millis(base).min(max);
        Delay { base, max, drawn: rng.between(base, max) }
    }

    /// A parameter that the agent reads as a number of seconds, such as `delay`.
    pub(crate) fn agent_seconds(&self, name: &str) -> Option<Duration> {
        let seconds: f64 = self.param(name)?.trim().parse().ok()?;
        Duration::try_from_secs_f64(seconds.min(AGENT_SECONDS_MAX)).ok()
    }
}

/// Extracts the error message, which is the last line of a fence agent's output. Skips the generic hint that
/// stock agents append.
pub fn complaint(output: &str) -> Option<&str> {
    let says = |line: &&str| !line.is_empty() && !line.ends_with("Please use '-h' for usage");
    output.lines().map(str::trim).rfind(says)
}

impl HostCheck {
    fn without_list(agent: Option<&FenceAgent>) -> HostCheck {
        match agent.is_none_or(|agent| agent.has("status")) {
            true => HostCheck::Status,
            false => HostCheck::None,
        }
    }
}

/// Parses pairs such as `node1:1;node2:2,3`. A backslash in front of a character makes it part of
/// the port.
fn host_pairs(text: &str) -> Vec<(String, String)> {
    let mut pairs = Vec::new();
    let mut node = String::new();
    let mut port: Option<String> = None;
    let mut chars = text.chars().chain([';']);
    while let Some(c) = chars.next() {
        match (c, port.as_mut()) {
            ('\\', Some(port)) => port.extend(chars.next()),
            (';' | ' ' | '\t' | '\n', _) => {
                let (node, port) = (std::mem::take(&mut node), port.take().unwrap_or_default());
                if !node.is_empty() && !port.is_empty() {
                    pairs.push((node, port));
                }
            }
            (':' | '=', None) => port = Some(String::new()),
            (c, None) => node.push(c),
            (c, Some(port)) => port.push(c),
        }
    }
    pairs
}

fn delay_base_ms(value: &str, target: &str) -> u64 {
    if !value.contains(':') {
        return interval_ms(value).unwrap_or(0);
    }
    let mut entries = value.split([';', ' ']).filter_map(|e| e.split_once(':'));
    let own = entries.find(|(node, _)| node.trim().eq_ignore_ascii_case(target));
    own.and_then(|(_, delay)| interval_ms(delay.trim())).unwrap_or(0)
}

/// Parses a list of host names as printed by fence agents (`plug,alias` per line) or entered by users.
pub(crate) fn listed_hosts(text: &str) -> Vec<String> {
    let names = text.split([',', ';', ' ', '\t', '\n']).map(str::trim);
    names.filter(|n| !n.is_empty()).map(str::to_owned).collect()
}

fn interval_ms(text: &str) -> Option<u64> {
    u64::try_from(cib_model::text::parse_ms(text)?).ok()
}
