//! `cargo xtask site`: boots the reference site with the packages of this tree, or with given ones.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{PROFILE, built, cargo, nextest, package, packages, run, target};

pub(crate) fn command(given: &[String]) -> anyhow::Result<()> {
    packages::setup()?;
    packages::install_site_system()?;
    run(cargo(&["build"]).args(nextest::WORKSPACE))?;

    let directory = target().join("site");
    fs::create_dir_all(&directory)?;
    let packages = if given.is_empty() {
        make_packages(&directory.join("packages"))?
    } else {
        given.iter().map(PathBuf::from).collect()
    };

    run(Command::new(built(PROFILE).join("reference-site")).arg(directory).args(packages))
}

/// Packages the test build in an empty directory.
fn make_packages(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let _ = fs::remove_dir_all(directory);
    let to = directory.display().to_string();
    package::make(&["deb", "--profile", PROFILE, "--to", &to].map(str::to_owned))?;
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}
