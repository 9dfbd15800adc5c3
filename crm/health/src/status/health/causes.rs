//! Finds the problems that are only consequences of another one.
//!
//! A link hides the consequence's remedy, so it is made only if the cause has to be removed first. Whatever remains
//! afterwards is then listed by itself.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{Attrs, RuleInput, base_name, parse_op_key};

use super::services::unbanned_nodes;
use super::{Code, Command, Problem, nodes, shortages};
use crate::paths;
use crate::state::ClusterState;
use crate::status::{NodeFlag, Note, Resource, Status, intent};

/// The problems that can stand for an absent node. Earlier ones say more about what to do.
const OF_ABSENCE: [Code; 9] = [
    Code::FencingFailed,
    Code::NodeRejected,
    Code::NodeExcluded,
    Code::NodesDisconnected,
    Code::StateDiskFailing,
    Code::NodeLost,
    Code::NodeDumping,
    Code::NodeLeftOff,
    Code::NodeOffline,
];

/// As [`link`], and adds a problem for each standby that is the cause of another one.
pub fn link_with_standbys(cluster: &ClusterState, status: &Status, problems: &mut Vec<Problem>) {
    problems.retain(|problem| problem.code != Code::NodeInStandby);
    if problems.is_empty() {
        return;
    }
    problems.extend(nodes::standbys(status));
    link(cluster, status, problems);

    let causes =
        BTreeSet::from_iter(problems.iter().filter_map(|problem| problem.caused_by.clone()));
    problems.retain(|problem| {
        problem.code != Code::NodeInStandby || causes.contains(&problem.reference())
    });
}

/// Sets [`Problem::caused_by`].
pub fn link(cluster: &ClusterState, status: &Status, problems: &mut [Problem]) {
    if problems.len() < 2 {
        return;
    }
    let known = Known::of(cluster, status, problems);
    let direct: Vec<Option<usize>> = problems
        .iter()
        .enumerate()
        .map(|(at, problem)| known.cause_of(problem).filter(|cause| *cause != at))
        .collect();

    for at in 0..problems.len() {
        // Constraints can form a cycle, which has no first cause.
        let mut chain =
            std::iter::successors(direct[at], |cause| direct[*cause]).take(direct.len());
        let first = chain.find(|cause| direct[*cause].is_none());
        problems[at].caused_by = first.map(|cause| problems[cause].reference());
    }
}

/// Each number is the position of a problem.
struct Known<'a> {
    cluster: &'a ClusterState,
    status: &'a Status,
    problems: &'a [Problem],
    absent: BTreeMap<&'a str, usize>,
    /// The top-level resource around each id.
    tops: BTreeMap<&'a str, &'a Resource>,
    /// The problems of each top-level resource and its parts.
    by_top: BTreeMap<&'a str, Vec<usize>>,
    /// The outage that each primitive without a failure of its own is waiting for.
    waiting: BTreeMap<&'a str, usize>,
    /// The problems of the hosts that are short of something.
    shortages: Vec<usize>,
}

impl<'a> Known<'a> {
    fn of(cluster: &'a ClusterState, status: &'a Status, problems: &'a [Problem]) -> Known<'a> {
        let mut absent = BTreeMap::new();
        for node in status
            .nodes
            .iter()
            .filter(|node| !node.is_online() && !node.state.has(NodeFlag::Unclean))
        {
            let with = |code: &Code| {
                problems.iter().position(|one| one.code == *code && one.is_on(&node.name))
            };
            absent.extend(OF_ABSENCE.iter().find_map(with).map(|at| (node.name.as_str(), at)));
        }

        let mut tops = BTreeMap::new();
        for top in &status.resources {
            tops.insert(top.id.as_str(), top);
            tops.extend(top.leaves().into_iter().map(|leaf| (base_name(&leaf.id), top)));
        }

        let mut known = Known {
            cluster,
            status,
            problems,
            absent,
            tops,
            by_top: BTreeMap::new(),
            waiting: BTreeMap::new(),
            shortages: (0..problems.len())
                .filter(|at| problems[*at].code == Code::HostProblem)
                .collect(),
        };
        let mut outages = Vec::new();
        for (at, problem) in problems.iter().enumerate() {
            if let Some(top) = known.top(problem) {
                known.by_top.entry(&top.id).or_default().push(at);
            }
            if matches!(problem.code, Code::ServiceDown | Code::NotPromoted) {
                outages.extend(known.primitives(problem).into_iter().map(|id| (id, at)));
            }
        }
        if outages.len() > 1 {
            known.waiting = intent::waiting_for(&cluster.view, &outages);
        }
        known
    }

    fn top(&self, problem: &Problem) -> Option<&'a Resource> {
        self.tops.get(problem.subject.resource.as_deref()?).copied()
    }

    fn primitives(&self, problem: &Problem) -> BTreeSet<&'a str> {
        let Some(top) = self.top(problem) else { return BTreeSet::new() };
        let ids = top.leaves().into_iter().map(|leaf| base_name(&leaf.id));
        ids.filter(|id| problem.is_about(&top.id) || problem.is_about(id)).collect()
    }

    fn has_failed(&self, problem: &Problem) -> bool {
        let own = self.primitives(problem);
        let keys =
            self.status.failures.iter().filter_map(|failure| parse_op_key(&failure.operation));
        keys.into_iter().any(|(id, action, _)| action != "monitor" && own.contains(base_name(id)))
    }

    /// The problem of the first of these nodes, if all of them are absent.
    fn absence(&self, nodes: impl IntoIterator<Item = impl AsRef<str>>) -> Option<usize> {
        let all: Option<Vec<usize>> =
            nodes.into_iter().map(|node| self.absent.get(node.as_ref()).copied()).collect();
        all?.first().copied()
    }

    fn standby_of(&self, node: &str) -> Option<usize> {
        self.problems
            .iter()
            .position(|problem| problem.code == Code::NodeInStandby && problem.is_on(node))
    }

    /// As [`Known::absence`], if each of these nodes is absent or in standby.
    fn unavailability(&self, nodes: impl IntoIterator<Item = impl AsRef<str>>) -> Option<usize> {
        let cause = |node: &str| self.absent.get(node).copied().or_else(|| self.standby_of(node));
        let all: Option<Vec<usize>> = nodes.into_iter().map(|node| cause(node.as_ref())).collect();
        all?.first().copied()
    }

    /// The standby of a node that could otherwise run an instance, if the service has no second one.
    fn partner_in_standby(&self, top: &Resource, problem: &Problem) -> Option<usize> {
        let running = top.instances.as_ref()?.running;
        if running > 1 && !self.lacks_partner(problem) {
            return None;
        }
        self.host_in_standby(top)
    }

    /// The standby of any node that the service may run on.
    fn host_in_standby(&self, top: &Resource) -> Option<usize> {
        unbanned_nodes(self.cluster, &top.id).iter().find_map(|node| self.standby_of(&node.name))
    }

    fn absent_member(&self) -> Option<usize> {
        self.cluster.info.nodes.iter().find_map(|(_, name, _)| self.absence([name]))
    }

    fn with_code(&self, code: Code) -> Option<usize> {
        self.problems.iter().position(|problem| problem.code == code)
    }

    fn cause_of(&self, problem: &Problem) -> Option<usize> {
        match problem.code {
            // These outlast the node's absence.
            Code::SplitBrain
            | Code::DataLoss
            | Code::ProcedureInterrupted
            | Code::ProcedureRunning
            | Code::FencingUnsafe
            | Code::ConfigurationError
            | Code::SettingImpossible
            | Code::SettingUnsafe
            | Code::SettingDoubtful
            | Code::NodeInStandby => None,
            // A link may be why its node is absent.
            Code::LinkDown => None,
            // Without quorum, nothing is fenced.
            Code::NodeLost if !self.status.quorate && self.stands_for_node(problem) => {
                self.with_code(Code::NoQuorum)
            }
            // The audit has linked these.
            Code::FencingFragile => {
                let cause = problem.caused_by.as_ref()?;
                self.problems.iter().position(|other| other.reference() == *cause)
            }
            Code::QuorumAtRisk => self.absent_member().or(self.with_code(Code::WitnessDown)),
            Code::NoFailover | Code::FailoverRestricted => {
                let cause = self.lack_of_nodes().or_else(|| self.failure_elsewhere(problem));
                cause.or_else(|| self.failing_engine(problem))
            }
            Code::EngineFailing => self.problems.iter().position(|other| {
                other.code == Code::EngineStoreFull && other.subject.nodes == problem.subject.nodes
            }),
            Code::ResourceInMaintenance => self.maintenance_of(self.top(problem)?),
            _ => self
                .absence(&problem.subject.nodes)
                .or_else(|| self.shortage(problem))
                .or_else(|| self.cause_for_resource(problem))
                .or_else(|| self.closed_path(problem)),
        }
    }

    fn shortage(&self, problem: &Problem) -> Option<usize> {
        self.shortages.iter().copied().find(|at| {
            let mut nodes = self.problems[*at].subject.nodes.iter();
            nodes.any(|node| shortages::explains(&self.cluster.view, self.status, node, problem))
        })
    }

    /// The port or the MTU that keeps a replicated service from replicating.
    fn closed_path(&self, problem: &Problem) -> Option<usize> {
        let is_of_replication = matches!(
            problem.code,
            Code::AgentProblem
                | Code::NoSuccessor
                | Code::StandbyLagging
                | Code::VolumeDegraded
                | Code::WritesBlocked
        );
        if !is_of_replication || !self.lacks_partner(problem) {
            return None;
        }
        let mut own = self.within(self.top(problem)?, Code::HostNotReady);
        own.find(|(_, other)| paths::obstructs(&self.cluster.view, &other.subject))
            .map(|(at, _)| at)
    }

    fn stands_for_node(&self, problem: &Problem) -> bool {
        self.absence(&problem.subject.nodes).is_some_and(|at| self.problems[at] == *problem)
    }

    fn lack_of_nodes(&self) -> Option<usize> {
        let online = self.status.nodes.iter().filter(|node| node.is_online());
        let hosts = online.filter(|node| self.standby_of(&node.name).is_none());
        self.absent_member().or(self.with_code(Code::NodeInStandby)).filter(|_| hosts.count() < 2)
    }

    fn cause_for_resource(&self, problem: &Problem) -> Option<usize> {
        let top = self.top(problem)?;
        if top.is_connection() {
            return self.absence([&top.id]);
        }

        let lost = top.leaves().into_iter().filter(|leaf| leaf.has_note(Note::Lost));
        let loss = self.absence(lost.flat_map(|leaf| &leaf.nodes));
        let lacks_instances = || loss.or(self.absence(&top.instances.as_ref()?.missing_on));
        let lacks_partner = || lacks_instances().or_else(|| self.partner_in_standby(top, problem));
        match problem.code {
            Code::FenceDeviceStopped | Code::OperationFailed if top.is_fence_device() => {
                self.cause_for_device(problem).or(loss)
            }
            Code::InstancesMissing => lacks_instances().or_else(|| self.lack_of_copies(top)),
            Code::NoSuccessor => lacks_partner()
                .or_else(|| self.lack_of_copies(top))
                .or_else(|| self.maintenance_of(top))
                .or_else(|| self.failing_engine(problem))
                .or_else(|| self.lack_of_quorum()),
            Code::CommitsInOneSite => lacks_instances().or_else(|| self.host_in_standby(top)),
            Code::WritesBlocked if problem.subject.nodes.is_empty() => lacks_partner(),
            Code::AgentProblem if self.lacks_partner(problem) => {
                self.lack_of_copies(top).or_else(lacks_partner)
            }
            Code::VolumeDegraded if problem.subject.nodes.is_empty() => {
                self.partner_in_standby(top, problem)
            }
            Code::VolumeDegraded => self.unavailability(&problem.subject.nodes),
            Code::HostNotReady => self.failing_engine(problem),
            Code::OperationFailed => self.problems.iter().position(|other| {
                other.code == Code::NodeFailed && other.subject.nodes == problem.subject.nodes
            }),
            Code::ServiceDown | Code::NotPromoted if !self.has_failed(problem) => {
                let awaited = self
                    .primitives(problem)
                    .into_iter()
                    .find_map(|id| self.waiting.get(id).copied());
                loss.or(awaited)
                    .or_else(|| self.lack_of_copies(top))
                    .or_else(|| self.lack_of_hosts(top))
            }
            _ => None,
        }
    }

    /// The engine on the node that is not ready for a container, or on any node that could otherwise take it over.
    fn failing_engine(&self, problem: &Problem) -> Option<usize> {
        let ids = self.primitives(problem);
        let mut instances = ids.iter().flat_map(|id| self.cluster.instances_of(id));
        if !instances.any(crate::failover::is_container) {
            return None;
        }

        let is_near = |engine: &Problem| {
            problem.code != Code::HostNotReady
                || problem.subject.nodes.iter().any(|node| engine.is_on(node))
        };
        self.problems.iter().position(|other| other.code == Code::EngineFailing && is_near(other))
    }

    fn lack_of_hosts(&self, top: &Resource) -> Option<usize> {
        if self.absent.is_empty() && self.with_code(Code::NodeInStandby).is_none() {
            return None;
        }
        let nodes = unbanned_nodes(self.cluster, &top.id);
        let first = self.unavailability(nodes.iter().map(|node| &*node.name))?;

        // One command ends a standby or a temporary ban, whereas an absent node may take days.
        let mut present = nodes.iter().filter(|node| self.cluster.is_present(node));
        if let Some(standby) = present.find_map(|node| self.standby_of(&node.name)) {
            return Some(standby);
        }
        if self.has_temporary_ban(top) { None } else { Some(first) }
    }

    /// Whether `resource ban` keeps a resource off a node that is online.
    fn has_temporary_ban(&self, top: &Resource) -> bool {
        let view = &self.cluster.view;
        let is_own = |rsc: usize| {
            self.tops.get(&*view.resources[rsc].def.id).is_some_and(|own| own.id == top.id)
        };
        let mut temporary = view.bans.iter().filter(|ban| ban.id.starts_with("cli-"));
        temporary.any(|ban| is_own(ban.rsc) && self.cluster.is_present(&view.nodes[ban.node]))
    }

    /// Whether it is about a replicated service in which nothing is being replicated.
    fn lacks_partner(&self, problem: &Problem) -> bool {
        let service = problem.subject.resource.as_deref().and_then(|id| self.cluster.service(id));
        service.is_some_and(|service| {
            service.members.values().filter(|member| member.serves).count() < 2
        })
    }

    /// The problems with this code of a resource and its parts, with their positions.
    fn within(&self, top: &Resource, code: Code) -> impl Iterator<Item = (usize, &'a Problem)> {
        let positions = self.by_top.get(top.id.as_str()).into_iter().flatten();
        positions
            .map(|at| (*at, &self.problems[*at]))
            .filter(move |(_, problem)| problem.code == code)
    }

    /// A failure keeps a resource off the node that it has left.
    fn failure_elsewhere(&self, problem: &Problem) -> Option<usize> {
        let top = self.top(problem)?;
        let hosts = Vec::from_iter(top.leaves().into_iter().flat_map(|leaf| &leaf.nodes));
        let mut failures = self.within(top, Code::OperationFailed);
        failures
            .find(|(_, failure)| !hosts.iter().any(|node| failure.is_on(node)))
            .map(|(at, _)| at)
    }

    /// The first resource on a node in maintenance stands for all of them.
    fn maintenance_of(&self, top: &Resource) -> Option<usize> {
        let (at, own) = self.within(top, Code::ResourceInMaintenance).next()?;
        if !matches!(own.steps.first()?.typed, Some(Command::EndNodeMaintenance { .. })) {
            return Some(at);
        }
        self.problems.iter().position(|other| other.code == own.code && other.steps == own.steps)
    }

    /// With a member away, the next loss may leave no majority.
    fn lack_of_quorum(&self) -> Option<usize> {
        let ring = self.cluster.membership.as_ref()?;
        let cause = self.absent_member().or(self.with_code(Code::WitnessDown));
        cause.filter(|_| ring.total_votes <= ring.quorum)
    }

    fn lack_of_copies(&self, top: &Resource) -> Option<usize> {
        let is_part = |id: &str| self.tops.get(id).is_some_and(|own| own.id == top.id);
        let service =
            self.cluster.services.iter().find(|service| {
                is_part(&service.id) || service.parts.iter().any(|id| is_part(id))
            })?;
        let lack = service.lack_of_copies.as_ref()?.reference();
        self.problems.iter().position(|problem| problem.reference() == lack)
    }

    /// A BMC loses its power together with its host. Otherwise the verification describes the device.
    fn cause_for_device(&self, problem: &Problem) -> Option<usize> {
        let id = self.primitives(problem).pop_first()?;
        let mut params = Attrs::new();
        self.cluster.instances_of(id).next()?.def.params.unpack(
            &RuleInput::default(),
            &mut params,
            &mut None,
        );

        let hosts =
            params.get("pcmk_host_list").or(params.get("pcmk_host_map")).unwrap_or_default();
        let words = hosts.split([' ', '\t', ',', ';', ':', '=']);
        let targets = words.filter(|word| self.status.nodes.iter().any(|node| node.name == *word));
        if let Some(absence) = self.absence(targets) {
            return Some(absence);
        }

        let is_device = |found: &crm_fencer::Problem| found.device.as_deref() == Some(id);
        match self.cluster.fence_readiness.iter().find(|node| node.problems.iter().any(is_device)) {
            Some(target) => self.problems.iter().position(|other| {
                matches!(other.code, Code::CannotFence | Code::FencingReduced)
                    && other.is_on(&target.node)
            }),
            // A device is often kept off the node that it fences.
            None if problem.code == Code::FenceDeviceStopped && !self.has_failed(problem) => {
                self.lack_of_nodes().or_else(|| self.lack_of_hosts(self.top(problem)?))
            }
            None => None,
        }
    }
}
