//! Tells failures that the data causes from all others, by PostgreSQL's messages.
//!
//! Only the former may cost a full copy. So an unknown or translated message counts as temporary: the member
//! retries, and reports the message with the command for a rebuild.

const REWIND_MESSAGES: [&str; 10] = [
    "could not find previous WAL record",
    "could not read WAL record",
    "could not find common ancestor",
    "must be shut down cleanly",
    "needs to use either data checksums",
    "full_page_writes must be enabled",
    "unexpected control file",
    "in history file",
    "is of different type in source and target",
    "WAL record modifies a relation, but record type is not recognized",
];

const SERVER_MESSAGES: [&str; 13] = [
    "could not locate a valid checkpoint record",
    "could not locate required checkpoint record",
    "could not find redo location",
    "incorrect checksum in control file",
    "backup_label contains data inconsistent",
    "is not a child of this server's history",
    "does not contain minimum recovery point",
    "in history file",
    "WAL ends before",
    "WAL contains references to invalid pages",
    "invalid page in block",
    "checksum mismatch for replication slot file",
    "replication checkpoint has wrong magic",
];

/// Whether this error of `pg_rewind` will recur however long the member waits.
pub(super) fn prevents_rewind(reason: &str) -> bool {
    REWIND_MESSAGES.iter().any(|message| reason.contains(message))
}

/// Whether the server exited for this reason because its data is damaged.
pub(super) fn is_damage(reason: &str) -> bool {
    SERVER_MESSAGES.iter().any(|message| reason.contains(message))
}

/// Whether `pg_rewind --progress` got as far as changing files. It announces the amount just before that.
pub(super) fn rewind_has_begun(messages: &str) -> bool {
    messages.contains("need to copy")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_of_the_environment_are_not_blamed_on_the_data() {
        for reason in [
            "FATAL:  remaining connection slots are reserved",
            "password authentication failed for user",
            "could not create any TCP/IP sockets",
            "could not load pg_hba.conf",
            "No space left on device",
        ] {
            assert!(!prevents_rewind(reason) && !is_damage(reason), "{reason}");
        }
        assert!(prevents_rewind("could not find previous WAL record at 0/3000060"));
        assert!(is_damage("could not locate a valid checkpoint record"));
    }
}
