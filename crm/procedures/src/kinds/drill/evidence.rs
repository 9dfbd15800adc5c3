//! What a drill adds to the nodes' records of evidence. They get it at its end, in the order of the steps.

use std::time::Duration;

use cib_model::crash_loop::PROBATION;
use cib_model::drill_client::Measurement;
use crm_readiness::{DrillFinding, Failure, Finding, Trial, short_reason};

use super::plan::{Event, Method, Probe, Unit};
use super::{Course, Drill, Switch};
use crate::observation::{Instance, Observation};

/// A step does not wait for a monitor with a longer interval.
pub(super) const MONITOR_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The time for that monitor to run on a busy host, and for its node to publish the result.
pub(super) const MONITOR_MARGIN: Duration = Duration::from_secs(20);

impl Course {
    pub(super) fn interrupts(&self, unit: &Unit) -> bool {
        unit.services.iter().any(|id| self.expectation.successors.contains_key(id))
    }

    /// The instances that the step has started or promoted.
    fn started<'a>(&'a self, seen: &'a Observation<'_>) -> impl Iterator<Item = &'a Instance> {
        let successors = self.expectation.successors.iter();
        successors.flat_map(|(name, node)| seen.instances_of(name).filter(|one| one.node == *node))
    }

    /// Whether a monitor may yet find that one of those has died, so long after the last one has started.
    pub(super) fn awaits_monitor(&self, seen: &Observation<'_>, elapsed: Duration) -> bool {
        self.started(seen).any(|instance| match instance.monitor_interval {
            // Before that, the record may still be that of an earlier start.
            Some(_) if elapsed < PROBATION => true,
            Some(interval) if interval <= MONITOR_INTERVAL_MAX && !instance.is_confirmed => {
                elapsed < PROBATION + interval + MONITOR_MARGIN
            }
            _ => false,
        })
    }
}

impl<S: Switch> Drill<S> {
    fn trial(&self) -> Trial {
        match &self.course {
            Some(Course { event: Event::Move { .. }, .. }) | None => Trial::Drill,
            Some(_) => Trial::HardDrill,
        }
    }

    fn note_finding(&mut self, resource: &str, node: &str, finding: Finding) {
        let (resource, node) = (resource.to_owned(), node.to_owned());
        self.findings.push(DrillFinding { node, resource, trial: self.trial(), finding });
    }

    /// Notes that these resources of a unit do not work on a node. Returns whether that is news for the unit.
    pub(super) fn note_failure(
        &mut self,
        unit: &Unit,
        resources: &[String],
        (node, reason): (&str, &str),
    ) -> bool {
        if !self.broken.insert((unit.name.clone(), node.to_owned())) {
            return false;
        }

        let failure = Failure { trial: self.trial(), reason: short_reason(reason) };
        for resource in resources {
            self.note_finding(resource, node, Finding::Failed(failure.clone()));
        }
        true
    }

    /// Notes what the clients of a step have shown.
    pub(super) fn note_clients(
        &mut self,
        seen: &Observation<'_>,
        clients: &[(Probe, Measurement)],
    ) {
        let Some(course) = self.course.clone() else { return };

        for unit in self.plan.units.clone() {
            let successor =
                unit.services.iter().find_map(|name| course.expectation.successors.get(name));
            let Some(node) =
                unit.node(seen).filter(|node| successor.is_some_and(|own| own == node))
            else {
                continue;
            };

            // The user's command may be about any service, but only one has moved.
            let has_moved =
                matches!(&course.event, Event::Move { service, .. } if *service == unit.name);
            let own = Vec::from_iter(clients.iter().filter(|(probe, _)| {
                probe.service.as_ref().map_or(has_moved, |name| *name == unit.name)
            }));
            let failed =
                own.iter().find_map(|(probe, seen)| Some((probe, seen.unserved.as_ref()?)));
            if let Some((probe, error)) = failed {
                let reason = format!("{} failed: {error}", probe.method.title());
                self.note_failure(&unit, &unit.services, (node, &reason));
                continue;
            }

            let is_served = own.iter().any(|(probe, seen)| self.is_answer_of(&unit, probe, seen));
            let mut lack = (!is_served).then(|| self.lack_of_proof(&unit, &own));
            for name in &unit.services {
                let mut here = seen.instances_of(name).filter(|one| one.node == node);
                let finding = match here.all(|one| one.is_confirmed) {
                    true if is_served => Finding::Served,
                    true => Finding::Ran,
                    false => Finding::Started,
                };
                if finding == Finding::Started {
                    lack.get_or_insert(format!("no monitor has shown that {name} keeps running"));
                }
                self.note_finding(name, node, finding);
            }

            if let Some(lack) = lack.filter(|_| has_moved)
                && let Some(result) = self.result()
            {
                result.is_unproven = true;
                self.report.unproven.insert(unit.name.clone(), lack);
            }
        }
    }

    /// Whether the success of a client is an answer of the unit itself. An open port or an error is not.
    fn is_answer_of(&self, unit: &Unit, probe: &Probe, seen: &Measurement) -> bool {
        match probe.method {
            Method::Commits(_) => true,
            Method::Port { has_command_check, .. } => seen.is_answered || has_command_check,
            Method::Address(_) => unit.services.len() == 1,
            Method::Command(_) => self.plan.events.iter().all(|event| match event {
                Event::Move { service, .. } => *service == unit.name,
                _ => true,
            }),
        }
    }

    /// Notes each service of a step whose survival no monitor has checked.
    pub(super) fn remark_on_unmonitored(&mut self, seen: &Observation<'_>, course: &Course) {
        let is_too_seldom = |interval: Duration| interval > MONITOR_INTERVAL_MAX;
        for instance in course.started(seen) {
            if instance.monitor_interval.is_none_or(is_too_seldom) {
                self.note_untested(format!(
                    "Whether {} keeps running after its start. That takes a monitor with an interval of at most {} s.",
                    instance.lineage[0],
                    MONITOR_INTERVAL_MAX.as_secs()
                ));
            }
        }
    }

    /// The findings, except those on a unit whose definition has changed since its step.
    pub(super) fn take_findings(&mut self, seen: &Observation<'_>) -> Vec<DrillFinding> {
        let changed = self.report.subjects.iter().filter(|one| !one.is_current(&seen.facts.cib));
        let changed = Vec::from_iter(changed.filter_map(|subject| self.plan.unit(&subject.name)));

        let mut findings = std::mem::take(&mut self.findings);
        findings
            .retain(|found| !changed.iter().any(|unit| unit.services.contains(&found.resource)));
        findings
    }
}
