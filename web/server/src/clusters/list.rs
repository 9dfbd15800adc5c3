//! The list of other clusters, a file such as
//!
//! ```text
//! [berlin]
//! url = https://berlin-a:7630
//! url = https://berlin-b:7630
//! token_file = /etc/systole-web/berlin.token
//! ca_file = /etc/systole-web/berlin.crt
//! ```

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use axum::http::Uri;

use crate::requests::is_loopback_uri;

/// Maximum number of clusters; each uses a thread.
const CLUSTERS_MAX: usize = 32;
/// Maximum servers per cluster.
const SERVERS_MAX: usize = 8;

const SETTINGS: [&str; 3] = ["url", "token_file", "ca_file"];

/// Connection settings for a cluster.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) name: String,
    /// Server URLs, such as `https://berlin-a:7630`.
    pub(super) urls: Vec<String>,
    /// The file with the API token.
    pub(super) token_file: PathBuf,
    /// The CA file; optional only for servers on this host.
    pub(super) ca_file: Option<PathBuf>,
}

/// A cluster's name with its settings.
type Section<'a> = (&'a str, Vec<(&'a str, &'a str)>);

/// Parses a cluster list.
///
/// # Errors
/// If a setting is invalid or missing.
pub(super) fn parse(text: &str) -> anyhow::Result<Vec<Entry>> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    for (line, text) in (1..).zip(text.lines().map(str::trim)) {
        if text.is_empty() || text.starts_with('#') {
            continue;
        }
        if let Some(name) = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            let name = name.trim();
            let is_new = !name.is_empty() && sections.iter().all(|(known, _)| *known != name);
            ensure!(is_new, "line {line}: each cluster needs a unique, non-empty name");
            sections.push((name, Vec::new()));
            continue;
        }
        let setting = text.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
        let setting = setting.filter(|(name, value)| SETTINGS.contains(name) && !value.is_empty());
        let setting = setting.with_context(|| {
            format!(
                "line {line}: invalid line '{text}': expected a cluster name in brackets or a value for {}",
                SETTINGS.join(", ")
            )
        })?;
        let section = sections.last_mut();
        let (_, settings) =
            section.with_context(|| format!("line {line}: settings must follow a cluster name"))?;
        settings.push(setting);
    }
    ensure!(sections.len() <= CLUSTERS_MAX, "the file lists more than {CLUSTERS_MAX} clusters");
    let entry = |(name, settings): Section<'_>| {
        Entry::new(name, &settings).with_context(|| format!("cluster {name}"))
    };
    sections.into_iter().map(entry).collect()
}

impl Entry {
    fn new(name: &str, settings: &[(&str, &str)]) -> anyhow::Result<Entry> {
        let all = |name: &str| {
            let found = settings.iter().filter(|(known, _)| *known == name);
            found.map(|(_, value)| *value).collect::<Vec<&str>>()
        };
        let file = |name: &str| match all(name)[..] {
            [] => Ok(None),
            [path] => Ok(Some(PathBuf::from(path))),
            _ => bail!("{name} is set more than once"),
        };
        let urls = all("url").into_iter().map(server).collect::<anyhow::Result<Vec<String>>>()?;
        ensure!(
            !urls.is_empty(),
            "url is missing: specify the address of one of the cluster's web servers"
        );
        ensure!(urls.len() <= SERVERS_MAX, "more than {SERVERS_MAX} servers are listed");
        let token_file = file("token_file")?.context(
            "token_file is missing: specify a file with a token from 'systole web token create' on that \
             cluster",
        )?;
        let ca_file = file("ca_file")?;
        ensure!(
            ca_file.is_some() || urls.iter().all(|url| url.starts_with("http:")),
            "ca_file is missing: specify a file with the certificates of the cluster's web servers or \
             their CA"
        );
        Ok(Entry { name: name.to_owned(), urls, token_file, ca_file })
    }
}

/// Validates the URL of a server that will receive a token, and strips a trailing slash.
fn server(text: &str) -> anyhow::Result<String> {
    let uri: Uri = text.parse().with_context(|| format!("'{text}' is not a URL"))?;
    let authority = uri.authority().map(|authority| authority.as_str()).unwrap_or_default();
    let scheme = uri.scheme_str().unwrap_or_default();
    ensure!(
        scheme != "http" || is_loopback_uri(&uri),
        "{text} would send the token in plain text over the network: use https"
    );
    ensure!(
        ["http", "https"].contains(&scheme)
            && uri.host().is_some_and(|host| !host.is_empty())
            && !authority.contains('@')
            && uri.path() == "/"
            && uri.query().is_none(),
        "'{text}' does not have the form https://HOST:PORT"
    );
    Ok(format!("{scheme}://{authority}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_names_clusters_with_their_servers() {
        let all = parse(
            "# Both halls\n[berlin]\nurl = https://a:7630/\nurl=https://[fd00::1]:7630\n\
             token_file = /t\nca_file = /c\n\n[here]\nurl = http://127.0.0.1:7630\ntoken_file = /u\n",
        );
        let entry = |name: &str, urls: &[&str], token: &str, ca: Option<&str>| Entry {
            name: name.to_owned(),
            urls: urls.iter().map(|url| (*url).to_owned()).collect(),
            token_file: token.into(),
            ca_file: ca.map(PathBuf::from),
        };
        let berlin =
            entry("berlin", &["https://a:7630", "https://[fd00::1]:7630"], "/t", Some("/c"));
        let here = entry("here", &["http://127.0.0.1:7630"], "/u", None);
        assert_eq!(all.unwrap(), [berlin, here]);
        assert_eq!(parse("").unwrap(), []);
    }

    #[test]
    fn errors_include_location() {
        let files = "token_file = /t\nca_file = /c";
        for (text, expected) in [
            ("url = https://a".to_owned(), "line 1: settings must follow a cluster name"),
            ("[a]\n[a]".to_owned(), "line 2: each cluster needs a unique, non-empty name"),
            ("[a]\n\nulr = https://a".to_owned(), "line 3: invalid line 'ulr = https://a'"),
            ("[a]\ntoken_file =".to_owned(), "line 2"),
            (format!("[a]\n{files}"), "cluster a: url is missing"),
            ("[a]\nurl = https://a".to_owned(), "cluster a: token_file is missing"),
            ("[a]\nurl = https://a\ntoken_file = /t".to_owned(), "cluster a: ca_file is missing"),
            (format!("[a]\nurl = https://a\n{files}\n{files}"), "token_file is set more than once"),
            (format!("[a]\nurl = http://a\n{files}"), "in plain text"),
            (format!("[a]\nurl = https://me:secret@a\n{files}"), "the form https://HOST:PORT"),
            (format!("[a]\nurl = https://a/api\n{files}"), "the form https://HOST:PORT"),
            (format!("[a]\nurl = a:7630\n{files}"), "the form https://HOST:PORT"),
        ] {
            let said = format!("{:#}", parse(&text).unwrap_err());
            assert!(said.contains(expected), "{text}: {said}");
        }
    }
}
