//! `app deploy --replicated` with an existing storage resource.

use std::time::{Duration, Instant};

use tests_lab::{Runtime, Shop, commands};

const PAGE: &str = include_str!("../../../../manual/src/applications.md");

/// `keeper` has the volume `/data` in its image. `web` fails in the versions `broken-N`.
fn compose_file() -> String {
    let registry = Shop::REGISTRY;
    format!(
        "name: shop
services:
  keeper:
    image: {registry}/keeper:1
    stop_grace_period: 1s
    restart: always
    volumes: [./files:/files, named:/named, ./settings:/settings]
  web:
    image: {registry}/shop:$TAG
    restart: always
    depends_on: [keeper]
    x-systole: {{health_port: 80}}
volumes:
  named:
"
    )
}

const DATA_FILES: &str = "/files/row /named/row /data/row /settings";

fn start(runtime: Runtime) -> Shop {
    let shop = Shop::start(runtime).unwrap();
    shop.write("node1", "compose.yaml", &compose_file()).unwrap();
    shop.write("node1", "settings", "").unwrap();
    shop.run("node1", "install -d -o 70 -g 71 -m 750 files").unwrap();
    shop.run("node1", "systole resource move disk node1 --wait; systole resource clear disk")
        .unwrap();
    shop
}

fn deploy(shop: &Shop, tag: &str, options: &str) -> Result<String, String> {
    let engine = shop.runtime.name();
    shop.run(
        "node1",
        &format!(
            "TAG={tag} systole app deploy --yes --healthy-time 1s --engine {engine} {options}"
        ),
    )
}

/// `exec` is the beginning of a command that runs a program in the container.
fn append(shop: &Shop, exec: &str, word: &str) {
    let script = format!("{exec} sh -c 'for file in {DATA_FILES}; do echo {word} >>$file; done'");
    shop.run("node1", &script).unwrap();
}

#[track_caller]
fn assert_has(shop: &Shop, exec: &str, lines: &str) {
    assert_eq!(shop.run("node1", &format!("{exec} cat {DATA_FILES}")).unwrap(), lines.repeat(4));
}

/// A service that exits is restarted until the deadline.
const FAILING: &str = "--replicated disk --deadline 30s";
const IN_SERVICE: &str = "systole app exec shop keeper";

#[test]
#[ignore = "needs root and packages"]
fn moved_data_stays_in_use_through_an_undo_a_rollback_and_a_failover() {
    let shop = start(Runtime::Podman);
    let pinned = deploy(&shop, "1", "").unwrap();
    assert!(pinned.contains("shop-keeper would not survive the loss of node1"));
    assert_eq!(pinned.matches("--replicated").count(), 1);

    // No engine knows this writer. The copy fails, and the service returns to the original.
    let writer =
        "setsid unshare --mount sh -c 'mount --bind files /mnt; echo $$ >writer; exec sleep 600'";
    shop.run(
        "node1",
        &format!("{writer} >/dev/null 2>&1 & until [ -s writer ]; do sleep 0.1; done"),
    )
    .unwrap();
    let refusal = deploy(&shop, "1", "--replicated disk").unwrap_err();
    assert!(refusal.contains("can write to /run/shop/files"), "{refusal}");
    shop.run("node1", "kill $(cat writer)").unwrap();
    append(&shop, IN_SERVICE, "before");

    assert!(deploy(&shop, "broken-2", FAILING).unwrap_err().contains("shop-web stays"));
    shop.run("node1", "systole app rollback shop --yes --healthy-time 1s").unwrap();
    append(&shop, IN_SERVICE, "after");
    shop.run("node1", "cat files/row").unwrap_err();
    assert_eq!(shop.run("node1", "find . -name row").unwrap(), "");
    let original = shop.run("node1", "cat /run/.systole-originals/*/run/shop/files/row");
    assert_eq!(original.unwrap(), "before\n");
    let owner = shop.run("node1", "stat -c '%u %g %a' /srv/disk/shop.data/files/files");
    assert_eq!(owner.unwrap(), "70 71 750\n");

    // The other node checks its readiness again after the rollback.
    shop.wait_for(Duration::from_secs(120), "the forecast is known", || {
        let preview = shop.run("node1", "TAG=2 systole app deploy --dry-run");
        preview.unwrap_or_else(|output| output).contains("shop would survive")
    });
    deploy(&shop, "2", "").unwrap();
    assert!(deploy(&shop, "2", "").unwrap().contains("up to date"));
    shop.run("node1", "systole app rollback shop --to 1 --yes --healthy-time 1s").unwrap();
    assert_has(&shop, IN_SERVICE, "before\nafter\n");

    shop.run("node1", "systole node standby node1 --wait=200").unwrap();
    shop.run("node1", "systole app status shop").unwrap();
    assert_has(&shop, IN_SERVICE, "before\nafter\n");
}

#[test]
#[ignore = "needs root and packages"]
fn the_storage_follows_a_service_that_cannot_start_beside_it() {
    let shop = start(Runtime::Podman);
    deploy(&shop, "1", "--replicated disk").unwrap();
    append(&shop, IN_SERVICE, "before");
    let since = Instant::now();

    let break_engine = "mountpoint /srv/disk
        pid=$(podman inspect -f '{{.State.Pid}}' $(podman ps -q --filter name=shop-keeper))
        echo [ >>/var/lib/containers/containers.conf
        kill -KILL $pid";
    shop.run("node1", break_engine).unwrap();

    shop.wait_for(Duration::from_secs(180), "the service runs on another node", || {
        shop.run("node1", &format!("! mountpoint /srv/disk && {IN_SERVICE} true")).is_ok()
    });
    assert_has(&shop, IN_SERVICE, "before\n");
    assert!(shop.fenced(since).is_empty());
}

fn compose_is_taken_over_or_left_running(runtime: Runtime) {
    let shop = start(runtime);
    let (engine, registry) = (runtime.name(), Shop::REGISTRY);
    let compose_up = format!(
        "{engine} run --detach --name shop-keeper-1 --restart always --stop-timeout 1 \
         --label com.docker.compose.project=shop --label com.docker.compose.service=keeper \
         -v $PWD/files:/files -v shop_named:/named -v $PWD/settings:/settings {registry}/keeper:1"
    );
    shop.run("node1", &compose_up).unwrap();
    let in_plain = format!("{engine} exec shop-keeper-1");
    append(&shop, &in_plain, "first");

    assert!(deploy(&shop, "broken-1", FAILING).unwrap_err().contains(".unused-"));
    append(&shop, &in_plain, "second");

    let output = deploy(&shop, "1", "--replicated disk").unwrap();
    assert_has(&shop, IN_SERVICE, "first\nsecond\n");
    let format = "{{.State.Running}} {{.HostConfig.RestartPolicy.Name}}";
    let state =
        shop.run("node1", &format!("{engine} inspect -f '{format}' shop-keeper-1")).unwrap();
    let is_named = output.contains(&format!("{engine} rm shop-keeper-1"));
    assert_eq!(state, if is_named { "false always\n" } else { "false no\n" });

    // Neither a backup nor Compose gets the outdated data.
    for mount in ["$PWD/files", "shop_named"] {
        let reader =
            format!("{engine} run --rm --entrypoint ls -v {mount}:/x:ro {registry}/keeper:1 /x");
        shop.run("node1", &reader).unwrap_err();
    }
    shop.run("node1", &format!("{engine} start shop-keeper-1")).unwrap_err();

    // The manual's backup and restore.
    let example = |number| {
        let commands = commands(PAGE, number).replace("shop files", "shop keeper");
        commands.replace("/uploads", "/files")
    };
    shop.run("node1", &example(1)).unwrap();
    shop.run("node1", &format!("{IN_SERVICE} rm /files/row")).unwrap();
    shop.run("node1", &example(2)).unwrap();
    assert_has(&shop, IN_SERVICE, "first\nsecond\n");

    // Here only the pull shows that the image has a volume.
    let second = compose_file().replace("  web:", &format!(
        "  other:\n    image: {registry}/keeper:1\n    stop_grace_period: 1s\n    restart: always\n  web:"
    ));
    shop.write("node1", "compose.yaml", &second).unwrap();
    assert!(!deploy(&shop, "1", "").unwrap().contains("cannot fail over"));
    assert!(deploy(&shop, "1", "").unwrap().contains("up to date"));
    shop.run("node1", "ls -d /srv/disk/shop.data/images/shop-other_data-*").unwrap();

    // The printed way back.
    shop.run("node1", "systole app remove shop --yes").unwrap();
    let (_, way_back) = output.split_once("remove the application and run").unwrap();
    for command in way_back.lines().next().unwrap().split('\'').skip(1).step_by(2) {
        shop.run("node1", command).unwrap();
    }
    shop.run("node1", &format!("{engine} start shop-keeper-1")).unwrap();
    assert_has(&shop, &in_plain, "first\nsecond\n");
}

#[test]
#[ignore = "needs root and packages"]
fn compose_with_podman_is_taken_over_or_left_running() {
    compose_is_taken_over_or_left_running(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn compose_with_docker_is_taken_over_or_left_running() {
    compose_is_taken_over_or_left_running(Runtime::Docker);
}

/// Release 2 migrates for longer than its health check allows by itself, and release 3 crashes halfway.
const MIGRATING: &str = r#"name: shop
services:
  db:
    image: REGISTRY/shop:$TAG
    restart: always
    stop_grace_period: 1s
    volumes: [data:/data]
    healthcheck: {test: [CMD, ls, /ready], interval: 2s, timeout: 10s, retries: 1}
    entrypoint:
      - sh
      - -c
      - |
        echo begin $TAG >>/data/log
        case $TAG in 2) sleep 80 ;; 3) sleep 2; exit 1 ;; esac
        echo end $TAG >>/data/log
        mkdir /ready; exec sleep 9999
volumes:
  data:
"#;

#[test]
#[ignore = "needs root and packages"]
fn a_slow_migration_finishes_and_a_failed_one_is_reported() {
    let shop = start(Runtime::Docker);
    shop.write("node1", "compose.yaml", &MIGRATING.replace("REGISTRY", Shop::REGISTRY)).unwrap();
    deploy(&shop, "1", "--replicated disk").unwrap();

    assert!(deploy(&shop, "2", "").unwrap().contains("x-systole.start_timeout"));
    let log = shop.run("node1", "systole app exec shop db cat /data/log").unwrap();
    assert_eq!(log, "begin 1\nend 1\nbegin 2\nend 2\n");

    let failure = deploy(&shop, "3", "").unwrap_err();
    assert!(failure.contains("may have migrated the data"), "{failure}");
}
