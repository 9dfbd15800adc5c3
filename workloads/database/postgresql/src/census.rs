//! Examines a primary for what a failover would lose, apart from its slots: see [`Stakes`].
//!
//! Subscriptions and the defaults of roles are in shared catalogs, so one query covers all databases. Unlogged tables
//! are found by their files, and a database is opened only to name some.
//!
//! [`Stakes`]: database_replication::stakes::Stakes

mod subscriptions;
mod unlogged;

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use common_fs::shortage;
use database_replication::Durability;
use database_replication::stakes::{Exemption, ITEMS_MAX, Listed, Table, printable};

use self::unlogged::Finder;
use crate::config::Config;
use crate::observe::QUERY_TIME;
use crate::sql::{Connection, Error};

/// A command asks for a new account, but the status and the later steps of a procedure rely on one of about this age.
const INTERVAL: Duration = Duration::from_secs(1);
/// A census is followed by a pause of this many times its duration, because a directory can have a million files.
const PAUSE_FACTOR: u32 = 50;
/// A switchover waits 10 s for a new account.
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// The values of `synchronous_commit` that wait for a standby's disk, as a list for SQL.
pub(super) const WAITING_VALUES: &str = "('on', 'true', 'yes', '1', 'remote_apply')";

#[derive(Clone, Default)]
pub(super) struct Findings {
    /// The end of the WAL before the census began.
    pub(super) as_of: Option<u64>,
    /// See [`Stakes::asked_ms`](database_replication::stakes::Stakes::asked_ms).
    pub(super) asked_ms: Option<i64>,
    pub(super) exemptions: Vec<Exemption>,
    pub(super) unlogged: Listed<Table>,
}

/// The censuses of one run of the server. The files are read on a thread.
#[derive(Default)]
pub(super) struct Census {
    pub(super) findings: Findings,
    finder: Finder,
    running: Option<JoinHandle<(Findings, Finder, Duration)>>,
    due_at: Option<Instant>,
    asked_ms: Option<i64>,
}

impl Census {
    /// Makes a census due at once. One that is running may have missed what the asker has done.
    pub(super) fn ask(&mut self, at_ms: i64) {
        self.asked_ms = Some(at_ms);
        self.due_at = None;
    }

    pub(super) fn collect(&mut self) {
        if let Some(running) = self.running.take_if(|running| running.is_finished())
            && let Ok((findings, finder, duration)) = running.join()
        {
            self.findings = findings;
            self.finder = finder;
            let pause = (duration * PAUSE_FACTOR).min(PAUSE_MAX);
            self.due_at = self.due_at.map(|at| at + pause.saturating_sub(INTERVAL));
        }
    }

    /// Begins a census if one is due. `end` is the end of the WAL.
    pub(super) fn advance(
        &mut self,
        sql: &Connection,
        config: &Config,
        version: u32,
        end: u64,
    ) -> Result<(), Error> {
        if self.running.is_some() || self.due_at.is_some_and(|at| Instant::now() < at) {
            return Ok(());
        }
        self.due_at = Some(Instant::now() + INTERVAL);
        let mut exemptions = exemptions(sql)?;

        let config = config.clone();
        let asked_ms = self.asked_ms;
        let mut finder = std::mem::take(&mut self.finder);
        self.running = Some(shortage::thread(move || {
            let began = Instant::now();
            protect_subscriptions(&config, &mut exemptions);
            let unlogged = finder.find(&config, version);
            (Findings { as_of: Some(end), asked_ms, exemptions, unlogged }, finder, began.elapsed())
        }));
        Ok(())
    }
}

/// A subscription stays among the exemptions only if it cannot be changed. The next census then tries again.
fn protect_subscriptions(config: &Config, exemptions: &mut Vec<Exemption>) {
    let is_subscription =
        |exemption: &Exemption| matches!(exemption, Exemption::Subscription { .. });
    let has_standbys = config.policy.instances > 1 && config.policy.durability != Durability::Async;

    if has_standbys
        && exemptions.iter().any(is_subscription)
        && subscriptions::make_durable(config).is_ok()
    {
        exemptions.retain(|exemption| !is_subscription(exemption));
    }
}

/// One more than a report lists, which shows that there are more.
fn exemptions(sql: &Connection) -> Result<Vec<Exemption>, Error> {
    let query = format!(
        "select quote_ident(subname), null, quote_ident(datname)
         from pg_subscription join pg_database on pg_database.oid = subdbid
         where subenabled and lower(subsynccommit) not in {WAITING_VALUES}
         union all
         select null, quote_ident(rolname), quote_ident(datname)
         from pg_db_role_setting cross join unnest(setconfig) item
              left join pg_authid on pg_authid.oid = setrole
              left join pg_database on pg_database.oid = setdatabase
         where lower(split_part(item, '=', 1)) = 'synchronous_commit'
           and lower(split_part(item, '=', 2)) not in {WAITING_VALUES}
         order by 1, 2, 3 limit {}",
        ITEMS_MAX + 1
    );

    let given = |name: &String| if name.is_empty() { None } else { Some(printable(name)) };
    let mut found = Vec::new();
    for row in sql.query_prepared(&[&query], QUERY_TIME)? {
        let [subscription, role, database] = &row[..] else { continue };
        found.push(match given(subscription) {
            Some(name) => Exemption::Subscription { name, database: printable(database) },
            None => Exemption::Sessions { role: given(role), database: given(database) },
        });
    }
    Ok(found)
}
