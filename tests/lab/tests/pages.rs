//! The commands on the manual's general pages: inspecting and changing a cluster, also offline. Needs
//! Pacemaker's agents.

use tests_lab::{Cluster, commands};

const COMPOSE: &str = "name: shop\nservices:\n  web: {image: \"shop:3\"}";

#[test]
#[ignore = "needs root and packages"]
fn the_commands_on_general_pages_work() {
    let cluster = Cluster::start("pages", 2);
    cluster.must("node1", "property set stonith-enabled=false");
    for id in ["vip", "db", "database", "web"] {
        cluster.must("node1", &format!("resource create {id} ocf:systole:dummy --wait=60"));
    }
    let follow = |page: &str, number: usize| {
        // There is no terminal for prompts, and a dry run that finds changes has a nonzero exit status.
        let block = commands(page, number).replace("systole apply", "systole apply --yes");
        let block = block.replace("systole edit", "EDITOR=true systole edit");
        let lines = block.lines().map(|line| format!("{line} || test $? = 10\n"));
        cluster.follow("node1", &format!("cd /run; {}", lines.collect::<String>()))
    };

    let page = include_str!("../../../manual/src/command-line.md");
    assert!(follow(page, 0).contains("Stop vip"));
    follow(page, 1);
    assert!(cluster.must("node2", "status").contains("online, standby"));
    cluster.must("node2", "node unstandby node1 --wait=60");
    cluster.sh("node1", "systole config show | sed 's/=10s/=11s/' >/run/site.txt").unwrap();
    assert!(follow(page, 2).contains("unless you run 'systole confirm'"));
    assert!(cluster.must("node2", "config show").contains("interval=11s"));
    assert!(!cluster.must("node2", "status").contains("confirm"), "it has been confirmed");
    assert_eq!(follow(page, 4).matches("Already up to date").count(), 2, "nothing was edited");
    cluster.sh("node1", "systole cib show >/run/cib.xml").unwrap();
    assert!(follow(page, 5).contains("vip (ocf:systole:dummy)"));
    assert!(cluster.must("node1", "constraint list").is_empty(), "only the file was changed");

    let page = include_str!("../../../manual/src/concepts.md");
    assert!(follow(page, 0).contains("database runs on"));
    let page = include_str!("../../../manual/src/introduction.md");
    assert!(follow(page, 2).contains("no-quorum-policy"));
    follow(include_str!("../../../manual/src/virtual-nodes.md"), 2);
    follow(include_str!("../../../manual/src/virtual-machines.md"), 4);
    assert!(cluster.must("node2", "config show").contains("remote-allow-migrate=true"));
    cluster.sh("node1", &format!("echo '{COMPOSE}' >/run/compose.yaml")).unwrap();
    let page = include_str!("../../../manual/src/import.md");
    assert!(follow(page, 4).contains("+ bundle shop-web"));
}
