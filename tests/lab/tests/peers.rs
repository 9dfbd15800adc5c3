//! `crm`, `pcs` and programs that monitor clusters, unmodified, on a running cluster of three
//! nodes. Needs them unpacked.

use std::time::Duration;

use tests_lab::{BMC_PASSWORD, BMC_USER, Cluster, LabBuilder, UNPACKED};

/// The programs start slowly, and some commands wait for the cluster.
const LONG: Duration = Duration::from_secs(180);
/// Loads `pcs` once, and runs each line in a separate process. Stops at the first failure.
const MANY_PCS: &str = r#"
import os, shlex, sys
from pcs import app
for line in sys.argv[1:]:
    print("$", line, flush=True)
    if os.fork() == 0:
        sys.argv = shlex.split(line)
        sys.exit(app.main())
    status = os.waitstatus_to_exitcode(os.wait()[1])
    if status != 0:
        sys.exit(f"exit status {status}: {line}")
"#;

struct Peers {
    cluster: Cluster,
}

impl Peers {
    fn start(name: &str) -> Self {
        Self::in_lab(Cluster::lab(name, 3).peers().unwrap())
    }

    fn in_lab(lab: LabBuilder) -> Self {
        let cluster = Cluster::start_lab(lab.build().expect("a lab (root, openipmi)"));
        cluster.make_fence_devices();
        cluster.settle();
        Self { cluster }
    }

    /// Runs a command on the first node; returns its output and whether it succeeded.
    fn run(&self, line: &str) -> (bool, String) {
        println!("$ {line}");
        let output = self.cluster.exec("node1", &["sh", "-c", line], LONG).unwrap();
        (output.success(), format!("{}{}", output.stdout, output.stderr))
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let (success, text) = self.run(line);
        assert!(success, "{line}: {text}");
        text
    }

    #[track_caller]
    fn all(&self, lines: &[&str]) {
        lines.iter().for_each(|line| drop(self.ok(line)));
    }

    /// Runs all lines in one `crm` process, because its startup takes longer than most commands.
    #[track_caller]
    fn crm(&self, lines: &[&str]) {
        let lines = lines.join("\n");
        self.ok(&format!("cat >/run/lines <<'END'\n{lines}\nEND\ncrm -f /run/lines"));
    }

    /// Runs all lines with one `pcs` startup, which takes longer than most commands.
    #[track_caller]
    fn pcs(&self, lines: &[&str]) {
        let words = [&["/usr/bin/python3", "-Es", "-c", MANY_PCS], lines].concat();
        let output = self.cluster.exec("node1", &words, LONG).unwrap();
        println!("{}", output.stdout);
        assert!(output.success(), "{}{}", output.stdout, output.stderr);
    }

    #[track_caller]
    fn says(&self, line: &str, expected: &str) {
        let text = self.ok(line);
        assert!(text.contains(expected), "{line} does not say {expected:?}: {text}");
    }

    #[track_caller]
    fn refuses(&self, line: &str, reason: &str) {
        let (success, text) = self.run(line);
        assert!(!success && text.contains(reason), "{line}, expected {reason:?}: {text}");
    }

    /// The nodes on which a resource is active.
    fn nodes(&self, id: &str) -> Vec<String> {
        let ask = ["crm_resource", "--locate", "--resource", id];
        let output = self.cluster.exec("node1", &ask, LONG).unwrap();
        let lines = output.stdout.lines();
        let place = lines.filter_map(|line| line.split_once("running on: "));
        place.filter_map(|(_, node)| node.split(' ').next().map(str::to_owned)).collect()
    }

    #[track_caller]
    fn wait_on(&self, id: &str, node: &str) {
        self.cluster.wait(&format!("{id} is on {node}"), || self.nodes(id) == [node]);
    }

    #[track_caller]
    fn wait_stopped(&self, id: &str) {
        self.cluster.wait(&format!("{id} is stopped"), || self.nodes(id).is_empty());
        self.cluster.settle();
    }
}

#[test]
#[ignore = "needs root and packages"]
fn crm_works() {
    let peers = Peers::in_lab(Cluster::lab("crm", 3).peers_with_systemd().unwrap());
    peers.says("crm status", "Online: [ node1 node2 node3 ]");
    peers.all(&[
        "crm configure property no-quorum-policy=stop",
        "crm configure primitive p1 ocf:heartbeat:Dummy op monitor interval=10s timeout=20s",
    ]);
    peers.crm(&[
        "configure rsc_defaults resource-stickiness=10",
        "configure op_defaults timeout=30s",
        "configure primitive p2 ocf:heartbeat:Dummy",
        "configure primitive p3 ocf:systole:dummy",
        "configure primitive p4 ocf:systole:dummy",
        "configure primitive p5 ocf:heartbeat:Dummy",
        "configure primitive s1 ocf:systole:stateful op monitor interval=10s role=Promoted \
         op monitor interval=11s role=Unpromoted",
        "configure clone ms1 s1 meta promotable=true promoted-max=1 clone-max=2",
        "configure clone c4 p4",
        "configure group g1 p1 p2",
        "configure location l1 g1 100: node2",
        "configure location l2 p3 rule -inf: '#uname' eq node3",
        "configure colocation col1 inf: p3 g1",
        "configure order o1 Mandatory: g1 p3",
        "configure verify",
    ]);
    peers.wait_on("p1", "node2");
    peers.wait_on("p3", "node2");
    peers.says("crm configure show", "colocation col1 inf: p3 g1");
    // The whole output of `crm configure show` is imported without affecting the resources.
    let import = "crm configure show >/run/shown.crm && systole import /run/shown.crm --yes";
    let said = peers.ok(import);
    assert!(said.contains("No resource will be moved"), "{said}");
    assert!(!said.contains("skipped") && !said.contains("ignored"), "{said}");
    peers.refuses("crm configure location l9 nothing 100: node2", "nothing");

    for node in peers.cluster.nodes() {
        peers.cluster.sh(node, "crm corosync set totem.token 4500").unwrap();
    }
    peers.ok("crm corosync reload");
    peers.says("corosync-cmapctl -g totem.token", "= 4500");

    // Updated and replaced by files; a promotable clone in the old notation.
    peers.all(&[
        "crm configure save /run/saved.crm",
        "sed -i 's/100: node2/101: node2/' /run/saved.crm",
        "crm configure load update /run/saved.crm",
    ]);
    peers.says("crm configure show l1", "101: node2");
    peers.all(&["crm resource stop p5"]);
    peers.wait_stopped("p5");
    peers.all(&["crm configure delete p5"]);
    // crmsh 5 no longer has the command `ms`.
    if peers.ok("crm --version").contains("crm 4.") {
        peers.all(&[
            "printf '%s\\n' 'schema pacemaker-3.10' 'primitive s2 ocf:systole:stateful' 'ms \
         ms2 s2 meta master-max=1' commit | crm configure",
        ]);
        peers.says("cibadmin -Q --xpath //master", "ms2");
        peers.all(&["crm configure upgrade force"]);
        peers.says("crm configure show ms2", "promotable=true");
    }
    peers.ok("crm configure graph dot /run/graph.dot && grep -q digraph /run/graph.dot");

    // In a file only: without a container engine the stops fail, and the nodes would be fenced.
    peers.all(&[
        "cibadmin -Q > /run/b.xml",
        "CIB_file=/run/b.xml crm configure bundle b1 docker image=x replicas=2 network \
         ip-range-start=10.77.0.70 control-port=9999 port-mapping port=80 \
         storage storage-mapping source-dir=/srv target-dir=/srv",
        "CIB_file=/run/b.xml crm configure primitive b1r ocf:heartbeat:Dummy",
        "CIB_file=/run/b.xml crm configure primitive unit systemd:dbus",
        "CIB_file=/run/b.xml crm configure verify",
    ]);
    // crmsh 5 wraps the lines.
    peers.says(
        "CIB_file=/run/b.xml crm configure show b1 | tr -s '\\\\\\n\\t' ' '",
        "docker image=x replicas=2",
    );
    peers.says("CIB_file=/run/b.xml crm_mon -1 -r", "Container bundle set: b1 [x]");
    peers.all(&["CIB_file=/run/b.xml crm configure delete b1"]);

    let mon = peers.ok("crm_mon -1 --output-as=xml");
    assert_eq!(mon.matches("feature_set=\"3.").count(), 3, "{mon}");

    crm_resources(&peers);
    crm_nodes(&peers);
}

fn crm_resources(peers: &Peers) {
    peers.cluster.settle();
    peers.says("crm resource locate p3", "running on: node2");
    peers.crm(&[
        "resource ban p3 node2 PT10M",
        "resource clear p3",
        "configure delete l1",
        "configure delete l2",
        "configure delete col1",
        "resource move p3 node1 force",
    ]);
    peers.wait_on("p3", "node1");
    peers.crm(&["resource clear p3", "resource ban p3 node1"]);
    peers.cluster.wait("p3 leaves", || !peers.nodes("p3").contains(&"node1".to_owned()));
    peers.crm(&[
        "resource clear p3",
        "resource cleanup p3",
        "resource refresh p3",
        "resource restart p3",
    ]);
    // Once `crm` has changed a resource itself, it no longer sees external changes.
    peers.crm(&[
        "resource promote ms1",
        "resource demote ms1",
        "resource param p3 set fake abc",
        "resource maintenance p3 on",
        "resource maintenance p3 off",
    ]);
    peers.says("crm resource failcount p3 show node1", "name=fail-count-p3 value=0");
    peers.crm(&[
        "resource secret p1 set passwd 'open sesame'",
        "resource secret p1 check passwd",
        "resource secret p1 unstash passwd",
        "resource secret p1 stash passwd",
    ]);
    peers.says("crm resource secret p1 show passwd", "open sesame");
    peers.says("crm resource param p1 show passwd", "lrm://");
    peers.crm(&[
        "resource secret p1 delete passwd",
        "resource failcount p3 delete node1",
        "resource stop p3",
    ]);
    peers.wait_stopped("p3");
    peers.all(&["crm resource start p3"]);
    peers.cluster.wait("p3 runs", || !peers.nodes("p3").is_empty());
}

fn crm_nodes(peers: &Peers) {
    peers.all(&["crm node standby node2"]);
    let elsewhere = || peers.nodes("p1").first().is_some_and(|node| node != "node2");
    peers.cluster.wait("p1 leaves the node", elsewhere);
    peers.crm(&[
        "node online node2",
        "node maintenance node3",
        "node ready node3",
        "node attribute node1 set size 4096",
    ]);
    peers.says("crm node attribute node1 show size", "value=4096");
    peers.all(&["crm node attribute node1 delete size"]);
}

#[test]
#[ignore = "needs root and packages"]
fn pcs_creates_an_address_and_moves_it() {
    let peers = Peers::start("pcs-address");
    let cluster = &peers.cluster;
    let watch = cluster.watch("10.77.0.100".parse().unwrap());

    peers.pcs(&["pcs resource create vip ocf:heartbeat:IPaddr2 ip=10.77.0.100 --wait=60"]);
    let old = cluster.wait_owner(&watch, None);

    peers.pcs(&[&format!("pcs node standby {old} --wait=60")]);
    let new = cluster.wait_owner(&watch, Some(&old));
    peers.says("pcs resource status", &format!("Started {new}"));
    assert_eq!(cluster.owners(&watch), [old, new]);
}

#[test]
#[ignore = "needs root and packages"]
fn pcs_works() {
    let peers = Peers::start("pcs");
    peers.says("pcs status", "Online: [ node1 node2 node3 ]");
    peers.says(
        "pcs resource create q1 ocf:systole:dummy op monitor interval=10s --wait=30",
        "is running on node",
    );
    peers.pcs(&[
        "pcs resource create q2 ocf:heartbeat:Dummy --wait=30",
        "pcs resource create q3 ocf:heartbeat:Dummy clone",
        "pcs resource create q4 ocf:systole:stateful promotable promoted-max=1",
        "pcs resource meta q1 resource-stickiness=7",
        "pcs resource defaults update resource-stickiness=1",
        "pcs resource disable q1 --wait=30",
        "pcs resource enable q1 --wait=30",
        "pcs constraint location q1 prefers node1=50",
        "pcs constraint location q1 avoids node2=10",
        "pcs constraint location q1 rule score=5 '#uname' eq node1",
        "pcs constraint order q1 then q3-clone",
        "pcs constraint colocation add q2 with q1 50",
        "pcs constraint config --full",
        "pcs constraint delete colocation-q2-q1-50",
    ]);
    peers.refuses("pcs resource create q7 ocf:heartbeat:Nothing", "not installed");
    peers.refuses("pcs resource create q6 ocf:heartbeat:IPaddr2", "'ip' is missing");

    // The constraint for the move is removed afterwards.
    peers.wait_on("q1", "node1");
    peers.cluster.settle();
    peers.pcs(&["pcs constraint location remove location-q1-node1-50"]);
    peers.says("pcs resource move q1 node3", "moved");
    peers.wait_on("q1", "node3");
    assert!(!peers.ok("pcs constraint config --full").contains("cli-"));
    peers.pcs(&[
        "pcs resource ban q1 node3 --wait=30",
        "pcs resource clear q1",
        "pcs resource restart q1",
        "pcs resource cleanup q1",
        "pcs resource refresh q1",
        "pcs resource failcount",
    ]);
    pcs_cluster(&peers);
}

fn pcs_cluster(peers: &Peers) {
    peers.ok(&format!(
        "pcs stonith create st1 fence_systole_ipmi ip=10.77.1.1 username={BMC_USER} \
         password={BMC_PASSWORD} cipher=3 pcmk_host_list=node1"
    ));
    peers.refuses("pcs stonith create st3 fence_nothing", "not installed");
    peers.pcs(&[
        "pcs stonith level add 1 node1 fence-node1",
        "pcs stonith level verify",
        "pcs stonith history",
        "pcs stonith delete st1",
        "pcs property set no-quorum-policy=stop",
        "pcs property unset no-quorum-policy",
    ]);
    peers.refuses("pcs property set nonsense=1", "nonsense");
    peers.pcs(&[
        "pcs node attribute node1 a=b",
        "pcs node standby node2 --wait=30",
        "pcs node unstandby node2 --wait=30",
        "pcs node maintenance node3",
        "pcs node unmaintenance node3",
        "pcs status --full",
        "pcs quorum status",
        "pcs cluster verify --full",
        "pcs cluster cib /run/old.xml",
        "pcs cluster cib /run/new.xml",
        "pcs -f /run/new.xml resource create x1 ocf:heartbeat:Dummy",
        "pcs cluster cib-push /run/new.xml diff-against=/run/old.xml",
    ]);
    let edit = "sed -i 's/version: 2/&\\n token: 4000/' /etc/corosync/corosync.conf";
    peers.cluster.nodes().iter().for_each(|node| drop(peers.cluster.sh(node, edit).unwrap()));
    peers.says("pcs cluster reload corosync", "Corosync reloaded");
    peers.says("corosync-cmapctl -g totem.token", "= 4000");
    peers.says("pcs resource config x1", "ocf");
    peers.says("pcs property config --all", "no-quorum-policy");
    peers.pcs(&[
        "pcs tag create t1 q1 q2",
        "pcs tag update t1 remove q2",
        "pcs tag delete t1",
        "pcs acl role create rd read xpath /cib",
        "pcs acl user create bob rd",
        "pcs acl role create wr write id q1",
        "pcs acl permission add wr deny xpath /cib/status",
        "pcs acl group create operators wr",
        "pcs acl role assign wr bob",
        "pcs acl config",
        "pcs acl role unassign wr bob",
        "pcs acl role delete wr",
        "pcs acl group delete operators",
        "pcs acl enable",
        "pcs acl disable",
        // In a file only: without a container engine the stops fail, and the nodes would be fenced.
        "pcs cluster cib /run/b.xml",
        "pcs -f /run/b.xml resource bundle create b1 container docker image=x replicas=2 network \
         control-port=9999 ip-range-start=10.77.0.70 port-map port=80 --disabled",
        "pcs -f /run/b.xml resource create b1r ocf:heartbeat:Dummy bundle b1",
        "pcs -f /run/b.xml resource bundle update b1 container replicas=3",
        "pcs -f /run/b.xml resource config b1",
        "pcs -f /run/b.xml resource delete b1",
        "pcs -f /run/b.xml resource create unit systemd:dbus",
        "pcs alert create path=/bin/true id=al1",
        "pcs alert recipient add al1 value=/run/x",
        "pcs alert delete al1",
        "pcs config",
    ]);
}

/// Writes a node's console to a log file in the journal's format.
fn keep_log(cluster: &Cluster, node: &str) {
    let file = cluster.directory(node).unwrap().join("console.log");
    let console = std::fs::read_to_string(file).unwrap();
    let timed = console.lines().filter(|line| line.starts_with("20"));
    let lines = timed.map(|line| {
        let second = line.get(..19).unwrap();
        format!("{second}+0000 {node} systole[1]: {line}\n")
    });
    let path = "/var/log/pacemaker/pacemaker.log";
    let text: String = lines.collect();
    cluster
        .sh(node, &format!("mkdir -p /var/log/pacemaker; cat > {path} <<'END'\n{text}END"))
        .unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn crm_reads_the_history() {
    let peers = Peers::start("crmhist");
    peers.all(&["crm configure primitive p1 ocf:systole:dummy", "crm resource locate p1"]);
    peers.cluster.settle();
    peers.all(&["crm resource stop p1"]);
    peers.wait_stopped("p1");
    let status = peers.cluster.json("node1", "cluster status").unwrap();
    let dc = status["dc"].as_str().unwrap().to_owned();
    keep_log(&peers.cluster, &dc);
    let run = |verb: &str| {
        let line = format!("crm -H /run/report.tar.bz2 history {verb}");
        let output = peers.cluster.exec(&dc, &["sh", "-c", &line], LONG).unwrap();
        let text = format!("{}{}", output.stdout, output.stderr);
        println!("{dc}$ {line}\n{text}");
        text
    };
    let report = ["sh", "-c", "crm report -S /run/report"];
    let report = peers.cluster.exec(&dc, &report, LONG).unwrap();
    assert!(report.success(), "{}", report.stderr);
    assert!(run("info").contains("Resources: fence-node1 fence-node2 fence-node3 p1"));
    assert!(run("transitions").contains("pe-input-1"));
    assert!(run("peinputs v").contains("cibadmin"));
    let again = run("transition 0 nograph");
    assert!(again.contains("Stop       p1"), "{again}");
    assert!(again.contains("Complete"), "{again}");
    assert!(run("transition log").contains("Calculated transition"));
    assert!(run("show 0").contains("target-role=Stopped"));
    assert!(run("diff -1 0").contains("target-role"));
    let of_it = run("resource p1");
    assert!(of_it.contains("p1_start_0 on ") && of_it.contains("p1_stop_0 on "), "{of_it}");
    // A node is lost and fenced.
    let lost = peers.cluster.another(&["node1", &dc]).to_owned();
    peers.cluster.power_off(&lost).unwrap();
    peers.cluster.wait_formed();
    peers.cluster.settle();
    // `pcs` shows that as well.
    peers.says("pcs status --full", &format!("reboot of {lost} successful"));
    keep_log(&peers.cluster, &dc);
    let report = ["sh", "-c", "crm report -S /run/report2"];
    assert!(peers.cluster.exec(&dc, &report, LONG).unwrap().success());
    for verb in [format!("node {lost}"), "events".to_owned()] {
        let line = format!("crm -H /run/report2.tar.bz2 history {verb}");
        let output = peers.cluster.exec(&dc, &["sh", "-c", &line], LONG).unwrap();
        println!("{dc}$ {line}\n{}{}", output.stdout, output.stderr);
        assert!(output.stdout.contains(&format!("Node {lost} will be fenced")));
        assert!(output.stdout.contains(&format!("lost: {lost} left the membership")));
    }
}

#[test]
#[ignore = "needs root and packages"]
fn programs_for_monitoring_read_the_tools() {
    let peers = Peers::start("exporter");
    peers.crm(&[
        "configure primitive r ocf:heartbeat:Dummy op monitor interval=5s",
        "configure primitive idle ocf:heartbeat:Dummy meta target-role=Stopped",
        "configure location l r 100: node2",
    ]);
    peers.wait_on("r", "node2");
    // A resource has a location as soon as its start begins, so wait for the start to finish.
    peers.cluster.settle();
    let exporter = format!("{UNPACKED}/prometheus-hacluster-exporter/usr/bin/ha_cluster_exporter");
    peers.ok(&format!("{exporter} >/run/exporter.log 2>&1 &"));
    let fetch = "/usr/bin/python3 -c 'import urllib.request as r; \
                 print(r.urlopen(\"http://127.0.0.1:9664/metrics\").read().decode())'";
    let metrics = std::cell::OnceCell::new();
    peers.cluster.wait("the exporter answers", || {
        let (success, text) = peers.run(fetch);
        success && metrics.set(text).is_ok()
    });
    let metrics = metrics.into_inner().unwrap();
    let log = peers.ok("cat /run/exporter.log");
    for metric in [
        r#"ha_cluster_scrape_success{collector="corosync"} 1"#,
        r#"ha_cluster_scrape_success{collector="pacemaker"} 1"#,
        "ha_cluster_corosync_quorate 1",
        r#"ha_cluster_corosync_quorum_votes{type="expected_votes"} 3"#,
        r#"ha_cluster_corosync_member_votes{local="true",node="node1",node_id="1"} 1"#,
        "ha_cluster_corosync_ring_errors 0",
        r#"ha_cluster_pacemaker_nodes{node="node3",status="online",type="member"} 1"#,
        "ha_cluster_pacemaker_stonith_enabled 1",
        r#"constraint="l",node="node2",resource="r",role=""} 100"#,
        r#"node="node2",resource="r",role="started",status="active"} 1"#,
        r#"resource="idle",role="stopped",status="active"} 0"#,
    ] {
        assert!(metrics.contains(metric), "{metric} is missing: {metrics}\n{log}");
    }
    performance_co_pilot_reads_the_tools(&peers);
}

/// Runs the cluster plug-in of Performance Co-Pilot on these metrics, without its daemon.
const PCP: &str = r#"cd $UNPACKED/pcp/usr/lib/pcp/pmdas/hacluster
export LD_LIBRARY_PATH=$UNPACKED/libpcp3/usr/lib:$UNPACKED/libpcp-pmda3/usr/lib
export PCP_CONF=$UNPACKED/pcp-conf/etc/pcp.conf PCP_BINADM_DIR=$UNPACKED/pcp/usr/lib/pcp/bin
grep -v stdpmid root >/run/names
$UNPACKED/pcp/usr/bin/pminfo -f -L -K clear -K add,155,$PWD/pmda_hacluster.so,hacluster_init \
    -n /run/names"#;

/// The plug-in parses the attributes of `crm_mon -X` by position.
fn performance_co_pilot_reads_the_tools(peers: &Peers) {
    for (metric, expected) in [
        ("pacemaker.nodes.status.online", r#""node3"] value 1"#),
        ("pacemaker.resources.role", r#""r:node2"] value "Started""#),
        ("pacemaker.resources.status.active", r#""r:node2"] value 1"#),
        ("corosync.quorate", "value 1"),
        ("corosync.quorum_votes.total_votes", "value 3"),
        ("corosync.member_votes.votes", r#""node2"] value 1"#),
    ] {
        peers.says(&format!("{PCP} ha_cluster.{metric}"), expected);
    }
}
