//! Reduces a packet from the kernel to the attributes that this crate reads. Pure.
//!
//! The decoder rejects a whole packet for one attribute that it does not understand: an alias that is
//! not UTF-8, or whatever a newer kernel or driver encodes differently. An unrelated interface would
//! then make every listing fail.
//!
//! Numbers: `linux/rtnetlink.h`, `if_link.h`, `if_addr.h`, `neighbour.h`.

/// The length of `nlmsghdr`.
pub(crate) const HEADER: usize = 16;
const NLMSG_NOOP: u16 = 1;
/// `AF_INET` and `AF_INET6`.
const IP_FAMILIES: [u8; 2] = [2, 10];
/// Masks the flags in an attribute's type.
const TYPE_MASK: u16 = 0x3fff;

#[derive(Clone, Copy)]
enum Value {
    Binary,
    /// Zero-terminated, in any encoding.
    Text,
    Nested(&'static [(u16, Value)]),
}

/// Address, broadcast, name, MTU, master, and the kind in the link info.
const LINK: &[(u16, Value)] = &[
    (1, Value::Binary),
    (2, Value::Binary),
    (3, Value::Text),
    (4, Value::Binary),
    (10, Value::Binary),
    (18, Value::Nested(&[(1, Value::Text)])),
];
/// Address, local address, label, broadcast, flags.
const ADDRESS: &[(u16, Value)] = &[
    (1, Value::Binary),
    (2, Value::Binary),
    (3, Value::Text),
    (4, Value::Binary),
    (8, Value::Binary),
];
/// Destination, interface, gateway, metric, preferred source, table.
const ROUTE: &[(u16, Value)] = &[
    (1, Value::Binary),
    (4, Value::Binary),
    (5, Value::Binary),
    (6, Value::Binary),
    (7, Value::Binary),
    (15, Value::Binary),
];
/// Destination and hardware address.
const NEIGHBOUR: &[(u16, Value)] = &[(1, Value::Binary), (2, Value::Binary)];

/// `packet` has at least [`HEADER`] bytes. Entries of protocols other than IP become empty packets.
pub(crate) fn reduced(packet: &[u8]) -> Vec<u8> {
    let (fixed, wanted, only_ip) = match u16::from_ne_bytes([packet[4], packet[5]]) {
        16 | 17 => (16, LINK, false),
        20 | 21 => (8, ADDRESS, true),
        24 | 25 => (12, ROUTE, true),
        28 | 29 => (12, NEIGHBOUR, true),
        _ => return packet.to_vec(),
    };
    let Some((head, attributes)) = packet.split_at_checked(HEADER + fixed) else {
        return packet.to_vec();
    };
    let mut out = head.to_vec();
    if only_ip && !IP_FAMILIES.contains(&head[HEADER]) {
        out.truncate(HEADER);
        out[4..6].copy_from_slice(&NLMSG_NOOP.to_ne_bytes());
    } else {
        out.extend(kept(attributes, wanted));
    }
    let length = out.len() as u32;
    out[..4].copy_from_slice(&length.to_ne_bytes());
    out
}

fn kept(mut attributes: &[u8], wanted: &[(u16, Value)]) -> Vec<u8> {
    let mut out = Vec::new();
    while let [l0, l1, k0, k1, ..] = *attributes {
        let length = usize::from(u16::from_ne_bytes([l0, l1]));
        let Some(value) = attributes.get(4..length) else { break };
        attributes = attributes.get(length.next_multiple_of(4)..).unwrap_or_default();
        let kind = u16::from_ne_bytes([k0, k1]) & TYPE_MASK;
        let value = match wanted.iter().find(|(number, _)| *number == kind) {
            None => continue,
            Some((_, Value::Nested(inner))) => kept(value, inner),
            Some((_, Value::Text)) if str::from_utf8(value).is_err() => {
                value.iter().map(|byte| if byte.is_ascii() { *byte } else { b'?' }).collect()
            }
            Some(_) => value.to_vec(),
        };
        out.extend((value.len() as u16 + 4).to_ne_bytes());
        out.extend([k0, k1]);
        out.extend(value);
        out.resize(out.len().next_multiple_of(4), 0);
    }
    out
}

#[cfg(test)]
mod tests {
    use netlink_packet_core::NetlinkPayload;
    use netlink_packet_route::RouteNetlinkMessage;

    use crate::socket::Packets;
    use crate::{Address, Link, LinkKind};

    fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
        let length = value.len() as u16 + 4;
        let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    }

    fn decoded(kind: u16, parts: &[Vec<u8>]) -> NetlinkPayload<RouteNetlinkMessage> {
        let body = parts.concat();
        let length = body.len() as u32 + 16;
        let packet = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &[0; 10], &body].concat();
        Packets(&packet).next().unwrap().unwrap().payload
    }

    #[test]
    fn links_with_undecodable_attributes_are_listed() {
        let info = [attribute(1, b"bridge\0"), attribute(2, &attribute(1, &[1]))].concat();
        let parts = [
            vec![0; 16],
            attribute(3, b"b\xfcro\0"),
            attribute(20, b"alias in Latin-1: \xe4\0"),
            attribute(13, &[1]),
            attribute(18, &info),
            attribute(4, &1500_u32.to_ne_bytes()),
        ];
        let NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewLink(link)) = decoded(16, &parts)
        else {
            panic!("a link")
        };
        let link = Link::from_message(link);
        assert_eq!((link.name.as_str(), link.kind, link.mtu), ("b?ro", LinkKind::Bridge, 1500));
    }

    #[test]
    fn an_address_with_an_undecodable_label_is_listed() {
        let parts = [
            vec![2, 24, 0, 0, 0, 0, 0, 0],
            attribute(2, &[10, 0, 0, 1]),
            attribute(3, b"eth0:\xe4\0"),
        ];
        let NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewAddress(address)) =
            decoded(20, &parts)
        else {
            panic!("an address")
        };
        assert_eq!(Address::from_message(address).unwrap().ip.to_string(), "10.0.0.1");
    }

    #[test]
    fn addresses_of_other_protocols_are_skipped() {
        let mctp = [vec![45, 0, 0, 0, 0, 0, 0, 0], attribute(2, &[8])];
        assert!(matches!(decoded(20, &mctp), NetlinkPayload::Noop));
    }
}
