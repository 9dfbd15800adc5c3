//! `systole drill`: proves the failover, and shows the results.

use std::io::IsTerminal;
use std::time::Duration;

use admin_ops::drill::{self, Preview, Report, Scope, Verdict};
use admin_ops::shared::edit::no_such;
use admin_ops::{Cluster, ErrorKind};
use common_text::single_line;
use crm_api::exit;
use nix::sys::signal::{SigSet, Signal};

use crate::apply::prompt_yes_no;
use crate::outcome::DECLINED;
use crate::session::Session;
use crate::{print_json, print_list};

#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Also kill each service, test each node's fencing, and power off and cut off each active node
    #[arg(long)]
    hard: bool,
    /// Also have a person pull the network cables and the power cords of each active node
    #[arg(long)]
    guided: bool,
    /// Only this resource, with all that must run on the same node
    #[arg(long, value_name = "RESOURCE")]
    service: Option<String>,
    /// Only moves from and to this node, and only its failure
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Your own test, which must exit with 0 while the services work. A node runs it as root, again and again
    #[arg(long, value_name = "COMMAND", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    probe: Option<String>,
    /// The time limit for a recovery, and for the return of a node
    #[arg(long, value_name = "SECONDS", default_value_t = drill::DEFAULT_TIMEOUT.as_secs(),
        value_parser = clap::value_parser!(u64).range(10..=drill::TIMEOUT_MAX.as_secs()))]
    timeout: u64,
    /// Only show the steps, with the forecast for each
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// List the last 12 drills
    List,
    /// Show the result of a drill
    ///
    /// The exit status is 0 if it has passed, 1 if not, and 105 if there has been none.
    Report {
        /// The drill, as in `list` (default: the last one)
        id: Option<String>,
        /// Print one page of HTML that needs no other file
        #[arg(long)]
        html: bool,
    },
}

pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    match &args.verb {
        Some(Verb::Report { id, html }) => return show(session, id.as_deref(), *html),
        Some(Verb::List) => return list(session),
        None => {}
    }

    let scope = Scope {
        service: args.service.clone(),
        node: args.node.clone(),
        is_hard: args.hard,
        is_guided: args.guided,
        command: args.probe.clone(),
        timeout_s: args.timeout,
    };
    let policy = session.consent(Duration::ZERO);
    let preview = drill::preview(session, &scope, policy)?;

    if !session.json {
        outln!("{preview}");
    }
    if args.dry_run {
        if session.json {
            print_json(&preview);
        }
        return Ok(exit::OK);
    }
    if !args.yes && !is_confirmed(session, &preview)? {
        return Ok(DECLINED);
    }

    let json = session.json;
    cancel_on_signal(json)?;
    if !json {
        outln!("");
    }
    let report =
        drill::run(session, preview, policy, |step| progress!(json, "{}", single_line(step)))?;
    if !json {
        outln!("");
    }
    Ok(print_report(&report, json))
}

fn is_confirmed(session: &Session, preview: &Preview) -> anyhow::Result<bool> {
    if session.json || !std::io::stdin().is_terminal() {
        return Err(ErrorKind::Usage
            .error("not a terminal: use --yes to run the drill without confirmation"));
    }
    prompt_yes_no(&preview.question())
}

/// The first Ctrl-C stops the drill, and the command then follows its way back. The second one leaves it to the cluster.
///
/// The command is also ended by SIGHUP and SIGTERM, but the drill goes on: it causes both itself, when it restarts the
/// host of this command, or moves the address of its SSH session.
fn cancel_on_signal(json: bool) -> anyhow::Result<()> {
    let signals = SigSet::from_iter([Signal::SIGINT]);
    signals.thread_block()?;

    std::thread::spawn(move || {
        if signals.wait().is_ok() {
            let connected =
                admin_base::client::connect().map(Cluster::over).map_err(anyhow::Error::from);
            match connected.and_then(|mut cluster| drill::cancel(&mut cluster)) {
                Ok(true) => {
                    progress!(
                        json,
                        "Interrupted: the cluster puts the services back. Press Ctrl-C again to leave it to that."
                    );
                    let _ = signals.wait();
                }
                Ok(false) => {}
                Err(error) => errln!(
                    "systole: the drill could not be stopped: {error:#}; see 'systole procedure list'"
                ),
            }
        }
        std::process::exit(128 + Signal::SIGINT as i32);
    });
    Ok(())
}

fn list(session: &mut Session) -> anyhow::Result<i32> {
    let reports = drill::all(&session.cib()?);
    print_list(session.json, &reports, |report| {
        let scope = report.scope.as_deref().unwrap_or("systole drill");
        single_line(&format!("{}  {}  {scope}: {}", report.id, report.user, report.summary))
            .to_string()
    });
    if reports.is_empty() && !session.json {
        session.report("There has been no drill.");
    }
    Ok(exit::OK)
}

fn show(session: &mut Session, id: Option<&str>, html: bool) -> anyhow::Result<i32> {
    if html && session.json {
        return Err(ErrorKind::Usage.error("--html and --json cannot be used together"));
    }
    let none = || {
        no_such("there has been no drill; see its steps with 'systole drill --dry-run'".to_owned())
    };
    let report = match id {
        Some(id) => drill::find(session, id)?,
        None => drill::last(session)?.ok_or_else(none)?,
    };

    if html {
        outln!("{}", report.to_html());
        return Ok(status_of(&report));
    }
    Ok(print_report(&report, session.json))
}

fn print_report(report: &Report, json: bool) -> i32 {
    if json {
        print_json(report);
    } else {
        outln!("{report}");
    }
    status_of(report)
}

fn status_of(report: &Report) -> i32 {
    if report.verdict == Verdict::Passed { exit::OK } else { exit::ERROR }
}
