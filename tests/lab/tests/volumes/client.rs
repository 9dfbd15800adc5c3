//! A client that writes ascending numbers, and remembers which ones were acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tests_lab::Servers;

const PAUSE: Duration = Duration::from_millis(250);
/// The port of `ledger.py`.
const LEDGER_PORT: u16 = 7000;

#[derive(Default)]
pub(crate) struct Client {
    last_sent: AtomicU64,
    acknowledged: Mutex<BTreeMap<u64, Instant>>,
    is_stopped: AtomicBool,
}

/// Stops the client, also if the test panics.
struct Stop<'a>(&'a Client);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Ordering::Relaxed);
    }
}

impl Client {
    /// Calls `write` with one number after another while `test` runs. `write` returns whether it was acknowledged.
    pub(crate) fn during(write: impl Fn(u64) -> bool + Sync, test: impl FnOnce(&Client)) {
        let client = Client::default();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !client.is_stopped.load(Ordering::Relaxed) {
                    let number = client.last_sent.fetch_add(1, Ordering::Relaxed) + 1;
                    if write(number) {
                        client.acknowledged.lock().unwrap().insert(number, Instant::now());
                    }
                    std::thread::sleep(PAUSE);
                }
            });
            let _stop = Stop(&client);
            test(&client);
        });
    }

    /// Waits until several writes that begin from now on are acknowledged, and returns the time until the first.
    #[track_caller]
    pub(crate) fn wait_for_writes(&self, servers: &Servers) -> Duration {
        let last_sent = self.last_sent.load(Ordering::Relaxed);
        let began = Instant::now();
        let later = || -> Vec<Instant> {
            let acknowledged = self.acknowledged.lock().unwrap();
            acknowledged.range(last_sent + 1..).map(|(_, at)| *at).collect()
        };

        servers.until("writes are acknowledged", || later().len() >= 3);
        later()[0] - began
    }

    /// Checks that `read` returns a line for every number that was acknowledged before.
    #[track_caller]
    pub(crate) fn assert_nothing_lost(&self, read: impl FnOnce() -> String) {
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        assert!(!acknowledged.is_empty(), "nothing was written");

        let stored = read();
        // After a power cut, a file may end with zeros in place of a write that was not acknowledged.
        let numbers = stored.split(['\n', '\0']).filter_map(|line| line.parse().ok());
        let stored: BTreeSet<u64> = numbers.collect();
        let lost = Vec::from_iter(acknowledged.keys().filter(|number| !stored.contains(number)));
        assert!(lost.is_empty(), "acknowledged writes are lost: {lost:?}");
    }
}

/// The command of a service that stores the client's numbers in the file `ledger` of a directory.
pub(super) fn ledger_command(directory: &str) -> String {
    format!("/usr/bin/python3 -IS /var/lib/lab/ledger.py {directory}/ledger")
}

/// The arguments of `systole resource create` for that service.
pub(super) fn ledger_resource(directory: &str) -> String {
    format!(
        "ledger ocf:systole:process 'command={}' op start timeout=120s op stop timeout=120s \
         op monitor interval=30s timeout=120s",
        ledger_command(directory)
    )
}

/// Offers a number to the service on every node, so that a node with stale data would acknowledge it too.
pub(super) fn write_to_any_node(servers: &Servers, number: u64) -> bool {
    let nodes = servers.nodes().iter().filter(|node| servers.is_on(node).unwrap());
    nodes.filter(|node| write_to(servers, node, number).is_ok()).count() > 0
}

/// Sends a number to the service on a host, and succeeds if it is acknowledged.
pub(super) fn write_to(servers: &Servers, host: &str, number: u64) -> anyhow::Result<()> {
    let address = SocketAddr::new(servers.address(host)?.into(), LEDGER_PORT);
    let mut service = servers.connect(address)?;
    service.set_read_timeout(Some(Duration::from_secs(5)))?;

    let line = format!("{number}\n");
    service.write_all(line.as_bytes())?;
    let mut answer = String::new();
    service.read_to_string(&mut answer)?;
    anyhow::ensure!(answer == line, "{host} has answered {answer:?}");
    Ok(())
}
