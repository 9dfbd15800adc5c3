//! Finds the resource and fence agents that are installed on this machine.
//!
//! Each class has its own place: OCF agents are below `OCF_ROOT` or built into the binary, `lsb` agents are init
//! scripts, and `systemd` agents are unit files. A `service` is either of the last two.

mod run;
mod synthetic;

use std::path::{Path, PathBuf};

use common_text::command;
use crm_executor::environment::{NATIVE_PROVIDER, OCF_ROOT};
use crm_service::Remedy;

pub use self::run::{NoMetadata, built_in};
use crate::devices;

/// Directory of init scripts.
const INIT: &str = "/etc/init.d";

/// A qualified agent name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Agent {
    /// `ocf`, `systemd`, `stonith`, `lsb` or `service`.
    pub class: String,
    /// The provider, for `ocf`.
    pub provider: Option<String>,
    pub name: String,
}

impl std::fmt::Display for Agent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.provider {
            Some(provider) => write!(f, "{}:{provider}:{}", self.class, self.name),
            None => write!(f, "{}:{}", self.class, self.name),
        }
    }
}

/// Names of the built-in OCF agents.
fn native() -> impl Iterator<Item = String> {
    resource_agents_agents::names().map(str::to_owned)
}

/// The names in a directory, without hidden ones; empty if the directory cannot be read.
fn file_names_in(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| !name.starts_with('.')).collect()
}

fn sorted_unique(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names.dedup();
    names
}

/// Providers of OCF agents.
pub fn providers() -> Vec<String> {
    let mut names = file_names_in(&Path::new(OCF_ROOT).join("resource.d"));
    names.extend([NATIVE_PROVIDER, "pacemaker"].map(str::to_owned));
    sorted_unique(names)
}

/// Names of the OCF agents of a provider.
pub fn ocf(provider: &str) -> Vec<String> {
    let mut names = Vec::new();
    if is_plain(provider) {
        names = file_names_in(&Path::new(OCF_ROOT).join("resource.d").join(provider));
    }

    // The built-in agents need no file.
    if provider == NATIVE_PROVIDER {
        names.extend(native());
    }
    if provider == "pacemaker" {
        names.push("remote".to_owned());
    }
    sorted_unique(names)
}

/// Names of the agents of a class other than `ocf`.
pub fn other(class: &str) -> Vec<String> {
    let names = match class {
        "lsb" => file_names_in(Path::new(INIT)),
        "stonith" => devices::installed(),
        "systemd" => crm_host::UNIT_DIRECTORIES
            .iter()
            .flat_map(|dir| file_names_in(&Path::new("/").join(dir)))
            .filter_map(|name| name.strip_suffix(".service").map(str::to_owned))
            .collect(),
        "service" => [other("lsb"), other("systemd")].concat(),
        _ => Vec::new(),
    };
    sorted_unique(names)
}

/// All agents except those of systemd and init, which include every service of the machine.
pub fn all() -> Vec<Agent> {
    ["ocf", "stonith"].into_iter().filter_map(of).flatten().collect()
}

/// The agents of a class or provider (`ocf:PROVIDER`); `None` for an unknown class.
pub fn of(spec: &str) -> Option<Vec<Agent>> {
    match spec.split_once(':') {
        Some(("ocf", provider)) => Some(ocf_agents(provider)),
        None if spec == "ocf" => {
            Some(providers().iter().flat_map(|provider| ocf_agents(provider)).collect())
        }
        None if matches!(spec, "lsb" | "stonith" | "systemd" | "service") => {
            let agent = |name| Agent { class: spec.to_owned(), provider: None, name };
            Some(other(spec).into_iter().map(agent).collect())
        }
        _ => None,
    }
}

fn ocf_agents(provider: &str) -> Vec<Agent> {
    let agent = |name| Agent { class: "ocf".to_owned(), provider: Some(provider.to_owned()), name };
    ocf(provider).into_iter().map(agent).collect()
}

/// Whether this is a valid file name in an agent directory.
fn is_plain(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_.-+".contains(c);
    !name.is_empty() && !name.starts_with('.') && name.chars().all(plain)
}

impl Agent {
    /// Whether the agent can be run on this machine.
    pub fn is_installed(&self) -> bool {
        let provider = self.provider.as_deref().unwrap_or_default();
        match self.class.as_str() {
            "ocf" => is_plain(&self.name) && ocf(provider).contains(&self.name),
            "stonith" | "lsb" => other(&self.class).contains(&self.name),
            "systemd" => self.unit_file().is_some(),
            "service" => other("lsb").contains(&self.name) || self.unit_file().is_some(),
            _ => false,
        }
    }

    /// What to do if the agent is missing. `similar` is an installed one with a similar name.
    pub fn remedy(&self, similar: Option<String>) -> Remedy {
        let package =
            crm_executor::packages::package_of(&self.class, self.provider.as_deref(), &self.name);
        let text = match (similar, package) {
            (Some(other), Some(package)) => {
                format!("did you mean {other}? If not, look for it in the package {package}")
            }
            (Some(other), None) => format!("did you mean {other}?"),
            (None, Some(package)) => format!("look for it in the package {package}"),
            (None, None) => {
                let list = command!("systole resource agents");
                return Remedy::repair(format!("install it, or see {list}")).naming(&list);
            }
        };
        Remedy::repair(text)
    }

    /// The agent's systemd unit file.
    fn unit_file(&self) -> Option<PathBuf> {
        self.unit_file_below(Path::new("/"))
    }

    fn unit_file_below(&self, root: &Path) -> Option<PathBuf> {
        let name = cib_model::unit_name(&self.name);
        // An instance such as `getty@tty1.service` may use the file of its template, `getty@.service`.
        let mut names = vec![name.clone()];
        if let Some((stem, instance)) = name.split_once('@')
            && let Some((_, suffix)) = instance.rsplit_once('.')
        {
            names.push(format!("{stem}@.{suffix}"));
        }

        names
            .iter()
            .filter(|name| !name.contains('/'))
            .flat_map(|name| crm_host::UNIT_DIRECTORIES.map(|dir| root.join(dir).join(name)))
            .find(|file| file.exists())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_generated_transient_and_attached_units() {
        let root = tempfile::tempdir().unwrap();
        for (name, file) in [
            ("quadlet", "run/systemd/generator/quadlet.service"),
            ("srv-data.mount", "run/systemd/generator/srv-data.mount"),
            ("early@1", "run/systemd/generator.early/early@.service"),
            ("legacy", "run/systemd/generator.late/legacy.service"),
            ("once", "run/systemd/transient/once.service"),
            ("portable", "etc/systemd/system.attached/portable.service"),
            // This one overrides the generated unit.
            ("quadlet", "etc/systemd/system/quadlet.service"),
        ] {
            let file = root.path().join(file);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::File::options().create(true).append(true).open(&file).unwrap();

            let agent = Agent { class: "systemd".into(), provider: None, name: name.into() };
            assert_eq!(agent.unit_file_below(root.path()), Some(file));
        }
    }

    #[test]
    fn lists_native_agents_but_not_nonexistent_ones() {
        assert!(providers().contains(&NATIVE_PROVIDER.to_owned()));
        assert!(ocf("systole").contains(&"vip".to_owned()));
        let agent = |class: &str, provider: Option<&str>, name: &str| Agent {
            class: class.to_owned(),
            provider: provider.map(str::to_owned),
            name: name.to_owned(),
        };
        assert!(agent("ocf", Some("systole"), "vip").is_installed());
        assert!(agent("stonith", None, "fence_ipmilan").is_installed());
        for missing in [
            agent("ocf", Some("systole"), "ip=10.0.0.1"),
            agent("ocf", Some(".."), "vip"),
            agent("ocf", Some("systole"), "../systole/vip"),
            agent("stonith", None, "fence_nothing"),
            agent("systemd", None, "../x"),
            agent("nonsense", None, "vip"),
        ] {
            assert!(!missing.is_installed(), "{missing}");
            assert!(missing.metadata().is_err(), "{missing}");
        }
    }

    #[test]
    #[ignore = "needs the package fence-agents, which 'cargo xtask setup' unpacks"]
    fn every_packaged_agent_has_a_kind() {
        use crm_fencer::DeviceKind;

        let mut agents = Vec::new();
        for directory in ["/usr/sbin", "/var/cache/systole-tests/fence-agents/usr/sbin"] {
            let files = std::fs::read_dir(directory).into_iter().flatten();
            agents.extend(files.map(|file| file.unwrap().file_name().into_string().unwrap()));
        }
        agents.retain(|name| name.starts_with("fence_"));
        assert!(agents.len() > 50, "{agents:?}");

        agents.retain(|name| DeviceKind::of_agent(name) == DeviceKind::Unknown);
        assert_eq!(agents, Vec::<String>::new());
    }
}
