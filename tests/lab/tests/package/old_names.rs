//! The units `pacemaker` and `corosync` on a host with the package.

use std::time::Duration;

use tests_lab::{Cluster, Lab};

use super::{boot, daemon, debs, install};

const NAMES: [&str; 3] = ["systole", "pacemaker", "corosync"];

/// A host with the files of a one-node cluster. Nothing is started or enabled.
fn configured(name: &str) -> Cluster {
    let cluster = boot(Lab::builder(name, 1).packages().build().unwrap());
    install(&cluster, "node1");
    let conf = "totem {\n version: 2\n cluster_name: lab\n token: 10000\n}\n\
        nodelist {\n node {\n  name: node1\n  nodeid: 1\n  ring0_addr: 10.77.0.1\n }\n}\n\
        quorum {\n provider: corosync_votequorum\n}\n";
    run(&cluster, &format!("printf '{conf}' >/etc/corosync/corosync.conf"));
    run(&cluster, "rm -f /etc/corosync/authkey; systole keygen --out /etc/corosync/authkey");
    cluster
}

#[track_caller]
fn run(cluster: &Cluster, script: &str) -> String {
    cluster.sh("node1", script).unwrap()
}

/// Whether `systemctl` gives this answer for all names.
fn all_are(cluster: &Cluster, question: &str, answer: &str) -> bool {
    let said = run(cluster, &format!("systemctl {question} {}; true", NAMES.join(" ")));
    said == format!("{answer}\n").repeat(NAMES.len())
}

fn wait_all_are(cluster: &Cluster, state: &str) {
    cluster.wait(&format!("all units are {state}"), || {
        all_are(cluster, "is-active", state)
            && run(cluster, "systemctl list-jobs --no-legend").is_empty()
    });
}

#[test]
#[ignore = "needs root and packages"]
fn each_name_controls_the_daemon_and_tells_its_state() {
    let cluster = configured("old-names");
    let state = || run(&cluster, "systemctl is-active systole; true");
    assert!(all_are(&cluster, "is-enabled", "disabled"));

    for name in NAMES {
        run(&cluster, &format!("systemctl enable {name}"));
        assert!(all_are(&cluster, "is-enabled", "enabled"), "{name}");
        run(&cluster, &format!("systemctl disable {name}"));
        assert!(all_are(&cluster, "is-enabled", "disabled"), "{name}");

        // Each command returns only when the daemon has followed.
        run(&cluster, &format!("systemctl reset-failed; systemctl start {name}"));
        assert_eq!(state(), "active\n", "{name}");
        wait_all_are(&cluster, "active");

        let before = daemon(&cluster, "node1");
        run(&cluster, &format!("systemctl restart {name}"));
        assert_eq!(state(), "active\n", "{name}");
        let restarted = daemon(&cluster, "node1");
        assert_ne!(restarted, before, "{name}");
        wait_all_are(&cluster, "active");
        assert_eq!(daemon(&cluster, "node1"), restarted, "{name} restarts it only once");

        run(&cluster, &format!("systemctl stop {name}"));
        assert_eq!(state(), "inactive\n", "{name}");
        wait_all_are(&cluster, "inactive");
    }

    // The old names neither prevent the restart after a crash, nor outlast a daemon that leaves by itself.
    run(&cluster, "systemctl reset-failed; systemctl start pacemaker");
    wait_all_are(&cluster, "active");
    let crashed = daemon(&cluster, "node1");
    run(&cluster, &format!("kill -KILL {crashed}"));
    cluster
        .wait("a new daemon runs", || ![&*crashed, "0\n"].contains(&&*daemon(&cluster, "node1")));
    wait_all_are(&cluster, "active");
    cluster.wait_formed();
    cluster.must("node1", "cluster stop --force");
    wait_all_are(&cluster, "inactive");

    run(&cluster, "echo nonsense >/etc/corosync/corosync.conf; ! systemctl start pacemaker");
    run(&cluster, "systemctl stop systole; systemctl reset-failed");
    run(&cluster, "rm /etc/corosync/corosync.conf; ! systemctl start pacemaker");
}

#[test]
#[ignore = "needs root and packages"]
fn a_masked_old_name_prevents_neither_an_upgrade_nor_a_start() {
    let cluster = configured("masked");
    run(&cluster, "systemctl enable --now pacemaker && systemctl mask pacemaker");
    let before = daemon(&cluster, "node1");
    let remedy = "systemctl unmask pacemaker.service";

    let said = run(&cluster, &format!("dpkg -i {}/systole_1.1-1_*.deb", debs().display()));
    assert!(said.contains(remedy), "{said}");
    assert_eq!(daemon(&cluster, "node1"), before);

    // Whatever has become of the masked unit, it controls the daemon again afterwards.
    run(&cluster, "systemctl stop pacemaker && systemctl unmask pacemaker");
    wait_all_are(&cluster, "active");
    run(&cluster, "systemctl stop pacemaker && ! systemctl is-active systole");

    // Sites mask these names to keep the old stack down.
    run(&cluster, "systemctl mask pacemaker corosync && systemctl start systole");
    cluster.wait_formed();
}

#[test]
#[ignore = "needs root and packages"]
fn health_reports_a_node_that_does_not_start_at_boot_unless_that_is_chosen() {
    let cluster = configured("at-boot");
    let is_reported =
        || run(&cluster, "systole health --json; true").contains("not-started-at-boot");

    for (command, expected) in [
        ("systemctl start pacemaker", true),
        ("systemctl enable pacemaker", false),
        ("systemctl disable corosync", true),
        ("systole cluster disable", false),
    ] {
        run(&cluster, command);
        cluster.wait(command, || is_reported() == expected);
    }

    // Enabling the unit revokes the choice.
    run(&cluster, "systemctl enable systole");
    let is_revoked = "test ! -e /etc/corosync/systole-started-by-hand";
    cluster.wait("the choice is revoked", || cluster.sh("node1", is_revoked).is_ok());
    run(&cluster, "systemctl disable systole");
    cluster.wait("it is reported again", is_reported);

    // The remedy has taken effect when its command returns.
    let said = run(&cluster, "systole cluster enable; systole health --json; true");
    assert!(!said.contains("not-started-at-boot"), "{said}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_unit_that_is_ordered_before_pacemaker_starts_before_the_daemon_and_stops_after_it() {
    let cluster = configured("ordering");
    for (name, after) in [("storage", ""), ("locks", "corosync.service")] {
        let unit = format!(
            "[Unit]\nBefore=pacemaker.service\nAfter={after}\n[Service]\nType=oneshot\nRemainAfterExit=yes\n\
             ExecStart=sh -c 'until test -e /run/go; do sleep 0.1; done'\n\
             ExecStop=sh -c 'systemctl is-active systole >/run/{name}.seen; true'"
        );
        run(&cluster, &format!("cat >/etc/systemd/system/{name}.service <<'END'\n{unit}\nEND"));
    }
    run(&cluster, "systemctl daemon-reload");

    run(&cluster, "systemctl start --no-block storage");
    run(&cluster, "systemctl start --no-block systole locks");
    let is_waiting = "systemctl is-active systole-predecessors | grep -x activating";
    cluster.wait("the daemon waits", || cluster.sh("node1", is_waiting).is_ok());
    cluster
        .stays(Duration::from_secs(2), "it does not start", || daemon(&cluster, "node1") == "0\n");

    // The second unit waits for the daemon under Corosync's name, so the daemon must not wait for it.
    run(&cluster, "touch /run/go");
    wait_all_are(&cluster, "active");

    // A daemon that has crashed waits for nothing.
    cluster.wait_formed();
    let crashed = daemon(&cluster, "node1");
    run(&cluster, &format!("kill -KILL {crashed}"));
    cluster
        .wait("a new daemon runs", || ![&*crashed, "0\n"].contains(&&*daemon(&cluster, "node1")));
    let condition = "systemctl show --value --property=ConditionResult systole-predecessors";
    assert_eq!(run(&cluster, condition), "no\n");
    wait_all_are(&cluster, "active");

    run(&cluster, "systemctl stop systole storage");
    assert_eq!(run(&cluster, "cat /run/storage.seen"), "inactive\n");
}

/// Turns the package into one with the units of release 0.5.0, whose old names were aliases.
const WITH_ALIASES: &str = r#"
    cd /var/tmp && dpkg-deb --raw-extract "$package" old && cd old
    rm -r usr/libexec/systole usr/share/systole/units usr/lib/systemd/system/systole*.service.d
    rm DEBIAN/md5sums DEBIAN/prerm DEBIAN/postrm
    printf '#!/bin/sh\nsystemctl daemon-reload\n' >DEBIAN/postinst
    sed -i 's/^Version:.*/Version: 0.5.0-1/' DEBIAN/control
    for name in corosync pacemaker; do ln -sf systole.service usr/lib/systemd/system/$name.service; done
    ln -sf systole-remote.service usr/lib/systemd/system/pacemaker_remote.service
    dpkg-deb -Znone --build . ../old.deb"#;

#[test]
#[ignore = "needs root and packages"]
fn the_daemon_keeps_running_when_aliases_become_units() {
    let cluster = configured("aliases");
    let package = format!("{}/systole_1.0-1_*.deb", debs().display());
    run(&cluster, &format!("set -e; package=$(ls {package}){WITH_ALIASES}"));
    run(&cluster, "set -e; dpkg -i /var/tmp/old.deb; systemctl enable --now systole");
    assert_eq!(run(&cluster, "systemctl is-enabled pacemaker"), "alias\n");
    let before = daemon(&cluster, "node1");

    run(&cluster, &format!("dpkg -i {package}"));
    assert!(all_are(&cluster, "is-enabled", "enabled") && all_are(&cluster, "is-active", "active"));
    assert_eq!(daemon(&cluster, "node1"), before);

    run(&cluster, "systemctl stop pacemaker; ! systemctl is-active systole");
}

#[test]
#[ignore = "needs root and packages"]
fn the_daemon_waits_for_its_own_name_to_resolve() {
    let cluster = configured("late-dns");
    // Only files are asked, so that no query leaves the host.
    run(&cluster, "sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf");
    run(&cluster, "sed -i 's/10.77.0.1/ring.invalid/' /etc/corosync/corosync.conf");

    let start = || {
        run(&cluster, "systemctl start --no-block systole");
        let status = "systemctl show --value --property=StatusText systole";
        cluster.wait("it waits", || run(&cluster, status).contains("waiting for name resolution"));
    };

    for names in ["pacemaker", "pacemaker corosync"] {
        start();
        run(&cluster, &format!("systemctl stop {names} && ! systemctl is-active systole"));
        cluster
            .wait("no job is left", || run(&cluster, "systemctl list-jobs --no-legend").is_empty());
        let states = run(&cluster, &format!("systemctl is-active {}; true", NAMES.join(" ")));
        assert_eq!(states, "inactive\n".repeat(NAMES.len()), "after a stop of {names}");
    }

    start();
    run(&cluster, "echo 10.77.0.1 ring.invalid >>/etc/hosts");
    cluster.wait_formed();
    assert_eq!(run(&cluster, "systemctl show --value --property=NRestarts systole"), "0\n");
}
