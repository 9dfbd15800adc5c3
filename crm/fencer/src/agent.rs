//! The names of fence agents, and where these programs are.

/// Where fence agents are installed.
pub const AGENT_FOLDERS: [&str; 3] = ["/usr/sbin", "/sbin", "/usr/local/sbin"];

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

/// Whether a fence agent may have this name, which becomes a part of a path.
pub fn is_agent_name(name: &str) -> bool {
    let is_plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-.".contains(&b));
    BUILT_IN.contains(&name) || name.starts_with("fence_") && is_plain
}

/// The built-in agent for IPMI.
pub(crate) const IPMI: &str = "fence_systole_ipmi";
/// The built-in agent for Redfish.
pub(crate) const REDFISH: &str = "fence_systole_redfish";
/// The action of these two that prints the UUID of the host. Agents of the package fence-agents lack it.
pub(crate) const SYSTEM_UUID: &str = "system-uuid";

/// The built-in agent that speaks to the same BMC with the same parameters.
pub(crate) fn built_in_for_bmc(agent: &str) -> Option<&'static str> {
    match agent {
        // In the package fence-agents these are one program.
        IPMI | "fence_ipmilan" | "fence_ipmilanplus" | "fence_idrac" | "fence_ilo3"
        | "fence_ilo4" | "fence_ilo5" | "fence_imm" => Some(IPMI),
        REDFISH | "fence_redfish" => Some(REDFISH),
        _ => None,
    }
}

/// Whether this is a call of `fence_sbd` that relies on `SBD_DEVICE`, as crmsh configures it. The agent of the
/// package fence-agents only reads that variable while the daemon `sbd` runs, which Systole replaces.
pub fn lacks_sbd_disks(agent: &str, options: &[(String, String)]) -> bool {
    agent == "fence_sbd"
        && !options.iter().any(|(name, value)| name == "devices" && !value.is_empty())
}
