//! The replication password, ACLs, and files that the server's user controls.

use tests_lab::Database;

use super::{SERVER_PROCESSES, assert_no_failures, bring_back, lose, refusal, start};

fn accepts(db: &Database, node: &str, password: &str) -> bool {
    let login = "psql -h 127.0.0.1 -p 5432 -U systole_replication -wc 'select 1' postgres";
    db.run(node, &format!("PGPASSWORD={password} {login}")).is_ok()
}

#[test]
#[ignore = "needs root and packages"]
fn the_password_is_rotated_while_nodes_are_down_or_failing() {
    let db = start("db-password", 3, "");
    let primary = db.wait_redundant();
    let absent = db.another(&[&primary]);
    let started = || db.must_sql(&primary, "select pg_postmaster_start_time()");
    let before = started();

    lose(&db, absent);
    db.wait_for_writes();
    db.must_sh(&primary, "echo first:1 | systole secret set pg password");
    db.until("the role is altered", || accepts(&db, &primary, "first:1"));
    bring_back(&db, absent);
    db.must_sql(&primary, "select pg_terminate_backend(pid) from pg_stat_replication");
    assert_eq!(db.wait_redundant(), primary);
    assert_eq!(started(), before);

    // The primary is lost before it can alter the role.
    db.must_sh(
        &primary,
        "pkill -STOP -f 'postgresql supervis[e]'; echo second | systole secret set pg password",
    );
    db.power_off(&primary).unwrap();
    let new = db.wait_redundant();
    db.until("the role is altered again", || accepts(&db, &new, "second"));
    assert!(!accepts(&db, &new, "first:1"));

    // The dump of another database has such a statement.
    db.must_sql(&new, "alter role systole_replication password 'other'");
    db.until("the secret applies again", || accepts(&db, &new, "second"));
}

#[test]
#[ignore = "needs root and packages"]
fn commands_follow_the_access_to_the_resource() {
    let db = start("db-acl", 2, "");
    db.wait_redundant();
    db.add_users("node1").unwrap();
    db.must("node1", "database set pg myapp.hidden=thistle");
    db.must("node1", "property set enable-acl=true");
    db.must_sh("node1", "cibadmin --modify --allow-create --scope configuration -X '<configuration><acls/></configuration>'");
    let grant = |kind: &str, xpath: &str| {
        let acls = format!(
            "<acls><acl_role id='role'><acl_permission id='all' kind='read' xpath='/cib'/>\
             <acl_permission id='more' kind='{kind}' xpath='{xpath}'/></acl_role>\
             <acl_target id='ann'><role id='role'/></acl_target></acls>"
        );
        db.must_sh("node1", &format!("cibadmin --replace --scope acls -X \"{acls}\""));
    };
    let as_ann =
        |command: &str| db.run("node1", &format!("cd /; runuser -u ann -- /run/tools/{command}"));
    let assert_denied = |command: &str| {
        let error = as_ann(command).unwrap_err().to_string();
        assert!(error.contains("not permitted"), "{error}");
    };
    let create = "systole database create other postgresql --address 10.77.0.101";

    grant("write", "//transient_attributes");
    assert!(as_ann("systole database status pg").unwrap().contains("node2 would take over"));
    as_ann("attrd_updater -n ordinary -U 1").unwrap();
    for command in [
        create,
        "systole database switchover pg",
        "systole database rebuild pg --node node2",
        "attrd_updater -n '#database-request-pg' -U accept-data-loss",
        "attrd_updater -n '#database-report-pg' -U '{}'",
        "attrd_updater -n master-pg -N node2 -U 999999",
    ] {
        assert_denied(command);
    }

    grant("deny", "//status");
    assert_denied("systole database status pg");

    grant("deny", "//primitive/instance_attributes");
    let report = as_ann("attrd_updater -Q -n '#database-report-pg'").unwrap();
    assert!(report.contains("primary") && !report.contains("thistle"), "{report}");

    grant("write", "//primitive");
    assert_denied(create);
    as_ann("systole database switchover pg").unwrap();
    assert_eq!(db.wait_redundant(), "node2");

    // With the least access that the manual names, the visible CIB is not valid by itself.
    let least = "<acls><acl_role id='role'><acl_permission id='own' kind='write' reference='pg'/>\
        <acl_permission id='read-options' kind='read' xpath='//crm_config'/>\
        <acl_permission id='read-status' kind='read' xpath='/cib/status'/></acl_role>\
        <acl_target id='ann'><role id='role'/></acl_target></acls>";
    db.must_sh("node1", &format!("cibadmin --replace --scope acls -X \"{least}\""));
    as_ann("systole database set pg work_mem=9MB").unwrap();
    db.until("the setting applies", || db.must_sql("node2", "show work_mem").contains("9MB"));

    grant("write", "//configuration");
    as_ann(create).unwrap();
    let password = db.must("node2", "secret get other password");
    assert!(!db.must_sh("node1", "cibadmin --query").contains(password.trim()));
    assert!(
        as_ann("systole secret set pg password <<END\nmine\nEND")
            .unwrap_err()
            .to_string()
            .contains("root")
    );
}

#[test]
#[ignore = "needs root and packages"]
fn special_files_do_not_make_a_stop_fail() {
    let db = start("db-files", 2, "");
    db.wait_redundant();
    let replace =
        "for file in state.json parameters.json data/PG_VERSION; do rm $file; mkfifo $file; done";
    db.must_sh(
        "node2",
        &format!("cd {}; runuser -u postgres -- sh -ec '{replace}'", Database::HOME),
    );

    db.must_sh("node1", "systole node standby node2 --wait=110");
    db.must_sh("node2", &format!("! {SERVER_PROCESSES}"));
    assert!(db.fencing_of("node1", "node2").is_empty());
    assert_no_failures(&db, "node1");
}

#[test]
#[ignore = "needs root and packages"]
fn a_partial_view_does_not_bypass_the_guard() {
    let db = start("db-partial-view", 3, "");
    let primary = db.wait_redundant();
    let first = db.another(&[&primary]);
    let last = db.another(&[&primary, first]);
    db.must(&primary, &format!("node standby {first} --wait=60"));

    let write_nodes = "write xpath=/cib/configuration/nodes";
    let without_devices = "read xpath=/cib deny xpath=//primitive[@class=\\'stonith\\']";
    let without_root = "read xpath=/cib/configuration read xpath=/cib/status";
    for (user, rights) in [("daemon", without_devices), ("nobody", without_root)] {
        let grant = format!(
            "systole acl role create as-{user} {rights} {write_nodes}; systole acl user create {user} as-{user}
             systole acl enable"
        );
        db.must_sh(&primary, &grant);
        let refused =
            refusal(&db, &primary, &format!("CIB_user={user} systole node standby {last}"));
        assert!(refused.contains("accepts no writes"), "{refused}");
    }

    // This user sees neither the database nor the status.
    let grant =
        format!("systole acl role create blind {write_nodes}; systole acl user create bin blind");
    db.must_sh(&primary, &grant);
    let standby = format!("CIB_user=bin systole node standby {last}");
    let refused = refusal(&db, &primary, &standby);
    assert!(refused.contains("ACLs hide the details") && !refused.contains("pg"), "{refused}");

    db.must_sh(&primary, &format!("CIB_user=bin systole node unstandby {first}"));
    db.wait_redundant();
    db.must_sh(&primary, &standby);
    db.until("the node is in standby", || db.sql(last, "select 1").is_err());
}

#[test]
#[ignore = "needs root and packages"]
fn a_user_who_sees_no_nodes_section_creates_a_database() {
    let db = start("db-least", 2, "");
    db.wait_redundant();
    let rights = "write xpath=//resources write xpath=//constraints write xpath=//crm_config read xpath=/cib/status";
    let grant = format!(
        "systole acl role create maker {rights}; systole acl user create daemon maker; systole acl enable"
    );
    db.must_sh("node1", &grant);

    db.must_sh(
        "node1",
        "CIB_user=daemon systole database create other postgresql --address 10.77.0.101",
    );
    db.wait_says("node1", "database status other", "node2 would take over");
}
