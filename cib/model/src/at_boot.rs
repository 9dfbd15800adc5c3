//! Whether a node's daemon starts at boot.

/// The transient attribute of a member whose daemon does not, although nobody has chosen that.
pub const ATTRIBUTE: &str = "#not-started-at-boot";

/// The file with which `systole cluster disable` records that choice.
pub const CHOICE_FILE: &str = "/etc/corosync/systole-started-by-hand";
