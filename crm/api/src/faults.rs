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
/// Large packets to a node are lost.
pub const SMALL_MTU: &str = "#small-mtu-";
/// A write to the reporter's own state disk is overdue, or that disk is full.
pub const DISK_STALLED: &str = "#disk-stalled-";
/// The reporter is leaving because of its state disk.
pub const DISK_FAILED: &str = "#disk-failed-";
/// A node has left because of its state disk. Its own attributes are gone, so the members repeat the cause.
pub const LEFT_FOR_DISK: &str = "#left-for-disk-";

pub const ALL: [&str; 8] = [
    EXCLUDED,
    NO_CONTACT,
    DUPLICATE,
    REJECTED,
    SMALL_MTU,
    DISK_STALLED,
    DISK_FAILED,
    LEFT_FOR_DISK,
];
