//! The units that systemd would start at boot, according to the files in its search path (`systemd.unit(5)`).
//!
//! `systemctl is-enabled` does not tell: a generated or static unit starts if another one wants or activates it.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use common_text::command;
use common_text::words::{Dialect, split};
use crm_service::Remedy;

use super::{Starter, UNIT_DIRECTORIES, file_name, read};
use crate::unit_files::{names_in, template_of};

/// What every boot starts. A container may lack the files that connect them.
const TARGETS: [&str; 9] = [
    "default.target",
    "multi-user.target",
    "basic.target",
    "sysinit.target",
    "local-fs.target",
    "remote-fs.target",
    "sockets.target",
    "timers.target",
    "paths.target",
];
/// Templates can want ever new instances.
const STARTED_MAX: usize = 10_000;
/// The longest chain of aliases that is followed.
const ALIASES_MAX: usize = 8;

/// Why a unit is started.
enum Reason {
    Target,
    /// A link for `by` in this directory of the search path.
    Link {
        by: String,
        directory: &'static str,
    },
    /// A line such as `Wants=` in the files of `by`.
    Dependency {
        by: String,
    },
    /// `by` is a socket, timer, path or automount.
    Activation {
        by: String,
    },
}

struct Started {
    /// The one with the shortest chain from a target.
    reason: Reason,
    settings: Vec<(String, String)>,
}

impl Started {
    fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.settings.iter().filter(move |(own, _)| own == key).map(|(_, value)| value.as_str())
    }
}

pub(super) struct Units {
    root: PathBuf,
    /// For each name in the search path, the directories that have it, in their order of precedence.
    places: BTreeMap<String, Vec<&'static str>>,
    /// The unit that each alias stands for.
    aliases: BTreeMap<String, String>,
    started: BTreeMap<String, Started>,
}

impl Units {
    pub(super) fn started_at_boot(root: &Path) -> Units {
        let mut units = Units::index(root);
        let mut open = VecDeque::from(TARGETS.map(|name| (name.to_owned(), Reason::Target)));
        while let Some((name, reason)) = open.pop_front()
            && units.started.len() < STARTED_MAX
        {
            let unit = units.resolved(&name).to_owned();
            if units.started.contains_key(&unit) || units.is_masked(&unit) {
                continue;
            }

            let started = Started { reason, settings: units.settings(&unit) };
            open.extend(units.pulled_in_by(&unit, &started));
            units.started.insert(unit, started);
        }
        units
    }

    fn index(root: &Path) -> Units {
        let mut places: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for directory in UNIT_DIRECTORIES {
            for name in names_in(&root.join(directory)) {
                places.entry(name).or_default().push(directory);
            }
        }

        let mut aliases = BTreeMap::new();
        for (name, directories) in &places {
            let Ok(target) = root.join(directories[0]).join(name).read_link() else { continue };
            let target = file_name(&target.to_string_lossy()).to_owned();
            // A link to the template of an instance, or to a file of the same name, only supplies the file.
            if target != *name && target != "null" && Some(&target) != template_of(name).as_ref() {
                aliases.insert(name.clone(), target);
            }
        }
        Units { root: root.to_owned(), places, aliases, started: BTreeMap::new() }
    }

    fn resolved<'a>(&'a self, name: &'a str) -> &'a str {
        let chain =
            std::iter::successors(Some(name), |name| self.aliases.get(*name).map(String::as_str));
        chain.take(ALIASES_MAX).last().unwrap_or(name)
    }

    /// The files or directories of this name, each with the directory of the search path that has it.
    fn paths(&self, name: &str) -> Vec<(&'static str, PathBuf)> {
        let directories = self.places.get(name).into_iter().flatten();
        directories.map(|directory| (*directory, self.root.join(directory).join(name))).collect()
    }

    fn file(&self, unit: &str) -> Option<(&'static str, PathBuf)> {
        let mut names = [unit.to_owned()].into_iter().chain(template_of(unit));
        names.find_map(|name| self.paths(&name).into_iter().next())
    }

    fn is_masked(&self, unit: &str) -> bool {
        let target = self.file(unit).and_then(|(_, file)| file.read_link().ok());
        target.is_some_and(|target| target == Path::new("/dev/null"))
    }

    /// Whether the unit has a file that no generator has written.
    pub(super) fn has_own_file(&self, unit: &str) -> bool {
        self.file(unit).is_some_and(|(directory, _)| !is_generated(directory))
    }

    /// The directories with this suffix that belong to a unit, under any of its names.
    fn directories(&self, unit: &str, suffix: &str) -> Vec<(&'static str, PathBuf)> {
        let aliases = self
            .aliases
            .iter()
            .filter(|(_, target)| *target == unit)
            .map(|(alias, _)| alias.clone());
        let names = [unit.to_owned()].into_iter().chain(template_of(unit)).chain(aliases);
        names.flat_map(|name| self.paths(&format!("{name}.{suffix}"))).collect()
    }

    /// The assignments in a unit's file and its drop-ins, whatever their section.
    fn settings(&self, unit: &str) -> Vec<(String, String)> {
        let mut files = Vec::from_iter(self.file(unit).map(|(_, file)| file));
        for (_, directory) in self.directories(unit, "d") {
            let drop_ins = names_in(&directory).into_iter().filter(|name| name.ends_with(".conf"));
            files.extend(drop_ins.map(|name| directory.join(name)));
        }

        let stem = unit.rsplit_once('.').map_or(unit, |(stem, _)| stem);
        let instance = stem.split_once('@').map_or("", |(_, instance)| instance);
        let mut found = Vec::new();
        for file in files {
            let text = read(&file).replace("\\\n", " ");
            for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
                found.push((
                    key.trim().to_owned(),
                    value.trim().replace("%i", instance).replace("%N", stem),
                ));
            }
        }
        found
    }

    fn pulled_in_by(&self, unit: &str, started: &Started) -> Vec<(String, Reason)> {
        let by = || unit.to_owned();
        let mut found = Vec::new();
        for (directory, path) in
            ["wants", "requires", "upholds"].iter().flat_map(|kind| self.directories(unit, kind))
        {
            let links = names_in(&path).into_iter();
            found.extend(links.map(|name| (name, Reason::Link { by: by(), directory })));
        }

        for key in ["Wants", "Requires", "BindsTo", "Upholds"] {
            let names = started.values(key).flat_map(str::split_whitespace);
            found.extend(names.map(|name| (name.to_owned(), Reason::Dependency { by: by() })));
        }

        let (key, default) = match unit.rsplit_once('.') {
            Some((stem, "socket")) => ("Service", format!("{stem}.service")),
            Some((stem, "timer" | "path")) => ("Unit", format!("{stem}.service")),
            Some((stem, "automount")) => ("Unit", format!("{stem}.mount")),
            _ => return found,
        };
        let activated = started.values(key).last().map_or(default, str::to_owned);
        found.push((activated, Reason::Activation { by: by() }));
        found
    }

    /// A started unit with a command that `is_it` accepts.
    pub(super) fn running(&self, is_it: impl Fn(&[String]) -> bool) -> Option<&str> {
        let accepts = |line: &str| {
            // These prefixes of a program change how systemd runs it.
            let words = split(line.trim_start_matches(['-', '@', '+', '!', ':']), Dialect::Plain);
            words.is_some_and(|words| !words.is_empty() && is_it(&words))
        };
        let found =
            self.started.iter().find(|(_, started)| started.values("ExecStart").any(accepts));
        found.map(|(unit, _)| unit.as_str())
    }

    /// A started unit that mounts something on a directory.
    pub(super) fn mounting(&self, directory: &Path) -> Option<&str> {
        let mounts =
            |started: &Started| started.values("Where").any(|own| Path::new(own) == directory);
        self.started.iter().find(|(_, started)| mounts(started)).map(|(unit, _)| unit.as_str())
    }

    /// How a unit is started at boot, if it is.
    pub(super) fn starter(&self, name: &str) -> Option<Starter> {
        let unit = self.resolved(name);
        let started = self.started.get(unit)?;
        let dependency = |by: &str| Starter {
            how: format!("{by} starts at boot, and pulls in {unit}"),
            remedy: Remedy::repair(format!("remove that dependency of {by}, or disable it")),
        };

        Some(match &started.reason {
            Reason::Target => Starter {
                how: format!("{unit} is a part of every boot"),
                remedy: Remedy::repair("use a target of your own"),
            },
            // `by` was started earlier, so this recursion ends.
            Reason::Activation { by } => Starter {
                how: format!("{by} starts at boot, and activates {unit}"),
                remedy: self.starter(by)?.remedy,
            },
            Reason::Link { directory, .. } if is_generated(directory) => generated(unit, started),
            Reason::Link { directory, .. } if directory.starts_with("etc/") => Starter {
                how: format!("{unit} is enabled at boot"),
                remedy: Remedy::run("run", command!("systemctl disable {}", unit).into()),
            },
            Reason::Link { directory, .. } if directory.starts_with("run/") => Starter {
                how: format!("{unit} is enabled at runtime, which something may repeat at boot"),
                remedy: Remedy::run("run", command!("systemctl disable --runtime {}", unit).into()),
            },
            Reason::Link { by, .. } | Reason::Dependency { by } => dependency(by),
        })
    }
}

/// `systemctl disable` has no effect on a generated unit, except on that of an init script.
fn generated(unit: &str, started: &Started) -> Starter {
    let source = started.values("SourcePath").last();
    let then_reload = |repair: &str| {
        Remedy::after_repair(
            &format!("{repair}, and run"),
            command!("systemctl daemon-reload").into(),
        )
    };

    let remedy = match source {
        Some(file @ "/etc/fstab") => {
            then_reload(&format!("give its entry in {file} the option noauto"))
        }
        Some(file) if file.contains("/init.d/") => {
            Remedy::run("run", command!("systemctl disable {}", unit).into())
        }
        Some(file) => then_reload(&format!("remove the [Install] section from {file}")),
        None => then_reload("change the file from which it is generated"),
    };
    Starter { how: format!("{} starts {unit} at boot", source.unwrap_or("a generator")), remedy }
}

fn is_generated(directory: &str) -> bool {
    directory.starts_with("run/systemd/generator")
}
