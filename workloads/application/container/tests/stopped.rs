//! "Stopped" and "not running" are only reported if nothing of the container is left.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;

use crate::sandbox::{RESTARTS, Sandbox};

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
    assert_eq!(sandbox.act("monitor", &[("runtime", &sandbox.path("program"))]), 0);

    fs::write(sandbox.path("down"), "").unwrap();
    assert_eq!(sandbox.container(&[]), [1, 1]);
}

#[test]
fn a_start_that_the_engine_has_not_answered_may_still_happen() {
    let sandbox = Sandbox::new(
        "test -e down && exit 125
         case $1 in image) echo null;; container) echo no such container web >&2; exit 125;;
         run) touch down; kill -9 $PPID;; esac",
    );
    let start = [("runtime", &*sandbox.path("program")), ("image", "web:1")];
    assert_eq!(sandbox.output("start", &start).status.code(), None);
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
        image*) echo null;;
        "rm --force --storage web") touch clean;;
        run*) test -e clean && touch runs && exit
            echo 'Error: creating container storage: the container name "web" is already in use' >&2
            exit 125;;
        esac"#,
    );
    let parameters = [("runtime", &*sandbox.path("program")), ("image", "web:1")];
    assert_eq!(sandbox.act("start", &parameters), 0);
}

#[test]
fn a_container_without_storage_is_removed_and_counts_as_stopped_only_if_podman_lists_it_so() {
    let missing = r#"getting container from store "8f76": container not known"#;
    let damaged =
        r#"getting graph driver info "8f76": readlink /storage/overlay: invalid argument"#;

    for (error, state, monitor) in
        [(missing, "exited", 7), (missing, "running", 1), (damaged, "exited", 7)]
    {
        let sandbox = Sandbox::new(&format!(
            r#"case $1 in
            container) test -e removed && echo no such container web >&2 && exit 125
                echo 'Error: {error}' >&2; exit 125;;
            ps) echo '[{{"Names": ["web2"], "State": "exited"}}, {{"Names": ["web"], "State": "{state}"}}]';;
            rm) touch removed;;
            esac"#
        ));

        assert_eq!(sandbox.container(&[]), [monitor, 0], "{state}");
        assert!(fs::exists(sandbox.path("removed")).unwrap(), "{state}");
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
        let output = sandbox.output("pull", &parameters);
        let identity = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.success().then_some(&*identity), expected);
    }
}
