//! `systole database` with real PostgreSQL servers. Needs postgresql-15, pgbackrest, pgbouncer and
//! resource-agents, and PostgreSQL 16 to 18 from conda-forge.

mod adoption;
mod aftermath;
mod archive;
mod changes;
mod commits;
mod destroyed_nodes;
mod failures;
mod forgetting;
mod laggards;
mod layout;
mod manual;
mod members;
mod moves;
mod neighbours;
mod outside;
mod poolers;
mod privileges;
mod restore;
mod rooms;
mod routine;
mod second_year;
mod settings;
mod shortages;
mod sites;
mod stakes;
mod stalls;
mod surroundings;
pub(crate) mod worst_days;

use std::time::Instant;

use tests_lab::{CLIENT, Database, UNPACKED, commands, section, without_packages};

/// An option of `create` that lets the client host make base backups and stream WAL.
const ALLOW_REPLICATION: &str = "--hba 'host replication postgres 10.77.0.0/24 trust'";
/// The directory of [`install_private_programs`].
const PRIVATE_PROGRAMS: &str = "/var/lib/postgresql/programs";
/// Lists the processes of all servers. Their name is not enough: a readiness check may run `postgres --version` at
/// any time.
const SERVER_PROCESSES: &str = "pgrep -f '^postgres: |^[^ ]*/postgres -D '";

fn advance_wal(db: &Database, primary: &str, segments: usize) {
    for _ in 0..segments {
        db.must_sql(primary, "select pg_logical_emit_message(true, 'test', 'x'), pg_switch_wal()");
        db.must_sql(primary, "checkpoint");
    }
}

fn start(name: &str, nodes: usize, more: &str) -> Database {
    Database::start(Database::lab(name, nodes), more).unwrap()
}

/// A block of commands under a heading of a manual page.
fn block(page: &str, heading: &str, number: usize) -> String {
    without_packages(&commands(section(page, heading), number))
}

/// The directory of the programs of a major version.
fn programs(version: u32) -> String {
    match version {
        15 => "/usr/lib/postgresql/15/bin".to_owned(),
        _ => format!("{UNPACKED}/postgresql-{version}/bin"),
    }
}

/// Gives each node a directory of PostgreSQL's programs in which a test may replace `postgres`.
fn install_private_programs(db: &Database) {
    let debian = programs(15);
    let install = format!(
        "mkdir {PRIVATE_PROGRAMS}; cd {PRIVATE_PROGRAMS}; ln -s {debian}/* .
         cp --remove-destination {debian}/postgres ."
    );
    on_all(db, &install);
}

#[track_caller]
fn on_all(db: &Database, script: &str) {
    for node in db.nodes() {
        db.must_sh(node, script);
    }
}

/// Runs a script as the user `postgres`, with Debian's PostgreSQL programs in its path.
#[track_caller]
fn as_postgres(db: &Database, host: &str, script: &str) -> String {
    let quoted = script.replace('\'', r"'\''");
    let path = format!("{}:$PATH", programs(15));
    db.must_sh(host, &format!("cd /; runuser -u postgres -- env PATH={path} sh -ec '{quoted}'"))
}

/// Runs a script that must fail, and returns its output.
#[track_caller]
fn refusal(db: &Database, node: &str, script: &str) -> String {
    // Unlike an error of `run`, the result does not repeat the script.
    db.must_sh(node, &format!("if ({script}) 2>&1; then exit 1; fi"))
}

#[track_caller]
fn assert_mentions(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "'{part}' is not in: {text}");
    }
}

/// Runs SQL from the client host. `connection` has libpq's keywords; the user is `postgres` by default.
fn client_sql(db: &Database, connection: &str, sql: &str) -> anyhow::Result<String> {
    let login = format!("user=postgres dbname=postgres connect_timeout=5 {connection}");
    let rows = db.run(CLIENT, &format!("psql '{login}' -Atqc \"{sql}\""))?;
    Ok(rows.trim().to_owned())
}

/// Waits until a query on a node's server has this result.
#[track_caller]
fn until_sql(db: &Database, node: &str, sql: &str, expected: &str) {
    db.until(&format!("'{sql}' is '{expected}' on {node}"), || {
        db.sql(node, sql).is_ok_and(|result| result == expected)
    });
}

fn has_table(db: &Database, node: &str, table: &str) -> bool {
    db.must_sql(node, &format!("select to_regclass('{table}') is not null")) == "t"
}

/// Cuts the primary's power, waits until it has rejoined, and returns the new primary.
#[track_caller]
fn fail_over(db: &Database) -> String {
    let old = db.wait_redundant();
    db.power_off(&old).unwrap();

    let new = db.wait_redundant();
    assert_ne!(new, old, "{}", db.logs());
    new
}

/// Cuts the power of a node, and keeps it out of the cluster when its fence switches it on again.
fn lose(db: &Database, node: &str) {
    db.must_sh(node, "touch /etc/corosync/hold");
    db.power_off(node).unwrap();
}

fn bring_back(db: &Database, node: &str) {
    db.power_on(node).unwrap();
    db.until("the host is up", || db.run(node, "rm -f /etc/corosync/hold").is_ok());
}

/// Adds the lab's `SPARE` host to the cluster, and waits until it has a synchronous standby.
fn add_node(db: &Database, node: &str) {
    db.power_on(node).unwrap();
    db.must_sh(node, "rm /etc/corosync/authkey /etc/corosync/corosync.conf");
    let invite = format!(
        "setsid systole cluster node add {node} {} </dev/null >/run/invitation 2>&1 &
        until grep -s @ /run/invitation; do sleep 0.2; done",
        db.address(node).unwrap()
    );
    let token = db.must_sh("node1", &invite);
    db.must_sh(node, &format!("echo {} | systole cluster join; touch /run/joined", token.trim()));
    db.make_fence_device(node);
    db.until("the new node streams", || db.instance(node)["synchronous"] == true);
}

fn problem(db: &Database, node: &str) -> String {
    db.instance(node)["problem"].as_str().unwrap_or_default().to_owned()
}

#[track_caller]
fn assert_no_failures(db: &Database, node: &str) {
    let status = db.json(node, "status").unwrap();
    assert_eq!(status["failures"].as_array().map(Vec::len), Some(0), "{status}\n{}", db.logs());
}

/// The old primary has a row that no standby has received.
#[test]
#[ignore = "needs root and packages"]
fn a_lost_primary_is_replaced_and_rewound() {
    let db = start("db-failover", 3, "");
    let old = db.wait_redundant();
    let unreplicated = "pkill -STOP -f 'postgres: walsende[r]'
        su postgres -c \"psql -c 'set synchronous_commit=local' -c 'insert into done values (-1)'\"";
    db.must_sh(&old, unreplicated);
    let since = Instant::now();
    db.power_off(&old).unwrap();
    let new = db.wait_redundant();
    println!("no writes for {:?}", db.writers().longest_gap(since));
    assert_ne!(new, old);
    let log = db.agent_log(&old);
    assert!(log.contains("Repair(Rewind") && !log.contains("Repair(Copy"), "{log}");
    assert_eq!(db.must_sql(&old, "select count(*) from done where number = -1"), "0");
    let saved = format!(
        "cd {}/diverged/*; /usr/lib/postgresql/15/bin/pg_waldump $(ls | grep -v history) 2>&1 || :",
        Database::HOME
    );
    assert!(db.must_sh(&old, &saved).contains("COMMIT"));
    assert_no_failures(&db, &new);
    let incident = db.must(&old, "incident");
    println!("{incident}\n{}", db.must(&old, "history"));
    for part in [format!("{old} lost power"), format!("promoted on {new}")] {
        assert!(incident.contains(&part), "{incident}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn creation_changes_nothing_if_a_node_is_not_ready() {
    let db = Database::without_database(Database::lab("db-checks", 3)).unwrap();
    db.must("node1", "stonith delete fence-node3");
    db.must_sh("node2", &format!("mkdir -p {0}/data; touch {0}/data/precious", Database::HOME));
    let _server = db.serve("node1", 5432).unwrap();
    db.settle();
    let configuration =
        || db.must_sh("node1", "cibadmin --query | head -1 | grep -o ' epoch=\"[0-9]*\"'");
    let before = configuration();
    let refused =
        db.must_fail("node1", "database create pg postgresql --address 10.77.0.100 --port 5432");
    for part in [
        "node1: port 5432 is in use",
        "node2: /var/lib",
        "is not empty",
        "node3: the node cannot be fenced",
    ] {
        assert!(refused.contains(part), "{part}: {refused}");
    }
    assert_eq!(configuration(), before);

    let created = db.must_sh(
        "node1",
        "systole database create pg postgresql --address 10.77.0.100 --nodes node1 --wait=100 2>&1",
    );
    assert!(created.contains("another server uses port 5432 on node1,"), "{created}");
    assert!(created.contains("port 5433"), "{created}");
    assert_eq!(db.must_sql("node1", "show port"), "5433");
    db.must_sh("node2", &format!("test \"$(ls {}/data)\" = precious", Database::HOME));
}

#[test]
#[ignore = "needs root and packages"]
fn planned_work_on_the_only_standby_opens_no_incident() {
    let db = start("db-only-standby", 2, "");
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]);

    for command in ["restart pg", "rebuild pg --wait"] {
        db.must(&primary, &format!("database {command} --node {standby}"));
        assert_eq!(db.wait_redundant(), primary);
    }
    let incidents = db.must(&primary, "incident list");
    assert!(!incidents.contains("unavailable"), "{incidents}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_two_node_primary_continues_alone_and_failover_is_then_refused() {
    let db = start("db-two", 2, "");
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]).to_owned();
    lose(&db, &standby);
    db.wait_for_writes();
    let status = db.must(&primary, "database status");
    assert!(
        status.contains("no node would take over") && status.contains("Durability degrade"),
        "{status}"
    );
    bring_back(&db, &standby);
    assert_eq!(db.wait_redundant(), primary);

    db.must(&primary, &format!("node standby {standby} --wait=60"));
    db.wait_for_writes();
    lose(&db, &primary);
    db.until("it is fenced", || {
        db.ok(&standby, &format!("node unstandby {standby} --wait=10")).is_ok()
    });
    db.until("the needed node is named", || {
        problem(&db, &standby).contains(&format!("only on {primary}"))
    });
    let promote = format!("database promote pg --node {standby}");
    assert!(db.must_fail(&standby, &promote).contains("may be lost"));
    assert!(db.status()["primary"].is_null());

    db.must(&standby, &format!("{promote} --accept-data-loss"));
    db.wait_for_writes();
    assert_ne!(db.lost(&standby).unwrap(), [0; 0]);
    bring_back(&db, &primary);
    db.until("the former primary is a standby", || db.redundant_primary() == Some(standby.clone()));
    assert!(db.agent_log(&primary).contains("is saved in"));
}
