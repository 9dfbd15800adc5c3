//! Installs packages from conda-forge with `micromamba`, which does not need root.

use std::path::Path;

use anyhow::Context;

use crate::{cargo, in_repository, quiet, run};

/// Creates the directory `prefix` from `arguments`: packages (`NAME=VERSION`) and options of `micromamba`.
pub(crate) fn install(prefix: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    // micromamba refuses the remains of an interrupted installation.
    if prefix.exists() {
        std::fs::remove_dir_all(prefix)
            .with_context(|| format!("cannot remove {}", prefix.display()))?;
    }
    let mut create = in_repository("micromamba");
    create.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]);
    quiet(create.arg("--prefix").arg(prefix).args(arguments))
}

/// Installs a Rust program as `prefix/bin/NAME`. Prefers conda-forge's binary, since compiling takes minutes.
pub(crate) fn install_cargo_tool(name: &str, version: &str, prefix: &Path) -> anyhow::Result<()> {
    let probe = || quiet(in_repository(prefix.join("bin").join(name)).arg("--version"));
    if probe().is_ok() {
        return Ok(());
    }

    println!("Installing {name} {version} in {}", prefix.display());
    let prebuilt = install(prefix, &[&format!("{name}={version}")]);
    let Err(error) = prebuilt.and_then(|()| probe()) else { return Ok(()) };

    println!("Building it from source, as conda-forge's binary is not available: {error:#}");
    let mut build = cargo(&["install", "--locked", "--debug", "--force", name]);
    run(build.args(["--version", version, "--root"]).arg(prefix))
}
