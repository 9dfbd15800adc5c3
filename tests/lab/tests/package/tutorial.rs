//! Types the commands of the manual's tutorial on hosts with the package.
//!
//! These hosts share a kernel, so they have no watchdogs: the last step switches a host off, and leaves its BMC
//! running. `watchdog::three_nodes_survive_a_pulled_power_cord` pulls the cord.

use tests_lab::{BMC_USER, CLIENT, Cluster, commands, section, without_packages};

use super::first_hour::{hosts, run};

const PAGE: &str = include_str!("../../../../manual/src/tutorial.md");
const SERVERS: [&str; 2] = ["node1", "node2"];

fn block(heading: &str, number: usize) -> String {
    commands(section(PAGE, heading), number)
}

/// Runs commands on node1 that may take minutes, and returns all their output.
#[track_caller]
fn must(cluster: &Cluster, script: &str) -> String {
    let (is_done, said) = run(cluster, &format!("set -e; cd /run\n{script}"));
    assert!(is_done, "{script}\n{said}");
    said
}

/// Runs commands on the client, which reaches the cluster without a proxy.
fn ask(cluster: &Cluster, script: &str) -> anyhow::Result<String> {
    let settings = "export no_proxy='*' PGPASSWORD=change-me PGCONNECT_TIMEOUT=5";
    cluster.sh(CLIENT, &format!("set -e; {settings}\n{script}"))
}

fn create_cluster(cluster: &Cluster) {
    let mut devices = block("2. Create the cluster", 0);
    for (node, address) in SERVERS.into_iter().zip(["10.0.1.1", "10.0.1.2"]) {
        let bmc = cluster.bmc_address(node).unwrap();
        devices = devices.replace(&format!("ip={address} "), &format!("ip={bmc} "));
    }
    must(cluster, &devices.replace("username=fence", &format!("username={BMC_USER}")));

    let setup = block("2. Create the cluster", 1);
    let said = must(cluster, &format!("{} --no-watchdog </dev/null", setup.trim_end()));
    assert!(said.contains("Cluster first is ready"), "{said}");
}

fn create_web_service(cluster: &Cluster) {
    // The hosts have the machine's programs, but none of its units.
    let unit = std::fs::read_to_string("/lib/systemd/system/nginx.service").unwrap();
    let install = format!(
        "cat >/etc/systemd/system/nginx.service <<'END'\n{unit}END\nsystemctl daemon-reload"
    );
    for node in SERVERS {
        cluster.follow(node, &install);
        cluster.follow(node, &without_packages(&block("3. A web service", 0)));
    }

    must(cluster, &block("3. A web service", 1));
    let home = ask(cluster, &block("3. A web service", 2)).unwrap();
    assert!(SERVERS.contains(&home.trim()), "{home}");
}

fn create_database(cluster: &Cluster) {
    // The machine has Debian 12's PostgreSQL.
    let prepare = without_packages(&block("4. A database", 0)).replace(" 17 ", " 15 ");
    for node in SERVERS {
        cluster.follow(node, &prepare);
    }

    let said = must(cluster, &block("4. A database", 1));
    assert!(said.contains("pg is ready at 10.77.0.100, port 5432"), "{said}");
    must(cluster, &block("4. A database", 2));
    ask(cluster, &block("4. A database", 3)).unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn a_pair_keeps_its_web_service_and_its_database() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = hosts("tutorial", &directory);
    create_cluster(&cluster);
    create_web_service(&cluster);
    create_database(&cluster);

    let status = must(&cluster, &block("5. Look at the cluster", 0));
    for text in ["has quorum", "(witness)", "www-server", "Promoted on node1"] {
        assert!(status.contains(text), "no '{text}' in:\n{status}");
    }
    let database_status = block("5. Look at the cluster", 1);
    cluster.wait("the standby could take over", || {
        must(&cluster, &database_status).contains("node2 would take over")
    });

    // The check warns of the missing watchdogs.
    let (_, forecast) = run(&cluster, &block("6. Ask what would fail", 0));
    assert!(forecast.contains("a node is switched off"), "{forecast}");

    // The package of a host does not survive its loss of power, so node1 does not rejoin.
    cluster.must("node1", "property set stonith-action=off");
    cluster.power_off("node1").unwrap();

    let page = block("3. A web service", 2).replace("curl ", "curl --max-time 2 ");
    let query = block("7. Pull the power cord", 0);
    cluster.wait("node2 serves the page", || {
        ask(&cluster, &page).is_ok_and(|home| home.trim() == "node2")
    });
    cluster.wait("node2 has the row", || {
        ask(&cluster, &query).is_ok_and(|rows| rows.contains("before the failure"))
    });

    let incident = cluster.follow("node2", &block("7. Pull the power cord", 1));
    assert!(incident.contains("pg promoted on node2"), "{incident}");
}
