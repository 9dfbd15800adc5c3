//! `app deploy --replicated` takes PostgreSQL over from a plain container, with an unmodified Compose file.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tests_lab::{CLIENT, Kernel, ServerOptions, Servers, commands};

use super::client::Client;
use super::{MAKE_GROUP, fail_over, home_of, switch_over, wait_healthy};

const PAGE: &str = include_str!("../../../../manual/src/applications.md");
const VOLUME: &str = "/srv/shop_replicated";

/// The image also declares the volume `/cache`.
const COMPOSE_FILE: &str = r#"services:
  db:
    image: localhost/postgres:${TAG:-1}
    restart: always
    ports: ["5432:5432"]
    volumes: [./data:/var/lib/postgresql/data, notes:/notes]
    healthcheck:
      test: [CMD, /bin/pg_isready, -h, 127.0.0.1, -t, "60"]
      interval: 30s
      timeout: 60s
      start_period: 400s
volumes:
  notes:
"#;

/// What `podman-compose up` does with that file.
const COMPOSE_UP: &str = "install -d -o 999 -g 999 -m 700 data
    podman run --detach --name shop_db_1 --restart always --publish 5432:5432 \
        --label com.docker.compose.project=shop --label com.docker.compose.service=db \
        --volume $PWD/data:/var/lib/postgresql/data --volume shop_notes:/notes localhost/postgres:1
    podman exec shop_db_1 sh -c 'echo note >/notes/file; echo cached >/cache/file'";

/// An image must have the same id on both nodes, so each is imported only once.
fn load_images(servers: &Servers, directory: &Path) {
    let script = include_str!("../../guests/postgresql_image.sh");
    let mut build = Command::new("sh");
    build.args(["-c", script, "postgresql_image.sh"]).arg(directory.join("image.tar"));
    assert!(build.status().unwrap().success());

    let directory = directory.display();
    let podman =
        "podman --storage-driver vfs --root store --runroot run --tmpdir tmp --events-backend none";
    let save = format!(
        "cd {directory}
        for tag in 1 2; do
            {podman} import -c CMD=/bin/database -c USER=999 -c STOPSIGNAL=SIGINT -c VOLUME=/cache \
                -c ENV=RELEASE=$tag image.tar localhost/postgres:$tag
        done
        {podman} save --multi-image-archive -o saved.tar localhost/postgres:1 localhost/postgres:2"
    );
    servers.sh(CLIENT, &save).unwrap();
    for node in servers.nodes() {
        servers.run(node, &format!("podman load -i {directory}/saved.tar"));
    }
}

/// Asks every node, so that one with stale data would answer too.
fn sql(servers: &Servers, statement: &str) -> Option<String> {
    let mut answer = None;
    for node in servers.nodes().iter().filter(|node| servers.is_on(node).unwrap()) {
        let address = servers.address(node).unwrap();
        let psql = format!(
            "PGCONNECT_TIMEOUT=10 timeout 30 psql -h {address} -U postgres -Atc '{statement}' 2>/dev/null"
        );
        answer = servers.sh(CLIENT, &psql).ok().or(answer);
    }
    answer
}

#[test]
#[ignore = "needs root and packages"]
fn postgresql_is_taken_over_from_a_plain_container_and_loses_no_write() {
    let directory = tempfile::tempdir().unwrap();
    let lab = Servers::lab("takeover", 2).guest_kernel(Kernel::Debian12);
    let servers = &Servers::start(lab, &ServerOptions::default()).unwrap();
    load_images(servers, directory.path());

    for node in servers.nodes() {
        let write =
            format!("mkdir /root/shop; cat >/root/shop/compose.yaml <<'END'\n{COMPOSE_FILE}END");
        servers.run(node, &write);
    }
    servers.run("node1", &format!("cd /root/shop; {COMPOSE_UP}"));
    servers.until("PostgreSQL answers", || sql(servers, "create table done (n int)").is_some());

    let example = commands(PAGE, 0).trim().replace("20G", "400M");
    let deploy = format!("cd /root/shop; {example} --yes");
    let rows = || {
        // A guest that is busy with a returning node may not answer in time.
        let mut rows = None;
        servers.until("the rows are read", || {
            rows = sql(servers, "select n from done");
            rows.is_some()
        });
        rows.unwrap()
    };
    let write = |number| {
        // Each connection starts a process, which is expensive in a guest.
        std::thread::sleep(Duration::from_secs(2));
        sql(servers, &format!("insert into done values ({number})")).is_some()
    };
    Client::during(write, |client| {
        let refusal = servers.try_run("node1", &deploy).unwrap_err().to_string();
        assert!(refusal.contains("vgcreate systole DEVICE"), "{refusal}");
        client.wait_for_writes(servers);

        for node in servers.nodes() {
            servers.run(node, MAKE_GROUP);
        }
        let output = servers.run("node1", &deploy);
        println!("{output}");
        assert!(output.contains("shop would survive the loss of any one node"));
        client.wait_for_writes(servers);
        client.assert_nothing_lost(rows);
        servers.run("node1", "! grep -r --include=PG_VERSION . /root/shop; sync");
        wait_healthy(servers);

        fail_over(servers, client, VOLUME);
        client.assert_nothing_lost(rows);
        wait_healthy(servers);

        // This node has never had the original, and the command lacks the option.
        println!("{}", servers.run("node2", "cd /root/shop; TAG=2 systole app deploy --yes"));
        client.wait_for_writes(servers);

        switch_over(servers, client, VOLUME);
        assert_eq!(home_of(servers, VOLUME), "node1");
        client.assert_nothing_lost(rows);
    });

    let read = "podman exec shop-db-podman-0 sh -c 'echo $RELEASE; cat /notes/file /cache/file'";
    assert_eq!(servers.run("node1", read), "2\nnote\ncached\n");
}
