//! Takeovers of projects that Compose has started in ways which the file does not show.

use std::cell::{Cell, RefCell};

use admin_ops::workloads::application::{Plan, Settings};
use serde_json::{Value, json};

use super::*;

thread_local! {
    /// The containers and volumes of the host.
    static HOST: RefCell<[Vec<Value>; 2]> = RefCell::default();
    /// The output of `diff` for each of those containers.
    static CHANGES: Cell<&'static str> = const { Cell::new("") };
}

fn host(containers: &[Value], volumes: &[(&str, &str)]) -> Directory {
    let volume = |(project, name): &(&str, &str)| {
        let labels =
            json!({"com.docker.compose.project": project, "com.docker.compose.volume": "db"});
        json!({"Name": name, "Driver": "local", "Mountpoint": format!("/volumes/{name}"), "Labels": labels})
    };
    HOST.set([containers.to_vec(), volumes.iter().map(volume).collect()]);

    let survey = || {
        let mut engines = Engines::default();
        engines.diff = Some(|_| Ok(CHANGES.get().to_owned()));
        HOST.with_borrow(|[containers, volumes]| engines.add("docker", containers, volumes));
        engines
    };
    let files = [("prod.env", ""), ("data/row", ""), ("real/row", "")];
    Directory { survey: Some(survey), replicated: "disk".parse().ok(), ..Directory::with(&files) }
}

fn container(project: &str, service: &str) -> Value {
    let name = format!("{project}-{service}-1");
    let labels =
        json!({"com.docker.compose.project": project, "com.docker.compose.service": service});
    json!({"Id": name, "Name": name, "State": {"Running": true}, "Config": {"Image": "x", "Labels": labels}})
}

/// Adds a container that Compose has made in this directory. A source with `./` is a path in that.
fn start(directory: &Directory, mut container: Value, sources: &[&str]) {
    let own = directory.path.path();
    let mount = |source: &&str| match source.strip_prefix("./") {
        Some(path) => json!({"Type": "bind", "Source": own.join(path), "Destination": "/b"}),
        None => json!({"Type": "volume", "Name": source, "Destination": "/db"}),
    };
    container["Mounts"] = sources.iter().map(mount).collect();
    container["Config"]["Labels"]["com.docker.compose.project.working_dir"] = json!(own);
    HOST.with_borrow_mut(|[containers, _]| containers.push(container));
}

/// Empty if the takeover is accepted.
fn refusal(directory: &Directory, file: &str) -> String {
    let shop = directory.deploy(file).unwrap();
    let plan = |force| {
        let settings = Settings { force, ..Settings::default() };
        Plan::deployment(&Doc::parse(CLUSTER).unwrap(), &shop.cib, shop.source.clone(), &settings)
    };
    assert!(plan(true).is_ok());
    plan(false).err().map(|error| error.to_string()).unwrap_or_default()
}

const FILE: &str = "
services:
  db: {image: x, environment: {PW: changeme}, volumes: ['db:/db', './data:/b']}
  tools: {image: x, profiles: [extra]}
volumes: {db: }
";

#[test]
fn a_takeover_of_all_data_is_accepted() {
    let directory = host(&[], &[("shop", "shop_db")]);
    start(&directory, container("shop", "db"), &["shop_db", "./data"]);
    start(&directory, container("restic", "nightly"), &["shop_db", "./real"]);
    start(&directory, container("staging", "db"), &["staging_db"]);
    assert_eq!(refusal(&directory, FILE), "");
}

#[test]
fn data_or_a_password_from_another_env_file_is_not_dropped() {
    for (is_running, source, password, finding) in [
        (true, "./real", "PW=changeme", "real, which no service would get"),
        (false, "./real", "PW=changeme", "real, which no service would get"),
        (true, "./data", "PW=hunter22", "another value of PW"),
        (true, "./data", "PGDATA=/db/pgdata", "may differ from this file"),
    ] {
        let mut db = container("shop", "db");
        db["State"]["Running"] = is_running.into();
        db["Config"]["Env"] = json!([password]);
        db["Config"]["Labels"]["com.docker.compose.project.environment_file"] = "prod.env".into();
        let directory = host(&[], &[]);
        start(&directory, db, &[source]);

        let refusal = refusal(&directory, FILE);
        assert!(refusal.contains(finding) && refusal.contains("COMPOSE_ENV_FILES=/"), "{refusal}");
        assert!(!refusal.contains("hunter22"));
    }
}

#[test]
fn the_data_of_another_project_name_or_profile_is_not_dropped() {
    for (project, service, sources, remedy) in [
        ("prod", "db", &["prod_db", "./data"][..], "--project prod"),
        ("prod", "db", &["prod_db"], "--project prod"),
        ("shop", "tools", &["./real"], "COMPOSE_PROFILES"),
    ] {
        let directory = host(&[], &[("prod", "prod_db")]);
        start(&directory, container(project, service), sources);
        let refusal = refusal(&directory, FILE);
        assert!(refusal.contains(remedy), "{refusal}");
    }
}

#[test]
fn the_volumes_of_a_project_that_is_down_are_found() {
    let mut directory = host(&[], &[("2shop", "2shop_db")]);
    directory.variables.insert("COMPOSE_PROJECT_NAME".to_owned(), "2shop".to_owned());
    let shop = directory.deploy(FILE).unwrap();
    assert_eq!(shop.source.relocation.as_ref().unwrap().transfers[0].origin.source(), "2shop_db");
    assert_eq!(shop.source.file["name"], "2shop");

    let networks = shop.service("db").parameter("networks").unwrap();
    assert!(networks.contains("2shop_default") && networks.contains("2shop-db-1"), "{networks}");
    let again = directory.deploy_onto(&shop.cib, FILE).unwrap();
    assert_eq!(again.service("db").parameter("networks").unwrap(), networks);

    assert!(refusal(&host(&[], &[("shop", "renamed")]), FILE).contains("has left renamed"));
    let notes = host(&[], &[("prod", "prod_db")]).deploy(FILE).unwrap().notes;
    assert!(notes.contains("use --project prod"), "{notes}");
}

#[test]
fn a_project_that_is_down_stays_with_the_engine_of_its_volumes() {
    let shop = host(&[], &[("shop", "shop_db")]).deploy(FILE).unwrap();
    assert_eq!(shop.service("db").runtime(), "docker");
}

#[test]
fn the_names_of_the_containers_keep_resolving() {
    let mut second = container("shop", "web");
    second["Name"] = "shop_web_2".into();
    let file = "services: {web: {image: x}}";
    let first = host(&[second, container("blog", "web")], &[]).deploy(file).unwrap();
    let later = host(&[], &[]).deploy_onto(&first.cib, file).unwrap();

    for shop in [first, later] {
        let networks = shop.service("web").parameter("networks").unwrap();
        assert!(networks.contains(r#"["shop-web-1","shop_web_2","web"]"#), "{networks}");
    }
}

#[test]
fn a_proxy_outside_the_cluster_is_part_of_the_forecast() {
    let joined = |project: &str, network: &str| {
        let mut web = container(project, "web");
        web["NetworkSettings"]["Networks"][network] = json!({});
        web
    };
    let containers = [joined("shop", "proxy"), joined("front", "proxy"), joined("other", "own")];
    let file =
        "services: {web: {image: x, networks: [proxy]}}\nnetworks: {proxy: {external: true}}";

    let outsiders = host(&containers, &[]).deploy(file).unwrap().source.outsiders;
    assert_eq!(outsiders.len(), 1, "{outsiders:?}");
    assert!(outsiders[0].contains("front-web-1 in the network proxy would not survive"));
}

#[test]
fn data_in_the_writable_layer_is_not_dropped() {
    let directory = host(&[], &[("shop", "shop_db")]);
    start(&directory, container("shop", "db"), &["shop_db", "./data"]);

    CHANGES.set(
        "A /db\nA /b\nC /run\nA /run/db.pid\nC /app\nA /app/__pycache__\nA /app/__pycache__/a.pyc\nD /app/old",
    );
    assert_eq!(refusal(&directory, FILE), "");

    CHANGES.set("C /app\nA /app/uploads\nA /app/uploads/1.png\nC /app/db.sqlite");
    let reason = refusal(&directory, FILE);
    assert!(reason.contains("has written /app/db.sqlite, /app/uploads/1.png outside"), "{reason}");
}

#[test]
fn the_nodes_are_asked_about_data_only_while_it_is_new() {
    let sources = |shop: &Deployed| {
        let question = shop.source.beginnings.question();
        Vec::from_iter(question.into_iter().flat_map(|question| question.sources))
    };
    let file = "services: {db: {image: x, volumes: ['db:/db']}}\nvolumes: {db: }";

    let plain = Directory { replicated: None, ..host(&[], &[]) };
    let first = plain.deploy(file).unwrap();
    assert_eq!(sources(&first), ["/srv/shop/db", "shop_db"]);
    assert_eq!(sources(&plain.deploy_onto(&first.cib, file).unwrap()), [""; 0]);

    // A copy has data if its origin has.
    assert_eq!(sources(&host(&[], &[("shop", "shop_db")]).deploy(file).unwrap()), ["shop_db"]);
}
