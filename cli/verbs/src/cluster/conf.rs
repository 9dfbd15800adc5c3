//! Shows and changes `corosync.conf`, in a file or in the running cluster.

use std::path::Path;

use admin_bootstrap::files::{key_of, read, write};
use admin_ops::shared::corosync_conf::CONF;
use anyhow::bail;
use common_text::command;
use crm_api::{Request, Response};
use membership_conf::{Config, Node, parse_named};
use serde::Serialize;

use crate::print_json;
use crate::session::Session;

/// Reloads corosync.conf in the running cluster. With `text` or `new_key`, all members replace their file.
/// Lists offline nodes other than `newcomer`, because they need the new files.
pub(super) fn reload(
    session: &mut Session,
    text: Option<String>,
    new_key: bool,
    newcomer: &str,
) -> anyhow::Result<()> {
    let Response::Reloaded(changes) = session.ask(Request::Reload { text, new_key })? else {
        bail!("unexpected response from the daemon");
    };
    // A mistyped key would otherwise look like a change that has taken effect.
    if !changes.is_empty()
        && let Ok((_, config)) = read(Path::new(CONF))
    {
        for warning in &config.warnings {
            errln!("warning: {warning}");
        }
    }

    if session.json {
        print_json(&serde_json::json!({ "changes": changes }));
        return Ok(());
    }
    match changes.is_empty() {
        true => outln!("All members have loaded corosync.conf; nothing has changed."),
        false => outln!("All members have loaded corosync.conf:"),
    }
    changes.iter().for_each(|change| outln!("  {change}"));
    let absent = session.info()?.nodes.into_iter().filter(|(_, _, member)| !member);
    for (_, name, _) in absent.filter(|node| !changes.is_empty() && node.1 != newcomer) {
        outln!(
            "{name} is not a member. Update its files before starting it: copy them, or run {}.",
            command!("systole cluster node add {} ADDRESS", name)
        );
    }
    Ok(())
}

/// Applies an edit to the file of every member.
pub(super) fn change_cluster(
    session: &mut Session,
    edit: impl FnOnce(&str, &Config) -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    let (text, config) = read(Path::new(CONF))?;
    reload(session, Some(edit(&text, &config)?), false, "")
}

pub(super) fn sync(file: &Path, json: bool) -> anyhow::Result<()> {
    let (_, config) = read(file)?;
    match json {
        true => print_json(&copy_commands(file, &config)),
        false => print_copy_advice(file, &config),
    }
    bail!("nothing was copied: Systole does not log in to other nodes; run the commands above")
}

pub(super) fn print_copy_advice(file: &Path, config: &Config) {
    outln!("Copy the files to every node:");
    copy_commands(file, config).iter().for_each(|command| outln!("  {command}"));
}

fn copy_commands(file: &Path, config: &Config) -> Vec<String> {
    let key = config.totem.encrypted.then(|| key_of(file, config).display().to_string());
    let directory = file.parent().unwrap_or(Path::new("/")).display();
    let command = |node: &Node| {
        let address = node.addresses.values().next().map(String::as_str);
        let to = node.name.as_deref().or(address).unwrap_or_default();
        let copy = command!("scp -p {}", file.display()).with(key.clone());
        copy.with([format!("{to}:{directory}/")]).bare()
    };
    config.nodes.iter().map(command).collect()
}

pub(super) fn change_file(
    file: &Path,
    json: bool,
    edit: impl FnOnce(&str, &Config) -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    let (text, config) = read(file)?;
    let text = edit(&text, &config)?;
    let new = parse_named(&file.display().to_string(), &text)?;
    write(file, common_fs::encode_for(file, &text))?;
    if json {
        // Compute the changes as seen by a remaining node. None of these edits requires a restart.
        let me = new.nodes.first().map(|node| node.id).unwrap_or_default();
        let changes = membership_conf::changes(&config, &new, me).unwrap_or_default();
        let changes: Vec<String> = changes.iter().map(ToString::to_string).collect();
        print_json(&serde_json::json!({ "changes": changes }));
        return Ok(());
    }
    outln!("Changed {}.", file.display());
    print_copy_advice(file, &new);
    outln!(
        "Once all nodes have the file, load it into the running cluster, on one node:\n  systole \
         cluster reload"
    );
    Ok(())
}

#[derive(Serialize)]
struct ConfigOutput {
    cluster: String,
    transport: String,
    encrypted: bool,
    token_ms: u128,
    expected_votes: u32,
    two_node: bool,
    wait_for_all: bool,
    nodes: Vec<NodeOutput>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct NodeOutput {
    id: u32,
    name: Option<String>,
    addresses: Vec<String>,
    votes: u32,
}

pub(super) fn show(file: &Path, json: bool) -> anyhow::Result<()> {
    let (_, config) = read(file)?;
    let nodes = config.nodes.iter().map(|node| NodeOutput {
        id: node.id.0,
        name: node.name.clone(),
        addresses: node.addresses.values().cloned().collect(),
        votes: node.votes,
    });
    let shown = ConfigOutput {
        cluster: config.totem.cluster_name.clone(),
        transport: format!("{:?}", config.totem.transport).to_lowercase(),
        encrypted: config.totem.encrypted,
        token_ms: config.totem.token.as_millis(),
        expected_votes: config.expected_votes(),
        two_node: config.quorum.two_node,
        wait_for_all: config.quorum.wait_for_all,
        nodes: nodes.collect(),
        warnings: config.warnings.iter().map(ToString::to_string).collect(),
    };
    if json {
        print_json(&shown);
        return Ok(());
    }
    let encrypted = if shown.encrypted { "encrypted" } else { "NOT encrypted" };
    outln!("Cluster {}, {}, {encrypted}", shown.cluster, shown.transport);
    outln!("Token timeout {} ms, {} votes expected", shown.token_ms, shown.expected_votes);
    let options = [("two_node", shown.two_node), ("wait_for_all", shown.wait_for_all)];
    for (option, _) in options.iter().filter(|(_, on)| *on) {
        outln!("{option} is enabled");
    }
    for node in &shown.nodes {
        let name = node.name.as_deref().unwrap_or("(no name)");
        outln!("  {:>3} {name:<20} {}", node.id, node.addresses.join(", "));
    }
    shown.warnings.iter().for_each(|warning| outln!("warning: {warning}"));
    Ok(())
}

pub(super) fn validate(file: &Path, json: bool) -> anyhow::Result<()> {
    let (_, config) = read(file)?;
    let warnings: Vec<String> = config.warnings.iter().map(ToString::to_string).collect();
    if json {
        print_json(&serde_json::json!({ "valid": true, "warnings": warnings }));
        return Ok(());
    }
    warnings.iter().for_each(|warning| outln!("warning: {warning}"));
    outln!("{} is valid: {} nodes", file.display(), config.nodes.len());
    Ok(())
}
