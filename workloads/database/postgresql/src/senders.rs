//! The WAL senders of a server that is shutting down, and so answers no query.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use database_replication::shutdown::Sender;

use crate::processes::{is_titled, of_server};

pub(super) fn list(data: &Path) -> Vec<Sender> {
    let mut pids = of_server(data);
    pids.retain(|pid| is_titled(*pid, "walsender"));
    if pids.is_empty() {
        return Vec::new();
    }

    let mut busy_sockets = BTreeMap::new();
    for table in ["/proc/net/tcp", "/proc/net/tcp6"] {
        let text = fs::read_to_string(table).unwrap_or_default();
        busy_sockets.extend(text.lines().filter_map(socket_with_backlog));
    }
    let backlog = |pid: i32| open_files(pid).filter_map(|file| busy_sockets.get(&file)).sum();
    pids.into_iter()
        .map(|pid| Sender { pid, backlog: backlog(pid), read: bytes_read(pid) })
        .collect()
}

/// In whole pages, because a sender that only waits also reads its signals.
fn bytes_read(pid: i32) -> u64 {
    const PAGE: u64 = 8192;
    let text = crate::activity::transfers(pid);
    let read: Option<u64> =
        text.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok());
    read.unwrap_or(0) / PAGE * PAGE
}

fn open_files(pid: i32) -> impl Iterator<Item = String> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some(fs::read_link(entry.path()).ok()?.to_str()?.to_owned()))
}

/// The socket in a line of `/proc/net/tcp`, as a file descriptor names it, with any unacknowledged bytes.
fn socket_with_backlog(line: &str) -> Option<(String, u64)> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let (unacknowledged, _unread) = columns.get(4)?.split_once(':')?;
    let inode = columns.get(9)?;

    let bytes = u64::from_str_radix(unacknowledged, 16).ok()?;
    (bytes > 0).then(|| (format!("socket:[{inode}]"), bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unacknowledged_bytes_are_a_backlog() {
        let socket = |queues: &str| {
            socket_with_backlog(&format!(
                "3: 0100007F:1538 0100007F:C350 01 {queues} 04:00000014 00000000 101 0 4711 2 0 20 4 30 10 -1"
            ))
        };
        assert_eq!(socket("0002A000:00000000"), Some(("socket:[4711]".to_owned(), 0x2A000)));
        assert_eq!(socket("00000000:0002A000"), None);
    }
}
