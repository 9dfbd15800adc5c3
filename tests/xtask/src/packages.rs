//! Debian packages that the tests need.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail};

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
}

/// The packages for the gate.
pub(crate) const GATE: Packages = Packages { installed: FOR_GATE, unpacked: &[], fetched: &[] };
/// Additional packages for `--full`.
pub(crate) const FULL: Packages =
    Packages { installed: FOR_FULL, unpacked: UNPACKED, fetched: FETCHED };

/// Additional packages for the chaos tests.
pub(crate) const CHAOS: Packages = Packages { installed: FOR_CHAOS, unpacked: &[], fetched: &[] };

const FOR_CHAOS: &[(&str, &str)] = &[
    ("libfaketime", "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"),
    ("postgresql-15", "/usr/lib/postgresql/15/bin/initdb"),
];

const FOR_GATE: &[(&str, &str)] = &[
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

const FOR_FULL: &[(&str, &str)] = &[
    ("aardvark-dns", "/usr/lib/podman/aardvark-dns"),
    ("apache2-bin", "/usr/sbin/apache2"),
    ("bind9", "/usr/sbin/named"),
    ("bind9-host", "/usr/bin/host"),
    ("bird2", "/usr/sbin/bird"),
    ("checkpolicy", "/usr/bin/checkpolicy"),
    ("chromium", "/usr/bin/chromium"),
    ("chromium-driver", "/usr/bin/chromedriver"),
    ("corosync", "/usr/sbin/corosync"),
    ("corosync-notifyd", "/usr/sbin/corosync-notifyd"),
    ("corosync-qdevice", "/usr/sbin/corosync-qdevice"),
    ("corosync-qnetd", "/usr/bin/corosync-qnetd"),
    ("createrepo-c", "/usr/bin/createrepo_c"),
    ("dbus", "/usr/bin/dbus-daemon"),
    ("dmsetup", "/usr/sbin/dmsetup"),
    ("dnf", "/usr/bin/dnf"),
    ("docker-registry", "/usr/bin/docker-registry"),
    ("docker.io", "/usr/sbin/dockerd"),
    ("dpkg-dev", "/usr/bin/dpkg-shlibdeps"),
    ("fish", "/usr/bin/fish"),
    ("freeipmi-tools", "/usr/sbin/ipmipower"),
    ("gawk", "/usr/bin/gawk"),
    ("gcc-aarch64-linux-gnu", "/usr/bin/aarch64-linux-gnu-gcc"),
    ("gcc-s390x-linux-gnu", "/usr/bin/s390x-linux-gnu-gcc"),
    ("groff-base", "/usr/bin/groff"),
    ("haproxy", "/usr/sbin/haproxy"),
    ("iputils-ping", "/usr/bin/ping"),
    ("kmod", "/usr/sbin/modprobe"),
    ("ldap-utils", "/usr/bin/ldapsearch"),
    ("libc6-dev-arm64-cross", "/usr/aarch64-linux-gnu/lib/libc.so"),
    ("libc6-dev-s390x-cross", "/usr/s390x-linux-gnu/lib/libc.so"),
    ("libfaketime", "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"),
    ("libnss3-tools", "/usr/bin/certutil"),
    ("libvirt-clients", "/usr/bin/virsh"),
    ("libvirt-daemon", "/usr/sbin/libvirtd"),
    ("libxml2-utils", "/usr/bin/xmllint"),
    ("lintian", "/usr/bin/lintian"),
    ("logrotate", "/usr/sbin/logrotate"),
    ("mariadb-server", "/usr/sbin/mariadbd"),
    ("mmdebstrap", "/usr/bin/mmdebstrap"),
    ("nginx-light", "/usr/sbin/nginx"),
    ("pacemaker-resource-agents", "/usr/lib/ocf/resource.d/pacemaker/ping"),
    ("pgbackrest", "/usr/bin/pgbackrest"),
    ("pgbouncer", "/usr/sbin/pgbouncer"),
    ("policycoreutils", "/usr/sbin/semodule"),
    ("postgresql-15", "/usr/lib/postgresql/15/bin/initdb"),
    ("psmisc", "/usr/bin/killall"),
    ("puma", "/usr/bin/puma"),
    ("python3-dacite", "/usr/lib/python3/dist-packages/dacite"),
    ("python3-dateutil", "/usr/lib/python3/dist-packages/dateutil"),
    ("python3-lxml", "/usr/lib/python3/dist-packages/lxml"),
    ("python3-openssl", "/usr/lib/python3/dist-packages/OpenSSL"),
    ("python3-pexpect", "/usr/lib/python3/dist-packages/pexpect"),
    ("python3-pip", "/usr/bin/pip3"),
    ("python3-parallax", "/usr/lib/python3/dist-packages/parallax"),
    ("python3-pkg-resources", "/usr/lib/python3/dist-packages/pkg_resources"),
    ("python3-pycurl", "/usr/share/doc/python3-pycurl"),
    ("python3-pyghmi", "/usr/lib/python3/dist-packages/pyghmi"),
    ("python3-pyparsing", "/usr/lib/python3/dist-packages/pyparsing"),
    ("python3-requests", "/usr/lib/python3/dist-packages/requests"),
    ("python3-tornado", "/usr/lib/python3/dist-packages/tornado"),
    ("python3-yaml", "/usr/lib/python3/dist-packages/yaml"),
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
    ("sg3-utils", "/usr/bin/sg_persist"),
    ("slapd", "/usr/sbin/slapd"),
    ("systemd", "/lib/systemd/systemd"),
    ("tgt", "/usr/sbin/tgtd"),
    ("user-mode-linux", "/usr/bin/linux.uml"),
    ("vsftpd", "/usr/sbin/vsftpd"),
    ("wget", "/usr/bin/wget"),
    ("xinetd", "/usr/sbin/xinetd"),
    ("zsh", "/usr/bin/zsh"),
];

/// The kernel for emulated guests. This package only depends on the one with the current version in its name.
const KERNEL: &str = "linux-image-amd64";

/// Packages that are only unpacked, because they depend on Pacemaker's tools or on many unneeded packages, or
/// change this machine's settings.
const UNPACKED: &[&str] = &[
    "booth",
    "booth-pacemaker",
    "crmsh",
    "dlm-controld",
    "drbd-utils",
    "fence-agents",
    "gfs2-utils",
    "keyutils",
    "kpartx",
    "libaio1",
    "libcfg-dev",
    "libcib27",
    "libcmap-dev",
    "libcorosync-common-dev",
    "libcpg-dev",
    "libcrmcluster29",
    "libcrmcommon34",
    "libcrmservice28",
    "libdevmapper-event1.02.1",
    "libdlm3",
    "libdlmcontrol3",
    "libisns0",
    "libjson-c5",
    "liblrmd28",
    "libnfsidmap1",
    "libopeniscsiusr",
    "libpacemaker1",
    "libpcp-pmda3",
    "libpcp3",
    "libpe-rules26",
    "libpe-status28",
    "libqb-dev",
    "libquorum-dev",
    "libsam-dev",
    "libsam4",
    "libsanlock-client1",
    "libstonithd26",
    "liburcu8",
    "libvotequorum-dev",
    "libwrap0",
    KERNEL,
    "lvm2",
    "lvm2-lockd",
    "multipath-tools",
    "nfs-common",
    "nfs-kernel-server",
    "ocfs2-tools",
    "open-iscsi",
    "openssh-server",
    "pacemaker",
    "pacemaker-cli-utils",
    "pacemaker-common",
    "pacemaker-remote",
    "pcp",
    "pcp-conf",
    "pcs",
    "prometheus",
    "prometheus-hacluster-exporter",
    "resource-agents-paf",
    "rpcbind",
    "sbd",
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

/// Prints and installs the missing packages.
pub(crate) fn install(packages: &Packages) -> anyhow::Result<()> {
    let absent = packages.installed.iter().filter(|(_, file)| !Path::new(file).exists());
    let absent: Vec<&str> = absent.map(|(package, _)| *package).collect();
    let is_new = |package: &str| !Path::new(UNPACKED_IN).join(package).exists();
    let unpacked: Vec<&str> = packages.unpacked.iter().copied().filter(|p| is_new(p)).collect();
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
pub(crate) fn install_from_conda() -> anyhow::Result<()> {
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
    Ok(())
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

fn apt(words: &[&str]) -> anyhow::Result<()> {
    // The installation must not start services: the tests start those that they need.
    let status = Command::new("apt-get")
        .args(words)
        .env("DEBIAN_FRONTEND", "noninteractive")
        .env("RUNLEVEL", "1")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .status()
        .context("cannot run apt-get; this needs Debian")?;
    if !status.success() {
        bail!("apt-get {} failed", words.join(" "));
    }
    Ok(())
}
