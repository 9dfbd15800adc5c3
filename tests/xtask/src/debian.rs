//! Runs commands with the programs of a Debian system in which Pacemaker is installed.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::anyhow;

use crate::packages::{self, UNPACKED_IN};
use crate::{in_repository, run};

const FOR_TESTS: &str = "ansible-core ca-certificates crmsh dbus dpkg-dev gcc git iputils-arping iputils-ping \
    libc6-dev openssh-server pcs puppet-agent python3-apt sbd sosreport systemd-sysv";
const FOR_BENCHMARKS: &str = "corosync-qdevice corosync-qnetd fence-agents-ipmilan kmod mount sbd";
/// Installed, and also kept in the cache of apt, because lab hosts have no network.
const STACK: &str = "corosync pacemaker pacemaker-cli-utils pacemaker-common";

/// Replaces the system's directories with those in `$0`. The checkout and the toolchain stay in place.
const ENTER: &str = r#"set -e
# Replacing a file would unmount what the hosts of a concurrent test have mounted over it.
for file in /etc/hosts /etc/resolv.conf /etc/ssl/certs/ca-certificates.crt; do
    cmp -s $file "$0$file" || cp --remove-destination $file "$0$file"
done
mount --bind /usr/local "$0/usr/local"
# The kernel for hosts with a watchdog, and the mount point of its modules.
kernel=/var/cache/systole-tests/guest-kernel
if [ -d $kernel ]; then
    mkdir -p "$0$kernel" "$0/usr/lib/uml/modules"
    mount --bind $kernel "$0$kernel"
fi
for directory in /etc /usr /var; do
    mount --rbind "$0$directory" $directory
done
exec "$@"
"#;

/// The end-to-end tests of other groups that also run on Debian 13, for pcs, crmsh, Podman and systemd.
pub(crate) const SHARED_TESTS: [&str; 12] = [
    "container::a_bundle_has_health_checks_and_secrets",
    "container::a_container_is_failed_over_with_its_address",
    "container::engines::a_container_that_podman_believes_to_run_is_restarted",
    "container::engines::podman_hangs",
    "container::engines::podman_is_dead_at_boot",
    "container::engines::podman_runs_full",
    "demo::an_ordinary_user_can_try_it",
    "package::first_hour::a_pair_takes_six_answers_and_each_question_can_be_interrupted",
    "package::first_hour::setup_names_each_mistake_and_then_succeeds",
    "peers::crm_works",
    "peers::pcs_works",
    "systemd::units_are_started_watched_moved_and_stopped",
];

#[derive(Clone, Copy)]
pub(crate) struct Release {
    /// The name of its directory.
    name: &'static str,
    codename: &'static str,
    /// Installed in addition to the basic packages of the lab.
    packages: &'static str,
}

pub(crate) const DEBIAN_12: Release =
    Release { name: "debian-12", codename: "bookworm", packages: FOR_TESTS };
pub(crate) const DEBIAN_13: Release =
    Release { name: "debian-13", codename: "trixie", packages: FOR_TESTS };
/// Pacemaker 3 for the benchmarks. The tests' hosts boot systemd, which would start its quorum device.
pub(crate) const BASELINE: Release =
    Release { name: "baseline", codename: "trixie", packages: FOR_BENCHMARKS };

fn system(release: Release) -> PathBuf {
    Path::new(UNPACKED_IN).join(release.name)
}

pub(crate) fn run_inside(release: Release, command: &Command) -> anyhow::Result<()> {
    run(&mut inside(release, command)?)
}

/// Creates the system if necessary, and returns the command that runs `command` in it.
pub(crate) fn inside(release: Release, command: &Command) -> anyhow::Result<Command> {
    packages::can_install().map_err(|reason| anyhow!(reason))?;
    install(release)?;
    let mut outer = in_repository("unshare");
    outer.args(["--mount", "sh", "-c", ENTER]).arg(system(release));
    outer.arg(command.get_program()).args(command.get_args());
    outer.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    Ok(outer)
}

pub(crate) fn install(release: Release) -> anyhow::Result<()> {
    if system(release).exists() {
        return Ok(());
    }
    println!("Installing Debian {} in {}", release.codename, system(release).display());
    // An incomplete system must not have the final name.
    let new = system(release).with_extension("new");
    run(Command::new("rm").args(["-rf", "--one-file-system"]).arg(&new))?;
    std::fs::create_dir_all(&new)?;
    let mut make = Command::new("mmdebstrap");
    make.args(["--mode=unshare", "--quiet", "--variant=apt", "--skip=cleanup/apt"]);
    let basic = packages::BASIC.names().join(" ");
    make.arg(format!("--include={} {STACK} {basic}", release.packages));
    make.arg(format!(
        "--chrooted-customize-hook=apt-get install -qy --download-only --reinstall {STACK}"
    ));
    run(make.arg(release.codename).arg(&new))?;
    Ok(std::fs::rename(new, system(release))?)
}
