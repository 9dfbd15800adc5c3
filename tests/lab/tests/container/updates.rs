//! Rolling updates of three replicas, while a client sends requests to each. The images come from a registry on
//! the client's host; see `registry.py`.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tests_lab::{CLIENT, Cluster, ControlGroups, HttpWatch, commands};

const PAGE: &str = include_str!("../../../../manual/src/updates.md");
const REGISTRY: &str = "10.77.0.99:5000";
const TIME_LIMIT: Duration = Duration::from_secs(400);

struct Service {
    replicas: [HttpWatch; 3],
    cluster: Cluster,
    /// Dropped after the hosts have exited.
    groups: ControlGroups,
    _directory: tempfile::TempDir,
}

impl Service {
    /// Creates version 1 of a service whose replicas have these addresses.
    fn start(create: &str, addresses: [u8; 3]) -> Service {
        let directory = tempfile::tempdir().unwrap();
        let settings = "/var/lib/containers/registries.conf";
        let lab = Cluster::lab("updates", 3).podman(directory.path()).unwrap();
        let lab = lab
            .content(settings, format!("[[registry]]\nlocation = '{REGISTRY}'\ninsecure = true\n"));
        let cluster =
            Cluster::start_lab(lab.env("CONTAINERS_REGISTRIES_CONF", settings).build().unwrap());
        cluster.follow(CLIENT, "ip address add 10.77.0.99/32 dev lo");
        cluster.spawn(CLIENT, &["/usr/bin/python3", "-c", include_str!("registry.py")]).unwrap();
        cluster.make_fence_devices();
        for node in cluster.nodes() {
            cluster.wait("the registry responds", || {
                cluster.sh(node, &format!("curl --silent --noproxy '*' {REGISTRY}/v2/")).is_ok()
            });
            cluster.follow(node, &format!("podman pull --quiet {REGISTRY}/web:1"));
        }
        cluster.must("node1", "resource op defaults timeout=90s");
        cluster.follow("node1", create);
        let replicas =
            addresses.map(|last| cluster.watch_http(SocketAddr::from(([10, 77, 0, last], 80))));
        let service =
            Service { replicas, cluster, groups: ControlGroups::default(), _directory: directory };
        service.wait_versions(["1"; 3]);
        service.cluster.settle();
        service
    }

    /// A clone that cannot pull images when it starts.
    fn cloned() -> Service {
        let create = format!(
            "systole resource create web ocf:systole:container image={REGISTRY}/web:1 network=host \
             'run_opts=-v /var/lib/pacemaker:/host:ro' op monitor interval=60s --clone"
        );
        Service::start(&create, [1, 2, 3])
    }

    /// Runs a script, and returns whether it has succeeded, and all its output.
    fn run(&self, node: &str, script: &str) -> (bool, String) {
        let script = script.replace("registry.example.org", REGISTRY);
        let output = self.cluster.exec(node, &["sh", "-ec", &script], TIME_LIMIT).unwrap();
        println!("$ {script}\n{}{}", output.stdout, output.stderr);
        (output.success(), output.stdout + &output.stderr)
    }

    #[track_caller]
    fn expect(&self, node: &str, script: &str, succeeds: bool, text: &str) {
        let (success, output) = self.run(node, script);
        assert!(
            success == succeeds && output.contains(text),
            "{output}\n{}",
            self.cluster.consoles()
        );
    }

    #[track_caller]
    fn wait_versions(&self, versions: [&str; 3]) {
        let since = Instant::now();
        self.cluster.wait_for(TIME_LIMIT, &format!("the replicas serve {versions:?}"), || {
            self.replicas.iter().zip(versions).all(|(replica, version)| {
                replica
                    .answered_after(since)
                    .is_some_and(|by| by.split(' ').next() == Some(version))
            })
        });
        self.groups.note(&self.cluster);
    }

    /// How many containers have served on each address.
    fn starts(&self) -> [usize; 3] {
        self.replicas.each_ref().map(|replica| replica.answers().len())
    }

    /// No two replicas have been between containers at the same time.
    #[track_caller]
    fn assert_two_always_served(&self) {
        let mut outages = Vec::new();
        for answers in self.replicas.iter().map(HttpWatch::answers) {
            outages.extend(answers.windows(2).map(|pair| (pair[0].last, pair[1].first)));
        }
        outages.sort();
        assert!(!outages.is_empty());
        assert!(
            outages.windows(2).all(|pair| pair[0].1 < pair[1].0),
            "{outages:#?}\n{}",
            self.cluster.consoles()
        );
    }

    /// The DC and another node.
    fn dc(&self) -> (String, String) {
        let dc = self.cluster.json("node1", "status").unwrap()["dc"].as_str().unwrap().to_owned();
        let other = self.cluster.another(&[&dc]).to_owned();
        (dc, other)
    }
}

fn update(tag: &str, options: &str) -> String {
    format!("systole resource update web image={REGISTRY}/web:{tag} --rolling {options}")
}

#[test]
#[ignore = "needs root and packages"]
fn a_clone_is_updated_under_load_and_a_broken_image_is_rolled_back() {
    let service = Service::cloned();
    service.expect("node2", &update("typo", ""), false, "cannot pull");
    assert_eq!(service.starts(), [1; 3]);

    service.expect("node2", &commands(PAGE, 0), true, "complete");
    service.wait_versions(["2"; 3]);
    service.cluster.settle();
    assert_eq!(service.starts(), [2; 3]);
    let configuration = service.cluster.must("node1", "config show");
    assert!(configuration.contains("web:2@sha256:"), "{configuration}");
    let again = "systole config show | sed 's/@sha256:[0-9a-f]*//' | systole apply - --yes";
    service.expect("node1", again, true, "Already up to date");

    service.expect("node2", &update("broken", "op start timeout=100s"), false, "exit code 3");
    service.wait_versions(["2"; 3]);
    assert_eq!(service.starts(), [3, 2, 2]);
    assert_eq!(service.cluster.must("node1", "config show"), configuration);

    // The previous image remains usable although its tag has moved.
    service.cluster.follow(CLIENT, "echo 3 >/run/latest");
    service.expect("node2", &update("latest", "--healthy-time 2s"), true, "complete");
    service.cluster.follow(CLIENT, "echo broken >/run/latest");
    service.expect("node2", &update("latest", ""), false, "rolled back");
    service.wait_versions(["3"; 3]);
    service.assert_two_always_served();
}

#[test]
#[ignore = "needs root and packages"]
fn an_update_and_a_rollback_continue_when_the_dc_loses_power() {
    let service = Service::cloned();
    let (dc, other) = service.dc();
    service.expect(&dc, &update("2", "--detach"), true, "has begun");
    service.wait_versions(["2", "2", "1"]);
    service.cluster.power_off(&dc).unwrap();
    service.expect(&other, "systole update show --follow", true, "complete");
    service.wait_versions(["2"; 3]);
    service.assert_two_always_served();

    service.cluster.settle();
    service.cluster.follow("node3", "touch /var/lib/pacemaker/picky");
    let ((dc, other), starts) = (service.dc(), service.starts());
    service.expect(&dc, &update("picky", "--detach"), true, "has begun");
    let is_reverted = || service.starts()[2] > starts[2];
    service.cluster.wait_for(TIME_LIMIT, "the third replica is reverted", is_reverted);
    service.wait_versions(["picky", "picky", "2"]);
    service.cluster.power_off(&dc).unwrap();
    service.expect(&other, "systole update show --follow", false, "rolled back because");
    service.wait_versions(["2"; 3]);
    service.assert_two_always_served();
}

#[test]
#[ignore = "needs root and packages"]
fn a_bundle_is_updated_after_approval_and_a_broken_file_is_rolled_back() {
    let create = format!(
        "systole resource bundle create site meta disruption-min-running=2 podman image={REGISTRY}/web:1 \
         replicas=3 network ip-range-start=10.77.0.110 port port=80"
    );
    let service = Service::start(&create, [110, 111, 112]);
    service.expect("node1", &commands(PAGE, 1), true, "awaits approval");
    service.wait_versions(["2", "1", "1"]);
    service.expect("node2", "systole status", true, "Rolling update of site: 1 of 3");
    service.expect(
        "node2",
        "systole resource bundle update site podman image=x",
        false,
        "in progress",
    );
    service.expect("node3", &commands(PAGE, 2), true, "complete");
    service.wait_versions(["2"; 3]);

    let apply = "systole config show | sed 's/web:2@sha256:[0-9a-f]*/web:broken/' | \
                 systole apply - --yes --rolling";
    service.expect("node1", apply, false, "rolled back because");
    service.wait_versions(["2"; 3]);
    assert_eq!(service.starts(), [3, 2, 2]);
    service.assert_two_always_served();
}

/// The clone has the native agent, and the bundle the stock one.
#[test]
#[ignore = "needs root and packages"]
fn containers_start_once_their_registry_is_back() {
    let service = Service::cloned();
    let cluster = &service.cluster;
    let refuse = "nft add table inet outage
        nft add chain inet outage input '{ type filter hook input priority 0; }'
        nft add rule inet outage input tcp dport 5000 reject with tcp reset";
    cluster.follow(CLIENT, refuse);
    cluster.must("node1", &format!("resource update web image={REGISTRY}/web:2 allow_pull=true"));
    let bundle = format!(
        "site podman image={REGISTRY}/web:3 network ip-range-start=10.77.0.110 port port=81"
    );
    cluster.must("node1", &format!("resource bundle create {bundle}"));

    let failures =
        || cluster.json("node1", "status").unwrap()["failures"].as_array().unwrap().len();
    cluster.wait_for(TIME_LIMIT, "both have failed on every node", || failures() == 6);
    cluster.follow(CLIENT, "nft delete table inet outage");
    cluster.wait_for(TIME_LIMIT, "no failure is left", || failures() == 0);
    cluster.wait("the bundle runs", || {
        cluster
            .nodes()
            .iter()
            .any(|node| cluster.sh(node, "podman ps | grep site-podman-0").is_ok())
    });
    service.wait_versions(["2"; 3]);
}
