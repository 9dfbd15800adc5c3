//! Installs a stack's packages with `apt-get`, `dnf` or `zypper`, which remove those of the other stack.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use admin_ops::shared::edit::refusal;
use anyhow::{Context, bail, ensure};
use cib_xml::{Doc, Node};
use crm_api::exit;

use super::files::{self, LOG};
use super::program::{LONG, attempt, checked, command, run, slow};
use super::stack::Stack;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Manager {
    Apt,
    Dnf,
    Zypper,
}

pub(super) struct Packages {
    manager: Manager,
    /// The packages that make up the stack.
    names: Vec<&'static str>,
    /// Names and absolute paths for the package manager.
    pub(super) sources: Vec<String>,
}

/// The changes that an installation would make.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Transaction {
    /// Names and versions.
    pub(super) installed: Vec<(String, String)>,
    pub(super) removed: Vec<String>,
}

impl Packages {
    pub(super) fn new(stack: Stack, given: &[String]) -> anyhow::Result<Packages> {
        let has = |program: &str| Path::new("/usr/bin").join(program).exists();
        let (manager, tools) = if has("apt-get") {
            (Manager::Apt, "pacemaker-cli-utils")
        } else if has("dnf") {
            (Manager::Dnf, "pacemaker-cli")
        } else if has("zypper") {
            (Manager::Zypper, "pacemaker-cli")
        } else {
            bail!("this host has no apt-get, dnf or zypper; see 'Switch by hand' in the manual");
        };
        let mut names = match stack {
            Stack::Pacemaker => vec!["pacemaker", tools, "corosync"],
            Stack::Systole => vec!["systole"],
        };
        names.extend(
            (stack == Stack::Pacemaker && files::has_witness()).then_some("corosync-qdevice"),
        );
        let sources = match given {
            [] => names.iter().map(ToString::to_string).collect(),
            _ => given.iter().map(|word| source(word)).collect::<anyhow::Result<_>>()?,
        };
        Ok(Packages { manager, names, sources })
    }

    pub(super) fn are_installed(&self) -> bool {
        self.names.iter().all(|name| self.is_installed(name))
    }

    fn is_installed(&self, name: &str) -> bool {
        match self.manager {
            Manager::Apt => {
                run("dpkg-query", &["--show", "--showformat=${db:Status-Status}", name])
                    .is_ok_and(|status| status == "installed")
            }
            Manager::Dnf | Manager::Zypper => run("rpm", &["--query", name]).is_ok(),
        }
    }

    /// The packages that `apt-mark hold` protects from changes.
    pub(super) fn held(&self) -> Vec<String> {
        if self.manager != Manager::Apt {
            return Vec::new();
        }
        // If apt does not work, the simulation reports that.
        let listed = run("apt-mark", &["showhold"]).unwrap_or_default();
        listed.lines().map(str::to_owned).collect()
    }

    pub(super) fn simulate(&self) -> anyhow::Result<Transaction> {
        let transaction = match self.manager {
            Manager::Apt => Transaction::of_apt(&slow(&mut self.command(&["--simulate"]))?),
            Manager::Dnf => {
                let mut dnf = self.command(&["--assumeno"]);
                let done = attempt(&mut dnf, "", LONG)?;
                // Declining counts as a failure.
                match done.stdout.contains("Transaction Summary") {
                    true => Transaction::of_dnf(&done.stdout),
                    false => Transaction::of_dnf(&checked(&dnf, done)?),
                }
            }
            Manager::Zypper => self.zypper(&["--dry-run"])?,
        };
        for name in &self.names {
            ensure!(
                transaction.version(name).is_some() || self.is_installed(name),
                "installing {} would not install {name}",
                self.sources.join(" ")
            );
        }
        Ok(transaction)
    }

    /// Fills the package manager's cache, so that the installation needs no network.
    pub(super) fn download(&self) -> anyhow::Result<()> {
        match self.manager {
            Manager::Apt => slow(&mut self.command(&["-y", "--download-only"])).map(drop),
            Manager::Dnf => slow(&mut self.command(&["-y", "--downloadonly"])).map(drop),
            Manager::Zypper => self.zypper(&["--download-only"]).map(drop),
        }
    }

    /// zypper prints its errors on the standard output too.
    fn zypper(&self, options: &[&str]) -> anyhow::Result<Transaction> {
        let done = attempt(&mut self.command(options), "", LONG)?;
        Transaction::of_zypper(&done.stdout, done.succeeded())
    }

    pub(super) fn install(&self) -> anyhow::Result<()> {
        let install = || logged(&self.command(&["-y"]));
        let installed = install().or_else(|error| {
            ensure!(self.manager == Manager::Apt, error);
            // After a crash, apt refuses to work until dpkg has tried this, even without success.
            let _ = logged(&command("dpkg", &["--force-confold", "--configure", "--pending"]));
            logged(&self.command(&["-y", "--fix-broken"]))
        });
        installed.ok().with_context(|| format!("installing the packages failed; see {LOG}"))
    }

    fn command(&self, options: &[&str]) -> Command {
        let mut command = match self.manager {
            Manager::Apt => command(
                "apt-get",
                &[
                    "--no-install-recommends",
                    "--no-auto-remove",
                    "--option=DPkg::Lock::Timeout=600",
                    "--option=DPkg::Options::=--force-confold",
                ],
            ),
            Manager::Dnf => command("dnf", &["--setopt=clean_requirements_on_remove=False"]),
            Manager::Zypper => command("zypper", &["--non-interactive", "--xmlout"]),
        };
        command.arg("install");
        match self.manager {
            Manager::Apt => {}
            Manager::Dnf => _ = command.arg("--allowerasing"),
            Manager::Zypper => _ = command.args(["--force-resolution", "--no-recommends"]),
        }
        command.args(options).args(&self.sources);
        command
    }
}

/// Runs a command so that it completes even if this process is interrupted or loses its terminal.
fn logged(inner: &Command) -> anyhow::Result<()> {
    let mut shell = command("sh", &["-c", r#"exec "$@" >>"$0" 2>&1"#, LOG]);
    shell.arg(inner.get_program()).args(inner.get_args()).process_group(0);
    // needrestart would restart the services of resources.
    slow(shell.env("DEBIAN_FRONTEND", "noninteractive").env("NEEDRESTART_SUSPEND", "1")).map(drop)
}

fn source(word: &str) -> anyhow::Result<String> {
    if word.contains('/') || word.ends_with(".deb") || word.ends_with(".rpm") {
        common_fs::open(Path::new(word), u64::MAX)?;
        return Ok(std::path::absolute(word)?.display().to_string());
    }
    // apt takes a trailing hyphen as a request to remove the package.
    let is_edge = |c: char| c.is_ascii_alphanumeric();
    match word.starts_with(is_edge) && word.ends_with(is_edge) {
        true => Ok(word.to_owned()),
        false => Err(refusal(
            exit::USAGE,
            format!("--package '{word}' is neither a file nor a package name"),
        )),
    }
}

impl Transaction {
    pub(super) fn version(&self, package: &str) -> Option<&str> {
        self.installed.iter().find(|(name, _)| name == package).map(|(_, version)| &**version)
    }

    fn of_apt(output: &str) -> Transaction {
        let mut found = Transaction::default();
        for line in output.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let version = words.iter().find_map(|word| word.strip_prefix('(')).unwrap_or_default();
            match words[..] {
                ["Inst", name, ..] => found.installed.push((name.to_owned(), version.to_owned())),
                ["Remv" | "Purg", name, ..] => found.removed.push(name.to_owned()),
                _ => {}
            }
        }
        found
    }

    fn of_dnf(output: &str) -> Transaction {
        let (mut found, mut heading) = (Transaction::default(), "");
        // A row with a long name continues on the next line.
        for line in output.replace("\n  ", " ").lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                _ if !line.starts_with(' ') => heading = line,
                [name, ..] if heading.starts_with("Removing") => {
                    found.removed.push(name.to_owned())
                }
                [name, _, version, ..] if heading.ends_with(':') => {
                    found.installed.push((name.to_owned(), version.to_owned()));
                }
                _ => {}
            }
        }
        found
    }

    fn of_zypper(output: &str, has_succeeded: bool) -> anyhow::Result<Transaction> {
        let stream = Doc::parse(output).context("the output of zypper cannot be read")?;
        let named =
            |name: &'static str| stream.root().descendants().filter(move |one| one.name() == name);
        if !has_succeeded {
            let errors = named("message").filter(|message| message.attr("type") == Some("error"));
            let problems = named("prompt").flat_map(|prompt| prompt.children_named("description"));
            let contents = errors.chain(problems).flat_map(Node::children);
            let reasons: Vec<&str> = contents.map(Node::text).collect();
            bail!("zypper failed: {}", reasons.join(" ").trim());
        }

        let mut found = Transaction::default();
        for change in named("install-summary").flat_map(Node::children) {
            for package in change.children_named("solvable") {
                let attribute = |name| package.attr(name).unwrap_or_default().to_owned();
                match change.name() {
                    "to-remove" => found.removed.push(attribute("name")),
                    _ => found.installed.push((attribute("name"), attribute("edition"))),
                }
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_package_managers_are_understood() {
        let apt = "Remv systole [1.0-1] [pcs:amd64 ]\nInst pacemaker (3.0.0-2 Debian:13/stable [amd64])\n\
                   Conf pacemaker (3.0.0-2 Debian:13/stable [amd64])\n";
        let dnf = "====\n Package Arch Version Repository Size\n====\nInstalling:\n pacemaker\n     \
                   x86_64 3.0.0-2 ha 6 k\nRemoving dependent packages:\n systole x86_64 1.0-1 @System 27 M\n\n\
                   Transaction Summary\n====\nInstall  1 Package\n";
        let zypper = r#"<?xml version='1.0'?><stream><install-summary packages-to-change="2">
            <to-install><solvable type="package" name="pacemaker" edition="3.0.0-2" arch="x86_64"/></to-install>
            <to-remove><solvable type="package" name="systole" edition="1.0-1" arch="x86_64"/></to-remove>
            </install-summary></stream>"#;
        let zypper = Transaction::of_zypper(zypper, true).unwrap();
        for found in [Transaction::of_apt(apt), Transaction::of_dnf(dnf), zypper] {
            assert_eq!(found.installed, [("pacemaker".to_owned(), "3.0.0-2".to_owned())]);
            assert_eq!(found.removed, ["systole"]);
        }
    }

    #[test]
    fn a_package_is_neither_an_option_nor_a_removal() {
        assert_eq!(source("pacemaker=3.0.0-2").unwrap(), "pacemaker=3.0.0-2");
        for word in ["--purge", "pcs-", "", "missing.deb"] {
            assert!(source(word).is_err(), "{word}");
        }
    }
}
