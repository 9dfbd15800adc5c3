//! `systole stonith drill`: fences a node as a planned test, and tracks overdue drills.

use std::io::IsTerminal;
use std::time::Duration;

use admin_base::dates::Date;
use admin_ops::fence::drill;
use anyhow::{bail, ensure};
use common_text::command;
use crm_api::exit;

use crate::apply::prompt_yes_no;
use crate::print_list;
use crate::session::Session;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The node to fence (default: show each node's last drill and whether it is overdue)
    node: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, requires = "node")]
    yes: bool,
    /// Number of days after which a drill is overdue
    #[arg(long, value_name = "DAYS", default_value_t = drill::EVERY_DAYS)]
    every: u32,
    /// Timeout in seconds for the node to hand over its resources, and to rejoin
    #[arg(long, value_name = "SECONDS", default_value_t = drill::DEFAULT_TIMEOUT.as_secs())]
    wait: u64,
}

/// Runs a drill, or lists the latest ones. The exit status indicates whether one is overdue.
pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    if let Some(node) = &args.node {
        session.must_not_preview()?;
        return execute(session, node, args).map(|()| exit::OK);
    }
    let all = drill::last(&session.cib()?, args.every);
    print_list(session.json, &all, |last| {
        let at = last.at_s.map_or_else(String::new, |at_s| Date::local(at_s).text(true) + " ");
        let result = last.result.as_deref().unwrap_or("never");
        let node = &last.node;
        let due = if last.overdue {
            format!(" - overdue: {}", command!("systole stonith drill {}", node).bare())
        } else {
            String::new()
        };
        format!("{node:<20} {at}{result}{due}")
    });
    Ok(if all.iter().any(|last| last.overdue) { exit::DEGRADED } else { exit::OK })
}

fn execute(session: &mut Session, node: &str, args: &Args) -> anyhow::Result<()> {
    drill::check(session, node)?;
    if !args.yes && !is_confirmed(session, node, "fencing")? {
        bail!("nothing was changed");
    }
    confirmed(session, node, Duration::from_secs(args.wait))?;
    crate::pair::offer_margin(session, false)
}

/// Runs a drill that the user has confirmed.
pub(crate) fn confirmed(
    session: &mut Session,
    node: &str,
    max_wait: Duration,
) -> anyhow::Result<()> {
    let json = session.json;
    let consent = session.consent(Duration::ZERO);
    let passed =
        drill::execute(session, node, max_wait, consent, |text| progress!(json, "{text}"))?;
    print_passed(json, node, "fenced", passed);
    Ok(())
}

pub(crate) fn of_watchdog(
    session: &mut Session,
    node: &str,
    is_agreed: bool,
    max_wait: Duration,
) -> anyhow::Result<()> {
    session.must_not_preview()?;
    drill::check_watchdog(session, node)?;
    ensure!(is_agreed || is_confirmed(session, node, "its watchdog")?, "nothing was changed");

    let json = session.json;
    let consent = session.consent(Duration::ZERO);
    let passed =
        drill::expire_watchdog(session, node, max_wait, consent, |text| progress!(json, "{text}"))?;
    print_passed(json, node, "reset by its watchdog", passed);
    Ok(())
}

fn print_passed(json: bool, node: &str, how: &str, passed: drill::DrillTimings) {
    let (fenced, back) = (passed.fenced.as_secs_f64(), passed.back.as_secs_f64());
    if json {
        let result = serde_json::json!({
            "node": node, "passed": true, "fenced_after_s": fenced, "back_after_s": back
        });
        outln!("{result}");
    } else {
        outln!(
            "The drill passed: {node} was {how} after {fenced:.1} s and rejoined {back:.1} s later"
        );
    }
}

fn is_confirmed(session: &Session, node: &str, means: &str) -> anyhow::Result<bool> {
    ensure!(
        !session.json && std::io::stdin().is_terminal(),
        "not a terminal: use --yes to fence {node} without confirmation"
    );
    prompt_yes_no(&format!("Move all resources off {node} and restart it by {means}?"))
}
