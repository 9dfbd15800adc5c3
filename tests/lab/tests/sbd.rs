//! SBD fencing through shared disks, and interoperation with Debian's `sbd` and `fence_sbd`.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::Duration;

use tests_lab::{Cluster, Guest, LabBuilder, ONE_NODE, SharedDisk, UNPACKED, libraries};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

fn foreign() -> String {
    format!("{UNPACKED}/sbd/usr/sbin/sbd")
}

/// Runs a program that must succeed; returns its output.
#[track_caller]
fn run(words: &[&str]) -> String {
    let mut command = Command::new(words[0]);
    let output = command.args(&words[1..]).env("LD_LIBRARY_PATH", libraries()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success(),
        "{words:?}: {text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    text
}

#[test]
#[ignore = "needs root and packages"]
fn sbd_and_systole_read_what_the_other_one_writes() {
    let disk = SharedDisk::new().unwrap();
    let (ours, theirs) = (systole(), foreign());
    let ours = |words: &[&str]| run(&[&[&*ours, "sbd", "-d", disk.path()], words].concat());
    let theirs = |words: &[&str]| run(&[&[&*theirs, "-d", disk.path()], words].concat());
    theirs(&["-1", "3", "-2", "0", "-4", "6", "create"]);
    assert_eq!(ours(&["dump"]), theirs(&["dump"]));
    theirs(&["allocate", "node1"]);
    ours(&["allocate", "node2"]);
    ours(&["allocate", "NODE1"]);
    theirs(&["-n", "node1", "message", "node2", "off"]);
    ours(&["-n", "node2", "message", "node1", "test"]);
    let expected = "0\tnode1\ttest\tnode2\n1\tnode2\toff\tnode1\n";
    assert_eq!((ours(&["list"]), theirs(&["list"])), (expected.to_owned(), expected.to_owned()));

    ours(&["create", "-1", "4", "-2", "0"]);
    let dumped = theirs(&["dump"]);
    assert!(dumped.contains("(watchdog) : 4") && dumped.contains("(msgwait)  : 8"), "{dumped}");
    assert_eq!(dumped, ours(&["dump"]));
    assert_eq!((ours(&["list"]), theirs(&["list"])), (String::new(), String::new()));
}

/// Writes to a frozen file system block in the kernel, like writes to a disk whose path is lost.
#[test]
#[ignore = "needs root and packages"]
fn a_fence_is_reported_while_one_of_three_disks_hangs() {
    let script = "
        mount -t tmpfs new /mnt
        cd /mnt
        truncate -s 16M image
        mkfs.ext4 -q image
        mkdir frozen
        mount -o loop image frozen
        truncate -s 1M one two frozen/three
        disks='-d one -d two -d frozen/three'
        $0 sbd $disks create -1 3 -2 0
        $0 sbd $disks allocate node1
        fsfreeze -f frozen
        (sleep 60; touch late; fsfreeze -u frozen) >/dev/null 2>&1 &
        $0 fence_systole_sbd --devices=one,two,frozen/three -o reboot -n node1
        test ! -e late
        fsfreeze -u frozen";
    let apart = ["unshare", "-m", "-p", "-f", "--mount-proc", "--kill-child"];
    let output = run(&[&apart[..], &["sh", "-ec", script, &systole()]].concat());
    assert!(output.contains("Success"), "{output}");
}

fn systole() -> String {
    std::env::var("SYSTOLE_BIN").expect("SYSTOLE_BIN names the program")
}

/// Hosts that watch these disks and have Debian's SBD programs.
fn watchers(name: &str, disks: &[SharedDisk]) -> LabBuilder {
    let agents = format!("{UNPACKED}/fence-agents/usr");
    let lab = Cluster::lab(name, 3).watch_disks(disks).unwrap();
    lab.tool("fence_sbd", format!("{agents}/sbin/fence_sbd"))
        .tool("sbd", foreign())
        .env("PYTHONPATH", format!("{agents}/share/fence"))
        .env("LD_LIBRARY_PATH", libraries())
}

/// Isolates the node that has the address; the other nodes fence it through SBD.
fn is_fenced_by_disk(cluster: &Cluster) {
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    cluster.settle();
    // This file does not survive a reboot.
    cluster.sh(&owner, "touch /run/before").unwrap();
    cluster.isolate(&owner);
    cluster.wait("the host is reset", || cluster.sh(&owner, "test ! -e /run/before").is_ok());
    cluster.wait_formed();
    let other = cluster.another(&[&owner]);
    cluster.wait("the fence is confirmed", || {
        let history = cluster.must(other, "stonith history");
        history.contains(&format!("reboot of {owner} by disk for ")) && history.contains(": done")
    });
    cluster.settle();
    cluster.wait_owner(&watch, None);
    // Two hosts that both had the address would take turns in this list.
    assert!(cluster.owners(&watch).len() <= 2, "{:?}", cluster.owners(&watch));
    cluster.must(other, "stonith history --clear");
}

#[test]
#[ignore = "needs root and packages"]
fn nodes_are_fenced_by_disk_with_the_agents_of_both_and_beside_sbd() {
    let disks =
        [SharedDisk::new().unwrap(), SharedDisk::new().unwrap(), SharedDisk::new().unwrap()];
    let cluster = Cluster::start_lab(watchers("sbd", &disks).build().unwrap());
    let names = disks.iter().map(SharedDisk::path).collect::<Vec<_>>();
    let options = names.iter().flat_map(|name| ["-d", name]).collect::<Vec<_>>().join(" ");

    let mut statistics = String::new();
    cluster.wait("all disks have been read", || {
        // On Corosync, the name belongs to its own tool.
        let own_tool = "bash -c 'exec -a corosync-cmapctl ${LAB_PROGRAM:-systole} -m stats'";
        statistics = cluster.sh("node1", own_tool).unwrap();
        statistics.matches(".status (str) = healthy\n").count() == names.len()
    });
    for (at, name) in names.iter().enumerate() {
        assert!(statistics.contains(&format!("sbd.{at}.device (str) = {name}\n")), "{statistics}");
    }

    // Messages in both directions, with a watcher of each kind. The `sbd` watcher runs on a separate host. It
    // would reset this machine through a file that no namespace hides, so it runs in trace mode, where it
    // only exits, and the file is masked as well.
    let watch = format!(
        "exec unshare -m sh -ec '\
         for file in /proc/sysrq-trigger /proc/sys/kernel/sysrq; do \
         [ ! -e $file ] || mount --bind /dev/null $file; done; \
         SBD_SYNC_RESOURCE_STARTUP=no sbd {options} -Z -Z -n other -W -W -F 1 -S 0 -P -P \
         -p /run/sbd.pid watch'"
    );
    let send = |to: &str, what: &str| {
        cluster.sh("node1", &format!("sbd {options} message {to} {what}")).unwrap();
    };
    let is_clear = |node: &str| {
        let listed = cluster.must("node1", "sbd list");
        listed.matches(&format!("\t{node}\tclear\t")).count() == names.len()
    };
    send("node2", "test");
    cluster.wait("node2 logs the message and removes it", || {
        cluster.consoles().contains("contains the message 'test' from node1") && is_clear("node2")
    });
    cluster.spawn("client", &["sh", "-c", &watch]).unwrap();
    cluster.wait("sbd watches", || is_clear("other"));
    cluster.must("node1", "sbd message other test");
    cluster.wait("sbd removes the message", || is_clear("other"));
    let runs = || {
        let processes = cluster.processes("client").unwrap();
        processes.iter().any(|(_, command)| command.contains("sbd: inquisitor"))
    };
    assert!(runs());
    cluster.must("node1", "sbd message other reset");
    cluster.wait("sbd obeys", || !runs());

    // `systole sbd watch` has no trace mode, so its host is reset.
    cluster.sh("client", "touch /run/before").unwrap();
    let watch = format!("exec systole sbd {options} -n far watch");
    cluster.spawn("client", &["sh", "-c", &watch]).unwrap();
    cluster.wait("it watches", || is_clear("far"));
    cluster.must("node1", "sbd message far test");
    cluster.wait("it removes the message", || is_clear("far"));
    cluster.must("node1", "sbd message far reset");
    cluster.wait("the host is reset", || cluster.sh("client", "test ! -e /run/before").is_ok());

    let devices = names.join(",");
    let sbd = format!("sbd_path={}", foreign());
    for (agent, more) in [("fence_sbd", sbd.as_str()), ("fence_systole_sbd", "")] {
        cluster.must(
            "node1",
            &format!(
                "--force stonith create disk {agent} devices={devices} {more} op monitor interval=20s"
            ),
        );
        if agent == "fence_sbd" {
            cluster.make_vip("web", VIP, "");
        }
        is_fenced_by_disk(&cluster);
        cluster.must("node1", "resource delete disk");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn pcs_and_crm_use_the_disks() {
    let (disk, other) = ([SharedDisk::new().unwrap()], SharedDisk::new().unwrap());
    let lab = watchers("sbd-peers", &disk).peers().unwrap();
    let cluster = Cluster::start_lab(lab.build().unwrap());
    let sh = |script: &str| cluster.sh("node1", script).unwrap();
    let (used, new) = (disk[0].path(), other.path());
    sh(&format!(
        "pcs stonith sbd device setup device={new} watchdog-timeout=7 msgwait-timeout=14 --force"
    ));
    let dumped = cluster.must("node1", &format!("sbd -d {new} dump"));
    assert!(dumped.contains("(watchdog) : 7") && dumped.contains("(msgwait)  : 14"), "{dumped}");
    assert!(sh("pcs stonith sbd local_config_in_json").contains(used));
    sh(&format!("pcs stonith sbd device message {used} node2 test"));
    cluster.wait("the node has the message", || {
        cluster.consoles().contains("contains the message 'test' from node1")
    });

    // As `crm cluster init sbd` configures it: the disks are those in SBD_DEVICE.
    sh("crm configure primitive stonith-sbd stonith:external/sbd");
    cluster.settle();
    assert!(sh("crm_resource --locate -r stonith-sbd").contains("is running on"));
    cluster.sh("node3", "touch /run/before").unwrap();
    cluster.must("node1", "stonith fence node3");
    cluster.wait("the host is reset", || cluster.sh("node3", "test ! -e /run/before").is_ok());
}

/// Runs in a guest with its own kernel and watchdog.
#[test]
#[ignore = "needs root and packages"]
fn a_node_with_a_watchdog_announces_its_reset_so_the_sender_need_not_wait() {
    let directory = tempfile::Builder::new().prefix("sbd-").tempdir().unwrap();
    let path = directory.path();
    fs::write(path.join("corosync.conf"), ONE_NODE).unwrap();
    let disk = path.join("disk");
    File::create(&disk).unwrap().set_len(1 << 20).unwrap();
    let disk = disk.to_str().unwrap();
    run(&[&systole(), "sbd", "-d", disk, "create", "-1", "15", "-2", "0", "-4", "60"]);
    let script = include_str!("../guests/sbd.sh");
    let mut guest = Guest::start(script, path, "256M", &[&format!("ubd0c={disk}")]).unwrap();
    while !path.join("ready").exists() {
        assert!(!guest.has_ended(), "{}", guest.told());
        std::thread::sleep(Duration::from_millis(100));
    }
    let answer = run(&[&systole(), "sbd", "-d", disk, "message", "alpha", "reset"]);
    let told = guest.wait().unwrap();
    assert!(answer.contains("alpha acted on the message"), "{answer}{told}");
    assert!(told.contains("the host was reset"), "{told}");
}

#[test]
#[ignore = "needs root and packages"]
fn one_command_enables_sbd_and_only_watched_disks_fence() {
    let disks = [SharedDisk::new().unwrap(), SharedDisk::new().unwrap()];
    let [disk, other] = disks.each_ref().map(SharedDisk::path);
    let cluster = Cluster::start("sbd-enable", 3);
    let enable = format!("stonith sbd enable {disk} --watchdog none");

    fs::write(disk, "data").unwrap();
    for command in [&enable, &format!("sbd -d {disk} create")] {
        assert!(cluster.must_fail("node1", command).contains("holds other data"));
    }
    cluster.sh("node3", &format!("mount --bind {other} {disk}")).unwrap();
    let said = cluster.must_fail("node1", &format!("{enable} --force"));
    assert!(said.contains("node3: ") && said.contains("not enabled"), "{said}");

    // A copy has the same header.
    fs::write(other, fs::read(disk).unwrap()).unwrap();
    let said = cluster.must_fail("node1", &enable);
    assert!(said.contains("node3 has not answered a test message"), "{said}");
    cluster.sh("node3", &format!("umount --lazy {disk}")).unwrap();

    cluster.sh("node1", &format!("systole {enable} --dry-run; test $? = 10")).unwrap();
    cluster.must("node1", &enable);
    cluster.must("node1", "stonith sbd disable");
    cluster.must("node1", &enable);
    cluster.must("node1", "property set fencing-verify-interval=5s");
    cluster.sh("node3", "touch /run/before").unwrap();
    cluster.must("node1", "stonith fence node3");
    cluster.wait_formed();
    cluster.sh("node3", "test ! -e /run/before").unwrap();
    cluster.wait_says("node1", "stonith readiness", "node3 can be fenced");

    // The slots stay on the disk.
    cluster.must("node1", "property set fencing-sbd-disks=");
    cluster.wait_says("node1", "stonith readiness", "node3 watches no SBD disk");
    assert!(cluster.must_fail("node1", "stonith fence node3").contains("watches no SBD disk"));
}
