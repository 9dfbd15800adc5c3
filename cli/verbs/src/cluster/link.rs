//! Links: the networks that connect the nodes.

use std::path::{Path, PathBuf};

use admin_ops::settings::CONF;
use clap::Subcommand;

use super::conf::{self, NewNode};
use super::{local, reload};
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
        match self {
            Verb::Add { nodes, config: Some(file) } => {
                Ok(local::change(&file, json, |text, config| conf::with_link(text, config, &nodes)))
            }
            Verb::Remove { number, config: Some(file) } => {
                Ok(local::change(&file, json, |text, config| {
                    conf::without_link(text, config, number)
                }))
            }
            verb => Err(verb),
        }
    }
}

pub(super) fn run(session: &mut Session, verb: &Verb) -> anyhow::Result<()> {
    let (text, config) = local::read(Path::new(CONF))?;
    let text = match verb {
        Verb::Add { nodes, .. } => conf::with_link(&text, &config, nodes),
        Verb::Remove { number, .. } => conf::without_link(&text, &config, *number),
    };
    reload(session, Some(text?), false, "")
}
