//! Hosts with the unmodified packages of `crm` and `pcs`, and of `sbd`, which both call.
//!
//! The packages depend on Pacemaker's tools, which Systole replaces. So they are unpacked instead of
//! installed, in a directory that each host mounts over its `/usr`, with symlinks for the tools and the
//! schemas that `crm` reads.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::LabBuilder;
use crate::cluster::systole;

/// The directory in which `cargo xtask` unpacks the packages, one subdirectory each.
pub const UNPACKED: &str = "/var/cache/systole-tests";
const PACKAGES: [&str; 3] = ["crmsh", "pcs", "sbd"];
/// The packages with Pacemaker's libraries, which `sbd` needs.
const LIBRARIES: [&str; 7] = [
    "libcib27",
    "libcrmcluster29",
    "libcrmcommon34",
    "libcrmservice28",
    "libpe-rules26",
    "libpe-status28",
    "libstonithd26",
];

/// Whether Pacemaker, `crm` and `pcs` are installed instead of unpacked, as under `cargo xtask debian-13`.
pub(crate) fn has_installed_peers() -> bool {
    Path::new("/usr/sbin/pacemakerd").exists()
}

/// The library directories, in the format of `LD_LIBRARY_PATH`.
pub fn libraries() -> String {
    LIBRARIES.map(|name| format!("{UNPACKED}/{name}/usr/lib/x86_64-linux-gnu")).join(":")
}

/// The programs' directories outside `/usr`.
const DIRECTORIES: &[&str] =
    &["/etc/crm", "/usr/lib/pacemaker", "/var/lib/pcsd", "/var/log/crmsh", "/var/log/pcsd"];

/// The script that a host runs before the daemon.
const BOOT: &str = r#"set -e
own=/run/peers
mkdir -p $own/usr/sbin $own/usr/share/pacemaker $own/usr/lib/python3 "$HOME"
mkdir $own/usr/lib/x86_64-linux-gnu
program=$(readlink -f "${LAB_PROGRAM:-$(command -v systole)}")
for name in $("$program" --tool-names); do
    # A lab on Corosync keeps its programs.
    case ${LAB_PROGRAM:+on-}$name in on-corosync*) continue ;; esac
    ln -s "$program" $own/usr/sbin/$name
done
"$program" cib schemas $own/usr/share/pacemaker
for directory in /usr/sbin /usr/share /usr/lib/python3 /usr/lib/x86_64-linux-gnu; do
    layers=$own$directory
    for package in $PACKAGES; do
        [ ! -d $UNPACKED/$package$directory ] || layers=$layers:$UNPACKED/$package$directory
    done
    mount -t overlay overlay -o "lowerdir=$layers:$directory" $directory
done
[ -z "$PACKAGES" ] || cp -a $UNPACKED/crmsh/etc/crm/. /etc/crm
mkdir -p /etc/corosync/uidgid.d
"#;

impl LabBuilder {
    /// Installs `crm` and `pcs` on the hosts, with a daemon that they detect as Pacemaker.
    pub fn peers(self) -> anyhow::Result<Self> {
        let packages = if has_installed_peers() { Vec::new() } else { unpacked_packages()? };
        let mut lab = DIRECTORIES.iter().fold(self, |lab, directory| lab.persistent(*directory));
        for daemon in ["based", "controld", "fenced", "schedulerd"] {
            lab = lab.link(format!("/usr/lib/pacemaker/pacemaker-{daemon}"), systole());
        }
        let lab = lab.env("UNPACKED", UNPACKED).env("PACKAGES", packages.join(" "));
        let lab = lab.env("HOME", "/run/home");
        Ok(lab.command(["/bin/sh", "-c", &format!("{BOOT}await-recovery\nexec systole daemon\n")]))
    }

    /// Like `peers`, with the daemon as a unit. crmsh 5 asks systemd whether Pacemaker is running.
    pub fn peers_with_systemd(self) -> anyhow::Result<Self> {
        let lab = self.peers()?.systemd_after(BOOT);
        Ok(lab.link("/etc/systemd/system/pacemaker.service", "systole.service"))
    }
}

/// Checks and prepares the unpacked packages, and returns their names.
fn unpacked_packages() -> anyhow::Result<Vec<&'static str>> {
    let packages = [&PACKAGES[..], &LIBRARIES].concat();
    for package in &packages {
        let directory = Path::new(UNPACKED).join(package);
        ensure!(
            directory.is_dir(),
            "{} is missing: 'cargo xtask setup --full' unpacks {package} there",
            directory.display()
        );
    }
    // Precompile, as their installation does. Otherwise `crm` and `pcs` are compiled at each start.
    let sources = ["crmsh", "pcs"].map(|name| format!("{UNPACKED}/{name}/usr/lib/python3"));
    let mut compile = Command::new("/usr/bin/python3");
    let compiled = compile.args(["-m", "compileall", "-q"]).args(sources).status();
    let compiled = compiled.context("cannot run python3")?;
    ensure!(compiled.success(), "crm and pcs cannot be compiled: {compiled}");
    Ok(packages)
}
