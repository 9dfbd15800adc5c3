//! `systole resource logs`.

use tests_lab::ControlGroups;

use super::start;
use crate::operator::schema::Schema;

#[test]
#[ignore = "needs root and packages"]
fn logs_are_read_from_any_node_and_outlast_the_container_and_its_node() {
    let directory = tempfile::tempdir().unwrap();
    let groups = ControlGroups::default();
    let cluster = start(directory.path());
    cluster.must("node1", "property set stonith-action=off");
    let script = "run_cmd=sh -c 'echo listening; until [ -e /die ]; do sleep 1; done; echo out of memory >&2; exit 3'";
    let create = "resource create app ocf:systole:container image=web:1 network=none";
    let words = create.split(' ').chain([script, "op", "monitor", "interval=5s", "--disabled"]);
    cluster.ok_words("node1", &words.collect::<Vec<_>>()).unwrap();
    cluster.must("node1", "constraint location app prefers node2=50");
    cluster.must("node1", "resource enable app");
    cluster.wait_says("node3", "resource logs app", "node2 app: listening");
    cluster.settle();
    groups.note(&cluster);
    assert!(!cluster.must("node1", "resource logs app --node node3").contains("listening"));
    assert_eq!(cluster.must("node1", "resource logs app -n 1").lines().count(), 1);
    for (words, error) in
        [("ap", "'app'"), ("app --node far", "node1, node2"), ("app -n 0", "from 1 to 1000")]
    {
        let refused = cluster.must_fail("node1", &format!("resource logs {words}"));
        assert!(refused.contains(error), "{refused}");
    }

    cluster.sh("node2", "podman exec app sh -c ': >/die' || true").unwrap();
    cluster.wait_says("node1", "incident", "app recovered on node2");
    groups.note(&cluster);
    let incident = cluster.must("node1", "incident");
    assert!(incident.contains("exit code 3") && incident.contains("out of memory"), "{incident}");
    println!("{incident}\n{}", cluster.must("node1", "resource logs app"));

    cluster.must("node1", "resource ban app node1");
    cluster.power_off("node2").unwrap();
    cluster.wait_says("node1", "resource logs app", "node3 app: listening");
    groups.note(&cluster);
    let logs = cluster.json("node1", "resource logs app").unwrap();
    Schema::read().check("resource logs", &logs);
    assert!(
        logs["last_failure"]["lines"].as_array().unwrap().contains(&"out of memory".into()),
        "{logs:#}"
    );
    assert_eq!(logs["missing"][0], "node2: the node did not respond");

    // Bundles use another agent.
    let bundle = "resource bundle create shop podman image=web:1 replicas=2 network=none";
    let words = bundle.split(' ').chain(["run-command=busybox tail -f /www/index.html"]);
    cluster.ok_words("node1", &words.collect::<Vec<_>>()).unwrap();
    cluster.settle_on(&["node1", "node3"]);
    groups.note(&cluster);
    for line in ["shop-podman-0: node", "shop-podman-1: node"] {
        cluster.wait_says("node1", "resource logs shop", line);
    }
}
