//! What an operator asks for in a new database, and the choices that were made for it.

use crm_api::secret::Secret;

pub(super) const PORT: u16 = 5432;

/// A database to create.
#[derive(Clone, Debug, Default)]
pub struct New {
    /// Its name.
    pub id: String,
    /// The address of the primary.
    pub address: Option<String>,
    /// The address of a standby.
    pub read_address: Option<String>,
    /// Its nodes. If there are none, it runs on all, including those that are added later.
    pub nodes: Vec<String>,
    /// Lines for `pg_hba.conf`.
    pub hba: Vec<String>,
    /// The data directory of a server to take over.
    pub adopt: Option<String>,
    /// Adopt the server although that empties its unlogged tables.
    pub empties_unlogged_tables: bool,
    /// A shell command that fills `$PGDATA` from a backup.
    pub restore: Option<String>,
    /// The outside primary to follow, as libpq keywords.
    pub follow: Option<String>,
    /// The password for that primary.
    pub follow_password: Option<Secret>,
    /// Further parameters of the agent.
    pub params: Vec<(String, String)>,
    /// Do without fencing, and stop an adopted server despite holds and limits.
    pub force: bool,
    /// Only check, and change nothing.
    pub is_dry_run: bool,
}

/// The choices that were made for a new database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    /// Its port.
    pub port: u16,
    /// The major version of PostgreSQL.
    pub version: u32,
    /// Its first primary.
    pub primary: String,
    /// Its nodes.
    pub nodes: Vec<String>,
    /// What an adoption changes about the servers.
    pub changes: Vec<String>,
    /// Things that the user should know.
    pub warnings: Vec<String>,
}
