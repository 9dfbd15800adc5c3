//! Identifies secret parameters by name.

use std::sync::LazyLock;

use cib_xml::Node;
use regex::{Regex, RegexBuilder};

/// Case-insensitive regular expression for the names of secret parameters. It includes the SNMP community,
/// which grants control of a power switch, and unconfirmed changes and rolling updates, which may contain any
/// secret.
pub const SECRET_NAMES: &str = "passw|pswd|secret|token|credential|(?:private|access|api).?key|community|\
     passphrase|_(?:pass|pwd)$|unconfirmed-change|update-definitions";

/// The placeholder shown instead of a secret value.
pub const HIDDEN: &str = "****";

/// The value of a parameter in the CIB whose real value is in the secret store.
pub const STORED: &str = "lrm://";

/// A parameter that counts how often our commands have replaced a stored password of its resource. The CIB would not
/// change otherwise, so no service would be restarted, and no fence device tested again. The prefix keeps it from fence
/// agents.
pub const STORED_REVISION: &str = "pcmk_stored_revision";

/// Whether a parameter with this name has a secret value, which must not be shown or logged.
pub fn is_secret_name(name: &str) -> bool {
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = RegexBuilder::new(SECRET_NAMES).case_insensitive(true).build();
        pattern.expect("the pattern is constant and valid")
    });
    PATTERN.is_match(name)
}

/// Whether a parameter holds a secret itself, and does not only describe one, as `password_script` does.
pub fn is_password_name(name: &str) -> bool {
    const DESCRIBING: [&str; 9] =
        ["script", "file", "path", "dir", "url", "name", "type", "timeout", "id"];

    if name.starts_with(crate::container::SECRET_PREFIX) && name != "secret_file" {
        return true;
    }
    let last_word = name.rsplit(['_', '-']).next().unwrap_or(name).to_ascii_lowercase();
    let describes = DESCRIBING.contains(&last_word.as_str()) || last_word.ends_with("file");
    !describes && is_secret_name(name)
}

/// Whether our commands store the passwords of this element outside the CIB. The secret store knows only primitives,
/// and workloads manage the secrets of their own agents.
pub fn has_stored_passwords(element: Node<'_>) -> bool {
    let is_of_workload = element.attr("provider") == Some("systole")
        && matches!(element.attr("type"), Some("postgresql" | "volume"));
    element.name() == "primitive" && !is_of_workload
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_that_describes_a_password_is_none() {
        for name in ["passwd", "snmp_priv_passwd", "community", "secret_key", "secret_DB_NAME"] {
            assert!(is_password_name(name), "{name}");
        }
        for name in ["password_script", "token_file", "secret_file", "passwdfile", "username"] {
            assert!(!is_password_name(name), "{name}");
        }
    }

    #[test]
    fn recognizes_secret_parameter_names() {
        for name in ["passwd", "Password", "login_pswd", "api-token", "private_key", "privatekey"] {
            assert!(is_secret_name(name), "{name}");
        }
        // Fence device parameters.
        for name in ["community", "apikey", "access_key"] {
            assert!(is_secret_name(name), "{name}");
        }
        assert!(is_secret_name("unconfirmed-change-back") && !is_secret_name("unconfirmed-until"));
        for name in ["ip", "user", "key", "pass_through"] {
            assert!(!is_secret_name(name), "{name}");
        }
    }
}
