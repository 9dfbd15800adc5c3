//! Corosync's client libraries from the build under test, and programs that use them.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::UNPACKED;
use crate::cluster::systole;

/// A member of a process group.
const GROUP: &str = include_str!("../programs/group.c");
/// A program that `libsam` restarts.
const GUARDED: &str = include_str!("../programs/guarded.c");
/// A program that calls the functions of all libraries.
const CALLS: &str = include_str!("../programs/calls.c");
const LIBSAM: &str = "libsam.so.4";

/// Links the libraries of the build under test into a directory, for `LD_LIBRARY_PATH`.
pub fn client_libraries(to: &Path) -> anyhow::Result<()> {
    let program = systole();
    let profile = program.parent().context("a program in a directory")?;
    let mut link = Command::new(profile.join("tests-xtask"));
    link.args(["libraries", "--profile"]).arg(profile.file_name().unwrap_or_default());
    link.arg("--to").arg(to);
    if let Some(target) = profile.parent() {
        link.env("CARGO_TARGET_DIR", target);
    }
    let done = link.output().context("tests-xtask has to be built as well")?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    Ok(())
}

/// Builds `group`, a program that uses `libcpg`; see its header comment. It is linked against the libraries
/// in the directory `to`, and written there.
pub fn group_program(to: &Path) -> anyhow::Result<PathBuf> {
    build("group", GROUP, &["libcpg-dev"], &["cpg"], to)
}

/// Builds `calls`, a program that uses all five libraries, in the same way.
pub fn calls_program(to: &Path) -> anyhow::Result<PathBuf> {
    let headers = [
        "libcfg-dev",
        "libcmap-dev",
        "libcpg-dev",
        "libqb-dev",
        "libquorum-dev",
        "libvotequorum-dev",
    ];
    build("calls", CALLS, &headers, &["cfg", "cmap", "cpg", "quorum", "votequorum"], to)
}

/// Builds `guarded`, a program that uses `libsam`, in the same way. `libsam` itself is Debian's, and uses the
/// libraries in `to`.
pub fn guarded_program(to: &Path) -> anyhow::Result<PathBuf> {
    let library = unpacked("libsam4", "usr/lib/x86_64-linux-gnu")?.join(LIBSAM);
    symlink(library, to.join(LIBSAM))?;
    build("guarded", GUARDED, &["libsam-dev"], &[&format!(":{LIBSAM}")], to)
}

/// A directory of a package that is unpacked for the tests.
fn unpacked(package: &str, directory: &str) -> anyhow::Result<PathBuf> {
    let path = Path::new(UNPACKED).join(package).join(directory);
    ensure!(
        path.is_dir(),
        "{} is missing: 'cargo xtask setup --full' unpacks {package} there",
        path.display()
    );
    Ok(path)
}

/// Compiles a program with the headers of these Debian packages, and links it against libraries in the
/// directory `to`.
fn build(
    name: &str,
    source: &str,
    headers: &[&str],
    libraries: &[&str],
    to: &Path,
) -> anyhow::Result<PathBuf> {
    let (file, program) = (to.join(format!("{name}.c")), to.join(name));
    std::fs::write(&file, source)?;
    let mut build = Command::new("cc");
    build.args(["-O2", "-Wall", "-Wextra", "-Werror", "-o"]).arg(&program).arg(file);
    for package in headers.iter().chain(&["libcorosync-common-dev"]) {
        build.arg("-I").arg(unpacked(package, "usr/include")?);
    }
    build.arg("-L").arg(to).args(libraries.iter().map(|name| format!("-l{name}")));
    // The libraries may depend on others in that directory.
    build.arg(format!("-Wl,-rpath-link,{}", to.display()));
    let done = build.output().context("cannot run cc")?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    Ok(program)
}
