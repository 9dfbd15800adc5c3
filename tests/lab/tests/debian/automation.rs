//! Programs that still know the cluster as Pacemaker and Corosync: Puppet, Ansible, apt and sos.

use tests_lab::corosync_conf;

use super::hosts::Hosts;

const PUPPET_SERVICES: &str =
    "service { ['corosync', 'pacemaker']: ensure => running, enable => true }";
const PUPPET_PACKAGES: &str = "package { ['corosync', 'pacemaker']: ensure => installed }";
const ANSIBLE: &str = "LC_ALL=C.UTF-8 ansible localhost --connection local --module-name";

/// A one-node cluster whose daemon is neither started nor enabled. The replaced packages are in apt's cache,
/// but not those that they recommend.
fn configured(name: &str) -> Hosts {
    let hosts = Hosts::boot(name, 1);
    hosts.write("corosync.conf", &corosync_conf(hosts.nodes(), "    token: 10000\n"));
    hosts.run(
        "node1",
        "echo 'APT::Install-Recommends false;' >/etc/apt/apt.conf.d/99lab
         DEBIAN_FRONTEND=noninteractive apt-get install -qy ./systole_*.deb
         cp corosync.conf /etc/corosync
         rm -f /etc/corosync/authkey
         corosync-keygen",
    );
    hosts
}

#[test]
#[ignore = "needs root and packages"]
fn puppet_and_ansible_leave_a_running_cluster_running_and_enabled() {
    let hosts = configured("automation");
    let run = |script: &str| hosts.run("node1", script);
    let state = || run("systemctl show --property=ActiveState,UnitFileState,MainPID systole");
    // The status is 2 after changes, and 4 after failures.
    let puppet = |status, code: &str| {
        hosts.exits(
            status,
            "node1",
            &format!("LC_ALL=C.UTF-8 puppet apply --detailed-exitcodes --execute \"{code}\""),
        )
    };

    puppet(2, PUPPET_SERVICES);
    hosts.wait_formed();
    let running = state();
    assert!(running.contains("=active\n") && running.contains("=enabled\n"), "{running}");
    puppet(0, PUPPET_SERVICES);

    let said = puppet(4, PUPPET_PACKAGES);
    assert!(said.contains("replace pacemaker") && said.contains("Refusing to install"), "{said}");
    assert_eq!(state(), running);

    run("systemctl disable systole");
    let service = format!("{ANSIBLE} service --args 'name=pacemaker state=started enabled=true'");
    assert!(run(&service).contains("\"changed\": true"));
    assert!(run(&service).contains("\"changed\": false"));
    assert_eq!(state(), running);

    let said = run(&format!("{ANSIBLE} package --args name=pacemaker,corosync || true"));
    assert!(said.contains("Refusing to install") || said.contains("\"changed\": false"), "{said}");
    assert_eq!(state(), running);

    // On a stopped node, the request is deliberate.
    run("systemctl stop systole; DEBIAN_FRONTEND=noninteractive apt-get install -qy \
         -o DPkg::Options::=--force-confold pacemaker corosync");
    run("test ! -e /usr/sbin/systole && grep -q pacemakerd /lib/systemd/system/pacemaker.service");
}

#[test]
#[ignore = "needs root and packages"]
fn sos_collects_the_cib_and_the_log_without_passwords() {
    let hosts = configured("sos");
    let run = |script: &str| hosts.run("node1", script);
    run("systemctl start systole");
    hosts.wait_formed();
    run("crm_attribute --type rsc_defaults --name password --update sesame-4711");

    assert!(run("sos report --list-plugins | sed '/currently disabled/q'").contains(" systole "));
    run(
        "mkdir /var/tmp/sos; sos report --batch --build --only-plugins systole --tmp-dir /var/tmp/sos",
    );

    run("test -s /var/tmp/sos/sosreport-*/var/log/pacemaker/pacemaker.log");
    let cib = run("find /var/tmp/sos -name cib.xml -exec cat {} +");
    assert!(cib.contains("name=\"password\""), "{cib}");
    hosts.exits(1, "node1", "grep --recursive sesame-4711 /var/tmp/sos");
}
