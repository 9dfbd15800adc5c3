//! Toolchains for other architectures: Debian's cross compilers, Rust's standard library, and qemu-user.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::{conda, in_repository, output, quiet, target};

/// The source of the standard library, relative to a Rust installation.
const LIBRARY_SOURCE: &str = "lib/rustlib/src/rust/library";

/// Registers the handler `$0` and runs a command. In a new user namespace, the handler applies only to that
/// namespace.
const WITH_HANDLER: &str = "d=/proc/sys/fs/binfmt_misc; mount -n -t binfmt_misc none $d && \
                            printf %s \"$0\" > $d/register && exec \"$@\"";

pub(crate) struct Architecture {
    pub(crate) name: &'static str,
    pub(crate) is_big_endian: bool,
    /// The file name of glibc's dynamic loader.
    loader: &'static str,
    /// The ELF header's fields `e_machine` and `e_version`, in the notation of binfmt_misc.
    magic: &'static str,
}

pub(crate) const ARCHITECTURES: [Architecture; 2] = [
    Architecture {
        name: "s390x",
        is_big_endian: true,
        loader: "ld64.so.1",
        magic: r"\x00\x16\x00\x00\x00\x01",
    },
    Architecture {
        name: "aarch64",
        is_big_endian: false,
        loader: "ld-linux-aarch64.so.1",
        magic: r"\xb7\x00\x01\x00\x00\x00",
    },
];

impl Architecture {
    /// Makes a Cargo command build for this architecture, and emulate the programs that it runs.
    pub(crate) fn apply_to(&self, cargo: &Command) -> anyhow::Result<Command> {
        quiet(self.emulation().arg("true")).context(
            "cannot register qemu-user in a user namespace; this needs Linux 6.7 with binfmt_misc",
        )?;
        let (name, triple) = (self.name, format!("{}-unknown-linux-gnu", self.name));
        let mut command = self.emulation();
        command.arg(cargo.get_program()).args(cargo.get_args()).args(["--target", &triple]);

        let sysroot = PathBuf::from(rustc(&["--print", "sysroot"])?);
        if !sysroot.join("lib/rustlib").join(&triple).exists() {
            command.env("RUSTC_BOOTSTRAP", "1").env("CARGO_UNSTABLE_BUILD_STD", "std");
            command.env("__CARGO_TESTS_ONLY_SRC_ROOT", library_source(&sysroot)?);
        }
        let linker = format!("CARGO_TARGET_{}_LINKER", triple.to_uppercase().replace('-', "_"));
        command.env(linker, format!("{name}-linux-gnu-gcc"));

        // The profile inherits the optimization of some crates, which takes longer than it saves here.
        let mut flags = vec!["-Copt-level=0".to_owned()];
        flags.extend(self.linker_flags()?.into_iter().map(|flag| format!("-Clink-arg={flag}")));
        command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
        Ok(command)
    }

    /// Unlike a runner in Cargo's configuration, this also covers the programs that tests start.
    fn emulation(&self) -> Command {
        let Architecture { name, magic, .. } = self;
        let mut command = in_repository("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c", WITH_HANDLER]);
        command.arg(format!(":{name}:M:18:{magic}::/usr/bin/qemu-{name}:P"));
        // The namespace has only one user, so tests must not take it for root.
        command.args(["unshare", "--map-user=65534", "--map-group=65534"]);
        command
    }

    fn linker_flags(&self) -> anyhow::Result<Vec<String>> {
        // QEMU_LD_PREFIX would be lost where a test clears the environment.
        let (libraries, loader) = (format!("/usr/{}-linux-gnu/lib", self.name), self.loader);
        let mut flags =
            vec![format!("-Wl,--dynamic-linker={libraries}/{loader},-rpath={libraries}")];
        // Rust's copy of LLD saves minutes.
        let lld = Path::new(&rustc(&["--print", "target-libdir"])?).with_file_name("bin/gcc-ld");
        if lld.exists() {
            flags.extend([format!("-B{}", lld.display()), "-fuse-ld=lld".to_owned()]);
        }
        Ok(flags)
    }
}

fn rustc(arguments: &[&str]) -> anyhow::Result<String> {
    Ok(output(in_repository("rustc").args(arguments))?.trim().to_owned())
}

/// Installs the source below the target directory if the toolchain lacks it.
fn library_source(sysroot: &Path) -> anyhow::Result<PathBuf> {
    if sysroot.join(LIBRARY_SOURCE).exists() {
        return Ok(sysroot.join(LIBRARY_SOURCE));
    }
    let version = rustc(&["--version"])?;
    let version = version.split(' ').nth(1).context("'rustc --version' printed no version")?;
    let prefix = target().join(format!("tools/rust-src-{version}"));
    if !prefix.exists() {
        println!("Installing rust-src {version} in {}", prefix.display());
        let partial = prefix.with_file_name("rust-src.new");
        conda::install(&partial, &["--no-deps", &format!("rust-src={version}")])
            .context("no standard library for this target: add it with 'rustup target add'")?;
        ensure!(partial.join(LIBRARY_SOURCE).exists(), "rust-src has no {LIBRARY_SOURCE}");
        std::fs::rename(&partial, &prefix)?;
    }
    Ok(prefix.join(LIBRARY_SOURCE))
}
