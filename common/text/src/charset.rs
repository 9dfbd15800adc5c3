//! The supported single-byte character sets.

/// The Windows-1252 characters for 0x80 to 0x9f.
const WINDOWS: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

/// Where ISO-8859-15 differs from ISO-8859-1.
const LATIN_9: [(u8, char); 8] = [
    (0xa4, '€'),
    (0xa6, 'Š'),
    (0xa8, 'š'),
    (0xb4, 'Ž'),
    (0xb8, 'ž'),
    (0xbc, 'Œ'),
    (0xbd, 'œ'),
    (0xbe, 'Ÿ'),
];

#[derive(Clone, Copy)]
pub(crate) enum Charset {
    Latin1,
    Latin9,
    Windows1252,
}

impl Charset {
    /// The character set with this name, in lower case and without `-` and `_`.
    pub(crate) fn named(name: &str) -> Option<Charset> {
        match name {
            "iso88591" | "latin1" | "l1" => Some(Charset::Latin1),
            "iso885915" | "latin9" => Some(Charset::Latin9),
            "windows1252" | "cp1252" => Some(Charset::Windows1252),
            _ => None,
        }
    }

    pub(crate) fn decode(self, bytes: &[u8]) -> impl Iterator<Item = char> {
        bytes.iter().map(move |&byte| {
            let special = match (self, byte) {
                (Charset::Windows1252, 0x80..=0x9f) => {
                    WINDOWS.chars().nth(usize::from(byte - 0x80))
                }
                (Charset::Latin9, _) => LATIN_9.iter().find(|own| own.0 == byte).map(|own| own.1),
                _ => None,
            };
            special.unwrap_or(char::from(byte))
        })
    }
}
