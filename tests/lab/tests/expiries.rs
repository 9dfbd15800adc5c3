//! Health announces the end of certificates and tokens, until they are renewed.

use std::time::{SystemTime, UNIX_EPOCH};

use common_tls::certificate::{make, pem};
use nix::sys::signal::Signal;
use tests_lab::{Cluster, Database};

use crate::links::wait_problems;

const DAY: i64 = 86_400;

/// Writes `FILE.crt`, which ends in so many days, and `FILE.key` on the first node. Returns its end.
fn issue(cluster: &Cluster, file: &str, owner: &str, days: i64) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
    let ends = now + days * DAY;
    let made = make(&["node1".to_owned()], ends - 3650 * DAY).unwrap();

    for (suffix, text) in
        [("key", pem("PRIVATE KEY", &made.key)), ("crt", pem("CERTIFICATE", &made.certificate))]
    {
        let script =
            format!("echo '{text}' | install -m 600 -o {owner} /dev/stdin {file}.{suffix}");
        cluster.sh("node1", &script).unwrap();
    }
    ends
}

#[test]
#[ignore = "needs root and packages"]
fn those_of_the_daemon_and_the_web_server_are_announced() {
    let lab = Cluster::lab("expiries", 2)
        .env("PCMK_ca_file", "/run/remote.crt")
        .env("PCMK_cert_file", "/run/remote.crt")
        .env("PCMK_key_file", "/run/remote.key");
    let cluster = Cluster::with_web_on(lab, "--listen 10.77.0.1:7630");
    let scrape = |token: &str| {
        let ask =
            format!("curl -skf -H 'Authorization: Bearer {token}' https://10.77.0.1:7630/metrics");
        cluster.sh("node1", &ask)
    };
    let create = || cluster.must("node1", "web token create --read-only --state-dir /run/web");
    let token = create();
    cluster.wait("the server answers", || scrape(token.trim()).is_ok());

    let ends = issue(&cluster, "/run/web/own", "hacluster", 2);
    issue(&cluster, "/run/remote", "root", -1);
    wait_problems(&cluster, "node2", "expires-soon", &["/run/web/own.crt"]);
    wait_problems(&cluster, "node2", "expired", &["/run/remote.crt"]);
    let date = format!("name=\"/run/web/own.crt\",node=\"node1\",resource=\"\"}} {ends}");
    cluster.wait("a metric has the date", || scrape(token.trim()).unwrap().contains(&date));

    issue(&cluster, "/run/web/own", "hacluster", 31);
    issue(&cluster, "/run/remote", "root", 31);
    wait_problems(&cluster, "node2", "expires-soon", &[]);
    wait_problems(&cluster, "node2", "expired", &[]);

    // The token becomes critical when its client is refused.
    let id = token.split('_').nth(1).unwrap();
    cluster
        .sh("node1", r#"sed -i 's/"expires_s": [0-9]*/"expires_s": 1/' /run/web/tokens.json"#)
        .unwrap();
    scrape(token.trim()).unwrap_err();
    wait_problems(&cluster, "node2", "expired", &[&format!("systole web token revoke {id}")]);
    let replacement = create();
    assert!(scrape(replacement.trim()).unwrap().contains(&format!("name=\"{id}\"")));
    cluster.must("node1", &format!("web token revoke {id} --state-dir /run/web"));
    wait_problems(&cluster, "node2", "expired", &[]);

    // The dates end with their server, even if that cannot say so.
    issue(&cluster, "/run/web/own", "hacluster", -1);
    wait_problems(&cluster, "node2", "expired", &["/run/web/own.crt"]);
    assert!(cluster.signal("node1", "systole-web", Signal::SIGKILL).unwrap() > 0);
    wait_problems(&cluster, "node2", "expired", &[]);
}

#[test]
#[ignore = "needs root and packages"]
fn that_of_a_database_is_announced_until_the_server_has_the_new_one() {
    const FILE: &str = "/var/lib/postgresql/site";
    let db = Database::start(Database::lab("db-expiry", 1), "").unwrap();
    db.until("it serves", || db.sql("node1", "select 1").is_ok());

    issue(&db, FILE, "postgres", 2);
    db.must("node1", &format!("database set pg ssl_cert_file={FILE}.crt ssl_key_file={FILE}.key"));
    wait_problems(&db, "node1", "expires-soon", &["systole database reload pg"]);

    issue(&db, FILE, "postgres", -1);
    db.must("node1", "database reload pg");
    wait_problems(&db, "node1", "expired", &["site.crt"]);

    issue(&db, FILE, "postgres", 365);
    db.must("node1", "database reload pg");
    wait_problems(&db, "node1", "expired", &[]);
    wait_problems(&db, "node1", "expires-soon", &[]);
}
