use std::sync::Arc;

use admin_base::simulation::{Event, Failures, simulate};
use cib_xml::Doc;
use crm_health::readiness::Assessment;
use crm_readiness::{NodeResults, Requirement, Verdict};
use crm_scheduler::overview::Overview;

use super::*;
use crate::model_of;

pub(crate) const APP: &str = "primitive app ocf:systole:process command=/opt/app op monitor interval=5s\n\
    location home app node=n1 score=100\n";
const FS: &str =
    "primitive fs ocf:heartbeat:Filesystem device=/dev/sdb directory=/opt fstype=xfs\n";

fn view_of(cib: Doc) -> Overview {
    let (model, now) = model_of(cib);
    crm_scheduler::overview::overview(model, now)
}

/// A state in which only the nodes' checks matter.
fn state_of(cib: Doc, results: Results) -> ClusterState {
    let facts = facts::Facts::hypothetical(Arc::new(cib), admin_base::dates::Date::now().time());
    let ready = |node: &String| crm_fencer::Readiness {
        node: node.clone(),
        state: crm_fencer::Ready::Yes,
        problems: Vec::new(),
        verified_s: None,
    };
    let fence_readiness = results.keys().map(ready).collect();
    let facts = facts::Facts { is_live: true, fence_readiness, checks: Some(results), ..facts };
    ClusterState::of(workloads_list::ALL, facts)
}

fn assessed(cib: Doc, results: Results, effort: Effort) -> Report {
    Report::of(&state_of(cib, results), effort)
}

/// A settled cluster with fencing, and these entries in the text syntax.
pub(crate) fn cluster(nodes: usize, entries: &str) -> Doc {
    let names: Vec<String> = (1..=nodes).map(|n| format!("n{n}")).collect();
    let node = |n| {
        format!(
            "<node id='{n}' uname='n{n}'><utilization id='u{n}'><nvpair id='c{n}' name='cpu' value='4'/></utilization></node>"
        )
    };
    let nodes: String = (1..=nodes).map(node).collect();
    let cib = Doc::parse(&format!(
        "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0'><configuration>\
         <crm_config/><nodes>{nodes}</nodes><resources><primitive id='bmc' class='stonith' \
         type='fence_x'/></resources><constraints/></configuration><status/></cib>"
    ));
    let cib = with(&cib.unwrap(), entries);
    let events: Vec<_> =
        names.iter().map(|name| Event::NodeUp(name)).chain([Event::Quorum("1")]).collect();
    Doc::clone(&simulate(Arc::new(cib), &events, Failures::default()).unwrap().cib)
}

pub(crate) fn with(cib: &Doc, entries: &str) -> Doc {
    crate::syntax::text::parse(cib, &format!("{}\n{entries}\n", crate::syntax::text::print(cib)))
        .unwrap()
}

/// The results if each `NODE:TEXT` fails the checks on that node that mention the text.
pub(crate) fn checked(cib: &Doc, missing: &[&str]) -> Results {
    let view = view_of(cib.clone());
    let of_node = |node: &str| {
        let checks = crm_health::failover::checks(&crate::model_of(cib.clone()).0, node);
        let verdicts = checks.iter().map(|check| {
            let mut own =
                missing.iter().filter_map(|text| text.strip_prefix(node)?.strip_prefix(':'));
            let found = own.find(|text| format!("{:?}", check.requirement).contains(text));
            (
                check.id(),
                found.map_or(Verdict::Passed, |text| Verdict::Failed(format!("no {text}"))),
            )
        });
        let records = Some(Default::default());
        NodeResults { verdicts: verdicts.collect(), records, ..NodeResults::default() }
    };
    view.nodes.iter().map(|node| (node.name.to_string(), of_node(&node.name))).collect()
}

/// The readiness of `app`, and the lines of the status.
fn app(nodes: usize, entries: &str, missing: &[&str]) -> (Resource, Vec<String>) {
    let cib = cluster(nodes, entries);
    let state = state_of(cib.clone(), checked(&cib, missing));
    let report = Report::of(&state, Effort::QUICK);
    assert!(report.pending.is_empty());
    let warnings =
        crm_health::readiness::stranded(&state).iter().map(Assessment::warning).collect();
    (report.resources.into_iter().find(|one| one.id == "app").unwrap(), warnings)
}

#[test]
fn status_names_a_resource_only_if_no_node_is_ready() {
    let (found, lines) = app(3, APP, &["n2:/opt/app"]);
    assert_eq!((found.target.as_deref(), lines), (Some("n3"), vec![]));
    let (found, lines) = app(3, APP, &["n2:/opt/app", "n3:/opt/app"]);
    assert_eq!(found.state, State::NotReady);
    assert_eq!(
        lines,
        ["app has nowhere to fail over. On n2, n3: no /opt/app; install /opt/app there."]
    );
}

#[test]
fn files_on_storage_of_the_active_node_are_unknown() {
    for link in ["group g fs app", "order o fs then app", "colocation c app with fs score=INFINITY"]
    {
        let entries = format!("{FS}{APP}location disk fs node=n1 score=100\n{link}");
        let (found, lines) = app(2, &entries, &["n2:/opt/app"]);
        assert_eq!((found.state, lines), (State::Unknown, vec![]), "{link}");
        assert!(found.summary.contains("depends on fs"), "{found:?}");
        let elsewhere = entries.replace("directory=/opt", "directory=/srv");
        assert_eq!(app(2, &elsewhere, &["n2:/opt/app"]).0.state, State::NotReady, "{link}");
    }
    let mounted = format!("{FS}{APP}clone all fs\norder o all then app");
    assert_eq!(app(2, &mounted, &["n2:/opt/app"]).0.state, State::NotReady);
}

#[test]
fn group_needs_one_node_that_is_ready_for_all_members() {
    let entries = format!("{FS}{APP}group g fs app").replace("directory=/opt", "directory=/srv");
    let (found, lines) = app(3, &entries, &["n2:/opt/app", "n3:/dev/sdb"]);
    assert_eq!(found.state, State::NotReady, "{found:?}");
    assert!(
        lines.concat().contains("app has nowhere to fail over. On n2: no /opt/app"),
        "{lines:?}"
    );
}

#[test]
fn lack_of_capacity_is_a_defect_but_a_constraint_is_not() {
    let full = "property placement-strategy=utilization\nprimitive app ocf:systole:dummy utilization cpu=3\n\
        primitive big ocf:systole:dummy meta priority=9 utilization cpu=3";
    let (found, lines) = app(2, full, &[]);
    assert_eq!(found.state, State::NotReady, "{found:?}");
    assert!(lines[0].contains("not enough capacity (cpu: needs 3, 1 left)"), "{lines:?}");
    assert_eq!(app(3, full, &[]).0.state, State::Ready);
    let (found, lines) =
        app(2, &format!("{APP}location no app node=n2 score=-INFINITY"), &["n2:/opt/app"]);
    assert_eq!((found.state, lines), (State::Restricted, vec![]));
}

#[test]
fn clones_and_bundles_need_another_instance_or_node() {
    let clone = "primitive app ocf:systole:stateful\nclone c app meta promotable=true\n\
        location first c role=Promoted node=n1 score=100\n";
    assert_eq!(app(2, clone, &[]).0.state, State::Unknown);
    let second = format!("{clone}location second c role=Promoted node=n3 score=50");
    assert_eq!(app(3, &second, &[]).0.target.as_deref(), Some("n3"));
    let bundle = "bundle app podman image=web replicas=1\nlocation home app node=n1 score=100";
    assert_eq!(app(3, bundle, &["n2:web"]).0.target.as_deref(), Some("n3"));
    assert_eq!(app(2, bundle, &["n2:web"]).0.state, State::NotReady);
}

#[test]
fn results_for_an_earlier_definition_do_not_apply() {
    let results = checked(&cluster(2, APP), &["n2:/opt/app"]);
    let report = assessed(cluster(2, &APP.replace("/opt/app", "/opt/new")), results, Effort::QUICK);
    assert_eq!((report.worst(), report.pending), (State::Unknown, vec!["n2".to_owned()]));
}

#[test]
fn missing_software_is_found_without_planning() {
    let cib = cluster(2, APP);
    let state = |missing| assessed(cib.clone(), checked(&cib, missing), Effort(0)).worst();
    assert_eq!((state(&["n2:/opt/app"]), state(&[])), (State::NotReady, State::Unknown));
}

#[test]
fn agents_are_called_only_where_that_is_harmless() {
    let calls = |definition: &str, node: &str| {
        let cib =
            cluster(2, &format!("primitive app {definition}\nlocation home app node=n1 score=100"));
        let checks = crm_health::failover::checks(&crate::model_of(cib).0, node);
        checks.iter().any(|check| matches!(check.requirement, Requirement::Valid { .. }))
    };
    assert!(calls("ocf:site:x", "n2") && !calls("ocf:site:x", "n1"));
    assert!(!calls("ocf:heartbeat:pgsql", "n2"));
    assert!(calls("ocf:heartbeat:pgsql meta readiness-check=validate", "n2"));
    for meta in
        ["readiness-check=basic", "readiness-check=none", "is-managed=false", "target-role=Stopped"]
    {
        assert!(!calls(&format!("ocf:site:x meta {meta}"), "n2"), "{meta}");
    }
}

#[test]
fn a_preview_warns_only_about_the_node_that_the_plan_chooses() {
    let cib = cluster(3, APP);
    let results = checked(&cib, &["n2:/opt/app"]);
    let moved_to = |node: &str| {
        let (model, _) =
            model_of(with(&cib, &format!("location go app node={node} score=INFINITY")));
        crm_health::failover::doubtful_starts(model, &results).concat()
    };
    assert!(moved_to("n2").starts_with("app will probably fail to start on n2"));
    assert_eq!(moved_to("n3"), "");
}
