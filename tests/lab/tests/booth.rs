//! Debian's `booth` moves a ticket between two sites, each with its own cluster, as in the manual.

use std::net::Ipv4Addr;

use tests_lab::{Cluster, Lab, ONE_NODE, UNPACKED, commands, section, systole};

const PAGE: &str = include_str!("../../../manual/src/two-sites.md");
/// The sites and their `booth` addresses.
const SITES: [(&str, &str); 2] = [("node1", "10.77.0.151"), ("node2", "10.77.0.152")];
const ARBITRATOR: &str = "arbitrator";
/// An address stands in for the database, so that a client can see which site has it.
const DATABASE: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

/// Both sites and the arbitrator have the same files, with shorter times than in the manual.
fn lab() -> Lab {
    let files = commands(PAGE, 3);
    let conf = files.split("END").nth(1).unwrap().trim_start_matches('\'');
    let conf = conf.replace("= 60", "= 12").replace("= 30", "= 10").replace("= 5", "= 1");
    // Debian's booth waits forever for the end of the list of IPv6 addresses if the kernel sends it in the same
    // message as the last address, as 6.18 does.
    let boot = format!(
        "echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6
        [ $(hostname) != {ARBITRATOR} ] || exec /usr/sbin/boothd daemon -S -c /etc/booth/booth.conf
        exec systole daemon"
    );
    let program = format!("{UNPACKED}/booth/usr/sbin/boothd");
    let agent = "/usr/lib/ocf/resource.d/pacemaker/booth-site";
    let lab = Lab::cluster("booth", 2).outsider(ARBITRATOR).command(["sh", "-c", &boot]);
    let lab = lab.content("/etc/corosync/corosync.conf", ONE_NODE).persistent("/etc/booth");
    let lab =
        lab.content("/etc/booth/booth.conf", conf).secret("/etc/booth/authkey", "of this test");
    let lab = lab.file("/usr/sbin/boothd", &program).file("/usr/sbin/booth", &program);
    let lab = lab.file(agent, format!("{UNPACKED}/booth-pacemaker{agent}"));
    // `booth` runs as a user who cannot read the directory with the other tools.
    lab.file("/usr/sbin/crm_ticket", systole()).build().unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn a_site_that_is_cut_off_loses_power_or_stops_booth_loses_the_ticket() {
    let cluster = Cluster::of(lab());
    cluster.power_on_all().unwrap();
    let watch = cluster.watch(DATABASE);
    for (site, address) in SITES {
        cluster.wait("the site has a cluster", || {
            cluster.json(site, "cluster status").is_ok_and(|seen| seen["state"] == "S_IDLE")
        });
        cluster.must(site, "property set stonith-enabled=false");
        let database = format!("resource create database ocf:systole:vip ip={DATABASE} --disabled");
        cluster.must(site, &database);
        cluster.follow(site, &commands(PAGE, 1));
        cluster.must(site, "resource enable database");
        cluster.follow(site, &commands(PAGE, 5).replace(SITES[0].1, address));
    }
    // Without an address, a site whose own daemon is not up yet would ask the arbitrator.
    let list = |address: &str| {
        cluster.sh(ARBITRATOR, &format!("booth list -s {address}")).unwrap_or_default()
    };
    for address in [SITES[0].1, SITES[1].1, "10.77.0.3"] {
        cluster.wait("booth answers", || list(address).contains("primary-site"));
    }
    let grant = commands(PAGE, 6);
    cluster.follow("node1", &grant);
    assert_eq!(cluster.wait_owner(&watch, None), "node1");

    let follows = || list(SITES[0].1).contains(&format!("leader: {}", SITES[1].1));
    cluster.lose_packets("node1", 100).unwrap();
    assert_eq!(cluster.wait_owner(&watch, Some("node1")), "node2");
    cluster.lose_nothing("node1").unwrap();
    cluster.wait("the first site knows who has the ticket", follows);

    cluster.follow("node1", &commands(PAGE, 7));
    cluster.wait("the second site has stopped it", || cluster.owner(&watch).is_none());
    cluster.follow("node1", &grant);
    assert_eq!(cluster.wait_owner(&watch, Some("node2")), "node1");

    cluster.power_off("node1").unwrap();
    assert_eq!(cluster.wait_owner(&watch, Some("node1")), "node2");
    cluster.power_on("node1").unwrap();
    cluster.wait("the first site is back, without the ticket", follows);

    // Without its `booth`, nothing revokes the ticket at the second site.
    let restart = section(PAGE, "Stop and start booth");
    cluster.follow("node2", &commands(restart, 0));
    assert_eq!(cluster.wait_owner(&watch, Some("node2")), "node1");
    let addresses = cluster.sh("node2", "ip -brief address").unwrap();
    assert!(!addresses.contains(&format!("{DATABASE}/")), "{addresses}");

    // While the site is cut off, `booth` cannot learn that the ticket has moved.
    let operations = "cibadmin --query --xpath \"//lrm_resource[@id='database']\"";
    let before = cluster.sh("node2", operations).unwrap();
    cluster.lose_packets("node2", 100).unwrap();
    cluster.follow("node2", &commands(restart, 1));
    assert_eq!(cluster.sh("node2", operations).unwrap(), before, "the database stays stopped");
    cluster.lose_nothing("node2").unwrap();
    cluster.wait("the second site knows who has the ticket", || {
        list(SITES[1].1).contains(&format!("leader: {}", SITES[0].1))
    });

    // Two simultaneous owners would appear as alternating replies.
    assert_eq!(cluster.owners(&watch), ["node1", "node2", "node1", "node2", "node1"]);
}
