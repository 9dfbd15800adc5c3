//! Makes subscribed rows as durable as all others.
//!
//! By default, a subscription confirms rows to its publisher before a standby has them. The publisher never sends
//! those rows again, so a failover would lose them.

use super::WAITING_VALUES;
use crate::config::Config;
use crate::observe::QUERY_TIME;
use crate::sql::{Connection, Error};

/// Lets each subscription wait for the standbys. One that a failover takes back is changed again by the next primary.
pub(super) fn make_durable(config: &Config) -> Result<(), Error> {
    let query = format!(
        "select datname, quote_ident(subname)
         from pg_subscription join pg_database on pg_database.oid = subdbid
         where lower(subsynccommit) not in {WAITING_VALUES}"
    );
    let sql = Connection::open(config, QUERY_TIME)?;
    let subscriptions = sql.query(&query, QUERY_TIME)?;
    sql.close();

    // One that cannot be changed, as in a database that accepts no connections, must not hold up the others.
    let mut result = Ok(());
    for row in subscriptions {
        let [database, name] = &row[..] else { continue };
        result = result.and(alter(config, database, name));
    }
    result
}

/// The catalog is shared, but the statement works only in the subscription's own database.
fn alter(config: &Config, database: &str, quoted_name: &str) -> Result<(), Error> {
    let sql = Connection::to_database(config, database, QUERY_TIME)?;
    let statement = format!("alter subscription {quoted_name} set (synchronous_commit = on)");
    sql.query(&statement, QUERY_TIME)?;
    sql.close();
    Ok(())
}
