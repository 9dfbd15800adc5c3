//! Which settings a server reads only at its start. The list serves previews; the servers themselves decide what is restarted.

use crate::list;

/// The settings of PostgreSQL 15 to 18 with the context `postmaster` in `pg_settings`, except the managed ones.
const READ_AT_START: [&str; 54] = [
    "archive_mode",
    "autovacuum_freeze_max_age",
    "autovacuum_multixact_freeze_max_age",
    "autovacuum_worker_slots",
    "bonjour",
    "bonjour_name",
    "cluster_name",
    "commit_timestamp_buffers",
    "data_sync_retry",
    "debug_io_direct",
    "dynamic_shared_memory_type",
    "event_source",
    "huge_page_size",
    "huge_pages",
    "ident_file",
    "ignore_invalid_pages",
    "io_max_combine_limit",
    "io_max_concurrency",
    "io_method",
    "jit_provider",
    "listen_addresses",
    "logging_collector",
    "max_active_replication_origins",
    "max_connections",
    "max_files_per_process",
    "max_locks_per_transaction",
    "max_logical_replication_workers",
    "max_notify_queue_pages",
    "max_pred_locks_per_transaction",
    "max_prepared_transactions",
    "max_replication_slots",
    "max_wal_senders",
    "max_worker_processes",
    "min_dynamic_shared_memory",
    "multixact_member_buffers",
    "multixact_offset_buffers",
    "notify_buffers",
    "old_snapshot_threshold",
    "reserved_connections",
    "serializable_buffers",
    "shared_buffers",
    "shared_memory_type",
    "shared_preload_libraries",
    "subtransaction_buffers",
    "superuser_reserved_connections",
    "trace_connection_negotiation",
    "track_activity_query_size",
    "track_commit_timestamp",
    "transaction_buffers",
    "unix_socket_group",
    "unix_socket_permissions",
    "wal_buffers",
    "wal_decode_buffer_size",
    "wal_level",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Restart {
    No,
    /// The setting belongs to an extension.
    Maybe,
    Yes,
}

/// Whether a new value for a setting needs a restart of a server with this major version.
pub fn for_setting(name: &str, version: u32) -> Restart {
    if READ_AT_START.contains(&name) || (name == "autovacuum_max_workers" && version < 18) {
        Restart::Yes
    } else if name.contains('.') {
        Restart::Maybe
    } else {
        Restart::No
    }
}

/// The limits that a standby keeps at its primary's value, so that only a restart in place can lower them.
pub const LIMITS: [&str; 5] = [
    "max_connections",
    "max_locks_per_transaction",
    "max_prepared_transactions",
    "max_wal_senders",
    "max_worker_processes",
];

/// The list of `settings`, in which those with a `pending` restart have the values from the server's last start. `None` if
/// that makes no difference.
pub fn without_pending(settings: &str, at_start: &str, pending: &[String]) -> Option<String> {
    let is_pending =
        |(name, _): &(String, String)| pending.iter().any(|known| known.eq_ignore_ascii_case(name));
    let (mut untried, mut kept): (Vec<_>, Vec<_>) =
        list::settings(settings).ok()?.into_iter().partition(is_pending);
    let mut proven = Vec::from_iter(list::settings(at_start).ok()?.into_iter().filter(is_pending));

    untried.sort();
    proven.sort();
    if untried == proven {
        return None;
    }
    kept.extend(proven);
    Some(list::join(&kept))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_with_a_pending_restart_go_back() {
        let pending = ["huge_pages", "shared_buffers", "wal_level"].map(str::to_owned);
        let at_start = "work_mem=4MB; shared_buffers=1GB; wal_level=logical";
        assert_eq!(
            without_pending("huge_pages=on; shared_buffers=9GB; work_mem=8MB", at_start, &pending),
            Some("work_mem=8MB; shared_buffers=1GB; wal_level=logical".to_owned())
        );

        // The pending values come from another file.
        assert_eq!(
            without_pending("wal_level=logical; shared_buffers=1GB", at_start, &pending),
            None
        );
    }
}
