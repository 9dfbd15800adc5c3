//! What the server needs on a host with SELinux.
//!
//! A distribution's `postgres` and `initdb` run in a domain of their own. That may use the files below the home of the
//! server's user and PostgreSQL's usual port, but not what the agent creates elsewhere.

use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fmt, io};

use anyhow::bail;
use common_selinux::{Denial, labels, ports};
use common_text::command;
use tempfile::TempDir;

use crate::config::Place;
use crate::processes::as_root;

const CONFINED_PROGRAMS: [&str; 3] = ["postgres", "initdb", "pg_ctl"];
/// A server that is refused something ends at once, but its other processes may take a moment.
const LAST_MOMENTS: Duration = Duration::from_secs(5);

/// Why one of the server's programs has failed.
#[derive(Debug)]
pub(super) struct Failure {
    /// In the program's own words.
    pub(super) reason: String,
    pub(super) denial: Option<Denial>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.denial {
            Some(denial) => f.write_str(&denial.added_to(&self.reason)),
            None => f.write_str(&self.reason),
        }
    }
}

impl std::error::Error for Failure {}

/// A temporary directory that the server may use like the instance's own. It is not in that one, whose disk may be
/// full, and which a survey must not create.
pub(super) fn scratch_directory(place: &Place, prefix: &str) -> io::Result<TempDir> {
    let directory = tempfile::Builder::new().prefix(prefix).tempdir()?;
    label_for_server(place, directory.path());
    Ok(directory)
}

/// Gives a directory that the agent has just created the label of the instance's own, instead of its parent's.
pub(super) fn label_for_server(place: &Place, directory: &Path) {
    if common_selinux::is_enabled()
        && let Ok(label) = labels::of(&place.home)
    {
        // An unconfined server needs no label, and a confined one fails with a denial that names the directory.
        let _ = labels::set(directory, &label);
    }
}

/// Whether the policy has a domain for the program with this name or path.
pub(super) fn is_confined(program: &str) -> bool {
    CONFINED_PROGRAMS.iter().any(|name| Path::new(program).ends_with(name))
}

/// What one of the server's programs has been denied since `began`.
pub(super) fn denial_since(began: SystemTime) -> Option<Denial> {
    as_root(|| common_selinux::denial_since(began, |denial| is_confined(&denial.program)))
}

/// The same for a program that has run for long, and has just failed.
pub(super) fn recent_denial() -> Option<Denial> {
    denial_since(SystemTime::now().checked_sub(LAST_MOMENTS)?)
}

/// Fails if the policy keeps this server from listening on the port.
pub(super) fn ensure_port_is_allowed(server: &Path, port: u16) -> anyhow::Result<()> {
    if let Some(domain) = ports::forbidden_domain(server, port) {
        bail!(
            "SELinux does not let the server ({domain}) listen on port {port}: run {} there",
            command!("semanage port -a -t postgresql_port_t -p tcp {}", port.to_string())
        );
    }
    Ok(())
}
