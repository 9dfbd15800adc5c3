//! Each service meets the habits and mishaps of daily work, first without a setting, and then with `check` and `files`.

use std::time::Duration;

use super::rows::{self, Service};
use super::table::create;
use super::{RECOVERY_TIME, Site, USER};

#[test]
#[ignore = "needs root and packages"]
fn nginx() {
    go_through_routine(&rows::NGINX);
}

#[test]
#[ignore = "needs root and packages"]
fn apache() {
    go_through_routine(&rows::APACHE);
}

#[test]
#[ignore = "needs root and packages"]
fn haproxy() {
    go_through_routine(&rows::HAPROXY);
}

#[test]
#[ignore = "needs root and packages"]
fn squid() {
    go_through_routine(&rows::SQUID);
}

#[test]
#[ignore = "needs root and packages"]
fn postfix() {
    go_through_routine(&rows::POSTFIX);
}

#[test]
#[ignore = "needs root and packages"]
fn bind() {
    go_through_routine(&rows::BIND);
}

#[test]
#[ignore = "needs root and packages"]
fn dnsmasq() {
    go_through_routine(&rows::DNSMASQ);
}

#[test]
#[ignore = "needs root and packages"]
fn redis() {
    go_through_routine(&rows::REDIS);
}

#[test]
#[ignore = "needs root and packages"]
fn mariadb() {
    go_through_routine(&rows::MARIADB);
}

#[test]
#[ignore = "needs root and packages"]
fn samba() {
    go_through_routine(&rows::SAMBA);
}

#[test]
#[ignore = "needs root and packages"]
fn mosquitto() {
    go_through_routine(&rows::MOSQUITTO);
}

#[test]
#[ignore = "needs root and packages"]
fn zabbix() {
    go_through_routine(&rows::ZABBIX);
}

fn go_through_routine(service: &Service) {
    let (site, active) = &create(&format!("r-{}", service.name), service);
    let passive = site.another(&[active]);
    wait_quiet(site, service);

    freeze(site, service, active);
    site.sh(passive, &format!("systemctl restart {}", service.unit)).unwrap();
    assert_eq!(site.property(passive, "ActiveState"), "inactive");

    edit_without_setting(site, service, active);
    reinstall(site, service, [passive, active]);
    fail_over_with_an_edit(site, service);
}

/// Waits until the service is shown as checked, and neither `health` nor `check` has a problem with it.
#[track_caller]
fn wait_quiet(site: &Site, service: &Service) {
    let is_quiet = || {
        let status = site.says("node1", "status");
        let problems =
            ["health", "check"].map(|verb| site.says("node1", &format!("{verb} --json")));
        (status.contains(", answers") || status.contains(", accepts connections"))
            && !status.contains("only with errors")
            && !problems
                .concat()
                .replace(' ', "")
                .contains(&format!("\"resource\":\"{}\"", service.name))
    };
    site.wait_explained("nothing is reported", is_quiet);
}

fn freeze(site: &Site, service: &Service, active: &str) {
    let signal =
        |name| site.sh(active, &format!("systemctl kill --signal={name} {}", service.unit));

    signal("STOP").unwrap();
    site.wait_told(
        active,
        "health",
        &format!("{} runs on {active}, but does not answer", service.name),
    );
    signal("CONT").unwrap();
    wait_quiet(site, service);
    site.assert_no_failures(active);
}

fn append(site: &Site, node: &str, (path, lines): (&str, &str)) {
    let script = ["sh", "-c", "echo \"$1\" >>\"$0\"", path, lines];
    assert!(site.exec(node, &script, RECOVERY_TIME).unwrap().success());
}

fn edit_without_setting(site: &Site, service: &Service, active: &str) {
    let (path, _) = service.edit;
    site.sh(active, &format!("[ ! -e {path} ] || cp -p {path} /run/former")).unwrap();

    append(site, active, service.edit);
    site.wait_told(active, "check", &format!("{path} has changed on {active}"));

    site.sh(active, &format!("cp -p /run/former {path} || rm {path}")).unwrap();
    site.says(active, "check --recheck");
    wait_quiet(site, service);
}

fn reinstall(site: &Site, service: &Service, [passive, active]: [&str; 2]) {
    let package = service.package;
    let script = format!(
        "DEBIAN_FRONTEND=noninteractive apt-get install -y --reinstall /var/cache/apt/archives/{package}_*.deb"
    );
    let run_on = |node| {
        let output = site.exec(node, &["sh", "-c", &script], RECOVERY_TIME).unwrap();
        assert!(output.success(), "{output:?}");
    };

    run_on(passive);
    assert_eq!(site.property(passive, "ActiveState"), "inactive");
    site.assert_no_failures(active);

    // A package that stops its service for the time of the upgrade causes a failure, which is true.
    run_on(active);
    site.wait_served(None, |_| true);
    site.settle();
    site.must(active, "resource cleanup");
    if site.says(active, "check --recheck").contains("still runs its former program") {
        site.must(active, &format!("resource restart {}", service.name));
    }
    wait_quiet(site, service);
}

fn fail_over_with_an_edit(site: &Site, service: &Service) {
    let is_edited = || {
        let request = ["timeout", "5", "sh", "-c", service.edited_request];
        site.exec(USER, &request, RECOVERY_TIME).unwrap().success()
    };
    let active = &site.wait_served(None, |_| true);
    assert!(!is_edited());

    site.must(active, &format!("resource meta {} {}", service.name, service.settings));
    site.stays(Duration::from_secs(3), "it keeps running", || site.is_running_on(active));
    wait_quiet(site, service);

    append(site, active, service.edit);
    let report = site.must(active, &format!("resource reload {}", service.name));
    assert!(report.contains(service.edit.0) && report.contains("Copied to"), "{report}");
    wait_quiet(site, service);
    site.assert_no_failures(active);

    site.power_off(active).unwrap();
    site.wait_served(Some(active), |other| other != active);
    site.wait("the client gets the edited service", is_edited);
}
