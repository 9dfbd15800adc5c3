//! Tries replication connections to other members, each on its own thread.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use database_replication::Reports;

use super::config::Config;
use super::installation::Installation;
use super::settings::conninfo;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(4);
const POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Peer {
    attempt: Option<JoinHandle<bool>>,
    tried_at: Option<Instant>,
    has_accepted: bool,
}

#[derive(Default)]
pub(super) struct Peers(BTreeMap<String, Peer>);

impl Peers {
    pub(super) fn reached(&self) -> BTreeSet<String> {
        self.0.iter().filter(|(_, peer)| peer.has_accepted).map(|(node, _)| node.clone()).collect()
    }

    /// Keeps trying `nodes`, and forgets the results of all others.
    pub(super) fn probe(
        &mut self,
        nodes: &[String],
        reports: &Reports,
        config: &Config,
        installation: &Installation,
    ) {
        self.0.retain(|node, _| nodes.contains(node));

        for (node, report) in reports.iter().filter(|(node, _)| nodes.contains(node)) {
            let peer = self.0.entry(node.clone()).or_default();
            if let Some(attempt) = peer.attempt.take_if(|attempt| attempt.is_finished()) {
                peer.has_accepted = attempt.join().unwrap_or(false);
            }
            if peer.attempt.is_some() || peer.tried_at.is_some_and(|at| at.elapsed() < INTERVAL) {
                continue;
            }

            let target = conninfo(config, &report.details, "systole_probe");
            let mut psql = installation.command("psql");
            psql.args(["--no-psqlrc", "--no-password", "--command=IDENTIFY_SYSTEM"]);
            psql.arg(format!("--dbname={target} replication=true"));
            peer.tried_at = Some(Instant::now());
            peer.attempt = Some(std::thread::spawn(move || succeeds(psql).unwrap_or(false)));
        }
    }
}

fn succeeds(mut command: Command) -> std::io::Result<bool> {
    let began = Instant::now();
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    while child.try_wait()?.is_none() {
        if began.elapsed() >= TIMEOUT {
            child.kill()?;
        }
        sleep(POLL);
    }
    Ok(child.wait()?.success())
}
