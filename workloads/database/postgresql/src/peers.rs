//! Tries replication connections to other members, each on its own thread.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use common_fs::shortage;
use database_replication::{Details, Reports};

use super::config::Config;
use super::installation::{Installation, output_within};
use super::settings::conninfo;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(4);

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

            let mut login = login(config, installation, &report.details);
            let attempt = move || output_within(&mut login, TIMEOUT).is_ok();
            peer.tried_at = Some(Instant::now());
            peer.attempt = Some(shortage::thread(attempt));
        }
    }
}

/// A command that logs in to a member's server as its standbys do.
pub(super) fn login(config: &Config, installation: &Installation, member: &Details) -> Command {
    let target = conninfo(config, member, "systole_probe");
    let mut psql = installation.command("psql");
    psql.args(["--no-psqlrc", "--no-password", "--command=IDENTIFY_SYSTEM"]);
    psql.arg(format!("--dbname={target} replication=true"));
    psql
}
