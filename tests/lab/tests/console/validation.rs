//! The console and the API refuse what the command line refuses.

use serde_json::json;

use super::updates::api;
use super::{Browser, start};

/// Opens all parts of a form, and fills a field.
fn fill(browser: &Browser<'_>, name: &str, value: &str) {
    browser.script("document.querySelectorAll('main details').forEach((d) => { d.open = true; })");
    browser.set(&format!("param-{name}"), value);
}

/// Gives the same bad parameter to the command line, the form and the API.
#[track_caller]
fn refuse(browser: &Browser<'_>, id: &str, (name, value): (&str, &str), reason: &str) {
    let cluster = browser.cluster;
    let before = cluster.must("node1", "config show");

    let said = cluster
        .ok_words("node1", &["resource", "update", id, &format!("{name}={value}")])
        .unwrap_err()
        .to_string();
    assert!(said.contains(reason), "{said}");

    browser.open(&format!("/resources/{id}/edit"));
    fill(browser, name, value);
    browser.submit("Error: ");
    assert!(browser.text_of("#error").contains(reason), "{}", browser.text());

    let answer = api(
        browser,
        "PATCH",
        &format!("resources/{id}"),
        Some(json!({ "parameters": { name: value } })),
    );
    assert!(answer[1]["detail"].as_str().is_some_and(|detail| detail.contains(reason)), "{answer}");
    assert_eq!(cluster.must("node1", "config show"), before);
}

/// Only a server can judge this value.
pub(super) fn refuse_a_setting(browser: &Browser<'_>) {
    assert!(browser.cluster.must_fail("node1", "database set pg work_mem=lots").contains("lots"));
    browser.cluster.settle();
    refuse(browser, "pg", ("settings", "work_mem=lots"), "lots");
    refuse(browser, "pg", ("data_dir", "relative"), "data_dir");

    browser.open("/updates/new?resource=pg");
    browser.enter("#set", "settings=work_mem=lots");
    browser.click("xpath", "//button[.='Preview']");
    browser.wait_text("invalid value");
    assert!(browser.text_of("#refused").contains("lots"), "{}", browser.text());
}

#[test]
#[ignore = "needs root and packages"]
fn all_front_ends_refuse_the_same_and_a_group_stays_movable() {
    let cluster = start();
    cluster.make_fence_devices();
    cluster.must("node1", "resource create ip ocf:systole:vip ip=10.77.0.100 --group www");
    cluster.follow("node1", "systole resource create server ocf:systole:process 'command=/bin/sleep 1000' --group www --wait=60");
    let browser = Browser::start(&cluster);
    browser.enter_console();

    let relative = ("command", "python3 -m http.server 80");
    refuse(&browser, "server", relative, "does not begin with the absolute path");
    refuse(&browser, "server", ("state", "here"), "is not an absolute path");
    refuse(&browser, "ip", ("ip", "10.77.0.300"), "10.77.0.300");
    refuse(&browser, "ip", ("ip", "10.77.0.2"), "10.77.0.2");

    browser.open("/new-resource?agent=ocf:systole:process");
    browser.set("new-name", "second");
    fill(&browser, relative.0, relative.1);
    browser.submit("does not begin with the absolute path");
    browser.set("new-group", "second");
    browser.submit("cannot both be named 'second'");

    move_a_member_and_its_group(&browser);

    // Nor do ACLs change what is refused.
    cluster.must(
        "node1",
        "acl role create own write xpath=/cib/configuration/resources read xpath=/cib/status",
    );
    cluster.must("node1", "acl user create ann own");
    cluster.must("node1", "acl enable");
    refuse(&browser, "server", relative, "does not begin with the absolute path");
}

fn move_a_member_and_its_group(browser: &Browser<'_>) {
    let cluster = browser.cluster;
    for (id, node) in [("server", "node2"), ("www", "node3"), ("ip", "node1")] {
        cluster.settle();
        browser.open(&format!("/resources/{id}/change?action=move&node={node}"));
        assert!(!browser.text().contains("cannot run on"), "{}", browser.text());
        browser.submit("Done.");
        cluster.wait_says("node1", "explain server", &format!("server runs on {node}"));
    }

    cluster.settle();
    browser.open("/resources/www");
    browser.click("link text", "Let the cluster choose the node");
    browser.submit("Done.");
    assert!(!cluster.must("node1", "config show").contains("cli-"));
}
