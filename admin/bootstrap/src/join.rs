//! The messages of the join protocol: the member sends a grant or a refusal, and the new node reports whether it
//! has written its files.

use std::collections::BTreeSet;
use std::path::Path;

use admin_ops::settings::CONF;
use anyhow::{Context, anyhow, bail, ensure};
use membership_conf::{Config, parse_named};

use crate::files;
use crate::host::{self, Host};
use crate::invitation::{Channel, Grant, Token};

/// Bundles `conf` and its key for the node.
pub fn grant(node: &str, conf: String) -> anyhow::Result<Grant> {
    let config = parse_named(CONF, &conf)?;
    let key = files::read_key(Path::new(CONF), &config)?;
    Ok(Grant { name: node.to_owned(), conf: Some(conf), key })
}

/// Sends a new node its files, or the reason for refusal.
pub fn send_grant(guest: &mut Channel, granted: anyhow::Result<Grant>) -> anyhow::Result<()> {
    guest.send(&granted.as_ref().map_err(|error| format!("{error:#}")))?;
    let name = granted?.name;
    let again = "the node may not have received its files; run the command again";
    let written: Result<(), String> = guest.receive().context(again)?;
    if let Err(reason) = written {
        bail!("{name} could not write its files: {reason}\n{again}");
    }
    Ok(())
}

/// Returns the files for a host, if it is one of the missing nodes.
pub fn admit(host: &Host, config: &Config, missing: &BTreeSet<String>) -> anyhow::Result<Grant> {
    let node = host.find_node(config).map(host::name).with_context(|| {
        format!("the name and addresses of host {} match none of the nodes", host.name)
    })?;
    ensure!(missing.contains(node), "node {node} is already a member; is this a different host?");
    let (text, _) = files::read(Path::new(CONF))?;
    grant(node, text)
}

/// Fetches this node's grant from the member in the token, applies it with `install`, and reports the result.
pub fn fetch_grant<T>(
    token: &Token,
    install: impl FnOnce(&Grant) -> anyhow::Result<T>,
) -> anyhow::Result<(Grant, T)> {
    let mut member = Channel::connect(token)?;
    let granted: Result<Grant, String> = member.receive().context(
        "the member did not respond as to a node; a witness uses 'systole witness --join'",
    )?;
    let grant = granted.map_err(|reason| anyhow!("the cluster refused: {reason}"))?;
    let installed = install(&grant);
    member.send(&installed.as_ref().map(drop).map_err(|error| format!("{error:#}")))?;
    Ok((grant, installed?))
}
