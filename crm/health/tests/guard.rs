//! The check before a disruption, and the engine's handling of records, on a database with three nodes.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

#[path = "guard/databases.rs"]
mod databases;

use std::sync::Arc;

use cib_model::Time;
use cib_store::Requester;
use cib_xml::{Doc, Style};
use crm_api::{Info, Membership, ProcedureOrder, exit};
use crm_procedures::guard::{Disruption, Interruption, Rule};
use crm_procedures::job::{Job, Timers};
use crm_procedures::kinds::{NEVER, Restart, Work};
use crm_procedures::pause::Pause;
use crm_procedures::{Facts, Intent, State, edit, orders, record, registry};
use database_replication::stakes::Stakes;
use database_replication::{Details, Position, Report};
use database_workload::database::best_standby;
use database_workload::{Settings, Switchover};
use membership_base::{Instant, NodeId};

const NOW: Time = Time { seconds: 1_700_000_000, offset: 0 };
const HOLD: &str = "<nvpair id='hold' name='hold-pg' value='2023-11-16T00:00:00Z backup'/>";

/// The primary is on `a`, which also has these attributes.
fn database(copies: u32, attributes: &str) -> Facts {
    let agent = "id='pg' class='ocf' provider='systole' type='postgresql'";
    let mut nodes = String::new();
    let mut states = String::new();
    for (id, name, action, score, more) in [
        (1, "a", "promote", 1000, attributes),
        (2, "b", "start", 100, ""),
        (3, "c", "start", 100, ""),
    ] {
        nodes += &format!("<node id='{id}' uname='{name}'/>");
        states += &format!(
            "<node_state id='{id}' uname='{name}' in_ccm='true' crmd='online' join='member' expected='member'>\
             <transient_attributes id='{id}'><instance_attributes id='s{id}'><nvpair id='m{id}' name='master-pg' \
             value='{score}'/>{more}</instance_attributes></transient_attributes><lrm id='{id}'><lrm_resources>\
             <lrm_resource {agent}><lrm_rsc_op id='pg_last_0' operation_key='pg_{action}_0' operation='{action}' \
             crm_feature_set='3.20.5' transition-key='1:1:0:a' transition-magic='0:0;1:1:0:a' call-id='1' \
             rc-code='0' op-status='0' interval='0' op-digest='f2317cad3d54cec5d7d7aa7d0bf35cf8'/></lrm_resource>\
             </lrm_resources></lrm></node_state>"
        );
    }
    let xml = format!(
        "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0' have-quorum='1'>\
         <configuration><crm_config><cluster_property_set id='o'><nvpair id='f' name='stonith-enabled' \
         value='false'/><nvpair id='systole-database-pg' name='systole-database-pg' value='format=1 serial=1 \
         system=1 timeline=1 primary=a floor=1:0/0 voters=b,c copies={copies}'/></cluster_property_set></crm_config>\
         <nodes>{nodes}</nodes><resources><clone id='pg-clone'><meta_attributes id='m'><nvpair id='p' \
         name='promotable' value='true'/></meta_attributes><primitive {agent}/></clone></resources><constraints/>\
         </configuration><status>{states}</status></cib>"
    );

    let nodes = Vec::from_iter(
        (1..).zip(["a", "b", "c"]).map(|(id, name)| (NodeId(id), name.to_owned(), true)),
    );
    let members = nodes.iter().map(|(id, name, _)| (*id, name.clone(), 1, String::new())).collect();
    let mut facts =
        Facts::new(Info { nodes, ..Info::default() }, Arc::new(Doc::parse(&xml).unwrap()), NOW);
    facts.membership = Some(Membership {
        quorate: true,
        expected_votes: 3,
        quorum: 2,
        members,
        ..Membership::default()
    });

    for node in ["a", "b", "c"] {
        use database_replication::State::{Primary, Streaming};
        let report = Report {
            state: if node == "a" { Primary } else { Streaming },
            system: Some("1".to_owned()),
            position: Some(Position { timeline: 1, offset: 1 }),
            is_candidate: true,
            details: Details {
                stakes: Stakes { as_of: Some(1), ..Stakes::default() },
                ..Details::default()
            },
            ..Report::default()
        };
        facts.reports.entry("pg".to_owned()).or_default().insert(node.to_owned(), report.encode());
    }
    facts
}

fn rules(facts: &Facts, disruption: &Disruption) -> Vec<Rule> {
    crm_health::guard::observe(workloads_list::ALL, facts)
        .guard
        .objections(disruption)
        .iter()
        .map(|one| one.rule)
        .collect()
}

fn server(node: &str, interruption: Interruption) -> Disruption {
    Disruption::Server { service: "pg".to_owned(), node: node.to_owned(), interruption }
}

/// A reboot or drill, `node standby`, a rolling restart, and a rebuild.
fn ways_to_stop(facts: &Facts, node: &str) -> [Disruption; 4] {
    [
        Disruption::Drain { node: node.to_owned() },
        Disruption::Change(edit::standby(&facts.cib, node, true)),
        Disruption::Change(Pause::on_node("pg-clone", node, NEVER).begin),
        server(node, Interruption::Rebuild),
    ]
}

#[test]
fn a_standby_that_commits_need_is_not_stopped_in_any_way() {
    for (copies, expected) in [(1, &[][..]), (2, &[Rule::Copies { may_pass: false }])] {
        let facts = database(copies, "");
        for disruption in ways_to_stop(&facts, "c") {
            assert_eq!(rules(&facts, &disruption), expected, "{disruption:?}");
        }
        assert_eq!(rules(&facts, &server("c", Interruption::Restart)), []);
    }
}

#[test]
fn the_only_streaming_standby_is_not_restarted() {
    let mut facts = database(1, "");
    facts.reports.get_mut("pg").unwrap().insert("b".to_owned(), Report::default().encode());
    assert_eq!(rules(&facts, &server("c", Interruption::Restart)), [Rule::Replication]);
    assert_eq!(rules(&facts, &server("b", Interruption::Restart)), []);
}

#[test]
fn a_plain_command_does_not_stop_the_only_streaming_standby() {
    let standby = |facts: &Facts, node: &str| -> Vec<Rule> {
        assert!(crm_health::guard::may_object(workloads_list::ALL, &facts.cib));
        let after = edit::after(&facts.cib, &edit::standby(&facts.cib, node, true)).unwrap();
        crm_health::guard::check_change(workloads_list::ALL, facts.clone(), &after)
            .objections
            .iter()
            .map(|one| one.rule)
            .collect()
    };
    assert_eq!(standby(&database(1, ""), "c"), []);

    let mut broken = database(1, "");
    broken.reports.get_mut("pg").unwrap().insert("b".to_owned(), Report::default().encode());
    assert_eq!(standby(&broken, "c"), [Rule::Replication]);
    assert_eq!(standby(&broken, "b"), []);

    let mut cut_off = database(1, "");
    for node in ["b", "c"] {
        databases::report(&mut cut_off, node).state = database_replication::State::Detached;
    }
    assert_eq!(standby(&cut_off, "a"), [], "its commits are blocked, and a standby can take over");

    // The CIB and the last report still show a missing node as online.
    let mut missing = database(1, "");
    missing.info.nodes[1].2 = false;
    assert_eq!(standby(&missing, "c"), [Rule::Copies { may_pass: true }]);
}

#[test]
fn a_hold_protects_against_every_disruption_of_its_instance() {
    let facts = database(1, HOLD);
    let in_place = [Interruption::Restart, Interruption::Switchover].map(|how| server("a", how));
    for disruption in ways_to_stop(&facts, "a").iter().chain(&in_place) {
        assert_eq!(rules(&facts, disruption), [Rule::Hold], "{disruption:?}");
    }
    assert_eq!(rules(&facts, &server("b", Interruption::Restart)), []);
}

#[test]
fn a_node_stays_up_if_quorum_needs_it_or_another_is_missing() {
    let mut facts = database(1, "");
    let take_down = Disruption::TakeDown { node: "c".to_owned() };
    let membership = facts.membership.as_mut().unwrap();
    membership.expected_votes = 5;
    membership.quorum = 3;
    assert_eq!(rules(&facts, &take_down), [Rule::Node]);
    facts.info.nodes[1].2 = false;
    assert_eq!(rules(&facts, &take_down), [Rule::Membership]);
}

fn order(facts: &mut Facts, order: &ProcedureOrder) -> Result<(), orders::Refusal> {
    order_as(facts, &Requester { user: "root".to_owned(), ..Requester::default() }, order)
}

fn order_as(
    facts: &mut Facts,
    who: &Requester,
    order: &ProcedureOrder,
) -> Result<(), orders::Refusal> {
    let (operation, _) = orders::execute(workloads_list::ALL, &facts.cib, facts.now, who, order)?;
    facts.cib = Arc::new(edit::after(&facts.cib, &operation).unwrap());
    Ok(())
}

fn begin(facts: &mut Facts, work: Work) -> Result<(), orders::Refusal> {
    order(facts, &orders::begin(&Intent { work, is_forced: false, max_wait_s: 0 }))
}

/// Each round is made by a new DC.
fn run_rounds(facts: &mut Facts, count: usize) {
    for _ in 0..count {
        let job = Job {
            workloads: workloads_list::ALL,
            facts: facts.clone(),
            now: Instant(0),
            timers: Timers::new(),
        };
        for write in crm_health::guard::run(&job).writes {
            facts.cib = Arc::new(edit::after(&facts.cib, &write.operation).unwrap());
            assert!(
                edit::after(&facts.cib, &write.operation).is_err(),
                "a step is taken only once"
            );
        }
    }
}

fn configuration(facts: &Facts) -> String {
    facts.cib.root().child("configuration").unwrap().to_xml(Style::Compact)
}

#[test]
fn a_conflicting_procedure_is_refused_with_the_name_of_the_first() {
    let mut facts = database(1, "");
    begin(&mut facts, Work::new(Restart::new("pg-clone", true, 60))).unwrap();
    let (code, reason) = begin(&mut facts, Work::new(Switchover::new("pg", "b"))).unwrap_err();
    assert_eq!(code, exit::UNSAFE);
    assert!(reason.contains("a rolling restart of pg-clone is in progress"), "{reason}");
}

#[test]
fn an_old_record_is_undone_and_leaves_only_a_bounded_result() {
    let mut facts = database(1, "");
    let before = configuration(&facts);
    for _ in 0..20 {
        begin(&mut facts, Work::new(Restart::new("pg", false, 60))).unwrap();
        run_rounds(&mut facts, 1);
        assert!(configuration(&facts).contains("pg-restart"));

        facts.now = facts.now.plus(86_400);
        run_rounds(&mut facts, 3);
        assert_eq!(configuration(&facts), before);
    }
    let states: Vec<State> = record::results(&facts.cib).map(|result| result.state).collect();
    assert_eq!(states, [State::Failed; 16]);
}

#[test]
fn a_record_is_masked_and_can_be_removed_if_it_is_damaged() {
    let mut facts = database(1, "");
    let settings = vec![("app.key".to_owned(), Some("hunter2".to_owned()))];
    begin(&mut facts, Work::new(Settings::new("pg", [].into(), settings, true))).unwrap();

    cib_model::redaction::document(Arc::make_mut(&mut facts.cib), &cib_model::is_secret_name);
    assert!(!configuration(&facts).contains("hunter2"));
    let damaged = registry::in_progress(workloads_list::ALL, &facts.cib, NOW).remove(0);
    assert!(damaged.summary.contains("damaged") && damaged.claims.is_exclusive, "{damaged:?}");

    order(&mut facts, &ProcedureOrder::Cancel(damaged.id)).unwrap();
    assert_eq!(registry::in_progress(workloads_list::ALL, &facts.cib, NOW), []);
}

#[test]
fn a_switchover_that_a_constraint_prevents_is_refused_at_once() {
    for (location, best) in
        [("node='b' score='-INFINITY'", Some("c")), ("node='a' score='INFINITY'", None)]
    {
        let mut facts = database(1, "");
        let constraints = format!(
            "<constraints><rsc_location id='rule' rsc='pg-clone' role='Promoted' {location}/></constraints>"
        );
        let xml = facts.cib.root().to_xml(Style::Compact).replace("<constraints/>", &constraints);
        facts.cib = Arc::new(Doc::parse(&xml).unwrap());

        let pg = database_workload::database::find(
            &crm_health::guard::observe(workloads_list::ALL, &facts),
            "pg",
        )
        .unwrap();
        assert_eq!(best_standby(&pg.reports["a"], &pg.reports, &pg.barred), best);

        begin(&mut facts, Work::new(Switchover::new("pg", "b"))).unwrap();
        run_rounds(&mut facts, 3);
        let result = record::results(&facts.cib).next().unwrap();
        assert_eq!(result.state, State::Failed);
        assert!(result.line().contains("the constraint rule"), "{result:?}");
    }
}

#[test]
fn a_new_dc_continues_a_step_that_has_taken_hours() {
    let mut facts = database(1, "");
    begin(&mut facts, Work::new(Restart::new("pg", false, 86_400))).unwrap();
    run_rounds(&mut facts, 1);

    for _ in 0..9 {
        facts.now.seconds += 20 * 60;
        run_rounds(&mut facts, 1);
    }

    let (_, record) =
        record::read(workloads_list::ALL, &facts.cib).next().expect("it is still in progress");
    assert_eq!(record.unwrap().failure, None);
}

#[test]
fn no_node_is_drained_while_another_one_boots_after_its_fence() {
    let rules_after = |action: &str, age_s: u64| {
        let mut facts = database(0, "");
        let xml = facts.cib.root().to_xml(Style::Compact);
        let (before, rest) = xml.split_once("<node_state id=\"3\"").unwrap();
        let (_, after) = rest.split_once("</node_state>").unwrap();
        let fenced = "<node_state id='3' uname='c' in_ccm='false' crmd='offline' join='down' expected='down'/>";
        facts.cib = Arc::new(Doc::parse(&[before, fenced, after].concat()).unwrap());
        facts.info.nodes[2].2 = false;
        facts.fences.push(crm_fencer::Record {
            id: crm_fencer::OperationId {
                owner: "a".to_owned(),
                incarnation: membership_base::Incarnation(1),
                asked_by: "a".to_owned(),
                number: 1,
            },
            target: "c".to_owned(),
            action: action.parse().unwrap(),
            incarnation: None,
            client: "drill".to_owned(),
            state: crm_fencer::State::Done,
            cause: None,
            device: Some("bmc".to_owned()),
            executor: Some("a".to_owned()),
            at_s: NOW.seconds.unsigned_abs() - age_s,
        });
        rules(&facts, &Disruption::Drain { node: "b".to_owned() })
    };

    assert!(rules_after("reboot", 5).contains(&Rule::Rebooting));
    assert!(!rules_after("reboot", 3600).contains(&Rule::Rebooting));
    assert!(!rules_after("off", 5).contains(&Rule::Rebooting));
}

fn replace_in_cib(facts: &mut Facts, old: &str, new: &str) {
    let xml = facts.cib.root().to_xml(Style::Compact).replace('"', "'");
    assert!(xml.contains(old), "{xml}");
    facts.cib = Arc::new(Doc::parse(&xml.replace(old, new)).unwrap());
}

#[test]
fn a_procedure_names_a_hold_only_to_a_user_who_may_read_everything() {
    let acls = "<constraints/><acls>\
        <acl_role id='all'><acl_permission id='read' kind='read' xpath='/cib'/></acl_role>\
        <acl_role id='less'><acl_permission id='deny' kind='deny' reference='hold'/></acl_role>\
        <acl_target id='ann'><role id='all'/></acl_target>\
        <acl_group id='guests'><role id='less'/></acl_group></acls>";

    for (group, max_wait_s) in [("staff", 0), ("staff", 60), ("guests", 0), ("guests", 60)] {
        let mut facts = database(1, HOLD);
        replace_in_cib(&mut facts, "<constraints/>", acls);
        let enabled = "<nvpair id='acl' name='enable-acl' value='true'/></cluster_property_set>";
        replace_in_cib(&mut facts, "</cluster_property_set>", enabled);

        let groups = vec![group.to_owned()];
        let ann = Requester { user: "ann".to_owned(), groups, ..Requester::default() };
        let work = Work::new(Restart::new("pg-clone", false, 60));
        let restart = orders::begin(&Intent { work, is_forced: false, max_wait_s });
        order_as(&mut facts, &ann, &restart).unwrap();
        run_rounds(&mut facts, 3);

        let summary = registry::all(workloads_list::ALL, &facts.cib, NOW).remove(0).summary;
        assert_eq!(summary.contains("backup"), group == "staff", "{summary}");
        assert_eq!(summary.contains("would violate a hold"), group == "guests", "{summary}");
    }
}

#[test]
fn a_switchover_that_an_anti_colocation_prevents_is_refused_at_once() {
    let mut facts = database(1, "");
    let batch = "<primitive id='batch' class='ocf' provider='x' type='y'/></resources>";
    replace_in_cib(&mut facts, "</resources>", batch);
    let constraints = "<constraints><rsc_location id='home' rsc='batch' node='b' score='INFINITY'/>\
        <rsc_colocation id='apart' rsc='pg-clone' rsc-role='Promoted' with-rsc='batch' score='-INFINITY'/>\
        </constraints>";
    replace_in_cib(&mut facts, "<constraints/>", constraints);

    let seen = crm_health::guard::observe(workloads_list::ALL, &facts);
    let pg = database_workload::database::find(&seen, "pg").unwrap();
    assert_eq!(pg.best_successor(&pg.barred), Some("c"));
    drop(seen);

    begin(&mut facts, Work::new(Switchover::new("pg", "b"))).unwrap();
    run_rounds(&mut facts, 3);
    let result = record::results(&facts.cib).next().unwrap();
    assert!(result.line().contains("a colocation or a lack of capacity bars b"), "{result:?}");
}
