//! Secret parameter values that are stored outside the CIB, as described in `cibsecret(8)`.
//!
//! The CIB contains [`MARK`] in place of the value. Every node stores the value in a file that only root can
//! read, `lrm/secrets/RESOURCE/PARAMETER` in its state directory, and the value's digest in `PARAMETER.sign`.
//! Beside these files of Pacemaker's, `.PARAMETER.versions` has the [`Versions`].

mod versions;

use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

pub use versions::Versions;

/// The limit for reading a secret or one of its files, in bytes.
pub const FILE_MAX: u64 = 64 << 10;

/// The subdirectory of the daemon's runtime directory with the secrets that resources have been given. Its
/// files contain values that are separated by NUL.
pub const USED_DIRECTORY: &str = "used-secrets";

/// The placeholder in the CIB for a value stored elsewhere.
pub const MARK: &str = "lrm://";

/// The maximum length of a value in bytes: it has to fit into an environment variable with room to
/// spare.
const VALUE_MAX: usize = 16 << 10;

/// Prefix of the node attribute in which a member lists the secrets whose newest values only absent nodes may have.
/// With "secret" in its name, the list would be redacted.
pub const DOUBTFUL_VALUES: &str = "#doubtful-values-";

/// A value that is not shown in logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(String);

impl Secret {
    /// Creates a secret value.
    ///
    /// # Errors
    /// If it is empty, too long or not text, or it is the placeholder itself.
    pub fn new(value: impl Into<String>) -> Result<Secret, String> {
        let value = value.into();
        let is_multiline = value.trim_end().contains('\n');

        // Pacemaker drops white space from the end of a line.
        if value.is_empty() || (!is_multiline && value.trim_end() != value) {
            return Err("a secret must not be empty or end with whitespace".to_owned());
        }
        if value.len() > VALUE_MAX {
            return Err(format!("a secret must not exceed {VALUE_MAX} bytes"));
        }
        let is_layout = |c: char| is_multiline && matches!(c, '\n' | '\r' | '\t');
        if value.chars().any(|c| c.is_control() && !is_layout(c)) {
            return Err(
                "a secret must not contain control characters: encode it, for example with base64"
                    .to_owned(),
            );
        }
        if value == MARK {
            return Err(format!(
                "{MARK} is the placeholder for secrets and cannot be used as a value"
            ));
        }
        Ok(Secret(value))
    }

    /// Creates a value from the contents of its files.
    ///
    /// # Errors
    /// If the digest does not match, or the value is invalid.
    pub fn open(value: &str, sign: &str, versions: &Versions) -> Result<Secret, String> {
        let value = match value.strip_suffix('\n') {
            Some(lines) if lines.trim_end().contains('\n') => lines,
            _ => value.trim_end(),
        };
        let digest = cib_xml::digest::md5_hex(value.as_bytes());
        let sign = sign.trim();

        // The value and its digest are replaced one after the other.
        let is_in_transition = versions.at_ms(&digest).is_some() && versions.at_ms(sign).is_some();
        if digest != sign && !is_in_transition {
            return Err("digest mismatch: the secret was modified without 'cibsecret'".to_owned());
        }
        Secret::new(value)
    }

    /// Whether the value has several lines. Such a value is kept byte for byte, with any final line break.
    pub fn is_multiline(&self) -> bool {
        self.0.contains('\n')
    }

    /// The value in plain text, for output that adds a line break.
    pub fn expose_unterminated(&self) -> &str {
        self.0.strip_suffix('\n').unwrap_or(&self.0)
    }

    /// The value in plain text.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// The content of the digest file.
    pub fn sign(&self) -> String {
        cib_xml::digest::md5_hex(self.0.as_bytes())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret({} bytes)", self.0.len())
    }
}

/// Identifies a secret: a parameter of a resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Place {
    resource: String,
    parameter: String,
}

impl Place {
    /// Uses the ids from the CIB; an instance of a clone shares its primitive's secrets.
    ///
    /// # Errors
    /// If one of the names cannot be a file name.
    pub fn new(resource: &str, parameter: &str) -> Result<Place, String> {
        let resource = resource.split(':').next().unwrap_or_default();
        for name in [resource, parameter] {
            let plain = name.chars().all(|c| c.is_alphanumeric() || "_-.".contains(c));
            if name.is_empty() || name.starts_with('.') || !plain {
                return Err(format!("'{name}' is not a valid name for a secret"));
            }
        }
        if parameter.ends_with(".sign") {
            return Err(format!("'{parameter}' is reserved as the name of a digest file"));
        }
        Ok(Place { resource: resource.to_owned(), parameter: parameter.to_owned() })
    }

    /// The certificates and the key with which the nodes connect to their witness. No id in a CIB begins with a digit.
    pub fn of_witness() -> Place {
        Place { resource: "0-witness".to_owned(), parameter: "credentials".to_owned() }
    }

    /// The key of the remote nodes, in Base64. A member that has no key file writes one.
    pub fn of_remote_key() -> Place {
        Place { resource: "0-remote".to_owned(), parameter: "key".to_owned() }
    }

    /// Whether this is a parameter of a resource, and not one of the cluster's own keys.
    pub fn is_of_resource(&self) -> bool {
        !self.resource.starts_with(|c: char| c.is_ascii_digit())
    }

    /// The id of the primitive.
    pub fn resource(&self) -> &str {
        &self.resource
    }

    pub fn parameter(&self) -> &str {
        &self.parameter
    }

    /// Returns the path of the file with the [`Versions`] under the secrets directory.
    pub fn versions_file(&self, directory: &Path) -> PathBuf {
        directory.join(&self.resource).join(format!(".{}.versions", self.parameter))
    }

    /// Returns the paths of the value file and the digest file under the secrets directory.
    pub fn files(&self, directory: &Path) -> (PathBuf, PathBuf) {
        let directory = directory.join(&self.resource);
        (directory.join(&self.parameter), directory.join(format!("{}.sign", self.parameter)))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Place::of_witness() {
            f.write_str("the credentials for the witness")
        } else if *self == Place::of_remote_key() {
            f.write_str("the key of the remote nodes")
        } else {
            write!(f, "parameter {} of {}", self.parameter, self.resource)
        }
    }
}

/// An update or deletion of a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub place: Place,
    /// The new value; `None` deletes it.
    pub value: Option<Secret>,
}

impl Change {
    /// Revalidates the constructors' invariants, because the change may come from a peer.
    ///
    /// # Errors
    /// If the name or the value is invalid.
    pub fn check(&self) -> Result<(), String> {
        Place::new(&self.place.resource, &self.place.parameter)?;
        self.value.as_ref().map_or(Ok(()), |v| Secret::new(v.expose()).map(|_| ()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_secret_opens_and_tampered_secret_is_rejected() {
        let secret = Secret::new("pa ss=wörd").unwrap();
        assert_eq!(
            Secret::open("pa ss=wörd\n", &format!("{}\n", secret.sign()), &Versions::default()),
            Ok(secret)
        );
        let other = Secret::new("other").unwrap();
        let error = Secret::open("value\n", &other.sign(), &Versions::default()).unwrap_err();
        assert!(error.contains("digest") && !error.contains("value"), "{error}");
    }

    #[test]
    fn rejects_values_that_agents_cannot_read() {
        for value in ["", "a\n", "a\n\x1b", "a ", "lrm://", "a\0", &"x".repeat(VALUE_MAX + 1)] {
            assert!(Secret::new(value).is_err(), "{value:?}");
        }
    }

    #[test]
    fn secret_path_stays_inside_the_directory() {
        for (resource, parameter) in
            [("..", "p"), ("", "p"), ("a/b", "p"), ("r", ".."), ("r", "a/b"), ("r", "p.sign")]
        {
            assert!(Place::new(resource, parameter).is_err(), "{resource} {parameter}");
        }
        let (value, sign) = Place::new("r:2", "p").unwrap().files(Path::new("/s"));
        assert_eq!((value, sign), ("/s/r/p".into(), "/s/r/p.sign".into()));
    }

    #[test]
    fn secret_is_redacted_when_formatted() {
        assert_eq!(format!("{:?}", Secret::new("open sesame").unwrap()), "Secret(11 bytes)");
    }
}
