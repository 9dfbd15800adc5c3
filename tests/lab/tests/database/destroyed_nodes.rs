//! The sections of "Recovering from a disaster" in which some nodes survive, and the stop of the whole cluster.

use std::path::Path;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tests_lab::{CLIENT, ControlGroups, Database, Writers};

use super::{assert_mentions, block, refusal};
use crate::container::MAKE_IMAGE;

const PAGE: &str = include_str!("../../../../manual/src/disaster.md");
const ONE_GONE: &str = "One node is gone";
const HOLD: &str = "/etc/corosync/hold";
const COMPOSE_FILE: &str = "name: shop
services:
  web:
    image: localhost/web:1
    ports: ['8080:80']
    x-systole: {address: 10.77.0.101}
";

/// A cluster with a database and an application.
struct Shop {
    db: Database,
    // Dropped after the hosts.
    groups: ControlGroups,
    _directory: TempDir,
}

impl Shop {
    /// `prepare` runs before the services are created.
    fn start(name: &str, nodes: usize, prepare: impl FnOnce(&Database)) -> Shop {
        let directory = tempfile::tempdir().unwrap();
        let lab = Database::lab(name, nodes).podman(directory.path()).unwrap();
        let mut db = Database::without_database(lab).unwrap();
        prepare(&db);

        let (address, hba) = (Database::ADDRESS, Database::HBA);
        let create = format!("systole database create pg postgresql --address {address}");
        db.must_sh("node1", &format!("{create} --hba '{hba}' --wait=150"));
        db.must_sql("node1", Writers::TABLE);
        db.start_writers(2, Duration::from_millis(50)).unwrap();
        deploy(&db, directory.path());

        let shop = Shop { db, groups: ControlGroups::default(), _directory: directory };
        shop.wait_serving();
        shop.wait_healthy();
        shop
    }

    fn wait_serving(&self) {
        self.db.wait_for_writes();
        let request = "curl --fail --silent --max-time 5 --noproxy '*' 10.77.0.101:8080";
        self.db.until("the application answers", || self.db.sh(CLIENT, request).is_ok());
        self.groups.note(&self.db);
    }

    fn wait_healthy(&self) {
        let db = &self.db;
        let is_healthy = Database::holds_soon(|| db.sh("node1", "systole health").is_ok());
        assert!(is_healthy, "{}\n{}", self.health(), db.logs());
    }

    fn health(&self) -> String {
        self.db.must_sh("node1", "systole health || true")
    }

    /// Puts the primary and the application on a node.
    fn serve_from(&self, node: &str) {
        let script = format!(
            "systole database switchover pg --to {node}; systole resource move shop-web {node} --wait=100"
        );
        self.db.must_sh("node1", &script);
        self.wait_serving();
    }

    /// The hosts lose their BMCs too. If they get power again, their daemons wait for the test.
    fn destroy(&self, nodes: &[&str]) {
        for node in nodes {
            self.db.must_sh(node, &format!("touch {HOLD}"));
        }
        for node in nodes {
            self.db.pull_cord(node).unwrap();
        }
    }

    /// Types the first block of a section, once the health names that command for each node.
    fn abandon(&self, heading: &str, nodes: &[&str]) {
        let is_named = |health: &str, node: &str| {
            let mut commands = health.split("'systole node abandon").skip(1);
            commands.any(|rest| rest.split('\'').next().is_some_and(|names| names.contains(node)))
        };
        self.db.until("the health names the command", || {
            let health = self.health();
            nodes.iter().all(|node| is_named(&health, node))
        });

        let command = block(PAGE, heading, 0);
        let unconfirmed = refusal(&self.db, "node1", &command);
        assert_mentions(&unconfirmed, &["cannot be undone", "use --yes"]);
        self.db.must_sh("node1", &format!("{} --yes", command.trim()));
        self.wait_serving();
    }

    fn plug_in(&self, node: &str) {
        self.db.plug_in_cord(node).unwrap();
        self.db.until("the host is up", || self.db.run(node, "true").is_ok());
    }

    /// Makes a destroyed host a newly installed one, which has pulled the image.
    fn reinstall(&self, node: &str) {
        self.plug_in(node);
        let wipe = "find /etc/corosync /var/lib/corosync /var/lib/pacemaker /var/lib/postgresql \
                    -mindepth 1 ! -name hold -delete";
        self.db.must_sh(node, wipe);
    }

    /// Types a line of the page that adds a node, and the page's command on that node, with these options.
    fn add(&self, line: &str, options: &str) {
        let db = &self.db;
        let node = line.split(' ').find(|word| db.nodes().iter().any(|node| node == word)).unwrap();
        let invite = format!(
            "rm -f /run/invitation /run/added
             setsid sh -c '{line}; echo $? >/run/added' </dev/null >/run/invitation 2>&1 &
             until grep -s @ /run/invitation; do
                 if [ -e /run/added ]; then cat /run/invitation >&2; exit 1; fi
                 sleep 0.2
             done"
        );
        let token = db.must_sh("node1", &invite);

        // These hosts have no systemd.
        let join = block(PAGE, ONE_GONE, 2).replace("--start", options);
        db.must_sh(node, &format!("echo {} | {}; rm {HOLD}", token.trim(), join.trim()));
        let finish = "until [ -s /run/added ]; do sleep 0.2; done; cat /run/invitation; exit $(cat /run/added)";
        db.must_sh("node1", finish);

        db.make_fence_device(node);
        db.until("the new node streams", || db.instance(node)["state"] == "streaming");
    }

    fn add_all(&self, heading: &str, options: &str) {
        for line in block(PAGE, heading, 1).lines() {
            self.add(line, options);
        }
        self.wait_healthy();
        self.db.must_sh("node1", &block(PAGE, ONE_GONE, 3));
        self.wait_serving();
    }
}

fn deploy(db: &Database, directory: &Path) {
    // The image must have the same id on all nodes.
    let archive = directory.join("image.tar");
    db.must_sh("node1", &format!("{MAKE_IMAGE}; podman save -o {} web:1", archive.display()));
    for node in &db.nodes()[1..] {
        db.must_sh(node, &format!("podman load -i {}", archive.display()));
    }

    let file = directory.join("compose.yaml");
    std::fs::write(&file, COMPOSE_FILE).unwrap();
    let deploy = format!("systole app deploy {} --yes", file.display());
    db.must_sh("node1", &format!("{deploy} --healthy-time 2s --engine podman"));
}

#[test]
#[ignore = "needs root and packages"]
fn one_node_is_gone() {
    let shop = Shop::start("gone-one", 3, |_| ());
    shop.serve_from("node3");
    let running = refusal(&shop.db, "node1", "systole node abandon node3 --yes");
    assert_mentions(&running, &["node3 is running"]);

    shop.destroy(&["node3"]);
    shop.abandon(ONE_GONE, &["node3"]);

    shop.reinstall("node3");
    shop.add_all(ONE_GONE, "");
    shop.db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn all_nodes_but_one_are_gone() {
    const HEADING: &str = "All nodes but one are gone";
    const GONE: [&str; 2] = ["node2", "node3"];
    let shop = Shop::start("gone-most", 3, |_| ());
    let db = &shop.db;
    shop.serve_from("node2");

    // With the other standby gone first, the survivor has confirmed every commit.
    shop.destroy(&["node3"]);
    db.wait_for_writes();
    shop.destroy(&["node2"]);
    shop.abandon(HEADING, &GONE);
    assert_eq!(db.lost("node1").unwrap(), [0; 0]);

    db.power_off("node1").unwrap();
    db.power_on("node1").unwrap();
    shop.wait_serving();

    // Together, the old hosts have a majority of the votes in their files.
    let since = Instant::now();
    GONE.iter().for_each(|node| shop.plug_in(node));
    for node in GONE {
        db.must_sh(node, &format!("rm {HOLD}"));
    }
    for node in GONE {
        db.until("the old daemon has ended", || db.run(node, "pgrep -fx 'sleep infinity'").is_ok());
        assert_mentions(&refusal(db, node, "timeout 20 systole daemon"), &["abandoned"]);
        db.must_sh(node, "! pgrep -x postgres");
    }
    shop.wait_serving();
    assert!(db.fenced(since).is_empty(), "{}", db.logs());

    // They keep their disks, and become new nodes.
    for node in GONE {
        db.must_sh(node, &format!("touch {HOLD}"));
        db.power_off(node).unwrap();
        shop.plug_in(node);
    }
    shop.add_all(HEADING, "--force");
    db.wait_redundant();
}

#[test]
#[ignore = "needs root and packages"]
fn a_site_is_gone() {
    const HEADING: &str = "A site is gone";
    const SOUTH: [&str; 2] = ["node3", "node4"];
    let shop = Shop::start("gone-site", 4, |db| {
        db.set_up_witness().unwrap();
        for node in db.nodes() {
            let site = if SOUTH.contains(&node.as_str()) { "south" } else { "north" };
            db.must("node1", &format!("node attribute {node} site-name={site}"));
        }
    });
    let db = &shop.db;
    shop.serve_from("node3");
    db.until("only the north is synchronous", || {
        db.instance("node1")["synchronous"] == true && db.instance("node4")["synchronous"] == false
    });

    shop.destroy(&SOUTH);
    shop.abandon(HEADING, &SOUTH);

    SOUTH.iter().for_each(|node| shop.reinstall(node));
    shop.add_all(HEADING, "");
    assert_eq!(db.lost(db.status()["primary"].as_str().unwrap()).unwrap(), [0; 0]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_running_peer_with_the_vote_of_the_witness_cannot_be_abandoned() {
    let db = super::start("gone-not", 2, "");
    db.set_up_witness().unwrap();
    let primary = db.wait_redundant();
    let standby = db.another(&[&primary]);

    // The standby outlives the split, because its BMC cannot be reached.
    db.must_sh(&primary, &format!("ip route add blackhole {}", db.bmc_address(standby).unwrap()));
    db.split_off(standby).unwrap();
    db.until("the standby knows who has the vote", || {
        db.must_sh(standby, "systole health || true").contains("votes for the other nodes")
    });

    let abandon = format!("systole node abandon {primary} --yes");
    assert_mentions(&refusal(&db, standby, &abandon), &["they are running"]);

    // The witness is out of reach when the command begins, as just after a start of the daemon.
    let route = format!("blackhole {}", db.address(CLIENT).unwrap());
    db.must_sh(standby, &format!("ip route add {route}"));
    db.until("the standby has lost the witness", || {
        db.must_sh(standby, "systole health --json || true").contains("witness-down")
    });
    let early = format!("(sleep 1; ip route delete {route}) & {abandon}");
    assert_mentions(&refusal(&db, standby, &early), &["they are running"]);

    // The witness answers only after the nodes have been silent for long enough.
    let slow = "nft 'table inet slow {
        chain i { type filter hook input priority 0; tcp sport 5403 drop; }
    }'";
    db.must_sh(standby, slow);
    db.until("the standby has lost the witness again", || {
        db.must_sh(standby, "systole health --json || true").contains("witness-down")
    });
    let early = format!("(sleep 11; nft delete table inet slow) & {abandon}");
    assert_mentions(&refusal(&db, standby, &early), &["they are running"]);

    db.end_split().unwrap();
    db.must_sh(&primary, "ip route flush type blackhole");
    assert_eq!(db.wait_redundant(), primary);
}

/// The primary's stop is the one that ends quorum, so a promoted standby could not record its timeline.
#[test]
#[ignore = "needs root and packages"]
fn a_stop_of_all_nodes_promotes_nothing() {
    let db = super::start("db-full-stop", 3, "");
    let promotions = || -> usize {
        let of_node = |node: &String| db.agent_log(node).matches("promoting the server").count();
        db.nodes().iter().map(of_node).sum()
    };
    // Any node with all commits may win the election after a start.
    let stop_and_start = |stop: &dyn Fn()| {
        let before = promotions();
        stop();
        for node in db.nodes() {
            db.until("the daemon has ended", || db.run(node, "pgrep -fx 'sleep infinity'").is_ok());
        }
        assert_eq!(promotions(), before, "{}", db.logs());

        for node in db.nodes().iter().rev() {
            db.power_off(node).unwrap();
            db.power_on(node).unwrap();
        }
        let primary = db.wait_redundant();
        super::assert_no_failures(&db, "node1");
        primary
    };
    db.wait_redundant();
    let since = Instant::now();

    let page = include_str!("../../../../manual/src/maintenance.md");
    let primary =
        stop_and_start(&|| _ = db.must_sh("node2", &block(page, "Stop the whole cluster", 0)));

    let standbys = Vec::from_iter(db.nodes().iter().filter(|node| **node != primary));
    stop_and_start(&|| {
        for node in [standbys[0], &primary, standbys[1]] {
            db.must(node, "cluster stop --force --wait=40");
        }
    });
    assert!(db.fenced(since).is_empty(), "{}", db.logs());
}
