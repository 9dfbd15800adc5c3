//! Protocol-independent disk requests and replies.

use std::fmt;

/// A node's registration key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub u64);

impl Key {
    /// Parses hexadecimal digits. Zero is rejected because it means "no key".
    pub fn parse(text: &str) -> Option<Key> {
        let digits = text.trim();
        let digits = digits.strip_prefix("0x").unwrap_or(digits);
        // Otherwise a sign would be accepted.
        let plain = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u64::from_str_radix(digits, 16).ok().filter(|number| plain && *number != 0);
        number.map(Key)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

/// The type of a reservation (SPC-4 §6.15.3.4).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kind(pub u8);

impl Kind {
    /// Only registered nodes can write; the one that made the reservation holds it.
    pub const REGISTRANTS_WRITE: Kind = Kind(5);

    /// The "all registrants" variant of this type.
    pub(crate) fn held_by_all(self) -> Kind {
        match self.0 {
            5 | 6 => Kind(self.0 + 2),
            _ => self,
        }
    }

    /// Whether registered nodes can write, and no others.
    pub fn admits_registrants_only(self) -> bool {
        (5..=8).contains(&self.0)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            1 => "Write Exclusive",
            3 => "Exclusive Access",
            5 => "Write Exclusive, Registrants Only",
            6 => "Exclusive Access, Registrants Only",
            7 => "Write Exclusive, All Registrants",
            8 => "Exclusive Access, All Registrants",
            other => return write!(f, "{other}"),
        })
    }
}

/// A reservation and its holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reservation {
    /// The holder's key; zero if all registered nodes hold it.
    pub holder: u64,
    pub kind: Kind,
}

/// A command to a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    ReadKeys,
    ReadReservation,
    ReadPersistence,
    /// Keep or remove the registration of this command's path. It is a conflict if that has not this key.
    Renew {
        own: Key,
        stays: bool,
        persistent: bool,
    },
    /// Register a key: for the path of this command with SCSI, for this host with NVMe.
    Register {
        /// The new key.
        key: Key,
        /// The key that it may replace. SCSI disks replace any, which can only be one of this host.
        former: Option<Key>,
        /// Whether the disk keeps registrations and reservation if it loses power.
        persistent: bool,
    },
    /// Reserve the disk for registered nodes.
    Reserve {
        /// The key of the path of this command.
        own: Key,
    },
    /// Remove all registrations with a key, and take over its reservation.
    Preempt {
        /// The key of the path of this command.
        own: Key,
        /// The key to remove.
        victim: Key,
        /// The type of the reservation if it is taken over.
        kind: Kind,
        /// Whether to abort the victim's commands that the disk has already accepted.
        abort: bool,
    },
}

/// A disk's reply to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Done,
    /// The registered keys.
    Keys(Vec<Key>),
    /// The reservation, if there is one.
    Reservation(Option<Reservation>),
    /// Whether the disk can keep registrations through a loss of power, and whether it does.
    Persistence {
        is_supported: bool,
        is_active: bool,
    },
    /// Unit attention: the disk or its reservations changed since the last request, so the request must be
    /// repeated.
    News,
    Busy,
    /// The disk accepts no commands over this path. Another path may work.
    Unavailable(String),
    /// The sender is not registered, or lost a race with another node.
    Conflict,
    /// The disk knows this host under a key other than the one to register or replace.
    OtherKey,
    Unsupported,
    /// The response is malformed.
    Damaged,
    /// The disk rejected the request, for this reason.
    Failed(String),
}
