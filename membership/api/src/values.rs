//! Value types and error codes, numbered as in Corosync's headers.

use serde::{Deserialize, Serialize};

/// A cmap value in the client's in-memory representation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// One of `cmap_value_types_t`.
    pub kind: u32,
    /// Raw bytes. Strings have no NUL terminator.
    pub bytes: Vec<u8>,
}

impl Value {
    /// `CMAP_VALUETYPE_INT8`, the first integer type. Signed and unsigned 8, 16, 32 and 64 bits follow in
    /// order.
    pub const FIRST_INTEGER: u32 = 1;
    /// `CMAP_VALUETYPE_STRING`.
    pub const TEXT: u32 = 11;
    /// `CMAP_VALUETYPE_BINARY`.
    pub const BINARY: u32 = 12;

    /// An unsigned number of 1, 2, 4 or 8 bytes.
    pub fn unsigned(size: usize, number: u64) -> Value {
        let kind =
            [(1, 2), (2, 4), (4, 6)].into_iter().find(|(s, _)| *s == size).map_or(8, |(_, k)| k);
        // Clients expect native byte order.
        let bytes = match size {
            1 => (number as u8).to_ne_bytes().to_vec(),
            2 => (number as u16).to_ne_bytes().to_vec(),
            4 => (number as u32).to_ne_bytes().to_vec(),
            _ => number.to_ne_bytes().to_vec(),
        };
        Value { kind, bytes }
    }

    pub fn text(text: &str) -> Value {
        Value { kind: Value::TEXT, bytes: text.as_bytes().to_vec() }
    }

    /// Size in bytes of a fixed-size type.
    pub fn size_of(kind: u32) -> Option<usize> {
        match kind {
            1 | 2 => Some(1),
            3 | 4 => Some(2),
            5 | 6 | 9 => Some(4),
            7 | 8 | 10 => Some(8),
            _ => None,
        }
    }

    /// Whether the type is known and the size matches it.
    pub fn is_valid(&self) -> bool {
        let text = matches!(self.kind, Value::TEXT | Value::BINARY);
        text || Value::size_of(self.kind) == Some(self.bytes.len())
    }

    /// Adds `by` with wraparound. Returns `None` if the value is not an integer.
    pub fn adjusted(&self, by: i64) -> Option<Value> {
        let by = by as u64;
        let bytes = match (self.kind, &self.bytes[..]) {
            (1 | 2, [n]) => vec![n.wrapping_add(by as u8)],
            (3 | 4, b) => u16::from_ne_bytes(b.try_into().ok()?)
                .wrapping_add(by as u16)
                .to_ne_bytes()
                .to_vec(),
            (5 | 6, b) => u32::from_ne_bytes(b.try_into().ok()?)
                .wrapping_add(by as u32)
                .to_ne_bytes()
                .to_vec(),
            (7 | 8, b) => {
                u64::from_ne_bytes(b.try_into().ok()?).wrapping_add(by).to_ne_bytes().to_vec()
            }
            _ => return None,
        };
        Some(Value { kind: self.kind, bytes })
    }
}

/// Error codes, as in `cs_error_t`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum CS {
    /// Internal error in the library or the daemon.
    Library = 2,
    Timeout = 5,
    TryAgain = 6,
    InvalidParam = 7,
    NoMemory = 8,
    BadHandle = 9,
    /// Another operation is in progress.
    Busy = 10,
    /// Permission denied.
    Access = 11,
    NotExist = 12,
    NameTooLong = 13,
    Exist = 14,
    NoSpace = 15,
    NoResources = 18,
    NotSupported = 19,
    FailedOperation = 21,
    /// The request does not match the current state, e.g. it refers to an earlier ring.
    MessageError = 22,
    TooBig = 26,
    /// No further entries.
    NoSections = 27,
}

impl From<CS> for u32 {
    fn from(error: CS) -> u32 {
        error as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_size_matches_type() {
        for (size, kind) in [(1, 2), (2, 4), (4, 6), (8, 8)] {
            let value = Value::unsigned(size, 7);
            assert!(value.is_valid() && value.kind == kind, "{value:?}");
            assert_eq!(value.adjusted(-3), Some(Value::unsigned(size, 4)));
        }
        assert_eq!(Value::unsigned(1, 0).adjusted(-1), Some(Value::unsigned(1, 255)));
        assert_eq!(Value::text("7").adjusted(1), None);
        assert!(
            !Value { kind: 6, bytes: vec![1] }.is_valid()
                && !Value { kind: 99, bytes: vec![] }.is_valid()
        );
    }
}
