//! Links: the networks that connect the nodes.

use std::path::PathBuf;

use admin_bootstrap::conf::{self, NewNode};
use clap::Subcommand;
use membership_conf::Config;

use super::conf::{change_cluster, change_file};
use crate::session::Session;

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Add a link: an additional network between the nodes
    Add {
        /// Each node's address on the new link, as NODE=ADDRESS
        #[arg(required = true)]
        nodes: Vec<NewNode>,
        /// Change this file only, not the running cluster
        #[arg(long)]
        config: Option<PathBuf>,
    },
    /// Remove a link
    Remove {
        /// Link number, as shown by `systole membership`
        number: u8,
        /// Change this file only, not the running cluster
        #[arg(long)]
        config: Option<PathBuf>,
    },
}

impl Verb {
    /// Runs the verb offline if it specifies a file.
    pub(super) fn run_offline(self, json: bool) -> Result<anyhow::Result<()>, Verb> {
        match &self {
            Verb::Add { config: Some(file), .. } | Verb::Remove { config: Some(file), .. } => {
                Ok(change_file(file, json, |text, config| self.edit(text, config)))
            }
            _ => Err(self),
        }
    }

    fn edit(&self, text: &str, config: &Config) -> anyhow::Result<String> {
        match self {
            Verb::Add { nodes, .. } => conf::with_link(text, config, nodes),
            Verb::Remove { number, .. } => conf::without_link(text, config, *number),
        }
    }
}

pub(super) fn run(session: &mut Session, verb: &Verb) -> anyhow::Result<()> {
    change_cluster(session, |text, config| verb.edit(text, config))
}
