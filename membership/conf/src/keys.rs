//! All known `corosync.conf` keys: allowed values, cmap types and effect.

mod table;

use crate::value::CmapValue;

pub use table::KEYS;

/// The value type of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Milliseconds, at least 1.
    Millis,
    /// A number within bounds.
    Number(u32, u32),
    /// A bounded number, stored in cmap as 8 bits.
    Byte(u8),
    /// A bounded number, stored in cmap as 16 bits.
    Port,
    /// Any number, stored in cmap as 64 bits.
    Long,
    /// `yes`/`no`, `on`/`off`.
    Switch,
    /// `1`/`0` (or a boolean word), stored in cmap as 8 bits.
    Flag,
    /// A differentiated services code point, by name or number; stored in cmap as 8 bits.
    Dscp,
    /// A non-empty string.
    Text,
    /// One of these keywords.
    Word(&'static [&'static str]),
}

/// One known key.
pub struct Key {
    /// The enclosing section, such as `totem.interface`.
    pub section: &'static str,
    pub name: &'static str,
    /// The default, if it is a constant.
    pub default: Option<&'static str>,
    /// Description for users.
    pub about: &'static str,
    /// Why the key is ignored; `None` if it has an effect.
    pub idle: Option<&'static str>,
    /// Suppresses the warning that the key is ignored.
    pub(crate) harmless: bool,
    pub(crate) kind: Kind,
}

const fn key(section: &'static str, name: &'static str, kind: Kind, default: &'static str) -> Key {
    let default = if default.is_empty() { None } else { Some(default) };
    Key { section, name, default, about: "", idle: None, harmless: false, kind }
}

impl Key {
    const fn about(self, about: &'static str) -> Key {
        Key { about, ..self }
    }

    /// Marks a key that is accepted for compatibility but ignored.
    const fn idle(self, why: &'static str) -> Key {
        Key { idle: Some(why), ..self }
    }

    /// Suppresses the warning for an ignored, harmless key that tools or packages write into every file.
    const fn harmless(self) -> Key {
        Key { harmless: true, ..self }
    }

    /// The warning for a value that is ignored although users may rely on it.
    pub(crate) fn warning(&self, value: &str) -> Option<&'static str> {
        self.idle.filter(|_| !self.harmless && !self.is_default(value))
    }

    /// Whether this value is equivalent to omitting the key.
    fn is_default(&self, value: &str) -> bool {
        let same = |default| match self.kind {
            Kind::Switch | Kind::Flag => switch(value) == switch(default),
            Kind::Word(_) => value.eq_ignore_ascii_case(default),
            _ => value == default,
        };
        self.default.is_some_and(same)
    }

    /// The value type, as named in agent metadata.
    pub fn kind(&self) -> &'static str {
        match self.kind {
            Kind::Millis => "duration",
            Kind::Number(..) | Kind::Byte(_) | Kind::Port | Kind::Long => "integer",
            Kind::Switch | Kind::Flag => "boolean",
            Kind::Text | Kind::Dscp => "string",
            Kind::Word(_) => "select",
        }
    }

    pub fn unit(&self) -> Option<&'static str> {
        let is_time = matches!(self.kind, Kind::Millis | Kind::Number(1000, _))
            || self.name == "token_coefficient";
        is_time.then_some("milliseconds")
    }

    /// The allowed values of an enumerated key.
    pub fn choices(&self) -> &'static [&'static str] {
        match self.kind {
            Kind::Word(words) => words,
            _ => &[],
        }
    }
}

/// Prefix of the keys in `quorum.device.heuristics` that define commands.
pub(crate) const COMMAND: &str = "exec_";

/// Known sections.
pub(crate) const SECTIONS: &[&str] = &[
    "totem",
    "totem.interface",
    "nodelist",
    "nodelist.node",
    "abandoned",
    "abandoned.node",
    "quorum",
    "quorum.device",
    "quorum.device.net",
    "quorum.device.heuristics",
    "logging",
    "logging.logger_subsys",
    "system",
    "resources",
    "resources.system",
    "uidgid",
    "nozzle",
    "service",
    "aisexec",
];

/// Sections whose keys are not checked.
pub(crate) const OPAQUE: &[&str] = &["resources.system", "nozzle", "service", "aisexec"];

/// Ignored sections, with the consequence.
pub(crate) const UNSUPPORTED: &[(&str, &str)] = &[
    ("resources.system", "not supported: host load and memory are not monitored"),
    ("nozzle", "not supported: no such network interface is created"),
    ("service", "is obsolete and has no effect"),
    ("aisexec", "is obsolete and has no effect"),
];

pub(crate) fn find(section: &str, name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|k| k.section == section && k.name == name)
}

impl Kind {
    /// Parses a value into its cmap form. The error holds the expected format and an example.
    pub(crate) fn read(self, value: &str) -> Result<CmapValue, (String, String)> {
        match self {
            Kind::Millis => number(value, 1, u32::MAX).map(CmapValue::U32).ok_or_else(|| {
                invalid_value("a number of milliseconds from 1 to 4294967295", "1000")
            }),
            Kind::Number(min, max) => {
                number(value, min, max).map(CmapValue::U32).ok_or_else(|| {
                    invalid_value(&format!("a number from {min} to {max}"), &min.to_string())
                })
            }
            Kind::Byte(max) => number(value, 0, u32::from(max))
                .and_then(|n| u8::try_from(n).ok())
                .map(CmapValue::U8)
                .ok_or_else(|| invalid_value(&format!("a number from 0 to {max}"), "1")),
            Kind::Port => number(value, 1, 65_535)
                .and_then(|n| u16::try_from(n).ok())
                .map(CmapValue::U16)
                .ok_or_else(|| invalid_value("a port number from 1 to 65535", "5405")),
            Kind::Long => value
                .parse()
                .map(CmapValue::U64)
                .map_err(|_| invalid_value("a non-negative number", "1")),
            Kind::Flag => switch(value)
                .map(|on| CmapValue::U8(u8::from(on)))
                .ok_or_else(|| invalid_value("1 or 0", "1")),
            Kind::Switch => switch(value)
                .map(|_| CmapValue::Text(value.to_owned()))
                .ok_or_else(|| invalid_value("`yes`, `no`, `on` or `off`", "yes")),
            Kind::Dscp => dscp(value).map(CmapValue::U8).ok_or_else(|| {
                invalid_value("a number from 0 to 63, or one of cs0 to cs7, af11 to af43, ef", "ef")
            }),
            Kind::Text if value.is_empty() => Err(invalid_value("a value", "...")),
            Kind::Text => Ok(CmapValue::Text(value.to_owned())),
            Kind::Word(words) => {
                let found = words.iter().find(|word| word.eq_ignore_ascii_case(value));
                found.map(|word| CmapValue::Text((*word).to_owned())).ok_or_else(|| {
                    invalid_value(
                        &format!("one of {}", words.join(", ")),
                        words.first().unwrap_or(&""),
                    )
                })
            }
        }
    }
}

fn invalid_value(expected: &str, example: &str) -> (String, String) {
    (expected.to_owned(), example.to_owned())
}

fn number(value: &str, min: u32, max: u32) -> Option<u32> {
    value.parse().ok().filter(|n| (min..=max).contains(n))
}

/// Parses the name of a code point (RFC 2474, 2597 and 3246), or a number as C writes it.
fn dscp(value: &str) -> Option<u8> {
    let value = value.to_ascii_lowercase();
    let code = match *value.as_bytes() {
        [b'e', b'f'] => 46,
        [b'c', b's', class @ b'0'..=b'7'] => (class - b'0') * 8,
        [b'a', b'f', class @ b'1'..=b'4', drop @ b'1'..=b'3'] => {
            (class - b'0') * 8 + (drop - b'0') * 2
        }
        [b'0', b'x', ..] => u8::from_str_radix(&value[2..], 16).ok()?,
        [b'0', ..] => u8::from_str_radix(&value, 8).ok()?,
        _ => value.parse().ok()?,
    };
    (code <= 63).then_some(code)
}

/// Parses `yes`, `on`, `1`, `true` and their opposites, case-insensitively.
pub(crate) fn switch(value: &str) -> Option<bool> {
    match &*value.to_ascii_lowercase() {
        "yes" | "on" | "1" | "true" => Some(true),
        "no" | "off" | "0" | "false" => Some(false),
        _ => None,
    }
}
