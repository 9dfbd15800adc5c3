//! `cargo xtask package`: packages for Debian and for distributions with RPM.
//!
//! Both are made from one tree of files, by the distributions' own tools. Manual pages, completion
//! scripts and schemas are written by the program that is packed.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};

use crate::{RELEASE, built, cargo, libraries, output, quiet, root, run};

/// Who is responsible for the packages, unless `DEBFULLNAME` and `DEBEMAIL` say otherwise.
const MAINTAINER: (&str, &str) = ("Systole developers", "systole@example.org");
/// Where files for packages are in the repository.
const SOURCES: &str = "cli/systole/package";
/// The folders of the tools. Those in the second one are run by other programs only.
const SBIN: &str = "usr/sbin";
const DAEMONS: &str = "usr/lib/pacemaker";
const PAGES: &str = "usr/share/man";
/// The folder of the client libraries. Those of Corosync may be installed as well, because other packages
/// depend on them; `ld.so.conf.d/00-systole.conf` gives these the preference.
const LIBRARIES: &str = "usr/lib/systole";
/// The largest program that is packed, in MB, without its debug symbols.
const LARGEST_MB: u64 = 25;

/// A file of a package, and where it is in the repository.
type File = (&'static str, &'static str);

struct Package {
    name: &'static str,
    program: &'static str,
    /// The control file for Debian, and that for RPM if there is such a package.
    control: &'static str,
    spec: Option<&'static str>,
    /// Whether it has the tools, the agents and the manual.
    is_main: bool,
    /// Whether it is installed beside Corosync, and has none of its tools and libraries.
    keeps_corosync: bool,
    /// The scripts that Debian runs: name, and file in [`SOURCES`].
    scripts: &'static [(&'static str, &'static str)],
    files: &'static [File],
    links: &'static [(&'static str, &'static str)],
}

/// The packages. One whose program has not been built is left out.
const PACKAGES: [Package; 3] = [
    Package {
        name: "systole",
        program: "systole",
        control: "control",
        spec: Some("systole.spec"),
        is_main: true,
        keeps_corosync: false,
        scripts: &[
            ("preinst", "preinst"),
            ("postinst", "postinst"),
            ("prerm", "prerm"),
            ("postrm", "postrm"),
        ],
        files: &[
            ("etc/ld.so.conf.d/00-systole.conf", "cli/systole/package/ld.so.conf"),
            (
                "usr/lib/systemd/system/corosync-qdevice.service.d/systole.conf",
                "cli/systole/package/beside.conf",
            ),
            ("usr/share/lintian/overrides/systole", "cli/systole/package/lintian-overrides"),
        ],
        links: &[("usr/lib/systemd/system/corosync.service", "systole.service")],
    },
    Package {
        name: "systole-on-corosync",
        program: "systole",
        control: "control-on-corosync",
        spec: None,
        is_main: true,
        keeps_corosync: true,
        scripts: &[
            ("postinst", "postinst-on-corosync"),
            ("prerm", "prerm"),
            ("postrm", "postrm-on-corosync"),
        ],
        files: &[
            (
                "usr/lib/systemd/system/systole.service.d/on-corosync.conf",
                "cli/systole/package/on-corosync.conf",
            ),
            (
                "usr/share/lintian/overrides/systole-on-corosync",
                "cli/systole/package/lintian-overrides-on-corosync",
            ),
        ],
        links: &[],
    },
    Package {
        name: "systole-web",
        program: "systole-web",
        control: "control-web",
        spec: Some("systole-web.spec"),
        is_main: false,
        keeps_corosync: false,
        scripts: &[("postinst", "postinst-web"), ("prerm", "prerm-web"), ("postrm", "postrm-web")],
        files: &[
            ("usr/lib/firewalld/services/systole-web.xml", "cli/systole/package/firewalld-web.xml"),
            (
                "usr/lib/systemd/system/systole-web.service",
                "web/server/systemd/systole-web.service",
            ),
        ],
        links: &[],
    },
];

/// What all packages with the tools have besides.
const FILES: [File; 11] = [
    ("etc/logrotate.d/pacemaker", "cli/systole/logrotate/systole"),
    ("etc/needrestart/conf.d/systole.conf", "cli/systole/package/needrestart.conf"),
    ("usr/lib/firewalld/services/systole.xml", "cli/systole/package/firewalld.xml"),
    ("usr/lib/firewalld/services/systole-witness.xml", "cli/systole/package/firewalld-witness.xml"),
    ("usr/lib/systemd/system/sbd.service.d/systole.conf", "cli/systole/package/beside.conf"),
    ("usr/lib/systemd/system/systole.service", "cli/systole/systemd/systole.service"),
    ("usr/lib/systemd/system/systole-remote.service", "cli/systole/systemd/systole-remote.service"),
    (
        "usr/lib/systemd/system/systole-witness.service",
        "cli/systole/systemd/systole-witness.service",
    ),
    ("usr/lib/sysusers.d/systole.conf", "cli/systole/package/sysusers.conf"),
    ("usr/lib/tmpfiles.d/systole.conf", "cli/systole/package/tmpfiles.conf"),
    ("usr/share/systole/schema.json", "manual/src/schema.json"),
];
/// By these names other programs find the units: `pcs`, roles of Ansible, `After=` lines.
const LINKS: [(&str, &str); 2] = [
    ("usr/lib/systemd/system/pacemaker.service", "systole.service"),
    ("usr/lib/systemd/system/pacemaker_remote.service", "systole-remote.service"),
];

/// What the command line asks for.
struct Options {
    deb: bool,
    rpm: bool,
    /// An existing build with this profile is packed, instead of a new release build.
    profile: Option<String>,
    /// Pack quickly rather than small.
    is_for_tests: bool,
    version: String,
    to: PathBuf,
}

const USAGE: &str =
    "usage: cargo xtask package [deb | rpm] [--profile PROFILE] [--version VERSION] [--to FOLDER]";

impl Options {
    fn read(words: &[String]) -> anyhow::Result<Options> {
        let mut options = Options {
            deb: true,
            rpm: true,
            profile: None,
            is_for_tests: false,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            to: root().join("target/package"),
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().cloned().with_context(|| format!("{word}: {USAGE}"));
            match word.as_str() {
                "deb" => options.rpm = false,
                "rpm" => options.deb = false,
                "--profile" => options.profile = Some(value()?),
                "--version" => options.version = value()?,
                "--to" => options.to = value()?.into(),
                _ => bail!(USAGE),
            }
        }
        options.is_for_tests = options.profile.as_ref().is_some_and(|name| name != RELEASE);
        Ok(options)
    }
}

/// Builds what the packages contain, and this program, with which tests make packages and libraries.
pub(crate) fn build() -> anyhow::Result<()> {
    let mut build = cargo(&["build", "--release", "--locked", "-p", "cli-systole"]);
    run(build.args(["-p", "membership-libraries", "-p", "web-server", "-p", "tests-xtask"]))
}

/// Makes the packages.
pub(crate) fn make(words: &[String]) -> anyhow::Result<()> {
    let mut options = Options::read(words)?;
    if options.profile.is_none() {
        build()?;
    }
    let built = built(options.profile.as_deref().unwrap_or(RELEASE));
    fs::create_dir_all(&options.to)?;
    options.to = fs::canonicalize(&options.to)?;
    // Several runs at a time, as of tests, do not disturb each other.
    let work = options.to.join(format!("work-{}", std::process::id()));
    let made = PACKAGES.iter().try_for_each(|package| {
        let program = built.join(package.program);
        if !program.exists() {
            ensure!(!package.is_main, "{} is missing: build it first", program.display());
            return Ok(());
        }
        let tree = work.join(package.name);
        fill(&tree, package, &program)?;
        if !options.is_for_tests {
            check_size(&tree.join(SBIN).join(package.program))?;
        }
        if package.is_main && !package.keeps_corosync {
            libraries::link(&built, &tree.join(LIBRARIES))?;
        }
        if options.deb {
            deb(&tree, package, &options)?;
        }
        match package.spec.filter(|_| options.rpm) {
            Some(spec) => rpm(&tree, spec, &options),
            None => Ok(()),
        }
    });
    let removed = fs::remove_dir_all(&work);
    made.and_then(|()| removed.context("cannot remove what the packages were made from"))
}

/// An error if this program, which has no debug symbols any more, is too large.
fn check_size(program: &Path) -> anyhow::Result<()> {
    let size = fs::metadata(program)?.len().div_ceil(1_000_000);
    let name = program.file_name().unwrap_or_default().display();
    ensure!(
        size <= LARGEST_MB,
        "{name} has {size} MB without debug symbols, and at most {LARGEST_MB} MB are packed: \
         find out which change has made it larger"
    );
    Ok(())
}

/// Makes the tree of the package's files.
fn fill(tree: &Path, package: &Package, program: &Path) -> anyhow::Result<()> {
    let own = tree.join(SBIN).join(package.program);
    fs::create_dir_all(tree.join(SBIN))?;
    quiet(Command::new("strip").arg("-o").arg(&own).arg(program))?;
    let (files, links): (&[File], &[File]) =
        if package.is_main { (&FILES, &LINKS) } else { (&[], &[]) };
    for (at, from) in files.iter().chain(package.files) {
        let text = fs::read(root().join(from)).with_context(|| format!("cannot read {from}"))?;
        write(&tree.join(at), text)?;
    }
    for (at, to) in links.iter().chain(package.links) {
        symlink(to, tree.join(at))?;
    }
    if package.is_main {
        // Only the package that replaces Corosync puts the `dlm_stonith` of `dlm-controld` aside.
        let is_ours = |name: &str| {
            let is_theirs = name.starts_with("corosync") || name.starts_with("dlm_stonith");
            // The web server has a page of its own.
            let is_webs = name.starts_with("systole-web.");
            !(is_webs || package.keeps_corosync && is_theirs)
        };
        tools(tree, &own, is_ours)?;
        manual(tree, &own, is_ours)?;
        let schemas = tree.join("usr/share/pacemaker");
        fs::create_dir_all(&schemas)?;
        quiet(Command::new(&own).args(["cib", "schemas"]).arg(&schemas))?;
        return Ok(());
    }
    manual(tree, &own, |_| true)?;
    completion(tree, &own, package.program, &[])
}

/// Links to the program under the names of the tools and agents, and completion scripts.
fn tools(tree: &Path, program: &Path, is_ours: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let names = output(Command::new(program).arg("--tool-names"))?;
    let names: Vec<&str> = names.lines().filter(|name| is_ours(name)).collect();
    for name in &names {
        let folder = match *name {
            // The package `fence-agents` has these. If it is not installed, the daemon uses its own.
            "fence_ipmilan" | "fence_kdump" | "fence_redfish" | "fence_sbd" | "fence_scsi" => {
                continue;
            }
            "corosync-qnetd-tool" => "usr/bin",
            "pacemaker-remoted" => SBIN,
            _ if name.starts_with("pacemaker-") || *name == "cts-exec-helper" => DAEMONS,
            _ => SBIN,
        };
        link(tree, &Path::new(folder).join(name))?;
    }
    let agents = output(Command::new(program).args(["resource", "agents", "ocf:systole"]))?;
    for agent in agents.lines().filter_map(|agent| agent.rsplit(':').next()) {
        link(tree, &Path::new("usr/lib/ocf/resource.d/systole").join(agent))?;
    }
    let tools = names.into_iter().filter(|name| !name.starts_with("fence_"));
    tools.chain(["systole"]).try_for_each(|name| completion(tree, program, name, &[name]))
}

/// The completion scripts for a command, as the program prints them.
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

/// Links `at` to the program, with as many steps up as it is deep.
fn link(tree: &Path, at: &Path) -> anyhow::Result<()> {
    let folder = at.parent().unwrap_or(Path::new(""));
    fs::create_dir_all(tree.join(folder))?;
    let target = match folder == Path::new(SBIN) {
        true => PathBuf::from("systole"),
        // Up to `usr`, and down again.
        false => {
            folder.components().skip(1).map(|_| "..").collect::<PathBuf>().join("sbin/systole")
        }
    };
    symlink(target, tree.join(at)).with_context(|| format!("cannot make {}", at.display()))
}

/// Compressed manual pages, each in the folder of its section.
fn manual(tree: &Path, program: &Path, is_ours: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let pages = tree.join(PAGES);
    fs::create_dir_all(&pages)?;
    quiet(Command::new(program).args(["man", "--all"]).arg(&pages))?;
    // All are known before there are further folders among them.
    let all: Vec<fs::DirEntry> = fs::read_dir(&pages)?.collect::<Result<_, _>>()?;
    for page in all.iter().map(fs::DirEntry::path) {
        let name = page.file_name().unwrap_or_default().to_string_lossy();
        if !is_ours(&name) {
            fs::remove_file(&page)?;
            continue;
        }
        let section = page.extension().unwrap_or_default().to_string_lossy().into_owned();
        let folder = pages.join(format!("man{section}"));
        fs::create_dir_all(&folder)?;
        fs::rename(&page, folder.join(&*name))?;
    }
    quiet(Command::new("gzip").args(["-9nr"]).arg(&pages))
}

/// Packs the tree for Debian.
fn deb(tree: &Path, package: &Package, options: &Options) -> anyhow::Result<()> {
    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    let architecture = architecture.trim();
    let version = format!("{}-1", options.version);
    documentation(tree, package, &version)?;
    let meta = tree.join("DEBIAN");
    fs::create_dir(&meta)?;
    let size = output(Command::new("du").args(["-sk", "--apparent-size"]).arg(tree))?;
    let text = template(package.control, tree, &version)?
        .replace("@ARCHITECTURE@", architecture)
        .replace("@SIZE@", size.split_whitespace().next().unwrap_or("0"))
        .replace("@LIBRARIES@", &libraries(tree, package)?);
    write(&meta.join("control"), text)?;
    for (name, source) in package.scripts {
        let script = meta.join(name);
        write(&script, fs::read(root().join(SOURCES).join(source))?)?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    }
    let list = "find etc -type f 2>/dev/null | sed 's|^|/|' | sort >DEBIAN/conffiles
        find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums";
    quiet(Command::new("sh").args(["-c", list]).current_dir(tree))?;
    if fs::metadata(meta.join("conffiles"))?.len() == 0 {
        fs::remove_file(meta.join("conffiles"))?;
    }
    let compression = if options.is_for_tests { "-Znone" } else { "-Zxz" };
    let file = options.to.join(format!("{}_{version}_{architecture}.deb", package.name));
    let mut pack = Command::new("dpkg-deb");
    pack.args(["--root-owner-group", compression, "--build"]).arg(tree).arg(&file);
    quiet(pack.env("SOURCE_DATE_EPOCH", output(&mut git("%ct"))?.trim()))?;
    fs::remove_dir_all(meta)?;
    println!("{}", file.display());
    Ok(())
}

/// What Debian wants to be told about each package.
fn documentation(tree: &Path, package: &Package, version: &str) -> anyhow::Result<()> {
    let folder = tree.join("usr/share/doc").join(package.name);
    let (name, date) = (package.name, output(&mut git("%cD"))?);
    let changes = format!(
        "{name} ({version}) unstable; urgency=medium\n\n  * See changelog.gz for what has changed.\n\n \
         -- {}  {}\n",
        maintainer(),
        date.trim()
    );
    write(&folder.join("changelog.Debian"), changes)?;
    write(&folder.join("changelog"), fs::read(root().join("CHANGELOG.md"))?)?;
    let licence = "Copyright (C) 2026 the developers of Systole\n\nSystole is free software: you can redistribute it and modify it under the terms \
        of the\nGNU General Public License, version 2 or (at your option) any later version, which is \
        in\n/usr/share/common-licenses/GPL-2.\n\nThe program contains these libraries:\n\n";
    write(&folder.join("copyright"), format!("{licence}{}", contained()?))?;
    quiet(
        Command::new("gzip").arg("-9n").args(["changelog", "changelog.Debian"]).current_dir(folder),
    )
}

/// The libraries that are linked into the programs, with their licences.
fn contained() -> anyhow::Result<String> {
    let words = ["tree", "--locked", "--offline", "-e", "normal"];
    let format = ["--prefix", "none", "--no-dedupe", "-f", "{p}: {l}; {r}"];
    let tree = output(cargo(&words).args(format))?;
    let mut lines: Vec<&str> = tree.lines().filter(|line| !line.contains(" (/")).collect();
    lines.sort_unstable();
    lines.dedup();
    Ok(lines.join("\n") + "\n")
}

/// The packages with the shared libraries that the program needs.
fn libraries(tree: &Path, package: &Package) -> anyhow::Result<String> {
    // The tool wants to be in a source package.
    let folder = tree.with_extension("libraries");
    write(&folder.join("debian/control"), "Source: systole\n")?;
    let mut ask = Command::new("dpkg-shlibdeps");
    ask.arg("-O").arg(tree.join(SBIN).join(package.program)).current_dir(&folder);
    let told = output(&mut ask)?;
    let list = told.trim().strip_prefix("shlibs:Depends=");
    Ok(list.context("dpkg-shlibdeps names no libraries")?.to_owned())
}

/// Packs the tree as RPM.
fn rpm(tree: &Path, name: &str, options: &Options) -> anyhow::Result<()> {
    let work = tree.with_extension("rpm");
    let spec = work.join(name);
    write(&spec, template(name, tree, &options.version)?)?;
    let mut pack = Command::new("rpmbuild");
    for (name, value) in [("_topdir", &*work), ("stage", tree)] {
        pack.arg("--define").arg(format!("{name} {}", value.display()));
    }
    if options.is_for_tests {
        pack.args(["--define", "_binary_payload w1.gzdio"]);
    }
    quiet(pack.arg("-bb").arg(&spec))?;
    for architecture in fs::read_dir(work.join("RPMS"))? {
        for file in fs::read_dir(architecture?.path())? {
            let file = file?;
            let to = options.to.join(file.file_name());
            fs::rename(file.path(), &to)?;
            println!("{}", to.display());
        }
    }
    Ok(())
}

/// A file of [`SOURCES`] with what is known by now. The versions of Corosync and Pacemaker are those
/// that the tools say they have.
fn template(name: &str, tree: &Path, version: &str) -> anyhow::Result<String> {
    let text = fs::read_to_string(root().join(SOURCES).join(name))?;
    if !text.contains("@PACEMAKER@") {
        return Ok(text.replace("@VERSION@", version).replace("@MAINTAINER@", &maintainer()));
    }
    let number = |tool: &str| {
        let told = output(Command::new(tree.join(SBIN).join("systole")).args([tool, "--version"]))?;
        let mut words = told.split([' ', '\'']);
        let found = words.find(|word| word.starts_with(|c: char| c.is_ascii_digit()));
        found.map(str::to_owned).with_context(|| format!("{tool} has no version"))
    };
    Ok(text
        .replace("@VERSION@", version)
        .replace("@MAINTAINER@", &maintainer())
        .replace("@COROSYNC@", &number("corosync")?)
        .replace("@PACEMAKER@", &number("crm_mon")?))
}

fn maintainer() -> String {
    let variable = |name, default: &str| std::env::var(name).unwrap_or_else(|_| default.to_owned());
    let (name, mail) = MAINTAINER;
    format!("{} <{}>", variable("DEBFULLNAME", name), variable("DEBEMAIL", mail))
}

/// Asks for the date of the newest commit, so that the same commit gives the same packages.
fn git(format: &str) -> Command {
    let mut command = Command::new("git");
    command.args(["log", "-1"]).arg(format!("--format={format}")).current_dir(root());
    command
}

/// Writes a file that everybody may read, and the folders that it needs.
fn write(path: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    let what = || format!("cannot write {}", path.display());
    path.parent().map(fs::create_dir_all).transpose().with_context(what)?;
    fs::write(path, content).with_context(what)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o644)).with_context(what)
}
