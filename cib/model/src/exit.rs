//! Exit statuses of tools, daemons and agents (`crm_error --list --exit`).
//!
//! 0 to 9, 190 and 191 are also the return codes of the OCF Resource Agent API 1.1.

/// Code, name in Pacemaker, description.
pub type Row = (i32, &'static str, &'static str);

macro_rules! statuses {
    ($($constant:ident = $code:literal, $name:literal, $text:literal;)*) => {
        $(#[doc = $text] pub const $constant: i32 = $code;)*
        /// All statuses, ascending.
        pub const EXITS: &[Row] = &[$(($code, $name, $text)),*];
    };
}

statuses! {
    OK = 0, "CRM_EX_OK", "OK";
    ERROR = 1, "CRM_EX_ERROR", "Error occurred";
    INVALID_PARAM = 2, "CRM_EX_INVALID_PARAM", "Invalid parameter";
    UNIMPLEMENTED = 3, "CRM_EX_UNIMPLEMENT_FEATURE", "Unimplemented";
    INSUFFICIENT_PRIVILEGES = 4, "CRM_EX_INSUFFICIENT_PRIV", "Insufficient privileges";
    NOT_INSTALLED = 5, "CRM_EX_NOT_INSTALLED", "Not installed";
    NOT_CONFIGURED = 6, "CRM_EX_NOT_CONFIGURED", "Not configured";
    NOT_RUNNING = 7, "CRM_EX_NOT_RUNNING", "Not running";
    PROMOTED = 8, "CRM_EX_PROMOTED", "Promoted";
    FAILED_PROMOTED = 9, "CRM_EX_FAILED_PROMOTED", "Failed in promoted role";
    USAGE = 64, "CRM_EX_USAGE", "Incorrect usage";
    DATAERR = 65, "CRM_EX_DATAERR", "Invalid data given";
    NOINPUT = 66, "CRM_EX_NOINPUT", "Input file not available";
    NOUSER = 67, "CRM_EX_NOUSER", "User does not exist";
    NOHOST = 68, "CRM_EX_NOHOST", "Host does not exist";
    UNAVAILABLE = 69, "CRM_EX_UNAVAILABLE", "Necessary service unavailable";
    SOFTWARE = 70, "CRM_EX_SOFTWARE", "Internal software bug";
    OSERR = 71, "CRM_EX_OSERR", "Operating system error occurred";
    OSFILE = 72, "CRM_EX_OSFILE", "System file not available";
    CANTCREAT = 73, "CRM_EX_CANTCREAT", "Cannot create output file";
    IOERR = 74, "CRM_EX_IOERR", "I/O error occurred";
    TEMPFAIL = 75, "CRM_EX_TEMPFAIL", "Temporary failure, try again";
    PROTOCOL = 76, "CRM_EX_PROTOCOL", "Protocol violated";
    NOPERM = 77, "CRM_EX_NOPERM", "Insufficient privileges";
    CONFIG = 78, "CRM_EX_CONFIG", "Invalid configuration";
    FATAL = 100, "CRM_EX_FATAL", "Fatal error occurred, will not respawn";
    PANIC = 101, "CRM_EX_PANIC", "System panic required";
    DISCONNECT = 102, "CRM_EX_DISCONNECT", "Not connected";
    OLD = 103, "CRM_EX_OLD", "Update was older than existing configuration";
    DIGEST = 104, "CRM_EX_DIGEST", "Digest mismatch";
    NOSUCH = 105, "CRM_EX_NOSUCH", "No such object";
    QUORUM = 106, "CRM_EX_QUORUM", "Quorum required";
    UNSAFE = 107, "CRM_EX_UNSAFE", "Operation not safe";
    EXISTS = 108, "CRM_EX_EXISTS", "Requested item already exists";
    MULTIPLE = 109, "CRM_EX_MULTIPLE", "Multiple items match request";
    EXPIRED = 110, "CRM_EX_EXPIRED", "Requested item has expired";
    NOT_YET_IN_EFFECT = 111, "CRM_EX_NOT_YET_IN_EFFECT", "Requested item is not yet in effect";
    INDETERMINATE = 112, "CRM_EX_INDETERMINATE", "Could not determine status";
    UNSATISFIED = 113, "CRM_EX_UNSATISFIED", "Not applicable under current conditions";
    NO_DC = 114, "CRM_EX_NO_DC", "DC is not yet elected";
    TIMEOUT = 124, "CRM_EX_TIMEOUT", "Timeout occurred";
    DEGRADED = 190, "CRM_EX_DEGRADED", "Service is active but might fail soon";
    DEGRADED_PROMOTED = 191, "CRM_EX_DEGRADED_PROMOTED", "Service is promoted but might fail soon";
    NONE = 193, "CRM_EX_NONE", "No exit status available";
}

/// The daemon has too many requests at once.
pub const BUSY: i32 = UNSATISFIED;

/// The description of a tool's exit status.
pub fn exit_text(code: i32) -> &'static str {
    EXITS.iter().find(|row| row.0 == code).map_or("Unknown exit status", |row| row.2)
}

/// The description of an agent's exit status, which may also come from a shell.
pub fn exit_status_text(code: i32) -> &'static str {
    match code {
        255 => exit_text(ERROR),
        129..255 if !matches!(code, DEGRADED | DEGRADED_PROMOTED | NONE) => "Interrupted by signal",
        _ => exit_text(code),
    }
}
