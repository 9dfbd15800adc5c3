//! Each service passes the drill again and again, and fails it with a defect on the standby.

use std::time::Duration;

use super::Site;
use super::rows::{self, Service};
use super::table::create;

const ROUNDS: usize = 5;
/// A move may wait for a slow stop, and then for a start that never answers.
const DRILL_TIME: Duration = Duration::from_secs(600);

#[test]
#[ignore = "needs root and packages"]
fn nginx() {
    pass_and_fail(&rows::NGINX);
}

#[test]
#[ignore = "needs root and packages"]
fn apache() {
    pass_and_fail(&rows::APACHE);
}

#[test]
#[ignore = "needs root and packages"]
fn haproxy() {
    pass_and_fail(&rows::HAPROXY);
}

#[test]
#[ignore = "needs root and packages"]
fn squid() {
    pass_and_fail(&rows::SQUID);
}

#[test]
#[ignore = "needs root and packages"]
fn postfix() {
    pass_and_fail(&rows::POSTFIX);
}

#[test]
#[ignore = "needs root and packages"]
fn bind() {
    pass_and_fail(&rows::BIND);
}

#[test]
#[ignore = "needs root and packages"]
fn dnsmasq() {
    pass_and_fail(&rows::DNSMASQ);
}

#[test]
#[ignore = "needs root and packages"]
fn redis() {
    pass_and_fail(&rows::REDIS);
}

#[test]
#[ignore = "needs root and packages"]
fn mariadb() {
    pass_and_fail(&rows::MARIADB);
}

#[test]
#[ignore = "needs root and packages"]
fn samba() {
    pass_and_fail(&rows::SAMBA);
}

#[test]
#[ignore = "needs root and packages"]
fn mosquitto() {
    pass_and_fail(&rows::MOSQUITTO);
}

#[test]
#[ignore = "needs root and packages"]
fn zabbix() {
    pass_and_fail(&rows::ZABBIX);
}

/// Whether it has passed, and what it has printed.
fn drill(site: &Site) -> (bool, String) {
    site.wait_told("node1", "health", "Healthy");
    let output = site.exec("node1", &["systole", "drill", "--yes"], DRILL_TIME).unwrap();
    println!("{}{}", output.stdout, output.stderr);
    (output.success(), output.stdout)
}

/// The data of a service, and the checksums of its configuration.
fn stored(site: &Site, node: &str, service: &Service) -> String {
    let (_, paths) = service.settings.split_once("files=").unwrap();
    let files = format!("find {} -type f -exec md5sum {{}} + | sort", paths.replace(',', " "));
    site.sh(node, &format!("{}\n{files}", service.data)).unwrap()
}

fn pass_and_fail(service: &Service) {
    let (site, home) = &create(&format!("d-{}", service.name), service);
    let before = stored(site, home, service);
    for _ in 0..ROUNDS {
        assert!(drill(site).0);
    }
    assert_eq!(stored(site, home, service), before);
    site.assert_no_failures(home);

    site.sh(site.another(&[home]), service.defect).unwrap();
    let (has_passed, said) = drill(site);
    assert!(!has_passed && said.contains("FAILED: service runs on"));
    assert!(said.contains(&format!("service is back on {home}")));
    site.wait_served(None, |node| node == home);
}
