//! `systole acl`: access control lists.

use admin_ops::configure::property;
use clap::Subcommand;

use crate::objects;
use crate::session::Session;

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Enable access control
    Enable,
    /// Disable access control: all users in the haclient group get full access
    Disable,
    /// List roles, users and groups
    List,
    /// Manage roles: `create operator read xpath=/cib write reference=vip`
    #[command(subcommand)]
    Role(objects::Verb),
    /// Manage users and their roles: `create eve operator`
    #[command(subcommand)]
    User(objects::Verb),
    /// Manage groups and their roles: `create staff operator`
    #[command(subcommand)]
    Group(objects::Verb),
}

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    let set = |session: &mut Session, pair: &str| {
        session.change_as(&|cib| property::set(cib, &[pair.to_owned()]))
    };
    match verb {
        Verb::Enable => set(session, "enable-acl=true"),
        Verb::Disable => set(session, "enable-acl=false"),
        Verb::List => objects::list(session, &["acl-role", "acl-user", "acl-group"]),
        Verb::Role(verb) => objects::run(session, "acl-role", verb),
        Verb::User(verb) => objects::run(session, "acl-user", verb),
        Verb::Group(verb) => objects::run(session, "acl-group", verb),
    }
}
