//! Cuts clusters with a witness into halves, and checks which half goes on.

use membership_base::NodeId;

use super::events::Event;
use super::{Past, SERVICES};
use crate::world::fault::Fault;
use crate::world::{Report, Scenario, World};

const ROUNDS: usize = 4;
/// The grace period, the witness and the fences are done by then.
const DECISION_MS: u64 = 30_000;

pub fn splits(scenario: &Scenario) -> Report {
    let nodes = [2, 4, 4, 6][scenario.seed as usize % 4];
    let mut past = Past::boot(scenario, (nodes, true, &["bmcs"]), World::enable_readiness);
    past.load_for_forecasts();

    for _ in 0..ROUNDS {
        for _ in 0..past.rng.below(u64::from(nodes)) {
            past.degrade_by(&[Event::Standby, Event::Standby, Event::Move]);
        }
        past.split_evenly();
        if past.has_failed() {
            break;
        }
        past.repair();
    }
    past.world.report()
}

impl Past {
    fn split_evenly(&mut self) {
        let Some(cluster) = self.settle() else { return };
        let mut one = self.nodes();
        if one.iter().any(|node| self.view_of(*node).len() < one.len()) {
            return;
        }
        let mut other = Vec::new();
        while other.len() < one.len() {
            other.push(one.remove(self.rng.below(one.len() as u64) as usize));
        }

        let hosts = Vec::from_iter(SERVICES.iter().flat_map(|id| self.world.checker.active(id)));
        let is_in_standby = |id: &NodeId| {
            cluster
                .view
                .nodes
                .iter()
                .any(|node| node.standby && *node.name == *self.world.names[id])
        };
        let should_win = |side: &[NodeId], rival: &[NodeId]| {
            let serves_all = !hosts.is_empty() && hosts.iter().all(|host| side.contains(host));
            serves_all && (hosts.len() == SERVICES.len() || rival.iter().all(is_in_standby))
        };
        let favourite = [(&one, &other), (&other, &one)]
            .into_iter()
            .find_map(|(side, rival)| should_win(side, rival).then(|| side.clone()));

        self.world.strike(&Fault::Partition(vec![one.clone(), other.clone()]));
        self.world.spend(DECISION_MS, DECISION_MS);

        let survivors = self.responding();
        let has_survived = |side: &[NodeId]| side.iter().all(|node| survivors.contains(node));
        if has_survived(&one) == has_survived(&other) {
            self.violate(format!("invariant 14: of {one:?} and {other:?}, {survivors:?} are left"));
        } else if let Some(side) = favourite.filter(|side| !has_survived(side)) {
            self.violate(format!("invariant 19: {side:?} served everything, and was fenced"));
        }
    }
}
