//! Draws up the plan of a failover drill. The DC carries it out: see [`crm_procedures::kinds::drill`].
//!
//! The gentle steps come first, and take each service to each node that may have to run it, and back. A hard drill goes
//! on with kills, with a test of each node's fencing while it is drained, and with the failures of the active nodes.

mod exemptions;
mod probes;
mod units;

use std::collections::{BTreeMap, BTreeSet};

use crm_api::inquiry::Listener;
use crm_procedures::edit;
use crm_procedures::kinds::drill::{
    Event, Method, Obstacle, PROBES_MAX, Plan, Probe, STEPS_MAX, Unit, foresight,
};
use crm_procedures::kinds::fence_drill::{DrillResult, WATCHDOG_ATTRIBUTE};
use crm_scheduler::overview::NodeSort;

use self::exemptions::Exemptions;
use self::units::Members;
use crate::failover::{Candidate, Survey};
use crate::forecast::{self, Kind, expectation};
use crate::names::joined;
use crate::servers::has_main_process;
use crate::state::ClusterState;

/// What the user has asked for.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// The id of a resource or the name of a service. The drill is then about all that runs together with it.
    pub service: Option<String>,
    /// Only moves from and to this node, and only its failure.
    pub node: Option<String>,
    pub is_hard: bool,
    /// Adds the steps that need a person.
    pub is_guided: bool,
    /// The user's own test.
    pub command: Option<String>,
    pub timeout_s: u64,
}

impl Scope {
    /// Without the user's test, which may contain a password.
    fn command_line(&self) -> String {
        let mut words = vec!["systole drill".to_owned()];
        words.extend(self.is_hard.then(|| "--hard".to_owned()));
        words.extend(self.is_guided.then(|| "--guided".to_owned()));
        words.extend(self.service.iter().map(|name| format!("--service {name}")));
        words.extend(self.node.iter().map(|name| format!("--node {name}")));
        words.extend(self.command.iter().map(|_| "--probe COMMAND".to_owned()));
        words.join(" ")
    }

    /// What a drill without these limits would test, as sentences.
    pub fn omissions(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        if !self.is_hard {
            sentences.push(
                "The crash of a service, and a node that is switched off or cut off: use --hard."
                    .to_owned(),
            );
        }
        if !self.is_guided {
            sentences.push("A pulled power cord or network cable: use --guided.".to_owned());
        }
        sentences
            .extend(self.service.iter().map(|name| format!("The services other than {name}.")));
        sentences.extend(
            self.node.iter().map(|name| format!("Moves and failures that do not concern {name}.")),
        );
        sentences
    }
}

/// Why there is no plan.
#[derive(Debug, PartialEq, Eq)]
pub enum NoPlan {
    /// The service of the scope does not exist, is not running, or runs on several nodes.
    NoSuchService,
    NoSuchNode,
    /// With the number of steps.
    TooLarge(usize),
}

/// `listeners` has the listening sockets of each node that has answered, and `obstacles` the results of their tests.
///
/// # Errors
/// See [`NoPlan`].
pub fn plan(
    cluster: &ClusterState,
    scope: &Scope,
    listeners: &BTreeMap<String, Vec<Listener>>,
    obstacles: Vec<Obstacle>,
) -> Result<Plan, NoPlan> {
    static NO_RESULTS: crm_readiness::Results = crm_readiness::Results::new();
    let survey = Survey::new(&cluster.view, cluster.checks.as_ref().unwrap_or(&NO_RESULTS));
    let all = units::of(cluster, &survey);

    if scope
        .node
        .as_ref()
        .is_some_and(|name| !cluster.view.nodes.iter().any(|node| *node.name == **name))
    {
        return Err(NoPlan::NoSuchNode);
    }
    let is_named = |members: &&Members| {
        scope.service.as_ref().is_none_or(|name| members.is_called(&survey, name))
    };
    let chosen = Vec::from_iter(all.iter().filter(is_named));
    if scope.service.is_some() && chosen.is_empty() {
        return Err(NoPlan::NoSuchService);
    }

    let exemptions = Exemptions::of(cluster, &survey, scope, &all);
    let mut planner = Planner {
        cluster,
        survey: &survey,
        scope,
        all: &all,
        exemptions: &exemptions,
        plan: Plan { obstacles, ..Plan::default() },
    };
    planner.plan.obstacles.extend(exemptions.obstacles.iter().cloned());
    let victims = planner.victims(&chosen);

    // The failure of a node also hits the services that the user has not named.
    let displaced = displaced(cluster, &victims);
    let is_hit = |members: &Members| {
        let Unit { home, services, .. } = &members.unit;
        victims.contains(home) || services.iter().any(|service| displaced.contains(service))
    };
    let is_chosen = |members: &Members| chosen.iter().any(|own| own.unit == members.unit);
    let mut tested = Vec::new();
    for members in all.iter().filter(|members| is_chosen(members) || is_hit(members)) {
        let name = &members.unit.name;
        match exemptions.units.get(name) {
            Some(reason) => planner.plan.untested.push(format!("{name} is left out: {reason}.")),
            None => tested.push(members),
        }
    }

    for members in &tested {
        planner.add_moves(members);
    }
    if scope.is_hard {
        for members in tested.iter().filter(|members| is_chosen(members)) {
            planner.add_kills(members);
        }
    }
    if !victims.is_empty() {
        planner.add_node_failures(&victims);
    }
    planner.plan.units = all.iter().map(|members| members.unit.clone()).collect();
    planner.plan.timeout_s = scope.timeout_s;

    let mut bystanders =
        if scope.service.is_some() { planner.bystanders() } else { BTreeSet::new() };
    for event in &planner.plan.events {
        // The return to a node that has failed also moves services that the user has not named.
        if let Event::Move { service, .. } = event {
            bystanders.insert(service.clone());
        }
    }
    let is_new = |members: &&Members| tested.iter().all(|own| own.unit != members.unit);
    let others = Vec::from_iter(
        all.iter().filter(is_new).filter(|members| bystanders.contains(&members.unit.name)),
    );
    planner.add_probes(&[tested, others].concat(), listeners);
    planner.plan.untested.extend(scope.omissions());

    let plan = Plan { scope: scope.command_line(), ..planner.plan };
    if plan.events.len() > STEPS_MAX {
        return Err(NoPlan::TooLarge(plan.events.len()));
    }
    Ok(plan)
}

/// The services that move when one of these nodes goes down. Those of other nodes may make room for its own.
fn displaced(cluster: &ClusterState, victims: &BTreeSet<String>) -> BTreeSet<String> {
    let mut services = BTreeSet::new();
    for node in victims {
        let drain = forecast::Event::Drain { node: node.clone() };
        for event in [drain, forecast::Event::loss(Kind::SwitchedOff, [node])] {
            let expectation = expectation(cluster, &event).unwrap_or_default();
            services.extend(expectation.successors.into_keys());
        }
    }
    services
}

struct Planner<'a> {
    cluster: &'a ClusterState,
    survey: &'a Survey<'a>,
    scope: &'a Scope,
    all: &'a [Members],
    exemptions: &'a Exemptions,
    plan: Plan,
}

impl Planner<'_> {
    fn is_in_scope(&self, node: &str) -> bool {
        self.scope.node.as_ref().is_none_or(|own| own == node)
    }

    fn cluster_nodes(&self) -> Vec<String> {
        let nodes = self.cluster.view.nodes.iter().filter(|node| self.cluster.is_online(node));
        nodes.map(|node| node.name.to_string()).collect()
    }

    /// The cluster nodes that are to fail.
    fn victims(&mut self, chosen: &[&Members]) -> BTreeSet<String> {
        if !self.scope.is_hard && !self.scope.is_guided {
            return BTreeSet::new();
        }

        let is_active = |node: &String| chosen.iter().any(|members| members.unit.home == *node);
        let mut nodes = self.cluster_nodes();
        nodes.retain(|node| {
            self.is_in_scope(node) && (is_active(node) || self.scope.node.is_some())
        });
        nodes.retain(|node| self.may_take_down(node));
        BTreeSet::from_iter(nodes)
    }

    /// Notes it if the drill must not drain a node.
    fn may_take_down(&mut self, node: &str) -> bool {
        let Some(reason) = self.exemptions.from_drains.get(node) else { return true };
        self.leave_out(format!("{node} is not taken down: {reason}."));
        false
    }

    /// Notes it if one of the nodes that a failure may cost must not fail.
    fn may_fail(&mut self, node: &str, kind: Kind) -> bool {
        let loss = forecast::Event::loss(kind, [node]);
        let mut lost = expectation(self.cluster, &loss).unwrap_or_default().lost;
        lost.insert(node.to_owned());

        for node in lost {
            if let Some(reason) = self.exemptions.from_failures.get(&node) {
                self.leave_out(format!("No step makes {node} fail: {reason}."));
                return false;
            }
            if !self.may_take_down(&node) {
                return false;
            }
        }
        true
    }

    fn leave_out(&mut self, sentence: String) {
        if !self.plan.untested.contains(&sentence) {
            self.plan.untested.push(sentence);
        }
    }

    /// The other nodes that the configuration allows for all of a unit. One that has a defect is among them.
    fn targets(&self, members: &Members) -> Vec<String> {
        let (view, survey) = (&self.cluster.view, self.survey);
        let switches = members.unit.switches.as_ref();
        let barred =
            switches.map(|id| crate::failover::promotion::barred_from_switchover(self.cluster, id));

        let mut targets = Vec::new();
        for node in survey.nodes() {
            let name = &*view.nodes[node].name;
            let is_allowed = |at: &usize| {
                let service = &survey.services[*at];
                let has_instance =
                    !view.resources[service.top].promotable || service.nodes.contains(&node);
                has_instance && !matches!(survey.candidate(*at, node), Candidate::Excluded(_))
            };
            let is_replica_barred = members.unit.switches.as_ref().is_some_and(|id| {
                self.cluster.service(id).is_some_and(|service| !service.may_lead(name))
                    || barred.as_ref().is_some_and(|barred| barred.contains_key(name))
            });

            let is_other_guest =
                view.nodes[node].sort == NodeSort::Guest && !members.is_on_guest(survey);
            if name != members.unit.home
                && !view.nodes[node].standby
                && !is_replica_barred
                && !is_other_guest
                && members.services.iter().all(is_allowed)
            {
                targets.push(name.to_owned());
            }
        }
        targets
    }

    fn add_moves(&mut self, members: &Members) {
        let Unit { name, home, .. } = &members.unit;
        let mut targets = self.targets(members);
        if targets.is_empty() {
            self.leave_out(format!("{name} is not moved, because no other node may run it."));
        }

        targets.retain(|node| self.is_in_scope(node) || self.is_in_scope(home));
        if !targets.is_empty() {
            targets.push(home.clone());
        }
        if let Some(target_ms) = members.unit.target_ms {
            let target = common_text::format::duration(target_ms);
            self.plan.remarks.push(format!(
                "{name} has a recovery-target of {target}, which no step may exceed."
            ));
        }
        if members.unit.switches.is_some() && !targets.is_empty() {
            self.plan.remarks.push(format!("Each switchover of {name} ends its sessions, and aborts a long transaction that is open."));
        }
        self.plan
            .events
            .extend(targets.into_iter().map(|to| Event::Move { service: name.clone(), to }));
    }

    /// The services that the moves of others would interrupt.
    fn bystanders(&self) -> BTreeSet<String> {
        let seen = crate::guard::observe(self.cluster.workloads, &self.cluster.facts);
        let mut names = BTreeSet::new();
        for event in self.plan.events.iter().filter(|event| !event.takes_node_down()) {
            if let Ok(expectation) = foresight::expectation(&self.plan, &seen, event) {
                names.extend(self.plan.bystanders(event, &expectation));
            }
        }
        names
    }

    fn add_return(&mut self, node: &str) {
        for Unit { name, home, .. } in self.all.iter().map(|members| &members.unit) {
            if home == node && !self.exemptions.units.contains_key(name) {
                self.plan.events.push(Event::Move { service: name.clone(), to: home.clone() });
            }
        }
    }

    fn add_kills(&mut self, members: &Members) {
        let Unit { name: service, home, .. } = &members.unit;
        if !self.is_in_scope(home) || !self.cluster_nodes().contains(home) {
            return;
        }

        let mut unkillable = Vec::new();
        for at in &members.services {
            let (survey, cluster) = (self.survey, self.cluster);
            let own = &survey.services[*at];
            let rsc = &cluster.view.resources[own.placed[0]];
            if self.cluster.view.resources[own.top].promotable {
                continue;
            }

            let monitors = rsc.def.ops.iter().filter(|op| &*op.name == "monitor");
            let mut policies = monitors.filter_map(|op| op.on_fail.as_deref());
            if let Some(policy) = policies.find(|policy| !policy.starts_with("restart")) {
                let name = own.name;
                self.leave_out(format!(
                    "The drill does not kill {name}: its monitor has on-fail={policy}."
                ));
                continue;
            }

            match has_main_process(rsc) {
                Some(true) => {
                    self.plan.events.push(Event::Kill {
                        service: service.clone(),
                        name: own.name.to_owned(),
                        resource: rsc.id.to_string(),
                        node: home.clone(),
                    });
                    // With a migration-threshold of 1, it comes back elsewhere.
                    if rsc.ban_after == 1 {
                        self.plan
                            .events
                            .push(Event::Move { service: service.clone(), to: home.clone() });
                    }
                }
                Some(false) => {}
                None => unkillable.push(own.name.to_owned()),
            }
        }

        if !unkillable.is_empty() {
            let names = joined(&unkillable, "or");
            self.leave_out(format!(
                "The drill does not kill {names}: the agent does not name a process."
            ));
        }
    }

    fn add_node_failures(&mut self, victims: &BTreeSet<String>) {
        let nodes = self.cluster_nodes();
        let devices = self.cluster.view.top.iter().map(|ix| &self.cluster.view.resources[*ix].def);
        let devices = devices.filter(|def| def.class.as_deref() == Some("stonith"));
        self.plan.devices = devices.map(|def| def.id.to_string()).collect();

        // In a pair, the node that is cut off may be the one that fences. The nodes without services come first, so
        // that a broken device is found at no cost.
        let is_whole = self.scope.service.is_none() && self.scope.node.is_none();
        let mut tested = Vec::from_iter(
            nodes.iter().filter(|node| is_whole || nodes.len() == 2 || victims.contains(*node)),
        );
        tested.retain(|node| self.may_take_down(node));
        tested.sort_by_key(|node| victims.contains(*node));

        for node in tested {
            self.plan.events.push(Event::FenceTest { node: node.clone() });
            if self.needs_watchdog_test(node) {
                self.plan.events.push(Event::WatchdogTest { node: node.clone() });
            }
            self.add_return(node);
        }

        for node in victims {
            let mut failures = Vec::new();
            if self.scope.is_hard {
                failures.push((Event::PowerOff { node: node.clone() }, Kind::SwitchedOff));
                if !self.cluster.is_on_corosync {
                    failures.push((Event::CutOff { node: node.clone() }, Kind::CutOff));
                }
            }
            if self.scope.is_guided {
                failures.push((Event::PullCables { node: node.clone() }, Kind::CutOff));
                failures.push((Event::PullCords { node: node.clone() }, Kind::LostPower));
            }

            for (failure, kind) in failures {
                if self.may_fail(node, kind) {
                    self.plan.events.push(failure);
                    self.add_return(node);
                }
            }
        }

        if self.cluster.model.unfencing {
            let remark = "A node that is fenced by its storage does not restart by itself. The drill waits until you restart it.";
            self.plan.remarks.push(remark.to_owned());
        }
        if self.scope.is_hard && !self.cluster.is_on_corosync {
            let remark = "A node that the drill cuts off serves its clients until it is fenced. After a real cut, expect the forecast's time.";
            self.plan.remarks.push(remark.to_owned());
        }
        if !is_whole && nodes.len() == 2 {
            let remark = "Both nodes are drained and fenced, with all their services, because either may lose a split.";
            self.plan.remarks.push(remark.to_owned());
        }
        if self.scope.is_hard && self.cluster.is_on_corosync {
            let remark = "No node is cut off, because Corosync carries the cluster's traffic. Pull a cable with --guided.";
            self.plan.untested.push(remark.to_owned());
        }
    }

    /// A watchdog has one drill. Its hardware does not change as a BMC's address or password does.
    fn needs_watchdog_test(&self, node: &String) -> bool {
        let is_armed = self
            .cluster
            .prospects
            .as_ref()
            .is_some_and(|prospects| prospects.with_watchdog.contains(node));
        let last = edit::node_attribute(&self.cluster.cib, node, WATCHDOG_ATTRIBUTE)
            .and_then(DrillResult::split);
        is_armed && last.is_none_or(|(_, result)| matches!(result, DrillResult::Failed(_)))
    }

    fn add_probes(&mut self, tested: &[&Members], listeners: &BTreeMap<String, Vec<Listener>>) {
        if let Some(command) = &self.scope.command {
            self.plan
                .probes
                .push(Probe { service: None, method: Method::Command(command.clone()) });
        }

        let servers = crate::servers::all(&self.cluster.cib, &self.cluster.view, None);
        for members in tested {
            let name = &members.unit.name;
            let (mut methods, left_out) =
                probes::of(self.cluster, self.survey, members, &servers, listeners);
            if !left_out.is_empty() {
                let ports = joined(&Vec::from_iter(left_out.iter().map(u16::to_string)), "or");
                self.leave_out(format!(
                    "No client uses port {ports} of {name}, which may not move with it."
                ));
            }

            let room = PROBES_MAX - self.plan.probes.len();
            if methods.len() > room {
                methods.truncate(room);
                self.leave_out(format!(
                    "{name} lacks clients, because a drill has at most {PROBES_MAX}."
                ));
            }
            self.plan.probes.extend(
                methods.into_iter().map(|method| Probe { service: Some(name.clone()), method }),
            );
        }

        if self.plan.probes.iter().any(|probe| probe.service.is_some()) {
            let remark = "The clients are nodes. If a firewall treats those differently, add a --probe that asks from another host.";
            self.plan.untested.push(remark.to_owned());
        }
    }
}
