//! Finds secrets inside other text, such as a container's options or a connection string.

use std::ops::Range;
use std::sync::LazyLock;

use regex::Regex;

use super::Names;

/// The kind of text, which decides whether a colon after a bare name introduces a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    /// Never: in "invalid token: expired", the operator needs the last word.
    Message,
    /// Only before a space, which excludes image tags and volumes. Quotations may span lines.
    Value,
    /// Always.
    File,
}

/// Endings of names that describe a secret, but do not contain it.
const DESCRIPTIVE: [&str; 4] = ["_file", "-file", "-stdin", "_encryption"];

/// Secrets without a name: a text that every match contains, and a pattern whose group is the secret.
const UNNAMED: [(&str, &str); 13] = [
    ("://", r"://[^/\s:]*:(\S+)@"),
    ("uthorization:", r#"uthorization: *(?:Bearer|Basic) +([^\s'"]+)"#),
    ("curl ", r#"curl (?:[^\n]{0,200}? )?(?:-u *|--user[ =])[^\s:]+:([^\s'"]+)"#),
    ("sshpass ", r#"sshpass +-p *('+[^']+'+|"[^"]+"|\S+)"#),
    ("--requirepass", r#"--requirepass[ =]+('[^']+'|"[^"]+"|\S+)"#),
    ("--masterauth", r#"--masterauth[ =]+('[^']+'|"[^"]+"|\S+)"#),
    // The clients that health checks run. A script is itself quoted, so a quote may also end the word.
    ("mysql", r#"mysql[^\n;&|]{0,200}? -p((?:'\\'')?['"][^'"]+['"]|[^\s'"]+)"#),
    ("mariadb", r#"mariadb[^\n;&|]{0,200}? -p((?:'\\'')?['"][^'"]+['"]|[^\s'"]+)"#),
    (
        "-cli ",
        r#"(?:redis|valkey|keydb)-cli (?:[^\n;&|]{0,200}? )?(?:-a|--pass) +((?:'\\'')?['"][^'"]+['"]|[^\s'"]+)"#,
    ),
    ("mongo", r#"\bmongo(?:sh)? (?:[^\n;&|]{0,200}? )?-p +((?:'\\'')?['"][^'"]+['"]|[^\s'"]+)"#),
    ("sqlcmd", r#"sqlcmd [^\n;&|]{0,200}?-P ?((?:'\\'')?['"][^'"]+['"]|[^\s'"]+)"#),
    // An option of mount.cifs.
    ("pass=", r#"[,=]pass=([^\s,'"]+)"#),
    ("PRIVATE KEY", r"(?s)BEGIN [A-Z ]*PRIVATE KEY-----(.+?)-----END"),
];

/// The positions of the secrets. They may overlap.
pub(super) fn find(text: &str, names: Names<'_>, syntax: Syntax) -> Vec<Range<usize>> {
    static PATTERNS: LazyLock<[Regex; UNNAMED.len()]> = LazyLock::new(|| {
        UNNAMED.map(|(_, pattern)| Regex::new(pattern).expect("the pattern is constant and valid"))
    });

    let mut found = Vec::new();
    for (index, (marker, _)) in UNNAMED.iter().enumerate() {
        if text.contains(marker) {
            let secrets = PATTERNS[index].captures_iter(text).filter_map(|groups| groups.get(1));
            found.extend(
                secrets.map(|secret| secret.range()).filter(|range| !is_image_name(text, range)),
            );
        }
    }

    let mut start = 0;
    for part in text.split_inclusive(|c| c == '\n' && syntax != Syntax::Value) {
        let line = part.trim_end();
        let secrets = named(line, names, syntax).into_iter().chain(changed_attribute(line, names));
        found.extend(secrets.map(|secret| start + secret.start..start + secret.end));
        start += part.len();
    }
    found
}

/// In `docker://registry:5000/web@sha256:…`, a port and a repository stand where a password would.
fn is_image_name(text: &str, range: &Range<usize>) -> bool {
    text[range.end..].starts_with("@sha256:") && !text[range.clone()].contains('@')
}

/// The values in a log line about a secret attribute: `Setting NAME[NODE] in SET: OLD -> NEW | from …`.
fn changed_attribute(line: &str, names: Names<'_>) -> Vec<Range<usize>> {
    let find_values = || {
        let (_, rest) = line.split_once("Setting ")?;
        let (subject, _) = rest.split_once(']')?;
        let (name, _) = subject.rsplit_once('[')?;
        let (_, values) = rest[subject.len()..].split_once(": ")?;
        names(name).then_some(values)
    };
    let Some(values) = find_values() else { return Vec::new() };

    // A line that was shortened lacks its end.
    let start = line.len() - values.len();
    let end = start + values.rfind(" | from ").unwrap_or(values.len());
    let mut found = match line[start..end].find(" -> ") {
        Some(arrow) => vec![start..start + arrow, start + arrow + " -> ".len()..end],
        None => Vec::from_iter(Some(start..end)),
    };
    found.retain(|range| &line[range.clone()] != "(unset)");
    found
}

/// The values that follow a secret name. All delimiters are ASCII, so ranges end at character boundaries.
fn named(text: &str, names: Names<'_>, syntax: Syntax) -> Vec<Range<usize>> {
    let bytes = text.as_bytes();
    let mut found = Vec::new();
    // A quotation that was opened in the current word, as in `-e 'PASSWORD=two words'`.
    let mut open_quote = None;
    let mut at = 0;

    while let Some(&byte) = bytes.get(at) {
        let end = skip(bytes, at, |byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
        if end == at {
            if byte.is_ascii_whitespace() || open_quote == Some(byte) {
                open_quote = None;
            } else if is_quote(byte) {
                open_quote = Some(byte);
            }
            at += 1;
            continue;
        }

        let name = &text[at..end];
        at = end;
        let Some(mut start) = value_start(bytes, name, end, syntax) else { continue };
        let is_descriptive = |ending: &&str| name.to_ascii_lowercase().ends_with(ending);
        if !names(name) || DESCRIPTIVE.iter().any(is_descriptive) {
            continue;
        }

        // After a quoted name, the value keeps its quotes, so that JSON stays valid.
        if is_quote(bytes[end]) {
            open_quote = bytes.get(start).copied().filter(|byte| is_quote(*byte));
            start += usize::from(open_quote.is_some());
        }
        at = match open_quote {
            Some(quote) => closing_quote(bytes, start, quote),
            None => word_end(bytes, start),
        };
        if start < at {
            found.push(start..at);
        }
    }
    found
}

/// Where the value begins, if the name that ends at `end` has one.
fn value_start(bytes: &[u8], name: &str, end: usize, syntax: Syntax) -> Option<usize> {
    let is_blank = |byte| byte == b' ' || byte == b'\t';
    let is_quoted = is_quote(*bytes.get(end)?);
    let separator = skip(bytes, end + usize::from(is_quoted), is_blank);
    let next_word = skip(bytes, separator + 1, is_blank);

    match *bytes.get(separator)? {
        // `TOKEN= -p 80` has an empty value.
        b'=' if bytes.get(next_word) == Some(&b'-') && separator == end => Some(separator + 1),
        b'=' => Some(next_word),
        b':' if is_quoted || syntax == Syntax::File => Some(next_word),
        b':' if syntax == Syntax::Value && next_word > separator + 1 => Some(next_word),
        b'-' => None,
        _ if name.starts_with("--") && separator > end + usize::from(is_quoted) => Some(separator),
        _ => None,
    }
}

/// The end of a value that may begin with a quotation.
fn word_end(bytes: &[u8], start: usize) -> usize {
    let mut at = start;
    if let Some(&quote) = bytes.get(start).filter(|byte| is_quote(**byte)) {
        at = bytes.len().min(closing_quote(bytes, start + 1, quote) + 1);
        if bytes.get(at).is_none_or(|next| b",;)}>/".contains(next)) {
            return at;
        }
    }
    let is_quoted = at > start;

    while bytes.get(at).is_some_and(|byte| !byte.is_ascii_whitespace()) {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    at = at.min(bytes.len());

    // Settings are separated by `; `.
    if at > start && at < bytes.len() && bytes[at - 1] == b';' {
        at -= 1;
    }
    // This quote closes a quotation around the whole command.
    if !is_quoted && at > start && is_quote(bytes[at - 1]) {
        at -= 1;
    }
    at
}

/// The position of the next quote that is neither escaped nor doubled, or else the end.
fn closing_quote(bytes: &[u8], mut at: usize, quote: u8) -> usize {
    while let Some(&byte) = bytes.get(at) {
        if byte == b'\\' || (byte == quote && bytes.get(at + 1) == Some(&quote)) {
            at += 2;
        } else if byte == quote {
            return at;
        } else {
            at += 1;
        }
    }
    bytes.len()
}

fn skip(bytes: &[u8], start: usize, is_skipped: impl Fn(u8) -> bool) -> usize {
    let rest = bytes.get(start..).unwrap_or_default();
    start + rest.iter().take_while(|byte| is_skipped(**byte)).count()
}

fn is_quote(byte: u8) -> bool {
    byte == b'"' || byte == b'\''
}
