//! Runs the host's programs.

use std::process::Command;
use std::time::Duration;

use admin_base::child::{self, ChildOutput};
use anyhow::{Context, bail};

/// Timeout for queries and changes of the CIB.
const SHORT: Duration = Duration::from_secs(120);
/// Timeout for installing packages, and for stopping and starting daemons.
pub(super) const LONG: Duration = Duration::from_secs(1800);

/// A command with untranslated output that addresses the live cluster.
pub(super) fn command(program: &str, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(args).env("LC_ALL", "C").env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    command.env_remove("CIB_file").env_remove("CIB_shadow").env_remove("CIB_port");
    command
}

pub(super) fn run(program: &str, args: &[&str]) -> anyhow::Result<String> {
    output(&mut command(program, args), "")
}

pub(super) fn output(command: &mut Command, input: &str) -> anyhow::Result<String> {
    let done = attempt(command, input, SHORT)?;
    checked(command, done)
}

pub(super) fn slow(command: &mut Command) -> anyhow::Result<String> {
    let done = attempt(command, "", LONG)?;
    checked(command, done)
}

/// Accepts any exit status.
pub(super) fn attempt(
    command: &mut Command,
    input: &str,
    timeout: Duration,
) -> anyhow::Result<ChildOutput> {
    let done = child::run(command, input, Some(timeout));
    done.with_context(|| format!("cannot run {}", command.get_program().display()))
}

pub(super) fn checked(command: &Command, done: ChildOutput) -> anyhow::Result<String> {
    let name = command.get_program().display();
    match done.status {
        Some(status) if status.success() => Ok(done.stdout),
        Some(status) => bail!("{name} failed ({status}): {}", done.stderr.trim()),
        None => bail!("{name} timed out"),
    }
}
