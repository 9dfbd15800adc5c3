//! `cargo xtask site`: boots the reference site with the packages of this tree, or with given ones.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::packages::{self, UNPACKED_IN};
use crate::{PROFILE, built, cargo, nextest, package, run, target};

const SYSTEM_SCRIPT: &str = include_str!("../../lab/site/system.sh");

pub(crate) fn command(given: &[String]) -> anyhow::Result<()> {
    packages::setup()?;
    install_system()?;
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

/// Makes the disk image from which the site's hosts are installed, unless this version of the script has made it.
pub(crate) fn install_system() -> anyhow::Result<()> {
    let image = Path::new(UNPACKED_IN).join("site.img");
    let made_by = image.with_extension("sh");
    if image.exists() && fs::read_to_string(&made_by).is_ok_and(|script| script == SYSTEM_SCRIPT) {
        return Ok(());
    }

    packages::install(&packages::BOOTSTRAP)?;

    println!("Installing Debian 13 in {}", image.display());
    run(Command::new("sh").args(["-c", SYSTEM_SCRIPT, "system.sh"]).arg(&image))?;
    Ok(fs::write(made_by, SYSTEM_SCRIPT)?)
}
