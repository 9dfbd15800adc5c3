//! Checks that released programs and libraries load with the oldest supported glibc.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::output;

type Version = (u32, u32);

/// The glibc of RHEL 9.
const OLDEST: Version = (2, 34);
/// The glibc of Debian 12, on which releases are built. With a later one, the linker selects newer symbol
/// versions regardless of our code: Rust's weak reference to `pidfd_spawnp` alone requires 2.39.
const NEWEST_PORTABLE_HOST: Version = (2, 36);

/// Fails if the file needs a newer glibc than [`OLDEST`]. Only warns if the build host makes that unavoidable.
pub(super) fn check(file: &Path) -> anyhow::Result<()> {
    let host = output(Command::new("getconf").arg("GNU_LIBC_VERSION"))?;
    let host = host.trim().strip_prefix("glibc ").and_then(version);
    let host = host.context("getconf reports no glibc version")?;
    let mut readelf = Command::new("readelf");
    let listing = output(readelf.env("LC_ALL", "C").args(["--wide", "--version-info"]).arg(file))?;
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    if let Some(warning) = evaluate(&name, &listing, host)? {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

/// Evaluates the output of `readelf`, and returns a warning if there is one.
fn evaluate(name: &str, listing: &str, host: Version) -> anyhow::Result<Option<String>> {
    let names = listing.split("Name: GLIBC_").skip(1);
    // Names without a number, such as `ABI_DT_RELR`, are features of later releases.
    let missing: Vec<String> = names
        .filter_map(|rest| rest.split_whitespace().next())
        .filter(|needed| version(needed).is_none_or(|needed| needed > OLDEST))
        .map(|needed| format!("GLIBC_{needed}"))
        .collect();
    if missing.is_empty() {
        return Ok(None);
    }
    let problem = format!("{name} needs {}, which RHEL 9 lacks", missing.join(", "));
    ensure!(
        host > NEWEST_PORTABLE_HOST,
        "{problem}: remove the linker option or the function that needs it (see 'objdump -T')"
    );
    Ok(Some(format!("{problem}: build packages for older systems on RHEL 9 or Debian 12")))
}

fn version(text: &str) -> Option<Version> {
    let mut parts = text.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needs(version: &str, host: Version) -> anyhow::Result<Option<String>> {
        evaluate(
            "systole",
            &format!("  0x0080:   Name: {version}  Flags: none  Version: 3\n"),
            host,
        )
    }

    #[test]
    fn versions_of_rhel_9_are_accepted() {
        for version in ["GLIBC_2.2.5", "GLIBC_2.9", "GLIBC_2.34", "GCC_4.2.0"] {
            assert_eq!(needs(version, (2, 36)).unwrap(), None, "{version}");
        }
    }

    #[test]
    fn newer_versions_and_features_are_refused() {
        for version in ["GLIBC_2.35", "GLIBC_ABI_DT_RELR"] {
            assert!(needs(version, (2, 36)).unwrap_err().to_string().contains(version));
        }
    }

    #[test]
    fn a_newer_build_host_only_gets_a_warning() {
        assert!(needs("GLIBC_2.39", (2, 39)).unwrap().unwrap().contains("GLIBC_2.39"));
    }
}
