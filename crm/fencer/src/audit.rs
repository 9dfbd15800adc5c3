//! Static audit of the fencing configuration: checks that every node can be fenced.
//!
//! Properties that require contacting a device, such as a correct password, are checked by device
//! verification instead.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::FenceAgent;
use membership_base::Rng;
use serde::Serialize;

use crate::agent::SBD;
use crate::device::{Configuration, Device};
use crate::failure_domains::{Cause, address, network_of, single_failures};
use crate::targets::SharedTarget;

/// The time to allow for a power-off that no drill has measured: the stock agents wait 5 s for the login and 20 s
/// for the power to drop. It is also the default of `fencing-race-margin`.
const SLOW_POWER_OFF: Duration = Duration::from_secs(25);
/// Two nodes do not notice a split at exactly the same time.
const MARGIN_MIN: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// A node cannot be fenced, or cannot be fenced safely.
    Error,
    /// Fencing depends on something else that may fail.
    Warning,
}

/// A problem found by the audit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub severity: Severity,
    /// Summary of the problem.
    pub what: String,
    /// Explanation in terms of the configuration.
    pub why: String,
    /// Suggested fix.
    pub remedy: String,
    /// A second way to fence the nodes would end it.
    #[serde(skip)]
    pub needs_fallback: bool,
}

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
    /// Addresses provided by cluster resources, as (resource, address).
    pub served: Vec<(String, String)>,
}

/// Audits the fencing configuration and returns the findings, most severe first. `agents` holds the available
/// agent metadata by name.
pub fn audit(
    config: &Configuration,
    agents: &BTreeMap<String, FenceAgent>,
    site: &Site,
) -> Vec<Finding> {
    if !site.enabled {
        return vec![Finding {
needs_fallback: false,
            severity: Severity::Error,
            what: "fencing is disabled".to_owned(),
            why: "fencing-enabled is false; a lost node that is still running could write to data that \
                other nodes have taken over"
                .to_owned(),
            remedy: "configure fence devices, then run 'systole property set fencing-enabled=true'"
                .to_owned(),
        }];
    }
    let mut audit = Audit { config, agents, site, found: Vec::new() };
    audit.shared_targets();
    audit.unused();
    audit.survivors();
    audit.circles();
    audit.delays();
    audit.two_nodes();
    audit.untested_watchdogs();
    audit.single_failures();
    audit.found.sort_by_key(|finding| finding.severity);
    audit.found
}

/// The finding of the [`audit`] about nodes whose resources stay down after they lose power.
pub fn power_loss(
    config: &Configuration,
    agents: &BTreeMap<String, FenceAgent>,
    site: &Site,
) -> Option<Finding> {
    let nodes = site.nodes.iter().map(|node| node.name.as_str());
    let nodes = single_failures(config, agents, nodes, site.two_node).remove(&Cause::Power)?;
    (site.enabled && site.nodes.len() > 1).then(|| power_loss_of(&nodes.join(", "), config, site))
}

fn power_loss_of(nodes: &str, config: &Configuration, site: &Site) -> Finding {
    Finding {
        severity: Severity::Warning,
        what: format!("a loss of power is not recovered for {nodes}"),
        why:
            "a BMC loses power together with its host, and then cannot confirm that the host is off"
                .to_owned(),
        remedy: fallback_remedy(config, site).to_owned(),
        needs_fallback: true,
    }
}

/// How this cluster gets a second way to fence its nodes.
fn fallback_remedy(config: &Configuration, site: &Site) -> &'static str {
    if config.devices.values().any(|device| SBD.contains(&device.agent.as_str())) {
        "use three SBD disks on separate arrays, or add a fencing level with BMCs or a switched PDU"
    } else if site.two_node {
        "add a second fencing level with a switched PDU; or add a third node or a witness ('systole quorum \
         device setup HOST'), and then run 'systole stonith watchdog enable'"
    } else if !config.without_watchdog.is_empty() {
        "repair the watchdogs: see 'systole stonith watchdog status'"
    } else {
        "run 'systole stonith watchdog enable', or add a second fencing level with a switched PDU"
    }
}

/// A drill is one sample of a healthy host, so allow half as much again.
fn margin_for(power_off: Duration) -> Duration {
    power_off + power_off / 2
}

/// The `fencing-race-margin` for the slowest power-off that a drill has measured, in whole seconds.
pub fn measured_margin(
    config: &Configuration,
    agents: &BTreeMap<String, FenceAgent>,
    site: &Site,
) -> Option<Duration> {
    let power_off = |(node, drilled): (&String, &Duration)| {
        Some(drilled.saturating_sub(config.schedule(node, agents, Duration::ZERO)?.first.0))
    };
    let slowest = site.drilled.iter().filter_map(power_off).max()?;
    Some(Duration::from_secs_f64(margin_for(slowest).as_secs_f64().ceil()).max(MARGIN_MIN))
}

struct Audit<'a> {
    config: &'a Configuration,
    agents: &'a BTreeMap<String, FenceAgent>,
    site: &'a Site,
    found: Vec<Finding>,
}

impl<'a> Audit<'a> {
    fn add(&mut self, severity: Severity, what: String, why: String, remedy: &str) {
        self.found.push(Finding {
            severity,
            what,
            why,
            remedy: remedy.to_owned(),
            needs_fallback: false,
        });
    }

    /// Assumes that a device that must be queried for its targets covers the node.
    fn ways(&self, target: &str) -> Vec<Vec<&'a Device>> {
        self.config.ways(target, self.agents, |_| true)
    }

    fn serves(&self, device: &Device, member: &str, target: &str) -> bool {
        device.serves(member, target, self.agents.get(&device.agent))
    }

    /// Checks that each node has its own BMC or plug.
    fn shared_targets(&mut self) {
        let members = self.site.nodes.iter().map(|node| &node.name);
        let nodes: Vec<String> = members.chain(&self.site.remote_nodes).cloned().collect();
        for shared in self.config.shared_targets(&nodes) {
            let why = format!("{}, so resources would run twice", shared.consequence());
            self.add(Severity::Error, shared.to_string(), why, SharedTarget::REMEDY);
        }
    }

    /// Reports configuration that is never used.
    fn unused(&mut self) {
        for flaw in self.config.flaws() {
            let why = "fencing will not behave as configured".to_owned();
            self.add(Severity::Warning, flaw, why, "correct the configuration, or remove it");
        }
        let names = || {
            let members = self.site.nodes.iter().map(|node| node.name.as_str());
            members.chain(self.site.remote_nodes.iter().map(String::as_str))
        };
        let mut unknown = Vec::new();
        for device in self.config.devices.values() {
            let is_unknown = |host: &String| !names().any(|name| name.eq_ignore_ascii_case(host));
            let hosts: Vec<String> = device.hosts().into_iter().filter(is_unknown).collect();
            if !hosts.is_empty() {
                unknown.push((device.id.clone(), hosts.join(", ")));
            }
        }
        let nodes: Vec<&str> = names().collect();
        let why = format!("the nodes are {}", nodes.join(", "));
        for (device, hosts) in unknown {
            let what = format!("the fence device {device} lists unknown nodes: {hosts}");
            let remedy = "correct pcmk_host_list or pcmk_host_map of the device";
            self.add(Severity::Warning, what, why.clone(), remedy);
        }
    }

    /// Checks that every node can be fenced by every other node.
    fn survivors(&mut self) {
        let members = self.site.nodes.iter().map(|node| &node.name);
        for target in members.chain(&self.site.remote_hosts) {
            let ways = self.ways(target);
            let others = || self.site.nodes.iter().map(|n| &n.name).filter(|name| *name != target);
            let alone = |member: &&String| {
                ways.iter().any(|way| way.iter().all(|d| self.serves(d, member, target)))
            };
            // Each device of a fencing method may be run by a different member.
            let together = ways.iter().any(|way| {
                way.iter().all(|device| others().any(|member| self.serves(device, member, target)))
            });
            let unable: Vec<String> = others().filter(|member| !alone(member)).cloned().collect();
            if ways.is_empty() {
                let why = self.config.without_method(target, self.agents);
                self.add(
                    Severity::Error,
                    format!("node {target} cannot be fenced"),
                    format!("{why}; if the node fails, its resources will not be recovered"),
                    "create a device for it with 'systole stonith create', or add it to the pcmk_host_list \
                     or pcmk_host_map of an existing device",
                );
            } else if !together && !unable.is_empty() {
                self.add(
                    Severity::Error,
                    format!("node {target} cannot be fenced"),
                    "location constraints prevent all other nodes from using its devices, or the devices \
                     work only on the node itself"
                        .to_owned(),
                    "allow other nodes to use the devices",
                );
            } else if !unable.is_empty() {
                self.add(
                    Severity::Warning,
                    format!(
                        "node {target} cannot be fenced if only {} is left",
                        unable.join(" or ")
                    ),
                    "location constraints prevent that node from using a required device"
                        .to_owned(),
                    "remove the constraint, unless the node really cannot reach the device",
                );
            }
        }
    }

    /// Checks for circular dependencies: no device may depend on a node that must be fenced first.
    fn circles(&mut self) {
        for target in &self.site.nodes {
            for device in self.ways(&target.name).concat() {
                let Some(address) = address(device) else { continue };
                let id = &device.id;
                if target.addresses.iter().any(|own| own == address) {
                    self.add(
                        Severity::Error,
                        format!("node {} would have to fence itself", target.name),
                        format!(
                            "{address} in the device {id} is the node's own address, which will be \
                             unreachable when the node must be fenced"
                        ),
                        "use the address of its BMC, PDU or hypervisor",
                    );
                }
                let hosts = self.site.nodes.iter().filter(|host| host.name != target.name);
                for host in hosts.filter(|host| host.addresses.iter().any(|own| own == address)) {
                    self.add(
                        Severity::Warning,
                        format!(
                            "node {} can be fenced only while {} is up",
                            target.name, host.name
                        ),
                        format!(
                            "{address} in the device {id} is the address of node {}",
                            host.name
                        ),
                        "use a device that does not depend on a cluster node",
                    );
                }
            }
        }
        for device in self.config.devices.values() {
            let Some(address) = address(device) else { continue };
            let served = self.site.served.iter().find(|(_, served)| served == address);
            if let Some((resource, _)) = served {
                self.add(
                    Severity::Error,
                    format!("the fence device {} and {resource} depend on each other", device.id),
                    format!(
                        "the device is reached through {address}, which the cluster provides as \
                         {resource}: if the node that runs this resource is lost, recovering the resource \
                         requires fencing, and fencing requires the resource"
                    ),
                    "use an address that does not depend on the cluster",
                );
            }
        }
    }

    /// Checks that no fencing delay exceeds the timeout.
    fn delays(&mut self) {
        for target in &self.site.nodes {
            let ways = self.ways(&target.name);
            let Some(first) = ways.first() else { continue };
            let longest = |device: &&Device| device.delay(&target.name, &mut Rng::new(0)).max;
            let own: Duration = first.iter().map(longest).sum();
            let all = own + self.site.priority_delay.unwrap_or_default();
            if all > self.site.timeout {
                self.add(
                    Severity::Warning,
                    format!(
                        "fencing of node {} may be delayed by {} s",
                        target.name,
                        all.as_secs()
                    ),
                    format!(
                        "pcmk_delay_base, pcmk_delay_max and priority-fencing-delay add up to more \
                         than fencing-timeout ({} s)",
                        self.site.timeout.as_secs()
                    ),
                    "shorten the delays: they only have to decide which node goes first, and fencing-race-margin \
                     keeps the other one behind it",
                );
            }
        }
    }

    fn untested_watchdogs(&mut self) {
        let nodes = &self.site.untested_watchdogs;
        if let Some(first) = nodes.first() {
            self.add(
                Severity::Warning,
                format!("the watchdog has never been tested on {}", nodes.join(", ")),
                "some watchdogs accept every command and never fire, and a hung node would then run its resources twice".to_owned(),
                &format!("run 'systole stonith watchdog drill {first}' on another node, and likewise for each; it restarts that host"),
            );
        }
    }

    /// Checks two-node clusters for fence races and fence loops.
    fn two_nodes(&mut self) {
        let [a, b] = &self.site.nodes[..] else { return };
        if !self.site.two_node {
            return;
        }
        if !self.site.wait_for_all {
            self.add(
                Severity::Error,
                format!("nodes {} and {} may fence each other in a loop", a.name, b.name),
                "with two_node and without wait_for_all, a fenced node that restarts without reaching its \
                 peer has quorum and fences the peer"
                    .to_owned(),
                "remove 'wait_for_all: 0' from the quorum section of corosync.conf",
            );
        }
        self.race_margin(&a.name, &b.name);
    }

    /// Checks that the node which fences second is off before it sends its own command.
    fn race_margin(&mut self, a: &str, b: &str) {
        let schedule = |node, requested| self.config.schedule(node, self.agents, requested);
        let (Some(of_a), Some(of_b)) = (schedule(a, Duration::ZERO), schedule(b, Duration::ZERO))
        else {
            return;
        };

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
            return;
        }

        self.add(
            Severity::Warning,
            format!("nodes {a} and {b} may power each other off (fence race)"),
            format!(
                "when they lose contact, both have quorum, and one fences only {} s after the other, but \
                 {evidence}",
                margin.as_secs()
            ),
            &format!(
                "run 'systole property set fencing-race-margin={}s'",
                needed.as_secs_f64().ceil()
            ),
        );
    }

    /// The margin that a node's power-off needs, and the evidence for it. `delay` precedes the command.
    fn power_off_needs(&self, node: &str, delay: Duration) -> (Duration, String) {
        let Some(drilled) = self.site.drilled.get(node) else {
            let evidence = format!(
                "a BMC may need {} s to power its host off, and no drill has measured {node} ('systole \
                 stonith drill {node}')",
                SLOW_POWER_OFF.as_secs()
            );
            return (SLOW_POWER_OFF, evidence);
        };

        let measured = drilled.saturating_sub(delay);
        let evidence = format!("the drill of {node} needed {:.1} s", measured.as_secs_f64());
        (margin_for(measured), evidence)
    }

    /// Reports single points of failure that leave nodes unfenceable.
    fn single_failures(&mut self) {
        let nodes = self.site.nodes.iter().map(|node| node.name.as_str());
        let causes = single_failures(self.config, self.agents, nodes, self.site.two_node);
        let first = self.found.len();
        let mut devices = Vec::new();
        for (cause, nodes) in causes {
            let nodes = nodes.join(", ");
            match cause {
                Cause::Power => self.found.push(power_loss_of(&nodes, self.config, self.site)),
                Cause::Network(network) => self.network_failure(&network, &nodes),
                Cause::Device(device) => devices.push(format!("{nodes} on {device}")),
            }
        }
        if !devices.is_empty() {
            self.add(
                Severity::Warning,
                "the failure of a single device is enough to make a node unfenceable".to_owned(),
                format!("these devices have no alternative: {}", devices.join("; ")),
                fallback_remedy(self.config, self.site),
            );
        }
        for finding in &mut self.found[first..] {
            finding.needs_fallback = true;
        }
    }

    fn network_failure(&mut self, network: &str, nodes: &str) {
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
        self.add(
            Severity::Warning,
            format!("if the network {network} fails, these nodes cannot be fenced: {nodes}"),
            why.to_owned(),
            if self.site.two_node {
                "reach a second device through another network"
            } else {
                "reach a second device through another network, or use watchdogs \
                 ('systole stonith watchdog enable')"
            },
        );
    }
}

#[cfg(test)]
mod tests;
