//! What a deployment adopts beside the data, and what it does about the original.

use admin_ops::workloads::application::{Plan, Settings};
use serde_json::{Value, json};

use super::*;

fn container(project: &str, service: &str, image: (&str, &str), mounts: &[&str]) -> Value {
    let name = format!("{project}-{service}-1");
    let labels =
        json!({"com.docker.compose.project": project, "com.docker.compose.service": service});
    let mount =
        |source: &&str| json!({"Type": "volume", "Name": source, "Destination": "/d", "RW": false});
    json!({
        "Id": name, "Name": name, "Image": format!("sha256:{}", image.1), "State": {"Running": true},
        "Config": {"Image": image.0, "Labels": labels}, "Mounts": Vec::from_iter(mounts.iter().map(mount)),
    })
}

/// `postgres` has been pulled again since `db` was started. `tool` has no container.
fn survey() -> Engines {
    let containers = [
        container("shop", "db", ("postgres", "16"), &["shop_db"]),
        container("shop", "web", ("web:1", "a1"), &[]),
        container("restic", "nightly", ("restic", "bb"), &["shop_db"]),
        container("borg", "all", ("borg", "cc"), &["/volumes"]),
        container("other", "db", ("postgres", "15"), &["other_db"]),
    ];
    let volume =
        json!({"Name": "shop_db", "Driver": "local", "Mountpoint": "/volumes/shop_db/_data"});
    let images = [
        json!({"Id": "sha256:17", "RepoTags": ["postgres:latest"], "RepoDigests": ["postgres@sha256:d17"]}),
        json!({"Id": "sha256:16", "RepoTags": [], "RepoDigests": ["postgres@sha256:d16"]}),
        json!({"Id": "sha256:70", "RepoTags": ["tool:latest"]}),
    ];

    let mut engines = Engines::default();
    engines.add("docker", &containers, &[volume]);
    engines.add_images("docker", &images);
    engines
}

const FILE: &str = "
services:
  db: {image: postgres, volumes: ['db:/d']}
  dump: {image: postgres}
  tool: {image: tool}
  web: {image: 'web:2'}
volumes: {db: }
";

fn on_disk(files: &[(&str, &str)]) -> Directory {
    Directory { replicated: "disk".parse().ok(), ..Directory::with(files) }
}

fn take_over(file: &str) -> Deployed {
    Directory { survey: Some(survey), ..on_disk(&[]) }.deploy(file).unwrap()
}

fn plan(before: &Doc, shop: &Deployed) -> anyhow::Result<Plan> {
    Plan::deployment(before, &shop.cib, shop.source.clone(), &Settings::default())
}

fn effects(before: &Doc, shop: &Deployed) -> String {
    plan(before, shop).unwrap().effects.join("\n")
}

fn pulling() -> Directory {
    Directory { pull: true, ..Directory::with(&[]) }
}

#[test]
fn a_takeover_keeps_the_images_unless_an_upgrade_is_asked_for() {
    let shop = take_over(FILE);
    let kept = Vec::from_iter(shop.source.kept.iter().map(|(id, image)| format!("{id} {image}")));
    assert_eq!(
        kept,
        ["shop-db 16 postgres@sha256:d16", "shop-dump 16 postgres@sha256:d16", "shop-tool 70"]
    );
    assert!(shop.notes.contains("web changes its image: the container shop-web-1 has web:1"));

    let before = Doc::parse(CLUSTER).unwrap();
    let upgrade = "Pull postgres, which may be another version than shop-db has run";
    assert!(!effects(&before, &shop).contains(upgrade));
    let pulled = Directory { survey: Some(survey), pull: true, ..on_disk(&[]) }.deploy(FILE);
    assert!(effects(&before, &pulled.unwrap()).contains(upgrade));
    let always = take_over(&FILE.replace("db: {image", "db: {pull_policy: always, image"));
    assert!(effects(&before, &always).contains(upgrade));
}

#[test]
fn an_update_keeps_the_pin_of_latest_and_shares_it_with_a_new_service() {
    const PINNED: &str = "docker.io/library/postgres@sha256:d16";
    let first = deployed("services: {db: {image: postgres}}");
    let mut cib = first.cib.clone();
    first.service("db").enabled(true).with_image(PINNED).put(&mut cib, &[]);

    let file = "services: {db: {image: postgres}, dump: {image: postgres}}";
    let second = Directory::with(&[]).deploy_onto(&cib, file).unwrap();
    assert_eq!(["db", "dump"].map(|name| second.service(name).image()), [PINNED; 2]);
    assert!(!effects(&cib, &second).contains("again"));
    let pulled = pulling().deploy_onto(&cib, file).unwrap();
    assert!(effects(&cib, &pulled).contains("again, and update shop-db"));
}

#[test]
fn the_preview_of_a_pull_names_the_images_that_would_change() {
    let file = "services:
  db: {image: example.org/db, volumes: [/data], healthcheck: {test: 'true'}}
  web: {image: example.org/web, healthcheck: {test: 'true'}}
  other: {image: example.org/other, healthcheck: {test: 'true'}}";
    let first = deployed(file);
    let mut cib = first.cib.clone();
    for (name, digest) in [("db", "outdated"), ("web", "newest"), ("other", "unknown")] {
        let image = format!("example.org/{name}@sha256:{digest}");
        first.service(name).enabled(true).with_image(&image).put(&mut cib, &[]);
    }

    let Plan { changes, effects, warnings, .. } =
        plan(&cib, &pulling().deploy_onto(&cib, file).unwrap()).unwrap();
    assert_eq!(changes, ["~ shop-db: the registry's new image for example.org/db"]);
    assert_eq!(
        effects,
        [
            "Pull the new image of example.org/db, and update shop-db",
            "Pull example.org/other again, and update shop-other if that is a new image",
            "Pull example.org/web again, which is still the image of shop-web",
        ]
    );
    let beginnings = Vec::from_iter(warnings.iter().map(|text| text.split(',').next().unwrap()));
    assert_eq!(beginnings, ["shop-db gets another image", "shop-other may get another image"]);
}

/// A cluster from which `shop` was removed. It ran with Podman, and `db` had this image.
fn after_removal(image: &str) -> Doc {
    let history = json!({"removed_images": {"shop-db": image}, "engine": "podman"});
    let block = format!(
        "<crm_config><cluster_property_set id='systole-application-shop'><nvpair id='h' name='h' \
         value='{history}'/></cluster_property_set></crm_config>"
    );
    Doc::parse(&CLUSTER.replace("<crm_config/>", &block)).unwrap()
}

#[test]
fn a_removed_service_keeps_its_image_and_engine_unless_compose_runs_it_again() {
    let redeploy = |before: &Doc, survey: fn() -> Engines| {
        let file = "services: {db: {image: docker.io/library/postgres}}";
        Directory { survey: Some(survey), ..on_disk(&[]) }.deploy_onto(before, file).unwrap()
    };

    let pinned = after_removal("docker.io/library/postgres@sha256:d15");
    let db = redeploy(&pinned, Engines::default).service("db");
    assert_eq!([db.runtime(), db.image()], ["podman", "docker.io/library/postgres@sha256:d15"]);

    let built = after_removal("docker.io/library/postgres=15");
    assert_eq!(redeploy(&built, Engines::default).source.removed_builds["shop-db"], "15");

    // Compose has upgraded the data meanwhile.
    for before in [pinned, built] {
        let shop = redeploy(&before, survey);
        assert_eq!(shop.service("db").runtime(), "docker");
        assert_eq!(shop.source.kept["shop-db"], "16 postgres@sha256:d16");
    }
}

#[test]
fn no_service_is_started_on_data_that_compose_still_uses() {
    let file = "services: {db: {image: postgres, volumes: ['db:/d']}}\nvolumes: {db: {name: shop_db, external: true}}";
    let shop = Directory { survey: Some(survey), ..Directory::with(&[]) }.deploy(file).unwrap();
    assert!(shop.notes.contains("shop-web-1 keeps running"), "{}", shop.notes);

    let refusal = plan(&Doc::parse(CLUSTER).unwrap(), &shop).err().unwrap().to_string();
    assert!(refusal.contains("shop-db-1 still uses shop_db"), "{refusal}");
}

#[test]
fn a_printed_file_finds_the_same_data_from_another_directory() {
    for replicated in [None, "disk".parse().ok()] {
        let directory = || Directory {
            replicated: replicated.clone(),
            ..Directory::with(&[("site.conf", "1")])
        };
        let original = directory();
        let own = original.path.path().display();
        let file = format!(
            "services: {{a: {{image: x, volumes: ['./data:/a', '{own}/more:/b', '{own}/site.conf:/c:ro', \
             {{type: bind, source: ./long, target: /d}}, '../../srv/outside:/e', /anonymous]}}}}"
        );
        let mut first = original.deploy(&file).unwrap();
        admin_ops::workloads::application::put_into_cib(&mut first.cib, &first.source);

        let printed = application_compose::print_file(&first.source.file, &|_| None);
        let second = directory().deploy_onto(&first.cib, &printed).unwrap();
        assert_eq!(second.service("a").mounts(), first.service("a").mounts(), "{printed}");
        assert_eq!(
            second.service("a").parameter("payload"),
            first.service("a").parameter("payload"),
            "{printed}"
        );
    }
}

#[test]
fn every_container_that_sees_the_data_is_named_and_a_direct_reader_is_stopped() {
    let shop = take_over(FILE);
    for name in ["restic-nightly-1", "borg-all-1"] {
        let warning =
            format!("{name} mounts data that moves (shop_db to /mnt/disk/shop.data/volumes/db)");
        assert!(shop.notes.contains(&warning), "{}", shop.notes);
    }
    assert!(!shop.notes.contains("other-db-1"));

    let containers = &shop.source.relocation.as_ref().unwrap().containers;
    let names = Vec::from_iter(containers.iter().map(|container| container.name.as_str()));
    assert_eq!(names, ["shop-db-1", "shop-web-1", "restic-nightly-1"]);
}

#[test]
fn an_origin_with_files_of_the_project_stays_in_place() {
    let directory = on_disk(&[("data/row", ""), ("config/app.env", "A=1")]);
    let is_set_aside = |settings: &str| {
        let shop = directory.deploy(&format!("services: {{a: {{image: x, {settings}}}}}")).unwrap();
        let is_set_aside = shop.source.relocation.unwrap().transfers[0].sets_origin_aside;
        assert_eq!(shop.notes.contains("stays in place"), !is_set_aside);
        is_set_aside
    };

    assert!(is_set_aside("volumes: ['./data:/d'], env_file: config/app.env"));
    assert!(!is_set_aside("volumes: ['./config:/d'], env_file: config/app.env"));
    assert!(!is_set_aside("volumes: ['.:/d']"));
}

#[test]
fn data_that_was_set_aside_is_not_taken_for_none() {
    let directory = on_disk(&[]);
    std::os::unix::fs::symlink("/proc/moved-to/x", directory.path.path().join("data")).unwrap();
    let error =
        directory.deploy("services: {a: {image: x, volumes: ['./data:/d']}}").err().unwrap();
    assert!(error.contains("the older original"), "{error}");
}

#[test]
fn an_edit_of_a_stored_file_is_noticed() {
    let directory = Directory::with(&[("site.conf", "1")]);
    let shop =
        directory.deploy("services: {a: {image: x, volumes: ['./site.conf:/c:ro']}}").unwrap();
    let mut history = application::history::History::default();
    history.project_files.insert("alpha".to_owned(), shop.source.files);
    let warnings = |node| application_compose::ineffective_changes(&history, node);

    assert_eq!(warnings("alpha"), [""; 0]);
    std::fs::write(directory.path.path().join("site.conf"), "2").unwrap();
    assert!(warnings("alpha")[0].contains("site.conf has changed"));
    assert_eq!(warnings("beta"), [""; 0]);
}

#[test]
fn a_new_override_or_env_file_is_noticed() {
    let directory = Directory {
        overrides: vec!["compose.yaml"],
        ..Directory::with(&[("compose.yaml", "services: {a: {image: x}}")])
    };
    let shop = directory.deploy("services: {a: {image: x}}").unwrap();
    let mut history = application::history::History::default();
    history.project_files.insert("alpha".to_owned(), shop.source.files);

    for (count, name) in [".env", "compose.override.yaml"].into_iter().enumerate() {
        assert_eq!(application_compose::ineffective_changes(&history, "alpha").len(), count);
        std::fs::write(directory.path.path().join(name), "A=1").unwrap();
        let warnings = application_compose::ineffective_changes(&history, "alpha");
        assert!(warnings[count].contains(&format!("{name} has been added")), "{warnings:?}");
    }
}

#[test]
fn keys_salts_and_the_values_of_options_are_masked() {
    let shop = deployed(
        "
services:
  a:
    image: x
    environment:
      {APP_KEY: 'base64:LEAK', N8N_ENCRYPTION_KEY: LEAK-b, AUTH_SALT: LEAK-c, DB_PW: LEAK-d,
       ODD: LEAK0123456789abcdef0123, TLS_KEY: /certs/a.pem, AUTH_MODE: ldap}
    command: [serve, --requirepass, LEAK-e, --password, 'a LEAK', --master-key=LEAK-f, --port, '6379']
    entrypoint: run --encryption-key LEAK-g
    healthcheck: {test: [CMD, redis-cli, -a, LEAK-h, ping]}
    labels: {app.key: LEAK-i}
",
    );
    let printed = application_compose::print_file(&shop.source.file, &|_| Some(shop.payload("a")));
    assert!(!printed.contains("LEAK"), "{printed}");
    for shown in ["/certs/a.pem", "ldap", "6379", "ping"] {
        assert!(printed.contains(shown), "{printed}");
    }
}

#[test]
fn a_printed_file_has_no_secret_and_yields_the_same_services_on_another_node() {
    let file = "
x-common: &common {DB_PASSWORD: hunter22, URL: 'db/hunter22', PRICE: 5$$}
services:
  web:
    image: web
    environment: *common
    env_file: web.env
    ports: ['80:80']
    configs: [key]
    secrets: [token]
    volumes: ['./site.conf:/c:ro', {type: tmpfs, target: /t}]
configs: {key: {content: private}}
secrets: {token: {file: ./token}}
";
    let first = Directory::with(&[("web.env", "MODE=live"), ("site.conf", "1"), ("token", "t")]);
    let mut first = first.deploy(file).unwrap();
    assert!(!first.source.file.to_string().contains("live"));

    let printed =
        application_compose::print_file(&first.source.file, &|_| Some(first.payload("web")));
    assert!(printed.contains("MODE: live"), "{printed}");
    assert!(!printed.contains("hunter22") && !printed.contains("private"), "{printed}");

    admin_ops::workloads::application::put_into_cib(&mut first.cib, &first.source);
    let second = Directory::with(&[]).deploy_onto(&first.cib, &printed).unwrap();
    assert_eq!(second.service("web"), first.service("web"));
    assert!(Directory::with(&[]).deploy(&printed).err().unwrap().contains("masked variable"));

    let in_command = deployed("services: {a: {image: x, command: 'serve --password=hunter22'}}");
    let printed = application_compose::print_file(&in_command.source.file, &|_| None);
    assert!(!printed.contains("hunter22"), "{printed}");
    assert_refused(&printed, "write the secret in its place");
}

#[test]
fn the_default_network_is_that_of_compose_unless_the_application_has_another() {
    let file = "services: {a: {image: x}}";
    let network = |shop: &Deployed| shop.service("a").parameter("networks").unwrap();
    let new = deployed(file);
    assert!(network(&new).contains("shop_default"));
    assert_eq!(network(&Directory::with(&[]).deploy_onto(&new.cib, file).unwrap()), network(&new));

    let older = Doc::parse(&new.cib.to_compact_xml().replace("shop_default", "shop")).unwrap();
    assert!(
        !network(&Directory::with(&[]).deploy_onto(&older, file).unwrap()).contains("_default")
    );
}

#[test]
fn a_service_has_time_to_migrate_the_data_of_another() {
    let file = |web: &str, db: &str| {
        let check = "healthcheck: {test: 'true', interval: 1s, timeout: 1s}";
        format!("services: {{web: {{{check}, {web}}}, db: {{image: db, {db}}}}}")
    };
    let limits = |before: &Doc, web: &str, db: &str| {
        let shop = Directory::with(&[]).deploy_onto(before, &file(web, db)).unwrap();
        let names = [cib_model::container::START_TIMEOUT, "health_start_period"];
        names.map(|name| shop.service("web").parameter(name).unwrap_or_default())
    };
    const DATA: &str = "volumes: [/data]";

    let empty = Doc::parse(CLUSTER).unwrap();
    assert_eq!(limits(&empty, "image: x", ""), ["66s", "0s"]);
    assert_eq!(limits(&empty, "image: x", DATA), ["10min", ""]);
    assert_eq!(limits(&empty, "image: x, x-systole: {start_timeout: 30s}", DATA), ["30s", ""]);

    // A service that runs is not restarted for this alone.
    let running = deployed(&file("image: x", "")).cib;
    assert_eq!(limits(&running, "image: x", DATA), ["66s", "0s"]);
    assert_eq!(limits(&running, "image: y", DATA), ["10min", ""]);
    assert_eq!(limits(&running, "image: x, pull_policy: always", DATA), ["10min", ""]);
}

#[test]
fn the_wait_for_an_engine_does_not_count_as_the_time_of_the_import() {
    let mut found = ImportState::without_cluster();
    found.started -= std::time::Duration::from_secs(31);
    read(&mut found, "services: {a: {image: x}}").unwrap();
}
