//! `cargo xtask setup`: the Debian packages that the tests need.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, anyhow, bail};

/// The packages for a set of tests.
pub(crate) struct Packages {
    /// Each with a file that exists if it is installed.
    installed: &'static [(&'static str, &'static str)],
    unpacked: &'static [&'static str],
    fetched: &'static [(&'static str, &'static str)],
}

impl Packages {
    /// The names of the packages that are installed.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.installed.iter().map(|(name, _)| *name).collect()
    }

    fn not_installed(&self) -> Vec<&'static str> {
        let absent = self.installed.iter().filter(|(_, file)| !Path::new(file).exists());
        absent.map(|(package, _)| *package).collect()
    }

    fn not_unpacked(&self) -> Vec<&'static str> {
        self.unpacked.iter().copied().filter(|package| is_new(package)).collect()
    }
}

fn is_new(package: &str) -> bool {
    !Path::new(UNPACKED_IN).join(package).exists()
}

/// The packages for a simple cluster.
pub(crate) const BASIC: Packages = Packages { installed: FOR_LAB, unpacked: &[], fetched: &[] };
/// Additional packages for the tests in `.ci/end-to-end.txt`.
const CI: Packages = Packages { installed: FOR_CI, unpacked: UNPACKED_FOR_CI, fetched: &[] };
/// Additional packages for `--full`.
pub(crate) const FULL: Packages =
    Packages { installed: FOR_FULL, unpacked: UNPACKED_FOR_FULL, fetched: FETCHED };

/// Additional packages for the chaos tests.
pub(crate) const CHAOS: Packages = Packages { installed: FOR_CHAOS, unpacked: &[], fetched: &[] };

/// What installs the systems of the reference site and of the real services.
const BOOTSTRAP: Packages =
    Packages { installed: &[("mmdebstrap", "/usr/bin/mmdebstrap")], unpacked: &[], fetched: &[] };

const FOR_RELEASE: &[(&str, &str)] =
    &[("dpkg-dev", "/usr/bin/dpkg-shlibdeps"), ("rpm", "/usr/bin/rpmbuild")];

const FOR_CHAOS: &[(&str, &str)] = &[
    ("libfaketime", "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"),
    ("postgresql-15", "/usr/lib/postgresql/15/bin/initdb"),
];

const FOR_LAB: &[(&str, &str)] = &[
    ("busybox-static", "/usr/bin/busybox"),
    ("conmon", "/usr/bin/conmon"),
    ("curl", "/usr/bin/curl"),
    ("e2fsprogs", "/usr/sbin/mkfs.ext4"),
    ("ipmitool", "/usr/bin/ipmitool"),
    ("iproute2", "/usr/bin/ip"),
    ("iptables", "/usr/sbin/iptables"),
    ("netavark", "/usr/lib/podman/netavark"),
    ("nftables", "/usr/sbin/nft"),
    ("openipmi", "/usr/bin/ipmi_sim"),
    ("openssl", "/usr/bin/openssl"),
    ("podman", "/usr/bin/podman"),
    ("procps", "/usr/bin/ps"),
    ("python3", "/usr/bin/python3"),
    // One of its dependencies creates the user `hacluster`.
    ("resource-agents", "/usr/lib/ocf/resource.d/heartbeat/pgsql"),
    ("runc", "/usr/sbin/runc"),
    ("shellcheck", "/usr/bin/shellcheck"),
];

const FOR_CI: &[(&str, &str)] = &[
    ("aardvark-dns", "/usr/lib/podman/aardvark-dns"),
    ("corosync", "/usr/sbin/corosync"),
    ("corosync-notifyd", "/usr/sbin/corosync-notifyd"),
    ("corosync-qdevice", "/usr/sbin/corosync-qdevice"),
    ("corosync-qnetd", "/usr/bin/corosync-qnetd"),
    ("dbus", "/usr/bin/dbus-daemon"),
    ("dmsetup", "/usr/sbin/dmsetup"),
    ("docker-registry", "/usr/bin/docker-registry"),
    ("dpkg-dev", "/usr/bin/dpkg-shlibdeps"),
    ("gawk", "/usr/bin/gawk"),
    ("haproxy", "/usr/sbin/haproxy"),
    ("iputils-ping", "/usr/bin/ping"),
    ("kmod", "/usr/sbin/modprobe"),
    ("libnss3-tools", "/usr/bin/certutil"),
    ("libxml2-utils", "/usr/bin/xmllint"),
    ("openssh-client", "/usr/bin/ssh"),
    ("pacemaker-resource-agents", "/usr/lib/ocf/resource.d/pacemaker/ping"),
    ("patchelf", "/usr/bin/patchelf"),
    ("postgresql-15", "/usr/lib/postgresql/15/bin/initdb"),
    ("psmisc", "/usr/bin/killall"),
    ("python3-dacite", "/usr/lib/python3/dist-packages/dacite"),
    ("python3-dateutil", "/usr/lib/python3/dist-packages/dateutil"),
    ("python3-lxml", "/usr/lib/python3/dist-packages/lxml"),
    ("python3-openssl", "/usr/lib/python3/dist-packages/OpenSSL"),
    ("python3-parallax", "/usr/lib/python3/dist-packages/parallax"),
    ("python3-pexpect", "/usr/lib/python3/dist-packages/pexpect"),
    ("python3-pkg-resources", "/usr/lib/python3/dist-packages/pkg_resources"),
    ("python3-pycurl", "/usr/share/doc/python3-pycurl"),
    ("python3-pyparsing", "/usr/lib/python3/dist-packages/pyparsing"),
    ("python3-yaml", "/usr/lib/python3/dist-packages/yaml"),
    ("sg3-utils", "/usr/bin/sg_persist"),
    ("systemd", "/lib/systemd/systemd"),
    ("user-mode-linux", "/usr/bin/linux.uml"),
];

const FOR_FULL: &[(&str, &str)] = &[
    ("apache2-bin", "/usr/sbin/apache2"),
    ("bind9", "/usr/sbin/named"),
    ("bind9-host", "/usr/bin/host"),
    ("bird2", "/usr/sbin/bird"),
    ("checkpolicy", "/usr/bin/checkpolicy"),
    ("chromium", "/usr/bin/chromium"),
    ("chromium-driver", "/usr/bin/chromedriver"),
    ("createrepo-c", "/usr/bin/createrepo_c"),
    ("dnf", "/usr/bin/dnf"),
    ("docker.io", "/usr/sbin/dockerd"),
    ("fish", "/usr/bin/fish"),
    ("freeipmi-tools", "/usr/sbin/ipmipower"),
    ("gcc-aarch64-linux-gnu", "/usr/bin/aarch64-linux-gnu-gcc"),
    ("gcc-s390x-linux-gnu", "/usr/bin/s390x-linux-gnu-gcc"),
    ("groff-base", "/usr/bin/groff"),
    ("ldap-utils", "/usr/bin/ldapsearch"),
    ("libc6-dev-arm64-cross", "/usr/aarch64-linux-gnu/lib/libc.so"),
    ("libc6-dev-s390x-cross", "/usr/s390x-linux-gnu/lib/libc.so"),
    ("libfaketime", "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"),
    ("libvirt-clients", "/usr/bin/virsh"),
    ("libvirt-daemon", "/usr/sbin/libvirtd"),
    ("lintian", "/usr/bin/lintian"),
    ("logrotate", "/usr/sbin/logrotate"),
    ("mariadb-server", "/usr/sbin/mariadbd"),
    ("mmdebstrap", "/usr/bin/mmdebstrap"),
    ("nginx-light", "/usr/sbin/nginx"),
    ("pgbackrest", "/usr/bin/pgbackrest"),
    ("pgbouncer", "/usr/sbin/pgbouncer"),
    ("policycoreutils", "/usr/sbin/semodule"),
    ("puma", "/usr/bin/puma"),
    ("python3-pip", "/usr/bin/pip3"),
    ("python3-pyghmi", "/usr/lib/python3/dist-packages/pyghmi"),
    ("python3-requests", "/usr/lib/python3/dist-packages/requests"),
    ("python3-tornado", "/usr/lib/python3/dist-packages/tornado"),
    ("qemu-system-x86", "/usr/bin/qemu-system-x86_64"),
    ("qemu-user", "/usr/bin/qemu-s390x"),
    ("rabbitmq-server", "/usr/sbin/rabbitmqctl"),
    ("redis-server", "/usr/bin/redis-server"),
    ("rpm", "/usr/bin/rpmbuild"),
    ("rsync", "/usr/bin/rsync"),
    ("rsyslog", "/usr/sbin/rsyslogd"),
    ("ruby-backports", "/usr/share/doc/ruby-backports"),
    ("ruby-childprocess", "/usr/share/doc/ruby-childprocess"),
    ("ruby-ethon", "/usr/share/doc/ruby-ethon"),
    ("ruby-sinatra", "/usr/share/doc/ruby-sinatra"),
    ("selinux-utils", "/usr/sbin/selabel_lookup"),
    ("slapd", "/usr/sbin/slapd"),
    ("tgt", "/usr/sbin/tgtd"),
    ("vsftpd", "/usr/sbin/vsftpd"),
    ("wget", "/usr/bin/wget"),
    ("xinetd", "/usr/sbin/xinetd"),
    ("zsh", "/usr/bin/zsh"),
];

/// The kernel for emulated guests. This package only depends on the one with the current version in its name.
const KERNEL: &str = "linux-image-amd64";

/// Packages that are only unpacked, because they depend on Pacemaker's tools or on many unneeded packages, or
/// change this machine's settings.
const UNPACKED_FOR_CI: &[&str] = &[
    "crmsh",
    "drbd-utils",
    "fence-agents",
    "libaio1",
    "libcib27",
    "libcrmcluster29",
    "libcrmcommon34",
    "libcrmservice28",
    "libdevmapper-event1.02.1",
    "libisns0",
    "libopeniscsiusr",
    "libpe-rules26",
    "libpe-status28",
    "libstonithd26",
    "lvm2",
    "open-iscsi",
    "openssh-server",
    "pacemaker-common",
    "pcs",
    "sbd",
];

const UNPACKED_FOR_FULL: &[&str] = &[
    "booth",
    "booth-pacemaker",
    "dlm-controld",
    "gfs2-utils",
    "keyutils",
    "kpartx",
    "libcfg-dev",
    "libcmap-dev",
    "libcorosync-common-dev",
    "libcpg-dev",
    "libdlm3",
    "libdlmcontrol3",
    "libjson-c5",
    "liblrmd28",
    "libnfsidmap1",
    "libpacemaker1",
    "libpcp-pmda3",
    "libpcp3",
    "libqb-dev",
    "libquorum-dev",
    "libsam-dev",
    "libsam4",
    "libsanlock-client1",
    "liburcu8",
    "libvotequorum-dev",
    "libwrap0",
    KERNEL,
    "lvm2-lockd",
    "multipath-tools",
    "nfs-common",
    "nfs-kernel-server",
    "ocfs2-tools",
    "pacemaker",
    "pacemaker-cli-utils",
    "pacemaker-remote",
    "pcp",
    "pcp-conf",
    "prometheus",
    "prometheus-hacluster-exporter",
    "resource-agents-paf",
    "rpcbind",
    "udev",
];
/// PyPI packages that Debian lacks, with their versions: an OpenAPI client generator, and the message
/// definitions of the trace collector protocol.
const FETCHED: &[(&str, &str)] =
    &[("openapi-python-client", "0.29.1"), ("opentelemetry-proto", "1.46.2")];
/// The directory in which they are unpacked for the lab, one subdirectory per package.
pub(crate) const UNPACKED_IN: &str = "/var/cache/systole-tests";

/// Fails with the reason if tests that need root and packages cannot run here.
pub(crate) fn can_install() -> Result<(), String> {
    use std::os::unix::fs::MetadataExt;
    if !std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0) {
        return Err("needs root, to install packages and to create hosts".to_owned());
    }
    if !Path::new("/usr/bin/apt-get").exists() {
        return Err("needs Debian, to install packages with apt-get".to_owned());
    }
    Ok(())
}

/// Installs what CI needs.
pub(crate) fn setup() -> anyhow::Result<()> {
    can_install().map_err(|reason| anyhow!(reason))?;
    install(&BASIC)?;
    install(&CI)?;
    build_register_shim()?;
    install_services(Services::OfGate)?;

    // Debian unstable changes daily, and must not keep a change from landing.
    if let Err(error) = install_guest_kernel() {
        eprintln!("warning: guests will use Debian 12's slower kernel: {error:#}");
    }
    Ok(())
}

/// Installs what the full run needs.
pub(crate) fn setup_full() -> anyhow::Result<()> {
    setup()?;
    install(&FULL)?;
    install_services(Services::All)?;
    install_site_system()?;
    install_from_conda()
}

/// Installs what `cargo xtask release` needs.
pub(crate) fn setup_release() -> anyhow::Result<()> {
    can_install().map_err(|reason| anyhow!(reason))?;
    install(&Packages { installed: FOR_RELEASE, unpacked: &[], fetched: &[] })
}

/// Fails with the reason if [`setup`] is still necessary.
pub(crate) fn is_set_up() -> Result<(), String> {
    let absent = [BASIC.not_installed(), CI.not_installed(), CI.not_unpacked()].concat();
    match absent.first() {
        Some(package) => Err(format!("needs the package {package}: run 'cargo xtask setup'")),
        None if has_services(Services::OfGate) => Ok(()),
        None => Err("needs a system with real services: run 'cargo xtask setup'".to_owned()),
    }
}

/// Which rows of `tests/lab/tests/services/table.rs` can run.
#[derive(Clone, Copy)]
enum Services {
    OfGate,
    All,
}

impl Services {
    const SCRIPT: &str = include_str!("../../lab/services/system.sh");

    fn argument(self) -> &'static str {
        match self {
            Services::OfGate => "gate",
            Services::All => "all",
        }
    }

    /// The file in the system with the script that has made it.
    fn stamp(self) -> PathBuf {
        Path::new(UNPACKED_IN).join("services").join(format!("{}.sh", self.argument()))
    }
}

fn has_services(wanted: Services) -> bool {
    let is_current = |services: Services| {
        std::fs::read_to_string(services.stamp()).is_ok_and(|script| script == Services::SCRIPT)
    };
    is_current(wanted) || is_current(Services::All)
}

/// Installs the root file system of the hosts that run real services.
fn install_services(wanted: Services) -> anyhow::Result<()> {
    if has_services(wanted) {
        return Ok(());
    }
    install(&BOOTSTRAP)?;

    let system = Path::new(UNPACKED_IN).join("services");
    println!("Installing Debian 12 with services in {}", system.display());
    let mut script = Command::new("sh");
    script.args(["-c", Services::SCRIPT, "system.sh"]).arg(system).arg(wanted.argument());
    crate::quiet(&mut script)?;
    Ok(std::fs::write(wanted.stamp(), Services::SCRIPT)?)
}

/// Debian 12's guest kernel needs it on recent processors.
fn build_register_shim() -> anyhow::Result<()> {
    let name = "xstate.so";
    if !is_new(name) {
        return Ok(());
    }

    let mut compile = crate::in_repository("cc");
    compile.args(["-O2", "-Wall", "-shared", "-fPIC", "-Wl,-z,now", "tests/lab/programs/xstate.c"]);
    crate::quiet(compile.arg("-o").arg(Path::new(UNPACKED_IN).join(name)))
}

/// Its seccomp mode starts programs twice as fast as Debian 12's kernel.
fn install_guest_kernel() -> anyhow::Result<()> {
    unpack_from_unstable("guest-kernel", "user-mode-linux", "linux.uml")
}

/// Makes the disk image from which the reference site's hosts are installed, unless this version of the script has made it.
pub(crate) fn install_site_system() -> anyhow::Result<()> {
    const SYSTEM_SCRIPT: &str = include_str!("../../lab/site/system.sh");
    let image = Path::new(UNPACKED_IN).join("site.img");
    let made_by = image.with_extension("sh");
    if image.exists()
        && std::fs::read_to_string(&made_by).is_ok_and(|script| script == SYSTEM_SCRIPT)
    {
        return Ok(());
    }

    install(&BOOTSTRAP)?;

    println!("Installing Debian 13 in {}", image.display());
    crate::run(Command::new("sh").args(["-c", SYSTEM_SCRIPT, "system.sh"]).arg(&image))?;
    Ok(std::fs::write(made_by, SYSTEM_SCRIPT)?)
}

fn unpack_from_unstable(name: &str, package: &str, program: &str) -> anyhow::Result<()> {
    if !is_new(name) {
        return Ok(());
    }

    println!("Unpacking Debian unstable's {package} in {UNPACKED_IN}/{name}");
    apt(&["update", "-q"])?;
    let mut script = Command::new("sh");
    script.args(["-c", include_str!("unstable.sh"), "unstable.sh"]);
    crate::quiet(script.arg(Path::new(UNPACKED_IN).join(name)).args([package, program]))
}

/// Prints and installs the missing packages.
pub(crate) fn install(packages: &Packages) -> anyhow::Result<()> {
    let absent = packages.not_installed();
    let unpacked = packages.not_unpacked();
    if !absent.is_empty() || !unpacked.is_empty() {
        apt(&["update", "-q"])?;
    }
    if !absent.is_empty() {
        println!("Installing with apt-get: {}", absent.join(", "));
        apt(&[&["install", "-q", "-y", "--no-install-recommends"], &absent[..]].concat())?;
    }
    unpacked.into_iter().try_for_each(unpack)?;
    packages.fetched.iter().copied().filter(|(package, _)| is_new(package)).try_for_each(fetch)
}

/// Installs a current Docker Compose, PostgreSQL 16 to 18 and RHEL 9's glibc, which Debian 12 lacks, from conda-forge.
fn install_from_conda() -> anyhow::Result<()> {
    for (directory, file, packages) in [
        ("postgresql-16", "bin/postgres", &["postgresql=16"][..]),
        ("docker-compose", "bin/docker-compose", &["docker-compose"]),
        ("postgresql-17", "bin/postgres", &["postgresql=17"]),
        ("postgresql-18", "bin/postgres", &["postgresql=18"]),
        (
            "glibc-2.34",
            "x86_64-conda-linux-gnu/sysroot/lib64",
            &["sysroot_linux-64=2.34", "libgcc"],
        ),
    ] {
        let prefix = Path::new(UNPACKED_IN).join(directory);
        if !prefix.join(file).exists() {
            println!("Installing {}", prefix.display());
            crate::conda::install(&prefix, packages)?;
        }
    }
    // Debian 12's pgBackRest is older than these releases of PostgreSQL.
    unpack_from_unstable("pgbackrest", "pgbackrest", "pgbackrest")
}

/// Installs a PyPI package in its own directory.
fn fetch((name, version): (&str, &str)) -> anyhow::Result<()> {
    println!("Installing {name} {version} in {UNPACKED_IN}");
    let script = format!(
        "set -e; cd {UNPACKED_IN}; rm -rf {name}.new; /usr/bin/python3 -m pip install --quiet --target \
         {name}.new {name}=={version}; mv {name}.new {name}"
    );
    let status = Command::new("sh").args(["-c", &script]).stdin(Stdio::null()).status();
    if !status.context("cannot run sh")?.success() {
        bail!("installing {name} in {UNPACKED_IN} with pip failed");
    }
    Ok(())
}

/// Unpacks a package in its own directory, without installing or running anything.
fn unpack(package: &str) -> anyhow::Result<()> {
    println!("Unpacking {package} in {UNPACKED_IN}");
    let downloads = Path::new(UNPACKED_IN).join("downloads");
    let make = || format!("cannot make {}", downloads.display());
    std::fs::create_dir_all(&downloads).with_context(make)?;
    let source = match package {
        KERNEL => format!("$(apt-cache depends {KERNEL} | sed -n 's/^ *Depends: //p')"),
        _ => package.to_owned(),
    };
    // A partly unpacked package must not count as complete.
    let script = format!(
        "set -e; cd {}; name={source}; rm -rf {package} \"$name\"_*; apt-get download -q \"$name\"; \
         dpkg -x \"$name\"_*.deb {package}; mv {package} {UNPACKED_IN}/",
        downloads.display()
    );
    let status = Command::new("sh")
        .args(["-c", &script])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .status()
        .context("cannot run sh")?;
    if !status.success() {
        bail!("unpacking {package} in {UNPACKED_IN} failed");
    }
    Ok(())
}

/// The programs through which Debian's packages start and enable services.
const SERVICE_HELPERS: [&str; 5] =
    ["deb-systemd-helper", "deb-systemd-invoke", "invoke-rc.d", "systemctl", "update-rc.d"];

/// The packages' scripts find `true` under the names of those programs. `policy-rc.d` would not keep a service from
/// being enabled, and could outlast an interruption.
fn apt(words: &[&str]) -> anyhow::Result<()> {
    let stand_ins = tempfile::tempdir()?;
    for name in SERVICE_HELPERS {
        std::os::unix::fs::symlink("/bin/true", stand_ins.path().join(name))?;
    }

    let status = Command::new("apt-get")
        .arg(format!("-oDPkg::Path={}:/usr/sbin:/usr/bin:/sbin:/bin", stand_ins.path().display()))
        .args(words)
        .env("DEBIAN_FRONTEND", "noninteractive")
        // For the packages that call systemctl by its path.
        .env("SYSTEMD_OFFLINE", "1")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .status()
        .context("cannot run apt-get; this needs Debian")?;
    if !status.success() {
        bail!("apt-get {} failed", words.join(" "));
    }
    Ok(())
}
