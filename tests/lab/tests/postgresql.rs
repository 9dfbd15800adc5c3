//! The primary of a database loses power while a client inserts rows. Needs postgresql-15 and
//! resource-agents.

use tests_lab::Postgresql;

#[test]
#[ignore = "needs root and packages"]
fn no_acknowledged_insert_is_lost() {
    let database = Postgresql::start().unwrap();
    let failover = database.cut_power_of_primary().unwrap();
    println!("{failover:?}");

    // Nothing changes after the old primary's host is back.
    database.cluster.wait_formed();
    database.stays(&failover.new);
    assert_eq!(database.lost().unwrap(), [], "acknowledged and lost");
    let all = database.inserts();
    let after = all.iter().filter(|insert| insert.at_ms > failover.off_ms).count();
    println!("{} inserts acknowledged, {after} of them by {}", all.len(), failover.new);
    database.bring_back(&failover.old);
}
