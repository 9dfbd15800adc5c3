//! The messages of the join protocol: the member sends a grant or a refusal, and the new node reports whether it
//! has written its files.

use std::collections::BTreeSet;
use std::path::Path;

use admin_ops::shared::corosync_conf::CONF;
use admin_ops::writing::trial::probes::Probe;
use anyhow::{Context, anyhow, ensure};
use membership_conf::{Config, parse_named};
use serde::{Deserialize, Serialize};

use crate::host::{self, Host};
use crate::invitation::{Channel, Grant, Token};
use crate::{files, links};

/// Bundles `conf` and its key for the node.
pub fn grant(node: &str, conf: String) -> anyhow::Result<Grant> {
    let config = parse_named(CONF, &conf)?;
    let key = files::read_key(Path::new(CONF), &config)?;
    Ok(Grant { name: node.to_owned(), conf: Some(conf), key })
}

/// Sends a new node its files, or the reason for refusal. The node runs the `probes` of the cluster's resources first.
pub fn send_grant(
    guest: &mut Channel,
    granted: anyhow::Result<Grant>,
    probes: Vec<Probe>,
) -> anyhow::Result<()> {
    let offer = granted.map(|grant| Offer { grant, sends_probes: false, resource_probes: probes });
    let config =
        offer.as_ref().ok().and_then(|offer| parse_named(CONF, offer.grant.conf.as_ref()?).ok());
    let (Some(config), Ok(Offer { grant, .. })) = (&config, &offer) else {
        return send_offer(guest, offer);
    };

    let node = config.nodes.iter().find(|node| host::name(node) == grant.name);
    let (Some(own), Some(node)) = (Host::here().find_node(config), node) else {
        return send_offer(guest, offer);
    };
    let offer = offer.map(|offer| Offer { sends_probes: true, ..offer });
    links::while_probing(config, own, node, || send_offer(guest, offer))?
}

/// A grant as it is sent.
#[derive(Serialize, Deserialize)]
struct Offer {
    #[serde(flatten)]
    grant: Grant,
    /// Whether the member is sending packets to the new node's ports.
    sends_probes: bool,
    /// What the cluster will ask the node's agents once it has joined.
    resource_probes: Vec<Probe>,
}

/// A host has answered that it has not installed its files.
#[derive(Debug)]
pub struct Declined {
    name: String,
    pub reason: String,
}

impl std::fmt::Display for Declined {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Declined { name, reason } = self;
        write!(f, "{name} could not join: {reason}\nCorrect that, and run the command again")
    }
}

impl std::error::Error for Declined {}

fn send_offer(guest: &mut Channel, offer: anyhow::Result<Offer>) -> anyhow::Result<()> {
    guest.send(&offer.as_ref().map_err(|error| format!("{error:#}")))?;
    let name = offer?.grant.name;
    let again = "the node may not have received its files; run the command again";
    let written: Result<(), String> = guest.receive().context(again)?;
    if let Err(reason) = written {
        return Err(Declined { name, reason }.into());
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
    fetch_probed_grant(token, |grant, _, _| install(grant))
}

/// Like [`fetch_grant`]. `install` also learns whether it can [wait for probes](links::await_probes) of its ports,
/// and gets the probes of the resources.
pub fn fetch_probed_grant<T>(
    token: &Token,
    install: impl FnOnce(&Grant, bool, &[Probe]) -> anyhow::Result<T>,
) -> anyhow::Result<(Grant, T)> {
    let mut member = Channel::connect(token)?;
    let offered: Result<Offer, String> = member.receive().context(
        "the member did not respond as to a node; a witness uses 'systole witness --join'",
    )?;
    let Offer { grant, sends_probes, resource_probes } =
        offered.map_err(|reason| anyhow!("the cluster refused: {reason}"))?;

    let installed = install(&grant, sends_probes, &resource_probes);
    member.send(&installed.as_ref().map(drop).map_err(|error| format!("{error:#}")))?;
    Ok((grant, installed?))
}
