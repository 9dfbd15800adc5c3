//! The session store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use cib_store::acl::Scope;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};

use crate::problem::Problem;

/// Idle timeout.
const IDLE_MAX: Duration = Duration::from_secs(60 * 60);
/// Maximum session lifetime.
const AGE_MAX: Duration = Duration::from_secs(12 * 60 * 60);
/// Maximum sessions per user; a new one evicts the oldest.
const OF_USER_MAX: usize = 32;
/// Maximum sessions in total; a new one evicts the least recently used.
const SESSIONS_MAX: usize = 1024;

/// Sessions keyed by the hash of their secret, so that lookup timing does not leak secrets.
#[derive(Default)]
pub(super) struct Sessions(BTreeMap<[u8; 32], Session>);

struct Session {
    user: String,
    /// The stamp of the password with which it began, if the daemon has stamps.
    stamp: Option<String>,
    /// The user's rights when they were last known.
    scope: Option<Scope>,
    begun: Instant,
    used: Instant,
}

fn key(secret: &str) -> [u8; 32] {
    let mut key = [0; 32];
    key.copy_from_slice(digest(&SHA256, secret.as_bytes()).as_ref());
    key
}

/// 256 random bits as text.
pub(crate) fn random_text() -> Result<String, Problem> {
    let mut bytes = [0; 32];
    SystemRandom::new().fill(&mut bytes).map_err(|_| {
        Problem::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "the system random number generator is unavailable",
        )
    })?;
    Ok(hex::encode(bytes))
}

impl Sessions {
    /// Starts a session and returns its secret.
    pub(super) fn begin(
        &mut self,
        user: &str,
        stamp: Option<String>,
        now: Instant,
    ) -> Result<String, Problem> {
        let secret = random_text()?;
        self.0.retain(|_, session| session.lasts(now));
        let of_user = self.0.values().filter(|session| session.user == user).count();
        if of_user >= OF_USER_MAX {
            self.end_first(|session| (session.user != user, session.begun));
        } else if self.0.len() >= SESSIONS_MAX {
            self.end_first(|session| (false, session.used));
        }
        self.0.insert(
            key(&secret),
            Session { user: user.to_owned(), stamp, scope: None, begun: now, used: now },
        );
        Ok(secret)
    }

    fn end_first(&mut self, order: impl Fn(&Session) -> (bool, Instant)) {
        let first = self.0.iter().min_by_key(|(_, session)| order(session)).map(|(key, _)| *key);
        first.map(|key| self.0.remove(&key));
    }

    /// The user whose session this is.
    pub(super) fn user(&mut self, secret: &str, now: Instant) -> Option<String> {
        let session = self.0.get_mut(&key(secret)).filter(|session| session.lasts(now))?;
        session.used = now;
        Some(session.user.clone())
    }

    /// Unlike [`Sessions::user`], this does not count as a use.
    pub(super) fn lasts(&self, secret: &str, now: Instant) -> bool {
        self.0.get(&key(secret)).is_some_and(|session| session.lasts(now))
    }

    /// The user and the last known rights. This does not count as a use either.
    pub(super) fn owner(&self, secret: &str, now: Instant) -> Option<(String, Option<Scope>)> {
        let session = self.0.get(&key(secret)).filter(|session| session.lasts(now))?;
        Some((session.user.clone(), session.scope))
    }

    pub(super) fn remember(&mut self, secret: &str, scope: Scope) {
        if let Some(session) = self.0.get_mut(&key(secret)) {
            session.scope = Some(scope);
        }
    }

    /// The users who have a session that began with a stamp.
    pub(super) fn stamped_users(&self, now: Instant) -> BTreeSet<String> {
        let stamped =
            self.0.values().filter(|session| session.stamp.is_some() && session.lasts(now));
        stamped.map(|session| session.user.clone()).collect()
    }

    /// Ends the sessions of a user that began before `asked` with another stamp; all of those without a `stamp`.
    pub(super) fn end_outdated(&mut self, user: &str, stamp: Option<&str>, asked: Instant) {
        self.0.retain(|_, session| {
            let is_current = stamp.is_some() && session.stamp.as_deref() == stamp;
            session.user != user || session.begun > asked || is_current
        });
    }

    pub(super) fn end(&mut self, secret: &str) {
        self.0.remove(&key(secret));
    }
}

impl Session {
    fn lasts(&self, now: Instant) -> bool {
        now.duration_since(self.used) < IDLE_MAX && now.duration_since(self.begun) < AGE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_ends_when_it_is_idle_or_old() {
        let (mut sessions, start) = (Sessions::default(), Instant::now());
        let secret = sessions.begin("ann", None, start).unwrap();
        let mut last = start;
        while let Some(user) = sessions.user(&secret, last + IDLE_MAX / 2) {
            assert_eq!(user, "ann");
            last += IDLE_MAX / 2;
        }
        assert!(last + IDLE_MAX / 2 >= start + AGE_MAX);
        let idle = sessions.begin("ann", None, start).unwrap();
        assert_eq!(sessions.user(&idle, start + IDLE_MAX), None);
        assert_eq!(sessions.user("guess", start), None);
    }

    #[test]
    fn a_session_ends_with_its_password_or_its_account() {
        let (mut sessions, now) = (Sessions::default(), Instant::now());
        let [old, new, bob] = [("ann", "1"), ("ann", "2"), ("bob", "1")]
            .map(|(user, stamp)| sessions.begin(user, Some(stamp.to_owned()), now).unwrap());

        sessions.end_outdated("ann", Some("2"), now);
        assert_eq!([&old, &new, &bob].map(|one| sessions.lasts(one, now)), [false, true, true]);
        sessions.end_outdated("ann", None, now);
        assert_eq!([&new, &bob].map(|one| sessions.lasts(one, now)), [false, true]);
    }

    #[test]
    fn repeated_logins_evict_only_own_sessions() {
        let (mut sessions, start) = (Sessions::default(), Instant::now());
        let bob = sessions.begin("bob", None, start).unwrap();
        let first = sessions.begin("ann", None, start).unwrap();
        for second in 1..=OF_USER_MAX as u64 {
            sessions.begin("ann", None, start + Duration::from_secs(second)).unwrap();
        }
        assert_eq!(sessions.0.len(), OF_USER_MAX + 1);
        assert!(sessions.user(&bob, start).is_some() && sessions.user(&first, start).is_none());
    }
}
