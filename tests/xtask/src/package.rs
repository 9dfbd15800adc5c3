//! `cargo xtask package`: Debian and RPM packages.
//!
//! Both are built from one file tree with the distributions' own tools. The packaged program generates the
//! man pages, completion scripts and schemas.

mod contents;
mod deb;
mod files;
mod glibc;
mod rpm;
mod source;
mod tarball;
mod tree;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};

use crate::{RELEASE, built, cargo, output, root, run};
use contents::{PACKAGES, Package};

/// The repository directory with the packaging files.
const SOURCES: &str = "cli/systole/package";

#[derive(Clone, Copy, PartialEq)]
enum Product {
    DebAndRpm,
    Deb,
    Rpm,
    /// The source tarball and its RPM spec.
    Source,
    /// The file trees of the RPMs, for a build that `rpmbuild` has started.
    Stage,
    /// The packages and all tarballs.
    All,
}

struct Options {
    product: Product,
    /// Package an existing build with this profile instead of a new release build.
    profile: Option<String>,
    /// Favour packaging speed over size.
    is_for_tests: bool,
    version: String,
    to: PathBuf,
}

const USAGE: &str = "usage: cargo xtask package [deb | rpm | source | stage] [--profile PROFILE] \
    [--version VERSION] [--to DIRECTORY]";

impl Options {
    fn read(words: &[String]) -> anyhow::Result<Options> {
        let mut options = Options {
            product: Product::DebAndRpm,
            profile: None,
            is_for_tests: false,
            version: default_version(),
            to: root().join("target/package"),
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().cloned().with_context(|| format!("{word}: {USAGE}"));
            match word.as_str() {
                "deb" => options.product = Product::Deb,
                "rpm" => options.product = Product::Rpm,
                "source" => options.product = Product::Source,
                "stage" => options.product = Product::Stage,
                "--profile" => options.profile = Some(value()?),
                "--version" => options.version = value()?,
                "--to" => options.to = value()?.into(),
                _ => bail!(USAGE),
            }
        }
        options.is_for_tests = options.profile.as_ref().is_some_and(|name| name != RELEASE);
        Ok(options)
    }

    /// The directory with the programs.
    fn built(&self) -> PathBuf {
        built(self.profile.as_deref().unwrap_or(RELEASE))
    }
}

/// dpkg and RPM sort `0.2.0~dev.TIME.gCOMMIT` by the commit's time, and before `0.2.0`.
fn default_version() -> String {
    let version = env!("CARGO_PKG_VERSION").replace('-', "~");
    if version.contains('~')
        && let Ok(commit) = output(&mut git("%ct.g%h"))
    {
        return format!("{version}.{}", commit.trim());
    }
    version
}

/// Builds the packages' contents, and this program, which tests use to build packages and libraries.
///
/// This reuses all of `cargo build --release -p cli-systole`, as `tests/dependencies.rs` checks.
pub(crate) fn build() -> anyhow::Result<()> {
    let mut build = cargo(&["build", "--release", "--locked", "-p", "cli-systole"]);
    run(build.args(["-p", "membership-libraries", "-p", "web-server", "-p", "tests-xtask"]))
}

/// Builds the packages.
pub(crate) fn make(words: &[String]) -> anyhow::Result<()> {
    produce(Options::read(words)?)
}

/// Builds the packages, and the tarballs of the programs, the rendered manual and the source.
pub(crate) fn make_all(words: &[String], to: &Path) -> anyhow::Result<()> {
    produce(Options { product: Product::All, to: to.to_owned(), ..Options::read(words)? })
}

fn produce(mut options: Options) -> anyhow::Result<()> {
    if options.profile.is_none() && options.product != Product::Source {
        build()?;
    }
    fs::create_dir_all(&options.to)?;
    options.to = fs::canonicalize(&options.to)?;
    // A directory per process, so that concurrent runs, as in tests, do not interfere.
    let work = options.to.join(format!("work-{}", std::process::id()));
    fs::create_dir(&work)?;
    let made = match options.product {
        Product::Source => source::pack(&work, &options),
        Product::Stage => binaries(&options.to, &options),
        Product::DebAndRpm | Product::Deb | Product::Rpm => binaries(&work, &options),
        Product::All => everything(&work, &options),
    };
    let removed = fs::remove_dir_all(&work);
    made.and_then(|()| removed.context("cannot remove what the packages were made from"))
}

fn everything(work: &Path, options: &Options) -> anyhow::Result<()> {
    binaries(work, options)?;
    tarball::programs(work, options)?;
    tarball::manual(work, options)?;
    source::pack(work, options)
}

/// Creates a file tree for each package in `trees`, and packs them.
fn binaries(trees: &Path, options: &Options) -> anyhow::Result<()> {
    let built = options.built();
    let wants_deb = matches!(options.product, Product::All | Product::DebAndRpm | Product::Deb);
    for package in PACKAGES.iter().filter(|package| wants_deb || package.has_rpm) {
        let program = built.join(package.program);
        if !program.exists() {
            ensure!(!package.is_main, "{} is missing: build it first", program.display());
            continue;
        }
        let tree = trees.join(package.name);
        ensure!(!tree.exists(), "{} already exists: remove it first", tree.display());
        tree::fill(&tree, package, &built)?;
        // A distribution builds with its own compiler flags, and only for its own glibc.
        if !options.is_for_tests && options.product != Product::Stage {
            check_release(&tree, package)?;
        }
        if wants_deb {
            deb::pack(&tree, package, options)?;
        }
        if package.has_rpm && options.product != Product::Deb {
            rpm::add_files(&tree, package)?;
        }
    }
    if matches!(options.product, Product::All | Product::DebAndRpm | Product::Rpm) {
        rpm::pack(trees, options)?;
    }
    Ok(())
}

fn check_release(tree: &Path, package: &Package) -> anyhow::Result<()> {
    let program = tree.join(tree::SBIN).join(package.program);
    report_size(&program)?;

    let (mut files, libraries) = (vec![program], tree.join(tree::LIBRARIES));
    if libraries.exists() {
        for library in fs::read_dir(libraries)? {
            files.push(library?.path());
        }
    }
    files.iter().filter(|file| !file.is_symlink()).try_for_each(|file| glibc::check(file))
}

fn report_size(program: &Path) -> anyhow::Result<()> {
    let kilobytes = fs::metadata(program)?.len().div_ceil(1000);
    let name = program.file_name().unwrap_or_default().display();
    println!("{name} has {kilobytes} kB without debug symbols");
    Ok(())
}

/// Queries the date of the newest commit, which makes the packages reproducible.
fn git(format: &str) -> Command {
    let mut command = Command::new("git");
    command.args(["log", "-1"]).arg(format!("--format={format}")).current_dir(root());
    command
}
