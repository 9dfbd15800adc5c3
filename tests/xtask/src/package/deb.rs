//! Debian packages.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::Context;

use super::contents::Package;
use super::files::write;
use super::tree::{SBIN, contained};
use super::{Options, SOURCES, git};
use crate::{output, quiet, root};

/// The package maintainer, unless `DEBFULLNAME` and `DEBEMAIL` override it.
const MAINTAINER: (&str, &str) = ("Systole developers", "systole@example.org");

/// Builds the Debian package from the tree.
pub(super) fn pack(tree: &Path, package: &Package, options: &Options) -> anyhow::Result<()> {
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

/// Writes the documentation files that Debian requires in each package.
fn documentation(tree: &Path, package: &Package, version: &str) -> anyhow::Result<()> {
    let directory = tree.join("usr/share/doc").join(package.name);
    let (name, date) = (package.name, output(&mut git("%cD"))?);
    let changes = format!(
        "{name} ({version}) unstable; urgency=medium\n\n  * See changelog.gz for what has changed.\n\n \
         -- {}  {}\n",
        maintainer(),
        date.trim()
    );
    write(&directory.join("changelog.Debian"), changes)?;
    write(&directory.join("changelog"), fs::read(root().join("CHANGELOG.md"))?)?;
    let licence = "Copyright (C) 2026 the developers of Systole\n\nSystole is free software: you can redistribute it and modify it under the terms \
        of the\nGNU General Public License, version 2 or (at your option) any later version, which is \
        in\n/usr/share/common-licenses/GPL-2.\n\nThe program contains these libraries:\n\n";
    write(&directory.join("copyright"), format!("{licence}{}", contained()?))?;
    quiet(
        Command::new("gzip")
            .arg("-9n")
            .args(["changelog", "changelog.Debian"])
            .current_dir(directory),
    )
}

/// The packages with the shared libraries that the program needs.
fn libraries(tree: &Path, package: &Package) -> anyhow::Result<String> {
    // The tool must run inside a source package.
    let directory = tree.with_extension("libraries");
    write(&directory.join("debian/control"), "Source: systole\n")?;
    let mut ask = Command::new("dpkg-shlibdeps");
    ask.arg("-O").arg(tree.join(SBIN).join(package.program)).current_dir(&directory);
    let told = output(&mut ask)?;
    let list = told.trim().strip_prefix("shlibs:Depends=");
    Ok(list.context("dpkg-shlibdeps names no libraries")?.to_owned())
}

/// Expands the placeholders in a file of [`SOURCES`]. The Corosync and Pacemaker versions are the ones that
/// the tools report.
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
