//! `systole health`, alert rules and load balancer checks, with real faults. Needs postgresql-15.

use std::collections::BTreeSet;

use serde_json::Value;
use tests_lab::{CLIENT, Cluster, Database, Prometheus, TIME_LIMIT};

/// A database whose primary is on `node2`. The web server is on `node1`.
fn start(name: &str) -> Cluster {
    let cluster =
        Cluster::with_web_on(Database::lab(name, 3), "--listen 10.77.0.1:7630 --open-metrics");
    cluster.make_fence_devices();
    let address = Database::ADDRESS;
    cluster.must("node1", &format!("database create pg postgresql --address {address} --wait=100"));
    cluster.must("node1", "database switchover pg --to node2");
    wait_health(&cluster, 0, &[]);

    let certificate = cluster.sh("node1", "cat /run/web/own.crt").expect("the server has started");
    cluster.sh(CLIENT, &format!("echo '{certificate}' >/run/own.crt")).expect("the host is on");
    cluster
}

/// Waits until `systole health` has this exit status, and exactly these codes.
#[track_caller]
fn wait_health(cluster: &Cluster, exit_status: i32, codes: &[&str]) {
    let mut health = Value::Null;
    let matches = Database::holds_soon(|| {
        let output = cluster.exec("node1", &["systole", "health", "--json"], TIME_LIMIT).unwrap();
        health = serde_json::from_str(&output.stdout).unwrap();
        let problems = health["problems"].as_array().unwrap().iter();
        let found: BTreeSet<&str> = problems.map(|one| one["code"].as_str().unwrap()).collect();
        output.code() == Some(exit_status) && found == codes.iter().copied().collect()
    });
    assert!(matches, "expected {exit_status} with {codes:?}: {health:#}");
}

/// Waits for the status of a load balancer's check, with each method.
#[track_caller]
fn wait_check(cluster: &Cluster, path: &str, status: &str) {
    for method in ["--get", "--head", "--request OPTIONS"] {
        let ask = format!(
            "curl --silent --cacert /run/own.crt {method} --output /dev/null --write-out '%{{http_code}}' \
             'https://10.77.0.1:7630{path}'"
        );
        cluster.wait(&format!("{method} {path} is {status}"), || {
            cluster.sh(CLIENT, &ask).is_ok_and(|found| found == status)
        });
    }
}

#[track_caller]
fn sql(cluster: &Cluster, node: &str, statement: &str) -> String {
    cluster.sh(node, &format!("cd /; runuser -u postgres -- psql -Atqc \"{statement}\"")).unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn prometheus_fires_for_a_stopped_service_a_lagging_standby_and_a_failing_archiver() {
    let cluster = start("alerting");
    let on_all = |script: &str| {
        for node in cluster.nodes() {
            cluster.sh(node, script).unwrap();
        }
    };
    on_all("mkdir /run/site");
    let archive = "systole database set pg archive_mode=on 'archive_command=test ! -e /run/full'";
    cluster.sh("node1", archive).unwrap();
    cluster.must("node1", "database switchover pg --to node2");
    cluster.must("node1", "resource create site ocf:systole:stateful state=/run/site/state");
    cluster.must("node1", "resource create batch ocf:systole:dummy");
    cluster.must("node1", "resource disable batch");
    wait_health(&cluster, 0, &[]);
    wait_check(&cluster, "/replica?resource=pg&lag=1MB", "200");
    let prometheus =
        Prometheus::start(&cluster, "scheme: https, tls_config: {ca_file: /run/own.crt}");

    // The standby flushes all WAL, but does not apply it.
    sql(&cluster, "node1", "select pg_wal_replay_pause()");
    sql(
        &cluster,
        "node2",
        "create table filler as select repeat('x', 1000) from generate_series(1, 20000)",
    );
    wait_health(&cluster, 1, &["standby-lagging"]);
    wait_check(&cluster, "/replica?resource=pg&lag=16MB", "503");
    wait_check(&cluster, "/replica?resource=pg", "200");
    let status = cluster.json("node1", "database status pg").unwrap();
    assert!(status["instances"][0]["lag_bytes"].as_u64() > Some(16 << 20), "{status}");
    assert!(preview_switchover(&cluster).contains("node3 would be promoted"));

    on_all("touch /run/full; rm -r /run/site; ln -s /run/gone/site /run/site");
    sql(&cluster, "node2", "drop table filler; select pg_switch_wal()");
    wait_health(&cluster, 2, &["service-down", "archive-failing", "standby-lagging"]);

    let expected = [
        "ClusterServiceDown site",
        "ClusterStandbyLagging pg node1",
        "ClusterArchiveFailing pg node2",
    ];
    let expected = BTreeSet::from(expected.map(str::to_owned));
    let fires = Database::holds_soon(|| prometheus.firing().is_superset(&expected));
    let alerts = prometheus.ask("alerts");
    assert!(fires && !alerts.to_string().contains("batch"), "{alerts:#}");
    assert!(cluster.must("node3", "status").contains("! site is not running"));
    println!("{}", cluster.sh("node1", "systole health; systole status").unwrap());

    on_all("rm /run/full /run/site; mkdir /run/site");
    cluster.must("node1", "resource cleanup site");
    sql(&cluster, "node1", "select pg_wal_replay_resume()");
    sql(&cluster, "node2", "create table more (); select pg_switch_wal()");
    wait_health(&cluster, 0, &[]);
    cluster.wait("the alerts are resolved", || prometheus.firing().is_empty());
}

fn preview_switchover(cluster: &Cluster) -> String {
    cluster.sh("node1", "systole database switchover pg --dry-run 2>&1 || true").unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn a_primary_that_refuses_connections_fails_its_check() {
    const PRIMARY: &str = "/primary?resource=pg";
    let cluster = start("refusing");
    wait_check(&cluster, PRIMARY, "503");
    wait_check(&cluster, "/replica?resource=pg&lag=soon", "400");
    cluster.must("node1", "database set pg superuser_reserved_connections=95");
    cluster.must("node1", "database switchover pg --to node1");
    wait_check(&cluster, PRIMARY, "200");

    // If a standby accepted connections, it would take over within seconds.
    for node in ["node3", "node2", "node1"] {
        sql(&cluster, node, "alter system set session_preload_libraries = 'auto_explian'");
        // The agent may have reloaded the configuration already, and then no session can be opened.
        let reload = format!("kill -HUP $(head -1 {}/data/postmaster.pid)", Database::HOME);
        cluster.sh(node, &reload).unwrap();
    }
    wait_health(&cluster, 2, &["primary-refuses-connections", "agent-problem"]);
    wait_check(&cluster, PRIMARY, "503");
    assert!(cluster.must("node2", "status").contains("auto_explian"));

    let repair = "sed -i /auto_explian/d postgresql.auto.conf; kill -HUP $(head -1 postmaster.pid)";
    for node in cluster.nodes() {
        cluster.sh(node, &format!("cd {}/data; {repair}", Database::HOME)).unwrap();
    }
    wait_check(&cluster, PRIMARY, "200");

    // With the agent's own session, these take the five slots that are not reserved.
    for _ in 0..4 {
        let occupy = "cd /; exec runuser -u postgres -- psql -c 'select pg_sleep(600)'";
        cluster.spawn("node1", &["sh", "-c", occupy]).unwrap();
    }
    wait_check(&cluster, PRIMARY, "503");
    sql(
        &cluster,
        "node1",
        "select pg_terminate_backend(pid) from pg_stat_activity where wait_event = 'PgSleep'",
    );
    wait_health(&cluster, 0, &[]);

    cluster.must("node1", "resource disable pg-clone --wait=60");
    wait_check(&cluster, PRIMARY, "503");
    wait_health(&cluster, 0, &[]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_barred_standby_is_neither_promised_nor_chosen() {
    let cluster = start("barred");
    let wait_outlook = |text: &str| cluster.wait_says("node1", "database status pg", text);

    cluster.must("node1", "property set maintenance-mode=true");
    wait_outlook("no node would take over: the cluster is in maintenance");
    wait_health(&cluster, 3, &["maintenance-mode"]);
    cluster.must("node1", "property set maintenance-mode=false");

    cluster.must("node1", "resource ban pg-clone node1 --promoted");
    wait_outlook("now, node3 would take over");
    assert!(preview_switchover(&cluster).contains("node3 would be promoted"));
    assert!(cluster.must_fail("node1", "database switchover pg --to node1").contains("bars node1"));
    cluster.must("node1", "database set pg max_connections=120");
    wait_outlook("If node3 failed now, node2 would take over");

    // Without a successor, the primary restarts in place.
    cluster.must("node1", "resource ban pg-clone node2 --promoted");
    wait_health(&cluster, 1, &["no-successor"]);
    assert!(preview_switchover(&cluster).contains("no streaming standby of pg can be promoted"));
    cluster.must("node1", "database set pg max_connections=130");
    assert_eq!(sql(&cluster, "node3", "show max_connections").trim(), "130");
    wait_outlook("If node3 failed now, no node");
}
