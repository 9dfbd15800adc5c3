//! Looks for databases that this node cannot serve: their locale, a library or a file is missing.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::config::Config;
use crate::diagnosis;
use crate::observe::QUERY_TIME;
use crate::sql::{Connection, Error, UNREADABLE};

const INTERVAL: Duration = Duration::from_secs(10);
/// Each round opens this many databases, in turn, so that a server with thousands is not kept busy.
const DATABASES_PER_ROUND: usize = 16;
const DEFECTS_MAX: usize = 8;

/// A connection to a template would keep it from being copied. An invalid database has a limit of -2.
const DATABASES: &str = "select datname from pg_database
                         where datallowconn and not datistemplate and datconnlimit <> -2 order by 1";
const LIBRARIES: &str = "
    select distinct probin, (select setting from pg_config where name = 'PKGLIBDIR') from pg_proc
    where prolang = (select oid from pg_language where lanname = 'c') and probin like '%/%'";
const HAS_OTHER_COLLATION: &str =
    "select datcollversion <> pg_database_collation_actual_version(oid)
                                   from pg_database where datname = current_database()";

#[derive(Clone, Default)]
struct Findings {
    /// Each with its database.
    defects: BTreeSet<(String, String)>,
    /// The position of the next database.
    next: usize,
}

/// The rounds of one run of the server, each on a thread.
#[derive(Default)]
pub(super) struct Inspection {
    findings: Findings,
    round: Option<JoinHandle<Result<Findings, Error>>>,
    begun_at: Option<Instant>,
}

impl Inspection {
    pub(super) fn defects(&self) -> BTreeSet<String> {
        self.findings.defects.iter().take(DEFECTS_MAX).map(|(_, defect)| defect.clone()).collect()
    }

    pub(super) fn advance(&mut self, config: &Config) {
        if let Some(round) = self.round.take_if(|round| round.is_finished())
            && let Ok(Ok(findings)) = round.join()
        {
            self.findings = findings;
        }

        // The first round waits too, so that it does not compete with a failover.
        let begun_at = *self.begun_at.get_or_insert_with(Instant::now);
        if self.round.is_none() && begun_at.elapsed() >= INTERVAL {
            let (config, findings) = (config.clone(), self.findings.clone());
            self.round = Some(std::thread::spawn(move || round(&config, findings)));
            self.begun_at = Some(Instant::now());
        }
    }
}

fn round(config: &Config, mut findings: Findings) -> Result<Findings, Error> {
    let sql = Connection::open(config, QUERY_TIME)?;
    let mut databases: Vec<String> =
        sql.query(DATABASES, QUERY_TIME)?.into_iter().flatten().collect();
    sql.close();
    // The client cannot name such a database, which is no defect of the server.
    databases.retain(|name| name != UNREADABLE);

    findings.defects.retain(|(database, _)| databases.contains(database));
    let first = if findings.next < databases.len() { findings.next } else { 0 };
    findings.next = first + DATABASES_PER_ROUND;

    for database in databases.iter().skip(first).take(DATABASES_PER_ROUND) {
        let defects = match inspect(config, database) {
            Ok(defects) => defects,
            Err(error) => match diagnosis::rejection(&error) {
                Some(rejection) => {
                    vec![format!("its database {database} cannot be opened: {}", rejection.reason)]
                }
                // The server is busy, so the earlier findings stay.
                None => continue,
            },
        };
        findings.defects.retain(|(known, _)| known != database);
        findings.defects.extend(defects.into_iter().map(|defect| (database.clone(), defect)));
    }
    Ok(findings)
}

fn inspect(config: &Config, database: &str) -> Result<Vec<String>, Error> {
    let sql = Connection::to_database(config, database, QUERY_TIME)?;
    let mut defects = Vec::new();

    for row in sql.query(LIBRARIES, QUERY_TIME)? {
        let [library, directory] = &row[..] else { continue };
        let path = library.replace("$libdir", directory);
        if !Path::new(&path).exists() && !Path::new(&format!("{path}.so")).exists() {
            defects.push(format!("it lacks the library {library}"));
        }
    }
    if sql.query(HAS_OTHER_COLLATION, QUERY_TIME)? == [["t"]] {
        defects.push(format!("its version of the collation of the database {database} differs"));
    }

    sql.close();
    Ok(defects)
}
