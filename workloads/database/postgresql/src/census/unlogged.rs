//! Finds the unlogged tables that hold data, and the unlogged sequences.
//!
//! Each unlogged relation has an initialization fork, the file `NUMBER_init`, which replaces its data after a promotion.
//! That fork is empty for a table, and has a page for an index or a sequence.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use database_replication::stakes::{ITEMS_MAX, Listed, Table, printable};

use crate::config::Config;
use crate::observe::QUERY_TIME;
use crate::sql::{Connection, Error};

/// A directory that has changed this recently may change again without getting another time.
const SETTLING_TIME: Duration = Duration::from_secs(2);
/// How long names are used before they are looked up again, which costs two sessions.
const NAMES_TIME: Duration = Duration::from_secs(60);
/// The same if one is missing, as during the transaction that creates the table.
const MISSING_NAMES_TIME: Duration = Duration::from_secs(5);
/// How many files of one database are looked up. A table may have a second one, for its long values.
const FILES_MAX: usize = 4 * ITEMS_MAX;

/// Remembers what need not be read again.
#[derive(Default)]
pub(super) struct Finder {
    /// For each directory of a database: when it had last changed, and the file numbers of its unlogged tables and
    /// sequences.
    listings: BTreeMap<PathBuf, (SystemTime, Vec<u32>)>,
    names: BTreeMap<PathBuf, Names>,
}

struct Names {
    at: Instant,
    /// The file numbers that were looked up.
    numbers: Vec<u32>,
    tables: Vec<Table>,
}

impl Names {
    fn is_valid_for(&self, numbers: &[u32]) -> bool {
        let is_complete = self.tables.iter().all(|table| !matches!(table, Table::Unnamed { .. }));
        let time = if is_complete { NAMES_TIME } else { MISSING_NAMES_TIME };
        self.numbers == numbers && self.at.elapsed() < time
    }
}

impl Finder {
    /// Stops at the first table beyond those that a report lists, which bounds the number of sessions.
    pub(super) fn find(&mut self, config: &Config, version: u32) -> Listed<Table> {
        let directories = database_directories(&config.place.data, version);
        self.listings.retain(|directory, _| directories.contains(directory));
        let mut earlier_names = std::mem::take(&mut self.names);

        let mut tables = Vec::new();
        for directory in directories {
            let numbers = self.filled_tables(&directory);
            if numbers.is_empty() {
                continue;
            }

            let names = match earlier_names.remove(&directory) {
                Some(names) if names.is_valid_for(&numbers) => names,
                _ => name_tables(config, &directory, numbers),
            };
            tables.extend(names.tables.iter().cloned());
            self.names.insert(directory, names);
            if tables.len() > ITEMS_MAX {
                break;
            }
        }
        Listed::first(ITEMS_MAX, tables)
    }

    /// The file numbers of the first unlogged tables with data in a database's directory.
    fn filled_tables(&mut self, directory: &Path) -> Vec<u32> {
        let Ok(changed_at) = fs::metadata(directory).and_then(|found| found.modified()) else {
            return Vec::new();
        };
        let numbers = match self.listings.remove(directory) {
            Some((listed_at, numbers)) if listed_at == changed_at => numbers,
            _ => unlogged_tables(directory),
        };

        let has_data = |number: &u32| length(&directory.join(number.to_string())) > Some(0);
        let filled = numbers.iter().copied().filter(has_data).take(FILES_MAX).collect();
        if changed_at.elapsed().is_ok_and(|age| age >= SETTLING_TIME) {
            self.listings.insert(directory.to_owned(), (changed_at, numbers));
        }
        filled
    }
}

fn length(file: &Path) -> Option<u64> {
    fs::metadata(file).ok().map(|found| found.len())
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Each database has a directory with its OID in every tablespace that it uses.
fn database_directories(data: &Path, version: u32) -> BTreeSet<PathBuf> {
    // A tablespace may still have the files of the major version before an upgrade.
    let prefix = format!("PG_{version}_");
    let mut tablespaces = vec![data.join("base")];
    for link in entries(&data.join("pg_tblspc")) {
        tablespaces.extend(entries(&link).filter(|path| file_name(path).starts_with(&prefix)));
    }

    let all = tablespaces.iter().flat_map(|tablespace| entries(tablespace));
    all.filter(|path| file_name(path).parse::<u32>().is_ok()).collect()
}

/// The tables come first, so that the sequences of empty tables do not take their places.
fn unlogged_tables(directory: &Path) -> Vec<u32> {
    let mut tables = BTreeSet::new();
    let mut sequences = BTreeSet::new();
    for file in entries(directory) {
        let Some(Ok(number)) = file_name(&file).strip_suffix("_init").map(str::parse) else {
            continue;
        };
        if length(&file) == Some(0) {
            tables.insert(number);
        } else if is_sequence(&file) {
            sequences.insert(number);
        }
    }
    tables.into_iter().chain(sequences).collect()
}

/// The only page of a sequence ends with a magic number, which is padded to eight bytes.
fn is_sequence(fork: &Path) -> bool {
    const PAGE_BYTES: u64 = 8192;
    const MAGIC: u32 = 0x1717;

    let mut magic = [0; 4];
    let read = fs::File::open(fork).and_then(|file| file.read_exact_at(&mut magic, PAGE_BYTES - 8));
    read.is_ok() && u32::from_ne_bytes(magic) == MAGIC
}

fn name_tables(config: &Config, directory: &Path, numbers: Vec<u32>) -> Names {
    let known = look_up(config, file_name(directory), &numbers).unwrap_or_default();

    let mut tables = Vec::new();
    for number in &numbers {
        match known.get(number) {
            Some(table) => tables.extend(table.clone()),
            None => {
                let file = directory.join(number.to_string()).display().to_string();
                tables.push(Table::Unnamed { file });
            }
        }
    }
    Names { at: Instant::now(), numbers, tables }
}

/// The tables with these file numbers. A file that is only a part of an unlogged table, for its long values or its
/// sequence, has `None`. No table is locked.
fn look_up(
    config: &Config,
    database_oid: &str,
    numbers: &[u32],
) -> Result<BTreeMap<u32, Option<Table>>, Error> {
    let sql = Connection::open(config, QUERY_TIME)?;
    let query = format!("select datname from pg_database where oid = {database_oid}");
    let database = sql.query(&query, QUERY_TIME)?.concat().concat();
    sql.close();

    let list = Vec::from_iter(numbers.iter().map(u32::to_string)).join(", ");
    let query = format!(
        "select relfilenode, relkind, quote_ident(current_database()), oid::regclass,
                exists (select from pg_depend join pg_class owner on owner.oid = refobjid
                        where classid = 'pg_class'::regclass and refclassid = classid and objid = pg_class.oid
                          and deptype in ('a', 'i') and owner.relpersistence = 'u')
         from pg_class where relpersistence = 'u' and relfilenode in ({list})"
    );
    let sql = Connection::to_database(config, &database, QUERY_TIME)?;
    let rows = sql.query(&query, QUERY_TIME)?;
    sql.close();

    let mut found = BTreeMap::new();
    for row in rows {
        let [number, kind, database, name, is_owned] = &row[..] else { continue };
        let Ok(number) = number.parse() else { continue };

        let database = printable(database);
        let name = printable(name);
        let table = match kind.as_str() {
            "t" => None,
            "S" if is_owned == "t" => None,
            "S" => Some(Table::Sequence { database, sequence: name }),
            _ => Some(Table::Named { database, name }),
        };
        found.insert(number, table);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unlogged_tables_with_pages_count() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
        for (name, text) in
            [("1", "logged"), ("2", ""), ("2_init", ""), ("3", "rows"), ("3_init", "")]
        {
            write(name, text);
        }
        write("4", "index");
        write("4_init", "its first page");

        let mut finder = Finder::default();
        assert_eq!(finder.filled_tables(directory.path()), [3]);
        write("2", "rows");
        assert_eq!(finder.filled_tables(directory.path()), [2, 3]);
    }

    #[test]
    fn tablespaces_of_this_version_are_searched() {
        let data = tempfile::tempdir().unwrap();
        for path in ["base/5", "base/pgsql_tmp", "pg_tblspc/9/PG_15_1/5", "pg_tblspc/9/PG_18_1/5"] {
            fs::create_dir_all(data.path().join(path)).unwrap();
        }
        let expected = ["base/5", "pg_tblspc/9/PG_18_1/5"].map(|path| data.path().join(path));
        assert_eq!(database_directories(data.path(), 18), expected.into());
    }
}
