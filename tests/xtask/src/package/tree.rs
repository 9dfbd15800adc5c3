//! A package's file tree, in Debian's layout. Needs neither git nor a distribution's packaging tools.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use super::contents::{FILES, File, HELPERS, Package, SOS_PLUGIN};
use super::files::{copy, copy_directory, write};
use crate::{cargo, libraries, output, quiet, root};

/// The directories of the tools. The second is for tools that only other programs run.
pub(super) const SBIN: &str = "usr/sbin";
const DAEMONS: &str = "usr/lib/pacemaker";
const PAGES: &str = "usr/share/man";
/// The directory of the client libraries. Corosync's may be installed as well, because other packages depend
/// on them; `ld.so.conf.d/00-systole.conf` gives ours precedence.
pub(super) const LIBRARIES: &str = "usr/lib/systole";

/// Populates the package's file tree from the programs in `built`.
pub(super) fn fill(tree: &Path, package: &Package, built: &Path) -> anyhow::Result<()> {
    let program = built.join(package.program);
    let own = tree.join(SBIN).join(package.program);
    fs::create_dir_all(tree.join(SBIN))?;
    quiet(Command::new("strip").arg("-o").arg(&own).arg(program))?;
    let files: &[File] = if package.is_main { &FILES } else { &[] };
    for (at, from) in files.iter().chain(package.files) {
        let text = fs::read(root().join(from)).with_context(|| format!("cannot read {from}"))?;
        write(&tree.join(at), text)?;
    }
    if package.is_main {
        host_integration(tree, package)?;

        // Only the package that replaces Corosync diverts the `dlm_stonith` of `dlm-controld`.
        let is_ours = |name: &str| {
            let is_theirs = name.starts_with("corosync") || name.starts_with("dlm_stonith");
            // The web server has a page of its own.
            let is_webs = name.starts_with("systole-web.");
            !(is_webs || package.keeps_corosync && is_theirs)
        };
        tools(tree, &own, is_ours)?;
        manual(tree, &own, is_ours)?;
        // Debian has the other `ocf:pacemaker` agents in a package that stays installed.
        for name in ["controld", ".common"] {
            let agent = root().join("cli/systole/package/agents").join(name);
            copy(&agent, &tree.join("usr/lib/ocf/resource.d/pacemaker").join(name))?;
        }

        let schemas = tree.join("usr/share/pacemaker");
        fs::create_dir_all(&schemas)?;
        quiet(Command::new(&own).args(["cib", "schemas"]).arg(&schemas))?;
        if !package.keeps_corosync {
            libraries::link(built, &tree.join(LIBRARIES))?;
        }
        let pages = tree.join("usr/share/doc").join(package.name).join("manual");
        copy_directory(&root().join("manual/src"), &pages)?;
        // That page only has mdBook's directive to include the file.
        return copy(&root().join("GLOSSARY.md"), &pages.join("GLOSSARY.md"));
    }
    manual(tree, &own, |_| true)?;
    completion(tree, &own, package.program, &[])
}

/// Installs what lets other programs find the cluster under the names of the replaced packages.
fn host_integration(tree: &Path, package: &Package) -> anyhow::Result<()> {
    let sources = root().join("cli/systole/systemd");
    let units = tree.join("usr/lib/systemd/system");
    for (name, daemon) in package.old_units {
        let unit = format!("{name}.service");
        copy(&sources.join(&unit), &units.join(&unit))?;
        // The helper `old-names` needs these.
        copy(&sources.join(&unit), &tree.join("usr/share/systole/units").join(&unit))?;

        let drop_in = format!("{name}.conf");
        copy(&sources.join(&drop_in), &units.join(format!("{daemon}.service.d/{drop_in}")))?;
    }

    for name in HELPERS {
        copy(
            &root().join(super::SOURCES).join(name),
            &tree.join("usr/libexec/systole").join(name),
        )?;
    }

    let (plugin, target) = SOS_PLUGIN;
    let plugin = tree.join(plugin);
    fs::create_dir_all(plugin.with_file_name(""))?;
    symlink(target, &plugin).with_context(|| format!("cannot make {}", plugin.display()))
}

/// Installs symlinks for the tools and agents, and completion scripts.
fn tools(tree: &Path, program: &Path, is_ours: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let names = output(Command::new(program).arg("--tool-names"))?;
    let names: Vec<&str> = names.lines().filter(|name| is_ours(name)).collect();
    for name in &names {
        let directory = match *name {
            // The package `fence-agents` owns these. If it is not installed, the daemon uses its built-in
            // agents.
            "fence_ipmilan" | "fence_kdump" | "fence_redfish" | "fence_sbd" | "fence_scsi" => {
                continue;
            }
            "corosync-qnetd-tool" => "usr/bin",
            "pacemaker-remoted" => SBIN,
            _ if name.starts_with("pacemaker-") || *name == "cts-exec-helper" => DAEMONS,
            _ => SBIN,
        };
        link(tree, &Path::new(directory).join(name))?;
    }
    let agents = output(Command::new(program).args(["resource", "agents", "ocf:systole"]))?;
    for agent in agents.lines().filter_map(|agent| agent.rsplit(':').next()) {
        link(tree, &Path::new("usr/lib/ocf/resource.d/systole").join(agent))?;
    }
    let tools = names.into_iter().filter(|name| !name.starts_with("fence_"));
    tools.chain(["systole"]).try_for_each(|name| completion(tree, program, name, &[name]))
}

/// Installs the completion scripts that the program generates for a command.
fn completion(tree: &Path, program: &Path, name: &str, words: &[&str]) -> anyhow::Result<()> {
    for (shell, file) in [
        ("bash", format!("usr/share/bash-completion/completions/{name}")),
        ("fish", format!("usr/share/fish/vendor_completions.d/{name}.fish")),
        ("zsh", format!("usr/share/zsh/vendor-completions/_{name}")),
    ] {
        let script = output(Command::new(program).args(["completion", shell]).args(words))?;
        write(&tree.join(file), script)?;
    }
    Ok(())
}

/// Creates a relative symlink from `at` to the program.
fn link(tree: &Path, at: &Path) -> anyhow::Result<()> {
    let directory = at.parent().unwrap_or(Path::new(""));
    fs::create_dir_all(tree.join(directory))?;
    let target = match directory == Path::new(SBIN) {
        true => PathBuf::from("systole"),
        // Up to `usr`, and down again.
        false => {
            directory.components().skip(1).map(|_| "..").collect::<PathBuf>().join("sbin/systole")
        }
    };
    symlink(target, tree.join(at)).with_context(|| format!("cannot make {}", at.display()))
}

/// Installs compressed man pages, each in the directory of its section.
fn manual(tree: &Path, program: &Path, is_ours: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let pages = tree.join(PAGES);
    fs::create_dir_all(&pages)?;
    quiet(Command::new(program).args(["man", "--all"]).arg(&pages))?;
    // List all pages before creating subdirectories next to them.
    let all: Vec<fs::DirEntry> = fs::read_dir(&pages)?.collect::<Result<_, _>>()?;
    for page in all.iter().map(fs::DirEntry::path) {
        let name = page.file_name().unwrap_or_default().to_string_lossy();
        if !is_ours(&name) {
            fs::remove_file(&page)?;
            continue;
        }
        let section = page.extension().unwrap_or_default().to_string_lossy().into_owned();
        let directory = pages.join(format!("man{section}"));
        fs::create_dir_all(&directory)?;
        fs::rename(&page, directory.join(&*name))?;
    }
    quiet(Command::new("gzip").args(["-9nr"]).arg(&pages))
}

/// The libraries that are linked into the programs, with their licences.
pub(super) fn contained() -> anyhow::Result<String> {
    let words = ["tree", "--locked", "--offline", "-e", "normal"];
    let format = ["--prefix", "none", "-f", "{p}: {l}; {r}"];
    let programs = ["-p", "cli-systole", "-p", "membership-libraries", "-p", "web-server"];

    // Cargo marks the crates that it has listed before.
    let tree = output(cargo(&words).args(programs).args(format))?.replace(" (*)", "");
    let mut lines: Vec<&str> = tree.lines().filter(|line| !line.contains(" (/")).collect();
    lines.sort_unstable();
    lines.dedup();
    Ok(lines.join("\n") + "\n")
}
