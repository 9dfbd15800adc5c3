//! The manual's recipes for MariaDB and NFS.

use tests_lab::{CLIENT, ServerOptions, Servers, commands, without_packages};

use super::client::{Client, ledger_command, write_to};
use super::{fail_over, home_of, start, switch_over, wait_healthy};

/// A block of a page, with a small volume and with timeouts for a guest.
fn block(page: &str, number: usize) -> String {
    let block = without_packages(&commands(page, number)).replace("--size 20G", "--size 400M");
    let slower = |block: String, s: &&str| block.replace(&format!("timeout={s}"), "timeout=400s");
    ["30s", "40s", "120s"].iter().fold(block, slower)
}

#[test]
#[ignore = "needs root and packages"]
fn mariadb_keeps_its_commits() {
    let page = include_str!("../../../../manual/src/mariadb.md");
    let servers = &start(Servers::lab("mariadb", 2), &ServerOptions::default());
    servers.run("node1", &block(page, 1));

    let home = home_of(servers, "/srv/db");
    servers.until("the server runs", || {
        servers.try_run(home, "test -S /run/mysqld/mysqld.sock").is_ok()
    });
    servers.run(home, &block(page, 2));

    let sql = |statement: &str| {
        let client = "timeout 20 mariadb --connect-timeout=5 -h 10.77.0.101 -u app -psecret app";
        servers.sh(CLIENT, &format!("{client} -Ne '{statement}'"))
    };
    servers.until("a client connects", || {
        sql("create table if not exists done (n int primary key)").is_ok()
    });

    let write = |number| sql(&format!("insert into done values ({number})")).is_ok();
    Client::during(write, |client| {
        client.wait_for_writes(servers);
        switch_over(servers, client, "/srv/db");
        wait_healthy(servers);
        fail_over(servers, client, "/srv/db");
        client.assert_nothing_lost(|| sql("select n from done").unwrap());
    });
}

/// The client is a third guest, as this machine's kernel has no NFS. Its writes fail if it loses the lock.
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
    let servers = &start(Servers::lab("nfs", 2).outsider("desk"), &options);
    servers.power_on("desk").unwrap();
    for node in servers.nodes() {
        servers.run(node, &block(page, 0));
    }
    // For the server, root on a client is nobody in particular.
    servers.run("node1", "mkdir -p -m 1777 /srv/nfs/share");
    servers.run("node1", &block(page, 1));

    servers.until("the client mounts", || servers.try_run("desk", &block(page, 2)).is_ok());
    servers.run("desk", &format!("{} >/dev/console 2>&1 &", ledger_command("/mnt")));

    let write = |number| write_to(servers, "desk", number).is_ok();
    Client::during(write, |client| {
        let check = || {
            let home = home_of(servers, "/srv/nfs");
            client.assert_nothing_lost(|| servers.run(home, "cat /srv/nfs/share/ledger"));
            let lock = "import fcntl; fcntl.lockf(open('/srv/nfs/share/ledger', 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)";
            let refusal = servers.try_run(home, &format!("python3 -IS -c \"{lock}\"")).unwrap_err();
            assert!(refusal.to_string().contains("BlockingIOError"), "{refusal}");
        };

        client.wait_for_writes(servers);
        switch_over(servers, client, "/srv/nfs");
        check();
        wait_healthy(servers);
        fail_over(servers, client, "/srv/nfs");
        check();
    });
}
