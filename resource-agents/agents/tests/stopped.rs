//! "Stopped" and "not running" are only reported if nothing of the resource is left.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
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

    /// The results of a probe and a stop, with the script as the runtime.
    fn container(&self, more: &[(&str, &str)]) -> [i32; 2] {
        let program = self.path("program");
        let parameters = [&[("runtime", program.as_str())], more].concat();
        ["monitor", "stop"].map(|action| self.act("container", action, &parameters))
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

/// With this option, only the engine can tell that a container is stopped.
pub(crate) const RESTARTS: (&str, &str) = ("run_opts", "--restart=always");

fn failing_with(message: &str) -> [i32; 2] {
    Sandbox::new(&format!("cat >&2 <<'END'\n{message}\nEND\nexit 125")).container(&[RESTARTS])
}

#[test]
fn an_unreachable_engine_that_may_restart_the_container_is_an_error() {
    for message in [
        "Cannot connect to the Docker daemon at unix:///run/docker.sock. Is the docker daemon running?",
        "failed to connect to the docker API at unix:///run/docker.sock; check if the path is correct \
         and if the daemon is running: dial unix /run/docker.sock: connect: no such file or directory",
        "error during connect: Get \"http://h/v1.47/containers/web/json\": lookup h: no such host",
        "Error: unable to connect to Podman socket: dial unix /run/podman/podman.sock: connect: no \
         such file or directory",
        "Error: open /var/lib/containers/storage/overlay/web: no such device",
        "Error: looking up the pod's infra container 4f2a: no such container",
        "",
    ] {
        assert_eq!(failing_with(message), [1, 1], "{message}");
    }
    assert_eq!(Sandbox::new("echo").container(&[RESTARTS]), [1, 1], "success without a state");
}

#[test]
fn a_container_that_was_never_started_is_stopped_without_its_engine() {
    for engine in ["exit 125", "exec sleep 600"] {
        assert_eq!(
            Sandbox::new(engine).container(&[("CRM_meta_timeout", "400")]),
            [7, 0],
            "{engine}"
        );
    }
}

#[test]
fn a_container_whose_processes_cannot_be_seen_needs_its_engine() {
    let sandbox = Sandbox::new("test -e down && exit 125; echo true running 0 0");
    assert_eq!(sandbox.act("container", "monitor", &[("runtime", &sandbox.path("program"))]), 0);

    fs::write(sandbox.path("down"), "").unwrap();
    assert_eq!(sandbox.container(&[]), [1, 1]);
}

#[test]
fn a_start_that_the_engine_has_not_answered_may_still_happen() {
    let sandbox = Sandbox::new(
        "test -e down && exit 125
         case $1 in container) echo no such container web >&2; exit 125;; run) touch down; kill -9 $PPID;; esac",
    );
    let start = [("runtime", &*sandbox.path("program")), ("image", "web:1")];
    assert_eq!(sandbox.output("container", "start", &start).status.code(), None);
    assert_eq!(sandbox.container(&[]), [1, 1]);
}

#[test]
fn an_absent_container_is_stopped() {
    for message in [
        "Error response from daemon: No such container: web",
        "Error: No such object: web",
        "Error: inspecting object: no such container web",
        "Error: no such object: \"web\"",
        "Error: no container with name or ID \"web\" found: no such container",
    ] {
        assert_eq!(failing_with(message), [7, 0], "{message}");
    }
}

#[test]
fn a_missing_socket_or_a_foreign_404_is_an_error() {
    let sandbox = Sandbox::new("");
    assert_eq!(sandbox.container(&[RESTARTS, ("socket", &sandbox.path("none"))]), [1, 1]);
    for (name, body, expected) in [
        ("proxy", "404 page not found", [1, 1]),
        ("docker", r#"{"message":"No such container: web"}"#, [7, 0]),
    ] {
        let listener = UnixListener::bind(sandbox.path(name)).unwrap();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                write!(stream, "HTTP/1.0 404 Not Found\r\n\r\n{body}").unwrap();
            }
        });
        assert_eq!(
            sandbox.container(&[RESTARTS, ("socket", &sandbox.path(name))]),
            expected,
            "{name}"
        );
    }
}

#[test]
fn a_paused_or_stopping_container_is_not_stopped() {
    for status in ["paused", "stopping"] {
        let sandbox = Sandbox::new(&format!(
            "case $1 in container) test -e ended && echo false exited 0 0 || echo false {status} 0 9;;
             stop) touch ended;; esac"
        ));
        assert_eq!(sandbox.container(&[("reuse", "true")]), [1, 0], "{status}");
        assert!(fs::exists(sandbox.path("ended")).unwrap());
    }
    let stuck = Sandbox::new("echo false stopping 0 9");
    assert_eq!(
        stuck.container(&[RESTARTS, ("reuse", "true"), ("CRM_meta_timeout", "500")]),
        [1, 1]
    );
}

#[test]
fn a_leftover_in_podmans_storage_is_removed_at_start() {
    let sandbox = Sandbox::new(
        r#"case "$*" in
        container*) test -e runs && echo true running 0 9 && exit; echo no such container web >&2; exit 125;;
        "rm --force --storage web") touch clean;;
        run*) test -e clean && touch runs && exit
            echo 'Error: creating container storage: the container name "web" is already in use' >&2
            exit 125;;
        esac"#,
    );
    let parameters = [("runtime", &*sandbox.path("program")), ("image", "web:1")];
    assert_eq!(sandbox.act("container", "start", &parameters), 0);
}

#[test]
fn a_container_without_storage_is_removed_and_counts_as_stopped_only_if_podman_lists_it_so() {
    for (state, monitor) in [("exited", 7), ("running", 1)] {
        let sandbox = Sandbox::new(&format!(
            r#"case $1 in
            container) test -e removed && echo no such container web >&2 && exit 125
                echo 'Error: getting container from store "8f76": container not known' >&2; exit 125;;
            ps) echo '[{{"Names": ["web2"], "State": "exited"}}, {{"Names": ["web"], "State": "{state}"}}]';;
            rm) touch removed;;
            esac"#
        ));

        assert_eq!(sandbox.container(&[]), [monitor, 0], "{state}");
        assert!(fs::exists(sandbox.path("removed")).unwrap(), "{state}");
    }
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
fn a_build_in_dockers_containerd_store_is_not_expected_in_a_registry() {
    for (digest, expected) in [("ab12", Some("ab12\n")), ("cd34", None)] {
        let sandbox = Sandbox::new(&format!(
            "case $1 in image) echo sha256:ab12 own@sha256:{digest};;
             pull) echo 'Error response from daemon: pull access denied for own' >&2; exit 1;; esac"
        ));
        let parameters = [("runtime", &*sandbox.path("program")), ("image", "own:1")];
        let output = sandbox.output("container", "pull", &parameters);
        let identity = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.success().then_some(&*identity), expected);
    }
}
