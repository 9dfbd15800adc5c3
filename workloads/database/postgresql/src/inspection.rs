//! Looks for databases that this node cannot serve: their locale, a library or a file is missing.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use common_fs::shortage;

use crate::config::Config;
use crate::diagnosis;
use crate::observe::QUERY_TIME;
use crate::sql::{Connection, Error, UNREADABLE};
use crate::stamps::Stamps;

const INTERVAL: Duration = Duration::from_secs(10);
/// Each round opens this many databases, in turn, so that a server with thousands is not kept busy.
const DATABASES_PER_ROUND: usize = 16;
const DEFECTS_MAX: usize = 8;
/// How long the databases are left alone while they and the files below stay as they are. A failing disk gives no sign.
const REST_TIME: Duration = Duration::from_secs(600);
/// What changes if a locale is removed, or a library with collations is upgraded.
const SYSTEM_FILES: [&str; 3] =
    ["/usr/lib/locale", "/usr/lib/locale/locale-archive", "/etc/ld.so.cache"];
/// How many files are watched at most, which is enough for about a hundred databases. With more, the rounds never rest.
const WATCHED_MAX: usize = 8192;
/// The files in a database's directory that each new session reads, apart from its catalogs.
const SESSION_FILES: [&str; 3] = ["PG_VERSION", "pg_filenode.map", "pg_internal.init"];

/// A connection to a template would keep it from being copied. An invalid database has a limit of -2.
const DATABASES: &str = "select datname, oid from pg_database
                         where datallowconn and not datistemplate and datconnlimit <> -2 order by 1";
const LIBRARIES: &str = "
    select distinct probin, (select setting from pg_config where name = 'PKGLIBDIR') from pg_proc
    where prolang = (select oid from pg_language where lanname = 'c') and probin like '%/%'";
/// The files of the catalogs that have rows. An empty index has one page.
const CATALOGS: &str = "
    select pg_relation_filepath(oid) from pg_class
    where relnamespace = 'pg_catalog'::regnamespace and relkind in ('r', 'i') and not relisshared
      and relpages > (relkind = 'i')::int";
const HAS_OTHER_COLLATION: &str =
    "select datcollversion <> pg_database_collation_actual_version(oid)
                                   from pg_database where datname = current_database()";

#[derive(Clone, Default)]
struct Findings {
    /// Each with its database.
    defects: BTreeSet<(String, String)>,
    /// The position of the next database.
    next: usize,
    /// The files that the findings depend on: the libraries, and the directory and the catalogs of each database.
    files: BTreeSet<PathBuf>,
}

impl Findings {
    fn watch(&mut self, file: PathBuf) {
        if self.files.len() < WATCHED_MAX {
            self.files.insert(file);
        }
    }
}

/// The rounds of one run of the server, each on a thread.
#[derive(Default)]
pub(super) struct Inspection {
    findings: Findings,
    round: Option<JoinHandle<Result<Findings, Error>>>,
    begun_at: Option<Instant>,
    /// When the latest pass over all databases began, and the state of their files then.
    pass: Option<(Instant, Stamps)>,
}

impl Inspection {
    pub(super) fn defects(&self) -> BTreeSet<String> {
        self.findings.defects.iter().take(DEFECTS_MAX).map(|(_, defect)| defect.clone()).collect()
    }

    /// `calm_since` is the time since which nothing has been written to any database, if that is known.
    pub(super) fn advance(&mut self, config: &Config, calm_since: Option<Instant>) {
        if let Some(round) = self.round.take_if(|round| round.is_finished())
            && let Ok(Ok(findings)) = round.join()
        {
            self.findings = findings;
        }

        // The first round waits too, so that it does not compete with a failover.
        let begun_at = *self.begun_at.get_or_insert_with(Instant::now);
        if self.round.is_some() || begun_at.elapsed() < INTERVAL {
            return;
        }
        self.begun_at = Some(Instant::now());

        if self.findings.next == 0 {
            let stamps = self.stamps();
            if self.may_rest(calm_since, &stamps) {
                return;
            }
            self.pass = Some((Instant::now(), stamps));
        }

        let config = config.clone();
        let mut findings = self.findings.clone();
        // Each pass lists the files anew, which forgets those of dropped databases.
        if findings.next == 0 {
            findings.files.clear();
        }
        self.round = Some(shortage::thread(move || round(&config, findings)));
    }

    fn stamps(&self) -> Stamps {
        let files = self.findings.files.iter().cloned().chain(SYSTEM_FILES.map(PathBuf::from));
        Stamps::of(&Vec::from_iter(files))
    }

    /// Whether another pass would find the same as the last one. A defect may be repaired in ways that leave no sign.
    fn may_rest(&self, calm_since: Option<Instant>, stamps: &Stamps) -> bool {
        let (Some(calm_since), Some((began, earlier))) = (calm_since, &self.pass) else {
            return false;
        };
        *began > calm_since
            && began.elapsed() < REST_TIME
            && earlier == stamps
            && self.findings.defects.is_empty()
            && self.findings.files.len() < WATCHED_MAX
    }
}

fn round(config: &Config, mut findings: Findings) -> Result<Findings, Error> {
    let sql = Connection::open(config, QUERY_TIME)?;
    let rows = sql.query(DATABASES, QUERY_TIME)?;
    sql.close();

    let mut databases = Vec::new();
    for row in rows {
        let [name, oid] = &row[..] else { continue };
        // The client cannot name such a database, which is no defect of the server.
        if name != UNREADABLE {
            databases.push(name.clone());
            findings.watch(config.place.data.join("base").join(oid));
        }
    }

    findings.defects.retain(|(database, _)| databases.contains(database));
    let first = if findings.next < databases.len() { findings.next } else { 0 };
    let next = first + DATABASES_PER_ROUND;
    findings.next = if next < databases.len() { next } else { 0 };

    for database in databases.iter().skip(first).take(DATABASES_PER_ROUND) {
        let defects = match inspect(config, database, &mut findings) {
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

fn inspect(config: &Config, database: &str, findings: &mut Findings) -> Result<Vec<String>, Error> {
    let sql = Connection::to_database(config, database, QUERY_TIME)?;
    let mut defects = Vec::new();

    for row in sql.query(LIBRARIES, QUERY_TIME)? {
        let [library, directory] = &row[..] else { continue };
        let path = library.replace("$libdir", directory);
        let mut files = [format!("{path}.so"), path].map(PathBuf::from).into_iter();
        match files.find(|file| file.exists()) {
            Some(file) => findings.watch(file),
            None => defects.push(format!("it lacks the library {library}")),
        }
    }
    for path in sql.query(CATALOGS, QUERY_TIME)?.concat() {
        let file = config.place.data.join(path);
        for name in SESSION_FILES {
            findings.watch(file.with_file_name(name));
        }
        findings.watch(file);
    }
    if sql.query(HAS_OTHER_COLLATION, QUERY_TIME)? == [["t"]] {
        defects.push(format!("its version of the collation of the database {database} differs"));
    }

    sql.close();
    Ok(defects)
}
