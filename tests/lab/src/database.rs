//! A cluster with the database `pg` of `systole database`, and clients that write to it.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::ops::Deref;
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::Value;

use crate::{Bmc, Cluster, Lab, LabBuilder, TIME_LIMIT, Writers};

/// Runs the daemon and restarts it after a crash, like its unit. A host stays out of the cluster while the
/// file `hold` exists, or until it has been added.
const BOOT: &str = "chown postgres: /var/lib/postgresql; await-recovery
while [ -e /etc/corosync/hold ] || { [ $(hostname) = \"$SPARE\" ] && [ ! -e /run/joined ]; }; do sleep 0.1; done
while systole daemon; [ $? = 137 ]; do :; done
exec sleep infinity";

/// The cluster and its writing clients. Methods panic with the logs on timeout.
pub struct Database {
    // Dropped before the hosts.
    writers: Option<Writers>,
    cluster: Cluster,
}

impl Deref for Database {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Database {
    /// The address of the primary.
    pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
    /// The agent's directory on each node.
    pub const HOME: &str = "/var/lib/postgresql/systole/pg";
    /// A line of `pg_hba.conf` for the writers.
    pub const HBA: &str = "host all postgres 10.77.0.0/24 trust";

    /// Hosts that each have their own `/var/lib/postgresql`.
    pub fn lab(name: &str, nodes: usize) -> LabBuilder {
        Database::lab_of(name, nodes, &crate::systole())
    }

    /// Like `lab`, with another program at this path on the hosts.
    pub fn lab_of(name: &str, nodes: usize, program: &std::path::Path) -> LabBuilder {
        Lab::cluster_of(name, nodes, "", program)
            .bmc(Bmc::Embedded)
            .persistent("/var/lib/postgresql")
            .command(["sh", "-c", BOOT])
    }

    /// A cluster with fence devices, and no database yet.
    pub fn without_database(lab: LabBuilder) -> anyhow::Result<Database> {
        let cluster = Cluster::start_lab(lab.build()?);
        cluster.make_fence_devices();
        Ok(Database { writers: None, cluster })
    }

    /// A cluster with the database and its writers. `more` are additional arguments for `database create`.
    pub fn start(lab: LabBuilder, more: &str) -> anyhow::Result<Database> {
        let mut database = Database::without_database(lab)?;
        let (address, hba) = (Database::ADDRESS, Database::HBA);
        database.must_sh("node1", &format!("systole database create pg postgresql --address {address} --hba '{hba}' --wait=100 {more}"));
        database.must_sql("node1", Writers::TABLE);
        database.start_writers(2, Duration::from_millis(50))?;
        Ok(database)
    }

    /// Replaces the writers, which need [`Writers::TABLE`] and [`Database::HBA`].
    pub fn start_writers(&mut self, count: usize, pause: Duration) -> anyhow::Result<()> {
        self.writers = Some(Writers::start(self, &[Database::ADDRESS], count, pause)?);
        self.wait_for_writes();
        Ok(())
    }

    pub fn writers(&self) -> &Writers {
        self.writers.as_ref().expect("the writers were started")
    }

    /// Runs a script that may take a few minutes.
    pub fn run(&self, node: &str, script: &str) -> anyhow::Result<String> {
        let output = self.exec(node, &["sh", "-ec", script], 3 * TIME_LIMIT)?;
        ensure!(
            output.success(),
            "{node}$ {script}\n{:?} {}{}",
            output.code(),
            output.stdout,
            output.stderr
        );
        Ok(output.stdout)
    }

    /// Like `run`, but panics on failure.
    #[track_caller]
    pub fn must_sh(&self, node: &str, script: &str) -> String {
        self.run(node, script).unwrap_or_else(|error| panic!("{error}\n{}", self.logs()))
    }

    /// Runs SQL on a node's own server.
    pub fn sql(&self, node: &str, sql: &str) -> anyhow::Result<String> {
        let output = self.exec(
            node,
            &[
                "env", "-C", "/", "timeout", "30", "runuser", "-u", "postgres", "--", "psql",
                "-Atqc", sql,
            ],
            TIME_LIMIT,
        )?;
        ensure!(output.success(), "{sql} on {node}: {}", output.stderr);
        Ok(output.stdout.trim().to_owned())
    }

    /// Like `sql`, but panics on failure.
    #[track_caller]
    pub fn must_sql(&self, node: &str, sql: &str) -> String {
        self.sql(node, sql).unwrap_or_else(|error| panic!("{error}\n{}", self.logs()))
    }

    /// The result of `database status` on the first node with quorum.
    pub fn status(&self) -> Value {
        let has_quorum = |node: &&String| {
            self.json(node, "cluster status").is_ok_and(|seen| seen["quorate"] == true)
        };
        self.nodes()
            .iter()
            .filter(has_quorum)
            .find_map(|node| self.json(node, "database status pg").ok())
            .unwrap_or_default()
    }

    /// One node's entry in the status.
    pub fn instance(&self, node: &str) -> Value {
        let all = self.status()["instances"].as_array().cloned().unwrap_or_default();
        all.into_iter().find(|instance| instance["node"] == node).unwrap_or_default()
    }

    /// Polls a condition.
    #[track_caller]
    pub fn until(&self, what: &str, condition: impl FnMut() -> bool) {
        assert!(Database::holds_soon(condition), "not in time: {what}\n{}", self.logs());
    }

    /// Whether a condition holds within two minutes.
    pub fn holds_soon(mut condition: impl FnMut() -> bool) -> bool {
        let began = Instant::now();
        while !condition() {
            if began.elapsed() > 2 * TIME_LIMIT {
                return false;
            }
            // Back off, because each look starts several programs.
            let pause = Duration::from_millis(200) + began.elapsed() / 10;
            std::thread::sleep(pause.min(Duration::from_secs(1)));
        }
        true
    }

    /// The primary, if all other nodes are its synchronous standbys and could take over.
    pub fn redundant_primary(&self) -> Option<String> {
        let status = self.status();
        let is_ready = |instance: &Value| {
            instance["role"] == "primary"
                || (instance["state"] == "streaming" && instance["synchronous"] == true)
        };
        let is_redundant =
            status["instances"].as_array()?.iter().all(is_ready) && status["can_fail_over"] == true;
        status["primary"].as_str().filter(|_| is_redundant).map(str::to_owned)
    }

    /// Waits for full redundancy and for writes, checks that no row is lost, and returns the primary.
    #[track_caller]
    pub fn wait_redundant(&self) -> String {
        self.wait_for_writes();
        let mut primary = None;
        self.until("full redundancy", || {
            primary = self.redundant_primary();
            primary.is_some()
        });
        let primary = primary.unwrap_or_default();
        let lost = self.lost(&primary).unwrap_or_else(|error| panic!("{error}\n{}", self.logs()));
        assert!(lost.is_empty(), "acknowledged rows are lost: {lost:?}\n{}", self.logs());
        primary
    }

    /// Waits until rows are acknowledged that were inserted after this call.
    #[track_caller]
    pub fn wait_for_writes(&self) {
        let now = Instant::now();
        self.until("rows are acknowledged", || self.writers().count_since(now) > 4);
    }

    /// The acknowledged rows that a node lacks.
    pub fn lost(&self, node: &str) -> anyhow::Result<Vec<u64>> {
        let acknowledged = self.writers().numbers();
        let rows = self.sql(node, "select number from done")?;
        let rows: BTreeSet<u64> = rows.lines().filter_map(|line| line.parse().ok()).collect();
        Ok(acknowledged.into_iter().filter(|number| !rows.contains(number)).collect())
    }

    /// Sends a signal to a node's postmaster.
    pub fn signal_postmaster(&self, node: &str, signal: &str) -> anyhow::Result<()> {
        self.run(node, &format!("kill -{signal} $(head -1 {}/data/postmaster.pid)", Database::HOME))
            .map(drop)
    }

    /// The agent's log on a node.
    pub fn agent_log(&self, node: &str) -> String {
        // A lossy disk is visible only through its running host.
        let root = self.root(node).or_else(|_| self.disk(node, "/".as_ref())).unwrap_or_default();
        let file = format!("{}{}/log/agent.log", root.display(), Database::HOME);
        String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).into_owned()
    }

    /// The status, and the tails of the daemons' and agents' logs.
    pub fn logs(&self) -> String {
        let of = |node: &String| {
            let log = self.agent_log(node);
            let lines: Vec<&str> = log.lines().collect();
            format!(
                "---- agent of {node}\n{}\n",
                lines[lines.len().saturating_sub(30)..].join("\n")
            )
        };
        format!(
            "{}{}{}",
            self.consoles(),
            self.nodes().iter().map(of).collect::<String>(),
            self.status()
        )
    }
}
