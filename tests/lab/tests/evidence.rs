//! A promise rests on evidence from the standby, and new resources are tried on the nodes first.

use std::time::Duration;

use serde_json::Value;
use tests_lab::Cluster;

/// A start needs `/run/RESOURCE.conf`. With `/run/RESOURCE.broken`, every action fails. With
/// `/run/RESOURCE.dies`, it ends 4 s after each start. The agent has no validation.
const AGENT: &str = r#"#!/bin/sh
file=/run/$OCF_RESOURCE_INSTANCE
if [ "$1" != meta-data ] && [ -e "$file.broken" ]; then echo "ocf-exit-reason:the card is on fire" >&2; exit 1; fi
case $1 in
meta-data) echo '<resource-agent name="own"><parameters><parameter name="port"><content type="string"/></parameter></parameters></resource-agent>' ;;
start) [ -e "$file.conf" ] || { echo "ocf-exit-reason:no $file.conf" >&2; exit 1; }; touch "$file.state" ;;
stop) rm -f "$file.state" ;;
monitor) [ -e "$file.state" ] && ! { [ -e "$file.dies" ] && [ $(($(date +%s) - $(stat -c %Y "$file.state"))) -ge 4 ]; } || exit 7 ;;
esac
"#;

/// The forecast for a service in the output of `check --json`.
pub(crate) fn cell_for_switched_off<'a>(check: &'a Value, node: &str, service: &str) -> &'a Value {
    let has = |list: &Value, wanted: &str| list.as_array().unwrap().iter().any(|one| one == wanted);
    let all = |name: &str| check["forecast"][name].as_array().unwrap().iter();

    let row = all("rows").find(|row| row["failure"] == "switched-off" && has(&row["nodes"], node));
    let column = all("columns").position(|column| has(&column["services"], service));
    &row.unwrap()["cells"][column.unwrap()]
}

/// A node's state for a resource in the output of `readiness --json`.
pub(crate) fn node_state<'a>(readiness: &'a Value, resource: &str, node: &str) -> &'a Value {
    let named = |list: &'a Value, key: &str, name: &str| {
        list.as_array().unwrap().iter().find(|one| one[key] == name).unwrap()
    };
    named(&named(&readiness["resources"], "id", resource)["nodes"], "name", node)
}

fn pair(name: &str) -> Cluster {
    let cluster = Cluster::start(name, 2);
    cluster.make_fence_devices();
    let install = format!(
        "set -e; d=/usr/lib/ocf/resource.d; cp -a $d /run/agents; mkdir /run/agents/site\n\
         cat >/run/agents/site/own <<'END'\n{AGENT}END\nchmod +x /run/agents/site/own; mount --bind /run/agents $d"
    );
    for node in cluster.nodes() {
        cluster.sh(node, &install).unwrap();
    }
    cluster
}

/// The output of a verb, whatever its exit status.
fn said(cluster: &Cluster, words: &str) -> String {
    cluster.sh("node1", &format!("systole {words} 2>&1 || true")).unwrap()
}

#[track_caller]
fn wait_for_forecast(cluster: &Cluster, service: &str, outcome: &str, evidence: Option<&str>) {
    cluster.wait(
        &format!("{service} is forecast as {outcome}, with the evidence {evidence:?}"),
        || {
            let check: Value =
                serde_json::from_str(&said(cluster, "check --recheck --json")).unwrap();
            let cell = cell_for_switched_off(&check, "node1", service);
            cell["outcome"] == outcome && cell["evidence"].as_str() == evidence
        },
    );
}

fn start_on_first(cluster: &Cluster, id: &str, definition: &str) {
    cluster.must("node1", &format!("resource create {id} {definition} --disabled"));
    cluster.must("node1", &format!("constraint location {id} prefers node1=100"));
    cluster.must("node1", &format!("resource enable {id} --wait=120"));
}

/// Has the standby try to start `app`, and brings it back.
fn try_on_second(cluster: &Cluster) {
    said(cluster, "resource move app node2 --wait=60");
    cluster.must("node1", "resource clear app");
    cluster.settle();
}

#[test]
#[ignore = "needs root and packages"]
fn starts_and_their_failures_outlast_cleanups_and_restarts() {
    let cluster = pair("evidence");
    cluster.sh("node1", "touch /run/app.conf").unwrap();
    start_on_first(&cluster, "app", "ocf:site:own port=80");
    wait_for_forecast(&cluster, "app", "unknown", None);
    assert!(said(&cluster, "check").contains("so run 'systole drill'"));
    cluster.must("node1", "readiness");

    try_on_second(&cluster);
    cluster.must("node1", "resource cleanup app");
    cluster.must("node2", "cluster stop");
    let refusal = cluster.must_fail("node1", "resource cleanup app --node node2 --repaired");
    assert!(refusal.contains("node2 is offline"), "{refusal}");
    cluster.start_daemon("node2");
    cluster.wait_formed();
    let failure = "failed to start on node2 (no /run/app.conf)";
    cluster.wait("the failed start is remembered", || said(&cluster, "check").contains(failure));
    assert!(
        said(&cluster, "resource move app node2 --dry-run").contains("it failed to start there")
    );

    cluster.sh("node2", "touch /run/app.conf").unwrap();
    cluster.must("node1", "resource cleanup app --node node2 --repaired");
    cluster.wait("the failure is forgotten", || !said(&cluster, "check").contains(failure));

    cluster.must("node1", "resource move app node2 --wait=60");
    cluster.wait("a monitor has confirmed the start", || {
        let output = cluster.sh("node1", "systole readiness --json 2>/dev/null || true").unwrap();
        let readiness = serde_json::from_str(&output).unwrap();
        node_state(&readiness, "app", "node2")["evidence"] == "started"
    });
    cluster.must("node1", "resource clear app");
    cluster.must("node1", "resource cleanup --all");
    cluster.settle();
    wait_for_forecast(&cluster, "app", "recovered", Some("started"));

    // The proof was for another definition.
    cluster.must("node1", "resource update app port=81 --wait=60");
    wait_for_forecast(&cluster, "app", "unknown", None);
}

#[test]
#[ignore = "needs root and packages"]
fn a_service_that_dies_after_its_start_fails_the_drill_and_stays_on_record() {
    let cluster = pair("early-death");
    for node in cluster.nodes() {
        cluster.sh(node, "touch /run/app.conf /run/other.conf").unwrap();
    }
    cluster.sh("node2", "touch /run/app.dies").unwrap();
    start_on_first(&cluster, "app", "ocf:site:own");
    start_on_first(&cluster, "other", "ocf:site:own");
    let drill = |service: &str| {
        let words = ["systole", "drill", "--yes", "--service", service];
        cluster.exec("node1", &words, Duration::from_secs(200)).unwrap()
    };

    assert!(!drill("app").success());
    let passed = drill("other");
    assert!(passed.success(), "{}{}", passed.stdout, passed.stderr);
    assert!(passed.stdout.contains("Not yet cleared: app failed"), "{}", passed.stdout);

    wait_for_forecast(&cluster, "app", "unknown", None);
    wait_for_forecast(&cluster, "other", "recovered", Some("started"));
    assert!(said(&cluster, "check").contains("failed soon after its start on node2"));

    cluster.must("node2", "cluster stop");
    cluster.wait_says("node1", "quorum status", "1 of 2 votes");
    assert!(said(&cluster, "drill report").contains("Not yet cleared: app failed"));
}

#[test]
#[ignore = "needs root and packages"]
fn the_apache_of_clusters_from_scratch_gets_a_forecast() {
    let cluster = pair("apache-forecast");
    let own_files =
        "mkdir /run/www; echo '<html></html>' >/run/www/index.html; cat >/run/httpd.conf <<'END'
ServerRoot /usr/lib/apache2
ServerName localhost
PidFile /run/httpd.pid
DefaultRuntimeDir /run
ErrorLog /run/httpd.log
LoadModule mpm_event_module modules/mod_mpm_event.so
LoadModule authz_core_module modules/mod_authz_core.so
LoadModule status_module modules/mod_status.so
User www-data
Group www-data
Listen 80
DocumentRoot /run/www
<Location /server-status>
SetHandler server-status
</Location>
END";
    for node in cluster.nodes() {
        cluster.sh(node, own_files).unwrap();
    }
    let address = "ocf:heartbeat:IPaddr2 ip=10.77.0.120 cidr_netmask=32 op monitor interval=30s";
    start_on_first(&cluster, "ClusterIP", address);
    let apache = "ocf:heartbeat:apache configfile=/run/httpd.conf \
        statusurl=http://127.0.0.1/server-status op monitor interval=1min";
    cluster.must("node1", &format!("resource create WebSite {apache} --disabled"));
    cluster.must("node1", "constraint colocation add WebSite with ClusterIP INFINITY");
    cluster.must("node1", "constraint order ClusterIP then WebSite");
    cluster.must("node1", "resource enable WebSite --wait=120");
    wait_for_forecast(&cluster, "WebSite", "recovered", Some("checked"));

    cluster.sh("node2", "echo Nonsense >>/run/httpd.conf").unwrap();
    wait_for_forecast(&cluster, "WebSite", "stays-down", None);
    assert!(said(&cluster, "check").contains("Nonsense"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_new_resource_is_tried_on_all_nodes_first() {
    let cluster = pair("trial");
    cluster.sh("node2", "touch /run/app.broken").unwrap();
    cluster.sh("node1", "echo 'primitive app ocf:site:own' >/run/app.crm").unwrap();
    for words in ["resource create app ocf:site:own", "import /run/app.crm --yes"] {
        let refusal = cluster.must_fail("node1", words);
        assert!(refusal.contains("its probe fails on node2: the card is on fire"), "{refusal}");
    }
    assert!(!cluster.must("node1", "config show").contains("primitive app"));

    cluster.sh("node2", "ip route add 192.0.2.0/24 via 10.77.0.201").unwrap();
    let refusal = cluster.must_fail("node1", "resource create vip ocf:systole:vip ip=10.77.0.201");
    assert!(refusal.contains("on node2, 10.77.0.201 is a gateway"), "{refusal}");

    let own_table = "set -e; echo '/dev/sdz /srv/files ext4 defaults 0 0' >/run/fstab; touch /etc/fstab; \
        mount --bind /run/fstab /etc/fstab";
    cluster.sh("node2", own_table).unwrap();
    let mount =
        "ocf:heartbeat:Filesystem device=/dev/sdz directory=/srv/files fstype=ext4 --disabled";
    let finding = "on node2, /etc/fstab mounts /dev/sdz";
    assert!(said(&cluster, &format!("resource create files {mount}")).contains(finding));
    assert!(said(&cluster, "check").contains(finding));

    cluster.must("node2", "cluster stop");
    let output = said(&cluster, "resource create other ocf:site:own --disabled");
    assert!(output.contains("could not be tried on node2: it is offline"), "{output}");
    assert!(cluster.must("node1", "config show").contains("primitive other"));
}

#[test]
#[ignore = "needs root and packages"]
fn another_agent_and_a_lifted_restriction_of_probes_are_tried_first() {
    let cluster = pair("first-probes");
    cluster.sh("node2", "touch /run/app.broken").unwrap();
    let import = |xml: &str| {
        let command =
            format!("echo '{xml}' >/run/app.xml; systole import /run/app.xml --yes 2>&1; true");
        cluster.sh("node1", &command).unwrap()
    };
    let app = r#"<primitive id="app" class="ocf" provider="site" type="own"/>"#;
    let objection = "its probe fails on node2: the card is on fire";

    cluster
        .sh("node1", "touch /run/app.conf; systole resource create app ocf:systole:dummy --wait")
        .unwrap();
    let refusal = import(app);
    assert!(refusal.contains(objection), "{refusal}");

    cluster.sh("node1", "systole resource delete app && crm_resource --wait").unwrap();
    let ban = r#"<rsc_location id="ban" rsc="app" node="node2" score="-INFINITY" resource-discovery="never"/>"#;
    import(&format!("{app}{ban}"));
    cluster.sh("node1", "crm_resource --wait").unwrap();
    let refusal = cluster.must_fail("node1", "constraint delete ban");
    assert!(refusal.contains(objection), "{refusal}");

    cluster.sh("node2", "rm /run/app.broken").unwrap();
    cluster.sh("node1", "systole constraint delete ban").unwrap();
}
