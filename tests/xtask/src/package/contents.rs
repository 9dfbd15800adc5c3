//! The packages, and the files that they take from the repository.

/// A file's path in the package and in the repository.
pub(super) type File = (&'static str, &'static str);

pub(super) struct Package {
    pub(super) name: &'static str,
    pub(super) program: &'static str,
    /// The Debian control file.
    pub(super) control: &'static str,
    pub(super) has_rpm: bool,
    /// Whether the package contains the tools, the agents and the manual.
    pub(super) is_main: bool,
    /// Whether the package coexists with Corosync, and omits Corosync's tools and libraries.
    pub(super) keeps_corosync: bool,
    /// Debian maintainer scripts: name, and file in [`super::SOURCES`].
    pub(super) scripts: &'static [(&'static str, &'static str)],
    pub(super) files: &'static [File],
    pub(super) links: &'static [(&'static str, &'static str)],
}

/// A package is skipped if its program has not been built.
pub(super) const PACKAGES: [Package; 3] = [
    Package {
        name: "systole",
        program: "systole",
        control: "control",
        has_rpm: true,
        is_main: true,
        keeps_corosync: false,
        scripts: &[
            ("preinst", "preinst"),
            ("postinst", "postinst"),
            ("prerm", "prerm"),
            ("postrm", "postrm"),
        ],
        files: &[
            ("etc/ld.so.conf.d/00-systole.conf", "cli/systole/package/ld.so.conf"),
            (
                "usr/lib/systemd/system/corosync-qdevice.service.d/systole.conf",
                "cli/systole/package/beside.conf",
            ),
            ("usr/share/lintian/overrides/systole", "cli/systole/package/lintian-overrides"),
        ],
        links: &[("usr/lib/systemd/system/corosync.service", "systole.service")],
    },
    Package {
        name: "systole-on-corosync",
        program: "systole",
        control: "control-on-corosync",
        has_rpm: false,
        is_main: true,
        keeps_corosync: true,
        scripts: &[
            ("postinst", "postinst-on-corosync"),
            ("prerm", "prerm"),
            ("postrm", "postrm-on-corosync"),
        ],
        files: &[
            (
                "usr/lib/systemd/system/systole.service.d/on-corosync.conf",
                "cli/systole/package/on-corosync.conf",
            ),
            (
                "usr/share/lintian/overrides/systole-on-corosync",
                "cli/systole/package/lintian-overrides-on-corosync",
            ),
        ],
        links: &[],
    },
    Package {
        name: "systole-web",
        program: "systole-web",
        control: "control-web",
        has_rpm: true,
        is_main: false,
        keeps_corosync: false,
        scripts: &[("postinst", "postinst-web"), ("prerm", "prerm-web"), ("postrm", "postrm-web")],
        files: &[
            ("usr/lib/firewalld/services/systole-web.xml", "cli/systole/package/firewalld-web.xml"),
            (
                "usr/lib/systemd/system/systole-web.service",
                "web/server/systemd/systole-web.service",
            ),
            ("usr/share/systole-web/alerts.yml", "web/monitoring/alerts.yml"),
            ("usr/share/systole-web/dashboard.json", "web/monitoring/dashboard.json"),
        ],
        links: &[],
    },
];

/// Additional files of all packages that contain the tools.
pub(super) const FILES: [File; 12] = [
    ("etc/apt/apt.conf.d/01autoremove-systole", "cli/systole/package/apt.conf"),
    ("etc/logrotate.d/pacemaker", "cli/systole/logrotate/systole"),
    ("etc/needrestart/conf.d/systole.conf", "cli/systole/package/needrestart.conf"),
    ("usr/lib/firewalld/services/systole.xml", "cli/systole/package/firewalld.xml"),
    ("usr/lib/firewalld/services/systole-witness.xml", "cli/systole/package/firewalld-witness.xml"),
    ("usr/lib/systemd/system/sbd.service.d/systole.conf", "cli/systole/package/beside.conf"),
    ("usr/lib/systemd/system/systole.service", "cli/systole/systemd/systole.service"),
    ("usr/lib/systemd/system/systole-remote.service", "cli/systole/systemd/systole-remote.service"),
    (
        "usr/lib/systemd/system/systole-witness.service",
        "cli/systole/systemd/systole-witness.service",
    ),
    ("usr/lib/sysusers.d/systole.conf", "cli/systole/package/sysusers.conf"),
    ("usr/lib/tmpfiles.d/systole.conf", "cli/systole/package/tmpfiles.conf"),
    ("usr/share/systole/schema.json", "manual/src/schema.json"),
];
/// Unit aliases used by `pcs`, Ansible roles and `After=` lines.
pub(super) const LINKS: [(&str, &str); 2] = [
    ("usr/lib/systemd/system/pacemaker.service", "systole.service"),
    ("usr/lib/systemd/system/pacemaker_remote.service", "systole-remote.service"),
];
