//! Compares the database with Patroni: write downtime after a fault.
//!
//! Both run the same PostgreSQL with quorum commit on three hosts. Patroni has no virtual IP address, so its
//! client tries the nodes in turn.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests_lab::{CLIENT, Cluster, Database, Lab, Writers};

use crate::patroni;
use crate::report::Report;

const PAUSE: Duration = Duration::from_millis(50);
const PROGRAMS: &str = "/usr/lib/postgresql/15/bin";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of runs per measurement
    #[arg(long, default_value_t = 3)]
    runs: u32,
    /// Path of `patroni` (default: measure Systole only)
    #[arg(long)]
    patroni: Option<PathBuf>,
    /// Path of `etcd`, for Patroni
    #[arg(long, default_value = "/usr/bin/etcd")]
    etcd: PathBuf,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy)]
enum Fault {
    PowerCut,
    Switchover,
    KilledPostmaster,
    LostStandby,
}

/// A running database of either kind.
struct Subject<'a> {
    name: &'static str,
    cluster: &'a Cluster,
    writers: &'a Writers,
    /// The hosts for libpq.
    hosts: &'a str,
    data: &'a str,
    switchover: &'a dyn Fn(&str, &str) -> String,
    /// The primary, once it has two synchronous standbys.
    primary: &'a dyn Fn() -> Option<String>,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut report = Report::default();
    with_systole(args, &mut report)?;
    if let Some(patroni) = &args.patroni {
        with_patroni(args, patroni, &mut report)?;
    }
    report.print(args.json);
    Ok(())
}

fn with_systole(args: &Args, report: &mut Report) -> anyhow::Result<()> {
    let mut db = Database::without_database(Database::lab("bench-db", 3))?;
    let (address, hba) = (Database::ADDRESS, Database::HBA);
    db.run(
        "node1",
        &format!("systole database create pg postgresql --address {address} --hba '{hba}' --wait"),
    )?;
    db.sql("node1", Writers::TABLE)?;
    db.start_writers(1, PAUSE)?;
    let subject = Subject {
        name: "Systole",
        cluster: &db,
        writers: db.writers(),
        hosts: &address.to_string(),
        data: &format!("{}/data", Database::HOME),
        switchover: &|_, to| format!("systole database switchover pg --to {to}"),
        primary: &|| db.redundant_primary(),
    };
    subject.measure_all(args, report)
}

fn with_patroni(args: &Args, patroni: &Path, report: &mut Report) -> anyhow::Result<()> {
    let cluster = patroni::start(Lab::builder("bench-patroni", 3), patroni, &args.etcd)?;
    let control = format!("{}ctl -c /var/lib/postgresql/patroni.yml", patroni.display());
    let primary = || patroni::primary(&cluster);
    let addresses =
        cluster.nodes().iter().map(|node| cluster.address(node)).collect::<Result<Vec<_>, _>>()?;
    let subject = Subject {
        name: "Patroni",
        cluster: &cluster,
        writers: &Writers::start(&cluster, &addresses, 1, PAUSE)?,
        hosts: "10.77.0.1,10.77.0.2,10.77.0.3",
        data: patroni::DATA,
        switchover: &|from, to| {
            format!("{control} switchover --force --leader {from} --candidate {to}")
        },
        primary: &primary,
    };
    subject.measure_all(args, report)
}

impl Subject<'_> {
    fn wait(&self, what: &str, condition: impl FnMut() -> bool) -> anyhow::Result<()> {
        ensure!(
            Database::holds_soon(condition),
            "{}: not in time: {what}\n{}",
            self.name,
            self.cluster.consoles()
        );
        Ok(())
    }

    fn measure_all(&self, args: &Args, report: &mut Report) -> anyhow::Result<()> {
        let pgbench = format!(
            "PGCONNECT_TIMEOUT=2 PGTARGETSESSIONATTRS=read-write PGDATABASE=postgres {PROGRAMS}/pgbench -U postgres -h {}",
            self.hosts
        );
        for load in ["idle", "under load"] {
            if load != "idle" {
                self.cluster.sh(CLIENT, &format!("{pgbench} --initialize --scale=2"))?;
                let repeat = format!(
                    "while :; do {pgbench} --no-vacuum --client=4 --rate=300 --time=10; sleep 0.2; done"
                );
                self.cluster.spawn(CLIENT, &["sh", "-c", &repeat])?;
            }
            for _ in 0..args.runs {
                for (name, fault) in [
                    ("power cut of the primary", Fault::PowerCut),
                    ("switchover", Fault::Switchover),
                    ("postmaster killed", Fault::KilledPostmaster),
                    ("power cut of a standby", Fault::LostStandby),
                ] {
                    let gap = self.measure(fault)?;
                    eprintln!("{}, {name}, {load}: {gap:.2?}", self.name);
                    report.add_time(self.name, &format!("{name}, {load}"), gap);
                }
            }
        }
        Ok(())
    }

    fn measure(&self, fault: Fault) -> anyhow::Result<Duration> {
        // The pause lets the load resume and the last promotion's checkpoint finish. Patroni may restart a standby
        // that has just begun to stream.
        let mut primary = None;
        self.wait("redundancy", || {
            primary = (self.primary)().filter(|before| {
                std::thread::sleep(Duration::from_secs(3));
                (self.primary)().as_ref() == Some(before)
            });
            primary.is_some()
        })?;
        let primary = primary.context("no primary")?;
        let (standby, since) = (self.cluster.another(&[&primary]), Instant::now());
        match fault {
            Fault::PowerCut => self.cluster.power_off(&primary)?,
            Fault::LostStandby => self.cluster.power_off(standby)?,
            Fault::Switchover => {
                _ = self.cluster.sh(&primary, &(self.switchover)(&primary, standby))?
            }
            Fault::KilledPostmaster => {
                self.cluster
                    .sh(&primary, &format!("kill -KILL $(head -1 {}/postmaster.pid)", self.data))?;
            }
        }
        let after = Instant::now() + Duration::from_secs(1);
        self.wait("writes", || self.writers.count_since(after) > 20)?;
        let gap = self.writers.longest_gap(since);
        self.cluster.power_on_nodes()?;
        Ok(gap)
    }
}
