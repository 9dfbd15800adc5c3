//! Failover readiness in the console, the API and the metrics.

use serde_json::Value;
use tests_lab::PASSWORD;

use super::{Browser, start};
use crate::failover_readiness::{install, start_stranded};

#[test]
#[ignore = "needs root and packages"]
fn readiness_page_follows_a_repair() {
    let cluster = start();
    start_stranded(&cluster);
    cluster.must("node1", "resource create web ocf:systole:dummy --wait=60");
    let browser = Browser::start(&cluster);
    let fetch = |method: &str, path: &str| {
        let script = format!("return fetch('{path}', {{method: '{method}'}}).then(r => r.text())");
        browser.script(&script).as_str().unwrap().to_owned()
    };
    browser.open("/login");
    browser.log_in(PASSWORD);
    browser.wait_text("app has nowhere to fail over");
    let metrics = fetch("GET", "/metrics");
    for series in [
        "systole_resource_failover{resource=\"app\",state=\"not-ready\"} 1",
        "systole_resource_node_not_ready{node=\"node2\",resource=\"app\"} 1",
    ] {
        assert!(metrics.contains(series), "{metrics}");
    }
    for (name, path, text) in [
        ("faults", "/readiness/faults", "If node1 is lost: app stays down"),
        ("readiness", "/readiness", "not ready: /run/app does not exist"),
    ] {
        browser.open(path);
        browser.wait_text(text);
        browser.picture(name, 1100, "light");
        browser.picture(&format!("{name}-phone"), 375, "dark");
    }
    install(&cluster, "node3");
    browser.click("css selector", "#check button");
    browser.wait_text("can fail over to node3");
    for (method, path) in [("POST", "/api/v1/readiness/checks"), ("GET", "/api/v1/readiness")] {
        let served: Value = serde_json::from_str(&fetch(method, path)).unwrap();
        assert_eq!(served, cluster.json("node2", "readiness").unwrap());
    }
}

#[test]
#[ignore = "needs root and packages"]
fn the_last_drill_has_a_page_with_the_timeline_of_each_step() {
    let cluster = start();
    cluster.make_fence_devices();
    cluster.must("node1", "resource create web ocf:systole:dummy op monitor interval=5s --wait=60");
    let browser = Browser::start(&cluster);
    let fetch = |path: &str| {
        let script = format!("return fetch('{path}').then(r => r.text())");
        browser.script(&script).as_str().unwrap().to_owned()
    };
    browser.open("/login");
    browser.log_in(PASSWORD);
    browser.open("/readiness");
    browser.click("link text", "Last drill");
    browser.wait_text("There has been no drill");
    assert!(!fetch("/metrics").contains("systole_drill"));

    cluster.must("node2", "drill --yes --force --service web");
    for text in ["The 3 steps have worked", "web returns to", "Moving web to", "Begun by root"] {
        browser.wait_text(text);
    }
    assert!(
        browser.script("return document.querySelectorAll('#steps svg.bar').length").as_u64()
            > Some(8)
    );
    browser.picture("drill", 1100, "light");

    let served: Value = serde_json::from_str(&fetch("/api/v1/drill")).unwrap();
    assert_eq!(served, cluster.json("node3", "drill report").unwrap());
    cluster.wait("the metrics have the drill", || {
        fetch("/metrics").contains("systole_drill_passed 1")
    });
    assert!(fetch("/metrics").contains("systole_drill_age_seconds "));
}
