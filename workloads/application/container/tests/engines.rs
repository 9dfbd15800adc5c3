//! The container agent with a real Podman and a real Docker, each on a separate host so that
//! neither containers nor network rules are left on the machine.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::ffi::OsStr;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::time::Duration;

use cli_hosts::{Config, HostConfig, Hosts, Output};

const WAIT: Duration = Duration::from_secs(120);
/// The runtime's REST socket, where Docker's command expects it.
const SOCKET: &str = "/run/docker.sock";

/// Podman as it works without systemd and without the right to raise limits.
const CONTAINERS_CONF: &str = "[containers]\n\
    default_ulimits = [\"nofile=1024:4096\", \"nproc=4096:4096\"]\n\
    [engine]\ncgroup_manager = \"cgroupfs\"\nevents_logger = \"file\"\nruntime = \"runc\"\n";

/// A host with a container runtime.
struct Place {
    runtime: &'static str,
    hosts: Hosts,
    directory: PathBuf,
}

impl Place {
    fn new(runtime: &'static str) -> Self {
        let name = format!("container-agent-{runtime}-{}", nix::unistd::gettid());
        let directory = std::env::temp_dir().join(name);
        let tools = directory.join("tools");
        let agents = directory.join("systole");
        for directory in [&tools, &agents, &directory.join("image/bin")] {
            std::fs::create_dir_all(directory).unwrap();
        }
        let program = directory.join("container-agent");
        std::fs::copy(env!("CARGO_BIN_EXE_container-agent"), &program).unwrap();
        symlink(&program, agents.join("container")).unwrap();
        let mut host = HostConfig::new("box", &[]);
        let path = format!("{}:{}", tools.display(), std::env::var("PATH").unwrap());
        host.env = vec![("PATH".into(), path.into()), ("HOME".into(), "/root".into())];
        let config = Config { work: directory.join("hosts"), hosts: vec![host], bmc: None };
        let hosts = Hosts::new(config).unwrap();
        hosts.power_on("box").unwrap();
        let place = Self { runtime, hosts, directory };
        match runtime {
            "podman" => place.set_up_podman(),
            _ => place.start_docker(),
        }
        place.sh(&format!(
            "cd image && cp /bin/busybox bin/ && for n in sh sleep test touch; do ln -s busybox \
             bin/$n; done && tar -c . | {runtime} import - bb:1"
        ));
        place
    }

    /// Sets up Podman with its storage in the test directory, and its REST socket.
    fn set_up_podman(&self) {
        let directory = self.directory.display();
        std::fs::write(self.directory.join("containers.conf"), CONTAINERS_CONF).unwrap();
        let script = format!(
            "#!/bin/sh\nCONTAINERS_CONF={directory}/containers.conf exec /usr/bin/podman \
             --root {directory}/storage --runroot /run/pod --tmpdir /run/libpod \
             --storage-driver vfs \"$@\"\n"
        );
        let wrapper = self.directory.join("tools/podman");
        std::fs::write(&wrapper, script).unwrap();
        std::fs::set_permissions(&wrapper, std::fs::Permissions::from_mode(0o755)).unwrap();
        self.serve(&format!("podman system service -t 0 unix://{SOCKET}"));
    }

    /// Starts Docker's daemon, with its storage in the test directory and separate control groups.
    fn start_docker(&self) {
        let directory = self.directory.display();
        let parent = self.directory.file_name().unwrap().to_str().unwrap();
        self.serve(&format!(
            "dockerd --data-root {directory}/storage --exec-root /run/docker --pidfile \
             /run/docker.pid --storage-driver vfs --cgroup-parent /{parent} -H unix://{SOCKET} \
             >{directory}/dockerd.log 2>&1"
        ));
    }

    fn serve(&self, command: &str) {
        self.hosts.spawn("box", &["sh", "-c", command]).unwrap();
        self.sh(&format!("for i in $(seq 600); do test -S {SOCKET} && break; sleep 0.05; done"));
        let runtime = self.runtime;
        self.sh(&format!("for i in $(seq 100); do {runtime} ps && break; sleep 0.1; done"));
    }

    fn try_sh(&self, script: &str) -> Output {
        let script = format!("cd {} && {script}", self.directory.display());
        self.hosts.exec("box", &["sh", "-c", &script], WAIT).unwrap()
    }

    #[track_caller]
    fn sh(&self, script: &str) -> String {
        let output = self.try_sh(script);
        assert!(output.success(), "{script}: {} {}", output.stdout, output.stderr);
        output.stdout
    }

    /// Runs the agent and returns its exit code and stderr.
    fn agent(&self, action: &str, more: &str) -> (i32, String) {
        let output = self.try_sh(&format!(
            "OCF_RESOURCE_INSTANCE=web:0 OCF_RESKEY_image=bb:1 OCF_RESKEY_network=host \
             OCF_RESKEY_runtime={} OCF_RESKEY_run_cmd='sleep 1000' OCF_RESKEY_stop_timeout=1 \
             {more} systole/container {action}",
            self.runtime
        ));
        (output.code().unwrap(), output.stderr)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let ids = self.try_sh(&format!("{} ps -aq --no-trunc", self.runtime)).stdout;
        let _ = self.hosts.power_off("box");
        remove_groups(self.directory.file_name().unwrap(), &ids);
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

/// Removes the containers' empty control groups, the only leftovers on the machine.
fn remove_groups(docker: &OsStr, ids: &str) {
    for controller in std::fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten() {
        let podman = controller.path().join("libpod_parent");
        let docker = controller.path().join(docker);
        for id in ids.lines() {
            let _ = std::fs::remove_dir(podman.join(format!("libpod-{id}")));
            let _ = std::fs::remove_dir(podman.join(format!("libpod-conmon-{id}")));
            let _ = std::fs::remove_dir(docker.join(id));
        }
        let _ = std::fs::remove_dir(docker);
    }
}

#[test]
#[ignore = "needs root, podman, docker and busybox-static"]
fn container_lifecycle_with_podman() {
    lives_and_dies("podman");
}

#[test]
#[ignore = "needs root, podman, docker and busybox-static"]
fn container_lifecycle_with_docker() {
    lives_and_dies("docker");
}

fn lives_and_dies(runtime: &'static str) {
    let place = Place::new(runtime);
    let text = place.sh(&format!(
        "ocf-tester -n web -o image=bb:1 -o name=web -o network=host -o run_cmd='sleep 1000' \
         -o stop_timeout=1 -o runtime={runtime} $PWD/systole/container"
    ));
    assert!(text.contains("passed all tests") && !text.contains("* rc="), "{text}");
    let run = |words: &str| place.sh(&format!("{runtime} {words}"));

    // Everything but run and the check also goes through the REST socket.
    for more in ["", &format!("OCF_RESKEY_socket={SOCKET}")] {
        assert_eq!(place.agent("monitor", more).0, 7);
        assert_eq!(place.agent("start", more), (0, String::new()));
        assert_eq!(place.agent("start", more).0, 0);
        assert_eq!(place.agent("monitor", more).0, 0);
        // Each clone instance has its own container name.
        assert!(run("ps --format '{{.Names}}'").contains("web-0"));
        run("kill web-0");
        run("wait web-0");
        let (code, reason) = place.agent("monitor", more);
        assert!(code == 7 && reason.contains("web-0 has exited (exit code 137)"), "{reason}");
        // The dead container is replaced.
        assert_eq!(place.agent("start", more).0, 0);
        // The container ignores SIGTERM, so it is killed after its one-second grace period.
        assert_eq!(place.agent("stop", more).0, 0);
        assert_eq!(run("ps -aq"), "");
        assert_eq!(place.agent("stop", more).0, 0);
    }

    let check = "OCF_RESKEY_monitor_cmd='test ! -e /bad'";
    assert_eq!(place.agent("start", check).0, 0);
    assert_eq!(place.agent("monitor", check).0, 0);
    run("exec web-0 touch /bad");
    let (code, reason) = place.agent("monitor", check);
    assert!(code == 1 && reason.contains("monitor_cmd exited with 1"), "{reason}");
    assert_eq!(place.agent("stop", check).0, 0);

    let reuse = "OCF_RESKEY_reuse=true";
    assert_eq!(place.agent("start", reuse).0, 0);
    run("exec web-0 touch /kept");
    assert_eq!(place.agent("stop", reuse).0, 0);
    assert_eq!(place.agent("start", reuse).0, 0);
    run("exec web-0 test -e /kept");
    assert_eq!(place.agent("stop", "").0, 0);

    // A paused container has failed, and still has processes. Docker reports it as running, and Podman does not.
    for more in [reuse, &format!("{reuse} OCF_RESKEY_socket={SOCKET}")] {
        assert_eq!(place.agent("start", more).0, 0);
        let is_paused = place.try_sh(&format!("{runtime} pause web-0")).success();
        let (code, reason) = place.agent("monitor", more);

        // A container that stays frozen would make the cleanup hang.
        assert_eq!(place.agent("stop", more).0, 0);
        assert_eq!(run("container inspect --format '{{.State.Status}}' web-0"), "exited\n");
        assert_eq!((code, reason.contains("web-0 is paused")), (i32::from(is_paused), is_paused));
    }
    if runtime == "podman" {
        // Now only the storage layer knows the container.
        place.sh("find storage -name bolt_state.db -delete -o -name db.sql -delete");
        assert_eq!(place.agent("start", "").0, 0);
    }
    assert_eq!(place.agent("stop", "").0, 0);

    let (code, reason) = place.agent("start", "OCF_RESKEY_image=nowhere:1");
    assert!(code == 5 && reason.contains("not on this host"), "{reason}");
    // On a busy machine, the start may see the container before it exits.
    let (mut code, mut reason) = place.agent("start", "OCF_RESKEY_run_cmd='sh -c true'");
    while code == 0 {
        (code, reason) = place.agent("monitor", "");
    }
    assert!(reason.contains("exit code 0"), "{code}: {reason}");
    assert_eq!(place.agent("stop", "").0, 0);
}

#[test]
#[ignore = "needs root, podman, docker and busybox-static"]
fn a_paused_container_stops_gracefully_while_its_engine_hangs() {
    let engines = [
        ("docker", "kill -STOP $(cat /run/docker.pid)", "kill -CONT $(cat /run/docker.pid)"),
        ("podman", "mv containers.conf kept; mkfifo containers.conf", "mv kept containers.conf"),
    ];
    for (runtime, hang, repair) in engines {
        let place = Place::new(runtime);
        let work = "trap 'touch /out/graceful; exit' TERM; touch /out/ready; sleep 1000 & wait";
        std::fs::write(place.directory.join("work"), work).unwrap();
        let more = "OCF_RESKEY_run_opts=\"-v $PWD:/out\" OCF_RESKEY_run_cmd='sh /out/work' \
                    OCF_RESKEY_stop_timeout=10";

        assert_eq!(place.agent("start", more).0, 0);
        place.sh("until test -e ready; do sleep 0.1; done");
        place.sh(&format!("{runtime} pause web-0 && {hang}"));
        let (code, reason) = place.agent("stop", more);

        // A container that stays frozen would make the cleanup hang.
        place.sh(repair);
        if code != 0 {
            place.try_sh(&format!("{runtime} unpause web-0"));
        }
        assert_eq!(code, 0, "{runtime}: {reason}");
        assert!(place.directory.join("graceful").exists(), "{runtime}: {reason}");

        // The engine last knew the container as paused.
        assert_eq!(place.agent("monitor", more).0, 7);
        assert_eq!(place.agent("start", more), (0, String::new()));
        assert_eq!(place.agent("monitor", more).0, 0);
        assert_eq!(place.agent("stop", more).0, 0);
    }
}

#[test]
#[ignore = "needs root, podman, docker and busybox-static"]
fn concurrent_containers_are_independent() {
    let place = Place::new("podman");
    let agent = "OCF_RESKEY_image=bb:1 OCF_RESKEY_network=host OCF_RESKEY_runtime=podman \
                 OCF_RESKEY_run_cmd=\"sleep 900$i\" OCF_RESKEY_stop_timeout=0 systole/container";
    crate::churn::churn(|script| place.sh(script), agent, "ps -eo args | sed -n 's/^sleep 900//p'");
}

#[test]
#[ignore = "needs root, podman, docker and busybox-static"]
fn a_name_that_begins_the_id_of_another_container_is_independent_of_it() {
    for runtime in ["podman", "docker"] {
        let place = Place::new(runtime);
        assert_eq!(place.agent("start", "").0, 0);
        let running = || place.sh(&format!("{runtime} ps -q"));
        let id = running();

        // Of 17 IDs, two begin with the same digit.
        place.sh(&format!("for i in $(seq 16); do {runtime} create --network none bb:1 sh; done"));
        let ambiguous = place.sh(&format!("{runtime} ps -aq | cut -c1 | sort | uniq -d"));

        for name in [&id[..6], &ambiguous[..1]] {
            for socket in ["", SOCKET] {
                let other = format!("OCF_RESKEY_name={name} OCF_RESKEY_socket={socket}");
                for (action, expected) in [("monitor", 7), ("stop", 0)] {
                    let (code, said) = place.agent(action, &other);
                    assert_eq!(code, expected, "{runtime} {other} {action}: {said}");
                }
            }
        }
        assert_eq!(running(), id);
    }
}
