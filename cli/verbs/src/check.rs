//! `systole check`: what would fail next.

use std::path::Path;

use admin_ops::judge::check::{self, Host};
use admin_ops::judge::readiness;
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::state::status::health::{Code, Problem, Remedy, Severity};
use crm_api::exit;

use crate::doctor::{self, Probes};
use crate::options::Options;
use crate::session::Session;
use crate::{health, print_json};

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Repeat the readiness checks on all nodes and try every fence device first, for example after a repair
    #[arg(long)]
    recheck: bool,
    #[arg(skip)]
    pub(crate) options: Options,
}

/// Prints the forecast and the problems. Exit status: 1 if one is critical, 0 if all are notices, and 190 otherwise.
pub fn run(args: &Args, probes: &Probes) -> i32 {
    crate::exit_status(check(args, probes), args.options.json)
}

fn check(args: &Args, probes: &Probes) -> anyhow::Result<i32> {
    let mut session = Session::open(&args.options)?;
    if args.recheck {
        session.ensure_live()?;
        readiness::recheck(&mut session)?;
    }
    let host = if session.is_live() { examine_host(probes) } else { Host::default() };
    let report = check::run(&mut session, host)?;

    if session.json {
        print_json(&report);
    } else {
        if !report.forecast.rows.is_empty() {
            outln!("{}", report.forecast);
        }
        outln!("{}", report.summary);
        out!("{}", health::lines(&report.problems));
    }
    Ok(match report.problems.first().map(|problem| problem.severity) {
        None | Some(Severity::Notice) => exit::OK,
        Some(Severity::Warning | Severity::Unknown) => exit::DEGRADED,
        Some(Severity::Critical) => exit::ERROR,
    })
}

/// A remote node has no `corosync.conf`, and only root can read the key.
fn examine_host(probes: &Probes) -> Host {
    let conf = Path::new(CONF);
    let problems = if conf.exists() && nix::unistd::geteuid().is_root() {
        doctor::problems(conf, probes)
    } else {
        let remedy = Remedy::repair("Run this command as root on a cluster node");
        vec![Problem::new(Code::HostUnchecked, "This host was not examined", remedy)]
    };
    Host { problems }
}

/// The table with which `check` begins. It ends other commands' output, so it is left out if it cannot be made.
pub(crate) fn forecast(session: &mut Session) -> Option<String> {
    let table = admin_ops::judge::forecast::table(session, readiness::Effort::QUICK).ok()?;
    (!table.rows.is_empty()).then(|| table.to_string())
}
