//! The manual's recipes for MariaDB, NFS and iSCSI. A client writes through a routine change, a switchover and a power
//! cut.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use tests_lab::{CLIENT, ServerOptions, Servers, commands, section, without_packages};

use super::client::{Client, ledger_command, write_to};
use super::{
    SHARED_DISK, fail_over, fail_over_by, home_of, shared_disk_argument, start, switch_over,
    switch_over_by, wait_healthy,
};

/// A guest that is no node. It is the client for what this machine's kernel lacks: NFS and iSCSI.
const DESK: &str = "desk";

/// A block of a page, with the guests' disks, and with timeouts for a guest.
fn block(page: &str, heading: &str, number: usize) -> String {
    let block = without_packages(&commands(section(page, heading), number))
        .replace("--size 20G", "--size 400M")
        .replace("/dev/disk/by-id/wwn-0x6001405c", SHARED_DISK);
    let slower = |block: String, s: &&str| block.replace(&format!("timeout={s}"), "timeout=400s");
    ["30s", "40s", "120s"].iter().fold(block, slower)
}

#[test]
#[ignore = "needs root and packages"]
fn mariadb_keeps_its_commits() {
    let page = include_str!("../../../../manual/src/mariadb.md");
    let servers = &start(Servers::lab("mariadb", 2), &ServerOptions::default());
    servers.run("node1", &block(page, "Set up", 1));

    let home = home_of(servers, "/srv/db");
    servers.until("the server runs", || {
        servers.try_run(home, "test -S /run/mysqld/mysqld.sock").is_ok()
    });
    servers.run(home, &block(page, "Set up", 2));

    let sql = |statement: &str| {
        let client = "timeout 20 mariadb --connect-timeout=5 -h 10.77.0.108 -u app -psecret app";
        servers.sh(CLIENT, &format!("{client} -Ne '{statement}'"))
    };
    servers.until("a client connects", || {
        sql("create table if not exists done (n int primary key)").is_ok()
    });

    let write = |number| sql(&format!("insert into done values ({number})")).is_ok();
    Client::during(write, |client| {
        client.wait_for_writes(servers);

        // From here on, a commit is only as durable as the binary log.
        servers.run(home, &block(page, "Change a setting", 0));
        client.wait_for_writes(servers);
        assert_eq!(sql("select @@log_bin_basename").unwrap().trim(), "/srv/db/db-bin");

        switch_over(servers, client, "/srv/db");
        wait_healthy(servers);
        fail_over(servers, client, "/srv/db");
        client.assert_nothing_lost(|| sql("select n from done").unwrap());
    });
}

/// The client's writes fail if it loses the lock.
#[test]
#[ignore = "needs root and packages"]
fn an_nfs_client_keeps_its_lock_and_its_writes() {
    let page = include_str!("../../../../manual/src/nfs.md");
    let options = ServerOptions {
        packages: vec![
            "keyutils",
            "libnfsidmap1",
            "libwrap0",
            "nfs-common",
            "nfs-kernel-server",
            "rpcbind",
        ],
        arguments: "systemd=yes".to_owned(),
        ..ServerOptions::default()
    };
    let servers = &start(Servers::lab("nfs", 2).outsider(DESK), &options);
    servers.power_on(DESK).unwrap();
    for node in servers.nodes() {
        servers.run(node, &block(page, "Set up", 0));
    }
    // For the server, root on a client is nobody in particular.
    servers.run("node1", "mkdir -p -m 1777 /srv/nfs/share");
    servers.run("node1", &block(page, "Set up", 1));

    let mount = block(page, "Set up", 2);
    servers.until("the client mounts", || servers.try_run(DESK, &mount).is_ok());
    servers.run(DESK, &format!("{} >/dev/console 2>&1 &", ledger_command("/mnt")));

    let write = |number| write_to(servers, DESK, number).is_ok();
    Client::during(write, |client| {
        // Returns the exports.
        let check = || {
            client.wait_for_writes(servers);
            let home = home_of(servers, "/srv/nfs");
            client.assert_nothing_lost(|| servers.run(home, "cat /srv/nfs/share/ledger"));

            let lock = "import fcntl; fcntl.lockf(open('/srv/nfs/share/ledger', 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)";
            let refusal = servers.try_run(home, &format!("python3 -IS -c \"{lock}\"")).unwrap_err();
            assert!(refusal.to_string().contains("BlockingIOError"), "{refusal}");

            servers.run(home, "exportfs -s")
        };
        client.wait_for_writes(servers);
        let home = home_of(servers, "/srv/nfs");

        servers.run(home, &block(page, "Change an export", 0));
        let exports = check();
        assert!(exports.contains("10.77.0.0/16"), "{exports}");

        // In the wrong order, a switchover does harm only at times.
        servers.run(home, &block(page, "Add an export", 0));
        let last = "cibadmin --query --xpath \"//group[@id='exports']/primitive[last()]\"";
        let last = servers.run(home, last);
        assert!(last.contains(r#"id="nfs-ip""#), "{last}");
        check();

        switch_over(servers, client, "/srv/nfs");
        check();

        wait_healthy(servers);
        fail_over(servers, client, "/srv/nfs");
        let exports = check();
        assert!(exports.contains("/srv/nfs/share/home"), "{exports}");
    });
}

/// What installing `open-iscsi` and starting its units would do.
const START_INITIATOR: &str = "modprobe -a iscsi_tcp sd_mod
echo InitiatorName=iqn.2026-01.com.example:desk >/etc/iscsi/initiatorname.iscsi
iscsid";

/// Stands in for the unit `tgt`.
const START_TARGET_DAEMON: &str = "tgtd >/dev/console 2>&1
until tgtadm --op show --mode sys; do sleep 1; done";

/// Keeps large reads in flight until `/run/reading` is removed.
const START_READERS: &str = "touch /run/reading
for reader in 1 2 3 4; do
    while [ -e /run/reading ]; do
        dd if=/dev/sda of=/dev/null bs=8M count=10 iflag=direct status=none
    done >/dev/console 2>&1 &
done";

/// The initiator writes each number to a block of its own. No write may fail.
#[test]
#[ignore = "needs root and packages"]
fn an_iscsi_initiator_keeps_its_flushed_writes() {
    let page = include_str!("../../../../manual/src/iscsi.md");
    let directory = tempfile::tempdir().unwrap();
    let options = ServerOptions {
        packages: vec!["libisns0", "libopeniscsiusr", "open-iscsi"],
        arguments: shared_disk_argument(directory.path()),
        ..ServerOptions::default()
    };
    let servers = &Servers::start(Servers::lab("iscsi", 2).outsider(DESK), &options).unwrap();
    servers.power_on(DESK).unwrap();
    for node in servers.nodes() {
        servers.run(node, &block(page, "1. Prepare each node", 0));
        servers.run(node, START_TARGET_DAEMON);
    }
    // A node that returns has no `tgtd` here, so the target must not move back.
    servers.run("node1", "systole resource defaults resource-stickiness=100");
    servers.run("node1", &block(page, "2. Create the resources", 0));
    servers.run("node1", "crm_resource --wait --timeout 500s");

    servers.until("the client is up", || servers.try_run(DESK, "true").is_ok());
    servers.run(DESK, START_INITIATOR);
    servers.run(DESK, &block(page, "3. Connect an initiator", 0));
    servers.until("the client has the disk", || servers.try_run(DESK, "test -b /dev/sda").is_ok());

    let flushes = AtomicBool::new(true);
    let errors = Mutex::new(Vec::new());
    let write = |number| {
        let flush = if flushes.load(Ordering::Relaxed) { ",fsync" } else { "" };
        let write = format!(
            "echo {number} | dd of=/dev/sda bs=4096 seek={number} oflag=direct conv=sync{flush}"
        );
        let written = servers.try_run(DESK, &write);
        written.map_err(|error| errors.lock().unwrap().push(error)).is_ok()
    };
    let has_address = "ip -brief address | grep -q 10.77.0.103/";

    Client::during(write, |client| {
        client.wait_for_writes(servers);

        servers.run("node1", &block(page, "Admit another initiator", 0));
        client.wait_for_writes(servers);

        // Reads that are in flight when the address stops keep the logical unit busy.
        servers.run(DESK, START_READERS);
        switch_over_by(servers, client, has_address);
        servers.run(DESK, "rm /run/reading");

        // The power fails between some writes and their flush, which therefore reaches the other node.
        flushes.store(false, Ordering::Relaxed);
        client.wait_for_writes(servers);
        fail_over_by(servers, client, has_address);

        let read =
            "sync /dev/sda; dd if=/dev/sda bs=1M count=64 iflag=direct status=none | tr -d '\\0'";
        client.assert_nothing_lost(|| servers.run(DESK, read));
    });
    let errors = errors.into_inner().unwrap();
    assert!(errors.is_empty(), "{errors:?}");
}
