//! The agent environment: OCF Resource Agent API 1.1 plus Pacemaker's additions.

use crate::{OWN_PARAMS, Operation};

/// Installation directory of OCF agents.
pub const OCF_ROOT: &str = "/usr/lib/ocf";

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

/// The variables of an OCF agent, in addition to [`INHERITED`].
pub fn of_ocf_agent(operation: &Operation) -> Vec<(String, String)> {
    let fixed = [
        ("OCF_ROOT", OCF_ROOT),
        ("OCF_RA_VERSION_MAJOR", "1"),
        ("OCF_RA_VERSION_MINOR", "1"),
        ("OCF_EXIT_REASON_PREFIX", EXIT_REASON_PREFIX),
        ("OCF_RESOURCE_INSTANCE", &operation.resource),
        ("OCF_RESOURCE_TYPE", &operation.agent.name),
        ("OCF_RESOURCE_PROVIDER", operation.agent.provider.as_deref().unwrap_or("heartbeat")),
    ];
    let fixed = fixed.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
    let params = operation.params.iter().filter(|(name, _)| !INTERNAL.contains(&name.as_str()));
    let params = params.map(|(name, value)| {
        let prefix = if name == CHECK_LEVEL { "" } else { "OCF_RESKEY_" };
        (format!("{prefix}{name}"), value.clone())
    });
    fixed.chain(params).collect()
}
