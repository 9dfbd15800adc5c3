//! The operator's verbs, in one grammar: `systole NOUN VERB …`.
//!
//! This file defines the nouns and dispatches them; each noun has a module for its verbs. [`run`] parses a command
//! line. `dispatch` runs the commands that need no cluster or have an exit status of their own, and passes the others
//! to `execute`, with a session.
//!
//! With `--json`, results go to standard output; errors, warnings and progress go to standard error, one
//! object per line. A verb makes its change in one CIB operation. Error messages include a remedy.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

/// Prints to standard output; the reader may close it at any time.
macro_rules! out {
    ($($part:tt)*) => { admin_base::print::print(format_args!($($part)*)) };
}

/// Prints a line to standard output.
macro_rules! outln {
    ($($part:tt)*) => { out!("{}\n", format_args!($($part)*)) };
}

/// Prints a line to standard error.
macro_rules! errln {
    ($($part:tt)*) => {
        admin_base::print::eprint(format_args!("{}\n", format_args!($($part)*)))
    };
}

/// Prints progress and other non-result messages. With `--json`, standard output is reserved for results.
macro_rules! progress {
    ($json:expr, $($part:tt)*) => {
        match $json {
            true => errln!("{}", serde_json::json!({ "info": format!($($part)*).trim() })),
            false => outln!($($part)*),
        }
    };
}

mod acl;
mod agent_state;
mod agents;
mod app;
mod apply;
mod audit;
mod backup;
mod candidates;
mod check;
mod cib;
mod cluster;
mod compare;
mod config;
mod constraint;
mod database;
mod debug;
mod demo;
mod doctor;
mod drill;
mod editor;
mod everyday;
mod examples;
mod explain;
mod fence_drill;
mod force;
mod health;
mod help;
mod history;
mod import;
mod incident;
mod listing;
mod manual;
mod membership;
mod node;
mod objects;
mod options;
mod outcome;
mod pair;
mod phrases;
mod pinning;
mod preview;
mod procedure;
mod property;
mod quorum;
mod readiness;
mod reboot;
mod report;
mod reservations;
mod resource;
mod sbd;
mod secret;
mod session;
mod settings;
mod status;
mod stonith;
mod takeover;
mod ticket;
mod tool_tables;
mod update;
mod verify;
mod volume;
mod watchdog;
mod web;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use admin_base::error::ToolError;
use admin_ops::shared::error::full_text as text_of;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

pub use crate::check::{Args as CheckArgs, run as check};
pub use crate::doctor::{Args as DoctorArgs, Obstacle, Probes, run as doctor};
use crate::options::Options;
use crate::session::Session;
pub use crate::takeover::{Args as TakeoverArgs, run as takeover};
pub use crate::tool_tables::ToolTables;

/// Options of the daemon. The binary passes them on, as this crate does not link the daemon.
#[derive(Clone, Debug, clap::Args)]
pub struct DaemonArgs {
    /// The cluster's configuration
    #[arg(long, default_value = "/etc/corosync/corosync.conf")]
    pub config: PathBuf,
    /// Directory for the CIB and other state
    #[arg(long, default_value = "/var/lib/pacemaker")]
    pub state_dir: PathBuf,
    /// Socket directory (default: $SYSTOLE_RUN_DIR, else /run/systole)
    #[arg(long)]
    pub run_dir: Option<PathBuf>,
    /// The local node's name, if the host name and addresses do not identify it
    #[arg(long)]
    pub node: Option<String>,
    /// Use the Corosync running on this host for membership and quorum
    #[arg(long)]
    pub on_corosync: bool,
}

/// Options of a remote node's daemon. The binary passes them on, as this crate does not link it.
#[derive(Clone, Debug, clap::Args)]
pub struct RemoteArgs {
    /// The TCP port to listen on (default: `PCMK_remote_port`, else 3121)
    #[arg(long)]
    pub port: Option<u16>,
    /// Socket directory (default: $SYSTOLE_RUN_DIR, else /run/systole)
    #[arg(long)]
    pub run_dir: Option<PathBuf>,
}

/// That of `corosync-qnetd`.
const WITNESS_PORT: u16 = 5403;

/// Options of the witness. The binary passes them on, as this crate does not link it.
#[derive(Clone, Debug, clap::Args)]
pub struct WitnessArgs {
    /// Set this host up as the witness of a cluster, and start its unit. Reads the token of `systole quorum device
    /// setup` or `systole cluster setup` from standard input
    #[arg(long, conflicts_with_all = ["listen", "port", "tls", "without_client_certificate", "keep_active_partition_tie_breaker", "max_clients", "socket"])]
    join: bool,
    /// The IP address to listen on (default: all)
    #[arg(long)]
    pub listen: Option<std::net::IpAddr>,
    /// The TCP port to listen on
    #[arg(long, default_value_t = WITNESS_PORT)]
    pub port: u16,
    /// Whether connections use TLS
    #[arg(long, value_enum, default_value_t = Tls::On)]
    pub tls: Tls,
    /// Accept TLS connections from nodes without a client certificate
    #[arg(long)]
    pub without_client_certificate: bool,
    /// In an even split, the partition that had the vote keeps it, unless the nodes configure otherwise
    #[arg(long)]
    pub keep_active_partition_tie_breaker: bool,
    /// The maximum number of connected nodes
    #[arg(long, default_value_t = 4096)]
    pub max_clients: usize,
    /// The socket for corosync-qnetd-tool
    #[arg(long, default_value = "/run/corosync-qnetd/corosync-qnetd.sock")]
    pub socket: PathBuf,
}

/// Whether the witness uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Tls {
    /// If the node requests it
    On,
    /// Never
    Off,
    /// Always
    Required,
}

/// Commands that only the binary can run, because they need the daemon.
pub enum BinaryCommand {
    /// Run the daemon.
    Daemon(DaemonArgs),
    /// Run the witness.
    Witness(WitnessArgs),
    /// Run the daemon of a remote node.
    Remote(RemoteArgs),
    /// Generate a key in this file. [`report_keygen`] reports the result, as JSON if the flag is set.
    Keygen(PathBuf, bool),
    /// Watch these disks for messages to the host with this name.
    WatchDisks(Vec<PathBuf>, Option<String>),
    /// Run [`check`](check()).
    Check(CheckArgs),
    /// Run [`doctor`], with JSON output if the flag is set.
    Doctor(DoctorArgs, bool),
    /// Run [`takeover`], with JSON output if the flag is set.
    Takeover(TakeoverArgs, bool),
}

#[derive(Parser)]
#[command(
    name = "systole",
    version,
    about = "High-availability cluster resource manager with fencing",
    arg_required_else_help = true
)]
struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    noun: Noun,
}

#[derive(Clone, Copy, clap::Args)]
struct Global {
    /// Print results as JSON
    #[arg(long, global = true)]
    json: bool,
    /// Accept unknown names, missing agents and invalid values, and ignore holds and disruption-min-running
    #[arg(long, global = true)]
    force: bool,
}

#[derive(Subcommand)]
enum Noun {
    /// Run the cluster daemon on this node
    Daemon(DaemonArgs),
    /// Run a witness, which decides which partition of a split cluster keeps quorum
    Witness(WitnessArgs),
    /// Run the daemon of a remote node, which runs resources for a cluster without being a member
    ///
    /// The cluster can run Systole or Pacemaker. Both need the same /etc/pacemaker/authkey.
    Remote(RemoteArgs),
    /// Generate the cluster's secret key
    Keygen {
        /// File to write the key to
        #[arg(long, default_value = "/etc/corosync/authkey")]
        out: PathBuf,
    },
    /// Start a three-node cluster on this machine and show a failover
    Demo(demo::Args),
    /// Check whether this machine is ready to be a node
    Doctor(DoctorArgs),
    /// Show cluster status: nodes, resources and failures
    Status(status::Args),
    /// Show what is wrong now, with causes and remedies; also a monitoring plugin
    ///
    /// The exit status is 0 if all is fine, 1 if the cluster is degraded, 2 if a service is down or data is at
    /// risk, and 3 if the state is unknown, as when the daemon cannot be asked.
    Health,
    /// Explain why a resource is where it is, or what the cluster does next
    Explain(explain::Args),
    /// Show what the next failure would do to each service, and all risks
    ///
    /// After the forecast, it lists the present problems and the risks of fencing, this host and the configuration, the
    /// most severe first. The exit status is 0 if there are only notices, 1 if a service is down or data is at risk, and
    /// 190 otherwise.
    Check(CheckArgs),
    /// Prove the failover: run each service on each node, and measure what a client sees
    ///
    /// Each step has a forecast, is measured from another node, and ends when the cluster is redundant again. The drill
    /// stops at the first surprise, and puts the services back. The exit status is 0 if it has passed, 1 if it has
    /// failed, and 107 if it was refused.
    Drill(drill::Args),
    /// Apply a configuration file, after previewing its effects
    Apply(apply::Args),
    /// Confirm a change made with --confirm-within
    Confirm,
    /// Show, resume or abort a rolling update
    #[command(subcommand)]
    Update(update::Verb),
    /// List, follow, resume or cancel planned work, such as restarts and switchovers
    #[command(subcommand)]
    Procedure(procedure::Verb),
    /// Deploy and operate applications from Compose files
    #[command(subcommand)]
    App(app::Verb),
    /// Add resources and constraints from XML, a Compose file, or a crm or pcs configuration
    Import(import::Args),
    /// Show configuration changes and their effects; undo them
    History(history::Args),
    /// Show the latest failure: its cause, the recovery and the downtime
    Incident(incident::Args),
    /// Compare a running Pacemaker's scheduling decisions with Systole's
    ///
    /// Runs both schedulers on the inputs that Pacemaker has saved, and lists each action that appears in
    /// only one plan. Nothing is changed. Pacemaker saves its inputs on the DC, so run this command there.
    /// The exit status is 1 if a plan differs or could not be compared.
    Compare(compare::Args),
    /// Switch a running cluster from Pacemaker to Systole, or back, without restarting resources
    ///
    /// Checks for obstacles, saves a backup, enters maintenance mode and replaces the packages. Maintenance
    /// mode ends once all nodes have switched and the plan is empty. Run the command on each node, or once
    /// with --ssh. If it is interrupted, run it again.
    Takeover(TakeoverArgs),
    /// Show connectivity between the nodes: members, links and quorum
    Membership,
    /// Manage the cluster
    #[command(subcommand)]
    Cluster(cluster::Verb),
    /// Manage resources, groups and clones
    #[command(subcommand)]
    Resource(resource::Verb),
    /// Create and operate replicated PostgreSQL databases
    #[command(subcommand)]
    Database(database::Verb),
    /// Create and operate file systems that are replicated between two nodes
    #[command(subcommand)]
    Volume(volume::Verb),
    /// Manage location, order and colocation constraints
    #[command(subcommand)]
    Constraint(constraint::Verb),
    /// Manage fence devices, and fence nodes
    #[command(subcommand)]
    Stonith(stonith::Verb),
    /// Fence nodes by messages on shared disks (SBD)
    Sbd(sbd::Args),
    /// Manage nodes and their attributes
    #[command(subcommand)]
    Node(node::Verb),
    /// Manage cluster options
    #[command(subcommand)]
    Property(property::Verb),
    /// View and edit the cluster information base (CIB)
    #[command(subcommand)]
    Cib(cib::Verb),
    /// Show the configuration as text, and add to it
    ///
    /// An entry is a type followed by its arguments; indented lines continue it. Examples:
    ///
    /// primitive vip ocf:systole:vip ip=10.0.0.1 op monitor interval=2s meta migration-threshold=3
    ///
    /// location connected vip rule score=-INFINITY pingd lt 1 or not_defined pingd
    #[command(subcommand, verbatim_doc_comment)]
    Config(config::Verb),
    /// Edit the configuration as text, and apply the changes after previewing their effects
    Edit(apply::ConfirmOptions),
    /// Manage tags: names for several resources or constraints (`create service vip httpd`)
    #[command(subcommand)]
    Tag(objects::Verb),
    /// Manage alerts: `create mail /path/to/agent NAME=VALUE recipient root@example.org`
    #[command(subcommand)]
    Alert(objects::Verb),
    /// Manage permissions: roles, users and groups
    #[command(subcommand)]
    Acl(acl::Verb),
    /// Manage tickets, which determine which site may run a resource
    #[command(subcommand)]
    Ticket(ticket::Verb),
    /// Store secret parameter values outside the CIB
    #[command(subcommand)]
    Secret(secret::Verb),
    /// Show and change votes
    #[command(subcommand)]
    Quorum(quorum::Verb),
    /// Check the configuration, and which failures it survives
    Verify(verify::Args),
    /// Show whether each running resource could fail over, and why a node could not take over
    ///
    /// It covers the fence, the quorum and the data too. The exit status is 190 if a resource cannot fail over.
    Readiness(readiness::Args),
    /// Collect diagnostic data for troubleshooting
    SupportBundle(report::Args),
    /// Run the web server: API, console and metrics (see 'systole web --help')
    Web(web::Args),
    /// Print a completion script for a shell
    Completion {
        /// The shell
        shell: clap_complete::Shell,
        /// The program to complete: `systole`, or a tool such as `crm_mon`
        #[arg(default_value = "systole")]
        program: String,
    },
    /// Print completion candidates for these arguments
    #[command(hide = true)]
    Candidates {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Print a manual page, or write all pages to a directory
    Man {
        /// The page of a verb (`systole-cluster`), tool (`crm_mon`), agent (`ocf_systole_vip`) or
        /// file (`corosync.conf`)
        #[arg(default_value = "systole")]
        page: String,
        /// Write all pages to this directory
        #[arg(long, value_name = "DIRECTORY", conflicts_with = "page")]
        all: Option<PathBuf>,
    },
}

impl Noun {
    /// Whether the command has no JSON result: it runs until stopped, or prints another format.
    fn has_no_json_output(&self) -> bool {
        match self {
            Noun::Daemon(_)
            | Noun::Witness(_)
            | Noun::Remote(_)
            | Noun::Demo(_)
            | Noun::Web(_)
            | Noun::Completion { .. }
            | Noun::Man { .. } => true,
            Noun::Sbd(args) => args.watches().is_some(),
            Noun::SupportBundle(args) => args.prints(),
            _ => false,
        }
    }
}

/// Builds the complete clap command.
fn command() -> clap::Command {
    let command = options::added(Cli::command());
    let command = force::described(command);
    let command = examples::added(command);
    help::grouped(command).after_long_help(outcome::help())
}

/// Runs a command line (program name first). Returns the exit status, or the command that the
/// binary has to run itself.
pub fn run(
    args: impl IntoIterator<Item = OsString>,
    build: &'static str,
    tools: &ToolTables,
) -> Result<i32, BinaryCommand> {
    let args: Vec<OsString> = args.into_iter().collect();
    // Errors of the parser must be JSON too, so look for the flag before parsing.
    let wants_json = args.iter().skip(1).take_while(|a| *a != "--").any(|a| a == "--json");

    if let Some((options, cli)) = everyday::parse(&args) {
        return dispatch(cli, options, tools);
    }

    let grammar = command().version(build);
    let args = match phrases::translated(args, &grammar) {
        Ok(args) => args,
        Err(answer) => return Ok(fail(&answer, crm_api::exit::USAGE, wants_json)),
    };

    let parsed = grammar.try_get_matches_from(args);
    let parsed =
        parsed.and_then(|found| Ok((Options::read(&found), Cli::from_arg_matches(&found)?)));
    let (options, cli) = match parsed {
        Ok(parsed) => parsed,
        Err(error) if error.use_stderr() && wants_json => {
            let text = error.to_string();
            let text = text.trim().trim_start_matches("error: ");
            return Ok(fail(text, crm_api::exit::USAGE, true));
        }
        Err(error) => {
            // clap reports help and version as errors too. Write failures can be ignored.
            let _ = error.print();
            return Ok(if error.use_stderr() { crm_api::exit::USAGE } else { 0 });
        }
    };

    if cli.global.json && cli.noun.has_no_json_output() {
        let reason = "this command has no JSON output: omit --json";
        return Ok(fail(reason, crm_api::exit::USAGE, true));
    }
    dispatch(cli, options, tools)
}

/// Runs a parsed command line. The result is as for [`run`].
fn dispatch(cli: Cli, options: Options, tools: &ToolTables) -> Result<i32, BinaryCommand> {
    let open = || Session::open(&options);
    // Takes the result of a `run_offline`, which hands back a verb that needs a cluster as `Err`.
    let offline_or_connected = |offline: Result<anyhow::Result<()>, Noun>| match offline {
        Ok(result) => result.map(|()| 0),
        Err(noun) => run_connected(noun, &options),
    };

    let result = match cli.noun {
        Noun::Daemon(args) => return Err(BinaryCommand::Daemon(args)),
        Noun::Witness(args) if args.join => cluster::witness::join(cli.global.json).map(|()| 0),
        Noun::Witness(args) => return Err(BinaryCommand::Witness(args)),
        Noun::Remote(args) => return Err(BinaryCommand::Remote(args)),
        Noun::Keygen { out } => return Err(BinaryCommand::Keygen(out, cli.global.json)),
        Noun::Doctor(args) => return Err(BinaryCommand::Doctor(args, cli.global.json)),
        Noun::Check(mut args) => {
            args.options = options;
            return Err(BinaryCommand::Check(args));
        }
        Noun::Takeover(args) => return Err(BinaryCommand::Takeover(args, cli.global.json)),
        Noun::Demo(args) => demo::run(&args, tools.names).map(|()| 0),
        Noun::Completion { shell, program } => {
            manual::completion(command(), tools, &program, shell).map(|()| 0)
        }
        Noun::Man { all: Some(directory), .. } => {
            manual::write_all(command(), tools, &directory).map(|()| 0)
        }
        Noun::Man { page, all: None } => manual::show(command(), tools, &page).map(|()| 0),
        Noun::Candidates { words } => {
            // Without a cluster, some names are still known.
            let cib = open().and_then(|mut session| session.cib()).ok();
            let found = candidates::after(&command(), &words, cib.as_ref());
            for name in found {
                outln!("{name}");
            }
            Ok(0)
        }
        Noun::SupportBundle(args) => report::run(&args, cli.global.json).map(|()| 0),
        Noun::Web(args) => web::run(args),
        Noun::Sbd(args) => match args.watches() {
            Some((disks, node)) => return Err(BinaryCommand::WatchDisks(disks, node)),
            None => sbd::run(args, cli.global.json, cli.global.force).map(|()| 0),
        },
        Noun::Node(node::Verb::Reboot(args)) => reboot::run(&args, &options),
        Noun::Node(node::Verb::Abandon(args)) => {
            open().and_then(|mut s| cluster::abandon::run(&mut s, &args))
        }
        Noun::Cluster(cluster::Verb::Restore(args)) => backup::restore(&args, &options),
        Noun::Cluster(cluster::Verb::Status) => open().and_then(|mut s| cluster::status(&mut s)),
        Noun::Cluster(cluster::Verb::Verify { file, args }) => {
            Session::open(&Options { file, ..options.clone() })
                .and_then(|mut s| verify::run(&mut s, &args))
        }
        Noun::Cluster(verb) => {
            offline_or_connected(verb.run_offline(cli.global.json).map_err(Noun::Cluster))
        }
        Noun::Resource(verb) => {
            offline_or_connected(verb.run_offline(cli.global.json).map_err(Noun::Resource))
        }
        Noun::Property(property::Verb::Describe { name }) => {
            settings::describe(name.as_deref(), tools, cli.global.json).map(|()| 0)
        }
        Noun::Cib(cib::Verb::Schemas { .. }) if options.dry_run => {
            Err(admin_ops::ErrorKind::Usage.error(session::NO_PREVIEW))
        }
        Noun::Cib(cib::Verb::Schemas { directory }) => cib::schemas(&directory, tools).map(|()| 0),
        Noun::Cib(verb) => {
            offline_or_connected(verb.run_offline(cli.global.json).map_err(Noun::Cib))
        }
        Noun::Quorum(verb) => {
            offline_or_connected(verb.run_offline(cli.global.json).map_err(Noun::Quorum))
        }
        Noun::History(args) => history::run(args, cli.global.json, cli.global.force),
        Noun::Health => Ok(health::run(&options)),
        Noun::Compare(args) => compare::run(&args, cli.global.json),
        Noun::Stonith(stonith::Verb::Audit(args)) => {
            open().and_then(|mut s| audit::run(&mut s, &args))
        }
        Noun::Stonith(stonith::Verb::Drill(args)) => {
            open().and_then(|mut s| fence_drill::run(&mut s, &args))
        }
        Noun::Stonith(verb) => {
            offline_or_connected(verb.run_offline(cli.global.json).map_err(Noun::Stonith))
        }
        Noun::App(verb) => open().and_then(|mut s| app::run(&mut s, verb)),
        Noun::Database(verb) => open().and_then(|mut s| database::run(&mut s, verb)),
        Noun::Readiness(args) => open().and_then(|mut s| readiness::run(&mut s, &args)),
        Noun::Drill(args) => open().and_then(|mut s| drill::run(&mut s, &args)),
        Noun::Verify(args) => open().and_then(|mut s| verify::run(&mut s, &args)),
        Noun::Edit(asking) => open().and_then(|mut s| config::edit(&mut s, &asking)),
        Noun::Apply(args) => open().and_then(|mut s| apply::run(&mut s, &args)),
        Noun::Import(args) if !args.needs_cluster() => {
            import::print(&args, cli.global.json).map(|()| 0)
        }
        Noun::Import(args) => open().and_then(|mut s| import::run(&mut s, &args)),
        noun => run_connected(noun, &options),
    };
    Ok(exit_status(result, cli.global.json))
}

/// Reports a command's error, if any, and returns its exit status.
fn exit_status(result: anyhow::Result<i32>, json: bool) -> i32 {
    admin_base::print::exit_status(result.unwrap_or_else(|error| {
        fail(&text_of(&error), status_of(&error).unwrap_or(crm_api::exit::ERROR), json)
    }))
}

/// The exit status attached to an error.
fn status_of(error: &anyhow::Error) -> Option<i32> {
    let unreadable = || error.is::<common_fs::Error>().then_some(crm_api::exit::DATAERR);
    admin_ops::shared::error::exit_status(error).or_else(unreadable)
}

/// Attaches an exit status to an error, unless it already has one.
fn with_status(error: anyhow::Error, status: i32) -> anyhow::Error {
    admin_ops::shared::edit::refusal(status_of(&error).unwrap_or(status), text_of(&error))
}

/// Reports why a command failed; returns its exit status.
fn fail(text: &str, status: i32, json: bool) -> i32 {
    if json {
        errln!("{}", serde_json::json!({ "error": text, "exit_status": status }));
    } else {
        errln!("systole: {text}");
    }
    status
}

/// Runs one of several related command lines (without the program name) over one session.
fn run_in(session: &mut Session, words: &[String]) -> anyhow::Result<()> {
    let words = std::iter::once("systole").chain(words.iter().map(String::as_str));
    execute(Cli::try_parse_from(words)?.noun, session)
}

/// Opens a session, runs a command in it, and waits for its effects if `--wait` was given.
fn run_connected(noun: Noun, options: &Options) -> anyhow::Result<i32> {
    let mut session = Session::open(options)?;
    execute(noun, &mut session)?;
    session.finish()
}

/// Runs a command in an open session.
fn execute(noun: Noun, session: &mut Session) -> anyhow::Result<()> {
    match noun {
        Noun::Status(args) => status::run(session, &args),
        Noun::Explain(args) => explain::run(session, &args),
        Noun::Apply(args) => apply::run(session, &args).map(|_| ()),
        Noun::Confirm => apply::confirm(session),
        Noun::Procedure(verb) => procedure::run(session, &verb),
        Noun::Update(verb) => update::run(session, &verb),
        Noun::Import(args) => import::run(session, &args).map(|_| ()),
        Noun::Membership => membership::run(session),
        Noun::Cluster(verb) => cluster::run(session, verb),
        Noun::Resource(verb) => resource::run(session, verb),
        Noun::App(verb) => app::run(session, verb).map(|_| ()),
        Noun::Database(verb) => database::run(session, verb).map(|_| ()),
        Noun::Volume(verb) => volume::run(session, verb),
        Noun::Constraint(verb) => constraint::run(session, verb),
        Noun::Stonith(verb) => stonith::run(session, verb),
        Noun::Node(verb) => node::run(session, verb),
        Noun::Property(verb) => property::run(session, verb),
        Noun::Cib(verb) => cib::run(session, verb),
        Noun::History(args) => history::run(args, session.json, session.force).map(|_| ()),
        Noun::Incident(args) => incident::run(session, args),
        Noun::Config(verb) => config::run(session, verb),
        Noun::Edit(asking) => config::edit(session, &asking).map(|_| ()),
        Noun::Tag(verb) => objects::run(session, "tag", verb),
        Noun::Alert(verb) => objects::run(session, "alert", verb),
        Noun::Acl(verb) => acl::run(session, verb),
        Noun::Ticket(verb) => ticket::run(session, &verb),
        Noun::Secret(verb) => secret::run(&verb, session.json),
        Noun::Quorum(verb) => quorum::run(session, &verb),
        Noun::Readiness(args) => readiness::run(session, &args).map(|_| ()),
        Noun::Verify(args) => verify::run(session, &args).map(|_| ()),
        // `dispatch` has run these, and never passes them on.
        Noun::Daemon(_)
        | Noun::Witness(_)
        | Noun::Remote(_)
        | Noun::Keygen { .. }
        | Noun::Demo(_)
        | Noun::Doctor(_)
        | Noun::Check(_)
        | Noun::Drill(_)
        | Noun::Health
        | Noun::Compare(_)
        | Noun::Takeover(_)
        | Noun::Completion { .. }
        | Noun::Candidates { .. }
        | Noun::SupportBundle(_)
        | Noun::Man { .. }
        | Noun::Web(_)
        | Noun::Sbd(_) => Ok(()),
    }
}

/// Reports the result of [`BinaryCommand::Keygen`]. Returns the exit status.
pub fn report_keygen(file: &Path, result: Result<(), String>, json: bool) -> i32 {
    if let Err(reason) = result {
        return fail(&reason, crm_api::exit::ERROR, json);
    }
    let file = file.display().to_string();
    let text = format!("wrote {file}: copy it to the same path on every node");
    print_done(json, "created", &[&file], &text);
    admin_base::print::exit_status(crm_api::exit::OK)
}

fn warn(json: bool, text: &str) {
    if json {
        errln!("{}", serde_json::json!({ "warning": text }));
    } else {
        errln!("warning: {text}");
    }
}

/// Prints a line of standard error that has its own prefix; with `--json`, it becomes a warning.
fn print_tool_warning(json: bool, line: &str) {
    if json {
        warn(json, line);
    } else {
        errln!("{line}");
    }
}

/// Reports an error as the equivalent tool does.
fn tool_error(tool: &str, error: &ToolError, json: bool) -> anyhow::Error {
    let mut reason = format!("{tool}: {}", error.text);
    if !json {
        errln!("{reason}");
        reason = format!("{tool} failed");
    }
    admin_ops::shared::edit::refusal(error.exit, reason)
}

/// Prints a notice that scripts also need: with `--json`, it becomes a warning.
fn note(json: bool, text: &str) {
    if json {
        warn(json, text);
    } else {
        outln!("{text}");
    }
}

/// Reports a command's outcome for the named nodes, disks or files: a sentence, or one line of JSON.
fn print_done(json: bool, outcome: &str, names: &[&str], text: &str) {
    if json {
        outln!("{}", serde_json::json!({ "outcome": outcome, "names": names }));
    } else {
        outln!("{text}");
    }
}

/// Prints a list as JSON, or one line per item, formatted by `line`.
fn print_list<T: serde::Serialize>(json: bool, items: &[T], line: impl Fn(&T) -> String) {
    if json {
        print_json(&items);
    } else {
        for item in items {
            outln!("{}", line(item));
        }
    }
}

/// Prints names and values.
fn print_pairs(json: bool, pairs: Vec<(String, String)>) {
    #[derive(serde::Serialize)]
    struct Pair {
        name: String,
        value: String,
    }
    let pairs: Vec<Pair> = pairs.into_iter().map(|(name, value)| Pair { name, value }).collect();
    let line = |pair: &Pair| format!("{}={}", pair.name, pair.value);
    print_list(json, &pairs, |pair| common_text::single_line(&line(pair)).into_owned());
}

fn print_json(value: &impl serde::Serialize) {
    match serde_json::to_string_pretty(value) {
        Ok(text) => outln!("{text}"),
        Err(error) => errln!("systole: cannot print as JSON: {error}"),
    }
}

#[cfg(test)]
mod documentation;
#[cfg(test)]
mod published;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grammar_is_sound() {
        command().debug_assert();
    }
}
