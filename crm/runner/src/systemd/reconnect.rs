//! Repeats a request that a restart of systemd or D-Bus has interrupted. Units and their jobs outlast both.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::debug;
use zbus::{DBusError, Error};

pub(super) const PAUSE: Duration = Duration::from_millis(200);

/// Calls `attempt`, which must be idempotent and get the current connection, until systemd has answered. After
/// `limit`, the last error is returned.
pub(super) async fn until_answered<T, F>(
    limit: Duration,
    attempt: impl Fn() -> F,
) -> zbus::Result<T>
where
    F: Future<Output = zbus::Result<T>>,
{
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(error) if is_interruption(&error) && began.elapsed() + PAUSE < limit => {
                debug!("asking systemd again: {error}");
            }
            result => return result,
        }
        sleep(PAUSE).await;
    }
}

pub(super) fn lost() -> Error {
    std::io::Error::other("the connection to systemd was lost").into()
}

/// Whether an error concerns the way to systemd, instead of being its answer.
pub(super) fn is_interruption(error: &Error) -> bool {
    if is_over_limit(error) {
        return true;
    }
    match error {
        Error::InputOutput(_) | Error::Connection(..) | Error::Handshake(_) => true,
        Error::MethodError(name, ..) => is_undelivered(name.as_str()),
        Error::FDO(error) => match &**error {
            zbus::fdo::Error::ZBus(error) => is_interruption(error),
            error => is_undelivered(error.name().as_str()),
        },
        _ => false,
    }
}

/// Whether a quota is used up. Some are shared with all other programs of the user.
pub(super) fn is_over_limit(error: &Error) -> bool {
    const NAME: &str = "org.freedesktop.DBus.Error.LimitsExceeded";
    match error {
        Error::MethodError(name, ..) => name.as_str() == NAME,
        Error::FDO(error) => error.name().as_str() == NAME,
        _ => false,
    }
}

fn is_undelivered(error_name: &str) -> bool {
    const NAMES: [&str; 7] = [
        "NoReply",
        "Disconnected",
        "NoServer",
        "ServiceUnknown",
        "NameHasNoOwner",
        "Timeout",
        "TimedOut",
    ];
    let Some(name) = error_name.strip_prefix("org.freedesktop.DBus.Error.") else { return false };

    // The bus may try to activate systemd while that is not connected.
    NAMES.contains(&name) || name.starts_with("Spawn.")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use zbus::fdo;

    use super::*;

    /// Whether a request succeeds that first fails so many times.
    async fn succeeds(error: Error, times: u32) -> bool {
        let calls = Cell::new(0);
        let attempt = || async {
            calls.set(calls.get() + 1);
            if calls.get() > times { Ok(()) } else { Err(error.clone()) }
        };
        until_answered(Duration::from_secs(20), attempt).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn only_interruptions_are_retried_and_only_until_the_limit() {
        assert!(succeeds(lost(), 50).await);
        assert!(succeeds(fdo::Error::NoReply(String::new()).into(), 1).await);
        assert!(succeeds(fdo::Error::LimitsExceeded(String::new()).into(), 1).await);
        assert!(!succeeds(fdo::Error::AccessDenied(String::new()).into(), 1).await);
        assert!(!succeeds(lost(), 200).await);
    }
}
