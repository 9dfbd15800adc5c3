//! `systole node reboot`: reboots nodes one at a time.

use std::io::IsTerminal;
use std::time::Duration;

use admin_ops::Cluster;
use admin_ops::operate::reboot::{self, New, Progress};
use anyhow::{Context, bail, ensure};

use crate::apply::prompt_yes_no;
use crate::options::Options;
use crate::outcome::{CHANGES_PENDING, DECLINED};
use crate::session::Session;
use crate::{print_done, print_json};

const POLL: Duration = Duration::from_millis(500);
/// The number of failed polls that are tolerated while the local daemon restarts.
const ERRORS_MAX: u32 = 240;
const CONTINUES: &str =
    "The reboot continues without this command; see 'systole node reboot --status'.";

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("settings").multiple(true).conflicts_with_all(["status", "resume", "cancel"]))]
pub(crate) struct Args {
    /// The nodes, in this order
    #[arg(group = "task", value_name = "NODE")]
    nodes: Vec<String>,
    /// Reboot all cluster nodes, the local one last
    #[arg(long, group = "task")]
    all: bool,
    /// Run this shell command as root on each node once it is drained, such as a package upgrade
    #[arg(long, value_name = "COMMAND", group = "settings")]
    run: Option<String>,
    /// Time limit for each phase: draining, the command, the reboot and the recovery (default: 1800)
    #[arg(long, value_name = "SECONDS", group = "settings")]
    timeout: Option<u32>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Return as soon as the reboot has begun
    #[arg(long, conflicts_with_all = ["status", "cancel"])]
    no_wait: bool,
    /// Show the progress
    #[arg(long, group = "task")]
    status: bool,
    /// Continue after a failure, and follow the progress; --force accepts the present redundancy
    #[arg(long, group = "task")]
    resume: bool,
    /// Reboot no further node
    #[arg(long, group = "task")]
    cancel: bool,
    /// Used by the daemon, which passes the boot id and its state directory
    #[arg(long, exclusive = true, hide = true, num_args = 2)]
    worker: Vec<String>,
}

pub(crate) fn run(args: &Args, options: &Options) -> anyhow::Result<i32> {
    if let [boot_id, state_dir] = &args.worker[..] {
        return admin_bootstrap::reboot::work(boot_id, state_dir.as_ref()).map(|()| 0);
    }
    let (session, json) = (&mut Session::open(options)?, options.json);
    if args.status {
        match reboot::progress(&session.cib()?)? {
            progress if json => print_json(&progress),
            Some(progress) => outln!("{}", progress.text),
            None => outln!("No reboot is in progress."),
        }
        return Ok(0);
    }
    if args.cancel {
        print_done(json, "cancelled", &[], &reboot::cancel(session)?);
        return Ok(0);
    }
    if args.resume {
        return follow(reboot::resume(session, options.force)?, args, options);
    }
    let new = New { nodes: args.nodes.clone(), all: args.all, timeout_s: args.timeout };
    let plan = reboot::plan(session, &new, options.force)?;
    plan.warnings.iter().for_each(|text| session.warn(text));
    if !json {
        outln!("Nodes to reboot, one at a time: {}", plan.nodes.join(", "));
        plan.effects.iter().for_each(|line| outln!("  {line}"));
    }
    if options.dry_run {
        if json {
            print_json(&plan)
        } else {
            outln!("Dry run: nothing was changed.")
        }
        return Ok(CHANGES_PENDING);
    }
    if !args.yes {
        ensure!(
            !json && std::io::stdin().is_terminal(),
            "not a terminal: use --yes to reboot or --dry-run to preview"
        );
        if !prompt_yes_no("Reboot?")? {
            outln!("Nothing was changed.");
            return Ok(DECLINED);
        }
    }
    follow(reboot::begin(session, &plan, args.run.as_deref())?, args, options)
}

/// The progress of this reboot, whether it has succeeded, and the local node.
fn poll(id: u64) -> anyhow::Result<(Option<Progress>, bool, String)> {
    let mut cluster = Cluster::over(crm_ipc::Client::connect()?);
    let progress = reboot::progress(&cluster.cib()?)?.filter(|progress| progress.id == id);
    Ok((progress, reboot::has_succeeded(&mut cluster, id)?, cluster.info()?.name))
}

/// Prints the progress until the reboot ends, or the local host is about to go down.
fn follow(id: u64, args: &Args, options: &Options) -> anyhow::Result<i32> {
    let (json, began) = (options.json, std::time::Instant::now());
    let (mut last, mut errors) = (None::<Progress>, 0);
    loop {
        match poll(id) {
            Err(error) if errors == ERRORS_MAX => return Err(error).context(CONTINUES),
            Err(_) => errors += 1,
            Ok((None, false, _)) => bail!("the reboot was cancelled"),
            Ok((None, true, _)) => {
                let all = last
                    .iter()
                    .flat_map(|last| last.done.iter().chain([&last.node]).chain(&last.pending));
                let names: Vec<&str> = all.map(String::as_str).collect();
                print_done(
                    json,
                    "rebooted",
                    &names,
                    "The reboot is complete, and redundancy is back.",
                );
                return Ok(0);
            }
            Ok((Some(progress), _, local)) => {
                ensure!(!progress.failed, "{}", progress.text);
                if last.as_ref() != Some(&progress) {
                    progress!(json, "{}", progress.text);
                }
                if args.no_wait || (progress.node == local && progress.phase == "rebooting") {
                    print_done(json, "rebooting", &[&progress.node], CONTINUES);
                    return Ok(0);
                }
                (last, errors) = (Some(progress), 0);
            }
        }
        if options.wait.is_some_and(|limit| began.elapsed() > limit) {
            return Err(
                admin_ops::ErrorKind::Timeout.error(format!("--wait has expired. {CONTINUES}"))
            );
        }
        std::thread::sleep(POLL);
    }
}
