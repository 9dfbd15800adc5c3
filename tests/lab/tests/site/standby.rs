//! What `check` promises for services that each have one defect on the standby.

use serde_json::Value;
use tests_lab::Site;

use super::{create_cluster, package};
use crate::evidence::{cell_for_switched_off, node_state};

/// Both servers get everything. Each service reads a file or uses a port of its own.
const INSTALL: &str = r#"set -e; umask 022
mkdir -p /opt/shop/work /etc/shop; cd /opt/shop
printf '#!/bin/sh\n[ -z "$1" ] || cat "$1" || exit 1\nexec sleep 99999\n' >serve; chmod 755 serve
for copy in program outdated daemon; do cp serve $copy; done; echo 'exec sleep 99999' >job.sh
for file in settings licence key.pem script.conf process.conf; do : >/etc/shop/$file; done
useradd --system shop; mknod /dev/shop-token c 1 3; podman tag web:1 localhost/rare:1
unit() { printf "$2\n" >/etc/systemd/system/$1.service; }
run='[Service]\nExecStart=/opt/shop/serve'
unit helper "$run"
unit intact "$run"
unit outdated '[Service]\nExecStart=/opt/shop/outdated'
unit program '[Service]\nExecStart=/opt/shop/program'
unit account "$run\nUser=shop"
unit settings "$run\nEnvironmentFile=/etc/shop/settings"
unit directory "$run\nWorkingDirectory=/opt/shop/work"
unit dependency "[Unit]\nRequires=helper.service\n$run"
unit condition "[Unit]\nConditionPathExists=/etc/shop/licence\n$run"
unit certificate "$run\nExecStartPre=/bin/cat /etc/shop/key.pem"
unit port '[Service]\nType=forking\nExecStart=/usr/bin/busybox httpd -p 8101 -h /opt/shop'
cat >/etc/init.d/script <<'END'
#!/bin/sh
case $1 in
start) cat /etc/shop/script.conf && touch /run/script.up ;;
stop) rm -f /run/script.up ;;
status) [ -e /run/script.up ] || exit 3 ;;
esac
END
chmod 755 /etc/init.d/script
systemctl daemon-reload"#;

/// Makes the standby differ, after `intact` and `outdated` have run there.
const DAMAGE: &str = "set -e; cd /opt/shop
rm -r program outdated daemon job.sh work /dev/shop-token /etc/systemd/system/helper.service
cd /etc/shop; rm settings licence key.pem script.conf process.conf
userdel shop; podman untag web:1 localhost/rare:1
systemctl daemon-reload; systemd-run --unit squatter busybox httpd -f -p 8101";

/// Each service with its definition, and the words with which `check` names its defect, if it can know that.
const DEFECTS: [(&str, &str, Option<&str>); 16] = [
    ("outdated", "systemd:outdated", Some("/opt/shop/outdated does not exist")),
    ("program", "systemd:program", Some("/opt/shop/program does not exist")),
    ("account", "systemd:account", Some("the user shop does not exist")),
    ("settings", "systemd:settings", Some("EnvironmentFile /etc/shop/settings")),
    ("directory", "systemd:directory", Some("WorkingDirectory /opt/shop/work")),
    ("dependency", "systemd:dependency", Some("requires helper.service")),
    ("condition", "systemd:condition", Some("ConditionPathExists=/etc/shop/licence")),
    ("certificate", "systemd:certificate", None),
    ("port", "systemd:port", None),
    ("script", "lsb:script", None),
    ("process", "ocf:systole:process command='/opt/shop/serve /etc/shop/process.conf'", None),
    ("job", "ocf:systole:process command='/bin/sh /opt/shop/job.sh'", Some("/opt/shop/job.sh")),
    ("daemon", "ocf:heartbeat:anything binfile=/opt/shop/daemon", Some("/opt/shop/daemon")),
    ("image", "ocf:systole:container image=localhost/rare:1", Some("localhost/rare:1")),
    ("address", "ocf:systole:container image=web:1 port=10.77.0.1:8103:80", Some("10.77.0.1")),
    (
        "device",
        "ocf:systole:container image=web:1 run_opts=--device=/dev/shop-token",
        Some("/dev/shop-token"),
    ),
];

/// Adds services that prefer node1, and waits until they run.
fn add(site: &Site, services: &[(&str, &str)]) {
    let mut text = String::new();
    for (id, definition) in services {
        text += &format!(
            "primitive {id} {definition} op monitor interval=60s timeout=120s op start timeout=120s \
             op stop timeout=120s\nlocation {id}-home {id} 100: node1\n"
        );
    }
    site.run(
        "node1",
        &format!(
            "cat >/run/services.crm <<'END'\n{text}END\nsystole import /run/services.crm --yes"
        ),
    );
    site.run("node1", "crm_resource --wait --timeout=600s");
}

fn runs_on(site: &Site, id: &str, node: &str) -> bool {
    let located = site.try_run(node, &format!("crm_resource --locate --resource {id}"));
    located.is_ok_and(|text| text.contains(&format!("on: {node}")))
}

fn report(site: &Site, node: &str, verb: &str) -> Value {
    serde_json::from_str(&site.run(node, &format!("systole {verb} --json || true"))).unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn no_service_with_a_defect_on_the_standby_is_shown_as_proven() {
    let site = Site::boot("standby", &[package()]).unwrap();
    create_cluster(&site);
    for node in Site::SERVERS {
        site.run(node, INSTALL);
    }

    add(&site, &[("intact", "systemd:intact"), ("outdated", "systemd:outdated")]);
    for id in ["intact", "outdated"] {
        site.run("node1", &format!("systole resource move {id} node2 --wait=300"));
        site.until("a monitor has confirmed the start", || {
            node_state(&report(&site, "node1", "readiness"), id, "node2")["evidence"] == "started"
        });
        site.run("node1", &format!("systole resource clear {id} --wait=300"));
    }
    site.run("node2", DAMAGE);
    add(&site, &Vec::from_iter(DEFECTS[1..].iter().map(|(id, definition, _)| (*id, *definition))));
    for (id, ..) in DEFECTS {
        assert!(runs_on(&site, id, "node1"), "{}", site.run("node1", "systole status || true"));
    }

    site.until("node2 has finished its checks", || {
        report(&site, "node1", "readiness --check")["pending"] == serde_json::json!([])
    });
    let readiness = report(&site, "node1", "readiness");
    let check = report(&site, "node1", "check");
    println!("{}", site.run("node1", "systole check || true"));

    assert_eq!(cell_for_switched_off(&check, "node1", "intact")["evidence"], "started");
    for (id, _, words) in DEFECTS {
        let standby = node_state(&readiness, id, "node2");
        let cell = cell_for_switched_off(&check, "node1", id);
        assert!(
            standby["evidence"] != "started" && cell["evidence"] != "started",
            "{id}: {standby} {cell}"
        );
        if let Some(words) = words {
            assert!(
                standby["reason"].as_str().is_some_and(|text| text.contains(words)),
                "{id}: {standby}"
            );
            assert_ne!(cell["outcome"], "recovered", "{id}: {standby}");
        }
    }

    // The defects are real: only the proven service comes back.
    site.run("node1", "systole property set stonith-action=off");
    site.power_off("node1").unwrap();
    site.until("the intact service fails over", || runs_on(&site, "intact", "node2"));
    site.run("node2", "crm_resource --wait --timeout=240s || true");
    for id in [
        "outdated",
        "program",
        "account",
        "settings",
        "directory",
        "certificate",
        "script",
        "image",
    ] {
        site.until(&format!("{id} stays down"), || !runs_on(&site, id, "node2"));
    }
}
