//! The tarballs of the programs and of the manual.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::files::{copy, copy_directory, write};
use super::tree::contained;
use super::{Options, git, glibc};
use crate::{book, output, quiet, root};

const PROGRAMS: [&str; 2] = ["systole", "systole-web"];

/// Packs the programs, for the demo, a witness, and work on CIB files. They run from any directory.
pub(super) fn programs(work: &Path, options: &Options) -> anyhow::Result<()> {
    let name = format!("systole-{}-linux-{}", options.version, std::env::consts::ARCH);
    let tree = work.join(&name);
    fs::create_dir(&tree)?;

    for program in PROGRAMS {
        let stripped = tree.join(program);
        quiet(Command::new("strip").arg("-o").arg(&stripped).arg(options.built().join(program)))?;
        if !options.is_for_tests {
            glibc::check(&stripped)?;
        }
    }
    copy(&root().join("LICENSE"), &tree.join("LICENSE"))?;
    write(&tree.join("LICENSE.dependencies"), contained()?)?;

    pack(work, &name, options)
}

/// Packs the pages that [`book::render`] has made.
pub(super) fn manual(work: &Path, options: &Options) -> anyhow::Result<()> {
    let name = format!("systole-manual-{}", options.version);
    copy_directory(&book::directory(), &work.join(&name))?;
    pack(work, &name, options)
}

/// Packs the directory `name` of `work`. The archive does not depend on who creates it, or when.
pub(super) fn pack(work: &Path, name: &str, options: &Options) -> anyhow::Result<()> {
    let file = options.to.join(format!("{name}.tar.gz"));
    let compressor = if options.is_for_tests { "gzip -n1" } else { "gzip -n" };

    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mode=go=rX"]);
    tar.arg(format!("--mtime=@{}", output(&mut git("%ct"))?.trim()));
    tar.args(["--use-compress-program", compressor]);
    quiet(tar.arg("-cf").arg(&file).arg(name).current_dir(work))?;

    println!("{}", file.display());
    Ok(())
}
