//! Fence devices are verified before they are needed.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use tests_lab::{BMC_PASSWORD, Cluster};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
/// A device has to fail twice, with a pause in between, from each node.
const NOTICE: Duration = Duration::from_secs(90);

/// The fence readiness of a node, as reported by the other nodes.
fn ready(cluster: &Cluster, node: &str) -> String {
    let status = cluster.json("node1", "status").unwrap_or_default();
    let mut nodes = status["nodes"].as_array().into_iter().flatten();
    let found = nodes.find(|known| known["name"] == node);
    found.and_then(|node| node["fence_ready"].as_str()).unwrap_or_default().to_owned()
}

fn wait_all_ready(cluster: &Cluster) {
    cluster.wait_for(NOTICE, "all nodes are fence-ready", || {
        cluster.nodes().iter().all(|node| ready(cluster, node) == "yes")
    });
}

fn start(name: &str) -> Cluster {
    let cluster = Cluster::start(name, 3);
    cluster.make_fence_devices();
    for node in cluster.nodes() {
        // Short timeouts keep these tests short.
        cluster.must("node1", &format!("resource update fence-{node} login_timeout=1"));
    }
    cluster.must("node1", "property set fencing-verify-interval=5s");
    wait_all_ready(&cluster);
    cluster
}

#[test]
#[ignore = "needs root and packages"]
fn a_dead_bmc_and_a_wrong_password_are_noticed_before_they_matter() {
    let since = Instant::now();
    let cluster = start("ready");
    let attribute = |value: &str| {
        let text = cluster.sh("node1", "crm_mon -1 -A").unwrap();
        let xml = cluster.sh("node1", "crm_mon --output-as xml").unwrap();
        let line = text.lines().any(|l| l.contains("fence-ready") && l.contains(value));
        line && xml.contains(&format!("<attribute name=\"fence-ready\" value=\"{value}\"/>"))
    };
    assert!(!attribute(""), "there is nothing to say");

    println!("A BMC hangs.");
    cluster.freeze_ipmi_sim("node2", true).unwrap();
    let time = cluster.wait_for(NOTICE, "it is noticed", || ready(&cluster, "node2") == "no");
    println!("noticed after {time:?}");
    let status = cluster.must("node3", "status");
    assert!(status.contains("Node node2 cannot be fenced (fence-node2 from"), "{status}");
    assert!(attribute("no"));
    let audit = cluster.must_fail("node1", "stonith audit");
    assert!(audit.contains("Some(1)"), "{audit}");
    let refused = cluster.must_fail("node1", "stonith drill node2 --yes");
    assert!(refused.contains("the drill would fail"), "{refused}");
    cluster.freeze_ipmi_sim("node2", false).unwrap();
    wait_all_ready(&cluster);

    println!("A password is wrong.");
    cluster.must("node1", "resource update fence-node3 password=mistyped");
    cluster.wait_for(NOTICE, "it is noticed", || ready(&cluster, "node3") == "no");
    let all = cluster.must("node1", "stonith readiness");
    let line = all.lines().find(|line| line.contains("node3 cannot")).unwrap();
    assert!(line.contains("password") && !line.contains("mistyped"), "{line}");
    println!("{line}");
    cluster.must("node1", &format!("resource update fence-node3 password={BMC_PASSWORD}"));
    wait_all_ready(&cluster);
    assert!(cluster.fenced(since).is_empty(), "nobody is fenced for that");
}

#[test]
#[ignore = "needs root and packages"]
fn a_drill_moves_the_resources_away_and_really_fences_the_node() {
    let cluster = start("drill");
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    let other = cluster.another(&[&owner]).to_owned();
    let due = |node: &str| {
        // The exit status indicates an overdue drill.
        let list = cluster.sh(&other, "systole stonith drill || test $? = 190").unwrap();
        list.lines().find(|line| line.starts_with(node)).unwrap().contains("overdue")
    };
    assert!(due(&owner) && due(&other));
    let refused = cluster.must_fail(&other, &format!("stonith drill {owner} --yes --dry-run"));
    assert!(refused.contains("cannot be previewed"), "{refused}");
    let refused = cluster.must_fail(&owner, &format!("stonith drill {owner} --yes"));
    assert!(refused.contains("run the drill on another node"), "{refused}");

    let since = Instant::now();
    let said = cluster.must(&other, &format!("stonith drill {owner} --yes"));
    println!("{said}");
    assert!(said.contains("The drill passed"), "{said}");
    let off = cluster.switched_off(&owner, since).expect("its BMC has cut the power");
    let moved = watch.tenures().into_iter().find(|tenure| tenure.first > since).unwrap();
    assert!(moved.first < off.at, "the address had moved before");
    assert!(!due(&owner) && due(&other));
    let attributes = cluster.must(&other, &format!("node attribute {owner}"));
    assert!(attributes.contains("passed: fenced after"), "{attributes}");
    assert!(!attributes.contains("standby"), "it runs resources again: {attributes}");
}

#[test]
#[ignore = "needs root and packages"]
fn one_bmc_for_two_nodes_is_refused_and_not_ready() {
    let cluster = start("shared-bmc");
    let [own, other] = ["node3", "node2"].map(|node| cluster.bmc_address(node).unwrap());
    let (update, reason) = (format!("stonith update fence-node3 ip={other}"), "have the same BMC");
    let refused = cluster.must_fail("node1", &update);
    assert!(refused.contains(reason), "{refused}");
    cluster.must("node1", &format!("--force {update}"));
    cluster.wait("it is noticed", || {
        ["node2", "node3"].iter().all(|node| ready(&cluster, node) == "no")
    });
    assert!(cluster.must("node1", "status").contains(reason));
    cluster.must("node1", &format!("stonith update fence-node3 ip={own}"));
    wait_all_ready(&cluster);
}
