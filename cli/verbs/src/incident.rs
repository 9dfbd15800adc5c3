//! `systole incident`: failures, their causes and the recovery.

use admin_ops::records::incident::{self, Incident};
use admin_ops::time;
use clap::Subcommand;
use common_text::command;
use common_text::format::duration;

use crate::session::Session;
use crate::{print_json, print_list};

const NONE: &str = "No incidents have been recorded.";

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Option<Verb>,
}

#[derive(Subcommand)]
enum Verb {
    /// List the incidents, newest last
    List {
        /// Number of most recent incidents to show
        #[arg(long, default_value_t = 50)]
        limit: usize,
    },
    /// Show one incident in full, with its timeline
    Show {
        /// Id of the incident
        #[arg(value_name = "ID")]
        incident: String,
    },
}

pub(crate) fn run(session: &mut Session, args: Args) -> anyhow::Result<()> {
    let json = session.json;
    let (found, is_full) = match args.verb {
        None => (incident::list(session)?.pop(), false),
        Some(Verb::Show { incident }) => (Some(incident::find(session, &incident)?), true),
        Some(Verb::List { limit }) => {
            let all = incident::list(session)?;
            if all.is_empty() && !json {
                outln!("{NONE}");
            }
            print_list(json, &all[all.len().saturating_sub(limit)..], |it| {
                let summary = format!("{}{}", it.summary, drill_mark(it));
                format!("{}  {:<17}  {:<8}  {summary}", time(it.at_ms), it.id, it.state.name())
            });
            return Ok(());
        }
    };
    match found {
        _ if json => print_json(&found),
        Some(incident) => print(&incident, is_full),
        None => outln!("{NONE}"),
    }
    Ok(())
}

pub(crate) fn drill_mark(incident: &Incident) -> &'static str {
    if incident.is_drill { " [drill]" } else { "" }
}

/// Unless `is_full`, the lists are shortened to fit on one screen.
fn print(incident: &Incident, is_full: bool) {
    let max = |short| if is_full { usize::MAX } else { short };
    outln!("Incident {} ({}){}", incident.id, incident.state.name(), drill_mark(incident));
    outln!("{} {}.\n", time(incident.at_ms), incident.summary);
    outln!("Cause: {}.\n  {}", incident.cause.text, incident.cause.evidence);
    for proof in incident.proofs.iter().take(max(3)) {
        outln!("Fencing: {proof}.");
    }
    if let Some(downtime) = incident.downtime() {
        let phases =
            incident.phases.iter().map(|it| format!("{} {}", it.name, duration(it.duration_ms)));
        outln!("Downtime: {downtime} ({})", phases.collect::<Vec<_>>().join(", "));
    }
    for target in incident.targets.iter().take(max(3)) {
        outln!("{}", target.sentence());
    }
    let rows: Vec<_> =
        incident.resources.iter().map(|it| [it.name(), it.movement(), it.downtime()]).collect();
    let [first, second] =
        [0, 1].map(|ix| rows.iter().map(|row| row[ix].chars().count()).max().unwrap_or(0));
    let row = |[name, movement, downtime]: &[String; 3]| {
        format!("{name:first$}  {movement:second$}  {downtime}")
    };
    section("Resources", &rows.iter().map(row).collect::<Vec<_>>(), max(5));
    section("Still down or not redundant", &incident.remaining, max(3));
    if is_full {
        let step = |step: &incident::Step| {
            format!("{}  {:>8}  {}", time(step.at_ms), incident.offset(step), step.text)
        };
        section("Timeline", &incident.timeline.iter().map(step).collect::<Vec<_>>(), usize::MAX);
    }
    for log in incident.logs.iter().take(max(1)) {
        section(
            &format!("Last log lines of {}", log.source()),
            &log.most_telling(max(5)),
            usize::MAX,
        );
    }
    if !is_full {
        outln!("Details: {}", command!("systole incident show {}", incident.id).bare());
    } else if !incident.transitions.is_empty() {
        outln!("Transitions (see 'systole history show'): {}", incident.transitions.join(", "));
    }
}

fn section(title: &str, lines: &[String], max: usize) {
    match lines.len() {
        0 => {}
        count if count > max => outln!("{title} ({max} of {count}):"),
        _ => outln!("{title}:"),
    }
    lines.iter().take(max).for_each(|line| outln!("  {line}"));
}
