//! `systole web`: runs the web server, which is a separate binary.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, bail};

const PROGRAM: &str = "systole-web";

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// Arguments of systole-web
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

/// Execs the web server, found next to this binary or else in PATH.
pub(crate) fn run(args: Args) -> anyhow::Result<i32> {
    let own = std::env::current_exe().ok().map(|own| own.with_file_name(PROGRAM));
    let program = own.filter(|path| path.is_file()).unwrap_or_else(|| PROGRAM.into());
    let error = Command::new(program).args(args.words).exec();
    if error.kind() == ErrorKind::NotFound {
        bail!("the web server is not installed on this host: install the package {PROGRAM}");
    }
    Err(error).with_context(|| format!("cannot run {PROGRAM}"))
}
