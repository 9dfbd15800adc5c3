//! Waits until this node's names resolve, because DNS may come up later than the host after a power cut.

use std::path::Path;
use std::time::{Duration, Instant};

use membership_transport::{self as transport, AddressError};
use sd_notify::NotifyState;
use tokio::task::spawn_blocking;

use crate::Options;
use crate::heartbeat::notify_manager;

/// After this time the daemon exits, so that the host finishes booting, and systemd starts it again. It is below
/// systemd's default start timeout of 90 s. It is above a fifth of the unit's `StartLimitIntervalSec`, so these
/// attempts never reach its `StartLimitBurst`, however long DNS takes.
const WAIT: Duration = Duration::from_secs(75);
/// A resolver without a server fails at once.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns once at least one of this node's addresses resolves. It never blocks, so that a signal can end the wait.
pub(crate) async fn wait_for_own_name(options: &Options) -> anyhow::Result<()> {
    let began = Instant::now();
    let mut is_reported = false;
    loop {
        let path = options.config.clone();
        let name = options.node.clone();
        let look_up = move || passing_error(&path, name.as_deref());
        let Some(error) = spawn_blocking(look_up).await? else { break };
        if began.elapsed() >= WAIT {
            return Err(error.into());
        }

        if !is_reported {
            let text = format!("waiting for name resolution: {error}");
            tracing::warn!("{text}");
            notify_manager(NotifyState::Status(&text));
            is_reported = true;
        }
        tokio::time::sleep(PAUSE).await;
    }

    if is_reported {
        notify_manager(NotifyState::Status(""));
    }
    Ok(())
}

/// The error that waiting may cure. The daemon's start reports all others.
fn passing_error(path: &Path, name: Option<&str>) -> Option<AddressError> {
    let text = common_fs::read(path).ok()?;
    let config = membership_conf::parse_named(&path.display().to_string(), &text).ok()?;
    transport::find_resolved_local(&config, name).err().filter(|error| error.may_pass(&config))
}
