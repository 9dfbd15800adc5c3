//! `systole drill` on real daemons: what it measures, what it finds, and that it leaves nothing behind.

mod answers;
mod targets;

use std::fs::Permissions;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use fence_agents_ipmi::BmcFault;
use serde_json::Value;
use tests_lab::{BMC_PASSWORD, BMC_USER, Cluster, Database, Lab, LabBuilder};

use crate::operator::schema::Schema;

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
const PORT: u16 = 8080;
const DRILL_LIMIT: Duration = Duration::from_secs(400);

/// A web server that needs a key, and a moment before it listens.
const SERVER: &str = r#"#!/usr/bin/python3
import http.server, os, socket, sys, time
if not os.path.exists("/run/www.key"):
    sys.exit("error: /run/www.key is missing")
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(socket.gethostname().encode())
    def log_message(self, *_):
        pass
class Server(http.server.ThreadingHTTPServer):
    server_bind = http.server.socketserver.TCPServer.server_bind
time.sleep(0.5)
Server(("", 8080), Page).serve_forever()
"#;

/// A cluster in which the group `www` runs on node1.
fn start(name: &str, nodes: usize) -> Cluster {
    start_on(Lab::cluster(name, nodes))
}

fn start_on(lab: LabBuilder) -> Cluster {
    let lab = lab.persistent("/srv").content("/srv/www.py", SERVER);
    let boot = "touch /run/www.key; while :; do systole daemon; [ $? != 100 ] || exec sleep infinity; done";
    let cluster = Cluster::of(lab.command(["sh", "-c", boot]).build().unwrap());
    cluster.power_on_nodes().unwrap();
    cluster.wait_formed();
    cluster.make_fence_devices();

    for words in [
        "resource defaults resource-stickiness=1",
        "resource create www-ip ocf:systole:vip ip=10.77.0.100 op monitor interval=5s --group www",
        "resource create www-server ocf:systole:process 'command=/usr/bin/python3 /srv/www.py' \
         op monitor interval=5s --group www",
        "constraint location www prefers node1=50",
    ] {
        cluster.sh("node1", &format!("systole {words}")).unwrap();
    }
    cluster.sh("node1", "crm_resource --wait").unwrap();
    cluster.wait("the drill has a client", || {
        cluster
            .sh("node2", "systole drill --dry-run")
            .is_ok_and(|plan| plan.contains("HTTP requests to 10.77.0.100:8080"))
    });
    cluster
}

/// The exit status and the report.
fn drill(cluster: &Cluster, node: &str, options: &str) -> (String, Value) {
    let script = format!(
        "SUDO_USER=nobody systole drill --yes {options} >/run/drill.log 2>&1; echo $? >/run/drill.status"
    );
    cluster.sh(node, "rm -f /run/drill.status").unwrap();
    cluster.spawn(node, &["sh", "-c", &script]).unwrap();

    let mut status = String::new();
    cluster.wait_for(DRILL_LIMIT, "the drill has ended", || {
        status = cluster.sh(node, "cat /run/drill.status").unwrap_or_default();
        !status.is_empty()
    });

    println!("{}", cluster.sh(node, "cat /run/drill.log").unwrap());
    (status.trim().to_owned(), report(cluster, node))
}

fn report(cluster: &Cluster, node: &str) -> Value {
    let json = cluster.sh(node, "systole --json drill report; true").unwrap();
    serde_json::from_str(&json).unwrap_or_default()
}

fn steps(report: &Value) -> &[Value] {
    report["steps"].as_array().unwrap()
}

/// The configuration without the results of drills, which are meant to stay.
fn configuration(cluster: &Cluster) -> String {
    cluster
        .sh("node2", "cibadmin --query --scope resources; cibadmin --query --scope constraints")
        .unwrap()
}

#[track_caller]
fn assert_as_before(cluster: &Cluster, configured: &str) {
    cluster.sh("node2", "crm_resource --wait").unwrap();
    assert_eq!(configuration(cluster), configured);

    let status = cluster.sh("node2", "crm_mon -1 --failcounts --inactive").unwrap();
    assert!(
        !status.contains("fail-count")
            && !status.contains("standby")
            && !status.contains("Failed Resource"),
        "{status}"
    );
    assert_eq!(page(cluster).unwrap(), "node1");
}

fn page(cluster: &Cluster) -> anyhow::Result<String> {
    cluster
        .sh(tests_lab::CLIENT, "curl --silent --noproxy '*' --max-time 5 http://10.77.0.100:8080/")
}

#[test]
#[ignore = "needs root and packages"]
fn the_gentle_drill_measures_what_another_client_sees() {
    let cluster = start("drill-gentle", 2);
    let configured = configuration(&cluster);
    assert!(cluster.must_fail("node1", "drill report").contains("there has been no drill"));
    assert!(cluster.must_fail("node1", "drill").contains("use --yes"));
    Schema::read().check("drill", &cluster.json("node1", "drill --dry-run").unwrap());

    let watch = cluster.watch_http(SocketAddr::from((VIP, PORT)));
    let (status, report) = drill(&cluster, "node1", "--probe 'test -e /run/www.key'");
    assert_eq!((&*status, &report["verdict"]), ("0", &"passed".into()));
    Schema::read().check("drill report", &report);
    assert_eq!(report["user"], "nobody", "it was begun through sudo");
    assert_as_before(&cluster, &configured);

    let answers = watch.answers();
    assert_eq!(
        Vec::from_iter(answers.iter().map(|answers| &*answers.by)),
        ["node1", "node2", "node1"]
    );
    for (step, pair) in steps(&report).iter().zip(answers.windows(2)) {
        let measured = Duration::from_millis(step["measured_ms"].as_u64().unwrap());
        let seen = pair[1].first - pair[0].last;
        assert!(measured.abs_diff(seen) < Duration::from_secs(1), "{seen:?}: {step}");
    }

    let check = cluster.sh("node2", "systole check; true").unwrap();
    assert!(check.contains(", proven") && check.contains("The last drill passed"), "{check}");
    assert!(cluster.must("node2", "drill report --html").contains("<h2>www moves to node2</h2>"));

    cluster.must("node1", "resource update www-ip cidr_netmask=24 --wait=60");
    let check = cluster.sh("node2", "systole check; true").unwrap();
    assert!(check.contains("but since then www has changed"), "{check}");
}

#[test]
#[ignore = "needs root and packages"]
fn defects_of_the_standby_are_named_and_the_service_returns() {
    let cluster = start("drill-defects", 2);
    let configured = configuration(&cluster);
    let squatter = "setsid python3 -c 'import socket, time; s = socket.create_server((\"\", 8080)); time.sleep(600)' \
        >/dev/null 2>&1 & echo $! >/run/squatter";
    let firewall = "nft add table inet site; nft add chain inet site in '{ type filter hook input priority 0; }'; \
        nft add rule inet site in iifname != lo tcp dport 8080 drop";

    for (defect, repair, cause) in [
        ("rm /run/www.key", "touch /run/www.key", "www-server"),
        (squatter, "kill $(cat /run/squatter)", "www-server"),
        (firewall, "nft delete table inet site", "check the firewall of node2"),
    ] {
        cluster.sh("node2", defect).unwrap();
        let (status, report) = drill(&cluster, "node1", "--hard");
        let first = &steps(&report)[0];

        assert_eq!((&*status, &first["verdict"]), ("1", &"failed".into()), "{defect}");
        assert!(first["reason"].as_str().unwrap().contains(cause), "{first}");
        assert_eq!(first["aftermath"], "www is back on node1");
        assert!(steps(&report)[1..].iter().all(|step| step["verdict"] == "not-reached"));
        assert_as_before(&cluster, &configured);
        cluster.sh("node2", repair).unwrap();
    }

    let incidents = cluster.must("node1", "incident list");
    assert!(incidents.lines().all(|line| line.ends_with("[drill]")), "{incidents}");

    // Only a drill can show that the firewall has been opened.
    let is_doubted = || {
        let check = cluster.sh("node1", "systole check; true").unwrap();
        check.contains("failed a drill on node2")
    };
    assert!(is_doubted());
    for node in ["node2", "node1"] {
        cluster.must("node1", &format!("resource move www {node} --wait=60"));
        assert!(is_doubted(), "while it runs on {node}");
    }
    cluster.must("node1", "resource clear www");
    assert_eq!(drill(&cluster, "node1", "").0, "0");
    assert!(!is_doubted());
}

#[test]
#[ignore = "needs root and packages"]
fn a_group_whose_last_member_fails_at_once_returns_once() {
    let cluster = start("drill-member", 2);
    cluster.sh("node1", "echo 'exec sleep 999' >/srv/last.sh").unwrap();
    cluster.sh("node2", "echo 'exit 1' >/srv/last.sh").unwrap();
    let create = "systole resource create www-last ocf:systole:process 'command=/bin/sh /srv/last.sh' \
        op monitor interval=5s --group www --wait";
    cluster.sh("node1", create).unwrap();
    let configured = configuration(&cluster);

    let (status, _) = drill(&cluster, "node1", "");
    let log = cluster.sh("node1", "cat /run/drill.log").unwrap();
    assert_eq!((&*status, log.matches("Clearing the failure").count()), ("1", 1));
    assert_as_before(&cluster, &configured);
}

#[test]
#[ignore = "needs root and packages"]
fn a_service_that_no_longer_works_at_home_stays_where_it_has_passed() {
    let cluster = start("drill-home", 2);
    cluster.sh("node1", "echo 'import time; time.sleep(2)' >/srv/www.py").unwrap();

    let (status, report) = drill(&cluster, "node1", "");
    assert_eq!(status, "1");
    assert_eq!(steps(&report)[1]["aftermath"], "www runs on node2, and not on node1");
    assert!(report["remarks"].to_string().contains("www no longer works on node1"), "{report}");
    cluster.sh("node2", "crm_resource --wait").unwrap();
    assert_eq!(page(&cluster).unwrap(), "node2");

    // The remark's commands bring it back.
    cluster.sh("node1", &format!("cat >/srv/www.py <<'END'\n{SERVER}END")).unwrap();
    cluster.must("node1", "resource clear www");
    cluster.must("node1", "resource cleanup www --repaired");
    cluster.wait("node1 serves", || page(&cluster).is_ok_and(|page| page == "node1"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_server_that_rejects_its_configuration_is_not_stopped() {
    let cluster = start("drill-syntax", 2);
    let proxy =
        "printf 'defaults\\n timeout client 5s\\nfrontend f\\n bind :81\\n' >/srv/proxy.cfg";
    for node in ["node1", "node2"] {
        cluster.sh(node, proxy).unwrap();
    }
    let create = "systole resource create proxy ocf:systole:process \
        'command=/usr/sbin/haproxy -db -f /srv/proxy.cfg' op monitor interval=5s --group www --wait";
    cluster.sh("node1", create).unwrap();
    let pid = || cluster.sh("node1", "pidof haproxy").unwrap();
    let before = pid();
    cluster.sh("node1", "echo ' bnid :82' >>/srv/proxy.cfg").unwrap();

    let (status, report) = drill(&cluster, "node2", "");
    let first = &steps(&report)[0];
    assert_eq!((&*status, &first["verdict"]), ("1", &"not-caused".into()));
    assert!(first["reason"].as_str().unwrap().contains("proxy could not start again on node1"));
    assert_eq!(pid(), before);
}

#[test]
#[ignore = "needs root and packages"]
fn swapped_bmcs_leave_all_nodes_on() {
    let cluster = start("drill-swapped", 2);
    for (node, other) in [(1, 2), (2, 1)] {
        cluster.must(
            "node1",
            &format!("node attribute node{node} fence-uuid=none fence-address=none"),
        );
        cluster
            .must("node1", &format!("resource update fence-node{node} ip=10.77.1.{other} --force"));
    }
    cluster.wait("the drill may begin", || {
        cluster.sh("node2", "systole drill --hard --dry-run").is_ok()
    });
    let since = Instant::now();

    // The test of node2 comes first, and switches node1 off.
    let (status, report) = drill(&cluster, "node2", "--hard --force");
    let failed = steps(&report).iter().find(|step| step["verdict"] == "failed").unwrap();
    assert_eq!(status, "1");
    assert!(
        failed["reason"].as_str().unwrap().contains("node1 went down instead of node2"),
        "{failed}"
    );

    cluster.wait_formed();
    cluster.wait("a node serves", || page(&cluster).is_ok());
    assert!(cluster.switched_off("node2", since).is_none());
    let readiness = cluster.sh("node2", "systole stonith readiness; true").unwrap();
    assert_eq!(readiness.matches("may have acted on another host").count(), 2, "{readiness}");

    // A drill of each node brings its corrected device back into use.
    for (node, other) in [(1, 2), (2, 1)] {
        cluster
            .must("node1", &format!("resource update fence-node{node} ip=10.77.1.{node} --force"));
        let test = format!("systole stonith drill node{node} --yes --force");
        cluster.exec(&format!("node{other}"), &["sh", "-c", &test], DRILL_LIMIT).unwrap();
    }
    let nodes = cluster.must("node1", "cib show nodes");
    assert!(!nodes.contains("fence-miswired") && !nodes.contains("fence-refused"), "{nodes}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_standby_a_ban_or_maintenance_stops_the_drill() {
    let cluster = start("drill-standby", 2);
    let configured = configuration(&cluster);

    for (change, reversal, reason) in [
        ("node standby node2", "node unstandby node2", "node2 was put into standby"),
        ("resource ban www node2 --force", "resource clear www", "www was moved or banned by hand"),
        (
            "property set maintenance-mode=true",
            "property set maintenance-mode=false",
            "www was put into maintenance",
        ),
    ] {
        let script = format!(
            "systole drill --yes | while read -r line; do echo \"$line\"
                 case $line in 'The agents report'*) systole {change};; esac
             done"
        );
        let said = cluster.exec("node1", &["sh", "-c", &script], DRILL_LIMIT).unwrap().stdout;
        assert!(said.contains(&format!("interrupted: {reason}")), "{said}");

        // What a maintenance has kept on node2 returns by its own preference.
        cluster.must("node1", reversal);
        cluster.wait("node1 serves", || page(&cluster).is_ok_and(|page| page == "node1"));
        assert_as_before(&cluster, &configured);
    }
}

#[test]
#[ignore = "needs root and packages"]
fn the_hard_drill_goes_on_when_its_own_node_is_powered_off() {
    let cluster = start("drill-hard", 3);
    let configured = configuration(&cluster);
    let since = Instant::now();

    cluster.spawn("node1", &["systole", "drill", "--yes", "--hard", "--node", "node1"]).unwrap();
    cluster.wait_for(DRILL_LIMIT, "the drill has ended", || {
        cluster
            .sh("node3", "systole --json drill report; true")
            .is_ok_and(|report| report.contains("verdict"))
    });

    println!("{}", cluster.sh("node3", "systole drill report; true").unwrap());
    let report = report(&cluster, "node3");
    assert_eq!(report["verdict"], "passed");
    // The drill cannot cut Corosync's traffic.
    let cut = (!tests_lab::all_on_corosync()).then_some("cut-off");
    for kind in ["kill", "fence-test", "power-off"].into_iter().chain(cut) {
        let step = steps(&report).iter().find(|step| step["kind"] == kind).unwrap();
        assert!(step["measured_ms"].as_u64() > Some(400), "{step}");
    }

    assert!(
        cluster.switched_off("node1", since).is_some()
            && cluster.switched_off("node2", since).is_none()
    );
    assert_as_before(&cluster, &configured);
    let incidents = cluster.json("node3", "incident list").unwrap();
    assert!(
        incidents.as_array().unwrap().iter().all(|incident| incident["is_drill"] == true),
        "{incidents}"
    );
}

#[test]
#[ignore = "needs root and packages"]
fn a_broken_bmc_is_found_before_a_service_depends_on_it() {
    let cluster = start("drill-bmc", 3);
    let configured = configuration(&cluster);
    let since = Instant::now();

    for (fault, cause) in [(BmcFault::Failing, "fence-node1"), (BmcFault::Lying, "fence-node1")] {
        cluster.set_bmc_fault("node1", fault).unwrap();
        let (status, report) = drill(&cluster, "node2", "--hard --node node1 --force");
        let failed = steps(&report).iter().find(|step| step["verdict"] == "failed").unwrap();

        assert_eq!((&*status, &failed["kind"]), ("1", &"fence-test".into()), "{fault:?}");
        assert!(failed["reason"].as_str().unwrap().contains(cause), "{failed}");
        assert_as_before(&cluster, &configured);
    }
    assert!(cluster.switched_off("node1", since).is_none());
}

#[test]
#[ignore = "needs root and packages"]
fn a_device_that_confirms_without_any_effect_is_found() {
    const LIAR: &str = "#!/bin/sh\ncase $(cat) in *action=metadata*) echo '<resource-agent name=\"fence_apc\"/>';; esac\n";
    let agent = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    std::fs::write(&agent, LIAR).unwrap();
    std::fs::set_permissions(&agent, Permissions::from_mode(0o755)).unwrap();

    let cluster = start_on(Lab::cluster("drill-liar", 3).tool("fence_apc", &agent));
    cluster.must("node1", "resource delete fence-node1 --force");
    cluster.must("node1", "stonith create pdu fence_apc pcmk_host_list=node1 --force");
    let configured = configuration(&cluster);

    let (status, report) = drill(&cluster, "node2", "--hard --node node1 --force");
    let failed = steps(&report).iter().find(|step| step["verdict"] == "failed").unwrap();
    assert_eq!((&*status, &failed["kind"]), ("1", &"fence-test".into()));
    assert!(
        failed["reason"]
            .as_str()
            .unwrap()
            .contains("pdu confirmed the fence, but node1 kept running"),
        "{failed}"
    );
    assert_as_before(&cluster, &configured);
}

#[test]
#[ignore = "needs root and packages"]
fn a_device_that_controls_the_other_node_is_named_and_no_longer_trusted() {
    let script = format!(
        "#!/bin/sh\ncase $(cat) in *action=metadata*) echo '<resource-agent name=\"fence_apc\"/>';;
         *action=reboot*) printf 'action=off\\nip=10.77.1.2\\nusername={BMC_USER}\\npassword={BMC_PASSWORD}\\n' | fence_systole_ipmi;;
         esac\n"
    );
    let agent = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    std::fs::write(&agent, script).unwrap();
    std::fs::set_permissions(&agent, Permissions::from_mode(0o755)).unwrap();

    let cluster = start_on(Lab::cluster("drill-crossed", 2).tool("fence_apc", &agent));
    cluster.must("node1", "resource delete fence-node1 --force");
    cluster.must("node1", "stonith create pdu fence_apc pcmk_host_list=node1 --force");

    let (status, report) = drill(&cluster, "node1", "--hard --force");
    let failed = steps(&report).iter().find(|step| step["verdict"] == "failed").unwrap();
    let reason = failed["reason"].as_str().unwrap();
    assert_eq!(status, "1");
    assert!(reason.contains("node2 went down instead of node1: check which host pdu"), "{reason}");

    let readiness = cluster.sh("node1", "systole stonith readiness; true").unwrap();
    assert!(readiness.contains("is not ready until"), "{readiness}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_hold_refuses_the_drill_and_ctrl_c_stops_it() {
    let cluster = start("drill-stop", 2);
    let configured = configuration(&cluster);

    cluster.must("node1", "resource hold www --for 10m --reason backup");
    assert_eq!(drill(&cluster, "node2", ""), ("107".to_owned(), Value::Null));
    cluster.must("node1", "resource release www");

    let interrupt = "python3 -c 'import signal, subprocess, sys
drill = subprocess.Popen([\"systole\", \"drill\", \"--yes\"], stdout=subprocess.PIPE, text=True)
for line in drill.stdout:
    print(line, end=\"\")
    if line.startswith(\"The agents report\"):
        drill.send_signal(signal.SIGINT)
print(\"exit\", drill.wait())'";
    let said = cluster.sh("node2", interrupt).unwrap();
    assert!(said.contains("interrupted: root cancelled it") && said.contains("exit 1"), "{said}");
    assert_as_before(&cluster, &configured);
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_is_measured_by_commits_that_are_removed_afterwards() {
    let mut db = Database::start(Database::lab("drill-database", 3), "").unwrap();
    let primary = db.wait_redundant();
    db.start_writers(1, Duration::from_millis(50)).unwrap();
    let other = db.another(&[&primary]).to_owned();

    let (status, report) = drill(&db, &other, &format!("--hard --node {primary} --force"));
    assert_eq!(status, "0");
    for step in steps(&report) {
        let client = &step["clients"][0];
        assert!(client["commits"].as_u64() > Some(5) && client["lost_commits"] == 0, "{step}");
    }

    assert_eq!(db.wait_redundant(), primary);
    db.wait("the database is proven", || {
        let check = db.sh(&primary, "systole check; true").unwrap();
        check.contains("within the last day: pg-address and pg-clone")
    });
    assert_eq!(db.must_sql(&primary, "select count(*) from pg_largeobject_metadata").trim(), "0");
    assert!(db.lost(&primary).unwrap().is_empty());
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_that_clients_cannot_reach_is_moved_back_and_cleaned_up() {
    let db = Database::start(Database::lab("drill-unreachable", 2), "").unwrap();
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]).to_owned();
    let firewall = "nft add table inet site; nft add chain inet site in '{ type filter hook input priority 0; }'; \
        nft add rule inet site in iifname != lo ip daddr 10.77.0.100 drop";
    db.must_sh(&standby, firewall);

    let (status, report) = drill(&db, &primary, "--force");
    let first = &steps(&report)[0];
    assert_eq!((&*status, &first["verdict"]), ("1", &"failed".into()), "{first}");
    assert!(first["reason"].as_str().unwrap().contains("check the firewall"), "{first}");

    assert_eq!(first["aftermath"], format!("pg is back on {primary}"));
    assert_eq!(db.must_sql(&primary, "select count(*) from pg_largeobject_metadata").trim(), "0");
}
