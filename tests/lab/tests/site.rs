//! The manual's tutorial and all four uses of Systole, from the package, on the reference site.
//!
//! Booting the site takes long, so one test types the tutorial from its first command to its last. Between those
//! steps it adds what the tutorial lacks: a resource from XML, a container, and the loss of a card.

mod drill;
mod selinux;
mod standby;
mod takeover;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use tests_lab::{BMC_USER, CLIENT, Site, commands, section};

const PAGE: &str = include_str!("../../../manual/src/tutorial.md");
const WEB: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 105);

/// An IPv6 address that stays with the web service.
const IPV6_RESOURCE: &str = r#"<primitive id="www-ip6" class="ocf" provider="systole" type="vip">
  <instance_attributes id="www-ip6-params">
    <nvpair id="www-ip6-ip" name="ip" value="fd77::105"/>
    <nvpair id="www-ip6-lifetime" name="preferred_lft" value="0"/>
  </instance_attributes>
  <operations><op id="www-ip6-monitor" name="monitor" interval="10s"/></operations>
</primitive>"#;
const IPV6_CONSTRAINT: &str =
    r#"<rsc_colocation id="www-ip6-with-www" rsc="www-ip6" with-rsc="www" score="INFINITY"/>"#;

const CONTAINER: &str = "\
systole resource create shop-ip ocf:systole:vip ip=10.77.0.104 check_gateway=true op monitor interval=10s --group shop
systole resource create shop-web ocf:systole:container image=web:1 port=8080:80 \
    op start timeout=90s op stop timeout=90s op monitor interval=10s --group shop --wait";

fn block(heading: &str, number: usize) -> String {
    commands(section(PAGE, heading), number)
}

/// Runs commands on the client, which reaches the cluster without a proxy.
fn ask(site: &Site, script: &str) -> anyhow::Result<String> {
    let settings = "export no_proxy='*' PGPASSWORD=change-me PGCONNECT_TIMEOUT=5";
    site.sh(CLIENT, &format!("set -e; {settings}\n{script}"))
}

/// The pages of the web service over IPv4 and IPv6, and of the container. Each ends with the name of its host.
fn pages(site: &Site) -> Vec<String> {
    let urls = ["10.77.0.105", "[fd77::105]", "10.77.0.104:8080"];
    let page = |url| ask(site, &format!("curl --silent --globoff --max-time 3 http://{url}/"));
    urls.map(|url| page(url).unwrap_or_default().trim().to_owned()).to_vec()
}

#[track_caller]
fn wait_served_by(site: &Site, node: &str) {
    site.until(&format!("{node} serves all pages"), || {
        pages(site).iter().all(|page| page.ends_with(node))
    });
    let query = block("7. Pull the power cord", 0);
    site.until("the database has the row", || {
        ask(site, &query).is_ok_and(|rows| rows.contains("before the failure"))
    });
}

#[track_caller]
fn wait_for_standby(site: &Site, standby: &str) {
    let status = block("5. Look at the cluster", 1);
    let ready = format!("{standby} would take over");
    site.until(&ready, || site.try_run(standby, &status).is_ok_and(|said| said.contains(&ready)));
}

fn package() -> PathBuf {
    let files = std::fs::read_dir(crate::package::debs()).unwrap();
    let mut files = files.map(|entry| entry.unwrap().path());
    files.find(|file| file.to_string_lossy().contains("/systole_1.0-1_")).unwrap()
}

/// Guards against a site that has become tidy, and would then prove nothing.
fn assert_untidy(site: &Site) {
    let ids = Site::SERVERS.map(|node| site.run(node, "id -u postgres; id -u hacluster"));
    assert!(ids[0].lines().zip(ids[1].lines()).all(|(one, other)| one != other), "{ids:?}");

    for node in Site::SERVERS {
        assert_eq!(site.run(node, "umask; echo $LANG"), "0077\nde_DE.UTF-8\n");
        site.run(node, "findmnt --options noexec /tmp; findmnt '/srv/Gemeinsame Daten'");
        site.run(node, "systemctl is-active neighbours; ip link show podman0");
        site.run(node, "sshd -T | grep -x 'permitrootlogin no'; test $SUDO_USER = admin");
    }

    site.run(
        "node1",
        "LC_ALL=C nmcli --get-values GENERAL.STATE device show br0 | grep -x '100 (connected)'",
    );
    site.run("node1", "firewall-cmd --state");
    site.run(
        "node2",
        "networkctl status vmbr0 | grep netplan; LC_ALL=C ufw status | grep -x 'Status: active'",
    );
}

fn run_on_all_hosts(site: &Site, script: &str) {
    std::thread::scope(|scope| {
        for host in site.nodes() {
            scope.spawn(move || site.run(host, script));
        }
    });
}

fn create_cluster(site: &Site) {
    run_on_all_hosts(site, &block("1. Install", 0));
    set_up_cluster(site);
}

fn set_up_cluster(site: &Site) {
    let devices = block("2. Create the cluster", 0).replace("ip=10.0.1.", "ip=10.77.1.");
    site.run("node1", &devices.replace("username=fence", &format!("username={BMC_USER}")));

    // The tutorial prescribes this option for virtual machines with softdog.
    let setup = block("2. Create the cluster", 1).replace(" --ssh", " --ssh --watchdog");
    let said = site.run("node1", &setup);
    for text in ["Watchdog fencing is enabled", "Cluster first is ready"] {
        assert!(said.contains(text), "no '{text}' in:\n{said}");
    }
}

fn create_web_service(site: &Site) {
    for node in Site::SERVERS {
        site.run(node, &block("3. A web service", 0));
    }
    site.run("node1", &block("3. A web service", 1));

    let home = ask(site, &block("3. A web service", 2)).unwrap();
    assert!(Site::SERVERS.contains(&home.trim()), "{home}");
}

fn create_database(site: &Site) {
    for node in Site::SERVERS {
        site.run(node, &block("4. A database", 0));
    }

    let said = site.run("node1", &block("4. A database", 1));
    assert!(said.contains("pg is ready at 10.77.0.100, port 5432"), "{said}");
    site.run("node1", &block("4. A database", 2));
    ask(site, &block("4. A database", 3)).unwrap();
}

/// Adds the uses that the tutorial lacks, and gathers all services on node1.
fn create_other_services(site: &Site) {
    site.run("node1", &format!("cibadmin --create --scope resources --xml-text '{IPV6_RESOURCE}'"));
    site.run("node1", &format!("cibadmin --create --scope constraints -X '{IPV6_CONSTRAINT}'"));
    site.run("node1", CONTAINER);

    site.run("node1", "systole constraint location www prefers node1=INFINITY");
    site.run("node1", "systole constraint location shop prefers node1=INFINITY");
    wait_served_by(site, "node1");
}

fn look_at_cluster(site: &Site) {
    let status = site.run("node1", &block("5. Look at the cluster", 0));
    for text in ["has quorum", "(witness)", "www-server", "Promoted on node1"] {
        assert!(status.contains(text), "no '{text}' in:\n{status}");
    }
    wait_for_standby(site, "node2");

    // The check warns of the clock and of the skipped drills.
    let forecast =
        site.run("node1", &format!("{} || true", block("6. Ask what would fail", 0).trim()));
    assert!(forecast.contains("a node loses all power"), "{forecast}");
    assert!(!forecast.contains("STAYS DOWN"), "{forecast}");
}

fn lose_a_card(site: &Site) {
    let active_card = || site.run("node1", "cat /sys/class/net/bond0/bonding/active_slave");
    let last_calls = || site.run("node1", "cibadmin --query | grep -o ' call-id=[^ ]*' | sort");
    site.run("node1", "crm_resource --wait");
    let (card, calls_before) = (active_card(), last_calls());
    let watch = site.watch(WEB);

    site.run("node1", &format!("ip link set down {card}"));
    site.until("the bond uses its other card", || active_card() != card);
    wait_served_by(site, "node1");

    // A node that the ring had lost would be fenced within this time.
    site.stays(Duration::from_secs(15), "no host is fenced", || site.power_cuts() == 0);
    assert_eq!(site.owners(&watch), ["node1"]);
    assert_eq!(last_calls(), calls_before, "no resource was started or stopped");
    assert_eq!(site.query("node1", "status").unwrap()["failures"], serde_json::json!([]));
}

fn pull_the_cord(site: &Site) {
    site.pull_cord("node1").unwrap();
    wait_served_by(site, "node2");

    let incident = site.run("node2", &block("7. Pull the power cord", 1));
    for text in ["pg promoted on node2", "its watchdog resets it"] {
        assert!(incident.contains(text), "no '{text}' in:\n{incident}");
    }

    // Without the preferences, the services stay where they are, as the tutorial says.
    site.run("node2", "cibadmin --delete-all --force --xpath \"//rsc_location[@node='node1']\"");
    site.plug_in_cord("node1").unwrap();
    wait_for_standby(site, "node1");
    wait_served_by(site, "node2");
}

/// The BMC still answers, so IPMI fences the host and switches it on again.
fn switch_off(site: &Site) {
    ask(site, "psql -h 10.77.0.100 -U app app -c \"insert into notes values ('second')\"").unwrap();
    site.power_off("node2").unwrap();
    wait_served_by(site, "node1");

    let rows = ask(site, &block("7. Pull the power cord", 0)).unwrap();
    assert!(rows.contains("second"), "{rows}");
    let incident = site.run("node1", "systole incident");
    assert!(incident.contains("fence-node2 confirmed the fence"), "{incident}");

    wait_for_standby(site, "node2");
    site.run(
        "node2",
        "podman container inspect --format '{{.State.Running}}' intranet | grep true",
    );
}

#[test]
#[ignore = "needs root and packages"]
fn the_tutorial_and_all_uses_survive_a_lost_card_and_power_cuts() {
    let site = Site::boot("tutorial", &[package()]).unwrap();
    create_cluster(&site);
    assert_untidy(&site);

    create_web_service(&site);
    create_database(&site);
    create_other_services(&site);
    look_at_cluster(&site);

    lose_a_card(&site);
    pull_the_cord(&site);
    switch_off(&site);
}
