//! Debian's Pacemaker: the one that is installed, as under `cargo xtask baseline`, or else the packages that are
//! unpacked for the tests.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tests_lab::{LabBuilder, UNPACKED, systole};

/// Debian's `fence_ipmilan` has this name on the hosts, where `fence_ipmilan` is Systole's agent.
pub(crate) const DEBIAN_IPMI_AGENT: &str = "fence_debian_ipmilan";

/// `stonith-watchdog-timeout` for [`with_diskless_sbd`]: twice the default timeout of `sbd`, as is recommended.
pub(crate) const SBD_FENCING_TIMEOUT: &str = "10s";
/// Starts the daemons of a node. Corosync and `sbd` fork into the background once they are ready.
pub(crate) const START: &str = "corosync && { [ -z \"$SBD_WATCHDOG_DEV\" ] || /usr/sbin/sbd -p /run/sbd.pid watch; } && exec pacemakerd";

const COROSYNC: &str = "/usr/sbin/corosync";
const PROGRAM_PACKAGES: [&str; 3] = ["pacemaker", "pacemaker-cli-utils", "pacemaker-remote"];
const SCHEMA_PACKAGE: &str = "pacemaker-common";
const LIBRARY_PACKAGES: [&str; 10] = [
    "libaio1",
    "libcib27",
    "libcrmcluster29",
    "libcrmcommon34",
    "libcrmservice28",
    "liblrmd28",
    "libpacemaker1",
    "libpe-rules26",
    "libpe-status28",
    "libstonithd26",
];

/// Systole's package has a link of this name.
fn is_installed() -> bool {
    fs::symlink_metadata("/usr/sbin/pacemakerd").is_ok_and(|file| file.is_file())
}

/// The directory that stands for `/` in the paths of a package.
fn root_of(package: &str) -> PathBuf {
    if is_installed() { PathBuf::from("/") } else { Path::new(UNPACKED).join(package) }
}

/// Checks that Pacemaker's packages are installed or unpacked.
pub(crate) fn check_packages() -> anyhow::Result<()> {
    for package in PROGRAM_PACKAGES.iter().chain(&LIBRARY_PACKAGES).chain(&[SCHEMA_PACKAGE]) {
        let directory = root_of(package);
        ensure!(
            directory.is_dir(),
            "{} is missing: 'cargo xtask setup --full' unpacks it",
            directory.display()
        );
    }
    Ok(())
}

/// Checks the prerequisites for running a cluster.
pub(crate) fn check_daemons() -> anyhow::Result<()> {
    ensure!(Path::new(COROSYNC).exists(), "Debian's package corosync is missing");
    check_packages()
}

/// The path of Debian's `fence_ipmilan`.
pub(crate) fn debian_ipmi_agent() -> PathBuf {
    root_of("fence-agents").join("usr/sbin/fence_ipmilan")
}

fn sbd() -> PathBuf {
    root_of("sbd").join("usr/sbin/sbd")
}

/// Makes the nodes run `sbd` without disks. The hosts have no watchdog device, which does not change how long the
/// other nodes wait; `sbd` still resets a host that loses quorum.
pub(crate) fn with_diskless_sbd(lab: LabBuilder) -> anyhow::Result<LabBuilder> {
    ensure!(
        sbd().exists(),
        "{} is missing: 'cargo xtask setup --full' unpacks it",
        sbd().display()
    );
    Ok(lab
        .env("SBD_WATCHDOG_DEV", "/dev/null")
        .env("SBD_WATCHDOG_TIMEOUT", "5")
        .env("SBD_SYNC_RESOURCE_STARTUP", "yes")
        // These would act on the whole machine.
        .env("SBD_TIMEOUT_ACTION", "noflush,reboot")
        .env("SBD_MOVE_TO_ROOT_CGROUP", "no"))
}

/// A temporary directory with links to Pacemaker's programs and libraries.
///
/// All libraries are in one directory, because a long `LD_LIBRARY_PATH` would slow down the start
/// of each of Pacemaker's tools.
pub(crate) struct Installation {
    directory: tempfile::TempDir,
}

impl Installation {
    pub(crate) fn new() -> anyhow::Result<Self> {
        check_packages()?;
        let this = Self { directory: tempfile::Builder::new().prefix("pacemaker-").tempdir()? };
        // Most daemons run as the user hacluster.
        fs::set_permissions(this.directory.path(), fs::Permissions::from_mode(0o755))?;
        fs::create_dir(this.programs())?;
        fs::create_dir(this.libraries())?;
        if !is_installed() {
            link_all(&PROGRAM_PACKAGES, "usr/sbin", &this.programs())?;
            let libraries = format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH);
            link_all(&LIBRARY_PACKAGES, &libraries, &this.libraries())?;
        }

        for agent in ["fence_systole_ipmi", "fence_systole_redfish"] {
            symlink(systole(), this.program(agent))?;
        }
        symlink(debian_ipmi_agent(), this.program(DEBIAN_IPMI_AGENT))?;
        // Pacemaker recognizes a running `sbd` by the path of its program, so a link would not do.
        if sbd().exists() {
            fs::copy(sbd(), this.program("sbd"))?;
        }
        Ok(this)
    }

    fn programs(&self) -> PathBuf {
        self.directory.path().join("sbin")
    }

    fn libraries(&self) -> PathBuf {
        self.directory.path().join("lib")
    }

    pub(crate) fn program(&self, name: &str) -> PathBuf {
        self.programs().join(name)
    }

    /// The environment that the programs need.
    pub(crate) fn env(&self) -> [(&'static str, OsString); 5] {
        let schemas = root_of(SCHEMA_PACKAGE).join("usr/share/pacemaker");
        let tools = if is_installed() { PathBuf::from("/usr/sbin") } else { self.programs() };
        let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.programs().display());
        [
            ("LD_LIBRARY_PATH", self.libraries().into()),
            ("PCMK_schema_directory", schemas.into()),
            // The hosts have no syslog.
            ("PCMK_logfacility", "none".into()),
            ("HA_SBIN_DIR", tools.into()),
            ("PATH", path.into()),
        ]
    }

    /// Replaces Systole's tools by Pacemaker's on the hosts of a lab.
    pub(crate) fn add_to(&self, lab: LabBuilder) -> LabBuilder {
        let lab = if is_installed() { lab } else { lab.persistent("/usr/lib/pacemaker") };
        self.env().into_iter().fold(lab, |lab, (name, value)| lab.env(name, value))
    }

    /// The script that a host runs after each boot. It puts daemons and agents at the paths that
    /// are compiled into Pacemaker, and creates the directories that its package would create. It
    /// also hides SysRq, with which Pacemaker and `sbd` would reset this machine instead of their host.
    pub(crate) fn boot_script(&self) -> String {
        let programs = self.programs();
        let programs = programs.display();
        let package = root_of("pacemaker");
        let package = package.display();
        format!(
            "set -e
            for file in /proc/sysrq-trigger /proc/sys/kernel/sysrq; do
                [ ! -e $file ] || mount --bind /dev/null $file
            done
            if [ {package} != / ]; then
                agents=/usr/lib/ocf/resource.d/pacemaker
                mount --bind {package}/usr/lib/pacemaker /usr/lib/pacemaker
                mount -t overlay overlay -o lowerdir={package}$agents:$agents $agents
            fi
            mount -t overlay overlay -o lowerdir={programs}:/usr/sbin /usr/sbin
            cd /var/lib/pacemaker
            install -d -o hacluster -g haclient -m 750 cib pengine cores blackbox /var/log/pacemaker"
        )
    }
}

/// Fills the directory `to` with links to the files in `subdirectory` of each package.
fn link_all(packages: &[&str], subdirectory: &str, to: &Path) -> anyhow::Result<()> {
    for package in packages {
        let from = Path::new(UNPACKED).join(package).join(subdirectory);
        for entry in fs::read_dir(&from).with_context(|| format!("read {}", from.display()))? {
            let entry = entry?;
            symlink(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}
