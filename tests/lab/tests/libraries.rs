//! Programs linked against Corosync's libraries: Debian's unmodified tools and `libsam`, and a program that
//! checks the deliveries to members of a process group.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use tests_lab::{Cluster, calls_program, client_libraries, group_program, guarded_program};

/// A cluster whose hosts use our libraries, and the directory with the libraries and `group`.
fn start(name: &str) -> (Cluster, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    client_libraries(directory.path()).unwrap();
    group_program(directory.path()).unwrap();
    let lab = Cluster::lab(name, 3).env("LD_LIBRARY_PATH", directory.path()).build().unwrap();
    (Cluster::start_lab(lab), directory)
}

/// Starts a group member on a node, which logs its deliveries there.
fn follow(cluster: &Cluster, directory: &tempfile::TempDir, node: &str, log: &str, count: u32) {
    let program = directory.path().join("group");
    let line = format!("exec {} follow orders {count} >/run/{log} 2>&1", program.display());
    cluster.spawn(node, &["sh", "-c", &line]).unwrap();
}

/// The complete lines of a log: a process may be killed while it writes one.
fn log(cluster: &Cluster, node: &str, log: &str) -> String {
    let text = cluster.sh(node, &format!("cat /run/{log}")).unwrap_or_default();
    text[..text.rfind('\n').map_or(0, |end| end + 1)].to_owned()
}

/// The messages that followed each membership change, keyed by the change with its member list.
fn changes(log: &str) -> BTreeMap<String, Vec<&str>> {
    let mut all: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let mut last = String::new();
    for line in log.lines() {
        if let Some(change) = line.strip_prefix('C') {
            last = change.split(' ').filter(|word| word.starts_with('=')).collect();
            all.insert(last.clone(), Vec::new());
        } else if line.starts_with('M') {
            all.entry(last.clone()).or_default().push(line);
        }
    }
    all
}

/// A library's soname, and its functions with their symbol versions.
fn interface(library: &Path) -> Vec<String> {
    let show =
        "readelf -d \"$0\" | grep -o 'soname: .*'; nm -D --defined-only \"$0\" | grep -o ' T .*'";
    let shown = Command::new("sh").args(["-c", show]).arg(library).env("LC_ALL", "C").output();
    String::from_utf8_lossy(&shown.unwrap().stdout).lines().map(str::to_owned).collect()
}

#[test]
#[ignore = "needs root and packages"]
fn the_libraries_have_the_names_functions_and_versions_of_those_of_debian() {
    let directory = tempfile::tempdir().unwrap();
    client_libraries(directory.path()).unwrap();
    for name in [
        "libcfg.so.7",
        "libcmap.so.4",
        "libcorosync_common.so.4",
        "libcpg.so.4",
        "libquorum.so.5",
        "libvotequorum.so.8",
    ] {
        let mut theirs = interface(&Path::new("/usr/lib/x86_64-linux-gnu").join(name));
        assert!(theirs.len() > 3 && theirs[0].contains(name), "{name}: {theirs:?}");
        if name == "libvotequorum.so.8" {
            // Corosync added these after 3.1.10.
            let later = ["get_qdevice_extra_info", "model_initialize", "set_qdevice_extra_info"];
            theirs.extend(later.map(|f| format!(" T votequorum_{f}@@COROSYNC_VOTEQUORUM_1.1")));
            theirs[1..].sort();
        }
        assert_eq!(interface(&directory.path().join(name)), theirs, "{name}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn group_members_see_the_same_events_during_joins_and_leaves() {
    let (cluster, directory) = start("groups");
    let nodes = cluster.nodes().to_vec();
    let members = |node: &str, file: &str| {
        let log = log(&cluster, node, file);
        assert!(!log.contains("FAILED"), "{node}: {log}");
        let last = log.lines().rfind(|line| line.starts_with('C')).unwrap_or_default().to_owned();
        last.matches('=').count()
    };
    let messages_since_change = |node: &str| {
        let log = log(&cluster, node, "one");
        let since = log.lines().rev().take_while(|line| !line.starts_with('C'));
        since.filter(|line| line.starts_with('M')).count()
    };

    for node in &nodes {
        follow(&cluster, &directory, node, "one", 3000);
    }
    cluster.wait("all are members", || nodes.iter().all(|node| members(node, "one") == 3));
    cluster.wait("messages arrive", || nodes.iter().all(|node| messages_since_change(node) > 1000));
    // A process dies, and another one joins.
    cluster.signal("node3", "group follow", Signal::SIGKILL).unwrap();
    cluster
        .wait("the others know", || members("node1", "one") == 2 && members("node2", "one") == 2);
    follow(&cluster, &directory, "node3", "two", 1000);
    cluster.wait("it is a member", || members("node1", "one") == 3 && members("node3", "two") == 3);
    let gone = log(&cluster, "node1", "one");
    assert!(gone.lines().any(|line| line.contains(" -3/") && line.ends_with(":5")), "PROCDOWN");
    // A node is cut off, and comes back.
    cluster.isolate("node3");
    cluster.wait("it is gone", || members("node1", "one") == 2 && members("node3", "two") == 1);
    cluster.lose_nothing("node3").unwrap();
    cluster.wait("it is back", || members("node1", "one") == 3 && members("node3", "two") == 3);
    cluster.wait("all has been sent", || {
        let sent = |node: &str, file: &str, count: u32| {
            let log = log(&cluster, node, file);
            let number = node.trim_start_matches("node").to_owned();
            let last = format!(" {} ", count - 1);
            log.lines().any(|l| l.starts_with(&format!("M {number}/")) && l.contains(&last))
        };
        sent("node1", "one", 3000) && sent("node2", "one", 3000) && sent("node3", "two", 1000)
    });

    cluster.signal("node2", "group follow", Signal::SIGTERM).unwrap();
    cluster
        .wait("a process leaves", || members("node1", "one") == 2 && members("node3", "two") == 2);
    let logs = [("node1", "one"), ("node2", "one"), ("node3", "one"), ("node3", "two")];
    let logs = logs.map(|(node, file)| log(&cluster, node, file));
    let all = logs.each_ref().map(|log| changes(log));
    let mut compared = 0;
    for (at, one) in all.iter().enumerate() {
        for other in &all[at + 1..] {
            for (change, mine) in one {
                let Some(theirs) = other.get(change) else { continue };
                // A member may have been killed or partitioned before it received all messages.
                let common = mine.len().min(theirs.len());
                let differs = mine.iter().zip(theirs).position(|(mine, theirs)| mine != theirs);
                assert_eq!(differs, None, "{change}: message {:?}", differs.map(|at| mine[at]));
                compared += common;
            }
        }
    }
    assert!(compared > 3000, "{compared}");
    let left = logs[1].lines().rfind(|line| line.starts_with('C')).unwrap();
    assert!(
        left.contains(" -2/") && left.contains(":2"),
        "the process is told that it has left: {left}"
    );

    // A program that reads only when sending blocks, and whose messages exceed the connection's buffer.
    let flood = format!("{} rate 1 6000000 0.5 1", directory.path().join("group").display());
    let said = cluster.sh("node2", &flood).unwrap();
    assert!(said.starts_with("rate "), "{said}");
}

#[test]
#[ignore = "needs root and packages"]
fn debians_tools_work_unmodified() {
    let (cluster, directory) = start("libraries");
    let run = |line: &str| cluster.sh("node1", &format!("/usr/sbin/corosync-{line}")).unwrap();
    let has = |text: &str, all: &[&str]| {
        all.iter().for_each(|part| assert!(text.contains(part), "no '{part}' in:\n{text}"));
    };

    follow(&cluster, &directory, "node2", "one", 10);
    cluster.wait("a group is listed", || run("cpgtool").contains("orders"));
    has(&run("cpgtool"), &["2 (10.77.0.2)"]);
    // Systole's package replaces that tool with its own.
    let ours = |line: &str| cluster.sh("node1", &format!("corosync-{line}")).unwrap();
    for line in ["cpgtool", "cpgtool -n", "cpgtool -d ,", "cpgtool -e -n -d ,"] {
        assert_eq!(ours(line), run(line), "{line}");
    }

    let calls = calls_program(directory.path()).unwrap();
    cluster.sh("node1", &calls.display().to_string()).unwrap();

    let quorum = run("quorumtool -s");
    has(&quorum, &["Nodes:            3", "Quorate:          Yes", "Expected votes:   3", "node3"]);
    assert!(run("quorumtool -l").contains("node2"));

    has(&run("cmapctl runtime.members."), &["runtime.members.3.status (str) = joined"]);
    has(&run("cmapctl -g totem.cluster_name"), &["totem.cluster_name (str) = lab"]);
    has(&run("cmapctl -m stats stats.knet."), &["stats.knet.node2.link0.connected (u8) = 1"]);
    has(&run("cmapctl -g runtime.config.totem.token"), &["runtime.config.totem.token (u32) = "]);
    has(
        &run("cmapctl -m stats stats.ipcs."),
        &["global.active (u64) = ", "stats.ipcs.service0.", ".procname (str) = corosync-cmapct"],
    );
    run("cmapctl -s my.number u32 7");
    has(&run("cmapctl -g my.number"), &["my.number (u32) = 7"]);
    has(&ours("cmapctl -g my.number"), &["my.number (u32) = 7"]);
    has(&ours("cmapctl -m stats"), &["stats.ipcs.global.closed (u64) = ", "stats.knet.node2."]);
    run("cmapctl -d my.number");
    let refused =
        cluster.sh("node1", "/usr/sbin/corosync-cmapctl -s totem.token u32 7").unwrap_err();
    assert!(refused.to_string().contains("CS_ERR_ACCESS"), "{refused}");

    has(&run("cfgtool -s"), &["Local node ID 1", "LINK ID 0", "10.77.0.1", "connected"]);
    has(&run("cfgtool -n"), &["nodeid: 2 reachable", "10.77.0.1->10.77.0.2", "connected"]);
    has(&run("cfgtool -a 3"), &["10.77.0.3"]);
    has(&run("cfgtool -R"), &["Done"]);

    let watch = "exec /usr/sbin/corosync-notifyd -f -o >/run/notices 2>&1";
    cluster.spawn("node1", &["sh", "-c", watch]).unwrap();
    let notices = |what: &str| {
        let told = || log(&cluster, "node1", "notices").contains(what);
        cluster.wait(&format!("notifyd says '{what}'"), told);
    };
    notices("is now quorate");
    follow(&cluster, &directory, "node1", "one", 10);
    notices(".group is now connected");
    // The process name is unavailable after the process has exited.
    let said = log(&cluster, "node1", "notices");
    let connection = said.split(' ').find_map(|word| word.strip_suffix(".group")).unwrap();
    cluster.signal("node1", "group follow", Signal::SIGKILL).unwrap();
    notices(&format!("{connection}. is now disconnected"));
    cluster.isolate("node3");
    notices("left");
    notices("link 0 to node 3 is now disconnected");
    cluster.lose_nothing("node3").unwrap();
    cluster.wait("notifyd knows that it is back", || {
        let notices = log(&cluster, "node1", "notices");
        notices.rfind("joined") > notices.rfind("left")
    });

    // The daemon exits on request.
    run("cfgtool -H");
    cluster.wait("the daemon has ended", || cluster.json("node1", "cluster status").is_err());
    cluster.sh("node2", "/usr/sbin/corosync-cfgtool -k 3").unwrap();
    cluster.wait("that of node3 has ended", || cluster.json("node3", "cluster status").is_err());
}

#[test]
#[ignore = "needs root and packages"]
fn libsam_restarts_a_program_that_hangs_dies_or_loses_quorum() {
    let (cluster, directory) = start("libsam");
    let program = guarded_program(directory.path()).unwrap();
    let program = program.display();
    let instances = cluster.sh("node1", &format!("{program} restart")).unwrap();
    let expected = [
        "1 registered",
        "1 started",
        "1 well",
        "2 registered",
        "2 started",
        "3 registered",
        "3 started",
    ];
    assert_eq!(instances.lines().collect::<Vec<_>>(), expected);

    let run = format!("exec {program} quorum >/run/guarded 2>&1");
    cluster.spawn("node1", &["sh", "-c", &run]).unwrap();
    let says = |what: &str| log(&cluster, "node1", "guarded").contains(what);
    cluster.wait("it runs", || says("1 started"));
    cluster.isolate("node1");
    cluster.wait("it is started again", || says("2 registered"));
    cluster.stays(Duration::from_secs(1), "it waits for quorum", || !says("2 started"));
    cluster.lose_nothing("node1").unwrap();
    cluster.wait("there is quorum", || says("2 started"));
    assert!(!says("FAILED"));
}
