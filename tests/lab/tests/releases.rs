//! Nodes of different releases, as operators and clients see them.

mod site;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use membership_base::PROTOCOL;
use tests_lab::{ArpWatch, Bmc, CLIENT, Cluster, Database, Lab, LabBuilder, Postgresql, systole};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

/// The file with the protocol versions of the release to run, if it is not the current one.
const RELEASE: &str = "/etc/corosync/release";
/// A link to the installed program, on hosts where that changes.
pub(crate) const PROGRAM: &str = "/etc/corosync/systole";

/// Restarts the daemon whenever it exits, but not while `/run/hold` exists.
const BOOT: &str = "await-recovery; while :; do if test -s /etc/corosync/release; \
                    then other-release $(cat /etc/corosync/release); else systole daemon; fi; \
                    sleep 0.2; while test -e /run/hold; do sleep 0.1; done; done";

fn lab(name: &str) -> LabBuilder {
    lab_of(name, &systole())
}

fn lab_of(name: &str, program: &Path) -> LabBuilder {
    Lab::cluster_of(name, 3, "", program)
        .command(["sh", "-c", BOOT])
        .tool("other-release", env!("CARGO_BIN_EXE_other-release"))
        .bmc(Bmc::IpmiSim)
}

/// Runs `install` on a node and stops the node cleanly. `finds` must match its next daemon. `meanwhile` runs
/// while the daemon is down.
fn restart(cluster: &Cluster, node: &str, install: &str, finds: &str, meanwhile: impl FnOnce()) {
    cluster.sh(node, install).unwrap();
    cluster.sh(node, "touch /run/hold").unwrap();
    cluster.must(node, "cluster stop");
    cluster.wait("its daemon has ended", || cluster.ok(node, "cluster status").is_err());
    meanwhile();
    cluster.sh(node, "rm /run/hold").unwrap();
    cluster.wait("its next daemon runs", || cluster.sh(node, finds).is_ok());
}

/// Restarts a node's daemon with these protocol versions.
fn install_and(cluster: &Cluster, node: &str, lowest: u8, meanwhile: impl FnOnce()) {
    let install = format!("echo {lowest} {} >{RELEASE}", lowest + 1);
    restart(cluster, node, &install, &format!("pgrep -f '[o]ther-release {lowest}'"), meanwhile);
}

fn install(cluster: &Cluster, node: &str, lowest: u8) {
    install_and(cluster, node, lowest, || {});
}

/// Starts an address and a database, and returns a client of the address.
fn put_to_use(cluster: &Cluster) -> ArpWatch {
    cluster.make_fence_devices();
    cluster.make_vip("vip", VIP, "");
    cluster.must(
        "node1",
        "resource create db ocf:systole:stateful --promotable meta resource-stickiness=100",
    );
    cluster.settle();
    let watch = cluster.watch(VIP);
    cluster.wait_owner(&watch, None);
    watch
}

/// Upgrades a node while a client continuously changes the configuration. `written` is its last change, which
/// all nodes must have in the end.
fn under_load(cluster: &Cluster, written: &AtomicU32, upgrade: impl FnOnce()) {
    let last = || written.load(Ordering::Relaxed);
    std::thread::scope(|scope| {
        // Always dropped, so that the client exits if the upgrade fails.
        let (_goes_on, over) = channel::<()>();
        scope.spawn(move || {
            let pause = Duration::from_millis(200);
            while over.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                let next = written.load(Ordering::Relaxed) + 1;
                let change = format!("property set cluster-recheck-interval={next}min");
                // The node may be the one that is being upgraded.
                if cluster.nodes().iter().any(|node| cluster.ok(node, &change).is_ok()) {
                    written.store(next, Ordering::Relaxed);
                }
            }
        });
        upgrade();
        cluster.wait_formed();
        let before = last();
        cluster.wait("changes are accepted", || last() > before + 5);
    });
    cluster.settle();
    let last = format!("{}min", last());
    for node in cluster.nodes() {
        assert!(cluster.must(node, "property list").contains(&last), "{node} has the last change");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_cluster_is_upgraded_under_load_and_rejects_incompatible_nodes() {
    let cluster = Cluster::start_lab(lab("releases").build().unwrap());
    let watch = put_to_use(&cluster);
    let (since, written) = (Instant::now(), AtomicU32::new(0));
    for node in cluster.nodes() {
        under_load(&cluster, &written, || install(&cluster, node, PROTOCOL.highest));
    }
    assert!(cluster.fenced(since).is_empty());
    let owners = cluster.owners(&watch);
    assert!(owners.len() <= 4, "the address moves only when its node is stopped: {owners:?}");

    // A release that is two ahead of the others.
    install(&cluster, "node3", PROTOCOL.highest + 2);
    let says = |who: &str| {
        let reason = format!("{who} node cannot join the cluster until both run the same release");
        cluster.wait(&reason, || cluster.consoles().contains(&reason));
    };
    says("this");
    // On Corosync, that daemon exits instead of waiting outside.
    if !tests_lab::all_on_corosync() {
        says("that");
        let seen = cluster.must("node1", "membership");
        assert!(seen.contains("its release is incompatible with this node's"), "{seen}");
        let seen = cluster.must("node3", "status");
        assert!(seen.contains("This node has not joined the cluster"), "{seen}");
    }
    cluster.must("node1", "property set cluster-recheck-interval=7min");
    cluster.must("node1", "resource move vip node2");
    cluster.wait("the address is on node 2", || cluster.owner(&watch).as_deref() == Some("node2"));
    if tests_lab::all_on_corosync() {
        let lowest = PROTOCOL.highest + 1;
        cluster.sh("node3", &format!("echo {lowest} {} >{RELEASE}", lowest + 1)).unwrap();
    } else {
        install(&cluster, "node3", PROTOCOL.highest + 1);
    }
    cluster.wait_formed();
    assert!(cluster.fenced(since).is_empty());
}

/// The earlier program and the current one.
pub(crate) fn programs() -> [PathBuf; 2] {
    let earlier = std::env::var_os("SYSTOLE_PREVIOUS");
    let earlier = earlier.expect("SYSTOLE_PREVIOUS is set, as by 'cargo xtask previous'");
    [PathBuf::from(earlier), systole()].map(|program| program.canonicalize().unwrap())
}

/// The primary moves between the versions in both directions, and the earlier version begins each reboot.
#[test]
#[ignore = "needs root and packages"]
fn a_database_of_an_earlier_version_is_upgraded_by_reboots() {
    let [earlier, current] = programs();
    let tools = tempfile::tempdir().unwrap();
    let lab = Database::lab_of("previous-db", 3, Path::new(PROGRAM)).link(PROGRAM, &earlier);
    let db = Database::start(lab.reboots(tools.path()).unwrap(), "").unwrap();
    db.wait_redundant();
    let since = Instant::now();

    let upgrade = |node: &str| {
        let install = format!("ln -sfn {} {PROGRAM}", current.display());
        db.must_sh(
            "node1",
            &format!("systole node reboot {node} --run '{install}' --yes --no-wait"),
        );
        let other = db.another(&[node]);
        db.wait_says(other, "node reboot --status", "No reboot is in progress");
        db.wait_redundant()
    };
    for node in ["node3", "node2"] {
        upgrade(node);
        for target in [node, "node1"] {
            if db.wait_redundant() != target {
                db.must_sh(target, &format!("systole database switchover pg --to {target}"));
            }
        }
        db.wait_redundant();
    }
    let primary = upgrade("node1");
    assert!(db.fenced(since).is_empty());

    db.power_off(&primary).unwrap();
    assert_ne!(db.wait_redundant(), primary);
}

/// Only one of the two nodes knows the rule by which the serving side wins.
#[test]
#[ignore = "needs root and packages"]
fn a_split_from_a_node_of_an_earlier_version_leaves_one_primary_with_all_commits() {
    let [earlier, current] = programs();
    let tools = tempfile::tempdir().unwrap();
    let lab = Database::lab_of("previous-split", 2, Path::new(PROGRAM)).link(PROGRAM, &earlier);
    let lab = lab.witness_with("", "tls: off").reboots(tools.path()).unwrap();
    let db = Database::start(lab, "").unwrap();
    db.spawn(CLIENT, &[earlier.to_str().unwrap(), "witness", "--tls=off"]).unwrap();
    db.must("node1", "property set stonith-action=off");
    let wait_healthy = || {
        db.until("the cluster is healthy", || db.ok("node1", "health").is_ok());
        db.wait_redundant()
    };

    wait_healthy();
    let install = format!("ln -sfn {} {PROGRAM}", current.display());
    db.must_sh("node2", &format!("systole node reboot node1 --run '{install}' --yes"));

    for primary in ["node2", "node1"] {
        if wait_healthy() != primary {
            db.must_sh(primary, &format!("systole database switchover pg --to {primary}"));
            wait_healthy();
        }

        let since = Instant::now();
        db.split_off(primary).unwrap();
        db.until("a node is fenced", || !db.fenced(since).is_empty());
        db.wait_for_writes();

        let (on, off): (Vec<_>, Vec<_>) =
            db.nodes().iter().partition(|node| db.is_on(node).unwrap());
        assert_eq!(on.len(), 1, "{}", db.logs());
        assert_eq!(db.lost(on[0]).unwrap(), [0; 0]);

        db.end_split().unwrap();
        db.power_on(off[0]).unwrap();
    }
    wait_healthy();
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_that_skips_a_release_stays_out_and_names_the_remedy() {
    let cluster = Cluster::start_lab(lab("too-old").build().unwrap());
    cluster.make_fence_devices();
    let since = Instant::now();

    install(&cluster, "node3", PROTOCOL.lowest - 2);
    cluster.wait("the members name the remedy", || {
        cluster.consoles().contains("That node or a member of its cluster runs a release before")
    });
    let seen = cluster.must("node1", "membership");
    assert!(seen.contains("its release is incompatible with this node's"), "{seen}");
    cluster.must("node1", "resource create web ocf:systole:dummy --wait=60");

    install(&cluster, "node3", PROTOCOL.lowest - 1);
    cluster.wait_formed();
    assert!(cluster.fenced(since).is_empty());
}

/// The earlier version writes the record, and each node finishes its turn with this one.
#[test]
#[ignore = "needs root and packages"]
fn all_nodes_of_an_earlier_version_are_upgraded_by_one_reboot() {
    let [earlier, current] = programs();
    let tools = tempfile::tempdir().unwrap();
    let lab = Database::lab_of("previous-all", 3, Path::new(PROGRAM)).link(PROGRAM, &earlier);
    let db = Database::start(lab.reboots(tools.path()).unwrap(), "").unwrap();
    db.wait_redundant();
    let since = Instant::now();

    let install = format!("ln -sfn {} {PROGRAM}", current.display());
    db.must_sh("node1", &format!("systole node reboot --all --run '{install}' --yes --no-wait"));
    for progress in ["(2 of 3)", "(3 of 3)", "No reboot is in progress"] {
        // The node that is asked reboots too.
        db.until(progress, || {
            db.ok("node2", "node reboot --status").is_ok_and(|status| status.contains(progress))
        });
    }
    db.wait_redundant();
    assert!(db.fenced(since).is_empty());

    db.must_sh("node1", "systole database switchover pg");
    assert!(db.must("node3", "procedure list").contains("Switchover of pg"));
}

/// An agent whose stop lasts until the file `/run/go` exists.
const SLOW_STOP: &str = "#!/bin/sh
case $1 in
    start) touch /run/slow;;
    stop) touch /run/stopping; until test -e /run/go; do sleep 0.1; done; rm -f /run/slow;;
    monitor) test -e /run/slow || exit 7;;
esac";

#[test]
#[ignore = "needs root and packages"]
fn a_procedure_of_an_earlier_version_is_finished_by_this_one() {
    let [earlier, current] = programs();
    let lab = lab_of("previous-work", Path::new(PROGRAM)).link(PROGRAM, &earlier);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.make_fence_devices();
    let dc = cluster.json("node1", "cluster status").unwrap()["dc"].as_str().unwrap().to_owned();

    let program = current.display();
    let install = format!("ln -sfn {program} {PROGRAM}");
    let finds = format!("readlink /proc/$(pgrep -f '^systole daemon')/exe | grep -x {program}");
    for node in cluster.nodes().iter().filter(|node| **node != dc) {
        restart(&cluster, node, &install, &finds, || {});
        cluster.wait_formed();
    }

    let home = cluster.another(&[&dc]);
    let path = "/usr/lib/ocf/resource.d/systole/slow";
    cluster.sh(home, &format!("cat >{path} <<'END'\n{SLOW_STOP}\nEND\nchmod +x {path}")).unwrap();
    cluster.must(home, "resource create slow ocf:systole:slow op stop timeout=5min --force");
    cluster.wait("it runs", || cluster.sh(home, "test -e /run/slow").is_ok());
    cluster.settle();

    cluster.spawn(&dc, &["systole", "resource", "restart", "slow", "--timeout", "300"]).unwrap();
    cluster.wait("it is stopping", || cluster.sh(home, "test -e /run/stopping").is_ok());
    let status = cluster.json(home, "status").unwrap();
    assert_eq!(status["dc"], dc.as_str());
    let id = status["procedures"][0]["id"].as_str().unwrap();

    cluster.power_off(&dc).unwrap();
    cluster.sh(home, "touch /run/go").unwrap();
    let result = cluster.must(home, &format!("procedure follow {id}"));
    assert!(result.contains("slow runs again"), "{result}");
}

/// At first, the DC runs the earlier version and controls nodes of this one. After its restart, the roles are
/// reversed.
#[test]
#[ignore = "needs root and packages"]
fn a_cluster_of_an_earlier_version_is_upgraded_node_by_node() {
    let [earlier, current] = programs();
    let lab = lab_of("previous", Path::new(PROGRAM)).link(PROGRAM, &earlier);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    let watch = put_to_use(&cluster);
    let (since, written) = (Instant::now(), AtomicU32::new(0));
    let dc = || {
        let seen = cluster.json("node1", "cluster status").unwrap();
        seen["dc"].as_str().unwrap().to_owned()
    };
    let first = dc();
    let others = cluster.nodes().iter().filter(|node| **node != first);
    let upgrades = others.map(|node| (node, &current));
    for (node, program) in upgrades.chain([(&first, &earlier), (&first, &current)]) {
        let program = program.display();
        let install = format!("ln -sfn {program} {PROGRAM}");
        let finds = format!("readlink /proc/$(pgrep -f '^systole daemon')/exe | grep -x {program}");
        under_load(&cluster, &written, || {
            restart(&cluster, node, &install, &finds, || {});
            cluster.wait("nodes of both versions form one cluster", || {
                let said = cluster.consoles();
                assert!(
                    !said.contains("stays out of the cluster until both have the same release")
                        && !said
                            .contains("cannot join the cluster until both run the same release"),
                    "the earlier version and this one have no version of the protocol between \
                     nodes in common, so a cluster cannot be upgraded node by node:\n{said}"
                );
                cluster.is_formed()
            });
        });
        assert_eq!(dc() == first, *node != first, "who directs the other version");
        // The DC runs the resource's agent on all nodes.
        let id = format!("after{}", written.load(Ordering::Relaxed));
        cluster.must(node, &format!("resource create {id} ocf:systole:dummy --clone --wait=60"));
        // The tools of each version work with the daemon of the other one.
        for tool in [&earlier, &current] {
            cluster.sh(node, &format!("{} resource restart {id}", tool.display())).unwrap();
        }
    }
    assert!(cluster.fenced(since).is_empty());
    let owners = cluster.owners(&watch);
    assert!(owners.len() <= 5, "the address moves only when its node is stopped: {owners:?}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_loses_no_acknowledged_insert_while_its_cluster_is_upgraded() {
    let database = Postgresql::start_lab(lab("releases-pgsql")).unwrap();
    let cluster = &database.cluster;
    let since = Instant::now();
    // The primary last, so that it moves only once.
    let primary = database.primary().unwrap().to_owned();
    let standbys = cluster.nodes().iter().filter(|node| **node != primary);
    for node in standbys.chain([&primary]) {
        database.wait_until_synchronous();
        install_and(cluster, node, PROTOCOL.highest, || database.unlock(node).unwrap());
        cluster.wait_formed();
        let before = database.inserts().len();
        cluster.wait("inserts are acknowledged", || database.inserts().len() > before + 20);
    }
    assert_ne!(database.primary(), Some(primary.as_str()));
    assert_eq!(database.lost().unwrap(), [], "acknowledged and lost");
    assert!(cluster.fenced(since).is_empty());
}
