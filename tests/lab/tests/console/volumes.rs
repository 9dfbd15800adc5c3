//! A replicated volume in the console, on guests with the real DRBD.

use tests_lab::{CLIENT, PASSWORD, ServerOptions, Servers, systole};

use super::Browser;

#[test]
#[ignore = "needs root and packages"]
fn a_volume_is_shown_with_its_copies_and_follows_a_failure() {
    let servers = Servers::start(Servers::lab("console", 2), &ServerOptions::default()).unwrap();
    for node in servers.nodes() {
        servers.run(node, "vgcreate systole /dev/ubdb");
    }
    servers.run("node1", "systole volume create data --size 32M");
    let serve = format!(
        "useradd --groups haclient ann; echo 'ann:{PASSWORD}' | chpasswd
         {} --state-dir /run/web >/run/web.log 2>&1 &",
        systole().with_file_name("systole-web").display()
    );
    servers.run("node1", &serve);

    let mut browser = Browser::start_on(&servers, CLIENT);
    browser.url = format!("https://{}:7630", servers.address("node1").unwrap());
    servers.until("the server answers", || {
        servers.sh(CLIENT, &format!("curl -sk {}/health", browser.url)).is_ok()
    });
    browser.enter_console();
    servers.until("the volume is healthy", || browser.text_of("#volumes").contains("healthy"));
    assert_eq!(browser.text_of("#volumes").matches("current").count(), 2, "{}", browser.text());
    browser.check_layout("volume");

    browser.click("css selector", "#volumes a");
    browser.wait_text("Evidence for each node");
    browser.check_layout("volume-resource");

    browser.open("/");
    servers.power_off("node2").unwrap();
    servers.until("the volume is degraded", || browser.text_of("#volumes").contains("degraded"));
    assert!(!browser.text_of("#volumes").contains("node2: current"), "{}", browser.text());
    browser.check_layout("volume-degraded");
}
