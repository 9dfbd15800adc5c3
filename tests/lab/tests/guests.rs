//! Guest nodes: hosts that run inside of a resource.

use std::time::Duration;

use tests_lab::{Cluster, Lab};

/// A mock virtual machine with its own processes and files, which disappear with it.
const MACHINE: &str = "exec >>/proc/1/fd/1 2>&1
exec unshare --pid --fork --kill-child --mount --uts --mount-proc sh -c '
    mount -t tmpfs none /run
    hostname inner
    exec systole remote --port 3122'
";

/// Runs a command in the VM. Newer processes with that name are forks that have not executed their agent yet.
const INSIDE: &str = "nsenter --mount --target $(pgrep --oldest -f '^systole remote --port')";

/// The state file of the resource in the VM.
const STATE: &str = "/run/resource-agents/dummy-db.state";

const RESOURCES: &str = r#"<resources>
<primitive id="vm" class="ocf" provider="systole" type="process">
    <meta_attributes id="vm-meta">
        <nvpair id="vm-node" name="remote-node" value="inner"/>
        <nvpair id="vm-addr" name="remote-addr" value="127.0.0.1"/>
        <nvpair id="vm-port" name="remote-port" value="3122"/>
        <nvpair id="vm-time" name="remote-connect-timeout" value="30s"/>
    </meta_attributes>
    <instance_attributes id="vm-params">
        <nvpair id="vm-command" name="command" value="/bin/sh /etc/pacemaker/machine"/>
        <nvpair id="vm-stop" name="stop_timeout" value="1"/>
    </instance_attributes>
    <operations><op id="vm-monitor" name="monitor" interval="1s" timeout="20s"/></operations>
</primitive>
<primitive id="db" class="ocf" provider="systole" type="dummy">
    <operations><op id="db-monitor" name="monitor" interval="1s" timeout="20s"/></operations>
</primitive></resources>"#;

const PLACE: &str = r#"<rsc_location id="inside" rsc="db" node="inner" score="INFINITY"/>"#;

struct Site(Cluster);

impl Site {
    fn start() -> Site {
        // Restart the daemon if it is killed.
        let boot = "await-recovery; while :; do systole daemon; sleep 0.2; done";
        let lab =
            Lab::cluster("guests", 3).command(["sh", "-c", boot]).bmc(tests_lab::Bmc::IpmiSim);
        let lab = lab.secret("/etc/pacemaker/authkey", "the key of this test");
        let cluster =
            Cluster::start_lab(lab.content("/etc/pacemaker/machine", MACHINE).build().unwrap());
        cluster.make_fence_devices();
        cluster.sh("node1", &format!("cibadmin --modify -o resources -X '{RESOURCES}'")).unwrap();
        cluster.sh("node1", &format!("cibadmin --create -o constraints -X '{PLACE}'")).unwrap();
        Site(cluster)
    }

    /// The VM's node and the start time, if the resource is running in the VM.
    fn home(&self) -> Option<(String, String)> {
        let state = format!("{INSIDE} stat -c %.9Y.%i {STATE}");
        let since = |node: &String| Some((node.clone(), self.0.sh(node, &state).ok()?));
        self.0.nodes().iter().find_map(since)
    }

    #[track_caller]
    fn wait_home(&self, what: &str, is_it: impl Fn(&(String, String)) -> bool) -> (String, String) {
        let mut found = None;
        self.0.wait_for(Duration::from_secs(60), what, || {
            found = self.home().filter(&is_it);
            found.is_some()
        });
        found.unwrap()
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_guest_node_is_recovered_with_its_machine() {
    let site = Site::start();
    let cluster = &site.0;
    let (node, since) = site.wait_home("the resource runs in the guest", |_| true);
    cluster.settle();
    let status = cluster.sh(&node, "crm_mon -1").unwrap();
    assert!(status.contains("GuestOnline: [ inner ]"), "{status}");
    assert!(cluster.sh(&node, "crmadmin -N guest").unwrap().contains("guest node: inner"));

    // The daemon on the VM's host is replaced, and no resource is restarted.
    cluster.kill_daemon(&node);
    cluster.wait_formed();
    cluster.settle();
    cluster.wait("it is connected again", || {
        cluster.sh(&node, "crm_mon -1").is_ok_and(|text| text.contains("GuestOnline: [ inner ]"))
    });
    assert_eq!(site.home(), Some((node.clone(), since.clone())));

    // The VM dies.
    cluster.sh(&node, "kill -9 $(pgrep -f '^unshare --pid')").unwrap();
    let (node, since) = site.wait_home("it runs in a new machine", |(_, now)| *now != since);

    // The VM's host loses power.
    cluster.power_off(&node).unwrap();
    site.wait_home("it runs in a machine elsewhere", |(home, now)| *home != node && *now != since);
    let history = cluster.fencing_of(cluster.another(&[&node]), &node);
    assert!(history.iter().any(|entry| entry.state == "done"), "{history:?}");
}
