//! `systole property`: the cluster's options.

use admin_ops::property;
use clap::Subcommand;

use crate::session::Session;
use crate::{print_pairs, settings};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Set cluster options (an empty value removes one)
    Set {
        /// NAME=VALUE
        #[arg(required = true)]
        pairs: Vec<String>,
    },
    /// Remove cluster options, so that their defaults apply
    Unset {
        /// Option names
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// List the options that are set
    List,
    /// Describe all settings, and indicate which ones have no effect
    ///
    /// This includes attributes of resources and operations, parameters of fence devices,
    /// corosync.conf, the environment file, and the options of tools such as crm_mon.
    Describe {
        /// Only the settings with this name, or the options of this tool
        name: Option<String>,
    },
}

impl Verb {
    /// Runs the verb if it needs no cluster; otherwise returns it as `Err`.
    pub(crate) fn run_offline(self, json: bool) -> Result<anyhow::Result<()>, Verb> {
        match self {
            Verb::Describe { name } => Ok(settings::describe(name.as_deref(), json)),
            verb => Err(verb),
        }
    }
}

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Set { pairs } => {
            if !session.force {
                property::check(&pairs)?;
            }
            session.change_as(&|cib| property::set(cib, &pairs))
        }
        Verb::Unset { names } => {
            let pairs: Vec<String> = names.iter().map(|name| format!("{name}=")).collect();
            session.change_as(&|cib| property::set(cib, &pairs))
        }
        Verb::List => {
            let cib = session.cib()?;
            print_pairs(session.json, property::list(&cib));
            Ok(())
        }
        Verb::Describe { name } => settings::describe(name.as_deref(), session.json),
    }
}
