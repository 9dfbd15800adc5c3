//! Hosts on which one service cannot start, and what a forecast may promise about them. Checks invariant 21.

use cib_store::{Operation, Target};
use crm_api::Request;
use crm_health::failover::Evidence;
use crm_health::forecast::{Fate, Outcome};
use membership_base::NodeId;

use super::{Past, SERVICES};
use crate::world::failover::Defect;
use crate::world::scenario;

impl Past {
    /// Whether every node is a member, so that all of them hear of a repair.
    pub(super) fn is_whole(&self) -> bool {
        let nodes = self.nodes();
        self.responding() == nodes
            && nodes.iter().all(|node| self.view_of(*node).len() == nodes.len())
    }

    /// Repairs the defects or adds one, and has the nodes repeat their checks.
    pub(super) fn change_defects(&mut self, has_deaths: bool) {
        if !self.is_whole() {
            return;
        }

        if !self.world.faults.defects.is_empty() && self.rng.chance(400) {
            self.world.trace(|| "the defects are repaired".to_owned());
            self.world.faults.defects.clear();
            self.send(NodeId(1), Request::ForgetResource { node: None, resource: None });
            self.send(NodeId(1), Request::ForgetFailedStarts { node: None, resource: None });
        } else {
            self.add_defect(has_deaths);
        }
        self.send(NodeId(1), Request::RepeatFailoverChecks);
    }

    fn add_defect(&mut self, has_deaths: bool) {
        let service = self.pick(&SERVICES);
        let node = self.pick(&self.nodes());
        let dies = Defect::Dies { started_at: None, has_died: false };
        let all = [Defect::Detectable, Defect::Hidden, Defect::Hit, dies];
        let defect = self.pick(if has_deaths { &all } else { &all[..3] });
        let key = (service.to_owned(), node);

        // Nothing can show that an earlier success has become worthless.
        let has_started_there = self.world.checker.start_counts.contains_key(&key);
        if self.world.checker.is_active(service, node)
            || self.world.faults.defects.contains_key(&key)
            || (defect == Defect::Hidden && has_started_there)
        {
            return;
        }

        self.world.trace(|| format!("{service} cannot start on node {node}: {defect:?}"));
        self.world.checker.fault();
        if defect == dies {
            self.world.faults.defects.insert(key.clone(), dies);
            self.try_and_clean_up(service, node, &[("INFINITY", 15_000), ("-INFINITY", 3000)]);

            let has_died = matches!(
                self.world.faults.defects.remove(&key),
                Some(Defect::Dies { has_died: true, .. })
            );
            if has_died && !self.world.checker.is_active(service, node) {
                self.world.faults.defects.insert(key, Defect::Hit);
            }
            return;
        }
        if defect != Defect::Hit {
            self.world.faults.defects.insert(key, defect);
            return;
        }

        self.world.faults.defects.insert(key.clone(), Defect::Hidden);
        self.try_and_clean_up(service, node, &[("INFINITY", 3000)]);
        // The start is not tried on a node in standby, for example.
        if self.world.faults.defects[&key] == Defect::Hidden {
            self.world.faults.defects.remove(&key);
        }
    }

    /// Gives a service each of these scores on a node for some milliseconds, and then erases from the CIB what has
    /// happened there.
    fn try_and_clean_up(&mut self, service: &str, node: NodeId, scores: &[(&str, u64)]) {
        for (score, time_ms) in scores {
            let name = &self.world.names[&node];
            let location =
                format!("<rsc_location id='try' rsc='{service}' node='{name}' score='{score}'/>");
            self.send(
                NodeId(1),
                scenario::modify("constraints", format!("<constraints>{location}</constraints>")),
            );
            self.world.spend(*time_ms, *time_ms);
        }

        let target = Target::Section("constraints".to_owned());
        let operation =
            Operation::Delete { target, xml: Some("<rsc_location id='try'/>".to_owned()) };
        self.send(NodeId(1), Request::Cib { operation, force: false });
        self.send(
            NodeId(1),
            Request::ForgetResource { node: None, resource: Some(service.to_owned()) },
        );
        self.world.spend(2000, 2000);
    }

    fn target_of(&self, fate: &Fate<'_>) -> Option<(String, NodeId)> {
        let (node, _) =
            self.world.names.iter().find(|(_, name)| Some(*name) == fate.node.as_ref())?;
        Some((fate.service.to_owned(), *node))
    }

    /// The defect of the node that would take over.
    pub(super) fn defect_ahead(&self, fate: &Fate<'_>) -> Option<Defect> {
        self.world.faults.defects.get(&self.target_of(fate)?).copied()
    }

    /// Call before the failure. Checks that no recovery is promised against what the cluster could know, and that
    /// a proof rests on a real start.
    pub(super) fn check_promise(&mut self, fate: &Fate<'_>, needs_hidden_defect: bool) {
        if !matches!(fate.outcome, Outcome::Recovered(_)) || !SERVICES.contains(&fate.service) {
            return;
        }

        let defect = self.defect_ahead(fate);
        if matches!(defect, Some(Defect::Detectable | Defect::Hit)) {
            self.violate(format!(
                "invariant 21: {fate:?} is promised in spite of a defect: {defect:?}"
            ));
        }

        let has_started = self
            .target_of(fate)
            .is_some_and(|key| self.world.checker.start_counts.contains_key(&key));
        if fate.evidence.and_then(Evidence::at_ms).is_some()
            && (!has_started || needs_hidden_defect)
        {
            self.violate(format!("invariant 21: {fate:?} is not proven"));
        }
    }
}
