//! Command-line tools of both stacks, for benchmarks that need no cluster.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

use crate::pacemaker::{self, Installation};

/// A tool such as `cibadmin`.
pub(crate) struct Tool {
    name: &'static str,
    program: PathBuf,
    installation: Option<Installation>,
}

impl Tool {
    /// Systole's tool of this name.
    pub(crate) fn ours(name: &'static str) -> Tool {
        Tool { name, program: tests_lab::systole(), installation: None }
    }

    /// Pacemaker's: the one on `PATH`, otherwise the one that is unpacked for the tests.
    pub(crate) fn baseline(name: &'static str) -> anyhow::Result<Option<Tool>> {
        if let Some(program) = other_on_path(name)? {
            return Ok(Some(Tool { name, program, installation: None }));
        }
        if let Err(error) = pacemaker::check_packages() {
            eprintln!("no Pacemaker baseline for {name}: {error}");
            return Ok(None);
        }
        let installation = Installation::new()?;
        let program = installation.program(name);
        Ok(Some(Tool { name, program, installation: Some(installation) }))
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.arg0(self.name).envs(self.installation.iter().flat_map(Installation::env));
        // Pacemaker's `crm_simulate` writes a shadow CIB, by default under `/var/lib/pacemaker`.
        command.env("CIB_shadow_dir", std::env::temp_dir());
        command
    }
}

/// Finds a program of this name on `PATH` that is not Systole's.
fn other_on_path(name: &str) -> anyhow::Result<Option<PathBuf>> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|directory| directory.join(name));
    let Some(found) = found.into_iter().find(|file| file.is_file()) else { return Ok(None) };
    let version = Command::new(&found).arg("--version").output();
    let version = version.with_context(|| format!("run {}", found.display()))?;
    let ours = String::from_utf8_lossy(&version.stdout).contains("Systole");
    Ok((!ours && version.status.success()).then_some(found))
}
