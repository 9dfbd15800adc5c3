//! `systole database`: replicated databases.

use std::time::Duration;

use admin_base::checks::Installed;
use admin_ops::ErrorKind;
use admin_ops::database::{self, Instance, New, Status};
use admin_ops::edit::pair;
use common_text::single_line;

use crate::outcome::CHANGES_PENDING;
use crate::session::Session;
use crate::{note, print_done, print_json};

#[derive(clap::Subcommand)]
pub(crate) enum Verb {
    /// Check all nodes, and create a replicated database with its address
    Create(Create),
    /// Show roles, lag and what would happen if the primary failed
    Status {
        /// The database (default: all)
        name: Option<String>,
    },
    /// Make a standby the primary, without losing a commit
    Switchover {
        /// The database
        name: String,
        /// The new primary (default: the standby with the least lag)
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
        /// Only show which node would take over
        #[arg(long = "dry-run")]
        only_show: bool,
    },
    /// Change settings, and restart the servers in a safe order if required
    Set {
        /// The database
        name: String,
        /// PostgreSQL settings, or parameters such as durability; an empty value resets one. If none are given,
        /// pending restarts are performed
        #[arg(value_name = "NAME=VALUE")]
        settings: Vec<String>,
        /// Leave restarts pending
        #[arg(long)]
        no_restart: bool,
    },
    /// Replace the data of a standby with a new copy
    Rebuild {
        /// The database
        name: String,
        /// The standby
        #[arg(long)]
        node: String,
        #[command(flatten)]
        waiting: WaitOptions,
    },
    /// Promote a standby even though the node with the latest commits is missing
    Promote {
        /// The database
        name: String,
        /// The standby
        #[arg(long)]
        node: String,
        /// Perform the promotion; without this option, only show what may be lost
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Stop a database and remove it from the cluster; its data is kept
    Delete {
        /// The database
        name: String,
    },
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Engine {
    /// PostgreSQL 15 or later
    Postgresql,
}

#[derive(clap::Args)]
pub(crate) struct WaitOptions {
    /// Wait until all standbys are streaming
    #[arg(long = "wait", value_name = "SECONDS", num_args = 0..=1, require_equals = true, default_missing_value = "86400")]
    seconds: Option<u64>,
}

#[derive(clap::Args)]
pub(crate) struct Create {
    /// The name of the database's resource
    name: String,
    /// The database engine
    engine: Engine,
    /// Parameters of the agent, such as durability=async or data_dir=/srv/pg
    #[arg(value_name = "NAME=VALUE")]
    params: Vec<String>,
    /// The IP address at which clients reach the primary
    #[arg(long, value_name = "IP")]
    address: std::net::IpAddr,
    /// An IP address at which clients reach a standby, or the primary if there is none
    #[arg(long, value_name = "IP")]
    read_address: Option<std::net::IpAddr>,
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
    #[command(flatten)]
    waiting: WaitOptions,
}

/// Returns the exit status.
pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<i32> {
    let json = session.json;
    let tell = &mut |text: &str| progress!(json, "{}", single_line(text));
    let consent = session.consent(Duration::ZERO);
    match verb {
        Verb::Create(args) => create(session, args)?,
        Verb::Status { name } => status(session, name)?,
        Verb::Switchover { name, to, only_show } => {
            let (old, new) = database::switchover_target(session, &name, to.as_deref())?;
            if old == new {
                print_done(json, "unchanged", &[&new], &format!("{new} is already the primary"));
            } else if only_show {
                database::check_switchover(session, &name, &new, consent)?;
                print_done(
                    json,
                    "outstanding",
                    &[&new],
                    &format!("{old} would shut down, and {new} would be promoted"),
                );
                return Ok(CHANGES_PENDING);
            } else {
                database::switchover(session, &name, &new, consent)?;
                print_done(
                    json,
                    "promoted",
                    &[&new],
                    &format!("{new} is the primary, and {old} rejoins as a standby"),
                );
            }
        }
        Verb::Set { name, settings, no_restart } => {
            database::set(session, &name, &settings, !no_restart, consent, &Installed, tell)?;
            let instances = database::status(session, &name)?.instances;
            let pending = instances.iter().filter(|instance| !instance.pending_restart.is_empty());
            match &pending.map(|instance| instance.node.as_str()).collect::<Vec<_>>()[..] {
                [] => print_done(json, "changed", &[&name], "The settings are in effect"),
                nodes => {
                    let text = format!(
                        "A restart is pending on {}: run 'systole database set {name}'",
                        nodes.join(", ")
                    );
                    print_done(json, "pending", nodes, &text);
                }
            }
        }
        Verb::Rebuild { name, node, waiting } => {
            database::rebuild(session, &name, &node, consent, tell)?;
            let text = waiting.wait(session, &name, &format!("{node} is streaming"))?;
            print_done(json, "changed", &[&node], &text);
        }
        Verb::Promote { name, node, accept_data_loss } => {
            if let Some(loss) = database::loss(session, &name, &node)? {
                if !accept_data_loss {
                    let reason =
                        format!("nothing was changed. {loss} To proceed, add --accept-data-loss");
                    return Err(ErrorKind::Refused.error(reason));
                }
                note(json, &loss);
            }
            database::promote(session, &name, &node)?;
            print_done(json, "promoted", &[&node], &format!("{node} is the primary"));
        }
        Verb::Delete { name } => {
            let kept = database::delete(session, &name, consent)?;
            print_done(
                json,
                "removed",
                &[&name],
                &format!("{name} was stopped and removed. {kept}"),
            );
        }
    }
    Ok(0)
}

impl WaitOptions {
    /// Returns `done` if it has waited, and otherwise says how to follow the progress.
    fn wait(&self, session: &mut Session, name: &str, done: &str) -> anyhow::Result<String> {
        let Some(seconds) = self.seconds else {
            return Ok(format!("'systole database status {name}' shows the progress"));
        };
        let json = session.json;
        let tell = &mut |text: &str| progress!(json, "{}", single_line(text));
        database::wait_until_ready(session, name, Duration::from_secs(seconds), tell)?;
        Ok(done.to_owned())
    }
}

fn create(session: &mut Session, args: Create) -> anyhow::Result<()> {
    let Create { name, engine: Engine::Postgresql, address, nodes, hba, adopt, waiting, .. } = args;
    let owned = |text: &String| pair(text).map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut params = args.params.iter().map(owned).collect::<anyhow::Result<Vec<_>>>()?;
    params.extend(args.port.map(|port| ("port".to_owned(), port.to_string())));
    let (address, read_address) = (address.to_string(), args.read_address.map(|ip| ip.to_string()));
    let new =
        New { id: name, address, read_address, nodes, hba, adopt, params, force: session.force };
    let json = session.json;
    let created =
        database::create(session, &new, &Installed, &mut |text| progress!(json, "{text}"))?;
    created.warnings.iter().for_each(|text| session.warn(text));
    let New { id, address, .. } = &new;
    let (version, nodes, port) = (created.version, created.nodes.join(", "), created.port);
    // Among adopted data, the members choose the most advanced.
    let how = match &new.adopt {
        Some(data_dir) => format!("the data in {data_dir}"),
        None => format!("{} as the primary", created.primary),
    };
    progress!(json, "Setting up PostgreSQL {version} on {nodes}, with {how}");
    let text = waiting.wait(session, id, &format!("{id} is ready at {address}, port {port}"))?;
    print_done(json, "created", &[id], &text);
    Ok(())
}

fn status(session: &mut Session, name: Option<String>) -> anyhow::Result<()> {
    let all = database::all(&session.cib()?).into_iter().map(str::to_owned).collect();
    let names = name.clone().map_or(all, |name| vec![name]);
    let found =
        names.iter().map(|id| database::status(session, id)).collect::<anyhow::Result<Vec<_>>>()?;
    match &found[..] {
        [one] if session.json && name.is_some() => print_json(one),
        _ if session.json => print_json(&found),
        [] => outln!("There is no database. Create one with 'systole database create'."),
        _ => outln!("{}", found.iter().map(text).collect::<Vec<_>>().join("\n\n")),
    }
    Ok(())
}

fn text(status: &Status) -> String {
    let Status { id, port, durability, guarantee, instances, .. } = status;
    let addresses = [("at", &status.address), ("read-only at", &status.read_address)];
    let addresses =
        addresses.iter().filter_map(|(label, ip)| Some(format!("{label} {}, ", ip.as_ref()?)));
    let width = instances.iter().map(|instance| instance.node.len()).max().unwrap_or(0).max(4);
    let row = |[node, role, state, timeline, lag, sync, rest]: [&str; 7]| {
        format!("  {node:width$}  {role:8} {state:14} {timeline:9} {lag:9} {sync:5} {rest}")
            .trim_end()
            .to_owned()
    };
    let mut lines =
        vec![format!("{id}: {}port {port}", addresses.collect::<String>()), String::new()];
    lines.push(row(["NODE", "ROLE", "STATE", "TIMELINE", "LAG", "SYNC", "PENDING RESTART"]));
    for instance in instances {
        let Instance {
            node,
            role,
            state,
            timeline,
            lag_bytes,
            synchronous,
            pending_restart,
            copy_progress,
            ..
        } = instance;
        let is_primary = instance.activity == Some(database::Activity::Primary);
        let state = match copy_progress {
            Some(percent) => format!("{state} {percent} %"),
            None if is_primary => "running".to_owned(),
            None => state.clone(),
        };
        let timeline = timeline.map_or_else(|| "-".to_owned(), |timeline| timeline.to_string());
        let lag = lag_bytes.map_or_else(|| "-".to_owned(), bytes);
        let sync = if is_primary {
            "-"
        } else if *synchronous {
            "yes"
        } else {
            "no"
        };
        lines.push(row([node, role, &state, &timeline, &lag, sync, &pending_restart.join(", ")]));
    }
    lines.push(String::new());
    lines.extend(
        instances.iter().filter_map(|i| Some(format!("! {}: {}.", i.node, i.problem.as_ref()?))),
    );
    lines.extend([format!("Durability {durability}: {guarantee}."), status.outlook.clone()]);
    lines.iter().map(|line| single_line(line)).collect::<Vec<_>>().join("\n")
}

fn bytes(count: u64) -> String {
    match count {
        ..10_240 => format!("{count} B"),
        10_240..10_485_760 => format!("{} KiB", count >> 10),
        _ => format!("{} MiB", count >> 20),
    }
}
