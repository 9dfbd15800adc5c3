//! Finds the units that this host would start at boot, although the cluster manages them.

use std::process::Command;

use crm_health::ClusterState;
use crm_service::{Code, Problem};

pub(super) fn enabled_at_boot(cluster: &ClusterState) -> Vec<Problem> {
    let mut found = Vec::new();
    for rsc in &cluster.view.resources {
        // The instances of a clone have numbered ids, and may run everywhere.
        let is_unit = matches!(rsc.def.class.as_deref(), Some("systemd" | "service"));
        let Some(unit) = rsc.def.agent.as_deref().filter(|_| is_unit && rsc.id == rsc.def.id)
        else {
            continue;
        };

        let mut query = Command::new("timeout");
        query.args(["5", "systemctl", "is-enabled", "--", unit]);
        if common_fs::bounded::output(&mut query).is_ok_and(|output| output.stdout == b"enabled\n")
        {
            let cause = format!(
                "On this host, {unit} is enabled at boot, so {} would run twice after a reboot",
                rsc.id
            );
            let remedy = format!("Run 'systemctl disable {unit}' on every node");
            found.push(Problem::new(Code::HostProblem, cause, remedy).of(&rsc.id));
        }
    }
    found
}
