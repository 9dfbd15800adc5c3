//! `systole verify`: finds configuration errors and failures that the cluster would not survive.

use admin_base::rules::Installed;
use admin_ops::judge::faults;
use admin_ops::judge::verify::Findings;
use anyhow::ensure;
use crm_api::exit;

use crate::print_json;
use crate::session::Session;

/// Exit status: 1 for an invalid configuration, 190 if some resources do not run, or do not survive each fault.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Simulate failures and show which resources survive; with 2, also simulate losing two nodes at once
    ///
    /// The simulation loses and fences each member, puts each node into standby, and fails each resource
    /// once. It uses the nodes' readiness checks, and estimates recovery times. It also reports on
    /// partitions, failed starts, stops and fences, and node faults combined with resource faults; these do
    /// not affect the exit status. The cluster is not affected. With a CIB file, each node has one vote.
    #[arg(long, value_name = "NODES", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "1", value_parser = clap::value_parser!(u8).range(1..=2))]
    faults: Option<u8>,
}

/// Prints errors and warnings; fails if there are errors.
fn tell(found: &Findings, json: bool) -> anyhow::Result<()> {
    if json {
        print_json(found);
    } else {
        found.errors.iter().for_each(|text| outln!("error: {text}"));
        found.warnings.iter().for_each(|text| outln!("warning: {text}"));
    }
    ensure!(found.valid, "the configuration is not valid; correct the errors above");
    if !json && !found.has_flawed_settings {
        outln!("The configuration is valid.");
    }
    Ok(())
}

pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    let mut found = Findings::of(session, &Installed)?;
    let json = session.json;
    let Some(nodes) = args.faults.filter(|_| found.valid) else {
        return tell(&found, json).map(|()| exit::OK);
    };
    if !json {
        tell(&found, json)?;
    }
    let report = faults::explore(session, nodes > 1, |finding| {
        if !json {
            outln!("{finding}");
        }
    })?;
    let status = if report.is_good() { exit::OK } else { exit::DEGRADED };
    if json {
        found.faults = Some(report);
        tell(&found, json)?;
    } else {
        outln!("{report}");
    }
    Ok(status)
}
