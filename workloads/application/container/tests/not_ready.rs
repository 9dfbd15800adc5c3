//! The agent tells a host that is not ready from a failure of the resource, and notices when it is ready.

use std::fs;

use cib_model::not_ready::{CHECK, Lack, PARAMETER};

use crate::sandbox::{RESTARTS, Sandbox};

/// A runtime that needs a file for each kind of lack, and whose containers never start.
const RUNTIME: &str = r#"test -e engine || exit 125
case $1 in
container) shift 4; echo "no such container $1" >&2; exit 125;;
image|pull) test -e image;;
run) test -e path || echo "statfs $PWD/path: no such file or directory" >&2; exit 125;;
esac"#;

fn lack_at_start(sandbox: &Sandbox, parameters: &[(&str, &str)]) -> Option<Lack> {
    let output = sandbox.output("start", parameters);
    assert!(!output.status.success());
    Lack::in_output(&String::from_utf8_lossy(&output.stdout))
}

#[test]
fn a_container_waits_for_its_engine_image_and_mounts() {
    let sandbox = Sandbox::new(RUNTIME);
    let runtime = sandbox.path("program");
    let volume = format!("-v {}:/data", sandbox.path("path"));
    let start =
        [("runtime", &*runtime), ("image", "web:1"), ("allow_pull", "true"), ("run_opts", &volume)];
    let needs = [Lack::Engine, Lack::Image, Lack::Path];
    for lack in needs {
        fs::write(sandbox.path(lack.name()), "").unwrap();
    }
    assert_eq!(lack_at_start(&sandbox, &start), None);

    for lack in needs {
        fs::remove_file(sandbox.path(lack.name())).unwrap();
        assert_eq!(lack_at_start(&sandbox, &start), Some(lack));

        let later = [&start[..], &[(PARAMETER, lack.name())]].concat();
        assert_eq!(sandbox.act("stop", &start), 0, "{lack:?}");
        assert_eq!(sandbox.act(CHECK, &later), 1, "{lack:?}");
        fs::write(sandbox.path(lack.name()), "").unwrap();
        assert_eq!(sandbox.act(CHECK, &later), 0, "{lack:?}");
    }
}

#[test]
fn a_validation_notices_a_network_that_the_host_lacks() {
    let sandbox = Sandbox::new(
        r#"[ "$1 $3" != "network known" ] || exit 0; echo "Error: No such network: $3" >&2; exit 1"#,
    );
    let runtime = sandbox.path("program");
    for (setting, expected) in [
        (("network", "known"), 0),
        (("network", "host"), 0),
        (("network", "absent"), 5),
        (("run_opts", "--network container:web"), 0),
        (("run_opts", "--net=known --network absent"), 5),
    ] {
        let parameters = [("runtime", &*runtime), ("image", "web:1"), setting];
        let mut validate = sandbox.command("validate-all", &parameters);
        let output = validate.env("OCF_CHECK_LEVEL", "10").output().unwrap();
        assert_eq!(output.status.code(), Some(expected), "{setting:?}");
    }
}

#[test]
fn probes_and_stops_that_need_the_engine_outlast_its_restart() {
    for (action, expected) in [("monitor", 7), ("stop", 0)] {
        let sandbox = Sandbox::new(&format!("trap 'touch engine' EXIT\n{RUNTIME}"));
        let parameters =
            [("runtime", &*sandbox.path("program")), ("CRM_meta_on_node", "a"), RESTARTS];
        assert_eq!(sandbox.act(action, &parameters), expected);
    }
}

#[test]
fn a_pull_that_hangs_is_given_up() {
    let sandbox =
        Sandbox::new(&format!("touch engine; [ $1 = pull ] && exec sleep 600\n{RUNTIME}"));
    let runtime = sandbox.path("program");
    let start = [
        ("runtime", &*runtime),
        ("image", "web:1"),
        ("allow_pull", "true"),
        ("CRM_meta_timeout", "2000"),
    ];
    assert_eq!(lack_at_start(&sandbox, &start), Some(Lack::Image));
}

#[test]
fn an_image_is_found_while_podman_completes_another() {
    let incomplete =
        r#"Error: locating item named "manifest" for image with ID "d35a": file does not exist"#;

    for (progress, expected) in [("touch complete", 0), ("true", 1)] {
        let sandbox = Sandbox::new(&format!(
            "test -e complete && exec echo c9bb; {progress}; echo '{incomplete}' >&2; exit 125"
        ));
        let parameters = [("runtime", &*sandbox.path("program")), ("image", "localhost/web:1")];
        assert_eq!(sandbox.act("pull", &parameters), expected, "{progress}");
    }
}
