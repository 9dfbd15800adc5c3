//! What a service inherits from those that it cannot start without: their outage, the doubt about them, and the lack
//! of evidence that they will start.

use std::collections::BTreeMap;

use super::outcome::{Cause, Need, Outcome};
use crate::dependencies::Dependencies;
use crate::failover::{Evidence, Survey};

/// The outcome of each service, by its index in the survey, with a node that serves it afterwards.
pub(super) type Fates = BTreeMap<usize, (Outcome, Option<String>)>;

/// The dependencies between services. Those are given by their indices in the survey.
pub(super) struct Inheritance<'a> {
    dependencies: Dependencies<'a>,
    /// A primitive of each service.
    primitives: Vec<&'a str>,
    services: BTreeMap<&'a str, usize>,
}

impl<'a> Inheritance<'a> {
    pub(super) fn of(survey: &Survey<'a>) -> Inheritance<'a> {
        let view = survey.view;
        let mut dependencies = Dependencies::of(view);
        let mut primitives = Vec::new();
        for service in &survey.services {
            let id = &*view.resources[service.instances[0]].def.id;
            primitives.push(id);

            // A service on a guest node needs the guest's virtual machine.
            for launcher in service.nodes.iter().filter_map(|node| view.nodes[*node].launcher) {
                dependencies.add(&view.resources[launcher].def.id, id);
            }
        }

        let services = primitives.iter().copied().zip(0..).collect();
        Inheritance { dependencies, primitives, services }
    }

    /// The services that need one of the `sources`, each with the first source that it needs. Only those count that
    /// the failure interrupts.
    fn dependents(&self, sources: &[usize], fates: &Fates) -> BTreeMap<usize, usize> {
        let is_interrupted = |id: &str| {
            let fate = self.services.get(id).and_then(|at| fates.get(at));
            fate.is_some_and(|(outcome, _)| !matches!(outcome, Outcome::StaysUp))
        };
        let found =
            self.dependencies.spread(sources.iter().map(|at| self.primitives[*at]), is_interrupted);
        found
            .into_iter()
            .map(|(dependent, source)| (self.services[dependent], self.services[source]))
            .collect()
    }

    /// A service that has no node only because another one stays down gets the cause of that one.
    pub(super) fn pass_on_outages(&self, fates: &mut Fates, is_ruled_out: impl Fn(usize) -> bool) {
        let mut roots = having(fates, |outcome| matches!(outcome, Outcome::StaysDown(_)));
        let followers = self.dependents(&roots, fates);
        roots.retain(|at| !followers.contains_key(at) || is_ruled_out(*at));

        for (at, root) in self.dependents(&roots, fates) {
            let Some(inherited) = fates[&root].0.cause().map(Cause::for_dependent) else {
                continue;
            };
            if let Some((Outcome::StaysDown(cause), _)) = fates.get_mut(&at)
                && cause.need == Need::Node
                && !is_ruled_out(at)
            {
                // The states of the nodes are still its own.
                let candidates = std::mem::take(&mut cause.candidates);
                *cause =
                    Cause { need: cause.need, is_defect: cause.is_defect, candidates, ..inherited };
            }
        }
    }

    /// Lowers the evidence of each service to the weakest of those that it needs.
    pub(super) fn pass_on_evidence(&self, evidence: &mut BTreeMap<usize, Evidence>, fates: &Fates) {
        let mut weakest_first = Vec::from_iter(evidence.keys().copied());
        weakest_first.sort_by_key(|at| evidence[at]);

        for (at, source) in self.dependents(&weakest_first, fates) {
            let inherited = evidence[&source];
            if let Some(own) = evidence.get_mut(&at) {
                *own = inherited.min(*own);
            }
        }
    }

    /// A recovery is not promised if it needs one whose outcome is unknown.
    pub(super) fn pass_on_doubts(&self, fates: &mut Fates) {
        let doubted = having(fates, |outcome| matches!(outcome, Outcome::Unknown(_)));
        for (at, source) in self.dependents(&doubted, fates) {
            let Some(inherited) = fates[&source].0.cause().map(Cause::for_dependent) else {
                continue;
            };
            if let Some((outcome @ Outcome::Recovered(_), _)) = fates.get_mut(&at) {
                *outcome = Outcome::Unknown(inherited);
            }
        }
    }
}

fn having(fates: &Fates, is_such: impl Fn(&Outcome) -> bool) -> Vec<usize> {
    fates.iter().filter(|(_, (outcome, _))| is_such(outcome)).map(|(at, _)| *at).collect()
}
