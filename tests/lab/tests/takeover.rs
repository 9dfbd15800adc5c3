//! From Debian's Pacemaker and Corosync to Systole and back, on the same files and without a
//! restart of any resource. Needs Pacemaker unpacked.

use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Instant;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tests_lab::{BMC_PASSWORD, BMC_USER, Bmc, Cluster, Lab, commands, section, systole};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
const DIRECTORY: &str = "/var/lib/pacemaker/cib";

/// An agent that logs its actions.
pub(crate) const AGENT: &str = r#"#!/bin/sh
id=${OCF_RESOURCE_INSTANCE%%:*}
file=/run/active.$id
note() {
    echo "$1 $id" >>/run/ledger
}
score() {
    [ "$id" != db ] || "${HA_SBIN_DIR:-/usr/sbin}/crm_attribute" --promotion -v 10 -l reboot >/dev/null 2>&1
}
case $1 in
meta-data)
    echo '<?xml version="1.0"?><resource-agent name="ledger" version="1.0"><version>1.1</version>'
    echo '<longdesc lang="en">Keeps a ledger</longdesc><shortdesc lang="en">Ledger</shortdesc>'
    echo '<parameters/><actions>'
    for action in start stop monitor promote demote meta-data; do
        echo "<action name=\"$action\" timeout=\"20s\"/>"
    done
    echo '</actions></resource-agent>'
    ;;
start)
    [ -e "$file" ] || note start
    [ -e "$file" ] || echo started >"$file"
    score
    ;;
stop)
    [ ! -e "$file" ] || note stop
    rm -f "$file"
    ;;
promote)
    note promote
    echo promoted >"$file"
    ;;
demote)
    note demote
    echo started >"$file"
    ;;
monitor)
    [ -e "$file" ] || exit 7
    score
    ! grep -q promoted "$file" || exit 8
    ;;
esac
exit 0
"#;

fn operations(id: &str, promotable: bool) -> String {
    let monitor = |interval: u32, role: &str| {
        format!(
            "<op id=\"{id}-monitor-{interval}\" name=\"monitor\" interval=\"{interval}s\"{role}/>"
        )
    };
    let promoted = if promotable { monitor(3, " role=\"Promoted\"") } else { String::new() };
    format!("<operations>{}{promoted}</operations>", monitor(2, ""))
}

fn ledger(id: &str) -> String {
    format!(
        "<primitive id=\"{id}\" class=\"ocf\" provider=\"lab\" type=\"ledger\">{}</primitive>",
        operations(id, id == "db")
    )
}

fn attributes(element: &str, id: &str, all: &[(&str, &str)]) -> String {
    let pair = |(name, value): &(&str, &str)| {
        format!("<nvpair id=\"{id}-{name}\" name=\"{name}\" value=\"{value}\"/>")
    };
    format!("<{element} id=\"{id}\">{}</{element}>", all.iter().map(pair).collect::<String>())
}

/// A configuration as Pacemaker stores it.
pub(crate) fn cib(cluster: &Cluster) -> String {
    let device = |node: &String| {
        let ip = cluster.bmc_address(node).unwrap().to_string();
        let options = [
            ("ip", ip.as_str()),
            ("username", BMC_USER),
            ("password", BMC_PASSWORD),
            ("cipher", "3"),
            ("pcmk_host_list", node),
        ];
        format!(
            "<primitive id=\"fence-{node}\" class=\"stonith\" type=\"fence_systole_ipmi\">{}\
             </primitive>",
            attributes("instance_attributes", &format!("fence-{node}-options"), &options)
        )
    };
    let devices: String = cluster.nodes().iter().map(device).collect();
    let ip = [("ip", "10.77.0.100"), ("cidr_netmask", "24")];
    let vip = format!(
        "<primitive id=\"vip\" class=\"ocf\" provider=\"heartbeat\" type=\"IPaddr2\">{}{}\
         </primitive>",
        attributes("instance_attributes", "vip-options", &ip),
        operations("vip", false)
    );
    let web = format!("<group id=\"web\">{vip}{}</group>", ledger("app"));
    let all = format!("<clone id=\"all\">{}</clone>", ledger("agent"));
    let promotable = attributes("meta_attributes", "databases-meta", &[("promotable", "true")]);
    let databases = format!("<clone id=\"databases\">{promotable}{}</clone>", ledger("db"));
    let options = attributes("cluster_property_set", "options", &[("dc-deadtime", "4s")]);
    let defaults = attributes("meta_attributes", "defaults", &[("resource-stickiness", "1")]);
    format!(
        "<cib crm_feature_set=\"3.16.1\" validate-with=\"pacemaker-3.9\" admin_epoch=\"0\" \
         epoch=\"1\" num_updates=\"0\"><configuration><crm_config>{options}</crm_config><nodes/>\
         <resources>{devices}{web}{all}{databases}</resources><constraints/>\
         <rsc_defaults>{defaults}</rsc_defaults></configuration><status/></cib>"
    )
}

/// The agents' log on each node.
fn ledgers(cluster: &Cluster) -> Vec<String> {
    cluster.nodes().iter().map(|node| cluster.sh(node, "cat /run/ledger").unwrap()).collect()
}

fn count(ledgers: &[String], line: &str) -> usize {
    ledgers.iter().flat_map(|text| text.lines()).filter(|known| *known == line).count()
}

/// Asserts that Systole would have made the same plans as Pacemaker, without disturbing Pacemaker.
fn assert_same_plans(cluster: &Cluster) {
    let has_planned =
        |node: &&String| cluster.sh(node, "ls /var/lib/pacemaker/pengine/pe-*.bz2").is_ok();
    let dc = cluster.nodes().iter().find(has_planned).expect("Pacemaker saves its inputs");
    let files = || cluster.sh(dc, &format!("find {DIRECTORY} -printf '%p %T@\\n'")).unwrap();
    let before = files();
    // The differences are in the output, which is lost if the command fails.
    let compare = format!("{} compare --json || true", systole().display());
    let said = cluster.in_pacemaker(dc, &compare).unwrap();
    let summary: Value = serde_json::from_str(said.lines().next_back().unwrap()).unwrap();
    assert!(summary["same"].as_u64() > Some(0), "{said}");
    assert_eq!((&summary["different"], &summary["failed"]), (&json!(0), &json!(0)), "{said}");
    assert_eq!(files(), before);
}

/// Three hosts that are on, with Pacemaker's files and no daemon.
fn hosts_with_cib(name: &str) -> Cluster {
    let agent = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("ledger-{name}"));
    std::fs::write(&agent, AGENT).unwrap();
    std::fs::set_permissions(&agent, std::fs::Permissions::from_mode(0o755)).unwrap();
    let lab = Lab::cluster(name, 3).command(["sleep", "infinity"]).bmc(Bmc::IpmiSim);
    let lab = lab.pacemaker().unwrap().link("/usr/lib/ocf/resource.d/lab/ledger", &agent);
    let cluster = Cluster::of(lab.persistent("/usr/lib/ocf/resource.d/lab").build().unwrap());
    let cib = cib(&cluster);
    cluster.power_on_nodes().unwrap();
    for node in cluster.nodes() {
        let file = format!("{DIRECTORY}/cib.xml");
        let install = "install -o hacluster -g haclient -m 600 /dev/stdin";
        let directory = format!("install -d -o hacluster -g haclient -m 750 {DIRECTORY}");
        cluster.sh(node, &format!("{directory} && {install} {file} <<'END'\n{cib}\nEND")).unwrap();
    }
    cluster
}

#[test]
#[ignore = "needs root and packages"]
fn systole_takes_over_from_pacemaker_and_gives_back_without_a_restart() {
    let cluster = hosts_with_cib("takeover");
    let pacemaker = |line: &str| cluster.in_pacemaker("node1", line).unwrap();
    let since = Instant::now();

    cluster.start_pacemaker();
    cluster.wait("Pacemaker has started everything", || {
        pacemaker("crm_resource --wait");
        count(&ledgers(&cluster), "promote db") == 1
    });
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    let before = ledgers(&cluster);
    assert_eq!(["start app", "start agent", "start db"].map(|l| count(&before, l)), [1, 3, 3]);
    assert_same_plans(&cluster);
    pacemaker("crm_attribute -n maintenance-mode -v true && crm_resource --wait");
    cluster.stop_pacemaker();

    for node in cluster.nodes() {
        let daemon = "exec systole daemon >>/proc/1/fd/1 2>&1";
        cluster.spawn(node, &["sh", "-c", daemon]).unwrap();
    }
    cluster.wait_formed();
    cluster.settle();
    cluster.must("node1", "property set maintenance-mode=false");
    cluster.settle();
    assert_eq!(ledgers(&cluster), before, "nothing was restarted\n{}", cluster.consoles());

    // Systole now manages the cluster.
    cluster.must("node2", "resource create later ocf:lab:ledger op monitor interval=2s");
    cluster.settle();
    let before = ledgers(&cluster);
    assert_eq!(count(&before, "start later"), 1);
    cluster.must("node1", "property set maintenance-mode=true");
    cluster.settle();
    for node in cluster.nodes() {
        cluster.must(node, "cluster stop --force");
    }
    cluster.wait_ended("systole daemon");

    cluster.start_pacemaker();
    pacemaker("crm_resource --wait");
    pacemaker("crm_attribute -n maintenance-mode -v false && crm_resource --wait");
    assert_eq!(ledgers(&cluster), before, "nothing was restarted\n{}", cluster.consoles());
    pacemaker("crm_resource -r later --meta -p target-role -v Stopped && crm_resource --wait");
    assert_eq!(count(&ledgers(&cluster), "stop later"), 1);
    assert_eq!(cluster.owners(&watch), [owner]);
    assert!(cluster.fenced(since).is_empty());
}

/// The manual's steps, with signals in place of `systemctl`.
#[test]
#[ignore = "needs root and packages"]
fn systole_replaces_only_pacemaker_without_a_restart() {
    let page = include_str!("../../../manual/src/on-corosync.md");
    let step = |number| commands(section(page, "Move a running cluster"), number);
    let cluster = hosts_with_cib("on-corosync");
    let since = Instant::now();
    cluster.start_pacemaker();
    cluster.wait("Pacemaker has started everything", || {
        cluster.in_pacemaker("node1", "crm_resource --wait").unwrap();
        count(&ledgers(&cluster), "promote db") == 1
    });
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    let before = ledgers(&cluster);
    cluster.in_pacemaker("node1", &step(0)).unwrap();

    // Node by node, the two would fence each other.
    let stop_pacemaker = |node: &str| {
        cluster.signal(node, "pacemakerd", Signal::SIGTERM).unwrap();
        cluster.wait("Pacemaker has ended", || cluster.sh(node, "pgrep ^pacemaker").is_err());
    };
    stop_pacemaker("node1");
    let refused = cluster.must_fail("node1", "daemon --on-corosync");
    assert!(refused.contains("Pacemaker is running on node2, node3"), "{refused}");

    ["node2", "node3"].into_iter().for_each(stop_pacemaker);
    for node in cluster.nodes() {
        let daemon = "exec systole daemon --on-corosync >>/proc/1/fd/1 2>&1";
        cluster.spawn(node, &["sh", "-c", daemon]).unwrap();
    }
    cluster.wait_formed();
    cluster.follow("node1", &step(3));
    cluster.settle();
    assert_eq!(ledgers(&cluster), before, "nothing was restarted\n{}", cluster.consoles());

    cluster.must("node2", "resource create later ocf:lab:ledger op monitor interval=2s");
    cluster.settle();
    assert_eq!(count(&ledgers(&cluster), "start later"), 1);
    assert_eq!(cluster.owners(&watch), [owner]);
    assert!(cluster.fenced(since).is_empty());
}
