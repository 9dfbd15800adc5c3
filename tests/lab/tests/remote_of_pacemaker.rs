//! `systole remote` as a remote node of a cluster with Debian's Pacemaker and Corosync. Needs
//! Pacemaker unpacked.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests_lab::{BMC_PASSWORD, BMC_USER, Bmc, Cluster, Lab};

const REMOTE: &str = "remote1";
const DIRECTORY: &str = "/var/lib/pacemaker/cib";
/// On the hosts, this is a copy of `sleep`.
const SBD: &str = "/usr/sbin/sbd";

/// An agent that logs its actions and reports its node to the cluster.
const AGENT: &str = r#"#!/bin/sh
file=/run/active.$OCF_RESOURCE_INSTANCE
case $1 in
meta-data)
    echo '<?xml version="1.0"?><resource-agent name="ledger" version="1.0"><version>1.1</version>'
    echo '<longdesc lang="en">Keeps a ledger</longdesc><shortdesc lang="en">Ledger</shortdesc>'
    echo '<parameters/><actions>'
    for action in start stop monitor meta-data; do
        echo "<action name=\"$action\" timeout=\"20s\"/>"
    done
    echo '</actions></resource-agent>'
    ;;
start)
    (sleep 0.1 &)
    echo start >>/run/ledger
    here=$(crm_node -n) || exit 1
    attrd_updater -n runs-on -U "$here" || exit 1
    crm_attribute --promotion -v 10 -l reboot || exit 1
    touch "$file"
    ;;
stop)
    echo stop >>/run/ledger
    echo "$OCF_RESKEY_CRM_meta_timeout" >/run/stop-timeout
    rm -f "$file"
    ;;
monitor)
    [ -e "$file" ] || exit 7
    ;;
esac
exit 0
"#;

/// The agent's directory on the hosts.
pub(crate) const AGENTS: &str = "/usr/lib/ocf/resource.d/lab";

/// Writes the agent to a file for the named test.
pub(crate) fn make_agent(name: &str) -> PathBuf {
    let agent = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-ledger"));
    std::fs::write(&agent, AGENT).unwrap();
    std::fs::set_permissions(&agent, std::fs::Permissions::from_mode(0o755)).unwrap();
    agent
}

fn pairs(element: &str, id: &str, all: &[(&str, &str)]) -> String {
    let pair = |(name, value): &(&str, &str)| {
        format!("<nvpair id=\"{id}-{name}\" name=\"{name}\" value=\"{value}\"/>")
    };
    format!("<{element} id=\"{id}\">{}</{element}>", all.iter().map(pair).collect::<String>())
}

fn cib() -> String {
    let options = [("dc-deadtime", "4s"), ("stonith-enabled", "false")];
    let options = pairs("cluster_property_set", "options", &options);
    // The remote node may be slow to boot.
    let operations = |id: &str| {
        format!(
            "<operations><op id=\"{id}-start\" name=\"start\" interval=\"0\" timeout=\"110s\"/>\
             <op id=\"{id}-monitor\" name=\"monitor\" interval=\"1s\" timeout=\"20s\"/></operations>"
        )
    };
    let meta = pairs("meta_attributes", "remote-meta", &[("allow-migrate", "true")]);
    format!(
        "<cib crm_feature_set=\"3.16.1\" validate-with=\"pacemaker-3.9\" admin_epoch=\"0\" \
         epoch=\"1\" num_updates=\"0\"><configuration><crm_config>{options}</crm_config><nodes/>\
         <resources><primitive id=\"{REMOTE}\" class=\"ocf\" provider=\"pacemaker\" type=\"remote\">\
         {meta}{}</primitive><primitive id=\"app\" class=\"ocf\" provider=\"lab\" type=\"ledger\">{}\
         </primitive></resources><constraints><rsc_location id=\"home\" rsc=\"app\" \
         node=\"{REMOTE}\" score=\"100\"/></constraints></configuration><status/></cib>",
        operations(REMOTE),
        operations("app")
    )
}

struct Field {
    cluster: Cluster,
}

impl Field {
    /// Two nodes with Pacemaker, and one with `systole remote`.
    fn start() -> Field {
        let lab = Lab::cluster("remote", 2).command(["sleep", "infinity"]).outsider(REMOTE);
        let lab = lab.bmc(Bmc::IpmiSim).file(SBD, "/usr/bin/sleep");
        let lab = lab.pacemaker().unwrap().link(format!("{AGENTS}/ledger"), make_agent("remote"));
        // Pacemaker's controller runs as its own user, which must be able to read the key.
        let lab = lab.content("/etc/pacemaker/authkey", "the key of this test");
        let cluster = Cluster::of(lab.persistent(AGENTS).build().unwrap());
        cluster.power_on_nodes().unwrap();
        cluster.power_on(REMOTE).unwrap();
        for node in cluster.nodes() {
            let install = "install -o hacluster -g haclient -m 600 /dev/stdin";
            let directory = format!("install -d -o hacluster -g haclient -m 750 {DIRECTORY}");
            let cib = cib();
            cluster
                .sh(
                    node,
                    &format!("{directory} && {install} {DIRECTORY}/cib.xml <<'END'\n{cib}\nEND"),
                )
                .unwrap();
        }
        let field = Field { cluster };
        field.start_remote("");
        field.cluster.start_pacemaker();
        field
    }

    fn start_remote(&self, container: &str) {
        let daemon = format!("exec {container} systole remote >>/run/remote.log 2>&1");
        self.cluster.spawn(REMOTE, &["sh", "-c", &daemon]).unwrap();
    }

    fn pacemaker(&self, line: &str) -> String {
        self.cluster.in_pacemaker("node1", line).unwrap_or_else(|e| panic!("{e}\n{}", self.logs()))
    }

    fn remote(&self, script: &str) -> String {
        self.cluster.sh(REMOTE, script).unwrap_or_else(|e| panic!("{e}\n{}", self.logs()))
    }

    fn logs(&self) -> String {
        let log = self.cluster.sh(REMOTE, "tail -n 80 /run/remote.log").unwrap_or_default();
        let state = self.cluster.in_pacemaker("node1", "crm_mon -1Arf").unwrap_or_default();
        format!("{state}\n{log}")
    }

    /// Waits until a resource runs on this node, and nowhere else.
    fn wait_on(&self, resource: &str, node: &str) {
        let expected = format!("resource {resource} is running on: {node}");
        let what = format!("{resource} runs on {node}");
        let began = Instant::now();
        loop {
            // A resource that is still starting counts as running there.
            let look = format!("crm_resource --wait && crm_resource -W -r {resource}");
            let seen = self.cluster.in_pacemaker("node1", &look).unwrap_or_default();
            if seen.lines().count() == 1 && seen.trim() == expected {
                return;
            }
            assert!(
                began.elapsed() < tests_lab::TIME_LIMIT,
                "not: {what}: {seen}\n{}",
                self.logs()
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Waits until Pacemaker is idle. The CIB shows neither a fence in flight nor a newly initiated action,
    /// so the DC is queried as well.
    #[track_caller]
    fn settle(&self) {
        let look = "crm_resource --wait && crmadmin -S node1 && crmadmin -S node2";
        self.cluster.wait("Pacemaker is idle", || {
            self.cluster.in_pacemaker("node1", look).is_ok_and(|seen| seen.contains("S_IDLE"))
        });
    }

    /// The hosts on which `app` runs.
    fn homes(&self) -> Vec<&str> {
        let runs = |host: &&str| self.cluster.sh(host, "test -e /run/active.app").is_ok();
        ["node1", "node2", REMOTE].into_iter().filter(runs).collect()
    }

    #[track_caller]
    fn wait_far(&self, what: &str) {
        self.cluster.wait(what, || self.homes() == [REMOTE]);
    }

    #[track_caller]
    fn wait_near(&self, what: &str) {
        self.cluster.wait(what, || matches!(self.homes()[..], [home] if home != REMOTE));
    }

    /// Standby, maintenance, and the loss of the daemon.
    fn is_managed(&self) {
        let set = |what: &str| self.pacemaker(&format!("crm_attribute -N {REMOTE} -n {what}"));
        set("standby -v on");
        self.wait_near("standby");
        set("standby -D");
        self.wait_far("the end of standby");

        set("maintenance -v true");
        let before = self.ledger();
        self.remote("rm /run/active.app");
        let is_left = || self.ledger() == before;
        self.cluster.stays(Duration::from_secs(2), "in maintenance, nothing is recovered", is_left);
        set("maintenance -D");
        self.wait_far("the end of maintenance");

        let ip = self.cluster.bmc_address(REMOTE).unwrap().to_string();
        let login = [("ip", ip.as_str()), ("username", BMC_USER), ("password", BMC_PASSWORD)];
        let options = [&login[..], &[("cipher", "3"), ("pcmk_host_list", REMOTE)]].concat();
        let options = pairs("instance_attributes", "fence-options", &options);
        self.pacemaker(&format!(
            "cibadmin -C -o resources -X '<primitive id=\"fence\" class=\"stonith\" \
             type=\"fence_systole_ipmi\">{options}</primitive>' && \
             crm_attribute -n stonith-enabled -v true && crm_resource --wait"
        ));
        // Pacemaker first tries to reconnect from each node.
        let limit_start = |time: &str| {
            let op = format!("<op id=\"{REMOTE}-start\" timeout=\"{time}\"/>");
            self.pacemaker(&format!("cibadmin -M -o resources -X '{op}' && crm_resource --wait"));
        };
        limit_start("15s");
        let since = Instant::now();
        self.cluster.signal(REMOTE, "systole remote", Signal::SIGKILL).unwrap();
        self.cluster.wait("it is fenced", || self.cluster.fenced(since).contains(REMOTE));
        self.wait_near("its resource runs elsewhere");
        // The resource may have started before these attempts. After the last one, the node may be fenced again.
        self.settle();
        self.cluster.wait("it boots", || self.cluster.is_on(REMOTE).unwrap());
        self.start_remote("");
        // The failures are cleared node by node, which must not erase the record of a new connection.
        let set_role = |role: &str| {
            self.pacemaker(&format!("crm_resource -r {REMOTE} --meta -p target-role -v {role}"));
        };
        set_role("Stopped");
        limit_start("110s");
        self.pacemaker(&format!("crm_resource --cleanup -r {REMOTE}"));
        self.settle();
        set_role("Started");
        self.wait_far("the remote node is back");
    }

    /// The agent's log on the remote node.
    fn ledger(&self) -> String {
        self.remote("cat /run/ledger").replace('\n', " ")
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_pacemaker_cluster_uses_a_remote_node_of_systole() {
    let field = Field::start();
    field.wait_on("app", REMOTE);
    // The agent's queries and updates have reached the cluster.
    let told = field.pacemaker(&format!("attrd_updater -Q -n runs-on -N {REMOTE}"));
    assert!(told.contains(&format!("value=\"{REMOTE}\"")), "{told}");
    let score = format!("crm_attribute -N {REMOTE} -l reboot -n master-app -G -q");
    assert_eq!(field.pacemaker(&score).trim(), "10");
    assert_eq!(field.ledger(), "start ");
    // Tools on the remote node reach the cluster too.
    let seen = field.remote("crm_mon -1");
    assert!(seen.contains("Online: [ node1 node2 ]"), "{seen}");
    assert_eq!(field.remote("crm_node -n").trim(), REMOTE);
    let standby = format!("crm_attribute -N {REMOTE} -n place -v cellar");
    field.remote(&standby);
    assert_eq!(
        field.pacemaker(&format!("crm_attribute -N {REMOTE} -n place -G -q")).trim(),
        "cellar"
    );

    // A failure on the remote node is detected and reported.
    field.remote("rm /run/active.app");
    field.cluster.wait("the resource is back", || field.ledger() == "start stop start ");
    field.wait_on("app", REMOTE);
    let failures = format!("crm_failcount -r app -N {REMOTE} -G -q");
    assert_eq!(field.pacemaker(&failures).trim(), "1");

    // The connection moves without affecting the resource.
    let at = field.pacemaker(&format!("crm_resource -W -r {REMOTE}"));
    let to = if at.contains("node1") { "node2" } else { "node1" };
    field.pacemaker(&format!("crm_resource -M -r {REMOTE} -N {to} && crm_resource --wait"));
    field.wait_on(REMOTE, to);
    assert_eq!(field.ledger(), "start stop start ");
    field.remote("rm /run/active.app");
    field.cluster.wait("the other cluster node hears of failures", || {
        field.ledger() == "start stop start stop start "
    });
    field.wait_on("app", REMOTE);

    // The resource moves to a cluster node and back.
    field.pacemaker(&format!("crm_resource -B -r app -N {REMOTE} && crm_resource --wait"));
    assert_eq!(field.ledger(), "start stop start stop start stop ");
    let at = field.pacemaker("crm_resource -W -r app");
    assert!(at.contains("running on: node"), "{at}");
    field.pacemaker("crm_resource -U -r app && crm_resource --wait");
    field.wait_on("app", REMOTE);

    // Pacemaker has no procedures, so the command takes the steps itself.
    let before = field.ledger();
    field.remote("systole resource restart app");
    assert_eq!(field.ledger(), format!("{before}stop start "));

    field.is_managed();

    // The daemon exits once the cluster has stopped the resource, which then waits for its node.
    field.pacemaker("crm_attribute -n shutdown-lock -v true && crm_resource --wait");
    let processes = || field.cluster.processes(REMOTE).unwrap();
    let runs = || processes().iter().any(|(_, line)| line.contains("systole remote"));
    field.cluster.signal(REMOTE, "systole remote", Signal::SIGTERM).unwrap();
    field.cluster.wait("the daemon has ended", || !runs());
    assert!(field.ledger().ends_with("start stop "), "{}", field.ledger());
    let is_locked = || field.homes().is_empty();
    field.cluster.stays(Duration::from_secs(3), "the resource is started nowhere", is_locked);
    // The daemon returns as PID 1 of a container. Pacemaker reconnects on request.
    field.start_remote("unshare --pid --fork --mount-proc");
    field.pacemaker(&format!("crm_resource --refresh -r {REMOTE} && crm_resource --wait"));
    field.wait_on("app", REMOTE);
    assert!(field.ledger().ends_with("stop start "), "{}", field.ledger());
    // As PID 1, it must reap orphaned processes.
    let zombies = "grep -l '^State:.Z' /proc/[0-9]*/status || true";
    field.cluster.wait("no dead process is left", || field.remote(zombies).is_empty());
    // PID 1 forwards a signal to the daemon, waits for its clean exit, and then exits itself.
    let first = "grep -lE '^NSpid:\\s+[0-9]+\\s+1$' /proc/[0-9]*/status | cut -d/ -f3";
    field.remote(&format!("kill -TERM $({first})"));
    field.cluster.wait("the container has ended", || !runs());
    assert!(field.ledger().ends_with("start stop "), "{}", field.ledger());
}

#[test]
#[ignore = "needs root and packages"]
fn a_remote_node_without_the_expected_watchdog_lets_the_cluster_stop_its_resources() {
    let field = Field::start();
    field.wait_on("app", REMOTE);
    field.pacemaker("crm_attribute --type op_defaults -n timeout -v 300s");

    // Pacemaker shuts down on a node that has this option, unless it finds sbd by its pid file.
    let sbd = format!("echo $$ >/run/sbd.pid; exec {SBD} infinity");
    for node in field.cluster.nodes() {
        field.cluster.spawn(node, &["sh", "-c", &sbd]).unwrap();
        field.cluster.wait("sbd runs", || field.cluster.sh(node, "pgrep -x sbd").is_ok());
    }
    field.pacemaker("crm_attribute -n stonith-watchdog-timeout -v 10s");

    // Pacemaker checks a remote node's watchdog when a tool connects from there. The controller of 2.1.5 crashes if it
    // disconnects during such a check, so this is a tool with a single request.
    field.remote("cibadmin --query || true");
    field.wait_near("the resource has moved");
    field.cluster.wait("the daemon has ended", || {
        let processes = field.cluster.processes(REMOTE).unwrap();
        !processes.iter().any(|(_, line)| line.contains("systole remote"))
    });

    assert_eq!(field.ledger(), "start stop ");
    assert_eq!(field.remote("cat /run/stop-timeout").trim(), "300000");
    assert!(field.logs().contains("this node has no watchdog"), "{}", field.logs());
}
