//! A failover of the virtual IP address, as seen by a client that sends ARP requests.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use tests_lab::ArpWatch;

use crate::config::VIP;
use crate::testbed::Testbed;

/// A client that monitors the address. Created before the fault.
pub(crate) struct Failover {
    watch: ArpWatch,
    /// The node that has the address.
    pub(crate) owner: String,
}

/// The times of a failover.
pub(crate) struct Outage {
    /// From the fault to the first reply of the new owner.
    pub(crate) recovery: Duration,
    /// From the last reply of the old owner to the first of the new one.
    pub(crate) unreachable: Duration,
}

impl Failover {
    pub(crate) fn watch(testbed: &Testbed) -> Failover {
        let watch = testbed.watch(VIP);
        let owner = testbed.wait_owner(&watch, None);
        Failover { watch, owner }
    }

    /// Waits until another node answers, after a planned move that was requested at `since`.
    pub(crate) fn moved(&self, testbed: &Testbed, since: Instant) -> anyhow::Result<Outage> {
        testbed.wait_owner(&self.watch, Some(&self.owner));
        let tenures = self.watch.tenures();
        let [old, new] = &tenures[..] else { bail!("not exactly one move: {tenures:?}") };
        Ok(Outage { recovery: new.first - since, unreachable: new.first - old.last })
    }

    /// Waits for the failover after a fault. Checks that the owner, and no other node, was powered off first.
    pub(crate) fn fenced(&self, testbed: &Testbed, since: Instant) -> anyhow::Result<Outage> {
        let outage = self.moved(testbed, since)?;
        let owner = &self.owner;
        let off = testbed.switched_off(owner, since).context("the old owner was not fenced")?;
        ensure!(since + outage.recovery > off.at, "the address moved before {owner} was off");
        for other in testbed.nodes().iter().filter(|node| *node != owner) {
            ensure!(testbed.switched_off(other, since).is_none(), "{other} was fenced as well");
        }
        Ok(outage)
    }
}
