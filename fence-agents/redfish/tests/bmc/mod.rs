//! A mock Redfish BMC on the loopback interface, with fault injection. Its test certificate is signed by
//! `issuer.pem` and not trusted by any system.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

const CERTIFICATE: &[u8] = include_bytes!("certificate.pem");
const KEY: &[u8] = include_bytes!("key.pem");
/// `ADMIN:secret` for basic authentication.
const LOGIN: &str = "authorization: basic qurnsu46c2vjcmv0";
const TOKEN: &str = "x-auth-token: token-of-the-session";
const SYSTEMS: &str = "/redfish/v1/Systems";
const ACCOUNTS: &str = "/redfish/v1/AccountService/Accounts";
pub(crate) const UUID: &str = "4C4C4544-0042-3510-8052-B4C04F4A3132";

/// An injected fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    /// Accepts commands but ignores them.
    Lying,
    /// Never responds.
    Hanging,
    /// Sends the response one byte at a time.
    Slow,
    /// Sends an endless response.
    Endless,
    /// Responds with invalid JSON.
    Garbage,
    /// Refers to another host.
    Elsewhere(String),
    /// Redirects endlessly.
    Circle,
    /// Reports busy for this many requests.
    Busy(u32),
    /// Rejects every command.
    Refusing,
    /// Rejects a number of requests that contain a text, with a status and a message id.
    Refuses {
        containing: &'static str,
        times: u32,
        status: u16,
        id: &'static str,
    },
    /// Responds once with 429 and `Retry-After`, and records a request that comes too early.
    RateLimited(Option<Instant>),
    /// Executes commands but responds with 409.
    Conflicting,
    /// Reports the old state this many times after a command.
    Lagging(u32),
    /// Expires its sessions with each command.
    Forgetful,
    /// Redirects requests that do not carry this host name.
    InsistsOnName(&'static str),
    /// Offers basic authentication even if it is disabled.
    OffersBasic,
    /// Lists one system on each page.
    Paging,
    /// Accepts commands as tasks, which fail.
    FailingTask,
}

pub(crate) struct State {
    pub(crate) on: bool,
    pub(crate) fault: Fault,
    pub(crate) systems: Vec<&'static str>,
    /// Whether basic authentication is supported in addition to sessions.
    pub(crate) basic: bool,
    /// The user's role, if the BMC shows its accounts.
    pub(crate) role: Option<&'static str>,
    /// Open sessions.
    pub(crate) sessions: u32,
    /// The commands received.
    pub(crate) commands: Vec<String>,
    /// The number of requests received.
    pub(crate) requests: u32,
    pub(crate) rejections: u32,
}

pub(crate) struct Bmc {
    pub(crate) port: u16,
    state: Arc<Mutex<State>>,
}

impl Bmc {
    pub(crate) fn start() -> Bmc {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let state = Arc::new(Mutex::new(State {
            on: true,
            fault: Fault::None,
            systems: vec!["1"],
            basic: true,
            role: None,
            sessions: 0,
            commands: Vec::new(),
            requests: 0,
            rejections: 0,
        }));
        #[expect(deprecated, reason = "the agent uses the same")]
        let provider = Arc::new(ring::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![CertificateDer::from_pem_slice(CERTIFICATE).unwrap()],
                PrivateKeyDer::from_pem_slice(KEY).unwrap(),
            )
            .unwrap();
        let (config, shared) = (Arc::new(config), state.clone());
        spawn(move || {
            for stream in listener.incoming().flatten() {
                let connection = ServerConnection::new(config.clone()).unwrap();
                let (stream, state) = (StreamOwned::new(connection, stream), shared.clone());
                // Serving ends with an error when the agent disconnects.
                spawn(move || serve(stream, &state));
            }
        });
        Bmc { port, state }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

fn serve(
    stream: StreamOwned<ServerConnection, TcpStream>,
    state: &Mutex<State>,
) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let (mut head, mut length) = (Vec::new(), 0);
        loop {
            let mut line = String::new();
            if stream.read_line(&mut line)? == 0 {
                return Ok(());
            }
            let line = line.trim_end().to_owned();
            if line.is_empty() {
                break;
            }
            if let Some(bytes) = line.to_ascii_lowercase().strip_prefix("content-length: ") {
                length = bytes.parse().unwrap();
            }
            head.push(line);
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body)?;
        let body = String::from_utf8(body).unwrap();
        let fault = state.lock().unwrap().fault.clone();
        let stream = stream.get_mut();
        match fault {
            Fault::Hanging => sleep(Duration::from_secs(60)),
            Fault::Slow => {
                for byte in b"HTTP/1.1 200 OK\r\n".iter().cycle() {
                    stream.write_all(&[*byte])?;
                    sleep(Duration::from_millis(50));
                }
            }
            Fault::Endless => {
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
                loop {
                    stream.write_all(&[b' '; 4096])?;
                }
            }
            _ => {}
        }
        let (status, more, text) = answer(&mut state.lock().unwrap(), &head, &body);
        state.lock().unwrap().rejections += u32::from(status == 401);
        write!(
            stream,
            "HTTP/1.1 {status} Status\r\n{more}Content-Length: {}\r\n\r\n{text}",
            text.len()
        )?;
    }
}

fn answer(state: &mut State, head: &[String], body: &str) -> (u16, String, String) {
    let plain = |status: u16, text: &str| (status, String::new(), text.to_owned());
    let is = |header: &str| head.iter().any(|line| line.to_ascii_lowercase() == header);
    state.requests += 1;
    match &mut state.fault {
        Fault::Garbage => return plain(200, "<html>{\"PowerState\": \"Off\"}"),
        Fault::Elsewhere(to) => return (307, format!("Location: {to}\r\n"), String::new()),
        Fault::InsistsOnName(name) if !is(&format!("host: {name}")) => {
            let path = head[0].split(' ').nth(1).unwrap();
            return (302, format!("Location: https://{name}{path}\r\n"), String::new());
        }
        Fault::Circle => return (307, "Location: /redfish/v1/\r\n".to_owned(), String::new()),
        Fault::Busy(times) if *times > 0 => {
            *times -= 1;
            return plain(503, "");
        }
        Fault::Refuses { containing, times, status, id }
            if *times > 0 && format!("{} {body}", head[0]).contains(*containing) =>
        {
            *times -= 1;
            let details = format!("[{{\"MessageId\": \"{id}\", \"Message\": \"Not now\"}}]");
            return plain(
                *status,
                &format!("{{\"error\": {{\"@Message.ExtendedInfo\": {details}}}}}"),
            );
        }
        Fault::RateLimited(since @ None) => {
            *since = Some(Instant::now());
            return (429, "Retry-After: 1\r\n".to_owned(), String::new());
        }
        Fault::RateLimited(Some(since)) if since.elapsed() < Duration::from_secs(1) => {
            state.commands.push("too early".to_owned());
        }
        _ => {}
    }
    let request = head[0].strip_suffix(" HTTP/1.1").unwrap();
    match request {
        // Real BMCs also redirect here.
        "GET /redfish/v1" => return (308, "Location: /redfish/v1/\r\n".to_owned(), String::new()),
        "GET /redfish/v1/" => {
            return plain(200, &format!("{{\"Systems\": {{\"@odata.id\": \"{SYSTEMS}\"}}}}"));
        }
        "POST /redfish/v1/SessionService/Sessions" => {
            if !(body.contains("\"ADMIN\"") && body.contains("\"secret\"")) {
                return plain(401, "");
            }
            state.sessions += 1;
            let more = "X-Auth-Token: token-of-the-session\r\nLocation: /redfish/v1/mine\r\n";
            return (201, more.to_owned(), String::new());
        }
        _ => {}
    }
    let is_logged_in = state.basic && is(LOGIN) || state.sessions > 0 && is(TOKEN);
    if !is_logged_in && (state.basic || state.fault == Fault::OffersBasic) {
        return (401, "WWW-Authenticate: Basic realm=\"BMC\"\r\n".to_owned(), String::new());
    }
    if !is_logged_in {
        return plain(401, "");
    }
    if let (Some(rest), Some(role)) = (request.strip_prefix(&format!("GET {ACCOUNTS}")), state.role)
    {
        let text = match rest {
            "" => format!(
                r#"{{"Members": [{{"@odata.id": "{ACCOUNTS}/1"}}, {{"@odata.id": "{ACCOUNTS}/2"}}]}}"#
            ),
            "/1" => r#"{"UserName": "viewer", "RoleId": "ReadOnly"}"#.to_owned(),
            _ => format!(r#"{{"UserName": "ADMIN", "RoleId": "{role}"}}"#),
        };
        return plain(200, &text);
    }
    let system = state.systems.iter().find(|id| request.contains(&format!("{SYSTEMS}/{id}")));
    match (request.split_once(' ').unwrap(), system) {
        (("GET", uri), None) if state.fault == Fault::Paging => {
            let page = uri.split_once("?skip=").map_or(0, |(_, skip)| skip.parse().unwrap());
            let next =
                (page + 1 < state.systems.len()).then(|| format!("{SYSTEMS}?skip={}", page + 1));
            let members = [json!({"@odata.id": format!("{SYSTEMS}/{}", state.systems[page])})];
            plain(200, &json!({"Members": members, "Members@odata.nextLink": next}).to_string())
        }
        (("POST", _), Some(_)) if state.fault == Fault::FailingTask => {
            (202, "Location: /redfish/v1/task\r\n".to_owned(), String::new())
        }
        (("GET", "/redfish/v1/task"), _) => {
            let messages =
                [json!({"Message": "Started"}), json!({"Message": "The chassis is locked"})];
            plain(200, &json!({"TaskState": "Exception", "Messages": messages}).to_string())
        }
        (("GET", SYSTEMS), _) => {
            let member = |id| format!("{{\"@odata.id\": \"{SYSTEMS}/{id}\"}}");
            let members: Vec<String> = state.systems.iter().map(member).collect();
            plain(200, &format!("{{\"Members\": [{}]}}", members.join(",")))
        }
        (("DELETE", "/redfish/v1/mine"), _) => {
            state.sessions -= 1;
            plain(204, "")
        }
        (("POST", _), Some(_)) if state.fault == Fault::Refusing => {
            plain(400, "{\"error\": {\"message\": \"The chassis is locked\"}}")
        }
        (("POST", uri), Some(id)) => {
            let command = body.split('"').nth(3).unwrap();
            state.commands.push(format!("{id} {command}"));
            assert!(uri.ends_with("/Actions/ComputerSystem.Reset"), "{uri}");
            if state.fault != Fault::Lying {
                state.on = command != "ForceOff";
            }
            if state.fault == Fault::Forgetful {
                state.sessions = 0;
            }
            plain(if state.fault == Fault::Conflicting { 409 } else { 204 }, "")
        }
        (("GET", _), Some(id)) => {
            let mut on = state.on;
            if let (Fault::Lagging(times @ 1..), false) =
                (&mut state.fault, state.commands.is_empty())
            {
                *times -= 1;
                on = !on;
            }
            let power = if on { "On" } else { "Off" };
            let kind = if *id == "hypervisor" { "OS" } else { "Physical" };
            let target = format!("{SYSTEMS}/{id}/Actions/ComputerSystem.Reset");
            let allowed = "[\"On\", \"GracefulShutdown\", \"ForceOff\", \"Nmi\"]";
            plain(
                200,
                &format!(
                    "{{\"UUID\": \"{UUID}\", \"SystemType\": \"{kind}\", \
                     \"PowerState\": \"{power}\", \"Actions\": {{\"#ComputerSystem.Reset\": \
                     {{\"target\": \"{target}\", \"ResetType@Redfish.AllowableValues\": {allowed}}}}}}}"
                ),
            )
        }
        _ => plain(404, ""),
    }
}
