//! `systole database create`.

use std::net::IpAddr;

use admin_base::rules::Installed;
use admin_ops::shared::edit::pair;
use admin_ops::workloads::database::{self, Created, New};
use common_text::single_line;

use super::{WaitOptions, read_password};
use crate::outcome::CHANGES_PENDING;
use crate::print_done;
use crate::session::Session;

#[derive(Clone, Copy, clap::ValueEnum)]
enum Engine {
    /// PostgreSQL 15 or later
    Postgresql,
}

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The name of the database's resource
    name: String,
    /// The database engine
    engine: Engine,
    /// Parameters of the agent, such as durability=async or data_dir=/srv/pg
    #[arg(value_name = "NAME=VALUE")]
    params: Vec<String>,
    /// The IP address at which clients reach the primary (default: none)
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// An IP address at which clients reach a standby, or the primary if there is none
    #[arg(long, value_name = "IP")]
    read_address: Option<IpAddr>,
    /// The nodes that run the database (default: all, including nodes added later)
    #[arg(long, value_delimiter = ',', value_name = "NODE,...")]
    nodes: Vec<String>,
    /// The TCP port (default: the first port, starting at 5432, that is free on all nodes)
    #[arg(long)]
    port: Option<u16>,
    /// A line for pg_hba.conf; may be repeated (default: password authentication from the nodes' networks)
    #[arg(long, value_name = "LINE")]
    hba: Vec<String>,
    /// Adopt the existing server that uses this data directory
    #[arg(long, value_name = "DATA_DIR")]
    adopt: Option<String>,
    /// Adopt the server although that empties its unlogged tables
    #[arg(long, requires = "adopt")]
    empty_unlogged_tables: bool,
    /// Create the database from a backup, with a shell command that fills $PGDATA
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["adopt", "follow"])]
    restore: Option<String>,
    /// Follow a primary outside the cluster until 'promote', given as 'host=HOST port=PORT user=USER'
    #[arg(long, value_name = "CONNINFO", conflicts_with = "adopt")]
    follow: Option<String>,
    /// Read the password for that primary from standard input
    #[arg(long, requires = "follow")]
    follow_password_stdin: bool,
    /// Only check the nodes, and show what an adoption would change
    #[arg(long = "dry-run")]
    only_show: bool,
    #[command(flatten)]
    waiting: WaitOptions,
}

impl Args {
    fn to_new(&self, force: bool) -> anyhow::Result<New> {
        let Engine::Postgresql = self.engine;
        let mut params = Vec::new();
        for text in &self.params {
            let (name, value) = pair(text)?;
            params.push((name.to_owned(), value.to_owned()));
        }
        params.extend(self.port.map(|port| ("port".to_owned(), port.to_string())));

        let follow_password =
            if self.follow_password_stdin { Some(read_password()?) } else { None };

        Ok(New {
            id: self.name.clone(),
            address: self.address.map(|ip| ip.to_string()),
            read_address: self.read_address.map(|ip| ip.to_string()),
            nodes: self.nodes.clone(),
            hba: self.hba.clone(),
            adopt: self.adopt.clone(),
            empties_unlogged_tables: self.empty_unlogged_tables,
            restore: self.restore.clone(),
            follow: self.follow.clone(),
            follow_password,
            params,
            force,
            is_dry_run: self.only_show,
        })
    }
}

/// Returns the exit status.
pub(super) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    let json = session.json;
    let new = args.to_new(session.force)?;
    let id = &new.id;

    let tell = &mut |text: &str| progress!(json, "{}", single_line(text));
    let created = database::create(session, &new, &Installed, tell)?;
    for warning in &created.warnings {
        session.warn(warning);
    }

    let setup = describe(&new, &created);
    if new.is_dry_run {
        print_done(json, "outstanding", &[id], &format!("{id} would be set up as {setup}"));
        return Ok(CHANGES_PENDING);
    }
    progress!(json, "Setting up {setup}");

    let port = created.port;
    let ready = match &new.address {
        _ if new.follow.is_some() => format!("{id} follows the outside primary, on port {port}"),
        Some(address) => format!("{id} is ready at {address}, port {port}"),
        None => format!("{id} is ready on port {port}"),
    };
    let text = args.waiting.wait(session, id, &ready)?;
    print_done(json, "created", &[id], &text);
    Ok(0)
}

fn describe(new: &New, created: &Created) -> String {
    let origin = match &new.adopt {
        // Among adopted data, the members choose the most advanced.
        Some(data_dir) => format!("the data in {data_dir}"),
        None if new.follow.is_some() => "copies of the outside primary".to_owned(),
        None if new.restore.is_some() => format!("a backup that {} restores", created.primary),
        None => format!("{} as the primary", created.primary),
    };
    format!("PostgreSQL {} on {}, with {origin}", created.version, created.nodes.join(", "))
}
