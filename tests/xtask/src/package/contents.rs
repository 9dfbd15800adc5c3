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
    /// The units of the replaced packages, each with the unit that it follows.
    pub(super) old_units: &'static [(&'static str, &'static str)],
}

/// `pcs`, configuration management and `After=` lines use these names.
const COROSYNC: (&str, &str) = ("corosync", "systole");
const PACEMAKER: (&str, &str) = ("pacemaker", "systole");
const PACEMAKER_REMOTE: (&str, &str) = ("pacemaker_remote", "systole-remote");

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
        old_units: &[COROSYNC, PACEMAKER, PACEMAKER_REMOTE],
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
        old_units: &[PACEMAKER, PACEMAKER_REMOTE],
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
        old_units: &[],
    },
];

/// Additional files of all packages that contain the tools.
pub(super) const FILES: [File; 14] = [
    ("etc/apt/apt.conf.d/01autoremove-systole", "cli/systole/package/apt.conf"),
    ("etc/logrotate.d/pacemaker", "cli/systole/logrotate/systole"),
    ("etc/needrestart/conf.d/systole.conf", "cli/systole/package/needrestart.conf"),
    ("usr/lib/firewalld/services/systole.xml", "cli/systole/package/firewalld.xml"),
    ("usr/lib/firewalld/services/systole-witness.xml", "cli/systole/package/firewalld-witness.xml"),
    ("usr/lib/systemd/system/sbd.service.d/systole.conf", "cli/systole/package/beside.conf"),
    ("usr/lib/systemd/system/systole.service", "cli/systole/systemd/systole.service"),
    (
        "usr/lib/systemd/system/systole-predecessors.service",
        "cli/systole/systemd/systole-predecessors.service",
    ),
    ("usr/lib/systemd/system/systole-remote.service", "cli/systole/systemd/systole-remote.service"),
    (
        "usr/lib/systemd/system/systole-witness.service",
        "cli/systole/systemd/systole-witness.service",
    ),
    ("usr/lib/sysusers.d/systole.conf", "cli/systole/package/sysusers.conf"),
    ("usr/lib/tmpfiles.d/systole.conf", "cli/systole/package/tmpfiles.conf"),
    ("usr/share/systole/schema.json", "manual/src/schema.json"),
    ("usr/share/systole/sos.py", "cli/systole/package/sos.py"),
];
/// The scripts in [`super::SOURCES`] that all packages with the tools have in `usr/libexec/systole`.
pub(super) const HELPERS: [&str; 5] =
    ["await-predecessors", "follow-daemon", "guard-leftovers", "old-names", "refuse-replacement"];
/// Where sos looks for plugins, and the link's target.
pub(super) const SOS_PLUGIN: (&str, &str) = (
    "usr/lib/python3/dist-packages/sos/report/plugins/systole.py",
    "../../../../../../share/systole/sos.py",
);
