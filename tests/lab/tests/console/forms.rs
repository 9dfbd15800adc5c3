//! Creating, editing and deleting resources, and fencing a node.

use std::time::Instant;

use tests_lab::{BMC_PASSWORD, BMC_USER, PASSWORD};

use super::{Browser, ENTER, start};

#[test]
#[ignore = "needs root and packages"]
fn an_operator_creates_edits_and_deletes_resources_and_fences_a_node() {
    let cluster = start();
    cluster.make_fence_device("node1");
    cluster.make_fence_device("node2");
    let configuration = || cluster.must("node1", "config show");
    let browser = Browser::start(&cluster);
    browser.open("/");
    browser.log_in(PASSWORD);
    browser.wait_text("No services are configured");

    browser.click("link text", "New resource");
    browser.set("agent", "ocf:systole:vpi");
    browser.submit("did you mean ocf:systole:vip?");
    browser.check_layout("agents");
    browser.click("partial link text", "Virtual IP address");
    browser.set("new-name", "vip");
    browser.set("param-ip", "10.77.0.300");
    browser.submit("10.77.0.300");
    assert!(browser.text_of("#error").contains("ip"), "{}", browser.text());
    browser.set("param-ip", "10.77.0.100");
    browser.set("op-start-timeout", "5x");
    browser.submit("'5x' is not a positive duration");
    browser.check_layout("form");
    browser.set("op-start-timeout", "60s");
    browser.submit("Start vip");
    browser.check_layout("form-preview");
    browser.click("css selector", "button[name=back]");
    browser.wait_text("Optional parameters");
    browser.submit("Create vip?");
    // A confirmation is valid only for the configuration of its preview.
    cluster.must("node1", "resource defaults resource-stickiness=5");
    browser.submit("has changed since the preview");
    assert!(!configuration().contains("vip"));
    browser.submit("vip runs on");
    assert!(configuration().contains("primitive vip ocf:systole:vip ip=10.77.0.100"));
    assert!(browser.text_of("#operations").contains("60 s"), "{}", browser.text());

    cluster.settle();
    browser.click("link text", "Edit");
    browser.set("param-ip", "10.77.0.101");
    browser.submit("Restart vip");
    assert!(browser.text_of("#settings").ends_with("10.77.0.101 (was 10.77.0.100)"));
    browser.submit("Done.");
    cluster.wait_owner(&cluster.watch("10.77.0.101".parse().unwrap()), None);
    cluster.settle();

    // A colleague changes the field while the form is open.
    browser.click("link text", "Edit");
    browser.set("param-ip", "10.77.0.102");
    cluster.must("node1", "resource update vip ip=10.77.0.103 --wait=60");
    browser.submit("was 10.77.0.103, which has replaced 10.77.0.101");

    browser.open("/resources/vip");
    browser.click("link text", "Delete");
    browser.wait_text("Stop vip");
    browser.submit("Done.");
    assert!(!configuration().contains("vip"));
    browser.open("/resources/vip/edit");
    assert_eq!(browser.text_of("header button"), "Log out ann");
    assert_eq!(browser.text_of("header nav").lines().count(), 7);

    cluster.settle();
    browser.open("/new-resource?agent=ocf:systole:stateful");
    browser.set("new-name", "db-1");
    browser.click("css selector", "#new-runs option:last-child");
    browser.submit("Create db-1?");
    browser.submit("Done.");
    cluster.wait_says("node1", "status", "Promoted on");

    // The device works only if its password survives the edit.
    cluster.settle();
    browser.open("/new-resource?agent=stonith:fence_systole_ipmi");
    let ip = cluster.bmc_address("node3").unwrap().to_string();
    for (id, value) in [
        ("new-name", "bmc"),
        ("param-ip", &ip),
        ("param-username", BMC_USER),
        ("param-password", BMC_PASSWORD),
        ("param-pcmk_host_list", "node3"),
    ] {
        browser.set(id, value);
    }
    browser.submit("Create bmc?");
    assert!(!browser.text_of("#settings").contains(BMC_PASSWORD));
    browser.submit("Done.");
    cluster.settle();
    browser.click("link text", "Edit");
    assert_eq!(browser.script("return document.getElementById('param-password').value"), "****");
    browser.click("css selector", "main summary");
    browser.set("param-cipher", "3");
    browser.check_layout("form-device");
    browser.submit("Change bmc?");
    browser.submit("Done.");
    cluster.settle();

    let since = Instant::now();
    browser.open("/nodes/node1/change?action=fence");
    browser.wait_text("You are connected to node1");
    browser.check_layout("fence");
    browser.enter("#name", &format!("node3{ENTER}"));
    browser.wait_text("node1 was not fenced");
    browser.open("/nodes/node3");
    browser.check_layout("node");
    browser.click("link text", "Fence");
    assert!(cluster.fenced(since).is_empty());
    browser.set("name", "node3");
    browser.submit("Done.");
    assert_eq!(Vec::from_iter(cluster.fenced(since)), ["node3"]);
}
