//! Containers whose engine is dead, hung, full or wrong.

use std::time::Instant;

use tests_lab::{Cluster, ControlGroups, Runtime};

use super::{DOCKER, MAKE_IMAGE, TIME_LIMIT, lab};

const STORES: &str = "/var/lib/containers/storage /var/lib/containers/docker";
/// Records its stop signal in a directory of the host.
const WORK: &str = "trap \\\"echo graceful >/out/stop; exit\\\" QUIT; while :; do echo tick || exit; sleep 1 & wait; done";

struct Place {
    cluster: Cluster,
    runtime: Runtime,
    began: Instant,
    groups: ControlGroups,
    _directory: tempfile::TempDir,
}

impl Place {
    /// The container runs on node1, and may move only to node2. The stores are small, and empty after a boot.
    fn start(runtime: Runtime) -> Place {
        let directory = tempfile::tempdir().unwrap();
        let stores = format!(
            "for d in {STORES}; do mkdir -p $d; mount -t tmpfs -o size=48m store $d; done;"
        );
        let daemon = match runtime {
            Runtime::Podman => String::new(),
            Runtime::Docker => {
                format!("(while [ -e /var/lib/containers/dead ]; do sleep 0.2; done; {DOCKER}) &")
            }
        };
        let cluster = Cluster::start_lab(lab(directory.path(), &format!("{stores} {daemon}")));
        cluster.make_fence_devices();

        let groups = ControlGroups::default();
        let place =
            Place { cluster, runtime, began: Instant::now(), groups, _directory: directory };
        place.import_image("node1");
        place.import_image("node2");

        let engine = runtime.name();
        place.cluster.follow("node1", &format!(
            "systole resource defaults resource-stickiness=100
             systole resource create web ocf:systole:container image=web:1 runtime={engine} network=none \
                 mount_points=/run/out 'run_opts=-v /run/out:/out --stop-signal=QUIT' \"run_cmd=sh -c '{WORK}'\" \
                 health_cmd=true op start timeout=90s op stop timeout=40s op monitor interval=2s timeout=40s --disabled
             systole resource ban web node3; systole resource ban web node2; systole resource enable web"
        ));
        place.wait_runs_on("node1");
        place.cluster.must("node1", "constraint delete cli-ban-web-on-node2");
        place.cluster.settle();
        place
    }

    fn import_image(&self, node: &str) {
        let engine = self.runtime.name();
        self.cluster.wait_for(TIME_LIMIT, "the engine answers", || {
            self.cluster.sh(node, &format!("{engine} ps")).is_ok()
        });
        self.cluster
            .follow(node, &MAKE_IMAGE.replace("podman import", &format!("{engine} import")));
    }

    /// By the kernel's account.
    fn process_on(&self, node: &str) -> Option<String> {
        self.cluster.sh(node, "pgrep -o -f '^sh -c trap'").ok()
    }

    fn wait_runs_on(&self, node: &str) {
        self.cluster.wait_for(TIME_LIMIT, &format!("it runs on {node}"), || {
            self.process_on(node).is_some()
        });
        self.groups.note(&self.cluster);
    }

    fn wait_reported(&self, code: &str) -> String {
        let mut health = String::new();
        self.cluster.wait_for(TIME_LIMIT, code, || {
            health = self.cluster.sh("node3", "systole health --json || true").unwrap();
            health.contains(code)
        });
        health
    }

    fn assert_undisturbed(&self, process: &str) {
        assert_eq!(self.process_on("node1").as_deref(), Some(process));
        assert!(
            self.cluster.json("node3", "status").unwrap()["failures"]
                .as_array()
                .unwrap()
                .is_empty()
        );
    }

    fn assert_moves_gracefully(&self) {
        self.cluster.must("node3", "node standby node1 --force");
        self.wait_runs_on("node2");

        assert_eq!(self.process_on("node1"), None);
        assert_eq!(self.cluster.sh("node1", "cat /run/out/stop").unwrap(), "graceful\n");
        assert_eq!(self.cluster.fenced(self.began).len(), 0);
    }
}

fn an_engine_that_is_dead_at_boot_disturbs_nothing(runtime: Runtime) {
    let place = Place::start(runtime);
    let (cluster, process) = (&place.cluster, place.process_on("node1").unwrap());
    let (break_it, repair, error) = match runtime {
        Runtime::Podman => {
            ("echo [ >>containers.conf", "sed -i '$d' containers.conf", "containers.conf")
        }
        Runtime::Docker => ("touch dead", "rm dead", "docker.sock"),
    };

    cluster.sh("node2", &format!("cd /var/lib/containers; {break_it}")).unwrap();
    cluster.must("node2", "cluster stop");
    cluster.power_off("node2").unwrap();
    cluster.power_on("node2").unwrap();
    cluster.wait_formed();

    let health = place.wait_reported("engine-failing");
    assert!(health.contains(error), "{health}");
    cluster.settle();
    place.assert_undisturbed(&process);

    cluster.sh("node2", &format!("cd /var/lib/containers; {repair}")).unwrap();
    place.import_image("node2");
    place.assert_moves_gracefully();
}

fn a_hung_engine_neither_fails_nor_holds_its_container(runtime: Runtime) {
    let place = Place::start(runtime);
    let process = place.process_on("node1").unwrap();

    // The container has no record, like one that 0.4.0 has started.
    let hang = match runtime {
        Runtime::Podman => "cd /var/lib/containers; rm containers.conf; mkfifo containers.conf",
        Runtime::Docker => "kill -STOP $(cat /run/docker.pid)",
    };
    place
        .cluster
        .sh("node1", &format!("{hang}; rm /run/resource-agents/container-web.process"))
        .unwrap();

    place.wait_reported("engine-failing");
    place.assert_undisturbed(&process);
    place.assert_moves_gracefully();
}

fn a_full_store_is_reported_and_fails_no_stop(runtime: Runtime) {
    let place = Place::start(runtime);
    let process = place.process_on("node1").unwrap();
    let fill = |amount: &str| {
        let script =
            format!("for d in {STORES}; do head -c {amount} /dev/zero >>$d/filler; done; true");
        place.cluster.sh("node1", &script).unwrap();
    };

    fill("$(($(df -k --output=avail $d | tail -1) - 2048))K");
    place.wait_reported("engine-store-full");
    place.assert_undisturbed(&process);

    fill("48M");
    place.assert_moves_gracefully();
}

#[test]
#[ignore = "needs root and packages"]
fn a_container_that_podman_believes_to_run_is_restarted() {
    let place = Place::start(Runtime::Podman);
    place.cluster.must("node1", "resource update web health_cmd=");
    place.cluster.settle();
    place.wait_runs_on("node1");

    let process = place.process_on("node1");
    place
        .cluster
        .sh("node1", "kill -KILL $(podman inspect -f '{{.State.ConmonPid}}' web)")
        .unwrap();
    place.cluster.wait_for(TIME_LIMIT, "another container runs", || {
        ["node1", "node2"]
            .iter()
            .any(|node| place.process_on(node).is_some_and(|now| Some(now) != process))
    });
    assert_eq!(place.cluster.fenced(place.began).len(), 0);
}

#[test]
#[ignore = "needs root and packages"]
fn podman_is_dead_at_boot() {
    an_engine_that_is_dead_at_boot_disturbs_nothing(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn docker_is_dead_at_boot() {
    an_engine_that_is_dead_at_boot_disturbs_nothing(Runtime::Docker);
}

#[test]
#[ignore = "needs root and packages"]
fn podman_hangs() {
    a_hung_engine_neither_fails_nor_holds_its_container(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn docker_hangs() {
    a_hung_engine_neither_fails_nor_holds_its_container(Runtime::Docker);
}

#[test]
#[ignore = "needs root and packages"]
fn podman_runs_full() {
    a_full_store_is_reported_and_fails_no_stop(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn docker_runs_full() {
    a_full_store_is_reported_and_fails_no_stop(Runtime::Docker);
}
