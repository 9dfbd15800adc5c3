//! Clients that insert numbered rows into a PostgreSQL database and record which were acknowledged.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, NoTls};

use crate::{CLIENT, Lab};

/// Short, because a lost SYN is retransmitted only after a second.
const CONNECT_TIME: Duration = Duration::from_millis(100);
/// Timeout for a login or an insert, after which a client reconnects.
const ANSWER_TIME: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Shared {
    next: AtomicU64,
    is_stopped: AtomicBool,
    /// Row numbers with their acknowledgement times, in chronological order.
    acknowledged: Mutex<Vec<(u64, Instant)>>,
}

/// The writer threads, which run on the client host until dropped.
pub struct Writers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl Writers {
    /// The table that the writers need.
    pub const TABLE: &str = "create table done (number bigint primary key)";

    /// Starts `count` clients that each try `servers` in turn as the user `postgres`, and pause after each insert.
    pub fn start(
        lab: &Lab,
        servers: &[Ipv4Addr],
        count: usize,
        pause: Duration,
    ) -> anyhow::Result<Writers> {
        let mut writers = Writers { shared: Arc::default(), threads: Vec::new() };
        for _ in 0..count {
            let (network, shared, servers) =
                (lab.network(CLIENT)?, Arc::clone(&writers.shared), servers.to_vec());
            writers.threads.push(std::thread::spawn(move || {
                network.enter().expect("the client's network");
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                runtime.expect("a runtime").block_on(write(&shared, &servers, pause));
            }));
        }
        Ok(writers)
    }

    fn acknowledged(&self) -> MutexGuard<'_, Vec<(u64, Instant)>> {
        self.shared.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The numbers of all acknowledged rows.
    pub fn numbers(&self) -> Vec<u64> {
        self.acknowledged().iter().map(|(number, _)| *number).collect()
    }

    /// Forgets the rows that were acknowledged after `since`, because a restore has undone them.
    pub fn forget_since(&self, since: Instant) {
        self.acknowledged().retain(|(_, at)| *at <= since);
    }

    /// The times of all acknowledgements.
    pub fn times(&self) -> Vec<Instant> {
        self.acknowledged().iter().map(|(_, at)| *at).collect()
    }

    /// How many rows were acknowledged after `since`.
    pub fn count_since(&self, since: Instant) -> usize {
        self.acknowledged().iter().rev().take_while(|(_, at)| *at > since).count()
    }

    /// The longest time without an acknowledgement from the last one before `since` until now.
    pub fn longest_gap(&self, since: Instant) -> Duration {
        let all = self.acknowledged();
        let first = all.iter().rposition(|(_, at)| *at <= since).unwrap_or(0);
        let times: Vec<Instant> =
            all[first..].iter().map(|(_, at)| *at).chain([Instant::now()]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(since.elapsed())
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| _ = thread.join());
    }
}

async fn connect(server: Ipv4Addr) -> Option<Client> {
    let stream = timeout(CONNECT_TIME, TcpStream::connect(SocketAddr::from((server, 5432))))
        .await
        .ok()?
        .ok()?;
    stream.set_nodelay(true).ok()?;
    let mut login = tokio_postgres::Config::new();
    login.user("postgres");
    let (client, connection) =
        timeout(ANSWER_TIME, login.connect_raw(stream, NoTls)).await.ok()?.ok()?;
    tokio::spawn(connection);
    Some(client)
}

async fn write(shared: &Shared, servers: &[Ipv4Addr], pause: Duration) {
    let is_running = || !shared.is_stopped.load(Ordering::Relaxed);
    for server in servers.iter().cycle().take_while(|_| is_running()) {
        let client = connect(*server).await;
        while let Some(client) = client.as_ref().filter(|_| is_running()) {
            let number = shared.next.fetch_add(1, Ordering::Relaxed);
            let insert = format!("insert into done values ({number})");
            if !matches!(timeout(ANSWER_TIME, client.batch_execute(&insert)).await, Ok(Ok(()))) {
                break;
            }
            shared
                .acknowledged
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push((number, Instant::now()));
            sleep(pause).await;
        }
        sleep(RETRY).await;
    }
}
