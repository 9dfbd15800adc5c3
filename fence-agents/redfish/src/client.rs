//! Requests to a BMC, with authentication, redirects and retries.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::sleep;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fence_agents_power::{Limits, Logout};
use http::{Method, Uri};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::error::{Condition, Error};
use crate::options::Options;
use crate::preference::Preference;
use crate::response::HttpResponse;
use crate::system::NEXT_PAGE;
use crate::transport::{Credential, Transport};

/// Maximum redirects per request.
const REDIRECTS_MAX: u32 = 3;
/// A chassis has a few dozen systems at most.
const PAGES_MAX: usize = 32;
/// Attempts per request if the BMC closes the connection.
const ATTEMPTS: u32 = 3;
/// Delay between attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// How often a fence may be rejected before the password counts as wrong. Some BMCs reject the right one now and then.
/// But many lock the user out after a few failures, so a check gives up at the first.
const REJECTIONS_MAX: u32 = 3;

/// The authentication method.
enum Login {
    Basic,
    Session(Session),
    /// The agent is exiting.
    Ended,
}

struct Session {
    token: Credential,
    path: Option<String>,
    transport: Transport,
}

impl Drop for Session {
    /// Logs out, because BMCs allow only a few sessions.
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            let _ = self.transport.exchange(&Method::DELETE, path, None, Some(&self.token));
        }
    }
}

fn lock(login: &Mutex<Login>) -> MutexGuard<'_, Login> {
    login.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A BMC connection with its credentials.
pub(crate) struct Client {
    transport: Transport,
    user: String,
    password: Zeroizing<String>,
    /// Another thread ends it if the agent is terminated. Locked during a login and a logout.
    login: Arc<Mutex<Login>>,
    /// The sessions collection URI.
    sessions: String,
    /// For a check, which gets only one rejection.
    preference: Option<Preference>,
}

impl Client {
    pub(crate) fn new(
        options: &Options,
        limits: Limits,
        password: &[u8],
    ) -> Result<Client, String> {
        let password = std::str::from_utf8(password)
            .map_err(|_| "the password is not valid UTF-8, which Redfish requires".to_owned())?;
        Ok(Client {
            transport: Transport::new(options, limits),
            user: options.username.clone(),
            password: Zeroizing::new(password.to_owned()),
            login: Arc::new(Mutex::new(Login::Basic)),
            // DSP0266, "Session login".
            sessions: format!("{}/SessionService/Sessions", options.root.trim_end_matches('/')),
            preference: None,
        })
    }

    pub(crate) fn spare_logins(&mut self) {
        self.preference = Some(Preference::of(&self.transport.address));
    }

    pub(crate) fn logout(&self) -> Logout {
        let login = Arc::clone(&self.login);
        Box::new(move || *lock(&login) = Login::Ended)
    }

    /// Reads a resource.
    pub(crate) fn get(&mut self, uri: &str) -> Result<Value, Error> {
        let answer = self.ask(&Method::GET, uri, None, ATTEMPTS)?;
        answer.json().map_err(|reason| Error::Invalid { request: format!("GET {uri}"), reason })
    }

    /// Reads a resource that the BMC may withhold. A rejection is not repeated, because it could lock the account.
    pub(crate) fn get_if_offered(&mut self, uri: &str) -> Option<Value> {
        let answer = self.send(&Method::GET, uri, None).ok()?;
        if answer.status == 200 { answer.json().ok() } else { None }
    }

    pub(crate) fn user(&self) -> &str {
        &self.user
    }

    /// Executes an action, retrying after a closed connection if the action is `repeatable`. Returns the URI of its
    /// task, if the BMC has only accepted it.
    pub(crate) fn post(
        &mut self,
        uri: &str,
        body: &Value,
        repeatable: bool,
    ) -> Result<Option<String>, Error> {
        let attempts = if repeatable { ATTEMPTS } else { 1 };
        self.ask(&Method::POST, uri, Some(body), attempts).map(|answer| answer.task())
    }

    /// See [`HttpResponse::failure_of_task`]. The BMC may have forgotten the task, or withhold it.
    pub(crate) fn failure_of_task(&mut self, uri: &str) -> Option<String> {
        self.send(&Method::GET, uri, None).ok()?.failure_of_task()
    }

    /// Reads a collection with the members of all its pages. Beyond [`PAGES_MAX`], it keeps its link to the next one.
    pub(crate) fn get_collection(&mut self, uri: &str) -> Result<Value, Error> {
        let mut collection = self.get(uri)?;
        for _ in 1..PAGES_MAX {
            let Some(next) = collection[NEXT_PAGE].as_str().map(str::to_owned) else { break };
            let page = self.get(&next)?;

            let parts = [&collection, &page].map(|part| part["Members"].as_array());
            let members: Vec<&Value> = parts.into_iter().flatten().flatten().collect();
            collection = json!({"Members": members, NEXT_PAGE: page[NEXT_PAGE]});
        }
        Ok(collection)
    }

    /// Makes a request. It logs in if basic authentication is not accepted, or if the session has expired.
    fn ask(
        &mut self,
        method: &Method,
        uri: &str,
        body: Option<&Value>,
        attempts: u32,
    ) -> Result<HttpResponse, Error> {
        let request = format!("{method} {uri}");
        let mut attempt = 1;
        let mut rejections = 0;
        self.log_in_if_preferred()?;
        loop {
            let answer = match self.send(method, uri, body) {
                Err(Error::Closed { .. }) if attempt < attempts => {
                    attempt += 1;
                    sleep(PAUSE);
                    continue;
                }
                answer => answer?,
            };

            match answer.status {
                200..=299 => return Ok(answer),
                401 | 403
                    if matches!(
                        answer.condition(),
                        Condition::PasswordChange | Condition::Licence
                    ) =>
                {
                    return Err(answer.denial(&self.user, request));
                }
                401 if self.preference.is_some() => self.authenticate_once(&answer)?,
                401 => self.authenticate(&answer, &mut rejections)?,
                403 => return Err(answer.denial(&self.user, request)),
                404 => return Err(Error::NotFound { path: uri.to_owned() }),
                _ => return Err(answer.refusal(request, body.is_some())),
            }
        }
    }

    fn has_session(&self) -> bool {
        matches!(*lock(&self.login), Login::Session(_))
    }

    fn log_in_if_preferred(&self) -> Result<(), Error> {
        let Some(preference) = &self.preference else { return Ok(()) };
        if self.has_session() || !preference.is_session() {
            return Ok(());
        }

        match self.log_in() {
            Err(Error::NoAuthentication) => preference.set_session(false),
            Err(error @ Error::WrongPassword { .. }) => {
                preference.set_session(false);
                return Err(error);
            }
            result => result?,
        }
        Ok(())
    }

    /// For a check. A BMC that offers no basic authentication has not counted that attempt.
    fn authenticate_once(&self, answer: &HttpResponse) -> Result<(), Error> {
        if !self.has_session() && !answer.offers_basic() {
            return self.log_in();
        }

        if let Some(preference) = &self.preference {
            preference.set_session(!self.has_session());
        }
        Err(answer.rejection(&self.user))
    }

    /// Prepares another attempt after status 401. A BMC may offer basic authentication although it is disabled, so
    /// a session is tried in any case.
    fn authenticate(&self, answer: &HttpResponse, rejections: &mut u32) -> Result<(), Error> {
        *rejections += 1;
        while *rejections < REJECTIONS_MAX {
            let Err(error) = self.log_in() else { return Ok(()) };
            let is_rejected = matches!(error, Error::WrongPassword { .. });
            if !is_rejected && !answer.offers_basic() {
                return Err(error);
            }

            *rejections += u32::from(is_rejected);
            if *rejections < REJECTIONS_MAX {
                sleep(PAUSE);
                if answer.offers_basic() {
                    return Ok(());
                }
            }
        }
        Err(answer.rejection(&self.user))
    }

    /// Creates a session in place of the current one.
    fn log_in(&self) -> Result<(), Error> {
        let mut login = lock(&self.login);
        if matches!(*login, Login::Ended) {
            return Err(Error::Cancelled);
        }
        *login = Login::Basic;

        let body = json!({"UserName": self.user, "Password": *self.password});
        let answer = self.transport.exchange(&Method::POST, &self.sessions, Some(&body), None)?;
        match (answer.status, answer.header("X-Auth-Token")) {
            (200..=299, Some(token)) => {
                *login = Login::Session(Session {
                    token: ("X-Auth-Token", Zeroizing::new(token.to_owned())),
                    path: session_path(&answer),
                    transport: self.transport.clone(),
                });
                Ok(())
            }
            _ if matches!(answer.condition(), Condition::PasswordChange | Condition::Licence) => {
                Err(answer.denial(&self.user, format!("POST {}", self.sessions)))
            }
            (400 | 401 | 403, _) if answer.condition() != Condition::Busy => {
                Err(answer.rejection(&self.user))
            }
            (200..=299 | 404 | 405 | 501, _) => Err(Error::NoAuthentication),
            _ => Err(answer.refusal(format!("POST {}", self.sessions), false)),
        }
    }

    fn credential(&self) -> Result<Credential, Error> {
        match &*lock(&self.login) {
            Login::Basic => {
                let pair = Zeroizing::new(format!("{}:{}", self.user, *self.password));
                let encoded = Zeroizing::new(STANDARD.encode(&*pair));
                Ok(("Authorization", Zeroizing::new(format!("Basic {}", *encoded))))
            }
            Login::Session(session) => Ok(session.token.clone()),
            Login::Ended => Err(Error::Cancelled),
        }
    }

    /// Sends a request as the user, and follows redirects within the BMC.
    fn send(
        &mut self,
        method: &Method,
        uri: &str,
        body: Option<&Value>,
    ) -> Result<HttpResponse, Error> {
        let mut path = self.path(uri)?;
        for _ in 0..=REDIRECTS_MAX {
            let answer = self.transport.exchange(method, &path, body, Some(&self.credential()?))?;
            match (answer.status, answer.header("Location")) {
                (307 | 308, Some(to)) => path = self.redirect(&path, to)?,
                (301..=303, Some(to)) if body.is_none() => path = self.redirect(&path, to)?,
                _ => return Ok(answer),
            }
        }
        let reason = format!("more than {REDIRECTS_MAX} redirects");
        Err(Error::Invalid { request: format!("{method} {uri}"), reason })
    }

    /// The path to request after a redirect. If only the host differs, the BMC may insist on its own name: later
    /// requests carry that name, but still go to the configured address.
    fn redirect(&mut self, from: &str, to: &str) -> Result<String, Error> {
        let elsewhere = match self.path(to) {
            Ok(path) => return Ok(path),
            Err(error) => error,
        };
        let Some((host, path)) = split_uri(to) else { return Err(elsewhere) };

        let is_same_resource = path.trim_end_matches('/') == from.trim_end_matches('/');
        let is_name = host.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:[]".contains(c));
        let is_new = match &self.transport.host {
            Some(known) => *known == host && path != from,
            None => true,
        };
        if !is_same_resource || !is_name || !is_new {
            return Err(elsewhere);
        }
        self.transport.host = Some(host);
        Ok(path)
    }

    /// The path of a URI returned by the BMC, unless it refers to another host.
    fn path(&self, uri: &str) -> Result<String, Error> {
        let address = &self.transport.address;
        let path = match split_uri(uri) {
            Some((host, path)) => {
                let is_own = address.eq_ignore_ascii_case(&host)
                    || address.eq_ignore_ascii_case(&format!("{host}:443"));
                if is_own { Some(path) } else { None }
            }
            None => {
                Some(uri.to_owned()).filter(|uri| uri.starts_with('/') && !uri.starts_with("//"))
            }
        };
        path.ok_or_else(|| Error::Elsewhere { address: address.clone(), to: uri.to_owned() })
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        *lock(&self.login) = Login::Ended;
    }
}

/// The host, with its port, and the path of an absolute HTTPS URI.
fn split_uri(uri: &str) -> Option<(String, String)> {
    let uri: Uri = uri.parse().ok()?;
    if uri.scheme_str() != Some("https") {
        return None;
    }
    Some((uri.authority()?.to_string(), uri.path_and_query()?.to_string()))
}

/// The path of a new session. Its URI may use another host name for the BMC, which is never contacted.
fn session_path(answer: &HttpResponse) -> Option<String> {
    let body = answer.json().unwrap_or_default();
    let text = answer.header("Location").or(body["@odata.id"].as_str())?;
    // Some BMCs leave out the scheme.
    let uri = text.parse::<Uri>().or_else(|_| format!("https://{text}").parse()).ok()?;
    uri.path_and_query().map(ToString::to_string)
}
