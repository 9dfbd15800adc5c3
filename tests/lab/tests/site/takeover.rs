//! A proxy, two sites and their backup run under plain Compose while their tags move, and are then taken over.

use std::time::Duration;

use tests_lab::{Runtime, Shop, Site};

use super::{ask, create_cluster, package};
use crate::volumes::client::Client;

const SITES: [&str; 2] = ["shop", "blog"];
const TAGS: [&str; 4] = ["proxy", "web", "db", "backup"];

/// The directories in which the proxy, and the web server and database of each site, tell their versions.
const PAGES: [&str; 5] =
    ["", "cgi-bin/shop/", "cgi-bin/shop/cgi-bin/db/", "cgi-bin/blog/", "cgi-bin/blog/cgi-bin/db/"];
const AS_UNDER_COMPOSE: [&str; 5] = ["1", "1 hello", "1", "1 hello", "1"];

/// What the manual asks of a server with replicated volumes.
fn prepare_storage(site: &Site) {
    for node in Site::SERVERS {
        site.run(node, "vgcreate systole /dev/ubdb");
    }

    let port = "--add-port=7788-7799/tcp";
    site.run("node1", &format!("firewall-cmd {port}; firewall-cmd --permanent {port}"));
    site.run("node2", "ufw allow 7788:7799/tcp");
}

/// An engine stalls a guest on a busy machine for longer than the default timers allow.
fn raise_timers(site: &Site) {
    for node in Site::SERVERS {
        site.run(node, "sed -i '/^totem {/a token: 20000' /etc/corosync/corosync.conf");
    }
    site.run("node1", "systole cluster reload; systole resource op defaults timeout=120s");
}

fn prepare_engine(runtime: Runtime) -> String {
    let registry = Shop::REGISTRY;
    match runtime {
        Runtime::Docker => format!(
            r#"mkdir -p /etc/docker
            echo '{{"insecure-registries": ["{registry}"]}}' >/etc/docker/daemon.json
            systemctl enable --now docker"#
        ),
        Runtime::Podman => format!(
            r#"printf '[[registry]]\nlocation = "{registry}"\ninsecure = true\n' \
                >/etc/containers/registries.conf.d/lab.conf
            systemctl enable --now podman.socket podman-restart"#
        ),
    }
}

/// Lets all tags stand for one version.
fn move_tags(site: &Site, version: u32) {
    for tag in TAGS {
        Shop::move_tag(site, tag, version).unwrap();
    }
}

/// Asks every server that is on, so that one with stale data would answer too.
fn get(site: &Site, path: &str) -> Option<String> {
    let mut answer = None;
    for node in Site::SERVERS.into_iter().filter(|node| site.is_on(node).unwrap()) {
        let address = site.address(node).unwrap();
        let curl = format!("curl --silent --fail --max-time 20 '{address}:8080/{path}'");
        answer = ask(site, &curl).ok().or(answer);
    }
    answer
}

#[track_caller]
fn wait_for_page(site: &Site, path: &str) -> String {
    let mut page = None;
    site.until(&format!("/{path} is served"), || {
        page = get(site, path);
        page.is_some()
    });
    page.unwrap()
}

fn versions(site: &Site) -> [String; 5] {
    PAGES.map(|path| wait_for_page(site, &format!("{path}index.html")).trim().to_owned())
}

/// A number counts as acknowledged once both databases have it.
fn insert(site: &Site, number: u64) -> bool {
    // Each request starts several processes, which is expensive in a guest.
    std::thread::sleep(Duration::from_secs(3));
    SITES.iter().all(|name| {
        get(site, &format!("cgi-bin/{name}/cgi-bin/db/cgi-bin/insert?{number}")).as_deref()
            == Some("stored\n")
    })
}

fn rows(site: &Site, name: &str) -> String {
    wait_for_page(site, &format!("cgi-bin/{name}/cgi-bin/db/cgi-bin/select"))
}

#[track_caller]
fn assert_nothing_lost(site: &Site, client: &Client) {
    client.wait_for_writes(site);
    for name in SITES {
        client.assert_nothing_lost(|| rows(site, name));
    }
}

/// Runs a script, and shows its output.
#[track_caller]
fn run(site: &Site, node: &str, script: &str) -> String {
    let output = site.run(node, script);
    println!("{node}$ {script}\n{output}");
    output
}

#[track_caller]
fn assert_says(output: &str, text: &str) {
    assert!(output.contains(text), "no '{text}' in:\n{output}");
}

fn start_under_compose(runtime: Runtime) -> Site {
    let site = Site::boot(&format!("compose-{}", runtime.name()), &[package()]).unwrap();
    Shop::start_registry(&site).unwrap();
    move_tags(&site, 1);

    create_cluster(&site);
    raise_timers(&site);
    prepare_storage(&site);
    std::thread::scope(|scope| {
        for node in Site::SERVERS {
            let script = prepare_engine(runtime);
            let site = &site;
            scope.spawn(move || site.run(node, &script));
        }
    });

    // Only node1 has the login and the projects.
    let engine = runtime.name();
    let registry = Shop::REGISTRY;
    site.run("node1", &Shop::login_command(runtime));
    if runtime == Runtime::Podman {
        // 'podman compose' runs Docker's Compose, which reads only Docker's logins.
        let login = Shop::login_command(runtime);
        site.run("node1", &format!("{login} --compat-auth-file /root/.docker/config.json"));
    }
    site.run("node1", &format!("set -- {registry}\n{}", include_str!("projects.sh")));
    site.run(
        "node1",
        &format!(
            "for name in proxy shop blog; do cd /opt/$name; {engine} compose up --detach; done
            {engine} run --detach --name reader --volume /opt/blog/data:/data:ro {registry}/shop:backup"
        ),
    );
    assert_eq!(versions(&site), AS_UNDER_COMPOSE);

    // One of the tags moves on the host too, as after a 'compose pull' that no 'up' has followed.
    move_tags(&site, 2);
    site.run("node1", &format!("{engine} pull {registry}/shop:db"));
    site
}

fn take_over(site: &Site, runtime: Runtime) {
    let deploy = |name: &str| {
        run(site, "node1", &format!("cd /opt/{name}; systole app deploy --replicated 100M --yes"))
    };
    assert_says(&deploy("proxy"), "clients of proxy-proxy have no address");
    assert_says(&deploy("shop"), "backups must read /srv/shop_replicated/shop.data");

    let output = deploy("blog");
    assert_says(&output, "the container reader mounts data that moves");
    assert_says(&output, "keep blog_replicated on the node of proxy_replicated");

    // Neither the habit of an operator nor an old backup job finds the outdated data.
    let engine = runtime.name();
    for name in SITES {
        let up = format!("cd /opt/{name}; {engine} compose up --detach db");
        println!("{}", site.try_run("node1", &up).unwrap_err());
    }
    site.try_run("node1", "tar -C /opt/blog/data -cf /dev/null .").unwrap_err();
}

fn wait_until_ready(site: &Site) {
    site.until("all services can fail over", || site.try_run("node1", "systole readiness").is_ok());
}

fn lose_the_host(site: &Site, client: &Client) {
    wait_until_ready(site);
    site.pull_cord("node1").unwrap();

    assert_nothing_lost(site, client);
    assert_eq!(versions(site), AS_UNDER_COMPOSE);
}

/// node2 has never had a project's files, and node1 is still off.
fn update_from_the_other_node(site: &Site) {
    let print = |name: &str| {
        format!("mkdir /root/{name}; cd /root/{name}; systole app config {name} >compose.yaml")
    };

    let edit = "sed -i s/hello/welcome/ compose.yaml";
    run(
        site,
        "node2",
        &format!("{}; {edit}; cat compose.yaml; systole app deploy --yes", print("shop")),
    );
    assert_eq!(versions(site), ["1", "1 welcome", "1", "1 hello", "1"]);

    // The nodes have pulled with the stored login, but a preview asks the registry with the operator's.
    site.run("node2", &Shop::login_command(Runtime::Docker));
    let output = run(site, "node2", &format!("{}; systole app deploy --pull --yes", print("blog")));
    for service in ["blog-db", "blog-web"] {
        assert_says(&output, &format!("~ {service}: the registry's new image"));
    }
    assert_eq!(versions(site), ["1", "1 welcome", "1", "2 hello", "2"]);
}

/// Call while no client writes.
fn restore_from_the_backup(site: &Site) {
    let before = rows(site, "shop");
    let read = "systole app exec -T shop backup tar -xOf /backups/rows.tar ./rows";
    site.until("the backup has the latest rows", || {
        site.try_run("node2", read).is_ok_and(|saved| saved == before)
    });

    run(site, "node2", "systole app exec -T shop backup cat /backups/rows.tar >rows.tar");
    run(site, "node2", "systole app exec -T shop db rm /data/rows");
    assert_eq!(rows(site, "shop").trim(), "");

    run(
        site,
        "node2",
        "systole app stop shop db
        systole app run -T --entrypoint tar shop db -- -C /data -xf - <rows.tar
        systole app start shop db",
    );
    assert_eq!(rows(site, "shop"), before);
}

/// Calls `afterwards` once the applications have lost their host, and while the client still writes.
fn take_over_and_cut_the_power(runtime: Runtime, afterwards: impl FnOnce(&Site)) -> Site {
    let site = start_under_compose(runtime);
    let write = |number| insert(&site, number);
    Client::during(write, |client| {
        client.wait_for_writes(&site);
        take_over(&site, runtime);
        assert_nothing_lost(&site, client);
        assert_eq!(versions(&site), AS_UNDER_COMPOSE);

        lose_the_host(&site, client);
        afterwards(&site);
        assert_nothing_lost(&site, client);
    });
    site
}

#[test]
#[ignore = "needs root and packages"]
fn projects_of_docker_are_taken_over_lose_their_host_and_are_updated_and_restored() {
    let site = take_over_and_cut_the_power(Runtime::Docker, update_from_the_other_node);
    restore_from_the_backup(&site);

    let backup =
        site.run("node2", "docker inspect --format {{.Config.Image}} shop-backup-docker-0");
    assert_says(&backup, &Shop::digest(&site, 1).unwrap());
}

#[test]
#[ignore = "needs root and packages"]
fn projects_of_podman_are_taken_over_and_lose_their_host() {
    take_over_and_cut_the_power(Runtime::Podman, |_| {});
}
