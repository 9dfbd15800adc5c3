//! The node attribute with which a node reports that clients could not reach a resource there.
//!
//! The daemon sets it for virtual IP addresses. Its name is [`PREFIX`] and the resource's id, and its value
//! is `suspected: REASON` or `confirmed: REASON`.

use std::fmt;

/// Prefix of the attribute's name.
pub const PREFIX: &str = "#unreachable-";

/// Prefix of the attribute with which a node reports that a port of a resource is closed there. Its value is an
/// [`Unreachable`], which is confirmed if the clients use that port.
pub const CLOSED_PORT_PREFIX: &str = "#closed-port-";

/// Prefix of the attribute with which an agent reports that an instance counts as promoted, but cannot serve that role
/// before it has replayed a backlog.
pub const REPLAYING_PREFIX: &str = "#replaying-";

/// Prefix of the attribute with which a node reports that it has the address of a resource that is not active there.
/// Its value is the address and its interface, such as `10.0.0.100 on eth0`.
pub const STRAY_PREFIX: &str = "#stray-address-";

/// Prefix of the attribute with which a node reports that none of its interfaces fits the address of a resource. Its
/// value is the address. That is no fault by itself, because an earlier resource may create the interface.
pub const NO_INTERFACE_PREFIX: &str = "#no-interface-";

/// The attribute's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreachable<'a> {
    /// If confirmed, the resource leaves the node. Otherwise it may stay there, but does not move there.
    pub is_confirmed: bool,
    /// For example "eth0 has no carrier".
    pub reason: &'a str,
}

impl<'a> Unreachable<'a> {
    /// A value in another form counts as suspected.
    pub fn parse(value: &'a str) -> Unreachable<'a> {
        let (state, reason) = value.split_once(':').unwrap_or(("", value));
        Unreachable { is_confirmed: state == "confirmed", reason: reason.trim() }
    }
}

impl fmt::Display for Unreachable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_confirmed { "confirmed" } else { "suspected" };
        write!(f, "{state}: {}", self.reason)
    }
}
