use std::collections::BTreeMap;

use application_workload::application::relocation::Relocation;
use serde_json::json;

use super::*;

const FILE: &str = "
services:
  db: {image: postgres, volumes: ['db:/var/lib/postgresql', './data:/data', './data/sub:/sub:ro']}
  web:
    image: web
    volumes: ['/var/run/docker.sock:/s', '/dev/dri:/dev/dri', './app.sock:/a', './site.conf:/c:ro', '/no-such/uploads:/u']
  cache: {image: redis}
volumes: {db: }
";

fn directory(replicated: &str) -> Directory {
    let directory = Directory::with(&[("data/sub/row", "1"), ("site.conf", "")]);
    Directory { replicated: replicated.parse().ok(), ..directory }
}

impl Deployed {
    fn relocation(&self) -> &Relocation {
        self.source.relocation.as_ref().unwrap()
    }

    fn sources(&self, service: &str) -> Vec<String> {
        self.service(service).mounts().into_iter().map(|[source, ..]| source).collect()
    }

    fn origins(&self) -> Vec<&str> {
        self.relocation().transfers.iter().map(|transfer| transfer.origin.source()).collect()
    }

    /// The CIB after a deployment that has put the data to use at this time.
    fn recorded(&self, at_s: i64) -> Doc {
        let Relocation { storage, paths, .. } = self.relocation();
        let paths = BTreeMap::from_iter(paths.iter().map(|path| (path, at_s)));
        let history = json!({"replicated": {"storage": storage, "paths": paths}}).to_string();

        let mut cib = self.cib.clone();
        let options = cib_model::section(cib.root(), "crm_config").unwrap().id();
        let id = [("id", "systole-application-shop")];
        let block = cib.append_with(options, "cluster_property_set", &id);
        cib.append_with(block, "nvpair", &[("id", "h"), ("name", "h"), ("value", &history)]);
        cib
    }
}

#[test]
fn all_data_moves_and_what_belongs_to_the_host_stays() {
    let directory = directory("disk");
    let own = directory.path.path().display();
    let shop = directory.deploy(FILE).unwrap();

    let on_disk = ["volumes/db", "files/data", "files/data/sub", "host/no-such/uploads"];
    let on_disk = on_disk.map(|path| format!("/mnt/disk/shop.data/{path}"));
    assert_eq!(shop.sources("db"), on_disk[..3]);
    let socket = format!("{own}/app.sock");
    assert_eq!(shop.sources("web"), ["/var/run/docker.sock", "/dev/dri", &socket, &on_disk[3]]);
    assert_eq!(shop.origins(), [format!("{own}/data")]);

    for service in ["db", "web", "cache"] {
        assert!(shop.service(service).nodes().is_empty());
        shop.has(&[&format!("rsc='shop-{service}' with-rsc='disk' score='INFINITY'")]);
    }
    shop.warns(&["uses Docker's socket"]);
}

#[test]
fn a_size_asks_for_one_volume_on_the_node_with_the_data() {
    let shop = directory("20G").deploy(FILE).unwrap();
    assert_eq!(
        admin_ops::workloads::volume::shortfalls(&shop.cib, &shop.source.volumes),
        ["create the volume shop_replicated with 20G, at /srv/shop_replicated"]
    );
    assert_eq!(shop.source.volumes[0].first.as_deref(), Some("alpha"));
}

#[test]
fn the_choice_is_remembered_in_any_directory_and_nothing_is_copied_twice() {
    let first = directory("disk").deploy(&FILE.replace("./app.sock", "/run/app.sock")).unwrap();
    let again = |at_s| {
        let file = FILE.replace("./app.sock", "/run/app.sock").replace(" './site.conf:/c:ro',", "");
        directory("").deploy_onto(&first.recorded(at_s), &file).unwrap()
    };

    let second = again(i64::MAX);
    assert!(!second.relocation().has_jobs());
    assert_eq!(second.service("db"), first.service("db"));
    second.warns(&["uses Docker's socket"]);
    again(0).warns(&["uses Docker's socket", "data has changed, but the services use its copy"]);

    let other = directory("1G").deploy_onto(&first.recorded(0), FILE).err().unwrap();
    assert!(other.contains("shop has its data on disk already"), "{other}");
}

#[test]
fn without_the_option_one_warning_names_it() {
    let notes = directory("").deploy(FILE).unwrap().notes;
    assert_eq!(notes.matches("cannot fail over").count(), 1, "{notes}");
    assert!(notes.contains("db, web cannot fail over") && notes.contains("--replicated SIZE"));
}

#[test]
fn an_earlier_definition_gets_the_copies_too() {
    let mut directory = directory("");
    let pinned = directory.deploy(FILE).unwrap();
    let mut running = pinned.cib.clone();
    pinned.service("db").enabled(true).put(&mut running, &[]);

    directory.replicated = "disk".parse().ok();
    let moved = directory.deploy_onto(&running, FILE).unwrap();
    assert_eq!(moved.origins()[0], "/srv/shop/db");

    let [previous, wanted] = [&running, &moved.cib].map(|cib| Definition::of(cib, "shop", &[]));
    let rewritten = moved.relocation().applied_to(&previous, &wanted);
    let db = rewritten.get("shop-db").unwrap();
    assert_eq!(db.mounts(), moved.service("db").mounts());
    assert_eq!(db.data_sources(), moved.service("db").data_sources());
    assert!(db.nodes().is_empty() && db.needs() == ["disk"]);
}

#[test]
fn the_volumes_and_containers_of_compose_are_taken_over() {
    fn survey() -> Engines {
        let container = |name: &str, project: &str, mounts| {
            let labels =
                json!({"com.docker.compose.project": project, "com.docker.compose.service": "db"});
            json!({"Id": name, "Name": name, "State": {"Running": true}, "Config": {"Image": "x", "Labels": labels}, "Mounts": mounts})
        };
        let volume = |name: &str, target: &str| json!([{"Type": "volume", "Name": name, "Destination": target, "RW": true}]);
        let containers = [
            container("/shop-db-1", "shop", volume(&"a".repeat(64), "/of-image")),
            container("/backup", "", volume("shop_db", "/x")),
            container("/unrelated", "other", volume("other_db", "/x")),
        ];
        let volumes = [
            json!({"Name": "shop_db", "Driver": "local"}),
            json!({"Name": "nfs", "Driver": "local", "Options": {"type": "nfs"}}),
        ];

        let mut engines = Engines::default();
        engines.add("docker", &containers, &volumes);
        engines
    }

    let directory = Directory { survey: Some(survey), ..directory("disk") };
    let file = "services: {db: {image: x, volumes: ['db:/db', 'nfs:/n']}}\nvolumes: {db: , nfs: {external: true}}";
    let shop = directory.deploy(file).unwrap();

    assert_eq!(shop.service("db").runtime(), "docker");
    assert_eq!(shop.origins(), ["shop_db", &"a".repeat(64)]);
    let names = shop.relocation().containers.iter().map(|container| container.name.as_str());
    assert_eq!(Vec::from_iter(names), ["shop-db-1", "backup"]);
    assert_eq!(shop.service("db").image_volumes_on(&shop.relocation().storage), ["/of-image"]);
    shop.warns(&[
        "db cannot fail over, because nfs is on the disk of alpha; --replicated leaves",
        "the container backup mounts data that moves",
    ]);

    let missing = directory.deploy(&file.replace("nfs", "gone")).err().unwrap();
    assert!(missing.contains("the external volume gone does not exist"), "{missing}");
}

#[test]
fn what_the_storage_cannot_take_is_refused() {
    for (replicated, service, reason) in [
        ("1G", "scale: 2, volumes: ['./data:/d']", "the service has several replicas"),
        ("disk", "volumes: ['/mnt:/d']", "/mnt contains the storage disk"),
        ("dsik", "volumes: ['./data:/d']", "the storage dsik does not exist"),
    ] {
        let file = format!("services: {{a: {{image: x, {service}}}}}");
        let error = directory(replicated).deploy(&file).err().unwrap();
        assert!(error.contains(reason), "{error}");
    }
    "20".parse::<Replication>().unwrap_err();
}

#[test]
fn links_that_a_copy_would_break_are_refused() {
    let directory = directory("disk");
    let own = directory.path.path();
    std::fs::create_dir(own.join("big")).unwrap();
    for (link, target) in [("alias", "data"), ("data/uploads", "../big"), ("data/current", "sub")] {
        std::os::unix::fs::symlink(target, own.join(link)).unwrap();
    }
    let with = |mount: &str| {
        directory.deploy(&format!(
            "services: {{db: {{image: db, volumes: ['./data:/data', '{mount}']}}}}"
        ))
    };

    for (mount, reason) in [
        ("./alias:/alias", "would become two copies"),
        ("./alias/sub:/sub:ro", "would become two copies"),
        ("./data/uploads:/uploads", "would still lead to ../big"),
    ] {
        let error = with(mount).err().unwrap();
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(with("./data/current:/current").unwrap().origins().len(), 1);
}

#[test]
fn an_original_is_never_used_again_in_place_of_its_copy() {
    let file = |mount: &str| format!("services: {{db: {{image: db, volumes: ['{mount}']}}}}");
    let directory = directory("disk");
    let first = directory.deploy(&file("./data/sub:/sub")).unwrap();

    let read_only = directory.deploy_onto(&first.recorded(0), &file("./data/sub:/sub:ro")).unwrap();
    assert_eq!(read_only.sources("db"), ["/mnt/disk/shop.data/files/data/sub"]);

    let error = directory.deploy_onto(&first.recorded(0), &file("./data:/data")).err().unwrap();
    assert!(error.contains("has moved to /mnt/disk/shop.data/files/data/sub"), "{error}");
}
