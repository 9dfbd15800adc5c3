//! Whether one node could run one service, regardless of the other services' placement.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use cib_model::known_agents::{self, AgentKind};
use cib_model::known_servers;
use cib_model::reachability::{self, Unreachable};
use cib_model::{INFINITY, ResourceKind, Role, exit_status_text};
use common_text::command;
use crm_readiness::{Check, Failure, Finding, Record, Requirement, Results, Trial, Verdict};
use crm_scheduler::overview::{NodeSort, Overview};
use crm_service::UNREADY;

use super::evidence::{self, Evidence};
use super::prerequisites::{PREREQUISITES_MAX, Prerequisites, may_provide, provided_directories};
use super::requirements::{self, Mode};
use crate::services::{self, Service, is_up, lineage};

/// The state of a node with regard to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Candidate {
    /// The service runs there.
    Active,
    /// No defect is known, and there is [`Evidence`] that the service can start there.
    Ready,
    /// The checks are incomplete or inconclusive, for this reason.
    Unknown(String),
    /// A defect that an operator should repair.
    NotReady { reason: String, remedy: String },
    /// The configuration or the node's state rules the node out.
    Excluded(String),
}

impl Candidate {
    /// Why the node cannot run the service.
    pub(crate) fn objection(&self) -> Option<&str> {
        match self {
            Candidate::NotReady { reason, .. } | Candidate::Excluded(reason) => Some(reason),
            Candidate::Active | Candidate::Ready | Candidate::Unknown(_) => None,
        }
    }
}

/// A node that is not ready, as a location constraint for simulations.
#[derive(Clone, Debug)]
pub struct Ban {
    /// The constraint's id.
    pub id: String,
    /// The service, or the clone that contains it.
    pub resource: String,
    pub node: String,
    pub reason: String,
}

impl Ban {
    /// `position` is its place in the list that [`Ban::explain`] gets.
    pub(crate) fn new(position: usize, resource: &str, node: &str, reason: String) -> Ban {
        let id = format!("{BAN_PREFIX}{position}");
        Ban { id, resource: resource.to_owned(), node: node.to_owned(), reason }
    }

    /// Replaces a reason of the scheduler that names one of these constraints.
    pub fn explain(bans: &[Ban], text: &str) -> String {
        let number = text.split_once(BAN_PREFIX).and_then(|(_, rest)| {
            rest.split(|c: char| !c.is_ascii_digit()).next()?.parse::<usize>().ok()
        });
        number.and_then(|at| bans.get(at)).map_or(text, |ban| &ban.reason).to_owned()
    }
}

const BAN_PREFIX: &str = "systole-not-ready-";

/// What ends a doubt that no check can resolve. It names no service, so that one note stands for all.
const HOW_TO_FIND_OUT: &str = "it is not known to have run there, so run 'systole drill'";

/// An address that a node needs in order to run a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedAddress {
    pub service: String,
    pub node: String,
    pub ip: IpAddr,
}

/// A check, with the prerequisite that makes its failure inconclusive.
type Step<'a> = (Check, Option<&'a str>);

/// A cluster's services with the results of their checks. Services and nodes are given by their indices.
pub struct Survey<'a> {
    pub(crate) view: &'a Overview,
    pub(super) results: &'a Results,
    pub(crate) services: Vec<Service<'a>>,
    pub(crate) prerequisites: Prerequisites,
    /// See [`Prerequisites::on_same_node`].
    pub(crate) companions: Prerequisites,
    /// Defects that the CIB records, by primitive id and node.
    recorded: BTreeMap<(&'a str, usize), Candidate>,
    /// The member that is connected to each remote or guest node.
    connections: BTreeMap<&'a str, usize>,
    is_opt_in: bool,
    /// The addresses that resources add to their nodes. Only containers with a published address need them.
    virtual_addresses: OnceCell<BTreeSet<IpAddr>>,
    /// See [`Survey::states`]. A node that only lists its checks does not need them.
    states: OnceCell<Vec<Vec<(String, Candidate)>>>,
}

impl<'a> Survey<'a> {
    pub fn new(view: &'a Overview, results: &'a Results) -> Survey<'a> {
        let services = services::distinct(view);
        let prerequisites = Prerequisites::new(view, &services);
        let is_opt_in = !view.model().options.flag("symmetric-cluster");
        let connections = view.resources.iter().filter(|rsc| rsc.def.is_remote_connection());
        let connections =
            connections.filter_map(|rsc| Some((&*rsc.id, *rsc.nodes.first()?))).collect();
        Survey {
            view,
            results,
            companions: Prerequisites::on_same_node(view, &services),
            services,
            prerequisites,
            recorded: recorded(view),
            connections,
            is_opt_in,
            virtual_addresses: OnceCell::new(),
            states: OnceCell::new(),
        }
    }

    /// The services that the cluster would recover, unless they have opted out.
    pub(crate) fn watched(&self) -> impl Iterator<Item = usize> {
        self.surveyed().filter(|at| {
            let mut placed = self.services[*at].placed.iter().map(|ix| &self.view.resources[*ix]);
            placed.any(|rsc| rsc.managed && !rsc.disabled)
        })
    }

    /// The services whose standbys are checked. The maintenance of a node makes its services unmanaged, but they are
    /// still recovered once that node has been fenced.
    fn surveyed(&self) -> impl Iterator<Item = usize> {
        let view = self.view;
        let is_in_maintenance = |node: &usize| view.nodes[*node].maintenance;

        (0..self.services.len()).filter(move |at| {
            let Service { placed, instances, .. } = &self.services[*at];
            let mut enabled =
                placed.iter().map(|ix| &view.resources[*ix]).filter(|rsc| !rsc.disabled);
            enabled.any(|rsc| rsc.managed || rsc.nodes.iter().any(is_in_maintenance))
                && Mode::of(view, instances[0]) != Mode::None
        })
    }

    /// The nodes that can host services: all except the containers of bundles.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = usize> {
        let view = self.view;
        (0..view.nodes.len()).filter(move |node| {
            let parent = view.nodes[*node].launcher.and_then(|ix| view.resources[ix].parent);
            parent.is_none_or(|ix| view.resources[ix].replicas.is_empty())
        })
    }

    /// The member that runs a node's checks: the node itself, or the one with its connection.
    fn checker_of(&self, node: usize) -> Option<usize> {
        match self.view.nodes[node].sort {
            NodeSort::Cluster => Some(node),
            NodeSort::Remote | NodeSort::Guest => {
                self.connections.get(&*self.view.nodes[node].name).copied()
            }
        }
    }

    /// The checks that a member runs.
    pub(crate) fn checks(&self, member: usize) -> Vec<Check> {
        let nodes = self.nodes().filter(|node| self.checker_of(*node) == Some(member));
        nodes.flat_map(|node| self.checks_of(node)).collect()
    }

    /// The checks of a node. A node in standby has them too, so that it is known to be ready afterwards.
    fn checks_of(&self, node: usize) -> Vec<Check> {
        let is_wanted = |at: &usize| {
            !self.services[*at].nodes.contains(&node) && self.exclusion(*at, node).is_none()
        };
        let steps = self.surveyed().filter(is_wanted).flat_map(|at| self.steps(at, node).0);
        let engines = self.engines_on(node).into_iter().flat_map(checks_of_engine);
        engines.chain(steps.map(|(check, _)| check)).chain(self.outsider_checks(node)).collect()
    }

    /// The runtimes of the containers that run on a node, or may have to.
    pub(super) fn engines_on(&self, node: usize) -> BTreeSet<String> {
        let mut runtimes = BTreeSet::new();
        for at in self.watched() {
            let primitive = &self.view.resources[self.services[at].placed[0]];
            if !requirements::is_container(primitive) || self.exclusion(at, node).is_some() {
                continue;
            }

            for (check, _) in self.steps(at, node).0 {
                if let (Requirement::Engine(runtime), true) =
                    (check.requirement, check.is_conclusive)
                {
                    runtimes.insert(runtime);
                }
            }
        }
        runtimes
    }

    /// The failed checks of container engines, each with its node and its reason.
    pub(crate) fn engine_faults(&self) -> Vec<(&'a str, Requirement, &'a str)> {
        let mut found = Vec::new();
        for node in self.nodes() {
            let name = &*self.view.nodes[node].name;
            let Some(results) = self.results.get(name) else { continue };

            for check in self.engines_on(node).into_iter().flat_map(checks_of_engine) {
                if let Some(Verdict::Failed(reason)) = results.verdicts.get(&check.id()) {
                    found.push((name, check.requirement, reason.as_str()));
                }
            }
        }
        found
    }

    /// The members that have not yet reported a current result for each of their checks.
    pub fn pending(&self) -> Vec<String> {
        let name = |node: usize| &*self.view.nodes[node].name;
        let is_pending = |node: &usize| {
            self.results.get(name(*node)).is_some_and(|own| {
                self.checks(*node).into_iter().any(|check| {
                    let id = check.id();
                    // Fallback for 0.6.0: it does not check the engine of a remote node, nor for outsiders.
                    let is_new = check.requirement.is_of_engine()
                        || matches!(check.requirement, Requirement::NoOutsider { .. });
                    let is_missing = !own.verdicts.contains_key(&id) && !is_new;
                    is_missing || own.stale.contains(&id)
                })
            })
        };
        self.nodes().filter(is_pending).map(|node| name(node).to_owned()).collect()
    }

    /// The state of each node, by name. Empty for a service that is not [surveyed](Survey::surveyed).
    pub(crate) fn states(&self, at: usize) -> &[(String, Candidate)] {
        let all = self.states.get_or_init(|| {
            let mut all = vec![Vec::new(); self.services.len()];
            for at in self.surveyed() {
                let state = |node: usize| {
                    (self.view.nodes[node].name.to_string(), self.candidate(at, node))
                };
                all[at] = self.nodes().map(state).collect();
            }
            all
        });
        &all[at]
    }

    /// The node of a service's promoted instance.
    pub(crate) fn promoted_on(&self, at: usize) -> Option<usize> {
        let (resources, service) = (&self.view.resources, &self.services[at]);
        let nth = service.instances.iter().position(|ix| resources[*ix].role == Role::Promoted)?;
        resources[service.placed[nth]].nodes.first().copied()
    }

    /// The services whose readiness is unknown on some node.
    pub fn unknown(&self) -> Vec<String> {
        let is_unknown = |(_, state): &(String, Candidate)| matches!(state, Candidate::Unknown(_));
        let unknown = self.watched().filter(|at| self.states(*at).iter().any(is_unknown));
        unknown.map(|at| self.services[at].name.to_owned()).collect()
    }

    /// The nodes that are not ready. A standby that is not ready keeps running.
    pub fn bans(&self) -> Vec<Ban> {
        let mut bans = Vec::new();
        for (at, service) in self.services.iter().enumerate() {
            let top = &self.view.resources[service.top].def;
            let resource = if top.kind == ResourceKind::Clone { &top.id } else { service.name };

            for (node, (name, state)) in self.nodes().zip(self.states(at)) {
                if let Candidate::NotReady { reason, .. } = state
                    && !service.nodes.contains(&node)
                {
                    bans.push(Ban::new(bans.len(), resource, name, reason.clone()));
                }
            }
        }
        bans
    }

    pub(crate) fn candidate(&self, at: usize, node: usize) -> Candidate {
        let (service, host) = (&self.services[at], &self.view.nodes[node]);
        let id = &*self.view.resources[service.placed[0]].def.id;
        if service.nodes.contains(&node) {
            // The standby of a database is active, and may still be unable to take over.
            let attribute = format!("{UNREADY}{id}");
            let verdict = host.attrs.iter().find(|(name, _)| **name == *attribute);
            if let Some((_, reason)) = verdict {
                return unready_standby(reason);
            }

            let is_standby = self.promoted_on(at).is_some_and(|primary| primary != node);
            return match is_standby.then(|| self.failure(at, node)).flatten() {
                Some(failure) if failure.trial >= Trial::Drill => self.doubted(at, node, failure),
                _ => Candidate::Active,
            };
        }
        if let Some(reason) = self.exclusion(at, node) {
            return Candidate::Excluded(reason);
        }
        match (self.checked(at, node), self.recorded.get(&(id, node))) {
            (Candidate::NotReady { reason, .. }, _) if host.standby => {
                Candidate::Excluded(format!("the node is in standby, and not ready: {reason}"))
            }
            _ if host.standby => Candidate::Excluded("the node is in standby".to_owned()),
            (Candidate::Ready, None) => {
                crate::shortages::doubt(host).map_or(Candidate::Ready, Candidate::Unknown)
            }
            (checked @ Candidate::NotReady { .. }, _) | (checked, None) => checked,
            (_, Some(recorded)) => recorded.clone(),
        }
    }

    /// Why a node is expected to start a service. Without a defect or a doubt, there is some evidence.
    pub fn evidence(&self, at: usize, node: usize) -> Evidence {
        let name = &*self.view.nodes[node].name;
        let state = self.states(at).iter().find(|(known, _)| known == name).map(|(_, state)| state);

        match (state, self.record(at, node)) {
            (
                Some(Candidate::Unknown(_) | Candidate::NotReady { .. } | Candidate::Excluded(_)),
                _,
            ) => Evidence::Nothing,
            (_, Some(&Record { finding: Finding::Served, at_ms, .. })) => {
                Evidence::Served { at_ms }
            }
            (_, Some(&Record { finding: Finding::Ran, at_ms, .. })) => Evidence::Ran { at_ms },
            (Some(Candidate::Active | Candidate::Ready), _) => Evidence::Checked,
            // A service that has opted out of the checks has no state.
            (None, _) => Evidence::Nothing,
        }
    }

    fn record(&self, at: usize, node: usize) -> Option<&'a Record> {
        evidence::record(self.view, self.results, &self.services[at], node)
    }

    fn failure(&self, at: usize, node: usize) -> Option<&'a Failure> {
        self.record(at, node)?.failure()
    }

    /// The failure on a node, if nothing else speaks against that node any more. That the service runs there now
    /// disproves a failed start, but not a failed drill.
    pub(crate) fn uncleared_failure(&self, at: usize, node: usize) -> Option<&'a Failure> {
        let failure = self.failure(at, node)?;
        match self.candidate(at, node) {
            Candidate::Unknown(_) => Some(failure),
            Candidate::Active if failure.trial >= Trial::Drill => Some(failure),
            _ => None,
        }
    }

    /// The failures on record, as clauses.
    pub fn standing_failures(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (at, node) in self.watched().flat_map(|at| self.nodes().map(move |node| (at, node))) {
            if let Some(failure) = self.failure(at, node) {
                let place = format!("on {}", self.view.nodes[node].name);
                found.push(evidence::describe(failure, self.services[at].name, &place));
            }
        }
        found
    }

    fn doubted(&self, at: usize, node: usize, failure: &Failure) -> Candidate {
        let failure = evidence::describe(failure, "it", "there");
        let command = self.repaired_command(at, node);
        Candidate::Unknown(format!("{failure}; once the cause is repaired, run {command}"))
    }

    /// The command that says that the cause of a failure is gone.
    pub(crate) fn repaired_command(&self, at: usize, node: usize) -> common_text::CommandLine {
        let node = &*self.view.nodes[node].name;
        command!("systole resource cleanup {} --node {} --repaired", self.services[at].name, node)
    }

    /// The particular addresses on which containers publish ports, for each node that may have to run them.
    pub fn published_addresses(&self) -> Vec<PublishedAddress> {
        let mut found = Vec::new();
        for at in self.watched() {
            let Service { name, placed, .. } = &self.services[at];
            if !requirements::is_container(&self.view.resources[placed[0]]) {
                continue;
            }

            let may_run = |node: &usize| {
                self.exclusion(at, *node).is_none() && self.excluded_companion(at, *node).is_none()
            };
            for node in self.nodes().filter(may_run) {
                for (check, provider) in self.steps(at, node).0 {
                    if let (Requirement::Address(ip), None) = (check.requirement, provider) {
                        let node = self.view.nodes[node].name.to_string();
                        found.push(PublishedAddress { service: (*name).to_owned(), node, ip });
                    }
                }
            }
        }
        found
    }

    fn is_virtual(&self, ip: IpAddr) -> bool {
        let view = self.view;
        let all = self.virtual_addresses.get_or_init(|| {
            let address_of = |ix: usize| {
                let parameter = known_agents::of(&view.resources[ix].def).address_parameter()?;
                services::parameters(view, ix, None).get(parameter)?.parse().ok()
            };
            (0..view.resources.len()).filter_map(address_of).collect()
        });
        all.contains(&ip)
    }

    /// Why a service that this one must run with cannot run on a node.
    pub(crate) fn excluded_companion(&self, at: usize, node: usize) -> Option<String> {
        // A service on a guest node runs with that node's container, but not on the same node.
        if self.view.nodes[node].sort == NodeSort::Guest {
            return None;
        }
        for companion in self.companions.of(at) {
            let Service { name, nodes, .. } = &self.services[companion];
            if !nodes.contains(&node)
                && let Some(reason) = self.exclusion(companion, node)
            {
                return Some(format!("it must run with {name}: {reason}"));
            }
        }
        None
    }

    /// The reason why a node does not check a service.
    fn exclusion(&self, at: usize, node: usize) -> Option<String> {
        let (view, service) = (self.view, &self.services[at]);
        let host = &view.nodes[node];
        if !is_up(host) || host.shutdown {
            return Some("the node is offline".to_owned());
        }
        if host.maintenance {
            return Some("the node is in maintenance".to_owned());
        }
        if host.sort != NodeSort::Cluster
            && view.resources[service.placed[0]].def.is_remote_connection()
        {
            return Some("only a member can host a connection".to_owned());
        }
        let scores = |ix: usize| {
            let own = view.resources[ix].locations.iter().map(|at| &view.locations[*at]);
            own.filter_map(move |l| Some((l, l.nodes.iter().find(|(n, _)| *n == node)?.1)))
        };
        let own = || lineage(view, service.placed[0]);
        let mut bans = own().flat_map(scores).filter(|(_, score)| *score <= -INFINITY);
        if let Some((location, _)) = bans.find(|(location, _)| location.role != Role::Promoted) {
            return Some(format!("banned by location constraint {}", location.id));
        }
        (self.is_opt_in && own().flat_map(scores).next().is_none())
            .then(|| "no location constraint allows it (symmetric-cluster=false)".to_owned())
    }

    /// The checks of a service on a node, and whether they cover its parameters.
    fn steps(&self, at: usize, node: usize) -> (Vec<Step<'a>>, bool) {
        let (view, service) = (self.view, &self.services[at]);
        let (mut needs, is_complete) = requirements::of(view, service.placed[0], node);
        if let Some(ip) = view.resources[service.top].replicas.first().and_then(|one| one.ip) {
            needs.extend(requirements::of(view, ip, node).0);
        }
        needs.retain(|need| !matches!(need, Requirement::Address(ip) if self.is_virtual(*ip)));

        let before = self.prerequisites.of(at);
        let step = |mut requirement: Requirement| {
            if let Requirement::Unit { provided, .. } = &mut requirement {
                let of_each = before
                    .iter()
                    .flat_map(|at| provided_directories(view, &self.services[*at], node));
                *provided = Vec::from_iter(BTreeSet::from_iter(of_each));
            }

            let mut all = before.iter().map(|at| &self.services[*at]);
            let provider = all.find(|first| may_provide(view, first, node, &requirement));
            let is_cut_off =
                before.len() >= PREREQUISITES_MAX && !matches!(requirement, Requirement::Agent(_));
            let provider = provider.map(|first| first.name).or(is_cut_off.then_some("a resource"));
            let requirement = match view.nodes[node].sort {
                NodeSort::Cluster => requirement,
                NodeSort::Remote | NodeSort::Guest => Requirement::Remote {
                    node: view.nodes[node].name.to_string(),
                    requirement: Box::new(requirement),
                },
            };
            if provider.is_none() {
                return (Check::conclusive(requirement), None);
            }

            let ids = service.placed.iter().map(|ix| &*view.resources[*ix].def.id);
            let place = |id: &str| (view.nodes[node].name.to_string(), id.to_owned());
            let excused_by = BTreeSet::from_iter(ids).into_iter().map(place).collect();
            (Check { requirement, is_conclusive: false, excused_by }, provider)
        };
        (needs.into_iter().map(step).collect(), is_complete)
    }

    /// A defect outranks a failure, which outranks a doubt. A confirmed start resolves most doubts.
    fn checked(&self, at: usize, node: usize) -> Candidate {
        let host = &self.view.nodes[node];
        let checker = self.checker_of(node).map(|member| &*self.view.nodes[member].name);
        let Some(results) = checker.and_then(|name| self.results.get(name)) else {
            return Candidate::Unknown(String::from(match host.sort {
                NodeSort::Cluster => "the node does not run readiness checks",
                NodeSort::Remote | NodeSort::Guest => {
                    "no member that runs readiness checks is connected to it"
                }
            }));
        };
        let record = self.record(at, node);
        let has_run = record.is_some_and(Record::has_run);

        let (steps, is_complete) = self.steps(at, node);
        let mut doubt = None;
        for (check, provider) in steps {
            let reason = match (results.verdicts.get(&check.id()), provider) {
                (Some(Verdict::Passed), _) => continue,
                (Some(Verdict::Failed(reason)), _)
                    if is_test(&check.requirement) && known_servers::lacks_address(reason) =>
                {
                    continue;
                }
                // The check of the image passes only if the engine answers.
                (None, _) if check.requirement.is_of_engine() => continue,
                (Some(Verdict::Failed(reason)), None) => {
                    let remedy = remedy(&check.requirement, self.services[at].name);
                    return Candidate::NotReady { reason: reason.clone(), remedy };
                }
                (Some(Verdict::Unknown(reason)), _) if is_perishable(&check.requirement) => {
                    reason.clone()
                }
                (Some(Verdict::Failed(_)), Some(provider))
                    if self.is_its_device(&check.requirement, provider)
                        || (has_run && self.brings_provider(at, node, &check.requirement)) =>
                {
                    continue;
                }
                (Some(Verdict::Unknown(_)) | None, _) if has_run => continue,
                (Some(Verdict::Failed(reason)), Some(provider)) => format!(
                    "it depends on {provider}, which has not taken over there ({reason}); {HOW_TO_FIND_OUT}"
                ),
                (Some(Verdict::Unknown(reason)), _) => format!("{reason}; {HOW_TO_FIND_OUT}"),
                (None, _) => "not checked yet".to_owned(),
            };
            doubt.get_or_insert(reason);
        }

        if let Some(failure) = record.and_then(Record::failure) {
            return self.doubted(at, node, failure);
        }
        if !is_complete && !has_run {
            doubt.get_or_insert_with(|| {
                format!(
                    "its agent cannot safely check its needs, and {HOW_TO_FIND_OUT}, or set the meta-attribute \
                     readiness-check=basic to expect it to work"
                )
            });
        }
        doubt.map_or(Candidate::Ready, Candidate::Unknown)
    }

    /// Whether something that may meet a requirement moves to the node together with the service. A prerequisite
    /// that may stay elsewhere cannot explain why an earlier start succeeded in spite of a failed check.
    fn brings_provider(&self, at: usize, node: usize, requirement: &Requirement) -> bool {
        let view = self.view;
        let companions = self.companions.of(at);
        let prerequisites = self.prerequisites.of(at);

        let moves_along = |other: usize| {
            let first = &self.services[other];
            let kind = known_agents::of(&view.resources[first.placed[0]].def).kind;
            first.top == self.services[at].top
                || companions.contains(&other)
                || matches!(kind, AgentKind::Mount | AgentKind::BlockDevice)
        };
        prerequisites.len() >= PREREQUISITES_MAX
            || prerequisites.into_iter().any(|other| {
                moves_along(other)
                    && may_provide(view, &self.services[other], node, requirement.on_host())
            })
    }

    /// Whether a missing path is the block device that this prerequisite makes. The doubt is then that resource's.
    fn is_its_device(&self, requirement: &Requirement, provider: &str) -> bool {
        let is_device =
            matches!(requirement.on_host(), Requirement::Path(path) if path.starts_with("/dev/"));
        let makes_devices = |service: &Service<'_>| {
            known_agents::of(&self.view.resources[service.placed[0]].def).kind
                == AgentKind::BlockDevice
        };
        is_device
            && self
                .services
                .iter()
                .any(|service| service.name == provider && makes_devices(service))
    }
}

/// Whether an inconclusive check means that something is gone since an earlier start, such as a pruned image.
fn is_perishable(requirement: &Requirement) -> bool {
    matches!(
        requirement.on_host(),
        Requirement::Image { .. } | Requirement::Engine(_) | Requirement::Interface(_)
    )
}

fn is_test(requirement: &Requirement) -> bool {
    matches!(requirement.on_host(), Requirement::SyntaxTest { .. } | Requirement::Unit { .. })
}

fn checks_of_engine(runtime: String) -> [Check; 2] {
    let requirements = [Requirement::Engine(runtime.clone()), Requirement::EngineStore(runtime)];
    requirements.map(Check::conclusive)
}

fn remedy(requirement: &Requirement, service: &str) -> String {
    match requirement {
        Requirement::Remote { requirement, .. } => remedy(requirement, service),
        Requirement::Agent(agent) => format!("install or repair {agent} there"),
        Requirement::Program(path) => format!("install {path} there"),
        Requirement::Path(path) => format!("make {path} available there"),
        Requirement::Interface(name) => {
            format!("check the settings, cable and switch port of {name}")
        }
        Requirement::Engine(_) => "start or repair the container engine there".to_owned(),
        Requirement::EngineStore(_) => "free some space there".to_owned(),
        Requirement::Image { image, .. } => {
            format!("provide the container runtime and {image} there")
        }
        Requirement::Unit { .. }
        | Requirement::NoCompose { .. }
        | Requirement::NoOutsider { .. } => "repair that there".to_owned(),
        Requirement::Address(_) => {
            "publish the port on all addresses, or on a virtual one".to_owned()
        }
        Requirement::SyntaxTest { .. } => "correct the configuration there".to_owned(),
        Requirement::Valid { .. } => {
            format!("repair the node, or correct the parameters of {service}")
        }
    }
}

fn unready_standby(reason: &str) -> Candidate {
    let remedy = "make the standby match the primary".to_owned();
    Candidate::NotReady { reason: reason.to_owned(), remedy }
}

/// Failures that keep a primitive off a node, addresses that clients could not reach there, and standbys that
/// could not serve them.
pub(crate) fn recorded(view: &Overview) -> BTreeMap<(&str, usize), Candidate> {
    let mut found = BTreeMap::new();
    let mut failed = |ix: usize, node: usize, reason: String| {
        let id = &*view.resources[ix].def.id;
        let clean_up = command!("systole resource cleanup {}", id);
        let remedy = format!("fix the cause, then run {clean_up}");
        found.insert((id, node), Candidate::NotReady { reason, remedy });
    };
    for (ix, rsc) in view.resources.iter().enumerate() {
        for (node, code) in &rsc.probes {
            failed(ix, *node, format!("its probe failed ({})", exit_status_text(*code)));
        }
    }
    for history in &view.history {
        for entry in &history.resources {
            if (1..=entry.fail_count).contains(&view.resources[entry.rsc].ban_after) {
                failed(entry.rsc, history.node, "it is banned after an earlier failure".to_owned());
            }
        }
    }
    for (node, host) in view.nodes.iter().enumerate() {
        for (name, value) in &host.attrs {
            if let Some(id) = name.strip_prefix(UNREADY) {
                found.insert((id, node), unready_standby(value));
            }
            if let Some(id) = name.strip_prefix(cib_model::not_ready::ATTRIBUTE) {
                let reason = format!("the host lacks its {value}");
                let remedy = "provide that; no cleanup is needed".to_owned();
                found.insert((id, node), Candidate::NotReady { reason, remedy });
            }
            // A start would adopt the address, but whatever has added it may also remove it.
            if let Some(id) = name.strip_prefix(reachability::STRAY_PREFIX) {
                let reason = format!("something other than the cluster has added {value}");
                found.entry((id, node)).or_insert(Candidate::Unknown(reason));
            }
            if let Some(id) = name.strip_prefix(reachability::PREFIX)
                && let Unreachable { is_confirmed: true, reason } = Unreachable::parse(value)
            {
                let remedy = "check the node's cable and switch port".to_owned();
                found.insert((id, node), Candidate::NotReady { reason: reason.to_owned(), remedy });
            }
        }
    }
    // A start succeeds in spite of a closed port, so the scheduler would not go on to another node.
    for doubt in crate::paths::doubts(view) {
        found.entry((doubt.id, doubt.node)).or_insert(Candidate::Unknown(doubt.text));
    }
    for (place, reason) in crate::servers::findings::doubts(view) {
        found.entry(place).or_insert(Candidate::Unknown(reason));
    }
    found
}
