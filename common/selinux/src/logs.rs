//! Finds denials where the kernel has sent them: in the log of auditd while that runs, and otherwise in its own.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::time::{Duration, SystemTime};

use rustix::fs::OFlags;

use crate::{Denial, is_enforcing};

const AUDIT_LOG: &str = "/var/log/audit/audit.log";
/// About a thousand records.
const AUDIT_TAIL_BYTES: u64 = 256 << 10;
const KERNEL_LOG: &str = "/dev/kmsg";
const KERNEL_RECORD_BYTES_MAX: usize = 8192;
/// Ends the search in a log that grows as fast as it is read.
const KERNEL_RECORDS_MAX: usize = 100_000;
/// A kernel thread and auditd pass a record on, while the refused program already fails.
const LOG_DELAY: Duration = Duration::from_millis(100);
/// Records are stamped by a clock that advances only with the kernel's ticks.
const CLOCK_SLACK: Duration = Duration::from_millis(20);

/// The latest denial since `began` that `is_relevant`. Only root can read the logs.
///
/// Call this after a failure only: on an enforcing host, it waits for the logs.
pub fn denial_since(began: SystemTime, is_relevant: impl Fn(&Denial) -> bool) -> Option<Denial> {
    if !is_enforcing() {
        return None;
    }
    std::thread::sleep(LOG_DELAY);

    // A log that cannot be read leaves the failure with its own reason.
    let mut denials = in_audit_log().unwrap_or_default();
    denials.extend(in_kernel_log().unwrap_or_default());

    denials.retain(|denial| denial.at + CLOCK_SLACK >= began && is_relevant(denial));
    denials.into_iter().max_by_key(|denial| denial.at)
}

fn in_audit_log() -> io::Result<Vec<Denial>> {
    let mut log = File::open(AUDIT_LOG)?;
    log.seek(SeekFrom::Start(log.metadata()?.len().saturating_sub(AUDIT_TAIL_BYTES)))?;
    let mut tail = Vec::new();
    log.take(AUDIT_TAIL_BYTES).read_to_end(&mut tail)?;

    // Records of other types may quote a user's text. The enriched format adds fields after a group separator.
    let text = String::from_utf8_lossy(&tail);
    let records = text.split(['\n', '\x1d']).filter(|line| is_of_kernel(line));
    Ok(records.filter_map(Denial::parse).collect())
}

/// A record's type is its first field, or follows the host's name.
fn is_of_kernel(line: &str) -> bool {
    line.split(' ').take(2).any(|field| field == "type=AVC")
}

/// Each read returns one record.
fn in_kernel_log() -> io::Result<Vec<Denial>> {
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    let mut log = File::options().read(true).custom_flags(flags).open(KERNEL_LOG)?;

    let mut denials = Vec::new();
    let mut record = [0; KERNEL_RECORD_BYTES_MAX];
    for _ in 0..KERNEL_RECORDS_MAX {
        match log.read(&mut record) {
            Ok(length @ 1..) => {
                let line = String::from_utf8_lossy(&record[..length]);
                denials.extend(Denial::parse(line.trim_end()));
            }
            // The next record has been overwritten.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
            Ok(0) | Err(_) => break,
        }
    }
    Ok(denials)
}
