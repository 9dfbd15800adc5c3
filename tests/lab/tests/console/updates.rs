//! Rolling updates in the console and the API.

use serde_json::{Value, json};
use tests_lab::PASSWORD;

use super::{Browser, make_administrator, start};

/// The status and body of an API request in the browser's session.
pub(super) fn api(browser: &Browser<'_>, method: &str, path: &str, body: Option<Value>) -> Value {
    let headers = json!({ "Content-Type": "application/json" });
    let options =
        json!({ "method": method, "headers": headers, "body": body.map(|b| b.to_string()) });
    browser.script(&format!(
        "return fetch('/api/v1/{path}', {options}).then(async (r) => [r.status, await r.json()])"
    ))
}

#[test]
#[ignore = "needs root and packages"]
fn a_rolling_update_is_begun_resumed_and_aborted() {
    let cluster = start();
    cluster.make_fence_devices();
    cluster.must(
        "node1",
        "resource create web ocf:systole:dummy fake=1 op monitor interval=10s --clone",
    );
    cluster.settle();
    make_administrator(&cluster);
    let browser = Browser::start(&cluster);
    browser.open("/updates");
    browser.log_in(PASSWORD);
    browser.wait_text("There has been no rolling update");
    assert_eq!(api(&browser, "GET", "updates/latest", None)[0], 404);

    browser.open("/updates/new?resource=web");
    browser.enter("#set", "fake=<b>2");
    browser.enter("#healthy_time", "1m");
    browser.enter("#deadline", "50s");
    browser.click("css selector", "#pause option[value=true]");
    browser.click("xpath", "//button[.='Preview']");
    browser.wait_text("must be longer");
    browser.enter("#healthy_time", "s");
    browser.click("xpath", "//button[.='Preview']");
    browser.wait_text("Update the instances of web-clone one at a time");
    browser.check_layout("update-form");
    browser.click("xpath", "//button[.='Begin the update']");
    browser.wait_text("awaits approval");
    browser.picture("update", 1100, "light");
    browser.picture("update-phone", 375, "dark");
    assert!(cluster.must("node1", "config show").contains("fake=1"));
    browser.click("xpath", "//button[.='Resume']");
    browser.wait_text("complete");
    let configuration = cluster.must("node1", "config show");
    assert!(configuration.contains("<b>2"), "{configuration}");

    let settings = json!({ "healthy_time": "1s", "pause_after_first": true });
    let new = json!({ "configuration": configuration.replace("<b>2", "3"), "settings": settings });
    assert_eq!(api(&browser, "POST", "updates", Some(new.clone()))[1]["applied"], true);
    assert_eq!(api(&browser, "POST", "updates", Some(new))[0], 409);
    browser.wait_text("awaits approval");
    let latest = api(&browser, "GET", "updates/latest", None)[1].take();
    assert_eq!(latest, cluster.json("node2", "update show").unwrap());
    let cancel = |id: &str| {
        api(
            &browser,
            "POST",
            &format!("procedures/{id}/actions"),
            Some(json!({ "action": "cancel" })),
        )
    };
    assert_eq!(cancel("0.0")[0], 404);
    assert_eq!(cancel("update")[0], 200);
    browser.wait_text("rolled back because an operator aborted");
    assert_eq!(cluster.must("node1", "config show"), configuration);

    // Neither a hold nor an immediate interruption is overlooked.
    cluster.must("node1", "resource hold web-clone --for 1h --reason backup");
    let update = "resource update web fake=4 --rolling --healthy-time 1s --pause-after-first";
    assert!(cluster.must_fail("node1", update).contains("backup"));
    cluster.must("node1", &format!("{update} --force"));
    assert!(cluster.must("node3", "update abort").contains("rolled back"));
    let fewer = cluster.must_fail("node1", "resource update web-clone meta clone-max=1 --rolling");
    assert!(fewer.contains("would interrupt web-clone at once"), "{fewer}");
}
