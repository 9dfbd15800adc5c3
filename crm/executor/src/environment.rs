//! The agent environment: OCF Resource Agent API 1.1 plus Pacemaker's additions.

use std::path::PathBuf;

use crate::{OWN_PARAMS, Operation, code};

/// Installation directory of OCF agents.
pub const OCF_ROOT: &str = "/usr/lib/ocf";

/// The provider of the built-in agents, which are used if no file has the same name.
pub const NATIVE_PROVIDER: &str = "systole";

/// The prefix of the lines in which an agent explains its exit status.
pub const EXIT_REASON_PREFIX: &str = "ocf-exit-reason:";

/// Variables that resource, fence and alert agents inherit from Pacemaker's daemons. Agents parse the output
/// of other programs, so that output must not be localized.
pub const INHERITED: [(&str, &str); 6] = [
    ("LC_ALL", "C"),
    ("OCF_OUTPUT_FORMAT", "text"),
    ("HA_cluster_type", "corosync"),
    ("HA_quorum_type", "corosync"),
    ("PCMK_cluster_type", "corosync"),
    ("PCMK_quorum_type", "corosync"),
];

/// The depth of a monitor: a parameter of the operation, so it has no prefix.
const CHECK_LEVEL: &str = "OCF_CHECK_LEVEL";

/// Parameters that only the cluster reads.
const INTERNAL: [&str; 2] = ["CRM_meta_op_target_rc", OWN_PARAMS];

/// The file of an OCF agent.
pub fn ocf_path(provider: &str, name: &str) -> PathBuf {
    [OCF_ROOT, "resource.d", provider, name].iter().collect()
}

/// The variables that tell an OCF agent the API version, its own name and its resource.
pub fn identity<'a>(
    resource: &'a str,
    provider: &'a str,
    name: &'a str,
) -> [(&'a str, &'a str); 7] {
    [
        ("OCF_ROOT", OCF_ROOT),
        ("OCF_RA_VERSION_MAJOR", "1"),
        ("OCF_RA_VERSION_MINOR", "1"),
        ("OCF_EXIT_REASON_PREFIX", EXIT_REASON_PREFIX),
        ("OCF_RESOURCE_INSTANCE", resource),
        ("OCF_RESOURCE_TYPE", name),
        ("OCF_RESOURCE_PROVIDER", provider),
    ]
}

/// The agent's last exit reason (OCF 1.1, "Exit reasons").
pub fn exit_reason(stderr: &str) -> Option<&str> {
    stderr.lines().rev().find_map(|line| line.strip_prefix(EXIT_REASON_PREFIX)).map(str::trim)
}

/// Maps an init script's exit status to OCF (Linux Standard Base, "Init Script Actions").
pub fn code_of_init_script(action: &str, status: i32) -> i32 {
    match (action, status) {
        ("monitor", 1..=3) => code::NOT_RUNNING,
        ("monitor", 4) => code::ERROR,
        _ => status,
    }
}

/// The variables of an OCF agent, in addition to [`INHERITED`].
pub fn of_ocf_agent(operation: &Operation) -> Vec<(String, String)> {
    let provider = operation.agent.provider.as_deref().unwrap_or("heartbeat");
    let fixed = identity(&operation.resource, provider, &operation.agent.name);
    let fixed = fixed.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
    let params = operation.params.iter().filter(|(name, _)| !INTERNAL.contains(&name.as_str()));
    let params = params.map(|(name, value)| {
        let prefix = if name == CHECK_LEVEL { "" } else { "OCF_RESKEY_" };
        (format!("{prefix}{name}"), value.clone())
    });
    fixed.chain(params).collect()
}
