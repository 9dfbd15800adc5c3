//! Identifies secret parameters by name.

use std::sync::LazyLock;

use regex::{Regex, RegexBuilder};

/// Case-insensitive regular expression for the names of secret parameters. It includes the SNMP community,
/// which grants control of a power switch, and unconfirmed changes and rolling updates, which may contain any
/// secret.
pub const SECRET_NAMES: &str = "passw|pswd|secret|token|credential|(?:private|access|api).?key|community|\
     passphrase|_(?:pass|pwd)$|unconfirmed-change|update-definitions";

/// The placeholder shown instead of a secret value.
pub const HIDDEN: &str = "****";

/// Whether a parameter with this name has a secret value, which must not be shown or logged.
pub fn is_secret_name(name: &str) -> bool {
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = RegexBuilder::new(SECRET_NAMES).case_insensitive(true).build();
        pattern.expect("the pattern is constant and valid")
    });
    PATTERN.is_match(name)
}

#[cfg(test)]
mod tests {
    use super::*;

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
