//! Debian packages that the tests need.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail};

/// A package, and a file that exists if it is installed.
const NEEDED: &[(&str, &str)] = &[
    ("apache2-bin", "/usr/sbin/apache2"),
    ("bind9", "/usr/sbin/named"),
    ("bind9-host", "/usr/bin/host"),
    ("bird2", "/usr/sbin/bird"),
    ("busybox-static", "/usr/bin/busybox"),
    ("chromium", "/usr/bin/chromium"),
    ("chromium-driver", "/usr/bin/chromedriver"),
    ("conmon", "/usr/bin/conmon"),
    ("corosync", "/usr/sbin/corosync"),
    ("corosync-notifyd", "/usr/sbin/corosync-notifyd"),
    ("corosync-qdevice", "/usr/sbin/corosync-qdevice"),
    ("corosync-qnetd", "/usr/bin/corosync-qnetd"),
    ("curl", "/usr/bin/curl"),
    ("dbus", "/usr/bin/dbus-daemon"),
    ("dmsetup", "/usr/sbin/dmsetup"),
    ("docker.io", "/usr/sbin/dockerd"),
    ("dpkg-dev", "/usr/bin/dpkg-shlibdeps"),
    ("freeipmi-tools", "/usr/sbin/ipmipower"),
    ("gawk", "/usr/bin/gawk"),
    ("groff-base", "/usr/bin/groff"),
    ("ipmitool", "/usr/bin/ipmitool"),
    ("iproute2", "/usr/bin/ip"),
    ("iptables", "/usr/sbin/iptables"),
    ("iputils-ping", "/usr/bin/ping"),
    ("kmod", "/usr/sbin/modprobe"),
    ("ldap-utils", "/usr/bin/ldapsearch"),
    ("libfaketime", "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"),
    ("libnss3-tools", "/usr/bin/certutil"),
    ("libvirt-clients", "/usr/bin/virsh"),
    ("libvirt-daemon", "/usr/sbin/libvirtd"),
    ("libxml2-utils", "/usr/bin/xmllint"),
    ("mariadb-server", "/usr/sbin/mariadbd"),
    ("mmdebstrap", "/usr/bin/mmdebstrap"),
    ("netavark", "/usr/lib/podman/netavark"),
    ("nftables", "/usr/sbin/nft"),
    ("nginx-light", "/usr/sbin/nginx"),
    ("openipmi", "/usr/bin/ipmi_sim"),
    ("pacemaker-resource-agents", "/usr/lib/ocf/resource.d/pacemaker/ping"),
    ("podman", "/usr/bin/podman"),
    ("postgresql-15", "/usr/lib/postgresql/15/bin/initdb"),
    ("procps", "/usr/bin/ps"),
    ("psmisc", "/usr/bin/killall"),
    ("puma", "/usr/bin/puma"),
    ("python3", "/usr/bin/python3"),
    ("python3-dacite", "/usr/lib/python3/dist-packages/dacite"),
    ("python3-dateutil", "/usr/lib/python3/dist-packages/dateutil"),
    ("python3-lxml", "/usr/lib/python3/dist-packages/lxml"),
    ("python3-openssl", "/usr/lib/python3/dist-packages/OpenSSL"),
    ("python3-pexpect", "/usr/lib/python3/dist-packages/pexpect"),
    ("python3-pip", "/usr/bin/pip3"),
    ("python3-parallax", "/usr/lib/python3/dist-packages/parallax"),
    ("python3-pkg-resources", "/usr/lib/python3/dist-packages/pkg_resources"),
    ("python3-pycurl", "/usr/share/doc/python3-pycurl"),
    ("python3-pyparsing", "/usr/lib/python3/dist-packages/pyparsing"),
    ("python3-requests", "/usr/lib/python3/dist-packages/requests"),
    ("python3-tornado", "/usr/lib/python3/dist-packages/tornado"),
    ("python3-yaml", "/usr/lib/python3/dist-packages/yaml"),
    ("qemu-system-x86", "/usr/bin/qemu-system-x86_64"),
    ("rabbitmq-server", "/usr/sbin/rabbitmqctl"),
    ("redis-server", "/usr/bin/redis-server"),
    ("resource-agents", "/usr/lib/ocf/resource.d/heartbeat/pgsql"),
    ("rpm", "/usr/bin/rpmbuild"),
    ("rsync", "/usr/bin/rsync"),
    ("rsyslog", "/usr/sbin/rsyslogd"),
    ("ruby-backports", "/usr/share/doc/ruby-backports"),
    ("ruby-childprocess", "/usr/share/doc/ruby-childprocess"),
    ("ruby-ethon", "/usr/share/doc/ruby-ethon"),
    ("ruby-sinatra", "/usr/share/doc/ruby-sinatra"),
    ("runc", "/usr/sbin/runc"),
    ("sg3-utils", "/usr/bin/sg_persist"),
    ("slapd", "/usr/sbin/slapd"),
    ("systemd", "/lib/systemd/systemd"),
    ("tgt", "/usr/sbin/tgtd"),
    ("user-mode-linux", "/usr/bin/linux.uml"),
    ("vsftpd", "/usr/sbin/vsftpd"),
    ("wget", "/usr/bin/wget"),
    ("xinetd", "/usr/sbin/xinetd"),
];

/// Packages that are only unpacked, because they depend on Pacemaker's tools or on much that no test
/// needs, or change the settings of this machine.
const UNPACKED: &[&str] = &[
    "booth",
    "booth-pacemaker",
    "crmsh",
    "dlm-controld",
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
    "rpcbind",
    "sbd",
    "udev",
];
/// Packages of PyPI with their versions, which Debian does not have: one makes a client from the
/// description of the API, the other knows the messages that a collector of traces understands.
const FETCHED: &[(&str, &str)] =
    &[("openapi-python-client", "0.29.1"), ("opentelemetry-proto", "1.46.2")];
/// Where they are unpacked, each in a folder with its name, for the lab.
const UNPACKED_IN: &str = "/var/cache/systole-tests";

/// What is not installed yet.
pub(crate) struct Missing {
    packages: Vec<&'static str>,
    unpacked: Vec<&'static str>,
    fetched: Vec<(&'static str, &'static str)>,
}

/// The packages that are missing. An error if they, or the tests' hosts, need root and this is not.
pub(crate) fn missing() -> anyhow::Result<Missing> {
    let packages: Vec<&str> =
        NEEDED.iter().filter(|(_, file)| !Path::new(file).exists()).map(|(p, _)| *p).collect();
    if !is_root() {
        bail!(
            "the end-to-end tests make hosts and need root. Run this as root, or \
             'cargo xtask quick' for what does not.{}",
            if packages.is_empty() {
                String::new()
            } else {
                format!(" Packages that would be installed: {}", packages.join(", "))
            }
        );
    }
    let exists = |package: &str| Path::new(UNPACKED_IN).join(package).exists();
    let unpacked = UNPACKED.iter().filter(|package| !exists(package)).copied().collect();
    let fetched = FETCHED.iter().filter(|(package, _)| !exists(package)).copied().collect();
    Ok(Missing { packages, unpacked, fetched })
}

impl Missing {
    /// Upgrades what builds programs, if anything is to be installed: nothing can be linked in the middle of
    /// that, and [`Missing::install`] might do it otherwise.
    pub(crate) fn prepare(&self) -> anyhow::Result<()> {
        if self.is_nothing() {
            println!("All packages that the tests need are installed.");
            return Ok(());
        }
        apt(&["update", "-q"])?;
        apt(&["install", "-q", "-y", "--only-upgrade", "binutils", "gcc", "libc6-dev"])
    }

    fn is_nothing(&self) -> bool {
        self.packages.is_empty() && self.unpacked.is_empty() && self.fetched.is_empty()
    }

    /// Installs them, after naming them. Other programs can be built meanwhile.
    pub(crate) fn install(self) -> anyhow::Result<()> {
        let Missing { packages, unpacked, fetched } = self;
        if !packages.is_empty() {
            println!("Installing with apt-get: {}", packages.join(", "));
            let mut words = vec!["install", "-q", "-y", "--no-install-recommends"];
            words.extend(&packages);
            apt(&words)?;
        }
        unpacked.into_iter().try_for_each(unpack)?;
        fetched.into_iter().try_for_each(fetch)
    }
}

/// Installs a package of PyPI in its own folder.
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

/// Unpacks a package in its own folder, without installing or running anything.
fn unpack(package: &str) -> anyhow::Result<()> {
    println!("Unpacking {package} in {UNPACKED_IN}");
    let downloads = Path::new(UNPACKED_IN).join("downloads");
    let make = || format!("cannot make {}", downloads.display());
    std::fs::create_dir_all(&downloads).with_context(make)?;
    // A partly unpacked package must not count as complete.
    let script = format!(
        "set -e; cd {}; rm -rf {package} {package}_*; apt-get download -q {package}; \
         dpkg -x {package}_*.deb {package}; mv {package} {UNPACKED_IN}/",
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

pub(crate) fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|m| std::os::unix::fs::MetadataExt::uid(&m) == 0)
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
