//! Disruption checks on small clusters.

use crate::support::small;

use std::sync::Arc;

use cib_model::{Model, Time, operation_digest};
use crm_scheduler::disruption::{self, Objection};
use crm_scheduler::overview::{overview, parameters};

/// An instance on each of three nodes, two of which must keep running.
const WEB: &str = "node a\nnode b\nnode c\nprimitive web\nclone webs web disruption-min-running=2\n\
                   running web a\nrunning web b\nrunning web c\n";

/// A resource on the first of two nodes, which is held there.
const DB: &str = "node a\nnode b\nprimitive db\nrunning db a\n\
                  attr a hold-db=2023-11-14T23:00:00Z\n";

const HELD: &str = "db on a is held until 2023-11-14 23:00:00Z (no reason given)";

fn now() -> Time {
    Time::from_epoch(small::NOW)
}

fn model(cluster: &str) -> Arc<Model> {
    Arc::new(Model::from_doc(&small::cib(cluster).into(), now()))
}

/// The objections to replacing a part of the cluster's description.
fn against(before: &str, (old, new): (&str, &str)) -> Vec<Objection> {
    assert!(before.contains(old), "{old} is not in {before}");
    disruption::objections(&model(before), &model(&before.replace(old, new)), now())
}

fn too_few(resource: &str, left: usize, min: usize, may_pass: bool) -> [Objection; 1] {
    [Objection::TooFew { resource: resource.to_owned(), left, min, may_pass }]
}

const STANDBY: (&str, &str) = ("node a\n", "node a standby\n");

#[test]
fn minimum_number_of_instances_keeps_running() {
    assert_eq!(against(WEB, STANDBY), []);
    let one_is_down = WEB.replace("running web c\n", "");
    assert_eq!(against(&one_is_down, STANDBY), too_few("webs", 1, 2, true));
    // Waiting does not help if there can never be enough.
    let all = WEB.replace("running=2", "running=3");
    let found = against(&all, STANDBY);
    assert_eq!(found, too_few("webs", 2, 3, false));
    assert_eq!(
        found[0].to_string(),
        "2 instances of webs would remain running, but disruption-min-running is 3"
    );
}

#[test]
fn in_flight_changes_are_counted() {
    let next = WEB.replace("node b\n", "node b standby\n");
    assert_eq!(against(&next, STANDBY), too_few("webs", 1, 2, true));
    assert_eq!(against(&next, ("node c\n", "node c\n")), [], "nothing else is interrupted");
}

#[test]
fn any_change_that_stops_a_resource_yields_one_objection() {
    let site = "node a\nnode b\nprimitive db\nprimitive vip\n\
                group site disruption-min-running=1 db vip\nrunning db a\nrunning vip a\n";
    assert_eq!(against(site, STANDBY), too_few("site", 0, 1, false));
    let alone = "node a\nprimitive db disruption-min-running=1\nrunning db a\n";
    let deletion = ("primitive db disruption-min-running=1\n", "");
    assert_eq!(against(alone, deletion), too_few("db", 0, 1, false));
    // A remote connection may move, and a live-migrated resource keeps running.
    let remote = "node a\nnode b\nnode r1 remote\nagent r1 ocf:pacemaker:remote\n\
                  primitive r1 allow-migrate=false disruption-min-running=1\nrunning r1 a\n";
    assert_eq!(against(remote, STANDBY), []);
    let vm =
        "node a\nnode b\nprimitive vm allow-migrate=true disruption-min-running=1\nrunning vm a\n";
    assert_eq!(against(vm, STANDBY), []);
}

#[test]
fn the_containers_of_a_bundle_are_its_instances() {
    let web = "node a\nnode b\nnode c\nagent web-podman-0 ocf:heartbeat:podman\n\
        agent web-podman-1 ocf:heartbeat:podman\n\
        <bundle id=\"web\"><meta_attributes id=\"m\"><nvpair id=\"n\" name=\"disruption-min-running\" \
        value=\"1\"/></meta_attributes><podman image=\"web:1\" replicas=\"2\"/></bundle>\n";
    let parameters = parameters(model(web), now(), "web-podman-0", None);
    let parameters: Vec<(String, String)> =
        parameters.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    let digest = operation_digest(&parameters, 0);
    let bundle = format!(
        "{web}history web-podman-0 a start 0 op-digest={digest}\n\
         history web-podman-1 b start 0 op-digest={digest}\n"
    );
    assert_eq!(against(&bundle, STANDBY), []);
    let both = bundle.replace("value=\"1\"", "value=\"2\"");
    assert_eq!(against(&both, STANDBY), too_few("web", 1, 2, false));
}

#[test]
fn held_resource_is_not_interrupted_on_its_node() {
    let told = |before: &str, change| -> Vec<String> {
        against(before, change).iter().map(ToString::to_string).collect()
    };
    assert_eq!(
        told(DB, STANDBY),
        [format!("{HELD}; run 'systole resource release db' to release the hold")]
    );
    assert_eq!(told(DB, ("node b\n", "node b standby\n")), [""; 0]);
    assert_eq!(told(&DB.replace("T23:", "T22:"), STANDBY), [""; 0], "that is over");
    let webs = format!("{WEB}attr a hold-webs=2023-11-14T23:00:00Z");
    assert_eq!(told(&webs, STANDBY).len(), 1, "a part is held with the whole");
}

#[test]
fn hold_affects_neither_recovery_nor_in_flight_actions() {
    let failed = format!("{DB}failed db a monitor 1\n");
    assert_eq!(against(&failed, STANDBY), []);
    let kept = format!("{failed}option maintenance-mode=true\n");
    assert_eq!(against(&kept, ("maintenance-mode=true", "maintenance-mode=false")), []);
    assert_eq!(disruption::too_late(&model(DB), now()), []);
    let begun = disruption::too_late(&model(&DB.replace(STANDBY.0, STANDBY.1)), now());
    assert_eq!(begun.iter().map(ToString::to_string).collect::<Vec<_>>(), [HELD]);
}

#[test]
fn invalid_hold_attribute_is_reported() {
    let wrong = "node a\nprimitive db\nattr a hold-db=true\nattr a hold-updates=true\n";
    let found = disruption::unreadable(&overview(model(wrong), now()), now());
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].starts_with("The attribute hold-db of node a has no effect"), "{found:?}");
    assert_eq!(disruption::unreadable(&overview(model(DB), now()), now()), [""; 0]);
}
