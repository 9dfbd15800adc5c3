use std::sync::Arc;

use admin_base::dates::Date;
use admin_base::simulation::{Event, Failures, OpResult, simulate};
use cib_model::Role;
use cib_xml::{Doc, Style};
use crm_api::{Info, Membership};
use crm_failover::promotion::{Occasion, barred};
use crm_procedures::database::{Database, best_standby};
use database_replication::{Position, Report, State as ServerState};
use membership_base::NodeId;

use super::*;
use crate::readiness::tests::{cluster, with};
use crate::status::serving;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const WEB: &str = "primitive web ocf:x:y\n";
const NONE: [&str; 0] = [];

fn facts(cib: Doc) -> Facts {
    let nodes = (1..).zip(NODES).map(|(id, name)| (NodeId(id), name.to_owned(), true)).collect();
    let info = Info { nodes, dc: Some("n1".to_owned()), quorate: true, ..Info::default() };
    Facts::new(info, cib, Date::now().time())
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
fn found(facts: &Facts) -> Vec<String> {
    let describe = |Problem { code, subject, .. }| {
        let words = [vec![code.name().to_owned()], Vec::from_iter(subject.resource), subject.nodes];
        words.concat().join(" ")
    };
    Status::of(facts).health.problems.into_iter().map(describe).collect()
}

fn failed_everywhere() -> Doc {
    let entries = "primitive vip ocf:x:y\ngroup site web vip meta migration-threshold=1";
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
        status.attention[0].starts_with("site is not running: start failed on n"),
        "{status:?}"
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
    let group = with(&cluster(3, ""), &format!("{WEB}primitive fs ocf:x:y\ngroup g fs web"));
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
    not_joined.info.nodes.clear();
    let mut hidden = facts(with(&cluster(0, ""), WEB));
    hidden.checks = None;

    for (facts, expected) in [
        (not_joined, "not-joined"),
        (hidden, "state-unavailable"),
        (facts(with(&cluster(3, ""), WEB)), "resource-unchecked web"),
        (facts(with(&cluster(3, WEB), "property maintenance-mode=true")), "maintenance-mode"),
        (
            facts(cluster(3, "primitive web ocf:x:y meta maintenance=true")),
            "resource-in-maintenance web",
        ),
    ] {
        assert_eq!(found(&facts), [expected]);
        assert_eq!(Status::of(&facts).health.state, State::Unknown);
    }
}

#[test]
fn an_instance_counts_only_once_all_its_parts_have_started() {
    let entries = "primitive fs ocf:x:y\ngroup g fs web\nclone gs g meta clone-max=1";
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
        facts.ring = Some(Membership { device: Some((1, holders)), ..Membership::default() });
        assert_eq!(found(&facts), expected);
    }
}

#[test]
fn a_minority_does_not_call_services_down() {
    let mut facts = facts(settled(cluster(3, WEB), &[Event::Quorum("0")], &[]));
    facts.info.quorate = false;
    assert_eq!(found(&facts), ["no-quorum"]);
}

#[test]
fn a_node_that_never_heard_its_peers_suspects_the_key() {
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
        facts.info.quorate = false;
        facts.ring = Some(ring);
        Status::of(&facts).health.problems.remove(0).remedy
    };

    let unheard = remedy("never heard");
    assert!(unheard.contains("from n2, n3") && unheard.contains("authkey"), "{unheard}");
    assert_eq!(remedy("lost"), "Restore nodes or network links.");
}

#[test]
fn the_status_counts_what_it_does_not_list() {
    let entries: String = (10..22).map(|n| format!("primitive r{n} ocf:x:y\n")).collect();
    let status = Status::of(&facts(cluster(
        3,
        &format!("{entries}property symmetric-cluster=false\nlocation l bmc node=n1 score=1"),
    )));
    assert_eq!(status.health.summary, "r10, r11, r12 and 9 more are not running.");
    assert_eq!(status.attention.len(), HEADLINES_MAX + 1);
    assert!(status.attention[HEADLINES_MAX].starts_with("In all, 12 problems"));
}

#[test]
fn the_status_of_another_release_is_rated() {
    let mut json = serde_json::to_value(Status::of(&facts(failed_everywhere()))).unwrap();
    let rate = |json: &serde_json::Value| {
        Health::of_remote(&serde_json::from_value(json.clone()).unwrap())
    };

    json["health"]["problems"][0]["code"] = "of-a-later-release".into();
    assert_eq!(rate(&json).problems[0].severity, Severity::Critical);

    json.as_object_mut().unwrap().remove("health");
    assert_eq!(rate(&json).summary, "site is not running.");
}

/// The primary and its address are on `n1`. `entries` are added afterwards.
fn database(entries: &str) -> Facts {
    let mut cib = cluster(
        3,
        "primitive pg ocf:systole:postgresql\nclone pgs pg meta promotable=true\nprimitive vip ocf:x:y\n\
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
    let mut facts = facts(with(&settled(cib, &[], &[]), entries));

    let standby = Report {
        state: ServerState::Streaming,
        system: Some("1".to_owned()),
        position: Some(Position { timeline: 1, offset: 1 }),
        is_candidate: true,
        ..Report::default()
    };
    let reports = NODES.map(|node| (node.to_owned(), standby.clone()));
    let mut database = Database::read(&facts.cib, "pg", 3, reports.into());
    let record =
        "format=1 serial=1 system=1 timeline=1 primary=n1 floor=1:0/0 voters=n2,n3 copies=1";
    database.record = record.parse().ok();
    facts.databases.push(database);

    let primary = report(&mut facts, "n1");
    primary.state = ServerState::Primary;
    primary.lag = [("n2".to_owned(), 0), ("n3".to_owned(), 0)].into();
    facts
}

fn report<'a>(facts: &'a mut Facts, node: &str) -> &'a mut Report {
    facts.databases[0].reports.get_mut(node).unwrap()
}

#[test]
fn lag_includes_replay() {
    let mut facts = database("");
    assert_eq!(found(&facts), NONE);

    report(&mut facts, "n1").details.replay_lag.insert("n2".to_owned(), 76 << 20);
    assert_eq!(found(&facts), ["standby-lagging pg n2"]);
    assert_eq!(serving(&facts, "pgs", "n2").unwrap().lag_bytes, Some(76 << 20));

    let reports = &facts.databases[0].reports;
    assert_eq!(best_standby(&reports["n1"], reports, &BTreeMap::new()), Some("n3"));
}

#[test]
fn a_delayed_standby_lags_only_if_its_replay_is_paused() {
    let mut facts = database("");
    let delay = |name: &str| (name == "delay").then_some("n2:1h");
    facts.databases[0].members = database_replication::Members::parse(delay).unwrap();
    report(&mut facts, "n1").details.replay_lag.insert("n2".to_owned(), 76 << 20);
    assert_eq!(found(&facts), NONE);

    report(&mut facts, "n2").details.is_replay_paused = true;
    assert_eq!(found(&facts), ["standby-lagging pg n2"]);
}

#[test]
fn a_promoted_instance_is_judged_by_its_server() {
    let check = |change: fn(&mut Report), expected: &str, is_served: bool| {
        let mut facts = database("");
        change(report(&mut facts, "n1"));
        assert_eq!(found(&facts), [expected]);
        assert_eq!(serving(&facts, "pg", "n1").unwrap().obstacle.is_none(), is_served);
    };
    check(|report| report.state = ServerState::Starting, "service-down pg", false);
    check(|report| report.details.published_s = Some(1), "database-unchecked pg n1", false);
    check(|report| report.lag.clear(), "writes-blocked pg", true);
}

#[test]
fn a_standby_without_a_server_does_not_serve() {
    let mut facts = database("");
    assert_eq!(serving(&facts, "pg", "n2").unwrap().obstacle, None);
    *report(&mut facts, "n2") = Report::default();
    assert!(serving(&facts, "pg", "n2").unwrap().obstacle.is_some());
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

#[test]
fn the_manual_lists_every_code_with_its_severity() {
    let manual = include_str!("../../../../../manual/src/health.md");
    for code in Code::ALL {
        let row = format!("| `{}` | {} |", code.name(), code.severity().name());
        assert!(manual.contains(&row), "{row}");
    }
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
    let mut facts = facts(failed_everywhere());
    facts.view.nodes[1].attrs.push(("#not-ready-web".into(), "image".into()));
    assert!(found(&facts).contains(&"host-not-ready web n2".to_owned()));
    assert!(found(&facts).contains(&"operation-failed web n1".to_owned()));

    let outage = &Status::of(&facts).health.problems[0];
    assert!(outage.remedy.starts_with("Provide the missing image on n2"), "{outage}");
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
        facts.fencing.push((serde_json::from_value(record).unwrap(), 1));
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
        (serde_json::from_value(record).unwrap(), 1)
    };
    let reason = "cancelled before any action was taken: fencing is no longer needed";
    let mut facts = facts(settled(cluster(3, WEB), &[Event::NodeFail("n3")], &[]));
    facts.fencing.push(record("off", serde_json::json!("Done")));
    facts.fencing.push(record("reboot", serde_json::json!({"Failed": reason})));

    let fencing = Status::of(&facts).fencing;

    assert_eq!(fencing.len(), 1);
    assert_eq!(fencing[0].action, "off");
    assert!(fencing[0].reason.is_none());
}
