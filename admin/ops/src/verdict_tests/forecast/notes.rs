//! The causes that the table names, and those that the health names after the failure.

use admin_base::simulation::Event;
use crm_health::forecast::table::{Basis, Table, Verdict};
use crm_health::forecast::{Effort, Forecast, Kind, Need};
use crm_health::status::Status;
use crm_readiness::{Finding, Record};
use crm_service::{Code, Problem};

use super::{after, pair, pair_of, table};
use crate::judge::check;
use crate::judge::readiness::tests::{cluster, with};
use crate::verdict_tests::{ClusterState, WEB, changed, facts, replaced, settled};

/// Services that run on `n1`. Each needs the program `/opt/ID`.
fn on_n1(ids: &[&str]) -> String {
    let entry = |id: &&str| {
        format!(
            "primitive {id} ocf:systole:process command=/opt/{id} op monitor interval=10s\n\
             location home-{id} {id} node=n1 score=100\n"
        )
    };
    ids.iter().map(entry).collect()
}

/// A pair whose fence device survives a loss of power.
fn with_pdu(entries: &str, missing: &[&str]) -> ClusterState {
    pair_of(replaced(&cluster(2, entries), "fence_x", "fence_apc"), missing)
}

fn data(state: &ClusterState) -> Table {
    Table::of(&Forecast::new(state, Effort::THOROUGH))
}

/// The problem of a service that is down once `n1` has been fenced.
fn outage(state: ClusterState, id: &str, failing: &[&str]) -> Problem {
    let state = changed(state, |facts| {
        facts.cib = settled((*facts.cib).clone(), &[Event::NodeFail("n1")], failing).into();
        facts.info.nodes[0].2 = false;
    });
    let mut problems = Status::of(&state).health.problems.into_iter();
    problems.find(|problem| problem.code == Code::ServiceDown && problem.is_about(id)).unwrap()
}

#[test]
fn dependent_services_share_the_note_of_what_they_need() {
    let services = on_n1(&["db", "app", "ip", "report", "mail"]);
    let links = "group site db app ip\norder o site then report\ncolocation c mail with report score=INFINITY";
    let table = data(&with_pdu(&format!("{services}{links}"), &["n2:/opt/db"]));

    let [note] = &table.causes[..] else { panic!("{table}") };
    assert_eq!(note.cause, "Because db cannot run on n2: no /opt/db.");
    assert_eq!(note.services, ["report", "mail", "db", "app", "ip"]);
    assert_eq!(table.columns.len(), 1, "{table}");
    assert!(!table.to_string().contains("systole-not-ready"), "{table}");
}

#[test]
fn a_dependent_service_keeps_a_cause_of_its_own() {
    let entries = format!(
        "{}group site db app ip\nlocation no app node=n2 score=-INFINITY",
        on_n1(&["db", "app", "ip"])
    );
    let table = data(&with_pdu(&entries, &["n2:/opt/db"]));
    let services = Vec::from_iter(table.causes.iter().map(|note| note.services.join(" ")));
    assert!(services.len() == 2 && services.contains(&"app".to_owned()), "{table}");
}

#[test]
fn doubt_passes_on_to_dependent_services() {
    let services = on_n1(&["apache", "ip", "ordered", "colocated", "optional"]);
    let links = "group site apache ip\norder o ip then ordered\ncolocation c colocated with site score=INFINITY\n\
                 order p site then optional kind=Optional";
    let state = changed(with_pdu(&format!("{services}{links}"), &["n2:/opt/apache"]), |facts| {
        for verdict in facts.checks.as_mut().unwrap().get_mut("n2").unwrap().verdicts.values_mut() {
            if let crm_readiness::Verdict::Failed(reason) = verdict {
                *verdict = crm_readiness::Verdict::Unknown(reason.clone());
            }
        }
    });

    for service in ["apache", "ip", "ordered", "colocated"] {
        assert_eq!(
            after(&state, Kind::SwitchedOff, &["n1"], service),
            ("unknown", Some(Need::Node)),
            "{service}"
        );
    }
    assert_eq!(after(&state, Kind::SwitchedOff, &["n1"], "optional"), ("recovered", None));
    assert_eq!(data(&state).causes.len(), 1);
}

#[test]
fn a_recovery_is_proven_only_if_all_that_it_needs_has_served_there() {
    let entries = format!("{}order o db then app", on_n1(&["db", "app", "mail"]));
    let started = |ids: &[&str], finding: Finding| {
        let state = with_pdu(&entries, &[]);
        let mut starts = std::collections::BTreeMap::new();
        for (at_ms, id) in (1..).zip(ids) {
            let ix = state.view.resources.iter().position(|rsc| *rsc.id == **id).unwrap();
            let definition = crm_health::failover::definition(&state.view, ix, 1);
            starts.insert(
                (*id).to_owned(),
                Record { definition, at_ms, finding: finding.clone(), is_on_probation: false },
            );
        }
        data(&changed(state, |facts| {
            facts.checks.as_mut().unwrap().get_mut("n2").unwrap().records =
                Some([("n2".to_owned(), starts)].into());
        }))
    };

    let table = started(&["app", "mail"], Finding::Served);
    assert_eq!(table.columns[0].services, ["db", "app"], "{table}");
    let cells = Vec::from_iter(table.rows[0].cells.iter().map(|cell| (&*cell.text, cell.evidence)));
    assert_eq!(
        cells,
        [("recovered, expected", Some(Basis::Checked)), ("recovered, proven", Some(Basis::Served))]
    );
    assert!(table.causes.is_empty() && table.remarks().len() == 1, "{table}");

    let all = ["db", "app", "mail"];
    for (finding, text) in [(Finding::Started, "expected"), (Finding::Ran, "has run")] {
        assert_eq!(started(&all, finding).rows[0].cells[0].text, format!("recovered, {text}"));
    }

    let table = started(&all, Finding::Served);
    assert_eq!((table.columns.len(), table.rows[0].cells[0].started_ms), (1, Some(1)), "{table}");
    assert_eq!(table.remarks(), ["'db and 2 more' is db, app and mail."], "{table}");
}

#[test]
fn two_dozen_services_with_three_causes_fit_on_a_screen() {
    let ids = Vec::from_iter((0..22).map(|n| format!("svc{n:02}")));
    let services = on_n1(&Vec::from_iter(ids.iter().map(String::as_str)));
    let entries = format!(
        "{services}{WEB}clone webs web\nprimitive away ocf:x:y op monitor interval=10s\n\
         location there away node=n2 score=100\n\
         group g1 svc00 svc01 svc02\norder o1 g1 then svc03\ncolocation c1 svc04 with svc03 score=INFINITY\n\
         location cli-ban-svc05-on-n2 svc05 node=n2 score=-INFINITY\norder o2 svc05 then svc06\n\
         order o3 svc06 then svc07\ngroup g2 svc08 svc09 svc10\norder o4 g2 then svc11\ngroup g3 svc12 svc13"
    );
    let cib = replaced(&cluster(2, &entries), "fence_x", "fence_ipmilan");
    let text = table(&pair_of(cib, &["n2:/opt/svc00", "n2:/opt/svc09"]));

    assert!(text.lines().count() <= 25, "{text}");
    for name in ["g1", "svc03", "svc04", "svc05", "svc06", "svc07", "svc09", "svc10", "svc11"] {
        assert!(text.contains(name), "{name} stays down:\n{text}");
    }
}

#[test]
fn a_service_that_stays_down_is_named_even_without_a_column() {
    let ids = Vec::from_iter((0..14).map(|n| format!("svc{n:02}")));
    let bans: String =
        ids.iter().map(|id| format!("location no-{id} {id} node=n2 score=-INFINITY\n")).collect();
    let services = on_n1(&Vec::from_iter(ids.iter().map(String::as_str)));
    let table = data(&with_pdu(&format!("{services}{bans}"), &[]));

    assert!(table.shown_columns().end < table.columns.len());
    for id in &ids[table.shown_columns().end..] {
        assert!(table.to_string().contains(&format!("Stays down: {id}.")), "{table}");
    }
}

#[test]
fn a_node_whose_failure_does_nothing_is_not_blamed() {
    let banned = format!("{}location no web node=n2 score=-INFINITY", on_n1(&["web"]));
    let table = data(&with_pdu(&banned, &[]));
    for row in table.rows.iter().filter(|row| row.failure == Kind::SwitchedOff) {
        let expected = if row.nodes == ["n1"] { Verdict::StaysDown } else { Verdict::StaysUp };
        assert_eq!((row.nodes.len(), row.cells[0].outcome), (1, expected), "{table}");
    }
    assert_eq!(
        table.to_string().lines().filter(|line| line.starts_with("n2 ")).count(),
        1,
        "{table}"
    );
}

#[test]
fn the_remedy_of_a_note_covers_all_its_services() {
    let ids = ["one", "two", "three"];
    let failures = ids.map(|id| format!("{id}_start_0@n2=1"));
    let events = Vec::from_iter(
        failures
            .iter()
            .map(|text| Event::Result(admin_base::simulation::OpResult::parse(text).unwrap())),
    );
    let entries = format!("{}defaults migration-threshold=1", on_n1(&ids));
    let cib = settled(replaced(&cluster(2, &entries), "fence_x", "fence_apc"), &events, &[]);
    let table = data(&pair_of(cib, &[]));

    let [note] = &table.causes[..] else { panic!("{table}") };
    assert!(
        note.remedy.contains("cleanup RESOURCE") && note.remedy.contains("one, two and three"),
        "{table}"
    );
}

#[test]
fn the_remedy_for_a_ban_warns_of_a_move() {
    let state =
        with_pdu(&format!("{}location cli-ban web node=n2 score=-INFINITY", on_n1(&["web"])), &[]);
    assert!(data(&state).causes[0].remedy.contains("it may then move"), "{}", table(&state));
}

#[test]
fn a_disabled_fence_device_is_named() {
    let cib = with(
        &cluster(2, &on_n1(&["web"])),
        "primitive pdu stonith:fence_apc meta target-role=Stopped",
    );
    let cib = replaced(
        &cib,
        "class=\"stonith\" type=\"fence_x\"",
        "class=\"stonith\" type=\"fence_kdump\"",
    );
    let text = table(&pair_of(cib, &[]));
    assert!(text.contains("pdu is disabled") && text.contains("resource enable pdu"), "{text}");
}

#[test]
fn a_standby_that_its_agent_refuses_is_not_promoted() {
    let outcome = |score: &str| {
        let mut cib = cluster(2, "primitive db ocf:x:y\nclone dbs db meta promotable=true");
        for (node, score) in [(1, "1000"), (2, score)] {
            let anchor = format!("<utilization id=\"u{node}\"");
            let attribute = format!(
                "<instance_attributes id='a{node}'><nvpair id='m{node}' name='master-db' value='{score}'/>\
                 </instance_attributes>{anchor}"
            );
            cib = replaced(&cib, &anchor, &attribute);
        }
        after(&pair_of(settled(cib, &[], &[]), &[]), Kind::SwitchedOff, &["n1"], "db")
    };
    assert_eq!(outcome("-INFINITY"), ("down", Some(Need::Score)));
    assert_eq!(outcome("-1"), ("unknown", Some(Need::Score)));
    assert_eq!(outcome("5"), ("unknown", Some(Need::Replication)));
}

#[test]
fn a_service_follows_the_attribute_that_another_one_sets() {
    let entries = format!(
        "{}primitive flag ocf:pacemaker:attribute meta readiness-check=none\nlocation l flag node=n1 score=100",
        on_n1(&["web"])
    );
    let cib = with(&cluster(2, &entries), "location follow web rule score=-INFINITY opa-flag ne 1");
    let state = changed(pair_of(cib, &[]), |facts| {
        let mut cib = (*facts.cib).clone();
        let node = cib
            .root()
            .descendants()
            .find(|node| node.name() == "node_state" && node.attr("id") == Some("1"));
        let transient = cib.append_with(node.unwrap().id(), "transient_attributes", &[("id", "t")]);
        let block = cib.append_with(transient, "instance_attributes", &[("id", "b")]);
        cib.append_with(block, "nvpair", &[("id", "p"), ("name", "opa-flag"), ("value", "1")]);
        facts.cib = cib.into();
    });
    assert_eq!(
        after(&state, Kind::SwitchedOff, &["n1"], "web"),
        ("recovered", None),
        "{}",
        table(&state)
    );
}

#[test]
fn after_the_failure_the_health_names_the_cause_of_the_forecast() {
    let web = on_n1(&["web"]);
    let banned =
        |id: &str| with_pdu(&format!("{web}location {id} web node=n2 score=-INFINITY"), &[]);
    let in_standby = changed(with_pdu(&web, &[]), |facts| {
        let anchor = "<utilization id=\"u2\"";
        let standby = "<instance_attributes id='a'><nvpair id='s' name='standby' value='on'/></instance_attributes>";
        facts.cib = replaced(&facts.cib, anchor, &format!("{standby}{anchor}")).into();
    });

    for (state, cause) in [
        (banned("cli-ban-web-on-n2"), None),
        (banned("forever"), Some(Code::NodeOffline)),
        (in_standby, Some(Code::NodeInStandby)),
    ] {
        let note = data(&state).causes.remove(0);
        let problem = outage(state, "web", &[]);
        assert_eq!(problem.cause, note.cause.replace("Because", "web is not running:"));
        assert_eq!(problem.steps, note.steps);
        assert_eq!(problem.caused_by.map(|cause| cause.code), cause);
    }
}

#[test]
fn a_failed_start_is_explained_by_the_defect_that_was_known() {
    let problem =
        outage(with_pdu(&on_n1(&["web"]), &["n2:/opt/web"]), "web", &["web_start_0@n2=1"]);
    assert!(problem.cause.contains("no /opt/web"), "{problem:?}");
    assert!(problem.remedy.starts_with("On n2, install /opt/web there"), "{problem:?}");
}

#[test]
fn a_file_has_one_warning_for_all_unmonitored_resources() {
    let cib = pair("primitive one ocf:x:y\nprimitive two ocf:x:y").facts.cib;
    let state = changed(facts((*cib).clone()), |facts| facts.is_live = false);
    let mut problems = check::Report::of(&state, &check::Host::default(), &[]).problems;
    problems.retain(|problem| problem.code == Code::ResourceUnmonitored);

    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert!(problem.cause.ends_with("one, two."), "{problem:?}");
}
