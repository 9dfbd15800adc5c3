//! `systole stonith audit`: whether every node can be fenced, according to the configuration.

use std::path::{Path, PathBuf};

use admin_ops::fence::audit::{Entry, Severity, audit, read_conf};
use admin_ops::shared::corosync_conf::CONF;

use crate::print_json;
use crate::session::Session;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The cluster's corosync.conf (default: the local one, unless --file is used)
    #[arg(long)]
    conf: Option<PathBuf>,
}

/// Prints the findings. Exit status: 0 for none, 1 if a node cannot be fenced, 190 for warnings only.
pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    let own = Some(Path::new(CONF)).filter(|_| session.is_live());
    let conf = args.conf.as_deref().or(own).map(read_conf).transpose()?;
    let found = audit(session, conf.as_ref())?;
    match session.json {
        true => print_json(&found),
        false => out!("{}", text(&found, conf.is_some())),
    }
    Ok(Severity::exit_status(found.iter().map(|entry| entry.severity)))
}

fn text(found: &[Entry], has_conf: bool) -> String {
    let mut out = String::new();
    for Entry { severity, what, why, remedy } in found {
        let severity = severity.label();
        out += &format!("{severity}: {what}\n  Why: {why}.\n  Remedy: {remedy}.\n");
    }
    if found.is_empty() {
        out +=
            "Every node can be fenced by every other one, and no single failure prevents that.\n";
    }
    if !has_conf {
        out += "The node addresses are unknown: specify the cluster's corosync.conf with --conf.\n";
    }
    out
}
