//! Cuts the link between two sites, mostly while the copy in one of them lags. Checks invariant 19.

use membership_base::NodeId;

use super::Trial;
use crate::check::Checker;
use crate::world::{Fault, Report, Scenario, votes};

/// The number of nodes, and whether they have a witness.
const SIZES: [(u32, bool); 3] = [(2, false), (2, true), (4, true)];
/// DRBD has noticed a cut link by then, and both nodes have reported it.
const NOTICE_MS: u64 = 20_000;
/// The grace period, the race and the fences are done by then.
const DECISION_MS: u64 = 90_000;

pub fn volume_splits(scenario: &Scenario) -> Report {
    let (nodes, has_witness) = SIZES[scenario.seed as usize % SIZES.len()];
    let mut trial = Trial::new(&Scenario { nodes, ..scenario.clone() });
    if has_witness {
        trial.world.rules = votes::with_device(trial.world.rules.clone());
        trial.world.checker = Checker::new(trial.world.rules.clone());
    }

    trial.start();
    trial.world.assign_sites();
    trial.run_for(1000);
    trial.create();

    for _ in 0..2 {
        if trial.rng.chance(600) {
            trial.move_the_primary();
        }
        trial.split_the_sites(has_witness);
    }
    trial.world.report()
}

impl Trial {
    /// Otherwise the primary would always be on the node that wins a tie.
    fn move_the_primary(&mut self) {
        let Some((primary, _)) = self.last_write else { return };
        self.world.strike(&Fault::PowerOff(vec![primary]));
        self.run_until(DECISION_MS, |trial| {
            trial.last_write.is_some_and(|(node, _)| node != primary)
        });

        self.world.strike(&Fault::PowerOn(vec![primary]));
        self.await_whole();
    }

    fn split_the_sites(&mut self, has_witness: bool) {
        let Some((primary, _)) = self.last_write.filter(|_| !self.has_failed()) else { return };
        let (serving, other) = self.world.sides_around(primary);
        if !self.holders().iter().any(|holder| other.contains(holder)) {
            return self.violate("both copies are in one site");
        }

        let lags = self.rng.chance(750);
        if lags {
            self.world.trace(|| "event: the replication link is cut".to_owned());
            self.is_link_cut = true;
            self.run_for(NOTICE_MS);
        }

        let before = self.outages_of(&serving);
        self.world.trace(|| format!("event: {serving:?} lose the link to {other:?}"));
        self.world.strike(&Fault::Partition(vec![serving.clone(), other]));
        self.run_for(DECISION_MS);

        // In the race of a pair, a node that is merely idle may win.
        if (lags || has_witness) && self.outages_of(&serving) != before {
            self.violate(&format!("invariant 19: {serving:?} served, and was fenced"));
        } else if !self.is_served() {
            self.violate("invariant 12: the client is not served after a split");
        }

        self.is_link_cut = false;
        self.world.strike(&Fault::Heal);
        self.await_whole();
    }

    fn outages_of(&self, nodes: &[NodeId]) -> u32 {
        nodes.iter().map(|node| self.world.hosts[node].outages).sum()
    }
}
