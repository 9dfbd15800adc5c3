//! One refusal, as the kernel's audit record describes it.

use std::fmt;
use std::time::{Duration, SystemTime};

use crate::type_of;

/// An access that SELinux has refused. It displays as a sentence without a full stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The name of the process, of which the kernel keeps 15 bytes.
    pub program: String,
    pub(crate) at: SystemTime,
    domain: String,
    permissions: String,
    /// The kind of object, such as `dir` or `tcp_socket`.
    class: String,
    /// The path or port. For some accesses the kernel knows only a path's last component, or nothing.
    object: Option<String>,
    object_type: String,
}

impl Denial {
    /// Reads a line of the audit log or of the kernel's log. What permissive mode has only logged is no denial.
    pub(crate) fn parse(line: &str) -> Option<Denial> {
        let (head, record) = line.split_once("): avc:  denied  { ")?;
        let (permissions, fields) = record.split_once(" } for ")?;
        let field = |name: &str| {
            let mut pairs = fields.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
        };
        if field("permissive") != Some("0") {
            return None;
        }

        let file = field("path").or(field("name")).map(decode);
        let port = field("src").or(field("dest")).map(|port| format!("port {port}"));
        Some(Denial {
            program: decode(field("comm")?),
            at: time_of(head.rsplit_once("audit(")?.1)?,
            domain: type_of(field("scontext")?).to_owned(),
            permissions: permissions.to_owned(),
            class: field("tclass")?.to_owned(),
            object: file.or(port),
            object_type: type_of(field("tcontext")?).to_owned(),
        })
    }

    /// Adds the denial to the reason of a failure. The two are related only by their time, and the text says so.
    pub fn added_to(&self, reason: &str) -> String {
        let denial = format!("{self}: see SELinux in the manual's page on RHEL");
        match reason.trim_end_matches(['.', ' ']) {
            "" => denial,
            // An agent has named it already.
            _ if reason.contains(&denial) => reason.to_owned(),
            reason => format!("{reason}; at that time, {denial}"),
        }
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Denial { program, domain, permissions, class, object_type, .. } = self;
        write!(f, "SELinux denied {program} ({domain}) '{permissions}' on {class}")?;
        if let Some(object) = &self.object {
            write!(f, " {object}")?;
        }
        write!(f, " ({object_type})")
    }
}

/// A record's stamp is `SECONDS.MILLISECONDS:SERIAL`.
fn time_of(stamp: &str) -> Option<SystemTime> {
    let (time, _serial) = stamp.split_once(':')?;
    let since_epoch_ms = time.replace('.', "").parse().ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(since_epoch_ms))
}

/// A name is in quotes, or in hexadecimal if it has a space, a quote or a byte that is not printable ASCII.
fn decode(value: &str) -> String {
    if value.starts_with('"') {
        return value.trim_matches('"').to_owned();
    }

    let byte_at = |at: usize| u8::from_str_radix(value.get(at..at + 2)?, 16).ok();
    let bytes: Vec<u8> = (0..value.len()).step_by(2).map_while(byte_at).collect();
    common_text::single_line(&String::from_utf8_lossy(&bytes)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(permission: &str, object: &str, class: &str) -> String {
        format!(
            "type=AVC msg=audit(1700000000.250:7): avc:  denied  {{ {permission} }} for  pid=9 comm=\"postgres\" \
             {object} scontext=system_u:system_r:postgresql_t:s0 tcontext=system_u:object_r:other_t:s0 \
             tclass={class} permissive=0"
        )
    }

    fn shown(line: &str) -> String {
        Denial::parse(line).unwrap().to_string()
    }

    #[test]
    fn a_denial_names_its_path_or_port() {
        assert_eq!(
            shown(&record("getattr", "path=\"/tmp/x\" dev=\"sda\" ino=4", "dir")),
            "SELinux denied postgres (postgresql_t) 'getattr' on dir /tmp/x (other_t)"
        );
        assert!(shown(&record("read", "path=2F6120620A", "file")).contains("file /a b\\n ("));
        assert!(shown(&record("name_bind", "src=5433", "tcp_socket")).contains("port 5433"));
        assert!(shown(&record("create", "", "socket")).ends_with("on socket (other_t)"));
    }

    #[test]
    fn the_kernels_own_log_has_the_same_record() {
        let of_auditd = record("read", "name=\"key\"", "file");
        let of_kernel = of_auditd.replace("type=AVC msg=", "5,812,9000,-;audit: type=1400 ");

        let denial = Denial::parse(&of_kernel).unwrap();
        assert_eq!(denial.at, SystemTime::UNIX_EPOCH + Duration::from_millis(1_700_000_000_250));
        assert_eq!(Some(denial), Denial::parse(&of_auditd));
    }

    #[test]
    fn permissive_and_incomplete_records_are_no_denials() {
        let line = record("read", "name=\"key\"", "file");
        assert_eq!(Denial::parse(&line.replace("permissive=0", "permissive=1")), None);
        assert!((0..line.len()).all(|length| Denial::parse(&line[..length]).is_none()));
    }

    #[test]
    fn a_reason_gets_a_denial_once() {
        let denial = Denial::parse(&record("read", "name=\"key\"", "file")).unwrap();
        let reason = denial.added_to("It cannot start.");
        assert!(reason.starts_with("It cannot start; at that time, SELinux denied"), "{reason}");
        assert_eq!(denial.added_to(&reason), reason);
    }
}
