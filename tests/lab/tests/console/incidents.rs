//! The history, incident and log pages, and their API.

use serde_json::{Value, json};
use tests_lab::PASSWORD;

use super::{Browser, URL, start};

/// Checks that the page fits a phone with all details open, and saves its screenshots.
#[track_caller]
fn inspect(browser: &Browser<'_>, name: &str) {
    browser.picture(name, 1000, "light");
    browser.picture(&format!("phone-{name}"), 375, "light");
    browser.script("document.querySelectorAll('main details').forEach((d) => { d.open = true; })");
    let size = json!({ "width": 375, "height": 760, "deviceScaleFactor": 1, "mobile": true });
    browser.emulate("setDeviceMetricsOverride", &size);
    assert_eq!(browser.script("return document.documentElement.scrollWidth"), 375, "{name}");
    browser.emulate("clearDeviceMetricsOverride", &json!({}));
}

#[test]
#[ignore = "needs root and packages"]
fn incidents_come_first_and_their_pages_fit_a_phone() {
    let cluster = start();
    cluster.make_fence_devices();
    cluster.must("node1", "property set stonith-action=off");
    let long = "x".repeat(100);
    cluster.must("node1", &format!("resource create web ocf:systole:dummy state=/run/web.state passwd=s3cret fake=<b>{long} op monitor interval=1s"));
    cluster.must("node1", "resource create db ocf:systole:stateful --promotable");
    cluster
        .sh("node1", "crm_attribute --node node1 --name db-data-status --update LATEST")
        .unwrap();
    cluster.must("node1", "constraint location web prefers node2=50");
    cluster.settle();
    cluster.sh("node2", "rm /run/web.state").unwrap();
    cluster.wait_says("node1", "incident", "web recovered on node2");
    cluster.settle();
    cluster.power_off("node2").unwrap();
    cluster.wait_says("node1", "incident", "(degraded)");

    let browser = Browser::start(&cluster);
    browser.open("/history");
    browser.log_in(PASSWORD);
    browser.wait_text("Changes and other activity");
    let text = browser.text();
    let (incidents, others) = text.split_once("Changes and other activity").unwrap();
    assert!(
        incidents.contains("node2 lost power") && incidents.contains("web failed on node2"),
        "{text}"
    );
    assert!(others.contains("passwd=**** fake=<b>x"), "{text}");

    // An agent's state is shown only as a part of an incident.
    assert!(
        ["@id", "s3cret", "fenced", "db-data-status"].iter().all(|part| !others.contains(part)),
        "{text}"
    );
    inspect(&browser, "history");

    browser.click("link text", "node2 lost power");
    for text in ["node2 has not rejoined", "moved from node2 to", "Where the time went"] {
        browser.wait_text(text);
    }
    inspect(&browser, "incident");
    cluster.power_on("node2").unwrap();
    browser.wait_text("Last log lines of node2");
    inspect(&browser, "resolved-incident");
    browser.click("css selector", "#timeline a");
    browser.wait_text("Part of an incident: node2 lost power");
    inspect(&browser, "event");
    assert!(!browser.text().contains("NodeId("), "{}", browser.text());
    browser.open("/resources/web/logs");
    browser.wait_text("Recent lines");
    browser.click("css selector", "#logs button");
    browser.wait_text("Last failure: web on node2");
    inspect(&browser, "logs");
    browser.open("/incidents/1");
    browser.wait_text("no incident '1'");

    let token = cluster.must("node1", "web token create ann --state-dir /run/web");
    let get = |path: &str| -> Value {
        let curl = format!(
            "curl --silent --header 'Authorization: Bearer {}' '{URL}/api/v1/{path}'",
            token.trim()
        );
        serde_json::from_str(&cluster.sh("node1", &curl).unwrap()).unwrap()
    };
    cluster.wait("the API and the verb agree", || {
        get("incidents") == cluster.json("node3", "incident list").unwrap()
    });
    let first = get("incidents")[0].take();
    assert_eq!(get(&format!("incidents/{}", first["id"].as_str().unwrap())), first);
    assert_eq!(get("incidents/1")["status"], 404);
    assert_eq!(get("resources/web/logs?lines=2")["lines"].as_array().unwrap().len(), 2);
}

#[test]
#[ignore = "needs root and packages"]
fn an_incident_of_a_drill_is_marked() {
    let cluster = start();
    cluster.make_fence_devices();
    cluster.must("node1", "stonith drill node3 --yes");
    let browser = Browser::start(&cluster);
    browser.enter_console();

    browser.open("/history");
    assert_eq!(browser.text_of("#incidents .mark"), "drill", "{}", browser.text());
    browser.check_layout("history-drill");
    browser.click("css selector", "#incidents h3 a");
    browser.wait_text("has caused this on purpose");
    browser.check_layout("incident-drill");
}
