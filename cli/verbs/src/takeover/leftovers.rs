//! Moves the daemons of resources out of the control groups of a stopped stack.
//!
//! A daemon that an agent has started stays in the control group of the cluster manager, and systemd keeps
//! that group for the stopped unit. With the packages, the unit's name passes to the other stack, and stopping its
//! unit of that name would then kill those daemons.

use std::time::{Duration, Instant};

use admin_base::dates::Date;
use anyhow::{Context, ensure};

use super::program::{command, output, run};

/// The units whose names change their meaning with the packages.
const UNITS: [&str; 5] = ["corosync", "pacemaker", "pacemaker_remote", "systole", "systole-remote"];

/// systemd normally drops an empty group within milliseconds; this allows for an overloaded host.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// Each check runs `systemctl`, and the switch is waiting for it.
const POLL: Duration = Duration::from_millis(100);

/// The scope must leave the resources to the cluster, as the managers' units do.
const SCOPE_PROPERTIES: [&str; 3] = [
    // At shutdown, systemd would otherwise kill them before the cluster has stopped them in order.
    "--property=DefaultDependencies=no",
    // Allows moving processes in, and keeps the others running if one is killed for lack of memory.
    "--property=Delegate=",
    "--property=TasksMax=infinity",
];

/// Moves all processes below the group `$1` into the scope `$2`. Processes may fork or end meanwhile, so it
/// repeats until none is left. The paths are systemd's, because this process may be in another namespace.
const MOVE: &str = r#"
scope=$(systemctl show --value --property=ControlGroup "$2")
to=/sys/fs/cgroup${scope:?}/cgroup.procs
[ -w "$to" ] || { echo "$to is not writable" >&2; exit 1; }
for round in $(seq 20); do
    pids=$(find "/sys/fs/cgroup$1" -name cgroup.procs -exec cat {} + 2>/dev/null)
    [ -n "$pids" ] || exit 0
    for pid in $pids; do
        echo "$pid" 2>/dev/null >"$to"
    done
done
echo "some processes remain" >&2
exit 1
"#;

/// Empties the control groups of the stopped units, and waits until systemd has dropped them.
pub(super) fn move_out() -> anyhow::Result<()> {
    for unit in UNITS {
        let Some(group) = group_if_stopped(unit)? else { continue };
        move_to_scope(unit, &group).with_context(|| {
            format!("cannot move the processes of resources out of the control group {group}")
        })?;
    }
    Ok(())
}

fn move_to_scope(unit: &str, group: &str) -> anyhow::Result<()> {
    let name = format!("cluster-resources-{unit}-{}.scope", Date::now().epoch());
    let description = "--description=Cluster resources that were started before a takeover";
    let mut scope =
        command("systemd-run", &["--scope", "--quiet", "--collect", "--unit", &name, description]);
    // The script is not an argument, because some releases of systemd expand variables in those.
    scope.args(SCOPE_PROPERTIES).args(["sh", "-s", group, &name]);
    output(&mut scope, MOVE)?;

    let began = Instant::now();
    while group_if_stopped(unit)?.is_some() {
        ensure!(began.elapsed() < RELEASE_TIMEOUT, "systemd still keeps the group");
        std::thread::sleep(POLL);
    }
    Ok(())
}

fn group_if_stopped(unit: &str) -> anyhow::Result<Option<String>> {
    let unit = format!("{unit}.service");
    let shown = run("systemctl", &["show", "--property=ActiveState,ControlGroup", &unit])?;
    Ok(kept_group(&shown).map(str::to_owned))
}

/// The control group in the output of `systemctl show`, if the unit is stopped.
fn kept_group(shown: &str) -> Option<&str> {
    let value = |name: &str| shown.lines().find_map(|line| line.strip_prefix(name));
    if !matches!(value("ActiveState=")?, "inactive" | "failed") {
        return None;
    }
    value("ControlGroup=").filter(|group| group.ends_with(".service"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_group_of_a_stopped_unit_is_emptied() {
        let group = "/system.slice/pacemaker.service";
        for (state, shown, expected) in [
            ("inactive", group, Some(group)),
            ("failed", group, Some(group)),
            ("active", group, None),
            ("deactivating", group, None),
            ("inactive", "", None),
            ("inactive", "/", None),
        ] {
            assert_eq!(
                kept_group(&format!("ControlGroup={shown}\nActiveState={state}\n")),
                expected
            );
        }
    }
}
