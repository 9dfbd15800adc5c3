//! The check before a disruption.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use cib_model::{Model, Role, base_name};
use cib_store::{Operation, Version};
use cib_xml::Doc;
use crm_api::ChangeVerdict;
use crm_procedures::guard::{Disruption, Expectation, Guard, Interruption, Objection, Rule};
use crm_procedures::kinds::NEVER;
use crm_procedures::pause::Pause;
use crm_procedures::{Facts, Workloads, edit};
use crm_scheduler::overview::NodeSort;
use crm_scheduler::{Change, PlanFlags, disruption, schedule_model};
use crm_service::{Mode, Service};
use membership_base::mutant::{Mutant, mutant};

use super::migrations;
use crate::failover::Candidate;
use crate::forecast::{self, Event, Forecast, Need, Outcome};
use crate::readiness::stranded;
use crate::state::ClusterState;
use crate::{paths, services};

/// How long a node is expected back after a fence has rebooted it. A server with much memory needs minutes to boot.
const REBOOT_S: u64 = 600;

/// The result of [`check_change`].
#[derive(Default)]
pub struct Verdict {
    pub objections: Vec<Objection>,
    /// The change stops a server of a replicated service. Two such changes could be safe alone, and unsafe together.
    pub reduces_copies: bool,
    /// The services whose primaries the change replaces. It was judged by their latest reports.
    pub replaced_primaries: Vec<Service>,
}

/// Whether what a change stops is started again by a later one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sequel {
    None,
    Start,
}

/// Whether a change of this CIB can meet an objection. If not, the facts need not be collected.
pub fn may_object(workloads: Workloads, cib: &Doc) -> bool {
    disruption::is_guarded(cib)
        || !workloads.services(cib).is_empty()
        || migrations::are_possible(cib)
        || paths::are_reported(cib)
}

/// Checks an operator's change from the CIB in `facts` to `after`.
pub fn check_change(workloads: Workloads, mut facts: Facts, after: &Doc) -> Verdict {
    if mutant(Mutant::BlindGuard) {
        facts.reports.clear();
    }
    let after = crate::preview::model(after, facts.now);
    let cluster = Checker::new(workloads, facts);

    let mut verdict = cluster.check_model(&after, Sequel::None);
    verdict.objections.extend(cluster.check_paths(&after));
    verdict
}

/// Checks that the resources that `is_meant` accepts may be probed again. That erases their history, which is all that
/// tells a migration from a resource that runs twice.
pub fn check_probes(
    workloads: Workloads,
    facts: Facts,
    is_meant: impl Fn(&str) -> bool,
) -> Vec<Objection> {
    let cluster = Checker::new(workloads, facts);
    let anyway = LazyCell::new(|| cluster.plan(&cluster.model));

    let mut found = Vec::new();
    for (id, description) in cluster.migrations(&anyway) {
        if is_meant(base_name(id)) {
            let reason = format!("{description}, and would be shut down if it were probed now");
            found.push(Objection::new(Rule::Migration, reason));
        }
    }
    found
}

/// As [`check_change`], for a user who may not see all of the facts.
pub fn check_without_reasons(workloads: Workloads, facts: Facts, after: &Doc) -> ChangeVerdict {
    if !may_object(workloads, &facts.cib) {
        return ChangeVerdict::default();
    }

    let version = Version::of(&facts.cib);
    let is_guarded = disruption::is_guarded(&facts.cib);
    let Verdict { objections, reduces_copies, .. } = check_change(workloads, facts, after);
    ChangeVerdict {
        has_objections: !objections.is_empty(),
        may_pass: objections.iter().all(Objection::may_pass),
        only_at: (is_guarded || reduces_copies).then_some(version),
    }
}

/// The guard of one state of the cluster.
pub(crate) struct Checker(ClusterState);

impl Deref for Checker {
    type Target = ClusterState;

    fn deref(&self) -> &ClusterState {
        &self.0
    }
}

impl Guard for Checker {
    fn objections(&self, disruption: &Disruption) -> Vec<Objection> {
        // The plans below would count on the instances of a missing node.
        if let Some(node) = self.view.nodes.iter().find(|node| self.is_missing(node)) {
            return vec![Objection::new(Rule::Membership, format!("{} is not online", node.name))];
        }

        match disruption {
            Disruption::Change(change) => {
                self.check_model(&self.model_after(change), Sequel::None).objections
            }
            Disruption::Restart(stop) => {
                self.check_model(&self.model_after(stop), Sequel::Start).objections
            }
            Disruption::Drain { node } => self.check_drain(node),
            Disruption::TakeDown { node } => Vec::from_iter(self.check_node(node)),
            Disruption::Server { service, node, interruption } => {
                self.check_server(service, node, *interruption)
            }
        }
    }

    fn expectation(&self, event: Event) -> Result<Expectation, String> {
        forecast::expectation(self, &event)
    }

    fn has_protections(&self) -> bool {
        // A user who sees only part of the CIB, and thus no version, cannot check them.
        self.facts.cib.root().attr("epoch").is_some() && disruption::is_guarded(&self.facts.cib)
    }
}

impl Checker {
    pub(crate) fn new(workloads: Workloads, facts: Facts) -> Checker {
        Checker(ClusterState::of(workloads, facts))
    }

    /// A change that cannot be made disrupts nothing.
    fn model_after(&self, change: &Operation) -> Arc<Model> {
        match edit::after(&self.facts.cib, change) {
            Ok(after) => Arc::new(Model::from_doc(&Arc::new(after), self.facts.now)),
            Err(_) => self.model.clone(),
        }
    }

    fn plan(&self, model: &Arc<Model>) -> Vec<Change> {
        schedule_model(model.clone(), self.facts.now, PlanFlags::for_live_cluster(), 0)
            .summary()
            .to_vec()
    }

    /// The migrations in flight. `anyway` is the plan for the present CIB, which most changes do not need.
    fn migrations<'a>(
        &'a self,
        anyway: &'a LazyCell<Vec<Change>, impl FnOnce() -> Vec<Change>>,
    ) -> BTreeMap<&'a str, String> {
        let cib = &self.facts.cib;
        migrations::in_flight(cib, if migrations::are_possible(cib) { anyway } else { &[] })
    }

    fn check_model(&self, after: &Arc<Model>, sequel: Sequel) -> Verdict {
        let mut verdict =
            Verdict { objections: self.check_protections(after), ..Verdict::default() };
        if self.services.is_empty() && !migrations::are_possible(&self.facts.cib) {
            return verdict;
        }

        let anyway = LazyCell::new(|| self.plan(&self.model));
        let migrations = self.migrations(&anyway);
        if self.services.is_empty() && migrations.is_empty() {
            return verdict;
        }

        let planned = self.plan(after);
        if !migrations.is_empty() {
            verdict.objections.extend(migrations::objections(&migrations, &anyway, &planned));
        }
        for service in &self.services {
            let stopped = stopped_servers(&planned, &service.id);
            let is_affected =
                !stopped.is_empty() && !stopped.is_subset(&stopped_servers(&anyway, &service.id));
            let replaces_primary = ends_term(&planned, service) && !ends_term(&anyway, service);

            // Whoever stops all servers means to stop the service, but a restart is not meant to destroy anything.
            if self.servers(service).is_subset(&stopped) {
                let is_restart = sequel == Sequel::Start || restarts_server(&planned, &service.id);
                if replaces_primary && is_restart {
                    verdict.replaced_primaries.push(service.clone());
                    verdict.objections.extend(loss_with_restart(service));
                }
                continue;
            }

            if is_affected {
                verdict.reduces_copies = true;
                verdict.objections.extend(self.check_copies(service, &stopped));
            }
            if replaces_primary {
                verdict.replaced_primaries.push(service.clone());
                let successor = promoted_node(&planned, &service.id);
                // A plan that promotes the primary again is overtaken as soon as that loses its score.
                if successor.is_some() && successor == service.primary() {
                    verdict.objections.extend(loss_with_restart(service));
                } else {
                    verdict.objections.extend(loss_with_primary(service, successor));
                    verdict.objections.extend(self.check_backlog(service, successor, &stopped));
                }
            }
        }
        verdict
    }

    /// Whether writes would pause for a replay after a change of the primary: for that of the successor, or of a standby
    /// that its commits need, which connects to it only afterwards.
    fn check_backlog(
        &self,
        service: &Service,
        successor: Option<&str>,
        stopped: &BTreeSet<&str>,
    ) -> Option<Objection> {
        let successor = successor?;
        let remaining = &self.servers(service) - stopped;
        let behind = service.nodes_where(|member| member.backlog.is_some());

        let node = if behind.contains(successor) {
            successor
        } else if service.servers_among(&(&remaining - &behind)) < service.needed {
            *behind.intersection(&remaining).find(|node| service.counts_for_commits(node))?
        } else {
            return None;
        };

        let backlog = service.members[node].backlog.as_ref()?;
        let reason = format!(
            "with another primary, {} accepts no writes until {node} has replayed {backlog}",
            service.title()
        );
        Some(Objection::new(Rule::Replication, reason))
    }

    /// Whether a change moves a service to a node on which it would not be reached. A drill is not asked, because
    /// finding that is its purpose.
    fn check_paths(&self, after: &Arc<Model>) -> Option<Objection> {
        let mut defects = paths::doubts(&self.view);
        defects.retain(|doubt| doubt.is_defect);
        if defects.is_empty() {
            return None;
        }

        let anyway = self.plan(&self.model);
        let planned = self.plan(after);
        let served = services::running(&self.view);
        let defect = defects.into_iter().find(|doubt| {
            let node = &*self.view.nodes[doubt.node].name;
            let leads_there = |plan: &[Change]| destinations(plan, doubt.id).any(|to| to == node);
            served.contains(doubt.id) && leads_there(&planned) && !leads_there(&anyway)
        })?;
        Some(Objection::new(Rule::Outage, defect.text))
    }

    /// Holds and disruption limits.
    fn check_protections(&self, after: &Arc<Model>) -> Vec<Objection> {
        if !self.has_protections() {
            return Vec::new();
        }
        let found = disruption::objections(&self.model, after, self.facts.now);
        found.iter().map(protection).collect()
    }

    fn servers(&self, service: &Service) -> BTreeSet<&str> {
        self.instances_of(&service.id).filter_map(|rsc| Some(&*self.host(rsc)?.name)).collect()
    }

    /// Whether a service still commits without some of its servers.
    fn check_copies(&self, service: &Service, stopped: &BTreeSet<&str>) -> Option<Objection> {
        if service.mode == Mode::Following {
            return None;
        }

        let title = service.title();
        let nodes = Vec::from_iter(stopped.iter().copied()).join(" and ");
        let needed = service.needed;
        let running = self.servers(service);

        // Nothing gets worse if commits are blocked already, or do not depend on these servers.
        let has_reports = !service.reporting().is_empty();
        let is_used = |node: &&str| {
            service.counts_for_commits(node)
                && (!has_reports || service.has(node, |member| member.serves))
        };
        if service.servers_among(&running) < needed || !stopped.iter().any(is_used) {
            return None;
        }

        if service.servers_among(&(&running - stopped)) < needed {
            let counted = stopped.iter().filter(|node| service.counts_for_commits(node)).count();
            let may_pass = service.counted_instances() >= needed + counted;
            let servers = if needed == 1 { "server" } else { "servers" };
            let reason =
                format!("without {nodes}, {title} accepts no writes: it needs {needed} {servers}");
            return Some(Objection::new(Rule::Copies { may_pass }, reason));
        }

        // If no standby follows the primary any more, stopping it lets one of them take over. They cannot say so
        // beforehand if the primary has died and left its last report.
        let is_blocked =
            service.servers_among(&service.nodes_where(|member| member.serves)) < needed;
        if is_blocked && stopped.iter().copied().eq(service.primary()) {
            return None;
        }

        let mut ready = service.nodes_where(|member| member.has_caught_up);
        ready.extend(service.primary().filter(|node| !service.has(node, |own| own.lacks_data)));
        ready.retain(|node| !stopped.contains(node));
        if has_reports && service.servers_among(&ready) < needed {
            let other = if service.lack_of_copies.is_some() { "another copy" } else { "a standby" };
            let reason =
                format!("without {nodes}, {title} accepts no writes until {other} has caught up");
            return Some(Objection::new(Rule::Replication, reason));
        }
        None
    }

    fn check_server(&self, id: &str, node: &str, interruption: Interruption) -> Vec<Objection> {
        // A ban interrupts the same instance, and the same addresses and other dependents.
        let ban = Pause::on_node(edit::outermost(&self.facts.cib, id), node, NEVER).begin;
        let mut objections = self.check_protections(&self.model_after(&ban));

        // The supervisor also obeys while the instance is unmanaged, and a ban has no effect.
        for ix in self
            .view
            .nodes
            .iter()
            .filter(|known| *known.name == *node)
            .flat_map(|known| &known.running)
        {
            let rsc = &self.view.resources[*ix];
            if *rsc.def.id == *id && !rsc.managed {
                objections.extend(self.holds_on(*ix, node));
            }
        }

        let Some(service) = self.service(id) else { return objections };
        let is_primary = service.primary() == Some(node);
        let must_keep_committing = match interruption {
            Interruption::Rebuild => true,
            // A short pause of the commits is accepted if no better moment can come.
            Interruption::Restart => !is_primary && service.counted_instances() > service.needed,
            Interruption::Switchover => false,
        };
        if must_keep_committing {
            objections.extend(self.check_copies(service, &[node].into()));
        }
        if interruption == Interruption::Switchover {
            objections.extend(loss_with_primary(service, None));
        }
        objections
    }

    fn holds_on(&self, instance: usize, node: &str) -> Vec<Objection> {
        let lineage = services::lineage(&self.view, instance).map(|ix| &self.view.resources[ix]);
        let holds = lineage.flat_map(|rsc| disruption::holds(&self.view, rsc, self.facts.now));
        let here = holds.filter(|hold| hold.node == node);
        here.map(|hold| protection(&disruption::Objection::Held(hold))).collect()
    }

    /// Why a node must not go down, even by force.
    fn check_node(&self, name: &str) -> Option<Objection> {
        let node = self.view.nodes.iter().find(|node| *node.name == *name && self.is_online(node));
        let reason = match node {
            None => format!("{name} is not online"),
            Some(node) if node.maintenance || self.view.in_maintenance => {
                "resources cannot move until maintenance mode is disabled".to_owned()
            }
            Some(_) if self.has_quorum_without(name) != Some(true) => format!(
                "without {name}, the online nodes have no quorum: first start the offline nodes, and the \
                 witness if there is one"
            ),
            Some(_) => return None,
        };
        Some(Objection::new(Rule::Node, reason))
    }

    fn check_drain(&self, node: &str) -> Vec<Objection> {
        if let Some(obstacle) = self.check_node(node) {
            return vec![obstacle];
        }

        let drained = self.model_after(&edit::standby(&self.facts.cib, node, true));
        let mut objections = self.check_model(&drained, Sequel::None).objections;
        let outage = self.stranded_on(node).or_else(|| self.outage(node));
        objections.extend(outage.map(|reason| Objection::new(Rule::Outage, reason)));
        objections.extend(self.check_paths(&drained));
        objections.extend(self.rebooting_node());
        objections
    }

    /// A node that is still booting after its fence, as after a cancelled drill. No procedure claims it any more,
    /// and a drain would take a second node out.
    fn rebooting_node(&self) -> Option<Objection> {
        let now_s = self.facts.now.seconds.unsigned_abs();
        let cluster_nodes = self.view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);

        for node in cluster_nodes.filter(|node| !self.is_online(node)) {
            let mut fences = self.facts.fences.iter();
            let Some(last) = fences.rfind(|fence| *fence.target == *node.name) else { continue };
            if last.action == crm_fencer::FenceAction::Reboot
                && last.state == crm_fencer::State::Done
                && now_s.abs_diff(last.at_s) < REBOOT_S
            {
                let reason = format!("{} has not rejoined since it was fenced", node.name);
                return Some(Objection::new(Rule::Rebooting, reason));
            }
        }
        None
    }

    /// Describes a service on a node for which no other node is ready.
    fn stranded_on(&self, node: &str) -> Option<String> {
        let is_here =
            |(name, state): &(String, Candidate)| name == node && *state == Candidate::Active;
        let all = stranded(self);
        let service = all.iter().find(|service| service.nodes.iter().any(is_here))?;
        Some(service.warning().trim_end_matches('.').to_owned())
    }

    /// Describes a service that a drain leaves on its node, stops, or does not promote again.
    fn outage(&self, node: &str) -> Option<String> {
        let drain = Event::Drain { node: node.to_owned() };
        let outlook = Forecast::for_planned_work(self).after(&[drain]);
        let blocked = outlook.changes.iter().filter(|change| change.blocked);
        let blocked = BTreeSet::from_iter(blocked.filter_map(|change| change.resource.as_deref()));

        for (name, ix) in services::all(&self.view) {
            let rsc = &self.view.resources[ix];
            let is_here = rsc.nodes.iter().any(|ix| *self.view.nodes[*ix].name == *node);
            if is_here && !rsc.managed {
                return Some(format!("{name} (not managed) cannot leave {node}"));
            }
            if is_here && (rsc.blocked || blocked.contains(&*rsc.id)) {
                return Some(format!("{name} (blocked) cannot leave {node}"));
            }
        }

        let working = services::services_where(&self.view, |rsc| self.host(rsc).is_some());
        let lost = outlook.fates.iter().find(|fate| {
            let has_no_node = matches!(&fate.outcome, Outcome::StaysDown(cause)
                if matches!(cause.need, Need::Node | Need::Score));
            has_no_node && working.contains(fate.service)
        })?;

        let name = lost.service;
        Some(if services::promoted(&self.view).contains(name) {
            format!("without {node}, {name} has no promoted instance")
        } else {
            format!("without {node}, {name} is not running")
        })
    }
}

fn protection(objection: &disruption::Objection) -> Objection {
    let rule = match objection {
        disruption::Objection::Held(_) => Rule::Hold,
        disruption::Objection::TooFew { may_pass, .. } => Rule::Limit { may_pass: *may_pass },
    };
    Objection::new(rule, objection.to_string())
}

/// Without a `successor`, only what would be lost with any counts.
fn loss_with_primary(service: &Service, successor: Option<&str>) -> Option<Objection> {
    let Service { id, noun, lost_with_primary, .. } = service;
    let of_successor = successor.and_then(|node| service.members.get(node)?.would_lose.as_ref());
    let loss = of_successor.or(lost_with_primary.as_ref())?;

    let reason = format!(
        "with another primary, the {noun} {id} loses {loss} ('systole check' has the remedies)"
    );
    Some(Objection::new(Rule::Outage, reason))
}

fn loss_with_restart(service: &Service) -> Option<Objection> {
    let loss = service.lost_with_any_successor()?;
    let reason = format!(
        "a restart of its instances is followed by a new promotion, with which {} can lose {loss} ('systole check' \
         has the remedies)",
        service.title()
    );
    Some(Objection::new(Rule::Outage, reason))
}

fn restarts_server(plan: &[Change], id: &str) -> bool {
    plan.iter().any(|change| {
        change.resource.as_deref().map(base_name) == Some(id)
            && !change.blocked
            && change.what == "Restart"
    })
}

/// The nodes to which a plan moves a primitive, or its promoted role.
fn destinations<'a>(plan: &'a [Change], id: &'a str) -> impl Iterator<Item = &'a str> {
    let own =
        plan.iter().filter(move |change| change.resource.as_deref().map(base_name) == Some(id));
    let moves =
        own.filter(|change| !change.blocked && change.from.is_some() && change.from != change.to);
    moves.filter_map(|change| change.to.as_deref()).chain(promoted_node(plan, id))
}

/// The node on which a plan promotes an instance of a service.
fn promoted_node<'a>(plan: &'a [Change], id: &str) -> Option<&'a str> {
    let promotion = plan.iter().find(|change| {
        change.resource.as_deref().map(base_name) == Some(id)
            && !change.blocked
            && change.roles.1 == Role::Promoted
    })?;
    promotion.to.as_deref().or(promotion.from.as_deref())
}

/// Whether a plan demotes or stops a service's primary, even briefly.
fn ends_term(plan: &[Change], service: &Service) -> bool {
    plan.iter().any(|change| {
        change.resource.as_deref().map(base_name) == Some(&service.id)
            && !change.blocked
            && matches!(&*change.what, "Demote" | "Stop" | "Move" | "Restart" | "Re-promote")
            && change.roles.0 == Role::Promoted
    })
}

/// The nodes on which a plan stops a service's server. A demoted one rejoins at once.
fn stopped_servers<'a>(plan: &'a [Change], id: &str) -> BTreeSet<&'a str> {
    let own = plan.iter().filter(|change| change.resource.as_deref().map(base_name) == Some(id));
    let stops = own
        .filter(|change| !change.blocked && matches!(&*change.what, "Stop" | "Move" | "Restart"));
    stops.filter_map(|change| change.from.as_deref()).collect()
}
