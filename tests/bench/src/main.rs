//! Benchmarks: `cargo run --release -p tests-bench -- NAME`; `--help` lists them.
//!
//! Each measures Systole and, as the baseline, Debian's Pacemaker and Corosync in the same run.
//! [`testbed::Testbed`] is a cluster of either stack on simulated hosts. The method and the current
//! results are in `manual/src/developers/performance.md`.

mod batch;
mod commands;
mod config;
mod connections;
mod database;
mod deployments;
mod failover;
mod faults;
mod fences;
mod figures;
mod footprint;
mod groups;
mod headline;
mod installed;
mod nodes;
mod pacemaker;
mod patroni;
mod policy;
mod previews;
mod recovery;
mod remotes;
mod report;
mod rooms;
mod stack;
mod status;
mod steps;
mod switchovers;
mod testbed;
mod tools;
mod two_nodes;
mod vip;

use std::process::Command;

use anyhow::{Context, ensure};
use clap::Parser;

/// Benchmarks Systole against Pacemaker and Corosync on this machine.
#[derive(Parser)]
enum Verb {
    /// Processor time of everyday commands, by the number of resources. Needs root, curl and resource-agents
    Commands(commands::Args),
    /// Processor time for the connections of an address that resets them. Needs root and python3
    Connections(connections::Args),
    /// PostgreSQL write downtime after faults and planned moves, and its idle cost, compared with Patroni. Needs root and postgresql-15
    Database(database::Args),
    /// A database in two rooms: its commits, and the loss of the primary's room. Needs root, postgresql-15 and
    /// iputils-ping
    Rooms(rooms::Args),
    /// What clients see during deployments of an application, and after the loss of a host, compared with Docker Swarm. Needs root, podman,
    /// docker.io, docker-registry, haproxy and busybox-static
    Deployments(deployments::Args),
    /// Generated disturbances of the network, each on Systole and on Pacemaker. Needs root, nftables and
    /// resource-agents
    Differential(faults::differential::Args),
    /// One cluster under random faults and planned work, with clients and the daemons' growth watched. Needs the
    /// same as `faults`
    Endurance(faults::endurance::Args),
    /// Outages of an address, a container and a database after faults of one node. Needs root, nftables,
    /// podman, busybox-static and postgresql-15
    Faults(faults::Args),
    /// Time from switching a host off until the fence is confirmed, for each kind of device. Needs root,
    /// ipmitool and the unpacked packages of the end-to-end tests
    Fences(fences::Args),
    /// Recovery times after faults, and memory usage. Needs root and nft (package nftables)
    Figures(figures::Args),
    /// Process group messaging, compared with Corosync. Needs root, Debian's package corosync, and a build of
    /// membership-libraries and tests-xtask
    Groups(groups::Args),
    /// Start, resource starts and memory of three nodes. Needs root and resource-agents
    Headline(headline::Args),
    /// Checks that processor and disk load causes no fence and no failover. Needs the same as `faults`
    Load(faults::load::Args),
    /// Startup and stability of a large cluster on this machine. Needs root
    Nodes(nodes::Args),
    /// Speed and memory of the policy engine
    Policy(policy::Args),
    /// Time of the status, the health check and the preview of one change, by the size of the CIB
    Previews(previews::Args),
    /// Outage of an address after the loss of its node, with two and three nodes. Needs root, nftables, ipmitool,
    /// user-mode-linux and the unpacked packages of the end-to-end tests
    Recovery(recovery::Args),
    /// Many remote nodes, and the loss of one of their connection hosts. Needs root
    Remotes(remotes::Args),
    /// Errors and pauses that clients of PgBouncer see during switchovers. Needs root, postgresql-15 and pgbouncer
    Switchovers(switchovers::Args),
    /// Speed of the tools, and CIB changes per second. Needs root
    Tools(tools::Args),
    /// A host is switched off in a cluster of two nodes with a witness or a database. Needs root, corosync-qdevice,
    /// corosync-qnetd and postgresql-15
    TwoNodes(two_nodes::Args),
    /// Outage of a virtual IP address after three faults, compared with keepalived. Needs root and keepalived
    Vip(vip::Args),
}

fn main() -> anyhow::Result<()> {
    let verb = Verb::parse();
    build_systole()?;
    match verb {
        Verb::Commands(args) => commands::run(&args),
        Verb::Connections(args) => connections::run(&args),
        Verb::Database(args) => database::run(&args),
        Verb::Rooms(args) => rooms::run(&args),
        Verb::Deployments(args) => deployments::run(&args),
        Verb::Differential(args) => faults::differential::run(&args),
        Verb::Endurance(args) => faults::endurance::run(&args),
        Verb::Faults(args) => faults::run(&args),
        Verb::Fences(args) => fences::run(&args),
        Verb::Figures(args) => figures::run(&args),
        Verb::Groups(args) => groups::run(&args),
        Verb::Headline(args) => headline::run(&args),
        Verb::Load(args) => faults::load::run(&args),
        Verb::Nodes(args) => nodes::run(&args),
        Verb::Policy(args) => policy::run(&args),
        Verb::Previews(args) => previews::run(&args),
        Verb::Recovery(args) => recovery::run(&args),
        Verb::Remotes(args) => remotes::run(&args),
        Verb::Switchovers(args) => switchovers::run(&args),
        Verb::Tools(args) => tools::run(&args),
        Verb::TwoNodes(args) => two_nodes::run(&args),
        Verb::Vip(args) => vip::run(&args),
    }
}

/// Builds `systole` with this program's profile, unless `SYSTOLE_BIN` names a binary.
fn build_systole() -> anyhow::Result<()> {
    let cargo = std::env::var_os("CARGO");
    let (None, Some(cargo)) = (std::env::var_os("SYSTOLE_BIN"), cargo) else { return Ok(()) };
    let mut build = Command::new(cargo);
    build.args(["build", "--quiet", "-p", "cli-systole", "-p", "membership-libraries"]);
    build.args(["-p", "tests-xtask", "-p", "web-server"]);
    // `target/PROFILE/tests-bench`; the directory of the `dev` profile is `debug`.
    let program = std::env::current_exe().context("cannot find this program")?;
    let directory = program.parent().and_then(|directory| directory.file_name());
    let profile =
        directory.and_then(|name| name.to_str()).context("this program has no profile")?;
    build.args(["--profile", if profile == "debug" { "dev" } else { profile }]);
    let status = build.status().context("cannot run cargo")?;
    ensure!(status.success(), "systole could not be built");
    Ok(())
}
