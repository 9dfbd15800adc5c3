//! Obtains Pacemaker's plan for an input by running its `crm_simulate`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use cib_xml::Doc;

const NAME: &str = "crm_simulate";
/// The time limit for one plan, in seconds.
const LIMIT: &str = "120";
/// Exit status of `timeout` on expiry.
const TOO_LONG: i32 = 124;

/// Pacemaker's `crm_simulate`.
pub(crate) fn program() -> anyhow::Result<PathBuf> {
    let in_path = which::which_all_global(NAME).into_iter().flatten();
    let found = in_path.chain([Path::new("/usr/sbin").join(NAME)]).find(|file| is_pacemakers(file));
    found.context(
        "Pacemaker's crm_simulate, which runs its scheduler, is not installed: run this command on a \
         Pacemaker node with pacemaker-cli-utils (Debian) or pacemaker-cli installed",
    )
}

/// Systole has a tool of the same name, which is a link to `systole`.
fn is_pacemakers(file: &Path) -> bool {
    file.canonicalize().is_ok_and(|file| file.file_name().is_some_and(|name| name == NAME))
}

/// Pacemaker's transition graph for an input.
pub(crate) fn graph(program: &Path, input: &str) -> anyhow::Result<Doc> {
    // Owner-only: an input contains passwords.
    let private = Permissions::from_mode(0o700);
    let directory = tempfile::Builder::new().prefix("systole-").permissions(private).tempdir()?;
    let [from, to] = ["input.xml", "graph.xml"].map(|name| directory.path().join(name));
    common_fs::volatile::write(&from, input)
        .with_context(|| format!("cannot write {}", from.display()))?;
    let mut command = Command::new("timeout");
    command.arg(LIMIT).arg(program).args(["--quiet", "--run", "--xml-file"]).arg(&from);
    command.arg("--save-graph").arg(&to).stdin(Stdio::null()).stdout(Stdio::null());
    // crm_simulate creates a shadow copy, by default next to the live CIB.
    command.env("CIB_shadow_dir", directory.path()).env_remove("CIB_shadow");
    let done = common_fs::bounded::output(&mut command).context("cannot run 'timeout'")?;
    ensure!(done.status.code() != Some(TOO_LONG), "{NAME} timed out after {LIMIT} s");
    let said = String::from_utf8_lossy(&done.stderr);
    let last = said.lines().next_back().unwrap_or("no reason given");
    ensure!(done.status.success(), "{NAME} failed ({}): {last}", done.status);
    let graph = fs::read_to_string(&to).with_context(|| format!("{NAME} did not save a graph"))?;
    Doc::parse(&graph).with_context(|| format!("the graph from {NAME} is not valid XML"))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_link_to_systole_is_not_pacemakers_program() {
        let directory = tempfile::tempdir().unwrap();
        let [own, link, theirs] =
            ["systole", NAME, "other"].map(|name| directory.path().join(name));
        fs::write(&own, "").unwrap();
        symlink(&own, &link).unwrap();
        assert!(!is_pacemakers(&link));
        assert!(!is_pacemakers(&theirs.join(NAME)));
        fs::create_dir(&theirs).unwrap();
        fs::write(theirs.join(NAME), "").unwrap();
        assert!(is_pacemakers(&theirs.join(NAME)));
    }
}
