//! Checks that a BMC belongs to the node that it is configured for.
//!
//! Members announce the system UUID of their host, and device verification compares it with the UUID that the
//! BMC reports. Stock agents cannot read the UUID, so the built-in agents do it for them. Members also report
//! the addresses of their own BMCs, which are compared with the device's.
//!
//! A contradiction makes the device unusable, so the evidence is weighed in this order:
//! 1. A member's UUID decides. It shows which BMC has really answered, even if an address is used twice.
//! 2. An address that exactly one member reports decides. An unrelated UUID is then a quirk of the firmware.
//! 3. An unrelated UUID contradicts the device. An address that no member reports proves nothing.

use std::net::Ipv4Addr;

use crate::agent::built_in_for_bmc;
use crate::device::Device;
use crate::fault::Contradiction;
use crate::targets::bmc_address;
use crate::{BmcAddresses, Effect, Fencer, Message};

/// The permanent node attribute that overrides a node's UUID. Any value that is not a UUID, such as `none`,
/// disables the comparison.
pub(crate) const ATTRIBUTE: &str = "fence-uuid";

/// The permanent node attribute that replaces the addresses that a node reports for its BMC.
const ADDRESS_ATTRIBUTE: &str = "fence-address";

/// Placeholder values reported by boards without a UUID.
const PLACEHOLDERS: [u128; 3] = [0, u128::MAX, 0x0300_0200_0400_0500_0006_0007_0008_0009];

/// The UUID of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Uuid([u8; 16]);

impl Uuid {
    /// `None` unless the text is a UUID that can identify a host.
    pub(crate) fn parse(text: &str) -> Option<Uuid> {
        let digits = text.trim().replace('-', "");
        let is_hex = digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        let uuid = Uuid(u128::from_str_radix(&digits, 16).ok().filter(|_| is_hex)?.to_be_bytes());
        PLACEHOLDERS.iter().all(|known| !uuid.matches(Uuid(known.to_be_bytes()))).then_some(uuid)
    }

    /// SMBIOS, RFC 4122 and IPMI each have their own byte order, and BMCs use all of them.
    fn matches(self, other: Uuid) -> bool {
        let swapped = |mut bytes: [u8; 16]| {
            for field in [0..4, 4..6, 6..8] {
                bytes[field].reverse();
            }
            bytes
        };
        let orders = [self.0, swapped(self.0)];
        let reversed = orders.map(|bytes| u128::from_le_bytes(bytes).to_be_bytes());
        orders.contains(&other.0) || reversed.contains(&other.0)
    }
}

impl std::fmt::Display for Uuid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

impl Fencer {
    /// Sets the local host's system UUID. Call before the first view.
    pub fn set_system_uuid(&mut self, text: &str) {
        self.uuids.extend(Uuid::parse(text).map(|uuid| (self.local.clone(), uuid)));
    }

    /// Repeated in each view, because the previous message may have been dropped while members of an older
    /// release were present.
    pub(crate) fn announce_uuid(&mut self) {
        self.uuids.retain(|node, _| *node == self.local || self.members.contains(node));
        if let Some(uuid) = self.uuids.get(&self.local) {
            self.effects.push_back(Effect::Broadcast(Message::SystemUuid(uuid.to_string())));
        }
    }

    pub(crate) fn learn_uuid(&mut self, member: &str, text: &str) {
        self.uuids.extend(Uuid::parse(text).map(|uuid| (member.to_owned(), uuid)));
    }

    /// The UUID that a node's BMC should report. A UUID shared by several members (containers or cloned
    /// hosts) is ignored.
    fn expected_uuid(&self, node: &str) -> Option<Uuid> {
        if let Some(text) =
            self.config.node_attributes.get(&(node.to_owned(), ATTRIBUTE.to_owned()))
        {
            return Uuid::parse(text);
        }
        let own = *self.uuids.get(node)?;
        (self.uuids.values().filter(|uuid| **uuid == own).count() == 1).then_some(own)
    }

    /// The agent that can read the node's UUID from a device, if there is an expected UUID to compare with.
    pub(crate) fn identifying_agent(&self, device: &Device, node: &str) -> Option<&'static str> {
        self.expected_uuid(node).and(built_in_for_bmc(&device.agent))
    }

    /// Sets what the members report in [`BmcAddresses::ATTRIBUTE`].
    pub fn set_bmc_addresses(&mut self, reported: BmcAddresses) {
        self.bmc_addresses = reported;
    }

    /// The only member whose BMC has this address.
    fn owner_of(&self, address: Ipv4Addr) -> Option<String> {
        let mut addresses = self.bmc_addresses.clone();
        for ((node, name), value) in &self.config.node_attributes {
            if name == ADDRESS_ATTRIBUTE {
                addresses.set(node, value);
            }
        }
        addresses.owner(address).filter(|owner| self.members.contains(*owner)).map(str::to_owned)
    }

    /// Returns the reason if a working device belongs to another host than `node`. `output` is that of the
    /// identifying agent; `None` if that has failed or was not needed.
    pub(crate) fn mismatch(
        &self,
        device: &Device,
        node: &str,
        output: Option<&str>,
    ) -> Option<Contradiction> {
        let expected = self.expected_uuid(node);
        let uuids = expected.zip(output.and_then(Uuid::parse));
        let earlier = self.trust.contradiction(&device.id, node);
        // The built-in agent may be unable to use a BMC that the configured agent can.
        let is_uuid_unread = expected.is_some() && output.is_none();

        if let Some((expected, reported)) = uuids {
            if reported.matches(expected) {
                return None;
            }
            if let Some(owner) = self.member_with(reported) {
                return Some(Contradiction::UuidOfMember { owner: owner.clone() });
            }
        } else if is_uuid_unread && let Some(Contradiction::UuidOfMember { .. }) = earlier {
            return earlier.cloned();
        }

        if let Some(address) = bmc_address(device, node) {
            match (self.owner_of(address), earlier) {
                (Some(owner), _) if owner == node => return None,
                (Some(owner), _) => {
                    return Some(Contradiction::AddressOfMember {
                        address,
                        owner,
                        node: node.to_owned(),
                    });
                }
                // A node stops reporting its address when its daemon stops, but its BMC keeps it.
                (None, Some(Contradiction::AddressOfMember { owner, .. }))
                    if !self.members.contains(owner) =>
                {
                    return earlier.cloned();
                }
                (None, _) => {}
            }
        }

        match (uuids, earlier) {
            (Some((expected, reported)), _) => Some(Contradiction::UnrelatedUuid {
                reported: reported.to_string(),
                node: node.to_owned(),
                expected: expected.to_string(),
            }),
            (None, Some(Contradiction::UnrelatedUuid { .. })) if is_uuid_unread => earlier.cloned(),
            (None, _) => None,
        }
    }

    fn member_with(&self, uuid: Uuid) -> Option<&String> {
        let has_it = |member: &&String| {
            self.expected_uuid(member).is_some_and(|expected| uuid.matches(expected))
        };
        self.members.iter().find(has_it)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuids_match_in_the_byte_orders_of_smbios_rfc_4122_and_ipmi() {
        let node = Uuid::parse("00112233-4455-6677-8899-aabbccddeeff\n").unwrap();
        assert_eq!(node.to_string(), "00112233-4455-6677-8899-aabbccddeeff");
        for (reported, matches) in [
            ("00112233-4455-6677-8899-AABBCCDDEEFF", true),
            ("33221100-5544-7766-8899-aabbccddeeff", true),
            ("ccddeeff-aabb-8899-7766-554433221100", true),
            ("00112233-4455-6677-8899-aabbccddffee", false),
        ] {
            assert_eq!(Uuid::parse(reported).unwrap().matches(node), matches, "{reported}");
        }
    }

    #[test]
    fn placeholders_and_invalid_uuids_are_ignored() {
        for text in [
            "",
            "N/A",
            "00000000-0000-0000-0000-000000000000",
            "FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF",
            "00020003-0004-0005-0006-000700080009",
            "+0112233-4455-6677-8899-aabbccddeeff",
        ] {
            assert_eq!(Uuid::parse(text), None, "{text}");
        }
    }
}
