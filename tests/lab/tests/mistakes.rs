//! Configuration errors and full disks: messages give the problem, its location and a remedy, and no data is
//! lost.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tests_lab::{Bmc, Cluster, Lab};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

/// Each mistake in `corosync.conf` is refused at the start with the file, the line and a remedy.
#[test]
#[ignore = "needs root and packages"]
fn a_wrong_corosync_conf_is_named_with_line_and_remedy() {
    let lab = Lab::cluster("conf", 3).command(["sleep", "1000"]).bmc(Bmc::None).build().unwrap();
    lab.power_on("node1").unwrap();
    let good = lab.sh("node1", "cat /etc/corosync/corosync.conf").unwrap();
    let line_of = |text: &str, part: &str| {
        text.lines().position(|line| line.contains(part)).map(|at| at + 1).expect("a line")
    };
    let said = |conf: &str| {
        let script = format!("cat >/etc/corosync/corosync.conf <<'END'\n{conf}END");
        lab.sh("node1", &script).unwrap();
        let output = lab.exec("node1", &["systole", "daemon"], Duration::from_secs(5)).unwrap();
        assert!(!output.success() && output.code().is_some(), "it starts:\n{conf}");
        output.stderr
    };
    // Text, replacement, words expected in the error, and text of the expected line.
    for (old, new, words, at) in [
        ("aes256", "aes999", &["crypto_cipher", "aes256"][..], "aes999"),
        ("nodeid: 2", "nodeid: two", &["nodeid"], "nodeid: two"),
        ("nodeid: 3", "nodeid: 2", &["nodeid"], "ring0_addr: 10.77.0.3"),
        ("version: 2", "version: 7", &["version"], "version: 7"),
        ("    version: 2", "    version 2", &[], "version 2"),
    ] {
        let bad = good.replacen(old, new, 1);
        assert_ne!(good, bad);
        let text = said(&bad);
        let place = |line: usize| text.contains(&format!("/etc/corosync/corosync.conf:{line}:"));
        let line = line_of(&bad, at);
        // Errors that concern a whole section name its first line.
        assert!((line - 1..=line).any(place), "{new}: not at line {line}: {text}");
        assert!(words.iter().all(|word| text.contains(word)), "{new}: {text}");
        assert!(text.contains("; "), "no remedy for {new}: {text}");
        println!("{}", text.trim());
    }
    // The local node is not in the file.
    let text = said(&good.replace("node1", "alpha").replace("10.77.0.1\n", "10.77.0.77\n"));
    assert!(text.contains("node1") && text.contains("name"), "{text}");
    println!("{}", text.trim());
    // The file or the key is missing.
    lab.sh("node1", "rm /etc/corosync/corosync.conf").unwrap();
    let daemon = || lab.exec("node1", &["systole", "daemon"], Duration::from_secs(5)).unwrap();
    let text = daemon().stderr;
    assert!(text.contains("/etc/corosync/corosync.conf") && text.contains("--config"), "{text}");
    println!("{}", text.trim());
    let script = format!("cat >/etc/corosync/corosync.conf <<'END'\n{good}END");
    lab.sh("node1", &format!("{script}\nrm /etc/corosync/authkey")).unwrap();
    let text = daemon().stderr;
    assert!(text.contains("/etc/corosync/authkey") && text.contains("keygen"), "{text}");
    println!("{}", text.trim());
    // The failed starts have created nothing.
    lab.sh("node1", "test ! -e /var/lib/pacemaker/cib/cib.xml").unwrap();
}

/// Mistakes in the CIB and missing agents are refused or shown, and running resources are not
/// affected.
#[test]
#[ignore = "needs root and packages"]
fn a_typo_in_the_cib_and_a_missing_agent() {
    let cluster = Cluster::start("typo", 3);
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    // A result that is recorded meanwhile would make the files below outdated.
    cluster.settle();
    let before = cluster.must("node2", "cib show resources");

    // A file that is not XML: file, line, column.
    cluster.sh("node1", "systole cib show >/run/good.xml").unwrap();
    cluster.sh("node1", "sed 's|</primitive>|</primitve>|' /run/good.xml >/run/bad.xml").unwrap();
    let text = cluster.must_fail("node1", "cib replace /run/bad.xml");
    println!("{text}");
    assert!(text.contains("/run/bad.xml") && text.contains("line"), "{text}");
    // Well-formed XML but an invalid CIB: the element, its location, and the allowed alternatives.
    for (typo, words) in [
        ("s|<primitive id=\"vip\"|<primitiv id=\"vip\"|; s|</resources>|</resources>|", "primitiv"),
        ("s|class=\"ocf\"|klass=\"ocf\"|", "klass"),
    ] {
        cluster.sh("node1", &format!("sed '{typo}' /run/good.xml >/run/bad.xml")).unwrap();
        let text = cluster.must_fail("node1", "cib replace /run/bad.xml");
        println!("{text}");
        assert!(text.contains(words), "{text}");
    }
    let text = cluster.must_fail("node1", "resource update vpi ip=10.77.0.101");
    assert!(text.contains("vpi") && text.contains("vip"), "{text}");
    assert_eq!(cluster.must("node3", "cib show resources"), before);

    // An agent that is not installed on any node.
    let since = Instant::now();
    let refused = cluster.must_fail("node1", "resource create lost ocf:nobody:Nothing");
    assert!(refused.contains("ocf:nobody:Nothing is not installed"), "{refused}");
    cluster.must("node1", "--force resource create lost ocf:nobody:Nothing");
    cluster.wait("the status shows the missing agent", || {
        let status = cluster.ok("node2", "status").unwrap_or_default();
        status.contains("ocf:nobody:Nothing is not installed")
    });
    println!("missing agent shown after {:?}", since.elapsed());
    let same = || cluster.owners(&watch).last() == Some(&owner);
    cluster.stays(Duration::from_secs(1), "the address stays", same);
    cluster.must("node1", "resource delete lost");

    // A damaged file on a disk is renamed, and the cluster's CIB is used.
    let other = cluster.another(&[&owner]).to_owned();
    cluster.ok(&other, "cluster stop").unwrap();
    cluster.wait("it has left", || {
        cluster.processes(&other).is_ok_and(|all| !all.iter().any(|(_, l)| l.contains("daemon")))
    });
    cluster.power_off(&other).unwrap();
    let path = cluster.disk(&other, Path::new("/var/lib/pacemaker/cib/cib.xml")).unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, text.replacen("<configuration", "<configuratoin", 1)).unwrap();
    let seen_from = cluster.another(&[&other]).to_owned();
    cluster.must(&seen_from, "property set cluster-recheck-interval=7min");
    cluster.power_on(&other).unwrap();
    cluster.wait_formed();
    let console = cluster.whole_consoles();
    assert!(console.contains("cib.xml is damaged"), "{console}");
    assert!(console.contains("/var/lib/pacemaker/cib/cib.xml.damaged-1"), "{console}");
    let kept = std::fs::read_to_string(path.with_file_name("cib.xml.damaged-1")).unwrap();
    assert!(kept.contains("<configuratoin"));
    assert!(cluster.must(&other, "property list").contains("cluster-recheck-interval=7min"));
    assert_eq!(cluster.owners(&watch), [owner]);
    assert!(cluster.fenced(since).is_empty());
}

/// A small disk that survives the host's power cycles.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(crate) fn new(directory: PathBuf) -> Self {
        std::fs::create_dir_all(&directory).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=4m", "tmpfs"]).arg(&directory);
        assert!(mount.status().unwrap().success());
        Self(directory)
    }

    pub(crate) fn fill(&self) {
        let file = self.0.join("fill");
        let mut length = 1 << 20;
        let mut content = Vec::new();
        while length > 0 {
            content.resize(content.len() + length, b'x');
            if std::fs::write(&file, &content).is_err() {
                content.truncate(content.len() - length);
                length /= 2;
            }
        }
    }

    pub(crate) fn free(&self) {
        std::fs::remove_file(self.0.join("fill")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// The other two disks acknowledge changes meanwhile.
#[test]
#[ignore = "needs root and packages"]
fn a_node_with_a_full_disk_keeps_its_services() {
    let lab = Cluster::lab("full", 3).build().unwrap();
    let directory = lab.disk("node3", Path::new("/var/lib/pacemaker")).unwrap();
    let disk = SmallDisk::new(directory.clone());
    let cluster = Cluster::start_lab(lab);
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    // The address is on the node whose disk fills up.
    cluster.must("node1", "resource move vip node3");
    cluster.settle();
    let watch = cluster.watch(VIP);
    cluster.wait("node3 has the address", || cluster.owner(&watch).as_deref() == Some("node3"));
    cluster.wait("cib.xml is up to date", || {
        std::fs::metadata(directory.join("cib/cib.journal")).is_ok_and(|journal| journal.len() == 0)
    });
    disk.fill();
    let before = std::fs::read(directory.join("cib/cib.xml")).unwrap();

    cluster.must("node1", "property set cluster-recheck-interval=7min");
    cluster.wait("the status names the disk", || {
        cluster
            .must("node1", "status")
            .contains("Node node3 cannot write its CIB: its state disk is full")
    });
    cluster.must("node1", "property set cluster-recheck-interval=9min");
    cluster.wait("the journal's reserve takes the change", || {
        std::fs::read_to_string(directory.join("cib/cib.journal")).unwrap().contains("9min")
    });

    // A new daemon has no journal, and so stores nothing.
    cluster.kill_daemon("node3");
    cluster.start_daemon("node3");
    cluster.wait_formed();
    cluster.must("node3", "property set cluster-recheck-interval=8min");
    cluster.stays(Duration::from_secs(5), "node3 serves", || {
        cluster.owner(&watch).as_deref() == Some("node3")
    });
    assert_eq!(cluster.owners(&watch), ["node3"]);
    assert!(cluster.fencing_of("node1", "node3").is_empty());
    assert_eq!(std::fs::read(directory.join("cib/cib.xml")).unwrap(), before);

    disk.free();
    cluster.wait("the problem ends", || {
        !cluster.must("node1", "status").contains("cannot write its CIB")
    });
    let text = std::fs::read_to_string(directory.join("cib/cib.xml")).unwrap();
    assert!(text.contains("8min"));
}

#[test]
#[ignore = "needs root and packages"]
fn of_two_nodes_one_with_a_full_disk_leaves_only_if_a_change_waits_for_it() {
    let lab = Cluster::lab("full-pair", 2).build().unwrap();
    let disk = SmallDisk::new(lab.disk("node2", Path::new("/var/lib/pacemaker")).unwrap());
    let cluster = Cluster::start_lab(lab);
    cluster.make_fence_devices();
    cluster.settle();
    disk.fill();
    cluster.must("node1", "property set cluster-recheck-interval=7min");
    cluster.wait_says("node1", "status", "Node node2 cannot write its CIB");

    // The journal's reserve has room for about ten of these.
    let has_left = || cluster.whole_consoles().contains("stores no further changes and is leaving");
    for number in 0..12 {
        assert!(number > 5 || !has_left());
        cluster
            .must("node1", &format!("node attribute node1 long={number}{}", "x".repeat(100_000)));
    }
    assert!(has_left());
    assert!(cluster.fencing_of("node1", "node2").is_empty());

    cluster.power_off("node2").unwrap();
    cluster.power_on("node2").unwrap();
    cluster.wait("node2 waits", || {
        cluster.consoles().contains("joins the cluster once the disk has free space")
    });
    disk.free();
    cluster.wait_formed();
}

/// After `cibadmin --erase`, the cluster recreates the entries that it maintains, the configuration can be
/// restored from the history, and the cluster can be stopped.
#[test]
#[ignore = "needs root and packages"]
fn an_erased_cib_is_restored_as_far_as_possible() {
    let cluster = Cluster::start("erased", 3);
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    let held = || {
        let on = |node: &String| {
            cluster.sh(node, "ip -4 address").unwrap_or_default().contains(&VIP.to_string())
        };
        cluster.nodes().iter().filter(|node| on(node)).count()
    };
    cluster.wait("the address is there", || held() == 1);
    cluster.settle();
    let start = Instant::now();
    let configuration = cluster.sh("node1", "cibadmin --query --scope configuration").unwrap();
    cluster.sh("node2", "cibadmin --erase --force").unwrap();
    cluster.wait("the address is gone, as it is no longer configured", || held() == 0);
    cluster.settle();
    let cib = cluster.sh("node3", "cibadmin --query").unwrap();
    for node in cluster.nodes() {
        let count = cib.matches(&format!("uname=\"{node}\"")).count();
        assert_eq!(count, 2, "{node} and its state: {cib}");
    }
    for part in ["cib-bootstrap-options-dc-version", "#feature-set", "in_ccm=\"true\""] {
        assert!(cib.contains(part), "{part}: {cib}");
    }
    let script = format!("cat >/tmp/c.xml <<'END'\n{configuration}\nEND");
    cluster.sh("node1", &script).unwrap();
    cluster.sh("node1", "cibadmin --replace --scope configuration --xml-file /tmp/c.xml").unwrap();
    cluster.wait("what is restored is started", || held() == 1);
    // A cluster whose CIB was just erased can be stopped cleanly.
    cluster.sh("node2", "cibadmin --erase --force").unwrap();
    for node in cluster.nodes() {
        cluster.ok(node, "cluster stop --force").unwrap();
        cluster.wait("it has left", || {
            cluster.processes(node).is_ok_and(|all| !all.iter().any(|(_, l)| l.contains("daemon")))
        });
    }
    assert!(cluster.fenced(start).is_empty());
}

#[test]
#[ignore = "needs root and packages"]
fn a_move_that_cannot_happen_gets_a_warning() {
    let cluster = Cluster::start("move", 3);
    cluster.must("node1", "property set fencing-enabled=false");
    cluster.must("node1", "resource create web ocf:systole:dummy --group site");
    cluster.must("node1", "constraint location site avoids node3 --wait");
    let move_to = |node: &str| {
        cluster.sh("node1", &format!("systole resource move site {node} 2>&1")).unwrap()
    };

    assert_eq!(move_to("node2").trim(), "");
    assert_eq!(move_to("node1").trim(), "");

    let warning = move_to("node3");
    assert!(warning.contains("site cannot run on node3 now"), "{warning}");
}
