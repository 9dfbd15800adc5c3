//! Services that must reach each other, wherever the cluster places them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use tests_lab::{Runtime, Shop};

const TIME_LIMIT: Duration = Duration::from_secs(180);

#[track_caller]
fn deploy(shop: &Shop, name: &str, text: &str) -> String {
    shop.write("node1", "compose.yaml", &text.replace("REGISTRY", Shop::REGISTRY)).unwrap();
    let command = format!("systole app deploy --yes --healthy-time 1s --project {name}");
    shop.run("node1", &command).unwrap_or_else(|output| panic!("{output}\n{}", shop.consoles()))
}

/// The node of each running replica of an application.
fn nodes_of(shop: &Shop, asked: &str, name: &str) -> Vec<String> {
    let Ok(all) = shop.json(asked, "app list") else { return Vec::new() };
    let application = all.as_array().unwrap().iter().find(|one| one["name"] == name).unwrap();
    let services = application["services"].as_array().unwrap().iter();
    let replicas = services.flat_map(|service| service["replicas"].as_array().unwrap());
    let running = replicas.filter(|replica| replica["state"] == "running");
    running.map(|replica| replica["node"].as_str().unwrap().to_owned()).collect()
}

#[test]
#[ignore = "needs root and packages"]
fn the_members_of_a_network_stay_together_and_rivals_for_a_port_apart() {
    const FRONT: &str =
        "services: {proxy: {image: 'REGISTRY/shop:1', ports: ['80:80'], networks: [edge]}}
networks: {edge: {name: edge}}";
    const SITE: &str = "services:
  web: {image: 'REGISTRY/shop:2', networks: [edge], scale: 2, restart: always}
networks: {edge: {name: edge}}";
    const RIVAL: &str = "services: {web: {image: 'REGISTRY/shop:3', ports: ['80:80']}}";

    let shop = Shop::start(Runtime::Podman).unwrap();
    deploy(&shop, "front", FRONT);
    assert!(!deploy(&shop, "site", SITE).contains("resolve"));
    assert!(deploy(&shop, "rival", RIVAL).contains("publish the same port"));

    let wait_arranged = |asked: &str, not_on: &str| {
        let mut home = String::new();
        shop.wait_for(TIME_LIMIT, "the services are arranged", || {
            let [front, site, rival] =
                ["front", "site", "rival"].map(|name| nodes_of(&shop, asked, name));
            home = front.concat();
            home != not_on && site == [home.as_str(); 2] && rival.len() == 1 && rival != front
        });
        for (from, to) in [
            ("front proxy", "web"),
            ("--replica 0 site web", "proxy"),
            ("--replica 1 site web", "proxy"),
        ] {
            shop.run(asked, &format!("systole app exec {from} wget -qO- {to}")).unwrap();
        }
        home
    };
    let home = wait_arranged("node1", "");

    let other = shop.another(&[&home]);
    shop.must(other, &format!("node standby {home}"));
    wait_arranged(other, &home);

    shop.run("node1", "systole app remove front --yes").unwrap();
    shop.wait("the site goes on alone", || nodes_of(&shop, "node1", "site").len() == 2);
}

#[test]
#[ignore = "needs root and packages"]
fn a_service_obeys_its_placement_and_waits_for_a_resource() {
    const FRONT: &str = "services:
  proxy: {image: 'REGISTRY/shop:1', networks: [edge], restart: always}
  helper: {image: 'REGISTRY/shop:1', networks: [edge], restart: always}
networks: {edge: {name: edge}}";
    const SITE: &str = "services:
  web:
    image: REGISTRY/shop:2
    networks: [edge]
    volumes: [/data]
    restart: always
    deploy: {placement: {constraints: [node.labels.disk == ssd]}}
    x-systole: {depends_on: [queue]}
networks: {edge: {name: edge}}";

    let shop = Shop::start(Runtime::Podman).unwrap();
    shop.must("node1", "resource defaults resource-stickiness=100");
    shop.must("node1", "resource create queue ocf:systole:dummy");
    deploy(&shop, "front", FRONT);
    let fast = shop.another(&[&nodes_of(&shop, "node1", "front")[0]]);
    shop.must("node1", &format!("node attribute {fast} disk=ssd"));

    // The later application cannot follow, so the earlier one moves.
    assert!(!deploy(&shop, "site", SITE).contains("resolve"));
    shop.wait_for(TIME_LIMIT, "all run on the node with the label", || {
        nodes_of(&shop, "node1", "front") == [fast; 2] && nodes_of(&shop, "node1", "site") == [fast]
    });

    shop.must("node1", "resource disable queue --wait");
    assert_eq!(nodes_of(&shop, "node1", "site"), [fast]);
    shop.run("node1", "systole app stop site").unwrap();
    assert!(shop.run("node1", "systole app start site").unwrap_err().contains("site-web"));
    assert_eq!(nodes_of(&shop, "node1", "site"), [""; 0]);

    shop.must("node1", "resource enable queue");
    shop.wait_for(TIME_LIMIT, "it starts", || nodes_of(&shop, "node1", "site") == [fast]);
}

/// Pushes an image that runs the host's HAProxy as the official one does: unprivileged, and with the same path.
const PUSH_HAPROXY: &str = r#"d=$(mktemp -d -p /srv)
    cp --parents --dereference /usr/sbin/haproxy $(ldd /usr/sbin/haproxy | grep -o '/[^ ]*') $d; chmod 755 $d
    tar -C $d -c . | podman import --change 'USER 99' --change 'STOPSIGNAL SIGUSR1' \
        --change 'CMD ["/usr/sbin/haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]' \
        - REGISTRY/haproxy:3.2
    podman push --quiet REGISTRY/haproxy:3.2"#;

#[test]
#[ignore = "needs root and packages"]
fn haproxy_as_a_service_balances_the_replicas_behind_one_address() {
    let shop = Shop::start(Runtime::Podman).unwrap();
    shop.run("node1", &PUSH_HAPROXY.replace("REGISTRY", Shop::REGISTRY)).unwrap();
    shop.write("node1", "compose.yaml", &Shop::balanced_compose_file()).unwrap();
    shop.write("node1", "haproxy.cfg", &Shop::balancer_settings()).unwrap();
    assert!(!shop.deploy("1").unwrap().contains("resolve"));

    let address = SocketAddr::from(([10, 77, 0, 130], 80));
    let pages = || BTreeSet::from_iter((0..6).map(|_| shop.get(address).unwrap_or_default()));
    for replica in 0..3 {
        let mark = format!(
            "systole app exec --replica {replica} shop web sh -c 'echo r{replica} >/www/index.html'"
        );
        shop.run("node1", &mark).unwrap();
    }
    shop.wait("every replica gets requests", || Vec::from_iter(pages()) == ["r0", "r1", "r2"]);

    let client = shop.client(address, Duration::from_millis(100), Duration::from_secs(20)).unwrap();
    shop.deploy("2").unwrap();
    assert_eq!(client.failures(), 0, "{:?}", shop.run("node1", "systole app logs shop balancer"));
    drop(client);

    let status = shop.json("node1", "app status shop").unwrap();
    let holder = status["services"][0]["address_node"].as_str().unwrap();
    shop.power_off(holder).unwrap();
    shop.wait_for(TIME_LIMIT, "the other balancer serves", || Vec::from_iter(pages()) == ["2"]);
}
