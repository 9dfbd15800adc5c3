//! Plans for a running cluster. `replanning/slow_calls.rs` covers the orderings after operations in flight.

#![allow(clippy::unwrap_used)]

use crate::support::small;

use cib_model::Time;
use cib_xml::Doc;
use crm_scheduler::{PlanFlags, schedule};

/// A primitive's last operation, whose post-notification is outstanding. A pending one has no result yet.
fn history(id: &str, operation: &str, pending: bool) -> String {
    let (status, code) = if pending { (-1, 193) } else { (0, 0) };
    format!(
        "<lrm_resource id=\"{id}\" class=\"ocf\" provider=\"x\" type=\"y\" \
         untold-{operation}=\"true\">\
         <lrm_rsc_op id=\"{id}_last_0\" operation_key=\"{id}_{operation}_0\" \
         operation=\"{operation}\" crm_feature_set=\"3.20.5\" transition-key=\"1:1:0:dc\" \
         transition-magic=\"{status}:{code};1:1:0:dc\" call-id=\"{status}\" rc-code=\"{code}\" \
         op-status=\"{status}\" interval=\"0\" op-digest=\"f2317cad3d54cec5d7d7aa7d0bf35cf8\"/>\
         </lrm_resource>"
    )
}

/// The plan for a CIB with these resources and constraints: each action with its direct
/// predecessors.
fn plan(resources: &str, constraints: &str, history: &str) -> Vec<(String, Vec<String>)> {
    let state = format!(
        "<node_state id=\"1\" uname=\"n1\" in_ccm=\"true\" crmd=\"online\" join=\"member\" \
         expected=\"member\"><lrm id=\"1\"><lrm_resources>{history}</lrm_resources></lrm>\
         </node_state>"
    );
    let plan = plan_of(resources, constraints, "", &state);
    plan.into_iter().map(|(key, _, inputs)| (key, inputs)).collect()
}

/// Like `plan`, with more nodes and all node states; actions are listed with their nodes.
fn plan_of(
    resources: &str,
    constraints: &str,
    nodes: &str,
    states: &str,
) -> Vec<(String, String, Vec<String>)> {
    plan_for(&cib(resources, constraints, nodes, states))
}

fn cib(resources: &str, constraints: &str, nodes: &str, states: &str) -> String {
    format!(
        "<cib crm_feature_set=\"3.20.5\" validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" \
         epoch=\"1\" num_updates=\"0\" have-quorum=\"1\"><configuration><crm_config>\
         <cluster_property_set id=\"o\"><nvpair id=\"o1\" name=\"stonith-enabled\" \
         value=\"false\"/></cluster_property_set></crm_config><nodes><node id=\"1\" \
         uname=\"n1\"/>{nodes}</nodes><resources>{resources}</resources><constraints>{constraints}\
         </constraints></configuration><status>{states}</status></cib>"
    )
}

fn plan_for(text: &str) -> Vec<(String, String, Vec<String>)> {
    let doc = Doc::parse(text).unwrap().into();
    let flags = PlanFlags { production_mode: true, ..PlanFlags::default() };
    let transition = schedule(&doc, Time::from_epoch(1_700_000_000), flags, 1).transition;
    let name = |id: &u32| {
        let synapse = transition.synapses.iter().find(|s| s.action.id == *id).unwrap();
        synapse.action.key.clone()
    };
    let synapses = transition.synapses.iter();
    let node =
        |action: &crm_graph::Action| action.on_node.as_deref().unwrap_or_default().to_owned();
    synapses
        .map(|s| (s.action.key.clone(), node(&s.action), s.inputs.iter().map(name).collect()))
        .collect()
}

fn comes_after(plan: &[(String, Vec<String>)], then: &str, first: &str) -> bool {
    let Some((_, inputs)) = plan.iter().find(|(key, _)| key == then) else { return false };
    inputs.iter().any(|input| input == first || comes_after(plan, input, first))
}

/// An agent may change the configuration during a promotion, which aborts the plan. The promotion may end
/// before the next plan is made.
#[test]
fn instances_are_notified_of_a_promotion_from_an_earlier_plan() {
    let resources = "<clone id=\"k\"><meta_attributes id=\"m\"><nvpair id=\"m1\" \
         name=\"promotable\" value=\"true\"/><nvpair id=\"m2\" name=\"notify\" value=\"true\"/>\
         </meta_attributes><primitive id=\"a\" class=\"ocf\" provider=\"x\" type=\"y\"/></clone>";
    let place = "<rsc_location id=\"l\" rsc=\"k\" role=\"Promoted\" node=\"n1\" score=\"100\"/>";
    let has =
        |plan: &[(String, Vec<String>)], wanted: &str| plan.iter().any(|(key, _)| key == wanted);
    for pending in [true, false] {
        let recorded = history("a", "promote", pending);
        let made = plan(resources, place, &recorded);
        assert!(has(&made, "a_post_notify_promote_0"), "pending: {pending}: {made:?}");
        assert!(!has(&made, "a_pre_notify_promote_0"), "they know that it begins: {made:?}");
        let told = recorded.replace("promote=\"true\"", "promote=\"false\"");
        let made = plan(resources, place, &told);
        assert!(!has(&made, "a_post_notify_promote_0"), "once is enough: {made:?}");
    }
}

/// A CIB in which `n1` has migrated a resource to `n2`, and has a pending stop of it.
fn migrated(stop: &str) -> String {
    let op = |name: &str, call: u32| {
        format!(
            "<lrm_rsc_op id=\"a_last_0\" operation_key=\"a_{name}_0\" operation=\"{name}\" \
             crm_feature_set=\"3.20.5\" transition-key=\"1:7:0:dc\" \
             transition-magic=\"0:0;1:7:0:dc\" call-id=\"{call}\" rc-code=\"0\" op-status=\"0\" \
             interval=\"0\" migrate_source=\"n1\" migrate_target=\"n2\" \
             op-digest=\"f2317cad3d54cec5d7d7aa7d0bf35cf8\"/>"
        )
    };
    let monitor = "<lrm_rsc_op id=\"a_monitor_1000\" operation_key=\"a_monitor_1000\" \
         operation=\"monitor\" crm_feature_set=\"3.20.5\" transition-key=\"1:3:0:dc\" \
         transition-magic=\"0:0;1:3:0:dc\" call-id=\"3\" rc-code=\"0\" op-status=\"0\" \
         interval=\"1000\" op-digest=\"f2317cad3d54cec5d7d7aa7d0bf35cf8\"/>";
    let state = |number: u32, ops: &str| {
        format!(
            "<node_state id=\"{number}\" uname=\"n{number}\" in_ccm=\"true\" crmd=\"online\" \
             join=\"member\" expected=\"member\"><lrm id=\"{number}\"><lrm_resources>\
             <lrm_resource id=\"a\" class=\"ocf\" provider=\"x\" type=\"y\">{ops}\
             </lrm_resource></lrm_resources></lrm></node_state>"
        )
    };
    let (source, target) = (op("migrate_to", 9), op("migrate_from", 4));
    state(1, &format!("{source}{monitor}{stop}")) + &state(2, &target)
}

#[test]
fn migrated_resource_keeps_running_while_its_source_stops() {
    let stop = "<lrm_rsc_op id=\"a_stop_0\" operation_key=\"a_stop_0\" operation=\"stop\" \
         crm_feature_set=\"3.20.5\" transition-key=\"2:7:0:dc\" \
         transition-magic=\"-1:193;2:7:0:dc\" call-id=\"-1\" rc-code=\"193\" op-status=\"-1\" \
         interval=\"0\" op-digest=\"f2317cad3d54cec5d7d7aa7d0bf35cf8\"/>";
    let resources = "<primitive id=\"a\" class=\"ocf\" provider=\"x\" type=\"y\">\
         <meta_attributes id=\"m\"><nvpair id=\"m1\" name=\"allow-migrate\" value=\"true\"/>\
         </meta_attributes></primitive>";
    for stop in ["", stop] {
        let plan = plan_of(resources, "", "<node id=\"2\" uname=\"n2\"/>", &migrated(stop));
        let on = |key: &str| plan.iter().filter(|(k, ..)| k == key).map(|p| p.1.as_str()).collect();
        let (stops, starts): (Vec<&str>, Vec<&str>) = (on("a_stop_0"), on("a_start_0"));
        assert_eq!((stops, starts), (vec!["n1"], vec![]), "with '{stop}': {plan:?}");
    }
}

#[test]
fn frozen_partition_does_not_start_a_resource_migrated_to_a_lost_node() {
    let resources = "<primitive id=\"a\" class=\"ocf\" provider=\"x\" type=\"y\">\
         <meta_attributes id=\"m\"><nvpair id=\"m1\" name=\"allow-migrate\" value=\"true\"/>\
         </meta_attributes></primitive>\
         <primitive id=\"f\" class=\"stonith\" type=\"fence_x\"/>";
    let states = migrated("");
    let (source, _) = states.split_once("<node_state id=\"2\"").unwrap();
    let lost = "<node_state id=\"2\" uname=\"n2\" in_ccm=\"false\" crmd=\"offline\" join=\"down\" \
         expected=\"member\"/>";
    let text = cib(resources, "", "<node id=\"2\" uname=\"n2\"/>", &format!("{source}{lost}"));
    let frozen = text.replace("have-quorum=\"1\"", "have-quorum=\"0\"").replace(
        "value=\"false\"/>",
        "value=\"true\"/><nvpair id=\"o2\" \
            name=\"no-quorum-policy\" value=\"freeze\"/>",
    );
    let plan = plan_for(&frozen);
    assert!(!plan.iter().any(|(key, ..)| key == "a_start_0"), "{plan:?}");
}

/// Operations on a running resource get its start parameters, so it would be promoted and demoted in a loop.
#[test]
fn restart_for_new_parameters_continues_after_the_demotion() {
    let resource = |parameters: &str| {
        format!(
            "<clone id=\"c\"><meta_attributes id=\"m\"><nvpair id=\"m1\" name=\"promotable\" \
             value=\"true\"/></meta_attributes><primitive id=\"a\" class=\"ocf\" provider=\"x\" \
             type=\"y\">{parameters}</primitive></clone>"
        )
    };
    let changed = "<instance_attributes id=\"i\"><nvpair id=\"i1\" name=\"at\" value=\"2\"/>\
         </instance_attributes>";
    let stops = |parameters: &str| {
        let plan = plan(&resource(parameters), "", &history("a", "demote", false));
        plan.iter().any(|(key, _)| key == "a_stop_0")
    };
    assert!(stops(changed));
    assert!(!stops(""), "nothing has changed");
}

/// The target may never have received the stop, and only the source's history records that the resource is
/// there.
#[test]
fn migrated_resource_counts_as_running_until_stopped() {
    let resource = "<primitive id=\"a\" class=\"ocf\" provider=\"x\" type=\"y\"/>";
    let op = |name: &str, (status, code): (i32, i32), call: i32, more: &str| {
        format!(
            "<lrm_rsc_op id=\"a_{name}_0\" operation_key=\"a_{name}_0\" operation=\"{name}\" \
             crm_feature_set=\"3.20.5\" transition-key=\"1:7:0:dc\" \
             transition-magic=\"{status}:{code};1:7:0:dc\" call-id=\"{call}\" rc-code=\"{code}\" \
             op-status=\"{status}\" interval=\"0\" last-rc-change=\"{}\" {more}/>",
            1_699_999_000 + call.abs()
        )
    };
    let state = |id: u32, ops: &str| {
        format!(
            "<node_state id=\"{id}\" uname=\"n{id}\" in_ccm=\"true\" crmd=\"online\" join=\"member\" \
             expected=\"member\"><lrm id=\"{id}\"><lrm_resources><lrm_resource id=\"a\" \
             class=\"ocf\" provider=\"x\" type=\"y\">{ops}</lrm_resource></lrm_resources></lrm>\
             </node_state>"
        )
    };
    let moved = "migrate_source=\"n1\" migrate_target=\"n2\"";
    let source = op("migrate_to", (0, 0), 9, moved) + &op("stop", (0, 0), 10, "");
    let target = op("monitor", (0, 7), 3, "") + &op("stop", (-1, 193), -1, "");
    let ban = "<rsc_location id=\"l\" rsc=\"a\" node=\"n2\" score=\"-INFINITY\"/>";
    let states = state(1, &source) + &state(2, &target);
    let plan = plan_of(resource, ban, "<node id=\"2\" uname=\"n2\"/>", &states);
    let find = |key: &str| plan.iter().find(|(found, _, _)| found == key);
    assert_eq!(find("a_stop_0").map(|(_, node, _)| node.as_str()), Some("n2"), "{plan:?}");
    let start = find("a_start_0").expect("it runs on the other node");
    assert_eq!((start.1.as_str(), &start.2), ("n1", &vec!["a_stop_0".to_owned()]), "{plan:?}");
}

#[test]
fn very_large_limit_blocks_nothing() {
    let limits = |value: &str| {
        let set = format!("node a\noption migration-limit={value}\noption batch-limit={value}");
        let (doc, now) = (small::cib(&set).into(), Time::from_epoch(small::NOW));
        let plan = schedule(&doc, now, PlanFlags::for_live_cluster(), 1).transition;
        (plan.migration_limit, plan.batch_limit)
    };
    assert_eq!(limits("2"), (Some(2), 2));
    assert_eq!(limits("0"), (None, 0));
    assert_eq!(limits("INFINITY"), (None, 0));
    assert_eq!(limits("4294967296"), (Some(i32::MAX), i32::MAX));
}

/// The plan of a running cluster for this description, see `support/small.rs`.
fn running(cluster: &str) -> Vec<(String, Vec<String>)> {
    let doc = small::cib(cluster).into();
    let flags = PlanFlags::for_live_cluster();
    let plan = schedule(&doc, Time::from_epoch(small::NOW), flags, 1).transition;
    let on = |action: &crm_graph::Action| {
        format!("{} {}", action.key, action.on_node.as_deref().unwrap_or_default())
    };
    let name = |id: &u32| {
        let outside = plan.outside.iter().map(|outside| &outside.action);
        let mut actions = plan.synapses.iter().map(|s| &s.action).chain(outside);
        on(actions.find(|action| action.id == *id).unwrap())
    };
    plan.synapses.iter().map(|s| (on(&s.action), s.inputs.iter().map(name).collect())).collect()
}

/// The former connection host could still start something on the remote node.
#[test]
fn a_remote_node_is_connected_elsewhere_only_after_the_fence_of_the_former_member() {
    let plan = running(
        "node a lost\nnode b\nnode far remote\nfencing\nagent far ocf:pacemaker:remote\n\
         primitive far\nprimitive db\nrunning far a\nrunning db far",
    );
    assert!(comes_after(&plan, "far_start_0 b", "stonith-a-reboot a"), "{plan:?}");
    assert!(!plan.iter().any(|(key, _)| key.contains("stonith-far")), "{plan:?}");
}

/// A node's daemon may have restarted, or a remote node may have been reconnected by another member. On nodes
/// where no instance starts, there is no start for the promotion to wait for.
#[test]
fn promotion_waits_for_probes_on_all_nodes() {
    let clone = "primitive db\nclone dbs db promotable=true\nrunning db a\nattr a master-db=10";
    let far = "fencing\nagent far ocf:pacemaker:remote\nprimitive far\nalways far standby=on";
    let member = running(&format!("node a\nnode b standby\n{clone}\nunknown db b"));
    let remote = |more: &str| running(&format!("node a\nnode far remote\n{far}\n{clone}\n{more}"));
    let waits = |plan: &[(String, Vec<String>)], node: &str| {
        let probe = plan.iter().find(|(key, _)| key.ends_with(&format!("_monitor_0 {node}")));
        let (probe, _) = probe.unwrap_or_else(|| panic!("nobody looks on {node}: {plan:?}"));
        assert!(plan.iter().any(|(key, _)| key == "db_promote_0 a"), "{plan:?}");
        comes_after(plan, "db_promote_0 a", probe)
    };
    assert!(waits(&member, "b"), "{member:?}");
    let connected = remote("running far a");
    assert!(waits(&connected, "far"), "{connected:?}");
    for state in ["", "running far a\nattr far shutdown=1700000000"] {
        assert!(waits(&remote(state), "far"), "{state}");
    }
    let needs_promotion = remote("order o dbs far first-action=promote then-action=start");
    assert!(!waits(&needs_promotion, "far"), "{needs_promotion:?}");
}

#[test]
fn promotion_waits_until_an_unprobed_guest_is_probed_or_stopped() {
    for (meta, state, first) in [
        ("", "running vm a\nrunning g a", "db_monitor_0 g"),
        ("target-role=Stopped", "running vm a", "vm_stop_0 a"),
        ("target-role=Stopped", "unknown vm a", "vm_monitor_0 a"),
    ] {
        let plan = running(&format!(
            "node a\nnode g guest\nfencing\nprimitive vm remote-node=g {meta}\nprimitive db\n\
             clone dbs db promotable=true clone-max=1\nrunning db a\nattr a master-db=10\nunknown db g\n{state}"
        ));
        assert!(comes_after(&plan, "db_promote_0 a", first), "{first}: {plan:?}");
    }
}

/// While a member is connected, the controller decides whether to fence the node.
#[test]
fn a_remote_node_is_fenced_for_a_failed_stop_unless_that_is_held() {
    let plan = |held: &str| {
        running(&format!(
            "node a\nnode far remote\nfencing\nagent far ocf:pacemaker:remote\nprimitive far\n\
             primitive db\nrunning far a\nrunning db far\n\
             history db far stop 0 rc=1 id=db_last_failure_0 {held}"
        ))
    };
    let (fenced, held) = (plan(""), plan("fence-held=true"));
    assert!(fenced.iter().any(|(key, _)| key == "stonith-far-reboot far"), "{fenced:?}");
    assert!(!comes_after(&fenced, "stonith-far-reboot far", "far_stop_0 a"), "{fenced:?}");
    assert!(!held.iter().any(|(key, _)| key.contains("stonith-far")), "{held:?}");
}

/// The node's resources cannot be stopped without a connection.
#[test]
fn a_remote_node_that_shuts_down_is_not_fenced_because_its_router_is_lost() {
    let plan = |router: &str| {
        running(&format!(
            "node a {router}\nnode b\nnode far remote\nfencing\nagent far ocf:pacemaker:remote\n\
             primitive far\nprimitive db\nrunning far a\nrunning db far\nlocation l db far 1000\n\
             attr far shutdown=1",
        ))
    };
    let lost = plan("lost");
    let has =
        |plan: &[(String, Vec<String>)], wanted: &str| plan.iter().any(|(key, _)| key == wanted);
    assert!(has(&lost, "far_start_0 b") && !has(&lost, "db_stop_0 far"), "{lost:?}");
    assert!(!lost.iter().any(|(key, _)| key.contains("stonith-far")), "{lost:?}");
    let there = plan("online");
    assert!(has(&there, "db_stop_0 far") && has(&there, "far_stop_0 a"), "{there:?}");
}

#[test]
fn a_resource_migrates_from_a_remote_node_whose_connection_moves() {
    let plan = running(
        "node a\nnode b\nnode far remote\nagent far ocf:pacemaker:remote\nprimitive far\n\
         primitive vm allow-migrate=true\nrunning far a\nrunning vm far\nlocation l1 vm b 100\n\
         location l2 far b 100",
    );
    let has = |wanted: &str| plan.iter().any(|(key, _)| key == wanted);
    assert!(
        has("far_migrate_to_0 a") && has("vm_stop_0 far") && has("vm_migrate_from_0 b"),
        "{plan:?}"
    );
    assert!(has("vm_migrate_to_0 far"), "{plan:?}");
}

#[test]
fn only_cluster_nodes_run_fence_devices() {
    let plan = running(
        "node a\nnode far remote\nfencing\nagent far ocf:pacemaker:remote\nprimitive far\n\
         agent switch stonith:fence_x\nprimitive switch\nprimitive db\nrunning far a\n\
         location l1 switch far 1000\nlocation l2 db far 1000",
    );
    let has = |wanted: &str| plan.iter().any(|(key, _)| key == wanted);
    assert!(has("db_start_0 far") && has("switch_start_0 a"), "{plan:?}");
}

#[test]
fn guest_connection_uses_the_options_of_its_machine() {
    let cib = small::cib(
        "node a\nnode inner guest\nprimitive vm remote-node=inner remote-addr=192.0.2.8 \
         remote-port=3122 remote-connect-timeout=45s",
    );
    let flags = PlanFlags::for_live_cluster();
    let plan = schedule(&cib.into(), Time::from_epoch(small::NOW), flags, 1).transition;
    let start = plan.synapses.iter().find(|synapse| synapse.action.key == "inner_start_0").unwrap();
    let told = ["addr", "port", "CRM_meta_timeout"].map(|name| start.action.attribute(name));
    assert_eq!(told, [Some("192.0.2.8"), Some("3122"), Some("45000")]);
}

#[test]
fn the_connection_to_a_guest_node_migrates_with_its_machine_if_that_is_allowed() {
    for allowed in [true, false] {
        let plan = running(&format!(
            "node a\nnode b\nnode inner guest\nagent inner ocf:pacemaker:remote\n\
             primitive vm remote-node=inner allow-migrate=true remote-allow-migrate={allowed}\n\
             running vm a\nrunning inner a\nlocation l vm b 100"
        ));
        let has = |wanted: &str| plan.iter().any(|(key, _)| key == wanted);
        assert_eq!(has("inner_migrate_to_0 a"), allowed, "{plan:?}");
    }
}

/// The guest's machine may still be up: the daemon on its host has just restarted.
#[test]
fn guest_node_is_not_assumed_down_before_its_machine_is_probed() {
    let plan = running(
        "node a\nnode b\nnode inner guest\nfencing\nprimitive vm remote-node=inner\n\
         primitive db\nrunning db inner\nunknown vm a",
    );
    let fence = plan.iter().find(|(key, _)| key.starts_with("stonith-inner"));
    let fence = &fence.expect("the guest counts as fenced then").0;
    assert!(comes_after(&plan, fence, "vm_monitor_0 a"), "{plan:?}");
    let starts = plan.iter().filter(|(key, _)| key.starts_with("db_start_0"));
    assert!(starts.map(|(key, _)| key).all(|key| comes_after(&plan, key, fence)), "{plan:?}");
}

/// The guest is never connected, so only the state of its machine shows that nothing runs there.
#[test]
fn starts_wait_for_the_probe_and_the_stop_of_a_disabled_guest() {
    let plan = |state: &str| {
        running(&format!(
            "node a\nnode b\nnode inner guest\nfencing\nprimitive db\nlocation l db b 100\n\
             primitive vm remote-node=inner target-role=Stopped\n{state}"
        ))
    };
    let (unknown, active) = (plan("unknown vm a"), plan("running vm a"));
    assert!(comes_after(&unknown, "db_start_0 b", "vm_monitor_0 a"), "{unknown:?}");
    assert!(comes_after(&active, "db_start_0 b", "vm_stop_0 a"), "{active:?}");
}

#[test]
fn a_guest_node_that_only_lacks_its_connection_is_left_running() {
    let plan = running(
        "node a\nnode b\nnode inner guest\nfencing\nprimitive vm remote-node=inner\n\
         primitive db\nrunning vm a\nrunning db inner\nlocation l db inner 1000",
    );
    let has = |wanted: &str| plan.iter().any(|(key, _)| key.starts_with(wanted));
    assert!(has("inner_start_0 a"), "{plan:?}");
    assert!(!has("vm_stop_0") && !has("stonith-inner") && !has("db_st"), "{plan:?}");
}

/// Without quorum an interrupted migration cannot be completed, and the resource must stop on both nodes: on
/// the target first, because only the source's history records that it is there.
#[test]
fn migration_interrupted_by_quorum_loss_is_stopped_on_both_nodes() {
    let op = |operation: &str, code: u32, call: u32, more: &str| {
        format!(
            "<lrm_resource id=\"vm\" class=\"ocf\" provider=\"x\" type=\"y\"><lrm_rsc_op \
             id=\"vm_last_0\" operation_key=\"vm_{operation}_0\" operation=\"{operation}\" \
             crm_feature_set=\"3.20.5\" transition-key=\"{call}:{call}:{code}:dc\" \
             transition-magic=\"0:{code};{call}:{call}:{code}:dc\" call-id=\"{call}\" \
             rc-code=\"{code}\" op-status=\"0\" interval=\"0\" last-rc-change=\"{call}\" {more}\
             op-digest=\"f2317cad3d54cec5d7d7aa7d0bf35cf8\"/></lrm_resource>"
        )
    };
    let state = |id: u32, history: &str| {
        format!(
            "<node_state id=\"{id}\" uname=\"n{id}\" in_ccm=\"true\" crmd=\"online\" join=\"member\" \
             expected=\"member\"><lrm id=\"{id}\"><lrm_resources>{history}</lrm_resources></lrm>\
             </node_state>"
        )
    };
    let left = "migrate_source=\"n1\" migrate_target=\"n2\" ";
    let states = state(1, &op("migrate_to", 0, 9, left)) + &state(2, &op("monitor", 7, 1, ""));
    let vm = "<primitive id=\"vm\" class=\"ocf\" provider=\"x\" type=\"y\"><meta_attributes \
              id=\"m\"><nvpair id=\"m1\" name=\"allow-migrate\" value=\"true\"/></meta_attributes>\
              </primitive>";
    let there = "<rsc_location id=\"l\" rsc=\"vm\" node=\"n2\" score=\"1\"/>";
    let all = cib(vm, there, "<node id=\"2\" uname=\"n2\"/>", &states);
    let quorate: Vec<String> = plan_for(&all).into_iter().map(|(key, ..)| key).collect();
    assert!(quorate.iter().any(|key| key == "vm_migrate_from_0"), "{quorate:?}");

    let plan = plan_for(&all.replace("have-quorum=\"1\"", "have-quorum=\"0\""));
    let stops: Vec<_> = plan.iter().filter(|(key, ..)| key == "vm_stop_0").collect();
    let [first, then] = stops[..] else { panic!("{plan:?}") };
    let (on_target, on_source) = if first.1 == "n2" { (first, then) } else { (then, first) };
    assert_eq!([&*on_target.1, &*on_source.1], ["n2", "n1"]);
    assert!(on_source.2.contains(&"vm_stop_0".to_owned()), "{plan:?}");
}

/// The partition may have been fenced from the storage, which other nodes may be using.
#[test]
fn no_unfencing_without_quorum_unless_quorum_is_ignored() {
    let unfences = |quorum: &str| {
        let doc = small::cib(&format!(
            "node a\nfencing\nagent disks stonith:fence_x\nprimitive disks provides=unfencing\n\
             primitive db\nunknown db a\n{quorum}"
        ));
        let flags = PlanFlags::for_live_cluster();
        let plan = schedule(&doc.into(), Time::from_epoch(small::NOW), flags, 1).transition;
        let keys: Vec<&str> = plan.synapses.iter().map(|s| s.action.key.as_str()).collect();
        assert!(keys.contains(&"db_monitor_0"), "{keys:?}");
        keys.contains(&"stonith-a-on")
    };
    assert!(unfences("") && unfences("no-quorum\noption no-quorum-policy=ignore"));
    assert!(!unfences("no-quorum") && !unfences("no-quorum\noption no-quorum-policy=freeze"));
}

/// The agent declares which parameters need a restart, which is recorded with each result.
#[test]
fn failure_is_kept_while_the_next_monitor_is_in_flight() {
    let noted = "op-force-restart=state op-restart-digest=f2317cad3d54cec5d7d7aa7d0bf35cf8";
    let forgets = |parameter: &str| {
        let doc = small::cib(&format!(
            "node a\nop db monitor 10s\n{parameter}\nprimitive db\n\
             attr a fail-count-db#monitor_10000=1\n\
             history db a monitor 10000 rc=7 id=db_last_failure_0 {noted}\n\
             history db a start 0 {noted}\nhistory db a monitor 10000 rc=193 status=-1"
        ));
        let flags = PlanFlags::for_live_cluster();
        let plan = schedule(&doc.into(), Time::from_epoch(small::NOW), flags, 1).transition;
        plan.synapses.iter().any(|synapse| synapse.action.key.contains("clear_failcount"))
    };
    assert!(!forgets(""));
    assert!(forgets("param db other=1"), "it may be due to the former parameters");
}

/// The resource may never have run here, and another partition may restart it for the same reason.
#[test]
fn a_frozen_partition_does_not_start_a_resource_whose_probe_has_failed() {
    let starts = |failure: &str| {
        let frozen = "node a\nno-quorum\noption no-quorum-policy=freeze\nprimitive db";
        let plan = running(&format!("{frozen}\n{failure}"));
        assert!(plan.iter().any(|(key, _)| key == "db_stop_0 a"), "{plan:?}");
        plan.iter().any(|(key, _)| key == "db_start_0 a")
    };
    assert!(starts("running db a\nhistory db a monitor 1000 rc=1 id=db_last_failure_0"));
    assert!(!starts("unknown db a\nhistory db a monitor 0 rc=1 target=7 id=db_last_failure_0"));
}

/// The partition with quorum may consider that node down, and would not fence it.
#[test]
fn a_frozen_partition_moves_nothing_to_a_node_that_joined_it_later() {
    let moves = |quorum: &str, state: &str| {
        let plan = running(&format!(
            "node a\nnode b {state}\n{quorum}\noption no-quorum-policy=freeze\nprimitive db\n\
             location home db b 100\nrunning db a"
        ));
        let has = |action: &str| plan.iter().any(|(key, _)| key == action);
        assert_eq!(has("db_stop_0 a"), has("db_start_0 b"), "{plan:?}");
        has("db_start_0 b")
    };
    assert!(moves("no-quorum", "online") && moves("", "late"));
    assert!(!moves("no-quorum", "late"));
}

/// The agent may have moved the resource before it failed.
#[test]
fn the_target_of_a_failed_migration_is_stopped_even_after_the_source() {
    for (source, target) in [("a", "b"), ("b", "a")] {
        let doc = small::cib(&format!(
            "node a\nnode b\nprimitive vm allow-migrate=true\nlocation home vm {source} 10\n\
             history vm {target} stop 0 age=100\nunknown vm {target}\n\
             history vm {source} migrate_to 0 rc=1 age=50 id=vm_last_failure_0 \
             migrate_source={source} migrate_target={target}\nhistory vm {source} stop 0 age=40"
        ));
        let flags = PlanFlags::for_live_cluster();
        let plan = schedule(&doc.into(), Time::from_epoch(small::NOW), flags, 1).transition;
        let find = |key: &str| plan.synapses.iter().find(|s| s.action.key == key).expect(key);
        let (stop, start) = (find("vm_stop_0"), find("vm_start_0"));
        assert_eq!(stop.action.on_node.as_deref(), Some(target));
        assert!(start.inputs.contains(&stop.action.id), "{start:?}");
    }
}

/// The daemon of `a` has restarted, and has found the address but not yet the database.
#[test]
fn a_healthy_resource_is_stopped_only_after_the_probes_and_a_failed_one_at_once() {
    let waits = |failure: &str| {
        let plan = running(&format!(
            "node a\nnode b\nprimitive vip\nprimitive db\nclone dbs db promotable=true\n\
             colocation c vip dbs INFINITY with-rsc-role=Promoted\nrunning vip a\nrunning db b\n\
             unknown db a\n{failure}"
        ));
        assert!(plan.iter().any(|(key, _)| key == "vip_stop_0 a"), "{plan:?}");
        let probe = plan.iter().find(|(key, _)| key.ends_with("_monitor_0 a")).unwrap();
        comes_after(&plan, "vip_stop_0 a", &probe.0)
    };
    assert!(waits(""));
    assert!(!waits("failed vip a monitor 1"));
}

const UNFENCING: &str = "node a\nnode b\nfencing\nagent disks stonith:fence_x\n\
    primitive disks provides=unfencing\nprimitive db\nattr a #node-unfenced=1\n";

/// `app` is stopped before `b` is unfenced, and `db` is probed after that.
#[test]
fn a_stop_does_not_wait_for_a_probe_that_waits_for_it() {
    let plan =
        running(&format!("{UNFENCING}primitive app\norder o db app\nrunning app b\nunknown db b"));
    assert!(comes_after(&plan, "db_monitor_0 b", "app_stop_0 b"), "{plan:?}");
    let (_, inputs) = plan.iter().find(|(key, _)| key == "app_stop_0 b").unwrap();
    assert!(inputs.is_empty(), "{plan:?}");
}

#[test]
fn a_spare_node_that_was_probed_without_quorum_is_unfenced_later() {
    let unfences = |more: &str| {
        let plan = running(&format!(
            "node a\nnode b\nfencing\nagent disks stonith:fence_x\nprimitive disks provides=unfencing\n\
             location l disks a 100\n{more}"
        ));
        plan.iter().any(|(key, _)| key == "stonith-b-on b")
    };
    assert!(unfences(""));
    assert!(!unfences("no-quorum"));
    assert!(!unfences("option maintenance-mode=true"));
}

#[test]
fn node_with_failed_unfencing_is_avoided_and_blocks_nothing() {
    let plan = running(&format!(
        "{UNFENCING}location l db b 100\nunknown db b\nattr b #unfencing-failed=true"
    ));
    assert!(comes_after(&plan, "db_start_0 a", "db_monitor_0 b"), "{plan:?}");
    assert!(plan.iter().any(|(key, _)| key == "stonith-b-on b"), "it is tried again: {plan:?}");
    assert!(!comes_after(&plan, "db_start_0 a", "stonith-b-on b"), "{plan:?}");
}

#[test]
fn a_promoted_instance_that_an_ordering_restarts_is_promoted_again() {
    let plan = running(
        "node a\nprimitive net\nprimitive db\nclone dbs db promotable=true\norder o net dbs\n\
         attr a master-db=10\nrunning db a Promoted",
    );
    assert!(comes_after(&plan, "db_promote_0 a", "db_start_0 a"), "{plan:?}");
}

/// `db` ran on a node that has just been fenced.
#[test]
fn a_dependent_is_stopped_before_what_it_depends_on_is_recovered() {
    let plan = running("node a\nprimitive db\nprimitive app\norder o db app\nrunning app a");
    assert!(comes_after(&plan, "db_start_0 a", "app_stop_0 a"), "{plan:?}");
}

/// A cleanup can erase the history between a start and the first result of its monitor.
#[test]
fn a_resource_with_only_a_monitor_in_its_history_is_probed() {
    let plan = running(
        "node a\nprimitive db\nop db monitor 10s\nunknown db a\nhistory db a monitor 10000",
    );
    assert!(plan.iter().any(|(action, _)| action == "db_monitor_0 a"), "{plan:?}");
    assert!(!plan.iter().any(|(action, _)| action.starts_with("db_st")), "{plan:?}");
}

#[test]
fn group_members_stop_after_their_dependents_although_one_dependent_is_blocked() {
    let plan = running(
        "node a\nprimitive fs\nprimitive app\ngroup shop fs app\nprimitive stuck\nprimitive vip\n\
         running fs a\nrunning app a\nrunning stuck a\nrunning vip a\nfailed stuck a stop 1\n\
         failed fs a monitor 7\norder one shop stuck\norder two shop vip",
    );
    assert!(comes_after(&plan, "app_stop_0 a", "vip_stop_0 a"), "{plan:?}");
}

#[test]
fn clone_instances_stop_after_their_dependents_although_one_dependent_is_blocked() {
    let plan = running(
        "node a\nprimitive fs\nclone all fs target-role=Stopped\nprimitive stuck\nprimitive vip\n\
         running fs a\nrunning stuck a\nrunning vip a\nfailed stuck a stop 1\n\
         order one all stuck\norder two all vip",
    );
    assert!(comes_after(&plan, "fs_stop_0 a", "vip_stop_0 a"), "{plan:?}");
}

#[test]
fn a_demotion_follows_its_dependents_although_one_dependent_is_blocked() {
    let plan = running(
        "node a\nprimitive db\nclone ms db promotable=true target-role=Unpromoted\nprimitive stuck\n\
         primitive vip\nrunning db a Promoted\nrunning stuck a\nrunning vip a\nfailed stuck a stop 1\n\
         order one ms stuck first-action=promote then-action=start\n\
         order two ms vip first-action=promote then-action=start",
    );
    assert!(comes_after(&plan, "db_demote_0 a", "vip_stop_0 a"), "{plan:?}");
}

#[test]
fn a_guest_node_is_probed_before_it_disconnects() {
    let plan = running(
        "node a\nnode g guest\nattr g shutdown=1700000000\nprimitive vm remote-node=g\nprimitive db\n\
         running vm a\nrunning g a\nunknown db g",
    );
    assert!(comes_after(&plan, "g_stop_0 a", "db_monitor_0 g"), "{plan:?}");
    assert!(comes_after(&plan, "db_start_0 a", "db_monitor_0 g"), "{plan:?}");
}

/// `fs` can only start on `a`, where `disk` is promoted.
const PARTLY_BLOCKED: &str = "node a\nnode b\nprimitive disk\nclone disks disk promotable=true\n\
    attr a master-disk=9\nrunning disk a Promoted\nrunning disk b\n\
    primitive fs\nclone all fs interleave=true\nrunning fs a\n\
    order one disks all first-action=promote then-action=start\n\
    primitive app\nrunning app a\nlocation l app a 100\n";

fn restarts(cluster: &str, resource: &str) -> bool {
    running(cluster).iter().any(|(action, _)| *action == format!("{resource}_stop_0 a"))
}

#[test]
fn an_instance_that_cannot_start_does_not_restart_the_dependents_of_its_clone() {
    for dependent in [
        "order two all app",
        "group g app\norder two all g",
        "clone c app clone-max=1\norder two all c",
        // The needless restart of `mid` hides that it has a blocked instance too.
        "primitive mid\nclone mids mid interleave=true\nrunning mid a\nprimitive p\nrunning p a\n\
         location lp p a 100\norder two all p\norder three p mids\norder four all mids\norder five mids app",
    ] {
        for notify in ["true", "false"] {
            let cluster = format!("{PARTLY_BLOCKED}{dependent}")
                .replace("interleave=true", &format!("interleave=true notify={notify}"));
            assert!(!restarts(&cluster, "app"), "{cluster}");
            assert!(restarts(&format!("{cluster}\nfailed disk a monitor 7"), "app"), "{cluster}");
        }
    }
}

#[test]
fn a_dry_run_makes_the_same_plan_as_the_cluster() {
    let doc = small::cib(&format!("{PARTLY_BLOCKED}order two all app")).into();
    let (now, flags) = (Time::from_epoch(small::NOW), PlanFlags::for_live_cluster());
    let model = cib_model::Model::from_doc(&doc, now).into();
    let present = crm_scheduler::overview::Present::new(model, now, flags);
    let dry = crm_scheduler::schedule_present(present, 1).transition;
    assert_eq!(dry.synapses, schedule(&doc, now, flags, 1).transition.synapses);
}

#[test]
fn stops_stay_ordered_through_an_inactive_resource() {
    let plan = running(
        "node a\nprimitive fs target-role=Stopped\nprimitive db\nprimitive app\nrunning fs a\n\
         running app a\norder one fs db\norder two db app",
    );
    assert!(comes_after(&plan, "fs_stop_0 a", "app_stop_0 a"), "{plan:?}");
}

#[test]
fn a_promotion_is_announced_after_its_dependents_have_stopped() {
    let plan = running(
        "node a\nprimitive db\nclone ms db promotable=true notify=true\nattr a master-db=9\nrunning db a\n\
         primitive app\nrunning app a\norder one ms app first-action=promote then-action=start",
    );
    assert!(comes_after(&plan, "db_pre_notify_promote_0 a", "app_stop_0 a"), "{plan:?}");
}

#[test]
fn an_ordering_that_restarts_a_promoted_instance_stops_its_dependents_first() {
    let parts = ["primitive net", "primitive disk\nclone ms disk promotable=true", "primitive fs"];
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        for notify in ["true", "false"] {
            let resources = order.map(|at| parts[at]).join("\n");
            let resources = resources.replace("=true", &format!("=true notify={notify}"));
            let plan = running(&format!(
                "node a\n{resources}\nattr a master-disk=9\nrunning net a\nfailed net a monitor 7\n\
                 running disk a Promoted\nrunning fs a\norder one net ms\n\
                 order two ms fs first-action=promote then-action=start"
            ));
            assert!(comes_after(&plan, "disk_demote_0 a", "fs_stop_0 a"), "{resources}: {plan:?}");
        }
    }
}

#[test]
fn an_ordering_that_would_close_a_cycle_is_reported() {
    let doc = small::cib(
        "node a\nprimitive db\nprimitive app\nrunning app a\norder one db app\n\
         order two db app then-action=stop kind=Optional symmetrical=false",
    );
    let plan =
        schedule(&doc.into(), Time::from_epoch(small::NOW), PlanFlags::for_live_cluster(), 1);

    let [text] = &plan.transition.shortfalls[..] else {
        panic!("{:?}", plan.transition.shortfalls)
    };
    assert!(text.starts_with("db_start_0 on a does not wait for app_stop_0 on a"), "{text}");
    assert!(plan.problems().any(|problem| problem.text == *text));
}

#[test]
fn a_chain_of_orders_that_is_too_long_to_follow_is_reported() {
    let mut lines = vec!["node a\nprimitive r0 target-role=Stopped".to_owned()];
    for then in 1..2100 {
        let first = then - 1;
        lines.push(format!("primitive r{then}\norder o{then} r{first} r{then} symmetrical=false"));
    }
    let doc = small::cib(&lines.join("\n"));
    let plan =
        schedule(&doc.into(), Time::from_epoch(small::NOW), PlanFlags::for_live_cluster(), 1);

    let [text] = &plan.transition.shortfalls[..] else {
        panic!("{:?}", plan.transition.shortfalls)
    };
    assert!(text.starts_with("Orderings were followed through only 2000 actions"), "{text}");
    assert!(plan.problems().any(|problem| problem.text == *text));
}

#[test]
fn a_leftover_restart_digest_restarts_only_a_changed_resource() {
    let resource = "<primitive id='db' class='ocf' provider='x' type='y'/>";
    let restarts =
        |history: &str| plan(resource, "", history).iter().any(|(key, _)| key == "db_stop_0");
    let leftover = "op-force-restart=' port ' op-restart-digest='old' op-digest=";

    let unchanged = history("db", "start", false).replace("op-digest=", leftover);
    assert!(!restarts(&unchanged));

    let changed = unchanged.replace("op-digest=\"", "op-digest=\"other");
    assert!(restarts(&changed));
}

#[test]
fn a_start_waits_for_probes_that_may_find_its_node_full() {
    let plan = running(
        "node a\nnode b\noption placement-strategy=utilization\ncapacity a cpu=1\n\
         needs new cpu=1\nprimitive new priority=1\nneeds old cpu=1\nprimitive old\nprimitive light\n\
         unknown old a\nunknown old b\nunknown light a",
    );

    assert!(comes_after(&plan, "new_start_0 a", "old_monitor_0 a"), "{plan:?}");
    assert!(!comes_after(&plan, "new_start_0 a", "old_monitor_0 b"), "{plan:?}");
    assert!(!comes_after(&plan, "new_start_0 a", "light_monitor_0 a"), "{plan:?}");
}

#[test]
fn a_recovery_within_the_second_of_a_failed_migration_is_not_repeated() {
    let op = |id: &str, operation: &str, call: u32, code: u32| {
        format!(
            "<lrm_rsc_op id='vm_{id}_0' operation_key='vm_{operation}_0' operation='{operation}' \
             crm_feature_set='3.20.5' transition-key='{call}:1:0:dc' transition-magic='0:{code};{call}:1:0:dc' \
             call-id='{call}' rc-code='{code}' op-status='0' interval='0' last-rc-change='100' migrate_source='n1' \
             migrate_target='n2' op-digest='f2317cad3d54cec5d7d7aa7d0bf35cf8'/>"
        )
    };
    let state = |id: u32, ops: String| {
        format!(
            "<node_state id='{id}' uname='n{id}' in_ccm='true' crmd='online' join='member' expected='member'>\
             <lrm id='{id}'><lrm_resources><lrm_resource id='vm' class='ocf' provider='x' type='y'>{ops}\
             </lrm_resource></lrm_resources></lrm></node_state>"
        )
    };
    let source = state(1, op("last", "stop", 9, 0));
    let target = state(2, op("last_failure", "migrate_from", 5, 1) + &op("last", "start", 7, 0));

    let plan = plan_of(
        "<primitive id='vm' class='ocf' provider='x' type='y'/>",
        "<rsc_location id='l' rsc='vm' node='n2' score='100'/>",
        "<node id='2' uname='n2'/>",
        &(source + &target),
    );
    assert_eq!(plan, []);
}
