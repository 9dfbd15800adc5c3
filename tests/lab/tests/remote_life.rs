//! Standby, maintenance, power loss and clean shutdown of a remote node, and a remote node that two clusters
//! use.

use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests_lab::{BMC_PASSWORD, BMC_USER, Bmc, CLIENT, Cluster, Lab, ONE_NODE, UNPACKED};

use crate::remote_nodes::{INSTALL, START};
use crate::remote_of_pacemaker::{AGENTS, make_agent};

const FAR: &str = "far";
/// The script that starts the remote daemon.
const DAEMON: &str = "/etc/pacemaker/daemon";
/// While the remote node has this file, it does not finish booting.
const HOLD: &str = "/etc/pacemaker/hold";
/// The resource's state file.
const STATE: &str = "/run/resource-agents/dummy-app.state";
/// Logs resource operations and node membership changes.
const ALERT: &str = "install -m 666 /dev/null /run/alerts.log
install -m 755 /dev/stdin /run/alert <<'END'
#!/bin/sh
case $CRM_alert_kind in
resource) echo \"$CRM_alert_task of $CRM_alert_rsc on $CRM_alert_node\" ;;
node) echo \"$CRM_alert_node is now $CRM_alert_desc\" ;;
esac >>/run/alerts.log
END";

struct Site {
    cluster: Cluster,
}

impl Site {
    fn start(name: &str, daemon: &str) -> Site {
        let boot = format!(
            "await-recovery; [ $(hostname) = {FAR} ] || exec systole daemon
            while [ -e {HOLD} ]; do sleep 0.1; done; sh {DAEMON}"
        );
        let lab = Lab::cluster(name, 2).command(["sh", "-c", &boot]).bmc(Bmc::IpmiSim);
        let lab = lab.outsider(FAR).content(DAEMON, daemon).persistent(AGENTS);
        let lab = lab.link(format!("{AGENTS}/ledger"), make_agent(name));
        let lab = lab.secret("/etc/pacemaker/authkey", "the key of this test").build().unwrap();
        let cluster = Cluster::start_lab(lab);
        cluster.power_on(FAR).unwrap();
        cluster.make_fence_devices();
        let (ip, bmc) = (cluster.address(FAR).unwrap(), cluster.bmc_address(FAR).unwrap());
        for words in [
            format!(
                "stonith create fence-{FAR} fence_systole_ipmi ip={bmc} username={BMC_USER} \
                 password={BMC_PASSWORD} lanplus=1 cipher=3 pcmk_host_list={FAR}"
            ),
            format!(
                "resource create {FAR} ocf:pacemaker:remote server={ip} op start timeout=110s op \
                 monitor interval=1s timeout=5s"
            ),
            "resource create app ocf:systole:dummy op monitor interval=1s".to_owned(),
        ] {
            cluster.must("node1", &words);
        }
        let rule = format!("<rsc_location id='there' rsc='app' node='{FAR}' score='1000'/>");
        cluster.sh("node1", &format!("cibadmin --create -o constraints -X \"{rule}\"")).unwrap();
        Site { cluster }
    }

    /// The nodes on which the resource runs.
    fn homes(&self) -> Vec<&str> {
        let hosts = ["node1", "node2", FAR].into_iter();
        hosts.filter(|host| self.cluster.sh(host, &format!("test -e {STATE}")).is_ok()).collect()
    }

    #[track_caller]
    fn wait_far(&self, what: &str) {
        self.cluster.wait(what, || self.homes() == [FAR]);
    }

    #[track_caller]
    fn wait_near(&self, what: &str) {
        let is_near = |homes: &[&str]| homes.len() == 1 && homes[0] != FAR;
        self.cluster.wait(what, || is_near(&self.homes()));
    }

    /// Stops the remote daemon and waits for its exit.
    #[track_caller]
    fn end_daemon(&self, program: &str) {
        self.cluster.signal(FAR, program, Signal::SIGTERM).unwrap();
        self.cluster.wait("the remote daemon has ended", || {
            let all = self.cluster.processes(FAR).unwrap();
            !all.iter().any(|(_, line)| line.contains(program))
        });
    }

    fn start_daemon(&self) {
        self.start_daemon_in("default");
    }

    fn start_daemon_in(&self, state: &str) {
        let state = format!("PCMK_node_start_state={state}");
        self.cluster.spawn(FAR, &["env", &state, "sh", DAEMON]).unwrap();
        self.cluster.wait("it listens", || self.cluster.sh(FAR, "ss -ltn | grep :3121").is_ok());
        self.cluster.sh("node1", &format!("crm_resource --refresh -r {FAR}")).unwrap();
    }

    /// An agent on the remote node queries its node name and sets that node's attributes.
    fn serves_agents(&self) {
        let cluster = &self.cluster;
        cluster.must("node1", "resource create teller ocf:lab:ledger");
        cluster.must("node1", &format!("resource move teller {FAR} --wait=100"));
        let told = cluster.sh("node1", &format!("attrd_updater -Q -n runs-on -N {FAR}")).unwrap();
        assert!(told.contains(&format!("value=\"{FAR}\"")), "{told}");
        let score = format!("crm_attribute -N {FAR} -l reboot -n master-teller -G -q");
        assert_eq!(cluster.sh("node1", &score).unwrap().trim(), "10");
        cluster.must("node1", "resource delete teller");
    }

    /// Tools on the remote node use the cluster's barrier, because only the DC knows that a plan is due.
    fn waits_for_the_dc(&self) {
        let cluster = &self.cluster;
        cluster.must("node1", "property set transition-delay=1h");
        let said = cluster.sh(FAR, "crm_resource --wait --timeout=1s").unwrap_err().to_string();
        assert!(said.contains("waiting for the DC"), "{said}");
        cluster.must("node1", "property set transition-delay=0s");
        cluster.sh(FAR, "crm_resource --wait --timeout=50s").unwrap();
    }

    /// An agent in a container may address the attributes of its host.
    fn sets_attributes_of_a_host(&self) {
        let agent = format!(
            "OCF_RESKEY_CRM_meta_on_node={FAR} OCF_RESKEY_CRM_meta_physical_host=node2 \
             OCF_RESKEY_CRM_meta_container_attribute_target=host"
        );
        self.cluster.sh(FAR, &format!("{agent} attrd_updater -n guests -U 1")).unwrap();
        let told = self.cluster.sh(FAR, "attrd_updater -Q -A -n guests").unwrap();
        assert_eq!(told.trim(), "name=\"guests\" host=\"node2\" value=\"1\"");
    }

    /// Standby, maintenance, and a loss of power.
    fn is_managed(&self) {
        let cluster = &self.cluster;
        self.wait_far("it runs on the remote node");
        let began = Instant::now();

        cluster.must("node1", &format!("node standby {FAR}"));
        self.wait_near("standby");
        cluster.must("node1", &format!("node unstandby {FAR}"));
        self.wait_far("the end of standby");

        cluster.must("node2", &format!("node maintenance {FAR}"));
        cluster.settle();
        cluster.sh(FAR, &format!("rm {STATE}")).unwrap();
        let is_left = || self.homes().is_empty();
        cluster.stays(Duration::from_secs(3), "in maintenance, nothing is recovered", is_left);
        cluster.must("node2", &format!("node unmaintenance {FAR}"));
        self.wait_far("the end of maintenance");

        cluster.settle();
        assert!(cluster.fenced(began).is_empty(), "all of that was in order");

        // The resource moves back as soon as the node returns.
        let hold = cluster.disk(FAR, Path::new(HOLD)).unwrap();
        std::fs::write(&hold, "").unwrap();
        let began = Instant::now();
        cluster.power_off(FAR).unwrap();
        self.wait_near("the remote node has lost its power");
        std::fs::remove_file(hold).unwrap();
        assert!(cluster.fenced(began).contains(FAR) || cluster.fencing_of("node1", FAR).len() == 1);
        self.wait_far("it has booted");
    }

    /// `crm_resource` locates a resource on the remote node, fails it, and clears the failure.
    fn is_known_to_tools(&self) {
        let cluster = &self.cluster;
        let tool = |line: &str| cluster.sh("node2", &format!("{line} -r app -N {FAR}")).unwrap();
        let failures = || tool("crm_failcount -G -Q").trim().to_owned();
        cluster.settle();
        let place = cluster.sh("node2", "crm_resource --locate -r app").unwrap();
        assert!(place.contains(&format!("is running on: {FAR}")), "{place}");
        assert_eq!(failures(), "0");
        tool("crm_resource --fail");
        cluster.wait("the failure is counted", || failures() == "1");
        cluster.settle();
        tool("crm_resource --cleanup");
        cluster.wait("it is forgotten", || failures() == "0");
        self.wait_far("it runs there");
    }

    /// An operator fences the remote node, and the fence appears in the history there.
    fn is_fenced_by_hand(&self) {
        let cluster = &self.cluster;
        cluster.settle();
        let began = Instant::now();
        cluster.sh("node1", &format!("stonith_admin --reboot {FAR}")).unwrap();
        assert!(cluster.fenced(began).contains(FAR), "the tool waits for the fence");
        self.wait_far("it has booted");
        let told = cluster.sh(FAR, &format!("stonith_admin --history {FAR}")).unwrap();
        assert!(told.contains(&format!("reboot of {FAR} successful")), "{told}");
    }

    /// The remote daemon hangs while its host still responds. Then the network drops all packets, so that
    /// neither side is notified of the disconnect.
    fn falls_silent(&self) {
        let cluster = &self.cluster;
        let hangs = || {
            cluster.signal(FAR, "systole remote", Signal::SIGSTOP).unwrap();
        };
        let is_cut_off = || cluster.lose_packets(FAR, 100).unwrap();
        for fault in [&hangs as &dyn Fn(), &is_cut_off] {
            cluster.settle();
            let began = Instant::now();
            fault();
            // Until the host is back, the resource waits for it or runs on another node, depending on whether
            // the cluster detects the disconnect or the fence first.
            let is_fenced = || cluster.fenced(began).contains(FAR);
            cluster.wait("the remote node, which may still run the resource, is fenced", is_fenced);
            self.wait_far("it has booted");
        }
    }

    /// Tools on the remote node have the permissions of the user with its name, who initially has none.
    fn has_permissions_of_its_own(&self) {
        let cluster = &self.cluster;
        cluster.sh(FAR, "cibadmin --query").unwrap();
        cluster.must("node1", "property set enable-acl=true");
        let refusal = cluster.sh(FAR, "cibadmin --query").unwrap_err().to_string();
        assert!(refusal.contains("Permission denied"), "{refusal}");
        cluster.sh(FAR, "attrd_updater -n colour -U blue").unwrap();
        cluster.wait("its own attributes are allowed", || {
            cluster.sh("node1", "crm_mon -1 -A").is_ok_and(|seen| seen.contains("blue"))
        });
        let reader = format!(
            "<acls><acl_role id='reader'><acl_permission id='reads' kind='read' xpath='/cib'/>\
             </acl_role><acl_target id='{FAR}'><role id='reader'/></acl_target></acls>"
        );
        cluster
            .sh("node1", &format!("cibadmin --create -o configuration -X \"{reader}\""))
            .unwrap();
        cluster.wait("it may read", || cluster.sh(FAR, "cibadmin --query").is_ok());
        let refusal = cluster.sh(FAR, "cibadmin --delete -X '<rsc_location id=\"there\"/>'");
        let refusal = refusal.unwrap_err().to_string();
        assert!(refusal.contains("Permission denied"), "{refusal}");
        cluster.must("node1", "property set enable-acl=false");
    }

    /// Starts a cluster on the client's host that has the same key, and connects to the same remote node.
    fn start_rival(&self) {
        let cluster = &self.cluster;
        let daemon = format!(
            "printf 'the key of this test' >/run/authkey; cat >/run/rival.conf <<'END'\n{ONE_NODE}END\n\
             PCMK_authkey_location=/run/authkey PCMK_logfile=none exec systole daemon \
             --config /run/rival.conf --state-dir /run/rival >/run/rival.log 2>&1"
        );
        cluster.spawn(CLIENT, &["sh", "-c", &daemon]).unwrap();
        cluster.wait("the other cluster has started", || {
            cluster.json(CLIENT, "cluster status").is_ok_and(|seen| seen["state"] == "S_IDLE")
        });
        cluster.must(CLIENT, "property set stonith-enabled=false");
        let ip = cluster.address(FAR).unwrap();
        let claim = format!(
            "resource create claimed ocf:pacemaker:remote server={ip} op monitor interval=1s"
        );
        cluster.must(CLIENT, &claim);
    }

    /// Two clusters configure the remote node, until the operator resolves the conflict.
    fn is_claimed_by_two(&self) {
        let cluster = &self.cluster;
        cluster.settle();
        let began = Instant::now();
        let started = || cluster.sh(FAR, &format!("stat -c %Y.%i {STATE}")).unwrap();
        let before = started();
        self.start_rival();
        let shows = |node: &str, text: &str| {
            cluster.sh(node, "crm_mon -1").is_ok_and(|seen| seen.contains(text))
        };
        cluster.wait("the other cluster has it", || shows(CLIENT, "RemoteOnline: [ claimed ]"));
        cluster.wait("this one says why it has lost it", || {
            shows("node1", "another cluster has connected to the remote node")
        });
        let logged = "grep -q 'another cluster has connected to the remote node' /var/log/pacemaker/pacemaker.log";
        cluster.wait("so does the log of the node that was connected", || {
            cluster.nodes().iter().any(|node| cluster.sh(node, logged).is_ok())
        });
        cluster.settle();
        // The clusters' addresses and ports. Each connection has a new port.
        let clusters = "ss -tnH state established 'sport = :3121' | awk '{ print $NF }'";
        let connected = || cluster.sh(FAR, clusters).unwrap();
        cluster.wait("only one is connected", || connected().lines().count() == 1);
        let owner = connected();
        cluster.stays(Duration::from_secs(3), "they do not fight over it", || connected() == owner);
        assert!(cluster.fenced(began).is_empty(), "it is left alone");

        // Follow the advice in the message.
        cluster.must(CLIENT, "resource delete claimed");
        cluster.wait("the other cluster has let go", || connected().is_empty());
        cluster.must("node1", &format!("resource cleanup {FAR}"));
        let online = format!("RemoteOnline: [ {FAR} ]");
        cluster.wait("it is back", || shows("node1", &online));
        cluster.settle();
        assert_eq!(started(), before, "what runs there has not noticed");
        assert!(cluster.fenced(began).is_empty(), "there was no need");
    }

    /// The remote daemon exits and comes back.
    fn leaves_in_order(&self) {
        let cluster = &self.cluster;
        let began = Instant::now();
        cluster.settle();
        self.end_daemon("systole remote");
        self.wait_near("it has moved before the remote daemon ended");
        self.start_daemon_in("standby");
        let in_standby = format!("RemoteNode {FAR}: standby");
        cluster.wait("it is back in standby", || {
            cluster.sh("node1", "crm_mon -1").is_ok_and(|seen| seen.contains(&in_standby))
        });
        cluster.settle();
        assert!(!self.homes().contains(&FAR), "nothing is started there");
        cluster.must("node1", &format!("node unstandby {FAR}"));
        self.wait_far("the remote node is back");

        cluster.must("node1", "property set shutdown-lock=true");
        cluster.settle();
        self.end_daemon("systole remote");
        cluster.stays(Duration::from_secs(3), "it waits for its node", || self.homes().is_empty());
        self.start_daemon();
        self.wait_far("its node is back");
        assert!(cluster.fenced(began).is_empty(), "it has left in order");
    }

    /// Pacemaker 2.1.5's remote daemon exits without waiting for its resources to stop, so the operator
    /// disconnects it first.
    fn is_disconnected_by_hand(&self) {
        let cluster = &self.cluster;
        cluster.settle();
        let began = Instant::now();
        cluster.must("node1", &format!("resource disable {FAR} --wait=100"));
        self.wait_near("its resources have moved before that");
        self.end_daemon("pacemaker-remoted");
        self.start_daemon();
        cluster.must("node1", &format!("resource enable {FAR}"));
        self.wait_far("the remote node is back");
        assert!(cluster.fenced(began).is_empty(), "it has left in order");
    }

    /// With `shutdown-lock`, the resource waits until the node reconnects or an operator clears the lock.
    fn keeps_its_resource_while_it_is_disconnected(&self) {
        let cluster = &self.cluster;
        let disconnect = || {
            cluster.settle();
            cluster.must("node1", &format!("resource disable {FAR} --wait=100"));
            cluster.settle();
            assert!(self.homes().is_empty(), "it waits for its node");
        };
        cluster.must("node1", "property set shutdown-lock=true");
        disconnect();
        cluster.must("node1", &format!("resource enable {FAR}"));
        self.wait_far("its node is back");
        disconnect();
        cluster.sh("node2", &format!("crm_resource --refresh -r app -N {FAR}")).unwrap();
        self.wait_near("it is released");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_remote_node_is_treated_like_a_cluster_node() {
    let site = Site::start("life", "exec systole remote");
    let cluster = &site.cluster;
    for node in cluster.nodes() {
        cluster.sh(node, ALERT).unwrap();
    }
    let alerts = "<alerts><alert id='notes' path='/run/alert'/></alerts>";
    cluster.sh("node1", &format!("cibadmin --create -o configuration -X \"{alerts}\"")).unwrap();
    site.is_managed();
    site.serves_agents();
    site.sets_attributes_of_a_host();
    site.is_known_to_tools();
    site.waits_for_the_dc();
    site.is_fenced_by_hand();
    site.falls_silent();
    site.has_permissions_of_its_own();
    site.is_claimed_by_two();
    site.leaves_in_order();
    let is_told = |node: &String, line: &str| {
        cluster.sh(node, &format!("grep -qx '{line}' /run/alerts.log")).is_ok()
    };
    let started = format!("start of app on {FAR}");
    let mut nodes = cluster.nodes().iter();
    assert!(nodes.any(|node| is_told(node, &started)), "the connected node reports what happens");
    for state in ["lost", "member"] {
        let line = format!("{FAR} is now {state}");
        assert!(cluster.nodes().iter().all(|node| is_told(node, &line)), "all report: {line}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_remote_node_with_debians_daemon_is_treated_like_a_cluster_node() {
    let daemon = format!("UNPACKED={UNPACKED}\n{INSTALL}{START}");
    let site = Site::start("debian", &daemon);
    site.is_managed();
    site.serves_agents();
    site.is_disconnected_by_hand();
    site.keeps_its_resource_while_it_is_disconnected();
}

/// An agent that needs a file, and logs a parameter.
const PICKY: &str = r#"install -m 755 /dev/stdin /usr/lib/ocf/resource.d/systole/picky <<'END'
#!/bin/sh
case $1 in
start) echo "started with $OCF_RESKEY_word" >&2; touch /run/picky ;;
stop) rm -f /run/picky ;;
monitor) test -e /run/picky || exit 7 ;;
validate-all) [ ! -e /run/broken ] || { echo "ocf-exit-reason:rejects $OCF_RESKEY_word" >&2; exit 5; } ;;
meta-data) echo '<resource-agent name="picky"><parameters><parameter name="word"><content type="string"/>
    </parameter></parameters><actions/></resource-agent>' ;;
esac
END"#;

#[test]
#[ignore = "needs root and packages"]
fn readiness_previews_and_logs_cover_a_remote_node_without_its_secrets() {
    let site = Site::start("remote-checks", "exec systole remote");
    let cluster = &site.cluster;
    site.wait_far("the remote node works");
    for host in ["node1", "node2", FAR] {
        cluster.sh(host, PICKY).unwrap();
    }
    cluster.sh(FAR, "touch /run/broken").unwrap();
    cluster.follow(
        "node1",
        "systole resource create web ocf:systole:picky --disabled
         echo sesame42 | systole secret set web word
         systole constraint location web prefers node1=100 far=50
         systole resource enable web --wait",
    );

    let warning = "web will probably fail to start on far, which is not ready: rejects ***";
    let preview =
        |words: &str| cluster.sh("node2", &format!("systole {words} --dry-run 2>&1 || :")).unwrap();
    cluster.wait("the preview warns", || preview("node standby node1").contains(warning));
    assert!(preview("resource move web far").contains(warning));
    assert!(!preview("resource move web node2").contains("not ready"));

    cluster.sh(FAR, "rm /run/broken").unwrap();
    let readiness = cluster.sh("node2", "systole readiness --check || :").unwrap();
    assert!(readiness.contains("can fail over to far"), "{readiness}");

    cluster.must("node1", "resource move web far --wait");
    for node in cluster.nodes() {
        cluster.wait_says(node, "resource logs web --node far", "started with ***");
    }
}

/// An agent whose stop makes the requests that stock agents make about their node and resource.
const CURIOUS: &str = r#"#!/bin/sh -e
case $1 in
    start) touch /run/curious;;
    monitor) test -e /run/curious || exit 7;;
    stop)
        node=$(crm_node --name)
        attrd_updater --name flag --update 0
        attrd_updater --name flag --query
        attrd_updater --name flag --delete
        crm_attribute --node "$node" --lifetime reboot --name other --update 1
        crm_attribute --promotion --update 5
        crm_attribute --promotion --delete
        crm_resource --resource "$OCF_RESOURCE_INSTANCE" --locate
        crm_mon --output-as=xml
        mv /run/curious /run/stopped;;
esac"#;

#[test]
#[ignore = "needs root and packages"]
fn agents_on_a_deleted_remote_node_stop_cleanly() {
    let site = Site::start("deleted", "exec systole remote");
    let cluster = &site.cluster;
    site.wait_far("the resource runs on the remote node");
    let path = format!("{AGENTS}/curious");
    cluster.sh(FAR, &format!("cat >{path} <<'END'\n{CURIOUS}\nEND\nchmod +x {path}")).unwrap();
    cluster.must("node1", "resource create curious ocf:lab:curious --force");
    cluster.wait("it runs", || cluster.sh(FAR, "test -e /run/curious").is_ok());
    cluster.settle();

    let since = Instant::now();
    let delete =
        "cibadmin --delete-all --force --xpath \"//primitive[@id='far' or @id='curious']\"";
    cluster.sh("node1", delete).unwrap();
    site.wait_near("the resource moves");
    cluster.settle();
    assert!(cluster.switched_off(FAR, since).is_none(), "{}", cluster.consoles());
    cluster.sh(FAR, "test -e /run/stopped").unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn a_stop_of_a_remote_node_and_a_concurrent_change_respect_a_limit_together() {
    let site = Site::start("remote-stop", "exec systole remote");
    let cluster = &site.cluster;
    site.wait_far("it runs on the remote node");
    cluster.must("node1", "resource create web ocf:systole:dummy --clone --wait=60");
    cluster.must("node1", "resource meta web-clone disruption-min-running=2");
    cluster.settle();
    let began = Instant::now();

    let [stop, standby] = std::thread::scope(|scope| {
        let commands = [(FAR, "cluster stop"), ("node2", "node standby node2")];
        let threads = commands.map(|(node, words)| scope.spawn(move || cluster.ok(node, words)));
        threads.map(|thread| thread.join().unwrap())
    });
    assert_ne!(stop.is_ok(), standby.is_ok(), "{stop:?} {standby:?}");
    if standby.is_ok() {
        cluster.must("node2", "node unstandby node2 --wait=60");
        cluster.must(FAR, "cluster stop");
    }

    site.wait_near("the remote node has left");
    site.start_daemon();
    site.wait_far("the record of its shutdown is gone");
    assert!(cluster.fenced(began).is_empty());
}
