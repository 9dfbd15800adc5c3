//! Whether each running service could fail over.
//!
//! Colocations and capacity make this depend on all other services, so the scheduler decides: it plans once
//! per node, with that node in standby and with bans for the nodes that are not ready.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cib_model::{Blocks, Constraint, Location, LocationTarget, Model, NodeDef, NodeType, Role};
use crm_readiness::{Results, Verdict};
use crm_scheduler::explain::{Obstacles, obstacles};
use crm_scheduler::overview::Overview;
use crm_scheduler::{Change, PlanFlags, schedule_model};

use super::survey::{Ban, Candidate, Survey, recorded};

/// Maximum number of distinct reasons in a warning.
const REASONS_MAX: usize = 3;

/// The limit on planning, as the product of plans, resources and nodes.
#[derive(Clone, Copy, Debug)]
pub struct Effort(pub usize);

impl Effort {
    /// For the status, metrics and pages, which are requested often.
    pub const QUICK: Effort = Effort(100_000);
    pub const THOROUGH: Effort = Effort(5_000_000);
}

/// The outcome for a service that loses its current node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failover {
    /// It would run on this node, which is ready.
    Ready(String),
    /// It may be able to fail over; the text gives the reason for the doubt.
    Unknown(String),
    Nowhere,
}

/// The failover readiness of a running service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    pub name: String,
    /// The node whose loss is assessed: for a service on a guest node, the guest's host.
    pub host: String,
    /// Whether the service is down until that node has been fenced.
    pub needs_fence: bool,
    /// Whether it runs only in a partition with quorum.
    pub needs_quorum: bool,
    /// Where it would run, if the fence and the quorum allow that.
    pub failover: Failover,
    /// The state of each node, by name.
    pub nodes: Vec<(String, Candidate)>,
    /// Its index in the [`Survey`].
    at: usize,
}

impl Assessment {
    /// The services that this one may need: it follows them in a group, an order or a colocation.
    pub fn prerequisites<'a>(&self, survey: &Survey<'a>) -> Vec<&'a str> {
        let found = survey.prerequisites.of(self.at);
        found.into_iter().map(|at| survey.services[at].name).collect()
    }

    /// The services that it cannot run without, because of mandatory colocations.
    pub fn companions<'a>(&self, survey: &Survey<'a>) -> Vec<&'a str> {
        let found = survey.companions.of(self.at);
        found.into_iter().map(|at| survey.services[at].name).collect()
    }

    /// A plan names only one target, and says nothing about the other nodes that seem ready.
    fn exclude_nodes_without_companions(&mut self, survey: &Survey<'_>) {
        for (node, (_, state)) in survey.nodes().zip(&mut self.nodes) {
            if matches!(state, Candidate::Ready | Candidate::Unknown(_))
                && let Some(reason) = survey.excluded_companion(self.at, node)
            {
                *state = Candidate::Excluded(reason);
            }
        }
    }

    fn has_defect(&self) -> bool {
        self.nodes.iter().any(|(_, state)| matches!(state, Candidate::NotReady { .. }))
    }

    /// Whether a defect leaves the service without a node to fail over to. Constraints and standby alone
    /// are the operator's decision.
    pub fn is_stranded(&self) -> bool {
        self.failover == Failover::Nowhere && self.has_defect()
    }

    /// Describes a stranded service: the nodes, reasons and remedies.
    pub fn warning(&self) -> String {
        let mut defects: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
        for (node, state) in &self.nodes {
            if let Candidate::NotReady { reason, remedy } = state {
                defects.entry((reason, remedy)).or_default().push(node);
            }
        }
        let mut text = format!("{} has nowhere to fail over.", self.name);
        for ((reason, remedy), nodes) in defects.iter().take(REASONS_MAX) {
            text += &format!(" On {}: {reason}; {remedy}.", nodes.join(", "));
        }
        if defects.len() > REASONS_MAX {
            text += " See 'systole readiness' for the other nodes.";
        }
        text
    }
}

/// Assesses all running services.
pub fn assess(survey: &Survey<'_>, effort: Effort) -> Vec<Assessment> {
    let mut all = assess_where(survey, effort, |_| true);
    for assessment in &mut all {
        assessment.exclude_nodes_without_companions(survey);
    }
    all
}

/// The services for which [`Assessment::is_stranded`] holds. This plans only if there may be one.
pub fn stranded(view: &Overview, results: &Results) -> Vec<Assessment> {
    let strategy = view.model().options.get("placement-strategy");
    let has_capacity = strategy.is_some_and(|name| !name.eq_ignore_ascii_case("default"));
    let mut verdicts = results.values().flat_map(|node| node.verdicts.values());
    let has_failed = verdicts.any(|verdict| matches!(verdict, Verdict::Failed(_)));
    if !has_capacity && !has_failed && recorded(view).is_empty() {
        return Vec::new();
    }
    let survey = Survey::new(view, results);
    let mut all = assess_where(&survey, Effort::QUICK, |one| has_capacity || one.has_defect());
    all.retain(Assessment::is_stranded);
    all
}

fn assess_where(
    survey: &Survey<'_>,
    effort: Effort,
    is_wanted: impl Fn(&Assessment) -> bool,
) -> Vec<Assessment> {
    let view = survey.view;
    let mut by_host: BTreeMap<usize, Vec<(usize, Assessment)>> = BTreeMap::new();
    for at in survey.watched() {
        let service = &survey.services[at];
        let Some(node) = promoted_on(survey, at).or(service.nodes.first().copied()) else {
            continue;
        };
        let state = |node: usize| (view.nodes[node].name.to_string(), survey.candidate(at, node));
        let nodes: Vec<_> = survey.nodes().map(state).collect();
        // A guest node fails over together with its services.
        let host = view.nodes[node].host.unwrap_or(node);
        let is_possible = |(name, state): &(String, Candidate)| {
            **name != *view.nodes[host].name
                && !matches!(state, Candidate::NotReady { .. } | Candidate::Excluded(_))
        };
        let failover = match nodes.iter().any(is_possible) {
            true => Failover::Unknown("the cluster is too large to plan every failover".to_owned()),
            false => Failover::Nowhere,
        };

        // The other instances of a clone keep serving while the lost node is being fenced.
        let has_twin = service.nodes.len() > 1 && promoted_on(survey, at).is_none();
        let meta = &view.resources[service.placed[0]].meta;
        let requires =
            meta.iter().find(|(name, _)| &**name == "requires").map(|(_, value)| &**value);
        let assessment = Assessment {
            name: service.name.to_owned(),
            host: view.nodes[host].name.to_string(),
            needs_fence: !has_twin && !matches!(requires, Some("nothing" | "quorum")),
            needs_quorum: requires != Some("nothing"),
            failover,
            nodes,
            at,
        };
        if is_wanted(&assessment) {
            by_host.entry(host).or_default().push((at, assessment));
        }
    }
    let is_open = |(_, one): &(usize, Assessment)| one.failover != Failover::Nowhere;
    let mut hosts: Vec<_> = by_host.iter_mut().filter(|(_, own)| own.iter().any(is_open)).collect();
    hosts.sort_by_cached_key(|(_, own)| !own.iter().any(|(_, one)| one.has_defect()));
    hosts.truncate(effort.0 / (view.resources.len() * view.nodes.len()).max(1));
    let bans = if hosts.is_empty() { Vec::new() } else { survey.bans() };
    for (host, own) in hosts {
        plan_without(survey, &bans, *host, own);
    }
    let all: BTreeMap<usize, Assessment> = by_host.into_values().flatten().collect();
    all.into_values().collect()
}

/// The node of a service's promoted instance.
fn promoted_on(survey: &Survey<'_>, at: usize) -> Option<usize> {
    let (resources, service) = (&survey.view.resources, &survey.services[at]);
    let nth = service.instances.iter().position(|ix| resources[*ix].role == Role::Promoted)?;
    resources[service.placed[nth]].nodes.first().copied()
}

/// Decides the failover of the services on `host`.
fn plan_without(survey: &Survey<'_>, bans: &[Ban], host: usize, own: &mut [(usize, Assessment)]) {
    let view = survey.view;
    let model = Arc::new(model_without(view, bans, host));
    let plan = schedule_model(Arc::clone(&model), model.now, PlanFlags::for_live_cluster(), 0);
    let changes = plan.summary().iter().filter_map(|one| Some((one.resource.as_deref()?, one)));
    let changes: BTreeMap<&str, &Change> = changes.collect();
    let place = |at: usize, promoted: bool| {
        let service = &survey.services[at];
        service.instances.iter().zip(&service.placed).find_map(|(instance, placed)| {
            let (_, role) = afterwards(view, &changes, *instance)?;
            let (node, _) = afterwards(view, &changes, *placed)?;
            (*node != *view.nodes[host].name && (!promoted || role == Role::Promoted))
                .then_some(node)
        })
    };
    let target = |at: usize| place(at, promoted_on(survey, at).is_some());
    // Many agents set a promotion score only after the promoted instance is gone.
    let is_undecided = |at: &usize| target(*at).is_none() && place(*at, false).is_some();
    let mut stopped = BTreeSet::new();
    for (at, one) in own.iter_mut().filter(|(_, one)| one.failover != Failover::Nowhere) {
        let related = || std::iter::once(*at).chain(survey.prerequisites.of(*at));
        one.failover = if let Some(node) = target(*at) {
            match one.nodes.iter().find(|(name, _)| name == node) {
                Some((_, Candidate::Unknown(why))) => {
                    Failover::Unknown(format!("on {node}: {why}"))
                }
                _ => Failover::Ready(node.to_owned()),
            }
        } else if let Some(clone) = related().find(is_undecided) {
            let name = survey.services[clone].name;
            Failover::Unknown(format!("no other instance of {name} is eligible for promotion yet"))
        } else {
            stopped.insert(*at);
            Failover::Nowhere
        };
    }
    if stopped.is_empty() {
        return;
    }
    let id = |at: usize| &*view.resources[survey.services[at].placed[0]].id;
    let found = obstacles(&model, model.now, stopped.iter().map(|at| id(*at)));
    for (at, one) in own {
        if let Some(obstacles) = found.get(id(*at)) {
            add_obstacles(one, obstacles, bans);
        }
    }
}

/// The node and role of an instance after a plan, unless it is stopped.
fn afterwards<'a>(
    view: &'a Overview,
    changes: &BTreeMap<&str, &'a Change>,
    ix: usize,
) -> Option<(&'a str, Role)> {
    let rsc = &view.resources[ix];
    match changes.get(&*rsc.id).filter(|change| !change.blocked) {
        Some(change) if change.what == "Stop" => None,
        Some(change) => Some((change.to.as_deref().or(change.from.as_deref())?, change.roles.1)),
        None => Some((&view.nodes[*rsc.nodes.first()?].name, rsc.role)),
    }
}

/// Adds the scheduler's reasons against the nodes that seemed possible.
fn add_obstacles(assessment: &mut Assessment, obstacles: &Obstacles, bans: &[Ban]) {
    for (node, state) in &mut assessment.nodes {
        if !matches!(state, Candidate::Ready | Candidate::Unknown(_)) {
            continue;
        }
        let own = obstacles.nodes.iter().find(|(name, _)| name == node).map(|(_, text)| text);
        let text = own.or(obstacles.causes.first());
        let reason = Ban::explain(bans, text.map_or("a resource that it needs cannot run", |t| t));
        *state = if obstacles.full.contains(node) {
            let remedy = "add capacity, or lower the resources' utilization".to_owned();
            Candidate::NotReady { reason, remedy }
        } else {
            Candidate::Excluded(reason)
        };
    }
}

fn model_without(view: &Overview, bans: &[Ban], host: usize) -> Model {
    let (mut model, host) = (view.model().clone(), &view.nodes[host]);
    model.constraints.extend(bans.iter().map(|ban| {
        Constraint::Location(Location {
            id: ban.id.as_str().into(),
            target: LocationTarget::Resource(ban.resource.as_str().into()),
            node: Some(ban.node.as_str().into()),
            score: Some("-INFINITY".into()),
            role: None,
            discovery: None,
            rule: None,
            sets: Vec::new(),
        })
    }));
    let standby = Blocks::of(&[("standby", "on")]);
    match model.nodes.iter_mut().find(|node| node.name == host.name) {
        Some(node) => node.attrs.0 = [standby.0, node.attrs.0.clone()].concat(),
        // A remote node need not have an entry.
        None => model.nodes.push(NodeDef {
            id: host.id.clone(),
            name: host.name.clone(),
            kind: Some(NodeType::Remote),
            score: 0,
            attrs: standby,
            utilization: Blocks::default(),
        }),
    }
    model
}
