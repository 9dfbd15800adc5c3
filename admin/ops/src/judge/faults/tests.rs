use std::time::Duration;

use cib_xml::Doc;
use crm_api::Info;
use membership_base::NodeId;

use super::*;
use crate::judge::readiness::tests::{APP, checked, cluster, with};
use crate::state::facts::Facts;

fn facts(cib: &Doc, missing: &[&str]) -> Facts {
    let results = checked(cib, missing);
    let nodes = (1..).zip(results.keys()).map(|(id, name)| (NodeId(id), name.clone(), true));
    let info = Info { quorate: true, nodes: nodes.collect(), ..Info::default() };
    let now = admin_base::dates::Date::now().time();
    let works = |node: &String| crm_fencer::Readiness {
        node: node.clone(),
        state: crm_fencer::Ready::Yes,
        problems: Vec::new(),
        verified_s: None,
    };
    let fence_readiness = results.keys().map(works).collect();
    Facts { checks: Some(results), fence_readiness, ..Facts::new(info, cib.clone().into(), now) }
}

fn report(cib: Doc, missing: &[&str], durations: &Durations) -> Report {
    let facts = facts(&cib, missing);
    try_all(&Idle::new(cib, &facts).unwrap(), durations.clone(), true, &mut |_| ())
}

/// Checks that the report has these texts, and returns whether it is good.
#[track_caller]
fn says(cib: Doc, missing: &[&str], expected: &[&str]) -> bool {
    let report = report(cib, missing, &Durations::default());
    let findings: Vec<String> = report.findings.iter().map(ToString::to_string).collect();
    let text = format!("{}\n{report}", findings.join("\n"));
    expected.iter().for_each(|part| assert!(text.contains(part), "no '{part}' in:\n{text}"));
    report.is_good()
}

#[test]
fn program_on_one_node_only_is_not_survived() {
    let expected = [
        "If n1 is lost: app stays down because it cannot run on n2 and n3: no /opt/app",
        "If app fails on n1 and app then fails to start on n1: app stays down",
        "the loss of two nodes at once: no pair would leave a quorum",
    ];
    assert!(!says(cluster(3, APP), &["n2:/opt/app", "n3:/opt/app"], &expected));
}

#[test]
fn double_faults_are_reported_without_failing_the_check() {
    let expected = [
        "Partitions: 3 of 3 survived.",
        "Failed starts: 1 of 1 survived.",
        "Failed stops: 1 of 1 survived.",
        "If n1 is lost and fencing fails: app stays blocked until fencing succeeds",
        "If n1 is lost and app then fails to start on n3: app stays down",
    ];
    assert!(says(cluster(3, APP), &["n2:/opt/app"], &expected));
}

#[test]
fn without_fencing_a_partition_duplicates_and_a_failed_stop_blocks() {
    let expected = [
        "If n1 is cut off from n2: app is active on both sides",
        "app then fails to stop on n1: app stays blocked",
        "failed fences: fencing is disabled",
    ];
    let unfenced = format!("{APP}property stonith-enabled=false");
    says(cluster(2, &unfenced), &[], &expected);
    says(cluster(3, &unfenced), &[], &["Partitions: 3 of 3 survived."]);
    says(cluster(2, APP), &[], &["Partitions: 1 of 1 survived."]);
}

#[test]
fn even_split_leaves_no_quorum() {
    let expected =
        ["Partitions: 4 of 7 survived.", "If n1 and n2 are cut off from n3 and n4: app stays down"];
    says(cluster(4, APP), &[], &expected);
}

#[test]
fn recovery_time_is_the_longest_path() {
    let more = "primitive next ocf:systole:dummy\ngroup g app next\nprimitive side ocf:systole:dummy\n\
        location beside side node=n1 score=100";
    let cib = cluster(3, &format!("{APP}{more}"));
    let mut durations = Durations::default();
    for (resource, ms) in [("app", 2000), ("app", 1500), ("next", 1000), ("side", 2500)] {
        durations.add(resource, "start", Duration::from_millis(ms));
    }
    let first = |durations: &Durations| report(cib.clone(), &[], durations).recovery[0].to_string();
    assert_eq!(
        first(&durations),
        "n1 is lost: about 3.0 s plus unmeasured steps (operations 3.0 s; never measured: detection, fencing)"
    );
}

#[test]
fn only_new_weaknesses_of_running_resources_cause_a_warning() {
    let warnings = |before: &Doc, missing: &[&str], more: &str| {
        resilience::compare(&facts(before, missing), before, &with(before, more))
            .unwrap()
            .join("\n")
    };
    let (cib, ban) = (cluster(3, APP), "location no app node=n3 score=-INFINITY");
    assert_eq!(warnings(&cib, &[], ban), "");
    let text = warnings(&cib, &["n2:/opt/app"], ban);
    assert!(
        text.starts_with("the cluster becomes less resilient. If n1 is lost: app stays down"),
        "{text}"
    );
    assert_eq!(warnings(&cib, &["n2:/opt/app", "n3:/opt/app"], "group g app"), "");
    assert_eq!(warnings(&cib, &[], "primitive unmonitored ocf:systole:dummy"), "");
    let text = warnings(&cluster(2, APP), &[], "property stonith-enabled=false");
    assert!(text.contains("app is active on both sides"), "{text}");
}

#[test]
fn double_faults_cover_bundles_and_promotable_clones() {
    let entries = "primitive db ocf:systole:stateful op monitor interval=5s op monitor interval=4s role=Promoted\n\
        clone c db meta promotable=true\nlocation first c role=Promoted node=n1 score=100\n\
        location second c role=Promoted node=n2 score=50\nbundle web podman image=web replicas=2\n\
        primitive inner ocf:systole:dummy op monitor interval=5s\n\
        bundle box inner podman image=box network control-port=3121";
    says(
        cluster(3, entries),
        &[],
        &["Partitions: 3 of 3 survived.", "Failed stops: 4 of 4 survived."],
    );
}
