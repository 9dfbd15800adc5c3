//! What one partition would do after a failure, and which services it would serve in the end.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cib_model::{ResourceKind, Role, base_name};
use crm_fencer::prospect::{Confirmation, Doubt, FailureCause, Power};
use crm_graph::{Action, ActionKind};
use crm_scheduler::overview::{NodeSort, NodeView};
use membership_base::mutant::{Mutant, mutant};

use super::data::Effect;
use super::execution::End;
use super::fences::{DetectionTimes, FenceResult};
use super::incidents::{Crash, Incidents};
use super::inheritance::Fates;
use super::outcome::{Cause, Delay, Need, Outcome};
use super::placement::Placement;
use super::plans::{Planned, fence_target};
use super::votes::Partition;
use super::{Fate, Forecast, Kind, Loss, Outlook, causes};
use crate::failover::{Evidence, Survey};
use crate::services::lineage;
use crate::state::ClusterState;

/// The instances that serve clients now.
pub(super) struct Serving<'a> {
    /// By the index of a service that runs.
    services: BTreeMap<usize, Served<'a>>,
    /// The service of each primitive, by the id that actions use.
    primitives: BTreeMap<&'a str, usize>,
}

struct Served<'a> {
    /// Only a promoted instance serves.
    needs_promotion: bool,
    /// It must not be served twice.
    is_exclusive: bool,
    /// The id of each instance that serves, and its node.
    instances: Vec<(&'a str, &'a NodeView)>,
}

impl<'a> Serving<'a> {
    pub(super) fn of(cluster: &'a ClusterState, survey: &Survey<'a>) -> Serving<'a> {
        let view = &cluster.view;
        let mut serving = Serving { services: BTreeMap::new(), primitives: BTreeMap::new() };

        for (at, service) in survey.services.iter().enumerate() {
            let mut running = Vec::new();
            for rsc in service.instances.iter().map(|ix| &view.resources[*ix]) {
                let id = if rsc.unique { &*rsc.id } else { base_name(&rsc.id) };
                serving.primitives.insert(id, at);
                if !rsc.disabled
                    && let Some(node) = crate::services::host(view, rsc)
                {
                    running.push((id, node, rsc.role == Role::Promoted));
                }
            }

            let needs_promotion = running.iter().any(|(.., is_promoted)| *is_promoted);
            running.retain(|(.., is_promoted)| *is_promoted == needs_promotion);
            let mut containers = lineage(view, service.instances[0]);
            let is_single = containers.all(|ix| view.resources[ix].def.kind <= ResourceKind::Group);

            if !running.is_empty() {
                let is_exclusive = is_single || (needs_promotion && running.len() == 1);
                let instances = running.into_iter().map(|(id, node, _)| (id, node)).collect();
                serving.services.insert(at, Served { needs_promotion, is_exclusive, instances });
            }
        }
        serving
    }

    pub(super) fn service_of(&self, id: &str) -> Option<usize> {
        self.primitives.get(self.instance_id(id)).copied()
    }

    /// Whether a service is not served by this node now.
    pub(super) fn is_new_node(&self, at: usize, node: &str) -> bool {
        self.services[&at].instances.iter().all(|(_, own)| *own.name != *node)
    }

    /// The instances of an anonymous clone have a number only in some places.
    fn instance_id<'i>(&self, id: &'i str) -> &'i str {
        if self.primitives.contains_key(id) { id } else { base_name(id) }
    }
}

/// A partition with the result of its plan.
pub(super) struct Side {
    pub(super) partition: Partition,
    detection: DetectionTimes,
    pub(super) planned: Option<Rc<Planned>>,
    /// The fence of each lost node and of any other target, and whether the plan has it.
    fences: BTreeMap<String, (FenceResult, bool)>,
    fates: Fates,
    unmeasured: BTreeSet<String>,
}

/// A service while a plan is followed.
#[derive(Default)]
pub(super) struct Course<'t> {
    /// By id and node: the instances that serve, each with the end of the action since which it does.
    serving: BTreeMap<(&'t str, &'t str), Option<End<'t>>>,
    /// An instance that served is on a lost node.
    pub(super) has_lost_instance: bool,
    /// An instance that served has died.
    pub(super) crash: Option<&'t Crash<'t>>,
    /// The node for whose fence a start or promotion waits.
    pub(super) stuck_at: Option<&'t str>,
}

impl Side {
    /// The side of the nodes that have not failed.
    pub(super) fn after(forecast: &Forecast<'_>, loss: &Loss, incidents: &Incidents<'_>) -> Side {
        let power = match loss.kind {
            Kind::SwitchedOff => Power::Off,
            Kind::CutOff | Kind::Split => Power::On,
            Kind::LostPower | Kind::WitnessLost => Power::Lost,
        };
        let lost = loss.nodes.iter().map(String::as_str).collect();
        let partition = forecast.votes.partition(&lost, loss.kind != Kind::WitnessLost, power);
        Side::of(forecast, partition, incidents)
    }

    pub(super) fn of(
        forecast: &Forecast<'_>,
        partition: Partition,
        incidents: &Incidents<'_>,
    ) -> Side {
        let detection = if partition.lost.is_empty() && !incidents.is_empty() {
            DetectionTimes::after(incidents.detection())
        } else {
            forecast.fences.detection_times(&forecast.votes, &partition)
        };
        let planned = forecast.plan(&partition, incidents);
        let mut side = Side {
            partition,
            detection,
            planned: planned.clone(),
            fences: BTreeMap::new(),
            fates: BTreeMap::new(),
            unmeasured: BTreeSet::new(),
        };

        side.foresee_fences(forecast, incidents);
        let mut courses = side.begin_courses(forecast, incidents);
        if let Some(planned) = &planned {
            side.follow(forecast, planned, &mut courses);
        }
        for (at, course) in &courses {
            let fate = side.judge(forecast, *at, course);
            side.fates.insert(*at, fate);
        }
        side.add_effects_on_data(forecast);
        side.pass_on_to_dependents(forecast);
        side
    }

    pub(super) fn placement<'s>(&'s self, forecast: &'s Forecast<'_>) -> Placement<'s> {
        let bans = self.planned.as_ref().map_or(&[][..], |planned| &planned.bans);
        Placement { survey: &forecast.survey, lost: &self.partition.lost, bans }
    }

    fn pass_on_to_dependents(&mut self, forecast: &Forecast<'_>) {
        if self.fates.values().all(|(outcome, _)| outcome.cause().is_none()) {
            return;
        }

        let mut fates = std::mem::take(&mut self.fates);
        let placement = self.placement(forecast);
        forecast.inheritance().pass_on_outages(&mut fates, |at| placement.is_ruled_out(at));
        forecast.inheritance().pass_on_doubts(&mut fates);
        self.fates = fates;
    }

    fn foresee_fences(&mut self, forecast: &Forecast<'_>, incidents: &Incidents<'_>) {
        if !forecast.fences.are_enabled() {
            return;
        }

        let mut targets: BTreeMap<&str, Option<&Action>> = BTreeMap::new();
        for node in &forecast.cluster.view.nodes {
            if node.sort != NodeSort::Guest && self.partition.lost.contains(&*node.name) {
                targets.insert(&node.name, None);
            }
        }
        for synapse in self.planned.iter().flat_map(|planned| &planned.transition.synapses) {
            targets.extend(fence_target(&synapse.action).map(|node| (node, Some(&synapse.action))));
        }

        for (node, action) in targets {
            let result = forecast.fences.fence(
                &forecast.votes,
                &self.partition,
                self.detection,
                node,
                action,
            );
            let result =
                if incidents.fails_fence_of(node) { Err(FailureCause::Broken) } else { result };
            self.fences.insert(node.to_owned(), (result, action.is_some()));
        }
    }

    /// Whether the resources on a node are gone, whatever the plan says.
    fn has_lost(&self, forecast: &Forecast<'_>, node: &NodeView) -> bool {
        let host = node.host.map_or(node, |ix| &forecast.cluster.view.nodes[ix]);
        let is_reset = forecast.fences.is_reset(&self.partition, &host.name)
            && !mutant(Mutant::ForecastWithoutReset);
        let is_fenced = matches!(self.fences.get(&*host.name), Some((Ok(_), true)));

        is_reset
            || is_fenced
            || [node, host].iter().any(|one| self.partition.lost.contains(&*one.name))
    }

    fn begin_courses<'t>(
        &self,
        forecast: &'t Forecast<'_>,
        incidents: &'t Incidents<'t>,
    ) -> BTreeMap<usize, Course<'t>> {
        let nodes = &forecast.cluster.view.nodes;
        let mut courses = BTreeMap::new();
        for (at, served) in &forecast.serving.services {
            let mut course = Course::default();
            for (id, node) in &served.instances {
                // The resource inside a bundle dies with its container.
                let host = node.host.map_or(*node, |ix| &nodes[ix]);
                let is_its = |crash: &&Crash<'_>| {
                    crash.at == *at
                        && [node.name.as_ref(), host.name.as_ref()].contains(&&*crash.node.name)
                };

                if self.has_lost(forecast, node) {
                    course.has_lost_instance = true;
                } else if course.crash.is_none()
                    && let Some(crash) = incidents.crashes.iter().find(is_its)
                {
                    course.crash = Some(crash);
                } else {
                    course.serving.insert((*id, &*node.name), None);
                }
            }
            courses.insert(*at, course);
        }
        courses
    }

    /// The end of a fence, for whatever waits for it.
    fn end_of_fence<'t>(&self, node: &'t str) -> Option<End<'t>> {
        let (result, _) = self.fences.get(node)?;
        let Ok(Confirmation { at, may_be_later, may_be_sooner, doubt, .. }) = *result else {
            return Some(End::Stuck(node));
        };

        let after = Delay {
            detection: self.detection.plan_at,
            fencing: at.saturating_sub(self.detection.plan_at),
            operations: Duration::ZERO,
            is_minimum: may_be_later,
            is_maximum: may_be_sooner,
        };
        Some(End::Done { after, unverified: doubt.map(|_| node) })
    }

    fn follow<'t>(
        &mut self,
        forecast: &Forecast<'_>,
        planned: &'t Planned,
        courses: &mut BTreeMap<usize, Course<'t>>,
    ) {
        let fence_for = |action: &'t Action| {
            let node = action.on_node.as_deref()?;
            let is_on_lost_node =
                action.kind == ActionKind::Resource && self.partition.lost.contains(node);
            if fence_target(action).is_some() || is_on_lost_node {
                self.end_of_fence(node)
            } else {
                None
            }
        };
        // How soon a remote node is missed depends on its connection.
        let loses_remote_node =
            self.partition.lost.iter().any(|node| forecast.votes.id_of(node).is_none());
        let is_minimum = loses_remote_node || planned.takes_several_transitions;
        // A crash counts with the whole interval of its monitor.
        let is_maximum = courses.values().any(|course| course.crash.is_some());
        let begin =
            Delay { detection: self.detection.plan_at, is_minimum, is_maximum, ..Delay::default() };

        let mut unmeasured = BTreeSet::new();
        let ends = forecast.durations.execute(
            &planned.transition,
            forecast.fences.throttle(),
            begin,
            fence_for,
            &mut unmeasured,
        );
        self.unmeasured = unmeasured;

        for (action, end) in ends {
            if action.kind == ActionKind::Resource
                && let (Some(resource), Some(node)) = (&action.resource, action.on_node.as_deref())
                && let Some(at) = forecast.serving.service_of(&resource.id)
                && let Some(course) = courses.get_mut(&at)
            {
                let instance = (forecast.serving.instance_id(&resource.id), node);
                let needs_promotion = forecast.serving.services[&at].needs_promotion;
                course.apply(&action.operation, instance, needs_promotion, end);
            }
        }
    }

    fn judge(
        &self,
        forecast: &Forecast<'_>,
        at: usize,
        course: &Course<'_>,
    ) -> (Outcome, Option<String>) {
        let mut candidates = Vec::new();
        for ((_, node), since) in &course.serving {
            let outcome = match since {
                None if self.planned.is_none() => Outcome::Unknown(causes::too_large()),
                None => Outcome::StaysUp,
                Some(_) if forecast.fences.is_reset(&self.partition, node) => continue,
                Some(end) if forecast.is_for_planned_work => self.outcome_of_wait(forecast, *end),
                Some(end) => {
                    let is_new_node = forecast.serving.is_new_node(at, node);
                    let doubt = causes::doubt_about_node(forecast, at, node)
                        .or_else(|| causes::unseen_data(forecast, at).filter(|_| is_new_node));
                    let outcome = self.outcome_of_wait(forecast, *end);
                    doubt.map_or(outcome.clone(), |doubt| outcome.or_worse(Outcome::Unknown(doubt)))
                }
            };
            candidates.push((outcome, Some((*node).to_owned())));
        }

        let best = candidates.into_iter().min_by_key(|(outcome, _)| outcome.badness());
        best.unwrap_or_else(|| (causes::of_outage(forecast, self, at, course), None))
    }

    /// The outcome for clients that wait for an action.
    fn outcome_of_wait(&self, forecast: &Forecast<'_>, end: End<'_>) -> Outcome {
        match end {
            End::Done { after, unverified: None } => Outcome::Recovered(after),
            End::Done { unverified: Some(node), .. } => {
                Outcome::Unknown(self.doubt_about_fence(forecast, node))
            }
            End::Stuck(node) => Outcome::StaysDown(self.why_unfenced(forecast, node)),
        }
    }

    fn doubt_about_fence(&self, forecast: &Forecast<'_>, node: &str) -> Cause {
        match self.fences.get(node) {
            Some((Ok(Confirmation { doubt: Some(Doubt::UnknownAgent), .. }), _)) => {
                causes::unknown_agent(forecast.fences.unknown_agent(node).unwrap_or_default())
            }
            _ => causes::unverified(node),
        }
    }

    pub(super) fn why_unfenced(&self, forecast: &Forecast<'_>, node: &str) -> Cause {
        let failure = self.fences.get(node).and_then(|(result, _)| result.err());
        causes::unfenced(forecast, node, failure)
    }

    /// A lost node that is never proven to be down.
    pub(super) fn unfenced_node(&self) -> Option<&str> {
        let mut failing = self.fences.iter().filter(|(_, (result, _))| result.is_err());
        failing.next().map(|(node, _)| node.as_str())
    }

    /// The end of waiting until every lost node is fenced.
    fn all_fenced(&self) -> End<'_> {
        let begin = End::after(Delay { detection: self.detection.view_at, ..Delay::default() });
        self.fences.keys().filter_map(|node| self.end_of_fence(node)).fold(begin, End::and)
    }

    /// The end of waiting until a change of the CIB is acknowledged.
    fn record_stored(&self) -> End<'_> {
        if self.partition.standing.is_exclusive {
            End::after(Delay { detection: self.detection.view_at, ..Delay::default() })
        } else {
            self.all_fenced()
        }
    }

    /// What becomes of a replicated service's clients, and of those of the services that run with it.
    fn add_effects_on_data(&mut self, forecast: &Forecast<'_>) {
        let Some(planned) = self.planned.clone() else { return };
        let mut of_data = BTreeMap::new();
        for (at, effect) in &planned.data {
            let Some((planned_outcome, _)) = self.fates.get(at) else { continue };
            of_data.insert(*at, self.outcome_of_data(forecast, effect, planned_outcome));
        }
        if of_data.is_empty() {
            return;
        }

        for (at, (outcome, _)) in &mut self.fates {
            // The scheduler has only seen that a service which it needs is not promoted.
            let lacks_something = outcome.cause().is_some_and(|cause| {
                matches!(cause.need, Need::Node | Need::Score) && !cause.is_defect
            });
            let mut related = forecast.survey.companions.of(*at);
            if lacks_something {
                related.extend(forecast.survey.prerequisites.of(*at));
            }

            // The plan has the effect of a missing node on the others already.
            let is_news =
                |other: &&Outcome| other.cause().is_none_or(|cause| cause.need != Need::Node);
            let of_others = related.iter().filter_map(|other| of_data.get(other)).filter(is_news);
            for other in of_others.chain(of_data.get(at)) {
                let explains = lacks_something && matches!(other, Outcome::StaysDown(_));
                if explains || other.badness() > outcome.badness() {
                    *outcome = other.clone();
                }
            }
        }
    }

    fn outcome_of_data(
        &self,
        forecast: &Forecast<'_>,
        effect: &Effect,
        planned: &Outcome,
    ) -> Outcome {
        let after_wait = |end| match self.outcome_of_wait(forecast, end) {
            _ if !self.partition.standing.is_quorate => {
                Outcome::StaysDown(causes::no_quorum(forecast, &self.partition))
            }
            _ if self.partition.is_outnumbered => Outcome::StaysDown(causes::outnumbered()),
            outcome => outcome,
        };
        match effect {
            Effect::WaitsForRecord => after_wait(self.record_stored()),
            Effect::WaitsForFence => {
                // The service notices the loss by its own timers.
                let unknown_time = End::after(Delay { is_minimum: true, ..Delay::default() });
                after_wait(self.all_fenced().and(unknown_time))
            }
            Effect::Replaced { loss, replay } => {
                let mut outcome = planned.clone().or_worse(after_wait(self.record_stored()));
                if let Outcome::Recovered(delay) = &mut outcome {
                    delay.operations += replay.unwrap_or_default();
                    delay.is_minimum |= replay.is_none();
                }
                match (outcome, loss) {
                    (Outcome::Recovered(delay), Some(loss)) => {
                        Outcome::RecoveredWithLoss(delay, loss.clone())
                    }
                    (outcome, _) => outcome,
                }
            }
            // Without a fence or quorum, it does not even come to that.
            Effect::Unusable(cause)
                if cause.need == Need::Standby && matches!(planned, Outcome::StaysDown(_)) =>
            {
                planned.clone()
            }
            Effect::NoSuccessor(cause) | Effect::Unusable(cause) => {
                Outcome::StaysDown(cause.clone())
            }
            Effect::Unknown(cause) => Outcome::Unknown(cause.clone()),
        }
    }

    pub(super) fn for_any_service(&self, forecast: &Forecast<'_>) -> Outcome {
        if !forecast.may_fence(&self.partition) {
            Outcome::StaysDown(causes::no_quorum(forecast, &self.partition))
        } else if self.partition.lost.is_empty() {
            Outcome::StaysUp
        } else {
            let planned =
                End::after(Delay { detection: self.detection.plan_at, ..Delay::default() });
            self.outcome_of_wait(forecast, self.all_fenced().and(planned))
        }
    }

    /// Whether its plan puts an end to these nodes.
    pub(super) fn fences_all(&self, nodes: &BTreeSet<String>) -> bool {
        nodes.iter().all(|node| matches!(self.fences.get(node), Some((Ok(_), true))))
    }

    /// When it sends its first power-off to the other side.
    pub(super) fn first_command(&self) -> Option<Duration> {
        let commands =
            self.partition.lost.iter().filter_map(|node| match self.fences.get(node)? {
                (Ok(confirmation), true) => Some(confirmation.commanded_at),
                _ => None,
            });
        commands.min()
    }

    #[must_use]
    pub(super) fn in_doubt(mut self, doubt: Cause) -> Side {
        for (outcome, _) in self.fates.values_mut() {
            *outcome = Outcome::Unknown(doubt.clone());
        }
        self
    }

    /// Adds what the other side of a split serves on the nodes that this one does not fence.
    #[must_use]
    pub(super) fn beside(mut self, forecast: &Forecast<'_>, other: Side) -> Side {
        let view = &forecast.cluster.view;
        let is_remote = |name: &str| {
            view.nodes.iter().any(|node| *node.name == *name && node.sort == NodeSort::Remote)
        };

        for (at, (theirs, node)) in other.fates {
            let Some(node) = node.filter(|_| !matches!(theirs, Outcome::StaysDown(_))) else {
                continue;
            };
            if self.fences_all(&BTreeSet::from([node.clone()])) || is_remote(&node) {
                continue;
            }
            let Some((own, own_node)) = self.fates.get_mut(&at) else { continue };

            let is_served_here = matches!(own, Outcome::StaysUp) || own.delay().is_some();
            if is_served_here && forecast.serving.services[&at].is_exclusive {
                *own = Outcome::RecoveredWithLoss(Delay::default(), causes::runs_twice());
            } else if theirs.badness() < own.badness() {
                *own = theirs;
                *own_node = Some(node);
            }
        }
        self
    }

    /// For each service that is recovered. A file has no evidence.
    fn evidence(&self, forecast: &Forecast<'_>) -> BTreeMap<usize, Evidence> {
        let mut found = BTreeMap::new();
        if !forecast.cluster.is_live {
            return found;
        }

        let nodes = &forecast.cluster.view.nodes;
        for (at, (outcome, node)) in &self.fates {
            if outcome.delay().is_some()
                && let Some(node) =
                    nodes.iter().position(|known| Some(&*known.name) == node.as_deref())
            {
                found.insert(*at, forecast.survey.evidence(*at, node));
            }
        }
        if found.len() > 1 {
            forecast.inheritance().pass_on_evidence(&mut found, &self.fates);
        }
        found
    }

    pub(super) fn into_outlook<'a>(self, forecast: &Forecast<'a>) -> Outlook<'a> {
        let mut unfenced = Vec::new();
        let mut fenced = Vec::new();
        for (node, (result, _)) in &self.fences {
            let mut known = forecast.cluster.view.nodes.iter();
            let is_guest = known.any(|own| *own.name == **node && own.sort == NodeSort::Guest);
            if result.is_err() {
                unfenced.push((node.clone(), self.why_unfenced(forecast, node)));
            } else if !is_guest && !self.partition.lost.contains(node) {
                fenced.push(node.clone());
            }
        }

        let evidence = self.evidence(forecast);
        let mut fates = Vec::new();
        for (at, (mut outcome, node)) in self.fates {
            if self.partition.is_vote_unknown && !matches!(outcome, Outcome::StaysDown(_)) {
                outcome = Outcome::Unknown(causes::unknown_vote());
            }
            let service = forecast.survey.services[at].name;
            fates.push(Fate { service, outcome, node, evidence: evidence.get(&at).copied(), at });
        }

        let changes =
            self.planned.map_or_else(|| Rc::from([]), |planned| Rc::clone(&planned.changes));
        Outlook {
            fates,
            lost: self.partition.lost,
            fenced,
            unfenced,
            changes,
            unmeasured: self.unmeasured,
        }
    }
}

impl<'t> Course<'t> {
    fn apply(
        &mut self,
        operation: &str,
        instance: (&'t str, &'t str),
        needs_promotion: bool,
        end: End<'t>,
    ) {
        let (activation, deactivation) =
            if needs_promotion { ("promote", "demote") } else { ("start", "stop") };

        if let End::Stuck(node) = end {
            if operation == activation || operation == "migrate_from" {
                self.stuck_at = Some(node);
            }
        } else if operation == activation {
            self.serving.insert(instance, Some(end));
        } else if operation == "migrate_from" {
            let is_live = self.serving.keys().any(|(id, _)| *id == instance.0);
            self.serving.insert(instance, if is_live { None } else { Some(end) });
        } else if operation == deactivation || operation == "stop" {
            self.serving.remove(&instance);
        }
    }
}
