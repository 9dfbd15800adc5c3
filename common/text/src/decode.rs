//! Decodes file contents to text, and back.
//!
//! An encoding is only guessed for comments. A wrong guess in a path or password would go unnoticed, so
//! invalid bytes elsewhere are rejected. Line numbers are preserved.

use std::collections::BTreeMap;

use crate::charset::Charset;
use crate::error::DecodeError;
use crate::xml;

const BOM: &[u8] = "\u{feff}".as_bytes();
const SAVE: &str = "save the file as UTF-8";

/// Decodes a file to text with LF line endings and without byte order marks.
///
/// Accepts UTF-8, UTF-16, and XML in its declared encoding. Comments may be in Windows-1252, which includes
/// the Latin-1 letters. An XML document type declaration is removed; see [`crate::without_doctype`].
///
/// # Errors
/// If the file has another encoding or is not text.
pub fn decode(bytes: Vec<u8>) -> Result<String, DecodeError> {
    let text = match (WideEncoding::of(&bytes), xml::declared_encoding(&bytes)) {
        (Some(wide), _) => wide.decode(&bytes)?,
        (None, Some(name)) => declared(bytes, &name)?,
        (None, None) => utf8(bytes)?,
    };
    if let Some(at) = text.find('\0') {
        let reason = format!("the input contains a NUL character, so it is not text; {SAVE}");
        return Err(DecodeError::after(&text[..at], reason));
    }
    xml::without_doctype(normalized(text))
}

fn normalized(mut text: String) -> String {
    if text.contains('\r') {
        text =
            if text.contains('\n') { text.replace("\r\n", "\n") } else { text.replace('\r', "\n") };
        // The last line may end in a bare CR.
        if text.ends_with('\r') {
            text.pop();
        }
    }
    if text.contains('\u{feff}') {
        // Concatenated files contain further byte order marks.
        let lines = text.split_inclusive('\n');
        text = lines.map(|line| line.trim_start_matches('\u{feff}')).collect();
    }
    text
}

/// Encodings with more than one byte for ASCII.
#[derive(Clone, Copy)]
enum WideEncoding {
    Utf16(fn([u8; 2]) -> u16),
    Utf32,
}

impl WideEncoding {
    /// Without a byte order mark, the first two characters have to be ASCII.
    fn of(bytes: &[u8]) -> Option<WideEncoding> {
        match bytes {
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Some(WideEncoding::Utf32),
            [0xff, 0xfe, ..] | [1..0x80, 0, 1..0x80, 0, ..] => {
                Some(WideEncoding::Utf16(u16::from_le_bytes))
            }
            [0xfe, 0xff, ..] | [0, 1..0x80, 0, 1..0x80, ..] => {
                Some(WideEncoding::Utf16(u16::from_be_bytes))
            }
            _ => None,
        }
    }

    fn decode(self, bytes: &[u8]) -> Result<String, DecodeError> {
        let WideEncoding::Utf16(unit) = self else {
            return Err(DecodeError::after("", format!("UTF-32 is not supported; {SAVE}")));
        };
        let invalid =
            |text: &str| DecodeError::after(text, format!("the input is not valid UTF-16; {SAVE}"));
        let (pairs, rest) = bytes.as_chunks::<2>();
        let mut text = String::with_capacity(pairs.len());
        for found in char::decode_utf16(pairs.iter().copied().map(unit)) {
            text.push(found.map_err(|_| invalid(&text))?);
        }
        if rest.is_empty() { Ok(text) } else { Err(invalid(&text)) }
    }
}

/// XML whose declaration names an encoding.
fn declared(bytes: Vec<u8>, name: &str) -> Result<String, DecodeError> {
    let key = name.to_ascii_lowercase().replace(['-', '_'], "");
    if let Some(charset) = Charset::named(&key) {
        return Ok(charset.decode(&bytes).collect());
    }
    // A file that declares UTF-16 here was converted without updating its declaration.
    let is_like_utf8 = key.starts_with("utf") || key.ends_with("ascii") || bytes.is_ascii();
    if !is_like_utf8 {
        let reason = format!(
            "the encoding {name} is not supported; {SAVE}, and update its encoding \
            declaration"
        );
        return Err(DecodeError::after("", reason));
    }
    utf8(bytes)
}

fn utf8(bytes: Vec<u8>) -> Result<String, DecodeError> {
    let bytes = match String::from_utf8(bytes) {
        Ok(text) => return Ok(text),
        Err(error) => error.into_bytes(),
    };
    let bytes = bytes.strip_prefix(BOM).unwrap_or(&bytes);
    let mut place = match bytes.trim_ascii_start().starts_with(b"<") {
        true => LexerState::Markup,
        false => LexerState::LineStart,
    };
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        place = place.after(chunk.valid());
        text.push_str(chunk.valid());
        if let (Some(byte), false) = (chunk.invalid().first(), place.is_comment()) {
            let reason = format!(
                "the byte 0x{byte:02x} is not UTF-8 and is outside a comment; {SAVE}, for example with \
                 'iconv -f ISO-8859-1 -t UTF-8'"
            );
            return Err(DecodeError::after(&text, reason));
        }
        text.extend(Charset::Windows1252.decode(chunk.invalid()));
    }
    Ok(text)
}

/// Lexer state, used only to distinguish comments from other text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LexerState {
    Markup,
    MarkupComment,
    LineStart,
    Word,
    AfterBlank,
    Quoted(u8),
    /// After a shell-style `#`, or in a line that starts with a systemd-style `;`.
    LineComment,
}

impl LexerState {
    fn is_comment(self) -> bool {
        matches!(self, LexerState::MarkupComment | LexerState::LineComment)
    }

    fn after(self, text: &str) -> LexerState {
        if matches!(self, LexerState::Markup | LexerState::MarkupComment) {
            return match (text.rfind("<!--"), text.rfind("-->")) {
                (None, None) => self,
                (start, end) if start > end => LexerState::MarkupComment,
                _ => LexerState::Markup,
            };
        }
        text.bytes().fold(self, |place, byte| match (place, byte) {
            (_, b'\n' | b'\r') => LexerState::LineStart,
            (LexerState::Quoted(end), _) if byte == end => LexerState::Word,
            (LexerState::Quoted(_) | LexerState::LineComment, _)
            | (LexerState::LineStart, b' ' | b'\t') => place,
            (LexerState::LineStart, b'#' | b';') | (LexerState::AfterBlank, b'#') => {
                LexerState::LineComment
            }
            (_, b'"' | b'\'') => LexerState::Quoted(byte),
            (_, b' ' | b'\t') => LexerState::AfterBlank,
            _ => LexerState::Word,
        })
    }
}

/// Encodes `text`, an edited version of the file `old`. Unchanged lines keep their bytes, regardless of the
/// encoding of their comments; new lines use the line ending of the first line of `old`.
pub fn encode_like(old: &[u8], text: &str) -> Vec<u8> {
    if let Some(WideEncoding::Utf16(unit)) = WideEncoding::of(old) {
        let (pairs, _) = old.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        let new = encode_like(String::from_utf16_lossy(&units).as_bytes(), text);
        // Either byte order is its own inverse.
        let bytes = |own: u16| unit(own.to_ne_bytes()).to_ne_bytes();
        return String::from_utf8_lossy(&new).encode_utf16().flat_map(bytes).collect();
    }
    let (mark, old) = old.strip_prefix(BOM).map_or((&[][..], old), |rest| (BOM, rest));
    let lines = || old.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
    let end: &[u8] =
        if lines().next().is_some_and(|l| l.ends_with(b"\r\n")) { b"\r\n" } else { b"\n" };
    let last = old.rsplit(|byte| *byte == b'\n').next().filter(|last| !last.is_empty());
    let last = last.map(|last| [last.strip_suffix(b"\r").unwrap_or(last), end].concat());
    let known: BTreeMap<String, &[u8]> = lines()
        .chain(last.as_deref())
        .filter_map(|line| Some((normalized(utf8(line.to_vec()).ok()?), line)))
        .collect();
    let mut bytes = mark.to_vec();
    for line in text.split_inclusive('\n') {
        match (known.get(line), line.strip_suffix('\n')) {
            (Some(old), _) => bytes.extend(*old),
            (None, Some(line)) => bytes.extend([line.as_bytes(), end].concat()),
            (None, None) => bytes.extend(line.as_bytes()),
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn reads(bytes: &[u8], text: &str) {
        assert_eq!(decode(bytes.to_vec()).as_deref(), Ok(text));
    }

    #[track_caller]
    fn refuses(bytes: &[u8], start: &str) {
        let error = decode(bytes.to_vec()).unwrap_err().to_string();
        assert!(error.starts_with(start), "{error}");
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn normalizes_boms_and_line_endings() {
        reads(b"", "");
        reads(b"\xef\xbb\xbfa\r\nb \\\r\n\xef\xbb\xbfc\r", "a\nb \\\nc");
        reads(b"a\rb\r", "a\nb\n");
        reads(b"a\rb\n", "a\rb\n");
    }

    #[test]
    fn reads_utf16_in_both_orders_with_and_without_bom() {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            reads(&utf16("\u{feff}Büro 𝄞\r\n", order), "Büro 𝄞\n");
            reads(&utf16("a=ü\n", order), "a=ü\n");
        }
        refuses(b"\xff\xfea\0\n\0\0\xd8b\0", "line 2: the input is not valid UTF-16");
        refuses(b"\xff\xfea\0b", "line 1: the input is not valid UTF-16");
        refuses(b"\xff\xfe\0\0a\0\0\0", "line 1: UTF-32 is not supported");
    }

    #[test]
    fn only_comments_may_be_in_latin_1() {
        reads(
            b"\xef\xbb\xbf# B\xfcro \x80\n  ; \xe4\nA='\xc3\xbc' # \xf6\n",
            "# Büro €\n  ; ä\nA='ü' # ö\n",
        );
        reads(b"<a><!-- \xfc\n\xe4 --></a>", "<a><!-- ü\nä --></a>");
        for line in [&b"A=B\xfcro"[..], b"A=\"a # \xfc\"", b"A=a#\xfc", b"\xfc # x"] {
            refuses(&[b"# \xfc\n", line].concat(), "line 2: the byte 0xfc is not UTF-8");
        }
        refuses(b"<a><!-- \xfc -->\n # <b c='\xfc'/></a>", "line 2: the byte 0xfc");
        refuses(b"a\nb\0", "line 2: the input contains a NUL character");
    }

    #[test]
    fn xml_is_read_in_the_encoding_that_it_declares() {
        let file = |name: &str, value: &[u8]| {
            [format!("<?xml version='1.0' encoding = '{name}'?><a b='").as_bytes(), value, b"'/>"]
                .concat()
        };
        for (name, bytes, value) in [
            ("ISO-8859-1", &b"\xfc\xa4"[..], "ü¤"),
            ("iso-8859-15", b"\xfc\xa4", "ü€"),
            ("Windows-1252", b"\x80\x9f", "€Ÿ"),
            ("UTF-16", "ü".as_bytes(), "ü"),
            ("Shift_JIS", b"plain", "plain"),
        ] {
            assert_eq!(
                decode(file(name, bytes)).unwrap().into_bytes(),
                file(name, value.as_bytes())
            );
        }
        refuses(&file("KOI8-R", b"\xfc"), "line 1: the encoding KOI8-R is not supported");
        refuses(&file("UTF-8", b"\xfc"), "line 1: the byte 0xfc");
    }

    #[test]
    fn an_edited_file_keeps_the_bytes_of_its_other_lines() {
        let edit =
            |old: &[u8]| encode_like(old, &decode(old.to_vec()).unwrap().replace("b\n", "c\nd\n"));
        assert_eq!(
            edit(b"\xef\xbb\xbf# \xfc\x81\r\nb\r\n# \xc3\xbc\n"),
            b"\xef\xbb\xbf# \xfc\x81\r\nc\r\nd\r\n# \xc3\xbc\n"
        );
        assert_eq!(encode_like(b"b\n# \xfc", "c\n# ü\n"), b"c\n# \xfc\n");
        assert_eq!(encode_like(b"", "a\nb"), b"a\nb");
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(
                edit(&utf16("\u{feff}# ü\r\nb\r\n", order)),
                utf16("\u{feff}# ü\r\nc\r\nd\r\n", order)
            );
        }
    }
}
