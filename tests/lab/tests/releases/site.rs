//! The upgrade of a whole site on hosts with systemd: a database under load, an application and a remote node.

use std::path::Path;
use std::time::Instant;

use tests_lab::{
    BMC_PASSWORD, BMC_USER, CLIENT, CONTAINERS, ControlGroups, Database, LabBuilder, REBOOTS,
};

use super::{PROGRAM, programs};
use crate::container::MAKE_IMAGE;

const FAR: &str = "far";
const REMOTE_UNIT: &str = include_str!("../../../../cli/systole/systemd/systole-remote.service");

const COMPOSE_FILE: &str = "name: shop
services:
  web:
    image: localhost/web:1
    ports: ['8080:80']
    x-systole: {address: 10.77.0.101, nodes: [node1, node2, node3]}
";

const QUEUE_UNIT: &str =
    "[Service]\nExecStart=/bin/sleep 1111\n[Install]\nWantedBy=multi-user.target\n";

/// The tool makes a plan of its own, so it ends only if its release agrees with the DC's. A failover takes far less.
const SETTLE: &str = "crm_resource --wait --timeout 90s";

/// The packaged units run whichever program is installed.
fn lab(earlier: &Path, tools: &Path) -> LabBuilder {
    let drop_in = |hosts: &str, verb: &str| {
        format!(
            "[Unit]\nConditionHost={hosts}\n[Service]\nEnvironmentFile=/run/environment\n\
             ExecStartPre=chown postgres: /var/lib/postgresql\nExecStart=\nExecStart={PROGRAM} {verb}\n"
        )
    };
    let wanted = "/etc/systemd/system/multi-user.target.wants/systole-remote.service";

    let lab = Database::lab_of("previous-site", 3, Path::new(PROGRAM))
        .link(PROGRAM, earlier)
        .outsider(FAR)
        .secret("/etc/pacemaker/authkey", "the key of this test")
        .persistent("/var/lib/systole-containers")
        .systemd()
        .unit("systole.service.d/program.conf", &drop_in("node*", "daemon"))
        .unit("queue.service", QUEUE_UNIT)
        .unit("systole-remote.service", REMOTE_UNIT)
        .unit("systole-remote.service.d/program.conf", &drop_in(FAR, "remote"))
        .link(wanted, "../systole-remote.service");
    lab.podman(tools).unwrap().reboots_with_systemd().unwrap()
}

fn deploy_application(db: &Database, directory: &Path) {
    // The control groups of these hosts have no controllers.
    for node in db.nodes() {
        db.must_sh(node, &format!("sed -i '1a pids_limit = 0' {CONTAINERS}/containers.conf"));
    }

    // The image must have the same id on all nodes.
    let archive = directory.join("image.tar");
    db.must_sh("node1", &format!("{MAKE_IMAGE}; podman save -o {} web:1", archive.display()));
    for node in ["node2", "node3"] {
        db.must_sh(node, &format!("podman load -i {}", archive.display()));
    }

    let file = directory.join("compose.yaml");
    std::fs::write(&file, COMPOSE_FILE).unwrap();
    let deploy =
        format!("systole app deploy {} --yes --healthy-time 2s --engine podman", file.display());
    db.must_sh("node1", &deploy);
}

fn add_remote_node(db: &Database) {
    db.power_on(FAR).unwrap();
    let address = db.address(FAR).unwrap();
    let bmc = db.bmc_address(FAR).unwrap();
    let script = format!(
        "systole stonith create fence-{FAR} fence_systole_ipmi ip={bmc} username={BMC_USER} \
             password={BMC_PASSWORD} lanplus=1 cipher=3 pcmk_host_list={FAR}
         systole resource create {FAR} ocf:pacemaker:remote server={address} op monitor interval=5s --wait=100
         systole resource create distant ocf:systole:dummy op monitor interval=5s
         systole resource move distant {FAR} --wait=100"
    );
    db.must_sh("node1", &script);
}

fn wait_serving(db: &Database) {
    db.wait_redundant();
    let request = "curl --fail --silent --max-time 5 --noproxy '*' 10.77.0.101:8080";
    db.until("the application answers", || db.sh(CLIENT, request).is_ok());
    let is_started = "test -e /run/resource-agents/dummy-distant.state";
    db.until("the remote node runs its resource", || db.sh(FAR, is_started).is_ok());
}

fn running_program(db: &Database, host: &str, unit: &str) -> String {
    let script = format!("readlink /proc/$(systemctl show --property MainPID --value {unit})/exe");
    db.must_sh(host, &script).trim().to_owned()
}

#[test]
#[ignore = "needs root and packages"]
fn a_site_of_an_earlier_version_is_upgraded_under_systemd() {
    let [earlier, current] = programs();
    let current = current.to_str().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let groups = ControlGroups::default();
    let db = &Database::start(lab(&earlier, directory.path()), "").unwrap();
    deploy_application(db, directory.path());
    add_remote_node(db);
    wait_serving(db);
    let since = Instant::now();

    let install = format!("ln -sfn {current} {PROGRAM}");
    db.must_sh("node1", &format!("systole node reboot --all --run '{install}' --yes --no-wait"));
    for progress in ["(2 of 3)", "(3 of 3)", "No reboot is in progress"] {
        // The node that is asked reboots too.
        db.until(progress, || {
            db.ok("node2", "node reboot --status").is_ok_and(|status| status.contains(progress))
        });
        groups.note(db);
    }
    wait_serving(db);
    for node in db.nodes() {
        assert_eq!(db.must_sh(node, &format!("cat {REBOOTS}")), "reboot\n");
        assert_eq!(running_program(db, node, "systole"), current);
    }

    db.must_sh(FAR, &format!("{install}; systemctl restart systole-remote"));
    assert_eq!(running_program(db, FAR, "systole-remote"), current);
    wait_serving(db);

    db.must_sh("node1", "systole database switchover pg; systole app restart shop");
    wait_serving(db);
    groups.note(db);
    assert!(db.fenced(since).is_empty(), "{}", db.logs());
    println!("the longest time without a commit: {:.1?}", db.writers().longest_gap(since));
}

/// The node that runs the application's container, and that container's id, start time and image.
fn container(db: &Database) -> Option<(String, [String; 3])> {
    let script = "podman ps --quiet | xargs -r podman inspect --format '{{.Id}} {{.State.StartedAt.UnixNano}} {{.Image}}'";
    db.nodes().iter().find_map(|node| {
        let output = db.must_sh(node, script);
        let words = Vec::from_iter(output.split_whitespace().map(str::to_owned));
        Some((node.clone(), words.try_into().ok()?))
    })
}

fn nodes_with_queue(db: &Database) -> usize {
    db.nodes().iter().filter(|node| db.sh(node, "systemctl is-active queue").is_ok()).count()
}

/// The container's own node is upgraded in maintenance mode, so that this version's agent and DC find the container
/// that the earlier one has created. A database is under load meanwhile, and a managed unit is enabled.
#[test]
#[ignore = "needs root and packages"]
fn a_container_of_an_earlier_version_keeps_running_and_keeps_its_image() {
    let [earlier, current] = programs();
    let directory = tempfile::tempdir().unwrap();
    let groups = ControlGroups::default();
    let db = &Database::start(lab(&earlier, directory.path()), "").unwrap();
    deploy_application(db, directory.path());
    db.must("node1", "resource create queue systemd:queue op monitor interval=5s --wait=60");
    for node in db.nodes() {
        db.must_sh(node, "systemctl enable queue");
    }
    db.wait_redundant();
    groups.note(db);

    let (host, original) = container(db).expect("the application runs");
    let since = Instant::now();

    // The tag moves to another image.
    for node in db.nodes() {
        db.must_sh(node, &MAKE_IMAGE.replace("hostname", "echo newer"));
    }

    let upgrade = |node: &str| {
        let current = current.display();
        db.must_sh(node, &format!("ln -sfn {current} {PROGRAM}; systemctl restart systole"));
        db.wait_formed();
        db.must_sh(node, SETTLE);
        assert_eq!(container(db), Some((host.clone(), original.clone())), "after {node}");
        assert_eq!(nodes_with_queue(db), 1, "after {node}");
    };
    for node in db.nodes().iter().filter(|node| **node != host) {
        upgrade(node);
        db.wait_redundant();
        db.must_sh(&host, SETTLE);

        let refusal = db.must_fail(node, "drill --yes");
        assert!(refusal.contains("finish the upgrade first"), "{refusal}");
    }

    db.must(&host, "property set maintenance-mode=true");
    upgrade(&host);
    db.must(&host, "property set maintenance-mode=false");
    db.must_sh(&host, SETTLE);
    let primary = db.wait_redundant();
    assert_eq!(container(db), Some((host.clone(), original.clone())));
    assert_eq!(db.lost(&primary).unwrap(), [0; 0]);

    // The unit has got its guard without a restart of the cluster.
    for node in db.nodes() {
        db.until("the unit is guarded", || {
            db.sh(node, "systemctl show -p DropInPaths queue | grep systole-guard").is_ok()
        });
        db.must_sh(node, "systemctl start queue");
    }
    assert_eq!(nodes_with_queue(db), 1);
    db.wait_says(&host, "resource show queue", "monitor interval=5s timeout=100s");

    db.must(&host, "app restart shop");
    groups.note(db);
    let (_, [_, started, image]) = container(db).expect("the application runs again");
    let [_, first_started, first_image] = original;
    assert_ne!(started, first_started);
    assert_eq!(image, first_image);
    assert!(db.fenced(since).is_empty(), "{}", db.logs());
}
