//! What a drill leaves out, and what the nodes test before it.

use crm_health::drill::{Scope, plan};
use crm_health::failover::restarts;
use crm_procedures::kinds::drill::{Event as Step, Obstacle, Plan, foresight};
use crm_readiness::{Requirement, Verdict};

use super::*;

const SITE: &str = "primitive site systemd:nginx op monitor interval=10s
location site-home site node=n2 score=100";

/// `db` is promoted on n1, and `site` runs on n2.
fn with_primary(agent: &str, entries: &str) -> ClusterState {
    let entries = format!(
        "primitive db {agent} op monitor interval=2s op monitor interval=1s role=Promoted\n\
         clone dbs db meta promotable=true\n{SITE}\n{entries}"
    );
    let mut cib = cluster(3, &entries);
    for (node, score) in [(1, 1000), (2, 100), (3, 100)] {
        let anchor = format!("<utilization id=\"u{node}\"");
        let attributes = format!(
            "<instance_attributes id='a{node}'><nvpair id='m{node}' name='master-db' value='{score}'/>\
             </instance_attributes>{anchor}"
        );
        cib = replaced(&cib, &anchor, &attributes);
    }
    facts(settled(cib, &[], &[]))
}

fn planned(state: &ClusterState, scope: &Scope) -> Plan {
    plan(state, scope, &BTreeMap::new(), Vec::new()).unwrap()
}

fn moves(plan: &Plan, name: &str) -> bool {
    plan.events.iter().any(|step| matches!(step, Step::Move { service, .. } if service == name))
}

#[test]
fn a_primary_that_would_not_rejoin_is_left_out_by_name() {
    let hard = Scope { is_hard: true, ..Scope::default() };
    for (agent, is_moved, may_fail) in [
        ("ocf:heartbeat:pgsql", false, false),
        ("ocf:suse:SAPHana", false, false),
        ("ocf:site:own", false, false),
        ("ocf:heartbeat:pgsqlms", true, false),
        ("ocf:suse:SAPHana AUTOMATED_REGISTER=true", true, true),
        ("ocf:pacemaker:Stateful", true, true),
    ] {
        let plan = planned(&with_primary(agent, ""), &hard);
        let node = "n1".to_owned();

        assert!(moves(&plan, "site"), "{agent}");
        assert_eq!(moves(&plan, "db"), is_moved, "{agent}");
        assert_eq!(plan.untested.concat().contains("db is left out"), !is_moved, "{agent}");
        assert_eq!(
            plan.events.contains(&Step::FenceTest { node: node.clone() }),
            is_moved,
            "{agent}"
        );
        assert_eq!(plan.events.contains(&Step::PowerOff { node }), may_fail, "{agent}");
    }
}

#[test]
fn a_port_belongs_to_its_unit_although_another_one_is_named_after_its_program() {
    let wiki = "primitive wiki systemd:wiki op monitor interval=10s\n\
        location wiki-home wiki node=n2 score=100\n\
        primitive ip ocf:systole:vip ip=192.0.2.5 op monitor interval=10s\n\
        colocation ip-with-site ip with site score=INFINITY";
    let state = facts(settled(cluster(2, &format!("{SITE}\n{wiki}")), &[], &[]));
    let listener = |port: u16, unit: &str| crm_api::inquiry::Listener {
        program: "nginx".to_owned(),
        unit: Some(unit.to_owned()),
        ..crm_api::inquiry::Listener::on(([0, 0, 0, 0], port).into())
    };
    let at_home = vec![listener(80, "nginx.service"), listener(8080, "wiki.service")];

    let scope = Scope { service: Some("site".to_owned()), ..Scope::default() };
    let listeners = BTreeMap::from([("n2".to_owned(), at_home)]);
    let probes = plan(&state, &scope, &listeners, Vec::new()).unwrap().probes;
    let titles = Vec::from_iter(probes.iter().map(|probe| probe.method.title()));
    assert_eq!(titles, ["HTTP requests to 192.0.2.5:80"]);
}

#[test]
fn naming_a_service_vouches_only_for_an_unknown_agent() {
    let named = Scope { service: Some("db".to_owned()), ..Scope::default() };
    assert!(moves(&planned(&with_primary("ocf:site:own", ""), &named), "db"));
    assert_eq!(planned(&with_primary("ocf:heartbeat:pgsql", ""), &named).events, []);
}

#[test]
fn a_service_whose_move_would_restart_that_primary_is_left_out_too() {
    let state = with_primary("ocf:heartbeat:pgsql", "order o site then dbs");
    let plan = planned(&state, &Scope::default());
    assert_eq!(plan.events, []);
    assert!(plan.untested.concat().contains("site is left out: db depends on it"));
}

#[test]
fn no_step_stops_or_starts_a_service_where_its_test_has_failed() {
    let state = facts(cluster(3, SITE));
    let seen = crm_health::guard::observe(workloads_list::ALL, &state.facts);
    let refusal = |broken: &str, step: Step| {
        let obstacle =
            Obstacle { service: "site".into(), node: broken.into(), reason: "typo".into() };
        let plan = plan(&state, &Scope::default(), &BTreeMap::new(), vec![obstacle]).unwrap();
        foresight::expectation(&plan, &seen, &step).err()
    };
    let move_to = |node: &str| Step::Move { service: "site".into(), to: node.into() };

    assert_eq!(refusal("n2", move_to("n1")).unwrap(), "site could not start again on n2: typo");
    assert_eq!(refusal("n3", move_to("n3")).unwrap(), "site could not start on n3: typo");
    assert_eq!(refusal("n3", move_to("n1")), None);
    assert!(refusal("n2", Step::FenceTest { node: "n2".into() }).unwrap().contains("typo"));
}

/// The command lines of a node's syntax tests. That of a unit is only known on its host.
fn syntax_tests(entries: &str, node: &str) -> Vec<String> {
    let cib = Arc::new(cluster(2, entries));
    let mut lines = Vec::new();
    for test in restarts::tests(&cib, Date::now().time(), node) {
        match test.requirement {
            Requirement::SyntaxTest { programs, arguments } => {
                lines.push(format!("{} {}", programs[0], arguments.join(" ")))
            }
            Requirement::Unit { name, .. } => lines.push(format!("the test of {name}")),
            _ => {}
        }
    }
    lines
}

#[test]
fn a_server_is_tested_with_the_files_that_its_resource_names() {
    for (agent, expected) in [
        ("systemd:nginx.service", vec!["the test of nginx.service"]),
        (
            "ocf:heartbeat:nginx configfile=/srv/n.conf",
            vec!["/usr/sbin/nginx -t -q -c /srv/n.conf"],
        ),
        ("ocf:heartbeat:nginx httpd=/opt/nginx", vec![]),
        (
            "ocf:systole:process 'command=/usr/sbin/haproxy -db -f /srv/a -f /srv/b'",
            vec!["/usr/sbin/haproxy -c -f /srv/a -f /srv/b"],
        ),
    ] {
        for node in ["n1", "n2"] {
            assert_eq!(syntax_tests(&format!("primitive site {agent}"), node), expected, "{agent}");
        }
    }
}

#[test]
fn a_standby_is_not_blamed_for_what_comes_with_the_service() {
    let entries = "primitive fs ocf:heartbeat:Filesystem device=/dev/sdb directory=/srv fstype=xfs
primitive site systemd:nginx
group g fs site
location home g node=n1 score=100";
    assert_eq!((syntax_tests(entries, "n1").len(), syntax_tests(entries, "n2").len()), (1, 0));

    let cib = Arc::new(cluster(2, SITE));
    let unbound = Verdict::Failed("bind() failed (99: Cannot assign requested address)".to_owned());
    let obstacle = |node| {
        restarts::tests(&cib, Date::now().time(), node).pop().unwrap().obstacle(unbound.clone())
    };
    assert!(obstacle("n1").is_none() && obstacle("n2").is_some());
}
