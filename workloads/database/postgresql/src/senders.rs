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
    for socket in common_fs::sockets::tcp().filter(|socket| socket.unacknowledged > 0) {
        busy_sockets.insert(format!("socket:[{}]", socket.inode), socket.unacknowledged);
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
