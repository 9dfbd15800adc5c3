//! Decodes file contents to text, and back.
//!
//! No encoding is guessed: a wrong guess in a path or password would go unnoticed. Line numbers are preserved.

use std::collections::BTreeMap;

use encoding_rs::{Encoding, UTF_8};

use crate::error::DecodeError;
use crate::xml;

const BOM: &[u8] = "\u{feff}".as_bytes();
const SAVE: &str = "save the file as UTF-8";

/// Decodes a file to text with LF line endings and without a byte order mark.
///
/// The file is UTF-8, unless it begins with the byte order mark of UTF-16, or is XML that declares its encoding. An XML
/// document type declaration is removed; see [`crate::without_doctype`].
///
/// # Errors
/// If the file is not text, or is not valid in that encoding outside of its `#` comments.
pub fn decode(bytes: Vec<u8>) -> Result<String, DecodeError> {
    // A declaration of UTF-16 that can be read as ASCII is left over from a conversion.
    let declared = xml::declared_encoding(&bytes)
        .and_then(|name| Encoding::for_label_no_replacement(name.as_bytes()))
        .map(Encoding::output_encoding);
    let (text, encoding, is_malformed) = declared.unwrap_or(UTF_8).decode(&bytes);
    let text = with_line_feeds(&text);

    if let Some(at) = text.find('\0') {
        let reason = format!("the input contains a NUL character, so it is not text; {SAVE}");
        return Err(DecodeError::after(&text[..at], reason));
    }
    if is_malformed {
        ensure_only_comments_are_damaged(&text, encoding)?;
    }
    xml::without_doctype(text)
}

fn with_line_feeds(text: &str) -> String {
    if !text.contains('\n') {
        return text.replace('\r', "\n");
    }
    // The last line may end in a bare CR.
    text.strip_suffix('\r').unwrap_or(text).replace("\r\n", "\n")
}

/// Corosync and the shell skip whatever bytes a comment has, so the files of a working cluster may have any there.
fn ensure_only_comments_are_damaged(
    text: &str,
    encoding: &'static Encoding,
) -> Result<(), DecodeError> {
    for (number, line) in (1..).zip(text.lines()) {
        let Some((before, _)) = line.split_once(char::REPLACEMENT_CHARACTER) else { continue };
        if !has_comment(before) {
            let reason = format!(
                "the character in column {} is not {}; {SAVE}, for example with 'iconv -f ISO-8859-1 -t UTF-8'",
                before.chars().count() + 1,
                encoding.name()
            );
            return Err(DecodeError { line: number, reason });
        }
    }
    Ok(())
}

/// Whether a comment begins in this first part of a line.
fn has_comment(line: &str) -> bool {
    if line.trim_start().starts_with(['#', ';']) {
        return true;
    }

    let Some(at) = line.find(" #").or(line.find("\t#")) else { return false };
    ['"', '\''].iter().all(|quote| line[..at].matches(*quote).count().is_multiple_of(2))
}

/// Encodes `text`, an edited version of the file `old`, as UTF-8. Unchanged lines keep their bytes, including those of a
/// damaged comment. New lines get the line ending of the first line of `old`.
pub fn encode_like(old: &[u8], text: &str) -> Vec<u8> {
    let content = old.strip_prefix(BOM).unwrap_or(old);
    let old_lines = Vec::from_iter(content.split(|byte| *byte == b'\n'));
    let has_crlf = old_lines.first().is_some_and(|first| first.ends_with(b"\r"));
    let ending: &[u8] = if has_crlf { b"\r\n" } else { b"\n" };

    let mut known = BTreeMap::new();
    for line in old_lines {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        known.insert(String::from_utf8_lossy(line), line);
    }

    let new_lines =
        text.split('\n').map(|line| known.get(line).copied().unwrap_or(line.as_bytes()));
    let mark = &old[..old.len() - content.len()];
    [mark, &Vec::from_iter(new_lines).join(ending)].concat()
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
        reads(b"\xef\xbb\xbfa\r\nb \\\r\nc\r", "a\nb \\\nc");
        reads(b"a\rb\r", "a\nb\n");
        reads(b"a\rb\n", "a\rb\n");
    }

    #[test]
    fn utf16_needs_its_byte_order_mark() {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            reads(&utf16("\u{feff}Büro 𝄞\r\n", order), "Büro 𝄞\n");
            refuses(&utf16("a=b\n", order), "line 1: the input contains a NUL character");
        }
        refuses(b"\xff\xfea\0\n\0\0\xd8b\0", "line 2: the character in column 1 is not UTF-16LE");
    }

    #[test]
    fn only_comments_may_be_in_latin_1() {
        reads(
            b"\xef\xbb\xbf# B\xfcro\n  ; \xe4\nA='\xc3\xbc' # \xf6\n",
            "# B\u{fffd}ro\n  ; \u{fffd}\nA='ü' # \u{fffd}\n",
        );
        for line in
            [&b"A=B\xfcro"[..], b"A=\"a # \xfc\"", b"A=a#\xfc", b"\xfc # x", b"<b c='\xfc'/>"]
        {
            refuses(&[b"# \xfc\n", line].concat(), "line 2: the character in column");
        }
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
            ("KOI8-R", b"\xfc", "Э"),
            ("UTF-16", "ü".as_bytes(), "ü"),
            ("unknown", b"plain", "plain"),
        ] {
            assert_eq!(
                decode(file(name, bytes)).unwrap().into_bytes(),
                file(name, value.as_bytes())
            );
        }
        refuses(&file("UTF-8", b"\xfc"), "line 1: the character in column 47 is not UTF-8");
    }

    #[test]
    fn an_edited_file_keeps_the_bytes_of_its_other_lines() {
        let edit =
            |old: &[u8]| encode_like(old, &decode(old.to_vec()).unwrap().replace("b\n", "c\nd\n"));
        assert_eq!(
            edit(b"\xef\xbb\xbf# \xfc\x81\r\nb\r\n# \xc3\xbc\r\n"),
            b"\xef\xbb\xbf# \xfc\x81\r\nc\r\nd\r\n# \xc3\xbc\r\n"
        );
        assert_eq!(edit(b"b\n# \xfc"), b"c\nd\n# \xfc");
        assert_eq!(encode_like(b"", "a\nb"), b"a\nb");
        assert_eq!(
            edit(&utf16("\u{feff}# ü\r\nb\r\n", u16::to_le_bytes)),
            "# ü\nc\nd\n".as_bytes()
        );
    }
}
