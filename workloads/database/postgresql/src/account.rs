//! Looks up the server's user and its groups, without depending on a directory server that does not answer.
//!
//! Listing a user's groups asks every source in `nsswitch.conf`, even for a local account. So the lookup runs on a
//! thread, and a slow one is replaced by what the last start has found, or else by the local files. Only a user
//! that neither of them has is waited for.
//!
//! A process looks a user up once.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::Duration;

use common_fs::{bounded, shortage};
use nix::unistd::{Gid, Uid, getgrouplist};
use resource_agents_agents::ocf::Context;
use resource_agents_agents::statefile::StateFile;
use serde::{Deserialize, Serialize};

/// A working directory server answers in milliseconds. An action may add this to an outage.
const LOOKUP_TIME: Duration = Duration::from_secs(2);
const FILE_MAX: u64 = 64 << 20;

static FOUND: Mutex<BTreeMap<String, User>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct User {
    pub(super) name: String,
    pub(super) uid: Uid,
    pub(super) gid: Gid,
    /// The home directory.
    pub(super) dir: PathBuf,
    /// Includes `gid`.
    pub(super) groups: Vec<Gid>,
}

#[derive(Serialize, Deserialize)]
struct Record {
    uid: u32,
    gid: u32,
    dir: PathBuf,
    groups: Vec<u32>,
}

/// `None` if there is no such user.
pub(super) fn find(context: &Context, name: &str) -> io::Result<Option<User>> {
    let mut found = FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(user) = found.get(name) {
        return Ok(Some(user.clone()));
    }

    let (sender, answer) = mpsc::channel();
    let wanted = name.to_owned();
    shortage::try_thread(None, move || sender.send(look_up(&wanted)).is_ok())?;

    let user = match answer.recv_timeout(LOOKUP_TIME) {
        Ok(Ok(user)) => user,
        unanswered => match remembered(context, name).or_else(|| local(name)) {
            Some(user) => Some(user),
            None => unanswered.or_else(|_| answer.recv()).map_err(io::Error::other)??,
        },
    };
    found.extend(user.clone().map(|user| (name.to_owned(), user)));
    Ok(user)
}

/// Asks all of the host's sources, however long that takes.
pub(super) fn look_up(name: &str) -> io::Result<Option<User>> {
    let Some(user) = nix::unistd::User::from_name(name)? else { return Ok(None) };
    let groups = getgrouplist(&CString::new(user.name.as_str())?, user.gid)?;
    Ok(Some(User { name: user.name, uid: user.uid, gid: user.gid, dir: user.dir, groups }))
}

fn record_file(context: &Context, name: &str) -> StateFile {
    StateFile::named(context, &format!("user-postgresql-{name}"))
}

/// Keeps a user for later actions, until the host reboots.
pub(super) fn remember(context: &Context, user: &User) {
    let record = Record {
        uid: user.uid.as_raw(),
        gid: user.gid.as_raw(),
        dir: user.dir.clone(),
        groups: user.groups.iter().map(|group| group.as_raw()).collect(),
    };
    if let Ok(text) = serde_json::to_string(&record) {
        // The record is only needed while the directory server is down, so a start goes on without it.
        let _ = record_file(context, &user.name).write(&text);
    }
}

fn remembered(context: &Context, name: &str) -> Option<User> {
    let text = record_file(context, name).read().ok()??;
    let Record { uid, gid, dir, groups } = serde_json::from_str(&text).ok()?;
    let groups = groups.into_iter().map(Gid::from_raw).collect();
    Some(User { name: name.to_owned(), uid: uid.into(), gid: gid.into(), dir, groups })
}

fn local(name: &str) -> Option<User> {
    let users = bounded::read("/etc/passwd", FILE_MAX).ok()?;
    let groups = bounded::read("/etc/group", FILE_MAX).ok()?;
    in_files(name, &String::from_utf8_lossy(&users), &String::from_utf8_lossy(&groups))
}

/// The formats are those of passwd(5) and group(5).
fn in_files(name: &str, users: &str, all_groups: &str) -> Option<User> {
    let line = users.lines().find(|line| line.split(':').next() == Some(name))?;
    let [_, _, uid, gid, _, dir, ..] = Vec::from_iter(line.split(':'))[..] else { return None };
    let gid = Gid::from_raw(gid.parse().ok()?);

    let mut groups = vec![gid];
    for line in all_groups.lines() {
        if let [_, _, id, members] = Vec::from_iter(line.split(':'))[..]
            && members.split(',').any(|member| member == name)
            && let Ok(id) = id.parse()
        {
            groups.push(Gid::from_raw(id));
        }
    }

    let uid = Uid::from_raw(uid.parse().ok()?);
    Some(User { name: name.to_owned(), uid, gid, dir: dir.into(), groups })
}

#[cfg(test)]
mod tests {
    use super::*;

    const USERS: &str =
        "postgres2:x:1:1::/:/bin/sh\npostgres:x:101:104:A,B:/var/lib/pg:/bin/sh\n+::::::\n";
    const GROUPS: &str = "ssl-cert:x:103:www,postgres\nother:x:105:postgres2\npostgres:x:104:\n";

    #[test]
    fn a_local_user_is_found_with_its_groups() {
        let user = in_files("postgres", USERS, GROUPS).unwrap();
        assert_eq!((user.uid.as_raw(), user.dir.to_str()), (101, Some("/var/lib/pg")));
        assert_eq!(user.groups, [104, 103].map(Gid::from_raw));
        assert_eq!(in_files("post", USERS, GROUPS), None);
    }

    #[test]
    fn a_remembered_user_is_read_back() {
        let directory = tempfile::tempdir().unwrap();
        let variables = [("HA_RSCTMP".to_owned(), directory.path().display().to_string())];
        let context = Context::new(variables.into(), "stop", &crate::METADATA);
        let user = in_files("postgres", USERS, GROUPS).unwrap();

        remember(&context, &user);
        assert_eq!(remembered(&context, "postgres"), Some(user));
    }
}
