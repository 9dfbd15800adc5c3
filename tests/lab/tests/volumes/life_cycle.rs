//! One volume, from its creation to its deletion.

use std::time::Duration;

use serde_json::Value;
use tests_lab::{ServerOptions, Servers};

use super::client::{Client, ledger_resource, write_to_any_node};
use super::{
    CUT_LINK, REPAIR_LINK, SYNC_AT_FULL_SPEED, begin_slow_sync, fail_over, home_of, is_ready,
    start, switch_over, wait_healthy,
};

const DIRECTORY: &str = "/srv/data";

#[test]
#[ignore = "needs root and packages"]
fn a_volume_keeps_its_writes_from_creation_to_deletion() {
    let servers = &start(Servers::lab("volume", 2), &ServerOptions::default());
    refuses_a_used_device(servers);

    println!("{}", servers.run("node1", "systole volume create data --size 64M"));
    let create = format!("systole resource create {} --volume data", ledger_resource(DIRECTORY));
    servers.run("node1", &create);

    let write = |number| write_to_any_node(servers, number);
    Client::during(write, |client| {
        let check = |step: &str| {
            wait_healthy(servers);
            client.wait_for_writes(servers);
            let home = home_of(servers, DIRECTORY);
            client.assert_nothing_lost(|| servers.run(home, "cat /srv/data/ledger"));
            println!("{step}:\n{}", servers.run(home, "systole volume status data"));
        };

        check("create");
        switch_over(servers, client, DIRECTORY);
        check("switchover");
        fail_over(servers, client, DIRECTORY);
        check("power cut");
        is_degraded_during_a_sync(servers);
        check("sync");
        outlasts_a_failed_fence_handler(servers, client);
        check("cut link");
        grows(servers);
        check("resize");
        let device = moves_the_active_copy_to_a_device(servers);
        check("replace");
        assert_eq!(servers.power_cuts(), 1, "no other node is fenced");

        delete(servers);
        let read = "mount -o ro -t ext4 /dev/ubdc /mnt; cat /mnt/ledger";
        client.assert_nothing_lost(|| servers.run(device, read));
    });
}

#[test]
#[ignore = "needs root and packages"]
fn a_volume_fails_over_to_its_new_disk_after_an_old_backup_is_restored() {
    let servers = &start(Servers::lab("volume-restore", 2), &ServerOptions::default());
    servers.run("node1", "systole property set fencing-race-margin=5s");
    servers.run("node1", "systole volume create data --size 64M");
    let create = format!("systole resource create {} --volume data", ledger_resource(DIRECTORY));
    servers.run("node1", &create);

    let write = |number| write_to_any_node(servers, number);
    Client::during(write, |client| {
        let home = home_of(servers, DIRECTORY);
        let other = servers.another(&[home]);
        servers.run(home, "systole cluster backup /root/site.backup");
        servers.run(home, &format!("systole volume replace data {other} --device /dev/ubdc"));

        let said = servers.run(home, "systole cluster restore /root/site.backup --yes");
        assert!(said.contains("volume data keeps its size and its disks"), "{said}");
        wait_healthy(servers);
        client.wait_for_writes(servers);

        servers.power_off(home).unwrap();
        client.wait_for_writes(servers);
        client.assert_nothing_lost(|| servers.run(other, "cat /srv/data/ledger"));
        servers.run(other, "drbdsetup show data | grep /dev/ubdc");
    });
}

#[test]
#[ignore = "needs root and packages"]
fn the_forecast_for_a_volume_is_what_happens() {
    let servers = &start(Servers::lab("volume-forecast", 2), &ServerOptions::default());
    servers.run("node1", "systole property set fencing-race-margin=5s");
    servers.run("node1", "systole volume create data --size 64M");
    let create = format!("systole resource create {} --volume data", ledger_resource(DIRECTORY));
    servers.run("node1", &create);

    let write = |number| write_to_any_node(servers, number);
    Client::during(write, |client| {
        wait_healthy(servers);
        client.wait_for_writes(servers);
        let home = home_of(servers, DIRECTORY);
        let other = servers.another(&[home]);

        let cell = forecast_of_ledger(servers, other, home);
        assert_eq!(cell["outcome"], "recovered", "{cell}");
        servers.power_off(home).unwrap();
        let outage = client.wait_for_writes(servers);
        client.assert_nothing_lost(|| servers.run(other, "cat /srv/data/ledger"));

        // Guests are too slow and unsteady for more than this bound.
        let timers = Duration::from_millis(cell["timers_ms"].as_u64().unwrap());
        assert!(outage + Duration::from_secs(2) >= timers, "{outage:?} and {cell}");

        // The only copy is now on the survivor.
        let cell = forecast_of_ledger(servers, other, other);
        assert_eq!(cell["outcome"], "stays-down", "{cell}");
    });
}

/// What `check` on `asked` says for the service if `lost` is switched off.
fn forecast_of_ledger(servers: &Servers, asked: &str, lost: &str) -> Value {
    let report = servers.run(asked, "systole check --recheck --json || true");
    let table = &serde_json::from_str::<Value>(&report).unwrap()["forecast"];
    println!("{table}");

    let has = |list: &Value, name: &str| list.as_array().unwrap().contains(&name.into());
    let columns = table["columns"].as_array().unwrap();
    let column = columns.iter().position(|column| has(&column["services"], "ledger")).unwrap();
    let mut rows = table["rows"].as_array().unwrap().iter();
    let row =
        rows.find(|row| row["failure"] == "switched-off" && has(&row["nodes"], lost)).unwrap();
    row["cells"][column].clone()
}

fn refuses_a_used_device(servers: &Servers) {
    servers.run("node2", "mkswap /dev/ubdc");
    let create = "systole volume create data --size 64M --device /dev/ubdc";
    let refusal = servers.try_run("node1", create).unwrap_err().to_string();
    assert!(refusal.contains("swap") && refusal.contains("--wipe"), "{refusal}");

    assert_eq!(servers.run("node1", "wipefs /dev/ubdc"), "");
    assert!(servers.run("node2", "wipefs --all /dev/ubdc").contains("swap"));
}

fn is_degraded_during_a_sync(servers: &Servers) {
    let home = home_of(servers, DIRECTORY);
    let target = servers.another(&[home]);
    servers.until("the volume is ready", || is_ready(servers, home, "data").unwrap());

    begin_slow_sync(servers, target);
    servers.until("the status shows the sync", || {
        servers.run(home, "systole volume status data").contains("syncing")
    });
    let health = servers.try_run(home, "systole health").unwrap_err().to_string();
    assert!(health.contains(&format!("a current copy only on {home}")), "{health}");
    for resource in ["data", "ledger"] {
        assert!(!is_ready(servers, home, resource).unwrap(), "{resource}");
    }
    let refusal = servers.try_run(home, &format!("systole node standby {home}")).unwrap_err();
    assert!(refusal.to_string().contains("nothing was changed"), "{refusal}");

    servers.run(target, SYNC_AT_FULL_SPEED);
}

/// The handler's first write fails, as it does while the daemon restarts. The second is applied, but not acknowledged.
fn outlasts_a_failed_fence_handler(servers: &Servers, client: &Client) {
    let home = home_of(servers, DIRECTORY);
    let fail_once = r#"mv /usr/sbin/cibadmin /root; ln -s /usr/sbin/systole /run/cibadmin
        printf '#!/bin/sh\n[ $1 = -C ] && mkdir /run/failed && exit 102\n' >/usr/sbin/cibadmin
        echo '/run/cibadmin "$@" || exit; [ $1 != -C ] || ! mkdir /run/unanswered || exit 102' >>/usr/sbin/cibadmin
        chmod +x /usr/sbin/cibadmin"#;
    servers.run(home, fail_once);

    servers.sh(home, CUT_LINK).unwrap();
    client.wait_for_writes(servers);
    servers.run(home, "rmdir /run/failed /run/unanswered; mv /root/cibadmin /usr/sbin");
    servers.sh(home, REPAIR_LINK).unwrap();
}

fn grows(servers: &Servers) {
    let home = home_of(servers, DIRECTORY);
    let fill = "fallocate --length 80M /srv/data/large";
    servers.try_run(home, fill).unwrap_err();
    servers.run(home, "rm /srv/data/large");

    println!("{}", servers.run(home, "systole volume resize data --size 128M"));
    servers.run(home, fill);
}

/// Returns the node with the device.
fn moves_the_active_copy_to_a_device(servers: &Servers) -> &str {
    let home = home_of(servers, DIRECTORY);
    let replace = format!("systole volume replace data {home} --device /dev/ubdc");
    println!("{}", servers.run(home, &replace));

    assert!(servers.run(home, "wipefs /dev/systole/data").contains("ext4"), "the old disk is kept");
    home
}

fn delete(servers: &Servers) {
    let refusal = servers.try_run("node1", "systole volume delete data").unwrap_err();
    assert!(refusal.to_string().contains("ledger"), "{refusal}");

    servers.run("node1", "systole resource delete ledger --wait=500");
    println!("{}", servers.run("node1", "systole volume delete data"));
    for node in servers.nodes() {
        let left = servers.run(node, "cat /proc/drbd; ls /etc/drbd.d");
        assert!(!left.contains("cs:") && !left.contains("systole"), "{left}");
    }
}
