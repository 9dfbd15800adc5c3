//! Typed cmap values.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CmapValue {
    U8(u8),
    U16(u16),
    U32(u32),
    U64(u64),
    Text(String),
}

impl CmapValue {
    /// The type's name as `corosync-cmapctl` writes it.
    pub fn type_name(&self) -> &'static str {
        match self {
            CmapValue::U8(_) => "u8",
            CmapValue::U16(_) => "u16",
            CmapValue::U32(_) => "u32",
            CmapValue::U64(_) => "u64",
            CmapValue::Text(_) => "str",
        }
    }
}

impl fmt::Display for CmapValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CmapValue::U8(n) => n.fmt(f),
            CmapValue::U16(n) => n.fmt(f),
            CmapValue::U32(n) => n.fmt(f),
            CmapValue::U64(n) => n.fmt(f),
            CmapValue::Text(text) => text.fmt(f),
        }
    }
}
