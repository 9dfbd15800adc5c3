//! Slow operations do not delay others, and reloadable parameters do not cause a restart.

use tests_lab::Cluster;

/// An agent whose actions block until the test releases them, so that the order of events does not depend on
/// the machine's speed.
const SLOW: &str = "#!/bin/sh\nwhile ! test -e /run/$1-may-end; do sleep 0.1; done\ncase $1 in\n\
    start) touch /run/slow ;;\nstop) rm -f /run/slow ;;\nstatus) test -e /run/slow || exit 3 ;;\nesac\n";

/// Releases an action of the slow agent on all running nodes.
fn let_end(cluster: &Cluster, action: &str) {
    for node in cluster.nodes().iter().filter(|node| cluster.is_on(node).unwrap()) {
        cluster.sh(node, &format!("touch /run/{action}-may-end")).unwrap();
    }
}

/// Whether the slow agent is executing an action on a node.
fn is_doing(cluster: &Cluster, node: &str, action: &str) -> bool {
    let line = format!("/etc/init.d/slow {action}");
    cluster.processes(node).is_ok_and(|all| all.iter().any(|(_, args)| args.contains(&line)))
}

/// The nodes with this file, which means that the resource is active.
fn holders(cluster: &Cluster, file: &str) -> Vec<String> {
    let has = |node: &&String| cluster.sh(node, &format!("test -e {file}")).is_ok();
    cluster.nodes().iter().filter(has).cloned().collect()
}

#[test]
#[ignore = "needs root and packages"]
fn a_slow_start_does_not_delay_the_recovery_of_another_resource() {
    let lab = Cluster::lab("lanes", 3).persistent("/etc/init.d").content("/etc/init.d/slow", SLOW);
    let cluster = Cluster::start_lab(lab.build().expect("a lab (root, openipmi)"));
    for node in cluster.nodes() {
        cluster.sh(node, "chmod 755 /etc/init.d/slow").unwrap();
    }
    cluster.make_fence_devices();
    cluster.must(
        "node1",
        "resource create quick ocf:systole:dummy state=/run/quick op monitor interval=500ms",
    );
    cluster.wait("it runs", || holders(&cluster, "/run/quick").len() == 1);
    cluster.settle();
    let home = holders(&cluster, "/run/quick").remove(0);
    cluster.must(
        &home,
        "resource create slow lsb:slow op monitor interval=10min timeout=1h \
         op start interval=0 timeout=1h op stop interval=0 timeout=1h",
    );
    let probed = || cluster.nodes().iter().all(|node| is_doing(&cluster, node, "status"));
    cluster.wait("the slow one is looked for", probed);

    // The other resource fails while the slow one is being probed.
    cluster.sh(&home, "rm /run/quick").unwrap();
    cluster.wait("it is restarted", || !holders(&cluster, "/run/quick").is_empty());
    assert!(probed(), "the slow one is still looked for");

    // The other resource's node is lost while the slow one is being started.
    let_end(&cluster, "status");
    let starting = || cluster.nodes().iter().any(|node| is_doing(&cluster, node, "start"));
    cluster.wait("the slow one is being started", starting);
    let home = holders(&cluster, "/run/quick").remove(0);
    cluster.power_off(&home).unwrap();
    let elsewhere = || holders(&cluster, "/run/quick").iter().any(|node| *node != home);
    cluster.wait("it runs elsewhere", elsewhere);
    assert!(holders(&cluster, "/run/slow").is_empty(), "the slow one is still being started");

    cluster.wait_formed();
    let_end(&cluster, "status");
    let_end(&cluster, "start");
    cluster.wait("the slow one runs, too", || holders(&cluster, "/run/slow").len() == 1);
}

#[test]
#[ignore = "needs root and packages"]
fn a_reloadable_parameter_is_changed_without_a_restart() {
    let cluster = Cluster::start("reload", 2);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must(
        "node1",
        "resource create r ocf:systole:dummy state=/run/r envfile=/run/r.env fake=one",
    );
    cluster.wait("it runs", || holders(&cluster, "/run/r").len() == 1);
    cluster.settle();
    let home = holders(&cluster, "/run/r").remove(0);
    let which = || cluster.sh(&home, "stat -c '%i %y' /run/r").unwrap();
    let told = |what: &str| cluster.sh(&home, &format!("grep -q {what} /run/r.env")).is_ok();
    let first = which();

    cluster.must("node1", "resource update r fake=two");
    cluster.wait("the agent has the new value", || told("OCF_RESKEY_fake=two"));
    cluster.settle();
    assert_eq!(which(), first, "it was not restarted");

    cluster.must("node1", "resource update r passwd=other");
    cluster.wait("the agent has the new value", || told("OCF_RESKEY_passwd=other"));
    cluster.settle();
    let second = which();
    assert_ne!(second, first, "it was restarted");

    cluster.must("node1", "resource update r passwd=third");
    cluster.wait("the agent has the new value", || told("OCF_RESKEY_passwd=third"));
    cluster.settle();
    assert_ne!(which(), second, "a stored password is not reloadable either");
}
