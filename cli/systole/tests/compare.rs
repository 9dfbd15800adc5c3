//! `systole compare` while inputs are being saved, with a script in place of Pacemaker's `crm_simulate`.

#![allow(clippy::unwrap_used)]

use crate::support::schema;

use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use schema::Schema;
use serde_json::Value;

/// A CIB that needs no actions.
const CIB: &str = r#"<cib validate-with="pacemaker-4.0" admin_epoch="0" epoch="1" num_updates="0"
    have-quorum="1"><configuration><crm_config/><nodes/><resources/><constraints/></configuration>
    <status/></cib>"#;

/// Starts a resource regardless of the input.
const PROGRAM: &str = r#"#!/bin/sh
for file; do :; done
echo '<transition_graph><synapse><action_set><rsc_op operation="start" operation_key="r_start_0"
    on_node="a"/></action_set></synapse></transition_graph>' >"$file"
"#;

#[test]
fn inputs_are_compared_as_they_are_saved() {
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("crm_simulate");
    fs::write(&program, PROGRAM).unwrap();
    fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    let save = |name: &str, text: &str, age: u64| {
        let new = directory.path().join("new");
        fs::write(&new, text).unwrap();
        let at = SystemTime::now() - Duration::from_secs(age);
        File::options().write(true).open(&new).unwrap().set_modified(at).unwrap();
        fs::rename(&new, directory.path().join(name)).unwrap();
    };
    save("pe-input-0.bz2", CIB, 60);
    let directories = [directory.path(), Path::new("/usr/bin"), Path::new("/bin")];
    let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
    command.args(["compare", "--json", "--follow=60", "--inputs"]).arg(directory.path());
    command.env("PATH", std::env::join_paths(directories).unwrap()).stdout(Stdio::piped());
    let mut running = command.spawn().unwrap();
    let mut lines = BufReader::new(running.stdout.take().unwrap()).lines();
    let mut next = || -> Value { serde_json::from_str(&lines.next().unwrap().unwrap()).unwrap() };
    let first = next();
    save("pe-error-0.bz2", "<cib", 30);
    let second = next();
    running.kill().unwrap();
    running.wait().unwrap();

    assert_eq!(first["outcome"], "different", "{first}");
    assert_eq!(first["differences"][0]["action"], "r_start_0", "{first}");
    assert_eq!(second["outcome"], "failed", "{second}");
    assert!(second["input"].as_str().unwrap().ends_with("pe-error-0.bz2"), "{second}");
    for line in [first, second] {
        Schema::read().check("compare", &line);
    }
}
