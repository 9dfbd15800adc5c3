//! Hosts with systemd as PID 1.
//!
//! Like all lab hosts they share the machine's files, but not its units: systemd only sees the units in the
//! host's own `/etc/systemd/system`, which start D-Bus and the cluster daemon. So none of the machine's
//! services is started again, and a host boots in less than a second.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use crate::LabBuilder;
use crate::cluster::systole;

/// Required programs.
pub(crate) const PROGRAMS: &[&str] = &["/lib/systemd/systemd", "/usr/bin/dbus-daemon"];
const UNITS: &str = "/etc/systemd/system";
/// The environment variable with the directory of the lab's control groups.
const GROUP: &str = "LAB_CONTROL_GROUP";
/// The environment variable with the hosts' root file system, if it is not this machine's.
const SYSTEM: &str = "LAB_SYSTEM";

/// Runs as PID 1 and then executes systemd, which needs its own cgroup tree and would take the host name from
/// the machine's file. Generators would create units for the machine's services.
const BOOT: &str = r#"set -e
ln -s "$(readlink /proc/$$/fd/1)" /run/console
printf 'PATH=%s\nHA_SBIN_DIR=%s\n' "$PATH" "$HA_SBIN_DIR" >/run/environment
hostname >/run/hostname
[ ! -e /etc/hostname ] || mount --bind /run/hostname /etc/hostname
mount -t cgroup2 none /sys/fs/cgroup
group="/sys/fs/cgroup/$LAB_CONTROL_GROUP/$(hostname)"
[ ! -d "$group" ] || find "$group" -mindepth 1 -depth -type d -exec rmdir {} +
mkdir -p "$group"
echo $$ >"$group/cgroup.procs"
umount /sys/fs/cgroup
exec unshare --cgroup sh -c 'mount -t cgroup2 none /sys/fs/cgroup
exec env container=lab "SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/systemd/system$LAB_UNITS" \
    SYSTEMD_GENERATOR_PATH=/run/none SYSTEMD_LOG_TARGET=null /lib/systemd/systemd --system --show-status=no'
"#;

/// Runs first: mounts private overlays over the directories that packages change, and hides the machine's
/// units.
const OWN_FILES: &str = r#"set -e
cp -a /etc/systemd/system /run/units
cp /etc/hosts /run/hosts
for directory in /etc /usr /var; do
    own=/run/own$directory
    mkdir -p $own/upper $own/work
    mount -t overlay overlay -o "lowerdir=$LAB_SYSTEM$directory,upperdir=$own/upper,workdir=$own/work" $directory
done
rm -r /etc/systemd/system
cp -a /run/units /etc/systemd/system
cp /run/hosts /etc/hosts
mount -t tmpfs tmpfs /usr/lib/systemd/system
# The index of manual pages takes longer than the rest of an installation.
rm -f /var/lib/man-db/auto-update
export LAB_UNITS=:/usr/lib/systemd/system
"#;

/// The environment variable with the directories that a host on such a system keeps.
const KEPT: &str = "LAB_KEPT";

/// Runs first: replaces the machine's directories by private overlays of a system's, whose units are all visible.
const WHOLE_SYSTEM: &str = r#"set -e
for directory in /etc /usr /var; do
    own=/run/own$directory
    mkdir -p $own/upper $own/work /run/system$directory
    mount -t overlay overlay -o "lowerdir=$LAB_SYSTEM$directory,upperdir=$own/upper,workdir=$own/work" /run/system$directory
done
for directory in $LAB_KEPT; do
    mkdir -p /run/system$directory
    mount --bind $directory /run/system$directory
done
cp /etc/hosts /run/system/etc/hosts
for directory in /etc /var /usr; do
    mount --rbind /run/system$directory $directory
done
# Some units mount /dev/log, which journald would create. That must not happen in the machine's /dev.
mkdir /run/dev
mount -t tmpfs -o mode=755 tmpfs /run/dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/fd /dev/std* /run/dev
mkdir -m 1777 /run/dev/shm
ln -s pts/ptmx /run/dev/ptmx
touch /run/dev/log
mount --move /run/dev /dev
systemd-tmpfiles --create --prefix=/run
export LAB_UNITS=:/usr/lib/systemd/system
"#;

/// As in the distribution, but only with the host's units.
const TARGETS: &[(&str, &str)] = &[
    ("sysinit.target", "DefaultDependencies=no"),
    ("sockets.target", ""),
    ("shutdown.target", "DefaultDependencies=no"),
    (
        "basic.target",
        "DefaultDependencies=no\nRequires=sysinit.target\nWants=sockets.target\n\
         After=sysinit.target sockets.target",
    ),
    (
        "multi-user.target",
        "Requires=basic.target dbus.socket\nAfter=basic.target\nAllowIsolate=yes",
    ),
];

const DBUS_SOCKET: &str = "[Socket]\nListenStream=/run/dbus/system_bus_socket\n";
const DBUS: &str = "[Unit]\nRequires=dbus.socket\n[Service]\nType=notify\nNotifyAccess=main\n\
    ExecStart=/usr/bin/dbus-daemon --system --address=systemd: --nofork --nopidfile \
    --systemd-activation\n";

/// The unit that this repository provides.
const SYSTOLE: &str = include_str!("../../../cli/systole/systemd/systole.service");

impl LabBuilder {
    /// Runs systemd as PID 1 of the hosts, and the cluster daemon as a unit.
    pub fn systemd(self) -> Self {
        self.systemd_after("")
    }

    /// Like `systemd`, with a script that runs before it.
    pub(crate) fn systemd_after(self, script: &str) -> Self {
        let daemon = format!(
            "[Service]\nEnvironmentFile=/run/environment\nStandardOutput=append:/run/console\n\
             StandardError=append:/run/console\nExecStart=\nExecStart={} daemon\n",
            systole().display()
        );
        self.boot(&format!("{script}{BOOT}"))
            .unit("systole.service", SYSTOLE)
            .unit("systole.service.d/lab.conf", &daemon)
            .link(format!("{UNITS}/multi-user.target.wants/systole.service"), "../systole.service")
    }

    /// Like `systemd`, with `/etc`, `/usr` and `/var` from the system in this directory, whose units are installed but
    /// not enabled. Only the directories that are persistent already keep their changes when a host is powered off, so
    /// `script` runs at each boot. Outsiders get the system too, but no daemon.
    pub fn systemd_on(self, system: &Path, script: &str) -> Self {
        let mut kept = vec![UNITS.to_owned()];
        kept.extend(self.persistent.iter().map(|directory| directory.display().to_string()));

        self.env(SYSTEM, system)
            .env(KEPT, kept.join(" "))
            .systemd_after(&format!("{WHOLE_SYSTEM}{script}\n"))
            .unit("systole.service.d/nodes.conf", "[Unit]\nConditionHost=node*\n")
    }

    /// Runs systemd as PID 1 of the hosts, without the cluster daemon.
    pub fn only_systemd(self) -> Self {
        self.boot(BOOT)
    }

    /// Runs systemd as PID 1 of hosts on which packages can be installed and removed. The hosts start with
    /// the machine's packages, and lose their changes when powered off.
    pub fn packages(self) -> Self {
        self.boot(&format!("{OWN_FILES}{BOOT}"))
    }

    /// Like `packages`, with `/etc`, `/usr` and `/var` from the system in this directory, which needs systemd
    /// and D-Bus.
    pub fn packages_on(self, system: &Path) -> Self {
        self.env(SYSTEM, system).packages()
    }

    fn boot(mut self, script: &str) -> Self {
        self.systemd = true;
        let mut lab = self.command(["/bin/sh", "-c", script]).persistent(UNITS);
        for (name, text) in TARGETS {
            lab = lab.unit(name, &format!("[Unit]\n{text}\n"));
        }
        lab.link(format!("{UNITS}/default.target"), "multi-user.target")
            .unit("dbus.socket", DBUS_SOCKET)
            .unit("dbus.service", DBUS)
    }

    /// Adds a unit to the hosts.
    pub fn unit(self, name: &str, text: &str) -> Self {
        self.content(format!("{UNITS}/{name}"), text)
    }
}

/// The control groups of a lab's hosts, which are not removed with their processes.
pub(crate) struct ControlGroups {
    name: String,
}

impl ControlGroups {
    /// Named after the lab's directory, which is unique.
    pub(crate) fn new(directory: &Path) -> Self {
        let name = directory.file_name().unwrap_or_default();
        Self { name: name.to_string_lossy().into_owned() }
    }

    pub(crate) fn env(&self) -> (OsString, OsString) {
        (GROUP.into(), self.name.clone().into())
    }
}

impl Drop for ControlGroups {
    fn drop(&mut self) {
        // The machine may have its version 2 hierarchy mounted anywhere, or not at all.
        let script = format!(
            "mount -t cgroup2 none /sys/fs/cgroup && \
             find /sys/fs/cgroup/{} -depth -type d -exec rmdir {{}} +",
            self.name
        );
        let removed = Command::new("unshare").args(["--mount", "sh", "-c", &script]).status();
        if !removed.is_ok_and(|status| status.success()) {
            eprintln!("control groups are left behind: {}", self.name);
        }
    }
}
