//! Runs a lab's daemons on Debian's Corosync instead of their own ring.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use crate::LabBuilder;

/// A script that starts Corosync, unless it is running.
pub const START_COROSYNC: &str = include_str!("../guests/start_corosync.sh");
/// Takes the place of `systole`. Like the package's unit, it leaves Corosync running after the daemon.
const WRAPPER: &str = r#"#!/bin/sh
export PATH="@PROGRAMS@:$PATH"
[ "$1" = daemon ] || exec systole "$@"
start-corosync >>/proc/1/fd/1 2>&1 && exec systole "$@" --on-corosync
"#;
/// The drop-in of the package systole-on-corosync.
const DROP_IN: &str = include_str!("../../../cli/systole/package/on-corosync.conf");
/// Debian's unit, without its dependencies on the network.
const UNIT: &str = "[Service]\nType=notify\nExecStart=/usr/sbin/corosync -f\n\
    ExecStop=/usr/sbin/corosync-cfgtool -H --force\nStandardError=append:/run/console\n";

/// Whether all clusters run on Corosync, as with `cargo xtask end-to-end --on-corosync`.
pub fn all_on_corosync() -> bool {
    std::env::var_os("SYSTOLE_TESTS_ON_COROSYNC").is_some()
}

impl LabBuilder {
    /// Makes `systole daemon` start Corosync, and `corosync-qdevice` if it is configured, and run on them. The
    /// hosts have Corosync's own tools.
    pub fn on_corosync(mut self) -> Self {
        self.is_on_corosync = true;
        self
    }

    /// Replaces the tool `systole` with a wrapper, which is kept in the lab's directory.
    pub(crate) fn switch_to_corosync(mut self, lab: &Path) -> anyhow::Result<Self> {
        let Some((_, program)) = self.tools.iter().find(|(name, _)| name == "systole").cloned()
        else {
            return Ok(self);
        };

        // The daemon's command line begins with "systole", as it does without the wrapper.
        let (programs, wrapper) = (lab.join("programs"), lab.join("on-corosync"));
        std::fs::create_dir(&programs)?;
        symlink(&program, programs.join("systole"))?;
        let starter = lab.join("start-corosync");
        let text = WRAPPER.replace("@PROGRAMS@", &programs.to_string_lossy());
        for (path, script) in [(&wrapper, text.as_str()), (&starter, START_COROSYNC)] {
            std::fs::write(path, script)?;
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755))?;
        }

        self.tools.retain(|(name, _)| name != "systole" && !name.starts_with("corosync"));
        if self.command.first().is_some_and(|first| *first == program) {
            self.command[0] = wrapper.clone().into();
        }
        if self.systemd {
            let drop_in = DROP_IN.replace("/usr/sbin/systole", &program.to_string_lossy());
            self = self
                .unit("corosync.service", UNIT)
                .unit("systole.service.d/on-corosync.conf", &drop_in);
        }
        Ok(self
            .tool("systole", wrapper)
            .tool("start-corosync", starter)
            .env("LAB_PROGRAM", program))
    }
}
