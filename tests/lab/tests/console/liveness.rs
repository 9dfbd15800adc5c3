//! A page is live, or says that it is not.

use std::time::Duration;

use nix::sys::signal::Signal;
use tests_lab::{Cluster, Database};

use super::{Browser, OPTIONS, wait_healthy};

/// Starts a server that other hosts can reach.
fn serve(cluster: &Cluster, node: &str) -> String {
    cluster.install_web(node);
    cluster.serve_web_on(node, "--listen 0.0.0.0:7630");
    let url = format!("https://10.77.0.{}:7630", node.trim_start_matches("node"));
    cluster.wait("it answers", || cluster.sh("node1", &format!("curl -sk {url}/health")).is_ok());
    url
}

#[test]
#[ignore = "needs root and packages"]
fn a_page_without_its_server_says_that_the_state_is_unknown() {
    let cluster = super::start();
    cluster.make_fence_devices();
    cluster.must("node1", "property set stonith-action=off");
    cluster.must("node1", "resource create web ocf:systole:dummy --wait=60");
    let mut browser = Browser::start(&cluster);
    let other = serve(&cluster, "node3");
    browser.url = serve(&cluster, "node2");
    browser.enter_console();
    cluster.wait("the other console is known", || {
        browser
            .script("return document.getElementById('offline').textContent")
            .to_string()
            .contains("node3")
    });

    // The servers' own attributes are nobody's request.
    browser.open("/history");
    assert!(!browser.text().contains("#expiry"), "{}", browser.text());
    browser.open("/");
    browser.wait_text("Healthy: ");

    // A server that hangs, and comes back.
    cluster.signal("node2", "systole-web", Signal::SIGSTOP).unwrap();
    browser.wait_text("The state is unknown since");
    cluster.signal("node2", "systole-web", Signal::SIGCONT).unwrap();
    browser.wait_text("Healthy: ");
    assert!(!browser.text().contains("The state is unknown"));

    cluster.power_off("node2").unwrap();
    let title = browser
        .script("return new Promise((done) => setTimeout(() => done(document.title), 5000))");
    assert!(title.as_str().unwrap().starts_with("? Unknown since"), "{title}");
    let text = browser.text();
    assert!(!text.contains("Healthy") && !text.contains('●'), "{text}");
    browser.check_layout("unknown");

    browser.script("scrollTo(0, 10000)");
    assert_eq!(
        browser
            .script("return document.getElementById('offline').getBoundingClientRect().top >= 0"),
        true
    );
    browser.click("css selector", &format!("#offline a[href='{other}']"));
    browser.wait_text("Log in");
}

#[test]
#[ignore = "needs root and packages"]
fn a_form_with_the_focus_follows_a_failover_and_a_node_without_quorum_knows_nothing() {
    let cluster = Cluster::with_web_on(Database::lab("shop", 3), OPTIONS);
    wait_healthy(&cluster);
    cluster.make_fence_devices();
    cluster.must("node1", "property set stonith-action=off");
    cluster.must(
        "node1",
        &format!("database create pg postgresql --address {} --wait=100", Database::ADDRESS),
    );
    cluster.must("node1", "resource create web ocf:systole:dummy --wait=60");
    let browser = Browser::start(&cluster);
    browser.enter_console();
    browser.wait_text("Healthy: ");
    super::validation::refuse_a_setting(&browser);

    cluster.must("node1", "database switchover pg --to node3");
    browser.open("/");
    browser.wait_text("If node3 failed now, node1 or node2 would take over");
    browser.choose("to-pg", "node2");
    browser.script("document.getElementById('to-pg').focus()");
    cluster.power_off("node3").unwrap();
    cluster.wait("the panel has followed", || {
        let panel = browser.text_of("#databases");
        panel.contains("If node1 failed now") || panel.contains("If node2 failed now")
    });

    // The only other member is cut off, and may be running everything.
    cluster.settle();
    browser.open("/resources/web/change?action=disable");
    cluster.split_off("node1").unwrap();
    cluster.wait("node1 has no quorum", || {
        cluster.json("node1", "status").is_ok_and(|status| status["quorate"] == false)
    });
    browser.submit("This node has no quorum");

    browser.open("/");
    browser.wait_text("This partition has no quorum");
    browser.wait_text("the primary may run in another partition");
    let panel = browser.text_of("#databases");
    assert!(
        panel.lines().any(|row| row.starts_with("node2") && row.contains("unknown")),
        "{panel}"
    );
    cluster
        .wait("nothing is called stopped", || !browser.text_of("#resources").contains("Stopped"));
    assert!(!browser.text_of("#resources").contains("0 of "), "{}", browser.text());
    browser.check_layout("cut-off");

    browser.open("/resources/web/change?action=disable");
    browser.submit("This node has no quorum");
    browser.check_layout("no-quorum");
    std::thread::sleep(Duration::from_secs(5));
    assert!(browser.text_of("h1").contains("This node has no quorum"), "{}", browser.text());
}

#[test]
#[ignore = "needs root and packages"]
fn only_the_field_with_the_focus_is_left_alone() {
    let cluster = super::start();
    // The others would fence the browser's host when its daemon hangs.
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", "resource create web ocf:systole:dummy --wait=60");
    let browser = Browser::start(&cluster);
    browser.enter_console();

    browser.open("/resources/web");
    let chosen = browser.script(
        "const field = document.getElementById('node'); field.selectedIndex = 1; field.focus(); return field.value",
    );
    cluster.must("node1", "resource unmanage web");
    browser.wait_text("Resume managing");
    assert_eq!(browser.script("return document.activeElement.value"), chosen);

    // The choice also survives without the focus.
    browser.script("document.activeElement.blur()");
    cluster.must("node1", "resource manage web");
    browser.wait_text("Stop managing");
    assert_eq!(browser.script("return document.getElementById('node').value"), chosen);

    // The daemon hangs, but the server answers.
    cluster.signal("node1", "systole daemon", Signal::SIGSTOP).unwrap();
    browser.wait_text("The cluster is not responding on this node");
}
