//! Each service is created with an address and no option. With its client running, it is moved, is killed, loses its host,
//! and is deleted. Nothing but the lost host is fenced.

use tests_lab::CLIENT;

use super::rows::{self, Service};
use super::{ADDRESS, RECOVERY_TIME, Site, USER, lab};

#[test]
#[ignore = "needs root and packages"]
fn nginx() {
    live_through(&rows::NGINX);
}

#[test]
#[ignore = "needs root and packages"]
fn apache() {
    live_through(&rows::APACHE);
}

#[test]
#[ignore = "needs root and packages"]
fn haproxy() {
    live_through(&rows::HAPROXY);
}

#[test]
#[ignore = "needs root and packages"]
fn squid() {
    live_through(&rows::SQUID);
}

#[test]
#[ignore = "needs root and packages"]
fn postfix() {
    live_through(&rows::POSTFIX);
}

#[test]
#[ignore = "needs root and packages"]
fn bind() {
    live_through(&rows::BIND);
}

#[test]
#[ignore = "needs root and packages"]
fn dnsmasq() {
    live_through(&rows::DNSMASQ);
}

#[test]
#[ignore = "needs root and packages"]
fn redis() {
    live_through(&rows::REDIS);
}

#[test]
#[ignore = "needs root and packages"]
fn mariadb() {
    live_through(&rows::MARIADB);
}

#[test]
#[ignore = "needs root and packages"]
fn samba() {
    live_through(&rows::SAMBA);
}

#[test]
#[ignore = "needs root and packages"]
fn mosquitto() {
    live_through(&rows::MOSQUITTO);
}

#[test]
#[ignore = "needs root and packages"]
fn zabbix() {
    live_through(&rows::ZABBIX);
}

fn live_through(service: &Service) {
    let (site, first) = &create(service.name, service);

    let second = move_away(site, first);
    let third = kill(site, service.name, &second);
    lose_host(site, &third);
    delete(site, service, &third);
}

/// Returns the node that serves.
pub(super) fn create(name: &str, service: &Service) -> (Site, String) {
    let site = Site::start(lab(name), service.unit, service.configuration);
    start_clients(&site, service);

    let Service { name, unit, .. } = service;
    site.must(
        "node1",
        &format!("resource create address ocf:systole:vip ip={ADDRESS} --group service"),
    );
    site.must("node1", &format!("resource create {name} systemd:{unit} --group service"));
    let node = site.wait_served(None, |_| true);
    (site, node)
}

fn start_clients(site: &Site, service: &Service) {
    let pages = site.directory(CLIENT).unwrap().join("pages");
    std::fs::create_dir(&pages).unwrap();
    let web_server = ["python3", "-m", "http.server", "80", "--directory", pages.to_str().unwrap()];
    site.spawn(CLIENT, &web_server).unwrap();

    let backend = site.exec(USER, &["sh", "-ec", service.backend], RECOVERY_TIME).unwrap();
    assert!(backend.success(), "{backend:?}");

    site.keep_requesting(service.request);
    if !service.session.is_empty() {
        let script = format!("while :; do {} >/run/session 2>&1; sleep 1; done", service.session);
        site.spawn(USER, &["sh", "-c", &script]).unwrap();
    }
}

/// Returns the node that has the service afterwards.
fn move_away(site: &Site, node: &str) -> String {
    site.must(node, &format!("node standby {node}"));
    site.wait_served(None, |other| other != node);
    assert_eq!(site.property(node, "MainPID"), "0");
    assert_eq!(site.property(node, "Result"), "success", "it was given the time to stop");

    site.must(node, &format!("node unstandby {node}"));
    site.settle();
    site.assert_no_failures(node);
    site.wait_served(None, |_| true)
}

/// Returns the node that has the service afterwards.
fn kill(site: &Site, name: &str, node: &str) -> String {
    let killed = site.property(node, "InvocationID");
    site.sh(node, &format!("systemctl kill --signal=KILL {}", site.unit)).unwrap();
    site.wait_served(None, |other| site.property(other, "InvocationID") != killed);

    // So the cluster has restarted it, and not systemd.
    site.settle();
    let failures = site.failures(node);
    let is_noticed = matches!(&failures[..], [one] if one.starts_with(&format!("{name}_monitor")));
    assert!(is_noticed, "{}", site.must(node, "status"));
    site.wait_served(None, |_| true)
}

fn lose_host(site: &Site, node: &str) {
    site.power_off(node).unwrap();
    let survivor = site.wait_served(Some(node), |other| other != node);
    assert!(site.fencing_of(&survivor, node).iter().any(|entry| entry.state == "done"));

    // The fence switches the host on again.
    site.wait_formed();
    site.settle();
    site.wait_served(Some(node), |_| true);
}

fn delete(site: &Site, service: &Service, lost: &str) {
    let boots = site.power_log().events().len();
    site.must("node1", "resource delete service");

    for node in site.nodes() {
        site.wait_for(RECOVERY_TIME, "nothing is left", || {
            site.assert_no_fence_but(Some(lost));
            site.property(node, "ActiveState") == "inactive" && !site.has_address(node)
        });
    }
    site.settle();
    site.assert_no_failures("node1");
    assert_eq!(site.power_log().events().len(), boots, "no host was switched off");
    assert!(
        site.exec(USER, &["timeout", "2", "sh", "-c", service.request], RECOVERY_TIME)
            .is_ok_and(|answer| !answer.success())
    );
}
