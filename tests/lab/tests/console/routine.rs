//! The pages for backups and reboots.

use tests_lab::{Cluster, PASSWORD, REBOOTS};

use super::{Browser, OPTIONS, make_administrator, wait_healthy};

#[test]
#[ignore = "needs root and packages"]
fn an_operator_restores_a_backup_and_reboots_a_node() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::with_web_on(
        Cluster::lab("routine", 3).reboots(directory.path()).unwrap(),
        OPTIONS,
    );
    wait_healthy(&cluster);
    cluster.make_fence_devices();
    cluster.must("node1", "resource create app ocf:systole:dummy --clone --wait=60");
    make_administrator(&cluster);
    let browser = Browser::start(&cluster);
    let press = |next: &str| {
        browser.click("css selector", "main .actions button");
        browser.wait_text(next);
    };
    browser.open("/backup");
    browser.log_in(PASSWORD);
    browser.wait_text("Download a backup");
    let backup = browser
        .script("return fetch(document.querySelector('a[download]').href).then(r => r.text())");
    std::fs::write(cluster.root("node1").unwrap().join("run/site.json"), backup.as_str().unwrap())
        .unwrap();
    cluster.must("node1", "resource delete app-clone --wait=60");
    browser.enter("#backup-file", "/run/site.json");
    cluster.wait("the file is read", || {
        browser.script("return document.getElementById('backup-text').value") == backup
    });
    browser.check_layout("backup");
    press("Start app");
    browser.check_layout("restore");
    assert!(!cluster.must("node1", "config show").contains("app-clone"));

    // After another change, the preview is renewed without the file being chosen again.
    cluster.must("node1", "resource create other ocf:systole:dummy --wait=60");
    press("has changed since the preview");
    assert!(browser.text_of("#effects").contains("Stop other"), "{}", browser.text());
    browser.submit_repeatedly("Done.");
    cluster.settle();

    browser.click("link text", "Planned work");
    browser.click("link text", "node3…");
    browser.wait_text("node3: Stop app");
    browser.check_layout("reboot-preview");
    browser.submit_repeatedly("Reboot of node3 (1 of 1)");
    browser.check_layout("reboot");
    browser.wait_text("No reboot is in progress");
    assert_eq!(cluster.sh("node3", &format!("cat {REBOOTS}")).unwrap().trim(), "reboot");
}
