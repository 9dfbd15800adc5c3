//! The record in the CIB, and decisions that the simulator does not reach.

use cib_model::update::{Health, Instance, Service};
use cib_store::{Context, ErrorKind, Requester, StoreError, Target};
use cib_xml::{Doc, Style};
use crm_procedures::update::{Effect, Machine, Observation, Policy, Record, State, image, stored};
use membership_base::Instant;

const CIB: &str = "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0'>\
    <configuration><crm_config><cluster_property_set id='o'><nvpair id='o-a' name='enable-acl' \
    value='true'/></cluster_property_set></crm_config><nodes/><resources><bundle id='b'><podman \
    image='web:1' replicas='2'/><network control-port='9'/><primitive id='p' class='ocf' provider='x' \
    type='y'><instance_attributes id='i'><nvpair id='i-p' name='password' value='old'/>\
    </instance_attributes><operations><op id='m' name='monitor' interval='10s'/></operations></primitive>\
    </bundle></resources><constraints/><acls><acl_target id='ann'><role id='all'/></acl_target><acl_role \
    id='all'><acl_permission id='w' kind='write' xpath='/cib | //nvpair'/></acl_role></acls>\
    </configuration><status/></cib>";

fn cib(changes: &[(&str, &str)]) -> Doc {
    let xml = changes.iter().fold(CIB.to_owned(), |xml, (from, to)| xml.replace(from, to));
    Doc::parse(&xml).expect("it is XML")
}

fn staged(changes: &[(&str, &str)]) -> (Doc, Record) {
    let staged = stored::stage(&cib(&[]), &cib(changes), Policy::default(), 0);
    staged.expect("it is possible").expect("it is a change")
}

fn resources(cib: &Doc) -> String {
    cib_model::section(cib.root(), "resources").expect("it has some").to_xml(Style::Compact)
}

fn write(user: &str, from: &Doc, to: &Doc, mut live: Doc) -> Result<Doc, StoreError> {
    let who = Requester { user: user.to_owned(), ..Requester::default() };
    let context = Context { validate: true, ..Context::of(&who) };
    cib_store::apply(&mut live, &stored::operation(from, to), &context)?;
    Ok(live)
}

#[test]
fn parameters_are_committed_last_and_operations_are_reverted() {
    let more = "control-port='9'><port-mapping id='n' port='80'/></network><storage><storage-mapping \
                id='s' source-dir='/a' target-dir='/b'/></storage>";
    let changes = [("10s", "5s"), ("web:1", "web:2"), ("old", "new"), ("control-port='9'/>", more)];
    let (live, record) = staged(&changes);
    assert_eq!(resources(&live), resources(&cib(&changes[..1])));
    assert_eq!(stored::conflict(&live), None);
    for (state, expected) in [(State::Complete, &changes[..]), (State::RolledBack, &[])] {
        let next = stored::with_record(&live, &Record { state, ..record.clone() });
        let next = write("root", &live, &next, live.clone()).unwrap();
        assert_eq!(resources(&next), resources(&cib(expected)));
        assert!(!cib_model::update::is_in_progress(next.root()));
    }
}

#[test]
fn concurrent_changes_are_detected() {
    let (live, _) = staged(&[("web:1", "web:2")]);
    let newer = cib(&[(" epoch='1'", " epoch='2'")]);
    assert_eq!(write("root", &cib(&[]), &live, newer).unwrap_err().kind, ErrorKind::NoSuchItem);
    let edited = |id: &str, name: &str| {
        let mut edited = live.clone();
        edited.set_attr(live.root().find_id(id).unwrap().id(), name, "7");
        edited
    };
    assert_eq!(stored::conflict(&edited("m", "timeout")), None);
    assert!(stored::conflict(&edited("i-p", "value")).unwrap().contains("another command"));
    let damaged = stored::read(&edited("systole-update-progress", "value")).unwrap();
    assert_eq!(damaged.state, State::RollingBack);
}

#[test]
fn definitions_are_secret_and_closed_to_acl_users() {
    let (live, _) = staged(&[("old", "hunter2")]);
    assert_eq!(write("ann", &cib(&[]), &live, cib(&[])).unwrap_err().kind, ErrorKind::Denied);
    let ann = Requester { user: "ann".to_owned(), ..Requester::default() };
    let seen = cib_store::query(&live, &ann, &Target::Whole, false, false).unwrap();
    assert!(!seen.to_compact_xml().contains("hunter2"));
    for pair in cib_model::update::holder(live.root()).unwrap().children() {
        let has_password = pair.attr("value").unwrap().contains("password");
        assert_eq!(cib_model::is_secret_name(pair.attr("name").unwrap()), has_password);
    }
}

/// Two healthy replicas on nodes that have these results of their pulls.
fn observation(results: &[&str]) -> Observation {
    let (_, mut record) = staged(&[("web:1", "web:2")]);
    let replica =
        |n| Instance { name: format!("b:{n}"), health: Health::Healthy, ..Instance::default() };
    let eligible = vec!["x".to_owned(), "y".to_owned()];
    let keys = eligible.iter().map(|node| (node.clone(), image::key(&record.id, 0)));
    let pulls = keys.zip(results.iter().map(ToString::to_string)).collect();
    let instances = vec![replica(0), replica(1)];
    let services = vec![Service { id: "b".to_owned(), instances, eligible, min_running: 0 }];
    record.expect(&services);
    Observation { record, services, pulls, conflict: None }
}

/// Runs a new machine for some seconds, and returns the step that it reaches.
fn run(seen: &mut Observation, seconds: u64) -> String {
    let mut machine = Machine::default();
    for second in 0..seconds {
        machine.handle(Instant(second * 1_000_000_000), seen);
        while let Some(effect) = machine.poll_effect() {
            if let Effect::Store(record) = effect {
                seen.record = *record;
            }
        }
    }
    seen.record.step()
}

#[test]
fn all_nodes_must_have_the_same_image() {
    for (results, reference, step) in [
        (&["1 amd index", "2 arm index"][..], "web:2@index", "complete"),
        (&["1", "1"], "web:2", "complete"),
        (&["1 a", "2 b"], "web:2", "a different image on x and y"),
        (&["1 a"], "web:2", "y has not pulled web:2 within the deadline"),
    ] {
        let mut seen = observation(results);
        assert!(run(&mut seen, 400).contains(step), "{:?}", seen.record);
        assert_eq!(seen.record.images[0].reference(), reference);
        assert_eq!(seen.record.touched.is_empty(), step != "complete");
    }
}

#[test]
fn an_instance_that_keeps_disappearing_causes_a_rollback() {
    let mut seen = observation(&["1", "1"]);
    for health in [[Health::Healthy, Health::Absent].as_slice(); 3].concat() {
        assert_eq!(seen.record.failure, None);
        seen.services[0].instances[0].health = health;
        run(&mut seen, 5);
    }
    assert!(seen.record.step().contains("rolled back because b:0 was lost 3 times"));
}

#[test]
fn a_rollback_pauses_if_the_previous_definition_does_not_recover() {
    let mut seen = observation(&["1", "1"]);
    assert!(run(&mut seen, 15).contains("updating b:1"));
    seen.services[0].instances[1].health = Health::Unhealthy("stuck".to_owned());
    assert!(run(&mut seen, 700).contains("paused because only 1 of 2"));
    assert_eq!(seen.record.switched, ["b:0"]);
    seen.record.resume(&seen.services);
    assert!(run(&mut seen, 400).contains("with the previous definition, b:1 is not healthy"));
    assert_eq!(seen.record.state, State::RolledBack);
}

#[test]
fn a_rollback_is_not_reported_while_an_operation_is_in_flight() {
    let mut seen = observation(&["1", "1"]);
    assert!(run(&mut seen, 5).contains("updating b:0"));
    seen.services[0].instances[0].health = Health::Unhealthy("starting".to_owned());
    seen.services[0].instances[0].busy = true;
    assert!(run(&mut seen, 1000).contains("rolling back"));

    seen.services[0].instances[0].busy = false;
    assert!(run(&mut seen, 400).contains("rolled back"));
}

#[test]
fn acl_users_cannot_write_the_record_of_any_procedure() {
    let with_block = |id: &str| {
        let block = format!(
            "<cluster_property_set id='{id}'><nvpair id='x' name='x' value='x'/></cluster_property_set>"
        );
        cib(&[("</crm_config>", &format!("{block}</crm_config>"))])
    };
    assert!(write("ann", &cib(&[]), &with_block("other"), cib(&[])).is_ok());
    let forged = write("ann", &cib(&[]), &with_block("systole-procedure-0.1"), cib(&[]));
    assert_eq!(forged.unwrap_err().kind, ErrorKind::Denied);
}
