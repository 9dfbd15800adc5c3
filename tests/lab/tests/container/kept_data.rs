//! A deployment with its defaults neither loses an application's data nor exposes its passwords.

use std::time::Duration;

use tests_lab::{Cluster, Runtime, Shop};

const TIME_LIMIT: Duration = Duration::from_secs(120);

fn start(runtime: Runtime) -> Shop {
    Shop::start_on(Cluster::lab("shop", 2), runtime).unwrap()
}

fn deploy(shop: &Shop, text: &str, options: &str) -> Result<String, String> {
    shop.write("node1", "compose.yaml", &text.replace("REGISTRY", Shop::REGISTRY)).unwrap();
    let engine = shop.runtime.name();
    shop.run(
        "node1",
        &format!("systole app deploy --yes --healthy-time 2s --engine {engine} {options}"),
    )
}

#[track_caller]
fn assert_says(output: &str, text: &str) {
    assert!(output.contains(text), "no '{text}' in:\n{output}");
}

const KEEPER: &str = "name: shop
services:
  keeper: {image: 'REGISTRY/keeper:1', restart: always, stop_grace_period: 1s, volumes: ['named:/named']}
volumes: {named: }";

/// Starts the service as Compose would, and runs a script in it.
fn compose_up(shop: &Shop, node: &str, script: &str) {
    let engine = shop.runtime.name();
    let command = format!(
        "{engine} run --detach --name shop-keeper-1 --stop-timeout 1 --label com.docker.compose.project=shop \
         --label com.docker.compose.service=keeper -v shop_named:/named {}/keeper:1
         {engine} exec shop-keeper-1 sh -c '{script}'",
        Shop::REGISTRY
    );
    shop.run(node, &command).unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn data_of_compose_on_another_node_refuses_a_deployment() {
    let shop = start(Runtime::Docker);
    shop.prepare("node2").unwrap();
    compose_up(&shop, "node2", "echo 1 >/named/row; echo 1 >/data/row; echo 1 >/upload");

    for options in ["", "--replicated disk"] {
        let refusal = deploy(&shop, KEEPER, options).unwrap_err();
        assert_says(&refusal, "shop_named/_data on node2");
        assert_says(&refusal, "/data in keeper would begin empty");
        assert_says(&refusal, "on node2, the container shop-keeper-1 has written /upload");
    }

    shop.run("node2", "docker rm --force --volumes shop-keeper-1").unwrap();
    assert_says(&deploy(&shop, KEEPER, "").unwrap_err(), "shop_named/_data on node2");

    shop.sh("node2", "touch /srv/hold").unwrap();
    shop.must("node2", "cluster stop");
    assert_says(&deploy(&shop, KEEPER, "").unwrap_err(), "has some on node2");
}

#[test]
#[ignore = "needs root and packages"]
fn a_takeover_does_not_drop_a_writable_layer() {
    let shop = start(Runtime::Podman);
    shop.run("node1", "systole resource move disk node1 --wait; systole resource clear disk")
        .unwrap();
    compose_up(&shop, "node1", "echo 1 >/named/row; echo 1 >/upload");

    let refusal = deploy(&shop, KEEPER, "--replicated disk").unwrap_err();
    assert_says(&refusal, "has written /upload outside its volumes");

    shop.run("node1", "podman exec shop-keeper-1 rm /upload").unwrap();
    deploy(&shop, KEEPER, "--replicated disk").unwrap();
    assert_eq!(
        shop.run("node1", "grep -rl 1 /var/lib/containers/storage/volumes/shop_named || true")
            .unwrap(),
        ""
    );
}

const STATELESS: &str = "name: shop
services: {web: {image: 'REGISTRY/shop:1', restart: always, stop_grace_period: 1s}}";

fn containers_outside_the_cluster_are_reported(runtime: Runtime) {
    let shop = start(runtime);
    shop.prepare("node2").unwrap();
    deploy(&shop, STATELESS, "").unwrap();
    let engine = runtime.name();
    let said = |verb: &str| shop.sh("node1", &format!("systole {verb}; true")).unwrap();
    assert!(!said("check --recheck").contains("outside the cluster"));

    compose_up(&shop, "node2", "true");
    shop.wait_for(TIME_LIMIT, "health names it", || said("health").contains("data: shop-keeper-1"));
    shop.run("node2", &format!("{engine} stop shop-keeper-1")).unwrap();
    shop.wait_for(TIME_LIMIT, "that has ended", || !said("health").contains("shop-keeper-1"));

    let has_service =
        |node: &&str| shop.run(node, &format!("{engine} ps")).unwrap().contains("shop-web");
    let node = ["node1", "node2"].into_iter().find(has_service).unwrap();
    let proxy = format!(
        "{engine} run --detach --name proxy --network shop_default {}/keeper:1",
        Shop::REGISTRY
    );
    shop.run(node, &proxy).unwrap();
    assert_says(&said("check --recheck"), "stay behind in a failover: proxy");
    assert!(!said("health").contains("proxy"));
}

#[test]
#[ignore = "needs root and packages"]
fn podmans_containers_outside_the_cluster_are_reported() {
    containers_outside_the_cluster_are_reported(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn dockers_containers_outside_the_cluster_are_reported() {
    containers_outside_the_cluster_are_reported(Runtime::Docker);
}

#[test]
#[ignore = "needs root and packages"]
fn a_login_that_is_refused_does_not_replace_the_stored_one() {
    let shop = start(Runtime::Podman);
    deploy(&shop, STATELESS, "").unwrap();
    let stored = || shop.sh("node1", "systole secret get shop-web registry_credentials").unwrap();
    let working = stored();

    let logins = format!(r#"{{"auths": {{"{}": {{"auth": "YW5uOndyb25n"}}}}}}"#, Shop::REGISTRY);
    shop.write("node1", "logins.json", &logins).unwrap();
    let again = "REGISTRY_AUTH_FILE=$PWD/logins.json systole app deploy --yes 2>&1";
    assert_says(&shop.run("node1", again).unwrap(), "refuses your login");
    assert_eq!(stored(), working);
}

/// Each version notes its start. The third then fails.
fn migrating(version: u32) -> String {
    format!(
        "name: shop
services:
  db:
    image: REGISTRY/shop:{version}
    restart: always
    stop_grace_period: 1s
    volumes: [data:/data]
    healthcheck: {{test: [CMD, ls, /ready], interval: 2s}}
    entrypoint: [sh, -c, 'echo {version} >>/data/log; [ {version} != 3 ] || exit 1; mkdir /ready; exec sleep 9999']
volumes: {{data: }}"
    )
}

#[test]
#[ignore = "needs root and packages"]
fn only_an_order_starts_the_old_version_on_migrated_data() {
    let shop = start(Runtime::Podman);
    let versions = || shop.run("node1", "uniq /srv/shop/data/log").unwrap();
    deploy(&shop, &migrating(1), "").unwrap();
    deploy(&shop, &migrating(2), "").unwrap();

    let failure = deploy(&shop, &migrating(3), "").unwrap_err();
    assert_eq!(versions(), "1\n2\n3\n");
    assert_says(&failure, "systole app rollback shop");

    shop.run("node1", "systole app rollback shop --yes --healthy-time 1s").unwrap();
    assert_eq!(versions(), "1\n2\n3\n2\n");
}

#[test]
#[ignore = "needs root and packages"]
fn passwords_in_commands_stay_out_of_the_cib() {
    let shop = start(Runtime::Podman);
    shop.write("node1", ".env", "CACHE_PASSWORD=hunter22\n").unwrap();
    let file = "name: shop
services:
  cache:
    image: REGISTRY/shop:1
    stop_grace_period: 1s
    environment: {APP_KEY: Zq7vKm2xRt}
    labels: {backup.password: sesame55}
    entrypoint: [sh, -c, 'echo ${CACHE_PASSWORD} >/given; echo uses $$APP_KEY; exec sleep 9999']
    healthcheck: {test: [CMD, sh, -c, '[ $$(cat /given) = ${CACHE_PASSWORD} ]'], interval: 2s}";
    deploy(&shop, file, "").unwrap();

    let waiting = "systole app exec -e OTHER=sesame44 shop cache sh -c \
        'until [ -e /go ]; do sleep 1; done; echo $OTHER sesame33' >/run/said 2>&1 </dev/null &";
    shop.run("node1", &format!("({waiting}); true")).unwrap();
    let mut cib = String::new();
    shop.wait_for(TIME_LIMIT, "the command runs", || {
        cib = shop.sh("node1", "cibadmin --query").unwrap();
        cib.contains("command_settings")
    });
    for password in ["hunter22", "sesame33", "sesame44", "sesame55"] {
        assert!(!cib.contains(password), "{password}");
    }

    let labels = "podman ps --format '{{.Labels}}'";
    assert_says(
        &["node1", "node2"].map(|node| shop.run(node, labels).unwrap()).concat(),
        "sesame55",
    );

    shop.run("node1", "systole app exec shop cache mkdir /go").unwrap();
    shop.wait_for(TIME_LIMIT, "the command has had its arguments", || {
        shop.sh("node1", "cat /run/said").unwrap().contains("sesame44 sesame33")
    });
    assert_says(&shop.run("node1", "systole app logs shop").unwrap(), "uses ***");
}

#[test]
#[ignore = "needs root and packages"]
fn a_service_of_an_earlier_release_is_protected_without_a_restart() {
    let shop = start(Runtime::Podman);
    shop.run("node1", "systole resource move disk node1 --wait; systole resource clear disk")
        .unwrap();
    let file = KEEPER.replace("{named: }", "{named: {x-systole: {storage: disk}}}");
    deploy(
        &shop,
        &file.replace("always", "always, healthcheck: {test: [CMD, ls], interval: 2s}"),
        "",
    )
    .unwrap();
    let container = || shop.run("node1", "podman ps --quiet").unwrap();
    let before = container();

    // As that release has left it.
    let undo = "cibadmin --delete --xpath \"//rsc_location[@id='shop-keeper.image-volumes']\"
        chmod 755 /srv/disk/shop; rm -f /run/resource-agents/*.protected";
    shop.run("node1", undo).unwrap();

    shop.wait_for(TIME_LIMIT, "it stays with its data, which is private", || {
        shop.must("node1", "config show").contains("shop-keeper.image-volumes")
            && shop.run("node1", "stat -c %a /srv/disk/shop").unwrap() == "700\n"
    });
    assert_eq!(container(), before);
}
