//! `systole support-bundle`: collects diagnostic data.

use admin_base::report::{self, Options};

use crate::{print_done, print_tool_warning, tool_error};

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
pub(crate) fn run(args: &Args, json: bool) -> anyhow::Result<()> {
    let options = Options {
        from: args.from.as_deref(),
        to: args.to.as_deref(),
        nodes: args.here.then(Vec::new),
        destination: args.file.as_deref(),
        ..Options::default()
    };
    let created = report::create(&options, &mut |text| print_tool_warning(json, text));
    if let Some(path) = created.map_err(|error| tool_error("crm_report", &error, json))? {
        print_done(json, "created", &[&path.to_string_lossy()], &report::summary(&path));
    }
    Ok(())
}
