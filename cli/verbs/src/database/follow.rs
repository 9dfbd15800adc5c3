//! `systole database follow`.

use std::time::Duration;

use admin_ops::state::status::health::sentence;
use admin_ops::workloads::database::{self, Position, Source};
use common_text::single_line;

use super::read_password;
use crate::print_done;
use crate::session::Session;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The database
    name: String,
    /// The other site, given as 'host=HOST port=PORT user=USER'
    #[arg(value_name = "CONNINFO")]
    source: String,
    /// Read the password for the other site from standard input (default: the last one given)
    #[arg(long)]
    follow_password_stdin: bool,
    /// Proceed although the other site does not follow this one, and discard the commits that it lacks
    #[arg(long)]
    accept_data_loss: bool,
}

pub(super) fn position(text: &str) -> Result<Position, &'static str> {
    text.parse().map_err(|()| "expected a timeline and a WAL offset, such as 3:0/5000108")
}

pub(super) fn run(session: &mut Session, args: &Args) -> anyhow::Result<()> {
    let json = session.json;
    let password = if args.follow_password_stdin { Some(read_password()?) } else { None };
    let source =
        Source { conninfo: args.source.clone(), password, accepts_loss: args.accept_data_loss };

    let consent = session.consent(Duration::ZERO);
    let tell = &mut |text: &str| progress!(json, "{}", single_line(text));
    let result = database::follow(session, &args.name, &source, consent, tell)?;
    print_done(json, "changed", &[&args.name], &sentence(&result));
    Ok(())
}
