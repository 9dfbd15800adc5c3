//! Compares the database with Patroni: write downtime after a fault or a planned move, and the cost when idle.
//!
//! Both run the same PostgreSQL with quorum commit on three hosts. Patroni has no virtual IP address, so its
//! client tries the nodes in turn.

mod idle;
mod silent_client;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests_lab::{CLIENT, Cluster, Database, Lab, NodeFault, SlowReplay, Writers};

use self::silent_client::SilentClient;
use crate::patroni;
use crate::report::Report;

pub(crate) const PAUSE: Duration = Duration::from_millis(50);
const PROGRAMS: &str = "/usr/lib/postgresql/15/bin";

const MODERATE_LOAD: &str = "--client=4 --rate=300 --time=10";
/// The keepalives end the sessions with a primary that has lost power.
const SATURATING_LOAD: &str = "--client=16 --jobs=2 --time=3600 \
    'keepalives_idle=2 keepalives_interval=1 keepalives_count=3 tcp_user_timeout=5000'";
/// How long the saturating load dirties pages before the first fault.
const WARM_UP: Duration = Duration::from_secs(15);
/// The size of one unit of pgbench's scale, with a fill factor of 10.
const SPARSE_SCALE_MB: u32 = 132;
const FILL_TIME_MAX: Duration = Duration::from_secs(3600);
/// Several times as long as the wait for a backlog.
const SWITCHOVER_TIME_MAX: Duration = Duration::from_secs(600);
/// The node whose packets may be delayed. No fault is applied to it, because switching it off would end the delay.
const DISTANT: &str = "node3";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The database, its load and its network
    #[arg(long, value_enum, default_value_t = Scenario::Small)]
    scenario: Scenario,
    /// Size of the large database; each of the three nodes has a copy
    #[arg(long, default_value_t = 5120, value_parser = clap::value_parser!(u32).range(1..))]
    size_mb: u32,
    /// Delay of the distant standby's packets, in each direction
    #[arg(long, default_value_t = 20)]
    delay_ms: u64,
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

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Scenario {
    /// Four faults, when idle and at 300 transactions per second
    Small,
    /// The three faults of the primary, at 300 transactions per second
    Primary,
    /// Switchover and failover of a large database under saturating load
    Large,
    /// Four faults at 300 transactions per second, with one standby behind a delay. Needs iputils-ping
    Distant,
    /// Planned moves without load: plain, with a silent client, and with a backlog of about a minute. Needs the
    /// controller cpu of cgroup v1
    Planned,
    /// The processor time of a database without clients
    Idle,
}

#[derive(Clone, Copy)]
enum Fault {
    HostOff,
    Switchover,
    KilledPostmaster,
    LostStandby,
    /// The primary's node is put in standby, which Patroni has no command for.
    Drain,
}

impl Fault {
    const ALL: [Fault; 4] =
        [Fault::HostOff, Fault::Switchover, Fault::KilledPostmaster, Fault::LostStandby];

    fn name(self) -> &'static str {
        match self {
            Fault::HostOff => "primary switched off",
            Fault::Switchover => "switchover",
            Fault::KilledPostmaster => "postmaster killed",
            Fault::LostStandby => "standby switched off",
            Fault::Drain => "node standby",
        }
    }
}

/// A running database of either kind.
struct Subject<'a> {
    name: &'static str,
    cluster: &'a Cluster,
    writers: &'a Writers,
    /// The hosts for libpq.
    hosts: &'a str,
    switchover: &'a dyn Fn(&str, &str) -> String,
    can_drain: bool,
    /// The primary, once it has two synchronous standbys.
    primary: &'a dyn Fn() -> Option<String>,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut report = Report::default();
    if args.scenario == Scenario::Idle {
        measure_idle_cost(args, &mut report)?;
    } else {
        with_systole(args, &mut report)?;
        if let Some(patroni) = &args.patroni {
            with_patroni(args, patroni, &mut report)?;
        }
    }
    report.print(args.json);
    Ok(())
}

/// Creates the database `pg`, with its primary on node1.
pub(crate) fn create(db: &Database) -> anyhow::Result<()> {
    let (address, hba) = (Database::ADDRESS, Database::HBA);
    let create =
        format!("systole database create pg postgresql --address {address} --hba '{hba}' --wait");
    db.run("node1", &create).map(drop)
}

fn start_systole() -> anyhow::Result<Database> {
    let db = Database::without_database(Database::lab("bench-db", 3))?;
    create(&db)?;
    db.sql("node1", Writers::TABLE)?;
    Ok(db)
}

fn start_patroni(args: &Args, patroni: &Path) -> anyhow::Result<Cluster> {
    patroni::start(Lab::builder("bench-patroni", 3), patroni, &args.etcd)
}

fn measure_idle_cost(args: &Args, report: &mut Report) -> anyhow::Result<()> {
    let db = start_systole()?;
    let Some(patroni) = &args.patroni else {
        return idle::measure(&[("Systole", &db)], args.runs, report);
    };

    let baseline = start_patroni(args, patroni)?;
    idle::measure(&[("Systole", &db), ("Patroni", &baseline)], args.runs, report)
}

fn with_systole(args: &Args, report: &mut Report) -> anyhow::Result<()> {
    let mut db = start_systole()?;
    db.start_writers(1, PAUSE)?;
    let subject = Subject {
        name: "Systole",
        cluster: &db,
        writers: db.writers(),
        hosts: &Database::ADDRESS.to_string(),
        switchover: &|_, to| format!("systole database switchover pg --to {to}"),
        can_drain: true,
        primary: &|| db.redundant_primary(),
    };
    subject.measure_all(args, report)
}

fn with_patroni(args: &Args, patroni: &Path, report: &mut Report) -> anyhow::Result<()> {
    let cluster = start_patroni(args, patroni)?;
    let control = format!("{}ctl -c /var/lib/postgresql/patroni.yml", patroni.display());
    let primary = || patroni::primary(&cluster);
    let addresses =
        cluster.nodes().iter().map(|node| cluster.address(node)).collect::<Result<Vec<_>, _>>()?;
    let subject = Subject {
        name: "Patroni",
        cluster: &cluster,
        writers: &Writers::start(&cluster, &addresses, 1, PAUSE)?,
        hosts: "10.77.0.1,10.77.0.2,10.77.0.3",
        switchover: &|from, to| {
            format!("{control} switchover --force --leader {from} --candidate {to}")
        },
        can_drain: false,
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
        match args.scenario {
            Scenario::Small => {
                self.measure_faults(&Fault::ALL, "idle", args, report)?;

                self.initialize("--scale=2")?;
                self.start_load(MODERATE_LOAD)?;
                self.measure_faults(&Fault::ALL, "under load", args, report)
            }
            Scenario::Primary => {
                self.initialize("--scale=2")?;
                self.start_load(MODERATE_LOAD)?;

                let faults = [Fault::HostOff, Fault::Switchover, Fault::KilledPostmaster];
                self.measure_faults(&faults, "under load", args, report)
            }
            Scenario::Large => {
                self.fill(args.size_mb)?;
                self.start_load(SATURATING_LOAD)?;
                std::thread::sleep(WARM_UP);

                // With one run, nothing has to wait for the recovery of the node that lost power.
                let faults = [Fault::Switchover, Fault::HostOff];
                self.measure_faults(
                    &faults,
                    &format!("{} MB, saturated", args.size_mb),
                    args,
                    report,
                )
            }
            Scenario::Distant => {
                self.initialize("--scale=2")?;
                let _cable = self.cluster.delay(DISTANT, Duration::from_millis(args.delay_ms))?;
                let ping = format!("ping -q -c 5 -i 0.2 {DISTANT} | tail -1");
                eprint!("{}, {DISTANT}: {}", self.name, self.cluster.sh(CLIENT, &ping)?);

                self.start_load(MODERATE_LOAD)?;
                let condition = format!("a standby {} ms away", args.delay_ms);
                self.measure_faults(&Fault::ALL, &condition, args, report)
            }
            Scenario::Planned => self.measure_planned_moves(args, report),
            Scenario::Idle => unreachable!("an idle database has no writers, and so is no subject"),
        }
    }

    fn measure_planned_moves(&self, args: &Args, report: &mut Report) -> anyhow::Result<()> {
        let moves: &[Fault] =
            if self.can_drain { &[Fault::Switchover, Fault::Drain] } else { &[Fault::Switchover] };
        self.measure_faults(moves, "idle", args, report)?;

        for _ in 0..args.runs {
            for fault in moves {
                let primary = self.steady_primary()?;
                let _client = SilentClient::start(self.cluster, &primary)?;
                self.record(*fault, "silent client", &primary, report)?;
            }
        }

        for _ in 0..args.runs {
            let primary = self.steady_primary()?;
            let _slow = self.give_backlog(self.standby_of(&primary))?;
            self.record(Fault::Switchover, "backlog", &primary, report)?;
        }
        Ok(())
    }

    /// The pause makes the amount independent of the machine's speed.
    fn give_backlog(&self, standby: &str) -> anyhow::Result<SlowReplay> {
        self.call_on(standby, "pg_wal_replay_pause")?;
        self.query(SlowReplay::BULK_LOAD)?;
        let slow = SlowReplay::of(self.cluster, standby)?;
        self.call_on(standby, "pg_wal_replay_resume")?;

        // The writers' longest wait must not be one for the bulk load.
        std::thread::sleep(Duration::from_secs(3));
        Ok(slow)
    }

    fn measure_faults(
        &self,
        faults: &[Fault],
        condition: &str,
        args: &Args,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        for _ in 0..args.runs {
            for fault in faults {
                let mut primary = self.steady_primary()?;
                if args.scenario == Scenario::Distant && primary == DISTANT {
                    let near = self.cluster.another(&[DISTANT]);
                    self.cluster.sh(DISTANT, &(self.switchover)(DISTANT, near))?;
                    primary = self.steady_primary()?;
                }

                self.record(*fault, condition, &primary, report)?;
            }
        }
        Ok(())
    }

    fn record(
        &self,
        fault: Fault,
        condition: &str,
        primary: &str,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let gap = self.measure(fault, primary)?;
        let name = format!("{}, {condition}", fault.name());
        eprintln!("{}, {name}: {gap:.2?}", self.name);
        report.add_time(self.name, &name, gap);
        Ok(())
    }

    /// The standby that a fault or a switchover concerns.
    fn standby_of(&self, primary: &str) -> &str {
        self.cluster.another(&[primary, DISTANT])
    }

    /// The command line of a client program that connects to the primary.
    fn client(&self, program: &str) -> String {
        format!(
            "PGCONNECT_TIMEOUT=2 PGTARGETSESSIONATTRS=read-write PGDATABASE=postgres {PROGRAMS}/{program} -U postgres -h {}",
            self.hosts
        )
    }

    /// Runs a command on the client host that may take long.
    fn run_slow(&self, command: &str) -> anyhow::Result<String> {
        let output = self.cluster.exec(CLIENT, &["sh", "-c", command], FILL_TIME_MAX)?;
        ensure!(output.success(), "{command}: {:?} {}", output.code(), output.stderr);
        Ok(output.stdout)
    }

    fn query(&self, sql: &str) -> anyhow::Result<String> {
        let rows = self.run_slow(&format!("{} -Atc \"{sql}\"", self.client("psql")))?;
        Ok(rows.trim().to_owned())
    }

    fn initialize(&self, options: &str) -> anyhow::Result<()> {
        self.run_slow(&format!("{} --initialize {options}", self.client("pgbench"))).map(drop)
    }

    /// Creates pgbench's tables with this size, and waits until the standbys have them. The pages are a tenth
    /// full, so that the same size takes a tenth of the rows and of the WAL.
    fn fill(&self, size_mb: u32) -> anyhow::Result<()> {
        let scale = size_mb.div_ceil(SPARSE_SCALE_MB);
        self.initialize(&format!("--init-steps=dtgp --fillfactor=10 --scale={scale}"))?;
        self.query("checkpoint")?;

        let end = self.query("select pg_current_wal_flush_lsn()")?;
        let replayed =
            format!("select count(*) from pg_stat_replication where replay_lsn >= '{end}'");
        self.wait("replay", || self.query(&replayed).is_ok_and(|count| count == "2"))?;

        let size = self.query("select pg_size_pretty(pg_database_size('postgres'))")?;
        eprintln!("{}: the database has {size}", self.name);
        Ok(())
    }

    /// Runs pgbench, and starts it again whenever it ends.
    fn start_load(&self, options: &str) -> anyhow::Result<()> {
        let pgbench = self.client("pgbench");
        let repeat = format!("while :; do {pgbench} --no-vacuum {options}; sleep 0.2; done");
        Ok(self.cluster.spawn(CLIENT, &["sh", "-c", &repeat])?)
    }

    fn steady_primary(&self) -> anyhow::Result<String> {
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
        primary.context("no primary")
    }

    fn measure(&self, fault: Fault, primary: &str) -> anyhow::Result<Duration> {
        let standby = self.standby_of(primary);
        let since = Instant::now();
        match fault {
            Fault::HostOff => _ = NodeFault::HostOff.inject(self.cluster, primary)?,
            Fault::LostStandby => _ = NodeFault::HostOff.inject(self.cluster, standby)?,
            Fault::Switchover => {
                // Patroni's command may give up on a slow promotion, which then still takes place.
                let command = (self.switchover)(primary, standby);
                let output =
                    self.cluster.exec(primary, &["sh", "-c", &command], SWITCHOVER_TIME_MAX)?;
                if !output.success() {
                    eprintln!("{}: {command}: {}{}", self.name, output.stdout, output.stderr);
                }
                self.wait("the promotion", || self.is_primary(standby))?;
            }
            Fault::Drain => {
                self.cluster.sh(standby, &format!("systole node standby {primary} --wait=50"))?;
            }
            Fault::KilledPostmaster => {
                _ = NodeFault::DatabaseKilled.inject(self.cluster, primary)?
            }
        }
        let after = Instant::now() + Duration::from_secs(1);
        self.wait("writes", || self.writers.count_since(after) > 20)?;
        let gap = self.writers.longest_gap(since);
        self.cluster.power_on_nodes()?;
        if let Fault::Drain = fault {
            self.cluster.sh(standby, &format!("systole node unstandby {primary}"))?;
        }
        Ok(gap)
    }

    fn is_primary(&self, node: &str) -> bool {
        self.call_on(node, "pg_is_in_recovery").is_ok_and(|answer| answer == "f\n")
    }

    /// Calls a function without arguments on a node's own server.
    fn call_on(&self, node: &str, function: &str) -> anyhow::Result<String> {
        let psql = format!("cd /; runuser -u postgres -- {PROGRAMS}/psql -h /run/postgresql");
        self.cluster.sh(node, &format!("{psql} -Atc 'select {function}()'"))
    }
}
