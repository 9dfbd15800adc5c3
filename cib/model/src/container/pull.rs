//! What a node reports after it has pulled an image.

use std::fmt;

/// Nodes of the previous release write and read the same line.
const SEPARATOR: &str = " ; ";
const VOLUME: &str = "volume=";
const CONTENT: &str = "content=";

/// As text, this is `ID DIGEST… ; content=DIGEST ; volume=PATH ; WARNING`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pulled {
    pub id: String,
    /// Empty if the image is in no registry. The preferred one is first.
    pub digests: Vec<String>,
    /// For an image that is in no registry, a digest that is the same in every kind of store.
    pub content: Option<String>,
    /// The paths of the image's volumes on which its service mounts nothing.
    pub volumes: Vec<String>,
    pub warnings: Vec<String>,
}

impl Pulled {
    pub fn parse(line: &str) -> Pulled {
        let mut parts = line.split(SEPARATOR);
        let mut identity = parts.next().unwrap_or_default().split_whitespace().map(str::to_owned);
        let id = identity.next().unwrap_or_default();

        let mut pulled = Pulled { id, digests: identity.collect(), ..Pulled::default() };
        for part in parts {
            if let Some(path) = part.strip_prefix(VOLUME) {
                pulled.volumes.push(path.to_owned());
            } else if let Some(digest) = part.strip_prefix(CONTENT) {
                pulled.content = Some(digest.to_owned());
            } else {
                pulled.warnings.push(part.to_owned());
            }
        }
        pulled
    }
}

impl fmt::Display for Pulled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.id)?;
        for digest in &self.digests {
            write!(f, " {digest}")?;
        }
        if let Some(digest) = &self.content {
            write!(f, "{SEPARATOR}{CONTENT}{digest}")?;
        }
        for path in &self.volumes {
            write!(f, "{SEPARATOR}{VOLUME}{path}")?;
        }
        for warning in &self.warnings {
            write!(f, "{SEPARATOR}{warning}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_of_the_previous_release_round_trips() {
        let line = "0a sha256:1 sha256:2 ; volume=/my data ; the image has no HEALTHCHECK";
        let pulled = Pulled::parse(line);

        assert_eq!((pulled.id.as_str(), pulled.digests.len()), ("0a", 2));
        assert_eq!(pulled.volumes, ["/my data"]);
        assert_eq!(pulled.warnings, ["the image has no HEALTHCHECK"]);
        assert_eq!(pulled.to_string(), line);
    }
}
