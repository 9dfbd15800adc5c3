//! The README's `systole` commands, in their order. Needs podman, busybox-static and postgresql-15.
//!
//! `package.rs` runs `cluster setup`, which needs packages and SSH. The group `install` runs the `cargo` commands.

use std::process::Command;

use tests_lab::{Database, systole};

use crate::container::MAKE_IMAGE;

const README: &str = include_str!("../../../README.md");
const COMPOSE_FILE: &str =
    "name: shop\nservices:\n  front:\n    image: localhost/web:1\n    network_mode: host\n";
const BACKUP: &str = "/var/lib/postgresql/backup";

/// The commands in code blocks and in the table, with the lab's names and addresses.
pub(crate) fn commands() -> Vec<String> {
    let mut commands = Vec::new();
    for line in README.lines() {
        let in_table = line.strip_prefix("| `").and_then(|cells| cells.split('`').next());
        if let Some(command) = in_table.or(line.strip_prefix("    "))
            && command.starts_with("systole ")
        {
            let named = command.replace("alpha", "node1").replace("beta", "node2");
            commands.push(named.replace("10.0.0.", "10.77.0."));
        }
    }
    commands
}

/// Provides what the reader is assumed to have, and returns the script that runs the command.
fn prepare(db: &Database, command: &str) -> String {
    let words: Vec<&str> = command.split(' ').skip(1).collect();
    match words[..] {
        ["status", "--watch"] => format!("timeout 3 {command} | grep vip"),
        // Its exit status says that this pair would not survive a pulled cord.
        ["check"] => format!("{command} | grep 'If this happened now'"),
        // These hosts have no DRBD. `volumes.rs` runs the next two commands in guests.
        ["app", "deploy", "--replicated", _] => format!(
            "printf '{COMPOSE_FILE}' >compose.yaml
             {command} --yes 2>&1 | grep 'install drbd-utils' && systole app deploy --yes"
        ),
        ["volume", "create", ..] => format!("{command} 2>&1 | grep 'install drbd-utils'"),
        ["resource", "update", id, ..] => {
            db.must(
                "node1",
                &format!(
                    "resource create {id} ocf:systole:container image=web:1 --clone --wait=100"
                ),
            );
            command.to_owned()
        }
        ["node", "reboot", ..] => format!("{} --yes --no-wait", command.replace("CMD", "true")),
        ["database", "restore", ..] => {
            let back_up = format!("pg_basebackup --checkpoint=fast --no-sync -D {BACKUP}");
            for node in db.nodes() {
                db.must_sh(node, &format!("cd /; runuser -u postgres -- {back_up}"));
            }
            format!("{} --yes", command.replace("CMD", &format!("'cp -a {BACKUP}/. $PGDATA'")))
        }
        _ => command.to_owned(),
    }
}

#[test]
#[ignore = "needs root and packages"]
fn its_commands_work() {
    let tools = tempfile::tempdir().unwrap();
    let lab = Database::lab("readme", 2).podman(tools.path()).unwrap();
    let db = Database::without_database(lab.reboots(tools.path()).unwrap()).unwrap();
    let image = tools.path().join("image.tar").display().to_string();
    db.must_sh("node1", &format!("{MAKE_IMAGE}; podman save --output {image} web:1"));
    for node in db.nodes() {
        db.must_sh(node, &format!("podman load --input {image}; podman tag web:1 web:2"));
    }

    let commands = commands();
    assert!(commands.len() > 10 && commands[0].contains("cluster setup"), "{commands:?}");
    for command in &commands[1..] {
        db.must_sh("node1", &format!("cd /run; {}", prepare(&db, command)));

        if command.contains("node reboot") {
            for progress in ["(2 of 2)", "No reboot is in progress"] {
                // The node that is asked reboots too.
                db.until(progress, || {
                    db.ok("node1", "node reboot --status")
                        .is_ok_and(|status| status.contains(progress))
                });
            }
        }
        db.settle();
    }

    let status = db.must("node2", "status");
    for id in ["vip", "pg", "shop-front", "web"] {
        assert!(status.contains(id), "{id}: {status}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn the_demo_of_a_database_loses_no_row() {
    assert!(README.contains("`sudo systole demo --database`"));

    let output = Command::new(systole()).args(["demo", "--database", "--once"]).output().unwrap();

    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("and 0 of them are lost."), "{text}");
}
