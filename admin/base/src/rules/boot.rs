//! Finds whatever else would start a resource when this host boots. The cluster would then find it on two nodes,
//! and both copies may have written by then.
//!
//! The host's files are read instead of asking its programs, which would take a process for each resource.

#[cfg(test)]
mod tests;
mod units;

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::process::Command;

use cib_model::container::{Engine, RunOptions, option_values};
use cib_model::known_agents::{self, AgentKind};
use cib_model::{ResourceKind, is_true, unit_name};
use cib_xml::Doc;
use common_fs::mounts::{self, FstabEntry};
use common_text::command;
use common_text::words::{Dialect, script, split};
use crm_service::{Class, Code, Remedy};

use self::units::Units;
use super::resources::{Resource, Resources, value};
use super::{Finding, Input};

/// Directories with the links that start init scripts, each with the tool's words before and after a script's name.
const RUN_LEVELS: [(&str, &str, &str); 2] =
    [("etc/rc.d", "chkconfig", "off"), ("etc", "update-rc.d", "disable")];
const RC_LOCAL: [&str; 2] = ["etc/rc.local", "etc/rc.d/rc.local"];
const CRONTABS: [&str; 3] = ["etc/crontab", "var/spool/cron/crontabs/root", "var/spool/cron/root"];

/// A way in which something is started at boot.
struct Starter {
    /// A clause that names the mechanism.
    how: String,
    remedy: Remedy,
}

pub(super) fn check(input: &Input<'_>) -> Vec<Finding> {
    let host = input.surroundings.host.as_deref().map(Host::new);

    let mut found = Vec::new();
    for resource in Resources::of(input.model()).all() {
        if !resource.def.children.is_empty()
            || may_run_everywhere(resource)
            || !input.is_in_scope(resource)
        {
            continue;
        }

        let id = &resource.def.id;
        let finding = |Starter { how, remedy }| {
            let what = format!("{how}, so it may run twice after a reboot");
            Finding::new(Class::Unsafe, what).with_remedy(remedy).in_resource(id)
        };
        found.extend(restart_option(resource).map(finding));

        for Starter { how, remedy } in host.iter().flat_map(|host| host.starters(resource)) {
            let how = format!("on this host, {how}");
            let remedy = remedy.followed_by(" on every node");
            found.push(finding(Starter { how, remedy }).with_code(Code::HostProblem));
        }
    }
    found
}

/// A plain clone runs on every node anyway.
fn may_run_everywhere(resource: &Resource<'_>) -> bool {
    resource.top.kind == ResourceKind::Clone
        && !resource.is_promotable
        && value(&resource.top.meta, "clone-max").is_none()
}

/// The policies with which an engine starts a container when it starts itself.
fn restarts_at_boot(policy: &str) -> bool {
    matches!(policy, "always" | "unless-stopped")
}

/// A restart policy among the options of a container or a bundle.
fn restart_option(resource: &Resource<'_>) -> Option<Starter> {
    let options = match (&resource.top.bundle, known_agents::of(resource.def).kind) {
        (Some(bundle), _) => bundle.options.as_deref()?,
        (None, AgentKind::Container(_)) => resource.parameter("run_opts")?,
        _ => return None,
    };

    let words = split(options, Dialect::Parameter)?;
    let policy = RunOptions::parse(&words).restart.filter(|policy| restarts_at_boot(policy))?;
    Some(Starter {
        how: format!("with --restart={policy}, the container engine starts it at boot"),
        remedy: Remedy::repair("remove that option, because the cluster restarts the container"),
    })
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The text of a file; empty if it cannot be read.
fn read(path: &Path) -> String {
    common_fs::read_lossy(path, common_fs::SETTINGS_MAX).unwrap_or_default()
}

/// The sorted names in a directory.
fn names_in(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut names =
        Vec::from_iter(entries.filter_map(|entry| entry.file_name().into_string().ok()));
    names.sort();
    names
}

/// Each kind of file is read once, and only if a resource needs it.
struct Host<'a> {
    root: &'a Path,
    units: OnceCell<Units>,
    /// The commands of `rc.local` and of cron's `@reboot`, each with its file.
    boot_commands: OnceCell<Vec<(PathBuf, Vec<String>)>>,
    /// The init scripts that a run level starts, each with the index of its directory in [`RUN_LEVELS`].
    init_scripts: OnceCell<Vec<(String, usize)>>,
}

impl<'a> Host<'a> {
    fn new(root: &'a Path) -> Host<'a> {
        Host {
            root,
            units: OnceCell::new(),
            boot_commands: OnceCell::new(),
            init_scripts: OnceCell::new(),
        }
    }

    fn units(&self) -> &Units {
        self.units.get_or_init(|| Units::started_at_boot(self.root))
    }

    fn starters(&self, resource: &Resource<'_>) -> Vec<Starter> {
        let def = resource.def;
        // A resource inside of a bundle does not use this host's services.
        if resource.top.kind == ResourceKind::Bundle {
            return Vec::new();
        }
        if matches!(def.class.as_deref(), Some("systemd" | "service" | "lsb")) {
            return Vec::from_iter(def.agent.as_deref().and_then(|name| self.service(name)));
        }

        let known = known_agents::of(def);
        let own = match known.kind {
            AgentKind::Mount => self.mount(resource),
            AgentKind::Container(engine) => self.container(resource, engine),
            AgentKind::Process(parameter) => {
                resource.parameter(parameter).and_then(|line| self.process(line))
            }
            AgentKind::VirtualMachine => known
                .file
                .and_then(|name| resource.parameter(name))
                .and_then(|file| self.domain(file)),
            _ => None,
        };
        own.into_iter().chain(known.services.iter().find_map(|name| self.service(name))).collect()
    }

    fn service(&self, name: &str) -> Option<Starter> {
        let unit = unit_name(name);
        let script = unit.strip_suffix(".service").unwrap_or(&unit);
        if let Some(starter) = self.units().starter(&unit) {
            return Some(starter);
        }

        // systemd ignores the links of a script that has a unit.
        let is_replaced =
            self.units().has_own_file(&unit) && self.root.join("run/systemd/system").exists();
        if !is_replaced && let Some(starter) = self.init_script(script) {
            return Some(starter);
        }

        let starts_it = |words: &[String]| {
            words.iter().any(|word| word == "start" || word == "restart")
                && words.iter().any(|word| file_name(word) == script || *word == unit)
        };
        let (file, _) = self.boot_commands().iter().find(|(_, words)| starts_it(words))?;
        Some(Starter {
            how: format!("/{} starts {unit} at boot", file.display()),
            remedy: Remedy::repair("remove that line"),
        })
    }

    fn init_script(&self, name: &str) -> Option<Starter> {
        let linked = self.init_scripts.get_or_init(|| {
            let mut found = Vec::new();
            for (at, (directory, ..)) in RUN_LEVELS.iter().enumerate() {
                let levels =
                    "S2345".chars().map(|level| self.root.join(format!("{directory}/rc{level}.d")));
                for link in levels.flat_map(|level| names_in(&level)) {
                    // The name follows the letter and a number of two digits.
                    let script = link.strip_prefix('S').and_then(|rest| rest.get(2..));
                    found.extend(script.map(|script| (script.to_owned(), at)));
                }
            }
            found
        });

        let (_, at) = linked.iter().find(|(script, _)| script == name)?;
        let (_, tool, verb) = RUN_LEVELS[*at];
        Some(Starter {
            how: format!("the init script {name} is enabled at boot"),
            remedy: Remedy::run("run", command!("{} {} {}", tool, name, verb).into()),
        })
    }

    fn boot_commands(&self) -> &[(PathBuf, Vec<String>)] {
        self.boot_commands.get_or_init(|| {
            let further = names_in(&self.root.join("etc/cron.d")).into_iter();
            let further = further.map(|name| Path::new("etc/cron.d").join(name));

            let mut texts = Vec::from_iter(
                RC_LOCAL.map(|file| (PathBuf::from(file), read(&self.root.join(file)))),
            );
            for file in CRONTABS.map(PathBuf::from).into_iter().chain(further) {
                let text = read(&self.root.join(&file));
                let lines = text.lines().filter(|line| line.trim_start().starts_with("@reboot"));
                texts.push((file, Vec::from_iter(lines).join("\n")));
            }

            let mut found = Vec::new();
            for (file, text) in texts {
                let commands = script(&text, Dialect::Shell).commands;
                found.extend(commands.into_iter().map(|words| (file.clone(), words)));
            }
            found
        })
    }

    fn mount(&self, resource: &Resource<'_>) -> Option<Starter> {
        let directory = Path::new(resource.parameter("directory")?);
        let device = resource.parameter("device").and_then(|name| self.block_device(name));

        let entries = mounts::read_fstab(&self.root.join("etc/fstab")).unwrap_or_default();
        for FstabEntry { source, at, options } in entries {
            let has = |option: &str| options.iter().any(|own| own == option);
            let is_automatic = !has("noauto") || has("x-systemd.automount");
            let is_same =
                at == directory || (device.is_some() && self.block_device(&source) == device);
            if is_automatic && is_same {
                return Some(Starter {
                    how: format!("/etc/fstab mounts {source} on {} at boot", at.display()),
                    remedy: Remedy::repair("remove that entry"),
                });
            }
        }
        self.units().starter(self.units().mounting(directory)?)
    }

    /// The device file behind any name of a block device. A network share may be mounted several times.
    fn block_device(&self, name: &str) -> Option<PathBuf> {
        let tags = [
            ("UUID=", "uuid"),
            ("-U", "uuid"),
            ("LABEL=", "label"),
            ("-L", "label"),
            ("PARTUUID=", "partuuid"),
        ];
        let by_tag = tags.iter().find_map(|(tag, kind)| {
            Some(format!("disk/by-{kind}/{}", name.strip_prefix(tag)?.trim().trim_matches('"')))
        });

        let path = self.root.join("dev").join(by_tag.as_deref().or(name.strip_prefix("/dev/"))?);
        Some(path.canonicalize().unwrap_or(path))
    }

    fn container(&self, resource: &Resource<'_>, engine: Option<&str>) -> Option<Starter> {
        let name = resource.parameter("name").unwrap_or(&resource.def.id);
        let starts_it = |words: &[String]| {
            let is_engine =
                words.first().is_some_and(|program| Engine::named(file_name(program)).is_some());
            let starts_existing = words.get(1).is_some_and(|verb| verb == "start")
                && words.iter().any(|word| word == name);
            is_engine && (starts_existing || option_values(words, "--name").contains(&name))
        };
        if let Some(unit) = self.units().running(starts_it) {
            return self.units().starter(unit);
        }

        // Only a container that the agent does not create anew can have a policy of its own.
        let engine = engine.filter(|_| is_true(resource.parameter("reuse")))?;
        let mut query = Command::new("timeout");
        query.args([
            "5",
            engine,
            "inspect",
            "--type=container",
            "--format={{.HostConfig.RestartPolicy.Name}}",
            "--",
            name,
        ]);
        let policy = String::from_utf8(common_fs::bounded::output(&mut query).ok()?.stdout).ok()?;
        restarts_at_boot(policy.trim()).then(|| Starter {
            how: format!("the restart policy of the container {name} starts it at boot"),
            remedy: Remedy::run("run", command!("{} update --restart=no {}", engine, name).into()),
        })
    }

    /// A unit counts if it runs the same program. An interpreter must also have the same script.
    fn process(&self, line: &str) -> Option<Starter> {
        fn identity(words: &[String]) -> (Option<&str>, Option<&String>) {
            let operand = words
                .iter()
                .skip(1)
                .find(|word| word.contains(['/', '.', ' ']) && !word.starts_with(['-', '$']));
            (words.first().map(|program| file_name(program)), operand)
        }

        let own = split(line, Dialect::Parameter)?;
        self.units().starter(self.units().running(|words| identity(words) == identity(&own))?)
    }

    fn domain(&self, definition: &str) -> Option<Starter> {
        let xml = Doc::parse(&read(&self.root.join(definition.trim_start_matches('/')))).ok()?;
        let name =
            String::from_iter(xml.root().child("name")?.all_children().map(|part| part.text()));

        let is_linked = |driver: &&str| {
            let link = self.root.join(format!("etc/libvirt/{driver}/autostart/{name}.xml"));
            link.symlink_metadata().is_ok()
        };
        ["qemu", "lxc", "libxl"].iter().any(is_linked).then(|| Starter {
            how: format!("libvirt's autostart starts the domain {name} at boot"),
            remedy: Remedy::run("run", command!("virsh autostart --disable {}", name).into()),
        })
    }
}
