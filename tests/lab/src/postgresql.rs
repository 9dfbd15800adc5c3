//! PostgreSQL with Debian's unmodified agent in synchronous streaming replication, an address on
//! the primary, and a client that inserts through it.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};

use crate::operate::Cluster;
use crate::{Bmc, CLIENT, Lab, LabBuilder, commands, section, without_packages};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
/// The agent checks all locations a few times before it allows a promotion.
const TIME_LIMIT: Duration = Duration::from_secs(180);
const PROGRAMS: &str = "/usr/lib/postgresql/15/bin";
const HOME: &str = "/var/lib/postgresql";
const DATA: &str = "/var/lib/postgresql/data";
/// The page of the manual whose commands are run here.
const PAGE: &str = include_str!("../../../manual/src/pgsql.md");

/// A block of commands of the page.
fn block(heading: &str, number: usize) -> String {
    without_packages(&commands(section(PAGE, heading), number))
}

/// Milliseconds since the epoch.
fn wall_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

/// A three-node cluster with the database. Methods panic with the consoles on timeout.
pub struct Postgresql {
    pub cluster: Cluster,
    /// The log of the client's inserts.
    file: PathBuf,
    _directory: tempfile::TempDir,
}

/// An insert that the database acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Insert {
    pub number: u32,
    /// Arrival time of the acknowledgement, in milliseconds since the epoch.
    pub at_ms: u64,
}

/// The failover after a power cut of the primary.
#[derive(Debug)]
pub struct Failover {
    /// The old primary.
    pub old: String,
    /// The new primary.
    pub new: String,
    /// The time from the power cut to the next acknowledged insert.
    pub took: Duration,
    /// Time of the power cut, in milliseconds since the epoch.
    pub off_ms: u64,
}

impl Postgresql {
    /// Creates a database on the first host, with a table and access for clients.
    pub fn initialise(cluster: &Cluster) -> anyhow::Result<()> {
        let node = &cluster.nodes()[0];
        let (prepare, create) =
            (block("1. Prepare each node", 0), block("2. Create the database", 0));
        let script = format!(
            "set -e; chown postgres: {HOME}; cd {HOME}; PASSWORD=ofTheTest
{prepare}
{create}
        echo 'wal_retrieve_retry_interval = 500ms' >>{DATA}/postgresql.conf
        sed -i -e '1i local all tester trust' -e '1i host all tester 10.77.0.0/24 trust' {DATA}/pg_hba.conf
        install -d -o postgres /run/pgsql
        su postgres -c \"{PROGRAMS}/pg_ctl -D {DATA} -l {HOME}/log -w start\"
        su postgres -c '{PROGRAMS}/createuser -h /run/pgsql --superuser tester'
        {PROGRAMS}/psql -h /run/pgsql -U tester -d postgres -qc 'create table done (number int)'
        su postgres -c '{PROGRAMS}/pg_ctl -D {DATA} -w -m fast stop'"
        );
        cluster.sh(node, &script)?;
        // The other nodes start with copies of the directory, which is consistent after a shutdown.
        let from = cluster.disk(node, Path::new(HOME))?;
        for node in &cluster.nodes()[1..] {
            let to = cluster.disk(node, Path::new(HOME))?;
            let copied = std::process::Command::new("cp").arg("-aT").arg(&from).arg(&to).status();
            ensure!(copied?.success(), "cannot copy {}", from.display());
        }
        Ok(())
    }

    /// Configures the database as a promotable clone, and the address on the promoted instance. `create`
    /// overrides the command for the primitive, which uses the agent `pgsql` by default.
    pub fn configure(cluster: &Cluster, create: Option<String>) -> anyhow::Result<()> {
        const DEFINE: &str = "3. Define the resource";
        // Without a connect timeout, a standby is slow to give up on a powered-off primary.
        let impatient = "rep_mode=sync primary_conninfo_opt=connect_timeout=1";
        let create = create.unwrap_or_else(|| block(DEFINE, 1).replace("rep_mode=sync", impatient));
        let (begin, end) = (block(DEFINE, 0), block("4. Add the address and start", 0));
        cluster.sh(&cluster.nodes()[0], &format!("set -e\n{begin}{create}{end}")).map(drop)
    }

    /// Creates the cluster and the database, and starts the client's inserts.
    pub fn start() -> anyhow::Result<Self> {
        let boot = "await-recovery; exec systole daemon";
        let lab = Lab::cluster("pgsql", 3).command(["sh", "-c", boot]);
        Self::start_lab(lab.bmc(Bmc::IpmiSim))
    }

    /// Like `start`, with a given lab of three hosts.
    pub fn start_lab(lab: LabBuilder) -> anyhow::Result<Self> {
        let lab =
            lab.persistent(HOME).env("HA_LOGFILE", "/var/log/pacemaker/agents.log").build()?;
        let cluster = Cluster::start_lab(lab);
        Self::initialise(&cluster)?;
        cluster.make_fence_devices();
        Self::configure(&cluster, None)?;
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("acknowledged");
        let database = Self { cluster, file, _directory: directory };
        database.wait_until_synchronous();
        // Each insert has its own connection.
        let client = format!(
            "number=0; while :; do number=$((number + 1))
            PGCONNECT_TIMEOUT=1 timeout 1 {PROGRAMS}/psql -h {VIP} -U tester -d postgres -qc \
            \"insert into done values ($number)\" 2>/dev/null && \
            echo $number $(date +%s%3N) >>{}; done",
            database.file.display()
        );
        database.cluster.spawn(CLIENT, &["sh", "-c", &client])?;
        let many = || database.inserts().len() > 100;
        database.cluster.wait_for(TIME_LIMIT, "a hundred inserts", many);
        Ok(database)
    }

    /// Until the agent considers a standby synchronous, it cannot be promoted.
    pub fn wait_until_synchronous(&self) {
        self.cluster.wait_for(TIME_LIMIT, "a primary and two standbys, one synchronous", || {
            let all: Vec<_> = self.cluster.nodes().iter().map(|n| self.status_of(n)).collect();
            ["PRI", "HS:sync", "HS:async"].iter().all(|status| all.iter().any(|s| s == status))
        });
    }

    /// A node's status according to the agent on the primary: `PRI`, `HS:sync`, `HS:async`...
    fn status_of(&self, node: &str) -> String {
        let query = block("5. Check", 0).replace("node1", node);
        let seen_from = &self.cluster.nodes()[0];
        self.cluster.sh(seen_from, &query).unwrap_or_default().trim().to_owned()
    }

    /// Cuts the primary's power and waits until inserts are acknowledged again.
    pub fn cut_power_of_primary(&self) -> anyhow::Result<Failover> {
        let watch = self.cluster.watch(VIP);
        let old = self.cluster.wait_owner(&watch, None);
        let (since, since_ms) = (Instant::now(), wall_ms());
        self.cluster.power_off(&old)?;
        // An acknowledgement may still have been in transit.
        let off_ms = wall_ms();
        let first = || self.inserts().into_iter().find(|insert| insert.at_ms > off_ms);
        self.cluster.wait_for(TIME_LIMIT, "inserts are acknowledged again", || first().is_some());
        let took = Duration::from_millis(first().context("an insert")?.at_ms - since_ms);
        let new = self.cluster.wait_owner(&watch, Some(&old));
        let tenures = watch.tenures();
        let off = self.cluster.switched_off(&old, since).context("it was switched off")?;
        ensure!(tenures.last().is_some_and(|t| t.first > off.at), "two owners: {tenures:?}");
        Ok(Failover { old, new, took, off_ms })
    }

    /// The node with the primary.
    pub fn primary(&self) -> Option<&str> {
        self.cluster.nodes().iter().find(|node| self.status_of(node) == "PRI").map(String::as_str)
    }

    /// Allows a cleanly stopped primary to start as a standby. The agent leaves that to the operator.
    pub fn unlock(&self, node: &str) -> anyhow::Result<()> {
        self.cluster.sh(node, &format!("rm -f {HOME}/tmp/PGSQL.lock")).map(drop)
    }

    /// Brings a primary that has crashed back as a standby.
    pub fn bring_back(&self, node: &str) {
        self.cluster.wait("the status says why it does not start", || {
            let status = self.cluster.ok(node, "status");
            status.is_ok_and(|status| status.contains("My data may be inconsistent"))
        });
        self.cluster.follow(node, &block("Bring the old primary back", 0).replace("node1", node));
        self.cluster
            .wait_for(TIME_LIMIT, "it is a standby", || self.status_of(node).starts_with("HS:"));
    }

    /// The acknowledged inserts that the primary does not have.
    pub fn lost(&self) -> anyhow::Result<Vec<Insert>> {
        let all = self.inserts();
        let stored: BTreeSet<u32> = self.stored()?.into_iter().collect();
        Ok(all.into_iter().filter(|insert| !stored.contains(&insert.number)).collect())
    }

    /// Checks for some time that the address stays on a node.
    pub fn stays(&self, node: &str) {
        let watch = self.cluster.watch(VIP);
        self.cluster.wait_owner(&watch, None);
        self.cluster.stays(Duration::from_secs(3), "the primary stays where it is", || {
            self.cluster.owners(&watch) == [node]
        });
    }

    /// Inserts acknowledged so far.
    pub fn inserts(&self) -> Vec<Insert> {
        let text = std::fs::read_to_string(&self.file).unwrap_or_default();
        let insert = |line: &str| {
            let (number, at) = line.split_once(' ')?;
            Some(Insert { number: number.parse().ok()?, at_ms: at.parse().ok()? })
        };
        text.lines().filter_map(insert).collect()
    }

    /// The numbers stored on the primary.
    fn stored(&self) -> anyhow::Result<Vec<u32>> {
        let script = format!(
            "PGCONNECT_TIMEOUT=2 {PROGRAMS}/psql -h {VIP} -U tester -d postgres -Atqc \
             'select number from done'"
        );
        let text = self.cluster.sh(CLIENT, &script)?;
        text.lines().map(|line| line.parse().context("a number")).collect()
    }
}
