//! What a daemon's cmap says about the witness.

use membership_base::NodeId;
pub use membership_qdevice::wire::TieBreaker;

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
    let host = value_in(response, "host")?;
    let port = value_in(response, "port").unwrap_or(DEFAULT_PORT);
    Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

/// The tie-breaker in the same answer; `None` unless `corosync.conf` sets one.
pub fn tie_breaker_in(response: &Response) -> Option<TieBreaker> {
    match value_in(response, "tie_breaker")? {
        "lowest" => Some(TieBreaker::Lowest),
        "highest" => Some(TieBreaker::Highest),
        id => Some(TieBreaker::Node(NodeId(id.parse().ok()?))),
    }
}

fn value_in<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    let Response::Cmap(entries) = response else { return None };
    let (.., value) = entries.iter().find(|(key, ..)| key.strip_prefix(KEYS) == Some(name))?;
    Some(value)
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
