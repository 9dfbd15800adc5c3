//! Taking over existing servers.

use std::time::Duration;

use tests_lab::{Database, Postgresql, Writers};

use super::{
    PRIVATE_PROGRAMS, as_postgres, assert_mentions, assert_no_failures, block, client_sql,
    fail_over, install_private_programs, on_all, programs, refusal,
};

const PAGE: &str = include_str!("../../../../manual/src/postgresql-adoption.md");

const CREATE: &str = "systole database create pg postgresql --address 10.77.0.100 --wait=100";
const STARTED_AT: &str = "select pg_postmaster_start_time()";

/// Copies Debian's configuration to the other nodes, as the manual demands.
fn copy_configuration(db: &Database, from: &str) {
    let source = db.disk(from, "/etc/postgresql".as_ref()).unwrap();
    for node in db.nodes().iter().filter(|node| *node != from) {
        db.must_sh(node, &format!("cp -a {}/. /etc/postgresql", source.display()));
    }
}

/// Starts a server on node1, with its configuration in the data directory and with the writers' table.
fn start_plain_server(db: &Database, data: &str, options: &str) {
    db.must_sh("node1", "install -d -o postgres /run/postgresql");
    let start = format!(
        "initdb --no-sync --auth=peer -D {data}
         echo '{}' >>{data}/pg_hba.conf
         pg_ctl start -D {data} -l {data}.log -o '{options}' </dev/null",
        Database::HBA
    );
    as_postgres(db, "node1", &start);
    db.must_sql("node1", Writers::TABLE);
}

#[test]
#[ignore = "needs root and packages"]
fn a_running_debian_instance_is_adopted() {
    let mut db =
        Database::without_database(Database::lab("db-adopt", 3).persistent("/etc/postgresql"))
            .unwrap();
    db.must_sh("node2", "install -d -o postgres /run/postgresql; pg_createcluster 15 main --port 5432 --start -- --no-sync");
    db.must_sql("node2", Writers::TABLE);
    db.must_sql("node2", "insert into done values (-1)");
    copy_configuration(&db, "node2");
    db.must_sh(
        "node1",
        &format!("{CREATE} --adopt /var/lib/postgresql/15/main --hba '{}'", Database::HBA),
    );
    db.start_writers(1, Duration::from_millis(50)).unwrap();
    assert_eq!(db.wait_redundant(), "node2");
    db.must_sh("node2", "grep -x manual /etc/postgresql/15/main/start.conf");
    db.power_off("node2").unwrap();
    let new = db.wait_redundant();
    assert_eq!(db.must_sql(&new, "select count(*) from done where number = -1"), "1");
    assert_no_failures(&db, &new);

    db.must_sh("node1", "systole database delete pg");
    db.must_sh(
        "node1",
        &format!("{CREATE} --adopt /var/lib/postgresql/15/main --hba '{}'", Database::HBA),
    );
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_of_the_pgsql_agent_is_adopted_without_a_copy() {
    let mut db = Database::without_database(Database::lab("db-pgsql", 3)).unwrap();
    Postgresql::initialise(&db).unwrap();
    // The recipe asks for a password, which the writers do not have.
    on_all(&db, &format!("sed -i '1i {}' /var/lib/postgresql/data/pg_hba.conf", Database::HBA));
    Postgresql::configure(&db, None).unwrap();
    db.until("a standby is synchronous", || {
        db.run("node1", "crm_mon -1 -A | grep -q HS:sync").is_ok()
    });
    db.start_writers(1, Duration::from_millis(50)).unwrap();
    db.must_sh("node1", &format!("{CREATE} --adopt /var/lib/postgresql/data"));
    let primary = db.wait_redundant();
    assert!(
        db.nodes().iter().all(|node| !db.agent_log(node).contains("Repair(Copy")),
        "{}",
        db.logs()
    );
    assert!(!db.must("node1", "config show").contains("ocf:heartbeat:pgsql"));
    db.power_off(&primary).unwrap();
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn a_debian_instance_keeps_its_logins_and_settings() {
    let lab = Database::lab("db-debian", 2).persistent("/etc/postgresql");
    let mut db = Database::without_database(lab.persistent("/var/log/postgresql")).unwrap();
    let configure = format!(
        "install -d -o postgres /run/postgresql
         pg_createcluster 15 main --port 5432 -o wal_sender_timeout=120s -- --no-sync
         cd /etc/postgresql/15/main; echo app >appusers
         printf '%s\\n' 'host all @appusers 10.77.0.0/24 trust' '{}' >>pg_hba.conf
         pg_ctlcluster 15 main start",
        Database::HBA
    );
    db.must_sh("node1", &configure);
    copy_configuration(&db, "node1");

    db.must_sql("node1", Writers::TABLE);
    db.must_sql("node1", "create user app; create user stranger");
    db.must_sql("node1", "create unlogged table cache as select 1");
    // pgBackRest leaves this after a restore, and a primary ignores it.
    db.must_sql("node1", "alter system set recovery_target_time = '2020-01-01 00:00+00'");

    // No other host could use the rules without a password so far.
    let adopt = block(PAGE, "Adopt", 1);
    assert_mentions(&refusal(&db, "node1", &adopt), &["10.77.0.0/24 trust", "without a password"]);
    db.must_sh(
        "node1",
        "pg_conftool 15 main set listen_addresses localhost,10.77.0.1; pg_ctlcluster 15 main restart",
    );

    let started_at = db.must_sql("node1", STARTED_AT);
    assert_mentions(&refusal(&db, "node1", &adopt), &["cache", "--empty-unlogged-tables"]);

    // A dry run that finds changes has the exit status 10.
    let dry_run = block(PAGE, "Adopt", 0);
    let dry_run = format!("{} --empty-unlogged-tables 2>&1 || test $? = 10", dry_run.trim());
    let changes = db.must_sh("node1", &dry_run);
    assert_mentions(&changes, &["listen_addresses", "recovery_target_time", "log"]);
    assert_eq!(db.must_sql("node1", STARTED_AT), started_at);
    db.must_fail("node1", "database status pg");

    db.must_sh("node1", &format!("{} --empty-unlogged-tables", adopt.trim()));
    db.start_writers(1, Duration::from_millis(50)).unwrap();
    let check = || {
        let timeout = client_sql(&db, "host=10.77.0.100 user=app", "show wal_sender_timeout");
        assert_eq!(timeout.unwrap(), "2min");
        client_sql(&db, "host=10.77.0.100 user=stranger", "select 1").unwrap_err();
    };
    check();
    fail_over(&db);
    check();
}

#[test]
#[ignore = "needs root and packages"]
fn an_rpm_instance_is_adopted_once_its_unit_is_disabled_and_its_configuration_works() {
    const DATA: &str = "/var/lib/pgsql/15/data";
    const UNIT: &str = "/etc/systemd/system/postgresql-15.service";
    const ENABLED: &str = "/etc/systemd/system/multi-user.target.wants/postgresql-15.service";
    let lab = Database::lab("db-rpm", 2).persistent("/var/lib/pgsql");
    let mut db = Database::without_database(lab.persistent("/etc/systemd/system")).unwrap();
    on_all(&db, "install -d -o postgres /var/lib/pgsql /var/lib/pgsql/15");
    start_plain_server(&db, DATA, "-c work_mem=7MB -c listen_addresses=10.77.0.1");

    // The rules move to another file, and admit local users only with a password.
    db.must_sql("node1", "alter user postgres password 'secret'");
    let restrict = format!(
        "cd {DATA}
         printf '%s\\n' 'local all all scram-sha-256' '{}' >rules.conf
         echo 'host all all all reject' >pg_hba.conf
         echo \"hba_file = '{DATA}/rules.conf'\" >>postgresql.conf
         pg_ctl restart -D {DATA} -l {DATA}.log </dev/null",
        Database::HBA
    );
    as_postgres(&db, "node1", &restrict);
    let as_root = |sql: &str| {
        let psql = "PGPASSWORD=secret psql -h /run/postgresql -p 5432 -U postgres -Atc";
        db.must_sh("node1", &format!("{psql} '{sql}'"))
    };
    let started_at = as_root(STARTED_AT);

    let adopt = format!("{CREATE} --adopt {DATA}");
    let enable = format!(
        "printf '[Service]\\nEnvironment=PGDATA={DATA}/\\n' >{UNIT}
         mkdir -p $(dirname {ENABLED}); ln -s {UNIT} {ENABLED}"
    );
    db.must_sh("node1", &enable);
    assert_mentions(&refusal(&db, "node1", &adopt), &["postgresql-15"]);
    db.must_sh("node1", &format!("rm {ENABLED}"));

    let file = format!("{DATA}/postgresql.conf");
    as_postgres(&db, "node1", &format!("echo 'shared_preload_libraries = absent' >>{file}"));
    assert_mentions(&refusal(&db, "node1", &adopt), &["absent"]);
    as_postgres(&db, "node1", &format!("sed -i '$d' {file}"));
    assert_eq!(as_root(STARTED_AT), started_at);

    assert_mentions(&db.must_sh("node1", &format!("{adopt} 2>&1")), &["listen_addresses"]);
    assert_eq!(as_root("show work_mem"), "7MB\n");

    db.start_writers(1, Duration::from_millis(50)).unwrap();
    fail_over(&db);
    assert_eq!(client_sql(&db, "host=10.77.0.100", "show work_mem").unwrap(), "7MB");
}

#[test]
#[ignore = "needs root and packages"]
fn the_old_server_returns_if_it_does_not_start_under_the_agent() {
    const DATA: &str = "/var/lib/postgresql/live";
    let db = Database::without_database(Database::lab("db-hand-back", 2)).unwrap();
    start_plain_server(&db, DATA, "-c listen_addresses=10.77.0.1");
    let started_at = db.must_sql("node1", STARTED_AT);

    // This `postgres` passes the trial, and fails once the agent has made the data a standby's.
    install_private_programs(&db);
    let sabotage = format!(
        r#"cat >{PRIVATE_PROGRAMS}/postgres <<'END'
#!/bin/sh
case " $* " in
    *" --version "* | *" -V "* | *" -C "*) ;;
    *) if [ -e {DATA}/standby.signal ]; then echo 'FATAL:  injected failure' >&2; exit 1; fi ;;
esac
exec {}/postgres "$@"
END"#,
        programs(15)
    );
    db.must_sh("node1", &sabotage);

    refusal(&db, "node1", &format!("{CREATE} bin_dir={PRIVATE_PROGRAMS} --adopt {DATA}"));
    client_sql(&db, "host=10.77.0.1", "insert into done values (1)").unwrap();
    assert_ne!(client_sql(&db, "host=10.77.0.1", STARTED_AT).unwrap(), started_at);
    assert!(!db.must("node1", "config show").contains("ocf:systole:postgresql"));
}
