//! The page of a service, and a drill that fails on one node.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use tests_lab::Cluster;

use super::{Browser, OPTIONS, wait_healthy};

const DRILL_TIME: Duration = Duration::from_secs(600);
/// The agent for a process, with a reload.
const AGENT: &str =
    "#!/bin/sh\n[ \"$1\" = reload ] || exec /usr/lib/ocf/resource.d/systole/process \"$@\"\n";
const SERVER: &str = "'command=/usr/bin/python3 -m http.server 80 --directory /run/site'";

#[test]
#[ignore = "needs root and packages"]
fn a_service_has_one_page_and_its_failed_drill_is_seen_everywhere() {
    let directory = tempfile::tempdir().unwrap();
    let agent = directory.path().join("site");
    std::fs::write(&agent, AGENT).unwrap();
    std::fs::set_permissions(&agent, std::fs::Permissions::from_mode(0o755)).unwrap();
    let lab = Cluster::lab("console", 3).file("/usr/lib/ocf/resource.d/lab/site", &agent);
    let cluster = Cluster::with_web_on(lab, OPTIONS);
    wait_healthy(&cluster);
    cluster.make_fence_devices();
    for node in cluster.nodes() {
        cluster.sh(node, "mkdir -p /run/site /etc/site && echo shop | tee /run/site/index.html >/etc/site/conf").unwrap();
    }
    cluster.must("node1", "resource create www-ip ocf:systole:vip ip=10.77.0.100 --group www");
    cluster.follow(
        "node1",
        &format!("systole resource create www-server ocf:lab:site {SERVER} op monitor interval=2s"),
    );
    cluster.must("node1", "constraint location www prefers node1=10");
    let browser = Browser::start(&cluster);
    browser.enter_console();

    cluster.settle();
    browser.open("/resources/www-server/edit");
    browser.set("new-group", "www");
    browser.submit("Change www-server?");
    browser.submit("part of www");

    cluster.must("node1", "resource meta www-server check=http://localhost/ files=/etc/site");
    cluster.must("node1", "resource meta www recovery-target=5min");
    browser.open("/resources/www");
    for text in [
        "10.77.0.100",
        "www-server: answers",
        "www-server: /etc/site",
        "and no drill has measured it",
    ] {
        browser.wait_text(text);
    }

    browser.open("/resources/www-server");
    cluster.wait("the member has its state", || browser.text_of(".pill").contains("Started"));
    browser.open("/resources/www");

    reload(&browser);
    refuse_a_reload(&browser);
    fail_a_drill(&browser);
}

fn reload(browser: &Browser<'_>) {
    let cluster = browser.cluster;
    cluster.wait_says("node1", "explain www-server", "runs on node1");
    cluster.must("node1", "resource reload www");
    cluster.sh("node1", "echo edited >/etc/site/conf").unwrap();
    cluster.settle();

    browser.click("link text", "Reload");
    browser.wait_text("Reload www-server on node1");
    browser.check_layout("reload");
    browser.submit_repeatedly("Copied to node2 and node3");
    browser.check_layout("reloaded");
    assert_eq!(cluster.sh("node3", "cat /etc/site/conf").unwrap(), "edited\n");
}

fn refuse_a_reload(browser: &Browser<'_>) {
    let cluster = browser.cluster;
    for node in ["node1", "node2"] {
        cluster.sh(node, "hostname >/etc/site/conf").unwrap();
    }
    browser.open("/resources/www");
    browser.click("link text", "Reload");
    browser.wait_text("Reload www-server on node1");
    browser.submit("Reason: www-server was not reloaded: on node2");
    browser.check_layout("reload-refused");
    cluster.must("node1", "resource reload www --from node1");
}

fn fail_a_drill(browser: &Browser<'_>) {
    let cluster = browser.cluster;
    // Its own check passes, but clients get no answer.
    let block = "nft 'table inet lab { chain in { type filter hook input priority 0; iif != lo tcp dport 80 drop; }; }'";
    cluster.sh("node2", block).unwrap();
    cluster.settle();

    browser.open("/readiness/drill");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            cluster.exec(
                "node1",
                &["systole", "drill", "--yes", "--force", "--service", "www"],
                DRILL_TIME,
            )
        });
        browser.wait_text("A drill is in progress");
        assert!(!browser.text().contains("There has been no drill"));
    });
    browser.wait_text("The drill has FAILED");
    browser.check_layout("drill");
    cluster.settle();

    browser.open("/");
    assert!(
        browser.text_of("#verdict.warning").contains("A drill has failed"),
        "{}",
        browser.text()
    );
    browser.check_layout("failed-drill");
    browser.click("link text", "Drill report");
    browser.wait_text("The drill has FAILED");

    browser.open("/readiness");
    browser.wait_text("node2 – unknown: it failed a drill there");
    browser.open("/resources/www/change?action=move&node=node2");
    browser.wait_text("is closed on node2");

    // The failure stays on record after the repair.
    cluster.sh("node2", "nft delete table inet lab").unwrap();
    browser.open("/readiness");
    browser.click("css selector", "#check button");
    cluster.wait("the move has a warning", || {
        browser.open("/resources/www/change?action=move&node=node2");
        browser.text().contains("may not work on node2")
    });

    browser.open("/resources/www");
    let evidence = browser.text_of("#evidence");
    assert!(
        evidence.lines().any(|row| row.starts_with("node2") && row.contains("failed a drill")),
        "{evidence}"
    );
    browser.check_layout("service");
    browser.picture("resource", 1000, "light");
    browser.click("link text", "Report");
    browser.wait_text("The drill has FAILED");
}
