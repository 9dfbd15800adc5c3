//! `systole property`: the cluster's options.

use admin_ops::configure::property;
use admin_ops::configure::resource::words::all_respelled;
use clap::Subcommand;

use crate::print_pairs;
use crate::session::Session;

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

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Set { pairs } => {
            let pairs = all_respelled(&pairs);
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
        // Needs no cluster, and is run before connecting.
        Verb::Describe { .. } => Ok(()),
    }
}
