//! The transient attributes in which members report partial faults. Each name is one of these prefixes, followed by
//! the name of the faulty node. The value is the cause, as a clause.

/// A running node cannot join the ring.
pub const EXCLUDED: &str = "#excluded-";
/// Large packets to a node are lost.
pub const SMALL_MTU: &str = "#small-mtu-";
/// A write to the reporter's own state disk is overdue.
pub const DISK_STALLED: &str = "#disk-stalled-";
/// The reporter is leaving because of its state disk.
pub const DISK_FAILED: &str = "#disk-failed-";
/// A node has left because of its state disk. Its own attributes are gone, so the members repeat the cause.
pub const LEFT_FOR_DISK: &str = "#left-for-disk-";

pub const ALL: [&str; 5] = [EXCLUDED, SMALL_MTU, DISK_STALLED, DISK_FAILED, LEFT_FOR_DISK];
