//! RPM packages. One spec describes them all, and moves files to the places that RHEL uses.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::contents::Package;
use super::files::{copy, copy_directory, write};
use super::tree::contained;
use super::{Options, SOURCES};
use crate::{quiet, root};

const SPEC: &str = "systole.spec";

/// Adds the files that the Debian package does not have.
pub(super) fn add_files(tree: &Path, package: &Package) -> anyhow::Result<()> {
    if !package.is_main {
        return Ok(());
    }
    let sources = root().join(SOURCES);
    // Debian has these agents in a separate package. On RHEL they belong to the replaced ones.
    copy_directory(&sources.join("agents"), &tree.join("usr/lib/ocf/resource.d/pacemaker"))?;
    copy(&sources.join("systole.cil"), &tree.join("usr/share/selinux/packages/systole.cil"))?;
    copy(&sources.join("selinux.sh"), &tree.join("usr/libexec/systole/selinux"))?;
    copy(&root().join("LICENSE"), &tree.join("usr/share/licenses/systole/LICENSE"))?;
    write(&tree.join("usr/share/licenses/systole/LICENSE.dependencies"), contained()?)
}

/// Writes the spec for this version into `directory`, and returns its path.
pub(super) fn write_spec(directory: &Path, version: &str) -> anyhow::Result<PathBuf> {
    let text = fs::read_to_string(root().join(SOURCES).join(SPEC))?;
    let text = text.replace("@VERSION@", version).replace("@RUST@", env!("CARGO_PKG_RUST_VERSION"));
    let spec = directory.join(SPEC);
    write(&spec, text)?;
    Ok(spec)
}

/// Builds the packages from their file trees in `trees`.
pub(super) fn pack(trees: &Path, options: &Options) -> anyhow::Result<()> {
    let work = trees.join("rpmbuild");
    let spec = write_spec(&work, &options.version)?;
    let mut pack = Command::new("rpmbuild");
    for (name, value) in [("_topdir", &*work), ("stage", trees)] {
        pack.arg("--define").arg(format!("{name} {}", value.display()));
    }
    if !trees.join("systole-web").exists() {
        pack.args(["--without", "web"]);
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
