//! The part of planned work that needs the scheduler: what is running, and whether a disruption is safe.
//!
//! There is one check, whichever command or procedure asks. It covers holds, disruption limits, live
//! migrations and the copies of replicated services, and for a node that goes down also quorum and failover readiness.

mod check;
mod migrations;
mod observe;

use cib_model::update::Service;
use crm_procedures::guard::{self, Disruption, Guard, Objection};
use crm_procedures::job::{Job, Round};
use crm_procedures::{Facts, Workloads, record, update};

use self::check::Checker;

pub use check::{Verdict, check_change, check_probes, check_without_reasons, may_object};
pub use observe::observe;

/// Makes one round of the DC's decisions.
pub fn run(job: &Job) -> Round {
    let mut round = Round::default();
    if record::blocks(&job.facts.cib).next().is_some() {
        round = job.decide(&observe(job.workloads, &job.facts));
    }
    if cib_model::update::is_in_progress(job.facts.cib.root()) {
        round.services = observe_update(job.workloads, &job.facts);
    }
    round
}

/// The state of the resources in a rolling update. The objections to switching the next instance are its hold.
pub fn observe_update(workloads: Workloads, facts: &Facts) -> Vec<Service> {
    let mut services = crm_scheduler::update::observe(&facts.cib, facts.now);
    let mut cluster = None;

    // An instance with a hold is left for later, so each objection may bring up another one.
    while let Some((name, change)) = update::next_switch(&facts.cib, &services) {
        let cluster = cluster.get_or_insert_with(|| Checker::new(workloads, facts.clone()));
        let mut objections = cluster.objections(&Disruption::Change(change));
        objections.retain(Objection::yields_to_force);

        let mut instances = services.iter_mut().flat_map(|service| &mut service.instances);
        match instances.find(|instance| instance.name == name) {
            Some(next) if !objections.is_empty() => next.hold = Some(guard::listed(&objections)),
            _ => break,
        }
    }
    services
}
