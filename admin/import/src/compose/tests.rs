mod files;
mod left_behind;
mod neighbours;
mod relocation;
mod replicated;
mod stored;
mod takeover;

use application_compose::{Engine, Engines, Purpose, Replication, Source, Values, Variables};
use application_workload::application::Service;
use cib_xml::{Doc, Style};
use crm_api::Info;
use resource_agents_agents::container_spec::Payload;

use super::*;
use crate::testing::Imported;

const CLUSTER: &str = r#"<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"><configuration>
<crm_config/><nodes><node id="1" uname="alpha"/><node id="2" uname="beta"/></nodes><resources>
<primitive id="disk" class="ocf" provider="heartbeat" type="Filesystem"><instance_attributes id="disk-p">
<nvpair id="disk-d" name="directory" value="/mnt/disk"/></instance_attributes>
<meta_attributes id="disk-m"><nvpair id="disk-s" name="resource-stickiness" value="1"/></meta_attributes></primitive>
</resources><constraints/></configuration><status/></cib>"#;

fn read(found: &mut ImportState, text: &str) -> anyhow::Result<()> {
    let files = Files {
        text,
        overrides: Vec::new(),
        directory: "/home/ann/Shop".into(),
        variables: Variables::default(),
    };
    read_files(found, files, &Options::default())
}

/// The directory of a Compose file that is deployed on alpha, as the project `shop`.
struct Directory {
    path: tempfile::TempDir,
    variables: Values,
    overrides: Vec<&'static str>,
    replicated: Option<Replication>,
    survey: Option<fn() -> Engines>,
    pull: bool,
}

struct Deployed {
    cib: Doc,
    source: Source,
    notes: String,
}

impl Directory {
    fn with(files: &[(&str, &str)]) -> Directory {
        let path = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let file = path.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, text).unwrap();
        }
        Directory {
            path,
            overrides: Vec::new(),
            replicated: None,
            survey: None,
            pull: false,
            variables: [("COMPOSE_PROJECT_NAME".to_owned(), "shop".to_owned())].into(),
        }
    }

    fn deploy_onto(&self, before: &Doc, text: &str) -> Result<Deployed, String> {
        let mut info = Info { name: "alpha".to_owned(), ..Info::default() };
        info.nodes = ["alpha", "beta"].map(|name| (info.local, name.to_owned(), true)).into();
        let mut found = ImportState::in_cluster(before, info);

        let options = Options {
            purpose: Purpose::Deploy,
            engine: self.survey.is_none().then_some(Engine::Podman),
            replicated: self.replicated.clone(),
            survey: self.survey,
            pull: self.pull,
            // Nothing is known about the other images.
            has_tag_moved: Some(|_, pinned| match pinned.rsplit_once(':')?.1 {
                "outdated" => Some(true),
                "newest" => Some(false),
                _ => None,
            }),
            ..Options::default()
        };
        let variables = Variables::new(self.variables.clone());
        let overrides =
            Vec::from_iter(self.overrides.iter().map(|name| self.path.path().join(name)));
        let files = Files { text, overrides, directory: self.path.path().into(), variables };
        read_files(&mut found, files, &options).map_err(|why| format!("{why:#}"))?;

        let cib = found.finish(Some(before)).unwrap();
        assert_eq!(admin_ops::writing::preview::schema_problems(&cib), [""; 0]);
        Ok(Deployed { cib, source: found.application.unwrap(), notes: found.notes.join("\n") })
    }

    fn deploy(&self, text: &str) -> Result<Deployed, String> {
        self.deploy_onto(&Doc::parse(CLUSTER).unwrap(), text)
    }
}

#[track_caller]
fn deployed(text: &str) -> Deployed {
    Directory::with(&[]).deploy(text).unwrap()
}

#[track_caller]
fn assert_refused(text: &str, reason: &str) {
    let error =
        Directory::with(&[]).deploy(text).err().unwrap_or_else(|| panic!("accepted: {text}"));
    assert!(error.contains(reason), "no '{reason}' in: {error}");
}

impl Deployed {
    fn service(&self, name: &str) -> Service {
        Definition::of(&self.cib, "shop", &[]).get(&format!("shop-{name}")).unwrap().clone()
    }

    /// The words that the agent makes of a setting.
    fn words(&self, service: &str, setting: &str) -> Vec<String> {
        let text = self.service(service).setting(setting).unwrap_or_default();
        common_text::words::split(&text, common_text::words::Dialect::Parameter).unwrap()
    }

    fn payload(&self, service: &str) -> Payload {
        let service = self.service(service);
        let value_of = |name: &str| {
            let mut own =
                self.source.secrets.iter().filter(|secret| secret.place.resource() == service.id);
            Some(
                own.find(|secret| secret.place.parameter() == name)?
                    .value
                    .as_ref()?
                    .expose()
                    .to_owned(),
            )
        };
        Payload::from_secrets(&service.parameter("payload").unwrap(), value_of).unwrap()
    }

    fn xml(&self) -> String {
        self.cib.root().to_xml(Style::Compact).replace('"', "'")
    }

    /// The words of each part must be in one element.
    #[track_caller]
    fn has(&self, parts: &[&str]) -> &Deployed {
        let xml = self.xml();
        for part in parts {
            let has_part = |element: &str| part.split(' ').all(|word| element.contains(word));
            assert!(xml.split('<').any(has_part), "no {part} in {xml}");
        }
        self
    }

    #[track_caller]
    fn warns(&self, parts: &[&str]) -> &Deployed {
        assert_eq!(self.notes.lines().count(), parts.len(), "{}", self.notes);
        for part in parts {
            assert!(self.notes.contains(part), "no {part} in {}", self.notes);
        }
        self
    }
}

#[test]
fn services_become_bundles_that_start_in_order_on_one_node() {
    let shop = deployed(
        r#"
x-common: &common
  restart: always
services:
  web:
    <<: *common
    image: shop:${TAG:-3}
    ports: ["8080:80", "127.0.0.1:9000:9000", "53:53/udp"]
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
      cache: {restart: true}
  db: {image: "postgres:17", container_name: shop_db}
  cache: {image: redis, user: "5"}
  migrate: {image: shop}
  tools: {image: shop, profiles: [debug]}
"#,
    );

    shop.warns(&["the service tools is skipped: it only runs if"]).has(&[
        "image='docker.io/library/shop:3' replicas='1'",
        "--publish=127.0.0.1:9000:9000 --publish=53:53/udp",
        "port='8080' internal-port='80'",
        "first='shop-web' first-action='stop' then='shop-db' kind='Optional'",
        "first='shop-migrate' then='shop-web' kind='Optional'",
        "first='shop-db' then='shop-web' symmetrical='false'",
        "first='shop-cache' then='shop-web' kind='Mandatory'",
        "rsc='shop-web' with-rsc='shop-cache'",
        "--user=5",
    ]);
    assert_eq!(shop.source.services.last().unwrap(), "shop-web");
    assert!(shop.service("migrate").is_job() && !shop.service("cache").is_job());
    assert!(shop.service("db").parameter("networks").unwrap().contains(r#"["db","shop_db"]"#));
    assert!(shop.service("db").parameter("health_from_image").is_some());
}

#[test]
fn arguments_arrive_unchanged() {
    let shop = deployed(
        r#"services:
  a: {image: x, command: sh -ec 'one && "two"', labels: {rule: "Host(`a b`)"}}
  b: {image: x, entrypoint: [/bin/serve, --all], command: ["", "it's", "$$HOME", "a\nb", 'c\d', "*"]}
  c: {image: x, command: 'run --tag #1 x'}
"#,
    );

    assert_eq!(shop.words("a", "run-command"), ["sh", "-ec", "one && \"two\""]);
    assert_eq!(shop.words("a", "options"), ["--label=rule=Host(`a b`)"]);
    assert_eq!(shop.words("b", "run-command"), ["--all", "", "it's", "$HOME", "a\nb", "c\\d", "*"]);
    assert_eq!(shop.words("b", "options"), ["--entrypoint=/bin/serve"]);
    assert_eq!(shop.words("c", "run-command"), ["run", "--tag", "#1", "x"]);
}

#[test]
fn the_environment_and_files_are_stored_as_secrets() {
    let mut directory = Directory::with(&[
        ("a.env", "QUOTED=\"a b\"\nPLAIN=c # d\n"),
        ("key", "geheim"),
        ("site/x/index", "hi"),
    ]);
    directory.variables.insert("HERE".to_owned(), "1".to_owned());
    let shop = directory
        .deploy(
            r#"services:
  a:
    image: x
    env_file: a.env
    environment: {HERE: , EMPTY: '', KEY: "geheim\ngeheim"}
    volumes: ["./site:/site:ro"]
    secrets: [{source: key, mode: 0440, uid: "7"}]
    configs: [{source: motd, target: /etc/motd}]
secrets: {key: {file: ./key}}
configs: {motd: {content: hello}}
"#,
        )
        .unwrap();

    let Payload { environment, mounts, .. } = shop.warns(&[]).payload("a");
    let environment: Vec<String> =
        environment.iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(environment, ["EMPTY=", "HERE=1", "KEY=geheim\ngeheim", "PLAIN=c", "QUOTED=a b"]);
    assert_eq!(Vec::from_iter(mounts.keys()), ["/etc/motd", "/run/secrets/key", "/site"]);

    let key = &mounts["/run/secrets/key"][0];
    assert_eq!(
        (key.mode, key.uid, key.content.as_ref().unwrap().bytes().unwrap()),
        (0o440, 7, b"geheim".to_vec())
    );
    assert_eq!(mounts["/site"].last().unwrap().path, "x/index");
    assert!(!shop.xml().contains("geheim") && shop.service("a").nodes().is_empty());
}

#[test]
fn files_beyond_the_limit_stay_on_their_node_or_are_refused() {
    let directory = Directory::with(&[("large", &"x".repeat(300 << 10))]);

    let shop =
        directory.deploy("services: {a: {image: x, volumes: ['./large:/large:ro']}}").unwrap();
    shop.warns(&["the cluster does not store", "a cannot fail over"]);
    assert_eq!(shop.service("a").nodes(), ["alpha"]);

    let error =
        directory.deploy("services: {a: {image: x, configs: [c]}}\nconfigs: {c: {file: large}}");
    assert!(error.err().unwrap().contains("at most 256 KiB"));
}

#[test]
fn a_service_stays_with_its_data() {
    let shop = deployed(
        "services:
  local: {image: x, network_mode: none, volumes: ['local:/data']}
  moving: {image: x, network_mode: none, volumes: ['moving:/data']}
  below: {image: x, network_mode: none, volumes: ['/mnt/disk/below:/data']}
  free: {image: x, network_mode: none, volumes: ['shared:/data', 'cache:/cache', '/etc/localtime:/etc/localtime:ro']}
  far: {image: x, network_mode: none, volumes: ['far:/data']}
volumes:
  local:
  moving: {x-systole: {storage: disk}}
  shared: {x-systole: {shared: true, path: /nfs/shop}}
  cache: {x-systole: {per_node: true}}
  far: {x-systole: {node: beta}}
",
    );

    shop.warns(&["local cannot fail over, because /srv/shop/local is on the disk of alpha"]).has(
        &[
            "source-dir='/mnt/disk/shop/moving'",
            "rsc='shop-moving' with-rsc='disk' score='INFINITY'",
            "first='disk' then='shop-below' kind='Mandatory'",
        ],
    );
    let nodes =
        ["local", "far", "moving", "below", "free"].map(|name| shop.service(name).nodes().concat());
    assert_eq!(nodes, ["alpha", "beta", "", "", ""]);
    assert_eq!(Vec::from_iter(&shop.source.shared_directories), ["/nfs/shop"]);
}

#[test]
fn a_writable_path_has_data_unless_it_belongs_to_the_host() {
    for (mount, is_pinned) in [
        ("/usr/local/pgdata:/a", true),
        ("/var/lib/docker/volumes/old/_data:/a", true),
        ("/var/lib/docker/volumes:/a", false),
        ("/usr/share/fonts:/a:ro", false),
    ] {
        let shop = deployed(&format!("services: {{a: {{image: x, volumes: ['{mount}']}}}}"));
        assert_eq!(shop.service("a").nodes() == ["alpha"], is_pinned, "{mount}");
    }
}

#[test]
fn storage_without_stickiness_is_reported() {
    let cib = Doc::parse(&CLUSTER.replace("resource-stickiness", "priority")).unwrap();
    let shop = Directory::with(&[])
        .deploy_onto(&cib, "services: {a: {image: x, volumes: ['/mnt/disk/a:/a']}}");
    shop.unwrap().warns(&["disk has no stickiness"]);
}

#[test]
fn a_change_that_leaves_data_behind_is_noticed() {
    let directory = Directory::with(&[]);
    let first = directory
        .deploy("services: {db: {image: x, volumes: ['v:/v', /anonymous]}}\nvolumes: {v: }")
        .unwrap();
    let left_behind = |text: &str| {
        let next = directory.deploy_onto(&first.cib, text).unwrap();
        admin_ops::workloads::application::data_left_behind(&first.cib, &next.cib, &next.source)
            .join("\n")
    };

    assert_eq!(left_behind("services: {pg: {image: y, volumes: ['v:/v']}}\nvolumes: {v: }"), "");
    for (text, reason) in [
        (
            "{db: {image: x, volumes: ['w:/v']}}\nvolumes: {w: }",
            "in /srv/shop/v, but shop-db would use /srv/shop/w",
        ),
        ("{pg: {image: x, volumes: [/anonymous]}}", "but shop-pg would use /srv/shop/pg_anonymous"),
        (
            "{pg: {image: x, volumes: ['v:/v']}}\nvolumes: {v: {x-systole: {node: beta}}}",
            "on alpha, but could run on beta",
        ),
        (
            "{db: {image: x, volumes: ['v:/v']}}\nvolumes: {v: {x-systole: {shared: true}}}",
            "could run on other nodes",
        ),
    ] {
        let found = left_behind(&format!("services: {text}"));
        assert!(found.contains(reason), "{text}: {found}");
    }
}

#[test]
fn data_that_a_replica_could_not_reach_is_refused() {
    let with = |volume: &str| {
        format!(
            "services: {{a: {{image: x, scale: 2, volumes: ['v:/v']}}}}\nvolumes: {{v: {volume}}}"
        )
    };
    assert_refused(&with("{}"), "is on one node's disk, but the service has several replicas");
    assert_refused(&with("{x-systole: {storage: disk}}"), "disk is on one node at a time");
    assert_refused(&with("{x-systole: {storage: dsik}}"), "the storage dsik does not exist");
    assert_refused(
        &with("{x-systole: {storage: disk, path: /srv/v}}"),
        "/srv/v is not on the storage disk",
    );
    assert_refused(&with("{x-systole: {shared: true, per_node: true}}"), "one place only");
    assert_refused(
        &with("{x-systole: {per_node: true, path: /mnt/disk/v}}"),
        "is on the storage disk",
    );
    assert_refused(&with("{x-systole: {node: gamma}}"), "the node gamma does not exist");
    assert_refused(&with("{x-systole: {share: true}}"), "line 2: x-systole has no setting share");
}

#[test]
fn a_name_resolves_to_an_address_or_is_reported() {
    let with = |db: &str| {
        deployed(&format!(
            "services:\n  web: {{image: x, scale: 2, ports: ['80:80'], environment: {{URL: 'pg://db/shop'}}}}\n  db: {{image: x, {db}}}"
        ))
    };
    with("").warns(&["line 3: web cannot always resolve db"]);
    with("x-systole: {address: 10.0.0.5}").warns(&["offers none of the container's own ports"]);
    with("expose: [5432], x-systole: {address: 10.0.0.5/24}")
        .warns(&["open to whoever reaches that address"])
        .has(&[
            "--add-host=db:10.0.0.5",
            "--publish=10.0.0.5:5432:5432",
            "name='floating_address' value='10.0.0.5'",
            "rsc='shop-db-address' with-rsc='shop-db' score='INFINITY'",
            "name='health_port' value='5432'",
        ]);
}

#[test]
fn services_with_the_same_port_run_on_different_nodes() {
    let shop = deployed(
        "services:
  a: {image: x, ports: ['54:54'], x-systole: {address: 10.0.0.5}}
  b: {image: x, expose: [54], x-systole: {address: 10.0.0.6}}
  c: {image: x, ports: ['54:54/udp']}
",
    );
    shop.has(&["rsc='shop-b' with-rsc='shop-a' score='-INFINITY'"]);
    assert_eq!(shop.xml().matches("-INFINITY").count(), 1);
}

#[test]
fn networks_stay_separate() {
    let shop = deployed(
        "services:
  a: {image: x, networks: {front: {aliases: [www], ipv4_address: 192.0.2.7}}}
  b: {image: x, networks: [back]}
  c: {image: x, network_mode: 'service:b'}
networks:
  front: {ipam: {config: [{subnet: 192.0.2.0/24}]}}
  back: {internal: true}
",
    );

    let networks = |name: &str| shop.service(name).parameter("networks").unwrap_or_default();
    for part in ["shop_front", "www", "192.0.2.7", "--subnet=192.0.2.0/24"] {
        assert!(networks("a").contains(part), "{}", networks("a"));
    }
    assert!(
        networks("b").contains("--internal")
            && !networks("b").contains("front")
            && networks("c").is_empty()
    );
    shop.warns(&[]).has(&[
        "--network=container:shop-b-podman-0",
        "rsc='shop-c' with-rsc='shop-b' score='INFINITY'",
    ]);
}

#[test]
fn a_service_extends_another_also_in_another_file() {
    let base = "services: {base: {image: x, env_file: base.env, environment: {A: 1, B: 1}, cap_add: [CHOWN]}}";
    let directory = Directory::with(&[("common/base.yaml", base), ("common/base.env", "C=1")]);
    let shop = directory
        .deploy(
            "services:
  a: {extends: {file: common/base.yaml, service: base}, environment: [B=2], cap_add: [KILL]}
  b: {extends: a, deploy: {resources: {limits: {cpus: '0.5', memory: 64M}}}, stop_grace_period: 1m30s}
",
        )
        .unwrap();

    assert_eq!(
        Vec::from_iter(shop.warns(&[]).payload("b").environment.into_values()),
        ["1", "2", "1"]
    );
    assert_eq!(
        shop.words("b", "options"),
        ["--cap-add=CHOWN", "--cap-add=KILL", "--cpus=0.5", "--memory=64M"]
    );
    assert_eq!(shop.service("b").parameter("stop_timeout").unwrap(), "90");
    assert_refused("services: {a: {extends: b}, b: {extends: a}}", "extends itself");
}

#[test]
fn an_incomplete_application_is_not_deployed() {
    for (services, reason) in [
        ("{a: {image: x}, b: {build: .}}", "the service b: it has no image"),
        ("{a: {image: x, env_file: nowhere.env}}", "nowhere.env"),
        ("{a: {image: x, depends_on: [b]}}", "a depends on b, which the file does not define"),
        ("{a: {image: x, depends_on: [b]}, b: {image: x, depends_on: [a]}}", "depend"),
        ("{a: {image: x, networks: [n]}}", "the network n, which the file does not define"),
        ("{a: {image: x, volumes: ['v:/v']}}", "does not define the volume v"),
        ("{a: {image: x, x-sytole: {}}}", "write x-systole"),
        ("{a: {image: x, secrets: [s]}}", "not defined under secrets"),
        ("{a: {image: x, volumes: [':/data']}}", "the mount at /data has no source"),
        ("{a: {image: x, command: [\"\\e\"]}}", "control character"),
        ("{a: {image: x, x-systole: {address: shop}}}", "x-systole.address is not valid"),
        ("{a: {image: x}}\ninclude: [more.yaml]", "line 2: include: cannot read"),
    ] {
        assert_refused(&format!("services: {services}"), reason);
    }
}

#[test]
fn an_import_skips_the_services_that_cannot_run() {
    let text = "unknown: 1\nservices:\n  a: {image: own, build: .}\n  b: {build: .}\n  c: {image: 'x # y'}";
    Imported::alone(read, text).has(&["image='own'", "value='Stopped'"]).warns(&[
        (4, "the service b is skipped: it has no image"),
        (5, "the service c is skipped"),
        (3, "the cluster does not build the image own"),
        (1, "unknown is ignored"),
    ]);

    for text in ["volumes: {}", "services: {a: {build: .}}", "a: ["] {
        assert!(read(&mut ImportState::without_cluster(), text).is_err(), "{text}");
    }
}

#[test]
fn profiles_can_come_from_a_variable() {
    let mut directory = Directory::with(&[]);
    directory.variables.insert("COMPOSE_PROFILES".to_owned(), "x, full".to_owned());
    let shop = directory.deploy("services: {queue: {image: ann/queue, profiles: [full]}}").unwrap();
    shop.warns(&[]).has(&["image='docker.io/ann/queue'"]);
}

#[test]
fn every_setting_is_used_or_reported() {
    let shop = deployed(
        "services:
  a:
    image: x
    deploy: {placement: {constraints: [a]}, restart_policy: {condition: any, delay: 5s}}
    volumes: [{type: volume, source: v, target: /v, volume: {subpath: db, nocopy: true}, other: 1}]
    user: !reset null
    ports: [{target: 80, published: 8080, name: web}, '81:81']
    read_only: maybe
    cap_add: [{NET_ADMIN: yes}]
    restart: sometimes
volumes: {v: {x-systole: {storage: disk}, unknown: 1}}
---
services: {b: {image: y}}
",
    );

    shop.has(&["source-dir='/mnt/disk/shop/v/db'", "port='81'"]).warns(&[
        "line 13: the YAML documents after the first are ignored",
        "cap_add is ignored in a (line 9)",
        "deploy.placement.constraints is ignored in a (line 4)",
        "deploy.restart_policy.delay is ignored in a (line 4)",
        "read_only is ignored in a (line 8)",
        "restart is ignored in a (line 10)",
        "volumes.other is ignored in a (line 5)",
        "line 11: volumes.v.unknown is ignored",
    ]);
}

#[test]
fn json_is_a_compose_file_too() {
    let text = "{\n\t\"services\": {\n\t\t\"a\":{\"image\":\"x\\/${COMPOSE_PROJECT_NAME}\",\"ports\":[80]}\n\t}\n}\n";
    Imported::alone(read, text)
        .warns(&[(3, "port 80")])
        .has(&["image='docker.io/x/shop'", "port='80'"]);
}

fn pcs(found: &mut ImportState, text: &str) -> anyhow::Result<()> {
    crate::pcs::read(found, text, &mut crate::agents::Agents::default())
}

#[test]
fn importing_again_keeps_what_the_file_cannot_express() {
    let script = "pcs resource bundle create shop-a container podman image=x network control-port=3121 meta priority=5";
    let imported = Imported::in_cluster(pcs, script).then(read, "services: {a: {image: y}}");
    imported
        .warns(&[])
        .has(&["name='priority'", "control-port='3121'", "library/y"])
        .lacks(&["Stopped"]);
}

#[test]
fn a_bundle_with_a_resource_inside_is_left_alone() {
    let script = "pcs resource bundle create shop-a container podman image=x network control-port=3121\n\
                  pcs resource create inner ocf:x:y op monitor interval=9s bundle shop-a";
    let imported =
        Imported::in_cluster(pcs, script).then(read, "services: {a: {image: y}, b: {image: z}}");
    imported.warns(&[(1, "has a resource inside")]).lacks(&["library/y"]);
    assert_eq!(imported.members(Some("shop-a")), ["inner"]);
}

#[test]
fn a_service_without_replicas_is_kept_for_commands() {
    let text = "services: {web: {image: x, depends_on: [tool]}, tool: {image: x, scale: 0}}";
    let shop = deployed(text);
    assert!(shop.service("tool").is_on_demand() && shop.service("web").needs().is_empty());
    shop.warns(&["web does not wait for tool"]);
}

#[test]
fn too_many_containers_are_refused() {
    for count in ["1001", "1000000", "99999999999999"] {
        let text = format!("services: {{a: {{image: x, deploy: {{replicas: {count}}}}}}}");
        assert_refused(&text, "limit of 1000 containers");
    }
}

#[test]
fn a_port_keeps_its_address() {
    let text = "services: {x-a: {image: x, other: 1, ports: [{host_ip: '::1', published: 81, target: 80}, \
                {host_ip: 192.0.2.1, target: 82}, {target: 83}]}}";
    deployed(text).has(&["port='83'"]).warns(&["other is ignored in x-a (line 1)", "port 83"]);
    assert_eq!(
        deployed(text).words("x-a", "options"),
        ["--publish=[::1]:81:80", "--publish=192.0.2.1::82"]
    );
}

#[test]
fn a_command_with_a_password_is_stored_with_the_environment() {
    let mut directory = Directory::with(&[]);
    directory.variables.insert("CACHE_PASSWORD".to_owned(), "hunter22".to_owned());
    let shop = directory
        .deploy(
            "services:
  cache:
    image: x
    command: [serve, '${CACHE_PASSWORD}']
    healthcheck: {test: [CMD, ping, '${CACHE_PASSWORD}']}
  web: {image: x, command: [serve, --verbose]}",
        )
        .unwrap();

    assert!(!shop.xml().contains("hunter22") && !shop.source.file.to_string().contains("hunter22"));
    assert_eq!(shop.payload("cache").command, ["serve", "hunter22"]);
    assert_eq!(shop.payload("cache").health_command, ["ping", "hunter22"]);
    assert_eq!(shop.words("web", "run-command"), ["serve", "--verbose"]);
}

#[test]
fn a_label_or_logging_option_with_a_password_is_stored_with_the_environment() {
    let shop = deployed(
        "services:
  web:
    image: x
    labels:
      traefik.enable: 'true'
      traefik.http.middlewares.a.basicauth.users: 'ann:$$apr1$$salt$$hunter22'
      backup.target: 'postgres://ann:hunter23@db/shop'
    logging: {driver: splunk, options: {splunk-token: hunter24, tag: web}}",
    );

    assert!(!shop.xml().contains("hunter2") && !shop.source.file.to_string().contains("hunter2"));
    assert_eq!(shop.payload("web").options.len(), 3);
    let open = ["--label=traefik.enable=true", "--log-driver=splunk", "--log-opt=tag=web"];
    assert_eq!(shop.words("web", "options"), open);
}

#[test]
fn logs_mask_long_keys_and_salts() {
    let shop = deployed(
        "services: {web: {image: x, environment: {APP_KEY: Zq7vKm2xRt, AUTH_SALT: p3pp3rc0rn, SORT_KEY: name}}}",
    );
    let masks = shop.source.secrets.iter().filter(|one| one.place.parameter().contains(".mask"));
    let values = Vec::from_iter(masks.map(|mask| mask.value.as_ref().unwrap().expose()));
    assert_eq!(values, ["Zq7vKm2xRt", "p3pp3rc0rn"]);
}
