//! Several databases on one node.

use tests_lab::Database;

use super::{SERVER_PROCESSES, assert_no_failures};

#[test]
#[ignore = "needs root and packages"]
fn databases_start_and_stop_independently() {
    let db = Database::without_database(Database::lab("db-many", 2)).unwrap();
    let query = |number: u32| {
        let psql = format!(
            "psql -h /run/postgresql -p 544{number} -Atc 'select pg_postmaster_start_time()'"
        );
        db.run("node1", &format!("cd /; runuser -u postgres -- {psql}")).ok()
    };
    for n in 1..=4 {
        db.must("node1", &format!("database create pg{n} postgresql --address 10.77.0.10{n} --port 544{n} --nodes node1"));
    }
    db.until("all have a primary", || {
        (1..=4).all(|n| {
            db.json("node1", &format!("database status pg{n}")).unwrap()["primary"] == "node1"
        })
    });
    let bystander = query(4).unwrap();

    for running in [&[1][..], &[2, 3], &[]] {
        // The changes take effect together.
        db.must("node1", "property set maintenance-mode=true");
        for n in 1..=3 {
            let verb = if running.contains(&n) { "enable" } else { "disable" };
            db.must("node1", &format!("resource {verb} pg{n}-clone"));
        }
        db.must_sh("node1", "systole property set maintenance-mode=false --wait=100");

        db.until("only those answer", || {
            (1..=3).all(|n| query(n).is_some() == running.contains(&n))
        });
        assert_eq!(query(4).as_ref(), Some(&bystander));
    }
    let directories = format!(
        "for pid in $({SERVER_PROCESSES}); do readlink /proc/$pid/cwd || :; done | sort -u"
    );
    assert_eq!(db.must_sh("node1", &directories).trim(), "/var/lib/postgresql/systole/pg4/data");
    assert_no_failures(&db, "node1");
}
