//! The timestamps of a secret's recent values.
//!
//! A timestamp is tied to the digest of its value, so an old copy stays old however it is restored. The
//! modification time of a file would make it the newest value, which then replaces those of all other nodes.

use cib_xml::digest::md5_hex;

const VERSIONS_MAX: usize = 64;

/// Digests with their timestamps in milliseconds since the epoch, in the order of writing.
#[derive(Default)]
pub struct Versions(Vec<(String, u64)>);

impl Versions {
    /// Reads lines of the form `DIGEST TIMESTAMP CHECKSUM`, and skips damaged ones.
    pub fn parse(text: &str) -> Versions {
        let version = |line: &str| {
            let (content, checksum) = line.rsplit_once(' ')?;
            if md5_hex(content.as_bytes()) != checksum {
                return None;
            }
            let (digest, at_ms) = content.split_once(' ')?;
            Some((digest.to_owned(), at_ms.parse().ok()?))
        };
        Versions(text.lines().filter_map(version).collect())
    }

    /// The timestamp of the value with this digest.
    pub fn at_ms(&self, digest: &str) -> Option<u64> {
        self.0.iter().find(|(known, _)| known == digest).map(|(_, at_ms)| *at_ms)
    }

    /// Records a value, and forgets the oldest one if there are too many.
    pub fn add(&mut self, digest: String, at_ms: u64) {
        self.0.retain(|(known, _)| *known != digest);
        self.0.push((digest, at_ms));
        self.0.drain(..self.0.len().saturating_sub(VERSIONS_MAX));
    }

    /// The content of the file.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        for (digest, at_ms) in &self.0 {
            let content = format!("{digest} {at_ms}");
            text += &format!("{content} {}\n", md5_hex(content.as_bytes()));
        }
        text
    }
}
