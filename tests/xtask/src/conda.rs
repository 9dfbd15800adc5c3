//! Installs packages from conda-forge with `micromamba`, which does not need root.

use std::path::Path;

use anyhow::Context;

use crate::{in_repository, quiet};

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
