//! Runs the same changes through the verbs, the terminal UI, the API and the console, against a fake daemon.
//!
//! The verbs are those of the `systole` next to `systole-web`, which a build of the workspace provides.

#![allow(clippy::unwrap_used)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{self, Child, ChildStderr, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use admin_ops::operate::command::{Command, NodeAction};
use admin_ops::state::status;
use admin_ops::writing::preview::Previewed;
use admin_ops::{Cluster, ErrorKind, now_ms, time};
use cib_store::{Context, Operation, Requester, Version};
use cib_xml::{Doc, Style};
use crm_api::{Info, Request, Response};
use crm_scheduler::disruption::HOLD;
use tempfile::TempDir;

const WEB: &str = env!("CARGO_BIN_EXE_systole-web");
const NODES: [&str; 3] = ["n1", "n2", "n3"];
const ALWAYS: usize = usize::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FrontEnd {
    Verbs,
    TerminalUi,
    Api,
    Console,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Applied,
    /// By a hold or limit, or because the preview is outdated.
    Refused,
    Contended,
}

/// What protects the clone `web`, which runs on all three nodes.
#[derive(Clone, Copy)]
enum Guard {
    None,
    MinRunning(u32),
    Hold,
}

struct Case {
    name: &'static str,
    guard: Guard,
    /// Number of writes that a status update overtakes.
    status_updates: usize,
    /// One per concurrent change, sorted. Each change puts another node into standby.
    expected: &'static [Outcome],
}

const fn case(
    name: &'static str,
    guard: Guard,
    status_updates: usize,
    expected: &'static [Outcome],
) -> Case {
    Case { name, guard, status_updates, expected }
}

const CASES: [Case; 9] = {
    use Outcome::{Applied, Contended, Refused};
    [
        case("no guard", Guard::None, 0, &[Applied]),
        case("within the limit", Guard::MinRunning(2), 0, &[Applied]),
        case("beyond the limit", Guard::MinRunning(3), 0, &[Refused]),
        case("held", Guard::Hold, 0, &[Refused]),
        case("concurrent, together beyond the limit", Guard::MinRunning(2), 0, &[Applied, Refused]),
        case("concurrent, together within the limit", Guard::MinRunning(1), 0, &[Applied, Applied]),
        case("no guard, status changes constantly", Guard::None, ALWAYS, &[Applied]),
        case("limit, burst of status updates", Guard::MinRunning(2), 12, &[Applied]),
        case("limit, status changes constantly", Guard::MinRunning(2), ALWAYS, &[Contended]),
    ]
};

impl Case {
    /// The outcomes, given that a confirmation is valid for one version of the configuration only.
    fn expected_of(&self, front_end: FrontEnd) -> &'static [Outcome] {
        match (front_end, self.expected) {
            (FrontEnd::TerminalUi | FrontEnd::Console, [_, _]) => {
                &[Outcome::Applied, Outcome::Refused]
            }
            // As with `If-Match`, the daemon checks the version, which includes the status.
            (FrontEnd::Console, _) if self.status_updates == ALWAYS => &[Outcome::Contended],
            _ => self.expected,
        }
    }
}

fn cib(guard: Guard) -> Doc {
    let pair = |id: &str, name: &str, value: &str| {
        format!("<nvpair id='{id}' name='{name}' value='{value}'/>")
    };
    let agent = "class='ocf' provider='systole' type='dummy'";
    let (limit, hold) = match guard {
        Guard::None => Default::default(),
        Guard::MinRunning(count) => {
            (pair("limit", "disruption-min-running", &count.to_string()), String::new())
        }
        Guard::Hold => {
            let until = time(now_ms() + 3_600_000).replacen(' ', "T", 1).replace(' ', "");
            (String::new(), pair("hold", &format!("{HOLD}web"), &format!("{until} backup")))
        }
    };
    let (mut nodes, mut states) = (String::new(), String::new());
    for (name, id) in NODES.into_iter().zip(1..) {
        let hold = if id == 1 { &*hold } else { "" };
        nodes += &format!("<node id='{id}' uname='{name}'/>");
        states += &format!(
            "<node_state id='{id}' uname='{name}' in_ccm='true' crmd='online' join='member' expected='member'>\
             <transient_attributes id='{id}'><instance_attributes id='status-{id}'>{hold}</instance_attributes>\
             </transient_attributes><lrm id='{id}'><lrm_resources><lrm_resource id='httpd' {agent}><lrm_rsc_op \
             id='httpd_last_0' operation_key='httpd_start_0' operation='start' crm_feature_set='3.20.5' \
             transition-key='1:1:0:a' transition-magic='0:0;1:1:0:a' call-id='1' rc-code='0' op-status='0' \
             interval='0' op-digest='f2317cad3d54cec5d7d7aa7d0bf35cf8'/></lrm_resource></lrm_resources></lrm>\
             </node_state>"
        );
    }
    let fencing = pair("fencing", "stonith-enabled", "false");
    let text = format!(
        "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0' have-quorum='1'>\
         <configuration><crm_config><cluster_property_set id='options'>{fencing}</cluster_property_set>\
         </crm_config><nodes>{nodes}</nodes><resources><clone id='web'><meta_attributes id='meta'>{limit}\
         </meta_attributes><primitive id='httpd' {agent}/></clone></resources><constraints/></configuration>\
         <status>{states}</status></cib>"
    );
    Doc::parse(&text).unwrap()
}

struct State {
    cib: Doc,
    status_updates: usize,
    /// No write is applied until this many more have arrived, so that all are based on the same CIB.
    awaited_writes: usize,
}

/// Serves a CIB with the real store, on a socket in `directory`.
struct Daemon {
    directory: TempDir,
    state: Mutex<State>,
    write_arrived: Condvar,
}

impl Daemon {
    fn serve(&self, mut stream: UnixStream) {
        let mut length = [0; 4];
        while stream.read_exact(&mut length).is_ok() {
            let mut body = vec![0; u32::from_le_bytes(length) as usize];
            stream.read_exact(&mut body).unwrap();
            let response = match crm_ipc::decode(&body).unwrap() {
                Request::Cib { operation, .. } => self.apply(&operation),
                Request::Info => Response::Info(Box::new(info())),
                Request::CheckLogin { login, .. } => Response::User(login.user),
                Request::ActFor { .. } => Response::Done,
                Request::PasswordStamp { user } => Response::PasswordStamp(user),
                Request::FailoverChecks => Response::FailoverChecks([].into()),
                Request::Membership
                | Request::FencingHistory
                | Request::Readiness
                | Request::Absences
                | Request::CibProblems
                | Request::Inquire(_)
                | Request::QueryAttributes { .. }
                | Request::Procedures => Response::Failed {
                    code: crm_api::exit::PROTOCOL,
                    reason: "holds and limits do not depend on this".to_owned(),
                },
                other => panic!("unexpected request: {other:?}"),
            };
            stream.write_all(&crm_ipc::encode(&response).unwrap()).unwrap();
        }
    }

    fn apply(&self, operation: &Operation) -> Response {
        let mut state = self.state.lock().unwrap();
        if !operation.is_query() {
            state.awaited_writes = state.awaited_writes.saturating_sub(1);
            self.write_arrived.notify_all();
            let is_early = |state: &mut State| state.awaited_writes > 0;
            let waited =
                self.write_arrived.wait_timeout_while(state, Duration::from_secs(25), is_early);
            state = waited.unwrap().0;
            assert_eq!(state.awaited_writes, 0, "each change passes the check on its own");
            if state.status_updates > 0 {
                state.status_updates -= 1;
                let version = Version::of(&state.cib);
                Version { num_updates: version.num_updates + 1, ..version }.write(&mut state.cib);
            }
        }
        match cib_store::apply(&mut state.cib, operation, &Context::of(&Requester::default())) {
            Ok(done) => Response::Cib(done.output.map(|doc| doc.root().to_xml(Style::Compact))),
            Err(error) => Response::Failed { code: error.exit_code(), reason: error.to_string() },
        }
    }

    /// A product binary that connects to this daemon and nothing else.
    fn program(&self, path: &Path) -> process::Command {
        let mut command = process::Command::new(path);
        command.env_clear().env("SYSTOLE_RUN_DIR", self.directory.path());
        command
    }

    fn start(case: &Case) -> Arc<Daemon> {
        let (status_updates, awaited_writes) = (case.status_updates, case.expected.len());
        let state = Mutex::new(State { cib: cib(case.guard), status_updates, awaited_writes });
        let daemon = Arc::new(Daemon {
            directory: TempDir::new().unwrap(),
            state,
            write_arrived: Condvar::new(),
        });
        let listener = UnixListener::bind(daemon.socket()).unwrap();
        let weak = Arc::downgrade(&daemon);
        thread::spawn(move || {
            for stream in listener.incoming() {
                let Some(daemon) = weak.upgrade() else { return };
                thread::spawn(move || daemon.serve(stream.unwrap()));
            }
        });
        daemon
    }

    fn socket(&self) -> std::path::PathBuf {
        crm_ipc::socket_of(self.directory.path(), "systole")
    }
}

fn info() -> Info {
    let id = |id: u32| serde_json::from_value(id.into()).unwrap();
    let nodes =
        NODES.into_iter().zip(1..).map(|(name, number)| (id(number), name.to_owned(), true));
    Info { name: "n1".to_owned(), nodes: nodes.collect(), ..Info::default() }
}

/// A web server with a logged-in user.
struct Server {
    process: Child,
    address: String,
    cookie: String,
    /// Kept open so that the server can write to stderr.
    _log: BufReader<ChildStderr>,
}

impl Server {
    fn start(daemon: &Daemon) -> Server {
        let mut command = daemon.program(Path::new(WEB));
        command.args(["--listen", "127.0.0.1:0", "--tls", "off", "--state-dir"]);
        command.arg(daemon.directory.path().join("web"));
        let mut process = command.stderr(Stdio::piped()).spawn().unwrap();
        let mut log = BufReader::new(process.stderr.take().unwrap());
        let mut lines = log.by_ref().lines().map(Result::unwrap);
        let address =
            lines.find_map(|line| Some(line.split_once("listening on http://")?.1.to_owned()));
        let mut server =
            Server { process, address: address.unwrap(), cookie: String::new(), _log: log };
        let login = r#"{"user": "hacluster", "password": "any"}"#;
        let (_, response) = server.post("/api/v1/session", "application/json", login);
        let cookie =
            response.split_once("set-cookie: ").and_then(|(_, rest)| rest.split(';').next());
        server.cookie = cookie.expect(&response).to_owned();
        server
    }

    /// Returns the status and the whole response.
    fn post(&self, path: &str, content_type: &str, body: &str) -> (u16, String) {
        self.ask("POST", path, content_type, body)
    }

    /// Submits a previewed form. If the action takes long, this waits on its result page, as a browser does.
    fn confirm(&self, path: &str, content_type: &str, confirmation: &str) -> (u16, String) {
        let result_page = format!("/actions/{confirmation}");
        let mut response = self.post(path, content_type, &format!("confirmation={confirmation}"));
        while response.0 == 202 || response.1.contains(&format!("location: {result_page}")) {
            response = self.ask("GET", &result_page, content_type, "");
        }
        response
    }

    fn ask(&self, method: &str, path: &str, content_type: &str, body: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        let request = format!(
            "{method} {path} HTTP/1.0\r\ncookie: {}\r\nsec-fetch-site: same-origin\r\ncontent-type: {content_type}\r\n\
             content-length: {}\r\n\r\n{body}",
            self.cookie,
            body.len()
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        (response.split(' ').nth(1).unwrap().parse().unwrap(), response)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Puts a node into standby. No write is applied before all concurrent ones are sent, so their previews are of one CIB.
fn standby(front_end: FrontEnd, daemon: &Daemon, server: Option<&Server>, node: &str) -> Outcome {
    let response = match front_end {
        FrontEnd::Verbs => {
            let mut systole = daemon.program(&Path::new(WEB).with_file_name("systole"));
            let output = systole.args(["node", "standby", node]).output().unwrap();
            return match output.status.code() {
                Some(0) => Outcome::Applied,
                Some(107) => Outcome::Refused,
                Some(103) => Outcome::Contended,
                _ => panic!("{output:?}"),
            };
        }
        FrontEnd::TerminalUi => {
            let mut cluster = Cluster::over(crm_ipc::Client::connect_to(&daemon.socket()).unwrap());
            let command = Command::Node(node.to_owned(), NodeAction::Standby);
            let preview = command.preview(&mut cluster);
            let Err(error) =
                preview.and_then(|seen| command.confirm(&mut cluster, &Previewed::of(&seen)))
            else {
                return Outcome::Applied;
            };
            return match ErrorKind::of(&error) {
                Some(ErrorKind::Refused | ErrorKind::Outdated) => Outcome::Refused,
                Some(ErrorKind::Contended) => Outcome::Contended,
                _ => panic!("{error:#}"),
            };
        }
        FrontEnd::Api => {
            let path = format!("/api/v1/nodes/{node}/actions");
            server.unwrap().post(&path, "application/json", r#"{"action": "standby"}"#)
        }
        FrontEnd::Console => {
            let (path, kind) = (
                format!("/nodes/{node}/change?action=standby"),
                "application/x-www-form-urlencoded",
            );
            let preview = server.unwrap().ask("GET", &path, kind, "");
            match preview
                .1
                .split_once("name=\"confirmation\" value=\"")
                .and_then(|(_, rest)| rest.split_once('"'))
            {
                Some((confirmation, _)) => server.unwrap().confirm(&path, kind, confirmation),
                None => preview,
            }
        }
    };
    match response {
        (200, text) if text.contains("has changed since the preview") => Outcome::Refused,
        (200, _) => Outcome::Applied,
        (303, text) if text.contains("?done=") => Outcome::Applied,
        (409, _) => Outcome::Refused,
        (503, text) if text.contains("changing too quickly") => Outcome::Contended,
        (_, text) => panic!("{text}"),
    }
}

fn check(front_end: FrontEnd, case: &Case) {
    let daemon = Daemon::start(case);
    let is_web = matches!(front_end, FrontEnd::Api | FrontEnd::Console);
    let server = is_web.then(|| Server::start(&daemon));
    let nodes = &NODES[..case.expected.len()];
    let mut outcomes: Vec<Outcome> = thread::scope(|scope| {
        let (daemon, server) = (&*daemon, server.as_ref());
        let change = |node: &&'static str| {
            let node = *node;
            scope.spawn(move || standby(front_end, daemon, server, node))
        };
        let changes: Vec<_> = nodes.iter().map(change).collect();
        changes.into_iter().map(|change| change.join().unwrap()).collect()
    });
    let view = status::view_of(daemon.state.lock().unwrap().cib.clone());
    for (name, outcome) in nodes.iter().zip(&outcomes) {
        let is_standby = view.nodes.iter().any(|node| *node.name == **name && node.standby);
        assert_eq!(is_standby, *outcome == Outcome::Applied, "{}: {name}", case.name);
    }
    outcomes.sort();
    assert_eq!(outcomes, case.expected_of(front_end), "{}", case.name);
}

fn check_all(front_end: FrontEnd) {
    thread::scope(|scope| {
        CASES.iter().for_each(|case| _ = scope.spawn(move || check(front_end, case)))
    });
}

#[test]
fn verbs_respect_holds_and_limits() {
    check_all(FrontEnd::Verbs);
}

#[test]
fn terminal_ui_respects_holds_and_limits() {
    check_all(FrontEnd::TerminalUi);
}

#[test]
#[ignore = "needs the user hacluster in the group haclient"]
fn api_respects_holds_and_limits() {
    check_all(FrontEnd::Api);
}

#[test]
#[ignore = "needs the user hacluster in the group haclient"]
fn console_respects_holds_and_limits() {
    check_all(FrontEnd::Console);
}
