//! One database through a long sequence of events, beside pgBackRest, `pg_receivewal` and a logical subscriber.
//!
//! The database runs on node1 and node2, and its second site on node3. The client's host has the two consumers.

use std::collections::BTreeSet;
use std::time::Duration;

use tests_lab::{CLIENT, Database, UNPACKED, Writers};

use super::{as_postgres, block, client_sql, programs, until_sql};

const SITES: &str = include_str!("../../../../manual/src/postgresql-sites.md");
const NODES: [&str; 2] = ["node1", "node2"];
const SOURCE: &str = "host=10.77.0.100 user=postgres dbname=postgres connect_timeout=2";
const FOLLOW: &str = "'host=10.77.0.100 port=5432 user=replicator' --follow-password-stdin";

struct Site {
    db: Database,
    directory: tempfile::TempDir,
    bin: String,
    /// The command, with its options.
    pgbackrest: String,
}

impl Site {
    fn start(version: u32) -> Site {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().display();
        let mut db =
            Database::without_database(Database::lab(&format!("db-year-{version}"), 3)).unwrap();
        db.must_sh("node1", &format!("chown postgres {path}"));

        let bin = programs(version);
        db.must_sh(
            "node1",
            &format!(
                "systole database create pg postgresql bin_dir={bin} --nodes node1,node2 --address {} --port 5432 \
                 --hba 'host all,replication postgres all trust' \
                 --hba 'host replication,postgres replicator all scram-sha-256' --wait=100",
                Database::ADDRESS
            ),
        );
        db.must_sh("node1", &block(SITES, "Prepare two sites", 0));
        db.must_sql("node1", Writers::TABLE);
        db.start_writers(1, Duration::from_millis(50)).unwrap();

        // Debian 12's pgBackRest is older than PostgreSQL 16.
        let program = if version == 15 {
            "pgbackrest".to_owned()
        } else {
            format!("{UNPACKED}/pgbackrest/usr/bin/pgbackrest")
        };
        let configuration = format!(
            "[global]\nrepo1-path={path}/repository\nlock-path=/run/postgresql/pgbackrest\nlog-level-file=off\n\
             start-fast=y\ncompress-type=lz4\n[pg]\npg1-path={}/data\npg1-socket-path=/run/postgresql\n",
            Database::HOME
        );
        std::fs::write(directory.path().join("pgbackrest.conf"), configuration).unwrap();
        let pgbackrest = format!("{program} --config={path}/pgbackrest.conf --stanza=pg");
        Site { db, directory, bin, pgbackrest }
    }

    fn run(&self, host: &str, script: &str) -> String {
        as_postgres(
            &self.db,
            host,
            &format!("cd {}; PATH={}:$PATH\n{script}", self.directory.path().display(), self.bin),
        )
    }

    fn sql(&self, sql: &str) -> String {
        client_sql(&self.db, SOURCE, sql).unwrap()
    }

    /// Waits until the database is redundant, and returns its primary and its standby.
    #[track_caller]
    fn roles(&self) -> (&str, &str) {
        let mut found = None;
        self.db.until("a standby would take over", || {
            let status = self.db.ok("node3", "database status pg").unwrap_or_default();
            found =
                NODES.iter().position(|node| status.contains(&format!("{node} would take over")));
            found.is_some_and(|at| {
                self.db.sql(NODES[1 - at], "select pg_is_in_recovery()").is_ok_and(|is| is == "f")
            })
        });
        self.db.wait_for_writes();
        self.db.settle();
        (NODES[1 - found.unwrap()], NODES[found.unwrap()])
    }

    fn back_up(&self) {
        let tool = &self.pgbackrest;
        self.run(self.roles().0, &format!("{tool} stanza-create"));
        self.db.must_sh(
            "node1",
            &format!(
                "systole database set pg wal_level=logical wal_keep_size=1GB archive_mode=on \
                 'archive_command=sleep 1; {tool} archive-push %p' 'copy_command={tool} restore'"
            ),
        );
        self.run(self.roles().0, &format!("{tool} backup"));
        self.run(
            CLIENT,
            &format!(
                "mkdir streamed; setsid pg_receivewal -d '{SOURCE} tcp_user_timeout=3000' -s 1 -D streamed >receiver.log 2>&1 &
                 until [ -n \"$(ls streamed)\" ]; do sleep 0.1; done
                 pg_basebackup -d '{SOURCE}' -D base -c fast -N"
            ),
        );
    }

    /// Starts a server on the client's host, and returns how to connect to it.
    fn serve(&self, data: &str, port: u16, options: &str) -> String {
        let options =
            format!("-p {port} -k $PWD -c max_wal_senders=32 -c archive_mode=off {options}");
        self.run(CLIENT, &format!("echo 'host all all all trust' >{data}/pg_hba.conf; pg_ctl -D {data} -l {data}.log -o \"{options}\" start || {{ cat {data}.log; false; }}"));
        let connection = format!("host=127.0.0.1 port={port}");
        self.db.until("its recovery ends", || {
            client_sql(&self.db, &connection, "select pg_is_in_recovery()")
                .is_ok_and(|is| is == "f")
        });
        connection
    }

    fn has_rows(&self, connection: &str, wanted: &[u64]) -> bool {
        let rows = client_sql(&self.db, connection, "table done").unwrap();
        let rows: BTreeSet<u64> = rows.lines().flat_map(str::parse).collect();
        wanted.iter().all(|number| rows.contains(number))
    }

    fn fail_over(&self) {
        let (primary, standby) = self.roles();
        self.db.power_off(primary).unwrap();
        until_sql(&self.db, standby, "select pg_is_in_recovery()", "f");
    }

    /// A slot stays on its node, so the subscriber is owed what was committed there.
    fn planned_work_with_subscriber(&self) {
        let (primary, standby) = self.roles();
        self.run(CLIENT, "initdb -N subscriber");
        let subscriber = self.serve("subscriber", 6000, "-c wal_retrieve_retry_interval=500");
        self.sql("create publication everything for table done");
        for sql in [
            Writers::TABLE,
            &format!("create subscription copy connection '{SOURCE}' publication everything"),
        ] {
            client_sql(&self.db, &subscriber, sql).unwrap();
        }

        self.db.must(standby, &format!("database restart pg --node {primary}"));
        assert_eq!(self.roles().0, primary);
        let rows = self.db.writers().numbers();
        self.db.until("the subscriber continues", || self.has_rows(&subscriber, &rows));

        let refusal =
            self.db.run(standby, "systole database switchover pg").unwrap_err().to_string();
        assert!(refusal.contains("loses the logical slot copy"), "{refusal}");

        let busy =
            format!("psql '{subscriber} user=postgres' -c 'begin; lock done; select pg_sleep(8)'");
        self.db.spawn(CLIENT, &["sh", "-c", &busy]).unwrap();
        self.sql("insert into done select -generate_series(1, 200000)");
        let rows = self.db.writers().numbers();
        self.db.must(standby, &format!("node standby {primary} --force --wait=110"));
        assert!(self.has_rows(&subscriber, &rows));
        assert_eq!(
            client_sql(&self.db, &subscriber, "select count(*) from done where number < 0")
                .unwrap(),
            "200000"
        );

        self.run(CLIENT, "pg_ctl -D subscriber stop");
        self.db.must(standby, &format!("node unstandby {primary}"));
        self.db.until("the slot is dropped", || {
            self.db.sql(primary, "select pg_drop_replication_slot('copy')").is_ok()
        });
    }

    fn cold_start(&self) {
        self.roles();
        for node in self.db.nodes() {
            self.db.power_off(node).unwrap();
        }
        self.db.power_on_nodes().unwrap();
        self.db.wait_formed();
    }

    fn drill(&self) {
        self.roles();
        let create = format!(
            "create west postgresql bin_dir={} --nodes node3 --address 10.77.0.101 --port 5432 --wait=100",
            self.bin
        );
        self.db.must_sh(
            "node3",
            &format!("echo change-me | systole database {create} --follow {FOLLOW}"),
        );
        self.db.must("node3", "database promote west --accept-data-loss");
        self.db.must_sql("node3", "create table drilled ()");

        self.db.must_sh(
            "node3",
            &format!("echo change-me | systole database follow west {FOLLOW} --accept-data-loss"),
        );
        until_sql(
            &self.db,
            "node3",
            "select status, to_regclass('drilled') is null from pg_stat_wal_receiver",
            "streaming|t",
        );
    }

    fn restore_both_archives(&self) {
        self.roles();
        let rows = self.db.writers().numbers();
        let last = self.sql("select pg_walfile_name(pg_switch_wal())");
        let path = self.directory.path().display();
        self.db.until("both archives have the last segment", || {
            self.db
                .run(
                    CLIENT,
                    &format!(
                        "cd {path}; ls streamed/{last} repository/archive/pg/*/*/{last}-*.lz4"
                    ),
                )
                .is_ok()
        });

        self.run(
            CLIENT,
            &format!(
                "{} --pg1-path={path}/restored --lock-path={path}/locks restore; touch base/recovery.signal",
                self.pgbackrest
            ),
        );
        assert!(self.has_rows(&self.serve("restored", 6001, ""), &rows));
        assert!(self.has_rows(
            &self.serve("base", 6002, "-c restore_command='cp ../streamed/%f %p'"),
            &rows
        ));
    }
}

fn live_through_a_year(version: u32) {
    let site = Site::start(version);
    site.back_up();
    site.fail_over();

    let (primary, standby) = site.roles();
    site.db.must(primary, &format!("database rebuild pg --node {standby} --wait"));
    site.roles();
    site.db.must(primary, "database switchover pg");

    site.planned_work_with_subscriber();
    site.cold_start();
    site.drill();
    site.fail_over();
    site.restore_both_archives();
}

#[test]
#[ignore = "needs root and packages"]
fn both_archives_restore_every_row_on_15() {
    live_through_a_year(15);
}

#[test]
#[ignore = "needs root and packages"]
fn both_archives_restore_every_row_on_18() {
    live_through_a_year(18);
}
