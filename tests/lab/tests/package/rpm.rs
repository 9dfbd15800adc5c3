//! The RPMs, installed by `dnf` among stubs of RHEL's packages.

use super::stubs::Rhel;
use super::{KEPT, VIP, daemon};

/// The packages that Systole replaces.
const REPLACED: &str = "corosync pacemaker pacemaker-cli pacemaker-schemas";
/// Packages that are used with either cluster stack.
const OTHERS: &str =
    "booth-site corosync-qdevice corosync-qnetd dlm fence-agents-all pcs resource-agents sbd";
/// Lists the links that start a cluster stack at boot.
const ENABLED: &str = "find /etc/systemd/system -type l \\( -name 'systole*' -o -name 'pacemaker*' -o -name 'corosync*' \\)";
/// The unit that `pacemaker.service` stands for, if it is not Pacemaker's own.
const FOLLOWED: &str = "systemctl show --property BindsTo --value pacemaker";

#[test]
#[ignore = "needs root and packages"]
fn the_rpm_does_not_disturb_a_running_node_until_it_is_removed() {
    let host = Rhel::boot("rpm", 9);
    let cluster = &host.cluster;
    host.dnf("install ./systole-1.0-1.*.rpm");
    cluster.sh("node1", "systemctl is-active systole").unwrap_err();
    // The host could also be a remote node.
    let remote = "systemctl start pacemaker_remote && systemctl stop systole-remote";
    cluster.sh("node1", remote).unwrap();
    // With --json, there is no prompt for a fence device, even on a terminal.
    let setup = "echo none | script --quiet --command 'systole --json cluster setup lab node1=10.77.0.1' \
                 /dev/null; systole status";
    let said = cluster.sh("node1", setup).unwrap();
    assert!(said.contains("\"info\"") && !said.contains("How can"), "{said}");
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", &format!("resource create vip ocf:systole:vip ip={VIP} --wait=60"));
    let has_vip = || cluster.sh("node1", &format!("ip addr show eth0 | grep {VIP}/")).is_ok();
    assert!(has_vip());

    let before = daemon(cluster, "node1");
    host.dnf("upgrade ./systole-1.1-1.*.rpm");
    // Configuration management may still ask for these.
    host.run("dnf -y install pacemaker corosync || true; rpm -q systole && ! rpm -q pacemaker");
    assert_eq!(daemon(cluster, "node1"), before);
    cluster.sh("node1", "systole --version && systemctl is-enabled systole").unwrap();
    assert!(has_vip());

    host.dnf("remove systole");
    assert!(!has_vip(), "the node has left the cluster");
    let left = "test -s /etc/corosync/corosync.conf && test ! -e /usr/sbin/systole && \
                test ! -h /etc/systemd/system/multi-user.target.wants/systole.service";
    cluster.sh("node1", left).unwrap();
    assert_eq!(host.run(ENABLED), "");
    let directories = "/usr/lib/systole /usr/lib/ocf/resource.d/pacemaker /usr/share/doc/systole";
    assert_eq!(host.run(&format!("ls -d {directories} 2>/dev/null || true")), "");
}

fn fresh_installation(release: u32) {
    let host = Rhel::boot(&format!("fresh{release}"), release);
    host.dnf("install ./systole-1.0-1.*.rpm ./systole-web-1.0-1.*.rpm");
    host.dnf(&format!("install {OTHERS}"));
    assert_eq!(host.installed(REPLACED), "");
    host.run("rpm --verify systole systole-web");

    let list = |directory: &str| {
        host.run(&format!("cd {directory}; ls -A; find . -type f -executable | sort"))
    };
    let agents = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cli/systole/package/agents");
    let installed = list("/usr/lib/ocf/resource.d/pacemaker");
    assert_eq!(installed.replace("booth-site\n", ""), list(agents));
    assert!(host.run("crm_resource --show-metadata ocf:pacemaker:ping").contains("host_list"));
    let library = host.run("ldconfig -p | grep -m1 libcpg.so.4");
    assert!(library.contains("/usr/lib/systole/"), "{library}");
}

#[test]
#[ignore = "needs root and packages"]
fn installs_on_rhel_9() {
    fresh_installation(9);
}

#[test]
#[ignore = "needs root and packages"]
fn installs_on_rhel_10() {
    fresh_installation(10);
}

fn round_trip(release: u32) {
    let host = Rhel::boot(&format!("trip{release}"), release);
    // Pacemaker is only a dependency, as after `dnf install pcs`.
    host.dnf(&format!("install {OTHERS}"));
    assert_eq!(host.installed(REPLACED), REPLACED);
    host.run(
        "systemctl daemon-reload
         systemctl enable --now corosync pacemaker
         systemctl enable sbd
         echo PCMK_debug=yes >>/etc/sysconfig/pacemaker
         echo COROSYNC_OPTIONS=-r >>/etc/sysconfig/corosync
         echo 'totem {}' >/etc/corosync/corosync.conf
         echo '<cib/>' | install -m 600 -o hacluster -g haclient /dev/stdin /var/lib/pacemaker/cib/cib.xml",
    );
    let state = || {
        assert_eq!(host.installed(OTHERS), OTHERS);
        host.run(KEPT);
        host.run(
            "cat /etc/sysconfig/pacemaker /etc/sysconfig/corosync
             find /etc -name '*.rpmsave'
             ls -d /etc/corosync/uidgid.d /etc/pacemaker /var/log/pacemaker
             ls /etc/systemd/system/corosync.service.requires/sbd.service
             stat -c '%n %U:%G %a' /var/lib/pacemaker/cib /var/lib/pacemaker/cib/cib.xml",
        )
    };
    let before = state();
    let daemons = "pgrep --count --full '^/bin/sleep infinity' || true";
    assert_eq!(host.run(daemons), "2\n");

    let refusal = host.run("! dnf -y install ./systole-1.0-1.*.rpm 2>&1");
    assert!(refusal.contains("--allowerasing"), "{refusal}");
    host.dnf("install --allowerasing ./systole-1.0-1.*.rpm");
    assert_eq!(host.installed(REPLACED), "");
    assert_eq!(host.run(daemons), "0\n");
    assert_eq!(host.run(ENABLED), "");
    assert_eq!(host.run(FOLLOWED), "systole.service\n");
    host.run("rpm --verify systole");
    assert_eq!(state(), before);

    host.dnf("upgrade ./systole-1.1-1.*.rpm");
    // The distribution's updates do not bring Pacemaker back.
    host.dnf("--enablerepo updates upgrade");
    assert_eq!(host.run("rpm -q --qf '%{release}' pacemaker-libs"), "2");
    assert_eq!(host.installed(REPLACED), "");
    assert_eq!(state(), before);

    host.run("echo PCMK_fail_fast=yes >>/etc/sysconfig/pacemaker; systemctl enable systole");
    let before = state();
    host.dnf("--enablerepo updates install --allowerasing pacemaker pacemaker-cli corosync");
    assert_eq!(host.installed(&format!("{REPLACED} systole")), REPLACED);
    assert_eq!(host.run(ENABLED), "");
    assert_eq!(state(), before);
    // This includes the owners and modes of Pacemaker's directories.
    host.run(&format!("rpm --verify --noconfig {REPLACED}"));
    assert_eq!(host.run(FOLLOWED), "\n");
    assert!(!host.run("ldconfig -p").contains("systole"));
}

#[test]
#[ignore = "needs root and packages"]
fn replaces_pacemaker_and_returns_to_it_on_rhel_9() {
    round_trip(9);
}

#[test]
#[ignore = "needs root and packages"]
fn replaces_pacemaker_and_returns_to_it_on_rhel_10() {
    round_trip(10);
}

#[test]
#[ignore = "needs root and packages"]
fn replaces_pacemaker_remote_and_returns_to_it() {
    let host = Rhel::boot("rpm-remote", 9);
    host.dnf("install pacemaker-remote pcs");
    host.run(
        "systemctl enable pacemaker_remote; echo PCMK_remote_port=3122 >/etc/sysconfig/pacemaker",
    );
    for (package, expected) in [
        ("./systole-1.0-1.*.rpm ./systole-web-1.0-1.*.rpm", "pcs systole systole-web"),
        ("pacemaker-remote", "pacemaker-remote pcs"),
    ] {
        host.dnf(&format!("install --allowerasing {package}"));
        assert_eq!(host.installed("pacemaker pacemaker-remote pcs systole systole-web"), expected);
        assert_eq!(host.run("cat /etc/sysconfig/pacemaker"), "PCMK_remote_port=3122\n");
        assert_eq!(host.run(ENABLED), "");
    }
}
