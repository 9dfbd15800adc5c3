//! Projects with several files, and what is reported about the contents of a file.

use admin_ops::workloads::application::{Plan, Settings};

use super::*;

fn environment(shop: &Deployed, service: &str) -> Vec<String> {
    let all = shop.payload(service).environment;
    all.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

#[test]
fn later_files_override_earlier_ones() {
    let mut directory = Directory::with(&[
        (
            "prod.yaml",
            "services:
  test:
    environment: {B: 2, C: , D: !reset }
    command: b c
    ports: ['81:80', {target: 80, published: 80}]
    dns: 192.0.2.2
    labels: !reset {}
    cap_add: !override [KILL]
    user:
    depends_on: {db: {condition: service_healthy}}
    unknown: 1
  debug: !reset
",
        ),
        ("local.yaml", "services: {db: {image: y}}"),
    ]);
    directory.overrides = vec!["prod.yaml", "local.yaml"];
    let shop = directory
        .deploy(
            "services:
  test: {image: x, environment: [A=1, B=1, C=1, D=1], command: [a], ports: ['80:80'], dns: 192.0.2.1,
         labels: {a: b}, cap_add: [CHOWN], user: '5', depends_on: [db]}
  db: {image: x}
  debug: {image: x}",
        )
        .unwrap();

    shop.warns(&["unknown is ignored in test (line 11 of /"]);
    assert_eq!(shop.source.services, ["shop-db", "shop-test"]);
    assert_eq!(environment(&shop, "test"), ["A=1", "B=2"]);
    assert_eq!(shop.words("test", "run-command"), ["b", "c"]);
    assert_eq!(shop.service("test").ports(), ["80:80", "81:80"]);
    assert_eq!(
        shop.words("test", "options"),
        ["--user=5", "--cap-add=KILL", "--dns=192.0.2.1", "--dns=192.0.2.2"]
    );
    assert!(shop.service("db").image().ends_with("/y"));
    assert!(shop.service("db").parameter("health_from_image").is_some());
}

#[test]
fn an_included_file_has_its_own_directory_and_variables() {
    let mut directory = Directory::with(&[
        (
            "db/compose.yaml",
            "name: other
include: [../cache.yaml]
services:
  db: {image: 'pg:$TAG-$OUTER', env_file: db.env, environment: [TAG], secrets: [key], volumes: ['./init:/init:ro']}
secrets: {key: {file: key}}",
        ),
        ("db/.env", "TAG=17\nOUTER=inner"),
        ("db/db.env", "A=1"),
        ("db/key", "k"),
        ("db/init", "i"),
        ("cache.yaml", "services: {cache: {image: x}}"),
    ]);
    directory.variables.insert("OUTER".to_owned(), "outer".to_owned());
    let shop = directory
        .deploy("include: [{path: db/compose.yaml}]\nservices: {web: {image: x, depends_on: [db]}, db: {user: '5'}}")
        .unwrap();

    shop.warns(&[]).has(&["library/pg:17-outer --user=5"]);
    assert_eq!(shop.source.services, ["shop-cache", "shop-db", "shop-web"]);
    assert_eq!(environment(&shop, "db"), ["A=1", "TAG=17"]);
    assert_eq!(Vec::from_iter(shop.payload("db").mounts.keys()), ["/init", "/run/secrets/key"]);
}

#[test]
fn a_wrong_include_names_its_file() {
    let directory = Directory::with(&[
        ("loop.yaml", "include: [loop.yaml, loop.yaml]"),
        ("bad.yaml", "services:\n  a: {build: .}"),
    ]);
    for (include, reason) in [
        ("loop.yaml", "includes itself"),
        ("bad.yaml", "bad.yaml: the service a: it has no image"),
        ("missing.yaml", "missing.yaml"),
        ("'oci://example.org/a'", "not a local file"),
        ("{path: bad.yaml, file: x}", "no setting file"),
    ] {
        let error = directory.deploy(&format!("include: [{include}]")).err().unwrap();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_file_of_the_project_is_stored_although_its_path_is_absolute() {
    let directory = Directory::with(&[("site.conf", "a")]);
    let path = directory.path.path().join("site.conf");
    let text = format!("services: {{a: {{image: x, volumes: ['{}:/conf:ro']}}}}", path.display());
    let shop = directory.deploy(&text).unwrap();
    assert!(shop.warns(&[]).payload("a").mounts.contains_key("/conf"));

    Directory::with(&[]).deploy(&text).unwrap().warns(&["per_node if every node has it"]);
}

#[test]
fn a_volume_keeps_its_name_unless_that_would_leave_data_behind() {
    let directory = Directory::with(&[]);
    let with = |volume: &str| {
        format!("services: {{a: {{image: x, volumes: ['v:/v']}}}}\nvolumes: {{v: {volume}}}")
    };

    let named = directory.deploy(&with("{name: aio}")).unwrap();
    assert_eq!(named.words("a", "options"), ["--volume=aio:/v"]);
    assert_eq!(named.service("a").nodes(), ["alpha"]);
    let renamed = directory.deploy_onto(&named.cib, &with("{name: other}")).unwrap();
    let left = admin_ops::workloads::application::data_left_behind(
        &named.cib,
        &renamed.cib,
        &renamed.source,
    );
    assert!(left.concat().contains("in aio, but shop-a would use other"), "{left:?}");

    // This is what `docker compose config` writes.
    let usual = directory.deploy(&with("{name: shop_v}")).unwrap();
    usual.warns(&["cannot fail over"]).has(&["source-dir='/srv/shop/v'"]);
    directory
        .deploy_onto(&usual.cib, &with("{name: aio}"))
        .unwrap()
        .warns(&["cannot fail over", "the runtime has no volume named aio"])
        .has(&["source-dir='/srv/shop/v'"]);

    assert_refused(&with("{name: 'v-{{.Task.Slot}}'}"), "only Swarm expands");
}

#[test]
fn surprising_values_are_reported() {
    let directory = Directory::with(&[("a.env", "A=  # optional\nB=#b\nC= \"#c\"\n")]);
    let shop = directory
        .deploy(
            "services: {a: {image: x, env_file: a.env, hostname: 'a-{{.Task.Slot}}',
              environment: {DB_PASSWORD: sesame}, command: [serve, sesame],
              healthcheck: {test: mysqladmin ping -psesame}}}",
        )
        .unwrap();

    shop.warns(&[
        "what looks like a comment is the value of A",
        "a gets the template {{.Task.Slot}} as text",
    ]);
    assert_eq!(environment(&shop, "a")[0], "A=# optional");
}

#[test]
fn every_port_that_opens_to_the_network_is_reported() {
    let shop = deployed(
        "services:
  a: {image: x, ports: ['80:80', '127.0.0.1:81:81', 82]}
  b: {image: x, expose: [6379], networks: [own], x-systole: {address: 10.0.0.5}}
  c: {image: x, network_mode: host}
networks: {own: }",
    );
    shop.warns(&["the port 82 of a is open", "under expose (6379) is open to whoever reaches"]);

    let warnings = |before: &Doc| {
        let plan = Plan::deployment(before, &shop.cib, shop.source.clone(), &Settings::default());
        plan.unwrap().warnings
    };
    assert_eq!(
        warnings(&Doc::parse(CLUSTER).unwrap()),
        [
            "shop-a becomes reachable from the network on port 80, port 82",
            "shop-b becomes reachable from the network on port 6379 of 10.0.0.5",
            "shop-c becomes reachable from the network on every port that it listens on",
        ]
    );
    assert_eq!(warnings(&shop.cib), [""; 0]);
}
