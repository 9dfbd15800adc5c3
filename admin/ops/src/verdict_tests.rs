//! The verdicts of status, health, readiness and `check` on the same states.

mod acls;
mod drills;
mod forecast;
mod needs;
mod rules;
mod volumes;

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_base::dates::Date;
use admin_base::simulation::{Event, Failures, OpResult, simulate};
use cib_model::{Role, UnresolvedProblem};
use cib_xml::{Doc, Style};
use crm_api::{Info, Membership};
use crm_fencer::{Readiness, Ready};
use crm_health::failover::promotion::{Occasion, barred, barred_from_switchover};
use crm_health::{Facts, alerts};
use database_replication::stakes::Stakes;
use database_replication::{Position, Report, State as ServerState, best_standby, names};
use membership_base::NodeId;

use crate::judge::check;
use crate::judge::readiness::tests::{checked, cluster, with};
use crate::judge::readiness::{self, Effort};
use crate::state::status::health::{Problem, Severity, State};
use crate::state::status::{ClusterState, Status, serving};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const WEB: &str = "primitive web ocf:x:y op monitor interval=10s\n";
const NONE: [&str; 0] = [];

fn facts(cib: Doc) -> ClusterState {
    let nodes = (1..).zip(NODES).map(|(id, name)| (NodeId(id), name.to_owned(), true)).collect();
    let info = Info { nodes, dc: Some("n1".to_owned()), quorate: true, ..Info::default() };
    ClusterState::of(workloads_list::ALL, Facts::new(info, Arc::new(cib), Date::now().time()))
}

/// The state after a change of the facts.
fn changed(state: ClusterState, change: impl FnOnce(&mut Facts)) -> ClusterState {
    let mut facts = state.facts;
    change(&mut facts);
    ClusterState::of(workloads_list::ALL, facts)
}

/// The CIB once the cluster has reacted to these events, if these operations fail at first.
fn settled(cib: Doc, events: &[Event<'_>], failing: &[&str]) -> Doc {
    let operations: Vec<_> = failing.iter().map(|text| OpResult::parse(text).unwrap()).collect();
    let failures = Failures { operations: &operations, fencing: false };
    Doc::clone(&simulate(Arc::new(cib), events, failures).unwrap().cib)
}

fn replaced(cib: &Doc, old: &str, new: &str) -> Doc {
    let xml = cib.root().to_xml(Style::Compact);
    assert!(xml.contains(old), "{xml}");
    Doc::parse(&xml.replace(old, new)).unwrap()
}

/// The code and subject of each problem.
fn found(facts: &ClusterState) -> Vec<String> {
    let describe = |Problem { code, subject, .. }| {
        let words = [vec![code.name().to_owned()], Vec::from_iter(subject.resource), subject.nodes];
        words.concat().join(" ")
    };
    Status::of(facts).health.problems.into_iter().map(describe).collect()
}

fn failed_everywhere() -> Doc {
    let entries = "primitive vip ocf:x:y op monitor interval=10s\ngroup site web vip meta migration-threshold=1";
    let failures = ["web_start_0@n1=1", "web_start_0@n2=1", "web_start_0@n3=1"];
    let events = failures.map(|text| Event::Result(OpResult::parse(text).unwrap()));
    settled(cluster(3, &format!("{WEB}{entries}")), &events, &[])
}

#[test]
fn a_service_that_failed_everywhere_is_critical() {
    let status = Status::of(&facts(failed_everywhere()));
    assert_eq!(status.health.state, State::Critical);
    assert_eq!(status.health.summary, "site is not running.");
    assert!(
        status.health.headlines()[0]
            .to_string()
            .starts_with("site is not running: start failed on n"),
        "{status:?}"
    );
}

#[test]
fn the_member_of_a_group_that_is_in_maintenance_is_named() {
    let entries = "primitive vip ocf:x:y op monitor interval=10s\ngroup site vip web";
    let running = cluster(3, &format!("{WEB}{entries}"));
    let in_maintenance = "<primitive id=\"web\" class=\"ocf\" provider=\"x\" type=\"y\">\
        <meta_attributes id=\"m\"><nvpair id=\"m-1\" name=\"maintenance\" value=\"true\"/></meta_attributes>";
    let (web, _) = in_maintenance.split_once("<meta").unwrap();

    let status = Status::of(&facts(replaced(&running, web, in_maintenance)));
    assert_eq!(
        status.health.summary,
        "Part of site (web) is in maintenance, so it is not monitored."
    );
}

#[test]
fn a_deliberate_stop_is_no_problem() {
    let off = "primitive fs ocf:x:y meta target-role=Stopped";
    for entries in [
        "group g fs web",
        "order o fs then web",
        "colocation c web with fs score=INFINITY",
        "clone webs web\ntag t fs\norder o t then webs",
        "primitive mid ocf:x:y\ngroup g fs mid\norder o g then web",
        "property stop-all-resources=true",
        "clone webs web meta clone-max=0",
    ] {
        let facts = facts(cluster(3, &format!("{WEB}{off}\n{entries}")));
        assert_eq!(found(&facts), NONE, "{entries}");
        assert_eq!(
            Status::of(&facts).health.summary,
            "Healthy: 3 nodes online, 0 services running."
        );
    }

    let ticket = "<constraints><rsc_ticket id='t' rsc='web' ticket='site'/></constraints>";
    let other_site = replaced(&cluster(3, WEB), "<constraints/>", ticket);
    assert_eq!(found(&facts(settled(other_site, &[], &[]))), NONE);

    let given_up = with(&failed_everywhere(), "defaults target-role=Stopped");
    assert_eq!(found(&facts(given_up)), NONE);
}

#[test]
fn an_optional_dependency_does_not_excuse_an_outage() {
    let entries = "primitive fs ocf:x:y meta target-role=Stopped\n\
                   order o fs then web kind=Optional\ncolocation c web with fs score=10\n\
                   location never web rule score=-INFINITY not_defined rack";
    let facts = facts(cluster(3, &format!("{WEB}{entries}")));
    assert_eq!(found(&facts), ["service-down web"]);
    assert!(Status::of(&facts).health.problems[0].cause.contains("never"));
}

#[test]
fn a_group_needs_all_members_and_a_clone_one_instance() {
    let group = with(
        &cluster(3, ""),
        &format!("{WEB}primitive fs ocf:x:y op monitor interval=10s\ngroup g fs web"),
    );
    let failing = ["web_start_0@n1=6", "web_start_0@n2=6", "web_start_0@n3=6"];
    assert_eq!(found(&facts(settled(group, &[], &failing)))[0], "service-down web");

    let clone = cluster(3, &format!("{WEB}clone webs web"));
    let facts = facts(settled(clone, &[Event::NodeFail("n3")], &[]));
    assert_eq!(found(&facts), ["node-offline n3", "instances-missing webs"]);
    let health = Status::of(&facts).health;
    assert_eq!((health.state, &*health.summary), (State::Warning, "webs is degraded."));
}

#[test]
fn a_clone_without_a_primary_and_a_blocked_member_are_critical() {
    let summary = |cib| Status::of(&facts(cib)).health.summary;
    let clone = cluster(3, &format!("{WEB}clone webs web meta promotable=true"));
    assert_eq!(summary(clone), "webs is running without a primary.");

    let group = cluster(
        3,
        &format!("{WEB}group g web\nlocation l g node=n1 score=9\nproperty fencing-enabled=false"),
    );
    let stopping = with(&group, "defaults target-role=Stopped");
    assert_eq!(summary(settled(stopping, &[], &["web_stop_0@n1=1"])), "g is blocked.");
}

#[test]
fn what_was_not_checked_is_unknown() {
    let mut not_joined = facts(failed_everywhere());
    not_joined.facts.info.nodes.clear();
    let mut hidden = facts(with(&cluster(0, ""), WEB));
    hidden.facts.checks = None;

    for (facts, expected) in [
        (not_joined, "not-joined"),
        (hidden, "state-unavailable"),
        (facts(with(&cluster(3, ""), WEB)), "resource-unchecked web"),
        (facts(with(&cluster(3, WEB), "property maintenance-mode=true")), "maintenance-mode"),
        (
            facts(cluster(
                3,
                "primitive web ocf:x:y op monitor interval=10s meta maintenance=true",
            )),
            "resource-in-maintenance web",
        ),
    ] {
        assert_eq!(found(&facts), [expected]);
        assert_eq!(Status::of(&facts).health.state, State::Unknown);
    }
}

#[test]
fn an_instance_counts_only_once_all_its_parts_have_started() {
    let entries =
        "primitive fs ocf:x:y op monitor interval=10s\ngroup g fs web\nclone gs g meta clone-max=1";
    let mut facts = facts(cluster(3, &format!("{WEB}{entries}")));
    assert_eq!(found(&facts), NONE);

    let web = facts.view.resources.iter_mut().find(|rsc| &*rsc.id == "web:0").unwrap();
    web.pending = Some("start".into());
    assert_eq!(found(&facts), ["service-down gs"]);
}

#[test]
fn a_witness_without_a_vote_degrades_the_cluster() {
    let mut facts = facts(cluster(3, WEB));
    for (holders, expected) in [(vec![NodeId(1)], &NONE[..]), (Vec::new(), &["witness-down"])] {
        facts.facts.membership =
            Some(Membership { device: Some((1, holders)), ..Membership::default() });
        assert_eq!(found(&facts), expected);
    }

    facts.facts.witness_address = Some("gamma:5403".to_owned());
    let remedy = &Status::of(&facts).health.problems[0].remedy;
    assert_eq!(remedy, "Check the witness at gamma:5403, and the network to it.");

    let members = [1, 2].map(|id| (NodeId(id), format!("n{id}"), 1, String::new())).into();
    let device = Some((1, vec![NodeId(1)]));
    facts.facts.membership = Some(Membership { device, members, ..Membership::default() });
    assert_eq!(found(&facts), ["witness-down n2"]);
}

#[test]
fn a_witness_that_votes_for_the_other_side_is_not_down_and_that_side_is_not_given_up() {
    let mut facts = facts(settled(cluster(2, WEB), &[Event::Quorum("0")], &[]));
    facts.facts.info.quorate = false;
    facts.facts.info.nodes[1].2 = false;

    let mut ring = Membership { device: Some((1, Vec::new())), quorum: 2, ..Membership::default() };
    ring.members.push((NodeId(1), "n1".to_owned(), 1, String::new()));
    ring.health.peers.push(crm_api::PeerHealth {
        node: NodeId(2),
        name: "n2".to_owned(),
        state: "lost".to_owned(),
        for_ms: 0,
        links: Vec::new(),
    });
    facts.facts.membership = Some(ring);

    for reaches_witness in [false, true] {
        facts.facts.reaches_witness = reaches_witness;
        let text = format!("{:?}", Status::of(&facts).health.problems);
        assert_eq!(text.contains("WitnessDown"), !reaches_witness, "{text}");
        assert_eq!(text.contains("node abandon n2"), !reaches_witness, "{text}");
        assert_eq!(text.contains("votes for the other nodes"), reaches_witness, "{text}");

        let text = forecast::table(&facts);
        assert_eq!(text.contains("n2 has failed"), !reaches_witness, "{text}");
        assert_eq!(text.contains("n2, which is running"), reaches_witness, "{text}");
    }
}

#[test]
fn a_minority_does_not_call_services_down() {
    let mut facts = facts(settled(cluster(3, WEB), &[Event::Quorum("0")], &[]));
    facts.facts.info.quorate = false;
    assert_eq!(found(&facts), ["no-quorum"]);
}

#[test]
fn a_node_that_never_heard_its_peers_names_only_known_causes() {
    let remedy = |state: &str| {
        let peer = |(id, name): (u32, &str)| crm_api::PeerHealth {
            node: NodeId(id),
            name: name.to_owned(),
            state: state.to_owned(),
            for_ms: 0,
            links: Vec::new(),
        };
        let mut ring = Membership::default();
        ring.health.peers = [(2, "n2"), (3, "n3")].map(peer).into();

        let mut facts = facts(settled(cluster(3, WEB), &[Event::Quorum("0")], &[]));
        facts.facts.info.quorate = false;
        facts.facts.membership = Some(ring);
        for (_, name, is_member) in &mut facts.facts.info.nodes {
            *is_member = name == "n1";
        }
        Status::of(&facts).health.problems.remove(0).remedy
    };

    let unheard = remedy("never heard");
    assert!(unheard.contains("from n2, n3") && !unheard.contains("key"), "{unheard}");
    assert!(remedy("incompatible").contains("n2 runs, but its release cannot form a cluster"));
    assert!(!remedy("incompatible").contains("abandon"));
    assert_eq!(
        remedy("lost"),
        "Restore nodes or network links. Only if n2 and n3 will never return, run 'systole node abandon n2 n3'."
    );
}

#[test]
fn the_status_counts_what_it_does_not_list() {
    let entries: String =
        (10..22).map(|n| format!("primitive r{n} ocf:x:y op monitor interval=10s\n")).collect();
    let status = Status::of(&facts(cluster(
        3,
        &format!("{entries}property symmetric-cluster=false\nlocation l bmc node=n1 score=1"),
    )));
    assert_eq!(status.health.summary, "r10, r11, r12 and 9 more are not running.");
    assert_eq!(status.health.headlines().len(), 11);
    assert!(status.health.headlines()[10].to_string().starts_with("In all, 12 problems"));
}

#[test]
fn the_status_of_another_release_is_rated() {
    let mut json = serde_json::to_value(Status::of(&facts(failed_everywhere()))).unwrap();
    json["health"]["problems"][0]["code"] = "of-a-later-release".into();
    let status: Status = serde_json::from_value(json).unwrap();
    assert_eq!(status.health.problems[0].severity, Severity::Critical);
}

/// The primary and its address are on `n1`. `entries` are added afterwards.
fn database(entries: &str) -> ClusterState {
    let mut cib = cluster(
        3,
        "primitive pg ocf:systole:postgresql op monitor interval=2s op monitor interval=1s role=Promoted\n\
         clone pgs pg meta promotable=true\nprimitive vip ocf:x:y op monitor interval=10s\n\
         colocation c vip with pgs score=INFINITY with-rsc-role=Promoted",
    );
    for (node, score) in [(1, 1000), (2, 100), (3, 100)] {
        let anchor = format!("<utilization id=\"u{node}\"");
        let attributes = format!(
            "<instance_attributes id='a{node}'><nvpair id='m{node}' name='master-pg' value='{score}'/>\
             </instance_attributes>{anchor}"
        );
        cib = replaced(&cib, &anchor, &attributes);
    }
    let mut cib = with(&settled(cib, &[], &[]), entries);

    let record =
        "format=1 serial=1 system=1 timeline=1 primary=n1 floor=1:0/0 voters=n2,n3 copies=1";
    let name = names::record("pg");
    let options = cib_model::section(cib.root(), "crm_config").unwrap().id();
    let block = cib.append_with(options, "cluster_property_set", &[("id", names::RECORDS)]);
    cib.append_with(block, "nvpair", &[("id", &name), ("name", &name), ("value", record)]);

    let standby = Report {
        state: ServerState::Streaming,
        system: Some("1".to_owned()),
        position: Some(Position { timeline: 1, offset: 1 }),
        is_candidate: true,
        ..Report::default()
    };
    let reports = NODES.map(|node| (node.to_owned(), standby.encode()));
    let state =
        changed(facts(cib), |facts| facts.reports = [("pg".to_owned(), reports.into())].into());

    reported(state, "n1", |primary| {
        primary.state = ServerState::Primary;
        primary.lag = [("n2".to_owned(), 0), ("n3".to_owned(), 0)].into();
        primary.details.stakes = Stakes { as_of: Some(1), ..Stakes::default() };
    })
}

/// The state after a change of one report.
fn reported(state: ClusterState, node: &str, change: impl FnOnce(&mut Report)) -> ClusterState {
    changed(state, |facts| {
        let text = facts.reports.get_mut("pg").unwrap().get_mut(node).unwrap();
        let mut report = Report::decode(text).unwrap();
        change(&mut report);
        *text = report.encode();
    })
}

fn pg(state: &ClusterState) -> database_replication::Database {
    database_workload::database::read(&state.cib, &state.replicated("pg"))
}

fn lagging(state: ClusterState) -> ClusterState {
    reported(state, "n1", |primary| {
        primary.details.replay_lag = [("n2".to_owned(), 76 << 20)].into()
    })
}

/// The state after the primitive `pg` has been given these parameters by a template.
fn templated(state: ClusterState, parameters: &str) -> ClusterState {
    let mut cib = with(&state.cib, &format!("template base ocf:systole:postgresql {parameters}"));
    let resources = cib_model::section(cib.root(), "resources").unwrap();
    let primitive = resources.find_id("pg").unwrap().id();
    for name in ["class", "provider", "type"] {
        cib.remove_attr(primitive, name);
    }
    cib.set_attr(primitive, "template", "base");
    changed(state, |facts| facts.cib = Arc::new(cib))
}

#[test]
fn lag_includes_replay() {
    let facts = database("");
    assert_eq!(found(&facts), NONE);

    let facts = lagging(facts);
    assert_eq!(found(&facts), ["standby-lagging pg n2"]);
    assert_eq!(serving(&facts, "pgs", "n2").unwrap().lag_bytes, Some(76 << 20));

    let reports = &pg(&facts).reports;
    assert_eq!(best_standby(&reports["n1"], reports, &BTreeMap::new()), Some("n3"));
}

#[test]
fn a_delayed_standby_lags_only_if_its_replay_is_paused() {
    let facts = lagging(templated(database(""), "delay=n2:1h"));
    assert_eq!(found(&facts), NONE);

    let facts = reported(facts, "n2", |report| report.details.is_replay_paused = true);
    assert_eq!(found(&facts), ["standby-lagging pg n2"]);
}

#[test]
fn a_template_defines_a_database_for_all_commands() {
    let facts = templated(database(""), "durability=async");
    assert_eq!(crate::workloads::database::all(&facts.cib), ["pg"]);
    assert_eq!(pg(&facts).durability.name(), "async");
    assert_eq!((facts.services[0].needed, database("").services[0].needed), (1, 2));
}

#[test]
fn a_promoted_instance_is_judged_by_its_server() {
    let check = |change: fn(&mut Report), expected: &str, is_served: bool| {
        let facts = reported(database(""), "n1", change);
        assert_eq!(found(&facts), [expected]);
        assert_eq!(serving(&facts, "pg", "n1").unwrap().obstacle.is_none(), is_served);
    };
    check(|report| report.state = ServerState::Starting, "service-down pg", false);
    check(|report| report.details.published_s = Some(1), "database-unchecked pg n1", false);
    check(|report| report.lag.clear(), "writes-blocked pg", true);
    check(|report| report.details.is_storage_stalled = true, "writes-blocked pg n1", true);
    check(
        |report| report.details.refuses_connections = true,
        "primary-refuses-connections pg n1",
        false,
    );
}

#[test]
fn a_standby_without_a_server_does_not_serve() {
    let facts = database("");
    assert_eq!(serving(&facts, "pg", "n2").unwrap().obstacle, None);
    let facts = reported(facts, "n2", |report| *report = Report::default());
    assert!(serving(&facts, "pg", "n2").unwrap().obstacle.is_some());
}

/// The state with passed readiness checks, these verdicts on all fence devices, and this quorum of three votes.
fn verified(state: ClusterState, fence: Ready, quorum: u32) -> ClusterState {
    changed(state, |facts| {
        facts.checks = Some(checked(&facts.cib, &[]));
        let readiness = |node: &str| Readiness {
            node: node.to_owned(),
            state: fence,
            problems: Vec::new(),
            verified_s: None,
        };
        facts.fence_readiness = NODES.map(readiness).into();

        let members =
            facts.info.nodes.iter().map(|(id, name, _)| (*id, name.clone(), 1, String::new()));
        let members = members.collect();
        facts.membership = Some(Membership {
            quorate: true,
            expected_votes: 2 * quorum - 1,
            quorum,
            members,
            ..Membership::default()
        });
    })
}

fn readiness_of(state: &ClusterState, id: &str) -> readiness::Resource {
    let mut resources = readiness::Report::of(state, Effort::QUICK).resources.into_iter();
    resources.find(|resource| resource.id == id).unwrap()
}

#[test]
fn a_failover_needs_the_fence_and_the_quorum() {
    use readiness::State::{NotReady, Ready as IsReady, Restricted, Unknown};

    for (entries, fence, quorum, expected) in [
        ("", Ready::Yes, 2, IsReady),
        ("", Ready::Reduced, 2, IsReady),
        ("", Ready::No, 2, NotReady),
        ("", Ready::Unknown, 2, Unknown),
        ("", Ready::Yes, 3, Restricted),
        ("", Ready::Unknown, 3, Restricted),
        ("property fencing-enabled=false", Ready::No, 2, IsReady),
        // A database records its new primary in the configuration, which needs quorum.
        ("property no-quorum-policy=ignore", Ready::Yes, 3, Restricted),
    ] {
        let state = verified(database(entries), fence, quorum);
        let case = format!("{entries} {fence:?} {quorum}");
        for id in ["pg", "vip"] {
            assert_eq!(readiness_of(&state, id).state, expected, "{id}: {case}");
        }
    }
}

#[test]
fn the_other_instances_of_a_clone_serve_without_a_fence() {
    let state = |quorum| {
        let clone = facts(cluster(3, &format!("{WEB}clone webs web")));
        readiness_of(&verified(clone, Ready::No, quorum), "web").state
    };
    assert_eq!([2, 3].map(state), [readiness::State::Ready, readiness::State::Restricted]);
}

#[test]
fn a_failover_needs_a_current_copy_and_enough_standbys() {
    let broken = |state, node| {
        reported(state, node, |report| {
            report.state = ServerState::Detached;
            report.is_candidate = false;
        })
    };

    let state = broken(verified(database(""), Ready::Yes, 2), "n3");
    let pg = readiness_of(&state, "pg");
    assert_eq!(pg.state, readiness::State::NotReady);
    assert_eq!(pg.summary, "would not be recovered: writes would then wait for another standby");
    assert_eq!(readiness_of(&state, "vip").state, readiness::State::NotReady);

    let pg = readiness_of(&broken(state, "n2"), "pg");
    assert_eq!(pg.summary, "would not be recovered: no standby is known to have all commits");
}

#[test]
fn the_check_lists_a_fault_of_the_nodes_once_for_all_their_resources() {
    let codes = |fence, quorum| {
        let report =
            check::Report::of(&verified(database(""), fence, quorum), &check::Host::default(), &[]);
        Vec::from_iter(report.problems.iter().map(|problem| problem.code.name()))
    };
    assert_eq!(codes(Ready::Yes, 2), NONE);
    assert_eq!(codes(Ready::No, 2), ["cannot-fence"]);
    assert_eq!(codes(Ready::Yes, 3), ["quorum-at-risk"]);
}

#[test]
fn one_fault_is_one_problem_with_the_agents_error() {
    let mut cib = failed_everywhere();
    let failed = cib.root().descendants().filter(|op| op.attr("rc-code") == Some("1"));
    for operation in Vec::from_iter(failed.map(|op| op.id())) {
        cib.set_attr(operation, "exit-reason", "no disk.");
    }
    let facts = facts(cib);
    assert_eq!(found(&facts), ["service-down site"]);

    for id in ["site", "web"] {
        let problems = crate::state::explain::problems(&facts, Some(id));
        assert_eq!(
            problems[0].cause,
            "site is not running: start failed on n1, n2 and n3: no disk."
        );
    }
    assert_eq!(crate::state::explain::problems(&facts, Some("bmc")), []);
}

#[test]
fn a_fatal_failure_is_no_error_of_the_configuration() {
    let cib = settled(with(&cluster(3, ""), WEB), &[], &["web_start_0@n1=6", "web_start_0@n2=6"]);
    assert_eq!(
        crate::judge::verify::Findings::of_file(&cib, &admin_base::rules::Unasked).errors,
        NONE
    );
    assert_eq!(found(&facts(cib)), ["service-down web"]);
}

#[test]
fn what_is_not_monitored_is_not_healthy() {
    for (operations, is_monitored) in [
        ("op monitor interval=5s", true),
        ("op start timeout=90s", false),
        ("op monitor interval=0", false),
        ("op monitor interval=5s role=Stopped", false),
    ] {
        let facts = facts(cluster(3, &format!("primitive app ocf:x:y {operations}")));
        let expected = if is_monitored { &NONE[..] } else { &["resource-unmonitored app"] };
        assert_eq!(found(&facts), expected, "{operations}");
    }

    let cib = replaced(&database("").cib, " role=\"Promoted\"", "");
    assert!(found(&facts(cib)).contains(&"resource-unmonitored pg".to_owned()));
}

#[test]
fn urgent_alerts_name_the_problems_that_need_an_operator() {
    let unresolved = |cib: Doc| {
        Vec::from_iter(alerts::findings(workloads_list::ALL, facts(cib).facts).unresolved)
    };
    assert_eq!(unresolved(cluster(3, WEB)), []);

    assert_eq!(unresolved(failed_everywhere()), [UnresolvedProblem::GivenUp("web".into())]);
    assert_eq!(unresolved(with(&failed_everywhere(), "defaults target-role=Stopped")), []);
    let failure = Event::Result(OpResult::parse("web_start_0@n1=1").unwrap());
    assert_eq!(unresolved(settled(cluster(3, WEB), &[failure], &[])), []);

    let unfenced =
        cluster(3, &format!("{WEB}location l web node=n1 score=9\nproperty fencing-enabled=false"));
    let blocked =
        settled(with(&unfenced, "defaults target-role=Stopped"), &[], &["web_stop_0@n1=1"]);
    assert_eq!(unresolved(blocked), [UnresolvedProblem::Blocked("web".into())]);

    let unpromoted = cluster(3, &format!("{WEB}clone webs web meta promotable=true"));
    assert_eq!(unresolved(unpromoted), [UnresolvedProblem::NotPromoted("webs".into())]);
    assert_eq!(unresolved(Doc::clone(&database("").cib)), []);

    let no_fence = Failures { operations: &[], fencing: true };
    let lost = simulate(Arc::new(cluster(3, WEB)), &[Event::NodeFail("n3")], no_fence).unwrap();
    assert_eq!(unresolved(Doc::clone(&lost.cib)), [UnresolvedProblem::NotFenced("n3".into())]);
}

/// Checks each prediction against the scheduler's reaction to a bid of `n2`, and to the loss of `n1`.
#[test]
fn barred_standbys_are_those_that_would_not_take_over() {
    let takes_over = |cib: Doc, events: &[Event<'_>]| {
        let after = facts(settled(cib, events, &[]));
        let role = |id| serving(&after, id, "n2").unwrap().role;
        role("pg") == Some(Role::Promoted) && role("vip").is_some()
    };

    for entry in [
        "",
        "property maintenance-mode=true",
        "defaults is-managed=false",
        "location l pgs node=n2 score=-INFINITY role=Promoted",
        "location l pgs node=n2 score=-500 role=Promoted",
        "location l pgs node=n2 score=-50 role=Promoted",
        "location l pgs node=n2 score=-INFINITY",
        "location l vip node=n2 score=-INFINITY",
        "location l pgs node=n1 score=INFINITY role=Promoted",
        "location l pgs node=n1 score=INFINITY",
        "location l vip node=n1 score=INFINITY",
        "location l vip node=n1 score=500",
    ] {
        let facts = database(&format!(
            "location not-n3 pgs node=n3 score=-INFINITY role=Promoted\n{entry}"
        ));
        let bid = replaced(&facts.cib, "value=\"100\"", "value=\"900000\"");
        let is_barred = barred(&facts.view, "pg", Occasion::Switchover).contains_key("n2");
        assert_eq!(takes_over(bid, &[]), !is_barred, "switchover: {entry}");

        let is_barred = barred(&facts.view, "pg", Occasion::Failover).contains_key("n2");
        let lost = [Event::NodeFail("n1")];
        assert_eq!(takes_over(Doc::clone(&facts.cib), &lost), !is_barred, "failover: {entry}");
        assert_eq!(found(&facts).is_empty(), !is_barred, "{entry}");
    }
}

/// The same for resources that compete with the primary for `n2`. Each node has four processors.
#[test]
fn a_switchover_foresees_colocations_and_capacity() {
    let batch =
        "primitive batch ocf:x:y utilization cpu=4\nlocation home batch node=n2 score=INFINITY";
    let app = "property placement-strategy=utilization\nprimitive app ocf:x:y utilization cpu=2 meta priority=-1";
    let follows = "colocation d pgs with app score=INFINITY rsc-role=Promoted";
    for (entries, is_barred) in [
        ("colocation d pgs with batch score=-INFINITY rsc-role=Promoted".to_owned(), true),
        ("colocation d pgs with batch score=-500 rsc-role=Promoted".to_owned(), false),
        (format!("{app}\nlocation first app node=n1 score=5\n{follows}"), true),
        (app.to_owned(), false),
    ] {
        let cib = settled(Doc::clone(&database(&format!("{batch}\n{entries}")).cib), &[], &[]);

        let bid = replaced(&cib, "value=\"100\"", "value=\"900000\"");
        let bid = with(&bid, "location not-n3 pgs node=n3 score=-INFINITY role=Promoted");
        let role = serving(&facts(settled(bid, &[], &[])), "pg", "n2").unwrap().role;
        assert_eq!(role != Some(Role::Promoted), is_barred, "{entries}");
        assert_eq!(
            barred_from_switchover(&facts(cib), "pg").contains_key("n2"),
            is_barred,
            "{entries}"
        );
    }
}

/// Checks each prediction against a simulated switchover to `n2`, after which both nodes have their ordinary scores.
#[test]
fn a_switchover_foresees_that_a_preference_would_undo_it() {
    let prefers_n1 = "location l pgs node=n1 score=2000 role=Promoted";
    for (entries, returns) in [
        (prefers_n1.to_owned(), true),
        ("location l pgs node=n1 score=50 role=Promoted".to_owned(), false),
        ("location l vip node=n1 score=2000".to_owned(), true),
        ("location l pgs node=n2 score=-2000 role=Promoted".to_owned(), true),
        (format!("{prefers_n1}\ndefaults resource-stickiness=5000"), false),
    ] {
        let before = database(&entries);

        let with_scores = |cib: &Doc, scores: [&str; 2]| {
            let mut cib = cib.clone();
            for (id, score) in ["m1", "m2"].into_iter().zip(scores) {
                let pair = cib.root().descendants().find(|pair| pair.attr("id") == Some(id));
                cib.set_attr(pair.unwrap().id(), "value", score);
            }
            settled(cib, &[], &[])
        };
        let switched = with_scores(&before.cib, ["1000", "900000"]);
        let after = facts(with_scores(&switched, ["100", "1000"]));
        let role = serving(&after, "pg", "n2").unwrap().role;
        assert_eq!(role != Some(Role::Promoted), returns, "{entries}");

        let reason = barred_from_switchover(&before, "pg").remove("n2");
        assert_eq!(reason.is_some(), returns, "{entries}");
        assert!(reason.is_none_or(|reason| reason.contains("constraint l would move")));
    }
}

#[test]
fn check_names_a_fence_device_that_has_not_answered_a_recheck() {
    let state = changed(facts(cluster(3, WEB)), |facts| {
        facts.prospects.get_or_insert_default().rechecked_devices = vec!["bmc".to_owned()];
    });

    let report = check::Report::of(&state, &check::Host::default(), &[]);
    let problem = report.problems.iter().find(|one| one.subject.resource.as_deref() == Some("bmc"));
    assert_eq!(problem.unwrap().severity, Severity::Unknown, "{report:?}");
}

#[test]
fn a_running_node_that_cannot_join_need_not_be_started() {
    for (attribute, code) in [
        ("#rejected-n3", "node-rejected n3"),
        ("#no-contact-n3", "nodes-disconnected n3"),
        ("#excluded-n3", "node-excluded n3"),
    ] {
        let mut facts = facts(settled(cluster(3, WEB), &[Event::NodeFail("n3")], &[]));
        facts.view.nodes[0].attrs.push((attribute.into(), "the cause".into()));

        assert!(found(&facts).contains(&code.to_owned()), "{:?}", found(&facts));
        for problem in Status::of(&facts).health.problems {
            assert!(!problem.remedy.starts_with("Start"), "{problem}");
        }
    }
}

#[test]
fn a_second_host_with_the_identity_of_a_member_is_a_problem() {
    let mut facts = facts(settled(cluster(3, WEB), &[], &[]));
    facts.view.nodes[0].attrs.push(("#duplicate-n2".into(), "the cause".into()));
    assert_eq!(found(&facts), ["node-duplicated n2"]);
}

#[test]
fn a_host_that_is_not_ready_needs_no_cleanup() {
    let waiting = |cib| {
        let mut facts = facts(cib);
        facts.view.nodes[1].attrs.push(("#not-ready-web".into(), "image".into()));
        facts
    };

    let outage = &Status::of(&waiting(failed_everywhere())).health.problems[0];
    assert!(outage.remedy.starts_with("Provide the missing image on n2"), "{outage}");

    let events = ["web_start_0@n1=1", "web_start_0@n2=1"]
        .map(|text| Event::Result(OpResult::parse(text).unwrap()));
    let mut recovered = found(&waiting(settled(cluster(3, WEB), &events, &[])));
    recovered.sort();
    assert_eq!(recovered, ["host-not-ready web n2", "operation-failed web n1"]);
}

#[test]
fn a_start_that_is_retried_needs_no_cleanup() {
    let remedy = |cib| {
        let mut facts = facts(cib);
        facts.view.nodes[1].attrs.push(("#restarts-web".into(), "1/0".into()));
        Status::of(&facts).health.problems.remove(0).remedy
    };
    let after = |failures: &[&str]| {
        let events = failures.iter().map(|text| Event::Result(OpResult::parse(text).unwrap()));
        settled(cluster(3, WEB), &Vec::from_iter(events), &[])
    };

    assert!(remedy(failed_everywhere()).contains("keeps trying"));
    let refused = remedy(after(&["web_start_0@n2=1", "web_start_0@n1=6"]));
    assert!(refused.contains("resource cleanup web"), "{refused}");
}

#[test]
fn a_removed_node_that_was_left_off_is_forgotten() {
    let left_off = |target: &str| {
        let mut facts = facts(settled(cluster(3, WEB), &[Event::NodeFail("n3")], &[]));
        let record = serde_json::json!({
            "id": {"owner": "n1", "incarnation": 1, "asked_by": "n1", "number": 1},
            "target": target, "action": "on", "incarnation": null, "client": "power-on-after-reboot",
            "state": {"Failed": "no reply"}, "cause": null, "device": "bmc", "executor": null, "at_s": 1
        });
        facts.facts.fences.push(serde_json::from_value(record).unwrap());
        found(&facts).contains(&format!("node-left-off {target}"))
    };
    assert!(left_off("n3"));
    assert!(!left_off("removed"));
}

/// The controller may notice that a node is off before the device confirms the operator's request.
#[test]
fn a_withdrawn_request_does_not_hide_the_fence_that_made_it_needless() {
    let record = |action: &str, state: serde_json::Value| {
        let record = serde_json::json!({
            "id": {"owner": "n1", "incarnation": 1, "asked_by": "n1", "number": 1},
            "target": "n3", "action": action, "incarnation": null, "client": "c",
            "state": state, "cause": null, "device": null, "executor": null, "at_s": 1
        });
        serde_json::from_value(record).unwrap()
    };
    let reason = "cancelled before any action was taken: fencing is no longer needed";
    let mut facts = facts(settled(cluster(3, WEB), &[Event::NodeFail("n3")], &[]));
    facts.facts.fences.push(record("off", serde_json::json!("Done")));
    facts.facts.fences.push(record("reboot", serde_json::json!({"Failed": reason})));

    let fencing = Status::of(&facts).fencing;

    assert_eq!(fencing.len(), 1);
    assert_eq!(fencing[0].action.name(), "off");
    assert!(fencing[0].reason.is_none());
}

#[test]
fn a_fence_that_ended_with_a_return_is_no_failure_at_the_next_loss() {
    let no_fence = Failures { operations: &[], fencing: true };
    let lost = simulate(Arc::new(cluster(3, WEB)), &[Event::NodeFail("n3")], no_fence).unwrap();
    let is_failure = |reason: &str| {
        let record = serde_json::json!({
            "id": {"owner": "n1", "incarnation": 1, "asked_by": "n1", "number": 1},
            "target": "n3", "action": "reboot", "incarnation": null, "client": "c",
            "state": {"Failed": reason}, "cause": null, "device": null, "executor": null, "at_s": 1
        });
        let mut facts = facts(Doc::clone(&lost.cib));
        facts.facts.fences.push(serde_json::from_value(record).unwrap());
        found(&facts).contains(&"fencing-failed n3".to_owned())
    };

    assert!(is_failure("no reply"));
    assert!(!is_failure("the node has rejoined"));
}

#[test]
fn a_database_without_data_on_any_node_names_the_restore() {
    let without_data = |nodes: &[&str]| {
        let wipe = |state, node: &&str| {
            reported(state, node, |own| *own = Report { awaits_data: true, ..Report::default() })
        };
        let problems = Status::of(&nodes.iter().fold(database(""), wipe)).health.problems;
        problems.into_iter().find(|problem| problem.code.name() == "data-missing")
    };

    assert_eq!(without_data(&["n1", "n2"]), None);
    let remedy = without_data(&NODES).unwrap().remedy;
    assert!(remedy.contains("database restore pg") && remedy.contains("database initialize pg"));
}

#[test]
fn a_disabled_monitor_is_only_a_notice() {
    let facts = facts(cluster(3, "primitive app ocf:x:y op monitor interval=5s enabled=false"));
    assert_eq!(found(&facts), ["monitor-disabled app"]);
    assert_eq!(Status::of(&facts).health.state, State::Ok);
}

/// The code and resource of each problem that is no consequence.
fn causes(facts: &ClusterState) -> Vec<String> {
    let problems = Status::of(facts).health.problems.into_iter().zip(found(facts));
    problems.filter(|(problem, _)| problem.caused_by.is_none()).map(|(_, text)| text).collect()
}

#[test]
fn a_pulled_cord_is_one_problem() {
    let entries = format!("{WEB}clone webs web\nprimitive bmc3 stonith:fence_x pcmk_host_list=n3");
    let failures = ["bmc3_start_0@n1=1", "bmc3_start_0@n2=1"];
    let off = settled(cluster(3, &entries), &[Event::NodeFail("n3")], &[]);
    let events = failures.map(|text| Event::Result(OpResult::parse(text).unwrap()));
    let facts = facts(settled(off, &events, &failures));

    assert!(found(&facts).len() >= 3, "{:?}", found(&facts));
    assert_eq!(causes(&facts), ["node-offline n3"]);
}

#[test]
fn what_waits_for_a_failed_resource_is_listed_under_it() {
    let entries = "primitive a ocf:x:y\nprimitive b ocf:x:y\norder o site then a\norder p a then b";
    let probes = ["a", "b"].map(|id| [1, 2, 3].map(|node| format!("{id}_monitor_0@n{node}=7")));
    let stopped = probes.iter().flatten().map(|text| Event::Result(OpResult::parse(text).unwrap()));
    let facts = facts(settled(with(&failed_everywhere(), entries), &Vec::from_iter(stopped), &[]));
    assert_eq!(found(&facts).len(), 3);
    assert_eq!(causes(&facts), ["service-down site"]);
    assert_eq!(Status::of(&facts).health.headlines().len(), 1);
}

#[test]
fn a_second_copy_is_critical() {
    let entries = format!("{WEB}location l web node=n1 score=9\ndefaults multiple-active=block");
    let probe = Event::Result(OpResult::parse("web_monitor_0@n2=0").unwrap());
    let found = found(&facts(settled(cluster(3, &entries), &[probe], &[])));
    assert!(found.contains(&"runs-twice web n1 n2".to_owned()), "{found:?}");
}

/// The state once `web`, which prefers `n1`, was found stopped there.
fn after_crash(settings: &str) -> ClusterState {
    let entries = format!("{} {settings}\nlocation l web node=n1 score=9", WEB.trim());
    let crash = Event::Result(OpResult::parse("web_monitor_10000@n1=7").unwrap());
    facts(settled(cluster(3, &entries), &[crash], &[]))
}

#[test]
fn a_cleanup_that_may_move_a_service_back_says_so() {
    let remedy = |settings| Status::of(&after_crash(settings)).health.problems.remove(0).remedy;
    assert_eq!(remedy(""), "To clear it, run 'systole resource cleanup web'.");
    assert!(remedy("meta migration-threshold=1").contains("may then move back"));
    assert_eq!(causes(&after_crash("on-fail=standby")), ["node-failed n1"]);
}

#[test]
fn a_dead_service_is_down_although_its_failure_is_ignored() {
    let state = after_crash("on-fail=ignore");
    assert_eq!(found(&state), ["service-down web"]);
    assert_eq!(serving(&state, "web", "n1").unwrap().role, None);
}

#[test]
fn a_pinned_service_is_down_because_of_its_own_node() {
    let bans = "location a web node=n1 score=-INFINITY\nlocation b web node=n2 score=-INFINITY";
    let cib = cluster(3, &format!("{WEB}{bans}"));
    let off = facts(settled(cib.clone(), &[Event::NodeFail("n3")], &[]));
    assert_eq!(causes(&off), ["node-offline n3"]);

    let standby =
        crate::shared::edit::after(&cib, &crm_procedures::edit::standby(&cib, "n3", true)).unwrap();
    let outage = Status::of(&facts(settled(standby, &[], &[]))).health.problems.remove(0);
    assert_eq!(outage.steps[0].command, ["systole", "node", "unstandby", "n3"]);
    assert!(outage.cause.contains("on n3: the node is in standby"), "{outage}");
}

fn in_standby(state: ClusterState, node: &str) -> ClusterState {
    let standby = crm_procedures::edit::standby(&state.cib, node, true);
    let cib = settled(crm_procedures::edit::after(&state.cib, &standby).unwrap(), &[], &[]);
    changed(state, |facts| facts.cib = Arc::new(cib))
}

#[test]
fn a_standby_is_listed_only_as_a_cause() {
    assert_eq!(found(&in_standby(facts(cluster(3, WEB)), "n2")), NONE);

    // As in a pair, only n2 may run the device that fences n1.
    let device = "primitive bmc1 stonith:fence_x pcmk_host_list=n1\n\
        location l bmc1 rule score=-INFINITY #uname ne n2";
    let state = in_standby(facts(cluster(3, &format!("{WEB}{device}"))), "n2");
    assert_eq!(found(&state), ["fence-device-stopped bmc1", "node-in-standby n2"]);
    assert_eq!(causes(&state), ["node-in-standby n2"]);
    assert_eq!(
        Status::of(&state).health.summary,
        "No service is down, but 1 issue needs attention."
    );
}

#[test]
fn a_database_without_a_successor_is_listed_under_the_standby() {
    let mut state = in_standby(in_standby(database(""), "n2"), "n3");
    state =
        changed(state, |facts| facts.reports.get_mut("pg").unwrap().retain(|node, _| node == "n1"));
    state = reported(state, "n1", |primary| primary.lag.clear());
    assert!(found(&state).len() > 1, "{:?}", found(&state));
    assert_eq!(causes(&state), ["node-in-standby n2"]);
}

#[test]
fn an_address_on_a_node_where_it_is_stopped_is_a_problem() {
    let with_copy = |entries: &str, node: usize| {
        let mut state =
            facts(cluster(3, &format!("{WEB}location l web node=n1 score=9\n{entries}")));
        state.view.nodes[node]
            .attrs
            .push(("#stray-address-web".into(), "10.0.0.100 on eth0".into()));
        found(&state)
    };
    assert_eq!(with_copy("", 1), ["runs-twice web n1 n2"]);
    assert_eq!(with_copy("", 0), NONE, "a start has adopted it");
    assert_eq!(with_copy("property stop-all-resources=true", 1), ["stray-address web n2"]);
}

#[test]
fn a_secret_that_may_be_outdated_is_one_problem() {
    let mut state = facts(cluster(3, WEB));
    for node in &mut state.view.nodes {
        node.attrs
            .push((format!("#doubtful-values-{}", node.name).into(), "parameter p of web".into()));
    }
    assert_eq!(found(&state), ["secret-outdated"]);
}
