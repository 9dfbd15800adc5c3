//! `systole support-bundle`: collects diagnostic data.

use anyhow::Context;
use cli_tools::COLLECTED;

use crate::options::Options;
use crate::{print_done, tool};

const TOOL: &str = "crm_report";

/// Collects configuration, status and logs in one archive, without passwords. Other nodes are reached over
/// ssh.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Archive name without extension; `-` for standard output
    file: Option<String>,
    /// Start of the period to collect (default: 12 hours ago)
    #[arg(long)]
    from: Option<String>,
    /// End of the period to collect (default: now)
    #[arg(long)]
    to: Option<String>,
    /// Collect from this node only
    #[arg(long)]
    here: bool,
}

impl Args {
    /// Whether the archive goes to standard output.
    pub(crate) fn prints(&self) -> bool {
        self.file.as_deref() == Some("-")
    }
}

/// Must work while the daemon is down.
pub(crate) fn run(options: &Options, args: &Args) -> anyhow::Result<()> {
    let mut words = Vec::new();
    for (option, value) in [("--from", &args.from), ("--to", &args.to), ("--dest", &args.file)] {
        words.extend(value.iter().flat_map(|value| [option, value]));
    }
    words.extend(args.here.then_some("--single-node"));
    if !options.json {
        return tool::start(options, TOOL, &words);
    }
    let printed = tool::output(options, TOOL, &words)?;
    let file = printed
        .trim_end()
        .strip_prefix(COLLECTED)
        .context("unexpected response from the daemon")?;
    print_done(options.json, "created", &[file], &printed);
    Ok(())
}
