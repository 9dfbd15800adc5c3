//! The wall time of whole tool processes, with a CIB in a file and on a running node.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::times::Times;
use crate::installed::Tool;
use crate::policy::shape::{Shape, State};
use crate::testbed::Testbed;

/// An argument that is replaced by the number of the run, so that each update is a change.
const NUMBER: &str = "$N";

/// The tools that are run, with their arguments.
const COMMANDS: [(&str, &[&str]); 4] = [
    ("cibadmin", &["--query"]),
    ("crm_mon", &["-1"]),
    ("crm_attribute", &["--name", "cluster-name", "--query", "--default", "none"]),
    ("crm_attribute", &["--name", "bench", "--update", NUMBER]),
];

fn command_line(tool: &str, arguments: &[&str]) -> String {
    format!("{tool} {}", arguments.join(" "))
}

fn summarize(name: String, times: Vec<Duration>) -> Times {
    let total = times.iter().sum();
    Times::new(name, times, total)
}

/// Runs each command on a CIB file, alternating with Pacemaker's if `with_baseline`.
pub(super) fn on_files(runs: usize, with_baseline: bool) -> anyhow::Result<Vec<Times>> {
    let directory = tempfile::tempdir()?;
    let [path, copy] = ["cib.xml", "copy.xml"].map(|name| directory.path().join(name));
    let shape =
        Shape { nodes: 3, resources: 30, state: State::Cold, spread: None, independent: false };
    let mut all = Vec::new();
    for (name, arguments) in COMMANDS {
        shape.write(&mut std::fs::File::create(&path)?)?;
        // An older release may refuse a file that a newer one has written.
        std::fs::copy(&path, &copy)?;
        let ours = Tool::ours(name);
        let baseline = if with_baseline { Tool::baseline(name)? } else { None };
        let (mut our_times, mut baseline_times) = (Vec::new(), Vec::new());
        for run in 0..runs {
            our_times.push(once(&ours, arguments, run, &path)?);
            if let Some(baseline) = &baseline {
                baseline_times.push(once(baseline, arguments, run, &copy)?);
            }
        }
        let mut times = summarize(command_line(name, arguments), our_times);
        times.other = baseline.map(|_| summarize(String::new(), baseline_times).quantile(50));
        all.push(times);
    }
    Ok(all)
}

fn once(tool: &Tool, arguments: &[&str], run: usize, cib: &Path) -> anyhow::Result<Duration> {
    let mut command = tool.command();
    command.args(arguments.iter().map(|argument| argument.replace(NUMBER, &run.to_string())));
    command.env("CIB_file", cib).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let began = Instant::now();
    let status = command.status().with_context(|| format!("run {command:?}"))?;
    let took = began.elapsed();
    ensure!(status.success(), "{command:?} failed ({status})");
    Ok(took)
}

/// Runs each command on a node other than the DC. A shell on the host measures the times, so that they
/// exclude entering the host's namespaces.
pub(super) fn on_cluster(testbed: &Testbed, runs: usize) -> anyhow::Result<Vec<Times>> {
    testbed.wait_idle()?;
    let dc = testbed.wait_ready()?;
    let node = testbed.another(&[&dc]);
    let mut all = Vec::new();
    for (name, arguments) in COMMANDS {
        let line = command_line(name, arguments);
        let script = format!(
            "for N in $(seq {runs}); do
                began=${{EPOCHREALTIME/./}}
                {line} >/dev/null || exit
                echo $((${{EPOCHREALTIME/./}} - began))
            done"
        );
        let output = testbed.run(node, &["bash", "-c", &script])?;
        let times = output.lines().map(|micros| micros.parse().map(Duration::from_micros));
        all.push(summarize(line, times.collect::<Result<_, _>>()?));
    }
    Ok(all)
}
