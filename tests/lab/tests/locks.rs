//! The distributed lock manager, with GFS2, OCFS2 and LVM, on guests with their own kernels and shared disks.
//! Its daemon is linked against Corosync's libraries, and asks the cluster to fence lost nodes.

use tempfile::TempDir;
use tests_lab::{Guests, Lab, UNPACKED, client_libraries};

/// The packages with the programs, and their libraries.
const PACKAGES: [&str; 10] = [
    "dlm-controld",
    "gfs2-utils",
    "libaio1",
    "libdevmapper-event1.02.1",
    "libdlm3",
    "libdlmcontrol3",
    "libsanlock-client1",
    "lvm2",
    "lvm2-lockd",
    "ocfs2-tools",
];
const DISK: u64 = 256 << 20;

/// Loads the modules.
const PREPARE: &str = r#"set -e
mkdir -p /run/modules/lib
ln -s /usr/lib/uml/modules /run/modules/lib/modules
modprobe -d /run/modules -a dlm gfs2
mountpoint -q /sys/kernel/config || mount -t configfs new /sys/kernel/config
mkdir /run/data
# Without udev, nothing creates this directory. The kernel creates the devices.
mountpoint -q /dev || mount -t devtmpfs new /dev
ln -sfn /dev /dev/misc
"#;

/// Creates a fence device that reports a host as off when the test signals it, and starts the daemon.
const CONFIGURE: &str = r#"set -e
cat >"$HA_SBIN_DIR/fence_lab" <<'END'
#!/bin/sh
case $(grep ^action=) in
*=off | *=reboot)
    touch /run/asked
    until [ -e /run/off ]; do sleep 0.1; done
    ;;
esac
END
chmod +x "$HA_SBIN_DIR/fence_lab"
systole --force stonith create power fence_lab pcmk_host_list=node1,node2,node3
daemon="dlm_controld --foreground --enable_startup_fencing 0 --post_join_delay 3"
systole resource create dlm ocf:systole:process \
    "command=/usr/bin/env PATH=$PATH LD_LIBRARY_PATH=$LD_LIBRARY_PATH $daemon" \
    op monitor interval=10s --clone
"#;

/// Configures LVM to use the lock manager, without udev.
const VOLUMES: &str = r#"set -e
modprobe -d /run/modules dm-mod
mkdir -p "$LVM_SYSTEM_DIR" /run/lvm
cat >"$LVM_SYSTEM_DIR/lvm.conf" <<'END'
global { use_lvmlockd = 1 locking_dir = "/run/lvm/lock" }
devices { types = ["ubd", 16] obtain_device_list_from_udev = 0 }
activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }
backup { backup = 0 archive = 0 }
END
lvmlockd --foreground --gl-type dlm >/run/lvmlockd.log 2>&1 &
"#;

/// Configures OCFS2 to use the lock manager.
const OCFS2: &str = "modprobe -d /run/modules -a ocfs2 ocfs2_stack_user &&
printf pcmk >/sys/fs/ocfs2/cluster_stack";

/// Eight processes each request a lock at the moment when the kernel is notified that node2 is lost.
const LOCK_AT_THE_LOSS: &str = r#"perl -e '
for $number (1 .. 8) {
    open FILE, ">", "/run/data/$number" or die;
    next if fork;
    select undef, undef, undef, 0.001 while -e "/sys/kernel/config/dlm/cluster/comms/2";
    flock FILE, 2 or die;
    close FILE;
    exec "touch", "/run/locked.$number";
}' >/run/perl.log 2>&1"#;

/// Mounts GFS2 and keeps appending lines to a locked file: the previous line count and the host.
const KEEP_WRITING: &str = r#"set -e
mount -t gfs2 /dev/ubda /run/data
perl -e '
for (;;) {
    open LOG, ">>", "/run/data/log" or die;
    flock LOG, 2 or die;
    open ALL, "<", "/run/data/log" or die;
    $count = () = <ALL>;
    syswrite LOG, "$count $ARGV[0]\n";
    close LOG;
    select undef, undef, undef, 0.05;
}' $(hostname) >/run/writer.log 2>&1 &
"#;

/// Succeeds if the lock manager has never lost a node.
const NOBODY_WAS_LOST: &str = "dlm_tool dump >/run/dump && ! grep 'nodedown [1-9]' /run/dump";

/// Guests with the lock manager, which share the disks `/dev/ubda` and `/dev/ubdb`.
struct Hosts {
    guests: Guests,
    /// Commands that set the search paths for the programs and their libraries.
    environment: String,
    _directory: TempDir,
}

impl Hosts {
    fn start(name: &str, count: usize) -> Hosts {
        let directory = tempfile::tempdir().unwrap();
        client_libraries(directory.path()).unwrap();
        let disks = [0, 1].map(|number| {
            let disk = directory.path().join(format!("disk{number}"));
            std::fs::File::create(&disk).unwrap().set_len(DISK).unwrap();
            format!("ubd{number}c={}", disk.display())
        });
        let unpacked = |part: &str| {
            let both = |name| format!("{UNPACKED}/{name}/usr/{part}:{UNPACKED}/{name}/{part}");
            PACKAGES.map(both).join(":")
        };
        // Both directories have `dlm_stonith`, and Systole's comes first, as with its package.
        let environment = format!(
            "export LD_LIBRARY_PATH={}:{} PATH=$PATH:{} LVM_SYSTEM_DIR=/run/lvm-settings\n",
            directory.path().display(),
            unpacked("lib/x86_64-linux-gnu"),
            unpacked("sbin"),
        );
        let guests = Guests::start(Lab::cluster(name, count), &disks.join(" ")).unwrap();
        let hosts = Hosts { guests, environment, _directory: directory };
        hosts.on_all(PREPARE);
        hosts.must("node1", CONFIGURE);
        hosts.wait_for_lock_managers();
        hosts
    }

    /// Until the lock managers are up, the kernel has no addresses for the nodes.
    fn wait_for_lock_managers(&self) {
        let count = self.nodes().len();
        let all = format!("test $(dlm_tool status | grep -c '^node [0-9] M') = {count}");
        for node in self.nodes() {
            self.wait("the lock manager knows all nodes", node, &all);
        }
    }

    fn nodes(&self) -> Vec<&str> {
        self.guests.cluster.nodes().iter().map(String::as_str).collect()
    }

    /// Suspends a node's daemon for `seconds`.
    fn pause(&self, node: &str, seconds: f32) {
        let script =
            format!("set -- $(pidof systole); kill -STOP $@; sleep {seconds}; kill -CONT $@");
        self.must(node, &script);
    }

    /// Brings a fenced host back. Its lock manager may have started before the modules were loaded.
    fn bring_back(&self, node: &str) {
        self.guests.cluster.power_on(node).unwrap();
        self.guests.wait_complete();
        self.must(node, PREPARE);
        self.must(node, "systole resource cleanup dlm");
        self.wait_for_lock_managers();
    }

    /// Waits until each of these nodes appends more lines, with [`KEEP_WRITING`].
    fn wait_for_writers(&self, nodes: &[&str]) {
        for node in nodes {
            let count = format!("grep -c {node} /run/data/log");
            self.wait("the file can be read", "node1", &format!("{count} >/run/count"));
            let more = format!("test $({count}) -gt $(cat /run/count)");
            self.wait(&format!("{node} goes on writing"), "node1", &more);
        }
    }

    fn ask(&self, node: &str, script: &str) -> anyhow::Result<String> {
        self.guests.ask(node, &format!("{}{script}", self.environment))
    }

    #[track_caller]
    fn must(&self, node: &str, script: &str) -> String {
        self.ask(node, script).unwrap()
    }

    #[track_caller]
    fn on_all(&self, script: &str) {
        for node in self.nodes() {
            self.must(node, script);
        }
    }

    /// Waits until the script succeeds on a node.
    #[track_caller]
    fn wait(&self, what: &str, node: &str, script: &str) {
        self.guests.cluster.wait(what, || self.ask(node, script).is_ok());
    }

    /// Asserts that the lock manager stopped all lockspaces before it removed the lost node2 from the kernel.
    /// Otherwise a lock request in between has no destination: it is lost, or GFS2 panics the kernel.
    fn assert_locking_stopped_first(&self) {
        let log = self.must("node1", "dlm_tool dump");
        let (before, _) = log.rsplit_once("cluster node 2 removed").expect(&log);
        let (_, loss) = before.split_once("remove nodeid 2 reason nodedown").expect(&log);
        let spaces = self.must("node1", "ls /sys/kernel/dlm");
        assert!(!spaces.is_empty());
        for space in spaces.lines() {
            assert!(loss.contains(&format!("{space} stop_kernel")), "{space}:\n{log}");
        }
    }

    /// Both nodes have mounted the file system. One node's lock blocks the other until the holder is lost and
    /// fenced.
    fn share_a_file(&self) {
        self.must("node1", "echo written by node1 >/run/data/file");
        assert_eq!(self.must("node2", "cat /run/data/file"), "written by node1\n");
        self.must("node2", "flock /run/data/file sleep 1000 >/run/flock.log 2>&1 &");
        let lock = "flock --nonblock /run/data/file true";
        self.wait("node2 has the lock", "node1", &format!("! {lock}"));
        self.must("node1", "flock /run/data/file touch /run/free >/run/flock.log 2>&1 &");
        self.must("node1", LOCK_AT_THE_LOSS);
        self.guests.cluster.power_off("node2").unwrap();
        self.wait("node2 is being fenced", "node1", "test -e /run/asked");
        self.assert_locking_stopped_first();
        let is_kept = self.ask("node1", "test ! -e /run/free");
        is_kept.expect("the lock is kept until the fence is confirmed");
        self.must("node1", "touch /run/off");
        self.wait("somebody else gets the lock", "node1", &format!("test -e /run/free && {lock}"));
        self.wait("no request is lost", "node1", "test $(ls /run/locked.* | wc -l) = 8");
        self.must("node1", "echo more >>/run/data/file");
        // Leaving a lockspace closes one of the daemon's connections from within a callback.
        let daemon = || self.must("node1", "dlm_tool status >/dev/null && pidof dlm_controld");
        let before = daemon();
        self.must("node1", "umount /run/data");
        assert_eq!(daemon(), before);
    }
}

#[test]
#[ignore = "needs root and packages"]
fn two_hosts_lock_and_write_one_file_system() {
    let hosts = Hosts::start("locks", 2);
    // A separate lockspace, as applications use.
    hosts.on_all("dlm_tool join orders >/run/join.log 2>&1 &");
    hosts.wait("both are in the lock space", "node1", "dlm_tool ls orders | grep 'members  *1 2'");

    hosts.must("node1", "mkfs.gfs2 -O -K -p lock_dlm -t lab:data -j 2 -J 8 /dev/ubda");
    hosts.on_all("mount -t gfs2 /dev/ubda /run/data");

    // The lock manager would request a fence if the pause were reported to it.
    hosts.pause("node2", 0.8);
    hosts.must("node2", "systole property set cluster-recheck-interval=7min");
    hosts.on_all(NOBODY_WAS_LOST);

    hosts.share_a_file();
}

#[test]
#[ignore = "needs root and packages"]
fn ocfs2_and_shared_volume_groups_use_the_lock_manager_as_well() {
    let hosts = Hosts::start("volumes", 2);
    hosts.on_all(VOLUMES);
    for node in hosts.nodes() {
        hosts.wait("lvmlockd answers", node, "lvmlockctl --info");
    }
    hosts.must(
        "node1",
        "lvm vgcreate --shared both /dev/ubdb && lvm lvcreate -an -Zn -L8M -n one both",
    );
    hosts.must("node2", "lvm vgchange --lockstart && lvm lvchange -aey both/one");
    let activate = "lvm lvchange -aey both/one";
    let refused = hosts.ask("node1", activate).unwrap_err().to_string();
    assert!(refused.contains("locked by other host"), "{refused}");

    hosts.on_all(OCFS2);
    hosts.must(
        "node1",
        "mkfs.ocfs2 --cluster-stack=pcmk --cluster-name=lab -N 2 -J size=8M /dev/ubda",
    );
    let mount = "mount.ocfs2 /dev/ubda /run/data";
    hosts.on_all(mount);
    hosts.share_a_file();
    hosts.must("node1", activate);

    hosts.bring_back("node2");
    hosts.must("node2", OCFS2);
    hosts.on_all(mount);
    assert_eq!(hosts.must("node2", "cat /run/data/file"), "written by node1\nmore\n");
    hosts.must("node2", "echo back >>/run/data/file && umount /run/data");
    assert_eq!(hosts.must("node1", "tail -1 /run/data/file"), "back\n");
}

#[test]
#[ignore = "needs root and packages"]
fn three_hosts_write_one_file_through_pauses_partitions_and_losses() {
    let hosts = Hosts::start("writers", 3);
    let (cluster, all) = (&hosts.guests.cluster, hosts.nodes());
    hosts.must("node1", "mkfs.gfs2 -O -K -p lock_dlm -t lab:data -j 3 -J 8 /dev/ubda");
    hosts.on_all(KEEP_WRITING);

    // A guest is behind a bridge on its host.
    let (unplug, plug) = ("ip link set eth0 nomaster", "ip link set eth0 master both0");
    for (node, seconds) in [("node2", 0.5), ("node1", 1.5), ("node3", 2.5)] {
        hosts.pause(node, seconds);
        hosts.wait_for_writers(&all);
        cluster.sh(node, &format!("{unplug}; sleep {seconds}; {plug}")).unwrap();
        hosts.wait_for_writers(&all);
        hosts.on_all(NOBODY_WAS_LOST);
    }

    for (node, other, has_power) in [("node3", "node2", false), ("node2", "node3", true)] {
        let rest = ["node1", other];
        let on_rest = |script| rest.map(|node| hosts.ask(node, script).is_ok());
        assert_eq!(on_rest("rm -f /run/asked /run/off"), [true; 2]);
        if has_power {
            cluster.sh(node, unplug).unwrap();
        } else {
            cluster.power_off(node).unwrap();
        }
        cluster.wait("it is being fenced", || on_rest("test -e /run/asked").contains(&true));
        if has_power {
            cluster.power_off(node).unwrap();
        }
        assert_eq!(on_rest("touch /run/off"), [true; 2]);
        hosts.wait_for_writers(&rest);
        hosts.bring_back(node);
        hosts.must(node, KEEP_WRITING);
        hosts.wait_for_writers(&all);
    }
    let misnumbered = "flock /run/data/log awk '$1 != NR - 1' /run/data/log";
    assert_eq!(hosts.must("node1", misnumbered), "");
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_with_a_lockspace_does_not_leave_in_maintenance() {
    let hosts = Hosts::start("lockspace", 2);
    hosts.on_all("dlm_tool join orders >/run/join.log 2>&1 &");
    hosts.wait("both are in the lock space", "node1", "dlm_tool ls orders | grep 'members  *1 2'");
    hosts.must("node1", "systole property set maintenance-mode=true");

    let refusal = hosts.must("node2", "! systole cluster stop --force 2>&1");
    assert!(refusal.contains("DLM has the lockspace orders"), "{refusal}");

    hosts.must("node2", "kill $(cat /run/systole/systole.lock)");
    hosts.wait("it is reported", "node1", "systole health --json | grep -q node-cannot-leave");
    hosts.must("node2", "dlm_tool leave orders");
    hosts.wait("it has left", "node1", "test \"$(crm_node -p | wc -w)\" = 1");
    hosts.must("node1", "! test -e /run/asked");
}
