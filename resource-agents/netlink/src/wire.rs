//! The framing of the kernel's replies: packets, and the attributes in them. Pure.
//!
//! Replies are not decoded with `netlink-packet-route`, which only encodes the requests. It rejects a whole packet
//! for one attribute that it does not understand, such as an alias that is not UTF-8, or whatever a newer kernel
//! encodes differently. Here an attribute is looked at only if its value is needed.
//!
//! Layouts: netlink(7), rtnetlink(7).

use std::net::IpAddr;

use nix::libc;

/// The length of `struct nlmsghdr`.
pub(crate) const PACKET_HEADER: usize = 16;
/// The length of `struct nlattr`.
pub(crate) const ATTRIBUTE_HEADER: usize = 4;
/// Removes the flags from an attribute's type.
const TYPE_MASK: u16 = 0x3fff;

/// One netlink message.
pub(crate) struct Packet<'a> {
    pub(crate) kind: u16,
    pub(crate) flags: u16,
    pub(crate) sequence: u32,
    pub(crate) body: &'a [u8],
}

/// Splits a datagram into its packets.
///
/// # Errors
/// If a packet's length is impossible, so that the later ones cannot be found.
pub(crate) fn packets(mut datagram: &[u8]) -> Result<Vec<Packet<'_>>, String> {
    let mut packets = Vec::new();
    while let Some(length) = u32_at(datagram, 0) {
        let length = length as usize;
        let packet = packet_of(datagram, length);
        packets.push(packet.ok_or_else(|| format!("a packet claims to have {length} bytes"))?);
        datagram = datagram.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(packets)
}

fn packet_of(datagram: &[u8], length: usize) -> Option<Packet<'_>> {
    Some(Packet {
        kind: u16_at(datagram, 4)?,
        flags: u16_at(datagram, 6)?,
        sequence: u32_at(datagram, 8)?,
        body: datagram.get(PACKET_HEADER..length)?,
    })
}

/// A list of attributes. It ends at the first one whose length is impossible.
#[derive(Clone, Copy)]
pub(crate) struct Attributes<'a>(pub(crate) &'a [u8]);

impl<'a> Attributes<'a> {
    /// The values of all attributes of this type.
    pub(crate) fn all(self, wanted: u16) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            loop {
                let length = usize::from(u16_at(rest, 0)?);
                let kind = u16_at(rest, 2)? & TYPE_MASK;
                let value = rest.get(ATTRIBUTE_HEADER..length)?;
                rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
                if kind == wanted {
                    return Some(value);
                }
            }
        })
    }

    /// The value of the first attribute of this type.
    pub(crate) fn get(self, wanted: u16) -> Option<&'a [u8]> {
        self.all(wanted).next()
    }

    pub(crate) fn number(self, wanted: u16) -> Option<u32> {
        u32_at(self.get(wanted)?, 0)
    }

    pub(crate) fn text(self, wanted: u16) -> Option<String> {
        self.get(wanted).map(text_of)
    }

    pub(crate) fn ip(self, wanted: u16) -> Option<IpAddr> {
        ip_of(self.get(wanted)?)
    }
}

/// A zero-terminated string. The kernel accepts any encoding, so bytes that are not UTF-8 are replaced.
pub(crate) fn text_of(bytes: &[u8]) -> String {
    let length = bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len());
    String::from_utf8_lossy(&bytes[..length]).into_owned()
}

/// An IPv4 or IPv6 address, by its length.
pub(crate) fn ip_of(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(octets) = <[u8; 4]>::try_from(bytes) {
        return Some(octets.into());
    }
    <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from)
}

/// The address family, which is the first byte of every rtnetlink entry.
pub(crate) fn family_of(entry: &[u8]) -> Option<libc::c_int> {
    entry.first().map(|family| libc::c_int::from(*family))
}

/// Whether an entry belongs to IPv4 or IPv6, and not to a protocol such as MPLS or MCTP.
pub(crate) fn is_ip(entry: &[u8]) -> bool {
    matches!(family_of(entry), Some(libc::AF_INET | libc::AF_INET6))
}

pub(crate) fn u16_at(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

pub(crate) fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
        let length = (ATTRIBUTE_HEADER + value.len()) as u16;
        let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    }

    #[test]
    fn attributes_before_a_damaged_one_are_found() {
        for length in [0_u16, 3, 200] {
            let damaged = [length.to_ne_bytes(), 2_u16.to_ne_bytes()].concat();
            let list = [attribute(1, b"one\0"), damaged, attribute(3, b"three\0")].concat();

            assert_eq!(Attributes(&list).text(1).as_deref(), Some("one"));
            assert_eq!(Attributes(&list).get(2), None);
        }
    }

    #[test]
    fn a_packet_with_an_impossible_length_is_an_error() {
        for length in [0_u32, 15, 17] {
            let datagram = [&length.to_ne_bytes()[..], &[0; 12]].concat();
            assert!(packets(&datagram).is_err(), "{length}");
        }
    }
}
