//! The generated `pg_hba.conf` and `pg_ident.conf`: the user's rules, and what replication and the agent need.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use database_replication::list;

use crate::config::{Config, Outside};
use crate::installation::Installation;
use crate::settings::{AUTO_FILE, HEADER, ROLE};
use crate::untrusted;

const OWN_MAP: &str = "systole";

/// The sources of the rules.
#[derive(Clone, Debug, Default)]
pub(super) struct Logins {
    /// The value of the parameter `hba` that is in use.
    pub(super) own: String,
    hba_file: PathBuf,
    ident_file: PathBuf,
    /// The role with which the members of a follower exchange WAL.
    follow_user: Option<String>,
}

/// How the user's rules treat the agent, which connects through the socket as the server's user.
#[derive(Debug, PartialEq, Eq)]
enum Admission {
    Admitted,
    /// By peer authentication, if this map has a line for it.
    ByMap(String),
    /// They may demand a password.
    Doubtful,
}

impl Logins {
    /// Finds the files that the base configuration uses.
    pub(super) fn locate(config: &Config, installation: &Installation, own: String) -> Logins {
        let base = config.base_file();
        let automatic = config.place.data.join(AUTO_FILE);
        let texts = [&base, &automatic].map(|file| untrusted::read_text(file).unwrap_or_default());
        let text = texts.join("\n").to_ascii_lowercase();

        let locate = |setting: &str, name: &str| {
            let may_set = |line: &str| line.starts_with(setting) || line.starts_with("include");
            if text.lines().map(str::trim_start).any(may_set)
                && let Ok(path) = installation.setting(&config.place.data, &base, setting)
                && Path::new(&path).exists()
            {
                return PathBuf::from(path);
            }

            let beside = base.with_file_name(name);
            if beside.exists() { beside } else { config.place.data.join(name) }
        };

        let settings = list::settings(&config.settings).unwrap_or_default();
        let ident_file = match settings.into_iter().rfind(|(name, _)| name == "ident_file") {
            Some((_, path)) => PathBuf::from(path),
            None => locate("ident_file", "pg_ident.conf"),
        };
        let follow_user = config.outside.as_ref().and_then(Outside::user).map(str::to_owned);
        Logins { own, hba_file: locate("hba_file", "pg_hba.conf"), ident_file, follow_user }
    }

    /// The user's files.
    pub(super) fn sources(&self) -> [PathBuf; 2] {
        [self.hba_file.clone(), self.ident_file.clone()]
    }

    fn rules(&self) -> String {
        format!("{}\n{}", list::split(&self.own).join("\n"), read_anchored(&self.hba_file))
    }

    /// Whether the agent needs a rule of its own, ahead of the user's.
    pub(super) fn overrides_local_logins(&self, user: &str) -> bool {
        admission(&self.rules(), user) == Admission::Doubtful
    }

    /// The first rule of the user's file that asks for no password, and would admit further hosts if a server with this
    /// `listen_addresses` listened on all addresses.
    pub(super) fn trust_beyond(&self, listen_addresses: &str) -> Option<String> {
        let rules = read_anchored(&self.hba_file);
        rules.lines().find(|rule| trusts_beyond(rule, listen_addresses)).map(str::to_owned)
    }

    pub(super) fn hba_file(&self) -> &Path {
        &self.hba_file
    }

    /// The contents of `pg_hba.conf` and `pg_ident.conf`.
    pub(super) fn files(&self, user: &str) -> (String, String) {
        let rules = self.rules();
        let mut hba = HEADER.to_owned();
        let mut ident = HEADER.to_owned();

        match admission(&rules, user) {
            Admission::Admitted => {}
            Admission::ByMap(map) => ident += &format!("{map} \"{user}\" \"{user}\"\n"),
            Admission::Doubtful => {
                // Root's jobs, which this rule takes from a later one, keep their access.
                hba += &format!("local all \"{user}\" peer map={OWN_MAP}\n");
                ident += &format!("{OWN_MAP} \"{user}\" \"{user}\"\n{OWN_MAP} root \"{user}\"\n");
            }
        }

        hba += &format!(
            "hostssl replication,postgres {ROLE} all scram-sha-256\nhost replication,all {ROLE} all reject\n"
        );
        hba += &rules;
        if let Some(name) = &self.follow_user {
            hba += &format!("hostssl replication \"{name}\" samenet scram-sha-256\n");
        }
        (hba, ident + &read_anchored(&self.ident_file))
    }
}

/// The first rule that may apply to the user decides.
fn admission(rules: &str, user: &str) -> Admission {
    for line in rules.lines() {
        let words: Vec<&str> =
            line.split('#').next().unwrap_or_default().split_whitespace().collect();
        let (databases, users, method, options) = match words[..] {
            ["local", databases, users, method, ref options @ ..] => {
                (databases, users, method, options)
            }
            [first, ..] if first.starts_with("include") || first == "local" => break,
            _ => continue,
        };

        // Files, groups and patterns are not evaluated.
        let is_named = users.split(',').any(|name| name == "all" || name == user);
        let is_opaque = users.contains(['@', '+', '/', '"']) || users.ends_with(',');
        if databases == "replication" || (!is_named && !is_opaque && !databases.ends_with(',')) {
            continue;
        }
        if databases != "all" || !is_named {
            break;
        }

        return match (method, options) {
            ("trust" | "peer" | "ident", []) => Admission::Admitted,
            ("peer" | "ident", [option]) => match option.strip_prefix("map=") {
                Some(map) => Admission::ByMap(map.to_owned()),
                None => Admission::Doubtful,
            },
            _ => Admission::Doubtful,
        };
    }
    Admission::Doubtful
}

fn trusts_beyond(rule: &str, listen_addresses: &str) -> bool {
    let words = Vec::from_iter(rule.split('#').next().unwrap_or_default().split_whitespace());
    let (kind, source) = match words[..] {
        [kind, .., address, mask, "trust"] if mask.parse::<IpAddr>().is_ok() => (kind, address),
        [kind, .., source, "trust"] => (kind, source),
        _ => return false,
    };
    let network = source.split('/').next().unwrap_or_default();
    if !kind.starts_with("host") || network == "samehost" || is_loopback(network) {
        return false;
    }

    // A rule for one network was meant for a server that already listens outside the host. One for any network was not.
    let mut listened = listen_addresses.split(',').map(str::trim).filter(|one| !one.is_empty());
    if matches!(network, "all" | "samenet") || is_wildcard(network) {
        !listened.any(is_wildcard)
    } else {
        listened.all(is_loopback)
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn is_wildcard(host: &str) -> bool {
    host == "*" || host.parse().is_ok_and(|address: IpAddr| address.is_unspecified())
}

fn read_anchored(file: &Path) -> String {
    let text = untrusted::read(file).unwrap_or_default();
    let directory = file.parent().unwrap_or(file).display().to_string();
    String::from_utf8_lossy(&text).lines().map(|line| anchored(line, &directory) + "\n").collect()
}

/// Makes the paths in `@FILE` and `include FILE` absolute, because the line is copied to another directory.
fn anchored(line: &str, directory: &str) -> String {
    let is_include = line.trim_start().starts_with("include");
    let mut result = String::new();
    let mut is_quoted = false;
    let mut is_in_token = false;
    let mut tokens = 0;

    for (at, c) in line.char_indices() {
        if c == '#' && !is_quoted {
            return result + &line[at..];
        }
        let separates = !is_quoted && (c.is_whitespace() || c == ',');
        let begins_token = !separates && !is_in_token;
        is_in_token = !separates;
        tokens += usize::from(begins_token);

        let is_reference = result.ends_with('@') && !is_quoted && begins_after_sign(&line[..at]);
        let begins_path =
            is_in_token && (is_reference || (is_include && begins_token && tokens == 2));
        if c == '"' {
            is_quoted = !is_quoted;
        }

        if !begins_path || line[at..].trim_start_matches('"').starts_with('/') {
            result.push(c);
        } else if c == '"' {
            result += &format!("\"{directory}/");
        } else {
            result += &format!("\"{directory}/\"{c}");
        }
    }
    result
}

/// Whether the text ends with a token that is only `@`.
fn begins_after_sign(text: &str) -> bool {
    let before = text.strip_suffix('@').and_then(|rest| rest.chars().next_back());
    before.is_none_or(|c| c.is_whitespace() || c == ',')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agent_adds_a_rule_only_if_it_needs_one() {
        for (rules, expected) in [
            ("# c\nhost all all all md5\nlocal all all peer", Admission::Admitted),
            (
                "local replication all md5\nlocal all app md5\nlocal all pg trust",
                Admission::Admitted,
            ),
            ("local all pg peer map=admins", Admission::ByMap("admins".to_owned())),
            ("local all all scram-sha-256\nlocal all pg peer", Admission::Doubtful),
            ("local all +admins md5\nlocal all all peer", Admission::Doubtful),
            ("local app all reject\nlocal all all peer", Admission::Doubtful),
            ("include more.conf\nlocal all all peer", Admission::Doubtful),
            ("", Admission::Doubtful),
        ] {
            assert_eq!(admission(rules, "pg"), expected, "{rules}");
        }
    }

    #[test]
    fn a_rule_without_a_password_must_not_reach_further_hosts() {
        for (rule, listened, expected) in [
            ("host all all 10.0.0.0/24 trust", "localhost", true),
            ("hostssl all all 10.0.0.0 255.0.0.0 trust # old", "", true),
            ("host all all 0.0.0.0/0 trust", "localhost, 10.0.0.1", true),
            ("host all all 10.0.0.0/24 trust", "localhost, 10.0.0.1", false),
            ("host all all all trust", "0.0.0.0", false),
            ("host all all 127.0.0.1 255.255.255.255 trust", "localhost", false),
            ("host all all ::1/128 trust", "localhost", false),
            ("host all all all md5", "localhost", false),
            ("local all all trust", "localhost", false),
            ("#host all all all trust", "localhost", false),
        ] {
            assert_eq!(trusts_beyond(rule, listened), expected, "{rule} with {listened}");
        }
    }

    #[test]
    fn relative_references_keep_their_directory() {
        for (line, expected) in [
            ("host all @users,@/abs ::1/128 trust", "host all @\"/d/\"users,@/abs ::1/128 trust"),
            ("local @\"a b\" me@realm peer # @x", "local @\"/d/a b\" me@realm peer # @x"),
            (
                "host all all all ldap ldapbinddn=\"a @b\"",
                "host all all all ldap ldapbinddn=\"a @b\"",
            ),
            ("include_dir conf.d", "include_dir \"/d/\"conf.d"),
            ("include \"/etc/x\"", "include \"/etc/x\""),
        ] {
            assert_eq!(anchored(line, "/d"), expected);
        }
    }
}
