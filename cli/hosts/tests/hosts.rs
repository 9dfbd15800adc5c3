//! Hosts with real namespaces.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cli_hosts::{BmcBehavior, BmcSettings, Config, HostConfig, Hosts, PowerReading};
use fence_agents_ipmi::{
    BmcFault, ChassisControl, CipherSuite, ClientConfig, Connection, Error, Privilege, Secret,
    SessionLimits, Timing,
};
use nix::libc;
use nix::sys::signal::Signal;

const WAIT: Duration = Duration::from_secs(10);

struct Directory(PathBuf);

impl Directory {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("hosts-{name}-{}", std::process::id()));
        Self(path)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// The host's command: records each boot in a file. Bash cannot listen, so the test opens the server sockets
/// itself.
const COMMAND: &[&str] = &["sh", "-c", "echo boot >>/var/lib/systole-test/boots; exec sleep 1000"];

fn config(directory: &Directory) -> Config {
    let host = |name: &str| {
        let mut host = HostConfig::new(name, COMMAND);
        host.persistent.push("/var/lib/systole-test".into());
        host
    };
    let mut client = HostConfig::new("client", &[]);
    client.has_bmc = false;
    Config {
        work: directory.0.clone(),
        hosts: vec![host("alpha"), host("beta"), client],
        bmc: Some(BmcSettings {
            user: "admin".into(),
            password: Secret::new("secret"),
            suites: vec![CipherSuite::Suite17],
        }),
    }
}

fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT;
    while !condition() {
        assert!(Instant::now() < deadline, "not within {WAIT:?}: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn boots(hosts: &Hosts, name: &str) -> usize {
    let path = hosts.disk(name, Path::new("/var/lib/systole-test/boots")).unwrap();
    std::fs::read_to_string(path).unwrap_or_default().lines().count()
}

/// Serves the host's name on port 80 from a thread in the host's network.
fn serve(hosts: &Hosts, name: &'static str) {
    let listen = || std::net::TcpListener::bind("0.0.0.0:80");
    let listener = hosts.network(name).unwrap().run(listen).unwrap().unwrap();
    std::thread::spawn(move || {
        while let Ok((mut stream, _)) = listener.accept() {
            let _ = stream.write_all(name.as_bytes());
        }
    });
}

/// The response when `from` connects to the address of `to`.
fn ask(hosts: &Hosts, from: &str, to: &str) -> Option<String> {
    let address = SocketAddr::from((hosts.address(to).unwrap(), 80));
    let connect = || {
        let wait = Duration::from_millis(300);
        let mut stream = TcpStream::connect_timeout(&address, wait).ok()?;
        stream.set_read_timeout(Some(wait)).ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        Some(text)
    };
    hosts.network(from).unwrap().run(connect).unwrap()
}

fn log_in(hosts: &Hosts, from: &str, to: &str) -> Result<Connection, Error> {
    let config = ClientConfig {
        user: "admin".into(),
        password: Secret::new("secret"),
        bmc_key: Secret::new([]),
        suites: vec![CipherSuite::Suite17],
        privilege: Privilege::Operator,
        spares_logins: false,
        timing: Timing { login_timeout: Duration::from_secs(2), ..Timing::default() },
    };
    let address = hosts.bmc_address(to).unwrap().to_string();
    hosts.network(from).unwrap().run(|| Connection::open(&address, 623, config)).unwrap()
}

#[test]
#[ignore = "needs root"]
fn host_lifecycle_and_isolation() {
    let directory = Directory::new("live");
    let hosts = Hosts::new(config(&directory)).unwrap();
    hosts.power_on_all().unwrap();
    until("the commands run", || boots(&hosts, "alpha") == 1 && boots(&hosts, "beta") == 1);
    assert!(!Path::new("/var/lib/systole-test").exists(), "nothing is made on the machine");

    let run = |name: &str, script: &str| hosts.exec(name, &["sh", "-c", script], WAIT).unwrap();
    assert_eq!(run("alpha", "uname -n").stdout, "alpha\n");
    let output = run("beta", "echo out; echo err >&2; exit 3");
    assert_eq!((output.code(), output.stdout.as_str()), (Some(3), "out\n"));
    assert_eq!(output.stderr, "err\n");
    // Each host has its own pids, /run and disk.
    assert!(run("alpha", "kill -0 1 && test $$ -lt 100").success());
    assert!(run("alpha", "touch /run/mark /var/lib/systole-test/mark").success());
    assert!(!run("beta", "test -e /run/mark || test -e /var/lib/systole-test/mark").success());
    let slow = hosts.exec("alpha", &["sleep", "100"], Duration::from_millis(50)).unwrap();
    assert!(slow.status.is_none());

    for name in ["alpha", "beta"] {
        serve(&hosts, name);
        assert_eq!(ask(&hosts, "client", name).as_deref(), Some(name));
    }
    hosts.power_off("alpha").unwrap();
    assert!(!hosts.is_on("alpha").unwrap());
    assert_eq!(ask(&hosts, "client", "alpha"), None);
    assert_eq!(ask(&hosts, "client", "beta").as_deref(), Some("beta"));
    assert!(hosts.exec("alpha", &["true"], WAIT).is_err());

    hosts.power_on("alpha").unwrap();
    until("the command runs again", || boots(&hosts, "alpha") == 2);
    assert!(!run("alpha", "test -e /run/mark").success(), "/run is empty after a power cycle");
    assert!(run("alpha", "test -e /var/lib/systole-test/mark").success(), "the disk is not");
    // A host whose PID 1 exits is off.
    let init = hosts.init("alpha").unwrap();
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(init), Signal::SIGKILL).unwrap();
    until("the host is seen to be off", || !hosts.is_on("alpha").unwrap());
    hosts.power_on("alpha").unwrap();
    until("the command runs again", || boots(&hosts, "alpha") == 3);

    // A host that reboots itself comes back up. (Perl is always installed on Debian.)
    let (call, magic, again, restart) =
        (libc::SYS_reboot, 0xfee1_dead_u32, 0x2812_1969, libc::RB_AUTOBOOT);
    let script = format!("syscall({call}, {magic}, {again}, {restart})");
    hosts.spawn("alpha", &["perl", "-e", &script]).unwrap();
    until("the command runs again", || boots(&hosts, "alpha") == 4);
    // The command may run before the event is logged.
    until("the log tells of it", || {
        let events = hosts.power_log().events();
        events.last().is_some_and(|e| e.on && e.by == "restarted by itself")
    });
}

#[test]
#[ignore = "needs root"]
fn bmc_controls_power_and_responds_while_host_is_off() {
    let directory = Directory::new("bmc");
    let hosts = Hosts::new(config(&directory)).unwrap();
    hosts.set_bmc_behavior("beta", BmcBehavior::INSTANT).unwrap();
    hosts.power_on_all().unwrap();
    serve(&hosts, "beta");
    assert_eq!(ask(&hosts, "client", "beta").as_deref(), Some("beta"));
    let mut bmc = log_in(&hosts, "alpha", "beta").unwrap();
    assert!(bmc.chassis_status().unwrap().power_on);
    bmc.chassis_control(ChassisControl::PowerDown).unwrap();
    assert!(!hosts.is_on("beta").unwrap());
    assert_eq!(ask(&hosts, "client", "beta"), None);
    assert!(!bmc.chassis_status().unwrap().power_on);
    bmc.chassis_control(ChassisControl::PowerUp).unwrap();
    assert!(bmc.chassis_status().unwrap().power_on);
    until("the command runs again", || boots(&hosts, "beta") == 2);
    bmc.chassis_control(ChassisControl::PowerCycle).unwrap();
    assert!(!bmc.chassis_status().unwrap().power_on);
    until("it is on again", || hosts.is_on("beta").unwrap());
    bmc.chassis_control(ChassisControl::SoftShutdown).unwrap();
    until("it is off", || !hosts.is_on("beta").unwrap());
    let states: Vec<(bool, String)> = hosts
        .power_log()
        .events()
        .into_iter()
        .filter(|event| event.host == "beta")
        .map(|event| (event.on, event.by))
        .collect();
    let expected = [
        (true, "operator"),
        (false, "BMC: power off"),
        (true, "BMC: power on"),
        (false, "BMC: power cycle"),
        (true, "BMC: power cycle"),
        (false, "BMC: soft shutdown"),
    ];
    assert_eq!(states, expected.map(|(on, by)| (on, by.to_owned())));
    hosts.set_bmc_fault("beta", BmcFault::Frozen).unwrap();
    assert!(log_in(&hosts, "alpha", "beta").is_err());
    hosts.set_bmc_fault("beta", BmcFault::None).unwrap();
    assert!(log_in(&hosts, "alpha", "beta").is_ok());
}

#[test]
#[ignore = "needs root"]
fn readings_and_power_follow_the_behavior() {
    let directory = Directory::new("quirks");
    let hosts = Hosts::new(config(&directory)).unwrap();
    hosts.power_on_all().unwrap();
    let mut bmc = log_in(&hosts, "alpha", "beta").unwrap();
    let is_on = || hosts.is_on("beta").unwrap();

    // The readings before the command, after it, and after the power has dropped.
    for (reading, expected) in [
        (PowerReading::True, [true, true, false]),
        (PowerReading::Early, [true, false, false]),
        (PowerReading::FalseOff, [false, true, false]),
        (PowerReading::Late(WAIT), [true, true, true]),
    ] {
        hosts.power_on("beta").unwrap();
        hosts.set_bmc_behavior("beta", BmcBehavior { reading, ..BmcBehavior::REALISTIC }).unwrap();
        let before = bmc.chassis_status().unwrap().power_on;
        bmc.chassis_control(ChassisControl::PowerDown).unwrap();
        let during = bmc.chassis_status().unwrap().power_on;
        assert!(is_on());

        bmc.chassis_control(ChassisControl::PowerUp).unwrap();
        until("the power drops", || !is_on());
        let after = bmc.chassis_status().unwrap().power_on;
        assert_eq!([before, during, after], expected, "{reading:?}");
    }
}

#[test]
#[ignore = "needs root"]
fn a_bmc_loses_its_sessions_in_a_restart_and_its_power_with_the_cord() {
    let directory = Directory::new("cord");
    let hosts = Hosts::new(config(&directory)).unwrap();
    hosts.power_on_all().unwrap();
    let sessions = SessionLimits { count: 1, ..SessionLimits::DEFAULT };
    hosts.set_bmc_behavior("alpha", BmcBehavior { sessions, ..BmcBehavior::INSTANT }).unwrap();

    let _first = log_in(&hosts, "client", "alpha").unwrap();
    assert_eq!(log_in(&hosts, "client", "alpha").err(), Some(Error::NoFreeSession));
    hosts.restart_bmc("alpha", Duration::ZERO).unwrap();
    let _second = log_in(&hosts, "client", "alpha").unwrap();

    hosts.pull_cord("alpha").unwrap();
    assert!(!hosts.is_on("alpha").unwrap() && hosts.power_on("alpha").is_err());
    assert!(log_in(&hosts, "client", "alpha").is_err());
    assert!(log_in(&hosts, "client", "beta").is_ok());

    hosts.plug_in_cord("alpha").unwrap();
    assert!(log_in(&hosts, "beta", "alpha").unwrap().chassis_status().unwrap().power_on);
}

#[test]
#[ignore = "needs root"]
fn partitions_and_frozen_hosts() {
    let directory = Directory::new("split");
    let hosts = Hosts::new(config(&directory)).unwrap();
    hosts.power_on_all().unwrap();
    serve(&hosts, "alpha");
    serve(&hosts, "beta");
    hosts.partition(&[&["beta"]]).unwrap();
    assert_eq!(ask(&hosts, "client", "beta"), None);
    assert_eq!(ask(&hosts, "client", "alpha").as_deref(), Some("alpha"));
    // The BMC network is separate.
    assert!(log_in(&hosts, "alpha", "beta").is_ok());
    // A host powered on during a partition stays in its partition.
    hosts.power_off("beta").unwrap();
    hosts.power_on("beta").unwrap();
    serve(&hosts, "beta");
    assert_eq!(ask(&hosts, "alpha", "beta"), None);
    hosts.heal().unwrap();
    until("the network is whole", || ask(&hosts, "client", "beta").as_deref() == Some("beta"));
    hosts.set_cable("beta", false).unwrap();
    assert_eq!(ask(&hosts, "client", "beta"), None);
    hosts.heal().unwrap();
    until("the cable is plugged in", || ask(&hosts, "client", "beta").as_deref() == Some("beta"));

    let script = "while :; do echo x >>/run/ticks; sleep 0.01; done";
    hosts.spawn("alpha", &["sh", "-c", script]).unwrap();
    let ticks = || {
        let output = hosts.exec("alpha", &["cat", "/run/ticks"], WAIT).unwrap();
        output.stdout.lines().count()
    };
    until("it ticks", || ticks() > 3);
    hosts.freeze("alpha").unwrap();
    let frozen = ticks();
    std::thread::sleep(Duration::from_millis(100));
    assert_eq!(ticks(), frozen);
    hosts.thaw("alpha").unwrap();
    until("it ticks again", || ticks() > frozen);
    // Two processes match if it is just forking a sleep.
    assert!(hosts.signal("alpha", "/run/ticks", Signal::SIGKILL).unwrap() >= 1);
    let ticking = || hosts.processes("alpha").unwrap().iter().any(|(_, l)| l.contains("ticks"));
    until("it is waited for by process 1", || !ticking());
    // A frozen host can be powered off, even with a background command running.
    hosts.spawn("alpha", &["sleep", "1000"]).unwrap();
    hosts.freeze("alpha").unwrap();
    hosts.power_off("alpha").unwrap();
    assert!(!hosts.is_on("alpha").unwrap());
}

#[test]
#[ignore = "needs root"]
fn runs_are_exclusive_and_leave_no_leftovers() {
    let directory = Directory::new("end");
    let hosts = Hosts::new(config(&directory)).unwrap();
    hosts.power_on_all().unwrap();
    assert!(matches!(Hosts::new(config(&directory)), Err(cli_hosts::Error::Busy(_))));
    let pids: Vec<i32> =
        hosts.processes("alpha").unwrap().into_iter().map(|(pid, _)| pid).collect();
    assert!(pids.len() >= 2);
    drop(hosts);
    for pid in pids {
        assert!(!Path::new(&format!("/proc/{pid}")).exists(), "{pid} is still there");
    }
    let again = Hosts::new(config(&directory)).unwrap();
    again.power_on("alpha").unwrap();
    until("the disk was kept", || boots(&again, "alpha") == 2);
}

#[test]
#[ignore = "needs root"]
fn an_init_system_is_process_1() {
    let directory = Directory::new("init");
    let mut host = HostConfig::new("alpha", &["sleep", "1000"]);
    host.command_is_init = true;
    let config = Config { work: directory.0.clone(), hosts: vec![host], bmc: None };
    let hosts = Hosts::new(config).unwrap();
    hosts.power_on("alpha").unwrap();
    // The command line is empty during exec.
    until("the command is process 1", || {
        let output = hosts.exec("alpha", &["cat", "/proc/1/cmdline"], WAIT).unwrap();
        output.stdout == ["sleep", "1000", ""].join("\0")
    });
    hosts.power_off("alpha").unwrap();
    assert!(!hosts.is_on("alpha").unwrap());
    hosts.power_on("alpha").unwrap();
    let processes = hosts.processes("alpha").unwrap();
    // The other process is the watcher that terminates the host when this process exits.
    assert_eq!(processes.len(), 2, "{processes:?}");
}
