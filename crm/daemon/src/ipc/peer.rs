//! Identifies the peer of a connection.
//!
//! The kernel provides the user and process id. Everything else must be looked up: names in the user
//! database, which may be slow or hang, and the command line, which is read from the peer's memory. Lookups
//! run with a timeout on a bounded number of blocking threads, and nothing is read about an unauthorized
//! peer.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cib_store::Requester;
use crm_api::exit;
use nix::unistd::{Gid, Group, Uid, User};
use tokio::net::unix::UCred;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::account::{self, Account};

/// Members of this group may connect.
const GROUP: &str = "haclient";
/// The cluster user.
const CLUSTER_USER: &str = "hacluster";
/// The number of simultaneous user lookups.
const LOOKUPS_MAX: usize = 8;
/// The number of simultaneous reads of command lines.
const COMMANDS_MAX: usize = 8;
/// The time limit for a user lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for reading a command line; the request is then served without it.
const COMMAND_TIME: Duration = Duration::from_secs(1);
/// How much of a command line is read: a path and two words.
const COMMAND_BYTES: u64 = 4096 + 64;

/// How much of an environment is searched. That of a notification lists all instances of its clone.
const ENVIRONMENT_BYTES: u64 = 256 << 10;

/// A rejection: exit status and reason.
pub(super) type Refusal = (i32, String);

/// Identifies a peer.
pub(super) struct PeerResolver {
    lookups: Arc<Semaphore>,
    commands: Arc<Semaphore>,
    persons: Arc<Semaphore>,
}

impl PeerResolver {
    pub(super) fn new() -> PeerResolver {
        PeerResolver {
            lookups: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            commands: Arc::new(Semaphore::new(COMMANDS_MAX)),
            persons: Arc::new(Semaphore::new(LOOKUPS_MAX)),
        }
    }

    /// Resolves credentials to a user. `cluster` is the id of the cluster user, if known.
    pub(super) async fn identify(
        &self,
        credentials: UCred,
        cluster: Option<u32>,
    ) -> Result<Requester, Refusal> {
        let uid = credentials.uid();
        let (user, groups) = if uid == 0 {
            ("root".to_owned(), Vec::new())
        } else if Some(uid) == cluster {
            (CLUSTER_USER.to_owned(), Vec::new())
        } else {
            let gid = credentials.gid();
            let names = within(&self.lookups, LOOKUP_TIMEOUT, move || names(uid, gid)).await;
            names.ok_or_else(|| lookup_timed_out(&format!("user id {uid}"), &uid.to_string()))?
        };
        if !may_connect(&user, &groups) {
            let reason = format!(
                "user {user} is not permitted to connect to the cluster: access is limited to root, \
                 {CLUSTER_USER} and members of the group {GROUP}"
            );
            return Err((exit::INSUFFICIENT_PRIVILEGES, reason));
        }
        let pid = credentials.pid();
        let may_run_agents = is_trusted(&user);
        let read = move || (program(pid), may_run_agents && has_agents_environment(pid));
        let unknown = || (("unknown".to_owned(), String::new()), false);
        let ((client, command), may_be_agent) =
            within(&self.commands, COMMAND_TIME, read).await.unwrap_or_else(unknown);
        let mut who = Requester { user, groups, client, command, internal: false, may_be_agent };

        if uid == 0
            && !may_be_agent
            && let Some(person) = self.person_behind(pid).await
        {
            crm_node::attribute_to(&mut who, &person);
        }
        Ok(who)
    }

    /// Root is served without the name if the user database does not answer at once.
    async fn person_behind(&self, pid: Option<i32>) -> Option<String> {
        let process = format!("/proc/{}", pid?);
        let look_up = move || crm_host::person::behind(Path::new(&process));
        Some(within(&self.persons, COMMAND_TIME, look_up).await??.name)
    }

    /// A member of the cluster's group who logs in from another host, and the user's id.
    pub(super) async fn member(
        &self,
        user: &str,
        from: IpAddr,
    ) -> Result<(Requester, u32), Refusal> {
        let name = user.to_owned();
        // ACLs use the database's canonical name, but the database may accept other spellings.
        let look_up = move || {
            let user = User::from_name(&name).ok().flatten()?;
            let groups = groups_of(&user.name);
            Some((user, groups))
        };
        let known = within(&self.lookups, LOOKUP_TIMEOUT, look_up).await;
        let known = known.ok_or_else(|| lookup_timed_out(&format!("user {user}"), user))?;
        let member = known.filter(|(_, groups)| groups.iter().any(|group| group == GROUP));
        let reason = format!("the user is not a member of the group {GROUP}");
        let (known, groups) = member.ok_or((exit::INSUFFICIENT_PRIVILEGES, reason))?;
        let client = format!("a tool on {from}");
        let id = known.uid.as_raw();
        Ok((Requester { user: known.name, groups, client, ..Requester::default() }, id))
    }

    /// Like [`Self::on_behalf_of`] for a user of this host, whose account must not be locked or expired.
    pub(super) async fn on_behalf_of_account(
        &self,
        own: &Requester,
        user: String,
        groups: Option<Vec<String>>,
    ) -> Result<Requester, Refusal> {
        let who = self.on_behalf_of(own, user, groups).await?;
        if who.user != own.user {
            self.enabled_account(&who.user).await?;
        }
        Ok(who)
    }

    /// See [`crm_api::Request::PasswordStamp`].
    pub(super) async fn password_stamp(
        &self,
        own: &Requester,
        user: &str,
    ) -> Result<String, Refusal> {
        if !is_trusted(&own.user) {
            let reason = format!("user {} is not permitted to examine other accounts", own.user);
            return Err((exit::INSUFFICIENT_PRIVILEGES, reason));
        }
        Ok(self.enabled_account(user).await?.stamp)
    }

    async fn enabled_account(&self, user: &str) -> Result<Account, Refusal> {
        let name = user.to_owned();
        let found = within(&self.lookups, LOOKUP_TIMEOUT, move || account::read(&name)).await;
        let found = found.ok_or_else(|| lookup_timed_out(&format!("user {user}"), user))?;

        let account = found.unwrap_or_default();
        if let Some(defect) = account.defect {
            let reason = format!(
                "the account of user {user} {defect} on this node; root can enable it with usermod"
            );
            return Err((exit::INSUFFICIENT_PRIVILEGES, reason));
        }
        Ok(account)
    }

    /// The identity that applies when the peer `own` impersonates `user`. `groups` are looked up if not
    /// given.
    pub(super) async fn on_behalf_of(
        &self,
        own: &Requester,
        user: String,
        groups: Option<Vec<String>>,
    ) -> Result<Requester, Refusal> {
        if user.is_empty() {
            return Err((exit::USAGE, "the name of the user to impersonate is empty".to_owned()));
        }
        // Root and the cluster user are both unrestricted, so neither gains anything by impersonating the
        // other.
        if user == own.user || (is_trusted(&own.user) && is_trusted(&user)) {
            return Ok(own.clone());
        }
        if !is_trusted(&own.user) {
            let reason = format!(
                "user {} is not permitted to impersonate {user}: only root and {CLUSTER_USER} can \
                 impersonate other users",
                own.user
            );
            return Err((exit::INSUFFICIENT_PRIVILEGES, reason));
        }
        let groups = match groups {
            Some(groups) => groups,
            None => {
                let name = user.clone();
                let groups = within(&self.lookups, LOOKUP_TIMEOUT, move || groups_of(&name)).await;
                groups.ok_or_else(|| lookup_timed_out(&format!("user {user}"), &user))?
            }
        };
        Ok(Requester { user, groups, may_be_agent: false, ..own.clone() })
    }
}

/// The rejection after a user or group lookup has timed out; `key` is the user's id or name.
fn lookup_timed_out(who: &str, key: &str) -> Refusal {
    let reason = format!(
        "lookup of {who} timed out after {} s: check that the system's user database responds (getent \
         passwd {key}), then try again",
        LOOKUP_TIMEOUT.as_secs()
    );
    (exit::TIMEOUT, reason)
}

/// Runs `work` on a thread that may block; `None` if it takes too long. Work that hangs keeps its
/// permit, so the number of such threads is limited.
async fn within<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    limit: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let done = async {
        let permit = Arc::clone(permits).acquire_owned().await.ok()?;
        let work = move || {
            let result = work();
            drop(permit);
            result
        };
        spawn_blocking(work).await.ok()
    };
    tokio::time::timeout(limit, done).await.ok().flatten()
}

/// Whether a user may connect at all. ACLs restrict members of the group; without ACLs (`enable-acl`) they
/// may change the CIB as root can.
fn may_connect(user: &str, groups: &[String]) -> bool {
    is_trusted(user) || groups.iter().any(|group| group == GROUP)
}

/// Whether a user is exempt from ACLs.
pub(crate) fn is_trusted(user: &str) -> bool {
    matches!(user, "root" | CLUSTER_USER)
}

/// The id of the cluster user.
pub(super) async fn cluster_user() -> Option<u32> {
    let look_up = || User::from_name(CLUSTER_USER).ok().flatten();
    spawn_blocking(look_up).await.ok().flatten().map(|user| user.uid.as_raw())
}

/// The names of a user and of its groups.
fn names(uid: u32, gid: u32) -> (String, Vec<String>) {
    let user = match User::from_uid(Uid::from_raw(uid)) {
        Ok(Some(user)) => user.name,
        _ => uid.to_string(),
    };
    let groups = group_names(&user, Gid::from_raw(gid));
    (user, groups)
}

/// The names of a user's groups; none if there is no such user.
fn groups_of(name: &str) -> Vec<String> {
    let user = User::from_name(name).ok().flatten();
    user.map_or_else(Vec::new, |user| group_names(name, user.gid))
}

/// The names of a user's groups; `primary` is one of them.
fn group_names(user: &str, primary: Gid) -> Vec<String> {
    let name = std::ffi::CString::new(user).unwrap_or_default();
    let ids = nix::unistd::getgrouplist(&name, primary).unwrap_or_else(|_| vec![primary]);
    ids.into_iter().filter_map(|id| Group::from_gid(id).ok()?).map(|group| group.name).collect()
}

/// The program's name and its first words, for the log and the history of changes. They are not
/// verified.
fn program(pid: Option<i32>) -> (String, String) {
    let path = pid.map(|pid| format!("/proc/{pid}/cmdline"));
    let line = path.and_then(|path| start_of(Path::new(&path)).ok()).unwrap_or_default();
    let mut words = line.split(|b| *b == 0).map(String::from_utf8_lossy);
    let path = words.next().unwrap_or_default();
    let name = path.rsplit('/').next().filter(|name| !name.is_empty()).unwrap_or("unknown");
    (name.to_owned(), verb(words))
}

/// Whether the process has inherited the variables of a resource agent.
fn has_agents_environment(pid: Option<i32>) -> bool {
    let Some(Ok(file)) = pid.map(|pid| File::open(format!("/proc/{pid}/environ"))) else {
        return false;
    };
    let variables = BufReader::new(file.take(ENVIRONMENT_BYTES)).split(0);
    variables.map_while(Result::ok).any(|variable| variable.starts_with(b"OCF_RESOURCE_INSTANCE="))
}

/// The first bytes of a file of any size.
fn start_of(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(COMMAND_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The first two words of a command line at most: noun and verb. Anything that looks like a name or a value
/// is omitted, as it may be a secret.
fn verb<'a>(words: impl Iterator<Item = std::borrow::Cow<'a, str>>) -> String {
    let plain = |word: &std::borrow::Cow<'a, str>| {
        let letters = |c: char| c.is_ascii_lowercase() || c == '-';
        (1..=16).contains(&word.len()) && !word.starts_with('-') && word.chars().all(letters)
    };
    words.take(2).take_while(plain).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_is_recorded_without_its_arguments() {
        let verb = |line: &str| verb(line.split(' ').map(Into::into));
        assert_eq!(verb("resource create vip ocf:systole:vip passwd=x"), "resource create");
        assert_eq!(verb("apply /tmp/cib.xml --yes"), "apply");
        assert_eq!(verb("--create -o resources"), "");
    }

    #[test]
    fn only_the_start_of_a_command_line_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cmdline");
        std::fs::write(&path, vec![b'x'; 1 << 20]).unwrap();
        let read = start_of(&path).unwrap();
        assert_eq!(read.len() as u64, COMMAND_BYTES);
        assert!(read.capacity() as u64 <= 4 * COMMAND_BYTES, "{}", read.capacity());
    }

    #[test]
    fn only_root_cluster_user_and_cluster_group_may_connect() {
        let group = |name: &str| vec!["users".to_owned(), name.to_owned()];
        assert!(may_connect("root", &[]) && may_connect("hacluster", &[]));
        assert!(may_connect("ann", &group("haclient")));
        assert!(!may_connect("ann", &group("wheel")) && !may_connect("nobody", &[]));
    }

    #[tokio::test]
    async fn impersonation_is_restricted_and_grants_no_privileges() {
        let resolver = PeerResolver::new();
        let own = |user: &str| Requester {
            user: user.into(),
            client: "tool".into(),
            ..Requester::default()
        };
        let act = async |user: &str, other: &str, groups: Option<&str>| {
            let groups = groups.map(|name| vec![name.to_owned()]);
            let who = resolver.on_behalf_of(&own(user), other.to_owned(), groups).await;
            who.map(|who| (who.user, who.groups)).map_err(|(code, _)| code)
        };
        let (ann, staff) = ("ann".to_owned(), vec!["staff".to_owned()]);
        for user in ["root", "hacluster"] {
            assert_eq!(act(user, "ann", Some("staff")).await, Ok((ann.clone(), staff.clone())));
            assert!(act(user, "", None).await.is_err(), "no rules apply to a user without a name");
        }
        assert_eq!(act("hacluster", "root", None).await, Ok(("hacluster".to_owned(), vec![])));
        assert_eq!(act("ann", "ann", Some("staff")).await, Ok((ann, vec![])), "her own groups");
        assert_eq!(act("ann", "root", None).await, Err(exit::INSUFFICIENT_PRIVILEGES));
        assert_eq!(act("root", "nobody", None).await, Ok(("nobody".into(), groups_of("nobody"))));
    }

    #[tokio::test]
    async fn hung_lookups_occupy_a_bounded_number_of_threads() {
        let permits = Arc::new(Semaphore::new(1));
        let (go, wait) = std::sync::mpsc::channel::<()>();
        let short = Duration::from_millis(1);
        assert_eq!(within(&permits, short, move || _ = wait.recv()).await, None);
        // The first job still holds the only permit, so this one never starts.
        let (begun, is_begun) = std::sync::mpsc::channel::<()>();
        assert_eq!(within(&permits, short, move || _ = begun.send(())).await, None);
        assert!(is_begun.try_recv().is_err());
        drop(go);
        let long = Duration::from_secs(60);
        assert_eq!(within(&permits, long, || 7).await, Some(7));
    }
}
