//! Failover readiness checks. Ordinary runs leave them disabled, because their messages would change the
//! course of every recorded seed.

use std::sync::Arc;

use cib_model::crash_loop::PROBATION;
use cib_model::{Model, Time};
use crm_health::failover::Survey;
use crm_health::readiness::stranded;
use crm_node::{Input, Node, ReadinessJob};
use crm_readiness::{Requirement, Verdict};
use crm_scheduler::overview::{Overview, overview};
use membership_base::{Instant, NodeId};

use super::{Report, Scenario, WALL_MS, What, World, draw, replicas};

/// What the cluster can know about the reason why a resource cannot start on a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    /// The readiness check finds it.
    Detectable,
    /// Only a start would show it, and none has been tried.
    Hidden,
    /// A start has failed because of it, or the resource has died.
    Hit,
    /// Each start succeeds, and the resource dies at the end of its probation. It becomes [`Defect::Hit`].
    Dies { started_at: Option<Instant>, has_died: bool },
}

/// Like [`super::run`], with readiness checks, which fail on the second node. In the end, all members must
/// have the same complete results.
pub fn run_with_readiness(scenario: &Scenario) -> Report {
    let mut world = World::random(scenario.clone());
    world.enable_readiness();
    world.host(NodeId(2)).readiness = Some(lacking());
    world.run(&draw(scenario))
}

pub(super) fn lacking() -> Verdict {
    Verdict::Failed("its software is missing".to_owned())
}

fn view_of(node: &Node) -> Overview {
    let now = Time::from_epoch((WALL_MS / 1000).cast_signed());
    overview(Arc::new(Model::from_doc(&Arc::new(node.cib().clone()), now)), now)
}

impl World {
    pub(super) fn enable_readiness(&mut self) {
        self.hosts.values_mut().for_each(|host| host.readiness = Some(Verdict::Passed));
    }

    /// Whether a start fails because of a defect of its host.
    pub(super) fn hits_defect(&mut self, resource: &str, host: NodeId) -> bool {
        let Some(defect) = self.faults.defects.get_mut(&(resource.to_owned(), host)) else {
            return false;
        };
        match defect {
            Defect::Dies { started_at, .. } => {
                *started_at = Some(self.now);
                return false;
            }
            Defect::Hidden => *defect = Defect::Hit,
            Defect::Detectable | Defect::Hit => {}
        }
        true
    }

    /// Whether a monitor finds a resource dead because of a defect of its host.
    pub(super) fn has_died_of_defect(&mut self, resource: &str, host: NodeId) -> bool {
        match self.faults.defects.get_mut(&(resource.to_owned(), host)) {
            Some(Defect::Dies { started_at: Some(at), has_died })
                if *at + PROBATION <= self.now =>
            {
                *has_died = true;
                true
            }
            _ => false,
        }
    }

    pub(super) fn readiness_job(&mut self, host: NodeId, incarnation: u64, job: ReadinessJob) {
        let input = match (job, self.hosts[&host].readiness.clone()) {
            (ReadinessJob::List { cib, now, node }, _) => {
                let model = cib_model::Model::from_doc(&cib, now).into();
                Input::ChecksListed(crm_health::failover::checks(&model, &node))
            }
            (ReadinessJob::Run(id, Requirement::Valid { resource, .. }), Some(_))
                if self.faults.defects.get(&(resource.clone(), host))
                    == Some(&Defect::Detectable) =>
            {
                Input::Checked(id, lacking())
            }
            (ReadinessJob::Run(id, _), Some(verdict)) => Input::Checked(id, verdict),
            _ => return,
        };
        self.after(1, 20, What::Checked { host, incarnation, input: Box::new(input) });
    }

    /// Checks that all members have the same complete results.
    fn readiness_is_agreed(&self) -> Result<(), String> {
        let Some((_, first)) = replicas(&self.hosts).next() else { return Ok(()) };
        let results = first.readiness_results();
        if let Some((host, _)) =
            replicas(&self.hosts).find(|(_, node)| node.readiness_results() != results)
        {
            return Err(format!("node {} has other readiness results", host.id));
        }
        let pending = Survey::new(&view_of(first), &results).pending();
        match pending.is_empty() && results.len() == replicas(&self.hosts).count() {
            true => Ok(()),
            false => {
                Err(format!("there are results of {:?}, incomplete on {pending:?}", results.keys()))
            }
        }
    }

    /// Checks whether the members agree that a resource has nowhere to fail over.
    pub(super) fn is_stranded(&mut self, resource: &str, expected: bool) -> Result<(), String> {
        self.readiness_is_agreed()?;
        let (host, _) = replicas(&self.hosts).next().ok_or("no daemon is running")?;
        let facts = self.facts(host.id).ok_or("no daemon is running")?;
        let all = stranded(&crm_health::ClusterState::of(workloads_list::ALL, facts));
        let is_as_expected = all.iter().any(|one| one.name == resource) == expected;
        if is_as_expected { Ok(()) } else { Err(format!("stranded: {all:?}")) }
    }

    pub(super) fn await_readiness(&mut self) {
        if self.hosts.values().all(|host| host.readiness.is_none()) {
            return;
        }
        for _ in 0..60 {
            if self.readiness_is_agreed().is_ok() {
                return;
            }
            self.until(self.now.as_millis() + 500);
        }
        let agreed = self.readiness_is_agreed();
        self.checker.require(agreed.is_ok(), || format!("failover readiness: {agreed:?}"));
    }
}
