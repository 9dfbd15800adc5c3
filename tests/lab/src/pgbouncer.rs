//! PgBouncer in front of a [`Database`], and clients that never retry a transaction. Needs pgbouncer.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::net::TcpStream;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_postgres::{Client, NoTls};

use crate::{CLIENT, Database};

/// The password of both the clients and the administrator.
const PASSWORD: &str = "change-me";
const CLIENTS: u32 = 10;

/// A PgBouncer on the client host, which ends with that host.
pub struct PgBouncer {
    pub address: SocketAddr,
    directory: String,
}

impl PgBouncer {
    /// Starts one that pools transactions for [`Database::ADDRESS`]. Its administrator is `systole`.
    pub fn start(db: &Database, port: u16) -> anyhow::Result<PgBouncer> {
        let address = SocketAddr::from((db.address(CLIENT)?, port));
        let directory = format!("/run/pgbouncer-{port}");
        let server = Database::ADDRESS;
        let configure = format!(
            r#"install -d -o postgres {directory}; cd {directory}
printf '"%s" "{PASSWORD}"\n' postgres systole >users
cat >pgbouncer.ini <<END
[databases]
postgres = host={server} port=5432
[pgbouncer]
listen_addr = *
listen_port = {port}
unix_socket_dir =
logfile = {directory}/log
auth_type = scram-sha-256
auth_file = {directory}/users
pool_mode = transaction
admin_users = systole
server_login_retry = 1
END"#
        );
        db.run(CLIENT, &configure)?;

        let file = format!("{directory}/pgbouncer.ini");
        db.spawn(CLIENT, &["/usr/sbin/pgbouncer", "--user=postgres", &file])?;

        let pooler = PgBouncer { address, directory };
        let query = format!("{} -c 'select 1'", pooler.psql());
        let answers = Database::holds_soon(|| db.run(CLIENT, &query).is_ok());
        ensure!(answers, "PgBouncer (package pgbouncer) does not answer\n{}", pooler.log(db));
        Ok(pooler)
    }

    /// Makes the database pause these poolers.
    pub fn register(db: &Database, poolers: &[&PgBouncer]) -> anyhow::Result<()> {
        let addresses = Vec::from_iter(poolers.iter().map(|pooler| pooler.address.to_string()));
        let script = format!(
            "echo {PASSWORD} | systole secret set pg pooler_password
             systole database set pg poolers={} pooler_user=systole",
            addresses.join(",")
        );
        db.run("node1", &script).map(drop)
    }

    /// The command line of a `psql` that connects through this pooler.
    pub fn psql(&self) -> String {
        let (host, port) = (self.address.ip(), self.address.port());
        format!("PGPASSWORD={PASSWORD} psql -h {host} -p {port} -U postgres -At")
    }

    pub fn log(&self, db: &Database) -> String {
        db.run(CLIENT, &format!("cat {}/log", self.directory)).unwrap_or_default()
    }

    /// How many `PAUSE` commands it has received.
    pub fn pauses(&self, db: &Database) -> usize {
        self.log(db).matches("PAUSE command issued").count()
    }

    /// Creates the table `pooled`, and starts clients that insert `rate` rows per second in total.
    pub fn start_clients(&self, db: &Database, rate: u32) -> anyhow::Result<PooledClients> {
        ensure!(rate > 0, "the rate must be positive");
        let create = "create table pooled (number bigint primary key)";
        db.run(CLIENT, &format!("{} -c '{create}'", self.psql()))?;

        let network = db.network(CLIENT)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let shared = Arc::new(Shared::default());
        let pooler = SocketAddr::from((Ipv4Addr::LOCALHOST, self.address.port()));
        let period = Duration::from_secs(1) * CLIENTS / rate;

        let for_thread = Arc::clone(&shared);
        let thread = std::thread::spawn(move || {
            network.enter().expect("the client's network");
            runtime.block_on(run_clients(for_thread, pooler, period));
        });
        Ok(PooledClients { shared, thread: Some(thread) })
    }
}

#[derive(Default)]
struct Shared {
    next: AtomicU64,
    is_stopped: AtomicBool,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// In the order of their acknowledgements.
    commits: Vec<Commit>,
    errors: Vec<String>,
}

struct Commit {
    client: u32,
    number: u64,
    began: Instant,
    ended: Instant,
}

impl Shared {
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Clients without a timeout, which run until dropped. After an error, a client records it, connects again, and
/// goes on with the next row.
pub struct PooledClients {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl PooledClients {
    /// Waits until every client has committed a transaction that it began after this call. So no earlier
    /// transaction can still fail.
    pub fn wait_for_commits(&self) -> anyhow::Result<()> {
        let since = Instant::now();
        let have_all_committed = Database::holds_soon(|| {
            let history = self.shared.history();
            let recent = history.commits.iter().rev().take_while(|commit| commit.ended > since);
            let fresh = recent.filter(|commit| commit.began > since);
            BTreeSet::from_iter(fresh.map(|commit| commit.client)).len() == CLIENTS as usize
        });
        ensure!(
            have_all_committed,
            "a client does not commit; last error: {:?}",
            self.errors().last()
        );
        Ok(())
    }

    pub fn errors(&self) -> Vec<String> {
        self.shared.history().errors.clone()
    }

    /// The number of acknowledged transactions.
    pub fn commits(&self) -> usize {
        self.shared.history().commits.len()
    }

    /// The duration of the slowest transaction that has ended after `since`.
    pub fn longest_wait(&self, since: Instant) -> Duration {
        let history = self.shared.history();
        let recent = history.commits.iter().rev().take_while(|commit| commit.ended > since);
        recent.map(|commit| commit.ended - commit.began).max().unwrap_or_default()
    }

    /// The acknowledged rows that a node lacks.
    pub fn lost(&self, db: &Database, node: &str) -> anyhow::Result<Vec<u64>> {
        let mut missing =
            Vec::from_iter(self.shared.history().commits.iter().map(|one| one.number));

        let rows = db.sql(node, "select number from pooled")?;
        let rows: BTreeSet<u64> = rows.lines().filter_map(|line| line.parse().ok()).collect();
        missing.retain(|number| !rows.contains(number));
        Ok(missing)
    }
}

impl Drop for PooledClients {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn run_clients(shared: Arc<Shared>, pooler: SocketAddr, period: Duration) {
    for client in 0..CLIENTS {
        let shared = Arc::clone(&shared);
        tokio::spawn(async move {
            loop {
                if let Err(error) = run_session(&shared, client, pooler, period).await {
                    shared.history().errors.push(format!("{error:#}"));
                }
                sleep(period).await;
            }
        });

        // Spreads the clients' transactions over the period.
        sleep(period / CLIENTS).await;
    }

    while !shared.is_stopped.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(50)).await;
    }
}

/// Commits one row per `period`, until the first error.
async fn run_session(
    shared: &Shared,
    client: u32,
    pooler: SocketAddr,
    period: Duration,
) -> anyhow::Result<()> {
    let session = connect(pooler).await?;
    let mut ticks = interval(period);
    // Clients catch up after a pause, so the average rate holds.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);

    loop {
        ticks.tick().await;
        let number = shared.next.fetch_add(1, Ordering::Relaxed);
        let began = Instant::now();

        // Separate round trips, so that a pause finds open transactions.
        session.batch_execute("begin").await?;
        session.batch_execute(&format!("insert into pooled values ({number})")).await?;
        session.batch_execute("commit").await?;

        shared.history().commits.push(Commit { client, number, began, ended: Instant::now() });
    }
}

async fn connect(pooler: SocketAddr) -> anyhow::Result<Client> {
    let stream = TcpStream::connect(pooler).await?;
    stream.set_nodelay(true)?;

    let mut login = tokio_postgres::Config::new();
    login.user("postgres").password(PASSWORD);
    let (session, connection) = login.connect_raw(stream, NoTls).await?;
    tokio::spawn(connection);
    Ok(session)
}
