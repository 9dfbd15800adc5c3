//! Logs to systemd's journal with its native protocol, which supports searchable fields.
//!
//! Each message is one datagram: <https://systemd.io/JOURNAL_NATIVE_PROTOCOL/>.

use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use tracing::field::{Field, Visit};
use tracing_subscriber::field::{MakeVisitor, VisitOutput};
use tracing_subscriber::fmt::format::{DefaultFields, DefaultVisitor, Writer};

use crate::output::{JournalField, Line};

/// The journal's socket.
const SOCKET: &str = "/run/systemd/journal/socket";
/// Maximum message length, because datagrams are limited. The log files have the full text.
const MESSAGE_MAX: usize = 64 << 10;

/// Subject fields: their names in the source code and in the journal. They are not part of the message text.
const ABOUT: [(&str, &str); 3] = [
    ("about.node", "SYSTOLE_NODE"),
    ("about.resource", "SYSTOLE_RESOURCE"),
    ("about.operation", "SYSTOLE_OPERATION"),
];

/// Maps logging modules to subsystems; the first match wins.
const SUBSYSTEMS: [(&str, &str); 11] = [
    ("membership_witness", "witness"),
    ("membership", "ring"),
    ("crm_daemon::ring", "ring"),
    ("crm_runner::resource", "executor"),
    ("crm_runner::stderr", "executor"),
    ("crm_runner::start_params", "executor"),
    ("crm_runner::fence", "fencer"),
    ("crm_daemon::storage::cib", "cib"),
    ("crm_daemon::daemon::ignored_settings", "cib"),
    ("crm_daemon::ipc", "ipc"),
    ("crm_daemon::storage::archive", "history"),
];

/// The journal's field for the part of the daemon that logs under this target.
pub(crate) fn subsystem(target: &str) -> JournalField {
    let found = SUBSYSTEMS.iter().find(|(start, _)| target.starts_with(start));
    ("SYSTOLE_SUBSYSTEM", found.map_or("controller", |(_, name)| name).to_owned())
}

/// Writes the fields of an event into a text, except those for the journal.
pub(crate) struct Fields<'a> {
    text: DefaultVisitor<'a>,
    about: Vec<JournalField>,
}

impl<'a> Fields<'a> {
    pub(crate) fn new(text: &'a mut String) -> Fields<'a> {
        Fields { text: DefaultFields::new().make_visitor(Writer::new(text)), about: Vec::new() }
    }

    pub(crate) fn finish(self) -> Vec<JournalField> {
        // Writing to a string does not fail.
        let _ = self.text.finish();
        self.about
    }
}

fn journal_name(field: &Field) -> Option<&'static str> {
    ABOUT.iter().find(|(name, _)| *name == field.name()).map(|(_, name)| *name)
}

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        match journal_name(field) {
            Some(name) => self.about.push((name, format!("{value:?}"))),
            None => self.text.record_debug(field, value),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match journal_name(field) {
            Some(name) => self.about.push((name, value.to_owned())),
            None => self.text.record_str(field, value),
        }
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.text.record_error(field, value);
    }
}

/// A journal client. Connectionless: each message is sent to the socket path.
pub(crate) struct Journal {
    socket: UnixDatagram,
    path: PathBuf,
}

impl Journal {
    /// The journal of this host, if there is one.
    pub(crate) fn of_host() -> Option<Journal> {
        Journal::at(Path::new(SOCKET))
    }

    fn at(path: &Path) -> Option<Journal> {
        let socket = path.exists().then(UnixDatagram::unbound)?.ok()?;
        Some(Journal { socket, path: path.to_owned() })
    }

    /// Returns whether the message was sent.
    pub(crate) fn write(&self, line: &Line) -> bool {
        self.socket.send_to(&entry(line), &self.path).is_ok()
    }
}

fn entry(line: &Line) -> Vec<u8> {
    let message = line.message();
    let mut entry = Vec::new();
    let mut add = |name: &str, value: &str| {
        entry.extend(name.bytes());
        if value.contains('\n') {
            entry.push(b'\n');
            entry.extend((value.len() as u64).to_le_bytes());
        } else {
            entry.push(b'=');
        }
        entry.extend(value.bytes());
        entry.push(b'\n');
    };
    add("MESSAGE", &message[..message.floor_char_boundary(MESSAGE_MAX)]);
    add("PRIORITY", &(line.severity as i32).to_string());
    // syslog(3) shifts facility numbers to leave room for the severity.
    add("SYSLOG_FACILITY", &(line.facility as i32 >> 3).to_string());
    add("SYSLOG_IDENTIFIER", "systole");
    add("SYSLOG_PID", &std::process::id().to_string());
    line.fields.iter().for_each(|(name, value)| add(name, value));
    entry
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use nix::syslog::{Facility, Severity};

    use super::*;

    /// Reads a datagram as the journal does.
    fn fields(mut entry: &[u8]) -> BTreeMap<String, String> {
        let mut fields = BTreeMap::new();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        while !entry.is_empty() {
            let end = entry.iter().position(|b| *b == b'\n').unwrap();
            let line = &entry[..end];
            entry = &entry[end + 1..];
            if let Some(at) = line.iter().position(|b| *b == b'=') {
                fields.insert(text(&line[..at]), text(&line[at + 1..]));
                continue;
            }
            let length = u64::from_le_bytes(entry[..8].try_into().unwrap()) as usize;
            fields.insert(text(line), text(&entry[8..8 + length]));
            assert_eq!(entry[8 + length], b'\n');
            entry = &entry[9 + length..];
        }
        fields
    }

    #[test]
    fn a_message_reaches_the_journal_with_its_fields() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        assert!(Journal::at(&path).is_none(), "there is no journal");
        let journal = UnixDatagram::bind(&path).unwrap();
        let line = Line {
            at_ms: 0,
            text: "12:00 WARN it failed:\na=b\n".to_owned(),
            start: 11,
            severity: Severity::LOG_WARNING,
            facility: Facility::LOG_LOCAL1,
            fields: vec![("SYSTOLE_RESOURCE", "vip".to_owned()), subsystem("crm_runner::fence")],
        };
        assert!(Journal::at(&path).unwrap().write(&line));
        let mut datagram = [0; 4096];
        let length = journal.recv(&mut datagram).unwrap();
        let fields = fields(&datagram[..length]);
        let field = |name: &str| fields.get(name).map(String::as_str);
        assert_eq!(field("MESSAGE"), Some("it failed:\na=b"));
        assert_eq!((field("PRIORITY"), field("SYSLOG_FACILITY")), (Some("4"), Some("17")));
        assert_eq!(field("SYSTOLE_RESOURCE"), Some("vip"));
        assert_eq!(field("SYSTOLE_SUBSYSTEM"), Some("fencer"));
    }

    #[test]
    fn subsystems_name_existing_modules() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for target in SUBSYSTEMS.iter().filter_map(|(target, _)| target.strip_prefix("crm_")) {
            let file = target.replacen("::", "/src/", 1).replace("::", "/") + ".rs";
            assert!(root.join(file).exists(), "{target}");
        }
    }

    #[test]
    fn long_message_is_truncated_at_a_character_boundary() {
        let text = format!("a{}", "ä".repeat(MESSAGE_MAX));
        let line = Line { text, ..Line::missing(0) };
        let message = fields(&entry(&line))["MESSAGE"].len();
        assert_eq!(message, MESSAGE_MAX - 1);
    }
}
