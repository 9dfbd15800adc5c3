//! Which services run together, which apart, and what is reported if that cannot be arranged.

use super::*;

fn follows(shop: &Deployed, service: &str) -> Vec<String> {
    let colocations = shop.service(service).colocations().into_iter();
    colocations.filter(|(_, score)| *score > 0).map(|(id, _)| id).collect()
}

/// Deploys another application onto a cluster.
fn deploy_as(name: &str, before: &Doc, text: &str) -> Deployed {
    let mut directory = Directory::with(&[]);
    directory.variables.insert("COMPOSE_PROJECT_NAME".to_owned(), name.to_owned());
    directory.deploy_onto(before, text).unwrap()
}

fn cluster() -> Doc {
    Doc::parse(CLUSTER).unwrap()
}

#[test]
fn replicas_that_can_share_a_node_stay_with_their_peer() {
    let shop = deployed("services: {queue: {image: x}, worker: {image: x, scale: 2}}");
    shop.warns(&[]);
    assert_eq!(follows(&shop, "worker"), ["shop-queue"]);
    assert_eq!(shop.service("worker").setting("replicas-per-host").unwrap(), "2");
}

#[test]
fn a_peer_out_of_reach_is_reported_although_its_name_is_not_in_the_file() {
    deployed("services: {redis: {image: x}, vote: {image: x, scale: 2, ports: ['80:80']}}")
        .warns(&["vote cannot always resolve redis, because replicas run on nodes without it"]);

    // The service in the middle can follow only one of them.
    deployed(
        "services:
  a: {image: x, networks: [one], x-systole: {nodes: [alpha]}}
  b: {image: x, networks: [one, two]}
  c: {image: x, networks: [two], x-systole: {nodes: [beta]}}
networks: {one: , two: }",
    )
    .warns(&["b cannot always resolve c, because data or placement", "c cannot always resolve b"]);
}

#[test]
fn an_address_does_not_separate_a_service_from_its_peers() {
    let shop = deployed(
        "services: {db: {image: x}, web: {image: x, ports: ['8080:80'], x-systole: {address: 10.0.0.5}}}",
    );
    shop.warns(&[]);
    assert_eq!(follows(&shop, "web"), ["shop-db"]);
    // The address does not offer port 80.
    assert!(!shop.xml().contains("--add-host"));
}

const PROXY: &str = "services: {proxy: {image: x, ports: ['80:80'], networks: [edge]}}
networks: {edge: {name: edge}}";

fn site(settings: &str) -> String {
    format!(
        "services: {{web: {{image: x, networks: [edge], {settings}}}}}\nnetworks: {{edge: {{external: true}}}}"
    )
}

#[test]
fn applications_that_share_a_network_run_together_without_a_cycle() {
    let front = deploy_as("front", &cluster(), PROXY);
    let shop = deploy_as("shop", &front.cib, &site(""));
    assert_eq!(follows(shop.warns(&[]), "web"), ["front-proxy"]);

    let blog = deploy_as("blog", &shop.cib, &site(""));
    for (name, text) in [("front", PROXY.to_owned()), ("shop", site("")), ("blog", site(""))] {
        let again = deploy_as(name, &blog.cib, &text);
        assert_eq!(Definition::of(&again.cib, name, &[]), Definition::of(&blog.cib, name, &[]));
    }

    // A revision outlives the application that it has followed.
    let revision = Definition::of(&shop.cib, "shop", &[]);
    assert_eq!(revision.fitting(&shop.cib), revision);
    assert_eq!(revision.fitting(&cluster()).services[0].colocations(), []);
}

fn with_three_disks() -> Doc {
    let disk = &CLUSTER[CLUSTER.find("<primitive").unwrap()..CLUSTER.find("</resources>").unwrap()];
    let disks = ["disk", "two", "three"].map(|id| disk.replace("disk", id)).concat();
    Doc::parse(&CLUSTER.replace(disk, &disks)).unwrap()
}

fn site_with_data(storage: &str, networks: &str) -> String {
    format!(
        "services: {{web: {{image: x, networks: [{networks}], volumes: ['v:/v']}}}}
volumes: {{v: {{x-systole: {{storage: {storage}}}}}}}
networks: {{a: {{external: true}}, b: {{external: true}}}}"
    )
}

fn ties(cib: &Doc) -> Vec<String> {
    let sides =
        |tie: cib_xml::Node<'_>| ["rsc", "with-rsc"].map(|side| tie.attr(side).unwrap()).join(" ");
    Vec::from_iter(application::storage_ties(cib).map(|(_, tie)| sides(tie)))
}

#[test]
fn applications_stay_together_when_the_one_that_they_follow_is_removed() {
    use admin_ops::workloads::application::{Plan, Settings};

    let mut cib = with_three_disks();
    for (name, storage) in [("first", "disk"), ("blog", "two"), ("shop", "three")] {
        cib = deploy_as(name, &cib, &site_with_data(storage, "a")).cib;
    }
    assert_eq!(ties(&cib), ["two disk", "three disk"]);

    let after = Plan::removal(&cib, "first", &Settings::default()).unwrap().after;
    assert_eq!(ties(&after), ["three two"]);
    let shop = Definition::of(&after, "shop", &[]);
    assert!(shop.services[0].colocations().iter().any(|(id, _)| id == "blog-web"), "{shop:?}");

    // A deployment would have chosen the same.
    for (name, storage) in [("blog", "two"), ("shop", "three")] {
        let again = deploy_as(name, &after, &site_with_data(storage, "a")).cib;
        assert_eq!(Definition::of(&again, name, &[]), Definition::of(&after, name, &[]));
    }
}

#[test]
fn the_storage_of_applications_that_share_a_network_is_tied_without_a_cycle() {
    let mut cib = with_three_disks();
    let file = site_with_data;

    // Only the proxy connects the sites.
    let all =
        [("blog", file("disk", "a")), ("shop", file("two", "b")), ("front", file("three", "a, b"))];
    for (name, text) in all.iter().chain(&all) {
        let deployed = deploy_as(name, &cib, text);
        assert!(!deployed.notes.contains("cannot always"), "{}", deployed.notes);
        cib = deployed.cib;
    }
    assert_eq!(ties(&cib), ["three disk", "two disk"]);

    application::delete(&mut cib, "front-web");
    assert_eq!(ties(&cib), [""; 0]);
}

#[test]
fn new_data_joins_the_peers_in_another_application_or_that_is_reported() {
    let pinned = PROXY.replace("image: x", "image: x, volumes: ['v:/v']")
        + "\nvolumes: {v: {x-systole: {node: beta}}}";
    let front = deploy_as("front", &cluster(), &pinned);

    let shop = deploy_as("shop", &front.cib, &site("volumes: [/data]"));
    assert_eq!(shop.warns(&["web cannot fail over"]).service("web").nodes(), ["beta"]);

    deploy_as("shop", &front.cib, &site("x-systole: {nodes: [alpha]}"))
        .warns(&["web cannot always resolve front-proxy", "front-proxy cannot always resolve web"]);
}

#[test]
fn applications_with_the_same_port_are_kept_apart() {
    let front = deploy_as("front", &cluster(), PROXY);
    let shop = deploy_as("shop", &front.cib, "services: {web: {image: x, ports: ['79-81:79-81']}}");
    shop.warns(&["web and front-proxy publish the same port"])
        .has(&["rsc='shop-web' with-rsc='front-proxy' score='-INFINITY'"]);

    let again = deploy_as("front", &shop.cib, PROXY);
    assert_eq!(again.warns(&["proxy and shop-web publish"]).xml().matches("-INFINITY").count(), 1);
}

#[test]
fn a_replica_that_loses_its_node_to_another_service_is_reported() {
    deployed(
        "services:
  app: {image: x, scale: 2, ports: ['80:80'], network_mode: bridge}
  proxy: {image: x, ports: ['80:80'], network_mode: bridge}",
    )
    .warns(&["3 containers need port 80 on 2 nodes, so 1 of them will not run"])
    .has(&["rsc='shop-app' with-rsc='shop-proxy' score='-INFINITY'"]);
}

fn with_volume(writer: &str, reader: &str) -> String {
    format!(
        "services:
  fill: {{image: x, network_mode: none, volumes: ['files:/out'], {writer}}}
  web: {{image: x, network_mode: bridge, volumes: ['files:/www:ro'], {reader}}}
volumes: {{files: {{x-systole: {{per_node: true}}}}}}"
    )
}

#[test]
fn a_job_cannot_fill_a_volume_that_each_node_has_for_itself() {
    let waits = "depends_on: {fill: {condition: service_completed_successfully}}";
    for reader in [waits.to_owned(), format!("{waits}, scale: 2, ports: ['80:80']")] {
        assert_refused(&with_volume("", &reader), "fills /srv/shop/files on one node only");
    }

    let on_beta = "x-systole: {nodes: [beta]}";
    deployed(&with_volume(on_beta, &format!("{waits}, {on_beta}"))).warns(&[]);
    deployed(&with_volume("restart: 'no'", "")).warns(&["on one node only"]);
}

#[test]
fn a_reader_stays_with_the_writer_of_its_volume_or_is_reported() {
    let shop = deployed(&with_volume("restart: always", ""));
    assert_eq!(follows(shop.warns(&[]), "web"), ["shop-fill"]);

    deployed(&with_volume("restart: always", "scale: 2, ports: ['80:80']"))
        .warns(&["web cannot always see what fill writes to /srv/shop/files"]);
    deployed(&with_volume("deploy: {mode: global}", "scale: 2, ports: ['80:80']")).warns(&[]);
}

#[test]
fn placement_becomes_constraints() {
    let labelled = CLUSTER.replace(
        r#"uname="beta"/>"#,
        r#"uname="beta"><instance_attributes id="b"><nvpair id="b-d" name="disk" value="ssd"/></instance_attributes></node>"#,
    );
    let deploy = |settings: &str| {
        let text = format!("services: {{a: {{image: x, {settings}}}}}");
        Directory::with(&[]).deploy_onto(&Doc::parse(&labelled).unwrap(), &text)
    };
    let placed =
        |constraint: &str| format!("deploy: {{placement: {{constraints: [{constraint}]}}}}");

    let shop = deploy(&placed("node.hostname == beta, node.role==manager")).unwrap();
    assert_eq!(shop.warns(&[]).service("a").nodes(), ["beta"]);

    let shop = deploy(&placed("node.labels.disk == ssd, node.hostname != alpha")).unwrap();
    shop.has(&[
        "attribute='disk' operation='ne' value='ssd'",
        "'#uname' operation='eq' value='alpha'",
    ]);
    assert_eq!(shop.warns(&[]).service("a").nodes(), [""; 0]);

    let shop = deploy(&format!("volumes: [/data], {}", placed("node.labels.disk == ssd"))).unwrap();
    assert_eq!(shop.service("a").nodes(), ["beta"]);

    let global = "deploy: {mode: global, placement: {constraints: [node.labels.disk != ssd]}}";
    assert_eq!(deploy(global).unwrap().service("a").replicas(), 1);
    let limited = deploy("deploy: {replicas: 4, placement: {max_replicas_per_node: 2}}").unwrap();
    assert_eq!(limited.service("a").setting("replicas-per-host").unwrap(), "2");

    deploy(&placed("node.role == worker"))
        .unwrap()
        .warns(&["deploy.placement.constraints is ignored"]);
    assert!(deploy(&placed("node.labels.disk == tape")).err().unwrap().contains("no node meets"));
    assert!(deploy(&placed("node.hostname == gamma")).err().unwrap().contains("does not exist"));
}

#[test]
fn a_service_waits_for_a_database_or_another_resource() {
    let databases = r#"<resources>
<clone id="pg-clone"><meta_attributes id="pg-m"><nvpair id="pg-p" name="promotable" value="true"/></meta_attributes>
<primitive id="pg" class="ocf" provider="systole" type="postgresql"/></clone>
<primitive id="pg-address" class="ocf" provider="systole" type="vip"><instance_attributes id="pg-a">
<nvpair id="pg-ip" name="ip" value="10.0.0.9"/></instance_attributes></primitive>"#;
    let deploy = |cluster: &str, settings: &str| {
        let text = format!("services: {{web: {{image: x, {settings}}}}}");
        Directory::with(&[]).deploy_onto(&Doc::parse(cluster).unwrap(), &text)
    };
    let cluster = CLUSTER.replace("<resources>", databases);

    deploy(&cluster, "x-systole: {depends_on: [pg, disk]}").unwrap().warns(&[]).has(&[
        "first='pg-address' then='shop-web' symmetrical='false'",
        "first='disk' then='shop-web' symmetrical='false'",
        "--add-host=pg:10.0.0.9",
    ]);
    deploy(&cluster.replace("pg-address", "other"), "x-systole: {depends_on: [pg]}")
        .unwrap()
        .has(&["first='pg-clone' first-action='promote' then='shop-web' then-action='start'"]);

    assert!(deploy(&cluster, "depends_on: [pg]").err().unwrap().contains("x-systole.depends_on"));
    assert!(
        deploy(CLUSTER, "x-systole: {depends_on: [pg]}").err().unwrap().contains("does not exist")
    );
}
