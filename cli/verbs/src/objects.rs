//! Verbs shared by all object kinds: tags, alerts, roles, bundles and so on.

use admin_ops::configure::object;
use admin_ops::shared::edit::each;
use clap::Subcommand;

use crate::print_json;
use crate::session::Session;

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create an object
    Create {
        /// Object name
        id: String,
        /// Options and child elements
        words: Vec<String>,
    },
    /// Set options and add child elements; an empty value removes an option
    Update {
        /// Object name
        id: String,
        /// Options to set and child elements to add
        #[arg(required = true)]
        words: Vec<String>,
    },
    /// Remove child elements
    Remove {
        /// Object name
        id: String,
        /// Child elements to remove
        #[arg(required = true)]
        words: Vec<String>,
    },
    /// Delete objects and all references to them
    Delete {
        /// Object names
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// List all objects
    List,
}

/// Runs a verb for objects of one kind.
pub(crate) fn run(session: &mut Session, kind: &str, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Create { id, words } => {
            let words: Vec<String> = std::iter::once(id).chain(words).collect();
            session.change_as(&|cib| object::create(cib, kind, &words))
        }
        Verb::Update { id, words } => {
            session.change_as(&|cib| object::update(cib, object::find(cib, kind, &id)?, &words))
        }
        Verb::Remove { id, words } => {
            session.change_as(&|cib| object::remove(cib, object::find(cib, kind, &id)?, &words))
        }
        Verb::Delete { ids } => {
            session.change_as(&|cib| each(cib, &ids, |cib, id| object::delete(cib, kind, id)))
        }
        Verb::List => list(session, &[kind]),
    }
}

/// Lists the objects of the given kinds as entries.
pub(crate) fn list(session: &mut Session, kinds: &[&str]) -> anyhow::Result<()> {
    print(session, kinds, false)
}

/// Like [`list`]; `shows_secrets` prints secrets even on a terminal.
pub(crate) fn print(
    session: &mut Session,
    kinds: &[&str],
    shows_secrets: bool,
) -> anyhow::Result<()> {
    if session.json {
        print_json(&object::list(&session.cib()?, kinds));
        return Ok(());
    }
    session.print_configuration(shows_secrets, |cib| {
        Ok(object::list(cib, kinds).into_iter().map(|object| object.text + "\n").collect())
    })
}
