//! `systole takeover` with the real packages and units, under load.

use std::time::Instant;

use nix::sys::signal::Signal;
use tests_lab::{CLIENT, SharedDisk, commands, corosync_conf, section, systole};

use super::hosts::Hosts;
use crate::takeover::{AGENT, cib};

const PAGE: &str = include_str!("../../../../manual/src/moving.md");
const FORWARD: &str = "try/usr/sbin/systole takeover --package systole_*.deb";
const RESUME: &str = "/var/lib/systole-takeover/systole takeover --yes";

/// Changes if a resource is restarted, moved or demoted.
const RESOURCES: &str = "cat /run/ledger; systemctl show --property=InvocationID site; ip -o -4 address; pgrep -fx 'sleep 9999'";

/// Makes the agent leave a daemon behind, which stays in the control group of whatever has started it.
const START_WITH_DAEMON: &str = "\nstart)\n    setsid sleep 9999 </dev/null >/dev/null 2>&1 &\n";

/// Logs the result of each request and of each ping.
const LOAD: &str = "while [ ! -e /run/stop ]; do
    busybox wget -qO- http://10.77.0.100/debian_version >/dev/null && echo served || echo refused
    ping -qnc 25 -i 0.02 -w 20 10.77.0.100 | grep transmitted
done >/run/load; touch /run/stopped";

/// A Pacemaker cluster with a VIP, a systemd unit, a clone and a promotable clone, and a client.
struct Site {
    hosts: Hosts,
    resources: Vec<String>,
    since: Instant,
}

impl Site {
    fn start(name: &str, count: usize) -> Site {
        Site::start_on(Hosts::boot(name, count), "systemctl disable sbd")
    }

    fn start_on(hosts: Hosts, set_up_sbd: &str) -> Site {
        hosts.on_all(set_up_sbd);
        // A probe does not set the promotion score, so the takeover has to carry it over.
        let agent = AGENT.replace("exit 7\n    score", "exit 7");
        hosts.write("ledger", &agent.replace("\nstart)\n", START_WITH_DAEMON));
        hosts.write(
            "fence_lab",
            &format!("#!/bin/sh\nexec {} fence_systole_ipmi \"$@\"\n", systole().display()),
        );
        hosts.write("site", "[Service]\nExecStart=/usr/bin/busybox httpd -f -h /etc\n");
        hosts.write("corosync.conf", &corosync_conf(hosts.nodes(), "    token: 10000\n"));
        let unit = "<primitive id='site' class='systemd' type='site'><operations>\
                    <op id='site-monitor' name='monitor' interval='2s'/></operations></primitive></group>";
        hosts.write(
            "cib.xml",
            &cib(&hosts).replace("fence_systole_ipmi", "fence_lab").replace("</group>", unit),
        );
        hosts.run("node1", "corosync-keygen -k authkey");
        hosts.on_all(
            "install -D ledger /usr/lib/ocf/resource.d/lab/ledger
             install fence_lab /usr/sbin
             cp site /etc/systemd/system/site.service
             cp -p corosync.conf authkey /etc/corosync
             install -o hacluster -g haclient -m 600 cib.xml /var/lib/pacemaker/cib
             systemctl start pacemaker",
        );
        hosts.run("node1", "systemctl enable corosync pacemaker");
        let is_started = "crm_mon -1 | grep Promoted: && crm_mon -1 | grep 'site.*Started'";
        hosts.wait("Pacemaker has started everything", || {
            hosts.sh("node1", is_started).is_ok()
                && hosts.nodes().iter().all(|node| hosts.sh(node, "test -e /run/active.db").is_ok())
        });
        // Both depend on the status section, which a restart of all daemons erases.
        hosts.run(
            "node1",
            "crm_ticket --ticket site --grant --force
             pcs constraint ticket add site app loss-policy=fence
             pcs resource create flag ocf:pacemaker:attribute
             crm_resource --wait",
        );
        hosts.spawn(CLIENT, &["sh", "-c", LOAD]).unwrap();
        Site { resources: hosts.on_all(RESOURCES), hosts, since: Instant::now() }
    }

    /// Asserts that this unit manages the unchanged resources, and starts at boot on the first node only.
    fn assert_managed_by(&self, unit: &str) {
        let hosts = &self.hosts;
        let cib = hosts.run("node1", "crm_resource --wait; cibadmin --query --scope crm_config");
        assert!(
            !cib.contains(r#"name="maintenance-mode" value="true""#) && !cib.contains("takeover")
        );
        assert_eq!(hosts.on_all(RESOURCES), self.resources);
        assert_eq!(hosts.run("node1", "crm_ticket --ticket site --get-attr granted"), "true\n");
        assert!(hosts.fenced(self.since).is_empty());
        let states = hosts.on_all(&format!(
            "systemctl show --value --property=Id,ActiveState,UnitFileState {unit}"
        ));
        let under_old_name =
            hosts.on_all("systemctl show --value --property=ActiveState,UnitFileState pacemaker");
        for (number, state) in states.iter().enumerate() {
            let at_boot = if number == 0 { "enabled" } else { "disabled" };
            assert_eq!(*state, format!("{unit}.service\nactive\n{at_boot}\n"));
            assert_eq!(under_old_name[number], format!("active\n{at_boot}\n"));
        }

        // The journal attributes lines by the control group.
        for group in hosts.on_all(&format!("systemctl show --value --property=ControlGroup {unit}"))
        {
            assert_eq!(group, format!("/system.slice/{unit}.service\n"));
        }
    }

    fn assert_no_loss(&self) {
        self.hosts.sh(CLIENT, "touch /run/stop").unwrap();
        self.hosts
            .wait("the load has ended", || self.hosts.sh(CLIENT, "test -e /run/stopped").is_ok());
        let log = self.hosts.sh(CLIENT, "cat /run/load").unwrap();
        let is_fine = |line: &&str| *line == "served" || line.contains(" 0% packet loss");
        let (fine, lost): (Vec<&str>, Vec<&str>) = log.lines().partition(is_fine);
        println!("{} requests, each with 25 pings", fine.len() / 2);
        assert!(fine.len() > 10 && lost.is_empty(), "{lost:?}");
    }

    /// Starts a command, and kills it when it prints `step`.
    fn interrupt(&self, node: &str, command: &str, step: &str) {
        let hosts = &self.hosts;
        hosts.run(node, &format!(": >/run/said; {command} >>/run/said 2>&1 &"));
        hosts.run(
            node,
            &format!("until grep -q '{step}\\|^systole:' /run/said; do sleep 0.1; done"),
        );
        hosts.signal(node, "systole takeover", Signal::SIGKILL).unwrap();
        assert!(hosts.run(node, "cat /run/said").contains(step));
    }
}

#[test]
#[ignore = "needs root and packages"]
fn one_command_takes_over_and_one_hands_back() {
    let site = Site::start("takeover-ssh", 3);
    let hosts = &site.hosts;
    let block = |heading| commands(section(PAGE, heading), 0).trim_end().to_owned();
    let state = "cibadmin --query | sed 1q; ls /var/lib";
    let before = hosts.on_all(state);
    assert!(hosts.run("node1", &block("1. Check")).contains("The cluster can switch to Systole"));
    assert_eq!(hosts.on_all(state), before);

    hosts.run("node2", "apt-mark hold pacemaker");
    hosts.run("node3", "echo PCMK_node_start_state=standby >>/etc/default/pacemaker");
    let said = hosts.exits(1, "node1", &block("1. Check"));
    assert!(said.contains("apt-mark unhold pacemaker") && said.contains("node3: PCMK_node_start"));
    hosts.run("node2", "apt-mark unhold pacemaker");
    hosts.run("node3", "sed -i '$d' /etc/default/pacemaker");

    let said = hosts.run("node1", &format!("{} --yes", block("2. Switch")));
    assert!(said.contains("replace the packages corosync and pacemaker* with systole"), "{said}");
    site.assert_managed_by("systole");
    hosts.on_all("cmp authkey /var/lib/systole-takeover/backup-*/etc/corosync/authkey");
    assert!(hosts.run("node2", "pcs status").contains("pacemaker: active"));
    assert!(hosts.run("node2", "crm status").contains("Online: [ node1 node2 node3 ]"));

    // A cluster that was created with Systole has these obstacles.
    hosts.run(
        "node1",
        "systole resource create own ocf:systole:dummy
         systole property set fencing-action=off
         cibadmin --modify --xml-text '<cib crm_feature_set=\"3.20.5\"/>'
         crm_resource --wait",
    );
    let said = hosts.exits(107, "node2", "systole takeover --back --yes");
    assert!(said.contains("own uses ocf:systole:dummy") && said.contains("stonith-action"));
    for remedy in said.lines().filter_map(|line| line.strip_prefix("  Remedy: run: ")) {
        hosts.run("node1", remedy);
    }
    hosts.run("node1", "systole resource delete own; crm_resource --wait");

    hosts.run("node2", &format!("{} --yes", block("Back to Pacemaker")));
    site.assert_managed_by("pacemaker");
    site.assert_no_loss();
    let order = hosts.on_all("systemctl show --property=Before site").concat();
    assert!(order.contains("pacemaker.service") && !order.contains("systole"));
    hosts.run("node1", "pcs resource disable site --wait=120");
}

#[test]
#[ignore = "needs root and packages"]
fn a_switch_node_by_node_is_interrupted_reversed_and_resumed() {
    let site = Site::start("takeover-each", 2);
    let hosts = &site.hosts;
    let forward = format!("{FORWARD} --yes");
    hosts.run("node1", "dpkg-deb --extract systole_*.deb try");
    hosts.exits(1, "node1", "try/usr/sbin/systole takeover --yes --force");
    site.assert_managed_by("pacemaker");

    site.interrupt("node1", &forward, "Entering maintenance");
    site.interrupt("node1", &forward, "Stopping Corosync");
    site.interrupt("node1", &forward, "Waiting for node2");
    site.interrupt("node1", &format!("{RESUME} --back"), "Installing Pacemaker");
    hosts.run("node1", &format!("{RESUME} --back"));
    site.assert_managed_by("pacemaker");

    hosts.run("node2", &format!("{forward} --no-wait"));
    let status =
        "until systole status | grep 'is unfinished'; do sleep 1; done; systole status || true";
    assert!(!hosts.run("node2", status).contains("maintenance-mode=false"));
    assert!(hosts.exits(190, "node2", "systole takeover --check").contains("unfinished"));
    let said = hosts.run("node2", "! systole property set maintenance-mode=false");
    assert!(said.contains("abandons an unfinished switch"));
    // A resource fails while the cluster does not manage it.
    hosts.run("node1", "mv /run/active.agent /run/failed");
    // As in Pacemaker, the order of the nodes in the status section decides whether the instance has a number.
    let said = hosts.exits(107, "node1", &forward).replace("agent:1_", "agent_");
    assert!(said.contains("agent_start_0 on node1"), "{said}");
    hosts.run("node1", "mv /run/failed /run/active.agent; crm_resource --refresh --resource agent");
    hosts.run("node2", RESUME);
    site.assert_managed_by("systole");
    site.assert_no_loss();
    assert!(hosts.run("node1", RESUME).contains("The cluster runs Systole"));
}

#[test]
#[ignore = "needs root and packages"]
fn sbd_fences_after_a_takeover() {
    let disk = SharedDisk::new().unwrap();
    let disk = disk.path();
    let hosts = Hosts::boot("takeover-sbd", 2);
    hosts.write(
        "sbd-unit",
        &std::fs::read_to_string("/usr/lib/systemd/system/sbd.service").unwrap(),
    );
    hosts.run("node1", &format!("sbd -d {disk} -1 10 -4 20 create"));

    // With SysRq, `sbd` would reset this machine instead of its host.
    let set_up_sbd = format!(
        "for file in /proc/sysrq-trigger /proc/sys/kernel/sysrq; do [ ! -e $file ] || mount --bind /dev/null $file; done
         printf '%s\\n' SBD_DEVICE={disk} SBD_WATCHDOG_DEV=/dev/null SBD_MOVE_TO_ROOT_CGROUP=no \
             SBD_TIMEOUT_ACTION=noflush,reboot >>/etc/default/sbd
         cp sbd-unit /usr/lib/systemd/system/sbd.service
         systemctl daemon-reload
         systemctl enable sbd"
    );
    let site = Site::start_on(hosts, &set_up_sbd);
    let hosts = &site.hosts;
    hosts.on_all("systemctl is-active sbd");

    // It warns of the setting for control groups.
    let checked = hosts.exits(190, "node1", &commands(section(PAGE, "1. Check"), 0));
    assert!(checked.contains("The cluster can switch to Systole"), "{checked}");
    hosts.run("node1", &format!("{FORWARD} --ssh --yes"));
    site.assert_managed_by("systole");
    site.assert_no_loss();

    hosts.run("node2", "touch /run/before");
    hosts.run("node1", "systole stonith create disk fence_sbd; systole stonith level add node2 1 disk; systole stonith fence node2");
    hosts.wait("node2 was reset", || hosts.sh("node2", "test ! -e /run/before").is_ok());
}
