//! The on-disk layout: a header in the first sector, then two sectors per slot, holding the node name and the
//! last message to that node.
//!
//! A message uses the first 65 bytes of its sector. The rest is a Systole extension that other
//! implementations ignore: the sender's ticket, and a receipt from a host that is about to self-fence.

use std::fmt;
use std::time::Duration;

const MAGIC: &[u8; 8] = b"SBD_SBD_";
const VERSION: u8 = 2;
/// The number of slots that `create` makes.
pub(crate) const SLOTS: u8 = 255;
/// Maximum length of a node name on disk.
const NAME_BYTES_MAX: usize = 63;
/// Offset and magic of the Systole extension in a message sector.
const RECEIPT_AT: usize = 128;
const RECEIPT_MARK: &[u8; 8] = b"SYSTOLE1";

/// The part of a sector that is used, whatever its size.
pub(crate) type Sector = [u8; 512];

/// The timeouts shared by all users of a disk, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// The watchdog timeout.
    pub watchdog_s: u32,
    /// How long a node waits to detect a race for the same slot.
    pub allocate_s: u32,
    /// Maximum interval between checks for messages.
    pub loop_s: u32,
    /// Time after which a message is guaranteed to have taken effect.
    pub msgwait_s: u32,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        // As in distributions' sbd: the watchdog of s390x, diag288, has a minimum of 15 s.
        let watchdog_s = if cfg!(target_arch = "s390x") { 15 } else { 5 };
        Timeouts { watchdog_s, allocate_s: 2, loop_s: 1, msgwait_s: 2 * watchdog_s }
    }
}

impl Timeouts {
    /// Time from writing a message until it is guaranteed to have taken effect.
    pub fn msgwait(&self) -> Duration {
        Duration::from_secs(self.msgwait_s.into())
    }

    /// How long a node that missed a message may keep feeding its watchdog and still be reset before the
    /// sender stops waiting.
    pub fn leeway(&self) -> Duration {
        Duration::from_secs(self.msgwait_s.saturating_sub(self.watchdog_s).into())
    }
}

/// The header of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// Version 2.0 has no identifier.
    pub minor: u8,
    /// The number of slots.
    pub slots: u8,
    /// The size of a sector in bytes.
    pub sector_bytes: u32,
    pub timeouts: Timeouts,
    /// The identifier of this disk.
    pub uuid: [u8; 16],
}

/// Why a sector is not a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// Wrong magic number.
    #[error("the disk is not initialized for SBD: run 'systole sbd -d DISK create'")]
    Magic,
    /// Unsupported layout version.
    #[error("unsupported disk layout version {0}; only version 2 is supported")]
    Version(u8),
    /// Invalid sector size.
    #[error("invalid sector size in the disk header: {0} bytes")]
    SectorSize(u32),
}

fn number(sector: &[u8], at: usize) -> u32 {
    let bytes = sector.get(at..at + 4).and_then(|bytes| bytes.try_into().ok());
    u32::from_be_bytes(bytes.unwrap_or_default())
}

fn byte(sector: &[u8], at: usize) -> u8 {
    sector.get(at).copied().unwrap_or_default()
}

impl Header {
    /// The disk's UUID. The first version of the header has none.
    pub fn id(&self) -> Option<String> {
        let parts = [0..4, 4..6, 6..8, 8..10, 10..16].map(|range| hex::encode(&self.uuid[range]));
        (self.minor > 0).then(|| parts.join("-"))
    }

    /// Parses a disk's first sector.
    ///
    /// # Errors
    /// If it is not a header of a known version.
    pub fn decode(sector: &[u8]) -> Result<Header, Invalid> {
        if !sector.starts_with(MAGIC) {
            return Err(Invalid::Magic);
        }
        let version = byte(sector, 8);
        if version != VERSION {
            return Err(Invalid::Version(version));
        }
        let sector_bytes = number(sector, 12);
        if !matches!(sector_bytes, 512 | 1024 | 2048 | 4096) {
            return Err(Invalid::SectorSize(sector_bytes));
        }
        let timeouts = Timeouts {
            watchdog_s: number(sector, 16),
            allocate_s: number(sector, 20),
            loop_s: number(sector, 24),
            msgwait_s: number(sector, 28),
        };
        let uuid = sector.get(33..49).and_then(|bytes| bytes.try_into().ok()).unwrap_or_default();
        let (minor, slots) = (byte(sector, 32), byte(sector, 9));
        Ok(Header { minor, slots, sector_bytes, timeouts, uuid })
    }

    /// The first sector.
    pub(crate) fn encode(&self) -> Sector {
        let mut sector = [0; 512];
        sector[..8].copy_from_slice(MAGIC);
        sector[8] = VERSION;
        sector[9] = self.slots;
        let Timeouts { watchdog_s, allocate_s, loop_s, msgwait_s } = self.timeouts;
        let numbers = [self.sector_bytes, watchdog_s, allocate_s, loop_s, msgwait_s];
        for (place, number) in sector[12..32].chunks_exact_mut(4).zip(numbers) {
            place.copy_from_slice(&number.to_be_bytes());
        }
        sector[32] = self.minor;
        sector[33..49].copy_from_slice(&self.uuid);
        sector
    }
}

/// The message type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Message {
    /// There is no message.
    #[default]
    Clear,
    /// To be logged only.
    Test,
    /// Reset the host.
    Reset,
    /// Switch the host off.
    Off,
    /// Stop monitoring the disks.
    Exit,
    /// Have the kernel write a dump.
    Crashdump,
    /// An unknown code, possibly from a torn write.
    Unknown(u8),
}

impl Message {
    /// All known messages with their codes.
    const ALL: [(Message, u8, &str); 6] = [
        (Message::Clear, 0, "clear"),
        (Message::Test, 1, "test"),
        (Message::Reset, 2, "reset"),
        (Message::Off, 3, "off"),
        (Message::Exit, 4, "exit"),
        (Message::Crashdump, 5, "crashdump"),
    ];

    /// The message of that name.
    pub fn named(name: &str) -> Option<Message> {
        Self::ALL.iter().find(|known| known.2 == name).map(|known| known.0)
    }

    fn of_code(code: u8) -> Message {
        Self::ALL.iter().find(|known| known.1 == code).map_or(Message::Unknown(code), |m| m.0)
    }

    fn code(self) -> u8 {
        match self {
            Message::Unknown(code) => code,
            known => Self::ALL.iter().find(|m| m.0 == known).map_or(0, |m| m.1),
        }
    }

    /// Whether this message makes the host self-fence.
    pub fn is_fatal(self) -> bool {
        matches!(self, Message::Reset | Message::Off | Message::Crashdump)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = Self::ALL.iter().find(|known| known.0 == *self);
        f.write_str(known.map_or("undefined", |known| known.2))
    }
}

/// The second sector of a slot: the last message to its node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mail {
    pub message: Message,
    /// The sending node.
    pub from: String,
    /// A nonce by which the sender recognizes the receipt; 0 if it expects none.
    pub ticket: u64,
    /// The receipt: the host will be down within this many milliseconds; 0 if there is no receipt.
    pub ends_within_ms: u32,
}

impl Mail {
    /// The tombstone that replaces a message after it has taken effect. Its ticket informs the sender, and
    /// lets the node recognize stale copies.
    pub fn removed(self) -> Mail {
        Mail { message: Message::Clear, ends_within_ms: 0, ..self }
    }

    /// Reads a sector.
    pub fn decode(sector: &[u8]) -> Mail {
        let receipt = sector.get(RECEIPT_AT..).filter(|rest| rest.starts_with(RECEIPT_MARK));
        let receipt = receipt.unwrap_or_default();
        Mail {
            message: Message::of_code(byte(sector, 0)),
            from: text(sector.get(1..).unwrap_or_default()),
            ticket: u64::from(number(receipt, 8)) << 32 | u64::from(number(receipt, 12)),
            ends_within_ms: number(receipt, 16),
        }
    }

    pub(crate) fn encode(&self) -> Sector {
        let mut sector = [0; 512];
        sector[0] = self.message.code();
        put_text(&mut sector[1..], &self.from);
        if self.ticket != 0 {
            let receipt = &mut sector[RECEIPT_AT..];
            receipt[..8].copy_from_slice(RECEIPT_MARK);
            receipt[8..16].copy_from_slice(&self.ticket.to_be_bytes());
            receipt[16..20].copy_from_slice(&self.ends_within_ms.to_be_bytes());
        }
        sector
    }
}

/// The node that has a slot, from its first sector; `None` if the slot is free.
pub fn name_in_slot(sector: &[u8]) -> Option<String> {
    (byte(sector, 0) != 0).then(|| text(sector.get(1..).unwrap_or_default()))
}

pub(crate) fn slot_of(name: &str) -> Sector {
    let mut sector = [0; 512];
    sector[0] = 1;
    put_text(&mut sector[1..], name);
    sector
}

/// Whether two on-disk names refer to the same node. Long names are truncated on disk.
pub fn same_node(a: &str, b: &str) -> bool {
    let cut = |name: &str| name.as_bytes()[..name.len().min(NAME_BYTES_MAX)].to_ascii_lowercase();
    cut(a) == cut(b)
}

fn text(bytes: &[u8]) -> String {
    let bytes = &bytes[..bytes.len().min(NAME_BYTES_MAX)];
    let end = bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len());
    String::from_utf8_lossy(&bytes[..end]).into_owned()
}

fn put_text(place: &mut [u8], text: &str) {
    let length = text.len().min(NAME_BYTES_MAX);
    place[..length].copy_from_slice(&text.as_bytes()[..length]);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From a disk that `sbd` 1.5.2 has initialized with `-1 6 -2 3 -3 2 -4 12`.
    const FOREIGN: [u8; 49] = [
        0x53, 0x42, 0x44, 0x5f, 0x53, 0x42, 0x44, 0x5f, 2, 255, 0, 0, 0, 0, 2, 0, 0, 0, 0, 6, 0, 0,
        0, 3, 0, 0, 0, 2, 0, 0, 0, 12, 1, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16,
    ];

    #[test]
    fn header_format_matches_sbd() {
        let header = Header::decode(&FOREIGN).unwrap();
        let timeouts = Timeouts { watchdog_s: 6, allocate_s: 3, loop_s: 2, msgwait_s: 12 };
        assert_eq!((header.timeouts, header.slots, header.sector_bytes), (timeouts, 255, 512));
        assert_eq!(header.encode()[..49], FOREIGN);
        assert_eq!(header.encode()[49..], [0; 463]);
    }

    #[test]
    fn a_block_that_is_not_a_header_is_refused_with_the_reason() {
        let changed = |at: usize, to: u8| {
            let mut sector = FOREIGN;
            sector[at] = to;
            Header::decode(&sector)
        };
        assert_eq!(Header::decode(&[]), Err(Invalid::Magic));
        assert_eq!(changed(0, b'X'), Err(Invalid::Magic));
        assert_eq!(changed(8, 3), Err(Invalid::Version(3)));
        assert_eq!(changed(14, 0), Err(Invalid::SectorSize(0)));
    }

    #[test]
    fn message_format_matches_sbd() {
        let mut sector = [0; 512];
        sector[..6].copy_from_slice(b"\x02node1");
        let mail = Mail { message: Message::Reset, from: "node1".to_owned(), ..Mail::default() };
        assert_eq!(Mail::decode(&sector), mail);
        assert_eq!(mail.encode(), sector);
        let with_receipt = Mail { ticket: u64::MAX - 1, ends_within_ms: 1000, ..mail };
        assert_eq!(Mail::decode(&with_receipt.encode()), with_receipt);
        assert_eq!(with_receipt.encode()[..65], sector[..65], "others see the same message");
        assert_eq!(Mail::decode(&[77]).message.to_string(), "undefined");
    }

    #[test]
    fn names_are_compared_after_truncation() {
        let long = "N".repeat(70);
        assert_eq!(name_in_slot(&slot_of(&long)).unwrap().len(), 63);
        assert!(same_node(&long, &name_in_slot(&slot_of(&long)).unwrap().to_lowercase()));
        assert!(!same_node("node1", "node10"));
        assert_eq!(name_in_slot(&[0; 512]), None);
    }
}
