//! "Stopped" and "not running" are only reported if nothing of the resource is left.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::fs;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use tempfile::TempDir;

pub(crate) struct Sandbox(TempDir);

impl Sandbox {
    /// A directory with the shell script `program`.
    pub(crate) fn new(script: &str) -> Self {
        let sandbox = Self(tempfile::tempdir().unwrap());
        let text = format!("#!/bin/sh\ncd {}\n{script}\n", sandbox.path(""));
        fs::write(sandbox.path("text"), text).unwrap();
        // A file that this process has had open for writing may be busy in another test's child.
        let copy = ["-m", "755", &sandbox.path("text"), &sandbox.path("program")];
        assert!(Command::new("install").args(copy).status().unwrap().success());
        sandbox
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub(crate) fn act(&self, agent: &str, action: &str, parameters: &[(&str, &str)]) -> i32 {
        self.output(agent, action, parameters).status.code().unwrap()
    }

    pub(crate) fn output(&self, agent: &str, action: &str, parameters: &[(&str, &str)]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_systole-agent"));
        command.args([agent, action]).env("HA_RSCTMP", self.0.path());
        command.env("OCF_RESOURCE_INSTANCE", "web");
        for (name, value) in parameters {
            command.env(format!("OCF_RESKEY_{name}"), value);
        }
        command.output().unwrap()
    }

    fn process(&self, action: &str) -> i32 {
        self.act("process", action, &[("command", &self.path("program")), ("stop_timeout", "1")])
    }

    /// The process id that the script writes to this file.
    fn pid(&self, name: &str) -> String {
        let read = || fs::read_to_string(self.path(name)).unwrap_or_default();
        wait(|| read().ends_with('\n'));
        read().trim().to_owned()
    }
}

fn wait(condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_secs(120));
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn is_alive(pid: &str) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// Writes its pid to the given file and ignores SIGTERM.
const STUBBORN: &str = r#"sh -c 'trap "" TERM; echo $$ >$0; exec sleep 600'"#;

#[test]
fn stop_waits_for_children_that_ignore_sigterm() {
    let sandbox =
        Sandbox::new(&format!("{STUBBORN} child &\nsetsid {STUBBORN} apart &\nexec sleep 600"));
    assert_eq!(sandbox.process("start"), 0);
    let children = ["child", "apart"].map(|name| sandbox.pid(name));
    assert_eq!(sandbox.process("stop"), 0);
    assert!(!children.iter().any(|pid| is_alive(pid)));
    assert_eq!(sandbox.process("monitor"), 7);
}

#[test]
fn children_of_a_dead_program_are_a_failure_and_are_stopped() {
    let sandbox = Sandbox::new(&format!("{STUBBORN} child &\necho $$ >leader\nexec sleep 600"));
    assert_eq!(sandbox.process("start"), 0);
    let [leader, child] = ["leader", "child"].map(|name| sandbox.pid(name));
    let pid = nix::unistd::Pid::from_raw(leader.parse().unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL).unwrap();
    wait(|| !is_alive(&leader));
    assert_eq!(sandbox.process("monitor"), 1);
    assert_eq!(sandbox.process("stop"), 0);
    assert!(!is_alive(&child));
}

#[test]
fn a_daemon_of_the_program_is_stopped_but_not_that_of_another() {
    let script = format!("setsid -f {STUBBORN} daemon\necho $$ >leader\nexec sleep 600");
    let sandboxes = [Sandbox::new(&script), Sandbox::new(&script)];
    let daemons = sandboxes.each_ref().map(|sandbox| {
        assert_eq!(sandbox.process("start"), 0);
        sandbox.pid("leader");
        sandbox.pid("daemon")
    });

    assert_eq!(sandboxes[0].process("stop"), 0);
    let after_first = daemons.each_ref().map(|pid| is_alive(pid));
    assert_eq!(sandboxes[1].process("stop"), 0);

    assert_eq!(after_first, [false, true]);
    assert!(!is_alive(&daemons[1]));
}

/// Starts a daemon that has neither the program's session nor its environment, and whose parent has exited.
fn with_hidden_daemon() -> Sandbox {
    Sandbox::new(&format!("env -i setsid -f {STUBBORN} daemon\nexec sleep 600"))
}

#[test]
fn a_daemon_without_the_environment_is_stopped() {
    let sandbox = with_hidden_daemon();
    assert_eq!(sandbox.process("start"), 0);
    let daemon = sandbox.pid("daemon");

    assert_eq!(sandbox.process("stop"), 0);
    assert!(!is_alive(&daemon));
}

#[test]
#[ignore = "needs root"]
fn without_control_groups_a_stop_succeeds_only_while_the_keeper_lives() {
    for kills_keeper in [false, true] {
        let sandbox = with_hidden_daemon();
        let script = "mount -t tmpfs none /sys/fs/cgroup && exec $0 process start";
        let mut start = Command::new("unshare");
        start.args(["--mount", "sh", "-c", script, env!("CARGO_BIN_EXE_systole-agent")]);
        start.env("HA_RSCTMP", sandbox.path("")).env("OCF_RESOURCE_INSTANCE", "web");
        assert!(
            start.env("OCF_RESKEY_command", sandbox.path("program")).status().unwrap().success()
        );

        let daemon = sandbox.pid("daemon");
        let state = fs::read_to_string(sandbox.path("process-web.state")).unwrap();
        let keeper = state.split_once("keeper ").unwrap().1.split(' ').next().unwrap();
        let end = |pid: &str| {
            let id = nix::unistd::Pid::from_raw(pid.parse().unwrap());
            nix::sys::signal::kill(id, nix::sys::signal::Signal::SIGKILL).unwrap();
            wait(|| !is_alive(pid));
        };

        if kills_keeper {
            end(keeper);
            assert_eq!(["stop", "monitor"].map(|action| sandbox.process(action)), [1, 1]);
            end(&daemon);
            fs::remove_file(sandbox.path("process-web.state.running")).unwrap();
        }
        assert_eq!(sandbox.process("stop"), 0);
        assert!(!is_alive(&daemon));
    }
}

#[test]
fn a_program_runs_as_its_user_and_is_stopped() {
    // Only root can become another user.
    let own = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap();
    let user = if own.uid.is_root() { "nobody" } else { &own.name };
    let sandbox = Sandbox::new("echo $(id -un) $USER >user; echo $$ >pid; exec sleep 600");
    assert!(Command::new("chmod").args(["777", &sandbox.path("")]).status().unwrap().success());
    let program = sandbox.path("program");
    let as_user =
        |action, user| sandbox.act("process", action, &[("command", &program), ("user", user)]);

    assert_eq!(as_user("start", "no-such-user"), 5);
    assert_eq!(as_user("start", user), 0);
    sandbox.pid("pid");
    assert_eq!(fs::read_to_string(sandbox.path("user")).unwrap(), format!("{user} {user}\n"));

    assert_eq!(as_user("monitor", user), 0);
    assert_eq!(as_user("stop", user), 0);
    assert_eq!(as_user("monitor", user), 7);
}
