//! What follows from the clients' results: why a step has failed, and what a step that has passed does not show.

use cib_model::drill_client::{Baseline, Measurement, Trouble};
use common_text::format::duration;

use super::plan::{Event, Method, Probe, Unit};
use super::report::ClientResult;
use super::{Course, Drill, Switch};
use crate::observation::Observation;

impl<S: Switch> Drill<S> {
    pub(super) fn note_untested(&mut self, sentence: String) {
        if !self.report.untested.contains(&sentence) {
            self.report.untested.push(sentence);
        }
    }

    /// Keeps the active node's answer to a client, and notes what no comparison with it can show.
    pub(super) fn note_baseline(&mut self, slot: usize, baseline: Baseline) {
        let method = &mut self.plan.probes[slot].method;
        method.learn(baseline.protocol);
        let title = method.title();

        match (&baseline.error, &baseline.unseen) {
            (Some(error), _) => self.note_untested(format!(
                "With {title}: an answer, because the active node had only an error ({error})."
            )),
            (None, Some(unseen)) => self.note_untested(format!("With {title}: {unseen}.")),
            (None, None) => {}
        }
        self.baselines.by_slot.insert(slot, baseline);
    }

    fn baselines_of<'a>(&'a self, unit: &'a Unit) -> impl Iterator<Item = &'a Baseline> {
        let is_own = |slot: &usize| self.plan.probes[*slot].service.as_ref() == Some(&unit.name);
        self.baselines.by_slot.iter().filter(move |(slot, _)| is_own(slot)).map(|(_, one)| one)
    }

    /// Why the clients of a unit prove nothing, although none has failed. It is a clause.
    pub(super) fn lack_of_proof(&self, unit: &Unit, clients: &[&(Probe, Measurement)]) -> String {
        let has_port = clients.iter().any(|(probe, _)| matches!(probe.method, Method::Port { .. }));
        match self.baselines_of(unit).find_map(|baseline| baseline.error.as_ref()) {
            Some(error) => format!("it answers only with errors ({error})"),
            None if has_port => {
                "none of its ports gives an answer that a client could judge".to_owned()
            }
            None => "no client could ask it".to_owned(),
        }
    }

    /// Why a drill whose steps have all passed has still failed.
    pub(super) fn final_complaint(&self) -> Option<String> {
        if let Some(miss) = self.report.steps.iter().find_map(|step| step.missed_target.as_ref()) {
            return Some(miss.clone());
        }

        let unproven =
            self.plan.units.iter().filter(|unit| self.report.unproven.contains_key(&unit.name));
        let mut baselines =
            unproven.flat_map(|unit| self.baselines_of(unit).map(move |one| (unit, one)));
        let (unit, baseline) = baselines.find(|(_, baseline)| baseline.lacks_backend)?;
        Some(format!(
            "{} is not proven, because it could not reach its backend even before the drill ({})",
            unit.name,
            baseline.error.as_deref().unwrap_or_default()
        ))
    }

    /// The longest interruption of a unit in the step that was just measured; `None` if the step says nothing about it.
    pub(super) fn downtime_of(&self, unit: &Unit, course: &Course) -> Option<u64> {
        let result = self.report.steps.last()?;
        if self.report.unproven.contains_key(&unit.name) && result.downtime_ms == Some(0) {
            return None;
        }
        let own =
            result.clients.iter().filter(|client| client.service.as_ref() == Some(&unit.name));
        let by_agents =
            result.downtime_ms.filter(|_| course.interrupts(unit) && result.clients.is_empty());
        own.map(|client| client.measurement.downtime_ms()).max().or(by_agents)
    }

    /// A missed target does not stop the drill, because the services work.
    pub(super) fn compare_with_targets(&mut self, course: &Course) {
        let missed = self.plan.units.iter().find_map(|unit| {
            let (downtime_ms, target_ms) = self.downtime_of(unit, course).zip(unit.target_ms)?;
            let (name, took, target) = (&unit.name, duration(downtime_ms), duration(target_ms));
            (downtime_ms > target_ms)
                .then(|| format!("{name} was down for {took}, but its recovery-target is {target}"))
        });
        if let Some(result) = self.result() {
            result.missed_target = missed;
        }
    }

    /// Whether each client that is still waiting uses a port on which its server answers its own node. No slow start
    /// explains that.
    pub(super) fn do_awaited_ports_answer(&self, seen: &Observation<'_>) -> bool {
        let Some(round) = &self.round else { return false };
        let ended = round.findings(seen);

        let answers = |slot: &usize| {
            let probe = &self.plan.probes[*slot];
            let unit = probe.service.as_deref().and_then(|name| self.plan.unit(name));
            let (Method::Port { port, .. }, Some(node)) =
                (&probe.method, unit.and_then(|unit| unit.node(seen)))
            else {
                return false;
            };
            seen.instances.iter().any(|one| one.node == node && one.ports.contains(port))
        };
        round.clients.keys().filter(|slot| !ended.contains_key(slot)).all(answers)
    }

    /// Call before the node of a step is switched on again.
    pub(super) fn note_early_return(&mut self, seen: &Observation<'_>, course: &Course) {
        if let Event::PowerOff { node } = &course.event
            && (self.left_off.is_none() || seen.online.contains(node))
        {
            self.note_untested(format!(
                "Whether a service depends on {node}, because its fence has restarted it at once."
            ));
        }
    }

    /// The clients have ended before a lost node rejoins, and a service that prefers it then moves once more.
    pub(super) fn note_returns(&mut self, seen: &Observation<'_>, course: &Course) {
        for unit in self.plan.units.clone() {
            let successor =
                unit.services.iter().find_map(|id| course.expectation.successors.get(id));
            if let Some((successor, node)) = successor.zip(unit.node(seen))
                && course.event.is_node_failure()
                && node != successor
                && course.expectation.lost.contains(node)
            {
                self.note_untested(format!(
                    "The further outage in which {} has moved back to {node} by itself.",
                    unit.name
                ));
            }
        }
    }

    pub(super) fn complaint(
        &self,
        seen: &Observation<'_>,
        client: &ClientResult,
    ) -> Option<String> {
        let ClientResult { service, title, node, measurement } = client;
        if let Some(error) = &measurement.unserved {
            let place =
                service.as_deref().and_then(|name| Some((name, self.plan.unit(name)?.node(seen)?)));
            let Some((name, host)) = place else {
                return Some(format!("{title} failed on {node}: {error}"));
            };

            let advice = match measurement.trouble {
                Some(Trouble::Blocked) => {
                    format!("they do not arrive, so check the firewall of {host}")
                }
                Some(Trouble::Refused) => {
                    format!(
                        "see its log on {host}, and on which addresses and ports it listens there"
                    )
                }
                Some(Trouble::Failing) => {
                    format!("see its log on {host}, and compare its files and backends")
                }
                Some(Trouble::Different) => format!("give {host} the same files or data"),
                None => format!(
                    "see its log on {host}; if that shows no error, check the firewall there"
                ),
            };
            return Some(format!(
                "{name} runs on {host}, but {title} from {node} fail: {error}; {advice}"
            ));
        }

        let commits = measurement.commits?;
        match commits.lost {
            Some(0) => None,
            Some(lost) => {
                Some(format!("{lost} of {} acknowledged commits were lost", commits.acknowledged))
            }
            None => {
                let error = measurement.unreviewed.as_deref().unwrap_or("no reason was given");
                Some(format!("{title} could not be read back on {node}: {error}"))
            }
        }
    }
}
