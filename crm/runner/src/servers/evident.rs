//! Finds the files that a server evidently uses: those in its unit or parameters, those in its usual places, and those
//! that all of these refer to.

use std::collections::{BTreeSet, VecDeque};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cib_model::{known_servers, server_settings};
use crm_servers::Server;
use crm_servers::tree::{Digest, Digests, FILES_MAX};

use super::named::is_transient;
use super::stamps::Stamps;
use crate::systemd::description;

/// Of a larger file, only the size is compared.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Only so much is read in one scan, which leaves room for any configuration.
const TOTAL_BYTES_MAX: u64 = 64 << 20;

/// The host's own files, which many servers refer to, and the places of all its certificates and services.
const COMMON: [&str; 17] = [
    "/etc/default",
    "/etc/hosts",
    "/etc/init.d",
    "/etc/letsencrypt",
    "/etc/localtime",
    "/etc/mailname",
    "/etc/mtab",
    "/etc/pki",
    "/etc/pki/tls",
    "/etc/pki/tls/certs",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/resolv.conf",
    "/etc/ssl",
    "/etc/ssl/certs",
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/sysconfig",
    "/etc/systemd/system",
];
/// Outside `/etc`, a file may as well be data or a log, so its name has to show that it is not.
const OF_CONFIGURATION: [&str; 9] =
    ["cfg", "cnf", "conf", "env", "ini", "properties", "toml", "yaml", "yml"];
const OF_CERTIFICATES: [&str; 6] = ["cer", "crt", "jks", "key", "p12", "pem"];
/// How the extensions begin of what packages and editors leave beside a configuration, and a name server writes there.
const LEFTOVERS: [&str; 7] = ["bak", "dpkg-", "jnl", "orig", "rpm", "save", "ucf-"];
/// Where the site's own programs are. Those of packages change with every update.
const OF_SITE: [&str; 3] = ["/opt", "/srv", "/usr/local"];

/// `None` if systemd does not answer.
pub(super) async fn find(server: &Server) -> Option<(Stamps, Digests)> {
    let mut finder = Finder::new(server);
    if !server.is_ordinary {
        return Some(finder.run());
    }
    let mut words = server.words.clone();

    if server.agent.may_be_unit()
        && let Some(unit) = description::of(&server.agent.name).await.ok()?
    {
        finder.add_all(unit.files);
        words = unit.command;
        words.extend(unit.environment.into_values());
    }

    let named = words.iter().flat_map(|word| paths_in(word));
    let named = Vec::from_iter(named.map(Path::new).filter(|path| is_configuration(path)));
    let by_name = server.names.iter().find_map(|name| known_servers::named(name));
    match by_name.or(known_servers::started_by(&words)) {
        // A further instance with a configuration of its own does not use the distribution's.
        Some(known) if known.is_configured_elsewhere(&words) => {}
        Some(known) => finder.add_all(known.files),
        None => {
            for name in server.names.iter().take(1) {
                finder.add_all([format!("/etc/{name}"), format!("/etc/{name}.conf")]);
            }
        }
    }
    finder.add_all(named);

    let programs = words.first().map(String::as_str).into_iter();
    let programs = programs.chain(cib_model::known_agents::script_of(&words));
    finder.add_all(
        programs.filter(|path| OF_SITE.iter().any(|own| Path::new(path).starts_with(own))),
    );
    Some(finder.run())
}

/// The absolute paths in a text. A pattern stands for its directory.
fn paths_in(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| c.is_whitespace() || "\"',;:=()<>{}".contains(c));
    words.filter(|word| word.starts_with('/') && !word.starts_with("//")).map(|word| {
        match word.find(['*', '?', '[', '$', '%']) {
            Some(at) => word[..at].rsplit_once('/').map_or("", |(directory, _)| directory),
            None => word.trim_end_matches('/'),
        }
    })
}

fn is_configuration(path: &Path) -> bool {
    let extension = path.extension().and_then(|text| text.to_str()).unwrap_or_default();
    path.starts_with("/etc")
        || OF_CERTIFICATES.contains(&extension)
        || (OF_CONFIGURATION.contains(&extension) && !path.starts_with("/var"))
        || path.file_stem().is_some_and(|stem| stem == "config" || stem == "settings")
}

struct Finder<'a> {
    server: &'a Server,
    seen: BTreeSet<PathBuf>,
    unvisited: VecDeque<PathBuf>,
}

impl<'a> Finder<'a> {
    fn new(server: &'a Server) -> Finder<'a> {
        Finder { server, seen: BTreeSet::new(), unvisited: VecDeque::new() }
    }

    fn add_all(&mut self, paths: impl IntoIterator<Item = impl AsRef<Path>>) {
        for path in paths {
            self.add(path.as_ref());
        }
    }

    fn add(&mut self, path: &Path) {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        let is_ignored = is_transient(name)
            || name.is_empty()
            || name.starts_with("50-systole")
            || name.ends_with('~')
            || LEFTOVERS.iter().any(|own| extension.starts_with(own))
            || COMMON.iter().any(|common| path == Path::new(common))
            || server_settings::belongs_to_host(path).is_some()
            || path.starts_with("/tmp")
            || self.server.mounts.iter().any(|mount| path.starts_with(mount));

        if !is_ignored && self.seen.len() < FILES_MAX && self.seen.insert(path.to_owned()) {
            self.unvisited.push_back(path.to_owned());
        }
    }

    fn add_references(&mut self, text: &str) {
        let is_comment = |line: &str| line.starts_with(';') || line.starts_with("//");
        for line in text.lines().filter(|line| !is_comment(line.trim_start())) {
            let setting = line.split('#').next().unwrap_or_default();
            self.add_all(paths_in(setting).filter(|path| is_configuration(Path::new(path))));
        }
    }

    /// Links are followed, because a renewal replaces the target of a certificate's link.
    fn run(mut self) -> (Stamps, Digests) {
        let mut stamps = Stamps::new(true);
        let mut digests = Digests::new();
        let mut bytes_left = TOTAL_BYTES_MAX;
        let mut directories = BTreeSet::new();

        while let Some(path) = self.unvisited.pop_front() {
            let Ok(metadata) = stamps.note(&path) else { continue };
            if metadata.is_dir() && directories.insert((metadata.dev(), metadata.ino())) {
                let entries = std::fs::read_dir(&path).into_iter().flatten().flatten();
                self.add_all(BTreeSet::from_iter(entries.map(|entry| entry.path())));
            }
            if !metadata.is_file() {
                continue;
            }

            let limit = FILE_BYTES_MAX.min(bytes_left);
            let bytes = match metadata.len() <= limit {
                true => common_fs::bounded::read(&path, limit).unwrap_or_default(),
                false => Vec::new(),
            };
            bytes_left -= bytes.len() as u64;
            if let Ok(text) = std::str::from_utf8(&bytes) {
                self.add_references(text);
            }

            if !self.is_copied(&path) {
                let (size, mode) = (metadata.len().to_le_bytes(), metadata.mode().to_le_bytes());
                digests.insert(path.display().to_string(), Digest::of([&size[..], &mode, &bytes]));
            }
        }
        (stamps, digests)
    }

    /// Whether a file is among the named ones. The target of a link there counts by itself, unless it is named too.
    fn is_copied(&mut self, path: &Path) -> bool {
        let roots = &self.server.settings.files;
        let is_named = roots.iter().any(|root| path.starts_with(root));
        if is_named
            && let Ok(target) = path.canonicalize()
            && is_configuration(&target)
            && !target.starts_with("/usr/share")
        {
            self.add(&target);
        }
        is_named
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_references_to_configuration_are_followed() {
        let text = "bind :443 ssl crt /etc/ssl/shop/site.pem\n include \"/etc/shop/conf.d/*.conf\";\n\
                    log /var/log/shop.log --db=/srv/shop/state.json --config=/srv/shop/app.yml \
                    proxy_pass http://backend/a.conf; alias_maps = hash:/etc/aliases";
        let found = paths_in(text).filter(|path| is_configuration(Path::new(path)));
        assert_eq!(
            Vec::from_iter(found),
            ["/etc/ssl/shop/site.pem", "/etc/shop/conf.d", "/srv/shop/app.yml", "/etc/aliases"]
        );
    }
}
