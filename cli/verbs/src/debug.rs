//! `systole resource debug`, which delegates to `crm_resource`.

use std::process::{Command, Stdio};

use admin_ops::edit::refusal;
use anyhow::Context;
use cib_xml::{Doc, Node};

use crate::cib::as_json;
use crate::print_json;
use crate::session::Session;

/// Runs a resource's agent on this node; `option` selects the action, such as `--force-start`.
pub(crate) fn run(session: &Session, option: &str, id: &str) -> anyhow::Result<()> {
    session.must_not_preview()?;
    let mut command = Command::new("/proc/self/exe");
    command.args(["crm_resource", option, "--resource", id]);
    command.args(session.force.then_some("--force"));
    if let Some(file) = &session.file {
        command.env("CIB_file", file).env_remove("CIB_shadow");
    }
    let (status, errors) = if session.json {
        command.arg("--output-as=xml").stdin(Stdio::inherit()).stderr(Stdio::inherit());
        let done = command.output().context("cannot run crm_resource")?;
        let text = String::from_utf8_lossy(&done.stdout);
        let doc = Doc::parse(&text).context("crm_resource did not print XML")?;
        if done.status.success() {
            print_json(&as_json(doc.root()));
        }
        let errors = doc.root().descendants().filter(|node| node.name() == "error");
        let errors: Vec<&str> = errors.flat_map(Node::all_children).map(Node::text).collect();
        (done.status, errors.join("; "))
    } else {
        // The tool prints its own errors.
        (command.status().context("cannot run crm_resource")?, String::new())
    };
    if status.success() {
        return Ok(());
    }
    let reason = if errors.is_empty() { "crm_resource failed" } else { &errors };
    Err(refusal(status.code().unwrap_or(1), reason))
}
