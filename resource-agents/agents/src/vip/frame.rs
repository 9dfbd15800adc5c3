//! The frames that announce an address to neighbours. Pure.
//!
//! Sources: RFC 826 (ARP), RFC 5227 (probe and announcement), RFC 4861 §4.4 and §7.2.6
//! (neighbour advertisement), RFC 4391 §9.2 (ARP over InfiniBand).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(super) type Mac = [u8; 6];

/// Ethernet type of ARP.
pub(super) const TYPE_ARP: u16 = 0x0806;
const TYPE_IPV6: u16 = 0x86dd;
const BROADCAST: Mac = [0xff; 6];
const ALL_NODES_MAC: Mac = [0x33, 0x33, 0, 0, 0, 1];
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

/// The kinds of ARP frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arp {
    /// An ARP probe, without a sender address.
    Probe,
    /// A gratuitous ARP request.
    AnnounceRequest,
    /// A gratuitous ARP reply.
    AnnounceReply,
}

/// A broadcast ARP frame from `mac` about `ip`.
pub(super) fn arp(what: Arp, mac: Mac, ip: Ipv4Addr) -> Vec<u8> {
    let (operation, sender_ip, target_mac): (u16, _, Mac) = match what {
        Arp::Probe => (1, Ipv4Addr::UNSPECIFIED, [0; 6]),
        Arp::AnnounceRequest => (1, ip, [0; 6]),
        Arp::AnnounceReply => (2, ip, BROADCAST),
    };
    let mut frame = ethernet(BROADCAST, mac, TYPE_ARP);
    frame.extend([0, 1, 8, 0, 6, 4]); // Ethernet, IPv4, lengths of their addresses
    frame.extend(operation.to_be_bytes());
    frame.extend(mac);
    frame.extend(sender_ip.octets());
    frame.extend(target_mac);
    frame.extend(ip.octets());
    frame
}

/// An announcement for InfiniBand, without the link's header. `hardware` has 20 bytes.
pub(super) fn infiniband_arp(hardware: &[u8], ip: Ipv4Addr) -> Vec<u8> {
    // InfiniBand, IPv4, lengths of their addresses, request
    let head = [0, 32, 8, 0, 20, 4, 0, 1];
    [&head[..], hardware, &ip.octets(), &[0; 20], &ip.octets()].concat()
}

/// The hardware address that claims `ip` in this frame, if it is an ARP frame from another host.
pub(super) fn claimed_by(frame: &[u8], ip: Ipv4Addr, own: Mac) -> Option<Mac> {
    let arp = frame.get(14..42)?;
    let is_arp = frame[12..14] == TYPE_ARP.to_be_bytes() && arp[..6] == [0, 1, 8, 0, 6, 4];
    let sender: Mac = arp[8..14].try_into().ok()?;
    (is_arp && arp[14..18] == ip.octets() && sender != own).then_some(sender)
}

/// An unsolicited neighbour advertisement for `ip`, sent by `mac` to all nodes.
pub(super) fn advertisement(mac: Mac, ip: Ipv6Addr) -> Vec<u8> {
    const NEXT_HEADER_ICMPV6: u8 = 58;
    const OVERRIDE: u8 = 0x20;
    let mut message = vec![136, 0, 0, 0, OVERRIDE, 0, 0, 0];
    message.extend(ip.octets());
    message.extend([2, 1]); // option: the target's hardware address, eight bytes long
    message.extend(mac);
    let sum = transport_checksum(ip.into(), ALL_NODES.into(), NEXT_HEADER_ICMPV6, &message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());

    let mut frame = ethernet(ALL_NODES_MAC, mac, TYPE_IPV6);
    frame.extend([0x60, 0, 0, 0]);
    frame.extend((message.len() as u16).to_be_bytes());
    frame.extend([NEXT_HEADER_ICMPV6, 255]);
    frame.extend(ip.octets());
    frame.extend(ALL_NODES.octets());
    frame.extend(message);
    frame
}

fn ethernet(to: Mac, from: Mac, kind: u16) -> Vec<u8> {
    let mut frame = Vec::with_capacity(96);
    frame.extend(to);
    frame.extend(from);
    frame.extend(kind.to_be_bytes());
    frame
}

/// The checksum over the pseudo-header (RFC 9293 §3.1, RFC 8200 §8.1) and the message, whose own
/// checksum field is zero.
pub fn transport_checksum(from: IpAddr, to: IpAddr, protocol: u8, message: &[u8]) -> u16 {
    let octets = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let length = (message.len() as u16).to_be_bytes();
    checksum(&[&octets(from), &octets(to), &[0, protocol][..], &length, message].concat())
}

/// The Internet checksum (RFC 1071).
pub(super) fn checksum(bytes: &[u8]) -> u16 {
    debug_assert!(bytes.len().is_multiple_of(2));
    let words = bytes.chunks_exact(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]])));
    let mut sum: u32 = words.sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

/// A hardware address in the usual notation.
pub(super) fn mac_text(mac: Mac) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

#[cfg(test)]
mod tests;
