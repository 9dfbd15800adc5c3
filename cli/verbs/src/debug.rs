//! `systole resource debug`, which delegates to `crm_resource`.

use std::process::{Command, Stdio};

use admin_ops::ErrorKind;
use admin_ops::shared::edit::refusal;
use admin_ops::state::status::view_of;
use anyhow::Context;
use cib_model::Role;
use cib_xml::{Doc, Node};
use common_text::command;

use crate::cib::as_json;
use crate::print_json;
use crate::session::Session;

/// Refuses to give a resource a role that it already has on another node. `--force` only warns.
pub(crate) fn ensure_not_elsewhere(
    session: &mut Session,
    id: &str,
    role: Role,
) -> anyhow::Result<()> {
    let (view, local) = (view_of(session.cib()?), session.info()?.name);
    let named = view.resources.iter().filter(|rsc| *rsc.id == *id || *rsc.def.id == *id);
    let in_role = named.filter(|rsc| role != Role::Promoted || rsc.role == role);
    let nodes = in_role.flat_map(|rsc| &rsc.nodes).map(|node| &*view.nodes[*node].name);
    let nodes: Vec<&str> = nodes.collect();
    if nodes.is_empty() || nodes.contains(&&*local) {
        return Ok(());
    }
    let state = if role == Role::Promoted { "promoted" } else { "running" };
    let risk = format!(
        "{id} is already {state} on {}, and a second copy can corrupt its data",
        nodes.join(", ")
    );
    if !session.force {
        let remedy = format!(
            "run {} first, or use --force",
            command!("systole resource disable {} --wait", id)
        );
        return Err(ErrorKind::Refused.error(format!("{risk}: {remedy}")));
    }
    session.warn(&risk);
    Ok(())
}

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
