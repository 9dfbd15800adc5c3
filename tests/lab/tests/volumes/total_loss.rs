//! Both nodes of a volume are lost, and are rebuilt as the manual's page on disasters says.

use tests_lab::{ServerOptions, Servers, commands, section};

use super::{MAKE_GROUP, home_of, start, wait_healthy};
use crate::database::worst_days::{PAGE, TOTAL_LOSS};

const WAITS: &str = "systole health | grep 'systole volume recreate files --empty'";

fn recipe(number: usize) -> String {
    commands(section(PAGE, TOTAL_LOSS), number)
}

#[track_caller]
fn until(servers: &Servers, node: &str, script: &str) {
    servers.until(script, || servers.try_run(node, script).is_ok());
}

#[test]
#[ignore = "needs root and packages"]
fn a_volume_waits_until_its_files_are_restored() {
    let servers = &start(Servers::lab("volume-loss", 2), &ServerOptions::default());
    servers.run(
        "node1",
        "systole volume create files --size 64M; systole resource create web ocf:systole:dummy --volume files",
    );
    let home = home_of(servers, "/srv/files");
    let files = servers.run(home, "echo kept >/srv/files/file; tar -C /srv/files -cz . | base64");
    let backup = servers.run(home, "systole cluster backup - --with-secrets | base64");

    // A reinstalled server has corosync.conf and the key, as after the first commands of the page.
    for node in servers.nodes() {
        servers.power_off(node).unwrap();
    }
    for node in servers.nodes() {
        servers.reinstall(node).unwrap();
        servers.power_on(node).unwrap();
    }
    servers.wait_members();
    until(servers, "node1", "crm_resource --wait --timeout 60s");
    for (name, content) in [("site.backup", backup), ("files.tar.gz", files)] {
        servers.run("node1", &format!("base64 -d >/root/{name} <<END\n{}\nEND", content.trim()));
    }

    let preview = servers.run("node1", &format!("cd /root; {}", recipe(1)));
    assert!(
        preview.contains("the volume files expects its data in /dev/systole/files"),
        "{preview}"
    );
    until(servers, "node1", WAITS);
    for node in servers.nodes() {
        servers.run(node, MAKE_GROUP);
    }

    // The undo releases the new disks, and keeps the volume's resources and its user's constraints.
    servers.run("node1", "systole volume recreate files --empty >/root/log 2>&1 &");
    until(servers, "node1", "grep 'Starting DRBD' /root/log");
    let running = servers.query("node1", "procedure list").unwrap();
    let mut all = running.as_array().unwrap().iter();
    let id = all.find(|one| one["state"] == "running").unwrap()["id"].as_str().unwrap();
    servers.run("node1", &format!("systole procedure cancel {id} || true"));
    until(servers, "node1", "grep 'the volume has its former definition' /root/log");
    until(servers, "node1", WAITS);
    servers
        .run("node1", "test ! -e /dev/systole/files; systole config show | grep web-after-files");
    servers.run("node1", "crm_resource --locate --resource web 2>&1 | grep 'NOT running'");

    servers.run("node1", &format!("cd /root; {}", recipe(4)));
    wait_healthy(servers);
    servers.run("node1", "crm_resource --locate --resource web | grep 'running on: node1'");
    assert!(servers.try_run("node1", "systole volume recreate files --empty").is_err());

    servers.run("node1", "systole node standby node1 --wait=500");
    assert_eq!(home_of(servers, "/srv/files"), "node2");
    assert_eq!(servers.run("node2", "cat /srv/files/file").trim(), "kept");
}
