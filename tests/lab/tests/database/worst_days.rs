//! A total loss and a move to another subnet, with the commands of the manual's pages.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use tests_lab::{CLIENT, Database, Runtime, Shop};

use super::{assert_mentions, block, client_sql, has_table, on_all, refusal, start};

pub(crate) const PAGE: &str = include_str!("../../../../manual/src/disaster.md");
pub(crate) const TOTAL_LOSS: &str = "All nodes are gone";
const MOVE: &str = "Moving to another subnet";
const BACKUP_PAGE: &str = include_str!("../../../../manual/src/postgresql-backup.md");
const NETWORKS: &str = include_str!("../../../../manual/src/networks.md");
const TIME_LIMIT: Duration = Duration::from_secs(180);

/// A cluster with the database `pg`, and the application `shop`, whose data is on node1.
struct Site {
    shop: Shop,
}

impl Site {
    /// The hosts share a pgBackRest repository in `directory`.
    fn start(name: &str, directory: &Path) -> Site {
        fs::set_permissions(directory, Permissions::from_mode(0o755)).unwrap();
        let repository = directory.join("repository").display().to_string();
        let settings = format!(
            "[global]\nrepo1-path={repository}\nlock-path=/run/postgresql/pgbackrest\nlog-level-file=off\n\
             start-fast=y\ncompress-type=lz4\n\n[pg]\npg1-path={}/data\n",
            Database::HOME
        );
        let file = directory.join("pgbackrest.conf");
        fs::write(&file, settings).unwrap();

        let lab = Database::lab(name, 2).file("/etc/pgbackrest.conf", file);
        let site = Site { shop: Shop::without_cluster(lab, Runtime::Podman).unwrap() };
        let shop = &site.shop;
        shop.power_on_nodes().unwrap();
        shop.wait_formed();
        shop.make_fence_devices();
        site.run_on_all("chown postgres: /var/lib/postgresql");
        site.run("node1", &format!("install -d -o postgres {repository}"));

        let create = "systole database create pg postgresql --address 10.77.0.100 --wait=150";
        site.run("node1", create);
        site.sql("create role app login password 'sesame'; create table orders (number int)");
        site.sql("grant all on orders to app; insert into orders values (1)");

        let compose = format!(
            "name: shop\nservices:\n  db:\n    image: {}/postgres:17\n    \
             ports: ['8000:5432']\n    volumes: [data:/var/lib/postgresql/data]\n    \
             x-systole: {{address: 10.77.0.101}}\nvolumes:\n  data: {{}}\n",
            Shop::REGISTRY
        );
        shop.prepare("node1").unwrap();
        shop.write("node1", "compose.yaml", &compose).unwrap();
        site.run("node1", "systole app deploy --yes --healthy-time 1s");
        site.run("node1", "echo precious >/srv/shop/data/migrations");
        site
    }

    #[track_caller]
    fn run(&self, node: &str, script: &str) -> String {
        let result = self.shop.run(node, script);
        result.unwrap_or_else(|output| panic!("{script}\n{output}\n{}", self.shop.consoles()))
    }

    #[track_caller]
    fn run_on_all(&self, script: &str) {
        for node in self.shop.nodes() {
            self.run(node, script);
        }
    }

    fn primary(&self) -> String {
        let status = self.shop.json("node1", "database status pg").unwrap();
        status["primary"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    fn sql(&self, sql: &str) {
        self.run(&self.primary(), &format!("cd /; runuser -u postgres -- psql -qc \"{sql}\""));
    }

    /// What a client gets from the database's address in a subnet, such as `10.77.0`.
    fn ask_database(&self, subnet: &str, sql: &str) -> Option<String> {
        let login =
            format!("host={subnet}.100 user=app password=sesame dbname=postgres connect_timeout=2");
        let rows = self.shop.sh(CLIENT, &format!("psql '{login}' -Atqc '{sql}'")).ok()?;
        Some(rows.trim().to_owned())
    }

    fn ask_application(&self, subnet: &str) -> Option<String> {
        self.shop.get(format!("{subnet}.101:8000").parse().unwrap()).ok()
    }

    #[track_caller]
    fn wait_serves(&self, subnet: &str, sum_of_orders: &str) {
        self.shop.wait_for(TIME_LIMIT, "both services have their data", || {
            self.ask_database(subnet, "select sum(number) from orders").as_deref()
                == Some(sum_of_orders)
                && self.ask_application(subnet).as_deref() == Some("precious")
        });
    }

    #[track_caller]
    fn wait_health_says(&self, text: &str) {
        self.shop.wait_for(TIME_LIMIT, text, || {
            self.shop.sh("node1", "systole health || true").is_ok_and(|said| said.contains(text))
        });
    }

    /// Leaves the hosts with empty disks, and their daemons held back.
    fn replace_hosts(&self) {
        let shop = &self.shop;
        self.run_on_all("touch /srv/hold");
        for node in shop.nodes() {
            shop.power_off(node).unwrap();
        }
        for node in shop.nodes() {
            // A fence may have switched it on already.
            shop.power_off(node).unwrap();
            shop.power_on(node).unwrap();
            let wipe = "podman system reset --force
                rm -rf /var/lib/systole*/* /var/lib/systole*/.volumes /var/lib/pacemaker/* /etc/corosync/*
                rm -rf /var/lib/postgresql/systole /srv/shop";
            shop.wait("the host is wiped", || shop.run(node, wipe).is_ok());
        }
    }
}

#[test]
#[ignore = "needs root and packages"]
fn new_hosts_serve_the_restored_data_and_nothing_before_that() {
    let directory = tempfile::tempdir().unwrap();
    let site = Site::start("total-loss", directory.path());
    let shop = &site.shop;
    site.run(&site.primary(), &block(BACKUP_PAGE, "Back up", 0));
    site.run(&site.primary(), &block(BACKUP_PAGE, "Back up", 1));
    let backup = shop.follow("node1", "systole cluster backup - --with-secrets");
    let files = directory.path().join("shop-data.tar.gz").display().to_string();
    site.run("node1", &format!("tar -C /srv/shop/data -czf {files} ."));

    // These commits are only in the archive, on a timeline that neither backup knows.
    site.sql("insert into orders values (2)");
    site.run("node1", "systole database switchover pg");
    site.sql("insert into orders values (4)");
    site.run(&site.primary(), "su - postgres -c 'pgbackrest --stanza=pg check'");

    site.replace_hosts();
    for node in shop.nodes() {
        shop.write(node, "site.backup", &backup).unwrap();
        site.run(node, &format!("{}rm /srv/hold", block(PAGE, TOTAL_LOSS, 0)));
    }
    shop.wait_formed();
    let preview = site.run("node2", &block(PAGE, TOTAL_LOSS, 1));
    assert_mentions(&preview, &["the database pg expects its data", "/srv/shop/data on node1"]);

    site.wait_health_says("systole database restore pg");
    site.wait_health_says("mkdir -p /srv/shop/data");
    eprintln!("{}", shop.sh("node1", "systole health || true").unwrap());
    site.run_on_all(&format!(
        "test ! -e {}/data/PG_VERSION; test ! -e /srv/shop/data; ! ip address | grep '10.77.0.10[01]/'",
        Database::HOME
    ));

    site.run("node2", &block(PAGE, TOTAL_LOSS, 2));
    site.run("node1", &format!("cp {files} .; {}", block(PAGE, TOTAL_LOSS, 3)));
    site.wait_serves("10.77.0", "7");

    site.run(&site.primary(), "su - postgres -c 'pgbackrest --stanza=pg check'");
    site.wait_health_says("Healthy");
}

#[test]
#[ignore = "needs root and packages"]
fn a_cluster_moves_to_another_subnet() {
    let directory = tempfile::tempdir().unwrap();
    let site = Site::start("new-subnet", directory.path());
    let shop = &site.shop;
    site.wait_serves("10.77.0", "1");

    site.run("node1", &block(NETWORKS, MOVE, 0));
    site.run_on_all(&format!("touch /srv/hold; {}", block(NETWORKS, MOVE, 1)));

    // The registry stays where it is, behind a router.
    let renumber = "old=$(ip -o -4 address show | awk '$4 ~ /^10.77.0.*\\/24/ {print $2, $4}')
        ip address delete ${old#* } dev ${old% *}
        ip address add 10.2.0.${old##*.} dev ${old% *}";
    let router = shop.address(CLIENT).unwrap().octets()[3];
    site.run(CLIENT, renumber);
    site.run_on_all(&format!("{renumber}; ip route add 10.77.0.99 via 10.2.0.{router}"));

    site.run_on_all(&block(NETWORKS, MOVE, 2).replace("systole cluster start", "rm /srv/hold"));
    shop.wait_formed();
    site.run("node1", &block(NETWORKS, MOVE, 3));
    site.run("node1", &block(NETWORKS, MOVE, 4));

    site.wait_serves("10.2.0", "1");
    site.run("node1", "systole database switchover pg");
    assert!(site.ask_database("10.2.0", "insert into orders values (2)").is_some());
    site.wait_serves("10.2.0", "3");
    site.wait_health_says("Healthy");
    assert!(shop.power_log().events().iter().all(|event| event.on), "no node is fenced");
}

#[test]
#[ignore = "needs root and packages"]
fn a_copied_configuration_waits_until_it_is_ordered_to_begin_afresh() {
    let db = start("db-copied", 2, "");
    db.wait_redundant();
    assert_mentions(&refusal(&db, "node1", "systole database initialize pg --yes"), &["has data"]);

    // Unlike a backup, these sections do not have the database's record.
    db.must_sh(
        "node1",
        "cd /run; for part in resources constraints; do cibadmin --query --scope $part >$part.xml; done
        systole database delete pg",
    );
    on_all(&db, &format!("rm -r {}", Database::HOME));
    db.must_sh(
        "node1",
        "cd /run; sed -i 's|lrm://|sesame|' resources.xml
        for part in resources constraints; do cibadmin --replace --scope $part --xml-file $part.xml; done",
    );
    let waits = || db.must_sh("node1", "systole health || true").contains("data-missing");
    db.until("it waits for its data", waits);

    let failed = refusal(&db, "node1", "systole database restore pg --yes --command false");
    assert_mentions(&failed, &["pg still has no data"]);
    db.until("it waits again", waits);
    assert!(client_sql(&db, "host=10.77.0.100", "select 1").is_err());

    db.must("node2", "database initialize pg --yes");
    assert_eq!(client_sql(&db, "host=10.77.0.100", "select 1").unwrap(), "1");
    assert!(!has_table(&db, "node1", "done"));
    assert_mentions(&db.must("node1", "config show"), &["adopt=true"]);
}
