//! Projects in the style of public ones, without `x-systole`, under Docker Compose and under Systole with Podman.
//! Each service is killed, updated and delayed in turn. Whatever then serves its client under Compose must also do so
//! under Systole.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use tests_lab::{Cluster, Runtime, Shop, UNPACKED};

/// Docker restarts a container within seconds, and a delay takes 10 s.
const COMPOSE_LIMIT: Duration = Duration::from_secs(45);
/// Only order and state are compared, so this is generous.
const SYSTOLE_LIMIT: Duration = Duration::from_secs(240);
/// Gives each of Podman's bridges a fixed MAC address, as Debian's udev does and as Docker does itself. With netavark
/// 1.4 alone, it changes when a container comes or goes, and the others then cannot resolve names for seconds.
const FIX_BRIDGE_ADDRESSES: &str = r#"ip -o monitor link | while read -r _ name details; do
    bridge=${name%:}
    case $bridge in podman*) ;; *) continue ;; esac
    address=02:00:00:00:00:$(printf %02x "${bridge#podman}")
    # Setting the address causes another event.
    case $details in *"$address"*) continue ;; esac
    ip link set "$bridge" address "$address"
done 2>/dev/null"#;

struct Project<'a> {
    /// The first is the Compose file. An override file adds the image and `role.sh` to each service.
    files: &'a [(&'static str, &'static str)],
    services: &'static [&'static str],
    jobs: &'static [&'static str],
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Update,
    /// All services start at once, as after a reboot, but this one is slow. A job is slow in an update.
    Delay,
}

/// A project that runs under one of the two systems. Docker stands for Compose.
struct Running<'a> {
    project: &'a Project<'a>,
    shop: Shop,
    versions: BTreeMap<&'static str, u32>,
}

impl<'a> Running<'a> {
    fn start(project: &'a Project<'a>, shop: Shop) -> Running<'a> {
        for node in shop.nodes() {
            shop.follow(node, "mkdir /run/delays");
        }
        for (name, text) in [project.files, &[("role.sh", include_str!("role.sh"))]].concat() {
            shop.write("node1", name, text).unwrap();
        }

        let names = project.services.iter().chain(project.jobs);
        let running = Running { project, shop, versions: names.map(|name| (*name, 1)).collect() };
        running.deploy("");
        running
    }

    fn deploy(&self, options: &str) {
        let mut text = "services:\n".to_owned();
        for (name, version) in &self.versions {
            text += &format!(
                "  {name}: {{image: '{}/shop:1', entrypoint: [sh, /role.sh], labels: {{role: {name}}}, \
                 environment: {{NAME: {name}, VERSION: {version}}}, \
                 volumes: ['./role.sh:/role.sh:ro', '/run/delays:/delays:ro']}}\n",
                Shop::REGISTRY
            );
        }
        self.shop.write("node1", "compose.override.yaml", &text).unwrap();

        let command = match self.shop.runtime {
            Runtime::Docker => {
                format!(
                    "{UNPACKED}/docker-compose/bin/docker-compose --progress quiet up --detach {options}"
                )
            }
            Runtime::Podman => "systole app deploy --yes --healthy-time 1s".to_owned(),
        };
        let result = self.shop.run("node1", &command);
        result.unwrap_or_else(|output| panic!("{output}\n{}", self.shop.consoles()));
    }

    /// The main processes of a service's containers, each with its node.
    fn processes(&self, service: &str) -> Vec<(&str, String)> {
        let runtime = self.shop.runtime.name();
        let script = format!(
            "for id in $({runtime} ps --quiet --filter label=role={service}); do \
             {runtime} inspect --format '{{{{.State.Pid}}}}' $id; done"
        );
        let mut all = Vec::new();
        for node in self.shop.nodes() {
            let output = self.shop.sh(node, &script).unwrap_or_default();
            let pids = output.lines().filter(|pid| pid.parse::<u32>().is_ok_and(|pid| pid > 1));
            all.extend(pids.map(|pid| (node.as_str(), pid.to_owned())));
        }
        all
    }

    /// As a crash. `docker kill` would count as a stop by the operator.
    fn kill(&self, services: &[&str]) {
        let processes: Vec<_> =
            services.iter().flat_map(|service| self.processes(service)).collect();
        assert!(!processes.is_empty(), "{services:?} have no containers");
        for (node, pid) in processes {
            // It may have exited along with a peer.
            let _ = self.shop.sh(node, &format!("kill -9 {pid}"));
        }
    }

    /// What the client gets from the nodes that answer.
    fn pages(&self) -> Vec<String> {
        let nodes = self.shop.nodes().iter().map(|node| self.shop.address(node).unwrap());
        nodes.filter_map(|address| self.shop.get((address, 8080).into()).ok()).collect()
    }

    /// Whether the client sees the present version of every service, and each of them runs.
    fn serves(&self) -> bool {
        let is_complete = |page: &String| {
            let parts: Vec<&str> = page.split(' ').collect();
            self.versions
                .iter()
                .all(|(name, version)| parts.contains(&&*format!("{name}:{version}")))
        };
        self.pages().iter().any(is_complete)
            && self.project.services.iter().all(|service| !self.processes(service).is_empty())
    }

    fn serves_within(&self, limit: Duration) -> bool {
        let began = Instant::now();
        while !self.serves() {
            if began.elapsed() > limit {
                eprintln!("the client gets {:?} instead of {:?}", self.pages(), self.versions);
                return false;
            }
            std::thread::sleep(Duration::from_secs(1));
        }
        true
    }

    fn survives(&mut self, service: &'static str, fault: Fault, limit: Duration) -> bool {
        eprintln!("{:?}: {fault:?} {service}", self.shop.runtime);
        let on_all = |shop: &Shop, command: &str| {
            for node in shop.nodes() {
                shop.follow(node, command);
            }
        };
        if let Fault::Delay = fault {
            on_all(&self.shop, &format!("touch /run/delays/{service}"));
        }

        match fault {
            Fault::Kill => self.kill(&[service]),
            Fault::Delay if !self.project.jobs.contains(&service) => {
                self.kill(self.project.services)
            }
            Fault::Delay | Fault::Update => {
                *self.versions.get_mut(service).unwrap() += 1;
                self.deploy("");
            }
        }
        let serves = self.serves_within(limit);
        on_all(&self.shop, "rm -f /run/delays/*");
        serves
    }
}

/// The faults after which the project serves under Compose.
fn survived_under_compose(project: &Project<'_>) -> Vec<(&'static str, Fault)> {
    let shop = Shop::without_cluster(Cluster::lab("compose", 1), Runtime::Docker).unwrap();
    shop.power_on_nodes().unwrap();
    shop.prepare("node1").unwrap();
    let mut compose = Running::start(project, shop);

    let mut trials = Vec::new();
    for service in project.services {
        trials.extend([Fault::Kill, Fault::Update, Fault::Delay].map(|fault| (*service, fault)));
    }
    for job in project.jobs {
        trials.extend([Fault::Update, Fault::Delay].map(|fault| (*job, fault)));
    }

    let count = trials.len();
    let mut survived = Vec::new();
    for (service, fault) in trials {
        assert!(compose.serves_within(SYSTOLE_LIMIT), "it does not serve under Compose");
        if compose.survives(service, fault, COMPOSE_LIMIT) {
            survived.push((service, fault));
        } else {
            eprintln!("Compose does not survive that");
            compose.deploy("--force-recreate");
        }
    }
    assert!(
        survived.len() * 2 >= count,
        "Compose survives only {survived:?}, which shows too little"
    );
    survived
}

fn compare(project: &Project<'_>) {
    let trials = survived_under_compose(project);

    let shop = Shop::start_on(Cluster::lab("same", 2), Runtime::Podman).unwrap();
    for node in shop.nodes() {
        shop.spawn(node, &["sh", "-c", FIX_BRIDGE_ADDRESSES]).unwrap();
    }

    let mut systole = Running::start(project, shop);
    assert!(systole.serves_within(SYSTOLE_LIMIT), "it does not serve\n{}", systole.shop.consoles());
    for (service, fault) in trials {
        assert!(
            systole.survives(service, fault, SYSTOLE_LIMIT),
            "only Compose serves after {fault:?} of {service}\n{:?}\n{}",
            systole.shop.run("node1", "systole status"),
            systole.shop.consoles()
        );
        systole.shop.settle();
    }
}

fn compare_file(
    text: &'static str,
    services: &'static [&'static str],
    jobs: &'static [&'static str],
) {
    compare(&Project { files: &[("compose.yaml", text)], services, jobs });
}

#[test]
#[ignore = "needs root and packages"]
fn a_blog_that_exits_without_its_database() {
    let text = "services:
  blog: {command: strict DB, ports: ['8080:80'], restart: always}
  db: {command: server, volumes: ['db:/var/lib/db'], restart: always}
volumes: {db: }";
    compare_file(text, &["blog", "db"], &[]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_proxy_an_application_and_a_database() {
    let text = "services:
  nginx: {command: proxy APP, ports: ['8080:80'], depends_on: [app], restart: unless-stopped}
  app: {command: server DB, expose: [80], depends_on: [db], restart: unless-stopped}
  db: {command: server, restart: unless-stopped}";
    compare_file(text, &["nginx", "app", "db"], &[]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_poll_with_a_queue_and_replicated_workers() {
    let text = "services:
  vote: {command: server REDIS, ports: ['8080:80'], networks: [front, back], restart: always}
  redis: {command: server, networks: [back], restart: always}
  worker: {command: worker REDIS, networks: [back], deploy: {replicas: 2}, restart: always}
networks: {front: , back: }";
    compare_file(text, &["vote", "redis", "worker"], &[]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_migration_between_a_healthy_database_and_its_application() {
    let text = "services:
  db:
    command: server
    volumes: ['data:/data']
    healthcheck: {test: wget -qO- 127.0.0.1, interval: 2s, start_period: 30s}
    restart: always
  migrate:
    command: job DB
    volumes: ['data:/data']
    depends_on: {db: {condition: service_healthy}}
  web:
    command: strict DB
    ports: ['8080:80']
    depends_on: {migrate: {condition: service_completed_successfully}}
    restart: always
volumes: {data: }";
    compare_file(text, &["db", "web"], &["migrate"]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_job_that_collects_the_files_of_a_web_server() {
    let text = "services:
  collect: {command: job, volumes: ['static:/data']}
  api: {command: server, restart: always}
  web:
    command: server API
    ports: ['8080:80']
    volumes: ['static:/data:ro']
    depends_on: {collect: {condition: service_completed_successfully}}
    restart: always
volumes: {static: }";
    compare_file(text, &["api", "web"], &["collect"]);
}

#[test]
#[ignore = "needs root and packages"]
fn replicas_behind_a_proxy() {
    let text = "services:
  proxy: {command: proxy APP, ports: ['8080:80'], restart: always}
  app: {command: server, scale: 2, restart: always}";
    compare_file(text, &["proxy", "app"], &[]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_service_in_the_network_namespace_of_a_gateway() {
    let text = "services:
  vpn: {command: 'server 127.0.0.1:81', ports: ['8080:80'], restart: unless-stopped}
  client: {command: server, environment: [PORT=81], network_mode: 'service:vpn', restart: unless-stopped}";
    compare_file(text, &["vpn", "client"], &[]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_forge_that_finds_its_peers_by_other_names() {
    let text = "services:
  forge: {command: strict FORGE-DB SEARCH, ports: ['8080:80'], links: ['index:search'], restart: always}
  db: {command: server, container_name: forge-db, volumes: ['./db:/var/lib/db'], restart: always}
  index: {command: server, restart: always}";
    compare_file(text, &["forge", "db", "index"], &[]);
}

#[test]
#[ignore = "needs root and packages"]
fn a_dashboard_that_includes_its_data_source() {
    const FILES: [(&str, &str); 4] = [
        (
            "compose.yaml",
            "include: [metrics/compose.yaml]
services:
  dashboard: {extends: {file: common.yaml, service: base}, command: 'server METRICS:9090', ports: ['8080:80']}",
        ),
        ("common.yaml", "services: {base: {restart: always, init: false}}"),
        (
            "metrics/compose.yaml",
            "services: {metrics: {command: server, environment: {PORT: $LISTEN}, restart: always}}",
        ),
        ("metrics/.env", "LISTEN=9090"),
    ];
    compare(&Project { files: &FILES, services: &["dashboard", "metrics"], jobs: &[] });
}

#[test]
#[ignore = "needs root and packages"]
fn a_cloud_with_an_internal_network_and_a_named_volume() {
    let text = "services:
  cloud:
    command: strict CACHE
    ports: ['8080:80']
    networks: [default, internal]
    volumes: ['files:/var/www']
    depends_on: {cache: {condition: service_healthy, restart: true}}
    restart: on-failure
  cache:
    command: server
    networks: [internal]
    healthcheck: {test: [CMD, wget, -qO-, 127.0.0.1], interval: 2s, start_period: 30s}
    restart: on-failure
networks: {internal: {internal: true}}
volumes: {files: {name: cloud_files}}";
    compare_file(text, &["cloud", "cache"], &[]);
}
