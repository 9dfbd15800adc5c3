//! What a published port occupies on its host.

use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// `None` for all addresses.
    address: Option<IpAddr>,
    /// `None` if the runtime chooses.
    numbers: Option<RangeInclusive<u16>>,
    protocol: String,
}

impl HostPort {
    /// Parses `[ADDRESS:]HOST:CONTAINER[/PROTOCOL]`.
    pub fn parse(published: &str) -> Option<HostPort> {
        let (host, inner) = published.rsplit_once(':')?;
        let (address, numbers) = host.rsplit_once(':').unwrap_or(("", host));
        let address: Option<IpAddr> = address.trim_matches(['[', ']']).parse().ok();
        let (first, last) = numbers.split_once('-').unwrap_or((numbers, numbers));

        Some(HostPort {
            address: address.filter(|address| !address.is_unspecified()),
            numbers: first.parse().ok().zip(last.parse().ok()).map(|(first, last)| first..=last),
            protocol: inner.split_once('/').map_or("tcp", |(_, protocol)| protocol).to_owned(),
        })
    }

    /// One of the `own` published ports that cannot be on one host with the `others`.
    pub fn common(own: &[String], others: &[String]) -> Option<HostPort> {
        let others: Vec<HostPort> =
            others.iter().filter_map(|port| HostPort::parse(port)).collect();
        let mut own = own.iter().filter_map(|port| HostPort::parse(port));
        own.find(|port| others.iter().any(|other| port.overlaps(other)))
    }

    /// `None` for all addresses.
    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    pub fn is_loopback(&self) -> bool {
        self.address.is_some_and(|address| address.is_loopback())
    }

    pub fn overlaps(&self, other: &HostPort) -> bool {
        let (Some(own), Some(others)) = (&self.numbers, &other.numbers) else { return false };
        let shares_address =
            self.address.zip(other.address).is_none_or(|(one, other)| one == other);
        shares_address
            && self.protocol == other.protocol
            && own.start() <= others.end()
            && others.start() <= own.end()
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.numbers {
            None => f.write_str("(any free one)")?,
            Some(numbers) if numbers.start() == numbers.end() => write!(f, "{}", numbers.start())?,
            Some(numbers) => write!(f, "{}-{}", numbers.start(), numbers.end())?,
        }
        if self.protocol != "tcp" {
            write!(f, "/{}", self.protocol)?;
        }
        self.address.map_or(Ok(()), |address| write!(f, " of {address}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_conflict_if_their_addresses_numbers_and_protocols_overlap() {
        for (one, other, conflicts) in [
            ("80:80", "80:81", true),
            ("80:80", "127.0.0.1:80:80", true),
            ("[::]:80:80", "[::1]:80:80", true),
            ("79-81:79-81", "80:80", true),
            ("80:80", "80:80/udp", false),
            ("192.0.2.1:80:80", "192.0.2.2:80:80", false),
            ("192.0.2.1::80", "192.0.2.1::80", false),
        ] {
            let common = HostPort::common(&[one.to_owned()], &[other.to_owned()]);
            assert_eq!(common.is_some(), conflicts, "{one} and {other}");
        }
    }
}
