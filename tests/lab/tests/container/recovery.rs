//! What becomes of an application's containers when they exit, are replaced, or move.

use std::time::Duration;

use serde_json::Value;
use tests_lab::{Cluster, Runtime, Shop};

const TIME_LIMIT: Duration = Duration::from_secs(180);
const NODES: [&str; 2] = ["node1", "node2"];
/// `BOX` in a file: an image with a shell, whose command is a script.
const BOX: &str = "image: 'REGISTRY/shop:1', entrypoint: [sh, -c], stop_grace_period: 1s";

fn start(runtime: Runtime) -> Shop {
    Shop::start_on(Cluster::lab("shop", 2), runtime).unwrap()
}

fn write(shop: &Shop, text: &str) {
    let text = text.replace("BOX", BOX).replace("REGISTRY", Shop::REGISTRY);
    shop.write("node1", "compose.yaml", &text).unwrap();
}

fn try_deploy(shop: &Shop, text: &str) -> Result<String, String> {
    write(shop, text);
    let engine = shop.runtime.name();
    shop.run("node1", &format!("systole app deploy --yes --healthy-time 3s --engine {engine}"))
}

#[track_caller]
fn deploy(shop: &Shop, text: &str) -> String {
    try_deploy(shop, text).unwrap_or_else(|output| panic!("{output}\n{}", shop.consoles()))
}

#[track_caller]
fn assert_says(output: &str, text: &str) {
    assert!(output.contains(text), "no '{text}' in:\n{output}");
}

fn service(shop: &Shop, name: &str) -> Value {
    let all = shop.json("node1", "app list").unwrap();
    all[0]["services"].as_array().unwrap().iter().find(|one| one["name"] == name).unwrap().clone()
}

fn node_of(shop: &Shop, name: &str) -> String {
    service(shop, name)["replicas"][0]["node"].as_str().unwrap().to_owned()
}

/// Runs a script in a service's first container, on whichever node that is.
fn inside(shop: &Shop, service: &str, script: &str) -> Option<String> {
    let runtime = shop.runtime.name();
    let command = format!("{runtime} exec shop-{service}-{runtime}-0 sh -c '{script}'");
    NODES.iter().find_map(|node| shop.sh(node, &command).ok()).map(|text| text.trim().to_owned())
}

/// The lines that containers have added to `/log/NAME`, on all nodes.
fn runs(shop: &Shop, name: &str) -> usize {
    let on = |node: &&str| shop.sh(node, &format!("cat /srv/shop/log/{name}")).unwrap_or_default();
    NODES.iter().map(|node| on(node).lines().count()).sum()
}

/// `api` starts first, and exits until `store` answers, which takes a while after each start.
const IMPATIENT: &str = "services:
  api: {BOX, restart: always,
        command: ['while /bin/busybox timeout 3 wget -qO- store/www; do sleep 1; done; exit 1']}
  store: {BOX, restart: always, command: ['sleep 15; echo 1 >/www; exec httpd -f -p 80 -h /']}
";

fn a_service_that_exits_is_retried_until_its_dependency_is_back(runtime: Runtime) {
    let shop = start(runtime);
    write(&shop, IMPATIENT);
    // The healthy time must outlast the 3 s for which the first request may hang.
    let command =
        format!("systole app deploy --yes --healthy-time 10s --engine {}", runtime.name());
    let output = shop.run("node1", &command).unwrap();
    assert_says(&output, "Waiting for a restart of shop-api");
    assert_says(&output, "at revision 1");
    assert_eq!(inside(&shop, "api", "wget -qO- store/www").unwrap(), "1");

    inside(&shop, "store", "/bin/busybox rm /www").unwrap();
    shop.wait_for(TIME_LIMIT, "it waits for its next try", || {
        service(&shop, "api")["replicas"][0]["state"] == "restarting"
    });
    assert_says(&shop.run("node2", "systole app status shop").unwrap_err(), "shop-api");

    let store = inside(&shop, "store", "echo 2 >/www; /bin/busybox hostname").unwrap();
    shop.wait_for(TIME_LIMIT, "it is back", || {
        inside(&shop, "api", "wget -qO- store/www").is_some_and(|page| page == "2")
            && service(&shop, "api")["running"] == 1
    });
    assert_eq!(
        inside(&shop, "store", "/bin/busybox hostname").unwrap(),
        store,
        "it was left alone"
    );
}

#[test]
#[ignore = "needs root and packages"]
fn an_update_is_undone_if_an_unchanged_service_does_not_come_back() {
    let shop = start(Runtime::Podman);
    let file = IMPATIENT
        .replace("sleep 15; ", "")
        .replace("api: {BOX,", "api: {BOX, depends_on: [store],");
    deploy(&shop, &file);

    write(&shop, &file.replace("echo 1 >/www", "true"));
    let output = shop
        .run("node1", "systole app deploy --yes --healthy-time 10s --deadline 40s")
        .unwrap_err();
    assert_says(&output, "Waiting for a restart of shop-api");
    assert_says(&output, "shop was rolled back");
}

#[test]
#[ignore = "needs root and packages"]
fn podman_retries_a_service_until_its_dependency_is_back() {
    a_service_that_exits_is_retried_until_its_dependency_is_back(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn docker_retries_a_service_until_its_dependency_is_back() {
    a_service_that_exits_is_retried_until_its_dependency_is_back(Runtime::Docker);
}

const TASKS: &str = "services:
  seed: {BOX, restart: 'no', volumes: ['log:/log'], command: ['echo 1 >>/log/seed']}
  worker: {BOX, restart: 'on-failure:1', volumes: ['log:/log'],
           command: ['until test -e /log/fail; do sleep 1; done; echo >>/log/worker; exit 3']}
volumes: {log: {x-systole: {per_node: true}}}
";

#[test]
#[ignore = "needs root and packages"]
fn a_task_runs_once_and_a_restart_limit_holds_on_all_nodes() {
    let shop = start(Runtime::Podman);
    deploy(&shop, TASKS);
    assert_eq!(runs(&shop, "seed"), 1);

    let first = node_of(&shop, "seed");
    shop.must("node1", &format!("node standby {first} --wait=120"));
    assert_ne!(node_of(&shop, "seed"), first);
    assert_eq!(service(&shop, "seed")["replicas"][0]["state"], "exited");
    shop.must("node1", &format!("node unstandby {first} --wait=120"));
    assert_eq!(runs(&shop, "seed"), 1);

    // The undo of a deployment does not repeat the earlier task, and the one that has failed is not retried.
    try_deploy(&shop, &TASKS.replace("echo 1 >>/log/seed", "echo >>/log/bad; exit 1")).unwrap_err();
    assert_eq!([runs(&shop, "seed"), runs(&shop, "bad")], [1, 1]);
    shop.run("node1", "systole app restart shop seed").unwrap();
    shop.wait("the task has run on request", || runs(&shop, "seed") == 2);

    for revival in ["restart shop worker", "deploy --yes"] {
        shop.settle();
        let before = runs(&shop, "worker");
        for node in NODES {
            shop.follow(node, "mkdir -p /srv/shop/log; touch /srv/shop/log/fail");
        }
        shop.wait_for(TIME_LIMIT, "its policy has given up", || {
            service(&shop, "worker")["problem"]
                .as_str()
                .is_some_and(|text| text.contains("restart policy"))
        });
        assert_eq!(runs(&shop, "worker"), before + 2, "one run and one restart have failed");
        let health = shop.run("node1", "systole health || true").unwrap();
        assert!(health.contains("and use 'systole app restart shop'"), "{health}");

        for node in NODES {
            shop.follow(node, "rm /srv/shop/log/fail");
        }
        write(&shop, TASKS);
        shop.run("node1", &format!("systole app {revival}")).unwrap();
        assert_eq!(service(&shop, "worker")["running"], 1);
    }
    assert_eq!(runs(&shop, "seed"), 2);
}

fn images_and_their_volumes_outlast_their_containers(runtime: Runtime) {
    const FILE: &str = "services:
  keeper: {image: 'REGISTRY/keeper:1', restart: always, stop_grace_period: 1s, environment: {VERSION: one}}
  web: {image: 'localhost/own:1', restart: always, network_mode: none}
";
    let shop = start(runtime);
    let engine = runtime.name();
    let build = |version: &str| {
        let source = format!("{}/shop:{version}", Shop::REGISTRY);
        for node in NODES {
            shop.prepare(node).unwrap();
            let tag = format!("{engine} tag {source} localhost/own:1; {engine} rmi {source}");
            shop.follow(node, &format!("{engine} pull -q {source}; {tag}"));
        }
    };
    let wait_version = |version: &str| {
        shop.wait("that build runs", || {
            inside(&shop, "web", "cat /www/index.html").is_some_and(|page| page == version)
        })
    };

    build("1");
    assert_says(&deploy(&shop, FILE), "image's volume /data");
    inside(&shop, "keeper", "echo kept >/data/file").unwrap();
    assert_says(&deploy(&shop, FILE), "up to date");

    // Neither a new build nor a move changes what runs, and the data does not stay behind.
    build("2");
    for node in NODES {
        shop.follow(node, &format!("{engine} image prune --force"));
    }
    let home = node_of(&shop, "keeper");
    for node in NODES {
        shop.must("node1", &format!("node standby {node} --force --wait=120"));
        wait_version("1");
        assert_eq!(inside(&shop, "keeper", "cat /data/file").is_none(), node == home);
        shop.must("node1", &format!("node unstandby {node} --wait=120"));
    }

    deploy(&shop, &FILE.replace(": one}", ": two}"));
    wait_version("2");
    assert_eq!(inside(&shop, "keeper", "cat /data/file").unwrap(), "kept");

    // Neither a mount at that path nor another node leaves the data behind unasked.
    let other = NODES.into_iter().find(|node| *node != home).unwrap();
    for addition in
        ["volumes: ['/srv/new:/data']".to_owned(), format!("x-systole: {{nodes: [{other}]}}")]
    {
        let file = FILE
            .replace(": one}", &format!(": two}}, {addition}"))
            .replace("REGISTRY", Shop::REGISTRY);
        shop.write("node1", "compose.yaml", &file).unwrap();
        let refusal = shop.run("node1", "systole app deploy compose.yaml --yes").unwrap_err();
        assert_says(&refusal, &format!("on {home}, but would"));
    }
    shop.run("node1", "systole app rollback shop --yes --healthy-time 1s").unwrap();
    wait_version("1");

    // Only the build that has the operator's name is left.
    shop.run("node1", "systole app remove shop --yes").unwrap();
    for node in NODES {
        let images = shop.follow(node, &format!("{engine} images --format '{{{{.Repository}}}}'"));
        assert_eq!(images.trim(), "localhost/own", "{node}");
    }
    deploy(&shop, FILE);
    assert_eq!(inside(&shop, "keeper", "cat /data/file").unwrap(), "kept");
}

#[test]
#[ignore = "needs root and packages"]
fn podman_keeps_deployed_builds_and_image_volumes() {
    images_and_their_volumes_outlast_their_containers(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn docker_keeps_deployed_builds_and_image_volumes() {
    images_and_their_volumes_outlast_their_containers(Runtime::Docker);
}

#[test]
#[ignore = "needs root and packages"]
fn a_replaced_container_keeps_its_addresses() {
    const FILE: &str = "services:
  client: {BOX, restart: always, networks: [front, back], command: ['sleep 9999']}
  web: {image: 'REGISTRY/shop:1', restart: always, networks: [front, back], environment: {GREETING: one}}
networks: {front: {}, back: {}}
";
    let shop = start(Runtime::Podman);
    let addresses = || {
        let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{.MacAddress}} {{end}}";
        let command = format!("podman inspect --format '{format}' shop-web-podman-0");
        shop.follow(&node_of(&shop, "web"), &command)
    };
    deploy(&shop, FILE);
    let before = addresses();

    deploy(&shop, &FILE.replace(": one}", ": two}"));
    assert_eq!(addresses(), before);
    for address in before.split_whitespace().filter(|word| word.contains('.')) {
        assert_eq!(inside(&shop, "client", &format!("wget -qO- {address}")).unwrap(), "1 two");
    }
}

fn an_address_breaks_no_valid_service(runtime: Runtime) {
    const FILE: &str = "services:
  bound: {image: 'REGISTRY/shop:1', ports: ['10.77.0.100:84:80'], x-systole: {address: 10.77.0.100}}
  named: {BOX, ports: ['53:80', '53:53/udp'], x-systole: {address: 10.77.0.101},
          command: ['echo named >/index.html; exec httpd -f -p $$(/bin/busybox hostname -i):80 -h /']}
";
    let shop = start(runtime);
    deploy(&shop, FILE);
    assert_eq!(shop.get(([10, 77, 0, 100], 84).into()).unwrap(), "1");
    assert_eq!(shop.get(([10, 77, 0, 101], 53).into()).unwrap(), "named");
    let setting = shop.follow(&node_of(&shop, "bound"), "cat /proc/sys/net/ipv4/ip_nonlocal_bind");
    assert_eq!(setting.trim(), "0");
}

#[test]
#[ignore = "needs root and packages"]
fn an_address_breaks_no_valid_service_with_podman() {
    an_address_breaks_no_valid_service(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn an_address_breaks_no_valid_service_with_docker() {
    an_address_breaks_no_valid_service(Runtime::Docker);
}

#[test]
#[ignore = "needs root and packages"]
fn a_deployment_fails_if_a_container_is_unhealthy_or_another_service_is_down() {
    const FILE: &str = "services:
  db: {image: 'REGISTRY/shop:1', restart: always, network_mode: none, x-systole: {nodes: [node2]}}
  web: {image: 'REGISTRY/shop:1', restart: always, network_mode: none,
        healthcheck: {test: [CMD, ls, /www], start_period: 3s, interval: 1s, retries: 3}}
";
    let shop = start(Runtime::Podman);
    deploy(&shop, FILE);

    // At its start timeout, the reason would only be that of the last check.
    let output = try_deploy(
        &shop,
        &FILE
            .replace("ls, /www],", "ls, /none], timeout: 1h,")
            .replace("healthcheck", "tty: true, healthcheck"),
    );
    assert_says(&output.unwrap_err(), "The container is unhealthy");

    shop.must("node1", "node standby node2 --force --wait=120");
    let output =
        try_deploy(&shop, &FILE.replace("healthcheck", "tty: true, healthcheck")).unwrap_err();
    assert_says(&output, "shop-db is down");
    assert_eq!(shop.json("node1", "app list").unwrap()[0]["revision"], 2);
}

#[test]
#[ignore = "needs root and packages"]
fn an_undo_removes_its_images_and_leaves_a_disabled_service_stopped() {
    const FILE: &str = "services:
  web: {image: 'REGISTRY/shop:1', restart: always, network_mode: none,
        healthcheck: {test: [CMD, sh, -c, 'ls /www'], interval: 1s, retries: 3}}
";
    let shop = start(Runtime::Podman);
    deploy(&shop, FILE);
    let next = FILE.replace("shop:1", "shop:2");

    let unhealthy = next.replace("ls /www", "echo accepts no $$((1 + 1)) clients; exit 1");
    assert_says(&try_deploy(&shop, &unhealthy).unwrap_err(), "accepts no 2 clients");
    for node in NODES {
        let images = shop.follow(node, "podman images --quiet | sort -u");
        assert_eq!(images.lines().count(), 1, "{node}: {images}");
    }

    write(&shop, &next);
    shop.run("node1", "systole app deploy --yes --healthy-time 1h --deadline 2h --detach").unwrap();
    shop.wait("the new version runs", || {
        inside(&shop, "web", "cat /www/index.html").is_some_and(|page| page == "2")
    });
    shop.must("node1", "resource disable shop-web");
    shop.wait_for(TIME_LIMIT, "the deployment has ended", || {
        !shop.must("node1", "status").contains("Deployment of shop")
    });
    shop.settle();
    assert_eq!(service(&shop, "web")["state"], "stopped");

    shop.run("node1", "systole app start shop").unwrap();
    assert_eq!(inside(&shop, "web", "cat /www/index.html").unwrap(), "1");
}
