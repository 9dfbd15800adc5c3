//! The faults and the routine work that come later in a volume's life.

use tests_lab::{ServerOptions, Servers, commands, section};

use super::{home_of, start, wait_healthy};

const PAGE: &str = include_str!("../../../../manual/src/volumes.md");
const DIRECTORY: &str = "/srv/data";

fn recipe(heading: &str) -> String {
    let script = commands(section(PAGE, heading), 0).replace("files", "data").replace("1G", "16M");
    format!("set -e\n{script}")
}

#[track_caller]
fn until(servers: &Servers, node: &str, script: &str) {
    servers.until(script, || servers.try_run(node, script).is_ok());
}

#[test]
#[ignore = "needs root and packages"]
fn a_volume_is_checked_taken_back_and_left_with_one_copy() {
    let servers = &start(Servers::lab("volume-year", 2), &ServerOptions::default());
    servers.run(
        "node1",
        "systole property set fencing-race-margin=5s; systole volume create data --size 64M",
    );
    let home = home_of(servers, DIRECTORY);
    servers.run(home, "echo kept >/srv/data/file; sync; systole cluster backup /root/site.backup");

    servers.run(home, "fallocate -l 64M /srv/data/filler || true");
    until(servers, home, "systole health | grep volume-full");
    servers.run(
        home,
        "rm /srv/data/filler; sync; mount -o remount,abort /srv/data; ! touch /srv/data/probe",
    );
    until(servers, home, "mountpoint /srv/data && touch /srv/data/probe");
    servers.run(home, "systole resource cleanup data");
    wait_healthy(servers);

    servers.run(home, &recipe("Compare the copies"));
    until(servers, home, "dmesg | grep 'Online verify done'");
    servers.run(home, &recipe("Back up the data"));
    assert_eq!(servers.run(home, "tar -xOf /root/data.tar.gz ./file").trim(), "kept");

    servers.run(home, "systole volume delete data && systole volume reclaim data");
    wait_healthy(servers);
    servers
        .run(home, "systole volume delete data && systole cluster restore /root/site.backup --yes");
    until(servers, home, "systole health | grep 'systole volume reclaim data'");
    servers.run(home, "! grep cs: /proc/drbd && systole volume reclaim data");
    wait_healthy(servers);

    let home = home_of(servers, DIRECTORY);
    let other = servers.another(&[home]);
    servers.run(home, "systole property set stonith-action=off");
    servers.power_off(home).unwrap();
    servers.power_off(other).unwrap();
    servers.power_on(home).unwrap();
    until(servers, home, "systole quorum unblock");
    until(servers, home, "systole health | grep 'systole volume promote data --accept-data-loss'");
    servers.run(home, &recipe("Failures"));
    assert_eq!(servers.run(home, "cat /srv/data/file").trim(), "kept");

    servers.power_on(other).unwrap();
    wait_healthy(servers);
}
