//! `systole takeover`: switches a running cluster from Pacemaker to Systole, or back.
//!
//! `crm_procedures::takeover` decides each node's steps. With `--ssh`, this command runs itself on the other nodes, one
//! [`Stage`] at a time.

mod checks;
mod cluster;
mod facts;
mod files;
mod findings;
mod leftovers;
mod packages;
mod program;
mod ssh;
mod stack;
mod steps;

use std::io::IsTerminal;
use std::time::Duration;

use admin_ops::shared::edit::refusal;
use anyhow::ensure;
use clap::ValueEnum;
use crm_api::exit;
use crm_procedures::takeover::Action;

use self::findings::{Finding, Report};
use self::packages::Packages;
use self::ssh::Peers;
use self::stack::Stack;
use self::steps::Switch;
use crate::apply::prompt_yes_no;
use crate::doctor::Probes;
use crate::outcome::{DECLINED, UNSAFE};

/// Options of `systole takeover`.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Only list the obstacles; the exit status is 1 for errors and 190 for warnings
    #[arg(long, conflicts_with_all = ["yes", "force", "accept_plan", "no_wait", "wait"])]
    check: bool,
    /// Return to Pacemaker
    #[arg(long)]
    back: bool,
    /// Handle all nodes, by logging in to the others with an ssh key, as root or with sudo
    #[arg(long)]
    ssh: bool,
    /// A package of the new stack; can be repeated (default: the packages in the node's repositories)
    #[arg(long, value_name = "FILE|NAME")]
    package: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Continue despite the errors that --check lists
    #[arg(long)]
    force: bool,
    /// End maintenance mode even if resources will then be started, stopped or moved
    #[arg(long)]
    accept_plan: bool,
    /// Time to wait for the other nodes and for probes; on timeout, the exit status is 124
    #[arg(long, value_name = "SECONDS", default_value_t = 1800)]
    wait: u32,
    /// Return once this node runs the new stack, without waiting for the other nodes
    #[arg(long, conflicts_with_all = ["ssh", "accept_plan"])]
    no_wait: bool,
    #[arg(long, hide = true, conflicts_with_all = ["ssh", "check"])]
    stage: Option<Stage>,
    /// For the packages' scripts: only empty the control groups of the stopped stack
    #[arg(long, hide = true, exclusive = true)]
    move_leftovers: bool,
}

/// With `--ssh`, all nodes complete a stage before any begins the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Stage {
    Check,
    Prepare,
    Maintenance,
    /// Corosync keeps running, so that no Pacemaker loses quorum.
    StopManager,
    StopMembership,
    Install,
    Start,
}

/// Runs the command and returns its exit status.
pub fn run(args: &Args, json: bool, probes: &Probes) -> i32 {
    crate::exit_status(take_over(args, json, probes), json)
}

fn take_over(args: &Args, json: bool, probes: &Probes) -> anyhow::Result<i32> {
    if args.move_leftovers {
        return leftovers::move_out().map(|()| exit::OK);
    }

    let target = if args.back { Stack::Pacemaker } else { Stack::Systole };
    facts::ensure_supported_host()?;
    let switch = Switch {
        target,
        packages: Packages::new(target, &args.package)?,
        accepts_plan: args.accept_plan,
        timeout: Duration::from_secs(args.wait.into()),
        json,
    };
    let is_concurrent = args.ssh || args.stage.is_some();
    let here = |stage| run_stage(stage, &switch, is_concurrent, probes);
    let report = |outcome: &str, findings| {
        if json {
            crate::print_json(&Report { outcome: outcome.to_owned(), findings });
        }
    };
    let only_reads = args.check || args.stage == Some(Stage::Check);
    let _lock = (!only_reads).then(files::lock).transpose()?;
    if let Some(stage) = args.stage {
        report("waiting", here(stage)?);
        return Ok(exit::OK);
    }

    let peers = if args.ssh { Peers::connect(&switch)? } else { Peers::default() };
    let everywhere = |stage: Stage| {
        let value = stage.to_possible_value().expect("no stage is skipped");
        peers.run(value.get_name(), || here(stage))
    };
    let mut found = findings::merged(everywhere(Stage::Check)?);
    found.extend((args.check && cluster::is_unfinished()).then(checks::unfinished));
    if !json {
        found.iter().for_each(|finding| outln!("{finding}"));
    }
    let status = findings::exit_status(&found);
    if args.check {
        progress!(json, "{}", verdict(target, status, args.ssh)?);
        report("checked", found);
        return Ok(status);
    }
    if status == exit::ERROR && !args.force {
        report("refused", found);
        return Err(refusal(UNSAFE, "nothing was changed: fix the errors, or use --force"));
    }
    if !args.yes && !confirm(target, args.ssh, json)? {
        outln!("Nothing was changed.");
        return Ok(DECLINED);
    }

    everywhere(Stage::Prepare)?;
    let program = files::PROGRAM;
    progress!(json, "If interrupted, run '{program} takeover' with the same options.");
    // One node is enough for the changes of the CIB.
    here(Stage::Maintenance)?;
    for stage in [
        Stage::Maintenance,
        Stage::StopManager,
        Stage::StopMembership,
        Stage::Install,
        Stage::Start,
    ] {
        everywhere(stage)?;
    }
    if args.no_wait {
        progress!(
            json,
            "This node runs {target}. Switch the others, the last one without --no-wait."
        );
        report("waiting", found);
    } else {
        switch.finish()?;
        report("switched", found);
    }
    Ok(exit::OK)
}

fn run_stage(
    stage: Stage,
    switch: &Switch,
    is_concurrent: bool,
    probes: &Probes,
) -> anyhow::Result<Vec<Finding>> {
    match stage {
        Stage::Check if switch.target.other().manager_runs()? => {
            return Ok(checks::examine(&facts::gather(switch, is_concurrent, probes)?));
        }
        Stage::Check => switch.ensure_resumable(),
        Stage::Prepare => switch.prepare(),
        Stage::Maintenance => switch.advance(Action::SaveAttributes),
        Stage::StopManager => switch.advance(Action::StopManager),
        Stage::StopMembership => switch.advance(Action::StopMembership),
        Stage::Install => switch.advance(Action::Install),
        Stage::Start => switch.advance(Action::Start),
    }
    .map(|()| Vec::new())
}

fn verdict(target: Stack, status: i32, covers_all: bool) -> anyhow::Result<String> {
    let old = target.other();
    Ok(match (status, covers_all) {
        (exit::ERROR, _) => format!("Fix the errors before you switch to {target}."),
        _ if !old.manager_runs()? => {
            format!("{old} is not running here, so this node was not checked.")
        }
        (_, true) => format!("The cluster can switch to {target}."),
        (_, false) => {
            format!("This node can switch to {target}. Check the others too, or use --ssh.")
        }
    })
}

fn confirm(target: Stack, covers_all: bool, json: bool) -> anyhow::Result<bool> {
    ensure!(
        !json && std::io::stdin().is_terminal(),
        "not a terminal: use --yes to switch to {target}, or --check to only list the obstacles"
    );
    let subject = if covers_all { "all nodes" } else { "this node" };
    outln!("Resources keep running, but are not recovered until all nodes have switched.");
    prompt_yes_no(&format!("Switch {subject} to {target}?"))
}
