//! Recognizes the secrets of applications. They have more names than the parameters of agents, for which
//! [`redaction`] is made: an agent's `key` is no secret, but `APP_KEY` is.

use cib_model::{is_secret_name, redaction};

/// A word of a name that ends with one of these makes it secret.
const ENDINGS: [&str; 7] = ["key", "keys", "pass", "pepper", "pwd", "salt", "salts"];
/// These do so only as the last word, which excludes `AUTH_MODE`.
const LAST_WORDS: [&str; 9] =
    ["auth", "cookie", "dsn", "hash", "license", "pin", "pw", "seed", "signature"];
/// The last words of names that only describe a secret.
const DESCRIPTIVE: [&str; 5] = ["dir", "file", "path", "prefix", "stdin"];
/// The beginnings of the password hashes in an `htpasswd` entry, which a label may have under any name.
const HASHES: [&str; 5] = [":$apr1$", ":$2a$", ":$2b$", ":$2y$", ":{SHA}"];

/// A shorter value may be an ordinary word, so it is masked only where its name is.
const DISTINCT_MIN: usize = 8;
/// As long as 128 bits in Base64.
const RANDOM_MIN: usize = 22;

fn last_word(name: &str) -> String {
    let mut words = name.rsplit(|c: char| !c.is_ascii_alphabetic());
    words.find(|word| !word.is_empty()).unwrap_or_default().to_lowercase()
}

/// Whether a value is secret by one of these further names. The path of a key is not.
pub(super) fn is_secret(name: &str, value: &str) -> bool {
    let unescaped = value.replace("$$", "$");
    if HASHES.iter().any(|beginning| unescaped.contains(beginning)) {
        return true;
    }

    // The other parts of a label's name are chosen by its user, as in `traefik.http.routers.passkey.rule`.
    let lower = name.rsplit('.').next().unwrap_or_default().to_lowercase();
    let mut words =
        lower.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| *word != "bypass");
    let last = last_word(name);
    let is_named = words.any(|word| ENDINGS.iter().any(|ending| word.ends_with(ending)))
        || LAST_WORDS.contains(&last.as_str());

    let is_path = value.starts_with(['/', '.']) && !looks_random(value);
    let is_flag = matches!(value, "" | "none") || cib_model::parse_bool(value).is_some();
    is_named && !DESCRIPTIVE.contains(&last.as_str()) && !is_path && !is_flag
}

/// Whether a value looks generated, whatever its name is.
pub(super) fn looks_random(value: &str) -> bool {
    let mut runs = value.split(|c: char| !c.is_ascii_alphanumeric() && c != '+');
    let has_long_run = runs.any(|run| {
        run.len() >= RANDOM_MIN
            && run.contains(|c: char| c.is_ascii_digit())
            && run.contains(|c: char| c.is_ascii_alphabetic())
    });
    // Base64 has slashes anywhere.
    has_long_run || (value.len() >= RANDOM_MIN && value.ends_with('='))
}

/// Whether a word is the secret value of the word before it.
pub(super) fn is_secret_option(before: &str, word: &str) -> bool {
    let is_option = before.starts_with('-') && !before.contains(['=', ' ']);
    if !is_option || word.is_empty() || word.starts_with("--") {
        return false;
    }
    let is_descriptive = DESCRIPTIVE.contains(&last_word(before).as_str());
    is_secret(before, word) || (is_secret_name(before) && !is_descriptive)
}

/// The secrets in a variable that are to be masked wherever else they appear.
pub(crate) fn in_variable(name: &str, value: &str) -> Vec<String> {
    let mut found = redaction::secrets_in(name, value);
    if is_secret(name, value) && value.len() >= DISTINCT_MIN {
        found.push(value.to_owned());
    }
    found
}

/// The secrets in a command line.
pub(super) fn in_arguments(line: &str) -> Vec<String> {
    let mut found = redaction::secrets_in("", line);
    let mut before = "";
    for word in line.split_whitespace() {
        let value = match word.split_once('=') {
            _ if is_secret_option(before, word) => word,
            Some((name, value)) if is_secret(name, value) => value,
            _ => "",
        };
        found.extend(redaction::secrets_in("secret", value.trim_matches(['"', '\''])));
        before = word;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_judged_by_its_last_part_and_by_hashes() {
        assert!(!is_secret("traefik.http.routers.passkey.rule", "Host(`a`)"));
        assert!(is_secret("backup.encryption-key", "sesame"));
        assert!(is_secret("traefik.http.middlewares.a.basicauth.users", "u:$$apr1$$x$$y"));
        assert!(!is_secret("--key-prefix", "app") && !is_secret("--auth", "none"));
    }
}
