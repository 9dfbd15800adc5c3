//! What the faults of an endurance run may leave behind in the database, although every client was served.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use tests_lab::Database;

use crate::faults::site::Site;

const PROGRAMS: &str = "/usr/lib/postgresql/15/bin";
/// Feedback makes the standbys' slots matter to VACUUM. The others let the WAL advance, and so be recycled, as it
/// would be in a busy database.
const SETTINGS: &str =
    "hot_standby_feedback=on archive_mode=on archive_timeout=15s checkpoint_timeout=30s";

/// The WAL archive that all nodes share, with a base backup from before the first fault.
pub(super) struct Archive {
    directory: TempDir,
}

impl Archive {
    pub(super) fn start(site: &Site) -> anyhow::Result<Archive> {
        let directory = tempfile::tempdir()?;
        std::fs::set_permissions(directory.path(), PermissionsExt::from_mode(0o777))?;
        let archive = Archive { directory };
        let path = archive.path();

        let command =
            format!("gzip -1 <%p >{path}/%f.$(hostname) && mv {path}/%f.$(hostname) {path}/%f.gz");
        let set = format!("systole database set pg {SETTINGS} 'archive_command={command}'");
        site.database()?.run(site.observer(), &set)?;

        let primary = primary(site)?;
        as_postgres(
            site,
            &primary,
            &format!("pg_basebackup -h /run/postgresql -c fast -D {path}/base"),
        )?;
        Ok(archive)
    }

    fn path(&self) -> String {
        self.directory.path().display().to_string()
    }

    /// Restores the first backup on a server that knows nothing of the cluster, to the end of the archive.
    pub(super) fn check_restore(&self, site: &Site, acknowledged: &[u64]) -> anyhow::Result<()> {
        let db = site.database()?;
        let path = self.path();
        let primary = primary(site)?;
        let last = db.sql(&primary, "select pg_walfile_name(pg_switch_wal())")?;
        let is_archived = || self.directory.path().join(format!("{last}.gz")).exists();
        ensure!(Database::holds_soon(is_archived), "{last} is not archived");

        let query = "psql -h /run/postgresql -p 5499 -Atc";
        let restore = format!(
            "cd {path}/base; touch recovery.signal
             echo \"restore_command = 'gunzip <{path}/%f.gz >%p'\" >>postgresql.auto.conf
             pg_ctl start -D . -l ../restore.log -o '-p 5499 -c archive_mode=off -c max_wal_senders=32' </dev/null >/dev/null
             while [ \"$({query} 'select pg_is_in_recovery()')\" = t ]; do sleep 1; done
             {query} 'table done'
             pg_ctl stop -D . -m immediate >/dev/null"
        );
        let rows = as_postgres(site, site.observer(), &restore)?;

        let restored: BTreeSet<u64> = rows.lines().flat_map(str::parse).collect();
        let lost = acknowledged.iter().filter(|number| !restored.contains(number)).count();
        ensure!(lost == 0, "a restore lacks {lost} of {} acknowledged rows", acknowledged.len());
        println!("A restore of the first backup has all {} acknowledged rows.", acknowledged.len());
        Ok(())
    }
}

pub(super) fn check_vacuum(site: &Site) -> anyhow::Result<()> {
    let db = site.database()?;
    let primary = primary(site)?;
    db.sql(
        &primary,
        "create table dead with (autovacuum_enabled = off) as select generate_series(1, 1000)",
    )?;
    db.sql(&primary, "delete from dead")?;

    let mut said = String::new();
    let is_clean = Database::holds_soon(|| {
        said = as_postgres(site, &primary, "psql -h /run/postgresql -c 'vacuum verbose dead' 2>&1")
            .unwrap_or_default();
        said.contains("tuples: 1000 removed")
    });
    ensure!(is_clean, "VACUUM removes no dead rows: {said}");
    println!("VACUUM removes dead rows.");
    Ok(())
}

fn primary(site: &Site) -> anyhow::Result<String> {
    let db = site.database()?;
    ensure!(Database::holds_soon(|| db.redundant_primary().is_some()), "{}", db.logs());
    db.redundant_primary().context("no primary")
}

fn as_postgres(site: &Site, node: &str, script: &str) -> anyhow::Result<String> {
    let quoted = script.replace('\'', r"'\''");
    let command =
        format!("cd /; runuser -u postgres -- env PATH={PROGRAMS}:$PATH sh -ec '{quoted}'");
    site.database()?.run(node, &command)
}
