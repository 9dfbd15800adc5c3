//! Listener and access control. Admits root, the cluster user and group, and the ids listed in `uidgid`
//! sections of `corosync.conf` and `uidgid.d`.

use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::{fs, thread};

use membership_api::{CS, Response, frame};
use membership_conf::Config;
use nix::sys::socket::{getsockopt, sockopt};
use nix::unistd::{Gid, Group, Uid, User, getgrouplist};
use tracing::{info, warn};

use crate::inbox::{Incoming, Peer, Sender};

/// The cluster's own user and group.
const USER: &str = "hacluster";
const GROUP: &str = "haclient";
/// Maximum number of connections awaiting a user lookup; further ones are refused.
const WAITING_MAX: usize = 64;

/// A line `uid: NAME` or `gid: NAME`, where the name may be a number.
#[derive(Clone, Debug, PartialEq, Eq)]
enum AccessEntry {
    User(String),
    Group(String),
}

impl AccessEntry {
    fn new(key: &str, value: &str) -> Option<AccessEntry> {
        match key {
            "uid" => Some(AccessEntry::User(value.to_owned())),
            "gid" => Some(AccessEntry::Group(value.to_owned())),
            _ => None,
        }
    }
}

/// The listening socket and its access control.
pub(crate) struct ClientListener {
    pub(crate) listener: Arc<UnixListener>,
    /// User database lookups can be slow or hang, so non-root peers are checked on another thread.
    unknown: SyncSender<(UnixStream, Peer)>,
    listed: Arc<Mutex<Vec<AccessEntry>>>,
}

impl ClientListener {
    /// Listens at `path`.
    pub(crate) fn open(
        path: &Path,
        directory: PathBuf,
        admitted: Sender,
    ) -> io::Result<ClientListener> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = UnixListener::bind(path)?;
        listener.set_nonblocking(true)?;
        // World-writable, so that unauthorized clients also get a proper error reply.
        fs::set_permissions(path, fs::Permissions::from_mode(0o666))?;
        let (unknown, waiting) = sync_channel(WAITING_MAX);
        let listed: Arc<Mutex<Vec<AccessEntry>>> = Arc::default();
        let known = Arc::clone(&listed);
        let look_up = move || look_up(&waiting, &known, &directory, &admitted);
        thread::Builder::new().name("libraries-users".to_owned()).spawn(look_up)?;
        Ok(ClientListener { listener: Arc::new(listener), unknown, listed })
    }

    pub(crate) fn configured(&self, config: &Config) {
        let keys = config.cmap.iter().filter_map(|e| e.key.strip_prefix("uidgid.config."));
        let listed = keys.filter_map(|rest| rest.split_once('.'));
        *self.listed.lock().unwrap_or_else(PoisonError::into_inner) =
            listed.filter_map(|(key, value)| AccessEntry::new(key, value)).collect();
    }

    /// Accepts the next connection from root. Other users arrive later as [`Incoming::Admitted`].
    pub(crate) fn accept(&self) -> Option<(UnixStream, Peer)> {
        loop {
            let (stream, _) = self.listener.accept().ok()?;
            // The peer may have hung up already.
            let Ok(peer) = getsockopt(&stream, sockopt::PeerCredentials) else { continue };
            let peer = Peer { uid: peer.uid(), gid: peer.gid(), pid: peer.pid() };
            if stream.set_nonblocking(true).is_err() {
                continue;
            }
            if peer.uid == 0 {
                return Some((stream, peer));
            }
            if let Err(error) = self.unknown.try_send((stream, peer)) {
                let (stream, _) = match error {
                    std::sync::mpsc::TrySendError::Full(refused)
                    | std::sync::mpsc::TrySendError::Disconnected(refused) => refused,
                };
                refuse(&stream, CS::TryAgain);
            }
        }
    }
}

/// Sends an error response to a rejected client.
pub(crate) fn refuse(mut stream: &UnixStream, why: CS) {
    // This fits into the buffer of a new connection, and the peer may have hung up.
    let _ = io::Write::write(&mut stream, &frame::words(&Response::Failed(why as u32)));
}

fn look_up(
    waiting: &Receiver<(UnixStream, Peer)>,
    listed: &Mutex<Vec<AccessEntry>>,
    directory: &Path,
    admitted: &Sender,
) {
    while let Ok((stream, peer)) = waiting.recv() {
        let mut all = listed.lock().unwrap_or_else(PoisonError::into_inner).clone();
        all.extend(read_access_dir(directory));
        if may_connect(peer, &all) {
            admitted.send(Incoming::Admitted(stream, peer));
            continue;
        }
        info!(
            "user {} may not use Corosync's libraries: access is limited to root, {USER}, members of the \
             group {GROUP}, and users listed in the uidgid section of corosync.conf",
            peer.uid
        );
        refuse(&stream, CS::Access);
    }
}

/// Reads the entries from all files in a directory.
fn read_access_dir(directory: &Path) -> Vec<AccessEntry> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let read = |path: PathBuf| match common_fs::read(path) {
        Ok(text) => parse_access_entries(&text),
        Err(error) => {
            warn!("{error}; the users listed in this file cannot connect");
            Vec::new()
        }
    };
    files.filter(|path| path.is_file()).flat_map(read).collect()
}

fn parse_access_entries(text: &str) -> Vec<AccessEntry> {
    let lines = text.lines().filter_map(|line| line.split_once(':'));
    lines.filter_map(|(key, value)| AccessEntry::new(key.trim(), value.trim())).collect()
}

fn may_connect(peer: Peer, listed: &[AccessEntry]) -> bool {
    let user = User::from_uid(Uid::from_raw(peer.uid)).ok().flatten();
    let name = user.map(|user| user.name).unwrap_or_default();
    let own = Gid::from_raw(peer.gid);
    let groups = std::ffi::CString::new(name.clone()).ok().filter(|name| !name.is_empty());
    let groups = groups.and_then(|name| getgrouplist(&name, own).ok()).unwrap_or_else(|| vec![own]);
    let is_in = |name: &str| {
        let number = name.parse().ok().map(Gid::from_raw);
        let gid = number.or_else(|| Some(Group::from_name(name).ok()??.gid));
        gid.is_some_and(|gid| groups.contains(&gid))
    };
    let is_listed = |one: &AccessEntry| match one {
        AccessEntry::User(user) => *user == name || user.parse() == Ok(peer.uid),
        AccessEntry::Group(group) => is_in(group),
    };
    name == USER || is_in(GROUP) || listed.iter().any(is_listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_users_and_groups_may_connect_and_others_may_not() {
        let text = "uidgid {\n  uid: 4711\n\tgid: users\n}\n# uid: comment\n";
        let listed = parse_access_entries(text);
        assert_eq!(listed, [AccessEntry::User("4711".into()), AccessEntry::Group("users".into())]);
        let peer = |uid, gid| Peer { uid, gid, pid: 1 };
        assert!(may_connect(peer(4711, 4712), &listed));
        assert!(!may_connect(peer(4712, 4712), &listed));
        assert!(may_connect(peer(4712, 4713), &[AccessEntry::Group("4713".into())]));
        assert!(!may_connect(peer(4711, 4712), &[]));
    }
}
