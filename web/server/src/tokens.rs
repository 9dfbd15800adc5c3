//! API tokens, for programs that cannot log in with a password.
//!
//! A token acts as a user and is valid on the nodes that have its entry in `tokens.json`. The file stores
//! only its hash. A plain hash suffices, because 256 random bits cannot be guessed.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use admin_base::dates::Date;
use anyhow::{Context, anyhow, bail, ensure};
use crm_service::expiry::{Expiry, Kind};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use crate::files;

/// Prefix of all tokens, so that leaked ones can be recognized.
const PREFIX: &str = "systole";
/// Precedes the hash of a read-only token. Release 0.4.0 would ignore a field of its own, and give the token all of its
/// user's rights; with this, it rejects the token.
const READ_ONLY: &str = "read-only:";
/// Maximum number of tokens.
const TOKENS_MAX: usize = 1000;

/// A stored token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Token {
    /// The public part of the token.
    pub(crate) id: String,
    /// The user whose permissions apply.
    pub(crate) user: String,
    /// The token's purpose.
    pub(crate) note: String,
    /// Expiry time, in seconds since the epoch.
    pub(crate) expires_s: i64,
    /// Release 0.5.0 does not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    created_s: Option<i64>,
    hash: String,
}

impl Token {
    pub(crate) fn reach(&self) -> Reach {
        if self.hash.starts_with(READ_ONLY) { Reach::Monitoring } else { Reach::User }
    }
}

/// What a token can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Whatever its user can.
    User,
    /// It reads the status, the health and the metrics, and nothing else.
    Monitoring,
}

/// The token file, reloaded when it changes.
pub(crate) struct Tokens {
    path: PathBuf,
    read: Mutex<(Option<Version>, Vec<Token>)>,
    /// The ids of the expired tokens whose use has been logged.
    reported: Mutex<BTreeSet<String>>,
}

/// Identifies a version of the file; every write creates a new file.
type Version = (u64, i64, i64);

fn random(length: usize) -> anyhow::Result<String> {
    let mut bytes = vec![0; length];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| anyhow!("the system random number generator is unavailable"))?;
    Ok(hex::encode(&bytes))
}

fn hash(secret: &str, reach: Reach) -> String {
    let mark = if reach == Reach::Monitoring { READ_ONLY } else { "" };
    format!("{mark}{}", hex::encode(digest(&SHA256, secret.as_bytes()).as_ref()))
}

/// Removes the token that expired first, if the file is full. Expired tokens otherwise stay until they are revoked,
/// because health reports those that a client still tries.
fn make_room(all: &mut Vec<Token>, now_s: i64) {
    let earliest = all.iter().enumerate().min_by_key(|(_, token)| token.expires_s);
    if let Some((at, token)) = earliest
        && token.expires_s <= now_s
        && all.len() >= TOKENS_MAX
    {
        all.remove(at);
    }
}

impl Tokens {
    pub(crate) fn of(dir: &Path) -> Tokens {
        Tokens { path: dir.join("tokens.json"), read: Mutex::default(), reported: Mutex::default() }
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("."))
    }

    /// All tokens, including expired ones.
    pub(crate) fn all(&self) -> anyhow::Result<Vec<Token>> {
        common_fs::format::WEB.check(self.directory())?;
        let text = match common_fs::bounded::read(&self.path, common_fs::SETTINGS_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            text => text.with_context(|| format!("cannot read {}", self.path.display()))?,
        };
        let all = serde_json::from_slice(&text);
        all.with_context(|| format!("{} is corrupt", self.path.display()))
    }

    /// Modifies the file under an exclusive lock.
    fn change<T>(
        &self,
        change: impl FnOnce(&mut Vec<Token>) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let failed =
            || format!("cannot write {}; run this as root or hacluster", self.path.display());
        let dir = self.directory();
        common_fs::durable::create_directories(dir, 0o777).with_context(failed)?;
        let lock = File::open(dir).with_context(failed)?;
        lock.lock().with_context(failed)?;
        let mut all = self.all()?;
        let result = change(&mut all)?;
        files::write(&self.path, 0o600, &serde_json::to_string_pretty(&all)?)
            .with_context(failed)?;
        Ok(result)
    }

    /// Creates a token. Its secret is only available from this return value.
    pub(crate) fn create(
        &self,
        user: &str,
        note: &str,
        days: u16,
        reach: Reach,
    ) -> anyhow::Result<String> {
        let (id, secret) = (random(4)?, random(32)?);
        let now = Date::now().epoch();
        let text = format!("{PREFIX}_{id}_{secret}");
        let expires_s = now + i64::from(days) * 86_400;
        let (user, note, hash) = (user.to_owned(), note.to_owned(), hash(&secret, reach));
        self.change(|all| {
            make_room(all, now);
            ensure!(
                all.len() < TOKENS_MAX,
                "the limit of {TOKENS_MAX} tokens has been reached: revoke \
                some of them"
            );
            all.push(Token { id, user, note, expires_s, created_s: Some(now), hash });
            Ok(text)
        })
    }

    /// Removes a token.
    pub(crate) fn revoke(&self, id: &str) -> anyhow::Result<()> {
        self.change(|all| match all.iter().position(|token| token.id == id) {
            Some(at) => {
                all.remove(at);
                Ok(())
            }
            None => bail!("token '{id}' does not exist; see 'systole web token list'"),
        })
    }

    /// The user for whom a token acts, and its reach, if it is valid.
    pub(crate) fn user(&self, text: &str) -> Option<(String, Reach)> {
        let (id, secret) = text.strip_prefix(PREFIX)?.strip_prefix('_')?.split_once('_')?;
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let version = fs::metadata(&self.path).ok();
        let version = version.map(|file| (file.ino(), file.mtime(), file.mtime_nsec()));
        if read.0 != version {
            let all = self.all().unwrap_or_else(|error| {
                tracing::error!("rejecting all API tokens: {error:#}");
                Vec::new()
            });
            *read = (version, all);
        }
        let token = read.1.iter().find(|token| token.id == id)?;
        let right = bool::from(hash(secret, token.reach()).as_bytes().ct_eq(token.hash.as_bytes()));
        if !right {
            return None;
        }
        if token.expires_s <= Date::now().epoch() {
            self.report_expired(token);
            return None;
        }
        Some((token.user.clone(), token.reach()))
    }

    /// The end dates, the earliest first. An expired token matters only if a client still tries it.
    pub(crate) fn expiries(&self, now_s: i64) -> Vec<Expiry> {
        // The next request logs why the file is unusable.
        let mut tokens = self.all().unwrap_or_default();
        let refused = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        tokens.retain(|token| token.expires_s > now_s || refused.contains(&token.id));

        let mut found = Vec::new();
        for Token { id, expires_s, created_s, .. } in tokens {
            found.push(Expiry {
                ends_s: expires_s,
                begins_s: created_s,
                kind: Kind::Token,
                name: id,
            });
        }
        found.sort();
        found
    }

    /// Logs each token only once, because a scraper tries it every few seconds.
    fn report_expired(&self, token: &Token) {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.insert(token.id.clone()) {
            tracing::warn!(
                "refusing the API token {} of {}, which expired at {}: replace it with 'systole web token create'",
                token.id,
                token.user,
                Date::local(token.expires_s).text(true)
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_token_is_announced_only_once_a_client_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let tokens = Tokens::of(dir.path());
        tokens.create("ann", "", 1, Reach::User).unwrap();
        let expired = tokens.create("bob", "", 0, Reach::User).unwrap();
        let lifetimes = || {
            let all = tokens.expiries(Date::now().epoch());
            Vec::from_iter(all.iter().map(|one| one.ends_s - one.begins_s.unwrap()))
        };

        assert_eq!(lifetimes(), [86_400]);
        assert_eq!(tokens.user(&expired), None);
        assert_eq!(lifetimes(), [0, 86_400]);

        tokens.create("eve", "", 2, Reach::User).unwrap();
        assert_eq!(lifetimes(), [0, 86_400, 172_800]);
        tokens.revoke(expired.split('_').nth(1).unwrap()).unwrap();
        assert_eq!(lifetimes(), [86_400, 172_800]);
    }

    #[test]
    fn only_an_expired_token_makes_room_in_a_full_file() {
        let dir = tempfile::tempdir().unwrap();
        let tokens = Tokens::of(dir.path());
        tokens.create("ann", "", 1, Reach::User).unwrap();
        let fill = |all: &mut Vec<Token>| {
            all.resize(TOKENS_MAX, all[0].clone());
            all[7].expires_s = 1;
            Ok(())
        };
        tokens.change(fill).unwrap();

        tokens.create("bob", "", 1, Reach::User).unwrap();
        let refused = tokens.create("eve", "", 1, Reach::User).unwrap_err();
        assert!(refused.to_string().contains("the limit"), "{refused}");
    }

    #[test]
    fn a_token_acts_for_its_user_until_it_is_revoked_or_expires() {
        let dir = tempfile::tempdir().unwrap();
        let (tool, server) = (Tokens::of(dir.path()), Tokens::of(dir.path()));
        assert_eq!(server.user("systole_1_2"), None);
        let text = tool.create("ann", "backup", 1, Reach::User).unwrap();
        let old = tool.create("bob", "", 0, Reach::User).unwrap();
        assert_eq!(server.user(&text), Some(("ann".to_owned(), Reach::User)));
        assert_eq!(server.user(&old), None);
        assert_eq!(server.user(&text[..text.len() - 1]), None);
        let kept = fs::read_to_string(dir.path().join("tokens.json")).unwrap();
        assert!(!kept.contains(text.rsplit('_').next().unwrap()), "{kept}");
        let id = tool.all().unwrap()[0].id.clone();
        tool.revoke(&id).unwrap();
        assert_eq!(server.user(&text), None);
        assert!(tool.revoke(&id).unwrap_err().to_string().contains("does not exist"));
    }
}
