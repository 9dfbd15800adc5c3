//! Damage to the stored data of one host, which is held before it starts its daemon.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use anyhow::Context;
use tests_lab::Database;

use crate::random::Random;

const STATE: &str = "/var/lib/pacemaker";
const DATA: &str = "/var/lib/postgresql";
/// The directories that are separate file systems.
pub(super) const DISKS: [&str; 3] = ["/etc/corosync", STATE, DATA];

#[derive(Clone, Copy, Debug)]
pub(super) enum Damage {
    Wipe(&'static [&'static str]),
    /// These directories return to the host's snapshot.
    Revert(&'static [&'static str]),
    /// A bit flips in this file of the state directory.
    Flip(&'static str),
    /// A bit flips in WAL that precedes acknowledged commits.
    FlipWal,
}

pub(super) const DAMAGES: [Damage; 12] = [
    Damage::Wipe(&[STATE]),
    Damage::Wipe(&[DATA]),
    Damage::Wipe(&[STATE, DATA]),
    Damage::Revert(&[STATE]),
    Damage::Revert(&[DATA]),
    Damage::Revert(&[STATE, DATA]),
    Damage::Flip("cib/cib.xml"),
    Damage::Flip("cib/cib.journal"),
    Damage::Flip("ring/ring-state"),
    Damage::Flip("lrm/secrets/holder/passwd"),
    Damage::FlipWal,
    Damage::FlipWal,
];

/// A byte in a WAL file.
pub(super) struct WalPlace {
    file: String,
    offset: u64,
}

impl WalPlace {
    /// The header of the primary's next record. Returns once later commits are acknowledged.
    pub(super) fn next(db: &Database, primary: &str) -> anyhow::Result<WalPlace> {
        let place = db.sql(
            primary,
            "select * from pg_walfile_name_offset(pg_current_wal_insert_lsn() + 5)",
        )?;
        let (name, offset) = place.split_once('|').context("two columns")?;
        db.wait_for_writes();
        Ok(WalPlace {
            file: format!("{}/data/pg_wal/{name}", Database::HOME),
            offset: offset.parse()?,
        })
    }
}

impl Damage {
    pub(super) fn apply(
        self,
        db: &Database,
        node: &str,
        wal: &WalPlace,
        random: &mut Random,
    ) -> anyhow::Result<()> {
        match self {
            Damage::Wipe(directories) | Damage::Revert(directories) => {
                let directories = directories.join(" ");
                db.run(node, &format!("find {directories} -mindepth 1 -delete"))?;
                if matches!(self, Damage::Revert(_)) {
                    db.run(
                        node,
                        &format!("tar -xPf {} {directories}", snapshot(db, node)?.display()),
                    )?;
                }
            }
            Damage::Flip(file) => {
                flip(db, node, &format!("{STATE}/{file}"), random.below_u64(u64::MAX))?
            }
            Damage::FlipWal => flip(db, node, &wal.file, wal.offset)?,
        }
        db.run(node, &format!("sync --file-system {STATE} {DATA}")).map(drop)
    }
}

/// The offset wraps around at the end of the file. An empty file gets one wrong byte.
fn flip(db: &Database, node: &str, path: &str, offset: u64) -> anyhow::Result<()> {
    let path = format!("{}{path}", db.root(node)?.display());
    let file = File::options().read(true).write(true).open(&path).context(path)?;
    let offset = offset % file.metadata()?.len().max(1);

    let mut byte = [0];
    file.read_at(&mut byte, offset)?;
    Ok(file.write_all_at(&[byte[0] ^ 1], offset)?)
}

pub(super) fn snapshot(db: &Database, node: &str) -> anyhow::Result<PathBuf> {
    Ok(db.directory(node)?.join("snapshot.tar"))
}

pub(super) fn take_snapshot(db: &Database, node: &str) -> anyhow::Result<()> {
    db.run(node, &format!("tar -cPf {} {STATE} {DATA}", snapshot(db, node)?.display())).map(drop)
}
