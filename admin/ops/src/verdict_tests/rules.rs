//! Every rule has an example, and a write, `verify` and `check` agree about it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use admin_base::agents::Agent;
use admin_base::rules::{self, Agents, Change, Finding, Input, RULES, Surroundings, Writer};
use cib_xml::{Doc, Node, NodeId};
use crm_service::{Severity, StepKind};

use crate::judge::check;
use crate::judge::verify::Findings;

const EXAMPLES: &str = include_str!("../../tests/rules.xml");
const CONF: &str = "totem {\n crypto_cipher: none\n crypto_hash: none\n}\nquorum {\n provider: \
    corosync_votequorum\n two_node: 1\n}\nnodelist {\n node {\n nodeid: 1\n name: a\n ring0_addr: \
    192.0.2.1\n }\n node {\n nodeid: 2\n name: b\n ring0_addr: 192.0.2.2\n }\n}\n";

/// `absent` is not installed, and `plain` has metadata. Every agent rejects the value `wrong`.
struct Few;

impl Agents for Few {
    fn metadata(&self, agent: &Agent) -> Option<String> {
        let plain = "<resource-agent name='plain'><version>1.1</version><parameters><parameter name='size'>\
                     <content type='integer'/></parameter></parameters><actions><action name='start'/>\
                     </actions></resource-agent>";
        (agent.name != "absent").then(|| if agent.name == "plain" { plain } else { "" }.to_owned())
    }

    fn validate(&self, _: &Agent, params: &[(String, String)]) -> Result<(), String> {
        match params.iter().find(|(_, value)| value == "wrong") {
            Some((name, _)) => Err(format!("{name} is wrong")),
            None => Ok(()),
        }
    }

    fn similar(&self, _: &Agent) -> Option<String> {
        None
    }
}

/// Merges the children of `source` into those of `target` that have the same name and id, and appends the others.
fn merge(cib: &mut Doc, target: NodeId, source: Node<'_>) {
    for child in source.children() {
        let is_same = |old: &Node<'_>| {
            old.name() == child.name()
                && (old.attr("id") == child.attr("id"))
                && child.name() != "nvpair"
        };
        let existing = cib.node(target).children().find(is_same).map(Node::id);
        match existing {
            Some(existing) => merge(cib, existing, child),
            None => _ = cib.append_copy(target, child),
        }
    }
}

/// The sound cluster of the file, with an example.
fn cluster(example: Option<Node<'_>>, sound: Node<'_>) -> Doc {
    let mut cib = Doc::from_node(sound);
    if let Some(example) = example {
        let configuration = cib.root().child("configuration").unwrap().id();
        let root = cib.root_id();
        merge(
            &mut cib,
            if example.child("status").is_some() { root } else { configuration },
            example,
        );
    }
    cib
}

fn surroundings(example: Node<'_>) -> Surroundings {
    let given = |name: &str| Vec::from_iter(example.attr(name).map(str::to_owned));
    Surroundings {
        conf: Some(membership_conf::parse(CONF).unwrap()),
        drilled: [("a", 4), ("b", 4)]
            .map(|(node, s)| (node.to_owned(), Duration::from_secs(s)))
            .into(),
        untested_watchdogs: given("untested-watchdog"),
        idle_settings: given("idle-setting"),
        host: Some(PathBuf::from(example.attr("host").unwrap_or("/nonexistent"))),
        ..Surroundings::default()
    }
}

#[test]
fn every_rule_has_an_example() {
    let file = Doc::parse(EXAMPLES).unwrap();
    let examples = file.root().children_named("example").filter_map(|example| example.attr("rule"));
    assert_eq!(
        BTreeSet::from_iter(examples),
        BTreeSet::from_iter(RULES.iter().map(|rule| rule.name))
    );
}

#[test]
fn verify_and_check_report_whatever_a_write_refuses_or_warns_of() {
    let file = Doc::parse(EXAMPLES).unwrap();
    let sound = file.root().child("cib").unwrap();
    let before = &cluster(None, sound);
    assert_eq!(rules::all(before, &Few, &surroundings(sound)), []);

    for example in file.root().children_named("example") {
        let name = example.attr("rule").unwrap();
        let after = &cluster(Some(example), sound);
        let surroundings = &surroundings(example);
        let own = Input::new(after, &Few, surroundings).findings(|rule| rule.name == name);
        let words = example.attr("says").unwrap();
        let expected = own.iter().find(|finding| finding.to_string().contains(words));
        let expected =
            expected.unwrap_or_else(|| panic!("{name} does not say '{words}': {own:#?}"));

        let review =
            Change { before, after, writer: Writer::Native, agents: &Few, surroundings }.review();
        let write = match (review.refusals.contains(expected), review.warnings.contains(expected)) {
            (true, _) => "refuses",
            (false, true) => "warns",
            (false, false) => "is silent",
        };
        assert_eq!(Some(write), example.attr("write"), "{name}: {review:#?}");
        assert_eq!(review.refusals.is_empty(), write != "refuses", "{name}: {review:#?}");

        let findings = rules::all(after, &Few, surroundings);
        let checked =
            check::Report::of(&super::facts(after.clone()), &check::Host::default(), &findings);
        let verified = Findings::from(findings);
        for finding in review.refusals.iter().chain(&review.warnings).chain([expected]) {
            let listed =
                if finding.class.is_error() { &verified.errors } else { &verified.warnings };
            assert!(listed.contains(&finding.to_string()), "{name}: verify lacks {finding}");
            assert_checked(finding, &checked);
        }
    }
}

fn assert_checked(finding: &Finding, report: &check::Report) {
    let cause = finding.problem().cause;
    let problem = report.problems.iter().find(|problem| problem.cause == cause);
    let problem = problem.unwrap_or_else(|| panic!("check lacks {finding}"));
    assert!(!finding.class.is_refused() || problem.severity > Severity::Notice, "{problem:?}");

    let has_command = problem.steps.iter().any(|step| !step.command.is_empty());
    assert!(has_command || !problem.remedy.contains("'systole "), "{problem:?}");
    assert!(
        problem.steps.iter().all(|step| step.kind != StepKind::Wait),
        "no rule's finding ends by itself"
    );
}
