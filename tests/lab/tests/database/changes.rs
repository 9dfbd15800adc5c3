//! Previews, access rules, a larger disk, and changes to an idle database.

use std::time::Duration;

use database_replication::list::MANAGED;
use database_replication::restarts::{self, Restart};
use tests_lab::{CLIENT, Database};

use super::{
    as_postgres, assert_mentions, assert_no_failures, block, problem, programs, refusal, start,
};

const PAGE: &str = include_str!("../../../../manual/src/postgresql.md");

#[test]
#[ignore = "needs root and packages"]
fn a_parameter_that_creation_would_refuse_is_refused_in_every_change() {
    let db = start("db-parameters", 2, "");
    let primary = db.wait_redundant();
    let _other_server = db.serve("node2", 5440).unwrap();

    for (parameter, reason) in [
        ("bin_dir=/usr/lib/postgresql/99/bin", "on node1, node2: PostgreSQL"),
        ("config_file=/etc/none.conf", "cannot read config_file /etc/none.conf"),
        ("port=5440", "on node2: port 5440 is in use"),
        ("port=80", "may not listen on port 80"),
        ("settings=work_mem=much", "work_mem"),
        ("never_promote=node7", "node7 is not one of"),
    ] {
        let edit = format!("sed 's|port=5432||; s|ocf:systole:postgresql|& {parameter}|'");
        let save = format!("systole config show | {edit} >/run/site");
        for command in [
            format!("systole resource update pg {parameter}"),
            format!("{save}; systole apply /run/site --yes"),
            format!(
                "echo 'pcs resource update pg {parameter}' >/run/pcs; systole import /run/pcs --yes"
            ),
        ] {
            assert_mentions(&refusal(&db, &primary, &command), &[reason]);
        }
    }

    db.must(&primary, "resource update pg keep_diverged=3 --wait=60");
    db.must(&primary, "resource update pg settings=work_mem=8MB --wait=60");
    assert_eq!(db.wait_redundant(), primary);
    assert_no_failures(&db, &primary);
}

#[test]
#[ignore = "needs root and packages"]
fn a_preview_changes_nothing_and_a_new_rule_locks_nobody_out() {
    let db = start("db-changes", 2, "");
    let primary = db.wait_redundant();
    let status = || db.must(&primary, "database status pg");

    let preview = "systole database set pg --dry-run shared_buffers=100MB work_mem=8MB 'hba=local all all peer'";
    let shown = db.must_sh(&primary, &format!("{preview} || test $? = 10"));
    let dropped = format!("drops '{}'", Database::HBA);
    assert_mentions(&shown, &["'100MB' (needs a restart)", "'8MB'\n", &dropped, "would take over"]);
    assert!(!status().contains("work_mem"));
    assert_eq!(db.must(&primary, "database set pg --dry-run work_mem="), "Nothing would change.\n");

    for wrong in
        ["work_mem=much", "wrok_mem=8MB", "max_wal_senders=1", "'hba+=host all all all bogus'"]
    {
        let refused = refusal(&db, &primary, &format!("systole database set pg --dry-run {wrong}"));
        assert_mentions(&refused, &["refuses the settings"]);
    }
    assert!(!shown.contains("could not be tried"), "{shown}");
    let upgrade = db.must_fail(&primary, "resource update pg version=16");
    assert_mentions(&upgrade, &["Major upgrade"]);

    db.must(&primary, "database set pg slots=first,second");
    let shorter = db.must_sh(&primary, "systole database set pg slots=second 2>&1");
    assert_mentions(&shorter, &["Dropping the slot first"]);
    let ban = "systole database set pg 'hba+=host all all 10.77.0.99/32 reject' 2>&1";
    assert_mentions(&db.must_sh(&primary, ban), &["has no effect", Database::HBA]);

    db.must(&primary, "database set pg work_mem=8MB");
    db.must_sh(&primary, &block(PAGE, "Admit clients", 0));
    db.until("the status shows the rule", || {
        status().contains("hostssl app app 192.168.5.0/24 scram")
    });
    assert_mentions(&status(), &["work_mem = 8MB", Database::HBA]);
    db.must_sh(CLIENT, "psql -h 10.77.0.100 -U postgres -c 'select 1'");

    let remove = block(PAGE, "Admit clients", 1);
    db.must_sh(&primary, &remove);
    db.until("the rule is gone", || !status().contains("192.168.5.0"));
    assert_mentions(&refusal(&db, &primary, remove.trim()), &["no such rule"]);

    let replaced = db.must_sh(&primary, "systole database set pg 'hba=local all all peer'");
    assert_mentions(&replaced, &[&format!("hba+={}", Database::HBA)]);
}

#[test]
#[ignore = "needs root and packages"]
fn the_preview_knows_which_settings_need_a_restart() {
    let db = Database::without_database(Database::lab("db-contexts", 1)).unwrap();
    for version in 15..=18 {
        let bin = programs(version);
        let list = format!(
            "cd; {bin}/initdb -N {version} >/dev/null
             echo \"copy (select lower(name), context from pg_settings) to '$PWD/list'\" |
                 {bin}/postgres --single -D {version} postgres >/dev/null
             cat list"
        );
        let settings = as_postgres(&db, "node1", &list);
        assert!(settings.contains("shared_buffers"), "{settings}");

        for (name, context) in settings.lines().filter_map(|line| line.split_once('\t')) {
            let expected = if context == "postmaster" { Restart::Yes } else { Restart::No };
            if !MANAGED.contains(&name) {
                assert_eq!(restarts::for_setting(name, version), expected, "{name} in {version}");
            }
        }
    }
}

#[test]
#[ignore = "needs root and packages"]
fn the_data_moves_to_a_larger_disk_one_node_at_a_time() {
    let db = start("db-larger-disk", 3, "");
    assert_mentions(&db.must_fail("node1", "database set pg data_dir=/srv/pg"), &["larger disk"]);

    // The hosts have no spare disk, and share the machine's /etc/fstab.
    let steps = block(PAGE, "Move to a larger disk", 0)
        .replace("/dev/sdb1", "larger")
        .replace("ext4", "tmpfs")
        .replace("/etc/fstab", "/run/fstab")
        .replace("\nmount ", "\nmount --fstab /run/fstab ");
    for node in db.nodes() {
        db.wait_redundant();
        db.must_sh(node, &steps.replace("node3", node));
        db.wait_redundant();
        db.must_sh(node, &block(PAGE, "Move to a larger disk", 1));

        let disk = db.must_sh(node, &format!("df --output=source {}/data", Database::HOME));
        assert_mentions(&disk, &["larger"]);
        assert_eq!(db.agent_log(node).matches("Repair(").count(), 2 * usize::from(node != "node1"));
    }

    // Another path needs a stop of the whole database.
    let moved = format!("{}/moved", Database::HOME);
    let update = format!("resource update pg data_dir={moved}");
    assert_mentions(&db.must_fail("node1", &update), &["resource disable", "--force"]);
    db.must("node1", "resource disable pg-clone --wait=60");
    super::on_all(&db, &format!("mv {}/data {moved}", Database::HOME));
    db.must("node1", &format!("{update} --force"));
    let said = db.must("node1", "resource enable pg-clone --wait=120");
    assert!(db.must("node1", "status").contains("Promoted on"), "{said}");

    assert_eq!(db.must_sql(&db.wait_redundant(), "show data_directory"), moved);
    assert_no_failures(&db, "node1");
}

/// Each change is made after the supervisors have had the time to doze.
#[test]
#[ignore = "needs root and packages"]
fn an_idle_database_is_hardly_queried_and_still_notices_changes() {
    let db = Database::without_database(Database::lab("db-idle", 2)).unwrap();
    db.must("node1", "database create pg postgresql --wait=100");
    db.until("it is redundant", || db.redundant_primary().is_some());

    // An awake supervisor would begin a query at least twice a second.
    let dozes = |node: &str| {
        let idle = "select max(now() - query_start) > '2s' from pg_stat_activity where application_name = 'systole'";
        db.until("the supervisor dozes", || db.must_sql(node, idle) == "t");
    };

    dozes("node1");
    db.must_sql("node1", "select pg_create_physical_replication_slot('backup', true)");
    db.until("the slot is listed", || {
        db.must("node1", "database status pg").contains("slot backup")
    });

    // The file keeps its name and length, so its directory shows nothing.
    db.must_sql("node1", "create database shop");
    let oid = db.must_sql("node1", "select oid from pg_database where datname = 'shop'");
    let map = format!("{}/data/base/{oid}/pg_filenode.map", Database::HOME);
    db.stays(Duration::from_secs(35), "the inspections come to rest", || true);
    db.must_sh("node2", &format!("cp {map} /run/map; printf damage | dd of={map} conv=notrunc"));
    db.until("the damage is found", || problem(&db, "node2").contains("shop cannot be opened"));
    db.must_sh("node2", &format!("cat /run/map >{map}"));
    db.until("it is repaired", || problem(&db, "node2").is_empty());

    dozes("node2");
    db.must_sql("node2", "alter system set primary_slot_name = 'other'");
    db.until("it is undone", || problem(&db, "node2").contains("ALTER SYSTEM"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_pair_is_strict_while_it_has_a_third_node() {
    let lab = Database::lab("db-grows", 2).outsider("node3").env("SPARE", "node3");
    let db = Database::start(lab, "").unwrap();
    assert_eq!(db.status()["durability"], "degrade");

    super::add_node(&db, "node3");
    assert_eq!(db.status()["durability"], "strict");

    // The supervisors follow too: the primary goes on without its last standby.
    db.must_sh("node1", "systole cluster node remove node3; systole stonith delete fence-node3");
    db.must("node1", "node standby node2 --wait=60");
    db.wait_for_writes();
}

#[test]
#[ignore = "needs root and packages"]
fn an_archive_command_with_a_password_is_refused() {
    let db = start("db-command", 2, "");
    let set = "systole database set pg 'archive_command=PGPASSWORD=sesame push %p'";
    assert_mentions(&refusal(&db, "node1", set), &["seems to contain a password"]);
}
