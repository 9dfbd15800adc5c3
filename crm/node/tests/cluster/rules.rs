//! Rules that depend on the time or on node attributes.

use super::*;

/// An alert for node events from 22:20 on. The cluster starts at 22:13:20.
const ALERTS: &str = "<alerts><alert id='a' path='/late'><meta_attributes id='m'><rule id='m-r'>\
    <date_expression id='m-e' operation='lt' end='2023-11-14 22:20:00Z'/></rule>\
    <nvpair id='m-n' name='enabled' value='false'/></meta_attributes><select><select_nodes/></select>\
    </alert></alerts>";

/// Whether the two other nodes call the agent if one is lost at this time, in milliseconds.
fn are_called(at: u64) -> [bool; 2] {
    let mut cluster = started();
    let target = cib_store::Target::Section("configuration".into());
    let operation = cib_store::Operation::Create { target, xml: ALERTS.into() };
    let who = cib_store::Requester { user: "root".into(), ..Default::default() };
    let request = Request::Cib { operation, force: false };
    cluster.input(NodeId(1), Input::Client { id: 1, who, request });
    cluster.run(at);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(at + 1000);
    [1, 2].map(|n| cluster.log.contains(&format!("{n}: calls /late")))
}

#[test]
fn a_rule_ceases_to_hold_on_all_nodes_without_a_change_of_the_configuration() {
    assert_eq!(are_called(10_000), [false, false]);
    assert_eq!(are_called(500_000), [true, true]);
}

#[test]
fn a_transient_attribute_counts_for_fence_devices_on_a_node_that_is_not_the_dc() {
    let mut cluster = started();
    let mut ask = |request: Request, until: u64| {
        let who = cib_store::Requester { user: "root".into(), ..Default::default() };
        cluster.input(NodeId(2), Input::Client { id: until, who, request });
        cluster.run(until);
    };
    let xml = "<rsc_location id='l' rsc='st'><rule id='l-r' score='-INFINITY'><expression id='l-e' \
        attribute='path' operation='not_defined'/></rule></rsc_location>";
    let target = cib_store::Target::Section("constraints".into());
    let operation = cib_store::Operation::Create { target, xml: xml.into() };
    ask(Request::Cib { operation, force: false }, 1000);
    ask(Request::UpdateAttributes(vec![crm_attributes::Update::set("", "path", "1")]), 2000);
    let (target, action) = ("n3".into(), "off".into());
    ask(Request::Fence { target, action, timeout_ms: 60_000, delay_ms: Some(0), tag: None }, 3000);
    assert!(cluster.log.contains(&"2: fence n3".to_owned()), "{:?}", cluster.log);
}
