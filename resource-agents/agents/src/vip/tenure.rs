//! Decides whether a monitor may put back an address that something else has removed.
//!
//! Network managers remove the addresses that they do not know whenever they configure an interface. Restarting the
//! address would restart every service that depends on it, although their sockets survive the gap.
//!
//! Invariant: an address is only put back between a start, or a monitor that found it, and the next stop or failure. The
//! cluster counts it as active here for all that time, so no other node has it.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use super::place::AddressSpec;
use crate::ocf::Context;

/// One change of the network can remove an address twice, and an administrator may make a few in a row. An address that
/// vanishes more often is lost to a program that keeps removing it.
const RESTORATIONS_MAX: usize = 8;
const PERIOD: Duration = Duration::from_secs(300);

/// What the agent knows about an address that is active on this host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tenure {
    /// The index of its interface.
    pub(super) link: u32,
    /// Whether the host had another address in that network.
    pub(super) shares_network: bool,
    /// When the address was put back, in seconds since the boot.
    restorations: Vec<u64>,
}

impl Tenure {
    /// Counts a restoration, or says why there must be none.
    fn admit_restoration(&mut self, now_s: u64) -> Result<(), String> {
        self.restorations.retain(|at_s| now_s.saturating_sub(*at_s) < PERIOD.as_secs());
        if self.restorations.len() >= RESTORATIONS_MAX {
            return Err(format!(
                "was removed more than {RESTORATIONS_MAX} times in {} minutes; find the program that removes it",
                PERIOD.as_secs() / 60
            ));
        }
        self.restorations.push(now_s);
        Ok(())
    }
}

/// The files of one resource. The address works without them, so a failure to write is only a warning.
pub(super) struct TenureFiles {
    tenure: PathBuf,
    /// Exists while the resource is unmanaged. The daemon keeps it, because the environment of a recurring monitor is
    /// that of its first run.
    unmanaged: PathBuf,
}

impl TenureFiles {
    pub(super) fn of(context: &Context, wanted: &AddressSpec) -> TenureFiles {
        let nic = wanted.nic.as_deref().unwrap_or_default().replace('/', "_");
        let path = |kind| context.state_dir().join(format!("vip-{}-{nic}.{kind}", wanted.ip));
        TenureFiles { tenure: path("tenure"), unmanaged: path("unmanaged") }
    }

    fn read(&self) -> Option<Tenure> {
        serde_json::from_str(&common_fs::read(&self.tenure).ok()?).ok()
    }

    fn write(&self, tenure: &Tenure) -> std::io::Result<()> {
        common_fs::volatile::write(&self.tenure, serde_json::to_string(tenure)?)
    }

    /// Notes where the address is now.
    pub(super) fn begin_or_continue(&self, link: u32, shares_network: bool) {
        let before = self.read();
        let restorations = before.clone().map(|tenure| tenure.restorations).unwrap_or_default();
        let tenure = Tenure { link, shares_network, restorations };

        if before.as_ref() != Some(&tenure)
            && let Err(error) = self.write(&tenure)
        {
            eprintln!("cannot write {}: {error}", self.tenure.display());
        }
    }

    pub(super) fn end(&self) {
        let _ = fs::remove_file(&self.tenure);
    }

    /// The tenure of an address that may be put back. The error completes a sentence that begins with the address.
    pub(super) fn claim_restoration(&self) -> Result<Tenure, String> {
        const MISSING: &str = "is not on any interface";

        // The operator may have moved an unmanaged address to another host.
        if self.unmanaged.exists() {
            return Err(MISSING.to_owned());
        }
        let mut tenure = self.read().ok_or(MISSING)?;
        let uptime = clock_gettime(ClockId::CLOCK_MONOTONIC).map_err(|_| MISSING)?;
        tenure.admit_restoration(Duration::from(uptime).as_secs())?;

        // Restorations that are not counted would have no limit.
        self.write(&tenure).map_err(|_| MISSING)?;
        Ok(tenure)
    }

    pub(super) fn set_managed(&self, is_managed: bool) -> std::io::Result<()> {
        if is_managed != self.unmanaged.exists() {
            return Ok(());
        }
        if is_managed {
            return fs::remove_file(&self.unmanaged);
        }

        if let Some(directory) = self.unmanaged.parent() {
            fs::create_dir_all(directory)?;
        }
        common_fs::volatile::write(&self.unmanaged, "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_removals_exhaust_the_restorations() {
        let admitted = |pause_s: u64| {
            let mut tenure = Tenure { link: 2, shares_network: true, restorations: Vec::new() };
            (0..100).take_while(|round| tenure.admit_restoration(round * pause_s).is_ok()).count()
        };

        assert_eq!(admitted(2), RESTORATIONS_MAX);
        assert_eq!(admitted(30), RESTORATIONS_MAX);
        assert_eq!(admitted(60), 100);
    }
}
