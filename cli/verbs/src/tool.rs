//! Verbs that delegate to a compatible tool.

use std::process::{Command, Stdio};

use admin_ops::edit::refusal;
use anyhow::Context;
use cib_xml::{Doc, Node};

use crate::cib::as_json;
use crate::options::Options;
use crate::session::Session;
use crate::{print_json, warn};

/// The options that point a tool at this session's CIB.
pub(crate) fn options(session: &Session) -> anyhow::Result<Options> {
    session.must_not_preview()?;
    let (json, force, file) = (session.json, session.force, session.file.clone());
    Ok(Options { json, force, file, ..Options::default() })
}

/// Runs a tool on this session's CIB and propagates its failure.
pub(crate) fn run(session: &Session, name: &str, words: &[&str]) -> anyhow::Result<()> {
    start(&options(session)?, name, words)
}

/// Runs a tool without structured results and returns its output. Its stderr becomes warnings, or the error.
pub(crate) fn output(options: &Options, name: &str, words: &[&str]) -> anyhow::Result<String> {
    let done = command(options, name, words).stdin(Stdio::inherit()).output();
    let done = done.with_context(|| format!("cannot run {name}"))?;
    let said = String::from_utf8_lossy(&done.stderr);
    if !done.status.success() {
        return Err(refusal(done.status.code().unwrap_or(1), said.trim()));
    }
    said.lines().for_each(|line| warn(options.json, line));
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

fn command(options: &Options, name: &str, words: &[&str]) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg(name).args(words).args(options.force.then_some("--force"));
    if let Some(file) = &options.file {
        command.env("CIB_file", file).env_remove("CIB_shadow");
    }
    command
}

/// Runs a tool, which may not need a cluster.
pub(crate) fn start(options: &Options, name: &str, words: &[&str]) -> anyhow::Result<()> {
    let mut command = command(options, name, words);
    let failed = || format!("cannot run {name}");
    let (status, said) = if options.json {
        command.arg("--output-as=xml").stdin(Stdio::inherit()).stderr(Stdio::inherit());
        let done = command.output().with_context(failed)?;
        let text = String::from_utf8_lossy(&done.stdout);
        let doc = Doc::parse(&text).with_context(|| format!("{name} did not print XML"))?;
        if done.status.success() {
            print_json(&as_json(doc.root()));
        }
        let errors = doc.root().descendants().filter(|node| node.name() == "error");
        let said: Vec<&str> = errors.flat_map(Node::all_children).map(Node::text).collect();
        (done.status, said.join("; "))
    } else {
        // The tool prints its own errors.
        (command.status().with_context(failed)?, String::new())
    };
    if status.success() {
        return Ok(());
    }
    let reason = if said.is_empty() { format!("{name} failed") } else { said };
    Err(refusal(status.code().unwrap_or(1), reason))
}
