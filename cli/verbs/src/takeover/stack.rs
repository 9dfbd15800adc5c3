//! The systemd units of the two cluster stacks.

use std::fmt;

use super::program::{command, run, slow};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stack {
    Pacemaker,
    Systole,
}

const COROSYNC: &str = "corosync.service";
/// In Systole's package, these units only follow the daemon's.
const OLD_NAMES: [&str; 2] = [COROSYNC, "pacemaker.service"];
const QDEVICE: &str = "corosync-qdevice.service";

impl Stack {
    pub(super) fn other(self) -> Stack {
        match self {
            Stack::Pacemaker => Stack::Systole,
            Stack::Systole => Stack::Pacemaker,
        }
    }

    /// What to change in configuration management after a switch to this stack.
    pub(super) fn advice_for_automation(self) -> &'static str {
        match self {
            Stack::Systole => {
                "If Puppet, Ansible or a similar tool manages these hosts, replace the packages corosync and \
                 pacemaker* with systole there. A running node refuses to install them, but on a stopped one they \
                 would remove Systole. The service names corosync and pacemaker keep working."
            }
            Stack::Pacemaker => {
                "If Puppet, Ansible or a similar tool manages these hosts, replace the package and the service \
                 systole with corosync and pacemaker there. Otherwise its next run would remove Pacemaker."
            }
        }
    }

    fn manager(self) -> &'static str {
        match self {
            Stack::Pacemaker => "pacemaker.service",
            Stack::Systole => "systole.service",
        }
    }

    fn units(self) -> Vec<&'static str> {
        (self == Stack::Pacemaker).then_some(COROSYNC).into_iter().chain([self.manager()]).collect()
    }

    pub(super) fn manager_runs(self) -> anyhow::Result<bool> {
        runs(self.manager())
    }

    pub(super) fn membership_runs(self) -> anyhow::Result<bool> {
        Ok(self == Stack::Pacemaker && runs(COROSYNC)?)
    }

    pub(super) fn starts_at_boot(self) -> bool {
        is_enabled(self.manager()) && !is_old_name(self.manager())
    }

    /// The words of these properties, for all of the stack's units.
    pub(super) fn properties(self, names: &str) -> anyhow::Result<Vec<String>> {
        let args = [&["show", "--value", "--property", names], &self.units()[..]].concat();
        Ok(run("systemctl", &args)?.split_whitespace().map(str::to_owned).collect())
    }

    /// The running units of other programs that systemd stops together with the stack.
    pub(super) fn dependents(self) -> anyhow::Result<Vec<String>> {
        let own = [&OLD_NAMES[..], &[self.manager(), QDEVICE, "sbd.service"]].concat();
        let query =
            ["show", "--value", "--property", "RequiredBy,BoundBy,ConsistsOf", self.manager()];
        let shown = run("systemctl", &[&query[..], &OLD_NAMES].concat())?;

        let mut units = Vec::from_iter(shown.split_whitespace().map(str::to_owned));
        units.sort();
        units.dedup();
        units.retain(|unit| !own.contains(&unit.as_str()) && runs(unit).unwrap_or(true));
        Ok(units)
    }

    pub(super) fn stop_manager(self) -> anyhow::Result<()> {
        systemctl("stop", &[self.manager()])
    }

    pub(super) fn stop_membership(self) -> anyhow::Result<()> {
        systemctl("stop", &self.units())
    }

    /// Removes the links that would outlast the package.
    pub(super) fn disable(self) -> anyhow::Result<()> {
        match self.starts_at_boot() {
            true => systemctl("disable", &self.units()),
            false => Ok(()),
        }
    }

    pub(super) fn start(self, at_boot: Option<bool>, has_witness: bool) -> anyhow::Result<()> {
        let mut units = self.units();
        units.extend((self == Stack::Pacemaker && has_witness).then_some(QDEVICE));
        systemctl("daemon-reload", &[])?;
        if let Some(at_boot) = at_boot {
            systemctl(if at_boot { "enable" } else { "disable" }, &units)?;
        }
        systemctl("start", &units)
    }
}

impl fmt::Display for Stack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

pub(super) fn is_enabled(unit: &str) -> bool {
    run("systemctl", &["is-enabled", unit]).is_ok_and(|state| state.trim() == "enabled")
}

fn runs(unit: &str) -> anyhow::Result<bool> {
    let shown = run("systemctl", &["show", "--property=ActiveState", "--", unit])?;
    let has = |line: &str| shown.lines().any(|shown| shown == line);
    Ok(!has("ActiveState=inactive") && !has("ActiveState=failed") && !is_old_name(unit))
}

/// Whether Systole's package provides this name as a unit that follows the daemon's.
fn is_old_name(unit: &str) -> bool {
    let daemon = Stack::Systole.manager();
    let shown = || run("systemctl", &["show", "--value", "--property=BindsTo", unit]);
    OLD_NAMES.contains(&unit)
        && shown().is_ok_and(|shown| shown.split_whitespace().any(|name| name == daemon))
}

fn systemctl(verb: &str, units: &[&str]) -> anyhow::Result<()> {
    slow(command("systemctl", &[verb]).args(units)).map(drop)
}
