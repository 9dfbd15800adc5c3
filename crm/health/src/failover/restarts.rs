//! What a node tests before a drill: whether its running services could start again, and whether the servers that it may
//! get accept their configuration.

use std::sync::Arc;

use cib_model::known_agents::{self, AgentKind};
use cib_model::known_servers::{self, lacks_address};
use cib_model::{Model, Time};
use cib_xml::Doc;
use crm_executor::environment::NATIVE_PROVIDER;
use crm_readiness::{Requirement, Results, Verdict};
use crm_scheduler::overview::overview;

use super::requirements::{self, Mode};
use super::{Candidate, Survey};
use crate::servers::test_of;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Test {
    pub service: String,
    pub requirement: Requirement,
    /// Whether the service runs on the node.
    pub is_active: bool,
}

impl Test {
    /// Why the service could not start.
    pub fn obstacle(&self, verdict: Verdict) -> Option<String> {
        match verdict {
            Verdict::Failed(reason) if self.is_active || !lacks_address(&reason) => Some(reason),
            _ => None,
        }
    }
}

/// The tests of a member. For a service that it does not run, they only add to its readiness checks.
pub fn tests(cib: &Arc<Doc>, now: Time, node: &str) -> Vec<Test> {
    let view = overview(Arc::new(Model::from_doc(cib, now)), now);
    let Some(node) = view.nodes.iter().position(|known| *known.name == *node) else {
        return Vec::new();
    };
    let results = Results::new();
    let survey = Survey::new(&view, &results);

    let mut tests = Vec::new();
    for at in survey.watched() {
        let service = &survey.services[at];
        let ix = service.placed[0];
        let is_active = service.nodes.contains(&node);

        let mut needs = Vec::new();
        if is_active {
            needs = requirements::of(&view, ix, node).0;
            needs.retain(|need| !is_only_for_standbys(need));
        }
        let rsc = &view.resources[ix];
        let is_tested = Mode::of(&view, ix) != Mode::Basic;
        if is_tested && (is_active || has_its_files(&survey, at, node)) {
            let test = test_of(&rsc.def, &requirements::params(&view, ix, node));
            let test =
                test.filter(|test| is_active || !test.needs_start).map(requirements::of_test);
            // The check of a unit includes the test of its server.
            let name = rsc
                .def
                .agent
                .as_deref()
                .filter(|_| matches!(rsc.def.class.as_deref(), Some("systemd" | "service")));
            let unit = name.filter(|name| known_servers::named(name).is_some());
            let unit =
                unit.map(|name| Requirement::Unit { name: name.to_owned(), provided: Vec::new() });
            for need in test.into_iter().chain(unit) {
                if !needs.contains(&need) {
                    needs.push(need);
                }
            }
        }

        let test = |requirement| Test { service: service.name.to_owned(), requirement, is_active };
        tests.extend(needs.into_iter().map(test));
    }
    tests
}

/// The validation of a built-in agent looks for what would be in its way, and would find the resource itself.
fn is_only_for_standbys(need: &Requirement) -> bool {
    matches!(need, Requirement::Valid { agent, .. } if agent.provider.as_deref() == Some(NATIVE_PROVIDER))
}

/// Whether a standby may get the service, and nothing that starts before it could bring a part of its configuration.
fn has_its_files(survey: &Survey<'_>, at: usize, node: usize) -> bool {
    let brings_no_files = |first: usize| {
        let rsc = &survey.view.resources[survey.services[first].placed[0]];
        matches!(known_agents::of(&rsc.def).kind, AgentKind::Address(_) | AgentKind::Inert)
    };
    !matches!(survey.candidate(at, node), Candidate::Excluded(_))
        && survey.prerequisites.of(at).into_iter().all(brings_no_files)
}
