//! What a node tests before a drill: whether its running services could start again, and whether the servers that it may
//! get accept their configuration.

use std::sync::Arc;

use cib_model::known_agents::{self, AgentKind};
use cib_model::syntax_tests::{self, SyntaxTest};
use cib_model::{Attrs, Model, Time};
use cib_xml::Doc;
use crm_executor::environment::NATIVE_PROVIDER;
use crm_readiness::{Requirement, Results, Verdict};
use crm_scheduler::overview::{RscView, overview};

use super::requirements::{self, Mode};
use super::{Candidate, Survey};

/// How the C library describes `EADDRNOTAVAIL`.
const NO_SUCH_ADDRESS: &str = "Cannot assign requested address";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Test {
    pub service: String,
    pub requirement: Requirement,
    /// Whether the service runs on the node.
    pub is_active: bool,
}

impl Test {
    /// Why the service could not start. The test of nginx also binds its addresses, which a standby does not have.
    pub fn obstacle(&self, verdict: Verdict) -> Option<String> {
        match verdict {
            Verdict::Failed(reason) if self.is_active || !reason.contains(NO_SUCH_ADDRESS) => {
                Some(reason)
            }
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
        if Mode::of(&view, ix) != Mode::Basic
            && let Some((test, files)) =
                server_of(&view.resources[ix], &requirements::params(&view, ix, node))
            && (is_active || (!test.needs_start && has_its_files(&survey, at, node)))
        {
            needs.push(command_of(test, &files));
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

/// The test for the server of a resource, and the configuration files that the resource names.
fn server_of(rsc: &RscView, params: &Attrs) -> Option<(&'static SyntaxTest, Vec<String>)> {
    let agent = rsc.def.agent.as_deref()?;
    let named = |name: &str| syntax_tests::ALL.iter().find(|test| test.names.contains(&name));

    if rsc.def.class.as_deref() != Some("ocf") {
        return Some((named(agent.strip_suffix(".service").unwrap_or(agent))?, Vec::new()));
    }

    if let AgentKind::Process(parameter) = known_agents::of(&rsc.def).kind {
        let words = Vec::from_iter(params.get(parameter)?.split_whitespace());
        let test = syntax_tests::ALL
            .iter()
            .find(|test| test.programs.contains(words.first().unwrap_or(&"")))?;
        let option = test.file_option?;

        let files =
            Vec::from_iter(words.windows(2).filter(|pair| pair[0] == option).map(|pair| pair[1]));
        let is_plain =
            |file: &&str| file.starts_with('/') && !file.contains(['$', '\\', '\'', '"']);
        if files.is_empty() || !files.iter().all(is_plain) {
            return None;
        }
        return Some((test, files.into_iter().map(str::to_owned).collect()));
    }

    // Another program, or other options, might judge the files differently.
    let test =
        syntax_tests::ALL.iter().find(|test| test.agent.is_some_and(|(name, _)| name == agent))?;
    let is_other = |name| params.get(name).is_some_and(|path| !test.programs.contains(&path));
    if ["httpd", "binpath", "squid_exe", "options", "extraconf"].into_iter().any(is_other) {
        return None;
    }
    Some((test, Vec::from_iter(params.get(test.agent?.1).map(str::to_owned))))
}

fn command_of(test: &SyntaxTest, files: &[String]) -> Requirement {
    let mut arguments = test.arguments.to_vec();
    match test.file_option {
        Some(option) if !files.is_empty() => {
            arguments.extend(files.iter().flat_map(|file| [option, file.as_str()]));
        }
        _ => arguments.extend(test.defaults),
    }

    let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    Requirement::SyntaxTest { programs: owned(test.programs), arguments: owned(&arguments) }
}
