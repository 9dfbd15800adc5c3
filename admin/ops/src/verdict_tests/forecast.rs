//! The forecast for states that the simulator does not have: databases with their election, and the table.

mod notes;
mod times;

use crm_api::Membership;
use crm_fencer::{Readiness, Ready};
use crm_health::forecast::table::{Table, Verdict};
use crm_health::forecast::{Effort, Event, Forecast, Kind, Loss, Need, Outcome};
use database_replication::names;
use database_replication::stakes::{Exemption, Listed};
use membership_base::NodeId;

use super::{ClusterState, WEB, changed, database, facts, replaced, reported, verified};
use crate::judge::readiness::tests::{checked, cluster};

/// The outcome in one word, with what a recovery lacks.
fn after(
    state: &ClusterState,
    kind: Kind,
    nodes: &[&str],
    service: &str,
) -> (&'static str, Option<Need>) {
    let outlook = Forecast::new(state, Effort::QUICK).after(&[Event::loss(kind, nodes)]);
    let outcome = outlook.outcome_of(service).unwrap();
    let word = match outcome {
        Outcome::StaysUp => "up",
        Outcome::Recovered(_) => "recovered",
        Outcome::RecoveredWithLoss(..) => "loss",
        Outcome::StaysDown(_) => "down",
        Outcome::Unknown(_) => "unknown",
    };
    (word, outcome.cause().map(|cause| cause.need))
}

fn with_record(state: ClusterState, old: &str, new: &str) -> ClusterState {
    changed(state, |facts| {
        assert!(facts.cib.root().find_id(&names::record("pg")).is_some());
        facts.cib = replaced(&facts.cib, old, new).into();
    })
}

/// A witness with enough votes for any one node.
fn with_witness(state: ClusterState) -> ClusterState {
    changed(state, |facts| {
        let membership = facts.membership.as_mut().unwrap();
        membership.device = Some((2, (1..=3).map(NodeId).collect()));
        membership.expected_votes = 5;
    })
}

#[test]
fn the_election_decides_whether_a_database_survives_two_nodes() {
    let state = with_witness(verified(database(""), Ready::Yes, 2));
    assert_eq!(after(&state, Kind::SwitchedOff, &["n1"], "pg"), ("recovered", None));
    assert_eq!(after(&state, Kind::SwitchedOff, &["n2"], "pg"), ("up", None));

    // The only other copy of a commit may have been on n2.
    for service in ["pg", "vip"] {
        assert_eq!(
            after(&state, Kind::SwitchedOff, &["n1", "n2"], service),
            ("down", Some(Need::Data))
        );
    }
}

#[test]
fn a_strict_primary_on_a_healthy_node_stops_without_its_standbys() {
    let state = with_witness(verified(database(""), Ready::Yes, 2));
    assert_eq!(
        after(&state, Kind::SwitchedOff, &["n2", "n3"], "pg"),
        ("down", Some(Need::Standby))
    );
}

#[test]
fn a_primary_drops_its_standbys_only_once_they_are_fenced() {
    let degrading = |fence| {
        let state = changed(database(""), |facts| {
            let parameters = "type=\"postgresql\"><instance_attributes id='p'>\
                <nvpair id='d' name='durability' value='degrade'/></instance_attributes>";
            facts.cib = replaced(&facts.cib, "type=\"postgresql\">", parameters).into();
        });
        after(&with_witness(verified(state, fence, 2)), Kind::SwitchedOff, &["n2", "n3"], "pg")
    };
    assert_eq!(degrading(Ready::Yes), ("recovered", None));
    assert_eq!(degrading(Ready::No), ("down", Some(Need::Fence)));
}

#[test]
fn an_asynchronous_database_may_lose_commits() {
    let state =
        with_record(verified(database(""), Ready::Yes, 2), "copies=1", "copies=0 async=true");
    assert_eq!(after(&state, Kind::SwitchedOff, &["n1"], "pg"), ("loss", Some(Need::Data)));
}

#[test]
fn commits_that_wait_for_no_standby_are_lost_only_with_the_primary() {
    let elsewhere = format!("{WEB}location there web node=n2 score=100");
    let state = reported(verified(database(&elsewhere), Ready::Yes, 2), "n1", |primary| {
        let exemption = Exemption::Sessions { role: None, database: None };
        primary.details.stakes.exemptions = Listed::first(1, [exemption]);
    });

    let table = Table::of(&Forecast::new(&state, Effort::QUICK));
    let risky = table
        .rows
        .iter()
        .filter(|row| row.cells.iter().any(|cell| cell.outcome == Verdict::RecoveredWithLoss));
    assert_eq!(Vec::from_iter(risky.map(|row| row.nodes.join(" "))).first().unwrap(), "n1");
    let text = table.to_string();
    assert!(text.contains("wait for no standby") && !text.contains("asynchronously"), "{text}");
}

#[test]
fn a_stale_report_leaves_the_outcome_unknown() {
    let state = reported(verified(database(""), Ready::Yes, 2), "n2", |standby| {
        standby.details.published_s = Some(0);
    });
    assert_eq!(after(&state, Kind::SwitchedOff, &["n1"], "pg"), ("unknown", Some(Need::Data)));
}

#[test]
fn a_service_on_a_healthy_node_stops_with_what_it_needs() {
    let entries = "primitive db ocf:x:y op monitor interval=10s\norder o db then web\n\
        location only db rule score=-INFINITY #uname ne n1\nlocation there web node=n2 score=100";
    let state = verified(facts(cluster(3, &format!("{WEB}{entries}"))), Ready::Yes, 2);
    assert_eq!(after(&state, Kind::SwitchedOff, &["n1"], "web"), ("down", Some(Need::Node)));
    assert_eq!(after(&state, Kind::SwitchedOff, &["n3"], "web"), ("up", None));
}

#[test]
fn a_missing_node_leaves_everything_unknown() {
    let state =
        changed(verified(database(""), Ready::Yes, 2), |facts| facts.info.nodes[2].2 = false);
    assert_eq!(after(&state, Kind::SwitchedOff, &["n2"], "pg"), ("unknown", Some(Need::Facts)));
}

/// Two nodes with BMCs and a witness.
fn pair(entries: &str) -> ClusterState {
    pair_of(replaced(&cluster(2, entries), "fence_x", "fence_ipmilan"), &[])
}

/// Two nodes and a witness. `missing` is as for [`checked`].
fn pair_of(cib: cib_xml::Doc, missing: &[&str]) -> ClusterState {
    changed(facts(cib), |facts| {
        facts.info.nodes.truncate(2);
        facts.checks = Some(checked(&facts.cib, missing));
        for (_, node, _) in &facts.info.nodes {
            let node = node.clone();
            facts.fence_readiness.push(Readiness {
                node,
                state: Ready::Yes,
                problems: Vec::new(),
                verified_s: None,
            });
        }

        let members =
            facts.info.nodes.iter().map(|(id, name, _)| (*id, name.clone(), 1, String::new()));
        facts.membership = Some(Membership {
            quorate: true,
            expected_votes: 3,
            members: members.collect(),
            device: Some((1, vec![NodeId(1), NodeId(2)])),
            ..Membership::default()
        });
    })
}

#[test]
fn the_remedy_for_a_lost_quorum_names_the_votes_that_would_be_missing() {
    let remedy = |kind, change: fn(&mut Membership)| {
        let state = changed(pair(WEB), |facts| change(facts.membership.as_mut().unwrap()));
        let outlook = Forecast::new(&state, Effort::QUICK).after(&[Event::loss(kind, ["n1"])]);
        outlook.fates[0].outcome.cause().unwrap().remedy.text.clone()
    };

    let text = remedy(Kind::WitnessLost, |_| ());
    assert!(text.starts_with("Move the witness to a third site"), "{text}");

    let text = remedy(Kind::SwitchedOff, |votes| votes.device = Some((1, vec![NodeId(1)])));
    assert!(text.starts_with("Restore the connection from n2 to the witness"), "{text}");

    let text = remedy(Kind::SwitchedOff, |votes| votes.device = None);
    assert!(text.starts_with("Start the offline nodes"), "{text}");
}

pub(super) fn table(state: &ClusterState) -> String {
    Table::of(&Forecast::new(state, Effort::QUICK)).to_string()
}

#[test]
fn the_table_joins_nodes_and_services_that_fare_alike() {
    let entries = format!(
        "{WEB}primitive mail ocf:x:y op monitor interval=10s\nprimitive old ocf:x:y op monitor interval=10s\n\
         primitive dns ocf:x:y op monitor interval=10s\nlocation only old node=n2 score=-INFINITY"
    );
    expect_test::expect![[r#"
        If this happened now      old               web and dns            mail
        a node is switched off    STAYS DOWN (1)    recovered, expected    recovered, expected
        a node is cut off         STAYS DOWN (1)    recovered, expected    recovered, expected
        a node loses all power    STAYS DOWN (1)    STAYS DOWN (2)         STAYS DOWN (2)
        the witness is lost       stays up          stays up               stays up
        the nodes are split       stays up          recovered, expected    stays up

        Not proven: the node that would take over has not yet served a client. 'systole drill' tests that.
        (1) Because it cannot run on n2: banned by location constraint only.
            Allow another node to run it. For its constraints, run 'systole explain old'.
        (2) Because its BMC would be off too, and nothing else can prove that the node is down.
            Add a fencing level with a switched PDU, or run 'systole stonith watchdog enable'.
    "#]]
    .assert_eq(&table(&pair(&entries)));
}

#[test]
fn the_table_of_a_new_cluster_is_about_any_service() {
    let expected = expect_test::expect![[r#"
        If this happened now      a service
        a node is switched off    recovered
        a node is cut off         recovered
        a node loses all power    STAYS DOWN (1)
        the witness is lost       stays up
        the nodes are split       recovered

        (1) Because its BMC would be off too, and nothing else can prove that the node is down.
            Add a fencing level with a switched PDU, or run 'systole stonith watchdog enable'.
    "#]];
    expected.assert_eq(&table(&pair("")));
}

/// On Corosync, where n3 has no daemon. Corosync counts this many votes.
fn without_third_daemon(state: ClusterState, total_votes: u32) -> ClusterState {
    changed(state, |facts| {
        let membership = facts.membership.as_mut().unwrap();
        let (node, name, ..) = membership.members.pop().unwrap();
        let host = crm_api::PeerHealth {
            node,
            name,
            state: "heard".to_owned(),
            for_ms: 0,
            links: Vec::new(),
        };
        membership.health.peers = vec![host];
        membership.total_votes = total_votes;
    })
}

#[test]
fn a_host_with_only_corosync_keeps_quorum_but_records_nothing() {
    let state = |votes| without_third_daemon(verified(database(""), Ready::Yes, 2), votes);
    let has_quorum =
        |votes, lost: &[&str]| Forecast::new(&state(votes), Effort::QUICK).has_quorum_without(lost);
    assert!(has_quorum(3, &["n1"]));
    assert!(!has_quorum(3, &["n1", "n3"]) && !has_quorum(2, &["n1"]));

    let (state, failure) = (state(3), Loss::new(Kind::SwitchedOff, ["n1"]));
    let outcome = Forecast::new(&state, Effort::QUICK).for_any_service(&failure);
    assert!(matches!(outcome, Outcome::Recovered(_)), "{outcome:?}");
    assert_eq!(after(&state, Kind::SwitchedOff, &["n1"], "pg"), ("down", Some(Need::Quorum)));
}
