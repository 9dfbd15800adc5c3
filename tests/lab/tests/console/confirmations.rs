//! An action happens once, and as it was previewed.

use serde_json::{Value, json};

use super::{Browser, start};

#[test]
#[ignore = "needs root and packages"]
fn an_action_happens_once_and_as_it_was_previewed() {
    let cluster = start();
    cluster.make_fence_devices();
    cluster.must("node1", "property set stonith-action=off");
    let browser = Browser::start(&cluster);
    browser.enter_console();

    repeat_confirmations(&browser);
    retry_requests(&browser);
    undo_a_failed_edit(&browser);
    confirm_after_a_failover(&browser);
}

fn repeat_confirmations(browser: &Browser<'_>) {
    let cluster = browser.cluster;
    cluster.settle();
    browser.open("/new-resource?agent=ocf:systole:dummy");
    browser.set("new-name", "web");
    browser.submit("Create web?");
    browser.submit_repeatedly("Done.");

    for (path, effect) in [
        ("/resources/web/change?action=restart", "Stop web"),
        ("/nodes/node3/change?action=standby", "node3"),
        ("/nodes/node3/change?action=unstandby", "node3"),
    ] {
        cluster.settle();
        browser.open(path);
        browser.wait_text(effect);
        assert!(
            !browser.script("return document.body.textContent").to_string().contains("target-role")
        );
        browser.submit_repeatedly("Done.");
    }
    assert_eq!(restarts(browser), 1);
}

fn restarts(browser: &Browser<'_>) -> usize {
    let all = browser.cluster.json("node1", "procedure list").unwrap();
    all.as_array().unwrap().iter().filter(|procedure| procedure["kind"] == "restart").count()
}

/// The status and the body of a request to act on `web`.
fn act(browser: &Browser<'_>, query: &str, action: &str, header: (&str, &str)) -> Value {
    let headers = json!({ "Content-Type": "application/json", header.0: header.1 });
    let options = json!({ "method": "POST", "headers": headers, "body": json!({ "action": action }).to_string() });
    browser.script(&format!(
        "return fetch('/api/v1/resources/web/actions{query}', {options}).then(async (r) => [r.status, await r.json()])"
    ))
}

fn retry_requests(browser: &Browser<'_>) {
    let preview = |action: &str| {
        browser.cluster.settle();
        act(browser, "?dry_run=true", action, ("Accept", "*/*"))[1].take()
    };

    for (header, field) in
        [("If-Match", "confirmation"), ("If-Match", "version"), ("Idempotency-Key", "version")]
    {
        let before = restarts(browser);
        let preview = preview("restart");
        let header = (header, preview[field].as_str().unwrap());
        let first = act(browser, "", "restart", header);
        assert_eq!((&first[0], &first[1]["applied"]), (&json!(200), &json!(true)), "{first}");
        assert_eq!(act(browser, "", "restart", header), first);
        assert_eq!(restarts(browser), before + 1, "{header:?}");
        if header.0 == "Idempotency-Key" {
            assert_eq!(act(browser, "", "disable", header)[0], 422);
        }
    }

    // A confirmation serves only the change that was previewed.
    let preview = preview("restart");
    let header = ("If-Match", preview["confirmation"].as_str().unwrap());
    assert_eq!(act(browser, "", "disable", header)[0], 412);
    assert_eq!(act(browser, "", "unmanage", header)[0], 410);
}

fn undo_a_failed_edit(browser: &Browser<'_>) {
    let cluster = browser.cluster;
    cluster.follow(
        "node1",
        "systole resource create job ocf:systole:process 'command=/bin/sleep 1000' --wait=60",
    );
    cluster.must("node1", "resource update job command=sleep --force");
    cluster.wait_says("node1", "status", "absolute path");
    cluster.settle();

    browser.open("/history");
    browser.click("partial link text", "Undo ");
    browser.wait_text("Undo the change");
    assert!(browser.text_of("#effects").contains("Start job"), "{}", browser.text());
    browser.submit("Done.");
    cluster.wait_says("node1", "explain job", "job runs on");
}

fn confirm_after_a_failover(browser: &Browser<'_>) {
    let cluster = browser.cluster;
    cluster.must("node1", "constraint location web prefers node2=2000 node3=1000");
    cluster.wait_says("node1", "explain web", "web runs on node2");
    cluster.settle();
    browser.open("/nodes/node3/change?action=standby");
    assert!(!browser.text_of("#effects").contains("web"), "{}", browser.text());

    cluster.power_off("node2").unwrap();
    cluster.wait_says("node1", "explain web", "web runs on node3");
    cluster.settle();
    browser.submit("Nothing was changed: the cluster has changed since the preview");
    assert!(browser.text_of("#effects").contains("Move web"), "{}", browser.text());
    assert!(!cluster.must("node1", "status").contains("standby"));
    browser.check_layout("outdated");
    browser.submit("Done.");
}

/// Its stop takes longer than the server lets a request take.
const SLOW: &str = "trap 'sleep 65; exit' TERM; while :; do sleep 1; done";

#[test]
#[ignore = "needs root and packages"]
fn a_slow_restart_is_followed_to_its_end() {
    let cluster = start();
    cluster.make_fence_devices();
    for node in cluster.nodes() {
        cluster.sh(node, &format!("echo \"{SLOW}\" >/run/slow")).unwrap();
    }
    cluster.follow("node1", "systole resource create slow ocf:systole:process 'command=/bin/sh /run/slow' stop_timeout=90 op stop timeout=120s --wait=60",
    );
    let browser = Browser::start(&cluster);
    browser.enter_console();

    cluster.settle();
    browser.open("/resources/slow/change?action=restart");
    browser.submit("The cluster is carrying out");
    browser.check_layout("in-progress");
    let waiting = browser.script("return location.pathname");

    browser.open("/procedures");
    browser.wait_text("slow");
    browser.check_layout("planned-restart");
    browser.open(waiting.as_str().unwrap());
    browser.wait_text("Done.");
}
