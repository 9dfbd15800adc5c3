//! `systole resource logs` and `systole app logs`.

use std::time::Duration;

use admin_ops::records::logs::{self, Line, Logs};
use admin_ops::time;
use crm_api::LogSelection;

use crate::session::Session;
use crate::{print_json, warn};

const FOLLOW_EVERY: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Resource name; a group, clone or bundle includes its members
    id: String,
    #[command(flatten)]
    selection: Selection,
}

#[derive(clap::Args)]
pub(crate) struct Selection {
    /// Only the lines from this node
    #[arg(long)]
    pub(crate) node: Option<String>,
    /// Number of lines, at most 1000
    #[arg(long, short = 'n', visible_alias = "tail", default_value_t = logs::LINES)]
    lines: u32,
    /// Keep printing new lines; with --json, one object per line
    #[arg(long)]
    follow: bool,
}

pub(super) fn run(session: &mut Session, args: &Args) -> anyhow::Result<()> {
    let node = args.selection.node.as_deref();
    args.selection.print(session, &|session, count| logs::of(session, &args.id, node, count))
}

/// Reads a number of lines.
type Read<'a> = &'a dyn Fn(&mut Session, u32) -> anyhow::Result<Logs>;

impl Selection {
    pub(crate) fn print(&self, session: &mut Session, read: Read<'_>) -> anyhow::Result<()> {
        let logs = read(session, self.lines)?;
        if self.follow {
            return follow(session, logs.lines.len(), read);
        }
        if session.json {
            print_json(&logs);
            return Ok(());
        }

        if let Some(saved) = &logs.last_failure {
            outln!("Last failure: {} at {}", saved.source(), time(saved.at_ms));
            for line in &saved.lines {
                outln!("  {line}");
            }
            outln!("\nRecent lines:");
        }
        for line in &logs.lines {
            print_line(false, line);
        }
        if logs.lines.is_empty() {
            outln!("There are no recent log lines of {}.", logs.resource);
        }
        for reason in &logs.missing {
            warn(false, reason);
        }
        Ok(())
    }
}

fn print_line(json: bool, line: &Line) {
    if json {
        outln!("{}", serde_json::json!(line));
    } else {
        outln!("{} {} {}", time(line.at_ms), line.node, line.text);
    }
}

/// Prints the last `first_count` lines, and then the new ones until the output is closed.
fn follow(session: &mut Session, first_count: usize, read: Read<'_>) -> anyhow::Result<()> {
    let mut logs = read(session, LogSelection::LINES_MAX)?;
    let mut printed = Printed::default();
    let mut new = printed.take_new(&logs.lines);
    new.drain(..new.len().saturating_sub(first_count));
    let mut reported: Vec<String> = Vec::new();

    while !admin_base::print::stdout_is_closed() {
        for line in &new {
            print_line(session.json, line);
        }
        for reason in logs.missing.iter().filter(|reason| !reported.contains(reason)) {
            warn(session.json, reason);
        }
        reported = logs.missing;

        std::thread::sleep(FOLLOW_EVERY);
        logs = read(session, LogSelection::LINES_MAX)?;
        new = printed.take_new(&logs.lines);
        if new.len() >= LogSelection::LINES_MAX as usize {
            warn(
                session.json,
                "lines were written faster than they can be read, so some are missing",
            );
        }
    }
    Ok(())
}

/// For each node: the time of its latest line, and how many lines had that time. The nodes' clocks may differ.
#[derive(Default)]
struct Printed(std::collections::BTreeMap<String, (u64, usize)>);

impl Printed {
    fn take_new(&mut self, lines: &[Line]) -> Vec<Line> {
        let mut known = self.0.clone();
        let mut new = Vec::new();

        for line in lines {
            let (known_ms, repeats_left) = known.entry(line.node.clone()).or_default();
            if line.at_ms < *known_ms {
                continue;
            }
            if line.at_ms == *known_ms && *repeats_left > 0 {
                *repeats_left -= 1;
                continue;
            }

            let latest = self.0.entry(line.node.clone()).or_default();
            *latest = (line.at_ms, if latest.0 == line.at_ms { latest.1 + 1 } else { 1 });
            new.push(line.clone());
        }
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_followed_once_even_if_it_repeats() {
        let line = |node: &str, at_ms| Line {
            at_ms,
            node: node.to_owned(),
            level: String::new(),
            text: "x".to_owned(),
        };
        let mut printed = Printed::default();

        assert_eq!(printed.take_new(&[line("a", 1), line("a", 5)]).len(), 2);
        let later = [line("a", 1), line("b", 2), line("a", 5), line("a", 5), line("a", 6)];
        assert_eq!(printed.take_new(&later), [line("b", 2), line("a", 5), line("a", 6)]);
        assert_eq!(printed.take_new(&later), []);
    }
}
