//! Runs the tools of DRBD, LVM and the file systems. The executor's timeout ends them along with the agent.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const DIRECTORIES: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The end of a program's error output that is quoted, in characters.
const QUOTED_MAX: usize = 400;

pub(crate) fn find(program: &str) -> Option<PathBuf> {
    which::which(program).or_else(|_| which::which_in(program, Some(DIRECTORIES), "/")).ok()
}

/// Returns the standard output.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<String, String> {
    run_in(Path::new("/"), program, arguments)
}

pub(crate) fn run_in(
    directory: &Path,
    program: &str,
    arguments: &[&str],
) -> Result<String, String> {
    let path = find(program).ok_or_else(|| format!("{program} is not installed"))?;
    let mut command = Command::new(path);
    command.args(arguments).current_dir(directory).stdin(Stdio::null());
    command.env("LC_ALL", "C").env("LVM_SUPPRESS_FD_WARNINGS", "1");

    let output = common_fs::bounded::output(&mut command)
        .map_err(|error| format!("cannot run {program}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }

    // When a command fails, drbdadm repeats its arguments.
    let errors = String::from_utf8_lossy(&output.stderr);
    let lines = errors.lines().filter(|line| !line.contains("shared-secret"));
    let text = Vec::from_iter(lines.flat_map(str::split_whitespace)).join(" ");
    let quoted: String =
        text.chars().skip(text.chars().count().saturating_sub(QUOTED_MAX)).collect();
    Err(format!("'{program} {}' failed ({}): {quoted}", arguments.join(" "), output.status))
}
