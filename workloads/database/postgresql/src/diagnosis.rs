//! Tells failures that the data causes from all others, by PostgreSQL's messages.
//!
//! Only the former may cost a full copy. So an unknown message counts as temporary: the member retries, and reports
//! the message with the command for a rebuild. A server logs in English until it works, but then refuses connections in
//! its own language.

use std::io::ErrorKind;
use std::path::Path;

use database_replication::Rejection;

use crate::directory::CONTROL_FILE;
use crate::sql;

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

const SERVER_MESSAGES: [&str; 15] = [
    "is not a valid data directory",
    "could not open critical system index",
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

/// What the server says about one of its files that is missing, short or overwritten.
const FILE_MESSAGES: [&str; 4] =
    ["No such file", "\": read ", "contains invalid data", "incorrect checksum"];

/// Whether this error of `pg_rewind` will recur however long the member waits.
pub(super) fn prevents_rewind(reason: &str) -> bool {
    REWIND_MESSAGES.iter().any(|message| reason.contains(message))
}

/// Whether the server failed for this reason because its data is damaged.
pub(super) fn is_damage(reason: &str) -> bool {
    let names_data_file = reason.contains("file \"base/") || reason.contains("file \"global/");
    let is_incomplete = FILE_MESSAGES.iter().any(|message| reason.contains(message));
    (names_data_file && is_incomplete)
        || SERVER_MESSAGES.iter().any(|message| reason.contains(message))
}

/// The failure of a new connection, unless its cause is load or concerns only the agent's own login.
pub(super) fn rejection(error: &sql::Error) -> Option<Rejection> {
    /// Authorization, resources, an object's state or locks, and cancellation.
    const HARMLESS_CODES: [&str; 5] = ["28", "53", "55", "57014", "57P01"];
    const UNDEFINED_FILE: &str = "58P01";
    /// An invalid directory, a missing file, corrupt data, and a corrupt index.
    const DAMAGE_CODES: [&str; 4] = ["22023", UNDEFINED_FILE, "XX001", "XX002"];

    let sql::Error::Server { code, message } = error else { return None };
    if HARMLESS_CODES.iter().any(|prefix| code.starts_with(prefix)) {
        return None;
    }

    let mut words = message.split(|c: char| !c.is_ascii_alphanumeric() && c != '/');
    let names_data_file =
        words.any(|word| word.starts_with("base/") || word.starts_with("global/"));
    let has_damage_code = DAMAGE_CODES.contains(&code.as_str());
    Some(Rejection {
        reason: message.clone(),
        is_damage: is_damage(message) || (names_data_file && has_damage_code),
        // With `RemoveIPC`, systemd deletes the segments when the server's user logs out. The message may be
        // translated, but has the segment's name.
        needs_restart: code == UNDEFINED_FILE && message.contains("/PostgreSQL."),
    })
}

/// Whether the server failed for this reason because another program has its port, or the socket of that port.
pub(super) fn is_port_taken(reason: &str) -> bool {
    let is_socket_locked = reason.contains(".s.PGSQL.") && reason.contains("already exists");
    is_socket_locked
        || reason.contains("Address already in use")
        || reason.contains("could not create any TCP/IP sockets")
}

/// The error that hides what is in a data directory, if any.
pub(super) fn read_error(data: &Path) -> Option<String> {
    let control = data.join(CONTROL_FILE);
    let wal = data.join("pg_wal");
    let (path, error) = match crate::untrusted::read(&control) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return None;
        }
        Err(error) => (&control, error),
        Ok(_) => (&wal, std::fs::read_dir(&wal).err()?),
    };
    Some(format!("it cannot read {}: {error}", path.display()))
}

/// Whether `pg_rewind --progress` got as far as changing files. It announces the amount just before that.
pub(super) fn rewind_has_begun(messages: &str) -> bool {
    messages.contains("need to copy")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_use_is_told_from_a_data_directory_in_use() {
        assert!(is_port_taken("lock file \"/run/postgresql/.s.PGSQL.5432.lock\" already exists"));
        assert!(is_port_taken("could not create any TCP/IP sockets"));
        assert!(!is_port_taken("lock file \"postmaster.pid\" already exists"));
    }

    #[test]
    fn failures_of_the_environment_are_not_blamed_on_the_data() {
        for reason in [
            "FATAL:  remaining connection slots are reserved",
            "password authentication failed for user",
            "could not create any TCP/IP sockets",
            "could not load pg_hba.conf",
            "No space left on device",
            "could not read file \"global/pg_filenode.map\": Input/output error",
        ] {
            assert!(!prevents_rewind(reason) && !is_damage(reason), "{reason}");
        }
        assert!(prevents_rewind("could not find previous WAL record at 0/3000060"));
        assert!(is_damage("could not read file \"global/pg_filenode.map\": read 0 of 512"));
        assert!(is_damage("could not locate a valid checkpoint record"));
    }

    #[test]
    fn a_damaged_file_is_recognized_in_any_language() {
        let is_damage = |code: &str, message: &str| {
            let error = sql::Error::Server { code: code.to_owned(), message: message.to_owned() };
            rejection(&error).unwrap().is_damage
        };
        assert!(is_damage("58P01", "konnte Datei »global/1262« nicht öffnen"));
        assert!(is_damage("XX001", "konnte Datei »base/5/pg_filenode.map« nicht lesen: 0 von 512"));
        assert!(!is_damage(
            "58030",
            "konnte Datei »global/1262« nicht lesen: Eingabe-/Ausgabefehler"
        ));
        assert!(!is_damage("58P01", "konnte nicht auf Datei »/srv/database/hook.so« zugreifen"));
    }

    #[test]
    fn lost_shared_memory_is_recognized_in_any_language() {
        let needs_restart = |code: &str, message: &str| {
            let error = sql::Error::Server { code: code.to_owned(), message: message.to_owned() };
            rejection(&error).unwrap().needs_restart
        };
        assert!(needs_restart("58P01", "Segment »/PostgreSQL.4711« nicht gefunden"));
        assert!(!needs_restart("58P01", "Datei »global/1262« nicht gefunden"));
        assert!(!needs_restart("42501", "Segment »/PostgreSQL.4711«: keine Berechtigung"));
    }
}
