//! Loses whole sites, and compares that with the forecast. Checks invariant 18.

use cib_model::Sites;
use crm_health::ClusterState;
use crm_health::forecast::Kind;
use membership_base::NodeId;

use super::Past;
use super::forecasts::DEGRADATIONS;
use crate::world::{Report, Scenario, World};

const COMPARISONS: usize = 6;
/// The number of nodes, and whether they have a witness.
const SIZES: [(u32, bool); 4] = [(4, true), (6, true), (4, true), (5, false)];
const FENCING: [&[&str]; 3] = [&["bmcs", "watchdogs"], &["bmcs"], &["bmcs", "watchdogs", "pg"]];

pub fn sites(scenario: &Scenario) -> Report {
    let seed = scenario.seed as usize;
    let (nodes, has_witness) = SIZES[seed % SIZES.len()];
    let shape = (nodes, has_witness, FENCING[seed % FENCING.len()]);
    let mut past = Past::boot(scenario, shape, World::enable_readiness);
    past.load_for_forecasts();
    past.world.assign_sites();
    // The first backup, to which a repair may return, must have the sites.
    past.world.spend(1000, 1000);

    for _ in 0..COMPARISONS {
        if past.rng.chance(500) {
            past.degrade_by(&DEGRADATIONS);
        }
        if let Some(cluster) = past.settle() {
            past.lose_a_site(&cluster);
        }
        if past.has_failed() {
            break;
        }
        past.repair();
    }
    past.world.report()
}

impl Past {
    fn lose_a_site(&mut self, cluster: &ClusterState) {
        let sites = Sites::of(cluster.cib.root());
        let names = Vec::from_iter(sites.nodes_by_site().into_keys());
        if names.len() != 2 {
            return self.violate(format!("the cluster has the sites {names:?}"));
        }

        let site = self.pick(&names);
        let members = cluster.info.nodes.iter().filter(|node| node.2).map(|node| node.0);
        let is_there = |node: &NodeId| sites.site_of(&self.world.names[node]) == Some(site);
        let nodes = Vec::from_iter(members.filter(is_there));
        if nodes.is_empty() {
            return;
        }

        let mut kinds = vec![Kind::CutOff, Kind::LostPower];
        if self.world.rules.device.is_some() && self.rng.chance(400) {
            kinds.push(Kind::WitnessLost);
        }
        let kind = self.pick(&kinds);
        self.compare(cluster, kind, &nodes);
    }
}
