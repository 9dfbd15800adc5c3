//! Finds whatever would start a resource when this host boots.
//!
//! The host's files are read instead of asking its programs, which would take a process for each resource.

mod units;

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::process::Command;

use cib_model::container::{Engine, option_values};
use cib_model::unit_name;
use cib_xml::Doc;
use common_fs::mounts::{self, FstabEntry};
use common_text::command;
use common_text::words::{Dialect, script, split};
use crm_api::inquiry::{Footprint, Starter};
use crm_service::Remedy;

use self::units::Units;
use crate::unit_files::names_in;

/// systemd's unit search path in order of precedence (`systemd.unit(5)`), relative to the root directory.
/// Generators write the units for Quadlet, `/etc/fstab` and init scripts.
pub const UNIT_DIRECTORIES: [&str; 13] = [
    "etc/systemd/system.control",
    "run/systemd/system.control",
    "run/systemd/transient",
    "run/systemd/generator.early",
    "etc/systemd/system",
    "etc/systemd/system.attached",
    "run/systemd/system",
    "run/systemd/system.attached",
    "run/systemd/generator",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
    "run/systemd/generator.late",
];

/// Directories with the links that start init scripts, each with the tool's words before and after a script's name.
const RUN_LEVELS: [(&str, &str, &str); 2] =
    [("etc/rc.d", "chkconfig", "off"), ("etc", "update-rc.d", "disable")];
const RC_LOCAL: [&str; 2] = ["etc/rc.local", "etc/rc.d/rc.local"];
const CRONTABS: [&str; 3] = ["etc/crontab", "var/spool/cron/crontabs/root", "var/spool/cron/root"];

/// The policies with which an engine starts a container when it starts itself.
pub fn restarts_at_boot(policy: &str) -> bool {
    matches!(policy, "always" | "unless-stopped")
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The text of a file; empty if it cannot be read.
fn read(path: &Path) -> String {
    common_fs::read_lossy(path, common_fs::SETTINGS_MAX).unwrap_or_default()
}

/// What a host starts at boot. Each kind of file is read once, and only if a resource needs it.
pub struct Boot<'a> {
    root: &'a Path,
    units: OnceCell<Units>,
    /// The commands of `rc.local` and of cron's `@reboot`, each with its file.
    boot_commands: OnceCell<Vec<(PathBuf, Vec<String>)>>,
    /// The init scripts that a run level starts, each with the index of its directory in [`RUN_LEVELS`].
    init_scripts: OnceCell<Vec<(String, usize)>>,
}

impl<'a> Boot<'a> {
    /// `root` is the host's root directory.
    pub fn new(root: &'a Path) -> Boot<'a> {
        Boot {
            root,
            units: OnceCell::new(),
            boot_commands: OnceCell::new(),
            init_scripts: OnceCell::new(),
        }
    }

    fn units(&self) -> &Units {
        self.units.get_or_init(|| Units::started_at_boot(self.root))
    }

    /// How the host starts something with this footprint at boot, if it does.
    pub fn starter(&self, footprint: &Footprint) -> Option<Starter> {
        match footprint {
            Footprint::Service(name) => self.service(name),
            Footprint::Mount { directory, device } => {
                self.mount(Path::new(directory), device.as_deref())
            }
            Footprint::Container { name, reused_by } => self.container(name, reused_by.as_deref()),
            Footprint::Process(line) => self.process(line),
            Footprint::Domain(definition) => self.domain(definition),
        }
    }

    /// Finds nothing for a unit that its guard will keep from starting.
    fn service(&self, name: &str) -> Option<Starter> {
        let unit = unit_name(name);
        let has_systemd = self.root.join("run/systemd/system").exists();
        if has_systemd && crate::guard::may_guard(&unit) {
            return None;
        }

        let script = unit.strip_suffix(".service").unwrap_or(&unit);
        if let Some(starter) = self.units().starter(&unit) {
            return Some(starter);
        }

        // systemd ignores the links of a script that has a unit.
        let is_replaced = has_systemd && self.units().has_own_file(&unit);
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

    fn mount(&self, directory: &Path, device: Option<&str>) -> Option<Starter> {
        let device = device.and_then(|name| self.block_device(name));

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

    fn container(&self, name: &str, reused_by: Option<&str>) -> Option<Starter> {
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
        let engine = reused_by.filter(|program| Engine::named(program).is_some())?;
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
