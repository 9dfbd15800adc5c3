//! The messages of the verbs on a running cluster.

use std::time::Instant;

use tests_lab::Cluster;

/// Runs a command on a terminal of `node1`, with `answer` as its input, and checks its output.
#[track_caller]
fn says(cluster: &Cluster, command: &str, answer: &str, parts: &[&str]) {
    let script =
        format!("echo {answer} | SHELL=/bin/sh script -qec '{command}' /dev/null; echo \"[$?]\"");
    let said = cluster.sh("node1", &script).unwrap();
    println!("$ {command}\n{said}");
    parts.iter().for_each(|part| assert!(said.contains(part), "{part}: {said}"));
}

#[test]
#[ignore = "needs root and packages"]
fn commands_report_their_results_and_a_removed_node_is_forgotten() {
    let cluster = Cluster::start("messages", 3);
    cluster.make_fence_devices();
    cluster.settle();
    says(
        &cluster,
        "systole resource create web ocf:systole:dummy",
        "",
        &["Created resource web.", "Start web"],
    );
    assert_eq!(cluster.must("node1", "resource move web node2 --wait"), "");
    says(&cluster, "systole resource move web node3 --wait", "", &["web is running on node3."]);
    says(&cluster, "systole resource debug start web", "", &["already running on node3", "[107]"]);
    let order =
        r#"cibadmin -C -o constraints -X "<rsc_order id=\"o\" first=\"web\" than=\"web\"/>""#;
    says(&cluster, order, "", &["than", "[78]"]);
    for node in cluster.nodes() {
        assert!(!cluster.must(node, "cluster status").contains("S_NOT_DC"));
    }

    let since = Instant::now();
    let fence = "systole stonith fence node3 --action off";
    says(&cluster, fence, "n", &["Start web", "[y/N]", "[11]"]);
    assert!(cluster.fenced(since).is_empty());
    says(&cluster, fence, "y", &["node3 was fenced", "[0]"]);
    cluster.wait_says("node1", "status", "off of node3: done (");
    cluster.wait_says("node1", "explain web", "node3 is not a member");
    says(&cluster, "systole stonith fence node2", "n", &["the cluster loses quorum", "no quorum"]);

    cluster.must("node1", "stonith delete fence-node3");
    cluster.must("node1", "resource ban fence-node1 node3 --lifetime 1h");
    cluster.must("node1", "constraint location web prefers node3=5 --id mine");
    says(
        &cluster,
        "systole cluster node remove node3",
        "",
        &["constraint mine still refers", "[0]"],
    );
    cluster.must("node1", "constraint delete mine --wait");
    for words in ["constraint list", "status", "explain web"] {
        let said = cluster.must("node1", words);
        assert!(!said.contains("node3"), "{said}");
    }

    // The delay keeps both resources unprobed. The one that was running still counts as running.
    cluster.must("node1", "property set transition-delay=1h");
    cluster.must("node1", "resource cleanup web");
    let status = cluster.must("node1", "status");
    assert!(!status.contains("Stopped") && !status.contains("Checking"), "{status}");

    cluster.must("node1", "resource create new ocf:systole:dummy");
    cluster.wait("the state is unknown", || {
        let status = cluster.must("node1", "status");
        assert!(!status.contains("Stopped"), "{status}");
        status.contains("Checking")
    });
}
