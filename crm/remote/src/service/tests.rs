use crm_executor::Status;

use super::*;
use crate::message::{Execution, Finished};

struct Rig {
    service: Service,
    now: u64,
    sent: u32,
    runs: Vec<(RunId, String)>,
    finished: Vec<(Connection, Finished)>,
    notices: Vec<(Connection, &'static str)>,
    exit: Option<bool>,
}

const FIRST: Connection = Connection(1);
const SECOND: Connection = Connection(2);

impl Rig {
    fn new() -> Rig {
        let mut service = Service::new(BTreeMap::new(), None);
        service.handle(Instant(0), Input::WallClock(5_000_000));
        let (runs, finished, notices) = Default::default();
        Rig { service, now: 0, sent: 0, runs, finished, notices, exit: None }
    }

    /// Creates a rig with a connected cluster and one resource.
    fn connected() -> Rig {
        let mut rig = Rig::new();
        rig.connect(FIRST);
        let resource = Resource {
            id: "web".into(),
            class: "ocf".into(),
            provider: Some("heartbeat".into()),
            agent: "apache".into(),
        };
        assert_eq!(rig.ask(FIRST, Command::RegisterResource(resource)), Some(0));
        rig
    }

    fn connect(&mut self, connection: Connection) {
        self.input(Input::Connected(connection));
        let (client, protocol) = ("c".to_owned(), "1.1".to_owned());
        let register = Command::Register { client, protocol, serves_tools: true };
        assert_eq!(self.ask(connection, register), Some(0));
    }

    fn input(&mut self, input: Input) -> Option<i32> {
        self.service.handle(Instant(self.now * 1_000_000), input);
        self.effects()
    }

    /// Executes the pending effects and returns the result of a reply.
    fn effects(&mut self) -> Option<i32> {
        let mut result = None;
        while let Some(effect) = self.service.poll_effect() {
            match effect {
                Effect::Send(_, Answer::Reply(reply)) => {
                    let is_early =
                        |(_, f): &(_, Finished)| i64::from(f.call) == i64::from(reply.result);
                    assert!(!self.finished.iter().any(is_early), "the reply comes first");
                    result = Some(reply.result);
                }
                Effect::Send(to, Answer::Notice(notice)) => match notice {
                    Notice::Finished(finished) => self.finished.push((to, *finished)),
                    Notice::NewClient => self.notices.push((to, "new client")),
                    Notice::Proxied(proxied) => {
                        assert!(matches!(*proxied, Proxied::ShutdownRequest));
                        self.notices.push((to, "may I end"));
                    }
                    Notice::Poked => self.notices.push((to, "poked")),
                    _ => {}
                },
                Effect::Close(connection) => _ = self.input(Input::Disconnected(connection)),
                Effect::Run { run, operation, .. } => self.runs.push((run, operation.action)),
                Effect::Exit { may_restart } => self.exit = Some(may_restart),
                _ => {}
            }
        }
        result
    }

    fn ask(&mut self, connection: Connection, command: Command) -> Option<i32> {
        self.sent += 1;
        let request = Request { id: self.sent, token: String::new(), command };
        self.input(Input::Received(connection, Box::new(request)))
    }

    fn execute(&mut self, action: &str, interval_ms: u64) -> i32 {
        let execution = Execution {
            resource: "web".into(),
            action: action.into(),
            tag: format!("tag of {action}"),
            interval_ms,
            timeout_ms: 1000,
            notify_changes_only: true,
            ..Execution::default()
        };
        self.ask(FIRST, Command::Execute(execution)).unwrap()
    }

    /// Completes the last agent call with this code.
    fn ends(&mut self, code: i32) {
        let (run, _) = self.runs.pop().unwrap();
        self.input(Input::Finished { run, outcome: Outcome::done(code) });
    }

    fn passes(&mut self, ms: u64) {
        self.now += ms;
        self.service.handle_timeout(Instant(self.now * 1_000_000));
        self.effects();
    }

    /// The results sent to the cluster since the last call.
    fn told(&mut self) -> Vec<(String, i32, i32, u32)> {
        let told = self.finished.drain(..).map(|(_, finished)| finished);
        told.map(|f| (f.operation.action, f.status, f.code, f.call)).collect()
    }
}

#[test]
fn call_is_acknowledged_with_its_id_and_reported_when_done() {
    let mut rig = Rig::connected();
    let call = rig.execute("start", 0);
    assert_eq!(call, 1);
    assert!(rig.told().is_empty());
    rig.now = 2000;
    rig.ends(5);
    let (to, finished) = rig.finished.pop().unwrap();
    assert_eq!((to, finished.call, finished.code), (FIRST, 1, 5));
    assert_eq!((finished.ran_at_s, finished.changed_at_s, finished.ran_ms), (5000, 5002, 2000));
    assert_eq!(finished.operation.tag, "tag of start");
}

#[test]
fn only_known_clients_can_call_agents_and_only_of_known_resources() {
    let mut rig = Rig::connected();
    rig.input(Input::Connected(SECOND));
    let execution = |resource: &str| {
        Command::Execute(Execution { resource: resource.into(), ..Execution::default() })
    };
    assert_eq!(rig.ask(SECOND, execution("web")), Some(-errno::ACCES));
    assert_eq!(rig.ask(FIRST, execution("other")), Some(-errno::NODEV));
    assert!(rig.runs.is_empty());
}

#[test]
fn a_monitor_is_repeated_here_and_reports_changes_until_the_resource_is_stopped() {
    let mut rig = Rig::connected();
    let call = u32::try_from(rig.execute("monitor", 100)).unwrap();
    rig.ends(0);
    let monitor = |status: Status, code| ("monitor".to_owned(), status.number(), code, call);
    assert_eq!(rig.told(), [monitor(Status::Done, 0)]);
    for code in [0, 7, 7] {
        rig.passes(100);
        rig.ends(code);
    }
    assert_eq!(rig.told(), [monitor(Status::Done, 7)]);
    rig.execute("stop", 0);
    assert_eq!(rig.told(), [monitor(Status::Cancelled, 7)], "before the resource stops");
    rig.ends(0);
    assert_eq!(rig.told().len(), 1);
    rig.passes(1000);
    assert!(rig.runs.is_empty());
}

#[test]
fn a_cancelled_monitor_is_reported_once_when_it_has_ended() {
    let mut rig = Rig::connected();
    let cancel = |interval_ms| Command::Cancel {
        resource: "web".into(),
        action: "monitor".into(),
        interval_ms,
    };
    rig.execute("monitor", 100);
    rig.ends(0);
    rig.passes(100);
    rig.told();
    assert_eq!(rig.ask(FIRST, cancel(100)), Some(0));
    assert!(rig.told().is_empty(), "its agent still runs");
    rig.ends(0);
    assert_eq!(rig.told(), [("monitor".to_owned(), Status::Cancelled.number(), 0, 1)]);
    assert_eq!(rig.ask(FIRST, cancel(100)), Some(-errno::OPNOTSUPP));
}

#[test]
fn monitors_survive_a_connection_move_and_end_with_the_last_connection() {
    let mut rig = Rig::connected();
    rig.execute("monitor", 100);
    rig.ends(0);
    rig.connect(SECOND);
    assert_eq!(rig.notices, [(FIRST, "new client")]);
    assert_eq!(rig.execute("start", 0), -errno::BUSY, "the order is outdated");
    rig.input(Input::Disconnected(FIRST));
    rig.finished.clear();
    rig.passes(100);
    rig.ends(7);
    assert_eq!(rig.finished.pop().map(|(to, finished)| (to, finished.code)), Some((SECOND, 7)));
    rig.input(Input::Disconnected(SECOND));
    rig.passes(1000);
    assert!(rig.runs.is_empty());
}

#[test]
fn a_replaced_cluster_node_that_does_not_disconnect_is_disconnected() {
    let mut rig = Rig::connected();
    rig.connect(SECOND);
    rig.passes(59_000);
    assert_eq!(rig.service.clients.len(), 2);
    rig.passes(1000);
    assert!(rig.service.clients.keys().eq([&SECOND]));
}

#[test]
fn the_daemon_ends_once_the_cluster_has_stopped_its_resources() {
    let mut rig = Rig::connected();
    rig.input(Input::End);
    assert_eq!(rig.notices, [(FIRST, "may I end")]);
    assert_eq!(rig.ask(FIRST, Command::Proxied(Proxied::ShutdownAck)), Some(0));
    rig.passes(60_000);
    assert_eq!(rig.exit, None);
    rig.input(Input::Disconnected(FIRST));
    assert_eq!(rig.exit, Some(true));
}

#[test]
fn shutdown_does_not_wait_for_an_absent_or_declining_cluster() {
    let mut alone = Rig::new();
    alone.input(Input::End);
    assert_eq!(alone.exit, Some(true));
    let mut silent = Rig::connected();
    silent.input(Input::End);
    silent.passes(19_999);
    assert_eq!(silent.exit, None);
    silent.passes(1);
    assert_eq!(silent.exit, Some(true));
    let mut unmanaged = Rig::connected();
    unmanaged.input(Input::End);
    unmanaged.ask(FIRST, Command::Proxied(Proxied::ShutdownNack));
    assert_eq!(unmanaged.exit, Some(true));
}

/// A node with a running resource, which has learnt that its cluster relies on a watchdog.
fn without_watchdog() -> Rig {
    let mut rig = Rig::connected();
    rig.execute("start", 0);
    rig.ends(0);

    rig.ask(FIRST, Command::CheckWatchdog { timeout: None });
    assert_eq!(rig.notices, []);
    rig.ask(FIRST, Command::CheckWatchdog { timeout: Some("10s".into()) });
    rig
}

#[test]
fn a_cluster_that_relies_on_a_watchdog_is_asked_to_stop_the_resources() {
    let mut rig = without_watchdog();
    // Pacemaker repeats the check for each tool that connects.
    rig.ask(FIRST, Command::CheckWatchdog { timeout: Some("10s".into()) });
    assert_eq!(rig.notices, [(FIRST, "may I end")]);
    rig.ask(FIRST, Command::Proxied(Proxied::ShutdownAck));
    rig.passes(600_000);
    assert!(rig.runs.is_empty(), "the cluster decides when to stop");

    rig.execute("stop", 0);
    rig.ends(0);
    assert_eq!(rig.exit, None);
    rig.input(Input::Disconnected(FIRST));
    assert!(rig.runs.is_empty());
    assert_eq!(rig.exit, Some(false));
}

/// The cluster would start the resources elsewhere after the watchdog timeout.
#[test]
fn a_node_without_the_expected_watchdog_stops_what_the_cluster_leaves_running() {
    let refuses = |rig: &mut Rig| _ = rig.ask(FIRST, Command::Proxied(Proxied::ShutdownNack));
    let is_silent = |rig: &mut Rig| rig.passes(20_000);
    let disconnects = |rig: &mut Rig| _ = rig.input(Input::Disconnected(FIRST));
    let never_stops = |rig: &mut Rig| {
        rig.ask(FIRST, Command::Proxied(Proxied::ShutdownAck));
        rig.passes(30 * 60_000);
    };

    for cluster in [refuses, is_silent, disconnects, never_stops] {
        let mut rig = without_watchdog();
        cluster(&mut rig);
        assert_eq!(rig.runs.last().map(|(_, action)| action.as_str()), Some("stop"));
        assert_eq!(rig.exit, None);

        rig.ends(0);
        assert_eq!(rig.exit, Some(false));
    }
}

#[test]
fn start_state_is_sent_only_until_the_first_agent_call() {
    let mut rig = Rig::connected();
    rig.service.start_state = Some("standby".to_owned());
    let told = |rig: &mut Rig| {
        let (_, body) = rig.service.register(Instant(0), SECOND, "c".to_owned(), "1.2", false);
        let Body::Registered { start_state, .. } = body else { panic!("{body:?}") };
        start_state
    };
    assert_eq!(told(&mut rig).as_deref(), Some("standby"));
    rig.execute("monitor", 0);
    assert_eq!(told(&mut rig), None);
}

#[test]
fn a_cluster_with_another_protocol_is_refused() {
    for (version, works) in [("0.9", false), ("1.0", true), ("1.2", true), ("2.0", false)] {
        let mut rig = Rig::new();
        rig.input(Input::Connected(FIRST));
        let (client, protocol) = ("c".to_owned(), version.to_owned());
        let register = Command::Register { client, protocol, serves_tools: true };
        let result = if works { 0 } else { -errno::PROTO };
        assert_eq!(rig.ask(FIRST, register), Some(result), "{version}");
        assert_eq!(rig.service.server().is_some(), works, "{version}");
    }
}
