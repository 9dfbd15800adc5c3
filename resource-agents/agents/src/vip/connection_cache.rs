//! Reads the host's TCP connections only when they may have changed.
//!
//! To list them, the kernel walks its whole hash table, however few connections there are. On a host with
//! 24 GB of memory, one reading takes 14 ms. The counters in `/proc/net/snmp` cost almost nothing.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use super::tickle::{self, Connection};

/// The table is not read atomically, so a reading can miss a connection while the counters stay the same.
const AGE_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct ConnectionCache {
    last: Option<Reading>,
}

struct Reading {
    at: Duration,
    ips: Vec<IpAddr>,
    counters: Counters,
    connections: Vec<BTreeSet<Connection>>,
}

/// For IPv4 and IPv6 together. A connection that replaces another leaves only `established` unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Counters {
    active_opens: u64,
    passive_opens: u64,
    established: u64,
}

impl ConnectionCache {
    /// The connections of this host at each of these addresses.
    pub(super) fn connections(
        &mut self,
        now: Duration,
        ips: &[IpAddr],
    ) -> io::Result<Vec<BTreeSet<Connection>>> {
        // The counters come first, so that a change during the reading causes another one.
        let statistics = std::fs::read_to_string("/proc/net/snmp").unwrap_or_default();
        let Some(counters) = Counters::parse(&statistics) else {
            return tickle::connections(ips);
        };

        if let Some(last) = &self.last
            && last.is_current(now, ips, counters)
        {
            return Ok(last.connections.clone());
        }

        let connections = tickle::connections(ips)?;
        self.last = Some(Reading {
            at: now,
            ips: ips.to_vec(),
            counters,
            connections: connections.clone(),
        });
        Ok(connections)
    }
}

impl Reading {
    fn is_current(&self, now: Duration, ips: &[IpAddr], counters: Counters) -> bool {
        self.ips == ips && self.counters == counters && now < self.at + AGE_MAX
    }
}

impl Counters {
    /// Each protocol has a line of names, and then a line of values.
    fn parse(statistics: &str) -> Option<Counters> {
        let mut lines = statistics.lines().filter(|line| line.starts_with("Tcp:"));
        let names = lines.next()?;
        let values = lines.next()?;

        let value_of = |wanted: &str| {
            let column = names.split_whitespace().position(|name| name == wanted)?;
            values.split_whitespace().nth(column)?.parse().ok()
        };
        Some(Counters {
            active_opens: value_of("ActiveOpens")?,
            passive_opens: value_of("PassiveOpens")?,
            established: value_of("CurrEstab")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_reading_serves_until_something_changes_or_it_is_old() {
        let ips = ["10.0.0.9".parse().unwrap()];
        let counters = Counters { active_opens: 1, passive_opens: 2, established: 3 };
        let reading =
            Reading { at: Duration::ZERO, ips: ips.to_vec(), counters, connections: Vec::new() };
        let soon = Duration::from_secs(1);
        assert!(reading.is_current(soon, &ips, counters));

        assert!(!reading.is_current(soon, &ips, Counters { passive_opens: 3, ..counters }));
        assert!(!reading.is_current(soon, &ips, Counters { established: 2, ..counters }));
        assert!(!reading.is_current(soon, &["10.0.0.8".parse().unwrap()], counters));
        assert!(!reading.is_current(AGE_MAX, &ips, counters));
    }

    #[test]
    fn a_new_client_changes_the_counters_of_the_kernel() {
        let read = || Counters::parse(&std::fs::read_to_string("/proc/net/snmp").unwrap()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let before = read();

        let _client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let _accepted = listener.accept().unwrap();
        assert!(read().passive_opens > before.passive_opens);
    }
}
