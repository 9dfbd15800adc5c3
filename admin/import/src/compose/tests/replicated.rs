use admin_ops::workloads::volume::{Backing, shortfalls};

use super::*;

const FILE: &str = "
services:
  db: {image: mariadb, volumes: ['db:/var/lib/mysql']}
  web: {image: wordpress, depends_on: [db], volumes: ['files:/var/www', {type: volume, source: files, target: /x, volume: {subpath: x}}]}
volumes:
  db: {x-systole: {replicated: 1G}}
  files: {x-systole: {replicated: 2G, group: slow}}
";

/// The cluster with the volumes `shop_db` and `shop_files`, of 1G each, as far as a deployment reads them.
fn with_volumes(cib: &Doc) -> Doc {
    let volume = |key: &str| {
        let name = format!("shop_{key}");
        let pairs = |id: &str, pairs: &[(&str, &str)]| {
            let pair = |(key, value): &(&str, &str)| {
                format!("<nvpair id='{id}-{key}' name='{key}' value='{value}'/>")
            };
            format!(
                "<instance_attributes id='{id}-p'>{}</instance_attributes>",
                String::from_iter(pairs.iter().map(pair))
            )
        };
        let copies = "node=alpha,address=10.0.0.1,device=/dev/a,mark=1 node=beta,address=10.0.0.2,device=/dev/b,mark=2";
        let disk = pairs(
            &format!("{name}-disk"),
            &[("volume", &name), ("minor", "1"), ("port", "1"), ("size", "1G"), ("copies", copies)],
        );
        let drbd = pairs(&format!("{name}-drbd"), &[("drbd_resource", &name)]);
        let mount = pairs(&name, &[("directory", &format!("/srv/shop/{key}")), ("fstype", "ext4")]);
        format!(
            "<primitive id='{name}-disk' class='ocf' provider='systole' type='volume'>{disk}</primitive>
            <master id='{name}-drbd-clone'><primitive id='{name}-drbd' class='ocf' provider='linbit' type='drbd'>{drbd}</primitive></master>
            <primitive id='{name}' class='ocf' provider='heartbeat' type='Filesystem'>{mount}</primitive>"
        )
    };
    let tie = "<rsc_colocation id='tie' rsc='shop_files-drbd-clone' with-rsc='shop_db-drbd-clone' score='INFINITY'/>";

    let xml = cib.to_compact_xml().replace("<constraints/>", "<constraints></constraints>");
    let xml =
        xml.replace("</resources>", &format!("{}{}</resources>", volume("db"), volume("files")));
    Doc::parse(&xml.replace("</constraints>", &format!("{tie}</constraints>"))).unwrap()
}

#[test]
fn each_replicated_volume_is_asked_for_once() {
    let Deployed { cib, source, .. } = deployed(FILE);
    assert_eq!(
        shortfalls(&cib, &source.volumes),
        [
            "create the volume shop_db with 1G, at /srv/shop/db",
            "create the volume shop_files with 2G, at /srv/shop/files"
        ]
    );
    assert_eq!(source.volumes[1].backing, Backing::Group("slow".to_owned()));
}

#[test]
fn existing_data_is_moved_and_its_services_are_then_free_to_fail_over() {
    let directory = Directory::with(&[]);
    let plain = FILE
        .replace("x-systole: {replicated: 1G}", "")
        .replace("x-systole: {replicated: 2G, group: slow}", "");
    let pinned = directory.deploy(&plain).unwrap();
    assert_eq!(pinned.service("db").nodes(), ["alpha"]);

    let asked = directory.deploy_onto(&pinned.cib, FILE).unwrap();
    assert_eq!(
        shortfalls(&pinned.cib, &asked.source.volumes)[1],
        "create the volume shop_files with 2G, and copy /srv/shop/files on alpha to it, which stops shop-web"
    );

    let left_behind = |asked: &Deployed| {
        admin_ops::workloads::application::data_left_behind(&pinned.cib, &asked.cib, &asked.source)
    };
    assert_eq!(left_behind(&asked), [""; 0]);
    let elsewhere = FILE.replace("replicated: 1G", "replicated: 1G, path: /srv/other");
    assert_eq!(left_behind(&directory.deploy_onto(&pinned.cib, &elsewhere).unwrap()).len(), 1);

    let before = with_volumes(&pinned.cib);
    let moved = directory.deploy_onto(&before, FILE).unwrap();
    assert_eq!(shortfalls(&before, &moved.source.volumes), ["grow the volume shop_files to 2G"]);
    assert_eq!(
        admin_ops::workloads::application::data_left_behind(&before, &moved.cib, &moved.source),
        [""; 0]
    );
    for (service, volume) in [("db", "shop_db"), ("web", "shop_files")] {
        assert!(moved.service(service).nodes().is_empty());
        assert!(moved.cib.root().find_id(&format!("app-shop-{service}.with.{volume}")).is_some());
    }
    assert!(!moved.notes.contains("different nodes"), "{}", moved.notes);
}

#[test]
fn what_a_volume_cannot_do_is_refused() {
    assert_refused(&FILE.replace("1G", "10"), "line 6: x-systole.replicated is not valid");
    assert_refused(&FILE.replace("replicated: 1G", "group: a"), "group needs x-systole.replicated");
    assert_refused(&FILE.replace("1G", "1G, shared: true"), "one place only");
    assert_refused(&FILE.replace("image: mariadb", "image: mariadb, scale: 2"), "several replicas");
    assert_refused(
        &FILE.replace("db: {x-systole", "db: {external: true, x-systole"),
        "cannot be replicated",
    );
}

#[test]
fn volumes_that_were_created_by_hand_are_tied_together() {
    let Deployed { cib, source, .. } = deployed(&FILE.replace("2G", "1G"));
    let tied = with_volumes(&cib);
    assert_eq!(shortfalls(&tied, &source.volumes), [""; 0]);

    let loose =
        tied.to_compact_xml().replace("with-rsc=\"shop_db-drbd-clone\"", "with-rsc=\"other\"");
    assert_eq!(
        shortfalls(&Doc::parse(&loose).unwrap(), &source.volumes),
        ["keep the existing volumes on one node"]
    );
}
