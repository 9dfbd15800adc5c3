//! Values and errors with the numbers that Corosync's headers give them.

use serde::{Deserialize, Serialize};

/// A value in the map of keys, as programs have it in memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// One of `cmap_value_types_t`.
    pub kind: u32,
    /// Its bytes. Text has no zero at its end.
    pub bytes: Vec<u8>,
}

impl Value {
    /// `CMAP_VALUETYPE_INT8`, the first of the integers: 8, 16, 32 and 64 bits, each with sign and without.
    pub const FIRST_INTEGER: u32 = 1;
    /// `CMAP_VALUETYPE_STRING`.
    pub const TEXT: u32 = 11;
    /// `CMAP_VALUETYPE_BINARY`.
    pub const BINARY: u32 = 12;

    /// An unsigned number of 1, 2, 4 or 8 bytes.
    pub fn unsigned(size: usize, number: u64) -> Value {
        let kind =
            [(1, 2), (2, 4), (4, 6)].into_iter().find(|(s, _)| *s == size).map_or(8, |(_, k)| k);
        // The lowest bytes are where a program of this machine looks for them.
        let bytes = match size {
            1 => (number as u8).to_ne_bytes().to_vec(),
            2 => (number as u16).to_ne_bytes().to_vec(),
            4 => (number as u32).to_ne_bytes().to_vec(),
            _ => number.to_ne_bytes().to_vec(),
        };
        Value { kind, bytes }
    }

    /// Text.
    pub fn text(text: &str) -> Value {
        Value { kind: Value::TEXT, bytes: text.as_bytes().to_vec() }
    }

    /// How many bytes a value of this kind has, if that is always the same.
    pub fn size_of(kind: u32) -> Option<usize> {
        match kind {
            1 | 2 => Some(1),
            3 | 4 => Some(2),
            5 | 6 | 9 => Some(4),
            7 | 8 | 10 => Some(8),
            _ => None,
        }
    }

    /// Whether this can be a value: it has a known kind, and its size.
    pub fn is_valid(&self) -> bool {
        let text = matches!(self.kind, Value::TEXT | Value::BINARY);
        text || Value::size_of(self.kind) == Some(self.bytes.len())
    }

    /// The integer with `by` added to it, which begins again at the end of its range. `None` if it is no
    /// integer.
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

/// Errors and their numbers, as in `cs_error_t`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum CS {
    /// The library or the daemon has failed.
    Library = 2,
    /// Not within the time limit.
    Timeout = 5,
    /// Not now.
    TryAgain = 6,
    /// The program has passed nonsense.
    InvalidParam = 7,
    /// Out of memory.
    NoMemory = 8,
    /// Unknown handle.
    BadHandle = 9,
    /// Something else is under way.
    Busy = 10,
    /// That is not allowed.
    Access = 11,
    /// It is not there.
    NotExist = 12,
    /// The name is too long.
    NameTooLong = 13,
    /// It is there already.
    Exist = 14,
    /// Not enough space.
    NoSpace = 15,
    /// There are not enough resources.
    NoResources = 18,
    /// That is not supported.
    NotSupported = 19,
    /// It has failed.
    FailedOperation = 21,
    /// It is about something else, such as an earlier ring.
    MessageError = 22,
    /// It is too large.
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
    fn numbers_are_as_long_as_their_kind_says() {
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
