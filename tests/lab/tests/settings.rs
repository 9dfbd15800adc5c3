//! No setting is silently ignored, and logs go to the configured destination.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tests_lab::{Bmc, Cluster, Lab};

/// The ring logs to its own file, and has a setting without effect.
const BOOT: &str = r"
sed -i -e 's|to_stderr: yes|&\n    to_logfile: yes\n    logfile: /var/log/pacemaker/ring.log|' \
    -e 's|^totem {|&\n    threads: 2|' /etc/corosync/corosync.conf
exec systole daemon";

/// An agent that writes to stderr, including its password. Its stop waits for a file.
const AGENT: &str = r#"#!/bin/sh
case $1 in
meta-data)
    echo '<resource-agent name="noisy"><parameters><parameter name="passwd"><content type="string"/>'
    echo '</parameter></parameters><actions><action name="start"/><action name="stop"/>'
    echo '<action name="monitor"/></actions></resource-agent>'
    ;;
start)
    echo "line 7: foo: not found, with $OCF_RESKEY_passwd" >&2
    exit 1
    ;;
stop) until test -e /run/may-stop; do sleep 0.2; done ;;
monitor) exit 7 ;;
esac
"#;

const LOG: &str = "/var/log/pacemaker/pacemaker.log";

fn cluster() -> Cluster {
    let agent = Path::new(env!("CARGO_TARGET_TMPDIR")).join("noisy");
    std::fs::write(&agent, AGENT).unwrap();
    std::fs::set_permissions(&agent, std::fs::Permissions::from_mode(0o755)).unwrap();
    let lab = Lab::cluster("settings", 1)
        .command(["sh", "-c", BOOT])
        .bmc(Bmc::None)
        .link("/usr/lib/ocf/resource.d/systole/noisy", &agent);
    Cluster::start_lab(lab.build().unwrap())
}

#[test]
#[ignore = "needs root and packages"]
fn ineffective_settings_are_reported_and_logs_use_the_usual_paths() {
    let cluster = cluster();
    let run = |command: &str| cluster.sh("node1", command).unwrap();

    // Settings without effect.
    cluster.must("node1", "property set stonith-enabled=false");
    let status = cluster.must("node1", "status");
    assert!(status.contains("1 setting has no effect"), "{status}");
    let said = run("crm_attribute --type op_defaults --name record-pending --update false 2>&1");
    assert!(said.contains("warning: record-pending in the operations has no effect"), "{said}");
    let said = run("systole property set cluster-ipc-limit=9 2>&1");
    assert!(said.contains("cluster-ipc-limit in the cluster options has no effect"), "{said}");
    let status = cluster.must("node1", "status");
    assert!(status.contains("3 settings have no effect: see 'systole verify'"), "{status}");
    let found = cluster.must("node1", "cluster verify");
    assert!(found.contains("warning: record-pending in"), "{found}");
    let threads = "totem.threads: has no effect: the ring is single-threaded";
    assert!(found.contains(threads), "{found}");
    let count = format!("grep -c 'record-pending in' {LOG}");
    cluster.wait("the log names it", || cluster.sh("node1", &count).is_ok());
    cluster.must("node1", "property set stonith-timeout=61s");
    assert_eq!(run(&count).trim(), "1", "it is logged once");

    // The ring and the cluster have separate log files, which other users cannot read.
    let log = run("cat /var/log/pacemaker/ring.log");
    assert!(log.contains("view") && log.contains(threads), "{log}");
    assert_eq!(run(&format!("stat -c %a {LOG}")).trim(), "640");

    // Whether memory may be locked depends on the limits of the machine.
    let locked = run("grep VmLck /proc/$(pidof -s systole)/status");
    assert_eq!(locked.contains(" 0 kB"), log.contains("swapping may delay"), "{locked}{log}");

    // Agent stderr is logged.
    cluster.must("node1", "resource create r ocf:systole:noisy passwd=sesame op stop timeout=600s");
    let complaint = "r start: line 7: foo: not found, with \\*\\*\\*";
    cluster.wait("the complaint is logged", || {
        cluster.sh("node1", &format!("grep '{complaint}' {LOG}")).is_ok()
    });
    assert!(cluster.sh("node1", "grep -r sesame /var/log/pacemaker").is_err());

    // A slow operation is logged while it is still running.
    let slow = format!("grep 'stop of r is still running after 5 s; its timeout is 600 s' {LOG}");
    cluster.wait("the stop is logged", || cluster.sh("node1", &slow).is_ok());
    run("touch /run/may-stop");

    // Verbose logging can be enabled temporarily.
    let daemon = "$(pidof -s systole)";
    for (signal, text) in
        [("USR1", "debug logging is enabled until"), ("USR2", "debug logging is disabled")]
    {
        run(&format!("kill -{signal} {daemon}"));
        let find = format!("grep '{text}' {LOG}");
        cluster.wait(text, || cluster.sh("node1", &find).is_ok());
    }

    // Log rotation, and signals that must not terminate the daemon.
    run(&format!(
        "mv {LOG} {LOG}.1; kill -USR1 {daemon}; kill -USR2 {daemon}; kill -TRAP {daemon}"
    ));
    run(&format!("kill -HUP {daemon}"));
    cluster.wait("the log has a new file", || {
        cluster.must("node1", "resource cleanup");
        cluster.sh("node1", &format!("test -s {LOG}")).is_ok()
    });

    // A change of the file takes effect in the running cluster.
    let change = |from: &str, to: &str| {
        run(&format!("sed -i 's|{from}|{to}|' /etc/corosync/corosync.conf"));
        cluster.must("node1", "cluster reload");
    };
    change("ring.log", "new.log");
    change("totem {", "totem {\\n    token: 3100");
    cluster.wait("the ring logs to the new file", || {
        cluster.sh("node1", "grep 'configuration has changed' /var/log/pacemaker/new.log").is_ok()
    });
    change("logging {", "system {\\n    sched_rr: no\\n}\\n&");
    cluster.wait("the log names what needs a restart", || {
        cluster.sh("node1", "grep -r 'system.sched_rr has changed' /var/log/pacemaker").is_ok()
    });
}

/// Uses an older schema, with a default that later schemas store elsewhere. Neither the set with the lower
/// score nor the set that is not active yet applies; both would delay transitions by an hour.
const OLD_CIB: &str = r#"<cib validate-with="pacemaker-2.10" crm_feature_set="3.0.14"
    admin_epoch="0" epoch="5" num_updates="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="cib-bootstrap-options-a" name="stonith-enabled" value="false"/>
        <nvpair id="cib-bootstrap-options-b" name="is-managed-default" value="false"/>
      </cluster_property_set>
      <cluster_property_set id="high" score="2">
        <nvpair id="high-delay" name="transition-delay" value="0s"/>
      </cluster_property_set>
      <cluster_property_set id="low" score="1">
        <nvpair id="low-delay" name="transition-delay" value="1h"/>
      </cluster_property_set>
      <cluster_property_set id="later" score="3">
        <rule id="later-rule" score="0">
          <date_expression id="later-date" operation="gt" start="2999-01-01"/>
        </rule>
        <nvpair id="later-delay" name="transition-delay" value="1h"/>
      </cluster_property_set>
    </crm_config>
    <nodes><node id="172818433" uname="node1"/></nodes>
    <resources>
      <primitive id="unmanaged" class="ocf" provider="systole" type="dummy"/>
      <primitive id="managed" class="ocf" provider="systole" type="dummy">
        <meta_attributes id="managed-meta">
          <nvpair id="managed-is" name="is-managed" value="true"/>
        </meta_attributes>
      </primitive>
    </resources>
    <constraints/>
  </configuration>
  <status/>
</cib>"#;

/// Replaces a text in `corosync.conf` of the first node.
fn configure(lab: &Lab, from: &str, to: &str) {
    let file = lab.disk("node1", Path::new("/etc/corosync/corosync.conf")).unwrap();
    let conf = std::fs::read_to_string(&file).unwrap();
    assert!(conf.contains(from), "{conf}");
    std::fs::write(&file, conf.replace(from, to)).unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn files_of_an_older_installation_keep_their_meaning() {
    let lab = Lab::cluster("older", 1).bmc(Bmc::None);
    let lab = lab.content("/var/lib/pacemaker/cib/cib.xml", OLD_CIB).build().unwrap();
    configure(&lab, "transport: knet", "transport: udpu");
    configure(&lab, "nodeid: 1", "");
    let cluster = Cluster::start_lab(lab);
    let run = |command: &str| cluster.sh("node1", command).unwrap();
    assert_eq!(run("crm_node -i").trim(), "172818433", "its id is its address");
    let runs = |id: &str| run(&format!("crm_resource -W -r {id} 2>&1")).contains("is running on");
    cluster.wait("what is managed runs", || runs("managed"));
    cluster.settle();
    assert!(!runs("unmanaged"));
    let status = cluster.must("node1", "status");
    assert!(!status.contains("no effect"), "{status}");
    assert!(run("cibadmin -Q").contains("validate-with=\"pacemaker-2.10\""));
}

/// Debian maps a host's own name to a loopback address.
#[test]
#[ignore = "needs root and packages"]
fn a_node_reports_that_its_loopback_address_is_unreachable() {
    let lab = Lab::cluster_with("loopback", 2, "    ip_version: ipv4\n").bmc(Bmc::None);
    let cluster = Cluster::of(lab.build().unwrap());
    configure(&cluster, "ring0_addr: 10.77.0.1", "ring0_addr: localhost");
    cluster.power_on("node1").unwrap();
    let warning = "ring0_addr of this node resolves to 127.0.0.1, which other hosts cannot reach";
    let console = cluster.directory("node1").unwrap().join("console.log");
    cluster.wait("it says so", || {
        std::fs::read_to_string(&console).is_ok_and(|text| text.contains(warning))
    });
}
