//! `systole readiness`: whether each running resource could fail over.

use admin_ops::judge::readiness::{self, Effort, State};
use crm_api::exit;

use crate::session::Session;
use crate::{print_json, watchdog};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Repeat the checks on all nodes first, for example after a repair
    #[arg(long)]
    check: bool,
}

pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    session.ensure_live()?;
    if args.check {
        readiness::recheck(session)?;
    }
    let report = readiness::report(session, Effort::THOROUGH)?;
    if session.json {
        print_json(&report);
    } else {
        for resource in &report.resources {
            outln!("{}: {}", resource.id, resource.summary);
            let lines = resource.node_lines();
            let width = lines.iter().map(|(nodes, _)| nodes.len()).max().unwrap_or(0).min(30);
            lines.iter().for_each(|(nodes, state)| outln!("  {nodes:width$}  {state}"));
        }
        if !report.pending.is_empty() {
            outln!("Checks are still running on {}.", report.pending.join(", "));
        }
        outln!("{}", report.summary());
    }
    watchdog::warn_of_power_loss(session);
    Ok(if report.worst() < State::Unknown { exit::DEGRADED } else { exit::OK })
}
