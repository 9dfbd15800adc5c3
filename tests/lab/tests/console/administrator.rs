//! The console of a user who may write the whole CIB while ACLs are enabled.

use serde_json::json;
use tests_lab::PASSWORD;

use super::{Browser, make_administrator, start};

#[test]
#[ignore = "needs root and packages"]
fn an_administrator_has_every_page_and_manages_constraints() {
    let cluster = start();
    cluster.make_fence_devices();
    cluster.must("node1", "resource create web ocf:systole:dummy");
    cluster.must("node1", "resource create db ocf:systole:stateful --promotable");
    make_administrator(&cluster);
    cluster.settle();
    let browser = Browser::start(&cluster);
    browser.open("/");
    browser.log_in(PASSWORD);
    browser.wait_text("This partition has quorum");

    assert_eq!(browser.open_each_link().len(), 7);
    for old in ["/updates", "/reboot"] {
        browser.open(old);
        assert_eq!(browser.text_of("h1"), "Planned work");
    }
    browser.check_layout("planned-work");
    browser.open("/resources/web/change?action=disable");
    assert!(browser.text_of("#effects").contains("Stop web"), "{}", browser.text());

    manage_constraints(&browser);
    browser.open("/history");
    browser.wait_text("ann changed the configuration");

    use_the_menu_of_a_phone(&browser);
}

fn manage_constraints(browser: &Browser<'_>) {
    let configuration = || browser.cluster.must("node1", "cib show");
    let add = |kind: &str, choices: &[(&str, &str)], sentence: &str| {
        browser.cluster.settle();
        browser.open("/graph");
        browser.click("link text", "New constraint");
        for (field, text) in choices {
            browser.choose(&format!("{kind}-{field}"), text);
        }
        browser.check_layout("new-constraint");
        browser.click("css selector", &format!("#{kind} button"));
        browser.wait_text(&format!("“{sentence}”?"));
        browser.check_layout("constraint-preview");
        assert!(!configuration().contains(&format!("<rsc_{kind}")));

        browser.click("css selector", "main form button");
        browser.wait_text("Done.");
        assert!(browser.text_of("#words").contains(sentence), "{}", browser.text());
    };

    let choices = [("resource", "web"), ("score", "never"), ("node", "node3")];
    add("location", &choices, "web never runs on node3");
    let choices = [("resource", "web"), ("with", "db-clone"), ("role", "promoted")];
    add(
        "colocation",
        &choices,
        "web runs only on the same node as the promoted instance of db-clone",
    );
    let choices = [("first-action", "promote"), ("first", "db-clone"), ("then", "web")];
    add("order", &choices, "db-clone is promoted before web starts");
    browser.check_layout("constraints");
    browser.cluster.settle();

    browser.click("css selector", "a[aria-label='Delete: web never runs on node3']");
    browser.click("css selector", "main form button");
    browser.wait_text("Done.");
    assert!(!configuration().contains("<rsc_location"));
}

fn use_the_menu_of_a_phone(browser: &Browser<'_>) {
    let phone = json!({ "width": 375, "height": 760, "deviceScaleFactor": 1, "mobile": false });
    browser.open("/");
    browser.emulate("setDeviceMetricsOverride", &phone);
    let height = browser.script("return document.querySelector('header').offsetHeight");
    assert!(height.as_u64().unwrap() < 60, "the header is {height} px high");
    assert!(!browser.text_of("header").contains("History"));

    browser.click("css selector", ".folded summary");
    browser.picture("phone-menu", 375, "light");
    browser.emulate("setDeviceMetricsOverride", &phone);
    browser.click("link text", "Planned work");
    browser.wait_text("No reboot is in progress");

    browser.click("css selector", ".folded summary");
    browser.click("css selector", ".folded button");
    browser.wait_focus("user");
    browser.emulate("clearDeviceMetricsOverride", &json!({}));
    browser.log_in(PASSWORD);
    browser.wait_text("This partition has quorum");
}
