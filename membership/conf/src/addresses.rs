//! Which of a name's addresses a node uses.

use std::net::SocketAddr;

/// Chooses by `ip_version`, which prefers IPv6 by default. A loopback address comes last, because Debian lists one for
/// the host's own name.
pub fn choose_address(found: &[SocketAddr], ip_version: Option<&str>) -> Option<SocketAddr> {
    let (prefers_ipv4, is_strict) = match ip_version {
        Some("ipv4") => (true, true),
        Some("ipv6") => (false, true),
        Some("ipv4-6") => (true, false),
        _ => (false, false),
    };

    let allowed = found.iter().filter(|address| !is_strict || address.is_ipv4() == prefers_ipv4);
    allowed
        .min_by_key(|address| (address.ip().is_loopback(), address.is_ipv4() != prefers_ipv4))
        .copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loopback_address_is_chosen_only_if_there_is_no_other() {
        let found: [SocketAddr; 3] =
            ["127.0.1.1:0", "[::1]:0", "10.0.0.1:0"].map(|text| text.parse().unwrap());
        assert_eq!(choose_address(&found, None), Some(found[2]));
        assert_eq!(choose_address(&found, Some("ipv6")), Some(found[1]));
        assert_eq!(choose_address(&found[..1], Some("ipv6")), None);
    }
}
