//! `systole sbd watch`: the disks and the watchdog of a host without a cluster.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail};
use tracing::info;

use crate::self_fence::sbd::{Order, POLL_INTERVAL, configured};
use crate::self_fence::watchdog::Watchdog;
use crate::storage::lock;
use crate::{Options, environment, runtime};

/// Watches the disks of a host without a cluster, as `sbd watch` does. `paths` defaults to `SBD_DEVICE`, and
/// `node` to the host name.
///
/// # Errors
/// If the disks cannot protect the host.
pub fn watch_disks(paths: &[PathBuf], node: Option<String>) -> anyhow::Result<()> {
    let node = node.map_or_else(environment::host_name, Ok)?;
    let directory = Options::new(crm_procedures::Workloads::NONE).run_dir;
    // The cluster daemon also watches the disks, and each would consume the other's messages.
    let _lock = lock::share(&directory)?;
    // This file does not survive a reboot. If it exists, messages that arrived since the last watch have not
    // been acted on.
    let watched = directory.join("sbd-watched");
    let continues = watched.exists();
    common_fs::volatile::write(&watched, "")
        .with_context(|| format!("cannot write {}", watched.display()))?;
    runtime::block_on(runtime::with_workers(), async |mut signals| {
        let mut environment = environment::read()?;
        if !paths.is_empty() {
            let names: Vec<_> = paths.iter().map(|path| path.to_string_lossy()).collect();
            environment.set("SBD_DEVICE", &names.join(";"));
        }
        let (device, disks) = configured(&environment, &node, continues, Duration::ZERO, || ())?;
        let mut disks = disks.context("no disk specified: use -d or set SBD_DEVICE")?;
        let mut watchdog = device.map(Watchdog::Unused);
        loop {
            match disks.next() {
                Some(Order::Leave(reason)) => {
                    info!("{reason}: no longer watching the disks");
                    break;
                }
                Some(Order::SelfFence(fence)) => {
                    let error = fence.execute(Some(&disks), &mut watchdog);
                    bail!(
                        "this host must self-fence, but cannot be rebooted or powered off: {error}"
                    );
                }
                None => {}
            }
            let may_live = disks.may_live(false);
            watchdog.as_mut().map_or(Ok(()), |watchdog| watchdog.feed(may_live))?;
            tokio::select! {
                () = signals.end() => break,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
        watchdog.into_iter().for_each(Watchdog::disarm);
        Ok(())
    })
}
