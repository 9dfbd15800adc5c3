//! What the settings of a Compose file mean in a cluster.

use std::time::Duration;

use serde_json::{Value, json};
use tests_lab::{CLIENT, Cluster, Runtime, Shop, UNPACKED};

const DEPLOY: &str = "systole app deploy --yes --healthy-time 1s";

fn write(shop: &Shop, text: &str) {
    shop.write("node1", "compose.yaml", &text.replace("REGISTRY", Shop::REGISTRY)).unwrap();
}

#[track_caller]
fn deploy(shop: &Shop, text: &str) -> String {
    write(shop, text);
    let command = format!("{DEPLOY} --engine {}", shop.runtime.name());
    shop.run("node1", &command).unwrap_or_else(|output| panic!("{output}\n{}", shop.consoles()))
}

#[track_caller]
fn assert_fails(shop: &Shop, text: &str, reason: &str) {
    write(shop, text);
    let output = shop.run("node1", DEPLOY).unwrap_err();
    assert!(output.contains(reason), "no '{reason}' in:\n{output}");
}

/// Runs a command in a service's first container, on whichever node that is.
fn inside(shop: &Shop, service: &str, command: &str) -> Option<String> {
    let runtime = shop.runtime.name();
    let command = format!("{runtime} exec shop-{service}-{runtime}-0 /bin/busybox {command}");
    shop.nodes()
        .iter()
        .find_map(|node| shop.sh(node, &command).ok())
        .map(|output| output.trim().to_owned())
}

const VARIED: &str = r#"
x-base: &base {image: "REGISTRY/bare:1", stop_grace_period: 1s, x-systole: {nodes: [node1]}}
services:
  words:
    <<: *base
    entrypoint: [/bin/busybox, sh, -c]
    command: ["exec /bin/busybox sleep 999", "", "it's \"a\" b", "$$HOME", "two\nlines", 'c\d', "*"]
    environment: {EMPTY: "", LINES: "a\n b", QUOTED: "'x' \"y\" #z", NUMBER: 10}
    env_file: words.env
    labels: {rule: "Host(`a b`) && x", plain: "1"}
    working_dir: /tmp
    user: "5:6"
    group_add: ["7"]
    hostname: words
    tty: true
    stdin_open: true
    stop_signal: SIGUSR1
  limited:
    <<: *base
    deploy: {resources: {limits: {cpus: "0.5", memory: 64M, pids: 50}, reservations: {memory: 32M}}}
    cpu_shares: 512
    shm_size: 8m
    ulimits: {nofile: {soft: 100, hard: 200}, nproc: 300}
    logging: {driver: json-file, options: {max-size: 1m}}
  confined:
    extends: limited
    read_only: true
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE]
    security_opt: ["no-new-privileges:true"]
    tmpfs: [/tmp, "/run:size=1m"]
    devices: ["/dev/zero:/dev/other:r"]
    sysctls: {net.core.somaxconn: 512}
  connected:
    <<: *base
    ports: ["8081:80", "127.0.0.1:9000-9001:9000-9001", "5353:53/udp"]
    dns: [192.0.2.53]
    dns_search: [example.org]
    extra_hosts: ["other=192.0.2.1"]
    networks: {front: {aliases: [www]}, back: {}}
    volumes: ["data:/data", "/etc/localtime:/etc/localtime:ro", "./words.env:/words:ro"]
    secrets: [password]
    healthcheck: {test: [CMD, /bin/busybox, "true"]}
  host: {<<: *base, network_mode: host, pid: host, ipc: host}
networks: {front: {}, back: {internal: true}}
volumes: {data: {}}
secrets: {password: {file: password.txt}}
"#;

/// What `docker inspect` shows, without the differences that the manual lists.
fn comparable(shop: &Shop, node: &str, container: &str) -> Value {
    let all: Value =
        serde_json::from_str(&shop.follow(node, &format!("docker inspect {container}"))).unwrap();
    let (mut config, mut host) = (all[0]["Config"].clone(), all[0]["HostConfig"].clone());

    config["Labels"]
        .as_object_mut()
        .unwrap()
        .retain(|name, _| !name.starts_with("com.docker.compose."));
    // The cluster pins the image, runs the health check, and stops the container itself.
    for name in
        ["Image", "Healthcheck", "StopTimeout", "AttachStdin", "AttachStdout", "AttachStderr"]
    {
        config[name].take();
    }
    if all[0]["Id"].as_str().unwrap().starts_with(config["Hostname"].as_str().unwrap())
        || container.contains("host")
    {
        config["Hostname"].take();
    }

    // `run` takes only a program as the entrypoint, so `Path` and `Args` are compared instead.
    for name in ["Entrypoint", "Cmd"] {
        config[name].take();
    }
    // These have two spellings with the same meaning.
    for (name, one, other) in
        [("CapAdd", "CAP_", ""), ("SecurityOpt", ":", "="), ("RestartPolicy", "\"no\"", "\"\"")]
    {
        host[name] = serde_json::from_str(&host[name].to_string().replace(one, other)).unwrap();
    }

    // Mounts and networks are compared below, without the names that they have on the host.
    for name in ["Binds", "Mounts", "NetworkMode"] {
        host[name].take();
    }
    config["Volumes"].take();
    let mounts = all[0]["Mounts"].as_array().unwrap().iter();
    let mounts: Vec<Value> =
        mounts.map(|mount| json!([mount["Destination"], mount["RW"]])).collect();
    let networks = all[0]["NetworkSettings"]["Networks"].as_object().unwrap().keys();
    let networks: Vec<&str> = networks.map(|name| name.trim_end_matches("_default")).collect();

    let mut found = json!({ "Mounts": mounts, "Networks": networks, "Path": all[0]["Path"], "Args": all[0]["Args"] });
    for (name, value) in config.as_object().unwrap().iter().chain(host.as_object().unwrap()) {
        if ![json!(null), json!([]), json!({})].contains(value) {
            found[name] = value.clone();
        }
    }
    for name in ["Env", "Mounts", "Ulimits"] {
        if let Some(unordered) = found.get_mut(name).and_then(Value::as_array_mut) {
            unordered.sort_by_key(Value::to_string);
        }
    }
    found
}

#[test]
#[ignore = "needs root and packages"]
fn containers_are_the_same_as_under_docker_compose() {
    let shop = Shop::start(Runtime::Docker).unwrap();
    shop.prepare("node2").unwrap();
    for node in ["node1", "node2"] {
        shop.write(node, "words.env", "FILE='a $b'\nPLAIN=c d # e\n").unwrap();
        shop.write(node, "compose.yaml", &VARIED.replace("REGISTRY", Shop::REGISTRY)).unwrap();
    }
    shop.run(
        "node2",
        &format!("{UNPACKED}/docker-compose/bin/docker-compose --progress quiet up --detach"),
    )
    .unwrap();
    // The cluster's copy begins without the data that Compose has on the other node.
    let output = shop.run("node1", &format!("{DEPLOY} --engine docker --force")).unwrap();
    assert!(!output.contains("ignored"));

    let mut differences = Vec::new();
    for service in ["words", "limited", "confined", "connected", "host"] {
        let theirs = comparable(&shop, "node2", &format!("shop-{service}-1"));
        let ours = comparable(&shop, "node1", &format!("shop-{service}-docker-0"));

        let names = theirs.as_object().unwrap().keys().chain(ours.as_object().unwrap().keys());
        let differing = names.filter(|name| theirs[name] != ours[name]);
        differences.extend(
            differing.map(|name| format!("{service}.{name}: {} for {}", ours[name], theirs[name])),
        );
    }
    assert_eq!(differences, [""; 0]);
}

const CONNECTED: &str = "
services:
  db: {image: 'REGISTRY/postgres:17', networks: [back], volumes: ['data:/var/lib/postgresql/data'], restart: always}
  web: {image: 'REGISTRY/shop:1', networks: [front, back], ports: ['8080:80'], depends_on: [db],
        healthcheck: {test: [CMD, ls], interval: 1s}}
  bare: {image: 'REGISTRY/bare:1', networks: [front], volumes: [/scratch], stop_grace_period: 1s}
networks: {front: {}, back: {}}
volumes: {data: {}}
";

#[test]
#[ignore = "needs root and packages"]
fn services_find_each_other_and_keep_their_data() {
    let shop = Shop::start(Runtime::Podman).unwrap();
    assert!(deploy(&shop, CONNECTED).contains("db, bare cannot fail over"));
    let can_reach = |from: &str, to: &str| {
        inside(&shop, from, &format!("timeout 3 /bin/busybox wget -qO- {to}"))
    };
    assert_eq!(can_reach("web", "db:5432").unwrap(), "0");
    assert!(can_reach("bare", "web").is_some() && can_reach("bare", "db:5432").is_none());
    assert_eq!(shop.follow("node1", "stat -c %u /srv/shop/data").trim(), "999");

    // A firewall's reload removes the rules for published ports.
    shop.follow("node1", "iptables -t nat -F");
    shop.wait("the port is forwarded again", || shop.get(([10, 77, 0, 1], 8080).into()).is_ok());

    // One that keeps the ports still removes the rules of the application's own network.
    shop.follow("node1", "iptables -F FORWARD");
    let forwarding = || shop.follow("node1", "iptables -S FORWARD");
    shop.wait("the network's rules are back", || forwarding().contains(" -j "));
    shop.wait("web reaches db again", || can_reach("web", "db:5432").is_some());

    let id_of_web = || shop.follow("node1", "podman ps --quiet --filter name=shop-web");
    let before = id_of_web();
    assert_fails(
        &shop,
        &CONNECTED.replace("depends_on:", "shm_size: much, depends_on:"),
        "nothing was changed",
    );
    assert_fails(
        &shop,
        &CONNECTED.replace("data: {}", "data: {x-systole: {node: node2}}"),
        "use --force",
    );
    let changed = CONNECTED.replace("networks: [", "working_dir: /, networks: [");
    let output = deploy(&shop, &changed);
    assert!(output.contains("was killed"), "{output}");
    assert_ne!(id_of_web(), before);

    // The database exits with 0, although it is a server.
    let before = id_of_web();
    shop.follow("node1", "podman stop shop-db-podman-0");
    shop.wait("it runs again", || inside(&shop, "db", "true").is_some());
    shop.settle();
    shop.run("node1", "systole app restart shop db").unwrap();
    assert_eq!(id_of_web(), before);

    // As if the disk were not mounted.
    shop.follow("node1", "systole resource disable shop-db --wait; mv /srv/shop/data /srv/gone");
    shop.must("node1", "resource enable shop-db");
    shop.wait_says("node1", "status", "/srv/shop/data does not exist");
    assert_fails(&shop, &changed, "shop-db is down");
    shop.stays(Duration::from_secs(2), "it runs nowhere", || inside(&shop, "db", "true").is_none());
    shop.follow("node1", "mv /srv/gone /srv/shop/data");
    shop.wait("it runs again", || inside(&shop, "db", "true").is_some());

    shop.run("node1", "systole app remove shop --yes; rm -r /srv/shop").unwrap();
    assert_fails(&shop, &CONNECTED.replace("shop:1", "shop:broken-1"), "removed again");
    shop.wait("nothing is left", || !shop.must("node1", "status").contains("shop-"));

    let output = deploy(&shop, &CONNECTED.replace("volumes: [/scratch]", "command: [echo, usage]"));
    assert!(output.contains("shop-bare has exited with status 0"), "{output}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_dependency_orders_starts_but_restarts_nothing() {
    const FILE: &str = "services:
  db: {image: 'REGISTRY/postgres:17', command: [sh, -c, 'sleep 4; exec database'], healthcheck: {test: pg_isready}}
  first: {image: 'REGISTRY/shop:1', restart: always, depends_on: [db]}
  second: {image: 'REGISTRY/shop:1', restart: always, depends_on: {db: {condition: service_healthy}}}
";
    let shop = Shop::start(Runtime::Podman).unwrap();
    deploy(&shop, FILE);
    let hostnames = || ["first", "second"].map(|service| inside(&shop, service, "hostname"));
    let before = hostnames();

    deploy(&shop, &FILE.replace("sleep 4", "sleep 5"));
    shop.run("node1", "systole app restart shop db; systole resource disable shop-db --wait")
        .unwrap();
    assert_eq!(hostnames(), before);

    shop.run("node1", "systole resource disable shop-first shop-second --wait").unwrap();
    shop.must("node1", "resource enable shop-second");
    shop.must("node1", "resource enable shop-db");
    shop.must("node1", "resource enable shop-first");
    shop.wait("one of them runs", || hostnames() != [None, None]);
    assert!(inside(&shop, "db", "wget -qO- 127.0.0.1:5432").is_some());
}

#[test]
#[ignore = "needs root and packages"]
fn an_address_that_changes_its_service_is_never_on_two_nodes() {
    let shop = Shop::start(Runtime::Podman).unwrap();
    let with_address_on = |owner: &str, last_image: &str| {
        let service = |name: &str, node: &str| {
            let address = if name == owner { ", address: 10.77.0.100" } else { "" };
            format!(
                "{name}: {{image: 'REGISTRY/shop:1', environment: {{GREETING: {name}}}, network_mode: bridge, \
                 ports: ['8080:80'], x-systole: {{nodes: [{node}]{address}}}}}"
            )
        };
        let last = format!(
            "last: {{image: 'REGISTRY/shop:{last_image}', network_mode: none, restart: always}}"
        );
        format!("services: {{{}, {}, {last}}}", service("blue", "node2"), service("green", "node1"))
    };
    deploy(&shop, &with_address_on("green", "1"));
    let watch = shop.watch([10, 77, 0, 100].into());
    shop.wait_owner(&watch, None);

    assert_fails(&shop, &with_address_on("blue", "broken-1"), "was rolled back");
    deploy(&shop, &with_address_on("blue", "1"));
    assert_eq!(shop.owners(&watch), ["node1", "node2", "node1", "node2"]);
    assert!(!shop.must("node1", "status").contains("shop-green-address"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_moved_tag_is_followed_or_the_command_fails() {
    let shop = Shop::start(Runtime::Podman).unwrap();
    let image = format!("{}/shop", Shop::REGISTRY);
    let publish = |version: &str| {
        shop.follow(
            "node1",
            &format!(
                "podman pull -q {image}:{version}; podman push -q {image}:{version} {image}:latest"
            ),
        )
    };
    let version = || inside(&shop, "web", "cat /www/index.html").unwrap();
    const FILE: &str = "services:
  web: {image: REGISTRY/shop, pull_policy: always, ports: ['8080:80'], x-systole: {health_path: /}}";

    publish("1");
    deploy(&shop, FILE);
    assert!(deploy(&shop, FILE).contains("up to date"));
    publish("2");
    deploy(&shop, &FILE.replace("pull_policy: always, ", ""));
    assert_eq!(version(), "1");
    deploy(&shop, FILE);
    assert_eq!(version(), "2");

    // The cluster has its own copy of the login.
    publish("3");
    shop.follow("node1", "podman logout --all");
    let update =
        format!("systole resource update shop-web image={image} --rolling --healthy-time 1s");
    shop.run("node2", &update).unwrap();
    assert_eq!(version(), "3");

    shop.follow(CLIENT, "echo other:x >/run/htpasswd");
    assert!(shop.run("node2", &update).unwrap_err().contains("unauthorized"));
    assert_fails(&shop, FILE, "unauthorized");
    assert_eq!(version(), "3");
}

#[test]
#[ignore = "needs root and packages"]
fn a_remote_node_has_the_image_and_the_network_before_a_failover() {
    let lab = Cluster::lab("shop", 2)
        .outsider("far")
        .secret("/etc/pacemaker/authkey", "the key of this test");
    let shop = Shop::start_on(lab, Runtime::Podman).unwrap();
    shop.power_on("far").unwrap();
    shop.make_fence_device("far");
    shop.must(
        "node1",
        &format!(
            "resource create far ocf:pacemaker:remote server={}",
            shop.address("far").unwrap()
        ),
    );
    shop.follow("node1", "systole constraint location disk avoids far; systole node standby far");

    deploy(
        &shop,
        "services: {web: {image: 'REGISTRY/shop:1', ports: ['8080:80'], environment: {GREETING: hello}}}",
    );
    shop.must("node1", "node unstandby far");
    shop.wait("the remote node is prepared", || {
        shop.sh("far", "podman network exists shop_default && podman images | grep shop").is_ok()
    });

    shop.follow(CLIENT, "echo other:x >/run/htpasswd");
    shop.must("node1", "resource move shop-web far");
    let on_far = (shop.address("far").unwrap(), 8080).into();
    shop.wait("it serves there", || shop.get(on_far).is_ok_and(|body| body == "1 hello"));
}

/// What the import of release d7a4b6bc made of `IMPORTED_FILE`.
const IMPORTED: &str = r#"<configuration><resources>
<bundle id="shop-db">
  <podman image="REGISTRY/postgres:17" replicas="1" network="shop" options="--user=0 --network-alias=db"/>
  <network><port-mapping id="shop-db-port-5432" port="5432" internal-port="5432"/></network>
  <storage>
    <storage-mapping id="shop-db-volume-0" source-dir="/srv/shop/data" target-dir="/var/lib/postgresql/data"/>
  </storage>
</bundle>
<bundle id="shop-web">
  <podman image="REGISTRY/shop:1" replicas="1" network="shop"
    options="--network-alias=web --env-file=/etc/systole/compose/shop-web.env"/>
  <network><port-mapping id="shop-web-port-8080" port="8080" internal-port="80"/></network>
</bundle>
</resources><constraints>
<rsc_order id="order-shop-db-shop-web" first="shop-db" then="shop-web"/>
<rsc_colocation id="colocation-shop-web-shop-db" rsc="shop-web" with-rsc="shop-db" score="INFINITY"/>
</constraints></configuration>"#;

const IMPORTED_FILE: &str = "services:
  db: {image: 'REGISTRY/postgres:17', user: '0', ports: ['5432:5432'], volumes: ['data:/var/lib/postgresql/data']}
  web: {image: 'REGISTRY/shop:1', environment: {GREETING: old}, ports: ['8080:80'], depends_on: [db]}
volumes: {data: {}}
";

#[test]
#[ignore = "needs root and packages"]
fn an_application_of_the_previous_release_is_deployed_where_its_data_is() {
    let shop = Shop::start(Runtime::Podman).unwrap();
    for node in shop.nodes() {
        shop.prepare(node).unwrap();
    }
    let prepare = "podman network create shop; mkdir -p /etc/systole/compose /srv/shop/data
        echo GREETING=old >/etc/systole/compose/shop-web.env; echo 7 >/srv/shop/data/migrations";
    shop.follow(
        "node2",
        &format!("{prepare}; podman pull {0}/shop:1; podman pull {0}/postgres:17", Shop::REGISTRY),
    );
    shop.write("node2", "old.xml", &IMPORTED.replace("REGISTRY", Shop::REGISTRY)).unwrap();
    shop.run(
        "node2",
        "systole node standby node1; systole node standby node3; cibadmin --modify --allow-create --xml-file old.xml",
    )
    .unwrap();

    let serves = |port: u16, text: &str| {
        shop.get(([10, 77, 0, 2], port).into()).is_ok_and(|body| body == text)
    };
    shop.wait("it runs", || serves(8080, "1 old") && serves(5432, "7"));
    shop.follow("node1", "systole node unstandby node1; systole node unstandby node3");
    shop.settle();

    assert!(deploy(&shop, &IMPORTED_FILE.replace("old", "new")).contains("on the disk of node2"));
    assert!(serves(8080, "1 new") && serves(5432, "7"));
    shop.run("node1", "systole app rollback shop --yes --healthy-time 1s").unwrap();
    shop.wait("it runs as before", || serves(8080, "1 old") && serves(5432, "7"));

    // Without the record and a running container, nothing tells where the data is.
    let forget = "cibadmin --delete --xpath \"//*[@id='systole-application-shop']\"
        systole constraint delete app-shop-db.nodes; systole resource disable shop-db shop-web --wait";
    shop.follow("node1", forget);
    assert_fails(&shop, IMPORTED_FILE, "it is not known which node has /srv/shop/data");
    deploy(&shop, &IMPORTED_FILE.replace("data: {}", "data: {x-systole: {node: node2}}"));
    assert!(serves(5432, "7"));
}
