//! `systole app exec`, `run`, `stop` and `start`, from a node that does not run the service.

use tests_lab::{Cluster, Runtime, Shop};

const FILE: &str = "services:
  db:
    image: REGISTRY/postgres:17
    volumes: ['data:/var/lib/postgresql/data']
    restart: always
  migrate: {image: 'REGISTRY/shop:1', command: [migrate], depends_on: [db]}
  web:
    image: REGISTRY/shop:1
    ports: ['8080:80']
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes:
  data: {x-systole: {node: node2}}
";
const OVERRIDE: &str = "services: {db: {environment: {DB_PASSWORD: sesame}}}";

fn commands_find_the_node_of_a_service(runtime: Runtime) {
    let shop = Shop::start_on(Cluster::lab("daily", 2), runtime).unwrap();
    shop.write("node1", "compose.yaml", &FILE.replace("REGISTRY", Shop::REGISTRY)).unwrap();
    shop.write("node1", "production.yaml", OVERRIDE).unwrap();
    let app = |words: &str| shop.run("node1", &format!("systole app {words}"));
    let engine = runtime.name();

    // Before the first deployment, a command starts only what its service depends on.
    let first = format!(
        "run --rm -f compose.yaml -f production.yaml --engine {engine} --entrypoint 'busybox echo' shop migrate hello"
    );
    assert_eq!(app(&first).unwrap().lines().find(|line| *line == "hello"), Some("hello"));
    assert_eq!(shop.follow("node2", &format!("{engine} ps --quiet")).lines().count(), 1);

    app(&format!(
        "deploy -f compose.yaml -f production.yaml --yes --healthy-time 1s --engine {engine}"
    ))
    .unwrap();

    let script = r#"sh -c 'printf "%s\t" $DB_PASSWORD; echo no >&2; exit 7' 2>errors || echo $?; cat errors"#;
    for verb in ["exec", "run"] {
        assert_eq!(app(&format!("{verb} shop db {script}")).unwrap(), "sesame\t7\nno\n", "{verb}");
    }
    let history = shop.must("node1", "history list");
    assert!(
        history.contains("command 'sh' in shop-db-") && !history.contains("printf"),
        "{history}"
    );

    // A new container has the peers and the data of its service, but not its port.
    app("run shop migrate").unwrap();
    app("run shop web migrate").unwrap();
    let migrations = "cat /var/lib/postgresql/data/migrations";
    assert_eq!(app(&format!("exec shop db {migrations}")).unwrap(), "0\n1\n1\n1\n");

    assert!(app("exec shop db cat /bin/busybox >/dev/null").unwrap_err().contains("beyond 64 KiB"));
    for verb in ["exec", "run"] {
        let output = app(&format!("{verb} --timeout 5s shop db sleep 987")).unwrap_err();
        assert!(output.contains("was killed"), "{output}");
    }
    shop.wait("nothing is left", || shop.sh("node2", "pgrep -f 'sleep 98[7]'").is_err());
    assert!(!shop.follow("node2", &format!("{engine} ps --all")).contains("-run-"));

    assert!(
        shop.run("node1", "(sleep 5; echo x) | systole app exec shop db cat")
            .unwrap_err()
            .contains("would not get it")
    );

    streams_are_handed_over(&shop);

    let containers = || shop.follow("node2", &format!("{engine} ps --quiet")).lines().count();
    app("stop shop web").unwrap();
    assert_eq!(containers(), 1);
    app("stop shop").unwrap();
    assert_eq!(containers(), 0);
    assert!(app("exec shop db true").unwrap_err().contains("is not running"));
    assert_eq!(app(&format!("run shop db {migrations}")).unwrap(), "0\n1\n1\n1\n");

    app("start shop").unwrap();
    assert_eq!(containers(), 2);
    assert_eq!(shop.json("node1", "app status shop").unwrap()["modified"], false);

    // Write access to all resources is not full write access.
    shop.add_users("node1").unwrap();
    shop.follow(
        "node1",
        "systole acl role create all write xpath=/cib; systole acl user create ann all
        systole acl role create some read xpath=/cib write xpath=//resources; systole acl user create eve some
        systole property set enable-acl=true",
    );
    let exec_as = |user: &str| {
        let become_user = format!("setpriv --reuid {user} --regid haclient --clear-groups");
        shop.run("node1", &format!("cd /; {become_user} /run/tools/systole app exec shop db true"))
    };
    exec_as("ann").unwrap();
    assert!(exec_as("eve").unwrap_err().contains("not permitted"));
}

/// On the container's own node.
fn streams_are_handed_over(shop: &Shop) {
    for verb in ["exec", "run"] {
        let command = format!("systole app {verb}");
        shop.follow(
            "node2",
            &format!("{command} -T shop db cat </bin/busybox | cmp - /bin/busybox"),
        );

        let settings =
            format!("{command} -e A=b -w /bin shop db sh -c 'echo $A $PWD; exit 3' || echo $?");
        assert_eq!(shop.follow("node2", &settings), "b /bin\n3\n");
        shop.follow(
            "node2",
            &format!("sleep 5 | script -qec '{command} -it shop db busybox test -t 1' /dev/null"),
        );

        shop.follow("node2", &format!(
            "{command} shop db sleep 986 >/dev/null 2>&1 & until pgrep -xf 'sleep 986'; do sleep 0.2; done; kill $!"
        ));
        shop.wait("the command ends with its client", || {
            shop.sh("node2", "pgrep -xf 'sleep 986'").is_err()
                && shop.sh("node2", &format!("{command} shop db true")).is_ok()
        });
    }
    assert_eq!(
        shop.follow("node2", "systole app run --entrypoint 'busybox echo' shop migrate"),
        "\n"
    );
}

#[test]
#[ignore = "needs root and packages"]
fn commands_find_the_node_of_a_service_with_podman() {
    commands_find_the_node_of_a_service(Runtime::Podman);
}

#[test]
#[ignore = "needs root and packages"]
fn commands_find_the_node_of_a_service_with_docker() {
    commands_find_the_node_of_a_service(Runtime::Docker);
}

/// A container keeps a file system mounted after the host has unmounted it.
#[test]
#[ignore = "needs root and packages"]
fn a_one_off_container_outlasts_neither_its_storage_nor_its_daemon() {
    const FILE: &str = "services:
  db: {image: 'REGISTRY/postgres:17', volumes: ['data:/var/lib/postgresql/data'], stop_grace_period: 1s}
volumes:
  data: {x-systole: {storage: store, path: /srv/data}}
";
    let shop = Shop::start_on(Cluster::lab("one-off", 2), Runtime::Podman).unwrap();
    shop.write("node1", "compose.yaml", &FILE.replace("REGISTRY", Shop::REGISTRY)).unwrap();
    shop.follow(
        "node1",
        "systole resource create store ocf:systole:dummy meta resource-stickiness=100
        systole resource move store node2 --wait=60",
    );
    shop.run("node1", "systole app deploy compose.yaml --yes --healthy-time 1s").unwrap();
    let is_running = || shop.sh("node2", "pgrep -xf 'sleep 987'").is_ok();
    let begin = || {
        shop.follow("node1", "(systole app run shop db sleep 987 >/run/result 2>&1 || true; echo ended >>/run/result) >/dev/null 2>&1 &");
        shop.wait("the command runs", is_running);
    };
    let result = || {
        shop.wait("the client ends", || shop.sh("node1", "grep -x ended /run/result").is_ok());
        shop.follow("node1", "cat /run/result")
    };

    begin();
    shop.must("node1", "resource disable store --wait=120");
    assert!(!is_running());
    assert!(result().contains("killed, because store was stopped"), "{}", result());

    shop.must("node1", "resource enable store --wait=120");
    begin();
    shop.kill_daemon("node2");
    shop.start_daemon("node2");
    assert!(result().contains("node2"), "{}", result());
    shop.wait("the container is gone", || !is_running());
}
