//! Clients that send periodic requests and record which host responds when.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cli_hosts::Hosts;

use crate::CLIENT;
use crate::arp::ArpSocket;

/// A response, or the lack of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample<A> {
    /// Send time of the request.
    pub asked: Instant,
    /// Time of the response or the timeout.
    pub ended: Instant,
    pub answer: Option<A>,
}

/// The maximum number of samples; the oldest are dropped.
const SAMPLES_MAX: usize = 1_000_000;

struct Shared<A> {
    ends: AtomicBool,
    samples: Mutex<Vec<Sample<A>>>,
}

/// The thread that sends the requests.
struct Probe<A> {
    shared: Arc<Shared<A>>,
    thread: Option<JoinHandle<()>>,
}

impl<A: Clone + PartialEq + Send + 'static> Probe<A> {
    /// Calls `ask` every `interval`; it must not take much longer.
    fn start(
        interval: Duration,
        mut ask: impl FnMut() -> Option<A> + Send + 'static,
    ) -> anyhow::Result<Self> {
        let shared =
            Arc::new(Shared { ends: AtomicBool::new(false), samples: Mutex::new(Vec::new()) });
        let for_thread = Arc::clone(&shared);
        let work = move || {
            while !for_thread.ends.load(Ordering::Relaxed) {
                let asked = Instant::now();
                let answer = ask();
                let ended = Instant::now();
                let mut samples = lock(&for_thread.samples);
                if samples.len() >= SAMPLES_MAX {
                    samples.remove(0);
                }
                samples.push(Sample { asked, ended, answer });
                drop(samples);
                std::thread::sleep(interval.saturating_sub(asked.elapsed()));
            }
        };
        let thread = std::thread::Builder::new().name("probe".into()).spawn(work)?;
        Ok(Self { shared, thread: Some(thread) })
    }

    fn samples(&self) -> Vec<Sample<A>> {
        lock(&self.shared.samples).clone()
    }

    fn last(&self) -> Option<A> {
        lock(&self.shared.samples).last().and_then(|sample| sample.answer.clone())
    }

    /// The first response accepted by `wanted` to a request after `since`.
    fn first_after(&self, since: Instant, wanted: impl Fn(&A) -> bool) -> Option<Sample<A>> {
        let samples = lock(&self.shared.samples);
        let at = samples.partition_point(|sample| sample.asked < since);
        samples[at..].iter().find(|s| s.answer.as_ref().is_some_and(&wanted)).cloned()
    }

    /// The longest time between responses since `since`, up to now.
    fn longest_gap(&self, since: Instant) -> Duration {
        let samples = lock(&self.shared.samples);
        let mut last = since;
        let mut longest = Duration::ZERO;
        for sample in samples.iter().filter(|sample| sample.asked >= since) {
            if sample.answer.is_some() {
                longest = longest.max(sample.ended - last);
                last = sample.ended;
            }
        }
        longest.max(last.elapsed())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

impl<A> Drop for Probe<A> {
    fn drop(&mut self) {
        self.shared.ends.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Sends ARP requests for an address. Unlike a connection this does not depend on the client's ARP
/// cache, so it notices a move within one interval.
pub struct ArpProbe(Probe<[u8; 6]>);

impl ArpProbe {
    pub(crate) fn start(hosts: &Hosts, to: Ipv4Addr, interval: Duration) -> anyhow::Result<Self> {
        let socket = ArpSocket::of_client(hosts)?;
        let ask = move || {
            let asked = Instant::now();
            socket.ask(to).ok()?;
            // Two owners at the same time would both reply; tests check that with `samples`.
            while asked.elapsed() < interval {
                let wait = interval.saturating_sub(asked.elapsed());
                if let Ok(Some(owner)) = socket.answer(to, wait) {
                    return Some(owner);
                }
            }
            None
        };
        Ok(Self(Probe::start(interval, ask)?))
    }

    /// The hardware address in the last reply; `None` if the last request had none.
    pub fn last(&self) -> Option<[u8; 6]> {
        self.0.last()
    }

    /// All samples so far.
    pub fn samples(&self) -> Vec<Sample<[u8; 6]>> {
        self.0.samples()
    }

    /// The first reply from another address than `mac` to a request after `since`.
    pub fn first_other_after(&self, since: Instant, mac: [u8; 6]) -> Option<Sample<[u8; 6]>> {
        self.0.first_after(since, |owner| *owner != mac)
    }

    /// The longest time without a response since `since`.
    pub fn longest_gap(&self, since: Instant) -> Duration {
        self.0.longest_gap(since)
    }
}

/// Returns a function that connects from the client's network. The thread that calls it stays in that network.
fn connector(
    hosts: &Hosts,
    to: SocketAddr,
    timeout: Duration,
) -> anyhow::Result<impl FnMut() -> Option<TcpStream> + Send + use<>> {
    let network = hosts.network(CLIENT)?;
    let mut entered = false;
    Ok(move || {
        if !entered {
            network.enter().ok()?;
            entered = true;
        }
        let stream = TcpStream::connect_timeout(&to, timeout).ok()?;
        stream.set_read_timeout(Some(timeout)).ok()?;
        Some(stream)
    })
}

/// Connects to a server and reads its response.
pub struct TcpProbe(Probe<String>);

/// Connection timeout. Short, because a lost SYN is retransmitted only after a second.
const CONNECT_WAIT: Duration = Duration::from_millis(40);

impl TcpProbe {
    pub(crate) fn start(hosts: &Hosts, to: SocketAddr, interval: Duration) -> anyhow::Result<Self> {
        let mut connect = connector(hosts, to, CONNECT_WAIT)?;
        let ask = move || {
            let mut text = String::new();
            connect()?.take(4096).read_to_string(&mut text).ok()?;
            Some(text)
        };
        Ok(Self(Probe::start(interval, ask)?))
    }

    /// The last response; `None` if the last connection failed.
    pub fn last(&self) -> Option<String> {
        self.0.last()
    }

    /// All samples so far.
    pub fn samples(&self) -> Vec<Sample<String>> {
        self.0.samples()
    }

    /// The first response after `since` other than `text`.
    pub fn first_other_after(&self, since: Instant, text: &str) -> Option<Sample<String>> {
        self.0.first_after(since, |said| said != text)
    }

    /// The longest time without a response since `since`.
    pub fn longest_gap(&self, since: Instant) -> Duration {
        self.0.longest_gap(since)
    }
}

/// Sends HTTP requests, each on a new connection. Only status 200 counts as an answer.
pub struct HttpProbe(Probe<String>);

impl HttpProbe {
    pub(crate) fn start(
        hosts: &Hosts,
        to: SocketAddr,
        interval: Duration,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let mut connect = connector(hosts, to, timeout)?;
        let ask = move || {
            let mut stream = connect()?;
            stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;

            let mut response = String::new();
            stream.take(4096).read_to_string(&mut response).ok()?;
            let (head, body) = response.split_once("\r\n\r\n")?;
            (head.split(' ').nth(1) == Some("200")).then(|| body.trim().to_owned())
        };
        Ok(Self(Probe::start(interval, ask)?))
    }

    /// All samples so far.
    pub fn samples(&self) -> Vec<Sample<String>> {
        self.0.samples()
    }

    /// The number of requests without an answer.
    pub fn failures(&self) -> usize {
        lock(&self.0.shared.samples).iter().filter(|sample| sample.answer.is_none()).count()
    }

    /// The longest time without a response since `since`.
    pub fn longest_gap(&self, since: Instant) -> Duration {
        self.0.longest_gap(since)
    }
}
