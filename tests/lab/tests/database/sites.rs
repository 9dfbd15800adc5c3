//! Two sites that swap their roles. Each is a database on two nodes of one lab.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use tests_lab::{Database, Writers};

use super::{assert_mentions, block, client_sql, programs, refusal, until_sql};

const PAGE: &str = include_str!("../../../../manual/src/postgresql-sites.md");

#[derive(Clone, Copy)]
struct Site {
    name: &'static str,
    nodes: [&'static str; 2],
    address: Ipv4Addr,
}

const EAST: Site = Site { name: "pg", nodes: ["node1", "node2"], address: Database::ADDRESS };
const WEST: Site =
    Site { name: "west", nodes: ["node3", "node4"], address: Ipv4Addr::new(10, 77, 0, 101) };

impl Site {
    fn conninfo(self) -> String {
        format!("host={} port=5432 user=replicator", self.address)
    }

    fn sql(self, db: &Database, sql: &str) -> String {
        client_sql(db, &format!("host={}", self.address), sql)
            .unwrap_or_else(|error| panic!("{error}\n{}", db.logs()))
    }

    /// A block of the manual, for this site and with `other` as its source.
    fn script(self, heading: &str, number: usize, other: Site) -> String {
        let text = block(PAGE, heading, number).replace(" pg", &format!(" {}", self.name));
        text.replace("10.2.0.100", &other.address.to_string())
    }

    fn log(self, db: &Database) -> String {
        let file = format!("/var/lib/postgresql/systole/{}/log/agent.log", self.name);
        self.nodes.map(|node| db.must_sh(node, &format!("cat {file}"))).concat()
    }

    #[track_caller]
    fn wait_until_streaming(self, db: &Database) {
        for node in self.nodes {
            let sender =
                "select status from pg_stat_wal_receiver where sender_host like '10.77.0.10_'";
            until_sql(db, node, sender, "streaming");
        }
    }
}

fn start_sites(name: &str, version: u32) -> Database {
    let db = Database::without_database(Database::lab(name, 4)).unwrap();
    let create = |site: Site, more: &str| {
        let Site { name, nodes, address } = site;
        format!(
            "systole database create {name} postgresql bin_dir={} --nodes {} --address {address} --port 5432 \
             --hba '{}' --hba 'host replication,postgres replicator all scram-sha-256' --wait=100 {more}",
            programs(version),
            nodes.join(","),
            Database::HBA
        )
    };

    db.must_sh("node1", &create(EAST, ""));
    EAST.sql(&db, Writers::TABLE);
    db.must_sh("node1", &block(PAGE, "Prepare two sites", 0));
    let follow = format!("--follow '{}' --follow-password-stdin", EAST.conninfo());
    db.must_sh("node3", &format!("echo change-me | {}", create(WEST, &follow)));
    db
}

fn swap_repeatedly(name: &str, version: u32, swaps: usize) {
    let db = start_sites(name, version);
    let writers =
        Writers::start(&db, &[EAST.address, WEST.address], 1, Duration::from_millis(20)).unwrap();
    let (mut active, mut passive) = (EAST, WEST);

    for _ in 0..swaps {
        passive.wait_until_streaming(&db);
        active.sql(&db, "select 1");
        let began = Instant::now();
        db.until("rows are acknowledged", || writers.count_since(began) > 4);

        let said = db.must_sh(active.nodes[0], &active.script("Swap the sites", 0, passive));
        let position = said.split_whitespace().next_back().unwrap().trim_end_matches('.');
        let promote = passive.script("Swap the sites", 1, active).replace("3:0/5000108", position);
        db.must_sh(passive.nodes[0], &promote);

        let promoted = Instant::now();
        db.until("rows are acknowledged", || writers.count_since(promoted) > 4);
        println!("no writes for {:.1?}", writers.longest_gap(began));
        std::mem::swap(&mut active, &mut passive);
    }

    passive.wait_until_streaming(&db);
    let acknowledged = writers.numbers();
    let stored: BTreeSet<u64> =
        active.sql(&db, "table done").lines().flat_map(str::parse).collect();
    assert!(acknowledged.iter().all(|number| stored.contains(number)), "rows are lost");

    // Only the first copies were made: one standby in the east, and both nodes in the west.
    let log = EAST.log(&db) + &WEST.log(&db);
    let repairs =
        log.lines().filter(|line| line.contains("Repair(") && line.ends_with("finished: done"));
    assert_eq!(repairs.count(), 3, "{log}");
}

#[test]
#[ignore = "needs root and packages"]
fn sites_swap_ten_times_there_and_back_without_a_loss_or_a_copy() {
    swap_repeatedly("db-swap-15", 15, 20);
}

#[test]
#[ignore = "needs root and packages"]
fn sites_swap_there_and_back_on_18() {
    swap_repeatedly("db-swap-18", 18, 2);
}

/// The east has `promotions` before it follows the west.
fn promote_while_cut_off(name: &str, version: u32, promotions: usize) {
    let db = start_sites(name, version);
    let block_stream = |node: &str| {
        let rule = "add table ip wan; add chain ip wan out { type filter hook output priority 0; };
            add rule ip wan out ip daddr 10.77.0.100 tcp dport 5432 reject with tcp reset";
        db.must_sh(node, &format!("nft '{rule}'"));
    };

    // The last commit that arrives reaches only the node that may not be promoted.
    db.must("node3", "database set west never_promote=node4");
    block_stream("node3");
    EAST.sql(
        &db,
        "select pg_terminate_backend(pid) from pg_stat_replication where client_addr = '10.77.0.3'",
    );
    EAST.sql(&db, "insert into done values (-1)");
    until_sql(&db, "node4", "select count(*) from done", "1");
    block_stream("node4");
    EAST.sql(
        &db,
        "select pg_terminate_backend(pid) from pg_stat_replication where usename = 'replicator'",
    );
    EAST.sql(&db, "insert into done values (-2)");
    until_sql(&db, "node3", "select count(*) from done", "1");

    let refused = refusal(&db, "node3", "systole database promote west");
    assert_mentions(&refused, &["does not end with a shutdown", "--accept-data-loss"]);
    db.must_sh("node3", &WEST.script("After the loss of a site", 0, EAST));
    assert_eq!(WEST.sql(&db, "table done"), "-1");

    for _ in 0..promotions {
        db.until("the east switches over", || {
            db.run("node1", "systole database switchover pg").is_ok()
        });
    }
    let plain = EAST.script("Swap the sites", 0, WEST);
    assert_mentions(&refusal(&db, "node1", &plain), &["--accept-data-loss"]);
    db.must_sh("node1", &EAST.script("After the loss of a site", 1, WEST));
    EAST.wait_until_streaming(&db);
    WEST.sql(&db, "insert into done values (-3)");
    for node in EAST.nodes {
        until_sql(&db, node, "select sum(number) from done", "-4");
    }
    let log = EAST.log(&db);
    assert!(log.contains("is saved in"), "{log}");
    assert_eq!(log.contains("Copy, \"the outside"), promotions == 1, "{log}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_site_that_was_cut_off_is_promoted_only_by_consent_and_the_other_is_rewound() {
    promote_while_cut_off("db-disaster", 17, 0);
}

#[test]
#[ignore = "needs root and packages"]
fn a_lost_site_is_rewound_although_it_has_begun_timelines_of_its_own() {
    promote_while_cut_off("db-lost-site", 15, 2);
}

#[test]
#[ignore = "needs root and packages"]
fn a_lost_site_on_a_timeline_with_the_same_number_is_copied() {
    promote_while_cut_off("db-same-number", 15, 1);
}

#[test]
#[ignore = "needs root and packages"]
fn a_hung_standby_of_the_other_site_holds_up_neither_a_switchover_nor_a_swap() {
    let db = start_sites("db-hung-site", 17);
    let hang_node4 = || {
        WEST.wait_until_streaming(&db);
        db.must_sh("node4", "pkill -STOP -f 'postgres: walreceive[r]'");
        // More than the sockets hold, so that the sender blocks.
        EAST.sql(&db, "select count(pg_logical_emit_message(true, 'bulk', repeat('x', 100000))) from generate_series(1, 200)");
    };

    hang_node4();
    db.must("node1", "database switchover pg");
    db.must_sh("node4", "pkill -CONT -f 'postgres: walreceive[r]' || true");
    let end = EAST.sql(&db, "select pg_current_wal_lsn()");
    until_sql(&db, "node4", &format!("select pg_last_wal_replay_lsn() >= '{end}'"), "t");

    hang_node4();
    let said = db.must_sh("node1", &EAST.script("Swap the sites", 0, WEST));
    assert!(!EAST.log(&db).contains("terminated by"), "{}", EAST.log(&db));

    // Only one site can be promoted without consent.
    let position = said.split_whitespace().next_back().unwrap().trim_end_matches('.');
    let promote =
        |site: Site| format!("systole database promote {} --position {position}", site.name);
    assert_mentions(
        &refusal(&db, "node1", &promote(EAST)),
        &["calls off a swap", "--accept-data-loss"],
    );
    db.must_sh("node4", "pkill -CONT -f 'postgres: walreceive[r]' || true");
    db.must_sh("node3", &promote(WEST));
    EAST.wait_until_streaming(&db);
}
