//! CPU time of the status, the health check and dry runs that change one resource, on CIB files of several
//! sizes. The time must grow linearly.
//! The console's previews call the same functions as `node standby`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;

use crate::policy::shape::{Shape, State};
use crate::policy::usage;
use crate::report::Report;
use crate::stack::Stack;

const NODES: usize = 8;
/// The exit status of a dry run that has found a change.
const OUTSTANDING: i32 = 10;
/// The commands that only read, with their exit status. The CIB has a lost node, which is critical.
const REPORTS: [(&str, i32); 2] = [("status", 0), ("health", 2)];
/// The new resource, as text and for crmsh.
const ENTRY: &str = "primitive new ocf:systole:dummy\n";

/// The name of each figure, and its command line.
const COMMANDS: [(&str, &str); 6] = [
    ("resource create", "resource create new ocf:systole:dummy"),
    ("config add", "config add primitive new ocf:systole:dummy"),
    ("apply XML", "apply new.xml"),
    ("apply text", "apply new.txt"),
    ("import", "import new.crm"),
    ("node standby", "node standby node1"),
];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The numbers of resources
    #[arg(long, value_delimiter = ',', default_value = "500,1000,2000,4000")]
    resources: Vec<usize>,
    /// Number of runs per measurement; the median is reported
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut report = Report::default();
    for &resources in &args.resources {
        let directory = tempfile::tempdir()?;
        write_files(directory.path(), resources)?;
        let reports = REPORTS.map(|(words, status)| (words, words.to_owned(), status));
        let previews =
            COMMANDS.map(|(name, words)| (name, format!("{words} --dry-run"), OUTSTANDING));

        for (name, words, status) in reports.into_iter().chain(previews) {
            let mut command = systole(directory.path(), &words);
            // A command that fails would look fast.
            let first = command.output()?;
            let reason = String::from_utf8_lossy(&first.stderr);
            ensure!(
                first.status.code() == Some(status),
                "systole {words}: {}: {reason}",
                first.status
            );
            for _ in 0..args.runs {
                let name = format!("{name}, {resources} resources");
                report.add_time(Stack::Systole, &name, usage::of(&mut command)?.cpu);
            }
        }
    }
    report.print(args.json);
    Ok(())
}

fn systole(directory: &Path, words: &str) -> Command {
    let mut command = Command::new(tests_lab::systole());
    command.args(words.split(' ')).args(["--file", "cib.xml"]).current_dir(directory);
    command
}

/// Writes the CIB, with the history of each resource on each node, and the files with one more resource.
fn write_files(directory: &Path, resources: usize) -> anyhow::Result<()> {
    let shape =
        Shape { nodes: NODES, resources, state: State::NodeLost, spread: None, independent: false };
    let mut cib = Vec::new();
    shape.write(&mut cib)?;
    let cib = String::from_utf8(cib)?;
    fs::write(directory.join("cib.xml"), &cib)?;
    let new =
        "<primitive id=\"new\" class=\"ocf\" provider=\"systole\" type=\"dummy\"/></resources>";
    fs::write(directory.join("new.xml"), cib.replacen("</resources>", new, 1))?;
    let shown = systole(directory, "config show").output()?;
    ensure!(shown.status.success(), "{}", String::from_utf8_lossy(&shown.stderr));
    fs::write(directory.join("new.txt"), [&shown.stdout, ENTRY.as_bytes()].concat())?;
    Ok(fs::write(directory.join("new.crm"), ENTRY)?)
}
