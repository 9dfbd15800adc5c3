//! What a daemon's cmap says about the witness.

use crate::Response;

/// The prefix of its keys in `corosync.conf`.
pub const KEYS: &str = "quorum.device.net.";
/// This key exists while the daemon itself has a connection to the witness.
pub const CONNECTED: &str = "stats.systole.witness.connected";
/// This key exists while the daemon tries to connect. It counts the failures since the daemon's start.
pub const FAILURES: &str = "stats.systole.witness.failures";
/// As in corosync-qdevice(8).
const DEFAULT_PORT: &str = "5403";

/// The host and the port in the answer to a [`Request::Cmap`](crate::Request::Cmap) for [`KEYS`].
pub fn address_in(response: &Response) -> Option<String> {
    let Response::Cmap(entries) = response else { return None };
    let get = |name: &str| {
        let entry = entries.iter().find(|(key, ..)| key.strip_prefix(KEYS) == Some(name));
        entry.map(|(.., value)| value.as_str())
    };

    let host = get("host")?;
    let port = get("port").unwrap_or(DEFAULT_PORT);
    Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_has_a_port() {
        let address = |keys: &[(&str, &str)]| {
            let entry = |(key, value): &(&str, &str)| {
                (format!("{KEYS}{key}"), "str".into(), (*value).into())
            };
            address_in(&Response::Cmap(keys.iter().map(entry).collect()))
        };
        assert_eq!(address(&[("host", "gamma")]).unwrap(), "gamma:5403");
        assert_eq!(address(&[("host", "fd00::9"), ("port", "77")]).unwrap(), "[fd00::9]:77");
        assert_eq!(address(&[]), None);
    }
}
