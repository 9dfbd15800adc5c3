//! The redaction rules of all outputs: logs, exit reasons, history, support bundles, the console and the API.
//!
//! A secret is recognized by the name of its parameter ([`is_secret_name`]), by the text around it
//! (`embedded`), or because its value is known ([`without_values`]).

mod embedded;

use std::ops::Range;

use cib_xml::Doc;

use self::embedded::Syntax;
use crate::{HIDDEN, is_secret_name};

/// What replaces a secret in the output of a program.
const MASK: &str = "***";

/// Decides whether a name denotes a secret. This is [`is_secret_name`], unless the user has added names.
pub type Names<'a> = &'a dyn Fn(&str) -> bool;

/// The value of a parameter or attribute as it may be shown.
pub fn value(name: &str, value: &str) -> String {
    value_with(&is_secret_name, name, value)
}

fn value_with(names: Names<'_>, name: &str, value: &str) -> String {
    if names(name) {
        return HIDDEN.to_owned();
    }
    replaced(value, embedded::find(value, names, Syntax::Value), HIDDEN)
}

/// As [`value`], for a word that may have the form `NAME=VALUE`.
pub fn word(word: &str) -> String {
    match word.split_once('=') {
        Some((name, text)) if !name.contains("://") => format!("{name}={}", value(name, text)),
        _ => value("", word),
    }
}

/// Whether a value was copied from redacted output, so that storing it would destroy a secret.
pub fn has_placeholder(name: &str, value: &str) -> bool {
    if !value.contains(HIDDEN) {
        return false;
    }
    if is_secret_name(name) {
        return value == HIDDEN;
    }
    let secrets = embedded::find(value, &is_secret_name, Syntax::Value);
    secrets.into_iter().any(|secret| value[secret].contains(HIDDEN))
}

/// Redacts a CIB. Working on the tree keeps the XML well-formed. Comments are dropped if they have a secret.
pub fn document(doc: &mut Doc, names: Names<'_>) {
    let mut changes = Vec::new();
    let mut comments = Vec::new();
    for element in doc.root().descendants() {
        for (attribute, text) in element.attrs() {
            let name = match attribute {
                "value" => element.attr("name").unwrap_or_default(),
                _ => attribute,
            };
            let shown = value_with(names, name, text);
            // Lists and digests of secret parameters reveal nothing.
            if shown != text && !attribute.starts_with("op-") {
                changes.push((element.id(), attribute.to_owned(), shown));
            }
        }
        for child in element.all_children().filter(|child| !child.is_element()) {
            if names(child.text()) || value_with(names, "", child.text()) != child.text() {
                comments.push(child.id());
            }
        }
    }

    for (element, attribute, shown) in changes {
        doc.set_attr(element, &attribute, &shown);
    }
    for comment in comments {
        doc.detach(comment);
    }
}

/// The secrets in a parameter, in the forms in which a program might print them.
pub fn secrets_in(name: &str, value: &str) -> Vec<String> {
    let mut found = Vec::new();
    if is_secret_name(name) {
        found.push(value.to_owned());
    }

    for range in embedded::find(value, &is_secret_name, Syntax::Value) {
        let written = &value[range];
        let unquoted = written.trim_matches(['"', '\'']);
        found.push(unquoted.to_owned());
        found.push(unquoted.replace("''", "'").replace('\\', ""));
        // What follows a separator may be a command or another setting, as in `'PASSWORD=a b'`.
        found.extend(unquoted.split([' ', ';', '&', '\'', '"']).next().map(str::to_owned));
    }

    found.retain(|secret| !is_common(secret));
    found.dedup();
    found
}

/// Whether this value is so common that masking it would only garble the text: a flag, a port, a number of
/// seconds.
fn is_common(value: &str) -> bool {
    let is_word = ["true", "false", "none"].iter().any(|word| value.eq_ignore_ascii_case(word));
    let is_number = value.len() < 6 && value.bytes().all(|b| b.is_ascii_digit());
    value.len() < 4 || is_word || is_number
}

/// Masks these values, and each of their lines: logs put a prefix before every line.
pub fn without_values(secrets: &[String], text: &str) -> String {
    replaced(text, occurrences(secrets, text), MASK)
}

/// Redacts the output of an agent or a service that was given these secrets.
pub fn output(secrets: &[String], text: &str) -> String {
    let mut ranges = occurrences(secrets, text);
    ranges.extend(embedded::find(text, &is_secret_name, Syntax::Message));
    replaced(text, ranges, MASK)
}

/// Redacts a text file that leaves the cluster.
pub fn file(secrets: &[String], names: Names<'_>, text: &str) -> String {
    let mut ranges = occurrences(secrets, text);
    ranges.extend(embedded::find(text, names, Syntax::File));
    replaced(text, ranges, HIDDEN)
}

fn occurrences(secrets: &[String], text: &str) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    for secret in secrets {
        let whole = secret.trim();
        let lines = whole.lines().map(str::trim).filter(|line| *line != whole && !is_common(line));
        for part in lines.chain([whole]).filter(|part| !part.is_empty()) {
            ranges.extend(text.match_indices(part).map(|(start, _)| start..start + part.len()));
        }
    }
    ranges
}

/// Replaces all ranges at once, so that nothing remains of secrets that overlap.
fn replaced(text: &str, mut ranges: Vec<Range<usize>>, placeholder: &str) -> String {
    ranges.sort_by_key(|range| range.start);

    let mut result = String::new();
    let mut done = 0;
    for range in ranges {
        if range.start >= done {
            result.push_str(&text[done..range.start]);
            result.push_str(placeholder);
        }
        done = done.max(range.end);
    }
    result + &text[done..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_name_with_a_port_and_a_digest_has_no_password() {
        assert_eq!(value("", "docker://hub:5000/web@sha256:d1"), "docker://hub:5000/web@sha256:d1");
        assert_eq!(
            value("", "docker://ann:sesame@hub/web@sha256:d1"),
            "docker://ann:****@sha256:d1"
        );
    }

    #[test]
    fn embedded_secrets_are_hidden_and_cannot_be_sent_back() {
        for (text, expected) in [
            ("-e ADMIN_PASSWORD=sesame -p 80", "-e ADMIN_PASSWORD=**** -p 80"),
            ("-e 'DB_PASS=sesame seed' -p 80", "-e 'DB_PASS=****' -p 80"),
            ("ldap ldapbindpasswd=\"sesame\" x=1", "ldap ldapbindpasswd=**** x=1"),
            ("app.jwt_secret = 'sesame'\nb = 1", "app.jwt_secret = ****\nb = 1"),
            ("a = 'env PGPASSWORD=sesame'\nb = 'c'", "a = 'env PGPASSWORD=****'\nb = 'c'"),
            ("a = 'env TOKEN=''sesame'' cp'", "a = 'env TOKEN=**** cp'"),
            ("a.secret=sesame; b=1", "a.secret=****; b=1"),
            ("serve --password sesame -v", "serve --password **** -v"),
            ("sh -c 'mysqladmin ping -psesame'", "sh -c 'mysqladmin ping -p****'"),
            ("mariadb-admin -u a -p\"sesame\" ping", "mariadb-admin -u a -p**** ping"),
            ("redis-cli -h db -a sesame ping", "redis-cli -h db -a **** ping"),
            ("mongosh -u a -p sesame --quiet", "mongosh -u a -p **** --quiet"),
            ("--opt=o=user=a,pass=sesame,ro", "--opt=o=user=a,pass=****,ro"),
            ("redis://:sesame@db/0", "redis://:****@db/0"),
            ("curl -s -u ann:sesame x", "curl -s -u ann:**** x"),
            ("-H 'Authorization: Bearer sesame'", "-H 'Authorization: Bearer ****'"),
            (r#"{"token":"sesame","a":1}"#, r#"{"token":"****","a":1}"#),
        ] {
            assert_eq!(value("options", text), expected);
            assert!(has_placeholder("options", expected), "{expected}");
            assert!(!has_placeholder("options", text), "{text}");
            assert_eq!(output(&secrets_in("options", text), "got sesame"), "got ***", "{text}");
        }
    }

    #[test]
    fn ordinary_values_are_shown() {
        for text in [
            "-v /srv/secrets:/run/secrets -u 1000:1000",
            "registry:5000/token-service:1.2",
            "--name mysql -p 3306:3306 --port=1",
            "-e PASSWORD_FILE=/run/secrets/a -e TOKEN= -p 80",
            "host all all samenet password\nlocal all all peer",
            "**** é \\",
        ] {
            assert_eq!(value("options", text), text);
            assert!(!has_placeholder("options", text), "{text}");
        }
    }

    #[test]
    fn lines_and_overlaps_of_known_values_are_masked() {
        let secrets = ["{\r\n  first\r\n  second\r\n}\n", "abcd", "cdef"].map(str::to_owned);
        assert_eq!(output(&secrets, "1 first {\n2 second abcdef"), "1 *** {\n2 *** ***");
    }

    #[test]
    fn any_attribute_of_a_document_is_redacted() {
        let mut doc = Doc::parse("<a options='-e TOKEN=x'><!-- password: y --></a>").unwrap();
        document(&mut doc, &is_secret_name);
        assert_eq!(doc.to_compact_xml(), "<a options=\"-e TOKEN=****\"/>");
    }
}
