//! A Compose application with a web service, MariaDB and a directory of files.

use std::process::Command;

use tests_lab::{CLIENT, Kernel, ServerOptions, Servers};

use super::client::Client;
use super::{fail_over, start, wait_healthy};
use crate::package::{pack, shell};

const COMPOSE_FILE: &str = r#"name: shop
services:
  db:
    image: localhost/shop:1
    command: [/bin/database]
    volumes: [db:/var/lib/mysql]
    x-systole: {start_timeout: 400s}
  web:
    image: localhost/shop:1
    command: [/bin/web]
    ports: ["8080:80"]
    volumes: [files:/files]
    depends_on: [db]
    x-systole: {address: 10.77.0.100, start_timeout: 400s}
volumes:
  db:
    x-systole: {replicated: 400M}
  files:
    x-systole: {replicated: 64M}
"#;

#[test]
#[ignore = "needs root and packages"]
fn an_application_survives_a_power_cut_with_its_rows_and_files() {
    let directory = tempfile::tempdir().unwrap();
    let archive = directory.path().join("image.tar");
    let script = include_str!("../../guests/shop_image.sh");
    let built = Command::new("sh").args(["-c", script, "shop_image.sh"]).arg(&archive).status();
    assert!(built.unwrap().success());

    pack(&["deb"], "1.0", directory.path());
    shell(directory.path(), "dpkg -x systole_*.deb package", &[]);
    let own_package = Some(directory.path().join("package"));
    let options = ServerOptions { own_package, ..ServerOptions::default() };
    let servers = &start(Servers::lab("application", 2).guest_kernel(Kernel::Debian12), &options);

    // The image must have the same id on both nodes, so it is imported only once.
    let podman =
        "podman --storage-driver vfs --root store --runroot run --tmpdir tmp --events-backend none";
    let save = format!(
        "cd {}; {podman} import image.tar localhost/shop:1; {podman} save -o saved.tar localhost/shop:1",
        directory.path().display()
    );
    servers.sh(CLIENT, &save).unwrap();
    for node in servers.nodes() {
        servers.run(node, &format!("podman load -i {}/saved.tar", directory.path().display()));
    }

    let deploy = format!(
        "cd /root; cat >compose.yaml <<'END'\n{COMPOSE_FILE}END\nsystole app deploy compose.yaml --yes"
    );
    println!("{}", servers.run("node1", &deploy));

    let get = |path: &str| {
        servers.sh(CLIENT, &format!("curl --silent --max-time 30 --connect-timeout 5 'http://10.77.0.100:8080/cgi-bin/{path}'"))
    };
    let write =
        |number| get(&format!("write?{number}")).is_ok_and(|answer| answer.trim() == "stored");
    Client::during(write, |client| {
        client.wait_for_writes(servers);
        wait_healthy(servers);

        let volumes = servers.query("node1", "volume list").unwrap();
        assert_eq!(volumes.as_array().unwrap().len(), 2);
        fail_over(servers, client, volumes[0]["directory"].as_str().unwrap());
        client.assert_nothing_lost(|| get("rows").unwrap());
        client.assert_nothing_lost(|| get("files").unwrap());
    });
}
