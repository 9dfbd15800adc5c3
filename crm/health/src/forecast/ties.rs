//! Which side the witness chooses when both sides of a split reach it.

use std::collections::BTreeSet;
use std::sync::Arc;

use crm_graph::Stakes;
use crm_procedures::split::DataLocations;
use crm_scheduler::{PlanFlags, schedule_model};

use super::Forecast;

impl Forecast<'_> {
    /// The members that lose the vote if `nodes` and the other members lose each other. `None` if the forecast has used
    /// up its effort.
    pub(super) fn losers_of_split(&self, nodes: &BTreeSet<String>) -> Option<BTreeSet<&str>> {
        let (one, other): (Vec<&str>, Vec<&str>) =
            self.members().into_iter().partition(|node| nodes.contains(*node));

        let stakes = self.stakes.get_or_init(|| self.plan_stakes()).as_ref()?;
        let data = DataLocations {
            workloads: self.cluster.workloads,
            cib: &self.cluster.cib,
            reports: &self.cluster.reports,
        };
        let tie_breaker = self.cluster.tie_breaker;
        let yields = |side: &[&str], rival: &[&str]| {
            let has_data = |id: &str, side: &[&str], hosts: &[&str]| data.has_data(id, side, hosts);
            stakes.should_yield_vote(side, rival, tie_breaker.is_some(), has_data)
        };

        let sides = [(&one[..], yields(&one, &other)), (&other[..], yields(&other, &one))];
        let losers = if self.votes.is_first_chosen(sides, tie_breaker) { other } else { one };
        Some(losers.into_iter().collect())
    }

    /// Plans as the DC does now. It knows nothing of the bans that the forecast adds for failed checks.
    fn plan_stakes(&self) -> Option<Stakes> {
        self.plans_left.set(self.plans_left.get().checked_sub(1)?);

        let model = &self.cluster.model;
        let plan = schedule_model(Arc::clone(model), model.now, PlanFlags::for_live_cluster(), 0);
        Some(plan.into_transition().stakes)
    }
}
