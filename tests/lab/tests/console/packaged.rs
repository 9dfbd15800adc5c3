//! The console from its package, in the sandbox of its systemd unit.

use std::time::Instant;

use tests_lab::{Lab, PASSWORD};

use super::Browser;
use crate::package::{boot, debs};

#[test]
#[ignore = "needs root and packages"]
fn the_packaged_console_validates_and_fences_once_by_ipmi() {
    let cluster =
        boot(Lab::builder("console", 3).packages().build().expect("a lab (root, systemd, dbus)"));
    let conf = tests_lab::corosync_conf(cluster.nodes(), "");
    for node in cluster.nodes() {
        let install = format!(
            "dpkg -i {}/systole_1.0-1_*.deb && cat >/etc/corosync/corosync.conf <<'END' && systemctl start systole\n{conf}\nEND",
            debs().display()
        );
        cluster.sh(node, "umask 077 && yes key | head -c 256 >/etc/corosync/authkey").unwrap();
        cluster.sh(node, &install).unwrap();
    }
    cluster.wait_formed();
    cluster.make_fence_devices();

    let serve = format!(
        "dpkg -i {}/systole-web_1.0-1_*.deb && useradd --groups haclient ann && echo 'ann:{PASSWORD}' | chpasswd && \
         systemctl start systole-web",
        debs().display()
    );
    cluster.sh("node1", &serve).unwrap();
    let mut browser = Browser::start(&cluster);
    "https://10.77.0.1:7630".clone_into(&mut browser.url);
    browser.enter_console();

    // The unit can run the agents' own checks.
    for (agent, field, value, reason) in [
        (
            "process",
            "param-command",
            "python3 -m http.server 80",
            "does not begin with the absolute path",
        ),
        ("vip", "param-ip", "10.77.0.300", "10.77.0.300"),
    ] {
        browser.open(&format!("/new-resource?agent=ocf:systole:{agent}"));
        browser.set("new-name", "bad");
        browser.set(field, value);
        browser.submit("Error: ");
        assert!(browser.text_of("#error").contains(reason), "{}", browser.text());
    }

    cluster.must("node1", "resource create web ocf:systole:dummy --disabled");
    cluster.must("node1", "constraint location web prefers node3=100");
    cluster.must("node1", "resource enable web --wait=60");
    cluster.settle();
    let since = Instant::now();
    browser.open("/nodes/node3/change?action=fence");
    browser.wait_text("Interrupt web");
    browser.check_layout("fence");
    browser.set("name", "node3");
    browser.submit_repeatedly("Done.");
    assert_eq!(Vec::from_iter(cluster.fenced(since)), ["node3"]);
    let history = cluster.json("node1", "stonith history").unwrap();
    assert_eq!(history.as_array().unwrap().len(), 1, "{history}");

    cluster.sh("node1", "echo 'ann:another password' | chpasswd").unwrap();
    browser.wait_focus("user");
}
