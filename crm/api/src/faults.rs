//! The transient attributes in which members report partial faults. Each name is one of these prefixes, followed by
//! the name of the faulty node. The value is the cause, as a clause.

/// A running node cannot join the ring.
pub const EXCLUDED: &str = "#excluded-";
/// A node cannot reach a member of the reporter's minority, so their rings cannot merge.
pub const NO_CONTACT: &str = "#no-contact-";
/// A second host runs with a node's identity.
pub const DUPLICATE: &str = "#duplicate-";
/// A node's packets are rejected because of its key or its `corosync.conf`.
pub const REJECTED: &str = "#rejected-";
/// A node's daemon keeps being paused.
pub const STARVED: &str = "#starved-";
/// Large packets to a node are lost.
pub const SMALL_MTU: &str = "#small-mtu-";
/// One of several links to a member has failed. In this and the next two, the link's number and a hyphen precede the
/// node's name.
pub const LINK_DOWN: &str = "#link-down-";
/// A link to a member keeps losing packets.
pub const LINK_LOSSY: &str = "#link-lossy-";
/// A node's address on a link cannot work, as the reporter's host has it.
pub const BAD_ADDRESS: &str = "#bad-address-";
/// A write to the reporter's own state disk is overdue, or that disk is full.
pub const DISK_STALLED: &str = "#disk-stalled-";
/// The reporter is leaving because of its state disk.
pub const DISK_FAILED: &str = "#disk-failed-";
/// A node has left because of its state disk. Its own attributes are gone, so the members repeat the cause.
pub const LEFT_FOR_DISK: &str = "#left-for-disk-";
/// The reporter cannot leave, because a program depends on its membership.
pub const OBJECTED: &str = "#objected-";

pub const ALL: [&str; 13] = [
    EXCLUDED,
    NO_CONTACT,
    DUPLICATE,
    REJECTED,
    STARVED,
    SMALL_MTU,
    LINK_DOWN,
    LINK_LOSSY,
    BAD_ADDRESS,
    DISK_STALLED,
    DISK_FAILED,
    LEFT_FOR_DISK,
    OBJECTED,
];
