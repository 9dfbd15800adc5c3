//! The sites that setup and `cluster node add` give to nodes.

use std::collections::BTreeSet;
use std::str::FromStr;

use anyhow::{Context, ensure};
use cib_model::SITE_ATTRIBUTE;

use crate::session::Session;

/// `NAME=NODE[,NODE…]`
#[derive(Clone)]
pub(super) struct Site {
    name: String,
    nodes: Vec<String>,
}

impl FromStr for Site {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Site> {
        let (name, nodes) = text.split_once('=').context("write it as in north=alpha,beta")?;
        let nodes = Vec::from_iter(nodes.split(',').map(str::to_owned));
        ensure!(
            !name.is_empty() && !nodes.contains(&String::new()),
            "a name is missing; write it as in north=alpha,beta"
        );
        Ok(Site { name: name.to_owned(), nodes })
    }
}

/// If there are sites, each node must be in exactly one.
pub(super) fn check(sites: &[Site], nodes: &[&str]) -> anyhow::Result<()> {
    let mut placed = BTreeSet::new();
    for node in sites.iter().flat_map(|site| &site.nodes) {
        ensure!(
            nodes.contains(&node.as_str()),
            "--site names the node {node}, but the cluster's nodes are {}",
            nodes.join(", ")
        );
        ensure!(
            placed.insert(node.as_str()),
            "--site names the node {node} twice; it stands in one site"
        );
    }

    if let Some(node) = nodes.iter().find(|node| !sites.is_empty() && !placed.contains(**node)) {
        anyhow::bail!("the node {node} is in no site; add it to a --site");
    }
    Ok(())
}

pub(super) fn record(session: &mut Session, sites: &[Site]) -> anyhow::Result<()> {
    for site in sites {
        for node in &site.nodes {
            place(session, node, &site.name)?;
        }
    }
    Ok(())
}

pub(super) fn place(session: &mut Session, node: &str, site: &str) -> anyhow::Result<()> {
    let operation =
        admin_ops::state::node::set(&session.cib()?, &session.info()?, node, SITE_ATTRIBUTE, site)?;
    session.change_quietly(operation)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_for(texts: &[&str]) -> Option<String> {
        let sites: anyhow::Result<Vec<Site>> = texts.iter().map(|text| text.parse()).collect();
        sites.and_then(|sites| check(&sites, &["a", "b", "c"])).err().map(|error| error.to_string())
    }

    #[test]
    fn every_node_is_in_one_site_or_there_are_none() {
        assert_eq!([error_for(&[]), error_for(&["x=a,b", "y=c"])], [None, None]);
        for (texts, words) in [
            (&["x=a,b"][..], "c is in no site"),
            (&["x=a,b", "y=b,c"], "b twice"),
            (&["x=a,b,c,d"], "the node d"),
            (&["x=a,"], "a name is missing"),
            (&["x"], "as in north="),
        ] {
            assert!(error_for(texts).unwrap().contains(words), "{texts:?}");
        }
    }
}
