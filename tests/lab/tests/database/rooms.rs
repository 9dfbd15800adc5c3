//! Two rooms with two nodes each, and a witness.

use std::time::{Duration, Instant};

use serde_json::Value;
use tests_lab::{CLIENT, Database, ServerOptions, Servers, Writers, commands};

const PAGE: &str = include_str!("../../../../manual/src/two-rooms.md");

const CHECK: &str = "systole check --recheck --json 2>/dev/null || test $? = 190";

#[derive(Clone, Copy)]
struct Room {
    name: &'static str,
    nodes: [&'static str; 2],
}

const NORTH: Room = Room { name: "north", nodes: ["node1", "node2"] };
const SOUTH: Room = Room { name: "south", nodes: ["node3", "node4"] };

fn start(name: &str) -> Database {
    let mut db = Database::without_database(Database::lab(name, 4)).unwrap();
    db.set_up_witness().unwrap();
    db.must("node1", "property set fencing-action=off");

    db.must_sh("node1", &commands(PAGE, 1));
    let more = format!("--hba '{}' --wait=150", Database::HBA);
    db.must_sh("node1", &commands(PAGE, 2).replace("--wait", &more));

    db.must_sql("node1", Writers::TABLE);
    db.start_writers(2, Duration::from_millis(50)).unwrap();
    db
}

fn primary(db: &Database) -> String {
    db.status()["primary"].as_str().unwrap_or_default().to_owned()
}

/// Waits for health, and puts the primary into this room.
fn settle_in(db: &Database, room: Room) {
    let is_healthy = || db.sh("node1", "systole health").is_ok();
    db.until("the cluster is healthy", is_healthy);
    if !room.nodes.contains(&&*primary(db)) {
        db.must_sh("node1", &format!("systole database switchover pg --to {}", room.nodes[0]));
    }

    db.until("only the other room is synchronous", || {
        let is_synchronous = |node: &&String| db.instance(node)["synchronous"] == true;
        let voters = Vec::from_iter(db.nodes().iter().filter(is_synchronous));
        voters.len() == 2 && voters.iter().all(|node| !room.nodes.contains(&node.as_str()))
    });
    db.until("the cluster is healthy", is_healthy);
}

/// The database's cell in the table of `systole check`.
fn forecast(db: &Database, room: Room, failure: &str) -> Value {
    cell(&db.must_sh("node1", CHECK), room, failure)
}

fn cell(report: &str, room: Room, failure: &str) -> Value {
    let table = &serde_json::from_str::<Value>(report).unwrap()["forecast"];
    let has =
        |list: &Value, name: &str| list.as_array().is_some_and(|all| all.contains(&name.into()));

    let mut rows = table["rows"].as_array().unwrap().iter();
    let row = rows.find(|row| row["failure"] == failure && has(&row["sites"], room.name));
    let mut columns = table["columns"].as_array().unwrap().iter();
    let column = columns.position(|column| has(&column["services"], "pg"));
    row.zip(column).map(|(row, at)| row["cells"][at].clone()).unwrap_or_else(|| panic!("{table}"))
}

/// Waits until the `winner` serves alone with all rows, and brings the other room back.
fn expect_survivor(db: &Database, winner: Room, loser: Room, began: Instant) {
    db.until("the other room is off", || loser.nodes.iter().all(|node| !db.is_on(node).unwrap()));
    db.wait_for_writes();
    println!("{} serves after {:.1?}", winner.name, db.writers().longest_gap(began));

    let primary = primary(db);
    assert!(winner.nodes.contains(&&*primary), "{primary}\n{}", db.logs());
    assert_eq!(db.lost(&primary).unwrap(), [0; 0]);
    db.until("health names the lone site", || {
        db.must_sh(&primary, "systole health --json || true").contains("commits-in-one-site")
    });

    db.heal().unwrap();
    for node in loser.nodes {
        db.power_on(node).unwrap();
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_survives_the_loss_of_either_room() {
    let db = start("db-rooms");
    for (room, other) in [(NORTH, SOUTH), (SOUTH, NORTH)] {
        settle_in(&db, room);
        // These hosts have no watchdogs, so their BMCs have to keep their power.
        assert_eq!(forecast(&db, room, "lost-power")["outcome"], "stays-down");
        let began = Instant::now();
        for node in room.nodes {
            db.power_off(node).unwrap();
        }
        expect_survivor(&db, other, room, began);

        settle_in(&db, room);
        // A member that has just returned verifies the devices of the other room within half a minute.
        let mut expected = Value::Null;
        db.until("the forecast is known", || {
            expected = forecast(&db, room, "cut-off");
            expected["outcome"] != "unknown"
        });
        assert_eq!(expected["outcome"], "recovered", "{expected}");
        println!("forecast: {}", expected["text"]);
        let began = Instant::now();
        db.partition(&[&room.nodes]).unwrap();
        expect_survivor(&db, other, room, began);
    }
}

#[test]
#[ignore = "needs root and packages"]
fn the_room_with_the_primary_wins_if_only_the_link_between_the_rooms_fails() {
    let db = start("db-rooms-link");
    settle_in(&db, SOUTH);
    assert!(db.must("node1", "status").contains("Nodes in south"));

    let began = Instant::now();
    let north = NORTH.nodes.map(|node| db.address(node).unwrap().to_string()).join(", ");
    let cut = format!(
        "nft 'table inet rooms {{
            chain i {{ type filter hook input priority 0; ip saddr {{ {north} }} drop; }}
            chain o {{ type filter hook output priority 0; ip daddr {{ {north} }} drop; }}
        }}'"
    );
    std::thread::scope(|scope| {
        for node in SOUTH.nodes {
            let (db, cut) = (&db, &cut);
            scope.spawn(move || db.must_sh(node, cut));
        }
    });
    expect_survivor(&db, SOUTH, NORTH, began);
}

#[test]
#[ignore = "needs root and packages"]
fn watchdogs_recover_a_room_that_has_lost_all_power() {
    let lab = Servers::lab("db-rooms-watchdog", 4).witness_with("timeout: 10000", "tls: off");
    let options =
        ServerOptions { arguments: "watchdog=yes".to_owned(), ..ServerOptions::default() };
    let servers = &Servers::build(lab, &options).unwrap();
    servers.spawn(CLIENT, &["systole", "witness", "--tls=off"]).unwrap();
    servers.power_on_nodes().unwrap();
    servers.wait_members();

    for node in servers.nodes() {
        servers.add_fence_device(node);
    }
    servers.run("node1", "systole stonith watchdog enable --device /dev/watchdog1");
    servers.run("node1", &commands(PAGE, 1));
    let more = format!("--hba '{}' --wait=500", Database::HBA);
    servers.run("node1", &commands(PAGE, 2).replace("--wait", &more));

    let sql = |text: &str| {
        let query = format!(
            "PGCONNECT_TIMEOUT=20 psql -h {} -U postgres -Atqc '{text}'",
            Database::ADDRESS
        );
        servers.sh(CLIENT, &query)
    };
    servers.until("the table exists", || sql(Writers::TABLE).is_ok());
    let writers =
        Writers::start(servers, &[Database::ADDRESS], 1, Duration::from_millis(200)).unwrap();
    let status = || {
        serde_json::from_str::<Value>(
            &servers.run("node1", "systole database status pg --json || true"),
        )
        .unwrap()
    };

    // Each failure moves the primary, so both rooms get both.
    for failure in ["lost-power", "lost-power", "cut-off", "cut-off"] {
        servers
            .until("the cluster is healthy", || servers.try_run("node1", "systole health").is_ok());
        let primary = status()["primary"].as_str().unwrap().to_owned();
        let room = if NORTH.nodes.contains(&&*primary) { NORTH } else { SOUTH };

        // The record names a standby that has returned only a moment after it streams.
        let mut expected = Value::Null;
        servers.until("a recovery is forecast", || {
            expected = cell(&servers.run("node1", CHECK), room, failure);
            expected["outcome"] == "recovered"
        });

        let began = Instant::now();
        if failure == "cut-off" {
            servers.partition(&[&room.nodes]).unwrap();
        } else {
            for node in room.nodes {
                servers.pull_cord(node).unwrap();
            }
        }
        let lost = Instant::now();
        servers.until("the client writes again", || writers.count_since(lost) > 4);
        println!(
            "{}, {failure}: {:.1?} without writes, forecast {}",
            room.name,
            writers.longest_gap(began),
            expected["text"]
        );

        let acknowledged = writers.numbers();
        let rows = sql("select number from done").unwrap();
        let missing =
            acknowledged.iter().find(|number| !rows.lines().any(|row| row == number.to_string()));
        assert_eq!(missing, None);

        if failure == "cut-off" {
            servers.heal().unwrap();
        } else {
            for node in room.nodes {
                servers.plug_in_cord(node).unwrap();
            }
        }
        servers.wait_members();
    }
}
