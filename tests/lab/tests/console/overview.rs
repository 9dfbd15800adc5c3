//! The overview of a cluster with a database, a clone and a group, as its health changes.

use tests_lab::{Cluster, Database, PASSWORD};

use super::{Browser, OPTIONS, wait_healthy};

#[test]
#[ignore = "needs root and packages"]
fn the_overview_shows_lag_dead_replicas_and_a_missing_primary() {
    let cluster = Cluster::with_web_on(Database::lab("shop", 3), OPTIONS);
    wait_healthy(&cluster);
    cluster.make_fence_devices();
    cluster.must(
        "node1",
        &format!("database create pg postgresql --address {} --wait=100", Database::ADDRESS),
    );
    cluster.must("node1", "resource create site-ip ocf:systole:vip ip=10.77.0.101 --group site");
    cluster.must("node1", "resource create site-web ocf:systole:dummy --group site");
    for node in cluster.nodes() {
        cluster.sh(node, "mkdir /run/cache").unwrap();
    }
    cluster.must(
        "node1",
        "resource create cache ocf:systole:stateful state=/run/cache/role --promotable",
    );
    let browser = Browser::start(&cluster);
    browser.open("/");
    browser.log_in(PASSWORD);
    browser.wait_text("Healthy: 3 nodes online, 3 services running.");
    let name = cluster.json("node1", "status").unwrap()["cluster"].take();
    assert!(browser.text_of("header .name").ends_with(name.as_str().unwrap()));
    assert!(!browser.text_of("#resources").contains("fence-"));
    assert!(browser.text_of("#resources + #devices").contains("fence-node1"));
    cluster.wait("both standbys have a lag", || {
        browser.text_of("#databases").matches("B\t").count() == 2
    });
    let primary = cluster.json("node1", "database status pg").unwrap()["primary"].take();
    let card = browser.text_of(&format!("article[aria-label={primary}]"));
    assert!(card.contains("pg-clone\npromoted") && card.contains("pg-address"), "{card}");
    browser.check_layout("healthy");

    // The database's own page has the lag too, and a switchover.
    let standby = cluster.another(&[primary.as_str().unwrap()]);
    browser.open("/resources/pg");
    assert_eq!(browser.text_of("#databases").matches("B\t").count(), 2, "{}", browser.text());
    browser.check_layout("database");
    cluster.settle();
    browser.choose("to-pg", standby);
    browser.click("xpath", "//button[.='Switch over']");
    browser.wait_text(&format!("{standby} becomes the primary"));
    browser.check_layout("switchover");
    assert_eq!(cluster.json("node1", "database status pg").unwrap()["primary"], primary);
    browser.submit_repeatedly("Done.");
    assert_eq!(cluster.json("node1", "database status pg").unwrap()["primary"], standby);
    browser.open("/");
    browser.wait_text("Healthy: 3 nodes online, 3 services running.");

    // Without its directory, the instance stops and cannot start again.
    cluster.sh("node3", "rm -r /run/cache && ln -s /run/gone/cache /run/cache").unwrap();
    browser.wait_text("start failed on node3");
    browser.wait_text("cache-clone is degraded.");
    cluster.wait("the instance has its row", || {
        browser.text_of("#resources").contains("Failed\tnode3")
    });
    assert!(browser.text_of("#resources .warning").contains("2 of 3 running"));
    assert!(browser.text_of("article[aria-label=node3] .service.bad").contains("cache-clone"));
    browser.check_layout("degraded");
    browser.open("/resources/cache-clone");
    browser.wait_text("cannot run there until you clear its failures");
    assert!(!browser.text().contains("1000000"), "{}", browser.text());
    browser.check_layout("failed-resource");

    for node in ["node1", "node2"] {
        cluster.must("node1", &format!("resource ban cache-clone {node} --promoted"));
    }
    browser.open("/");
    browser.wait_text("cache-clone is running without a primary.");
    assert!(browser.text_of("#resources .bad").contains("none promoted"));
    browser.picture("no-primary", 1280, "dark");
}
