//! Fence agent names and locations.

use crate::kinds::DeviceKind;

/// Directories searched for fence agents.
pub const AGENT_DIRS: [&str; 3] = ["/usr/sbin", "/sbin", "/usr/local/sbin"];

/// Built-in agents, which are used if no other agent of the name is installed.
pub const BUILT_IN: [&str; 12] = [
    "external/sbd",
    "fence_ipmilan",
    "fence_kdump",
    "fence_redfish",
    "fence_sbd",
    "fence_scsi",
    "fence_systole_ipmi",
    "fence_systole_kdump",
    "fence_systole_redfish",
    "fence_systole_sbd",
    "fence_systole_scsi",
    "fence_watchdog",
];

/// Agents that preempt a reservation. The disk lets only one of two nodes succeed, and has acted when it replies.
pub(crate) const RESERVATIONS: [&str; 3] = ["fence_mpath", "fence_scsi", "fence_systole_scsi"];

/// Agents that write to an SBD slot. Their `status` reports the last message rather than the node's state.
pub const SBD: [&str; 3] = ["external/sbd", "fence_sbd", "fence_systole_sbd"];

/// Whether `name` is a valid fence agent name. The name is used as a path component.
pub fn is_agent_name(name: &str) -> bool {
    let is_plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-.".contains(&b));
    BUILT_IN.contains(&name) || name.starts_with("fence_") && is_plain
}

pub(crate) const IPMI: &str = "fence_systole_ipmi";
pub(crate) const REDFISH: &str = "fence_systole_redfish";
/// The action of the built-in IPMI and Redfish agents that prints the host's UUID. Agents of the fence-agents
/// package lack it.
pub(crate) const SYSTEM_UUID: &str = "system-uuid";

/// The built-in agent that uses the same BMC protocol and parameters as `agent`.
pub(crate) fn built_in_for_bmc(agent: &str) -> Option<&'static str> {
    match agent {
        // In the fence-agents package, these are the same program.
        IPMI | "fence_ipmilan" | "fence_ipmilanplus" | "fence_idrac" | "fence_ilo3"
        | "fence_ilo4" | "fence_ilo5" | "fence_imm" => Some(IPMI),
        REDFISH | "fence_redfish" => Some(REDFISH),
        _ => None,
    }
}

/// Whether the agent controls the BMC of a single host.
pub fn is_bmc_agent(agent: &str) -> bool {
    DeviceKind::of_agent(agent) == DeviceKind::Bmc
}

/// Whether this is a call of `fence_sbd` that relies on `SBD_DEVICE`, as crmsh configures it. The stock agent
/// reads that variable only while the `sbd` daemon runs, which Systole replaces.
pub fn lacks_sbd_disks(agent: &str, options: &[(String, String)]) -> bool {
    agent == "fence_sbd"
        && !options.iter().any(|(name, value)| name == "devices" && !value.is_empty())
}
