//! Golden files for the wire formats used between releases.
//!
//! [`messages`] generates an example of each variant of any type; [`check`] compares examples with a file in
//! the tree. See "Change a message" in `manual/src/developers/extending.md`.

#![forbid(unsafe_code)]

mod sample;

use std::collections::BTreeMap;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A named, postcard-encoded example of each variant of `T` and of its nested types.
///
/// # Panics
/// If an example does not round-trip.
pub fn messages<T: Serialize + DeserializeOwned>() -> Vec<(String, Vec<u8>)> {
    let encode = |value: &T| postcard::to_stdvec(value).expect("an example can be encoded");
    let all = sample::all::<T>().into_iter().map(|(name, value)| {
        let bytes = encode(&value);
        let read = postcard::from_bytes::<T>(&bytes).expect("what was written can be read");
        assert_eq!(encode(&read), bytes, "{name}");
        (name, bytes)
    });
    all.collect()
}

/// Compares examples with those in `file`. Each line has the protocol version that added the message, its
/// name, and its bytes; `version` is the current one. Messages of earlier versions must not change. Returns
/// the version that added each message.
///
/// `UPDATE_EXPECT=1` rewrites the file, except for the messages of earlier versions.
///
/// # Panics
/// If there is a difference, with instructions for resolving it.
pub fn check(
    file: impl AsRef<Path>,
    version: u8,
    examples: &[(String, Vec<u8>)],
) -> BTreeMap<String, u8> {
    let file = file.as_ref();
    let Compared { lines, since, changed, broken } =
        compare(&std::fs::read_to_string(file).unwrap_or_default(), version, examples);
    let place = file.display();
    assert!(
        broken.is_empty(),
        "{place}: earlier releases have these messages, and a cluster that is being upgraded sends \
         them. They must stay as they are: {}. Undo the change, and add a new variant at the end of \
         the enum instead; see \"Change a message\" in manual/src/developers/extending.md",
        broken.join(", ")
    );
    if changed.is_empty() {
        return since;
    }
    println!(
        "{place}: these messages are new, have changed or are gone: {}. Has any release been made \
         that has version {version} of this protocol? If so, undo the change, raise the highest \
         version, and add a new variant at the end of the enum instead; see \"Change a message\" in \
         manual/src/developers/extending.md. If not, run this test again with UPDATE_EXPECT=1",
        changed.join(", ")
    );
    expect_test::expect_file![file].assert_eq(&lines);
    since
}

/// The differences between the examples and a file.
struct Compared {
    /// The expected contents of the file.
    lines: String,
    /// The version that added each message.
    since: BTreeMap<String, u8>,
    /// Messages of the current version that are different, missing, or not in the file.
    changed: Vec<String>,
    /// Messages of earlier versions that are different or missing.
    broken: Vec<String>,
}

fn compare(text: &str, version: u8, examples: &[(String, Vec<u8>)]) -> Compared {
    let old = read(text);
    let (mut lines, mut since) = (String::new(), BTreeMap::new());
    let (mut changed, mut broken) = (Vec::new(), Vec::new());
    for (name, bytes) in examples {
        // In the files, all strings are the same.
        let hex =
            hex(bytes).replace(&hex_of_string(sample::FENCE_ACTION), &hex_of_string(sample::TEXT));
        let added = match old.get(name) {
            Some((added, known)) if *known == hex => *added,
            Some((added, _)) if *added < version => {
                broken.push(name.clone());
                *added
            }
            _ => {
                changed.push(name.clone());
                version
            }
        };
        assert!(since.insert(name.clone(), added).is_none(), "two examples are named {name}");
        lines.push_str(&format!("{added} {name}: {hex}\n"));
    }
    for (name, (added, _)) in old.into_iter().filter(|(name, _)| !since.contains_key(name)) {
        if added < version { &mut broken } else { &mut changed }.push(name);
    }
    Compared { lines, since, changed, broken }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn hex_of_string(text: &str) -> String {
    format!("{:02x}{}", text.len(), hex(text.as_bytes()))
}

/// Parses a file into the version and bytes of each message, by name.
fn read(text: &str) -> BTreeMap<String, (u8, String)> {
    let line = |line: &str| {
        let (version, rest) = line.split_once(' ')?;
        let (name, bytes) = rest.rsplit_once(": ")?;
        Some((name.to_owned(), (version.parse().ok()?, bytes.to_owned())))
    };
    text.lines()
        .map(|text| line(text).unwrap_or_else(|| panic!("not an example: {text}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_earlier_versions_must_not_change() {
        let known = "2 A: 01\n3 B: 02\n";
        // The examples, the expected changed messages, and the expected broken messages.
        type Case =
            (&'static [(&'static str, u8)], &'static [&'static str], &'static [&'static str]);
        let cases: [Case; 5] = [
            (&[("A", 1), ("B", 2)], &[], &[]),
            (&[("A", 9), ("B", 2)], &[], &["A"]),
            (&[("B", 2)], &[], &["A"]),
            (&[("A", 1), ("B", 9)], &["B"], &[]),
            (&[("A", 1), ("C", 3)], &["C", "B"], &[]),
        ];
        for (examples, changed, broken) in cases {
            let example = |(name, byte): &(&str, u8)| ((*name).to_owned(), vec![*byte]);
            let examples: Vec<_> = examples.iter().map(example).collect();
            let found = compare(known, 3, &examples);
            assert_eq!(found.changed, changed);
            assert_eq!(found.broken, broken);
        }
        let same = compare(known, 3, &[("A".to_owned(), vec![1]), ("B".to_owned(), vec![2])]);
        assert_eq!((same.lines.as_str(), same.since["A"], same.since["B"]), (known, 2, 3));
    }
}
