//! Where a service ends that no longer works on its own node: on one on which a step of this drill has passed.
//!
//! Its failure at home then stays on record. If the scheduler would still send it back, the drill leaves a ban, like that of
//! `systole resource ban`.

use cib_model::base_name;
use cib_store::Operation;
use common_text::command;

use super::plan::{Event, Unit};
use super::{Drill, Switch, pins};
use crate::edit;
use crate::observation::Observation;

/// The actions whose failure shows that a service does not work on a node. That of a stop does not.
const TELLING_ACTIONS: [&str; 4] = ["start", "monitor", "promote", "migrate_from"];

impl<S: Switch> Drill<S> {
    /// Notes where the interrupted units have failed. Returns the names of those with a new such node.
    pub(super) fn note_broken(&mut self, seen: &Observation<'_>) -> Vec<String> {
        let mut units = Vec::new();
        for failure in &seen.failures {
            if !self.is_unexpected(failure) || !TELLING_ACTIONS.contains(&&*failure.action) {
                continue;
            }
            let mut touched =
                self.plan.units.iter().filter(|unit| self.touched.contains(&unit.name));
            let Some(unit) = touched.find(|unit| unit.contains(&failure.lineage)).cloned() else {
                continue;
            };

            let culprit = [base_name(&failure.resource).to_owned()];
            if self.note_failure(&unit, &culprit, (&failure.node, &failure.description)) {
                units.push(unit.name);
            }
        }
        units
    }

    fn is_broken(&self, unit: &Unit, node: &str) -> bool {
        self.broken.contains(&(unit.name.clone(), node.to_owned()))
    }

    /// The node for a unit that is broken at home. `None` if it is not, or if no other node is known to be better.
    pub(super) fn refuge<'a>(&self, seen: &'a Observation<'_>, unit: &Unit) -> Option<&'a str> {
        if !self.is_broken(unit, &unit.home) {
            return None;
        }

        let works_on = |node: &&str| {
            let trial = Event::Move { service: unit.name.clone(), to: (*node).to_owned() };
            self.has_passed(&trial)
                && !self.is_broken(unit, node)
                && !seen.in_standby.contains(*node)
        };
        unit.node(seen).into_iter().chain(seen.online.iter().map(String::as_str)).find(works_on)
    }

    /// The node on which a unit is to end.
    pub(super) fn destination<'a>(&self, seen: &'a Observation<'_>, unit: &'a Unit) -> &'a str {
        self.refuge(seen, unit).unwrap_or(&unit.home)
    }

    /// The units that have a refuge.
    pub(super) fn refugees(&self, seen: &Observation<'_>) -> Vec<&Unit> {
        self.plan.units.iter().filter(|unit| self.refuge(seen, unit).is_some()).collect()
    }

    /// Adds a remark for each unit that stays away from its home, and returns the bans that keep it there.
    pub(super) fn settle_refugees(&mut self, seen: &Observation<'_>) -> Operation {
        let unpinned = seen.guard.expectation(crate::event::Event::Change(pins::remove()));

        let mut bans = Vec::new();
        let mut remarks = Vec::new();
        for unit in self.refugees(seen) {
            let Unit { name, home, .. } = unit;
            let would_stay = unpinned.as_ref().is_ok_and(|expected| {
                unit.services.iter().all(|own| expected.successors.get(own) != Some(home))
            });

            let mut commands = Vec::new();
            for resource in &unit.resources {
                if !would_stay && unit.switches.is_none() {
                    bans.extend(pins::lasting_ban(seen, resource, home));
                    commands.push(command!("systole resource clear {}", resource.id).to_string());
                }
                if seen.failures_of(&resource.id).any(|failure| failure.node == *home) {
                    commands.push(
                        command!("systole resource cleanup {} --repaired", resource.id).to_string(),
                    );
                }
            }

            let mut remark =
                format!("{name} no longer works on {home}, and was not put back. Repair it there");
            if !commands.is_empty() {
                remark += &format!(", and then run {}", commands.join(" and "));
            }
            remarks.push(remark + ".");
        }

        self.report.remarks.extend(remarks);
        edit::all(bans)
    }
}
