//! The verbs of `systole cluster` that use this node's files and service only, not the daemon.

use std::path::PathBuf;

use admin_bootstrap::service::Action;
use admin_ops::shared::corosync_conf::CONF;
use clap::{Args, Subcommand};

use super::conf;
use super::destroy::{self, Destroy};
use super::join::{self, Join};
use super::service::{self, Service};
use super::setup::{self, Setup};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a new cluster; run this on one of its nodes
    ///
    /// Checks the addresses, writes corosync.conf and the key, and distributes them to the other nodes,
    /// either through a command that you run on each or over ssh. It then prompts for each node's BMC, and tests it.
    /// After a mistake or Ctrl-C, run the corrected command.
    Setup(Setup),
    /// Undo a setup: stop this node's daemon for good, and set its files aside
    Destroy(Destroy),
    /// Show or validate this node's corosync.conf
    #[command(subcommand)]
    Config(ConfigVerb),
    /// Join this node to a running cluster, with a token from `systole cluster node add`
    Join(Join),
    /// Start the daemon on this node
    Start(Service),
    /// Start the daemon when this node boots
    Enable(Service),
    /// Do not start the daemon when this node boots
    Disable(Service),
    /// Print the commands that copy corosync.conf and the key to the other nodes
    Sync {
        #[command(flatten)]
        place: Place,
    },
}

#[derive(Subcommand)]
pub(crate) enum ConfigVerb {
    /// Print the settings in the file
    Show {
        #[command(flatten)]
        place: Place,
    },
    /// Check the file
    Validate {
        #[command(flatten)]
        place: Place,
    },
}

#[derive(Args)]
pub(crate) struct Place {
    /// The file
    #[arg(long = "config", default_value = CONF)]
    file: PathBuf,
}

pub(crate) fn run(verb: Verb, json: bool) -> anyhow::Result<()> {
    match verb {
        Verb::Setup(verb) => setup::run(&verb, json),
        Verb::Destroy(verb) => destroy::run(&verb, json),
        Verb::Config(ConfigVerb::Show { place }) => conf::show(&place.file, json),
        Verb::Config(ConfigVerb::Validate { place }) => conf::validate(&place.file, json),
        Verb::Join(verb) => join::join(&verb, json),
        Verb::Start(args) => service::run(Action::Start, &args, json),
        Verb::Enable(args) => service::run(Action::Enable, &args, json),
        Verb::Disable(args) => service::run(Action::Disable, &args, json),
        Verb::Sync { place } => conf::sync(&place.file, json),
    }
}
