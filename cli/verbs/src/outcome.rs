//! Exit statuses. Most are those of Pacemaker's tools (`crm_error --exit --list`).

/// A dry run has found changes to make.
pub(crate) const CHANGES_PENDING: i32 = 10;
/// The user has declined.
pub(crate) const DECLINED: i32 = 11;
/// A change would fail or have no effect, and was not forced.
pub(crate) const UNSAFE: i32 = admin_base::exit::UNSAFE;

/// Descriptions of the exit statuses. The manual has the same list.
pub(crate) const STATUSES: [(i32, &str); 16] = [
    (0, "done, or nothing to do"),
    (1, "failure; see the error message"),
    (4, "permission denied"),
    (CHANGES_PENDING, "a dry run found changes to make"),
    (DECLINED, "declined at the confirmation prompt"),
    (64, "the command line is invalid"),
    (65, "a file cannot be read"),
    (78, "the configuration would be invalid, and was not changed"),
    (102, "the daemon does not respond, or the command needs a cluster instead of a file"),
    (103, "the configuration was changed concurrently"),
    (105, "there is no resource, node or other object with this name"),
    (106, "this partition has no quorum"),
    (UNSAFE, "refused as unsafe or likely to fail; use --force to override"),
    (108, "an object with this name already exists"),
    (124, "timed out"),
    (
        190,
        "success with warnings (check, doctor, readiness, stonith audit, stonith drill, verify --faults)",
    ),
];

/// Formats the list for the help text.
pub(crate) fn help() -> String {
    let lines = STATUSES.iter().map(|(status, meaning)| format!("  {status:>3}  {meaning}"));
    format!("Exit status:\n{}", lines.collect::<Vec<_>>().join("\n"))
}
