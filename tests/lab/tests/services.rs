//! Real services with the units and defaults of their Debian packages, which are installed in a system of their own.

mod application;
mod drills;
mod files;
mod routine;
mod rows;
mod table;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::ops::Deref;
use std::path::Path;
use std::time::{Duration, Instant};

use tests_lab::{Cluster, Lab, LabBuilder};

/// Made by `cargo xtask setup`.
const SYSTEM: &str = "/var/cache/systole-tests/services";
/// The host of the clients. It has the same packages as the nodes.
const USER: &str = "user";
/// The address of the service.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 110);
/// Longer than a stop that runs into systemd's default timeout, followed by a start on a busy machine.
const RECOVERY_TIME: Duration = Duration::from_secs(240);

fn lab(name: &str) -> LabBuilder {
    Lab::cluster(name, 2).outsider(USER)
}

/// Two nodes with fence devices, and a host for clients.
struct Site {
    cluster: Cluster,
    /// The unit of the service.
    unit: &'static str,
    began: Instant,
}

impl Deref for Site {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Site {
    /// `on_nodes` is a script that configures the nodes whenever they boot.
    fn start(lab: LabBuilder, unit: &'static str, on_nodes: &str) -> Site {
        let template = unit.split_inclusive('@').next().unwrap();
        let file = format!("{SYSTEM}/usr/lib/systemd/system/{template}.service");
        assert!(Path::new(&file).exists(), "{file} is missing: run 'cargo xtask setup --full'");

        let script = format!("if [ $(hostname) != {USER} ]; then :\n{on_nodes}\nfi");
        let lab = lab.env("ADDRESS", ADDRESS.to_string()).systemd_on(Path::new(SYSTEM), &script);
        let cluster = Cluster::start_lab(lab.build().expect("a lab (root, systemd, dbus)"));
        cluster.make_fence_devices();

        cluster.power_on(USER).unwrap();
        let has_booted = || cluster.sh(USER, "systemctl is-active multi-user.target").is_ok();
        cluster.wait("the clients' host has booted", has_booted);
        Site { cluster, unit, began: Instant::now() }
    }

    /// Repeats a command on the clients' host until the test ends. [`Site::wait_served`] looks at its successes.
    fn keep_requesting(&self, request: &str) {
        let script = "while :; do timeout 5 sh -c \"$0\" >/run/answer 2>&1 && echo >>/run/served; sleep 0.5; done";
        self.spawn(USER, &["sh", "-c", script, request]).unwrap();
    }

    fn served_requests(&self) -> usize {
        self.sh(USER, "cat /run/served").map_or(0, |lines| lines.len())
    }

    /// A property of the unit; empty on a host that is off.
    fn property(&self, node: &str, name: &str) -> String {
        let shown = self.sh(node, &format!("systemctl show --value -p {name} {}", self.unit));
        shown.unwrap_or_default().trim().to_owned()
    }

    fn has_address(&self, node: &str) -> bool {
        self.sh(node, &format!("ip -o address | grep -F ' {ADDRESS}/'")).is_ok()
    }

    fn is_running_on(&self, node: &str) -> bool {
        self.property(node, "ActiveState") == "active" && self.has_address(node)
    }

    /// Waits until a node that `is_wanted` has the service and its address, and has served a client. Returns that node.
    ///
    /// # Panics
    /// As soon as a node other than `lost` is fenced.
    #[track_caller]
    fn wait_served(&self, lost: Option<&str>, is_wanted: impl Fn(&str) -> bool) -> String {
        let mut found = None;
        self.wait_for(RECOVERY_TIME, "the service runs", || {
            self.assert_no_fence_but(lost);
            found = self.nodes().iter().find(|node| is_wanted(node) && self.is_running_on(node));
            found.is_some()
        });

        // The request that is in flight may have been answered earlier.
        let before = self.served_requests();
        self.wait_for(RECOVERY_TIME, "a client is served", || {
            self.assert_no_fence_but(lost);
            self.served_requests() >= before + 2
        });
        found.unwrap().clone()
    }

    #[track_caller]
    fn assert_no_fence_but(&self, lost: Option<&str>) {
        let mut fenced = self.fenced(self.began);
        fenced.retain(|node| Some(node.as_str()) != lost);
        assert_eq!(fenced, BTreeSet::new(), "a healthy node was fenced\n{}", self.consoles());
    }

    /// What a command prints, whatever its exit status.
    fn says(&self, node: &str, words: &str) -> String {
        self.sh(node, &format!("systole {words} 2>&1 || :")).unwrap()
    }

    /// Waits for a condition, and fails with what the cluster says.
    #[track_caller]
    fn wait_explained(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let began = Instant::now();
        while !condition() {
            let all = || ["status", "check"].map(|verb| self.says("node1", verb)).concat();
            assert!(
                began.elapsed() < RECOVERY_TIME / 3,
                "not so: {what}\n{}{}",
                all(),
                self.consoles()
            );
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    /// Waits until `health` or `check` has this text. The nodes are told to look now, instead of within half a minute.
    #[track_caller]
    fn wait_told(&self, node: &str, verb: &str, text: &str) {
        self.says(node, "check --recheck");
        self.wait_explained(text, || self.says(node, verb).contains(text));
    }

    /// The operations that have failed.
    fn failures(&self, seen_from: &str) -> Vec<String> {
        let status = self.json(seen_from, "status").unwrap();
        let all = status["failures"].as_array().unwrap().iter();
        all.map(|failure| failure["operation"].as_str().unwrap().to_owned()).collect()
    }

    #[track_caller]
    fn assert_no_failures(&self, seen_from: &str) {
        assert!(self.failures(seen_from).is_empty(), "{}", self.must(seen_from, "status"));
    }
}
