//! The arguments of `podman run` and `docker run`, as far as the cluster interprets them.

use std::fmt;
use std::ops::Range;

/// An option that [`RunOptions`] has a field for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    Volume,
    Mount,
    Tmpfs,
    Publish,
    Network,
    EnvFile,
    StopTimeout,
    Restart,
    MacAddress,
}

impl Flag {
    fn named(name: &str) -> Option<Flag> {
        Some(match name {
            "-v" | "--volume" => Flag::Volume,
            "--mount" => Flag::Mount,
            "--tmpfs" => Flag::Tmpfs,
            "-p" | "--publish" => Flag::Publish,
            "--net" | "--network" => Flag::Network,
            "--env-file" => Flag::EnvFile,
            "--stop-timeout" => Flag::StopTimeout,
            "--restart" => Flag::Restart,
            "--mac-address" => Flag::MacAddress,
            _ => return None,
        })
    }
}

/// One use of a [`Flag`], for code that rewrites the arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occurrence {
    pub flag: Flag,
    pub value: String,
    /// The positions of `NAME=VALUE`, or of `NAME` and `VALUE`. The last word ends with the value.
    pub words: Range<usize>,
}

impl Occurrence {
    pub fn all(words: &[impl AsRef<str>]) -> Vec<Occurrence> {
        let mut found = Vec::new();
        let mut words = words.iter().map(AsRef::as_ref).enumerate();

        while let Some((first, word)) = words.next() {
            let (name, attached) = match word.split_once('=') {
                Some((name, value)) => (name, Some((first, value))),
                None => (word, None),
            };
            let Some(flag) = Flag::named(name) else { continue };
            let Some((last, value)) = attached.or_else(|| words.next()) else { break };
            found.push(Occurrence { flag, value: value.to_owned(), words: first..last + 1 });
        }
        found
    }

    /// Gives the option another value in the arguments in which it was found.
    pub fn set(&self, words: &mut [String], value: &str) {
        let word = &mut words[self.words.end - 1];
        word.replace_range(word.len() - self.value.len().., value);
    }
}

/// Something that is mounted in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    /// A path on the host, or the name of a volume of the runtime. Empty for an anonymous volume or a tmpfs.
    pub source: String,
    pub target: String,
    /// Separated by commas.
    pub options: String,
}

impl Mount {
    /// Reads `[SOURCE:]TARGET[:OPTIONS]`, the value of `--volume`.
    pub fn parse(text: &str) -> Mount {
        let Some((source, rest)) = text.split_once(':') else {
            return Mount { target: text.to_owned(), ..Mount::default() };
        };
        let (target, options) = rest.split_once(':').unwrap_or((rest, ""));
        Mount { source: source.to_owned(), target: target.to_owned(), options: options.to_owned() }
    }

    /// Reads the value of `--mount`.
    fn from_fields(text: &str) -> Mount {
        let mut mount = Mount::default();
        for field in text.split(',') {
            match field.split_once('=').unwrap_or((field, "true")) {
                ("source" | "src", source) => source.clone_into(&mut mount.source),
                ("target" | "dst" | "destination", target) => target.clone_into(&mut mount.target),
                ("ro" | "readonly", "true" | "1") => "ro".clone_into(&mut mount.options),
                _ => {}
            }
        }
        mount
    }

    pub fn is_from_host(&self) -> bool {
        self.source.starts_with('/')
    }

    pub fn is_read_only(&self) -> bool {
        self.options.split(',').any(|option| option == "ro")
    }
}

/// The reverse of [`Mount::parse`].
impl fmt::Display for Mount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.source.is_empty() {
            write!(f, "{}:", self.source)?;
        }
        f.write_str(&self.target)?;
        if !self.options.is_empty() {
            write!(f, ":{}", self.options)?;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunOptions {
    pub mounts: Vec<Mount>,
    /// Each as `[ADDRESS:]HOST:CONTAINER[/PROTOCOL]`.
    pub ports: Vec<String>,
    pub networks: Vec<String>,
    pub env_files: Vec<String>,
    pub stop_timeout: Option<String>,
    pub restart: Option<String>,
    pub mac_address: Option<String>,
    /// The words that the mounts with a source, and the ports, do not account for.
    pub others: Vec<String>,
}

impl RunOptions {
    /// As in the runtimes, the last of several single values counts.
    pub fn parse(words: &[impl AsRef<str>]) -> RunOptions {
        let mut options = RunOptions::default();
        let mut is_other = vec![true; words.len()];

        for Occurrence { flag, value, words } in Occurrence::all(words) {
            if flag == Flag::Publish || (flag == Flag::Volume && value.contains(':')) {
                is_other[words].fill(false);
            }
            match flag {
                Flag::Volume => options.mounts.push(Mount::parse(&value)),
                Flag::Mount => options.mounts.push(Mount::from_fields(&value)),
                Flag::Tmpfs => {
                    let target = value.split(':').next().unwrap_or_default();
                    options.mounts.push(Mount::parse(target));
                }
                Flag::Publish => options.ports.push(value),
                Flag::Network => options.networks.push(value),
                Flag::EnvFile => options.env_files.push(value),
                Flag::StopTimeout => options.stop_timeout = Some(value),
                Flag::Restart => options.restart = Some(value),
                Flag::MacAddress => options.mac_address = Some(value),
            }
        }

        let others = words.iter().zip(is_other).filter(|(_, is_other)| *is_other);
        options.others = others.map(|(word, _)| word.as_ref().to_owned()).collect();
        options
    }

    /// The paths on the host that are mounted or read.
    pub fn host_paths(&self) -> impl Iterator<Item = &str> {
        let sources = self.mounts.iter().map(|mount| &mount.source);
        sources.chain(&self.env_files).map(String::as_str).filter(|path| path.starts_with('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn every_spelling_of_a_mount_or_port_is_read() {
        let options = RunOptions::parse(&words(
            "-v /a:/x --volume=v:/y:ro,Z -v /anonymous --tmpfs=/t:size=1m -e A=/e:/f -p 1:2 --publish=3:4/udp \
             --mount type=bind,src=/c,dst=/z,readonly --stop-timeout 5 --stop-timeout=7 -v",
        ));

        let mounts = Vec::from_iter(options.mounts.iter().map(Mount::to_string));
        assert_eq!(mounts, ["/a:/x", "v:/y:ro,Z", "/anonymous", "/t", "/c:/z:ro"]);
        assert_eq!(options.ports, ["1:2", "3:4/udp"]);
        assert_eq!(options.stop_timeout.as_deref(), Some("7"));
        assert_eq!(options.others[..5], words("-v /anonymous --tmpfs=/t:size=1m -e A=/e:/f"));
    }

    #[test]
    fn a_value_is_replaced_in_either_form() {
        let mut arguments = words("-v a:/x --volume=b:/y --rm");
        for found in Occurrence::all(&arguments) {
            found.set(&mut arguments, &format!("/srv/{}", found.value));
        }
        assert_eq!(arguments, words("-v /srv/a:/x --volume=/srv/b:/y --rm"));
    }
}
