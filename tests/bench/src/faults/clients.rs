//! A client of each service, and the outages that it saw.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::ensure;
use tests_lab::{CLIENT, Database, Writers};

use super::site::{ADDRESS, CONTAINER, Manager, Site};

const PAUSE: Duration = Duration::from_millis(100);
/// Short, because a lost SYN is retransmitted only after a second.
const TIMEOUT: Duration = Duration::from_millis(200);
/// A shorter time without an answer is not an outage.
const GAP_MIN: Duration = Duration::from_millis(500);
const WARM_UP: Duration = Duration::from_secs(3);
/// Nothing listens on this port.
const DISCARD_PORT: u16 = 9;

/// The times of the answers to a client, which runs until this is dropped.
struct Answers(Arc<Mutex<Vec<Instant>>>);

impl Answers {
    fn collect(site: &Site, is_answered: fn() -> bool) -> anyhow::Result<Answers> {
        let answers = Answers(Arc::default());
        let shared = Arc::downgrade(&answers.0);
        let network = site.network(CLIENT)?;

        std::thread::spawn(move || {
            network.enter().expect("the client's network");
            while let Some(times) = shared.upgrade() {
                if is_answered() {
                    times.lock().unwrap_or_else(PoisonError::into_inner).push(Instant::now());
                }
                std::thread::sleep(PAUSE);
            }
        });
        Ok(answers)
    }

    fn times(&self) -> Vec<Instant> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn connect(address: Ipv4Addr, port: u16) -> io::Result<TcpStream> {
    TcpStream::connect_timeout(&SocketAddr::from((address, port)), TIMEOUT)
}

fn address_answers() -> bool {
    connect(ADDRESS, DISCARD_PORT).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

fn page() -> io::Result<String> {
    let mut stream = connect(CONTAINER, 80)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    io::read_to_string(stream.take(4096))
}

pub(super) struct Clients {
    address: Option<Answers>,
    container: Option<Answers>,
    database: Option<Writers>,
}

impl Clients {
    /// Returns once all services have answered for a while.
    pub(super) fn start(site: &Site) -> anyhow::Result<Clients> {
        let mut clients = Clients { address: None, container: None, database: None };
        if site.manager != Manager::Patroni {
            clients.address = Some(Answers::collect(site, address_answers)?);
            let has_page = || page().is_ok_and(|text| text.contains("200 OK"));
            clients.container = Some(Answers::collect(site, has_page)?);
        }
        if site.manager != Manager::Pacemaker {
            clients.database = Some(Writers::start(site, &site.database_servers(), 1, PAUSE)?);
        }

        let are_served = || {
            let outages = clients.outages(Instant::now() - WARM_UP);
            outages.iter().flatten().all(|outage| outage.gaps.is_empty())
        };
        ensure!(Database::holds_soon(are_served), "a service does not answer\n{}", site.logs());
        Ok(clients)
    }

    /// The outages of the address, the container and the database.
    pub(super) fn outages(&self, since: Instant) -> [Option<Outage>; 3] {
        let answers = [
            self.address.as_ref().map(Answers::times),
            self.container.as_ref().map(Answers::times),
            self.database.as_ref().map(Writers::times),
        ];
        answers.map(|times| Some(Outage::between(since, &times?)))
    }

    /// Fails if Systole's database is up, and lacks an acknowledged row.
    pub(super) fn check_rows(&self, site: &Site, since: Instant) -> anyhow::Result<()> {
        let Some(writers) = &self.database else { return Ok(()) };
        if site.manager != Manager::Systole || Outage::between(since, &writers.times()).is_ongoing {
            return Ok(());
        }

        let acknowledged = writers.numbers();
        let query = format!("psql -h {} -U postgres -Atc 'table done'", Database::ADDRESS);
        let stored: BTreeSet<u64> = site.sh(CLIENT, &query)?.lines().flat_map(str::parse).collect();
        let lost = acknowledged.iter().filter(|number| !stored.contains(number)).count();
        ensure!(lost == 0, "{lost} acknowledged rows are lost\n{}", site.logs());
        Ok(())
    }

    pub(super) fn acknowledged_rows(&self) -> Vec<u64> {
        self.database.as_ref().map(Writers::numbers).unwrap_or_default()
    }
}

/// The periods without an answer.
#[derive(Default)]
pub(super) struct Outage {
    pub(super) gaps: Vec<Range<Instant>>,
    pub(super) is_ongoing: bool,
}

impl Outage {
    pub(super) fn between(since: Instant, answers: &[Instant]) -> Outage {
        let mut outage = Outage::default();
        let mut last = since;
        for next in answers.iter().copied().filter(|at| *at > since).chain([Instant::now()]) {
            outage.is_ongoing = next - last >= GAP_MIN;
            if outage.is_ongoing {
                outage.gaps.push(last..next);
            }
            last = next;
        }
        outage
    }

    /// The periods in which any service was down.
    pub(super) fn union<'a>(outages: impl Iterator<Item = &'a Outage>) -> Outage {
        let mut union = Outage::default();
        let mut gaps = Vec::new();
        for outage in outages {
            gaps.extend_from_slice(&outage.gaps);
            union.is_ongoing |= outage.is_ongoing;
        }

        gaps.sort_by_key(|gap| gap.start);
        for gap in gaps {
            match union.gaps.last_mut() {
                Some(last) if gap.start <= last.end => last.end = last.end.max(gap.end),
                _ => union.gaps.push(gap),
            }
        }
        union
    }

    /// Whether the service has had several outages, and has not been quiet since the last.
    pub(super) fn keeps_recurring(&self) -> bool {
        matches!(&self.gaps[..], [_, _, .., last] if last.end.elapsed() < super::QUIET)
    }

    pub(super) fn seconds(&self) -> f64 {
        self.gaps.iter().map(|gap| gap.end - gap.start).sum::<Duration>().as_secs_f64()
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_ongoing {
            write!(f, "> {:.0}", self.seconds().floor())
        } else if self.gaps.is_empty() {
            f.write_str("0")
        } else if self.gaps.len() > 1 {
            write!(f, "{:.1} in {} gaps", self.seconds(), self.gaps.len())
        } else {
            write!(f, "{:.1}", self.seconds())
        }
    }
}
