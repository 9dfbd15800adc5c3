//! Authentication: logins and sessions.
//!
//! The daemon checks passwords with PAM, because this process lacks the privilege. A successful login gets a
//! random cookie, of which only the hash is kept, in memory, so a server restart ends all sessions. So does a
//! changed password or a disabled account. Programs use API tokens ([`crate::tokens`]).

mod sessions;
mod throttle;

use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::bail;
use axum::extract::{FromRef, FromRequestParts};
use axum::http::request::Parts;
use axum::http::uri::{Authority, Uri};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use cib_store::acl::Scope;
use crm_api::{Login, Request, Response};
use tokio::sync::Semaphore;

use crate::connections::Peer;
use crate::daemon::Daemon;
use crate::problem::Problem;
use crate::tokens::{Reach, Tokens};
use sessions::Sessions;
pub(crate) use sessions::random_text;
use throttle::Throttle;

/// The name of the cookie.
const COOKIE: &str = "systole";
/// Maximum concurrent password checks. PAM may take seconds for each.
const CHECKS_MAX: usize = 8;
/// How often the accounts of all sessions are examined, for event streams and for a lock that is lifted again.
const ACCOUNTS_POLL: Duration = Duration::from_secs(2);
/// A daemon that takes longer to examine an account cannot serve its request either.
const ACCOUNT_TIME: Duration = Duration::from_secs(2);

/// Sessions and login throttling state.
pub(crate) struct Access {
    pub(crate) tokens: Tokens,
    sessions: Mutex<Sessions>,
    throttle: Mutex<Throttle>,
    checks: Semaphore,
    /// With its own limit of requests, so that a busy server still examines accounts.
    daemon: Daemon,
    /// Whether browsers send the cookie over encrypted connections only.
    secure: bool,
}

/// An authenticated user. As a handler argument it rejects unauthenticated requests and cross-site request
/// forgery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    /// The user name, as known to the system and the ACLs.
    pub(crate) name: String,
}

/// The token or session with which a request was authenticated, for a response that may outlast it.
pub(crate) struct Credential {
    access: Arc<Access>,
    secret: Secret,
}

enum Secret {
    Token(String),
    Session(String),
}

impl Credential {
    /// Call for a request that has a [`User`].
    pub(crate) fn of(access: &Arc<Access>, headers: &HeaderMap) -> Credential {
        let secret = match bearer(headers) {
            Some(token) => Secret::Token(token.to_owned()),
            None => Secret::Session(cookie(headers).unwrap_or_default().to_owned()),
        };
        Credential { access: Arc::clone(access), secret }
    }

    /// False after a revocation, a logout or the expiry.
    pub(crate) fn is_valid(&self) -> bool {
        match &self.secret {
            Secret::Token(token) => self.access.tokens.user(token).is_some(),
            Secret::Session(secret) => self.access.sessions().lasts(secret, Instant::now()),
        }
    }
}

impl Access {
    pub(crate) fn new(secure: bool, state_dir: &Path) -> Access {
        let (tokens, (sessions, throttle)) = (Tokens::of(state_dir), Default::default());
        Access {
            tokens,
            sessions,
            throttle,
            checks: Semaphore::new(CHECKS_MAX),
            daemon: Daemon::new(),
            secure,
        }
    }

    fn sessions(&self) -> MutexGuard<'_, Sessions> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn throttle(&self) -> MutexGuard<'_, Throttle> {
        self.throttle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The user of a request's session, and that user's last known rights. This does not keep the session alive.
    pub(crate) fn session(&self, headers: &HeaderMap) -> Option<(String, Option<Scope>)> {
        self.sessions().owner(cookie(headers)?, Instant::now())
    }

    pub(crate) fn remember(&self, headers: &HeaderMap, scope: Scope) {
        if let Some(secret) = cookie(headers) {
            self.sessions().remember(secret, scope);
        }
    }

    /// Ends the sessions of a user whose password has changed, or whose account is disabled.
    async fn examine_account(&self, user: &str) {
        let asked = Instant::now();
        if !self.sessions().stamped_users(asked).contains(user) {
            return;
        }
        match tokio::time::timeout(ACCOUNT_TIME, stamp_of(&self.daemon, user)).await {
            Ok(Ok(Some(stamp))) => self.sessions().end_outdated(user, Some(&stamp), asked),
            Ok(Err(problem)) if problem.code() == StatusCode::FORBIDDEN => {
                self.sessions().end_outdated(user, None, asked);
            }
            // "Could not ask" is no reason to log anybody out.
            Ok(Ok(None) | Err(_)) | Err(_) => {}
        }
    }

    /// Runs as long as the server does.
    pub(crate) async fn end_revoked_sessions(self: Arc<Access>) {
        loop {
            tokio::time::sleep(ACCOUNTS_POLL).await;
            let users = self.sessions().stamped_users(Instant::now());
            for user in users {
                self.examine_account(&user).await;
            }
        }
    }

    /// Builds the cookie header; an empty value deletes the cookie.
    fn cookie(&self, value: &str) -> HeaderValue {
        let secure = if self.secure { "; Secure" } else { "" };
        let age = if value.is_empty() { "; Max-Age=0" } else { "" };
        let text = format!("{COOKIE}={value}; Path=/; HttpOnly; SameSite=Lax{secure}{age}");
        HeaderValue::from_str(&text).unwrap_or(HeaderValue::from_static(""))
    }
}

/// Starts a session; returns the user and the `Set-Cookie` value.
///
/// # Errors
/// If the login is rejected or cannot be checked.
pub(crate) async fn log_in(
    access: &Access,
    daemon: &Daemon,
    Peer { address }: Peer,
    login: Login,
) -> Result<(User, HeaderValue), Problem> {
    let Ok(_check) = access.checks.try_acquire() else {
        let text = "too many concurrent login attempts";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).remedy("try again"));
    };
    let who = throttle::ThrottleKey::new(address, &login.user);
    if let Err(wait) = access.throttle().attempt(&who, Instant::now()) {
        let seconds = wait.as_secs() + 1;
        let text = "too many failed logins for this user from this address";
        let problem = Problem::new(StatusCode::TOO_MANY_REQUESTS, text);
        return Err(problem.remedy(format!("try again in {seconds} s")));
    }
    let checked = check(daemon, address, login).await;
    // Only a wrong password counts as a failed attempt.
    if !matches!(&checked, Err(problem) if problem.code() == StatusCode::UNAUTHORIZED) {
        access.throttle().forget(&who);
    }
    let name = checked?;
    let stamp = stamp_of(daemon, &name).await?;
    let secret = access.sessions().begin(&name, stamp, Instant::now())?;
    Ok((User { name }, access.cookie(&secret)))
}

async fn stamp_of(daemon: &Daemon, user: &str) -> Result<Option<String>, Problem> {
    let user = user.to_owned();
    daemon.run_as_server(move |cluster| cluster.password_stamp(&user)).await
}

/// Checks the password and returns the user name.
async fn check(daemon: &Daemon, from: IpAddr, login: Login) -> Result<String, Problem> {
    let from = from.to_string();
    let checked = daemon.run_as_server(move |cluster| {
        match cluster.ask(Request::CheckLogin { login, from })? {
            Response::User(name) => Ok(name),
            _ => bail!("unexpected response from the daemon"),
        }
    });
    checked.await.map_err(|problem| match problem.code() {
        StatusCode::FORBIDDEN => Problem::new(StatusCode::UNAUTHORIZED, problem.detail),
        _ => problem,
    })
}

/// Ends the request's session, if any, and returns a header that deletes the cookie.
pub(crate) fn log_out(access: &Access, headers: &HeaderMap) -> HeaderValue {
    if let Some(secret) = cookie(headers) {
        access.sessions().end(secret);
    }
    access.cookie("")
}

fn cookie(headers: &HeaderMap) -> Option<&str> {
    let all = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = all.flat_map(|text| text.split(';')).filter_map(|pair| pair.split_once('='));
    pairs.find(|(name, _)| name.trim() == COOKIE).map(|(_, value)| value.trim())
}

/// The request's API token. Browsers never send one automatically.
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

impl<S: Send + Sync> FromRequestParts<S> for User
where
    Arc<Access>: FromRef<S>,
{
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<User, Problem> {
        let access = Arc::<Access>::from_ref(state);
        if let Some(token) = bearer(&parts.headers) {
            let (name, reach) = access.tokens.user(token).ok_or_else(|| {
                let text =
                    "the API token is not valid on this node: it is incorrect, revoked or expired";
                let problem = Problem::new(StatusCode::UNAUTHORIZED, text);
                problem.remedy("create one on this node with 'systole web token create'")
            })?;
            if reach == Reach::Monitoring && !is_monitoring(&parts.method, parts.uri.path()) {
                let text = "this API token is read-only: it gets only the status, the health, the readiness, the forecast and the metrics";
                let problem = Problem::new(StatusCode::FORBIDDEN, text);
                return Err(problem.remedy("create one without --read-only"));
            }
            return Ok(User { name });
        }

        if let Some((name, _)) = access.session(&parts.headers) {
            access.examine_account(&name).await;
        }
        let user = cookie(&parts.headers)
            .and_then(|secret| access.sessions().user(secret, Instant::now()));
        let Some(name) = user else {
            let text = "not logged in, or the session has ended";
            let problem = Problem::new(StatusCode::UNAUTHORIZED, text);
            return Err(problem.remedy("log in (POST /api/v1/session), or send an API token"));
        };
        if !parts.method.is_safe() && origin(&parts.headers) != Origin::Own {
            return Err(forged());
        }
        Ok(User { name })
    }
}

/// The configuration and backups contain passwords, so not every `GET` is harmless. The API's router has removed its
/// prefix from `path`.
fn is_monitoring(method: &Method, path: &str) -> bool {
    const PATHS: [&str; 6] =
        ["/metrics", "/status", "/health", "/forecast", "/readiness", "/session"];
    matches!(*method, Method::GET | Method::HEAD) && PATHS.contains(&path)
}

/// Rejects a cross-site login or logout.
pub(crate) fn check_csrf(method: &Method, headers: &HeaderMap) -> Result<(), Problem> {
    match origin(headers) {
        Origin::Foreign if !method.is_safe() => Err(forged()),
        _ => Ok(()),
    }
}

fn forged() -> Problem {
    let text = "possible cross-site request: its origin could not be verified";
    let remedy = "use an API token, or send an 'Origin' header with this server's address";
    Problem::new(StatusCode::FORBIDDEN, text).remedy(remedy)
}

/// A request's origin, as reported by the browser. Page scripts cannot change these headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Own,
    Foreign,
    Unknown,
}

fn origin(headers: &HeaderMap) -> Origin {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(site) = text("sec-fetch-site") {
        return if site == "same-origin" { Origin::Own } else { Origin::Foreign };
    }
    let Some(origin) = text("origin") else { return Origin::Unknown };
    let origin: Option<Uri> = origin.parse().ok();
    let with_scheme = origin.as_ref().filter(|origin| origin.scheme().is_some());
    let host = with_scheme.and_then(Uri::authority).map(Authority::as_str);
    if host.is_some() && host == text("host") { Origin::Own } else { Origin::Foreign }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| {
                (header::HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
            })
            .collect()
    }

    #[test]
    fn rejects_cross_site_writes() {
        let of = |pairs: &[(&'static str, &str)]| origin(&headers(pairs));
        assert_eq!(of(&[("sec-fetch-site", "same-origin")]), Origin::Own);
        assert_eq!(of(&[("sec-fetch-site", "same-site")]), Origin::Foreign);
        let host = ("host", "node1:7630");
        assert_eq!(of(&[host, ("origin", "https://node1:7630")]), Origin::Own);
        assert_eq!(of(&[host, ("origin", "https://node1:2224")]), Origin::Foreign);
        assert_eq!(of(&[host, ("origin", "null")]), Origin::Foreign);
        assert_eq!(of(&[host]), Origin::Unknown);
    }

    #[tokio::test]
    async fn a_session_lasts_from_login_to_logout() {
        let access = Arc::new(Access::new(true, Path::new("/nonexistent")));
        let secret = access.sessions().begin("ann", None, Instant::now()).unwrap();
        let sent = access.cookie(&secret);
        assert!(sent.to_str().unwrap().ends_with("; HttpOnly; SameSite=Lax; Secure"));
        let ask = async |method: &str, more: &str| {
            let request = axum::http::Request::builder().method(method);
            let request = request.header("cookie", format!("a=b; {COOKIE}={secret}"));
            let request = request.header("sec-fetch-site", more).body(()).unwrap();
            User::from_request_parts(&mut request.into_parts().0, &access).await
        };
        let ann = User { name: "ann".to_owned() };
        assert_eq!(ask("POST", "same-origin").await, Ok(ann.clone()));
        assert_eq!(ask("GET", "cross-site").await, Ok(ann));
        assert_eq!(ask("POST", "cross-site").await.unwrap_err().status, 403);

        let with_cookie = headers(&[("cookie", &format!("{COOKIE}={secret}"))]);
        let credential = Credential::of(&access, &with_cookie);
        assert!(credential.is_valid());
        log_out(&access, &with_cookie);
        assert!(!credential.is_valid());
        assert_eq!(ask("GET", "same-origin").await.unwrap_err().status, 401);
    }
}
