//! Waits until this node's names resolve, because DNS may come up later than the host after a power cut.

use std::time::{Duration, Instant};

use membership_base::NodeId;
use membership_conf::Config;
use membership_transport::{self as transport, AddressError};
use sd_notify::NotifyState;

use crate::heartbeat::notify_manager;

/// After this time the daemon exits, so that the host finishes booting, and systemd starts it again. It is below
/// systemd's default start timeout of 90 s. It is above a fifth of the unit's `StartLimitIntervalSec`, so these
/// attempts never reach its `StartLimitBurst`, however long DNS takes.
const WAIT: Duration = Duration::from_secs(75);
/// A resolver without a server fails at once.
const PAUSE: Duration = Duration::from_secs(1);

/// Identifies this node, once at least one of its addresses resolves.
pub(super) fn identify(config: &Config, name: Option<&str>) -> Result<NodeId, AddressError> {
    let began = Instant::now();
    let mut is_reported = false;
    loop {
        let error = match transport::find_resolved_local(config, name) {
            Ok(local) => {
                if is_reported {
                    notify_manager(NotifyState::Status(""));
                }
                return Ok(local);
            }
            Err(error) => error,
        };
        if !error.may_pass(config) || began.elapsed() >= WAIT {
            return Err(error);
        }

        if !is_reported {
            let text = format!("waiting for name resolution: {error}");
            tracing::warn!("{text}");
            notify_manager(NotifyState::Status(&text));
            is_reported = true;
        }
        std::thread::sleep(PAUSE);
    }
}
