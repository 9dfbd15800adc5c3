//! Publishes the addresses of this host's BMC as a private node attribute, for `cluster setup` and for the
//! verification of fence devices.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::thread;
use std::time::Duration;

use crm_fencer::BmcAddresses;
use crm_node::{Input, Observed};
use crm_runner::Inputs;
use fence_agents_local::DEVICE;
use tracing::{info, warn};

/// DHCP or an operator may change an address at any time, and the driver may be loaded after the daemon starts.
/// This is also how often a failed fence device is checked again.
const POLL: Duration = Duration::from_secs(60);
/// A BMC restarts within a few minutes. After more failed reads than that takes, its addresses may be another's.
const FAILURES_MAX: u32 = 5;

/// Uses a thread, because a BMC may hang. Nothing ever waits for this thread.
pub(super) fn watch(inputs: Inputs) -> io::Result<()> {
    let poll = move || {
        let mut readings = Readings::default();
        loop {
            if let Some(addresses) = readings.take(fence_agents_local::addresses()) {
                inputs.send_from_thread(observed(addresses));
            }
            thread::sleep(POLL);
        }
    };
    thread::Builder::new().name("systole-bmc".to_owned()).spawn(poll).map(drop)
}

#[derive(Default)]
struct Readings {
    /// `None` at first, when the cluster may still have the addresses from an earlier daemon.
    published: Option<Vec<Ipv4Addr>>,
    /// Consecutive failures.
    failures: u32,
}

impl Readings {
    /// Returns the addresses to publish, if they have changed.
    fn take(&mut self, reading: io::Result<Vec<Ipv4Addr>>) -> Option<&[Ipv4Addr]> {
        let addresses = match reading {
            Ok(addresses) => {
                self.failures = 0;
                addresses
            }
            Err(error) => {
                self.failures = self.failures.saturating_add(1);
                if self.failures == FAILURES_MAX {
                    warn!(
                        "cannot read the address of this host's BMC from {DEVICE}: {error}. Fence devices are \
                         verified without it; check the BMC, for example with 'ipmitool lan print'"
                    );
                }
                if self.failures < FAILURES_MAX && self.published.is_some() {
                    return None;
                }
                Vec::new()
            }
        };

        if self.published.as_ref() == Some(&addresses) {
            return None;
        }
        if !addresses.is_empty() {
            info!("this host's BMC has the address {}", BmcAddresses::encode(&addresses));
        }
        Some(self.published.insert(addresses))
    }
}

fn observed(addresses: &[Ipv4Addr]) -> Input {
    // The prefix is the attribute's whole name.
    let mut values = BTreeMap::new();
    if !addresses.is_empty() {
        values.insert(String::new(), BmcAddresses::encode(addresses));
    }
    Input::Observed(vec![Observed { prefix: BmcAddresses::ATTRIBUTE, private: true, values }])
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 1);
    const SECOND: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 2);

    fn hung() -> io::Result<Vec<Ipv4Addr>> {
        Err(io::ErrorKind::TimedOut.into())
    }

    #[test]
    fn the_first_reading_and_every_change_are_published() {
        let mut readings = Readings::default();
        assert_eq!(readings.take(hung()), Some(&[][..]));
        assert_eq!(readings.take(Ok(vec![FIRST])), Some(&[FIRST][..]));
        assert_eq!(readings.take(Ok(vec![FIRST])), None);
        assert_eq!(readings.take(Ok(vec![SECOND])), Some(&[SECOND][..]));
    }

    #[test]
    fn addresses_outlast_a_restart_of_the_bmc_but_not_a_long_silence() {
        let mut readings = Readings::default();
        for _ in 0..2 {
            readings.take(Ok(vec![FIRST]));
            for _ in 1..FAILURES_MAX {
                assert_eq!(readings.take(hung()), None);
            }
        }
        assert_eq!(readings.take(hung()), Some(&[][..]));
    }
}
