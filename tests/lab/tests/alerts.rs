//! Alerts, with the sample agents that come with Pacemaker.

use tests_lab::{Cluster, UNPACKED};

const ALERTS: &str = "<alerts><alert id='file' path='/run/alert_file.sh'>\
    <select><select_attributes><attribute id='file-a' name='colour'/></select_attributes>\
    <select_fencing/><select_nodes/><select_resources/></select>\
    <meta_attributes id='file-m'><nvpair id='file-t' name='timestamp-format' value='%s.%03N'/>\
    </meta_attributes><recipient id='file-r' value='/run/alerts.log'/></alert>\
    <alert id='mail' path='/run/alert_smtp.sh'><select><select_resources/></select>\
    <recipient id='mail-r' value='admin@example.org'/></alert>\
    <alert id='trap' path='/run/alert_snmp.sh'><select><select_resources/></select>\
    <instance_attributes id='trap-i'><nvpair id='trap-b' name='trap_binary' value='snmptrap'/>\
    <nvpair id='trap-d' name='trap_snmp_persistent_dir' value='/run'/></instance_attributes>\
    <recipient id='trap-r' value='192.0.2.1'/></alert>\
    <alert id='slow' path='/run/slow.sh'><select><select_resources/></select>\
    <meta_attributes id='slow-m'><nvpair id='slow-t' name='timeout' value='1s'/></meta_attributes>\
    </alert><alert id='broken' path='/run/no_such_agent'/></alerts>";

/// An agent that hangs, and mock programs that record what they would send.
const OTHERS: &str = r#"script() { printf '#!/bin/sh\n%s\n' "$2" >"$1"; chmod 755 "$1"; }
script /run/slow.sh 'exec sleep 1000'
script "$HA_SBIN_DIR/sendmail" 'cat >>/run/mails.log'
script "$HA_SBIN_DIR/snmptrap" 'echo "$*" >>/run/traps.log'
"#;

/// The mail agent gets the cluster's name from a tool. Its user may not have access to the build directory.
const TOOL: &str = r#"touch /run/crm_attribute
mount --bind "$(readlink -f "$HA_SBIN_DIR/crm_mon")" /run/crm_attribute
ln -sf /run/crm_attribute "$HA_SBIN_DIR/crm_attribute"
"#;

/// The variables that describe an operation: Pacemaker Administration, "Writing an Alert Agent".
const VARIABLES: [&str; 16] = [
    "kind=resource",
    "node=node",
    "node_sequence=",
    "recipient=admin@example.org",
    "timestamp=",
    "timestamp_epoch=",
    "timestamp_usec=",
    "version=",
    "desc=OK",
    "exec_time=",
    "interval=",
    "rc=0",
    "rsc=web",
    "status=0",
    "target_rc=",
    "task=start",
];

/// Installs the agents on a host, until it is powered off.
fn install(cluster: &Cluster, node: &str) {
    let samples = format!("{UNPACKED}/pacemaker-common/usr/share/pacemaker/alerts");
    let script = format!(
        "set -e; for name in alert_file.sh alert_smtp.sh alert_snmp.sh; do \
         install -m 755 {samples}/$name.sample /run/$name; done; \
         for name in alerts mails traps; do install -m 666 /dev/null /run/$name.log; done\n{OTHERS}\
         {TOOL}"
    );
    cluster.sh(node, &script).unwrap();
}

/// The start of `web` is mailed and sent as a trap, while another agent hangs.
fn start_is_sent(cluster: &Cluster, node: &str) {
    let wait_for = |file: &str, parts: &[String]| {
        cluster.wait(&format!("{file} has {parts:?}"), || {
            let text = cluster.sh(node, &format!("cat {file}")).unwrap();
            parts.iter().all(|part| text.contains(part.as_str()))
        });
    };
    let mut mail = VARIABLES.map(|variable| format!("CRM_alert_{variable}")).to_vec();
    mail.push("To: admin@example.org".to_owned());
    mail.push(format!("lab: Resource operation 'start' for 'web' on '{node}': OK"));
    wait_for("/run/mails.log", &mail);
    let trap = ["-c public 192.0.2.1", "NotificationResource s web", "Operation s start"];
    wait_for("/run/traps.log", &trap.map(str::to_owned));
    let ended = "/run/slow.sh failed for slow: timed out after 1000 ms";
    wait_for("/var/log/pacemaker/pacemaker.log", &[ended.to_owned()]);
}

fn told(cluster: &Cluster, node: &str) -> String {
    cluster.sh(node, "cat /run/alerts.log").unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn an_alert_agent_can_receive_only_events_that_need_an_operator() {
    let cluster = Cluster::start("urgent", 1);
    install(&cluster, "node1");
    cluster.must("node1", "property set stonith-enabled=false");
    let agent = "/run/alert_file.sh meta urgent-only=true recipient /run/alerts.log";
    cluster.must("node1", &format!("alert create file {agent}"));
    let web = "ocf:systole:dummy state=/run/web.state op monitor interval=1s on-fail=block";
    cluster.must("node1", &format!("resource create web {web}"));
    cluster.settle();
    cluster.sh("node1", "rm /run/web.state").unwrap();
    cluster.wait("it is reported", || !told(&cluster, "node1").is_empty());
    // The sample agent logs the environment for an unknown alert kind.
    let log = told(&cluster, "node1");
    assert!(
        log.contains("Unhandled problem alert") && !log.contains("Resource operation"),
        "{log}"
    );
    cluster.wait("the resource is named", || {
        let log = told(&cluster, "node1");
        log.contains("CRM_alert_rsc=web") && log.contains("CRM_alert_desc=blocked by a failure")
    });
    cluster.must("node1", "resource cleanup web");
    cluster.wait("so is its end", || told(&cluster, "node1").contains("no longer blocked"));
}

#[test]
#[ignore = "needs root and packages"]
fn each_node_reports_its_events_to_the_agents() {
    let cluster = Cluster::start("alerts", 3);
    cluster.nodes().iter().for_each(|node| install(&cluster, node));
    cluster.make_fence_devices();
    cluster.sh("node1", &format!("cibadmin --create -o configuration -X \"{ALERTS}\"")).unwrap();

    cluster.must("node1", "resource create web ocf:systole:dummy op monitor interval=5s");
    let start = |node: &str| format!("Resource operation 'start' for 'web' on '{node}': OK");
    let nodes = cluster.nodes().to_vec();
    let mut home = String::new();
    cluster.wait("the node that has started the resource reports it", || {
        let here = nodes.iter().find(|node| told(&cluster, node).contains(&start(node)));
        home = here.cloned().unwrap_or_default();
        here.is_some()
    });
    for other in nodes.iter().filter(|node| **node != home) {
        assert!(!told(&cluster, other).contains("for 'web'"), "only that node does");
    }
    start_is_sent(&cluster, &home);

    cluster.sh("node2", "attrd_updater -n colour -U blue; attrd_updater -n size -U 7").unwrap();
    let attribute = "Attribute 'colour' on node 'node2' was updated to 'blue'";
    let reports = || nodes.iter().filter(|node| told(&cluster, node).contains(attribute)).count();
    cluster.wait("the new value is reported", || reports() == 1);
    assert!(nodes.iter().all(|node| !told(&cluster, node).contains("'size'")));

    let (lost, others) = (&nodes[2], &nodes[..2]);
    cluster.power_off(lost).unwrap();
    let expected = [
        format!("Node '{lost}' is now 'lost'"),
        format!("Fencing Operation reboot of {lost} by "),
        format!("Node '{lost}' is now 'member'"),
    ];
    for node in others {
        cluster.wait(
            &format!("{node} reports the loss, the fence and the return, in order"),
            || {
                let log = told(&cluster, node);
                let places = expected.iter().map(|line| log.find(line.as_str()));
                places.collect::<Option<Vec<_>>>().is_some_and(|places| places.is_sorted())
            },
        );
    }
}
