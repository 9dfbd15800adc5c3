//! The source tarball: the files that git tracks, and all crates that they depend on.

use std::fs;
use std::path::Path;

use super::files::{copy, write};
use super::{Options, rpm, tarball};
use crate::{cargo, in_repository, output, quiet, root};

/// Makes Cargo use the tarball's crates.
const VENDORED: &str = r#"
[source.crates-io]
replace-with = "vendored"

[source.vendored]
directory = "vendor"
"#;

/// Writes the tarball, and the RPM spec that builds it.
pub(super) fn pack(work: &Path, options: &Options) -> anyhow::Result<()> {
    let name = format!("systole-{}", options.version);
    let tree = work.join(&name);
    for file in output(in_repository("git").args(["ls-files", "-z"]))?.split_terminator('\0') {
        copy(&root().join(file), &tree.join(file))?;
    }
    let mut vendor = cargo(&["vendor", "--locked", "--respect-source-config", "--versioned-dirs"]);
    quiet(vendor.arg(tree.join("vendor")))?;
    let config = tree.join(".cargo/config.toml");
    write(&config, fs::read_to_string(&config)? + VENDORED)?;

    tarball::pack(work, &name, options)?;
    println!("{}", rpm::write_spec(&options.to, &options.version)?.display());
    Ok(())
}
