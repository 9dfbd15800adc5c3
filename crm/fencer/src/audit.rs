//! Static audit of the fencing configuration: checks that every node can be fenced.
//!
//! Each check is a rule in the table of `admin/base`. Properties that require contacting a device, such as a
//! correct password, are checked by device verification instead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::FenceAgent;
use common_text::command;
use crm_service::{Class, Code, Finding, Remedy};
use membership_base::Rng;

use crate::agent::SBD;
use crate::device::{Configuration, Device};
use crate::failure_domains::{Cause, address, network_of, single_failures};
use crate::targets::SharedTarget;

/// The time to allow for a power-off that no drill has measured: the stock agents wait 5 s for the login and 20 s
/// for the power to drop. It is also the default of `fencing-race-margin`.
const SLOW_POWER_OFF: Duration = Duration::from_secs(25);
/// Two nodes do not notice a split at exactly the same time.
const MARGIN_MIN: Duration = Duration::from_secs(3);

/// A node of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Host {
    pub name: String,
    /// One address per link.
    pub addresses: Vec<String>,
}

/// Cluster properties that the audit needs besides the fence devices.
#[derive(Clone, Debug, Default)]
pub struct Site {
    pub nodes: Vec<Host>,
    /// The names of the remote nodes.
    pub remote_nodes: Vec<String>,
    /// Those of them that need a device, because they are no guests.
    pub remote_hosts: Vec<String>,
    /// Whether one of two nodes has quorum without the other one (`two_node`).
    pub two_node: bool,
    /// Whether nodes wait for all others when they start (`wait_for_all`).
    pub wait_for_all: bool,
    /// `fencing-enabled`.
    pub enabled: bool,
    /// `fencing-timeout`.
    pub timeout: Duration,
    /// `priority-fencing-delay`, if it is set.
    pub priority_delay: Option<Duration>,
    /// Whether any resource has a `priority`.
    pub has_priorities: bool,
    /// `fencing-race-margin`.
    pub race_margin: Duration,
    /// By node, the time until the fence of its last passed drill was confirmed.
    pub drilled: BTreeMap<String, Duration>,
    /// The nodes whose watchdog the cluster relies on, although no drill has let it expire.
    pub untested_watchdogs: Vec<String>,
    /// The fence agents that are not installed. Their devices are no alternative to others.
    pub missing_agents: BTreeSet<String>,
    /// Addresses provided by cluster resources, as (resource, address).
    pub served: Vec<(String, String)>,
}

/// What the checks judge. They assume that fencing is enabled.
pub struct Audit {
    pub config: Configuration,
    /// The metadata that is available, by the agent's name.
    pub agents: BTreeMap<String, FenceAgent>,
    pub site: Site,
}

/// A node cannot be fenced, or cannot be fenced safely.
fn unsafe_fencing(what: String, why: impl Into<String>) -> Finding {
    Finding::new(Class::Unsafe, what).because(why).with_code(Code::FencingUnsafe)
}

/// Fencing depends on something else that may fail.
fn fragile(what: String, why: impl Into<String>) -> Finding {
    Finding::new(Class::Doubtful, what).because(why).with_code(Code::FencingFragile)
}

/// How virtual machines get a fence that does not need their hypervisor. A watchdog is none, because it stops while
/// its machine is paused.
pub fn remedy_for_hypervisor_loss() -> Remedy {
    Remedy::repair(
        "add a fencing level with a shared disk (fence_scsi), or let the platform restart the machine on another \
         hypervisor",
    )
}

/// A drill is one sample of a healthy host, so allow half as much again.
fn margin_for(power_off: Duration) -> Duration {
    power_off + power_off / 2
}

impl SharedTarget {
    pub fn finding(&self) -> Finding {
        let why = format!("{}, so resources would run twice", self.consequence());
        let finding = unsafe_fencing(self.to_string(), why).with_repair(SharedTarget::REMEDY);
        Finding { class: Class::Impossible, ..finding }
    }
}

impl Audit {
    /// Assumes that a device that must be queried for its targets covers the node.
    fn ways(&self, target: &str) -> Vec<Vec<&Device>> {
        self.config.ways(target, &self.agents, |_| true)
    }

    fn serves(&self, device: &Device, member: &str, target: &str) -> bool {
        device.serves(member, target, self.agents.get(&device.agent))
    }

    fn members(&self) -> impl Iterator<Item = &str> {
        self.site.nodes.iter().map(|node| node.name.as_str())
    }

    /// Configuration that is never used.
    pub fn unused(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        for flaw in self.config.flaws() {
            let finding = fragile(flaw, "fencing will not behave as configured");
            found.push(finding.with_repair("correct the configuration, or remove it"));
        }

        // A file has no nodes until a cluster has used it.
        if self.site.nodes.is_empty() {
            return found;
        }
        let remote = self.site.remote_nodes.iter().map(String::as_str);
        let nodes = Vec::from_iter(self.members().chain(remote));
        for device in self.config.devices.values() {
            let mut hosts = device.hosts();
            hosts.retain(|host| !nodes.iter().any(|name| name.eq_ignore_ascii_case(host)));
            if hosts.is_empty() {
                continue;
            }

            let id = &device.id;
            let what = format!("the fence device {id} lists unknown nodes: {}", hosts.join(", "));
            let finding = fragile(what, format!("the nodes are {}", nodes.join(", "))).of(id);
            found
                .push(finding.with_repair("correct pcmk_host_list or pcmk_host_map of the device"));
        }
        found
    }

    /// The nodes that not every other node can fence.
    pub fn survivors(&self) -> Vec<Finding> {
        let targets = self.members().chain(self.site.remote_hosts.iter().map(String::as_str));
        targets.filter_map(|target| Some(self.survivors_of(target)?.on(target))).collect()
    }

    fn survivors_of(&self, target: &str) -> Option<Finding> {
        let cannot_be_fenced = format!("node {target} cannot be fenced");
        let ways = self.ways(target);
        if ways.is_empty() {
            let why = self.config.without_method(target, &self.agents);
            let why = format!("{why}; if the node fails, its resources will not be recovered");
            if let Some(id) = self.config.disabled_for(target) {
                let enable = command!("systole resource enable {}", id);
                return Some(
                    unsafe_fencing(cannot_be_fenced, why)
                        .with_remedy(Remedy::run("run", enable.into())),
                );
            }

            let create = command!("systole stonith create");
            let remedy = Remedy::repair(format!(
                "create a device for it with {create}, or add it to the pcmk_host_list or pcmk_host_map of an \
                 existing device"
            ));
            return Some(unsafe_fencing(cannot_be_fenced, why).with_remedy(remedy.naming(&create)));
        }

        let others = || self.members().filter(|name| *name != target);
        let is_able_alone = |member: &str| {
            ways.iter().any(|way| way.iter().all(|device| self.serves(device, member, target)))
        };
        let unable = Vec::from_iter(others().filter(|member| !is_able_alone(member)));
        if unable.is_empty() {
            return None;
        }

        // Each device of a fencing method may be run by a different member.
        let are_able_together = ways.iter().any(|way| {
            way.iter().all(|device| others().any(|member| self.serves(device, member, target)))
        });
        if !are_able_together {
            let why = "location constraints prevent all other nodes from using its devices, or the devices \
                       work only on the node itself";
            let finding = unsafe_fencing(cannot_be_fenced, why);
            return Some(finding.with_repair("allow other nodes to use the devices"));
        }

        let what = format!("{cannot_be_fenced} if only {} is left", unable.join(" or "));
        let why = "location constraints prevent that node from using a required device";
        let remedy = "remove the constraint, unless the node really cannot reach the device";
        Some(fragile(what, why).with_repair(remedy))
    }

    /// Circular dependencies: no device may depend on a node that must be fenced first.
    pub fn circles(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        for target in self.members() {
            for device in self.ways(target).concat() {
                found.extend(self.on_nodes(device, target));
            }
        }

        for device in self.config.devices.values() {
            let Some(address) = address(device) else { continue };
            let served = self.site.served.iter().find(|(_, served)| served == address);
            let Some((resource, _)) = served else { continue };

            let what =
                format!("the fence device {} and {resource} depend on each other", device.id);
            let why = format!(
                "the device is reached through {address}, which the cluster provides as {resource}: if the \
                 node that runs this resource is lost, recovering the resource requires fencing, and fencing \
                 requires the resource"
            );
            let finding = unsafe_fencing(what, why).of(&device.id);
            found.push(finding.with_repair("use an address that does not depend on the cluster"));
        }
        found
    }

    /// Reports a device for `target` that has the address of a node.
    fn on_nodes(&self, device: &Device, target: &str) -> Vec<Finding> {
        let Some(address) = address(device) else { return Vec::new() };
        let id = &device.id;

        let mut found = Vec::new();
        for Host { name, addresses } in &self.site.nodes {
            if !addresses.iter().any(|own| own == address) {
                continue;
            }
            let finding = if name == target {
                let why = format!(
                    "{address} in the device {id} is the node's own address, which will be unreachable when \
                     the node must be fenced"
                );
                unsafe_fencing(format!("node {target} would have to fence itself"), why)
                    .with_repair("use the address of its BMC, PDU or hypervisor")
            } else {
                let why = format!("{address} in the device {id} is the address of node {name}");
                fragile(format!("node {target} can be fenced only while {name} is up"), why)
                    .with_repair("use a device that does not depend on a cluster node")
            };
            found.push(finding.of(id).on(target));
        }
        found
    }

    /// Devices that ask one hypervisor, and would confirm the fence of a machine that has migrated to another one.
    pub fn lone_hypervisors(&self) -> Vec<Finding> {
        let asks_one_hypervisor =
            |device: &&Device| matches!(&*device.agent, "fence_virsh" | "fence_vbox");

        let mut found = Vec::new();
        for target in self.members() {
            let mut ways = self.ways(target);
            for way in &mut ways {
                way.retain(asks_one_hypervisor);
            }
            let hypervisors =
                BTreeSet::from_iter(ways.iter().flatten().map(|device| address(device)));

            // Without a host list, a device is used only if its hypervisor lists the machine.
            let is_risky = |device: &Device| {
                self.config.is_assigned(&device.id, target)
                    && (device.takes_missing_as_off() || hypervisors.len() > 1)
            };
            let Some(lone) = ways.iter().find(|way| way.len() == 1 && is_risky(way[0])) else {
                continue;
            };

            let id = &lone[0].id;
            let what = format!("the fence device {id} asks only one hypervisor for {target}");
            let why = "it reads a machine that has migrated away as off, and that node's resources would run twice";
            let remedy = "put one device for each hypervisor on the same fencing level, with missing_as_off=1";
            found.push(fragile(what, why).with_repair(remedy).of(id).on(target));
        }
        found
    }

    /// Fencing delays that exceed the timeout.
    pub fn delays(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        for target in self.members() {
            let ways = self.ways(target);
            let Some(first) = ways.first() else { continue };
            let longest = |device: &&Device| device.delay(target, &mut Rng::new(0)).max;
            let own: Duration = first.iter().map(longest).sum();
            let all = own + self.site.priority_delay.unwrap_or_default();
            if all <= self.site.timeout {
                continue;
            }

            let what = format!("fencing of node {target} may be delayed by {} s", all.as_secs());
            let why = format!(
                "pcmk_delay_base, pcmk_delay_max and priority-fencing-delay add up to more than \
                 fencing-timeout ({} s)",
                self.site.timeout.as_secs()
            );
            let remedy = "shorten the delays: they only have to decide which node goes first, and \
                          fencing-race-margin keeps the other one behind it";
            found.push(fragile(what, why).with_repair(remedy).on(target));
        }
        found
    }

    pub fn untested_watchdogs(&self) -> Vec<Finding> {
        let nodes = &self.site.untested_watchdogs;
        let Some(first) = nodes.first() else { return Vec::new() };

        let what = format!("the watchdog has never been tested on {}", nodes.join(", "));
        let why = "some watchdogs accept every command and never fire, and a hung node would then run its \
                   resources twice";
        let remedy =
            Remedy::run("run", command!("systole stonith watchdog drill {}", first).into())
                .followed_by(" on another node, and likewise for each; it restarts that host");
        vec![fragile(what, why).with_remedy(remedy)]
    }

    /// Fence loops and fence races of two nodes.
    pub fn two_nodes(&self) -> Vec<Finding> {
        let [Host { name: a, .. }, Host { name: b, .. }] = &self.site.nodes[..] else {
            return Vec::new();
        };
        if !self.site.two_node {
            return Vec::new();
        }

        let mut found = Vec::new();
        if !self.site.wait_for_all {
            let why = "with two_node and without wait_for_all, a fenced node that restarts without reaching \
                       its peer has quorum and fences the peer";
            let finding =
                unsafe_fencing(format!("nodes {a} and {b} may fence each other in a loop"), why);
            found.push(
                finding.with_repair(
                    "remove 'wait_for_all: 0' from the quorum section of corosync.conf",
                ),
            );
        }
        found.extend(self.race_margin(a, b));
        found
    }

    /// Checks that the node which fences second is off before it sends its own command.
    fn race_margin(&self, a: &str, b: &str) -> Option<Finding> {
        let schedule = |node, requested| self.config.schedule(node, &self.agents, requested);
        let of_a = schedule(a, Duration::ZERO)?;
        let of_b = schedule(b, Duration::ZERO)?;

        // The priority delay applies to either node, or to none if their priorities are equal.
        let mut distance = of_a.distance(&of_b);
        if let Some(delay) = self.site.priority_delay
            && self.site.has_priorities
            && let (Some(late_a), Some(late_b)) = (schedule(a, delay), schedule(b, delay))
        {
            distance = distance.min(late_a.distance(&of_b)).min(late_b.distance(&of_a));
        }
        let margin = distance.max(self.site.race_margin);

        let mut slowest = (Duration::ZERO, String::new());
        for (node, schedule) in [(a, of_a), (b, of_b)] {
            slowest = slowest.max(self.power_off_needs(node, schedule.first.0));
        }
        let (needed, evidence) = slowest;
        if margin >= needed {
            return None;
        }

        let what = format!("nodes {a} and {b} may power each other off (fence race)");
        let why = format!(
            "when they lose contact, both have quorum, and one fences only {} s after the other, but \
             {evidence}",
            margin.as_secs()
        );
        let raise =
            command!("systole property set fencing-race-margin={}s", needed.as_secs_f64().ceil());
        Some(fragile(what, why).with_remedy(Remedy::run("run", raise.into())))
    }

    /// The margin that a node's power-off needs, and the evidence for it. `delay` precedes the command.
    fn power_off_needs(&self, node: &str, delay: Duration) -> (Duration, String) {
        let Some(drilled) = self.site.drilled.get(node) else {
            let evidence = format!(
                "a BMC may need {} s to power its host off, and no drill has measured {node} ({})",
                SLOW_POWER_OFF.as_secs(),
                command!("systole stonith drill {}", node)
            );
            return (SLOW_POWER_OFF, evidence);
        };

        let measured = drilled.saturating_sub(delay);
        let evidence = format!("the drill of {node} needed {:.1} s", measured.as_secs_f64());
        (margin_for(measured), evidence)
    }

    /// The `fencing-race-margin` for the slowest power-off that a drill has measured, in whole seconds.
    pub fn measured_margin(&self) -> Option<Duration> {
        let power_off = |(node, drilled): (&String, &Duration)| {
            let schedule = self.config.schedule(node, &self.agents, Duration::ZERO)?;
            Some(drilled.saturating_sub(schedule.first.0))
        };
        let slowest = self.site.drilled.iter().filter_map(power_off).max()?;
        Some(Duration::from_secs_f64(margin_for(slowest).as_secs_f64().ceil()).max(MARGIN_MIN))
    }

    fn failure_domains(&self) -> BTreeMap<Cause, Vec<&str>> {
        let Site { two_node, missing_agents, .. } = &self.site;
        single_failures(&self.config, &self.agents, missing_agents, self.members(), *two_node)
    }

    /// Single points of failure that leave nodes unfenceable.
    pub fn single_failures(&self) -> Vec<Finding> {
        let causes = self.failure_domains();
        let mut found = Vec::new();
        let mut devices = Vec::new();
        for (cause, nodes) in causes {
            let nodes = nodes.join(", ");
            match cause {
                Cause::Power => found.push(self.power_loss_of(&nodes)),
                Cause::Network(network) => found.push(self.network_failure(&network, &nodes)),
                Cause::Device(device) => devices.push(format!("{nodes} on {device}")),
            }
        }

        if !devices.is_empty() {
            let what = "the failure of a single device is enough to make a node unfenceable";
            let why = format!("these devices have no alternative: {}", devices.join("; "));
            found.push(fragile(what.to_owned(), why).with_remedy(self.fallback_remedy()));
        }
        for finding in &mut found {
            finding.needs_fallback = true;
        }
        found
    }

    /// The one of the [`single_failures`](Audit::single_failures) that is about nodes that lose power.
    pub fn power_loss(&self) -> Option<Finding> {
        let mut causes = self.failure_domains();
        let nodes = causes.remove(&Cause::Power)?;
        (self.site.enabled && self.site.nodes.len() > 1)
            .then(|| self.power_loss_of(&nodes.join(", ")))
    }

    /// Whether the nodes are virtual machines, which can pause.
    fn are_nodes_virtual(&self) -> bool {
        self.config.devices.values().any(|device| device.kind().is_virtual())
    }

    fn power_loss_of(&self, nodes: &str) -> Finding {
        if self.are_nodes_virtual() {
            let why = "a virtual machine cannot be powered off without its hypervisor, so its fence fails";
            let finding =
                fragile(format!("the loss of a hypervisor is not recovered for {nodes}"), why);
            return Finding {
                needs_fallback: true,
                ..finding.with_remedy(remedy_for_hypervisor_loss())
            };
        }

        let why = "a BMC loses power together with its host, and then cannot confirm that the host is off";
        let finding = fragile(format!("a loss of power is not recovered for {nodes}"), why);
        Finding { needs_fallback: true, ..finding.with_remedy(self.fallback_remedy()) }
    }

    /// How this cluster gets a second way to fence its nodes.
    fn fallback_remedy(&self) -> Remedy {
        let enable = command!("systole stonith watchdog enable");
        if self.are_nodes_virtual() {
            Remedy::repair("add a fencing level with a shared disk (fence_scsi)")
        } else if self.config.devices.values().any(|device| SBD.contains(&device.agent.as_str())) {
            Remedy::repair(
                "use three SBD disks on separate arrays, or add a fencing level with BMCs or a switched PDU",
            )
        } else if self.site.two_node {
            let setup = command!("systole quorum device setup HOST");
            let lead = format!(
                "add a second fencing level with a switched PDU; or add a third node or a witness ({setup}), \
                 and then run"
            );
            Remedy::after_repair(&lead, enable.into()).naming(&setup)
        } else if !self.config.without_watchdog.is_empty() {
            let status = command!("systole stonith watchdog status");
            Remedy::repair(format!("repair the watchdogs: see {status}")).naming(&status)
        } else {
            Remedy::run("run", enable.into())
                .followed_by(", or add a second fencing level with a switched PDU")
        }
    }

    fn network_failure(&self, network: &str, nodes: &str) -> Finding {
        let links = || self.site.nodes.iter().filter(|node| !node.addresses.is_empty());
        let shared = links().next().is_some()
            && links().all(|node| {
                node.addresses.iter().all(|own| network_of(own).as_deref() == Some(network))
            });
        let why = match shared {
            true => {
                "this network also carries all cluster traffic, so the failure that requires fencing also \
                 prevents it"
            }
            false => "all of their fence devices are in this network",
        };

        let repair = "reach a second device through another network";
        let remedy = if self.site.two_node || self.are_nodes_virtual() {
            Remedy::repair(repair)
        } else {
            Remedy::run(
                &format!("{repair}, or run"),
                command!("systole stonith watchdog enable").into(),
            )
        };
        let what = format!("if the network {network} fails, these nodes cannot be fenced: {nodes}");
        fragile(what, why).with_remedy(remedy)
    }
}

#[cfg(test)]
mod tests;
